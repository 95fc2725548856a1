//! Refuses an upload before its body if the cluster [has no room for it](kepler_chunks::room::admission), and stops
//! one that is larger than the store while others can still save.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kepler_catalog::roster::Roster;
use kepler_chunks::room::ClusterRoom;
use kepler_chunks::room::admission::{OversizedUploads, RoomAllowance, RoomVerdict};
use kepler_records::multipart::UploadId;
use kepler_replication::Handles;
use kepler_replication::chunks::Chunks;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::wire::Load;
use parking_lot::Mutex;

use crate::WriteError;
use crate::storage::members::Members;

/// An upload up to this size is simply tried.
const UNCHECKED_BYTES: u64 = 1 << 20;

/// From this size on, asking the members costs little beside the upload.
const ALWAYS_MEASURED_BYTES: u64 = 64 << 20;

/// How long an upload waits for the members' figures. Then it is tried without them, unless it exceeds their capacities.
const MEASURED_WITHIN: Duration = Duration::from_millis(800);

/// The most multipart uploads whose limits are remembered. A forgotten one gets a new limit.
const MAX_LIMITED_UPLOADS: usize = 256;

pub struct RoomCheck {
    handles: Handles,
    chunks: Chunks,
    members: Arc<Members>,
    oversized: Mutex<OversizedUploads>,
    limited_uploads: Mutex<VecDeque<(UploadId, Arc<RoomLimit>)>>,
    /// The size of the latest save that found no room.
    refusal: Mutex<Option<u64>>,
}

impl RoomCheck {
    pub fn new(handles: &Handles, chunks: Chunks, members: Arc<Members>) -> Self {
        Self {
            handles: handles.clone(),
            chunks,
            members,
            oversized: Mutex::default(),
            limited_uploads: Mutex::default(),
            refusal: Mutex::default(),
        }
    }

    /// Admits an upload that will send `bytes`, with a limit if it is larger than the store. For a small one, the members'
    /// last reports may suffice.
    pub async fn admit(&self, name: &Name, bytes: u64) -> Result<Option<Arc<RoomLimit>>, WriteError> {
        if bytes <= UNCHECKED_BYTES {
            return Ok(None);
        }
        let Some(roster) = self.roster() else { return Ok(None) };
        if bytes < ALWAYS_MEASURED_BYTES && self.chunks.reported_room().fits_new_content(&roster, bytes) {
            return Ok(None);
        }
        let mut measuring = self.measure();
        let measured = match tokio::time::timeout(MEASURED_WITHIN, &mut measuring).await {
            Ok(measured) => measured,
            Err(_) if bytes > ClusterRoom::default().usable_bytes(&roster, &roster.ring()) => measuring.await,
            Err(_) => return Ok(None),
        };
        let Ok(loads) = measured else { return Ok(None) };
        let room = ClusterRoom::new(loads);
        let verdict = self.oversized.lock().admit(self.handles.store.now(), &roster, &room, name, bytes);
        match verdict {
            RoomVerdict::Admitted => Ok(None),
            RoomVerdict::Limited => Ok(Some(RoomLimit::new(&roster, room, bytes))),
            RoomVerdict::Refused => {
                self.note_refusal(bytes);
                Err(refusal(&roster, bytes))
            }
        }
    }

    /// Admits a part of an upload whose whole size is unknown, if it leaves room for other saves.
    pub async fn admit_open_ended(&self, bytes: u64) -> Result<(), WriteError> {
        let Some(roster) = self.roster() else { return Ok(()) };
        if self.chunks.reported_room().is_ample_for(&roster, bytes) {
            return Ok(());
        }
        let Ok(Ok(loads)) = tokio::time::timeout(MEASURED_WITHIN, self.measure()).await else {
            return Ok(());
        };
        if ClusterRoom::new(loads).leaves_room_after(&roster, bytes) {
            return Ok(());
        }
        self.note_refusal(bytes);
        Err(WriteError::NoRoom)
    }

    /// The limit that the parts of an upload of `bytes` share on this node. It begins with the first of them.
    pub async fn limit_of_parts(
        &self,
        id: UploadId,
        bytes: u64,
    ) -> Result<Option<Arc<RoomLimit>>, WriteError> {
        let find = |uploads: &VecDeque<(UploadId, Arc<RoomLimit>)>| {
            uploads.iter().find(|(known, _)| *known == id).map(|(_, limit)| limit.clone())
        };
        if let Some(limit) = find(&self.limited_uploads.lock()) {
            return Ok(Some(limit));
        }
        let Some(roster) = self.roster() else { return Ok(None) };
        let room = ClusterRoom::new(self.measure().await?);
        let mut uploads = self.limited_uploads.lock();
        // Another part may have been faster.
        if find(&uploads).is_none() {
            uploads.push_front((id, RoomLimit::new(&roster, room, bytes)));
            uploads.truncate(MAX_LIMITED_UPLOADS);
        }
        Ok(find(&uploads))
    }

    /// Counts a new leaf against its upload's limit. Returns how many leaves the request may have in flight.
    pub async fn admit_leaf(&self, limit: &RoomLimit, bytes: u64) -> Result<usize, WriteError> {
        let is_covered = limit.allowance.lock().spend(bytes);
        if !is_covered && let Some(roster) = self.roster() {
            let room = ClusterRoom::new(self.measure().await?);
            if !limit.allowance.lock().renew(&roster, room, bytes) {
                return Err(refusal(&roster, limit.upload_bytes));
            }
        }
        Ok(limit.allowance.lock().leaves_at_once(bytes))
    }

    fn roster(&self) -> Option<Arc<Roster>> {
        self.handles.roster_status.borrow().roster().cloned()
    }

    /// The loads of this node and of the members that answer.
    fn measure(&self) -> BoxFuture<'_, Result<BTreeMap<NodeId, Load>, WriteError>> {
        Box::pin(async {
            let (own, mut loads) =
                tokio::join!(self.handles.store.space().load(), self.members.loads_of_others());
            loads.insert(self.handles.me, own?);
            loads.iter().for_each(|(node, load)| self.chunks.note_room(*node, load.room));
            Ok(loads)
        })
    }

    /// Notes why an admitted upload, or one of its parts, has failed.
    pub fn note_failure(&self, name: &Name, error: &WriteError) {
        if error.is_lack_of_room() {
            let announced = self.oversized.lock().handle_no_room(name);
            self.note_refusal(announced.unwrap_or(UNCHECKED_BYTES));
        }
    }

    fn note_refusal(&self, bytes: u64) {
        *self.refusal.lock() = Some(bytes);
    }

    /// The size of the latest save that found no room since the last call.
    pub fn take_refusal(&self) -> Option<u64> {
        self.refusal.lock().take()
    }
}

/// The room that an upload may use although it is larger than the store.
pub struct RoomLimit {
    allowance: Mutex<RoomAllowance>,
    upload_bytes: u64,
}

impl RoomLimit {
    fn new(roster: &Roster, room: ClusterRoom, upload_bytes: u64) -> Arc<Self> {
        Arc::new(Self { allowance: Mutex::new(RoomAllowance::new(roster, room)), upload_bytes })
    }
}

fn refusal(roster: &Roster, bytes: u64) -> WriteError {
    roster.sole_holder_among_several().map_or(WriteError::NoRoomFor(bytes), WriteError::SoleHolderFull)
}
