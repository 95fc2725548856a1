//! Tests of one to seven councils in a small simulation.
#![allow(clippy::unwrap_used)]

mod arranging;
mod away;
mod duel;
mod lost;
mod model;
mod recoding;
mod removals;
mod wire;
pub(crate) mod world;

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_testkit::chance::PERCENT;
use kepler_testkit::effort::{find_seed, seeds, with_seeds};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::level::OLDEST_PEER;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::view::{Member, State, View};
use world::{World, id};

use super::council::{Bootstrap, OperatorRefused, Peer};
use super::message::{Question, RING_VERSION, Request};
use super::{Constants, Entry, Roster};

const MINUTE: Duration = Duration::from_secs(60);

fn all(count: usize) -> Vec<usize> {
    (0..count).collect()
}

/// A cluster of `count` that has formed and is quiet.
fn cluster(seed: u64, count: usize) -> World {
    let mut world = World::of(seed, count);
    world.start_all();
    world.run_until("all are admitted", MINUTE, |w| w.settled(&all(count)));
    world
}

#[test]
fn a_founder_alone_is_ready_at_once() {
    let mut world = World::of(1, 1);
    world.start(0);
    let roster = world.council(0).roster().unwrap();
    assert_eq!((roster.number, roster.members.len()), (1, 1));
    assert_eq!(world.council(0).standing(), Ok(()));
    assert_eq!(world.council(0).number(), Some(3));
    world.crash(0);
    world.start(0);
    assert_eq!(world.council(0).standing(), Ok(()));
    assert_eq!(world.council(0).roster().unwrap().number, 1);
}

#[test]
fn five_nodes_join_one_after_another() {
    let mut world = World::of(2, 5);
    for index in 0..5 {
        world.start(index);
        world.run_until("the newcomer is ready", MINUTE, |w| w.settled(&all(index + 1)));
    }
    assert_eq!(world.council(4).roster().unwrap().number, 5);
    let homes = world.council(4).electorate().homes(&"a".parse().unwrap());
    assert_eq!(homes.len(), 1);
    assert_eq!((homes[0].nodes.len(), homes[0].majority), (3, 2));
}

#[test]
fn seven_nodes_join_all_at_once_under_loss() {
    for seed in seeds(20, 5) {
        let mut world = World::of(seed, 7);
        (world.network.usual.loss, world.network.usual.duplication) = (20 * PERCENT, 20 * PERCENT);
        world.writing = true;
        world.start_all();
        world.run_until("all are admitted", MINUTE * 5, |w| w.settled(&all(7)));
        assert_eq!(world.council(0).roster().unwrap().number, 7, "seed {seed}");
        assert!(!world.acknowledged.is_empty(), "seed {seed}");
    }
}

#[test]
fn a_cluster_that_was_down_as_a_whole_comes_back_in_any_order() {
    for seed in seeds(30, 7) {
        let mut world = cluster(seed, 5);
        all(5).into_iter().for_each(|index| world.crash(index));
        world.run(MINUTE);
        let mut order = all(5);
        world.rng.shuffle(&mut order);
        for (count, index) in order.iter().enumerate() {
            world.start(*index);
            // The first majority waits 3 s for the remaining members.
            world.run(Duration::from_secs(if count == 2 { 4 } else { 1 }));
            let ready = order.iter().filter(|index| world.is_ready(**index)).count();
            // No majority, no answer: with three of five the three are ready.
            assert_eq!(ready, if count < 2 { 0 } else { count + 1 }, "seed {seed}\n{}", world.describe());
        }
        world.run_until("all are ready", MINUTE, |w| w.settled(&all(5)));
        assert_eq!(world.council(0).roster().unwrap().number, 5, "seed {seed}");
    }
}

#[test]
fn a_member_that_is_dead_for_long_enough_is_removed_and_rejoins_as_a_newcomer() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 4);
        let database = world.council(3).database();
        world.crash(3);
        world.run(world.forget_after - Duration::from_secs(1));
        assert_eq!(world.council(0).roster().unwrap().members.len(), 4, "seed {seed}: removed too early");
        world.run_until("the dead member is removed", MINUTE, |w| w.settled(&[0, 1, 2]));
        world.start(3);
        world.run_until("it is a member again", MINUTE, |w| w.settled(&all(4)));
        assert_ne!(world.council(3).database(), database, "seed {seed}");
    }
}

