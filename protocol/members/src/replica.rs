//! A node's metadata replica: the council and the catalog on one storage.
//!
//! The council agrees on the roster of voters. The catalog replicates the versions of names among them. This module
//! passes each one's events to the other within the transaction that caused them. Outputs leave only after the commit.
//! The store's writer thread and the simulator run this same code.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use kepler_catalog as catalog;
use kepler_catalog::roster::council;
pub use kepler_catalog::roster::council::OperatorRefused;
use kepler_catalog::roster::council::{Council, PendingRemovals};
use kepler_catalog::seen::Seen;
use kepler_catalog::storage::{Result, Storage};
use kepler_catalog::{Catalog, Step};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
pub use kepler_types::wire::Unreachable;

use self::batches::Batches;
pub use self::message::{CallId, Input, Operator, Output, Request, Response};
use crate::swim::Announcement;

mod batches;
mod message;
#[cfg(test)]
mod tests;

const COUNCIL_DEADLINE: Duration = Duration::from_secs(5);

/// Council and catalog of one node.
pub struct Replica {
    council: Council,
    catalog: Catalog,
    batches: Batches,
    outputs: VecDeque<Output>,
    announced: Option<Announcement>,
    ready: Option<(Result<(), String>, bool)>,
    lost: BTreeSet<NodeId>,
    removals: Option<PendingRemovals>,
    /// Whether this node was a roster member, and its seen dots: taken when it starts to leave, and again after
    /// removal.
    leaving: Option<(bool, Seen)>,
}

#[derive(Clone, Debug)]
pub struct Config {
    pub council: council::Config,
    pub catalog: catalog::Config,
    /// Seeds back-off and the choice of peers.
    pub seed: u64,
    /// 64 fresh random bits. With the database id, they identify this node's write log until the next restart.
    pub generation: u64,
}

impl Replica {
    /// Loads the replica from `storage`.
    ///
    /// # Errors
    /// The storage failed, or its content is invalid.
    pub fn open(config: Config, storage: &mut dyn Storage, now: Instant) -> Result<Self> {
        let council = Council::open(config.council, storage, now)?;
        let random = if Bug::OneLogADatabase.is_planted() { 0 } else { config.generation };
        let generation = council.database().generation(random);
        let step = &mut Step { storage, now, electorate: &council.electorate() };
        let batches = Batches::new(config.catalog.limits.batch_requests);
        let catalog = Catalog::open(config.catalog, step, config.seed, generation)?;
        let mut replica = Self {
            council,
            catalog,
            batches,
            outputs: VecDeque::new(),
            announced: None,
            ready: None,
            lost: BTreeSet::new(),
            removals: None,
            leaving: None,
        };
        if let Some(roster) = replica.council.roster() {
            replica.outputs.push_back(Output::Roster(roster.clone()));
        }
        replica.settle(storage, now)?;
        Ok(replica)
    }

