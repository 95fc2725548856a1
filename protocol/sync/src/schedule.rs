//! Decides when each planned action starts.
//!
//! A client may read both sides and plan again while tasks run. Their paths are *busy* from their start until their results
//! are recorded: a scan skips them, and no plan has them.
//!
//! - The phases before the transfers run one after another. Only the upload of an edited file does not wait for them.
//!   A folder's move in the store holds up only the transfers of its own plan.
//! - Transfers run in lanes by size, so that a large file never holds up a small one. Uploads that share a request also
//!   share a place in their lane.
//! - A delete in the store waits for the uploads that appeared with it. One of them may be the same file, edited. If one
//!   fails, the next plan decides on the delete.
//! - A [local delete](crate::local_deletes) waits for the downloads that appeared with it or earlier, but for no more than two
//!   attempts at each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kepler_types::chunk::SMALL_BYTES;

use crate::action::{Action, Phase};
use crate::entry::{Entry, Step};
use crate::local_deletes::{DeleteQueue, take_renames};
use crate::planted::Bug;
use crate::task::Task;
use crate::trees::Content;

/// The largest file of each lane in bytes, and how many tasks the lane runs at once. Steps without a transfer use a lane
/// of their own, which is like the first.
const LANES: [(u64, usize); 3] = [(1 << 20, SMALL_TRANSFERS), (32 << 20, 12), (u64::MAX, 4)];

/// How many [small transfers](is_small_transfer) may have requests of their own at once.
pub const SMALL_TRANSFERS: usize = 48;

/// The weight of a task with a request of its own. An upload in a page weighs less, by its size, so a new save waits behind
/// no more bytes than with a lane full of files of [`SMALL_BYTES`].
const FULL_WEIGHT: usize = 8;

/// The index of the lane for steps without a transfer.
const OTHER_STEPS: usize = LANES.len();

#[derive(Default)]
pub struct Scheduler {
    /// Whether the client sends small files in pages.
    pub uses_pages: bool,
    entries: Vec<Entry>,
    /// The number of the last plan.
    round: u64,
    /// For each pending path, the round in which it appeared.
    since: BTreeMap<String, u64>,
    /// The actions before the transfers, in the order of their phases.
    first: VecDeque<Action>,
    transfers: [VecDeque<Action>; LANES.len()],
    /// The deletes in the store, by the round in which they appeared.
    last: BTreeMap<u64, VecDeque<Action>>,
    /// For each round, how many of its files have yet to be uploaded.
    arriving: BTreeMap<u64, usize>,
    local_deletes: DeleteQueue,
    /// For the downloads of renamed files, the indexes of their old entries.
    old_names: BTreeMap<usize, usize>,
    /// The pending paths whose download has failed once.
    failed_downloads: BTreeSet<String>,
    /// The started tasks, by the paths of their entries.
    started: BTreeMap<String, StartedTask>,
    busy: Busy,
}

struct StartedTask {
    step: Step,
    phase: Phase,
    lane: usize,
    weight: usize,
    is_running: bool,
    has_succeeded: bool,
    /// Whether it is the upload of a file, and has not succeeded.
    is_arriving: bool,
    /// For the move of a folder in the store, the round that planned it.
    moves_since: Option<u64>,
    /// As [`Task::moved_folder_ids`].
    moved_folder_ids: Vec<String>,
}

/// The paths of the tasks whose results are not recorded yet.
#[derive(Clone, Default)]
pub struct Busy {
    paths: BTreeSet<String>,
    /// Folders that are being moved, with everything in them.
    trees: BTreeSet<String>,
}

impl Busy {
    /// Whether a task may be changing this path.
    pub fn covers(&self, path: &str) -> bool {
        self.paths.contains(path) || self.trees.iter().any(|tree| path.starts_with(tree))
    }

    /// Whether a busy file has the name of a folder in `path`, or a busy folder has the name of that file.
    fn clashes_with(&self, path: &str) -> bool {
        path.match_indices('/').any(|(end, _)| self.paths.contains(&path[..end]))
            || self.inside(&format!("{path}/")).next().is_some()
    }

    fn inside<'a>(&'a self, folder: &'a str) -> impl Iterator<Item = &'a String> {
        self.paths.range(folder.to_owned()..).take_while(move |path| path.starts_with(folder))
    }
}

