//! Saves a write without content the commit of its chunk.
//!
//! Empty files, folder markers, symbolic links and most records all have the same empty chunk. The *anchor* is a system name
//! that has this chunk too, and is never deleted. Repair and garbage collection keep the chunk for the anchor as for any file,
//! also on members of earlier releases. So once the anchor exists, other versions need no reference of their own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_types::name::Name;

use crate::storage::names::Names;
use crate::{ReadError, WriteRequest};

/// A node writes the anchor after this many empty files and folders. A cluster with fewer would gain little from it.
const WRITES_BEFORE_ANCHOR: u32 = 16;

/// What this node knows of the anchor.
pub(super) struct EmptyChunkAnchor {
    name: Name,
    names: Arc<Names>,
    empty_writes: AtomicU32,
}

impl EmptyChunkAnchor {
    pub fn new(names: Arc<Names>) -> Self {
        let name = Name::system("empty-chunk").expect("the name is valid");
        Self { name, names, empty_writes: AtomicU32::new(0) }
    }

    /// Whether a write may leave the empty chunk out. The anchor vouches only for its own durability.
    pub async fn covers(&self, durability: Durability) -> Result<bool, ReadError> {
        Ok(durability == Durability::Quorum && self.exists().await?)
    }

    /// Counts a published empty file or folder. Returns the write of the anchor, if that is due.
    pub async fn note_empty_write(&self) -> Result<Option<WriteRequest>, ReadError> {
        let count = self.empty_writes.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        if !count.is_multiple_of(WRITES_BEFORE_ANCHOR) || self.exists().await? {
            return Ok(None);
        }
        Ok(Some(WriteRequest {
            name: self.name.clone(),
            pieces: Vec::new(),
            description: None,
            precondition: Precondition::Absent,
            durability: Durability::Quorum,
            sums: None,
        }))
    }

    async fn exists(&self) -> Result<bool, ReadError> {
        Ok(self.names.local_head(&self.name).await?.is_some())
    }
}
