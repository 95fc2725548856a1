//! One of three machines gossips, but does not work well. Clients go on through a healthy one, and the summary is judged.

use std::time::Duration;

use kepler_api::{Durability, Summary};
use kepler_catalog::roster::recoding::Goal;

use super::Run;
use crate::client::{Kind, Planned};
use crate::invariants::Violation;
use crate::network::Place;
use crate::node::{DiskSickness, ForwardCounts, Node, Setup};
use crate::process::Durable as _;

/// The machine that falls sick, the one that clients use, and the third.
const SICK: Place = 0;
const GATEWAY: Place = 1;
const THIRD: Place = 2;

/// By then the cluster has adapted to a fault, and by twice that it has recovered from its end.
const ADAPTED_AFTER: Duration = Duration::from_secs(30);

/// By then the others have forgotten how quickly a machine used to answer.
const LAGGING_AFTER: Duration = Duration::from_secs(150);

/// The first number of the names that files are renamed to.
const RENAMED: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sickness {
    Disk(DiskSickness),
    /// No stream passes between the sick machine and the others.
    Firewall,
    /// Its streams arrive, but theirs do not.
    OneWay,
    /// Nothing passes between it and the clients' gateway.
    BrokenLink,
    /// It is well, but in another home, with this round trip.
    Distance(Duration),
}

/// A cluster of three whose first machine falls sick.
#[derive(Clone, Copy, Debug)]
pub struct SickTrial {
    /// Chooses the timing.
    pub seed: u64,
    /// See [`Setup::disks`].
    pub disks: &'static [u64],
    pub goal: Goal,
    pub sickness: Sickness,
}

/// How long a save, a rename and a listing took at worst; `None` if one failed.
pub type Latencies = [Option<Duration>; 3];

/// What came of a [`SickTrial`].
#[derive(Debug)]
pub struct SicknessReport {
    /// The broken invariants.
    pub violations: Vec<Violation>,
    /// While the machine is sick.
    pub sick: Latencies,
    /// While it is off instead.
    pub off: Latencies,
    /// The summary of each machine while it is sick.
    pub summaries: Vec<Summary>,
    /// The same after it is cured.
    pub cured: Vec<Summary>,
}

/// What came of a [`SickTrial`] whose machine is merely slower.
#[derive(Debug)]
pub struct PaceReport {
    pub violations: Vec<Violation>,
    pub latencies: Latencies,
    /// The gateway's summary right after those requests.
    pub summary: Summary,
    /// The bytes on the third machine then.
    pub used_on_third: u64,
    /// The copies that the gateway still owes a little later.
    pub owed: usize,
}

impl SickTrial {
    pub fn run(&self) -> SicknessReport {
        let mut run = self.fall_sick();
        run.work_for(ADAPTED_AFTER);
        let sick = run.latencies();
        let summaries = run.judge_all_summaries();
        run.cure();
        run.advance(2 * ADAPTED_AFTER);
        let cured = run.judge_all_summaries();
        run.world.kill(SICK, false);
        run.work_for(ADAPTED_AFTER / 3);
        let off = run.latencies();
        SicknessReport { violations: run.ledger.violations, sick, off, summaries, cured }
    }

    /// Measures once the others have found the machine slower.
    pub fn beside_lagging_member(&self) -> PaceReport {
        let mut run = self.fall_sick();
        run.work_for(LAGGING_AFTER);
        let latencies = run.latencies();
        let summary = run.judge_summary(GATEWAY, |_| ());
        let used_on_third = run.world.nodes[THIRD].durable.load().used;
        run.advance(ADAPTED_AFTER / 3);
        let owed = run.world.nodes[GATEWAY].durable.owed();
        PaceReport { violations: run.ledger.violations, latencies, summary, used_on_third, owed }
    }

    /// Owners forward copies, and the machine falls sick or `dies` at the time `after` some saves have begun. They must succeed.
    pub fn while_forwarding(&self, after: Duration, dies: bool) -> (ForwardCounts, Vec<Violation>) {
        let mut run = Run::of_shape(self.seed, Setup { forwards: true, ..self.setup() }, self.goal);
        // The order of a chunk's owners decides which is the source, so several saves run at once.
        let saves = 6;
        (0..saves).for_each(|name| run.ask_gateway(name, Kind::Put));
        run.advance(after);
        if dies {
            run.world.kill(SICK, true);
        } else {
            self.afflict(&mut run);
        }
        run.advance(ADAPTED_AFTER / 3);
        assert_eq!(run.clients.acknowledged.len(), saves, "{self:?}: a save has failed after {after:?}");
        (run.world.nodes[GATEWAY].durable.forwards, run.ledger.violations)
    }

    /// Switches the third machine off too, so that every request needs the sick one.
    pub fn without_third(&self) -> Latencies {
        self.lose_third().latencies()
    }

