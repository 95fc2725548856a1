//! The network: what becomes of a message, link by link.
//!
//! Datagrams and streams have each their own directed graph of who hears whom. A link has latency,
//! bandwidth, and probabilities of loss, duplication and delay. A stream link that is cut in one
//! direction is half open: what was asked arrives, what is answered does not.
//!
//! The network decides fates and keeps no messages: the world schedules the deliveries.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::time::Instant;

use crate::chance::chance;

/// A node, by its place in the cluster.
pub type Place = usize;

/// How a link behaves. Probabilities are parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The least time a message takes.
    pub latency: Duration,
    /// Up to so much more, drawn for each message: what reorders.
    pub jitter: Duration,
    /// Datagrams lost. Streams lose nothing: they are late by a retransmission instead.
    pub loss: u32,
    /// Messages that arrive twice: datagrams, and requests and answers too, as if sent again.
    pub duplication: u32,
    /// Messages that are held back.
    pub delay: u32,
    /// For how many milliseconds: at least the first number, and less than the second.
    pub delay_millis: (u64, u64),
    /// Datagrams after which an attacker sends something like them.
    pub forged: u32,
    /// Bytes a second; messages queue behind one another.
    pub bandwidth: u64,
    /// Whether datagrams pass.
    pub datagrams: bool,
    /// Whether streams pass.
    pub streams: bool,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            latency: Duration::from_micros(200),
            jitter: Duration::from_micros(800),
            loss: 0,
            duplication: 0,
            delay: 0,
            delay_millis: (0, 10_000),
            forged: 0,
            bandwidth: 100_000_000,
            datagrams: true,
            streams: true,
        }
    }
}

impl Link {
    /// A link without faults or a limit on bandwidth, on which a message takes from `least` to `most`.
    pub fn taking(least: Duration, most: Duration) -> Self {
        Self { latency: least, jitter: most - least, bandwidth: u64::MAX, ..Self::default() }
    }
}

/// What went over the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams sent.
    pub datagrams: u64,
    /// Requests and answers sent.
    pub messages: u64,
    /// Of both, what was lost or cut off.
    pub lost: u64,
    /// Of both, what arrived twice.
    pub doubled: u64,
}

/// The one queue in which all that a node sends waits.
struct Uplink {
    /// Bytes a second.
    bandwidth: u64,
    /// When the queue is empty again.
    busy: Instant,
    /// The depth of the queue, if bulk transfers keep it between half full and full.
    filled: Duration,
}

/// All links.
pub struct Network {
    links: BTreeMap<(Place, Place), Link>,
    busy: BTreeMap<(Place, Place), Instant>,
    uplinks: BTreeMap<Place, Uplink>,
    /// Every link that [`Network::change`] has not set apart.
    pub usual: Link,
    /// A partition: the side of each node, 0 if it has no entry. Nothing passes between different sides.
    pub sides: Vec<usize>,
    random: fastrand::Rng,
    /// What went over it.
    pub traffic: Traffic,
}

impl Network {
    /// A network where every link is `usual`.
    pub fn new(usual: Link, random: fastrand::Rng) -> Self {
        Self {
            links: BTreeMap::new(),
            busy: BTreeMap::new(),
            uplinks: BTreeMap::new(),
            usual,
            sides: Vec::new(),
            random,
            traffic: Traffic::default(),
        }
    }

    pub fn link(&self, from: Place, to: Place) -> Link {
        let link = self.links.get(&(from, to)).copied().unwrap_or(self.usual);
        let side = |node: Place| self.sides.get(node).copied().unwrap_or(0);
        if side(from) == side(to) { link } else { Link { datagrams: false, streams: false, ..link } }
    }

    /// Whether requests and answers pass from one node to another.
    pub fn passes(&self, from: Place, to: Place) -> bool {
        self.link(from, to).streams
    }

