//! When a chunk crosses the writer's link only once.
//!
//! The writer sends the chunk to one owner, the *source*. Once that has synced it, the writer tells the other owners
//! to fetch it from there. Each of them acknowledges to the writer itself, so [`crate::quorum`] counts exactly the copies that
//! their holders have synced. Whenever forwarding fails or is too slow, the writer sends the copy directly.
//!
//! Distant owners share the writer's uplink, so they form a chain whenever that is narrow. Owners in the local network form one
//! only while chunks queue for a full link, because the second hop costs them processor time and delays a single chunk.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::fitness::Responsiveness;
use kepler_types::link::{Direction, Link};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

/// Smaller chunks are sent directly: two more round trips would cost more than their bytes.
pub const MIN_BYTES: u64 = 512 << 10;

/// Whether a chunk of `size` bytes may gain from a chain, if a direct copy is `transfer_size` bytes after compression.
/// A follower fetches the plain bytes.
pub const fn may_gain(size: u64, transfer_size: u64) -> bool {
    transfer_size >= MIN_BYTES && transfer_size > size / 2
}

/// How long a pair of members is not used after forwarding between them has failed.
const SUSPENDED_FOR: Duration = Duration::from_secs(600);

/// How long either hop may go without progress, in addition to four round trips.
const SILENCE: Duration = Duration::from_secs(2);

/// A follower does not wait for a source whose link is this many times slower than its own. Links that share an uplink
/// differ by less.
const MUCH_SLOWER: u64 = 8;

/// The same in the local network, where the source must not be a member with a slower port.
const MUCH_SLOWER_NEARBY: u64 = 3;

/// If the local links together move more bytes a second than 2.5 Gbit/s carry, processors and disks are the limit.
const FASTEST_FULL_LINK: u64 = 350_000_000;

/// A member that is to get a copy.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub node: NodeId,
    /// The writer's link to it.
    pub link: Link,
    /// Whether that link runs through a relay.
    pub is_relayed: bool,
    /// Whether it runs on the writer's machine, so that its copy crosses no link.
    pub is_on_same_machine: bool,
    pub responsiveness: Responsiveness,
}

/// How the copies of one chunk travel. Targets that are not named here get theirs directly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The member that gets the chunk from the writer.
    pub source: NodeId,
    /// The members that fetch the chunk from the source; at least one.
    pub followers: Vec<NodeId>,
}

/// The pairs of members between which forwarding has recently failed.
#[derive(Clone, Debug, Default)]
pub struct ForwardingState {
    /// When the suspension of each (source, follower) pair ends.
    suspended: BTreeMap<(NodeId, NodeId), Instant>,
}

impl ForwardingState {
    /// The chain for a chunk of so many bytes, if one saves time on the writer's link.
    pub fn plan(&self, now: Instant, bytes: u64, targets: &[Target]) -> Option<Chain> {
        if bytes < MIN_BYTES {
            return None;
        }
        self.best_chain(now, &behind_narrow_uplink(now, bytes, targets))
            .or_else(|| self.best_chain(now, &behind_full_link(bytes, targets)))
    }

    fn best_chain(&self, now: Instant, targets: &[&Target]) -> Option<Chain> {
        let chains = targets.iter().filter_map(|source| {
            let follows = |target: &&&Target| {
                target.node != source.node
                    && !is_much_slower(&source.link, &target.link)
                    && self.suspended.get(&(source.node, target.node)).is_none_or(|until| *until <= now)
            };
            let followers: Vec<NodeId> = targets.iter().filter(follows).map(|target| target.node).collect();
            let rank = (
                source.is_relayed,
                usize::MAX - followers.len(),
                cost_as_source(&source.link, followers.len()),
            );
            (!followers.is_empty()).then_some((rank, Chain { source: source.node, followers }))
        });
        chains.min_by_key(|(rank, _)| *rank).map(|(_, chain)| chain)
    }

    /// `follower` could not fetch a chunk from `source` over a direct connection, or took too long.
    pub fn handle_failure(&mut self, now: Instant, source: NodeId, follower: NodeId) {
        self.suspended.retain(|_, until| *until > now);
        self.suspended.insert((source, follower), now + SUSPENDED_FOR);
    }

    /// Whether no pair is suspended.
    pub fn is_working(&self, now: Instant) -> bool {
        self.suspended.values().all(|until| *until <= now)
    }
}

