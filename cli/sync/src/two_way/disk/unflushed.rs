//! The local changes that must be durable before the state records them.
//!
//! Invariant: the state is never more durable than the files that it describes. Otherwise a file that a power cut empties
//! or removes would look like the user's change, and be sent to every machine.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kepler_local::platform::flush;

/// Up to this many paths are flushed one by one, so that a save does not wait for other programs' writes.
const FEW_PATHS: usize = 32;

/// The number of paths at which a flush is due.
const MAX_PATHS: usize = 16_384;

pub struct UnflushedPaths {
    root: PathBuf,
    paths: BTreeSet<PathBuf>,
}

impl UnflushedPaths {
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), paths: BTreeSet::new() }
    }

    /// Notes that the content or mode of a file or folder has changed, and perhaps its name.
    pub fn add(&mut self, path: &Path) {
        self.paths.insert(path.to_owned());
        self.add_name(path);
    }

    /// Notes that a name was created or removed. Any folder above it may be new too.
    pub fn add_name(&mut self, path: &Path) {
        let folders = path.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.root));
        self.paths.extend(folders.map(Path::to_owned));
    }

    pub fn is_full(&self) -> bool {
        self.paths.len() >= MAX_PATHS
    }

    /// Makes the noted changes durable. Without any, it leaves the disk asleep.
    ///
    /// The system reports a lost write only once. So after an error, a later flush proves nothing of these changes, and the
    /// caller must not record them.
    pub fn flush(&mut self) -> Result<()> {
        let flushed = self.flush_paths();
        self.paths.clear();
        flushed
    }

    fn flush_paths(&self) -> Result<()> {
        if self.paths.is_empty() {
            return Ok(());
        }
        let context = || format!("flush {}", self.root.display());
        if self.paths.len() > FEW_PATHS && flush::file_system(&self.root).with_context(context)? {
            return Ok(());
        }
        // Files come before their folders.
        for path in self.paths.iter().rev() {
            flush::path(path).with_context(|| format!("flush {}", path.display()))?;
        }
        flush::drive_cache(&self.root).with_context(context)
    }
}
