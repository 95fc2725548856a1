//! Costly further situations. They run in CI, and not in `make test`.

mod coding;
mod healing;

use kepler_testkit::effort::full_or;

use crate::membership::{RATES, starvation};

#[test]
fn at_128_nodes_no_healthy_one_dies_while_a_quarter_is_starved() {
    starvation(1..2, &[128], &RATES[full_or(0, 2)..], full_or(&[false, true], &[true]));
}
