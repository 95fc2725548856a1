//! Decommissioning: whether a node may start to leave, when it may stop, and when its leave is cancelled.
//!
//! A leaving node owns nothing and refuses new replicas. One that arrived after its final scan would be acknowledged and then
//! lost. The node stops once it is drained and the other members have everything in its catalog. It polls until both hold. An
//! operator may cancel the leave at any time before that.
//!
//! The chunks of an unreadable disk look as if they had been handed off. So the leave is suspended, and the node is an
//! ordinary member, until its disks are back or given up. The leave is then judged like a new one.
//!
//! Any number of nodes may leave, because N is capped at the number of members. A leave that reduces the number of replicas
//! needs the operator's confirmation. Nodes that start to leave concurrently do not see each other yet, so a node without
//! that confirmation checks again after [`HEARD_WITHIN`]. Those with the smallest ids then stay, as many as N requires.
//!
//! At least one node always stays. A leave is refused if no other node is on the ring. If all nodes start to leave at once,
//! none can take over the data. After a timeout, the node with the smallest id then cancels its leave.
//!
//! A coded cluster keeps k+m members in the same way. No confirmation overrides that, because each shard needs its own node.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::Scheme;
use kepler_types::time::Instant;
use kepler_types::view::{State as Member, View};

/// How often a drained node checks whether the other members have everything in its catalog.
pub const LOOK: Duration = Duration::from_secs(1);

/// The time within which gossip informs concurrently leaving members of each other.
pub const HEARD_WITHIN: Duration = Duration::from_secs(2);

/// Why a leave is refused or cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stays {
    /// No other reachable member stays to take over the chunks.
    #[error("this node is the only reachable member that is not leaving: no other node can take its data")]
    Alone,
    /// The number of replicas would drop, and the operator has not confirmed that.
    #[error(
        "without this node there would be {copies} copies of everything instead of {wanted}: add a \
         node first, or confirm with fewer_copies=1 (kepler cluster leave --fewer-copies)"
    )]
    FewerCopies {
        /// The number of replicas after the leave.
        copies: usize,
        /// The configured number of replicas.
        wanted: u8,
    },
    /// A witness would have to store data, and the operator has not confirmed that.
    #[error(
        "without this node its data would go to {0}, which is only a witness: add a node first, or lower the redundancy \
         with `kepler cluster redundancy`. If the data fits there, confirm with `kepler cluster leave --fewer-copies`"
    )]
    Witness(NodeId),
    /// All data would go to one of several members, whatever their sizes.
    #[error("this node holds all data until a redundancy is chosen: run `kepler cluster redundancy` first")]
    SoleHolder,
    /// A disk that cannot be read may hold the last copy of a chunk.
    #[error(
        "a disk of this node cannot be read, so its data cannot be handed off: see `kepler disk \
         list`, and mount the disk or give it up with `kepler disk forget`"
    )]
    Disk,
    /// Too few members would remain to hold each shard on its own node.
    #[error(
        "{scheme} needs {} members, and without this node {staying} would remain: add a node first, or \
         convert to copies or a narrower scheme with `kepler cluster redundancy`",
        scheme.width()
    )]
    Shards {
        /// The cluster's scheme.
        scheme: Scheme,
        /// The members that would remain.
        staying: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The leave is cancelled: record that, and announce it.
    Stay(Stays),
    /// Ask the catalog whether this node may stop, and pass the result to [`Departure::answered`].
    Ask,
    /// The node has left: record that, announce it, and end the process.
    End,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Stays,
    /// Waits for concurrent leaves. Holds the deadline, the earlier leavers, and whether fewer copies are accepted.
    Announced(Instant, BTreeSet<NodeId>, bool),
    /// Waits until all chunks are handed off.
    Drains,
    /// The catalog is being asked.
    Asks,
    /// The catalog has refused, and is asked again at this time.
    Waits(Instant),
    Ends,
}

