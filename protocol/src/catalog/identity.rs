//! A file's identity: the dot of its first version, which every later version of it carries ([`Version::first`](crate::version::Version::first)).
//!
//! A write that replaces a live version continues that file. Any other write begins a new one, so a name that was vacated by
//! a delete or a move never has the same file again. Share links rely on this.

use super::storage::{Result, Storage, Survivor, keeps_history};
use crate::key_records::FileTracking;
use crate::record::{self, Singleton};
use crate::version::{Dot, head};

/// Whether versions carry their file's identity. All members then understand [`FILE_IDENTITY`](crate::level::FILE_IDENTITY).
///
/// # Errors
/// The storage failed.
pub fn tracks_files(storage: &dyn Storage) -> Result<bool> {
    let name = record::name_of::<FileTracking>(&Singleton).expect("its prefix is a name");
    Ok(keeps_history(storage)? || !storage.survivors(&name)?.is_empty())
}

/// The `first` of a new version that supersedes these.
pub(super) fn inherited(storage: &dyn Storage, superseded: &[Survivor]) -> Result<Option<Box<Dot>>> {
    match head(superseded.iter().map(|survivor| &survivor.version)) {
        Some(replaced)
            if !replaced.name.is_system() && (replaced.first.is_some() || tracks_files(storage)?) =>
        {
            Ok(Some(Box::new(replaced.file())))
        }
        _ => Ok(None),
    }
}
