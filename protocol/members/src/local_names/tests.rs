use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use kepler_types::fitness::Grade;
use kepler_types::time::Instant;
use kepler_types::view::State;

use super::search::{ADDRESSES_OF_A_NAME, NAMES_AT_ONCE};
use super::*;

const HOME: HomeAddress = HomeAddress { ip: ip(1), netmask: Ipv4Addr::new(255, 255, 255, 0) };

const fn ip(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 1, number)
}

const fn at(seconds: u64) -> Instant {
    Instant::from_micros(seconds * 1_000_000)
}

fn id(number: u8) -> NodeId {
    format!("n{number}").parse().unwrap()
}

fn candidate(number: u8) -> Candidate {
    Candidate {
        id: id(number),
        state: State::Alive,
        gateway: SocketAddrV4::new(ip(number), 3000),
        is_direct: true,
        grade: Grade::Fit,
    }
}

fn holder(candidates: &[Candidate]) -> Option<NodeId> {
    Election::hold(HOME, candidates)?.holder
}

#[test]
fn names_stay_the_same_in_every_release() {
    let cluster = ClusterId([0x3f; 16]);
    assert_eq!(cluster.local_name(), "kepler-3f3f.local");
    assert_eq!(member_name(cluster, id(1)), "kepler-07bd52bb728d4aad.local");
    assert_ne!(member_name(cluster, id(1)), member_name(ClusterId([1; 16]), id(1)));
}

#[test]
fn the_first_ready_neighbour_with_the_usual_port_holds_the_name() {
    let first = candidate(1);
    assert_eq!(holder(&[candidate(2), first]), Some(id(1)));
    for unfit in [
        Candidate { state: State::Suspect, ..first },
        Candidate { state: State::Dead, ..first },
        Candidate { state: State::Joining, ..first },
        Candidate { state: State::Leaving, ..first },
        Candidate { is_direct: false, ..first },
        Candidate { gateway: "192.168.2.1:3000".parse().unwrap(), ..first },
        Candidate { gateway: SocketAddrV4::new(ip(1), 80), ..first },
    ] {
        assert_eq!(holder(&[unfit, candidate(2)]), Some(id(2)), "{unfit:?}");
    }
    assert_eq!(holder(&[Candidate { state: State::Joining, ..first }]), Some(id(1)));
}

#[test]
fn the_port_stays_while_its_members_are_off() {
    let off = |number| Candidate {
        state: State::Dead,
        gateway: SocketAddrV4::new(ip(number), 80),
        ..candidate(number)
    };
    assert_eq!(
        Election::hold(HOME, &[candidate(1), off(2), off(3)]),
        Some(Election { port: 80, holder: None })
    );
}

#[test]
fn a_holder_waits_before_each_claim_and_yields_at_once() {
    let both = [candidate(1), candidate(2)];
    let mut tenure = HolderTenure::default();
    assert_eq!([0, 1, 2].map(|now| tenure.handle_election(at(now), true, &both)), [false, false, true]);
    assert!(!tenure.handle_election(at(3), false, &both));
    assert_eq!([4, 6].map(|now| tenure.handle_election(at(now), true, &both)), [false, true]);
    tenure.handle_conflict(at(10));
    assert_eq!([13, 14].map(|now| tenure.handle_election(at(now), true, &both)), [false, true]);
    tenure.handle_conflict(at(20));
    assert!(!tenure.handle_election(at(23), true, &both));
    assert!(tenure.handle_election(at(23), true, &both[..1]), "the rival is gone");
}

#[test]
fn a_member_withdraws_only_for_a_fitter_neighbour_that_can_take_over() {
    use Grade::{Fit, Slow, Unfit};
    let next = candidate(2);
    for (grade, neighbour, is_withdrawn) in [
        (Fit, next, false),
        (Slow, next, true),
        (Unfit, Candidate { grade: Slow, ..next }, true),
        (Slow, Candidate { grade: Unfit, ..next }, false),
        (Unfit, Candidate { grade: Unfit, ..next }, false),
        (Unfit, Candidate { state: State::Dead, ..next }, false),
        (Unfit, Candidate { is_direct: false, ..next }, false),
        (Unfit, Candidate { gateway: "192.168.2.1:3000".parse().unwrap(), ..next }, false),
        (Unfit, Candidate { gateway: SocketAddrV4::new(ip(2), 80), ..next }, false),
    ] {
        let own = Candidate { grade, ..candidate(1) };
        let mut offer = NameOffer::default();
        offer.handle_candidates(at(0), HOME, own, &[own, neighbour]);
        assert_eq!(offer.is_withdrawn(), is_withdrawn, "{grade:?} beside {neighbour:?}");
    }
}

