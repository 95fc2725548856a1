//! Opening a data directory, whatever state the last process left it in.
//!
//! One process at a time holds the lock. Temporary files are swept. A database that is missing, is
//! not a database, fails its check or was found damaged by the last process is set aside, never deleted,
//! and made anew: from what the old one still gives (`rescue`), the files in `chunks/`, and the peers. One that is older
//! than its copies on the chunk disks takes them in.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_base::clock::Clock;
use kepler_types::node_id::NodeId;
use kepler_types::typed;
use rusqlite::{Connection, ErrorCode};
use tracing::{info, warn};

use crate::catalog::cluster::find_home;
use crate::catalog::quotas;
use crate::chunks::blobs::Blobs;
use crate::chunks::insert_found_file;
use crate::chunks::release::finish_deletions;
use crate::chunks::restored::{self, LockFileNote};
use crate::database::columns::{meta, saturate, set_meta, unsigned_at};
use crate::database::{Database, open_readers, schema, system_calls};
use crate::disks::file_system::FileSystem;
use crate::disks::probe::Marker;
use crate::disks::set::DiskSet;
use crate::disks::space::capacity::Capacity;
use crate::disks::space::{Space, ballast, measure};
use crate::disks::watch::DiskWatch;
use crate::error::{DatabaseError, DiskError, OpenError};
use crate::layout::{Layout, create_folders, if_there, remove_temporary_files, replace_file, sync_folder};
use crate::recovery::copies::merge::merge_newer_copies;
use crate::recovery::copies::stamp::record_later_stamps;
use crate::recovery::upkeep::{index_packs, index_unknown_disks};
use crate::recovery::{check, rescue};
use crate::writer::{IDLE_TICK, Parts, Writer};
use crate::{Meters, catalog};

/// About how much free space an upgrade takes: this much for each chunk, and the rest for the ballast and the log.
const UPGRADE_BYTES_PER_CHUNK: u64 = 500;
const UPGRADE_BASE_BYTES: u64 = 32 << 20;

#[derive(Clone, Debug)]
pub struct Config {
    /// The data directory; created if there is none.
    pub data_dir: PathBuf,
    /// Further folders for chunk files, as absolute paths; never created.
    pub chunk_dirs: Vec<PathBuf>,
    /// Bytes kept free on each disk: a chunk that would go below is refused.
    pub min_free: u64,
    /// Whether new chunk files are compressed.
    pub compresses: bool,
    /// Bytes of chunks held at most: one more is refused. Without it only the disk is a limit.
    pub capacity: Option<u64>,
    /// How long repair waits for a disk that cannot be read.
    pub repair_delay: Duration,
    /// `PROMISE_SECS`: promises to keep chunks last at least this long after a restart.
    pub promise: Duration,
    /// Whose directory it is.
    pub node: NodeId,
}

/// What opening a data directory found. Never printed: it holds a secret.
#[derive(Clone)]
pub struct StartupInfo {
    /// The database was created, or rebuilt after damage: it does not know what the node once promised.
    pub fresh: bool,
    /// The node's Ed25519 secret seed.
    pub identity: [u8; 32],
    /// Raised durably at each start, and kept outside the database too: no start reuses one.
    pub epoch: u64,
}

/// An open data directory: the parts that all others build on.
pub(crate) struct Directory {
    pub layout: Layout,
    pub database: Database,
    pub blobs: Arc<Blobs>,
    pub watch: Arc<DiskWatch>,
    pub space: Space,
    pub has_quotas: bool,
    /// The last process did not close the store, so there may be chunk files without a row.
    pub was_unclean: bool,
    pub opened: StartupInfo,
}

