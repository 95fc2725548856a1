//! The worker that checks health, and sends the messages that [`kepler_alerts`] schedules.
//!
//! It keeps each alert's URL and notices in memory, so that it can still announce that the catalog has become unreadable.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::FutureExt as _;
use futures::future::select_all;
use kepler_alerts::records::{Alert, AnnouncedStatus, Notice};
use kepler_alerts::{Check, Message, Occasion, WATCHERS, Watcher, check_period};
use kepler_api::{AlertInfo, Durability, MassDeletion, ProblemKind, SummaryReport};
use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_health::SelfDoubt;
use kepler_offsite::webhook;
use kepler_offsite::webhook::DeliveryFailure;
use kepler_types::node_id::NodeId;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::{Alerts, deliver, with_address};
use crate::random;

/// How often a node that does not watch looks for a reason to begin.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The alerts that this node watches for, by id.
struct Watch {
    alerts: Arc<Alerts>,
    watched: BTreeMap<String, WatchedAlert>,
    doubt: SelfDoubt,
    deletions: Vec<MassDeletion>,
}

struct WatchedAlert {
    info: AlertInfo,
    url: String,
    watcher: Watcher,
    /// Whether an [`AnnouncedStatus`] is stored.
    has_status: bool,
    /// Whether a message has got through since the last step.
    has_got_through: bool,
    /// The message that is being sent. It has a task of its own, so that a silent receiver delays no other alert.
    delivery: Option<AbortOnDropHandle<Result<Message, DeliveryFailure>>>,
}

impl Alerts {
    /// The worker that sends alerts and heartbeats.
    pub fn worker(self: Arc<Self>) -> impl Worker {
        Watch { alerts: self, watched: BTreeMap::new(), doubt: SelfDoubt::default(), deletions: Vec::new() }
    }

    /// The members that watch health. Unfit ones come last: they can still report that none is working.
    fn watchers(&self) -> Vec<NodeId> {
        let can_watch = |node: &NodeId| *node == self.handles.me || self.names.is_reachable(node);
        let mut watchers = Vec::from_iter(self.names.voters().into_iter().filter(can_watch));
        watchers.sort_by_key(|node| !self.names.is_working(node));
        watchers.truncate(WATCHERS);
        watchers
    }
}

impl Worker for Watch {
    fn spec(&self) -> Spec {
        Spec::new("alerts", "announces problems and sends heartbeats")
    }

    async fn step(&mut self) -> Result<Step> {
        let watchers = self.alerts.watchers();
        if !watchers.contains(&self.alerts.handles.me) {
            self.watched.clear();
            self.report_failures();
            return Ok(Step::Skipped);
        }
        let read = self.read().await.context("read the alerts");
        let served = self.serve(&watchers).await;
        self.report_failures();
        read.and(served).map(|()| Step::Idle)
    }

    async fn wait(&mut self) {
        match self.watched.values().map(|watched| check_period(&watched.info)).min() {
            Some(period) => {
                let deliveries =
                    self.watched.values_mut().map(|watched| watched.finish_delivery(&self.alerts).boxed());
                // The next step records a delivered message, before another watcher repeats it.
                let _ = tokio::time::timeout(period, select_all(deliveries)).await;
            }
            None => self.alerts.handles.store.activity().pause(LOOK_EVERY).await,
        }
    }
}

