//! The services: put, get, range, list, delete, copy, move, stat. All that gateways use.
//!
//! Services know nothing of HTTP. They take validated types and answer with validated types or
//! with one small error enum per operation.
//!
//! | module | owns |
//! | --- | --- |
//! | `files` | [`Files`]: each call from its first step to its last |
//! | `upload`, `download` | what these steps are made of |
//! | `folders`, `uploads` | [`Folders`], [`Uploads`]: work on many names; what outlives a node that dies over it |
//! | `cluster`, `operations` | [`Cluster`], [`Operations`]; `verify`: the longest of them |
//! | `members` | the members described, what they are asked for people and what this node answers; the last hour |
//! | `keys`, `quotas` | [`Keys`], [`Credentials`], [`Quotas`]: who is let in, and how much a folder may hold |
//! | `caller` | [`Guarded`]: the same, as far as a caller may use it |
//! | `error` | what went wrong |

mod caller;
mod cluster;
mod download;
mod error;
mod files;
mod folders;
mod host;
mod keys;
mod locks;
mod manifests;
mod members;
mod operations;
mod quotas;
mod records;
mod requests;
mod upload;
mod uploads;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_protocol::access::{Caller, CallerId, Grant, Key, KeyId};
use kepler_protocol::api;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::lock::Lock;
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::quota::{Quota, UnderWay};
use kepler_protocol::recent::Recent;
use kepler_protocol::sums::Sums;
use kepler_protocol::time::{Instant, UnixMillis};
use kepler_protocol::version::{Dot, Version};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, broadcast, watch};
use tokio::task::JoinError;
use tokio_util::task::TaskTracker;

pub use self::caller::Guarded;
pub use self::error::{BodyError, OperatorError, ReadError, WriteError};
pub use self::files::OpenFile;
pub use self::folders::FolderWork;
use self::keys::KnownKeys;
pub use self::keys::is_same;
use self::manifests::Manifests;
use self::members::Heard;
pub use self::records::Records;
pub use self::requests::{
    Body, ByteStream, ChosenPart, Description, EventStream, FolderStream, ListQuery, OpenChunk, Piece,
    Source, SumsLater, VerifyStream, WriteRequest,
};
pub use self::uploads::{InvalidUploadId, UploadId, is_part};
use crate::gossip;
use crate::replication::catalog::CatalogHandle;
use crate::replication::chunks::Chunks;
use crate::replication::healer;
use crate::replication::{Handles, RosterStatus};
use crate::store::Store;
pub use crate::store::{Listed, Page};
use crate::swarm;
use crate::tasks::Tasks;

/// How often it is looked for work that a node left behind.
const TIDY_EVERY: Duration = Duration::from_secs(5);

/// How often uploads are looked through.
const UPLOADS_EVERY: Duration = Duration::from_secs(600);

