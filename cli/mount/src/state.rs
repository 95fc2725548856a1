//! The state folder, in which a mount leaves unpublished writes and strays for the next mount at the same mount point.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_local::links::make_folder;
use kepler_local::replace::{Readers, replace};
use kepler_protocol::chunk::{ChunkId, Codec};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How long to wait for the previous mount to exit.
const LOCK_TIMEOUT: Duration = Duration::from_secs(20);

/// The extension of a file that is renamed once it is complete.
const TEMPORARY: &str = "tmp";

/// The folder in `states` that belongs to the mount point `at`, an absolute path.
pub fn folder_of(states: &Path, at: &Path) -> PathBuf {
    states.join(format!("{:016x}", ChunkId::of(Codec::Raw, at.as_os_str().as_bytes()).key()))
}

/// Creates a folder that only its owner can access.
pub fn make_private(folder: &Path) -> Result<()> {
    make_folder(folder)?;
    fs::set_permissions(folder, fs::Permissions::from_mode(0o700))
        .with_context(|| format!("restrict the permissions of {}", folder.display()))
}

/// Locks a folder against other mounts until the returned file is dropped.
pub async fn lock(folder: &Path) -> Result<File> {
    let file = File::open(folder).with_context(|| format!("open {}", folder.display()))?;
    let begun = Instant::now();
    while file.try_lock().is_err() {
        ensure!(
            begun.elapsed() < LOCK_TIMEOUT,
            "the previous mount here is still uploading or in use: see `kepler mount --status`, and close the programs that \
             have its files open"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(file)
}

/// Writes a JSON document atomically and durably.
pub fn save(path: &Path, value: &impl Serialize) -> io::Result<()> {
    replace(path, &path.with_extension(TEMPORARY), Readers::Umask, &serde_json::to_vec(value)?)
}

/// Writes a new file atomically, without waiting for the disk.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension(TEMPORARY);
    fs::write(&temporary, bytes).and_then(|()| fs::rename(&temporary, path)).inspect_err(|_| {
        // If this fails, the next mount removes the file.
        let _ = fs::remove_file(&temporary);
    })
}

/// Whether a kill has left this file of [`save`] or [`create`].
pub fn is_temporary(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == TEMPORARY)
}

/// Makes the name of a file, or its removal, durable.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

/// Reads a document that [`save`] wrote; `None` if the file does not exist.
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => {
            let json = read.with_context(|| format!("read {}", path.display()))?;
            serde_json::from_slice(&json)
                .with_context(|| format!("{} is damaged: move it out of the way", path.display()))
        }
    }
}
