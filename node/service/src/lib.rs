//! The operations that all gateways use. They know nothing of HTTP, and take and return validated types.
//!
//! Each part owns its state and is given the parts that it builds on. [`Services::new`] wires them. Gateways call them
//! through [`Guarded`], the one place where permissions are checked.
//!
//! | module | owns |
//! | --- | --- |
//! | `guarded`, `scope` | the services behind one caller's permissions; the names that the caller may list |
//! | `files`, `folders`, `multipart` | files, operations on whole folders, multipart uploads |
//! | `changes`, `change_log` | the change feed; this node's own part of it |
//! | `approvals`, `syncs` | approved deletions; the state of each device's two-way sync |
//! | `history` | past versions, the trash, snapshots, restores, S3 versions, and the sweep |
//! | `archives`, `search`, `sizes`, `thumbnails` | folders as ZIP files, search by name, the sizes of folders, small versions of images |
//! | `keys`, `quotas`, `locks`, `invitations` | access keys and users, quota settings, WebDAV locks, invitations for new machines |
//! | `cluster`, `recoder`, `operations`, `inspection` | status, health and membership; changing the redundancy; locate, scrub, repair and verify |
//! | `backups`, `alerts`, `https` | off-site backups; messages about health; the certificate |
//! | `dynamic_dns`, `initial_key` | the name that follows a live node; the key and buckets of `S3_ACCESS_KEY` |
//! | `names`, `reader` | reading the versions of names; streaming a file's bytes |
//! | `writer`, `admission` | storing chunks and publishing versions; reserving quota for writes in progress |
//! | `records`, `procedures` | typed records under system names; the calls of the procedures that use them |
//! | `members`, `responder`, `recent` | asking members about themselves; answering them; this node's last hour |
//! | `chores`, `health_watch` | small periodic jobs, such as deleting expired records; events about health |
//! | `requests`, `error`, `limits` | what gateways pass in and get back, and the caps on it |
//! | `random` | ids that cannot be guessed |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod admission;
mod alerts;
mod approvals;
mod archives;
mod backups;
mod change_log;
mod changes;
mod chores;
mod cluster;
mod dynamic_dns;
mod error;
mod files;
mod folders;
mod guarded;
mod health_watch;
mod history;
mod https;
mod initial_key;
mod inspection;
mod invitations;
mod keys;
mod limits;
mod locks;
mod members;
mod multipart;
mod names;
mod operations;
mod procedures;
mod quotas;
mod random;
mod reader;
mod recent;
mod recoder;
mod records;
mod requests;
mod responder;
mod scope;
mod search;
mod sizes;
mod syncs;
mod thumbnails;
mod writer;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

pub use kepler_records::multipart::{ChosenPart, UploadId};
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::chunks::Chunks;
use kepler_replication::{Handles, replicator};
pub use kepler_store::{HistoryPage, Listed, NameHistory, Page, PastUsage, Select};
use tokio::sync::{Mutex, Notify, Semaphore};

