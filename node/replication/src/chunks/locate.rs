//! Finds the nodes that hold the copies and shards of chunks.
//!
//! A reader first guesses that shard i is on the chunk's i-th owner. What a lookup finds after a wrong guess is remembered for
//! a short time. Neither is trusted: a piece that is not there leads to another lookup.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use hashlink::LruCache;
use kepler_chunks::retrieval;
use kepler_chunks::retrieval::Holder;
use kepler_store::{DatabaseError, ReadError};
use kepler_types::chunk::ChunkId;
use kepler_types::fitness::Responsiveness;
use kepler_types::link::HEDGE_AFTER;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Shard;
use kepler_types::time::Instant;
use parking_lot::Mutex;

use super::Chunks;

/// How long the holders of a chunk are remembered. After that a repaired shard is read instead of decoded.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

/// The most chunks whose holders are remembered.
const MOST_REMEMBERED: usize = 2_048;

/// The pieces that one node holds of each of some chunks.
type Listing = Vec<Vec<Option<Shard>>>;

/// The results of recent lookups, each with its time.
pub(super) struct HolderCache(Mutex<LruCache<ChunkId, (Instant, Vec<Holder>)>>);

impl Default for HolderCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MOST_REMEMBERED)))
    }
}

impl HolderCache {
    /// Keeps the holders of the readable chunks among `ids`. At the limit, the least recently used results make room.
    fn remember(&self, now: Instant, ids: &[ChunkId], found: Vec<Vec<Holder>>) {
        let mut located = self.0.lock();
        for (id, holders) in ids.iter().zip(found).take(MOST_REMEMBERED) {
            match retrieval::is_readable(&holders) {
                true => located.insert(*id, (now, holders)),
                false => located.remove(id),
            };
        }
    }

    fn recall(&self, now: Instant, id: ChunkId) -> Option<Vec<Holder>> {
        let mut located = self.0.lock();
        located.get(&id).filter(|(at, _)| now.since(*at) < REMEMBERED_FOR).map(|(_, holders)| holders.clone())
    }
}

/// What a lookup found of one chunk.
pub(super) struct Lookup {
    pub holders: Vec<Holder>,
    /// Whether every reachable member has answered.
    pub is_complete: bool,
}

impl Chunks {
    /// The reachable members that hold a copy or shard of each of `ids`, this node included, in the order of `ids`. A member
    /// that does not answer `within` this time is taken to hold none.
    pub async fn holders(&self, ids: &[ChunkId], within: Duration) -> Result<Vec<Vec<NodeId>>, ReadError> {
        let nodes = |pieces: Vec<Holder>| {
            let mut nodes: Vec<NodeId> = pieces.into_iter().map(|(node, _)| node).collect();
            nodes.dedup();
            nodes
        };
        Ok(self.pieces(ids, within).await?.into_iter().map(nodes).collect())
    }

