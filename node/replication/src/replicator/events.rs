//! Reports repair to operators: health, events, metrics and log lines.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kepler_api as api;
use kepler_api::NodeHealth;
use kepler_base::telemetry::Metrics;
use kepler_chunks::replicator::Event;
use kepler_health::{NodeCondition, NodeReport};
use kepler_types::node_id::NodeId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::broadcast;
use tracing::{debug, info, warn};

use super::Driver;

/// The most events about single moved chunks per second.
const MOVED_A_SECOND: u32 = 10;

/// Deletions are batched into one event per interval.
const RELEASED_EVERY: Duration = Duration::from_secs(1);

/// The most entries of [`NodeHealth::waiting`].
const MAX_WAITING: usize = 16;

impl Driver {
    /// This node's health report.
    pub(super) async fn health(&self) -> NodeReport {
        let health = self.machine.health(self.handles.store.now());
        let usage = self.handles.store.space().usage().await;
        let usage = usage.inspect_err(|error| warn!(%error, "health lacks the disk usage")).ok();
        let chunks = usage.map_or(0, |usage| usage.chunks);
        // Stand-ins take a node's shards as soon as the largest chunk does not fit.
        let is_coded = health.redundancy.scheme().is_some();
        let refuses_shards = is_coded && self.worker.chunks.is_full().await;
        let at = self.handles.store.scrubber().scrubbed_at().await.ok().flatten();
        let scrub = api::ScrubStatus {
            at: at.map(|at| at.to_string()),
            checked: health.scrub.checked,
            bad: health.scrub.bad,
            running: health.scrub.running,
            progress: if chunks == 0 { 1.0 } else { (health.scrub.checked as f64 / chunks as f64).min(1.0) },
            paused: health.scrub.paused,
        };
        let room_left = usage.and_then(|usage| usage.room_left().or(refuses_shards.then(|| usage.room())));
        let for_disks = self.waiting_for_disks().await;
        // Many removals must not displace what the machine waits for.
        let room = MAX_WAITING.saturating_sub(health.waiting.len() + for_disks.iter().len());
        let disks = self.handles.store.disks();
        let condition = NodeCondition {
            fill: health.fill,
            is_repair_out_of_room: health.is_out_of_room,
            is_scanning_disk: disks.repair_wait().is_some() && !disks.has_outage(),
            leave_obstacle: self.why_leave_waits(),
            removal_obstacles: self.removal_obstacles(),
            ..NodeCondition::default()
        };
        let leave = condition.leave_obstacle.as_deref().map(api::Waiting::leave);
        let removals =
            condition.removal_obstacles.iter().map(|(id, cause)| api::Waiting::removal(*id, cause));
        let commands = leave.into_iter().chain(removals).take(room);
        let counts = health.counts(self.handles.me);
        let health = NodeHealth {
            scrub,
            room_left,
            is_at_capacity: (room_left.is_some() && usage.is_some_and(|usage| usage.is_capped))
                .then_some(true),
            other_bytes: usage
                .filter(|usage| room_left.is_some() && !usage.is_capped)
                .map(|usage| usage.capacity.saturating_sub(usage.free).saturating_sub(usage.bytes)),
            waiting: for_disks.into_iter().chain(commands).chain(health.waiting).collect(),
            is_recount_blocked: self.worker.is_recount_blocked.load(Ordering::Relaxed),
            ..counts
        };
        NodeReport { health, condition }
    }

    fn removal_obstacles(&self) -> BTreeMap<NodeId, String> {
        let status = self.handles.roster_status.borrow();
        let Some(pending) = status.removals() else { return BTreeMap::new() };
        pending.members.iter().take(MAX_WAITING).map(|member| (*member, pending.cause.clone())).collect()
    }

    /// Why a disk that is out of use holds up repair, if one does.
    async fn waiting_for_disks(&self) -> Option<api::Waiting> {
        let disks = self.handles.store.disks();
        let (what, wait) = match (disks.repair_wait(), disks.has_outage()) {
            (Some(wait), true) => ("a disk to return before its chunks are fetched", Some(wait)),
            (Some(_), false) => ("the scan of a disk that has returned", None),
            (None, true) if self.worker.chunks.is_full().await => {
                ("a disk to return or be replaced: the others have no room for repair", None)
            }
            (None, _) => return None,
        };
        Some(api::Waiting { what: what.into(), until_secs: wait.map(|wait| wait.as_secs()) })
    }
}

