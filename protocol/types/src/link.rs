//! What a node has measured of its link to one peer, and the decisions that follow from it.
//!
//! There is no network profile to configure. Transfers report their progress to a [`Link`], which decides the window, the
//! frame size, which replica to read from, when to hedge a read, and whether writes should wait for the peer. [`Uplink`]
//! sums the links that leave the local network, to limit background traffic to a share of them.

use std::time::Duration;

use crate::answer_times::AnswerTimes;
use crate::time::Instant;

/// Bytes of large chunks that may always be in flight to or from one peer: two chunks of the default size, so that the link
/// is not idle while one of them is synced.
pub const MIN_WINDOW: u64 = 8 << 20;

/// The window holds what the link moves in this time plus [`RAMP_ROUND_TRIPS`].
const WINDOW_TIME: Duration = Duration::from_secs(2);

/// Round trips that a chunk needs on an unlimited link: the offer, the growth of its stream's window, the answer.
const RAMP_ROUND_TRIPS: u32 = 8;

/// The smallest and the largest frame of a chunk, in bytes. A small request waits for a few frames, so a frame holds what the
/// link moves in 1/[`FRAMES_PER_SECOND`] s. Large frames cost less CPU.
const FRAME_BYTES: (u64, u64) = (8 << 10, 256 << 10);
const FRAMES_PER_SECOND: u64 = 200;

/// The assumed throughput of an unmeasured link, in bytes per second. It is high enough that the link gets tried.
const ASSUMED_RATE: u64 = 10_000_000;

/// A link whose shortest round trip is at least this leaves the local network.
const DISTANT: Duration = Duration::from_millis(10);

/// How long a replica may send nothing before a second one is asked, beyond four round trips.
pub const HEDGE_AFTER: Duration = Duration::from_millis(400);

/// The hedge delay once a replica has begun to send: a pause is then more likely a lost packet than a dead peer.
const HEDGE_PAUSED_AFTER: Duration = Duration::from_secs(2);

/// How many times faster another replica must be for a read in progress to be duplicated.
const HEDGE_SPEEDUP: u32 = 4;

/// A replica that failed a read counts as this much slower, for this long.
const PENALTY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// A peer is lagging after this many consecutive late copies, at least [`LATE_APART`] apart. The spacing keeps a single
/// pause, which delays many copies at once, from counting more than once.
const LATE_COPIES: u32 = 3;
const LATE_APART: Duration = Duration::from_millis(750);

/// How long a peer counts as lagging after its last late copy, and gets no shards of writes after a late shard.
const LAGGING_FOR: Duration = Duration::from_secs(60);

/// The most bytes that writes store as whole copies on other members, beyond what a slow peer can have received since.
const MOST_SKIPPED_BYTES: u64 = 1 << 30;

/// The rate at which those bytes count as received while the link is unmeasured.
const ASSUMED_CATCH_UP_RATE: u64 = 1_000_000;

/// Which way bytes go, as seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To the peer.
    Send,
    /// From the peer.
    Receive,
}

/// Throughput while at least one transfer runs. Idle time does not count.
#[derive(Clone, Copy, Debug, Default)]
pub struct Meter {
    transfers: u32,
    /// Busy time is counted up to here.
    counted: Instant,
    bytes: f64,
    seconds: f64,
    rate: Option<u64>,
}

impl Meter {
    /// The averaging window, in seconds of busy time.
    const AVERAGING_SECONDS: f64 = 3.0;

    /// A longer pause is a fault of the peer, and says nothing of the link's speed.
    const LONGEST_PAUSE: Duration = Duration::from_secs(2);

    /// After this much idle time the old measurement weighs only [`Meter::MIN_SAMPLE`].
    const STALE: Duration = Duration::from_secs(10);

    /// The minimum sample for a rate: this many seconds, or this many bytes.
    const MIN_SAMPLE: (f64, f64) = (0.2, 512.0 * 1024.0);

    /// A transfer begins.
    pub fn begin(&mut self, now: Instant) {
        if self.transfers == 0 {
            if now.since(self.counted) >= Self::STALE {
                self.shrink_to(Self::MIN_SAMPLE.0);
            }
            self.counted = now;
        }
        self.transfers += 1;
    }

    /// Records that `bytes` more bytes have arrived at the other end.
    pub fn add(&mut self, now: Instant, bytes: u64) {
        self.seconds += now.since(self.counted).min(Self::LONGEST_PAUSE).as_secs_f64();
        self.counted = self.counted.max(now);
        self.bytes += bytes as f64;
        self.shrink_to(Self::AVERAGING_SECONDS);
        if self.bytes > 0.0 && (self.seconds >= Self::MIN_SAMPLE.0 || self.bytes >= Self::MIN_SAMPLE.1) {
            self.rate = Some(((self.bytes / self.seconds.max(1e-6)) as u64).max(1));
        }
    }

