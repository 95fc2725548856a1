//! Runs one seed on three nodes, and prints what came of it: `cargo run -p kepler-sim --example one_seed 17`.

use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan};
use kepler_sim::{run, shrink};

fn main() {
    let mut arguments = std::env::args().skip(1);
    let first: u64 = arguments.next().and_then(|text| text.parse().ok()).unwrap_or(0);
    let last: u64 = arguments.next().and_then(|text| text.parse().ok()).unwrap_or(first + 1);
    let wants_shrinking = arguments.next().is_some();
    let setup = Setup { pages: true, ..Setup::default() };
    for seed in first..last {
        let mut options = Options::new(seed);
        options.workload.moves = Some(std::time::Duration::from_secs(5));
        if std::env::var("MOVING").is_ok() {
            options.budget.every = std::time::Duration::from_secs(5);
            options.workload.names = 4;
            options.workload.moves = Some(std::time::Duration::from_millis(500));
        }
        let plan = Plan::new(options);
        let begun = std::time::Instant::now();
        let report = run(&plan, setup);
        println!("seed {seed}: {report}, {:?}, trace {:016x}", begun.elapsed(), report.trace);
        if std::env::var("HISTORY").is_ok() {
            println!("{}", report.history);
        }
        for violation in report.violations.iter().take(3) {
            println!("  {violation}");
        }
        if wants_shrinking && !report.violations.is_empty() {
            let small = shrink(&plan, &setup, 300);
            println!("{small}");
            let report = run(&small, setup);
            println!("{:#?}\n{}", report.violations, report.history);
            return;
        }
    }
}
