//! Sums the sizes of files by folder, so that a client need not list every name.

use std::sync::Arc;

use kepler_api::{FolderSize, FolderSizes};
use kepler_store::Store;
use kepler_types::name::Name;

use crate::ReadError;
use crate::browsing::scope::Scope;
use crate::storage::{Names, Storage};

/// The names that are read at a time. A page ends once it has as many sums.
const BATCH: usize = 1_000;

pub struct Sizes {
    store: Store,
    names: Arc<Names>,
    names_a_page: usize,
}

impl Sizes {
    pub fn new(storage: &Storage) -> Self {
        let Storage { handles, names, limits, .. } = storage.clone();
        Self { store: handles.store, names, names_a_page: limits.names_examined }
    }

    /// A page of sums of the names in `scopes`, which are in order and lie in `folder`.
    pub async fn page(
        &self,
        folder: &str,
        depth: usize,
        mut after: String,
        scopes: &[Scope],
    ) -> Result<FolderSizes, ReadError> {
        self.names.catch_up().await?;
        let mut folders = Vec::new();
        let mut room = self.names_a_page;
        for scope in scopes {
            loop {
                let batch = self.batch(scope, &after, room.min(BATCH)).await?;
                let Some((last, _)) = batch.last() else { break };
                after = last.to_string();
                room -= batch.len();
                for (name, bytes) in &batch {
                    add(&mut folders, subfolder(name, folder, depth), name, *bytes);
                }
                if room == 0 || folders.len() >= BATCH {
                    return Ok(FolderSizes { folders, next: Some(after) });
                }
            }
        }
        Ok(FolderSizes { folders, next: None })
    }

    async fn batch(&self, scope: &Scope, after: &str, limit: usize) -> Result<Vec<(Name, u64)>, ReadError> {
        let catalog = self.store.catalog();
        match scope {
            Scope::Prefix(prefix) => Ok(catalog.sizes(prefix.clone(), after.to_owned(), limit).await?),
            Scope::File(file) => {
                let mut first = catalog.sizes(file.to_string(), after.to_owned(), 1).await?;
                first.retain(|(name, _)| name == file);
                Ok(first)
            }
        }
    }
}

/// The innermost folder of `name` that is at most `depth` below `top`.
fn subfolder<'a>(name: &'a Name, top: &str, depth: usize) -> &'a str {
    let slash = name.as_str()[top.len()..].match_indices('/').take(depth).last();
    &name.as_str()[..top.len() + slash.map_or(0, |(at, _)| at + 1)]
}

fn add(sums: &mut Vec<FolderSize>, folder: &str, name: &Name, bytes: u64) {
    let files = u64::from(!name.is_folder());
    match sums.last_mut() {
        Some(last) if last.folder == folder => {
            last.bytes = last.bytes.saturating_add(bytes);
            last.files += files;
        }
        _ => sums.push(FolderSize { folder: folder.to_owned(), bytes, files }),
    }
}