#[test]
fn two_dead_members_of_five_are_removed_one_after_the_other() {
    let mut world = cluster(3, 5);
    world.crash(3);
    world.crash(4);
    world.run_until("both are removed", MINUTE * 3, |w| w.settled(&[0, 1, 2]));
}

#[test]
fn two_halves_never_forget_each_other() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 4);
        world.writing = true;
        world.network.sides = vec![0, 0, 1, 1];
        world.run(world.forget_after * 3);
        for index in 0..4 {
            assert_eq!(world.council(index).roster().unwrap().members.len(), 4, "seed {seed}");
            let why = world.council(index).standing().unwrap_err();
            assert!(why.contains("majority"), "seed {seed}: {why}");
        }
        world.network.sides = vec![0; 4];
        world.run_until("all are ready", MINUTE, |w| w.settled(&all(4)));
        assert_eq!(world.council(0).roster().unwrap().number, 4, "seed {seed}");
    }
}

#[test]
fn the_larger_part_goes_on_without_the_smaller() {
    let mut world = cluster(5, 5);
    world.writing = true;
    world.network.sides = vec![0, 0, 0, 1, 1];
    world.run_until("the smaller part is removed", MINUTE * 3, |w| w.settled(&[0, 1, 2]));
    assert!(!world.is_ready(3) && !world.is_ready(4));
    world.network.sides = vec![0; 5];
    world.run_until("all are members again", MINUTE * 2, |w| w.settled(&all(5)));
}

#[test]
fn a_blank_node_takes_over_the_id_of_a_dead_one_but_not_of_a_live_one() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 4);
        let number = world.council(0).roster().unwrap().number;
        // Another node under the id of node 3, which is up: a stranger's key.
        world.crash(3);
        let (disk, key) = (std::mem::take(&mut world.nodes[3].disk), world.nodes[3].key);
        world.nodes[3].key = [99; 32];
        world.start(3);
        world.run(Duration::from_millis(300));
        assert!(!world.is_ready(3), "seed {seed}");
        assert!(
            world.refusals.iter().any(|(i, why)| *i == 3 && why.contains("in use")),
            "seed {seed} {:?} {}",
            world.refusals,
            world.describe()
        );
        world.run_until("it has the id of the dead one", MINUTE, |w| w.settled(&all(4)));
        let roster = world.council(0).roster().unwrap();
        assert_eq!((roster.number, roster.members[&id(3)].key), (number + 1, [99; 32]), "seed {seed}");
        // The old one returns: its id belongs to another now.
        world.crash(3);
        (world.nodes[3].disk, world.nodes[3].key) = (disk, key);
        world.refusals.clear();
        world.start(3);
        world.run(Duration::from_millis(300));
        assert!(!world.is_ready(3), "seed {seed}\n{}", world.describe());
    }
}

/// The node keeps its disk and its database. Only its identity key has changed.
#[test]
fn who_lost_its_identity_key_alone_is_soon_back() {
    for (members, seed) in with_seeds([4, 1], seeds(5, 2)) {
        let (mut world, last) = (cluster(seed, members), members - 1);
        world.crash(last);
        world.nodes[last].key = [99; 32];
        world.start(last);
        world.run_until("it is bound with its new key", MINUTE, |w| w.settled(&all(members)));
    }
}

#[test]
fn a_lost_database_gets_a_new_id_and_is_ready_only_when_it_has_seen_the_floor() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 4);
        world.writing = true;
        world.run(Duration::from_secs(5));
        world.writing = false;
        world.run(Duration::from_secs(2));
        let database = world.council(2).database();
        world.crash(2);
        world.nodes[2].disk = Default::default();
        world.exchange = false;
        world.start(2);
        world.run_until("it is admitted anew", MINUTE, |w| {
            w.council(0).roster().unwrap().members.get(&id(2)).is_some_and(|entry| entry.database != database)
        });
        world.run(Duration::from_secs(3));
        let why = world.council(2).standing().unwrap_err();
        assert!(why.contains("catching up"), "seed {seed}: {why}");
        assert!(world.is_ready(0) && world.is_ready(1) && world.is_ready(3), "seed {seed}");
        world.exchange = true;
        world.run_until("it is ready", MINUTE, |w| w.settled(&all(4)));
    }
}

