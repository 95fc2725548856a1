use kepler_testkit::effort::full_or;
use kepler_types::planted::{Bug, Bugs};
use proptest::prelude::*;

use super::*;

const LOCAL: usize = 0;

fn node(index: usize) -> NodeId {
    format!("node-{index}").parse().unwrap()
}

fn nodes(indexes: impl IntoIterator<Item = usize>) -> Vec<NodeId> {
    indexes.into_iter().map(node).collect()
}

fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1000)
}

/// Three replicas wanted, preference list and owners as given.
fn place(durability: Durability, preference: &[usize], owners: &[usize]) -> Placement {
    let config = Config::new(durability, 3);
    Placement::new(at(0), config, nodes(preference.to_vec()), nodes(owners.to_vec()), node(LOCAL))
}

fn sent(placement: &mut Placement) -> Vec<NodeId> {
    std::iter::from_fn(|| placement.poll_transmit()).collect()
}

fn done(acked: &[usize], owed: &[usize]) -> Option<Outcome> {
    Some(Outcome::Done { acked: nodes(acked.to_vec()), owed: nodes(owed.to_vec()) })
}

fn failed(answered: usize, needed: usize) -> Option<Outcome> {
    Some(Outcome::Failed { answered, needed })
}

#[test]
fn every_owner_is_tried_in_parallel_and_all_acks_end_it_at_once() {
    let mut p = place(Durability::Quorum, &[2, 0, 1, 3, 4], &[2, 0, 1]);
    assert_eq!(sent(&mut p), nodes([2, 0, 1]));
    p.handle_ack(at(1), node(0));
    p.handle_ack(at(2), node(1));
    assert_eq!(p.outcome(), None, "the third owner is still expected");
    p.handle_ack(at(3), node(2));
    assert_eq!(p.outcome().cloned(), done(&[0, 1, 2], &[]));
    assert_eq!(p.poll_timeout(), None);
}

#[test]
fn a_straggler_is_waited_for_half_a_second_and_no_longer() {
    let mut p = place(Durability::Quorum, &[0, 1, 2], &[0, 1, 2]);
    p.handle_ack(at(10), node(0));
    p.handle_ack(at(20), node(1));
    assert_eq!(p.poll_timeout(), Some(at(520)));
    p.handle_timeout(at(519));
    assert_eq!(p.outcome(), None);
    p.handle_timeout(at(520));
    assert_eq!(p.outcome().cloned(), done(&[0, 1], &[2]));
    p.handle_ack(at(600), node(2));
    p.handle_failure(at(600), node(1));
    p.handle_timeout(at(60_000));
    assert_eq!(p.outcome().cloned(), done(&[0, 1], &[2]), "late news is harmless");
}

#[test]
fn a_target_that_fails_is_replaced_by_the_next_one_clockwise_and_owed_the_chunk() {
    let mut p = place(Durability::Quorum, &[0, 1, 2, 3, 4], &[0, 1, 2]);
    sent(&mut p);
    p.handle_failure(at(5), node(1));
    assert_eq!(sent(&mut p), nodes([3]));
    p.handle_failure(at(6), node(3));
    assert_eq!(sent(&mut p), nodes([4]));
    for n in [0, 4, 2] {
        p.handle_ack(at(9), node(n));
    }
    assert_eq!(p.outcome().cloned(), done(&[0, 4, 2], &[1]));
}

#[test]
fn a_slow_target_is_replaced_and_its_late_ack_still_counts() {
    let mut p = place(Durability::Quorum, &[0, 1, 2, 3], &[0, 1, 2]);
    sent(&mut p);
    p.handle_ack(at(1), node(0));
    p.handle_timeout(at(2000));
    assert_eq!(sent(&mut p), nodes([3]), "one of two is replaced, as there is one fallback");
    p.handle_ack(at(2100), node(2));
    assert_eq!(p.outcome(), None);
    p.handle_ack(at(2200), node(1));
    assert_eq!(p.outcome().cloned(), done(&[0, 2, 1], &[]), "three copies are enough");
}

#[test]
fn dead_owners_are_owed_though_nobody_could_ask_them() {
    let mut p = place(Durability::Quorum, &[0, 1], &[0, 7, 1]);
    assert_eq!(sent(&mut p), nodes([0, 1]));
    p.handle_ack(at(1), node(1));
    p.handle_ack(at(1), node(0));
    assert_eq!(p.outcome().cloned(), done(&[1, 0], &[7]));
}

