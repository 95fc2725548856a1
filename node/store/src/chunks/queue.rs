//! The replication queue: copies that this node owes to others, delivered at least once.
//!
//! A row is (chunk, target); the dots that ask for it are beside it. Back-off is running time on disk,
//! so restarts neither hurry nor lose a delivery. A row that was handed out is leased in memory: it is
//! not handed out again until it is answered or the lease ends.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::{elapsed, to_millis, wall_millis};
use kepler_chunks::upload::OwedCopy;
use kepler_types::backoff::Backoff;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use parking_lot::Mutex;
use rusqlite::{Connection, params};

use crate::chunks::references::Judge;
use crate::database::Database;
use crate::database::columns::{all, chunk_at, one, parse, saturate, unsigned_at};
use crate::error::DatabaseError;

/// How long a row that was handed out is not handed out again without an answer.
const LEASE: Duration = Duration::from_secs(120);

/// The wait between two attempts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The most rows handed out at once.
const MAX_DUE: usize = 4_096;

/// A row to be delivered now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueRow {
    pub chunk: ChunkId,
    /// The node that needs it.
    pub target: NodeId,
    /// Failures so far.
    pub attempts: u32,
    /// The references to hand over with it.
    pub dots: Vec<Dot>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueState {
    /// Rows.
    pub depth: u64,
    /// Running time since the oldest was queued.
    pub oldest: Option<Duration>,
    /// Rows by target.
    pub targets: BTreeMap<NodeId, u64>,
}

/// Rows that are handed out, and until when.
type Leases = HashMap<(ChunkId, NodeId), Instant>;

/// The replication queue; cheap to clone.
#[derive(Clone)]
pub struct Queue {
    db: Database,
    leases: Arc<Mutex<Leases>>,
}

impl Queue {
    pub(crate) fn new(db: Database) -> Self {
        Self { db, leases: Arc::default() }
    }

    /// Queues copies, due at once. A row that waits already gets the further dot.
    ///
    /// # Errors
    /// The database failed; nothing is queued.
    pub async fn enqueue(&self, rows: Vec<OwedCopy>) -> Result<(), DatabaseError> {
        let clock = self.db.clock();
        self.db.execute_without_savepoint(move |db| {
            let now = clock.running_millis();
            let mut row = db.prepare_cached(
                "INSERT INTO replication_queue (chunk_id, target_node_id, enqueued, due) VALUES (?1, ?2, ?3, 0)
                 ON CONFLICT DO NOTHING",
            )?;
            let mut dot = db.prepare_cached(
                "INSERT INTO replication_queue_dots (chunk_id, target_node_id, dot) VALUES (?1, ?2, ?3)
                 ON CONFLICT DO NOTHING",
            )?;
            for OwedCopy { chunk, target, dot: wanted } in &rows {
                let chunk = chunk.to_string();
                row.execute(params![chunk, target.as_str(), now])?;
                dot.execute(params![chunk, target.as_str(), wanted.to_string()])?;
            }
            Ok(())
        })
        .await
    }

    /// Hands out up to `limit` rows for `target` that are due, new ones first, and leases them for two
    /// minutes. With `all`, those too whose back-off is not over. Answer each with [`Queue::delivered`] or
    /// [`Queue::failed`].
    pub async fn due(&self, target: NodeId, limit: usize, all: bool) -> Result<Vec<DueRow>, DatabaseError> {
        let now = if all { i64::MAX } else { self.db.clock().running_millis() };
        self.due_at(target, limit, now).await
    }

    /// Like [`Queue::due`], for the rows that have never been tried.
    pub async fn untried(&self, target: NodeId, limit: usize) -> Result<Vec<DueRow>, DatabaseError> {
        self.due_at(target, limit, 0).await
    }

    async fn due_at(&self, target: NodeId, limit: usize, now: i64) -> Result<Vec<DueRow>, DatabaseError> {
        let limit = limit.min(MAX_DUE);
        let store = self.clone();
        self.db
            .query(move |db| {
                let mut found = Vec::new();
                // Held while rows are chosen, so that two callers never get the same one.
                let mut leases = store.leases.lock();
                let clock = store.db.now();
                leases.retain(|_, until| *until > clock);
                let mut statement = db.prepare_cached(
                    "SELECT chunk_id, attempts FROM replication_queue WHERE target_node_id = ?1 AND due <= ?2
                 ORDER BY due",
                )?;
                let mut rows = statement.query(params![target.as_str(), now])?;
                while found.len() < limit {
                    let Some(row) = rows.next()? else { break };
                    let chunk = chunk_at(row, 0)?;
                    if leases.contains_key(&(chunk, target)) {
                        continue;
                    }
                    leases.insert((chunk, target), clock + LEASE);
                    found.push(DueRow {
                        chunk,
                        target,
                        attempts: row.get(1)?,
                        dots: dots(db, chunk, target)?,
                    });
                }
                Ok(found)
            })
            .await
    }

