//! A model of a client, around the real planner, scheduler and pace.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use fastrand::Rng;

use super::disk::{Disk, parents};
use super::local;
use super::store::Store;
use crate::planted::Bug;
use crate::{
    Answer, Content, Entries, Entry, Folder, Moves, Origin, Outcome, Pace, Pause, Plan, Question, Scheduler,
    Step, Task, apply_answer, enters_subfolder, has_late_writes, plan, reconcile, transfer_size,
};

type State = BTreeMap<String, Entry>;

impl Entries for State {
    type Error = Infallible;

    fn update(&mut self, path: &str, change: impl FnOnce(&mut Entry)) -> Result<(), Infallible> {
        change(self.entry(path.to_owned()).or_insert_with(|| Entry::new(path.to_owned())));
        Ok(())
    }
}

/// How a task ended.
enum TaskResult {
    Done(Outcome),
    /// It certainly had no effect.
    Refused,
    /// It was cancelled, or stopped halfway.
    Unknown,
}

#[derive(Default)]
pub struct Client {
    pub disk: Disk,
    pub is_offline: bool,
    /// Whether its questions get no answer, and its large transfers and moves of folders never end.
    pub is_stalled: bool,
    pub is_watching: bool,
    pub has_paused: bool,
    /// The paths for which an event arrived. A folder stands for everything in it.
    pub hints: BTreeSet<String>,
    pub cursor: Option<u64>,
    pub state: State,
    scheduler: Scheduler,
    pace: Pace,
    origin: Origin,
    /// The paths and versions that this run has deleted.
    deleted: Vec<(String, String)>,
    pub moves: Moves,
    /// The time of the last round.
    now: Duration,
    running: Vec<Task>,
    /// The results that are not recorded yet.
    ended: Vec<(Task, TaskResult)>,
    /// The folders whose move has failed.
    unmovable: BTreeSet<String>,
}

impl Client {
    /// Loses what is not durable. The next round scans everything.
    pub fn restart(&mut self) {
        self.scheduler.clear();
        self.pace = Pace::default();
        self.moves = Moves::default();
        self.running.clear();
        self.ended.clear();
        self.unmovable.clear();
        self.deleted.clear();
        self.hints.insert(String::new());
    }

    /// The folder and its state are now a copy.
    pub fn become_copy(&mut self, is_on_other_machine: bool) {
        self.restart();
        let made = self.origin.clone();
        self.origin.file.push('+');
        if is_on_other_machine {
            self.origin.machine.push('+');
        }
        if made.mismatch(&self.origin).is_some() {
            self.state.clear();
            self.cursor = None;
        }
    }

    /// An outage ends every task.
    pub fn halt(&mut self) {
        self.ended.extend(self.running.drain(..).map(|task| (task, TaskResult::Unknown)));
        self.record();
        self.scheduler.clear();
    }

    pub fn has_work(&self) -> bool {
        !self.ended.is_empty() || self.scheduler.pending().next().is_some()
    }

