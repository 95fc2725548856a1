//! Reads a page of the inventory: the pending chunks and those in scope, in the order of their ids.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_base::clock::{elapsed, wall_millis};
use kepler_catalog::hold;
use kepler_catalog::seen::Seen;
use kepler_chunks::replicator::holding::{Holding, PAGE, Page, Surplus, digest_of};
use kepler_chunks::replicator::rules::Reference;
use kepler_chunks::replicator::sums::{PassScope, first_key_of};
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use rusqlite::{Connection, Row, params};

use super::File;
use super::tally::UnreferencedChunk;
use crate::chunks::UNREADABLE;
use crate::chunks::references::Judge;
use crate::chunks::sums::leaves::IdSpan;
use crate::database::columns::{all, damaged, saturate, unsigned_at};
use crate::error::DatabaseError;

/// The ended references of one chunk that a pass notes. Deleting them makes the chunk pending, so further ones are found then.
const ENDED_OF_CHUNK: usize = 256;

/// What a walk over the pages may take for granted.
#[derive(Default)]
pub(super) struct Premises {
    /// Whether the sums were refreshed for it, so that the references of a counted chunk need not be read.
    pub trusts_sums: bool,
    /// Versions that were live when it began, and need not be looked up.
    pub live: Seen,
}

/// A page as the database gives it.
#[derive(Default)]
pub(super) struct RawPage {
    pub page: Page,
    /// Chunks on it that are to have files, which are not looked for yet.
    pub files: Vec<File>,
    /// Chunks that are not here and that nothing needs any more; at most [`PAGE`].
    pub over: Vec<ChunkId>,
    /// The dots of ended references whose grace may not have begun.
    pub ended: BTreeSet<Dot>,
    /// Chunks on it that no version refers to.
    pub unnamed: Vec<UnreferencedChunk>,
    /// Its last chunk, if there may be more.
    pub next: Option<ChunkId>,
}

/// Reads the page after `after` from one snapshot. `now` is running time.
pub(super) fn read(
    db: &Connection,
    scope: &PassScope,
    after: Option<ChunkId>,
    now: i64,
    premises: &Premises,
) -> Result<RawPage, DatabaseError> {
    let judge = Judge::knowing(db, &premises.live);
    let mut reader =
        PageReader { db, judge, now, trusts_sums: premises.trusts_sums, read: RawPage::default() };
    let mut after = after.map_or_else(String::new, |id| id.to_string());
    loop {
        let ids = next_ids(db, scope, &after)?;
        for text in &ids {
            let chunk = ChunkId::parse_piece(text).map_err(|_| damaged("a chunk id"))?;
            reader.add(chunk, text)?;
            if reader.read.page.holdings.len() == PAGE {
                reader.read.page.more = true;
                reader.read.next = Some(chunk);
                return Ok(reader.read);
            }
        }
        let Some(last) = ids.into_iter().nth(PAGE - 1) else { return Ok(reader.read) };
        after = last;
    }
}

/// The first [`PAGE`] ids after `after` that are pending or in scope.
fn next_ids(db: &Connection, scope: &PassScope, after: &str) -> Result<Vec<String>, DatabaseError> {
    let mut ids: Vec<String> = Vec::new();
    let spans = if scope.is_empty() { &[] } else { IdSpan::after(after) };
    for run in spans.split(|span| !scope.contains(first_key_of(span.leaf))) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
        let sql = "SELECT id FROM chunks WHERE id > ?1 AND id < ?2 ORDER BY id LIMIT ?3";
        let range = params![after.max(first.start.as_str()), last.end, saturate(PAGE - ids.len())];
        ids.extend(all(db, sql, range, |row| Ok(row.get::<_, String>(0)?))?);
        if ids.len() == PAGE {
            break;
        }
    }
    let sql = "SELECT chunk_id FROM pending_chunks WHERE chunk_id > ?1 ORDER BY chunk_id LIMIT ?2";
    ids.extend(all(db, sql, params![after, saturate(PAGE)], |row| Ok(row.get::<_, String>(0)?))?);
    ids.sort();
    ids.dedup();
    ids.truncate(PAGE);
    Ok(ids)
}

struct PageReader<'a> {
    db: &'a Connection,
    judge: Judge<'a>,
    now: i64,
    trusts_sums: bool,
    read: RawPage,
}