impl Watch {
    /// Follows the records in this node's catalog.
    async fn read(&mut self) -> Result<()> {
        let stored = self.alerts.local().await?;
        let mut result = if stored.is_empty() { Ok(()) } else { self.read_deletions().await };
        let Self { alerts, watched, deletions, .. } = self;
        watched.retain(|id, _| stored.iter().any(|alert| alert.info.id == *id));
        // One alert that cannot be read does not keep the others from being sent.
        for alert in stored {
            let id = &alert.info.id;
            let read = async {
                let notices = alerts.notices(id).await?;
                let status = alerts.records.get_local::<AnnouncedStatus>(id).await?;
                let watched = match watched.entry(id.clone()) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => entry.insert(WatchedAlert::new(alerts, &alert).await?),
                };
                watched.has_status = status.is_some();
                watched.watcher.handle_records(notices, status.is_some_and(|status| status.value.is_open()));
                watched.watcher.handle_deletions(deletions);
                anyhow::Ok(())
            };
            result = result.and(read.await);
        }
        result
    }

    async fn read_deletions(&mut self) -> Result<()> {
        let listed = self.alerts.mass_deletions.list(|_, _| true).await?;
        if listed != self.deletions {
            // A node that was away may have got a deletion before its notice. Without a majority it announces it anyway.
            self.alerts.names.sync().await.ok();
            self.deletions = listed;
        }
        Ok(())
    }

    async fn serve(&mut self, watchers: &[NodeId]) -> Result<()> {
        if self.watched.is_empty() {
            return Ok(());
        }
        let alerts = &*self.alerts;
        let health = alerts.cluster.health().await;
        let SummaryReport { summary, health, .. } = &alerts.cluster.summarize(health, true).await;
        for watched in self.watched.values_mut() {
            watched.finish_delivery(alerts).now_or_never();
        }
        let check = Check { now: alerts.handles.store.now(), wall: wall_clock(), health, summary, watchers };
        let view = alerts.handles.view.borrow().clone();
        if !self.doubt.withholds(check.now, health, &view) {
            for watched in self.watched.values_mut() {
                watched.start_delivery(check, alerts);
            }
        }

        let has = |kind: ProblemKind| health.problems.iter().any(|problem| problem.kind == kind);
        // A deletion needs a majority, and one node is enough for it.
        let tidies = !has(ProblemKind::NO_MAJORITY) && watchers.first() == Some(&alerts.handles.me);
        let mut recorded = Ok(());
        for watched in self.watched.values_mut() {
            recorded = recorded.and(watched.record(alerts, tidies).await);
        }
        // Health names these causes already, and the notices wait in memory.
        if has(ProblemKind::FULL) || has(ProblemKind::NOT_READY) || has(ProblemKind::NO_MAJORITY) {
            return Ok(());
        }
        recorded.context("record what was announced")
    }

    /// Makes a failing receiver a problem in this node's health.
    fn report_failures(&self) {
        let now = self.alerts.handles.store.now();
        let failing = self.watched.values().filter_map(|watched| watched.watcher.failure(now));
        *self.alerts.responder.failing_alerts.lock() = failing.collect();
    }
}

impl WatchedAlert {
    async fn new(alerts: &Alerts, alert: &Alert) -> Result<Self> {
        let seed = u64::from_le_bytes(random::bytes()?);
        Ok(Self {
            info: alert.info.clone(),
            url: alerts.url(alert).await?,
            watcher: Watcher::new(alerts.handles.me, alert.info.clone(), alerts.handles.store.now(), seed),
            has_status: false,
            has_got_through: false,
            delivery: None,
        })
    }

    /// Begins to send the message that is due. The watcher gets no check until it knows the outcome.
    fn start_delivery(&mut self, check: Check<'_>, alerts: &Alerts) {
        if let Some(roster) = alerts.roster() {
            self.watcher.handle_roster(check.now, check.wall, roster);
        }
        if self.delivery.is_some() {
            return;
        }
        let Some(message) = self.watcher.handle_check(check) else { return };
        let occasion = match message.occasion {
            Occasion::Heartbeat => webhook::Occasion::Heartbeat,
            Occasion::News(status) => webhook::Occasion::News(status),
        };
        let url = self.url.clone();
        let mut text = with_address(&message.text, &alerts.address.info());
        if let Some(path) = &message.guide {
            text = format!("{text}\n{}", alerts.address.guide_line(path));
        }
        let task = tokio::spawn(async move {
            deliver(&url, &message.subject, webhook::Message { text: &text, occasion }).await?;
            Ok(message)
        });
        self.delivery = Some(AbortOnDropHandle::new(task));
    }

    /// Waits until a delivery ends, and tells the watcher its outcome. It may be dropped at any moment.
    async fn finish_delivery(&mut self, alerts: &Alerts) {
        let Some(delivery) = &mut self.delivery else { return std::future::pending().await };
        let sent = match delivery.await {
            Ok(sent) => sent,
            Err(panic) => Err(DeliveryFailure { reason: panic.to_string(), retry_after: None }),
        };
        self.delivery = None;
        let now = alerts.handles.store.now();
        match sent {
            Ok(message) => {
                if let Occasion::News(status) = message.occasion {
                    info!(alert = self.info.id, ?status, "sent an alert");
                }
                self.has_got_through = true;
                self.watcher.handle_delivered(now, message);
            }
            Err(failure) => {
                warn!(
                    alert = self.info.id,
                    server = self.info.server,
                    error = failure.reason,
                    "could not send an alert"
                );
                self.watcher.handle_undelivered(now, failure.reason, failure.retry_after);
            }
        }
    }

    async fn record(&mut self, alerts: &Alerts, tidies: bool) -> Result<()> {
        let id = &self.info.id;
        for notice in self.watcher.unsaved() {
            // This needs no majority.
            alerts.records.put(&Notice::key(id, notice.id), notice, Durability::Fast).await?;
        }
        if self.has_got_through {
            alerts.clear_failed_test(id).await?;
            self.has_got_through = false;
        }
        if !tidies {
            return Ok(());
        }
        for notice in self.watcher.garbage(wall_clock()) {
            alerts.records.delete::<Notice>(&Notice::key(id, notice)).await?;
        }
        if self.has_status && self.watcher.has_delivered() {
            alerts.records.delete::<AnnouncedStatus>(id).await?;
        }
        Ok(())
    }
}