    /// Records the end of a transfer, successful or not.
    pub const fn end(&mut self) {
        self.transfers = self.transfers.saturating_sub(1);
    }

    /// Bytes per second, once the sample is large enough.
    pub const fn rate(&self) -> Option<u64> {
        self.rate
    }

    fn shrink_to(&mut self, seconds: f64) {
        if self.seconds > seconds {
            self.bytes *= seconds / self.seconds;
            self.seconds = seconds;
        }
    }
}

/// One direction of a link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Half {
    /// Throughput of large chunks.
    pub meter: Meter,
    /// When bytes of any chunk last moved.
    pub moved: Option<Instant>,
    /// Bytes of clients' chunks that are in flight or wait for the window.
    pub queued: u64,
    /// The part of `queued` that is in the window.
    pub admitted: u64,
}

/// A read that was sent to a replica.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    /// When the request was sent.
    pub asked: Instant,
    /// The size of the chunk.
    pub bytes: u64,
    /// Bytes that were queued on the link before it.
    pub ahead: u64,
}

/// The link to one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    halves: [Half; 2],
    /// Throughput of clients' large chunks in both directions. Background traffic is throttled, and shows no link's speed.
    unthrottled: Meter,
    /// Smoothed, including time in queues.
    round_trip: Option<Duration>,
    pub(crate) round_trips: AnswerTimes,
    pub(crate) small_copies: AnswerTimes,
    pub(crate) usual_small_copy: Option<Duration>,
    read_failed: Option<Instant>,
    /// Late copies in a row, and when the last one was counted.
    late: Option<(u32, Instant)>,
    /// When a write gave up waiting for the peer's shard.
    late_shard: Option<Instant>,
    /// Shards in a row that the peer stored many times later than the other owners, and when the last one was counted.
    slow_shards: Option<(u32, Instant)>,
    /// The bytes that writes have left out and the peer cannot have received yet, and when they were counted.
    skipped: (u64, Instant),
    is_unreached: bool,
    is_slower: bool,
    may_fall_behind: bool,
}

impl Link {
    /// One direction.
    pub const fn half(&self, direction: Direction) -> &Half {
        &self.halves[direction as usize]
    }

    /// One direction, to record what happens in it.
    pub const fn half_mut(&mut self, direction: Direction) -> &mut Half {
        &mut self.halves[direction as usize]
    }

    /// Bytes a second in this direction, once measured.
    pub const fn rate(&self, direction: Direction) -> Option<u64> {
        self.half(direction).meter.rate()
    }

    /// The meter of transfers that are not throttled, to record them.
    pub const fn unthrottled_mut(&mut self) -> &mut Meter {
        &mut self.unthrottled
    }

    /// Bytes a second that such transfers have lately reached, once measured.
    pub const fn unthrottled_rate(&self) -> Option<u64> {
        self.unthrottled.rate()
    }

    /// When such a transfer last made progress; the origin if none has.
    pub const fn unthrottled_at(&self) -> Instant {
        self.unthrottled.counted
    }

    /// When bytes of a chunk last moved in either direction.
    pub fn last_moved(&self) -> Option<Instant> {
        self.half(Direction::Send).moved.max(self.half(Direction::Receive).moved)
    }

    /// Whether the peer gossips, but has answered no ping for a while.
    pub const fn is_unreached(&self) -> bool {
        self.is_unreached
    }

    /// Records the verdict of the pings.
    pub const fn set_unreached(&mut self, is_unreached: bool) {
        self.is_unreached = is_unreached;
    }

    /// Whether the peer answers much later than the quickest majority.
    pub const fn is_slower(&self) -> bool {
        self.is_slower
    }

    /// Records how the peer compares with the others.
    pub const fn set_slower(&mut self, is_slower: bool) {
        self.is_slower = is_slower;
    }

    /// Records whether further copies for the peer may be left to the queue.
    pub const fn set_may_fall_behind(&mut self, may_fall_behind: bool) {
        self.may_fall_behind = may_fall_behind;
    }

    /// Whether writes go on without the peer, because it is slower and may fall behind.
    pub const fn is_slower_and_lagging(&self) -> bool {
        self.is_slower && self.may_fall_behind
    }

