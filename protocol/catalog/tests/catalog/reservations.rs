//! What a reservation costs, and what a restart does to it.

use std::time::Duration;

use kepler_catalog::Step;
use kepler_catalog::command::{Outcome, Precondition};
use kepler_catalog::message::{Base, Request, Reserve, Response, Vote};
use kepler_catalog::storage::{Storage as _, Table};
use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Context, Dot, Origin, Version};

use super::net::{Net, content};

const REPLICA: usize = 0;
const HOLDER: usize = 1;
const RIVAL: usize = 2;

fn file() -> Name {
    "x".parse().unwrap()
}

fn attempt_of(net: &Net, writer: usize) -> Dot {
    Dot { origin: Origin { node: net.nodes[writer].id, generation: 1 }, sequence: 1 }
}

/// The replica's response, and whether it needed a commit.
fn ask(net: &mut Net, writer: usize, request: Request) -> (Response, bool) {
    let from = net.nodes[writer].id;
    let node = &mut net.nodes[REPLICA];
    node.storage.begin();
    let mut step = Step { storage: &mut node.storage, now: net.now, electorate: &node.electorate };
    let response = node.catalog.as_mut().unwrap().handle_request(&mut step, from, request).unwrap();
    let has_written = node.storage.changes() > 0;
    node.storage.commit();
    (response, has_written)
}

fn reserve(net: &mut Net, writer: usize) -> Response {
    let attempt = attempt_of(net, writer);
    let reserve =
        Reserve { roster: 1, name: file(), attempt, base: Base::Absent, offers: vec![], moved: None };
    let (response, has_written) = ask(net, writer, Request::Reserve(reserve));
    assert!(!has_written, "a reservation costs no commit");
    response
}

fn vote(net: &mut Net, writer: usize) -> Response {
    let version = Version {
        name: file(),
        dot: attempt_of(net, writer),
        context: Context::new([]).unwrap(),
        count: 1,
        content: Some(content(1)),
        created_at: UnixMillis(1),
        moved: None,
        by: None,
        history: None,
        first: None,
    };
    ask(net, writer, Request::Vote(Vote { roster: 1, version, ended: None })).0
}

fn restart(net: &mut Net) {
    net.crash(REPLICA);
    net.start(REPLICA);
    net.run_for(Duration::from_millis(300));
}

fn cluster_with_reservation() -> Net {
    let mut net = Net::new(0, 3, 3);
    net.put(HOLDER, &"earlier".parse().unwrap(), 1, Precondition::Absent, Durability::Quorum);
    net.run_for(Duration::from_millis(300));
    assert_eq!(reserve(&mut net, HOLDER), Response::Reserved);
    assert_eq!(reserve(&mut net, RIVAL), Response::Held);
    net
}

#[test]
fn a_lost_reservation_gets_no_vote_and_a_vote_survives_a_restart() {
    let mut net = cluster_with_reservation();
    restart(&mut net);
    assert_eq!(reserve(&mut net, RIVAL), Response::Reserved, "every member is in touch");
    assert_eq!(vote(&mut net, RIVAL), Response::Voted);
    restart(&mut net);
    assert!(matches!(reserve(&mut net, HOLDER), Response::Gone(_)));
    assert_eq!(vote(&mut net, HOLDER), Response::Unvoted);
    assert_eq!(vote(&mut net, RIVAL), Response::Voted);
}

#[test]
fn a_reservation_that_was_left_behind_does_not_hide_that_the_base_is_gone() {
    let mut net = cluster_with_reservation();
    net.put(RIVAL, &file(), 1, Precondition::None, Durability::All);
    assert!(matches!(reserve(&mut net, RIVAL), Response::Gone(_)));
}

#[test]
fn a_restarted_replica_waits_out_the_reservation_of_a_silent_member() {
    let mut net = cluster_with_reservation();
    net.partition(&[HOLDER]);
    restart(&mut net);
    assert_eq!(reserve(&mut net, RIVAL), Response::Held);
    let outcome = net.put(RIVAL, &file(), 1, Precondition::Absent, Durability::Quorum);
    assert!(matches!(outcome, Outcome::Published { .. }), "{outcome:?}");
}

#[test]
fn a_restarted_replica_does_not_wait_for_a_silent_member_that_has_not_written() {
    let mut net = cluster_with_reservation();
    net.partition(&[RIVAL]);
    restart(&mut net);
    assert_eq!(reserve(&mut net, HOLDER), Response::Reserved);
}

#[test]
fn a_single_machine_reserves_at_once_after_its_start() {
    let mut net = Net::new(0, 1, 3);
    net.put(REPLICA, &"earlier".parse().unwrap(), 1, Precondition::Absent, Durability::Quorum);
    restart(&mut net);
    assert_eq!(reserve(&mut net, REPLICA), Response::Reserved);
}

#[test]
fn deletes_and_records_open_a_dot_for_the_next_write() {
    for name in [file(), Name::system("locks/x").unwrap()] {
        let mut net = Net::new(0, 1, 3);
        net.put(REPLICA, &name, 1, Precondition::Absent, Durability::Quorum);
        net.delete(REPLICA, &name, Durability::Quorum);
        assert_eq!(net.nodes[REPLICA].storage.records(Table::Open).unwrap().len(), 1, "{name}");
    }
}
