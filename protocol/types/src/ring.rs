//! The consistent hash ring: where chunks and names belong.
//!
//! Invariants: the ring is a function of the set of its nodes (ids, zones, capacities) and of the
//! cluster's reference capacity, not of their order; a node that joins, leaves or changes its
//! capacity moves only its own share, as every token depends on one node alone (Karger et al.,
//! *Consistent Hashing and Random Trees*, 1997; many tokens a node as in DeCandia et al., *Dynamo*,
//! 2007, section 6.2, strategy 1).
//!
//! [`FittedTokens`] replace the counts that the capacities give. A node without tokens is a *witness*. It comes after all
//! others, so it owns a key only while they are too few.
//!
//! The ring does not know which nodes are alive. The view chooses its nodes.

pub mod token;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use sha2::{Digest, Sha256};

use crate::node_id::NodeId;

/// Up to this many owners are found without an allocation.
const INLINE_OWNERS: usize = 16;

/// A node with the zone and capacity that determine its share of the ring.
#[derive(Clone, Copy, Debug)]
pub struct WeightedNode<'a> {
    /// The node.
    pub id: NodeId,
    /// Its failure zone; without one it is a zone of its own.
    pub zone: Option<&'a str>,
    /// Bytes it offers.
    pub capacity: u64,
}

/// Token counts by node. A node that is not listed has the count that its capacity gives.
pub type FittedTokens = BTreeMap<NodeId, u32>;

/// Tokens of nodes in order; immutable and cheap to clone.
#[derive(Clone, Default)]
pub struct Ring {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    /// By id, so that the order of indexes is the order of ids.
    nodes: Vec<Node>,
    /// How many distinct zones have tokens.
    zones: usize,
    /// The indexes of the nodes without tokens.
    witnesses: Vec<u32>,
    /// By position, then by node index: equal positions are ordered by node id.
    tokens: Vec<Token>,
    /// `buckets[b]` is the index of the first token whose leading bits are at least `b`.
    buckets: Vec<u32>,
    /// How far to shift a key to the right to get its bucket.
    shift: u32,
    digest: OnceLock<[u8; 32]>,
}

struct Node {
    id: NodeId,
    /// Number of its zone among the zones of this ring.
    zone: u32,
    zone_name: Option<Box<str>>,
    tokens: u32,
    /// How many of the 2^64 keys have this node as their first owner.
    keys: u128,
}

/// 16 bytes, so that a lookup that passes a few tokens stays within a cache line or two. The zone
/// is repeated here for the same reason.
#[derive(Clone, Copy)]
struct Token {
    position: u64,
    node: u32,
    zone: u32,
}

