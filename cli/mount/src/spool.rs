//! Spools: sparse local files that hold the unpublished writes to a file.
//!
//! Invariant: each byte of the file is either marked as changed and in the spool, or equal to that of the *base*, the
//! version that was opened. A range that is truncated away and then extended again counts as changed.
//!
//! In a copy made by `copy_file_range`, the *origin* supplies the unchanged bytes instead of the base.
//!
//! A spool is deleted with its mount unless it was *persisted*, with a [`Record`] of its state at that time. A crash may
//! lose later writes, as on a local disk.
//!
//! The file is made at the first change of bytes, so a spool for a time, a mode or a folder has none.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use kepler_protocol::api::FileEntry;
use serde::{Deserialize, Serialize};

use super::journal::{Journal, RecordFile, Recovered};
use super::queue::QueuedWrite;
use super::ranges::Ranges;
use super::state;
use super::store::{Attempts, Entry};

/// The file extension of a [`Record`].
const RECORD_EXTENSION: &str = "json";

/// The changes of one file.
pub struct Spool {
    path: PathBuf,
    /// Sparse, with the length of the whole file. It is closed while the spool waits in the queue.
    file: Option<File>,
    has_file: bool,
    size: u64,
    changed: Ranges,
    record: RecordFile,
    /// Whether the record has all changes.
    pub is_recorded: bool,
    /// For a new file: the stored version that it was renamed over.
    pub replaces: Option<Entry>,
    /// The version of another file that has its unchanged bytes, at the same offsets.
    pub origin: Option<Entry>,
    /// The attempts to publish it so far.
    pub attempts: Attempts,
}

/// What another mount needs to publish a spool.
#[derive(Default, Serialize, Deserialize)]
pub struct Record {
    /// Relative to the mount's root.
    pub path: String,
    pub base: Option<FileEntry>,
    #[serde(default)]
    pub origin: Option<FileEntry>,
    pub mode: u32,
    pub mtime: String,
    pub size: u64,
    /// Why it was not published.
    pub problem: Option<String>,
    /// Stored records of copies may have it under the alias.
    #[serde(alias = "changed_in_copy")]
    pub changed: Vec<Range<u64>>,
    pub attempts: Attempts,
    #[serde(default)]
    pub is_folder: bool,
    #[serde(default)]
    pub replaces: Option<FileEntry>,
    /// Its place, if it was deferred.
    #[serde(default)]
    pub queued: Option<QueuedWrite>,
    /// The id of a spool that it was renamed over, and whose record may not be removed yet.
    #[serde(default)]
    pub supersedes: Option<String>,
}

/// A part of a read: bytes from the spool, or a range to read from the base or origin.
pub enum Part {
    Here(Bytes),
    InBase(Range<u64>),
}

impl Spool {
    /// Creates a spool without changes, for a file of `size` bytes.
    pub fn new(journal: &Arc<Journal>, size: u64) -> Self {
        Self::with_record(journal.new_record(RECORD_EXTENSION), size)
    }

    fn with_record(record: RecordFile, size: u64) -> Self {
        Self {
            path: record.path().with_extension(""),
            file: None,
            has_file: false,
            size,
            changed: Ranges::default(),
            record,
            is_recorded: false,
            replaces: None,
            origin: None,
            attempts: Attempts::default(),
        }
    }

    /// Loads the spools that have a record.
    pub fn load_persisted(journal: &Arc<Journal>) -> Result<Vec<(Self, Recovered<Record>)>> {
        let mut persisted = Vec::new();
        for (file, recovered) in journal.load::<Record>(RECORD_EXTENSION)? {
            let mut spool = Self::with_record(file, 0);
            spool.has_file = spool.path.try_exists()?;
            let recovered = match recovered {
                // Its file has become an unfinished one.
                Recovered::Intact(record) if !spool.has_file && !record.changed.is_empty() => {
                    Recovered::Unsynced(None)
                }
                recovered => recovered,
            };
            if let Recovered::Intact(record) | Recovered::Unsynced(Some(record)) = &recovered {
                spool.size = record.size;
                record.changed.iter().cloned().for_each(|range| spool.changed.add(range));
                spool.changed.cut(record.size);
                spool.attempts = record.attempts.clone();
                spool.origin = record.origin.clone().map(Arc::new);
                spool.replaces = record.replaces.clone().map(Arc::new);
            }
            persisted.push((spool, recovered));
        }
        Ok(persisted)
    }

