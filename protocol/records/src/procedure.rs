//! What protocols on records have in common: the calls that they make, and how they fail.
//!
//! A folder job, a lock change or the completion of an upload is a series of catalog reads and writes. Each is a [`Procedure`]
//! that names its next [`Call`] and is given the [`Reply`]. The node performs calls with its services and the simulator with
//! its virtual cluster, so both run the same decisions.

mod runner;

use std::fmt::Display;
use std::time::Duration;

use kepler_api::{Durability, Receipt};
use kepler_catalog::command::{Consistency, Precondition};
use kepler_catalog::history::{Fate, PastVersion};
use kepler_catalog::relocation::Relocation;
use kepler_catalog::roster::DefaultHistory;
use kepler_catalog::seen::Seen;
use kepler_types::attributes::Attributes;
use kepler_types::name::{InvalidName, Name};
use kepler_types::record;
use kepler_types::record::{EncodedRecord, Record, StoredRecord, TooLarge, Undecodable};
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Moved, Version};

pub use self::runner::{Calls, Procedure, Step, Stop};
use crate::history::object_version::{Chain, Entry, VersionId, Versioning};
use crate::history::refusal::HistoryRefusal;
use crate::history::timeline::{PastQuery, Query, Timeline};

/// One operation on the catalog. Writes have `quorum` durability unless they say otherwise.
#[derive(Clone, Debug)]
pub enum Call {
    /// Waits for a random time between half of this and all of it. Replied to with [`Reply::Done`].
    Backoff(Duration),
    /// Brings the local catalog up to date with what any member has acknowledged. Replied to with [`Reply::Synced`].
    Sync,
    /// Lists live names in the local catalog. Replied to with [`Reply::Page`].
    List {
        prefix: String,
        /// Only names after this one.
        after: Option<String>,
        limit: usize,
    },
    /// Reads the survivors of a name from a majority, tombstones included. Replied to with [`Reply::Versions`].
    Read(Name),
    /// Asks the members for superseded versions of a name that they remember. Replied to with [`Reply::Versions`].
    ReadReplaced(Name),
    /// Reads the live versions of a record from a majority, with their bodies. Replied to with [`Reply::Records`].
    Get(Name),
    /// Writes a record. Replied to with [`Reply::Stored`].
    Put {
        /// Its system name.
        name: Name,
        encoded: EncodedRecord,
        precondition: Precondition,
    },
    /// Deletes a name. Replied to with [`Reply::Done`].
    Delete {
        name: Name,
        /// Only this version of it.
        version: Option<Dot>,
        precondition: Precondition,
    },
    /// Writes the content of a version under another name. Replied to with [`Reply::Done`].
    Copy {
        /// What is copied.
        version: Box<Version>,
        /// The new name.
        to: Name,
        precondition: Precondition,
        /// The copy fails as [`ErrorKind::Unknown`] if it takes longer.
        within: Duration,
    },
    /// Moves a version to another name in one write. Replied to with [`Reply::Written`].
    Move {
        /// What is moved.
        relocation: Box<Relocation>,
        /// The new name.
        to: Name,
        precondition: Precondition,
    },
    /// Writes a file that consists of other files. Replied to with [`Reply::Written`].
    Compose(Box<Composition>),
    /// Describes a version that a majority has. Replied to with [`Reply::Written`].
    Receipt(Box<Version>, Durability),
    /// Reads [the dots of a snapshot](kepler_catalog::relocation::seen_for_snapshot) from the local catalog. Replied to with
    /// [`Reply::Seen`].
    Seen,
    /// Asks the home replicas of a name for the dots that they have seen. Replied to with [`Reply::SeenByEach`].
    SeenByReplicas(Name),
    /// Asks the members of the roster for their wall clocks. Replied to with [`Reply::Clocks`].
    Clocks,
    /// Reads the founder's policy from the roster. Replied to with [`Reply::DefaultHistory`].
    DefaultHistory,
    /// Like [`Call::List`] for records, with their bodies. Replied to with [`Reply::Scanned`].
    Scan {
        /// What the system names begin with.
        prefix: String,
        /// What they end with. Other names are skipped, so a page can be empty and still have a next one.
        suffix: &'static str,
        /// Only names after this one.
        after: Option<String>,
        limit: usize,
    },
    /// Reads the live and past versions of names from the local catalog. Replied to with [`Reply::Timelines`].
    Timelines(Query),
    /// Reads past versions from the local catalog. Replied to with [`Reply::Past`].
    Past(PastQuery),
    /// Reads the latest S3 versions of a name and those with these ids, with every acknowledged change. Replied to with
    /// [`Reply::Chain`].
    Chain(Name, Versioning, Vec<VersionId>),
    /// Writes an S3 delete marker. Replied to with [`Reply::Stored`].
    WriteMarker { name: Name, attributes: Attributes, precondition: Precondition },
    /// Writes an S3 version of a name again, under its label. Replied to with [`Reply::Done`].
    Reinstate(Name, Box<Entry>, Precondition),
    /// Ends past versions, whatever protects them. Replied to with [`Reply::Done`].
    End {
        /// At most [`MAX_ENDED`](kepler_catalog::history::MAX_ENDED).
        dots: Vec<Dot>,
        /// How they end.
        fate: Fate,
    },
}

