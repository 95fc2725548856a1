//! Tests of the store through its public face.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod adopting;
mod capacity;
mod compression;
mod copies;
mod damaged;
mod deleting;
mod derived;
mod disks;
mod full;
mod listing;
mod merging;
mod offline;
mod opening;
mod owed;
mod packed;
mod packs;
mod parts;
mod promising;
mod queueing;
mod quotas;
mod races;
mod replica;
mod restored;
mod rows;
mod sealed;
mod shards;
mod spare;
mod statements;
mod sums;
mod unreadable;
mod unwritable;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kepler_catalog::storage::{self, Storage, Survivor};
use kepler_chunks::replicator::rules::PROMISE;
use kepler_chunks::replicator::sums::PassScope;
use kepler_members::swim::{Record, SigningKey, Statement};
use kepler_types::chunk::{Chunk, ChunkId, Codec, SMALL_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Context, Dot, Origin, Version};
use kepler_types::view::{Metadata, State};
use rusqlite::Connection;

use crate::chunks::references;
use crate::database::{columns, schema};
use crate::layout::Layout;
use crate::*;

impl Store {
    fn root(&self) -> &Path {
        &self.chunks().blobs().layout().root
    }

    /// The dots that refer to a chunk, by token.
    async fn dots_of(&self, id: ChunkId) -> Result<Vec<Dot>, DatabaseError> {
        let judged = self.database().query(move |db| references::Judge::new(db).references(&id)).await?;
        Ok(judged.into_keys().collect())
    }
}

fn config(dir: &Path) -> Config {
    Config {
        data_dir: dir.join("data"),
        chunk_dirs: Vec::new(),
        min_free: 0,
        compresses: true,
        promise: PROMISE,
        repair_delay: std::time::Duration::from_secs(30),
        capacity: None,
        node: "node-a".parse().unwrap(),
    }
}

fn open(dir: &Path) -> (Store, StartupInfo) {
    Store::open(config(dir)).unwrap()
}

/// For tests whose chunks must take as much room as they have bytes.
fn open_plain(dir: &Path) -> (Store, StartupInfo) {
    Store::open(Config { compresses: false, ..config(dir) }).unwrap()
}

fn dot(sequence: u64) -> Dot {
    Dot { origin: Origin { node: "node-a".parse().unwrap(), generation: 7 }, sequence }
}

fn chunk(text: &str) -> Chunk {
    Chunk::new(Codec::Raw, Bytes::copy_from_slice(text.as_bytes()))
}

/// A chunk that has a file of its own.
fn large(text: &str) -> Chunk {
    chunk(&text.repeat(SMALL_BYTES / text.len() + 1))
}

fn file_of(dir: &Path, chunk: &Chunk) -> PathBuf {
    dir.join("data").join(Layout::relative(&chunk.id()))
}

fn survivor(name: &str, sequence: u64, count: u64, live: bool) -> Survivor {
    let content = live.then(|| Content {
        root: chunk(name).id(),
        size: name.len() as u64,
        chunks: 1,
        content_type: None,
        attributes: Default::default(),
    });
    let version = Version {
        name: name.parse().unwrap(),
        dot: dot(sequence),
        context: Context::default(),
        count,
        content,
        created_at: UnixMillis(1),
        moved: None,
        by: None,
        history: None,
        first: None,
    };
    Survivor { version, published: true }
}

/// Writes as a step of the catalog would.
async fn write(store: &Store, step: impl FnOnce(&mut dyn Storage) -> storage::Result<()> + Send + 'static) {
    let job = move |db: &Connection| {
        let mut memory = catalog::CatalogMemory::default();
        let mut storage = catalog::SqlStorage::new(db, &mut memory);
        step(&mut storage).and_then(|()| storage.flush()).map_err(|error| storage.cause(error))
    };
    store.database().execute(job).await.unwrap();
}

/// Keeps versions as the catalog would.
async fn keep(store: &Store, survivors: Vec<Survivor>) {
    write(store, move |storage| survivors.iter().try_for_each(|survivor| storage.put_survivor(survivor)))
        .await;
}

/// Removes the versions whose rows meet an SQL condition, as the catalog would.
async fn remove_where(store: &Store, condition: &str) {
    let sql = format!("SELECT owner_node, generation, sequence FROM files WHERE {condition}");
    let dots = store.database().query(move |db| columns::all(db, &sql, [], |row| columns::dot_at(row, 0)));
    let dots = dots.await.unwrap();
    write(store, move |storage| dots.iter().try_for_each(|dot| storage.remove_survivor(dot))).await;
}

