//! `CAPACITY`: a node holds no more than it offers, whatever the disk has.

use kepler_chunks::replicator::rules;

use super::*;

const MIB: u64 = 1 << 20;

fn offering(dir: &Path, bytes: u64) -> Store {
    Store::open(Config { capacity: Some(bytes), compresses: false, ..config(dir) }).unwrap().0
}

fn of_size(seed: u8, size: u64) -> Chunk {
    Chunk::new(Codec::Raw, vec![seed; usize::try_from(size).unwrap()].into())
}

fn is_refused(result: &Result<(), WriteError>) -> bool {
    matches!(result, Err(WriteError::Full(SpaceShortage::Capacity { .. })))
}

#[tokio::test]
async fn nothing_is_taken_beyond_it_large_or_small_and_deleting_makes_room() {
    let dir = tempfile::tempdir().unwrap();
    let store = offering(dir.path(), 2 * MIB);
    let (large, small) = (of_size(1, MIB), of_size(2, 60 << 10));
    store.chunks().put(large.clone(), &[]).await.unwrap();
    store.chunks().put(small.clone(), &[]).await.unwrap();
    let refused = store.chunks().put(of_size(3, MIB), &[]).await;
    assert!(is_refused(&refused), "{refused:?}");
    assert!(matches!(
        store.chunks().receive(of_size(3, MIB).id(), MIB).await,
        Err(WriteError::Full(SpaceShortage::Capacity { .. }))
    ));
    let left = MIB - (60 << 10);
    let usage = store.space().usage().await.unwrap();
    assert_eq!(
        (usage.bytes, usage.free, usage.reserve, usage.room_left()),
        (2 * MIB - left, left, 0, Some(left))
    );
    // To the last byte, of which a small one takes its part.
    store.chunks().put(of_size(4, left - 1), &[]).await.unwrap();
    assert!(is_refused(&store.chunks().put(of_size(5, 2), &[]).await));
    store.chunks().put(of_size(5, 1), &[]).await.unwrap();
    assert_eq!(store.space().usage().await.unwrap().room_left(), Some(0));
    for kept in [&large, &small] {
        store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
        assert_eq!(
            store.chunks().read(kept.id()).await.unwrap(),
            *kept,
            "what is here is taken again, and read"
        );
    }
    assert_eq!(
        store
            .release()
            .delete(of_size(4, left - 1).id(), |_, _| Ok::<(), rules::KeepReason>(()))
            .await
            .unwrap(),
        Ok(left - 1)
    );
    store.chunks().put(of_size(6, left - 1), &[]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_many_at_once_only_those_are_taken_that_fit() {
    let dir = tempfile::tempdir().unwrap();
    let store = offering(dir.path(), 2 * MIB);
    // In files and in the database, whose rows share transactions.
    let sizes = [200 << 10, 50 << 10];
    let writes = (0..80_u8).map(|seed| {
        let (store, chunk) = (store.clone(), of_size(seed, sizes[usize::from(seed) % 2]));
        tokio::spawn(async move { store.chunks().put(chunk, &[]).await })
    });
    let done = futures::future::join_all(writes).await;
    let done: Vec<Result<(), WriteError>> = done.into_iter().map(|done| done.unwrap()).collect();
    assert!(done.iter().all(|done| done.is_ok() || is_refused(done)), "{done:?}");
    let usage = store.space().usage().await.unwrap();
    assert!(usage.bytes <= 2 * MIB, "{usage:?}");
    // A chunk counts twice for a moment: by that much less may have been taken.
    assert!(usage.bytes > MIB, "{usage:?}");
    assert_eq!(usage.chunks as usize, done.iter().filter(|done| done.is_ok()).count());
    assert_eq!(usage.free, 2 * MIB - usage.bytes, "nothing counts any more but what is here");
}

#[tokio::test]
async fn a_lower_one_loses_nothing_and_takes_nothing_more() {
    let dir = tempfile::tempdir().unwrap();
    let kept = [of_size(1, 2 * MIB), of_size(2, 100)];
    let store = offering(dir.path(), 3 * MIB);
    for chunk in &kept {
        store.chunks().put(chunk.clone(), &[]).await.unwrap();
    }
    store.close().await;
    let store = offering(dir.path(), MIB);
    for chunk in &kept {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
    }
    assert!(is_refused(&store.chunks().put(of_size(3, 1), &[]).await));
    assert_eq!(store.space().usage().await.unwrap().room_left(), Some(0));
    // Names need no room, and files without a byte neither.
    store.chunks().put(of_size(0, 0), &[]).await.unwrap();
    store.close().await;
    open(dir.path()).0.chunks().put(of_size(3, 1), &[]).await.unwrap();
}

#[tokio::test]
async fn what_does_not_arrive_takes_no_room() {
    let dir = tempfile::tempdir().unwrap();
    let store = offering(dir.path(), MIB);
    let wanted = of_size(1, MIB);
    let mut cut_short = store.chunks().receive(wanted.id(), MIB).await.unwrap();
    cut_short.write(Bytes::from(vec![1; 300 << 10])).await.unwrap();
    assert!(matches!(
        store.chunks().receive(wanted.id(), MIB).await,
        Err(WriteError::Full(SpaceShortage::Capacity { .. }))
    ));
    assert!(cut_short.finish(&[]).await.is_err());
    store.chunks().put(wanted, &[]).await.unwrap();
}
