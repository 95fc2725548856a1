//! Tests of the replicator's private parts. The crate's test program `replicator` runs whole clusters.

mod wire;

use kepler_types::chunk::{ChunkId, Codec};

use super::holding::{Prefix, Summary};
use super::message::{Answer, Compare, Range};
use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn chunk(number: u64) -> ChunkId {
    ChunkId::of(Codec::Raw, &number.to_be_bytes())
}

/// The refill must not delay a peer, which learns from the reply what this node lacks.
#[test]
fn who_takes_up_a_full_list_answers_peers_by_what_it_counted_last() {
    let peer = "peer".parse().unwrap();
    let mut rounds = Rounds::new(Instant::ZERO, 600 * SECOND, Limits::default().listed_at_once);
    assert!(rounds.begin(Instant::ZERO, 1));
    rounds.end(Instant::ZERO, 1, false, std::iter::empty());
    let mut theirs = Summary::default();
    theirs.add(&chunk(1), 0);
    let range = Range { prefix: Prefix::ROOT, fingerprint: theirs.fingerprint(Prefix::ROOT) };
    let (later, compare) = (Instant::ZERO + 400 * SECOND, Compare { ranges: vec![range] });
    rounds.held = true;
    assert_eq!(rounds.compare(later, 1, &peer, &compare), Answer::Differ(vec![Prefix::ROOT]));
    rounds.held = false;
    assert_eq!(rounds.compare(later, 1, &peer, &compare), Answer::Later, "it counts anew");
}

/// Against a count from before the repair, every range would differ, and the peer would read its whole disk.
#[test]
fn a_node_that_was_sent_chunks_counts_again_before_it_compares() {
    let peer = "peer".parse().unwrap();
    let mut rounds = Rounds::new(Instant::ZERO, 600 * SECOND, Limits::default().listed_at_once);
    let mut theirs = Summary::default();
    theirs.add(&chunk(1), 0);
    let range = Range { prefix: Prefix::ROOT, fingerprint: theirs.fingerprint(Prefix::ROOT) };
    let compare = Compare { ranges: vec![range] };
    let differs = Answer::Differ(vec![Prefix::ROOT]);
    let at = |seconds: u32| Instant::ZERO + seconds * SECOND;
    let count = |rounds: &mut Rounds, now| {
        assert!(rounds.begin(now, 1));
        rounds.end(now, 1, false, std::iter::empty());
    };
    count(&mut rounds, at(0));
    rounds.expects_chunks = true;
    assert_eq!(rounds.compare(at(1), 1, &peer, &compare), differs, "the count is fresh");
    assert_eq!(rounds.compare(at(10), 1, &peer, &compare), Answer::Later);
    count(&mut rounds, at(10));
    assert_eq!(rounds.compare(at(20), 1, &peer, &compare), differs, "nothing was sent since");
}

/// An owner that lost the last replica reports the chunk for as long as it stays lost.
#[test]
fn a_chunk_that_nobody_has_is_missing_until_it_is_here_or_nothing_refers_to_it() {
    let mut fetches = Fetches::default();
    let (lost, mut now) = (chunk(1), Instant::ZERO);
    fetches.want(now, lost);
    for _ in 0..20 {
        now = fetches.poll_timeout().expect("it is tried on and on");
        assert_eq!(fetches.next(now), Some(lost));
        fetches.fetched(now, lost, false);
        // A pass finds it lacking.
        fetches.want(now, lost);
        fetches.end_of_pass();
    }
    assert_eq!((fetches.needed_chunks(true), fetches.needed_chunks(false)), ([lost].into(), [].into()));
    assert!(now.since(Instant::ZERO) < 20 * 64 * SECOND, "and not too seldom");
    fetches.end_of_pass();
    assert_eq!((fetches.needed_chunks(true), fetches.needed_chunks(false)), ([lost].into(), [].into()));
    fetches.end_of_pass();
    assert!(fetches.wanted.is_empty(), "two passes did not find it lacking");

    // The file was deleted just when the disk was lost. The chunk must not be reported as missing for minutes.
    fetches.want(now, lost);
    while fetches.needed_chunks(true).is_empty() {
        now = fetches.poll_timeout().expect("it is tried again");
        assert_eq!(fetches.next(now), Some(lost));
        fetches.fetched(now, lost, false);
    }
    (0..3).for_each(|_| fetches.end_of_pass());
    assert!(fetches.wanted.is_empty(), "it is not tried until it may be forgotten");

    fetches.want(now, lost);
    assert_eq!(fetches.next(now), Some(lost));
    fetches.fetched(now, lost, true);
    assert!(fetches.wanted.is_empty());
}
