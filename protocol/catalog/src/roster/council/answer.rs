//! Handles incoming roster requests, including those to the Paxos acceptor, and the responses to this node's requests.

use std::time::Duration;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;

use super::held::{ACCEPTOR, CurrentRoster};
use super::propose::REPEAT_WITHIN;
use super::requests::{Kind, PendingRequest};
use super::{Council, Event, Peer};
use crate::roster::message::{Answer, Mark, Question, RING_VERSION, Request, Response};
use crate::roster::paxos::{Acceptor, Ballot};
use crate::roster::{Change, DecidedRoster, Entry, Phase, Reason, Roster};
use crate::seen::Seen;
use crate::storage::{Result, Storage};

impl Council {
    pub(super) fn response(&self, answer: Answer) -> Response {
        let roster = self.roster();
        Response {
            number: self.number().unwrap_or(0),
            constants: roster.map(|r| r.constants),
            members: roster.map_or(0, |r| u32::try_from(r.members.len()).unwrap_or(u32::MAX)),
            database: self.database,
            mark: self.mark,
            answer,
        }
    }

    pub(super) fn answer(
        &mut self,
        storage: &mut dyn Storage,
        from: Peer,
        request: Request,
    ) -> Result<Answer> {
        let own = self.constants().map(|c| c.cluster);
        if let (Some(own), Some(theirs)) = (own, request.cluster)
            && own != theirs
        {
            return Ok(match request.question {
                Question::Hello { nonce } => Answer::Hello { nonce, remembered: None, is_unproved: None },
                _ => Answer::refused(format!("this node belongs to cluster {own}, not to {theirs}")),
            });
        }
        let mark = Mark { database: request.database, count: request.mark };
        self.record_contact(storage, from.node, Some(from.key), request.number, mark)?;
        match request.question {
            Question::Hello { nonce } => Ok(Answer::Hello {
                nonce,
                remembered: self.mark_of(&from.node),
                is_unproved: (!self.proof.proved).then_some(true),
            }),
            Question::Join { entry, replication_factor, ring_version } => {
                Ok(self.answer_join(from, entry, replication_factor, ring_version))
            }
            Question::Learn => Ok(match &self.held {
                Some(held) if held.phase() > Phase::from_wire(request.number) => learned(held),
                _ => Answer::later("this node has no newer roster"),
            }),
            Question::Adopt { decided, floor } => self.answer_adopt(storage, from, decided, floor),
            Question::Prepare { base, ballot, change } => {
                if let Some(answer) = self.check_ballot(from, base, ballot, request.database) {
                    return Ok(answer);
                }
                // Paxos must be able to complete an accepted value, so only a first value is judged.
                if self.acceptor.accepted.is_none()
                    && let Err(why) = self.judge(&change)
                {
                    return Ok(Answer::refused(why));
                }
                self.prepare(storage, ballot)
            }
            Question::Accept { base, ballot, change, fresh } => {
                if let Some(answer) = self.check_ballot(from, base, ballot, request.database) {
                    return Ok(answer);
                }
                if fresh && let Err(why) = self.judge(&change) {
                    return Ok(Answer::refused(why));
                }
                self.accept(storage, ballot, change)
            }
        }
    }

    pub(super) fn judge(&self, change: &Change) -> Result<(), String> {
        match &self.held {
            Some(held) => self.presence.judge(self.now, held.roster(), change),
            None => Err("this node is not admitted itself".into()),
        }
    }

    fn answer_join(&mut self, from: Peer, entry: Entry, replication_factor: u8, ring_version: u32) -> Answer {
        let Some(held) = &self.held else {
            return Answer::later("this node is not admitted itself");
        };
        let constants = held.roster().constants;
        if entry.key != from.key {
            return Answer::refused("a node can join only with its own identity key");
        }
        if ring_version != RING_VERSION {
            return Answer::refused(format!(
                "its ring version is {ring_version}, the cluster's {RING_VERSION}"
            ));
        }
        if replication_factor != constants.replication_factor {
            let factor = constants.replication_factor;
            return Answer::refused(format!(
                "its REPLICATION_FACTOR is {replication_factor}, the cluster's is {factor}: set it to {factor}"
            ));
        }
        if held.roster().members.get(&from.node) == Some(&entry) {
            return learned(held);
        }
        if let Err(why) = self.standing() {
            return Answer::later(why);
        }
        let change = Change::member(from.node, Some(entry), Reason::Admitted);
        if let Err(why) = self.judge(&change) {
            return Answer::refused(why);
        }
        self.queue_change(change, Duration::ZERO, REPEAT_WITHIN);
        Answer::later(self.floor_advice().unwrap_or_else(|| "the members are voting on it".to_owned()))
    }

