//! Quorum reads of a name: the coordinator's side, and the home replica's response.
//!
//! The coordinator merges each response into its own catalog, so it never forgets what it has read. It sends a replica
//! the survivors that it lacks (read repair). The read is complete when a quorum agrees with the local survivors. This
//! is the write-back phase of Attiya, Bar-Noy and Dolev (*Sharing memory robustly in message-passing systems*, 1995),
//! run only where replicas differ.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::version::{Dot, Version};

use crate::command::{Consistency, Ends, HomeList, Outcome};
use crate::merge::{is_accounted_for, is_lost_there, only_published, published, visible};
use crate::message::{ReadRequest, Request, Response, Survivors, cut_to_size};
use crate::operation::{Answer, Goal, Operation, Progress, Stage, Tally};
use crate::storage::{Result, Survivor};
use crate::traces::VersionTraces;
use crate::{Catalog, Event, Step, move_targets};

/// The consecutive failures after which a replica counts as unreachable.
const HOPELESS: u32 = 3;

/// The most responses from one replica in one stage. Thousands of survivors need several.
const MAX_ROUNDS: u32 = 64;

impl Catalog {
    /// The next read request for a replica, given its responses so far; `None` once it agrees.
    pub(crate) fn next_read_request(
        &self,
        step: &Step<'_>,
        op: &Operation,
        answer: Option<&Answer>,
    ) -> Result<Option<Request>> {
        let Some(roster) = op.number else { return Ok(None) };
        let survivors = step.storage.survivors(&op.name)?;
        // Unpublished ones too: after a restore one may have been published, and superseded, since.
        let known = survivors.iter().map(|s| s.version.dot).collect();
        let ours = only_published(survivors);
        if answer.is_some_and(|a| self.agrees(a, &ours) || a.rounds >= MAX_ROUNDS) {
            return Ok(None);
        }
        let lacking = |v: &Version| answer.is_some_and(|a| !a.holds.contains(&v.dot));
        let offers = cut_to_size(move_targets::interleave(&*step.storage, ours.into_iter().filter(lacking))?);
        Ok(Some(Request::Read(ReadRequest { roster, name: op.name.clone(), known, offers })))
    }

    /// Whether the replica knows all local survivors, and this node has seen all of the replica's.
    fn agrees(&self, answer: &Answer, ours: &[Version]) -> bool {
        !answer.is_disputed
            && ours.iter().all(|v| answer.covered.contains(&v.dot))
            && answer.holds.iter().all(|dot| self.knowledge.contains(dot))
    }

    pub(crate) fn absorb_reading(
        &mut self,
        step: &mut Step<'_>,
        name: &Name,
        answers: &mut BTreeMap<NodeId, Answer>,
        node: NodeId,
        response: Response,
    ) -> Result<()> {
        let Response::Read(found) = response else { return Ok(()) };
        self.merge_survivors(step, name, &found)?;
        self.audit_name(step, node, name, &found)?;
        let is_disputed = self.is_disputed(step, name, &found)?;
        let answer = answers.entry(node).or_default();
        answer.rounds += 1;
        answer.is_disputed = is_disputed;
        answer.covered.extend(found.holds.iter().chain(&found.superseded));
        answer.holds = found.holds.into_iter().collect();
        Ok(())
    }

    /// Merges what survives at a replica that is ready, and drops what it knows to be superseded.
    pub(crate) fn merge_survivors(
        &mut self,
        step: &mut Step<'_>,
        name: &Name,
        found: &Survivors,
    ) -> Result<()> {
        self.learn_all(step.storage, found.targets.as_deref().unwrap_or_default())?;
        for version in found.versions.iter().filter(|v| v.name == *name) {
            self.learn(step.storage, version)?;
        }
        if found.holds.iter().all(|dot| self.knowledge.contains(dot)) {
            for dot in &found.superseded {
                let survivor = step.storage.survivor(dot)?;
                if survivor.is_some_and(|s| {
                    s.version.name == *name && !is_lost_there(step.electorate, &s, &found.holds)
                }) {
                    self.knowledge.drop_superseded(step.storage, name, *dot)?;
                }
            }
        }
        Ok(())
    }

