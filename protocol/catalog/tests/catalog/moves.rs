//! A move that only its coordinator has stored loses no file together with that coordinator's disk.

use std::time::Duration;

use kepler_catalog::command::{Command, Consistency, Outcome, Precondition};
use kepler_catalog::message::{Check, Request, Response};
use kepler_catalog::storage::Storage as _;
use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Moved};

use super::net::{Net, content};

const COORDINATOR: usize = 0;
const PEER: usize = 1;
const THIRD: usize = 2;

/// The content of the moved file, and of the other writes.
const FILE: u64 = 1;
const OTHER: u64 = 2;

type Action = fn(&mut Net);

fn old_name() -> Name {
    "a".parse().unwrap()
}

fn new_name() -> Name {
    "z".parse().unwrap()
}

fn put(net: &mut Net, node: usize, name: &Name, number: u64, durability: Durability) -> Dot {
    match net.put(node, name, number, Precondition::None, durability) {
        Outcome::Published { version, .. } => version.dot,
        refused => panic!("{refused:?}"),
    }
}

/// Runs until one of `nodes` no longer holds `source`, and not a message longer.
fn run_until_dropped(net: &mut Net, source: Dot, nodes: &[usize]) {
    let end = net.now + Duration::from_secs(20);
    while nodes.iter().all(|node| net.nodes[*node].storage.survivor(&source).unwrap().is_some()) {
        assert!(net.now < end, "seed {}: the move did not spread", net.seed);
        net.run_for(Duration::from_micros(100));
    }
}

/// A cluster whose coordinator is cut off right after it has published a move. Returns the dot of the source too.
fn cluster_with_unsent_move(seed: u64) -> (Net, Dot) {
    let mut net = Net::new(seed, 3, 3);
    let source = put(&mut net, PEER, &old_name(), FILE, Durability::All);
    let begin = Command::Begin {
        name: new_name(),
        precondition: Precondition::None,
        durability: Durability::Quorum,
        moved: Some(Moved { name: old_name(), dot: source, tickets: [].into() }),
    };
    let Outcome::Begun { dot } = net.ask(COORDINATOR, begin) else { panic!("the move did not begin") };
    let publish = Command::Publish {
        dot,
        content: Some(content(FILE)),
        source_file: None,
        is_deferred: false,
        created_at: net.clock(COORDINATOR),
        by: None,
        within: Duration::from_secs(9),
    };
    net.command(COORDINATOR, publish);
    run_until_dropped(&mut net, source, &[COORDINATOR]);
    net.partition(&[COORDINATOR]);
    (net, source)
}

/// Publishes a `fast` write on the coordinator, which needs no majority to know what it replaces.
fn overwrite(net: &mut Net, name: &Name) {
    let dot = put(net, COORDINATOR, name, OTHER, Durability::Fast);
    assert_eq!(net.ask(COORDINATOR, Command::Settle { dot }), Outcome::Done);
}

/// Lets `spread` tell a peer that the old name has ended, and loses the coordinator's disk at that moment.
/// Returns the contents of both names afterwards.
fn contents_after_loss(seed: u64, meanwhile: Action, spread: Action) -> [Vec<u64>; 2] {
    let (mut net, source) = cluster_with_unsent_move(seed);
    meanwhile(&mut net);
    // A restart ends the retries of the move. The two names then go into different pages.
    net.configure = |config| config.limits.page_names = 1;
    net.crash(COORDINATOR);
    net.run_for(Duration::from_secs(1));
    net.start(COORDINATOR);
    net.cut = [(PEER, THIRD), (THIRD, PEER)].into();
    net.look_around();
    spread(&mut net);
    run_until_dropped(&mut net, source, &[PEER, THIRD]);
    net.partition(&[COORDINATOR]);
    net.wipe(COORDINATOR);
    net.run_for(Duration::from_secs(1));
    net.heal(Duration::from_secs(10));
    [old_name(), new_name()].map(|name| {
        let Outcome::Read { survivors, .. } = net.read(THIRD, &name) else { panic!("seed {seed}: no read") };
        survivors.iter().filter_map(|version| Some(version.content.as_ref()?.size)).collect()
    })
}

fn read_old_name(net: &mut Net, node: usize) {
    net.command(node, Command::Read { name: old_name(), least: Consistency::Majority });
}

/// Checks each way in which one name travels without the others.
fn new_name_has(expected: u64, meanwhile: Action) {
    let ways: [(&str, Action); 4] = [
        ("read repair", |net| read_old_name(net, COORDINATOR)),
        ("a peer's read", |net| read_old_name(net, PEER)),
        ("a listing", |net| _ = net.command(PEER, Command::Sync)),
        ("anti-entropy", |_| {}),
    ];
    let mut lost = Vec::new();
    for (way, spread) in ways {
        for seed in 0..4 {
            let [old, new] = contents_after_loss(seed, meanwhile, spread);
            if old.contains(&FILE) || new != [expected] {
                lost.push(format!("by {way}, seed {seed}: {old:?} and {new:?}"));
            }
        }
    }
    assert!(lost.is_empty(), "{lost:#?}");
}

#[test]
fn a_tombstone_brings_the_moved_file_along() {
    new_name_has(FILE, |_| {});
}

#[test]
fn a_tombstone_that_was_replaced_brings_the_moved_file_along() {
    new_name_has(FILE, |net| overwrite(net, &old_name()));
}

#[test]
fn a_tombstone_brings_the_successor_of_the_moved_file_along() {
    new_name_has(OTHER, |net| overwrite(net, &new_name()));
}

#[test]
fn a_source_outlasts_the_first_pages_of_a_name_with_thousands_of_stubs() {
    let meanwhile = |net: &mut Net| (0..2_100).for_each(|_| overwrite(net, &old_name()));
    assert_eq!(contents_after_loss(0, meanwhile, |_| {}), [[OTHER], [FILE]]);
}

/// The dots that the coordinator tells a returning peer to drop, when it is asked about `dot`.
fn checked(net: &mut Net, dot: Dot) -> Vec<Dot> {
    let from = net.nodes[PEER].id;
    let mut response = None;
    net.step(COORDINATOR, |catalog, step| {
        response = Some(catalog.handle_request(step, from, Request::Check(Check { dots: vec![dot] }))?);
        Ok(())
    });
    let Some(Response::Superseded(dots)) = response else { panic!("{response:?}") };
    dots
}

/// A check carries no versions, so it must leave these to the pages.
#[test]
fn a_check_ends_no_version_whose_successor_a_page_can_bring() {
    let (mut net, source) = cluster_with_unsent_move(0);
    assert_eq!(checked(&mut net, source), [], "moved");
    overwrite(&mut net, &old_name());
    assert_eq!(checked(&mut net, source), [], "moved, and the tombstone replaced");
    net.heal(Duration::from_secs(60));
    assert_eq!(checked(&mut net, source), [source], "all have seen the move, and its rows are collected");

    let replaced = put(&mut net, PEER, &old_name(), FILE, Durability::All);
    net.partition(&[COORDINATOR]);
    overwrite(&mut net, &old_name());
    assert_eq!(checked(&mut net, replaced), [], "replaced");
}
