//! Whether the database of a restarted node is the latest.
//!
//! A node's *mark* is a counter that grows with its commits. The other members remember the greatest that they saw.
//!
//! A node that was restored from a backup has forgotten its votes. Its database is *proved* when a majority of the
//! roster, this node included, has answered this start's nonce without remembering a greater mark. Nodes that were
//! restored together cannot expose each other. So if that majority needs an unproved member, the others get time to
//! object.
//!
//! The proof can be wrong: the member that knows better may be off, or the process may have been put back in time with its
//! memory. So every message between replicas carries its receiver's mark as the sender remembers it. A node that is behind
//! learns that before it answers, and proves nothing to that sender.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::held::majority_of_members;
use super::{Council, Event};
use crate::roster::Roster;
use crate::roster::message::Mark;
use crate::storage::{Result, Storage};

/// How long a majority of unproved members waits for a member that gossip does not show.
const WAIT_FOR_UNSEEN: Duration = Duration::from_secs(3);

/// The longest wait for a member that has not answered.
const WAIT_FOR_ANY: Duration = Duration::from_secs(30);

/// By how much a transaction raises the mark. A restored node goes on writing, and must not overtake the mark that a member
/// remembers before that member has spoken. So the mark grows slowly just after a start, and while a member is away.
const STEP_AT_START: u64 = 1;
const STEP_IN_OUTAGE: u64 = 1 << 12;
const STEP_WITH_ALL: u64 = 1 << 26;

/// The responses to this start's nonce.
#[derive(Debug)]
pub(super) struct Proof {
    /// Drawn at this start.
    pub nonce: u64,
    /// Whether the database is known to be the latest.
    pub proved: bool,
    began: Instant,
    /// When a majority had agreed.
    majority_at: Option<Instant>,
    /// The members that have answered the nonce and remember no greater mark.
    agreed: BTreeMap<NodeId, Witness>,
}

/// A member that answered the nonce. It is unrelated to [`Roster::is_witness`].
#[derive(Debug)]
struct Witness {
    database: DatabaseId,
    is_proved: bool,
}

impl Proof {
    pub const fn new(nonce: u64, now: Instant) -> Self {
        Self { nonce, proved: false, began: now, majority_at: None, agreed: BTreeMap::new() }
    }

    /// A member has answered from `database`, and remembers no greater mark.
    pub fn agree(&mut self, from: NodeId, database: DatabaseId, is_proved: bool) {
        self.agreed.insert(from, Witness { database, is_proved });
    }

    pub fn has_agreed(&self, node: &NodeId) -> bool {
        self.agreed.contains_key(node)
    }

    /// How many more members must answer for a majority.
    pub fn outstanding(&self, roster: &Roster, me: &NodeId) -> usize {
        self.short_of_majority(roster, me, |_| true)
    }

    /// A member that answers from another database than the roster's remembers nothing, and never counts.
    fn short_of_majority(&self, roster: &Roster, me: &NodeId, counts: impl Fn(&Witness) -> bool) -> usize {
        let witnesses = roster.members.iter().filter(|(id, entry)| {
            *id == me || self.agreed.get(id).is_some_and(|it| it.database == entry.database && counts(it))
        });
        majority_of_members(roster).saturating_sub(witnesses.count())
    }
}

impl Council {
    /// Marks the database as the latest if the responses so far prove it.
    pub(super) fn prove(&mut self) {
        let Some(held) = self.held.as_ref().filter(|_| !self.proof.proved) else { return };
        let roster = held.roster();
        let me = &self.config.node;
        if self.drawn_here && self.is_bound(roster) || Bug::ReadyWithoutNonces.is_planted() {
            self.proof.proved = true;
        } else if self.proof.outstanding(roster, me) == 0 {
            let waited = self.now.since(*self.proof.majority_at.get_or_insert(self.now));
            let is_awaited = |id: &NodeId| {
                let is_live = self.presence.sees_live(id, &roster.members[id]);
                waited < if is_live { WAIT_FOR_ANY } else { WAIT_FOR_UNSEEN }
            };
            self.proof.proved = self.proof.short_of_majority(roster, me, |witness| witness.is_proved) == 0
                || !self.yet_to_agree(roster).any(is_awaited);
        }
    }

    /// Whether a member remembers a later state of this database.
    pub(super) fn is_behind(&self, remembered: Mark) -> bool {
        remembered.database == self.database
            && remembered.count > self.mark
            && !Bug::KeepDatabaseIdWhenBehind.is_planted()
    }

    /// Gives the database a new id, because it has turned out to be an older copy.
    pub(super) fn replace_older_copy(&mut self, storage: &mut dyn Storage) -> Result<()> {
        if self.proof.proved {
            self.events.push_back(Event::RolledBack);
        }
        self.replace_database(storage)
    }

    /// By how much a transaction raises the mark now.
    pub(super) fn present_mark_step(&self) -> u64 {
        if !self.is_past_start() {
            return STEP_AT_START;
        }
        let mut members = self.roster().into_iter().flat_map(|roster| &roster.members);
        if members.all(|(id, entry)| self.presence.sees_live(id, entry)) {
            STEP_WITH_ALL
        } else {
            STEP_IN_OUTAGE
        }
    }

    /// Whether all members have answered this start's nonce, or a majority has and the others have had their time.
    fn is_past_start(&self) -> bool {
        let all_agreed = || self.roster().is_some_and(|roster| self.yet_to_agree(roster).next().is_none());
        self.proof.proved && (self.now.since(self.proof.began) >= WAIT_FOR_ANY || all_agreed())
    }

    fn yet_to_agree<'a>(&'a self, roster: &'a Roster) -> impl Iterator<Item = &'a NodeId> {
        roster.members.keys().filter(|id| **id != self.config.node && !self.proof.has_agreed(id))
    }
}
