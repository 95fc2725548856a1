//! Three clients and their users under crashes, power cuts, partitions, lost events, failovers, expiry and restores.
//!
//! The local trash does not count as a place where content survives.

mod episodes;
mod full_quota;
mod leaving;
mod sharing;

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;

pub use self::episodes::Episode;
use super::client::Client;
use super::disk::Disk;
use super::file;
use super::store::Store;
use super::user::{ExpectedContents, NAMES, User};
use crate::{Answer, Content};

/// The time of one step. No run is so long that an open file is sent because its wait has ended.
const STEP: Duration = Duration::from_millis(10);

/// After this long, no file waits any more.
const REST: Duration = Duration::from_secs(600);

/// The invariant that a run broke.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Saved content is gone, although no user replaced or deleted it.
    Lost,
    /// The store got a file that a program was still writing.
    HalfWritten,
    /// Once quiet, the folders differ or another round writes.
    Diverged,
    /// A single writer got a conflict.
    Conflict,
    /// A deleted file came back.
    Resurrected,
    /// After a restore of the store or of a client, content is gone that the other side had.
    RemovedByRestore,
    /// A listing plus the feed differs from a later listing.
    FeedDiffers,
    /// A client paused, although the store has forgotten nothing.
    NeedlessPause,
    /// A save waited for other paths.
    HeldUp,
    /// A save during its folder's move did not end up in the new folder.
    LeftBehind,
    /// A client planned too often during a folder's move.
    TooManyRounds,
    /// A client said "up to date", although the store lacks one of its files.
    FalselyUpToDate,
    /// A file left the store or a disk before its successor had arrived.
    DeletedEarly,
    /// A folder whose files and protected history fit its quota did not become up to date.
    StuckAtQuota,
    /// A renamed folder reached the other side file by file, which loses its members and its excluded files.
    NotMovedWhole,
    /// A shared folder ended, or its members got or lost files, although no user asked for that.
    SharingChanged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// The role passes to another client only when all agree.
    OneWriter,
    ManyWriters,
    RestoredStore,
    RestoredClients,
}

struct World {
    rng: Rng,
    now: Duration,
    scenario: Scenario,
    store: Store,
    backup: Store,
    clients: [Client; 3],
    expected: ExpectedContents,
    writer: usize,
    has_expired: bool,
}

/// Runs random steps, and then the episode.
pub fn run(scenario: Scenario, episode: Option<Episode>, seed: u64) -> Result<(), Violation> {
    let mut world = World {
        rng: Rng::with_seed(seed),
        now: Duration::ZERO,
        scenario,
        store: Store::default(),
        backup: Store::default(),
        clients: Default::default(),
        expected: ExpectedContents::default(),
        writer: 0,
        has_expired: false,
    };
    // A real log is never empty.
    world.store.expire(&mut world.rng);
    world.store.hides_moves = world.rng.u32(..4) == 0;
    world.backup = world.store.clone();
    world.clients[world.rng.usize(..3)].disk.folds_case = true;
    for client in &mut world.clients {
        client.disk.has_ids = world.rng.u32(..4) > 0;
    }
    for _ in 0..world.rng.usize(20..600) {
        world.step()?;
    }
    world.settle(3, world.answer())?;
    world.check_contents()?;
    world.delete_during_long_absence()?;
    episode.map_or(Ok(()), |episode| world.play(episode))
}

fn ensure(holds: bool, violation: Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation) }
}

/// Checks the status of a client that has just read both sides in full.
fn check_status(client: &Client, store: &Store) -> Result<(), Violation> {
    let is_stored = |(path, content): (&String, &Content)| {
        let is_nested = client.disk.nested.as_ref().is_some_and(|folder| path.starts_with(folder));
        *content == Content::Folder
            || is_nested
            || store.head(path).is_some_and(|head| head.content == *content)
    };
    ensure(!client.says_up_to_date() || client.disk.names.iter().all(is_stored), Violation::FalselyUpToDate)
}

