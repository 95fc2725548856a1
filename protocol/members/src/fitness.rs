//! A node's verdict on itself: fit, slow, or unfit with a cause.
//!
//! The [`FitnessMonitor`] judges from what the node knows already, and touches no disk. Its only traffic is the `pings`. The
//! driver calls it at least every [`TICK`], sends its pings, and announces its verdict through gossip.
//!
//! A symptom must last before it counts, so a disk that spins up or a busy moment changes nothing. Slow is relative: equal
//! machines are all fit, and so is a cluster of one. A slow or unfit node keeps running, because it may be needed for a majority.
//! While it is needed, it is unfit only as long as it cannot work at all. One that is not needed pauses its gossip once its
//! disk has hung for long, so that the others repair its copies.

mod pings;
mod slower_peers;

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::roster::Roster;
use kepler_types::fitness::{Fitness, Speed};
use kepler_types::link::Link;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::{Member, View};

use self::pings::Pings;
pub use self::pings::{PING_WITHIN, Ping};

/// How often [`FitnessMonitor::handle_tick`] is due.
pub const TICK: Duration = Duration::from_secs(1);

/// After such a gap between two ticks this process has stood still, so its timeouts prove nothing.
const OWN_PAUSE: Duration = Duration::from_secs(4);

/// How long a disk must be stalled. A commit counts as stalled after 9 s, and a sleeping disk may take 15 s to spin up.
const HUNG_AFTER: Duration = Duration::from_secs(10);

/// How long a disk must finish no commit before its node pauses its gossip.
const PAUSE_AFTER: Duration = Duration::from_secs(600);

/// How long a node must be slower than its peers: usually, and with commits of [`VERY_SLOW_COMMIT`].
const SLOW_AFTER: Duration = Duration::from_secs(20);
const VERY_SLOW_AFTER: Duration = Duration::from_secs(8);

/// How long the symptom of a verdict must be gone.
const RECOVERED_AFTER: Duration = Duration::from_secs(30);

/// With commits of this length a write may miss its usual deadline, however fast the peers are.
const VERY_SLOW_COMMIT: Duration = Duration::from_secs(1);

/// How many times slower than its peers a slow node is.
const SLOWDOWN: u32 = 10;

/// Links that move so many bytes a second are not slow, however fast the others are.
const SUFFICIENT_RATE: u64 = 2_000_000;

/// How long a transfer shows that links are slow: for a new verdict, which one transfer must not cause, and for a standing one.
const NEW_RATE_COUNTS_FOR: Duration = Duration::from_secs(15);
const KNOWN_RATE_COUNTS_FOR: Duration = Duration::from_secs(600);

/// What the node knows at a tick.
#[derive(Clone, Copy)]
pub struct Observations<'a> {
    /// The time, by the clock of the links.
    pub now: Instant,
    pub view: &'a View,
    /// `None` until this node is admitted.
    pub roster: Option<&'a Roster>,
    /// The measurements of the link to a peer.
    pub link: &'a dyn Fn(NodeId) -> Link,
    pub disk: DiskObservations,
}

/// What the node knows of the disk of its database.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskObservations {
    /// How long its latest commits usually took, once there are enough.
    pub usual_commit: Option<Duration>,
    /// Whether they were all slow.
    pub is_slow: bool,
    /// Whether it is too slow for a write's usual deadline.
    pub is_stalled: bool,
    /// Whether it is stalled, but its commits still end.
    pub is_stalled_but_commits: bool,
    /// Whether nothing was written for a while. An idle node pings less often.
    pub is_idle: bool,
}

/// Judges this node's fitness.
#[derive(Debug)]
pub struct FitnessMonitor {
    me: NodeId,
    verdict: Fitness,
    /// When the verdict's symptom was last seen.
    confirmed: Instant,
    /// The present symptoms, each with its beginning.
    symptoms: Vec<(Fitness, Instant)>,
    /// Since when the disk has finished no commit.
    hung_since: Option<Instant>,
    pauses_gossip: bool,
    speed: Speed,
    pings: Pings,
    slower: BTreeSet<NodeId>,
    ticked: Instant,
}

