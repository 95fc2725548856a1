//! Refused uploads, whose pieces are deleted at once. Other uploads share their chunks meanwhile.

use std::time::Duration;

use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan, Report};
use kepler_testkit::effort::seeds;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use crate::coding::{self, COPIES, Shape, TWO, filling, moving};
use crate::healing::{Members, changing_setup, everything, holds};
use crate::search::found;
use crate::sweep::{short, sweep};

fn has_discarded(report: &Report) -> bool {
    report.discarded > 0
}

#[test]
fn discards_take_no_needed_copy_whatever_goes_wrong_together() {
    let setup = Setup { refusals: true, ..changing_setup() };
    holds(&[Members::new(4, 0), Members::new(5, 1)], &seeds(40, 1), setup, everything, has_discarded);
}

#[test]
fn discards_take_no_needed_piece_while_disks_fill_and_empty() {
    let setup = Setup { refusals: true, ..coding::setup() };
    let table: [Shape; 3] = [(3, &[]), (3, &[TWO]), (5, &[TWO, COPIES])];
    sweep(table, &seeds(40, 1), setup, |shape, seed| filling(short(moving(shape, seed))), has_discarded);
}

/// A slow upload brings a chunk, another shares it without a reference, and the first is refused.
#[test]
fn a_discard_of_a_chunk_that_another_file_shares_is_found() {
    let gc_grace = Duration::from_secs(90);
    let setup = Setup { refusals: true, slow_uploads: true, gc_grace, ..Setup::default() };
    found(Bug::HitWithoutReference, 0, &[Invariant::NeededChunksStay], |seed| {
        let mut options = Options { heal: true, chaos: Duration::from_secs(45), ..Options::new(seed) };
        options.workload.names = 40;
        let mut report = run(&Plan { faults: Vec::new(), ..Plan::new(options) }, setup);
        // No copy is surplus on three nodes. So only a discard deletes a chunk before the first grace period ends.
        report.violations.retain(|violation| {
            violation.at < Instant::ZERO + gc_grace || !Bug::HitWithoutReference.is_planted()
        });
        report
    });
}
