//! Builds the subjects in the order of their imports, and starts their background work.

mod chores;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures::future::BoxFuture;
use kepler_api::DiskRequest;
use kepler_api::wire::Question;
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::chunks::Chunks;
use kepler_replication::{Handles, replicator};
use tokio::sync::Notify;

use crate::backups::Backups;
use crate::browsing::thumbnails::{Prerenderer, remote};
use crate::health::alerts::Alerts;
use crate::health::health_watch::HealthWatch;
use crate::health::metrics::ClusterMetrics;
use crate::{Config, Limits, browsing, cluster, files, history, people, storage};

/// The parts of all subjects. The public ones have methods for the node itself. Clients use [`GuardedServices`](crate::GuardedServices).
pub struct Services {
    /// Typed records under system names.
    pub records: storage::Records,
    /// Past versions.
    pub past: Arc<storage::Past>,
    /// Answers other members' questions about this node.
    pub responder: Arc<storage::Responder>,
    pub(crate) folder_moves: storage::FolderMoveLog,
    pub(crate) disks: Arc<storage::MemberDisks>,
    pub(crate) discards: Arc<storage::Discards>,
    pub(crate) names: Arc<storage::Names>,
    pub(crate) reader: Arc<storage::Reader>,
    pub(crate) writer: Arc<storage::Writer>,
    pub(crate) chains: Arc<storage::chains::Chains>,
    pub(crate) members: Arc<storage::Members>,
    member_clocks: Arc<storage::MemberClocks>,
    recent: Arc<storage::recent::RecentActivity>,
    pub keys: Arc<people::keys::KeyLayers>,
    /// The state of each device's two-way sync.
    pub syncs: Arc<people::Syncs>,
    /// The sign-in of a new cluster's owner.
    pub first_run: Arc<people::FirstRun>,
    pub(crate) approvals: people::Approvals,
    pub multipart: Arc<files::multipart::Multipart>,
    pub(crate) files: Arc<files::Files>,
    pub(crate) folders: Arc<files::folders::Folders>,
    pub(crate) locks: Arc<files::locks::Locks>,
    pub(crate) quotas: files::quotas::Quotas,
    pub(crate) feed: files::changes::Feed,
    pub(crate) search: browsing::search::Search,
    pub(crate) cid_scans: browsing::cid_scans::CidScans,
    pub(crate) recent_files: browsing::recent_files::RecentFiles,
    pub(crate) sizes: browsing::sizes::Sizes,
    pub(crate) archives: browsing::archives::Archives,
    pub(crate) thumbnails: Arc<browsing::thumbnails::Thumbnails>,
    pub(crate) history: Arc<history::History>,
    pub(crate) history_reader: Arc<history::reader::HistoryReader>,
    pub(crate) restorer: Arc<history::restore::Restorer>,
    pub(crate) object_versions: Arc<history::object_versions::ObjectVersions>,
    pub(crate) sweeper: Arc<history::Sweeper>,
    pub(crate) mass_deletions: Arc<history::mass_deletions::MassDeletions>,
    pub(crate) backups: Arc<Backups>,
    /// Status, health and membership.
    pub cluster: Arc<cluster::Cluster>,
    pub(crate) cluster_metrics: ClusterMetrics,
    /// Invitations for new machines.
    pub invitations: Arc<cluster::invitations::Invitations>,
    /// This node's part in a lock-out.
    pub lock_out_rounds: Arc<cluster::lock_out::LockOutRounds>,
    pub(crate) lock_out: Arc<cluster::lock_out::LockOutCoordinator>,
    /// Messages about health.
    pub alerts: Arc<Alerts>,
    /// The cluster's address at home.
    pub address: Arc<cluster::address::ClusterAddress>,
    pub https: Arc<cluster::https::Https>,
    pub(crate) dynamic_dns: Arc<cluster::dynamic_dns::DynamicDns>,
    pub(crate) operations: cluster::operations::Operations,
    pub(crate) limits: Limits,
    /// The node's probes fail while this is set, because applications start as soon as the probes pass.
    pub(crate) awaits_initial_key: AtomicBool,
}

