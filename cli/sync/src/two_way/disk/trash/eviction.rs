//! Removes files from the trash early, when it is over its cap or a download needs the space.
//!
//! Invariant: a file goes only if the store has just shown that it still has that version, and reports no damage.

use anyhow::{Context as _, Result};
use kepler_local::platform::files;
use kepler_requests::{Client, ErrorExt as _};
use kepler_transfer::look_up;

use super::Trash;
use crate::damage::is_suspected;
use crate::two_way::Config;
use crate::two_way::state::TrashedFile;

/// The cap is the smaller of these bytes and this part of the disk.
const MAX_BYTES: u64 = 10 << 30;
const PART_OF_DISK: u64 = 10;

/// The space that a download should leave for the state and for other programs.
const RESERVE: u64 = 64 << 20;

/// The most files that are considered at a time. Each costs a request, so the largest go first.
const MAX_FILES: u32 = 256;

impl Trash<'_> {
    /// Brings the trash down towards its cap.
    pub async fn shrink(&self, client: &Client, config: &Config) -> Result<()> {
        let cap =
            files::disk_bytes(&self.home.root).map_or(MAX_BYTES, |disk| MAX_BYTES.min(disk / PART_OF_DISK));
        if self.state.trashed_bytes()? > cap && !self.state.largest_trashed(1)?.is_empty() {
            // The user may have emptied the trash.
            let is_gone = |file: &TrashedFile| !self.path(&file.inside).is_ok_and(|path| path.exists());
            let _transaction = self.state.begin_lasting()?;
            for file in self.state.last_trashed(u32::MAX, is_gone)? {
                self.state.forget_trashed(&file.inside)?;
            }
        }
        self.free(client, config, self.state.trashed_bytes()?.saturating_sub(cap)).await.map(drop)
    }

    /// The bytes that downloads may add to the disk, if the trash makes way for them.
    pub fn disk_room(&self) -> Result<u64> {
        let Some(free) = files::free_bytes(&self.home.root) else { return Ok(u64::MAX) };
        Ok(free.saturating_add(self.state.trashed_bytes()?).saturating_sub(RESERVE))
    }

    /// Frees what the disk lacks for a download of `size` bytes.
    pub async fn make_way(&self, client: &Client, config: &Config, size: u64) -> Result<()> {
        let Some(free) = files::free_bytes(&self.home.root) else { return Ok(()) };
        self.free(client, config, size.saturating_add(RESERVE).saturating_sub(free)).await.map(drop)
    }

    /// Removes files until `bytes` are freed. Returns whether it has removed any.
    pub async fn free(&self, client: &Client, config: &Config, bytes: u64) -> Result<bool> {
        if bytes == 0 {
            return Ok(false);
        }
        let files = self.state.largest_trashed(MAX_FILES)?;
        // A lookup finds a version even if its chunks are lost.
        if files.is_empty() || is_suspected(client).await.context("make room in the local trash")? {
            return Ok(false);
        }
        let mut freed = 0;
        let mut open = None;
        for file in files {
            if freed >= bytes {
                break;
            }
            if !self.path(&file.inside)?.exists() {
                self.state.forget_trashed(&file.inside)?;
            } else if !is_stored(client, config, &file).await.context("make room in the local trash")? {
                self.state.forget_trashed_version(&file.inside)?;
            } else if self.remove(&file, open.get_or_insert_with(|| self.open_files()))? {
                freed += file.size;
            }
        }
        Ok(freed > 0)
    }
}

async fn is_stored(client: &Client, config: &Config, file: &TrashedFile) -> Result<bool> {
    let Some(version) = &file.version else { return Ok(false) };
    match look_up(client, &config.name(&file.origin)?, Some(version)).await {
        Err(error) if matches!(error.status(), Some(400 | 403 | 404 | 410)) => Ok(false),
        found => Ok(found?.root == file.cid),
    }
}
