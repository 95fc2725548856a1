//! What a disk and a bucket have in common.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use kepler_backup::format::Id;
use kepler_backup::io::{Folder, ListedFile};
use kepler_base::throttle::Throttle;
use kepler_chunks::throttle::{PIECE_BYTES, Pace};

/// How long an operation may go without progress. It covers the draining of socket buffers and of a disk's cache.
pub const STALL: Duration = Duration::from_secs(120);

/// The files of a repository; see [`kepler_backup::io::Io`].
#[async_trait]
pub trait Storage: Send + Sync {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>>;
    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>>;
    async fn put(&self, path: &str, bytes: Bytes) -> Result<()>;
    async fn delete(&self, path: &str) -> Result<()>;
}

/// A random name for the file that tests whether a target can be written.
pub fn probe_id() -> Result<Id> {
    let mut id = Id([0; 32]);
    getrandom::fill(&mut id.0).map_err(|error| anyhow!("generate a file name: {error}"))?;
    Ok(id)
}

/// The error of a read from cold storage.
#[derive(Debug)]
pub struct ColdStorageError;

impl fmt::Display for ColdStorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("archived in cold storage: have the provider restore it, and try again")
    }
}

/// How far a procedure has come.
#[derive(Debug, Default)]
pub struct Progress {
    /// Its finished steps.
    pub done: AtomicU64,
    /// All its steps.
    pub total: AtomicU64,
    /// Bytes that went to the target or came from it.
    pub bytes: AtomicU64,
}

/// Counts and limits the bytes of one connection; cheap to clone.
#[derive(Clone, Default)]
pub struct Meter {
    pub throttle: Option<Throttle>,
    pub progress: Arc<Progress>,
}

impl Meter {
    /// Waits until `bytes` may pass. They are counted piece by piece, since a whole pack can take minutes.
    pub async fn pass(&self, bytes: usize) {
        let mut left = bytes;
        while left > 0 {
            let piece = left.min(PIECE_BYTES as usize);
            if let Some(throttle) = &self.throttle {
                throttle.take(piece, Pace::Full).await;
            }
            self.progress.bytes.fetch_add(piece as u64, Ordering::Relaxed);
            left -= piece;
        }
    }

    /// Runs `work` until no byte has passed for `stall`.
    pub async fn watch<T>(&self, stall: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        let passed = || self.progress.bytes.load(Ordering::Relaxed);
        loop {
            let before = passed();
            if let Ok(result) = tokio::time::timeout(stall, &mut work).await {
                return result;
            }
            ensure!(passed() > before, "the target made no progress for {} s", stall.as_secs());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_work_without_progress_times_out() {
        let (meter, stall) = (Meter::default(), Duration::from_millis(4));
        assert!(meter.watch(stall, std::future::pending::<Result<()>>()).await.is_err());
        let slow = async {
            for _ in 0..20 {
                meter.pass(1).await;
                tokio::time::sleep(stall / 4).await;
            }
            Ok(())
        };
        assert!(meter.watch(stall, slow).await.is_ok());
    }
}