impl Ring {
    /// Places every node's tokens. `reference_capacity` is the cluster's constant, in bytes.
    ///
    /// If a node is listed twice, the entry with the greater capacity is used.
    pub fn build<'a>(reference_capacity: u64, nodes: impl IntoIterator<Item = WeightedNode<'a>>) -> Self {
        Self::default().rebuild(reference_capacity, nodes)
    }

    /// Like [`Ring::build`], but reuses this ring's tokens for unchanged nodes, which saves hashing and sorting them. If
    /// nothing has changed, it returns this ring.
    #[must_use]
    pub fn rebuild<'a>(
        &self,
        reference_capacity: u64,
        nodes: impl IntoIterator<Item = WeightedNode<'a>>,
    ) -> Self {
        self.rebuild_fitted(reference_capacity, &FittedTokens::new(), nodes)
    }

    /// The same as [`Ring::rebuild`], with these token counts.
    #[must_use]
    pub fn rebuild_fitted<'a>(
        &self,
        reference_capacity: u64,
        fitted: &FittedTokens,
        nodes: impl IntoIterator<Item = WeightedNode<'a>>,
    ) -> Self {
        let nodes = number_zones(reference_capacity, fitted, nodes);
        if self.inner.has_nodes(&nodes) {
            return self.clone();
        }
        let tokens = self.inner.place(&nodes);
        let (buckets, shift) = index(&tokens);
        let zones: BTreeSet<u32> =
            nodes.iter().filter(|node| node.tokens > 0).map(|node| node.zone).collect();
        let witnesses =
            (0..).zip(&nodes).filter(|(_, node)| node.tokens == 0).map(|(index, _)| index).collect();
        let mut inner =
            Inner { nodes, zones: zones.len(), witnesses, tokens, buckets, shift, digest: OnceLock::new() };
        inner.measure_shares();
        Self { inner: Arc::new(inner) }
    }

    /// All distinct nodes clockwise from `key`, in preference order: for a replication factor of
    /// `n`, the first `n` are the owners (zones not yet used first among them), those after are
    /// the fallbacks in the order in which they take over: clockwise.
    ///
    /// Walks about nodes x ln(nodes) tokens; [`Ring::candidates`] stops earlier.
    pub fn preference(&self, key: u64, n: usize) -> Vec<NodeId> {
        self.candidates(key, n, self.len())
    }

    /// The first `limit` of [`Ring::preference`]: the `n` owners, if `limit` allows, and a few
    /// fallbacks.
    pub fn candidates(&self, key: u64, n: usize, limit: usize) -> Vec<NodeId> {
        let inner = &*self.inner;
        let limit = limit.min(self.len());
        let mut picks = vec![0; n.min(self.len())];
        inner.pick_owners(key, &mut picks);
        let mut taken = vec![false; self.len()];
        picks.iter().for_each(|pick| taken[*pick as usize] = true);
        for token in inner.clockwise(key) {
            if picks.len() >= limit.min(inner.with_tokens()) {
                break;
            }
            if !std::mem::replace(&mut taken[token.node as usize], true) {
                picks.push(token.node);
            }
        }
        picks.extend(inner.witnesses_for(key).filter(|witness| !taken[*witness as usize]));
        picks.truncate(limit);
        picks.into_iter().map(|pick| inner.nodes[pick as usize].id).collect()
    }

    /// The first `n` of [`Ring::preference`]: the owners; fewer if the ring has fewer nodes.
    pub fn owners(&self, key: u64, n: usize) -> Vec<NodeId> {
        let mut owners = Vec::with_capacity(n.min(self.len()));
        self.owners_into(key, n, &mut owners);
        owners
    }

    /// The `n` nodes that hold the shards of `key`; fewer if the ring has fewer. They are spread over the zones as evenly
    /// as the zones' sizes allow: no zone gets a further one while another that has room has fewer.
    pub fn spread(&self, key: u64, n: usize) -> Vec<NodeId> {
        let inner = &*self.inner;
        let n = n.min(self.len());
        if inner.zones >= n {
            return self.owners(key, n);
        }
        let picks = inner.spread_among(inner.clockwise(key), n).into_iter().chain(inner.witnesses_for(key));
        picks.take(n).map(|pick| inner.nodes[pick as usize].id).collect()
    }

    /// Like [`Ring::owners`], but overwrites `owners` to reuse its allocation.
    pub fn owners_into(&self, key: u64, n: usize, owners: &mut Vec<NodeId>) {
        owners.clear();
        self.with_owners(key, n, |picks| {
            owners.extend(picks.iter().map(|pick| self.inner.nodes[*pick as usize].id));
        });
    }

    /// Whether `id` is among the first `n` of [`Ring::preference`].
    pub fn is_owner(&self, key: u64, n: usize, id: &NodeId) -> bool {
        let Some(index) = self.inner.position(id) else { return false };
        self.with_owners(key, n, |picks| picks.contains(&(index as u32)))
    }

    /// Number of nodes.
    pub fn len(&self) -> usize {
        self.inner.nodes.len()
    }

    /// Whether the ring has no nodes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether `id` is on the ring.
    pub fn contains(&self, id: &NodeId) -> bool {
        self.inner.position(id).is_some()
    }

    /// Whether both nodes are on the ring and in one zone.
    pub fn share_zone(&self, one: &NodeId, other: &NodeId) -> bool {
        let zone = |id| self.inner.position(id).map(|index| self.inner.nodes[index].zone);
        zone(one).is_some_and(|zone_of_one| zone(other) == Some(zone_of_one))
    }

    /// The nodes on the ring, by id.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = NodeId> {
        self.inner.nodes.iter().map(|node| node.id)
    }

    /// The share of keys, 0 to 1, whose first owner is `id`.
    pub fn share(&self, id: &NodeId) -> f64 {
        self.inner.position(id).map_or(0.0, |index| self.inner.nodes[index].keys as f64 / 2f64.powi(64))
    }

    /// For each node, by id: the share of keys, 0 to 1, of which it is one of `n` owners. With `is_spread` the owners are
    /// those of [`Ring::spread`].
    pub fn owned_shares(&self, n: usize, is_spread: bool) -> Vec<f64> {
        let inner = &*self.inner;
        if let Some(lacking) = n.min(self.len()).checked_sub(inner.with_tokens()) {
            let of_witness = lacking as f64 / inner.witnesses.len().max(1) as f64;
            return inner.nodes.iter().map(|node| if node.tokens > 0 { 1.0 } else { of_witness }).collect();
        }
        // The walk goes counter-clockwise. The owners at a token are among its own node and the owners at the next token,
        // so the work for a token does not depend on how far away a node with few tokens is.
        let mut is_listed = vec![false; self.len()];
        let is_first = |token: &&Token| !std::mem::replace(&mut is_listed[token.node as usize], true);
        let mut nearest: Vec<&Token> = inner.tokens.iter().filter(is_first).collect();
        let mut owners = vec![0; n];
        let mut keys = vec![0_u128; self.len()];
        for (index, token) in inner.tokens.iter().enumerate().rev() {
            // Neighbouring tokens of one node have the same owners.
            if index + 1 == inner.tokens.len() || inner.tokens[index + 1].node != token.node {
                nearest.retain(|other| other.node != token.node);
                nearest.insert(0, token);
                if is_spread && inner.zones < n {
                    owners = inner.spread_among(nearest.iter().copied(), n);
                } else {
                    inner.pick_among(nearest.iter().copied(), &mut owners);
                }
                nearest.retain(|other| owners.contains(&other.node));
            }
            let previous = &inner.tokens[index.checked_sub(1).unwrap_or(inner.tokens.len() - 1)];
            let arc = u128::from(token.position.wrapping_sub(previous.position));
            owners.iter().for_each(|owner| keys[*owner as usize] += arc);
        }
        keys.into_iter().map(|keys| keys as f64 / 2f64.powi(64)).collect()
    }

    /// Every token, ascending, with its node.
    pub fn tokens(&self) -> impl Iterator<Item = (u64, NodeId)> {
        self.inner.tokens.iter().map(|token| (token.position, self.inner.nodes[token.node as usize].id))
    }

    /// SHA-256 over all nodes, zones and tokens: equal on nodes with equal views.
    ///
    /// Over the number of nodes (4 bytes), for each node by id: its id, a zero byte, and either a
    /// zero byte or a byte of one, its zone and a zero byte; then for each token: its position
    /// (8 bytes) and the index of its node by id (4 bytes). Numbers are big-endian.
    pub fn digest(&self) -> [u8; 32] {
        *self.inner.digest.get_or_init(|| self.inner.hash())
    }

    fn with_owners<T>(&self, key: u64, n: usize, then: impl FnOnce(&[u32]) -> T) -> T {
        let n = n.min(self.len());
        if n <= INLINE_OWNERS {
            let mut picks = [0; INLINE_OWNERS];
            self.inner.pick_owners(key, &mut picks[..n]);
            then(&picks[..n])
        } else {
            let mut picks = vec![0; n];
            self.inner.pick_owners(key, &mut picks);
            then(&picks)
        }
    }
}

