//! Runs a table of situations on whole clusters, and checks that each has occurred.

use std::fmt::Debug;
use std::time::Duration;
use std::{env, fs};

use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{run, shrink};
use kepler_testkit::effort::{self, Seeds, full_or};

/// Runs every row, and returns the sum of the reports. It fails at the first run that breaks an invariant.
///
/// A run shows its row's situation if `has_occurred` says so, and if all that its options ask for has happened.
pub fn sweep<Row: Copy + Debug>(
    table: impl IntoIterator<Item = Row>,
    seeds: &Seeds,
    setup: Setup,
    plan: impl Fn(Row, u64) -> Plan,
    has_occurred: impl Fn(&Report) -> bool,
) -> Report {
    let mut sum = Report::default();
    effort::sweep(table, seeds, |row, seed| {
        let plan = plan(row, seed);
        let report = run(&plan, setup);
        assert!(report.violations.is_empty(), "{row:?}, {}", describe_failure(&plan, &setup, &report));
        sum.add(&report);
        fulfils(&plan.options, &report) && has_occurred(&report)
    });
    println!("{sum}");
    sum
}

/// For a sweep whose options say all about its situations.
pub fn as_planned(_: &Report) -> bool {
    true
}

/// The same options with a third of the chaos, except with `FULL=1`.
pub fn short(options: Options) -> Options {
    let chaos = full_or(options.chaos, (options.chaos / 3).max(Duration::from_secs(30)));
    Options { chaos, ..options }
}

/// Whether all that the options ask for has happened in a run.
fn fulfils(options: &Options, report: &Report) -> bool {
    let Options { nodes, budget, workload, forms, copies, .. } = *options;
    let [succeeded, ..] = report.operations;
    let [rotted, set_aside] = report.rot;
    let widest = forms.iter().filter_map(|form| form.scheme()).max_by_key(|scheme| scheme.width());
    let was_widest = report.recodings.iter().any(|(form, _)| form.scheme() == widest);
    // With several goals the cluster must change from one to another.
    let recodings = (forms.len() + copies.len()).min(2);
    succeeded > 0
        && report.admitted == nodes
        && report.recodings.len() >= recodings
        && (widest.is_none() || was_widest)
        && (!budget.rot || rotted > 0 && set_aside > 0)
        && (!budget.reservations || report.lost_reservations > 0)
        && (!budget.operators || report.gone.iter().any(|members| *members > 0))
        && (workload.moves.is_none() || report.moved > 0)
        && (!workload.history && workload.records.is_none() || report.procedures > 0)
}

/// The first violations and the plan. `SHRINK=1` shrinks the plan, and `HISTORY` names a file for what the clients saw.
fn describe_failure(plan: &Plan, setup: &Setup, report: &Report) -> String {
    if let Ok(path) = env::var("HISTORY") {
        fs::write(path, &report.history).expect("the history can be written");
    }
    let violations: Vec<String> = report.violations.iter().take(3).map(ToString::to_string).collect();
    let attempts = if env::var("SHRINK").is_ok() { 200 } else { 0 };
    format!("{}\nwith {}", violations.join("\n"), shrink(plan, setup, attempts))
}
