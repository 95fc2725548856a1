//! The current roster with its floor and rings, this node's standing under it, and the council's stored records.
//!
//! A node is *silent* if no majority has answered a request that it sent within the last half of `forget_after`. It
//! then stops voting. Its peers wait for all of `forget_after`, so it has stopped before they give it up.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::ring::Ring;
use kepler_types::time::Instant;
use minicbor::{Decode, Encode};

use super::Council;
use crate::command::Ends;
use crate::roster::floor::Floor;
use crate::roster::{DecidedRoster, Entry, Phase, Roster};
use crate::seen::Seen;
use crate::storage::{Result, Storage, StorageError, Table, to_record};

/// The current roster, and the state derived from it.
#[derive(Debug)]
pub(super) struct CurrentRoster {
    pub(super) decided: DecidedRoster,
    pub(super) floor: Floor,
    /// The members with the databases they are bound to.
    pub(super) members: Arc<BTreeMap<NodeId, DatabaseId>>,
    /// Built at the first step under this roster.
    ring: OnceLock<Ring>,
    previous_ring: OnceLock<Ring>,
    /// The ring of the roster held before, if it was built. The new rings are derived from it.
    ring_before: Ring,
    /// Whether the floor is stored.
    pub(super) floor_kept: bool,
}

impl CurrentRoster {
    pub(super) fn new(decided: DecidedRoster, before: Option<Self>) -> Self {
        let members = decided.roster.members.iter().map(|(id, entry)| (*id, entry.database));
        Self {
            floor: Floor::new(&decided),
            members: Arc::new(members.collect()),
            decided,
            ring: OnceLock::new(),
            previous_ring: OnceLock::new(),
            ring_before: before.and_then(|held| held.ring.into_inner()).unwrap_or_default(),
            floor_kept: false,
        }
    }

    pub(super) const fn roster(&self) -> &Roster {
        &self.decided.roster
    }

    pub(super) const fn number(&self) -> u64 {
        self.decided.roster.number
    }

    pub(super) fn phase(&self) -> Phase {
        Phase { number: self.number(), floor: self.floor.known.is_some() }
    }

    pub(super) fn binds(&self, node: &NodeId, database: DatabaseId) -> bool {
        self.roster().binds(node, database) || self.floor.previous.binds(node, database)
    }

    pub(super) fn knows(&self, node: &NodeId) -> bool {
        self.roster().members.contains_key(node) || self.floor.previous.members.contains_key(node)
    }

    /// The rings that need a quorum, each with its N. The previous roster's is included until the floor is known.
    pub(super) fn rings(&self) -> Vec<(Ring, usize)> {
        let ring = |roster: &Roster, ring: &OnceLock<Ring>| {
            let ring = ring.get_or_init(|| roster.voter_ring(&self.ring_before));
            (ring.clone(), roster.replicas())
        };
        let present = ring(self.roster(), &self.ring);
        let previous = &self.floor.previous;
        let single = self.phase().floor || Bug::SingleListBeforeFloor.is_planted();
        if single || previous.members.is_empty() {
            return vec![present];
        }
        vec![ring(previous, &self.previous_ring), present]
    }
}

impl Council {
    /// `Ok` if this node may vote on names, as of the last [`Council::advance`]. Otherwise a human-readable reason.
    pub fn standing(&self) -> Result<(), String> {
        let Some(held) = &self.held else {
            return Err(match &self.refused {
                Some(why) => format!("not admitted: {why}"),
                None if self.presence.reachable().next().is_none() => {
                    "waiting for another node to answer: check that SEEDS has its gossip port (UDP) \
                     and that CLUSTER_KEY matches the cluster's"
                        .into()
                }
                None if !self.presence.any_is_ready() => {
                    "waiting to be admitted, but no other node is ready: if this persists, see \
                     docs/guide/RECOVERY.md, \"A lost or damaged database\""
                        .into()
                }
                None => match &self.postponed {
                    Some(why) => format!("waiting to be admitted, and a member answers: {why}"),
                    None => "waiting to be admitted by the members found through gossip".into(),
                },
            });
        };
        let roster = held.roster();
        let me = &self.config.node;
        let factor = roster.constants.replication_factor;
        if factor != self.config.replication_factor {
            let own = self.config.replication_factor;
            return Err(format!("the replication factor is set to {own}, but the cluster's is {factor}"));
        }
        if !self.is_bound(roster) {
            return Err(match &self.refused {
                Some(why) => format!("not admitted: {why}"),
                None => format!("waiting for the roster after {} to include this node", roster.number),
            });
        }
        if !self.proof.proved {
            let who = match self.proof.outstanding(roster, me) {
                0 => "the remaining members".to_owned(),
                more => format!("{more} more members"),
            };
            return Err(format!("waiting for {who} to confirm that this database is the latest"));
        }
        if self.is_silent(held) {
            return Err("a majority of the roster does not answer".into());
        }
        if self.is_caught_up() {
            return Ok(());
        }
        let entitled =
            self.caught_up_number() == held.floor.previous.number && self.is_bound(&held.floor.previous);
        match &held.floor.known {
            None if entitled => Ok(()),
            None => Err(self.floor_advice().unwrap_or_else(|| {
                format!(
                    "waiting for the floor of roster {}: {} members have not confirmed it",
                    roster.number,
                    held.floor.missing().count()
                )
            })),
            Some(_) => Err(format!("catching up with the writes before roster {}", roster.number)),
        }
    }

