//! Fits the members' tokens to their disks, so that all disks fill at the same rate.
//!
//! Tokens in proportion to size do not achieve that, because a member holds at most one piece of a chunk. With three
//! copies on 8, 8, 4 and 4 TB, each large disk must hold every chunk, which takes many times the tokens of a small one.
//! So the shares are measured on the real ring, and the counts corrected until they match.
//!
//! Only the proposer of a roster fits. The result is part of the decided change, so the method may differ between releases.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::node_id::NodeId;
use kepler_types::ring::{FittedTokens, Ring, token};

use super::Roster;

/// New counts move data, so they must multiply the usable space by more than this.
pub const LEAST_GAIN: f64 = 1.05;

/// Larger clusters get tokens in proportion to their target shares, without measuring.
const MOST_MEASURED: usize = 16;

/// Fitting ends at this part of the best possible space, or after [`MOST_ROUNDS`].
const CLOSE_ENOUGH: f64 = 0.985;
const MOST_ROUNDS: usize = 24;

/// Later rounds take half steps, because the share of a few tokens changes in jumps.
const FULL_STEP_ROUNDS: usize = 8;

/// The smallest member gets at least this many tokens, if the limits allow it.
const FINE_TOKENS: f64 = 128.0;

/// The tokens of all measured members together. This bounds the time of a round.
const TOKEN_BUDGET: f64 = 16_384.0;

/// A witness is less than the largest member divided by this.
const WITNESS_RATIO: u64 = 16;

/// All witnesses together would add at most this part to the usable space.
const WITNESS_WASTE: f64 = 0.02;

/// The most bytes of which each of `pieces` pieces finds room on a disk of its own; `None` if the disks are too few.
pub fn best_possible(mut disks: Vec<u64>, pieces: usize) -> Option<u64> {
    if disks.len() < pieces {
        return None;
    }
    disks.sort_unstable();
    // Even if the `large` largest disks take a whole piece each, the other pieces must fit on the rest.
    let bound = |large: usize| {
        let rest = &disks[..disks.len() - large];
        rest.iter().copied().fold(0, u64::saturating_add) / (pieces - large) as u64
    };
    (0..pieces).map(bound).min()
}

/// The bytes that each member should hold for one byte of large files.
pub fn shares(roster: &Roster) -> BTreeMap<NodeId, f64> {
    shares_on(roster, &roster.ring())
}

/// The same on a ring of some or all of the members.
pub fn shares_on(roster: &Roster, ring: &Ring) -> BTreeMap<NodeId, f64> {
    let scheme = roster.scheme_in_use();
    let data_shards = scheme.map_or(1, |scheme| scheme.data()) as f64;
    let owned = ring.nodes().zip(ring.owned_shares(roster.pieces(), scheme.is_some()));
    owned.map(|(id, share)| (id, share / data_shards)).collect()
}

/// The bytes of large files at which the first member of `ring` reaches its capacity.
pub fn usable_bytes_on(roster: &Roster, ring: &Ring) -> u64 {
    first_full(roster, &shares_on(roster, ring)) as u64
}

/// Gives `next` its tokens, if it fits them. It has those of `before`, and keeps them unless others are clearly better.
pub fn refit(before: &Roster, next: &mut Roster) {
    if let Some(holder) = before.sole_holder() {
        next.arrangement.tokens.clear();
        let gains_second = before.members.len() == 1 && next.members.len() > 1;
        if !next.members.contains_key(&holder) {
            next.arrangement.is_for_one_machine = false;
        } else if gains_second || next.arrangement.is_for_one_machine && next.members.len() > 1 {
            return give_all_tokens_to(holder, next);
        }
    }
    if !next.arrangement.fits {
        return;
    }
    let kept = if before.sole_holder().is_some() { FittedTokens::new() } else { carried_over(before, next) };
    if kept.is_empty() && (next.members.len() <= next.pieces() || all_have_founders_size(next)) {
        next.arrangement.tokens = kept;
        return;
    }
    let holders = holders(next);
    let has_its_role = |id: &NodeId| holders.contains(id) == (kept.get(id) != Some(&0));
    let targets = Targets::of(next, &holders);
    let to_beat = if next.members.keys().all(has_its_role) {
        RingMeasurement::of(next, &kept).space * LEAST_GAIN
    } else {
        0.0
    };
    let better = if to_beat < targets.space { search(next, &kept, &targets, to_beat) } else { None };
    next.arrangement.tokens = better.unwrap_or(kept);
}

