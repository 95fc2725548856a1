//! What history counts against quotas, whose history is evicted, and the clocks that the sweep believes.

use kepler_types::quota::{HistoryBytes, Quota, QuotaLimit};
use kepler_types::time::Instant;
use kepler_types::version::Content;

use super::*;
use crate::history::space::{Growth, count};
use crate::history::steady_clock::ClockReading;
use crate::history::sweep::{Conditions, sweep_under};

impl World {
    /// Sets a quota of so many files.
    fn quota(&mut self, path: &str, files: u64) {
        self.perform(Call::put(&name(path), &QuotaLimit(files * SIZE), Precondition::None).unwrap()).unwrap();
    }

    /// The pinned, ordinary and protected history of a folder, in files.
    fn counted(&mut self, path: &str) -> (Option<u64>, u64, u64) {
        let counted = self.run(count(Default::default(), vec![name(path)], self.now)).unwrap();
        let HistoryBytes { pinned, ordinary, protected } = counted.folders[&name(path)];
        (pinned.map(|bytes| bytes / SIZE), ordinary / SIZE, protected / SIZE)
    }

    /// Deletes so many new files in a folder, one each minute.
    fn litter(&mut self, path: &str, files: usize) -> Vec<Dot> {
        let trash = |_| {
            self.wait(MINUTE);
            self.trash(&format!("{path}{}", self.now.0))
        };
        (0..files).map(trash).collect()
    }

    fn left(&self, dots: &[Dot]) -> Vec<bool> {
        dots.iter().map(|dot| self.has(*dot)).collect()
    }

    fn content_of(&self, file: &str) -> Content {
        self.live[&name(file)][0].content.clone().unwrap()
    }

    /// The files by which a restore grows `q/`.
    fn growth(&mut self, changes: &[(&str, Option<&Content>)]) -> u64 {
        let quota = Quota::new(name("q/"), 0, 0);
        let changes = changes.iter().map(|(file, content)| (name(file), content.cloned())).collect();
        let growth = Growth::new(std::slice::from_ref(&quota)).with(changes, self.now);
        self.run(growth).unwrap().of(&quota) / SIZE
    }
}

#[test]
fn pinned_history_counts_against_a_quota_and_the_rest_beside_it() {
    let mut world = World::new(7);
    world.version("versioned/", false);
    for file in ["plain/f", "versioned/f", "snapped/f", "snapped/renamed"] {
        world.put(file);
    }
    world.snapshot("snapped/one").unwrap();
    for file in ["plain/f", "versioned/f", "snapped/f"].repeat(3) {
        world.wait(HOUR);
        world.put(file);
    }
    world.rename("snapped/renamed", "snapped/new");
    let counted = ["plain/", "snapped/", "versioned/"].map(|path| world.counted(path));
    assert_eq!(counted, [(None, 3, 3), (Some(1), 2, 2), (Some(3), 0, 0)]);
    world.wait(DAY * 2);
    assert_eq!(world.counted("plain/"), (None, 3, 0));
}

#[test]
fn quick_saves_stay_for_the_whole_policy_but_block_no_quota_and_go_first() {
    let mut world = World::new(7);
    world.limits.0 = 1_000;
    let trash = world.trash("q/deleted");
    let saves = [(); 22].map(|()| world.put("q/essay"));
    world.sweep_after(DAY);
    assert_eq!(world.left(&saves), [true; 22]);
    assert_eq!(world.counted("q/"), (None, 22, 3));

    world.wait(DAY * 2);
    world.run(sweep(Pass::Evict(19 * SIZE))).unwrap();
    assert_eq!(world.left(&[trash, saves[0], saves[1], saves[20]]), [true, true, false, true]);
}

#[test]
fn a_running_backup_keeps_versions_at_no_cost_to_a_quota() {
    let mut world = World::new(0);
    world.quota("q/", 1);
    let held = ["q/a", "q/b", "snapped/f"].map(|file| world.put(file));
    world.snapshot("snapped/one").unwrap();
    world.run(snapshot::create_for_backup("run".parse().unwrap())).unwrap();
    let other = world.content_of("q/b");
    assert_eq!(world.growth(&[("q/a", Some(&other))]), 0);
    assert!(matches!(world.purge("q/a"), Err(Failure::History(HistoryRefusal::InBackup(_)))));

    for file in ["q/a", "q/b", "snapped/f"] {
        world.delete(file);
    }
    world.sweep_after(DAY * 30);
    assert_eq!(world.left(&held), [true; 3]);
    assert_eq!(world.counted("q/"), (None, 0, 0));
    assert_eq!(world.counted("snapped/"), (Some(1), 0, 0));
    assert!(matches!(world.purge("q/a"), Err(Failure::History(HistoryRefusal::InBackup(_)))));

    world.drop_snapshot("run");
    world.sweep();
    assert_eq!(world.left(&held), [false, false, true]);
}

