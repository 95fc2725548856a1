//! What the one-way syncs of a pair of folders have seen, in either direction.
//!
//! The journal is a set of facts, each of which stays true: a local file in some state had bytes that were stored; a
//! local file once had this stored content, or this stored version. So no clock has to be right, and it does not matter
//! when a sync ran, whether it was killed, or which disk was mounted. A fact that is lost makes a sync read a file
//! again, refuse to replace it, or judge it by its time as a first sync does.
//!
//! The file is a sequence of 64-bit words. The first is the number of facts after the last pruning. Each other is the hash
//! of a fact.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use kepler_local::item::{Item, Kind, Time};
use kepler_local::replace::{Readers, replace};
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_requests::login::user_folder;

use crate::change_time;

/// Two times that are closer than this prove no order. FAT keeps times in steps of two seconds.
const TICK_SECS: i64 = 2;

/// The journal is pruned when it has this many facts more than twice those that the last pruning left.
const SLACK: usize = 500_000;

/// A pruning keeps this many of the newest facts, besides those that its sync has used.
const NEWEST: usize = 100_000;

const WORD_BYTES: usize = size_of::<u64>();

#[derive(Default)]
pub struct Journal {
    /// Whether this sync fetches the folder as it was.
    pub fetches_past: bool,
    /// The facts from before this sync, sorted.
    known: Vec<u64>,
    /// `None` in a dry run, and for a user without a writable home folder.
    path: Option<PathBuf>,
    writer: RefCell<Option<BufWriter<File>>>,
    /// The first failure to write.
    failure: RefCell<Option<io::Error>>,
    /// The facts that stay, if this sync prunes the journal.
    kept: RefCell<Option<Vec<u64>>>,
}

