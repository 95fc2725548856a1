//! Keeps a copy of the database on each chunk disk, so that the disk's chunks still have names when the data directory is lost.
//!
//! When each disk got its copy, and of what, is recorded in the database: deciding that nothing is due touches no chunk disk.
//! An earlier copy is deleted only after a durable new one has every write that it had. So the copy of a lost database
//! outlasts the fresh or restored one that took its place, and the copies of other nodes are never deleted. Of the others,
//! [`kepler_chunks::disks::copies`] decides which stay. A restored database takes the newer ones in (`merge`).

pub(crate) mod merge;
pub(crate) mod mirrors;
mod snapshot;
pub(crate) mod stamp;

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use bytesize::ByteSize;
use kepler_api::DiskId;
use kepler_base::clock::wall_millis;
use kepler_catalog::database_copy;
use kepler_catalog::seen::Seen;
use kepler_chunks::disks::copies::{SupersededCopy, renewal_age, retained};
use kepler_types::time::UnixMillis;
use rusqlite::Connection;
use tracing::{info, warn};

use self::mirrors::Mirrors;
use self::snapshot::Snapshot;
use crate::catalog::{CatalogMemory, SqlStorage};
use crate::database::columns::{encode, meta, saturate, set_meta, unsigned_at};
use crate::disks::gate::Turn;
use crate::disks::set::{Disk, Failure};
use crate::disks::space::measure::volume;
use crate::error::{DatabaseError, WriteError};
use crate::layout::{Layout, sync_folder};
use crate::recovery::offline::{OfflineDatabase, database_copies};
use crate::recovery::upkeep::Disks;
use crate::threads::blocking;

/// How soon a copy that failed is tried again, unless copies are made more often.
const RETRY_AFTER: Duration = Duration::from_secs(3_000);

/// Called before each step of a copy. It ends the copy with an error, or gives it a turn on the disk.
type Step<'a> = &'a dyn Fn() -> Result<Turn>;

impl Disks {
    /// Renews each copy that is outdated and at least `every` old, or older if it is large and little has changed. A failure
    /// shows in the disk's status, and leaves the earlier copies.
    pub async fn renew_database_copies(&self, every: Duration) -> Result<(), DatabaseError> {
        for disk in self.blobs.disks().others().into_iter().filter(|disk| disk.state().takes_chunks()) {
            let id = disk.id;
            let before = disk.state();
            if before.copy_failure.is_some_and(|failure| self.blobs.disks().now() < failure.retry_at) {
                continue;
            }
            let space = self.space.clone();
            let Some(due) =
                self.db.query(move |db| DueCopy::of(db, id, every, space.database_bytes())).await?
            else {
                disk.update(|state| state.copy_failure = None);
                continue;
            };
            let this = self.clone();
            let target = disk.clone();
            let failure = match blocking(move || this.write_copy(&target, due.round)).await {
                Ok(path) => {
                    info!(path = %path.display(), "copied the database to a chunk disk");
                    self.db.execute(move |db| due.record(db, id)).await?;
                    None
                }
                Err(error) => {
                    let path = before.layout.root.display();
                    warn!(%path, "could not copy the database to a chunk disk: {error:#}");
                    let retry_at = self.blobs.disks().now() + every.min(RETRY_AFTER);
                    Some(Failure { cause: format!("{error:#}"), retry_at })
                }
            };
            disk.update(|state| state.copy_failure = failure);
        }
        Ok(())
    }

    /// The path of a copy or stamp with writes that the database lacks: its disk came after the start, or its merge has failed.
    pub async fn newer_database_copy(&self) -> Result<Option<PathBuf>, DatabaseError> {
        let states = self.blobs.disks().others().into_iter().map(|disk| disk.state());
        let found: Vec<_> = states.filter_map(|state| state.newer_copy).collect();
        if found.is_empty() {
            return Ok(None);
        }
        // The other members may have brought those writes since.
        let writes = self.db.query(known_writes).await?;
        Ok(found.iter().find(|copy| !writes.is_superset(&copy.writes)).map(|copy| copy.path.clone()))
    }

    /// Why a disk may have a newer copy that was not found.
    pub fn restore_check_failure(&self) -> Option<String> {
        self.blobs.disks().others().into_iter().find_map(|disk| disk.state().restore_check_failure)
    }

