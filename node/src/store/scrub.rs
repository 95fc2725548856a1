//! What is on the disk, held against what the database says. Chunks that rot are found by hashing all again, a few at a
//! time, and set aside; files that a crash left without a row get one.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use bytes::Bytes;
use kepler_protocol::chunk::{Chunk, ChunkId};
use kepler_protocol::time::UnixMillis;
use rusqlite::params;
use tracing::info;

use super::Store;
use super::blocks;
use super::chunks::{Stored, delete_row, insert_row, stored};
use super::columns::{meta, set_meta};
use super::error::{DatabaseError, DiskError, OpenError, ReadError, WriteError};
use super::files::{self, Layout, if_there, sync_folder};
use super::packs;
use crate::clock::wall_millis;

/// What is to become of a chunk that the disk fails to give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// It stays, and may be read later.
    Stays,
    /// It is set aside like one that is rotten.
    SetAside,
}

/// What a second look at a chunk has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Looked {
    /// It is intact, or not stored here.
    Intact,
    /// It was rotten, gone or given up: it is set aside.
    SetAside,
    /// The disk fails to give it; it stays.
    Unreadable,
}

/// Where the scrub goes on.
const CURSOR: &str = "scrub_cursor";

/// When it last came to the end, by the wall clock.
const ENDED: &str = "scrub_ended";

/// What a few chunks were found to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStep {
    /// Chunks hashed.
    pub checked: u64,
    /// Those that were rotten or gone. They were set aside.
    pub bad: Vec<ChunkId>,
    /// Those that the disk failed to give now; they stay.
    pub unreadable: Vec<ChunkId>,
    /// Whether there are no more.
    pub finished: bool,
}

impl Store {
    /// Sets the bytes of a chunk aside as evidence and forgets the chunk, but not its references: they hold
    /// again once it is fetched anew. Reads it again first: nothing is done if it is intact by now, or if the
    /// disk fails to give it and `unreadable` ones are to stay.
    ///
    /// # Errors
    /// The disk or the database failed.
    pub async fn quarantine(&self, id: ChunkId, unreadable: Unreadable) -> Result<Looked, WriteError> {
        let look = move |store: &Self| match store.read_verified(id) {
            // Somebody was quicker, and it has been replaced.
            Ok(_) => Ok(Looked::Intact),
            Err(ReadError::Database(error)) => Err(error.into()),
            Err(ReadError::Io { .. }) if unreadable == Unreadable::Stays => Ok(Looked::Unreadable),
            Err(ReadError::Corrupt(_) | ReadError::Missing(_) | ReadError::Io { .. }) => store.set_aside(id),
        };
        self.alone_on_disk(&id, look).await.1
    }

    /// Sets a chunk aside that was found to be bad, unless it is not here or was stored anew since. Blocks. To be called
    /// alone with the chunk.
    fn set_aside(&self, id: ChunkId) -> Result<Looked, WriteError> {
        let layout = &self.inner.layout;
        let failed = |error| DiskError::when("quarantine", &layout.chunk(&id))(error);
        let Some(found) = self.read_now(|db| stored(db, &id))? else { return Ok(Looked::Intact) };
        let bytes = match &found {
            Stored::File(_) => None,
            Stored::Pack(place, size) => packs::read(layout, *place, *size).ok(),
            Stored::Row(bytes) => bytes.clone(),
        };
        if let Some(bytes) = bytes {
            if Chunk::verify(id, Bytes::copy_from_slice(&bytes)).is_ok() {
                return Ok(Looked::Intact);
            }
            quarantine_bytes(layout, id, &bytes).map_err(failed)?;
        }
        let forgotten = self.execute_now(move |db| {
            // Whoever stores a small chunk waits for nobody: it may be there by now.
            if stored(db, &id)?.as_ref() != Some(&found) {
                return Ok(false);
            }
            // References that were lost with a database are still lost once it is fetched anew.
            let lost = "INSERT INTO lost_references SELECT id FROM chunks WHERE id = ?1 AND recovered = 1
                        ON CONFLICT DO NOTHING";
            db.prepare_cached(lost)?.execute([id.to_string()])?;
            delete_row(db, &id)?;
            Ok(true)
        })?;
        if !forgotten {
            return Ok(Looked::Intact);
        }
        quarantine_file(layout, id).map_err(failed)?;
        self.inner.opened.forget(&id);
        Ok(Looked::SetAside)
    }

