//! The records of alerts.

use std::collections::BTreeMap;

use kepler_api::{AlertInfo, DAY, HealthStatus, MassDeletion, ProblemId};
use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

/// The kind of the notices about mass deletions. Their subject is the key, and their text the start in milliseconds and the
/// number of files.
const MASS_DELETION: &str = "mass-deletion";

/// A deletion that has grown by this many files since its message gets another one a day later.
const SECOND_WAVE_FILES: u64 = 200;

/// An alert, under its id.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Alert {
    /// Its settings.
    #[n(0)]
    pub info: AlertInfo,
    /// Its URL, encrypted with the cluster's master secret.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub sealed: Vec<u8>,
}

impl Record for Alert {
    const PREFIX: &'static str = "alerts/targets/";
    type Key = String;
}

impl Cbor for Alert {}

/// Exists under an alert's id from a failed test until a message gets through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FailedAlertTest {
    #[n(0)]
    pub at: UnixMillis,
}

impl Record for FailedAlertTest {
    const PREFIX: &'static str = "alerts/failed-tests/";
    type Key = String;
}

impl Cbor for FailedAlertTest {}

/// What a receiver was told about one problem, under the key [`Notice::key`].
///
/// A notice never changes, so it can be written without a majority. A later one supersedes it by naming it. A problem is
/// open while an open notice of it is not superseded, so the end that one side of a partition announced does not cancel
/// the start that the other side announced.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Notice {
    /// Unique among the notices of its alert.
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub(crate) supersedes: Vec<u64>,
    #[n(2)]
    pub(crate) kind: String,
    #[n(3)]
    pub(crate) subject: String,
    /// The problem's text, for the message about its end.
    #[n(4)]
    pub(crate) text: String,
    /// `None` if the notice is of the problem's end.
    #[n(5)]
    pub(crate) severity: Option<Severity>,
    /// How often in a row the problem came back soon after its end.
    #[n(6)]
    pub(crate) returns: u32,
    #[n(7)]
    pub(crate) by: NodeId,
    /// By the clock of `by`.
    #[n(8)]
    pub(crate) at: UnixMillis,
    /// Set if the notice is about joins.
    #[n(9)]
    pub(crate) roster: Option<RosterMembers>,
}

/// The members of a roster, each with the database that it is bound to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RosterMembers {
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub members: BTreeMap<NodeId, DatabaseId>,
}

impl RosterMembers {
    pub(crate) fn binds(&self, node: &NodeId, database: DatabaseId) -> bool {
        self.members.get(node) == Some(&database)
    }
}

impl Notice {
    /// The notice that the receiver knows of these members. Any other is announced as a join.
    pub fn of_members(id: u64, roster: RosterMembers, by: NodeId, at: UnixMillis) -> Self {
        Self {
            id,
            supersedes: Vec::new(),
            kind: "members".to_owned(),
            subject: String::new(),
            text: String::new(),
            severity: None,
            returns: 0,
            by,
            at,
            roster: Some(roster),
        }
    }

    /// The notice that the receiver knows of a mass deletion.
    pub(crate) fn of_deletion(deletion: &MassDeletion, by: NodeId, at: UnixMillis) -> Self {
        Self {
            id: 0,
            supersedes: Vec::new(),
            kind: MASS_DELETION.to_owned(),
            subject: deletion.key.to_string(),
            text: format!("{} {}", deletion.began_at.0, count_files(deletion)),
            severity: None,
            returns: u32::MAX,
            by,
            at,
            roster: None,
        }
    }

    /// Whether this is the notice of a deletion by the same key within a day, with no undo in between. Nodes may disagree
    /// about its exact start.
    pub(crate) fn covers(&self, deletion: &MassDeletion, wall: UnixMillis) -> bool {
        let are_near = |one: u64, other: u64| u128::from(one.abs_diff(other)) < DAY.as_millis();
        let Some((began, files)) = self.text.split_once(' ') else { return false };
        let is_same_start = |began: u64| {
            are_near(began, deletion.began_at.0) && deletion.previous_undone_at < Some(UnixMillis(began))
        };
        let has_grown =
            files.parse().is_ok_and(|told| count_files(deletion).saturating_sub(told) >= SECOND_WAVE_FILES);
        self.is_about_deletion()
            && self.subject == deletion.key.as_str()
            && began.parse().is_ok_and(is_same_start)
            && (!has_grown || are_near(self.at.0, wall.0))
    }

