//! Walks the chunks of versions, a batch at a time.

use std::rc::Rc;

use kepler_backup::io::Result;
use kepler_types::chunk::ChunkId;
use kepler_types::version::{Dot, Version};

use crate::ReadError;
use crate::backups::{Backups, failed};
use crate::storage::Dag;

/// Versions that are read at a time, and chunks that are returned.
const BATCH: usize = 256;

/// A chunk that a version needs.
pub(super) struct Need {
    pub version: Rc<Version>,
    pub id: ChunkId,
    /// Whether it is a manifest node that cannot be read. The rest of its file is left out.
    pub is_lost_manifest: bool,
}

/// Current versions come first, so that one that is superseded meanwhile is met among the past ones.
#[derive(Clone, Copy)]
enum Page {
    Current(Option<Dot>),
    Past(Option<Dot>),
}

pub(super) struct Needs<'a> {
    backups: &'a Backups,
    next_page: Option<Page>,
    versions: std::vec::IntoIter<Version>,
    open: Option<(Rc<Version>, Dag)>,
}

impl<'a> Needs<'a> {
    /// Of all current and past versions.
    pub fn all(backups: &'a Backups) -> Self {
        Self { next_page: Some(Page::Current(None)), ..Self::of(backups, Vec::new()) }
    }

    pub fn of(backups: &'a Backups, versions: Vec<Version>) -> Self {
        Self { backups, next_page: None, versions: versions.into_iter(), open: None }
    }

    /// `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Need>>> {
        let mut batch = Vec::with_capacity(BATCH);
        while batch.len() < BATCH {
            if let Some((version, mut dag)) = self.open.take() {
                match self.backups.reader.next_of(&mut dag).await {
                    Ok(Some((id, _))) => {
                        batch.push(Need { version: version.clone(), id, is_lost_manifest: false });
                        self.open = Some((version, dag));
                    }
                    Err(ReadError::ChunkUnavailable(id)) => {
                        batch.push(Need { version, id, is_lost_manifest: true })
                    }
                    // No copy can cure a malformed manifest. `kepler verify` reports it.
                    Ok(None) | Err(_) => {}
                }
            } else if let Some(version) = self.versions.next() {
                let dag = version.content.as_ref().and_then(|content| Dag::new(content, None).ok());
                self.open = dag.map(|dag| (Rc::new(version), dag));
            } else if let Some(page) = self.next_page {
                self.read(page).await?;
            } else {
                break;
            }
        }
        Ok(if batch.is_empty() { None } else { Some(batch) })
    }

    async fn read(&mut self, page: Page) -> Result<()> {
        let catalog = self.backups.handles.store.catalog();
        let versions: Vec<Version> = match page {
            Page::Current(after) => {
                let page = catalog.versions_after(after, BATCH).await.map_err(failed)?;
                page.into_iter().map(|live| live.version).collect()
            }
            Page::Past(after) => {
                let page = catalog.past_after(after, BATCH).await.map_err(failed)?;
                page.into_iter().map(|past| past.version).collect()
            }
        };
        self.next_page = match (page, versions.last().map(|version| version.dot)) {
            (Page::Current(_), None) => Some(Page::Past(None)),
            (Page::Current(_), last) => Some(Page::Current(last)),
            (Page::Past(_), None) => None,
            (Page::Past(_), last) => Some(Page::Past(last)),
        };
        self.versions = versions.into_iter();
        Ok(())
    }
}
