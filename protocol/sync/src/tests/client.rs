//! A model of a client, around the real planner, scheduler and pace.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use fastrand::Rng;

use super::disk::{Disk, parents};
use super::store::Store;
use crate::planted::Bug;
use crate::{
    Answer, Content, Entries, Entry, Folder, FullQuotas, Local, Moves, Origin, Outcome, Pace, Pause, Plan,
    Question, Scheduler, Step, Successors, Task, apply_answer, enters_subfolder, folders_to_plan,
    has_late_writes, plan, reconcile, transfer_size,
};

type State = BTreeMap<String, Entry>;

impl Entries for State {
    type Error = Infallible;

    fn update(&mut self, path: &str, change: impl FnOnce(&mut Entry)) -> Result<(), Infallible> {
        change(self.entry(path.to_owned()).or_insert_with(|| Entry::new(path.to_owned())));
        Ok(())
    }
}

enum TaskResult {
    Done(Outcome),
    /// It certainly had no effect.
    Refused,
    /// It was cancelled, or stopped halfway.
    Unknown,
    /// The request got no answer.
    Lost,
}

#[derive(Default)]
pub struct Client {
    pub disk: Disk,
    pub is_offline: bool,
    /// Whether its questions get no answer, and its large transfers and moves of folders never end.
    pub is_stalled: bool,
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
    successors: Successors,
    /// A folder in which its user may neither list nor write.
    pub forbidden: Option<String>,
    /// The names of the shared folders at the last read of the feed.
    shared_folders: Vec<String>,
    /// The uploads and moves of folders that the store has refused. They are not tried again in this run.
    refused: BTreeSet<String>,
    /// The files that the last scan has put off.
    waiting: BTreeSet<String>,
    running: Vec<Task>,
    /// The results that are not recorded yet.
    ended: Vec<(Task, TaskResult)>,
    /// The folders whose move has failed.
    pub unmovable: BTreeSet<String>,
}