#[test]
fn a_node_cut_off_alone_never_calls_one_copy_a_quorum() {
    let mut p = place(Durability::Quorum, &[0], &[0, 1, 2]);
    p.handle_ack(at(1), node(0));
    assert_eq!(p.outcome().cloned(), failed(1, 2), "at once, with the truth about who answered");
}

#[test]
fn a_first_node_on_its_own_may() {
    let config = Config::new(Durability::Quorum, 1);
    let mut p = Placement::new(at(0), config, [node(0)], [node(0)], node(0));
    p.handle_ack(at(1), node(0));
    assert_eq!(p.outcome().cloned(), done(&[0], &[]));
}

#[test]
fn an_ack_that_is_repeated_counts_once_unless_the_bug_is_planted() {
    for planted in [false, true] {
        let _planted = planted.then(|| Bugs::from([Bug::CountRepeats]).plant());
        let config = Config::new(Durability::Quorum, 3);
        let three = nodes([0, 1, 2]);
        let mut p = Placement::new(at(0), config, three.clone(), three, node(0));
        p.handle_ack(at(1), node(1));
        p.handle_ack(at(2), node(1));
        p.handle_timeout(at(10_000));
        assert_eq!(matches!(p.outcome(), Some(Outcome::Done { .. })), planted);
    }
}

#[test]
fn one_ack_short_is_a_bug_only_where_it_is_planted() {
    for planted in [false, true] {
        let _planted = planted.then(|| Bugs::from([Bug::AckOneShort]).plant());
        let config = Config::new(Durability::Quorum, 3);
        let three = nodes([0, 1, 2]);
        let mut p = Placement::new(at(0), config, three.clone(), three, node(0));
        p.handle_ack(at(1), node(1));
        p.handle_timeout(at(600));
        assert_eq!(matches!(p.outcome(), Some(Outcome::Done { .. })), planted);
    }
}

#[test]
fn acks_of_nodes_never_asked_count_for_nothing() {
    let mut p = place(Durability::Quorum, &[0, 1, 2, 3], &[0, 1, 2]);
    p.handle_ack(at(1), node(3));
    p.handle_ack(at(1), node(9));
    p.handle_failure(at(1), node(9));
    assert!(p.acked.is_empty());
}

#[test]
fn fast_is_done_with_the_local_copy_and_owes_the_rest() {
    let mut p = place(Durability::Fast, &[1, 2, 3, 0], &[1, 2, 3]);
    assert_eq!(sent(&mut p), nodes([0]));
    p.handle_ack(at(1), node(0));
    assert_eq!(p.outcome().cloned(), done(&[0], &[1, 2, 3]));

    let mut p = place(Durability::Fast, &[], &[0, 1, 2]);
    p.handle_ack(at(1), node(0));
    assert_eq!(p.outcome().cloned(), done(&[0], &[1, 2]));
}

#[test]
fn all_needs_every_owner_and_takes_no_substitute() {
    let mut p = place(Durability::All, &[0, 1, 2, 3], &[0, 1, 2]);
    assert_eq!(sent(&mut p), nodes([0, 1, 2]));
    p.handle_ack(at(1), node(0));
    p.handle_ack(at(1), node(1));
    p.handle_timeout(at(9_999));
    assert!(p.outcome().is_none() && sent(&mut p).is_empty());
    let mut late = p.clone();
    p.handle_ack(at(9_999), node(2));
    assert_eq!(p.outcome().cloned(), done(&[0, 1, 2], &[]));
    late.handle_timeout(at(10_000));
    assert_eq!(late.outcome().cloned(), failed(2, 3));
}

#[test]
fn a_node_that_failed_is_tried_again_where_no_other_is_left() {
    let mut p = place(Durability::Quorum, &[0, 1], &[0, 1, 2]);
    sent(&mut p);
    p.handle_ack(at(1), node(0));
    p.handle_failure(at(10), node(1));
    assert_eq!((sent(&mut p), p.poll_timeout()), (vec![], Some(at(260))));
    p.handle_timeout(at(260));
    assert_eq!(sent(&mut p), nodes([1]));
    p.handle_failure(at(270), node(1));
    p.handle_timeout(at(770));
    assert_eq!(sent(&mut p), nodes([1]));
    let mut lucky = p.clone();
    lucky.handle_ack(at(780), node(1));
    assert_eq!(lucky.outcome().cloned(), done(&[0, 1], &[2]));
    p.handle_failure(at(780), node(1));
    assert_eq!(p.outcome().cloned(), failed(1, 2), "long before the deadline");
}

