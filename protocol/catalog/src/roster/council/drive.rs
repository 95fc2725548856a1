//! The council's work after each input: proving the database, adopting a roster, reaching its floor, and rejoining.

use std::time::Duration;

use kepler_types::identity::DatabaseId;

use super::held::{
    ACCEPTOR, CAUGHT_UP, CONFIRMATION, CaughtUp, Confirmation, CurrentRoster, DATABASE, DECIDED, FLOOR,
    JOINING, KnownFloor,
};
use super::propose::MAX_WANTED;
use super::{Bootstrap, Council, Event};
use crate::roster::paxos::Acceptor;
use crate::roster::{Change, Constants, DecidedRoster, Reason, Roster};
use crate::seen::Seen;
use crate::storage::{Result, Storage};

/// The minimum time between comparisons of the seen dots with the floor.
const COVER_INTERVAL: Duration = Duration::from_millis(50);
/// The polling interval while the council has unfinished work.
const BUSY: Duration = Duration::from_millis(50);

impl Council {
    /// Makes all progress that the current state allows, and sets the next timer.
    pub(super) fn drive(&mut self, storage: &mut dyn Storage) -> Result<()> {
        for request in self.pending.expire(self.now) {
            self.handle_failure(&request);
        }
        self.expire_proposals();
        // Each round adopts a roster or learns a floor, or is the last.
        for _ in 0..MAX_WANTED {
            let before = self.number();
            self.advance_floor(storage)?;
            self.rejoin(storage)?;
            self.propose(storage)?;
            if self.number() == before {
                break;
            }
        }
        self.dispatch();
        self.wake = self.now + self.poll_interval();
        if let Some(until) = self.held.as_ref().and_then(|held| self.heard_until(held))
            && until > self.now
        {
            self.wake = self.wake.min(until);
        }
        self.remembered_writes += self.remembered.store_if_due(storage, self.now)?;
        self.mark_step = self.present_mark_step();
        self.commit_mark(storage)
    }

    /// The time between two `Hello` requests to a responsive member.
    pub(super) fn ping_interval(&self) -> Duration {
        (self.config.forget_after / 8).clamp(Duration::from_millis(100), Duration::from_secs(30))
    }

    fn poll_interval(&self) -> Duration {
        let settled = self.standing().is_ok()
            && self.is_caught_up()
            && self.proposing.is_idle()
            && self.news.ahead.is_empty()
            && !self.is_spreading_roster();
        if settled { (self.ping_interval() / 2).min(Duration::from_secs(5)) } else { BUSY }
    }

    /// Adopts a decided roster. The same transaction ends voting under the previous roster, and records the seen dots
    /// as this node's confirmation.
    pub(super) fn adopt(
        &mut self,
        storage: &mut dyn Storage,
        decided: DecidedRoster,
        floor: Option<Seen>,
    ) -> Result<()> {
        let is_superseded = self.is_superseded_in(&decided.roster);
        let before = self.held.take();
        debug_assert!(before.iter().all(|old| old.number() <= decided.roster.number), "no roster is undone");
        let held = CurrentRoster::new(decided, before);
        self.confirmation = None;
        self.erase(storage, &[ACCEPTOR, FLOOR, CONFIRMATION])?;
        self.put(storage, DECIDED, &held.decided)?;
        if self.is_joining && held.binds(&self.config.node, self.database) {
            self.is_joining = false;
            self.erase(storage, &[JOINING])?;
        }
        // A confirmation belongs to the database, even if the node's key has changed.
        if held.floor.previous.binds(&self.config.node, self.database) {
            let confirmation =
                Confirmation { number: held.number(), database: self.database, seen: storage.seen()? };
            self.put(storage, CONFIRMATION, &confirmation)?;
            self.confirmation = Some(confirmation);
        }
        self.acceptor = Acceptor::new(held.number());
        let held = self.held.insert(held);
        if let Some(floor) = floor {
            held.floor.set_known(self.now, floor);
        }
        self.presence.retain(|id, database| held.binds(id, database));
        // A newly bound member counts as heard from, so that no other node takes over its id at once.
        let decided = &held.decided;
        if let Some(entry) = decided.roster.members.get(&decided.changed) {
            self.presence.handle_heard(self.now, decided.changed, entry.database, true);
        }
        self.contact.retain(|id| held.knows(id));
        self.remembered.retain(storage, |id| held.knows(id))?;
        let phase = held.phase();
        self.events.push_back(Event::Adopted(held.roster().clone()));
        // A redundancy that was granted must not be proposed again over a later operator's choice.
        self.proposing.forget_granted(held.roster());
        // Pending changes are proposed again on top of the new roster.
        (self.proposing.attempt, self.proposing.lost, self.proposing.rests_until) = (None, 0, self.now);
        self.news.adopted(self.now, phase);
        self.pending.asked.clear();
        self.next_cover = self.now;
        self.refused = None;
        self.postponed = None;
        if is_superseded { self.replace_older_copy(storage) } else { Ok(()) }
    }

    /// Whether the later roster `next` binds a successor of this database, as after a second restore of one snapshot.
    fn is_superseded_in(&self, next: &Roster) -> bool {
        let entry = next.members.get(&self.config.node).filter(|entry| entry.key == self.config.key);
        self.roster().is_some_and(|roster| self.is_bound(roster))
            && entry.is_some_and(|entry| entry.database != self.database)
    }

