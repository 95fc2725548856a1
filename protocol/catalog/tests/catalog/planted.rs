//! Each planted bug is found within a budget of seeds that passes without it.

use std::time::Duration;

use kepler_catalog::command::{Command, Consistency, Outcome, Precondition};
use kepler_catalog::internals;
use kepler_catalog::message::{Push, Request};
use kepler_catalog::storage::Storage;
use kepler_testkit::effort::{find_seed, full_or};
use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::UnixMillis;
use kepler_types::version::head;

use super::audit::{held, lose};
use super::net::{Net, Workload, content};

/// The harness finds the bug in a seed that passes without it. The `known` seed is tried first.
fn finds(budget: u64, bug: Bug, known: u64, harness: fn(u64) -> Result<(), String>) {
    let found = find_seed(bug, known, budget, |seed| {
        let _planted = Bugs::from([bug]).plant();
        harness(seed).err()
    });
    for seed in (0..full_or(budget, 0)).chain([found]) {
        harness(seed).unwrap();
    }
}

fn split(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let mut workload = Workload::new(3, 1, [0.3, 0.1, 0.3, 0.0]);
    workload.run(&mut net, Duration::from_secs(1));
    net.partition(&[seed as usize % 3]);
    workload.run(&mut net, Duration::from_secs(3));
    net.heal_network();
    workload.run(&mut net, Duration::from_secs(1));
    net.heal(Duration::from_secs(30));
    workload.verdict(&mut net)
}

#[test]
fn majorities_over_the_view_are_found() {
    finds(20, Bug::MajorityOverView, 0, split);
}

fn lose_databases(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let mut workload = Workload::new(3, 1, [0.0, 0.1, 0.4, 0.0]);
    net.slow = 0.1;
    for _ in 0..3 {
        workload.run(&mut net, Duration::from_secs(1));
        // While the last victim has not caught up, another loss would be that of a majority.
        let behind = net.nodes.iter().position(|node| node.electorate.standing.is_err());
        let victim = behind.unwrap_or_else(|| net.rng.usize(..3));
        net.wipe(victim);
        net.start(victim);
        workload.run(&mut net, Duration::from_secs(2));
    }
    net.heal(Duration::from_secs(30));
    workload.verdict(&mut net)
}

#[test]
fn reused_dots_are_found() {
    finds(20, Bug::ReuseDots, 1, lose_databases);
}

/// Each write is followed at once by a listing through another node, while messages are lost and a member is frozen or dead.
fn list_after_write(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 5, 3);
    (net.loss, net.slow) = (0.05, 0.05);
    let victim = net.rng.usize(..5);
    let mut sure = 0;
    for number in 0..30_u64 {
        match number {
            10 => net.partition(&[victim]),
            20 => {
                net.heal_network();
                net.crash(victim);
                net.look_around();
            }
            _ => {}
        }
        let up: Vec<usize> = (0..5).filter(|node| *node != victim || number < 10).collect();
        let (writer, reader) = (up[net.rng.usize(..up.len())], up[net.rng.usize(..up.len())]);
        let name: Name = format!("x{number}").parse().unwrap();
        let written = net.put(writer, &name, number, Precondition::None, Durability::Quorum);
        let Outcome::Published { version, .. } = written else { continue };
        let asked = net.now;
        match net.ask(reader, Command::Sync) {
            Outcome::Synced(Consistency::Majority) => sure += 1,
            Outcome::Synced(Consistency::Local) => continue,
            other => return Err(format!("{other:?}")),
        }
        if net.now.since(asked) > Duration::from_secs(1) {
            return Err(format!("a listing took {:?}", net.now.since(asked)));
        }
        if net.nodes[reader].storage.survivor(&version.dot).unwrap().is_none() {
            return Err(format!("n{reader} does not list what n{writer} acknowledged"));
        }
    }
    if sure < 15 { Err(format!("only {sure} of 30 listings were sure")) } else { Ok(()) }
}

#[test]
fn listings_that_ask_nobody_are_found() {
    finds(20, Bug::ListsWhatIsHere, 0, list_after_write);
}

/// One row on one disk says that more was seen of a log than was written, as one flipped bit does.
fn see_too_much(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let file = |number: u64| -> Name { format!("x{number}").parse().unwrap() };
    net.put(0, &file(0), 0, Precondition::None, Durability::Quorum);
    net.run_for(Duration::from_secs(5));
    net.crash(1);
    let storage = &mut net.nodes[1].storage;
    storage.begin();
    let seen = storage.seen().unwrap();
    let (origin, set) = seen.iter().next().unwrap();
    let mut more = set.clone();
    (1..=16).for_each(|number| _ = more.insert(number));
    storage.put_seen(origin, &more).unwrap();
    storage.commit();
    net.start(1);
    net.run_for(Duration::from_secs(10));
    for number in 1..10 {
        let put = net.put(0, &file(number), number, Precondition::None, Durability::Quorum);
        let Outcome::Published { version, .. } = put else { continue };
        let kept = (0..3).filter(|node| held(&net, *node).contains(&version.dot)).count();
        if kept < 2 {
            return Err(format!("seed {seed}: {kept} nodes keep what was acknowledged"));
        }
    }
    Ok(())
}