impl Call {
    /// Writes a record once. [`update`](crate::records::update) is the way to change one.
    ///
    /// # Errors
    /// The key makes no name, or the value is too large.
    pub fn put<R: Record>(key: &R::Key, value: &R, precondition: Precondition) -> Result<Self, Failure> {
        Ok(Self::Put { name: record::name_of::<R>(key)?, encoded: value.encode()?, precondition })
    }

    /// The users' names that it creates, replaces or removes.
    pub fn changed_files(&self) -> Vec<&Name> {
        let mut names = match self {
            Self::Delete { name, .. } | Self::Copy { to: name, .. } => vec![name],
            Self::Move { relocation, to, .. } => vec![&relocation.version.name, to],
            Self::Compose(composition) => vec![&composition.name],
            _ => Vec::new(),
        };
        names.retain(|name| !name.is_system());
        names
    }

    /// Deletes all versions of a name.
    pub const fn delete(name: Name) -> Self {
        Self::Delete { name, version: None, precondition: Precondition::None }
    }
}

/// A file that is made of stored files, without moving their bytes.
#[derive(Clone, Debug)]
pub struct Composition {
    pub name: Name,
    /// The files that it consists of: the head of a name, or one version.
    pub parts: Vec<(Name, Option<Dot>)>,
    pub content_type: Option<String>,
    pub attributes: Attributes,
    /// The checksums that are stored with it.
    pub sums: Option<Sums>,
    /// The size of its leaves.
    pub chunk_size: usize,
    pub precondition: Precondition,
    pub durability: Durability,
    /// A version that ends in the same write.
    pub moved: Option<Moved>,
}

/// The result of a successful [`Call`].
///
/// The accessors panic if the reply is of another kind, which is a bug in the code that performed the call.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The call has no result.
    Done,
    /// Whether a majority answered.
    Synced(Consistency),
    /// The listed names, and the `after` of the next page if there is one.
    Page(Vec<ListedName>, Option<String>),
    /// Versions of one name.
    Versions(Vec<Version>),
    /// The live versions of a record with their bodies.
    Records(Vec<(Version, Vec<u8>)>),
    /// The version of a record that was written.
    Stored(Dot),
    /// The receipt of a file that was written.
    Written(Box<Receipt>),
    /// The dots of a snapshot.
    Seen(Seen),
    /// The dots that each replica has seen; `None` if it did not answer.
    SeenByEach(Vec<Option<Seen>>),
    /// Wall clocks.
    Clocks {
        /// This node's.
        own: UnixMillis,
        /// That of each member of the roster, this node included; `None` if it did not answer.
        members: Vec<Option<UnixMillis>>,
    },
    /// The founder's policy.
    DefaultHistory(Option<DefaultHistory>),
    /// The heads of records with their bodies, and the `after` of the next page.
    Scanned(Vec<(Version, record::Body)>, Option<String>),
    /// Timelines in the order of their names, and the `after` of the next page.
    Timelines(Vec<Timeline>, Option<String>),
    Past(Vec<PastVersion>),
    /// A part of the S3 versions of a name.
    Chain(Box<Chain>),
}

/// A live name in a [`Reply::Page`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedName {
    pub head: Version,
    /// Whether it has further live versions.
    pub has_other_versions: bool,
}

impl Reply {
    pub(crate) fn into_names(self) -> (Vec<ListedName>, Option<String>) {
        let Self::Page(names, next) = self else { self.unexpected() };
        (names, next)
    }

