//! Catches up before a listing, so that it shows every write that was acknowledged before it.
//!
//! A listing covers all names, so it cannot use one name's quorum. It asks every member for that member's own writes,
//! and pulls the missing ones. For a silent member's writes it asks the others. That is enough if the responders
//! overlap every quorum. Later writes are not awaited. Concurrent listings share a round.
//!
//! A lagging member counts as silent from the start if the others suffice, and is asked after all if one of them is late.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_types::fitness::Patience;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Origin;

use super::{Current, Phase};
use crate::command::{CommandId, Consistency, Ends, Outcome};
use crate::message::{Pull, Request, Response, Sync, SyncResponse, encoded_len};
use crate::seen::Seen;
use crate::storage::Result;
use crate::{Catalog, LONGEST_REQUEST, Purpose, Step, Unreachable};

/// The base timeout of a member, to which four round trips are added. After it, the others are asked for its writes.
const PATIENCE: Duration = Duration::from_millis(300);

/// The longest round trip that is allowed for, which keeps a listing under 7 s.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(500);

/// After this many timeouts a listing proceeds without the silent members, and reports local consistency.
const TRIES: u32 = 3;

/// The time between the starts of two rounds, for each member. This caps the request rate, however many listings run.
const BETWEEN: Duration = Duration::from_micros(100);

/// The most encoded bytes of seen dots in one response.
const SEEN_BYTES: usize = 256 << 10;

/// The listings that wait for the next round, and the running round.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    waiting: Vec<CommandId>,
    round: Option<Round>,
    next: Instant,
    round_trip: Duration,
}

#[derive(Debug)]
struct Round {
    commands: Vec<CommandId>,
    /// The running pulls, by the id of their outstanding request.
    open: BTreeMap<u64, Current>,
    /// Members that did not answer, and whose writes the others have yet to be asked for.
    late: BTreeSet<NodeId>,
    /// Members whose writes the others were asked for.
    silent: BTreeSet<NodeId>,
    /// Those of them that were not asked, because they lag.
    spared: BTreeSet<NodeId>,
    /// Members with an intact database from which everything requested was merged.
    heard: BTreeSet<NodeId>,
    patience: Instant,
    end: Instant,
}

impl Rounds {
    fn member_timeout(&self, patience: Patience) -> Duration {
        match patience {
            Patience::Usual => PATIENCE + self.round_trip * 4,
            Patience::Extended => LONGEST_REQUEST,
        }
    }

    /// Keeps the running round from adding the peers' seen dots, which only a thorough exchange may do now.
    pub fn distrust(&mut self) {
        for current in self.round.iter_mut().flat_map(|round| round.open.values_mut()) {
            current.whole = false;
        }
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.round {
            Some(round) => Some(round.patience.min(round.end)),
            None => (!self.waiting.is_empty()).then_some(self.next),
        }
    }
}

impl Catalog {
    /// The longest round trip to a distant member, including time in queues, has changed.
    pub fn handle_round_trip(&mut self, longest: Duration) {
        self.rounds.round_trip = longest.min(LONGEST_ROUND_TRIP);
    }

    /// Queues a listing for the next round.
    pub(crate) fn sync(&mut self, step: &mut Step<'_>, id: CommandId) -> Result<()> {
        self.rounds.waiting.push(id);
        self.sync_timeout(step)
    }

