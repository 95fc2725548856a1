//! Remembers the cluster keys with which this node last reached other members.
//!
//! Members drop a datagram with a wrong key without an answer, so to its sender that looks like a closed port. Only this
//! record lets `kepler doctor` tell the two apart.

use std::path::PathBuf;

use kepler_base::config::Config;
use kepler_replication::Handles;
use kepler_store::replace_file;
use kepler_types::view::key_tag;
use tracing::warn;

/// Has a short hash of each key on a line.
const FILE: &str = "accepted-keys";

/// A warning if the node has none of the keys with which it last reached other members.
pub fn warning(config: &Config) -> Option<&'static str> {
    let (accepted, own) = (std::fs::read_to_string(path(config)).ok()?, hashes(config));
    let is_kept = own.lines().any(|hash| accepted.lines().any(|line| line == hash));
    (!is_kept && !accepted.is_empty())
        .then_some("CLUSTER_KEY: is not the key with which this node last reached the other members")
}

/// Records the keys once this node is ready in a cluster of several.
pub(super) fn keep(config: &Config, handles: &Handles) {
    let (path, hashes) = (path(config), hashes(config));
    let (mut status, stop) = (handles.roster_status.clone(), handles.tasks.stop().clone());
    handles.tasks.spawn(async move {
        let in_contact = status.wait_for(|status| {
            status.standing().is_ok() && status.roster().is_some_and(|roster| roster.members.len() > 1)
        });
        if stop.run_until_cancelled(in_contact).await.is_none_or(|status| status.is_err()) {
            return;
        }
        let write = move || match std::fs::read_to_string(&path) {
            Ok(known) if known == hashes => Ok(()),
            _ => replace_file(&path, 0o600, hashes.as_bytes()),
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            warn!(%error, "could not write {FILE}");
        }
    });
}

fn path(config: &Config) -> PathBuf {
    config.node.data_dir.join(FILE)
}

fn hashes(config: &Config) -> String {
    let hashes = config.security.cluster_keys.iter().map(|key| format!("{:016x}", key_tag(key.expose())));
    hashes.collect::<Vec<_>>().join("\n")
}