/// Makes `holder` the [sole holder](Roster::sole_holder).
fn give_all_tokens_to(holder: NodeId, roster: &mut Roster) {
    let count = |id: &NodeId| if *id == holder { token::MIN_TOKENS } else { 0 };
    roster.arrangement.tokens = roster.members.keys().map(|id| (*id, count(id))).collect();
    roster.arrangement.is_for_one_machine = true;
    // The others get their tokens by fitting, once a redundancy is chosen.
    roster.arrangement.fits = true;
}

fn all_have_founders_size(roster: &Roster) -> bool {
    let reference = roster.constants.reference_capacity;
    roster.members.values().all(|entry| entry.capacity.abs_diff(reference) <= reference / 50)
}

/// The counts that move the least data. A new or resized member gets as many tokens a byte as the one nearest in size.
fn carried_over(before: &Roster, next: &Roster) -> FittedTokens {
    let old = &before.arrangement.tokens;
    let count = |id: &NodeId, capacity: u64| {
        if before.members.get(id).is_some_and(|entry| entry.capacity == capacity) {
            return old.get(id).copied();
        }
        let models = before.members.iter().filter(|(id, _)| old.get(id).is_some_and(|count| *count > 0));
        let (model, entry) =
            models.min_by_key(|(model, entry)| (*model != id, entry.capacity.abs_diff(capacity)))?;
        Some(to_count(f64::from(old[model]) * capacity as f64 / entry.capacity.max(1) as f64))
    };
    next.members.iter().filter_map(|(id, entry)| Some((*id, count(id, entry.capacity)?))).collect()
}

/// All members but the witnesses. A witness adds almost no space, and keeps its disk free to stand in during an outage.
/// A member whose zone is needed to keep pieces apart is no witness.
fn holders(roster: &Roster) -> BTreeSet<NodeId> {
    let capacity = |id: &NodeId| roster.members[id].capacity;
    let mut holders: BTreeSet<NodeId> = roster.members.keys().copied().collect();
    let members_needed = roster.pieces().max(roster.copies());
    let zones_needed = zones(roster, &holders).len().min(members_needed);
    let space_needed = Targets::of(roster, &holders).space * (1.0 - WITNESS_WASTE);
    let largest = holders.iter().map(capacity).max().unwrap_or(0);
    let mut small: Vec<NodeId> =
        holders.iter().copied().filter(|id| capacity(id) < largest / WITNESS_RATIO).collect();
    small.sort_by_key(capacity);
    for id in small {
        holders.remove(&id);
        let is_spare = holders.len() >= members_needed
            && zones(roster, &holders).len() >= zones_needed
            && Targets::of(roster, &holders).space >= space_needed;
        if !is_spare {
            holders.insert(id);
        }
    }
    holders
}

/// These members by zone. A member without a zone is a zone of its own.
fn zones(roster: &Roster, members: &BTreeSet<NodeId>) -> Vec<Vec<NodeId>> {
    let mut named: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    let mut zones = Vec::new();
    for id in members {
        match &roster.members[id].zone {
            Some(zone) => named.entry(zone).or_default().push(*id),
            None => zones.push(vec![*id]),
        }
    }
    zones.extend(named.into_values());
    zones
}

/// The best possible distribution.
struct Targets {
    /// The share of all chunks of which each holder has a piece.
    shares: BTreeMap<NodeId, f64>,
    /// The bytes of one piece of everything, when the disks are full.
    space: f64,
}

impl Targets {
    fn of(roster: &Roster, holders: &BTreeSet<NodeId>) -> Self {
        // Each group holds at most one piece of a chunk.
        let mut groups = zones(roster, holders);
        if groups.len() < roster.pieces() {
            groups = holders.iter().map(|id| vec![*id]).collect();
        }
        let capacity = |id: &NodeId| roster.members[id].capacity.max(1);
        let sizes: Vec<u64> =
            groups.iter().map(|group| group.iter().map(capacity).fold(0, u64::saturating_add)).collect();
        let space = best_possible(sizes.clone(), roster.pieces()).unwrap_or(0);
        let mut shares = BTreeMap::new();
        for (group, size) in groups.iter().zip(sizes) {
            shares.extend(group.iter().map(|id| (*id, capacity(id) as f64 / size.max(space) as f64)));
        }
        Self { shares, space: space as f64 }
    }
}