/// The state machine of one node's decommissioning.
#[derive(Debug)]
pub struct Departure {
    me: NodeId,
    state: State,
    /// Since when all members are leaving, and this node is the one that would have to stay.
    deserted: Option<Instant>,
    patience: Duration,
    /// Whether the operator has accepted fewer copies. A restart forgets it.
    fewer_copies: bool,
    /// Why an accepted leave is suspended.
    suspension: Option<Stays>,
}

/// The members that are leaving or have left.
fn leaving(view: &View) -> BTreeSet<NodeId> {
    view.members().filter(|member| member.state.is_departing()).map(|member| member.id).collect()
}

fn members_needed(fewer_copies: bool, roster: &Roster) -> usize {
    let copies = if fewer_copies { 0 } else { usize::from(roster.wanted_copies()) };
    copies.max(roster.redundancy().scheme().map_or(0, Scheme::width))
}

impl Departure {
    /// The state of a node that is not leaving. `patience` is how long all members may be leaving before one stays.
    pub const fn new(me: NodeId, patience: Duration) -> Self {
        Self { me, state: State::Stays, deserted: None, patience, fewer_copies: false, suspension: None }
    }

    /// Starts the leave that an operator requested. The call is idempotent. `fewer_copies` confirms that the number of
    /// replicas may drop. A concurrent leave may still cancel this one while it [is undecided](Departure::is_undecided).
    ///
    /// # Errors
    /// Why the leave is refused.
    pub fn tell(
        &mut self,
        now: Instant,
        fewer_copies: bool,
        view: &View,
        roster: &Roster,
    ) -> Result<(), Stays> {
        if !view.ring().nodes().any(|node| node != self.me) {
            return Err(Stays::Alone);
        }
        self.keeps_redundancy(fewer_copies, view, roster)?;
        if self.state == State::Stays {
            self.fewer_copies = fewer_copies;
            self.suspension = None;
            self.state = match members_needed(fewer_copies, roster) {
                0 => State::Drains,
                _ => State::Announced(now + HEARD_WITHIN, leaving(view), fewer_copies),
            };
        }
        Ok(())
    }

    /// Resumes a leave that began before the last restart.
    pub fn resume(&mut self) {
        self.state = State::Drains;
    }

    /// Cancels the leave. Returns `false` if the node has already left, or was not leaving.
    pub fn cancel(&mut self) -> bool {
        let may = self.suspension.take().is_some() || !matches!(self.state, State::Stays | State::Ends);
        if may {
            self.stay();
        }
        may
    }

    /// Suspends the leave because a disk cannot be read. Returns `false` if none was under way.
    pub fn suspend(&mut self) -> bool {
        let was_leaving = self.is_leaving() && self.cancel();
        if was_leaving {
            self.suspension = Some(Stays::Disk);
        }
        was_leaving
    }

    /// Why the leave is suspended, if it is.
    pub const fn suspension(&self) -> Option<Stays> {
        self.suspension
    }

    /// Starts a suspended leave again if it is still safe, and returns whether it did. All disks must be in use.
    pub fn retry(&mut self, now: Instant, view: &View, roster: &Roster) -> bool {
        if self.suspension.is_none() {
            return false;
        }
        self.suspension = self.tell(now, self.fewer_copies, view, roster).err();
        self.suspension.is_none()
    }

    fn stay(&mut self) {
        (self.state, self.deserted) = (State::Stays, None);
    }

    /// Whether this node still waits to detect concurrent leaves, which could force it to stay.
    pub const fn is_undecided(&self) -> bool {
        matches!(self.state, State::Announced(..))
    }

    /// Whether this node is leaving or has left.
    pub fn is_leaving(&self) -> bool {
        self.state != State::Stays
    }

    /// Whether this node accepts new replicas.
    pub fn takes_copies(&self) -> bool {
        !self.is_leaving() || Bug::LeaverTakesCopies.is_planted()
    }

