//! Databases that were restored from a backup, cloned, or damaged.

use std::time::Duration;

use kepler_catalog::roster::council::stored_mark;
use kepler_catalog::roster::message::Mark;
use kepler_catalog::storage::{Storage, Table};
use kepler_testkit::effort::{find_seed, seeds};
use kepler_testkit::memory::MemoryStorage;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::version::Dot;

use super::world::World;

/// Checks that the schedule passes without the bug, and fails with it.
fn finds(bug: Bug, schedule: fn(u64) -> Result<(), String>) {
    for seed in 0..3 {
        assert_eq!(schedule(seed), Ok(()), "seed {seed}");
    }
    let _planted = Bugs::from([bug]).plant();
    find_seed(bug, 0, 3, |seed| schedule(seed).err());
}

/// A node starts on a backup and takes a write before any peer can tell it that its database is old.
fn restored(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, 3);
    world.put(0, "old", 1)?;
    let backup = world.nodes[0].disk.clone();
    world.restart(0);
    world.put(0, "replaced", 2)?;
    world.put(1, "replaced", 3)?;
    // All members have seen the successor, so the stubs are collected.
    world.run_for(Duration::from_secs(60));
    world.stop(0);
    world.nodes[0].disk = backup;
    world.start(0);
    world.put(0, "new", 4)?;
    world.verdict()
}

#[test]
fn what_a_restored_database_takes_before_it_has_heard_of_others_is_kept() {
    finds(Bug::OneLogADatabase, restored);
}

/// The backup counts as the latest, because the member that knows better is down. Waiting for a majority before the
/// first write would not help.
fn restored_unnoticed(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, 3);
    world.put(0, "old", 1)?;
    world.run_for(Duration::from_secs(5));
    world.cut(&[0, 1, 0]);
    let backup = world.nodes[0].disk.clone();
    world.restart(0);
    world.put(0, "there", 2)?;
    world.stop(0);
    world.cut(&[0, 0, 1]);
    world.nodes[0].disk = backup;
    world.start(0);
    world.run_for(Duration::from_secs(30));
    world.put(0, "here", 3)?;
    world.verdict()
}

#[test]
fn what_was_written_before_and_after_an_unnoticed_restore_is_kept() {
    finds(Bug::OneLogADatabase, restored_unnoticed);
}