    /// The members that are down and without which the floor stays unknown, so that the roster cannot change.
    pub(super) fn why_floor_stalls(&self) -> Option<String> {
        let is_up = |id: &NodeId, entry: &Entry| self.presence.sees_live(id, entry);
        let mut awaited = self.held.as_ref()?.floor.awaited(is_up);
        // A member that runs with a new database is given up without an operator.
        awaited.retain(|id| self.presence.reachable().all(|reachable| reachable != *id));
        let names: Vec<&str> = awaited.iter().map(NodeId::as_str).collect();
        let names = names.join(" or ");
        (!awaited.is_empty()).then(|| {
            format!("the last change of the roster waits for {names}, which may have the latest writes")
        })
    }

    /// The same with its remedy.
    pub(super) fn floor_advice(&self) -> Option<String> {
        let remedy = "Start it, or name all members that are gone for good in one `kepler cluster forget`";
        Some(format!("{}. {remedy}", self.why_floor_stalls()?))
    }

    /// Whether the roster held has this node's id.
    pub fn is_member(&self) -> bool {
        self.roster().is_some_and(|roster| roster.members.contains_key(&self.config.node))
    }

    pub(super) fn is_bound(&self, roster: &Roster) -> bool {
        let entry = roster.members.get(&self.config.node);
        entry.is_some_and(|e| e.key == self.config.key && e.database == self.database)
    }

    /// Whether this database is proved to be the latest and has caught up with some roster. A version that it has seen
    /// and does not hold is then superseded. An older copy is not intact: the dots that it closed may have been
    /// published.
    pub fn is_intact(&self) -> bool {
        self.proof.proved && self.caught_up_number() > 0
    }

    /// Whether every write needs this node's vote, however long the other member has been silent. The next roster needs its
    /// vote too, so none was decided unless this node has accepted a change.
    pub(super) fn has_every_write(&self) -> bool {
        let is_needed = |roster: &Roster| roster.members.len() == roster.majority() && self.is_bound(roster);
        self.roster().is_some_and(is_needed)
            && self.proof.proved
            && self.is_caught_up()
            && self.acceptor.accepted.is_none()
    }

    /// Whether this node is sure to learn when one of its versions is superseded.
    pub(super) fn ends(&self) -> Ends {
        match &self.held {
            Some(held) if self.caught_up_number() > 0 && self.is_bound(held.roster()) => {
                if self.proof.proved { Ends::Met } else { Ends::Unproved }
            }
            _ => Ends::Missed,
        }
    }

    /// Whether this database has seen the floor of some roster. Its listings are then complete up to that point,
    /// whichever members are down.
    pub fn was_caught_up(&self) -> bool {
        self.held.is_some() && self.caught_up_number() > 0
    }

    pub(super) fn caught_up_number(&self) -> u64 {
        self.caught_up.filter(|c| c.database == self.database).map_or(0, |c| c.number)
    }

    pub(super) fn is_caught_up(&self) -> bool {
        self.held.as_ref().is_some_and(|h| h.number() == self.caught_up_number())
    }

    /// Whether this node may take part in deciding the next roster. Votes on names need only [`Council::standing`].
    pub(super) fn may_vote(&self) -> bool {
        self.standing().is_ok() && (self.is_caught_up() || Bug::ProposeBeforeFloor.is_planted())
    }

    /// Whether a majority does not answer.
    pub(super) fn is_silent(&self, held: &CurrentRoster) -> bool {
        self.heard_until(held).is_none_or(|until| until <= self.now)
    }

