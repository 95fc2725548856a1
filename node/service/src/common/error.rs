//! The errors of the services, and conversions from those of the layers below.

use std::time::Duration;

use bytesize::ByteSize;
use kepler_api::shell_word;
use kepler_catalog::command::{Outcome, Refusal};
use kepler_records::history::HistoryRefusal;
use kepler_records::history::snapshot::SnapshotId;
use kepler_replication::catalog::CommandError;
use kepler_replication::chunks::{PlaceError, Unavailable};
use kepler_store::{DatabaseError, SpaceShortage};
use kepler_types::access::{InvalidKey, KeyId};
use kepler_types::attributes::InvalidAttribute;
use kepler_types::chunk::ChunkId;
use kepler_types::manifest::WalkError;
use kepler_types::name::{InvalidName, Name};
use kepler_types::node_id::NodeId;
use kepler_types::quota::Quota;
use kepler_types::record;
use kepler_types::record::Undecodable;
use kepler_types::version::Dot;
use tokio::task::JoinError;

/// What a request needs and does not exist, or is hidden from its caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingResource {
    /// A file, or the marker of a folder.
    #[error("there is no {kind} {0}", kind = if .0.is_folder() { "folder" } else { "file" })]
    Name(Name),
    /// One version of a file.
    #[error("{0} has no version {1}, neither current nor retained")]
    Version(Name, Box<Dot>),
    /// Any name with this prefix, which is a file, a folder, or empty for the whole store.
    #[error("{}", describe_prefix(.0))]
    Prefix(String),
    /// A chunk that was asked for by its CID.
    #[error("there is no chunk {0}")]
    Chunk(ChunkId),
    /// A file that was asked for by its CID.
    #[error("there is no file with the CID {0}, neither current nor retained")]
    Content(ChunkId),
    #[error("there is no upload {0}: it may have been completed or aborted, or have expired")]
    Upload(String),
    /// An access key or a share link.
    #[error("there is no key or link {0}")]
    Key(KeyId),
    #[error("there is no snapshot {}", .0.describe())]
    Snapshot(SnapshotId),
    /// What the caller's share link was made for.
    #[error("the file or folder of this link was moved or deleted")]
    LinkTarget,
    /// The permission that a running download needs.
    #[error("the permission to read this was withdrawn during the download")]
    Permission,
}

impl From<&Name> for MissingResource {
    fn from(name: &Name) -> Self {
        Self::Name(name.clone())
    }
}

fn describe_prefix(prefix: &str) -> String {
    match prefix {
        "" => "there are no files".to_owned(),
        folder if folder.ends_with('/') => format!("there is no folder {folder}"),
        name => format!("there is no file or folder {name}"),
    }
}

/// Why an upload's bytes ended early.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The client went away.
    #[error("the upload was interrupted: {0}")]
    Broken(String),
    /// Nothing came for longer than the idle deadline.
    #[error("the upload sent nothing for {0:?}")]
    Idle(Duration),
    #[error("the upload sent only {received} bytes in {waited:?}")]
    Slow {
        /// Bytes received.
        received: u64,
        /// How long was waited for them.
        waited: Duration,
    },
    /// The sender's key was revoked or has expired.
    #[error("the key was revoked or expired during the request")]
    Revoked,
    /// The body does not match its announced checksum.
    #[error("{0} mismatch in request body")]
    Mismatch(&'static str),
    /// More bytes than a file may have.
    #[error("the file is larger than {0} bytes")]
    TooLarge(u64),
}

