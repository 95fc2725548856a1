//! References: what keeps a chunk from being collected.
//!
//! A reference is (chunk, dot). It is recorded in the transaction that enters the chunk or answers
//! that it is here. Whether one has ended is judged from the catalog's tables, by the rule of
//! `protocol::replicator`.
//!
//! References can be lost with a database; then the chunk is in doubt, and is not collected for want of one. The replicator
//! walks all surviving versions and past versions, and reports which chunks each needs. Then the references of every chunk that was in doubt
//! are known again, unless more came into doubt meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kepler_catalog::hold;
use kepler_catalog::seen::Seen;
use kepler_chunks::replicator::holding::Need;
use kepler_chunks::replicator::rules;
use kepler_chunks::replicator::rules::{DroppedDatabases, Reference};
use kepler_types::chunk::ChunkId;
use kepler_types::identity::DatabaseId;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Origin};
use rusqlite::{Connection, params};

use crate::catalog;
use crate::catalog::cluster;
use crate::chunks::derived::{forget_chunk, make_pending};
use crate::chunks::pieces::Pieces;
use crate::chunks::restored::{self, REFERENCES_OF};
use crate::database::Database;
use crate::database::columns::{all, meta, one, parse, saturate, set_meta, unsigned_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// Rows of chunks that are looked at in one transaction.
const STEP: i64 = 4_096;

/// The dots of a chunk's references.
const OF_CHUNK: &str = "SELECT file_id FROM chunks WHERE id = ?1 AND file_id NOT NULL
     UNION ALL SELECT dot FROM chunk_references WHERE chunk_id = ?1";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkReferences {
    pub size: u64,
    /// The references that have not ended.
    pub dots: Vec<Dot>,
    /// Whether others may have been lost with a database.
    pub recovered: bool,
}

/// Judges references by what one transaction sees of the catalog; keeps what it has read of it.
pub(crate) struct Judge<'a> {
    db: &'a Connection,
    /// Versions that need not be looked up.
    live: Option<&'a Seen>,
    seen: Seen,
    /// Origins that were looked up, and whether they are of a database that was dropped.
    known: BTreeMap<Origin, bool>,
    /// Read when the first origin is looked up.
    dropped: Option<DroppedDatabases>,
}

impl<'a> Judge<'a> {
    pub(crate) fn new(db: &'a Connection) -> Self {
        Self { db, live: None, seen: Seen::default(), known: BTreeMap::new(), dropped: None }
    }

    /// A judge that takes these versions to be [`catalog::live`].
    pub(crate) fn knowing(db: &'a Connection, live: &'a Seen) -> Self {
        Self { live: Some(live), ..Self::new(db) }
    }

    /// What a reference under `dot` is worth.
    pub(crate) fn judge(&mut self, dot: &Dot) -> Result<Reference, DatabaseError> {
        if self.live.is_some_and(|live| live.contains(dot)) || catalog::holds(self.db, dot)? {
            return Ok(Reference::Live);
        }
        let declared = match self.known.get(&dot.origin) {
            Some(declared) => *declared,
            None => {
                if let Some(set) = catalog::seen_of(self.db, &dot.origin)? {
                    self.seen.set_origin(dot.origin, set);
                }
                let dropped = match &mut self.dropped {
                    Some(dropped) => dropped,
                    none => none.insert(cluster::dropped(self.db)?),
                };
                let declared = rules::is_dropped(&dot.origin, dropped);
                self.known.insert(dot.origin, declared);
                declared
            }
        };
        Ok(Reference::judge(dot, &self.seen, false, declared))
    }

    /// A chunk's references; `None` if it is not here.
    pub(crate) fn kept(&mut self, id: &ChunkId) -> Result<Option<ChunkReferences>, DatabaseError> {
        let sql = "SELECT size, recovered FROM chunks WHERE id = ?1 AND gone = 0";
        let row = one(self.db, sql, [id.to_string()], |row| Ok((unsigned_at(row, 0)?, row.get(1)?)))?;
        let Some((size, recovered)) = row else { return Ok(None) };
        let judged = self.references(id)?;
        let kept = judged.into_iter().filter(|(_, worth)| !worth.has_ended());
        let dots = kept.map(|(dot, _)| dot).collect();
        Ok(Some(ChunkReferences { size, dots, recovered }))
    }

