//! The view: an immutable snapshot of the members and the ring.
//!
//! Membership builds a new [`View`] whenever a member's state or metadata changes, and publishes
//! it. Every other part reads views and changes none. The ring inside follows the
//! view: `alive` and `suspect` members own chunks, all others own nothing.
//!
//! A member that runs a release below [`level::OLDEST_PEER`] is *fenced*. The view shows it as dead, so it gets no connection,
//! no chunks and no work.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::fitness::{Fitness, Responsiveness};
use crate::level::{self, Level};
use crate::link::Link;
use crate::node_id::NodeId;
use crate::ring::{FittedTokens, Ring, WeightedNode};
use crate::time::Instant;

/// What a member is doing, as the membership protocol sees it.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
    Encode,
    Decode,
)]
#[serde(rename_all = "lowercase")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum State {
    /// Not admitted or not ready: owns nothing, votes on nothing.
    #[n(0)]
    Joining,
    /// On the ring.
    #[n(1)]
    Alive,
    /// Silent, but still on the ring.
    #[n(2)]
    Suspect,
    /// Off the ring; its chunks are re-replicated.
    #[n(3)]
    Dead,
    /// Draining its chunks to the new owners.
    #[n(4)]
    Leaving,
    /// Gone for good.
    #[n(5)]
    Left,
}

impl State {
    /// Whether a member in this state owns chunks.
    pub const fn is_on_ring(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }

    /// Whether it is worth asking a member in this state for anything.
    pub const fn is_reachable(self) -> bool {
        !matches!(self, Self::Dead | Self::Left)
    }

    /// Whether a member in this state answers gossip. A suspect does not count.
    pub const fn is_running(self) -> bool {
        matches!(self, Self::Alive | Self::Joining | Self::Leaving)
    }

    /// Whether a member in this state goes for good or has gone.
    pub const fn is_departing(self) -> bool {
        matches!(self, Self::Leaving | Self::Left)
    }
}

/// The details that a member announces about itself; signed by its identity key when gossiped.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Metadata {
    /// Ed25519 public key: the member's identity.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: [u8; 32],
    /// The advertised address.
    #[n(1)]
    pub addr: IpAddr,
    /// The UDP port for gossip.
    #[n(2)]
    pub gossip_port: u16,
    /// The TCP port for transfers.
    #[n(3)]
    pub transfer_port: u16,
    /// The TCP port for HTTP.
    #[n(4)]
    pub http_port: u16,
    /// Failure zone; at most 63 bytes.
    #[n(5)]
    pub zone: Option<String>,
    /// Set while its wall clock [was never set](crate::time::UnixMillis::is_unset). Such a node can gossip but cannot be asked.
    #[n(24)]
    pub clock_unset: Option<bool>,
    /// Bytes it offers.
    #[n(6)]
    pub capacity: u64,
    /// Software version; at most 31 bytes.
    #[n(7)]
    pub version: String,
    /// The highest format level that the member supports.
    #[n(8)]
    #[cbor(default)]
    pub level: Level,
    /// The host name that `addr` was resolved from. Other members resolve it again when they lose contact.
    #[n(30)]
    pub host: Option<String>,
    /// For a member behind a NAT: the members that relay for it, each by the [`key_tag`] of its key.
    #[n(31)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    pub relays: Vec<u64>,
    /// If `addr` is a router's: the machine's own address, for members in the same home. Many routers do not loop their
    /// public address back.
    #[n(32)]
    pub local: Option<Ipv4Addr>,
}

/// The most relays that a member announces.
pub const MAX_RELAYS: usize = 3;

/// A short name for an identity key. Unlike a node id, it does not pass to a node that takes the id over.
pub fn key_tag(key: &[u8; 32]) -> u64 {
    u64::from_be_bytes(*Sha256::digest(key).first_chunk().expect("a digest has 32 bytes"))
}

/// A member as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its name.
    pub id: NodeId,
    /// Its state.
    pub state: State,
    /// A counter that only the member itself may raise.
    pub incarnation: u64,
    /// The details that the member announces.
    pub metadata: Metadata,
}

impl Member {
    /// The member as an input to the ring.
    pub(crate) fn weighted(&self) -> WeightedNode<'_> {
        let Metadata { zone, capacity, .. } = &self.metadata;
        WeightedNode { id: self.id, zone: zone.as_deref(), capacity: *capacity }
    }
}

/// An immutable snapshot of members and ring.
#[derive(Clone, Debug)]
pub struct View {
    members: BTreeMap<NodeId, Member>,
    ring: Ring,
    pub(crate) fitted: FittedTokens,
    /// The members that say that they are not fit.
    verdicts: BTreeMap<NodeId, Fitness>,
    /// The fenced members, with their states in gossip.
    fenced: BTreeMap<NodeId, State>,
}

