//! ZIP archives of folders.
//!
//! An archive is planned first: a list of versions, held in memory, which fixes its length. Its bytes are then read by
//! their CIDs, so a file that is saved meanwhile appears as it was. If its chunks are gone by then, the stream fails.

mod checksums;
mod output;
mod paths;
mod prefetch;
mod selections;
mod stream;
mod zip;

use std::sync::Arc;

use aws_lc_rs::digest;
use kepler_base::tasks::Tasks;
use kepler_catalog::command::Consistency;
use kepler_replication::{Budget, Share};
use kepler_types::chunk::ChunkId;
use kepler_types::file_meta::FileMeta;
use kepler_types::version::{Dot, Version};
use parking_lot::Mutex;

use self::checksums::Checksums;
use self::selections::LongSelections;
use self::zip::Member;
use crate::browsing::scope::Scope;
use crate::storage::{Names, Reader, Storage};
use crate::{ListQuery, MissingResource, ReadError};

/// The most files and folders of an archive.
const MAX_ENTRIES: usize = 100_000;

/// The most bytes of all their paths.
const MAX_PATH_BYTES: usize = 16 << 20;

/// The memory of all archives that a node sends at once. The largest archive fits.
const MEMORY_BYTES: usize = 48 << 20;

/// The memory of an entry without its path, including the spare capacity of the list, its checksum and the range to read.
const ENTRY_BYTES: usize = 256;

/// Names read from the database at a time.
const PAGE: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// It exceeds the limits.
    #[error("an archive holds at most 100,000 files and folders, with 16 MiB of names in total")]
    TooLarge,
    /// Other archives use the memory that it needs.
    #[error("this node is sending too many archives")]
    Busy,
    /// The names could not be listed, or there are none.
    #[error(transparent)]
    Read(#[from] ReadError),
}

pub struct Archives {
    pub(crate) long_selections: LongSelections,
    tasks: Tasks,
    names: Arc<Names>,
    reader: Arc<Reader>,
    memory: Budget,
    checksums: Arc<Checksums>,
    /// Comparing paths takes a copy of them beside the budget, so one archive does it at a time.
    comparing: Arc<Mutex<()>>,
}

/// A planned archive.
pub struct Archive {
    /// Its size in bytes.
    pub length: u64,
    /// Equal for archives with equal bytes, on every node. It cannot be guessed without knowing all the files.
    pub fingerprint: String,
    /// Whether the listing has every acknowledged write.
    pub consistency: Consistency,
    /// The prefix of its entries' names.
    folder: String,
    entries: Vec<Entry>,
    /// Whether it breaks off at a file that was deleted or moved since it was planned.
    pub(crate) needs_present_files: bool,
    names: Arc<Names>,
    reader: Arc<Reader>,
    tasks: Tasks,
    checksums: Arc<Checksums>,
    _memory: Share,
}

struct Entry {
    member: Member,
    /// `None` for a folder or an empty file.
    source: Option<Source>,
    /// Its path in the store, if the member has another one.
    stored_path: Option<Box<str>>,
}

/// What it takes to read a file.
#[derive(Clone, Copy)]
struct Source {
    root: ChunkId,
    chunks: u64,
    dot: Dot,
}

impl Archives {
    pub fn new(storage: &Storage) -> Self {
        let Storage { handles, names, reader, .. } = storage.clone();
        let memory = Budget::new(MEMORY_BYTES);
        let checksums = Arc::new(Checksums::new(MAX_ENTRIES));
        let long_selections = LongSelections::new(&handles);
        Self {
            long_selections,
            tasks: handles.tasks,
            names,
            reader,
            memory,
            checksums,
            comparing: Arc::default(),
        }
    }

    /// Plans an archive with paths relative to `folder`. Each part is a selected name with the scopes that the caller may
    /// read of it. The scopes lie in `folder` and do not overlap. A part without any file or folder is an error.
    pub async fn plan(&self, folder: &str, parts: &[(&str, Vec<Scope>)]) -> Result<Archive, ArchiveError> {
        // Memory is taken before any wait, which limits the requests that hold a selection.
        let mut plan = Plan::new(folder, &self.memory)?;
        let consistency = self.names.catch_up().await?;
        for (selected, scopes) in parts {
            let mut found = 0;
            for scope in scopes {
                found += self.add_scope(&mut plan, scope, consistency).await?;
            }
            if found == 0 {
                return Err(ReadError::NotFound(MissingResource::Prefix((*selected).to_owned())).into());
            }
        }
        let Plan { mut entries, share, .. } = plan;
        let folder = folder.to_owned();
        let names = self.names.clone();
        let reader = self.reader.clone();
        let tasks = self.tasks.clone();
        let checksums = self.checksums.clone();
        let comparing = self.comparing.clone();
        let laid_out = tokio::task::spawn_blocking(move || {
            let turn = comparing.lock();
            paths::make_distinct(&mut entries);
            drop(turn);
            let length = zip::length(entries.iter().map(|entry| &entry.member));
            let fingerprint = fingerprint(&entries);
            Archive {
                length,
                fingerprint,
                consistency,
                folder,
                entries,
                needs_present_files: false,
                names,
                reader,
                tasks,
                checksums,
                _memory: share,
            }
        });
        Ok(laid_out.await.map_err(|error| ReadError::Store(error.into()))?)
    }

