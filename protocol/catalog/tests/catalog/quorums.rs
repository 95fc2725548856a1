//! What a write answers when its time ends before all replicas have answered.

use std::time::Duration;

use kepler_catalog::command::{Command, Outcome, Precondition, Refusal};
use kepler_types::durability::Durability;
use kepler_types::name::Name;

use super::net::{Net, content, electorate};

fn name() -> Name {
    "x".parse().unwrap()
}

#[test]
fn a_write_that_has_its_quorum_succeeds_if_its_time_ends_while_it_awaits_a_straggler() {
    let mut net = Net::new(1, 3, 3);
    net.configure = |config| config.ack_grace = Duration::from_secs(5);
    net.crash(0);
    net.start(0);
    let begin = Command::Begin {
        name: name(),
        precondition: Precondition::None,
        durability: Durability::Quorum,
        moved: None,
    };
    let Outcome::Begun { dot } = net.ask(0, begin) else { panic!("not begun") };
    net.cut = [(2, 0)].into();
    let publish = Command::Publish {
        dot,
        content: Some(content(1)),
        source_file: None,
        is_deferred: false,
        created_at: net.clock(0),
        by: None,
        within: Duration::from_millis(400),
    };
    let began = net.now;
    let outcome = net.ask(0, publish);
    assert!(
        matches!(&outcome, Outcome::Published { acked, wanted: 3, .. } if acked.len() == 2),
        "{outcome:?}"
    );
    assert!(net.now.since(began) < Duration::from_secs(1), "it waited past its time");
}

#[test]
fn a_refusal_during_a_roster_change_counts_the_replicas_of_the_list_that_lacks_its_majority() {
    let mut net = Net::new(1, 5, 3);
    let ring_of = |nodes: [usize; 3]| electorate(nodes.map(|node| net.nodes[node].id), 3).rings;
    let rings = [ring_of([0, 3, 4]), ring_of([0, 1, 2])].concat();
    for node in 0..5 {
        net.nodes[node].electorate.rings.clone_from(&rings);
        net.roster_changed(node);
    }
    net.cut = [(3, 0), (4, 0)].into();
    let outcome = net.put(0, &name(), 1, Precondition::None, Durability::Quorum);
    assert_eq!(outcome, Outcome::Refused(Refusal::NoQuorum { answered: 1, needed: 2 }));
}
