//! The measured link to each peer, shared by all transfers.
//!
//! [`kepler_types::link`] decides. Here transfers report their progress ([`Flow`]), wait for the window ([`Ticket`]), and
//! are ended when they stall.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kepler_base::throttle::Throttle;
use kepler_chunks::forwarding::ForwardingState;
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::SMALL_BYTES;
use kepler_types::fitness::{Patience, Speed};
use kepler_types::link;
use kepler_types::link::{Direction, MIN_WINDOW, Uplink};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Bytes that a stream accepts before the peer has read any. They count as sent only when the transfer is complete.
const BUFFERED_BYTES: u64 = 256 << 10;

/// How often a chunk that waits for the window looks whether the window has grown.
const WINDOW_CHECK: Duration = Duration::from_millis(50);

/// A link that has moved nothing for this long has no say in how many chunks a request keeps in flight.
const IN_USE: Duration = Duration::from_secs(10);

/// The most chunks that one upload or download keeps in flight.
const MAX_DEPTH: u64 = 12;

/// A download may ask ahead for what its links deliver in this time, so that one busy holder leaves no other idle.
const HOLDER_DELAY: Duration = Duration::from_millis(250);

pub struct Links {
    peers: Mutex<BTreeMap<NodeId, Link>>,
    forwarding: Mutex<ForwardingState>,
    own_speed: Mutex<Speed>,
    patience: Mutex<Patience>,
    shared: Arc<SharedUplink>,
}

struct SharedUplink {
    origin: tokio::time::Instant,
    uplink: Mutex<Uplink>,
    /// Holds background traffic on distant links to its share of the uplink.
    pacer: Throttle,
}

impl SharedUplink {
    fn now(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }
}

impl Default for Links {
    fn default() -> Self {
        let origin = tokio::time::Instant::now();
        let pacer = Throttle::new(0);
        Self {
            peers: Mutex::default(),
            forwarding: Mutex::default(),
            own_speed: Mutex::default(),
            patience: Mutex::default(),
            shared: Arc::new(SharedUplink { origin, uplink: Mutex::default(), pacer }),
        }
    }
}

impl Links {
    /// The time by which links are measured.
    pub fn now(&self) -> Instant {
        self.shared.now()
    }

    pub fn to(&self, peer: NodeId) -> Link {
        let new = || {
            let (state, queues, freed) = Default::default();
            Link(Arc::new(Inner { state, queues, freed, shared: self.shared.clone() }))
        };
        self.peers.lock().entry(peer).or_insert_with(new).clone()
    }

    /// What is known of each link now.
    pub fn all(&self) -> BTreeMap<NodeId, link::Link> {
        self.peers.lock().iter().map(|(peer, link)| (*peer, link.measured())).collect()
    }