/// With an even number of copies too, progress does not wait until a lost member is given up.
#[test]
fn whoever_lost_its_database_is_soon_back_however_many_copies_there_are() {
    for (factor, seed) in with_seeds([2, 3, 4], seeds(4, 1)) {
        let mut world = World::of(seed, 5);
        world.forget_after = 60 * MINUTE;
        world.nodes.iter_mut().for_each(|node| node.replication_factor = factor);
        world.start_all();
        world.run_until("all are admitted", MINUTE, |w| w.settled(&all(5)));
        world.writing = true;
        world.run(Duration::from_secs(5));
        world.crash(2);
        world.run(Duration::from_secs(2));
        world.writing = false;
        world.nodes[2].disk = Default::default();
        world.start(2);
        world.run_until("it is ready", 2 * MINUTE, |w| w.settled(&all(5)));
        let lacking = world.acknowledged.iter().filter(|(_, dot)| !world.nodes[2].disk.has(dot)).count();
        assert_eq!(lacking, 0, "seed {seed}, {factor} copies");
    }
}

/// The two may have acknowledged a write that only they had. It is lost with them, so waiting would not help.
#[test]
fn two_that_lost_their_databases_together_are_soon_back() {
    for (factor, seed) in with_seeds([2, 3], seeds(10, 2)) {
        let mut world = World::of(seed, 5);
        world.forget_after = 60 * MINUTE;
        world.nodes.iter_mut().for_each(|node| node.replication_factor = factor);
        world.start_all();
        world.run_until("all are admitted", MINUTE, |w| w.settled(&all(5)));
        for lost in [3, 4] {
            world.crash(lost);
            world.nodes[lost].disk = Default::default();
        }
        world.run(Duration::from_secs(2));
        world.start(3);
        world.start(4);
        world.run_until("both are ready", MINUTE, |w| w.settled(&all(5)));
    }
}

/// The absent member may have the lost database's writes, so it is awaited until an operator forgets it.
#[test]
fn who_lost_its_database_is_ready_once_another_that_is_away_is_forgotten() {
    for seed in seeds(10, 2) {
        let mut world = World::of(seed, 5);
        world.forget_after = 60 * MINUTE;
        world.start_all();
        world.run_until("all are admitted", MINUTE, |w| w.settled(&all(5)));
        world.crash(4);
        world.crash(3);
        world.nodes[3].disk = Default::default();
        world.run(Duration::from_secs(2));
        world.start(3);
        world.run(MINUTE);
        assert!(!world.is_ready(3), "seed {seed}: node 4 may know more");
        let forgotten =
            world.step(0, |council, disk, now| council.forget(disk, now, id(4)).unwrap()).unwrap();
        assert_eq!(forgotten, Ok(()), "seed {seed}");
        world.run_until("it is ready", MINUTE, |w| w.settled(&all(4)));
    }
}

/// It was cut off while two rosters were decided, and has confirmed neither.
#[test]
fn who_was_removed_without_hearing_of_it_returns_with_another_database() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 5);
        let databases = [3, 4].map(|node| world.council(node).database());
        world.network.sides = vec![0, 0, 0, 1, 1];
        world.run_until("both are removed", MINUTE * 3, |w| w.settled(&[0, 1, 2]));
        world.network.sides = vec![0; 5];
        world.run_until("both are members again", MINUTE * 2, |w| w.settled(&all(5)));
        for (node, before) in [3, 4].into_iter().zip(databases) {
            assert_ne!(world.council(node).database(), before, "seed {seed}, node {node}");
        }
    }
}

/// The members may be admitting that id. Another one would leave them with a member that can never vote.
#[test]
fn a_rejoining_node_keeps_its_new_database_id_over_a_crash() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 4);
        let removed = world.council(3).database();
        world.crash(3);
        world.run_until("it is removed", MINUTE * 2, |w| w.settled(&[0, 1, 2]));
        world.start(3);
        world.run_until("it asks to join", MINUTE, |w| w.council(3).database() != removed);
        let joining = world.council(3).database();
        assert!(!world.council(3).is_member(), "seed {seed}");
        world.crash(3);
        world.start(3);
        world.run_until("it is a member again", MINUTE, |w| w.settled(&all(4)));
        assert_eq!(world.council(3).database(), joining, "seed {seed}");
    }
}