impl Scheduler {
    /// Replaces the queue by a new plan. `unready` are local files that are not planned yet, as they are still being written
    /// or their folder is moving.
    ///
    /// Returns the busy paths that are in the way of a folder's move. The caller should cancel their tasks and plan again.
    pub fn replan(&mut self, entries: Vec<Entry>, mut actions: Vec<Action>, unready: &[&str]) -> Vec<String> {
        self.round += 1;
        let before = std::mem::take(&mut self.since);
        let planned = actions.iter().map(|action| entries[action.entry].path.as_str());
        let pending = planned.chain(unready.iter().copied()).chain(self.started.keys().map(String::as_str));
        self.since =
            pending.map(|path| (path.to_owned(), before.get(path).copied().unwrap_or(self.round))).collect();
        self.clear_queue();
        let still_arriving = self.started.iter().filter(|(_, task)| task.is_arriving);
        for path in still_arriving.map(|(path, _)| path.as_str()).chain(unready.iter().copied()) {
            *self.arriving.entry(self.since[path]).or_default() += 1;
        }
        // The next plan will know both.
        actions.retain(|action| !self.busy.clashes_with(&entries[action.entry].path));
        self.queue_local_deletes(&entries, &mut actions);
        let mut in_the_way = Vec::new();
        for action in actions {
            let entry = &entries[action.entry];
            let since = self.since[&entry.path];
            if let Step::MoveFolder { from } | Step::RenameFolder { from } = action.step {
                let count = in_the_way.len();
                in_the_way.extend(
                    self.busy.inside(&entries[from].path).chain(self.busy.inside(&entry.path)).cloned(),
                );
                if in_the_way.len() > count {
                    continue;
                }
            }
            if is_arrival(entry, action.step) {
                *self.arriving.entry(since).or_default() += 1;
            }
            match action.phase {
                Phase::Transfer => self.transfers[lane(entry, action)].push_back(action),
                Phase::Discard | Phase::DiscardMarkers => {
                    self.last.entry(since).or_default().push_back(action)
                }
                _ => self.first.push_back(action),
            }
        }
        if !in_the_way.is_empty() {
            // The plan has no steps for that folder's new files, which these deletes may have to wait for.
            self.last.clear();
        }
        for queue in &mut self.transfers {
            // What the user has just saved goes before a backlog.
            queue.make_contiguous().sort_by_cached_key(|action| {
                let entry = &entries[action.entry];
                (!is_edit(entry, action.step), Reverse(self.since[&entry.path]))
            });
        }
        self.entries = entries;
        in_the_way
    }

    /// The tasks to start now, in this order. Those of a [sequential](Phase::is_sequential) phase must also end in it.
    pub fn start(&mut self) -> Vec<Task> {
        let mut tasks = Vec::new();
        let mut room = self.room(OTHER_STEPS) / FULL_WEIGHT;
        while room > 0
            && let Some(action) = self.next_other_step()
        {
            tasks.push(self.take(action));
            room -= 1;
        }
        let is_prepared = self.first.is_empty() && !self.has_started(|phase| phase < Phase::Transfer);
        for lane in 0..LANES.len() {
            let mut room = self.room(lane);
            while let Some(&action) = self.transfers[lane].front() {
                let weight = self.weight(action);
                let may_start = is_prepared || is_edit(&self.entries[action.entry], action.step);
                if !may_start || weight > room {
                    break;
                }
                self.transfers[lane].pop_front();
                tasks.push(self.take(action));
                room -= weight;
            }
        }
        tasks
    }

    /// Notes that a task has ended. Its paths stay busy.
    pub fn stopped(&mut self, task: &Task, has_succeeded: bool) {
        let Some(started) = self.started.get_mut(&task.entry.path) else { return };
        started.is_running = false;
        started.has_succeeded = has_succeeded;
        if has_succeeded
            && std::mem::take(&mut started.is_arriving)
            && let Some(count) =
                self.since.get(&task.entry.path).and_then(|since| self.arriving.get_mut(since))
        {
            *count = count.saturating_sub(1);
        }
    }

