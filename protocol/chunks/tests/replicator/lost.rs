//! Tests of lost databases and lost chunks.

use kepler_catalog::roster::{Constants, Entry, Roster};
use kepler_chunks::replicator::Input;
use kepler_chunks::replicator::rules::{self, DatabaseBindings, Databases, DroppedDatabases};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::version::Origin;

use super::world::{LIMITS, chunk};
use super::{SECOND, filled};

/// A member keeps its database, loses it, is removed, joins.
#[test]
fn the_logs_of_a_database_that_the_roster_dropped_are_told_from_those_of_its_successor() {
    let (old, new) = (DatabaseId([1; 16]), DatabaseId([2; 16]));
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|node| node.parse().unwrap());
    let before = Databases::from([(a, old), (b, old), (c, old)]);
    let after = Databases::from([(a, old), (b, new), (d, new)]);
    let dropped = rules::dropped(&DroppedDatabases::new(), &before, &after);
    assert_eq!(dropped, DroppedDatabases::from([(b, Some(new)), (c, None), (d, Some(new))]));
    // A member rejoins, and its dropped database stays dropped.
    let later = Databases::from([(a, old), (b, new), (c, new)]);
    let returned = rules::dropped(&dropped, &after, &later);
    assert_eq!(returned, DroppedDatabases::from([(b, Some(new)), (c, Some(new)), (d, None)]));

    for random in [0, 7, u64::MAX] {
        let origin = |node, database: DatabaseId| Origin { node, generation: database.generation(random) };
        assert!(!rules::is_dropped(&origin(a, old), &dropped), "it has what it had");
        assert!(rules::is_dropped(&origin(b, old), &dropped));
        assert!(!rules::is_dropped(&origin(b, new), &dropped));
        assert!(rules::is_dropped(&origin(c, new), &dropped));
        assert!(!rules::is_dropped(&origin(c, new), &returned));
        assert!(rules::is_dropped(&origin(d, old), &dropped), "it came and went while no roster was seen");
    }
    assert_ne!(old.generation(1), old.generation(2), "each start draws another");
}

#[test]
fn a_roster_is_noted_once_this_node_has_seen_what_ends_with_it() {
    let [a, b] = ["a", "b"].map(|node| node.parse().unwrap());
    let entry = |database| Entry { key: [1; 32], database, zone: None, capacity: 1 };
    let roster = |number, databases: [DatabaseId; 2]| Roster {
        number,
        arrangement: Default::default(),
        redundancy: None,
        constants: Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        },
        members: [a, b].into_iter().zip(databases.map(entry)).collect(),
    };
    let [one, two, three] = [1, 2, 3].map(|id| DatabaseId([id; 16]));
    let log = |node, database: DatabaseId| Origin { node, generation: database.generation(5) };
    let fresh = DatabaseBindings::default();
    assert_eq!(fresh.follow(&roster(1, [one, two]), false), None, "it has not seen the floor");
    let noted = fresh.follow(&roster(1, [one, two]), true).unwrap();
    let ended = |bound: &DatabaseBindings, origin| bound.is_ended(&origin);
    assert!(!ended(&noted, log(a, one)) && !ended(&noted, log(b, two)));
    assert!(ended(&noted, log(b, three)), "whatever came before the first roster noted is over");
    assert!(!ended(&fresh, log(b, three)), "and nothing is before that");
    assert_eq!(noted.follow(&roster(2, [one, two]), true), None, "nothing new");
    let later = noted.follow(&roster(3, [one, three]), true).unwrap();
    assert!(ended(&later, log(b, two)) && !ended(&later, log(b, three)) && !ended(&later, log(a, one)));
}

#[test]
fn a_disk_that_returns_ends_the_report_of_its_chunks_as_lost_at_once() {
    let mut world = filled(1, 3, 2);
    let (returns, stays_lost) = (chunk(0), chunk(1));
    world.nodes.iter_mut().for_each(|node| node.files.clear());
    world.input(0, Input::DiskChanged);
    world.run(30 * SECOND);
    assert_eq!(world.health(0).missing, [returns, stays_lost].into());

    // No other node has it, so fetching it would go on failing.
    world.nodes[0].files.insert(returns);
    world.input(0, Input::DiskChanged);
    assert!(!world.health(0).missing.contains(&returns));
    world.run(30 * SECOND);
    assert_eq!(world.health(0).missing, [stays_lost].into());
}

/// A restored database has rows of files that were deleted since, here more than there is room to fetch.
#[test]
fn of_the_copies_in_doubt_that_no_node_has_only_those_of_a_version_are_lost() {
    let needed = chunk(0);
    let mut world = filled(1, 3, 2 * LIMITS.fetches as u64);
    let deleted = world.chunks.iter().filter(|(_, chunks)| !chunks.contains(&needed));
    let deleted: Vec<_> = deleted.map(|(dot, _)| *dot).collect();
    deleted.into_iter().for_each(|dot| world.end(dot));
    for at in 0..3 {
        world.lose_references(at);
        world.nodes[at].files.clear();
        world.input(at, Input::DiskChanged);
    }
    // The recount is due after a minute.
    for _ in 0..50 {
        world.run(SECOND);
        assert!(world.health(0).missing.iter().all(|chunk| *chunk == needed));
    }
    let health = world.health(0);
    assert_eq!((health.all_missing(), health.fetching.len(), health.to_fetch), (1, 0, 0));
    assert!(world.nodes[0].rows.iter().all(|(_, row)| row.recovered), "no doubt is cleared early");
}

#[test]
fn the_last_copy_of_an_upload_is_a_loss_only_while_its_version_exists() {
    let mut world = filled(1, 3, 0);
    let dot = world.upload(0, 0, &[chunk(0)]);
    world.nodes.iter_mut().for_each(|node| node.files.clear());
    world.input(0, Input::Lost(chunk(0)));
    world.run(10 * SECOND);
    let health = world.health(0);
    assert_eq!((health.all_missing(), health.fetching.len()), (0, 0));

    world.publish(dot);
    world.run(70 * SECOND);
    assert_eq!(world.health(0).missing, [chunk(0)].into());

    world.end(dot);
    world.run(70 * SECOND);
    assert_eq!(world.health(0).all_missing(), 0);
}