    /// The smoothed round trip, once measured.
    pub const fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    /// A ping was answered after `took`.
    pub fn handle_ping(&mut self, now: Instant, took: Duration) {
        self.round_trip = Some(self.round_trip.map_or(took, |smoothed| (smoothed + took) / 2));
        self.handle_answer(now, took);
    }

    /// A request was answered after `took`, which includes the peer's work: the round trip is at most that.
    pub fn handle_answer(&mut self, now: Instant, took: Duration) {
        self.round_trips.add(now, took);
    }

    /// The peer has synced a small chunk after `took`.
    pub fn handle_small_copy(&mut self, now: Instant, took: Duration) {
        self.usual_small_copy = Some(self.usual_small_copy.map_or(took, |usual| (usual * 7 + took) / 8));
        self.small_copies.add(now, took);
    }

    /// The round trip without time in queues; zero until it is measured.
    pub fn shortest_round_trip(&self) -> Duration {
        self.round_trips.shortest().unwrap_or_default()
    }

    /// Whether the link leaves the local network, so that it shares an uplink with other traffic.
    pub fn is_distant(&self) -> bool {
        self.shortest_round_trip() >= DISTANT
    }

    /// Bytes that must be in flight to fill the link despite its round trip.
    pub fn bandwidth_delay(&self, direction: Direction) -> u64 {
        self.bytes_in(direction, self.shortest_round_trip() * RAMP_ROUND_TRIPS)
    }

    /// Bytes of large chunks that may be in flight. On a slow link few chunks share it, so that each ends soon.
    pub fn window(&self, direction: Direction) -> u64 {
        MIN_WINDOW.max(self.bytes_in(direction, WINDOW_TIME).saturating_add(self.bandwidth_delay(direction)))
    }

    /// Reserves `bytes` of the window if they fit. A chunk larger than the window is admitted when the window is empty.
    pub fn try_admit(&mut self, direction: Direction, bytes: u64) -> bool {
        let window = self.window(direction);
        let half = self.half_mut(direction);
        let fits = half.admitted == 0 || half.admitted + bytes <= window;
        if fits {
            half.admitted += bytes;
        }
        fits
    }

    /// The estimated time to send `bytes`, once the rate is measured.
    pub fn send_time(&self, bytes: u64) -> Option<Duration> {
        self.rate(Direction::Send).map(|rate| Duration::from_secs_f64(bytes as f64 / rate as f64))
    }

    /// Bytes of a chunk to send in one frame.
    pub fn frame_bytes(&self) -> u64 {
        let bytes = self.rate(Direction::Send).unwrap_or(0) / FRAMES_PER_SECOND;
        1 << bytes.clamp(FRAME_BYTES.0, FRAME_BYTES.1).ilog2()
    }

    /// The estimated latency of a chunk requested now. Reads go to the replica with the lowest estimate.
    pub fn read_time(&self, now: Instant, bytes: u64) -> Duration {
        let penalty = if self.has_failed_lately(now) { PENALTY.0 } else { Duration::ZERO };
        penalty + self.shortest_round_trip() + self.receive_time(self.half(Direction::Receive).queued + bytes)
    }

    /// Whether the peer has failed a read so recently that other holders are preferred.
    pub fn has_failed_lately(&self, now: Instant) -> bool {
        self.read_failed.is_some_and(|at| now.since(at) < PENALTY.1)
    }

    /// The peer did not deliver a chunk, or another replica delivered it first.
    pub const fn handle_failed_read(&mut self, now: Instant) {
        self.read_failed = Some(now);
    }

    /// Whether to ask `next` too for a chunk that was asked of this peer. A replica that is merely slow is not duplicated:
    /// only one that is silent, far behind its own pace, or much slower than `next`.
    pub fn should_hedge(&self, now: Instant, read: &Read, next: &Self) -> bool {
        let half = self.half(Direction::Receive);
        let waited = now.since(read.asked);
        let first_byte = HEDGE_AFTER + self.round_trip.unwrap_or_default() * 4;
        let is_silent = match half.moved.filter(|moved| *moved > read.asked) {
            Some(moved) => now.since(moved) >= HEDGE_PAUSED_AFTER.max(first_byte),
            None => waited >= first_byte,
        };
        let needed = self.receive_time(read.ahead + read.bytes);
        let at_worst = needed.max(self.receive_time(half.queued)) * HEDGE_SPEEDUP + HEDGE_PAUSED_AFTER;
        let is_outrun = waited >= first_byte
            && half.meter.rate().is_some()
            && next.rate(Direction::Receive).is_some()
            && next.read_time(now, read.bytes) * HEDGE_SPEEDUP < needed.saturating_sub(waited);
        is_silent || is_outrun || waited >= at_worst.max(first_byte)
    }