    pub(crate) fn sync_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        if let Some(mut round) = self.rounds.round.take_if(|round| step.now >= round.patience.min(round.end))
        {
            for (request, current) in std::mem::take(&mut round.open) {
                self.requests.remove(&request);
                round.late.insert(current.peer);
            }
            self.advance_sync(step, round)?;
        }
        if self.rounds.round.is_some() || self.rounds.waiting.is_empty() || step.now < self.rounds.next {
            return Ok(());
        }
        let members = Arc::clone(&step.electorate.members);
        self.rounds.next = step.now + BETWEEN * u32::try_from(members.len()).unwrap_or(u32::MAX);
        let others = members.keys().filter(|member| **member != self.config.node);
        let is_here = |member: &NodeId| self.is_reachable(member) && !self.unreached.contains(member);
        let (here, away) = others.copied().partition(is_here);
        let mut round = Round {
            commands: std::mem::take(&mut self.rounds.waiting),
            open: BTreeMap::new(),
            late: BTreeSet::new(),
            silent: away,
            spared: BTreeSet::new(),
            heard: here,
            patience: step.now,
            end: step.now + self.rounds.member_timeout(self.patience) * TRIES,
        };
        if step.electorate.may_vote() && !Bug::ListsWhatIsHere.is_planted() {
            self.spare_lagging(step, &mut round);
            self.ask_all(step, &mut round);
        }
        self.advance_sync(step, round)
    }

    /// Leaves out as many lagging members as the round can do without, the worst first.
    fn spare_lagging(&self, step: &Step<'_>, round: &mut Round) {
        let dispensable = smallest_majority(step).unwrap_or(0).saturating_sub(round.silent.len() + 1);
        let mut lagging =
            Vec::from_iter(self.lagging.iter().filter(|(member, _)| round.heard.contains(member)));
        lagging.sort_by_key(|(_, responsiveness)| Reverse(**responsiveness));
        round.spared = lagging.into_iter().take(dispensable).map(|(member, _)| *member).collect();
        round.heard = &round.heard - &round.spared;
        round.silent.extend(&round.spared);
    }

    /// Asks the responsive members for their own writes and those of the silent members.
    fn ask_all(&mut self, step: &Step<'_>, round: &mut Round) {
        round.patience = step.now + self.rounds.member_timeout(self.patience);
        for member in std::mem::take(&mut round.heard) {
            let is_meant = |origin: &Origin| origin.node == member || round.silent.contains(&origin.node);
            let origins = self.knowledge.seen().iter().map(|(origin, _)| *origin).filter(is_meant).collect();
            let request =
                Request::Sync(Sync { known: self.seen_sets_for(&origins), of: round.silent.clone() });
            let request = self.request(member, request, round.end, Purpose::Sync);
            let current = Current {
                peer: member,
                request,
                phase: Phase::Pulling(None),
                theirs: Arc::default(),
                database: None,
                wanted: Seen::default(),
                reported: Seen::default(),
                whole: true,
                thorough: false,
                learnt: false,
            };
            round.open.insert(request, current);
        }
    }

    /// Continues the round once every member has answered or timed out.
    fn advance_sync(&mut self, step: &mut Step<'_>, mut round: Round) -> Result<()> {
        if round.open.is_empty() && !round.late.is_empty() && step.now < round.end {
            round.silent = &round.silent - &round.spared;
            round.heard.append(&mut round.spared);
            round.silent.append(&mut round.late);
            self.ask_all(step, &mut round);
        }
        if !round.open.is_empty() {
            self.rounds.round = Some(round);
            return Ok(());
        }
        let is_sure = round.late.is_empty() && self.covers_every_quorum(step, &round);
        let consistency = if is_sure { Consistency::Majority } else { Consistency::Local };
        for id in round.commands {
            self.answer(id, Outcome::Synced(consistency));
        }
        self.sync_timeout(step)
    }

    /// Whether every acknowledged write is known here: all members answered, or the responders overlap every quorum.
    fn covers_every_quorum(&self, step: &Step<'_>, round: &Round) -> bool {
        let is_unheard = |member: &&NodeId| **member != self.config.node && !round.heard.contains(member);
        let unheard = step.electorate.members.keys().filter(is_unheard).count();
        let majority = smallest_majority(step);
        (step.electorate.may_vote() || step.electorate.has_every_write)
            && (round.silent.is_empty() || majority.is_some_and(|majority| unheard < majority))
    }

    /// Responds with the writes of this node, and of the members in `of`, that the requester has not seen.
    pub(crate) fn answer_sync(&mut self, step: &Step<'_>, Sync { known, of }: &Sync) -> Result<Response> {
        let mut seen = Seen::default();
        let mut wanted = Seen::default();
        let is_meant = |origin: &Origin| origin.node == self.config.node || of.contains(&origin.node);
        for (origin, set) in self.knowledge.seen().iter().filter(|(origin, _)| is_meant(origin)) {
            if !known.covers(origin, set) {
                seen.set_origin(*origin, set.clone());
                wanted.set_origin(*origin, known.origin(origin).cloned().unwrap_or_default());
            }
        }
        if encoded_len(&seen) > SEEN_BYTES {
            return Ok(Response::NotReady("the response would exceed the size limit".into()));
        }
        Ok(Response::Synced(SyncResponse { seen, page: self.page(step, Pull { wanted, after: None })? }))
    }

    pub(crate) fn sync_answer(
        &mut self,
        step: &mut Step<'_>,
        request: u64,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        let Some(mut round) = self.rounds.round.take() else { return Ok(()) };
        let Some(mut current) = round.open.remove(&request) else {
            self.rounds.round = Some(round);
            return Ok(());
        };
        let page = match response {
            Ok(Response::Synced(SyncResponse { seen, page })) => {
                current.wanted = self.seen_sets_for(&seen.iter().map(|(origin, _)| *origin).collect());
                current.theirs = Arc::new(seen);
                page
            }
            Ok(Response::Page(page)) => page,
            _ => {
                round.late.insert(current.peer);
                return self.advance_sync(step, round);
            }
        };
        let next = page.next.clone();
        let is_ready = page.ready;
        self.merge_page(step, &mut current, page)?;
        if let Some(after) = next {
            let pull = Pull { wanted: current.wanted.clone(), after: Some(after) };
            let request = self.request(current.peer, Request::Pull(pull), round.end, Purpose::Sync);
            round.open.insert(request, current);
        } else {
            if current.whole && step.electorate.ends() != Ends::Unproved {
                self.merge_peer_seen(step, &mut current)?;
            }
            // A member that is not ready may not know all its own writes, so the others are asked for them.
            let outcome = if is_ready { &mut round.heard } else { &mut round.late };
            outcome.insert(current.peer);
        }
        self.advance_sync(step, round)
    }
}

/// The fewest members that hold an acknowledged write.
fn smallest_majority(step: &Step<'_>) -> Option<usize> {
    step.electorate.rings.iter().map(|(_, replicas)| replicas / 2 + 1).min()
}
