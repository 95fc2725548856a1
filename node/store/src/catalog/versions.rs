//! Writes `files` and `past`, and all that follows from them: the feed, the totals, the trash, quotas and `ended_dots`.

use std::sync::Arc;

use kepler_catalog::history::{PastVersion, Why};
use kepler_catalog::storage::{Result, Survivor};
use kepler_types::name::Name;
use kepler_types::quota::folders_of;
use kepler_types::version::{Dot, Version};
use rusqlite::{Connection, params};

use super::cache::{CachedSurvivor, DotTable};
use super::{SqlStorage, quotas, trash};
use crate::database::columns::{dot_params, encode, name_at, one, saturate};

const PUT_SURVIVOR: &str = "INSERT INTO files
         (id, name, size, chunk_ids, owner_node, created_at, generation, sequence, deleted, published, record)
     VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)
     ON CONFLICT DO UPDATE SET
         name = ?2, size = ?3, chunk_ids = coalesce(?4, chunk_ids), created_at = ?6, deleted = ?9, published = ?10, record = ?11";

const INSERT_PAST: &str = "INSERT INTO past
         (owner_node, generation, sequence, name, created_at, ended_at, learned_at, size, moved_to, record)
     VALUES (?1, ?2, ?3, ?4, ?5, ?6, CAST(1000 * unixepoch('now', 'subsec') AS INTEGER), ?7, ?8, ?9)
     ON CONFLICT DO NOTHING";

const UPDATE_PAST: &str = "UPDATE OR FAIL past
     SET name = ?4, created_at = ?5, ended_at = ?6, size = ?7, moved_to = ?8, record = ?9
     WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";

fn file_size(version: &Version) -> i64 {
    version.content.as_ref().map_or(0, |content| saturate(content.size))
}

