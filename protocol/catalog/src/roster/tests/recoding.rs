//! Changing the redundancy.

use std::collections::BTreeSet;

use kepler_types::identity::ClusterId;
use kepler_types::shard::{Redundancy, Scheme};

use super::world::{World, id};
use super::{MINUTE, all, cluster};
use crate::roster::council::{Bootstrap, OperatorRefused, RECODE_TRIES};
use crate::roster::{Change, DecidedRoster, Reason};

const CODED: Redundancy = Redundancy::Coded(Scheme::TwoPlusOne);

fn recode(world: &mut World, at: usize, redundancy: Redundancy) -> Result<(), OperatorRefused> {
    world.step(at, |council, disk, now| council.recode(disk, now, redundancy.into()).unwrap()).unwrap()
}

fn redundancy(world: &World, at: usize) -> Option<Redundancy> {
    world.council(at).roster().and_then(|roster| roster.redundancy)
}

fn await_redundancy(world: &mut World, members: &[usize], wanted: Redundancy) {
    world.run_until("all have the redundancy", MINUTE, |w| {
        w.settled(members) && members.iter().all(|at| redundancy(w, *at) == Some(wanted))
    });
}

fn coded_cluster(seed: u64, count: usize) -> World {
    let mut world = cluster(seed, count);
    assert_eq!(recode(&mut world, 1, CODED), Ok(()));
    await_redundancy(&mut world, &all(count), CODED);
    world
}

#[test]
fn the_redundancy_outlasts_restarts_joins_and_removals() {
    let mut world = coded_cluster(1, 3);
    world.writing = true;
    (0..3).for_each(|at| world.crash(at));
    world.start_all();
    let newcomer = world.add(Bootstrap::Join);
    world.start(newcomer);
    await_redundancy(&mut world, &all(4), CODED);
    world.crash(newcomer);
    await_redundancy(&mut world, &all(3), CODED);
    world.crash(2);
    world.run(world.forget_after * 2);
    let forgotten = world.step(0, |council, disk, now| council.forget(disk, now, id(2)).unwrap()).unwrap();
    assert_eq!(forgotten, Ok(()), "although too few members remain for the scheme");
    await_redundancy(&mut world, &all(2), CODED);
    assert_eq!(recode(&mut world, 0, Redundancy::Copies), Ok(()));
    await_redundancy(&mut world, &all(2), Redundancy::Copies);
    world.check();
}

#[test]
fn a_scheme_needs_enough_members() {
    let mut world = cluster(2, 3);
    let number = world.council(0).number();
    let refusal = |world: &mut World, to| recode(world, 0, to).unwrap_err().to_string();
    assert!(refusal(&mut world, Redundancy::Coded(Scheme::FourPlusTwo)).starts_with("4+2 needs 6 members"));
    assert_eq!(recode(&mut world, 0, Redundancy::Copies), Ok(()));
    world.run(RECODE_TRIES);
    assert_eq!((world.council(0).number(), redundancy(&world, 0)), (number, None));
}

#[test]
fn a_change_of_the_redundancy_changes_no_member() {
    let roster = cluster(4, 3).council(0).roster().unwrap().clone();
    let change = Change::recode(id(1), CODED);
    let decided = DecidedRoster::after(&roster, &change);
    assert_eq!((&decided.roster.members, &decided.previous().members), (&roster.members, &roster.members));
    assert_eq!(decided.gone().count(), 0);
    assert!(change.check().is_ok());
    assert!(Change { reason: Reason::Dead, ..change }.check().is_err());
    assert!(Change::member(id(1), None, Reason::Recoded).check().is_err());
}

#[test]
fn the_last_member_of_a_coded_cluster_joins_another_only_once_it_keeps_copies() {
    let mut world = coded_cluster(5, 3);
    (1..3).for_each(|at| world.crash(at));
    let lost: BTreeSet<_> = [id(1), id(2)].into();
    world.run_until("the majority is lost", MINUTE, |w| w.council(0).lost_majority() == lost);
    assert_eq!(
        world.step(0, |council, disk, now| council.forget_lost(disk, now, &lost).unwrap()),
        Some(Ok(()))
    );
    let cluster_of = |world: &World| world.council(0).constants().map(|constants| constants.cluster);
    let (own, other) = (cluster_of(&world), ClusterId([1; 16]));

    let others = [world.add(Bootstrap::Found { cluster: other, history: None }), world.add(Bootstrap::Join)];
    for at in others {
        world.network.sides[at] = 1;
        world.start(at);
    }
    world.run_until("there is a second cluster", MINUTE, |w| w.settled(&others));
    world.network.sides.fill(0);
    world.run(MINUTE);
    assert_eq!((cluster_of(&world), redundancy(&world, 0)), (own, Some(CODED)));

    assert_eq!(recode(&mut world, 0, Redundancy::Copies), Ok(()));
    world.run_until("there is one cluster", MINUTE, |w| w.settled(&[0, others[0], others[1]]));
    assert_eq!(cluster_of(&world), Some(other));
}
