//! The proposer: chooses the next roster change, from observations or operator commands, and runs Paxos for it.
//!
//! One attempt runs at a time. A failed one is followed by randomized exponential backoff, so that competing proposers
//! do not livelock.
//!
//! A [`forget`](Council::forget) is an ordinary change. If a majority is permanently lost, Paxos cannot decide
//! anything. [`forget_lost`](Council::forget_lost) then makes the survivors the roster without a vote. Its number jumps
//! so far that no roster that the lost members may still decide can reach it. A lost member that returns joins as a new
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Council;
use super::held::majority_of_members;
use super::requests::Kind;
use crate::roster::message::{Answer, Question};
use crate::roster::paxos::{Ballot, Progress, Proposer};
use crate::roster::recoding::{self, Goal};
use crate::roster::{Arrangement, Change, DecidedRoster, Entry, Reason, Roster};
use crate::storage::{Result, Storage};

/// The most changes waiting to be proposed.
pub(super) const MAX_WANTED: usize = 256;
/// How long a change of a member stays pending unless it is queued again.
pub(super) const REPEAT_WITHIN: Duration = Duration::from_secs(10);
/// How long an operator's change of the redundancy is proposed.
pub const RECODE_TRIES: Duration = Duration::from_secs(20);
/// The timeout of one Paxos attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The first random back-off after a lost attempt; doubled up to [`MAX_BACK_OFF`].
const BACK_OFF: Duration = Duration::from_millis(50);
const MAX_BACK_OFF: Duration = Duration::from_secs(3);

/// A change that waits to be proposed.
#[derive(Clone, Debug)]
pub(super) struct Want {
    change: Change,
    /// The earliest time to propose it. A random delay spreads out members that observe the same thing.
    after: Instant,
    /// When it expires, unless it is requested again.
    until: Instant,
}

/// The pending changes, and the running Paxos attempt.
#[derive(Debug)]
pub(super) struct ProposalState {
    pub(super) wanted: BTreeMap<NodeId, Want>,
    pub(super) attempt: Option<Proposer>,
    /// The highest ballot counter that an acceptor has reported in a rejection.
    pub(super) highest: u64,
    /// The failed attempts since the last roster; at most 8.
    pub(super) lost: u32,
    pub(super) rests_until: Instant,
    fitted: Option<CachedArrangement>,
    /// The members whose chunks would not fit on the others.
    indispensable: BTreeSet<NodeId>,
}

/// The arrangement that was last computed. A lost attempt is repeated without fitting again.
#[derive(Debug)]
struct CachedArrangement {
    base: u64,
    change: Change,
    arrangement: Arrangement,
}

impl ProposalState {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            wanted: BTreeMap::new(),
            attempt: None,
            highest: 0,
            lost: 0,
            rests_until: now,
            fitted: None,
            indispensable: BTreeSet::new(),
        }
    }

    /// Whether a node id that `roster` does not have is waiting to be admitted.
    fn has_newcomer(&self, roster: &Roster) -> bool {
        self.wanted.values().any(|want| is_newcomer(roster, &want.change))
    }

    /// Whether a silent member is to be removed now. A roster that keeps it gives it up only to make room for a
    /// newcomer: with four members of which one is long gone, the next outage would cost the majority.
    fn removes_silent(&self, roster: &Roster, node: &NodeId) -> bool {
        let needs_disk = self.indispensable.contains(node) || roster.needs_disk_of(node);
        (!roster.keeps_silent_members() || self.has_newcomer(roster)) && !needs_disk
    }

    /// The change to propose now, if any is due.
    fn next(&self, roster: &Roster, now: Instant) -> Option<&Want> {
        let makes_room = roster.keeps_silent_members()
            && self.wanted.values().any(|want| want.change.reason == Reason::Dead);
        let mut due = self.wanted.values().filter(|want| want.after <= now);
        due.find(|want| !(makes_room && is_newcomer(roster, &want.change)))
    }

    /// Drops a pending change of the redundancy that `roster` already has.
    pub(super) fn forget_granted(&mut self, roster: &Roster) {
        self.wanted.retain(|_, want| !want.change.is_granted_by(roster));
    }

    /// Stops proposing the changes that `is_withdrawn` selects. An attempt in its second phase goes on.
    pub(super) fn withdraw(&mut self, is_withdrawn: impl Fn(&Change) -> bool) {
        self.wanted.retain(|_, want| !is_withdrawn(&want.change));
        self.attempt.take_if(|attempt| !attempt.accepting && is_withdrawn(&attempt.change));
    }

    /// The arrangement of the roster that follows from `change`.
    fn arrangement(&mut self, roster: &Roster, change: &Change) -> Arrangement {
        self.fitted.take_if(|fitted| fitted.base != roster.number || fitted.change != *change);
        let fit = || CachedArrangement {
            base: roster.number,
            change: change.clone(),
            arrangement: recoding::apply(roster, change).arrangement,
        };
        self.fitted.get_or_insert_with(fit).arrangement.clone()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.attempt.is_none() && self.wanted.is_empty()
    }
}