impl FitnessMonitor {
    pub fn new(me: NodeId, now: Instant) -> Self {
        Self {
            me,
            verdict: Fitness::Fit,
            confirmed: now,
            symptoms: Vec::new(),
            hung_since: None,
            pauses_gossip: false,
            speed: Speed::default(),
            pings: Pings::default(),
            slower: BTreeSet::new(),
            ticked: now,
        }
    }

    pub fn handle_tick(&mut self, observed: &Observations<'_>) {
        let now = observed.now;
        if now.since(self.ticked) >= OWN_PAUSE {
            self.pings.discount_losses(now);
            self.symptoms.clear();
            self.hung_since = None;
        }
        self.ticked = now;
        let slower = slower_peers::find(observed, &Vec::from_iter(self.peers(observed)));
        self.slower = slower.certain;
        self.pings.handle_tick(self.me, observed, &slower.suspected);
        let rates = self.peers(observed).filter_map(|peer| (observed.link)(peer).unthrottled_rate());
        self.speed = Speed { commit: observed.disk.usual_commit, bytes_per_second: rates.max() };
        let is_needed = observed.roster.is_some_and(|roster| roster.relies_on(self.me, observed.view));
        self.note_symptoms(observed, is_needed);
        self.judge(now, is_needed);
        self.decide_pause(observed, is_needed);
    }

    /// The next ping to send. Report its end to [`FitnessMonitor::handle_ping_result`].
    pub fn poll_ping(&mut self) -> Option<Ping> {
        self.pings.poll()
    }

    /// A peer has answered with its speed, or has not answered within [`PING_WITHIN`].
    pub fn handle_ping_result(&mut self, now: Instant, peer: NodeId, answer: Option<Speed>) {
        self.pings.handle_result(now, peer, answer);
    }

    /// The verdict to announce.
    pub const fn fitness(&self) -> Fitness {
        self.verdict
    }

    /// Whether to pause gossip. Pass it to [`Swim::set_paused`](crate::swim::Swim::set_paused) after the verdict.
    pub const fn pauses_gossip(&self) -> bool {
        self.pauses_gossip
    }

    /// The figures with which this node answers a ping.
    pub const fn speed(&self) -> Speed {
        self.speed
    }

    /// The members that gossip, but have answered no ping for a while. One answer ends that.
    pub fn unreached(&self) -> BTreeSet<NodeId> {
        self.pings.unreached().collect()
    }

    /// Whether a peer answers much later than the quickest majority. Record it with [`Link::set_slower`] after each tick.
    pub fn is_slower(&self, peer: &NodeId) -> bool {
        self.slower.contains(peer)
    }

    fn note_symptoms(&mut self, observed: &Observations<'_>, is_needed: bool) {
        let disk = observed.disk;
        let is_worth_waiting_for = is_needed && disk.is_stalled_but_commits;
        let worst_first = [
            (Fitness::HungDisk, disk.is_stalled && !is_worth_waiting_for),
            (Fitness::CutOff, self.is_cut_off(observed)),
            (Fitness::SlowDisk, disk.is_stalled || self.has_slow_disk(observed, is_needed)),
            (Fitness::SlowLinks, self.has_slow_links(observed)),
        ];
        let earlier = std::mem::take(&mut self.symptoms);
        for (symptom, _) in worst_first.into_iter().filter(|(_, is_present)| *is_present) {
            let began = earlier.iter().find(|(known, _)| *known == symptom).map(|(_, began)| *began);
            self.symptoms.push((symptom, began.unwrap_or(observed.now)));
        }
    }

    /// A worse grade counts at once. Any other change waits until the verdict's symptom has been gone for a while.
    /// An unfit node that is needed does not wait, because no other can take its clients.
    fn judge(&mut self, now: Instant, is_needed: bool) {
        let has_symptom = self.symptoms.iter().any(|(symptom, _)| *symptom == self.verdict);
        if has_symptom {
            self.confirmed = now;
        }
        let lasting =
            self.symptoms.iter().find(|(symptom, began)| now.since(*began) >= self.must_last(*symptom));
        let found = lasting.map_or(Fitness::Fit, |(symptom, _)| *symptom);
        let is_urgent = is_needed && self.verdict.is_unfit();
        let has_recovered = !has_symptom && (is_urgent || now.since(self.confirmed) >= RECOVERED_AFTER);
        if found.grade() > self.verdict.grade() || has_recovered {
            self.verdict = found;
            self.confirmed = now;
        }
    }

