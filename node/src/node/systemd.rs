//! Reports the node's state to systemd (`Type=notify`).
//!
//! The node counts as started once it listens, not once it is ready. Readiness needs a majority of the
//! members, and systemd would otherwise kill the first node to boot after a power cut for starting too
//! slowly. What the node is waiting for appears in `systemctl status` instead.

use std::sync::Arc;
use std::time::Duration;

use kepler_service::Cluster;
use kepler_store::Activity;
use sd_notify::NotifyState;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// How often the status line is brought up to date.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Reports the start, each change of readiness, and `stop`. Sends nothing without `NOTIFY_SOCKET`.
pub(super) async fn report(cluster: Arc<Cluster>, activity: Activity, stop: CancellationToken) {
    notify(&[NotifyState::Ready]);
    let mut reported = String::new();
    while !stop.is_cancelled() {
        let status = cluster.readiness().map_or_else(|why| format!("not ready: {why}"), |()| "ready".into());
        if status != reported {
            notify(&[NotifyState::Status(&status)]);
            reported = status;
        }
        stop.run_until_cancelled(activity.pause(REPORT_EVERY)).await;
    }
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

fn notify(state: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(state) {
        warn!(%error, "cannot notify systemd");
    }
}
