//! The problems that make up a cluster's health.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::fmt;

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Health, HealthStatus};

/// Something that is wrong with the cluster. Its `kind` and `subject` identify it for as long as it lasts, while its text
/// and severity may change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HealthProblem {
    /// What sort of problem it is, such as `member-away`. Later releases may add kinds.
    pub kind: ProblemKind,
    /// What has the problem, such as a member, a disk or a backup. Empty for the cluster as a whole.
    pub subject: String,
    /// The member that it is about, if there is exactly one.
    pub node: Option<NodeId>,
    /// The status that this problem alone would give the cluster. `ok` marks a note, which is no fault.
    pub severity: HealthStatus,
    /// When the answering node first saw it, RFC 3339. It may have begun earlier.
    pub since: UnixMillis,
    /// What is wrong.
    pub text: String,
    /// What to do about it; absent if there is nothing to do, or no single remedy.
    pub remedy: Option<String>,
    /// The text without its cause, if only admins may read that.
    #[serde(skip)]
    public_text: Option<String>,
}

impl HealthProblem {
    /// A problem of the cluster as a whole, without a remedy. Health sets its start time.
    pub fn new(kind: ProblemKind, severity: HealthStatus, text: impl Into<String>) -> Self {
        Self {
            kind,
            subject: String::new(),
            node: None,
            severity,
            since: UnixMillis::default(),
            text: text.into(),
            remedy: None,
            public_text: None,
        }
    }

    /// Makes it a problem of one member, which is also its subject.
    #[must_use]
    pub fn on(self, node: NodeId) -> Self {
        Self { subject: node.to_string(), node: Some(node), ..self }
    }

    /// Makes it a problem of one part of a member, such as a disk or a task. The subject is then `nas:/mnt/usb`.
    #[must_use]
    pub fn on_part(self, node: NodeId, part: &str) -> Self {
        Self { subject: format!("{node}:{part}"), node: Some(node), ..self }
    }

    /// Names a subject that belongs to no single member, such as a backup.
    #[must_use]
    pub fn about(self, subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), ..self }
    }

    /// Adds what to do.
    #[must_use]
    pub fn remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: Some(remedy.into()), ..self }
    }

    /// Adds an error to the text. Only admins see it, because it may name files and outside servers.
    #[must_use]
    pub fn caused_by(self, error: &str) -> Self {
        Self { text: format!("{} ({error})", self.text), public_text: Some(self.text), ..self }
    }

    /// The kind and the subject.
    pub fn id(&self) -> ProblemId {
        ProblemId { kind: self.kind.clone(), subject: self.subject.clone() }
    }

    /// Whether it is a fault, and not only a note.
    pub fn is_fault(&self) -> bool {
        self.severity > HealthStatus::Ok
    }

    /// The text and the remedy in one line. A remedy that begins with a capital letter is a sentence of its own.
    pub fn reason(&self) -> String {
        match &self.remedy {
            None => self.text.clone(),
            Some(remedy) if remedy.starts_with(char::is_uppercase) => format!("{}. {remedy}", self.text),
            Some(remedy) => format!("{}: {remedy}", self.text),
        }
    }
}

/// What identifies a problem.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ProblemId {
    /// Its kind.
    pub kind: ProblemKind,
    /// Its subject.
    pub subject: String,
}

impl Health {
    /// Adds problems, and derives `status`, `reasons` and `about` from the whole list.
    pub fn add_problems(&mut self, problems: impl IntoIterator<Item = HealthProblem>) {
        self.problems.extend(problems);
        // The sort is stable: of equally severe problems, the one that was added first matters more.
        self.problems.sort_by_key(|problem| Reverse(problem.severity));
        self.summarize();
    }

    /// Removes the errors that only admins may read.
    pub fn redact(&mut self) {
        for problem in &mut self.problems {
            if let Some(text) = problem.public_text.take() {
                problem.text = text;
            }
        }
        self.summarize();
    }

    fn summarize(&mut self) {
        self.status = self.problems.first().map_or(HealthStatus::Ok, |worst| worst.severity);
        self.reasons = self.problems.iter().map(HealthProblem::reason).collect();
        self.about = self.problems.iter().map(|problem| problem.node).collect();
    }
}

/// The sort of a problem, in kebab case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct ProblemKind(Cow<'static, str>);

impl ProblemKind {
    /// Its name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for ProblemKind {
    fn from(name: String) -> Self {
        Self(name.into())
    }
}

impl fmt::Display for ProblemKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