    /// Between which peers chunks are forwarded.
    pub fn forwarding(&self) -> MutexGuard<'_, ForwardingState> {
        self.forwarding.lock()
    }

    /// The figures with which this node answers a ping.
    pub fn own_speed(&self) -> MutexGuard<'_, Speed> {
        self.own_speed.lock()
    }

    /// How long questions about chunks wait for a peer, which commits a reference before it answers.
    pub fn patience(&self) -> MutexGuard<'_, Patience> {
        self.patience.lock()
    }

    /// The peers that gossip, but answer no ping.
    pub fn unreached(&self) -> BTreeSet<NodeId> {
        let peers = self.peers.lock();
        peers.iter().filter(|(_, link)| link.measured().is_unreached()).map(|(peer, _)| *peer).collect()
    }

    /// The peers that are regularly late with their copies.
    pub fn lagging(&self) -> BTreeSet<NodeId> {
        let now = self.now();
        let peers = self.peers.lock();
        peers.iter().filter(|(_, link)| link.measured().is_lagging(now)).map(|(peer, _)| *peer).collect()
    }

    /// Forgets the links to nodes that are no members any more.
    pub fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        self.peers.lock().retain(|peer, _| is_member(peer));
    }

    /// When bytes of a chunk last came from any peer.
    pub fn last_received(&self) -> Option<Instant> {
        self.peers.lock().values().filter_map(|link| link.moved(Direction::Receive)).max()
    }

    /// How many chunks of this size a download keeps in flight: `usual`, and more to fill long links.
    ///
    /// On fast links, each of its `waits` for a chunk adds one. More chunks from the start would delay the first byte, and
    /// on slow links they would hold up other downloads.
    pub fn download_depth(&self, chunk_bytes: u64, usual: usize, waits: u64) -> usize {
        let links = self.in_use(Direction::Receive);
        let extra: u64 = links.iter().map(|link| link.bandwidth_delay(Direction::Receive)).sum();
        let rate: u64 = links.iter().filter_map(|link| link.rate(Direction::Receive)).sum();
        let delayed_bytes = (rate as f64 * HOLDER_DELAY.as_secs_f64()) as u64;
        let chunk_bytes = chunk_bytes.max(1);
        let grown = waits.min(delayed_bytes / chunk_bytes);
        (usual as u64 + extra / chunk_bytes + grown).min(MAX_DEPTH) as usize
    }

    /// The same for an upload, but fewer than `usual` on slow links: what the node has taken and not yet placed is time that
    /// the client waits for its answer. A chunk that is forwarded stays in flight for two hops.
    pub fn upload_depth(&self, chunk_bytes: u64, usual: usize) -> usize {
        let links = self.in_use(Direction::Send);
        let chunk_bytes = chunk_bytes.clamp(1, MIN_WINDOW);
        let may_forward = links.len() > 1;
        let hops = if may_forward && self.forwarding().is_working(self.now()) { 2 } else { 1 };
        let depth = |link: &link::Link| {
            let filling = usual as u64 + link.bandwidth_delay(Direction::Send) / chunk_bytes;
            filling.min((link.window(Direction::Send) / chunk_bytes + 1) * hops).min(MAX_DEPTH) as usize
        };
        links.iter().map(depth).max().unwrap_or(usual)
    }

    fn in_use(&self, direction: Direction) -> Vec<link::Link> {
        let now = self.now();
        let is_busy = |link: &link::Link| {
            link.rate(direction).is_some()
                && link.half(direction).moved.is_some_and(|at| now.since(at) < IN_USE)
        };
        let peers = self.peers.lock();
        peers.values().map(Link::measured).filter(|link| link.is_distant() || is_busy(link)).collect()
    }
}

/// The link to one peer; cheap to clone.
#[derive(Clone)]
pub struct Link(Arc<Inner>);

struct Inner {
    state: Mutex<link::Link>,
    /// By direction; held by the first chunk that waits for the window, so that chunks enter in order.
    queues: [tokio::sync::Mutex<()>; 2],
    freed: Notify,
    shared: Arc<SharedUplink>,
}

impl Link {
    /// What is known of it now.
    pub fn measured(&self) -> link::Link {
        *self.0.state.lock()
    }

    /// Records something that happened now.
    pub fn record(&self, change: impl FnOnce(&mut link::Link, Instant)) {
        let now = self.0.shared.now();
        change(&mut self.0.state.lock(), now);
    }

    /// When bytes of a chunk last moved in this direction.
    pub fn moved(&self, direction: Direction) -> Option<Instant> {
        self.0.state.lock().half(direction).moved
    }

    /// When bytes of a chunk last moved in either direction.
    pub(super) fn last_moved(&self) -> Option<Instant> {
        self.0.state.lock().last_moved()
    }

    /// Ends once no chunk has moved for `limit`, counted from now at the earliest.
    pub async fn stalled(&self, limit: Duration) {
        stalled(|| self.0.shared.now(), || self.last_moved(), limit).await;
    }

    /// Queues a client's chunk on this link.
    pub fn enqueue(&self, direction: Direction, bytes: u64) -> Ticket {
        self.0.state.lock().half_mut(direction).queued += bytes;
        Ticket { link: self.clone(), direction, bytes, admitted: false }
    }

