//! Tests of promises and releases, without a replicator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_chunks::replicator::memory::{ChunkRows, Judge};
use kepler_chunks::replicator::rules::{self, Claim, Facts, GcGrace, KeepReason, PROMISE, Reference};
use kepler_testkit::effort::seeds;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Scheme;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::world::chunk;

/// Nodes with arbitrary views of the owners request promises, promise, release, restart and receive copies, in any order and
/// with pauses. Every release must leave N copies on other nodes.
pub fn promises(seed: u64) -> Result<(), String> {
    promises_of(seed, &[PROMISE; 6])
}

/// The same with the period that each node asks for.
fn promises_of(seed: u64, periods: &[Duration]) -> Result<(), String> {
    let nodes = periods.len();
    let needed = 2;
    let mut random = fastrand::Rng::with_seed(seed);
    let ids: Vec<NodeId> = (0..nodes).map(|i| format!("n{i}").parse().unwrap()).collect();
    let chunk = chunk(1);
    let mut stores: Vec<ChunkRows> = ids.iter().map(|_| ChunkRows::default()).collect();
    let mut origins = vec![Instant::ZERO; nodes];
    let mut claims: Vec<Option<Claim>> = vec![None; nodes];
    let mut now = Instant::ZERO;
    for rows in &mut stores {
        rows.enter(chunk, 1, &[], true);
    }
    let mut promised: Vec<Option<Instant>> = vec![None; nodes];
    for _ in 0..2000 {
        let pause = if random.u8(0..100) == 0 { 100_000 } else { 400 };
        now += Duration::from_millis(random.u64(0..pause));
        let at = random.usize(0..nodes);
        let clock = |at: usize| Instant::ZERO + now.since(origins[at]);
        match random.u8(0..12) {
            0..3 if stores[at].has(&chunk) && claims[at].is_none() => {
                let mut others: Vec<usize> = (0..nodes).filter(|other| *other != at).collect();
                random.shuffle(&mut others);
                claims[at] = Some(Claim {
                    chunk,
                    asked_at: clock(at),
                    period: periods[at],
                    owners: others.into_iter().take(needed).map(|other| ids[other]).collect(),
                    promises: BTreeSet::new(),
                    references: BTreeSet::new(),
                    shards: Vec::new(),
                });
            }
            3..8 => {
                let Some(claim) = &mut claims[at] else { continue };
                let outstanding = claim.owners.difference(&claim.promises).copied().collect::<Vec<_>>();
                if let Some(owner) = random.choice(&outstanding) {
                    let of = ids.iter().position(|id| id == owner).unwrap();
                    if stores[of].promise(clock(of), chunk, &[], claim.period) {
                        if !stores[of].has(&chunk) {
                            return Err(format!(
                                "ReleaseKeepsRedundancy: {owner} vouches for what it is deleting"
                            ));
                        }
                        promised[of] = promised[of].max(Some(now + claim.period));
                        claim.promises.insert(*owner);
                    } else {
                        claims[at] = None;
                    }
                }
            }
            8 | 9 => {
                let Some(claim) = claims[at].clone().filter(|c| c.promises == c.owners) else { continue };
                claims[at] = None;
                let (gc_grace, worth) = (GcGrace::new(Duration::ZERO), |_: &Dot| Reference::Live);
                let judge = Judge { worth: &worth, now: clock(at), breaker: false, ready: true, gc_grace };
                if stores[at].release(&judge, &claim).is_ok() {
                    let others = (0..nodes).filter(|o| *o != at && stores[*o].has(&chunk)).count();
                    let age = clock(at).since(claim.asked_at);
                    let kept = promised[at].is_none_or(|until| now >= until);
                    if others < needed || age >= claim.period / 2 || !kept {
                        let me = ids[at];
                        return Err(format!(
                            "ReleaseKeepsRedundancy: {me} leaves {others} after {age:?}, its promise kept: {kept}"
                        ));
                    }
                }
            }
            10 if random.u8(0..4) == 0 => {
                // A crash and restart, which unlinks the chunks that are marked gone.
                (origins[at], claims[at]) = (now, None);
                for gone in stores[at].open(Instant::ZERO) {
                    stores[at].forget(&gone);
                }
            }
            _ => {
                // A chunk marked gone is unlinked, and a peer sends it again.
                if stores[at].row(&chunk).is_none_or(|row| row.gone) && random.bool() {
                    stores[at].forget(&chunk);
                    stores[at].enter(chunk, 1, &[], true);
                }
            }
        }
    }
    Ok(())
}