/// Files. One implementation serves clients; tests of the gateway use another, which fails as they say.
///
/// A write runs to its end, also where nobody waits for it any more: a client that goes away ends its upload (the body
/// breaks off), but never cuts a write off between two steps.
#[async_trait::async_trait]
pub trait Files: Send + Sync + 'static {
    /// Writes a file.
    async fn write(&self, request: WriteRequest) -> Result<api::Receipt, WriteError>;
    /// Opens the head of a name, one of its surviving versions, or one that members remember.
    async fn open(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError>;
    /// The head of a name by the word of a majority, for who writes on the strength of it.
    async fn head(&self, name: &Name) -> Result<Version, ReadError>;
    /// Deletes a name, or one of its surviving versions.
    async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<(), WriteError>;
    /// Copies the head of `from` to `to`, of which `precondition` must hold, then deletes the old name. With a `version`,
    /// any other head counts as not found.
    async fn rename(
        &self,
        from: Name,
        version: Option<Dot>,
        to: Name,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError>;
    /// Everything known of a name.
    async fn stat(&self, name: &Name) -> Result<api::Stat, ReadError>;
    /// Versions of a name that do not survive, as far as members remember them.
    async fn earlier(&self, name: &Name) -> Result<api::Earlier, ReadError>;
    /// A page of names: what any node has acknowledged is there, or [`Consistency::Local`] says that it may not be.
    async fn list(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError>;
    /// A chunk, from wherever it is.
    async fn chunk(&self, id: ChunkId) -> Result<OpenChunk, ReadError>;
}

/// Folders: names that begin alike.
#[async_trait::async_trait]
pub trait Folders: Send + Sync + 'static {
    /// Makes a folder, so that it is there while nothing is in it. `name` ends in a slash.
    async fn make_folder(
        &self,
        name: Name,
        attributes: Attributes,
        precondition: Precondition,
    ) -> Result<api::Receipt, WriteError>;
    /// Moves, copies or deletes a folder, and tells how far it is; it goes on where nobody listens, or this node dies.
    async fn change_folder(&self, work: FolderWork) -> Result<FolderStream, WriteError>;
}

/// Uploads in parts, through any nodes.
#[async_trait::async_trait]
pub trait Uploads: Send + Sync + 'static {
    /// Begins one.
    async fn begin_upload(&self, new: api::NewUpload) -> Result<api::Upload, WriteError>;
    /// Stores the part with this number ([`is_part`]), in place of one that was there.
    async fn put_part(
        &self,
        id: &UploadId,
        number: u32,
        piece: Piece,
        sums: Option<SumsLater>,
    ) -> Result<api::UploadPart, WriteError>;
    /// One upload without its parts.
    async fn upload(&self, id: &UploadId) -> Result<api::Upload, WriteError>;
    /// One upload with the parts that are there.
    async fn parts(&self, id: &UploadId) -> Result<api::Upload, WriteError>;
    /// Those that are not complete.
    async fn uploads(&self) -> Result<api::Uploads, ReadError>;
    /// Makes a file of these parts, and ends the upload.
    async fn complete_upload(
        &self,
        id: &UploadId,
        parts: Vec<ChosenPart>,
        sums: Option<Sums>,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError>;
    /// Gives an upload up.
    async fn abort_upload(&self, id: &UploadId) -> Result<(), WriteError>;
}

/// The cluster as people see it, and who belongs to it.
#[async_trait::async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// The members as this node sees them.
    async fn cluster(&self) -> api::Cluster;
    /// The ring as this node sees it.
    fn ring(&self) -> api::RingDump;
    /// What this node holds and does.
    async fn status(&self) -> Result<api::NodeStatus, ReadError>;
    /// Whether this node is admitted and its catalog caught up, else what it waits for.
    fn readiness(&self) -> Result<(), String>;
    /// How the cluster is, by what its members say within a few seconds.
    async fn health(&self) -> api::Health;
    /// What was measured and what happened within an hour at most, here or with `all` on the members that answer soon.
    async fn recent(&self, all: bool, past: Duration) -> api::Recent;
    /// What happens from now on; who lags loses the oldest.
    fn events(&self) -> EventStream;
    /// Begins to drain this node: it owns nothing from now on, and leaves the roster and stops once every chunk it holds
    /// has N verified copies elsewhere. Harmless to repeat; goes on after a restart. `fewer_copies`: also where N is less
    /// then.
    async fn leave(&self, fewer_copies: bool) -> Result<api::Accepted, OperatorError>;
    /// Has this node stay after all.
    async fn stay(&self) -> Result<api::Accepted, OperatorError>;
    /// Takes members that will not return from the roster. With `lost` (on a survivor, where a majority is lost for good)
    /// the others become the roster on the operator's word. Those named before the one that is refused are being forgotten.
    async fn forget(&self, nodes: BTreeSet<NodeId>, lost: bool) -> Result<api::Accepted, OperatorError>;
}