#[test]
fn a_member_that_keeps_relapsing_stays_withdrawn_longer_unless_it_is_the_last() {
    let mut offer = NameOffer::default();
    let mut is_withdrawn = |now, grade, others: &[Candidate]| {
        offer.handle_candidates(at(now), HOME, Candidate { grade, ..candidate(1) }, others);
        offer.is_withdrawn()
    };
    let others = [candidate(2)];
    for (fails_at, backoff) in [(0, 0), (100, 120), (300, 240), (10_000, 0), (10_100, 120)] {
        assert!(is_withdrawn(fails_at, Grade::Unfit, &others));
        assert!(backoff == 0 || is_withdrawn(fails_at + backoff - 1, Grade::Fit, &others));
        assert!(!is_withdrawn(fails_at + backoff, Grade::Fit, &others), "after the failure at {fails_at} s");
    }
    assert!(is_withdrawn(11_000, Grade::Unfit, &others));
    assert!(!is_withdrawn(11_001, Grade::Fit, &[]));
    assert!(!is_withdrawn(11_002, Grade::Fit, &others));
}

#[test]
fn only_silent_neighbours_that_are_a_majority_and_time_out_take_the_name_away() {
    let silent = |number| Candidate { state: State::Dead, ..candidate(number) };
    let distant = Candidate { gateway: "192.168.2.1:3000".parse().unwrap(), ..silent(3) };
    for (situation, others, timeouts, hide_majority) in [
        ("a filter", &[silent(2), silent(3)][..], &[2, 3][..], true),
        ("one is off", &[silent(2), silent(3)], &[2], false),
        ("one is heard", &[silent(2), candidate(3)], &[2, 3], false),
        ("one is in another home", &[silent(2), distant], &[2, 3], false),
        ("a cluster of two", &[silent(2)], &[2], false),
    ] {
        let voters = others.iter().map(|other| other.id).chain([id(1)]).collect();
        let mut neighbours = SilentNeighbours::default();
        neighbours.handle_candidates(HOME, &voters, others);
        timeouts.iter().for_each(|number| neighbours.handle_connection(id(*number), true));
        neighbours.handle_candidates(HOME, &voters, others);
        assert_eq!(neighbours.hide_majority(), hide_majority, "{situation}");
        neighbours.handle_candidates(HOME, &voters, &[candidate(2), silent(3)]);
        assert!(!neighbours.hide_majority(), "{situation}");
    }
}

#[test]
fn one_holder_remains_after_any_partitions() {
    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut tenures: [HolderTenure; 4] = Default::default();
        for period in 0..20 {
            let sides = [(); 4].map(|()| rng.u8(..3));
            let mut sides_of_holders = Vec::new();
            for (me, tenure) in tenures.iter_mut().enumerate() {
                let state = |other: u8| {
                    if sides[usize::from(other)] == sides[me] { State::Alive } else { State::Dead }
                };
                let view = [0, 1, 2, 3].map(|other| Candidate { state: state(other), ..candidate(other) });
                let is_elected = holder(&view) == Some(view[me].id);
                tenure.handle_election(at(period * 3), is_elected, &view);
                if tenure.handle_election(at(period * 3 + 2), is_elected, &view) {
                    sides_of_holders.push(sides[me]);
                }
            }
            sides_of_holders.sort_unstable();
            assert_eq!(sides_of_holders, Vec::from_iter(BTreeSet::from(sides)), "seed {seed}");
        }
    }
}

#[test]
fn a_silent_member_is_asked_for_with_backoff() {
    let mut search = MemberSearch::new(HOME);
    let silent = BTreeSet::from([id(2)]);
    let times: Vec<u64> =
        (0..400).filter(|now| !search.handle_silent(at(*now), &silent).is_empty()).collect();
    assert_eq!(times, [0, 2, 6, 14, 30, 62, 126, 246, 366]);
    assert_eq!(search.handle_silent(at(400), &BTreeSet::new()), []);
    assert_eq!(search.handle_silent(at(401), &silent), [id(2)]);
}

#[test]
fn many_silent_members_take_turns() {
    let mut search = MemberSearch::new(HOME);
    let silent: BTreeSet<NodeId> = (0..40).map(id).collect();
    let rounds = [0, 5, 10].map(|now| search.handle_silent(at(now), &silent));
    assert!(rounds.iter().all(|round| round.len() == NAMES_AT_ONCE));
    assert_eq!(BTreeSet::from_iter(rounds.concat()), silent);
}

#[test]
fn only_a_few_answers_from_the_own_subnet_are_probed() {
    let mut search = MemberSearch::new(HOME);
    search.handle_silent(at(0), &BTreeSet::from([id(2)]));
    search.handle_answer(id(2), vec![Ipv4Addr::new(192, 168, 2, 7), ip(7)]);
    search.handle_answer(id(3), vec![ip(8)]);
    assert_eq!(Vec::from_iter(search.addresses()), [(id(2), ip(7))]);
    search.handle_answer(id(2), (2..99).map(ip).collect());
    assert_eq!(search.addresses().count(), ADDRESSES_OF_A_NAME);
}
