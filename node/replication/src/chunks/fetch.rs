//! Fetches a copy: from this disk, else from the replica that will deliver it soonest, verified.
//!
//! What a reader finds missing or rotten is owed from then on; the reader does not wait for that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kepler_base::telemetry::{Direction, Purpose};
use kepler_catalog::roster::Roster;
use kepler_chunks::coding;
use kepler_chunks::upload::Owed;
use kepler_net::swarm::{Link, Part, PeerError};
use kepler_store as store;
use kepler_store::Unreadable;
use kepler_types::chunk::{Chunk, ChunkId, Codec, SMALL_BYTES};
use kepler_types::link;
use kepler_types::link::Direction::Receive;
use kepler_types::manifest::LeafRead;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use tracing::{debug, warn};

use super::{Chunks, Report, Unavailable};
use crate::Handles;

/// How often a read in progress is checked for whether to hedge it or give it up.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(100);

/// When no replica that was asked has sent a byte for this long, they are frozen or cut off. A reader waits at most twice
/// this for its first byte: for a manifest node and for a leaf.
pub(super) const GIVE_UP_AFTER: Duration = Duration::from_millis(4_500);

impl Chunks {
    /// A whole copy from this disk or from another member.
    ///
    /// Owners are asked first, in the order in which their links would deliver it; then the nodes onward clockwise, then every
    /// reachable member. The next is asked too if [`link::Link::should_hedge`] says so.
    pub(super) async fn fetch_copy(
        &self,
        id: ChunkId,
        size: Option<u64>,
        reader: Option<Dot>,
    ) -> Result<Chunk, Unavailable> {
        self.handles.swarm.throttle().serves_client();
        let local = self.read_local(id).await;
        let mut lacking = Lacking::default();
        match local {
            Local::Intact(chunk) => return Ok(chunk),
            Local::Missing => lacking.missing.push(self.handles.me),
            Local::Damaged | Local::Quarantined => lacking.damaged.push(self.handles.me),
        }
        let fetch = |peer| {
            self.counted(Purpose::Client, self.handles.swarm.fetch(peer, id, None), |chunk| {
                chunk.bytes().len()
            })
        };
        let found = self.fetch_remote(id, size, &mut lacking, fetch).await;
        if let Ok(chunk) = &found {
            if matches!(local, Local::Quarantined) {
                lacking.damaged.clear();
                // The references survived the quarantine; the bytes come back under them.
                if let Err(error) = self.handles.store.chunks().put(chunk.clone(), &[]).await {
                    warn!(chunk = %id, %error, "could not replace a quarantined chunk");
                }
            }
            if let Some(dot) = reader {
                self.owe(id, chunk.bytes().len() as u64, dot, &lacking);
            }
        }
        found
    }

