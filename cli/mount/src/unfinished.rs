//! Half-written files. They are never published, and kept as ordinary local files until the user deletes them.
//!
//! All metadata is in the file name, `ID.CAUSE.EXTENT.PATH`, because a full disk has no room for a separate record.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kepler_transfer::attempts::random_id;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::spool::Spool;
use super::status::PendingFile;

/// Within a mount's state folder, where only spools have no extension.
const FOLDER: &str = "unfinished.d";

/// The maximum length of the path in a file name. A longer path is truncated at the front.
const LONGEST_PATH: usize = 200;

const ESCAPED: &AsciiSet = &CONTROLS.add(b'/').add(b'%');

/// The extent of a file that has all of its bytes.
const WHOLE: &str = "whole";

/// The extent of a file that has only the changed bytes.
const CHANGES: &str = "changes";

/// Why a file is unfinished.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    WriteFailed,
    StillOpen,
    /// The machine stopped before the file was uploaded or synced.
    PowerCut,
}

impl Cause {
    const fn label(self) -> &'static str {
        match self {
            Self::WriteFailed => "write-failed",
            Self::StillOpen => "still-open",
            Self::PowerCut => "power-cut",
        }
    }

    pub const fn explanation(self) -> &'static str {
        match self {
            Self::WriteFailed => "a write to it failed",
            Self::StillOpen => "it was still being written when the mount ended",
            Self::PowerCut => "the machine stopped before it was safe on this disk, so it may be damaged",
        }
    }
}

/// The unfinished files of one mount point.
pub struct UnfinishedFiles(PathBuf);

impl UnfinishedFiles {
    pub fn in_state(state: &Path) -> Self {
        Self(state.join(FOLDER))
    }

    /// Creates the folder early, while the disk has room for it. With `discard` it is emptied.
    pub fn prepare(&self, discard: bool) -> io::Result<()> {
        if discard && self.0.exists() {
            fs::remove_dir_all(&self.0)?;
        }
        // A mount on a full disk can still read.
        let _ = fs::create_dir_all(&self.0);
        Ok(())
    }

    /// Turns the spool of `path` into an unfinished file.
    pub fn add(&self, spool: &mut Spool, path: &str, cause: Cause) -> io::Result<()> {
        let extent = if spool.unchanged().is_empty() { WHOLE } else { CHANGES };
        let path = escape(path);
        let path = &path[path.len().saturating_sub(LONGEST_PATH)..];
        fs::create_dir_all(&self.0)?;
        spool.move_to(&self.0.join(format!("{:.8}.{}.{extent}.{path}", random_id(), cause.label())))
    }

    /// Deletes what failed writes left of `path`, which is being saved again. A local disk would overwrite the partial file
    /// too.
    pub fn replace(&self, path: &str) {
        let path = escape(path);
        for (file, name) in self.files() {
            if fields(&name).is_some_and(|[cause, _, own]| cause == Cause::WriteFailed.label() && own == path)
            {
                // It stays listed if this fails.
                let _ = fs::remove_file(file);
            }
        }
    }

    /// Sorted by name.
    pub fn list(&self) -> Vec<PendingFile> {
        let describe = |(file, name): (PathBuf, String)| {
            let [cause, extent, path] = fields(&name)?;
            let causes = [Cause::WriteFailed, Cause::StillOpen, Cause::PowerCut];
            let cause = causes.into_iter().find(|known| known.label() == cause)?.explanation();
            let extent =
                if extent == WHOLE { "what was written is" } else { "the changed bytes, among zeros, are" };
            let local_file = file.display().to_string();
            Some(PendingFile {
                name: percent_decode_str(path).decode_utf8_lossy().into_owned(),
                size: fs::metadata(&file).ok()?.len(),
                problem: Some(format!(
                    "not published, because {cause}; {extent} in {local_file} until you delete that"
                )),
                local_file: Some(local_file),
                is_deletion: false,
            })
        };
        let mut all: Vec<_> = self.files().filter_map(describe).collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    fn files(&self) -> impl Iterator<Item = (PathBuf, String)> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some((entry.path(), entry.file_name().into_string().ok()?)))
    }
}

fn escape(path: &str) -> String {
    utf8_percent_encode(path, ESCAPED).to_string()
}

/// Cause, extent and path in a file name.
fn fields(name: &str) -> Option<[&str; 3]> {
    let mut fields = name.splitn(4, '.').skip(1);
    Some([fields.next()?, fields.next()?, fields.next()?])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Journal;

    #[test]
    fn unfinished_files_are_listed_by_their_paths_until_they_are_replaced_or_discarded() -> anyhow::Result<()>
    {
        let state = tempfile::tempdir()?;
        let unfinished = UnfinishedFiles::in_state(state.path());
        let long = format!("z/{}.txt", "ü".repeat(400));
        for (path, cause) in
            [("a/100% ü.c", Cause::WriteFailed), ("b", Cause::StillOpen), (&long, Cause::WriteFailed)]
        {
            let mut spool = Spool::new(&Journal::open(state.path())?, 0);
            spool.write(0, b"half")?;
            unfinished.add(&mut spool, path, cause)?;
        }
        Spool::remove_orphans(state.path())?;
        let is_listed = |name: &str| unfinished.list().iter().any(|file| file.name.ends_with(name));
        assert!(is_listed("a/100% ü.c") && is_listed("b") && is_listed("üü.txt"));
        for file in unfinished.list() {
            assert_eq!(fs::read(file.local_file.unwrap_or_default())?, b"half");
        }
        unfinished.replace("a/100% ü.c");
        unfinished.replace("b");
        assert!(!is_listed("ü.c") && is_listed("b"));
        unfinished.prepare(true)?;
        assert!(unfinished.list().is_empty());
        Ok(())
    }
}