fn is_newcomer(roster: &Roster, change: &Change) -> bool {
    change.entry.is_some() && !roster.members.contains_key(&change.node)
}

impl Council {
    /// Sets the members that are not removed for their silence, because the others lack the room for their chunks.
    pub fn handle_indispensable(&mut self, members: BTreeSet<NodeId>) {
        self.proposing.indispensable = members;
    }

    /// Times out the running attempt, and drops expired changes.
    pub(super) fn expire_proposals(&mut self) {
        if self.proposing.attempt.as_ref().is_some_and(|attempt| attempt.deadline <= self.now) {
            self.back_off();
        }
        self.proposing.wanted.retain(|_, want| want.until > self.now);
    }

    /// Ends the attempt and waits for a random time, longer after each.
    pub(super) fn back_off(&mut self) {
        let proposing = &mut self.proposing;
        proposing.attempt = None;
        proposing.lost = (proposing.lost + 1).min(8);
        let most = Backoff::new(BACK_OFF, MAX_BACK_OFF).delay(proposing.lost);
        proposing.rests_until = self.now + most.mul_f64(self.rng.f64());
    }

    /// Queues a change for the duration `tries`. It is proposed after a random part of `spread`.
    pub(super) fn queue_change(&mut self, change: Change, spread: Duration, tries: Duration) {
        let wanted = &mut self.proposing.wanted;
        let until = self.now + tries;
        if let Some(want) = wanted.get_mut(&change.node)
            && want.change == change
        {
            want.until = until;
        } else if wanted.len() < MAX_WANTED || wanted.contains_key(&change.node) {
            let after = self.now + spread.mul_f64(self.rng.f64());
            wanted.insert(change.node, Want { change, after, until });
        }
    }

    /// Queues the changes that this node observes: members that left, are forgotten or stayed silent, and its own changed entry.
    fn queue_observed_changes(&mut self) {
        let Some(held) = &self.held else { return };
        let me = self.config.node;
        let mut changes = Vec::new();
        for (id, entry) in &held.roster().members {
            let reason = if self.presence.has_left(id, entry) {
                Reason::Left
            } else if self.removals.contains_key(id) {
                Reason::Forgotten
            } else if self.presence.is_silent(self.now, id, entry)
                && self.proposing.removes_silent(held.roster(), id)
            {
                Reason::Dead
            } else {
                continue;
            };
            changes.push(Change::member(*id, None, reason));
        }
        let own = self.entry();
        if self.is_bound(held.roster()) && held.roster().members.get(&me) != Some(&own) {
            changes.push(Change::member(me, Some(own), Reason::Admitted));
        }
        let spread = (self.config.forget_after / 8).min(Duration::from_secs(2));
        for change in changes {
            if !self.proposing.wanted.contains_key(&change.node) {
                self.queue_change(change, spread, REPEAT_WITHIN);
            }
        }
    }

    pub(super) fn propose(&mut self, storage: &mut dyn Storage) -> Result<()> {
        if self.proposing.attempt.is_some() || self.proposing.rests_until > self.now || !self.may_vote() {
            return Ok(());
        }
        self.queue_observed_changes();
        let Some(held) = &self.held else { return Ok(()) };
        let roster = held.roster();
        let presence = &self.presence;
        let named = self.proposing.wanted.keys().copied();
        let removable: BTreeSet<NodeId> =
            named.filter(|node| self.proposing.removes_silent(roster, node)).collect();
        self.proposing.wanted.retain(|_, Want { change, .. }| {
            (change.reason != Reason::Dead || removable.contains(&change.node))
                && presence.judge(self.now, roster, change).is_ok()
        });
        let Some(want) = self.proposing.next(roster, self.now) else { return Ok(()) };
        let base = roster.number;
        let mut change = want.change.clone();
        let arrangement = self.proposing.arrangement(roster, &change);
        change.arrangement = (arrangement != roster.arrangement).then_some(arrangement);
        let members = roster.members.keys().copied().collect();
        self.begin_base(base);
        let promised = self.acceptor.promised.map_or(0, |b| b.counter);
        let counter = promised.max(self.proposing.highest).saturating_add(1);
        let me = self.config.node;
        let ballot = Ballot { counter, node: me };
        let proposer = Proposer::new(base, ballot, change.clone(), members, self.now + ATTEMPT_TIMEOUT);
        debug_assert!(proposer.members.contains(&me), "only a member proposes the next roster");
        for to in proposer.members.iter().filter(|id| **id != me) {
            let change = change.clone();
            self.send(*to, Kind::Prepare(ballot), Question::Prepare { base, ballot, change });
        }
        self.proposing.attempt = Some(proposer);
        // This node's own promise is durable before the ballot is sent, so a restart never reuses the ballot.
        if let Answer::Promise { accepted, .. } = self.prepare(storage, ballot)? {
            self.step_proposer(storage, ballot, |p| p.handle_promise(me, accepted))?;
        }
        Ok(())
    }