    /// Whether a response implies that either side lost a row, or that this database is an older copy. Such a response
    /// does not count toward the quorum until that is resolved.
    fn is_disputed(&self, step: &Step<'_>, name: &Name, found: &Survivors) -> Result<bool> {
        let ends = step.electorate.ends();
        if ends == Ends::Missed || found.versions.is_empty() && found.superseded.is_empty() {
            return Ok(false);
        }
        let ours = step.storage.survivors(name)?;
        for version in found.versions.iter().filter(|v| v.name == *name && !v.is_tombstone()) {
            if !is_accounted_for(&*step.storage, &ours, version)? {
                return Ok(true);
            }
        }
        let is_lost_there = |s: &Survivor| {
            found.superseded.contains(&s.version.dot) && is_lost_there(step.electorate, s, &found.holds)
        };
        Ok(ends == Ends::Unproved && ours.iter().any(is_lost_there))
    }

    /// The replicas that agree with the local survivors, including this node if it is a home replica that may vote.
    fn agreeing(&self, step: &Step<'_>, op: &Operation) -> Result<Tally> {
        let mut tally = Tally::default();
        let Stage::Reading(answers) = &op.stage else { return Ok(tally) };
        // Skip the storage read until a replica has responded.
        let ours = if answers.is_empty() { Vec::new() } else { published(&*step.storage, &op.name)? };
        for (node, answer) in answers {
            if self.agrees(answer, &ours) {
                tally.add(*node);
            }
        }
        if op.is_home(&self.config.node) && step.electorate.may_vote() {
            tally.add(self.config.node);
        }
        Ok(tally)
    }

    pub(crate) fn advance_reading(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        let tally = self.agreeing(step, op)?;
        let needs_all = op.durability == Durability::All;
        if self.has_majority(op, &tally) && (!needs_all || op.has_all(&tally)) {
            return self.finish_reading(step, op);
        }
        // Fail fast if a quorum is out of reach. A read can fall back to local data, so failed requests are evidence
        // enough. A write is refused early only if gossip also shows the member as gone, which a suspect never is. Lost
        // pings suffice for both. If a guess is wrong, the early refusal has changed nothing.
        let unreached = |node: &NodeId| self.unreached.contains(node);
        let failed =
            |node: &NodeId| unreached(node) || op.targets.get(node).is_some_and(|t| t.failures >= HOPELESS);
        let silent = || op.targets.keys().filter(|node| !tally.has(node));
        match &op.goal {
            _ if op.homes.is_empty() => Ok(Progress::Waiting),
            Goal::Read { .. } if silent().all(failed) => self.read_locally(step, op, &tally),
            // The upload still runs, and the name is read again at its end.
            Goal::Read { .. } | Goal::Upload => Ok(Progress::Waiting),
            Goal::Write { .. } | Goal::Delete { .. } => {
                let gone = |node: &NodeId| {
                    unreached(node) || failed(node) && self.reachable.is_some() && !self.is_reachable(node)
                };
                let mut hopes: BTreeSet<NodeId> = silent().filter(|node| !gone(node)).copied().collect();
                // This node may be able to vote in a moment, even if it cannot now.
                hopes.insert(self.config.node);
                let may_reach = |list: &HomeList| {
                    let may = list.nodes.iter().filter(|n| tally.has(n) || hopes.contains(n)).count();
                    may >= if needs_all { list.nodes.len() } else { list.majority }
                };
                if op.homes.iter().all(may_reach) {
                    return Ok(Progress::Waiting);
                }
                let refusal = op.too_few(step.electorate, &tally);
                self.refuse(step, op, refusal)
            }
        }
    }

    fn finish_reading(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        let ours = step.storage.survivors(&op.name)?;
        if matches!(op.goal, Goal::Read { .. }) {
            let outcome = Outcome::Read { survivors: visible(ours), consistency: Consistency::Majority };
            return Ok(self.complete(op, outcome));
        }
        op.agreed = Some(ours.into_iter().map(|s| (s.version.dot, s)).collect());
        if matches!(op.goal, Goal::Upload) {
            self.enter(step, op, Stage::Idle { read_at: Some(step.now) }, None);
            return Ok(Progress::Waiting);
        }
        self.decide(step, op)
    }

