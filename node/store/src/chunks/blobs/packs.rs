//! Open packs: files in the data directory that hold many small chunks, one after another.
//!
//! A database row is written twice, to the log and then to the database, and a file of its own costs three syncs. In a pack a
//! chunk costs one write, and shares one sync with all chunks of its transaction, which commits after that sync.
//!
//! A *place* is a byte offset, counted through all packs. A chunk starts at a page boundary and lies in one pack. Deleting it
//! records a *hole*, whose pages are returned to the file system soon after. Only the database's writer thread writes packs,
//! and it never overwrites committed bytes.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use kepler_types::chunk::{ChunkId, SMALL_BYTES};
use parking_lot::Mutex;
use rusqlite::{Connection, params};
use rustix::fs::{FallocateFlags, fallocate};
use tracing::warn;

use super::chunk_file::read_at;
use crate::database::columns::{all, one, saturate};
use crate::error::{DatabaseError, DiskError};
use crate::layout::{Layout, create_folders, if_there, sync_folder};

/// Chunks up to this size are stored in a database row: in a pack they would waste much of their last page.
pub const IN_DATABASE: usize = 16 << 10;

/// The first place. What is below is the number of a row in `packed_chunks`. Queries have it as a literal: only then SQLite uses
/// the index of places.
pub const FIRST: i64 = 1 << 40;

/// Bytes that a pack has place for.
const PACK: i64 = 1 << 30;

/// What the disk takes back at least.
const PAGE: i64 = 4 << 10;

/// Holes that are given back in one transaction.
const GIVEN_AT_ONCE: usize = 1_000;

/// The packs of a data directory. All clones are one.
#[derive(Clone, Debug)]
pub struct Packs {
    layout: Layout,
    tail: Arc<Mutex<Tail>>,
}

/// Where chunks are appended.
#[derive(Debug)]
struct Tail {
    /// The next free place.
    end: i64,
    /// `end` as of the last commit.
    committed: i64,
    /// Packs that were written since the last commit, by their numbers; the last of them is written on.
    open: Vec<(i64, File)>,
    /// The file system cannot punch holes, so all small chunks go into the database.
    is_useless: bool,
}

/// The pages that so many bytes take.
const fn pages(bytes: i64) -> i64 {
    (bytes + PAGE - 1) / PAGE * PAGE
}

impl Packs {
    /// Packs that take no chunks until [`Packs::recover`] has run.
    pub(super) fn new(layout: &Layout) -> Self {
        let tail = Tail { end: FIRST, committed: FIRST, open: Vec::new(), is_useless: true };
        Self { layout: layout.clone(), tail: Arc::new(Mutex::new(tail)) }
    }

    /// Makes the packs agree with the database, and removes what was never committed. If the database was made `anew`, such
    /// a pack may be the last copy of its chunks, so it is kept as `N.lost`.
    pub fn recover(&self, db: &Connection, anew: bool) -> Result<(), DatabaseError> {
        let layout = &self.layout;
        let transaction = db.unchecked_transaction()?;
        forget_missing(layout, &transaction)?;
        transaction.commit()?;
        let last = "SELECT packed + size FROM chunks WHERE packed >= 1099511627776 AND packed < 1 << 62
             ORDER BY packed DESC LIMIT 1";
        let hole = "SELECT place + size FROM holes ORDER BY place DESC LIMIT 1";
        let mut end = FIRST;
        for sql in [last, hole] {
            end = end.max(one(db, sql, [], |row| Ok(row.get(0)?))?.map_or(FIRST, pages));
        }
        let folder = layout.packs();
        create_folders(&folder).map_err(DiskError::when("create", &folder))?;
        let last = end / PACK;
        let mut next = end;
        for entry in fs::read_dir(&folder).map_err(DiskError::when("read", &folder))? {
            let path = entry.map_err(DiskError::when("read", &folder))?.path();
            let number = path.file_stem().and_then(|name| name.to_str()).and_then(|name| name.parse().ok());
            let Some(pack) = number else { continue };
            let is_lost = path.extension().is_some();
            if is_lost || anew {
                // The old database may be restored, so its places are not reused.
                next = next.max((pack + 1) * PACK);
            }
            if !is_lost && (pack > last || !has_any(db, pack)?) {
                let gone = if anew {
                    fs::rename(&path, path.with_extension("lost"))
                } else {
                    fs::remove_file(&path)
                };
                gone.map_err(DiskError::when("clear away", &path))?;
            } else if !is_lost && !anew && pack == last {
                let shorten = OpenOptions::new().write(true).open(&path);
                let shorten = shorten.and_then(|file| file.set_len((end % PACK).unsigned_abs()));
                shorten.map_err(DiskError::when("shorten", &path))?;
            }
        }
        *self.tail.lock() = Tail { end: next, committed: next, open: Vec::new(), is_useless: false };
        Ok(())
    }

