//! The last stage of a write: builds the version, replicates it to a quorum, and relays it to all other members.
//!
//! [`Catalog::publish`] is the commit point. Before it stores the version, the operation can be aborted and its dot
//! closed. Afterwards the version may surface whatever happens, so the only failure is [`Refusal::Unknown`]. The write
//! succeeds once a majority of every home list has acknowledged it, or has voted for it in a fenced write.
//!
//! The relay is a tree with bounded fan-out over the members, ordered in a circle by node id. A node splits its range
//! into at most [`FAN_OUT`] branches, and sends each to its first member, which relays to the rest. If that member is
//! unreachable, the next one is tried. Home replicas get a push instead. Anti-entropy repairs what is lost.

use std::time::Duration;

use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Context, DATED, DEFERRED, Dot, MAX_CONTEXT, Moved, Note, Version, head};

use crate::command::{Outcome, Precondition, Refusal};
use crate::dots::forget_open;
use crate::fence::RESERVATION;
use crate::merge::{LearnOutcome, visible};
use crate::message::{Push, PushResponse, Relay, Request, Response, Vote};
use crate::operation::{
    Goal, Operation, Progress, PublishPhase, ReservePhase, Stage, Tally, Verdict, Verdicts,
};
use crate::reserve::verdict_of;
use crate::storage::{Result, Survivor};
use crate::{Catalog, Purpose, REQUEST_TIMEOUT, Step, identity};

/// How many members one member passes a version to.
const FAN_OUT: usize = 4;

/// How many members of a branch are tried as its relay.
const MAX_TRIES: u32 = 3;

/// The most relays that await a response. Further ones are sent without a retry.
const MAX_PENDING: usize = 4096;

/// A version that is further ahead of the writer's clock does not hold back the time of its successor.
const MOST_AHEAD_MILLIS: u64 = 24 * 3_600_000;

/// The time of a write at `now`, raised above that of the versions that it supersedes, so that history is in order.
fn time_after(now: UnixMillis, superseded: &[Survivor]) -> UnixMillis {
    let times = superseded.iter().map(|survivor| survivor.version.created_at.0.saturating_add(1));
    UnixMillis(times.filter(|time| time.saturating_sub(now.0) <= MOST_AHEAD_MILLIS).fold(now.0, u64::max))
}

/// One branch of the relay tree: versions, and the members that are still to get them.
#[derive(Debug)]
pub(crate) struct RelayBranch {
    versions: Vec<Version>,
    rest: Vec<NodeId>,
    tries: u32,
}

impl Catalog {
    /// The head that this node shows.
    pub(crate) fn head_of(&self, step: &Step<'_>, name: &Name) -> Result<Option<Dot>> {
        let survivors = visible(step.storage.survivors(name)?);
        if Bug::TombstoneAsHead.is_planted() {
            return Ok(survivors.iter().max_by_key(|v| v.stamp()).map(|v| v.dot));
        }
        Ok(head(&survivors).map(|v| v.dot))
    }

    /// After the read, checks the precondition. Then refuses the write, starts to reserve, or publishes.
    pub(crate) fn decide(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        let head = self.head_of(step, &op.name)?;
        let survivors = self.superseded_by(step, op)?;
        let holds = match op.precondition {
            Precondition::None => true,
            Precondition::Head(dot) => head == Some(dot),
            Precondition::Absent => head.is_none(),
        };
        if !holds {
            return self.refuse(step, op, Refusal::PreconditionFailed { head });
        }
        if let Goal::Delete { version, .. } = op.goal {
            let is_meant =
                |s: &Survivor| !s.version.is_tombstone() && version.is_none_or(|dot| s.version.dot == dot);
            if !survivors.iter().any(is_meant) {
                return self.refuse(step, op, Refusal::NotFound);
            }
        }
        // No other member can vouch for a `fast` version that is not published yet, as a base or as the source of a move.
        // The file exists, so the refusal is one that the client retries.
        let is_private = |s: &Survivor| !s.published && op.precondition == Precondition::Head(s.version.dot);
        let source = op.moved.as_ref().map(|moved| step.storage.survivor(&moved.dot)).transpose()?.flatten();
        if survivors.iter().any(is_private) || source.is_some_and(|source| !source.published) {
            let refusal = op.too_few(step.electorate, &Tally::default());
            return self.refuse(step, op, refusal);
        }
        if !self.is_left_to_move(step, op)? {
            return self.refuse(step, op, Refusal::NotFound);
        }
        if !op.is_fenced() {
            return self.publish(step, op, Verdicts::new());
        }
        if op.dot.is_none() {
            // There is something to delete.
            op.dot = Some(self.next_dot(step.storage)?);
        }
        // Outlast a reservation that a crashed coordinator left behind.
        let reserved_by = step.now + self.patience.timeout(RESERVATION) + Duration::from_secs(1);
        let deadline = op.end.map_or(reserved_by, |end| end.min(reserved_by));
        self.enter(step, op, Stage::Reserving(ReservePhase::default()), Some(deadline));
        Ok(Progress::Moved)
    }