/// Orders the possible sources of a chunk, the best first.
///
/// They take turns, by their queued bytes. Their rates would keep one source, because links that share the writer's are as
/// fast as they are used. That is better only for a local pair: taking turns, its two hops would compete for the same ports.
fn cost_as_source(link: &Link, followers: usize) -> u64 {
    if link.is_distant() || followers > 1 {
        link.half(Direction::Send).queued
    } else {
        u64::MAX - link.rate(Direction::Send).unwrap_or(0)
    }
}

/// The distant targets for which sending a chunk takes longer than the round trips of a second hop.
fn behind_narrow_uplink(now: Instant, bytes: u64, targets: &[Target]) -> Vec<&Target> {
    let is_worth_it = |link: &Link| {
        let is_narrow = link.send_time(bytes).is_none_or(|time| time >= link.shortest_round_trip() * 2);
        link.is_distant() && is_narrow && !link.is_lagging(now)
    };
    targets.iter().filter(|target| is_worth_it(&target.link)).collect()
}

/// The prompt targets in the local network, if a chunk would queue behind others on its way to them.
fn behind_full_link(bytes: u64, targets: &[Target]) -> Vec<&Target> {
    let is_nearby = |target: &&Target| {
        !target.is_on_same_machine
            && !target.link.is_distant()
            && target.link.rate(Direction::Send).is_some()
            && target.responsiveness == Responsiveness::Prompt
    };
    let nearby: Vec<&Target> = targets.iter().filter(is_nearby).collect();
    let queued: u64 = nearby.iter().map(|target| target.link.half(Direction::Send).queued).sum();
    let rate: u64 = nearby.iter().filter_map(|target| target.link.rate(Direction::Send)).sum();
    if queued >= bytes && rate <= FASTEST_FULL_LINK { nearby } else { Vec::new() }
}

/// Whether a follower that has waited for its source `since` then should get its copy directly instead.
pub fn should_bypass(now: Instant, since: Instant, source: &Link, follower: &Link) -> bool {
    let moved = source.half(Direction::Send).moved.map_or(since, |moved| moved.max(since));
    now.since(moved) >= silence(source) || is_much_slower(source, follower)
}

/// The timeout of a hop that makes no progress.
pub fn silence(link: &Link) -> Duration {
    SILENCE + link.round_trip().unwrap_or_default().min(SILENCE / 2) * 4
}

/// How long a follower may take for a chunk whose first hop took `first_hop`. At twice that time, sending both copies
/// directly is as fast.
pub fn patience(bytes: u64, first_hop: Duration, source: &Link) -> Duration {
    // A source that had the chunk already was sent nothing.
    first_hop.max(source.send_time(bytes).unwrap_or_default()) * 2 + silence(source)
}