impl Services {
    /// Builds all subjects. `queue_grew` is notified when copies are added to the replication queue.
    pub fn new(
        config: Config,
        handles: &Handles,
        catalog: CatalogHandle,
        chunks: Chunks,
        replicator: replicator::Handle,
        queue_grew: Arc<Notify>,
    ) -> Self {
        let storage = storage::Storage::new(config, handles, catalog, chunks, replicator, queue_grew);
        let people = people::PeopleServices::new(&storage);
        let files = files::FileServices::new(&storage, &people.keys);
        let browsing = browsing::BrowsingServices::new(&storage);
        let history = history::HistoryServices::new(&storage, &people.keys, &files);
        let backups = Arc::new(Backups::new(&storage, &people.keys, &history));
        let cluster = cluster::ClusterServices::new(&storage, &people);
        let alerts = Arc::new(Alerts::new(
            &storage,
            people.keys.secrets.clone(),
            cluster.cluster.clone(),
            cluster.address.clone(),
            history.mass_deletions.clone(),
        ));
        Self {
            folder_moves: storage.folder_moves(),
            records: storage.records,
            past: storage.past,
            responder: storage.responder,
            disks: storage.disks,
            discards: storage.discards,
            names: storage.names,
            reader: storage.reader,
            writer: storage.writer,
            chains: storage.chains,
            members: storage.members,
            member_clocks: storage.member_clocks,
            recent: storage.recent,
            keys: people.keys,
            syncs: people.syncs,
            first_run: people.first_run,
            approvals: people.approvals,
            multipart: files.multipart,
            files: files.files,
            folders: files.folders,
            locks: files.locks,
            quotas: files.quotas,
            feed: files.feed,
            search: browsing.search,
            cid_scans: browsing.cid_scans,
            recent_files: browsing.recent_files,
            sizes: browsing.sizes,
            archives: browsing.archives,
            thumbnails: browsing.thumbnails,
            history: history.history,
            history_reader: history.reader,
            restorer: history.restorer,
            object_versions: history.object_versions,
            sweeper: history.sweeper,
            mass_deletions: history.mass_deletions,
            backups,
            cluster_metrics: ClusterMetrics::new(cluster.cluster.clone(), handles.store.clone()),
            cluster: cluster.cluster,
            invitations: cluster.invitations,
            lock_out_rounds: cluster.lock_out_rounds,
            lock_out: cluster.lock_out,
            alerts,
            address: cluster.address,
            https: cluster.https,
            dynamic_dns: cluster.dynamic_dns,
            operations: cluster.operations,
            limits: storage.limits,
            awaits_initial_key: AtomicBool::new(false),
        }
    }

    /// Starts the background work of all parts but [`Self::alerts`] and [`Self::https`].
    pub fn spawn_workers(self: &Arc<Self>, handles: &Handles) {
        let tasks = &handles.tasks;
        tasks.spawn_worker(self.recent.clone().worker());
        self.backups.spawn_workers(self.members.clone(), self.limits);
        tasks.spawn_worker(HealthWatch::new(handles, self.cluster.clone()));
        tasks.spawn_worker(Prerenderer { files: self.files.clone(), thumbnails: self.thumbnails.clone() });
        tasks.spawn_worker(self.dynamic_dns.clone().worker());
        tasks.spawn_worker(self.mass_deletions.clone().worker());
        self.sweeper.spawn_workers();
        self.operations.spawn_workers();
        chores::spawn(self, handles);
    }

    /// The encoded reply to a question of the member with the identity key `sender`; `None` if this node cannot answer.
    pub fn answer_member(&self, sender: [u8; 32], question: Question) -> BoxFuture<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            let reply = match question {
                Question::ListDisks => minicbor::to_vec(self.disks.answer_with_disks(None).await),
                Question::ChangeDisk { action, disk, force } => {
                    let change = DiskRequest { action, disk, force };
                    minicbor::to_vec(self.disks.answer_with_disks(Some(change)).await)
                }
                Question::TryBackupFolder(path) => {
                    minicbor::to_vec(self.disks.answer_about_folder(&path).await)
                }
                Question::ArchiveSelection(hash) => minicbor::to_vec(self.archives.long_selections.own(hash)),
                Question::Discard(abandoned) => minicbor::to_vec(self.discards.answer(abandoned).await),
                Question::EnterRound(plan, round) => {
                    minicbor::to_vec(self.lock_out_rounds.answer(sender, plan, round).await)
                }
                Question::RenderThumbnail { name, version, is_large } => {
                    let rendering = remote::answer(&self.files, &self.thumbnails, &name, version, is_large);
                    minicbor::to_vec(Box::pin(rendering).await)
                }
                question => minicbor::to_vec(self.responder.answer(question).await?),
            };
            Some(reply.expect("writing to memory cannot fail"))
        })
    }

    /// Waits until the writes in progress have ended.
    pub async fn finish_writes(&self) {
        self.writer.finish_writes().await;
    }
}
