//! `DIR/.kepler/trash/TIME/PATH`: the local files that a sync has replaced or deleted.
//!
//! Invariant: a file that a program has written to since it came here is never removed. [`late_writes`] brings it back.

mod eviction;
pub mod late_writes;

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use kepler_local::paths::conflict_path;
use kepler_local::platform::{files, names, open_files};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::time::UnixMillis;
use kepler_sync::{Content, Entry, has_late_writes};

use super::{Place, stamp};
use crate::two_way::state::{Home, State, TrashedFile};

const KEPT: Duration = Duration::from_secs(7 * 86_400);

/// Of the versions of one file, the first is kept, and the last ones until they have this size.
const KEPT_BYTES: u64 = 256 << 20;

pub struct Trash<'a> {
    home: &'a Home,
    state: &'a State,
    /// The folder for the files of this task.
    folder: String,
}

impl<'a> Trash<'a> {
    pub fn new(home: &'a Home, state: &'a State) -> Self {
        Self { home, state, folder: folder_for(SystemTime::now()) }
    }

    /// Moves the file of `entry` from `place` to here. If a program has saved it since it was checked, it is put back.
    pub fn put(&self, entry: &Entry, place: &Place) -> Result<Place> {
        let trashed = self.place_for(entry)?;
        place.move_to(&trashed)?;
        if !is_as_scanned(entry, &trashed) {
            if trashed.move_to(place).is_err() {
                self.move_beside(&trashed, place)?;
            }
            bail!("it is still being written");
        }
        self.note(entry)?;
        Ok(trashed)
    }

    /// Moves a file that no scan has read from `place` to here. It stays until it expires.
    pub fn put_excluded(&self, path: &str, place: &Place) -> Result<()> {
        place.move_to(&self.place_for(&Entry::new(path.to_owned()))?)
    }

    /// Like [`Self::put`], and moves `new` to `place`. If the disk can exchange names, `place` is never empty.
    pub fn replace(&self, entry: &Entry, place: &Place, new: &Place) -> Result<()> {
        // The new file passes through the trash, so that no crash leaves the old one anywhere else.
        let trashed = self.place_for(entry)?;
        new.move_to(&trashed)?;
        let exchanged = trashed.exchange(place);
        if !matches!(exchanged, Ok(true)) {
            trashed.move_to(new)?;
            exchanged?;
            self.put(entry, place)?;
            // If the old file cannot return either, it stays in the trash and the next round downloads again.
            return new.move_to(place).inspect_err(|_| drop(trashed.move_to(place)));
        }
        // An exchange back could overtake yet another save, so both files stay in the folder.
        if !is_as_scanned(entry, &trashed) && self.move_beside(&trashed, place).is_ok() {
            return Ok(());
        }
        self.note(entry)
    }

    /// A trashed file with this content, which the caller may take. One with other hard links is still in use.
    pub fn find(&self, cid: ChunkId) -> Result<Option<Place>> {
        let Some(file) = self.state.last_trashed_with(cid)? else { return Ok(None) };
        if self.has_changed(&file) {
            return Ok(None);
        }
        self.state.forget_trashed(&file.inside)?;
        let place = Place::private(self.path(&file.inside)?)?;
        let is_intact =
            |found| stamp::survived_rename(&found, &file.stamp) && !files::has_other_links(&found);
        Ok(place.metadata().is_ok_and(is_intact).then_some(place))
    }

    /// Removes what has been here for seven days.
    pub fn expire(&self) -> Result<()> {
        let oldest = folder_for(SystemTime::now() - KEPT);
        let listed = self.home.path("trash").read_dir().into_iter().flatten().flatten();
        let folders = listed.filter_map(|entry| entry.file_name().into_string().ok());
        let mut open = None;
        let _transaction = self.state.begin_lasting()?;
        for folder in folders.filter(|name| name.len() == oldest.len() && *name < oldest) {
            let path = self.path(&folder)?;
            let is_open =
                open.get_or_insert_with(|| self.open_files()).iter().any(|file| file.starts_with(&path));
            if !is_open && self.state.trashed_in(&folder, |file| self.has_changed(file))?.is_empty() {
                std::fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
                self.state.forget_trashed(&folder)?;
            }
        }
        Ok(())
    }

    /// Notes the file of `entry`, which has just come here.
    fn note(&self, entry: &Entry) -> Result<()> {
        let Some(local) = &entry.local else { return Ok(()) };
        let Content::File { cid, size } = local.content else { return Ok(()) };
        self.state.note_trashed(&TrashedFile {
            inside: self.inside(entry),
            origin: entry.path.clone(),
            cid,
            size,
            stamp: local.stamp.clone(),
            version: entry.base_version().map(str::to_owned),
        })?;
        self.thin(&entry.path)
    }

    /// Keeps a large file that changes often from filling the disk.
    fn thin(&self, path: &str) -> Result<()> {
        let mut open = None;
        for file in self.state.surplus(path, KEPT_BYTES)? {
            self.remove(&file, open.get_or_insert_with(|| self.open_files()))?;
        }
        Ok(())
    }