/// Takes a data directory over and starts the writer's thread.
pub(crate) fn directory(config: Config, meters: &Meters) -> Result<Directory, OpenError> {
    let layout = Layout { root: config.data_dir.clone() };
    let create = |path: &Path| create_folders(path).map_err(DiskError::when("create", path));
    create(&layout.root)?;
    shut(&layout.root)?;
    // Before the database: where what follows fails, that is closed before others may have the directory.
    let lock = lock(&layout)?;
    // Two nodes on one folder of chunks would delete each other's files.
    if let Ok(Some(marker)) = Marker::read(&layout)
        && (marker.node != config.node || !layout.database().exists() && layout.adopted().exists())
    {
        return Err(OpenError::ChunkDisk { path: layout.root, node: marker.node });
    }
    create(&layout.chunks())?;
    create(&layout.quarantine())?;
    for folder in [layout.root.clone(), layout.chunks()] {
        remove_temporary_files(&folder).map_err(DiskError::when("remove temporary files from", &folder))?;
    }
    ballast::make_way(&layout);
    system_calls::install();
    let file_system = FileSystem::of(&layout)?;
    let identity = identity(&layout, file_system)?;
    let noted = LockFileNote { epoch: noted_epoch(&lock), mark: restored::noted_mark(&lock) };
    if let Some(warning) = file_system.warning() {
        warn!("{warning}");
    }
    let suspect = layout.suspect().exists().then(|| "it was found damaged while in use".to_owned());
    let disks = Arc::new(DiskSet::new(layout.clone()));
    let blobs =
        Arc::new(Blobs::new(layout.clone(), disks.clone(), config.compresses, meters.sync_seconds.clone()));
    let watch = Arc::new(DiskWatch::new(layout.clone(), config.node, disks.clone(), config.repair_delay));
    let taken =
        take_over(&config, &layout, &blobs, &watch, noted, suspect).or_else(|error| {
            match damage(&error) {
                Some(damage) => take_over(&config, &layout, &blobs, &watch, noted, Some(damage)),
                None => Err(error),
            }
        })?;
    note_epoch(&lock, taken.epoch).map_err(DiskError::when("write", &layout.lock()))?;
    sync_folder(&layout.root).map_err(DiskError::when("sync", &layout.root))?;

    let readers = open_readers(&layout.database())?;
    let clock = taken.clock;
    let (checking, open) = std::sync::mpsc::channel();
    let has_quotas = quotas::any(&taken.connection)?;
    let capacity = Capacity::new(config.capacity, measure::held_bytes(&taken.connection)?);
    blobs.packs().recover(&taken.connection, taken.anew)?;
    let parts = Parts {
        layout: layout.clone(),
        meters: meters.clone(),
        capacity: capacity.clone(),
        packs: blobs.packs().clone(),
    };
    let writer = Writer::start(taken.connection, clock, lock, parts)
        .map_err(DiskError::when("start the writer of", &layout.root))?;
    let database = Database::new(layout.database(), clock, readers, writer, checking);
    check::afterwards(&database, layout.database(), open);
    let space =
        Space::new(database.clone(), layout.root.clone(), disks, file_system, config.min_free, capacity);
    let opened = StartupInfo { fresh: taken.fresh, identity, epoch: taken.epoch };
    Ok(Directory { layout, database, blobs, watch, space, has_quotas, was_unclean: taken.unclean, opened })
}

/// Keeps other users of the machine out of a directory that existed before the first start.
fn shut(root: &Path) -> Result<(), OpenError> {
    let found = fs::metadata(root).map_err(DiskError::when("look at", root))?;
    // The system's folders, such as a mounted volume, may be shared with this user by their mode.
    if ![0, rustix::process::geteuid().as_raw()].contains(&found.uid()) {
        return Err(OpenError::OtherUser { path: root.to_owned(), owner: found.uid() });
    }
    if found.permissions().mode() & 0o077 != 0
        && let Err(error) = fs::set_permissions(root, fs::Permissions::from_mode(0o700))
    {
        warn!(path = %root.display(), %error, "other users can read the data directory: make this user its owner and set mode 0700");
    }
    Ok(())
}

/// Takes the lock on a data directory; it is released when the file is closed.
fn lock(layout: &Layout) -> Result<File, OpenError> {
    let path = layout.lock();
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        // What a link names is not this directory's, and would be overwritten.
        .custom_flags(libc::O_NOFOLLOW)
        .open(&path)
        .map_err(DiskError::when("open", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(layout.root.clone())),
        Err(TryLockError::Error(error)) => Err(DiskError::when("lock", &path)(error).into()),
    }
}

/// The epoch noted in the lock file: it outlives a lost database. 0 if there is none.
fn noted_epoch(lock: &File) -> u64 {
    let mut text = String::new();
    match lock.take(restored::MARK_OFFSET).read_to_string(&mut text) {
        Ok(_) => text.strip_prefix("epoch ").and_then(|n| n.trim_end().parse().ok()).unwrap_or(0),
        Err(_) => 0,
    }
}

fn note_epoch(lock: &File, epoch: u64) -> io::Result<()> {
    let text = format!("epoch {epoch:<width$}\n", width = restored::MARK_OFFSET as usize - "epoch \n".len());
    // In place of the last one: a full disk has room for it.
    lock.write_all_at(text.as_bytes(), 0)?;
    lock.set_len(text.len() as u64)?;
    lock.sync_all()
}