impl View {
    /// A snapshot. `reference_capacity` is the cluster's constant, in bytes.
    pub fn new(reference_capacity: u64, members: impl IntoIterator<Item = Member>) -> Self {
        Self::after(&Ring::default(), reference_capacity, members)
    }

    /// Like [`View::new`], but reuses the unchanged tokens of an earlier ring.
    pub fn after(ring: &Ring, reference_capacity: u64, members: impl IntoIterator<Item = Member>) -> Self {
        Self::fitted(ring, reference_capacity, FittedTokens::new(), members)
    }

    /// The same as [`View::after`], with the roster's token counts.
    pub fn fitted(
        ring: &Ring,
        reference_capacity: u64,
        fitted: FittedTokens,
        members: impl IntoIterator<Item = Member>,
    ) -> Self {
        let view = Self::without_ring(members);
        let on_ring = view.members().filter(|m| m.state.is_on_ring()).map(Member::weighted);
        let ring = ring.rebuild_fitted(reference_capacity, &fitted, on_ring);
        Self { ring, fitted, ..view }
    }

    /// A snapshot with an empty ring, for use until the cluster's constants are known.
    pub fn without_ring(members: impl IntoIterator<Item = Member>) -> Self {
        let mut members: BTreeMap<NodeId, Member> = members.into_iter().map(|m| (m.id, m)).collect();
        let mut fenced = BTreeMap::new();
        for member in members.values_mut() {
            if member.state.is_reachable() && member.metadata.level < level::OLDEST_PEER {
                fenced.insert(member.id, member.state);
                member.state = State::Dead;
            }
        }
        Self {
            members,
            ring: Ring::default(),
            fitted: FittedTokens::new(),
            verdicts: BTreeMap::new(),
            fenced,
        }
    }

    /// Whether a member runs a release that is too old to work with this one. One that is off may return upgraded.
    pub fn is_fenced(&self, id: &NodeId) -> bool {
        self.fenced.contains_key(id)
    }

    /// The state to show to people, in which a fenced member is running.
    pub fn state_in_gossip(&self, member: &Member) -> State {
        self.fenced.get(&member.id).copied().unwrap_or(member.state)
    }

    /// The same view, with what the members say of their fitness. The word of an unreachable member no longer counts.
    #[must_use]
    pub fn with_fitness(mut self, verdicts: impl IntoIterator<Item = (NodeId, Fitness)>) -> Self {
        let is_reachable = |id: &NodeId| self.members.get(id).is_some_and(|m| m.state.is_reachable());
        let verdicts = verdicts.into_iter().filter(|(id, fitness)| !fitness.is_fit() && is_reachable(id));
        self.verdicts = verdicts.collect();
        self
    }

    /// The same view, in which these members have paused their gossip because of a hung disk.
    #[must_use]
    pub fn with_paused(mut self, members: impl IntoIterator<Item = NodeId>) -> Self {
        self.verdicts.extend(members.into_iter().map(|id| (id, Fitness::HungDisk)));
        self
    }

    /// What a member says of its fitness. One that says nothing counts as fit.
    pub fn fitness(&self, id: &NodeId) -> Fitness {
        self.verdicts.get(id).copied().unwrap_or_default()
    }

    /// Whether a member can be given a job: it gossips, and does not say that it is unfit. A suspect or slow one can.
    pub fn is_working(&self, id: &NodeId) -> bool {
        self.member(id).is_some_and(|member| member.state.is_reachable()) && !self.fitness(id).is_unfit()
    }

    /// All members, by id, this node among them.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// One member.
    pub fn member(&self, id: &NodeId) -> Option<&Member> {
        self.members.get(id)
    }

    /// The live members that relay for `member`, in its order of preference.
    pub fn relays_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a Member> {
        let by_tag =
            |tag: &u64| self.members().find(|m| m.state.is_reachable() && key_tag(&m.metadata.key) == *tag);
        member.metadata.relays.iter().take(MAX_RELAYS).filter_map(by_tag)
    }