    /// Removes rows whose target has the chunk with the dots that were handed over, and returns the
    /// dots to which less is owed now. A dot that was added meanwhile keeps its row.
    ///
    /// # Errors
    /// The database failed: the rows will be delivered again.
    pub async fn delivered(&self, rows: Vec<DueRow>) -> Result<Vec<Dot>, DatabaseError> {
        self.answer(rows, |db, rows| {
            let mut touched = BTreeSet::new();
            for row in rows {
                remove(db, row, &row.dots)?;
                touched.extend(row.dots.iter().copied());
            }
            Ok(touched.into_iter().collect())
        })
        .await
    }

    /// Puts rows back, each to be tried again after a wait that doubles from 1 s to 60 s. A row whose
    /// every reference has ended is dropped.
    pub async fn failed(&self, rows: Vec<DueRow>) -> Result<(), DatabaseError> {
        let clock = self.db.clock();
        self.answer(rows, move |db, rows| {
            let now = clock.running_millis();
            let mut update = db.prepare_cached(
                "UPDATE replication_queue SET attempts = attempts + 1, last_attempt = ?3, due = ?4
                 WHERE chunk_id = ?1 AND target_node_id = ?2",
            )?;
            let mut judge = Judge::new(db);
            for row in rows {
                // A chunk of a deleted version is no longer owed, and may already be collected.
                let mut ended = Vec::new();
                for dot in &row.dots {
                    if judge.judge(dot)?.has_ended() {
                        ended.push(*dot);
                    }
                }
                remove(db, row, &ended)?;
                let due = now.saturating_add(to_millis(back_off(row.attempts, &row.chunk)));
                update.execute(params![row.chunk.to_string(), row.target.as_str(), wall_millis(), due])?;
            }
            Ok(())
        })
        .await
    }

    /// Keeps what became of rows that were handed out. They may be handed out again then, whatever came of it.
    async fn answer<T: Send + 'static>(
        &self,
        rows: Vec<DueRow>,
        work: impl FnOnce(&Connection, &[DueRow]) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let keys: Vec<_> = rows.iter().map(|row| (row.chunk, row.target)).collect();
        let result = self.db.execute(move |db| work(db, &rows)).await;
        let mut leases = self.leases.lock();
        for key in &keys {
            leases.remove(key);
        }
        result
    }

    /// Drops the copies that are owed under a dot that will never be published. A row that other dots need stays. Works in
    /// batches, so that a large file does not block the writer.
    ///
    /// # Errors
    /// The database failed; some rows may stay.
    pub async fn forget_owed(&self, dot: Dot) -> Result<(), DatabaseError> {
        loop {
            let owed = self.db.query(move |db| {
                let sql =
                    "SELECT chunk_id, target_node_id FROM replication_queue_dots WHERE dot = ?1 LIMIT ?2";
                all(db, sql, params![dot.to_string(), saturate(MAX_DUE)], |row| {
                    let chunk = chunk_at(row, 0)?;
                    let target = parse(row, 1, "a node id")?;
                    Ok(DueRow { chunk, target, attempts: 0, dots: vec![dot] })
                })
            });
            let owed = owed.await?;
            if owed.is_empty() {
                return Ok(());
            }
            self.delivered(owed).await?;
        }
    }

    /// Versions that are shown here alone, `fast` writes whose chunks are still on their way: those whose every chunk is
    /// owed to at most `owed` nodes, oldest first, at most `limit`. One that waits for a node that is away holds up no
    /// other.
    pub async fn settled(&self, owed: usize, limit: usize) -> Result<Vec<Dot>, DatabaseError> {
        self.db
            .query(move |db| {
                let sql = "SELECT id FROM files WHERE published = 0 AND NOT EXISTS \
                     (SELECT 1 FROM replication_queue_dots WHERE dot = files.id \
                      GROUP BY chunk_id HAVING count(*) > ?1) \
                 ORDER BY owner_node, generation, sequence LIMIT ?2";
                all(db, sql, [saturate(owed), saturate(limit)], |row| parse(row, 0, "a version's id"))
            })
            .await
    }

    pub async fn is_empty(&self) -> Result<bool, DatabaseError> {
        self.db.query(|db| Ok(!db.prepare_cached("SELECT 1 FROM replication_queue")?.exists([])?)).await
    }

    /// The unpublished versions that wait for this chunk, each with the number of nodes that it is owed to.
    pub async fn waiting_for(&self, chunk: ChunkId) -> Result<Vec<(Dot, usize)>, DatabaseError> {
        self.db
            .query(move |db| {
                let sql = "SELECT dot, count(*) FROM replication_queue_dots WHERE chunk_id = ?1 \
                     AND EXISTS (SELECT 1 FROM files WHERE id = dot AND published = 0) \
                 GROUP BY dot";
                all(db, sql, [chunk.to_string()], |row| {
                    Ok((parse(row, 0, "a dot")?, unsigned_at(row, 1)? as usize))
                })
            })
            .await
    }

    pub async fn status(&self) -> Result<QueueState, DatabaseError> {
        let now = self.db.clock().running_millis();
        self.db
            .query(move |db| {
                let sql = "SELECT target_node_id, count(*) FROM replication_queue GROUP BY target_node_id";
                let targets =
                    all(db, sql, [], |row| Ok((parse(row, 0, "a node id")?, unsigned_at(row, 1)?)))?;
                let targets: BTreeMap<NodeId, u64> = targets.into_iter().collect();
                let sql = "SELECT min(enqueued) FROM replication_queue";
                let oldest: Option<i64> = one(db, sql, [], |row| Ok(row.get(0)?))?.flatten();
                let oldest = oldest.map(|at| elapsed(now, at));
                Ok(QueueState { depth: targets.values().sum(), oldest, targets })
            })
            .await
    }
}

