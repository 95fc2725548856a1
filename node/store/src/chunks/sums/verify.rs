//! The scrub's check of the incremental state against the chunks' rows and the catalog.

use std::collections::BTreeSet;

use kepler_chunks::replicator::holding::digest_of;
use kepler_chunks::replicator::rules::Reference;
use kepler_chunks::replicator::sums::{Cuts, leaf_of};
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, params};

use super::leaves::{self, IdSpan};
use crate::chunks::UNREADABLE;
use crate::chunks::derived::make_pending;
use crate::chunks::references::Judge;
use crate::database::columns::{all, chunk_at, one};
use crate::error::DatabaseError;

/// What the incremental state has wrong.
#[derive(Default)]
pub(crate) struct Drift {
    /// Chunks that should be pending.
    chunks: Vec<ChunkId>,
    /// Leaves whose records are not the sums of their chunks.
    leaves: Vec<u16>,
}

impl Drift {
    /// Checks the chunks with ids after `after` and up to `last`, and the leaves that begin there. `db` is one snapshot.
    pub fn find(db: &Connection, after: &str, last: &str) -> Result<Self, DatabaseError> {
        let sql = "SELECT id FROM chunks WHERE id > ?1 AND id <= ?2
             UNION SELECT chunk_id FROM chunk_references WHERE chunk_id > ?1 AND chunk_id <= ?2
             EXCEPT SELECT chunk_id FROM pending_chunks WHERE chunk_id > ?1 AND chunk_id <= ?2 ORDER BY 1";
        let settled = all(db, sql, [after, last], |row| chunk_at(row, 0))?;
        let mut drift = Self::default();
        let mut judge = Judge::new(db);
        for id in &settled {
            if !is_as_settled(db, &mut judge, id)? {
                drift.chunks.push(*id);
            }
        }
        // Each leaf has a span for manifests too. They are few, so one step may pass all of those spans.
        let spans = IdSpan::after(after).iter().take_while(|span| span.start.as_str() <= last);
        let begun = spans.filter(|span| span.is_raw && span.start.as_str() > after);
        let begun: BTreeSet<u16> = begun.map(|span| span.leaf).collect();
        let in_use: BTreeSet<u16> = settled.iter().map(|id| leaf_of(id.key())).collect();
        for leaf in begun.union(&in_use) {
            let sums = leaves::read(db, *leaf)?;
            let is_due = if sums.ranges().is_empty() { in_use.contains(leaf) } else { begun.contains(leaf) };
            if is_due && !sums.is_sum_of(&leaves::counted_in(db, *leaf)?) {
                drift.leaves.push(*leaf);
            }
        }
        Ok(drift)
    }

    /// The number of wrong entries.
    pub const fn count(&self) -> u64 {
        (self.chunks.len() + self.leaves.len()) as u64
    }

    /// Corrects them. The next pass cuts the leaves by its ring.
    pub fn correct(&self, db: &Connection) -> Result<(), DatabaseError> {
        for id in &self.chunks {
            make_pending(db, &id.to_string())?;
        }
        self.leaves.iter().try_for_each(|leaf| leaves::rebuild(db, &Cuts::default(), *leaf).map(drop))
    }
}

/// Whether a chunk that is not pending is rightly counted or queued, or will be made pending by the next refresh.
fn is_as_settled(db: &Connection, judge: &mut Judge<'_>, id: &ChunkId) -> Result<bool, DatabaseError> {
    let sql = "SELECT counted, verified_at IS ?2, since NOT NULL FROM chunks LEFT JOIN unreferenced ON chunk_id = id
         WHERE id = ?1 AND gone = 0 AND recovered = 0";
    let row: Option<(Option<i64>, bool, bool)> =
        one(db, sql, params![id.to_string(), UNREADABLE], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?;
    let Some((counted, is_unreadable, is_queued)) = row else { return Ok(false) };
    let references = judge.references(id)?;
    let kept =
        digest_of(references.iter().filter(|(_, worth)| **worth != Reference::Ended).map(|(dot, _)| dot));
    let is_right = match counted {
        Some(digest) => digest.cast_unsigned() == kept && !is_unreadable && !is_queued,
        None => kept == 0 && is_queued,
    };
    if is_right {
        return Ok(true);
    }
    let mut has_changed = db.prepare_cached("SELECT 1 FROM ended_dots WHERE dot = ?1 AND since ISNULL")?;
    for dot in references.keys() {
        if has_changed.exists([dot.to_string()])? {
            return Ok(true);
        }
    }
    Ok(false)
}
