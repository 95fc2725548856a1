//! Slow uplinks. One large chunk travels frame by frame and queues behind its other copies. Whole clusters, whose chunks are a
//! few bytes, run on uplinks that bulk data keeps full.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::Durability;
use kepler_chunks::quorum::{Config, Outcome, Placement};
use kepler_sim::network::{Link, Network, Place};
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan};
use kepler_sim::stepped::SteppedRun;
use kepler_testkit::effort::{seeds, sweep, with_seeds};
use kepler_types::node_id::NodeId;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;
use kepler_types::view::State;

use crate::healing::{Members, changing_setup, everything, has_healed, holds};
use crate::sweep::short;

const FRAME_BYTES: usize = 64 << 10;
const FRAMES: usize = 64;

/// Frames of one copy that may be unacknowledged.
const WINDOW: usize = 2;

const WRITER: Place = 0;

/// How a placement ended, when, and how many frames it sent.
struct Placed {
    outcome: Outcome,
    at: Instant,
    frames: usize,
}

/// Places one chunk on three of five nodes. The writer is an owner; it is cut off from the others at `cut`.
fn place(seed: u64, megabits: u64, cut: Option<Instant>) -> Placed {
    let mut random = fastrand::Rng::with_seed(seed);
    let usual = Link { latency: Duration::from_millis(random.u64(20..=75)), loss: 10_000, ..Link::default() };
    let mut network = Network::new(usual, random);
    network.limit_uplink(WRITER, megabits * 125_000);
    let nodes: Vec<NodeId> = (0..5).map(|n| format!("n{n}").parse().expect("a node id")).collect();
    let (mut now, config) = (Instant::ZERO, Config::new(Durability::Quorum, 3));
    let mut placement = Placement::new(now, config, nodes.clone(), nodes[..3].to_vec(), nodes[WRITER]);
    // When the acknowledgement of which frame comes, and from which node.
    let mut acks = BTreeMap::<(Instant, usize), Place>::new();
    let (mut sent, mut acked, mut to_send) = ([0; 5], [0; 5], Vec::new());
    loop {
        while let Some(node) = placement.poll_transmit() {
            match nodes.iter().position(|known| *known == node).expect("one of the five") {
                WRITER => placement.handle_ack(now, node),
                peer => to_send.extend([peer; WINDOW]),
            }
        }
        let frames: usize = sent.iter().sum();
        if let Some(outcome) = placement.outcome() {
            return Placed { outcome: outcome.clone(), at: now, frames };
        }
        for (number, peer) in (frames..).zip(to_send.drain(..)) {
            sent[peer] += 1;
            let arrived = network.stream(now, WRITER, peer, FRAME_BYTES)[0];
            let answered = network.stream(arrived, peer, WRITER, 16)[0];
            if cut.is_none_or(|cut| answered < cut) {
                acks.insert((answered, number), peer);
            }
        }
        let timeout = placement.poll_timeout().expect("it is not over");
        let Some(ack) = acks.first_entry().filter(|ack| ack.key().0 < timeout) else {
            now = timeout;
            placement.handle_timeout(now);
            continue;
        };
        let ((at, _), peer) = ack.remove_entry();
        now = at;
        acked[peer] += 1;
        placement.handle_progress(now, nodes[peer]);
        if acked[peer] == FRAMES {
            placement.handle_ack(now, nodes[peer]);
        } else if sent[peer] < FRAMES {
            to_send.push(peer);
        }
    }
}

#[test]
fn a_chunk_is_placed_at_any_speed_and_each_copy_is_sent_once() {
    for (megabits, seed) in with_seeds([2, 5, 20, 100], seeds(50, 50)) {
        let Placed { outcome, frames, .. } = place(seed, megabits, None);
        assert!(matches!(outcome, Outcome::Done { .. }), "seed {seed}: {outcome:?}");
        assert!(frames <= 2 * FRAMES, "seed {seed}: {frames} frames");
    }
}