    /// Adds the names of a scope, and returns how many it has.
    async fn add_scope(
        &self,
        plan: &mut Plan<'_>,
        scope: &Scope,
        consistency: Consistency,
    ) -> Result<usize, ArchiveError> {
        let prefix = match scope {
            Scope::File(name) => {
                let listed = self.names.listed(name.as_str(), consistency).await?;
                return plan.add(Vec::from_iter(listed.map(|listed| listed.head)));
            }
            Scope::Prefix(prefix) => prefix,
        };
        let mut found = 0;
        let mut after = None;
        loop {
            let query = ListQuery { prefix: prefix.clone(), delimiter: None, after, limit: PAGE };
            let page = self.names.read_page(query, consistency).await?;
            found += plan.add(page.files.into_iter().map(|listed| listed.head).collect())?;
            after = page.next;
            if after.is_none() {
                return Ok(found);
            }
        }
    }
}

impl Archive {
    /// The number of its files, without folders.
    pub fn files(&self) -> usize {
        self.entries.iter().filter(|entry| !entry.member.is_folder()).count()
    }
}

/// Hashes the records themselves, so that a release with another layout does not continue this one's downloads.
fn fingerprint(entries: &[Entry]) -> String {
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut directory = zip::Directory::default();
    for Entry { member, source, .. } in entries {
        hash.update(&member.header());
        hash.update(&directory.add(member, 0));
        if let Some(source) = source {
            hash.update(&source.root.digest()[..]);
        }
    }
    hex::encode(&hash.finish().as_ref()[..16])
}

/// The entries found so far, and the memory that they take.
struct Plan<'a> {
    folder: &'a str,
    entries: Vec<Entry>,
    path_bytes: usize,
    memory: &'a Budget,
    share: Share,
}

impl<'a> Plan<'a> {
    fn new(folder: &'a str, memory: &'a Budget) -> Result<Self, ArchiveError> {
        let share = memory.try_take(prefetch::PREFETCH_BYTES as usize).ok_or(ArchiveError::Busy)?;
        Ok(Self { folder, entries: Vec::new(), path_bytes: 0, memory, share })
    }

    /// Adds versions, and returns how many there were.
    fn add(&mut self, versions: Vec<Version>) -> Result<usize, ArchiveError> {
        let found = versions.len();
        let entries: Vec<Entry> =
            versions.into_iter().filter_map(|version| Entry::new(self.folder, version)).collect();
        let path_bytes: usize = entries.iter().map(|entry| entry.member.path.len()).sum();
        self.path_bytes += path_bytes;
        if self.entries.len() + entries.len() > MAX_ENTRIES || self.path_bytes > MAX_PATH_BYTES {
            return Err(ArchiveError::TooLarge);
        }
        let share = self.memory.try_take(entries.len() * ENTRY_BYTES + path_bytes);
        self.share.merge(share.ok_or(ArchiveError::Busy)?);
        self.entries.extend(entries);
        Ok(found)
    }
}

impl Entry {
    /// The entry of a version in `folder`; `None` for the marker of that folder itself.
    fn new(folder: &str, version: Version) -> Option<Self> {
        let path = version.name.as_str().strip_prefix(folder).filter(|path| !path.is_empty())?;
        let content = version.content.as_ref()?;
        let meta = FileMeta::of_version(&version);
        let size = if version.name.is_folder() { 0 } else { content.size };
        let member = Member {
            path: paths::portable(path),
            size,
            modified: meta.mtime.unwrap_or_else(|| version.created_at.into()).seconds(),
            is_executable: meta.mode.is_some_and(|mode| mode & 0o100 != 0),
        };
        let source = Source { root: content.root, chunks: content.chunks, dot: version.dot };
        let stored_path = (member.path != path).then(|| path.into());
        Some(Self { member, source: (size > 0).then_some(source), stored_path })
    }

    /// Its path in the store, relative to the archive's folder.
    fn stored_path(&self) -> &str {
        self.stored_path.as_deref().unwrap_or(&self.member.path)
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;
    use kepler_types::time::UnixMillis;
    use kepler_types::version::{Content, Context};

    use super::*;

    /// Adds pages of names with this length until the plan refuses one. Returns how many it took, and the refusal.
    fn fill(plan: &mut Plan<'_>, name_bytes: usize) -> (usize, ArchiveError) {
        let version = Version {
            name: "n".repeat(name_bytes).parse().unwrap(),
            dot: "a.0000000000000001.1".parse().unwrap(),
            context: Context::default(),
            count: 1,
            content: Some(Content::new(ChunkId::of(Codec::Raw, b"x"), 1, 1)),
            created_at: UnixMillis(0),
            moved: None,
            by: None,
            history: None,
            first: None,
        };
        loop {
            if let Err(error) = plan.add(vec![version.clone(); PAGE]) {
                return (plan.entries.len(), error);
            }
        }
    }

    #[test]
    fn archives_are_limited_in_entries_names_and_total_memory() {
        assert!(size_of::<Entry>() * MAX_ENTRIES.next_power_of_two() <= ENTRY_BYTES * MAX_ENTRIES);
        let memory = Budget::new(MEMORY_BYTES);
        let plan = || Plan::new("", &memory).unwrap();
        assert!(matches!(fill(&mut plan(), 250), (67_000, ArchiveError::TooLarge)));
        let mut largest = plan();
        assert!(matches!(
            fill(&mut largest, MAX_PATH_BYTES / MAX_ENTRIES),
            (MAX_ENTRIES, ArchiveError::TooLarge)
        ));
        assert!(matches!(fill(&mut plan(), 10), (_, ArchiveError::Busy)));
    }
}
