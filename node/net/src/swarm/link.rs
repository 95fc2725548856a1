//! The connections to one member: which carries the next stream, which to close, and when to try for a better one.
//!
//! A direct connection always wins over a relayed one. A round of hole punching needs a new relayed connection, so
//! the leading end dials a link that is only relayed again: soon at first, and then ever less often.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kepler_types::backoff::Backoff;
use libp2p::core::ConnectedPoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::ConnectionId;
use tokio::time::Instant;

use super::Open;
use super::addresses::direct_ip;
use super::limits::HANDSHAKE;
use super::paths::Remote;

/// How long streams may finish on a relayed connection once there is a direct one. Longer ones are repeated there.
const HANDOVER: Duration = Duration::from_secs(5);

/// How long a second relayed connection is kept: enough for three attempts at hole punching.
const PUNCHING: Duration = Duration::from_secs(40);

/// The wait before a relayed link is dialled again.
const DIAL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(1_024));

/// A direct connection that has lasted this long resets that wait. One that breaks sooner counts as a failed attempt.
const STABLE: Duration = Duration::from_secs(60);

/// How a connection came about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConnectionOrigin {
    Accepted,
    Dialed,
    /// Dialled from the listening port, as hole punching does.
    Punched,
}

pub(super) struct OpenConnection {
    pub id: ConnectionId,
    /// Cloned into each stream: the number of clones is the number of streams.
    pub load: Arc<()>,
    remote: Remote,
    opened: ConnectionOrigin,
    since: Instant,
    /// This node's address as the peer reports it on this connection.
    seen_at: Option<IpAddr>,
    /// For a relayed connection that is not needed: when to close it.
    close_at: Option<Instant>,
}

impl OpenConnection {
    pub fn streams(&self) -> usize {
        Arc::strong_count(&self.load) - 1
    }

    fn is_relayed(&self) -> bool {
        self.remote == Remote::Relayed
    }

    /// Whether this connection leads nowhere, given that the peer has opened a `new` one.
    fn is_outdated_by(&self, new: &Self) -> bool {
        match (self.remote, new.remote) {
            // The peer has moved.
            (Remote::Direct(old), Remote::Direct(ip)) => {
                self.opened == ConnectionOrigin::Accepted && old != ip && old.is_ipv4() == ip.is_ipv4()
            }
            // The peer asks a relay only while it has no direct connection, but may dial both ways at once.
            (Remote::Direct(_), Remote::Relayed) => {
                self.opened == ConnectionOrigin::Punched || self.since + HANDSHAKE < new.since
            }
            (Remote::Relayed, _) => false,
        }
    }
}

#[derive(Default)]
pub(super) struct Link {
    /// Oldest first.
    pub connections: Vec<OpenConnection>,
    pub dialing: Option<ConnectionId>,
    /// That dial goes to the member's other address, because the first one failed.
    pub is_second_try: bool,
    pub waiting: VecDeque<Open>,
    /// The earliest time of the next attempt at a direct connection; `None` is now.
    retry_at: Option<Instant>,
    retries: u32,
}

impl Link {
    /// The direct connection with the fewest streams, or else the oldest relayed one.
    pub fn best(&self) -> Option<&OpenConnection> {
        let direct = self.connections.iter().filter(|c| !c.is_relayed());
        direct.min_by_key(|c| c.streams()).or(self.connections.first())
    }

    /// The other end of the best connection.
    pub fn remote(&self) -> Option<Remote> {
        self.best().map(|best| best.remote)
    }

    pub fn is_direct(&self) -> bool {
        self.best().is_some_and(|best| !best.is_relayed())
    }

    pub fn is_idle(&self) -> bool {
        self.connections.is_empty() && self.dialing.is_none() && self.waiting.is_empty()
    }

    /// Adds a connection. Takes out those that it shows to be dead, which would swallow requests until they time out.
    pub fn add(&mut self, now: Instant, id: ConnectionId, endpoint: &ConnectedPoint) -> Vec<ConnectionId> {
        let direct = direct_ip(endpoint.get_remote_address()).filter(|_| !endpoint.is_relayed());
        let opened = match endpoint {
            ConnectedPoint::Listener { .. } => ConnectionOrigin::Accepted,
            ConnectedPoint::Dialer { port_use: PortUse::Reuse, .. } if direct.is_some() => {
                ConnectionOrigin::Punched
            }
            ConnectedPoint::Dialer { .. } => ConnectionOrigin::Dialed,
        };
        let spare = direct.is_none() && opened == ConnectionOrigin::Dialed && !self.connections.is_empty();
        let remote = direct.map_or(Remote::Relayed, Remote::Direct);
        let close_at = spare.then(|| now + PUNCHING);
        let new =
            OpenConnection { id, load: Arc::new(()), remote, opened, since: now, seen_at: None, close_at };
        let dead = self.take(|old| opened == ConnectionOrigin::Accepted && old.is_outdated_by(&new));
        if self.connections.is_empty() {
            // Either end may be at another address now, so earlier failures say nothing.
            (self.retry_at, self.retries) = (None, 0);
        }
        self.connections.push(new);
        match (remote, opened) {
            // A connection from the other end starts no hole punching.
            (Remote::Relayed, ConnectionOrigin::Accepted) => {}
            // A round begins, and a second one would disturb it.
            (Remote::Relayed, _) => self.retry_at = Some(now + self.backoff().max(PUNCHING)),
            (Remote::Direct(_), _) => self.retry_at = Some(now + self.backoff()),
        }
        dead
    }

