//! Conditional writes (compare-and-swap): the coordinator's reservation stage, and the replica's side of it.
//!
//! A name has at most one reservation on a replica, and a move reserves both names at once. A reservation is bound to a
//! roster, and expires by running time. It is kept in memory, so it costs no commit (`fence`).
//!
//! Once a majority of every home list has reserved, the coordinator publishes (`publish`). Each replica then *votes*:
//! in one transaction it stores the version, ends the reservation and records the vote, so a retry gets the same
//! response. Two attempts on one base never both win a majority, because a replica that voted for one no longer has the
//! base that the other needs.
//!
//! An attempt that meets other reservations releases its own, and retries with randomized exponential backoff.

use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::version::{Version, head};

use crate::command::{HomeList, Precondition, Refusal};
use crate::fence::RESERVATION;
use crate::merge::{LearnOutcome, published};
use crate::message::{Base, Release, Request, Reserve, Response, Vote, cut_to_size};
use crate::operation::{Operation, Progress, ReservePhase, Stage, Target, Verdict};
use crate::storage::Result;
use crate::{Catalog, Purpose, REQUEST_TIMEOUT, Step};

const RESERVE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(40), Duration::from_millis(1_280));

/// An attempt retries this long before its deadline, whatever its backoff. A crashed node's reservation has usually
/// expired by then.
const LAST_TRY: Duration = Duration::from_millis(600);

/// The verdict in a response to a reservation, if it has one.
pub(crate) const fn verdict_of(response: &Response) -> Option<Verdict> {
    match response {
        Response::Reserved | Response::Ticket(_) => Some(Verdict::Reserved),
        Response::Voted => Some(Verdict::Voted),
        Response::Held => Some(Verdict::Held),
        Response::Gone(_) => Some(Verdict::Gone),
        _ => None,
    }
}

// The coordinator.
impl Catalog {
    /// The reservation request of a conditional write.
    pub(crate) fn attempt(&self, step: &Step<'_>, op: &Operation) -> Result<Option<Reserve>> {
        let base = match op.precondition {
            Precondition::None if op.moved.is_some() => Base::Any,
            Precondition::None => return Ok(None),
            Precondition::Head(dot) => Base::Version(dot),
            Precondition::Absent => Base::Absent,
        };
        let (Some(roster), Some(attempt)) = (op.number, op.dot) else { return Ok(None) };
        let mut reserve = Reserve {
            roster,
            name: op.name.clone(),
            attempt,
            base,
            offers: vec![],
            moved: op.moved.clone().map(Box::new),
        };
        let mut offers = Vec::new();
        for (name, base) in reserve.bases() {
            let ours = published(&*step.storage, name)?;
            offers.extend(ours.into_iter().filter(|v| base == Base::Version(v.dot)));
        }
        reserve.offers = cut_to_size(offers);
        Ok(Some(reserve))
    }

    pub(crate) fn next_reserve_request(
        &self,
        step: &Step<'_>,
        op: &Operation,
        reserving: &ReservePhase,
        node: &NodeId,
    ) -> Result<Option<Request>> {
        if reserving.resume.is_some() || reserving.verdicts.contains_key(node) {
            return Ok(None);
        }
        Ok(self.attempt(step, op)?.map(Request::Reserve))
    }