    fn must_last(&self, symptom: Fitness) -> Duration {
        match symptom {
            Fitness::HungDisk => HUNG_AFTER,
            Fitness::SlowDisk if self.speed.commit >= Some(VERY_SLOW_COMMIT) => VERY_SLOW_AFTER,
            Fitness::SlowDisk | Fitness::SlowLinks => SLOW_AFTER,
            // A peer counts as unreached only after a while.
            Fitness::CutOff | Fitness::Fit => Duration::ZERO,
        }
    }

    /// A paused node cannot learn that it is needed. So only one that cannot work at all pauses, and one commit ends that.
    fn decide_pause(&mut self, observed: &Observations<'_>, is_needed: bool) {
        if !observed.disk.is_stalled || observed.disk.is_stalled_but_commits {
            self.hung_since = None;
            self.pauses_gossip = false;
            return;
        }
        let hung_for = observed.now.since(*self.hung_since.get_or_insert(observed.now));
        let working = self.peers(observed).filter(|peer| observed.view.is_working(peer)).count();
        let others_suffice =
            !is_needed && observed.roster.is_some_and(|roster| working > roster.members.len() / 2);
        self.pauses_gossip |= hung_for >= PAUSE_AFTER && others_suffice;
    }

    /// The other members of the roster that gossip.
    fn peers<'a>(&self, observed: &Observations<'a>) -> impl Iterator<Item = NodeId> + use<'a> {
        let me = self.me;
        let view = observed.view;
        let members = observed.roster.into_iter().flat_map(|roster| roster.members.keys().copied());
        members.filter(move |id| *id != me && view.member(id).is_some_and(should_answer))
    }

    fn is_cut_off(&self, observed: &Observations<'_>) -> bool {
        let Some(roster) = observed.roster else { return false };
        let is_majority = |peers: usize| peers + 1 > roster.members.len() / 2;
        let unreached = self.unreached();
        let answering = self.peers(observed).filter(|peer| !unreached.contains(peer));
        is_majority(self.peers(observed).count()) && !is_majority(answering.count())
    }

    fn has_slow_disk(&self, observed: &Observations<'_>, is_needed: bool) -> bool {
        let Some(own) = self.speed.commit else { return false };
        let is_much_faster = |speed: Speed| speed.commit.is_some_and(|theirs| theirs <= own / SLOWDOWN);
        let delays_writes = is_needed && own >= VERY_SLOW_COMMIT;
        observed.disk.is_slow && (delays_writes || self.has_faster_peers(observed, is_much_faster))
    }

    /// A machine that has no peer in its home is slow for all of them, which is no fault. An unmeasured link may be fast.
    fn has_slow_links(&self, observed: &Observations<'_>) -> bool {
        let Some(own) = self.speed.bytes_per_second else { return false };
        // A peer that is unfit or has a slow disk takes chunks slowly over any link.
        let shows_link =
            |peer: &NodeId| observed.view.is_working(peer) && !observed.view.fitness(peer).blames_disk();
        let links = || self.peers(observed).filter(shows_link).map(observed.link);
        let is_much_faster =
            |speed: Speed| speed.bytes_per_second.is_some_and(|theirs| theirs / u64::from(SLOWDOWN) >= own);
        let counts_for =
            if self.verdict == Fitness::SlowLinks { KNOWN_RATE_COUNTS_FOR } else { NEW_RATE_COUNTS_FOR };
        own < SUFFICIENT_RATE
            && links().any(|link| observed.now.since(link.unthrottled_at()) < counts_for)
            && links().all(|link| link.unthrottled_rate().is_some())
            && links().any(|link| !link.is_distant())
            && self.has_faster_peers(observed, is_much_faster)
    }

    /// Whether at least half of the peers are much faster.
    fn has_faster_peers(&self, observed: &Observations<'_>, is_much_faster: impl Fn(Speed) -> bool) -> bool {
        let faster = self.peers(observed).filter(|peer| is_much_faster(self.pings.speed_of(peer))).count();
        faster > 0 && 2 * faster >= self.peers(observed).count()
    }
}

/// Whether gossip shows a member as running and able to connect.
fn should_answer(member: &Member) -> bool {
    member.state.is_running() && member.metadata.clock_unset != Some(true)
}

#[cfg(test)]
mod tests;
