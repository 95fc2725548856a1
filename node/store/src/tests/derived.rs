//! The store writes the same derived rows as the triggers of schema 21.
//!
//! A second database has those triggers. It repeats the writer's statements, except those that write derived rows.

use std::fs;
use std::time::Duration;

use fastrand::Rng;
use kepler_api::DiskId;
use kepler_catalog::history::{End, PastVersion};
use kepler_chunks::replicator::holding::Note;
use kepler_chunks::replicator::rules::GcGrace;
use kepler_testkit::samples::founder;
use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::version::Moved;
use rusqlite::types::Value;

use super::replica::ReplicaOutputs;
use super::*;
use crate::chunks::blobs::sealed::table::{SEALED, SealedPack};
use crate::database::migrations::MIGRATIONS;
use crate::database::trace::StatementLog;

/// Parts of the statements that have replaced triggers.
const DERIVED_WRITES: [&str; 13] = [
    "totals SET",
    "totals VALUES",
    "INTO changes",
    "INTO trash",
    "FROM trash",
    "INTO ended_dots SELECT",
    "ended_dots SET since = NULL",
    "INTO pending_chunks",
    "UPDATE pending_chunks SET was_counted",
    "INTO chunk_references VALUES",
    "INTO disks",
    "sealed_packs SET chunks = chunks - 1",
    "sealed_packs SET due_at = CASE",
];

/// Whether the version of a row of `ended_dots` exists.
const IS_HELD: &str =
    "dot IN (SELECT id FROM files UNION SELECT owner_node || '.' || generation || '.' || sequence FROM past)";

/// The sequence numbers in use.
const DOTS: u64 = 8;

struct Pair {
    dir: tempfile::TempDir,
    store: Store,
    log: StatementLog,
    oracle: Connection,
}

fn with_triggers() -> Connection {
    let db = Connection::open_in_memory().unwrap();
    // Migration 22 drops the triggers.
    MIGRATIONS[..21].iter().chain(&MIGRATIONS[22..]).for_each(|sql| db.execute_batch(sql).unwrap());
    db
}

fn derived_rows(db: &Connection) -> Vec<(String, Vec<Vec<Value>>)> {
    // The triggers also noted a version that only moved to `past`, which the next pass found unchanged.
    let ended = format!("* FROM ended_dots WHERE since NOT NULL OR NOT {IS_HELD}");
    let queries = [
        "* FROM totals, past_totals",
        "name, tombstone FROM changes",
        "* FROM trash",
        "* FROM pending_chunks",
        "* FROM chunk_references",
        "* FROM disks",
        "number, chunks, bytes, sign(due_at) FROM sealed_packs",
        &ended,
    ];
    let values = |row: &rusqlite::Row<'_>| Ok((0..).map_while(|column| row.get(column).ok()).collect());
    let rows = |query| columns::all(db, &format!("SELECT {query}"), [], values).unwrap();
    queries.into_iter().map(|query| (query.to_owned(), rows(query))).collect()
}