    /// Returns the next step, if any. `drained` means that all local chunks are handed off. `ready` means that this node may
    /// vote. A partitioned node cannot know which members stay.
    pub fn look(
        &mut self,
        now: Instant,
        drained: bool,
        ready: bool,
        view: &View,
        roster: Option<&Roster>,
    ) -> Option<Step> {
        if let State::Announced(at, before, fewer_copies) = &self.state {
            if *at > now {
                return None;
            }
            if let Some(roster) = roster
                && self.gives_way(before, members_needed(*fewer_copies, roster), view, roster)
                && let Err(stays) = self.keeps_redundancy(*fewer_copies, view, roster)
            {
                self.stay();
                return Some(Step::Stay(stays));
            }
            self.state = State::Drains;
        }
        if matches!(self.state, State::Stays | State::Ends) {
            return None;
        }
        let deserted = ready && roster.is_some_and(|roster| self.is_deserted(view, roster));
        self.deserted = if deserted { self.deserted.or(Some(now)) } else { None };
        let long = self.deserted.is_some_and(|since| now.since(since) >= self.patience);
        if long && !Bug::AllLeave.is_planted() {
            self.stay();
            return Some(Step::Stay(Stays::Alone));
        }
        if matches!(self.state, State::Waits(until) if until <= now) {
            self.state = State::Drains;
        }
        if self.state != State::Drains || !drained {
            return None;
        }
        self.state = State::Asks;
        Some(Step::Ask)
    }

    /// Handles the catalog's answer to [`Step::Ask`]. `drained` is checked again, because a chunk may have arrived meanwhile.
    pub fn answered(&mut self, now: Instant, may: bool, drained: bool) -> Option<Step> {
        if self.state != State::Asks {
            return None;
        }
        self.state = match (may, drained) {
            (true, true) => State::Ends,
            (true, false) => State::Drains,
            (false, _) => State::Waits(now + LOOK),
        };
        (self.state == State::Ends).then_some(Step::End)
    }

