//! Writes through `n0` while `n2` is slow, unfit or unreached.

use kepler_types::fitness::Fitness;
use kepler_types::link::Direction;
use kepler_types::shard::Redundancy;
use kepler_types::view::State::{self, Alive, Dead};

use super::*;
use crate::cluster::tests::{Members, chunk, node};

const NOW: Instant = Instant::ZERO;
const SIZE: u64 = 1 << 20;
const GRACE: Duration = Duration::from_millis(500);
const CODED: Option<Redundancy> = Some(Redundancy::Coded(Scheme::TwoPlusOne));

/// How a write went.
#[derive(Debug)]
struct Course {
    result: Result<PlacedChunk, Failure>,
    /// What `n2` was sent.
    requests: Vec<Request>,
    /// What the write learnt of it.
    events: Vec<LinkEvent>,
    waited: Duration,
}

struct Situation {
    members: Members,
    durability: Durability,
    /// The link to `n2`.
    link: Link,
    /// How long `n2` takes to store a piece. The others take no time.
    delay: Duration,
    is_background: bool,
}

impl Situation {
    fn new(states: &[State], redundancy: Option<Redundancy>, fitness: Fitness) -> Self {
        Self {
            members: Members::new(states, redundancy).sick(2, fitness),
            durability: Durability::Quorum,
            link: Link::default(),
            delay: Duration::from_secs(1),
            is_background: false,
        }
    }

    fn write(&self) -> Course {
        let mut fast = Link::default();
        fast.half_mut(Direction::Send).meter.add(NOW + GRACE, 100 * SIZE);
        let link = &|peer| if peer == node(2) { self.link } else { fast };
        let mut cluster = Cluster { link, ..self.members.seen_by(node(0)) };
        let within = (!self.is_background).then_some(PLACEMENT_DEADLINE);
        let terms = Terms { leaf_size: Some(SIZE), durability: self.durability, ack_grace: GRACE, within };
        let mut write = ChunkWrite::new(&cluster, chunk(), terms);
        let mut requests = Vec::new();
        let mut pending = None;
        let result = loop {
            match write.poll(&cluster) {
                Step::Send(sent) => {
                    for (to, request) in sent {
                        requests.extend((to == node(2)).then_some(request));
                        match request {
                            Request::Refer(_) => {
                                write.handle_answer(cluster.now, to, request, Answer::Referred(Vec::new()))
                            }
                            _ if to == node(2) => pending = Some((cluster.now + self.delay, request)),
                            _ => write.handle_answer(cluster.now, to, request, Answer::Stored),
                        }
                    }
                }
                Step::FallBack(_) => pending = None,
                Step::Wait(due) => match pending.take_if(|(at, _)| due.is_none_or(|due| *at <= due)) {
                    Some((at, request)) => {
                        cluster.now = at;
                        write.handle_answer(at, node(2), request, Answer::Stored);
                    }
                    None => {
                        cluster.now = due.unwrap();
                        write.handle_timeout(&cluster);
                    }
                },
                Step::End(result) => break result,
            }
        };
        let events = from_fn(|| write.poll_event()).filter(|(peer, _)| *peer == node(2));
        let events = events.map(|(_, event)| event).collect();
        Course { result, requests, events, waited: cluster.now.since(NOW) }
    }
}

#[test]
fn a_sick_owner_that_is_not_needed_is_not_awaited_and_is_owed_the_chunk() {
    for (redundancy, fitness, gets_copy) in [
        (None, Fitness::SlowDisk, true),
        (None, Fitness::HungDisk, false),
        (CODED, Fitness::SlowLinks, false),
        (CODED, Fitness::HungDisk, false),
    ] {
        let course = Situation::new(&[Alive; 3], redundancy, fitness).write();
        assert_eq!(course.waited, Duration::ZERO, "{course:?}");
        assert_eq!(course.requests, Vec::from_iter(gets_copy.then_some(Request::Store(None))));
        assert_eq!(course.result.unwrap().owed, [node(2)]);
    }
}

#[test]
fn a_sick_owner_that_is_needed_is_used() {
    for redundancy in [None, CODED] {
        for fitness in [Fitness::SlowDisk, Fitness::HungDisk] {
            let for_majority = Situation::new(&[Alive, Dead, Alive], redundancy, fitness);
            let all = Situation::new(&[Alive; 3], redundancy, fitness);
            for situation in [for_majority, Situation { durability: Durability::All, ..all }] {
                let course = situation.write();
                assert!(course.result.is_ok_and(|placed| placed.acked.contains(&node(2))), "{fitness:?}");
            }
        }
    }
}

