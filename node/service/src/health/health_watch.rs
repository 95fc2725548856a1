//! Sends an event to subscribed clients when the cluster's health changes.

use std::sync::Arc;
use std::time::Duration;

use kepler_api::{Event, HealthStatus};
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;

use crate::cluster::Cluster;

/// How often health is checked while a client follows events.
const WATCH_EVERY: Duration = Duration::from_secs(5);

/// The pause is at least this long for each member, so that the rate of questions does not grow with the cluster.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(100);

/// Subscribers to events that are not clients: the record of the last hour.
const RECORDERS: usize = 1;

/// Checks health only while a client follows events.
pub(crate) struct HealthWatch {
    handles: Handles,
    cluster: Arc<Cluster>,
    last: Option<HealthStatus>,
}

impl HealthWatch {
    pub fn new(handles: &Handles, cluster: Arc<Cluster>) -> Self {
        Self { handles: handles.clone(), cluster, last: None }
    }
}

impl Worker for HealthWatch {
    fn spec(&self) -> Spec {
        Spec::new("health-events", "sends an event when health changes").wait_first()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        if self.handles.events.receiver_count() <= RECORDERS {
            self.last = None;
            return Ok(Step::Idle);
        }
        let status = self.cluster.health().await.status;
        if self.last.replace(status).is_some_and(|last| last != status) {
            let _ = self.handles.events.send(Event::Health { status });
        }
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        let members = self.handles.view.borrow().members().count();
        tokio::time::sleep(WATCH_EVERY.max(PAUSE_PER_MEMBER * members as u32)).await;
    }
}
