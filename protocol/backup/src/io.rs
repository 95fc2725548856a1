//! What the procedures need of the world, and how they fail.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use kepler_types::time::UnixMillis;

use crate::format::Id;

pub type Result<T> = std::result::Result<T, Error>;

/// Why a procedure stopped. No text contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The target or the cluster failed, which proves nothing about the repository.
    #[error("{0}")]
    Io(String),
    /// This part of the repository is missing or fails its checks.
    #[error("the repository is damaged: {0}; `restic check` says how to repair it")]
    Damaged(String),
    /// The file is in cold storage, which is no damage.
    #[error("{0}")]
    Archived(String),
    /// The procedure must not go on. The text says what to do.
    #[error("{0}")]
    Refused(String),
}

/// A folder of the repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Folder {
    Keys,
    Locks,
    Index,
    Snapshots,
    Data,
}

impl Folder {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::Locks => "locks",
            Self::Index => "index",
            Self::Snapshots => "snapshots",
            Self::Data => "data",
        }
    }

    /// The path of a file in it.
    pub fn path(self, id: Id) -> String {
        match self {
            Self::Data => format!("data/{:02x}/{id}", id.0[0]),
            _ => format!("{}/{id}", self.as_str()),
        }
    }
}

/// The path of the file that makes a folder a repository.
pub const CONFIG: &str = "config";

#[derive(Clone, Copy, Debug)]
pub struct ListedFile {
    /// Its name.
    pub id: Id,
    /// Bytes.
    pub size: u64,
    /// When it was written, by the target's clock.
    pub written_at: Option<UnixMillis>,
}

/// A blob's id, followed by its kind.
pub type BlobKey = [u8; 33];

/// A temporary map with an entry for each blob, which may be too large for memory.
pub trait BlobMap {
    /// The value of a key.
    fn load(&self, key: &BlobKey) -> Result<Option<Vec<u8>>>;

    /// Sets the value of a key.
    ///
    /// # Errors
    /// The local disk failed or is full.
    fn store(&mut self, key: &BlobKey, value: &[u8]) -> Result<()>;
}

impl BlobMap for BTreeMap<BlobKey, Vec<u8>> {
    fn load(&self, key: &BlobKey) -> Result<Option<Vec<u8>>> {
        Ok(self.get(key).cloned())
    }

    fn store(&mut self, key: &BlobKey, value: &[u8]) -> Result<()> {
        self.insert(*key, value.to_vec());
        Ok(())
    }
}

/// The target's files, temporary space, the clock and randomness.
#[async_trait(?Send)]
pub trait Io {
    /// All files in and below a folder that are named by an id.
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>>;

    /// A file, or as much of a range as it has. `None` if there is no such file.
    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>>;

    /// Stores a file durably, whole or not at all. The write may begin before the future is polled.
    fn put(&self, path: String, bytes: Bytes) -> LocalBoxFuture<'static, Result<()>>;

    /// Deletes a file durably, if it exists.
    async fn delete(&self, path: &str) -> Result<()>;

    /// An empty map. The default is in memory, which suits only small repositories.
    fn blob_map(&self) -> Result<Box<dyn BlobMap>> {
        Ok(Box::new(BTreeMap::new()))
    }

    async fn sleep(&self, time: Duration);

    /// The wall clock.
    fn now(&self) -> UnixMillis;

    /// Fills `bytes` with randomness that is fit for keys.
    fn fill_random(&self, bytes: &mut [u8]);

    /// Reports how much of the procedure's work is done.
    fn report(&self, done: u64, total: u64);
}
