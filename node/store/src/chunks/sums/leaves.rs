//! The table `chunk_sums`, with one record for each leaf of the comparison tree, and the ids that belong to a leaf.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::LazyLock;

use kepler_chunks::compression::StoredSize;
use kepler_chunks::replicator::holding::Item;
use kepler_chunks::replicator::sums::{Cuts, LEAVES, LeafSums, first_key_of, id_at, leaf_of};
use kepler_types::chunk::{ChunkId, Codec};
use rusqlite::{Connection, params};

use super::{STEP, in_steps};
use crate::database::Database;
use crate::database::columns::{all, chunk_at, decode, encode, one, size_at};
use crate::error::DatabaseError;

const CODECS: [Codec; 2] = [Codec::Raw, Codec::DagPb];

/// The ids of one codec and leaf, as a range of text. Base32 sorts the leaves in another order than their keys.
pub(crate) struct IdSpan {
    pub leaf: u16,
    pub is_raw: bool,
    /// Sorts just before the first id.
    pub start: String,
    /// Sorts just after the last id.
    pub end: String,
}

impl IdSpan {
    fn new(codec: Codec, leaf: u16) -> Self {
        // Ten characters end one bit after the leaf's number, and the two values of that bit give adjacent characters.
        let prefix = |key| id_at(codec, key).to_string()[..10].to_owned();
        let first = first_key_of(leaf);
        let last = first + (first_key_of(1) - 1);
        Self { leaf, is_raw: codec == Codec::Raw, start: prefix(first), end: prefix(last) + "~" }
    }

    /// The spans that end after this text, in the order of the table `chunks`.
    pub fn after(text: &str) -> &'static [Self] {
        static ALL: LazyLock<Vec<IdSpan>> = LazyLock::new(|| {
            let mut all: Vec<IdSpan> =
                (0..LEAVES).flat_map(|leaf| CODECS.map(|codec| IdSpan::new(codec, leaf))).collect();
            all.sort_by(|one, other| one.start.cmp(&other.start));
            all
        });
        &ALL[ALL.partition_point(|span| span.end.as_str() <= text)..]
    }
}

/// The leaves that one transaction changes.
pub(super) struct LeafEdits<'a> {
    db: &'a Connection,
    leaves: BTreeMap<u16, LeafSums>,
}

impl<'a> LeafEdits<'a> {
    pub const fn new(db: &'a Connection) -> Self {
        Self { db, leaves: BTreeMap::new() }
    }

    /// The leaf of a chunk.
    pub fn of(&mut self, chunk: &ChunkId) -> Result<&mut LeafSums, DatabaseError> {
        let leaf = leaf_of(chunk.key());
        Ok(match self.leaves.entry(leaf) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(read(self.db, leaf)?),
        })
    }

    pub fn save(self) -> Result<(), DatabaseError> {
        self.leaves.iter().try_for_each(|(leaf, sums)| write(self.db, *leaf, sums))
    }
}

/// The table in memory. Each write gives its row the next number, so only the changed rows are read again.
#[derive(Default)]
pub(crate) struct LeafCache {
    pub leaves: BTreeMap<u16, LeafSums>,
    last_number: i64,
}

impl LeafCache {
    pub fn update(&mut self, db: &Connection) -> Result<(), DatabaseError> {
        let sql = "SELECT number, leaf, record FROM chunk_sums WHERE number > ?1 ORDER BY number";
        for (number, leaf, sums) in
            all(db, sql, [self.last_number], |row| Ok((row.get(0)?, row.get(1)?, decode(row, 2)?)))?
        {
            self.leaves.insert(leaf, sums);
            self.last_number = number;
        }
        Ok(())
    }
}

/// Sums these leaves again, as many in a transaction as [`STEP`] allows.
pub(crate) async fn rebuild_all(db: &Database, cuts: Cuts, leaves: Vec<u16>) -> Result<(), DatabaseError> {
    let step = |db: &Connection, (cuts, mut leaves): (Cuts, Vec<u16>)| {
        let mut rows = 0;
        while rows < STEP
            && let Some(leaf) = leaves.pop()
        {
            rows += 1 + rebuild(db, &cuts, leaf)?;
        }
        Ok((!leaves.is_empty()).then_some((cuts, leaves)))
    };
    in_steps(db, (cuts, leaves), step).await
}

/// Sums a leaf again from its chunks' rows, and returns their number.
pub(super) fn rebuild(db: &Connection, cuts: &Cuts, leaf: u16) -> Result<usize, DatabaseError> {
    let pieces = counted_in(db, leaf)?;
    let mut sums = LeafSums::default();
    for (item, size) in &pieces {
        sums.add(cuts, item, *size);
    }
    write(db, leaf, &sums)?;
    Ok(pieces.len())
}

/// The pieces that a leaf's record should count, with their sizes.
pub(super) fn counted_in(db: &Connection, leaf: u16) -> Result<Vec<(Item, StoredSize)>, DatabaseError> {
    let sql = "SELECT id, counted, size, saved FROM chunks WHERE id > ?1 AND id < ?2 AND counted NOT NULL
         UNION ALL SELECT chunk_id, was_counted, had_size, had_saved FROM pending_chunks
         WHERE chunk_id > ?1 AND chunk_id < ?2 AND was_counted NOT NULL";
    let mut pieces = Vec::new();
    for span in CODECS.map(|codec| IdSpan::new(codec, leaf)) {
        pieces.extend(all(db, sql, [span.start, span.end], |row| {
            let item = Item { chunk: chunk_at(row, 0)?, references: row.get::<_, i64>(1)?.cast_unsigned() };
            Ok((item, size_at(row, 2)?))
        })?);
    }
    Ok(pieces)
}

pub(super) fn read(db: &Connection, leaf: u16) -> Result<LeafSums, DatabaseError> {
    let sums = one(db, "SELECT record FROM chunk_sums WHERE leaf = ?1", [leaf], |row| decode(row, 0))?;
    Ok(sums.unwrap_or_default())
}

fn write(db: &Connection, leaf: u16, sums: &LeafSums) -> Result<(), DatabaseError> {
    let sql = "REPLACE INTO chunk_sums (leaf, record) VALUES (?1, ?2)";
    Ok(db.prepare_cached(sql)?.execute(params![leaf, encode(sums)]).map(drop)?)
}
