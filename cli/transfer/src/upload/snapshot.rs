//! Detects that a file changed while it was read, so that a mixture of two versions is never published.

use std::fs::{File, Metadata};
use std::hash::BuildHasher as _;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use kepler_local::platform::files;
use tokio::task::spawn_blocking;

/// For this many seconds after a change, a file can change again without getting a new timestamp: within one clock tick,
/// by a long `write` that is still running, or through mapped pages, which Linux leaves dirty for up to 35 s.
pub const RECENT_SECS: u64 = 35;

/// Bytes hashed at a time.
const BLOCK: u64 = 256 << 10;

/// The file is not what it was when the snapshot was taken.
#[derive(Debug, thiserror::Error)]
#[error("the file changed while it was read")]
pub struct ChangedFileError;

impl ChangedFileError {
    /// Whether this is the cause of `error`.
    pub fn caused(error: &anyhow::Error) -> bool {
        error.downcast_ref::<io::Error>().and_then(io::Error::get_ref).is_some_and(|cause| cause.is::<Self>())
    }
}

/// The state of a regular file before it is read.
#[derive(Clone, Debug)]
pub struct Snapshot {
    path: PathBuf,
    /// What `stat` returned.
    pub metadata: Metadata,
    /// Of a file that changed too recently for its timestamps to be trusted.
    checksum: Option<u64>,
}

impl Snapshot {
    /// Records the state of `path`; `None` for a pipe or device.
    pub async fn take(path: &Path) -> io::Result<Option<Self>> {
        let path = path.to_owned();
        let take = move || {
            let metadata = path.metadata()?;
            if !metadata.is_file() {
                return Ok(None);
            }
            let checksum =
                is_recent(&metadata).then(|| checksum(&path, metadata.len(), || true)).transpose()?;
            Ok(Some(Self { path, metadata, checksum }))
        };
        spawn_blocking(take).await?
    }

    /// Checks size and timestamps only, to give up early on a long upload.
    ///
    /// # Errors
    /// [`ChangedFileError`], or the file is gone.
    pub fn check_metadata(&self) -> io::Result<()> {
        unchanged(files::revision(&self.path.metadata()?) == files::revision(&self.metadata))
    }

    /// Checks that the file is unchanged. Call it after the last byte is read and before the upload can complete.
    ///
    /// # Errors
    /// [`ChangedFileError`], or the file cannot be read.
    pub async fn verify(&self) -> io::Result<()> {
        let snapshot = self.clone();
        spawn_blocking(move || snapshot.check_content()).await?
    }

    /// Reads a small file into memory, and checks that it is unchanged.
    pub(super) async fn read(&self) -> io::Result<Bytes> {
        let snapshot = self.clone();
        let read = move || {
            let length = snapshot.metadata.len();
            // One more byte reveals a file of /proc, which reports the length 0.
            let mut bytes = Vec::with_capacity(length as usize + 1);
            File::open(&snapshot.path)?.take(length + 1).read_to_end(&mut bytes)?;
            unchanged(bytes.len() as u64 == length)?;
            snapshot.check_metadata()?;
            if let Some(before) = snapshot.checksum {
                unchanged(checksum_of(bytes.as_slice(), length, || true)? == before)?;
            }
            Ok(bytes.into())
        };
        spawn_blocking(read).await?
    }

    fn check_content(&self) -> io::Result<()> {
        self.check_metadata()?;
        let Some(before) = self.checksum else { return Ok(()) };
        unchanged(checksum(&self.path, self.metadata.len(), || true)? == before)
    }
}

fn unchanged(is_same: bool) -> io::Result<()> {
    if is_same { Ok(()) } else { Err(io::Error::other(ChangedFileError)) }
}

fn is_recent(metadata: &Metadata) -> bool {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    now.saturating_sub(files::changed_at(metadata)) <= RECENT_SECS
}

/// A fast, non-cryptographic hash of the first `length` bytes. It may differ between releases.
///
/// # Errors
/// The file cannot be read, or the result is no longer wanted.
pub fn checksum(path: &Path, length: u64, is_wanted: impl Fn() -> bool) -> io::Result<u64> {
    checksum_of(File::open(path)?, length, is_wanted)
}

fn checksum_of(source: impl Read, length: u64, is_wanted: impl Fn() -> bool) -> io::Result<u64> {
    let mut source = source.take(length);
    let mut block = Vec::with_capacity(length.min(BLOCK) as usize);
    let mut sum = 0;
    while source.by_ref().take(BLOCK).read_to_end(&mut block)? > 0 {
        if !is_wanted() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        sum = foldhash::quality::FixedState::default().hash_one((sum, &block));
        block.clear();
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn is_changed(snapshot: &Snapshot) -> bool {
        snapshot
            .verify()
            .await
            .is_err_and(|error| ChangedFileError::caused(&anyhow::Error::new(error).context("read")))
    }

    #[tokio::test]
    async fn a_change_is_found_by_the_metadata_or_by_the_bytes() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "old").expect("written");
        let snapshot = Snapshot::take(file.path()).await.expect("readable").expect("regular");
        snapshot.verify().await.expect("unchanged");
        assert_eq!(snapshot.read().await.expect("unchanged"), "old");
        std::fs::write(&file, "new").expect("written");
        let same_times = Snapshot { metadata: file.path().metadata().expect("there"), ..snapshot.clone() };
        assert!(is_changed(&same_times).await);
        assert!(same_times.read().await.is_err());
        std::fs::write(&file, "longer").expect("written");
        assert!(is_changed(&Snapshot { checksum: None, ..snapshot }).await);
        assert!(Snapshot::take(Path::new("/dev/null")).await.expect("there").is_none());
    }
}
