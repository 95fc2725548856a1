//! The replication queue.

use std::time::Duration;

use kepler_chunks::upload::OwedCopy;

use super::*;

fn row(text: &str, target: &str, sequence: u64) -> OwedCopy {
    OwedCopy { chunk: chunk(text).id(), target: target.parse().unwrap(), dot: dot(sequence) }
}

fn node(id: &str) -> NodeId {
    id.parse().unwrap()
}

#[tokio::test]
async fn a_row_is_delivered_once_it_is_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let rows = vec![row("x", "b", 1), row("x", "c", 1), row("y", "b", 1), row("x", "b", 2), row("x", "b", 1)];
    store.queue().enqueue(rows).await.unwrap();
    let state = store.queue().status().await.unwrap();
    assert_eq!((state.depth, state.targets[&node("b")], state.targets[&node("c")]), (3, 2, 1));
    assert!(state.oldest.is_some());

    let due = store.queue().due(node("b"), 10, false).await.unwrap();
    assert_eq!(due.len(), 2);
    let x = due.iter().find(|due| due.chunk == chunk("x").id()).unwrap().clone();
    assert_eq!((x.attempts, x.dots.clone()), (0, vec![dot(1), dot(2)]));
    assert!(
        store.queue().due(node("b"), 10, false).await.unwrap().is_empty(),
        "rows in hand are not handed out again"
    );

    // A dot that is added while the copy travels is owed still.
    store.queue().enqueue(vec![row("x", "b", 3)]).await.unwrap();
    assert_eq!(store.queue().delivered(vec![x]).await.unwrap(), [dot(1), dot(2)]);
    let again = store.queue().due(node("b"), 10, false).await.unwrap();
    assert_eq!(again.len(), 1);
    assert_eq!(again[0].dots, [dot(3)]);
    store.queue().delivered(again).await.unwrap();
    let state = store.queue().status().await.unwrap();
    assert_eq!(state.targets, [(node("b"), 1), (node("c"), 1)].into());
}

/// The running time at which the first row is due, in milliseconds.
async fn next_due(store: &Store) -> i64 {
    store
        .database()
        .query(|db| Ok(db.query_row("SELECT min(due) FROM replication_queue", [], |row| row.get(0))?))
        .await
        .unwrap()
}

#[tokio::test]
async fn a_failed_row_waits_longer_each_time_and_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (mut store, _) = open(dir.path());
    store.queue().enqueue(vec![row("x", "b", 1)]).await.unwrap();
    let mut last = Duration::ZERO;
    for attempts in 0..7 {
        let due = store.queue().due(node("b"), 10, true).await.unwrap();
        assert_eq!(due.len(), 1, "all are handed out to who has just come back");
        assert_eq!(due[0].attempts, attempts);
        let failed_at = store.database().clock().running_millis();
        store.queue().failed(due).await.unwrap();
        // The first waits are so short that they can pass while a busy machine restarts the store.
        if attempts < 3 {
            assert!(next_due(&store).await - failed_at >= 750_i64 << attempts);
            continue;
        }
        assert!(store.queue().due(node("b"), 10, false).await.unwrap().is_empty());
        store.close().await;
        store = open(dir.path()).0;
        assert!(
            store.queue().due(node("b"), 10, false).await.unwrap().is_empty(),
            "a restart hurries nothing"
        );
        let running = store.database().clock().running_millis();
        let due = next_due(&store).await;
        let wait = Duration::from_millis(u64::try_from(due - running).expect("it is not due"));
        assert!(wait > last, "{wait:?} after {last:?}");
        last = wait;
    }
    assert!(last <= Duration::from_secs(75));
    assert_eq!(store.queue().status().await.unwrap().depth, 1);
}

#[tokio::test]
async fn rows_are_handed_out_in_bounded_numbers_and_once() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.queue().enqueue((0..100).map(|n| row(&n.to_string(), "b", 1)).collect()).await.unwrap();
    let mut seen = std::collections::BTreeSet::new();
    let (a, b, c) = tokio::join!(
        store.queue().due(node("b"), 40, false),
        store.queue().due(node("b"), 40, false),
        store.queue().due(node("b"), 40, false)
    );
    for due in [a, b, c].into_iter().flat_map(Result::unwrap) {
        assert!(seen.insert(due.chunk), "handed out twice");
    }
    assert_eq!(seen.len(), 100);
}