impl Pair {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let log = StatementLog::default();
        let (store, _) = log.follow(|| open_plain(dir.path()));
        Self { dir, store, log, oracle: with_triggers() }
    }

    async fn execute(&self, sql: &str) {
        let sql = sql.to_owned();
        self.store.database().execute(move |db| Ok(db.execute_batch(&sql)?)).await.unwrap();
    }

    async fn compare(&mut self, after: &str) {
        let log = self.log.clone();
        let read = self.store.database().execute(move |db| Ok((log.take(), derived_rows(db))));
        let (statements, ours) = read.await.unwrap();
        for statement in statements {
            let text = statement.text.trim_start();
            if text.contains("CREATE TABLE meta") {
                self.oracle = with_triggers();
                self.oracle.execute_batch("BEGIN").unwrap();
            }
            let changes_no_row =
                ["SELECT", "CREATE", "PRAGMA", "--"].iter().any(|start| text.starts_with(start));
            if !changes_no_row && !DERIVED_WRITES.iter().any(|part| text.contains(part)) {
                self.oracle.execute_batch(&statement.with_values).expect(text);
            }
        }
        for (ours, theirs) in ours.into_iter().zip(derived_rows(&self.oracle)) {
            assert_eq!(ours, theirs, "after {after}");
        }
        // As after a pass of the inventory, so that the next change shows.
        self.execute(&format!(
            "DELETE FROM pending_chunks WHERE chunk_id < 'bafkreid'; UPDATE pending_chunks SET changed = 0;
             UPDATE chunks SET counted = size; DELETE FROM ended_dots WHERE {IS_HELD}; UPDATE ended_dots SET since = 1"
        ))
        .await;
    }

    async fn restart(&mut self, meanwhile: impl FnOnce(&Path)) {
        self.store.close().await;
        meanwhile(&self.dir.path().join("data"));
        self.store = self.log.follow(|| open_plain(self.dir.path())).0;
    }

    /// Two sealed packs without files, of which one is on another disk.
    async fn add_packs(&self) {
        for disk in 0..2 {
            let number = (SEALED >> 23) + disk;
            let name = chunk("pack").id();
            self.execute(&format!(
                "INSERT INTO sealed_packs VALUES ({number}, {disk}, '{name}', 5, 0, 0, 0, 0, NULL)"
            ))
            .await;
        }
    }

    /// One transaction of random changes, which may be rolled back.
    async fn change_rows(&self, rng: &mut Rng) {
        let mut rng = rng.fork();
        let job = move |db: &Connection| {
            change_chunk_row(db, &mut rng)?;
            let mut memory = catalog::CatalogMemory::default();
            let mut storage = catalog::SqlStorage::new(db, &mut memory);
            for _ in 0..rng.u8(..6) {
                change_version(&mut storage, &mut rng).unwrap();
            }
            storage.flush().unwrap();
            if rng.u8(..6) == 0 { Err(DatabaseError::Full) } else { Ok(()) }
        };
        let result = self.store.database().execute(job).await;
        assert!(matches!(result, Ok(()) | Err(DatabaseError::Full)), "{result:?}");
    }

    /// One random request of the replicator.
    async fn serve(&self, rng: &mut Rng) {
        let store = &self.store;
        let chunk = any_chunk(rng);
        let id = chunk.id();
        let dot = any_dot(rng);
        let mut note = Note::default();
        match rng.u8(..14) {
            0..3 => store.chunks().put(chunk, &[dot]).await.unwrap(),
            3 => drop(store.chunks().adopt(id, &[dot]).await),
            4 => drop(store.release().delete(id, |_, _| Ok(())).await.unwrap()),
            5 => store.references().mark_recovered(id).await.unwrap(),
            6 => assert!(store.references().trust(store.references().doubts()).await.unwrap()),
            7 => store.references().doubt_if_other(DatabaseId([rng.u8(..); 16])).await.unwrap(),
            8 => store.references().forget_ended(vec![id]).await.unwrap(),
            9 => note.surplus.push((id, Vec::new())),
            10 => note.unreferenced.push(id),
            11 => note.referenced.push(id),
            12 => note.wanted.push(id),
            _ => {
                let grace = GcGrace::new(Duration::ZERO);
                chunks::sums::ended::prune(store.database(), i64::MAX, grace).await.unwrap();
            }
        }
        store.holdings().note(note).await.unwrap();
    }
}

fn any_dot(rng: &mut Rng) -> Dot {
    dot(rng.u64(1..=DOTS))
}

fn any_chunk(rng: &mut Rng) -> Chunk {
    chunk(&"x".repeat(rng.usize(1..6)))
}

fn any_survivor(rng: &mut Rng) -> Survivor {
    let name = rng.choice(["a", "bb", "ccc", "folder/"]).unwrap();
    let mut survivor = survivor(name, any_dot(rng).sequence, 1, rng.u8(..3) > 0);
    survivor.version.created_at = UnixMillis(rng.u64(..3));
    if rng.u8(..8) == 0 {
        survivor.version.name = Name::system("own").unwrap();
    }
    survivor
}

fn retire(storage: &mut dyn Storage, version: Version, rng: &mut Rng) -> storage::Result<()> {
    let mut successor = survivor("a", 99, 2, false).version;
    if rng.bool() {
        successor.moved =
            Some(Moved { name: "new".parse().unwrap(), dot: dot(98), tickets: [].into() }.into());
    }
    storage.put_past(&PastVersion { ends: vec![End::of(&version, &successor)], version })
}

fn change_version(storage: &mut dyn Storage, rng: &mut Rng) -> storage::Result<()> {
    let dot = any_dot(rng);
    match (rng.u8(..9), storage.survivor(&dot)?) {
        (0..3, _) => storage.put_survivor(&any_survivor(rng)),
        (3 | 4, _) => storage.remove_survivor(&dot),
        (5..8, _) => storage.remove_past(&dot),
        (_, None) => retire(storage, any_survivor(rng).version, rng),
        (_, Some(old)) => {
            storage.remove_survivor(&dot)?;
            retire(storage, old.version, rng)
        }
    }
}

