//! One locked folder, and its rounds: read both sides, plan, act.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_local::paths::LONGEST_PART;
use kepler_local::platform::{HAS_LINKS, host_name, names};
use kepler_requests::{Cause, Client};
use kepler_sync::{Action, Content, Entry, Folder, Phase, Plan, Step, plan};
use kepler_terminal::report::Report;

use super::batch::{self, Batch};
use super::disk::Disk;
use super::failures::Failures;
use super::feed::{Feed, check_access, check_is_no_file};
use super::hints::Hints;
use super::home::{Home, id_of};
use super::receive::INCOMING;
use super::scan::{Scan, Unknown};
use super::state::State;
use super::status::{self, Condition, Sample, Status};
use super::trash::Trash;
use super::{Config, members};

/// The most rounds of a pass. A conflict after a new listing takes five.
const MAX_ROUNDS: usize = 12;

/// The most scans of a round.
const MAX_SCANS: usize = 5;

/// After transfers of this length, a watching sync looks for newer changes.
const REPLAN_AFTER: Duration = Duration::from_secs(30);

pub struct Session<'a> {
    given: Client,
    /// `given` with its other members.
    pub client: Client,
    /// The same nodes, probed while they keep a request waiting. `None` until one has answered.
    worker: Option<Client>,
    is_read_only: bool,
    config: &'a Config,
    writer: String,
    state: State,
    /// After `state`, so that the lock outlasts the database.
    pub home: Home,
    pub hints: Arc<Hints>,
    unknown: Unknown,
    /// Stored names that this system cannot hold, with the reasons.
    unfit: BTreeMap<String, String>,
    failed: Failures,
}

impl<'a> Session<'a> {
    pub fn open(client: &Client, local: &Path, config: &'a Config) -> Result<Self> {
        let home = Home::lock(local)?;
        let state = State::open(&home.database())?;
        status::check_folder(&state, &home, &config.prefix)?;
        // Without the note, a folder that has lost its state is merged again, which deletes nothing.
        let _ = home.remember();
        let hints = Arc::new(Hints::default());
        hints.add("");
        let (unknown, unfit, failed) = Default::default();
        let session = Self {
            given: client.clone(),
            client: members::recall(client).warning_on(client.listener.clone()),
            worker: None,
            is_read_only: false,
            config,
            // A copy of the folder has the same random id, but another path or host.
            writer: id_of(&home.root.join(format!("{} {}", host_name(), state.random_id()?))),
            state,
            home,
            hints,
            unknown,
            unfit,
            failed,
        };
        session.publish(Condition::Working)?;
        Ok(session)
    }

    /// Runs rounds until there is nothing more to do, and records the result for `--status`.
    pub async fn pass(&mut self, report: &mut Report<'_>) -> Result<Condition> {
        let mut result = Ok(Condition::Working);
        for _ in 0..MAX_ROUNDS {
            if matches!(result, Ok(Condition::Working)) {
                result = Box::pin(self.round(report)).await;
            }
        }
        self.home.check()?;
        let published = self.publish(match &result {
            Ok(condition) => condition.clone(),
            Err(error) if Cause::of(error) == Cause::Unavailable => Condition::Offline(format!("{error:#}")),
            Err(error) => Condition::Failed(format!("{error:#}")),
        });
        result.and_then(|condition| published.map(|()| condition))
    }

    /// Waits until the store has changes.
    pub async fn wait_for_store(&self) -> Result<()> {
        self.feed(&self.client).wait().await
    }

    /// The files that were too new at their last scan for their stamps to be trusted.
    pub fn recent_files(&self) -> Result<Vec<String>> {
        Ok(self.state.recent()?.into_iter().filter(|path| !self.unknown.covers(path)).collect())
    }

    /// Has the next pass try again what has failed.
    pub fn retry(&mut self) {
        self.failures().for_each(|(path, _)| self.hints.add(path));
        self.failed.clear();
    }

