//! What could not be published: kept on this disk, listed, tried again, and left to the next mount.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use fuser::FileType;
use futures::StreamExt as _;
use serde::{Deserialize, Serialize};

use super::drive::Drive;
use super::inode::Stat;
use super::spool::{Record, Spool};
use crate::item::Time;

/// Files that are tried again at a time.
const AT_ONCE: usize = 8;

/// What `kepler mount --status` shows.
#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    /// What the names in the mount begin with.
    pub folder: String,
    /// The addresses that it asks, with commas between them.
    pub nodes: String,
    /// What is not in the store yet.
    pub waiting: Vec<Waiting>,
}

/// A file of which something is not in the store.
#[derive(Serialize, Deserialize)]
pub struct Waiting {
    /// Below the top of the mount.
    pub name: String,
    /// Bytes of the whole file.
    pub size: u64,
    /// What stopped it; nothing while it is only being written.
    pub problem: Option<String>,
}

/// What a mount has left in the folder `state`.
///
/// # Errors
/// It cannot be read.
pub fn left_in(state: &Path) -> Result<Vec<Waiting>> {
    let mut kept = Spool::kept(state)?;
    kept.sort_by(|(_, one), (_, other)| one.path.cmp(&other.path));
    let kept = kept.into_iter();
    Ok(kept.map(|(_, Record { path, size, problem, .. })| Waiting { name: path, size, problem }).collect())
}

impl Drive {
    /// What waits to be published, and what stopped it.
    pub fn status(&self) -> Status {
        let tree = self.tree.lock();
        let waiting = tree.waiting().map(|(_, path, inode)| Waiting {
            name: path.to_owned(),
            size: inode.stat.size,
            problem: inode.problem.clone(),
        });
        Status {
            folder: self.store.top.clone(),
            nodes: self.store.client.nodes.to_string(),
            waiting: waiting.collect(),
        }
    }

    /// Notes why a spool is not published, and has it outlive this process.
    pub(super) fn keep(&self, number: u64, spool: &mut Spool, problem: &str) {
        let record = self.tree.lock().get(number).ok().and_then(|inode| {
            Some(Record {
                path: inode.path.clone()?,
                base: inode.base.as_deref().cloned(),
                size: spool.size(),
                mode: inode.stat.mode,
                mtime: Time::nearest(inode.stat.mtime).to_string(),
                problem: Some(problem.to_owned()),
                changed: spool.changed().iter().collect(),
                attempts: spool.attempts.clone(),
            })
        });
        let problem = match record.map(|record| spool.keep(&record)) {
            Some(Err(error)) => {
                format!("{problem}; it is LOST when the mount ends, as this disk did not keep it: {error}")
            }
            _ => problem.to_owned(),
        };
        if let Ok(inode) = self.tree.lock().get(number) {
            inode.problem = Some(problem);
        }
    }

    /// Takes over what the mount before has kept; with `discard` it is thrown away.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn take_over(&self, discard: bool) -> Result<()> {
        Spool::clear(&self.state)?;
        let mut tree = self.tree.lock();
        for (mut spool, Record { path, base, size, mode, mtime, problem, .. }) in Spool::kept(&self.state)? {
            if discard {
                spool.unkeep()?;
                continue;
            }
            // It may have grown after it was kept.
            spool.resize(size)?;
            let mut stat = Stat { size, ..Stat::new(FileType::RegularFile, mode) };
            stat.mtime = Time::parse(&mtime).map_or(stat.mtime, Into::into);
            let number = tree.insert(&path, base.map(Arc::new), stat);
            tree.mark_dirty(number);
            if let Ok(inode) = tree.get(number) {
                (inode.spool, inode.problem) = (Arc::new(Some(spool).into()), problem);
            }
        }
        Ok(())
    }

    /// Tries to publish what waits; what is open for writing only if `also_open`.
    pub async fn publish_waiting(&self, also_open: bool) {
        let numbers: Vec<u64> = {
            let tree = self.tree.lock();
            tree.waiting()
                .filter(|(.., inode)| also_open || inode.writers == 0)
                .map(|(number, ..)| number)
                .collect()
        };
        // What fails is listed with its reason.
        let flush = |number| async move { self.flush(number).await.unwrap_or_default() };
        futures::stream::iter(numbers).for_each_concurrent(AT_ONCE, flush).await;
    }

    /// Keeps all that waits for the next mount. None of it changes any more.
    pub async fn keep_all(&self) {
        let waiting: Vec<_> =
            self.tree.lock().waiting().map(|(number, _, inode)| (number, inode.problem.clone())).collect();
        for (number, problem) in waiting {
            let Ok(mut slot) = self.spool(number).await else { continue };
            if let Some(spool) = &mut *slot {
                self.keep(number, spool, problem.as_deref().unwrap_or("the mount ended before it was sent"));
            }
            // A program that still has it open could undo that.
            std::mem::forget(slot);
        }
    }
}
