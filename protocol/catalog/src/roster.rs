//! The roster: the agreed, numbered list of the members that vote on names.
//!
//! A roster change, from n to n+1:
//!
//! 1. A member proposes one [`Change`]: a join that a newcomer asked it for, a departure that it observed, or an
//!    operator's command. A majority of all members of n decides it by Paxos. The proposer sends the result to the
//!    members of both rosters.
//! 2. Each member of n that adopts n+1 stops voting under n, and *confirms* with the dots that it has seen by then.
//! 3. The union of enough confirmations is the *floor* of n+1. It contains every write acknowledged under n. Until it
//!    is known, reads and writes need a quorum under both rosters.
//! 4. Once the floor is known, n+1 alone counts. A member votes once anti-entropy has brought it the whole floor.
//!    [`Council::standing`](council::Council::standing) has the further conditions.
//!
//! | module | owns |
//! | --- | --- |
//! | [`council`] | the state machine that agrees on rosters, and decides whether this node may vote |
//! | [`paxos`] | single-decree Paxos for the next roster |
//! | `admission`, [`recoding`] | which changes of members, and of the redundancy, this node accepts |
//! | `arrangement`, [`fitting`] | the numbers of copies and voters; tokens that match the disks |
//! | `floor` | the dots that a member must have seen before it votes under a new roster |
//! | `reliance` | whether the members can do without a sick one |
//! | [`message`] | the messages between councils, and their limits |

mod admission;
mod arrangement;
pub mod council;
pub mod fitting;
mod floor;
pub mod message;
pub mod paxos;
pub mod recoding;
mod reliance;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::level::{Level, OLDEST_PEER};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::ring::{Ring, WeightedNode};
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::time::UnixMillis;
use kepler_types::view::{Member, State, View};
use minicbor::{Decode, Encode};

pub use self::arrangement::Arrangement;

pub const MAX_MEMBERS: usize = 4096;

/// The size at which automatic removal stops, if a name has at least this many voters.
const KEPT_MEMBERS: usize = 3;

/// The longest name of a failure zone, in bytes.
pub const MAX_ZONE_BYTES: usize = 63;

/// The settings that the founder fixed for the cluster's life; part of the ring version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Constants {
    /// The cluster's name.
    #[n(0)]
    pub cluster: ClusterId,
    /// The founder's capacity in bytes: a node of this capacity has 512 tokens.
    #[n(1)]
    pub reference_capacity: u64,
    /// The copies of a chunk and the voters of a name, unless the roster's [`Arrangement`] has others.
    #[n(2)]
    pub replication_factor: u8,
    /// The history that is kept where no policy is set. A cluster that was founded without it keeps none.
    #[n(3)]
    pub history: Option<DefaultHistory>,
}

/// The founder's `HISTORY_DAYS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct DefaultHistory {
    /// For how long history is kept.
    #[n(0)]
    pub days: u16,
    /// When the cluster was founded.
    #[n(1)]
    pub since: UnixMillis,
}

/// A member's entry in the roster. The roster *binds* the member's id to this key and database.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Entry {
    /// Ed25519 public key.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: [u8; 32],
    /// The database that holds its Paxos promises and votes.
    #[n(1)]
    pub database: DatabaseId,
    /// Failure zone.
    #[n(2)]
    pub zone: Option<String>,
    /// Bytes it offers.
    #[n(3)]
    pub capacity: u64,
}

impl Entry {
    /// The member's share of a ring.
    pub fn weighted(&self, id: NodeId) -> WeightedNode<'_> {
        WeightedNode { id, zone: self.zone.as_deref(), capacity: self.capacity }
    }

    /// Validates a decoded entry.
    fn check(&self) -> Result<(), &'static str> {
        match &self.zone {
            Some(zone) if zone.is_empty() || zone.len() > MAX_ZONE_BYTES => {
                Err("a zone must have 1 to 63 bytes")
            }
            _ => Ok(()),
        }
    }
}

/// One decided list of members. Roster n+1 differs from n by one member, or by its redundancy.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Roster {
    /// Counts decided lists from 1.
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub constants: Constants,
    #[n(2)]
    pub members: BTreeMap<NodeId, Entry>,
    /// How large chunks are stored. `None` as long as the cluster has never been coded, so that no shard exists.
    #[n(3)]
    pub redundancy: Option<Redundancy>,
    /// Its copies, voters and tokens.
    #[cbor(n(4), default, skip_if = "Arrangement::is_default")]
    pub arrangement: Arrangement,
}

