//! Merging and exchange of random histories, and merging copies of a database.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::database_copy::{self, CopyRelation};
use kepler_catalog::internals::{self, Census, Knowledge, LearnOutcome};
use kepler_catalog::roster::council::{self, Bootstrap, Council, stored_mark};
use kepler_catalog::storage::Storage;
use kepler_testkit::effort::seeds;
use kepler_testkit::memory::MemoryStorage;
use kepler_testkit::samples::founder;
use kepler_types::identity::ClusterId;
use kepler_types::name::Name;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Context, Dot, Origin, Version};

use super::net::{Net, content};

/// A random history: writers that each saw a random part of what was there.
fn history(rng: &mut fastrand::Rng, length: usize, names: usize) -> Vec<Version> {
    let mut versions: Vec<Version> = Vec::new();
    let mut sequences = [0u64; 3];
    for number in 0..length {
        let name: Name = format!("h-{}", rng.usize(..names)).parse().unwrap();
        let writer = rng.usize(..3);
        sequences[writer] += 1;
        let origin = Origin { node: format!("w{writer}").parse().unwrap(), generation: 7 };
        let context: BTreeSet<Dot> =
            versions.iter().filter(|v| v.name == name && rng.bool()).map(|v| v.dot).collect();
        let count = versions.iter().filter(|v| context.contains(&v.dot)).map(|v| v.count).max();
        versions.push(Version {
            name,
            dot: Dot { origin, sequence: sequences[writer] },
            context: Context::new(context).unwrap(),
            count: count.unwrap_or(0) + 1,
            content: (rng.f64() < 0.8).then(|| content(number as u64)),
            created_at: UnixMillis(number as u64),
            moved: None,
            by: None,
            history: None,
            first: None,
        });
    }
    versions
}

fn survivors_of(versions: &[Version]) -> BTreeSet<Dot> {
    let superseded: BTreeSet<&Dot> = versions.iter().flat_map(|v| v.context.iter()).collect();
    versions.iter().map(|v| v.dot).filter(|dot| !superseded.contains(dot)).collect()
}

fn held(storage: &MemoryStorage) -> BTreeSet<Dot> {
    storage.all_survivors().map(|s| s.version.dot).collect()
}

#[test]
fn survivors_depend_on_what_was_merged_and_on_nothing_else() {
    for seed in seeds(500, 125) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let versions = history(&mut rng, 25, 3);
        for _ in 0..3 {
            let mut order = versions.clone();
            rng.shuffle(&mut order);
            let known = rng.usize(1..=order.len());
            let mut storage = MemoryStorage::new();
            let mut knowledge = Knowledge::open(&storage).unwrap();
            for version in &order[..known] {
                assert_ne!(
                    knowledge.learn(&mut storage, version).unwrap(),
                    LearnOutcome::Refused,
                    "seed {seed}"
                );
                let again = &order[rng.usize(..known)];
                if knowledge.contains(&again.dot) {
                    let learned = knowledge.learn(&mut storage, again).unwrap();
                    assert_eq!(learned, LearnOutcome::Known, "seed {seed}");
                }
            }
            assert_eq!(held(&storage), survivors_of(&order[..known]), "seed {seed}");
            assert_eq!(**knowledge.seen(), storage.seen().unwrap(), "seed {seed}");
        }
    }
}

#[test]
fn a_known_dot_with_other_content_is_refused() {
    let mut rng = fastrand::Rng::with_seed(1);
    let versions = history(&mut rng, 12, 1);
    let mut storage = MemoryStorage::new();
    let mut knowledge = Knowledge::open(&storage).unwrap();
    for version in &versions {
        knowledge.learn(&mut storage, version).unwrap();
    }
    let before = held(&storage);
    for version in storage.clone().all_survivors() {
        let mut forged = version.version.clone();
        forged.content = Some(content(999));
        assert_eq!(knowledge.learn(&mut storage, &forged).unwrap(), LearnOutcome::Refused);
    }
    let closed = Dot { origin: versions[0].dot.origin, sequence: 1000 };
    knowledge.close(&mut storage, closed).unwrap();
    assert!(knowledge.contains(&closed));
    let forged = Version { dot: closed, context: Context::default(), ..versions[0].clone() };
    assert_eq!(knowledge.learn(&mut storage, &forged).unwrap(), LearnOutcome::Refused);
    assert_eq!(held(&storage), before);
}

/// Gives each node a random part of a history, in a random order, and lets them talk.
fn converge(seed: u64, nodes: usize, length: usize, names: usize) {
    let mut net = Net::new(seed, nodes, nodes);
    let mut rng = fastrand::Rng::with_seed(!seed);
    let versions = history(&mut rng, length, names);
    let mut known = vec![false; versions.len()];
    for node in 0..nodes {
        let mut order: Vec<usize> = (0..versions.len()).filter(|_| rng.bool()).collect();
        rng.shuffle(&mut order);
        for index in order {
            known[index] = true;
            let version = &versions[index];
            net.step(node, |catalog, step| internals::learn(catalog, step.storage, version).map(drop));
        }
    }
    net.run_for(Duration::from_secs(20));
    let merged: Vec<Version> =
        versions.iter().zip(&known).filter(|(_, known)| **known).map(|(v, _)| v.clone()).collect();
    let expected: BTreeSet<Dot> = survivors_of(&merged);
    let live = |dots: &BTreeSet<Dot>| -> BTreeSet<Dot> {
        merged.iter().filter(|v| !v.is_tombstone() && dots.contains(&v.dot)).map(|v| v.dot).collect()
    };
    let digest = Census::of(&net.nodes[0].storage.seen().unwrap()).digest();
    for node in &net.nodes {
        assert_eq!(live(&held(&node.storage)), live(&expected), "seed {seed}, {}", node.id);
        assert!(held(&node.storage).is_subset(&expected), "seed {seed}, {}", node.id);
        assert_eq!(Census::of(&node.storage.seen().unwrap()).digest(), digest, "seed {seed}, {}", node.id);
    }
    // Late copies of what is superseded stay away, also once the stubs are collected.
    net.run_for(Duration::from_secs(25));
    for version in &merged {
        net.step(0, |catalog, step| internals::learn(catalog, step.storage, version).map(drop));
    }
    assert_eq!(live(&held(&net.nodes[0].storage)), live(&expected), "seed {seed}");
    // Only the stubs of versions that no node has received remain, because those may still arrive.
    let seen = net.nodes[0].storage.seen().unwrap();
    let left = net.nodes[0].storage.all_stubs().find(|stub| seen.contains(&stub.dot));
    assert_eq!(left, None, "seed {seed}");
}

