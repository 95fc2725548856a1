//! Tests of several replicators in a toy cluster. They are a program of their own, so that they link the optimised library.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod beyond;
mod coding;
mod lost;
mod promises;
mod sampled;
mod settled;
mod stand_in;
mod world;

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_api as api;
use kepler_chunks::replicator::{Event, Input};
use kepler_chunks::throttle::Pace;
use kepler_testkit::chance::PERCENT;
use kepler_testkit::effort::{find_seed, seeds, with_seeds};
use kepler_types::chunk::ChunkId;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;
use kepler_types::view::State;
use promises::promises;
use world::{World, chunk};

const SECOND: Duration = Duration::from_secs(1);

/// A cluster with this many files of one chunk each, published.
fn filled(seed: u64, nodes: usize, files: u64) -> World {
    let mut world = World::new(seed, nodes);
    world.run(SECOND);
    for number in 0..files {
        let dot = world.upload((number % nodes as u64) as usize, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.run(2 * SECOND);
    world
}

/// Every chunk is on its owners and nowhere else, and every node knows it.
fn assert_placed(world: &World, files: u64, why: &str) {
    for number in 0..files {
        let (holders, owners) = (world.holders(&chunk(number)), world.owners(&chunk(number)));
        let up: BTreeSet<usize> = holders.into_iter().filter(|at| world.is_up(*at)).collect();
        assert_eq!(up, owners, "{why}: chunk {number} at {:?}", world.now());
    }
    assert!(world.broken.is_empty(), "{why}: {:#?}", world.broken);
    for (at, machine) in world.nodes.iter().enumerate().filter_map(|(at, n)| Some((at, n.machine.as_ref()?)))
    {
        assert_eq!(machine.health(world.now()).surplus, 0, "{why}: n{at} counts copies that are gone");
    }
}

#[test]
fn a_cluster_at_rest_sends_and_deletes_nothing() {
    let mut world = filled(1, 5, 200);
    world.run(300 * SECOND);
    assert_eq!(world.sent, 0);
    assert_placed(&world, 200, "at rest");
}

#[test]
fn a_dead_nodes_chunks_are_copied_once_after_the_delay() {
    for seed in seeds(10, 2) {
        let mut world = filled(seed, 5, 200);
        let held = world.nodes[2].files.len() as u64;
        world.kill(2);
        world.run(9 * SECOND);
        assert_eq!(world.sent, 0, "seed {seed}: before the delay");
        world.run(40 * SECOND);
        assert_placed(&world, 200, "after a death");
        assert!(
            (held..=held * 12 / 10).contains(&world.sent),
            "seed {seed}: {} copies made of {held}",
            world.sent
        );
    }
}

#[test]
fn the_chunks_of_who_is_forgotten_are_copied_at_once_and_that_is_told() {
    let mut world = filled(2, 5, 100);
    let id = world.nodes[2].id;
    world.kill(2);
    world.run(4 * SECOND);
    assert_eq!(world.sent, 0, "before the delay");
    world.roster.number += 1;
    world.roster.members.remove(&id);
    for at in [0, 1, 3, 4] {
        let roster = world.roster.clone();
        world.input(at, Input::Roster(roster));
        world.view(at);
    }
    world.run(4 * SECOND);
    assert!(world.sent > 0, "nobody is waited for");
    for at in [0, 1, 3, 4] {
        assert!(world.nodes[at].events.contains(&Event::RepairStarted { node: id }), "n{at}");
    }
    world.run(40 * SECOND);
    assert_placed(&world, 100, "after it was forgotten");
}

#[test]
fn a_bounce_within_the_delay_moves_nothing() {
    let mut world = filled(3, 5, 200);
    for _ in 0..9 {
        world.kill(1);
        world.run(4 * SECOND);
        world.start(1);
        world.run(16 * SECOND);
    }
    assert_eq!(world.sent, 0);
    assert_placed(&world, 200, "after bounces");
}

#[test]
fn who_is_back_and_not_ready_yet_keeps_its_place_for_as_long_as_it_answers() {
    let mut world = filled(4, 5, 200);
    let all_believe = |world: &mut World, state| {
        [0, 2, 3, 4].into_iter().for_each(|at| world.believe(at, 1, state));
    };
    all_believe(&mut world, State::Joining);
    world.run(100 * SECOND);
    assert_eq!(world.sent, 0, "it has all it had");
    // From now on it hears nothing.
    world.nodes[1].machine = None;
    world.run(100 * SECOND);
    assert!(world.sent > 0, "what it held is copied after the delay");
}

#[test]
fn the_healer_is_replaced_when_it_dies_halfway() {
    for seed in seeds(5, 1) {
        let mut world = filled(seed, 6, 200);
        world.kill(0);
        world.run(13 * SECOND);
        let before = world.sent;
        world.kill(1);
        world.run(100 * SECOND);
        assert!(before < 150, "seed {seed}: it was over before");
        assert_placed(&world, 200, "after the healer's death");
    }
}

/// A node dies, and another that should send copies of what it held sends nothing.
fn stall(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, 6);
    world.run(SECOND);
    for number in 0..100 {
        let dot = world.upload(0, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.stalled = Some(1);
    world.run(2 * SECOND);
    world.kill(0);
    world.run(100 * SECOND);
    for number in 0..100 {
        let (holders, owners) = (world.holders(&chunk(number)), world.owners(&chunk(number)));
        if !owners.is_subset(&holders) {
            return Err(format!("ChunksEndOnOwners: chunk {number} is on {holders:?}, not {owners:?}"));
        }
    }
    Ok(())
}

#[test]
fn a_healer_that_stalls_is_replaced() {
    for seed in seeds(5, 1) {
        assert_eq!(stall(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_newcomer_gets_its_share_and_the_old_copies_go_after_the_grace() {
    let mut world = filled(5, 5, 200);
    world.kill(4);
    world.run(60 * SECOND);
    assert_placed(&world, 200, "without the fifth");
    // The node returns with all its data. It owns its chunks again, and their replacements become surplus.
    let before = world.sent;
    world.start(4);
    world.run(19 * SECOND);
    let copies: usize = (0..200).map(|n| world.holders(&chunk(n)).len()).sum();
    assert!(copies > 600, "surplus is kept for its grace: {copies}");
    world.run(60 * SECOND);
    assert_placed(&world, 200, "after its return");
    assert_eq!(world.sent, before, "it had everything");
}

#[test]
fn a_file_removed_by_hand_is_back_within_an_interval() {
    let mut world = filled(7, 3, 50);
    let victim = *world.nodes[1].files.iter().next().unwrap();
    world.nodes[1].files.remove(&victim);
    world.run(65 * SECOND);
    assert!(world.nodes[1].files.contains(&victim));
}

#[test]
fn rot_is_found_by_the_scrub_and_mended() {
    let mut world = filled(8, 3, 50);
    let victims: Vec<_> = world.nodes[1].files.iter().copied().take(5).collect();
    world.nodes[1].rotten.extend(&victims);
    world.input(1, Input::Scrub(api::Action::Start));
    world.run(20 * SECOND);
    assert!(world.nodes[1].rotten.is_empty());
    assert_placed(&world, 50, "after rot");
    let over = |event: &Event| *event == Event::Scrubbed { checked: 50, bad: 5 };
    assert!(world.nodes[1].events.iter().any(over), "{:?}", world.nodes[1].events);
}

#[test]
fn what_nothing_refers_to_goes_after_its_grace_and_does_not_come_back() {
    let mut world = filled(9, 4, 60);
    let dots: Vec<_> = world.chunks.keys().copied().collect();
    world.kill(3);
    world.run(5 * SECOND);
    dots.iter().for_each(|dot| world.end(*dot));
    world.run(25 * SECOND);
    assert!((0..60).any(|n| !world.holders(&chunk(n)).is_empty()), "not before its grace");
    world.run(200 * SECOND);
    world.start(3);
    world.run(300 * SECOND);
    for number in 0..60 {
        assert!(
            world.holders(&chunk(number)).is_empty(),
            "chunk {number}: {:?}",
            world.holders(&chunk(number))
        );
    }
    assert!(world.broken.is_empty(), "{:#?}", world.broken);
}

#[test]
fn who_leaves_goes_only_when_all_it_held_has_its_copies() {
    let mut world = filled(11, 4, 100);
    let id = world.nodes[2].id;
    for at in 0..4 {
        world.believe(at, 2, State::Leaving);
    }
    for _ in 0..120 {
        world.run(SECOND);
        for number in 0..100 {
            assert!(world.holders(&chunk(number)).len() >= 3, "chunk {number} has too few copies");
        }
    }
    assert!(world.nodes[2].events.contains(&Event::Drained), "{:?}", world.nodes[2].events.last());
    assert!(world.nodes[2].files.is_empty());
    world.roster.members.remove(&id);
    world.kill(2);
    assert_placed(&world, 100, "after leaving");
}

#[test]
fn nothing_is_deleted_while_too_many_are_dead() {
    let mut world = filled(13, 5, 100);
    let dots: Vec<_> = world.chunks.keys().copied().take(50).collect();
    world.kill(0);
    world.kill(1);
    world.run(3 * SECOND);
    dots.iter().for_each(|dot| world.end(*dot));
    let before: Vec<usize> = (2..5).map(|at| world.nodes[at].files.len()).collect();
    world.run(200 * SECOND);
    for (at, before) in (2..5).zip(before) {
        assert!(world.nodes[at].files.len() >= before, "n{at} deleted something");
        let health = world.nodes[at].machine.as_ref().unwrap().health(Instant::from_micros(400_000_000));
        assert!(health.breaker);
        assert!(
            health.waiting.iter().any(|w| w.what.contains("a tenth of its bandwidth limit")),
            "{:?}",
            health.waiting
        );
    }
    // Two nodes died together, so only single replicas get the full cap, and the first transfer is one. A single replica is
    // not recognized while its other owners disagree about owning it.
    let fast = world.paces.iter().filter(|(pace, _)| *pace == Pace::Full).count();
    assert!(fast > 0 && fast < world.paces.len(), "{:?}", world.paces);
    assert!(
        world.paces.iter().all(|(pace, copies)| *pace == Pace::Tenth || *copies == 1),
        "{:?}",
        world.paces
    );
    assert_eq!(world.paces[0], (Pace::Full, 1));
    world.paces.clear();
    world.start(0);
    world.start(1);
    world.run(300 * SECOND);
    let left: Vec<_> =
        world.chunks.iter().filter(|(dot, _)| !dots.contains(dot)).map(|(_, c)| c[0]).collect();
    for chunk in left {
        assert_eq!(world.holders(&chunk), world.owners(&chunk));
    }
    assert!(world.broken.is_empty(), "{:#?}", world.broken);
}

/// Minutes of crashes, deaths, wrong views, uploads and deletes, followed by a quiet period.
fn chaos(seed: u64, nodes: usize, minutes: u64) -> World {
    let mut world = World::new(seed, nodes);
    world.run(SECOND);
    world.network.usual.loss = 5 * PERCENT;
    let mut dots = Vec::new();
    let mut number = 0;
    let mut dead: Vec<(usize, Instant)> = Vec::new();
    for _ in 0..minutes * 60 {
        world.run(SECOND);
        let at = world.random.usize(0..nodes);
        match world.random.u8(0..40) {
            0 if dead.len() < nodes / 2 && world.is_up(at) => {
                world.kill(at);
                let down = Duration::from_secs(world.random.u64(1..90));
                dead.push((at, world.now() + down));
            }
            1 if world.is_up(at) => {
                // kill -9 and a start at once.
                world.kill(at);
                world.start(at);
            }
            2..5 => {
                let about = world.random.usize(0..nodes);
                let state = if world.random.bool() { State::Dead } else { State::Alive };
                if about != at && world.is_up(about) {
                    world.believe(at, about, state);
                    world.rumour(about, State::Alive);
                }
            }
            5..20 if world.is_up(at) => {
                number += 1;
                let chunks: Vec<ChunkId> = (0..2).map(|_| chunk(world.random.u64(0..60))).collect();
                dots.push((world.upload(at, number, &chunks), world.now()));
            }
            20..24 if !dots.is_empty() => {
                let (dot, _) = dots.swap_remove(world.random.usize(0..dots.len()));
                world.end(dot);
            }
            _ => {}
        }
        // Uploads take up to a minute and a half.
        for (dot, began) in dots.clone() {
            if world.now().since(began) > Duration::from_secs(dot.sequence * 7 % 90) {
                world.publish(dot);
            }
        }
        let (back, still): (Vec<_>, Vec<_>) = dead.iter().partition(|(_, until)| *until <= world.now());
        dead = still;
        back.into_iter().for_each(|(at, _)| world.start(at));
    }
    world.network.usual.loss = 0;
    for at in 0..nodes {
        world.start(at);
        for about in 0..nodes {
            world.believe(at, about, State::Alive);
        }
    }
    dots.iter().for_each(|(dot, _)| world.publish(*dot));
    world.run(400 * SECOND);
    world
}

fn judge(world: &mut World) -> Result<(), String> {
    if let Some(broken) = world.broken.first() {
        return Err(broken.clone());
    }
    for number in 0..60 {
        let chunk = chunk(number);
        let wanted = world.chunks.iter().any(|(dot, chunks)| chunks.contains(&chunk) && world.is_live(dot));
        let (holders, owners) = (world.holders(&chunk), world.owners(&chunk));
        let ever = world.chunks.values().any(|chunks| chunks.contains(&chunk));
        let expected = if wanted { owners } else { BTreeSet::new() };
        if ever && holders != expected {
            let state = world.describe(&chunk);
            return Err(format!(
                "ChunksEndOnOwners: chunk {number} is on {holders:?}, not {expected:?}\n{state}"
            ));
        }
    }
    let before = world.sent;
    world.run(200 * SECOND);
    if world.sent > before {
        Err(format!("SettlesAfterFaults: {} sent at rest", world.sent - before))
    } else {
        Ok(())
    }
}

#[test]
fn copies_end_where_they_belong_whatever_happened() {
    for (nodes, seed) in with_seeds(3..=6, seeds(8, 2)) {
        let mut world = chaos(seed, nodes, 5);
        if let Err(why) = judge(&mut world) {
            panic!("seed {seed}, {nodes} nodes: {why}");
        }
    }
}

/// Nodes that differ for minutes about who is alive, slow promises, and restarts in between.
fn split(seed: u64) -> Result<(), String> {
    let nodes = 7;
    let mut world = World::new(seed, nodes);
    world.run(SECOND);
    for number in 0..40 {
        let dot = world.upload((number % nodes as u64) as usize, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.slow = true;
    for _ in 0..12 {
        for at in 0..nodes {
            for about in (0..nodes).filter(|about| *about != at) {
                world.believe(at, about, State::Alive);
            }
            // Two dead of seven opens no circuit breaker.
            for _ in 0..2 {
                let about = world.random.usize(0..nodes);
                if about != at {
                    world.believe(at, about, State::Dead);
                }
            }
        }
        for _ in 0..6 {
            world.run(Duration::from_millis(world.random.clone().u64(5_000..20_000)));
            let at = world.random.usize(0..nodes);
            let believed = world.nodes[at].believes.clone();
            world.restart(at);
            world.nodes[at].believes = believed;
            world.view(at);
        }
    }
    match world.broken.first() {
        Some(broken) => Err(broken.clone()),
        None => Ok(()),
    }
}

#[test]
fn nodes_with_different_views_never_delete_against_each_other() {
    for seed in seeds(5, 1) {
        if let Err(why) = split(seed) {
            panic!("seed {seed}: {why}");
        }
    }
}

/// The trial finds the bug in a seed that passes without it. The `known` seed is tried first.
fn found(bug: Bug, known: u64, budget: u64, trial: fn(u64) -> Result<(), String>) {
    let seed = find_seed(bug, known, budget, |seed| {
        let _planted = Bugs::from([bug]).plant();
        trial(seed).err()
    });
    assert_eq!(trial(seed), Ok(()), "seed {seed} fails without {bug:?} too");
}

fn chaotic(seed: u64) -> Result<(), String> {
    judge(&mut chaos(seed, 3, 5))
}

#[test]
fn planted_bugs_are_found() {
    found(Bug::UnseenIsEnded, 0, 5, chaotic);
    found(Bug::PromiseForgotten, 0, 100, promises);
    found(Bug::PromiseNotDurable, 0, 100, promises);
    found(Bug::StalePromises, 0, 100, promises);
    found(Bug::GoneIsAHit, 0, 100, promises);
    found(Bug::OffersTheDead, 4, 30, chaotic);
    found(Bug::HitWithoutReference, 0, 30, chaotic);
    found(Bug::HealerNotReplaced, 0, 5, stall);
}
