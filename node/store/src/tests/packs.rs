//! Chunks that lie in packs.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use super::full::eventually;
use super::packed::rot;
use super::*;
use crate::chunks::blobs::{FIRST, IN_DATABASE};

/// A chunk of more than a few pages.
pub(super) fn middling(seed: &str) -> Chunk {
    chunk(&seed.repeat(IN_DATABASE / seed.len() + 1))
}

fn pack(dir: &Path) -> PathBuf {
    let first = std::fs::read_dir(dir.join("data/packs")).unwrap().next();
    first.expect("there is a pack").unwrap().path()
}

/// Bytes that the only pack takes on the disk.
fn taken(dir: &Path) -> u64 {
    std::fs::metadata(pack(dir)).unwrap().blocks() * 512
}

async fn put_all(store: &Store, chunks: &[Chunk]) {
    for chunk in chunks {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
}

async fn forget(store: &Store, chunks: &[Chunk]) {
    let ids: Vec<ChunkId> = chunks.iter().map(Chunk::id).collect();
    store
        .database()
        .execute(move |db| ids.iter().try_for_each(|id| Ok(crate::chunks::delete_row(db, id)?)))
        .await
        .unwrap();
}

#[tokio::test]
async fn they_share_a_file_and_the_disk_has_its_room_back_when_they_are_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks: Vec<Chunk> = (0..20).map(|n| middling(&format!("chunk {n} "))).collect();
    put_all(&store, &chunks).await;
    assert!(taken(dir.path()) >= 20 * IN_DATABASE as u64);
    forget(&store, &chunks[..15]).await;
    eventually("their room is free", async || taken(dir.path()) <= 6 * 20_480).await;
    put_all(&store, &chunks[..1]).await;
    for chunk in chunks[15..].iter().chain(&chunks[..1]) {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
    }
    store.close().await;
    let (store, _) = open(dir.path());
    assert_eq!(store.chunks().read(chunks[19].id()).await.unwrap(), chunks[19]);
    forget(&store, &chunks).await;
    store.close().await;
    let packs = || std::fs::read_dir(dir.path().join("data/packs")).unwrap().count();
    let (store, _) = open(dir.path());
    eventually("its room is free", async || packs() == 0 || taken(dir.path()) == 0).await;
    store.close().await;
    drop(open(dir.path()));
    assert_eq!(packs(), 0, "an empty pack goes");
}

#[tokio::test]
async fn one_that_rots_is_noticed_set_aside_and_healed() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let (kept, beside) = (middling("kepler"), middling("tycho"));
    put_all(&store, &[kept.clone(), beside.clone()]).await;
    rot(&store, &kept, b"keplEr").await;
    assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Corrupt(_))));
    assert_eq!(
        store.scrubber().quarantine(kept.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::SetAside
    );
    let evidence = std::fs::read_dir(dir.path().join("data/quarantine")).unwrap().next().unwrap().unwrap();
    assert!(std::fs::read(evidence.path()).unwrap().starts_with(b"keplErkepler"));
    // Bytes in hand heal what is rotten, too.
    for rotten in [false, true] {
        if rotten {
            rot(&store, &kept, b"keplEr").await;
        }
        put_all(&store, std::slice::from_ref(&kept)).await;
        assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    }
    assert_eq!(
        store.scrubber().quarantine(kept.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::Intact
    );
    // A pack that ends too early has lost what was behind.
    let length = std::fs::metadata(pack(dir.path())).unwrap().len();
    let file = std::fs::OpenOptions::new().write(true).open(pack(dir.path())).unwrap();
    file.set_len(length - 5_000).unwrap();
    assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Corrupt(_))));
    assert_eq!(store.chunks().read(beside.id()).await.unwrap(), beside);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_not_committed_is_overwritten_or_goes_at_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [kept, lost, next, last] = ["kept", "lost", "next", "last"].map(middling);
    put_all(&store, std::slice::from_ref(&kept)).await;
    store.plant_full(1);
    let refused = store.chunks().put(lost.clone(), &[]).await;
    assert!(matches!(refused, Err(WriteError::Database(DatabaseError::Full))), "{refused:?}");
    assert!(matches!(store.chunks().read(lost.id()).await, Err(ReadError::Missing(_))));
    put_all(&store, std::slice::from_ref(&next)).await;
    let length = std::fs::metadata(pack(dir.path())).unwrap().len();
    assert!(length < 3 * IN_DATABASE as u64, "it took the place of the one that was refused");
    store.close().await;
    // A crash after the write and before the commit.
    let file = std::fs::OpenOptions::new().write(true).open(pack(dir.path())).unwrap();
    file.write_all_at(&[7; 100_000], length).unwrap();
    let (store, _) = open(dir.path());
    assert!(std::fs::metadata(pack(dir.path())).unwrap().len() <= length.next_multiple_of(4096));
    put_all(&store, std::slice::from_ref(&last)).await;
    for chunk in [kept, next, last] {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), chunk);
    }
}

