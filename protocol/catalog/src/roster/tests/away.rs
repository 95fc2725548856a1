//! Members that are switched off for longer than `FORGET_AFTER_SECS`.

use kepler_testkit::effort::seeds;

use super::world::{World, id};
use super::{MINUTE, all, cluster};
use crate::roster::council::Bootstrap;

fn members(world: &World, at: usize) -> usize {
    world.council(at).roster().unwrap().members.len()
}

#[test]
fn any_two_of_three_are_a_majority_however_long_one_was_away() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 3);
        world.writing = true;
        world.crash(1);
        world.run(world.forget_after * 4);
        assert_eq!(members(&world, 0), 3, "seed {seed}");
        world.crash(2);
        world.run(world.forget_after);
        assert!(!world.is_ready(0), "seed {seed}: one of three is no majority");
        let acknowledged = world.acknowledged.len();
        world.start(1);
        world.run_until("the two that are up accept writes", MINUTE, |w| {
            w.is_ready(0) && w.is_ready(1) && w.acknowledged.len() > acknowledged
        });
        world.check();
    }
}

#[test]
fn automatic_removal_stops_at_three_members() {
    for seed in seeds(5, 1) {
        let mut world = cluster(seed, 4);
        world.crash(3);
        world.run_until("the fourth is removed", MINUTE, |w| w.settled(&all(3)));
        world.crash(2);
        world.run(world.forget_after * 3);
        assert_eq!(members(&world, 0), 3, "seed {seed}");
    }
}

#[test]
fn with_fewer_than_three_copies_the_third_member_is_removed_too() {
    for factor in [1, 2] {
        let mut world = World::of(u64::from(factor), 3);
        world.nodes.iter_mut().for_each(|node| node.replication_factor = factor);
        world.start_all();
        world.run_until("all are admitted", MINUTE, |w| w.settled(&all(3)));
        world.crash(2);
        world.run_until("it is removed", MINUTE, |w| w.settled(&all(2)));
    }
}

#[test]
fn a_long_silent_member_is_removed_before_a_newcomer_is_admitted() {
    for seed in seeds(10, 2) {
        let mut world = cluster(seed, 3);
        world.crash(2);
        world.run(world.forget_after * 2);
        let newcomer = world.add(Bootstrap::Join);
        world.start(newcomer);
        world.run_until("the newcomer has taken its place", MINUTE, |w| {
            assert!(members(w, 0) <= 3 && members(w, 1) <= 3, "seed {seed}");
            w.settled(&[0, 1, newcomer])
        });
    }
}

#[test]
fn an_operator_can_forget_the_third_member() {
    let mut world = cluster(1, 3);
    world.crash(2);
    world.run(world.forget_after * 2);
    let forgotten = world.step(0, |council, disk, now| council.forget(disk, now, id(2)).unwrap()).unwrap();
    assert_eq!(forgotten, Ok(()));
    world.run_until("it is forgotten", MINUTE, |w| w.settled(&all(2)));
}