    fn answer_adopt(
        &mut self,
        storage: &mut dyn Storage,
        from: Peer,
        decided: DecidedRoster,
        floor: Option<Seen>,
    ) -> Result<Answer> {
        let previous = decided.previous();
        let names = |roster: &Roster| roster.members.get(&from.node).is_some_and(|e| e.key == from.key);
        if !names(&decided.roster) && !names(&previous) {
            return Ok(Answer::refused("only members may forward a roster"));
        }
        let number = decided.roster.number;
        let phase = Phase { number, floor: floor.is_some() };
        self.adopt_if_newer(storage, decided, floor)?;
        let confirmation = self.own_confirmation(number);
        if self.held.as_ref().is_some_and(|held| held.number() == number) {
            self.news.confirmed(from.node, phase);
        }
        if confirmation.is_some() {
            self.news.given.insert(from.node);
        }
        let silent = self.silent_members(&previous);
        Ok(Answer::Adopted { confirmation, silent })
    }

    /// The members of `roster` that this node has given up, because they are silent or lost their databases.
    pub(super) fn silent_members(&self, roster: &Roster) -> Vec<NodeId> {
        let silent = |(id, entry): &(&NodeId, &Entry)| self.presence.is_given_up(self.now, id, entry);
        roster.members.iter().filter(silent).map(|(id, _)| *id).collect()
    }

    /// Adopts a decided roster if it is newer and of this cluster. For the current roster, takes only the floor.
    pub(super) fn adopt_if_newer(
        &mut self,
        storage: &mut dyn Storage,
        decided: DecidedRoster,
        floor: Option<Seen>,
    ) -> Result<()> {
        let Some(held) = &mut self.held else {
            // A node without a cluster adopts only a roster that admits it.
            let admits = self.is_bound(&decided.roster);
            return if admits { self.adopt(storage, decided, floor) } else { Ok(()) };
        };
        if held.roster().constants != decided.roster.constants || held.number() > decided.roster.number {
            return Ok(());
        }
        if held.number() < decided.roster.number {
            return self.adopt(storage, decided, floor);
        }
        if let Some(floor) = floor
            && held.decided == decided
        {
            held.floor.set_known(self.now, floor);
        }
        Ok(())
    }

    /// The refusal of a Paxos request, if any. Proposer and acceptor must both be members that hold roster `base`, and
    /// this node must have reached its floor.
    fn check_ballot(
        &mut self,
        from: Peer,
        base: u64,
        ballot: Ballot,
        database: DatabaseId,
    ) -> Option<Answer> {
        let Some(held) = &self.held else { return Some(Answer::refused("this node is not a member")) };
        let entry = held.roster().members.get(&from.node);
        if base != held.number() {
            return Some(Answer::later(format!("this node holds roster {}", held.number())));
        }
        if ballot.node != from.node || entry.is_none_or(|e| e.key != from.key || e.database != database) {
            return Some(Answer::refused("only members of the roster may propose the next one"));
        }
        if !self.may_vote() {
            let why = self.standing().err().unwrap_or_else(|| "the floor is not reached".into());
            return Some(Answer::later(why));
        }
        self.begin_base(base);
        None
    }

    pub(super) fn begin_base(&mut self, base: u64) {
        if self.acceptor.base != base {
            self.acceptor = Acceptor::new(base);
        }
    }

    pub(super) fn prepare(&mut self, storage: &mut dyn Storage, ballot: Ballot) -> Result<Answer> {
        let promised = self.acceptor.prepare(ballot);
        self.vote(storage, promised.map(|accepted| Answer::Promise { ballot, accepted }))
    }

    pub(super) fn accept(
        &mut self,
        storage: &mut dyn Storage,
        ballot: Ballot,
        change: Change,
    ) -> Result<Answer> {
        let accepted = self.acceptor.accept(ballot, change);
        self.vote(storage, accepted.map(|()| Answer::Accepted { ballot }))
    }

    /// Stores the acceptor's state before its promise or acceptance is sent. A rejected ballot gets `Outbid`.
    fn vote(&mut self, storage: &mut dyn Storage, vote: Result<Answer, Ballot>) -> Result<Answer> {
        debug_assert!(self.roster().is_some_and(|it| it.number == self.acceptor.base), "the base is current");
        if vote.is_ok() && !Bug::ForgetPromises.is_planted() {
            let acceptor = self.acceptor.clone();
            self.put(storage, ACCEPTOR, &acceptor)?;
        }
        Ok(vote.unwrap_or_else(|ballot| Answer::Outbid { ballot }))
    }
}

// Responses from other councils.
impl Council {
    /// Records a member's liveness, mark and phase. Without `key`, the sender's key is taken from gossip. A sender with
    /// another key than the roster's does not count as that member.
    pub(super) fn record_contact(
        &mut self,
        storage: &mut dyn Storage,
        from: NodeId,
        key: Option<[u8; 32]>,
        number: u64,
        mark: Mark,
    ) -> Result<()> {
        if from == self.config.node {
            return Ok(());
        }
        self.note_phase(from, number);
        let Some(held) = &self.held else { return Ok(()) };
        let lists = [held.roster(), &held.floor.previous];
        let key = key.or_else(|| self.presence.key(&from));
        let same_key = |entry: &&Entry| key.is_none_or(|key| key == entry.key);
        let mut entries = lists.into_iter().filter_map(|r| r.members.get(&from)).filter(same_key).peekable();
        if entries.peek().is_none() {
            return Ok(());
        }
        let bound = entries.any(|entry| entry.database == mark.database);
        self.presence.handle_heard(self.now, from, mark.database, bound);
        let newer = match self.remembered.get(&from) {
            Some(known) if known.database == mark.database => mark.count > known.count,
            Some(_) => held.roster().binds(&from, mark.database),
            None => true,
        };
        if bound && newer {
            self.remembered.insert(self.now, from, mark, held.roster().members.len());
            self.remembered_writes += self.remembered.store_if_due(storage, self.now)?;
        }
        Ok(())
    }