    /// Cuts one direction of a link.
    pub fn cut(&mut self, from: Place, to: Place) {
        self.change(from, to, |link| (link.datagrams, link.streams) = (false, false));
    }

    /// Changes one direction of a link.
    pub fn change(&mut self, from: Place, to: Place, change: impl FnOnce(&mut Link)) {
        change(self.links.entry((from, to)).or_insert(self.usual));
    }

    /// Gives a node an uplink of so many bytes a second, in whose one queue all its messages wait.
    pub fn limit_uplink(&mut self, node: Place, bandwidth: u64) {
        self.uplinks.insert(
            node,
            Uplink { bandwidth: bandwidth.max(1), busy: Instant::ZERO, filled: Duration::ZERO },
        );
    }

    /// The same, with bulk transfers that keep a queue of this depth between half full and full.
    pub fn fill_uplink(&mut self, node: Place, bandwidth: u64, depth: Duration) {
        self.uplinks.insert(node, Uplink { bandwidth: bandwidth.max(1), busy: Instant::ZERO, filled: depth });
    }

    /// Makes every link as usual, and ends a partition.
    pub fn heal(&mut self) {
        self.links.clear();
        self.sides.fill(0);
    }

    /// Lets pass, datagrams and streams alike, what `hears(from, to)` says and nothing else.
    pub fn connect(&mut self, nodes: usize, hears: impl Fn(Place, Place) -> bool) {
        for from in 0..nodes {
            for to in (0..nodes).filter(|to| *to != from) {
                let passes = hears(from, to);
                self.change(from, to, |link| (link.datagrams, link.streams) = (passes, passes));
            }
        }
    }

    /// When a datagram arrives: never, once, or more than once.
    pub fn datagram(&mut self, now: Instant, from: Place, to: Place, bytes: usize) -> Vec<Instant> {
        self.traffic.datagrams += 1;
        let link = self.link(from, to);
        if !link.datagrams || chance(&mut self.random, link.loss) {
            self.traffic.lost += 1;
            return Vec::new();
        }
        self.arrivals(now, from, to, bytes, link)
    }

    /// When a request or an answer arrives. An empty list is a cut link: the sender learns nothing.
    pub fn stream(&mut self, now: Instant, from: Place, to: Place, bytes: usize) -> Vec<Instant> {
        self.traffic.messages += 1;
        let mut link = self.link(from, to);
        if !link.streams {
            self.traffic.lost += 1;
            return Vec::new();
        }
        if chance(&mut self.random, link.loss) {
            link.latency += Duration::from_millis(200);
        }
        self.arrivals(now, from, to, bytes, link)
    }

    /// When a message arrives, whether or not its link is cut: never, once or twice. This is for a world that asks
    /// [`Network::passes`] on arrival, so that a cut also hits the messages in flight.
    pub fn transit(&mut self, now: Instant, from: Place, to: Place) -> Vec<Instant> {
        let link = self.link(from, to);
        if chance(&mut self.random, link.loss) { Vec::new() } else { self.arrivals(now, from, to, 0, link) }
    }

    fn arrivals(&mut self, now: Instant, from: Place, to: Place, bytes: usize, link: Link) -> Vec<Instant> {
        let now = self.uplinks.get_mut(&from).map_or(now, |uplink| {
            let depth = uplink.filled.as_micros() as u64;
            let bulk = if depth == 0 { 0 } else { self.random.u64(depth / 2..=depth) };
            let sending = Duration::from_micros(bytes as u64 * 1_000_000 / uplink.bandwidth);
            uplink.busy = uplink.busy.max(now + Duration::from_micros(bulk)) + sending;
            uplink.busy
        });
        let busy = self.busy.entry((from, to)).or_default();
        let sending = Duration::from_micros(bytes as u64 * 1_000_000 / link.bandwidth.max(1));
        *busy = (*busy).max(now) + sending;
        let sent = *busy;
        let mut arrivals = vec![self.arrival(sent, link)];
        if chance(&mut self.random, link.duplication) {
            self.traffic.doubled += 1;
            arrivals.push(self.arrival(sent, link));
        }
        arrivals
    }

