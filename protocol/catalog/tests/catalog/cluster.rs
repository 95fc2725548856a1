//! The outcomes of commands in small clusters, also under faults.

use std::time::Duration;

use kepler_catalog::command::{Command, Consistency, Outcome, Precondition, Refusal};
use kepler_catalog::storage::Storage;
use kepler_catalog::{Electorate, Step};
use kepler_testkit::effort::{seeds, with_seeds};
use kepler_types::durability::Durability;
use kepler_types::fitness::Responsiveness;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Moved, Version, head};

use super::net::{Net, Workload, content, electorate};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn dot_of(outcome: &Outcome) -> Dot {
    match outcome {
        Outcome::Published { version, .. } => version.dot,
        other => panic!("not published: {other:?}"),
    }
}

fn survivors_of(outcome: Outcome) -> Vec<Version> {
    match outcome {
        Outcome::Read { survivors, consistency: Consistency::Majority } => survivors,
        other => panic!("not read: {other:?}"),
    }
}

const NONE: Precondition = Precondition::None;
const QUORUM: Durability = Durability::Quorum;

#[test]
fn what_one_node_wrote_every_node_reads_at_once() {
    let mut net = Net::new(1, 5, 3);
    for number in 0..20 {
        let file = name(&format!("f{number}"));
        let dot = dot_of(&net.put((number % 5) as usize, &file, number, NONE, QUORUM));
        for node in 0..5 {
            let survivors = survivors_of(net.read(node, &file));
            assert_eq!(head(&survivors).map(|v| v.dot), Some(dot));
        }
    }
    net.run_for(Duration::from_secs(5));
    assert_eq!(net.check_equal(), Ok(()));
}

/// A majority of five is three, and the reader is one of them.
#[test]
fn a_name_is_read_from_a_majority_and_from_the_others_where_that_is_silent() {
    let mut net = Net::new(1, 5, 5);
    let file = name("x");
    let dot = dot_of(&net.put(0, &file, 1, NONE, Durability::All));
    net.run_for(Duration::from_secs(5));
    for _ in 0..40 {
        let before = net.sent;
        let read = net.command(0, Command::Read { name: file.clone(), least: Consistency::Local });
        assert_eq!(net.sent - before, 2);
        assert_eq!(survivors_of(net.wait(read).unwrap())[0].dot, dot);
    }

    net.cut.extend([(0, 1), (1, 0)]);
    let mut slowest = Duration::ZERO;
    for _ in 0..40 {
        let begun = net.now;
        assert_eq!(survivors_of(net.read(0, &file))[0].dot, dot);
        slowest = slowest.max(net.now.since(begun));
    }
    assert!(slowest >= Duration::from_millis(25), "the silent one was never asked");
    assert!(slowest < Duration::from_millis(250), "the others were asked late: {slowest:?}");
}

#[test]
fn a_name_that_nobody_wrote_is_read_as_empty() {
    let mut net = Net::new(2, 3, 3);
    assert_eq!(survivors_of(net.read(0, &name("x"))), []);
    assert_eq!(net.delete(0, &name("x"), QUORUM), Outcome::Refused(Refusal::NotFound));
}

#[test]
fn overwrites_and_deletes_supersede_what_they_saw_through_any_node() {
    let mut net = Net::new(3, 5, 3);
    let file = name("x");
    for number in 0..10 {
        dot_of(&net.put((number % 5) as usize, &file, number, NONE, QUORUM));
        let survivors = survivors_of(net.read(((number + 2) % 5) as usize, &file));
        assert_eq!(survivors.len(), 1);
        assert_eq!(survivors[0].depth(), number + 1);
    }
    dot_of(&net.delete(4, &file, QUORUM));
    assert!(survivors_of(net.read(2, &file)).iter().all(Version::is_tombstone));
    assert_eq!(net.delete(1, &file, QUORUM), Outcome::Refused(Refusal::NotFound));
    net.heal(Duration::from_secs(60));
    assert_eq!(net.check_equal(), Ok(()));
    for node in &net.nodes {
        assert_eq!((node.storage.all_survivors().count(), node.storage.all_stubs().count()), (0, 0));
    }
}

