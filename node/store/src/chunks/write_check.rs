//! Whether this node can store chunks. Free bytes do not show that: a disk may lack inodes, be read-only, or fail.
//!
//! A failed write is repeated as a test write for each health report, until one succeeds. Without a suspicion nothing is
//! written, so idle disks can spin down.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kepler_types::chunk::{ChunkId, Codec, SMALL_BYTES};
use kepler_types::time::Instant;
use rustix::fs::{Access, access, statvfs};
use tokio::sync::Mutex;

use super::blobs::{Blobs, create_folder};
use crate::disks::set::FailedWrites;
use crate::disks::space::Space;
use crate::error::{DiskError, is_full};
use crate::layout::{Layout, if_there};
use crate::threads::blocking;

/// How long a report waits for the test writes.
const TESTED_WITHIN: Duration = Duration::from_secs(1);

/// The least pause after a test write has failed.
const RETEST_AFTER: Duration = Duration::from_secs(1);

/// A chunk may need a file and two folders.
const INODES_OF_A_CHUNK: u64 = 3;

/// Runs one test at a time; cheap to clone.
#[derive(Clone)]
pub(crate) struct WriteCheck {
    blobs: Arc<Blobs>,
    /// When and why the last test failed.
    last_failure: Arc<Mutex<Option<(Instant, String)>>>,
}

impl WriteCheck {
    pub fn new(blobs: Arc<Blobs>) -> Self {
        Self { blobs, last_failure: Arc::default() }
    }

    /// Why writes fail, if they do.
    pub async fn failure(&self, space: &Space) -> Option<String> {
        if let Ok(failure) = tokio::time::timeout(TESTED_WITHIN, self.clone().run(space.clone())).await {
            return failure;
        }
        let has_failed =
            self.blobs.disks().all().iter().any(|disk| disk.state().failed_writes != FailedWrites::default());
        has_failed.then(|| "a write has failed, and the disk is slow to answer a test".to_owned())
    }

    async fn run(self, space: Space) -> Option<String> {
        let mut last_failure = self.last_failure.clone().lock_owned().await;
        if let Some((at, cause)) = &*last_failure
            && self.blobs.disks().now() < *at + RETEST_AFTER
        {
            return Some(cause.clone());
        }
        blocking(move || {
            let cause = self.test(&space).err();
            *last_failure = cause.clone().map(|cause| (self.blobs.disks().now(), cause));
            cause
        })
        .await
    }

    /// Blocks.
    fn test(&self, space: &Space) -> Result<(), String> {
        for disk in self.blobs.disks().all() {
            let state = disk.state();
            if let Some((id, bytes)) = state.failed_writes.file {
                test_any_disk(space, &id, bytes)?;
            }
            if let Some(pack) = &state.failed_writes.pack {
                test_pack(&state.layout, pack).map_err(|error| describe(&state.layout, &error))?;
            }
            disk.update(|current| {
                if current.failed_writes == state.failed_writes {
                    current.failed_writes = FailedWrites::default();
                }
            });
        }
        if self.looks_unwritable() {
            test_any_disk(space, &ChunkId::of(Codec::Raw, b""), SMALL_BYTES as u64)?;
        }
        Ok(())
    }

    /// Whether a fault shows before any write, as it must after a restart. `watch` examines the other disks. Blocks.
    fn looks_unwritable(&self) -> bool {
        if self.blobs.disks().others().iter().any(|disk| disk.state().takes_chunks()) {
            return false;
        }
        let layout = self.blobs.disks().data_dir().state().layout;
        lacks_inodes(&layout) || check_access(&layout.chunks()).is_err()
    }
}

/// Tries the disks as a real write does. A lack of room is no failure here, because the usage shows it.
fn test_any_disk(space: &Space, id: &ChunkId, bytes: u64) -> Result<(), String> {
    let mut last_cause = None;
    let written = space.on_a_disk(id, bytes, |claim| {
        let tested = test_file(&claim.layout, id, bytes);
        Ok(tested.inspect_err(|error| last_cause = Some(describe(&claim.layout, error)))?)
    });
    match (written, last_cause) {
        (Err(_), Some(cause)) => Err(cause),
        _ => Ok(()),
    }
}

fn test_file(layout: &Layout, id: &ChunkId, bytes: u64) -> Result<(), DiskError> {
    let folder = layout.folder(id);
    create_folder(&folder)?;
    check_access(&folder)?;
    write_and_remove(&layout.chunks(), bytes)
}

fn test_pack(layout: &Layout, pack: &Path) -> Result<(), DiskError> {
    if pack.exists() {
        check_access(pack)?;
    }
    write_and_remove(&layout.packs(), SMALL_BYTES as u64)
}

fn check_access(path: &Path) -> Result<(), DiskError> {
    access(path, Access::WRITE_OK).map_err(io::Error::from).map_err(DiskError::when("write to", path))
}

fn write_and_remove(folder: &Path, bytes: u64) -> Result<(), DiskError> {
    let path = folder.join("write-check.tmp");
    let written = File::create(&path).and_then(|mut file| {
        io::copy(&mut io::repeat(1).take(bytes), &mut file)?;
        file.sync_all()
    });
    let removed = if_there(fs::remove_file(&path)).map(drop);
    written.and(removed).map_err(DiskError::when("write to", folder))
}

/// A file system without a fixed number of inodes reports a total of zero.
fn lacks_inodes(layout: &Layout) -> bool {
    statvfs(&layout.root).is_ok_and(|disk| disk.f_files > 0 && disk.f_favail < INODES_OF_A_CHUNK)
}

fn describe(layout: &Layout, error: &DiskError) -> String {
    if is_full(&error.source) && lacks_inodes(layout) {
        return format!("the disk of {} has too many files: no inodes are free", layout.root.display());
    }
    format!("{error}: {}", error.source)
}
