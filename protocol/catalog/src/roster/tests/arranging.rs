//! Changing the copies, the voters and the tokens.

use super::world::{World, id};
use super::{MINUTE, all, cluster};
use crate::roster::council::{Bootstrap, OperatorRefused};
use crate::roster::recoding::{self, Goal};
use crate::roster::{Arrangement, Change, DecidedRoster, MAX_MEMBERS, Reason, Roster};

fn ask(world: &mut World, goal: Goal) -> Result<(), OperatorRefused> {
    world.step(0, |council, disk, now| council.recode(disk, now, goal).unwrap()).unwrap()?;
    world.run(MINUTE / 6);
    Ok(())
}

fn roster(world: &World) -> &Roster {
    world.council(0).roster().unwrap()
}

fn join(world: &mut World, capacity: u64) -> usize {
    let newcomer = world.add(Bootstrap::Join);
    world.nodes[newcomer].capacity = capacity;
    world.start(newcomer);
    world.run(MINUTE / 6);
    newcomer
}

fn scheme(text: &str) -> Goal {
    Goal { redundancy: text.parse().unwrap(), copies: None, fit: false }
}

#[test]
fn voters_follow_the_redundancy_and_never_become_fewer() {
    let mut world = World::of(1, 6);
    world.nodes.iter_mut().for_each(|node| node.replication_factor = 1);
    world.start_all();
    world.run_until("all are admitted", MINUTE, |w| w.settled(&all(6)));
    world.writing = true;
    for (goal, copies, voters) in [
        (scheme("copies"), 1, 1),
        (Goal::copies(2), 2, 3),
        (scheme("4+2"), 3, 5),
        (scheme("copies"), 3, 5),
        (Goal::copies(1), 1, 5),
    ] {
        ask(&mut world, goal).unwrap();
        assert_eq!((roster(&world).copies(), roster(&world).replicas()), (copies, voters), "{goal:?}");
    }
    let stale = Arrangement { voters: Some(3), ..Arrangement::default() };
    let change = Change { arrangement: Some(stale), ..Change::recode(id(0), Default::default()) };
    assert_eq!(DecidedRoster::after(roster(&world), &change).roster.replicas(), 5);
    assert!(ask(&mut world, Goal::copies(4)).unwrap_err().to_string().contains("must be 1 to 3"));
    world.check();
}

#[test]
fn a_silent_member_stays_if_only_small_ones_could_take_its_copies() {
    let mut world = cluster(3, 2);
    ask(&mut world, Goal::copies(2)).unwrap();
    join(&mut world, 1 << 30);
    assert_eq!(roster(&world).redundancy, None, "no shard can exist");
    world.crash(1);
    world.run(world.forget_after * 2);
    join(&mut world, 1 << 37);
    world.run(world.forget_after * 2);
    assert_eq!(roster(&world).members.len(), 4);
    join(&mut world, 1 << 40);
    world.run_until("the newcomer has taken its place", MINUTE, |w| w.settled(&[0, 2, 3, 4]));
}

#[test]
fn one_of_two_members_has_every_write_until_it_restarts() {
    let has_every_write = |world: &World| world.council(0).electorate().has_every_write;
    assert!(!has_every_write(&cluster(4, 3)));
    let mut world = cluster(4, 2);
    world.crash(1);
    world.run(world.forget_after * 3);
    assert!(world.council(0).standing().is_err() && has_every_write(&world));
    world.crash(0);
    world.start(0);
    assert!(!has_every_write(&world), "its database may be an old copy");
}

#[test]
fn an_arrangement_beyond_the_limits_is_refused() {
    let crowd = (0..=MAX_MEMBERS).map(|at| (format!("n{at}").parse().unwrap(), 1)).collect();
    for arrangement in [
        Arrangement { copies: Some(0), ..Arrangement::default() },
        Arrangement { voters: Some(0), ..Arrangement::default() },
        Arrangement { tokens: [(id(0), 4_097)].into(), ..Arrangement::default() },
        Arrangement { tokens: crowd, ..Arrangement::default() },
    ] {
        assert!(
            Change { arrangement: Some(arrangement), ..Change::recode(id(0), Default::default()) }
                .check()
                .is_err()
        );
    }
}

#[test]
fn a_machine_that_was_alone_with_one_copy_owns_everything_until_a_redundancy_is_chosen() {
    let apply = |roster: &Roster, index, entry| {
        recoding::apply(roster, &Change::member(id(index), entry, Reason::Admitted))
    };
    let two = roster(&cluster(5, 2)).clone();
    let entry = two.members.get(&id(1)).cloned();
    let alone = apply(&two, 1, None);
    assert_eq!(apply(&alone, 1, entry.clone()).sole_holder(), None, "it wants three copies");

    let chosen = Goal::copies(1).outcome(&alone);
    let shrunk = apply(&Goal::copies(1).outcome(&two), 1, None);
    let mut founded = Roster { arrangement: Arrangement::default(), ..alone };
    founded.constants.replication_factor = 1;
    for alone in [chosen, shrunk, founded] {
        let grown = apply(&apply(&alone, 1, entry.clone()), 2, entry.clone());
        assert_eq!(grown.sole_holder(), Some(id(0)));
        assert!(grown.ring().share(&id(0)) > 0.999 && !grown.keeps_surplus());
        for spread in
            [Goal::copies(1).outcome(&grown), Goal::copies(2).outcome(&grown), apply(&grown, 0, None)]
        {
            assert_eq!((spread.sole_holder(), spread.witnesses().count()), (None, 0));
            assert!(!spread.keeps_surplus());
        }
    }
}