/// Turns the replicator's events into API events, metrics and log lines.
pub(super) struct EventPublisher {
    me: NodeId,
    events: broadcast::Sender<api::Event>,
    counts: Counts,
    /// Chunks and bytes sent since repair was last idle, by receiver.
    sent: BTreeMap<NodeId, (u64, u64)>,
    moved_events: (Instant, u32),
    released: (Instant, u64),
}

#[derive(Default)]
struct Counts {
    moved: Counter,
    moved_bytes: Counter,
    released: Counter,
    collected: Counter,
    collected_bytes: Counter,
    scrub_passes: Counter,
    scrub_bad: Counter,
    under_replicated: Gauge,
    single_copy: Gauge,
    missing: Gauge,
    surplus: Gauge,
    lacking_bytes: Gauge,
    copies_per_second: Gauge,
    seconds_left: Gauge,
    comparing: Gauge,
    breaker: Gauge,
    unconverted: Gauge,
    unconverted_bytes: Gauge,
    margin: Family<[(&'static str, String); 1], Gauge>,
}

impl EventPublisher {
    pub(super) fn new(me: NodeId, events: broadcast::Sender<api::Event>, metrics: &Metrics) -> Self {
        let counts = Counts::default();
        metrics.register(|registry| {
            let c = &counts;
            for (name, help, counter) in [
                ("healing_moved_chunks", "Chunks sent by repair and hand-off", &c.moved),
                ("healing_moved_bytes", "Bytes sent by repair and hand-off", &c.moved_bytes),
                (
                    "healing_released_chunks",
                    "Surplus copies deleted after all owners confirmed theirs",
                    &c.released,
                ),
                (
                    "healing_collected_chunks",
                    "Unreferenced chunks deleted by garbage collection",
                    &c.collected,
                ),
                ("healing_collected_bytes", "Their bytes", &c.collected_bytes),
                ("scrub_passes", "Completed scrub passes", &c.scrub_passes),
                ("scrub_bad_chunks", "Corrupt chunks found by scrubbing", &c.scrub_bad),
            ] {
                registry.register(name, help, counter.clone());
            }
            for (name, help, gauge) in [
                ("under_replicated_chunks", "Chunks that an owner lacks", &c.under_replicated),
                ("single_copy_chunks", "Chunks of which no other node has a copy", &c.single_copy),
                ("missing_chunks", "Chunks lost on this node and not yet refetched", &c.missing),
                ("surplus_chunks", "Copies that belong on other nodes", &c.surplus),
                ("lacking_bytes", "Bytes of the copies that owners lack", &c.lacking_bytes),
                ("repair_copies_per_second", "Missing copies created", &c.copies_per_second),
                (
                    "repair_seconds_left",
                    "Estimated time until repair is complete; -1 without progress",
                    &c.seconds_left,
                ),
                ("comparing", "Whether the count of missing chunks may be incomplete", &c.comparing),
                ("breaker", "Whether deletion is suspended because too many members are dead", &c.breaker),
                ("unconverted_pieces", "Copies and shards that are still to be converted", &c.unconverted),
                ("unconverted_bytes", "Their bytes", &c.unconverted_bytes),
            ] {
                registry.register(name, help, gauge.clone());
            }
            registry.register(
                "shard_margin",
                "Lost disks that the coded chunks surveyed here survive",
                c.margin.clone(),
            );
        });
        let long_ago = Instant::now();
        Self {
            me,
            events,
            counts,
            sent: BTreeMap::new(),
            moved_events: (long_ago, 0),
            released: (long_ago, 0),
        }
    }

    pub(super) fn publish(&mut self, event: Event, under_replicated: u64) {
        match event {
            Event::RepairStarted { node } => {
                info!(peer = %node, chunks = under_replicated, "repair begins");
                self.send(api::Event::RepairStarted { node, chunks: under_replicated });
            }
            Event::Moved { chunk, to, bytes } => {
                self.counts.moved.inc();
                self.counts.moved_bytes.inc_by(bytes);
                let sum = self.sent.entry(to).or_default();
                *sum = (sum.0 + 1, sum.1 + bytes);
                debug!(chunk = %chunk, peer = %to, bytes, "moved");
                if self.moved_events.0.elapsed() >= Duration::from_secs(1) {
                    self.moved_events = (Instant::now(), 0);
                }
                if self.moved_events.1 < MOVED_A_SECOND {
                    self.moved_events.1 += 1;
                    self.send(api::Event::Moved { cid: chunk, from: self.me, to, bytes });
                }
            }
            Event::Repaired { chunks, bytes } => {
                info!(chunks, bytes, "repair is complete");
                for (node, (chunks, bytes)) in std::mem::take(&mut self.sent) {
                    self.send(api::Event::Repaired { node, chunks, bytes });
                }
            }
            Event::Released { chunk, bytes } => {
                debug!(chunk = %chunk, bytes, "released");
                self.counts.released.inc();
                self.released.1 += 1;
                self.flush_released();
            }
            Event::Collected { chunks, bytes } => {
                info!(chunks, bytes, "collected");
                self.counts.collected.inc_by(chunks);
                self.counts.collected_bytes.inc_by(bytes);
                self.send(api::Event::Collected { chunks, bytes });
            }
            Event::Scrubbed { checked, bad } => {
                info!(checked, bad, "scrubbed");
                self.counts.scrub_passes.inc();
                self.counts.scrub_bad.inc_by(bad);
                self.send(api::Event::Scrubbed { checked, bad });
            }
            Event::ScrubIncomplete { checked, bad, untried } => {
                warn!(
                    checked,
                    bad,
                    untried,
                    "the scrub is incomplete: a disk was stalled, or the node lacked file descriptors or memory. The next \
                     pass reads the untried chunks; `kepler scrub` starts it now"
                );
                self.counts.scrub_bad.inc_by(bad);
            }
            Event::Leaving { left } => {
                self.send(api::Event::Leaving { node: self.me, left_chunks: left });
            }
            Event::Drained => {
                info!("all chunks are replicated on other nodes");
                self.send(api::Event::Leaving { node: self.me, left_chunks: 0 });
            }
        }
    }

    /// Updates the gauges, and publishes the batched deletions.
    pub(super) fn measure(&mut self, health: &NodeHealth) {
        let gauge = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let repair = health.repair.unwrap_or_default();
        let left = health.repair.map_or(Some(0), |repair| repair.secs_left(health.under_replicated));
        self.counts.under_replicated.set(gauge(health.under_replicated));
        self.counts.single_copy.set(gauge(health.single_copy));
        self.counts.missing.set(gauge(health.missing));
        self.counts.surplus.set(gauge(health.surplus));
        self.counts.lacking_bytes.set(gauge(repair.lacking_bytes));
        self.counts.copies_per_second.set(gauge(repair.copies_per_second));
        self.counts.seconds_left.set(left.map_or(-1, gauge));
        self.counts.comparing.set(i64::from(health.comparing));
        self.counts.breaker.set(i64::from(health.breaker));
        self.counts.unconverted.set(gauge(health.unconverted.unwrap_or(0)));
        self.counts.unconverted_bytes.set(gauge(health.unconverted_bytes.unwrap_or(0)));
        self.counts.margin.clear();
        if let Some(report) = health.margin.as_ref().filter(|_| !health.comparing)
            && let Some(margin) = report.of_shards()
        {
            self.counts.margin.get_or_create(&[("redundancy", report.redundancy.to_string())]).set(margin);
        }
        self.flush_released();
    }

    fn flush_released(&mut self) {
        if self.released.1 > 0 && self.released.0.elapsed() >= RELEASED_EVERY {
            let chunks = self.released.1;
            self.released = (Instant::now(), 0);
            info!(chunks, "deleted surplus copies after all owners confirmed theirs");
            self.send(api::Event::Released { chunks });
        }
    }

    fn send(&self, event: api::Event) {
        // An error only means that there is no subscriber.
        let _ = self.events.send(event);
    }
}
