//! Closes the dots of abandoned writes, once the other members have said that they do not know them.
//!
//! A closed dot counts as seen, and a version that is seen and not held counts as deleted. So a dot must never be closed if
//! it was published. A node cannot know that by itself: it may have been restored from a snapshot that was taken during the
//! write. Members that were restored with it have forgotten the version too, so a majority is not enough.
//!
//! A dot of an earlier log waits for every member. A dot of the current log waits for the reachable members, because the
//! others were already away when that log began. Failed writes therefore do not pile up during an outage.
//!
//! A member may also gossip and not answer. Once too many dots wait for it, it is treated like one that has gone away: the
//! log ends, its dots go on waiting, and those of the next log do not wait for that member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use crate::dots::{forget_open, left_open};
use crate::message::{Check, MAX_CHECKED, Request, Response};
use crate::storage::{Result, Storage};
use crate::{Catalog, Purpose, REQUEST_TIMEOUT, Step, Unreachable};

/// A log ends once so many of its dots wait for a member that does not answer, because each is a gap in the seen dots.
pub const MAX_ABANDONED: usize = 1024;

/// The pause before a member is asked again.
const RETRY: Duration = Duration::from_secs(2);

/// The abandoned dots that are still open, and the members' answers about them.
#[derive(Debug, Default)]
pub(crate) struct AbandonedDots {
    /// The dots, numbered in the order in which their writes were abandoned.
    waiting: BTreeMap<u64, Dot>,
    next_number: u64,
    /// For each member, the first number that it has not answered for.
    answered: BTreeMap<NodeId, u64>,
    /// The members that are being asked, each with the number that follows its question.
    asked: BTreeMap<NodeId, u64>,
    /// The members whose last question has failed.
    silent: BTreeSet<NodeId>,
    /// Those of them that were silent before the current log began.
    excused: BTreeSet<NodeId>,
    retry_at: Option<Instant>,
}

impl AbandonedDots {
    /// Loads the dots that earlier processes left open.
    pub fn open(storage: &dyn Storage) -> Result<Self> {
        let mut abandoned = Self::default();
        left_open(storage)?.into_iter().for_each(|dot| abandoned.insert(dot));
        Ok(abandoned)
    }

    fn insert(&mut self, dot: Dot) {
        self.waiting.insert(self.next_number, dot);
        self.next_number += 1;
    }

    /// Leaves the waiting dots unseen for good. Their chunks are collected once the roster has dropped their database.
    pub fn forget_all(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.excused.clear();
        std::mem::take(&mut self.waiting).values().try_for_each(|dot| forget_open(storage, dot))
    }

    pub const fn poll_timeout(&self) -> Option<Instant> {
        self.retry_at
    }

    fn answered_by(&self, member: &NodeId) -> u64 {
        self.answered.get(member).copied().unwrap_or(0)
    }
}

impl Catalog {
    /// Gives up the dot of a write that has published nothing in this process.
    pub(crate) fn abandon(&mut self, step: &mut Step<'_>, dot: Dot) -> Result<()> {
        self.abandoned.insert(dot);
        self.close_abandoned(step)
    }

    /// Closes the dots that have all their answers, and asks about the others.
    pub(crate) fn close_abandoned(&mut self, step: &mut Step<'_>) -> Result<()> {
        if self.abandoned.waiting.is_empty() {
            return Ok(());
        }
        self.end_crowded_log(step)?;
        let others = step.electorate.members.keys().filter(|member| **member != self.config.node);
        let mut by_all = u64::MAX;
        let mut by_reachable = u64::MAX;
        let mut reachable = Vec::new();
        for member in others.filter(|_| !Bug::ClosesUnasked.is_planted()) {
            by_all = by_all.min(self.abandoned.answered_by(member));
            if self.is_reachable(member) {
                reachable.push(*member);
                if !self.abandoned.excused.contains(member) {
                    by_reachable = by_reachable.min(self.abandoned.answered_by(member));
                }
            }
        }
        // An older copy of the database may have an outdated list of members.
        if !step.electorate.is_intact {
            by_all = 0;
        }
        let log = self.dots.peek().origin;
        let is_answered =
            |number: &u64, dot: &mut Dot| *number < if dot.origin == log { by_reachable } else { by_all };
        let unknown: Vec<(u64, Dot)> = self.abandoned.waiting.extract_if(.., is_answered).collect();
        for (_, dot) in unknown {
            self.close(step.storage, dot)?;
        }
        if self.abandoned.retry_at.is_none() {
            reachable.into_iter().for_each(|member| self.ask_about_abandoned(step, member));
        }
        Ok(())
    }

    /// Begins another log if too many dots of this one wait for silent members.
    fn end_crowded_log(&mut self, step: &mut Step<'_>) -> Result<()> {
        let AbandonedDots { waiting, silent, excused, .. } = &mut self.abandoned;
        silent.retain(|member| step.electorate.members.contains_key(member));
        excused.retain(|member| silent.contains(member));
        let log = self.dots.peek().origin;
        if silent == excused || waiting.values().filter(|dot| dot.origin == log).count() < MAX_ABANDONED {
            return Ok(());
        }
        excused.clone_from(silent);
        self.dots.renew(step.storage, step.now, &mut self.rng)
    }

    fn close(&mut self, storage: &mut dyn Storage, dot: Dot) -> Result<()> {
        self.knowledge.close(storage, dot)?;
        forget_open(storage, &dot)
    }

    fn ask_about_abandoned(&mut self, step: &Step<'_>, member: NodeId) {
        if self.abandoned.asked.contains_key(&member) {
            return;
        }
        let first = self.abandoned.answered_by(&member);
        let page = self.abandoned.waiting.range(first..).take(MAX_CHECKED);
        let (numbers, dots): (Vec<u64>, Vec<Dot>) = page.unzip();
        let Some(last) = numbers.last() else { return };
        self.abandoned.asked.insert(member, last + 1);
        let deadline = step.now + REQUEST_TIMEOUT * 2;
        self.request(member, Request::Testify(Check { dots }), deadline, Purpose::Abandoned(member));
    }

    pub(crate) fn abandoned_answer(
        &mut self,
        step: &mut Step<'_>,
        member: NodeId,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        let Some(next) = self.abandoned.asked.remove(&member) else { return Ok(()) };
        let Ok(Response::Testified(testimony)) = response else {
            self.abandoned.retry_at.get_or_insert(step.now + RETRY);
            self.abandoned.silent.insert(member);
            return Ok(());
        };
        self.abandoned.silent.remove(&member);
        // These were published after all. Anti-entropy brings their versions.
        let is_known = |_: &u64, dot: &mut Dot| testimony.held.contains(dot) || testimony.gone.contains(dot);
        for (_, dot) in self.abandoned.waiting.extract_if(.., is_known) {
            forget_open(step.storage, &dot)?;
        }
        self.abandoned.answered.retain(|member, _| step.electorate.members.contains_key(member));
        self.abandoned.answered.insert(member, next);
        self.close_abandoned(step)
    }

    pub(crate) fn abandoned_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        if self.abandoned.retry_at.take_if(|at| *at <= step.now).is_some() {
            self.close_abandoned(step)?;
        }
        Ok(())
    }
}
