//! Delivering what uploads still owe: rows of the queue are re-aimed as the roster changes, gathered
//! where this node lacks the chunk, and delivered at least once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_catalog::command::Command;
use kepler_catalog::storage::{Storage as _, StorageError};
use kepler_chunks::hint::{Aim, Aims};
use kepler_chunks::upload::OwedCopy;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::Node;
use super::commands::Issued;
use super::message::{Question, Reply};
use super::queue::Row;
use super::requests::Sent;
use super::retrievals::Need;
use super::room::Room;

/// How often the queue is looked at.
const LOOK: Duration = Duration::from_millis(500);

/// Rows of one target that are delivered at a time.
const IN_FLIGHT: usize = 4;

/// Versions published in one round.
const SETTLE_BATCH: usize = 256;

/// How long a row rests that could not be delivered.
const REST: Duration = Duration::from_secs(4);

const PUSH_DEADLINE: Duration = Duration::from_secs(8);

/// What this process is about to deliver.
#[derive(Debug, Default)]
pub struct Delivery {
    /// When to look at the queue; never before anything is owed or a `fast` version waits for its copies.
    pub next: Option<Instant>,
    aims: Aims,
    /// With the dots that are handed over.
    under_way: BTreeMap<Row, BTreeSet<Dot>>,
    rests: BTreeMap<Row, Instant>,
    /// What was got elsewhere, hashed on the way, and waits to be sent on.
    gathered: BTreeSet<Row>,
}

impl Delivery {
    /// A process begins: what is on disk is owed still.
    pub fn new(now: Instant) -> Self {
        Self { next: Some(now), ..Self::default() }
    }
}

impl Node {
    /// Queues copies that a write owes.
    pub(super) fn owe(&mut self, room: &mut Room, now: Instant, owed: Vec<OwedCopy>) {
        for OwedCopy { chunk, target, dot } in owed {
            room.queue.owe((target, chunk), [dot]);
        }
        self.delivery.next.get_or_insert(now);
    }

    /// Looks at the queue, if that is due.
    pub(super) fn pay(&mut self, room: &mut Room, now: Instant) -> Result<(), StorageError> {
        if self.delivery.next.is_none_or(|at| at > now) {
            return Ok(());
        }
        if let Some(roster) = self.replica.council().roster() {
            self.delivery.aims.follow(roster, &self.view);
        }
        for (row, dots) in room.queue.0.clone() {
            self.pay_row(room, now, row, dots);
        }
        let waiting = room.db.unpublished(None, usize::MAX)?;
        self.delivery.next = (room.queue.len() > 0 || !waiting.is_empty()).then_some(now + LOOK);
        let Some(most_owed) = self.delivery.aims.most_owed() else { return Ok(()) };
        let dots = waiting.into_iter().map(|survivor| survivor.version.dot);
        let settled =
            dots.filter(|dot| room.queue.most_owed(dot) <= most_owed && !self.commands.is_settling(dot));
        for dot in settled.take(SETTLE_BATCH).collect::<Vec<Dot>>() {
            self.command(room, now, Command::Settle { dot }, Issued::Settle { dot })?;
        }
        Ok(())
    }

    fn pay_row(&mut self, room: &mut Room, now: Instant, row: Row, dots: BTreeSet<Dot>) {
        let (target, chunk) = row;
        let rests = self.delivery.rests.get(&row).is_some_and(|until| now < *until);
        if rests || self.delivery.under_way.contains_key(&row) {
            return;
        }
        // What was superseded meanwhile is owed no more.
        let ended = |dot: &&Dot| room.worth(self.replica.catalog().seen(), dot).has_ended();
        let ended: BTreeSet<Dot> = dots.iter().filter(ended).copied().collect();
        let dots: BTreeSet<Dot> = dots.difference(&ended).copied().collect();
        room.queue.paid(&row, &ended);
        if dots.is_empty() {
            return;
        }
        if let Aim::Instead(owners) = self.delivery.aims.aim(target, chunk.key()) {
            room.queue.paid(&row, &dots);
            for owner in owners {
                room.queue.owe((owner, chunk), dots.iter().copied());
            }
            return;
        }
        let here = target == self.seat.id;
        let busy = self.delivery.under_way.keys().filter(|(to, _)| *to == target).count();
        let reachable = self.view.member(&target).is_some_and(|member| member.state.is_reachable());
        if busy >= IN_FLIGHT || !here && !reachable {
            return;
        }
        if !self.admits_copy(now, target) {
            self.delivery.rests.insert(row, now + REST);
            return;
        }
        let held = room.rows.has(&chunk) && room.is_whole(&chunk);
        self.delivery.under_way.insert(row, dots.clone());
        if here && held {
            let dots: Vec<Dot> = dots.into_iter().collect();
            let taken = room.take(chunk, &dots, false).0;
            self.owed_done(room, now, row, taken);
        } else if held {
            self.heal_owed(now, row);
        } else {
            self.retrieve(room, now, chunk, Vec::new(), Need::Owed(row));
        }
    }

    /// A chunk that is owed was found on other nodes, or not.
    pub(super) fn gathered(&mut self, room: &mut Room, now: Instant, row: Row, found: bool) {
        let (target, chunk) = row;
        if found && target != self.seat.id {
            self.delivery.gathered.insert(row);
            return self.heal_owed(now, row);
        }
        let dots: Vec<Dot> = self.delivery.under_way.get(&row).into_iter().flatten().copied().collect();
        let taken = found && room.take(chunk, &dots, false).0;
        self.owed_done(room, now, row, taken);
    }

    /// The throttle let a chunk through that is owed.
    pub(super) fn send_owed(&mut self, room: &mut Room, now: Instant, row: Row) {
        let (target, chunk) = row;
        if !self.delivery.gathered.remove(&row) {
            // It may have rotted or gone while it waited.
            if !self.hash(room, now, &chunk) {
                self.owed_done(room, now, row, false);
                return;
            }
            self.witness_sent(room, &chunk);
        }
        let dots = self.delivery.under_way.get(&row).into_iter().flatten().copied().collect();
        let question = Question::Push { chunk, dots, recovered: false };
        self.request(target, question, now + PUSH_DEADLINE, Sent::Owed(row));
    }

    /// The target answered, or did not.
    pub(super) fn owed_answered(&mut self, room: &mut Room, now: Instant, row: Row, reply: Option<Reply>) {
        let taken = matches!(reply, Some(Reply::Pushed { stored: true, .. }));
        room.witness.delivered += u64::from(taken && self.delivery.under_way.contains_key(&row));
        self.owed_done(room, now, row, taken);
    }

    fn owed_done(&mut self, room: &mut Room, now: Instant, row: Row, taken: bool) {
        let Some(dots) = self.delivery.under_way.remove(&row) else { return };
        if taken {
            room.queue.paid(&row, &dots);
            self.delivery.rests.remove(&row);
        } else {
            self.delivery.rests.insert(row, now + REST);
        }
    }
}
