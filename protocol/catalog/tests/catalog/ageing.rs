//! The rows that a catalog reads follow what has changed, and not how many names it has.

use std::time::Duration;

use kepler_catalog::{Config, Limits};
use kepler_testkit::effort::seeds;
use kepler_types::version::{Context, Version};

use super::audit::{held, lose};
use super::exchange::{alone, cost, merge};
use super::net::Net;

const HOUR: Duration = Duration::from_secs(3_600);

/// Names are in another order than dots.
fn scattered(sequence: u64) -> Version {
    let name = format!("{:016x}", sequence.wrapping_mul(0x9e37_79b9_7f4a_7c15)).parse().unwrap();
    Version { name, ..alone(0, sequence) }
}

/// Two nodes with the same names.
fn pair(seed: u64, names: u64, configure: fn(&mut Config)) -> Net {
    let mut net = Net::new(seed, 2, 2);
    net.configure = configure;
    for node in 0..2 {
        merge(&mut net, node, (1..=names).map(scattered));
    }
    restart(&mut net);
    net
}

fn restart(net: &mut Net) {
    for node in 0..2 {
        net.crash(node);
        net.start(node);
    }
}

fn rows_for(net: &mut Net, work: impl FnOnce(&mut Net)) -> u64 {
    let before = net.nodes[0].storage.rows_read();
    work(net);
    net.nodes[0].storage.rows_read() - before
}

fn small_pages(config: &mut Config) {
    config.audit_interval = HOUR;
    config.limits = Limits { page_names: 10, search_rows: 20, ..config.limits };
}

#[test]
fn a_returning_node_costs_its_peer_the_missed_rows_a_few_at_a_time() {
    const MISSED: u64 = 200;
    for names in [2_000, 20_000] {
        let mut net = pair(1, names, small_pages);
        merge(&mut net, 0, (names + 1..=names + MISSED).map(scattered));
        let rows = rows_for(&mut net, |net| _ = cost(net));
        assert_eq!(held(&net, 0), held(&net, 1));
        assert!(rows < 5 * MISSED, "{rows} rows beside {names} names");
        assert!(net.most_rows < MISSED / 2, "{} rows in one step", net.most_rows);
    }
}

#[test]
fn the_missed_writes_of_one_busy_file_are_read_in_parts() {
    const WRITES: u64 = 20_000;
    let mut net = pair(1, 1, |_| {});
    let overwrite = |count| {
        let context = Context::new([scattered(count - 1).dot]).unwrap();
        Version { dot: scattered(count).dot, context, count, ..scattered(1) }
    };
    merge(&mut net, 0, (2..=WRITES).map(overwrite));
    cost(&mut net);
    assert_eq!(held(&net, 0), held(&net, 1));
    assert!(net.most_rows < WRITES / 2, "{} rows in one step", net.most_rows);
}

#[test]
fn nothing_is_left_out_when_the_missed_names_exceed_their_memory_and_writes_go_on() {
    for seed in seeds(20, 5) {
        let mut net = pair(seed, 1_000, |config| {
            small_pages(config);
            config.limits.search_bytes = 1_000;
        });
        for sequence in 1_001..1_400 {
            let old = scattered(net.rng.u64(1..=1_000));
            let context = Context::new([old.dot]).unwrap();
            let overwrite = Version { dot: scattered(sequence).dot, context, count: 2, ..old };
            merge(&mut net, 0, [if sequence % 2 == 0 { overwrite } else { scattered(sequence) }]);
            if sequence > 1_100 {
                net.run_for(Duration::from_millis(10));
            }
            if net.rng.u8(..100) == 0 {
                net.crash(1);
                net.start(1);
            }
        }
        cost(&mut net);
        assert_eq!(held(&net, 0), held(&net, 1), "seed {seed}");
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn a_large_catalog_rests_between_audits_also_across_restarts() {
        let mut net = pair(1, 5_000, |config| config.audit_rest = 2 * HOUR);
        net.run_for(HOUR / 60);
        let all = held(&net, 0);
        let last = (1..=5_000).map(scattered).max_by_key(|version| version.name.clone()).unwrap();
        lose(&mut net, 1, &last.dot);
        restart(&mut net);
        let rows = rows_for(&mut net, |net| net.run_for(HOUR + HOUR / 60));
        assert!(rows < 1_000, "{rows} rows in an idle hour");
        restart(&mut net);
        net.run_for(HOUR + HOUR / 60);
        assert_eq!(held(&net, 1), all);
    }

    #[test]
    fn the_rest_ends_on_machines_that_never_run_for_an_hour() {
        let mut net = pair(1, 5_000, |config| config.audit_rest = HOUR / 2);
        net.run_for(HOUR / 60);
        let all = held(&net, 0);
        let last = (1..=5_000).map(scattered).max_by_key(|version| version.name.clone()).unwrap();
        lose(&mut net, 1, &last.dot);
        for _ in 0..3 {
            restart(&mut net);
            net.run_for(HOUR / 5);
        }
        assert_eq!(held(&net, 1), all);
    }
}