    pub fn failures(&self) -> impl Iterator<Item = (&String, &String)> {
        self.failed.iter().chain(&self.unknown.unreadable)
    }

    pub fn skipped(&self) -> impl Iterator<Item = (&String, &String)> {
        self.unknown.skipped.iter().chain(&self.unfit)
    }

    async fn round(&mut self, report: &mut Report<'_>) -> Result<Condition> {
        // A long scan or a silent node must not look like "up to date".
        let wakes = !self.hints.is_empty() && status::is_idle(&self.state)?;
        if wakes {
            self.publish(Condition::Working)?;
        }
        self.failed.await_freed_names().await;
        self.scan().await.inspect_err(|_| self.hints.add(""))?;
        if wakes {
            self.publish(Condition::Working)?;
        }
        let client = self.connect().await?;
        self.feed(&client).catch_up().await?;
        status::apply_answer(&self.state, &self.home)?;
        let entries = self.reconcile()?;
        let mut actions = match self.plan(&entries)? {
            Plan::Act(actions) => actions,
            Plan::Pause(pause, held) => {
                let held: Vec<_> = held.into_iter().map(|at| entries[at].path.as_str()).collect();
                return status::pause(&self.state, &self.home, pause, &held);
            }
        };
        // A folder that the store only implies is made here, and then looks new.
        let is_marker = |action: &Action| action.step == Step::Upload && entries[action.entry].is_folder();
        actions.retain(|action| !(self.is_read_only && is_marker(action)));
        batch::prioritize(&entries, &mut actions);
        self.failed.filter(&entries, &mut actions);
        if self.act(&client, &entries, &actions, report).await? {
            return Ok(Condition::Working);
        }
        if self.failures().next().is_none() {
            // No download is left to resume. What cannot be removed is tried again after the next pass.
            let _ = std::fs::remove_dir_all(self.home.path(INCOMING));
        }
        Trash::new(&self.home, &self.state).expire()?;
        Ok(Condition::Idle)
    }

    /// Scans again while files are disappearing, to see both ends of a rename and the extent of an `rm -rf`.
    async fn scan(&mut self) -> Result<()> {
        let chunk_bytes = self.feed(&self.client).chunk_bytes().await?;
        let Self { home, config, state, unknown, hints, .. } = self;
        let mut scan = Scan { root: &home.root, config, state, unknown, chunk_bytes };
        for _ in 0..MAX_SCANS {
            let focus = hints.take().await;
            home.check()?;
            if focus.is_empty() || !scan.run(&focus).await? {
                break;
            }
        }
        home.check()
    }

    async fn connect(&mut self) -> Result<Client> {
        if let Some(worker) = &self.worker {
            // A user's permissions can change.
            self.is_read_only = self.is_read_only && !check_access(worker, &self.config.prefix).await?;
            return Ok(worker.clone());
        }
        self.is_read_only = !check_access(&self.client, &self.config.prefix).await?;
        if self.state.get::<String>(status::FOLDER)?.is_none() {
            check_is_no_file(&self.client, &self.config.prefix).await?;
        }
        self.state.set(status::FOLDER, &self.config.prefix)?;
        if self.client.nodes.address() == self.given.nodes.address() {
            self.client = members::discover(&self.given).await;
        }
        Ok(self.worker.insert(self.client.watchful()?.limited(self.config.bwlimit)).clone())
    }

    /// The entries to plan.
    fn reconcile(&mut self) -> Result<Vec<Entry>> {
        self.unfit.clear();
        let (transaction, mut entries) = (self.state.begin()?, Vec::new());
        for path in self.unsettled()? {
            let mut entry = self.state.entry(&path)?;
            if entry.reconcile() {
                self.state.put(&entry)?;
            }
            let entry = if self.is_read_only { entry.for_reader() } else { entry };
            match check_fit(&entry) {
                Err(why) => self.unfit.extend([(path, why.to_string())]),
                Ok(()) => entries.extend((!entry.is_settled()).then_some(entry)),
            }
        }
        transaction.commit()?;
        Ok(entries)
    }