/// Reads the node's secret key, or makes one.
fn identity(layout: &Layout, file_system: FileSystem) -> Result<[u8; 32], OpenError> {
    let path = layout.identity();
    let mut seed = [0; 32];
    let Some(found) = if_there(fs::metadata(&path)).map_err(DiskError::when("read", &path))? else {
        file_system.check(layout)?;
        getrandom::fill(&mut seed).map_err(|error| {
            DiskError::when("generate random bytes for", &path)(io::Error::other(error.to_string()))
        })?;
        let text = format!("{}\n", hex::encode(seed));
        replace_file(&path, 0o600, text.as_bytes()).map_err(DiskError::when("write", &path))?;
        return Ok(seed);
    };
    let mode = found.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        // Advising chmod is useless where it has no effect.
        file_system.check(layout)?;
        return Err(OpenError::IdentityMode { path, mode });
    }
    let text = typed::decode(&fs::read(&path).map_err(DiskError::when("read", &path))?);
    hex::decode_to_slice(typed::lines(&text).collect::<String>(), &mut seed)
        .map_err(|_| OpenError::Identity(path))?;
    Ok(seed)
}

/// A database in the hands of this process.
struct OpenDatabase {
    connection: Connection,
    clock: Clock,
    fresh: bool,
    /// The database was made by this start, whatever it took over.
    anew: bool,
    epoch: u64,
    /// The last process did not close the store: there may be chunk files without a row.
    unclean: bool,
}

/// Takes the database over, or a new one where this one is known to be damaged. `noted`: what the lock file says.
fn take_over(
    config: &Config,
    layout: &Layout,
    blobs: &Blobs,
    watch: &DiskWatch,
    noted: LockFileNote,
    damage: Option<String>,
) -> Result<OpenDatabase, OpenError> {
    let is_damaged = damage.is_some();
    let (mut connection, found) = database(layout, damage)?;
    let mut transaction = connection.transaction()?;
    let mut fresh = found != DatabaseCondition::Whole;
    if found == DatabaseCondition::Damaged {
        fresh = !rescue::take_over(layout, blobs, &mut transaction)?;
    }
    let node: Option<String> = meta(&transaction, "node")?;
    if let Some(theirs) = node
        && theirs != config.node.as_str()
    {
        return Err(OpenError::OtherNode { path: layout.root.clone(), theirs, ours: config.node });
    }
    let unclean = found == DatabaseCondition::Whole && meta::<i64>(&transaction, "clean")? != Some(1);
    let before: i64 = meta(&transaction, "running_millis")?.unwrap_or(0);
    let clock = Clock::start(Duration::from_millis(u64::try_from(before).unwrap_or(0)));
    let last: i64 = meta(&transaction, "epoch")?.unwrap_or(0);
    let epoch = noted.epoch.max(u64::try_from(last).unwrap_or(0)) + 1;
    let last_write = restored::last_write(&config.chunk_dirs);
    // Only now that the directory is known to be this node's may disks be marked with its name.
    watch.open(&config.chunk_dirs)?;
    if found != DatabaseCondition::Whole {
        rebuild(blobs, &transaction)?;
    }
    index_unknown_disks(&transaction, blobs)?;
    if found != DatabaseCondition::Whole {
        index_packs(&transaction, blobs)?;
    }
    // A disk that is away may bring chunks of the cluster that is on record.
    let awaits_chunks = !watch.report().absent.is_empty() && layout.cluster().exists();
    if fresh && !awaits_chunks {
        find_home(layout, &transaction).map_err(DiskError::when("write", &layout.cluster()))?;
    }
    let unnoted = if unclean { IDLE_TICK } else { Duration::ZERO };
    let is_older = restored::examine(&transaction, noted, unnoted, last_write)?;
    // An old copy lacks the rows of later chunks, even if it was closed cleanly.
    let unclean = unclean || is_older && found == DatabaseCondition::Whole;
    // A repaired database lacks writes too, but the other members bring those back.
    let is_intact = found == DatabaseCondition::Whole && !is_damaged;
    let has_later_stamp = record_later_stamps(&transaction, blobs)?;
    if has_later_stamp && is_intact {
        restored::note_restored(&transaction)?;
    }
    let unfinished = finish_deletions(&transaction, blobs)?;
    if unfinished > 0 {
        info!(chunks = unfinished, "finished interrupted deletions");
    }
    set_meta(&transaction, "node", config.node.as_str())?;
    set_meta(&transaction, "epoch", saturate(epoch))?;
    set_meta(&transaction, "clean", 0)?;
    transaction.commit()?;
    rescue::number(layout)?;
    if is_intact {
        merge_newer_copies(&mut connection, blobs)?;
    }
    Ok(OpenDatabase { connection, clock, fresh, anew: found != DatabaseCondition::Whole, epoch, unclean })
}