fn is_much_slower(source: &Link, follower: &Link) -> bool {
    let factor = if source.is_distant() { MUCH_SLOWER } else { MUCH_SLOWER_NEARBY };
    let rates = source.rate(Direction::Send).zip(follower.rate(Direction::Send));
    rates.is_some_and(|(source, follower)| source.saturating_mul(factor) < follower)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 4 << 20;
    const NOW: Instant = Instant::from_micros(100_000_000);

    fn id(name: &str) -> NodeId {
        name.parse().unwrap()
    }

    /// A member at this round trip, to which so many bytes a second were measured.
    fn target(name: &str, millis: u64, rate: Option<u64>) -> Target {
        let mut link = Link::default();
        link.handle_ping(NOW, Duration::from_millis(millis));
        if let Some(rate) = rate {
            let meter = &mut link.half_mut(Direction::Send).meter;
            meter.begin(NOW);
            meter.add(NOW + Duration::from_secs(1), rate);
        }
        Target {
            node: id(name),
            link,
            is_relayed: false,
            is_on_same_machine: false,
            responsiveness: Responsiveness::Prompt,
        }
    }

    fn homes() -> [Target; 2] {
        [target("b", 40, None), target("c", 40, None)]
    }

    fn source(targets: &[Target]) -> Option<NodeId> {
        ForwardingState::default().plan(NOW, CHUNK, targets).map(|chain| chain.source)
    }

    #[test]
    fn distant_owners_take_turns_as_the_source_and_a_near_one_gets_its_copy_directly() {
        let [mut b, c] = homes();
        let plan = |b| ForwardingState::default().plan(NOW, CHUNK, &[target("a", 1, None), b, c]);
        assert_eq!(plan(b), Some(Chain { source: id("b"), followers: vec![id("c")] }));
        b.link.half_mut(Direction::Send).queued = CHUNK;
        assert_eq!(plan(b), Some(Chain { source: id("c"), followers: vec![id("b")] }));
    }

    #[test]
    fn nothing_is_forwarded_where_the_uplink_is_not_the_bottleneck() {
        assert_eq!(source(&[target("b", 1, None), target("c", 1, None)]), None, "a local network");
        assert_eq!(
            source(&["b", "c"].map(|name| target(name, 100, Some(50_000_000)))),
            None,
            "long and wide"
        );
        assert_eq!(ForwardingState::default().plan(NOW, MIN_BYTES - 1, &homes()), None, "a small chunk");
        assert_eq!(source(&homes()[..1]), None, "one copy");
        assert!(may_gain(4 << 20, 3 << 20) && !may_gain(4 << 20, 2 << 20), "a chunk that compresses well");
    }

    /// A member in the local network, to which a chunk is on its way at so many MB/s.
    fn busy(name: &str, megabytes: u64) -> Target {
        let mut target = target(name, 1, Some(megabytes * 1_000_000));
        target.link.half_mut(Direction::Send).queued = CHUNK;
        target
    }

    #[test]
    fn local_owners_form_a_chain_only_while_chunks_queue_for_a_full_link() {
        let gigabit = [busy("b", 57), busy("c", 57)];
        assert_eq!(source(&gigabit), Some(id("b")));
        assert_eq!(source(&[busy("b", 57), busy("c", 110)]), Some(id("c")), "the source stays the same");
        assert_eq!(source(&["b", "c"].map(|name| target(name, 1, Some(57_000_000)))), None, "one photo");
        assert_eq!(source(&[busy("b", 400), busy("c", 400)]), None, "ten gigabits");
        assert_eq!(source(&gigabit.map(|target| Target { is_on_same_machine: true, ..target })), None);
    }

    #[test]
    fn a_local_owner_never_waits_for_a_slow_or_distant_source() {
        let c = busy("c", 57);
        assert_eq!(source(&[busy("b", 11), c]), Some(id("c")));
        assert_eq!(source(&[Target { responsiveness: Responsiveness::Lagging, ..busy("b", 57) }, c]), None);
        assert_eq!(source(&[target("b", 40, Some(30_000_000)), c]), None);
    }

    #[test]
    fn the_source_is_the_directly_connected_or_the_much_faster_member() {
        let [b, c] = homes();
        assert_eq!(source(&[Target { is_relayed: true, ..b }, c]), Some(id("c")));
        assert_eq!(
            source(&[target("b", 40, Some(100_000)), target("c", 40, Some(2_000_000))]),
            Some(id("c"))
        );
    }

    #[test]
    fn a_pair_that_failed_is_suspended_for_a_while_in_that_direction() {
        let mut forwarding = ForwardingState::default();
        forwarding.handle_failure(NOW, id("b"), id("c"));
        assert_eq!(forwarding.plan(NOW, CHUNK, &homes()).map(|chain| chain.source), Some(id("c")));
        forwarding.handle_failure(NOW, id("c"), id("b"));
        assert!(forwarding.plan(NOW, CHUNK, &homes()).is_none() && !forwarding.is_working(NOW));
        let later = NOW + SUSPENDED_FOR;
        assert!(forwarding.plan(later, CHUNK, &homes()).is_some() && forwarding.is_working(later));
    }

    #[test]
    fn a_follower_bypasses_a_source_that_is_silent_or_much_slower() {
        let (mut b, c) = (target("b", 40, Some(1_000_000)).link, target("c", 40, Some(2_000_000)).link);
        let later = NOW + silence(&b);
        assert!(!should_bypass(NOW, NOW, &b, &c) && should_bypass(later, NOW, &b, &c));
        b.half_mut(Direction::Send).moved = Some(later);
        assert!(!should_bypass(later, NOW, &b, &c));
        assert!(should_bypass(NOW, NOW, &target("b", 40, Some(100_000)).link, &c));
    }

    #[test]
    fn a_follower_has_twice_the_time_of_the_first_hop_even_if_no_byte_was_sent() {
        let link = target("b", 40, Some(1 << 20)).link;
        let seconds = |first| (patience(CHUNK, Duration::from_secs(first), &link) - silence(&link)).as_secs();
        assert_eq!([0, 10].map(seconds), [8, 20]);
    }
}