    /// Notes that a task's result is recorded. Both sides must be read again before its paths are planned.
    pub fn recorded(&mut self, task: &Task) {
        if let Some(started) = self.started.remove(&task.entry.path)
            && is_download(started.step, started.phase)
        {
            self.end_download(&task.entry.path, started.has_succeeded);
        }
        if matches!(task.step, Step::MoveFolder { .. } | Step::RenameFolder { .. }) {
            // No plan has had the folder's new files yet, which these deletes may have to wait for.
            self.last.clear();
        }
        for path in task.paths() {
            self.busy.paths.remove(path);
            self.busy.trees.remove(path);
        }
    }

    /// Whether further tasks wait only for results to be recorded.
    pub fn awaits_records(&self) -> bool {
        let others = || self.ordered_tasks().filter(|task| task.lane == OTHER_STEPS);
        let is_phase_over = others().next().is_some() && others().all(|task| !task.is_running);
        is_phase_over || self.started.values().all(|task| !task.is_running)
    }

    /// The ids of the local folders that tasks are moving in the store.
    pub fn moving_folder_ids(&self) -> BTreeSet<String> {
        self.started.values().flat_map(|task| &task.moved_folder_ids).cloned().collect()
    }

    /// Forgets the queue and all tasks, as after a crash.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// The paths that no scan or plan may touch.
    pub const fn busy(&self) -> &Busy {
        &self.busy
    }

    /// The paths of the running and the queued actions.
    pub fn pending(&self) -> impl Iterator<Item = &String> {
        let running = self.started.iter().filter(|(_, task)| task.is_running).map(|(path, _)| path);
        let queued =
            self.first.iter().chain(self.transfers.iter().flatten()).chain(self.last.values().flatten());
        running.chain(queued.chain(self.local_deletes.iter()).map(|action| &self.entries[action.entry].path))
    }

    /// Takes the local deletes that wait for downloads out of `actions`.
    fn queue_local_deletes(&mut self, entries: &[Entry], actions: &mut Vec<Action>) {
        self.failed_downloads.retain(|path| self.since.contains_key(path));
        self.old_names = take_renames(entries, actions, &self.failed_downloads);
        let planned = actions.iter().map(|action| (&entries[action.entry].path, action.step, action.phase));
        let started = self.started.iter().map(|(path, task)| (path, task.step, task.phase));
        let mut lacks_downloads = false;
        for (path, step, phase) in planned.chain(started) {
            // Only a later plan has the downloads that follow from these.
            lacks_downloads |=
                matches!(step, Step::KeepBoth | Step::SplitConflicts | Step::RenameFolder { .. });
            if is_download(step, phase) {
                self.local_deletes.add_download(self.since[path]);
            }
        }
        for action in actions.extract_if(.., |action| action.phase.awaits_downloads()) {
            let path = &entries[action.entry].path;
            if lacks_downloads {
                self.since.remove(path);
            } else {
                self.local_deletes.push(self.since[path], action);
            }
        }
    }

    /// After its first failure, a download goes on holding deletes. Otherwise its next attempt counts as a new download.
    fn end_download(&mut self, path: &str, has_succeeded: bool) {
        let Some(&round) = self.since.get(path) else { return };
        self.local_deletes.end_download(round);
        let has_failed_before = self.failed_downloads.remove(path) && !Bug::FailureHoldsDeletes.is_planted();
        if has_succeeded || has_failed_before {
            self.since.remove(path);
        } else {
            self.failed_downloads.insert(path.to_owned());
            self.local_deletes.postpone(round);
        }
    }

    fn clear_queue(&mut self) {
        self.first = VecDeque::new();
        self.transfers = Default::default();
        self.last.clear();
        self.arriving.clear();
        self.local_deletes = DeleteQueue::default();
    }

    /// The weight that a lane may start. It waits until it is half empty, so that many small tasks share one commit.
    fn room(&self, lane: usize) -> usize {
        let (_, places) = LANES[lane % LANES.len()];
        let most = places * FULL_WEIGHT;
        let tasks = self.started.values().filter(|task| task.lane == lane && task.is_running);
        let running: usize = tasks.map(|task| task.weight).sum();
        let is_batched = lane.is_multiple_of(LANES.len());
        if is_batched && running > most / 2 { 0 } else { most - running }
    }