#[test]
fn of_two_overlapping_writes_the_one_that_finishes_last_is_the_head() {
    for quick_node in 0..3 {
        let mut net = Net::new(3, 3, 3);
        let file = name("x");
        dot_of(&net.put(0, &file, 1, NONE, QUORUM));
        let begin =
            Command::Begin { name: file.clone(), precondition: NONE, durability: QUORUM, moved: None };
        let Outcome::Begun { dot: slow } = net.ask(0, begin) else { panic!("not begun") };
        net.run_for(Duration::from_millis(100));
        let quick = dot_of(&net.put(quick_node, &file, 2, NONE, QUORUM));
        net.run_for(Duration::from_millis(100));
        let (content, created_at, within) = (Some(content(3)), net.clock(0), Duration::from_secs(9));
        dot_of(&net.ask(
            0,
            Command::Publish {
                dot: slow,
                content,
                source_file: None,
                is_deferred: false,
                created_at,
                by: None,
                within,
            },
        ));
        for node in 0..3 {
            let survivors = survivors_of(net.read(node, &file));
            assert_eq!(head(&survivors).map(|v| v.dot), Some(slow));
            assert!(survivors.iter().any(|v| v.dot == quick), "the other write is kept");
        }
    }
}

#[test]
fn a_minority_refuses_quorum_writes_within_ten_seconds_and_serves_what_it_has() {
    let mut net = Net::new(4, 3, 3);
    let file = name("x");
    let old = dot_of(&net.put(0, &file, 1, NONE, QUORUM));
    net.run_for(Duration::from_secs(2));
    net.partition(&[0]);
    let before = net.now;
    let refused = net.put(0, &file, 2, NONE, QUORUM);
    assert_eq!(refused, Outcome::Refused(Refusal::NoQuorum { answered: 1, needed: 2 }));
    assert!(net.now.since(before) < Duration::from_secs(10));
    let Outcome::Read { survivors, consistency: Consistency::Local } = net.read(0, &file) else {
        panic!("not served locally");
    };
    assert_eq!(head(&survivors).map(|v| v.dot), Some(old));
    let unknown = net.read(0, &name("y"));
    assert_eq!(unknown, Outcome::Refused(Refusal::NoQuorum { answered: 1, needed: 2 }));
    let new = dot_of(&net.put(1, &file, 3, NONE, QUORUM));
    net.heal(Duration::from_secs(10));
    assert_eq!(net.check_equal(), Ok(()));
    assert_eq!(net.expected().into_iter().collect::<Vec<_>>(), [new]);
}

/// So it is when the second member joins: for a moment a majority does not answer the first.
#[test]
fn who_cannot_vote_for_a_moment_refuses_no_write() {
    let mut net = Net::new(4, 2, 3);
    let file = name("x");
    dot_of(&net.put(0, &file, 1, NONE, QUORUM));
    let created_at = net.clock(0);
    net.set_standing(0, Err("a majority of the roster does not answer"));
    let delete = Command::Delete {
        name: file,
        version: None,
        precondition: NONE,
        durability: QUORUM,
        created_at,
        by: None,
    };
    let deleted = net.command(0, delete);
    net.run_for(Duration::from_millis(30));
    assert_eq!(net.outcomes.get(&deleted), None);
    net.set_standing(0, Ok(()));
    dot_of(&net.wait(deleted).unwrap());
}

#[test]
fn a_fast_write_is_shown_by_its_receiver_alone_until_it_is_settled() {
    let mut net = Net::new(5, 3, 3);
    let file = name("x");
    let old = dot_of(&net.put(1, &file, 1, NONE, QUORUM));
    net.partition(&[0]);
    let fast = dot_of(&net.put(0, &file, 2, NONE, Durability::Fast));
    net.heal_network();
    net.run_for(Duration::from_secs(10));
    let heads = |net: &mut Net| -> Vec<Option<Dot>> {
        (0..3).map(|node| head(&survivors_of(net.read(node, &file))).map(|v| v.dot)).collect()
    };
    assert_eq!(heads(&mut net), [Some(fast), Some(old), Some(old)]);
    net.crash(0);
    net.start(0);
    assert_eq!(heads(&mut net), [Some(fast), Some(old), Some(old)]);
    assert_eq!(net.ask(0, Command::Settle { dot: fast }), Outcome::Done);
    net.run_for(Duration::from_secs(1));
    assert_eq!(heads(&mut net), [Some(fast); 3]);
}