    /// Whether a chunk is not here although it is referenced, or may be.
    pub(crate) fn is_missed(&mut self, id: &ChunkId) -> Result<bool, DatabaseError> {
        let db = self.db;
        let has_row = |sql: &str| db.prepare_cached(sql)?.exists([id.to_string()]);
        if has_row("SELECT 1 FROM chunks WHERE id = ?1")? {
            return Ok(false);
        }
        Ok(has_row("SELECT 1 FROM lost_references WHERE chunk_id = ?1")?
            || self.references(id)?.into_values().any(|worth| !worth.has_ended()))
    }

    /// The references of a chunk, judged.
    pub(crate) fn references(&mut self, id: &ChunkId) -> Result<BTreeMap<Dot, Reference>, DatabaseError> {
        let dots: Vec<Dot> = all(self.db, OF_CHUNK, [id.to_string()], |row| parse(row, 0, "a dot"))?;
        dots.into_iter().map(|dot| Ok((dot, self.judge(&dot)?))).collect()
    }
}

/// The references of all chunks; cheap to clone.
#[derive(Clone)]
pub struct References {
    db: Database,
    /// How often a chunk came into doubt.
    doubts: Arc<AtomicU64>,
}

impl References {
    pub(crate) fn new(db: Database) -> Self {
        Self { db, doubts: Arc::default() }
    }

    /// The references of each of these chunks; `None` for one that is not here.
    pub async fn kept(&self, ids: Vec<ChunkId>) -> Result<Vec<Option<ChunkReferences>>, DatabaseError> {
        self.db
            .query(move |db| {
                let mut judge = Judge::new(db);
                in_snapshot(db, |_| ids.iter().map(|id| judge.kept(id)).collect())
            })
            .await
    }

    /// The copy and the shards of a chunk that are stored here, with their references.
    pub async fn of_pieces(&self, id: ChunkId) -> Result<Vec<(ChunkId, ChunkReferences)>, DatabaseError> {
        let read = move |db: &Connection| {
            let mut judge = Judge::new(db);
            let mut found = Vec::new();
            for piece in Pieces::Stored.of(db, &id)? {
                found.extend(judge.kept(&piece)?.map(|kept| (piece, kept)));
            }
            Ok(found)
        };
        self.db.query(move |db| in_snapshot(db, read)).await
    }

    /// Whether a chunk or shard that cannot be read here should be here: references to it have not ended, or may have
    /// been lost with a database. Then its bytes were lost or set aside. One that this node never had, has
    /// collected or is deleting is not. A chunk also counts as lost if one of its shards was set aside.
    pub async fn is_lost(&self, id: ChunkId) -> Result<bool, DatabaseError> {
        self.db
            .query(move |db| {
                let mut pieces =
                    if id.shard().is_none() { Pieces::WithoutRow.of(db, &id)? } else { Vec::new() };
                pieces.push(id);
                pieces.iter().try_fold(false, |found, piece| Ok(found || is_needed(db, piece)?))
            })
            .await
    }

    /// What needs a chunk, by the references of its copy and its shards, whether or not they are still here.
    pub async fn need(&self, id: ChunkId) -> Result<Need, DatabaseError> {
        let examine = move |db: &Connection| -> Result<Need, DatabaseError> {
            let mut judge = Judge::new(db);
            for piece in Pieces::Known.of(db, &id)? {
                if judge.references(&piece)?.values().any(|worth| *worth == Reference::Live) {
                    return Ok(Need::Version);
                }
            }
            Ok(if Pieces::InDoubt.of(db, &id)?.is_empty() { Need::Nothing } else { Need::InDoubt })
        };
        self.db.query(move |db| in_snapshot(db, examine)).await
    }

    /// Whether a chunk or a shard of it is here for a version that survives, is not known yet, or ended after `time`.
    pub async fn was_current_after(&self, id: ChunkId, time: UnixMillis) -> Result<bool, DatabaseError> {
        let examine = move |db: &Connection| -> Result<bool, DatabaseError> {
            let mut judge = Judge::new(db);
            let mut ended = Vec::new();
            let mut references = db.prepare_cached(OF_CHUNK)?;
            for piece in Pieces::Known.of(db, &id)? {
                let mut rows = references.query([piece.to_string()])?;
                while let Some(row) = rows.next()? {
                    let dot: Dot = parse(row, 0, "a dot")?;
                    match catalog::past_by_dot(db, &dot)? {
                        Some(record) if record.ended_at() > time => return Ok(true),
                        Some(_) => {}
                        None if hold::is_hold(&dot) => {}
                        None if judge.judge(&dot)?.has_ended() => ended.push(format!("\"{dot}\"")),
                        None => return Ok(true),
                    }
                }
            }
            let sql =
                "SELECT 1 FROM replaced WHERE gone_at > ?1 AND dot IN (SELECT value FROM json_each(?2))";
            let dots = format!("[{}]", ended.join(","));
            Ok(!ended.is_empty() && db.prepare_cached(sql)?.exists(params![saturate(time.0), dots])?)
        };
        self.db.query(move |db| in_snapshot(db, examine)).await
    }