    pub(crate) fn is_about_deletion(&self) -> bool {
        self.kind == MASS_DELETION
    }

    /// Whether it is about something that happened, and not about a problem.
    pub(crate) fn is_about_event(&self) -> bool {
        self.is_about_joins() || self.is_about_deletion()
    }

    pub(crate) const fn is_about_joins(&self) -> bool {
        self.roster.is_some()
    }

    pub fn key_prefix(alert: &str) -> String {
        format!("{alert}-")
    }

    pub fn key(alert: &str, id: u64) -> String {
        format!("{}{id:016x}", Self::key_prefix(alert))
    }

    pub(crate) fn problem(&self) -> ProblemId {
        ProblemId { kind: self.kind.clone().into(), subject: self.subject.clone() }
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.severity.is_some()
    }
}

impl Record for Notice {
    const PREFIX: &'static str = "alerts/notices/";
    type Key = String;
}

impl Cbor for Notice {}

/// How bad an announced problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum Severity {
    /// A note that is announced although health is `ok`.
    #[n(0)]
    Noteworthy,
    #[n(1)]
    Degraded,
    #[n(2)]
    AtRisk,
    #[n(3)]
    Unavailable,
}

impl Severity {
    pub const ALL: [Self; 4] = [Self::Noteworthy, Self::Degraded, Self::AtRisk, Self::Unavailable];

    pub const fn of(status: HealthStatus) -> Self {
        match status {
            HealthStatus::Ok => Self::Noteworthy,
            HealthStatus::Degraded => Self::Degraded,
            HealthStatus::AtRisk => Self::AtRisk,
            HealthStatus::Unavailable => Self::Unavailable,
        }
    }

    /// The status for a receiver, to which no open problem may look like a recovery.
    pub const fn status(self) -> HealthStatus {
        match self {
            Self::Noteworthy | Self::Degraded => HealthStatus::Degraded,
            Self::AtRisk => HealthStatus::AtRisk,
            Self::Unavailable => HealthStatus::Unavailable,
        }
    }
}

/// The last message, as 0.2.0 stored it. That release announced only the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct AnnouncedStatus {
    #[n(0)]
    at: UnixMillis,
    /// 0 for `ok`.
    #[n(1)]
    severity: usize,
}

impl AnnouncedStatus {
    /// Whether the receiver still waits for the recovery.
    pub const fn is_open(&self) -> bool {
        self.severity > 0
    }
}

impl Record for AnnouncedStatus {
    const PREFIX: &'static str = "alerts/announced/";
    type Key = String;
}

impl Cbor for AnnouncedStatus {}

/// The files of a deletion, in all its folders.
pub fn count_files(deletion: &MassDeletion) -> u64 {
    deletion.folders.iter().map(|folder| folder.files).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_of_members_keeps_its_encoding() {
        let stored = b"\xa9\x00\x02\x01\x80\x02\x67members\x03\x60\x04\x60\x06\x00\x07\x61a\x08\x09\
                       \x09\xa2\x00\x03\x01\xa1\x61a\x50dddddddddddddddd";
        let node = "a".parse().unwrap();
        let roster = RosterMembers { number: 3, members: [(node, DatabaseId([b'd'; 16]))].into() };
        let notice = Notice::of_members(2, roster, node, UnixMillis(9));
        assert_eq!(minicbor::to_vec(&notice).unwrap(), stored);
    }

    #[test]
    fn a_notice_keeps_its_encoding() {
        let stored = b"\xa9\x00\x02\x01\x81\x01\x02\x64full\x03\x61b\x04\x69b is full\x05\x01\x06\x00\x07\x61a\x08\x09";
        let notice: Notice = minicbor::decode(stored).unwrap();
        assert_eq!((notice.severity, &*notice.text), (Some(Severity::Degraded), "b is full"));
        assert_eq!(minicbor::to_vec(&notice).unwrap(), stored);
        assert_eq!(
            Notice::PREFIX.to_owned() + &Notice::key("1a", notice.id),
            "alerts/notices/1a-0000000000000002"
        );
    }
}