#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// This node is not admitted or not ready.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// Too few replicas answered; nothing was published.
    #[error("{answered} of the {needed} needed replicas answered; nothing was changed")]
    NoQuorum { answered: usize, needed: usize },
    /// Too few replicas answered because the links to members that are alive stalled; nothing was published.
    #[error("{links}; nothing was changed")]
    Stalled {
        answered: usize,
        needed: usize,
        /// Which links stalled and how fast they were.
        links: String,
    },
    /// The write may or may not have been stored.
    #[error("the write may or may not have been stored: {answered} of the {needed} needed replicas answered")]
    Unknown {
        /// The version that may surface.
        version: Dot,
        answered: usize,
        needed: usize,
    },
    /// An operation of several steps stopped after it had changed something.
    #[error("{left} (cause: {})", cause.reason())]
    Unfinished {
        /// What it leaves, and how to clear that.
        left: String,
        /// Why its last step failed.
        cause: Box<WriteError>,
    },
    /// A write was abandoned after this time; it may still be published.
    #[error("the write did not finish within {0:?}")]
    TimedOut(Duration),
    #[error("the file does not match the request's precondition")]
    PreconditionFailed {
        /// The head now, if there is one.
        head: Option<Dot>,
    },
    /// A new or lower quota is smaller than its folder's history.
    #[error("{folder} has {} of trash and earlier versions. This quota destroys the oldest of them, and may refuse saves while they are too young for that", ByteSize(*history))]
    EvictsHistory { folder: Name, history: u64 },
    /// The cursor of a confirmed operation is no longer valid.
    #[error(
        "the preview is too old, or the machine that made it is down: look at the files again, then repeat this"
    )]
    PreviewGone,
    /// The caller lacks the permission.
    #[error("{0}")]
    Denied(String),
    /// A user may do this only just after typing their password.
    #[error("this cannot be undone, so confirm your password first")]
    NeedsPassword,
    /// Only the owner of a shared folder, or an admin, may do this.
    #[error("{0}")]
    NotOwner(String),
    /// The move would give the members of a shared folder the files of another one.
    #[error(
        "{from} is shared, and cannot be merged into the existing folder {to}: choose a new name, or move the files in it"
    )]
    MergesShared {
        /// The shared folder.
        from: Name,
        to: Name,
    },
    /// What is to be changed does not exist.
    #[error(transparent)]
    NotFound(MissingResource),
    /// A name that the write would create is not valid; usually it is too long.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// The attributes are not valid, or too large.
    #[error(transparent)]
    InvalidAttribute(#[from] InvalidAttribute),
    /// The description of a new access key is not valid.
    #[error(transparent)]
    InvalidKey(#[from] InvalidKey),
    #[error(transparent)]
    RecordTooLarge(#[from] record::TooLarge),
    /// A range to copy lies outside its file.
    #[error(transparent)]
    InvalidRange(WalkError),
    /// A folder cannot be moved or copied into itself.
    #[error("cannot move or copy the folder {from} to {to}: the target must be outside the folder")]
    IntoItself {
        /// The folder.
        from: Name,
        to: Name,
    },
    /// A multipart upload was completed with a part that is missing or has been replaced.
    #[error("part {0} was not uploaded")]
    NoSuchPart(u32),
    /// Another operation on the folder is in progress.
    #[error("another operation on folder {0} is in progress: retry when it has finished")]
    Busy(Name),
    /// Other clients overwrote a file during each attempt to move it, or to make one of its versions current.
    #[error("{0} keeps being overwritten: try again")]
    KeepsChanging(Name),
    /// A folder operation does not replace an existing file.
    #[error("file {0} already exists")]
    Taken(Name),
    /// A WebDAV client's folder job met another client's lock.
    #[error("{0} is locked")]
    Locked(Name),
    /// A snapshot, an object lock or another rule of history forbids it.
    #[error(transparent)]
    History(#[from] HistoryRefusal),
    /// A member runs a release that would refuse this write.
    #[error("member {0} runs an older version that does not support this operation: upgrade it first")]
    MemberTooOld(NodeId),
    /// A chunk of what is to be copied is on no member any more.
    #[error("chunk {0} was garbage collected, so the file cannot be restored")]
    Collected(ChunkId),
    /// A name with conflicts is not moved: one of its versions would be left behind, or lost.
    #[error(
        "{0} has conflicts: first write it again, or delete the wrong versions, which `kepler stat` lists"
    )]
    Conflicted(String),
    /// The name has too many concurrent versions.
    #[error("{0} has too many concurrent versions: resolve some first")]
    TooManyConflicts(String),
    /// This node has no room for it.
    #[error(transparent)]
    Full(SpaceShortage),
    /// The members that should store it are full.
    #[error("the nodes that should store it have full disks or have used up their CAPACITY")]
    NoRoom,
    /// An upload of so many bytes was refused before its body.
    #[error("{} do not fit on the nodes' disks beside their reserve, or within their CAPACITY", ByteSize(*.0))]
    NoRoomFor(u64),
    /// The member that holds everything until a redundancy is chosen is full.
    #[error("{0} is full, and the other members store nothing until you run `kepler cluster redundancy`")]
    SoleHolderFull(NodeId),
    /// The locks in one top-level folder have reached their size limit.
    #[error("there are too many locks in this top-level folder")]
    TooManyLocks,
    /// A folder would exceed its quota; `None` if the caller may not read that folder.
    #[error("{}", describe_full_quota(.0.as_ref()))]
    OverQuota(Option<Quota>),
    /// A folder's history exceeds its quota and cannot be evicted yet; `None` if the caller may not read that folder.
    /// The name is that of its busiest file.
    #[error("{}", describe_full_history(.0.as_ref(), .1.as_ref()))]
    FullOfHistory(Option<Quota>, Option<Name>),
    /// The upload ended early.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// Reading the source of a copy failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A disk or the database failed.
    #[error("storing failed")]
    Store(#[source] anyhow::Error),
}

impl WriteError {
    /// The causes that a client may want to explain in its own words.
    pub const fn stable_reason(&self) -> Option<&'static str> {
        Some(match self {
            Self::FullOfHistory(..) => "history-full",
            Self::Taken(_) => "exists",
            Self::Busy(_) | Self::KeepsChanging(_) | Self::History(HistoryRefusal::Contended) => "busy",
            Self::Locked(_) | Self::History(HistoryRefusal::Locked { .. }) => "locked",
            Self::Conflicted(_) => "has-conflicts",
            Self::History(HistoryRefusal::InSnapshot { .. }) => "in-snapshot",
            Self::History(HistoryRefusal::InBackup(_)) => "in-backup",
            Self::History(HistoryRefusal::HasSnapshots(_)) => "has-snapshots",
            Self::History(HistoryRefusal::SnapshotExists(_)) => "snapshot-exists",
            Self::History(HistoryRefusal::TooManySnapshots(_) | HistoryRefusal::TooManyOwnSnapshots(_)) => {
                "too-many-snapshots"
            }
            Self::History(HistoryRefusal::WrittenByOthers(_)) => "not-yours",
            Self::MemberTooOld(_) => "member-too-old",
            Self::IntoItself { .. } => "into-itself",
            Self::InvalidName(_) => "invalid-name",
            Self::NotFound(MissingResource::LinkTarget) => "link-ended",
            _ => return None,
        })
    }

    /// Whether the state of the store refuses the request, as opposed to a node or the network failing.
    pub const fn is_conflict(&self) -> bool {
        matches!(
            self,
            Self::Conflicted(_)
                | Self::Busy(_)
                | Self::KeepsChanging(_)
                | Self::Taken(_)
                | Self::Locked(_)
                | Self::History(_)
        )
    }

    /// Whether the disks or `CAPACITY` had no room for the write.
    pub const fn is_lack_of_room(&self) -> bool {
        matches!(self, Self::Full(_) | Self::NoRoom | Self::NoRoomFor(_) | Self::SoleHolderFull(_))
    }

    /// Whether the write was refused for its size. Nothing was published then.
    pub(crate) const fn is_too_large(&self) -> bool {
        self.is_lack_of_room()
            || matches!(
                self,
                Self::OverQuota(_) | Self::FullOfHistory(..) | Self::Body(BodyError::TooLarge(_))
            )
    }

    /// The message without its claim that nothing was changed, which holds only for the step that failed.
    fn reason(&self) -> String {
        match self {
            Self::NoQuorum { answered, needed } => {
                ReadError::NoQuorum { answered: *answered, needed: *needed }.to_string()
            }
            Self::Stalled { links, .. } => links.clone(),
            other => other.to_string(),
        }
    }
}

/// Why a read was not answered, or ended early.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// This node is not admitted or not ready.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// What is to be read does not exist.
    #[error(transparent)]
    NotFound(MissingResource),
    /// Too few home replicas answered to say whether the name exists.
    #[error("{answered} of the {needed} needed replicas answered")]
    NoQuorum { answered: usize, needed: usize },
    /// No live member has an intact copy of a chunk.
    #[error("no reachable node has an intact copy of chunk {0}")]
    ChunkUnavailable(ChunkId),
    /// Like [`ReadError::ChunkUnavailable`], for a file that was requested by name.
    #[error("{name} cannot be read: no reachable node has an intact copy of its chunk {chunk}")]
    FileUnavailable {
        name: Name,
        /// Its chunk.
        chunk: ChunkId,
    },
    /// The file has more chunks than an answer can list.
    #[error("the file has {chunks} chunks, and at most {most} are listed at once")]
    TooManyChunks {
        /// Its leaves.
        chunks: u64,
        most: u64,
    },
    /// A file was to be located as if this node were down, which is no member.
    #[error("{0} is not a member of the cluster: `kepler cluster members` lists them")]
    NotAMember(NodeId),
    /// A manifest node is malformed.
    #[error("the manifest of the file is damaged: {0}")]
    Manifest(String),
    /// A record that the request depends on exists and cannot be decoded.
    #[error(transparent)]
    Undecodable(#[from] Undecodable),
    /// A disk or the database failed.
    #[error("reading failed")]
    Store(#[source] anyhow::Error),
}

impl ReadError {
    pub(crate) fn of_file(self, name: &Name) -> Self {
        match self {
            Self::ChunkUnavailable(chunk) => Self::FileUnavailable { name: name.clone(), chunk },
            other => other,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// This node is not admitted or not ready, or cannot decide it now.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    #[error("{0} is not a member of the cluster")]
    NotAMember(NodeId),
    #[error("{0}")]
    NoSuchDisk(String),
    /// A disk or the database failed.
    #[error(transparent)]
    Store(anyhow::Error),
    /// The command would do harm in the present state.
    #[error("{0}")]
    Conflict(String),
    /// The caller is not an admin of everything.
    #[error("{0}")]
    Denied(String),
    /// Another verification is running.
    #[error("a verification is already running on this node")]
    Busy,
    #[error("this node is shutting down")]
    Stopping,
}

impl From<kepler_store::DiskCommandError> for OperatorError {
    fn from(error: kepler_store::DiskCommandError) -> Self {
        use kepler_store::DiskCommandError::{Io, Refused, Store, Unknown};
        match error {
            Unknown { .. } => Self::NoSuchDisk(error.to_string()),
            Refused(why) => Self::Conflict(why),
            // The operator needs the cause, such as a new disk that cannot be written.
            Io(_) => Self::Conflict(format!("{:#}", anyhow::Error::new(error))),
            Store(_) => Self::Store(error.into()),
        }
    }
}

fn describe_full_quota(quota: Option<&Quota>) -> String {
    let Some(quota) = quota else { return "a parent folder has reached its quota".to_owned() };
    let limit = in_units_of(quota, quota.bytes);
    format!("the quota of {} is {limit}, of which {} are used", quota.folder, in_units_of(quota, quota.used))
}

fn describe_full_history(quota: Option<&Quota>, busiest: Option<&Name>) -> String {
    const FILES: &str = "the recently deleted and overwritten files";
    let Some(quota) = quota else {
        return format!(
            "{FILES} in a parent folder exceed its quota: wait, or ask its owner to make room with `kepler rm --purge`"
        );
    };
    let history = in_units_of(quota, quota.protected_history);
    let limit = in_units_of(quota, quota.bytes);
    let folder = quota.folder.as_str();
    let end_of_flags = if folder.starts_with('-') { "-- " } else { "" };
    let (cause, purged) = match busiest {
        Some(file) => (
            format!("{file} is saved too often, so "),
            format!("{end_of_flags}{}", shell_word(file.as_str())),
        ),
        None => (String::new(), format!("-r {end_of_flags}{}", shell_word(folder))),
    };
    format!(
        "{cause}{FILES} in {folder} take {history}, more than its quota of {limit}: wait until they are older than the minimum that \
         `kepler history` shows, run `kepler rm --purge --keep-current {purged}`, or ask an admin to raise the quota"
    )
}

/// A size in decimal units if the quota was evidently typed in those, and otherwise in binary ones.
fn in_units_of(quota: &Quota, bytes: u64) -> String {
    let thousands = (1..6).take_while(|power| quota.bytes.is_multiple_of(1000_u64.pow(*power))).count();
    let kibis = quota.bytes.trailing_zeros() as usize / 10;
    if thousands > kibis { ByteSize(bytes).display().si().to_string() } else { ByteSize(bytes).to_string() }
}

/// The caller's key was revoked, or its token replaced.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the key was revoked or replaced during the operation; nothing was changed")]
pub(crate) struct RevokedKeyError;

impl From<RevokedKeyError> for WriteError {
    fn from(revoked: RevokedKeyError) -> Self {
        Self::Denied(revoked.to_string())
    }
}

impl From<RevokedKeyError> for OperatorError {
    fn from(revoked: RevokedKeyError) -> Self {
        Self::Denied(revoked.to_string())
    }
}

/// Why the catalog did not do what a write asked.
pub(crate) fn refused(outcome: Outcome, name: &Name) -> WriteError {
    let Outcome::Refused(refusal) = outcome else {
        return WriteError::Store(anyhow::anyhow!("the catalog answered {outcome:?}"));
    };
    match refusal {
        Refusal::NotReady(reason) => WriteError::NotReady(reason),
        Refusal::NoQuorum { answered, needed } => WriteError::NoQuorum { answered, needed },
        Refusal::PreconditionFailed { head } => WriteError::PreconditionFailed { head },
        Refusal::Unknown { dot, answered, needed } => WriteError::Unknown { version: dot, answered, needed },
        Refusal::NotFound => WriteError::NotFound(name.into()),
        Refusal::TooManyConflicts => WriteError::TooManyConflicts(name.to_string()),
        Refusal::NotBegun => WriteError::NotReady("it restarted its catalog during the write".to_owned()),
    }
}

impl From<JoinError> for OperatorError {
    fn from(_: JoinError) -> Self {
        Self::Stopping
    }
}

/// A write that panicked.
impl From<JoinError> for WriteError {
    fn from(error: JoinError) -> Self {
        Self::Store(error.into())
    }
}

impl From<kepler_store::WriteError> for WriteError {
    fn from(error: kepler_store::WriteError) -> Self {
        match error {
            kepler_store::WriteError::Full(shortage) => Self::Full(shortage),
            kepler_store::WriteError::Database(error) => error.into(),
            other => Self::Store(other.into()),
        }
    }
}

impl From<DatabaseError> for WriteError {
    fn from(error: DatabaseError) -> Self {
        match error {
            DatabaseError::Full => Self::Full(SpaceShortage::Disk { free: 0, reserve: 0 }),
            other => Self::Store(other.into()),
        }
    }
}

impl From<PlaceError> for WriteError {
    fn from(error: PlaceError) -> Self {
        match error {
            PlaceError::NotReady(reason) => Self::NotReady(reason),
            PlaceError::NoQuorum { answered, needed } => Self::NoQuorum { answered, needed },
            PlaceError::Stalled { answered, needed, links } => Self::Stalled { answered, needed, links },
            PlaceError::NoRoom => Self::NoRoom,
            PlaceError::SoleHolderFull(holder) => Self::SoleHolderFull(holder),
            PlaceError::Store(error) => error.into(),
            PlaceError::Transfer(error) => Self::Store(error.into()),
            PlaceError::Fetch(unavailable) => Self::Read(unavailable.into()),
        }
    }
}

impl From<Unavailable> for ReadError {
    fn from(unavailable: Unavailable) -> Self {
        Self::ChunkUnavailable(unavailable.id)
    }
}

impl From<CommandError> for WriteError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Full => Self::Full(SpaceShortage::Disk { free: 0, reserve: 0 }),
            CommandError::Busy
            | CommandError::Stopped
            | CommandError::Lost
            | CommandError::Hung
            | CommandError::Halted => Self::NotReady(error.to_string()),
        }
    }
}

impl From<DatabaseError> for ReadError {
    fn from(error: DatabaseError) -> Self {
        Self::Store(error.into())
    }
}

impl From<CommandError> for ReadError {
    fn from(error: CommandError) -> Self {
        Self::NotReady(error.to_string())
    }
}

impl From<WalkError> for ReadError {
    fn from(error: WalkError) -> Self {
        Self::Manifest(error.to_string())
    }
}

/// Why a request about a backup, an alert, a user or https failed. No text contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// A name, target or time is malformed.
    #[error("{0}")]
    Invalid(String),
    /// There is no such backup, alert or user.
    #[error("{0}")]
    NotFound(String),
    /// It exists already, or there are too many.
    #[error("{0}")]
    Conflict(String),
    /// The change would not limit the user as it seems to.
    #[error("{0}")]
    NoEffect(String),
    /// The outside server failed.
    #[error("{0}")]
    Target(String),
    /// The caller is no admin.
    #[error(transparent)]
    Operator(#[from] OperatorError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] WriteError),
}
