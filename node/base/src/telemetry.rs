//! Logs and metrics: how the node tells what it does.
//!
//! [`init_logging`] sets tracing up once a process. [`Metrics`] holds one Prometheus registry that
//! every part shares: the families below belong to the parts named by their struct, and a part with
//! families of its own adds them by [`Metrics::register`]. Metrics are counters and gauges in
//! memory; nothing here blocks, reads a clock or decides anything.

mod logs;

use std::collections::BTreeMap;

use kepler_types::view::State;
use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry};

pub use self::logs::{LogFormat, check_filter, close_logs, init_logging};

/// Everything the node counts, in one registry. Names begin with `kepler_`.
#[derive(Debug)]
pub struct Metrics {
    registry: Mutex<Registry>,
    /// The gateway.
    pub http: HttpMetrics,
    /// The replication queue.
    pub queue: QueueMetrics,
    /// Chunks between members.
    pub transfers: TransferMetrics,
    /// Members and the roster.
    pub membership: MembershipMetrics,
    /// The data directory.
    pub disk: DiskMetrics,
    /// Past versions.
    pub history: HistoryMetrics,
}

impl Metrics {
    /// All families at zero.
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("kepler");
        let build: Family<[(&str, &str); 1], Gauge> =
            zero(&mut registry, "build_info", "1, with the version of this node");
        build.get_or_create(&[("version", kepler_build_info::VERSION)]).set(1);
        Self {
            http: HttpMetrics::new(&mut registry),
            queue: QueueMetrics::new(&mut registry),
            transfers: TransferMetrics::new(&mut registry),
            membership: MembershipMetrics::new(&mut registry),
            disk: DiskMetrics::new(&mut registry),
            history: HistoryMetrics::new(&mut registry),
            registry: Mutex::new(registry),
        }
    }

    /// Adds a part's own families. Names must not be taken.
    pub fn register<T>(&self, add: impl FnOnce(&mut Registry) -> T) -> T {
        add(&mut self.registry.lock())
    }

    /// Everything in the OpenMetrics text format, which Prometheus scrapes.
    pub fn encode(&self) -> String {
        let mut out = String::new();
        text::encode(&mut out, &self.registry.lock()).expect("writing to a String does not fail");
        out
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

fn register<M: Metric + Clone>(registry: &mut Registry, name: &str, help: &str, metric: M) -> M {
    registry.register(name, help, metric.clone());
    metric
}

/// Adds a metric that begins at zero.
fn zero<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    register(registry, name, help, M::default())
}

/// From half a millisecond to a minute.
fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.0005, 2.0, 18))
}

/// A request by what it asked for and how it was answered; few values each, whatever clients send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RequestLabels {
    /// `GET`, `PUT` …, or `OTHER`.
    pub method: &'static str,
    /// The route's pattern, or the name of an S3 operation.
    pub route: &'static str,
    /// `2xx` to `5xx`.
    pub status: &'static str,
}

/// A route's pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RouteLabels {
    /// The route's pattern.
    pub route: &'static str,
}

#[derive(Clone, Debug)]
pub struct HttpMetrics {
    pub requests: Family<RequestLabels, Counter>,
    /// Seconds from a request's head to the end of its answer's head.
    pub seconds: Family<RouteLabels, Histogram, fn() -> Histogram>,
    pub bytes_in: Counter,
    /// Body bytes sent.
    pub bytes_out: Counter,
    /// Those of files and chunks among them.
    pub content_out: Counter,
    /// Requests under way, answer's body included.
    pub in_flight: Gauge,
    pub connections: Gauge,
    /// Connections refused at the cap.
    pub connections_refused: Counter,
}

impl HttpMetrics {
    fn new(registry: &mut Registry) -> Self {
        let by_route = Family::new_with_constructor(seconds as fn() -> Histogram);
        let head = "Latency from request headers to response headers";
        let content = "Bytes of files and chunks sent to clients";
        let refused = "HTTP connections refused at the connection cap";
        Self {
            requests: zero(registry, "http_requests", "HTTP requests answered"),
            seconds: register(registry, "http_request_duration_seconds", head, by_route),
            bytes_in: zero(registry, "http_received_bytes", "Body bytes received from clients"),
            bytes_out: zero(registry, "http_sent_bytes", "Body bytes sent to clients"),
            content_out: zero(registry, "http_sent_content_bytes", content),
            in_flight: zero(registry, "http_requests_in_flight", "HTTP requests in progress"),
            connections: zero(registry, "http_connections", "HTTP connections open"),
            connections_refused: zero(registry, "http_connections_refused", refused),
        }
    }
}