use self::admission::Admission;
pub use self::alerts::Alerts;
use self::approvals::Approvals;
use self::archives::Archives;
pub use self::archives::{Archive, ArchiveError};
pub use self::backups::{BackupRestoreStream, Backups};
use self::change_log::ChangeLog;
use self::changes::Feed;
pub use self::changes::{ChangeCursor, ChangeQuery, FeedError, FeedPage};
pub use self::cluster::Cluster;
use self::cluster::HealthSources;
use self::dynamic_dns::DynamicDns;
pub use self::error::{AdminError, BodyError, Missing, OperatorError, ReadError, WriteError};
use self::files::Files;
pub use self::files::OpenFile;
use self::folders::Folders;
pub use self::guarded::Guarded;
use self::health_watch::HealthWatch;
use self::history::bucket_cache::LocalBuckets;
use self::history::chains::Chains;
pub use self::history::chains::{VersionPage, VersionQuery, VersionRow};
use self::history::leases::Leases;
pub use self::history::object_versions::Removal;
use self::history::{History, Sweeper};
pub use self::https::{Https, Served};
pub use self::initial_key::InitialKeyCreator;
pub use self::invitations::{Invitations, InviteError};
pub use self::keys::{ChosenKey, Keys, PasswordError, SignInError, is_same};
pub use self::limits::Limits;
use self::locks::Locks;
pub use self::locks::Submitted;
use self::members::Members;
use self::multipart::Multipart;
pub use self::multipart::{Upload, UploadPart, is_part};
pub use self::names::Freshness;
use self::names::Names;
use self::operations::Operations;
use self::procedures::Procedures;
use self::quotas::Quotas;
use self::reader::Reader;
pub use self::records::Records;
pub use self::requests::{
    Body, ByteStream, Description, EventStream, FolderStream, ListQuery, OpenChunk, Piece, Receipt, Source,
    SumsLater, VerifyStream, WriteRequest,
};
pub use self::responder::Responder;
use self::search::Search;
pub use self::search::{Matcher, SearchQuery};
pub use self::syncs::Syncs;
use self::thumbnails::Thumbnails;
pub use self::thumbnails::{NoThumbnail, ThumbnailError, ThumbnailSize};
use self::writer::Writer;
use crate::history::object_versions::ObjectVersions;
pub use crate::history::past_versions::Past;
pub use crate::history::reader::HistoryError;
use crate::history::reader::HistoryReader;
use crate::history::restore::Restorer;
pub use crate::history::restore::{Restore, RestoreStream, Subject};
use crate::recent::RecentActivity;

/// The settings that the services need.
#[derive(Clone, Debug)]
pub struct Config {
    /// The folder of cached thumbnails.
    pub thumbnail_cache: PathBuf,
    /// `THUMBNAIL_CACHE_MB`, in bytes.
    pub thumbnail_cache_bytes: u64,
    /// `BACKUP_DIRS`.
    pub backup_dirs: Vec<PathBuf>,
    /// `FORGET_AFTER_SECS`.
    pub forget_after: Duration,
    /// `CHUNK_SIZE_MB`, in bytes.
    pub chunk_size: usize,
    /// `GC_GRACE_SECS`.
    pub gc_grace: Duration,
    /// How long garbage collection takes at most to free a chunk.
    pub frees_after: Duration,
    /// The caps that no setting changes.
    pub limits: Limits,
}

/// All parts. The public ones have methods for the node itself; what a client may ask for is in [`Guarded`].
pub struct Services {
    /// Access keys.
    pub keys: Arc<Keys>,
    /// Invitations for new machines.
    pub invitations: Arc<Invitations>,
    /// Status, health and membership.
    pub cluster: Arc<Cluster>,
    /// Answers other members' questions about this node.
    pub responder: Arc<Responder>,
    /// Typed records under system names.
    pub records: Records,
    /// Past versions.
    pub past: Arc<Past>,
    /// Multipart uploads.
    pub multipart: Arc<Multipart>,
    /// Messages about health.
    pub alerts: Arc<Alerts>,
    /// Automatic https.
    pub https: Arc<Https>,
    /// The state of each device's two-way sync.
    pub syncs: Arc<Syncs>,
    dynamic_dns: Arc<DynamicDns>,
    /// The probes fail meanwhile, because applications start as soon as those pass.
    awaits_initial_key: AtomicBool,
    approvals: Approvals,
    backups: Arc<Backups>,
    sweeper: Arc<Sweeper>,
    recent: Arc<RecentActivity>,
    members: Arc<Members>,
    history: Arc<History>,
    history_reader: Arc<HistoryReader>,
    restorer: Arc<Restorer>,
    names: Arc<Names>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    feed: Feed,
    files: Files,
    archives: Archives,
    search: Search,
    sizes: sizes::Sizes,
    thumbnails: Thumbnails,
    folders: Arc<Folders>,
    chains: Arc<Chains>,
    object_versions: Arc<ObjectVersions>,
    quotas: Quotas,
    locks: Arc<Locks>,
    operations: Operations,
    limits: Limits,
}

