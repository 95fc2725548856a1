//! Decides which past versions are kept, and what may be destroyed.
//!
//! The catalog keeps a [past version](kepler_catalog::history) of every superseded version. Nothing is decided when a version is written,
//! because the writer may know only a stale policy. The sweep ends past versions later, by rules that it has read from a
//! majority.
//!
//! | module | decides |
//! | --- | --- |
//! | [`policy`], [`thinning`] | how long a folder's history is kept, and which versions of it |
//! | [`snapshot`] | which versions a snapshot holds, and how one is taken |
//! | [`bucket`], [`lifecycle`] | a bucket's S3 settings, and which of its objects expire |
//! | [`object_lock`] | who may change a version's retention or legal hold, or remove the version |
//! | [`rules`] | the fate of each past version under all of the above |
//! | [`sweep`], [`schedule`] | the passes that end past versions, and when they run |
//! | [`agenda`], `ledger` | which names a pass or a count has to read again |
//! | [`space`] | what a folder's history takes, what that counts against its quota, and whose history goes first |
//! | [`busy_files`] | which writes a folder refuses when its protected history exceeds its quota |
//! | [`steady_clock`] | when the sweep believes a clock that has jumped |
//! | [`purge`] | what an admin's purge destroys |
//! | [`folders`] | what history means for moving a folder and deleting a bucket |
//! | [`folder_moves`] | which past versions belong to a folder that has got another name |
//! | [`timeline`], `walk` | how procedures read all versions of a name, in bounded memory |
//! | [`as_of`], [`restore`] | what a name held at a time or in a snapshot, and what a restore does with it |
//! | [`restore_point`] | what a restore leaves, so that it can be undone |
//! | [`undo`] | what taking back one actor's changes does with a name |
//! | [`trail`] | which versions a file had under earlier names, and which one undoes its last change |
//! | [`mass_deletion`] | when a caller has deleted or overwritten so many files that the owner is told |
//! | [`object_version`] | which versions are S3 object versions and delete markers |
//! | [`refusal`] | why history refuses a change |
//! | [`calls`] | the steps that these procedures share |

pub mod agenda;
pub mod as_of;
pub mod bucket;
pub mod busy_files;
pub mod calls;
pub mod folder_moves;
pub mod folders;
mod ledger;
pub mod lifecycle;
pub mod mass_deletion;
mod name_range;
pub mod object_lock;
pub mod object_version;
pub mod policy;
pub mod purge;
pub mod refusal;
pub mod restore;
pub mod restore_point;
pub mod rules;
pub mod schedule;
pub mod shortage;
pub mod snapshot;
pub mod space;
pub mod steady_clock;
pub mod sweep;
#[cfg(test)]
pub(crate) mod tests;
pub mod thinning;
pub mod timeline;
pub mod trail;
pub mod undo;
mod walk;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

pub use kepler_api::DAY;
use kepler_types::name::{InvalidName, Name};
use kepler_types::quota::folders_of;
use kepler_types::time::UnixMillis;

pub use self::refusal::HistoryRefusal;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// Two clocks that differ by more than this do not agree.
const SKEW: Duration = Duration::from_secs(5 * MINUTE.as_secs());

/// The name whose home replicas look after history: the first reachable one sweeps, and all witness the ends of versions.
///
/// # Panics
/// Never: the name is valid.
pub fn home() -> Name {
    Name::system("history/").expect("the name is valid")
}

/// A folder, or the whole store.
///
/// Invariant: it is empty, or a name that ends in a slash.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Folder(String);

impl Folder {
    /// The whole store.
    pub const ROOT: Self = Self(String::new());

    /// The innermost folder that a name is in. A folder's marker is in that folder.
    pub fn of(name: &Name) -> Self {
        Self(folders_of(name.as_str()).last().unwrap_or_default().to_owned())
    }

    /// What the names in it begin with.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether a name or a folder is in it, at any depth.
    pub fn contains(&self, name: &str) -> bool {
        name.starts_with(&self.0)
    }

    /// Whether one of the two contains the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(&other.0) || other.contains(&self.0)
    }
}

impl FromStr for Folder {
    type Err = InvalidName;

    /// The final slash is optional, and `/` is the whole store.
    fn from_str(text: &str) -> Result<Self, InvalidName> {
        match text.strip_suffix('/').unwrap_or(text) {
            "" => Ok(Self::ROOT),
            path => Ok(Self(format!("{path}/").parse::<Name>()?.to_string())),
        }
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "/" } else { &self.0 })
    }
}

impl std::borrow::Borrow<str> for Folder {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// A [`Folder`] as the key of a record, where a lone slash would make no name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderKey(pub Folder);

impl FromStr for FolderKey {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        text.parse().map(Self)
    }
}

impl fmt::Display for FolderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str())
    }
}

/// The whole store, and each folder that a name is in, the outermost first.
fn ancestors(name: &str) -> impl Iterator<Item = &str> {
    std::iter::once("").chain(folders_of(name))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn later(time: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(millis(by)))
}

fn earlier(time: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_sub(millis(by)))
}

/// The start of the interval of length `step` that contains `time`.
fn floor(time: UnixMillis, step: Duration) -> UnixMillis {
    UnixMillis(time.0 - time.0 % millis(step))
}