#[derive(Clone, Debug)]
pub struct QueueMetrics {
    /// Rows waiting.
    pub depth: Gauge,
    /// Seconds that the oldest row has waited.
    pub oldest_seconds: Gauge,
    /// Rows delivered.
    pub delivered: Counter,
    pub failed: Counter,
}

impl QueueMetrics {
    fn new(registry: &mut Registry) -> Self {
        Self {
            depth: zero(registry, "queue_depth", "Copies queued for other nodes"),
            oldest_seconds: zero(registry, "queue_oldest_seconds", "Age of the oldest queued copy"),
            delivered: zero(registry, "queue_delivered", "Queued copies delivered"),
            failed: zero(registry, "queue_failed_attempts", "Deliveries that failed"),
        }
    }

    /// Sets what waits.
    pub fn set(&self, depth: u64, oldest_secs: Option<u64>) {
        self.depth.set(gauge(depth));
        self.oldest_seconds.set(gauge(oldest_secs.unwrap_or(0)));
    }
}

/// Which way bytes went, as seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Direction {
    In,
    Out,
}

/// Why a chunk moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Purpose {
    /// A client waits for it.
    Client,
    /// Hand-off, repair, rebalance.
    Background,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TransferLabels {
    pub direction: Direction,
    pub purpose: Purpose,
}

#[derive(Clone, Debug)]
pub struct TransferMetrics {
    /// Chunks moved.
    pub chunks: Family<TransferLabels, Counter>,
    pub bytes: Family<TransferLabels, Counter>,
    pub failed: Family<TransferLabels, Counter>,
    pub in_flight: Gauge,
    /// Seconds a chunk took.
    pub seconds: Histogram,
    /// 1 for what the last connection negotiated.
    pub cipher: Family<CipherLabels, Gauge>,
    /// For each connected member: 1 if the connection is relayed, 0 if it is direct.
    pub relayed: Family<PathLabels, Gauge>,
}

/// The member at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct PathLabels {
    /// Its node id.
    pub peer: String,
}

/// What encrypts the connections between members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CipherLabels {
    /// Such as `TLS13_AES_128_GCM_SHA256`.
    pub suite: String,
}

impl TransferMetrics {
    fn new(registry: &mut Registry) -> Self {
        Self {
            cipher: zero(registry, "transfer_cipher", "Cipher suite of the latest connection"),
            relayed: zero(
                registry,
                "link_relayed",
                "1 if the connection to a member is relayed, 0 if direct",
            ),
            chunks: zero(registry, "transfer_chunks", "Chunks moved between members"),
            bytes: zero(registry, "transfer_bytes", "Chunk bytes moved between members"),
            failed: zero(registry, "transfer_failures", "Transfers between members that failed"),
            in_flight: zero(registry, "transfers_in_flight", "Transfers between members in progress"),
            seconds: register(
                registry,
                "transfer_duration_seconds",
                "Latency of a chunk transfer",
                seconds(),
            ),
        }
    }

    /// Counts a chunk that moved.
    pub fn moved(&self, direction: Direction, purpose: Purpose, bytes: u64, seconds: f64) {
        let labels = TransferLabels { direction, purpose };
        self.chunks.get_or_create(&labels).inc();
        self.bytes.get_or_create(&labels).inc_by(bytes);
        self.seconds.observe(seconds);
    }

