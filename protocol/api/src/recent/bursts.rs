//! Counts the writes that a node has no room to remember one by one.
//!
//! Invariant: each write of the last hour that was given to `BurstLog::count` is in exactly one burst.

use std::collections::BTreeMap;

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;

use super::Happened;
use crate::{Event, PastEvent, WriteBurst};

/// Beyond this many bursts, the two that are closest in time become one.
pub const MAX_BURSTS: usize = 100;

/// A longer pause ends a burst.
const MAX_PAUSE_MILLIS: u64 = 60_000;

/// Steady writing is cut into bursts of this length, so that its old part can be dropped.
const MAX_LENGTH_MILLIS: u64 = 600_000;

const KEPT_MILLIS: u64 = 3_600_000;

/// The bursts of one node, in the order in which it learned of them.
#[derive(Clone, Debug, Default)]
pub(super) struct BurstLog(Vec<WriteBurst>);

impl BurstLog {
    /// Counts an event, if it is a write of the hour before `now`.
    pub(super) fn count(&mut self, now: UnixMillis, happened: &Happened) {
        let Event::Written { name, deleted, by, .. } = &happened.event else { return };
        let at = written_at(&happened.event, happened.at);
        let write = WriteBurst {
            by: by.clone(),
            folder: folder_of(name.as_str().trim_end_matches('/')).to_owned(),
            first_at: at,
            last_at: at,
            saved: u64::from(!*deleted),
            deleted: u64::from(*deleted),
        };
        match self.0.iter_mut().rfind(|burst| continues(burst, &write)) {
            Some(burst) => merge(burst, &write),
            None => self.0.push(write),
        }
        self.0.retain(|burst| now.0.saturating_sub(burst.last_at.0) <= KEPT_MILLIS);
        if self.0.len() > MAX_BURSTS {
            let closest =
                (1..self.0.len()).min_by_key(|&index| joint_length(&self.0[index - 1], &self.0[index]));
            let index = closest.expect("there are several bursts");
            let later = self.0.remove(index);
            merge(&mut self.0[index - 1], &later);
        }
    }

    pub(super) fn after(&self, since: UnixMillis) -> Vec<WriteBurst> {
        self.0.iter().filter(|burst| burst.last_at > since).cloned().collect()
    }
}

/// Every member learns of every write, so one member's bursts stand for all. This returns the fullest, and removes the
/// writes that they count from the `events` of the other members.
pub fn choose(bursts: BTreeMap<NodeId, Vec<WriteBurst>>, events: &mut Vec<PastEvent>) -> Vec<WriteBurst> {
    let total = |bursts: &[WriteBurst]| {
        bursts.iter().map(|it| u128::from(it.saved) + u128::from(it.deleted)).sum::<u128>()
    };
    let Some((source, bursts)) = bursts.into_iter().max_by_key(|(_, bursts)| total(bursts)) else {
        return Vec::new();
    };
    if let Some(end) = bursts.iter().map(|burst| burst.last_at).max() {
        events.retain(|past| {
            let is_write = matches!(past.event, Event::Written { .. });
            !is_write || past.node == source || written_at(&past.event, past.at) > end
        });
    }
    bursts
}

/// A node that catches up learns of a write long after it was made.
fn written_at(event: &Event, learned_at: UnixMillis) -> UnixMillis {
    match event {
        Event::Written { created_at: Some(created_at), .. } => learned_at.min(*created_at),
        _ => learned_at,
    }
}

fn continues(burst: &WriteBurst, write: &WriteBurst) -> bool {
    let length = joint_length(burst, write);
    let pause = length - (burst.last_at.0 - burst.first_at.0);
    burst.by == write.by && pause <= MAX_PAUSE_MILLIS && length <= MAX_LENGTH_MILLIS
}

fn joint_length(one: &WriteBurst, other: &WriteBurst) -> u64 {
    one.last_at.max(other.last_at).0 - one.first_at.min(other.first_at).0
}