/// Lets time pass, with bytes moving to `moving` every 100 ms, until the placement ends or `to` is reached; when it stopped.
fn transfer(placement: &mut Placement, from: u64, to: u64, moving: &[usize]) -> u64 {
    let ends = |now: &u64| {
        moving.iter().for_each(|n| placement.handle_progress(at(*now), node(*n)));
        placement.handle_timeout(at(*now));
        placement.outcome().is_some()
    };
    (from + 100..=to).step_by(100).find(ends).unwrap_or(to)
}

#[test]
fn transfers_that_move_are_neither_given_up_nor_duplicated() {
    let mut p = place(Durability::Quorum, &[0, 1, 2, 3], &[0, 1, 2]);
    sent(&mut p);
    p.handle_ack(at(5), node(0));
    transfer(&mut p, 0, 60_000, &[1, 2]);
    p.handle_ack(at(60_000), node(1));
    transfer(&mut p, 60_000, 90_000, &[2]);
    assert_eq!((sent(&mut p), p.outcome()), (vec![], None));
    p.handle_ack(at(90_000), node(2));
    assert_eq!(p.outcome().cloned(), done(&[0, 1, 2], &[]));
}

#[test]
fn a_needed_transfer_that_stalls_fails_the_write_although_another_moves() {
    let mut p = place(Durability::All, &[0, 1, 2], &[0, 1, 2]);
    p.handle_ack(at(5), node(0));
    transfer(&mut p, 0, 30_000, &[1, 2]);
    assert_eq!(transfer(&mut p, 30_000, 99_000, &[1]), 40_000);
    assert_eq!(p.outcome().cloned(), failed(1, 3));
}

#[test]
fn a_much_slower_straggler_does_not_set_the_pace() {
    let mut p = place(Durability::Quorum, &[0, 1, 2], &[0, 1, 2]);
    p.handle_ack(at(5), node(0));
    transfer(&mut p, 0, 1000, &[1, 2]);
    p.handle_ack(at(1000), node(1));
    assert_eq!(transfer(&mut p.clone(), 1000, 99_000, &[]), 1500, "it has stopped");
    assert_eq!(transfer(&mut p, 1000, 99_000, &[2]), 3000);
    assert_eq!(p.outcome().cloned(), done(&[0, 1], &[2]));
}

#[test]
fn a_lagging_node_is_waited_for_only_when_it_is_needed() {
    for (durability, outcome) in [(Durability::Quorum, done(&[0, 1], &[2])), (Durability::All, None)] {
        let mut p = place(durability, &[0, 1, 2, 3], &[0, 1, 2]);
        p.handle_lagging(node(2));
        p.handle_ack(at(1), node(0));
        p.handle_ack(at(2), node(1));
        assert_eq!(p.outcome().cloned(), outcome);
    }
}

/// What a node does with the chunk it is sent.
#[derive(Clone, Copy, Debug)]
enum Answer {
    Ack(u64),
    AckTwice(u64, u64),
    Fail(u64),
    FailThenAck(u64, u64),
    Silence,
}

#[derive(Clone, Debug)]
struct Case {
    config: Config,
    preference: Vec<NodeId>,
    owners: Vec<NodeId>,
    /// By node, for its first and for all later attempts.
    answers: Vec<[Answer; 2]>,
}

fn answer() -> impl Strategy<Value = Answer> {
    let soon = || prop_oneof![4 => 0u64..40, 2 => 0u64..3000, 1 => 0u64..12_000];
    prop_oneof![
        5 => soon().prop_map(Answer::Ack),
        1 => (soon(), soon()).prop_map(|(a, b)| Answer::AckTwice(a, b)),
        3 => soon().prop_map(Answer::Fail),
        1 => (soon(), soon()).prop_map(|(a, b)| Answer::FailThenAck(a, b)),
        2 => Just(Answer::Silence),
    ]
}

fn case() -> impl Strategy<Value = Case> {
    let durability =
        prop_oneof![1 => Just(Durability::Fast), 4 => Just(Durability::Quorum), 1 => Just(Durability::All)];
    let order = Just((0..8usize).collect::<Vec<_>>()).prop_shuffle();
    (durability, 1usize..6, order.clone(), 0usize..9, order, prop::collection::vec([answer(), answer()], 8))
        .prop_map(|(durability, wanted, preference, reachable, owners, answers)| Case {
            config: Config::new(durability, wanted),
            preference: nodes(preference.into_iter().take(reachable)),
            owners: nodes(owners.into_iter().take(wanted)),
            answers,
        })
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Sent,
    Acked,
    Failed,
}

