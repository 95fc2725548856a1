//! An operator's `forget` that has to wait.

use kepler_testkit::effort::seeds;

use super::world::{World, id};
use super::{MINUTE, all};
use crate::roster::council::{Bootstrap, OperatorRefused};

/// Nodes 3 and 4 of five are off, node 5 has joined, and node 0 is told to forget node 4.
fn with_waiting_removal(seed: u64) -> World {
    let mut world = World::of(seed, 5);
    world.forget_after = 60 * MINUTE;
    world.start_all();
    world.run_until("all are admitted", MINUTE, |w| w.settled(&all(5)));
    world.crash(3);
    world.crash(4);
    join(&mut world);
    forget(&mut world, 4);
    world
}

fn join(world: &mut World) {
    let newcomer = world.add(Bootstrap::Join);
    world.start(newcomer);
    world.run(MINUTE / 4);
}

fn forget(world: &mut World, index: usize) {
    world.step(0, |council, disk, now| council.forget(disk, now, id(index)).unwrap()).unwrap().unwrap();
}

fn cancel(world: &mut World, index: usize) -> Result<(), OperatorRefused> {
    world
        .step(0, |council, disk, now| council.cancel_forget(disk, now, &[id(index)].into()).unwrap())
        .unwrap()
}

fn restart(world: &mut World) {
    world.crash(0);
    world.start(0);
    world.run(MINUTE / 4);
}

#[test]
fn a_removal_outlasts_a_long_wait_and_a_restart() {
    let mut world = with_waiting_removal(1);
    world.run(2 * MINUTE);
    restart(&mut world);
    let pending = world.council(0).pending_removals().unwrap();
    assert!(pending.cause.contains(&format!("waits for {},", id(3))), "{pending:?}");
    world.start(3);
    world.run_until("it is removed", MINUTE, |w| w.settled(&[0, 1, 2, 3, 5]));
    assert_eq!(world.council(0).pending_removals(), None);
}

#[test]
fn no_later_floor_waits_for_a_member_that_is_being_forgotten() {
    for seed in seeds(3, 1) {
        let mut world = with_waiting_removal(seed);
        forget(&mut world, 3);
        world.run_until("both are removed", MINUTE, |w| w.settled(&[0, 1, 2, 5]));
    }
}

#[test]
fn a_removal_lapses_when_its_member_returns() {
    let mut world = with_waiting_removal(2);
    world.start(4);
    world.run_until("it lapses", MINUTE, |w| w.council(0).pending_removals().is_none());
    world.run(MINUTE / 4);
    world.crash(4);
    restart(&mut world);
    assert_eq!(world.council(0).roster().unwrap().members.len(), 6);
}

#[test]
fn a_member_whose_removal_is_cancelled_is_awaited_again() {
    let mut world = with_waiting_removal(3);
    assert_eq!(cancel(&mut world, 3), Err(OperatorRefused::NoRemoval(id(3))));
    assert_eq!(cancel(&mut world, 4), Ok(()));
    forget(&mut world, 3);
    restart(&mut world);
    assert!(!world.is_ready(5));
    world.start(3);
    world.run(MINUTE / 2);
    assert!(world.is_ready(5) && world.council(0).roster().unwrap().members.contains_key(&id(4)));
}

#[test]
fn newcomers_name_the_members_that_they_wait_for() {
    let mut world = with_waiting_removal(4);
    cancel(&mut world, 4).unwrap();
    join(&mut world);
    for newcomer in [5, 6] {
        let why = world.council(newcomer).standing().unwrap_err();
        assert!(why.contains(&format!("{} or {}", id(3), id(4))) && why.contains("cluster forget"), "{why}");
    }
}