/// The same, but the backup was taken of a node that went on writing to the same log.
#[test]
fn what_was_written_after_a_backup_is_kept_though_it_goes_unnoticed() {
    for seed in seeds(8, 2) {
        let mut world = World::new(seed, 3);
        world.put(0, "old", 1).unwrap();
        world.run_for(Duration::from_secs(5));
        world.cut(&[0, 1, 0]);
        let backup = world.nodes[0].disk.clone();
        world.put(0, "there", 2).unwrap();
        world.stop(0);
        world.cut(&[0, 0, 1]);
        world.nodes[0].disk = backup;
        world.start(0);
        world.run_for(Duration::from_secs(30));
        assert_eq!(world.verdict(), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_restored_node_that_has_forced_out_the_other_of_two_takes_it_back() {
    let a_while = Duration::from_secs(40);
    let mut world = World::new(0, 2);
    let backup = world.nodes[1].disk.clone();
    world.put(0, "before", 1).unwrap();
    world.run_for(a_while);
    (0..2).for_each(|node| world.stop(node));
    world.nodes[1].disk = backup;
    world.start(1);
    world.run_for(a_while);
    world.forget_lost(1, 0);
    world.start(0);
    world.run_for(a_while);
    // Once it is a member again, the other exposes the restore. The owner then does what health asks for.
    world.forget_lost(0, 1);
    assert_eq!(world.verdict(), Ok(()));
}

/// A disk is copied while its node is down. Then both copies run, each with another member.
fn cloned(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, 3);
    world.put(0, "old", 1)?;
    world.run_for(Duration::from_secs(5));
    world.stop(0);
    let copy = world.clone_disk(0);
    world.cut(&[0, 0, 1, 1]);
    world.start(0);
    world.start(copy);
    world.run_for(Duration::from_secs(30));
    world.put(0, "here", 2)?;
    world.put(copy, "there", 3)?;
    world.run_for(Duration::from_secs(5));
    world.stop(copy);
    world.verdict()
}

#[test]
fn what_both_copies_of_a_disk_wrote_is_kept_once_one_of_them_has_ended() {
    finds(Bug::OneLogADatabase, cloned);
}

/// A disk loses the row of one of its versions.
fn lose(world: &mut World, node: usize, version: usize) -> Dot {
    let disk = &mut world.nodes[node].disk;
    disk.begin();
    let dot = disk.all_survivors().nth(version).map(|survivor| survivor.version.dot).unwrap();
    disk.remove_survivor(&dot).unwrap();
    disk.commit();
    dot
}

/// One disk loses a row, and then the other nodes restart.
fn restarted(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, 3);
    world.put(0, "x", 1)?;
    world.run_for(Duration::from_secs(20));
    lose(&mut world, 1, 0);
    for node in [0, 2] {
        world.restart(node);
        world.run_for(Duration::from_millis(400));
    }
    world.verdict()
}

#[test]
fn who_restarts_keeps_what_another_disk_lost() {
    finds(Bug::LossSpreads, restarted);
}

/// A cluster of three that has the files a, b and c, and is down.
fn three_files(seed: u64) -> Result<World, String> {
    let mut world = World::new(seed, 3);
    for (name, number) in ["a", "b", "c"].into_iter().zip(1..) {
        world.put(0, name, number)?;
    }
    world.run_for(Duration::from_secs(20));
    (0..3).for_each(|node| world.stop(node));
    Ok(world)
}

/// Each disk loses another row while all nodes are down.
fn restarted_together(seed: u64) -> Result<(), String> {
    let mut world = three_files(seed)?;
    for node in 0..3 {
        lose(&mut world, node, node);
    }
    (0..3).for_each(|node| world.start(node));
    world.run_for(Duration::from_secs(20));
    world.verdict()
}

#[test]
fn a_cluster_that_starts_with_another_row_lost_on_each_disk_has_all_files() {
    finds(Bug::LossSpreads, restarted_together);
}

/// Two disks lose a row each, and know which. The third is blank, so it trusts members that report no version.
#[test]
fn a_blank_disk_beside_others_that_know_what_they_lost_gets_all_files() {
    for (forgets, survives) in [(true, true), (false, false)] {
        let verdicts = (0..3).map(|seed| {
            let mut world = three_files(seed)?;
            for node in 0..2 {
                let dot = lose(&mut world, node, node);
                if forgets {
                    let disk = &mut world.nodes[node].disk;
                    let mut set = disk.seen().unwrap().origin(&dot.origin).unwrap().clone();
                    set.forget(dot.sequence, dot.sequence);
                    disk.begin();
                    disk.put_seen(&dot.origin, &set).unwrap();
                    disk.commit();
                }
            }
            world.nodes[2].disk = MemoryStorage::new();
            (0..3).for_each(|node| world.start(node));
            world.run_for(Duration::from_secs(60));
            world.verdict()
        });
        let verdicts: Vec<Result<(), String>> = verdicts.collect();
        assert_eq!(verdicts.iter().all(Result::is_ok), survives, "{verdicts:?}");
    }
}

/// So it would be with a checksum in each row, if a node took its database for damaged where one is wrong. The first node
/// finds its row by itself. It learns all names from the others, which meet theirs as they read them for it.
#[test]
fn a_cluster_does_not_survive_that_every_node_sets_its_database_aside_for_one_row() {
    for (damaged, survives) in [(1, true), (3, false)] {
        let mut world = World::new(7, 3);
        let names = ["a", "b", "c"];
        for (name, number) in names.into_iter().zip(1..) {
            world.put(0, name, number).unwrap();
        }
        world.run_for(Duration::from_secs(20));
        world.damaged = names.into_iter().take(damaged).enumerate().collect();
        world.set_aside(0);
        assert_eq!(world.verdict().is_ok(), survives, "{damaged} nodes");
        assert_eq!(world.voters() > 1, survives, "{damaged} nodes");
    }
}

#[test]
fn the_marks_of_an_idle_cluster_stand_still() {
    let mut world = World::new(0, 3);
    world.put(0, "file", 1).unwrap();
    let mut marks_after = |secs| {
        world.run_for(Duration::from_secs(secs));
        Vec::from_iter(world.nodes.iter().map(|node| stored_mark(&node.disk).unwrap()))
    };
    assert_eq!(marks_after(60), marks_after(120));
}

#[test]
fn one_write_costs_each_of_many_members_a_few_commits_and_its_mark_is_stored() {
    const MEMBERS: usize = 10;
    let mut world = World::new(0, MEMBERS);
    let has_mark_of_writer = |world: &World, node: usize| {
        let record = world.nodes[node].disk.record(Table::Mark, b"n0").unwrap().unwrap();
        minicbor::decode::<Mark>(&record).unwrap().count == stored_mark(&world.nodes[0].disk).unwrap()
    };
    world.run_for(Duration::from_secs(40));
    world.commits = 0;
    world.put(0, "file", 1).unwrap();
    world.run_for(Duration::from_secs(5));
    world.stop_cleanly(1);
    world.run_for(Duration::from_secs(35));
    assert!((1..MEMBERS).all(|node| has_mark_of_writer(&world, node)));
    assert!(world.commits <= 3 * MEMBERS, "{} commits", world.commits);
}