    /// Notes that references of a chunk may have been lost: it is not collected for want of one before they were
    /// counted.
    pub async fn mark_recovered(&self, id: ChunkId) -> Result<(), DatabaseError> {
        let store = self.clone();
        self.db.execute(move |db| store.doubt(db, &id)).await
    }

    /// Like [`References::mark_recovered`], in a transaction.
    pub(crate) fn doubt(&self, db: &Connection, id: &ChunkId) -> Result<(), DatabaseError> {
        let sql = "UPDATE chunks SET recovered = 1 WHERE id = ?1 AND recovered = 0";
        if db.prepare_cached(sql)?.execute([id.to_string()])? > 0 {
            make_pending(db, &id.to_string())?;
            self.count_doubt();
        }
        Ok(())
    }

    /// Notes that the present transaction has marked a chunk as recovered, so that no recount in progress clears the flag.
    pub(crate) fn count_doubt(&self) {
        self.doubts.fetch_add(1, Ordering::Relaxed);
    }

    /// The roster binds this node to a database. If that is another than before, this one was found to be from
    /// the past: references that were recorded since are lost, so that none here is taken for all.
    pub async fn doubt_if_other(&self, database: DatabaseId) -> Result<(), DatabaseError> {
        let store = self.clone();
        self.db
            .execute(move |db| {
                let before: Option<Vec<u8>> = meta(db, REFERENCES_OF)?;
                if before.as_deref() == Some(&database.0) {
                    return Ok(());
                }
                if before.is_some() {
                    doubt_all(db)?;
                    restored::forget_gaps(db)?;
                    store.doubts.fetch_add(1, Ordering::Relaxed);
                }
                Ok(set_meta(db, REFERENCES_OF, database.0.to_vec())?)
            })
            .await
    }

    /// How often a chunk came into doubt since the store was opened.
    pub fn doubts(&self) -> u64 {
        self.doubts.load(Ordering::Relaxed)
    }

    /// Records which versions need which chunks, for the copies and shards whose references are in doubt.
    pub async fn refer(&self, needs: Vec<(ChunkId, Dot)>) -> Result<(), DatabaseError> {
        self.refer_pieces(Pieces::InDoubt, needs).await
    }

    /// The same for all copies and shards that are known here, also on a disk that is away.
    pub async fn refer_all(&self, needs: Vec<(ChunkId, Dot)>) -> Result<(), DatabaseError> {
        self.refer_pieces(Pieces::Known, needs).await
    }

    async fn refer_pieces(&self, pieces: Pieces, needs: Vec<(ChunkId, Dot)>) -> Result<(), DatabaseError> {
        self.db
            .execute(move |db| {
                for (chunk, dot) in &needs {
                    for piece in pieces.of(db, chunk)? {
                        insert_references(db, &piece, &[*dot])?;
                    }
                }
                Ok(())
            })
            .await
    }

    /// Those of these chunks of which no copy or shard is stored here, each with the version that needs it.
    pub async fn unknown(&self, needs: Vec<(ChunkId, Dot)>) -> Result<Vec<(ChunkId, Dot)>, DatabaseError> {
        self.db
            .query(move |db| {
                in_snapshot(db, |db| {
                    let mut unknown = Vec::new();
                    for need in needs {
                        if Pieces::Stored.of(db, &need.0)?.is_empty() {
                            unknown.push(need);
                        }
                    }
                    Ok(unknown)
                })
            })
            .await
    }

    /// Records references to chunks that no member has, so that they count as missing here for as long as they are needed.
    /// Returns those chunks, except for versions that were deleted meanwhile.
    ///
    /// # Errors
    /// The database failed; none is recorded.
    pub async fn miss(&self, needs: Vec<(ChunkId, Dot)>) -> Result<BTreeSet<ChunkId>, DatabaseError> {
        self.db
            .execute(move |db| {
                let mut missed = BTreeSet::new();
                for (chunk, dot) in &needs {
                    if catalog::holds(db, dot)? {
                        insert_references(db, chunk, &[*dot])?;
                        missed.insert(*chunk);
                    }
                }
                Ok(missed)
            })
            .await
    }

