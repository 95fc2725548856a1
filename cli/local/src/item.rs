//! What there is here and in the store, in one form: files, links and folders.

use std::fs::Metadata;

use anyhow::{Context as _, Result};
use kepler_protocol::api::FileEntry;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
pub use kepler_protocol::file_meta::Time;
use kepler_protocol::file_meta::{self, FileMeta};

use crate::boundary::Stop;
use crate::platform::{HAS_MODES, files};

/// Something in the tree. Items come in the byte order of their paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// Below the folder that is looked at, whose own is empty. That of a folder ends in a slash, as its name does in the store.
    pub path: Vec<u8>,
    pub kind: Kind,
    /// When it was changed; unknown of a folder without a marker.
    pub mtime: Option<Time>,
    /// When it last changed in any way: the time of the write in the store, or the disk's change time. Of local items,
    /// only those of a one-way sync have it.
    pub changed: Option<Time>,
    /// Permission bits, where they are known.
    pub mode: Option<u32>,
    /// Its version in the store.
    pub version: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A regular file.
    File {
        /// Its length in bytes.
        size: u64,
        /// Its root CID, if it is in the store.
        cid: Option<ChunkId>,
    },
    /// A symbolic link, and where it leads.
    Link(Vec<u8>),
    Folder,
    /// A pipe, socket or device.
    Special,
    /// What is here, or in this folder, could not be read, and why.
    Unreadable(String),
    /// Something that a sync does not look at or into.
    Skipped(SkipReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// A rule excludes it.
    Excluded,
    /// It is a mount point.
    Mount(Stop),
}

impl Item {
    /// What a disk says of something; `target` of a link.
    pub fn local(path: Vec<u8>, found: &Metadata, target: Option<Vec<u8>>) -> Self {
        let kind = match target {
            Some(target) => Kind::Link(target),
            None if found.is_dir() => Kind::Folder,
            None if found.is_file() => Kind::File { size: found.len(), cid: None },
            None => Kind::Special,
        };
        let mode = files::mode(found).filter(|_| !found.is_symlink()).map(|mode| mode & 0o777);
        Self { path, kind, mtime: Some(Time::of(found)), changed: None, mode, version: None }
    }

    /// What a listing says of a name, which is `path` below the folder that is looked at.
    pub fn remote(path: &str, entry: &FileEntry) -> Self {
        let meta = match path.is_empty() || path.ends_with('/') {
            true => FileMeta::of_kind(file_meta::Kind::Folder, &entry.attributes),
            false => FileMeta::of(&entry.attributes),
        };
        let kind = match meta.kind {
            file_meta::Kind::File => Kind::File { size: entry.size, cid: Some(entry.cid) },
            file_meta::Kind::Folder => Kind::Folder,
            file_meta::Kind::Link(target) => Kind::Link(target),
        };
        Self {
            path: path.as_bytes().to_vec(),
            kind,
            mtime: Some(meta.mtime.unwrap_or_else(|| entry.created_at.into())),
            changed: Some(entry.created_at.into()),
            mode: meta.mode,
            version: Some(entry.etag.trim_matches('"').to_owned()),
        }
    }

    /// A folder that is known only from what is in it.
    pub fn implied(path: &str) -> Self {
        Self {
            path: path.as_bytes().to_vec(),
            kind: Kind::Folder,
            mtime: None,
            changed: None,
            mode: None,
            version: None,
        }
    }

    /// An item of which only the path is known.
    pub const fn skipped(path: Vec<u8>, why: SkipReason) -> Self {
        Self { path, kind: Kind::Skipped(why), mtime: None, changed: None, mode: None, version: None }
    }

    /// Whether it is a folder without a marker, which disappears with its contents.
    pub fn is_implied(&self) -> bool {
        self.kind == Kind::Folder && self.mtime.is_none() && self.version.is_none()
    }

    /// Whether both are regular files, and this one was modified earlier.
    pub fn is_older_file_than(&self, other: &Self) -> bool {
        let is_earlier = |(a, b): (Time, Time)| !a.is_same(b) && a < b;
        matches!((&self.kind, &other.kind), (Kind::File { .. }, Kind::File { .. }))
            && self.mtime.zip(other.mtime).is_some_and(is_earlier)
    }

    /// What is kept of it beside its bytes.
    ///
    /// # Errors
    /// Where a link is too long.
    pub fn attributes(&self) -> Result<Attributes> {
        let kind = match &self.kind {
            Kind::Link(target) => file_meta::Kind::Link(target.clone()),
            Kind::Folder => file_meta::Kind::Folder,
            _ => file_meta::Kind::File,
        };
        Ok(FileMeta { kind, mode: self.mode, mtime: self.mtime }.to_attributes()?)
    }

    /// Its path for people.
    pub fn name(&self) -> String {
        if self.path.is_empty() { "./".to_owned() } else { String::from_utf8_lossy(&self.path).into_owned() }
    }

    /// Its path as the store takes it.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn text(&self) -> Result<&str> {
        std::str::from_utf8(&self.path)
            .with_context(|| format!("{}: the name is not UTF-8: rename it", self.name()))
    }

    /// Whether `other` has the time and mode of this item, as far as this item knows them.
    pub fn time_and_mode_match(&self, other: &Self) -> bool {
        (self.mtime.is_none() || self.is_as_old_as(other))
            && (!HAS_MODES || self.mode.is_none() || self.mode == other.mode)
    }

    /// Whether both were changed at the same time, as far as it is known.
    pub fn is_as_old_as(&self, other: &Self) -> bool {
        self.mtime.zip(other.mtime).is_some_and(|(a, b)| a.is_same(b))
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn what_a_disk_says_comes_back_from_the_store() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("f");
        std::fs::write(&file, "text").expect("written");
        // 1969, and a part of a second.
        let time = SystemTime::UNIX_EPOCH - std::time::Duration::new(1_700_000, 123_456_789);
        std::fs::File::options().write(true).open(&file).expect("open").set_modified(time).expect("set");
        let local = Item::local(b"f".to_vec(), &file.metadata().expect("there"), None);
        let link = Item { kind: Kind::Link(b"to/\xff %\n".to_vec()), mode: None, ..local.clone() };
        for item in [local, link] {
            let cid = ChunkId::of(kepler_protocol::chunk::Codec::Raw, b"text");
            let entry = FileEntry {
                name: "x/f".parse().expect("a name"),
                cid,
                size: 4,
                content_type: None,
                created_at: "2026-03-01T12:00:00.000Z".parse().expect("a time"),
                etag: "\"v1\"".to_owned(),
                conflicts: 0,
                attributes: item.attributes().expect("they fit"),
            };
            let json = serde_json::to_vec(&entry).expect("JSON");
            let back = Item::remote("f", &serde_json::from_slice(&json).expect("an entry"));
            assert!(item.time_and_mode_match(&back) && back.time_and_mode_match(&item), "{item:?} {back:?}");
            match item.kind {
                Kind::File { size, .. } => assert_eq!(back.kind, Kind::File { size, cid: Some(cid) }),
                kind => assert_eq!(back.kind, kind),
            }
        }
    }
}