    /// Drops what was written beyond the size in the record.
    pub fn trim(&mut self) -> io::Result<()> {
        let size = self.size;
        if self.has_file { self.file()?.set_len(size) } else { Ok(()) }
    }

    /// Opens the file, or creates it.
    fn file(&mut self) -> io::Result<&File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => File::options().read(true).write(true).create_new(!self.has_file).open(&self.path)?,
        };
        // ext4 writes a file that was truncated to 0 to the disk when it is closed, even if it was empty before. A spool is
        // usually deleted before it needs to get there.
        let must_grow = !std::mem::replace(&mut self.has_file, true) && self.size > 0;
        let file = self.file.insert(file);
        if must_grow {
            file.set_len(self.size)?;
        }
        Ok(file)
    }

    pub const fn has_file(&self) -> bool {
        self.has_file
    }

    /// It tells the spool from all others, also in later mounts.
    pub fn id(&self) -> String {
        self.path.file_name().unwrap_or_default().display().to_string()
    }

    /// Removes what a mount leaves if it is killed while programs are writing: spools without a record, and half a record.
    pub fn remove_orphans(folder: &Path) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            // In the state folder, only spools have no extension.
            let is_spool = path.extension().is_none();
            if is_spool && !path.with_extension(RECORD_EXTENSION).exists() || state::is_temporary(&path) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Syncs the spool and writes its record, so that it survives this process and a power cut.
    pub fn persist(&mut self, record: &Record) -> io::Result<()> {
        if self.has_file {
            self.file()?.sync_all()?;
        }
        self.record.save(record)
    }

    /// Writes the record of a queued spool, so that it survives this process.
    pub fn append(&mut self, record: &Record) -> io::Result<()> {
        self.file = None;
        self.record.append(record)?;
        self.is_recorded = true;
        Ok(())
    }

    /// Removes the record, when the spool is no longer needed or a truncation would invalidate its record.
    pub fn unpersist(&mut self) -> io::Result<()> {
        self.is_recorded = false;
        self.record.remove()
    }

    /// Removes the record of a file that was deleted or replaced before its upload. Its bytes may live on in later spools.
    pub fn discard(&mut self) -> io::Result<()> {
        // Deleting must work on a full disk.
        let _ = self.record.sync_successors();
        self.unpersist()
    }

    pub const fn has_record(&self) -> bool {
        self.record.exists()
    }

    /// Durably renames the spool to an ordinary file, which no mount will publish.
    pub fn move_to(&mut self, to: &Path) -> io::Result<()> {
        self.file()?.sync_all()?;
        fs::rename(&self.path, to)?;
        state::sync_folder_of(to)?;
        self.unpersist()
    }

    /// Substitutes zeros for unchanged bytes that the base can no longer supply.
    pub fn replace_by_zeros(&mut self, range: Range<u64>) {
        self.changed.add(range);
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The size of the whole file.
    pub const fn size(&self) -> u64 {
        self.size
    }

    pub const fn changed(&self) -> &Ranges {
        &self.changed
    }

    /// Whether the file still has exactly the bytes of its base.
    pub fn has_bytes_of(&self, base: &FileEntry) -> bool {
        self.changed.is_empty() && self.origin.is_none() && self.size == base.size
    }

    pub fn unchanged(&self) -> Vec<Range<u64>> {
        let parts = self.changed.split(0..self.size).into_iter();
        parts.filter_map(|(range, is_here)| (!is_here).then_some(range)).collect()
    }

    /// A write beyond the end fills the gap with zeros.
    pub fn write(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let size = self.size;
        let file = self.file()?;
        if let Err(error) = file.write_all_at(bytes, at) {
            // Drop any partial write beyond the end, or it would reappear when the file grows.
            file.set_len(size)?;
            return Err(error);
        }
        let end = at + bytes.len() as u64;
        self.changed.add(at.min(self.size)..end);
        self.size = self.size.max(end);
        Ok(())
    }

    /// Appends a range of `origin` without its bytes.
    ///
    /// # Errors
    /// `EOPNOTSUPP` unless the range begins at the end of this file, and that is empty or a copy of the same content so far.
    pub fn append_from(&mut self, origin: Entry, range: Range<u64>) -> io::Result<()> {
        let continues = self.size == 0 || self.origin.as_ref().is_some_and(|own| own.cid == origin.cid);
        if range.start != self.size || !continues {
            return Err(rustix::io::Errno::OPNOTSUPP.into());
        }
        self.file()?.set_len(range.end)?;
        self.size = range.end;
        self.origin = Some(origin);
        Ok(())
    }

    /// Truncates the file, or extends it with zeros.
    pub fn resize(&mut self, size: u64) -> io::Result<()> {
        if size == self.size {
            return Ok(());
        }
        if size < self.size {
            self.unpersist()?;
        }
        self.file()?.set_len(size)?;
        if size == 0 {
            self.origin = None;
        }
        self.changed.cut(size);
        self.changed.add(self.size..size);
        self.size = size;
        Ok(())
    }

    /// Splits a range within the file into changed and unchanged parts, and reads the changed ones.
    pub fn parts(&mut self, range: Range<u64>) -> io::Result<Vec<Part>> {
        let parts = self.changed.split(range);
        let part = |(range, is_here)| match is_here {
            true => read(self.file()?, range).map(Part::Here),
            false => Ok(Part::InBase(range)),
        };
        parts.into_iter().map(part).collect()
    }

    /// All bytes of a file that has no unchanged ones.
    pub fn read_whole(&mut self) -> io::Result<Bytes> {
        let size = self.size;
        read(self.file()?, 0..size)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        if self.has_file && !self.record.exists() {
            // If this fails, the next mount removes the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn read(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start).map(|()| bytes.into())
}

#[cfg(test)]
pub mod tests {
    use kepler_protocol::chunk::{ChunkId, Codec};

    use super::*;

    pub fn entry(name: &str, size: u64) -> FileEntry {
        let json = serde_json::json!({
            "name": name,
            "cid": ChunkId::of(Codec::Raw, b""),
            "size": size,
            "conflicts": 0,
            "created_at": "2026-01-01T00:00:00Z",
            "etag": "\"1\"",
        });
        serde_json::from_value(json).expect("an entry")
    }

    /// Compares with an in-memory model, as `fsx` does on the mount.
    #[test]
    fn writes_and_truncations_match_a_model() -> Result<()> {
        let place = tempfile::tempdir()?;
        let journal = Journal::open(place.path())?;
        let mut rng = fastrand::Rng::with_seed(11);
        for _ in 0..200 {
            let base: Vec<u8> = (0..rng.usize(..60)).map(|_| rng.u8(1..)).collect();
            let (mut spool, mut model) = (Spool::new(&journal, base.len() as u64), base.clone());
            for _ in 0..10 {
                if rng.bool() {
                    let (at, bytes) = (rng.usize(..80), vec![rng.u8(1..); rng.usize(1..9)]);
                    spool.write(at as u64, &bytes)?;
                    model.resize(model.len().max(at + bytes.len()), 0);
                    model[at..at + bytes.len()].copy_from_slice(&bytes);
                } else {
                    let size = rng.usize(..80);
                    spool.resize(size as u64)?;
                    model.resize(size, 0);
                }
                let mut read = Vec::new();
                for part in spool.parts(0..spool.size())? {
                    match part {
                        Part::Here(bytes) => read.extend(bytes),
                        Part::InBase(range) => read.extend(&base[range.start as usize..range.end as usize]),
                    }
                }
                assert_eq!(read, model);
            }
        }
        assert_eq!(fs::read_dir(place.path())?.count(), 0, "none was kept");
        Ok(())
    }

    #[test]
    fn the_stored_record_of_a_copy_is_read_under_both_names_of_its_ranges() -> Result<()> {
        let place = tempfile::tempdir()?;
        let journal = Journal::open(place.path())?;
        let mut spool = Spool::new(&journal, 9);
        spool.write(1, b"a")?;
        let record = Record {
            origin: Some(entry("film", 9)),
            size: 9,
            changed: vec![1..2, 4..6],
            ..Record::default()
        };
        spool.persist(&record)?;
        let path = spool.path.with_extension(RECORD_EXTENSION);
        let json = fs::read_to_string(&path)?;
        for name in ["changed", "changed_in_copy"] {
            fs::write(&path, json.replace("changed", name))?;
            let (_, Recovered::Intact(read)) = Spool::load_persisted(&journal)?.remove(0) else {
                panic!("{name}")
            };
            assert_eq!(read.changed, record.changed);
            assert_eq!(read.origin, record.origin);
        }
        Ok(())
    }
}
