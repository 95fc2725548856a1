//! Planted bugs: one-line faults that prove that tests and simulations detect what they are meant to.
//!
//! Bugs are enabled per thread. Without the feature `planted`, which only tests enable, [`Bug::is_planted`] is always
//! `false`.

#[cfg(any(test, feature = "planted"))]
use std::cell::Cell;

#[cfg(any(test, feature = "planted"))]
thread_local! {
    static PLANTED: Cell<Bugs> = const { Cell::new(Bugs(0)) };
}

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    // In the catalog.
    /// Majorities are counted over the live members of the view instead of the roster.
    MajorityOverView,
    /// Generation and block of dots start from 1 after a lost database.
    ReuseDots,
    /// A restarted node continues its previous log of writes instead of starting a new generation.
    OneLogADatabase,
    /// A replica's missing row is taken as proof that the version is superseded.
    LossSpreads,
    /// The context of a write is taken from the local state only.
    LocalContextOnly,
    /// A tombstone can be the head.
    TombstoneAsHead,
    /// A replica answers before it is ready.
    AnswerBeforeReady,
    /// A duplicate vote is counted twice.
    CountRepeatedVotes,
    /// The stamp's count is the wall clock.
    WallClockStamp,
    /// New versions are not dated, so the node id breaks ties. With this, a simulation shows that clocks decide nothing else.
    UndatedVersions,
    /// A name's last tombstone is collected before all members have seen that the earlier versions ended.
    TombstoneGoesFirst,
    /// A listing uses only the local catalog.
    ListsWhatIsHere,
    /// The dot of an abandoned write is closed without asking the other members.
    ClosesUnasked,
    /// A node keeps its log of writes when a member goes away.
    KeepsLogInOutage,
    // In the placement of chunks.
    /// Counts an acknowledgement that a node repeats as another copy.
    CountRepeats,
    /// Answers one acknowledgement early.
    AckOneShort,
    /// Ignores the progress of transfers, so that a slow link fails a write.
    FixedDeadline,
    /// A write keeps the copies that were enough under an earlier roster.
    PublishesUnderOldRoster,
    // In the council.
    /// A restarted node does not wait for any answer before it takes its database for the latest.
    ReadyWithoutNonces,
    /// A database that was rolled back keeps its id.
    KeepDatabaseIdWhenBehind,
    /// Only the answer to a `Hello` tells a node the mark that a member remembers of it.
    MarkOnlyInHello,
    /// The next roster is proposed and voted before the floor of the present one is known and seen.
    ProposeBeforeFloor,
    /// Promises and acceptances are not persisted.
    ForgetPromises,
    /// One home list counts although the floor is not known.
    SingleListBeforeFloor,
    /// A majority of the raised number of voters counts at once, without a majority of the earlier voters.
    VotersWithoutJointMajority,
    // In the replicator and the store.
    /// A reference whose dot was never seen counts as ended.
    UnseenIsEnded,
    /// A release may rest on promises of any age.
    StalePromises,
    /// Health counts only queued repairs, and omits those that overflowed the queue.
    HealthReportsItsList,
    /// Work that overflowed the queue waits for the next periodic scan.
    FullListWaits,
    /// A node deletes a copy that it has promised to keep, which allows circular promises.
    PromiseForgotten,
    /// Requests for promises carry no references, and a release does not check for them.
    ReferencesLeftBehind,
    /// Garbage collection has no grace period.
    NoGcGrace,
    /// An unseen dot of a member that was declared lost counts as ended at once.
    LostIsEnded,
    /// In the store: references that were lost with a database are not rebuilt.
    RecountsNothing,
    /// A node collects garbage while its catalog is not ready.
    CollectWhenCutOff,
    /// Deletes while too many members are dead.
    BreakerIgnored,
    /// A chunk marked gone is promised.
    GoneIsAHit,
    /// Owners that are believed to hold a copy are not asked for a promise.
    SurplusCounted,
    /// Copies are made as soon as a member is dead.
    NoRepairDelay,
    /// The grace period of a surplus copy does not restart when an owner dies.
    GraceNotReset,
    /// Only the first holder ever sends.
    HealerNotReplaced,
    /// Chunks whose references have all ended are offered like any other.
    OffersTheDead,
    /// In the store: promises are kept in memory only.
    PromiseNotDurable,
    /// In the store: downtime counts towards the grace period.
    DowntimeCounts,
    /// In the store: a deduplication hit records no reference.
    HitWithoutReference,
    /// A member does not add the references that a move has deferred.
    DeferredReferencesIgnored,
    /// In the store: the start of a surplus copy's grace period is not persisted.
    GraceNotDurable,
    /// A leaving node counts as drained after its first scan.
    LeavesUndrained,
    /// In the store: a promise is given without hashing the file.
    VouchesUnhashed,
    /// In the store: a chunk is sent without hashing the file.
    SendsUnhashed,
    /// In the store: a quarantined chunk still counts as held.
    QuarantinedIsHeld,
    /// In the store: the quarantine is never searched.
    QuarantineForgotten,
    /// In the store: a shard counts as a deduplication hit without being read.
    HitUnread,
    /// A leaving node accepts new replicas.
    LeaverTakesCopies,
    /// No leaving node cancels its decommission, even if no other member remains.
    AllLeave,
    /// The unseen dots in the logs of a dropped database never count as ended.
    LostLogsLive,
    /// All logs of a node whose database was dropped are ended, those of its successor too.
    SuccessorIsDropped,
    /// In the throttle: the bytes of a whole second may pass at once.
    Bursts,
    /// In the store: the folder is not synced after a rename.
    NoFolderSync,
    /// A drained node leaves without checking that the others have everything in its catalog.
    LeavesUnshared,
    // On nearly full disks.
    /// Repair for an absent member uses all free space.
    RepairFillsDisks,
    /// A silent member is removed although the others lack the room for its chunks.
    RemovedWithoutRoom,
    /// Pieces that are held for an absent member cause an eviction.
    StandInsEvict,
    // In erasure coding.
    /// A copy is released once its first shard is stored, whether or not the others are.
    ReleasedBeforeShards,
    /// Two owners that hold the same index count as two.
    EqualShardsCount,
    /// A deduplication hit counts although only k shard holders have recorded its reference.
    ReferenceMissesHolder,
    /// A write whose reference has missed a shard does not flag its version, so the absent holder collects that shard.
    AbsentShardsUnflagged,
    // In moves.
    /// The home replicas are told that the old name has ended before they are told of the new one.
    TombstoneEarly,
    /// Reads and pages carry a move's tombstone without the moved file.
    TombstoneAlone,
    /// A delete that finds its file moved deletes it under the new name.
    DeleteFollowsMove,
    /// A resumed folder copy recreates files that were deleted from the target.
    CopiesAnew,
    /// A node without a majority copies from its local, possibly stale catalog.
    FromMemory,
    /// A snapshot includes a move's tombstone without the version that it points to.
    SnapshotMissesMoves,
    /// Every request of a batch gets the answer to its first.
    BatchSharesAnswer,
    // In history.
    /// A page carries the stub of a superseded version without its past version.
    PastVersionLeftBehind,
    /// In the store: only a surviving version keeps its chunks.
    HistoryCollected,
    /// An ending that arrives before its past version has no effect.
    PurgedReturns,
    /// A node that has missed endings keeps its past versions.
    MissedEndingsIgnored,
    // In protocols on records.
    /// A folder job starts beside one that is announced and has not begun.
    JobIgnoresAnnounced,
    /// A multipart upload stays open when it is completed.
    CompletionLeavesMarker,
    /// Only the head of a lock table is read.
    LocksOfHeadOnly,
    // In the rules of history.
    /// The sweep and a purge take the rules from the local catalog without asking a majority.
    StalePolicy,
    /// The clock that is furthest ahead decides what has expired.
    OneClockExpires,
    /// A snapshot is written only once it is complete.
    SnapshotUnannounced,
    /// A purge checks the lock of a version and ends it without marking it.
    PurgeUnmarked,
    /// A version that is marked as removed can be locked.
    HoldOverridesRemoval,
    /// A change of a record is written once, so a write that failed earlier can replace it.
    CommitsOnce,
    /// The deletion of an S3 version does not read the name again after its repair.
    RepairsOnce,
    /// Thinning keeps only the version at the start of each interval, however long the others were current.
    ThinsByClock,
    /// A name without a version for a time is taken to have had no file then.
    GapIsAbsence,
    // In backups.
    /// An index file lists a pack whose upload has not ended.
    IndexBeforePack,
    /// A backup runs beside a prune.
    BackupIgnoresLocks,
    // In permissions.
    /// A link whose selection has no item left gets the permissions of its user.
    EmptySelectionInherits,
    /// A link opens a later file or folder of the same name.
    LinkGoesByName,
    /// A change of a user's permissions skips their deleted folders.
    DeletedFolderKeepsMembers,
}

