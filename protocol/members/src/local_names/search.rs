//! Schedules the questions for the names of silent members, and keeps the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::HomeAddress;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(120));

/// The most names that one round asks for.
pub(super) const NAMES_AT_ONCE: usize = 16;

/// The most addresses that are kept of one answer.
pub(super) const ADDRESSES_OF_A_NAME: usize = 2;

/// The search from one address. A node that moves starts a new one, and so asks at once.
#[derive(Debug)]
pub struct MemberSearch {
    home: HomeAddress,
    silent: BTreeMap<NodeId, SilentMember>,
}

#[derive(Debug, Default)]
struct SilentMember {
    questions: u32,
    next_question: Instant,
    addresses: Vec<Ipv4Addr>,
}

impl MemberSearch {
    /// A search that has asked nothing yet.
    pub const fn new(home: HomeAddress) -> Self {
        Self { home, silent: BTreeMap::new() }
    }

    /// Takes the members that are silent now, and returns those to ask for.
    pub fn handle_silent(&mut self, now: Instant, silent: &BTreeSet<NodeId>) -> Vec<NodeId> {
        self.silent.retain(|id, _| silent.contains(id));
        for id in silent {
            self.silent.entry(*id).or_default();
        }
        let mut due: Vec<_> =
            self.silent.iter_mut().filter(|(_, member)| member.next_question <= now).collect();
        due.sort_by_key(|(_, member)| member.next_question);
        due.truncate(NAMES_AT_ONCE);
        for (_, member) in &mut due {
            member.next_question = now + BACKOFF.delay(member.questions);
            member.questions = member.questions.saturating_add(1);
        }
        due.into_iter().map(|(id, _)| *id).collect()
    }

    /// Takes an answer. Any device can send one, so it must not direct datagrams out of the subnet.
    pub fn handle_answer(&mut self, id: NodeId, mut addresses: Vec<Ipv4Addr>) {
        addresses.retain(|ip| self.home.is_beside(*ip));
        addresses.truncate(ADDRESSES_OF_A_NAME);
        if let Some(member) = self.silent.get_mut(&id) {
            member.addresses = addresses;
        }
    }

    /// Further addresses at which to probe the silent members.
    pub fn addresses(&self) -> impl Iterator<Item = (NodeId, Ipv4Addr)> {
        self.silent.iter().flat_map(|(id, member)| member.addresses.iter().map(|ip| (*id, *ip)))
    }
}