    /// Reads both sides and plans, while earlier tasks go on. A question gets `answer`.
    pub fn begin_round(&mut self, store: &Store, now: Duration, answer: Answer) {
        self.now = now;
        self.bring_back_late_writes();
        let waiting = self.scan(now);
        self.read_feed(store);
        let is_stored = |folder: &str| store.has_folder(folder);
        let is_ready =
            |entry: &&Entry| !self.scheduler.busy().covers(&entry.path) && !waiting.contains(&entry.path);
        let mut entries: Vec<_> = self.state.values().filter(is_ready).cloned().collect();
        for at in reconcile(&mut entries) {
            self.state.insert(entries[at].path.clone(), entries[at].clone());
        }
        entries.retain_mut(|entry| {
            entry.is_in_the_way = entry.remote.is_some() && is_stored(&format!("{}/", entry.path));
            !entry.is_settled()
        });
        for path in self.moves.saves_to_plan(&entries).iter().chain(&waiting) {
            if let Err(at) = entries.binary_search_by(|entry| entry.path.cmp(path))
                && let Some(entry) = self.state.get(path)
                && !self.scheduler.busy().covers(path)
            {
                entries.insert(at, entry.clone());
                entries[at].is_unread = waiting.contains(path);
            }
        }
        let synchronized =
            || self.state.values().filter(|entry| entry.remote.is_some() && entry.base_version().is_some());
        let folder = Folder {
            names_left: &|folder| {
                synchronized().filter(|entry| entry.path.starts_with(folder)).count() as u64
            },
            is_on_disk: &|folder| self.state.get(folder).is_some_and(|entry| entry.local.is_some()),
            moving: &self.scheduler.moving_folders(),
            is_watched: self.is_watching,
            now,
            is_stored: &is_stored,
            has_stored_files: &|folder| {
                store.names.keys().any(|path| path.starts_with(folder) && !path.ends_with('/'))
            },
            may_move: &|folder| !self.unmovable.contains(folder),
            ..super::folder(self.state.len() as u64, 0)
        };
        let Plan { actions, question } = plan(&entries, &folder, &mut self.moves);
        if let Some(Question { pause, held }) = question {
            self.has_paused = true;
            let held: Vec<_> = held.iter().map(|at| entries[*at].path.clone()).collect();
            if pause != Pause::Unexplained {
                let Ok(()) = held.iter().try_for_each(|path| self.state.update(path, Entry::hold));
            }
            if !self.is_stalled {
                let Ok(_) = apply_answer(&mut self.state, answer, &held, std::mem::take(&mut self.deleted));
            }
        }
        let unready: Vec<&str> = waiting.iter().map(String::as_str).collect();
        let in_the_way = self.scheduler.replan(entries, actions, &unready);
        for task in self.running.extract_if(.., |task| in_the_way.contains(&task.entry.path)) {
            self.scheduler.stopped(&task);
            self.ended.push((task, TaskResult::Unknown));
        }
    }

    /// Runs one round, and all tasks that can end.
    pub fn run_round(&mut self, store: &mut Store, rng: &mut Rng, now: Duration, answer: Answer) {
        self.begin_round(store, now, answer);
        while self.work(store, rng) {}
    }

    /// Starts the tasks that are due, and then ends one or records the results. Returns false if there was nothing to do.
    pub fn work(&mut self, store: &mut Store, rng: &mut Rng) -> bool {
        for task in self.scheduler.start() {
            let Ok(()) = task.begin(&mut self.state);
            let is_slow = matches!(task.step, Step::MoveFolder { .. })
                || transfer_size(&task.entry, task.step) > 1 << 20;
            if !(self.is_stalled && is_slow) {
                self.running.push(task);
            }
        }
        if !self.ended.is_empty() && (self.running.is_empty() || rng.u32(..3) == 0) {
            self.record();
            return true;
        }
        if self.running.is_empty() {
            return false;
        }
        let sequential = self.running.iter().position(|task| task.phase.is_sequential());
        let task = self.running.remove(sequential.unwrap_or_else(|| rng.usize(..self.running.len())));
        let ending = match task.step {
            Step::MoveFolder { .. } => self.move_folder(&task, store, rng),
            _ => self.perform(&task, store, rng).map_or(TaskResult::Refused, TaskResult::Done),
        };
        self.scheduler.stopped(&task);
        self.ended.push((task, ending));
        true
    }

