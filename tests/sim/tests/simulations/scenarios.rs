//! Further seeds of the main simulations, and costly further faults. They run in CI, and not in `make test`.

mod coding;
mod healing;

use kepler_sim::client::Records;
use kepler_testkit::effort::{full_or, seeds_or};

use crate::membership::{RATES, starvation};
use crate::{guarantees, past, records};

#[test]
fn every_promise_holds_in_further_seeds() {
    guarantees::mixed_faults(seeds_or(12..28));
    guarantees::changing_members(seeds_or(4..9));
}

#[test]
fn history_survives_changes_of_members_in_further_seeds() {
    past::holds(past::changing, seeds_or(1..4));
}

#[test]
fn records_keep_their_promises_in_further_seeds() {
    use Records::{Folders, Invitations, Locks, ObjectLock, Policies, Renames, Snapshots, Uploads, Versions};
    for kind in [Folders, Uploads, Locks, Invitations, Renames, Versions, Policies, Snapshots, ObjectLock] {
        records::holds_in(kind, seeds_or(2..4));
    }
}

#[test]
fn at_128_nodes_no_healthy_one_dies_while_a_quarter_is_starved() {
    starvation(full_or(0, 1)..2, &[128], &RATES[full_or(0, 2)..]);
}
