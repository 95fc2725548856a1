//! Brings the local tree up to date.
//!
//! Invariant: a path becomes absent only if its folder was listed without it. What cannot be read, or lies on another file
//! system, is unknown, and keeps its entry.
//!
//! Each change is flushed before it is committed. A base comes only from what a scan or a step recorded, so it is never more
//! durable than its file.

use std::collections::{BTreeMap, HashSet};
use std::fs::Metadata;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, bail};
use kepler_local::boundary::Boundary;
use kepler_local::item::{Item, Kind, SkipReason, Time};
use kepler_local::paths::split;
use kepler_local::platform::{files, names};
use kepler_sync::{Busy, Content, EarlierSave, Entry, Local, enters_subfolder};

use super::abilities::Abilities;
use super::changed_paths::{Hints, watches::Gap};
use super::deferred_paths::DeferredPaths;
use super::hashing::{FileHash, Request};
use super::stamp;
use super::unflushed::UnflushedPaths;
use super::uptime::DiskUptime;
use crate::focus::{Focus, lineage};
use crate::local::walk_within;
use crate::two_way::Config;
use crate::two_way::state::{State, is_synchronized};

/// How much hashing an interruption may waste.
const COMMIT_EVERY: Duration = Duration::from_secs(10);

/// The paths whose local state is unknown, with the reasons.
#[derive(Default)]
pub struct UnknownPaths {
    /// Those that a sync leaves alone, such as pipes and mount points.
    pub skipped: BTreeMap<String, String>,
    /// Those that have failed, and are tried again.
    pub unreadable: BTreeMap<String, String>,
    /// Keeps the folders that a scan enters from becoming unknown, by watching them.
    pub hints: Arc<Hints>,
}

impl UnknownPaths {
    pub fn covers(&self, path: &str) -> bool {
        let has = |part: &str| self.skipped.contains_key(part) || self.unreadable.contains_key(part);
        // A junction is listed without a slash, and may stand for the folder that was there.
        lineage(path).any(|part| has(part) || has(part.trim_end_matches('/')))
    }
}

pub struct Scan<'a> {
    pub root: &'a Path,
    pub config: &'a Config,
    pub state: &'a State,
    pub unknown: &'a mut UnknownPaths,
    pub waiting: &'a mut DeferredPaths,
    /// Left alone, since their results would overwrite what the scan has found.
    pub busy: &'a Busy,
    pub chunk_bytes: u64,
    pub uptime: &'a DiskUptime,
}