    fn weight(&self, action: Action) -> usize {
        let entry = &self.entries[action.entry];
        if !self.uses_pages || !is_arrival(entry, action.step) || lane(entry, action) != 0 {
            return FULL_WEIGHT;
        }
        let size = transfer_size(entry, action.step) as usize;
        size.div_ceil(SMALL_BYTES / FULL_WEIGHT).clamp(1, FULL_WEIGHT)
    }

    fn next_other_step(&mut self) -> Option<Action> {
        if let Some(next) = self.first.front() {
            return if self.has_started(|phase| phase < next.phase) { None } else { self.first.pop_front() };
        }
        if self.has_started(|phase| phase < Phase::Transfer) {
            return None;
        }
        let are_local_files_gone = !self.has_started(|phase| phase == Phase::Trash);
        if let Some(action) = self.local_deletes.pop(are_local_files_gone) {
            return Some(action);
        }
        let is_prepared = self.busy.trees.is_empty();
        let are_files_gone = !self.has_started(|phase| phase == Phase::Discard);
        let may_start =
            |action: &mut Action| is_prepared && (action.phase == Phase::Discard || are_files_gone);
        let mut due = self
            .last
            .iter_mut()
            .filter(|(round, _)| self.arriving.get(round).is_none_or(|count| *count == 0));
        due.find_map(|(_, queue)| queue.pop_front_if(may_start))
    }

    fn has_started(&self, is_meant: impl Fn(Phase) -> bool) -> bool {
        self.ordered_tasks().any(|task| is_meant(task.phase))
    }

    /// The started tasks that later phases wait for. A folder's move may take minutes, and a later plan has left out the paths
    /// that depend on it.
    fn ordered_tasks(&self) -> impl Iterator<Item = &StartedTask> {
        let is_earlier_move = |task: &StartedTask| task.moves_since.is_some_and(|round| round < self.round);
        self.started.values().filter(move |task| !is_earlier_move(task) || Bug::MoveHoldsSaves.is_planted())
    }

    fn take(&mut self, action: Action) -> Task {
        let mut task = Task::new(&self.entries, action);
        if let Some(old) = self.old_names.remove(&action.entry) {
            task = task.taking(&self.entries[old]);
        }
        let started = StartedTask {
            step: action.step,
            phase: action.phase,
            lane: lane(&task.entry, action),
            weight: self.weight(action),
            is_running: true,
            has_succeeded: false,
            is_arriving: is_arrival(&task.entry, action.step),
            moves_since: matches!(action.step, Step::MoveFolder { .. }).then_some(self.round),
            moved_folder_ids: task.moved_folder_ids(),
        };
        debug_assert!(!task.paths().any(|path| self.busy.covers(path)), "{task:?} is planned twice");
        self.started.insert(task.entry.path.clone(), started);
        self.busy.paths.extend(task.paths().map(str::to_owned));
        if matches!(task.step, Step::MoveFolder { .. } | Step::RenameFolder { .. }) {
            self.busy.trees.extend(task.paths().map(str::to_owned));
        }
        task
    }
}

pub fn transfer_size(entry: &Entry, step: Step) -> u64 {
    match (step, entry.local_content(), entry.remote_content()) {
        (Step::Upload, Some(Content::File { size, .. }), _)
        | (Step::Download, _, Some(Content::File { size, .. })) => *size,
        _ => 0,
    }
}

/// Whether a task is in the lane of the smallest files, or stores a folder's marker.
pub fn is_small_transfer(task: &Task) -> bool {
    let (largest, _) = LANES[0];
    matches!(task.phase, Phase::Transfer | Phase::MakeMarkers)
        && transfer_size(&task.entry, task.step) <= largest
}

fn lane(entry: &Entry, action: Action) -> usize {
    if action.phase != Phase::Transfer {
        return OTHER_STEPS;
    }
    let size = if Bug::OneLane.is_planted() { u64::MAX } else { transfer_size(entry, action.step) };
    LANES.partition_point(|(largest, _)| *largest < size)
}

fn is_edit(entry: &Entry, step: Step) -> bool {
    step == Step::Upload && entry.remote.is_some()
}

/// Whether a step brings a file to the disk.
fn is_download(step: Step, phase: Phase) -> bool {
    step == Step::Download && phase == Phase::Transfer
}

/// Whether a step brings a file to the store.
fn is_arrival(entry: &Entry, step: Step) -> bool {
    step == Step::Upload && !entry.is_folder()
}
