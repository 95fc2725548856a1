//! The first half of a round: reads both sides, and finds the entries that differ.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_local::paths::LONGEST_PART;
use kepler_local::platform::{HAS_LINKS, names};
use kepler_protocol::time::UnixMillis;
use kepler_requests::Client;
use kepler_sync::{Busy, Content, Entry, Moves, folders_to_plan, local_renames};

use super::locked_folder::Folder;
use super::shared_folders;
use crate::ignore_files::{is_ignore_file, is_sidecar};
use crate::two_way::disk::{DeferredPaths, DiskUptime, Scan, UnknownPaths, excluded_files};
use crate::two_way::feed::{Access, Device, Feed, lost_folders, moves, stored_scope};
use crate::two_way::state::known_nodes;
use crate::two_way::{Config, status};

/// The most scans of a round.
const MAX_SCANS: usize = 10;

/// How long a single run waits for a move in the store that makes no progress.
const MOVE_PATIENCE: Duration = Duration::from_secs(60);

pub struct Reader<'a> {
    folder: &'a Folder,
    config: &'a Config,
    given: Client,
    /// `given` with its other members.
    pub client: Client,
    /// The same nodes, probed while they keep a request waiting. `None` until one has answered.
    pub worker: Option<Client>,
    /// `None` until a node has answered.
    access: Option<Access>,
    /// Whether the key may write nowhere in the folder.
    pub is_read_only: bool,
    pub device: Arc<Device>,
    pub unknown: UnknownPaths,
    pub waiting: DeferredPaths,
    uptime: DiskUptime,
    /// Stored names that this system cannot hold, with the reasons.
    pub unfit: BTreeMap<String, String>,
    /// The local files that are new or changed where the key has no access, with the reasons.
    pub inaccessible: BTreeMap<String, String>,
    /// The local folders that the key no longer has access to, with the reasons.
    pub unshared: BTreeMap<String, String>,
    /// The moves in the store, as of the last read of the feed.
    pub moves: Moves,
    /// Whether changes wait for one of them.
    pub awaits_move: bool,
    /// The rules in ignore files that cannot be used, with the reasons.
    pub bad_rules: BTreeMap<String, String>,
    /// When the feed was last read to its end.
    pub last_contact: Option<UnixMillis>,
    /// Whether the last attempt at that succeeded. After an outage, another cluster may be answering.
    is_in_contact: bool,
}

impl<'a> Reader<'a> {
    pub fn new(client: &Client, config: &'a Config, folder: &'a Folder) -> Self {
        Self {
            folder,
            config,
            given: client.clone(),
            client: known_nodes::recall(client).warning_on(client.listener.clone()),
            worker: None,
            access: None,
            is_read_only: false,
            device: Arc::new(Device::new(&folder.writer, config)),
            unknown: UnknownPaths::default(),
            waiting: DeferredPaths::new(config.watches),
            uptime: DiskUptime::new(&folder.home.root),
            unfit: BTreeMap::new(),
            inaccessible: BTreeMap::new(),
            unshared: BTreeMap::new(),
            moves: Moves::default(),
            awaits_move: false,
            bad_rules: BTreeMap::new(),
            last_contact: status::last_contact(&folder.state),
            is_in_contact: false,
        }
    }

    /// Scans the paths that may have changed. It scans again while files are disappearing, to see both ends of a rename and
    /// the extent of an `rm -rf`.
    pub async fn scan(&mut self, busy: &Busy) -> Result<()> {
        let Folder { home, state, hints, .. } = self.folder;
        let chunk_bytes = self.feed(&self.client).chunk_bytes().await?;
        self.waiting.due(busy).iter().for_each(|path| hints.add(path));
        let Self { config, unknown, waiting, uptime, .. } = self;
        let mut scan = Scan { root: &home.root, config, state, unknown, waiting, busy, chunk_bytes, uptime };
        for _ in 0..MAX_SCANS {
            let focus = hints.take();
            home.check()?;
            if focus.is_empty() || !scan.run(&focus).await.inspect_err(|_| hints.add(""))? {
                break;
            }
            hints.quiet().await;
        }
        self.bad_rules = self.config.filter.ignore_files.iter().flat_map(|files| files.problems()).collect();
        home.check()
    }