fn merge(burst: &mut WriteBurst, other: &WriteBurst) {
    if burst.by != other.by {
        burst.by = None;
    }
    while !other.folder.starts_with(&burst.folder) {
        burst.folder = folder_of(burst.folder.trim_end_matches('/')).to_owned();
    }
    burst.first_at = burst.first_at.min(other.first_at);
    burst.last_at = burst.last_at.max(other.last_at);
    burst.saved += other.saved;
    burst.deleted += other.deleted;
}

/// All of a path up to its last slash.
fn folder_of(path: &str) -> &str {
    &path[..path.rfind('/').map_or(0, |slash| slash + 1)]
}

#[cfg(test)]
mod tests {
    use kepler_types::access::{CallerId, KeyId, KeyKind};

    use super::*;
    use crate::recent::{MOST_OFTEN, Recent};

    const START: u64 = 1_772_366_400_000;

    fn written(name: &str, deleted: bool, by: CallerId) -> Event {
        let name = name.parse().unwrap();
        Event::Written { name, version: String::new(), created_at: None, deleted, by: Some(by) }
    }

    /// The bursts after these events at these seconds have been pushed out.
    fn bursts_of(events: impl IntoIterator<Item = (u64, Event)>) -> Vec<WriteBurst> {
        let mut recent = Recent::default();
        let mut now = UnixMillis(START);
        for (seconds, event) in events {
            now = UnixMillis(START + seconds * 1_000);
            recent.handle_event(now, event);
        }
        for _ in 0..MOST_OFTEN {
            recent.handle_event(now, written("later", false, CallerId::Root));
        }
        recent.bursts(UnixMillis(0))
    }

    #[test]
    fn writes_that_are_pushed_out_are_counted_by_caller_and_time() {
        let bursts = bursts_of([
            (0, written("over/an/hour/ago", false, CallerId::Root)),
            (4_000, written("a/b/1", false, CallerId::Root)),
            (4_001, written("x/y/", false, CallerId::Anyone)),
            (4_050, written("a/bc/2", true, CallerId::Root)),
            (4_100, written("a/b/3", false, CallerId::Root)),
            (4_161, written("top", false, CallerId::Root)),
        ]);
        let found = Vec::from_iter(bursts.iter().map(|it| (&*it.folder, it.saved, it.deleted)));
        assert_eq!(found, [("a/", 2, 1), ("x/", 1, 0), ("", 1, 0)]);
        assert_eq!(bursts[0].last_at.0 - bursts[0].first_at.0, 100_000);
    }

    #[test]
    fn too_many_bursts_are_merged_and_lose_no_write() {
        // Each byte of an id gives five bits.
        let id = |number: u64| std::array::from_fn(|index| (number >> (index % 2 * 5)) as u8);
        let caller = |number: u64| CallerId::Key(KeyId::new(KeyKind::Key, id(number)));
        let bursts = bursts_of((0..250).map(|number| (number, written("a/b", false, caller(number)))));
        assert_eq!(bursts.len(), MAX_BURSTS);
        assert_eq!(bursts.iter().map(|burst| burst.saved).sum::<u64>(), 250);
        assert!(bursts.iter().all(|burst| burst.by.is_some() == (burst.saved == 1)));
    }

    #[test]
    fn a_write_in_the_chosen_bursts_is_not_also_an_event_of_another_member() {
        let [a, b]: [NodeId; 2] = ["a", "b"].map(|id| id.parse().unwrap());
        let counted = bursts_of([(5, written("f", false, CallerId::Root))]);
        let event = |node, seconds: u64| PastEvent {
            node,
            at: UnixMillis(START + seconds * 1_000),
            number: seconds,
            event: written("f", false, CallerId::Root),
        };
        let mut events = vec![event(a, 5), event(b, 5), event(b, 6)];
        assert_eq!(choose([(a, counted.clone()), (b, Vec::new())].into(), &mut events), counted);
        assert_eq!(events, [event(a, 5), event(b, 6)]);
    }
}