#[test]
fn a_save_that_surfaces_late_does_not_hide_a_later_one() {
    for (early, late) in [(0, 2), (2, 0)] {
        let mut net = Net::new(15, 3, 3);
        net.clocks.fill(0);
        let file = name("x");
        dot_of(&net.put(1, &file, 1, NONE, Durability::All));
        net.partition(&[early]);
        let hidden = dot_of(&net.put(early, &file, 2, NONE, Durability::Fast));
        net.run_for(Duration::from_secs(1));
        let acknowledged = dot_of(&net.put(late, &file, 3, NONE, QUORUM));
        net.heal_network();
        assert_eq!(net.ask(early, Command::Settle { dot: hidden }), Outcome::Done);
        net.run_for(Duration::from_secs(5));
        let survivors = survivors_of(net.read(1, &file));
        assert_eq!((survivors.len(), head(&survivors).unwrap().dot), (2, acknowledged));
    }
}

#[test]
fn a_fast_version_that_is_not_published_yet_is_not_missing_to_a_move() {
    let mut net = Net::new(14, 3, 3);
    let fast = dot_of(&net.put(0, &name("x"), 1, NONE, Durability::Fast));
    let relocate = |net: &mut Net| {
        let moved = Some(Moved { name: name("x"), dot: fast, tickets: [].into() });
        let begin = Command::Begin { name: name("y"), precondition: NONE, durability: QUORUM, moved };
        let Outcome::Begun { dot } = net.ask(0, begin) else { panic!("not begun") };
        let (content, created_at, within) = (Some(content(1)), net.clock(0), Duration::from_secs(9));
        net.ask(
            0,
            Command::Publish {
                dot,
                content,
                source_file: None,
                is_deferred: false,
                created_at,
                by: None,
                within,
            },
        )
    };
    let early = relocate(&mut net);
    assert!(matches!(early, Outcome::Refused(Refusal::NoQuorum { .. })), "{early:?}");
    assert_eq!(net.ask(0, Command::Settle { dot: fast }), Outcome::Done);
    net.run_for(Duration::from_secs(1));
    dot_of(&relocate(&mut net));
    assert_eq!(relocate(&mut net), Outcome::Refused(Refusal::NotFound));
}

/// The copy is from before the version was published: what others have seen of it shows that it was.
#[test]
fn a_fast_version_that_was_superseded_is_not_shown_by_an_older_copy_of_its_database() {
    let mut net = Net::new(12, 3, 3);
    let file = name("x");
    let fast = dot_of(&net.put(0, &file, 1, NONE, Durability::Fast));
    let copy = net.nodes[0].storage.clone();
    assert_eq!(net.ask(0, Command::Settle { dot: fast }), Outcome::Done);
    net.run_for(Duration::from_secs(1));
    let new = dot_of(&net.put(1, &file, 2, NONE, QUORUM));
    net.crash(0);
    net.nodes[0].storage = copy;
    net.start(0);
    let survivors = survivors_of(net.read(0, &file));
    assert_eq!(survivors.iter().map(|v| v.dot).collect::<Vec<_>>(), [new]);
}

