//! Drives operations through their stages: sends requests, counts quorums, retries with backoff, and handles timeouts.

use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::durability::Durability;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use crate::command::{Outcome, Refusal};
use crate::dots::forget_open;
use crate::message::{Request, Response};
use crate::operation::{Operation, Progress, Stage, Tally, Target};
use crate::storage::Result;
use crate::{Catalog, Purpose, REQUEST_TIMEOUT, Step, Unreachable};

const RETRY_NOT_READY: Duration = Duration::from_millis(250);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// How long a read waits for a minimal quorum before it sends hedged requests to the other replicas.
const HEDGE: Duration = Duration::from_millis(25);

impl Catalog {
    /// Whether every home list has its majority in the tally.
    pub(crate) fn has_majority(&self, op: &Operation, tally: &Tally) -> bool {
        !op.homes.is_empty()
            && op.homes.iter().all(|list| {
                let members =
                    list.nodes.iter().filter(|n| !Bug::MajorityOverView.is_planted() || self.is_reachable(n));
                let votes = members.clone().filter_map(|node| tally.0.get(node));
                let counted: usize =
                    votes.map(|n| if Bug::CountRepeatedVotes.is_planted() { *n } else { 1 }).sum();
                let majority =
                    if Bug::MajorityOverView.is_planted() { members.count() / 2 + 1 } else { list.majority };
                counted >= majority
            })
    }

    /// Registers a new operation and advances it.
    pub(crate) fn start(&mut self, step: &mut Step<'_>, op: Operation, progress: Progress) -> Result<()> {
        let id = self.next_operation;
        self.next_operation += 1;
        self.advance(step, id, Box::new(op), progress)
    }

    /// Enters a stage: recomputes the home lists, and forgets the requests of the previous stage.
    pub(crate) fn enter(
        &mut self,
        step: &Step<'_>,
        op: &mut Operation,
        stage: Stage,
        deadline: Option<Instant>,
    ) {
        self.forget_requests(op);
        op.number = step.electorate.number;
        op.homes = op.home_lists(step.electorate);
        if let Some(list) = op.homes.last() {
            op.needed = op.durability.needs(list.nodes.len(), list.majority);
        }
        op.stage = stage;
        op.deadline = deadline;
        op.targets = op
            .homes
            .iter()
            .flat_map(|list| &list.nodes)
            .filter(|node| **node != self.config.node)
            .map(|node| (*node, Target::default()))
            .collect();
        if matches!(op.stage, Stage::Reading(_)) && op.durability != Durability::All {
            self.delay_hedged_requests(step, op);
        }
    }

    /// Delays the requests that a quorum does not need by [`HEDGE`]. It chooses randomly, preferring reachable
    /// and prompt replicas.
    fn delay_hedged_requests(&mut self, step: &Step<'_>, op: &mut Operation) {
        // While the roster changes each of its lists has a majority of its own.
        let [list] = op.homes.as_slice() else { return };
        let mine = list.nodes.contains(&self.config.node) && step.electorate.may_vote();
        let mut others: Vec<NodeId> = op.targets.keys().copied().collect();
        self.rng.shuffle(&mut others);
        others.sort_by_key(|node| (!self.is_reachable(node), self.lagging.get(node)));
        for node in others.iter().skip(list.majority - usize::from(mine)) {
            op.targets.entry(*node).or_default().not_before = Some(step.now + HEDGE);
        }
    }

    fn forget_requests(&mut self, op: &Operation) {
        for id in op.targets.values().flat_map(|target| &target.requests) {
            self.requests.remove(id);
        }
    }

    /// Advances an operation until it finishes or has to wait.
    pub(crate) fn advance(
        &mut self,
        step: &mut Step<'_>,
        id: u64,
        mut op: Box<Operation>,
        mut progress: Progress,
    ) -> Result<()> {
        while progress == Progress::Moved {
            progress = match &op.stage {
                Stage::Idle { .. } => Progress::Waiting,
                Stage::Reading(_) => self.advance_reading(step, &mut op)?,
                Stage::Reserving(_) => self.advance_reserving(step, &mut op)?,
                Stage::Publishing(_) => self.advance_publishing(step, &mut op)?,
            };
        }
        if progress == Progress::Finished {
            self.retire(&op, id);
            return Ok(());
        }
        self.send_requests(step, id, &mut op)?;
        self.set_alarm(id, &mut op);
        if let Some(dot) = op.dot {
            self.writes.insert(dot, id);
        }
        self.operations.insert(id, op);
        debug_assert!(self.writes.len() <= self.operations.len(), "no dot entry outlives its operation");
        debug_assert!(self.alarms.len() <= self.operations.len(), "no timer outlives its operation");
        Ok(())
    }

