//! Remembers the cluster keys with which this node last reached other members.
//!
//! Members drop a datagram with a wrong key without an answer, so to its sender that looks like a closed port. Only this
//! record lets `kepler doctor` tell the two apart.

use std::path::PathBuf;

use anyhow::Context as _;
use kepler_base::config::Config;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::{Handles, RosterStatus};
use kepler_store::replace_file;
use kepler_types::view::key_tag;
use tokio::sync::watch;

/// Has a short hash of each key on a line.
const FILE: &str = "accepted-keys";

/// A warning if the node has none of the keys with which it last reached other members.
pub fn warning(config: &Config) -> Option<&'static str> {
    let secrets = &config.security.lock_out;
    // The members have sent this key themselves, after the record was written.
    if secrets.saved.as_ref().is_some_and(|state| secrets.cluster_keys.contains(&state.plan.cluster_key)) {
        return None;
    }
    let accepted = std::fs::read_to_string(path(config)).ok()?;
    let own = hashes(config);
    let is_kept = own.lines().any(|hash| accepted.lines().any(|line| line == hash));
    (!is_kept && !accepted.is_empty())
        .then_some("CLUSTER_KEY: is not the key with which this node last reached the other members")
}

/// Records the keys once this node is ready in a cluster of several.
pub(super) struct AcceptedKeys {
    path: PathBuf,
    hashes: String,
    status: watch::Receiver<RosterStatus>,
    is_recorded: bool,
}

impl AcceptedKeys {
    pub(super) fn new(config: &Config, handles: &Handles) -> Self {
        let status = handles.roster_status.clone();
        Self { path: path(config), hashes: hashes(config), status, is_recorded: false }
    }
}

impl Worker for AcceptedKeys {
    fn spec(&self) -> Spec {
        Spec::new("accepted-keys", "records which cluster keys the members accept")
    }

    fn is_ready(&self) -> bool {
        is_in_contact(&self.status.borrow())
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let path = self.path.clone();
        let hashes = self.hashes.clone();
        let write = move || match std::fs::read_to_string(&path) {
            Ok(known) if known == hashes => Ok(()),
            _ => replace_file(&path, 0o600, hashes.as_bytes()),
        };
        tokio::task::spawn_blocking(write)
            .await?
            .with_context(|| format!("write {}", self.path.display()))?;
        self.is_recorded = true;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        if self.is_recorded || self.status.wait_for(is_in_contact).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

fn is_in_contact(status: &RosterStatus) -> bool {
    status.standing().is_ok() && status.roster().is_some_and(|roster| roster.members.len() > 1)
}

fn path(config: &Config) -> PathBuf {
    config.node.data_dir.join(FILE)
}

fn hashes(config: &Config) -> String {
    let hashes = config.security.cluster_keys.iter().map(|key| format!("{:016x}", key_tag(key.expose())));
    hashes.collect::<Vec<_>>().join("\n")
}
