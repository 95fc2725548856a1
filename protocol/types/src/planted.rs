//! Planted bugs: each is one changed line, and shows that tests and simulation find what they are there for.
//!
//! They are planted in a thread. A program that ships has none: without the feature `planted`, which only tests ask for,
//! [`Bug::is_planted`] is `false`.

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
    /// A log of writes goes on where its database left it at the last start.
    OneLogADatabase,
    /// A replica that lost a row is believed that the version is superseded.
    LossSpreads,
    /// The context of a write is taken from the local state only.
    LocalContextOnly,
    /// A tombstone can be the head.
    TombstoneAsHead,
    /// A replica that is not ready answers all the same.
    AnswerBeforeReady,
    /// A repeated vote counts as another.
    CountRepeatedVotes,
    /// The stamp's count is the wall clock.
    WallClockStamp,
    /// The last tombstone of a name goes before all have seen the ends of earlier versions.
    TombstoneGoesFirst,
    /// A listing asks nobody.
    ListsWhatIsHere,
    // In the placement of chunks.
    /// Counts an acknowledgement that a node repeats as another copy.
    CountRepeats,
    /// Answers one acknowledgement early.
    AckOneShort,
    /// Ignores the progress of transfers, so that a slow link fails a write.
    FixedDeadline,
    // In the council.
    /// A restarted node does not wait for any answer before it takes its database for the latest.
    ReadyWithoutNonces,
    /// A database found to be behind goes on under its id.
    KeepDatabaseIdWhenBehind,
    /// The next roster is proposed and voted before the floor of the present one is known and seen.
    ProposeBeforeFloor,
    /// Promises and acceptances are not written down.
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
    /// Health counts what is remembered as lacking, and not what there was no room for.
    HealthReportsItsList,
    /// What there was no room for is found again at the next interval.
    FullListWaits,
    /// Who has given a promise deletes its own copy all the same: circular promises.
    PromiseForgotten,
    /// Questions for promises carry no references, and a release does not look for them.
    ReferencesLeftBehind,
    /// Collection does not wait.
    NoGcGrace,
    /// What only a member can know that was given up is not waited for.
    LostIsEnded,
    /// In the store: references that were lost with a database are taken for none.
    RecountsNothing,
    /// A node whose catalog is not ready collects.
    CollectWhenCutOff,
    /// Deletes while too many members are dead.
    BreakerIgnored,
    /// A chunk marked gone is promised.
    GoneIsAHit,
    /// Owners that are believed to hold a copy are not asked for a promise.
    SurplusCounted,
    /// Copies are made as soon as a member is dead.
    NoRepairDelay,
    /// The grace of a superfluous copy is not begun anew when an owner dies.
    GraceNotReset,
    /// Only the first holder ever sends.
    HealerNotReplaced,
    /// Chunks whose references have all ended are offered like any other.
    OffersTheDead,
    /// In the store: promises are kept in memory only.
    PromiseNotDurable,
    /// In the store: time in which no process ran counts as grace.
    DowntimeCounts,
    /// In the store: a chunk that is here already is a hit that records no reference.
    HitWithoutReference,
    /// A member does not add the references that a move has deferred.
    DeferredReferencesIgnored,
    /// In the store: since when a copy is superfluous is kept in memory only.
    GraceNotDurable,
    /// Who leaves is said to be drained at the first look.
    LeavesUndrained,
    /// In the store: a promise is given without hashing the file.
    VouchesUnhashed,
    /// In the store: a chunk is sent without hashing the file.
    SendsUnhashed,
    /// In the store: a chunk that was set aside still counts as held.
    QuarantinedIsHeld,
    /// In the store: the quarantine is never searched.
    QuarantineForgotten,
    /// In the store: a shard counts as a deduplication hit without being read.
    HitUnread,
    /// Who leaves takes copies that others bring.
    LeaverTakesCopies,
    /// Of those that leave nobody stays, though nobody else is left.
    AllLeave,
    /// What nobody saw of the logs of a database that was dropped is never ended.
    LostLogsLive,
    /// All logs of a node whose database was dropped are ended, those of its successor too.
    SuccessorIsDropped,
    /// In the throttle: the bytes of a whole second may pass at once.
    Bursts,
    /// In the store: the folder is not synced after a rename.
    NoFolderSync,
    /// Who is drained does not ask whether the others know all that its catalog knows.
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
    /// A delete that finds its file moved deletes it under the new name.
    DeleteFollowsMove,
    /// Who goes on with the copy of a folder makes anew what was deleted of it.
    CopiesAnew,
    /// What a node remembers that reaches no majority is copied.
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
    HoldOverridesMark,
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
    /// Plants these in this thread, and no others, for as long as what is returned lives.
    #[must_use]
    pub fn plant(self) -> PlantedBugsGuard {
        PlantedBugsGuard { before: PLANTED.replace(self) }
    }
}

/// While it lives, bugs are planted in this thread.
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
