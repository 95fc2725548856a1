//! Alerts and heartbeats. [`kepler_backup::alert`] decides when a message is due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use kepler_api::{AlertInfo, DAY, Durability, Health, HealthStatus, NewAlert};
use kepler_backup::alert::{Alert, Announced, WATCHERS, Watch, message};
use kepler_base::clock::wall_clock;
use kepler_offsite::webhook;
use kepler_replication::Handles;
use kepler_types::level;
use kepler_types::time::Instant;
use tracing::{debug, info, warn};

use crate::cluster::Cluster;
use crate::keys::Keys;
use crate::names::Names;
use crate::records::Records;
use crate::{AdminError, ReadError, random};

const MAX_ALERTS: usize = 16;

const DEFAULT_AFTER_SECS: u64 = 600;

/// Health is checked twenty times within an alert's delay, and within these bounds.
const CHECK_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// How often a node looks for the first alert.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The cluster's alerts.
pub struct Alerts {
    pub(crate) handles: Handles,
    pub(crate) names: Arc<Names>,
    pub(crate) records: Records,
    pub(crate) keys: Arc<Keys>,
    pub(crate) cluster: Arc<Cluster>,
}

/// What this node has sent for one alert. It counts also if a full disk refuses the record.
#[derive(Clone, Copy, Default)]
struct Sent {
    announced: Announced,
    heartbeat: Option<Instant>,
}

impl Alerts {
    pub(crate) async fn add(
        &self,
        NewAlert { url, heartbeat, after_secs }: NewAlert,
    ) -> Result<AlertInfo, AdminError> {
        let invalid = |why: &str| AdminError::Invalid(why.to_owned());
        let server = webhook::server(&url)
            .ok_or_else(|| invalid("expected an http or https URL of up to 2,048 bytes"))?;
        let after_secs = after_secs.unwrap_or(DEFAULT_AFTER_SECS);
        if !(1..=30 * DAY.as_secs()).contains(&after_secs) {
            return Err(invalid("the delay of an alert must be from a second to 30 days"));
        }
        self.names.requires(level::BACKUPS).await?;
        let (url, others) = (url.trim().as_bytes(), self.list().await?);
        for other in &others {
            if self.keys.unseal(&other.sealed).await? == url {
                return Err(AdminError::Conflict(format!(
                    "the alert {} has this URL already",
                    other.info.id
                )));
            }
        }
        if others.len() >= MAX_ALERTS {
            return Err(AdminError::Conflict(format!("a cluster has at most {MAX_ALERTS} alerts")));
        }
        let info = AlertInfo { id: hex::encode(random::bytes::<4>()?), server, heartbeat, after_secs };
        self.records
            .put(
                &info.id,
                &Alert { info: info.clone(), sealed: self.keys.seal(url).await? },
                Durability::Quorum,
            )
            .await?;
        info!(alert = info.id, server = info.server, "added an alert");
        Ok(info)
    }

    pub(crate) async fn list(&self) -> Result<Vec<Alert>, ReadError> {
        self.names.catch_up().await?;
        self.local().await
    }

    pub(crate) async fn remove(&self, id: &String) -> Result<(), AdminError> {
        self.find(id).await?;
        self.records.delete::<Announced>(id).await?;
        Ok(self.records.delete::<Alert>(id).await?)
    }

    /// Sends a test message from this node.
    pub(crate) async fn test(&self, id: &String) -> Result<(), AdminError> {
        let (alert, text) = (
            self.find(id).await?,
            format!("This is a test of KeplerFS's alerts (sent by {}).", self.handles.me),
        );
        self.post(&alert, &text)
            .await
            .map_err(|error| AdminError::Target(format!("post to {}: {error:#}", alert.info.server)))
    }

    /// Watches health while there are alerts and it is this node's turn, until the node stops.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut watch, mut sent) = Default::default();
            let rounds = async {
                loop {
                    let pause = self.round(&mut watch, &mut sent).await.unwrap_or_else(|error| {
                        debug!(%error, "could not read the alerts; retrying later");
                        None
                    });
                    match pause {
                        Some(pause) => tokio::time::sleep(pause).await,
                        None => self.handles.store.activity().pause(LOOK_EVERY).await,
                    }
                }
            };
            self.handles.tasks.stop().run_until_cancelled(rounds).await;
        })
    }

    /// Returns the time until the next check, if this node watches.
    async fn round(
        &self,
        watch: &mut Watch,
        sent: &mut BTreeMap<String, Sent>,
    ) -> Result<Option<Duration>, ReadError> {
        let (alerts, me) = (self.local().await?, self.handles.me);
        let reachable =
            self.names.voters().into_iter().filter(|node| *node == me || self.names.is_reachable(node));
        let turn = reachable.take(WATCHERS).position(|node| node == me);
        let Some((turn, after_secs)) = turn.zip(alerts.iter().map(|alert| alert.info.after_secs).min())
        else {
            *watch = Watch::default();
            return Ok(None);
        };
        let health = self.cluster.health().await;
        watch.observe(self.handles.store.now(), health.status);
        let (watch, health, before) = (&*watch, &health, &*sent);
        let serving = alerts.into_iter().map(|alert| async move {
            let mut sent = before.get(&alert.info.id).copied().unwrap_or_default();
            if let Err(error) = self.serve(&alert, health, watch, turn, &mut sent).await {
                warn!(
                    alert = alert.info.id,
                    server = alert.info.server,
                    error = format!("{error:#}"),
                    "could not send or record an alert"
                );
            }
            (alert.info.id, sent)
        });
        *sent = join_all(serving).await.into_iter().collect();
        Ok(Some((Duration::from_secs(after_secs) / 20).clamp(CHECK_EVERY.0, CHECK_EVERY.1)))
    }

    async fn serve(
        &self,
        alert: &Alert,
        health: &Health,
        watch: &Watch,
        turn: usize,
        sent: &mut Sent,
    ) -> anyhow::Result<()> {
        let (id, after, now) =
            (&alert.info.id, Duration::from_secs(alert.info.after_secs), self.handles.store.now());
        if alert.info.heartbeat {
            if turn == 0
                && health.status == HealthStatus::Ok
                && sent.heartbeat.is_none_or(|at| now.since(at) >= after / 2)
            {
                self.post(alert, "KeplerFS is healthy.").await?;
                sent.heartbeat = Some(now);
            }
            return Ok(());
        }
        let recorded =
            self.records.get_local::<Announced>(id).await?.map(|stored| stored.value).unwrap_or_default();
        if let Some(announced) = watch.due(now, wall_clock(), after, turn, recorded.max(sent.announced)) {
            self.post(alert, &message(self.handles.me, health)).await?;
            info!(alert = id, status = ?health.status, "sent an alert");
            sent.announced = announced;
            // This needs no majority. A record that a concurrent one hides costs at most a second message.
            self.records.put(id, &announced, Durability::Fast).await?;
        }
        Ok(())
    }

    async fn post(&self, alert: &Alert, text: &str) -> anyhow::Result<()> {
        webhook::post(str::from_utf8(&self.keys.unseal(&alert.sealed).await?)?, text).await
    }

    async fn local(&self) -> Result<Vec<Alert>, ReadError> {
        Ok(self.records.scan().await?.records.into_iter().map(|stored| stored.value).collect())
    }

    /// The error does not repeat `id`, which may be a pasted URL.
    async fn find(&self, id: &String) -> Result<Alert, AdminError> {
        let missing =
            || AdminError::NotFound("no alert has this id: `kepler alert list` shows them".to_owned());
        Ok(self.records.get_local_first(id).await?.ok_or_else(missing)?.value)
    }
}
