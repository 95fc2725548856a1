//! When the dot of an abandoned write is closed.

use std::time::Duration;

use kepler_catalog::command::{Command, Outcome, Precondition};
use kepler_catalog::internals::MAX_ABANDONED;
use kepler_catalog::storage::Storage;
use kepler_types::durability::Durability;
use kepler_types::version::Dot;

use super::net::Net;

const A_WHILE: Duration = Duration::from_secs(10);

fn begin(net: &mut Net) -> Dot {
    let name = "x".parse().unwrap();
    let precondition = Precondition::None;
    match net.ask(0, Command::Begin { name, precondition, durability: Durability::Fast, moved: None }) {
        Outcome::Begun { dot } => dot,
        other => panic!("not begun: {other:?}"),
    }
}

fn abort(net: &mut Net, dot: Dot) {
    assert_eq!(net.ask(0, Command::Abort { dot }), Outcome::Done);
}

fn is_closed(net: &Net, dot: Dot) -> bool {
    net.nodes[0].storage.seen().unwrap().contains(&dot)
}

#[test]
fn a_dot_waits_for_an_absent_member_unless_its_write_began_in_the_outage() {
    let mut net = Net::new(1, 3, 3);
    let before = begin(&mut net);
    net.crash(2);
    net.look_around();
    let during = begin(&mut net);
    abort(&mut net, before);
    abort(&mut net, during);
    net.run_for(A_WHILE);
    assert!(!is_closed(&net, before) && is_closed(&net, during));

    net.start(2);
    net.run_for(A_WHILE);
    assert!(is_closed(&net, before));
}

fn fail_write(net: &mut Net) -> Dot {
    let dot = begin(net);
    abort(net, dot);
    dot
}

#[test]
fn above_the_cap_the_log_ends_and_none_of_its_dots_is_closed_without_the_silent_member() {
    let mut net = Net::new(2, 3, 3);
    let long_upload = begin(&mut net);
    net.crash(2);
    let mut dots = Vec::from_iter((0..MAX_ABANDONED).map(|_| fail_write(&mut net)));
    abort(&mut net, long_upload);
    dots.push(long_upload);
    net.run_for(2 * A_WHILE);
    let later = fail_write(&mut net);
    net.run_for(A_WHILE);
    assert!(!dots.iter().any(|dot| is_closed(&net, *dot)));
    assert!(later.origin != long_upload.origin && is_closed(&net, later), "further dots do not pile up");

    net.start(2);
    net.run_for(A_WHILE);
    assert!(dots.into_iter().all(|dot| is_closed(&net, dot)));

    net.crash(2);
    let after_its_answer = fail_write(&mut net);
    net.run_for(A_WHILE);
    assert!(!is_closed(&net, after_its_answer));
}
