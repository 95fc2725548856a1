//! `DIR/.kepler/`, which holds a sync's state and shows that the folder is the one that was synchronized.
//!
//! A note in the user's own state folder tells a folder that has lost it, such as an empty mount point, from a new one.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_local::boundary::Boundary;
use kepler_local::links::make_folder;
use kepler_local::platform::files;
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_requests::Failure;
use kepler_requests::login::user_folder;
use same_file::Handle;

/// The name of the folder. It is never synchronized, at any depth.
pub const FOLDER: &str = ".kepler";

/// The file with the user's answer and its paths. Only the sync itself writes to the database.
pub const ANSWER: &str = "answer";

const DATABASE: &str = "state.db";

#[derive(Debug, thiserror::Error)]
#[error("paused: {}", self.why())]
pub struct MissingStateError(String);

impl MissingStateError {
    pub fn why(&self) -> String {
        format!(
            "{0} has lost its {FOLDER} folder, so its disk may not be mounted; mount it, give its new path if it \
             was moved, or run `kepler sync --resume keep \"{0}\"` to merge both sides again without deleting anything",
            self.0
        )
    }
}

/// The places of one synchronized folder.
pub struct Home {
    /// The folder; on Unix without symbolic links.
    pub root: PathBuf,
    /// The folder as it was given, which does not depend on what is mounted.
    given: PathBuf,
    /// Where the state is: `root/.kepler`, except in a dry run.
    own: PathBuf,
    lock: Option<Handle>,
}

impl Home {
    pub fn of(local: &Path) -> Result<Self> {
        let given: PathBuf = std::path::absolute(local)?.components().collect();
        let root = given.canonicalize().ok().filter(|_| cfg!(unix)).unwrap_or_else(|| given.clone());
        Ok(Self { own: root.join(FOLDER), root, given, lock: None })
    }

    /// Creates the folders at the first sync, and keeps other syncs out.
    pub fn lock(local: &Path) -> Result<Self> {
        Self::of(local)?.check_usable()?;
        make_folder(local)?;
        let home = Self::of(local)?;
        let is_mounted = Boundary::new(local, true).mounted_folder().is_some();
        ensure!(!is_mounted, "{} is on a KeplerFS mount, which needs no sync", local.display());
        let lock = home.open_lock()?;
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

    /// The same folder, with its state in the empty folder `scratch`. If it does not exist, an empty one stands for it.
    pub fn rehearsal(&self, scratch: &Path) -> Result<Self> {
        self.check_usable()?;
        let root = if self.root.exists() { self.root.clone() } else { scratch.to_owned() };
        let home = Self { root, given: self.given.clone(), own: scratch.join(FOLDER), lock: None };
        Ok(Self { lock: Some(Handle::from_file(home.open_lock()?)?), ..home })
    }

    /// The folders that this user has synchronized on this machine.
    pub fn all() -> Result<BTreeSet<PathBuf>> {
        let folder = notes_folder()?;
        let read = || -> io::Result<BTreeSet<PathBuf>> {
            let root =
                |note: fs::DirEntry| Ok(String::from_utf8_lossy(&fs::read(note.path())?).into_owned().into());
            fs::read_dir(&folder)?.map(|note| root(note?)).collect()
        };
        let mut roots = if folder.exists() { read() } else { Ok(BTreeSet::new()) }
            .with_context(|| format!("read {}", folder.display()))?;
        // A crash may have left a note empty.
        roots.retain(|root| root.is_absolute());
        Ok(roots)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.own.join(name)
    }

    pub fn database(&self) -> PathBuf {
        self.path(DATABASE)
    }

    /// Identifies the folder among this user's.
    pub fn id(&self) -> String {
        id_of(&self.root)
    }

    /// The name under which its sync is installed.
    pub fn service_name(&self) -> String {
        format!("kepler-sync-{}", self.id())
    }

    pub fn is_running(&self) -> bool {
        File::open(self.path("lock"))
            .is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Whether the folder was synchronized before. Fails with [`MissingStateError`] if it was and has no state.
    pub fn has_state(&self) -> Result<bool> {
        let exists = self.database().try_exists().with_context(|| format!("open {}", self.root.display()))?;
        ensure!(exists || !self.notes().any(|note| note.exists()), self.missing());
        Ok(exists)
    }

    /// Fails unless the folder was synchronized before.
    pub fn require_state(&self) -> Result<()> {
        ensure!(self.has_state()?, Failure::NotFound(format!("{} has no two-way sync", self.root.display())));
        Ok(())
    }

    /// Fails with [`MissingStateError`] unless the path still leads to the folder that was locked.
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

    /// Fails if the folder has lost its state, or would be a new sync inside another one.
    fn check_usable(&self) -> Result<()> {
        if self.has_state()? {
            return Ok(());
        }
        let device = |path: &Path| path.metadata().ok().map(|found| files::device(&found));
        let existing = self.root.ancestors().find_map(|path| path.canonicalize().ok()).unwrap_or_default();
        // A sync does not enter other file systems.
        let mut around = existing.ancestors().take_while(|path| device(path) == device(&existing));
        let Some(outer) = around.find(|path| is_synchronized(path)) else { return Ok(()) };
        bail!(Failure::Usage(format!(
            "{} is inside {}, which has a two-way sync of its own: choose a folder outside it",
            self.root.display(),
            outer.display()
        )))
    }

    fn open_lock(&self) -> Result<File> {
        let open = || {
            files::create_private_folder(&self.own)?;
            File::options().write(true).create(true).truncate(false).open(self.path("lock"))
        };
        open().with_context(|| format!("create {}", self.path("lock").display()))
    }

    fn notes(&self) -> impl Iterator<Item = PathBuf> {
        notes_folder()
            .into_iter()
            .flat_map(|folder| [&self.root, &self.given].map(|path| folder.join(id_of(path))))
    }

    fn missing(&self) -> MissingStateError {
        MissingStateError(self.given.display().to_string())
    }
}

/// Whether a folder has the state of a two-way sync.
pub fn is_synchronized(folder: &Path) -> bool {
    folder.join(FOLDER).join(DATABASE).exists()
}

fn notes_folder() -> Result<PathBuf> {
    Ok(user_folder("XDG_STATE_HOME", ".local/state")?.join("two-way"))
}

/// A short file name that stands for a path.
pub fn id_of(path: &Path) -> String {
    hex::encode(&ChunkId::of(Codec::Raw, path.as_os_str().as_encoded_bytes()).digest()[..12])
}