    /// Drops the references to chunks that have no row, where all have ended: no deletion takes them along.
    ///
    /// # Errors
    /// The database failed; none is dropped.
    pub(crate) async fn forget_ended(&self, chunks: Vec<ChunkId>) -> Result<(), DatabaseError> {
        self.db
            .execute(move |db| {
                let mut judge = Judge::new(db);
                let mut row = db.prepare_cached("SELECT 1 FROM chunks WHERE id = ?1")?;
                for id in &chunks {
                    let references = judge.references(id)?;
                    if references.values().all(|worth| *worth == Reference::Ended)
                        && !row.exists([id.to_string()])?
                    {
                        forget_chunk(db, "chunk_references", id)?;
                    }
                }
                Ok(())
            })
            .await
    }

    /// Clears all doubts after a walk of all versions that began when [`References::doubts`] was `doubts`. Returns `false`
    /// if a chunk has come into doubt since.
    ///
    /// # Errors
    /// The database failed; what is still in doubt is kept.
    pub async fn trust(&self, doubts: u64) -> Result<bool, DatabaseError> {
        let mut after = String::new();
        loop {
            let store = self.clone();
            let from = after;
            let next = self.db.execute(move |db| {
                if store.doubts() != doubts {
                    return Ok(None);
                }
                let last = "SELECT id FROM chunks WHERE id > ?1 ORDER BY id LIMIT 1 OFFSET ?2";
                let last: Option<String> = one(db, last, params![from, STEP], |row| Ok(row.get(0)?))?;
                set_recovered(db, &from, last.as_deref().unwrap_or("~"), false)?;
                if last.is_none() {
                    db.prepare_cached("DELETE FROM lost_references")?.execute([])?;
                }
                Ok(Some(last))
            });
            match next.await? {
                None => return Ok(false),
                Some(None) => return Ok(true),
                Some(Some(last)) => after = last,
            }
        }
    }
}

/// Notes that any chunk may have lost references.
pub(crate) fn doubt_all(db: &Connection) -> rusqlite::Result<()> {
    set_recovered(db, "", "~", true)
}

/// Puts the chunks with ids after `after` and up to `last` into doubt, or out of it.
fn set_recovered(db: &Connection, after: &str, last: &str, recovered: bool) -> rusqlite::Result<()> {
    let pending = "INSERT INTO pending_chunks (chunk_id) SELECT id FROM chunks
         WHERE id > ?1 AND id <= ?2 AND recovered <> ?3 ON CONFLICT DO UPDATE SET changed = 1";
    let update = "UPDATE chunks SET recovered = ?3 WHERE id > ?1 AND id <= ?2 AND recovered <> ?3";
    for sql in [pending, update] {
        db.prepare_cached(sql)?.execute(params![after, last, recovered])?;
    }
    Ok(())
}

/// Whether a chunk or shard is not being deleted, and has references that have not ended or may have lost some.
pub(crate) fn is_needed(db: &Connection, id: &ChunkId) -> Result<bool, DatabaseError> {
    let sql = "SELECT gone, recovered FROM chunks WHERE id = ?1";
    match one(db, sql, [id.to_string()], |row| Ok((row.get(0)?, row.get(1)?)))? {
        Some((true, _)) => return Ok(false),
        Some((false, true)) => return Ok(true),
        Some((false, false)) | None => {}
    }
    if db.prepare_cached("SELECT 1 FROM lost_references WHERE chunk_id = ?1")?.exists([id.to_string()])? {
        return Ok(true);
    }
    let judged = Judge::new(db).references(id)?;
    Ok(!judged.values().all(|worth| worth.has_ended()))
}

/// Records references beside the one that may be in the chunk's row.
pub(crate) fn insert_references(db: &Connection, id: &ChunkId, dots: &[Dot]) -> rusqlite::Result<()> {
    if dots.is_empty() {
        return Ok(());
    }
    let mut statement = db.prepare_cached(
        "INSERT OR FAIL INTO chunk_references (chunk_id, dot)
         SELECT ?1, ?2 WHERE NOT EXISTS (SELECT 1 FROM chunks WHERE id = ?1 AND file_id = ?2) ON CONFLICT DO NOTHING",
    )?;
    let text = id.to_string();
    let mut inserted = 0;
    for dot in dots {
        inserted += statement.execute([&text, &dot.to_string()])?;
    }
    if inserted > 0 {
        make_pending(db, &text)?;
    }
    // Whatever waited for the chunk to be collected waits anew, if it comes to that again.
    forget_chunk(db, "unreferenced", id)
}