impl std::fmt::Debug for Ring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ring({} nodes, {} tokens)", self.len(), self.inner.tokens.len())
    }
}

impl PartialEq for Ring {
    fn eq(&self, other: &Self) -> bool {
        // Tokens follow from the nodes.
        Arc::ptr_eq(&self.inner, &other.inner) || self.inner.has_nodes(&other.inner.nodes)
    }
}

impl Eq for Ring {}

impl Inner {
    fn position(&self, id: &NodeId) -> Option<usize> {
        self.nodes.binary_search_by(|node| node.id.cmp(id)).ok()
    }

    /// The number of nodes that have tokens.
    fn with_tokens(&self) -> usize {
        self.nodes.len() - self.witnesses.len()
    }

    /// The witnesses in the order in which they stand in for `key`. Like all owners, it changes only at a token.
    fn witnesses_for(&self, key: u64) -> impl Iterator<Item = u32> {
        let position = self.clockwise(key).next().map_or(0, |token| token.position);
        let first = position.checked_rem(self.witnesses.len() as u64).unwrap_or(0);
        let (before, after) = self.witnesses.split_at(first as usize);
        after.iter().chain(before).copied()
    }

    fn has_nodes(&self, nodes: &[Node]) -> bool {
        let same = |a: &Node, b: &Node| a.id == b.id && a.zone_name == b.zone_name && a.tokens == b.tokens;
        self.nodes.len() == nodes.len() && self.nodes.iter().zip(nodes).all(|(a, b)| same(a, b))
    }

