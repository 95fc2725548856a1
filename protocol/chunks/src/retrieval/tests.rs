//! Reads against copies and stripes in every state.

use std::sync::LazyLock;

use kepler_types::fitness::Fitness;
use kepler_types::link::Link;
use kepler_types::view::State;

use super::*;
use crate::cluster::tests::{Members, chunk, node};

const SIZE: u64 = 1_000_000;
const NOW: Instant = Instant::ZERO;
const SECOND: Duration = Duration::from_secs(1);

pub(super) const NODES: usize = 14;
pub(super) static CODED: LazyLock<Members> =
    LazyLock::new(|| Members::new(&[State::Alive; NODES], Some(Redundancy::Coded(Scheme::TwoPlusOne))));

/// A link that has just delivered so many Mbit/s.
pub(super) fn measured(megabits: u64) -> Link {
    let mut link = Link::default();
    let half = link.half_mut(Receive);
    half.meter.add(NOW + SECOND, megabits * 125_000);
    half.moved = Some(NOW);
    link
}

fn wanted(part: Option<Range<u64>>) -> ReadTarget {
    ReadTarget { chunk: chunk(), size: SIZE, part, is_background: false }
}

/// The nodes that a read asks before it waits or ends.
fn asks(read: &mut Retrieval, cluster: &Cluster<'_>) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::new();
    while let Step::Ask(_, request) = read.poll(cluster) {
        nodes.insert(request.holder.0);
    }
    nodes
}

/// Shard i on node i.
fn stripe(scheme: Scheme) -> Vec<Holder> {
    scheme.shards().map(|shard| (node(shard.index()), Some(shard))).collect()
}

/// A read by a node that holds nothing.
fn reading(part: Range<u64>, guess: Vec<Holder>) -> Retrieval {
    Retrieval::new(&CODED.seen_by(node(99)), wanted(Some(part)), guess)
}

/// Runs a read until it ends or waits. The nodes hold `held`, but `silent` ones never answer. Each lookup takes the next of
/// `found`, and then finds `held`. Returns the last step, the requests and the number of lookups.
fn run(
    read: &mut Retrieval,
    held: &[Holder],
    silent: &[NodeId],
    found: &[&[Holder]],
) -> (Step, Vec<Request>, usize) {
    let (mut requests, mut lookups) = (Vec::new(), 0);
    loop {
        match read.poll(&CODED.seen_by(node(99))) {
            Step::Ask(number, request) => {
                match request.holder {
                    (node, _) if silent.contains(&node) => read.asked[number].is_late = true,
                    holder if held.contains(&holder) => read.handle_answer(NOW, number, Answer::Delivered),
                    _ => read.handle_answer(NOW, number, Answer::Missing),
                }
                requests.push(request);
            }
            Step::LookUp => {
                read.handle_lookup(found.get(lookups).unwrap_or(&held).to_vec(), true);
                lookups += 1;
            }
            last => return (last, requests, lookups),
        }
    }
}

#[test]
fn healthy_data_comes_from_the_data_shards_without_a_lookup() {
    for scheme in Scheme::ALL {
        let (held, payload) = (stripe(scheme), scheme.payload_bytes(SIZE));
        for part in [0..SIZE, 5..6, payload - 1..payload + 1, payload..payload + 9, SIZE - 1..SIZE] {
            let (last, requests, lookups) = run(&mut reading(part.clone(), held.clone()), &held, &[], &[]);
            let Step::Join(ranges) = last else { panic!("{last:?}") };
            let touched = (part.end - 1) / payload - part.start / payload + 1;
            assert_eq!((requests.len() as u64, lookups), (touched, 0), "{scheme}: {part:?}");
            let mut at = part.start;
            for (number, range) in ranges {
                let first = requests[number].holder.1.unwrap().index() as u64 * payload;
                assert_eq!(first + range.start, at);
                assert_eq!(requests[number].part, (part != (0..SIZE)).then(|| range.clone()));
                at = first + range.end;
            }
            assert_eq!(at, part.end);
        }
    }
}

