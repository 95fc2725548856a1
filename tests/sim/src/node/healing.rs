//! The replicator on a simulated node: carries its actions out on the simulated disk and network, a
//! step at a time, so that a crash may fall between any two. Judges each deletion as it is decided, by
//! what the node itself could know.
//!
//! | module | decides |
//! | --- | --- |
//! | [`lanes`] | when which chunk is let through by the throttle |
//! | [`act`] | what an action does |
//! | [`mend`] | how the pieces of a stripe are made and sent |
//! | [`search`] | which chunks this node has never received |
//! | [`judge`] | whether it may |

mod act;
mod judge;
mod lanes;
mod mend;
mod search;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_catalog::roster::Roster;
use kepler_chunks::full_nodes::FullNodes;
use kepler_chunks::replicator::health::Health;
use kepler_chunks::replicator::message::{Answer, Question as Asked};
use kepler_chunks::replicator::rules::GcGrace;
use kepler_chunks::replicator::{
    ActionId, ActionOutcome, Config, Input as Told, Replicator, SendOutcome, Unreachable,
};
use kepler_chunks::throttle::{Pace, Throttle};
use kepler_types::chunk::ChunkId;
use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::view::{State, View};
use kepler_types::wire::Message;
use lanes::{Cause, Lanes, Sending};
use mend::Mend;
use search::PendingSearch;

use super::Node;
use super::message::{Question, Reply};
use super::queue::Row;
use super::requests::Sent;
use super::room::{CHUNK_BYTES, Room};
use super::setup::Setup;

/// How long a push waits for its answer.
const PUSH_DEADLINE: Duration = Duration::from_secs(8);

/// From the decision to delete until the file is unlinked: what a crash may fall into.
const UNLINK_AFTER: Duration = Duration::from_millis(40);

/// When a deletion is tried again that failed.
const UNLINK_AGAIN: Duration = Duration::from_secs(5);

/// When to unlink what, and which release that ends.
type Unlink = (Instant, ChunkId, Option<(ActionId, u64)>);

/// The replicator of a process, and what it has under way.
pub struct Healing {
    pub machine: Replicator,
    config: Config,
    database: DatabaseId,
    unlinks: VecDeque<Unlink>,
    lanes: Lanes,
    full_nodes: FullNodes,
    mends: BTreeMap<ActionId, Mend>,
    search: Option<PendingSearch>,
    /// Members that died, since when, as this process saw it.
    absent: BTreeMap<NodeId, Instant>,
    view: Option<View>,
}

impl Healing {
    /// Opens what a crash left: unlinks what was marked gone, takes in files without a row.
    pub fn open(setup: &Setup, me: NodeId, room: &mut Room, database: DatabaseId, wall: u64) -> Self {
        let passed = room.witness.start(wall);
        room.rows.pass_down(passed);
        let mut unlinks = VecDeque::new();
        for chunk in room.rows.open(Instant::ZERO) {
            if !room.unlink(&chunk) {
                unlinks.push_back((Instant::ZERO + UNLINK_AGAIN, chunk, None));
            }
        }
        room.scan();
        let config = Config {
            repair_delay: setup.repair_delay,
            handoff_grace: setup.handoff_grace,
            gc_grace: GcGrace { ended: setup.gc_grace, lost: setup.lost_grace },
            inventory_interval: setup.inventory_interval,
            scrub_interval: setup.scrub_interval,
            ..Config::new(me)
        };
        let throttle = Throttle::new(Instant::ZERO, setup.cap);
        room.witness.cap(Instant::ZERO, setup.cap);
        let mut machine = Replicator::new(Instant::ZERO, config);
        machine.handle(Instant::ZERO, Told::LastSearch(room.last_search.clone()));
        if let Some(last) = room.rows.last_scrub() {
            machine.handle(Instant::ZERO, Told::LastScrub(last));
        }
        Self {
            machine,
            config,
            database,
            unlinks,
            lanes: Lanes::new(throttle),
            full_nodes: FullNodes::default(),
            mends: BTreeMap::new(),
            search: None,
            absent: BTreeMap::new(),
            view: None,
        }
    }

