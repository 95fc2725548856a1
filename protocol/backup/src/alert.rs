//! When an alert is sent, by which node, and what it says.
//!
//! The reachable members take turns in the order of their names, which needs no majority. The first sends the message and
//! records that. The next ones wait longer, and send it only if they find no such record.

use std::time::Duration;

use kepler_api::{AlertInfo, Health, HealthStatus};
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::{Instant, UnixMillis};
use minicbor::{Decode, Encode};

/// How many members watch health.
pub const WATCHERS: usize = 3;

/// The least time that a watcher leaves to the one before it. It covers a check of health and a slow delivery.
const TURN: Duration = Duration::from_secs(45);

/// How long health must be good again, at most, before the recovery is sent.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// Discord accepts 2,000 characters, and ntfy 4,096 bytes.
const MAX_TEXT: usize = 1_800;

/// From good to worst. [`Announced`] stores a position in it.
const STATUSES: [(HealthStatus, &str); 4] = [
    (HealthStatus::Ok, "is healthy again"),
    (HealthStatus::Degraded, "is degraded"),
    (HealthStatus::AtRisk, "is at risk: one more failure may lose data"),
    (HealthStatus::Unavailable, "cannot read or write some files"),
];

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

/// The last message of an alert. Of two, the greater one counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct Announced {
    #[n(0)]
    at: UnixMillis,
    #[n(1)]
    severity: usize,
}

impl Record for Announced {
    const PREFIX: &'static str = "alerts/announced/";
    type Key = String;
}

impl Cbor for Announced {}

/// One node's view of health over time.
#[derive(Debug, Default)]
pub struct Watch {
    /// Since when health has been good; and for each other status, since when it has been at least that bad.
    since: [Option<Instant>; STATUSES.len()],
}

impl Watch {
    /// Notes a check of health.
    pub fn observe(&mut self, now: Instant, status: HealthStatus) {
        for (since, (level, _)) in self.since.iter_mut().zip(STATUSES) {
            let holds = if level == HealthStatus::Ok { status == level } else { status >= level };
            *since = holds.then(|| since.unwrap_or(now));
        }
    }

    /// What the watcher with this `turn`, from 0, announces now: a state that is worse than the `last`, or the recovery.
    pub fn due(
        &self,
        now: Instant,
        wall: UnixMillis,
        after: Duration,
        turn: usize,
        last: Announced,
    ) -> Option<Announced> {
        let delay = TURN.max(after / 4) * turn as u32;
        let has_lasted = |severity: usize, time| {
            self.since[severity].is_some_and(|since| now.since(since) >= time + delay)
        };
        let worse =
            (1..STATUSES.len()).rfind(|severity| *severity > last.severity && has_lasted(*severity, after));
        let has_recovered = last.severity > 0 && has_lasted(0, after.min(RECOVERED_AFTER));
        let severity = worse.or(has_recovered.then_some(0))?;
        Some(Announced { at: wall.max(UnixMillis(last.at.0 + 1)), severity })
    }
}

/// The text of a message from `node`.
pub fn message(node: NodeId, health: &Health) -> String {
    let (_, state) =
        STATUSES.iter().find(|(status, _)| *status == health.status).expect("every status is listed");
    let mut text = format!("KeplerFS {state} (reported by {node}).");
    if health.status != HealthStatus::Ok {
        text.extend(health.reasons.iter().map(|reason| format!("\n- {reason}")));
        text.truncate(text.floor_char_boundary(MAX_TEXT));
        text += "\nRun `kepler doctor` for the cause and its fix.";
    }
    text
}

#[cfg(test)]
mod tests {
    use kepler_api::HealthStatus::{AtRisk, Degraded, Ok};

    use super::*;

    /// The minutes, senders and severities of the messages, if health goes through these phases and `senders` can send.
    fn sent(phases: &[(HealthStatus, usize)], senders: &[usize]) -> Vec<(u64, usize, usize)> {
        let (mut watch, mut last, mut sent) = (Watch::default(), Announced::default(), Vec::new());
        for (minute, status) in (0..).zip(phases.iter().flat_map(|(status, minutes)| vec![*status; *minutes]))
        {
            let now = Instant::ZERO + Duration::from_secs(60 * minute);
            watch.observe(now, status);
            let known = last;
            for turn in senders {
                if let Some(next) = watch.due(now, UnixMillis(0), Duration::from_secs(600), *turn, known) {
                    last = last.max(next);
                    sent.push((minute, *turn, next.severity));
                }
            }
        }
        sent
    }

    #[test]
    fn one_node_reports_a_lasting_fault_its_worsening_and_its_end() {
        assert_eq!(sent(&[(AtRisk, 10), (Ok, 1), (AtRisk, 10), (Ok, 30)], &[0, 1, 2]), []);
        let flicker = [(Degraded, 10), (AtRisk, 1), (Degraded, 9), (AtRisk, 30)];
        assert_eq!(sent(&flicker, &[0]), [(10, 0, 1), (30, 0, 2)]);
        let phases = [(Degraded, 30), (AtRisk, 30), (Ok, 1), (Degraded, 29), (Ok, 30)];
        assert_eq!(sent(&phases, &[0, 1, 2]), [(10, 0, 1), (40, 0, 2), (91, 0, 0)]);
        assert_eq!(sent(&phases, &[1, 2]), [(13, 1, 1), (43, 1, 2), (94, 1, 0)], "the first cannot send");
    }

    #[test]
    fn a_long_message_is_cut_and_keeps_its_advice() {
        let text = message(
            "a".parse().unwrap(),
            &Health { status: AtRisk, reasons: vec!["é".repeat(999); 9], ..Health::default() },
        );
        assert!(text.len() < 2_000 && text.ends_with("its fix."), "{text}");
    }
}