    /// The sorted tokens of `nodes`. A node with an unchanged count reuses its tokens. The rest are computed and merged in.
    fn place(&self, nodes: &[Node]) -> Vec<Token> {
        let mut renumbered = vec![None; self.nodes.len()];
        let mut fresh = Vec::new();
        for (index, node) in (0..).zip(nodes) {
            match self.position(&node.id) {
                Some(old) if self.nodes[old].tokens == node.tokens => renumbered[old] = Some(index),
                _ => fresh.extend(token::of(&node.id, node.tokens).map(|position| Token {
                    position,
                    node: index,
                    zone: node.zone,
                })),
            }
        }
        fresh.sort_unstable_by_key(Token::order);
        // Both rings number their nodes by id, so the reused tokens stay sorted.
        let kept = self.tokens.iter().filter_map(|token| {
            let node = renumbered[token.node as usize]?;
            Some(Token { node, zone: nodes[node as usize].zone, ..*token })
        });
        merge(kept, fresh, nodes.iter().map(|node| node.tokens as usize).sum())
    }

    fn measure_shares(&mut self) {
        let Some(last) = self.tokens.last() else { return };
        let mut previous = last.position;
        let mut total = 0;
        for token in &self.tokens {
            let arc = u128::from(token.position.wrapping_sub(previous));
            self.nodes[token.node as usize].keys += arc;
            total += arc;
            previous = token.position;
        }
        // All tokens at one position: the first of them has everything.
        if total == 0 {
            self.nodes[self.tokens[0].node as usize].keys = 1 << 64;
        }
    }

    /// The index of the first token at or after `key`, wrapping.
    fn first_at(&self, key: u64) -> usize {
        let Some(start) = self.buckets.get((key >> self.shift) as usize) else { return 0 };
        let after = (*start as usize..self.tokens.len()).find(|index| self.tokens[*index].position >= key);
        after.unwrap_or(0)
    }

    /// Every token once, clockwise from `key`.
    fn clockwise(&self, key: u64) -> impl Iterator<Item = &Token> + Clone {
        let (before, after) = self.tokens.split_at(self.first_at(key));
        after.iter().chain(before)
    }

    /// Fills `picks` with the indexes of the owners. Its length must not exceed the number of nodes.
    fn pick_owners(&self, key: u64, picks: &mut [u32]) {
        let (with_tokens, rest) = picks.split_at_mut(picks.len().min(self.with_tokens()));
        self.pick_among(self.clockwise(key), with_tokens);
        if !rest.is_empty() {
            rest.iter_mut().zip(self.witnesses_for(key)).for_each(|(pick, witness)| *pick = witness);
        }
    }

