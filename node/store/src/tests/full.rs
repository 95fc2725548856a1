//! A disk that is full: writes are refused, nothing is lost, and no restart is needed.

use std::time::Duration;

use kepler_testkit::samples::founder;

use super::replica::ReplicaOutputs;
use super::*;

pub(super) async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let begun = std::time::Instant::now();
    while !condition().await {
        assert!(begun.elapsed() < Duration::from_secs(120), "{what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_replica_did_in_a_transaction_that_did_not_fit_is_written_again_before_it_is_said() {
    for failures in [1, 3] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open(dir.path());
        let ballast = dir.path().join("data/ballast");
        assert!(ballast.exists());
        let mut said = ReplicaOutputs::by(&store, founder()).await;
        let publish = said.begin(&store, &["a".into(), "b".into(), "c".into()]).await;
        let [a, b, c] = publish.try_into().unwrap();
        store.database().tell_replica(a).await.unwrap();
        assert_eq!(said.written().await, Some(("a".into(), 1)));
        store.plant_full(failures);
        store.database().tell_replica(b).await.unwrap();
        if failures > 1 {
            store.database().stuck().await;
            assert_eq!(store.database().room(), Room::Nothing);
            let refused = store.chunks().put(chunk("meanwhile"), &[]).await;
            assert!(matches!(refused, Err(WriteError::Database(DatabaseError::Full))), "{refused:?}");
        }
        // What comes meanwhile waits.
        store.database().tell_replica(c).await.unwrap();
        // The two may share a transaction.
        let (written, names) = said.written().await.unwrap();
        assert!(written == "b" && names >= 2, "{written} was told of before it was durable: {names}");
        assert_eq!(said.written().await, Some(("c".into(), 3)));
        assert!(store.database().failure().is_none());
        eventually("room is found again", async || store.database().room() == Room::Enough).await;
        assert!(ballast.exists());
        store.chunks().put(chunk("afterwards"), &[dot(4)]).await.unwrap();
        store.close().await;
        let (store, opened) = open(dir.path());
        assert!(!opened.fresh);
        let names: i64 = store
            .database()
            .query(|db| Ok(db.query_row("SELECT count(*) FROM files", [], |row| row.get(0))?))
            .await
            .unwrap();
        assert_eq!(names, 3);
        assert!(store.chunks().read(chunk("afterwards").id()).await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_that_did_not_fit_are_refused_and_can_be_done_again() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.plant_full(1);
    let refused = store.chunks().put(chunk("kepler"), &[dot(1)]).await;
    assert!(matches!(refused, Err(WriteError::Database(DatabaseError::Full))), "{refused:?}");
    assert_eq!(store.chunks().held(vec![chunk("kepler").id()]).await.unwrap(), [None]);
    store.chunks().put(chunk("kepler"), &[dot(1)]).await.unwrap();
    assert_eq!(store.space().usage().await.unwrap().chunks, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_while_nothing_can_be_written_ends() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let mut said = ReplicaOutputs::by(&store, founder()).await;
    let publish = said.begin(&store, &["a".into()]).await;
    store.plant_full(u64::MAX);
    store.database().tell_replica(publish.into_iter().next().unwrap()).await.unwrap();
    store.database().stuck().await;
    store.close().await;
    assert_eq!(said.written().await, None, "what was not written is not said");
    let (store, _) = open(dir.path());
    assert!(store.catalog().survivors(&"a".parse().unwrap()).await.unwrap().is_empty());
}