    /// Looks for a newer copy on a disk. Blocks.
    pub(super) fn look_for_newer_copy(&self, disk: &Disk) -> Result<(), DatabaseError> {
        let mut search = self.db.read_now(|db| {
            let mut search = merge::newer_copies(db, disk);
            if search.newer.is_empty() {
                search.add(disk.state().layout.database_stamp(), stamp::writes_if_ahead(db, disk));
            }
            Ok(search)
        })?;
        disk.update(|state| {
            state.newer_copy = search.newer.pop().map(Arc::new);
            state.restore_check_failure = search.failure;
        });
        Ok(())
    }

    /// Moves the small chunks into sealed packs, which later copies need not write again. Blocks.
    fn seal_all(&self) -> Result<(), WriteError> {
        let mut cursor = 0;
        while let Some(next) = self.chunks.seal_after(cursor)? {
            cursor = next;
        }
        Ok(())
    }

    /// Blocks.
    fn remove_unused_mirrors(&self, disk: &Disk) {
        if disk.enter().is_ok_and(|_turn| disk.confirm_mounted())
            && let Err(error) = mirrors::remove_unused(&self.db, &disk.state().layout)
        {
            warn!("keeping mirrors of packs that may be unused: {error:#}");
        }
    }

    /// Writes a new copy, and deletes those that it supersedes. Blocks.
    fn write_copy(&self, disk: &Disk, round: u8) -> Result<PathBuf> {
        if let Err(error) = self.seal_all() {
            warn!(
                "could not seal small chunks, so the database copy includes them: {:#}",
                anyhow::Error::new(error)
            );
        }
        let state = disk.state();
        let reserve = self.space.reserve();
        let layout = &state.layout;
        // Each step counts as one operation, so a disk that hangs is noticed and a long copy is not taken for a hang.
        let step = || {
            ensure!(self.db.failure().is_none(), "the node is stopping");
            let turn = disk.enter()?;
            ensure!(disk.confirm_mounted(), "the disk is no longer mounted");
            ensure!(volume(&layout.root)?.room(reserve) > 0, "the disk has reached MIN_FREE_MB");
            Ok(turn)
        };
        self.remove_unused_mirrors(disk);
        let mirrors = Mirrors::list(layout, round, &step)?;
        let room = volume(&layout.root)?.room(reserve);
        let size = self.db.read_now(|db| Ok(snapshot::size(db)? + mirrors.lacking_bytes(db)?))?;
        ensure!(
            size <= room,
            "it takes {}, and only {} are free above MIN_FREE_MB",
            ByteSize(size),
            ByteSize(room)
        );
        let snapshot = Snapshot::take(&self.blobs, &self.chunks, layout, &mirrors, &step)?;
        let node: String = meta(snapshot.connection(), "node")?.context("the database names no node")?;
        let writes = known_writes(snapshot.connection())?;
        let mut paths = Vec::new();
        let mut superseded = Vec::new();
        for path in database_copies(layout)? {
            match take_over(&path, &node, &writes, &snapshot) {
                Ok(Some(copy)) => {
                    paths.push(path);
                    superseded.push(copy);
                }
                Ok(None) => {
                    info!(path = %path.display(), "keeping a database copy that may know other files")
                }
                Err(error) => {
                    warn!(path = %path.display(), "keeping a database copy that cannot be read: {error:#}")
                }
            }
        }
        drop(step()?);
        let path = free_name(layout, &node)?;
        let retained = retained(&superseded, names(snapshot.connection())?);
        snapshot.finish(&path)?;
        for (_, old) in paths.iter().enumerate().filter(|(at, _)| !retained.contains(at)) {
            fs::remove_file(old).with_context(|| format!("remove {}", old.display()))?;
        }
        sync_folder(&layout.database_copies())?;
        self.remove_unused_mirrors(disk);
        if state.restore_check_failure.is_some() {
            self.look_for_newer_copy(disk)?;
        }
        Ok(path)
    }
}

fn time_key(disk: DiskId) -> String {
    format!("copied_at_{disk}")
}

fn state_key(disk: DiskId) -> String {
    format!("copy_of_{disk}")
}

fn changes_key(disk: DiskId) -> String {
    format!("changes_copied_to_{disk}")
}

fn chunks_key(disk: DiskId) -> String {
    format!("chunks_copied_to_{disk}")
}

fn round_key(disk: DiskId) -> String {
    format!("copies_to_{disk}")
}