    /// The wanted bytes of a leaf from another member, which reads and checks only the blocks that they touch. `None` where
    /// the whole chunk is the better choice: it is here, small, or wanted whole.
    pub(super) async fn fetch_part(
        &self,
        leaf: &LeafRead,
        reader: Dot,
    ) -> Result<Option<Bytes>, Unavailable> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let LeafRead { id, size, skip, take, .. } = *leaf;
        if take == size
            || size <= SMALL_BYTES as u64
            || !matches!(store.chunks().held(vec![id]).await.as_deref(), Ok([None]))
        {
            return Ok(None);
        }
        let mut lacking = Lacking { missing: vec![*me], damaged: Vec::new() };
        let fetch = |peer| {
            self.counted(Purpose::Client, swarm.fetch_part(peer, id, Part { size, skip, take }), Bytes::len)
        };
        let bytes = self.fetch_remote(id, Some(take), &mut lacking, fetch).await?;
        self.owe(id, size, reader, &lacking);
        Ok(Some(bytes))
    }

    /// Queues a chunk of `size` bytes for the owners among `lacking`, unless it is to be coded. The reader does not wait for
    /// that, and if much is being queued already the next reader finds out again.
    fn owe(&self, id: ChunkId, size: u64, dot: Dot, lacking: &Lacking) {
        if self.scheme().is_some() && coding::is_codable(&id, size) {
            return;
        }
        let owners = self.handles.roster_status.borrow().owners(id.key());
        let rows: Vec<Owed> = owners
            .into_iter()
            .filter(|owner| lacking.missing.contains(owner) || lacking.damaged.contains(owner))
            .map(|target| Owed { chunk: id, target, dot })
            .collect();
        if rows.is_empty() {
            return;
        }
        let Ok(permit) = self.shared.repairs.clone().try_acquire_owned() else { return };
        let store = self.handles.store.clone();
        self.handles.tasks.spawn(async move {
            let _permit = permit;
            if let Err(error) = store.queue().enqueue(rows).await {
                warn!(chunk = %id, %error, "could not queue a repair");
            }
        });
    }

    pub(super) async fn read_local(&self, id: ChunkId) -> Local {
        match self.handles.store.chunks().read(id).await {
            Ok(chunk) => Local::Intact(chunk),
            Err(store::ReadError::Missing(_)) => match self.handles.store.references().is_lost(id).await {
                Ok(false) => Local::Missing,
                Ok(true) => Local::Damaged,
                Err(error) => {
                    warn!(chunk = %id, %error, "could not check whether a chunk was lost here");
                    Local::Damaged
                }
            },
            Err(store::ReadError::Corrupt(corrupt)) => {
                warn!(chunk = %id, error = %corrupt, "quarantining chunk");
                self.note_quarantined(id.whole());
                if let Err(error) = self.handles.store.scrubber().quarantine(id, Unreadable::Stays).await {
                    warn!(chunk = %id, %error, "could not quarantine");
                }
                Local::Quarantined
            }
            Err(error) => {
                // To this reader it is as good as missing; but nobody may say that it is not here. It is owed to this
                // node like one that is missing, and written anew.
                warn!(chunk = %id, %error, "reading a chunk failed");
                self.report(Report::Unreadable(id));
                Local::Damaged
            }
        }
    }

    /// Asks the members by `fetch`, which moves `size` bytes. Adds to `lacking` those that answered that they have no intact copy.
    async fn fetch_remote<T, F: Future<Output = Result<T, PeerError>>>(
        &self,
        id: ChunkId,
        size: Option<u64>,
        lacking: &mut Lacking,
        fetch: impl Fn(NodeId) -> F,
    ) -> Result<T, Unavailable> {
        let links = self.handles.swarm.links();
        let bytes = size.unwrap_or(match id.codec() {
            Codec::Raw => self.shared.unknown_bytes as u64,
            Codec::DagPb => SMALL_BYTES as u64,
        });
        let ask = |peer: NodeId| {
            let link = links.to(peer);
            let read = link::Read { asked: links.now(), bytes, ahead: link.measured().half(Receive).queued };
            let (mut ticket, fetched) = (link.enqueue(Receive, bytes), fetch(peer));
            let fetching = async move {
                // A chunk of unknown size may be small, so it does not wait for the window.
                if size.is_some() {
                    ticket.admit().await;
                }
                (peer, fetched.await)
            };
            (Asked { peer, link, read }, fetching)
        };
        let (mut candidates, mut next) = {
            let _choosing = self.shared.choosing.lock();
            let mut candidates = self.candidates(id, bytes).into_iter().peekable();
            let first = candidates.next().map(ask);
            (candidates, first)
        };
        let started = links.now();
        let (mut open, mut attempts) = (Vec::<Asked>::new(), FuturesUnordered::new());
        loop {
            if let Some((asked, fetching)) = next.take() {
                open.push(asked);
                attempts.push(fetching);
            }
            let Some(latest) = open.last() else {
                let roster_status = self.handles.roster_status.borrow();
                let everybody =
                    |roster: &Arc<Roster>| roster.members.keys().all(|m| lacking.missing.contains(m));
                return Err(Unavailable { id, nowhere: roster_status.roster().is_some_and(everybody) });
            };
            tokio::select! {
                Some((peer, result)) = attempts.next() => {
                    let error = match result {
                        Ok(chunk) => {
                            let overtaken = open.iter().take_while(|asked| asked.peer != peer);
                            overtaken.for_each(|asked| asked.link.record(link::Link::handle_failed_read));
                            return Ok(chunk);
                        }
                        Err(error) => error,
                    };
                    debug!(chunk = %id, %peer, %error, "fetching a chunk failed");
                    match error {
                        PeerError::Missing => lacking.missing.push(peer),
                        PeerError::Corrupt => lacking.damaged.push(peer),
                        _ => {}
                    }
                    links.to(peer).record(link::Link::handle_failed_read);
                    open.retain(|asked| asked.peer != peer);
                    next = candidates.next().map(ask);
                }
                () = tokio::time::sleep(CHECK_EVERY) => {
                    let now = links.now();
                    if let Some(peer) = candidates.peek() {
                        if latest.link.measured().should_hedge(now, &latest.read, &links.to(*peer).measured()) {
                            next = candidates.next().map(ask);
                        }
                        continue;
                    }
                    let moved = open.iter().filter_map(|asked| asked.link.moved(Receive)).fold(started, Ord::max);
                    if now.since(moved) >= GIVE_UP_AFTER && now.since(latest.read.asked) >= link::HEDGE_AFTER {
                        return Err(Unavailable { id, nowhere: false });
                    }
                }
            }
        }
    }

    /// Waits for a read from a peer, and counts it.
    pub(super) async fn counted<T>(
        &self,
        purpose: Purpose,
        fetching: impl Future<Output = Result<T, PeerError>>,
        bytes: fn(&T) -> usize,
    ) -> Result<T, PeerError> {
        let started = self.handles.store.now();
        let result = fetching.await;
        self.count(Direction::In, purpose, result.as_ref().ok().map(|got| bytes(got) as u64), started);
        result
    }

    /// The members to ask for a chunk of so many bytes, best first, without this node.
    fn candidates(&self, id: ChunkId, bytes: u64) -> Vec<NodeId> {
        let Handles { me, swarm, roster_status, .. } = &self.handles;
        let wanted = roster_status.borrow().roster().map_or(1, |roster| roster.copies());
        // A snapshot, because the order must not change while it is sorted.
        let (view, now) = (self.view(), swarm.links().now());
        let owners = view.ring().owners(id.key(), wanted).into_iter().filter(|owner| owner != me);
        let times: Vec<_> =
            owners.map(|peer| (peer, swarm.links().to(peer).measured().read_time(now, bytes))).collect();
        let seconds =
            |node: &NodeId| times.iter().find(|(peer, _)| peer == node).map_or(0.0, |(_, t)| t.as_secs_f64());
        view.sources(id.key(), wanted, *me, seconds)
    }
}

/// A replica that was asked and has not answered.
struct Asked {
    peer: NodeId,
    link: Link,
    read: link::Read,
}

/// The members that have no intact copy of a chunk.
#[derive(Debug, Default)]
struct Lacking {
    /// They said that they have none.
    missing: Vec<NodeId>,
    /// They have one that is rotten or cannot be read, or had one and should have it still.
    damaged: Vec<NodeId>,
}

/// What this node's disk has of a chunk or shard.
pub(super) enum Local {
    Intact(Chunk),
    /// It was never here, or nothing refers to it any more.
    Missing,
    /// It should be here, and was lost or cannot be read.
    Damaged,
    /// It was rotten, and its bytes are set aside.
    Quarantined,
}