    /// Removes the requests, timer and dot entry of a finished operation.
    pub(crate) fn retire(&mut self, op: &Operation, id: u64) {
        debug_assert!(op.command.is_none(), "every command is answered before its operation ends");
        self.forget_requests(op);
        if let Some(at) = op.alarm {
            self.alarms.remove(&(at, id));
        }
        if let Some(dot) = op.dot {
            self.writes.remove(&dot);
        }
    }

    /// Sends the stage's next request to each replica that is neither awaited nor backing off.
    fn send_requests(&mut self, step: &mut Step<'_>, id: u64, op: &mut Operation) -> Result<()> {
        let mut targets = std::mem::take(&mut op.targets);
        let mut disagrees = false;
        let timeout = self.patience.timeout(REQUEST_TIMEOUT);
        for (node, target) in &mut targets {
            let is_due = target.not_before.is_none_or(|at| at <= step.now);
            let is_waiting = target.waiting.is_some_and(|(_, sent)| step.now.since(sent) < timeout);
            if !is_due || is_waiting {
                continue;
            }
            (target.waiting, target.not_before) = (None, None);
            if let Some(request) = self.request_for(step, op, node)? {
                // Longer than the retry timeout, so that a late response still counts.
                let deadline = step.now + timeout * 2;
                let request = self.request(*node, request, deadline, Purpose::Operation(id));
                target.requests.push(request);
                target.waiting = Some((request, step.now));
                disagrees |= matches!(&op.stage, Stage::Reading(answers) if answers.contains_key(node));
            }
        }
        op.targets = targets;
        // A replica needs a second round, so hedge now instead of waiting for it alone.
        if disagrees && op.hedge_now() { self.send_requests(step, id, op) } else { Ok(()) }
    }

    fn request_for(&mut self, step: &Step<'_>, op: &Operation, node: &NodeId) -> Result<Option<Request>> {
        match &op.stage {
            Stage::Idle { .. } => Ok(None),
            Stage::Reading(answers) => self.next_read_request(step, op, answers.get(node)),
            Stage::Reserving(reserving) => self.next_reserve_request(step, op, reserving, node),
            Stage::Publishing(publishing) => self.next_publish_request(step, op, publishing, node),
        }
    }

    fn set_alarm(&mut self, id: u64, op: &mut Operation) {
        if let Some(at) = op.alarm.take() {
            self.alarms.remove(&(at, id));
        }
        // A retry needs both the backoff and the timeout to be over, so only the later one sets a timer.
        let targets = op.targets.values().map(|target| {
            let waited = target.waiting.map(|(_, sent)| sent + self.patience.timeout(REQUEST_TIMEOUT));
            target.not_before.max(waited)
        });
        let own = match &op.stage {
            Stage::Reserving(reserving) => reserving.resume,
            Stage::Publishing(publishing) => publishing.grace_end,
            Stage::Idle { .. } | Stage::Reading(_) => None,
        };
        op.alarm = targets.chain([op.deadline, own]).flatten().min();
        if let Some(at) = op.alarm {
            self.alarms.insert((at, id));
        }
    }

