//! Elects the member that answers for the cluster's name. Two established responders never notice each other, so a member
//! stops as soon as it is no longer elected.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::fitness::Grade;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::State;

use super::HomeAddress;

/// The wait before a claim. Without it, the previous holder's last packets count as a conflict.
const CLAIM_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(120));

const DEFAULT_HTTP_PORT: u16 = 3000;

/// A member that offers to answer for the name in its home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub id: NodeId,
    /// Its state in gossip.
    pub state: State,
    /// Where it serves HTTP in its home.
    pub gateway: SocketAddrV4,
    /// Whether its datagrams come from that address. Two homes often have the same subnet.
    pub is_direct: bool,
    /// How fit it says it is. Only `NameOffer` uses this, and the election does not.
    pub grade: Grade,
}

impl Candidate {
    /// A suspect counts as gone: the wait before a claim gives it time to refute.
    const fn is_running(&self) -> bool {
        self.state.is_running()
    }
}

/// The result for one home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    /// The port that goes with the name.
    pub port: u16,
    /// `None` if no running member serves that port.
    pub holder: Option<NodeId>,
}

impl Election {
    /// Elects the first running member that serves the home's usual port; `None` if the home has no candidate.
    pub fn hold(home: HomeAddress, candidates: &[Candidate]) -> Option<Self> {
        let in_subnet = candidates.iter().filter(|it| home.is_beside(*it.gateway.ip()));
        // Members that are off count for the port, because bookmarks have it.
        let neighbours = in_subnet.filter(|it| it.is_direct || !it.is_running());
        let mut ports = BTreeMap::<u16, usize>::new();
        for neighbour in neighbours.clone() {
            *ports.entry(neighbour.gateway.port()).or_default() += 1;
        }
        let (port, _) =
            ports.into_iter().min_by_key(|&(port, count)| (Reverse(count), port != DEFAULT_HTTP_PORT))?;
        let eligible = neighbours.filter(|it| it.is_running() && it.gateway.port() == port);
        let holder = eligible.min_by_key(|it| (it.state != State::Alive, it.id));
        Some(Self { port, holder: holder.map(|it| it.id) })
    }
}

/// When an elected member answers for the name.
#[derive(Debug, Default)]
pub struct HolderTenure {
    /// Since the election, or the last conflict.
    waits_since: Option<Instant>,
    conflicts: u32,
    running: Vec<NodeId>,
}

impl HolderTenure {
    /// Takes the result of an election, and returns whether to answer for the name now.
    pub fn handle_election(&mut self, now: Instant, is_elected: bool, candidates: &[Candidate]) -> bool {
        if !is_elected {
            *self = Self::default();
            return false;
        }
        let running: Vec<NodeId> = candidates.iter().filter(|it| it.is_running()).map(|it| it.id).collect();
        if running != self.running {
            // The member that had the name may be gone.
            self.conflicts = 0;
            self.running = running;
        }
        let waits_since = *self.waits_since.get_or_insert(now);
        now.since(waits_since) >= CLAIM_BACKOFF.delay(self.conflicts)
    }

    /// Another machine answers for the name.
    pub const fn handle_conflict(&mut self, now: Instant) {
        self.waits_since = Some(now);
        self.conflicts = self.conflicts.saturating_add(1);
    }
}