impl Roster {
    /// A roster that has never been coded, with the default arrangement.
    pub fn new(number: u64, constants: Constants, members: BTreeMap<NodeId, Entry>) -> Self {
        Self { number, constants, members, redundancy: None, arrangement: Arrangement::default() }
    }

    /// Whether this cluster was probably founded by mistake, given that it is contacted by another cluster that has the same
    /// key and roster number `other`. That is what a founder sees when it starts without its data disk: it is alone, and
    /// members of a cluster with a longer history keep calling its address.
    pub fn is_superseded_by(&self, other: u64) -> bool {
        self.members.len() == 1 && self.number < other
    }

    /// How often an operator has forced out a lost majority.
    pub const fn losses(&self) -> u64 {
        self.number / LOST_STEP
    }

    /// The voters of a name, given enough members.
    pub fn wanted_voters(&self) -> u8 {
        self.arrangement.voters.unwrap_or(self.constants.replication_factor)
    }

    /// `replication_factor` in the API: the copies that it is set to, or the number of members where that is less.
    pub fn replication_factor(&self) -> usize {
        usize::from(self.wanted_copies()).min(self.members.len())
    }

    /// The copies that the cluster is set to.
    pub fn wanted_copies(&self) -> u8 {
        self.arrangement.copies.unwrap_or(self.constants.replication_factor)
    }

    /// N: the home replicas that vote on a name. Chunks have [`Roster::copies`] instead.
    pub fn replicas(&self) -> usize {
        usize::from(self.wanted_voters()).min(self.members.len())
    }

    /// How large chunks are stored.
    pub fn redundancy(&self) -> Redundancy {
        self.redundancy.unwrap_or_default()
    }

    /// The copies of a chunk that is not coded. They are m+1 at least, so that manifests survive what shards do.
    pub fn copies(&self) -> usize {
        let least = self.redundancy().scheme().map_or(0, |scheme| scheme.parity() + 1);
        usize::from(self.wanted_copies()).max(least).min(self.members.len())
    }

    /// The copies of a chunk that a `quorum` write waits for.
    pub fn copies_needed(&self) -> usize {
        let majority = self.replication_factor() / 2 + 1;
        // A coded cluster survives a lost disk, however few copies it is set to.
        let least = if self.redundancy().scheme().is_some() { 2 } else { 1 };
        majority.max(least).min(self.copies())
    }

    /// The scheme, if there are enough members for it.
    pub fn scheme_in_use(&self) -> Option<Scheme> {
        self.redundancy().scheme().filter(|scheme| scheme.width() <= self.members.len())
    }

    /// On how many members a large chunk has a copy or a shard.
    pub fn pieces(&self) -> usize {
        self.scheme_in_use().map_or(self.copies(), Scheme::width)
    }

    /// Whether a member owns no chunks, usually because it is so small. It votes, and stands in while another is away.
    pub fn is_witness(&self, node: &NodeId) -> bool {
        self.arrangement.tokens.get(node) == Some(&0)
    }

    /// The members that are [witnesses](Roster::is_witness).
    pub fn witnesses(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied().filter(|node| self.is_witness(node))
    }

    /// The space that is left without `gone`, if the others are much too small: with `pieces` pieces of each chunk, or one on
    /// each of them, they hold less than half of what the cluster does.
    pub fn scarce_space_without(&self, gone: &BTreeSet<NodeId>, pieces: usize) -> Option<u64> {
        let space = |gone: &BTreeSet<NodeId>, pieces: usize| {
            let others = self.members.iter().filter(|(id, _)| !gone.contains(id));
            let disks: Vec<u64> = others.map(|(_, entry)| entry.capacity).collect();
            let pieces = pieces.min(disks.len());
            fitting::best_possible(disks, pieces).unwrap_or(0)
        };
        let left = space(gone, pieces);
        (left < space(&BTreeSet::new(), self.pieces()) / 2).then_some(left)
    }

    /// Whether `node` alone has the data, or the others are much too small for the copies that a write needs.
    pub fn needs_disk_of(&self, node: &NodeId) -> bool {
        self.sole_holder() == Some(*node)
            || self.scarce_space_without(&[*node].into(), self.copies_needed()).is_some()
    }