/// The absent member may have lost its disk, and the remaining one could then decide no roster.
#[test]
fn nobody_resigns_who_leaves_too_few_behind() {
    assert_eq!(cluster(8, 1).council(0).leaves_a_majority(), Ok(()), "nobody is away");
    let mut world = cluster(8, 3);
    assert_eq!(world.council(1).leaves_a_majority(), Ok(()));
    world.crash(2);
    world.run(Duration::from_secs(5));
    let why = world.council(1).leaves_a_majority().unwrap_err();
    assert!(why.contains("start node-2"), "{why}");
    world.start(2);
    world.run_until("it is back", MINUTE, |w| w.council(1).leaves_a_majority() == Ok(()));
}

#[test]
fn a_restored_older_database_is_caught_by_a_mark() {
    for seed in seeds(20, 5) {
        let mut world = cluster(seed, 3);
        world.writing = true;
        world.run(Duration::from_secs(2));
        let (backup, database) = (world.nodes[1].disk.clone(), world.council(1).database());
        world.run(Duration::from_secs(3));
        world.writing = false;
        world.run(Duration::from_secs(1));
        world.crash(1);
        world.nodes[1].disk = backup;
        world.start(1);
        assert!(!world.is_ready(1), "seed {seed}");
        world.run_until("it is ready again", MINUTE, |w| w.settled(&all(3)));
        assert_ne!(world.council(1).database(), database, "seed {seed}");
        assert!(world.acknowledged.iter().all(|(_, dot)| world.nodes[1].disk.has(dot)), "seed {seed}");
    }
}

#[test]
fn a_member_that_left_is_removed_and_stays_out() {
    let mut world = cluster(6, 3);
    world.nodes[2].left = true;
    world.run_until("it is removed", MINUTE, |w| w.settled(&[0, 1]));
    world.run(MINUTE);
    assert_eq!(world.council(0).roster().unwrap().members.len(), 2);
    assert!(!world.is_ready(2));
}

#[test]
fn an_operator_forgets_a_member_that_is_gone_and_none_that_is_up() {
    let mut world = cluster(7, 4);
    let forget = |world: &mut World, index: usize| {
        world.step(0, |c, disk, now| c.forget(disk, now, id(index)).unwrap()).unwrap()
    };
    assert!(matches!(forget(&mut world, 3), Err(OperatorRefused::Alive(_))));
    assert!(matches!(forget(&mut world, 0), Err(OperatorRefused::Alive(_))));
    assert!(matches!(forget(&mut world, 9), Err(OperatorRefused::NotAMember(_))));
    world.crash(3);
    world.run(Duration::from_secs(3));
    assert_eq!(forget(&mut world, 3), Ok(()));
    world.run_until("it is forgotten", Duration::from_secs(10), |w| w.settled(&[0, 1, 2]));
}

#[test]
fn a_node_with_another_replication_factor_is_told_why_it_is_not_admitted() {
    let mut world = World::of(8, 2);
    world.nodes[1].replication_factor = 5;
    world.start_all();
    world.run(Duration::from_secs(5));
    assert_eq!(world.council(0).roster().unwrap().members.len(), 1);
    assert!(world.refusals.iter().any(|(i, why)| *i == 1 && why.contains("REPLICATION_FACTOR")));
    assert!(world.council(1).standing().unwrap_err().contains("REPLICATION_FACTOR"));
}