    /// Appends a chunk's bytes and returns their place; `None` where the disk is no good for packs. They are durable once the
    /// transaction is committed.
    pub(super) fn append(&self, bytes: &[u8]) -> Result<Option<i64>, DiskError> {
        let mut tail = self.tail.lock();
        if tail.is_useless {
            return Ok(None);
        }
        let size = pages(i64::try_from(bytes.len()).unwrap_or(PACK));
        let left = PACK - tail.end % PACK;
        let place = if left < size { tail.end + left } else { tail.end };
        let pack = place / PACK;
        let path = self.layout.pack(place / PACK);
        if tail.open.last().is_none_or(|(open, _)| *open != pack) {
            let Some(file) = create(&self.layout, pack).map_err(DiskError::when("create", &path))? else {
                warn!("this file system cannot punch holes: all small chunks are stored in the database");
                tail.is_useless = true;
                return Ok(None);
            };
            tail.open.push((pack, file));
        }
        let (_, file) = tail.open.last().expect("it was opened just now");
        file.write_all_at(bytes, (place % PACK).unsigned_abs()).map_err(DiskError::when("write", &path))?;
        tail.end = place + size;
        Ok(Some(place))
    }

    /// Where the next chunk goes.
    pub fn end(&self) -> i64 {
        self.tail.lock().end
    }

    /// Forgets what was appended from this place on: it is not to be committed.
    pub fn forget_from(&self, place: i64) {
        self.tail.lock().end = place;
    }

    /// Forgets everything that was appended since the last commit.
    pub fn roll_back(&self) {
        let mut tail = self.tail.lock();
        tail.end = tail.committed;
    }

    /// Makes what was appended durable. To be called before the commit.
    pub fn sync(&self) -> Result<(), DatabaseError> {
        let mut tail = self.tail.lock();
        if tail.end == tail.committed {
            return Ok(());
        }
        // One that fails is opened anew.
        let mut open = std::mem::take(&mut tail.open);
        for (pack, file) in &open {
            file.sync_data().map_err(DiskError::when("sync", &self.layout.pack(*pack)))?;
        }
        tail.open.extend(open.pop());
        Ok(())
    }

    /// What was appended counts from now on.
    pub fn commit(&self) {
        let mut tail = self.tail.lock();
        tail.committed = tail.end;
    }