#[test]
fn dots_that_were_seen_before_they_were_written_are_found() {
    finds(3, Bug::ReuseDots, 1, see_too_much);
}

/// One disk loses a row, and the name is read before any audit.
fn read_what_one_lost(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let file: Name = "x".parse().unwrap();
    net.put(0, &file, 1, Precondition::None, Durability::Quorum);
    net.run_for(Duration::from_secs(5));
    let all = held(&net, 1);
    all.iter().for_each(|dot| lose(&mut net, 1, dot));
    (0..3).for_each(|node| _ = net.read(node, &file));
    net.run_for(Duration::from_secs(60));
    let kept: Vec<bool> = (0..3).map(|node| held(&net, node) == all).collect();
    if kept == [true; 3] { Ok(()) } else { Err(format!("seed {seed}: who has it: {kept:?}")) }
}

#[test]
fn a_loss_that_spreads_by_reading_is_found() {
    finds(10, Bug::LossSpreads, 0, read_what_one_lost);
}

/// A write reaches two of three; one of these loses its database, the other is cut off.
fn forget_and_split(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let mut workload = Workload::new(3, 1, [0.0, 0.1, 0.4, 0.0]);
    let (missed, forgot, left) = (seed as usize % 3, (seed as usize + 1) % 3, (seed as usize + 2) % 3);
    net.partition(&[missed]);
    workload.run(&mut net, Duration::from_secs(1));
    // Messages in flight still arrive, because a write on only one disk has no durability guarantee.
    net.run_for(Duration::from_secs(1));
    net.wipe(forgot);
    net.partition(&[left]);
    net.start(forgot);
    workload.run(&mut net, Duration::from_secs(2));
    net.heal(Duration::from_secs(30));
    workload.verdict(&mut net)
}

#[test]
fn an_amnesiac_replica_that_votes_is_found() {
    finds(10, Bug::AnswerBeforeReady, 0, forget_and_split);
}

/// One writer after another: each supersedes the one before, so nothing is ever in conflict.
fn take_turns(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 5, 3);
    let file: Name = "x".parse().unwrap();
    net.slow = 0.05;
    for number in 0..8 {
        let node = net.rng.usize(..5);
        net.put(node, &file, number, Precondition::None, Durability::Quorum);
        let Outcome::Read { survivors, .. } = net.read(node, &file) else { continue };
        if survivors.len() > 1 {
            return Err(format!("seed {seed}: {survivors:?} although nobody wrote at once"));
        }
    }
    Ok(())
}

#[test]
fn contexts_from_the_local_state_are_found() {
    finds(20, Bug::LocalContextOnly, 4, take_turns);
}

fn create_after_delete(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let file: Name = "x".parse().unwrap();
    net.put(0, &file, 1, Precondition::None, Durability::Quorum);
    net.delete(1, &file, Durability::Quorum);
    match net.put(2, &file, 2, Precondition::Absent, Durability::Quorum) {
        Outcome::Published { .. } => Ok(()),
        other => Err(format!("seed {seed}: a deleted name was not free: {other:?}")),
    }
}

#[test]
fn a_tombstone_as_head_is_found() {
    finds(3, Bug::TombstoneAsHead, 0, create_after_delete);
}

/// A file is deleted, written and deleted again, and one replica hears of the first end last.
fn late_end(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 3, 3);
    let (file, durability): (Name, _) = ("x".parse().unwrap(), Durability::Quorum);
    net.put(0, &file, 1, Precondition::None, durability);
    net.run_for(Duration::from_secs(2));
    net.partition(&[2]);
    net.delete(0, &file, durability);
    let again = [net.put(0, &file, 2, Precondition::None, durability), net.delete(0, &file, durability)];
    let versions = again.into_iter().filter_map(|outcome| match outcome {
        Outcome::Published { version, .. } => Some(version),
        _ => None,
    });
    let (writer, late) = (net.nodes[0].id, net.nodes[2].id);
    let push = Request::Push(Push { roster: None, versions: versions.collect() });
    net.step(2, |catalog, step| catalog.handle_request(step, writer, push).map(drop));
    let seen = net.nodes[2].catalog.as_ref().map(|catalog| catalog.seen().clone());
    for node in [0, 1] {
        let seen = seen.clone().ok_or("it does not run")?;
        net.step(node, |catalog, step| {
            internals::assume_seen(catalog, late, step.electorate.members[&late], seen);
            Ok(())
        });
    }
    net.run_for(Duration::from_secs(25));
    net.partition(&[]);
    match net.read(2, &file) {
        Outcome::Read { survivors, .. } if head(&survivors).is_none() => Ok(()),
        other => Err(format!("seed {seed}: what was deleted is read: {other:?}")),
    }
}