#[test]
fn a_content_counts_once_and_a_restore_by_what_it_adds_in_the_end() {
    let mut world = World::new(7);
    let [held, plain] = ["q/snapped/f", "q/f"].map(|file| {
        world.put(file);
        world.content_of(file)
    });
    world.snapshot("q/snapped/one").unwrap();
    assert_eq!(world.growth(&[("q/snapped/f", Some(&plain))]), 1, "the snapshot keeps what is replaced");
    world.delete("q/snapped/f");
    world.delete("q/f");
    world.put("q/f.locked");
    assert_eq!(world.counted("q/"), (Some(1), 1, 1));
    assert_eq!(world.growth(&[("q/snapped/f", Some(&held)), ("elsewhere", Some(&held))]), 0);
    assert_eq!(world.growth(&[("q/f", Some(&plain))]), 1);
    assert_eq!(world.growth(&[("q/f", Some(&plain)), ("q/f.locked", None)]), 0);

    world.put_content("q/snapped/f", held);
    world.put_content("q/f", plain);
    assert_eq!(world.counted("q/"), (Some(0), 0, 0));
    world.delete("q/snapped/f");
    world.delete("q/f");
    assert_eq!(world.counted("q/"), (Some(1), 1, 1));
}

#[test]
fn a_moved_file_counts_under_its_old_name_once_the_new_one_has_lost_it() {
    let mut world = World::new(7);
    world.put("q/temporary");
    let saved = world.rename("q/temporary", "q/f");
    assert_eq!(world.counted("q/").1, 0);
    world.put("q/f");
    assert_eq!(world.counted("q/").1, 1);
    world.perform(Call::End { dots: vec![saved], fate: kepler_catalog::history::Fate::Expired }).unwrap();
    assert_eq!(world.counted("q/").1, 1);
}

#[test]
fn beyond_its_quota_a_folder_loses_its_own_oldest_history_down_to_the_minimum() {
    let mut world = World::new(7);
    let founded = world.now;
    let (other, old) = (world.litter("other/", 4), world.litter("q/sub/", 3));
    let horizon = world.now;
    world.wait(DAY * 3);
    world.quota("q/", 3);
    assert_eq!(world.run(sweep(Pass::Trim)).unwrap().ended, 0);
    let mut young = world.litter("q/", 2);
    world.run(sweep(Pass::Trim)).unwrap();
    assert_eq!((world.left(&old), world.counted("q/")), (vec![false, false, true], (None, 3, 2)));
    young.extend(world.litter("q/", 2));
    world.run(sweep(Pass::Trim)).unwrap();
    assert_eq!(world.counted("q/"), (None, 4, 4));
    assert!(!world.left(&[young, other].concat()).contains(&false));
    let reach = ["q/", "q/sub/", "other/", ""].map(|path| world.policy(path).reach);
    assert_eq!(reach, [horizon, horizon, founded, founded]);

    let policies = world.run(Procedure::new(async |calls| Policies::read(&calls).await)).unwrap();
    assert_eq!(policies.not_reaching(&Folder::ROOT, founded, world.now), Ok(vec![folder("q/")]));
    assert_eq!(policies.of_store(world.now).unwrap().reach, horizon);
    world.sweep_after(DAY * 7);
    assert_eq!(world.records("history/evicted/"), 0);
}

