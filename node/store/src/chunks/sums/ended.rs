//! The table `ended_dots`: finds the chunks of versions that are gone, and deletes their references after the grace.

use kepler_base::clock::{elapsed, to_millis};
use kepler_chunks::replicator::rules::{self, GcGrace, Reference};
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use rusqlite::{Connection, params};

use super::{STEP, in_steps};
use crate::catalog;
use crate::chunks::derived::make_pending;
use crate::chunks::queue::forget_dot_of;
use crate::chunks::references::Judge;
use crate::database::Database;
use crate::database::columns::{all, chunk_at, one, parse, saturate};
use crate::error::DatabaseError;

/// Where a walk over dots and their chunks goes on.
#[derive(Default)]
struct Walk {
    dot: String,
    after_chunk: String,
}

impl Walk {
    /// The next chunks of a dot. They are all that are left unless `budget` falls to zero.
    fn chunks(
        &mut self,
        db: &Connection,
        dot: &Dot,
        budget: &mut usize,
    ) -> Result<Vec<ChunkId>, DatabaseError> {
        let dot = dot.to_string();
        if dot != self.dot {
            *self = Self { dot, after_chunk: String::new() };
        }
        let sql = "SELECT id FROM chunks WHERE file_id = ?1 AND id > ?2
             UNION SELECT chunk_id FROM chunk_references WHERE dot = ?1 AND chunk_id > ?2 ORDER BY 1 LIMIT ?3";
        let chunks =
            all(db, sql, params![self.dot, self.after_chunk, saturate(*budget)], |row| chunk_at(row, 0))?;
        if let Some(last) = chunks.last() {
            self.after_chunk = last.to_string();
        }
        *budget -= chunks.len().max(1);
        Ok(chunks)
    }
}

/// Makes the chunks pending whose versions have gone or come back, and starts the grace of the ended references.
pub(super) async fn take_up(db: &Database) -> Result<(), DatabaseError> {
    let clock = db.clock();
    let step = move |db: &Connection, mut walk: Walk| {
        let mut judge = Judge::new(db);
        let mut budget = STEP;
        let next = "SELECT dot FROM ended_dots INDEXED BY ended_by_age WHERE since ISNULL AND dot >= ?1 ORDER BY dot LIMIT 1";
        while let Some(dot) = one(db, next, [&walk.dot], |row| parse::<Dot>(row, 0, "a dot"))? {
            for chunk in walk.chunks(db, &dot, &mut budget)? {
                make_pending(db, &chunk.to_string())?;
            }
            if budget == 0 {
                return Ok(Some(walk));
            }
            forget(db, &dot)?;
            if judge.judge(&dot)? == Reference::Ended {
                note(db, &dot, clock.running_millis())?;
            }
        }
        Ok(None)
    };
    in_steps(db, Walk::default(), step).await
}

/// Deletes the references whose grace is over at `now`.
pub(crate) async fn prune(db: &Database, now: i64, gc_grace: GcGrace) -> Result<(), DatabaseError> {
    let due = now.saturating_sub(to_millis(gc_grace.ended));
    let step = move |db: &Connection, mut walk: Walk| {
        let mut judge = Judge::new(db);
        let mut budget = STEP;
        let next = "SELECT dot, since FROM ended_dots WHERE since <= ?1 ORDER BY since, dot LIMIT 1";
        while let Some((dot, since)) =
            one(db, next, [due], |row| Ok((parse::<Dot>(row, 0, "a dot")?, row.get(1)?)))?
        {
            let may_go = rules::prune(judge.judge(&dot)?, elapsed(now, since), gc_grace);
            for chunk in walk.chunks(db, &dot, &mut budget)? {
                if may_go {
                    delete_reference(db, &chunk, &dot)?;
                } else {
                    make_pending(db, &chunk.to_string())?;
                }
            }
            if budget == 0 {
                return Ok(Some(walk));
            }
            forget(db, &dot)?;
        }
        Ok(None)
    };
    in_steps(db, Walk::default(), step).await
}

/// Starts the grace of a dot that was found ended, unless it has begun or the version has come back since.
pub(crate) fn note(db: &Connection, dot: &Dot, now: i64) -> Result<(), DatabaseError> {
    let since = if catalog::holds(db, dot)? { None } else { Some(now) };
    db.prepare_cached("INSERT OR IGNORE INTO ended_dots VALUES (?1, ?2)")?
        .execute(params![dot.to_string(), since])?;
    Ok(())
}

fn forget(db: &Connection, dot: &Dot) -> rusqlite::Result<()> {
    db.prepare_cached("DELETE FROM ended_dots WHERE dot = ?1")?.execute([dot.to_string()]).map(drop)
}

/// Deletes a reference, unless it is the chunk's last one or the chunk is garbage.
fn delete_reference(db: &Connection, chunk: &ChunkId, dot: &Dot) -> rusqlite::Result<()> {
    let key = params![chunk.to_string(), dot.to_string()];
    let is_shared = "SELECT 1 WHERE NOT EXISTS (SELECT 1 FROM unreferenced WHERE chunk_id = ?1)
         AND (EXISTS (SELECT 1 FROM chunk_references WHERE chunk_id = ?1 AND dot <> ?2)
              OR EXISTS (SELECT 1 FROM chunks WHERE id = ?1 AND file_id <> ?2))";
    if !db.prepare_cached(is_shared)?.exists(key)? {
        return Ok(());
    }
    db.prepare_cached("DELETE FROM chunk_references WHERE chunk_id = ?1 AND dot = ?2")?.execute(key)?;
    db.prepare_cached("UPDATE chunks SET file_id = NULL WHERE id = ?1 AND file_id = ?2")?.execute(key)?;
    make_pending(db, &chunk.to_string())?;
    forget_dot_of(db, chunk, dot)
}
