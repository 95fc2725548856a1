//! A one-node cluster in the test's process, for gateways to run on.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use kepler_base::config::Config;
use kepler_base::tasks::Patience;
use kepler_replication::Handles;
use kepler_service::{GuardedServices, Limits, ListQuery, Services};
use kepler_types::chunk::ChunkId;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::node::Node;

/// No test waits longer for anything.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Small, so that tests exceed them.
const LIMITS: Limits = Limits {
    usage_folders: 8,
    usage_bytes: 1_000,
    purged_quietly: 4,
    uploads_at_once: 2,
    upload_idle_after: Duration::ZERO,
    names_examined: 20,
    changes_examined: 50,
    inexact_names: 3,
    versions_at_once: 2,
    chunks_remembered: 4,
    devices_of_a_user: 3,
    ended_links: 3,
    folders_of_a_user: 4,
    shared_folders: 9,
    keys_of_a_user: 5,
    approvals: 3,
    approvals_of_a_user: 2,
    syncs: 3,
    syncs_of_a_user: 2,
    sync_stuck_for: Duration::ZERO,
    patience: Patience::USUAL,
};

pub struct TestNode {
    pub services: Arc<Services>,
    /// The services with every permission.
    pub root: GuardedServices,
    pub handles: Handles,
    data: TempDir,
}

impl TestNode {
    /// A node that has founded its cluster and is ready.
    pub async fn ready() -> Self {
        Self::ready_with(&[]).await
    }

    /// The same with further settings.
    pub async fn ready_with(settings: &[(&str, &str)]) -> Self {
        Self::ready_with_patience(settings, Patience::USUAL).await
    }

    /// The same with other times for its background tasks.
    pub async fn ready_with_patience(settings: &[(&str, &str)], patience: Patience) -> Self {
        Self::start(settings, Limits { patience, ..LIMITS }).await.until_ready().await
    }

    /// A ready node with other limits than the small ones.
    pub async fn ready_with_limits(limits: Limits) -> Self {
        Self::start(&[], limits).await.until_ready().await
    }

    /// A node that waits to be contacted by a cluster that does not exist.
    pub async fn not_ready() -> Self {
        Self::start(&[("CLUSTER_ID", &"ab".repeat(16))], LIMITS).await
    }

    async fn start(settings: &[(&str, &str)], limits: Limits) -> Self {
        let data = tempfile::tempdir().unwrap();
        let usual = [
            ("NODE_ID", "node-a"),
            ("DATA_DIR", data.path().to_str().unwrap()),
            ("HTTP_PORT", "0"),
            ("GOSSIP_PORT", "0"),
            ("TRANSFER_PORT", "0"),
            ("MIN_FREE_MB", "1"),
        ];
        let config = Config::parse_from(["kepler-node"], usual.iter().chain(settings).copied()).unwrap();
        let node = Node::start(config, limits, CancellationToken::new()).await.unwrap();
        let (services, handles) = node.into_parts();
        Self { root: GuardedServices::unrestricted(services.clone()), services, handles, data }
    }

    async fn until_ready(self) -> Self {
        eventually("the node is ready", || self.root.readiness().is_ok()).await;
        self
    }

    /// The names of all files and folder markers.
    pub async fn names(&self) -> Vec<String> {
        let all = ListQuery { prefix: String::new(), delimiter: None, after: None, limit: 1000 };
        let (page, _) = self.root.list(all).await.unwrap();
        page.files.iter().map(|file| file.head.name.to_string()).collect()
    }

    /// The content of a file.
    pub async fn text(&self, name: &str) -> String {
        String::from_utf8(self.bytes(name).await).unwrap()
    }

    /// The content of a file.
    pub async fn bytes(&self, name: &str) -> Vec<u8> {
        let file = self.root.open(&name.parse().unwrap(), None).await.unwrap();
        let whole = 0..file.version.content.as_ref().unwrap().size;
        file.read(whole).try_collect::<Vec<_>>().await.unwrap().concat()
    }

    /// Runs SQL on the node's database, behind its back.
    pub fn alter_database(&self, sql: &str) {
        let db = rusqlite::Connection::open(self.data.path().join("kepler.db")).unwrap();
        db.busy_timeout(PATIENCE).unwrap();
        db.execute_batch(sql).unwrap();
    }

    /// Removes the file of the chunk at `index` of a large file from the disk.
    pub async fn lose_chunk(&self, name: &str, index: usize) {
        let stat = self.root.stat(&name.parse().unwrap()).await.unwrap();
        assert!(remove_chunk_file(self.data.path(), stat.chunks[index].cid), "the chunk has no file");
    }
}

fn remove_chunk_file(folder: &Path, id: ChunkId) -> bool {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).any(|path| match path.is_dir() {
        true => remove_chunk_file(&path, id),
        false => path.to_string_lossy().contains(&id.to_string()) && std::fs::remove_file(path).is_ok(),
    })
}

/// Waits until `holds`.
pub async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "never happened: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