    pub(super) fn step_proposer(
        &mut self,
        storage: &mut dyn Storage,
        ballot: Ballot,
        step: impl FnOnce(&mut Proposer) -> Progress,
    ) -> Result<()> {
        match self.proposing.attempt.as_mut().filter(|attempt| attempt.ballot == ballot).map(step) {
            Some(Progress::Accept) => self.ask_to_accept(storage),
            Some(Progress::Decided) => self.decided(storage),
            Some(Progress::Waiting) | None => Ok(()),
        }
    }

    /// Starts phase 2 after a majority has promised. This node's own acceptor votes at once.
    fn ask_to_accept(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let Some(Proposer { base, ballot, change, fresh, members, .. }) = self.proposing.attempt.clone()
        else {
            return Ok(());
        };
        let me = self.config.node;
        debug_assert_eq!(self.acceptor.base, base, "both phases of a ballot decide the same roster");
        for to in members.into_iter().filter(|id| *id != me) {
            let question = Question::Accept { base, ballot, change: change.clone(), fresh };
            self.send(to, Kind::Accept(ballot), question);
        }
        match self.accept(storage, ballot, change)? {
            Answer::Accepted { .. } => self.step_proposer(storage, ballot, |p| p.handle_accepted(me)),
            _ => {
                self.back_off();
                Ok(())
            }
        }
    }

    /// Adopts the change that a majority has accepted.
    fn decided(&mut self, storage: &mut dyn Storage) -> Result<()> {
        if let (Some(attempt), Some(held)) = (self.proposing.attempt.take(), &self.held)
            && held.number() == self.acceptor.base
        {
            debug_assert_eq!(attempt.base, held.number(), "a change applies to the roster that decided it");
            let decided = DecidedRoster::after(held.roster(), &attempt.change);
            self.adopt(storage, decided, None)?;
            self.news.decider = true;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperatorRefused {
    #[error("{0} is not a member of the roster")]
    NotAMember(NodeId),
    /// The member is up, or it is this node.
    #[error("{0}: only unreachable members can be forgotten")]
    Alive(String),
    /// This node cannot propose anything.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// The others are a majority, which can decide on the removal of one member after the other.
    #[error("{survivors} of {members} members remain, which is a majority: forget the others one by one")]
    MajorityLeft {
        /// Members that would remain.
        survivors: usize,
        /// Members of the present roster.
        members: usize,
    },
    /// The named members are a minority, but without those that are down too no majority is left.
    #[error(
        "other members are down too ({0}), so no majority is left: start them, or name all members whose disks are \
         permanently lost"
    )]
    OthersDown(String),
    /// There is nothing to cancel here.
    #[error("no removal of {0} waits on this node: `kepler health` shows if one waits on another")]
    NoRemoval(NodeId),
    /// It is too late to cancel.
    #[error("members have already voted to remove {0}: if it returns, it joins as a new member")]
    RemovalVoted(NodeId),
    /// It is too early to leave; ask again.
    #[error("this node cannot leave yet: {0}")]
    NotYet(String),
    /// The members cannot hold the redundancy.
    #[error("{0}")]
    Unfit(String),
}

impl Council {
    /// An operator sets the redundancy. Inner `Ok`: the roster has it, or the vote is under way.
    pub fn recode(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        goal: Goal,
    ) -> Result<Result<(), OperatorRefused>> {
        self.advance(now);
        if let Err(why) = self.standing() {
            return Ok(Err(OperatorRefused::NotReady(why)));
        }
        let roster = self.roster().expect("a node with standing has a roster");
        let is_departing = |node: &NodeId, entry: &Entry| self.presence.resigns(node, entry);
        let change = recoding::change_by(roster, self.config.node, goal, is_departing);
        match change {
            Ok(Some(change)) => self.queue_change(change, Duration::ZERO, RECODE_TRIES),
            Ok(None) => {
                self.proposing.wanted.retain(|_, want| want.change.redundancy.is_none());
                return Ok(Ok(()));
            }
            Err(unfit) => return Ok(Err(OperatorRefused::Unfit(unfit.to_string()))),
        }
        self.drive(storage)?;
        Ok(Ok(()))
    }