/// Its reservations stand for five seconds.
#[test]
fn a_conditional_write_outlasts_the_reservations_of_a_node_that_died() {
    let (mut published, mut waited) = (0, 0);
    for seed in seeds(300, 300) {
        let mut net = Net::new(seed, 3, 3);
        let file = name("x");
        let precondition = Precondition::Head(dot_of(&net.put(0, &file, 1, NONE, QUORUM)));
        let begin = Command::Begin { name: file.clone(), precondition, durability: QUORUM, moved: None };
        let Outcome::Begun { dot } = net.ask(0, begin) else { panic!("not begun") };
        net.run_for(Duration::from_millis(100));
        let (content, created_at, within) = (Some(content(2)), UnixMillis(0), Duration::from_secs(9));
        net.command(
            0,
            Command::Publish {
                dot,
                content,
                source_file: None,
                is_deferred: false,
                created_at,
                by: None,
                within,
            },
        );
        let pause = net.rng.u64(..10);
        net.run_for(Duration::from_millis(pause));
        net.partition(&[0]);
        let begun = net.now;
        match net.put(1, &file, 3, precondition, QUORUM) {
            Outcome::Published { .. } => published += 1,
            Outcome::Refused(Refusal::PreconditionFailed { head }) => assert_eq!(head, Some(dot)),
            other => panic!("seed {seed}: {other:?} after {:?}", net.now.since(begun)),
        }
        waited += usize::from(net.now.since(begun) > Duration::from_secs(4));
    }
    assert!(published > 30 && waited > 30, "{published} were published, {waited} had to wait");
}

/// Writes that it had already accepted continue, and are awaited.
#[test]
fn who_is_about_to_leave_takes_no_more_writes_and_reads_all_the_same() {
    let mut net = Net::new(13, 3, 3);
    let file = name("x");
    let first = dot_of(&net.put(0, &file, 1, NONE, QUORUM));
    let fast = dot_of(&net.put(0, &name("y"), 2, NONE, Durability::Fast));
    net.nodes[0].catalog.as_mut().unwrap().set_closed(true);
    for durability in [Durability::Fast, QUORUM] {
        let refused = net.put(0, &file, 3, NONE, durability);
        assert!(matches!(refused, Outcome::Refused(Refusal::NotReady(_))), "{refused:?}");
    }
    let heads: Vec<Dot> = survivors_of(net.read(0, &file)).iter().map(|v| v.dot).collect();
    assert_eq!(heads, [first]);
    let unfinished = |net: &Net| {
        let node = &net.nodes[0];
        node.catalog.as_ref().unwrap().unfinished(&node.storage).unwrap()
    };
    assert!(unfinished(&net).is_some(), "the fast version is nowhere else");
    assert_eq!(net.ask(0, Command::Settle { dot: fast }), Outcome::Done);
    net.run_for(Duration::from_secs(2));
    assert_eq!(unfinished(&net), None);
    for node in 0..3 {
        let versions = survivors_of(net.read(node, &name("y")));
        assert_eq!(versions.iter().map(|v| v.dot).collect::<Vec<_>>(), [fast]);
    }
}

#[test]
fn both_sides_of_a_split_survive_as_head_and_conflict() {
    let mut net = Net::new(6, 3, 3);
    let file = name("x");
    dot_of(&net.put(0, &file, 1, NONE, QUORUM));
    net.run_for(Duration::from_secs(2));
    net.partition(&[2]);
    let here = dot_of(&net.put(2, &file, 2, NONE, Durability::Fast));
    let there = dot_of(&net.put(0, &file, 3, NONE, QUORUM));
    net.heal(Duration::from_secs(10));
    assert_eq!(net.expected().into_iter().collect::<Vec<_>>(), {
        let mut both = vec![here, there];
        both.sort();
        both
    });
    assert_eq!(net.check_equal(), Ok(()));
    net.conflicts.sort_unstable();
    assert_eq!(net.conflicts, [0, 1, 2], "every node says once that there is a conflict");
    let created_at = UnixMillis(0);
    let survivors = survivors_of(net.read(1, &file));
    let shown = head(&survivors).unwrap().dot;
    let conflict = if shown == here { there } else { here };
    let delete = Command::Delete {
        name: file.clone(),
        version: Some(conflict),
        precondition: NONE,
        durability: QUORUM,
        created_at,
        by: None,
    };
    dot_of(&net.ask(1, delete));
    let survivors = survivors_of(net.read(0, &file));
    assert_eq!(survivors.iter().filter(|v| !v.is_tombstone()).map(|v| v.dot).collect::<Vec<_>>(), [shown]);
}