#[test]
fn a_last_tombstone_that_goes_before_earlier_ends_are_seen_is_found() {
    finds(3, Bug::TombstoneGoesFirst, 0, late_end);
}

#[test]
fn a_node_without_a_majority_does_not_serve_an_old_version_that_arrived_after_the_delete() {
    let mut net = Net::new(0, 3, 3);
    let file: Name = "x".parse().unwrap();
    net.partition(&[2]);
    let first = net.put(0, &file, 1, Precondition::None, Durability::Quorum);
    net.put(0, &file, 2, Precondition::None, Durability::Quorum);
    let delete = net.delete(0, &file, Durability::Quorum);
    let writer = net.nodes[0].id;
    for outcome in [delete, first] {
        let Outcome::Published { version, .. } = outcome else { panic!("{outcome:?}") };
        let push = Request::Push(Push { roster: None, versions: vec![version] });
        net.step(2, |catalog, step| catalog.handle_request(step, writer, push).map(drop));
    }
    let read = net.ask(2, Command::Read { name: file, least: Consistency::Local });
    assert!(matches!(read, Outcome::Refused(_)), "{read:?}");
}

/// Two writers that are no replicas, and a split while the first one's votes come in.
fn race(seed: u64) -> Result<(), String> {
    let mut net = Net::new(seed, 5, 3);
    let file: Name = "x".parse().unwrap();
    let durability = Durability::Quorum;
    let Outcome::Published { version, .. } = net.put(0, &file, 1, Precondition::None, durability) else {
        return Err(format!("seed {seed}: not written"));
    };
    let homes = net.nodes[0].electorate.homes(&file)[0].nodes.clone();
    let (home, away): (Vec<usize>, Vec<usize>) = (0..5).partition(|n| homes.contains(&net.nodes[*n].id));
    let begin =
        Command::Begin { name: file, precondition: Precondition::Head(version.dot), durability, moved: None };
    let mut begun = Vec::new();
    for node in &away {
        let Outcome::Begun { dot } = net.ask(*node, begin.clone()) else {
            return Err(format!("seed {seed}: not begun"));
        };
        begun.push((
            *node,
            Command::Publish {
                dot,
                content: Some(content(2)),
                source_file: None,
                is_deferred: false,
                created_at: UnixMillis(0),
                by: None,
                within: Duration::from_secs(9),
            },
        ));
    }
    net.run_for(Duration::from_millis(100));
    let mut ids = Vec::new();
    for (node, publish) in begun {
        ids.push(net.command(node, publish));
        let pause = net.rng.u64(10..60);
        net.run_for(Duration::from_millis(pause));
        // The first writer is left with one replica, and a slow one, until its reservations ran out.
        net.partition(&[away[0], home[0]]);
        net.slow = if ids.len() == 1 { 0.7 } else { 0.0 };
        net.run_for(Duration::from_millis(5000));
    }
    let outcomes: Vec<_> = ids.into_iter().filter_map(|id| net.wait(id)).collect();
    let winners = outcomes.iter().filter(|o| matches!(o, Outcome::Published { .. })).count();
    if winners > 1 { Err(format!("seed {seed}: {outcomes:?}")) } else { Ok(()) }
}

#[test]
fn repeated_votes_that_count_are_found() {
    finds(200, Bug::CountRepeatedVotes, 5, race);
}

/// One seed under several clock assignments ends with one head.
fn clocks(seed: u64) -> Result<(), String> {
    // Ties between undated versions go by node id, so no clock may decide anything.
    let bugs = match Bug::WallClockStamp.is_planted() {
        true => Bugs::from([Bug::UndatedVersions, Bug::WallClockStamp]),
        false => Bugs::from([Bug::UndatedVersions]),
    };
    let _planted = bugs.plant();
    let heads: Vec<Option<String>> = (0..4)
        .map(|assignment| {
            let mut net = Net::new(seed, 3, 3);
            let mut clocks = fastrand::Rng::with_seed(assignment);
            net.clocks = (0..3).map(|_| clocks.u64(..1_000_000_000)).collect();
            let file: Name = "x".parse().unwrap();
            net.put(0, &file, 1, Precondition::None, Durability::Quorum);
            net.run_for(Duration::from_secs(2));
            net.partition(&[2]);
            net.put(2, &file, 2, Precondition::None, Durability::Fast);
            net.put(0, &file, 3, Precondition::None, Durability::Quorum);
            net.heal(Duration::from_secs(10));
            let Outcome::Read { survivors, .. } = net.read(1, &file) else { return None };
            head(&survivors).map(|v| v.dot.to_string())
        })
        .collect();
    if heads.iter().all(|head| *head == heads[0]) { Ok(()) } else { Err(format!("seed {seed}: {heads:?}")) }
}

#[test]
fn stamps_from_the_wall_clock_are_found() {
    finds(5, Bug::WallClockStamp, 0, clocks);
}
