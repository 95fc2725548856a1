//! Remembers how many files a target had when `--delete` was refused.
//!
//! A refused sync still copies the new files. If every file was renamed, as ransomware does, that doubles the target. The next
//! sync would then take the same deletions for only half of it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

/// A file beside the journal. It exists from a refusal until a sync may delete.
pub struct RefusedDeletions {
    /// `None` for a user without a home folder.
    path: Option<PathBuf>,
}

impl RefusedDeletions {
    pub fn beside(journal: Option<PathBuf>) -> Self {
        Self { path: journal.map(|journal| journal.with_added_extension("refused")) }
    }

    /// The files that the target had at the refusal, if one is open.
    pub fn target_files(&self) -> Option<u64> {
        fs::read_to_string(self.path.as_ref()?).ok()?.parse().ok()
    }

    pub fn note(&self, target_files: u64) -> Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        fs::write(path, target_files.to_string())
            .with_context(|| format!("record the refusal in {}", path.display()))
    }

    /// A file that cannot be removed only makes later syncs more careful.
    pub fn clear(&self) {
        if let Some(path) = &self.path {
            let _ = fs::remove_file(path);
        }
    }
}