#[test]
fn conversion_awaits_an_unfit_owner() {
    let situation = Situation::new(&[Alive; 3], CODED, Fitness::HungDisk);
    let course = Situation { is_background: true, ..situation }.write();
    assert_eq!((course.result.unwrap().acked.len(), course.events), (3, Vec::new()));
}

#[test]
fn a_write_that_needs_an_unreached_owner_fails_at_once() {
    for (states, durability) in [(&[Alive, Dead, Alive], Durability::Quorum), (&[Alive; 3], Durability::All)]
    {
        let mut situation = Situation { durability, ..Situation::new(states, None, Fitness::Fit) };
        situation.link.set_unreached(true);
        let course = situation.write();
        assert!(matches!(course.result, Err(Failure::NoQuorum { .. })), "{course:?}");
        assert_eq!(course.waited, Duration::ZERO);
    }
}

#[test]
fn a_timeout_and_a_slow_shard_count_against_the_owner() {
    let events = |redundancy, millis| {
        let situation = Situation::new(&[Alive; 3], redundancy, Fitness::Fit);
        Situation { delay: Duration::from_millis(millis), ..situation }.write().events
    };
    assert_eq!(events(None, 100), []);
    assert_eq!(events(None, 60_000), [LinkEvent::CopyTimedOut]);
    assert_eq!(events(CODED, 100), [LinkEvent::Shard { in_time: true }]);
    assert_eq!(events(CODED, 1_000), [LinkEvent::Shard { in_time: false }]);
}

#[test]
fn a_late_shard_leaves_its_owner_out_and_late_copies_do_not() {
    let mut situation = Situation::new(&[Alive; 3], CODED, Fitness::Fit);
    (0..3).for_each(|round| situation.link.handle_copy(NOW + 2 * GRACE * round, false));
    assert!(situation.link.is_lagging(NOW) && situation.write().result.unwrap().scheme.is_some());
    situation.link.handle_late_shard(NOW);
    assert_eq!(situation.write().events, [LinkEvent::ShardSkipped(SIZE)]);
    situation.link.handle_copy(NOW, true);
    assert!(situation.write().result.unwrap().scheme.is_some());
}

#[test]
fn a_slow_owner_gets_shards_again_once_its_backlog_is_full_and_an_unfit_one_does_not() {
    for (fitness, is_coded) in [(Fitness::SlowLinks, true), (Fitness::HungDisk, false)] {
        let mut situation = Situation::new(&[Alive; 3], CODED, fitness);
        while situation.link.may_skip_shard(NOW) {
            LinkEvent::ShardSkipped(100 * SIZE).record(&mut situation.link, NOW);
        }
        assert_eq!(situation.write().result.unwrap().scheme.is_some(), is_coded);
    }
}

/// `n2` is fit, but 50 ms away.
fn beside_slower_owner(states: &[State], redundancy: Option<Redundancy>) -> Situation {
    let mut situation = Situation::new(states, redundancy, Fitness::Fit);
    situation.delay = Duration::from_millis(50);
    situation.link.set_slower(true);
    situation.link.set_may_fall_behind(true);
    situation
}

#[test]
fn a_slower_owner_is_awaited_only_if_it_is_needed_or_may_not_fall_behind() {
    for redundancy in [None, CODED] {
        let mut situation = beside_slower_owner(&[Alive; 3], redundancy);
        let course = situation.write();
        assert_eq!((course.waited, course.result.unwrap().owed), (Duration::ZERO, vec![node(2)]));

        situation.link.set_may_fall_behind(false);
        let for_all =
            Situation { durability: Durability::All, ..beside_slower_owner(&[Alive; 3], redundancy) };
        let for_majority = beside_slower_owner(&[Alive, Dead, Alive], redundancy);
        for situation in [situation, for_all, for_majority] {
            assert!(situation.write().result.unwrap().acked.contains(&node(2)));
        }
    }
}

#[test]
fn a_witness_takes_no_copy_for_a_slower_owner() {
    for redundancy in [None, CODED] {
        let mut situation = beside_slower_owner(&[Alive; 4], redundancy);
        let owners = situation.members.view.ring().spread(chunk().key(), 3);
        let witness = (0..4).find(|index| !owners.contains(&node(*index))).unwrap();
        situation.members = situation.members.with_witness(witness);
        let placed = situation.write().result.unwrap();
        assert_eq!((placed.acked.len(), placed.owed), (2, vec![node(2)]));
    }
}