    /// The member that stores everything, because it was alone with one copy and no redundancy has been chosen since. Any
    /// others are witnesses that do not stand in for it.
    pub fn sole_holder(&self) -> Option<NodeId> {
        let is_alone =
            self.members.len() == 1 && self.wanted_copies() == 1 && self.redundancy().scheme().is_none();
        if !is_alone && !self.arrangement.is_for_one_machine {
            return None;
        }
        let mut holders = self.members.keys().filter(|id| is_alone || !self.is_witness(id));
        match (holders.next(), holders.next()) {
            (Some(holder), None) => Some(*holder),
            _ => None,
        }
    }

    /// The [sole holder](Roster::sole_holder), if there are other members that a redundancy would put to use.
    pub fn sole_holder_among_several(&self) -> Option<NodeId> {
        if self.members.len() > 1 { self.sole_holder() } else { None }
    }

    /// Whether members keep the copies that they no longer own, until an operator has chosen a redundancy for them. Only
    /// a roster that 0.3.0 stored has spread the data before that.
    pub fn keeps_surplus(&self) -> bool {
        self.arrangement.is_for_one_machine && self.sole_holder().is_none()
    }

    /// How many lost disks every chunk survives when all its copies or shards are in place.
    pub fn tolerates(&self) -> usize {
        let of_copies = self.copies().saturating_sub(1);
        self.redundancy().scheme().map_or(of_copies, |scheme| scheme.parity().min(of_copies))
    }

    /// Whether silent members stay on the roster however long they are away.
    ///
    /// Any two of three members are a majority. After removing one, the other two would both be needed for every
    /// write, and the returning member could not stand in for either.
    pub fn keeps_silent_members(&self) -> bool {
        usize::from(self.wanted_voters()) >= KEPT_MEMBERS && self.members.len() <= KEPT_MEMBERS
    }

    /// The members that gossip shows as dead, or does not know.
    pub fn dead_members(&self, view: &View) -> BTreeSet<NodeId> {
        let is_dead = |id: &NodeId| view.member(id).is_none_or(|member| member.state == State::Dead);
        self.members.keys().copied().filter(is_dead).collect()
    }

    /// The dead members that are not removed automatically, whatever they store, unless a machine joins.
    pub fn kept_while_away(&self, view: &View) -> impl Iterator<Item = NodeId> {
        let dead = self.dead_members(view).into_iter();
        dead.filter(move |id| self.keeps_silent_members() || self.needs_disk_of(id))
    }

    /// Whether a member is bound to this database.
    pub(crate) fn binds(&self, node: &NodeId, database: DatabaseId) -> bool {
        self.members.get(node).is_some_and(|entry| entry.database == database)
    }

    /// How many members do not leave, as far as gossip shows.
    pub fn staying(&self, view: &View) -> usize {
        let leaves = |id: &&NodeId| view.member(id).is_some_and(|member| member.state.is_departing());
        self.members.keys().filter(|id| !leaves(id)).count()
    }

    /// The copies of a chunk that is written now. Leaving members take none, so it is what the others will keep without them.
    /// If all are told to leave, one will stay, and nothing changes until it is known which.
    pub fn replicas_now(&self, view: &View) -> usize {
        match self.staying(view) {
            0 => self.copies(),
            staying => self.copies().min(staying),
        }
    }

    /// The least number of home replicas that is a majority: floor(N/2) + 1.
    pub fn majority(&self) -> usize {
        self.replicas() / 2 + 1
    }

    /// The ring on which names have their voters, made from that of an earlier roster. Its tokens are never fitted.
    pub fn voter_ring(&self, before: &Ring) -> Ring {
        before.rebuild(
            self.constants.reference_capacity,
            self.members.iter().map(|(id, entry)| entry.weighted(*id)),
        )
    }

    /// The ring of chunks over all members of the roster, dead ones included.
    pub fn ring(&self) -> Ring {
        self.ring_after(&Ring::default())
    }

    /// Like [`Roster::ring`], but reuses an earlier ring.
    pub fn ring_after(&self, before: &Ring) -> Ring {
        self.ring_without(&BTreeSet::new(), before)
    }

    /// Like [`Roster::ring_after`], without the members in `gone`.
    pub fn ring_without(&self, gone: &BTreeSet<NodeId>, before: &Ring) -> Ring {
        let members = self.members.iter().filter(|(id, _)| !gone.contains(id));
        self.ring_of(members.map(|(id, entry)| entry.weighted(*id)), before)
    }