    /// Reads the feed to its end, and returns the client for the round's tasks.
    pub async fn catch_up(&mut self) -> Result<Client> {
        let was_in_contact = std::mem::take(&mut self.is_in_contact);
        let mut access = match &self.access {
            Some(access) if access.is_full() => access.clone(),
            // A user can be given further permissions.
            _ => self.feed(self.worker.as_ref().unwrap_or(&self.client)).access().await?,
        };
        let client = self.connect().await?;
        if !was_in_contact {
            self.folder.pair(&client, self.config).await?;
        }
        self.feed(&client).catch_up(&mut access).await?;
        self.moves = moves::load(&self.folder.state)?;
        self.moves.shared.retain(|path| access.may_write(path) && !access.is_own_home(path));
        self.is_in_contact = true;
        self.last_contact = Some(SystemTime::now().into());
        self.is_read_only = !access.writes_anywhere();
        self.access = Some(access);
        Ok(client)
    }

    /// Whether the scans have read every file in a local folder.
    pub fn has_read(&self, folder: &str) -> bool {
        !self.waiting.files().chain(self.unknown.unreadable.keys()).any(|path| path.starts_with(folder))
    }

    /// Whether the key may write this path, as far as that is known.
    pub fn may_write(&self, path: &str) -> bool {
        self.access.as_ref().is_none_or(|access| access.may_write(path))
    }

    /// Whether the sync leaves a path alone: it is excluded, or it only matters on this machine and the key may not store it.
    pub fn leaves_alone(&self, path: &str) -> bool {
        let is_own_note = (is_ignore_file(path) || is_sidecar(path))
            && self
                .folder
                .state
                .entry(path)
                .is_ok_and(|it| it.remote.is_none() && it.base_version().is_none());
        let is_local_matter = is_own_note || self.config.filter.is_plain_metadata(path);
        self.config.excludes(path) || is_local_matter && !self.may_write(path)
    }

    /// Tells the cluster the device's state, after a round that may have failed before its first request.
    pub async fn report(&self) -> Result<()> {
        self.feed(&self.client).report().await
    }