#[tokio::test]
async fn a_stored_chunk_is_read_back_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (store, first) = open(dir.path());
    let (small, empty) = (chunk("kepler"), chunk(""));
    store.chunks().put(small.clone(), &[dot(1)]).await.unwrap();
    store.chunks().put(small.clone(), &[dot(2)]).await.unwrap();
    store.chunks().put(empty.clone(), &[]).await.unwrap();
    assert!(first.fresh);
    assert_eq!(store.space().usage().await.unwrap().chunks, 2);
    store.close().await;
    let (store, second) = open(dir.path());
    assert!(!second.fresh && second.epoch > first.epoch && second.identity == first.identity);
    assert_eq!(store.chunks().read(small.id()).await.unwrap(), small);
    assert_eq!(store.chunks().read(empty.id()).await.unwrap(), empty);
    assert_eq!(store.dots_of(small.id()).await.unwrap(), [dot(1), dot(2)]);
    let held = store.chunks().held(vec![chunk("other").id(), small.id()]).await.unwrap();
    assert!(held[0].is_none() && held[1].is_some_and(|held| held.size == 6 && held.verified_at.is_some()));
    let usage = store.space().usage().await.unwrap();
    assert_eq!((usage.chunks, usage.bytes), (2, 6));
    assert!(matches!(store.chunks().read(chunk("other").id()).await, Err(ReadError::Missing(_))));
}

#[tokio::test]
async fn an_incoming_chunk_is_kept_only_if_it_is_what_was_announced() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let bytes: Vec<u8> = (0..3_000_000_u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect();
    let whole = Chunk::new(Codec::Raw, bytes.into());
    let size = whole.bytes().len() as u64;
    for piece in [1_000, 70_000, 1 << 20] {
        let mut incoming = store.chunks().receive(whole.id(), size).await.unwrap();
        for at in (0..whole.bytes().len()).step_by(piece) {
            let end = (at + piece).min(whole.bytes().len());
            incoming.write(whole.bytes().slice(at..end)).await.unwrap();
        }
        incoming.finish(&[dot(1)]).await.unwrap();
        assert_eq!(store.chunks().read(whole.id()).await.unwrap(), whole);
    }

    let wrong = chunk("wrong");
    let mut incoming = store.chunks().receive(wrong.id(), 5).await.unwrap();
    incoming.write(Bytes::from_static(b"right")).await.unwrap();
    assert!(matches!(incoming.finish(&[]).await, Err(WriteError::Corrupt(_))));
    let mut short = store.chunks().receive(wrong.id(), 5).await.unwrap();
    short.write(Bytes::from_static(b"wron")).await.unwrap();
    assert!(matches!(short.finish(&[]).await, Err(WriteError::Size { .. })));
    let mut long = store.chunks().receive(wrong.id(), 5).await.unwrap();
    assert!(matches!(long.write(Bytes::from_static(b"wrong!")).await, Err(WriteError::Size { .. })));
    drop(long);
    drop(store.chunks().receive(wrong.id(), 5).await.unwrap());
    assert!(matches!(store.chunks().receive(wrong.id(), u64::MAX).await, Err(WriteError::Size { .. })));
    assert!(matches!(store.chunks().read(wrong.id()).await, Err(ReadError::Missing(_))));
    assert_eq!(temporary_files(dir.path()), 0);
}

#[tokio::test]
async fn an_incoming_chunk_is_kept_only_if_it_has_the_senders_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    // Without a file, written at the end, and written while it arrives.
    for size in [1_000, 200_000, 1_500_000] {
        let chunk = Chunk::with_checksum(Codec::Raw, vec![7; size].into());
        let receive = async |bytes: &[u8], checksum: u64| {
            let mut incoming = store.chunks().receive(chunk.id(), size as u64).await.unwrap();
            incoming.expect_checksum(checksum);
            for piece in bytes.chunks(256 << 10) {
                incoming.write(Bytes::copy_from_slice(piece)).await.unwrap();
            }
            incoming.finish(&[dot(1)]).await
        };
        let (mut flipped, checksum) = (chunk.bytes().to_vec(), chunk.checksum().unwrap());
        flipped[size / 2] ^= 1;
        assert!(matches!(receive(&flipped, checksum).await, Err(WriteError::Corrupt(_))), "{size}");
        assert!(matches!(receive(chunk.bytes(), !checksum).await, Err(WriteError::Corrupt(_))), "{size}");
        assert!(matches!(store.chunks().read(chunk.id()).await, Err(ReadError::Missing(_))));
        receive(chunk.bytes(), checksum).await.unwrap();
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), chunk);
    }
    assert_eq!(temporary_files(dir.path()), 0);
}