    pub fn failed(&self, direction: Direction, purpose: Purpose) {
        self.failed.get_or_create(&TransferLabels { direction, purpose }).inc();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct StateLabels {
    /// `alive`, `suspect` …
    pub state: &'static str,
}

#[derive(Clone, Debug)]
pub struct MembershipMetrics {
    /// Members by state, this node included.
    pub members: Family<StateLabels, Gauge>,
    /// The roster's number.
    pub roster: Gauge,
    /// 1 while this node is ready, else 0.
    pub ready: Gauge,
    /// Datagrams received and dropped for want of a valid seal or form.
    pub datagrams_dropped: Counter,
}

impl MembershipMetrics {
    fn new(registry: &mut Registry) -> Self {
        Self {
            members: zero(registry, "members", "Members by state"),
            roster: zero(registry, "roster_number", "Number of the current roster"),
            ready: zero(registry, "ready", "Whether this node is ready"),
            datagrams_dropped: zero(registry, "gossip_dropped", "Datagrams dropped as invalid"),
        }
    }

    /// Sets how many members are in each state; a state without members is set to 0.
    pub fn set_members(&self, counts: BTreeMap<State, u64>) {
        for (member, state) in [
            (State::Joining, "joining"),
            (State::Alive, "alive"),
            (State::Suspect, "suspect"),
            (State::Dead, "dead"),
            (State::Leaving, "leaving"),
            (State::Left, "left"),
        ] {
            let count = counts.get(&member).copied().unwrap_or(0);
            self.members.get_or_create(&StateLabels { state }).set(gauge(count));
        }
    }
}

#[derive(Clone, Debug)]
pub struct DiskMetrics {
    /// Chunks stored.
    pub chunks: Gauge,
    pub bytes: Gauge,
    pub free_bytes: Gauge,
    /// Chunks that failed their hash and were set aside.
    pub quarantined: Counter,
    /// Chunks that the disk failed to read. They stay until they are replaced.
    pub unreadable: Counter,
}

impl DiskMetrics {
    fn new(registry: &mut Registry) -> Self {
        Self {
            chunks: zero(registry, "disk_chunks", "Chunks stored here"),
            bytes: zero(registry, "disk_used_bytes", "Bytes of chunks stored here"),
            free_bytes: zero(registry, "disk_free_bytes", "Bytes free on the disks"),
            quarantined: zero(registry, "disk_quarantined", "Chunks that failed their hash"),
            unreadable: zero(registry, "disk_unreadable", "Chunks with a read error"),
        }
    }

    /// Sets what is stored.
    pub fn set(&self, chunks: u64, bytes: u64, free: u64) {
        self.chunks.set(gauge(chunks));
        self.bytes.set(gauge(bytes));
        self.free_bytes.set(gauge(free));
    }
}

/// History apart from live data. The gauges describe the whole cluster, the counters this node's sweeps.
#[derive(Clone, Debug)]
pub struct HistoryMetrics {
    versions: Gauge,
    bytes: Gauge,
    reach_seconds: Gauge,
    /// Past versions that were thinned out or reached their policy's age.
    pub expired: Counter,
    /// Past versions that were ended early for lack of space.
    pub evicted: Counter,
    pub failed_sweeps: Counter,
    /// Due times, sums and rows of the trash that a check found wrong.
    pub corrections: Counter,
}

impl HistoryMetrics {
    fn new(registry: &mut Registry) -> Self {
        Self {
            versions: zero(registry, "history_versions", "Past versions in the cluster"),
            bytes: zero(registry, "history_bytes", "Sum of the sizes of past versions in the cluster"),
            reach_seconds: zero(registry, "history_reach_seconds", "How far back the store can be restored"),
            expired: zero(registry, "history_expired", "Past versions that this node ended by their policy"),
            evicted: zero(
                registry,
                "history_evicted",
                "Past versions that this node ended for lack of space",
            ),
            failed_sweeps: zero(registry, "history_failed_sweeps", "Passes of the history sweep that failed"),
            corrections: zero(
                registry,
                "history_corrections",
                "Errors that a check found in the indexes of history",
            ),
        }
    }

    /// Sets how much history there is.
    pub fn set(&self, versions: u64, bytes: u64, reach_seconds: u64) {
        self.versions.set(gauge(versions));
        self.bytes.set(gauge(bytes));
        self.reach_seconds.set(gauge(reach_seconds));
    }
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_finds_its_families_in_one_registry() {
        let metrics = Metrics::new();
        metrics.queue.set(3, Some(9));
        metrics.transfers.moved(Direction::Out, Purpose::Client, 10, 0.1);
        metrics.membership.set_members([(State::Alive, 2), (State::Dead, 1)].into());
        metrics.disk.set(1, 2, u64::MAX);
        let own: Counter = metrics.register(|registry| {
            let own = Counter::default();
            registry.register("own", "A part's own", own.clone());
            own
        });
        own.inc();
        let text = metrics.encode();
        for line in [
            "kepler_queue_depth 3",
            "kepler_queue_oldest_seconds 9",
            "kepler_transfer_bytes_total{direction=\"Out\",purpose=\"Client\"} 10",
            "kepler_members{state=\"alive\"} 2",
            "kepler_members{state=\"suspect\"} 0",
            "kepler_disk_free_bytes 9223372036854775807",
            "kepler_own_total 1",
            "# EOF",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is missing in:\n{text}");
        }
    }
}
