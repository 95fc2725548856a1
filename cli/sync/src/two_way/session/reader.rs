//! The first half of a round: reads both sides, and finds the entries that differ.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use kepler_local::paths::LONGEST_PART;
use kepler_local::platform::{HAS_LINKS, names};
use kepler_protocol::time::UnixMillis;
use kepler_requests::Client;
use kepler_sync::{Busy, Content, Entry};

use super::locked_folder::Folder;
use crate::ignore_files::is_ignore_file;
use crate::two_way::disk::{DeferredPaths, Scan, UnknownPaths, excluded_files};
use crate::two_way::feed::{Access, Device, Feed, stored_scope};
use crate::two_way::state::known_nodes;
use crate::two_way::{Config, status};

/// The most scans of a round.
const MAX_SCANS: usize = 10;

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
    /// Stored names that this system cannot hold, and local files that the key has no access to, with the reasons.
    pub unfit: BTreeMap<String, String>,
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
            unfit: BTreeMap::new(),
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
        let Self { config, unknown, waiting, .. } = self;
        let mut scan = Scan { root: &home.root, config, state, unknown, waiting, busy, chunk_bytes };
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
            _ => Access::of(self.worker.as_ref().unwrap_or(&self.client), &self.config.prefix).await?,
        };
        let client = self.connect().await?;
        if !was_in_contact {
            self.folder.pair(&client, self.config).await?;
        }
        self.feed(&client).catch_up(&mut access).await?;
        self.is_in_contact = true;
        self.last_contact = Some(SystemTime::now().into());
        self.is_read_only = !access.writes_anywhere();
        self.access = Some(access);
        Ok(client)
    }

    /// Whether the key may write this path, as far as that is known.
    pub fn may_write(&self, path: &str) -> bool {
        self.access.as_ref().is_none_or(|access| access.may_write(path))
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
        async move {
            Feed { client: &client, prefix: &config.prefix, state: &folder.state, device: &device }
                .wait()
                .await
        }
    }

    /// The entries to plan.
    pub fn reconcile(&mut self, busy: &Busy) -> Result<Vec<Entry>> {
        let state = &self.folder.state;
        self.unfit.clear();
        let transaction = state.begin()?;
        let paths = self.unsettled()?.into_iter().filter(|path| !busy.covers(path));
        let mut found = paths.map(|path| state.entry(&path)).collect::<Result<Vec<_>>>()?;
        for at in kepler_sync::reconcile(&mut found) {
            state.put(&found[at])?;
        }
        let mut entries = Vec::new();
        for entry in found {
            let path = entry.path.clone();
            let entry = if self.may_write(&path) { entry } else { entry.for_reader() };
            match check_fit(&entry).and_then(|()| self.check_hides_nothing(&entry)) {
                Err(why) => self.unfit.extend([(path, why.to_string())]),
                Ok(()) => entries.extend((!entry.is_settled()).then_some(entry)),
            }
        }
        transaction.commit()?;
        self.note_inaccessible()?;
        Ok(entries)
    }

    /// Fails for an ignore file that was deleted in the store, if it still hides files here.
    fn check_hides_nothing(&self, entry: &Entry) -> Result<()> {
        let is_deleted = entry.remote.is_none() && entry.local.is_some() && entry.base_version().is_some();
        if is_deleted && is_ignore_file(&entry.path) {
            ensure!(
                !excluded_files::by_deleting(&self.folder.home.root, self.config, &entry.path)?,
                "it was deleted in the store, but still hides files here: delete it to synchronize them"
            );
        }
        Ok(())
    }

    /// Notes the local files that are new or have changed where the key may not list.
    fn note_inaccessible(&mut self) -> Result<()> {
        let state = &self.folder.state;
        let scope = stored_scope(state)?;
        let is_outside =
            |path: &str| !(scope.contains(path) || path.ends_with('/') || self.config.excludes(path));
        for path in state.unsettled(is_outside)? {
            if state.stamp(&path)?.is_some() {
                self.unfit.insert(path, "this key has no access to that name in the store".to_owned());
            }
        }
        Ok(())
    }

    /// The paths that need attention, and whose state is known on both sides.
    pub fn unsettled(&self) -> Result<Vec<String>> {
        let scope = stored_scope(&self.folder.state)?;
        let is_unknown =
            |path: &str| !scope.contains(path) || self.unknown.covers(path) || self.waiting.covers(path);
        self.folder.state.unsettled(|path| {
            !(self.config.excludes(path) || is_unknown(path) || self.unfit.contains_key(path))
        })
    }

    async fn connect(&mut self) -> Result<Client> {
        if let Some(worker) = &self.worker {
            return Ok(worker.clone());
        }
        if self.client.nodes.address() == self.given.nodes.address() {
            self.client = known_nodes::discover(&self.given).await;
        }
        Ok(self.worker.insert(self.client.watchful()?.limited(self.config.bwlimit)).clone())
    }

    fn feed<'s>(&'s self, client: &'s Client) -> Feed<'s> {
        Feed { client, prefix: &self.config.prefix, state: &self.folder.state, device: &self.device }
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