fn temporary_files(dir: &Path) -> usize {
    let entries = std::fs::read_dir(dir.join("data/chunks")).unwrap();
    entries.filter(|entry| entry.as_ref().unwrap().path().extension().is_some()).count()
}

#[tokio::test]
async fn a_hit_is_hashed_again_before_it_counts() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = large("kepler");
    assert!(!store.chunks().adopt(kept.id(), &[dot(1)]).await.unwrap());
    store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
    assert!(store.chunks().adopt(kept.id(), &[dot(2)]).await.unwrap());
    assert_eq!(store.dots_of(kept.id()).await.unwrap(), [dot(1), dot(2)]);
    for rotten in ["keplEr", "kepler and more", "kep", ""] {
        std::fs::write(file_of(dir.path(), &kept), rotten).unwrap();
        assert!(
            matches!(store.chunks().adopt(kept.id(), &[dot(3)]).await, Err(ReadError::Corrupt(_))),
            "{rotten:?}"
        );
        assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Corrupt(_))));
    }
    // Bytes in hand heal what is rotten.
    store.chunks().put(kept.clone(), &[]).await.unwrap();
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    assert_eq!(store.dots_of(kept.id()).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_rotten_chunk_is_set_aside_and_keeps_its_references() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = large("kepler");
    store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
    assert_eq!(
        store.scrubber().quarantine(kept.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::Intact
    );
    for _ in 0..2 {
        std::fs::write(file_of(dir.path(), &kept), "keplEr").unwrap();
        assert_eq!(
            store.scrubber().quarantine(kept.id(), Unreadable::Stays).await.unwrap(),
            RecheckOutcome::SetAside
        );
        assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Missing(_))));
        assert_eq!(store.space().usage().await.unwrap().chunks, 0);
        store.chunks().put(kept.clone(), &[]).await.unwrap();
    }
    assert_eq!(std::fs::read_dir(dir.path().join("data/quarantine")).unwrap().count(), 2);
    assert_eq!(store.dots_of(kept.id()).await.unwrap(), [dot(1)]);
    // A file that somebody removed is no chunk either.
    std::fs::remove_file(file_of(dir.path(), &kept)).unwrap();
    assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Missing(_))));
}

#[tokio::test]
async fn a_write_that_would_go_below_the_reserve_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(Config { min_free: u64::MAX / 2, ..config(dir.path()) }).unwrap();
    let refused = store.chunks().put(chunk("kepler"), &[]).await;
    assert!(
        matches!(refused, Err(WriteError::Full(SpaceShortage::Disk { reserve, .. })) if reserve == u64::MAX / 2)
    );
    assert!(matches!(
        store.chunks().receive(chunk("large").id(), 1 << 20).await,
        Err(WriteError::Full(SpaceShortage::Disk { .. }))
    ));
    let mut small = store.chunks().receive(chunk("kepler").id(), 6).await.unwrap();
    small.write(Bytes::from_static(b"kepler")).await.unwrap();
    assert!(matches!(small.finish(&[]).await, Err(WriteError::Full(SpaceShortage::Disk { .. }))));
}

#[tokio::test]
async fn the_empty_chunk_of_records_is_stored_on_a_full_disk() {
    for (min_free, capacity) in [(u64::MAX / 2, None), (0, Some(0))] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(Config { min_free, capacity, ..config(dir.path()) }).unwrap();
        assert!(store.chunks().put(chunk("k"), &[dot(1)]).await.is_err());
        store.chunks().put(chunk(""), &[dot(2)]).await.unwrap();
        assert_eq!(store.chunks().read(chunk("").id()).await.unwrap(), chunk(""));
    }
}

#[tokio::test]
async fn a_failing_disk_is_an_error_and_nothing_is_vouched_for() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = large("kepler");
    // A file where the folder should be fails for every user, root too.
    let outer = file_of(dir.path(), &kept).parent().unwrap().parent().unwrap().to_owned();
    std::fs::write(&outer, "").unwrap();
    assert!(matches!(store.chunks().put(kept.clone(), &[]).await, Err(WriteError::Io { .. })));
    assert_eq!(store.chunks().held(vec![kept.id()]).await.unwrap(), [None]);
    assert_eq!(temporary_files(dir.path()), 0);
    std::fs::remove_file(&outer).unwrap();
    store.chunks().put(kept.clone(), &[]).await.unwrap();
}

