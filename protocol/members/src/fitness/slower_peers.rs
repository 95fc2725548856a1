//! Which peers answer much later than the quickest majority, such as a machine in another home.
//!
//! That is no fault, and each node judges it for itself. Noise must never single out one of several equal machines. So a
//! peer becomes slower only if the shortest of many answers is far above the *usual* time of the majority. It stays so while
//! it is far above their shortest time, and one quick answer ends it.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_types::fitness::{AnswerTime, Responsiveness};
use kepler_types::link::Link;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Observations;

/// How many times longer a slower peer takes.
const SLOWDOWN: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct SlowerPeers {
    pub certain: BTreeSet<NodeId>,
    /// Those whose few answers so far were slow. Further pings decide.
    pub suspected: BTreeSet<NodeId>,
}

/// One kind of request by which peers are compared.
struct Measure {
    time: fn(&Link, Instant) -> Option<AnswerTime>,
    /// How long this node's own part of such a request takes.
    own: Duration,
    /// A smaller difference is not worth a queued copy.
    least_gap: Duration,
}

/// The slower ones of `peers`, which are the other running members of the roster.
pub(super) fn find(observed: &Observations<'_>, peers: &[NodeId]) -> SlowerPeers {
    let network = Measure {
        time: AnswerTime::of_round_trips,
        own: Duration::ZERO,
        least_gap: Duration::from_millis(10),
    };
    let disk = Measure {
        time: AnswerTime::of_small_copies,
        own: observed.disk.usual_commit.unwrap_or_default(),
        least_gap: Duration::from_millis(20),
    };
    // A round trip within this machine measures only its scheduler.
    let is_remote =
        |peer: &NodeId| observed.view.member(peer).is_some_and(|member| !member.metadata.addr.is_loopback());
    let mut slower = network.compare(observed, &Vec::from_iter(peers.iter().copied().filter(is_remote)));
    slower.certain.extend(disk.compare(observed, peers).certain);
    slower
}

impl Measure {
    fn compare(&self, observed: &Observations<'_>, peers: &[NodeId]) -> SlowerPeers {
        let mut slower = SlowerPeers::default();
        let Some(majority) = self.of_quickest_majority(observed, peers) else { return slower };
        for peer in peers {
            let link = (observed.link)(*peer);
            let Some(time) = (self.time)(&link, observed.now) else { continue };
            let of_majority =
                if link.is_slower() { majority.shortest } else { majority.usual.max(majority.shortest) };
            if !self.is_far_above(time.shortest, of_majority) {
                continue;
            }
            if link.is_slower() || time.is_certain {
                slower.certain.insert(*peer);
            } else {
                slower.suspected.insert(*peer);
            }
        }
        slower
    }

    /// The time of the last peer that this node needs for a majority; `None` if too few work well.
    fn of_quickest_majority(&self, observed: &Observations<'_>, peers: &[NodeId]) -> Option<AnswerTime> {
        let mut times = Vec::new();
        for peer in peers {
            let link = (observed.link)(*peer);
            if Responsiveness::of(observed.view.fitness(peer), &link, observed.now) < Responsiveness::Lagging
            {
                times.extend((self.time)(&link, observed.now));
            }
        }
        times.sort_by_key(|time| time.shortest);
        let needed_peers = observed.roster?.members.len() / 2;
        times.get(needed_peers.checked_sub(1)?).copied()
    }

    fn is_far_above(&self, time: Duration, of_majority: Duration) -> bool {
        let needed = of_majority.max(self.own);
        time >= needed * SLOWDOWN && time >= needed + self.least_gap
    }
}