    /// The heads of a page, and the `after` of the next one.
    ///
    /// # Panics
    /// If it is no [`Reply::Page`].
    pub fn into_page(self) -> (Vec<Version>, Option<String>) {
        let (names, next) = self.into_names();
        (names.into_iter().map(|listed| listed.head).collect(), next)
    }

    pub(crate) fn into_versions(self) -> Vec<Version> {
        let Self::Versions(versions) = self else { self.unexpected() };
        versions
    }

    /// Decodes the live versions of a record, the head last.
    pub(crate) fn into_records<R: Record>(self) -> Result<Vec<StoredRecord<R>>, Failure> {
        let Self::Records(versions) = self else { self.unexpected() };
        Ok(StoredRecord::decode_all(versions)?)
    }

    pub(crate) fn into_dot(self) -> Dot {
        let Self::Stored(dot) = self else { self.unexpected() };
        dot
    }

    pub(crate) fn into_receipt(self) -> Receipt {
        let Self::Written(receipt) = self else { self.unexpected() };
        *receipt
    }

    pub(crate) fn into_chain(self) -> Chain {
        let Self::Chain(chain) = self else { self.unexpected() };
        *chain
    }

    fn unexpected(&self) -> ! {
        unreachable!("{self:?} is no reply to the last call")
    }
}

/// The error of a [`Call`]. Procedures look only at its kind.
pub trait CallError: From<Failure> + Display + Send + 'static {
    fn kind(&self) -> ErrorKind;

    /// The cause's stable name in the API, for a client that explains it in its own words.
    fn code(&self) -> Option<&'static str> {
        None
    }

    /// This error as the reason why an operation stopped halfway. `left` tells the client what that leaves. The result is of
    /// the kind [`ErrorKind::Unknown`].
    #[must_use]
    fn unfinished(self, left: String) -> Self;
}

/// The errors that procedures tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    PreconditionFailed,
    /// The version that was to be deleted or moved is gone.
    NotFound,
    /// Too few replicas answered in time, and nothing was changed.
    Unavailable,
    /// A write may or may not take effect.
    Unknown,
    /// Anything else; a retry would not help.
    Other,
}

pub(crate) fn error_kind<E: CallError>(result: &Result<Reply, E>) -> Option<ErrorKind> {
    result.as_ref().err().map(CallError::kind)
}

/// Why a procedure gave up although its calls succeeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A record that it depends on cannot be decoded.
    #[error(transparent)]
    Undecodable(#[from] Undecodable),
    /// A record that it has to write is too large.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// A name that it has to write is invalid.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// Another operation is changing this folder or its locks.
    #[error("another operation on folder {0} is in progress")]
    Busy(Name),
    /// No majority confirmed that the local list of folder jobs is complete.
    #[error("too few members are reachable to check for other folder operations")]
    NotSynced,
    /// A different file has the target name.
    #[error("file {0} already exists")]
    Exists(Name),
    /// A name was written or deleted after a restore had read it, or after a preview.
    #[error("{0} has changed meanwhile")]
    Changed(Name),
    /// A name has no file, or not this version.
    #[error("there is no file {0}")]
    NoSuchFile(Name, Option<Box<Dot>>),
    /// Other clients kept writing a name.
    #[error("{0} keeps being overwritten")]
    KeepsChanging(Name),
    /// A name with conflicts is neither copied nor moved.
    #[error("{0} has conflicts")]
    Conflicted(Name),
    /// The upload with this id was aborted or never existed.
    #[error("there is no upload {0}")]
    NoSuchUpload(String),
    /// No majority confirmed the time, or that the local rules of history are complete.
    #[error("too few members are reachable to check the policies, snapshots and locks")]
    NoMajority,
    /// The clock has jumped ahead, and is not believed yet.
    #[error("the clock has jumped ahead, so history does not expire for now")]
    ClockJumped,
    /// The rules of history forbid it.
    #[error(transparent)]
    History(#[from] HistoryRefusal),
    /// A purge has deleted the live file, and was refused afterwards.
    #[error("{0} was deleted, but its versions were not destroyed: {1}")]
    DeletedOnly(Name, Box<Failure>),
}

impl Failure {
    /// Whether it is an interruption, which a retry may get past, and not a decision.
    const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Busy(_) | Self::NotSynced | Self::NoMajority | Self::History(HistoryRefusal::Contended)
        )
    }
}
