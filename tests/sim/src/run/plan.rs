//! Everything that is decided before a run, so that it can be printed, run again, and shrunk by leaving
//! parts out.

use std::fmt;
use std::time::Duration;

use kepler_catalog::roster::recoding::Goal;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;

use crate::client::{self, Planned, Workload};
use crate::faults::{self, Budget, Fault};
use crate::network::Link;
use crate::rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Chooses the faults, the requests and their timing.
    pub seed: u64,
    pub nodes: usize,
    /// How long things go wrong.
    pub chaos: Duration,
    /// What goes wrong.
    pub budget: Budget,
    /// What clients do.
    pub workload: Workload,
    /// How links behave when nothing is wrong with them.
    pub usual: Link,
    /// Which wall clocks the nodes have: another number, other clocks.
    pub clocks: u64,
    /// How many of the nodes start only in the midst of what goes wrong.
    pub late: usize,
    /// Whether to wait in the end until every chunk is where it belongs and nowhere else.
    pub heal: bool,
    /// The redundancies that an operator asks for in turn; empty if the cluster is never coded.
    pub forms: &'static [Redundancy],
    /// The numbers of copies that the operator asks for, after `forms` in each turn.
    pub copies: &'static [u8],
}

impl Options {
    /// Three nodes, and a minute and a half of chaos.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            nodes: 3,
            chaos: Duration::from_secs(90),
            budget: Budget::default(),
            workload: Workload::default(),
            usual: Link { forged: 10_000, ..Link::default() },
            clocks: 0,
            late: 0,
            heal: false,
            forms: &[],
            copies: &[],
        }
    }

    /// The fewest copies that a chunk can have been written with, if the cluster now keeps `present`.
    pub(super) fn fewest_copies(&self, present: usize) -> usize {
        self.copies.iter().copied().map(usize::from).fold(present, usize::min)
    }
}

/// Everything decided before a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub options: Options,
    /// What goes wrong, in order of time; instants count from the end of the warm-up.
    pub faults: Vec<(Instant, Fault)>,
    /// What clients ask, in order of time; instants count from the end of the warm-up.
    pub questions: Vec<Planned>,
}

impl Plan {
    pub fn new(options: Options) -> Self {
        let end = Instant::ZERO + options.chaos;
        let mut random = rng::stream(options.seed, "faults", 0);
        let mut faults = faults::plan(&options.budget, options.nodes, Instant::ZERO, end, &mut random);
        let mut random = rng::stream(options.seed, "questions", 0);
        let mut questions = client::plan(&options.workload, options.nodes, Instant::ZERO, end, &mut random);
        let mut random = rng::stream(options.seed, "moves", 0);
        questions.extend(client::plan_moves(
            &options.workload,
            options.nodes,
            Instant::ZERO,
            end,
            &mut random,
        ));
        questions.extend(client::plan_copies(&faults, &options.workload, options.nodes, &mut random));
        questions.sort_by_key(|question| question.at);
        let mut random = rng::stream(options.seed, "recodings", 0);
        let schemes = options.forms.iter().copied().map(Goal::from);
        let goals: Vec<Goal> = schemes.chain(options.copies.iter().copied().map(Goal::copies)).collect();
        faults.extend(faults::recodings(&goals, options.nodes, end, &mut random));
        faults.sort_by_key(|(at, _)| *at);
        Self { options, faults, questions }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}", self.options)?;
        for (at, fault) in &self.faults {
            writeln!(f, "{:>12} {fault}", at.as_micros())?;
        }
        for question in &self.questions {
            let Planned { at, place, name, kind, durability } = question;
            writeln!(f, "{:>12} {kind:?} of {name} through {place}, {durability:?}", at.as_micros())?;
        }
        Ok(())
    }
}