    /// Reads the hinted paths that are not busy. Returns those that have to wait.
    fn scan(&mut self, now: Duration) -> BTreeSet<String> {
        let hints = std::mem::take(&mut self.hints);
        let is_hinted = |path: &&String| {
            let is_parent = |folder: &str| {
                folder == *path && self.disk.get(folder).is_some() || folder.trim_end_matches('/') == *path
            };
            hints
                .iter()
                .any(|hint| path.starts_with(hint.trim_end_matches('/')) || parents(hint).any(is_parent))
        };
        let paths: BTreeSet<_> =
            self.disk.names.keys().chain(self.state.keys()).filter(is_hinted).cloned().collect();
        let mut waiting = BTreeSet::new();
        for path in paths {
            if !parents(&path)
                .chain([path.as_str()])
                .all(|part| enters_subfolder(self.disk.nested.as_deref() == Some(part)))
            {
                continue;
            }
            let found = self.disk.get(&path).cloned();
            let is_changed = self.state.get(&path).and_then(Entry::local_content) != found.as_ref();
            let saved_at = found.as_ref().and_then(|content| self.disk.saved_at.get(content));
            let mut must_wait = |at: &Duration| {
                is_changed && self.pace.delay(&path, now, now - *at, || self.disk.is_open(&path)).is_some()
            };
            if self.scheduler.busy().covers(&path) {
                self.hints.insert(path);
            } else if saved_at.is_some_and(&mut must_wait) {
                self.hints.insert(path.clone());
                waiting.insert(path);
            } else {
                self.flush(found.as_ref());
                let Ok(()) = self.state.update(&path, |entry| entry.local = found.as_ref().map(local));
            }
        }
        waiting
    }

    fn bring_back_late_writes(&mut self) {
        let changed: Vec<_> =
            self.disk.trash.extract_if(.., |(then, now)| has_late_writes(then == now, false)).collect();
        for (_, content) in changed {
            let copy = format!("conflict {content:?}");
            self.disk.put(&copy, content);
            self.hints.insert(copy);
        }
    }

    fn flush(&mut self, content: Option<&Content>) {
        if !Bug::SkipsFlush.is_planted() {
            self.disk.unflushed.retain(|unflushed| Some(unflushed) != content);
        }
    }

    fn read_feed(&mut self, store: &Store) {
        let changed = store.changes(self.cursor).unwrap_or_else(|| {
            self.state.values_mut().for_each(|entry| entry.relist(store.head(&entry.path)));
            store.names.keys().cloned().collect()
        });
        for path in changed {
            let Ok(()) = self.state.update(&path, |entry| entry.remote = store.head(&path));
        }
        self.cursor = store.cursor();
        self.state.retain(|_, entry| !entry.is_empty());
    }

    fn record(&mut self) {
        for (task, ending) in std::mem::take(&mut self.ended) {
            self.scheduler.recorded(&task);
            let moved_folder = task.from.as_ref().filter(|from| from.is_folder());
            if moved_folder.is_some() || !matches!(ending, TaskResult::Done(_)) {
                self.hints.extend(task.paths().map(str::to_owned));
            }
            if !matches!(ending, TaskResult::Done(_)) {
                self.unmovable.extend(moved_folder.map(|from| from.path.clone()));
            }
            if let TaskResult::Done(outcome) = &ending {
                self.moves.note(&task.entry.path, outcome, self.now);
                if task.is_loss {
                    self.deleted
                        .extend(task.entry.base_version().map(|it| (task.entry.path.clone(), it.to_owned())));
                }
            }
            let Ok(()) = match ending {
                TaskResult::Done(outcome) => task.finish(&mut self.state, outcome),
                TaskResult::Refused => task.withdraw(&mut self.state),
                TaskResult::Unknown => Ok(()),
            };
        }
    }

    /// The store moves a folder name by name, and may stop halfway.
    fn move_folder(&self, task: &Task, store: &mut Store, rng: &mut Rng) -> TaskResult {
        let from = &task.from.as_ref().unwrap().path;
        if self.disk.get(from).is_some() {
            return TaskResult::Refused;
        }
        let mut inside: Vec<_> = store.names.keys().filter(|path| path.starts_with(from)).cloned().collect();
        // It works on several names at once.
        rng.shuffle(&mut inside);
        for path in &inside {
            if rng.u32(..20) == 0 {
                return TaskResult::Unknown;
            }
            store.rename(path, &format!("{}{}", task.entry.path, &path[from.len()..]), rng);
        }
        if store.has_folder(from) { TaskResult::Unknown } else { TaskResult::Done(Outcome::Changed) }
    }