impl SqlStorage<'_> {
    pub(super) fn write_survivor(&mut self, survivor: &Survivor) -> Result<()> {
        let version = &survivor.version;
        let old = self.shared_survivor(&version.dot)?;
        // The catalog reads these survivors next, so this costs no further query.
        let is_first_live = !version.is_tombstone()
            && self
                .with_survivors(&version.name, |all| all.iter().all(|other| other.version.is_tombstone()))?;
        let record = encode(survivor);
        self.write_file_row(survivor, &record)?;
        let cache = self.memory.cache.get_mut();
        if let Some(old) = &old {
            cache.remove(old);
        }
        cache.insert(CachedSurvivor { survivor: Arc::new(survivor.clone()), record_bytes: record.len() });

        let old = old.as_ref().map(|old| &old.version);
        self.count_in_quotas(&version.name, file_size(version) - old.map_or(0, file_size))?;
        if !version.is_tombstone() {
            self.touched.push(version.name.clone());
        }
        if is_first_live {
            self.count_name(&version.name, 1);
        }
        match old {
            None => {
                self.append_to_feed(&version.name, version.is_tombstone().then_some(&record))?;
                self.revive(&version.dot)
            }
            Some(old) if old.name != version.name || old.is_tombstone() != version.is_tombstone() => {
                self.uncount_if_last(old)?;
                self.append_to_feed(&old.name, None)?;
                self.append_to_feed(&version.name, None)
            }
            Some(_) => Ok(()),
        }
    }

    fn write_file_row(&mut self, Survivor { version, published }: &Survivor, record: &[u8]) -> Result<()> {
        let (node, generation, sequence) = dot_params(&version.dot);
        let content = version.content.as_ref();
        // The root of a file of one chunk is that chunk; other links are noted once they are known.
        let links = content.filter(|c| c.chunks <= 1).map(|c| format!("[\"{}\"]", c.root));
        let row = params![
            version.dot.to_string(),
            version.name.as_str(),
            content.map(|c| saturate(c.size)),
            links,
            node,
            saturate(version.created_at.0),
            generation,
            sequence,
            version.is_tombstone(),
            published,
            record,
        ];
        self.write(PUT_SURVIVOR, row)
    }

    pub(super) fn delete_survivor(&mut self, dot: &Dot) -> Result<()> {
        let Some(old) = self.shared_survivor(dot)? else { return Ok(()) };
        let (node, generation, sequence) = dot_params(dot);
        let sql = "DELETE FROM files WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
        self.write(sql, params![node, generation, sequence])?;
        self.memory.cache.get_mut().remove(&old);
        self.memory.buffered.ended.insert(*dot);
        let old = &old.version;
        if old.is_tombstone() {
            return Ok(());
        }
        self.touched.push(old.name.clone());
        self.count_in_quotas(&old.name, -file_size(old))?;
        self.uncount_if_last(old)?;
        self.append_to_feed(&old.name, None)
    }

    pub(super) fn write_past(&mut self, record: &PastVersion) -> Result<()> {
        let version = &record.version;
        let (node, generation, sequence) = dot_params(&version.dot);
        let moved_to = record.ends.iter().rev().find_map(|end| match &end.why {
            Why::Moved { name, .. } => Some(name.as_str()),
            Why::Replaced | Why::Deleted => None,
        });
        let size = if moved_to.is_none() { file_size(version) } else { 0 };
        let row = params![
            node,
            generation,
            sequence,
            version.name.as_str(),
            saturate(version.created_at.0),
            saturate(record.ended_at().0),
            size,
            moved_to,
            encode(record),
        ];
        self.count_past(version.name.clone(), 1, size);
        self.write(INSERT_PAST, row)?;
        if self.connection.changes() == 0 {
            self.uncount_past(&version.dot)?;
            return self.write(UPDATE_PAST, row);
        }
        self.memory.cache.get_mut().raise_ceiling(DotTable::Past, &version.dot);
        if size > 0 && self.has_quotas()? {
            for folder in folders_of(version.name.as_str()) {
                self.run(quotas::RETIRE, params![folder, size])?;
            }
        }
        self.revive(&version.dot)
    }

    pub(super) fn delete_past(&mut self, dot: &Dot) -> Result<()> {
        if self.uncount_past(dot)? {
            self.memory.buffered.ended.insert(*dot);
        }
        let (node, generation, sequence) = dot_params(dot);
        let sql = "DELETE FROM past WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
        self.write(sql, params![node, generation, sequence])
    }

    /// Takes a row of `past` out of the counts, and returns whether it exists.
    fn uncount_past(&mut self, dot: &Dot) -> Result<bool> {
        let sql = "SELECT name, size FROM past WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
        let old = self.read(|db| one(db, sql, dot_params(dot), |row| Ok((name_at(row, 0)?, row.get(1)?))))?;
        let Some((name, size)) = old else { return Ok(false) };
        self.count_past(name, -1, size);
        Ok(true)
    }

    fn count_past(&mut self, name: Name, sign: i64, size: i64) {
        let buffered = &mut self.memory.buffered;
        buffered.past_records += sign;
        buffered.past_bytes += i128::from(sign) * i128::from(size);
        buffered.trash.insert(name.clone());
        self.touched.push(name);
    }

    /// Follows a name that got its first live version, or lost its last. Folders and system names are not counted as files.
    fn count_name(&mut self, name: &Name, sign: i64) {
        if !name.is_system() && !name.is_folder() {
            self.memory.buffered.names += sign;
        }
        self.memory.buffered.trash.insert(name.clone());
    }

    fn uncount_if_last(&mut self, removed: &Version) -> Result<()> {
        if !removed.is_tombstone() && !self.is_live(&removed.name)? {
            self.count_name(&removed.name, -1);
        }
        Ok(())
    }

    fn count_in_quotas(&mut self, name: &Name, bytes: i64) -> Result<()> {
        if bytes != 0 && !name.is_system() && self.has_quotas()? {
            for folder in folders_of(name.as_str()) {
                self.run(quotas::ADD, params![folder, bytes, name.as_str()])?;
            }
        }
        Ok(())
    }

    fn append_to_feed(&mut self, name: &Name, tombstone: Option<&[u8]>) -> Result<()> {
        if name.is_system() {
            return Ok(());
        }
        self.run(
            "INSERT INTO changes VALUES (NULL, random(), unixepoch(), ?1, ?2)",
            params![name.as_str(), tombstone],
        )
    }

    /// Ends the grace of a dot that has got a row. A version that only moves to `past` has kept its chunks throughout.
    fn revive(&mut self, dot: &Dot) -> Result<()> {
        if self.memory.buffered.ended.remove(dot) {
            return Ok(());
        }
        self.run("UPDATE ended_dots SET since = NULL WHERE dot = ?1", params![dot.to_string()])
    }
}

/// Computes the totals and the trash anew, after recovery has copied or deleted versions. It reads all of them.
pub(crate) fn recount(db: &Connection) -> rusqlite::Result<()> {
    db.execute_batch(
        "UPDATE totals SET names =
             (SELECT count(DISTINCT name) FROM files WHERE deleted = 0 AND name >= ' ' AND name NOT LIKE '%/');
         UPDATE past_totals SET (records, bytes) = (SELECT count(*), total(size) FROM past)",
    )?;
    trash::rebuild(db)
}