    pub(crate) fn absorb_reserving<'a>(
        &mut self,
        step: &mut Step<'_>,
        mut names: impl Iterator<Item = &'a Name>,
        reserving: &mut ReservePhase,
        node: NodeId,
        response: Response,
    ) -> Result<()> {
        if let Response::Gone(found) = &response {
            names.try_for_each(|name| self.merge_survivors(step, name, found))?;
        }
        if let Some(verdict) = verdict_of(&response) {
            reserving.verdicts.insert(node, verdict);
        }
        Ok(())
    }

    pub(crate) fn advance_reserving(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        if op.deadline.is_some_and(|at| at <= step.now) {
            // After a long pause the reservations may have expired.
            return self.expire_reserving(step, op);
        }
        let Stage::Reserving(mut reserving) = op.take_stage() else { unreachable!("it is reserving") };
        if reserving.resume.is_some_and(|at| at > step.now) {
            op.stage = Stage::Reserving(reserving);
            return Ok(Progress::Waiting);
        }
        reserving.resume = None;
        let me = self.config.node;
        if !reserving.verdicts.contains_key(&me)
            && op.is_home(&me)
            && step.electorate.may_vote()
            && let Some(attempt) = self.attempt(step, op)?
        {
            reserving.verdicts.insert(me, self.reserve(step, &attempt)?);
        }
        let mut granted = reserving.tally(&[Verdict::Reserved, Verdict::Voted]);
        if self.has_majority(op, &granted) {
            return self.publish(step, op, reserving.verdicts);
        }
        let gone = reserving.tally(&[Verdict::Gone]);
        let is_gone =
            |list: &HomeList| list.nodes.iter().filter(|node| gone.has(node)).count() >= list.majority;
        if op.homes.iter().any(is_gone) {
            self.release_all(step, op, &reserving);
            let head = self.head_of(step, &op.name)?;
            let refusal = match self.is_left_to_move(step, op)? {
                true => Refusal::PreconditionFailed { head },
                false => Refusal::NotFound,
            };
            return self.refuse(step, op, refusal);
        }
        // Back off once the outstanding replicas cannot complete a quorum. Under contention, failing replicas are not
        // awaited.
        let is_held = reserving.verdicts.values().any(|verdict| *verdict == Verdict::Held);
        let is_silent = |target: &Target| is_held && target.failures > 0;
        let awaited = op
            .targets
            .iter()
            .filter(|(node, target)| !reserving.verdicts.contains_key(node) && !is_silent(target));
        awaited.for_each(|(node, _)| granted.add(*node));
        if op.homes.is_empty() || self.has_majority(op, &granted) {
            op.stage = Stage::Reserving(reserving);
            return Ok(Progress::Waiting);
        }
        self.release_all(step, op, &reserving);
        let most = RESERVE_BACKOFF.delay(reserving.attempts).as_micros() as u64;
        let usual = Duration::from_micros(most / 2 + self.rng.u64(..most));
        let mut wait = usual;
        if let Some(end) = op.deadline
            && let Some(last) = end.since(step.now).checked_sub(LAST_TRY)
        {
            let spread = RESERVE_BACKOFF.delay(0).as_micros() as u64;
            wait = wait.min(last + Duration::from_micros(self.rng.u64(..spread)));
        }
        // Competing attempts retry at about the same time now, so restart the backoff.
        let attempts = if wait < usual { 0 } else { reserving.attempts + 1 };
        let resume = step.now + wait;
        let again = ReservePhase { attempts, resume: Some(resume), ..ReservePhase::default() };
        let deadline = op.deadline;
        self.enter(step, op, Stage::Reserving(again), deadline);
        Ok(Progress::Waiting)
    }

    fn release_all(&mut self, step: &Step<'_>, op: &Operation, reserving: &ReservePhase) {
        let Some(attempt) = op.dot else { return };
        let deadline = step.now + REQUEST_TIMEOUT;
        for name in op.names() {
            let release = Release { name: name.clone(), attempt };
            self.fence.release(&release);
            for node in op.targets.keys() {
                // A replica that has not answered may still have reserved.
                if !matches!(reserving.verdicts.get(node), Some(Verdict::Held | Verdict::Gone)) {
                    self.request(*node, Request::Release(release.clone()), deadline, Purpose::Nothing);
                }
            }
        }
    }

    pub(crate) fn expire_reserving(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        let Stage::Reserving(reserving) = op.take_stage() else { unreachable!("it is reserving") };
        self.release_all(step, op, &reserving);
        let tally = reserving.tally(&[Verdict::Reserved, Verdict::Voted]);
        let refusal = op.too_few(step.electorate, &tally);
        self.refuse(step, op, refusal)
    }
}

// A replica.
impl Catalog {
    pub(crate) fn answer_reserve(
        &mut self,
        step: &mut Step<'_>,
        from: NodeId,
        attempt: &Reserve,
    ) -> Result<Response> {
        if let Some(refused) = self.roster_refusal(step, from, attempt.roster) {
            return Ok(refused);
        }
        self.learn_all(step.storage, &attempt.offers)?;
        Ok(match self.reserve(step, attempt)? {
            Verdict::Reserved => Response::Reserved,
            Verdict::Voted => Response::Voted,
            Verdict::Held => Response::Held,
            Verdict::Gone => {
                let mut gone = (&attempt.name, Vec::new());
                if let Some(moved) = &attempt.moved
                    && !stands(step, &moved.name, Base::Version(moved.dot))?
                {
                    gone = (&moved.name, vec![moved.dot]);
                }
                Response::Gone(self.survivors(step, gone.0, &gone.1)?)
            }
        })
    }