#[derive(Clone, Copy)]
enum Fact<'a> {
    /// A local file with this size and these times had bytes that were stored.
    State(&'a Item),
    /// The same, as found in this week, for a file without a change time.
    StateInWeek(&'a Item, u64),
    /// The local file at this path had this content, and so had the store.
    Content(&'a [u8], ChunkId),
    /// The local file at this path was equal to this stored version.
    Version(&'a [u8], &'a str),
    /// A local file in this state was made equal to a version of the past.
    Rewound(&'a Item),
    /// A local file in this state was equal to this stored version. It is noted only for a rewound file.
    StateOfVersion(&'a Item, &'a str),
    /// Both sides had the same file at this path.
    Path(&'a [u8]),
    /// An upload of a file with this size and modification time began. It is noted only for a known path.
    Offered(&'a Item),
    /// The outcome of such an upload became known.
    Answered(&'a Item),
}

/// The folder of this user's journals.
pub fn folder() -> Option<PathBuf> {
    let folder = user_folder("XDG_STATE_HOME", ".local/state").ok()?.join("sync-journals");
    // A sync of the home folder has to recognize it, even before it exists.
    let real = |above: &Path| Some(above.canonicalize().ok()?.join(folder.strip_prefix(above).ok()?));
    folder.ancestors().filter(|_| cfg!(unix)).find_map(real).or(Some(folder.clone()))
}

impl Journal {
    /// Reads the journal at `path`. One that cannot be read is empty, and [`Journal::close`] says why.
    pub fn open(path: Option<PathBuf>, dry_run: bool) -> Self {
        let Some(path) = path else { return Self::default() };
        let mut journal = Self::default();
        match fs::read(&path) {
            Ok(bytes) => journal.load(&bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => journal.failure = RefCell::new(Some(error)),
        }
        if !dry_run {
            match open_for_append(&path) {
                Ok(file) => journal.writer = RefCell::new(Some(BufWriter::new(file))),
                Err(error) => journal.failure = RefCell::new(Some(error)),
            }
            journal.path = Some(path);
        }
        journal
    }

    /// Whether two files of the same size and modification time can be taken for equal without reading them. They cannot
    /// if the source has changed since a sync saw it.
    pub fn vouches_for(&self, source: &Item, target: &Item) -> bool {
        let is_upload = source.version.is_none();
        let (local, stored) = if is_upload { (source, target) } else { (target, source) };
        // A rewound file has been equal to several versions, which may share their size and time.
        if let Some(version) = &source.version
            && self.is_rewound(local)
        {
            self.keep_facts_of(local, stored);
            return self.has(Fact::StateOfVersion(local, version));
        }
        if self.is_empty() {
            // Without any facts, the clocks of both sides are the best evidence short of reading every file.
            let times = source.changed.or(source.mtime).zip(target.changed);
            let is_older =
                times.is_some_and(|(source, target)| source.seconds() + TICK_SECS < target.seconds());
            if is_older {
                // A download has not looked for a local edit.
                self.add(stored_facts(stored).chain(is_upload.then(|| local_fact(local))));
            }
            return is_older;
        }
        self.keep_facts_of(local, stored);
        match &source.version {
            Some(version) => self.has(Fact::Version(&source.path, version)),
            None => self.has(local_fact(local)),
        }
    }

    fn keep_facts_of(&self, local: &Item, stored: &Item) {
        if self.kept.borrow().is_some() {
            for fact in stored_facts(stored).chain([local_fact(local)]) {
                self.has(fact);
            }
        }
    }

    fn is_rewound(&self, local: &Item) -> bool {
        self.has(Fact::Rewound(local)) || self.fetches_past
    }

    /// Without a change time, two versions can leave a file in the same state. It is then compared each time.
    fn note_if_rewound(&self, local: &Item, stored: &Item) {
        if self.is_rewound(local) {
            let version = stored.version.as_deref().filter(|_| !lacks_change_time(local));
            self.add(version.map(|version| Fact::StateOfVersion(local, version)));
            self.add([Fact::Rewound(local)]);
        }
    }

    /// Whether no sync of these folders has been recorded.
    pub const fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Whether a local file is known to be as a sync has sent, fetched or compared it.
    pub fn is_untouched(&self, local: &Item) -> bool {
        !lacks_change_time(local) && self.has(Fact::State(local))
    }

    /// Whether both sides have had this content at this path.
    pub fn has_content(&self, path: &[u8], cid: ChunkId) -> bool {
        self.has(Fact::Content(path, cid))
    }

    /// Whether a sync has sent, fetched or compared a file at this path.
    pub fn has_path(&self, path: &[u8]) -> bool {
        self.has(Fact::Path(path))
    }

    /// Whether the local file at this path has been equal to this stored version.
    pub fn has_version(&self, path: &[u8], version: &str) -> bool {
        self.has(Fact::Version(path, version))
    }

    /// Whether a sync began to upload a file with this size and modification time, and never learned the outcome.
    pub fn is_unanswered(&self, file: &Item) -> bool {
        self.has(Fact::Offered(file)) && !self.has(Fact::Answered(file))
    }

    /// Notes that an upload begins, so that the next sync recognizes the stored file even if this one is killed.
    pub fn note_offer(&self, local: &Item) {
        self.add([Fact::Offered(local)]);
        self.flush();
    }

    /// Notes that the upload was stored or refused.
    pub fn note_answer(&self, local: &Item) {
        self.add([Fact::Answered(local)]);
    }

    /// Notes that a local file had the bytes of a stored one, when it was read from the time `read_at` on.
    pub fn note_read(&self, local: &Item, stored: &Item, read_at: SystemTime) {
        let is_settled = !is_within_tick(local, Time::nearest(read_at));
        self.add(stored_facts(stored).chain(is_settled.then(|| local_fact(local))));
        if is_settled {
            self.note_if_rewound(local, stored);
        }
        self.flush();
    }

    /// Notes that the sync has written a local file. Its modification time is the stored one, so the next edit shows.
    pub fn note_written(&self, local: &Item, stored: &Item) {
        self.add(stored_facts(stored).chain([local_fact(local)]));
        self.note_if_rewound(local, stored);
        self.flush();
    }

    /// Notes another CID of stored bytes, which they have if they are cut into other chunks.
    pub fn note_content(&self, path: &[u8], cid: ChunkId) {
        self.add([Fact::Content(path, cid)]);
    }

    /// Ends a sync that has seen both trees to their ends, and drops unused facts if there are many.
    ///
    /// # Errors
    /// The journal could not be read or written, now or earlier.
    pub fn close(&self) -> Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        self.flush();
        self.writer.take();
        let closed = match (self.failure.take(), self.kept.take()) {
            (Some(error), _) => Err(error),
            // A sync that has used no fact has probably seen no disk.
            (None, Some(kept)) if kept.len() > NEWEST => rewrite(path, kept),
            (None, _) => Ok(()),
        };
        closed.with_context(|| format!("record the synchronized files in {}", path.display()))
    }

    fn load(&mut self, bytes: &[u8]) {
        let mut words = bytes.as_chunks::<WORD_BYTES>().0.iter().map(|word| u64::from_le_bytes(*word));
        let after_pruning = words.next().unwrap_or(0);
        self.known = words.collect();
        if self.known.len() as u64 > after_pruning.saturating_mul(2).saturating_add(SLACK as u64) {
            self.kept = RefCell::new(Some(self.known[self.known.len() - NEWEST..].to_vec()));
        }
        self.known.sort_unstable();
    }

    fn has(&self, fact: Fact<'_>) -> bool {
        let hash = fact.hash();
        let is_known = self.known.binary_search(&hash).is_ok();
        if is_known {
            self.keep(hash);
        }
        is_known
    }

    fn add<'a>(&self, facts: impl IntoIterator<Item = Fact<'a>>) {
        for hash in facts.into_iter().map(Fact::hash) {
            self.keep(hash);
            if self.known.binary_search(&hash).is_err() {
                self.write(|writer| writer.write_all(&hash.to_le_bytes()));
            }
        }
    }

    fn keep(&self, hash: u64) {
        if let Some(kept) = &mut *self.kept.borrow_mut() {
            kept.push(hash);
        }
    }

    /// Hands the facts to the system, so that they outlast a sync that is killed.
    fn flush(&self) {
        self.write(BufWriter::flush);
    }

    fn write(&self, write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) {
        let mut writer = self.writer.borrow_mut();
        if let Some(Err(error)) = writer.as_mut().map(write) {
            *writer = None;
            self.failure.replace(Some(error));
        }
    }
}

impl Fact<'_> {
    fn hash(self) -> u64 {
        let mut bytes = Vec::with_capacity(128);
        let (tag, path) = match self {
            Self::State(local) => {
                push_state(&mut bytes, local);
                (b's', &local.path[..])
            }
            Self::StateInWeek(local, week) => {
                push_state(&mut bytes, local);
                bytes.extend(week.to_le_bytes());
                (b'w', &local.path[..])
            }
            Self::Content(path, cid) => {
                bytes.extend(cid.digest());
                (b'c', path)
            }
            Self::Version(path, version) => {
                bytes.extend(version.as_bytes());
                (b'v', path)
            }
            Self::Rewound(local) => {
                push_state(&mut bytes, local);
                (b'r', &local.path[..])
            }
            Self::StateOfVersion(local, version) => {
                push_state(&mut bytes, local);
                bytes.extend(version.as_bytes());
                (b'e', &local.path[..])
            }
            Self::Path(path) => (b'p', path),
            Self::Offered(file) => {
                push_size_and_mtime(&mut bytes, file);
                (b'o', &file.path[..])
            }
            Self::Answered(file) => {
                push_size_and_mtime(&mut bytes, file);
                (b'a', &file.path[..])
            }
        };
        bytes.extend([0, tag]);
        bytes.extend(path);
        u64::from_le_bytes(ChunkId::of(Codec::Raw, &bytes).digest().as_chunks().0[0])
    }
}

/// The inode is left out, since some disks make it up at each mount.
fn push_state(bytes: &mut Vec<u8>, local: &Item) {
    push_size_and_mtime(bytes, local);
    push_time(bytes, local.changed);
}

fn push_size_and_mtime(bytes: &mut Vec<u8>, file: &Item) {
    if let Kind::File { size, .. } = file.kind {
        bytes.extend(size.to_le_bytes());
    }
    push_time(bytes, file.mtime);
}

fn push_time(bytes: &mut Vec<u8>, time: Option<Time>) {
    if let Some(time) = time {
        bytes.extend(time.seconds().to_le_bytes());
        bytes.extend(time.nanos().to_le_bytes());
    }
}

fn local_fact(local: &Item) -> Fact<'_> {
    if lacks_change_time(local) { Fact::StateInWeek(local, change_time::week()) } else { Fact::State(local) }
}

fn stored_facts(stored: &Item) -> impl Iterator<Item = Fact<'_>> {
    let content = match stored.kind {
        Kind::File { cid: Some(cid), .. } => Some(Fact::Content(&stored.path, cid)),
        _ => None,
    };
    let version = stored.version.as_deref().map(|version| Fact::Version(&stored.path, version));
    content.into_iter().chain(version).chain([Fact::Path(&stored.path)])
}

/// Whether an edit of a local file can leave its size and all its times as they are.
pub fn lacks_change_time(local: &Item) -> bool {
    local.mtime.is_none_or(|modified| change_time::is_made_up(modified, local.changed))
}

/// Whether a write at the time `now` could leave the file's change time as it is.
fn is_within_tick(local: &Item, now: Time) -> bool {
    let Some(changed) = local.changed.or(local.mtime) else { return true };
    let nanos = |time: Time| i128::from(time.seconds()) * 1_000_000_000 + i128::from(time.nanos());
    let tick_millis = if changed.nanos() == 0 { 1_000 * i128::from(TICK_SECS) } else { 20 };
    (nanos(now) - nanos(changed)).abs() <= tick_millis * 1_000_000
}

fn open_for_append(path: &Path) -> io::Result<File> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let mut file = File::options().append(true).create(true).open(path)?;
    // A new file gets its first word, and one that a full disk has cut gets the rest of its last.
    let length = file.metadata()?.len();
    let missing = length.max(1).next_multiple_of(WORD_BYTES as u64) - length;
    file.write_all(&[0; WORD_BYTES][..missing as usize])?;
    Ok(file)
}

fn rewrite(path: &Path, mut facts: Vec<u64>) -> io::Result<()> {
    facts.sort_unstable();
    facts.dedup();
    let bytes: Vec<u8> =
        std::iter::once(facts.len() as u64).chain(facts).flat_map(u64::to_le_bytes).collect();
    replace(path, &path.with_extension("tmp"), Readers::Umask, &bytes)
}

#[cfg(test)]
mod tests;