    /// Without a quorum, answers from local data and marks it so, if the caller accepts that. Otherwise refuses.
    fn read_locally(&mut self, step: &mut Step<'_>, op: &mut Operation, tally: &Tally) -> Result<Progress> {
        let survivors = visible(step.storage.survivors(&op.name)?);
        let may_be_old = matches!(op.goal, Goal::Read { least: Consistency::Local });
        let is_doubtful = !step.electorate.has_every_write && may_be_deleted(&survivors);
        let outcome = if may_be_old && !is_doubtful && survivors.iter().any(|v| !v.is_tombstone()) {
            Outcome::Read { survivors, consistency: Consistency::Local }
        } else {
            Outcome::Refused(op.too_few(step.electorate, tally))
        };
        Ok(self.complete(op, outcome))
    }

    pub(crate) fn expire_reading(&mut self, step: &mut Step<'_>, op: &mut Operation) -> Result<Progress> {
        let tally = self.agreeing(step, op)?;
        match &op.goal {
            Goal::Read { .. } => self.read_locally(step, op, &tally),
            Goal::Upload => {
                // It is read again when the upload is done.
                self.enter(step, op, Stage::Idle { read_at: None }, None);
                Ok(Progress::Waiting)
            }
            Goal::Write { .. } | Goal::Delete { .. } => {
                let refusal = op.too_few(step.electorate, &tally);
                self.refuse(step, op, refusal)
            }
        }
    }

    /// Answers a coordinator as a home replica.
    pub(crate) fn answer_read(
        &mut self,
        step: &mut Step<'_>,
        from: NodeId,
        read: &ReadRequest,
    ) -> Result<Response> {
        if let Some(refused) = self.roster_refusal(step, from, read.roster) {
            return Ok(refused);
        }
        self.learn_all(step.storage, &read.offers)?;
        Ok(Response::Read(self.survivors(step, &read.name, &read.known)?))
    }

    /// The refusal of a request under roster `number`, if this node may not vote or holds another roster.
    pub(crate) fn roster_refusal(&mut self, step: &Step<'_>, from: NodeId, number: u64) -> Option<Response> {
        match step.electorate.number {
            _ if !step.electorate.may_vote() => Some(Response::NotReady(step.electorate.waits_for())),
            None => Some(Response::NotReady("not admitted".into())),
            Some(ours) if number < ours => Some(Response::Behind(ours)),
            Some(ours) if number > ours => {
                self.events.push_back(Event::Behind { from, number });
                Some(Response::Ahead(ours))
            }
            Some(_) => None,
        }
    }

    /// The local survivors of a name, and which of the requester's `known` versions are superseded here.
    pub(crate) fn survivors(&self, step: &Step<'_>, name: &Name, known: &[Dot]) -> Result<Survivors> {
        let ours = published(&*step.storage, name)?;
        let holds: Vec<Dot> = ours.iter().map(|v| v.dot).collect();
        let mut superseded = Vec::new();
        let mut sent = Vec::new();
        for dot in known.iter().filter(|dot| !holds.contains(dot)) {
            let stub = step.storage.stub(dot)?;
            // Only a published version counts as held.
            let traces = VersionTraces {
                is_held: false,
                is_seen: self.knowledge.contains(dot),
                has_stub: stub.is_some(),
            };
            if traces.has_ended() {
                superseded.push(*dot);
            }
            if let Some(stub) = stub {
                sent.extend(move_targets::of_stub(&*step.storage, &stub)?);
            }
        }
        let unknown = ours.into_iter().filter(|v| !known.contains(&v.dot));
        sent.extend(move_targets::interleave(&*step.storage, unknown)?);
        let (versions, targets): (Vec<Version>, Vec<Version>) =
            cut_to_size(sent).into_iter().partition(|v| v.name == *name);
        Ok(Survivors { holds, versions, superseded, targets: (!targets.is_empty()).then_some(targets) })
    }
}

/// Whether a tombstone may descend from all live survivors, through a version that this node has missed.
///
/// An old version that arrives after such a delete survives until the node catches up. Only a majority can tell it from a
/// write that was concurrent with the delete.
pub fn may_be_deleted(survivors: &[Version]) -> bool {
    let deepest_live = survivors.iter().filter(|v| !v.is_tombstone()).map(Version::depth).max().unwrap_or(0);
    survivors.iter().any(|v| v.is_tombstone() && v.depth().saturating_sub(deepest_live) >= 2)
}