#[test]
fn a_full_disk_evicts_from_the_folder_that_holds_most() {
    let mut world = World::new(7);
    let founded = world.now;
    world.quota("home/ann/", 100);
    world.keep("home/bob/", Some(DAY * 7));
    let folders = [("", 1), ("small/", 2), ("home/ann/", 3), ("home/bob/", 5), ("large/", 8)];
    let litter = folders.map(|(path, files)| world.litter(path, files));
    world.wait(DAY * 3);
    let young = world.litter("young/", 20);
    for (files, expected) in [(3, [1, 2, 3, 5, 5]), (4, [1, 2, 3, 3, 3]), (3, [1, 2, 2, 2, 2])] {
        assert_eq!(world.run(sweep(Pass::Evict(files * SIZE))).unwrap().bytes, files * SIZE);
        let left = litter.each_ref().map(|dots| world.left(dots));
        assert!(left.iter().all(|left| left.is_sorted()), "the oldest go first");
        assert_eq!(left.map(|left| left.iter().filter(|is_left| **is_left).count()), expected);
    }
    assert_eq!(["", "small/"].map(|path| world.policy(path).reach), [founded; 2]);
    world.run(sweep(Pass::Evict(u64::MAX))).unwrap();
    assert!(!world.left(&litter.concat()).contains(&true) && !world.left(&young).contains(&false));
    assert_eq!(world.policy("young/").reach, founded);
}

#[test]
fn the_largest_folder_is_found_among_more_than_a_pass_remembers() {
    let mut world = World::new(7);
    let small: Vec<Dot> = (0..520).map(|number| world.trash(&format!("{number:03}/f"))).collect();
    let large = ["005/", "519/"].map(|path| world.litter(path, 2));
    world.wait(DAY * 3);
    world.run(sweep(Pass::Evict(2 * SIZE))).unwrap();
    let evicted: Vec<usize> = (0..small.len()).filter(|index| !world.has(small[*index])).collect();
    assert_eq!(evicted, [5, 519]);
    assert!(!world.left(&large.concat()).contains(&false));
}

#[test]
fn a_long_series_is_thinned_to_one_version_an_hour_before_anything_else_goes() {
    for pass in [Pass::Trim, Pass::Evict(SIZE)] {
        let mut world = World::new(7);
        let (founded, trash) = (world.now, world.litter("q/", 1));
        world.limits.0 = usize::MAX;
        world.wait(DAY * 3);
        for _ in 0..41 {
            world.wait(MINUTE * 15);
            world.put("q/image");
        }
        world.quota("q/", 40);
        assert_eq!(world.sweep().ended, 0);
        let (_, before, protected) = world.counted("q/");
        world.run(sweep(pass)).unwrap();
        assert_eq!((before, world.counted("q/").1), (41, protected + 1), "{pass:?}");
        assert!((10..=22).contains(&protected), "{protected}");
        assert_eq!((world.has(trash[0]), world.policy("q/").reach), (true, founded));
    }
}

#[test]
fn the_files_that_show_a_busy_day_are_evicted_only_with_the_whole_day() {
    let mut world = World::new(7);
    let midnight = later(floor(world.now, DAY), DAY);
    world.limits.0 = usize::MAX;
    let first = [(); thinning::PER_DAY].map(|()| world.trash("q/journal"))[0];
    world.wait(DAY * 2 + HOUR);
    assert_eq!(world.run(sweep(Pass::Evict(SIZE))).unwrap().ended, 0);
    world.wait(DAY);
    world.run(sweep(Pass::Evict(SIZE))).unwrap();
    assert_eq!((world.has(first), world.policy("q/").reach), (false, midnight));
}

#[test]
fn an_eviction_that_cannot_free_enough_ends_nothing() {
    let mut world = World::new(7);
    world.litter("old/", 2);
    world.wait(DAY * 3);
    world.litter("young/", 5);
    for (files, ended) in [(3, 0), (2, 1)] {
        let conditions = Conditions { least_evictable: files * SIZE, ..Conditions::default() };
        assert_eq!(world.run(sweep_under(conditions, Pass::Evict(SIZE))).unwrap().ended, ended);
    }
}

#[test]
fn nothing_ends_while_all_clocks_are_ahead_of_the_believed_time() {
    let mut world = World::new(7);
    let (dot, right) = (world.trash("q/f"), world.now);
    world.quota("q/", 0);
    let believing = |time| Conditions {
        believed: Some(ClockReading { time, at: Instant::ZERO }),
        ..Conditions::default()
    };
    world.own_clock = Some(later(right, DAY * 365));
    assert_eq!(
        world.run(sweep_under(believing(right), Pass::Full)).unwrap().ended,
        0,
        "the majority is right"
    );
    world.wait(DAY * 365);
    for pass in [Pass::Full, Pass::Evict(u64::MAX), Pass::Trim] {
        assert_eq!(world.run(sweep_under(believing(right), pass)), Err(Failure::ClockJumped.into()));
    }
    assert!(world.has(dot));
    assert_eq!(world.run(sweep_under(believing(world.now), Pass::Full)).unwrap().ended, 1);
}