#[test]
fn any_m_silent_holders_are_read_around() {
    for scheme in Scheme::ALL {
        let held = stripe(scheme);
        for set in (0..1_u32 << scheme.width()).filter(|set| set.count_ones() as usize == scheme.parity()) {
            let silent: Vec<NodeId> = (0..scheme.width()).filter(|at| set >> at & 1 == 1).map(node).collect();
            let (last, requests, lookups) = run(&mut reading(0..SIZE, held.clone()), &held, &silent, &[]);
            assert!(matches!(last, Step::Join(_) | Step::Decode(_)), "{scheme} without {silent:?}: {last:?}");
            assert!(requests.len() <= scheme.width() && lookups == 0, "a shard was fetched twice");
        }
    }
}

#[test]
fn a_slow_holder_is_used_if_the_chunk_needs_it() {
    let held = stripe(Scheme::TwoPlusOne)[1..].to_vec();
    let mut read = reading(0..10, held.clone());
    let (last, requests, _) = run(&mut read, &held, &[node(1)], &[]);
    assert_eq!((last, requests.len()), (Step::Wait, 2));
    read.handle_answer(NOW, 0, Answer::Delivered);
    assert_eq!(run(&mut read, &held, &[], &[]).0, Step::Decode(vec![0, 1]));
}

#[test]
fn a_wrong_guess_costs_one_lookup_and_no_decoding() {
    let guess = stripe(Scheme::FourPlusTwo);
    let shifted: Vec<Holder> = guess.iter().zip(1..).map(|((_, shard), at)| (node(at), *shard)).collect();
    for held in [shifted, stripe(Scheme::TwoPlusOne), vec![(node(7), None)]] {
        let (last, _, lookups) = run(&mut reading(0..SIZE, guess.clone()), &held, &[], &[]);
        assert!(matches!(last, Step::Join(_)) && lookups == 1, "{held:?}: {last:?} after {lookups} lookups");
    }
}

#[test]
fn a_chunk_that_is_converted_during_the_read_is_found() {
    let (copies, shards) = ([(node(0), None), (node(1), None)], stripe(Scheme::TwoPlusOne));
    for found in [&[&copies[..]][..], &[&[]], &[&copies, &shards[..1]]] {
        let (last, ..) = run(&mut reading(0..SIZE, copies.to_vec()), &shards, &[], found);
        assert!(matches!(last, Step::Join(_)), "{found:?}: {last:?}");
    }
}

#[test]
fn equal_shards_and_shards_of_two_schemes_do_not_add_up() {
    let first = Scheme::TwoPlusOne.shard(0);
    let held = [(node(0), first), (node(1), first), (node(2), Scheme::FourPlusTwo.shard(1))];
    assert!(!is_readable(&held) && lacks_shards(&held));
    let (last, _, lookups) = run(&mut reading(0..SIZE, held.to_vec()), &held, &[], &[]);
    assert_eq!((last, lookups), (Step::GiveUp, 2));
}

#[test]
fn repair_decodes_from_local_shards_first() {
    let (cluster, wanted) = (CODED.seen_by(node(2)), ReadTarget { is_background: true, ..wanted(None) });
    let mut read = Retrieval::new(&cluster, wanted, stripe(Scheme::TwoPlusOne));
    assert_eq!((asks(&mut read, &cluster), read.poll_timeout()), ([2, 0].map(node).into(), None));
}

#[test]
fn pieces_are_chosen_by_the_speed_of_their_links() {
    let (shards, copies) = (stripe(Scheme::TwoPlusOne), [0, 1, 2].map(|at| (node(at), None)).to_vec());
    for (why, held, me, megabits, part, expected) in [
        ("parity replaces a slow data shard", &shards, 0, [20, 2, 20], 0..SIZE, &[0, 2][..]),
        ("also on a node without a shard", &shards, 9, [2, 20, 20], 0..SIZE, &[1, 2]),
        ("local parity saves the slower transfer", &shards, 2, [19, 20, 20], 0..SIZE, &[1, 2]),
        ("a small difference is not decoded", &shards, 0, [900, 500, 900], 0..SIZE, &[0, 1]),
        ("a short range moves only its bytes", &shards, 2, [2, 900, 900], 0..4_096, &[0]),
        ("an unmeasured link is tried", &shards, 0, [900, 0, 900], 0..SIZE, &[0, 1]),
        ("the fastest copy", &copies, 9, [2, 20, 5], 0..SIZE, &[1]),
        ("the local copy", &copies, 2, [900, 900, 2], 0..SIZE, &[2]),
    ] {
        let link = |peer| measured(megabits[(0..3).position(|at| node(at) == peer).unwrap()]);
        let cluster = Cluster { link: &link, ..CODED.seen_by(node(me)) };
        let mut read = Retrieval::new(&cluster, wanted(Some(part)), held.clone());
        assert_eq!(asks(&mut read, &cluster), expected.iter().copied().map(node).collect(), "{why}");
    }
}

