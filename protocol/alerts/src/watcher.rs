//! One node's work for one alert: its turn among the watchers, and the message or heartbeat that is due.

use std::time::Duration;

use kepler_api::{
    AlertInfo, FailingAlert, Health, HealthProblem, HealthStatus, MassDeletion, ProblemKind, Summary,
};
use kepler_health::needs_attention;
use kepler_types::node_id::NodeId;
use kepler_types::time::{Instant, UnixMillis};

use crate::announcer::{Announcer, Round};
use crate::delivery::Outage;
use crate::ledger::Ledger;
use crate::message::Message;
use crate::records::{Notice, RosterMembers};
use crate::wording;

/// How many members watch health: the first that are reachable, in the order of their names.
pub const WATCHERS: usize = 3;

/// Health is checked twenty times within an alert's delay, but within these bounds.
const SHORTEST_PERIOD: Duration = Duration::from_secs(1);
const LONGEST_PERIOD: Duration = Duration::from_secs(30);

/// The time between two checks of health for an alert.
pub fn check_period(alert: &AlertInfo) -> Duration {
    (Duration::from_secs(alert.after_secs) / 20).clamp(SHORTEST_PERIOD, LONGEST_PERIOD)
}

/// The status that the last message with these stored notices has reported. A test message must not change it.
pub fn announced_status(notices: Vec<Notice>) -> HealthStatus {
    let mut ledger = Ledger::default();
    ledger.set_stored(notices);
    ledger.status()
}

/// One check of health.
#[derive(Clone, Copy, Debug)]
pub struct Check<'a> {
    /// When it ended.
    pub now: Instant,
    /// The same by this node's wall clock.
    pub wall: UnixMillis,
    /// Its result.
    pub health: &'a Health,
    /// What that means for the owner.
    pub summary: &'a Summary,
    /// The watchers by this node's view, itself included.
    pub watchers: &'a [NodeId],
}

/// Decides what one node sends to one alert's receiver.
#[derive(Debug)]
pub struct Watcher {
    me: NodeId,
    alert: AlertInfo,
    announcer: Announcer,
    last_heartbeat: Option<Instant>,
    outage: Option<Outage>,
    /// Whether an earlier release has announced a bad status, and the receiver has heard nothing since.
    owes_status: bool,
    has_delivered: bool,
}

impl Watcher {
    /// Begins to watch. `seed` must be random.
    pub fn new(me: NodeId, alert: AlertInfo, now: Instant, seed: u64) -> Self {
        Self {
            me,
            announcer: Announcer::new(me, Duration::from_secs(alert.after_secs), now, seed),
            alert,
            last_heartbeat: None,
            outage: None,
            owes_status: false,
            has_delivered: false,
        }
    }

    /// Takes the alert's notices from this node's catalog, and whether its
    /// [`AnnouncedStatus`](crate::records::AnnouncedStatus) is open.
    pub fn handle_records(&mut self, notices: Vec<Notice>, is_status_open: bool) {
        self.owes_status =
            is_status_open && notices.iter().all(Notice::is_about_event) && !self.has_delivered;
        self.announcer.ledger.set_stored(notices);
    }

    /// Takes this node's roster. Call it before each check.
    pub fn handle_roster(&mut self, now: Instant, wall: UnixMillis, roster: RosterMembers) {
        if !self.alert.heartbeat {
            self.announcer.observe_roster(now, wall, roster);
        }
    }

    /// Takes the mass deletions that can still be undone.
    pub fn handle_deletions(&mut self, listed: &[MassDeletion]) {
        self.announcer.set_deletions(listed);
    }

    /// Takes a check of health, and returns the message to send now.
    pub fn handle_check(&mut self, check: Check<'_>) -> Option<Message> {
        let due = if self.alert.heartbeat { self.heartbeat(check) } else { self.news(check) };
        if self.outage.as_ref().is_some_and(|outage| check.now < outage.retry_at) {
            return None;
        }
        if due.is_none() && !self.alert.heartbeat {
            // Another node has delivered the message.
            self.outage = None;
        }
        due
    }

    /// The receiver has accepted a message.
    pub fn handle_delivered(&mut self, now: Instant, message: Message) {
        self.outage = None;
        self.last_heartbeat = Some(now);
        if message.is_about_contact {
            self.announcer.said_lost_contact(now);
        } else if !message.notices.iter().any(Notice::is_about_event) {
            self.owes_status = false;
            self.has_delivered = true;
        }
        self.announcer.delivered(message);
    }

