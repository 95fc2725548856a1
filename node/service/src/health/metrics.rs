//! The metrics of health and quotas. They are gathered for a scrape, so a cluster without a monitor does no work for them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::future::BoxFuture;
use kepler_api::HealthStatus;
use kepler_store::Store;
use kepler_types::quota::Quota;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::cluster::Cluster;

/// How long a scrape waits. That is longer than health waits for a silent member, and half of Prometheus's default timeout.
const GATHERED_WITHIN: Duration = Duration::from_secs(5);

/// How long a verdict serves further scrapes.
const VERDICT_KEPT: Duration = Duration::from_secs(5);

/// The most quotas that are reported. The fullest come first.
const MAX_QUOTAS: usize = 1_000;

type Gauges = Family<[(&'static str, String); 1], Gauge<u64, AtomicU64>>;

pub(crate) struct ClusterMetrics {
    cluster: Arc<Cluster>,
    store: Store,
    /// Locked during a check, so that concurrent scrapes share one.
    verdict: Mutex<Option<(Instant, HealthStatus)>>,
}

impl ClusterMetrics {
    pub fn new(cluster: Arc<Cluster>, store: Store) -> Self {
        Self { cluster, store, verdict: Mutex::default() }
    }

    /// The metrics in the OpenMetrics format, without its final line. One that cannot be gathered in time has no samples.
    pub fn encode(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            let (verdict, quotas) = tokio::join!(
                timeout(GATHERED_WITHIN, self.verdict()),
                timeout(GATHERED_WITHIN, self.quotas())
            );
            encode(verdict.ok(), quotas.unwrap_or_default())
        })
    }

    async fn verdict(&self) -> HealthStatus {
        let mut last = self.verdict.lock().await;
        if let Some((at, status)) = *last
            && at.elapsed() < VERDICT_KEPT
        {
            return status;
        }
        let status = self.cluster.health_now().await.status;
        *last = Some((Instant::now(), status));
        status
    }

    async fn quotas(&self) -> Vec<Quota> {
        let quotas = self.store.quotas().all().await;
        quotas.inspect_err(|error| warn!(%error, "the metrics lack the quotas")).unwrap_or_default()
    }
}

fn encode(verdict: Option<HealthStatus>, mut quotas: Vec<Quota>) -> String {
    let mut registry = Registry::with_prefix("kepler");
    let mut register = |name, help| {
        let gauges = Gauges::default();
        registry.register(name, help, gauges.clone());
        gauges
    };
    let health = register("health", "1 for the health of the cluster, 0 for the other states");
    let limits = register("quota_limit_bytes", "The quota of a folder");
    let used = register("quota_used_bytes", "Bytes that count against the quota of a folder");
    if let Some(verdict) = verdict {
        for (status, word) in [
            (HealthStatus::Ok, "ok"),
            (HealthStatus::Degraded, "degraded"),
            (HealthStatus::AtRisk, "at-risk"),
            (HealthStatus::Unavailable, "unavailable"),
        ] {
            health.get_or_create(&[("status", word.to_owned())]).set(u64::from(status == verdict));
        }
    }
    let fullness = |quota: &Quota| quota.used as f64 / quota.bytes.max(1) as f64;
    quotas.sort_by(|one, other| fullness(other).total_cmp(&fullness(one)));
    for quota in quotas.iter().take(MAX_QUOTAS) {
        let labels = [("folder", quota.folder.to_string())];
        limits.get_or_create(&labels).set(quota.bytes);
        used.get_or_create(&labels).set(quota.used);
    }
    let mut text = String::new();
    encode_registry(&mut text, &registry).expect("writing to a String does not fail");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fullest_quotas_are_reported() {
        let quota = |used: u64| Quota {
            folder: format!("{used}/").parse().unwrap(),
            bytes: u64::MAX,
            used,
            history: 0,
            protected_history: 0,
        };
        let text = encode(None, (0..=MAX_QUOTAS as u64).map(quota).collect());
        assert_eq!(text.matches("kepler_quota_used_bytes{").count(), MAX_QUOTAS);
        assert!(!text.contains("folder=\"0/\"") && !text.contains("kepler_health{"));
    }
}
