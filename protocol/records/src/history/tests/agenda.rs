//! Passes that follow an agenda do what passes over everything do, and read only what has changed.

use kepler_testkit::effort::seeds;

use super::*;
use crate::history::agenda::Agenda;
use crate::history::ledger::{CHECKS_A_ROUND, RangeSize};
use crate::history::space::{HistoryUsage, count};
use crate::history::sweep::{Conditions, sweep_by};
use crate::history::timeline::PastQuery;

/// The sweep and the count of one node.
#[derive(Default)]
struct Follower {
    now: Instant,
    swept: Agenda,
    counted: HistoryUsage,
    differences: usize,
}

impl Follower {
    fn with_small_ranges() -> Self {
        let mut follower = Self::default();
        follower.swept.range_size = RangeSize(2);
        follower.counted.agenda.range_size = RangeSize(2);
        follower
    }

    /// Counts and sweeps until nothing changes, and returns the versions that were read.
    fn settle(&mut self, world: &mut World) -> u64 {
        let mut examined = 0;
        loop {
            let mut names = std::mem::take(&mut world.touched);
            self.differences += self.swept.handle_changes(self.now, &names);
            for to in names.clone() {
                names.extend(
                    world
                        .past_versions_for(&PastQuery::MovedTo(to))
                        .into_iter()
                        .map(|past| past.version.name),
                );
            }
            self.differences += self.counted.agenda.handle_changes(self.now, &names);
            self.counted = world.run(count(self.counted.agenda.clone(), quotas(), world.now)).unwrap();
            let (report, agenda) =
                world.run(sweep_by(self.swept.clone(), Conditions::default(), Pass::Full)).unwrap();
            self.swept = agenda;
            examined += report.examined + self.counted.examined;
            if world.touched.is_empty() {
                return examined;
            }
        }
    }
}

fn quotas() -> Vec<Name> {
    ["a/", "a/b/", "bucket/"].map(name).into()
}

fn act(world: &mut World, rng: &mut fastrand::Rng) {
    let folder = ["", "a/", "a/b/", "bucket/"][rng.usize(..4)];
    let file = format!("{folder}{}", rng.u8(..6));
    match rng.u8(..20) {
        0 => world.keep(folder, Some(DAY * rng.u32(..6))),
        1 if world.is_live(&format!("\u{1}history/snapshots/{folder}s")) => {
            world.drop_snapshot(&format!("{folder}s"))
        }
        1 => _ = world.snapshot(&format!("{folder}s")),
        2 if folder == "bucket/" => world.version(folder, false),
        3 => {
            let expiration = Some(Expiration::Days(rng.u32(1..9)));
            let noncurrent = Some(Noncurrent { days: 1, keep_newer: None });
            let rule = Rule { enabled: rng.bool(), expiration, noncurrent, ..Rule::default() };
            world.run(lifecycle::set(name("bucket/"), Lifecycle::new(vec![rule]))).unwrap();
        }
        4..7 if world.is_live(&file) => world.delete(&file),
        7..9 if world.is_live(&file) && file != "a/0" => _ = world.rename(&file, "a/0"),
        _ => _ = world.put(&file),
    }
    world.wait([MINUTE, HOUR, DAY][rng.usize(..3)].mul_f64(rng.f64()));
}

#[test]
fn a_pass_over_everything_finds_nothing_that_the_agenda_has_missed() {
    for seed in seeds(8, 1) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut world = World::new(4);
        let mut follower = Follower::with_small_ranges();
        for step in 0..300 {
            act(&mut world, &mut rng);
            follower.now += MINUTE * 10;
            follower.settle(&mut world);
            world.sweep();
            assert_eq!(world.touched, [], "seed {seed}, step {step}");
            let all = world.run(count(Agenda::default(), quotas(), world.now)).unwrap();
            assert_eq!(follower.counted.folders, all.folders, "seed {seed}, step {step}");
        }
        assert_eq!(follower.differences, 0, "seed {seed}");
    }
}

#[test]
fn a_change_costs_the_same_beside_ten_times_the_history() {
    let [few, many] = [20, 200].map(|files| {
        let mut world = World::new(7);
        let mut follower = Follower::with_small_ranges();
        for number in 0..files {
            world.trash(&format!("a/{number:03}"));
        }
        follower.settle(&mut world);
        world.trash("a/010");
        follower.settle(&mut world)
    });
    assert_eq!(few, many);
}

#[test]
fn the_hourly_check_corrects_and_reports_a_change_that_was_missed() {
    let mut world = World::new(7);
    let mut follower = Follower::with_small_ranges();
    for number in 0..10 {
        world.trash(&format!("a/{number}"));
    }
    follower.settle(&mut world);
    world.trash("a/7");
    world.touched.clear();
    for _ in 0..CHECKS_A_ROUND {
        follower.now += HOUR;
        follower.settle(&mut world);
    }
    assert_eq!(follower.counted.folders[&name("a/")].ordinary, 11 * SIZE);
    assert_eq!(follower.differences, 1);
}