    fn reserve(&mut self, step: &mut Step<'_>, reserve: &Reserve) -> Result<Verdict> {
        let Reserve { roster, attempt, .. } = reserve;
        if self.fence.has_voted(attempt) {
            return Ok(Verdict::Voted);
        }
        for (name, base) in reserve.bases() {
            // An attempt whose dot is already stored or closed can get no vote.
            if !stands(step, name, base)? || self.knowledge.contains(attempt) {
                return Ok(Verdict::Gone);
            }
        }
        if is_outranked(step, reserve)? {
            return Ok(Verdict::Gone);
        }
        // After the base, so that the loser of a race does not wait for a reservation that a rival has left behind.
        let is_held =
            |name| self.fence.standing(name, *roster, step.now).is_some_and(|other| other != *attempt);
        if reserve.bases().any(|(name, _)| is_held(name)) {
            return Ok(Verdict::Held);
        }
        if self.fence.may_have_lost_reservation(*roster, step.now) {
            return Ok(Verdict::Held);
        }
        let names: Vec<&Name> = reserve.bases().map(|(name, _)| name).collect();
        let expires = step.now + self.patience.timeout(RESERVATION);
        if !self.fence.reserve(&names, (*attempt, *roster), expires) {
            return Ok(Verdict::Held);
        }
        Ok(Verdict::Reserved)
    }

    pub(crate) fn answer_vote(&mut self, step: &mut Step<'_>, from: NodeId, vote: &Vote) -> Result<Response> {
        if self.fence.has_voted(&vote.version.dot) {
            return Ok(Response::Voted);
        }
        if let Some(refused) = self.roster_refusal(step, from, vote.roster) {
            return Ok(refused);
        }
        if self.vote(step, vote)? {
            return Ok(Response::Voted);
        }
        for version in vote.versions() {
            if self.learn(step.storage, version)? == LearnOutcome::Refused {
                return Ok(Response::Invalid("the dot is known with other content".into()));
            }
        }
        Ok(Response::Unvoted)
    }

    /// Exchanges the reservation of the version's dot for the version, if it stands. The two names of a move are reserved and
    /// released together.
    pub(crate) fn vote(&mut self, step: &mut Step<'_>, vote: &Vote) -> Result<bool> {
        let attempt = vote.version.dot;
        let stands =
            |version: &Version| self.fence.standing(&version.name, vote.roster, step.now) == Some(attempt);
        if !vote.versions().any(stands) {
            return Ok(false);
        }
        for version in vote.versions() {
            if self.learn(step.storage, version)? == LearnOutcome::Refused {
                return Ok(false);
            }
        }
        for version in vote.versions() {
            self.fence.release(&Release { name: version.name.clone(), attempt });
        }
        self.fence.voted(step.storage, attempt, step.now)?;
        Ok(true)
    }
}

/// Whether a base survives here.
fn stands(step: &Step<'_>, name: &Name, base: Base) -> Result<bool> {
    let ours = published(&*step.storage, name)?;
    let mut live = ours.iter().filter(|v| !v.is_tombstone());
    Ok(match base {
        Base::Version(dot) => live.any(|v| v.dot == dot),
        Base::Absent => live.next().is_none(),
        Base::Any => true,
    })
}

/// Whether the base is a version of a record that has another head here.
///
/// The coordinator checks the head only when it reads. If a conflict surfaced after that, one writer could build on each of
/// the two versions, and both would be acknowledged.
fn is_outranked(step: &Step<'_>, reserve: &Reserve) -> Result<bool> {
    match reserve.base {
        Base::Version(dot) if reserve.name.is_system() => {
            Ok(head(&published(&*step.storage, &reserve.name)?).is_some_and(|head| head.dot != dot))
        }
        _ => Ok(false),
    }
}
