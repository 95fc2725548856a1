//! Weeks of a backup's schedule. The judge counts what was sent and stored, and restores.

use std::time::Duration;

use futures::executor::block_on;
use kepler_api::{BackupTask, DAY};
use kepler_backup::io::Folder;
use kepler_backup::schedule::State;
use kepler_testkit::effort::seeds;

use crate::home::{Home, PACK};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

fn has_files(count: u64) -> impl Fn(&State) -> bool {
    move |state| state.last.as_ref().is_some_and(|last| last.files == count)
}

/// A home whose first run has saved a file of this many packs.
fn settled(seed: u64, every: Duration, packs: usize) -> Home {
    let mut home = Home::new(seed, every);
    home.add("first", packs);
    assert!(home.live(HOUR, has_files(1)));
    home
}

/// From now on, the line is up and down in turn, each for half to all of these times.
fn plan_outages(home: &mut Home, up: Duration, down: Duration) {
    let mut random = home.world.random.borrow_mut();
    let mut draw = |most: Duration| random.u64(most.as_millis() as u64 / 2..most.as_millis() as u64);
    let mut end = home.world.now.get();
    for _ in 0..20_000 {
        let start = end + draw(up);
        end = start + draw(down);
        home.line.outages.push(start..end);
    }
}

fn a_run_ends_and_repeats_little(pack_time: Duration, up: Duration, down: Duration) {
    for seed in seeds(3, 1) {
        let mut home = settled(seed, DAY, 1);
        let old_packs = home.world.paths(Folder::Data);
        let data: usize = (0..10).map(|number| home.add(&format!("photos/{number}"), 9)).sum();
        home.line.pack_time = pack_time;
        home.line.sent.take();
        home.line.read_back.take();
        home.crashes = 0.2;
        home.state = home.state.request(BackupTask::Run);
        plan_outages(&mut home, up, down);
        assert!(home.live(DAY * 30, has_files(11)), "seed {seed}: {:?}", home.state);

        let outages = home.line.outages.iter().filter(|outage| outage.start < home.world.now.get()).count();
        let sent = home.line.sent.get();
        assert!(outages >= 3, "seed {seed}: the line was too good");
        assert!(sent <= data * 6 / 5 + outages * PACK, "seed {seed}: {sent} for {data}, {outages} outages");
        assert!(home.stored() <= data * 6 / 5, "seed {seed}: {} stored for {data}", home.stored());
        let read_back = home.line.read_back.take();
        assert!(
            read_back.len() <= old_packs.len() + 3,
            "seed {seed}: {} packs were read back",
            read_back.len()
        );
        assert_eq!(home.state.damage.packs, 0, "seed {seed}: an outage is no damage");
        assert!(block_on(home.world.restore(None)).unwrap() == home.files, "seed {seed}");
    }
}

#[test]
fn a_run_ends_under_outages_every_few_minutes() {
    a_run_ends_and_repeats_little(MINUTE / 2, MINUTE * 6, MINUTE * 3);
}

#[test]
fn a_run_of_weeks_ends_under_outages_every_few_days() {
    a_run_ends_and_repeats_little(HOUR * 4, DAY * 3, HOUR * 12);
}

#[test]
fn what_an_unfinished_run_sent_outlasts_prunes_until_its_file_is_deleted() {
    let mut home = settled(1, DAY, 1);
    home.add("mistake", 60);
    let now = home.world.now.get();
    home.line.outages.push(now + 45_000..now + 100_000);
    home.attempt(BackupTask::Run);
    assert!(home.stored() > 32 * PACK && has_files(1)(&home.state));
    let sent = home.stored();
    for _ in 0..2 {
        home.world.wait(DAY);
        home.attempt(BackupTask::Prune);
    }
    assert!(!home.state.is_prune_missed && home.state.failed_prunes == 0);
    assert_eq!(home.stored(), sent);
    home.files.remove("mistake");
    home.live(DAY * 3, |_| false);
    assert!(home.stored() < 2 * PACK, "{}", home.stored());
}