macro_rules! kinds {
    ($($(#[$doc:meta])+ $constant:ident = $name:literal;)+) => {
        impl ProblemKind {
            $($(#[$doc])+ pub const $constant: Self = Self(Cow::Borrowed($name));)+

            /// Every kind that this release reports.
            pub const ALL: &[Self] = &[$(Self::$constant),+];
        }
    };
}

kinds! {
    /// Chunks have no reachable intact copy.
    CHUNKS_MISSING = "chunks-missing";
    /// Chunks have no copy or shard to spare.
    SINGLE_COPY = "single-copy";
    /// Other chunks lack a copy or shard.
    UNDER_REPLICATED = "under-replicated";
    /// Coded chunks have no shard to spare, or too few.
    MARGIN = "margin";
    /// A member cannot read some of its copies or shards.
    CHUNKS_UNREADABLE = "chunks-unreadable";
    /// A member's last scrub found corrupt chunks.
    CORRUPTION = "corruption";
    /// Copies are queued for other members.
    COPIES_QUEUED = "copies-queued";
    /// Members have not compared their chunks yet.
    COMPARING = "comparing";
    /// Chunks are moving, converting or waiting for an owner.
    REBALANCING = "rebalancing";
    /// Chunks that no file names are kept.
    UNCLAIMED_CHUNKS = "unclaimed-chunks";
    /// Garbage collection or the expiry of history is waiting.
    CLEANUP_WAITING = "cleanup-waiting";
    /// An operator has paused a member's repair.
    REPAIR_PAUSED = "repair-paused";
    /// An operator has paused a member's scrub.
    SCRUB_PAUSED = "scrub-paused";

    /// A member is dead, silent or not ready.
    MEMBER_AWAY = "member-away";
    /// A dead member stays on the roster.
    MEMBER_KEPT = "member-kept";
    /// A member is joining or leaving.
    MEMBER_CHANGING = "member-changing";
    /// An accepted leave or removal cannot go on.
    COMMAND_WAITING = "command-waiting";
    /// The answering node is not admitted, or not ready.
    NOT_READY = "not-ready";
    /// Too few members can vote.
    NO_MAJORITY = "no-majority";
    /// The cluster has fewer members than its copies or shards need.
    TOO_FEW_MEMBERS = "too-few-members";
    /// The cluster is set to keep one copy.
    ONE_COPY = "one-copy";
    /// Members depend on one relay.
    SINGLE_RELAY = "single-relay";
    /// Two running members cannot reach each other.
    BROKEN_LINK = "broken-link";
    /// All links of a member are much slower than those of the others.
    SLOW_LINKS = "slow-links";

    /// A member has no room left.
    FULL = "full";
    /// A member cannot store chunks, although it has room.
    WRITES_FAILING = "writes-failing";
    /// A disk is not in normal use.
    DISK = "disk";
    /// A member's disk takes long for each commit.
    SLOW_DISK = "slow-disk";
    /// Quorum writes do not wait for a member.
    LAGGING = "lagging";
    /// A member could not copy its database to a disk.
    DATABASE_COPY = "database-copy";
    /// A member was restored to an earlier state, and no other member has its later files.
    DATABASE_RESTORED = "database-restored";
    /// A member's disk has a copy of its database with changes that it lacks.
    NEWER_DATABASE_COPY = "newer-database-copy";
    /// A member has adopted the disk of a lost one.
    ADOPTED_DISK = "adopted-disk";
    /// A member cannot read its catalog.
    CATALOG_UNREADABLE = "catalog-unreadable";
    /// A record cannot be decoded.
    RECORD_UNDECODABLE = "record-undecodable";

    /// A wall clock is wrong.
    CLOCK = "clock";
    /// Several nodes share a machine but not a `ZONE`.
    SHARED_MACHINE = "shared-machine";
    /// Members accept different API tokens.
    API_TOKENS = "api-tokens";
    /// A member still has `NEW_CLUSTER=yes`.
    NEW_CLUSTER_SET = "new-cluster-set";
    /// All access keys could stop working.
    KEYS_AT_RISK = "keys-at-risk";
    /// The keys were reset while a forgotten machine knew the cluster key or the API token.
    LOCK_OUT_UNFINISHED = "lock-out-unfinished";

    /// A background task keeps failing, or is overdue.
    TASK = "task";
    /// A backup has had no complete run for twice its period.
    BACKUP_LATE = "backup-late";
    /// A backup's repository is damaged.
    BACKUP_DAMAGED = "backup-damaged";
    /// A backup's prunes keep failing.
    BACKUP_UNPRUNED = "backup-unpruned";
    /// Chunks that no node had were fetched from a backup.
    REPAIRED_FROM_BACKUP = "repaired-from-backup";
    /// History was evicted in the last three days.
    HISTORY_EVICTED = "history-evicted";
    /// The certificate of automatic https is missing or overdue.
    CERTIFICATE = "certificate";
    /// The dynamic DNS name cannot be updated.
    DYNAMIC_DNS = "dynamic-dns";
    /// The receiver of an alert keeps refusing messages, or cannot be reached.
    ALERT_FAILING = "alert-failing";
    /// A device's two-way sync has been stuck for a day.
    SYNC_STUCK = "sync-stuck";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_joins_the_text_and_the_remedy() {
        let problem = HealthProblem::new(ProblemKind::FULL, HealthStatus::Degraded, "a is full");
        assert_eq!(problem.reason(), "a is full");
        assert_eq!(problem.clone().remedy("add a disk").reason(), "a is full: add a disk");
        assert_eq!(problem.remedy("Add a disk").reason(), "a is full. Add a disk");
    }

    #[test]
    fn the_worst_problem_comes_first_and_a_cause_can_be_redacted() {
        let node: NodeId = "a".parse().unwrap();
        let failing = HealthProblem::new(ProblemKind::TASK, HealthStatus::Degraded, "tidy fails");
        let mut health = Health::default();
        health.add_problems([failing.on_part(node, "tidy").caused_by("read anna/diary")]);
        health.add_problems([HealthProblem::new(ProblemKind::MARGIN, HealthStatus::AtRisk, "no margin")]);
        assert_eq!(health.status, HealthStatus::AtRisk);
        assert_eq!(health.reasons, ["no margin", "tidy fails (read anna/diary)"]);
        assert_eq!(health.about, [None, Some(node)]);

        health.redact();
        assert_eq!(health.reasons, ["no margin", "tidy fails"]);
        assert_eq!(health.problems[1].text, "tidy fails");
    }
}
