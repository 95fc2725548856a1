//! The rounds of one folder: read both sides, plan, and work. Tasks go on from one round to the next.
//!
//! | module | owns |
//! | --- | --- |
//! | `locked_folder`, `reader` | opening a folder for one sync; reading both sides |
//! | `quotas` | the room that refused files wait for |
//! | `shared_folders` | what the planner needs to tell whether a shared folder was replaced |
//! | `once`, `watch`, `dry_run`, `install`, `signals` | when rounds run: by default and under each of these flags; when they stop |

pub mod dry_run;
pub mod install;
mod locked_folder;
pub mod once;
mod quotas;
mod reader;
mod shared_folders;
mod signals;
pub mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use kepler_local::platform::memory;
use kepler_protocol::time::UnixMillis;
use kepler_requests::{Cause, Client};
use kepler_sync::{
    Action, Content, Departure, Entry, Pause, Plan, Step, Successors, Task, is_git_object, plan,
};
use kepler_terminal::report::Report;
use tokio::time::{Instant, sleep, sleep_until};

use self::locked_folder::Folder;
use self::reader::Reader;
use super::Config;
use super::disk::{Abilities, Disk, LateWrites, Trash};
use super::feed::{Announcer, Departures, approvals, moves, protected_folders, quoted};
use super::status::{
    self, Condition, Conflicts, FailedFiles, Progress, Sample, Status, question, refusals, step_lines,
};
use super::transfers::{Failures, FinishedTask, Healer, INCOMING, TaskResult, Work, make_way};
use crate::ignore_files::{self, is_ignore_file};

/// While there is a backlog, it gets at least this many times as long as the reading and planning before it took.
const WORK_FACTOR: u32 = 3;

/// The longest time for which a backlog keeps new changes unread.
const MAX_UNREAD: Duration = Duration::from_secs(30);

/// How often the progress of long transfers is recorded.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// The key of the [`Successors`] in the state.
const SUCCESSORS: &str = "successors";

pub struct Session<'a> {
    folder: &'a Folder,
    config: &'a Config,
    reader: Reader<'a>,
    work: Work<'a>,
    failed: Failures,
    late_writes: LateWrites<'a>,
    healer: Healer,
    announcer: Announcer,
    is_healing: bool,
    /// Whether a new file is known to have just appeared. Those of a first pass may be of any age.
    sees_arrivals: bool,
    /// Whether a pass has ended in this run.
    has_passed: bool,
    /// The text of the open question.
    question: Option<String>,
    successors: Successors,
    /// The deletes that wait for a file that cannot be sent, with the reasons.
    waiting_deletes: BTreeMap<String, String>,
    departures: Departures,
    /// The folders that have left the disk, although the user may not move or delete them.
    protected_folders: Vec<String>,
    /// The shared folders that are fetched again, until the user is told.
    kept_folders: Vec<String>,
    /// How many copies of rules the user knows of.
    reported_copies: usize,
    /// The same for the former names of folders.
    reported_names: usize,
    started_at: UnixMillis,
    progress: Progress,
    pub new_conflicts: Conflicts,
}

impl<'a> Session<'a> {
    pub fn new(client: &Client, config: &'a Config, folder: &'a Folder, disk: &'a Disk<'a>) -> Result<Self> {
        Abilities::refresh(&folder.home, &folder.state)?;
        let mut session = Self {
            folder,
            config,
            reader: Reader::new(client, config, folder),
            work: Work::new(disk, config, &folder.writer)?,
            failed: Failures::default(),
            late_writes: LateWrites::new(disk, config),
            healer: Healer::default(),
            announcer: Announcer::default(),
            is_healing: false,
            sees_arrivals: status::was_idle_lately(&folder.state),
            has_passed: false,
            question: None,
            successors: folder.state.get(SUCCESSORS)?.unwrap_or_default(),
            waiting_deletes: BTreeMap::new(),
            departures: Departures::default(),
            protected_folders: Vec::new(),
            kept_folders: Vec::new(),
            reported_copies: config.filter.copies().len(),
            reported_names: config.filter.former_names().len(),
            started_at: SystemTime::now().into(),
            progress: Progress::default(),
            new_conflicts: Conflicts::default(),
        };
        session.reader.unknown.hints = folder.hints.clone();
        session.publish(Condition::Working)?;
        Ok(session)
    }

