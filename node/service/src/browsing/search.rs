//! Finds files and folders by words in their names.
//!
//! Every node has all names, so a search reads the local index of names from front to back. A full-text index would make
//! each write slower, to save a second or two on a million names.

mod matcher;

use std::sync::Arc;

use kepler_catalog::command::Consistency;
use kepler_store::Store;
use tokio::sync::Semaphore;

pub use self::matcher::Matcher;
use crate::browsing::scope::Scope;
use crate::storage::{Names, Storage};
use crate::{Page, ReadError};

/// Batches of names that are searched at once. Further searches take turns, so other queries still get a connection.
const BATCHES_AT_ONCE: usize = 2;

#[derive(Debug)]
pub struct SearchQuery {
    /// The words.
    pub matcher: Matcher,
    /// The folder to search in; empty for the whole store. Its own path is not searched.
    pub folder: String,
    /// Only files and folders after this one.
    pub after: Option<String>,
    pub limit: usize,
}

pub struct Search {
    store: Store,
    names: Arc<Names>,
    turns: Semaphore,
}

impl Search {
    pub fn new(storage: &Storage) -> Self {
        let Storage { handles, names, .. } = storage.clone();
        Self { store: handles.store, names, turns: Semaphore::new(BATCHES_AT_ONCE) }
    }

    /// A page of the matches in `scopes`, which are in order and lie in the query's folder.
    pub async fn find(&self, query: SearchQuery, scopes: &[Scope]) -> Result<(Page, Consistency), ReadError> {
        let consistency = self.names.catch_up().await?;
        let limit = query.limit;
        let mut scan = Scan::new(query);
        for scope in scopes {
            scan = self.scan_scope(scan, scope).await?;
        }
        let mut found = scan.found;
        let mut page =
            Page { next: (found.len() > limit).then(|| found[limit - 1].clone()), ..Page::default() };
        found.truncate(limit);
        for name in found {
            if name.ends_with('/') {
                page.prefixes.push(name);
            } else {
                // The file may have been deleted since.
                page.files.extend(self.names.listed(&name, consistency).await?);
            }
        }
        Ok((page, consistency))
    }

    async fn scan_scope(&self, mut scan: Scan, scope: &Scope) -> Result<Scan, ReadError> {
        match scope {
            Scope::File(name) => {
                if name.as_str() > scan.last.as_str() && self.names.local_head(name).await?.is_some() {
                    scan.visit(name.as_str());
                }
            }
            Scope::Prefix(prefix) => {
                while !scan.is_complete() {
                    let _turn = self.turns.acquire().await.expect("never closed");
                    let lines = self.store.catalog().name_lines(prefix.clone(), scan.last.clone()).await?;
                    if lines.is_empty() {
                        break;
                    }
                    let visiting = tokio::task::spawn_blocking(move || {
                        scan.visit(&lines);
                        scan
                    });
                    scan = visiting.await.map_err(|error| ReadError::Store(error.into()))?;
                }
            }
        }
        Ok(scan)
    }
}

/// A search in progress.
struct Scan {
    matcher: Matcher,
    folder_bytes: usize,
    limit: usize,
    /// The last name that was visited.
    last: String,
    found: Vec<String>,
}

impl Scan {
    fn new(SearchQuery { mut matcher, folder, after, limit }: SearchQuery) -> Self {
        let last = after.unwrap_or_default();
        // The folders above the cursor were on earlier pages.
        matcher.visit(last.strip_prefix(&folder).unwrap_or_default(), |_| {});
        Self { matcher, folder_bytes: folder.len(), limit, last, found: Vec::new() }
    }

    /// One match more than the limit shows that there is another page.
    fn is_complete(&self) -> bool {
        self.found.len() > self.limit
    }

    /// Takes the next names, one on each line.
    fn visit(&mut self, lines: &str) {
        let mut last = self.last.as_str();
        for name in lines.split_terminator('\n') {
            if self.is_complete() {
                break;
            }
            let start = self.folder_bytes;
            let found = &mut self.found;
            self.matcher.visit(&name[start..], |end| found.push(name[..start + end].to_owned()));
            last = name;
        }
        self.last = last.to_owned();
    }
}
