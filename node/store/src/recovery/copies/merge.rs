//! Brings a restored database up to date from its newer copies on the chunk disks, at a start.
//!
//! [`kepler_catalog::database_copy`] decides which copies are newer, and merges their names. This module adds the references
//! and the small chunks. Each copy takes one transaction, so a crash leaves all of it or nothing, and the next start repeats it.
//!
//! Nothing is destroyed. The copies are only read, and the database from before the merge is kept beside the one in use. The
//! restore is recorded, so that the chunks of the files that the merge deletes come under a hold.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kepler_api::DiskId;
use kepler_catalog::database_copy::{self, CopyRelation};
use kepler_catalog::roster::council::stored_mark;
use kepler_catalog::seen::Seen;
use kepler_staged::StagedFile;
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use rusqlite::backup::Progress;
use rusqlite::{Connection, MAIN_DB};
use tracing::{error, warn};

use super::{known_writes, stamp};
use crate::catalog::{CatalogMemory, SqlStorage, cluster};
use crate::chunks::blobs::Blobs;
use crate::chunks::references::{Judge, doubt_all, insert_references};
use crate::chunks::{insert_row, restored};
use crate::database::columns::{chunk_at, meta, parse, size_at};
use crate::database::schema;
use crate::disks::set::{Disk, NewerCopy};
use crate::error::DatabaseError;
use crate::layout::{Layout, sync_folder};
use crate::recovery::offline::{OfflineDatabase, database_copies};
use crate::recovery::upkeep::drop_row;
use crate::recovery::{check, rescue};

/// Small chunks that are read from a copy at a time: at most 8 MiB.
const CHUNKS_AT_ONCE: usize = 128;

/// Merges the newer copies on all readable disks. One that fails is left as it is, and health reports it.
pub(crate) fn merge_newer_copies(db: &mut Connection, blobs: &Blobs) -> Result<(), DatabaseError> {
    let mut is_older_kept = false;
    for disk in blobs.disks().others() {
        // The latest is usually the last, and makes the others needless.
        for NewerCopy { path, .. } in newer_copies(db, &disk).newer.into_iter().rev() {
            restored::note_restored(db)?;
            match merge(db, &path, blobs, is_older_kept) {
                Ok(has_merged) => is_older_kept |= has_merged,
                Err(error) => {
                    error!(path = %path.display(), "could not merge a newer copy of the database: {error:#}")
                }
            }
        }
    }
    if is_older_kept && stamp::are_all_covered(db, blobs)? {
        restored::note_caught_up(db)?;
    }
    Ok(())
}

/// The result of comparing a disk's copies with the database.
#[derive(Default)]
pub(crate) struct CopySearch {
    /// The copies with writes that the database lacks, by name.
    pub newer: Vec<NewerCopy>,
    /// Why there may be further ones.
    pub failure: Option<String>,
}

impl CopySearch {
    /// Adds the result for one file: its writes, if it is newer.
    pub fn add(&mut self, path: PathBuf, compared: Result<Option<Seen>>) {
        match compared {
            Ok(writes) => self.newer.extend(writes.map(|writes| NewerCopy { path, writes })),
            // A new copy has just replaced it.
            Err(_) if matches!(fs::exists(&path), Ok(false)) => {}
            Err(error) => {
                let failure = format!("cannot read {}: {error:#}", path.display());
                warn!("cannot tell whether the database was restored: {failure}");
                self.failure = Some(failure);
            }
        }
    }
}

/// Compares the copies on a disk with `db`. Blocks.
pub(crate) fn newer_copies(db: &Connection, disk: &Disk) -> CopySearch {
    let mut search = CopySearch::default();
    let state = disk.state();
    if disk.id == DiskId::DATA_DIR || !state.condition.is_readable() {
        return search;
    }
    match database_copies(&state.layout) {
        Ok(paths) => {
            for path in paths {
                let compared = writes_if_newer(db, disk, &path);
                search.add(path, compared);
            }
        }
        Err(error) => search.add(state.layout.database_copies(), Err(error.into())),
    }
    search
}

fn writes_if_newer(db: &Connection, disk: &Disk, path: &Path) -> Result<Option<Seen>> {
    let _turn = disk.enter()?;
    let copy = OfflineDatabase::open(path)?;
    let copy = copy.connection();
    if meta::<String>(copy, "node")? != meta(db, "node")? {
        return Ok(None);
    }
    let mut its_memory = CatalogMemory::default();
    let mut our_memory = CatalogMemory::default();
    let relation =
        CopyRelation::of(&SqlStorage::new(copy, &mut its_memory), &SqlStorage::new(db, &mut our_memory))?;
    Ok(if relation.is_newer() { Some(known_writes(copy)?) } else { None })
}

