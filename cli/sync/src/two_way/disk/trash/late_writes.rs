//! Brings back files that changed in the trash, because a program had them open when they were replaced or deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use kepler_local::platform::{files, names};
use kepler_protocol::chunk::ChunkId;
use kepler_types::backoff::Backoff;

use super::{Trash, folder_for};
use crate::two_way::Config;
use crate::two_way::disk::{Disk, Place, hashing, stamp, unflushed::UnflushedPaths};
use crate::two_way::state::TrashedFile;

/// How many of the last trashed files are checked in each round and between rounds.
const RECENT_FILES: u32 = 256;

/// The pause between such checks.
const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// How often the whole trash is checked.
const ALL_EVERY: Duration = Duration::from_secs(3_600);

pub struct LateWrites<'a> {
    disk: &'a Disk<'a>,
    config: &'a Config,
    checked_all_at: Option<Instant>,
    /// The original paths of the files that could not be brought back, with the reasons.
    pub failed: BTreeMap<String, String>,
}

impl<'a> LateWrites<'a> {
    pub const fn new(disk: &'a Disk<'a>, config: &'a Config) -> Self {
        Self { disk, config, checked_all_at: None, failed: BTreeMap::new() }
    }

    /// Waits until a recently trashed file has changed.
    pub fn wait(&self) -> impl Future<Output = ()> + use<'a> {
        let trash = Trash::new(self.disk.home, self.disk.state);
        let failed: BTreeSet<String> = self.failed.keys().cloned().collect();
        async move {
            let is_new = |file: &TrashedFile| !failed.contains(&file.origin) && trash.has_changed(file);
            for checks in 0..=u32::MAX {
                tokio::time::sleep(CHECK_BACKOFF.delay(checks)).await;
                // The next round reports an error of the database.
                if !trash.state.last_trashed(RECENT_FILES, is_new).is_ok_and(|files| files.is_empty()) {
                    return;
                }
            }
        }
    }

    /// Gives each changed file a conflict name in the folder. Returns their original paths.
    pub async fn bring_back(&mut self) -> Result<Vec<String>> {
        let trash = Trash::new(self.disk.home, self.disk.state);
        let checks_all =
            !self.failed.is_empty() || self.checked_all_at.is_none_or(|at| at.elapsed() >= ALL_EVERY);
        if checks_all {
            trash.note_orphans()?;
        }
        let limit = if checks_all { u32::MAX } else { RECENT_FILES };
        let changed = trash.state.last_trashed(limit, |file| trash.has_changed(file))?;
        let _transaction = trash.state.begin_lasting()?;
        self.failed.clear();
        let mut returned = Vec::new();
        for file in changed {
            let origin = file.origin.clone();
            match self.bring_back_one(&trash, file).await {
                Ok(true) => returned.push(origin),
                Ok(false) => {}
                Err(error) => {
                    let why =
                        format!("it was written to in .kepler/trash, and cannot be brought back: {error:#}");
                    self.failed.insert(origin, why);
                }
            }
        }
        if checks_all {
            self.checked_all_at = Some(Instant::now());
        }
        Ok(returned)
    }

    /// Returns `false` if only the file's time has changed, as after a copy of the whole folder.
    async fn bring_back_one(&self, trash: &Trash<'_>, file: TrashedFile) -> Result<bool> {
        let Disk { home, state, hints, .. } = self.disk;
        let trashed = Place::private(trash.path(&file.inside)?)?;
        let found = trashed.metadata()?;
        if found.len() == file.size {
            let chunk_bytes = state.chunk_bytes()?;
            if let Ok(own) = hashing::hash(&trashed.path, &found, chunk_bytes).await
                && state.alias(own, Some(file.cid))? == file.cid
            {
                return state
                    .note_trashed(&TrashedFile { stamp: stamp::of(&trashed.path, &found), ..file })
                    .map(|()| false);
            }
        }
        let copy = self.config.own_conflict_path(&file.origin);
        let place = self.disk.place(&copy)?;
        trashed.move_to(&place)?;
        hints.add(&copy);
        let mut unflushed = UnflushedPaths::new(&home.root);
        unflushed.add_name(&place.path);
        unflushed.flush()?;
        state.forget_trashed(&file.inside).map(|()| true)
    }
}

impl Trash<'_> {
    /// Notes the files that were written to here although the state does not list them, as after a crash during a replace.
    fn note_orphans(&self) -> Result<()> {
        let top = self.home.path("trash");
        let mut folders = vec![top.clone()];
        while let Some(folder) = folders.pop() {
            for entry in folder.read_dir().into_iter().flatten().flatten() {
                match entry.metadata() {
                    Ok(found) if found.is_dir() => folders.push(entry.path()),
                    Ok(found) if found.is_file() => {
                        self.note_orphan(entry.path().strip_prefix(&top)?, &found)?
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn note_orphan(&self, relative: &Path, found: &Metadata) -> Result<()> {
        let Some(inside) = names::stored_path(relative) else { return Ok(()) };
        let Some((folder, origin)) = inside.split_once('/') else { return Ok(()) };
        if !was_written_after(found, folder)
            || !self.state.trashed_in(folder, |file| file.inside == inside)?.is_empty()
        {
            return Ok(());
        }
        // No file has this stamp or this CID, so it counts as changed.
        let origin = origin.to_owned();
        self.state.note_trashed(&TrashedFile {
            inside,
            origin,
            cid: ChunkId::LEAST,
            size: 0,
            stamp: String::new(),
            version: None,
        })
    }
}

/// Whether a file existed at the time that `folder` is named for, and was written later. A copy of the trash is younger than
/// its folders, and a date that a program has set differs from the change time.
fn was_written_after(found: &Metadata, folder: &str) -> bool {
    let (Ok(created), Ok(modified)) = (found.created(), found.modified()) else { return false };
    let Ok(since_epoch) = modified.duration_since(SystemTime::UNIX_EPOCH) else { return false };
    since_epoch.as_secs().abs_diff(files::changed_at(found)) <= 1
        && modified <= SystemTime::now()
        && *folder_for(created) <= *folder
        && *folder < *folder_for(modified)
}