    /// Whether the source of a move still survives under its name. True for other operations.
    pub(crate) fn is_left_to_move(&self, step: &Step<'_>, op: &Operation) -> Result<bool> {
        let Some(moved) = &op.moved else { return Ok(true) };
        let there = step.storage.survivor(&moved.dot)?;
        Ok(there.is_some_and(|s| s.published && !s.version.is_tombstone() && s.version.name == moved.name))
    }

    /// The survivors that an operation may supersede: those that a quorum has, unpublished local ones, and its base.
    fn superseded_by(&self, step: &Step<'_>, op: &Operation) -> Result<Vec<Survivor>> {
        let mut survivors = step.storage.survivors(&op.name)?;
        if let Some(agreed) = &op.agreed {
            let is_base = |dot: &Dot| op.precondition == Precondition::Head(*dot);
            survivors.retain(|s| {
                (!s.published || is_base(&s.version.dot)) && !agreed.contains_key(&s.version.dot)
            });
            survivors.extend(agreed.values().cloned());
        }
        Ok(survivors)
    }

    /// Builds the version that an operation writes. `None` if its context would be too large.
    fn build(&self, step: &Step<'_>, op: &Operation) -> Result<Option<Version>> {
        let (content, created_at, by, single) = match &op.goal {
            Goal::Write { content, created_at, by } => (content.clone(), *created_at, by.clone(), None),
            Goal::Delete { version, created_at, by } => (None, *created_at, by.clone(), *version),
            Goal::Read { .. } | Goal::Upload => return Ok(None),
        };
        let Some(dot) = op.dot else { return Ok(None) };
        let mut superseded = self.superseded_by(step, op)?;
        let is_base = |s: &Survivor| op.precondition == Precondition::Head(s.version.dot);
        let base = superseded.iter().find(|s| is_base(s)).map(|s| s.version.clone());
        // Clients see the base and its duplicates as one version, so these end together.
        let ends_with_base =
            |s: &Survivor| is_base(s) || base.as_ref().is_some_and(|base| s.version.is_duplicate_of(base));
        superseded.retain(|s| match (single, op.precondition) {
            (Some(dot), Precondition::Head(head)) if dot == head => ends_with_base(s),
            (Some(dot), _) => s.version.dot == dot,
            (None, Precondition::None) => true,
            // A fenced write leaves conflicts alone.
            (None, Precondition::Head(_)) => ends_with_base(s) || s.version.is_tombstone(),
            (None, Precondition::Absent) => s.version.is_tombstone(),
        });
        if op.is_fenced() {
            superseded.sort_by_key(|s| !is_base(s));
            superseded.truncate(MAX_CONTEXT);
        }
        let mut greatest = superseded.iter().map(|s| s.version.depth()).max().unwrap_or(0);
        if content.is_some() && op.precondition == Precondition::None {
            // A write that finished since the name was read stays as a conflict, but the later of the two is the head.
            let present = step.storage.survivors(&op.name)?;
            greatest = present.iter().map(|s| s.version.depth()).fold(greatest, u64::max);
        }
        let depth =
            if Bug::WallClockStamp.is_planted() { created_at.0.max(1) } else { greatest.saturating_add(1) };
        let mut count = if Bug::UndatedVersions.is_planted() { depth } else { depth | DATED };
        if op.is_deferred {
            count |= DEFERRED;
        }
        // Peers never learn of an unpublished version that is replaced here, so this version inherits its context.
        let inherited = superseded.iter().filter(|s| !s.published).flat_map(|s| s.version.context.iter());
        let dots: Vec<Dot> = inherited.copied().chain(superseded.iter().map(|s| s.version.dot)).collect();
        let Some(context) = Context::new(dots) else {
            return Ok(None);
        };
        let name = op.name.clone();
        let moved = None;
        let mut first = match content {
            Some(_) => identity::inherited(&*step.storage, &superseded, op.source_file.as_deref())?,
            None => None,
        };
        let keeps_history = self.keeps_history() || step.electorate.has_default_history;
        let history = op.note.clone().or_else(|| keeps_history.then_some(Note::Kept)).map(Box::new);
        let has_history = history.is_some() && !name.is_system();
        if has_history && op.moved.as_ref().is_some_and(|from| identity::changes_folder(&from.name, &name)) {
            first.get_or_insert_with(|| Box::new(dot));
        }
        let created_at = if has_history { time_after(created_at, &superseded) } else { created_at };
        Ok(Some(Version { name, dot, context, count, content, created_at, moved, by, history, first }))
    }

