//! Checks that an acknowledged version becomes readable without an operator, if enough of its bytes were intact when the
//! faults ended.

use kepler_api::Durability;
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;

use super::Run;
use crate::client::shared_of;
use crate::process::{Durable, Process};

impl<P: Process> Run<P> {
    /// The chunks of the current versions that were acknowledged at `quorum` or `all`.
    pub(super) fn promised_chunks(&self) -> impl Iterator<Item = (Dot, ChunkId)> {
        let promised =
            self.clients.acknowledged.iter().filter(|(.., durability)| *durability != Durability::Fast);
        let live =
            promised.map(|(_, version, _)| version).filter(|v| !self.ledger.superseded.contains(&v.dot));
        let roots = live.filter_map(|version| Some((version.dot, version.content.as_ref()?.root)));
        roots.flat_map(|(dot, root)| [(dot, root), (dot, shared_of(&root))])
    }

    /// Those of them that a person could put together from the disks now.
    pub(super) fn recoverable(&self) -> Vec<(Dot, ChunkId)> {
        let has_bytes = |(_, chunk): &(Dot, ChunkId)| {
            let pieces = self.pieces_where(chunk, |at, piece| self.world.nodes[at].durable.has_bytes(piece));
            self.strength(&pieces, |_| false) > 0
        };
        self.promised_chunks().filter(has_bytes).collect()
    }

    /// Says so if the nodes cannot serve a chunk that was recoverable when the faults ended.
    pub(super) fn unrecovered(&self) -> Option<String> {
        let mut needed = self.recoverable.iter().filter(|(dot, _)| !self.ledger.superseded.contains(dot));
        let (dot, chunk) =
            needed.find(|(_, chunk)| self.strength(&self.pieces(chunk, None), |_| false) == 0)?;
        Some(format!("{chunk} of {dot} had enough intact bytes when the faults ended, and is unreadable"))
    }
}
