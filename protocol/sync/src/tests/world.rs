//! Three clients and their users under crashes, partitions, lost events, failovers, expiry and restores.
//!
//! The folder is flat, and the local trash does not count as a place where content survives.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::client::Client;
use super::file;
use super::store::Store;
use crate::{Answer, Content};

const NAMES: [&str; 5] = ["a", "A", "b", "c", "d"];

/// The invariant that a run broke.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Saved content is gone, although no user replaced or deleted it.
    Lost,
    /// Once quiet, the folders differ or another round writes.
    Diverged,
    /// A single writer got a conflict.
    Conflict,
    /// A deleted file came back.
    Resurrected,
    /// After a restore of the store, content is gone that was on a disk.
    RemovedByRestore,
    /// A listing plus the feed differs from a later listing.
    FeedDiffers,
    /// A client paused, although the store has forgotten nothing.
    NeedlessPause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scenario {
    /// The role passes to another client only when all agree.
    OneWriter,
    ManyWriters,
    Restores,
}

struct World {
    rng: Rng,
    scenario: Scenario,
    store: Store,
    backup: Store,
    clients: [Client; 3],
    /// Saved, and neither replaced nor deleted by a user.
    needed: BTreeSet<Content>,
    writer: usize,
    /// What the last edit replaced or deleted.
    removed: Option<(&'static str, Content)>,
    has_expired: bool,
}

pub fn run(seed: u64) -> Result<(), Violation> {
    let scenario = [Scenario::OneWriter, Scenario::ManyWriters, Scenario::Restores][seed as usize % 3];
    let (store, backup, clients, needed, writer, removed, has_expired) = Default::default();
    let mut world = World {
        rng: Rng::with_seed(seed),
        scenario,
        store,
        backup,
        clients,
        needed,
        writer,
        removed,
        has_expired,
    };
    // A real log is never empty.
    world.store.expire(&mut world.rng);
    world.backup = world.store.clone();
    world.clients[world.rng.usize(..3)].folds_case = true;
    for _ in 0..world.rng.usize(20..400) {
        world.step()?;
    }
    world.settle(3, world.answer())?;
    world.check_contents()?;
    world.delete_during_long_absence()
}

fn ensure(holds: bool, violation: Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation) }
}

impl World {
    /// The user knows whether the cluster was restored.
    fn answer(&self) -> Answer {
        if self.scenario == Scenario::Restores { Answer::Keep } else { Answer::Apply }
    }

    fn step(&mut self) -> Result<(), Violation> {
        let (at, answer) = (self.rng.usize(..3), self.answer());
        let (client, rng) = (&mut self.clients[at], &mut self.rng);
        match (rng.u32(..100), self.scenario) {
            (0..5, Scenario::OneWriter) => self.undo(),
            (5..20, Scenario::OneWriter) => self.edit(self.writer),
            (0..20, _) => self.edit(at),
            (20..22, _) => client.restart(),
            (22..26, _) => client.is_offline = rng.u32(..3) == 0,
            (26, _) => client.cursor = None,
            (27, _) => {
                self.store.expire(rng);
                self.has_expired = true;
            }
            // A disk that folds case may lack one of two twins.
            (28..30, Scenario::OneWriter) if !client.folds_case => {
                self.settle(3, answer)?;
                self.check_contents()?;
                (self.writer, self.removed) = (at, None);
            }
            (28, Scenario::ManyWriters) => {
                let content = file(rng.u64(..));
                self.store.write_concurrently(NAMES[rng.usize(..NAMES.len())], &content, rng);
                self.needed.insert(content);
            }
            (28..33, Scenario::Restores) => self.backup = self.store.clone(),
            (33..35, Scenario::Restores) => {
                self.store = self.backup.clone();
                // The outage ends every round.
                self.clients.iter_mut().for_each(|client| client.actions.clear());
            }
            _ if client.is_offline => client.actions.clear(),
            _ if client.actions.is_empty() => {
                client.begin_round(&self.store, answer);
                let known = client.state.values().filter_map(|entry| entry.remote.clone());
                let listed = self.store.names.keys().filter_map(|path| self.store.head(path));
                ensure(known.eq(listed), Violation::FeedDiffers)?;
            }
            _ => client.act(&mut self.store, rng.u32(..8) == 0, rng),
        }
        Ok(())
    }