    /// The ring of chunks over these nodes, with this roster's tokens.
    pub fn ring_of<'a>(&self, nodes: impl IntoIterator<Item = WeightedNode<'a>>, before: &Ring) -> Ring {
        before.rebuild_fitted(self.constants.reference_capacity, &self.arrangement.tokens, nodes)
    }

    /// The state to show to people. Gossip keeps a forgotten machine as dead, but nobody waits for it.
    pub fn shown_state(&self, view: &View, member: &Member) -> State {
        match view.state_in_gossip(member) {
            State::Dead if !self.members.contains_key(&member.id) => State::Left,
            state => state,
        }
    }

    /// The format level that every member understands: the least that they announce.
    ///
    /// An absent member counts with what it announced last, for it comes back with that program or a newer one. A member
    /// of which `view` knows nothing under its key may have any program that can run beside this one.
    pub fn level(&self, view: &View) -> Level {
        self.oldest(view).map_or(0, |(level, _)| level)
    }

    /// The lowest announced format level, and the member that announces it.
    pub fn oldest(&self, view: &View) -> Option<(Level, NodeId)> {
        let announced = |(id, entry): (&NodeId, &Entry)| {
            let metadata = view.member(id).map(|member| &member.metadata);
            let own = metadata.filter(|metadata| metadata.key == entry.key);
            (own.map_or(OLDEST_PEER, |found| found.level), *id)
        };
        self.members.iter().map(announced).min()
    }
}

/// A roster's number, and whether its floor is known. Every request on a name carries it.
///
/// The phase with a known floor is the later one. A replica that does not know the floor is therefore behind a
/// coordinator that no longer needs a joint quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Phase {
    /// The roster's number.
    pub number: u64,
    /// Whether its floor is known.
    pub floor: bool,
}

impl Phase {
    /// As one number: twice the roster's, plus one if the floor is known.
    pub const fn to_wire(self) -> u64 {
        self.number.saturating_mul(2).saturating_add(self.floor as u64)
    }

    /// The reverse of [`Phase::to_wire`].
    pub const fn from_wire(wire: u64) -> Self {
        Self { number: wire / 2, floor: wire % 2 == 1 }
    }
}

/// Why a roster differs from the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Reason {
    /// The founder's first roster.
    #[n(0)]
    Founded,
    /// A newcomer, or a member with a new key, database, zone or capacity.
    #[n(1)]
    Admitted,
    /// The member announced its decommission.
    #[n(2)]
    Left,
    /// The member was silent for `forget_after`.
    #[n(3)]
    Dead,
    /// An operator forgot it.
    #[n(4)]
    Forgotten,
    /// A majority was permanently lost, and an operator made the survivors the roster.
    #[n(5)]
    Lost,
    /// An operator changed the redundancy.
    #[n(6)]
    Recoded,
}

/// How roster n+1 differs from n, in one member or in its redundancy: the value that Paxos decides.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Change {
    /// The member; the proposer, where the redundancy changes.
    #[n(0)]
    pub node: NodeId,
    /// The member's new entry, or `None` to remove it.
    #[n(1)]
    pub entry: Option<Entry>,
    #[n(2)]
    pub reason: Reason,
    /// The new redundancy. If it is set, no member changes.
    #[n(3)]
    pub redundancy: Option<Redundancy>,
    /// The new arrangement, if it changes too.
    #[n(4)]
    pub arrangement: Option<Arrangement>,
}

impl Change {
    /// Binds a member to `entry`, or removes it.
    pub const fn member(node: NodeId, entry: Option<Entry>, reason: Reason) -> Self {
        Self { node, entry, reason, redundancy: None, arrangement: None }
    }

    /// Sets the redundancy.
    pub const fn recode(proposer: NodeId, redundancy: Redundancy) -> Self {
        Self {
            node: proposer,
            entry: None,
            reason: Reason::Recoded,
            redundancy: Some(redundancy),
            arrangement: None,
        }
    }

    /// Whether this is a change of the redundancy that `roster` has already.
    fn is_granted_by(&self, roster: &Roster) -> bool {
        self.redundancy == Some(roster.redundancy())
            && self.arrangement.as_ref().is_none_or(|wanted| roster.arrangement.grants(wanted))
    }

    /// Validates a decoded change.
    fn check(&self) -> Result<(), &'static str> {
        let recodes = self.reason == Reason::Recoded;
        if recodes != self.redundancy.is_some() || recodes && self.entry.is_some() {
            return Err("a change concerns either a member or the redundancy");
        }
        self.arrangement.iter().try_for_each(Arrangement::check)?;
        self.entry.iter().try_for_each(Entry::check)
    }
}

