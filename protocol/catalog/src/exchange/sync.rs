//! Catching up before a listing: what any member has acknowledged by now is known here then.
//!
//! A read of one name asks its home replicas. A listing is about all names, so it asks every member what it has seen of
//! its own writes, and takes over what is lacking here. Of those that do not answer the others are asked: who
//! acknowledged a write is among its home replicas, and so many are heard that each majority has one of them. Writes
//! that come later are not waited for. Listings that wait share a round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Origin;

use super::{Current, Phase};
use crate::command::{CommandId, Consistency, Ends, Outcome};
use crate::message::{Pull, Request, Response, Sync, Synced, encoded_len};
use crate::seen::Seen;
use crate::storage::Result;
use crate::{Catalog, Purpose, Step, Unreachable};

/// A member that takes longer than this and four round trips is taken for silent, and the others are asked about its writes.
const PATIENCE: Duration = Duration::from_millis(300);

/// The longest round trip that is allowed for, which keeps a listing under 7 s.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(500);

/// After so many times its patience a listing does without the members that are still silent, and says so.
const TRIES: u32 = 3;

/// Between the beginnings of two rounds, for each member: so many questions a second at most, however many listings.
const BETWEEN: Duration = Duration::from_micros(100);

/// What an answer says of what its sender has seen, in encoded bytes.
const SEEN_BYTES: usize = 256 << 10;

/// Who waits for a round, and the one under way.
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
    /// What is taken over from whom, by the request that waits for an answer.
    open: BTreeMap<u64, Current>,
    /// Those who did not answer: the others are still to be asked about them.
    late: BTreeSet<NodeId>,
    /// Those about whom the others were asked.
    silent: BTreeSet<NodeId>,
    /// Members that may vote, of which all that they were asked about is known here.
    heard: BTreeSet<NodeId>,
    patience: Instant,
    end: Instant,
}

impl Rounds {
    fn patience(&self) -> Duration {
        PATIENCE + self.round_trip * 4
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

    /// A listing waits until this node is up to date.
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
            self.sync_on(step, round)?;
        }
        if self.rounds.round.is_some() || self.rounds.waiting.is_empty() || step.now < self.rounds.next {
            return Ok(());
        }
        let members = Arc::clone(&step.electorate.members);
        self.rounds.next = step.now + BETWEEN * u32::try_from(members.len()).unwrap_or(u32::MAX);
        let others = members.keys().filter(|member| **member != self.config.node);
        let (here, away) = others.copied().partition(|member| self.is_reachable(member));
        let mut round = Round {
            commands: std::mem::take(&mut self.rounds.waiting),
            open: BTreeMap::new(),
            late: BTreeSet::new(),
            silent: away,
            heard: here,
            patience: step.now,
            end: step.now + self.rounds.patience() * TRIES,
        };
        if step.electorate.may_vote() && !Bug::ListsWhatIsHere.is_planted() {
            self.ask_all(step, &mut round);
        }
        self.sync_on(step, round)
    }

    /// Asks those who were heard about their own writes and those of the silent.
    fn ask_all(&mut self, step: &Step<'_>, round: &mut Round) {
        round.patience = step.now + self.rounds.patience();
        for member in std::mem::take(&mut round.heard) {
            let is_meant = |origin: &Origin| origin.node == member || round.silent.contains(&origin.node);
            let origins = self.knowledge.seen().iter().map(|(origin, _)| *origin).filter(is_meant).collect();
            let request = Request::Sync(Sync { known: self.wish(&origins), of: round.silent.clone() });
            let request = self.request(member, request, round.end, Purpose::Sync);
            let current = Current {
                peer: member,
                request,
                phase: Phase::Pulling(None),
                theirs: Arc::default(),
                database: None,
                wanted: Seen::default(),
                told: Seen::default(),
                whole: true,
                thorough: false,
                learnt: false,
            };
            round.open.insert(request, current);
        }
    }

    /// Goes on once everybody has answered or is late.
    fn sync_on(&mut self, step: &mut Step<'_>, mut round: Round) -> Result<()> {
        if round.open.is_empty() && !round.late.is_empty() && step.now < round.end {
            round.silent.append(&mut round.late);
            self.ask_all(step, &mut round);
        }
        if !round.open.is_empty() {
            self.rounds.round = Some(round);
            return Ok(());
        }
        let is_sure = round.late.is_empty() && self.hears_all(step, &round);
        let consistency = if is_sure { Consistency::Majority } else { Consistency::Local };
        for id in round.commands {
            self.answer(id, Outcome::Synced(consistency));
        }
        self.sync_timeout(step)
    }

    /// Whether what anybody acknowledged is known here: each told of its own writes, or so many were heard that every
    /// majority of home replicas has one of them.
    fn hears_all(&self, step: &Step<'_>, round: &Round) -> bool {
        let is_unheard = |member: &&NodeId| **member != self.config.node && !round.heard.contains(member);
        let unheard = step.electorate.members.keys().filter(is_unheard).count();
        let majority = step.electorate.rings.iter().map(|(_, replicas)| replicas / 2 + 1).min();
        (step.electorate.may_vote() || step.electorate.has_every_write)
            && (round.silent.is_empty() || majority.is_some_and(|majority| unheard < majority))
    }

    /// What this node has seen of its own writes, and of those of others who do not answer, that the asker has not.
    pub(crate) fn answer_sync(&mut self, step: &Step<'_>, Sync { known, of }: &Sync) -> Result<Response> {
        let (mut seen, mut wanted) = (Seen::default(), Seen::default());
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
        Ok(Response::Synced(Synced { seen, page: self.page(step, Pull { wanted, after: None })? }))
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
            Ok(Response::Synced(Synced { seen, page })) => {
                current.wanted = self.wish(&seen.iter().map(|(origin, _)| *origin).collect());
                current.theirs = Arc::new(seen);
                page
            }
            Ok(Response::Page(page)) => page,
            _ => {
                round.late.insert(current.peer);
                return self.sync_on(step, round);
            }
        };
        let (next, is_ready) = (page.next.clone(), page.ready);
        self.merge_page(step, &mut current, page)?;
        if let Some(after) = next {
            let pull = Pull { wanted: current.wanted.clone(), after: Some(after) };
            let request = self.request(current.peer, Request::Pull(pull), round.end, Purpose::Sync);
            round.open.insert(request, current);
        } else {
            if current.whole && step.electorate.ends() != Ends::Unproved {
                self.see_what_they_saw(step, &mut current)?;
            }
            // Who is not ready may not know all of its own writes: the others are asked about them.
            let told = if is_ready { &mut round.heard } else { &mut round.late };
            told.insert(current.peer);
        }
        self.sync_on(step, round)
    }
}