#[test]
fn conditional_writes_succeed_on_the_head_and_on_nothing_else() {
    let mut net = Net::new(7, 5, 3);
    let file = name("x");
    let first = dot_of(&net.put(0, &file, 1, Precondition::Absent, QUORUM));
    let again = net.put(1, &file, 2, Precondition::Absent, QUORUM);
    assert_eq!(again, Outcome::Refused(Refusal::PreconditionFailed { head: Some(first) }));
    let second = dot_of(&net.put(2, &file, 3, Precondition::Head(first), QUORUM));
    let stale = net.put(3, &file, 4, Precondition::Head(first), QUORUM);
    assert_eq!(stale, Outcome::Refused(Refusal::PreconditionFailed { head: Some(second) }));
    dot_of(&net.delete(4, &file, QUORUM));
    let third = dot_of(&net.put(0, &file, 5, Precondition::Absent, QUORUM));
    assert_eq!(head(&survivors_of(net.read(3, &file))).map(|v| v.dot), Some(third));
    net.partition(&[0, 1]);
    let home = net.nodes[0].electorate.homes(&file)[0].nodes.clone();
    let alone = (0..2).filter(|n| home.contains(&net.nodes[*n].id)).count();
    let cut_off = if alone >= 2 { 2 } else { 0 };
    let refused = net.put(cut_off, &file, 6, Precondition::Head(third), QUORUM);
    assert!(matches!(refused, Outcome::Refused(Refusal::NoQuorum { .. })), "{refused:?}");
}

#[test]
fn writes_to_all_need_every_replica() {
    let mut net = Net::new(8, 3, 3);
    let file = name("x");
    let Outcome::Published { acked, wanted, .. } = net.put(0, &file, 1, NONE, Durability::All) else {
        panic!("not published");
    };
    assert_eq!((acked.len(), wanted), (3, 3));
    net.crash(2);
    net.look_around();
    let refused = net.put(0, &file, 2, NONE, Durability::All);
    assert_eq!(refused, Outcome::Refused(Refusal::NoQuorum { answered: 2, needed: 3 }));
}

#[test]
fn what_was_left_open_is_closed_after_the_next_start() {
    let mut net = Net::new(9, 3, 3);
    let begin = Command::Begin { name: name("x"), precondition: NONE, durability: QUORUM, moved: None };
    let Outcome::Begun { dot } = net.ask(0, begin.clone()) else { panic!("not begun") };
    assert!(!net.nodes[0].catalog.as_ref().unwrap().seen().contains(&dot));
    net.crash(0);
    net.start(0);
    net.run_for(Duration::from_secs(1));
    assert!(net.nodes[0].catalog.as_ref().unwrap().seen().contains(&dot));
    let publish = Command::Publish {
        dot,
        content: Some(content(1)),
        source_file: None,
        is_deferred: false,
        created_at: UnixMillis(0),
        by: None,
        within: Duration::from_secs(9),
    };
    assert_eq!(net.ask(0, publish), Outcome::Refused(Refusal::NotBegun));
    let Outcome::Begun { dot: next } = net.ask(0, begin) else { panic!("not begun") };
    assert_ne!(next.origin, dot.origin);
    assert_eq!(net.ask(0, Command::Abort { dot: next }), Outcome::Done);
    net.run_for(Duration::from_secs(10));
    for node in &net.nodes {
        let seen = node.storage.seen().unwrap();
        assert!(seen.contains(&dot) && seen.contains(&next));
    }
}