impl Services {
    /// Wires the parts together. `queue_grew` is notified when copies are added to the replication queue.
    pub fn new(
        config: Config,
        handles: &Handles,
        catalog: CatalogHandle,
        chunks: Chunks,
        replicator: replicator::Handle,
        queue_grew: Arc<Notify>,
    ) -> Self {
        let names = Arc::new(Names::new(handles, catalog.clone()));
        let reader = Arc::new(Reader::new(handles, chunks.clone(), config.chunk_size));
        let admission = Arc::new(Admission::new(handles.store.clone()));
        let recent = Arc::new(RecentActivity::new(handles, replicator.clone()));
        let leases = Arc::new(Leases::new(names.clone()));
        let change_log = ChangeLog { store: handles.store.clone(), names: names.clone() };
        let responder =
            Responder::new(handles, replicator.clone(), recent.clone(), leases.clone(), change_log.clone());
        let responder = Arc::new(responder);
        let members = Arc::new(Members::new(handles, responder.clone()));
        let writer = Arc::new(Writer::new(
            handles,
            catalog.clone(),
            chunks.clone(),
            names.clone(),
            LocalBuckets::new(names.clone(), members.clone(), &leases),
            admission.clone(),
            config.chunk_size,
            queue_grew,
        ));
        let records = Records::new(handles.store.clone(), names.clone(), reader.clone(), writer.clone());
        let past = Arc::new(Past::new(
            handles.store.clone(),
            names.clone(),
            writer.clone(),
            members.clone(),
            config.gc_grace,
        ));
        let chains = Arc::new(Chains::new(past.clone(), records.clone(), config.limits));
        let procedures = Arc::new(Procedures::new(
            handles.store.clone(),
            names.clone(),
            records.clone(),
            writer.clone(),
            past.clone(),
            members.clone(),
            chains.clone(),
        ));
        let keys =
            Arc::new(Keys::new(handles, names.clone(), records.clone(), procedures.clone(), config.limits));
        let syncs = Arc::new(Syncs::new(names.clone(), records.clone(), keys.clone(), config.limits));
        let sources = HealthSources {
            syncs: syncs.clone(),
            members: members.clone(),
            responder: responder.clone(),
            keys: keys.clone(),
            records: records.clone(),
        };
        let cluster = Arc::new(Cluster::new(
            handles,
            catalog.clone(),
            replicator.clone(),
            sources,
            config.forget_after,
        ));
        let invitations = Invitations::new(
            handles,
            cluster.clone(),
            names.clone(),
            records.clone(),
            procedures.clone(),
            keys.clone(),
            config.chunk_size,
        );
        let base = history::Base {
            handles: handles.clone(),
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            past: past.clone(),
            leases,
            members: members.clone(),
            admission: admission.clone(),
            replicator,
            limits: config.limits,
        };
        let history = Arc::new(History::new(base.clone()));
        let history_reader = Arc::new(HistoryReader::new(past.clone(), history.clone(), config.limits));
        let restorer = Restorer::new(
            handles,
            keys.clone(),
            past.clone(),
            history.clone(),
            history_reader.clone(),
            procedures.clone(),
            writer.clone(),
        );
        let locks =
            Arc::new(Locks::new(handles, names.clone(), records.clone(), procedures.clone(), keys.clone()));
        let folders = Folders::new(
            handles,
            keys.clone(),
            names.clone(),
            records.clone(),
            procedures.clone(),
            locks.clone(),
            admission.clone(),
        );
        let object_versions = Arc::new(ObjectVersions::new(past.clone(), procedures.clone(), writer.clone()));
        let multipart = Multipart::new(
            handles,
            names.clone(),
            records.clone(),
            procedures.clone(),
            writer.clone(),
            admission,
            config.limits,
        );
        let multipart = Arc::new(multipart);
        let sweeper = Arc::new(Sweeper::new(
            base,
            history.clone(),
            multipart.clone(),
            object_versions.clone(),
            config.frees_after,
        ));
        Self {
            backups: Arc::new(Backups {
                handles: handles.clone(),
                chunks: chunks.clone(),
                names: names.clone(),
                records: records.clone(),
                procedures: procedures.clone(),
                keys: keys.clone(),
                history: history.clone(),
                past: past.clone(),
                reader: reader.clone(),
                writer: writer.clone(),
                sweeper: sweeper.clone(),
                backup_dirs: config.backup_dirs,
                recoder: cluster.recoder(),
                restores: Arc::new(Semaphore::new(1)),
                listings: Arc::new(Semaphore::new(2)),
            }),
            alerts: Arc::new(Alerts {
                handles: handles.clone(),
                names: names.clone(),
                records: records.clone(),
                keys: keys.clone(),
                cluster: cluster.clone(),
                responder: responder.clone(),
            }),
            https: Arc::new(Https {
                served: Served::default(),
                handles: handles.clone(),
                names: names.clone(),
                records: records.clone(),
                procedures: procedures.clone(),
                keys: keys.clone(),
                challenges: Mutex::default(),
            }),
            dynamic_dns: Arc::new(DynamicDns {
                handles: handles.clone(),
                names: names.clone(),
                records: records.clone(),
                procedures: procedures.clone(),
                keys: keys.clone(),
            }),
            awaits_initial_key: AtomicBool::new(false),
            feed: Feed::new(handles, change_log, members.clone(), config.chunk_size),
            approvals: Approvals::new(names.clone(), records.clone(), config.limits),
            syncs,
            files: Files::new(
                handles,
                chunks.clone(),
                names.clone(),
                reader.clone(),
                writer.clone(),
                past.clone(),
                procedures.clone(),
            ),
            archives: Archives::new(handles, names.clone(), reader.clone()),
            sizes: sizes::Sizes::new(handles.store.clone(), names.clone(), config.limits),
            search: Search::new(handles.store.clone(), names.clone()),
            thumbnails: Thumbnails::new(
                handles,
                config.thumbnail_cache.clone(),
                config.thumbnail_cache_bytes,
            ),
            folders: Arc::new(folders),
            sweeper,
            chains,
            object_versions,
            history,
            history_reader,
            restorer: Arc::new(restorer),
            multipart,
            quotas: Quotas::new(handles.store.clone(), names.clone(), records.clone(), procedures),
            locks,
            operations: Operations::new(
                handles,
                chunks,
                names.clone(),
                reader.clone(),
                members.clone(),
                config.limits,
            ),
            limits: config.limits,
            invitations: Arc::new(invitations),
            cluster,
            keys,
            responder,
            recent,
            members,
            records,
            past,
            names,
            reader,
            writer,
        }
    }

    /// Starts the background work of all parts but [`Alerts`] and [`Https`].
    pub fn spawn_workers(self: &Arc<Self>, handles: &Handles) {
        let tasks = &handles.tasks;
        tasks.spawn_worker(self.recent.clone().worker());
        tasks.spawn_worker(self.backups.clone().worker());
        tasks.spawn_worker(backups::HoldSweeper::new(self.backups.clone()));
        tasks.spawn_worker(backups::LastReplica::new(
            self.backups.clone(),
            self.members.clone(),
            self.limits,
        ));
        tasks.spawn_worker(HealthWatch::new(handles, self.cluster.clone()));
        tasks.spawn_worker(thumbnails::Prerenderer(self.clone()));
        tasks.spawn_worker(self.dynamic_dns.clone().worker());
        self.sweeper.spawn_workers();
        chores::spawn(self, handles);
    }

    /// Waits until the writes in progress have ended.
    pub async fn finish_writes(&self) {
        self.writer.finish_writes().await;
    }
}
