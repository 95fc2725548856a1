//! The records by which the next mount finishes this one's changes: one file for each change, of which the last line counts.
//!
//! A deferred change is appended without an fsync, which is enough if the mount is killed. After a power cut, its line may have
//! reached the disk without its bytes. So the line is stamped, and a later boot trusts it only if a *checkpoint* has synced the
//! file system since.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result};
use kepler_transfer::attempts::random_id;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::state;

/// It has the number of the last line that a checkpoint covers.
const CHECKPOINT_FILE: &str = "checkpoint.json";

/// A record with more lines is written anew.
const MAX_LINES: usize = 64;

#[derive(Serialize, Deserialize)]
struct Stamp {
    boot: String,
    number: u64,
}

#[derive(Serialize, Deserialize)]
struct Line<T> {
    #[serde(flatten)]
    record: T,
    /// `None` if it was synced with its bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stamp: Option<Stamp>,
}

/// A record that an earlier mount has left.
pub enum Recovered<T> {
    Intact(T),
    /// A power cut may have lost its bytes. It is `None` if no line can be read.
    Unsynced(Option<T>),
}

/// The records in a mount's state folder.
pub struct Journal {
    pub folder: PathBuf,
    boot: String,
    /// The number of the last line.
    last: AtomicU64,
    /// The number of the last line that a checkpoint covers, or is about to.
    checkpoint: AtomicU64,
    /// The same for the last checkpoint that has succeeded. It is held during one.
    synced: Mutex<u64>,
}

impl Journal {
    pub fn open(folder: &Path) -> Result<Arc<Self>> {
        // Without the kernel's id, every start counts as a new boot.
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_else(|_| random_id());
        Self::open_in_boot(folder, boot.trim())
    }

    fn open_in_boot(folder: &Path, boot: &str) -> Result<Arc<Self>> {
        let checkpoint: u64 = state::load(&folder.join(CHECKPOINT_FILE))?.unwrap_or(0);
        Ok(Arc::new(Self {
            folder: folder.to_owned(),
            boot: boot.to_owned(),
            last: checkpoint.into(),
            checkpoint: checkpoint.into(),
            synced: checkpoint.into(),
        }))
    }

    /// A record with a new id, which has no file yet.
    pub fn new_record(self: &Arc<Self>, extension: &str) -> RecordFile {
        let path = self.folder.join(random_id()).with_extension(extension);
        RecordFile { journal: Arc::clone(self), path, first: None, lines: 0 }
    }

    /// Reads the records with this extension.
    pub fn load<T: DeserializeOwned>(
        self: &Arc<Self>,
        extension: &str,
    ) -> Result<Vec<(RecordFile, Recovered<T>)>> {
        let mut records = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            let stem = path.file_stem().unwrap_or_default().as_encoded_bytes();
            if path.extension().is_none_or(|own| own != extension) || !stem.iter().all(u8::is_ascii_hexdigit)
            {
                continue;
            }
            let text = match fs::read(&path) {
                // A mount that is ending has published it.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                text => text.with_context(|| format!("read {}", path.display()))?,
            };
            let lines = text
                .split(|byte| *byte == b'\n')
                .filter_map(|line| serde_json::from_slice::<Line<T>>(line).ok());
            let (trusted, mut unsynced): (Vec<_>, Vec<_>) =
                lines.partition(|line| self.trusts(line.stamp.as_ref()));
            let numbers =
                || trusted.iter().chain(&unsynced).map(|line| line.stamp.as_ref().map_or(0, |it| it.number));
            self.last.fetch_max(numbers().max().unwrap_or(0), Ordering::SeqCst);
            let first = Some(numbers().min().unwrap_or(0));
            let file = RecordFile { journal: Arc::clone(self), path, first, lines: trusted.len() };
            records.push(match trusted.into_iter().next_back() {
                Some(line) => (file, Recovered::Intact(line.record)),
                None => (file, Recovered::Unsynced(unsynced.pop().map(|line| line.record))),
            });
        }
        Ok(records)
    }

    fn trusts(&self, stamp: Option<&Stamp>) -> bool {
        stamp.is_none_or(|stamp| {
            stamp.boot == self.boot || stamp.number <= self.checkpoint.load(Ordering::SeqCst)
        })
    }

    /// Makes all lines so far survive a power cut. It blocks.
    pub fn checkpoint(&self) -> io::Result<()> {
        let mut synced = self.synced.lock();
        let number = self.last.load(Ordering::SeqCst);
        if *synced < number {
            self.checkpoint.store(number, Ordering::SeqCst);
            rustix::fs::syncfs(File::open(&self.folder)?)?;
            state::save(&self.folder.join(CHECKPOINT_FILE), &number)?;
            *synced = number;
        }
        Ok(())
    }
}

/// The file of one record. It stays when this is dropped.
pub struct RecordFile {
    journal: Arc<Journal>,
    path: PathBuf,
    /// The number of its oldest line, which is 0 for a synced one. `None` while there is no file.
    first: Option<u64>,
    lines: usize,
}