    fn arrival(&mut self, sent: Instant, link: Link) -> Instant {
        let mut taken = link.latency;
        taken += Duration::from_micros(self.random.u64(0..=link.jitter.as_micros() as u64));
        if chance(&mut self.random, link.delay) {
            taken += Duration::from_millis(self.random.u64(link.delay_millis.0..link.delay_millis.1));
        }
        sent + taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(usual: Link) -> Network {
        Network::new(usual, fastrand::Rng::with_seed(7))
    }

    #[test]
    fn a_cut_link_passes_nothing_and_its_other_direction_does() {
        let mut network = network(Link::default());
        network.connect(2, |from, _| from == 0);
        assert_eq!(network.datagram(Instant::ZERO, 0, 1, 10).len(), 1);
        assert_eq!(network.stream(Instant::ZERO, 1, 0, 10).len(), 0);
        network.heal();
        assert_eq!(network.stream(Instant::ZERO, 1, 0, 10).len(), 1);
    }

    #[test]
    fn partitions_and_cuts_last_until_the_network_heals() {
        let mut network = network(Link::default());
        network.sides = vec![0, 1];
        network.cut(2, 0);
        let passing =
            |network: &Network| [(0, 1), (1, 0), (0, 2), (2, 0)].map(|(from, to)| network.passes(from, to));
        assert_eq!(passing(&network), [false, false, true, false]);
        assert_eq!(network.datagram(Instant::ZERO, 0, 1, 10), []);
        network.heal();
        assert_eq!(passing(&network), [true; 4]);
    }

    #[test]
    fn a_message_in_transit_is_delayed_or_lost_but_not_cut_off() {
        let link = Link::taking(Duration::from_millis(1), Duration::from_millis(2));
        let mut network = network(Link { delay: 1_000_000, delay_millis: (100, 101), ..link });
        network.cut(0, 1);
        let millis = network.transit(Instant::ZERO, 0, 1)[0].since(Instant::ZERO).as_millis();
        assert!((101..=102).contains(&millis), "{millis} ms");
        network.usual.loss = 1_000_000;
        assert_eq!(network.transit(Instant::ZERO, 1, 0), []);
    }

    #[test]
    fn loss_and_duplication_come_as_often_as_asked() {
        let usual = Link { loss: 250_000, duplication: 500_000, ..Link::default() };
        let mut network = network(usual);
        let counts: Vec<usize> = (0..4000).map(|_| network.datagram(Instant::ZERO, 0, 1, 10).len()).collect();
        let of = |n| counts.iter().filter(|c| **c == n).count();
        assert!((900..1100).contains(&of(0)), "{} of 4,000 lost", of(0));
        assert!((1400..1600).contains(&of(2)), "{} of 4,000 doubled", of(2));
    }

    #[test]
    fn a_message_waits_behind_the_bulk_data_of_a_full_uplink() {
        let mut network =
            network(Link { latency: Duration::ZERO, jitter: Duration::ZERO, ..Link::default() });
        network.fill_uplink(0, 1_000_000, Duration::from_millis(200));
        let millis = |arrivals: Vec<Instant>| arrivals[0].since(Instant::ZERO).as_millis();
        assert!((100..=200).contains(&millis(network.datagram(Instant::ZERO, 0, 1, 10))));
        assert_eq!(millis(network.datagram(Instant::ZERO, 1, 0, 10)), 0);
    }

    #[test]
    fn a_narrow_link_queues() {
        let usual = Link { bandwidth: 1000, jitter: Duration::ZERO, ..Link::default() };
        let mut network = network(usual);
        let first = network.stream(Instant::ZERO, 0, 1, 500)[0];
        let second = network.stream(Instant::ZERO, 0, 1, 500)[0];
        assert_eq!(second - first, Duration::from_millis(500));
    }
}