#[tokio::test]
async fn a_lost_or_damaged_database_is_set_aside_and_chunks_are_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let kept: Vec<Chunk> = (0..20).map(|n| large(&format!("chunk {n}"))).collect();
    let (store, first) = open(dir.path());
    for chunk in &kept {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    store.close().await;
    let path = dir.path().join("data/kepler.db");
    let good = std::fs::read(&path).unwrap();
    let mut torn = good.clone();
    torn[4096..].iter_mut().for_each(|byte| *byte = !*byte);
    let damages: [Option<&[u8]>; 5] =
        [None, Some(b"no database"), Some(b""), Some(&good[..5_000]), Some(&torn)];
    let mut epoch = first.epoch;
    for (number, damage) in damages.into_iter().enumerate() {
        match damage {
            Some(bytes) => std::fs::write(&path, bytes).unwrap(),
            None => std::fs::remove_file(&path).unwrap(),
        }
        std::fs::write(dir.path().join("data/chunks/7.tmp"), "half").unwrap();
        let (store, opened) = open(dir.path());
        assert!(opened.fresh, "damage {number}");
        assert!(opened.epoch > epoch, "damage {number}");
        epoch = opened.epoch;
        assert_eq!(temporary_files(dir.path()), 0);
        assert_eq!(store.space().usage().await.unwrap().chunks, 20, "damage {number}");
        for chunk in &kept {
            assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
        }
        store.close().await;
        let (store, opened) = open(dir.path());
        assert!(!opened.fresh);
        store.close().await;
    }
    let aside = std::fs::read_dir(dir.path().join("data")).unwrap();
    let names = aside.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let numbers = names.filter_map(|name| name.strip_prefix("kepler.db.damaged-")?.parse::<u32>().ok());
    let mut numbers: Vec<u32> = numbers.collect();
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 2, 3, 4], "what was damaged is kept as evidence");
}

#[tokio::test]
async fn files_that_a_crash_left_without_a_row_get_one() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let (kept, rotten) = (large("kepler"), large("rotten"));
    store.chunks().put(kept.clone(), &[]).await.unwrap();
    store.chunks().put(rotten.clone(), &[]).await.unwrap();
    store.database().execute(|db| Ok(db.execute("DELETE FROM chunks", [])?)).await.unwrap();
    std::fs::write(file_of(dir.path(), &rotten), "rotted").unwrap();
    let handle = store.clone();
    tokio::task::spawn_blocking(move || handle.scrubber().adopt_strays()).await.unwrap().unwrap();
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    assert_eq!(store.chunks().held(vec![rotten.id()]).await.unwrap(), [None]);
}

#[tokio::test]
async fn one_failing_job_takes_no_other_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let insert = |key: &'static str| {
        store.database().execute(move |db| columns::set_meta(db, key, 1).map_err(DatabaseError::from))
    };
    let failing = store.database().execute(|db| -> Result<(), DatabaseError> {
        columns::set_meta(db, "half", 1)?;
        db.execute("INSERT INTO no_such_table VALUES (1)", [])?;
        Ok(())
    });
    let (before, failed, after) = tokio::join!(insert("before"), failing, insert("after"));
    assert!(before.is_ok() && after.is_ok());
    assert!(matches!(failed, Err(DatabaseError::Sql(_))));
    let kept = |key: &'static str| store.database().query(move |db| columns::meta::<i64>(db, key));
    assert_eq!(kept("before").await.unwrap(), Some(1));
    assert_eq!(kept("half").await.unwrap(), None);
    assert_eq!(kept("after").await.unwrap(), Some(1));
    assert!(store.database().failure().is_none());
}

/// One damaged byte in a version's row. The database stays, and nothing else in it is lost.
#[tokio::test]
async fn a_version_whose_row_is_damaged_counts_as_lost_and_costs_no_database() {
    for (column, kind) in [("record", "BLOB"), ("name", "TEXT"), ("generation", "TEXT")] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open(dir.path());
        keep(&store, (1..=9).map(|number| survivor(&format!("file-{number}"), number, 1, true)).collect())
            .await;
        let damaged = format!("CAST(x'41' || substr(CAST({column} AS BLOB), 2) AS {kind})");
        let sql = format!("UPDATE files SET {column} = {damaged} WHERE sequence = 5");
        store.database().execute(move |db| Ok(db.execute(&sql, [])?)).await.unwrap();
        let noticed = store
            .database()
            .execute(|db| {
                let mut memory = catalog::CatalogMemory::default();
                let storage = catalog::SqlStorage::new(db, &mut memory);
                storage.survivor(&dot(5)).map_err(|error| storage.cause(error))?;
                Err::<(), _>(columns::damaged("a record"))
            })
            .await;
        assert!(noticed.is_err());
        store.close().await;
        let (store, opened) = open(dir.path());
        assert!(!opened.fresh, "{column}");
        let left = store.catalog().versions_after(None, 100).await.unwrap();
        let left: Vec<u64> = left.iter().map(|survivor| survivor.version.dot.sequence).collect();
        assert_eq!(left, [1, 2, 3, 4, 6, 7, 8, 9], "{column}");
        assert_eq!(
            store.catalog().list(String::new(), None, None, 100).await.unwrap().files.len(),
            8,
            "{column}"
        );
        store.close().await;
        assert!(!open(dir.path()).1.fresh, "{column}: it is mended once");
    }
}

