use super::*;
use crate::chunk::Codec;
use crate::coding::MIN_CODED_BYTES;
use crate::identity::{ClusterId, DatabaseId};
use crate::roster::{Constants, Entry};
use crate::shard::Redundancy;
use crate::view::{Member, State};

const SCHEME: Scheme = Scheme::FourPlusTwo;
const NOW: Instant = Instant::ZERO;

/// A write in a cluster of six at 4+2, of which `alive` are on the ring.
fn begin(codec: Codec, size: u64, durability: Durability, alive: usize) -> Option<Placement> {
    let ids: Vec<NodeId> = (0..6).map(|at| format!("n{at}").parse().unwrap()).collect();
    let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: 1 };
    let roster = Roster {
        number: 1,
        constants: Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        },
        members: ids.iter().map(|id| (*id, entry.clone())).collect(),
        redundancy: Some(Redundancy::Coded(SCHEME)),
    };
    let view = View::new(1 << 30, ids[..alive].iter().map(|id| Member::sample(id.as_str(), State::Alive)));
    Placement::new(NOW, ChunkId::of(codec, b"a"), size, durability, &roster, &view)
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

#[test]
fn a_slow_owner_is_waited_for_and_a_stalled_one_is_not() {
    let (mut placement, sent) = referred(Durability::All, "01234.");
    let mut now = NOW;
    for _ in 0..100 {
        now += STALL / 2;
        placement.handle_progress(now, sent[0].0);
        placement.handle_timeout(now);
    }
    assert_eq!((placement.outcome(), placement.poll_timeout()), (None, Some(now + STALL)));
    placement.handle_timeout(now + STALL);
    assert_eq!(placement.outcome(), Some(&Outcome::Copies));
}