    pub(super) fn heard_until(&self, held: &CurrentRoster) -> Option<Instant> {
        if Bug::ReadyWithoutNonces.is_planted() {
            return Some(Instant::from_micros(u64::MAX));
        }
        self.contact.heard_until(held.roster(), &self.config.node, self.config.forget_after / 2)
    }
}

/// When members last answered.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// One entry for each member, newest first, because every step reads the majority's time.
    answered: Vec<(Instant, NodeId)>,
}

impl Contact {
    /// Records a member's response to a request that was sent at `sent`.
    pub fn answered(&mut self, from: NodeId, sent: Instant) {
        if let Some(known) = self.answered.iter().position(|(_, id)| *id == from) {
            if self.answered[known].0 >= sent {
                return;
            }
            self.answered.remove(known);
        }
        let at = self.answered.partition_point(|(last, _)| *last > sent);
        self.answered.insert(at, (sent, from));
    }

    /// Forgets the members that `keep` rejects.
    pub fn retain(&mut self, keep: impl Fn(&NodeId) -> bool) {
        self.answered.retain(|(_, id)| keep(id));
    }

    /// Until when a majority of `roster` counts as having answered; `None` if it never has.
    /// A roster whose only member is this node never goes silent.
    pub fn heard_until(&self, roster: &Roster, me: &NodeId, grace: Duration) -> Option<Instant> {
        let own = usize::from(roster.members.contains_key(me));
        let Some(last) = majority_of_members(roster).saturating_sub(own).checked_sub(1) else {
            return Some(Instant::from_micros(u64::MAX));
        };
        let mut members = self.answered.iter().filter(|(_, id)| id != me && roster.members.contains_key(id));
        members.nth(last).map(|(oldest, _)| *oldest + grace)
    }
}

/// The Paxos quorum: a majority of all roster members.
pub(super) fn majority_of_members(roster: &Roster) -> usize {
    roster.members.len() / 2 + 1
}

/// The latest roster whose floor this database has fully seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct CaughtUp {
    #[n(0)]
    pub(super) number: u64,
    #[n(1)]
    pub(super) database: DatabaseId,
}

/// The dots that this node had seen when it adopted a roster.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Confirmation {
    #[n(0)]
    pub(super) number: u64,
    #[n(1)]
    pub(super) database: DatabaseId,
    #[n(2)]
    pub(super) seen: Seen,
}

/// The stored floor of the current roster.
#[derive(Clone, Debug, Encode, Decode)]
#[cbor(map)]
pub(super) struct KnownFloor {
    #[n(0)]
    pub(super) number: u64,
    #[n(1)]
    pub(super) seen: Seen,
}

pub(super) const DATABASE: &[u8] = b"database";
pub(super) const JOINING: &[u8] = b"joining";
pub(super) const DECIDED: &[u8] = b"decided";
pub(super) const ACCEPTOR: &[u8] = b"acceptor";
pub(super) const FLOOR: &[u8] = b"floor";
pub(super) const CONFIRMATION: &[u8] = b"confirmation";
pub(super) const CAUGHT_UP: &[u8] = b"caught-up";
pub(super) const REMOVALS: &[u8] = b"removals";
pub(super) const MARK: &[u8] = b"mark";

pub(super) fn load<T: for<'b> Decode<'b, ()>>(
    storage: &dyn Storage,
    key: &'static [u8],
) -> Result<Option<T>> {
    let Some(bytes) = storage.record(Table::Council, key)? else { return Ok(None) };
    let damaged = |_| StorageError(format!("the council's record {} is damaged", key.escape_ascii()));
    minicbor::decode(&bytes).map(Some).map_err(damaged)
}

impl Council {
    pub(super) fn put<T: Encode<()>>(
        &mut self,
        storage: &mut dyn Storage,
        key: &[u8],
        value: &T,
    ) -> Result<()> {
        self.marked = true;
        storage.put_record(Table::Council, key, Some(&to_record(value)))
    }

    /// Deletes the records under these keys.
    pub(super) fn erase(&mut self, storage: &mut dyn Storage, keys: &[&[u8]]) -> Result<()> {
        self.marked = true;
        keys.iter().try_for_each(|key| storage.put_record(Table::Council, key, None))
    }

    /// Raises the mark, once in every transaction in which anything was written.
    pub(super) fn commit_mark(&mut self, storage: &mut dyn Storage) -> Result<()> {
        if std::mem::take(&mut self.marked) {
            self.mark = self.mark.saturating_add(self.mark_step);
            storage.put_record(Table::Council, MARK, Some(&to_record(self.mark)))?;
            self.remembered.store(storage)?;
        }
        Ok(())
    }
}