    /// Records that `from` has a later phase, if it does.
    pub(super) fn note_phase(&mut self, from: NodeId, number: u64) {
        let theirs = Phase::from_wire(number);
        if self.held.as_ref().is_some_and(|held| held.phase() < theirs) && from != self.config.node {
            self.news.note_ahead(from, theirs);
        }
    }

    pub(super) fn apply_response(
        &mut self,
        storage: &mut dyn Storage,
        request: &PendingRequest,
        response: Response,
    ) -> Result<()> {
        let from = request.to;
        if let (Some(own), Some(theirs)) = (self.constants(), response.constants)
            && own.cluster != theirs.cluster
        {
            return self.handle_foreign_cluster(storage, theirs, response.members);
        }
        let mark = Mark { database: response.database, count: response.mark };
        self.record_contact(storage, from, None, response.number, mark)?;
        let phase = Phase::from_wire(response.number);
        let held = self.held.as_ref();
        let member = held.is_some_and(|held| held.roster().binds(&from, response.database));
        if held.is_some_and(|h| phase.number <= h.number()) && phase.number > 0 && member {
            self.contact.answered(from, request.sent);
        }
        match (request.kind, response.answer) {
            (Kind::Hello, Answer::Hello { nonce, remembered, is_unproved }) if nonce == self.proof.nonce => {
                // A sole member that has forced the sender out must keep its id, or no member is left to admit either.
                let is_removed = held.is_some_and(|held| {
                    phase.number <= held.number() && !held.roster().members.contains_key(&from)
                });
                if !is_removed && remembered.is_some_and(|mark| self.is_behind(mark)) {
                    return self.replace_older_copy(storage);
                }
                self.proof.agree(from, response.database, is_unproved != Some(true));
            }
            (Kind::Join | Kind::Learn, Answer::Learned { decided, floor }) => {
                self.news.ahead.remove(&from);
                self.adopt_if_newer(storage, decided, floor)?;
            }
            (Kind::Learn, _) => _ = self.news.ahead.remove(&from),
            (Kind::Join, Answer::Refused { why }) => {
                if self.refused.as_ref() != Some(&why) {
                    self.events.push_back(Event::Refused(why.clone()));
                }
                self.refused = Some(why);
            }
            (Kind::Join, Answer::Later { why }) => {
                self.refused = None;
                self.postponed = Some(why);
            }
            (Kind::Adopt(sent), Answer::Adopted { confirmation, silent }) => {
                let Some(held) = self.held.as_mut().filter(|held| held.number() == sent.number) else {
                    return Ok(());
                };
                self.news.confirmed(from, phase.min(sent));
                if let Some(seen) = confirmation
                    && held.floor.previous.binds(&from, response.database)
                    && phase.number == held.number()
                {
                    held.floor.confirm(from, seen, silent);
                }
            }
            (Kind::Prepare(ballot), Answer::Promise { ballot: promised, accepted })
                if ballot == promised && member =>
            {
                self.step_proposer(storage, ballot, |p| p.handle_promise(from, accepted))?;
            }
            (Kind::Accept(ballot), Answer::Accepted { ballot: accepted }) if ballot == accepted && member => {
                self.step_proposer(storage, ballot, |p| p.handle_accepted(from))?;
            }
            (Kind::Prepare(ballot) | Kind::Accept(ballot), Answer::Outbid { ballot: higher }) => {
                self.proposing.highest = self.proposing.highest.max(higher.counter);
                if self.proposing.attempt.as_ref().is_some_and(|attempt| attempt.ballot == ballot) {
                    self.back_off();
                }
            }
            (Kind::Prepare(_) | Kind::Accept(_), _) => self.handle_failure(request),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn handle_failure(&mut self, request: &PendingRequest) {
        let (Kind::Prepare(ballot) | Kind::Accept(ballot)) = request.kind else { return };
        if let Some(attempt) = &mut self.proposing.attempt
            && attempt.ballot == ballot
            && attempt.accepting == matches!(request.kind, Kind::Accept(_))
            && attempt.handle_loss(request.to)
        {
            self.back_off();
        }
    }
}

/// The current roster, with its floor if known.
fn learned(held: &CurrentRoster) -> Answer {
    Answer::Learned { decided: held.decided.clone(), floor: held.floor.known.clone() }
}