#[test]
fn a_node_that_is_not_ready_takes_writes_and_counts_for_no_majority() {
    let mut net = Net::new(10, 3, 3);
    let file = name("x");
    net.set_standing(0, Err("catching up"));
    let Outcome::Published { acked, .. } = net.put(0, &file, 1, NONE, QUORUM) else {
        panic!("not published");
    };
    assert!(!acked.contains(&net.nodes[0].id), "it voted: {acked:?}");
    let Outcome::Published { acked, .. } = net.put(1, &file, 2, NONE, QUORUM) else {
        panic!("not published");
    };
    assert!(!acked.contains(&net.nodes[0].id));
    net.crash(2);
    net.look_around();
    let refused = net.put(1, &file, 3, NONE, QUORUM);
    assert_eq!(refused, Outcome::Refused(Refusal::NoQuorum { answered: 1, needed: 2 }));
}

#[test]
fn a_failing_disk_fails_the_step_and_a_new_machine_goes_on() {
    let mut net = Net::new(11, 3, 3);
    net.nodes[0].storage.set_failing(true);
    let mut catalog = net.nodes[0].catalog.take().unwrap();
    let begin = Command::Begin { name: name("x"), precondition: NONE, durability: QUORUM, moved: None };
    let electorate = net.nodes[0].electorate.clone();
    let id = kepler_catalog::command::CommandId(u64::MAX);
    let step = &mut Step { storage: &mut net.nodes[0].storage, now: net.now, electorate: &electorate };
    let failed = catalog.handle_command(step, id, begin);
    assert!(failed.is_err());
    net.nodes[0].storage.set_failing(false);
    net.crash(0);
    net.start(0);
    dot_of(&net.put(0, &name("x"), 1, NONE, QUORUM));
}

#[test]
fn operations_go_on_under_a_new_roster() {
    for seed in seeds(30, 7) {
        let mut net = Net::new(seed, 4, 3);
        let file = name("x");
        let base = dot_of(&net.put(0, &file, 1, NONE, QUORUM));
        let begin = Command::Begin {
            name: file.clone(),
            precondition: Precondition::Head(base),
            durability: QUORUM,
            moved: None,
        };
        let Outcome::Begun { dot } = net.ask(1, begin) else { panic!("not begun") };
        let publish = Command::Publish {
            dot,
            content: Some(content(2)),
            source_file: None,
            is_deferred: false,
            created_at: UnixMillis(1),
            by: None,
            within: Duration::from_secs(9),
        };
        let id = net.command(1, publish);
        for node in 0..4 {
            let pause = net.rng.u64(..30);
            net.run_for(Duration::from_millis(pause));
            net.nodes[node].electorate.number = Some(2);
            net.roster_changed(node);
        }
        let outcome = net.wait(id).unwrap();
        let fine = matches!(outcome, Outcome::Published { .. } | Outcome::Refused(Refusal::Unknown { .. }));
        assert!(fine, "seed {seed}: {outcome:?}");
        assert_eq!(head(&survivors_of(net.read(3, &file))).map(|v| v.dot), Some(dot), "seed {seed}");
    }
}

#[test]
fn a_writer_that_is_taken_off_the_roster_while_it_publishes_tells_how_many_answers_it_needed() {
    let mut unknown = 0;
    for pause in 0..40 {
        let mut net = Net::new(1, 3, 3);
        let begin = Command::Begin { name: name("x"), precondition: NONE, durability: QUORUM, moved: None };
        let Outcome::Begun { dot } = net.ask(0, begin) else { panic!("not begun") };
        let within = Duration::from_secs(9);
        let publish = Command::Publish {
            dot,
            content: Some(content(1)),
            source_file: None,
            is_deferred: false,
            created_at: UnixMillis(1),
            by: None,
            within,
        };
        let id = net.command(0, publish);
        net.run_for(Duration::from_millis(pause));
        net.partition(&[0]);
        net.nodes[0].electorate = Electorate { number: Some(2), ..electorate([], 3) };
        net.roster_changed(0);
        if let Some(Outcome::Refused(refusal @ Refusal::Unknown { .. })) = net.wait(id) {
            assert_eq!(refusal, Refusal::Unknown { dot, answered: 0, needed: 2 });
            unknown += 1;
        }
    }
    assert!(unknown > 0, "it was never publishing");
}

