use kepler_types::chunk::Codec;

use super::*;
use crate::cluster::tests::{Members, node};
use crate::coding::MIN_CODED_BYTES;

const SCHEME: Scheme = Scheme::FourPlusTwo;
const NOW: Instant = Instant::ZERO;
const SHARD_BYTES: u64 = 2 << 20;
const TICK: Duration = Duration::from_millis(50);

/// A write in a cluster of six at 4+2, of which `alive` are on the ring. The writer is no owner.
fn begin(codec: Codec, size: u64, durability: Durability, alive: usize) -> Option<Placement> {
    let states: Vec<State> = (0..6).map(|at| if at < alive { State::Alive } else { State::Dead }).collect();
    let Members { roster, view } = Members::new(&states, Some(Redundancy::Coded(SCHEME)));
    Placement::new(NOW, node(99), ChunkId::of(codec, b"a"), size, durability, &roster, &view)
}

/// A placement whose owners have answered from a word each: a digit is the shard held, `.` none, and `?` a failure.
/// Returns the shards that it then sends.
fn referred(durability: Durability, answers: &str) -> (Placement, Vec<(NodeId, usize)>) {
    let mut placement = begin(Codec::Raw, MIN_CODED_BYTES, durability, answers.len()).unwrap();
    let asked: Vec<_> = std::iter::from_fn(|| placement.poll_transmit()).collect();
    for ((owner, transmit), answer) in asked.into_iter().zip(answers.chars()) {
        assert_eq!((transmit, placement.outcome()), (Transmit::Refer, None));
        let shard = answer.to_digit(10).and_then(|index| SCHEME.shard(index as usize));
        match answer {
            '?' => placement.handle_failure(NOW, owner),
            _ => placement.handle_referred(NOW, owner, shard.as_slice()),
        }
    }
    let sent = std::iter::from_fn(|| placement.poll_transmit()).map(|(owner, transmit)| match transmit {
        Transmit::Shard(shard) => (owner, shard.index()),
        Transmit::Refer => panic!("{owner} is asked twice"),
    });
    let sent = sent.collect();
    (placement, sent)
}

#[test]
fn manifests_small_chunks_fast_writes_and_writes_with_too_few_nodes_are_copies() {
    assert!(begin(Codec::Raw, MIN_CODED_BYTES, Durability::Quorum, 5).is_some());
    assert!(begin(Codec::DagPb, MIN_CODED_BYTES, Durability::Quorum, 6).is_none());
    assert!(begin(Codec::Raw, MIN_CODED_BYTES - 1, Durability::Quorum, 6).is_none());
    assert!(begin(Codec::Raw, MIN_CODED_BYTES, Durability::Fast, 6).is_none());
    assert!(begin(Codec::Raw, MIN_CODED_BYTES, Durability::Quorum, 4).is_none());
}

#[test]
fn a_hit_needs_one_more_distinct_shard_than_decoding_and_otherwise_the_missing_ones_are_sent() {
    let (quorum, all) = (Durability::Quorum, Durability::All);
    for (durability, answers, expected) in [
        (quorum, "......", "sends [0, 1, 2, 3, 4, 5]"),
        (quorum, "543210", "hit on 6"),
        (quorum, "01234?", "hit on 5"),
        (quorum, "01234", "hit on 5"),
        (quorum, "0123..", "sends [4, 5]"),
        (quorum, "012333", "sends [4, 5]"),
        (quorum, "0123.?", "copies"),
        (quorum, "01233?", "copies"),
        (quorum, ".....", "copies"),
        (all, "01234.", "sends [5]"),
        (all, "01234?", "copies"),
    ] {
        let (placement, sent) = referred(durability, answers);
        let found = match placement.outcome() {
            None => format!("sends {:?}", sent.iter().map(|(_, index)| index).collect::<Vec<_>>()),
            Some(Outcome::Coded(holders)) => format!("hit on {}", holders.len()),
            Some(Outcome::Copies) => "copies".into(),
        };
        assert_eq!(found, expected, "{answers} at {durability:?}");
    }
}

#[test]
fn a_write_is_coded_only_once_every_owner_has_acknowledged_its_shard() {
    let (mut placement, sent) = referred(Durability::Quorum, "......");
    let (last, _) = sent[5];
    for (owner, _) in sent[..5].iter().chain(&sent[..5]) {
        placement.handle_ack(NOW, *owner);
    }
    placement.handle_referred(NOW, last, &[]);
    assert_eq!(placement.outcome(), None, "repeated answers count for nothing");
    let mut refused = placement.clone();
    refused.handle_failure(NOW, last);
    refused.handle_ack(NOW, last);
    assert_eq!(refused.outcome(), Some(&Outcome::Copies));
    placement.handle_ack(NOW, last);
    assert_eq!(placement.outcome(), Some(&Outcome::Coded(sent.iter().map(|(owner, _)| *owner).collect())));
    assert_eq!(placement.poll_timeout(), None);
}

/// A write at 2+1 from n0, which is an owner like n1 and n2. Gossip sees n2 in the given state.
fn at_home(now: Instant, state: State) -> Placement {
    let members = [("n0", State::Alive), ("n1", State::Alive), ("n2", state)];
    let view = View::new(1 << 30, members.map(|(id, state)| kepler_testkit::samples::member(id, state)));
    let chunk = ChunkId::of(Codec::Raw, b"a");
    let roster = Members::new(&[State::Alive; 3], Some(Redundancy::Coded(Scheme::TwoPlusOne))).roster;
    Placement::new(now, node(0), chunk, MIN_CODED_BYTES, Durability::Quorum, &roster, &view).unwrap()
}