    /// Records the address at which the peer sees this node on a connection.
    pub fn observed(&mut self, id: ConnectionId, ip: IpAddr) {
        if let Some(connection) = self.connections.iter_mut().find(|connection| connection.id == id) {
            connection.seen_at = Some(ip);
        }
    }

    /// Takes out the connections through a hole in this node's NAT, except those through its `current` address.
    pub fn take_punched_elsewhere(&mut self, current: IpAddr) -> Vec<ConnectionId> {
        self.take(|connection| {
            connection.opened == ConnectionOrigin::Punched && connection.seen_at != Some(current)
        })
    }

    /// Takes out the relayed connections that are to be closed now.
    ///
    /// Without a direct connection only the end that `leads` closes any. When both dial at once, each may take its own
    /// connection for the spare one, and none would be left.
    pub fn expire(&mut self, now: Instant, leads: bool) -> Vec<ConnectionId> {
        if self.is_direct() {
            for relayed in self.connections.iter_mut().filter(|c| c.is_relayed()) {
                relayed.close_at = Some(relayed.close_at.map_or(now + HANDOVER, |at| at.min(now + HANDOVER)));
            }
        } else {
            let kept = if leads { 1 } else { usize::MAX };
            self.connections.iter_mut().take(kept).for_each(|connection| connection.close_at = None);
        }
        self.take(|connection| connection.close_at.is_some_and(|at| at <= now))
    }

    /// Whether it is time to dial again for a direct connection.
    pub fn retries_direct(&mut self, now: Instant) -> bool {
        if self.connections.iter().any(|c| !c.is_relayed() && c.since + STABLE <= now) {
            (self.retry_at, self.retries) = (None, 0);
        }
        let is_due = self.remote() == Some(Remote::Relayed)
            && self.dialing.is_none()
            && self.retry_at.is_none_or(|at| at <= now);
        if is_due {
            self.retries = self.retries.saturating_add(1);
            self.retry_at = Some(now + self.backoff());
        }
        is_due
    }

    fn backoff(&self) -> Duration {
        DIAL_BACKOFF.delay(self.retries)
    }