    /// Waits until the store has changes.
    pub fn store_changed(&self) -> impl Future<Output = Result<()>> + use<'a> {
        let client = self.client.clone();
        let Self { folder, config, .. } = *self;
        let device = self.device.clone();
        let patience = if config.watches { Duration::MAX } else { MOVE_PATIENCE };
        async move {
            Feed {
                client: &client,
                prefix: &config.prefix,
                state: &folder.state,
                device: &device,
                rules: folder.rules(config),
            }
            .wait(patience)
            .await
        }
    }

    /// The entries to plan.
    pub fn reconcile(&mut self, busy: &Busy) -> Result<Vec<Entry>> {
        let state = &self.folder.state;
        self.unfit.clear();
        let transaction = state.begin()?;
        let (held, paths): (Vec<_>, Vec<_>) = self
            .unsettled()?
            .into_iter()
            .filter(|path| !busy.covers(path))
            .partition(|path| self.moves.holds(path));
        self.awaits_move = !held.is_empty() || self.moves.has_renames() && !self.moves.running.is_empty();
        let mut found = paths.iter().map(|path| state.entry(path)).collect::<Result<Vec<_>>>()?;
        self.follow_local_renames(&mut found)?;
        shared_folders::accept_namesakes(state, &self.moves, |folder| self.has_read(folder), &mut found)?;
        let whole_folders = folders_to_plan(&found, &self.moves);
        self.add_passengers(&mut found, &whole_folders, busy)?;
        for at in kepler_sync::reconcile(&mut found, &self.moves) {
            state.put(&found[at])?;
        }
        let mut entries = Vec::new();
        for entry in found {
            let path = entry.path.clone();
            // A member's permission has already followed a renamed folder.
            let may_write = self.may_write(&self.moves.destination(&path));
            let entry = if may_write { entry } else { entry.for_reader() };
            match check_fit(&entry).and_then(|()| self.check_hides_nothing(&entry)) {
                Err(why) => self.unfit.extend([(path, why.to_string())]),
                Ok(()) if whole_folders.iter().any(|folder| path.starts_with(folder)) => entries.push(entry),
                Ok(()) => entries.extend((!entry.is_settled()).then_some(entry)),
            }
        }
        transaction.commit()?;
        self.note_inaccessible()?;
        Ok(entries)
    }

    /// Copies the rules of the folders that the user has renamed, and drops the entries that the copies exclude.
    fn follow_local_renames(&self, entries: &mut Vec<Entry>) -> Result<()> {
        let mut has_new_rules = false;
        for (from, to) in local_renames(entries) {
            has_new_rules |= self.folder.rules(self.config).follow_local(from, to)?;
        }
        if has_new_rules {
            entries.retain(|entry| !self.config.excludes(&entry.path));
        }
        Ok(())
    }

    /// Adds the other entries of the folders that may be renamed. They get no steps of their own.
    fn add_passengers(&self, entries: &mut Vec<Entry>, folders: &[String], busy: &Busy) -> Result<()> {
        let state = &self.folder.state;
        let mut paths = BTreeSet::new();
        for folder in folders {
            paths.extend(state.all_in(folder)?);
        }
        paths.retain(|path| {
            !busy.covers(path) && entries.binary_search_by(|entry| entry.path.cmp(path)).is_err()
        });
        for path in paths {
            let mut entry = state.entry(&path)?;
            entry.is_unread = true;
            entries.push(entry);
        }
        entries.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(())
    }

    /// Fails for an ignore file that was deleted in the store, if it still hides files here.
    fn check_hides_nothing(&self, entry: &Entry) -> Result<()> {
        let is_deleted = entry.remote.is_none() && entry.local.is_some() && entry.base_version().is_some();
        if is_deleted && !entry.is_unsent() && is_ignore_file(&entry.path) {
            ensure!(
                !excluded_files::by_deleting(&self.folder.home.root, self.config, &entry.path)?,
                "it was deleted in the store, but still hides files here: delete it to synchronize them"
            );
        }
        Ok(())
    }

    /// Notes what the disk has where the key may not list. A folder that is about to get its new name does not count.
    fn note_inaccessible(&mut self) -> Result<()> {
        let Some(access) = &self.access else { return Ok(()) };
        let state = &self.folder.state;
        let is_outside = |path: &str| {
            !access.scope.contains(path) && !self.config.excludes(path) && !self.moves.awaits_rename(path)
        };
        let why = access.why_not_stored();
        self.inaccessible.clear();
        for path in state.unsettled(is_outside)? {
            if state.entry(&path)?.is_unsent() && !self.leaves_alone(&path) {
                self.inaccessible.insert(path, why.clone());
            }
        }
        self.unshared.clear();
        for path in lost_folders(state)? {
            if is_outside(&path) && state.stamp(&path)?.is_some() {
                let why = "it is no longer shared with you, so this copy is not synchronized";
                self.unshared.insert(path, why.to_owned());
            }
        }
        Ok(())
    }

    /// The paths that need attention, and whose state is known on both sides.
    pub fn unsettled(&self) -> Result<Vec<String>> {
        let scope = stored_scope(&self.folder.state)?;
        let is_unknown =
            |path: &str| !scope.contains(path) || self.unknown.covers(path) || self.waiting.covers(path);
        self.folder
            .state
            .unsettled(|path| !(self.leaves_alone(path) || is_unknown(path) || self.unfit.contains_key(path)))
    }

    async fn connect(&mut self) -> Result<Client> {
        if let Some(worker) = &self.worker {
            return Ok(worker.clone());
        }
        if self.client.nodes.address() == self.given.nodes.address() {
            self.client = known_nodes::discover(&self.given).await;
        }
        Ok(self.worker.insert(self.client.with_watchdog()?.limited(self.config.bwlimit)).clone())
    }

    fn feed<'s>(&'s self, client: &'s Client) -> Feed<'s> {
        Feed {
            client,
            prefix: &self.config.prefix,
            state: &self.folder.state,
            device: &self.device,
            rules: self.folder.rules(self.config),
        }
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