/// Where chunks are, whether they are intact, and what heals them.
#[async_trait::async_trait]
pub trait Operations: Send + Sync + 'static {
    /// Where the chunks of a name's head belong and why, and who has them; with `if_down`, also where
    /// they would belong if that member were down.
    async fn locate(&self, name: &Name, if_down: Option<NodeId>) -> Result<api::Located, ReadError>;
    /// Hurries, pauses or goes on with scrubbing.
    async fn scrub(&self, request: api::ScrubRequest) -> Result<api::Accepted, OperatorError>;
    /// Hurries, pauses or goes on with repair, and sets the cap on background traffic until nodes are started again.
    async fn repair(&self, request: api::RepairRequest) -> Result<api::Accepted, OperatorError>;
    /// Hashes everything on this node or, with `all`, on every member, and tells what is wrong. One at a time; ends when
    /// the stream is dropped.
    fn verify(&self, all: bool) -> Result<VerifyStream, OperatorError>;
}

/// Keys, and who has them.
#[async_trait::async_trait]
pub trait Keys: Send + Sync + 'static {
    /// Makes a key.
    async fn create_key(&self, new: api::NewKey) -> Result<api::CreatedKey, WriteError>;
    /// A page of the keys that were not revoked.
    async fn keys(&self, after: Option<KeyId>) -> Result<api::Keys, ReadError>;
    /// A key that was not revoked and has not ended.
    async fn key(&self, id: &KeyId) -> Result<Option<Key>, ReadError>;
    /// Ends a key. On the smaller side of a split, too: then it holds everywhere once that is over.
    async fn revoke_key(&self, id: &KeyId) -> Result<(), WriteError>;
}

/// How many bytes folders may hold.
#[async_trait::async_trait]
pub trait Quotas: Send + Sync + 'static {
    /// The quotas that there are, by folder.
    async fn quotas(&self) -> Result<Vec<Quota>, ReadError>;
    /// Sets how many bytes the files in a folder may have together, any number with `None`. What is there stays.
    async fn set_quota(&self, folder: Name, bytes: Option<u64>) -> Result<(), WriteError>;
}

/// Locks that clients set on paths, which have no slash at either end.
#[async_trait::async_trait]
pub trait Locks: Send + Sync + 'static {
    /// Those that stand for a path, above it and below.
    async fn locks(&self, path: &str) -> Result<Vec<Lock>, ReadError>;
    /// Sets one, or gives the one that is in its way.
    async fn lock(&self, lock: Lock) -> Result<Result<(), Lock>, WriteError>;
    /// Has the lock on a path that has this token end then, or now; gives it as it is, if it stands.
    async fn end_lock(
        &self,
        path: &str,
        token: &str,
        ends: Option<UnixMillis>,
    ) -> Result<Option<Lock>, WriteError>;
    /// Drops the locks of what is there no more: a path, and all below it.
    async fn drop_locks(&self, path: &str) -> Result<(), WriteError>;
}

/// What gateways find out by who asks; the services themselves then hold callers to what they may.
#[async_trait::async_trait]
pub trait Credentials: Send + Sync + 'static {
    /// What proves a key, whether or not there is one with this id. None where there are no keys yet.
    async fn secret(&self, id: &KeyId) -> Result<Option<String>, ReadError>;
    /// What the holder of a key may do now, who has proved it; None where it is unknown, revoked or has ended.
    async fn caller(&self, id: &KeyId) -> Result<Option<Caller>, ReadError>;
    /// What is granted to everybody.
    async fn public(&self) -> Result<Vec<Grant>, ReadError>;
}

/// All that a gateway may use.
#[async_trait::async_trait]
pub trait Services: Files + Folders + Uploads + Cluster + Operations + Keys + Quotas + Locks {
    /// The same services, for what this caller asks: what they write says who did it.
    fn asked_by(self: Arc<Self>, caller: &CallerId) -> Arc<dyn Services>;

    /// Waits until the writes under way have ended. What is begun after that is not waited for.
    async fn finish_writes(&self);
}

