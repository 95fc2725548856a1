//! The copies of the database on chunk disks.

use std::fs;
use std::time::Duration;

use super::*;
use crate::recovery::offline::{Entry, OfflineDatabase, database_copies};

pub(super) fn open_with_disk(dir: &Path, min_free: u64) -> Store {
    fs::create_dir_all(dir.join("disk")).unwrap();
    Store::open(Config { chunk_dirs: vec![dir.join("disk")], min_free, ..config(dir) }).unwrap().0
}

/// A file of this size whose only chunk is its name, repeated.
fn content(name: &str, size: usize) -> Chunk {
    chunk(&name.repeat(size / name.len()))
}

/// Makes a name known and seen, without its bytes.
pub(super) async fn learn(store: &Store, name: &str, sequence: u64) {
    keep(store, vec![survivor(name, sequence, 1, true)]).await;
    let see = move |db: &Connection| {
        let mut seen = catalog::seen_of(db, &dot(1).origin)?.unwrap_or_default();
        seen.insert(sequence);
        catalog::put_seen(db, &dot(1).origin, &seen)
    };
    store.database().execute(see).await.unwrap();
}

/// The copies after a renewal.
pub(super) async fn renew(store: &Store, dir: &Path, every: Duration) -> Vec<PathBuf> {
    // A copy is named by the millisecond.
    tokio::time::sleep(Duration::from_millis(2)).await;
    store.disks().renew_database_copies(every).await.unwrap();
    database_copies(&Layout { root: dir.join("disk") }).unwrap()
}

pub(super) fn names_in(copy: &Path) -> Vec<String> {
    let mut names = Vec::new();
    let damage = OfflineDatabase::open(copy).unwrap().visit(|entry| {
        if let Entry::Survivor(version) = entry {
            names.push(version.name.to_string());
        }
    });
    assert!(damage.is_none());
    names
}

fn has(copy: &Path, chunk: &Chunk) -> bool {
    let pieces = OfflineDatabase::open(copy).unwrap().small_pieces(&chunk.id()).unwrap();
    pieces.iter().any(|(_, bytes)| bytes == chunk.bytes())
}

#[tokio::test]
async fn a_copy_is_renewed_only_after_a_change_and_after_its_interval() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, day) = (dir.path(), Duration::from_secs(86_400));
    let store = open_with_disk(dir, 0);
    assert!(renew(&store, dir, day).await.is_empty(), "there is no file yet");
    let packed = content("a", 40_000);
    learn(&store, "a", 1).await;
    store.chunks().put(packed.clone(), &[dot(1)]).await.unwrap();
    let first = renew(&store, dir, day).await;
    assert!(names_in(&first[0]) == ["a"] && has(&first[0], &packed));
    store.close().await;

    let store = open_with_disk(dir, 0);
    assert_eq!(renew(&store, dir, Duration::ZERO).await, first, "a restart is no change");
    learn(&store, "b", 2).await;
    assert_eq!(renew(&store, dir, day).await, first);
    let second = renew(&store, dir, Duration::ZERO).await;
    assert!(second.len() == 2 && second[0] == first[0] && names_in(&second[1]) == ["a", "b"]);
    assert_eq!(fs::read_dir(dir.join("disk/chunks")).unwrap().count(), 0, "no temporary file is left");
    store.close().await;

    let store = open_with_disk(dir, u64::MAX);
    learn(&store, "c", 3).await;
    assert_eq!(renew(&store, dir, Duration::ZERO).await, second, "the disk has no room");
    let failure = async |store: &Store| store.disks().status().await.unwrap().remove(1).copy_failure;
    assert!(failure(&store).await.unwrap().contains("MIN_FREE_MB"));
    store.close().await;

    let store = open_with_disk(dir, 0);
    let third = renew(&store, dir, Duration::ZERO).await;
    assert!(third.len() == 2 && third[0] == second[1] && failure(&store).await.is_none());
}

