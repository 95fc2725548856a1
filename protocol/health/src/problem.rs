//! Every problem that health can report, and what it means.
//!
//! A [`Problem`] is only an identity, which the API and the stored notices spell as a kind and a subject. The judge adds the
//! facts of one sighting in words. All else follows from the one `match` in [`Problem::meaning`].
//!
//! | module | owns |
//! | --- | --- |
//! | `identity` | the types of subjects, and the conversion to and from a kind and a subject |
//! | `meaning` | what must be said of each problem |
//! | `proof` | whether the absence of a problem proves its end |

mod identity;
mod meaning;
mod proof;
#[cfg(test)]
mod tests;

use kepler_api::{ProblemKind, Remedy};
use kepler_types::node_id::NodeId;

use self::identity::problems;
pub use self::identity::{LinkEnds, MemberPart};
use self::meaning::Weight;
pub use self::meaning::{Coverage, Meaning, needs_attention};
use self::proof::Proof;
pub use self::proof::proves_end;

// Each line is a variant, its kind, and its subject if that is fixed. Within a kind, the first variant that fits a subject wins.
problems! {
    ChunksMissing = CHUNKS_MISSING;
    SingleCopy = SINGLE_COPY;
    UnderReplicated = UNDER_REPLICATED;
    RepairOutOfRoom = UNDER_REPLICATED "room";
    Margin = MARGIN;
    ChunksUnreadable(node: NodeId) = CHUNKS_UNREADABLE;
    Corruption(node: NodeId) = CORRUPTION;
    CopiesQueued = COPIES_QUEUED;
    Comparing = COMPARING;
    UnverifiedFilling = COMPARING "filling";
    AwaitedOwners = REBALANCING "awaited";
    MovingChunks = REBALANCING "moving";
    SuspendedCoding = REBALANCING "coding";
    ShardStandIns = REBALANCING "stand-ins";
    Conversion = REBALANCING "converting";
    UnclaimedChunks = UNCLAIMED_CHUNKS;
    SuspendedExpiry = CLEANUP_WAITING "history";
    SuspendedCollection = CLEANUP_WAITING "chunks";
    UnreadableManifests = CLEANUP_WAITING "manifests";
    RepairPaused(node: NodeId) = REPAIR_PAUSED;
    ScrubPaused(node: NodeId) = SCRUB_PAUSED;

    MemberAway(node: NodeId) = MEMBER_AWAY;
    MemberKept(node: NodeId) = MEMBER_KEPT;
    MemberChanging(node: NodeId) = MEMBER_CHANGING;
    CommandWaiting(command: MemberPart) = COMMAND_WAITING;
    NotReady = NOT_READY;
    NoRosterMajority = NO_MAJORITY "roster";
    NamesWithoutMajority = NO_MAJORITY "names";
    Isolation = NO_MAJORITY "links";
    TooFewMembers = TOO_FEW_MEMBERS;
    TooFewAfterLeave = TOO_FEW_MEMBERS "leaving";
    TooFewForShards = TOO_FEW_MEMBERS "shards";
    OneCopy = ONE_COPY;
    OneCopyWithoutBackup = ONE_COPY "backup";
    OnlyCopyAway(node: NodeId) = ONE_COPY;
    SingleRelay(relay: NodeId) = SINGLE_RELAY;
    BrokenLink(ends: LinkEnds) = BROKEN_LINK;
    SlowLinks(node: NodeId) = SLOW_LINKS;

    Full(node: NodeId) = FULL;
    WritesFailing(node: NodeId) = WRITES_FAILING;
    Disk(disk: MemberPart) = DISK;
    SlowDisk(node: NodeId) = SLOW_DISK;
    Lagging(node: NodeId) = LAGGING;
    FailedDatabaseCopy(disk: MemberPart) = DATABASE_COPY;
    UnreadableDatabaseCopy(node: NodeId) = DATABASE_COPY;
    DatabaseRestored(node: NodeId) = DATABASE_RESTORED;
    NewerDatabaseCopy(node: NodeId) = NEWER_DATABASE_COPY;
    AdoptedDisk(disk: MemberPart) = ADOPTED_DISK;
    CatalogUnreadable(node: NodeId) = CATALOG_UNREADABLE;
    RecordUndecodable(version: String) = RECORD_UNDECODABLE;

    DifferingClocks = CLOCK;
    WrongClock(node: NodeId) = CLOCK;
    ClockJump(jump: MemberPart) = CLOCK;
    SharedMachine(nodes: String) = SHARED_MACHINE;
    ApiTokens = API_TOKENS;
    NewClusterSet(node: NodeId) = NEW_CLUSTER_SET;
    KeysAtRisk = KEYS_AT_RISK;
    UndecryptableMasterSecret = KEYS_AT_RISK "master-secret";
    LockOutUnfinished(stolen: String) = LOCK_OUT_UNFINISHED;

    Task(task: MemberPart) = TASK;
    UnknownBackups = BACKUP_LATE;
    BackupLate(backup: String) = BACKUP_LATE;
    BackupDamaged(backup: String) = BACKUP_DAMAGED;
    BackupUnpruned(backup: String) = BACKUP_UNPRUNED;
    RepairedFromBackup(backup: String) = REPAIRED_FROM_BACKUP;
    HistoryEvicted = HISTORY_EVICTED;
    Certificate = CERTIFICATE;
    DynamicDns = DYNAMIC_DNS;
    AlertFailing(alert: String) = ALERT_FAILING;
    SyncStuck(sync: String) = SYNC_STUCK;
}