/// A decided roster with its change, from which the previous roster can be derived.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct DecidedRoster {
    #[n(0)]
    pub roster: Roster,
    /// The member in which it differs from the roster before; the proposer, if the redundancy changed.
    #[n(1)]
    pub changed: NodeId,
    /// That member's entry in the roster before; absent if it had none.
    #[n(2)]
    pub before: Option<Entry>,
    #[n(3)]
    pub reason: Reason,
    /// Further members that an operator forced out together with `changed`.
    #[cbor(n(4), default)]
    pub lost: BTreeMap<NodeId, Entry>,
    /// The voters of the roster before, if this one raised them.
    #[n(5)]
    pub voters_before: Option<u8>,
}

/// The jump of the roster number when an operator forces out a lost majority.
pub const LOST_STEP: u64 = 1 << 32;

impl DecidedRoster {
    /// The roster that results from applying `change` to `roster`.
    pub fn after(roster: &Roster, change: &Change) -> Self {
        let mut next = roster.clone();
        next.number = roster.number.saturating_add(1);
        if change.redundancy.is_some_and(|to| to != roster.redundancy()) {
            next.redundancy = change.redundancy;
        }
        if let Some(arrangement) = &change.arrangement {
            // The change may have been asked for before another one raised the voters.
            let voters = arrangement.voters.max(roster.arrangement.voters);
            next.arrangement = Arrangement { voters, ..arrangement.clone() };
        }
        let voters_before = Some(roster.wanted_voters()).filter(|before| *before != next.wanted_voters());
        let before = match &change.entry {
            _ if change.redundancy.is_some() => next.members.get(&change.node).cloned(),
            Some(entry) => next.members.insert(change.node, entry.clone()),
            None => next.members.remove(&change.node),
        };
        Self {
            roster: next,
            changed: change.node,
            before,
            reason: change.reason,
            lost: BTreeMap::new(),
            voters_before,
        }
    }

    /// The roster that results from forcing out `lost`; `None` if none of them is a member.
    pub fn without(roster: &Roster, lost: &BTreeSet<NodeId>) -> Option<Self> {
        let mut next = roster.clone();
        next.number = roster.number.saturating_add(LOST_STEP);
        let mut gone: BTreeMap<NodeId, Entry> =
            lost.iter().filter_map(|node| next.members.remove_entry(node)).collect();
        let (changed, entry) = gone.pop_first()?;
        fitting::refit(roster, &mut next);
        Some(Self {
            roster: next,
            changed,
            before: Some(entry),
            reason: Reason::Lost,
            lost: gone,
            voters_before: None,
        })
    }

    /// The members that left or that an operator removed. The floor does not wait for their confirmations.
    pub fn gone(&self) -> impl Iterator<Item = NodeId> {
        let on_its_word = matches!(self.reason, Reason::Left | Reason::Forgotten | Reason::Lost);
        let removed = on_its_word && !self.roster.members.contains_key(&self.changed);
        removed.then_some(self.changed).into_iter().chain(self.lost.keys().copied())
    }

    /// The roster before this one; without members before the first. It serves votes on names, so it keeps this roster's
    /// redundancy, copies and tokens.
    pub fn previous(&self) -> Roster {
        let mut previous = self.roster.clone();
        let step = if self.reason == Reason::Lost { LOST_STEP } else { 1 };
        previous.number = self.roster.number.saturating_sub(step);
        if self.voters_before.is_some() && !Bug::VotersWithoutJointMajority.is_planted() {
            previous.arrangement.voters = self.voters_before;
        }
        previous.members.extend(self.lost.iter().map(|(node, entry)| (*node, entry.clone())));
        match &self.before {
            Some(entry) => previous.members.insert(self.changed, entry.clone()),
            None => previous.members.remove(&self.changed),
        };
        previous
    }

    /// Validates a decoded roster.
    fn check(&self) -> Result<(), &'static str> {
        let members = &self.roster.members;
        if self.roster.number == 0 || members.is_empty() || members.len() > MAX_MEMBERS {
            return Err("a roster has a number and 1 to 4,096 members");
        }
        if self.roster.constants.replication_factor == 0 || self.voters_before == Some(0) {
            return Err("the replication factor is at least 1");
        }
        if !self.lost.is_empty() && self.reason != Reason::Lost || self.lost.len() > MAX_MEMBERS {
            return Err("only an operator removes several members at once");
        }
        self.roster.arrangement.check()?;
        members.values().chain(&self.before).chain(self.lost.values()).try_for_each(Entry::check)
    }
}
