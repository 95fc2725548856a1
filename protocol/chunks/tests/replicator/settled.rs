//! The work of a pass follows what has changed.

use kepler_chunks::replicator::rules::GcGrace;
use kepler_chunks::replicator::{Config, Event, Input};

use super::world::{World, chunk, quick};
use super::{SECOND, assert_placed, filled};

const FILES: u64 = 600;

fn at_rest(nodes: usize) -> World {
    let mut world = filled(1, nodes, FILES);
    world.run(200 * SECOND);
    world.shown = 0;
    world.looked = 0;
    world
}

#[test]
fn rounds_restarts_and_short_absences_read_no_settled_chunk() {
    let mut world = at_rest(5);
    world.restart(0);
    world.kill(1);
    world.run(5 * SECOND);
    let awaited: u64 =
        [0, 2, 3, 4].iter().filter_map(|at| world.health(*at).awaited).map(|it| it.chunks).sum();
    assert_eq!(awaited, world.nodes[1].files.len() as u64);
    world.start(1);
    world.run(200 * SECOND);
    assert_eq!(world.shown, 0);
    assert_eq!(world.health(0).comparing, None);
}

#[test]
fn one_of_three_returns_after_the_repair_delay_and_no_chunk_is_read() {
    let mut world = at_rest(3);
    world.kill(1);
    world.run(65 * SECOND);
    world.start(1);
    world.run(30 * SECOND);
    assert_eq!(world.shown, 0);
    assert_eq!(world.health(1).comparing, None);
}

#[test]
fn a_file_that_comes_and_goes_costs_a_few_rows() {
    let mut world = at_rest(3);
    let dot = world.upload(0, FILES, &[chunk(FILES)]);
    world.publish(dot);
    world.run(100 * SECOND);
    world.end(dot);
    world.run(100 * SECOND);
    assert!(world.holders(&chunk(FILES)).is_empty());
    assert!(world.shown < 60, "{} rows", world.shown);
}

#[test]
fn sums_agree_with_a_peer_that_reads_every_chunk() {
    let mut world = at_rest(5);
    world.without_sums = Some(2);
    world.run(200 * SECOND);
    assert!(world.shown > 0);
    assert_eq!(world.looked, 0, "no range differs");
}

#[test]
fn settled_chunks_are_repaired_after_a_death_and_released_after_a_return() {
    let mut world = at_rest(5);
    world.kill(4);
    world.run(200 * SECOND);
    assert_placed(&world, FILES, "without the fifth");
    world.start(4);
    world.run(200 * SECOND);
    assert_placed(&world, FILES, "after its return");
}

#[test]
fn a_wiped_folder_is_noticed_without_the_scrub() {
    let mut world = at_rest(3);
    world.input(0, Input::Scrub(kepler_api::Action::Pause));
    world.nodes[0].files.clear();
    world.run(120 * SECOND);
    assert_placed(&world, FILES, "after the loss");
}

#[test]
fn restarts_neither_repeat_nor_postpone_the_scrub() {
    let mut world = filled(1, 3, 10);
    for _ in 0..8 {
        world.run(130 * SECOND);
        world.restart(0);
    }
    let scrubs = world.nodes[0].events.iter().filter(|event| matches!(event, Event::Scrubbed { .. }));
    assert_eq!(scrubs.count(), 2);
}

#[test]
fn a_store_without_sums_is_scrubbed_within_the_interval() {
    let mut world = filled(1, 3, FILES);
    world.without_sums = Some(0);
    world.restart(0);
    world.run(600 * SECOND);
    assert!(world.nodes[0].events.iter().any(|event| matches!(event, Event::Scrubbed { .. })));
}

#[test]
fn steady_saves_cause_no_passes_beyond_the_regular_ones() {
    const INTERVALS: usize = 40;
    let mut world = filled(1, 1, 1);
    world.config = |node| Config { gc_grace: GcGrace::new(370 * SECOND), ..quick(node) };
    world.restart(0);
    world.passes = 0;
    for number in FILES..FILES + 12 * INTERVALS as u64 {
        let dot = world.upload(0, number, &[chunk(number)]);
        world.publish(dot);
        world.run(5 * SECOND);
        world.end(dot);
    }
    assert!(world.passes <= INTERVALS + 3, "{} passes", world.passes);
    assert!(world.holders(&chunk(FILES)).is_empty());
}
