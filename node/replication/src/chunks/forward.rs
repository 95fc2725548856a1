//! Copies that one owner fetches from another instead of from this node. [`kepler_chunks::forwarding`] decides when.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::LinkPath;
use kepler_chunks::forwarding;
use kepler_chunks::forwarding::{Chain, Target};
use kepler_net::swarm::{PeerError, Refusal, Ticket};
use kepler_types::fitness::Responsiveness;
use kepler_types::link::Direction;
use kepler_types::node_id::NodeId;
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use tokio::sync::watch;
use tracing::debug;

use super::{Chunks, Source};

/// How often a follower checks whether its source is still worth waiting for.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// A target's part in a chain.
pub(super) enum Role {
    /// Its copy is sent first. The time that this took is announced to the followers; a failure drops the sender.
    Source(Ticket, watch::Sender<Duration>),
    /// It fetches its copy from the source.
    Follower(Upstream),
}

/// The source of a chain, as a follower sees it.
pub(super) struct Upstream {
    pub(super) node: NodeId,
    first_hop: watch::Receiver<Duration>,
}

impl Chunks {
    /// The roles of those `targets` that form a chain. The others get their copies directly.
    pub(super) fn chain(&self, source: &Source, targets: &[NodeId]) -> BTreeMap<NodeId, Role> {
        let bytes = match source {
            Source::Chunk(chunk)
                if forwarding::may_gain(chunk.size() as u64, chunk.transfer_size() as u64) =>
            {
                chunk.transfer_size() as u64
            }
            _ => return BTreeMap::new(),
        };
        let swarm = &self.handles.swarm;
        let view = self.view();
        let links = swarm.links();
        let paths = swarm.paths().links();
        let own_address = view.member(&self.me()).map(|me| (me.metadata.addr, me.metadata.local));
        // Held until the chunk is queued on its link, so that the next chunk sees it there.
        let forwarding = links.forwarding();
        let peers = targets.iter().filter(|node| **node != self.me()).filter_map(|node| {
            let link = links.to(*node).measured();
            let is_relayed = paths.get(node) == Some(&LinkPath::Relayed);
            let metadata = &view.member(node)?.metadata;
            Some(Target {
                node: *node,
                link,
                is_relayed,
                is_on_same_machine: metadata.addr.is_loopback()
                    || own_address == Some((metadata.addr, metadata.local)),
                responsiveness: Responsiveness::of(view.fitness(node), &link, links.now()),
            })
        });
        let Some(Chain { source, followers }) = forwarding.plan(links.now(), bytes, &Vec::from_iter(peers))
        else {
            return BTreeMap::new();
        };
        let (stored, first_hop) = watch::channel(Duration::ZERO);
        // It takes the window of both hops: when fewer chunks share the uplink, each can be passed on sooner.
        let first = Role::Source(links.to(source).enqueue(Direction::Send, 2 * bytes), stored);
        let follower = |node| (node, Role::Follower(Upstream { node: source, first_hop: first_hop.clone() }));
        followers.into_iter().map(follower).chain([(source, first)]).collect()
    }

    /// Waits until the source has the chunk, and returns how long its copy took. `None` if that failed or is too slow.
    pub(super) async fn await_source(&self, follower: NodeId, upstream: &mut Upstream) -> Option<Duration> {
        let links = self.handles.swarm.links();
        let since = links.now();
        let source = links.to(upstream.node);
        let own = links.to(follower);
        loop {
            if let Ok(stored) = tokio::time::timeout(CHECK_EVERY, upstream.first_hop.changed()).await {
                return stored.ok().map(|()| *upstream.first_hop.borrow());
            }
            if forwarding::should_bypass(links.now(), since, &source.measured(), &own.measured()) {
                return None;
            }
        }
    }

    /// Has `follower` fetch the chunk from `source`, whose own copy took `first_hop`. Returns whether it is durable there.
    pub(super) async fn forward(
        &self,
        source: NodeId,
        follower: NodeId,
        chunk: &SlicedChunk,
        dots: &[Dot],
        first_hop: Duration,
    ) -> bool {
        let swarm = &self.handles.swarm;
        let links = swarm.links();
        let _only_copy = self.sending(follower, chunk.id()).try_lock_owned();
        let patience = forwarding::patience(chunk.size() as u64, first_hop, &links.to(source).measured());
        let pulled = tokio::time::timeout(patience, swarm.pull(follower, chunk, dots, source)).await;
        let Err(error) = pulled.unwrap_or(Err(PeerError::TimedOut)) else { return true };
        debug!(peer = %follower, %source, chunk = %chunk.id(), %error, "forwarding failed; sending the copy directly");
        if !matches!(error, PeerError::Refused(Refusal::DiskFull | Refusal::Leaving)) {
            links.forwarding().handle_failure(links.now(), source, follower);
        }
        false
    }
}