#[test]
fn the_level_of_a_roster_is_the_least_that_its_members_announced_last() {
    let entry = |key| Entry { key: [key; 32], database: DatabaseId([key; 16]), zone: None, capacity: 1 };
    let constants = Constants {
        cluster: ClusterId([0; 16]),
        reference_capacity: 1,
        replication_factor: 3,
        history: None,
    };
    let members = BTreeMap::from([(id(0), entry(0)), (id(1), entry(1))]);
    let roster = Roster::new(2, constants, members);
    let member = |index: usize, key: u8, state, level| Member {
        id: id(index),
        state,
        incarnation: 1,
        metadata: kepler_testkit::samples::metadata([key; 32], level),
    };
    let of = |members: &[Member]| roster.level(&View::without_ring(members.to_vec()));
    let (first, alive, dead) = (member(0, 0, State::Alive, 7), State::Alive, State::Dead);
    assert_eq!(of(&[first.clone(), member(1, 1, alive, 5)]), 5);
    assert_eq!(of(&[first.clone(), member(1, 1, dead, 5)]), 5, "it comes back with what it had");
    assert_eq!(of(&[first.clone(), member(1, 1, alive, 9), member(2, 2, alive, 1)]), 7, "no member");
    let later = member(0, 0, alive, OLDEST_PEER + 1);
    assert_eq!(of(std::slice::from_ref(&later)), OLDEST_PEER, "nothing is known of a member");
    assert_eq!(of(&[later, member(1, 2, alive, OLDEST_PEER + 1)]), OLDEST_PEER, "another has its id");
}

#[test]
fn a_founder_alone_joins_the_larger_cluster_of_the_same_key() {
    let mut world = cluster(9, 3);
    let lone = world.add(Bootstrap::Found { cluster: ClusterId([1; 16]), history: None });
    world.start(lone);
    assert!(world.is_ready(lone));
    world.run_until("there is one cluster", MINUTE, |w| w.settled(&all(4)));
    assert_eq!(world.council(lone).constants().unwrap().cluster, ClusterId([7; 16]));
    // Two founders: the one with the greater id joins the other.
    let mut world = World::new(10);
    world.add(Bootstrap::Found { cluster: ClusterId([2; 16]), history: None });
    world.add(Bootstrap::Found { cluster: ClusterId([1; 16]), history: None });
    world.start_all();
    world.run_until("there is one cluster", MINUTE, |w| w.settled(&all(2)));
    assert_eq!(world.council(0).constants().unwrap().cluster, ClusterId([1; 16]));
}

#[test]
fn who_was_stopped_for_long_does_not_answer_on_silence_it_has_not_noticed() {
    let mut world = cluster(11, 3);
    world.crash(1);
    world.crash(2);
    let later = world.now() + world.forget_after;
    let council = world.nodes[0].council.as_mut().unwrap();
    assert_eq!(council.standing(), Ok(()));
    council.advance(later);
    assert!(council.standing().unwrap_err().contains("majority"));
}

/// Tolerable faults: loss, duplicates, reordering, crashes at any step, partitions, late joiners, and one lost or
/// restored database at a time. The cluster must recover once they end.
fn chaos(seed: u64) -> World {
    let mut world = World::of(seed, 5);
    // No member is given up, because that would lose writes permanently.
    world.forget_after = MINUTE;
    (world.network.usual.loss, world.network.usual.duplication) =
        (world.rng.u32(..30) * PERCENT, world.rng.u32(..30) * PERCENT);
    world.exchange_rate = [2, 10, 100][world.rng.usize(..3)];
    world.network.usual.jitter = Duration::from_millis(world.rng.u64(1..60));
    world.crashes = world.rng.u32(..60) * PERCENT / 100;
    world.writing = true;
    world.start(0);
    let mut backups: Vec<Option<_>> = vec![None; 5];
    let mut damaged = None;
    for _ in 0..40 {
        let pause = world.rng.u64(20..900);
        world.run(Duration::from_millis(pause));
        let index = world.rng.usize(..5);
        let up = world.nodes[index].council.is_some();
        // Another database may be lost only after the last loss is repaired.
        if damaged.is_some_and(|d: usize| {
            world.is_ready(d) && world.council(d).number().is_some_and(|n| n % 2 == 1)
        }) {
            damaged = None;
        }
        match world.rng.u8(..10) {
            0..4 if !up => world.start(index),
            4 if up && damaged.is_none() => world.crash(index),
            5 if up => backups[index] = Some(world.nodes[index].disk.clone()),
            6 if up && damaged.is_none() && world.acknowledged.len() > 3 && world.quiet() => {
                world.crash(index);
                world.nodes[index].disk = backups[index].take().unwrap_or_default();
                world.nodes[index].founding = Bootstrap::Join;
                backups = vec![None; 5];
                damaged = Some(index);
                world.start(index);
            }
            7 => world.network.sides = (0..5).map(|_| world.rng.usize(..2)).collect(),
            8 | 9 => world.network.sides = vec![0; 5],
            _ => {}
        }
    }
    (world.network.usual.loss, world.network.usual.duplication, world.crashes) = (0, 0, 0);
    (world.network.sides, world.exchange_rate) = (vec![0; 5], 100);
    world
}