    /// Handles one input.
    ///
    /// # Errors
    /// The storage failed: throw the replica away.
    pub fn handle(&mut self, storage: &mut dyn Storage, now: Instant, mut input: Input) -> Result<()> {
        self.council.advance(now);
        self.check_own_mark(storage, now, &mut input)?;
        match &input {
            Input::Request { from, .. } => self.catalog.handle_contact(&from.node),
            Input::Response { from, result: Ok(_), .. } => self.catalog.handle_contact(from),
            _ => {}
        }
        let step = &mut Step { storage, now, electorate: &self.council.electorate() };
        let mut answer = None;
        match input {
            Input::Command(id, command) => self.catalog.handle_command(step, id, command)?,
            Input::Operator(id, word) => {
                let done = self.operate(storage, now, word)?;
                self.outputs.push_back(Output::Operated(id, done));
            }
            Input::Request { from, token, request: Request::Catalog(request, _) } => {
                let response = self.catalog.handle_request(step, from.node, request)?;
                answer = Some(self.response_to(&from.node, token, Response::Catalog(response, None)));
            }
            Input::Request { from, token, request: Request::Batch(requests, _) } => {
                let response = self.catalog.in_batch(step, |catalog, step| {
                    batches::answer(requests, |request| catalog.handle_request(step, from.node, request))
                })?;
                answer = Some(self.response_to(&from.node, token, response));
            }
            Input::Request { from, token, request: Request::Council(request, _) } => {
                let response = self.council.handle_request(storage, now, from, request)?;
                self.outputs.push_back(self.response_to(
                    &from.node,
                    token,
                    Response::Council(response, None),
                ));
            }
            Input::Response { id: CallId::Catalog(id), from, result } => {
                let is_batch = matches!(result, Ok(Response::Batch(..)));
                let mut results = self.batches.split(id, result).into_iter();
                let mut handle = |catalog: &mut Catalog, step: &mut Step<'_>| {
                    results.try_for_each(|(id, result)| catalog.handle_response(step, id, from, result))
                };
                // Anti-entropy needs an up-to-date digest after each response, so it is never batched.
                if is_batch { self.catalog.in_batch(step, handle)? } else { handle(&mut self.catalog, step)? }
            }
            Input::Response { id: CallId::Council(id), from, result } => {
                let result = match result {
                    Ok(Response::Council(response, _)) => Ok(response),
                    _ => Err(Unreachable),
                };
                self.council.handle_response(storage, now, id, from, result)?;
            }
            Input::View(view) => {
                self.council.handle_view(storage, now, &view)?;
                let here = view.members().filter(|m| m.state.is_reachable()).map(|m| m.id).collect();
                let step = &mut Step { storage, now, electorate: &self.council.electorate() };
                self.catalog.handle_reachable(step, here)?;
            }
            Input::Lagging(members) => self.catalog.handle_lagging(&members),
            Input::Patience(patience) => self.catalog.handle_patience(patience),
            Input::Indispensable(members) => self.council.handle_indispensable(members),
            Input::RoundTrip(longest) => self.catalog.handle_round_trip(longest),
            Input::Announced { from, announcement } => {
                let Announcement { seen_digest, database, mark, roster } = announcement;
                self.council.handle_announcement(storage, now, from, roster, database, mark)?;
                self.catalog.handle_announcement(now, from, database, seen_digest);
            }
        }
        self.settle(storage, now)?;
        // The response is queued last, after the outputs that the request caused.
        self.outputs.extend(answer);
        Ok(())
    }

    /// Lets the council judge the mark that a peer's message carries. If the database is an older copy, the catalog learns
    /// that before it handles the message.
    fn check_own_mark(&mut self, storage: &mut dyn Storage, now: Instant, input: &mut Input) -> Result<()> {
        let (from, key, mark) = match input {
            Input::Request { from, request, .. } => (from.node, Some(from.key), request.receivers_mark()),
            Input::Response { from, result: Ok(response), .. } => (*from, None, response.receivers_mark()),
            _ => return Ok(()),
        };
        if let Some(mark) = mark.take()
            && !Bug::MarkOnlyInHello.is_planted()
            && self.council.handle_own_mark(storage, from, key, mark)?
        {
            self.settle(storage, now)?;
        }
        Ok(())
    }

    fn response_to(&self, peer: &NodeId, token: u64, mut response: Response) -> Output {
        *response.receivers_mark() = self.council.mark_of(peer);
        Output::Response { token, response }
    }

    /// Runs the timers that are due.
    ///
    /// # Errors
    /// The storage failed: throw the replica away.
    pub fn handle_timeout(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        self.council.handle_timeout(storage, now)?;
        self.catalog.handle_timeout(&mut Step { storage, now, electorate: &self.council.electorate() })?;
        let lost = self.council.lost_majority();
        if self.lost != lost {
            self.lost.clone_from(&lost);
            self.outputs.push_back(Output::MajorityLost(lost));
        }
        self.settle(storage, now)
    }

    /// When [`Replica::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let council = self.council.poll_timeout();
        Some(self.catalog.poll_timeout().map_or(council, |catalog| catalog.min(council)))
    }

    /// Whether a transaction with this many `writes` to the storage needs [`Replica::before_commit`]. Ask once for each
    /// transaction.
    ///
    /// Remembering another member's mark does not count. Otherwise each new mark would raise the marks of all other members,
    /// and an idle cluster would never stop writing.
    pub fn raises_mark(&mut self, writes: usize) -> bool {
        writes > self.council.take_remembered_writes()
    }

    /// Raises the mark. Call it once before the commit of a transaction that [needs it](Replica::raises_mark).
    ///
    /// # Errors
    /// The storage failed: throw the replica away.
    pub fn before_commit(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.council.note_commit(storage)
    }

    /// Stores what was waiting for a later commit. Call it in the last transaction before a clean stop.
    ///
    /// # Errors
    /// The storage failed: throw the replica away.
    pub fn before_stop(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.catalog.before_stop(storage)?;
        self.council.store_marks(storage)
    }

    /// The next output. Call it only after the commit.
    pub fn poll_output(&mut self) -> Option<Output> {
        if let Some(mut output) = self.outputs.pop_front().or_else(|| self.batches.poll()) {
            if let Output::Request { to, request, .. } = &mut output {
                *request.receivers_mark() = self.council.mark_of(to);
            }
            return Some(output);
        }
        let announcement = Announcement {
            seen_digest: self.catalog.seen_digest(),
            database: self.council.database(),
            mark: self.council.mark(),
            roster: self.council.number().unwrap_or(0),
        };
        (self.announced != Some(announcement)).then(|| {
            self.announced = Some(announcement);
            Output::Announce(announcement)
        })
    }

    /// The state machine that agrees on the roster.
    pub const fn council(&self) -> &Council {
        &self.council
    }

    /// The state machine that replicates names.
    pub const fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn operate(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        word: Operator,
    ) -> Result<Result<(), OperatorRefused>> {
        Ok(match word {
            Operator::Forget(node) => self.council.forget(storage, now, node)?,
            Operator::CancelForget(nodes) => self.council.cancel_forget(storage, now, &nodes)?,
            Operator::ForgetLost(lost) => self.council.forget_lost(storage, now, &lost)?,
            Operator::Recode(goal) => self.council.recode(storage, now, goal)?,
            Operator::Release(holds) => match self.council.standing() {
                Ok(()) => Ok(self.catalog.release_holds(storage, &holds)?),
                Err(why) => Err(OperatorRefused::NotReady(why)),
            },
            Operator::Stay => {
                self.catalog.set_closed(false);
                self.leaving = None;
                Ok(())
            }
            Operator::Leave => {
                self.catalog.set_closed(true);
                // Unfinished writes publish later, and the other members must learn of those versions too.
                if let Some(unfinished) = self.catalog.unfinished(storage)? {
                    self.leaving = None;
                    return Ok(Err(OperatorRefused::NotYet(unfinished)));
                }
                // The node votes until it is removed, so the versions that it accepts meanwhile must be replicated too.
                let member = self.council.is_member();
                if self.leaving.as_ref().is_none_or(|(was_member, _)| *was_member && !member) {
                    self.leaving = Some((member, self.catalog.seen().clone()));
                }
                let Some((_, seen)) = &self.leaving else { return Ok(Ok(())) };
                // A removed node no longer asks to become ready, so its standing cannot be the condition.
                let standing = match member {
                    true => self.council.standing().and_then(|()| self.council.leaves_a_majority()),
                    false if self.council.is_succeeded() => Ok(()),
                    false => Err("no member has confirmed the floor of the next roster yet".into()),
                };
                let may = standing.and(self.catalog.is_shared(storage, &self.council.electorate(), seen)?);
                if member && may.is_ok() {
                    self.council.resign(storage, now)?;
                    Err(OperatorRefused::NotYet(self.council.why_undecided()))
                } else {
                    may.map_err(OperatorRefused::NotYet)
                }
            }
        })
    }

    /// Passes events between council and catalog until none is left, then collects their outgoing requests.
    fn settle(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        loop {
            let mut changed = false;
            while let Some(event) = self.council.poll_event() {
                changed = true;
                match event {
                    council::Event::Adopted(roster) => self.outputs.push_back(Output::Roster(roster)),
                    council::Event::Refused(reason) => self.outputs.push_back(Output::Refused(reason)),
                    council::Event::DatabaseReplaced(database) => {
                        self.catalog.handle_database_replaced(storage, &database)?;
                    }
                    council::Event::RolledBack => {
                        let electorate = &self.council.electorate();
                        self.catalog.handle_rollback(&mut Step { storage, now, electorate })?;
                    }
                    council::Event::FloorKnown => {}
                }
            }
            let ready = (self.council.standing(), self.council.was_caught_up());
            if self.ready.as_ref() != Some(&ready) {
                changed = true;
                self.ready = Some(ready.clone());
                let (standing, caught_up) = ready;
                self.outputs.push_back(Output::Ready { standing, caught_up });
            }
            if changed {
                let electorate = &self.council.electorate();
                self.catalog.handle_roster(&mut Step { storage, now, electorate })?;
            }
            while let Some(event) = self.catalog.poll_event() {
                changed = true;
                match event {
                    catalog::Event::Completed(id, outcome) => {
                        self.outputs.push_back(Output::Completed(id, outcome));
                    }
                    catalog::Event::Written { name, dot, created_at, deleted, by } => {
                        self.outputs.push_back(Output::Written { name, dot, created_at, deleted, by });
                    }
                    catalog::Event::Conflict { name } => self.outputs.push_back(Output::Conflict { name }),
                    catalog::Event::Repaired(versions) => self.outputs.push_back(Output::Repaired(versions)),
                    catalog::Event::SeenChanged => self.council.handle_seen_grown(storage, now)?,
                    catalog::Event::Behind { from, number } => self.council.handle_behind(now, from, number),
                }
            }
            if !changed {
                break;
            }
        }
        let removals = self.council.pending_removals();
        if self.removals != removals {
            self.removals.clone_from(&removals);
            self.outputs.push_back(Output::Removals(removals));
        }
        while let Some(transmit) = self.catalog.poll_transmit() {
            self.outputs.extend(self.batches.add(now, transmit));
        }
        while let Some((to, id, request)) = self.council.poll_transmit() {
            let id = CallId::Council(id);
            let request = Request::Council(request, None);
            self.outputs.push_back(Output::Request { to, id, request, deadline: COUNCIL_DEADLINE });
        }
        Ok(())
    }
}
