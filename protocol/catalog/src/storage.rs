//! The durable state of catalog and council, as one transaction sees it.
//!
//! A state machine borrows a [`Storage`] for one step. The driver commits before any output of the step leaves the
//! process, and discards the machine if the commit fails. The node implements it with SQLite, and the simulator with
//! ordered maps and a crash model.

use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Origin, Version};
use minicbor::{Decode, Encode};

use crate::history::PastVersion;
use crate::seen::{Seen, SeenSet};

/// A version that nothing known supersedes.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Survivor {
    #[n(0)]
    pub version: Version,
    /// Whether peers may know it. A `fast` version is visible only on its coordinator until a majority of the owners
    /// has each of its chunks.
    #[n(1)]
    pub published: bool,
}

/// The row that remains of a superseded version, or of a dot whose upload failed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Stub {
    #[n(0)]
    pub dot: Dot,
    /// The name it wrote; absent for a closed dot.
    #[n(1)]
    pub name: Option<Name>,
    /// The version that supersedes it; absent for a closed dot.
    #[n(2)]
    pub by: Option<Dot>,
}

/// The name and the dot of a survivor, a stub or a past version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedDot {
    pub name: Name,
    pub dot: Dot,
}

/// Small records that only the machines interpret, grouped so that each group is one ordered map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Singletons of the catalog, such as the reserved block of dots and the mark.
    Catalog = 0,
    /// Singletons of the council: roster, acceptor state, database id, floor.
    Council = 1,
    /// Dots reserved by uploads that are under way, by dot.
    Open = 2,
    /// Reservations that a release before 0.6.0 has stored. They are deleted at the start.
    Reservation = 3,
    /// Recorded votes, by attempt.
    Vote = 4,
    /// The greatest mark remembered of each member.
    Mark = 5,
    /// Tombstones that were superseded, by dot, for as long as their stubs stay.
    Tombstone = 6,
    /// Dots whose past versions were ended before they existed here, by dot.
    Barred = 7,
    /// Versions that a known move has written and that were not seen then, by dot.
    Awaited = 8,
    /// Versions whose [deferred references](crate::deferred) this node has yet to add, by dot.
    Deferred = 9,
}

/// The key in [`Table::Catalog`] that exists once the cluster keeps history.
pub const HISTORY_KEY: &[u8] = b"history";

/// Whether superseded versions leave past versions.
pub fn keeps_history(storage: &dyn Storage) -> Result<bool> {
    Ok(storage.record(Table::Catalog, HISTORY_KEY)?.is_some())
}

/// The disk or the database failed; nothing of the step may be acknowledged.
#[derive(Debug, thiserror::Error)]
#[error("catalog storage: {0}")]
pub struct StorageError(pub String);

/// Shorthand for what every method returns.
pub type Result<T, E = StorageError> = std::result::Result<T, E>;

/// One transaction on a node's catalog. Reads see the transaction's own writes.
pub trait Storage {
    /// The survivors of `name`, by dot.
    fn survivors(&self, name: &Name) -> Result<Vec<Survivor>>;
    fn survivor(&self, dot: &Dot) -> Result<Option<Survivor>>;
    /// Inserts a survivor or replaces the one with its dot.
    fn put_survivor(&mut self, survivor: &Survivor) -> Result<()>;
    /// Removes the survivor with this dot, if there is one.
    fn remove_survivor(&mut self, dot: &Dot) -> Result<()>;
    /// Survivors that are not published, by dot, after `after`, at most `limit`.
    fn unpublished(&self, after: Option<&Dot>, limit: usize) -> Result<Vec<Survivor>>;

    /// The stubs of `name`, by dot, after `after`, at most `limit`.
    fn stubs(&self, name: &Name, after: Option<&Dot>, limit: usize) -> Result<Vec<Stub>>;
    fn stub(&self, dot: &Dot) -> Result<Option<Stub>>;
    /// Inserts a stub or replaces the one with its dot.
    fn put_stub(&mut self, stub: &Stub) -> Result<()>;
    /// Removes the stub of this dot, if there is one.
    fn remove_stub(&mut self, dot: &Dot) -> Result<()>;
    /// All stubs, by dot, after `after`, at most `limit`.
    fn stubs_after(&self, after: Option<&Dot>, limit: usize) -> Result<Vec<Stub>>;

    fn past(&self, dot: &Dot) -> Result<Option<PastVersion>>;
    /// Inserts a past version or replaces the one with its dot.
    fn put_past(&mut self, past_version: &PastVersion) -> Result<()>;
    /// Removes the past version with this dot, if there is one.
    fn remove_past(&mut self, dot: &Dot) -> Result<()>;
    /// All past versions, by dot, after `after`, at most `limit`.
    fn past_after(&self, after: Option<&Dot>, limit: usize) -> Result<Vec<PastVersion>>;
    /// The dots of the past versions of `name`, in order, after `after`, at most `limit`, not in `theirs`.
    fn past_unseen_by(
        &self,
        theirs: &Seen,
        name: &Name,
        after: Option<&Dot>,
        limit: usize,
    ) -> Result<Vec<Dot>>;

    /// Lets clients read a version that has no past version until its chunks are collected. It ended at `gone_at`, or now.
    /// The catalog never reads this back.
    fn note_replaced(&mut self, version: &Version, gone_at: Option<UnixMillis>) -> Result<()>;
    /// Undoes [`Storage::note_replaced`] for these versions.
    fn forget_replaced(&mut self, dots: &[Dot]) -> Result<()>;

    /// Names, in order, after `after`, at most `limit`, that have a survivor or a stub.
    fn names(&self, after: Option<&Name>, limit: usize) -> Result<Vec<Name>>;
    /// Names, in order, after `after`, at most `limit`, that have a surviving tombstone.
    fn deleted_names(&self, after: Option<&Name>, limit: usize) -> Result<Vec<Name>>;
    /// The survivors, named stubs and past versions of the names after `after`, by name, at most `limit`.
    fn rows_by_name(&self, after: Option<&Name>, limit: usize) -> Result<Vec<NamedDot>>;
    /// The same rows of one origin, from `first` to the sequence number `last`, by dot, at most `limit`.
    fn rows_by_dot(&self, first: &Dot, last: u64, limit: usize) -> Result<Vec<NamedDot>>;
    /// Closed dots (stubs without a name), in order, after `after`, at most `limit`, not in `theirs`.
    fn closed_unseen_by(&self, theirs: &Seen, after: Option<&Dot>, limit: usize) -> Result<Vec<Dot>>;

    /// All seen dots. This reads every origin, so the state machines keep a copy.
    fn seen(&self) -> Result<Seen>;
    /// Replaces the seen set of one origin.
    fn put_seen(&mut self, origin: &Origin, set: &SeenSet) -> Result<()>;

    /// A small record.
    fn record(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>>;
    /// Writes a small record, or removes it with `None`.
    fn put_record(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<()>;
    /// Records of a table in the order of their keys, from the key `first` on, at most `limit`.
    fn records_from(&self, table: Table, first: &[u8], limit: usize) -> Result<Vec<(Vec<u8>, Vec<u8>)>>;
    /// All records of a table in the order of their keys.
    fn records(&self, table: Table) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.records_from(table, &[], usize::MAX)
    }
}

/// Encodes the key or value of a record.
pub(crate) fn to_record(value: impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).expect("writing to memory cannot fail")
}

pub(crate) fn from_record<'b, T: Decode<'b, ()>>(bytes: &'b [u8]) -> Result<T> {
    minicbor::decode(bytes).map_err(|e| StorageError(format!("unreadable record: {e}")))
}
