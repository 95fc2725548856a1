//! `DIR/.kepler/`, which holds a sync's state and shows that the folder is the one that was synchronized.
//!
//! A note in the user's own state folder tells a folder that has lost it, such as an empty mount point, from a new one.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_local::boundary::Boundary;
use kepler_local::links::make_folder;
use kepler_local::platform::files;
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_requests::login::user_folder;
use same_file::Handle;

/// The name of the folder. It is never synchronized, at any depth.
pub const FOLDER: &str = ".kepler";

/// The folder has lost its state.
#[derive(Debug, thiserror::Error)]
#[error(
    "paused: {0} has lost its {FOLDER} folder, so its disk may not be mounted; mount it, give its new path if it \
     was moved, or run `kepler sync --resume keep \"{0}\"` to merge both sides again without deleting anything"
)]
pub struct Missing(String);

/// The places of one synchronized folder.
pub struct Home {
    /// The folder; on Unix without symbolic links.
    pub root: PathBuf,
    /// The folder as it was given, which does not depend on what is mounted.
    given: PathBuf,
    lock: Option<Handle>,
}

impl Home {
    pub fn of(local: &Path) -> Result<Self> {
        let given: PathBuf = std::path::absolute(local)?.components().collect();
        let root = given.canonicalize().ok().filter(|_| cfg!(unix)).unwrap_or_else(|| given.clone());
        Ok(Self { root, given, lock: None })
    }

    /// Creates the folders at the first sync, and keeps other syncs out.
    pub fn lock(local: &Path) -> Result<Self> {
        Self::of(local)?.has_state()?;
        make_folder(local)?;
        let home = Self::of(local)?;
        let is_mounted = Boundary::new(local, true).mounted_folder().is_some();
        ensure!(!is_mounted, "{} is on a KeplerFS mount, which needs no sync", local.display());
        let open = || {
            files::create_private_folder(&home.root.join(FOLDER))?;
            File::options().write(true).create(true).truncate(false).open(home.path("lock"))
        };
        let lock = open().with_context(|| format!("create {}", home.path("lock").display()))?;
        // `--status` takes the lock for a moment.
        for _ in 0..10 {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { lock: Some(Handle::from_file(lock)?), ..home }),
                Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(50)),
                Err(TryLockError::Error(error)) => return Err(error).context("lock the folder"),
            }
        }
        bail!(
            "another kepler process is synchronizing {0}: see `kepler sync --status \"{0}\"`",
            local.display()
        )
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(FOLDER).join(name)
    }

    pub fn database(&self) -> PathBuf {
        self.path("state.db")
    }

    /// Identifies the folder among this user's.
    pub fn id(&self) -> String {
        id_of(&self.root)
    }

    pub fn is_running(&self) -> bool {
        File::open(self.path("lock"))
            .is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Whether the folder was synchronized before. Fails with [`Missing`] if it was and has no state.
    pub fn has_state(&self) -> Result<bool> {
        let exists = self.database().try_exists().with_context(|| format!("open {}", self.root.display()))?;
        ensure!(exists || !self.notes().any(|note| note.exists()), self.missing());
        Ok(exists)
    }

    /// Fails with [`Missing`] unless the path still leads to the folder that was locked.
    pub fn check(&self) -> Result<()> {
        ensure!(
            Handle::from_path(self.path("lock")).ok() == self.lock && self.database().exists(),
            self.missing()
        );
        Ok(())
    }

    /// Notes that the folder has state.
    pub fn remember(&self) -> io::Result<()> {
        self.notes().try_for_each(|note| {
            fs::create_dir_all(note.with_file_name(""))?;
            fs::write(note, self.root.as_os_str().as_encoded_bytes())
        })
    }

    /// Makes the next sync a first one.
    pub fn forget(&self) -> io::Result<()> {
        self.notes().filter(|note| note.exists()).try_for_each(fs::remove_file)
    }

    fn notes(&self) -> impl Iterator<Item = PathBuf> {
        let folder = user_folder("XDG_STATE_HOME", ".local/state").into_iter();
        folder
            .flat_map(|folder| [&self.root, &self.given].map(|path| folder.join("two-way").join(id_of(path))))
    }

    fn missing(&self) -> Missing {
        Missing(self.given.display().to_string())
    }
}

/// A short file name that stands for a path.
pub fn id_of(path: &Path) -> String {
    hex::encode(&ChunkId::of(Codec::Raw, path.as_os_str().as_encoded_bytes()).digest()[..12])
}
