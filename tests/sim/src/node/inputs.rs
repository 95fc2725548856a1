//! What an input does: which machine it is handed to, and which question is answered at once.

use std::collections::BTreeSet;

use kepler_catalog::command::CommandId;
use kepler_catalog::roster::council::Peer;
use kepler_catalog::storage::StorageError;
use kepler_chunks::replicator::departure::{Stays, Step};
use kepler_chunks::write;
use kepler_members::replica;
use kepler_members::replica::{Operator, Request, Response, Unreachable};
use kepler_members::swim::Exchange;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::wire::Message;

use super::message::{Addressed, Question, Reply};
use super::requests::Sent;
use super::room::{CHUNK_BYTES, Room};
use super::{Node, address};
use crate::membership::merge;
use crate::process::{Clocks, Input, Output, Word};

/// Anything else is a bug that a run should end with.
const SOUND: &str = "a replica sends what a replica takes";

/// Names what operators ask, beside the commands of clients.
pub(super) const OPERATOR: CommandId = CommandId(u64::MAX);
pub(super) const LEAVE: CommandId = CommandId(u64::MAX - 1);
const STAY: CommandId = CommandId(u64::MAX - 2);
const RECODE: CommandId = CommandId(u64::MAX - 3);

impl Node {
    pub(super) fn input(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        input: Input<Self>,
    ) -> Result<(), StorageError> {
        let now = clocks.now;
        match input {
            Input::Client { operation, ask } => self.client(room, clocks, operation, ask)?,
            Input::Datagram { from, bytes } => {
                self.swim.handle_datagram(now, address(from), &bytes);
            }
            Input::Request { request: Addressed { key: Some(key), .. }, .. } if key != self.key => {}
            Input::Request { from, token, request: Addressed { request, .. } } => {
                self.asked(room, now, self.seat.ids[from], token, request)?;
            }
            Input::Response { from, id, response } => {
                self.replied(room, now, self.seat.ids[from], id, response)?;
            }
            Input::Operator(word) => self.operated(room, now, word)?,
            Input::Timeout => self.timeout(room, now)?,
        }
        Ok(())
    }