    fn take(&mut self, is_taken: impl Fn(&OpenConnection) -> bool) -> Vec<ConnectionId> {
        self.connections.extract_if(.., |connection| is_taken(connection)).map(|taken| taken.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::Endpoint;

    use super::*;

    fn id(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    fn dialed(address: &str) -> ConnectedPoint {
        let address = address.parse().expect("an address");
        ConnectedPoint::Dialer { address, role_override: Endpoint::Dialer, port_use: PortUse::New }
    }

    fn accepted(from: &str) -> ConnectedPoint {
        let parse = |text: &str| text.parse().expect("an address");
        ConnectedPoint::Listener { local_addr: parse("/ip4/192.0.2.9/tcp/1"), send_back_addr: parse(from) }
    }

    fn accepted_by_relay() -> ConnectedPoint {
        let local_addr = RELAYED.parse().expect("an address");
        ConnectedPoint::Listener { local_addr, send_back_addr: libp2p::Multiaddr::empty() }
    }

    fn punched() -> ConnectedPoint {
        let address = DIRECT.parse().expect("an address");
        ConnectedPoint::Dialer { address, role_override: Endpoint::Dialer, port_use: PortUse::Reuse }
    }

    const SECOND: Duration = Duration::from_secs(1);
    const DIRECT: &str = "/ip4/192.0.2.1/tcp/1";
    const RELAYED: &str = "/ip4/192.0.2.2/tcp/1/p2p-circuit";

    #[test]
    fn a_direct_connection_takes_over_from_a_relayed_one() {
        let (mut link, now) = (Link::default(), Instant::now());
        link.add(now, id(1), &dialed(RELAYED));
        assert_eq!(link.remote(), Some(Remote::Relayed));
        link.add(now, id(2), &dialed(DIRECT));
        assert_eq!(link.best().map(|best| best.id), Some(id(2)));
        assert_eq!(link.expire(now, false), []);
        assert_eq!(link.expire(now + HANDOVER, false), [id(1)]);
        assert!(!link.retries_direct(now + DIAL_BACKOFF.delay(0) * 100));
    }

    #[test]
    fn a_relayed_link_is_punched_again_ever_less_often_and_keeps_its_first_connection() {
        let (mut link, start) = (Link::default(), Instant::now());
        link.add(start, id(0), &dialed(RELAYED));
        let mut rounds = Vec::new();
        for second in 0..3600 {
            let now = start + SECOND * second;
            assert!(!link.expire(now, true).contains(&id(0)));
            if link.retries_direct(now) {
                assert_eq!(link.connections.len(), 1, "the previous round is over");
                link.add(now, id(second as usize), &dialed(RELAYED));
                rounds.push(second);
            }
        }
        assert_eq!(rounds, [40, 80, 120, 160, 200, 240, 304, 432, 688, 1200, 2224, 3248]);
        assert_eq!(link.best().map(|best| best.id), Some(id(0)));
    }

    #[test]
    fn a_dial_that_starts_no_round_is_repeated_within_seconds() {
        let (mut link, start) = (Link::default(), Instant::now());
        link.add(start, id(1), &accepted_by_relay());
        link.dialing = Some(id(2));
        assert!(!link.retries_direct(start), "an earlier dial is under way");
        link.dialing = None;
        // As while gossip has not brought the peer's relays yet.
        let dials: Vec<u32> =
            (0..20).filter(|second| link.retries_direct(start + SECOND * *second)).collect();
        assert_eq!(dials, [0, 2, 6, 14]);
    }

    #[test]
    fn a_punched_connection_that_breaks_is_punched_again_within_seconds() {
        let (mut link, mut now) = (Link::default(), Instant::now());
        link.add(now, id(1), &dialed(RELAYED));
        let mut wait_after = |lifetime: Duration| {
            link.add(now, id(2), &punched());
            now += lifetime;
            assert!(!link.retries_direct(now));
            link.connections.retain(OpenConnection::is_relayed);
            let wait = (0..100).find(|second| link.retries_direct(now + SECOND * *second)).expect("a retry");
            now += SECOND * wait;
            wait
        };
        let lifetimes =
            [Duration::ZERO, Duration::ZERO, Duration::ZERO, Duration::ZERO, STABLE, Duration::ZERO];
        assert_eq!(lifetimes.map(&mut wait_after), [1, 2, 4, 8, 0, 2]);
    }

    #[test]
    fn the_backoff_ends_with_the_last_connection() {
        let (mut link, now) = (Link::default(), Instant::now());
        link.add(now, id(1), &dialed(RELAYED));
        link.connections.clear();
        link.add(now, id(2), &accepted_by_relay());
        assert!(link.retries_direct(now));
    }

    #[test]
    fn ends_that_dial_each_other_at_once_keep_one_of_the_two_connections() {
        let start = Instant::now();
        let closed = [true, false].map(|leads| {
            let mut link = Link::default();
            link.add(start, id(1), &accepted_by_relay());
            link.add(start, id(2), &dialed(RELAYED));
            link.expire(start + PUNCHING, leads)
        });
        assert_eq!(closed, [vec![id(2)], vec![]]);
    }

    #[test]
    fn a_new_public_address_spares_the_holes_that_were_punched_there() {
        let (mut link, now) = (Link::default(), Instant::now());
        let [old, new] = [[192, 0, 2, 8], [192, 0, 2, 9]].map(IpAddr::from);
        for number in 1..=3 {
            link.add(now, id(number), &punched());
        }
        link.add(now, id(4), &dialed(DIRECT));
        link.observed(id(1), old);
        link.observed(id(2), new);
        assert_eq!(link.take_punched_elsewhere(new), [id(1), id(3)]);
    }

    #[test]
    fn a_peer_that_asks_a_relay_again_has_lost_its_direct_connections() {
        let (mut link, start) = (Link::default(), Instant::now());
        let relayed = accepted_by_relay();
        link.add(start, id(1), &dialed(DIRECT));
        assert_eq!(link.add(start + HANDSHAKE, id(2), &relayed), [], "it dialled before there was one");
        assert_eq!(link.add(start + HANDSHAKE * 2, id(3), &relayed), [id(1)]);

        let mut link = Link::default();
        link.add(start, id(1), &relayed);
        assert!(link.retries_direct(start), "hole punching needs a connection from this end");
    }

    #[test]
    fn a_peer_that_calls_from_a_new_address_replaces_its_old_connections() {
        let (mut link, now) = (Link::default(), Instant::now());
        link.add(now, id(1), &accepted("/ip4/192.0.2.1/tcp/1"));
        assert_eq!(link.add(now, id(2), &accepted("/ip4/192.0.2.1/tcp/2")), []);
        assert_eq!(link.add(now, id(3), &dialed("/ip4/192.0.2.7/tcp/1")), []);
        assert_eq!(link.add(now, id(4), &accepted("/ip4/192.0.2.5/tcp/1")), [id(1), id(2)]);
    }
}