    /// A user saves, deletes or renames a file.
    fn edit(&mut self, at: usize) {
        let (client, rng) = (&mut self.clients[at], &mut self.rng);
        let [path, other] = [(); 2].map(|()| NAMES[rng.usize(..NAMES.len())]);
        let kind = rng.u32(..4);
        if client.has_twin(path) && !(kind == 0 && other != path && other.eq_ignore_ascii_case(path)) {
            return;
        }
        let new = match kind {
            0 => client.disk.remove(other),
            1 => None,
            _ => Some(file(rng.u64(..))).inspect(|saved| self.needed.extend([saved.clone()])),
        };
        if let Some(old) = client.disk.remove(path) {
            self.needed.remove(&old);
            self.removed = Some((path, old));
        }
        client.disk.extend(new.map(|content| (path.to_owned(), content)));
        client.hints.extend([path, other].into_iter().filter(|_| rng.u32(..5) > 0).map(str::to_owned));
    }

    /// The writer brings back what the last edit removed.
    fn undo(&mut self) {
        let client = &mut self.clients[self.writer];
        let Some((path, content)) = self.removed.take().filter(|(path, _)| !client.has_twin(path)) else {
            return;
        };
        if let Some(old) = client.disk.insert(path.to_owned(), content.clone()) {
            self.needed.remove(&old);
        }
        self.needed.insert(content);
        client.hints.push(path.to_owned());
    }

    /// Runs the first `count` clients without faults, and checks that they agree and come to rest.
    fn settle(&mut self, count: usize, answer: Answer) -> Result<(), Violation> {
        let clients = &mut self.clients[..count];
        clients.iter_mut().for_each(Client::restart);
        let mut before = None;
        for _ in 0..12 {
            before = self.store.cursor();
            for client in &mut *clients {
                client.begin_round(&self.store, answer);
                while !client.actions.is_empty() {
                    client.act(&mut self.store, false, &mut self.rng);
                }
            }
        }
        let agrees = |client: &Client| {
            let stored = self.store.names.iter().filter(|(path, _)| !client.has_twin(path));
            stored.flat_map(|(path, all)| all.iter().map(move |one| (path, &one.content))).eq(&client.disk)
        };
        ensure(before == self.store.cursor() && clients.iter().all(agrees), Violation::Diverged)
    }

    fn check_contents(&self) -> Result<(), Violation> {
        let stored: BTreeSet<_> = self.store.names.values().map(|all| all[0].content.clone()).collect();
        let loss =
            if self.scenario == Scenario::Restores { Violation::RemovedByRestore } else { Violation::Lost };
        ensure(self.needed.is_subset(&stored), loss)?;
        let may_pause = self.has_expired || self.scenario == Scenario::Restores;
        ensure(may_pause || self.clients.iter().all(|client| !client.has_paused), Violation::NeedlessPause)?;
        if self.scenario == Scenario::OneWriter {
            ensure(self.store.names.keys().all(|path| NAMES.contains(&path.as_str())), Violation::Conflict)?;
            ensure(self.store.names.len() == self.needed.len(), Violation::Resurrected)?;
        }
        Ok(())
    }

    fn delete_during_long_absence(&mut self) -> Result<(), Violation> {
        let Some((path, _)) = self.clients[0].disk.pop_first() else { return Ok(()) };
        self.settle(2, Answer::Apply)?;
        self.store.expire(&mut self.rng);
        self.settle(3, Answer::Apply)?;
        ensure(self.store.head(&path).is_none(), Violation::Resurrected)
    }
}