    /// A peer asks.
    fn asked(
        &mut self,
        room: &mut Room,
        now: Instant,
        node: NodeId,
        token: u64,
        request: Question,
    ) -> Result<(), StorageError> {
        match request {
            // Who leaves takes nothing that it would have to hand over at once.
            Question::Store(..) | Question::Refer(..)
                if self.setup.drains && !self.departure.takes_copies() =>
            {
                let response = Reply::Stored(false);
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Push { .. } if self.setup.drains && !self.departure.takes_copies() => {
                let response = Reply::Pushed { stored: false, held: false };
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Store(chunk, dot) => {
                let response = Reply::Stored(room.take(chunk, &[dot], false).0);
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Push { chunk, .. }
                if !room.rows.has(&chunk)
                    && !self.healing.machine.admit(&chunk, CHUNK_BYTES, room.load()) =>
            {
                self.outputs.push_back(Output::Response { token, response: Reply::Full });
            }
            Question::Push { chunk, dots, recovered } => {
                let (stored, held) = room.take(chunk, &dots, recovered);
                let response =
                    if !stored && room.is_full() { Reply::Full } else { Reply::Pushed { stored, held } };
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Fetch(chunk) => {
                let unhashed =
                    Bug::SendsUnhashed.is_planted() && room.rows.has(&chunk) && room.is_named(&chunk);
                let given = unhashed || self.hash(room, now, &chunk);
                if given {
                    self.witness_sent(room, &chunk);
                }
                let response = Reply::Fetched(given);
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Pieces(chunk) => {
                let response = Reply::Pieces(self.intact(room, now, chunk));
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Refer(chunk, scheme, dot) => {
                let response = Reply::Referred(room.refer(chunk, scheme, dot));
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Adopt(piece, dots) => {
                let response = Reply::Pushed { stored: room.adopt(piece, &dots), held: true };
                self.outputs.push_back(Output::Response { token, response });
            }
            Question::Discard(abandoned) => {
                self.discard_here(room, now, abandoned);
                self.outputs.push_back(Output::Response { token, response: Reply::Discarded });
            }
            Question::Heal(bytes) => self.heal_asked(now, node, token, &bytes),
            Question::Probe => {
                self.outputs.push_back(Output::Response { token, response: Reply::Here });
            }
            Question::Ping => self.answer_ping(room, token),
            Question::Pull(copy) => self.pull(now, token, copy),
            Question::Exchange(bytes) => {
                if merge(&mut self.swim, now, Exchange::request(&bytes)).is_ok() {
                    let response = Reply::Exchanged(self.swim.exchange_payload());
                    self.outputs.push_back(Output::Response { token, response });
                }
            }
            Question::Replica(key, bytes) => {
                let request = Request::from_bytes(&bytes).expect(SOUND);
                let from = Peer { node, key };
                let input = replica::Input::Request { from, token, request };
                self.replica.handle(&mut room.db, now, input)?;
            }
        }
        Ok(())
    }

    /// A peer answered, or did not in time.
    fn replied(
        &mut self,
        room: &mut Room,
        now: Instant,
        node: NodeId,
        id: u64,
        response: Option<Reply>,
    ) -> Result<(), StorageError> {
        match self.requests.get(id) {
            Some(Sent::Replica(id)) => {
                let result = match response {
                    Some(Reply::Replica(bytes)) => Ok(Response::from_bytes(&bytes).expect(SOUND)),
                    _ => Err(Unreachable),
                };
                let input = replica::Input::Response { id, from: node, result };
                self.replica.handle(&mut room.db, now, input)?;
            }
            Some(Sent::Store(id, request, sent)) => {
                if request == write::Request::Store(None) {
                    let is_stored = matches!(response, Some(Reply::Stored(true)));
                    if is_stored {
                        self.links.entry(node).or_default().handle_small_copy(now, now.since(sent));
                    }
                    self.first_hop_ended(now, id, node, is_stored);
                }
                self.placed(room, now, id, node, request, response);
            }
            Some(Sent::Pull(copy)) => {
                self.requests.end(id);
                self.second_hop_ended(room, now, copy, response);
            }
            Some(Sent::FetchForWriter(token, copy)) => {
                self.requests.end(id);
                self.answer_pull(room, token, copy, response);
            }
            Some(Sent::Refer(key)) => {
                self.requests.end(id);
                self.referred(key, node, response);
            }
            Some(Sent::Probe(probe)) => {
                self.swim.handle_stream_probe(now, probe, response.is_some());
            }
            Some(Sent::Ping(sent)) => {
                self.requests.end(id);
                self.ping_ended(now, node, sent, response);
            }
            Some(Sent::Heal(id)) => {
                self.heal_answered(now, id, response);
            }
            Some(Sent::Search(id, peer)) => {
                self.search_answered(room, now, id, peer, response);
            }
            Some(Sent::Push(id)) => {
                self.note_room(now, node, response.as_ref());
                self.heal_pushed(room, now, id, response);
            }
            Some(Sent::Fetch(key, number)) => {
                self.requests.end(id);
                self.fetched(room, now, key, number, response);
            }
            Some(Sent::Owed(row)) => {
                self.requests.end(id);
                self.note_room(now, node, response.as_ref());
                self.owed_answered(room, now, row, response);
            }
            Some(Sent::Pieces(key)) => {
                self.requests.end(id);
                self.listed(room, now, key, node, response);
            }
            Some(Sent::Mend(action, target)) => self.mend_answered(room, now, action, target, response),
            Some(Sent::Exchange) => {
                if let Some(Reply::Exchanged(bytes)) = response {
                    // Another cluster's answer is refused by the machine: nothing to do.
                    let _ = merge(&mut self.swim, now, Exchange::answer(&bytes));
                }
            }
            Some(Sent::Discard) | None => {}
        }
        Ok(())
    }

    /// An operator says what is to be done.
    fn operated(&mut self, room: &mut Room, now: Instant, word: Word) -> Result<(), StorageError> {
        match word {
            Word::Leave if self.setup.drains => {
                let council = self.replica.council();
                let Some(roster) = council.roster().filter(|_| council.standing().is_ok()) else {
                    return Ok(());
                };
                let told = match self.departure.tell(now, false, &self.view, roster) {
                    // Whoever asks says then that it is meant.
                    Err(Stays::FewerCopies { .. }) => self.departure.tell(now, true, &self.view, roster),
                    told => told,
                };
                if told.is_ok() {
                    room.leaving = true;
                    self.swim.leave();
                }
            }
            Word::Leave => self.go_on_to_leave(),
            Word::Stay => {
                if self.departure.cancel() {
                    self.stay(room, now)?;
                }
            }
            Word::Keep(places) => {
                let input = replica::Input::Indispensable(self.ids_at(places));
                self.replica.handle(&mut room.db, now, input)?;
            }
            Word::DropClients => self.drop_slow_uploads(room, now)?,
            Word::Replug => self.heal_replugged(room, now),
            Word::Cap(cap) => self.heal_cap(room, now, cap),
            Word::Recode(goal) => {
                let word = replica::Input::Operator(RECODE, Operator::Recode(goal));
                self.replica.handle(&mut room.db, now, word)?;
            }
            Word::Forget(place) => {
                let word = Operator::Forget(self.seat.ids[place]);
                self.replica.handle(&mut room.db, now, replica::Input::Operator(OPERATOR, word))?;
            }
            Word::ForgetLost(places) => {
                let word = Operator::ForgetLost(self.ids_at(places));
                self.replica.handle(&mut room.db, now, replica::Input::Operator(OPERATOR, word))?;
            }
        }
        Ok(())
    }

    /// The nodes whose bits are set in `places`.
    fn ids_at(&self, places: u64) -> BTreeSet<NodeId> {
        let chosen = (0..self.seat.ids.len()).filter(|place| places >> place & 1 == 1);
        chosen.map(|place| self.seat.ids[place]).collect()
    }

    fn timeout(&mut self, room: &mut Room, now: Instant) -> Result<(), StorageError> {
        self.swim.handle_timeout(now);
        self.fitness_timeout(room, now)?;
        if self.replica.poll_timeout().is_some_and(|at| at <= now) {
            self.replica.handle_timeout(&mut room.db, now)?;
        }
        self.commands_timeout(room, now)?;
        self.forwards_timeout(room, now);
        self.uploads_timeout(room, now);
        self.discards_timeout(room, now);
        self.retrievals_timeout(room, now);
        self.pay(room, now)?;
        self.heal_timeout(room, now);
        Ok(())
    }

    pub(super) fn go_on_to_leave(&mut self) {
        self.departure.resume();
        self.swim.leave();
    }

    pub(super) fn is_drained(&self) -> bool {
        !self.setup.drains || self.healing.machine.is_drained()
    }

    /// Does what a node that leaves has to do now; whether that was anything.
    pub(super) fn depart(&mut self, room: &mut Room, now: Instant) -> Result<bool, StorageError> {
        let council = self.replica.council();
        let (drained, ready) = (self.is_drained(), self.setup.drains && council.standing().is_ok());
        match self.departure.look(now, drained, ready, &self.view, council.roster()) {
            None => return Ok(false),
            Some(Step::Ask) if Bug::LeavesUnshared.is_planted() => {
                self.has_left |= self.departure.answered(now, true, true) == Some(Step::End);
            }
            Some(Step::Ask) => {
                let word = replica::Input::Operator(LEAVE, Operator::Leave);
                self.replica.handle(&mut room.db, now, word)?;
            }
            Some(Step::End) => self.has_left = true,
            Some(Step::Stay(_)) => self.stay(room, now)?,
        }
        Ok(true)
    }

    /// It leaves no more.
    fn stay(&mut self, room: &mut Room, now: Instant) -> Result<(), StorageError> {
        room.leaving = false;
        self.swim.stay();
        let word = replica::Input::Operator(STAY, Operator::Stay);
        self.replica.handle(&mut room.db, now, word)
    }
}
