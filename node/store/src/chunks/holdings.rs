//! The inventory of chunks for the replicator, and the grace times of surplus and unreferenced ones.
//!
//! Reading is in pages, in the order of CIDs, each from one snapshot of the database. Grace times are
//! running time, so no downtime and no wall clock shortens a grace.

mod only_past;
mod pages;
mod rest;
mod summing;
pub(crate) mod tally;
mod transient;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_api::wire::{Forms, Uncoded};
use kepler_chunks::coding::stripe::HeldPiece;
use kepler_chunks::coding::{MIN_CODED_BYTES, is_codable};
use kepler_chunks::replicator::holding::{Note, PAGE, Page, digest_of};
use kepler_chunks::replicator::message::{Holds, Item};
use kepler_chunks::replicator::sums::{Cuts, PassScope};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;
use kepler_types::wire::Load;
use parking_lot::Mutex;
use rusqlite::{Connection, params};

use self::pages::{Premises, RawPage};
use self::rest::Rest;
use self::tally::{Tally, UnreferencedChunk};
use crate::chunks::blobs::Blobs;
use crate::chunks::derived::{forget_chunk, make_pending};
use crate::chunks::pieces::Pieces;
use crate::chunks::references::{ChunkReferences, Judge, References};
use crate::chunks::release::promise_end;
use crate::chunks::sums::leaves::LeafCache;
use crate::chunks::sums::{self, ended};
use crate::database::Database;
use crate::database::columns::{chunk_at, size_at, unsigned_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;
use crate::{catalog, chunks};

/// A chunk that has a file, and the disk of that file.
type File = (ChunkId, DiskId);

/// The inventory of chunks.
pub struct Holdings {
    db: Database,
    blobs: Arc<Blobs>,
    references: References,
    /// Those of the replicator's pass.
    premises: Mutex<Arc<Premises>>,
    /// Those of the walk over the unnamed chunks, which trusts no sum.
    unnamed_premises: Mutex<Arc<Premises>>,
    /// The cuts of the last pass.
    cuts: Mutex<Cuts>,
    leaves: Arc<Mutex<LeafCache>>,
    /// The id after which the next sample of files begins; `None` before the first.
    sampled: Mutex<Option<String>>,
    pub(crate) tally: Mutex<Tally>,
    rest: Mutex<Rest>,
    /// See [`Config::promise`](crate::Config::promise).
    promise: Duration,
}

impl Holdings {
    pub(crate) fn new(db: Database, blobs: Arc<Blobs>, references: References, promise: Duration) -> Self {
        Self {
            db,
            blobs,
            references,
            premises: Mutex::default(),
            unnamed_premises: Mutex::default(),
            cuts: Mutex::default(),
            leaves: Arc::default(),
            sampled: Mutex::default(),
            tally: Mutex::default(),
            rest: Mutex::default(),
            promise,
        }
    }

    /// A page of the chunks after `after` that are pending or in `scope`. A version that was deleted since
    /// [`Holdings::sums`] may still count.
    pub async fn page(&self, scope: PassScope, after: Option<ChunkId>) -> Result<Page, DatabaseError> {
        let RawPage { mut page, files, over, ended, .. } = self.read(scope, after, &self.premises).await?;
        let ended = Vec::from_iter(ended);
        for some in ended.chunks(PAGE).map(<[_]>::to_vec) {
            let now = self.db.clock().running_millis();
            let noted =
                self.db.execute(move |db| some.iter().try_for_each(|dot| ended::note(db, dot, now))).await;
            // A full disk must not stop repair. The references stay until their chunk changes again.
            if !matches!(noted, Err(DatabaseError::Full)) {
                noted?;
            }
        }
        if !over.is_empty() {
            // Where that fails, the next reader finds them again.
            let _ = self.references.forget_ended(over).await;
        }
        // Bytes in the database come and go with their row; a file may be gone.
        let present = self.present_or_resting(files, self.db.now()).await?;
        page.holdings.iter_mut().for_each(|holding| holding.file |= present.contains(&holding.chunk));
        Ok(page)
    }

    /// Has the inventories of the next minutes look at the files on all disks, also on those that rest.
    pub fn disturb(&self) {
        self.rest.lock().disturb(self.db.now());
    }

    /// Those of these files that exist, or are on a readable disk that rests.
    pub(crate) async fn present_or_resting(
        &self,
        files: Vec<File>,
        now: Instant,
    ) -> Result<HashSet<ChunkId>, DatabaseError> {
        let disks = self.blobs.disks();
        let is_resting = disks.has_others() && {
            let stock = self.db.query(rest::stock).await?;
            self.rest.lock().is_resting(now, stock)
        };
        let (resting, others): (Vec<File>, Vec<File>) = files.into_iter().partition(|(_, disk)| {
            is_resting && *disk != DiskId::DATA_DIR && disks.readable(*disk).is_some()
        });
        let mut present = self.blobs.files_present(others).await;
        present.extend(resting.into_iter().map(|(chunk, _)| chunk));
        Ok(present)
    }

    /// The chunks of the page after `after` that no version refers to, and where the next page begins.
    pub(crate) async fn unnamed(
        &self,
        after: Option<ChunkId>,
    ) -> Result<(Vec<UnreferencedChunk>, Option<ChunkId>), DatabaseError> {
        if after.is_none() {
            let live = self.db.query(catalog::live).await?;
            *self.unnamed_premises.lock() = Arc::new(Premises { trusts_sums: false, live });
        }
        let read = self.read(PassScope::all(), after, &self.unnamed_premises).await?;
        Ok((read.unnamed, read.next))
    }

    async fn read(
        &self,
        scope: PassScope,
        after: Option<ChunkId>,
        premises: &Mutex<Arc<Premises>>,
    ) -> Result<RawPage, DatabaseError> {
        let now = self.db.clock().running_millis();
        let era = self.tally.lock().era;
        let known = premises.lock().clone();
        let read = self
            .db
            .query(move |db| in_snapshot(db, |db| pages::read(db, &scope, after, now, &known)))
            .await?;
        if !read.page.more {
            // Frees the list of versions.
            let mut premises = premises.lock();
            *premises = Arc::new(Premises { trusts_sums: premises.trusts_sums, ..Premises::default() });
        }
        // Chunks under a hold or in doubt are pending, so every scope has them.
        self.tally.lock().add(era, after, read.next, &read.unnamed);
        Ok(read)
    }

    /// What this node has of chunks that a peer asks after, in its order.
    pub async fn look(&self, items: Vec<Item>) -> Result<Vec<Holds>, DatabaseError> {
        let looked = self.db.query(move |db| {
            let mut judge = Judge::new(db);
            let mut files = Vec::new();
            let mut look = |(at, item): (usize, &Item)| {
                let held = chunks::find(db, &item.chunk)?.filter(|held| !held.is_unreadable);
                let Some(held) = held else { return Ok(Holds::Lacks) };
                if held.in_file {
                    files.push((at, (item.chunk, held.disk)));
                }
                if sums::counted(db, &item.chunk)? == Some(item.references) {
                    return Ok(Holds::Same);
                }
                let kept = judge.references(&item.chunk)?;
                let kept = kept.iter().filter(|(_, worth)| !worth.has_ended());
                let same = digest_of(kept.map(|(dot, _)| dot)) == item.references;
                Ok(if same { Holds::Same } else { Holds::Other })
            };
            let holds: Vec<Holds> = in_snapshot(db, |_| items.iter().enumerate().map(&mut look).collect())?;
            Ok((holds, files))
        });
        let (mut holds, files) = looked.await?;
        let present = self.blobs.files_present(files.iter().map(|(_, file)| *file).collect()).await;
        for (at, (id, _)) in files {
            if !present.contains(&id) {
                holds[at] = Holds::Lacks;
            }
        }
        Ok(holds)
    }

    /// For each of these chunks, the copy and the shards that have their bytes here and are not being deleted. Unreadable ones
    /// are included, because a reader may have better luck.
    ///
    /// # Errors
    /// The database failed.
    pub async fn pieces(&self, ids: Vec<ChunkId>) -> Result<Vec<Vec<HeldPiece>>, DatabaseError> {
        self.find_pieces(ids, false).await
    }

    /// Like [`Holdings::pieces`], for the routine survey of stripes. It lets disks rest, and leaves out unreadable pieces,
    /// which count for neither repair nor the margin.
    ///
    /// # Errors
    /// The database failed.
    pub async fn survey(&self, ids: Vec<ChunkId>) -> Result<Vec<Vec<HeldPiece>>, DatabaseError> {
        self.find_pieces(ids, true).await
    }

    async fn find_pieces(
        &self,
        ids: Vec<ChunkId>,
        is_routine: bool,
    ) -> Result<Vec<Vec<HeldPiece>>, DatabaseError> {
        let read = move |db: &Connection| {
            let mut judge = Judge::new(db);
            let mut found = Vec::with_capacity(ids.len());
            for id in &ids {
                let mut pieces = Vec::new();
                for id in Pieces::Stored.of(db, id)? {
                    let Some(ChunkReferences { dots, recovered, .. }) = judge.kept(&id)? else { continue };
                    let kept = recovered || !dots.is_empty();
                    let Some(held) =
                        chunks::find(db, &id)?.filter(|held| !(is_routine && held.is_unreadable))
                    else {
                        continue;
                    };
                    let file = held.in_file.then_some((id, held.disk));
                    pieces.push((HeldPiece { shard: id.shard(), references: digest_of(&dots), kept }, file));
                }
                found.push(pieces);
            }
            Ok(found)
        };
        let found: Vec<Vec<(HeldPiece, Option<File>)>> =
            self.db.query(move |db| in_snapshot(db, read)).await?;
        let files = found.iter().flatten().filter_map(|(_, file)| *file).collect();
        let present = match is_routine {
            true => self.present_or_resting(files, self.db.now()).await?,
            false => self.blobs.files_present(files).await,
        };
        let with_bytes = |(piece, file): (HeldPiece, Option<File>)| {
            file.is_none_or(|(id, _)| present.contains(&id)).then_some(piece)
        };
        Ok(found.into_iter().map(|pieces| pieces.into_iter().filter_map(with_bytes).collect()).collect())
    }

    /// How the bytes of this node's `load` divide into forms. It reads every row.
    pub async fn forms(&self, load: Load) -> Result<Forms, DatabaseError> {
        let promise = self.promise;
        let clock = self.db.clock();
        let now = self.db.now();
        let compresses = self.blobs.compresses();
        let read = move |db: &Connection| -> Result<_, DatabaseError> {
            let sql = "SELECT id, size, saved, surplus.chunk_id NOTNULL, until FROM chunks
                 LEFT JOIN surplus ON surplus.chunk_id = id LEFT JOIN promises ON promises.chunk_id = id
                 WHERE gone = 0 AND (size >= ?1 OR instr(id, '.') OR surplus.chunk_id NOTNULL)";
            let mut statement = db.prepare(sql)?;
            let mut rows = statement.query([MIN_CODED_BYTES.cast_signed()])?;
            let mut forms = Forms { load, compresses, ..Forms::default() };
            while let Some(row) = rows.next()? {
                let id = chunk_at(row, 0)?;
                let size = size_at(row, 1)?;
                let is_surplus = row.get::<_, bool>(3)?;
                let surplus = if is_surplus { size.on_disk } else { 0 };
                forms.surplus += surplus;
                if id.shard().is_some() || is_codable(&id, size.plain) {
                    let form = Redundancy::of(id.shard());
                    *forms.large.entry(form).or_default() += size.on_disk;
                    *forms.large_surplus.entry(form).or_default() += surplus;
                    if let Ok(saved @ 1..) = u64::try_from(size.saved()) {
                        *forms.large_saved.entry(form).or_default() += saved;
                        if id.shard().is_some_and(|shard| shard.index() >= shard.scheme().data()) {
                            *forms.parity_saved.entry(form).or_default() += saved;
                        }
                    }
                    if row
                        .get::<_, Option<i64>>(4)?
                        .is_some_and(|until| now < promise_end(clock, until, promise))
                    {
                        *forms.large_promised.entry(form).or_default() += size.on_disk;
                    }
                }
            }
            Ok(forms)
        };
        self.db.query(read).await
    }

    /// The needed copies that are large enough to be coded, among the chunks that no pass has settled.
    pub async fn uncoded(&self) -> Result<Uncoded, DatabaseError> {
        let read = |db: &Connection| -> Result<_, DatabaseError> {
            let sql = "SELECT id, size - saved FROM pending_chunks CROSS JOIN chunks ON id = chunk_id
                 WHERE gone = 0 AND size >= ?1 AND NOT instr(id, '.')";
            let mut statement = db.prepare(sql)?;
            let mut rows = statement.query([MIN_CODED_BYTES.cast_signed()])?;
            let mut judge = Judge::new(db);
            let mut uncoded = Uncoded::default();
            while let Some(row) = rows.next()? {
                let id = chunk_at(row, 0)?;
                if let Some(kept) = judge.kept(&id)?
                    && !kept.dots.is_empty()
                    && is_codable(&id, kept.size)
                {
                    uncoded.copies += 1;
                    uncoded.bytes += unsigned_at(row, 1)?;
                }
            }
            Ok(uncoded)
        };
        self.db.query(read).await
    }

    /// Keeps grace times, in one transaction; none of what was deleted since it was read: it may come back, and would be old then.
    ///
    /// # Errors
    /// The database failed; none is kept.
    pub async fn note(&self, note: Note) -> Result<(), DatabaseError> {
        let cuts = self.cuts.lock().clone();
        let clock = self.db.clock();
        self.db
            .execute(move |db| {
                let now = clock.running_millis();
                for (chunk, owners) in &note.surplus {
                    let owners: Vec<&str> = owners.iter().map(NodeId::as_str).collect();
                    mark_surplus(db, &chunk.to_string(), &owners.join(","), now)?;
                }
                for chunk in &note.wanted {
                    forget_chunk(db, "surplus", chunk)?;
                }
                let mut unreferenced = db.prepare_cached(
                    "INSERT INTO unreferenced (chunk_id, since) SELECT id, ?2 FROM chunks WHERE id = ?1
                 ON CONFLICT DO NOTHING",
                )?;
                for chunk in &note.unreferenced {
                    unreferenced.execute(params![chunk.to_string(), now])?;
                }
                for chunk in &note.referenced {
                    forget_chunk(db, "unreferenced", chunk)?;
                }
                sums::note(db, &cuts, &note)
            })
            .await
    }
}

/// Starts the grace of a copy that belongs to `owners`, or starts it again.
fn mark_surplus(db: &Connection, id: &str, owners: &str, now: i64) -> rusqlite::Result<()> {
    let was_marked = db.prepare_cached("SELECT 1 FROM surplus WHERE chunk_id = ?1")?.exists([id])?;
    let sql = "INSERT INTO surplus (chunk_id, owners, since) SELECT id, ?2, ?3 FROM chunks WHERE id = ?1
         ON CONFLICT DO UPDATE SET owners = excluded.owners, since = excluded.since";
    if db.prepare_cached(sql)?.execute(params![id, owners, now])? > 0 && !was_marked {
        make_pending(db, id)?;
    }
    Ok(())
}