/// Inserts a row for each chunk file of the data directory into a new database.
fn rebuild(blobs: &Blobs, db: &Connection) -> Result<(), OpenError> {
    let mut found = 0;
    blobs.scan(DiskId::DATA_DIR, |id, size| {
        let Some(size) = size() else { return Ok(()) };
        found += u64::from(insert_found_file(db, &id, DiskId::DATA_DIR, size, true)?);
        Ok(())
    })?;
    if found > 0 {
        info!(chunks = found, "indexed the chunks found on disk");
    }
    Ok(())
}

/// In what state the last process left the database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DatabaseCondition {
    /// As one can go on with it.
    Whole,
    /// It is gone, or there never was one.
    Nothing,
    /// It was set aside.
    Damaged,
}

/// Opens the database, or a new one in place of one that is damaged or gone.
fn database(layout: &Layout, damage: Option<String>) -> Result<(Connection, DatabaseCondition), OpenError> {
    let path = layout.database();
    let begun = rescue::was_cut_short(layout)?;
    if path.exists() {
        if damage.is_none() {
            return Ok((existing(path)?, DatabaseCondition::Whole));
        }
        if let Some(mended) = mended(layout) {
            return Ok((mended, DatabaseCondition::Whole));
        }
    }
    // A log without its database would be replayed into the new one.
    rescue::set_aside(layout)?;
    if damage.is_some() {
        warn!(
            reason = damage,
            "the database is damaged: rebuilding it from its readable rows, the disk and peers"
        );
    }
    let mut connection = schema::open_writer(&path)?;
    schema::migrate(&mut connection)?;
    Ok((
        connection,
        if begun || damage.is_some() { DatabaseCondition::Damaged } else { DatabaseCondition::Nothing },
    ))
}

/// The damaged database without the few versions whose rows cannot be read, if that is all that is wrong with it. One bad
/// row on each node must not cost every database.
fn mended(layout: &Layout) -> Option<Connection> {
    let mut connection = existing(layout.database()).ok()?;
    let forgotten = catalog::forget_damaged(&mut connection).ok().filter(|forgotten| *forgotten > 0)?;
    // There is none where the damage was found at this start.
    if_there(fs::remove_file(layout.suspect())).and_then(|_| sync_folder(&layout.root)).ok()?;
    warn!(
        versions = forgotten,
        "removed damaged rows from the database: other members may still have these versions"
    );
    Some(connection)
}

/// Opens the database that is there, having checked what cannot wait until the node serves.
fn existing(path: PathBuf) -> Result<Connection, OpenError> {
    let mut connection = schema::open_writer(&path)?;
    let found = schema::version(&connection)?;
    if found > schema::NEWEST {
        return Err(OpenError::NewerSchema { path, found, known: schema::NEWEST });
    }
    if found == 0 {
        // The first migration was not committed, or the file was emptied: nothing is in it.
        return Err(DatabaseError::Damaged("it has no schema".into()).into());
    }
    check::at_the_start(&connection)?;
    if found < schema::NEWEST {
        info!(from = found, to = schema::NEWEST, "upgrading the database: the node serves when that is done");
    }
    match schema::migrate(&mut connection).map_err(DatabaseError::from) {
        Ok(()) => Ok(connection),
        Err(DatabaseError::Full) => {
            let chunks =
                connection.query_row("SELECT count(*) FROM chunks", [], |row| unsigned_at(row, 0))?;
            // No migration after schema 21 builds an index.
            let for_index = if found < 21 { chunks * UPGRADE_BYTES_PER_CHUNK } else { 0 };
            Err(OpenError::NoRoomToUpgrade { path, needed: UPGRADE_BASE_BYTES + for_index })
        }
        Err(error) => Err(error.into()),
    }
}

/// What is wrong with the database, if that is why it was not taken over.
fn damage(error: &OpenError) -> Option<String> {
    let OpenError::Database(error) = error else { return None };
    // A row of the wrong type or a missing table is damage too: the schema's number said otherwise.
    let is_other = matches!(error, DatabaseError::Full)
        || error.is_of(&[
            ErrorCode::CannotOpen,
            ErrorCode::PermissionDenied,
            ErrorCode::ReadOnly,
            ErrorCode::DatabaseBusy,
            ErrorCode::DatabaseLocked,
            ErrorCode::OutOfMemory,
            ErrorCode::SystemIoFailure,
        ]);
    (!is_other).then(|| error.to_string())
}