    pub(crate) fn operation_answer(
        &mut self,
        step: &mut Step<'_>,
        id: u64,
        node: NodeId,
        request: u64,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        let Some(mut op) = self.operations.remove(&id) else { return Ok(()) };
        if let Some(target) = op.targets.get_mut(&node) {
            target.requests.retain(|id| *id != request);
            let is_newest = target.waiting.is_some_and(|(id, _)| id == request);
            if is_newest {
                target.waiting = None;
            }
            match &response {
                // A newer request has already replaced the failed one.
                Err(Unreachable) if !is_newest => {}
                Err(Unreachable) => {
                    target.failures += 1;
                    let micros = RETRY_BACKOFF.delay(target.failures).as_micros() as u64;
                    let wait = Duration::from_micros(micros / 2 + self.rng.u64(..=micros / 2));
                    target.not_before = Some(step.now + wait);
                }
                Ok(Response::NotReady(_) | Response::Behind(_) | Response::Ahead(_)) => {
                    target.failures += 1;
                    if is_newest {
                        target.not_before = Some(step.now + RETRY_NOT_READY);
                    }
                }
                Ok(_) => target.failures = 0,
            }
            if target.failures > 0 {
                op.hedge_now();
            }
            if let Ok(response) = response {
                match &mut op.stage {
                    Stage::Idle { .. } => {}
                    Stage::Reading(answers) => {
                        self.absorb_reading(step, &op.name, answers, node, response)?;
                    }
                    Stage::Reserving(reserving) => {
                        let names = op.moved.iter().map(|moved| &moved.name).chain([&op.name]);
                        self.absorb_reserving(step, names, reserving, node, response)?;
                    }
                    Stage::Publishing(publishing) => Self::absorb_publishing(publishing, node, response),
                }
            }
        }
        self.advance(step, id, op, Progress::Moved)
    }

    pub(crate) fn operation_timeout(&mut self, step: &mut Step<'_>, id: u64) -> Result<()> {
        let Some(mut op) = self.operations.remove(&id) else { return Ok(()) };
        op.alarm = None;
        let mut progress = Progress::Moved;
        if op.deadline.take_if(|at| *at <= step.now).is_some() {
            progress = match &op.stage {
                Stage::Idle { .. } => Progress::Waiting,
                Stage::Reading(_) => self.expire_reading(step, &mut op)?,
                Stage::Reserving(_) => self.expire_reserving(step, &mut op)?,
                Stage::Publishing(_) => self.expire_publishing(step, &mut op),
            };
        }
        self.advance(step, id, op, progress)
    }

    /// Ends the backoff for members that are reachable again.
    pub(crate) fn ask_again(&mut self, step: &mut Step<'_>, nodes: &[NodeId]) -> Result<()> {
        let ids: Vec<u64> = self.operations.keys().copied().collect();
        for id in ids {
            let Some(mut op) = self.operations.remove(&id) else { continue };
            for node in nodes {
                if let Some(target) = op.targets.get_mut(node) {
                    target.not_before = None;
                }
            }
            self.advance(step, id, op, Progress::Moved)?;
        }
        Ok(())
    }

    /// Restarts the stage of each operation whose roster changed, because its responses no longer count.
    pub(crate) fn restart_operations(&mut self, step: &mut Step<'_>) -> Result<()> {
        let ids: Vec<u64> = self.operations.keys().copied().collect();
        for id in ids {
            let Some(mut op) = self.operations.remove(&id) else { continue };
            let homes = op.home_lists(step.electorate);
            if op.number != step.electorate.number || op.homes != homes {
                let stage = op.stage.restarted();
                let deadline = op.deadline;
                self.enter(step, &mut op, stage, deadline);
            }
            self.advance(step, id, op, Progress::Moved)?;
        }
        Ok(())
    }

    /// Answers the operation's command, if it has one.
    pub(crate) fn complete(&mut self, op: &mut Operation, outcome: Outcome) -> Progress {
        if let Some(id) = op.command.take() {
            self.answer(id, outcome);
        }
        Progress::Finished
    }

    /// Fails a write in any stage. Its dot stays unseen, unless this node has published it.
    pub(crate) fn cancel(&mut self, step: &mut Step<'_>, id: u64) -> Result<()> {
        let Some(mut op) = self.operations.remove(&id) else { return Ok(()) };
        let refusal = match &op.stage {
            Stage::Publishing(publishing) => op.unknown(publishing),
            Stage::Idle { .. } | Stage::Reading(_) | Stage::Reserving(_) => {
                Refusal::NotReady(step.electorate.waits_for())
            }
        };
        if let Some(dot) = &op.dot {
            forget_open(step.storage, dot)?;
        }
        self.complete(&mut op, Outcome::Refused(refusal));
        self.retire(&op, id);
        Ok(())
    }

    /// Aborts an operation that has published nothing, and abandons its dot.
    pub(crate) fn refuse(
        &mut self,
        step: &mut Step<'_>,
        op: &mut Operation,
        refusal: Refusal,
    ) -> Result<Progress> {
        if let Some(dot) = op.dot {
            self.abandon(step, dot)?;
        }
        Ok(self.complete(op, Outcome::Refused(refusal)))
    }
}
