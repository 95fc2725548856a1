//! The space that a node gives to an absent member's chunks, from the outage until it has handed them back.

use std::time::Duration;

use kepler_chunks::replicator::Input;
use kepler_types::view::State;

use super::world::{World, chunk};
use super::{SECOND, filled};

fn stand_in_bytes(world: &World) -> Option<u64> {
    world.stand_in_bytes(0, Duration::ZERO)
}

/// The bytes of the first node's chunks that it does not own.
fn foreign_bytes(world: &World) -> u64 {
    let foreign = world.nodes[0].files.iter().filter(|chunk| !world.owners(chunk).contains(&0));
    foreign.count() as u64 * world.size
}

#[test]
fn stand_in_bytes_are_unknown_during_an_outage_and_counted_until_they_are_handed_back() {
    let mut world = filled(1, 4, 100);
    world.run(60 * SECOND);
    assert_eq!(stand_in_bytes(&world), Some(0));

    world.kill(3);
    world.run(4 * SECOND);
    assert_eq!(stand_in_bytes(&world), None, "writes pass over the member before repair does");
    for number in 100..140 {
        let dot = world.upload(0, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.run(60 * SECOND);
    assert_eq!(stand_in_bytes(&world), None);
    world.restart(0);
    assert_eq!(stand_in_bytes(&world), None, "just restarted");
    world.run(60 * SECOND);
    assert_eq!(stand_in_bytes(&world), None, "restarted during the outage");

    world.start(3);
    world.believe(0, 3, State::Alive);
    assert_eq!(stand_in_bytes(&world), None, "the last pass took all chunks for the node's own");
    world.run(10 * SECOND);
    let foreign = foreign_bytes(&world);
    assert!(foreign > 0);
    assert_eq!(stand_in_bytes(&world), Some(foreign));
    world.restart(0);
    assert_eq!(stand_in_bytes(&world), None, "restarted before the handoff");
    world.run(5 * SECOND);
    assert_eq!(stand_in_bytes(&world), Some(foreign));

    world.run(200 * SECOND);
    assert_eq!((stand_in_bytes(&world), foreign_bytes(&world)), (Some(0), 0));
}

#[test]
fn the_chunks_of_a_forgotten_member_are_the_others_own() {
    let mut world = filled(2, 5, 50);
    world.kill(4);
    world.run(60 * SECOND);
    world.roster.number += 1;
    world.roster.members.remove(&world.nodes[4].id);
    world.input(0, Input::Roster(world.roster.clone()));
    world.run(60 * SECOND);
    assert_eq!(stand_in_bytes(&world), Some(0));
}

#[test]
fn a_full_owner_is_only_probed_and_its_missing_copies_are_counted_once() {
    let mut world = filled(3, 3, 90);
    world.kill(2);
    world.blank(2);
    world.full = Some(2);
    world.start(2);
    world.run(300 * SECOND);
    world.paces.clear();
    world.run(60 * SECOND);
    assert!((1..90).contains(&world.paces.len()), "{} transfers in one interval", world.paces.len());
    assert_eq!(world.health(0).under_replicated + world.health(1).under_replicated, 90);

    world.full = None;
    world.run(90 * SECOND);
    assert_eq!(world.nodes[2].files.len(), 90);
}