    /// The peer stored a copy in time for the write, or it did not: it was late, or gave no answer.
    pub fn handle_copy(&mut self, now: Instant, in_time: bool) {
        self.late_shard = self.late_shard.filter(|_| !in_time);
        self.late = match self.late {
            _ if in_time => None,
            Some((_, last)) if now.since(last) < LATE_APART => self.late,
            Some((count, last)) if now.since(last) < LAGGING_FOR => Some((count.saturating_add(1), now)),
            _ => Some((1, now)),
        };
    }

    /// Whether the peer is late so regularly that writes which have their majority should not wait for it. It still gets
    /// its copies, and the first one that is in time ends this.
    pub fn is_lagging(&self, now: Instant) -> bool {
        self.late.is_some_and(|(count, last)| count >= LATE_COPIES && now.since(last) < LAGGING_FOR)
    }

    /// A write fell back to copies because the peer was too late with its shard.
    pub const fn handle_late_shard(&mut self, now: Instant) {
        self.late_shard = Some(now);
    }

    /// The peer stored its shard, in time or many times later than the other owners. A run of slow ones counts as a late one.
    pub fn handle_shard(&mut self, now: Instant, in_time: bool) {
        self.slow_shards = match self.slow_shards {
            _ if in_time => None,
            Some((_, last)) if now.since(last) < LATE_APART => return,
            Some((count, _)) => Some((count.saturating_add(1), now)),
            None => Some((1, now)),
        };
        if self.slow_shards.is_some_and(|(count, _)| count >= LATE_COPIES) {
            self.handle_late_shard(now);
        }
    }

    /// A write stored a chunk of `bytes` as whole copies, so as not to wait for the peer's shard.
    pub fn handle_skipped_shard(&mut self, now: Instant, bytes: u64) {
        self.skipped = (self.skipped_bytes(now).saturating_add(bytes), now);
    }

    /// Whether writes may still leave a slow peer's shard out. Whole copies take room until the peer has caught up.
    pub fn may_skip_shard(&self, now: Instant) -> bool {
        self.skipped_bytes(now) < MOST_SKIPPED_BYTES
    }

    /// Whether writes go to copies at once instead of waiting for the peer's shard. A copy that is in time ends this. Late
    /// copies do not cause it: a write can do without a copy, but needs every shard, so it waits much longer for one.
    pub fn is_left_out_of_stripes(&self, now: Instant) -> bool {
        self.late_shard.is_some_and(|at| now.since(at) < LAGGING_FOR)
    }

    fn skipped_bytes(&self, now: Instant) -> u64 {
        let (bytes, counted) = self.skipped;
        let rate = self.rate(Direction::Send).unwrap_or(ASSUMED_CATCH_UP_RATE);
        bytes.saturating_sub((rate as f64 * now.since(counted).as_secs_f64()) as u64)
    }

    fn bytes_in(&self, direction: Direction, time: Duration) -> u64 {
        (self.rate(direction).unwrap_or(0) as f64 * time.as_secs_f64()) as u64
    }

    fn receive_time(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.rate(Direction::Receive).unwrap_or(ASSUMED_RATE) as f64)
    }
}

/// All distant links of a node together, outbound.
///
/// A link's capacity shows only while it is full. So background traffic runs unpaced until the uplink has been busy for
/// [`Uplink::PROBE`], gets half of what was measured for [`Uplink::PACED_FOR`], and then measures again.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uplink {
    /// Throughput of all chunks, those of clients included.
    pub meter: Meter,
    /// The rate of background traffic, and until when it holds.
    share: Option<(u64, Instant)>,
}

impl Uplink {
    const PROBE: Duration = Duration::from_millis(2_500);
    const PACED_FOR: Duration = Duration::from_secs(120);

    /// Bytes a second that background traffic may send now, given the operator's `cap`; `None` while it is measured.
    pub fn background_rate(&mut self, now: Instant, cap: u64) -> Option<u64> {
        if self.share.take_if(|(_, until)| *until <= now).is_some() {
            self.meter.shrink_to(0.0);
        }
        if self.share.is_none() && self.meter.seconds >= Self::PROBE.as_secs_f64() {
            let measured = self.meter.rate()?;
            // Near the cap it is the cap that was measured, not the link.
            let is_capped = (cap / 5 * 4..=cap.saturating_add(cap / 5)).contains(&measured);
            self.share = Some((if is_capped { cap } else { measured / 2 }, now + Self::PACED_FOR));
        }
        self.share.map(|(rate, _)| rate)
    }
}

#[cfg(test)]
mod tests;