    /// The tombstone that a move leaves behind.
    fn build_ended(
        &mut self,
        step: &mut Step<'_>,
        op: &Operation,
        to: &Version,
    ) -> Result<Option<Box<Version>>> {
        let Some(Moved { name, dot, .. }) = op.moved.clone() else { return Ok(None) };
        let count = step
            .storage
            .survivor(&dot)?
            .map_or(1, |moved| (moved.version.count & !DEFERRED).saturating_add(1));
        let own = self.usable_log(step.storage)?.next_stored(step.storage)?;
        Ok(Some(Box::new(Version {
            name,
            dot: own,
            context: Context::new([dot]).expect("one is few"),
            count,
            content: None,
            created_at: to.created_at,
            moved: Some(Moved::new(to.name.clone(), to.dot).into()),
            by: to.by.clone(),
            history: to.history.as_ref().map(|_| Note::Kept.into()),
            first: None,
        })))
    }

    /// Stores the version locally and starts to replicate it. `verdicts` has the reservations of a conditional write.
    pub(crate) fn publish(
        &mut self,
        step: &mut Step<'_>,
        op: &mut Operation,
        verdicts: Verdicts,
    ) -> Result<Progress> {
        match &op.dot {
            Some(dot) => forget_open(step.storage, dot)?,
            None => op.dot = Some(self.usable_log(step.storage)?.next_stored(step.storage)?),
        }
        let Some(version) = self.build(step, op)? else {
            return self.refuse(step, op, Refusal::TooManyConflicts);
        };
        if self.knowledge.contains(&version.dot) && !Bug::ReuseDots.is_planted() {
            // No replica would store a dot that already counts as seen; see `usable_log`.
            let refusal = op.too_few(step.electorate, &Tally::default());
            return self.refuse(step, op, refusal);
        }
        let local = op.durability == Durability::Fast && !op.is_fenced();
        if local && matches!(op.goal, Goal::Write { .. }) {
            step.storage.put_survivor(&Survivor { version: version.clone(), published: false })?;
            self.emit_written(&version);
            let wanted = step.electorate.homes(&op.name).last().map_or(1, |list| list.nodes.len());
            let acked = vec![self.config.node];
            return Ok(self.complete(op, Outcome::Published { version, acked, wanted }));
        }
        let ended = self.build_ended(step, op, &version)?;
        let vote = Vote { roster: op.number.unwrap_or_default(), version, ended };
        if op.is_fenced() && op.number.is_some() {
            self.vote(step, &vote)?;
        }
        if self.learn(step.storage, &vote.version)? == LearnOutcome::Refused {
            // This happens only if a dot was reused. Nothing was published.
            let refusal = op.too_few(step.electorate, &Tally::default());
            return Ok(self.complete(op, Outcome::Refused(refusal)));
        }
        let published: Vec<&Version> = vote.versions().collect();
        for version in &published {
            self.learn(step.storage, version)?;
        }
        self.relay(step, &published);
        let Vote { version, ended, .. } = vote;
        self.dots.open_ahead(step.storage, step.now, self.config.limits.dots_ahead)?;
        if local {
            // A tombstone has no chunks to wait for.
            let acked = vec![self.config.node];
            let wanted = op.wanted();
            self.complete(op, Outcome::Published { version: version.clone(), acked, wanted });
        }
        let verdicts = op.is_fenced().then_some(verdicts);
        let deadline = op.end;
        self.enter(step, op, Stage::publishing(version, ended, verdicts), deadline);
        Ok(Progress::Moved)
    }

