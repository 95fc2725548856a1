//! What a damaged database still gives to the new one in its place.
//!
//! A power cut may damage the databases of all nodes at once, and what none of them takes over is lost. So damage costs no
//! more than it must. Where the names and all that votes rest on can be read, the node goes on as the member that it was,
//! and only has to find out again what refers to its chunks. Else it asks the others for all names, as a new one does.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kepler_catalog::seen::SeenSet;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::version::{Dot, Origin};
use rusqlite::types::Value;
use rusqlite::{Connection, Row, Transaction, params_from_iter};
use tracing::{info, warn};

use crate::catalog;
use crate::catalog::cluster;
use crate::chunks::blobs::Blobs;
use crate::chunks::insert_row;
use crate::database::columns::{
    all, chunk_at, damaged, dot_at, dot_params, meta, origin_at, unsigned_at, value_of,
};
use crate::database::schema;
use crate::error::{DatabaseError, DiskError};
use crate::layout::{Layout, if_there, sync_folder};
use crate::recovery::check;

/// Tables of which every row is needed: what was promised, voted, seen and is owed.
const WHOLE: [&str; 6] = ["meta", "records", "seen", "stubs", "replication_queue", "replication_queue_dots"];

/// What belongs to a database, by what its names end with.
const FILES: [&str; 3] = ["", "-wal", "-shm"];

/// Moves the database away, with its log.
pub(crate) fn set_aside(layout: &Layout) -> Result<(), DiskError> {
    let path = layout.database();
    let aside = layout.aside();
    for suffix in FILES {
        if_there(fs::rename(with(&path, suffix), with(&aside, suffix)))
            .map_err(DiskError::when("set aside", &path))?;
    }
    if_there(fs::remove_file(layout.suspect())).map_err(DiskError::when("remove", &layout.suspect()))?;
    sync_folder(&layout.root).map_err(DiskError::when("sync", &layout.root))
}

/// Keeps what was set aside as the first free `kepler.db.damaged-<n>`: the new database has all that it gives.
pub(crate) fn number(layout: &Layout) -> Result<(), DiskError> {
    let aside = layout.aside();
    if !FILES.iter().any(|suffix| with(&aside, suffix).exists()) {
        return Ok(());
    }
    let numbered = |number: u32| with(&aside, &format!("-{number}"));
    let is_free = |number: &u32| FILES.iter().all(|suffix| !with(&numbered(*number), suffix).exists());
    let kept = numbered((1..).find(is_free).expect("a folder has fewer files"));
    // The database last: until then this is done again.
    for suffix in FILES.iter().rev() {
        if_there(fs::rename(with(&aside, suffix), with(&kept, suffix)))
            .map_err(DiskError::when("keep", &aside))?;
    }
    info!(path = %kept.display(), "kept the damaged database");
    sync_folder(&layout.root).map_err(DiskError::when("sync", &layout.root))
}

/// Whether the last process was stopped while it filled a new database. What there is of that one is removed.
pub(crate) fn was_cut_short(layout: &Layout) -> Result<bool, DiskError> {
    let path = layout.database();
    if !layout.aside().exists() {
        return Ok(false);
    }
    if path.exists() {
        // It has never been used, so nothing is lost if it cannot be read.
        let node = |db: Connection| meta::<String>(&db, "node").ok().flatten();
        if schema::open_writer(&path).ok().and_then(node).is_some() {
            number(layout)?;
            return Ok(false);
        }
        for suffix in FILES {
            if_there(fs::remove_file(with(&path, suffix))).map_err(DiskError::when("remove", &path))?;
        }
    }
    Ok(true)
}