    /// Hashes the next `limit` chunks after where the last call ended, or the first ones. Rotten ones
    /// are quarantined, and those whose bytes are gone forgotten; their references stay.
    ///
    /// # Errors
    /// The database failed.
    pub async fn scrub(&self, restart: bool, limit: usize) -> Result<ScrubStep, WriteError> {
        let cursor: Option<String> = match restart {
            true => None,
            false => self.query(|db| meta(db, CURSOR)).await?,
        };
        let after = cursor.and_then(|text| text.parse().ok());
        let limit = limit.max(1);
        let page = self.chunks_after(after, limit).await?;
        let finished = page.len() < limit;
        let mut step = ScrubStep { checked: page.len() as u64, finished, ..ScrubStep::default() };
        let mut intact = Vec::with_capacity(page.len());
        for (id, held) in &page {
            if let Ok(chunk) = self.read(*id).await {
                intact.push((*id, if held.in_file { blocks::of(chunk.bytes()) } else { Vec::new() }));
                continue;
            }
            match self.quarantine(*id, Unreadable::Stays).await? {
                Looked::SetAside => step.bad.push(*id),
                Looked::Unreadable => step.unreadable.push(*id),
                // Or it was deleted since the page was read.
                Looked::Intact => {}
            }
        }
        // The next pass begins at the first chunk.
        let last = page.last().filter(|_| !finished).map_or_else(String::new, |(id, _)| id.to_string());
        self.execute(move |db| {
            let mut verified = db.prepare_cached("UPDATE chunks SET verified_at = ?2 WHERE id = ?1")?;
            for (id, sums) in &intact {
                verified.execute(params![id.to_string(), wall_millis()])?;
                blocks::note(db, id, sums)?;
            }
            set_meta(db, CURSOR, last)?;
            if finished {
                set_meta(db, ENDED, wall_millis())?;
            }
            Ok(())
        })
        .await?;
        Ok(step)
    }

    /// When everything was last hashed once, by the wall clock.
    ///
    /// # Errors
    /// The database failed.
    pub async fn scrubbed_at(&self) -> Result<Option<UnixMillis>, DatabaseError> {
        let at: Option<i64> = self.query(|db| meta(db, ENDED)).await?;
        Ok(at.map(|at| UnixMillis(u64::try_from(at).unwrap_or(0))))
    }

    /// After a crash: gives chunk files that were renamed but not yet entered a row. Blocks.
    pub(super) fn adopt_strays(&self) -> anyhow::Result<()> {
        let layout = &self.inner.layout;
        let mut strays = Vec::new();
        scan(layout, |id, size| {
            // A row that is *gone* is one too.
            let known = "SELECT 1 FROM chunks WHERE id = ?1";
            if !self.read_now(|db| Ok(db.prepare_cached(known)?.exists([id.to_string()])?))? {
                strays.push((id, size));
            }
            Ok(())
        })?;
        let mut adopted = 0_u64;
        for (id, size) in strays {
            let stripe = self.stripe(&id);
            let _alone = stripe.blocking_lock();
            // A row promises that the file is whole and durable; this one may be neither.
            if files::read(layout, id, size).is_err() || sync_folder(&layout.folder(&id)).is_err() {
                continue;
            }
            adopted +=
                u64::from(self.execute_now(move |db| Ok(insert_row(db, &id, size, None, false, &[])?))?);
        }
        if adopted > 0 {
            info!(chunks = adopted, "indexed chunk files that a crash left without a database row");
        }
        Ok(())
    }
}

/// Visits the chunk files with their sizes.
pub(super) fn scan(
    layout: &Layout,
    mut visit: impl FnMut(ChunkId, u64) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    let mut folders = vec![layout.chunks()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).map_err(DiskError::when("read", &folder))? {
            let entry = entry.map_err(DiskError::when("read", &folder))?;
            let path = entry.path();
            let kind = entry.file_type().map_err(DiskError::when("look at", &path))?;
            if kind.is_dir() {
                folders.push(path);
            } else if let Some(id) = layout.parse(&path).filter(|_| kind.is_file()) {
                // It may have been removed since the folder was read.
                let Ok(found) = entry.metadata() else { continue };
                visit(id, found.len())?;
            }
        }
    }
    Ok(())
}

/// Sets a chunk's file aside as evidence; does nothing where there is none.
fn quarantine_file(layout: &Layout, id: ChunkId) -> io::Result<()> {
    if if_there(fs::rename(layout.chunk(&id), free_in_quarantine(layout, id)?))?.is_some() {
        sync_folder(&layout.quarantine())?;
        sync_folder(&layout.folder(&id))?;
    }
    Ok(())
}

/// Writes what a chunk without a file had for its bytes into the quarantine.
fn quarantine_bytes(layout: &Layout, id: ChunkId, bytes: &[u8]) -> io::Result<()> {
    let path = free_in_quarantine(layout, id)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    sync_folder(&layout.quarantine())
}

/// A name that nothing in the quarantine has.
fn free_in_quarantine(layout: &Layout, id: ChunkId) -> io::Result<PathBuf> {
    let mut names = (0..u32::MAX).map(|number| layout.quarantine().join(format!("{id}.{number}")));
    names.find(|path| !path.exists()).ok_or_else(|| io::Error::other("the quarantine is full"))
}
