//! Review: the audit of past versions.
//!
//! Members that have seen the same dots hold the same past versions, unless a disk lost a row or brought one back, or a
//! member wrote before it had learned that history is on. Each node walks through its past versions by dot, a window at a
//! time, and compares a fingerprint with one such member. If that differs it asks all of them, and repairs only itself:
//! it restores a past version that half of all members hold, and drops one that most of them lack.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use sha2::{Digest, Sha256};

use super::{PastVersion, changes};
use crate::message::{Request, Response, Review, ReviewResponse, cut_to_size};
use crate::pace::Pace;
use crate::storage::{Result, Storage, to_record};
use crate::{Catalog, Config, Event, Purpose, REQUEST_TIMEOUT, Step, Unreachable};

/// The progress of the review.
#[derive(Debug)]
pub(crate) struct Reviewer {
    pace: Pace<Dot>,
    round: Option<Round>,
}

/// The comparison of one window.
#[derive(Debug)]
struct Round {
    question: Review,
    requests: BTreeSet<u64>,
    /// The members to ask if the first one differs.
    others: Vec<NodeId>,
    /// How many members answered with their past versions.
    differing: usize,
    /// Their past versions, each with the number of them that hold it.
    theirs: BTreeMap<Dot, (PastVersion, usize)>,
    /// The last dot that all answers cover, if one was cut short.
    cut: Option<Dot>,
}

impl Reviewer {
    pub fn open(step: &Step<'_>, config: &Config) -> Result<Self> {
        Ok(Self { pace: Pace::open(b"review", step, config)?, round: None })
    }

    /// Ends the round, and ignores its responses.
    pub fn cancel(&mut self) {
        self.round = None;
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        // While a round is under way the driver reports every request at its deadline.
        self.round.is_none().then_some(self.pace.poll_timeout())
    }
}

fn fingerprint(past_versions: &[PastVersion]) -> [u8; 16] {
    let mut hash = Sha256::new();
    for past_version in past_versions {
        let ends: Vec<Option<Dot>> = past_version.ends.iter().map(|end| end.dot).collect();
        hash.update(to_record((past_version.dot(), ends)));
    }
    *hash.finalize().first_chunk().expect("a digest has 32 bytes")
}

impl Catalog {
    /// The past versions of a range whose dots are seen, and the last dot that was read if the range has more than `limit`.
    fn window(
        &self,
        storage: &dyn Storage,
        (after, until): (Option<Dot>, Option<Dot>),
        limit: usize,
    ) -> Result<(Vec<PastVersion>, Option<Dot>)> {
        let mut past_versions = storage.past_after(after.as_ref(), limit)?;
        let last = past_versions.last().filter(|_| past_versions.len() == limit).map(PastVersion::dot);
        past_versions
            .retain(|r| until.is_none_or(|until| r.dot() <= until) && self.knowledge.contains(&r.dot()));
        Ok((past_versions, last.filter(|last| until.is_none_or(|until| *last < until))))
    }

    pub(crate) fn review_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        if !self.keeps_history() || self.review.round.is_some() || !self.review.pace.handle_timeout(step)? {
            return Ok(());
        }
        let seen = self.knowledge.digest();
        let mut others: Vec<NodeId> =
            self.collect.members_with_digest(seen).filter(|node| self.is_reachable(node)).collect();
        self.rng.shuffle(&mut others);
        let Some(peer) = others.pop().filter(|_| step.electorate.is_intact) else { return Ok(()) };
        let after = self.review.pace.after().copied();
        let (past_versions, until) =
            self.window(&*step.storage, (after, None), self.config.limits.review_window)?;
        self.review.pace.advance(step, until)?;
        let question = Review { seen, after, until, digest: fingerprint(&past_versions) };
        let (requests, theirs) = Default::default();
        let round = Round { question, requests, others, differing: 0, theirs, cut: None };
        self.ask_reviewers(step, round, vec![peer]);
        Ok(())
    }

    fn ask_reviewers(&mut self, step: &Step<'_>, mut round: Round, members: Vec<NodeId>) {
        for member in members {
            let request = Request::Review(round.question.clone());
            let deadline = step.now + REQUEST_TIMEOUT * 2;
            round.requests.insert(self.request(member, request, deadline, Purpose::Review));
        }
        self.review.round = Some(round);
    }

    /// This node's past versions of a peer's window, if they differ from the peer's.
    pub(crate) fn answer_review(&self, step: &Step<'_>, review: &Review) -> Result<Response> {
        if review.seen != self.knowledge.digest() || !step.electorate.is_intact {
            return Ok(Response::Done);
        }
        let limit = 2 * self.config.limits.review_window;
        let (past_versions, cut) = self.window(&*step.storage, (review.after, review.until), limit)?;
        if cut.is_none() && fingerprint(&past_versions) == review.digest {
            return Ok(Response::Done);
        }
        let count = past_versions.len();
        let past_versions = cut_to_size(past_versions);
        let cut = if past_versions.len() < count { past_versions.last().map(PastVersion::dot) } else { cut };
        Ok(Response::Reviewed(ReviewResponse { past_versions, cut }))
    }

    pub(crate) fn review_answer(
        &mut self,
        step: &mut Step<'_>,
        request: u64,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        let Some(mut round) = self.review.round.take_if(|round| round.requests.remove(&request)) else {
            return Ok(());
        };
        let mut others = Vec::new();
        if let Ok(Response::Reviewed(ReviewResponse { past_versions, cut })) = response {
            round.differing += 1;
            round.cut = round.cut.into_iter().chain(cut).min();
            for past_version in past_versions {
                let (known, holders) =
                    round.theirs.entry(past_version.dot()).or_insert_with(|| (past_version.clone(), 0));
                known.merge_ends(past_version.ends);
                *holders += 1;
            }
            others = std::mem::take(&mut round.others);
        }
        if !others.is_empty() || !round.requests.is_empty() {
            self.ask_reviewers(step, round, others);
            return Ok(());
        }
        // What was learned meanwhile may have made or ended past versions: the next pass finds the rest.
        let is_comparable = round.differing > 0 && round.question.seen == self.knowledge.digest();
        if is_comparable { self.repair_window(step, round) } else { Ok(()) }
    }

    fn repair_window(&mut self, step: &mut Step<'_>, round: Round) -> Result<()> {
        let Round { question: Review { after, until, .. }, differing, theirs, cut, .. } = round;
        if cut.is_some() {
            self.review.pace.rewind(cut);
        }
        let until = cut.or(until);
        let members = step.electorate.members.len();
        let mut repaired = 0;
        for ours in self.window(&*step.storage, (after, until), self.config.limits.review_window)?.0 {
            let holders = theirs.get(&ours.dot()).map_or(0, |(_, holders)| *holders);
            if differing.saturating_sub(holders) * 2 > members {
                step.storage.remove_past(&ours.dot())?;
                repaired += 1;
            }
        }
        for (dot, (past_version, holders)) in theirs {
            let is_lost = !changes::merge_ends(step.storage, &past_version)?
                && holders * 2 >= members
                && (past_version.version.is_tombstone() || step.storage.survivor(&dot)?.is_none());
            if is_lost && self.knowledge.contains(&dot) {
                repaired += usize::from(changes::keep(step.storage, &past_version)?);
            }
        }
        if repaired > 0 {
            self.review.pace.hurry(step.now);
            self.events.push_back(Event::Repaired(repaired));
        }
        Ok(())
    }
}