    pub(crate) fn next_publish_request(
        &self,
        step: &Step<'_>,
        op: &Operation,
        publishing: &PublishPhase,
        node: &NodeId,
    ) -> Result<Option<Request>> {
        let Some(roster) = op.number else { return Ok(None) };
        if publishing.acks.has(node) || publishing.refused.contains(node) {
            return Ok(None);
        }
        let vote = || Vote { roster, version: publishing.version.clone(), ended: publishing.ended.clone() };
        match publishing.verdicts.as_ref().map(|verdicts| verdicts.get(node)) {
            None | Some(Some(Verdict::Held | Verdict::Gone)) => {
                let versions = match publishing.ended {
                    None => vec![publishing.version.clone()],
                    Some(_) => vote().versions().cloned().collect(),
                };
                Ok(Some(Request::Push(Push { roster: Some(roster), versions })))
            }
            Some(Some(Verdict::Reserved | Verdict::Voted)) => Ok(Some(Request::Vote(vote()))),
            Some(None) => Ok(self.attempt(step, op)?.map(Request::Reserve)),
        }
    }

    pub(crate) fn absorb_publishing(publishing: &mut PublishPhase, node: NodeId, response: Response) {
        match &response {
            Response::Pushed(pushed) if pushed.refused.is_empty() => publishing.acks.add(node),
            Response::Pushed(_) | Response::Invalid(_) => {
                publishing.refused.insert(node);
            }
            Response::Unvoted => publishing.acks.add(node),
            Response::Voted => {
                publishing.acks.add(node);
                publishing.votes.add(node);
            }
            _ => {
                if let (Some(verdict), Some(verdicts)) = (verdict_of(&response), &mut publishing.verdicts) {
                    verdicts.insert(node, verdict);
                }
            }
        }
    }

    pub(crate) fn advance_publishing(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        let me = self.config.node;
        let Stage::Publishing(mut publishing) = op.take_stage() else { unreachable!("it is publishing") };
        if op.is_home(&me) && step.electorate.may_vote() && !publishing.acks.has(&me) {
            publishing.acks.add(me);
            if publishing.verdicts.is_some() && self.fence.has_voted(&publishing.version.dot) {
                publishing.votes.add(me);
            }
        }
        debug_assert!(publishing.votes.0.len() <= publishing.acks.0.len(), "every voter has the version");
        let reached = self.has_majority(op, publishing.counted())
            && (op.durability != Durability::All || op.has_all(&publishing.acks));
        let settled = |node: &NodeId| {
            publishing.acks.has(node)
                || publishing.refused.contains(node)
                || !self.is_awaited(node)
                || op.targets.get(node).is_some_and(|target| target.failures > 0)
        };
        let everybody = op.targets.keys().all(settled);
        if !reached {
            publishing.grace_end = None;
        } else if publishing.grace_end.is_none() {
            publishing.grace_end = Some(step.now + self.config.ack_grace);
        }
        let over = publishing.grace_end.is_some_and(|at| at <= step.now);
        if !reached || !(everybody || over) {
            op.stage = Stage::Publishing(publishing);
            return Ok(Progress::Waiting);
        }
        self.send_remaining_votes(step, op, &publishing);
        let acked = publishing.acks.nodes();
        let wanted = op.wanted();
        Ok(self.complete(op, Outcome::Published { version: publishing.version, acked, wanted }))
    }

    /// A write that has its durability stops waiting for stragglers. The outcome of any other is unknown.
    pub(crate) fn expire_publishing(&mut self, step: &Step<'_>, op: &mut Operation) -> Progress {
        let Stage::Publishing(mut publishing) = op.take_stage() else { unreachable!("it is publishing") };
        if publishing.grace_end.is_none() {
            let refusal = op.unknown(&publishing);
            return self.complete(op, Outcome::Refused(refusal));
        }
        publishing.grace_end = Some(step.now);
        op.stage = Stage::Publishing(publishing);
        Progress::Moved
    }