impl World {
    /// The user knows whether the cluster was restored.
    fn answer(&self) -> Answer {
        if self.scenario == Scenario::RestoredStore { Answer::Keep } else { Answer::Apply }
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.now += STEP;
        let answer = self.answer();
        let event = self.rng.u32(..100);
        let is_writer = event < 14 && self.scenario == Scenario::OneWriter;
        let at = if is_writer { self.writer } else { self.rng.usize(..3) };
        let Self { rng, store, expected, now, .. } = self;
        let mut user = User { client: &mut self.clients[at], expected, rng, now: *now };
        match (event, self.scenario) {
            (0..3, Scenario::OneWriter) => user.undo(),
            (0..14, _) => user.edit(),
            (14..16, _) => user.close(),
            (16, _) => user.cut_power(store),
            (17..21, _) => user.client.restart(),
            (21..24, _) => user.client.is_offline = user.rng.u32(..3) == 0,
            (24, _) => {
                // A failover.
                user.client.cursor = None;
                store.lost_requests = 1;
            }
            (25, _) => {
                store.expire(rng);
                self.has_expired = true;
            }
            // A disk that folds case may lack one of two twins.
            (26, Scenario::OneWriter) if !user.client.disk.folds_case => {
                self.settle(3, answer)?;
                self.check_contents()?;
                self.writer = at;
                self.expected.removed = None;
            }
            (26, Scenario::ManyWriters) => {
                let content = file(rng.u64(..));
                store.write_concurrently(NAMES[rng.usize(..NAMES.len())], &content, rng);
                expected.needed.insert(content);
            }
            (27, Scenario::ManyWriters) => user.write_late(),
            (26, Scenario::RestoredClients) => user.restore_partly(store),
            (26..30, Scenario::RestoredStore) => self.backup = store.clone(),
            (30, Scenario::RestoredStore) => {
                store.restore(&self.backup);
                self.clients.iter_mut().for_each(Client::halt);
                // A file that was only in the store is lost by the restore itself.
                let on_disks: BTreeSet<_> =
                    self.clients.iter().flat_map(|it| it.disk.names.values()).collect();
                expected.needed.retain(|content| on_disks.contains(content));
            }
            _ if user.client.is_offline => user.client.halt(),
            _ if !event.is_multiple_of(6) && user.client.work(store, user.rng) => {}
            _ => {
                let scans_everything = user.client.hints.contains("");
                user.client.begin_round(store, *now, answer);
                if scans_everything {
                    check_status(user.client, store)?;
                }
                let known = user.client.state.values().filter_map(|entry| entry.remote.clone());
                let listed = store.names.keys().filter_map(|path| store.head(path));
                ensure(known.eq(listed), Violation::FeedDiffers)?;
            }
        }
        Ok(())
    }

    /// Runs the first `count` clients without faults, and checks that they agree and come to rest.
    fn settle(&mut self, count: usize, answer: Answer) -> Result<(), Violation> {
        let Self { rng, store, expected, .. } = self;
        let clients = &mut self.clients[..count];
        for client in &mut *clients {
            User { client, expected, rng, now: self.now }.close();
            client.restart();
        }
        store.lost_requests = 0;
        self.now += REST;
        let mut quiet_rounds = 0;
        for _ in 0..30 {
            let before = (store.cursor(), clients.iter().map(|it| it.state.clone()).collect::<Vec<_>>());
            for client in &mut *clients {
                client.run_round(store, rng, self.now, answer);
                ensure(!client.has_work(), Violation::Diverged)?;
            }
            let is_quiet = before.0 == store.cursor() && clients.iter().map(|it| &it.state).eq(&before.1);
            quiet_rounds = if is_quiet { quiet_rounds + 1 } else { 0 };
            if quiet_rounds == 2 {
                break;
            }
        }
        let agrees = |client: &Client| {
            let mut stored = Disk::default();
            for (path, versions) in store.names.iter().filter(|(path, _)| !client.disk.has_twin(path)) {
                stored.put(path, versions[0].content.clone());
            }
            stored.names == client.disk.names && store.names.values().all(|versions| versions.len() == 1)
        };
        ensure(quiet_rounds == 2 && clients.iter().all(agrees), Violation::Diverged)
    }

    fn check_contents(&self) -> Result<(), Violation> {
        let ExpectedContents { needed, unfinished, .. } = &self.expected;
        ensure(!unfinished.iter().any(|content| self.store.has_held(content)), Violation::HalfWritten)?;
        let heads = self.store.names.values().map(|all| all[0].content.clone());
        let files: Vec<_> = heads.filter(|content| *content != Content::Folder).collect();
        let loss = match self.scenario {
            Scenario::RestoredStore | Scenario::RestoredClients => Violation::RemovedByRestore,
            Scenario::OneWriter | Scenario::ManyWriters => Violation::Lost,
        };
        ensure(needed.is_subset(&files.iter().cloned().collect::<BTreeSet<_>>()), loss)?;
        let may_pause = self.has_expired || self.scenario == Scenario::RestoredStore;
        ensure(may_pause || self.clients.iter().all(|client| !client.has_paused), Violation::NeedlessPause)?;
        if self.scenario == Scenario::OneWriter {
            ensure(!self.store.names.keys().any(|path| path.starts_with("conflict")), Violation::Conflict)?;
            ensure(files.len() == needed.len(), Violation::Resurrected)?;
        }
        Ok(())
    }

    fn delete_during_long_absence(&mut self) -> Result<(), Violation> {
        let names = &mut self.clients[0].disk.names;
        let Some(path) = names.keys().find(|path| !path.ends_with('/')).cloned() else { return Ok(()) };
        names.remove(&path);
        self.settle(2, Answer::Apply)?;
        self.store.expire(&mut self.rng);
        self.settle(3, Answer::Apply)?;
        ensure(self.store.head(&path).is_none(), Violation::Resurrected)
    }
}