/// The event history, from which the model computes the expected result by brute force.
#[derive(Default)]
struct History(Vec<(u64, NodeId, Event)>);

impl History {
    fn of(&self, node: NodeId) -> impl DoubleEndedIterator<Item = (u64, Event)> {
        self.0.iter().filter(move |(_, n, _)| *n == node).map(|(t, _, event)| (*t, *event))
    }

    fn was(&self, node: NodeId, event: Event) -> bool {
        self.of(node).any(|(_, e)| e == event)
    }

    fn acks(&self) -> BTreeSet<NodeId> {
        self.0.iter().filter(|(_, _, e)| *e == Event::Acked).map(|(_, n, _)| *n).collect()
    }

    /// When the set of acknowledgements first had `count` nodes.
    fn reached(&self, count: usize) -> Option<u64> {
        let mut seen = BTreeSet::new();
        self.0.iter().filter(|(_, _, e)| *e == Event::Acked).find_map(|(t, n, _)| {
            seen.insert(*n);
            (seen.len() == count).then_some(*t)
        })
    }

    fn open_since(&self, node: NodeId) -> Option<u64> {
        let last = self.of(node).next_back()?;
        (last.1 == Event::Sent && !self.was(node, Event::Acked)).then_some(last.0)
    }

    /// Copies made or still waited for.
    fn busy(&self, now: u64) -> usize {
        let nodes: BTreeSet<NodeId> = self.0.iter().map(|(_, n, _)| *n).collect();
        let waits = |n: &&NodeId| self.open_since(**n).is_some_and(|since| now < since + 2000);
        self.acks().len() + nodes.iter().filter(waits).count()
    }

    /// The expected result: `None` if the write should continue, and `Some(true)` for success.
    fn verdict(&self, case: &Case, now: u64) -> Option<bool> {
        let quorum = case.config.durability == Durability::Quorum;
        let needed = match case.config.durability {
            Durability::Fast => 1,
            Durability::Quorum => case.config.wanted / 2 + 1,
            Durability::All => case.config.wanted,
        };
        let allowed: Vec<NodeId> = match case.config.durability {
            Durability::Fast => vec![node(LOCAL)],
            Durability::Quorum => case.preference.clone(),
            Durability::All => case.preference.iter().take(case.config.wanted).copied().collect(),
        };
        let acks = self.acks().len();
        let waits = |n: &NodeId| self.open_since(*n).is_some_and(|since| now < since + 2000);
        let may = |n: &NodeId| {
            let failures = self.of(*n).filter(|(_, e)| *e == Event::Failed).count();
            !self.was(*n, Event::Acked)
                && (!self.was(*n, Event::Sent) || self.open_since(*n).is_some() || failures <= 2)
        };
        let nobody_waits = !allowed.iter().any(waits);
        let all_tried = allowed.iter().all(|n| self.was(*n, Event::Sent));
        if let Some(reached) = self.reached(needed) {
            let settled = !quorum || acks >= case.config.wanted || nobody_waits && all_tried;
            return (settled || now >= reached + 500 || now >= 10_000).then_some(true);
        }
        let hopeless = nobody_waits && all_tried && acks + allowed.iter().filter(|n| may(n)).count() < needed;
        (hopeless || now >= 10_000).then_some(false)
    }
}

