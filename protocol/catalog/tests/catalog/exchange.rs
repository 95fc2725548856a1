//! What an exchange costs where there are many origins, nearly all of them complete everywhere.

use std::time::Duration;

use kepler_catalog::internals;
use kepler_catalog::storage::Storage;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Context, Dot, Origin, Version};

use super::net::{Net, content};

/// The first version of an origin of its own, under a name of its own.
pub(super) fn alone(number: u64, sequence: u64) -> Version {
    let node = format!("node-{}", number % 100).parse().unwrap();
    let origin = Origin { node, generation: number.wrapping_mul(0x9e37_79b9_7f4a_7c15) };
    Version {
        name: format!("folder/name-{number}-{sequence}").parse().unwrap(),
        dot: Dot { origin, sequence },
        context: Context::default(),
        count: 1,
        content: Some(content(number)),
        created_at: UnixMillis(1_700_000_000_000),
        moved: None,
        by: None,
        history: None,
        first: None,
    }
}

pub(super) fn merge(net: &mut Net, node: usize, versions: impl IntoIterator<Item = Version>) {
    for version in versions {
        net.step(node, |catalog, step| internals::learn(catalog, step.storage, &version).map(drop));
    }
}

/// Runs until both have seen the same; returns the bytes and requests that it took.
pub(super) fn cost(net: &mut Net) -> (usize, u64) {
    cost_within(net, Duration::from_secs(20))
}

/// The same for an exchange that may take up to `most`.
pub(super) fn cost_within(net: &mut Net, most: Duration) -> (usize, u64) {
    let (bytes, sent, end) = (net.bytes, net.sent, net.now + most);
    let digest = |net: &Net, node: usize| net.nodes[node].catalog.as_ref().unwrap().seen_digest();
    while net.now < end {
        if digest(net, 0) == digest(net, 1) {
            return (net.bytes - bytes, net.sent - sent);
        }
        net.run_for(Duration::from_millis(50));
    }
    panic!("they still differ: {}", net.longest);
}

/// Two nodes whose audits do not disturb the count.
fn two(seed: u64) -> Net {
    let mut net = Net::new(seed, 2, 2);
    net.audit_interval = Duration::from_secs(1 << 20);
    (0..2).for_each(|node| net.crash(node));
    (0..2).for_each(|node| net.start(node));
    net
}

/// Two nodes that know the same `count` origins and are quiet.
fn pair(count: u64) -> Net {
    let mut net = two(count);
    (0..2).for_each(|node| merge(&mut net, node, (0..count).map(|number| alone(number, 1))));
    net.run_for(Duration::from_secs(30));
    net
}

#[test]
fn thousands_of_origins_exchange_within_the_limits_and_in_proportion_to_what_differs() {
    const ORIGINS: u64 = 10_000;
    let mut net = pair(ORIGINS);
    let (before, longest) = (net.bytes, net.longest);
    net.run_for(Duration::from_secs(60));
    assert_eq!(net.bytes, before, "equal catalogs say nothing but the digest in their datagrams");
    println!("{ORIGINS} origins, none differs: 0 bytes beyond the digest in datagrams");
    for (differ, most) in [(1, 2_500), (100, 80_000), (1_000, 700_000)] {
        let step = ORIGINS / differ;
        merge(&mut net, 0, (0..differ).map(|number| alone(number * step, differ + 2)));
        let records: usize =
            (0..differ).map(|n| minicbor::to_vec(alone(n * step, differ + 2)).unwrap().len()).sum();
        let (bytes, requests) = cost(&mut net);
        println!(
            "{ORIGINS} origins, {differ} differ: {bytes} bytes in {requests} requests and their answers, \
             {records} of them the versions themselves"
        );
        assert!(bytes - records < most, "{bytes} bytes for {differ} differences");
        net.run_for(Duration::from_secs(5));
    }
    assert!(net.longest < 512 << 10, "one message has {} bytes", net.longest);
    assert!(longest < 512 << 10);
}

/// While one dot is open, all that follows it lies above a gap; that must not cost anything each.
#[test]
fn a_dot_left_open_for_long_costs_the_exchange_nothing() {
    let mut net = two(2);
    merge(&mut net, 0, (2..5_000).map(|sequence| alone(7, sequence)));
    cost(&mut net);
    merge(&mut net, 0, [alone(7, 5_000)]);
    let (bytes, _) = cost(&mut net);
    assert!(bytes < 1_000, "{bytes} bytes for one version");
}

#[test]
fn a_newcomer_checks_nothing_that_it_was_just_told() {
    const VERSIONS: u64 = 5_000;
    let mut net = two(4);
    merge(&mut net, 0, (1..=VERSIONS).map(|sequence| alone(0, sequence)));
    cost(&mut net);
    net.wipe(1);
    let before = net.sent;
    net.start(1);
    net.run_for(Duration::from_secs(20));
    assert_eq!(net.nodes[1].storage.all_survivors().count() as u64, VERSIONS);
    assert!(net.nodes[1].electorate.standing.is_ok(), "it has caught up");
    // One comparison, and a page for each thousand names.
    assert_eq!(net.sent - before, 1 + VERSIONS / 1_000 + 1);
}

mod scenarios {
    use super::*;

    #[test]
    fn a_blank_node_learns_thousands_of_origins_in_messages_of_bounded_length() {
        const ORIGINS: u64 = 20_000;
        let mut net = two(1);
        merge(&mut net, 0, (0..ORIGINS).map(|number| alone(number, 1)));
        let (bytes, requests) = cost(&mut net);
        println!("{ORIGINS} unknown origins: {bytes} bytes in {requests} requests, longest {}", net.longest);
        assert!(net.longest <= 512 << 10, "one message has {} bytes", net.longest);
        assert_eq!(net.nodes[1].storage.all_survivors().count() as u64, ORIGINS);
        assert_eq!(net.nodes[1].storage.seen().unwrap(), net.nodes[0].storage.seen().unwrap());
    }

    /// The seen set is then very fragmented, and must still fit into a message.
    #[test]
    fn a_blank_node_learns_names_in_another_order_than_they_were_written_in() {
        const VERSIONS: u64 = 32_000;
        let mut net = two(3);
        let version = |number: u64| {
            let mut version = alone(0, (1 << 50) + number);
            // Every other one comes first.
            version.name = format!("{}/{number}", number % 2).parse().unwrap();
            version
        };
        merge(&mut net, 0, (0..VERSIONS).map(version));
        let (bytes, requests) = cost(&mut net);
        println!("{VERSIONS} versions in another order: {bytes} bytes in {requests} requests");
        assert_eq!(net.nodes[1].storage.all_survivors().count() as u64, VERSIONS);
    }
}
