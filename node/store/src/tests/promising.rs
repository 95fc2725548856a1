//! How often a file is hashed for promises.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::SystemTime;

use kepler_api::DiskId;

use super::*;
use crate::chunks::blobs::BlobLocation;

/// How often a whole chunk file was read and verified.
fn hashes(store: &Store) -> u64 {
    store.chunks().blobs().files_hashed.load(Ordering::Relaxed)
}

/// A store with a chunk that it has promised once, and the chunk's file.
async fn promised(dir: &Path) -> (Store, Chunk, File) {
    let ((store, _), chunk) = (open(dir), large("promised"));
    store.chunks().put(chunk.clone(), &[]).await.unwrap();
    let file = File::options().write(true).open(file_of(dir, &chunk)).unwrap();
    // A later write then changes this time, however coarse the file system's clock is.
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert!(store.release().promise(chunk.id(), Vec::new(), PROMISE).await.unwrap());
    assert_eq!(hashes(&store), 1);
    (store, chunk, file)
}

#[tokio::test]
async fn six_holders_that_ask_at_once_share_one_hash_and_each_gets_its_references_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let ((store, _), chunk) = (open(dir.path()), large("converted"));
    store.chunks().put(chunk.clone(), &[]).await.unwrap();
    let dots: Vec<Dot> = (1..=6).map(dot).collect();
    let promises = dots.iter().map(|dot| store.release().promise(chunk.id(), vec![*dot], PROMISE));
    assert_eq!(futures::future::try_join_all(promises).await.unwrap(), [true; 6]);
    assert_eq!(hashes(&store), 1);
    assert_eq!(store.dots_of(chunk.id()).await.unwrap(), dots);
}

#[tokio::test]
async fn a_file_that_was_changed_or_removed_since_its_hash_is_not_promised() {
    let dir = tempfile::tempdir().unwrap();
    let (store, chunk, file) = promised(dir.path()).await;
    let promise = async || store.release().promise(chunk.id(), Vec::new(), PROMISE).await;
    file.write_all_at(b"!", 7).unwrap();
    for _ in 0..2 {
        assert!(matches!(promise().await, Err(ReadError::Corrupt(_))));
    }
    file.write_all_at(chunk.bytes(), 0).unwrap();
    assert!(promise().await.unwrap());
    assert_eq!(hashes(&store), 4);
    std::fs::remove_file(file_of(dir.path(), &chunk)).unwrap();
    assert!(!promise().await.unwrap());
}

#[tokio::test]
async fn a_failed_read_ends_the_reuse_of_a_hash() {
    let dir = tempfile::tempdir().unwrap();
    let (store, chunk, _) = promised(dir.path()).await;
    // Hiding the folder fails a read, and leaves the file's metadata alone.
    let (chunks, hidden) = (dir.path().join("data/chunks"), dir.path().join("hidden"));
    std::fs::rename(&chunks, &hidden).unwrap();
    assert!(store.chunks().blobs().read(chunk.id(), &BlobLocation::File(DiskId::DATA_DIR)).is_err());
    std::fs::rename(&hidden, &chunks).unwrap();
    assert!(store.release().promise(chunk.id(), Vec::new(), PROMISE).await.unwrap());
    assert_eq!(hashes(&store), 3);
}