/// What the upkeep of disks and packs does to a row.
fn change_chunk_row(db: &Connection, rng: &mut Rng) -> Result<(), DatabaseError> {
    let small = any_chunk(rng).id();
    let in_file = chunk(&rng.u8(..2).to_string()).id();
    let either = if rng.bool() { small } else { in_file };
    match rng.u8(..8) {
        0 | 1 => drop(chunks::insert_row(db, &in_file, 9, None, rng.bool(), &[any_dot(rng)])?),
        2 => drop(chunks::set_disk(db, &in_file, DiskId(rng.u32(..3)))?),
        3 => chunks::forget_lost(db, &either)?,
        4 => chunks::mark_unreadable(db, &either)?,
        5 => {
            let sql = "UPDATE chunks SET gone = 1 WHERE id = ?1 AND gone = 0";
            if db.execute(sql, [in_file.to_string()])? > 0 {
                chunks::derived::make_pending(db, &in_file.to_string())?;
            }
        }
        _ => {
            if let Some(pack) = SealedPack::at(db, SEALED + (rng.i64(0..2) << 23))? {
                chunks::blobs::rows::set_place(db, &small.to_string(), pack.place(rng.u64(..2)), "")?;
                pack.count(db)?;
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn after_random_changes_and_rollbacks() {
    let mut pair = Pair::new();
    let mut rng = Rng::with_seed(1);
    deleting::end(&pair.store, DOTS).await;
    pair.add_packs().await;
    for step in 0..300 {
        pair.change_rows(&mut rng).await;
        pair.compare(&format!("the changes of step {step}")).await;
        pair.serve(&mut rng).await;
        pair.compare(&format!("the request of step {step}")).await;
    }
}

#[tokio::test]
async fn after_each_kind_of_recovery() {
    let mut pair = Pair::new();
    let mut rng = Rng::with_seed(2);
    deleting::end(&pair.store, 20).await;
    for _ in 0..20 {
        pair.change_rows(&mut rng).await;
    }
    pair.store.chunks().put(chunk(&"in a pack".repeat(3_000)), &[dot(11), dot(12)]).await.unwrap();
    pair.store.chunks().put(large("in a file"), &[dot(13)]).await.unwrap();
    keep(&pair.store, vec![survivor("damaged", 11, 1, true), survivor("intact", 13, 1, true)]).await;
    for (name, sequence) in [("deleted", 12), ("damaged", 14)] {
        let past = PastVersion { version: survivor(name, sequence, 1, true).version, ends: Vec::new() };
        write(&pair.store, move |storage| storage.put_past(&past)).await;
    }
    pair.execute("DELETE FROM ended_dots").await;
    pair.compare("the start").await;

    pair.restart(|data| fs::remove_dir_all(data.join("packs")).unwrap()).await;
    pair.compare("the loss of a pack").await;

    let suspect = |data: &Path| fs::write(data.join("kepler.db.suspect"), "").unwrap();
    pair.execute("UPDATE files SET record = x'41' WHERE sequence = 11; UPDATE past SET record = x'41' WHERE sequence = 12").await;
    pair.restart(suspect).await;
    pair.compare("forgetting damaged rows").await;

    let sql = "SELECT rootpage FROM sqlite_schema WHERE name = 'promises'";
    let page =
        pair.store.database().query(move |db| Ok(db.query_row(sql, [], |row| columns::unsigned_at(row, 0))?));
    let offset = (page.await.unwrap() - 1) * 4096;
    pair.restart(|data| {
        let file = fs::OpenOptions::new().write(true).open(data.join("kepler.db")).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, &[0xa5; 4096], offset).unwrap();
        suspect(data);
    })
    .await;
    // The triggers also put the rescued names into the new feed, before any cursor.
    pair.execute("DELETE FROM changes WHERE number > 1").await;
    pair.compare("a rescue").await;
    assert!(pair.dir.path().join("data/kepler.db.damaged-1").exists());
    assert!(pair.store.space().usage().await.unwrap().files > 0);

    pair.restart(|data| fs::remove_file(data.join("kepler.db")).unwrap()).await;
    pair.compare("the loss of the database").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_writes_of_the_replica_were_repeated() {
    let mut pair = Pair::new();
    let mut said = ReplicaOutputs::by(&pair.store, founder()).await;
    let publish = said.begin(&pair.store, &["a".into(), "b".into(), "c".into()]).await;
    let [a, b, c] = publish.try_into().unwrap();
    let store = pair.store.clone();
    let database = store.database();
    let set = |key: &'static str| database.execute(move |db| Ok(columns::set_meta(db, key, 1)?));

    // The first job holds the writer until all the others wait, so that they share its transaction.
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (_, before, _, _, failed, after, ()) = futures::join!(
        database.execute(move |_| Ok(released.recv().is_ok())),
        set("before"),
        database.tell_replica(a),
        database.tell_replica(b),
        database.execute_without_savepoint(|db| {
            chunks::insert_row(db, &chunk("half").id(), 4, None, false, &[])?;
            Err::<(), _>(DatabaseError::Full)
        }),
        set("after"),
        async { drop(release) },
    );
    assert!(failed.is_err() && after.is_ok());
    for (key, result) in [("before", before), ("after", after)] {
        let stored = database.query(move |db| columns::meta::<i64>(db, key)).await.unwrap();
        assert_eq!(stored.is_some(), result.is_ok(), "{key}");
    }
    pair.compare("a failed job").await;

    store.plant_full(1);
    database.tell_replica(c).await.unwrap();
    for name in ["a", "b", "c"] {
        assert_eq!(said.written().await.unwrap().0, name);
    }
    pair.compare("a full disk").await;
    let usage = store.space().usage().await.unwrap();
    assert_eq!((usage.files, usage.chunks), (3, 0));
}