    /// When something is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let unlinks = self.unlinks.iter().map(|(at, ..)| *at).min();
        [self.lanes.poll_timeout(), self.machine.poll_timeout(), unlinks].into_iter().flatten().min()
    }

    /// Who was taken off the roster has given up its place, however soon it returns.
    pub fn forget_removed(&mut self, roster: &Roster) {
        self.absent.retain(|id, _| roster.members.contains_key(id));
    }

    /// What healing waits for, for whoever looks into a failure.
    pub fn why(&self) -> Health {
        self.machine.health(Instant::ZERO)
    }
}

impl Node {
    /// Membership has another view.
    pub(super) fn heal_view(&mut self, room: &mut Room, now: Instant, view: View) {
        let healing = &mut self.healing;
        for member in view.members() {
            let before = healing.view.as_ref();
            let was_on = before.is_some_and(|old| old.ring().contains(&member.id));
            let was_dead =
                before.and_then(|old| old.member(&member.id)).is_some_and(|m| m.state == State::Dead);
            if member.state.is_on_ring() && !was_on {
                healing.full_nodes.handle_returned(&member.id);
            }
            match member.state {
                State::Alive | State::Suspect | State::Leaving | State::Left => {
                    healing.absent.remove(&member.id);
                }
                State::Dead | State::Joining if was_on => drop(healing.absent.insert(member.id, now)),
                State::Dead | State::Joining => {}
            }
            if member.state == State::Dead && !was_dead && healing.absent.contains_key(&member.id) {
                room.witness.deaths.insert(member.id, room.witness.uptime);
            }
        }
        healing.view = Some(view.clone());
        healing.machine.handle(now, Told::View(std::sync::Arc::new(view)));
    }

    /// A peer's replicator asks.
    pub(super) fn heal_asked(&mut self, now: Instant, from: NodeId, token: u64, bytes: &[u8]) {
        if let Ok(question) = Asked::from_bytes(bytes) {
            self.healing.machine.handle(now, Told::Question { from, token, question });
        }
    }

    /// A peer's replicator answered.
    pub(super) fn heal_answered(&mut self, now: Instant, id: ActionId, reply: Option<Reply>) {
        let result = match reply {
            Some(Reply::Heal(bytes)) => Answer::from_bytes(&bytes).map_err(|_| Unreachable),
            _ => Err(Unreachable),
        };
        self.healing.machine.handle(now, Told::Answer { id, result });
    }

    /// Whether a copy may go to `to`, which may be full. Unlike on a real node, its references wait with it.
    pub(super) fn admits_copy(&mut self, now: Instant, to: NodeId) -> bool {
        self.healing.full_nodes.admit(now, &to, CHUNK_BYTES)
    }

    /// Learns from the answer to a pushed copy whether `node` has room.
    pub(super) fn note_room(&mut self, now: Instant, node: NodeId, reply: Option<&Reply>) {
        match reply {
            Some(Reply::Full) => self.healing.full_nodes.handle_refused(now, node, CHUNK_BYTES),
            Some(Reply::Pushed { stored: true, .. }) => {
                self.healing.full_nodes.handle_stored(&node, CHUNK_BYTES)
            }
            _ => {}
        }
    }

    /// A pushed chunk was taken, or not.
    pub(super) fn heal_pushed(&mut self, room: &mut Room, now: Instant, id: ActionId, reply: Option<Reply>) {
        let sent = match reply {
            Some(Reply::Pushed { stored: true, held }) => {
                room.witness.pushed += u64::from(!held);
                SendOutcome::Stored(if held { 0 } else { CHUNK_BYTES })
            }
            Some(Reply::Full) => SendOutcome::NoRoom,
            _ => SendOutcome::Failed,
        };
        self.healing.machine.handle(now, Told::Done { id, done: ActionOutcome::Sent(sent) });
    }