    /// The same, but returns how long a save takes to fail, and the gateway's summary at the time `after` the cure.
    pub fn cured_without_third(&self, after: Duration) -> (Duration, Summary) {
        let mut run = self.lose_third();
        let began = run.world.now();
        assert_eq!(
            run.latency(run.clients.acknowledged.len(), Kind::Put),
            None,
            "it saves without a majority"
        );
        let failed_after = run.world.now().since(began);
        run.cure();
        run.advance(after);
        let summary = run.judge_summary(GATEWAY, |_| ());
        assert!(run.ledger.violations.is_empty(), "{self:?}: {:#?}", run.ledger.violations);
        (failed_after, summary)
    }

    fn lose_third(&self) -> Run<Node> {
        let mut run = self.fall_sick();
        run.work_for(ADAPTED_AFTER);
        run.world.kill(THIRD, false);
        run.advance(ADAPTED_AFTER / 3);
        run
    }

    /// Ends the sickness after `time`. Returns the summaries of every second until well after that.
    pub fn passing_after(&self, time: Duration) -> (Vec<Summary>, Vec<Violation>) {
        let mut run = self.fall_sick();
        let ends = run.world.now() + time;
        let mut summaries = Vec::new();
        while run.world.now() < ends + ADAPTED_AFTER {
            if run.world.now() >= ends {
                run.cure();
            }
            summaries.push(run.summary(GATEWAY).summary);
            run.ask_gateway(run.clients.acknowledged.len() + summaries.len(), Kind::Put);
            run.advance(Duration::from_secs(1));
        }
        assert_eq!(run.clients.ended[1..], [0, 0], "a write has failed");
        (summaries, run.ledger.violations)
    }

    fn setup(&self) -> Setup {
        Setup { disks: self.disks, searches: true, fitness: true, ..Setup::default() }
    }

    fn fall_sick(&self) -> Run<Node> {
        let mut run = Run::of_shape(self.seed, self.setup(), self.goal);
        for _ in 0..6 {
            assert!(run.write_new_file(GATEWAY), "a write fails before any fault");
        }
        run.advance(Duration::from_secs(10));
        self.afflict(&mut run);
        run
    }

    fn afflict(&self, run: &mut Run<Node>) {
        let network = &mut run.world.network;
        match self.sickness {
            Sickness::Disk(sickness) => run.world.nodes[SICK].durable.sickness = Some(sickness),
            Sickness::Firewall | Sickness::OneWay => {
                for other in [GATEWAY, THIRD] {
                    network.change(other, SICK, |link| link.streams = false);
                    network.change(SICK, other, |link| link.streams = self.sickness == Sickness::OneWay);
                }
            }
            Sickness::Distance(round_trip) => {
                for other in [GATEWAY, THIRD] {
                    network.change(other, SICK, |link| link.latency = round_trip / 2);
                    network.change(SICK, other, |link| link.latency = round_trip / 2);
                }
            }
            Sickness::BrokenLink => {
                network.cut(SICK, GATEWAY);
                network.cut(GATEWAY, SICK);
            }
        }
    }
}

impl Run<Node> {
    fn cure(&mut self) {
        self.world.nodes[SICK].durable.sickness = None;
        self.world.network.heal();
    }

    fn work_for(&mut self, time: Duration) {
        let end = self.world.now() + time;
        while self.world.now() < end {
            self.write_new_file(GATEWAY);
            self.advance(Duration::from_secs(5));
        }
    }

    fn judge_all_summaries(&mut self) -> Vec<Summary> {
        [SICK, GATEWAY, THIRD].map(|place| self.judge_summary(place, |_| ())).into()
    }

    fn latencies(&mut self) -> Latencies {
        let mut worst = [Some(Duration::ZERO); 3];
        for _ in 0..3 {
            let name = self.clients.acknowledged.len();
            let kinds = [Kind::Put, Kind::Move { to: RENAMED + name }, Kind::List];
            for (worst, kind) in worst.iter_mut().zip(kinds) {
                *worst = worst.zip(self.latency(name, kind)).map(|(worst, took)| worst.max(took));
            }
        }
        worst
    }

    fn latency(&mut self, name: usize, kind: Kind) -> Option<Duration> {
        let began = self.world.now();
        let failures = self.clients.ended[1..].to_vec();
        self.ask_gateway(name, kind);
        while self.clients.under_way() > 0 {
            self.advance(Duration::from_millis(1));
        }
        (self.clients.ended[1..] == failures).then(|| self.world.now().since(began))
    }

    fn ask_gateway(&mut self, name: usize, kind: Kind) {
        self.ask(&Planned {
            at: self.world.now(),
            place: GATEWAY,
            name,
            kind,
            durability: Durability::Quorum,
        });
    }
}
