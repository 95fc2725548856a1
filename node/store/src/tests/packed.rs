//! Chunks whose bytes are in the database.

use std::os::unix::fs::FileExt as _;

use super::*;
use crate::chunks::blobs::{BlobLocation, path_of, stored};

/// Overwrites the packed bytes of a chunk, or the first of them in a pack, as a disk that lies would.
pub(super) async fn rot(store: &Store, chunk: &Chunk, bytes: &'static [u8]) {
    let id = chunk.id();
    if let Some(BlobLocation::Pack(place, _)) =
        store.database().query(move |db| stored(db, &id)).await.unwrap()
    {
        let pack = store.root().join(path_of(&id, Some(place)));
        let file = std::fs::OpenOptions::new().write(true).open(pack).unwrap();
        return file.write_all_at(bytes, place.unsigned_abs() % (1 << 30)).unwrap();
    }
    let id = id.to_string();
    let changed = store
        .database()
        .execute(move |db| {
            let sql = "UPDATE packed_chunks SET bytes = ?2 WHERE number = (SELECT packed FROM chunks WHERE id = ?1)";
            Ok(db.execute(sql, rusqlite::params![id, bytes])?)
        })
        .await;
    assert_eq!(changed.unwrap(), 1);
}

async fn count(store: &Store, sql: &'static str) -> i64 {
    store.database().query(move |db| Ok(db.query_row(sql, [], |row| row.get(0))?)).await.unwrap()
}

#[tokio::test]
async fn small_chunks_make_no_files_and_large_ones_do() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let edge = chunk(&"e".repeat(SMALL_BYTES));
    let (small, above) = (chunk("kepler"), chunk(&"e".repeat(SMALL_BYTES + 1)));
    for chunk in [&small, &edge, &above] {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
    }
    assert!(!file_of(dir.path(), &small).exists() && !file_of(dir.path(), &edge).exists());
    assert!(file_of(dir.path(), &above).exists());
    assert_eq!(count(&store, "SELECT count(*) FROM packed_chunks").await, 1);
    assert_eq!(count(&store, "SELECT count(*) FROM chunks WHERE path LIKE 'packs/%'").await, 1);
}

#[tokio::test]
async fn a_packed_chunk_that_rots_is_noticed_set_aside_and_healed() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = chunk("kepler");
    store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
    assert!(store.chunks().adopt(kept.id(), &[dot(2)]).await.unwrap());
    for rotten in [&b"keplEr"[..], b"kepler and more", b""] {
        rot(&store, &kept, rotten).await;
        assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Corrupt(_))));
        assert!(matches!(store.chunks().adopt(kept.id(), &[dot(3)]).await, Err(ReadError::Corrupt(_))));
        assert_eq!(
            store.scrubber().quarantine(kept.id(), Unreadable::Stays).await.unwrap(),
            RecheckOutcome::SetAside
        );
        assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Missing(_))));
        assert_eq!(store.space().usage().await.unwrap().chunks, 0);
        assert_eq!(count(&store, "SELECT count(*) FROM packed_chunks").await, 0);
        store.chunks().put(kept.clone(), &[]).await.unwrap();
        assert_eq!(
            store.scrubber().quarantine(kept.id(), Unreadable::Stays).await.unwrap(),
            RecheckOutcome::Intact
        );
    }
    // Bytes in hand heal what is rotten.
    rot(&store, &kept, b"keplEr").await;
    store.chunks().put(kept.clone(), &[]).await.unwrap();
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    assert_eq!(store.dots_of(kept.id()).await.unwrap(), [dot(1), dot(2)]);
    let evidence = std::fs::read_dir(dir.path().join("data/quarantine")).unwrap();
    let mut evidence: Vec<Vec<u8>> = evidence.map(|e| std::fs::read(e.unwrap().path()).unwrap()).collect();
    evidence.sort();
    assert_eq!(evidence, [&b""[..], b"keplEr", b"kepler and more"]);
}

#[tokio::test]
async fn what_a_damaged_database_still_gives_is_taken_over_and_verified() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let (kept, rotten) = (chunk("kepler"), chunk("rotten"));
    store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
    store.chunks().put(rotten.clone(), &[dot(1)]).await.unwrap();
    rot(&store, &rotten, b"rotted").await;
    let damaged = store.database().execute(|_| Err::<(), _>(columns::damaged("a record"))).await;
    assert!(matches!(damaged, Err(DatabaseError::Stopped(_))));
    store.close().await;
    let (store, opened) = open(dir.path());
    assert!(opened.fresh);
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    assert_eq!(store.chunks().held(vec![rotten.id()]).await.unwrap(), [None]);
    assert_eq!(store.space().usage().await.unwrap().chunks, 1);
}

#[tokio::test]
async fn a_small_chunk_that_has_a_file_from_before_keeps_it() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = chunk("kepler");
    let file = file_of(dir.path(), &kept);
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, "kepler").unwrap();
    let handle = store.clone();
    tokio::task::spawn_blocking(move || handle.scrubber().adopt_strays()).await.unwrap().unwrap();
    std::fs::write(&file, "rotten").unwrap();
    store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
    assert_eq!(std::fs::read(&file).unwrap(), b"kepler");
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    assert_eq!(count(&store, "SELECT count(*) FROM packed_chunks").await, 0);
}

#[tokio::test]
async fn no_more_small_chunks_are_read_at_once_than_there_is_room_for() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks: Vec<Chunk> = (0..40).map(|n| Chunk::new(Codec::Raw, vec![n; 64 << 10].into())).collect();
    for chunk in &chunks {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    let ids: Vec<ChunkId> = chunks.iter().map(Chunk::id).collect();
    let read = store.chunks().read_small(ids.clone(), 1 << 20).await;
    let read: Vec<&Chunk> = read.iter().map(|read| &read.as_ref().unwrap().chunk).collect();
    assert_eq!(read, chunks[..16].iter().collect::<Vec<_>>());
    assert_eq!(store.chunks().read_small(ids, 1).await.len(), 1, "one at least");
}

#[tokio::test]
async fn chunks_that_came_together_are_stored_each_in_its_way() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks = [chunk("small"), chunk("doubtful"), chunk("filed"), chunk(&"l".repeat(SMALL_BYTES + 1))];
    let file = file_of(dir.path(), &chunks[2]);
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, "filed").unwrap();
    let handle = store.clone();
    tokio::task::spawn_blocking(move || handle.scrubber().adopt_strays()).await.unwrap().unwrap();
    let entry = |chunk: &Chunk| Entry {
        chunk: chunk.clone(),
        dots: vec![dot(1)],
        recovered: *chunk != chunks[0] && *chunk != chunks[2],
    };
    for stored in store.chunks().put_all(chunks.iter().map(entry).collect()).await {
        stored.unwrap();
    }
    for chunk in &chunks {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
        assert_eq!(store.dots_of(chunk.id()).await.unwrap(), [dot(1)]);
    }
    assert!(file.exists() && file_of(dir.path(), &chunks[3]).exists());
    assert_eq!(count(&store, "SELECT count(*) FROM packed_chunks").await, 2);
    let kept = store.references().kept(chunks.iter().map(Chunk::id).collect()).await.unwrap();
    let doubtful: Vec<bool> = kept.into_iter().map(|kept| kept.unwrap().recovered).collect();
    assert_eq!(doubtful, [false, true, false, true]);
}