const GENERAL: &str = "TROUBLESHOOTING.md#health-is-not-ok";
const DAMAGE: &str = "RECOVERY.md#a-file-is-damaged";
const RESTORE: &str = "RECOVERY.md#machines-were-restored";
const REPAIR: &str = "CONCEPTS.md#the-cluster-repairs-itself";
const MAJORITY: &str = "CONCEPTS.md#a-majority-decides";
const COPIES: &str = "OPERATIONS.md#change-the-number-of-copies";
const PAUSES: &str = "OPERATIONS.md#limit-background-work";
const DEAD_MACHINE: &str = "DISKS.md#replace-a-dead-machine";
const FAILING_DISK: &str = "DISKS.md#a-disk-that-drops-out";
const DATABASE_COPIES: &str = "RECOVERY.md#a-lost-or-damaged-database";
const SLOW_LINKS: &str = "NETWORKS.md#slow-links";
const SECRETS: &str = "ACCESS.md#rotate-the-cluster-key-or-api-token";
const BACKUPS: &str = "BACKUP.md#check-that-it-works";

impl Problem {
    /// What it means for the owner.
    pub fn meaning(&self) -> Meaning {
        use Coverage::{Always, WhileAnyIsAway, WhileAway, WhileComparisonIsShort};
        use Proof::{AllMembers, Announcers, FinishedScrub, Majority, SpareCopies, WorkingTask};
        use Weight::{AnnouncedNote, AtRisk, Degraded, Note, Unavailable};
        let is = Meaning::new;
        let report_of = |node: &NodeId| Proof::Members(vec![*node]);
        let disks_of = |node: &NodeId| check_disks(*node, format!("Check the disks of {node}."));
        let https =
            || Remedy::new("check-https", "Check the settings of https.").command("kepler https status");

        match self {
            // The counts of chunks are too low while members compare, and a chunk that got worse is counted elsewhere.
            Self::ChunksMissing => is(Unavailable, DAMAGE, AllMembers).hidden_by([Self::Comparing]),
            Self::SingleCopy => is(AtRisk, REPAIR, SpareCopies)
                .hidden_by([Self::Comparing, Self::ChunksMissing])
                .covered(Always)
                .plain("some files have no copy to spare"),
            Self::UnderReplicated => is(Degraded, REPAIR, SpareCopies)
                .hidden_by([Self::Comparing, Self::ChunksMissing, Self::SingleCopy])
                .covered(Always)
                .plain("some files lack a copy"),
            Self::RepairOutOfRoom => is(Degraded, REPAIR, SpareCopies).hidden_by([
                Self::Comparing,
                Self::ChunksMissing,
                Self::SingleCopy,
            ]),
            Self::Margin => is(AtRisk, "CODING.md#watch-the-margin", Majority)
                .hidden_by([Self::Comparing, Self::UnverifiedFilling, Self::ChunksMissing])
                .covered(Always)
                .plain("one more lost disk may make files unreadable")
                .plain_if_unavailable("too few machines answer to read every file"),
            Self::ChunksUnreadable(node) => is(Degraded, DAMAGE, report_of(node)).remedy(disks_of(node)),
            // Repair replaces the chunks. One that it cannot replace is missing, and the next scrub does not find it.
            Self::Corruption(node) => is(AnnouncedNote, DAMAGE, FinishedScrub(*node))
                .hidden_by([Self::ChunksMissing])
                .remedy(disks_of(node)),
            Self::CopiesQueued => {
                is(Degraded, REPAIR, AllMembers).covered(WhileAnyIsAway).plain("new copies wait to be sent")
            }
            Self::Comparing => is(Degraded, REPAIR, AllMembers)
                .covered(WhileComparisonIsShort)
                .plain("the machines are still comparing their files"),
            Self::UnverifiedFilling => is(Degraded, REPAIR, SpareCopies).covered(WhileComparisonIsShort),
            Self::AwaitedOwners
            | Self::MovingChunks
            | Self::SuspendedCoding
            | Self::ShardStandIns
            | Self::Conversion => is(Note, REPAIR, AllMembers),
            Self::UnclaimedChunks => is(Note, "OPERATIONS.md#release-orphaned-chunks", AllMembers),
            Self::SuspendedExpiry => is(Degraded, GENERAL, Majority)
                .covered(WhileAnyIsAway)
                .plain("old versions and the trash may not expire"),
            Self::SuspendedCollection => {
                is(Degraded, GENERAL, Majority).covered(WhileAnyIsAway).plain("deleted files keep their room")
            }
            Self::UnreadableManifests => is(Degraded, GENERAL, AllMembers),
            Self::RepairPaused(node) => is(Degraded, PAUSES, report_of(node)).remedy(
                Remedy::new("resume-repair", "Resume the repair.").command("kepler repair --resume --all"),
            ),
            Self::ScrubPaused(node) => is(Degraded, PAUSES, report_of(node)).remedy(
                Remedy::new("resume-scrub", "Resume the check of the disks.")
                    .command("kepler scrub --resume --all"),
            ),

            Self::MemberAway(node) => is(Degraded, DEAD_MACHINE, report_of(node)).covered(WhileAway(*node)),
            Self::MemberKept(node) => is(Note, DEAD_MACHINE, report_of(node)),
            Self::MemberChanging(node) => is(Note, GENERAL, report_of(node)),
            Self::CommandWaiting(command) => {
                is(Degraded, "OPERATIONS.md#remove-a-node", report_of(&command.node))
            }
            Self::NotReady => is(Degraded, "TROUBLESHOOTING.md#a-node-does-not-start", Announcers)
                .plain("the reporting machine waits for the others"),
            Self::NoRosterMajority => is(Unavailable, MAJORITY, Majority)
                .covered(WhileAnyIsAway)
                .plain("too few machines answer to add or remove a machine"),
            Self::NamesWithoutMajority => is(Unavailable, MAJORITY, Majority)
                .covered(WhileAnyIsAway)
                .plain("too few machines answer to save every file"),
            Self::Isolation => is(Unavailable, MAJORITY, Announcers).covered(WhileAnyIsAway),
            Self::TooFewMembers | Self::OneCopy => is(Degraded, COPIES, Majority).covered(Always),
            Self::TooFewAfterLeave => is(Degraded, COPIES, AllMembers),
            Self::TooFewForShards => is(Degraded, COPIES, Majority),
            Self::OneCopyWithoutBackup => is(Note, COPIES, Majority),
            Self::OnlyCopyAway(node) => is(Unavailable, COPIES, report_of(node)).covered(Always),
            Self::SingleRelay(_) => is(Note, "NETWORKS.md#nodes-behind-nats", AllMembers),
            Self::BrokenLink(ends @ LinkEnds(one, other)) => {
                let text = format!("Check the network between {one} and {other}.");
                is(Degraded, "NETWORKS.md#ports", Proof::Members(vec![*one, *other]))
                    .remedy(Remedy::new("check-network", text).about(&ends.to_string()))
            }
            Self::SlowLinks(node) => is(Note, SLOW_LINKS, report_of(node)),

            Self::Full(node) => is(Degraded, "DISKS.md#free-space", report_of(node)).covered(Always),
            Self::WritesFailing(node) => {
                let text =
                    format!("Make the disk of {node} writable: it may be read-only, or hold too many files.");
                is(Degraded, FAILING_DISK, report_of(node))
                    .remedy(Remedy::new("fix-writes", text).about(node.as_str()))
            }
            Self::Disk(disk) => {
                is(Degraded, FAILING_DISK, report_of(&disk.node)).remedy(disks_of(&disk.node))
            }
            Self::SlowDisk(node) => is(Degraded, GENERAL, report_of(node)).remedy(disks_of(node)),
            Self::Lagging(_) => is(Note, SLOW_LINKS, AllMembers),
            Self::FailedDatabaseCopy(MemberPart { node, .. }) | Self::UnreadableDatabaseCopy(node) => {
                is(Degraded, DATABASE_COPIES, report_of(node))
            }
            Self::DatabaseRestored(node) => {
                let text = format!(
                    "Save the files without names from the disks of {node}, or get them from a backup."
                );
                is(Degraded, RESTORE, report_of(node)).remedy(
                    Remedy::new("export-unnamed", text)
                        .about(node.as_str())
                        .command("kepler-node export --help"),
                )
            }
            Self::NewerDatabaseCopy(node) => {
                let text =
                    format!("Restart KeplerFS on {node}, to bring back the files that its data disk lists.");
                is(Degraded, RESTORE, report_of(node))
                    .remedy(Remedy::new("restart-machine", text).about(node.as_str()))
            }
            Self::AdoptedDisk(disk) => {
                is(Note, "RECOVERY.md#use-a-dead-machines-disk", report_of(&disk.node))
            }
            Self::CatalogUnreadable(node) => {
                is(Degraded, "RECOVERY.md#a-lost-or-damaged-database", report_of(node))
            }
            Self::RecordUndecodable(_) => is(Degraded, GENERAL, Announcers),

            Self::DifferingClocks | Self::SharedMachine(_) => is(Degraded, GENERAL, AllMembers),
            // It takes other clocks to tell.
            Self::WrongClock(node) => is(Degraded, GENERAL, report_of(node))
                .hidden_by([Self::DifferingClocks, Self::NoRosterMajority]),
            Self::ClockJump(MemberPart { node, .. }) | Self::NewClusterSet(node) => {
                is(Note, GENERAL, report_of(node))
            }
            Self::ApiTokens => is(Degraded, SECRETS, AllMembers),
            // Health names only one threat to the keys at a time.
            Self::KeysAtRisk => {
                is(Degraded, SECRETS, Announcers).hidden_by([Self::UndecryptableMasterSecret])
            }
            Self::UndecryptableMasterSecret => is(Degraded, SECRETS, Announcers),
            Self::LockOutUnfinished(_) => is(Degraded, "THEFT.md#2-lock-the-machine-out", Majority),

            Self::Task(task) => is(Degraded, GENERAL, WorkingTask(task.clone()))
                .remedy(Remedy::new("check-tasks", "Look at the background tasks.").command("kepler tasks")),
            Self::UnknownBackups => is(Degraded, BACKUPS, Majority),
            Self::BackupLate(name) => {
                let remedy = Remedy::new("run-backup", format!("Run the backup {name}.")).about(name);
                is(Degraded, BACKUPS, Majority)
                    .hidden_by([Self::UnknownBackups])
                    .remedy(remedy.command(format!("kepler backup run {name}")))
            }
            Self::BackupDamaged(name) | Self::BackupUnpruned(name) => {
                is(Degraded, BACKUPS, Majority).hidden_by([Self::UnknownBackups]).remedy(check_backup(name))
            }
            Self::RepairedFromBackup(_) => is(AnnouncedNote, "BACKUP.md#let-the-backup-repair-rot", Majority),
            Self::HistoryEvicted => is(AnnouncedNote, "HISTORY.md#choose-how-long-history-is-kept", Majority),
            Self::Certificate => is(Degraded, "HTTPS.md#renewal", Majority).remedy(https()),
            Self::DynamicDns => is(Degraded, "ADDRESS.md#across-homes", Majority).remedy(https()),
            Self::AlertFailing(_) => is(Degraded, "OPERATIONS.md#get-alerts", AllMembers)
                .remedy(Remedy::new("check-alert", "Test the alerts.").command("kepler alert test")),
            // It is no fault, so that no user can change the cluster's status.
            Self::SyncStuck(_) => is(AnnouncedNote, "TWO-WAY.md#see-what-it-is-doing", Majority),
        }
    }
}

pub(crate) fn check_disks(node: NodeId, text: String) -> Remedy {
    Remedy::new("check-disks", text)
        .about(node.as_str())
        .command(format!("kepler disk list --machine {node}"))
}

pub(crate) fn check_backup(name: &str) -> Remedy {
    Remedy::new("check-backup", format!("Look at the backup {name}."))
        .about(name)
        .command("kepler backup status")
}