    /// A chunk that is fetched was found, or not.
    pub(super) fn heal_fetched(
        &mut self,
        room: &mut Room,
        now: Instant,
        id: ActionId,
        chunk: ChunkId,
        found: bool,
    ) {
        let done = if found && room.take(chunk, &[], false).0 {
            ActionOutcome::Fetched(Some(CHUNK_BYTES))
        } else {
            let seen = self.replica.catalog().seen();
            ActionOutcome::not_fetched(room.rows.need(&|dot| room.worth(seen, dot), &chunk))
        };
        self.healing.machine.handle(now, Told::Done { id, done });
    }

    pub(super) fn heal_timeout(&mut self, room: &mut Room, now: Instant) {
        let (due, later) =
            std::mem::take(&mut self.healing.unlinks).into_iter().partition(|(at, ..)| *at <= now);
        self.healing.unlinks = later;
        let due: VecDeque<Unlink> = due;
        for (_, chunk, done) in due {
            if !room.unlink(&chunk) {
                self.healing.unlinks.push_back((now + UNLINK_AGAIN, chunk, None));
            }
            if let Some((id, bytes)) = done {
                self.healing.machine.handle(now, Told::Done { id, done: ActionOutcome::Released(Ok(bytes)) });
            }
        }
        self.let_through(room, now);
        if self.healing.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.healing.machine.handle_timeout(now);
        }
    }

    /// Sends what the throttle lets through, in order.
    fn let_through(&mut self, room: &mut Room, now: Instant) {
        let me = self.seat.id;
        self.healing.lanes.let_tenth_through(now);
        while let Some(Sending { cause, chunk, to }) =
            self.healing.lanes.next(now, |bytes| room.witness.sends(now, bytes, me))
        {
            match cause {
                Cause::Repair(id) => self.send(room, now, id, chunk, to),
                Cause::Mend(id, target) => self.send_piece(room, now, id, target),
                Cause::Owed => self.send_owed(room, now, (to, chunk)),
            }
        }
    }

    /// A copy that is owed waits for the throttle.
    pub(super) fn heal_owed(&mut self, now: Instant, (to, chunk): Row) {
        self.healing.lanes.wait(now, Pace::Full, Sending { cause: Cause::Owed, chunk, to });
    }

    /// The chunk disk is back.
    pub(super) fn heal_replugged(&mut self, room: &mut Room, now: Instant) {
        room.scan();
        self.healing.machine.handle(now, Told::DiskChanged);
    }

    /// An operator changes the cap.
    pub(super) fn heal_cap(&mut self, room: &mut Room, now: Instant, cap: u64) {
        self.healing.lanes.set_cap(now, cap);
        room.witness.cap(now, cap);
    }

    /// Hashes a copy before it is relied on: one that is rotten or gone is set aside and fetched anew. Whether there
    /// is a good one.
    pub(super) fn hash(&mut self, room: &mut Room, now: Instant, chunk: &ChunkId) -> bool {
        if room.set_aside(chunk) {
            self.healing.machine.handle(now, Told::Lost(*chunk));
        } else if room.is_unreadable(chunk) && room.rows.set_unreadable(chunk, true) {
            self.healing.machine.handle(now, Told::Unreadable(*chunk));
        }
        room.rows.has(chunk) && room.is_whole(chunk)
    }

    fn send(&mut self, room: &mut Room, now: Instant, id: ActionId, chunk: ChunkId, to: NodeId) {
        if !Bug::SendsUnhashed.is_planted() {
            self.hash(room, now, &chunk);
        }
        let unreadable = room.is_unreadable(&chunk);
        let Some(row) = room.rows.row(&chunk).filter(|row| row.is_here() && !unreadable) else {
            let came = if unreadable { SendOutcome::Failed } else { SendOutcome::NotHere };
            self.healing.machine.handle(now, Told::Done { id, done: ActionOutcome::Sent(came) });
            return;
        };
        let question =
            Question::Push { chunk, dots: row.dots.iter().copied().collect(), recovered: row.recovered };
        self.witness_sent(room, &chunk);
        self.request(to, question, now + PUSH_DEADLINE, Sent::Push(id));
    }
}
