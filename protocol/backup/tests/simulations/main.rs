//! The procedures under kills, lost answers and races. The judge takes the user's view: every snapshot restores the files that
//! it was taken of, and a check finds nothing. `SEEDS=1000` runs more than CI does.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod damage;
mod home;
mod schedule;
mod world;

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures::FutureExt as _;
use futures::executor::block_on;
use kepler_api::DAY;
use kepler_backup::check::MAX_CORRUPT;
use kepler_backup::io::{Error, Folder, Result};
use kepler_backup::run::MAX_NAMED;
use kepler_testkit::effort::{find_seed, seeds};
use kepler_types::planted::{Bug, Bugs};

use self::world::{Files, World};

fn files(pairs: &[(&str, &str)]) -> Files {
    pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

/// Two runners and a prune, day after day. An operator forgets snapshots, whose leaves then come back in new files.
fn play(seed: u64) -> Result<usize> {
    let (world, mut random) = (World::new(seed), fastrand::Rng::with_seed(!seed));
    let (taken, mut states) = (RefCell::new(BTreeMap::new()), Vec::new());
    block_on(world.check())?;
    for _ in 0..8 {
        let state: Files = ["a", "a.txt", "a/b", "c/d/e"]
            .map(|name| (name.to_owned(), (0..3).map(|_| random.lowercase()).collect()))
            .into();
        states.push(state.clone());
        let back_up = |runner| {
            world
                .back_up(runner, &state)
                .map(|done| taken.borrow_mut().extend(done.map(|it| (it.id, state.clone()))))
        };
        let procedures =
            [back_up("a").boxed_local(), back_up("b").boxed_local(), world.prune().map(drop).boxed_local()];
        world.failures.set(0.002);
        world.interleave(procedures.map(|procedure| (random.usize(..150), procedure)).into());
        world.failures.set(0.0);
        world.wait(DAY);
        block_on(world.check())?;
        for path in world.paths(Folder::Snapshots) {
            let id = &path["snapshots/".len()..][..8];
            let restored = block_on(world.restore(Some(id)))?;
            assert!(
                states.contains(&restored) && taken.borrow().get(id).is_none_or(|state| *state == restored),
                "seed {seed}"
            );
            if random.bool() {
                world.target.borrow_mut().remove(&path);
            }
        }
    }
    Ok(taken.into_inner().len())
}

#[test]
fn every_snapshot_survives_kills_lost_answers_two_runners_and_a_prune() {
    let seeds = seeds(30, 8);
    let taken: usize =
        seeds.clone().map(|seed| play(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"))).sum();
    assert!(taken > seeds.count(), "hardly any run finished");
}

#[test]
fn planted_bugs_are_found() {
    for (bug, known) in [(Bug::IndexBeforePack, 0), (Bug::BackupIgnoresLocks, 1)] {
        let seed = find_seed(bug, known, 100, |seed| {
            let _planted = Bugs::from([bug]).plant();
            play(seed).err()
        });
        assert!(play(seed).is_ok(), "seed {seed} fails without {bug:?} too");
    }
}

#[test]
fn every_name_comes_back_and_a_rename_reads_nothing() {
    let long = format!("{}/x", "é".repeat(200));
    let mut state = files(&[
        ("a", "x"),
        ("a b", ""),
        ("a/", ""),
        ("a/b", "y"),
        ("a/b/c", "z"),
        ("b/", "m"),
        ("q\"\\n", "q"),
        (&long, "l"),
    ]);
    // More than a tree may hold.
    state.extend((0..40).map(|number| (format!("many/{number}"), "n".to_owned())));
    let (world, renamed) =
        (World::new(1), state.iter().map(|(name, text)| (format!("new/{name}"), text.clone())).collect());
    for (state, reads) in [(state, true), (renamed, false)] {
        assert_eq!(block_on(world.back_up("a", &state)).unwrap().read_bytes > 0, reads);
        assert_eq!(block_on(world.restore(None)), Ok(state));
    }
}

#[test]
fn unreadable_files_are_counted_and_named_and_the_others_are_saved() {
    let (world, good) = (World::new(1), files(&[("a", "abc"), ("z", "xyz")]));
    let state = (0..=MAX_NAMED)
        .map(|number| (format!("lost{number}"), "a!d".to_owned()))
        .chain(good.clone())
        .collect();
    let report = block_on(world.back_up("a", &state)).unwrap();
    assert_eq!((report.skipped as usize, report.skipped_files.len()), (MAX_NAMED + 1, MAX_NAMED));
    assert_eq!(block_on(world.restore(None)), Ok(good));
}

#[test]
fn a_pack_is_deleted_a_day_after_it_left_the_index_and_never_on_a_missing_index() {
    let world = World::new(1);
    block_on(world.back_up("a", &files(&[("f", "abcd")]))).unwrap();
    let first = world.paths(Folder::Data);
    block_on(world.back_up("a", &files(&[("f", "wxyz")]))).unwrap();
    for (wait, is_freed) in [(DAY, false), (DAY / 2, false), (DAY / 2, true)] {
        world.wait(wait);
        block_on(world.prune()).unwrap();
        assert_eq!(
            (world.paths(Folder::Snapshots).len(), !first.is_subset(&world.paths(Folder::Data))),
            (1, is_freed)
        );
    }
    world.target.borrow_mut().retain(|path, _| !path.starts_with("index"));
    let before = world.target.borrow().clone();
    world.wait(DAY * 9);
    assert!(matches!(block_on(world.prune()), Err(Error::Damaged(_))));
    assert_eq!(*world.target.borrow(), before);
    assert!(world.damage.take().is_broken);
}

#[test]
fn corrupt_packs_are_found_sent_again_and_pruned() {
    let (world, state) = (World::new(1), files(&[("f", "abcdefgh")]));
    let rot = || {
        for path in world.paths(Folder::Data) {
            world
                .target
                .borrow_mut()
                .entry(path)
                .and_modify(|(bytes, _)| *bytes = vec![0; bytes.len()].into());
        }
    };
    block_on(world.back_up("a", &state)).unwrap();
    rot();
    assert!(block_on(world.check()).is_err() && block_on(world.restore(None)).is_err());
    assert_eq!(block_on(world.back_up("a", &state)).unwrap().read_bytes, 8);
    world.wait(DAY);
    block_on(world.prune()).and_then(|()| block_on(world.check())).unwrap();
    assert_eq!((block_on(world.restore(None)), world.damage.take().packs), (Ok(state), 0));

    block_on(world.back_up("a", &(0..400).map(|number| (format!("{number}"), String::new())).collect()))
        .unwrap();
    rot();
    assert!(block_on(world.check()).is_err());
    let damage = world.damage.take();
    assert!(
        damage.is_broken && damage.corrupt.len() == MAX_CORRUPT && damage.packs > MAX_CORRUPT as u64,
        "{}",
        damage.packs
    );
}

#[test]
fn a_prune_keeps_a_file_whose_copy_was_not_stored_correctly() {
    let (world, state) = (World::new(1), files(&[("f", "ae")]));
    block_on(world.back_up("a", &files(&[("f", "abcdefgh")]))).unwrap();
    block_on(world.back_up("a", &state)).unwrap();
    for garbles in [Some(Folder::Data), Some(Folder::Index), Some(Folder::Data), None, None] {
        world.garbles.set(garbles);
        world.wait(DAY);
        let pruned = block_on(world.prune());
        assert_eq!(block_on(world.restore(None)), Ok(state.clone()));
        assert_eq!(
            (pruned.is_err(), world.damage.borrow().packs > 0),
            (garbles.is_some(), garbles.is_some())
        );
    }
    block_on(world.check()).unwrap();
}

#[test]
fn a_successor_neither_expires_nor_hides_the_snapshots_of_a_lost_cluster() {
    let (world, state) = (World::new(1), files(&[("f", "abc")]));
    let lost = block_on(world.back_up("a", &state)).unwrap().id;
    world.cluster.set("successor");
    assert!(matches!(block_on(world.back_up("a", &files(&[("hello", "x")]))), Err(Error::Refused(_))));
    world.may_take_over.set(true);
    for _ in 0..15 {
        block_on(world.back_up("a", &files(&[("g", "x")]))).and_then(|_| block_on(world.prune())).unwrap();
        world.wait(DAY * 31);
    }
    assert!(block_on(world.restore(None)).unwrap_err().to_string().contains(&lost));
    assert_eq!(block_on(world.restore(Some(&lost))), Ok(state));
}

#[test]
fn runs_find_unreadable_packs_by_themselves_and_replace_them() {
    let (world, state) = (World::new(1), files(&[("f", "abcdefgh")]));
    block_on(world.back_up("a", &state)).unwrap();
    world.unreadable.replace(world.paths(Folder::Data));
    // The sample covers the repository in a hundred days.
    let mut read = 0;
    for _ in 0..30 {
        world.wait(DAY * 10);
        read += block_on(world.back_up("a", &state)).unwrap().read_bytes;
    }
    assert_eq!((read, block_on(world.restore(None))), (8, Ok(state)));
}

#[test]
fn a_check_misses_the_newest_snapshot() {
    let world = World::new(1);
    let id = block_on(world.back_up("a", &Files::new())).unwrap().id;
    let before = world.target.borrow().clone();
    world.target.borrow_mut().retain(|path, _| !path.starts_with("snapshots"));
    assert!(block_on(world.check_with(Some(&id))).is_err() && world.damage.borrow().is_broken);
    world.target.replace(before);
    assert!(block_on(world.check_with(Some(&id))).is_ok() && !world.damage.borrow().is_broken);
}

#[test]
fn the_last_run_is_the_latest_whatever_the_clock_said() {
    let year = 365 * DAY.as_millis() as i64;
    for error in [year, -year] {
        let world = World::new(1);
        for (text, step) in [("a", 0), ("b", error), ("c", -error), ("d", 0)] {
            world.now.update(|now| now.saturating_add_signed(step));
            let state = files(&[("thesis", text)]);
            block_on(world.back_up("a", &state)).unwrap();
            world.wait(DAY);
            block_on(world.prune()).unwrap();
            assert_eq!(block_on(world.restore(None)), Ok(state));
        }
        assert_eq!(world.paths(Folder::Snapshots).len(), 4, "each day keeps its snapshot");
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn a_kill_at_any_step_leaves_a_repository_that_the_next_run_completes() {
        let (old, new) = (files(&[("f", "abcdefgh")]), files(&[("f", "aeijk")]));
        for steps in 0.. {
            let (world, mut has_finished) = (World::new(1), false);
            let life = async {
                world.back_up("a", &old).await.unwrap();
                world.back_up("a", &new).await.unwrap();
                for _ in 0..2 {
                    world.wait(DAY);
                    world.prune().await.unwrap();
                }
                has_finished = true;
            };
            world.interleave(vec![(steps, life.boxed_local())]);
            world.wait(DAY);
            block_on(world.check()).and_then(|()| block_on(world.back_up("a", &new))).unwrap();
            assert_eq!(block_on(world.restore(None)), Ok(new.clone()), "killed after {steps} steps");
            assert!(world.paths(Folder::Locks).is_empty());
            if has_finished {
                break;
            }
        }
    }
}