    /// Fills `picks` with the first nodes of these tokens, those of distinct zones first.
    fn pick_among<'a>(&self, clockwise: impl Iterator<Item = &'a Token> + Clone, picks: &mut [u32]) {
        let wanted = picks.len();
        let mut found = 0;
        let of_distinct_zones = wanted.min(self.zones);
        for token in clockwise.clone() {
            if found == of_distinct_zones {
                break;
            }
            if picks[..found].iter().all(|pick| self.nodes[*pick as usize].zone != token.zone) {
                picks[found] = token.node;
                found += 1;
            }
        }
        for token in clockwise {
            if found == wanted {
                break;
            }
            if !picks[..found].contains(&token.node) {
                picks[found] = token.node;
                found += 1;
            }
        }
        assert_eq!(found, wanted, "a walk around the ring meets every node that has tokens");
    }

    /// The first `n` nodes of these tokens, as [`Ring::spread`] chooses them; fewer if fewer have tokens.
    fn spread_among<'a>(&self, clockwise: impl Iterator<Item = &'a Token> + Clone, n: usize) -> Vec<u32> {
        let mut sizes = vec![0; self.nodes.len()];
        self.nodes.iter().filter(|node| node.tokens > 0).for_each(|node| sizes[node.zone as usize] += 1);
        let mut picks: Vec<&Token> = Vec::with_capacity(n);
        for per_zone in 1..=n {
            let room = sizes.iter().map(|size: &usize| per_zone.min(*size)).sum::<usize>().min(n);
            for token in clockwise.clone() {
                if picks.len() == room {
                    break;
                }
                let in_zone = picks.iter().filter(|pick| pick.zone == token.zone).count();
                if in_zone < per_zone && picks.iter().all(|pick| pick.node != token.node) {
                    picks.push(token);
                }
            }
        }
        picks.into_iter().map(|pick| pick.node).collect()
    }

    fn hash(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        hash.update((self.nodes.len() as u32).to_be_bytes());
        for node in &self.nodes {
            hash.update(node.id.as_str());
            hash.update([0]);
            if let Some(zone) = &node.zone_name {
                hash.update([1]);
                hash.update(zone.as_bytes());
            }
            hash.update([0]);
        }
        for token in &self.tokens {
            hash.update(token.position.to_be_bytes());
            hash.update(token.node.to_be_bytes());
        }
        hash.finalize().into()
    }
}

impl Token {
    const fn order(&self) -> (u64, u32) {
        (self.position, self.node)
    }
}

/// The nodes sorted by id, each with its token count and zone number.
fn number_zones<'a>(
    reference: u64,
    fitted: &FittedTokens,
    nodes: impl IntoIterator<Item = WeightedNode<'a>>,
) -> Vec<Node> {
    let mut by_id: BTreeMap<NodeId, WeightedNode<'a>> = BTreeMap::new();
    for node in nodes {
        let entry = by_id.entry(node.id).or_insert(node);
        if (node.capacity, node.zone) > (entry.capacity, entry.zone) {
            *entry = node;
        }
    }
    let mut names = BTreeMap::new();
    let mut zones = 0;
    let mut fresh = || {
        zones += 1;
        zones - 1
    };
    by_id
        .into_values()
        .map(|node| Node {
            id: node.id,
            zone: match node.zone {
                Some(name) => *names.entry(name).or_insert_with(&mut fresh),
                None => fresh(),
            },
            zone_name: node.zone.map(Box::from),
            tokens: fitted.get(&node.id).copied().unwrap_or_else(|| token::count(node.capacity, reference)),
            keys: 0,
        })
        .collect()
}

/// Merges two ordered sequences of tokens.
fn merge(kept: impl Iterator<Item = Token>, fresh: Vec<Token>, total: usize) -> Vec<Token> {
    let mut merged = Vec::with_capacity(total);
    let mut fresh = fresh.into_iter().peekable();
    for token in kept {
        while let Some(earlier) = fresh.next_if(|f| f.order() < token.order()) {
            merged.push(earlier);
        }
        merged.push(token);
    }
    merged.extend(fresh);
    debug_assert_eq!(merged.len(), total);
    merged
}

/// The bucket index over `tokens`, with about one token per bucket, so that a lookup scans one or two.
fn index(tokens: &[Token]) -> (Vec<u32>, u32) {
    let bits = tokens.len().next_power_of_two().trailing_zeros().clamp(1, 31);
    let shift = 64 - bits;
    let mut buckets = Vec::with_capacity(1 << bits);
    for (index, token) in (0u32..).zip(tokens) {
        let bucket = (token.position >> shift) as usize;
        while buckets.len() <= bucket {
            buckets.push(index);
        }
    }
    buckets.resize(1 << bits, tokens.len() as u32);
    (buckets, shift)
}

#[cfg(test)]
mod tests;