#[tokio::test]
async fn a_damaged_database_costs_none_of_them() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks: Vec<Chunk> = (0..10).map(|n| middling(&format!("chunk {n} "))).collect();
    put_all(&store, &chunks).await;
    rot(&store, &chunks[3], b"rotten").await;
    let damaged = store.database().execute(|_| Err::<(), _>(columns::damaged("a record"))).await;
    assert!(matches!(damaged, Err(DatabaseError::Stopped(_))));
    store.close().await;
    let (store, opened) = open(dir.path());
    assert!(opened.fresh);
    let intact: Vec<&Chunk> = chunks.iter().filter(|chunk| **chunk != chunks[3]).collect();
    for chunk in &intact {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), **chunk);
    }
    assert_eq!(store.space().usage().await.unwrap().chunks, 9);
    // What follows takes no place that the lost database may have known.
    let more = middling("more");
    put_all(&store, std::slice::from_ref(&more)).await;
    for chunk in intact.into_iter().chain([&more]) {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
    }
}

#[tokio::test]
async fn what_a_lost_database_knew_is_kept_for_whoever_brings_it_back() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let (kept, after) = (middling("kept"), middling("after"));
    put_all(&store, std::slice::from_ref(&kept)).await;
    store.close().await;
    let (data, copy) = (dir.path().join("data"), dir.path().join("copy"));
    std::fs::rename(data.join("kepler.db"), &copy).unwrap();
    for _ in 0..2 {
        let (store, _) = open(dir.path());
        assert!(matches!(store.chunks().read(kept.id()).await, Err(ReadError::Missing(_))));
        put_all(&store, std::slice::from_ref(&after)).await;
        assert_eq!(store.chunks().read(after.id()).await.unwrap(), after);
        store.close().await;
    }
    std::fs::rename(copy, data.join("kepler.db")).unwrap();
    std::fs::rename(data.join("packs/1024.lost"), data.join("packs/1024")).unwrap();
    let (store, _) = open(dir.path());
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
}

#[tokio::test]
async fn chunks_are_lacking_whose_pack_is_not_there() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks = ["one", "two", "three"].map(middling);
    put_all(&store, &chunks).await;
    let ids: Vec<ChunkId> = chunks.iter().map(Chunk::id).collect();
    assert_eq!(store.chunks().refer_known(ids.clone(), dot(2)).await.unwrap(), [true; 3]);
    // The last is cut off, and then all are gone.
    let file = std::fs::OpenOptions::new().write(true).open(pack(dir.path())).unwrap();
    file.set_len(2 * 20_480).unwrap();
    assert_eq!(store.chunks().refer_known(ids.clone(), dot(3)).await.unwrap(), [true, true, false]);
    store.close().await;
    let here =
        async |store: &Store| store.chunks().held(ids.clone()).await.unwrap().into_iter().flatten().count();
    let (store, _) = open(dir.path());
    assert_eq!(here(&store).await, 2);
    assert_eq!(store.dots_of(ids[2]).await.unwrap(), [dot(1), dot(2)], "it is wanted all the same");
    store.close().await;
    std::fs::remove_file(pack(dir.path())).unwrap();
    let (store, _) = open(dir.path());
    assert_eq!(here(&store).await, 0);
    put_all(&store, &chunks).await;
    for chunk in &chunks {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
    }
}

#[tokio::test]
async fn a_full_pack_is_followed_by_another() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let (before, after) = (middling("before"), middling("after"));
    put_all(&store, std::slice::from_ref(&before)).await;
    // Nearly a whole pack further on.
    store.chunks().blobs().packs().forget_from(FIRST + (1 << 30) - 4096);
    put_all(&store, std::slice::from_ref(&after)).await;
    assert_eq!(std::fs::read_dir(dir.path().join("data/packs")).unwrap().count(), 2);
    for _ in 0..2 {
        for chunk in [&before, &after] {
            assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
        }
    }
    forget(&store, std::slice::from_ref(&before)).await;
    eventually("the first is gone", async || {
        std::fs::read_dir(dir.path().join("data/packs")).unwrap().count() == 1
    })
    .await;
    assert_eq!(store.chunks().read(after.id()).await.unwrap(), after);
}
