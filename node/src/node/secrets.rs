//! Keys, tokens and the certificate of a running node: read again when their files change, on SIGHUP, and in a lock-out.
//!
//! Invariant: what cannot be used changes nothing. A file that is half written, empty or malformed is
//! reported, and the secrets in use stay in use.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use kepler_base::config::{Config, SecurityConfig};
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_http as gateway;
use kepler_http::Access;
use kepler_members::wire::seal::KeyRing;
use kepler_replication::Handles;
use kepler_service::Services;
use tokio::signal::unix::Signal;
use tracing::info;

use super::settings_file;

/// How often the files are looked at. One that changed is read once it has rested for as long.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// What gossip seals and opens with.
pub(super) fn key_ring(keys: &[[u8; 32]]) -> Result<KeyRing> {
    if keys.is_empty() {
        return Ok(KeyRing::open_to_all());
    }
    KeyRing::new(keys).map_err(|_| anyhow!("CLUSTER_KEY: too many keys"))
}

/// What tells one content of a file from another.
type Stamp = Option<(i64, i64, u64, u64)>;

/// Reads the settings again on each `hangup` and whenever one of `files` has changed.
pub(super) struct Secrets {
    handles: Handles,
    services: Arc<Services>,
    gateway: gateway::Config,
    files: Vec<PathBuf>,
    hangup: Signal,
    /// Whether a signal or a lock-out has asked for a reload.
    is_requested: bool,
    /// The files at the last step; `None` before the first.
    seen: Option<Vec<Stamp>>,
    /// The files whose content is in use; `None` after a reload has failed.
    used: Option<Vec<Stamp>>,
}

impl Secrets {
    pub(super) fn new(
        handles: &Handles,
        services: Arc<Services>,
        gateway: gateway::Config,
        files: Vec<PathBuf>,
        hangup: Signal,
    ) -> Self {
        Self {
            handles: handles.clone(),
            services,
            gateway,
            files,
            hangup,
            is_requested: false,
            seen: None,
            used: None,
        }
    }
}

impl Worker for Secrets {
    fn spec(&self) -> Spec {
        Spec::new("secrets", "reloads keys, tokens and the certificate").longest_backoff(LOOK_EVERY)
    }

    async fn step(&mut self) -> Result<Step> {
        let now = stamps(&self.files).await;
        let Some(before) = self.seen.replace(now.clone()) else {
            self.used = Some(now);
            return Ok(Step::Idle);
        };
        if !std::mem::take(&mut self.is_requested) {
            if self.used.as_ref() == Some(&now) {
                return Ok(Step::Idle);
            }
            if now != before {
                return Ok(Step::NotDue);
            }
        }
        self.used = None;
        reload(&self.handles, &self.services, &self.gateway).await?;
        self.used = Some(now);
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.is_requested = tokio::select! {
            signal = self.hangup.recv() => signal.is_some(),
            () = self.services.lock_out_rounds.round_saved() => true,
            () = tokio::time::sleep(LOOK_EVERY), if !self.files.is_empty() => false,
        };
    }
}

async fn reload(handles: &Handles, services: &Services, gateway: &gateway::Config) -> Result<()> {
    let read = tokio::task::spawn_blocking(Config::parse).await?;
    let security = read.map_err(|faults| anyhow!("keeping the current keys and tokens: {faults}"))?.security;
    if services.lock_out_rounds.is_locking_out()
        && !security.lock_out.is_locking_out
        && let Some(data_dir) = security.lock_out_file.parent()
    {
        settings_file::save_new_secrets(data_dir).await;
    }
    replace(handles, services, gateway, &security).await.context("apply the new keys and tokens")?;
    info!(keys = security.cluster_keys.len(), tokens = security.api_tokens.len(), "reloaded keys and tokens");
    Ok(())
}

/// Gives every part of the node these from now on. Whoever has none of the keys any more is cut off, and soon dead to gossip.
///
/// # Errors
/// The keys cannot be used, or the node is stopping; nothing or not all was changed then.
async fn replace(
    handles: &Handles,
    services: &Services,
    gateway: &gateway::Config,
    security: &SecurityConfig,
) -> Result<()> {
    let keys: Vec<[u8; 32]> = security.cluster_keys.iter().map(|key| *key.expose()).collect();
    let ring = key_ring(&keys)?;
    // Both accept before either sends: the order within a node does not matter, as its peers accept
    // what it sends only if they were given the key before.
    handles.swarm.set_cluster_keys(keys);
    handles.gossip.set_keys(ring).await?;
    services.keys.secrets.set_cluster_keys(security.cluster_keys.clone());
    services.responder.set_api_tokens(&security.api_tokens);
    services.invitations.set_secrets(security);
    gateway.access.set_cluster_keys(security.cluster_keys.clone());
    gateway.access.set(Access { tokens: security.api_tokens.clone(), anonymous: security.anonymous });
    if let (Some(tls), Some(certificate)) = (&gateway.tls, &security.certificate) {
        tls.set(certificate.clone());
    }
    services.lock_out_rounds.set_secrets(security);
    Ok(())
}

async fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let mut stamps = Vec::with_capacity(files.len());
    for file in files {
        let metadata = tokio::fs::metadata(file).await.ok();
        stamps.push(metadata.map(|m| (m.mtime(), m.mtime_nsec(), m.ino(), m.len())));
    }
    stamps
}