    /// `Ok` if the remaining members have a live majority without this node. A member that is down may have lost its
    /// disk, and the others could then never decide a roster again.
    ///
    /// # Errors
    /// Human-readable advice that names the members that are down.
    pub fn leaves_a_majority(&self) -> Result<(), String> {
        let Some(roster) = self.roster() else { return Ok(()) };
        let stay = roster.members.iter().filter(|(id, _)| **id != self.config.node);
        let (here, away): (Vec<_>, Vec<_>) = stay.partition(|(id, entry)| self.presence.sees_live(id, entry));
        if away.is_empty() || here.len() > away.len() {
            return Ok(());
        }
        let away: Vec<String> = away.into_iter().map(|(id, _)| id.to_string()).collect();
        Err(format!(
            "without it the remaining members have no majority: start {0}, or forget {0}",
            away.join(", ")
        ))
    }

    /// Proposes this leaving node's own removal. It still votes on that, so the other of two members is a majority
    /// afterwards. Repeat the call until [`Council::is_member`] is false.
    pub fn resign(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        self.advance(now);
        // No other member knows of the removals that wait here.
        if !self.is_member() || !self.presence.leaving() || !self.removals.is_empty() {
            return Ok(());
        }
        let change = Change::member(self.config.node, None, Reason::Left);
        self.queue_change(change, Duration::ZERO, REPEAT_WITHIN);
        self.drive(storage)
    }

    /// Forces out a permanently lost majority, without a vote. Inner `Ok`: this node has adopted a roster of the
    /// others, and sends it to them. Writes that only the lost members had are unavailable until one of them returns.
    pub fn forget_lost(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        lost: &BTreeSet<NodeId>,
    ) -> Result<Result<(), OperatorRefused>> {
        self.advance(now);
        let decided = match self.without(lost) {
            Ok(decided) => decided,
            Err(refused) => return Ok(Err(refused)),
        };
        self.adopt(storage, decided, None)?;
        self.news.decider = true;
        self.drive(storage)?;
        Ok(Ok(()))
    }

    /// The roster without the members in `lost`, if they may be forced out.
    fn without(&self, lost: &BTreeSet<NodeId>) -> Result<DecidedRoster, OperatorRefused> {
        let not_ready = |why: &str| Err(OperatorRefused::NotReady(why.into()));
        let Some(roster) = self.roster() else { return not_ready("it is not a member of any roster") };
        if !self.is_bound(roster) {
            return not_ready("its database is not the one registered in the roster");
        }
        lost.iter().try_for_each(|node| self.check_gone(*node))?;
        let members = roster.members.len();
        let survivors = roster.members.len() - lost.len();
        let others = roster.members.keys().filter(|id| !lost.contains(id) && self.check_gone(**id).is_ok());
        let down: Vec<&str> = others.map(NodeId::as_str).collect();
        let majority = majority_of_members(roster);
        if survivors >= majority && survivors - down.len() < majority {
            return Err(OperatorRefused::OthersDown(down.join(", ")));
        }
        DecidedRoster::without(roster, lost)
            .filter(|_| survivors < majority)
            .ok_or(OperatorRefused::MajorityLeft { survivors, members })
    }

    pub(super) fn check_gone(&self, node: NodeId) -> Result<(), OperatorRefused> {
        if !self.roster().is_some_and(|roster| roster.members.contains_key(&node)) {
            return Err(OperatorRefused::NotAMember(node));
        }
        let change = Change::member(node, None, Reason::Forgotten);
        self.judge(&change).map_err(OperatorRefused::Alive)
    }

    /// The members that seem permanently lost, if their loss costs the majority; otherwise empty. They have been silent
    /// for `forget_after`, or came back with another database or key. Only an operator can resolve that.
    pub fn lost_majority(&self) -> BTreeSet<NodeId> {
        let Some(roster) = self.roster() else { return BTreeSet::new() };
        let lost: BTreeSet<NodeId> = roster
            .members
            .iter()
            .filter(|(id, entry)| match **id == self.config.node {
                true => !self.is_bound(roster),
                false => self.presence.seems_lost(self.now, id, entry),
            })
            .map(|(id, _)| *id)
            .collect();
        if roster.members.len() - lost.len() < majority_of_members(roster) { lost } else { BTreeSet::new() }
    }
}
