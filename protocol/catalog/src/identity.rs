//! A file's identity: the dot of its first version, which every later version of it carries ([`Version::first`](kepler_types::version::Version::first)).
//!
//! A write that replaces a live version continues that file. Any other write begins a new one, so a name that was vacated by
//! a delete or a move never has the same file again. Share links rely on this.
//!
//! A restore can bring back a file that had the name before the present one. That begins a new file too: a link to the
//! present one was not made for that content, and the links of the earlier one have ended.
//!
//! A first version normally leaves the field out. If a move from another folder wrote it, it names itself. That is the same
//! identity, and tells a restore of the move after the other folder's history is gone.

use kepler_types::key_records::FileTracking;
use kepler_types::name::Name;
use kepler_types::record;
use kepler_types::record::Singleton;
use kepler_types::version::{Dot, Version, head};

use crate::storage::{Result, Storage, Survivor, keeps_history};

/// Whether versions carry their file's identity.
pub fn tracks_files(storage: &dyn Storage) -> Result<bool> {
    let name = record::name_of::<FileTracking>(&Singleton).expect("its prefix is a name");
    Ok(keeps_history(storage)? || !storage.survivors(&name)?.is_empty())
}

/// Whether a move from another folder began a file with this version. Stored versions may lack that record.
pub fn is_moved_in(version: &Version) -> bool {
    version.first.as_deref() == Some(&version.dot)
}

/// Whether a move takes a user's file to another folder.
pub(crate) fn changes_folder(from: &Name, to: &Name) -> bool {
    fn folder(name: &Name) -> Option<&str> {
        Some(name.as_str().rsplit_once('/')?.0)
    }
    !from.is_system() && folder(from) != folder(to)
}

/// The `first` of a new version that supersedes these, and has the content of a version of `source_file` if that is given.
pub(crate) fn inherited(
    storage: &dyn Storage,
    superseded: &[Survivor],
    source_file: Option<&Dot>,
) -> Result<Option<Box<Dot>>> {
    let replaced = head(superseded.iter().map(|survivor| &survivor.version));
    match replaced.filter(|replaced| source_file.is_none_or(|file| *file == replaced.file())) {
        Some(replaced)
            if !replaced.name.is_system() && (replaced.first.is_some() || tracks_files(storage)?) =>
        {
            Ok(Some(Box::new(replaced.file())))
        }
        _ => Ok(None),
    }
}