    /// Gives the database a new id, and discards the promises, confirmations and removals of the old one.
    pub(super) fn replace_database(&mut self, storage: &mut dyn Storage) -> Result<()> {
        // A snapshot with memory repeats the generator's numbers, but not the exact time of an event.
        self.rng.seed(self.rng.get_seed() ^ self.now.as_micros());
        self.database = DatabaseId(self.rng.u128(..).to_be_bytes());
        self.drawn_here = true;
        self.is_joining = true;
        self.proof.proved = false;
        self.confirmation = None;
        self.caught_up = None;
        self.acceptor = Acceptor::default();
        self.proposing.attempt = None;
        let removals = self.removals.keys().copied().collect();
        self.end_removals(storage, &removals)?;
        let database = self.database;
        self.put(storage, DATABASE, &database)?;
        self.put(storage, JOINING, &true)?;
        self.erase(storage, &[ACCEPTOR, CONFIRMATION, CAUGHT_UP])?;
        self.events.push_back(Event::DatabaseReplaced(database));
        Ok(())
    }

    /// Advances the proof of the database, the collection of the floor, and catching up with it.
    fn advance_floor(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.prove();
        self.review_removals(storage)?;
        let Some(held) = &self.held else { return Ok(()) };
        if held.floor.known.is_some() && self.is_caught_up() {
            return Ok(());
        }
        let own = self.own_confirmation(held.number());
        let silent = self.silent_members(&held.floor.previous);
        let Some(held) = &mut self.held else { return Ok(()) };
        if let Some(own) = own {
            held.floor.confirm(self.config.node, own, silent);
        }
        held.floor.conclude(self.now);
        if let Some(seen) = &held.floor.known
            && !held.floor_kept
        {
            held.floor_kept = true;
            let known = KnownFloor { number: held.number(), seen: seen.clone() };
            let phase = held.phase();
            self.news.reached(phase);
            self.events.push_back(Event::FloorKnown);
            self.put(storage, FLOOR, &known)?;
        }
        self.check_caught_up(storage)
    }

    /// This node's confirmation of roster `number`. It is withheld until the database is proved to be the latest.
    pub(super) fn own_confirmation(&self, number: u64) -> Option<Seen> {
        let own = self.confirmation.as_ref().filter(|_| self.proof.proved)?;
        (own.number == number && own.database == self.database).then(|| own.seen.clone())
    }

    fn check_caught_up(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let Some(held) = &self.held else { return Ok(()) };
        // Reaching the floor proves nothing if the roster binds another database: an older copy of that one has seen it
        // too.
        if self.next_cover > self.now || held.floor.known.is_none() || !self.is_bound(held.roster()) {
            return Ok(());
        }
        self.next_cover = self.now + COVER_INTERVAL;
        let Some(held) = &mut self.held else { return Ok(()) };
        if held.floor.is_covered_by(&storage.seen()?) {
            let caught_up = CaughtUp { number: held.number(), database: self.database };
            self.caught_up = Some(caught_up);
            self.put(storage, CAUGHT_UP, &caught_up)?;
        }
        Ok(())
    }

    /// Gives a removed node a new database id, so that it joins again, once the floor no longer needs its confirmation.
    /// A sole member that lost its identity key readmits itself, since it has no peer to ask.
    fn rejoin(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let Some(held) = &self.held else { return Ok(()) };
        let own = held.roster().members.get(&self.config.node).filter(|_| held.roster().members.len() == 1);
        if own.is_some_and(|own| own.database == self.database && own.key != self.config.key) {
            let change = Change::member(self.config.node, Some(self.entry()), Reason::Admitted);
            return self.adopt(storage, DecidedRoster::after(held.roster(), &change), None);
        }
        let removed = !held.roster().members.contains_key(&self.config.node);
        // A node that missed the roster that removed it has no confirmation.
        let confirmed = self.confirmation.as_ref().is_some_and(|c| c.database == self.database);
        let bound_before = confirmed || self.caught_up_number() > 0;
        // The members may be admitting a new id while this node restarts. Another would cost them its vote.
        let is_new = !bound_before && (self.drawn_here || self.is_joining);
        if removed && held.phase().floor && !self.presence.leaving() && !is_new {
            self.replace_database(storage)?;
        }
        Ok(())
    }

    /// Handles another cluster with the same cluster key. A sole member joins it if it has more members. Of two sole
    /// members, the one with the greater cluster id joins the other.
    ///
    /// The last member of a coded cluster stays apart until an operator switches it to copies: its shards are readable only
    /// with those of the lost members, which could not return once it had taken another cluster's id.
    pub(super) fn handle_foreign_cluster(
        &mut self,
        storage: &mut dyn Storage,
        theirs: Constants,
        members: u32,
    ) -> Result<()> {
        let Some(own) = self.held.as_ref().map(CurrentRoster::roster) else { return Ok(()) };
        let alone = own.members.len() == 1 && own.members.contains_key(&self.config.node);
        let joins = members > 1 || members == 1 && own.constants.cluster > theirs.cluster;
        let is_coded = own.redundancy().scheme().is_some();
        if !alone || !joins || is_coded || own.constants.replication_factor != theirs.replication_factor {
            return Ok(());
        }
        self.held = None;
        self.proposing.wanted.clear();
        self.news.ahead.clear();
        self.config.founding = Bootstrap::Join;
        self.erase(storage, &[DECIDED, FLOOR])?;
        self.replace_database(storage)
    }
}
