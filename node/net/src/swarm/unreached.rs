//! Members that are up, but that this node cannot dial.
//!
//! A firewall that translates no addresses shows in no other way. Where two members sit behind one each, both fail to dial
//! the other, so both ask for a relay.

use std::collections::HashMap;
use std::time::Duration;

use libp2p::identity::PeerId;
use tokio::time::Instant;

/// How long a member may be without a direct connection. Gossip suspects one that is switched off before that.
const PATIENCE: Duration = Duration::from_secs(3);

/// When each was dialled first. It holds only members of the view.
#[derive(Default)]
pub(super) struct UnreachedPeers(HashMap<PeerId, Instant>);

impl UnreachedPeers {
    /// A member without a direct connection is being dialled.
    pub fn dialing(&mut self, now: Instant, peer: PeerId) {
        self.0.entry(peer).or_insert(now);
    }

    /// A dial between the two has succeeded, in either direction.
    pub fn reached(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    /// The member is suspected, or a hole to it was punched. That counts only early: later the hole may have been punched
    /// through this node's relay, and the next one needs the relay again.
    pub fn excused(&mut self, now: Instant, peer: &PeerId) {
        if self.0.get(peer).is_some_and(|since| now < *since + PATIENCE) {
            self.0.remove(peer);
        }
    }

    /// Forgets members that are dead or gone.
    pub fn retain(&mut self, is_member: impl Fn(&PeerId) -> bool) {
        self.0.retain(|peer, _| is_member(peer));
    }

    pub fn any(&self, now: Instant) -> bool {
        self.0.values().any(|since| now >= *since + PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_counts_once_it_stays_unreached_and_until_it_is_dialled_or_dead() {
        let (mut unreached, peer, now) = (UnreachedPeers::default(), PeerId::random(), Instant::now());
        unreached.dialing(now, peer);
        assert!(!unreached.any(now));
        unreached.excused(now, &peer);
        assert!(!unreached.any(now + PATIENCE));

        let ends: [fn(&mut UnreachedPeers, &PeerId); 2] =
            [UnreachedPeers::reached, |all, _| all.retain(|_| false)];
        for end in ends {
            unreached.dialing(now, peer);
            unreached.excused(now + PATIENCE, &peer);
            assert!(unreached.any(now + PATIENCE), "a punched hole still needs the relay");
            end(&mut unreached, &peer);
            assert!(!unreached.any(now + PATIENCE));
        }
    }
}