#[test]
fn a_disk_that_is_plugged_in_once_a_week_is_pruned() {
    let mut home = settled(1, DAY * 7, 10);
    home.backup.options.keep = kepler_api::BackupRetention { daily: 1, weekly: 0, monthly: 0, yearly: 0 };
    home.files.clear();
    let start = home.world.now.get();
    let at = |time: Duration| start + time.as_millis() as u64;
    // It is never there at the hour of the daily prune.
    home.line.outages =
        (0..4).map(|week| at(DAY * 7 * week + HOUR * 9)..at(DAY * 7 * (week + 1) + HOUR * 6)).collect();
    home.live(DAY * 15, |_| false);
    assert!(home.stored() < PACK, "{}", home.stored());
    assert_eq!(home.state.problem(&home.backup, kepler_types::time::UnixMillis(home.world.now.get())), None);
}

#[test]
fn a_missing_pack_leaves_the_index_at_once_and_is_stored_only_once() {
    let mut home = settled(1, DAY, 10);
    let size = home.stored();
    home.world.target.borrow_mut().retain(|_, (bytes, _)| bytes.len() < PACK);
    home.attempt(BackupTask::Run);
    assert!(home.state.damage.packs > 0);
    assert!(home.live(MINUTE, |state| state.damage.packs == 0 && state.replaced_packs > 0));
    home.live(DAY * 3, |_| false);
    assert!(home.stored() < size + PACK / 2, "{} after {size}", home.stored());
    block_on(home.world.check()).unwrap();
}

#[test]
fn the_loss_of_all_snapshots_is_a_problem_and_holds_prunes_until_a_check() {
    let mut home = settled(1, DAY, 3);
    let size = home.stored();
    home.files.clear();
    home.world.target.borrow_mut().retain(|path, _| !path.starts_with("snapshots"));
    home.attempt(BackupTask::Run);
    assert!(home.state.problem(&home.backup, home.backup.added_at).is_some());
    home.live(DAY * 3, |_| false);
    assert!(home.stored() >= size);
    home.attempt(BackupTask::Check);
    home.live(DAY * 3, |_| false);
    assert!(home.stored() < PACK);
}

/// The percentage of the stored bytes that five days of runs read back.
fn percent_sampled(every: Duration, percent: Option<u8>) -> usize {
    let mut home = settled(1, every, 60);
    home.backup.append_only = true;
    home.backup.options.sample_percent = percent;
    home.line.read_back.take();
    // Each run also reads back the small pack that it has just written.
    let old_packs = home.world.paths(Folder::Data);
    home.live(DAY * 5 + HOUR, |_| false);
    let target = home.world.target.borrow();
    let mut sampled = home.line.read_back.take();
    sampled.retain(|path| old_packs.contains(path));
    let read: usize = sampled.iter().map(|path| target[path].0.len()).sum();
    read * 100 / home.stored()
}

#[test]
fn the_sample_finds_a_rotten_pack_and_the_run_replaces_it() {
    let mut home = settled(1, DAY, 3);
    home.backup.options.sample_percent = Some(100);
    let mut target = home.world.target.borrow_mut();
    let (bytes, _) = target.values_mut().max_by_key(|(bytes, _)| bytes.len()).unwrap();
    *bytes = vec![0; bytes.len()].into();
    drop(target);
    assert!(home.live(DAY * 40, |state| state.replaced_packs > 0));
    assert!(block_on(home.world.restore(None)).unwrap() == home.files);
}

mod scenarios {
    use super::*;

    #[test]
    fn a_run_ends_on_a_line_that_never_lasts_for_a_whole_pack() {
        a_run_ends_and_repeats_little(MINUTE * 6, MINUTE * 6, MINUTE);
    }

    #[test]
    fn the_sample_follows_the_time_and_the_setting_and_not_the_runs() {
        for every in [HOUR * 4, DAY] {
            let read = percent_sampled(every, None);
            assert!((2..=5).contains(&read), "{read} % with a run every {every:?}");
        }
        let read = percent_sampled(DAY, Some(100));
        assert!((13..=17).contains(&read), "{read} %");
        assert_eq!(percent_sampled(DAY, Some(0)), 0);
    }
}