/// The path of a database with a suffix, such as that of its log.
pub(crate) fn with(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// Takes over what the database gives that was set aside. Whether the names are there, with all that votes rest on.
pub(crate) fn take_over(
    layout: &Layout,
    blobs: &Blobs,
    into: &mut Transaction<'_>,
) -> Result<bool, DatabaseError> {
    let old = match schema::open_reader(&layout.aside()) {
        Ok(old) => old,
        Err(error) => {
            info!(%error, "nothing could be recovered from the damaged database");
            return Ok(false);
        }
    };
    let mut attempt = into.savepoint()?;
    let names = names(&old, &attempt);
    if let Err(error) = &names {
        waits_for_room(error)?;
        warn!(%error, "fetching all names from the other members");
        attempt.rollback()?;
    }
    attempt.commit()?;
    let chunks = small_chunks(blobs, &old, into).or_else(|error| {
        waits_for_room(&error)?;
        warn!(%error, "no more small chunks can be recovered");
        Ok::<_, DatabaseError>(0)
    })?;
    info!(names = names.is_ok(), chunks, "recovered the readable rows of the damaged database");
    Ok(names.is_ok())
}

/// What does not fit is not lost: the next start takes it over, once there is room.
fn waits_for_room(error: &DatabaseError) -> Result<(), DatabaseError> {
    if matches!(error, DatabaseError::Full) { Err(DatabaseError::Full) } else { Ok(()) }
}

fn names(old: &Connection, new: &Connection) -> Result<(), DatabaseError> {
    if schema::version(old)? != schema::NEWEST {
        return Err(damaged("it is from an earlier version"));
    }
    if check::all(old).is_ok() {
        // Whatever it was would be met again.
        return Err(damaged("the damage could not be located"));
    }
    for table in WHOLE {
        check::table(old, table)?;
        copy(old, new, table)?;
    }
    for table in ["peers", "replaced"] {
        match copy(old, new, table) {
            Err(error) if error.is_damage() => {} // Not all of it is needed.
            copied => copied?,
        }
    }
    versions(old, new)?;
    // The feed needs no rows for them: no client has a cursor of this database yet.
    catalog::recount(new)?;
    if !catalog::has_most(new, old)? {
        return Err(damaged("hundreds of names"));
    }
    // What is lost has to be found out again, like what refers to the chunks.
    cluster::forget_searched(new)
}

/// Copies all versions and past versions but those on damaged pages. Of these the node says from now on that it never saw them, and so it
/// learns them again. Else it would be believed that they had ended.
fn versions(old: &Connection, new: &Connection) -> Result<(), DatabaseError> {
    let mut origins: BTreeMap<Origin, SeenSet> = catalog::origins(new)?.into_iter().collect();
    // What is not published yet is not seen either.
    let unpublished = "SELECT DISTINCT owner_node, generation FROM files WHERE published = 0";
    for origin in all(old, unpublished, [], |row| origin_at(row, 0)).unwrap_or_default() {
        origins.entry(origin).or_default();
    }
    for (origin, mut seen) in origins {
        let before = seen.clone();
        let key = |sequence| {
            let dot = Dot { origin, sequence };
            let (node, generation, sequence) = dot_params(&dot);
            Ok([node.to_owned().into(), generation.into(), value_of(&sequence)?])
        };
        let mut copied = SeenSet::default();
        for catalog::VersionTable { name, columns, is_as_written } in &catalog::VERSION_TABLES {
            let sql = format!(
                "SELECT {columns} FROM {name} WHERE owner_node = ?1 AND generation = ?2 AND sequence > ?3
                 ORDER BY sequence"
            );
            let lost = around_damage(old, &sql, key, |row| {
                let sequence = dot_at(row, 0)?.sequence;
                if !is_as_written(row) {
                    seen.forget(sequence, sequence);
                    return Ok(sequence);
                }
                insert(new, name, row)?;
                if before.contains(sequence) {
                    copied.insert(sequence);
                }
                Ok(sequence)
            })?;
            lost.into_iter().for_each(|(first, last)| seen.forget(first, last));
        }
        // A range that one table lost also spans rows of the other.
        seen.union(&copied);
        if seen != before {
            catalog::put_seen(new, &origin, &seen)?;
        }
    }
    Ok(())
}

/// Copies small chunks, each verified, and says how many: the others may have the rest.
fn small_chunks(blobs: &Blobs, old: &Connection, new: &Connection) -> Result<u64, DatabaseError> {
    let mut copied = 0;
    for codec in [Codec::Raw, Codec::DagPb] {
        // All CIDs of a codec begin alike, and go on with what is as good as random.
        let prefix = ChunkId::of(codec, b"").to_string()[..PREFIX].to_owned();
        let key = |place| Ok([format!("{prefix}{}", digits_of(place)).into()]);
        let sql =
            format!("SELECT id, packed, size FROM chunks WHERE id > ?1 AND id < '{prefix}~' ORDER BY id");
        around_damage(old, &sql, key, |row| {
            let id = chunk_at(row, 0)?;
            if let Ok(Some(packed)) = row.get::<_, Option<i64>>(1)
                && let Some(size) = blobs.recover_small(old, new, id, packed, unsigned_at(row, 2)?)?
            {
                copied += u64::from(insert_row(new, &id, size, Some(packed), true, &[])?);
            }
            Ok(place_of(&id.to_string()[PREFIX..]))
        })?;
    }
    Ok(copied)
}

/// Characters of a CID that are the same for all of its codec.
const PREFIX: usize = 7;

/// The digits of a CID in the order in which texts sort, which is not that of their values.
const DIGITS: &[u8; 32] = b"234567abcdefghijklmnopqrstuvwxyz";

/// Where a text of such digits lies among all, by its first twelve.
fn place_of(text: &str) -> u64 {
    let digits =
        text.bytes().take(12).map(|digit| DIGITS.iter().position(|known| *known == digit).unwrap_or(0));
    digits.fold(0, |place, digit| place << 5 | digit as u64)
}

/// The text at a place, or the last one.
fn digits_of(place: u64) -> String {
    let place = place.min((1 << 60) - 1);
    (0..12).rev().map(|digit| char::from(DIGITS[(place >> (5 * digit) & 31) as usize])).collect()
}

/// Gives `take` the rows behind key 0 in their order; it says where each lies. Where a page is damaged, the first key behind it
/// is searched for. Returns between which keys, both included, rows may have been left out.
pub(crate) fn around_damage<const N: usize>(
    old: &Connection,
    sql: &str,
    key: impl Fn(u64) -> Result<[Value; N], DatabaseError>,
    mut take: impl FnMut(&Row<'_>) -> Result<u64, DatabaseError>,
) -> Result<Vec<(u64, u64)>, DatabaseError> {
    let mut statement = old.prepare(sql)?;
    let mut last = 0;
    let mut lost = Vec::new();
    loop {
        let mut rows = statement.query(params_from_iter(key(last)?))?;
        loop {
            match rows.next() {
                Ok(Some(row)) => last = take(row)?,
                Ok(None) => return Ok(lost),
                Err(_) => break,
            }
        }
        drop(rows);
        let mut can_be_read = |distance: u64| -> Result<bool, DatabaseError> {
            let mut rows = statement.query(params_from_iter(key(last.saturating_add(distance))?))?;
            Ok(rows.next().is_ok())
        };
        let mut far = 1;
        while !can_be_read(far)? {
            if far > 1 << 62 {
                lost.push((last.saturating_add(1), u64::MAX));
                return Ok(lost);
            }
            far *= 2;
        }
        let mut near = far / 2;
        while far - near > 1 {
            let middle = near + (far - near) / 2;
            if can_be_read(middle)? { far = middle } else { near = middle }
        }
        lost.push((last.saturating_add(1), last.saturating_add(far)));
        last = last.saturating_add(far);
    }
}

pub(super) fn copy(old: &Connection, new: &Connection, table: &str) -> Result<(), DatabaseError> {
    let mut statement = old.prepare(&format!("SELECT * FROM {table}"))?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        insert(new, table, row)?;
    }
    Ok(())
}

/// Inserts a row as it is, if it is not there.
fn insert(into: &Connection, table: &str, row: &Row<'_>) -> Result<(), DatabaseError> {
    let columns: Vec<&str> = row.as_ref().column_names().collect();
    let values: Vec<Value> =
        (0..columns.len()).map(|column| row.get(column)).collect::<rusqlite::Result<_>>()?;
    let (columns, places) = (columns.join(", "), vec!["?"; columns.len()].join(", "));
    into.prepare_cached(&format!("INSERT OR IGNORE INTO {table} ({columns}) VALUES ({places})"))?
        .execute(params_from_iter(values))?;
    Ok(())
}