    /// Gives the disk back what was deleted, a part at a time; says whether there is more. On the writer's thread, outside a
    /// transaction.
    pub fn give_back(&self, db: &Connection) -> Result<bool, DatabaseError> {
        let sql = "SELECT place, size FROM holes ORDER BY place LIMIT ?1";
        let holes: Vec<(i64, i64)> =
            all(db, sql, [saturate(GIVEN_AT_ONCE)], |row| Ok((row.get(0)?, row.get(1)?)))?;
        let Some((last, _)) = holes.last().copied() else { return Ok(false) };
        let mut packs: Vec<i64> = Vec::new();
        for (place, size) in joined(&holes) {
            if let Err(error) = self.punch(place, size) {
                warn!(%error, "the space of a deleted chunk stays allocated until the rest of its pack is deleted");
            }
            packs.extend([place / PACK, (place + size - 1) / PACK]);
        }
        db.prepare_cached("DELETE FROM holes WHERE place <= ?1")?.execute([last])?;
        packs.dedup();
        for pack in packs {
            if pack < self.end() / PACK
                && !has_any(db, pack)?
                && let Err(error) = if_there(fs::remove_file(self.layout.pack(pack)))
            {
                warn!(%error, pack, "an empty pack stays until the next start");
            }
        }
        Ok(holes.len() == GIVEN_AT_ONCE)
    }

    /// Empties places in one pack, or in several.
    fn punch(&self, mut place: i64, size: i64) -> io::Result<()> {
        let end = place + size;
        while place < end {
            let next = end.min((place / PACK + 1) * PACK);
            let file = OpenOptions::new().write(true).open(self.layout.pack(place / PACK));
            if let Some(file) = if_there(file)? {
                let from = (place % PACK).unsigned_abs();
                let bytes = (next - place).unsigned_abs();
                fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, from, bytes)?;
            }
            place = next;
        }
        Ok(())
    }
}

/// Whether there is a chunk in a pack, or a hole that is still to be given back.
fn has_any(db: &Connection, pack: i64) -> Result<bool, DatabaseError> {
    let range = params![pack * PACK, (pack + 1) * PACK];
    let chunk = "SELECT 1 FROM chunks WHERE packed >= ?1 AND packed < ?2 AND packed >= 1099511627776 LIMIT 1";
    let hole = "SELECT 1 FROM holes WHERE place >= ?1 AND place < ?2 LIMIT 1";
    Ok(db.prepare_cached(chunk)?.exists(range)? || db.prepare_cached(hole)?.exists(range)?)
}

/// Drops the bytes of a chunk, if they are in a row or an open pack.
pub fn forget_bytes(db: &Connection, id: &ChunkId) -> rusqlite::Result<()> {
    let hole = "INSERT INTO holes SELECT packed, size FROM chunks
         WHERE id = ?1 AND packed >= 1099511627776 AND packed < 1 << 62";
    db.prepare_cached(hole)?.execute([id.to_string()])?;
    let row = "DELETE FROM packed_chunks WHERE number = (SELECT packed FROM chunks WHERE id = ?1)";
    db.prepare_cached(row)?.execute([id.to_string()]).map(drop)
}

/// Where a person would look for a place: the path of its pack below the data directory.
pub(super) fn relative(place: i64) -> String {
    Layout::relative_pack(place / PACK)
}

/// Whether there is a pack that has so many bytes from a place on, unread.
pub(super) fn has(layout: &Layout, place: i64, size: u64) -> bool {
    let end = (place % PACK).unsigned_abs() + size;
    fs::metadata(layout.pack(place / PACK)).is_ok_and(|pack| pack.len() >= end)
}

/// Reads a chunk's bytes: fewer where its pack ends before them, none where it is gone.
pub(super) fn read(layout: &Layout, place: i64, size: u64) -> Result<Vec<u8>, DiskError> {
    read_from(&layout.pack(place / PACK), place, size)
}

/// Like [`read`], also from a pack that was set aside as `N.lost`.
pub fn read_packed(layout: &Layout, place: i64, size: u64) -> Result<Vec<u8>, DiskError> {
    let path = layout.pack(place / PACK);
    read_from(&if path.exists() { path } else { path.with_extension("lost") }, place, size)
}