    /// Begins to move `bytes`. Small chunks show that the link works, but not how fast it is. Background traffic has a `pace`.
    pub(super) fn flow(&self, direction: Direction, bytes: u64, pace: Option<Pace>) -> Flow<'_> {
        let is_metered = bytes > SMALL_BYTES as u64;
        let on_uplink = is_metered && direction == Direction::Send && self.measured().is_distant();
        let shows_link = AtomicBool::new(is_metered && pace.is_none());
        let flow =
            Flow { link: self, direction, is_metered, shows_link, on_uplink, progress: Mutex::default() };
        flow.on_meters(link::Meter::begin);
        flow
    }

    /// Waits until a frame of background traffic fits into its share of the uplink. `cap` is the operator's limit.
    pub(super) async fn pace(&self, bytes: usize, cap: u64) {
        let shared = &self.0.shared;
        if !self.measured().is_distant() {
            return;
        }
        let Some(rate) = shared.uplink.lock().background_rate(shared.now(), cap) else { return };
        if shared.pacer.cap() != rate.max(kepler_base::throttle::MIN_CAP) {
            shared.pacer.set_cap(rate);
        }
        shared.pacer.take(bytes, Pace::Full).await;
    }
}

/// Ends once `moved` has not advanced for `limit`, counted from the first poll at the earliest.
async fn stalled(now: impl Fn() -> Instant, moved: impl Fn() -> Option<Instant>, limit: Duration) {
    let mut left = limit;
    while !left.is_zero() {
        tokio::time::sleep(left).await;
        left = moved().map_or(Duration::ZERO, |moved| limit.saturating_sub(now().since(moved)));
    }
}

/// A chunk's place in the queue of a link, and then in its window. Dropping it frees both.
pub struct Ticket {
    link: Link,
    direction: Direction,
    bytes: u64,
    admitted: bool,
}

impl Ticket {
    /// Waits for room in the window; small chunks need none. Chunks in the window end when they stall, so this ends too.
    pub async fn admit(&mut self) {
        if self.admitted || self.bytes <= SMALL_BYTES as u64 {
            return;
        }
        let inner = &self.link.0;
        let _first = inner.queues[self.direction as usize].lock().await;
        loop {
            let freed = inner.freed.notified();
            self.admitted = inner.state.lock().try_admit(self.direction, self.bytes);
            if self.admitted {
                return;
            }
            let _ = tokio::time::timeout(WINDOW_CHECK, freed).await;
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.link.0.state.lock();
        let half = state.half_mut(self.direction);
        half.queued -= self.bytes;
        if self.admitted {
            half.admitted -= self.bytes;
            self.link.0.freed.notify_waiters();
        }
    }
}

/// The bytes of one transfer while they move.
pub(super) struct Flow<'a> {
    link: &'a Link,
    direction: Direction,
    is_metered: bool,
    /// Whether only the link sets its pace: neither a throttle nor the peer's disk.
    shows_link: AtomicBool,
    on_uplink: bool,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    moved: Option<Instant>,
    /// Bytes that were written and may still be in a buffer.
    buffered: u64,
}

impl Flow<'_> {
    /// So many more bytes were read or written; with 0, the peer said that they keep arriving.
    pub(super) fn advance(&self, bytes: usize) {
        let may_buffer = if self.direction == Direction::Send { BUFFERED_BYTES } else { 0 };
        self.count(bytes as u64, may_buffer);
    }

    /// All is written. The wait for the answer includes the peer's sync, so it says nothing of the link.
    pub(super) fn await_answer(&self) {
        if self.shows_link.swap(false, Ordering::Relaxed) {
            self.link.record(|link, _| link.unthrottled_mut().end());
        }
    }

    /// All that was written has arrived.
    pub(super) fn complete(&self) {
        self.count(0, 0);
    }

    /// Ends once this transfer has not advanced for `limit`, counted from now at the earliest.
    pub(super) async fn stalled(&self, limit: Duration) {
        stalled(|| self.link.0.shared.now(), || self.progress.lock().moved, limit).await;
    }

    fn count(&self, bytes: u64, may_buffer: u64) {
        let now = self.link.0.shared.now();
        let arrived = {
            let mut progress = self.progress.lock();
            let pending = progress.buffered + bytes;
            *progress = Progress { moved: Some(now), buffered: pending.min(may_buffer) };
            pending - progress.buffered
        };
        self.link.0.state.lock().half_mut(self.direction).moved = Some(now);
        self.on_meters(|meter, now| meter.add(now, arrived));
    }

    fn on_meters(&self, change: impl Fn(&mut link::Meter, Instant)) {
        if self.is_metered {
            self.link.record(|link, now| change(&mut link.half_mut(self.direction).meter, now));
        }
        if self.shows_link.load(Ordering::Relaxed) {
            self.link.record(|link, now| change(link.unthrottled_mut(), now));
        }
        if self.on_uplink {
            let shared = &self.link.0.shared;
            change(&mut shared.uplink.lock().meter, shared.now());
        }
    }
}