fn link(round_trip_ms: u64) -> Link {
    let mut link = Link::default();
    link.handle_ping(NOW, Duration::from_millis(round_trip_ms));
    link
}

/// These owners answer that they hold no shard.
fn hold_nothing(placement: &mut Placement, now: Instant, owners: &[usize]) {
    owners.iter().for_each(|owner| placement.handle_referred(now, node(*owner), &[]));
}

#[test]
fn a_slow_owner_is_waited_for_and_a_stalled_one_is_not() {
    for (round_trip_ms, patience) in [(1, STALL), (40, LONG_STALL), (300, LONG_STALL)] {
        let (mut placement, sent) = referred(Durability::All, "01234.");
        let (mut now, mut link) = (NOW, link(round_trip_ms));
        for _ in 0..100 {
            link.half_mut(Direction::Send).moved = Some(now);
            now += patience - TICK;
            placement.handle_link(sent[0].0, &link);
            placement.handle_timeout(now);
        }
        assert_eq!((placement.outcome(), placement.poll_timeout()), (None, Some(now + TICK)));
        placement.handle_timeout(now + TICK);
        assert_eq!(placement.outcome(), Some(&Outcome::Copies));
    }
}

#[test]
fn the_local_disk_is_waited_for_from_when_the_shard_is_encoded_and_is_no_straggler() {
    let (mut placement, encoded) = (at_home(NOW, State::Alive), NOW + 10 * STALL);
    hold_nothing(&mut placement, NOW, &[0, 1, 2]);
    (0..3).for_each(|owner| placement.handle_progress(encoded, node(owner)));
    (1..3).for_each(|owner| placement.handle_ack(encoded, node(owner)));
    assert_eq!(placement.poll_timeout(), Some(encoded + LONG_STALL));
    placement.handle_timeout(encoded + LONG_STALL);
    assert_eq!((placement.outcome(), placement.stragglers()), (Some(&Outcome::Copies), &[][..]));
    assert_eq!((!placement.stored.is_empty(), placement.progressed()), (true, encoded));
}

#[test]
fn a_suspect_is_asked_with_less_patience_and_gets_its_shard_if_it_answers() {
    let mut placement = at_home(NOW, State::Suspect);
    assert_eq!(std::iter::from_fn(|| placement.poll_transmit()).count(), 3);
    hold_nothing(&mut placement, NOW, &[0, 1]);
    let mut silent = placement.clone();
    silent.handle_timeout(NOW + STALL / 2);
    assert_eq!((silent.outcome(), silent.stragglers()), (Some(&Outcome::Copies), &[][..]));
    hold_nothing(&mut placement, NOW, &[2]);
    assert_eq!(std::iter::from_fn(|| placement.poll_transmit()).count(), 3);
    assert_eq!((placement.outcome(), placement.poll_timeout()), (None, Some(NOW + STALL)));
}

/// Uploads 30 chunks, `depth` at a time, over links to n1 and n2 with these bytes a second. The shards on a link share it
/// evenly. Returns the stragglers of the first chunk that falls back to copies, if one does.
fn upload(rates: [u64; 2], round_trip_ms: u64, depth: usize) -> Option<Vec<NodeId>> {
    let (mut now, mut links, mut chunks) = (NOW, [link(round_trip_ms); 2], 0..30);
    // Each with the bytes that are still to be sent on the two links.
    let mut writes: Vec<(Placement, [u64; 2])> = Vec::new();
    loop {
        while writes.len() < depth && chunks.next().is_some() {
            let mut placement = at_home(now, State::Alive);
            hold_nothing(&mut placement, now, &[0, 1, 2]);
            placement.handle_ack(now, node(0));
            links.iter_mut().for_each(|link| link.half_mut(Direction::Send).meter.begin(now));
            writes.push((placement, [SHARD_BYTES; 2]));
        }
        if writes.is_empty() {
            return None;
        }
        now += TICK;
        for (at, link) in links.iter_mut().enumerate() {
            let sharing = writes.iter().filter(|(_, left)| left[at] > 0).count() as u64;
            link.half_mut(Direction::Send).queued = sharing * SHARD_BYTES;
            for (placement, left) in writes.iter_mut().filter(|(_, left)| left[at] > 0) {
                let bytes = left[at].min(rates[at] * TICK.as_millis() as u64 / 1000 / sharing);
                let half = link.half_mut(Direction::Send);
                half.meter.add(now, bytes);
                half.moved = Some(now);
                left[at] -= bytes;
                if left[at] == 0 {
                    half.meter.end();
                    placement.handle_ack(now, node(at + 1));
                }
            }
            writes.iter_mut().for_each(|(placement, _)| placement.handle_link(node(at + 1), link));
        }
        for (placement, _) in &mut writes {
            placement.handle_timeout(now);
            if placement.outcome() == Some(&Outcome::Copies) {
                return Some(placement.stragglers().to_vec());
            }
        }
        writes.retain(|(placement, _)| placement.outcome().is_none());
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn an_owner_that_is_a_few_times_slower_sets_the_pace_and_a_far_slower_one_does_not() {
        for depth in [1, 3, 5, 12] {
            for rates in
                [[125_000, 125_000], [1_500_000, 1_000_000], [2_000_000, 500_000], [2_000_000, 250_000]]
            {
                assert_eq!(upload(rates, 40, depth), None, "{rates:?}, {depth} at a time");
            }
            assert_eq!(upload([2_000_000, 50_000], 40, depth), Some(vec![node(2)]), "{depth} at a time");
            assert_eq!(upload([500_000, 100_000_000], 1, depth), Some(vec![node(1)]), "{depth} at a time");
        }
    }
}