impl Scan<'_> {
    /// Scans `focus`, and returns whether anything in it has disappeared.
    pub async fn run(&mut self, focus: &Focus) -> Result<bool> {
        let Self { root, config, state, .. } = *self;
        self.unknown.skipped.retain(|path, _| !focus.visits(path));
        self.unknown.unreadable.retain(|path, _| !focus.visits(path));
        self.waiting.begin_scan(focus);
        let listed_after = SystemTime::now();
        let mut items =
            walk_within(root.to_owned(), config.filter.clone(), Boundary::new(root, true), focus.clone());
        // Hashes take less memory than paths. A collision delays a deletion until the next scan.
        let hasher = RandomState::new();
        let mut seen = HashSet::new();
        let transaction = state.begin()?;
        let mut began = Instant::now();
        let mut unflushed = UnflushedPaths::new(root);
        let abilities = Abilities::of(state)?;
        while let Some(item) = items.recv().await {
            if item.kind == Kind::Folder && config.watches {
                self.watch(&item, listed_after);
            }
            if item.kind != Kind::Skipped(SkipReason::Excluded) {
                seen.insert(hasher.hash_one(item.path.as_slice()));
                self.visit(&item, &abilities, &mut unflushed).await?;
            }
            if began.elapsed() > COMMIT_EVERY || unflushed.is_full() {
                unflushed.flush()?;
                state.commit_so_far()?;
                began = Instant::now();
            }
        }
        self.waiting.hashing.end_scan();
        let mut has_losses = false;
        for top in focus.paths() {
            for path in state.scanned(top, |path| !seen.contains(&hasher.hash_one(path.as_bytes())))? {
                if self.busy.covers(&path) {
                    self.waiting.pass_over(&path);
                } else if config.excludes(&path) {
                    state.update(&path, Entry::exclude)?;
                    self.unwatch(&path);
                } else if !self.unknown.covers(&path) && state.stamp(&path)?.is_some() {
                    state.update(&path, |entry| entry.note_scan(None))?;
                    self.unwatch(&path);
                    has_losses = true;
                    // The state may come from a system that allows other names.
                    if let Ok(place) = names::below(root, path.as_bytes()) {
                        unflushed.add_name(&place);
                    }
                }
                if unflushed.is_full() {
                    unflushed.flush()?;
                }
            }
        }
        unflushed.flush()?;
        transaction.commit()?;
        Ok(has_losses)
    }

    /// Watches a folder. The walk runs ahead, so it may have listed the folder before the watch began.
    fn watch(&self, folder: &Item, listed_after: SystemTime) {
        let hints = &self.unknown.hints;
        let (Ok(path), Ok(place)) = (str::from_utf8(&folder.path), names::below(self.root, &folder.path))
        else {
            return;
        };
        let has_changed = |found| {
            folder.mtime != Some(Time::of(&found)) || stamp::may_have_changed_since(&found, listed_after)
        };
        match hints.watches.add(path, &place) {
            Gap::Names if place.metadata().is_ok_and(has_changed) => hints.add(path),
            Gap::All => hints.add(path),
            Gap::Names | Gap::None => {}
        }
    }

    fn unwatch(&self, path: &str) {
        if path.ends_with('/')
            && let Ok(place) = names::below(self.root, path.as_bytes())
        {
            self.unknown.hints.watches.remove(path, &place);
        }
    }

    async fn visit(
        &mut self,
        item: &Item,
        abilities: &Abilities,
        unflushed: &mut UnflushedPaths,
    ) -> Result<()> {
        let path = item.name();
        let (list, why) = match (&item.kind, item.text().and_then(|path| self.config.name(path))) {
            (Kind::Unreadable(why), _) if item.path.is_empty() => {
                bail!("read {}: {why}", self.root.display())
            }
            _ if item.path.is_empty() || self.unknown.covers(&path) => return Ok(()),
            _ if self.busy.covers(&path) => {
                self.waiting.pass_over(&path);
                return Ok(());
            }
            (Kind::Unreadable(why), _) => (&mut self.unknown.unreadable, why.clone()),
            (Kind::Skipped(SkipReason::Mount(stop)), _) => (&mut self.unknown.skipped, stop.to_string()),
            (Kind::Folder, Ok(_))
                if !enters_subfolder(is_synchronized(&names::below(self.root, path.as_bytes())?)) =>
            {
                (&mut self.unknown.skipped, "it has a two-way sync of its own".to_owned())
            }
            (Kind::Special, _) => (&mut self.unknown.skipped, "neither a file nor a folder".to_owned()),
            (_, Err(error)) => {
                (&mut self.unknown.unreadable, format!("its name cannot be stored: {}", error.root_cause()))
            }
            (_, Ok(_)) => match self.read(&path).await {
                Ok(None) => return Ok(()),
                Ok(Some(local)) => {
                    let local = abilities.mask(local);
                    unflushed.add(&names::below(self.root, path.as_bytes())?);
                    return self.state.update(&path, |entry| entry.note_scan(Some(local)));
                }
                Err(error) => (&mut self.unknown.unreadable, format!("{error:#}")),
            },
        };
        list.insert(path, why);
        Ok(())
    }

    /// `None` if the path is unchanged, or put off.
    async fn read(&mut self, path: &str) -> Result<Option<Local>> {
        let place = names::below(self.root, path.as_bytes())?;
        let found = place.symlink_metadata()?;
        let stamp = stamp::of(&place, &found);
        if self.state.is_unchanged(path, &stamp)? {
            return Ok(None);
        }
        let content = if found.is_dir() != path.ends_with('/') {
            bail!("its type changed during the sync")
        } else if found.is_dir() {
            Content::Folder
        } else if found.is_symlink() {
            Content::Link(place.read_link()?.into_os_string().into_encoded_bytes())
        } else if let Some(local) = self.before_rename(path, &found, &stamp)? {
            return Ok(Some(local));
        } else {
            return self.read_file(path, &place, &found, stamp).await;
        };
        Ok(Some(stamp::local(content, &found, stamp)))
    }

    async fn read_file(
        &mut self,
        path: &str,
        place: &Path,
        found: &Metadata,
        stamp: String,
    ) -> Result<Option<Local>> {
        let entry = self.state.entry(path)?;
        let unchanged = entry.local.as_ref().filter(|local| local.stamp == stamp);
        let is_new_change = unchanged.is_none() && self.waiting.hashing.stamp(path) != Some(&stamp);
        if is_new_change && self.waiting.puts_off(self.root, path, place, found) {
            return Ok(None);
        }
        let request = Request {
            place: place.to_owned(),
            found: found.clone(),
            stamp: stamp.clone(),
            chunk_bytes: self.chunk_bytes,
            earlier: unchanged.and_then(|local| local.recent_cid.zip(local.recent_checksum)),
        };
        let hashed = self.waiting.hashing.poll(path, request, &self.unknown.hints).await?;
        let Some(FileHash { cid, is_recent, checksum }) = hashed else { return Ok(None) };
        // The store may have cut the same bytes into other chunks, and its CID then stays.
        let stored = match entry.local {
            // A state of an earlier release has no aliases.
            Some(Local { content: Content::File { cid: known, .. }, recent_cid, .. })
                if recent_cid == Some(cid) =>
            {
                known
            }
            Some(Local { content: Content::File { cid: known, .. }, .. }) => {
                self.state.alias(cid, Some(known))?
            }
            _ => self.state.alias(cid, None)?,
        };
        let content = Content::File { cid: stored, size: found.len() };
        let mut local = stamp::local(content, found, stamp);
        if let Some(Content::File { size, .. }) = entry.remote_content()
            && entry.remote_content() != Some(&local.content)
        {
            local.looks_torn = self.uptime.may_have_cut_off(found) && looks_torn(place, found, *size)?;
        }
        if is_recent {
            local.recent_cid = Some(cid);
            local.recent_checksum = checksum;
        }
        Ok(Some(local))
    }

    /// What is known of a file whose folder was renamed. Inodes alone do not prove that: FAT makes them up.
    fn before_rename(&self, path: &str, found: &Metadata, stamp: &str) -> Result<Option<Local>> {
        let Some(old) = self.state.large_file_with_stamp(stamp)? else { return Ok(None) };
        let has_moved = files::identity(found).is_some()
            && split(&old).1 == split(path).1
            && !names::below(self.root, old.as_bytes())?.exists();
        Ok(self.state.entry(&old)?.local.filter(|_| has_moved))
    }
}

/// Whether a changed file has the signs of a save that did not reach the disk.
fn looks_torn(place: &Path, found: &Metadata, stored_size: u64) -> Result<bool> {
    let size = found.len();
    let length = size.min(EarlierSave::BLOCK_BYTES);
    let mut head = vec![0; length as usize];
    let mut tail = head.clone();
    let mut file = files::open_without_blocking(place)?;
    file.read_exact(&mut head)?;
    file.seek(SeekFrom::Start(size - length))?;
    file.read_exact(&mut tail)?;
    Ok(EarlierSave { size, stored_size, head: &head, tail: &tail }.looks_torn())
}