#[tokio::test]
async fn a_new_database_replaces_the_copy_of_a_lost_one_only_with_all_that_it_had() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let store = open_with_disk(dir, 0);
    let [kept, deleted] = [content("kept", 40_000), content("deleted", 100)];
    for (name, chunk, sequence) in [("kept", &kept, 1), ("deleted", &deleted, 2)] {
        learn(&store, name, sequence).await;
        store.chunks().put(chunk.clone(), &[dot(sequence)]).await.unwrap();
    }
    let full = renew(&store, dir, Duration::ZERO).await.remove(0);
    store.close().await;
    fs::remove_file(dir.join("data/kepler.db")).unwrap();

    let store = open_with_disk(dir, 0);
    for (name, sequence) in [("new", 3), ("newer", 4), ("deleted", 2)] {
        learn(&store, name, sequence).await;
        let copies = renew(&store, dir, Duration::ZERO).await;
        assert!(copies.len() <= 3 && copies[0] == full, "{copies:?}");
    }
    remove_where(&store, "name = 'deleted'").await;
    learn(&store, "kept", 1).await;
    renew(&store, dir, Duration::ZERO).await;
    learn(&store, "newest", 5).await;
    let [previous, copy] = &renew(&store, dir, Duration::ZERO).await[..] else { panic!("it has caught up") };
    assert!(*previous != full && names_in(copy) == ["kept", "new", "newer", "newest"]);
    assert!(has(copy, &kept) && !has(copy, &deleted));
}

#[tokio::test]
async fn a_rotten_chunk_does_not_replace_its_intact_copy() {
    let dir = tempfile::tempdir().unwrap();
    let (store, small) = (open_with_disk(dir.path(), 0), content("a", 100));
    learn(&store, "a", 1).await;
    store.chunks().put(small.clone(), &[dot(1)]).await.unwrap();
    let first = renew(&store, dir.path(), Duration::ZERO).await;
    let rot = |db: &Connection| Ok(db.execute("UPDATE packed_chunks SET bytes = zeroblob(100)", [])?);
    store.database().execute(rot).await.unwrap();
    learn(&store, "b", 2).await;
    let second = renew(&store, dir.path(), Duration::ZERO).await;
    assert!(second[0] == first[0] && has(&second[1], &small));
}

fn bytes_in(copy: &Path, chunk: &Chunk) -> Vec<Vec<u8>> {
    let pieces = OfflineDatabase::open(copy).unwrap().small_pieces(&chunk.id()).unwrap();
    pieces.into_iter().map(|(_, bytes)| bytes).collect()
}

/// Renews the copies after each of these writes, and returns the last ones.
async fn renew_after(store: &Store, dir: &Path, writes: std::ops::Range<u64>) -> Vec<PathBuf> {
    let mut copies = Vec::new();
    for sequence in writes {
        learn(store, &format!("file {sequence}"), sequence).await;
        copies = renew(store, dir, Duration::ZERO).await;
    }
    copies
}

#[tokio::test]
async fn damaged_bytes_that_are_the_last_of_a_chunk_stay_in_the_copies() {
    let dir = tempfile::tempdir().unwrap();
    let (store, small) = (open_with_disk(dir.path(), 0), content("a", 100));
    store.chunks().put(small.clone(), &[dot(1)]).await.unwrap();
    let rot = |db: &Connection| Ok(db.execute("UPDATE packed_chunks SET bytes = zeroblob(100)", [])?);
    store.database().execute(rot).await.unwrap();
    let copies = renew_after(&store, dir.path(), 1..5).await;
    assert!(copies.len() == 2 && bytes_in(&copies[1], &small) == [vec![0; 100]]);
}

#[tokio::test]
async fn a_copy_stays_while_a_chunk_that_only_it_has_fails_its_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let (store, small) = (open_with_disk(dir.path(), 0), content("a", 100));
    store.chunks().put(small.clone(), &[dot(1)]).await.unwrap();
    let first = renew_after(&store, dir.path(), 1..2).await.remove(0);
    let id = small.id();
    store.database().execute(move |db| Ok(crate::chunks::forget_lost(db, &id)?)).await.unwrap();
    let set_bytes = |bytes: &[u8]| {
        Connection::open(&first).unwrap().execute("UPDATE packed_chunks SET bytes = ?1", [bytes]).unwrap()
    };
    set_bytes(&[0; 100]);
    let copies = renew_after(&store, dir.path(), 2..5).await;
    assert!(copies.len() == 3 && copies[0] == first && bytes_in(&copies[2], &small).is_empty());
    set_bytes(small.bytes());
    let copies = renew_after(&store, dir.path(), 5..6).await;
    assert!(copies.len() == 2 && copies[0] != first && has(&copies[1], &small));
}

#[tokio::test]
async fn an_emptied_database_does_not_replace_the_last_full_copy() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with_disk(dir.path(), 0);
    let full = renew_after(&store, dir.path(), 1..10).await.remove(1);
    remove_where(&store, "true").await;
    let copies = renew_after(&store, dir.path(), 10..14).await;
    assert!(copies.len() == 3 && copies[0] == full && names_in(&full).len() == 9, "{copies:?}");
}