/// What a ring achieves, in the units of [`Targets`].
struct RingMeasurement {
    shares: BTreeMap<NodeId, f64>,
    space: f64,
}

impl RingMeasurement {
    fn of(roster: &Roster, tokens: &FittedTokens) -> Self {
        let members = roster.members.iter().map(|(id, entry)| entry.weighted(*id));
        let ring = Ring::default().rebuild_fitted(roster.constants.reference_capacity, tokens, members);
        let shares =
            ring.nodes().zip(ring.owned_shares(roster.pieces(), roster.scheme_in_use().is_some())).collect();
        Self { space: first_full(roster, &shares), shares }
    }
}

fn first_full(roster: &Roster, shares: &BTreeMap<NodeId, f64>) -> f64 {
    shares.iter().map(|(id, share)| roster.members[id].capacity as f64 / share).fold(f64::INFINITY, f64::min)
}

/// The best counts that were found, if their space is more than `to_beat`. It starts from `kept`, so that little data moves.
fn search(roster: &Roster, kept: &FittedTokens, targets: &Targets, mut to_beat: f64) -> Option<FittedTokens> {
    let counts = |weights: &BTreeMap<NodeId, f64>| -> FittedTokens {
        roster.members.keys().map(|id| (*id, weights.get(id).copied().map_or(0, to_count))).collect()
    };
    if targets.shares.len() > MOST_MEASURED {
        let tokens = counts(&proportional(targets));
        return (RingMeasurement::of(roster, &tokens).space > to_beat).then_some(tokens);
    }
    let first_count = |id: &NodeId| match kept.get(id) {
        Some(count @ 1..) => *count,
        _ => token::count(roster.members[id].capacity, roster.constants.reference_capacity),
    };
    let mut weights: BTreeMap<NodeId, f64> =
        targets.shares.keys().map(|id| (*id, f64::from(first_count(id)))).collect();
    let mut best = None;
    for round in 0..MOST_ROUNDS {
        rescale(&mut weights);
        let tokens = counts(&weights);
        let measured = RingMeasurement::of(roster, &tokens);
        if measured.space > to_beat {
            to_beat = measured.space;
            best = Some(tokens);
        }
        if measured.space >= targets.space * CLOSE_ENOUGH {
            break;
        }
        for (id, weight) in &mut weights {
            // A small member that overshoots limits the whole cluster, while one that falls short costs little.
            let caution = if *weight < f64::from(token::MIN_TOKENS) { 0.9 } else { 1.0 };
            let step =
                (density(targets.shares[id] * caution) / density(measured.shares[id])).clamp(0.125, 8.0);
            *weight *= if round < FULL_STEP_ROUNDS { step } else { step.sqrt() };
        }
    }
    best
}

/// Weights with the mean of a reference node, as far as the largest allows.
fn proportional(targets: &Targets) -> BTreeMap<NodeId, f64> {
    let densities = || targets.shares.values().copied().map(density);
    let mean = densities().sum::<f64>() / targets.shares.len() as f64;
    let largest = densities().fold(0.0, f64::max);
    let scale = (token::REFERENCE_TOKENS as f64 / mean).min(f64::from(token::MAX_TOKENS) / largest);
    targets.shares.keys().copied().zip(densities().map(|density| density * scale)).collect()
}

/// How many of a member's tokens a walk must meet on average, to meet at least one with the probability `share`.
fn density(share: f64) -> f64 {
    -(-share.min(0.995)).ln_1p()
}

/// Scales the weights into the limits, and otherwise as little as possible.
fn rescale(weights: &mut BTreeMap<NodeId, f64>) {
    let smallest = weights.values().copied().fold(f64::INFINITY, f64::min);
    let largest = weights.values().copied().fold(0.0, f64::max);
    let limit = (f64::from(token::MAX_TOKENS) / largest).min(TOKEN_BUDGET / weights.values().sum::<f64>());
    let scale = (FINE_TOKENS / smallest).max(1.0).min(limit);
    weights.values_mut().for_each(|weight| *weight = (*weight * scale).max(1.0));
}

fn to_count(weight: f64) -> u32 {
    (weight.round() as u32).clamp(1, token::MAX_TOKENS)
}