/// Runs a case; `tick` wakes the placement that often beside its own timeouts.
fn run(case: &Case, tick: Option<u64>) -> Result<(u64, Outcome), TestCaseError> {
    let mut placement =
        Placement::new(at(0), case.config, case.preference.clone(), case.owners.clone(), node(LOCAL));
    let mut history = History::default();
    let mut due: BTreeSet<(u64, u64, NodeId, bool)> = BTreeSet::new();
    let (mut now, mut serial) = (0, 0);
    loop {
        while let Some(target) = placement.poll_transmit() {
            let index: usize = target.as_str()[5..].parse().unwrap();
            let later = usize::from(history.was(target, Event::Sent));
            history.0.push((now, target, Event::Sent));
            let answers = match case.answers[index][later] {
                Answer::Ack(a) => vec![(a, true)],
                Answer::AckTwice(a, b) => vec![(a, true), (b, true)],
                Answer::Fail(a) => vec![(a, false)],
                Answer::FailThenAck(a, b) => vec![(a, false), (a + b, true)],
                Answer::Silence => vec![],
            };
            for (delay, ok) in answers {
                serial += 1;
                due.insert((now + delay, serial, target, ok));
            }
        }
        let expected = history.verdict(case, now);
        let actual = placement.outcome().map(|o| matches!(o, Outcome::Done { .. }));
        prop_assert_eq!(actual, expected, "at {} ms of {:?}, after {:?}", now, case, history.0);
        if let Some(outcome) = placement.outcome() {
            prop_assert!(now <= 10_000);
            match outcome {
                Outcome::Done { acked, owed } => {
                    let distinct: BTreeSet<NodeId> = acked.iter().copied().collect();
                    prop_assert_eq!(distinct.len(), acked.len());
                    prop_assert_eq!(&distinct, &history.acks());
                    prop_assert!(acked.len() >= case.config.needed());
                    let missing: Vec<NodeId> =
                        case.owners.iter().filter(|o| !distinct.contains(o)).copied().collect();
                    prop_assert_eq!(owed, &missing);
                }
                Outcome::Failed { answered, needed } => {
                    prop_assert!(answered < needed);
                    prop_assert_eq!(*answered, history.acks().len());
                }
            }
            return Ok((now, outcome.clone()));
        }
        let busy = history.busy(now) >= case.config.wanted || case.config.durability == Durability::Fast;
        let tried = history.0.iter().filter(|(_, _, e)| *e == Event::Sent).map(|(_, n, _)| n);
        let all_tried = tried.collect::<BTreeSet<_>>().len() >= case.preference.len();
        prop_assert!(
            busy || all_tried || case.config.durability == Durability::All,
            "nobody took over at {} ms of {:?}",
            now,
            case
        );
        let wake = placement.poll_timeout().expect("it is not over").as_micros() / 1000;
        let event = due.first().map_or(u64::MAX, |(t, ..)| *t);
        let next = wake.min(event).min(tick.map_or(u64::MAX, |tick| now + tick));
        prop_assert!(next > now || event == now, "it spins at {} ms of {:?}", now, case);
        if next > now {
            now = next;
            placement.handle_timeout(at(now));
        } else {
            let (_, _, from, ok) = due.pop_first().unwrap();
            if ok {
                placement.handle_ack(at(now), from);
                history.0.push((now, from, Event::Acked));
            } else {
                placement.handle_failure(at(now), from);
                // What was acknowledged, or has failed already, is not undone.
                if history.open_since(from).is_some() {
                    history.0.push((now, from, Event::Failed));
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(full_or(800, 200)))]

    #[test]
    fn placements_end_as_a_brute_force_model_says(case in case()) {
        let lazily = run(&case, None)?;
        // Waking it more often than it asks for changes nothing.
        if case.preference.len() % 4 == 0 {
            prop_assert_eq!(run(&case, Some(1))?, lazily);
        }
    }
}

#[test]
fn a_member_that_is_admitted_but_not_ready_is_tried_where_the_ring_is_too_small() {
    use kepler_types::view::State;
    let [a, b, c]: [NodeId; 3] = ["a", "b", "c"].map(|name| name.parse().unwrap());
    let view = |state| {
        View::new(
            1 << 30,
            [kepler_testkit::samples::member("a", State::Alive), kepler_testkit::samples::member("b", state)],
        )
    };
    assert_eq!(candidates(&view(State::Joining), 7, 2, &[b, a]), [a, b]);
    assert_eq!(candidates(&view(State::Dead), 7, 2, &[b, a]), [a], "the dead are not tried");
    let stranger = View::new(
        1 << 30,
        [
            kepler_testkit::samples::member("a", State::Alive),
            kepler_testkit::samples::member("c", State::Joining),
        ],
    );
    assert_eq!(candidates(&stranger, 7, 2, &[b, a]), [a], "{c} is not on the roster");
}

#[test]
fn who_leaves_is_no_copy_unless_all_leave() {
    use kepler_types::view::State;
    let [a, b]: [NodeId; 2] = ["a", "b"].map(|name| name.parse().unwrap());
    let view = |other| {
        View::new(
            1 << 30,
            [
                kepler_testkit::samples::member("a", State::Leaving),
                kepler_testkit::samples::member("b", other),
            ],
        )
    };
    assert_eq!(candidates(&view(State::Alive), 7, 1, &[a, b]), [b]);
    assert_eq!(candidates(&view(State::Dead), 7, 1, &[a, b]), [], "the only copy would go with it");
    assert_eq!(candidates(&view(State::Leaving), 7, 2, &[a, b]), [a, b]);
}
