//! One file, link or folder, as programs on this machine see it.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use fuser::{Errno, FileType};
use kepler_local::item::{Item, Kind};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::file_meta::{FileMeta, Time, pinned};

use super::ranges::Ranges;
use super::spool::Spool;
use super::store::{Entry, StoreItem, has_same_bytes};

/// How long the kernel may cache entries and attributes. Other clients' changes become visible after this time.
pub const CACHE_TTL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub kind: FileType,
    pub size: u64,
    /// Permission bits.
    pub mode: u32,
    pub mtime: SystemTime,
    /// When its version was written, unless it was changed here since. Unlike `mtime`, no writer can set it.
    pub ctime: SystemTime,
    /// Not stored in the cluster. It starts as `mtime`.
    pub atime: SystemTime,
}

impl Stat {
    pub fn new(kind: FileType, mode: u32) -> Self {
        let now = SystemTime::now();
        Self { kind, size: 0, mode: mode & 0o777, mtime: now, ctime: now, atime: now }
    }

    pub fn of(found: &StoreItem) -> Self {
        let item = match found {
            StoreItem::File(entry) | StoreItem::Folder(Some(entry)) => {
                Item::remote(entry.name.as_str(), entry)
            }
            StoreItem::Folder(None) => Item::implied("/"),
        };
        let (kind, size, mode) = match &item.kind {
            Kind::File { size, .. } => (FileType::RegularFile, *size, 0o644),
            Kind::Link(target) => (FileType::Symlink, target.len() as u64, 0o777),
            Kind::Folder | Kind::Special | Kind::Unreadable(_) | Kind::Skipped(_) => {
                (FileType::Directory, 0, 0o755)
            }
        };
        let mtime = item.mtime.map_or(SystemTime::UNIX_EPOCH, SystemTime::from);
        let ctime = match found {
            StoreItem::File(entry) | StoreItem::Folder(Some(entry)) => entry.created_at.into(),
            StoreItem::Folder(None) => mtime,
        };
        Self { kind, size, mode: item.mode.unwrap_or(mode), mtime, ctime, atime: mtime }
    }

    /// Sets `mtime` and `ctime` to now.
    pub fn touch(&mut self) {
        let now = SystemTime::now();
        (self.mtime, self.ctime) = (now, now);
    }

    /// The attributes of `base`, with this mode and time. Fails if they would exceed the size limit.
    pub fn attributes(&self, base: Option<&Entry>) -> Result<Attributes> {
        let mut attributes = base.map(|base| pinned::without(&base.attributes)).unwrap_or_default();
        let mode = (self.kind != FileType::Symlink).then_some(self.mode);
        FileMeta { mode, mtime: Some(Time::nearest(self.mtime)), ..FileMeta::default() }
            .write(&mut attributes)?;
        Ok(attributes)
    }

    /// The attributes that `head` gets from a change of time or mode that was made on `base`. What this change has left alone
    /// stays as `head` has it. If another client has replaced the bytes, the time is no longer true of them. `None` if nothing
    /// is left.
    pub fn attributes_over(&self, base: Option<&Entry>, head: &Entry) -> Result<Option<Attributes>> {
        let before = Self::of(&base.cloned().map_or(StoreItem::Folder(None), StoreItem::File));
        let has_mode = self.mode != before.mode;
        let has_time = self.mtime != before.mtime && base.is_none_or(|base| has_same_bytes(base, head));
        let mut merged = Self::of(&StoreItem::File(Arc::clone(head)));
        if has_mode {
            merged.mode = self.mode;
        }
        if has_time {
            merged.mtime = self.mtime;
        }
        (has_mode || has_time).then(|| merged.attributes(Some(head))).transpose()
    }
}

pub struct Inode {
    /// `None` once it was deleted here.
    pub path: Option<String>,
    /// The stored version that the spool's changes apply to. `None` for a new file, or a folder without a marker.
    pub base: Option<Entry>,
    pub stat: Stat,
    /// The FUSE lookup count: the kernel's references to this inode.
    pub lookups: u64,
    /// The number of handles that are open for writing.
    pub writers: usize,
    /// When it became a conflict copy. The kernel knows it by its old name a little longer.
    pub conflict_copy_at: Option<Instant>,
    /// A write has failed since the last `open`, and the kernel's page cache still has its bytes.
    pub has_stale_pages: bool,
    /// The ranges of failed writes that were neither rewritten nor truncated away. They block publishing.
    pub unwritten: Ranges,
    /// The error of the last failed write.
    pub write_error: Errno,
    /// Its bytes have changed since it was last closed or synced.
    pub is_unflushed: bool,
    /// A program has set its `mtime` since it was last opened.
    pub has_time_set_since_open: bool,
    /// The unpublished changes. Publishing holds this lock, so reads and writes wait for it.
    pub spool: Arc<tokio::sync::Mutex<Option<Spool>>>,
}

impl Inode {
    pub fn new(path: &str, base: Option<Entry>, stat: Stat) -> Self {
        let path = Some(path.to_owned());
        let spool = Arc::default();
        Self {
            path,
            base,
            stat,
            lookups: 0,
            writers: 0,
            conflict_copy_at: None,
            has_stale_pages: false,
            unwritten: Ranges::default(),
            write_error: Errno::EIO,
            is_unflushed: false,
            has_time_set_since_open: false,
            spool,
        }
    }

    /// Records a successful write to the spool.
    pub fn note_written(&mut self, range: Range<u64>) {
        self.stat.touch();
        self.is_unflushed = true;
        self.unwritten.remove(range);
    }

    /// Whether a program is in the middle of writing it.
    pub const fn is_being_written(&self) -> bool {
        self.writers > 0 && self.is_unflushed
    }

    /// The error of a failed write that keeps it from being published.
    pub fn failed_write(&self) -> Option<Errno> {
        (!self.unwritten.is_empty()).then_some(self.write_error)
    }

    /// The last known state in the store.
    pub fn found(&self) -> Option<StoreItem> {
        match self.stat.kind {
            FileType::Directory => Some(StoreItem::Folder(self.base.clone())),
            _ => self.base.clone().map(StoreItem::File),
        }
    }
}