/// The wait before the next attempt, a quarter shorter to a quarter longer by the chunk, so that rows
/// that failed together are not tried together.
fn back_off(attempts: u32, chunk: &ChunkId) -> Duration {
    let wait = RETRY_BACKOFF.delay(attempts);
    let share = u32::from(chunk.digest()[31]);
    wait * 3 / 4 + wait * share / 510
}

fn dots(db: &Connection, chunk: ChunkId, target: NodeId) -> Result<Vec<Dot>, DatabaseError> {
    let sql =
        "SELECT dot FROM replication_queue_dots WHERE chunk_id = ?1 AND target_node_id = ?2 ORDER BY dot";
    all(db, sql, params![chunk.to_string(), target.as_str()], |row| parse(row, 0, "a dot"))
}

/// Takes dots off a row, and the row away once it has none.
fn remove(db: &Connection, row: &DueRow, dots: &[Dot]) -> rusqlite::Result<()> {
    let chunk = row.chunk.to_string();
    let target = row.target.as_str();
    let mut delete = db.prepare_cached(
        "DELETE FROM replication_queue_dots WHERE chunk_id = ?1 AND target_node_id = ?2 AND dot = ?3",
    )?;
    for dot in dots {
        delete.execute(params![chunk, target, dot.to_string()])?;
    }
    db.prepare_cached(
        "DELETE FROM replication_queue WHERE chunk_id = ?1 AND target_node_id = ?2 AND NOT EXISTS \
             (SELECT 1 FROM replication_queue_dots WHERE chunk_id = ?1 AND target_node_id = ?2)",
    )?
    .execute(params![chunk, target])?;
    Ok(())
}

/// Drops what is owed of a chunk under one dot, to whomever.
pub(crate) fn forget_dot_of(db: &Connection, chunk: &ChunkId, dot: &Dot) -> rusqlite::Result<()> {
    let chunk = chunk.to_string();
    let dot = dot.to_string();
    let gone = db
        .prepare_cached("DELETE FROM replication_queue_dots WHERE chunk_id = ?1 AND dot = ?2")?
        .execute([&chunk, &dot])?;
    if gone > 0 {
        db.prepare_cached(
            "DELETE FROM replication_queue WHERE chunk_id = ?1 AND NOT EXISTS \
                 (SELECT 1 FROM replication_queue_dots WHERE chunk_id = ?1 \
                  AND target_node_id = replication_queue.target_node_id)",
        )?
        .execute([&chunk])?;
    }
    Ok(())
}