/// Merges one copy, unless an earlier merge has brought all that it has. Returns whether it did.
fn merge(db: &mut Connection, path: &Path, blobs: &Blobs, is_older_kept: bool) -> Result<bool> {
    let copy = OfflineDatabase::open(path)?;
    if known_writes(db)?.is_superset(&known_writes(copy.connection())?) {
        return Ok(false);
    }
    check::all(copy.connection()).context("check it")?;
    let transaction = db.transaction()?;
    let relation = merge_names(&transaction, copy.connection())?;
    if !relation.is_newer() {
        return Ok(false);
    }
    if relation == CopyRelation::Later {
        // The roster may have members that are unknown here.
        transaction.execute("DELETE FROM peers", [])?;
        rescue::copy(copy.connection(), &transaction, "peers")?;
    }
    restored::note_merge(&transaction, copy.connection(), relation)?;
    drop_collected_chunks(&transaction, copy.connection(), blobs)?;
    add_references(&transaction, copy.connection())?;
    add_small_chunks(&transaction, &copy)?;
    // The copy lacks the references that were added after it was made, and its chunks in the data directory are gone.
    doubt_all(&transaction)?;
    cluster::forget_searched(&transaction)?;
    if !is_older_kept {
        keep_older_database(blobs.layout()).context("keep the older database")?;
    }
    transaction.commit()?;
    warn!(path = %path.display(), "the database was older than its copy on a chunk disk: merged that copy");
    Ok(true)
}

fn merge_names(db: &Connection, copy: &Connection) -> Result<CopyRelation> {
    let mut its_memory = CatalogMemory::default();
    let mut our_memory = CatalogMemory::default();
    let mut ours = SqlStorage::new(db, &mut our_memory);
    let relation = database_copy::merge(&SqlStorage::new(copy, &mut its_memory), &mut ours)?;
    ours.flush()?;
    Ok(relation)
}

/// Drops the rows of the chunk files that were deleted after this database was last in use. A hold would count them.
fn drop_collected_chunks(db: &Connection, copy: &Connection, blobs: &Blobs) -> Result<(), DatabaseError> {
    let mut in_copy = copy.prepare("SELECT 1 FROM chunks WHERE id = ?1")?;
    let mut files =
        db.prepare("SELECT id, disk, size, saved FROM chunks WHERE packed ISNULL AND gone = 0")?;
    let mut rows = files.query([])?;
    let mut collected = Vec::new();
    while let Some(row) = rows.next()? {
        let id = chunk_at(row, 0)?;
        if !in_copy.exists([id.to_string()])?
            && !blobs.exists(&id, None, DiskId(row.get(1)?), size_at(row, 2)?)
        {
            collected.push(id);
        }
    }
    collected.iter().try_for_each(|id| drop_row(db, id))
}

/// Adds the references that have not ended. A chunk that has one and is not here then counts as missing, so the survey takes it
/// from the mirror of its sealed pack.
fn add_references(db: &Connection, copy: &Connection) -> Result<(), DatabaseError> {
    let sql = "SELECT id, file_id FROM chunks WHERE file_id NOT NULL UNION ALL SELECT chunk_id, dot FROM chunk_references";
    let mut references = copy.prepare(sql)?;
    let mut rows = references.query([])?;
    let mut judge = Judge::new(db);
    while let Some(row) = rows.next()? {
        let dot: Dot = parse(row, 1, "a dot")?;
        if !judge.judge(&dot)?.has_ended() {
            insert_references(db, &chunk_at(row, 0)?, &[dot])?;
        }
    }
    Ok(())
}

/// Adds the missing small chunks that the copy has intact. The search for lost chunks reports the others.
fn add_small_chunks(db: &Connection, copy: &OfflineDatabase) -> Result<(), DatabaseError> {
    let mut judge = Judge::new(db);
    let mut after: Option<ChunkId> = None;
    loop {
        let page = copy.unsealed_pieces_after(after, CHUNKS_AT_ONCE)?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        after = Some(*last);
        for (id, bytes) in page {
            if id.matches(&bytes) && judge.is_missed(&id)? {
                let row =
                    db.prepare_cached("INSERT INTO packed_chunks (bytes) VALUES (?1)")?.insert([&bytes])?;
                insert_row(db, &id, bytes.len() as u64, Some(row), true, &[])?;
            }
        }
    }
}

/// Saves the database as it was last committed. Its mark names the file, so a start that repeats the merge adds no second one.
fn keep_older_database(layout: &Layout) -> Result<()> {
    let older = schema::open_reader(&layout.database())?;
    let mark = stored_mark(&SqlStorage::new(&older, &mut CatalogMemory::default()))?;
    let path = layout.older_database(mark);
    if !fs::exists(&path)? {
        let file = StagedFile::create(&rescue::with(&path, ".tmp"), 0o600)?;
        older.backup(MAIN_DB, file.path(), None::<fn(Progress)>)?;
        file.persist(&path)?;
    }
    Ok(sync_folder(&layout.root)?)
}