#[test]
fn silent_members_are_asked_one_after_another_and_then_given_up() {
    let members = Members::new(&[State::Alive; 5], None);
    let mut cluster = members.seen_by(node(0));
    let mut read = Retrieval::new(&cluster, wanted(None), Vec::new());
    assert_eq!(asks(&mut read, &cluster), [node(0)].into());
    read.handle_answer(NOW, 0, Answer::Missing);
    for expected in [1, 1, 1, 1, 0] {
        assert_eq!((asks(&mut read, &cluster).len(), read.poll(&cluster)), (expected, Step::Wait));
        cluster.now = read.poll_timeout().unwrap() + SECOND;
        read.handle_timeout(&cluster);
    }
    assert_eq!((read.poll(&cluster), read.is_nowhere(&cluster)), (Step::GiveUp, false));
}

#[test]
fn a_copy_is_found_on_any_member_and_is_nowhere_only_if_all_say_so() {
    for redundancy in [None, Some(Redundancy::Copies), Some(Redundancy::Coded(Scheme::TwoPlusOne))] {
        let members = Members::new(&[State::Alive; 5], redundancy);
        let ring = members.view.ring().preference(chunk().key(), 3);
        let cluster = members.seen_by(ring[0]);
        for last in [Answer::Delivered, Answer::Missing, Answer::Damaged, Answer::Failed] {
            let mut read = Retrieval::new(&cluster, wanted(None), Vec::new());
            let is_found = loop {
                match read.poll(&cluster) {
                    Step::Ask(at, request) if request.holder.0 == ring[4] => {
                        read.handle_answer(NOW, at, last)
                    }
                    Step::Ask(at, _) => read.handle_answer(NOW, at, Answer::Missing),
                    Step::LookUp if redundancy.is_some() => read.handle_lookup(Vec::new(), true),
                    step => break matches!(step, Step::Take(_)),
                }
            };
            assert_eq!(
                (is_found, read.is_nowhere(&cluster)),
                (last == Answer::Delivered, last == Answer::Missing)
            );
            let is_owed = is_found && redundancy.and_then(Redundancy::scheme).is_none();
            assert_eq!(read.owed(&cluster, SIZE), ring[..if is_owed { 3 } else { 0 }]);
        }
    }
}

#[test]
fn a_shard_that_spoils_the_decoding_is_left_out() {
    let scheme = Scheme::FourPlusTwo;
    let held = stripe(scheme);
    for wrong in [vec![0], vec![3], vec![0, 1, 2]] {
        let (mut read, mut asked) =
            (Retrieval::new(&CODED.seen_by(node(99)), wanted(None), held.clone()), Vec::new());
        let is_read = loop {
            let (last, requests, _) = run(&mut read, &held, &[], &[]);
            asked.extend(requests);
            let Step::Decode(used) = last else { break false };
            if used.iter().all(|number| !wrong.contains(&asked[*number].holder.1.unwrap().index())) {
                break true;
            }
            read.handle_undecodable(scheme);
        };
        assert_eq!(is_read, wrong.len() == 1, "{wrong:?}");
    }
}

#[test]
fn a_sick_holder_and_a_late_own_disk_are_asked_only_if_no_other_holder_is_left() {
    let members = Members::new(&[State::Alive; 3], None).sick(1, Fitness::HungDisk);
    let cluster = members.seen_by(node(0));
    for (holders, avoids_own_disk, expected) in
        [(&[1, 0, 2][..], false, 0), (&[1, 0, 2], true, 2), (&[0], true, 0), (&[1], false, 1)]
    {
        let holders = holders.iter().map(|index| (node(*index), None)).collect();
        let mut read = Retrieval::new(&cluster, wanted(None), holders);
        if avoids_own_disk {
            read.avoid_own_disk();
        }
        assert_eq!(asks(&mut read, &cluster), [node(expected)].into());
    }
}
