//! One file, link or folder, as programs on this machine see it.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use fuser::{Errno, FileType};
use kepler_local::item::{Item, Kind};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::file_meta::{FileMeta, Time};

use super::ranges::Ranges;
use super::spool::Spool;
use super::store::{Entry, StoreItem};

/// How long the kernel relies on what it was told: others' changes are seen after this.
pub const FRESH: Duration = Duration::from_secs(1);

/// What `stat` says.
#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub kind: FileType,
    /// Bytes.
    pub size: u64,
    /// Permission bits.
    pub mode: u32,
    pub mtime: SystemTime,
    /// When its version was written, unless it was changed here since. Unlike `mtime`, no writer can set it.
    pub ctime: SystemTime,
    /// It is not kept in the store, and begins as `mtime`.
    pub atime: SystemTime,
}

impl Stat {
    /// Of something that is made now.
    pub fn new(kind: FileType, mode: u32) -> Self {
        let now = SystemTime::now();
        Self { kind, size: 0, mode: mode & 0o777, mtime: now, ctime: now, atime: now }
    }

    /// Of what the store has.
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

    /// Its bytes have changed.
    pub fn touch(&mut self) {
        let now = SystemTime::now();
        (self.mtime, self.ctime) = (now, now);
    }

    /// The attributes of `base`, with this mode and time.
    ///
    /// # Errors
    /// There is no room for them.
    pub fn attributes(&self, base: Option<&Entry>) -> Result<Attributes> {
        let mut attributes = base.map(|base| base.attributes.clone()).unwrap_or_default();
        let mode = (self.kind != FileType::Symlink).then_some(self.mode);
        FileMeta { mode, mtime: Some(Time::nearest(self.mtime)), ..FileMeta::default() }
            .write(&mut attributes)?;
        Ok(attributes)
    }
}

/// What has a number.
pub struct Inode {
    /// `None` once it was deleted here.
    pub path: Option<String>,
    /// The version that it is, but for what is in its spool. A new file has none yet, a folder may have none.
    pub base: Option<Entry>,
    pub stat: Stat,
    /// How often the kernel was told the number, and has not forgotten it.
    pub lookups: u64,
    /// How often it is open for writing.
    pub writers: usize,
    /// When it became a conflict copy. The kernel knows it by its old name a little longer.
    pub set_aside: Option<Instant>,
    /// A write has failed since it was last opened: the kernel still has those bytes in its pages.
    pub has_refused: bool,
    /// The bytes of failed writes that were neither written again nor cut off. While there are any, it is not published.
    pub unwritten: Ranges,
    /// Why the last failed write failed.
    pub write_error: Errno,
    /// Its bytes have changed since it was last closed or synced.
    pub is_unflushed: bool,
    /// Why it could not be published, if that was tried.
    pub problem: Option<String>,
    /// The path of its spool's origin, if it may have one. Reading that from the spool would wait for an upload.
    pub copied_from: Option<String>,
    /// What is not published yet. Whoever publishes holds this, and so has readers and writers wait.
    pub spool: Arc<tokio::sync::Mutex<Option<Spool>>>,
}

impl Inode {
    /// One that the kernel was not told of yet.
    pub fn new(path: &str, base: Option<Entry>, stat: Stat) -> Self {
        let (path, spool) = (Some(path.to_owned()), Arc::default());
        Self {
            path,
            base,
            stat,
            lookups: 0,
            writers: 0,
            set_aside: None,
            has_refused: false,
            unwritten: Ranges::default(),
            write_error: Errno::EIO,
            is_unflushed: false,
            problem: None,
            copied_from: None,
            spool,
        }
    }

    /// These bytes are in its spool now.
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

    /// What the store had of it last.
    pub fn found(&self) -> Option<StoreItem> {
        match self.stat.kind {
            FileType::Directory => Some(StoreItem::Folder(self.base.clone())),
            _ => self.base.clone().map(StoreItem::File),
        }
    }
}