    /// Reads both sides, plans, and works until nothing is left or `news` ends. Records the result for `--status`.
    ///
    /// [`Condition::Working`] means that another round is due at once. After any other result, one is due at
    /// [`Session::next_look`], or when the [store has changed](Session::store_changed).
    pub async fn round(
        &mut self,
        report: &mut Report<'_>,
        news: impl Future<Output = ()>,
    ) -> Result<Condition> {
        let mut result = Box::pin(self.read_and_work(report, news)).await;
        if let Err(error) = result {
            let client = self.reader.worker.as_ref().unwrap_or(&self.reader.client);
            result =
                Err(self.work.beside(Box::pin(refusals::explain(error, client, &self.folder.home))).await);
        }
        self.folder.home.check()?;
        let published = self.publish(match &result {
            Ok(condition) => condition.clone(),
            Err(error) if Cause::of(error) == Cause::Unavailable => Condition::Offline(format!("{error:#}")),
            Err(error) => Condition::Failed(format!("{error:#}")),
        });
        if self.config.watches && result.as_ref().is_err_and(|error| Cause::of(error) != Cause::Unavailable) {
            // If this fails, the report goes with the next request.
            let _ = self.work.beside(self.reader.report()).await;
        }
        result.and_then(|condition| published.map(|()| condition))
    }

    /// Reads both sides and plans, without taking any step.
    pub async fn preview(&mut self) -> Result<(Vec<Entry>, Vec<Action>)> {
        let client = self.read().await?;
        self.plan(&client).await
    }

    /// Lets the tasks that are under way go on while `other` runs.
    pub async fn beside<T>(&mut self, other: impl Future<Output = T>) -> T {
        self.work.beside(other).await
    }

    /// Cancels the tasks that are under way, and records those that are complete.
    pub async fn stop(&mut self, report: &mut Report<'_>) -> Result<()> {
        self.work.halt().await;
        self.record(report).map(drop)
    }

