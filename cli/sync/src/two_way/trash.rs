//! `DIR/.kepler/trash/TIME/PATH`: the local files that a sync has replaced or deleted.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use kepler_local::paths::conflict_path;
use kepler_local::platform::{files, names};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::time::UnixMillis;
use kepler_sync::{Content, Local};

use super::disk::Place;
use super::home::Home;
use super::stamp;
use super::state::State;

const KEPT: Duration = Duration::from_secs(7 * 86_400);

/// Of the versions of one file, the first is kept, and the last ones until they have this size.
const KEPT_BYTES: u64 = 256 << 20;

pub struct Trash<'a> {
    home: &'a Home,
    state: &'a State,
    /// The folder for this batch of steps.
    folder: String,
}

impl<'a> Trash<'a> {
    pub fn new(home: &'a Home, state: &'a State) -> Self {
        Self { home, state, folder: folder_for(SystemTime::now()) }
    }

    /// Moves the file `path` at `place` here. If a program has saved it since it was checked, it is put back.
    pub fn put(&self, path: &str, local: &Local, place: &Place) -> Result<Place> {
        let inside = format!("{}/{path}", self.folder);
        let trashed = self.place(&inside)?;
        place.move_to(&trashed)?;
        if !trashed.metadata().is_ok_and(|found| stamp::survived_rename(&found, &local.stamp)) {
            if trashed.move_to(place).is_err() {
                let beside = conflict_path(&place.name.to_string_lossy(), &self.folder, usize::MAX);
                trashed.folder.move_to(&trashed.name, &place.folder, beside.as_ref(), false)?;
            }
            bail!("it is still being written");
        }
        if let Content::File { cid, size } = local.content {
            self.state.note_trashed(&inside, path, cid, size, &local.stamp)?;
            self.thin(path)?;
        }
        Ok(trashed)
    }

    /// A trashed file with this content, which the caller may take. One with other hard links is still in use.
    pub fn find(&self, cid: ChunkId) -> Result<Option<Place>> {
        let Some((inside, stamp)) = self.state.take_trashed(cid)? else { return Ok(None) };
        let place = self.place(&inside)?;
        let is_intact = |found| stamp::survived_rename(&found, &stamp) && !files::has_other_links(&found);
        Ok(place.metadata().is_ok_and(is_intact).then_some(place))
    }

    /// Removes what has been here for seven days.
    pub fn expire(&self) -> Result<()> {
        let oldest = folder_for(SystemTime::now() - KEPT);
        self.state.forget_trashed_before(&oldest)?;
        for entry in self.home.path("trash").read_dir().into_iter().flatten().flatten() {
            if entry.file_name().to_str().is_some_and(|name| name.len() == oldest.len() && *name < *oldest) {
                let path = entry.path();
                std::fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Keeps a large file that changes often from filling the disk. A version that was written to in the trash stays.
    fn thin(&self, path: &str) -> Result<()> {
        for (inside, stamp) in self.state.take_surplus(path, KEPT_BYTES)? {
            let file = names::below(&self.home.path("trash"), inside.as_bytes())?;
            if file.symlink_metadata().is_ok_and(|found| stamp::survived_rename(&found, &stamp)) {
                // What cannot be removed now expires later.
                let _ = std::fs::remove_file(file);
            }
        }
        Ok(())
    }

    fn place(&self, inside: &str) -> Result<Place> {
        Place::private(names::below(&self.home.path("trash"), inside.as_bytes())?)
    }
}

/// Such names sort by time, and are valid on every system.
fn folder_for(time: SystemTime) -> String {
    UnixMillis::from(time).to_string().replace(':', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_keeps_its_first_and_its_last_versions() {
        let folder = tempfile::tempdir().unwrap();
        let (home, state) = (Home::of(folder.path()).unwrap(), State::open(":memory:".as_ref()).unwrap());
        let place = Place::private(folder.path().join("file")).unwrap();
        let trashed = [0, 1, 2, 3, 4, 5].map(|number| {
            std::fs::write(&place.path, "").unwrap();
            let content = Content::File { cid: ChunkId::LEAST, size: KEPT_BYTES };
            let trash = Trash { folder: number.to_string(), ..Trash::new(&home, &state) };
            let trashed =
                trash.put("file", &stamp::local(content, &place.metadata().unwrap()), &place).unwrap();
            if number == 2 {
                std::fs::write(&trashed.path, "a late write").unwrap();
            }
            trashed.path
        });
        assert_eq!(trashed.map(|path| path.exists()), [true, false, true, false, true, true]);
    }
}
