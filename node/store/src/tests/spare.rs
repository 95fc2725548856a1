//! Pages of the database that were filled and hold nothing any more.

use super::*;
use crate::chunks::blobs::IN_DATABASE;

/// Leaves free pages of so many times 64 KiB; returns how long the file was when they were full.
async fn free(store: &Store, count: usize) -> u64 {
    store
        .database()
        .execute(move |db| {
            let mut insert = db.prepare("INSERT INTO packed_chunks (bytes) VALUES (zeroblob(65536))")?;
            (0..count).try_for_each(|_| insert.execute([]).map(drop))?;
            Ok(())
        })
        .await
        .unwrap();
    let length = length(store);
    store.database().execute(|db| Ok(db.execute("DELETE FROM packed_chunks", [])?)).await.unwrap();
    length
}

fn length(store: &Store) -> u64 {
    std::fs::metadata(store.root().join("kepler.db")).unwrap().len()
}

#[tokio::test]
async fn they_are_room_for_small_chunks_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(Config { min_free: u64::MAX / 2, ..config(dir.path()) }).unwrap();
    let wanted = chunk(&"e".repeat(IN_DATABASE));
    assert!(matches!(
        store.chunks().put(wanted.clone(), &[]).await,
        Err(WriteError::Full(SpaceShortage::Disk { .. }))
    ));
    free(&store, 2).await;
    store.chunks().put(wanted.clone(), &[]).await.unwrap();
    assert_eq!(store.chunks().read(wanted.id()).await.unwrap(), wanted);
    for other in [packs::middling("kepler"), large("kepler")] {
        assert!(
            matches!(store.chunks().put(other, &[]).await, Err(WriteError::Full(SpaceShortage::Disk { .. }))),
            "it is not in the database"
        );
    }
    let mut refused = false;
    for letter in "fghijkl".chars() {
        let more = store.chunks().put(chunk(&String::from(letter).repeat(IN_DATABASE)), &[]).await;
        refused = matches!(more, Err(WriteError::Full(SpaceShortage::Disk { .. })));
    }
    assert!(refused, "they are full again");
}

#[tokio::test]
async fn many_of_them_are_given_back_to_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = chunk("kepler");
    assert!(free(&store, 400).await > 24 << 20);
    store.chunks().put(kept.clone(), &[]).await.unwrap();
    full::eventually("the database is shorter", async || length(&store) < 18 << 20).await;
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    assert!(store.database().failure().is_none());
}