impl PageReader<'_> {
    /// Adds a chunk to the page, unless it is being deleted.
    fn add(&mut self, chunk: ChunkId, text: &str) -> Result<(), DatabaseError> {
        let mut statement = self.db.prepare_cached(
"SELECT gone, size, recovered, packed NOTNULL, unreferenced.since, surplus.since, owners, created_at,
                 verified_at, disk, counted, changed NOTNULL, size - saved FROM chunks
             LEFT JOIN unreferenced ON unreferenced.chunk_id = id LEFT JOIN surplus ON surplus.chunk_id = id
             LEFT JOIN pending_chunks ON pending_chunks.chunk_id = id WHERE id = ?1")?;
        let mut rows = statement.query([text])?;
        let Some(row) = rows.next()? else { return self.add_missing(chunk) };
        let is_gone: bool = row.get(0)?;
        if is_gone {
            return Ok(());
        }
        let mut holding = holding(chunk, row, self.now)?;
        let disk = DiskId(row.get(9)?);
        let counted: Option<i64> = row.get(10)?;
        let is_listed: bool = row.get(11)?;
        holding.pending = is_listed && counted.is_none();
        if let Some(digest) = counted
            && self.trusts_sums
            && !is_listed
        {
            holding.kept = true;
            holding.live = true;
            holding.references = digest.cast_unsigned();
        } else {
            let kept = self.judge_references(&mut holding)?;
            if !holding.live {
                let holds = kept.into_iter().filter(hold::is_hold).collect();
                self.read.unnamed.push(UnreferencedChunk {
                    chunk,
                    size: holding.on_disk,
                    disk,
                    is_in_doubt: holding.recovered,
                    holds,
                });
            }
        }
        if !holding.file && !holding.unreadable {
            self.read.files.push((chunk, disk));
        }
        self.read.page.holdings.push(holding);
        Ok(())
    }

    /// Adds a chunk without a row if a reference needs it: it was lost here, and is not back yet.
    fn add_missing(&mut self, chunk: ChunkId) -> Result<(), DatabaseError> {
        let mut holding = Holding {
            chunk,
            size: 0,
            on_disk: 0,
            file: false,
            unreadable: false,
            kept: false,
            recovered: false,
            lost: false,
            live: false,
            unseen: false,
            pending: true,
            age: Duration::MAX,
            references: 0,
            unreferenced_for: None,
            surplus: None,
        };
        self.judge_references(&mut holding)?;
        if holding.kept {
            self.read.page.holdings.push(Holding { lost: false, ..holding });
        } else if !holding.lost && self.read.over.len() < PAGE {
            self.read.over.push(chunk);
        }
        Ok(())
    }

    /// Fills in what a chunk's references say, and returns those that have not ended.
    fn judge_references(&mut self, holding: &mut Holding) -> Result<Vec<Dot>, DatabaseError> {
        let mut kept = Vec::new();
        let mut ended = Vec::new();
        for (dot, worth) in self.judge.references(&holding.chunk)? {
            match worth {
                Reference::Live => holding.live = true,
                Reference::Unseen => holding.unseen = true,
                Reference::Lost => holding.lost = true,
                Reference::Ended => ended.push(dot),
            }
            if !worth.has_ended() {
                kept.push(dot);
            }
        }
        holding.kept |= !kept.is_empty();
        holding.references = digest_of(&kept);
        // Garbage that cannot be collected would otherwise start a new grace for its dots again and again.
        let is_new_garbage = !holding.kept && holding.unreferenced_for.is_none() && !holding.lost;
        if !kept.is_empty() || is_new_garbage {
            self.read.ended.extend(ended.into_iter().take(ENDED_OF_CHUNK));
        }
        Ok(kept)
    }
}

/// What the row of a chunk says, and its grace times; nothing of its references yet.
fn holding(chunk: ChunkId, row: &Row<'_>, now: i64) -> Result<Holding, DatabaseError> {
    let since = |column: usize| -> rusqlite::Result<Option<Duration>> {
        let at: Option<i64> = row.get(column)?;
        Ok(at.map(|at| elapsed(now, at)))
    };
    let surplus = match since(5)? {
        Some(held_for) => {
            let owners: String = row.get(6)?;
            let owners = owners.split(',').filter(|id| !id.is_empty()).map(str::parse);
            let owners = owners.collect::<Result<_, _>>().map_err(|_| damaged("a node id"))?;
            Some(Surplus { owners, held_for })
        }
        None => None,
    };
    let recovered = row.get(2)?;
    let unreadable = row.get::<_, Option<i64>>(8)? == Some(UNREADABLE);
    Ok(Holding {
        chunk,
        size: unsigned_at(row, 1)?,
        on_disk: unsigned_at(row, 12)?,
        file: row.get(3)? && !unreadable,
        unreadable,
        kept: recovered,
        recovered,
        lost: false,
        live: false,
        unseen: false,
        pending: true,
        age: elapsed(wall_millis(), row.get(7)?),
        references: 0,
        unreferenced_for: since(4)?,
        surplus,
    })
}