/// A run under mixed faults. Returns the first violation as an error.
fn storm(seed: u64, nodes: usize) -> Result<usize, String> {
    let mut net = Net::new(seed, nodes, 3);
    let mut workload = Workload::new(4, 2, [0.2, 0.1, 0.25, 0.1]);
    for _ in 0..4 {
        net.loss = if net.rng.bool() { 0.05 } else { 0.0 };
        net.duplicates = if net.rng.bool() { 0.5 } else { 0.0 };
        net.slow = if net.rng.bool() { 0.02 } else { 0.0 };
        net.crashes = if net.rng.bool() { 0.003 } else { 0.0 };
        if net.rng.bool() {
            let lonely = net.rng.usize(..net.nodes.len());
            net.partition(&[lonely]);
        }
        workload.run(&mut net, Duration::from_secs(3));
        net.heal_network();
        workload.run(&mut net, Duration::from_secs(1));
    }
    net.heal(Duration::from_secs(45));
    workload.verdict(&mut net)?;
    Ok(workload.history.acked.values().map(Vec::len).sum())
}

#[test]
fn acknowledged_writes_survive_storms_and_catalogs_end_equal() {
    let mut acked = 0;
    for (nodes, seed) in with_seeds(3..=5, seeds(5, 5)) {
        acked += storm(seed, nodes).unwrap();
    }
    assert!(acked > 500, "only {acked} writes were acknowledged");
}

#[test]
fn no_acknowledged_write_is_lost_with_the_databases_of_a_minority() {
    for seed in seeds(8, 2) {
        let mut net = Net::new(seed, 3, 3);
        let mut workload = Workload::new(3, 2, [0.1, 0.1, 0.2, 0.0]);
        for _ in 0..3 {
            workload.run(&mut net, Duration::from_secs(1));
            let victim = net.rng.usize(..3);
            net.wipe(victim);
            workload.run(&mut net, Duration::from_millis(300));
            net.start(victim);
            workload.run(&mut net, Duration::from_secs(4));
        }
        net.heal(Duration::from_secs(45));
        workload.verdict(&mut net).unwrap();
    }
}

#[test]
fn two_conditional_writers_on_one_base_never_both_succeed() {
    let (mut one, mut none) = (0, 0);
    for (nodes, seed) in with_seeds(3..=5, seeds(330, 85)) {
        let mut net = Net::new(seed, nodes, 3);
        let file = name("x");
        let base = dot_of(&net.put(0, &file, 1, NONE, QUORUM));
        net.loss = [0.0, 0.1, 0.3][net.rng.usize(..3)];
        net.slow = [0.0, 0.2][net.rng.usize(..2)];
        net.duplicates = 0.3;
        let count = net.nodes.len();
        let mut dots = Vec::new();
        for node in [0, 1, count - 1] {
            let begin = Command::Begin {
                name: file.clone(),
                precondition: Precondition::Head(base),
                durability: QUORUM,
                moved: None,
            };
            if let Outcome::Begun { dot } = net.ask(node, begin) {
                dots.push((node, dot));
            }
        }
        let ids: Vec<_> = dots
            .iter()
            .map(|(node, dot)| {
                let publish = Command::Publish {
                    dot: *dot,
                    content: Some(content(dot.sequence)),
                    source_file: None,
                    is_deferred: false,
                    created_at: UnixMillis(0),
                    by: None,
                    within: Duration::from_secs(9),
                };
                net.command(*node, publish)
            })
            .collect();
        net.crashes = [0.0, 0.01][net.rng.usize(..2)];
        let outcomes: Vec<_> = ids.into_iter().filter_map(|id| net.wait(id)).collect();
        let winners = outcomes.iter().filter(|o| matches!(o, Outcome::Published { .. })).count();
        assert!(winners <= 1, "seed {seed}: {outcomes:?}");
        if winners == 1 {
            one += 1;
        } else {
            none += 1;
        }
    }
    assert!(one > none, "{one} races had a winner, {none} had none");
}

