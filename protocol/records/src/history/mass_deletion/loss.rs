//! Whether the end of one version has lost a file's content.

use kepler_catalog::history::{PastVersion, Why};
use kepler_catalog::identity::is_moved_in;
use kepler_types::access::CallerId;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;

use crate::history::{DAY, later};

/// A file's name after a change.
#[derive(Clone, Debug, Default)]
pub struct ChangedFile {
    /// The version that a read returns now.
    pub head: Option<Version>,
    /// The past versions that this node has learned of since it last looked.
    pub ended: Vec<PastVersion>,
    /// Some earlier ones, of this name and of the names from which files were moved to it.
    pub earlier: Vec<PastVersion>,
}

/// A file that a caller has deleted or overwritten.
#[derive(Clone, Debug)]
pub(super) struct Loss {
    /// The name before the caller's own renames.
    pub name: Name,
    /// The last moment at which that name had the content.
    pub intact_at: UnixMillis,
    pub root: ChunkId,
    /// When the ended version was written.
    pub written_at: UnixMillis,
    pub at: UnixMillis,
    pub is_overwrite: bool,
}

impl ChangedFile {
    /// What the end of `past` has lost, and through which caller. A lifecycle rule is no caller.
    pub(super) fn loss<'a>(&self, past: &'a PastVersion) -> Option<(&'a CallerId, Loss)> {
        let end = past.end()?;
        let caller = end.by.as_ref()?;
        let root = root_of(&past.version)?;
        let has_content = |version: &Version| root_of(version) == Some(root);
        let known = || self.ended.iter().chain(&self.earlier);
        let mut successors = self.head.iter().chain(known().map(|other| &other.version));
        let keeps_content = successors.any(|other| Some(other.dot) == end.dot && has_content(other));
        if matches!(end.why, Why::Moved { .. }) || keeps_content {
            return None;
        }

        let is_recent = |time: UnixMillis| end.at < later(time, DAY);
        let is_upload =
            |version: &Version| version.by.as_ref() == Some(caller) && is_recent(version.created_at);
        // A move, a restore or a new date writes a version too, but the content is as old as its first one.
        let same_content =
            || known().filter(|other| has_content(&other.version) && other.ended_at() <= end.at);
        let first = same_content().min_by_key(|other| other.version.created_at).unwrap_or(past);
        if is_upload(&past.version) && is_upload(&first.version) && !is_moved_in(&first.version) {
            return None;
        }

        let was_renamed = |other: &&PastVersion| {
            other.end().is_some_and(|end| {
                matches!(end.why, Why::Moved { .. }) && end.by.as_ref() == Some(caller) && is_recent(end.at)
            })
        };
        let original =
            same_content().filter(was_renamed).min_by_key(|other| other.ended_at()).unwrap_or(past);
        let loss = Loss {
            name: original.version.name.clone(),
            intact_at: UnixMillis(original.ended_at().0.saturating_sub(1)),
            root,
            written_at: past.version.created_at,
            at: end.at,
            is_overwrite: end.why == Why::Replaced,
        };
        Some((caller, loss))
    }
}

pub(super) fn root_of(version: &Version) -> Option<ChunkId> {
    version.content.as_ref().map(|content| content.root)
}
