//! The connections to one member: which carries the next stream, which to close, and when to try for a better one.
//!
//! A direct connection always wins over a relayed one. Every new relayed connection starts a round of hole punching, so
//! a link that is only relayed is dialled again from time to time.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kepler_protocol::api::LinkPath;
use libp2p::core::ConnectedPoint;
use libp2p::swarm::ConnectionId;
use tokio::time::Instant;

use super::Open;
use super::addresses::direct_ip;

/// How long streams may finish on a relayed connection once there is a direct one.
const HANDOVER: Duration = Duration::from_secs(5);

/// How long a second relayed connection is kept: enough for three attempts at hole punching.
const PUNCHING: Duration = Duration::from_secs(40);

/// The first wait before a relayed link is dialled again; doubled [`RETRY_DOUBLINGS`] times.
const RETRY_DIRECT: Duration = Duration::from_secs(60);
const RETRY_DOUBLINGS: u32 = 4;

pub(super) struct Connected {
    pub id: ConnectionId,
    /// Cloned into each stream: the number of clones is the number of streams.
    pub load: Arc<()>,
    relayed: bool,
    /// For a direct connection that the peer opened: from where.
    source: Option<IpAddr>,
    /// For a relayed connection that is not needed: when to close it.
    close_at: Option<Instant>,
}

impl Connected {
    pub fn streams(&self) -> usize {
        Arc::strong_count(&self.load) - 1
    }
}

#[derive(Default)]
pub(super) struct Link {
    /// Oldest first.
    pub connections: Vec<Connected>,
    pub dialing: Option<ConnectionId>,
    pub waiting: VecDeque<Open>,
    retry_at: Option<Instant>,
    retries: u32,
}

impl Link {
    /// The direct connection with the fewest streams, or else the oldest relayed one.
    pub fn best(&self) -> Option<&Connected> {
        let direct = self.connections.iter().filter(|c| !c.relayed);
        direct.min_by_key(|c| c.streams()).or(self.connections.first())
    }

    pub fn path(&self) -> Option<LinkPath> {
        self.best().map(|best| if best.relayed { LinkPath::Relayed } else { LinkPath::Direct })
    }

    pub fn is_idle(&self) -> bool {
        self.connections.is_empty() && self.dialing.is_none() && self.waiting.is_empty()
    }

    /// Adds a connection. Returns those that it replaces: if the peer now calls from another address, the connections
    /// from its old address lead nowhere, and would swallow requests until they time out.
    pub fn add(&mut self, now: Instant, id: ConnectionId, endpoint: &ConnectedPoint) -> Vec<ConnectionId> {
        let relayed = endpoint.is_relayed();
        let source = direct_ip(endpoint.get_remote_address()).filter(|_| endpoint.is_listener());
        let moved = |old: &mut Connected| {
            source.zip(old.source).is_some_and(|(new, old)| new != old && new.is_ipv4() == old.is_ipv4())
        };
        let replaced = self.connections.extract_if(.., moved).map(|old| old.id).collect();
        let spare = relayed && endpoint.is_dialer() && !self.connections.is_empty();
        let close_at = spare.then(|| now + PUNCHING);
        self.connections.push(Connected { id, load: Arc::new(()), relayed, source, close_at });
        replaced
    }

    /// Takes out the relayed connections that are to be closed now.
    pub fn expire(&mut self, now: Instant) -> Vec<ConnectionId> {
        if self.path() == Some(LinkPath::Direct) {
            for relayed in self.connections.iter_mut().filter(|c| c.relayed) {
                relayed.close_at = Some(relayed.close_at.map_or(now + HANDOVER, |at| at.min(now + HANDOVER)));
            }
        } else if let Some(in_use) = self.connections.first_mut() {
            in_use.close_at = None;
        }
        self.connections.extract_if(.., |c| c.close_at.is_some_and(|at| at <= now)).map(|c| c.id).collect()
    }

    /// Whether it is time to try again for a direct connection.
    pub fn retries_direct(&mut self, now: Instant) -> bool {
        if self.path() != Some(LinkPath::Relayed) {
            (self.retry_at, self.retries) = (None, 0);
            return false;
        }
        let wait = RETRY_DIRECT * (1 << self.retries.min(RETRY_DOUBLINGS));
        let due = *self.retry_at.get_or_insert(now + wait) <= now;
        if due {
            (self.retry_at, self.retries) = (None, self.retries.saturating_add(1));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::Endpoint;
    use libp2p::core::transport::PortUse;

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

    const DIRECT: &str = "/ip4/192.0.2.1/tcp/1";
    const RELAYED: &str = "/ip4/192.0.2.2/tcp/1/p2p-circuit";

    #[test]
    fn a_direct_connection_takes_over_from_a_relayed_one() {
        let (mut link, now) = (Link::default(), Instant::now());
        link.add(now, id(1), &dialed(RELAYED));
        assert_eq!(link.path(), Some(LinkPath::Relayed));
        link.add(now, id(2), &dialed(DIRECT));
        assert_eq!(link.best().map(|best| best.id), Some(id(2)));
        assert_eq!(link.expire(now), []);
        assert_eq!(link.expire(now + HANDOVER), [id(1)]);
        assert!(!link.retries_direct(now + RETRY_DIRECT * 100));
    }

    #[test]
    fn a_relayed_link_is_dialled_again_ever_less_often_and_keeps_its_first_connection() {
        let (mut link, start) = (Link::default(), Instant::now());
        link.add(start, id(1), &dialed(RELAYED));
        let minute = |minutes: &u32| start + Duration::from_secs(60) * *minutes;
        let retried: Vec<u32> = (0..60).filter(|at| link.retries_direct(minute(at))).collect();
        assert_eq!(retried, [1, 4, 9, 18, 35, 52]);
        link.add(start, id(2), &dialed(RELAYED));
        assert_eq!(link.best().map(|best| best.id), Some(id(1)));
        assert_eq!(link.expire(start + PUNCHING), [id(2)]);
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
