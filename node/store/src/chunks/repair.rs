//! Writes that no client waits for: repair, conversion, handoff and queued copies. They have their own limits.

use kepler_chunks::disks::reserve::WriteClass;
use kepler_types::chunk::ChunkId;

use super::StoredChunks;

/// Repair is refused, because a disk that may have the piece is missing, or is back and not scanned yet.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("repair waits for a disk of this node to return")]
pub struct AwaitsDisk;

impl StoredChunks {
    /// The same chunks, for writing `piece` in the background. It may use a part of the reserve, or has to leave more while a
    /// disk is out of use: see [`kepler_chunks::disks::reserve`].
    ///
    /// # Errors
    /// Repair waits for a disk.
    pub fn for_repair(&self, piece: &ChunkId) -> Result<Self, AwaitsDisk> {
        match self.blobs.disks().repair_wait() {
            Some(_) => Err(AwaitsDisk),
            None => Ok(Self { space: self.space.for_class(WriteClass::of_repair(piece)), ..self.clone() }),
        }
    }
}
