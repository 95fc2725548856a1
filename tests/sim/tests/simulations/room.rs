//! Machines that are off for long, while the disks are 50 to 95 % full.

use kepler_catalog::roster::recoding::Goal;
use kepler_sim::invariants::Invariant;
use kepler_sim::run::LongOutage;
use kepler_testkit::effort::{seeds, sweep};
use kepler_types::planted::{Bug, Bugs};

use crate::coding::{FOUR, TWO};

#[test]
fn in_every_shape_the_machines_that_may_be_off_can_be_off() {
    let shapes: [(&[u64], Goal, usize); 9] = [
        (&[200; 3], Goal::copies(3), 1),
        (&[200; 2], Goal::copies(2), 1),
        (&[640, 640, 24], Goal::copies(2), 1),
        (&[200; 3], Goal::copies(2), 1),
        (&[400, 200, 200], Goal::copies(2), 1),
        (&[200; 3], TWO.into(), 1),
        (&[200; 4], Goal::copies(3), 1),
        (&[200; 4], TWO.into(), 1),
        (&[200; 6], FOUR.into(), 2),
    ];
    let mut repaired = 0;
    let mut writes = 0;
    let table = shapes.into_iter().flat_map(|shape| [50, 75, 95].map(|percent| (shape, percent)));
    sweep(table, &seeds(14, 1), |((disks, goal, off), percent), seed| {
        let outage = LongOutage { seed, disks, goal, off, percent };
        let report = outage.run();
        println!("{outage:?}: {} repaired, {} written", report.repaired, report.writes);
        assert!(report.violations.is_empty(), "{:#?}", report.violations);
        repaired += report.repaired;
        writes += report.writes;
        // The trial itself fills the disks, and switches the machines off.
        true
    });
    assert!(repaired > 50 && writes > 50, "{repaired} pieces were repaired, and {writes} files written");
}

#[test]
fn planted_faults_of_full_disks_are_found() {
    let faults: [(Bug, &[u64], u64, Invariant); 3] = [
        (Bug::RepairFillsDisks, &[100; 3], 74, Invariant::OutageLeavesRoom),
        (Bug::RemovedWithoutRoom, &[100; 4], 85, Invariant::RepairEvictsNothing),
        (Bug::StandInsEvict, &[100; 3], 95, Invariant::RepairEvictsNothing),
    ];
    for (bug, disks, percent, invariant) in faults {
        let outage = LongOutage { seed: 1, disks, goal: Goal::copies(2), off: 1, percent };
        let sound = outage.run();
        assert!(sound.violations.is_empty() && sound.repaired > 0, "{sound:#?}");
        let _planted = Bugs::from([bug]).plant();
        let found = outage.run().violations;
        assert!(found.iter().any(|violation| violation.invariant == invariant), "{bug:?}: {found:#?}");
    }
}