impl Drop for Flow<'_> {
    fn drop(&mut self) {
        self.on_meters(|meter, _| meter.end());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const CHUNK: u64 = 4 << 20;

    fn link(links: &Links) -> Link {
        links.to("b".parse().expect("a node id"))
    }

    #[tokio::test]
    async fn large_chunks_wait_for_the_window_and_small_ones_pass() {
        let link = link(&Links::default());
        let [mut first, mut second, mut third] = [(); 3].map(|()| link.enqueue(Direction::Send, CHUNK));
        assert!(first.admit().now_or_never().is_some() && second.admit().now_or_never().is_some());
        assert!(third.admit().now_or_never().is_none(), "the window is full");
        assert!(link.enqueue(Direction::Send, 4096).admit().now_or_never().is_some());
        assert!(link.enqueue(Direction::Receive, CHUNK).admit().now_or_never().is_some());
        tokio::join!(third.admit(), async { drop(first) });
        drop((second, third));
        let half = *link.measured().half(Direction::Send);
        assert_eq!((half.queued, half.admitted), (0, 0));
    }

    #[tokio::test]
    async fn requests_keep_fewer_chunks_in_flight_on_a_slow_link_and_more_on_a_long_one() {
        let depths = |rate: u64| {
            let links = Links::default();
            link(&links).record(|link, now| {
                link.handle_ping(now, Duration::from_millis(100));
                for direction in [Direction::Send, Direction::Receive] {
                    let meter = &mut link.half_mut(direction).meter;
                    meter.begin(now);
                    meter.add(now + Duration::from_secs(1), rate);
                }
            });
            (links.upload_depth(CHUNK, 6), links.download_depth(CHUNK, 4, 0))
        };
        assert_eq!([250_000, 20_000_000, 1_000_000_000].map(depths), [(3, 4), (9, 7), (12, 12)]);
        assert_eq!(Links::default().upload_depth(CHUNK, 6), 6);
    }

    #[tokio::test]
    async fn a_download_that_waits_reads_further_ahead_on_fast_links_only() {
        let depths = |rate: u64| {
            let links = Links::default();
            link(&links).record(|link, now| {
                let half = link.half_mut(Direction::Receive);
                half.meter.begin(now);
                half.meter.add(now + Duration::from_secs(1), rate);
                half.moved = Some(now + Duration::from_secs(3_600));
            });
            [0, 1, 100].map(|waits| links.download_depth(CHUNK, 4, waits))
        };
        assert_eq!(depths(12_000_000), [4, 4, 4]);
        assert_eq!(depths(110_000_000), [4, 5, 10]);
        assert_eq!(depths(1_000_000_000), [4, 5, 12]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_sync_of_a_peer_does_not_lower_the_rate_of_its_link() {
        let link = link(&Links::default());
        let flow = link.flow(Direction::Send, CHUNK, None);
        tokio::time::advance(Duration::from_millis(40)).await;
        flow.advance(CHUNK as usize);
        flow.await_answer();
        tokio::time::advance(Duration::from_secs(2)).await;
        flow.complete();
        assert!(link.measured().unthrottled_rate() > Some(50_000_000));
    }

    #[tokio::test]
    async fn background_traffic_is_paced_on_distant_links_only() {
        for (round_trip, is_paced) in [(1, false), (40, true)] {
            let links = Links::default();
            link(&links).record(|link, now| link.handle_ping(now, Duration::from_millis(round_trip)));
            for second in 1..=3 {
                links.shared.uplink.lock().meter.add(Instant::from_micros(second * 1_000_000), 250_000);
            }
            assert_eq!(link(&links).pace(1 << 20, 50_000_000).now_or_never().is_none(), is_paced);
        }
    }
}
