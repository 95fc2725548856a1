//! Refuses an upload before its body if the cluster [has no room for it](kepler_chunks::room::admission).

use std::sync::Arc;
use std::time::Duration;

use kepler_chunks::room::ClusterRoom;
use kepler_chunks::room::admission::OversizedUploads;
use kepler_replication::Handles;
use kepler_replication::chunks::Chunks;
use kepler_types::name::Name;
use parking_lot::Mutex;

use crate::WriteError;
use crate::storage::members::Members;

/// An upload up to this size is simply tried.
const UNCHECKED_BYTES: u64 = 1 << 20;

/// From this size on, asking the members costs little beside the upload.
const ALWAYS_MEASURED_BYTES: u64 = 64 << 20;

/// How long an upload waits for the members' figures. Without them it is tried.
const MEASURED_WITHIN: Duration = Duration::from_millis(800);

pub struct RoomCheck {
    handles: Handles,
    chunks: Chunks,
    members: Arc<Members>,
    oversized: Mutex<OversizedUploads>,
}

impl RoomCheck {
    pub fn new(handles: &Handles, chunks: Chunks, members: Arc<Members>) -> Self {
        Self { handles: handles.clone(), chunks, members, oversized: Mutex::default() }
    }

    /// Admits an upload that will send `bytes`. For a small one, the members' last reports may suffice.
    pub async fn admit(&self, name: &Name, bytes: u64) -> Result<(), WriteError> {
        if bytes <= UNCHECKED_BYTES {
            return Ok(());
        }
        let Handles { me, store, roster_status, .. } = &self.handles;
        let Some(roster) = roster_status.borrow().roster().cloned() else { return Ok(()) };
        if bytes < ALWAYS_MEASURED_BYTES && self.chunks.reported_room().fits_new_content(&roster, bytes) {
            return Ok(());
        }
        let measuring =
            Box::pin(async { tokio::join!(store.space().load(), self.members.loads_of_others()) });
        let Ok((Ok(own), mut loads)) = tokio::time::timeout(MEASURED_WITHIN, measuring).await else {
            return Ok(());
        };
        loads.insert(*me, own);
        loads.iter().for_each(|(node, load)| self.chunks.note_room(*node, load.room));
        if self.oversized.lock().admit(store.now(), &roster, &ClusterRoom::new(loads), name, bytes) {
            return Ok(());
        }
        Err(roster
            .sole_holder_among_several()
            .map_or(WriteError::NoRoomFor(bytes), WriteError::SoleHolderFull))
    }

    /// Notes why an admitted upload, or one of its parts, has failed.
    pub fn note_failure(&self, name: &Name, error: &WriteError) {
        if error.is_lack_of_room() {
            self.oversized.lock().handle_no_room(name);
        }
    }
}