impl Client {
    /// Loses what is not durable. The next round scans everything.
    pub fn restart(&mut self) {
        self.scheduler.clear();
        self.pace = Pace::default();
        self.refused.clear();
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
            self.moves = Moves::default();
            self.successors = Successors::default();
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

    /// Whether its status would be "up to date".
    pub fn says_up_to_date(&self) -> bool {
        let is_pending =
            |entry: &Entry| !entry.is_folder() && !self.is_forbidden(&entry.path) && !entry.is_settled();
        let has_failures = !self.unsent_files().is_empty() && !Bug::SkipsUnsentFiles.is_planted();
        !self.has_work() && self.waiting.is_empty() && !has_failures && !self.state.values().any(is_pending)
    }

    /// Whether the feed has a reason for a round.
    pub fn has_news(&self, store: &Store) -> bool {
        let changes = store.changes(self.cursor);
        store.moving != self.moves.running
            || changes.is_none_or(|paths| paths.iter().any(|path| !self.moves.holds(path)))
    }

    /// Reads both sides and plans, while earlier tasks go on. A question gets `answer`.
    pub fn begin_round(&mut self, store: &Store, now: Duration, answer: Answer) {
        self.make_way();
        self.bring_back_late_writes();
        self.waiting = self.scan(now);
        self.read_feed(store);
        let (entries, Plan { mut actions, question }) = loop {
            let entries = self.reconcile(store);
            if let Some(planned) = self.plan(&entries, store) {
                break (entries, planned);
            }
        };
        actions.retain(|action| {
            !matches!(action.step, Step::Upload | Step::MoveFolder { .. })
                || !self.refused.contains(&entries[action.entry].path)
        });
        if let Some(Question { pause, held }) = question {
            self.has_paused = true;
            let held: Vec<_> = held.iter().map(|at| entries[*at].path.clone()).collect();
            if let Pause::SharedFolder { local, remote } = pause {
                let hold = |entry: &mut Entry| entry.hold_for_sharing(local + remote > 0);
                let Ok(()) = held.iter().try_for_each(|path| self.state.update(path, hold));
            } else if pause != Pause::Unexplained {
                let Ok(()) = held.iter().try_for_each(|path| self.state.update(path, Entry::hold));
            }
            if !self.is_stalled {
                let deleted = std::mem::take(&mut self.deleted);
                let Ok(_) = apply_answer(&mut self.state, answer, &held, deleted, &mut self.moves);
            }
        }
        let unready: Vec<&str> = self.waiting.iter().map(String::as_str).collect();
        let in_the_way = self.scheduler.replan(entries, actions, &unready);
        for task in self.running.extract_if(.., |task| in_the_way.contains(&task.entry.path)) {
            self.scheduler.stopped(&task, false);
            self.ended.push((task, TaskResult::Unknown));
        }
    }

    /// The entries to plan.
    fn reconcile(&mut self, store: &Store) -> Vec<Entry> {
        let is_free =
            |entry: &&Entry| !self.scheduler.busy().covers(&entry.path) && !self.moves.holds(&entry.path);
        let mut entries: Vec<_> = self.state.values().filter(is_free).cloned().collect();
        for entry in &mut entries {
            entry.is_unread = self.waiting.contains(&entry.path) || self.is_forbidden(&entry.path);
        }
        let whole = folders_to_plan(&entries, &self.moves);
        for at in reconcile(&mut entries, &self.moves) {
            let mut changed = entries[at].clone();
            changed.is_unread = false;
            self.state.insert(changed.path.clone(), changed);
        }
        entries.retain_mut(|entry| {
            entry.is_in_the_way = entry.remote.is_some() && store.has_folder(&format!("{}/", entry.path));
            let is_passenger = self.waiting.contains(&entry.path)
                || whole.iter().any(|folder| entry.path.starts_with(folder));
            is_passenger || self.moves.shared.contains(&entry.path) || !entry.is_unread && !entry.is_settled()
        });
        entries
    }

    /// `None` if the entries have to be reconciled again.
    fn plan(&mut self, entries: &[Entry], store: &Store) -> Option<Plan> {
        let synchronized =
            || self.state.values().filter(|entry| entry.remote.is_some() && entry.base_version().is_some());
        let full_quotas = store.quota_room().map(|room| FullQuotas {
            quotas: vec![room],
            refused: self.refused.clone(),
            renamed: BTreeSet::new(),
        });
        let folder = Folder {
            names_left: &|folder| {
                synchronized().filter(|entry| entry.path.starts_with(folder)).count() as u64
            },
            moving: &self.scheduler.moving_folder_ids(),
            unsent: &self.unsent_files(),
            full_quotas: full_quotas.as_ref(),
            is_stored: &|folder| store.has_folder(folder),
            has_stored_files: &|folder| {
                store.names.keys().any(|path| path.starts_with(folder) && !path.ends_with('/'))
            },
            may_move: &|folder| !self.unmovable.contains(folder),
            ..super::folder(self.state.len() as u64, 0)
        };
        if self.moves.forget_impossible(entries, &folder) {
            return None;
        }
        Some(plan(entries, &folder, &self.moves, &mut self.successors))
    }

    fn unsent_files(&self) -> Vec<Entry> {
        let has_failed = |path: &String| {
            self.is_forbidden(path)
                || self.refused.contains(path)
                || self.successors.unsent().any(|it| it == path)
        };
        self.state.values().filter(|entry| entry.is_unsent() && has_failed(&entry.path)).cloned().collect()
    }

    fn is_forbidden(&self, path: &str) -> bool {
        self.forbidden.as_ref().is_some_and(|folder| path.starts_with(folder))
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
        self.scheduler.stopped(&task, matches!(ending, TaskResult::Done(_)));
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
                let Ok(()) = self.state.update(&path, |entry| entry.note_scan(self.disk.local(&path)));
            }
        }
        waiting
    }

    /// Moves aside the local folders that have the names of shared ones.
    fn make_way(&mut self) {
        while let Some(folder) = self.moves.in_the_way.pop_first() {
            self.state.values_mut().filter(|entry| entry.path.starts_with(&folder)).for_each(Entry::exclude);
            self.disk.rename_folder(&folder, &format!("conflict {folder}"));
            self.hints.insert(String::new());
        }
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
        self.moves.running.clone_from(&store.moving);
        self.moves.shared = store.owned_share.iter().cloned().collect();
        for (from, to, version) in store.moved_since(self.cursor) {
            self.moves.redirect(&[(from, to)]);
            if let Some(old) = self.state.get(from).filter(|old| old.base_version() == Some(version)) {
                self.moves.note_rename(old, to);
            }
        }
        let known = std::mem::replace(&mut self.shared_folders, store.shared_folders.clone());
        for (from, to) in known.iter().zip(&store.shared_folders).filter(|(from, to)| from != to) {
            // A member may no longer list the old name, and so lists everything again.
            self.forbidden = Some(from.clone());
            self.cursor = None;
            self.moves.note_rename(&self.state[from], to);
        }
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
                let has_request_failed =
                    matches!(ending, TaskResult::Lost) || self.refused.contains(&task.entry.path);
                self.unmovable.extend(task.folder_to_split(has_request_failed).map(str::to_owned));
            }
            if matches!(ending, TaskResult::Done(_)) && task.is_loss {
                self.deleted
                    .extend(task.entry.base_version().map(|it| (task.entry.path.clone(), it.to_owned())));
            }
            let Ok(()) = match ending {
                TaskResult::Done(outcome) => task.finish(&mut self.state, outcome),
                TaskResult::Refused => task.withdraw(&mut self.state),
                TaskResult::Unknown | TaskResult::Lost => Ok(()),
            };
        }
    }

    /// The store moves a folder name by name, and may stop halfway.
    fn move_folder(&mut self, task: &Task, store: &mut Store, rng: &mut Rng) -> TaskResult {
        let old = task.from.as_ref().unwrap();
        let from = &old.path;
        let is_back = |found: Local| {
            found.folder_id.is_none() || found.folder_id.as_deref() == old.synchronized_folder_id()
        };
        if self.disk.local(from).is_some_and(is_back) {
            return TaskResult::Refused;
        }
        if store.lost_requests > 0 {
            store.lost_requests -= 1;
            return TaskResult::Lost;
        }
        if store.refuses_move(from, &task.entry.path) {
            self.refused.insert(task.entry.path.clone());
            return TaskResult::Refused;
        }
        store.move_members(from, &task.entry.path, rng);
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

    /// Makes the missing folders above a path.
    fn make_parents(&mut self, path: &str) {
        for folder in parents(path) {
            if self.disk.get(folder).is_some() || self.disk.is_blocked(folder) {
                continue;
            }
            self.disk.put(folder, Content::Folder);
            self.hints.insert(folder.to_owned());
            let made = self.disk.local(folder).unwrap();
            let Ok(()) = self.state.update(folder, |entry| entry.note_implied_folder(made));
        }
    }

    fn perform(&mut self, task: &Task, store: &mut Store, rng: &mut Rng) -> Option<Outcome> {
        let entry = &task.entry;
        let path = entry.path.as_str();
        let is_current = store.head(path) == entry.remote;
        let from = task.from.as_ref().unwrap_or(entry);
        if matches!(task.step, Step::Download | Step::RenameFolder { .. }) {
            self.make_parents(path);
        }
        match task.step {
            Step::CheckHistory => Some(Outcome::Ended(store.ended.contains(entry.base_version()?))),
            Step::SplitConflicts => {
                store.split(path, rng);
                Some(Outcome::Split { has_copies: true })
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
                self.disk.local(path).map(Outcome::Applied)
            }
            _ if self.disk.get(path) != entry.local_content() => None,
            Step::Upload if store.lacks_room_for(entry) && !entry.is_folder() => {
                self.refused.insert(path.to_owned());
                None
            }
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
                let content = entry.remote_content().filter(|it| store.damaged.as_ref() != Some(*it))?;
                let is_renamed = task.from.is_some()
                    && self.disk.get(&from.path) == Some(content)
                    && store.head(&from.path) == from.remote;
                if is_renamed {
                    self.disk.names.remove(&from.path);
                }
                let old = self.disk.put(path, content.clone());
                self.disk.trash.extend(old.map(|old| (old.clone(), old)));
                self.disk.unflushed.insert(content.clone());
                self.flush(Some(content));
                self.disk.local(path).map(if is_renamed { Outcome::Renamed } else { Outcome::Applied })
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