    /// The ring that places chunks.
    pub const fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The reachable members other than `me`, in the order in which to ask them for the chunk of `key`.
    ///
    /// The `wanted` owners come first, sorted by `seconds`, their smoothed latency (0 if unknown). The other nodes follow
    /// clockwise, then the members that are not on the ring. Suspects come last, because each will probably time out.
    pub fn sources(
        &self,
        key: u64,
        wanted: usize,
        me: NodeId,
        seconds: impl Fn(&NodeId) -> f64,
    ) -> Vec<NodeId> {
        let mut order = self.ring.preference(key, wanted);
        let owners = wanted.min(order.len());
        order[..owners].sort_by(|a, b| seconds(a).total_cmp(&seconds(b)));
        let others = self.members().filter(|m| m.state.is_reachable() && !self.ring.contains(&m.id));
        order.extend(others.map(|m| m.id));
        order.retain(|node| *node != me);
        order.sort_by_key(|node| self.member(node).is_some_and(|m| m.state == State::Suspect));
        order
    }
}

#[cfg(test)]
impl Member {
    /// A member with placeholder addresses, for tests.
    pub(crate) fn sample(id: &str, state: State) -> Self {
        let metadata = Metadata {
            key: [7; 32],
            addr: [127, 0, 0, 1].into(),
            gossip_port: 4000,
            transfer_port: 4001,
            http_port: 4002,
            zone: None,
            clock_unset: None,
            capacity: 1 << 30,
            version: String::new(),
            level: level::CURRENT,
            host: None,
            relays: Vec::new(),
            local: None,
        };
        Self { id: id.parse().unwrap(), state, incarnation: 1, metadata }
    }
}