    fn perform(&mut self, task: &Task, store: &mut Store, rng: &mut Rng) -> Option<Outcome> {
        let entry = &task.entry;
        let path = entry.path.as_str();
        let is_current = store.head(path) == entry.remote;
        let from = task.from.as_ref().unwrap_or(entry);
        if matches!(task.step, Step::Download | Step::RenameFolder { .. }) {
            // Missing folders are made, and then look new.
            self.hints
                .extend(parents(path).filter(|folder| self.disk.get(folder).is_none()).map(str::to_owned));
        }
        match task.step {
            Step::CheckHistory => Some(Outcome::Ended(store.ended.contains(entry.base_version()?))),
            Step::SplitConflicts => {
                store.split(path, rng);
                Some(Outcome::Split { has_copies: true })
            }
            Step::Follow { .. } => {
                if is_current {
                    store.rename(path, task.target.as_ref()?, rng);
                }
                Some(Outcome::Changed)
            }
            Step::Revive if is_current => {
                let Some(content) = store.contents.get(entry.wanted_back()?).cloned() else {
                    return Some(Outcome::Lost);
                };
                store.write(path, Some(&content), rng).map(|_| Outcome::Changed)
            }
            Step::ClearName => {
                let is_marker = |it: &&Entry| {
                    it.is_folder() && it.remote.is_some() && it.path.starts_with(&format!("{path}/"))
                };
                for marker in self.state.values().filter(is_marker) {
                    if store.meets(&marker.path, &marker.expect()) {
                        store.write(&marker.path, None, rng);
                    }
                }
                Some(Outcome::Changed)
            }
            Step::MoveAside if is_current => {
                store.rename(path, &format!("conflict {}", rng.u64(..)), rng).map(|_| Outcome::Changed)
            }
            Step::RenameFolder { .. } => self.disk.rename_folder(&from.path, path).map(|()| Outcome::Changed),
            Step::Download if entry.is_folder() && !self.disk.is_blocked(path) => {
                self.disk.put(path, Content::Folder);
                Some(Outcome::Applied(local(&Content::Folder)))
            }
            _ if self.disk.get(path) != entry.local_content() => None,
            Step::Upload | Step::DeleteRemote if store.meets(path, &entry.expect()) => {
                Some(store.write(path, entry.local_content(), rng).map_or(Outcome::Gone, Outcome::Stored))
            }
            Step::Move { .. }
                if store.head(&from.path) == from.remote && self.disk.get(&from.path).is_none() =>
            {
                let version = store.rename(&from.path, path, rng)?.version;
                Some(Outcome::Moved { version, from: Box::new(from.clone()) })
            }
            Step::KeepBoth if is_current => {
                let copy = format!("conflict {}", rng.u64(..));
                let content = self.disk.names.remove(path)?;
                self.disk.put(&copy, content);
                self.hints.insert(copy);
                Some(Outcome::Gone)
            }
            Step::Download if self.disk.has_twin(path) || self.disk.is_blocked(path) => None,
            Step::Download if is_current || entry.local.is_none() => {
                let content = entry.remote_content()?;
                let old = self.disk.put(path, content.clone());
                self.disk.trash.extend(old.map(|old| (old.clone(), old)));
                self.disk.unflushed.insert(content.clone());
                self.flush(Some(content));
                Some(Outcome::Applied(local(content)))
            }
            Step::DeleteLocal
                if self.disk.names.keys().any(|name| parents(name).any(|folder| folder == path)) =>
            {
                None
            }
            Step::DeleteLocal if is_current || entry.is_folder() => {
                self.disk.names.remove(path).map(|_| Outcome::Gone)
            }
            _ => None,
        }
    }
}
