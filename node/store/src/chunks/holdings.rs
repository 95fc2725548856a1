//! The inventory of chunks for the replicator, and its marks on surplus and unreferenced ones.
//!
//! Reading is in pages, in the order of CIDs, each from one snapshot of the database. Marks are
//! running time, so no downtime and no wall clock shortens a grace.

mod rest;
pub(crate) mod tally;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_api::wire::Forms;
use kepler_base::clock::{elapsed, wall_millis};
use kepler_catalog::hold;
use kepler_catalog::seen::Seen;
use kepler_chunks::coding::stripe::Piece;
use kepler_chunks::coding::{MIN_CODED_BYTES, is_codable};
use kepler_chunks::replicator::holding::{Holding, Note, PAGE, Page, Surplus, digest_of};
use kepler_chunks::replicator::message::{Holds, Item};
use kepler_chunks::replicator::rules::Reference;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use kepler_types::wire::Load;
use parking_lot::Mutex;
use rusqlite::{Connection, Row, params};

use self::rest::Rest;
use self::tally::{Tally, Unnamed};
use crate::chunks::UNREADABLE;
use crate::chunks::blobs::Blobs;
use crate::chunks::pieces::Pieces;
use crate::chunks::references::{Judge, Kept, References};
use crate::chunks::release::promise_end;
use crate::database::Database;
use crate::database::columns::{all, chunk_at, damaged, forget_chunk, parse, saturate, unsigned_at};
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
    /// The versions that survived when the current pass over the pages began.
    live: Mutex<Option<Arc<Seen>>>,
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
            live: Mutex::default(),
            tally: Mutex::default(),
            rest: Mutex::default(),
            promise,
        }
    }

    /// The chunks after `after`, with what is known of each; at most [`PAGE`]. A version that was deleted since the first
    /// page was read may still count.
    ///
    /// # Errors
    /// The database failed.
    pub async fn page(&self, after: Option<ChunkId>) -> Result<Page, DatabaseError> {
        let Read { mut page, files, over, .. } = self.read(after).await?;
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
    ) -> Result<(Vec<Unnamed>, Option<ChunkId>), DatabaseError> {
        let read = self.read(after).await?;
        Ok((read.unnamed, read.next))
    }

    async fn read(&self, after: Option<ChunkId>) -> Result<Read, DatabaseError> {
        let (now, era) = (self.db.clock().running_millis(), self.tally.lock().era);
        let live = || self.live.lock();
        let known = after.and_then(|_| live().clone());
        let is_new = known.is_none();
        let read = self.db.query(move |db| {
            let live = known.map_or_else(|| catalog::live(db).map(Arc::new), Ok)?;
            Ok((in_snapshot(db, |db| read_page(db, after, now, &live))?, live))
        });
        let (read, known) = read.await?;
        // Another reader may have begun since, and know better.
        if is_new || !read.page.more {
            *live() = read.page.more.then_some(known);
        }
        self.tally.lock().add(era, after, read.next, &read.unnamed);
        Ok(read)
    }

    /// What this node has of chunks that a peer asks after, in its order.
    ///
    /// # Errors
    /// The database failed.
    pub async fn look(&self, items: Vec<Item>) -> Result<Vec<Holds>, DatabaseError> {
        let looked = self.db.query(move |db| {
            let (mut judge, mut files) = (Judge::new(db), Vec::new());
            let mut look = |(at, item): (usize, &Item)| {
                let held = chunks::find(db, &item.chunk)?.filter(|held| !held.is_unreadable);
                let Some(held) = held else { return Ok(Holds::Lacks) };
                if held.in_file {
                    files.push((at, (item.chunk, held.disk)));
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
    pub async fn pieces(&self, ids: Vec<ChunkId>) -> Result<Vec<Vec<Piece>>, DatabaseError> {
        self.find_pieces(ids, false).await
    }

    /// Like [`Holdings::pieces`], for the routine survey of stripes. It lets disks rest, and leaves out unreadable pieces,
    /// which count for neither repair nor the margin.
    ///
    /// # Errors
    /// The database failed.
    pub async fn survey(&self, ids: Vec<ChunkId>) -> Result<Vec<Vec<Piece>>, DatabaseError> {
        self.find_pieces(ids, true).await
    }

    async fn find_pieces(
        &self,
        ids: Vec<ChunkId>,
        is_routine: bool,
    ) -> Result<Vec<Vec<Piece>>, DatabaseError> {
        let read = move |db: &Connection| {
            let (mut judge, mut found) = (Judge::new(db), Vec::with_capacity(ids.len()));
            for id in &ids {
                let mut pieces = Vec::new();
                for id in Pieces::Stored.of(db, id)? {
                    let Some(Kept { dots, recovered, .. }) = judge.kept(&id)? else { continue };
                    let kept = recovered || !dots.is_empty();
                    let Some(held) =
                        chunks::find(db, &id)?.filter(|held| !(is_routine && held.is_unreadable))
                    else {
                        continue;
                    };
                    let file = held.in_file.then_some((id, held.disk));
                    pieces.push((Piece { shard: id.shard(), references: digest_of(&dots), kept }, file));
                }
                found.push(pieces);
            }
            Ok(found)
        };
        let found: Vec<Vec<(Piece, Option<File>)>> = self.db.query(move |db| in_snapshot(db, read)).await?;
        let files = found.iter().flatten().filter_map(|(_, file)| *file).collect();
        let present = match is_routine {
            true => self.present_or_resting(files, self.db.now()).await?,
            false => self.blobs.files_present(files).await,
        };
        let with_bytes = |(piece, file): (Piece, Option<File>)| {
            file.is_none_or(|(id, _)| present.contains(&id)).then_some(piece)
        };
        Ok(found.into_iter().map(|pieces| pieces.into_iter().filter_map(with_bytes).collect()).collect())
    }

    /// How the bytes of this node's `load` divide into forms. It reads every row.
    ///
    /// # Errors
    /// The database failed.
    pub async fn forms(&self, load: Load) -> Result<Forms, DatabaseError> {
        let promise = self.promise;
        let (clock, now) = (self.db.clock(), self.db.now());
        let read = move |db: &Connection| -> Result<_, DatabaseError> {
            let sql = "SELECT id, size, surplus.chunk_id NOTNULL, until FROM chunks
                 LEFT JOIN surplus ON surplus.chunk_id = id LEFT JOIN promises ON promises.chunk_id = id
                 WHERE gone = 0 AND (size >= ?1 OR instr(id, '.') OR surplus.chunk_id NOTNULL)";
            let mut statement = db.prepare(sql)?;
            let mut rows = statement.query([MIN_CODED_BYTES.cast_signed()])?;
            let mut forms = Forms { load, ..Forms::default() };
            while let Some(row) = rows.next()? {
                let (id, size, is_surplus) =
                    (chunk_at(row, 0)?, unsigned_at(row, 1)?, row.get::<_, bool>(2)?);
                let surplus = if is_surplus { size } else { 0 };
                forms.surplus += surplus;
                if id.shard().is_some() || is_codable(&id, size) {
                    let form = Redundancy::of(id.shard());
                    *forms.large.entry(form).or_default() += size;
                    *forms.large_surplus.entry(form).or_default() += surplus;
                    if row
                        .get::<_, Option<i64>>(3)?
                        .is_some_and(|until| now < promise_end(clock, until, promise))
                    {
                        *forms.large_promised.entry(form).or_default() += size;
                    }
                }
            }
            Ok(forms)
        };
        self.db.query(read).await
    }

    /// Keeps marks, in one transaction; none of what was deleted since it was read: it may come back, and would be old then.
    ///
    /// # Errors
    /// The database failed; none is kept.
    pub async fn note(&self, note: Note) -> Result<(), DatabaseError> {
        let clock = self.db.clock();
        self.db
            .execute(move |db| {
                let now = clock.running_millis();
                let mut surplus = db.prepare_cached(
                "INSERT INTO surplus (chunk_id, owners, since) SELECT id, ?2, ?3 FROM chunks WHERE id = ?1
                 ON CONFLICT DO UPDATE SET owners = excluded.owners, since = excluded.since",
            )?;
                for (chunk, owners) in &note.surplus {
                    let owners: Vec<&str> = owners.iter().map(NodeId::as_str).collect();
                    surplus.execute(params![chunk.to_string(), owners.join(","), now])?;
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
                Ok(())
            })
            .await
    }
}

/// A page as the database gives it.
struct Read {
    page: Page,
    /// Chunks on it that are to have files, which are not looked for yet.
    files: Vec<File>,
    /// Chunks that are not here and that nothing needs any more.
    over: Vec<ChunkId>,
    /// Chunks on it that no version refers to.
    unnamed: Vec<Unnamed>,
    /// Its last chunk, if there may be more.
    next: Option<ChunkId>,
}

/// Sorts after every chunk id.
const AFTER_ALL: &str = "~";

fn read_page(db: &Connection, after: Option<ChunkId>, now: i64, live: &Seen) -> Result<Read, DatabaseError> {
    let after = after.map_or_else(String::new, |id| id.to_string());
    let sql =
        "SELECT id, size, recovered, packed NOTNULL, unreferenced.since, surplus.since, owners, created_at, disk,
             verified_at
         FROM chunks
         LEFT JOIN unreferenced ON unreferenced.chunk_id = id LEFT JOIN surplus ON surplus.chunk_id = id
         WHERE id > ?1 AND gone = 0 ORDER BY id LIMIT ?2";
    let rows = all(db, sql, params![after, saturate(PAGE)], |row| {
        Ok((holding(row, now)?, DiskId(row.get("disk")?)))
    })?;
    let files = rows
        .iter()
        .filter(|(holding, _)| !holding.file && !holding.unreadable)
        .map(|(holding, disk)| (holding.chunk, *disk))
        .collect();
    let (mut holdings, disks): (Vec<Holding>, Vec<DiskId>) = rows.into_iter().unzip();
    let more = holdings.len() == PAGE;
    // On the last page come those too that are beyond the last row.
    let next = holdings.last().filter(|_| more).map(|last| last.chunk);
    let last = next.map(|last| last.to_string());
    let mut references = references_in(db, &after, last.as_deref().unwrap_or(AFTER_ALL), live)?;
    let mut unnamed = Vec::new();
    for (holding, disk) in holdings.iter_mut().zip(disks) {
        let Referrers { kept, lost, live } = references.remove(&holding.chunk).unwrap_or_default();
        if !live {
            let holds = kept.iter().copied().filter(hold::is_hold).collect();
            let Holding { chunk, size, recovered, .. } = *holding;
            unnamed.push(Unnamed { chunk, size, disk, is_in_doubt: recovered, holds });
        }
        holding.kept |= !kept.is_empty();
        holding.live = live;
        (holding.lost, holding.references) = (lost, digest_of(&kept));
    }
    // References without a row: the chunk was lost here, and is not back yet. One that is being deleted
    // still has its row.
    let mut deleting = db.prepare_cached("SELECT 1 FROM chunks WHERE id = ?1")?;
    let (with_row, mut over) = (holdings.len(), Vec::new());
    for (chunk, Referrers { kept, lost, live }) in references {
        if deleting.exists([chunk.to_string()])? {
            continue;
        }
        if kept.is_empty() {
            over.extend((!lost && over.len() < PAGE).then_some(chunk));
            continue;
        }
        holdings.push(Holding {
            chunk,
            size: 0,
            file: false,
            unreadable: false,
            kept: true,
            recovered: false,
            lost: false,
            live,
            age: Duration::MAX,
            references: digest_of(&kept),
            unreferenced_for: None,
            surplus: None,
        });
    }
    if holdings.len() > with_row {
        holdings.sort_by_cached_key(|holding| holding.chunk.to_string());
    }
    Ok(Read { page: Page { more, holdings }, files, over, unnamed, next })
}

/// What the row of a chunk says, and its marks; nothing of its references yet.
fn holding(row: &Row<'_>, now: i64) -> Result<Holding, DatabaseError> {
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
    let unreadable = row.get::<_, Option<i64>>("verified_at")? == Some(UNREADABLE);
    Ok(Holding {
        chunk: chunk_at(row, 0)?,
        size: unsigned_at(row, 1)?,
        file: row.get(3)? && !unreadable,
        unreadable,
        kept: recovered,
        recovered,
        lost: false,
        live: false,
        age: elapsed(wall_millis(), row.get(7)?),
        references: 0,
        unreferenced_for: since(4)?,
        surplus,
    })
}

/// The references of a chunk that have not ended.
#[derive(Default)]
struct Referrers {
    kept: Vec<Dot>,
    /// Whether there is one that is lost.
    lost: bool,
    /// Whether a version has one of them.
    live: bool,
}

fn references_in(
    db: &Connection,
    after: &str,
    last: &str,
    live: &Seen,
) -> Result<HashMap<ChunkId, Referrers>, DatabaseError> {
    let mut judge = Judge::knowing(db, live);
    let mut found: HashMap<_, Referrers> = HashMap::new();
    let mut statement = db.prepare_cached(
        "SELECT id, file_id FROM chunks WHERE id > ?1 AND id <= ?2 AND file_id NOT NULL
         UNION SELECT chunk_id, dot FROM chunk_references WHERE chunk_id > ?1 AND chunk_id <= ?2 ORDER BY 1, 2",
    )?;
    let mut rows = statement.query([after, last])?;
    while let Some(row) = rows.next()? {
        let dot = parse(row, 1, "a dot")?;
        let of_chunk = found.entry(chunk_at(row, 0)?).or_default();
        match judge.judge(&dot)? {
            worth @ (Reference::Live | Reference::Unseen) => {
                of_chunk.live |= worth == Reference::Live;
                of_chunk.kept.push(dot);
            }
            Reference::Lost => of_chunk.lost = true,
            Reference::Ended => {}
        }
    }
    Ok(found)
}