/// What clients are served with, and what members are answered; cheap to clone.
#[derive(Clone)]
pub struct Service {
    me: NodeId,
    /// Who asks; nobody for what the store does by itself.
    by: Option<CallerId>,
    store: Store,
    catalog: CatalogHandle,
    chunks: Chunks,
    swarm: swarm::Handle,
    healer: healer::Handle,
    roster_status: watch::Receiver<RosterStatus>,
    gossip: gossip::Handle,
    /// `FORGET_AFTER_SECS`.
    forget_after: Duration,
    heard: Arc<Mutex<BTreeMap<NodeId, Heard>>>,
    /// The last hour.
    recent: Arc<Mutex<Recent>>,
    chunk_size: usize,
    tasks: Tasks,
    started: Instant,
    events: broadcast::Sender<api::Event>,
    /// Told when rows were added to the replication queue.
    queue_grew: Arc<Notify>,
    /// Writes under way.
    writes: TaskTracker,
    /// Work on folders that this node does now, by the names under which it is written down.
    jobs: Arc<Mutex<BTreeSet<Name>>>,
    /// Verifications that this node runs for a client.
    verifying: Arc<Semaphore>,
    /// Pages that it hashes for members.
    hashing: Arc<Semaphore>,
    keys: Arc<KnownKeys>,
    token_fingerprints: Arc<Mutex<Vec<u32>>>,
    /// Writes that have room in quotas.
    under_way: Arc<Mutex<UnderWay>>,
    manifests: Arc<Manifests>,
}

impl Service {
    /// Puts the parts together. `forget_after` is `FORGET_AFTER_SECS`, `chunk_size` is `CHUNK_SIZE_MB`; `queue_grew` is told
    /// when rows were added to the replication queue.
    pub fn new(
        handles: &Handles,
        catalog: CatalogHandle,
        chunks: Chunks,
        healer: healer::Handle,
        forget_after: Duration,
        chunk_size: usize,
        queue_grew: Arc<Notify>,
    ) -> Self {
        let Handles { me, store, swarm, gossip, roster_status, events, tasks, .. } = handles.clone();
        Self {
            me,
            by: None,
            started: store.now(),
            store,
            catalog,
            chunks,
            swarm,
            healer,
            roster_status,
            gossip,
            forget_after,
            heard: Arc::default(),
            recent: Arc::default(),
            chunk_size,
            tasks,
            events,
            queue_grew,
            writes: TaskTracker::new(),
            jobs: Arc::default(),
            verifying: Arc::new(Semaphore::new(1)),
            hashing: Arc::new(Semaphore::new(2)),
            keys: Arc::default(),
            token_fingerprints: Arc::default(),
            under_way: Arc::default(),
            manifests: Arc::default(),
        }
    }

    /// The cluster's typed records.
    pub fn records(&self) -> Records {
        Records::new(Arc::new(self.clone()), self.store.clone())
    }

    /// Runs a write to its end, whether or not anybody waits for it.
    async fn to_its_end<T: Send + 'static, E: From<JoinError> + Send + 'static>(
        &self,
        write: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        self.writes.spawn(write).await?
    }

    /// Finishes what was left behind: work on folders whose node is gone, uploads that nobody completes, keys that have ended.
    pub async fn tidy(self) {
        let stop = self.tasks.stop();
        let mut uploads_at = self.store.now();
        while stop.run_until_cancelled(tokio::time::sleep(TIDY_EVERY)).await.is_some() {
            if self.readiness().is_err() {
                continue;
            }
            self.resume_jobs().await;
            self.tidy_keys().await;
            self.tidy_quotas().await;
            if self.store.now() >= uploads_at {
                uploads_at = self.store.now() + UPLOADS_EVERY;
                self.sweep_uploads().await;
                self.sweep_keys().await;
            }
        }
    }

    /// Whether a member is here, as far as this node sees.
    fn is_here(&self, node: &NodeId) -> bool {
        self.chunks.view().member(node).is_some_and(|member| member.state.is_reachable())
    }

    /// Whether this node is the first of a name's home replicas that is here.
    fn looks_after(&self, name: &Name) -> bool {
        let homes = self.roster_status.borrow().owners(name.key());
        homes.iter().find(|node| self.is_here(node)) == Some(&self.me)
    }
}

#[async_trait::async_trait]
impl Services for Service {
    fn asked_by(self: Arc<Self>, caller: &CallerId) -> Arc<dyn Services> {
        Arc::new(Self { by: Some(caller.clone()), ..(*self).clone() })
    }

    async fn finish_writes(&self) {
        self.writes.close();
        self.writes.wait().await;
    }
}