    /// When to call [`Departure::look`] again. Also call it after every change of its arguments.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let waits = match self.state {
            State::Stays | State::Ends => return None,
            State::Announced(at, ..) | State::Waits(at) => Some(at),
            State::Drains | State::Asks => None,
        };
        let deserted =
            self.deserted.filter(|_| !Bug::AllLeave.is_planted()).map(|since| since + self.patience);
        waits.into_iter().chain(deserted).min()
    }

    /// Whether enough members remain for all shards and copies once this node has left. Leaving members are not counted;
    /// dead ones are, because they may return.
    fn keeps_redundancy(&self, fewer_copies: bool, view: &View, roster: &Roster) -> Result<(), Stays> {
        let leaving = leaving(view);
        let wanted = roster.wanted_copies();
        let copies = roster.members.keys().filter(|id| **id != self.me && !leaving.contains(id)).count();
        let witnesses: Vec<NodeId> =
            roster.witnesses().filter(|id| *id != self.me && !leaving.contains(id)).collect();
        let needs_witness = !witnesses.is_empty() && copies - witnesses.len() < roster.pieces();
        match roster.redundancy().scheme() {
            Some(scheme) if copies < scheme.width() => Err(Stays::Shards { scheme, staying: copies }),
            _ if !fewer_copies && copies < usize::from(wanted) => Err(Stays::FewerCopies { copies, wanted }),
            _ if roster.sole_holder() == Some(self.me) && copies > 1 => Err(Stays::SoleHolder),
            _ if roster.sole_holder().is_some() => Ok(()),
            _ if !fewer_copies && needs_witness => Err(Stays::Witness(witnesses[0])),
            _ => Ok(()),
        }
    }

    /// Whether this node is among the concurrently leaving members that must stay. `before` were already leaving.
    fn gives_way(&self, before: &BTreeSet<NodeId>, needed: usize, view: &View, roster: &Roster) -> bool {
        let mut leaving = leaving(view);
        leaving.insert(self.me);
        let (told, staying): (Vec<&NodeId>, Vec<&NodeId>) =
            roster.members.keys().filter(|id| !before.contains(id)).partition(|id| leaving.contains(id));
        let lacking = needed.saturating_sub(staying.len());
        told.into_iter().take(lacking).any(|id| *id == self.me)
    }

    /// Whether all members are leaving, and this node must stay because it has the smallest id. A member that is only
    /// unreachable may return and take the data.
    fn is_deserted(&self, view: &View, roster: &Roster) -> bool {
        let leaves = |id: &&NodeId| view.member(id).is_some_and(|member| member.state == Member::Leaving);
        roster.staying(view) == 0 && roster.members.keys().find(leaves) == Some(&self.me)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kepler_catalog::roster::{Constants, Entry};
    use kepler_types::identity::{ClusterId, DatabaseId};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A cluster that wants three copies, and how its members are seen.
    fn cluster(states: &[Member]) -> (View, Roster) {
        let ids = ["a", "b", "c", "d"];
        let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: 1 };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        };
        let members: BTreeMap<NodeId, Entry> =
            ids[..states.len()].iter().map(|id| (id.parse().expect("an id"), entry.clone())).collect();
        let seen = ids.iter().zip(states).map(|(id, state)| kepler_testkit::samples::member(id, *state));
        (View::new(1, seen), Roster::new(1, constants, members))
    }

    fn departure(me: &str) -> (Departure, Instant) {
        let mut departure = Departure::new(me.parse().expect("an id"), 30 * SECOND);
        departure.resume();
        (departure, Instant::ZERO + SECOND)
    }

    #[test]
    fn who_leaves_takes_nothing_and_ends_once_it_is_drained_and_the_others_know_all() {
        let (mut departure, now) = departure("d");
        let (view, roster) = cluster(&[Member::Alive, Member::Alive, Member::Alive, Member::Leaving]);
        let look = |departure: &mut Departure, now, drained| {
            departure.look(now, drained, true, &view, Some(&roster))
        };
        assert!(!departure.takes_copies());
        assert_eq!(look(&mut departure, now, false), None);
        assert_eq!(look(&mut departure, now, true), Some(Step::Ask));
        assert_eq!(look(&mut departure, now, true), None, "it is asked once");
        assert_eq!(departure.answered(now, false, true), None);
        let again = departure.poll_timeout().expect("it asks again");
        assert_eq!(look(&mut departure, again, true), Some(Step::Ask));
        // A chunk came meanwhile.
        assert_eq!(departure.answered(again, true, false), None);
        assert_eq!(look(&mut departure, again, true), Some(Step::Ask));
        assert_eq!(departure.answered(again, true, true), Some(Step::End));
        assert!(!departure.cancel() && !departure.takes_copies(), "too late");
    }

    #[test]
    fn a_coded_cluster_keeps_a_member_for_each_shard_whatever_is_confirmed() {
        let (now, scheme) = (Instant::ZERO + SECOND, Scheme::TwoPlusOne);
        let coded = |states: &[Member]| {
            let (view, roster) = cluster(states);
            (view, Roster { redundancy: Some(kepler_types::shard::Redundancy::Coded(scheme)), ..roster })
        };
        let new = |me: &str| Departure::new(me.parse().expect("an id"), 30 * SECOND);
        let too_few = Stays::Shards { scheme, staying: 2 };
        let (three, roster) = coded(&[Member::Alive; 3]);
        assert_eq!(new("a").tell(now, true, &three, &roster), Err(too_few));

        let (four, roster) = coded(&[Member::Alive; 4]);
        let (both, _) = coded(&[Member::Alive, Member::Leaving, Member::Alive, Member::Leaving]);
        for (me, step) in [("b", Step::Stay(too_few)), ("d", Step::Ask)] {
            let mut departure = new(me);
            assert_eq!(departure.tell(now, true, &four, &roster), Ok(()));
            assert_eq!(departure.look(now + HEARD_WITHIN, true, true, &both, Some(&roster)), Some(step));
        }
    }

    #[test]
    fn a_leave_that_is_called_off_comes_to_nothing() {
        let (mut departure, now) = departure("a");
        let (view, roster) = cluster(&[Member::Leaving, Member::Alive]);
        assert_eq!(departure.look(now, true, true, &view, Some(&roster)), Some(Step::Ask));
        assert!(departure.cancel() && departure.takes_copies());
        assert_eq!(departure.answered(now, true, true), None, "an answer to what was called off");
        assert_eq!(departure.look(now, true, true, &view, Some(&roster)), None);
        assert_eq!(departure.poll_timeout(), None);
        assert!(!departure.cancel());
    }

    #[test]
    fn where_nobody_would_stay_for_long_this_node_does() {
        let (mut departure, now) = departure("a");
        let (nobody, roster) = cluster(&[Member::Leaving, Member::Leaving]);
        let (somebody, _) = cluster(&[Member::Leaving, Member::Alive]);
        assert_eq!(departure.look(now, false, true, &nobody, Some(&roster)), None);
        assert_eq!(departure.look(now + 29 * SECOND, false, true, &somebody, Some(&roster)), None);
        assert_eq!(departure.look(now + 31 * SECOND, false, true, &nobody, Some(&roster)), None);
        let due = departure.poll_timeout().expect("it looks again");
        assert_eq!(due, now + 61 * SECOND);
        let mut other = Departure::new("b".parse().expect("an id"), SECOND);
        other.resume();
        assert_eq!(other.look(now, false, true, &nobody, Some(&roster)), None);
        assert_eq!(other.look(due, false, true, &nobody, Some(&roster)), None, "the other one does");
        assert_eq!(departure.look(due, true, true, &nobody, Some(&roster)), Some(Step::Stay(Stays::Alone)));
        assert!(departure.takes_copies());
    }

    #[test]
    fn a_leave_outlasts_an_outage_of_the_members_that_stay() {
        for second in [Member::Dead, Member::Leaving] {
            let (mut departure, now) = departure("a");
            let (view, roster) = cluster(&[Member::Leaving, second, Member::Dead]);
            for now in [now, now + 3_600 * SECOND] {
                assert_eq!(departure.look(now, false, true, &view, Some(&roster)), None);
            }
            assert!(departure.is_leaving());
        }
    }

    #[test]
    fn a_suspended_leave_goes_on_once_it_is_safe_unless_it_was_cancelled() {
        let (mut departure, now) = departure("a");
        let (all_up, roster) = cluster(&[Member::Alive; 4]);
        let (one_leaves, _) = cluster(&[Member::Alive, Member::Alive, Member::Alive, Member::Leaving]);
        assert!(departure.suspend() && !departure.is_leaving());
        assert!(!departure.retry(now, &one_leaves, &roster));
        assert_eq!(departure.suspension(), Some(Stays::FewerCopies { copies: 2, wanted: 3 }));
        assert!(departure.retry(now, &all_up, &roster) && departure.is_leaving());
        assert!(departure.suspend() && departure.cancel());
        assert!(!departure.retry(now, &all_up, &roster));
    }

    #[test]
    fn of_those_told_at_the_same_moment_only_so_many_leave_that_every_copy_is_kept() {
        let now = Instant::ZERO + SECOND;
        let (before, roster) = cluster(&[Member::Alive; 4]);
        let (after, _) = cluster(&[Member::Alive, Member::Leaving, Member::Alive, Member::Leaving]);
        let fewer = Stays::FewerCopies { copies: 2, wanted: 3 };
        for (me, confirmed, comes) in [
            ("b", false, Some(Step::Stay(fewer))),
            ("d", false, Some(Step::Ask)),
            ("b", true, Some(Step::Ask)),
        ] {
            let mut departure = Departure::new(me.parse().expect("an id"), 30 * SECOND);
            assert_eq!(departure.tell(now, confirmed, &before, &roster), Ok(()));
            assert_eq!(departure.is_undecided(), !confirmed);
            let heard = departure.poll_timeout().unwrap_or(now);
            assert_eq!(departure.look(heard, true, true, &after, Some(&roster)), comes, "{me}");
            assert!(!departure.is_undecided());
        }
        // A node that starts later sees that the other one is leaving.
        let mut late = Departure::new("a".parse().expect("an id"), 30 * SECOND);
        assert_eq!(late.tell(now, false, &after, &roster), Err(Stays::FewerCopies { copies: 1, wanted: 3 }));
        assert!(!late.is_leaving());
        assert_eq!(late.tell(now, true, &after, &roster), Ok(()));
        let (nobody, _) = cluster(&[Member::Leaving; 4]);
        assert_eq!(late.tell(now, true, &nobody, &roster), Err(Stays::Alone));
    }
}