#[test]
fn a_listing_is_not_sure_of_members_that_are_not_ready() {
    let mut net = Net::new(5, 3, 3);
    net.run_for(Duration::from_secs(1));
    assert_eq!(net.ask(1, Command::Sync), Outcome::Synced(Consistency::Majority));
    net.set_standing(0, Err("catching up"));
    assert_eq!(net.ask(1, Command::Sync), Outcome::Synced(Consistency::Majority), "two of three know all");
    net.set_standing(2, Err("catching up"));
    assert_eq!(net.ask(1, Command::Sync), Outcome::Synced(Consistency::Local));
}

#[test]
fn a_listing_waits_longer_for_members_on_long_links_but_not_without_limit() {
    let waited = |round_trip_ms| {
        let mut net = Net::new(5, 3, 3);
        net.run_for(Duration::from_secs(1));
        net.step(0, |catalog, _| {
            catalog.handle_round_trip(Duration::from_millis(round_trip_ms));
            Ok(())
        });
        net.cut.extend([(1, 0), (2, 0)]);
        let asked = net.now;
        assert_eq!(net.ask(0, Command::Sync), Outcome::Synced(Consistency::Local));
        net.now.since(asked)
    };
    let [near, far, absurd] = [0, 200, 60_000].map(waited);
    assert!(near < Duration::from_secs(1) && far > Duration::from_secs(1), "{near:?}, {far:?}");
    assert!(absurd < Duration::from_secs(7), "{absurd:?}");
}

/// Three members, of which the first is told that the last is `responsiveness`.
fn beside_sick_member(responsiveness: Responsiveness) -> Net {
    let mut net = Net::new(5, 3, 3);
    net.run_for(Duration::from_secs(1));
    let sick = net.nodes[2].id;
    net.step(0, |catalog, _| {
        catalog.handle_lagging(&[(sick, responsiveness)].into());
        Ok(())
    });
    net
}

#[test]
fn a_listing_does_not_wait_for_a_lagging_member_unless_it_needs_it() {
    let mut net = beside_sick_member(Responsiveness::Lagging);
    net.cut.extend([(2, 0)]);
    let asked = net.now;
    assert_eq!(net.ask(0, Command::Sync), Outcome::Synced(Consistency::Majority));
    assert!(net.now.since(asked) < Duration::from_millis(300), "it has waited for the timeout");

    let mut net = beside_sick_member(Responsiveness::Lagging);
    net.cut.extend([(1, 0)]);
    assert_eq!(net.ask(0, Command::Sync), Outcome::Synced(Consistency::Majority));
}

#[test]
fn a_listing_does_not_count_on_an_unreached_member() {
    let mut net = beside_sick_member(Responsiveness::Unreached);
    assert_eq!(net.ask(0, Command::Sync), Outcome::Synced(Consistency::Majority));
    net.cut.extend([(1, 0)]);
    assert_eq!(net.ask(0, Command::Sync), Outcome::Synced(Consistency::Local));
}

#[test]
fn a_write_awaits_a_slower_member_unless_it_is_slower_and_lagging_and_all_awaits_both() {
    let fewest_acks = |responsiveness, durability| {
        let mut net = beside_sick_member(responsiveness);
        let acks =
            (0..20).map(|number| match net.put(0, &name("x"), number, Precondition::None, durability) {
                Outcome::Published { acked, .. } => acked.len(),
                other => panic!("{other:?}"),
            });
        acks.min().unwrap()
    };
    assert_eq!(fewest_acks(Responsiveness::Slower, QUORUM), 3);
    assert_eq!(fewest_acks(Responsiveness::SlowerAndLagging, QUORUM), 2);
    assert_eq!(fewest_acks(Responsiveness::SlowerAndLagging, Durability::All), 3);
}

#[test]
fn a_lagging_member_gets_a_conditional_write_that_ends_before_its_first_answer() {
    let mut net = beside_sick_member(Responsiveness::SlowerAndLagging);
    net.cut.extend([(2, 0), (2, 1), (1, 2)]);
    let written = dot_of(&net.put(0, &name("x"), 1, Precondition::Absent, QUORUM));
    net.run_for(Duration::from_millis(100));
    assert!(net.nodes[2].storage.survivor(&written).unwrap().is_some());
}