impl Responsiveness {
    /// The reachable members other than `me` that are not prompt.
    pub fn of_lagging(
        me: NodeId,
        view: &View,
        link: impl Fn(NodeId) -> Link,
        now: Instant,
    ) -> BTreeMap<NodeId, Self> {
        let peers = view.members().filter(|member| member.id != me && member.state.is_reachable());
        let all = peers.map(|peer| (peer.id, Self::of(view.fitness(&peer.id), &link(peer.id), now)));
        all.filter(|(_, responsiveness)| *responsiveness != Self::Prompt).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL_STATES: [State; 6] =
        [State::Joining, State::Alive, State::Suspect, State::Dead, State::Leaving, State::Left];

    #[test]
    fn only_members_that_are_alive_or_suspect_own_chunks() {
        let members = ALL_STATES.map(|state| Member::sample(&format!("{state:?}").to_lowercase(), state));
        let view = View::new(1 << 30, members);
        assert_eq!(view.members().count(), 6);
        let owners: Vec<String> = view.ring().nodes().map(|node| node.to_string()).collect();
        assert_eq!(owners, ["alive", "suspect"]);
        assert_eq!(view.ring().owners(42, 3).len(), 2);
        assert_eq!(view.member(&"dead".parse().unwrap()).unwrap().state, State::Dead);
        assert!(view.member(&"unknown".parse().unwrap()).is_none());
    }

    #[test]
    fn a_member_that_runs_an_old_release_is_fenced_and_counts_as_dead() {
        for state in ALL_STATES {
            let mut member = Member::sample("a", state);
            assert!(!View::new(1 << 30, [member.clone()]).is_fenced(&member.id));
            member.metadata.level = level::OLDEST_PEER - 1;
            let view = View::new(1 << 30, [member.clone()]);
            let seen = view.member(&member.id).unwrap();
            assert_eq!(view.is_fenced(&member.id), state.is_reachable());
            assert!(!seen.state.is_reachable() && !view.ring().contains(&member.id));
            assert_eq!(view.state_in_gossip(seen), state);
        }
    }

    #[test]
    fn a_suspicion_moves_nothing_and_a_death_does() {
        let view =
            |state| View::new(1 << 30, [Member::sample("a", State::Alive), Member::sample("b", state)]);
        let before = view(State::Alive);
        assert!(before.ring() == view(State::Suspect).ring());
        for state in [State::Joining, State::Dead, State::Leaving, State::Left] {
            assert!(before.ring() != view(state).ring(), "{state:?}");
        }
    }

    #[test]
    fn fitness_moves_nothing_and_ends_with_a_death() {
        let view = View::new(1 << 30, [Member::sample("a", State::Alive), Member::sample("b", State::Dead)]);
        let ids: [NodeId; 2] = ["a", "b"].map(|id| id.parse().unwrap());
        let sick = view.clone().with_fitness(ids.map(|id| (id, Fitness::HungDisk)));
        assert_eq!(ids.map(|id| sick.fitness(&id)), [Fitness::HungDisk, Fitness::Fit]);
        assert!(sick.ring() == view.ring());
    }

    #[test]
    fn a_member_is_working_unless_it_is_gone_or_unfit() {
        for (state, fitness, is_working) in [
            (State::Suspect, Fitness::Fit, true),
            (State::Alive, Fitness::SlowDisk, true),
            (State::Alive, Fitness::HungDisk, false),
            (State::Alive, Fitness::CutOff, false),
            (State::Dead, Fitness::Fit, false),
        ] {
            let member = Member::sample("a", state);
            let view = View::without_ring([member.clone()]).with_fitness([(member.id, fitness)]);
            assert_eq!(view.is_working(&member.id), is_working, "{state:?}, {fitness:?}");
        }
    }

    #[test]
    fn equal_members_make_equal_rings_in_whatever_order_they_were_learnt() {
        let mut members: Vec<Member> =
            (0..9).map(|i| Member::sample(&format!("node-{i}"), State::Alive)).collect();
        let ordered = View::new(1 << 30, members.clone());
        for seed in 0..10 {
            fastrand::Rng::with_seed(seed).shuffle(&mut members);
            let shuffled = View::new(1 << 30, members.clone());
            assert_eq!(ordered.ring().digest(), shuffled.ring().digest(), "seed {seed}");
        }
    }

    #[test]
    fn zone_and_capacity_reach_the_ring() {
        let mut large = Member::sample("a", State::Alive);
        large.metadata.capacity = 2 << 30;
        let view = View::new(1 << 30, [large, Member::sample("b", State::Alive)]);
        assert_eq!(view.ring().tokens().count(), 1024 + 512);
        let mut zoned = [
            Member::sample("a", State::Alive),
            Member::sample("b", State::Alive),
            Member::sample("c", State::Alive),
        ];
        zoned[0].metadata.zone = Some("eu".into());
        zoned[1].metadata.zone = Some("eu".into());
        let view = View::new(1 << 30, zoned);
        let c = "c".parse().unwrap();
        assert!((0..100).all(|key: u64| view.ring().is_owner(key << 57, 2, &c)), "the other zone");
    }

    #[test]
    fn states_and_metadata_survive_encoding_and_ignore_what_they_do_not_know() {
        for state in ALL_STATES {
            assert_eq!(minicbor::decode::<State>(&minicbor::to_vec(state).unwrap()).unwrap(), state);
        }
        let metadata = Member::sample("a", State::Alive).metadata;
        let mut bytes = minicbor::to_vec(&metadata).unwrap();
        assert_eq!(minicbor::decode::<Metadata>(&bytes).unwrap(), metadata);
        // One field more in the map: 99 => true.
        assert_eq!(bytes[0] & 0xe0, 0xa0);
        bytes[0] += 1;
        bytes.extend([0x18, 99, 0xf5]);
        assert_eq!(minicbor::decode::<Metadata>(&bytes).unwrap(), metadata);
    }

    fn numbered(index: usize, state: State) -> Member {
        Member::sample(&format!("n{index}"), state)
    }

    #[test]
    fn sources_are_the_owners_by_latency_and_then_all_other_members() {
        let view = View::new(1 << 30, (0..7).map(|i| numbered(i, State::Alive)));
        let owners = view.ring().owners(42, 3);
        let slow = owners[0];
        let asked = view.sources(42, 3, owners[1], |node| if *node == slow { 2.0 } else { 0.1 });
        assert_eq!(asked[..2], [owners[2], slow], "the slow owner after the fast one, without this node");
        assert_eq!(asked.len(), 6);
        assert_eq!(asked[2..], view.ring().preference(42, 3)[3..], "then clockwise");
    }

    #[test]
    fn suspects_come_last_and_the_dead_not_at_all() {
        let view = View::new(1 << 30, (0..6).map(|i| numbered(i, State::Alive)));
        let owners = view.ring().owners(7, 3);
        let state = |i: usize| match format!("n{i}") {
            id if id == owners[0].to_string() => State::Suspect,
            id if id == owners[1].to_string() => State::Dead,
            _ => State::Alive,
        };
        let changed = View::new(1 << 30, (0..6).map(|i| numbered(i, state(i))));
        let asked = changed.sources(7, 3, "me".parse().unwrap(), |_| 0.0);
        assert_eq!(asked.last(), Some(&owners[0]));
        assert!(!asked.contains(&owners[1]));
        assert_eq!(asked.len(), 5);
    }

    #[test]
    fn a_member_that_is_reachable_and_on_no_ring_is_asked_too() {
        let leaving = |i| numbered(i, if i == 3 { State::Leaving } else { State::Alive });
        let view = View::new(1 << 30, (0..4).map(leaving));
        let asked = view.sources(9, 3, "me".parse().unwrap(), |_| 0.0);
        assert_eq!(asked.last(), Some(&"n3".parse().unwrap()));
    }
}