#[test]
fn two_catalogs_exchange_to_equal_survivors() {
    seeds(150, 40).for_each(|seed| converge(seed, 2, 30, 4));
}

#[test]
fn three_catalogs_exchange_to_equal_survivors() {
    seeds(100, 30).for_each(|seed| converge(seed, 3, 30, 4));
}

#[test]
fn an_exchange_of_many_pages_converges() {
    converge(7, 2, 120, 1);
    let mut net = Net::new(3, 2, 2);
    let mut rng = fastrand::Rng::with_seed(3);
    for version in history(&mut rng, 6000, 3000) {
        net.step(0, |catalog, step| internals::learn(catalog, step.storage, &version).map(drop));
    }
    net.run_for(Duration::from_secs(10));
    let live = |node: usize| -> BTreeSet<Dot> {
        let survivors = net.nodes[node].storage.all_survivors().map(|s| &s.version);
        survivors.filter(|v| !v.is_tombstone()).map(|v| v.dot).collect()
    };
    assert!(live(0) == live(1), "they differ in {:?}", live(0).symmetric_difference(&live(1)).count());
    assert!(live(1).len() > 1000);
}

/// The database of the founder of `cluster`.
fn founded(cluster: u8) -> MemoryStorage {
    let mut storage = MemoryStorage::new();
    let founding = Bootstrap::Found { cluster: ClusterId([cluster; 16]), history: None };
    Council::open(council::Config { founding, ..founder().council }, &mut storage, Instant::ZERO).unwrap();
    storage
}

/// `storage` after it has merged these versions with history on, and committed.
fn after(storage: &MemoryStorage, versions: &[Version]) -> MemoryStorage {
    let mut storage = storage.clone();
    let mut knowledge = Knowledge::open(&storage).unwrap();
    knowledge.keep_history(&mut storage).unwrap();
    for version in versions {
        knowledge.learn(&mut storage, version).unwrap();
    }
    let mut council = Council::open(founder().council, &mut storage, Instant::ZERO).unwrap();
    council.note_commit(&mut storage).unwrap();
    storage
}

fn past(storage: &MemoryStorage) -> BTreeSet<Dot> {
    storage.all_past().map(|past| past.dot()).collect()
}

#[test]
fn a_restored_database_ends_as_its_later_copy_although_tombstones_and_history_are_gone() {
    for seed in seeds(500, 50) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let versions = history(&mut rng, 25, 5);
        let (before, since) = versions.split_at(rng.usize(..versions.len()));
        let mut restored = after(&founded(1), before);
        let mut copy = after(&restored, since);
        for version in versions.iter().filter(|_| rng.bool()) {
            copy.remove_stub(&version.dot).unwrap();
            copy.remove_past(&version.dot).unwrap();
            if version.is_tombstone() {
                copy.remove_survivor(&version.dot).unwrap();
            }
        }
        assert_eq!(database_copy::merge(&copy, &mut restored).unwrap(), CopyRelation::Later, "seed {seed}");
        assert_eq!((held(&restored), past(&restored)), (held(&copy), past(&copy)), "seed {seed}");
        assert_eq!(stored_mark(&restored).unwrap(), stored_mark(&copy).unwrap(), "seed {seed}");
        assert_eq!(CopyRelation::of(&copy, &restored).unwrap(), CopyRelation::Covered, "seed {seed}");
    }
}

#[test]
fn a_restored_database_that_was_used_keeps_its_writes_and_votes_beside_those_of_a_copy() {
    for seed in seeds(500, 50) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut versions = history(&mut rng, 25, 5);
        rng.shuffle(&mut versions);
        let image = after(&founded(1), &versions[..10]);
        let copy = after(&after(&image, &versions[10..18]), &[]);
        let mut restored = after(&image, &versions[18..]);
        let mark = stored_mark(&restored).unwrap();
        assert_eq!(
            database_copy::merge(&copy, &mut restored).unwrap(),
            CopyRelation::Diverged,
            "seed {seed}"
        );
        assert_eq!(held(&restored), survivors_of(&versions), "seed {seed}");
        assert_eq!(past(&restored), past(&after(&image, &versions)), "seed {seed}");
        assert_eq!(stored_mark(&restored).unwrap(), mark, "seed {seed}");
    }
}

#[test]
fn a_copy_of_another_cluster_is_not_merged() {
    let versions = history(&mut fastrand::Rng::with_seed(1), 5, 5);
    let mut ours = founded(1);
    let relation = database_copy::merge(&after(&founded(2), &versions), &mut ours).unwrap();
    assert_eq!((relation, held(&ours).len()), (CopyRelation::Unrelated, 0));
}
