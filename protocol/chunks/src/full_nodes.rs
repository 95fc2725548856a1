//! The nodes that have refused a copy for lack of room, as the replication queue of one sender knows them.
//!
//! A full node gets one chunk now and then, as a probe. Chunks smaller than any that it has refused may still fit, and are
//! not held back. Clients' writes do not ask here, and shards have stand-ins.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

/// The pause before the first probe. Each probe doubles it, up to the longest.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(30));

/// How long a refusal counts. Probes of chunks that cannot be read must not hold back the others for ever.
const REFUSAL_LASTS: Duration = Duration::from_secs(15 * 60);

/// Decides which queued copies are worth sending.
#[derive(Debug, Default)]
pub struct FullNodes {
    refusals: BTreeMap<NodeId, Full>,
    /// The free bytes that each member has reported last.
    rooms: BTreeMap<NodeId, u64>,
}

#[derive(Debug)]
struct Full {
    /// The size of the smallest chunk that it has refused.
    refused_bytes: u64,
    expires: Instant,
    probes: u32,
    next_probe: Instant,
}

impl FullNodes {
    /// Whether some chunks are held back from `node`.
    pub fn contains(&self, now: Instant, node: &NodeId) -> bool {
        self.refusals.get(node).is_some_and(|full| now < full.expires)
    }

    /// Whether `node` is likely to take so many `bytes`: it has refused nothing, and has not reported less room.
    pub fn has_room_for(&self, now: Instant, node: &NodeId, bytes: u64) -> bool {
        !self.contains(now, node) && self.rooms.get(node).is_none_or(|room| *room >= bytes)
    }

    /// Whether the pause after the last probe of `node` is over.
    pub fn is_probe_due(&self, now: Instant, node: &NodeId) -> bool {
        self.refusals.get(node).is_none_or(|full| now >= full.next_probe)
    }

    /// Whether a chunk of so many `bytes` is to be sent now. If it goes as the probe, the next one waits.
    pub fn admit(&mut self, now: Instant, node: &NodeId, bytes: u64) -> bool {
        let Some(full) = self.refusals.get_mut(node) else { return true };
        if bytes < full.refused_bytes || now >= full.expires {
            return true;
        }
        if now < full.next_probe {
            return false;
        }
        full.probes = full.probes.saturating_add(1);
        full.next_probe = now + PROBE_BACKOFF.delay(full.probes);
        true
    }

    /// The node had no room for a chunk of so many `bytes`.
    pub fn handle_refused(&mut self, now: Instant, node: NodeId, bytes: u64) {
        self.refusals.retain(|_, full| now < full.expires);
        let expires = now + REFUSAL_LASTS;
        let first =
            Full { refused_bytes: bytes, expires, probes: 0, next_probe: now + PROBE_BACKOFF.delay(0) };
        let full = self.refusals.entry(node).or_insert(first);
        full.refused_bytes = full.refused_bytes.min(bytes);
        full.expires = expires;
    }

    /// The node has stored a new chunk of so many `bytes`.
    pub fn handle_stored(&mut self, node: &NodeId, bytes: u64) {
        if self.refusals.get(node).is_some_and(|full| bytes >= full.refused_bytes) {
            self.refusals.remove(node);
        }
    }

    /// The node has reported its free bytes, or that it does not know them.
    pub fn handle_room(&mut self, node: NodeId, room: Option<u64>) {
        match room {
            Some(room) => self.rooms.insert(node, room),
            None => self.rooms.remove(&node),
        };
    }

    /// The free bytes that each member has reported last.
    pub const fn rooms(&self) -> &BTreeMap<NodeId, u64> {
        &self.rooms
    }

    /// The node is back, perhaps with a larger disk.
    pub fn handle_returned(&mut self, node: &NodeId) {
        self.refusals.remove(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn a_full_node_gets_one_probe_at_a_time_however_much_it_lacks() {
        let node: NodeId = "pi".parse().unwrap();
        let mut full = FullNodes::default();
        let mut sent_at = Vec::new();
        for seconds in (0..100).flat_map(|seconds| [seconds; 50]) {
            if full.admit(second(seconds), &node, 100) {
                sent_at.push(seconds);
                full.handle_refused(second(seconds), node, 100);
            }
        }
        assert_eq!(sent_at, [0, 2, 6, 14, 30, 60, 90]);
        assert!(!full.contains(second(90) + REFUSAL_LASTS, &node));
    }

    #[test]
    fn a_node_has_room_unless_it_has_reported_less_or_refused() {
        let node: NodeId = "pi".parse().unwrap();
        let mut full = FullNodes::default();
        for (room, has_room) in [(Some(99), false), (None, true), (Some(99), false), (Some(100), true)] {
            full.handle_room(node, room);
            assert_eq!(full.has_room_for(second(0), &node, 100), has_room, "{room:?}");
        }
        full.handle_refused(second(0), node, 100);
        assert!(!full.has_room_for(second(0), &node, 100));
    }

    #[test]
    fn a_smaller_chunk_is_sent_and_proves_no_room_for_larger_ones() {
        let node: NodeId = "pi".parse().unwrap();
        let mut full = FullNodes::default();
        full.handle_refused(second(0), node, 100);
        assert!(full.admit(second(0), &node, 99));
        full.handle_stored(&node, 99);
        assert!(!full.admit(second(0), &node, 100));
        full.handle_stored(&node, 100);
        assert!(full.admit(second(0), &node, 100));
    }
}