    /// Removes a file unless it has changed or is `open`. Returns whether that has freed its space.
    fn remove(&self, file: &TrashedFile, open: &HashSet<PathBuf>) -> Result<bool> {
        let path = self.path(&file.inside)?;
        if open.contains(&path) || self.has_changed(file) {
            return Ok(false);
        }
        let removed = std::fs::remove_file(path);
        // What cannot be removed now expires later.
        if removed.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::NotFound) {
            self.state.forget_trashed(&file.inside)?;
        }
        Ok(removed.is_ok())
    }

    /// Whether a file may hold writes that are nowhere else.
    fn has_changed(&self, file: &TrashedFile) -> bool {
        let found = self.path(&file.inside).and_then(|path| path.symlink_metadata());
        found.is_ok_and(|found| {
            has_late_writes(stamp::survived_rename(&found, &file.stamp), files::has_other_links(&found))
        })
    }

    /// Moves a trashed file to a conflict name next to `place`.
    fn move_beside(&self, trashed: &Place, place: &Place) -> io::Result<()> {
        let beside = conflict_path(&place.name.to_string_lossy(), &self.folder, usize::MAX);
        trashed.folder.move_to(&trashed.name, &place.folder, beside.as_ref(), false)
    }

    fn open_files(&self) -> HashSet<PathBuf> {
        open_files::written_below(&self.home.path("trash"))
    }

    fn inside(&self, entry: &Entry) -> String {
        format!("{}/{}", self.folder, entry.path)
    }

    fn place_for(&self, entry: &Entry) -> Result<Place> {
        Place::private(self.path(&self.inside(entry))?)
    }

    fn path(&self, inside: &str) -> io::Result<PathBuf> {
        names::below(&self.home.path("trash"), inside.as_bytes())
    }
}

/// Whether the file that was moved to `place` is the one that the scan saw for `entry`.
fn is_as_scanned(entry: &Entry, place: &Place) -> bool {
    let Some(local) = &entry.local else { return false };
    place.metadata().is_ok_and(|found| stamp::survived_rename(&found, &local.stamp))
}

/// Such names sort by time, and are valid on every system.
fn folder_for(time: SystemTime) -> String {
    UnixMillis::from(time).to_string().replace(':', "")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Writes a file, and returns its entry, which claims this size.
    fn scanned(place: &Place, size: u64) -> Entry {
        fs::write(&place.path, "old").unwrap();
        let mut entry = Entry::new("file".to_owned());
        let found = place.metadata().unwrap();
        entry.local = Some(stamp::local(
            Content::File { cid: ChunkId::LEAST, size },
            &found,
            stamp::of(&place.path, &found),
        ));
        entry
    }

    #[test]
    fn a_large_file_keeps_its_first_and_its_last_versions() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::of(folder.path()).unwrap();
        let state = State::open(":memory:".as_ref()).unwrap();
        let place = Place::private(folder.path().join("file")).unwrap();
        let trashed = [0, 1, 2, 3, 4, 5].map(|number| {
            let trash = Trash { folder: number.to_string(), ..Trash::new(&home, &state) };
            let trashed = trash.put(&scanned(&place, KEPT_BYTES), &place).unwrap();
            if number == 2 {
                fs::write(&trashed.path, "a late write").unwrap();
            }
            trashed.path
        });
        assert_eq!(trashed.map(|path| path.exists()), [true, false, true, false, true, true]);
    }

    #[test]
    fn a_save_just_before_a_replace_stays_in_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::of(folder.path()).unwrap();
        let state = State::open(":memory:".as_ref()).unwrap();
        let place = Place::private(folder.path().join("file")).unwrap();
        let new = Place::private(home.path("new")).unwrap();
        fs::write(&new.path, "new").unwrap();
        let entry = scanned(&place, 3);
        fs::write(&place.path, "a save").unwrap();
        // It fails on a disk that cannot exchange names.
        let _ = Trash::new(&home, &state).replace(&entry, &place, &new);
        let mut files = folder.path().read_dir().unwrap().flatten().map(|entry| fs::read(entry.path()));
        assert!(files.any(|bytes| bytes.is_ok_and(|bytes| bytes == b"a save")));
    }

    #[test]
    fn a_file_that_was_written_in_the_trash_is_neither_reused_nor_expired() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::of(folder.path()).unwrap();
        let state = State::open(":memory:".as_ref()).unwrap();
        let place = Place::private(folder.path().join("file")).unwrap();
        let [unchanged, written] = [3, 2].map(|weeks| {
            let trash =
                Trash { folder: folder_for(SystemTime::now() - weeks * KEPT), ..Trash::new(&home, &state) };
            trash.put(&scanned(&place, 3), &place).unwrap().path
        });
        fs::write(&written, "a late write").unwrap();
        let trash = Trash::new(&home, &state);
        assert!(trash.find(ChunkId::LEAST).unwrap().is_none());
        trash.expire().unwrap();
        assert!(written.exists() && !unchanged.exists());
    }
}