/// The state of the database that a disk is about to get.
struct DueCopy {
    /// Of its names and chunks. The counters that change on an idle node are left out.
    digest: Vec<u8>,
    /// The position of the change feed.
    changes: i64,
    chunks: i64,
    /// Counts the disk's copies, and wraps around.
    round: u8,
}

impl DueCopy {
    /// `None` if a disk needs no new copy of a database of `bytes`.
    fn of(db: &Connection, disk: DiskId, every: Duration, bytes: u64) -> Result<Option<Self>, DatabaseError> {
        let totals: [i64; 3] = db.query_row("SELECT names, chunks, bytes FROM totals", [], |row| {
            Ok([row.get(0)?, row.get(1)?, row.get(2)?])
        })?;
        let [names, chunks, _] = totals;
        let changes: i64 =
            db.query_row("SELECT coalesce(max(number), 0) FROM changes", [], |row| row.get(0))?;
        let changed_names = changes.abs_diff(meta(db, &changes_key(disk))?.unwrap_or(0));
        let changed_chunks = chunks.abs_diff(meta(db, &chunks_key(disk))?.unwrap_or(0));
        let wait = renewal_age(every, bytes, changed_names.max(changed_chunks));
        let age = meta::<i64>(db, &time_key(disk))?.map(|at| wall_millis().saturating_sub(at));
        // A negative age means that the clock was set back.
        if age.is_some_and(|age| (0..saturate(wait.as_millis())).contains(&age)) {
            return Ok(None);
        }
        let digest = digest(&SHA256, &encode(&(known_writes(db)?, totals))).as_ref().to_vec();
        let copied: Option<Vec<u8>> = meta(db, &state_key(disk))?;
        // A first copy without files would only delay a useful one.
        let is_due = copied.map_or(names > 0, |copied| copied != digest);
        let round = meta::<u8>(db, &round_key(disk))?.unwrap_or(0).wrapping_add(1);
        Ok(is_due.then_some(Self { digest, changes, chunks, round }))
    }

    fn record(&self, db: &Connection, disk: DiskId) -> Result<(), DatabaseError> {
        set_meta(db, &time_key(disk), wall_millis())?;
        set_meta(db, &state_key(disk), &self.digest)?;
        set_meta(db, &changes_key(disk), self.changes)?;
        set_meta(db, &chunks_key(disk), self.chunks)?;
        Ok(set_meta(db, &round_key(disk), self.round)?)
    }
}

/// The writes that a database has seen, and its own that are not published yet.
fn known_writes(db: &Connection) -> Result<Seen, DatabaseError> {
    let mut memory = CatalogMemory::default();
    let storage = SqlStorage::new(db, &mut memory);
    database_copy::known_writes(&storage).map_err(|error| storage.cause(error))
}

fn names(db: &Connection) -> rusqlite::Result<u64> {
    db.query_row("SELECT names FROM totals", [], |row| unsigned_at(row, 0))
}

/// Describes an earlier copy if the new one, which knows `writes`, supersedes it. The new one then has the small chunks that
/// it needs of that one: a database that was rebuilt from its peers knows all names before it has their bytes.
fn take_over(
    earlier: &Path,
    node: &str,
    writes: &Seen,
    new: &Snapshot<'_>,
) -> Result<Option<SupersededCopy>> {
    let earlier = OfflineDatabase::open(earlier)?;
    if earlier.node().as_deref() != Some(node) {
        return Ok(None);
    }
    let copy =
        SupersededCopy { writes: known_writes(earlier.connection())?, names: names(earlier.connection())? };
    if !writes.is_superset(&copy.writes) {
        return Ok(None);
    }
    new.add_small_chunks_of(&earlier)?;
    Ok(Some(copy))
}

/// Creates the folder of copies, and returns a name in it that has the node and the time.
fn free_name(layout: &Layout, node: &str) -> Result<PathBuf> {
    let folder = layout.database_copies();
    match DirBuilder::new().mode(0o700).create(&folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => created.with_context(|| format!("create {}", folder.display()))?,
    }
    sync_folder(&layout.root)?;
    let time = UnixMillis(wall_millis().unsigned_abs()).to_string().replace([':', '-'], "");
    let path = folder.join(format!("{node}-{time}.db"));
    ensure!(!fs::exists(&path)?, "{} exists already", path.display());
    Ok(path)
}