#[test]
fn whoever_releases_leaves_enough_copies_in_any_order_of_steps() {
    for seed in seeds(1000, 250) {
        assert_eq!(promises(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn nodes_with_different_promise_periods_leave_enough_copies() {
    let periods = [4, 10, 10, 30, 120, 120].map(Duration::from_secs);
    for seed in seeds(200, 50) {
        assert_eq!(promises_of(seed, &periods), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_release_against_shards_needs_every_index_of_one_scheme_from_a_node_of_its_own() {
    let ids =
        |count: usize| -> BTreeSet<NodeId> { (0..count).map(|i| format!("n{i}").parse().unwrap()).collect() };
    let facts = Facts {
        here: true,
        promised_until: None,
        references: BTreeMap::new(),
        recovered: false,
        unreferenced_for: None,
    };
    let release = |owners, promises, shards: [(Scheme, usize); 3]| {
        let claim = Claim {
            chunk: chunk(1),
            asked_at: Instant::ZERO,
            period: PROMISE,
            owners: ids(owners),
            promises: ids(promises),
            references: BTreeSet::new(),
            shards: shards.iter().filter_map(|(scheme, index)| scheme.shard(*index)).collect(),
        };
        rules::release(&claim, &facts, Instant::ZERO, false)
    };
    let (two, four) = (Scheme::TwoPlusOne, Scheme::FourPlusTwo);
    assert_eq!(release(3, 3, [(two, 2), (two, 0), (two, 1)]), Ok(()));
    for (owners, promises, shards) in [
        (3, 2, [(two, 0), (two, 1), (two, 2)]),
        (2, 2, [(two, 0), (two, 1), (two, 2)]),
        (3, 3, [(two, 0), (two, 1), (two, 1)]),
        (3, 3, [(two, 0), (two, 1), (four, 2)]),
        (3, 3, [(four, 0), (four, 1), (four, 2)]),
    ] {
        assert_eq!(
            release(owners, promises, shards),
            Err(KeepReason::NoPromise),
            "{owners} {promises} {shards:?}"
        );
    }
}

#[test]
fn one_promise_releases_only_the_very_same_shard() {
    let heir: BTreeSet<NodeId> = ["n0".parse().unwrap()].into();
    let facts = Facts {
        here: true,
        promised_until: None,
        references: BTreeMap::new(),
        recovered: false,
        unreferenced_for: None,
    };
    let promised = Scheme::TwoPlusOne.shard(1);
    let release = |released, promises: &BTreeSet<NodeId>| {
        let claim = Claim {
            chunk: chunk(1).piece(released),
            asked_at: Instant::ZERO,
            period: PROMISE,
            owners: heir.clone(),
            promises: promises.clone(),
            references: BTreeSet::new(),
            shards: promised.into_iter().collect(),
        };
        rules::release(&claim, &facts, Instant::ZERO, false)
    };
    assert_eq!(release(promised, &heir), Ok(()));
    assert_eq!(release(promised, &BTreeSet::new()), Err(KeepReason::NoPromise));
    for other in [None, Scheme::TwoPlusOne.shard(0), Scheme::FourPlusTwo.shard(1)] {
        assert_eq!(release(other, &heir), Err(KeepReason::NoPromise), "{other:?}");
    }
}