/// So much damage says that the rest cannot be relied on either.
#[tokio::test]
async fn a_database_with_hundreds_of_damaged_versions_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    for (damaged, fresh) in [(100, false), (101, true)] {
        let (store, _) = open(dir.path());
        keep(&store, (1..=200).map(|number| survivor(&format!("{number}"), number, 1, true)).collect()).await;
        let sql = "UPDATE files SET record = x'41' WHERE sequence <= ?1";
        store.database().execute(move |db| Ok(db.execute(sql, [damaged])?)).await.unwrap();
        assert!(store.database().execute(|_| Err::<(), _>(columns::damaged("a record"))).await.is_err());
        store.close().await;
        let (store, opened) = open(dir.path());
        assert_eq!(opened.fresh, fresh, "{damaged}");
        store.close().await;
    }
}

#[tokio::test]
async fn damage_found_in_use_leads_to_a_rebuild_at_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.chunks().put(chunk("kepler"), &[]).await.unwrap();
    let damaged = store.database().execute(|_| Err::<(), _>(columns::damaged("a record"))).await;
    assert!(matches!(damaged, Err(DatabaseError::Stopped(_))));
    store.close().await;
    let (store, opened) = open(dir.path());
    assert!(opened.fresh);
    assert_eq!(store.space().usage().await.unwrap().chunks, 1);
    store.close().await;
    assert!(!open(dir.path()).1.fresh);
}

#[tokio::test]
async fn a_panic_on_the_writers_thread_is_told_to_all() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let panicked = store.database().execute(|_| -> Result<(), DatabaseError> { panic!("planted") }).await;
    assert!(matches!(panicked, Err(DatabaseError::Stopped(_))));
    assert!(matches!(store.cluster().save_peers(vec![]).await, Err(DatabaseError::Stopped(_))));
}

#[tokio::test]
async fn peers_are_remembered() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let key = SigningKey::from_bytes(&[5; 32]);
    let peer = |id: &str| {
        let metadata = Metadata {
            key: key.verifying_key().to_bytes(),
            addr: "::1".parse().unwrap(),
            gossip_port: 4000,
            transfer_port: 5000,
            http_port: 3000,
            zone: None,
            clock_unset: None,
            capacity: 1 << 30,
            version: String::new(),
            level: kepler_types::level::CURRENT,
            host: None,
            relays: Vec::new(),
            local: None,
        };
        let statement = Statement {
            id: id.parse().unwrap(),
            incarnation: 1,
            state: State::Alive,
            metadata,
            stopped_at: None,
            name_offer: None,
            fitness: Default::default(),
        };
        Record::sign(&key, statement)
    };
    let [b, c, d] = ["b", "c", "d"].map(peer);
    store.cluster().save_peers(vec![(State::Alive, b.clone()), (State::Alive, c)]).await.unwrap();
    store.cluster().save_peers(vec![(State::Dead, d.clone()), (State::Alive, b.clone())]).await.unwrap();
    store.close().await;
    let (store, _) = open(dir.path());
    assert_eq!(store.cluster().load_peers().await.unwrap(), [b.clone(), d]);
    let for_people = store.database().query(|db| {
        let sql = "SELECT id || ' ' || addr || ' ' || gossip_port || ' ' || transfer_port || ' ' || status
             || ' ' || (last_seen NOTNULL) FROM peers ORDER BY id";
        columns::all(db, sql, [], |row| Ok(row.get::<_, String>(0)?))
    });
    assert_eq!(for_people.await.unwrap(), ["b ::1 4000 5000 alive 1", "d ::1 4000 5000 dead 0"]);
    store
        .database()
        .execute(|db| Ok(db.execute("UPDATE peers SET record = x'00' WHERE id = 'd'", [])?))
        .await
        .unwrap();
    assert_eq!(store.cluster().load_peers().await.unwrap(), [b], "what cannot be read is left out");
}