impl Bug {
    /// Whether it is planted in this thread.
    #[cfg(any(test, feature = "planted"))]
    pub fn is_planted(self) -> bool {
        PLANTED.get().0 & 1 << self as u32 != 0
    }

    /// Whether it is planted in this thread.
    #[cfg(not(any(test, feature = "planted")))]
    pub const fn is_planted(self) -> bool {
        false
    }
}

/// Bugs that are planted together.
#[cfg(any(test, feature = "planted"))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bugs(u128);

#[cfg(any(test, feature = "planted"))]
impl<const N: usize> From<[Bug; N]> for Bugs {
    fn from(bugs: [Bug; N]) -> Self {
        Self(bugs.into_iter().fold(0, |all, bug| all | 1 << bug as u32))
    }
}

#[cfg(any(test, feature = "planted"))]
impl Bugs {
    /// Enables exactly these bugs in this thread until the guard is dropped.
    #[must_use]
    pub fn plant(self) -> PlantedBugsGuard {
        PlantedBugsGuard { before: PLANTED.replace(self) }
    }
}

/// Restores the thread's previous set of bugs when dropped.
#[cfg(any(test, feature = "planted"))]
#[derive(Debug)]
pub struct PlantedBugsGuard {
    before: Bugs,
}

#[cfg(any(test, feature = "planted"))]
impl Drop for PlantedBugsGuard {
    fn drop(&mut self) {
        PLANTED.set(self.before);
    }
}