fn read_from(path: &Path, place: i64, size: u64) -> Result<Vec<u8>, DiskError> {
    let failed = |error| DiskError::when("read", path)(error);
    let Some(file) = if_there(File::open(path)).map_err(failed)? else { return Ok(Vec::new()) };
    let most = usize::try_from(size).unwrap_or(SMALL_BYTES).min(SMALL_BYTES);
    read_at(&file, (place % PACK).unsigned_abs(), most).map_err(failed)
}

/// Opens a pack, which may be new; `None` where the disk cannot take pages out of a file.
fn create(layout: &Layout, pack: i64) -> io::Result<Option<File>> {
    let path = layout.pack(pack);
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(false).mode(0o600).open(&path)?;
    let probe = fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, PACK as u64, 1);
    match probe {
        Ok(()) => sync_folder(&layout.packs()).map(|()| Some(file)),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Forgets chunks whose pack is gone or ends before them, as where a database is brought back without its packs. They are lacking
/// then, and come from others; their references stay.
fn forget_missing(layout: &Layout, db: &Connection) -> Result<(), DatabaseError> {
    let next = "SELECT packed FROM chunks WHERE packed >= ?1 AND packed < 1 << 62 AND packed >= 1099511627776
         ORDER BY packed LIMIT 1";
    let mut from = FIRST;
    while let Some(place) = one(db, next, [from], |row| Ok(row.get::<_, i64>(0)?))? {
        let pack = place / PACK;
        let path = layout.pack(place / PACK);
        from = (pack + 1) * PACK;
        let found = if_there(fs::metadata(&path)).map_err(DiskError::when("look at", &path))?;
        let length = found.map_or(0, |found| saturate(found.len()));
        let missing = [pack * PACK + length, from];
        // References that were lost with a database are still lost once the chunk is fetched anew.
        let lost = "INSERT INTO lost_references SELECT id FROM chunks
             WHERE packed >= ?1 AND packed < ?2 AND packed >= 1099511627776 AND recovered = 1 ON CONFLICT DO NOTHING";
        db.prepare_cached(lost)?.execute(missing)?;
        let gone = "SELECT id FROM chunks WHERE packed >= ?1 AND packed < ?2 AND packed >= 1099511627776";
        let gone: Vec<String> = all(db, gone, missing, |row| Ok(row.get(0)?))?;
        gone.iter().try_for_each(|id| super::rows::delete(db, id))?;
        let chunks = gone.len();
        if chunks > 0 {
            warn!(path = %path.display(), chunks, "a pack is missing chunks: refetching them from other nodes");
        }
    }
    Ok(())
}

/// Holes, those that touch as one, by whole pages.
fn joined(holes: &[(i64, i64)]) -> Vec<(i64, i64)> {
    let mut joined: Vec<(i64, i64)> = Vec::new();
    for (place, size) in holes.iter().map(|(place, size)| (*place, pages(*size))) {
        match joined.last_mut() {
            Some((before, long)) if *before + *long == place => *long += size,
            _ => joined.push((place, size)),
        }
    }
    joined
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::database::schema;

    #[test]
    fn every_pack_that_a_transaction_has_written_is_synced_before_its_commit() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout { root: folder.path().to_owned() };
        let mut db = schema::open_writer(&layout.database()).unwrap();
        schema::migrate(&mut db).unwrap();
        let packs = Packs::new(&layout);
        packs.recover(&db, false).unwrap();
        let open = || packs.tail.lock().open.iter().map(|(pack, _)| pack - FIRST / PACK).collect::<Vec<_>>();
        packs.forget_from(FIRST + PACK - PAGE);
        packs.append(b"before").unwrap().unwrap();
        packs.append(b"after").unwrap().unwrap();
        assert_eq!(open(), [0, 1], "both wait for the commit");
        packs.sync().unwrap();
        packs.commit();
        assert_eq!(open(), [1]);
        // What was rolled back is overwritten.
        let end = packs.end();
        packs.append(b"refused").unwrap().unwrap();
        packs.roll_back();
        assert_eq!(packs.append(b"taken").unwrap(), Some(end));
    }
}
