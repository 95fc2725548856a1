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

    /// The files that the target had at the refusal, if one is open. A file that cannot be read, or that a power cut has
    /// emptied, counts as 0, so that the refusal holds.
    pub fn target_files(&self) -> Option<u64> {
        let path = self.path.as_ref()?;
        path.exists().then(|| fs::read_to_string(path).ok().and_then(|text| text.parse().ok()).unwrap_or(0))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_holds_even_if_its_file_is_damaged() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let refused = RefusedDeletions::beside(Some(folder.path().join("journal")));
        assert_eq!(refused.target_files(), None);
        refused.note(40)?;
        assert_eq!(refused.target_files(), Some(40));
        fs::write(folder.path().join("journal.refused"), "")?;
        assert_eq!(refused.target_files(), Some(0));
        refused.clear();
        assert_eq!(refused.target_files(), None);
        Ok(())
    }
}
