//! Random problems overlap on one, two and three nodes, with restarts, partitions, full disks and a receiver that some nodes
//! cannot reach. The judge reads only the messages, as the owner does.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod owner;
mod world;

use std::ops::Range;

use kepler_testkit::effort::{find_seed, seeds};

use self::owner::Owner;
use self::world::{AFTER, Faults, Flaw, TICK, World};

const HOUR: u64 = 3_600;

/// Faults begin within this time.
const STORM: u64 = 12 * HOUR;

/// After the last fault, a flapping problem takes up to a day to end, and its notice is kept for another.
const SETTLED_WITHIN: u64 = 49 * HOUR;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Down,
    CutOff,
    Offline,
    Full,
    FailedDisk,
    Restored,
    BrokenLink,
    LateBackup,
}

#[derive(Clone, Debug)]
struct Fault {
    kind: Kind,
    subject: usize,
    during: Range<u64>,
}

fn plan(seed: u64, size: usize, count: usize) -> Vec<Fault> {
    use Kind::{BrokenLink, CutOff, Down, FailedDisk, Full, LateBackup, Offline, Restored};
    let mut rng = fastrand::Rng::with_seed(seed);
    let fault = |_| {
        let kind = rng
            .choice([Down, Down, CutOff, Offline, Full, FailedDisk, Restored, BrokenLink, LateBackup])
            .unwrap();
        let begin = rng.u64(..STORM);
        // A restart, something near the delay, or an outage.
        let longest = rng.choice([120, 2 * AFTER, 4 * HOUR, 4 * HOUR]).unwrap();
        Fault { kind, subject: rng.usize(..size), during: begin..begin + rng.u64(TICK..longest) }
    };
    (0..count).map(fault).collect()
}

fn faults_at(plan: &[Fault], seconds: u64) -> Faults {
    let those = |kind| {
        let active = plan.iter().filter(|fault| fault.kind == kind && fault.during.contains(&seconds));
        active.map(|fault| fault.subject).collect()
    };
    Faults {
        down: those(Kind::Down),
        cut_off: those(Kind::CutOff),
        offline: those(Kind::Offline),
        full: those(Kind::Full),
        failed_disks: those(Kind::FailedDisk),
        restored: those(Kind::Restored),
        broken_links: those(Kind::BrokenLink),
        late_backups: those(Kind::LateBackup),
    }
}

/// Runs one seed with `count` faults on `size` nodes, and returns the first promise that was broken.
fn run(seed: u64, size: usize, count: usize, flaw: Option<Flaw>) -> Result<(), String> {
    let plan = plan(seed, size, count);
    let mut world = World::new(seed, size, flaw);
    let mut owner = Owner::new(size);
    let calm_from = plan.iter().map(|fault| fault.during.end).max().unwrap();
    // In the end only the lack of members is left, which each node may have announced.
    let open = if size < 3 { size } else { 0 };
    for seconds in (0..calm_from + SETTLED_WITHIN).step_by(TICK as usize) {
        if seconds > calm_from + 2 * HOUR && owner.judge_end().is_ok() && world.stored_notices() <= open {
            break;
        }
        let faults = faults_at(&plan, seconds);
        let unread = world.received.len();
        world.tick(&faults);
        owner.judge_tick(seconds, &faults, &world.received[unread..])?;
    }
    owner.judge_end()?;
    // Both sides of a partition announce a start, and both may announce an end.
    if world.received.len() > 1 + 4 * plan.len() {
        return Err(format!("too many: {} messages for {} faults", world.received.len(), plan.len()));
    }
    if world.stored_notices() > open {
        return Err(format!("litter: {} notices are left", world.stored_notices()));
    }
    Ok(())
}

#[test]
fn every_lasting_problem_is_announced_with_its_end() {
    for size in 1..=3 {
        for count in [2, 6, 16] {
            for seed in seeds(5, 1) {
                if let Err(broken) = run(seed, size, count, None) {
                    panic!("seed {seed} on {size} nodes: {broken}\n{:?}", plan(seed, size, count));
                }
            }
        }
    }
}

#[test]
fn planted_flaws_are_found() {
    for (flaw, count, known, verdict) in [
        (Flaw::OnlyTheWorst, 4, 2, "not announced"),
        (Flaw::NoRecords, 15, 13, "no end"),
        (Flaw::NoRecords, 5, 3, "too many"),
        (Flaw::SilentMembersVanish, 6, 4, "a false end"),
    ] {
        find_seed(flaw, known, 200, |seed| {
            run(seed, 3, count, Some(flaw)).err().filter(|broken| broken.starts_with(verdict))
        });
    }
}