impl RecordFile {
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub const fn exists(&self) -> bool {
        self.first.is_some()
    }

    /// Replaces the record durably.
    pub fn save(&mut self, record: &impl Serialize) -> io::Result<()> {
        state::save(&self.path, record)?;
        (self.first, self.lines) = (Some(0), 1);
        Ok(())
    }

    /// Replaces the record without waiting for the disk.
    pub fn append(&mut self, record: &impl Serialize) -> io::Result<()> {
        let number = self.journal.last.fetch_add(1, Ordering::SeqCst) + 1;
        let line = Line { record, stamp: Some(Stamp { boot: self.journal.boot.clone(), number }) };
        if self.lines >= MAX_LINES {
            self.sync_successors()?;
            state::save(&self.path, &line)?;
            self.lines = 1;
            return Ok(());
        }
        // The line break comes first, because the line before may be cut off.
        let mut text = vec![b'\n'];
        serde_json::to_writer(&mut text, &line)?;
        if self.exists() {
            self.lines += 1;
            return File::options().append(true).open(&self.path)?.write_all(&text);
        }
        // A record without a whole line is taken for the result of a power cut, so a kill must not leave one.
        state::create(&self.path, &text)?;
        (self.first, self.lines) = (Some(number), 1);
        Ok(())
    }

    /// Whether a power cut would leave it.
    fn is_synced(&self) -> bool {
        self.first.is_some_and(|first| first <= self.journal.checkpoint.load(Ordering::SeqCst))
    }

    /// Call it before this record gives way to later lines. If it would survive a power cut, then so do they.
    pub fn sync_successors(&self) -> io::Result<()> {
        if self.is_synced() { self.journal.checkpoint() } else { Ok(()) }
    }

    /// Removes the record, so that no later mount acts on it.
    pub fn remove(&mut self) -> io::Result<()> {
        if !self.exists() {
            return Ok(());
        }
        fs::remove_file(&self.path)?;
        let was_synced = self.is_synced();
        (self.first, self.lines) = (None, 0);
        if was_synced { state::sync_folder_of(&self.path) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// What a mount in this boot finds of the only record.
    fn found(folder: &Path, boot: &str) -> Result<(bool, Value)> {
        Ok(match Journal::open_in_boot(folder, boot)?.load::<Value>("json")?.remove(0).1 {
            Recovered::Intact(record) => (true, record["size"].clone()),
            Recovered::Unsynced(record) => (false, record.unwrap_or_default()["size"].clone()),
        })
    }

    /// The reader sees each state that a kill could leave.
    #[test]
    fn a_new_record_never_looks_like_one_that_a_power_cut_has_damaged() -> Result<()> {
        let place = tempfile::tempdir()?;
        let journal = Journal::open_in_boot(place.path(), "first")?;
        let next_mount = Journal::open_in_boot(place.path(), "first")?;
        let writer = std::thread::spawn(move || {
            (0..3000).try_for_each(|size| {
                let mut file = journal.new_record("json");
                file.append(&json!({ "size": size }))?;
                file.remove()
            })
        });
        while !writer.is_finished() {
            let records = next_mount.load::<Value>("json")?;
            assert!(records.iter().all(|(_, record)| matches!(record, Recovered::Intact(_))));
        }
        Ok(writer.join().unwrap()?)
    }

    #[test]
    fn a_record_that_the_disk_has_long_refused_can_be_removed_once_it_is_written() -> Result<()> {
        let place = tempfile::tempdir()?;
        let folder = place.path().join("missing");
        let mut file = Journal::open_in_boot(&folder, "first")?.new_record("json");
        assert!((0..MAX_LINES).all(|size| file.append(&json!({ "size": size })).is_err()));
        fs::create_dir(&folder)?;
        file.append(&json!({ "size": 1 }))?;
        file.remove()?;
        assert_eq!(fs::read_dir(&folder)?.count(), 0);
        Ok(())
    }

    #[test]
    fn after_a_power_cut_only_what_a_checkpoint_covers_is_trusted() -> Result<()> {
        let place = tempfile::tempdir()?;
        let journal = Journal::open_in_boot(place.path(), "first")?;
        let mut file = journal.new_record("json");
        file.append(&json!({ "size": 1 }))?;
        assert_eq!(found(place.path(), "first")?, (true, json!(1)));
        assert_eq!(found(place.path(), "second")?, (false, json!(1)));

        journal.checkpoint()?;
        File::options().append(true).open(file.path())?.write_all(b"\n{\"cut off")?;
        file.append(&json!({ "size": 2 }))?;
        assert_eq!(found(place.path(), "first")?, (true, json!(2)));
        assert_eq!(found(place.path(), "second")?, (true, json!(1)));

        (3..=2 * MAX_LINES).try_for_each(|size| file.append(&json!({ "size": size })))?;
        assert_eq!(found(place.path(), "first")?, (true, json!(2 * MAX_LINES)));
        assert!(found(place.path(), "second")?.0, "writing it anew has lost the trusted line");
        assert!(fs::read_to_string(file.path())?.lines().count() <= MAX_LINES);
        Ok(())
    }
}