#[test]
fn a_writer_that_is_cut_off_is_refused_within_the_deadline() {
    for seed in 0..20 {
        let cut = Instant::ZERO + Duration::from_secs(seed);
        let Placed { outcome, at, .. } = place(seed, 2, Some(cut));
        assert!(matches!(outcome, Outcome::Failed { .. }), "seed {seed}: {outcome:?}");
        assert!(at.since(cut) <= Duration::from_secs(10), "seed {seed}");
    }
}

#[test]
fn a_planted_fixed_deadline_is_found() {
    let _planted = Bugs::from([Bug::FixedDeadline]).plant();
    assert!(matches!(place(0, 2, None).outcome, Outcome::Failed { .. }));
    assert!(place(0, 20, None).frames > 2 * FRAMES, "copies that move are duplicated");
}

/// A cluster whose machines are in different homes, each behind a full queue of 100 ms and with 1 % loss.
#[derive(Clone, Copy, Debug)]
struct Homes {
    nodes: usize,
    megabits: u64,
    round_trip_millis: u64,
}

const HOMES: [Homes; 4] = [
    Homes { nodes: 3, megabits: 2, round_trip_millis: 150 },
    Homes { nodes: 3, megabits: 5, round_trip_millis: 40 },
    Homes { nodes: 4, megabits: 20, round_trip_millis: 150 },
    Homes { nodes: 5, megabits: 100, round_trip_millis: 40 },
];

impl Homes {
    fn prepare(self, seed: u64, has_faults: bool) -> SteppedRun {
        let latency = Duration::from_millis(self.round_trip_millis / 2);
        let usual = Link { latency, loss: 10_000, ..Link::default() };
        let mut plan = Plan::new(short(Options { nodes: self.nodes, usual, ..Options::new(seed) }));
        plan.faults.retain(|_| has_faults);
        let mut run = SteppedRun::new(&plan, Setup::default());
        for place in 0..self.nodes {
            run.network().fill_uplink(place, self.megabits * 125_000, Duration::from_millis(100));
        }
        run
    }
}

#[test]
fn every_promise_holds_on_full_uplinks() {
    let table = HOMES.into_iter().flat_map(|homes| [(homes, true), (homes, false)]);
    sweep(table, &seeds(2, 1), |(homes, has_faults), seed| {
        let report = homes.prepare(seed, has_faults).finish();
        assert_eq!(report.violations, [], "{homes:?}");
        let [succeeded, _, unknown] = report.operations;
        assert!(succeeded > 0 && (has_faults || unknown == 0), "seed {seed}, {homes:?}: {report}");
        report.faults > 0 || !has_faults
    });
}

#[test]
fn on_full_uplinks_a_dead_member_is_reported_within_ten_seconds_and_no_other() {
    let dead = |run: &SteppedRun| -> Vec<Vec<NodeId>> {
        let views = run.world().nodes.iter().filter_map(|node| Some(node.process.as_ref()?.view()));
        views.map(|view| view.members().filter(|m| m.state == State::Dead).map(|m| m.id).collect()).collect()
    };
    for (homes, seed) in with_seeds(HOMES, seeds(2, 1)) {
        let mut run = homes.prepare(seed, false);
        let nodes = homes.nodes;
        (0..nodes).for_each(|place| run.start(place));
        for _ in 0..1200 {
            run.advance(Duration::from_millis(100));
            assert_eq!(dead(&run), vec![vec![]; nodes], "seed {seed}");
        }
        run.kill(1);
        run.advance(Duration::from_secs(10));
        assert_eq!(dead(&run), vec![vec![run.world().nodes[1].id]; nodes - 1], "seed {seed}");
    }
}

#[test]
fn every_promise_holds_while_owners_forward_copies() {
    let setup = Setup { forwards: true, ..changing_setup() };
    holds(&[Members::new(4, 0)], &seeds(40, 1), setup, everything, has_healed);
}