fn heal(world: &mut World) {
    for index in 0..world.nodes.len() {
        if world.nodes[index].council.is_none() {
            world.start(index);
        }
    }
    world.run_until("peace", MINUTE * 5, |w| w.settled(&all(5)));
    world.run(Duration::from_secs(3));
    (0..50).for_each(|turn| {
        world.read(turn % 5);
    });
    world.check();
}

#[test]
fn rosters_and_acknowledged_writes_survive_chaos() {
    let (mut acknowledged, mut reads) = (0, 0);
    for seed in seeds(25, 6) {
        let mut world = chaos(seed);
        world.check();
        heal(&mut world);
        acknowledged += world.acknowledged.len();
        reads += world.reads;
    }
    assert!(acknowledged > 300 && reads > 1_000, "{acknowledged} writes, {reads} reads");
}

/// A database restored from before an acknowledged write, which only it and one other had.
fn restored(seed: u64) -> World {
    let mut world = cluster(seed, 3);
    (world.exchange, world.only) = (false, Some(1));
    let backup = world.nodes[1].disk.clone();
    world.write_to("n0", &[0, 1]);
    world.run(Duration::from_secs(1));
    world.crash(1);
    world.nodes[1].disk = backup;
    world.start(1);
    for _ in 0..400 {
        (0..3).for_each(|reader| {
            world.read_name(reader, "n0");
        });
        world.turn();
    }
    world
}

/// A name acknowledged by two replicas of which one dies and is removed while the other is cut
/// off; then a newcomer asks to be let in.
fn removed_unconfirmed(seed: u64) -> World {
    let mut world = World::of(seed, 6);
    all(5).into_iter().for_each(|index| world.start(index));
    world.run_until("five are admitted", MINUTE, |w| w.settled(&all(5)));
    world.exchange = false;
    let homes = world.council(0).electorate().homes(&"n0".parse().unwrap()).remove(0).nodes;
    let at = |node| all(5).into_iter().find(|index| id(*index) == node).unwrap();
    let (dies, away) = (at(homes[0]), at(homes[1]));
    world.write_to("n0", &[dies, away]);
    world.crash(dies);
    let number = world.council(at(homes[2])).roster().unwrap().number;
    let rest: Vec<usize> = all(5).into_iter().filter(|i| *i != dies && *i != away).collect();
    // The one that is cut off was heard from late enough not to be given up with the dead one.
    world.run(world.forget_after - Duration::from_secs(4));
    world.network.sides[away] = 1;
    let removed = |w: &World| rest.iter().all(|i| w.council(*i).roster().unwrap().number > number);
    let end = world.now() + Duration::from_secs(14);
    while world.now() < end {
        rest.iter().for_each(|reader| {
            world.read_name(*reader, "n0");
        });
        world.turn();
        if world.nodes[5].council.is_none() && removed(&world) {
            world.start(5);
        }
    }
    assert!(removed(&world), "seed {seed}\n{}", world.describe());
    world
}

/// Members that restart all the time let in newcomers that ask all of them at once.
fn duel(seed: u64) -> World {
    let mut world = World::of(seed, 7);
    (0..3).for_each(|index| world.start(index));
    world.run_until("three are admitted", MINUTE, |w| w.settled(&all(3)));
    (3..7).for_each(|index| world.start(index));
    (world.network.usual.loss, world.network.usual.duplication, world.crashes) =
        (10 * PERCENT, 20 * PERCENT, PERCENT);
    world.network.usual.jitter = Duration::from_millis(30);
    let end = world.now() + Duration::from_secs(12);
    while world.now() < end && world.violations.is_empty() {
        let pause = world.rng.u64(5..150);
        world.run(Duration::from_millis(pause));
        if world.rng.u8(..3) == 0 {
            world.network.sides = (0..7).map(|_| world.rng.usize(..2)).collect();
        }
        let crashed = world.rng.usize(..7);
        world.crash(crashed);
        for index in 0..7 {
            if world.nodes[index].council.is_none() {
                world.start(index);
            }
        }
    }
    world
}