    /// Like [`Chunks::holders`], with the piece that each holds: a shard, or `None` for a whole copy. They are sorted.
    pub fn pieces<'a>(
        &'a self,
        ids: &'a [ChunkId],
        within: Duration,
    ) -> BoxFuture<'a, Result<Vec<Vec<Holder>>, ReadError>> {
        Box::pin(async move {
            let mut found = vec![Vec::new(); ids.len()];
            add(&mut found, self.me(), self.list_local(ids).await?);
            let asked = self.peers().into_iter().map(|peer| async move {
                (peer, tokio::time::timeout(within, self.list_remote(peer, ids)).await.ok().flatten())
            });
            for (peer, listing) in join_all(asked).await {
                add(&mut found, peer, listing.unwrap_or_default());
            }
            found.iter_mut().for_each(|holders| holders.sort());
            Ok(found)
        })
    }

    /// The holders that a recent lookup has found, if any.
    pub(super) fn located(&self, id: ChunkId) -> Vec<Holder> {
        self.shared.located.recall(self.handles.store.now(), id).unwrap_or_default()
    }

    /// Looks up a chunk for a reader, and with it those that the reader wants next. Once the chunk is readable, silent members
    /// are waited for only briefly, and sick ones not at all.
    pub(super) async fn look_up(&self, id: ChunkId, following: &[ChunkId]) -> Lookup {
        let ids = &[&[id][..], following].concat();
        let ask = |node: NodeId| async move { (node, self.list_at(node, ids).await) };
        let mut awaited: Vec<NodeId> = self.peers().into_iter().chain([self.me()]).collect();
        let mut answers: FuturesUnordered<_> = awaited.iter().copied().map(ask).collect();
        self.with_cluster(|cluster| {
            awaited.retain(|node| cluster.responsiveness(*node) == Responsiveness::Prompt)
        });
        let mut found = vec![Vec::new(); ids.len()];
        let mut is_complete = true;
        let mut due = None;
        loop {
            let next = match due {
                Some(due) => tokio::time::timeout_at(due, answers.next()).await.ok().flatten(),
                None => answers.next().await,
            };
            let Some((node, listing)) = next else { break };
            is_complete &= listing.is_some();
            add(&mut found, node, listing.unwrap_or_default());
            awaited.retain(|other| *other != node);
            if retrieval::is_readable(&found[0]) {
                if awaited.is_empty() {
                    break;
                }
                due.get_or_insert_with(|| tokio::time::Instant::now() + HEDGE_AFTER);
            }
        }
        let lookup = Lookup { holders: found[0].clone(), is_complete: is_complete && answers.is_empty() };
        self.shared.located.remember(self.handles.store.now(), ids, found);
        lookup
    }

    /// The reachable members other than this node.
    fn peers(&self) -> Vec<NodeId> {
        let view = self.view();
        view.members().filter(|m| m.state.is_reachable() && m.id != self.me()).map(|m| m.id).collect()
    }

    /// The pieces on one node, which may be this one. `None` if it fails.
    pub(super) async fn list_at(&self, node: NodeId, ids: &[ChunkId]) -> Option<Listing> {
        match node == self.me() {
            true => self.list_local(ids).await.ok(),
            false => self.list_remote(node, ids).await,
        }
    }

    async fn list_local(&self, ids: &[ChunkId]) -> Result<Listing, DatabaseError> {
        let store = &self.handles.store;
        if self.redundancy().is_none() {
            return Ok(copies(store.chunks().held(ids.to_vec()).await?.iter().map(Option::is_some)));
        }
        let all = store.holdings().pieces(ids.to_vec()).await?;
        Ok(all.iter().map(|pieces| pieces.iter().map(|piece| piece.shard).collect()).collect())
    }

    /// `None` if the peer does not answer. In a cluster that was never coded it may predate shards.
    async fn list_remote(&self, peer: NodeId, ids: &[ChunkId]) -> Option<Listing> {
        let swarm = &self.handles.swarm;
        match self.redundancy() {
            Some(_) => swarm.pieces(peer, ids.to_vec()).await.ok(),
            None => Some(copies(swarm.held(peer, ids.to_vec()).await.ok()?.into_iter())),
        }
    }
}

pub(super) fn copies(held: impl Iterator<Item = bool>) -> Listing {
    held.map(|held| Vec::from_iter(held.then_some(None))).collect()
}

fn add(found: &mut [Vec<Holder>], node: NodeId, listing: Listing) {
    for (holders, pieces) in found.iter_mut().zip(listing) {
        holders.extend(pieces.into_iter().map(|shard| (node, shard)));
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    const NOW: Instant = Instant::ZERO;

    fn ids(count: usize) -> Vec<ChunkId> {
        (0..count).map(|number| ChunkId::of(Codec::Raw, &number.to_le_bytes())).collect()
    }

    fn copy() -> Vec<Holder> {
        vec![("a".parse().expect("a node id"), None)]
    }

    #[test]
    fn lookups_beyond_the_limit_replace_the_earlier_ones() {
        let ids = ids(3 * MOST_REMEMBERED);
        for batch in [1, 65, MOST_REMEMBERED + 1] {
            let located = HolderCache::default();
            for ids in ids.chunks(batch) {
                located.remember(NOW, ids, vec![copy(); ids.len()]);
                assert!(located.0.lock().len() <= MOST_REMEMBERED, "in batches of {batch}");
                assert_eq!(located.recall(NOW, ids[0]), Some(copy()), "the latest lookup is kept");
            }
            assert_eq!(located.recall(NOW, ids[0]), None);
            assert_eq!(located.0.lock().len(), MOST_REMEMBERED, "the cache stays full");
        }
    }

    #[test]
    fn holders_are_forgotten_after_a_while_or_when_a_lookup_finds_too_few() {
        let (located, ids) = (HolderCache::default(), ids(1));
        located.remember(NOW, &ids, vec![copy()]);
        assert_eq!(located.recall(NOW + REMEMBERED_FOR / 2, ids[0]), Some(copy()));
        assert_eq!(located.recall(NOW + REMEMBERED_FOR, ids[0]), None);
        located.remember(NOW, &ids, vec![Vec::new()]);
        assert_eq!(located.recall(NOW, ids[0]), None);
    }
}
