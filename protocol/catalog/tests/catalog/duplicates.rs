//! A conditional write ends the duplicates of its base, and no other concurrent version.

use std::time::Duration;

use kepler_catalog::command::{Command, Outcome, Precondition};
use kepler_catalog::storage::Storage as _;
use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::net::{Net, content};

const SAME: u64 = 1;
const OTHER: u64 = 2;
const NEW: u64 = 3;

fn file() -> Name {
    "x".parse().unwrap()
}

/// A file with a conflict, a duplicate and a head, which is returned.
fn concurrent_versions() -> (Net, Dot) {
    let mut net = Net::new(0, 3, 3);
    let begin = || Command::Begin {
        name: file(),
        precondition: Precondition::None,
        durability: Durability::Quorum,
        moved: None,
    };
    let dots = [0, 1, 2].map(|node| match net.ask(node, begin()) {
        Outcome::Begun { dot } => dot,
        refused => panic!("{refused:?}"),
    });
    net.run_for(Duration::from_millis(100));
    for (node, number) in [OTHER, SAME, SAME].into_iter().enumerate() {
        let publish = Command::Publish {
            dot: dots[node],
            content: Some(content(number)),
            source_file: None,
            is_deferred: false,
            created_at: UnixMillis(1),
            by: None,
            within: Duration::from_secs(9),
        };
        net.ask(node, publish);
    }
    assert_eq!(contents(&mut net), [SAME, SAME, OTHER]);
    (net, dots[2])
}

fn contents(net: &mut Net) -> Vec<u64> {
    net.run_for(Duration::from_millis(100));
    let survivors = net.nodes[0].storage.survivors(&file()).unwrap();
    let mut numbers: Vec<u64> =
        survivors.into_iter().filter_map(|it| Some(it.version.content?.size)).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn a_conditional_write_replaces_the_duplicates_of_its_base() {
    let (mut net, head) = concurrent_versions();
    net.put(0, &file(), NEW, Precondition::Head(head), Durability::Quorum);
    assert_eq!(contents(&mut net), [OTHER, NEW]);
}

#[test]
fn a_delete_of_the_head_ends_its_duplicates_only_if_it_is_conditional() {
    for (is_conditional, names_version, left) in
        [(true, false, &[OTHER][..]), (true, true, &[OTHER]), (false, true, &[SAME, OTHER])]
    {
        let (mut net, head) = concurrent_versions();
        let delete = Command::Delete {
            name: file(),
            version: names_version.then_some(head),
            precondition: if is_conditional { Precondition::Head(head) } else { Precondition::None },
            durability: Durability::Quorum,
            created_at: UnixMillis(2),
            by: None,
        };
        net.ask(0, delete);
        assert_eq!(contents(&mut net), left, "{is_conditional}, {names_version}");
    }
}