/// One member decides and is cut off before it can tell; the other that accepted restarts, and
/// the third proposes something else.
fn decided_unheard(seed: u64) -> World {
    let mut world = World::of(seed, 3);
    world.start_all();
    world.run_until("three are admitted", MINUTE, |w| w.settled(&all(3)));
    world.add(Bootstrap::Join);
    world.add(Bootstrap::Join);
    let ask = |world: &mut World, member: usize, newcomer: usize| {
        let key = [newcomer as u8 + 1; 32];
        let entry =
            Entry { key, database: DatabaseId(key[..16].try_into().unwrap()), zone: None, capacity: 1 };
        let (database, ring_version) = (entry.database, RING_VERSION);
        let question = Question::Join { entry, replication_factor: 3, ring_version };
        let request = Request { number: 0, cluster: None, database, mark: 0, question };
        let peer = Peer { node: id(newcomer), key };
        world.step(member, |c, disk, now| c.handle_request(disk, now, peer, request).unwrap());
    };
    world.network.sides = vec![0, 0, 1, 1, 0];
    ask(&mut world, 0, 3);
    world.run_until("it is decided", MINUTE, |w| w.decided.len() == 4);
    world.network.sides = vec![0, 1, 1, 1, 1];
    world.crash(1);
    world.start(1);
    let end = world.now() + Duration::from_secs(10);
    while world.now() < end && world.council(2).roster().unwrap().number == 3 {
        ask(&mut world, 2, 4);
        world.run(Duration::from_millis(100));
    }
    assert_eq!(world.council(2).roster().unwrap().number, 4, "seed {seed}\n{}", world.describe());
    world
}

#[test]
fn what_one_member_has_decided_is_decided_for_all() {
    for seed in seeds(20, 5) {
        let world = decided_unheard(seed);
        world.check();
        assert!(world.council(2).roster().unwrap().members.contains_key(&id(3)), "seed {seed}");
    }
}

#[test]
fn a_name_is_not_read_from_who_lost_it_or_never_had_it() {
    for seed in seeds(20, 5) {
        restored(seed).check();
        removed_unconfirmed(seed).check();
    }
}

#[test]
fn duelling_proposers_that_crash_decide_one_roster_for_each_number() {
    let mut greatest = 0;
    for seed in seeds(8, 8) {
        let world = duel(seed);
        world.check();
        greatest = greatest.max(world.decided.len());
    }
    assert!(greatest > 4, "hardly anything was decided");
}

/// Names a planted mistake and runs what finds it, from a seed.
type Schedule = fn(u64) -> World;

#[test]
fn planted_mistakes_are_found() {
    let plants: [(Bug, Schedule); 5] = [
        (Bug::ReadyWithoutNonces, restored),
        (Bug::KeepDatabaseIdWhenBehind, restored),
        (Bug::ProposeBeforeFloor, removed_unconfirmed),
        (Bug::SingleListBeforeFloor, removed_unconfirmed),
        (Bug::ForgetPromises, decided_unheard),
    ];
    for (bug, run) in plants {
        let _planted = Bugs::from([bug]).plant();
        find_seed(bug, 0, 5, |seed| run(seed).violations.first().cloned());
    }
}

#[test]
fn a_dead_machine_is_shown_as_left_once_it_is_off_the_roster() {
    let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: 1 };
    let constants = Constants {
        cluster: ClusterId([0; 16]),
        reference_capacity: 1,
        replication_factor: 3,
        history: None,
    };
    let roster = Roster::new(2, constants, BTreeMap::from([(id(0), entry)]));
    let members = [(0, State::Dead), (1, State::Dead), (2, State::Joining)].map(|(index, state)| Member {
        id: id(index),
        state,
        incarnation: 1,
        metadata: kepler_testkit::samples::metadata([0; 32], OLDEST_PEER),
    });
    let view = View::without_ring(members.clone());
    let shown = members.map(|member| roster.shown_state(&view, &member));
    assert_eq!(shown, [State::Dead, State::Left, State::Joining]);
}