    fn plan(&self, entries: &[Entry]) -> Result<Plan> {
        // Counting reads the whole table, and only deletions need it.
        let may_delete = |entry: &Entry| {
            !entry.is_folder()
                && entry.base_version().is_some()
                && (entry.local.is_none() || entry.remote.is_none())
        };
        let files = if entries.iter().any(may_delete) { self.state.files_with_base()? } else { 0 };
        let has_settled = &|content: &Content| match content {
            Content::File { cid, .. } => matches!(self.state.settled_file_with(*cid), Ok(Some(_))),
            _ => false,
        };
        Ok(plan(entries, &Folder { files, recent_deletions: self.state.recent_deletions()?, has_settled }))
    }

    /// Returns whether any step had an effect or failed.
    async fn act(
        &mut self,
        client: &Client,
        entries: &[Entry],
        actions: &[Action],
        report: &mut Report<'_>,
    ) -> Result<bool> {
        let (mut has_acted, mut left, began) = (false, actions, Instant::now());
        while let Some(next) = left.first() {
            if self.config.watches
                && has_acted
                && next.phase == Phase::Transfer
                && began.elapsed() > REPLAN_AFTER
            {
                break;
            }
            let actions = &left[..batch::length(entries, left)];
            self.publish_with(Condition::Working, left.iter().map(|action| &entries[action.entry].path))?;
            left = &left[actions.len()..];
            let disk = Disk::new(&self.home, &self.state, &self.hints);
            let taken = Batch { client, config: self.config, disk, writer: &self.writer, entries }
                .run(actions, report)
                .await;
            // Steps may have changed the disk without being recorded.
            let rescan = |action: &Action| self.hints.add(&entries[action.entry].path);
            let taken = taken.inspect_err(|_| actions.iter().for_each(rescan))?;
            has_acted |= !taken.is_empty();
            self.failed.record(entries, taken);
        }
        Ok(has_acted)
    }

    fn unsettled(&self) -> Result<Vec<String>> {
        self.state.unsettled(|path| {
            !(self.config.excludes(path) || self.unknown.covers(path) || self.unfit.contains_key(path))
        })
    }

    fn publish(&self, condition: Condition) -> Result<()> {
        let is_done = |path: &str| {
            self.is_read_only && self.state.entry(path).is_ok_and(|entry| entry.for_reader().is_settled())
        };
        self.publish_with(condition, self.unsettled()?.iter().filter(|path| !is_done(path)))
    }

    fn publish_with<'p>(
        &self,
        condition: Condition,
        pending: impl Iterator<Item = &'p String>,
    ) -> Result<()> {
        let pending = Sample::of(pending.filter(|path| !path.ends_with('/')));
        let (failed, skipped) = (Sample::with_reasons(self.failures()), Sample::with_reasons(self.skipped()));
        Status { condition, pending, failed, skipped }.save(&self.state)
    }

    fn feed<'s>(&'s self, client: &'s Client) -> Feed<'s> {
        Feed { client, prefix: &self.config.prefix, state: &self.state }
    }
}

/// Fails if this system cannot hold what the store has at a path.
fn check_fit(entry: &Entry) -> Result<()> {
    let is_link = matches!(entry.remote_content(), Some(Content::Link(_)));
    ensure!(HAS_LINKS || !is_link, "symbolic links are not created on this system");
    let length =
        |part: &str| if cfg!(target_os = "linux") { part.len() } else { part.encode_utf16().count() };
    let is_short = entry.path.split('/').all(|part| length(part) <= LONGEST_PART);
    ensure!(
        is_short || entry.local.is_some() || entry.base_version().is_some(),
        "its name is too long for this system"
    );
    Ok(names::below(Path::new(""), entry.path.as_bytes()).map(drop)?)
}