    fn is_awaited(&self, node: &NodeId) -> bool {
        self.lagging.get(node).is_none_or(|responsiveness| responsiveness.is_awaited())
    }

    /// A conditional write can end before a slow replica has answered its reservation. Without the vote, that replica would
    /// lack the version, and keep the name reserved.
    fn send_remaining_votes(&mut self, step: &Step<'_>, op: &Operation, publishing: &PublishPhase) {
        let (Some(roster), Some(verdicts)) = (op.number, &publishing.verdicts) else { return };
        for node in op.targets.keys() {
            if !verdicts.contains_key(node) && !self.is_awaited(node) {
                let vote =
                    Vote { roster, version: publishing.version.clone(), ended: publishing.ended.clone() };
                self.request(*node, Request::Vote(vote), step.now + REQUEST_TIMEOUT, Purpose::Nothing);
            }
        }
    }

    /// Stores pushed versions. The response counts toward a quorum only if this node may vote under the same roster.
    pub(crate) fn answer_push(&mut self, step: &mut Step<'_>, from: NodeId, push: &Push) -> Result<Response> {
        let mut pushed = PushResponse::default();
        for version in &push.versions {
            if self.learn(step.storage, version)? == LearnOutcome::Refused {
                pushed.refused.push(version.dot);
            }
        }
        let refused = push.roster.and_then(|number| self.roster_refusal(step, from, number));
        Ok(refused.unwrap_or(Response::Pushed(pushed)))
    }

    /// Relays this node's new versions to all members that are not home replicas.
    pub(crate) fn relay(&mut self, step: &Step<'_>, versions: &[&Version]) {
        self.pass_on(step, versions, self.config.node);
    }

    pub(crate) fn answer_relay(&mut self, step: &mut Step<'_>, relay: Relay) -> Result<Response> {
        self.learn_all(step.storage, &relay.versions)?;
        if relay.until != self.config.node {
            self.pass_on(step, &Vec::from_iter(&relay.versions), relay.until);
        }
        Ok(Response::Done)
    }

    /// Sends to the members after this one in the circle, up to `until`.
    fn pass_on(&mut self, step: &Step<'_>, versions: &[&Version], until: NodeId) {
        let me = self.config.node;
        let place = |node: &NodeId| (*node <= me, *node);
        let homes: Vec<NodeId> = versions
            .iter()
            .flat_map(|version| step.electorate.homes(&version.name))
            .flat_map(|list| list.nodes)
            .collect();
        let mut members: Vec<NodeId> = step
            .electorate
            .members
            .keys()
            .copied()
            .filter(|node| *node != me && place(node) <= place(&until))
            .filter(|node| !homes.contains(node) && self.is_reachable(node))
            .collect();
        members.sort_by_key(place);
        for branch in members.chunks(members.len().div_ceil(FAN_OUT).max(1)) {
            let versions = versions.iter().copied().cloned().collect();
            let branch = RelayBranch { versions, rest: branch.to_vec(), tries: 0 };
            self.send_branch(step, branch);
        }
    }

    fn send_branch(&mut self, step: &Step<'_>, mut branch: RelayBranch) {
        let Some(until) = branch.rest.last().copied() else { return };
        let to = branch.rest.remove(0);
        let request = Request::Relay(Relay { versions: branch.versions.clone(), until });
        let deadline = step.now + REQUEST_TIMEOUT;
        if self.relays >= MAX_PENDING {
            self.request(to, request, deadline, Purpose::Nothing);
            return;
        }
        self.relays += 1;
        self.request(to, request, deadline, Purpose::Relay(branch));
        debug_assert!(self.relays <= self.requests.len(), "every counted relay awaits a response");
    }

    pub(crate) fn relay_answer(&mut self, step: &Step<'_>, mut branch: RelayBranch, delivered: bool) {
        self.relays -= 1;
        branch.tries += 1;
        if !delivered && branch.tries < MAX_TRIES {
            self.send_branch(step, branch);
        }
    }
}
