//! Tests with more chunks than the replicator's queues hold.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_chunks::replicator::Config;
use kepler_testkit::chance::PERCENT;
use kepler_testkit::effort::{seeds, with_seeds};
use kepler_types::planted::Bug;

use super::world::{LIMITS, World, chunk, quick};
use super::{SECOND, found};

/// A cluster with this many files of one chunk each, and an hour between two rounds.
fn filled(seed: u64, nodes: usize, files: u64) -> World {
    let mut world = World::new(seed, nodes);
    world.config = |node| Config { inventory_interval: Duration::from_secs(3600), ..quick(node) };
    (0..nodes).for_each(|at| world.restart(at));
    for number in 0..files {
        let dot = world.upload((number % nodes as u64) as usize, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.run(10 * SECOND);
    world
}

/// A node returns with a blank disk. However many chunks it lacks, repair never waits for an interval. Health never
/// under-reports, and becomes ok soon after the repair ends.
fn refill(seed: u64) -> Result<(), String> {
    refill_slowly(seed, 1)
}

/// The same with transfers that take `lag` times as long.
fn refill_slowly(seed: u64, lag: u32) -> Result<(), String> {
    refill_all(seed, lag, 0, &[2])
}

/// The same with several blank disks, and a message loss of `loss` until the repair ends.
fn refill_all(seed: u64, lag: u32, loss: u32, blank: &[usize]) -> Result<(), String> {
    let files = 10 * LIMITS.wants as u64;
    let mut world = filled(seed, 3, files);
    (world.lag, world.network.usual.loss) = (lag, loss);
    for at in blank {
        world.kill(*at);
        world.blank(*at);
    }
    blank.iter().for_each(|at| world.start(*at));
    let owners: Vec<BTreeSet<usize>> = (0..files).map(|number| world.owners(&chunk(number))).collect();
    let mut whole_for = 0;
    for second in 0..120 * lag {
        let healths: Vec<_> = (0..3).map(|at| world.health(at)).collect();
        let told: u64 = healths.iter().map(|health| health.under_replicated).sum();
        let comparing = healths.iter().any(|health| health.comparing.is_some());
        let lacking =
            (0..).zip(&owners).filter(|(number, owners)| !owners.is_subset(&world.holders(&chunk(*number))));
        let lacking = lacking.count() as u64;
        if told < lacking && !comparing {
            return Err(format!("after {second} s {lacking} chunks lack a copy and health says {told}"));
        }
        if lacking == 0 {
            world.network.usual.loss = 0;
        }
        whole_for = if lacking == 0 { whole_for + 1 } else { 0 };
        if whole_for > 0 && told == 0 && !comparing {
            return Ok(());
        }
        if whole_for > 30 {
            return Err(format!("whole for 30 s, and health still says {told}, comparing: {comparing}"));
        }
        world.run(SECOND);
    }
    Err("not every copy was made in time".to_owned())
}

#[test]
fn a_blank_disk_is_filled_at_once_however_much_it_lacks_and_health_says_so() {
    refill(0).unwrap_or_else(|why| panic!("{why}"));
}

/// The scan for overflow resumes at its cursor, however long the repair takes.
#[test]
fn disks_are_read_through_a_few_times_while_another_fills_and_not_again_and_again() {
    let files = 10 * LIMITS.wants as u64;
    let mut world = filled(0, 3, files);
    world.lag = 30;
    world.kill(2);
    world.blank(2);
    world.start(2);
    world.shown = 0;
    let lacks = |world: &World| (0..files).any(|number| world.holders(&chunk(number)).len() < 3);
    let mut seconds = 0;
    while lacks(&world) {
        world.run(10 * SECOND);
        seconds += 10;
    }
    let times = world.shown / files as usize;
    assert!(times <= 40, "all that is held was shown {times} times within {seconds} s");
}

/// A node that has just received a replica does not know that others lack it, so no holder relies on that node.
#[test]
fn health_is_not_ok_while_one_of_two_blank_disks_lacks_anything() {
    for (lag, seed) in with_seeds([1, 11, 21], seeds(2, 1)) {
        assert_eq!(refill_all(seed, lag, 0, &[1, 2]), Ok(()), "seed {seed}, lag {lag}");
    }
}

/// The slow run without its bug also shows that a round soon after the repair resolves what the first rounds left unknown.
#[test]
fn planted_bugs_of_full_lists_are_found() {
    found(Bug::HealthReportsItsList, 0, 4, |seed| refill_slowly(seed, 30));
    found(Bug::FullListWaits, 0, 1, refill);
}

/// Two disks are lost, and the repair queues overflow. Chunks with a single replica still go first, across the whole disk.
#[test]
fn single_copies_go_first_however_many_there_are() {
    let files = 20 * LIMITS.wants as u64;
    let mut world = filled(4, 5, files);
    for at in [3, 4] {
        world.kill(at);
        world.blank(at);
    }
    world.paces.clear();
    [3, 4].into_iter().for_each(|at| world.start(at));
    world.run(240 * SECOND);
    let placed = (0..files).filter(|number| world.holders(&chunk(*number)).len() == 3).count() as u64;
    assert_eq!(placed, files);
    let copies: Vec<usize> = world.paces.iter().map(|(_, copies)| *copies).collect();
    let last = copies.iter().rposition(|copies| *copies == 1).expect("some had one copy");
    let single = copies.iter().filter(|copies| **copies == 1).count();
    let others = |part: &[usize]| part.iter().filter(|copies| **copies > 1).count();
    let (before, all) = (others(&copies[..last]), others(&copies));
    assert!(single > LIMITS.wants, "{single} had one copy");
    assert!(before < all / 3, "{before} of {all} others went before the last of {single} single copies");
}

/// A node returns with all its data, and the release queues of the others overflow.
#[test]
fn more_than_fits_is_released_without_waiting_for_an_interval() {
    let files = 12 * LIMITS.wants as u64;
    let mut world = filled(5, 5, files);
    world.kill(4);
    world.run(60 * SECOND);
    world.start(4);
    let copies =
        |world: &World| (0..files).map(|number| world.holders(&chunk(number)).len() as u64).sum::<u64>();
    let surplus = copies(&world) - 3 * files;
    assert!(surplus > 4 * LIMITS.wants as u64, "{surplus} copies are superfluous");
    world.run(400 * SECOND);
    assert_eq!(copies(&world), 3 * files, "{surplus} copies were superfluous");
    let counted: Vec<u64> = (0..5).map(|at| world.health(at).surplus).collect();
    assert_eq!(counted, [0; 5], "health still counts copies that are gone");
    assert!(world.broken.is_empty(), "{:#?}", world.broken);
}

/// A refused promise is retried soon, however many attempts failed before.
#[test]
fn what_was_not_released_in_a_bad_time_goes_soon_after_it() {
    let files = 12 * LIMITS.wants as u64;
    let mut world = filled(5, 5, files);
    world.kill(4);
    world.run(60 * SECOND);
    world.network.usual.loss = 5 * PERCENT;
    world.start(4);
    world.run(400 * SECOND);
    world.network.usual.loss = 0;
    world.run(60 * SECOND);
    let copies: u64 = (0..files).map(|number| world.holders(&chunk(number)).len() as u64).sum();
    assert_eq!(copies, 3 * files);
    assert!(world.broken.is_empty(), "{:#?}", world.broken);
}

/// A node refills a blank peer. While its repair queue is full, its own inventory becomes unreadable.
#[test]
fn a_disk_that_cannot_be_read_is_asked_now_and_then_and_the_rest_follows() {
    let files = 10 * LIMITS.wants as u64;
    let mut world = filled(6, 3, files);
    world.kill(2);
    world.blank(2);
    world.start(2);
    world.run(4 * SECOND);
    world.unreadable = Some(0);
    world.run(60 * SECOND);
    assert!((1..50).contains(&world.refused), "asked {} times within a minute", world.refused);
    world.unreadable = None;
    world.run(120 * SECOND);
    let whole = (0..files).filter(|number| world.holders(&chunk(*number)).len() == 3).count() as u64;
    assert_eq!(whole, files);
}

/// A node loses its chunk files but keeps its database, and its fetch queue overflows.
#[test]
fn lost_files_come_back_without_waiting_for_an_interval() {
    let files = 5 * LIMITS.fetches as u64;
    let mut world = filled(2, 3, files);
    world.nodes[2].files.clear();
    world.restart(2);
    let (mut lacking, mut told) = (files, files);
    for second in 0..240 {
        world.run(SECOND);
        lacking = (0..files).filter(|number| world.holders(&chunk(*number)).len() < 3).count() as u64;
        let healths: Vec<_> = (0..3).map(|at| world.health(at)).collect();
        told = healths.iter().map(|h| h.under_replicated + h.fetching.len() as u64 + h.to_fetch).sum();
        let comparing = healths.iter().any(|health| health.comparing.is_some());
        assert!(
            told >= lacking || comparing,
            "after {second} s {lacking} lack a copy and health says {told}"
        );
    }
    assert_eq!((lacking, told), (0, 0));
}

/// Garbage is collected as soon as its grace period ends, however much there is.
#[test]
fn more_than_fits_is_collected_without_waiting_for_an_interval() {
    let files = 4 * LIMITS.wants as u64;
    let mut world = filled(1, 3, files);
    let dots: Vec<_> = world.chunks.keys().copied().collect();
    dots.iter().for_each(|dot| world.end(*dot));
    world.run(10 * SECOND);
    // The restart makes the replicators scan for ended references.
    (0..3).for_each(|at| world.restart(at));
    world.run(120 * SECOND);
    let left = (0..files).filter(|number| !world.holders(&chunk(*number)).is_empty()).count();
    assert_eq!(left, 0, "of {files} chunks that nothing refers to");
    assert!(world.broken.is_empty(), "{:#?}", world.broken);
}

mod scenarios {
    use super::*;

    /// An overloaded node answers late or never. Its known missing replicas are still counted and sent.
    #[test]
    fn what_a_busy_node_lacks_is_not_forgotten_while_it_does_not_answer() {
        for seed in seeds(20, 1) {
            assert_eq!(refill_all(seed, 10, 5 * PERCENT, &[2]), Ok(()), "seed {seed}");
        }
    }

    /// The same with more unrecoverable chunks than the queue holds. The others are fetched, and all lost ones are counted.
    #[test]
    fn what_nobody_has_keeps_no_place_from_what_can_be_had() {
        let lost = 3 * LIMITS.fetches as u64;
        let files = lost + 2 * LIMITS.fetches as u64;
        let mut world = filled(7, 3, files);
        for node in &mut world.nodes {
            (0..lost).for_each(|number| _ = node.files.remove(&chunk(number)));
        }
        world.nodes[2].files.clear();
        (0..3).for_each(|at| world.restart(at));
        world.run(600 * SECOND);
        let lacking = (lost..files).filter(|number| world.holders(&chunk(*number)).len() < 3).count();
        assert_eq!(lacking, 0);
        for at in 0..3 {
            let health = world.health(at);
            let told = (health.all_missing(), health.fetching.len() as u64 + health.to_fetch);
            assert_eq!(told, (lost, 0), "by node {at}");
        }
    }
}