    /// The receiver has refused a message, or was not reached. The message is due again after a backoff, and no sooner
    /// than `retry_after`.
    pub fn handle_undelivered(&mut self, now: Instant, error: String, retry_after: Option<Duration>) {
        self.outage = Some(Outage::extend(self.outage.as_ref(), now, error, retry_after));
    }

    /// The notices to store, in this order. They are listed until [`Watcher::handle_records`] has them.
    pub fn unsaved(&self) -> &[Notice] {
        self.announcer.ledger.unsaved()
    }

    /// The ids of the stored notices to delete.
    pub fn garbage(&self, wall: UnixMillis) -> Vec<u64> {
        self.announcer.garbage(wall)
    }

    /// Whether this node has sent a message, which makes an earlier release's record of the status obsolete.
    pub const fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    /// The problem to report, once the receiver has been failing for the alert's delay.
    pub fn failure(&self, now: Instant) -> Option<FailingAlert> {
        let outage = self.outage.as_ref().filter(|outage| now.since(outage.since) >= self.after())?;
        Some(FailingAlert {
            id: self.alert.id.clone(),
            server: self.alert.server.clone(),
            error: outage.error.clone(),
        })
    }

    fn news(&mut self, check: Check<'_>) -> Option<Message> {
        // A receiver is not told of its own failure, which has ended when the message arrives.
        let is_own_failure = |problem: &HealthProblem| {
            problem.kind == ProblemKind::ALERT_FAILING && problem.subject == self.alert.id
        };
        let reworded = wording::problems(check.health, check.summary);
        let problems: Vec<&HealthProblem> =
            reworded.iter().filter(|problem| needs_attention(problem) && !is_own_failure(problem)).collect();
        self.announcer.observe(check.now, check.health, &problems);

        let mut others = self.able_watchers(check);
        let turn = others.iter().position(|node| *node == self.me).unwrap_or(others.len());
        others.retain(|node| *node != self.me);
        let round = Round { now: check.now, wall: check.wall, turn, others: &others, summary: check.summary };
        let status = if self.owes_status { HealthStatus::Degraded } else { self.announcer.ledger.status() };
        if let Some(message) = self.announcer.due_joins(round, status) {
            return Some(message);
        }
        if let Some(message) = self.announcer.due_deletion(round, status) {
            return Some(message);
        }
        match self.announcer.due(round) {
            // If this attempt succeeds, the node's cable may just have been plugged in again.
            Some(_) if self.outage.is_some() && self.announcer.has_lost_contact() => {
                Some(Message::lost_contact(self.me, status))
            }
            None if self.owes_status => self.announcer.all_clear(round),
            due => due,
        }
    }

    fn heartbeat(&self, check: Check<'_>) -> Option<Message> {
        let is_retry = self.outage.is_some();
        // Too few machines are the owner's choice. A retry does not wait for other receivers, which may be waiting for it.
        let is_tolerated = |problem: &HealthProblem| {
            !problem.is_fault()
                || problem.kind == ProblemKind::TOO_FEW_MEMBERS
                || problem.kind == ProblemKind::ALERT_FAILING
                    && (is_retry || problem.subject == self.alert.id)
        };
        let is_my_turn = is_retry || self.able_watchers(check).first() == Some(&self.me);
        let is_time = self.last_heartbeat.is_none_or(|last| check.now.since(last) >= self.after() / 2);
        (is_my_turn && is_time && check.health.problems.iter().all(is_tolerated)).then(Message::heartbeat)
    }

    /// The watchers in their order, without those that are silent or keep failing to deliver this alert.
    fn able_watchers(&self, check: Check<'_>) -> Vec<NodeId> {
        let is_able = |id: &NodeId| {
            let report = check.health.nodes.iter().find(|node| node.node == *id && node.answered);
            report
                .is_some_and(|report| report.failing_alerts.iter().all(|failing| failing.id != self.alert.id))
        };
        check.watchers.iter().copied().filter(is_able).collect()
    }

    const fn after(&self) -> Duration {
        Duration::from_secs(self.alert.after_secs)
    }
}