    /// Waits until the store has changes that no running move holds back, or such a move has ended.
    pub fn store_changed(&self) -> impl Future<Output = Result<()>> + use<'a> {
        self.reader.store_changed()
    }

    /// Whether changes wait for a move in the store.
    pub const fn awaits_move(&self) -> bool {
        self.reader.awaits_move
    }

    /// Waits until a program has written to a file in the trash.
    pub fn trash_changed(&self) -> impl Future<Output = ()> + use<'a> {
        self.late_writes.wait()
    }

    /// When a path that was put off has to be looked at again.
    pub fn next_look(&self) -> Option<Instant> {
        self.reader.waiting.next_look()
    }

    /// Whether tasks are running or queued.
    pub fn has_work(&self) -> bool {
        self.work.scheduler.pending().next().is_some()
    }

    pub fn node_count(&self) -> usize {
        self.reader.client.candidates()
    }

    /// Whether the last round only checked files for damage.
    pub const fn is_healing(&self) -> bool {
        self.is_healing
    }

    /// The files that were too new at their last scan for their stamps to be trusted.
    pub fn recent_files(&self) -> Result<Vec<String>> {
        Ok(self.folder.state.recent()?.into_iter().filter(|path| !self.reader.unknown.covers(path)).collect())
    }

    /// A file whose content is only on this machine, if there is one.
    pub fn unsent_file(&self) -> Result<Option<String>> {
        for path in self.reader.unsettled()? {
            if self.folder.state.entry(&path)?.is_unsent() {
                return Ok(Some(path));
            }
        }
        Ok(self.reader.waiting.files().next().cloned())
    }

    /// Has the next round try again what has failed.
    pub fn retry(&mut self) {
        self.announcer.failed.clear();
        self.failures().for_each(|(path, _)| self.folder.hints.add(path));
        self.failed.retry();
    }

    pub fn failures(&self) -> impl Iterator<Item = (&String, &String)> {
        self.failed
            .iter()
            .chain(&self.reader.inaccessible)
            .chain(&self.reader.unknown.unreadable)
            .chain(&self.late_writes.failed)
            .chain(&self.announcer.failed)
    }

    /// The failures, for a notification. Unless they `have_lasted`, only a refusal is known to stay.
    pub fn failed_files(&self, have_lasted: bool) -> FailedFiles {
        let refusal = self.failed.first_refusal().or(self.reader.inaccessible.first_key_value());
        let lasting = if have_lasted { refusal.or(self.failures().next()) } else { refusal };
        FailedFiles {
            count: self.failures().count(),
            lasting: lasting.map(|(path, why)| format!("{path}: {why}")),
        }
    }

    pub fn skipped(&self) -> impl Iterator<Item = (&String, &String)> {
        self.reader
            .unknown
            .skipped
            .iter()
            .chain(&self.reader.unfit)
            .chain(&self.reader.unshared)
            .chain(&self.waiting_deletes)
            .chain(&self.reader.bad_rules)
            .chain(&self.announcer.refused)
    }

    /// Why some folders cannot be watched.
    pub fn unwatched(&self) -> Option<String> {
        self.folder.hints.watches.unwatched().values().next().cloned()
    }

    /// The text of the open question.
    pub fn question(&self) -> Option<&str> {
        self.question.as_deref()
    }

    async fn read_and_work(
        &mut self,
        report: &mut Report<'_>,
        news: impl Future<Output = ()>,
    ) -> Result<Condition> {
        let had_results = self.record(report)?;
        for path in self.work.beside(self.late_writes.bring_back()).await? {
            step_lines::conflict(&path, report)?;
        }
        let began = Instant::now();
        let client = self.read().await?;
        self.take_answer(&client).await?;
        if !self.reader.moves.in_the_way.is_empty() {
            self.clear_names_of_shared_folders(report).await?;
            return Ok(Condition::Working);
        }
        let (entries, mut actions) = self.plan(&client).await?;
        for folder in self.kept_folders.drain(..) {
            step_lines::kept_folder(&folder, report);
        }
        for copy in self.config.filter.copies().iter().skip(self.reported_copies) {
            step_lines::copied_rule(copy, report);
            self.reported_copies += 1;
        }
        let former_names = self.config.filter.former_names();
        for name in former_names.iter().skip(self.reported_names) {
            step_lines::former_name(name, report);
        }
        self.reported_names = former_names.len();
        let running = self.running_entries()?;
        self.progress.plan(&entries, &actions, &running);
        await_ignore_files(&entries, &mut actions, &running);
        let held = self.held_new_files()?;
        let unready: Vec<&str> = self.reader.waiting.files().chain(&held).map(String::as_str).collect();
        let in_the_way = self.work.scheduler.replan(entries, actions, &unready);
        self.work.cancel(&in_the_way);
        let earliest = Instant::now() + (began.elapsed() * WORK_FACTOR).min(MAX_UNREAD);
        let next_look = self.next_look();
        let until = async {
            sleep_until(earliest).await;
            tokio::select! {
                () = news => {}
                () = sleep_until(next_look.unwrap_or(earliest)), if next_look.is_some() => {}
            }
        };
        let worked = self.work_until(&client, report, until).await;
        if worked.is_err() {
            self.stop(report).await?;
        }
        self.is_healing = false;
        if worked? || had_results {
            return Ok(Condition::Working);
        }
        let resting = self.question.clone().map_or(Condition::Idle, Condition::Paused);
        if self.is_pass_unfinished() {
            return Ok(resting);
        }
        if !self.reader.is_read_only && self.healer.step(&client, self.config, &self.folder.state).await? {
            self.is_healing = true;
            return Ok(Condition::Working);
        }
        self.tidy()?;
        Trash::new(&self.folder.home, &self.folder.state).shrink(&client, self.config).await?;
        Ok(resting)
    }

    /// Whether more work is certain to follow, although no task can start now.
    fn is_pass_unfinished(&self) -> bool {
        !self.reader.waiting.hashing.is_idle() || self.awaits_move()
    }

    async fn read(&mut self) -> Result<Client> {
        // A long scan or a silent node must not look like "up to date".
        let wakes = !self.folder.hints.is_empty() && status::is_idle(&self.folder.state)?;
        if wakes {
            self.publish(Condition::Working)?;
        }
        let busy = self.work.scheduler.busy().clone();
        self.work.beside(self.failed.await_freed_names()).await;
        self.work.beside(self.reader.scan(&busy)).await?;
        if wakes {
            self.publish(Condition::Working)?;
        }
        self.work.beside(self.reader.catch_up()).await
    }

    /// Moves aside the local folders that have the names of shared folders.
    async fn clear_names_of_shared_folders(&mut self, report: &mut Report<'_>) -> Result<()> {
        self.stop(report).await?;
        while let Some(folder) = self.reader.moves.in_the_way.pop_first() {
            let aside = make_way(&self.folder.disk(), self.config, &folder)
                .with_context(|| format!("a shared folder has the name {folder}, so rename yours"))?;
            moves::save(&self.folder.state, &self.reader.moves)?;
            if let Some(aside) = aside {
                step_lines::made_way(&folder, &aside, report);
                self.new_conflicts.add(&folder);
            }
        }
        Ok(())
    }

    /// Applies the user's answer, and passes an approval on.
    async fn take_answer(&mut self, client: &Client) -> Result<()> {
        let Folder { state, home, .. } = self.folder;
        let transaction = state.begin()?;
        let mut approved = question::apply_answer(state, home, &mut self.reader.moves)?;
        if !self.reader.moves.in_the_way.is_empty() {
            moves::save(state, &self.reader.moves)?;
        }
        transaction.commit()?;
        approved.retain(|(path, _)| self.reader.may_write(path));
        self.announcer.queue(state, approved)?;
        self.work.beside(self.announcer.send(client, &self.config.prefix, state)).await
    }

    /// Returns the entries that differ with their actions.
    async fn plan(&mut self, client: &Client) -> Result<(Vec<Entry>, Vec<Action>)> {
        let Folder { state, home, .. } = self.folder;
        let prefix = &self.config.prefix;
        let (mut entries, mut planned) = self.plan_entries(client).await?;
        if let Some(question) = &planned.question
            && matches!(
                question.pause,
                Pause::MassDeletion { local: 1.., .. }
                    | Pause::SharedFolder { local: 1.., .. }
                    | Pause::FolderGone
            )
        {
            let versions = question::incoming_deletions(&entries, question);
            // If this fails, the user is asked.
            let approved =
                self.work.beside(approvals::approved(client, prefix, &versions)).await.unwrap_or_default();
            if !approved.is_empty() {
                question::accept(state, &entries, question, &approved)?;
                (entries, planned) = self.plan_entries(client).await?;
            }
        }
        let Plan { mut actions, question } = planned;
        // A folder that the user is asked about is not fetched yet.
        for at in question.iter().flat_map(|question| &question.held) {
            self.kept_folders.retain(|folder| *folder != entries[*at].path);
        }
        self.follow_planned_renames(&entries, &actions)?;
        let remedy = self.departures.remedy(self.config, &home.root);
        self.question =
            question::ask(state, home, &entries, question.as_ref(), &remedy, &self.reader.moves.shared)?;
        self.note_waiting_deletes()?;
        // A folder that the store only implies is made here, and then looks new.
        let is_marker = |action: &Action| action.step == Step::Upload && entries[action.entry].is_folder();
        actions.retain(|action| !is_marker(action) || self.reader.may_write(&entries[action.entry].path));
        self.failed.filter(&entries, &mut actions, self.work.scheduler.busy());
        Ok((entries, actions))
    }

    /// Copies the rules of the renamed folders that only their files have identified.
    fn follow_planned_renames(&self, entries: &[Entry], actions: &[Action]) -> Result<()> {
        for action in actions {
            if let Step::MoveFolder { from } | Step::RenameFolder { from } = action.step {
                self.folder
                    .rules(self.config)
                    .follow_local(&entries[from].path, &entries[action.entry].path)?;
            }
        }
        Ok(())
    }

    async fn plan_entries(&mut self, client: &Client) -> Result<(Vec<Entry>, Plan)> {
        loop {
            let entries = self.differing_entries(client).await?;
            self.read_quotas(client, &entries).await?;
            let departure = self.work.beside(self.departures.find(client, self.config, &entries)).await?;
            if let Some(planned) = self.try_to_plan(&entries, departure)? {
                return Ok((entries, planned));
            }
        }
    }

    async fn differing_entries(&mut self, client: &Client) -> Result<Vec<Entry>> {
        let state = &self.folder.state;
        let busy = self.work.scheduler.busy();
        let mut entries = self.reader.reconcile(busy)?;
        self.reader.unfit.extend(Abilities::of(state)?.leave_out(state, &mut entries)?);
        if !self.reader.is_read_only {
            for path in self.paths_in_the_way()?.into_iter().filter(|path| !busy.covers(path)) {
                let at = entries.binary_search_by(|entry| entry.path.cmp(&path));
                if let Err(at) = at {
                    entries.insert(at, state.entry(&path)?);
                }
                entries[at.unwrap_or_else(|at| at)].is_in_the_way = true;
            }
        }
        self.protected_folders =
            self.work.beside(protected_folders::missing(client, &self.config.prefix, &entries)).await?;
        for folder in &self.protected_folders {
            if protected_folders::keep(state, folder, &mut entries)? {
                self.kept_folders.push(folder.clone());
            }
        }
        self.add_unread_files(&mut entries)?;
        let is_read = |folder: &str| self.reader.has_read(folder);
        shared_folders::adopt_copies(state, &self.reader.moves, is_read, &mut entries)?;
        shared_folders::add_markers(state, &self.reader.moves, &mut entries)?;
        Ok(entries)
    }

    /// `None` if the disk cannot follow a folder's move, so that its entries have to be reconciled again.
    fn try_to_plan(&mut self, entries: &[Entry], departure: Departure) -> Result<Option<Plan>> {
        let state = &self.folder.state;
        let mut moving = self.work.scheduler.moving_folder_ids();
        for path in &self.reader.moves.running {
            moving.extend(state.entry(path)?.synchronized_folder_id().map(str::to_owned));
        }
        let unsent = self.unsent_files()?;
        let running = self.running_entries()?;
        let full_quotas = self.full_quotas(entries, &unsent, &running)?;
        // Counting reads the whole table, and only deletions need it.
        let is_void = |content: Option<&Content>| content.is_none_or(Content::is_empty_file);
        let may_delete = |entry: &Entry| {
            !entry.is_folder()
                && entry.base_version().is_some()
                && (is_void(entry.local_content()) || is_void(entry.remote_content()))
        };
        let unhashed: Vec<_> =
            self.reader.waiting.hashing.files().map(|(path, size)| (path.as_str(), size)).collect();
        let has_deletions = entries.iter().any(may_delete);
        let folder = kepler_sync::Folder {
            files: if has_deletions { state.files_with_base()? } else { 0 },
            recent_deletions: state.recent_deletions()?,
            recent_losses: if has_deletions { state.recent_losses()? } else { 0 },
            has_settled: &|content| match content {
                Content::File { cid, .. } => matches!(state.settled_file_with(*cid), Ok(Some(_))),
                _ => false,
            },
            is_young: &|path| state.is_young(path).unwrap_or(false),
            is_stored: &|folder| state.is_stored(folder).unwrap_or(true),
            has_stored_files: &|folder| {
                !state.stored_in(folder).is_ok_and(|paths| paths.iter().all(|path| path.ends_with('/')))
            },
            may_move: &|folder| {
                !self.failed.has_refused_move(folder) && !self.protected_folders.iter().any(|it| it == folder)
            },
            unhashed: &unhashed,
            moving: &moving,
            unsent: &unsent,
            full_quotas: full_quotas.as_ref(),
            disk_room: if has_deletions {
                Trash::new(&self.folder.home, state).disk_room()?
            } else {
                u64::MAX
            },
            running: &running,
            departure,
            names_left: &|folder| state.synchronized_names(folder).unwrap_or(u64::MAX),
        };
        if self.reader.moves.forget_impossible(entries, &folder) {
            moves::save(state, &self.reader.moves)?;
            return Ok(None);
        }
        Ok(Some(plan(entries, &folder, &self.reader.moves, &mut self.successors)))
    }

    /// The local files that have failed, in this run or an earlier one, and that the store still lacks.
    fn unsent_files(&self) -> Result<Vec<Entry>> {
        let mut unmoved = Vec::new();
        for folder in self.failed.unmoved_folders() {
            unmoved.extend(self.folder.state.all_in(folder)?);
            // Files may wait for these names.
            unmoved.extend(crate::focus::lineage(folder).map(|part| part.trim_end_matches('/').to_owned()));
        }
        let paths: BTreeSet<&String> =
            self.failures().map(|(path, _)| path).chain(self.successors.unsent()).chain(&unmoved).collect();
        let mut unsent = Vec::new();
        for path in paths.into_iter().filter(|path| !self.reader.leaves_alone(path)) {
            let entry = self.folder.state.entry(path)?;
            let is_new_and_unread =
                entry.base_version().is_none() && self.reader.unknown.unreadable.contains_key(path);
            if entry.is_unsent() || is_new_and_unread {
                unsent.push(entry);
            }
        }
        Ok(unsent)
    }

    /// Stores which deletes the last plan has held back.
    fn note_waiting_deletes(&mut self) -> Result<()> {
        let why = |path: &String| {
            let name = quoted(&format!("{}{path}", self.config.prefix));
            format!("its deletion waits until the new files are sent; `kepler rm {name}` deletes it now")
        };
        self.waiting_deletes =
            self.successors.waiting_deletes().map(|path| (path.clone(), why(path))).collect();
        self.folder.state.set(SUCCESSORS, &self.successors)
    }

    /// The new local files that wait for a move in the store.
    fn held_new_files(&self) -> Result<Vec<String>> {
        if !self.awaits_move() {
            return Ok(Vec::new());
        }
        let moves = &self.reader.moves;
        self.folder.state.new_local_files(|path| moves.holds(path) || moves.awaits_rename(path))
    }

    /// Adds the files that a scan has put off. They have no step of their own, but go with their folder if it is renamed.
    fn add_unread_files(&self, entries: &mut Vec<Entry>) -> Result<()> {
        if !entries.iter().any(|entry| entry.is_folder() && entry.base_version().is_some()) {
            return Ok(());
        }
        for path in self.reader.waiting.files() {
            let Err(at) = entries.binary_search_by(|entry| entry.path.cmp(path)) else { continue };
            let mut entry = self.folder.state.entry(path)?;
            entry.is_unread = true;
            if !entry.is_empty() && !self.work.scheduler.busy().covers(path) {
                entries.insert(at, entry);
            }
        }
        Ok(())
    }

    /// The entries of the tasks that are under way.
    fn running_entries(&self) -> Result<Vec<Entry>> {
        let scheduler = &self.work.scheduler;
        let running = scheduler.pending().take_while(|path| scheduler.busy().covers(path));
        running.map(|path| self.folder.state.entry(path)).collect()
    }

    /// The stored paths that this disk cannot hold beside another stored one, as far as a download has run into that: a file
    /// with the name of a folder, or a second spelling of a name.
    fn paths_in_the_way(&self) -> Result<BTreeSet<String>> {
        let state = &self.folder.state;
        let mut files = BTreeSet::new();
        for path in self.failed.taken_names() {
            for file in crate::focus::lineage(path).map(|part| part.trim_end_matches('/')) {
                if state.entry(file)?.remote.is_some() && state.is_stored(&format!("{file}/"))? {
                    files.insert(file.to_owned());
                }
            }
        }
        let disk = self.folder.disk();
        let parts: BTreeSet<_> = self.failed.taken_names().flat_map(crate::focus::lineage).collect();
        for part in parts {
            let is_stored = if part.ends_with('/') {
                state.is_stored(part)?
            } else {
                state.entry(part)?.remote.is_some()
            };
            if is_stored && self.reader.may_write(part) && disk.has_synchronized_twin(part)? {
                files.insert(part.to_owned());
            }
        }
        Ok(files)
    }

    /// Runs tasks until none is left, or `until` ends. Returns whether there is reason for another round at once.
    async fn work_until(
        &mut self,
        client: &Client,
        report: &mut Report<'_>,
        until: impl Future<Output = ()>,
    ) -> Result<bool> {
        let state = &self.folder.state;
        let mut until = pin!(until);
        let mut has_acted = false;
        if self.has_work() {
            self.publish(Condition::Working)?;
        }
        // It keeps the notes of the trash from costing a commit each.
        let _transaction = state.begin_lasting()?;
        loop {
            self.work.start(client, &report.bar).await?;
            if !self.work.is_busy() {
                return Ok(has_acted);
            }
            tokio::select! {
                biased;
                () = &mut until => return Ok(true),
                () = self.work.progress() => {}
                () = sleep(PROGRESS_EVERY) => {
                    self.progress.observe(report.bar.position());
                    self.publish(Condition::Working)?;
                    state.commit_so_far()?;
                }
            }
            if self.work.is_record_due() {
                has_acted |= self.record(report)?;
            }
        }
    }

    /// Commits and prints the results of the tasks that have ended. Returns whether any had an effect or failed.
    fn record(&mut self, report: &mut Report<'_>) -> Result<bool> {
        let state = &self.folder.state;
        if !self.work.has_results() {
            return Ok(false);
        }
        let _transaction = state.begin_lasting()?;
        let mut halt = None;
        let mut has_acted = false;
        let mut done = Vec::new();
        for FinishedTask { task, ending, .. } in self.work.record()? {
            has_acted |= !matches!(ending, TaskResult::Skipped);
            match ending {
                TaskResult::Done(outcome) => {
                    self.note(&task)?;
                    self.progress.complete(&task);
                    self.progress.observe(report.bar.position());
                    if step_lines::is_conflict(&task, &outcome) {
                        self.new_conflicts.add(&task.entry.path);
                    }
                    task.paths()
                        .filter(|path| is_ignore_file(path))
                        .for_each(|path| self.folder.hints.add(path));
                    self.failed.record(&task, None);
                    done.push((task, outcome));
                }
                TaskResult::Failed(error) => self.failed.record(&task, Some(&error)),
                TaskResult::Halted(error) => halt = halt.or(Some(error)),
                TaskResult::Skipped | TaskResult::Cancelled => {}
            }
        }
        self.publish(Condition::Working)?;
        state.commit_so_far()?;
        done.iter().try_for_each(|(task, outcome)| step_lines::print(task, outcome, report))?;
        halt.map_or(Ok(has_acted), Err)
    }

    /// Notes what a completed task means for later questions.
    fn note(&self, task: &Task) -> Result<()> {
        let entry = &task.entry;
        if let Some(version) = entry.base_version()
            && task.is_loss
        {
            self.folder.state.note_deletion(&entry.path, version)?;
        }
        if task.is_deletion && !is_git_object(&entry.path) {
            self.folder.state.count_deletion(&entry.path)?;
        }
        if self.sees_arrivals && task.brings_young_file(SystemTime::now().into()) {
            self.folder.state.note_arrival(&entry.path)?;
        }
        Ok(())
    }

    /// What is done once there is no work.
    fn tidy(&mut self) -> Result<()> {
        self.progress = Progress::default();
        let Folder { home, state, .. } = self.folder;
        if self.failures().next().is_none() {
            // No download is left to resume. What cannot be removed is tried again after the next pass.
            let _ = std::fs::remove_dir_all(home.path(INCOMING));
        }
        if self.config.watches {
            self.sees_arrivals = true;
            self.has_passed = true;
            memory::release_freed();
        }
        state.forget_old_arrivals()?;
        state.forget_unused_aliases()?;
        Trash::new(home, state).expire()
    }

    fn publish(&self, condition: Condition) -> Result<()> {
        let state = &self.folder.state;
        let is_file = |path: &&String| !path.ends_with('/');
        let unsettled;
        let waiting = self.reader.waiting.files();
        let pending = if self.has_work() {
            Sample::of(self.work.scheduler.pending().chain(waiting).filter(is_file))
        } else {
            let is_done = |path: &str| {
                !self.reader.may_write(path) && state.entry(path).is_ok_and(|it| it.for_reader().is_settled())
            };
            unsettled = self.reader.unsettled()?;
            Sample::of(unsettled.iter().filter(|path| !is_done(path)).chain(waiting).filter(is_file))
        };
        let condition = match condition {
            Condition::Idle if self.is_pass_unfinished() => Condition::Working,
            condition => condition,
        };
        self.reader.device.report(&condition, self.question(), self.failures().next());
        // Files that wait for more nodes are pending, not failed.
        let awaits_nodes = self.failed.iter().any(|(path, _)| self.failed.awaits_nodes(path));
        let condition = match (condition, &self.question) {
            (Condition::Working | Condition::Idle, Some(question)) => Condition::Paused(question.clone()),
            (Condition::Idle, None) if self.next_look().is_some() => Condition::Working,
            (Condition::Idle, None) if awaits_nodes => {
                Condition::Offline("the cluster cannot save changes now; see `kepler status`".to_owned())
            }
            (condition, _) => condition,
        };
        let failed =
            Sample::with_reasons(self.failures().filter(|(path, _)| !self.failed.awaits_nodes(path)));
        let skipped = Sample::with_reasons(self.skipped());
        let unwatched = Sample::with_reasons(self.folder.hints.watches.unwatched().iter());
        let status = Status {
            condition,
            pending,
            failed,
            skipped,
            unwatched,
            moving: Sample::of(self.reader.moves.running.iter().filter(|_| self.awaits_move())),
            started_at: Some(self.started_at),
            last_contact: self.reader.last_contact,
            progress: self.progress,
            first_pass_done: self.has_passed,
        };
        status.save(state)
    }
}

/// Holds back the steps in a folder whose ignore file is about to arrive, since its rules may exclude them. The local
/// deletes wait too, since those steps may bring their replacements.
fn await_ignore_files(entries: &[Entry], actions: &mut Vec<Action>, running: &[Entry]) {
    let arrives =
        |action: &&Action| matches!(action.step, Step::Download | Step::KeepBoth | Step::CheckHistory);
    let arriving = actions.iter().filter(arrives).map(|action| &entries[action.entry]).chain(running);
    let files = arriving.map(|entry| entry.path.as_str()).filter(|path| is_ignore_file(path));
    let folders: BTreeSet<&str> = files.map(|path| path.trim_end_matches(ignore_files::NAME)).collect();
    if folders.is_empty() {
        return;
    }
    actions.retain(|action| !action.phase.awaits_downloads());
    actions.retain(|action| {
        let path = &entries[action.entry].path;
        let mut above = crate::focus::lineage(path).filter(|part| part != path).chain([""]);
        let own = is_ignore_file(path).then(|| path.trim_end_matches(ignore_files::NAME));
        !above.any(|folder| folders.contains(folder) && own != Some(folder))
    });
}
