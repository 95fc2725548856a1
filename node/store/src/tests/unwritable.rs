//! Disks that refuse writes although they have room. Folders are moved away, since permissions do not stop root.

use std::fs;

use super::full::eventually;
use super::*;

async fn until_failure_names(store: &Store, folder: &Path) {
    let names_folder = |cause: String| cause.contains(folder.to_str().unwrap());
    eventually("the failure shows", async || store.chunks().write_failure().await.is_some_and(names_folder))
        .await;
}

#[tokio::test]
async fn a_failed_write_is_reported_until_a_test_write_succeeds() {
    let packed = chunk(&"p".repeat(SMALL_BYTES));
    for (folder, refused) in [("data/chunks", large("photo")), ("data/packs", packed)] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open(dir.path());
        assert_eq!(store.chunks().write_failure().await, None);
        let folder = dir.path().join(folder);
        let away = dir.path().join("away");
        fs::rename(&folder, &away).unwrap();
        fs::write(&folder, "").unwrap();
        store.chunks().put(refused.clone(), &[dot(1)]).await.unwrap_err();
        store.chunks().put(chunk("a row of the database proves nothing"), &[dot(2)]).await.unwrap();
        until_failure_names(&store, &folder).await;

        fs::remove_file(&folder).unwrap();
        fs::rename(&away, &folder).unwrap();
        eventually("the failure ends", async || store.chunks().write_failure().await.is_none()).await;
        assert!(!folder.join("write-check.tmp").exists());
        store.chunks().put(refused, &[dot(1)]).await.unwrap();
    }
}

#[tokio::test]
async fn an_unwritable_folder_shows_before_any_write() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let folder = dir.path().join("data/chunks");
    fs::rename(&folder, dir.path().join("away")).unwrap();
    until_failure_names(&store, &folder).await;
}

#[tokio::test]
async fn a_refusal_for_room_is_no_failure() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(Config { capacity: Some(1_000), ..config(dir.path()) }).unwrap();
    store.chunks().put(large("photo"), &[dot(1)]).await.unwrap_err();
    assert_eq!(store.chunks().write_failure().await, None);
}
