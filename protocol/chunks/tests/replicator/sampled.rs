//! Stores with many chunks in each leaf, where a few differences touch all leaves.

use std::ops::Range;

use kepler_chunks::replicator::sums::{first_key_of, id_at};
use kepler_chunks::replicator::{Config, Limits};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::node_id::NodeId;

use super::SECOND;
use super::world::{LIMITS, World, quick};

const FILES: u64 = 16 * LIMITS.listed_at_once;
const LEAVES: u64 = 128;

fn crowded(number: u64) -> ChunkId {
    let leaf = (number % LEAVES * 32) as u16;
    id_at(Codec::Raw, first_key_of(leaf) + number)
}

fn save(world: &mut World, numbers: Range<u64>) {
    let dot = world.upload(0, numbers.start, &numbers.map(crowded).collect::<Vec<_>>());
    world.publish(dot);
}

fn at_rest() -> World {
    let mut world = World::new(1, 3);
    world.run(SECOND);
    save(&mut world, 0..FILES);
    world.run(200 * SECOND);
    world
}

/// The rows that all nodes read while one catches up on a write in every leaf.
fn rows_of_a_catch_up(config: fn(NodeId) -> Config) -> usize {
    let mut world = at_rest();
    world.config = config;
    (0..3).for_each(|at| world.restart(at));
    world.kill(2);
    world.run(5 * SECOND);
    save(&mut world, FILES..FILES + LEAVES);
    world.run(200 * SECOND);
    assert_eq!(world.nodes[2].files.len() as u64, FILES);
    world.restart(0);
    world.shown = 0;
    world.start(2);
    world.run(200 * SECOND);
    assert_eq!(world.nodes[2].files.len() as u64, FILES + LEAVES);

    let rows = std::mem::take(&mut world.shown);
    world.run(200 * SECOND);
    assert_eq!(world.shown, 0, "all chunks have settled");
    assert!((0..3).all(|at| world.health(at).comparing.is_none()));
    rows
}

mod scenarios {
    use super::*;

    #[test]
    fn missed_writes_are_found_without_reading_the_store() {
        let unsampled =
            |node| Config { limits: Limits { listed_at_once: u64::MAX, ..LIMITS }, ..quick(node) };
        let in_full = rows_of_a_catch_up(unsampled);
        let sampled = rows_of_a_catch_up(quick);
        assert!(sampled < in_full / 2, "{sampled} rows against {in_full}");
    }

    #[test]
    fn more_missed_writes_than_stay_pending_are_settled_and_still_arrive() {
        let mut world = at_rest();
        world.kill(2);
        world.run(5 * SECOND);
        save(&mut world, FILES..FILES + FILES / 16);
        world.run(200 * SECOND);
        world.shown = 0;
        world.run(200 * SECOND);
        assert_eq!(world.shown, 0);
        world.start(2);
        world.run(100 * SECOND);
        assert_eq!(world.nodes[2].files.len() as u64, FILES + FILES / 16);
    }

    #[test]
    fn settled_chunks_outside_the_sample_are_found_and_health_waits_for_them() {
        let mut world = at_rest();
        world.kill(2);
        world.run(5 * SECOND);
        // The backlog hides these at first.
        for lost in (1..LEAVES).step_by(8).map(crowded) {
            world.nodes[2].files.remove(&lost);
            world.nodes[2].rows.forget(&lost);
        }
        save(&mut world, FILES..FILES + LEAVES);
        world.run(100 * SECOND);
        world.start(2);
        for _ in 0..200 {
            world.run(SECOND);
            if (0..3).map(|at| world.health(at)).all(|it| it.comparing.is_none() && it.under_replicated == 0)
            {
                return assert_eq!(world.nodes[2].files.len() as u64, FILES + LEAVES);
            }
        }
        panic!("the cluster did not become healthy");
    }
}
