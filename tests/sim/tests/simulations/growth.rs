//! Uploads that are under way while machines join or the redundancy is raised.

use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::roster::recoding::Goal;
use kepler_sim::client::{Kind, Planned};
use kepler_sim::faults::Fault;
use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan};
use kepler_testkit::effort::{seeds, sweep};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::coding::TWO;

fn at(millis: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(millis)
}

/// Three machines, of which `late` join. With a `goal`, they keep one copy until an operator asks for it.
///
/// The slow uploads end after 34 to 44 s, and the first change comes after 35 s. So slow repair has no time to help them.
fn growing(seed: u64, late: usize, goal: Option<Goal>) -> (Plan, Setup) {
    let chaos = Duration::from_secs(if late > 0 { 35 * (late as u64 + 2) } else { 50 });
    let mut options = Options { nodes: 3, late, chaos, heal: true, ..Options::new(seed) };
    options.copies = if goal.is_some() { &[1] } else { &[] };
    options.forms = if goal == Some(TWO.into()) { &[TWO] } else { &[] };
    let put = |number: usize| Planned {
        at: at(number as u64 * 50),
        place: 0,
        name: 100 + number,
        kind: Kind::Put,
        durability: [Durability::Quorum, Durability::All][number % 2],
    };
    let faults = Vec::from_iter(goal.map(|goal| (at(35_000), Fault::Recode { by: 0, goal })));
    let plan = Plan { options, faults, questions: (0..200).map(put).collect() };
    let replication_factor = if goal.is_some() { 1 } else { 3 };
    (plan, Setup { replication_factor, slow_uploads: true, cap: 1 << 20, ..Setup::default() })
}

#[test]
fn a_write_has_the_durability_of_the_cluster_in_which_it_is_published() {
    let table = [(2, None), (0, Some(Goal::copies(3))), (0, Some(TWO.into()))];
    sweep(table, &seeds(20, 1), |(late, goal), seed| {
        let (plan, setup) = growing(seed, late, goal);
        let sound = run(&plan, setup).violations;
        assert!(sound.is_empty(), "{late} late, {goal:?}: {sound:#?}");
        // The planted bug shows that a write did span the change.
        let _planted = Bugs::from([Bug::PublishesUnderOldRoster]).plant();
        let broken = run(&plan, setup).violations;
        broken.iter().any(|violation| violation.invariant == Invariant::DurableWhenAcknowledged)
    });
}
