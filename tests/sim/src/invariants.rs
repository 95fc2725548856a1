//! The invariants, and their violations.
//!
//! The ledger sees every version that reaches any disk, step by step. What clients can see is
//! judged by [`history::checker`](crate::history::checker) at the end of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};

/// A rule that the simulator checks. `docs/internals/INVARIANTS.md` cites each by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// A version and its chunks are as durable as the client asked when the write is acknowledged.
    DurableWhenAcknowledged,
    /// A later read returns an acknowledged version or its successor, and a moved file keeps one of its names.
    AcknowledgedWritesSurvive,
    /// A write supersedes the versions that it must have seen, and a write that failed has no effect.
    WritesSupersedeWhatTheySaw,
    /// A version disappears from its name only by a request that named it.
    WritesAreRequested,
    /// A read knows all that earlier requests to the same process knew.
    ReadsNeverGoBack,
    /// Of several conditional writes on one version, at most one succeeds.
    OneConditionalWriteWins,
    /// A deleted file does not return.
    DeletedStaysDeleted,
    /// A dot always names the same version.
    DotNamesOneVersion,
    /// All catalogs become equal once the faults have ended.
    CatalogsConverge,
    /// Once the faults have ended, nodes become ready, answer requests, finish leaving and stop copying.
    SettlesAfterFaults,
    /// A forged or replayed datagram changes nothing.
    ForgeriesAreIgnored,
    /// After a restore of machines, a file that any machine still knows is readable, or reported as damaged if it lacks pieces.
    RollbackLosesNoFile,
    /// After a restore of machines, a deletion or replacement that any machine still knows holds.
    RollbackUndoesNoDeletion,

    /// In the end each needed chunk is on its owners, and nothing else is stored.
    ChunksEndOnOwners,
    /// No copy is made for a dead member before the repair delay is over.
    RepairWaitsForDelay,
    /// No chunk or reference is deleted that a version or a running upload needs.
    NeededChunksStay,
    /// A surplus piece is deleted only after its grace period, and on valid promises of enough other holders.
    ReleaseKeepsRedundancy,
    /// A node deletes nothing while at least two members, and over a third of them, are dead.
    MassOutageStopsDeletion,
    /// A node never sends a damaged piece.
    SentPiecesAreIntact,
    /// Background traffic exceeds its cap by at most a tenth in any second.
    BandwidthCapHolds,
    /// An acknowledged version becomes readable if enough of its bytes were intact when the faults ended.
    IntactDataRecovers,
    /// During an outage, writes succeed that fit in half of the space that the running machines had free.
    OutageLeavesRoom,
    /// Repair gives no machine a reason to evict history.
    RepairEvictsNothing,

    /// Health reports no more margin than the shards on the running nodes have.
    MarginIsTrue,
    /// Files that the summary calls safe survive the loss of any machine, and those that it calls available can be read.
    SafeIsTrue,
    /// If the summary says that saving works, the next write succeeds.
    SavingWorksIsTrue,
    /// Once the members have adapted to a fault, files are called unreadable or at risk, and saving stopped, only if that is so.
    AlarmIsTrue,

    /// A ready node that has seen an acknowledged version holds it or its record, unless a purge has named it.
    HistoryIsKept,
    /// In the end all nodes hold the same past versions.
    HistoryConverges,
    /// A node that has seen a purge holds none of its versions.
    PurgedStaysPurged,
    /// A version that is superseded after its folder got a policy is kept.
    PolicyProtects,
    /// A snapshot has the writes that were acknowledged before it, and its versions are kept.
    SnapshotProtects,
    /// A version is kept once its hold or retention is acknowledged.
    ObjectLockProtects,
    /// A file that existed throughout a snapshot is in it.
    SnapshotHasRenamedFile,
    /// A restore of that snapshot leaves the file in its folder.
    RestoreKeepsRenamedFile,
    /// After S3 versions are deleted, the latest of the others is current.
    LatestVersionIsCurrent,

    /// Folder jobs that overlap do not run at the same time.
    FolderJobsExclude,
    /// A folder job deletes, moves or replaces only what existed when it began.
    FolderJobSparesNewFiles,
    /// Some node finishes a folder job that has begun, and it leaves nothing behind without reporting it.
    FolderJobFinishes,
    /// Of the completions and aborts of an upload, at most one succeeds.
    UploadEndsOnce,
    /// An upload's name keeps a file: the old one, or that of a completion which succeeded or got no answer.
    UploadLeavesFile,
    /// An upload's parts are deleted once it has ended, and never before.
    PartsEndWithUpload,
    /// Conflicting locks are never held at the same time.
    LocksExclude,
    /// A granted lock stands until it is released or expires.
    LocksLast,
    /// An invitation admits at most one machine, and none after it was revoked.
    InvitationAdmitsOne,
    /// A sign-in code gives at most one key.
    CodeGivesOneKey,
    /// A share link that was bound to a file is never bound to another.
    LinkKeepsItsFile,
}

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub seed: u64,
    pub invariant: Invariant,
    /// When it was found, in virtual time.
    pub at: Instant,
    /// What happened, for a person.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}, {:?} at {} us: {}", self.seed, self.invariant, self.at.as_micros(), self.detail)
    }
}

/// Every version that ever reached a disk, and every violation found.
#[derive(Debug, Default)]
pub struct Ledger {
    /// By dot.
    pub stored: BTreeMap<Dot, Version>,
    /// Dots that some version supersedes.
    pub superseded: BTreeSet<Dot>,
    /// When each of them first did.
    pub stored_at: BTreeMap<Dot, Instant>,
    /// In the order found.
    pub violations: Vec<Violation>,
}

impl Ledger {
    /// Notes that a version reached a disk. It must be the one that its dot has always named.
    pub fn stored(&mut self, seed: u64, at: Instant, version: Version) {
        self.superseded.extend(version.context.iter());
        self.stored_at.entry(version.dot).or_insert(at);
        let known = self.stored.entry(version.dot).or_insert_with(|| version.clone());
        if *known != version && !self.violations.iter().any(|v| v.invariant == Invariant::DotNamesOneVersion)
        {
            let detail = format!("{} names two versions: {known:?} and {version:?}", version.dot);
            self.violations.push(Violation { seed, invariant: Invariant::DotNamesOneVersion, at, detail });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The words in camel case, such as `LocksLast`.
    fn names<'a>(words: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
        let is_name = |word: &&str| {
            word.starts_with(char::is_uppercase)
                && word.contains(char::is_lowercase)
                && word.chars().all(char::is_alphabetic)
        };
        words.filter(is_name).collect()
    }

    #[test]
    fn the_manual_cites_every_invariant_and_no_other() {
        let source = include_str!("invariants.rs").lines();
        let variants =
            source.skip_while(|line| *line != "pub enum Invariant {").take_while(|line| *line != "}");
        let declared = names(variants.map(|line| line.trim().trim_end_matches(',')));
        assert!(declared.contains(format!("{:?}", Invariant::LocksLast).as_str()));

        let page = include_str!("../../../docs/internals/INVARIANTS.md");
        let code_spans = page.split('`').skip(1).step_by(2);
        assert_eq!(names(code_spans), declared);
    }
}
