//! Sums of quotas: always those of a look at every name.

use std::collections::BTreeMap;

use kepler_types::name::Name;

use super::*;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

async fn set(store: &Store, quotas: &[(&str, u64)]) {
    let quotas: BTreeMap<Name, u64> = quotas.iter().map(|(folder, bytes)| (name(folder), *bytes)).collect();
    while store.quotas().set(quotas.clone()).await.unwrap() {}
}

async fn used(store: &Store) -> Vec<(String, u64)> {
    let quotas = store.quotas().all().await.unwrap();
    quotas.into_iter().map(|quota| (quota.folder.to_string(), quota.used)).collect()
}

fn expected(quotas: &[(&str, u64)]) -> Vec<(String, u64)> {
    quotas.iter().map(|(folder, used)| ((*folder).to_owned(), *used)).collect()
}

async fn remove(store: &Store, sequence: u64) {
    write(store, move |storage| storage.remove_survivor(&dot(sequence))).await;
}

#[tokio::test]
async fn what_is_used_follows_each_change_of_a_name() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    assert!(!store.quotas().any());
    // As large as its name is long.
    keep(
        &store,
        vec![survivor("a/1", 1, 1, true), survivor("a/b/2", 2, 1, true), survivor("a0", 3, 1, true)],
    )
    .await;
    set(&store, &[("a/", 100), ("a/b/", 50), ("c/", 1)]).await;
    assert!(store.quotas().any());
    assert_eq!(used(&store).await, expected(&[("a/", 8), ("a/b/", 5), ("c/", 0)]));
    // A new one, one in conflict, one that was known already, a deleted one, others elsewhere.
    let conflict = survivor("a/b/2", 4, 1, true);
    keep(
        &store,
        vec![conflict.clone(), conflict, survivor("a/b/333", 5, 1, true), survivor("a/gone", 6, 1, false)],
    )
    .await;
    keep(
        &store,
        vec![survivor("a", 7, 1, true), survivor("ab/1", 8, 1, true), survivor("b/a/1", 9, 1, true)],
    )
    .await;
    assert_eq!(used(&store).await, expected(&[("a/", 20), ("a/b/", 17), ("c/", 0)]));
    for sequence in [2, 4, 6, 7, 99] {
        remove(&store, sequence).await;
    }
    assert_eq!(used(&store).await, expected(&[("a/", 10), ("a/b/", 7), ("c/", 0)]));
    let freed = store.quotas().of(&name("a/b/333"), Some(&name("a/1"))).await.unwrap();
    let freed: Vec<(&str, u64, u64)> =
        freed.iter().map(|(quota, freed)| (quota.folder.as_str(), quota.bytes, *freed)).collect();
    assert_eq!(freed, [("a/", 100, 10), ("a/b/", 50, 7)]);
    assert!(store.quotas().of(&name("b/a/1"), None).await.unwrap().is_empty());
    assert_eq!(store.quotas().size_below(&name("a/")).await.unwrap(), 10);
    store.close().await;
    let (store, _) = open(dir.path());
    assert!(store.quotas().any());
    set(&store, &[("a/", 7)]).await;
    assert_eq!(store.quotas().all().await.unwrap()[0].bytes, 7);
    assert_eq!(used(&store).await, expected(&[("a/", 10)]));
    set(&store, &[]).await;
    assert!(!store.quotas().any() && used(&store).await.is_empty());
}

#[tokio::test]
async fn names_are_counted_once_that_change_while_a_folder_is_counted() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let file = |number: u64| survivor(&format!("a/{number:04}"), number, 1, true);
    keep(&store, (1..=3_500).map(file).collect()).await;
    let quotas: BTreeMap<Name, u64> = [(name("a/"), 1)].into();
    let mut counted = 0;
    while store.quotas().set(quotas.clone()).await.unwrap() {
        counted += 1;
        // One of those that were counted, and one of the others; and a new one on each side.
        remove(&store, counted).await;
        remove(&store, 3_500 - counted).await;
        let new = |name: String, number| survivor(&name, 10_000 + number, 1, true);
        keep(
            &store,
            vec![new(format!("a/0000{counted}"), counted), new(format!("a/9{counted}"), 100 + counted)],
        )
        .await;
    }
    assert_eq!(counted, 3, "a thousand at a time");
    let total = store.quotas().size_below(&name("a/")).await.unwrap();
    assert_eq!(total, 6 * 3_500 - 3 * 12 + 3 * (7 + 4));
    assert_eq!(used(&store).await, expected(&[("a/", total)]));
}

#[tokio::test]
async fn files_of_any_size_leave_a_sum_that_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let huge = |number| {
        let mut survivor = survivor(&format!("a/{number}"), number, 1, true);
        survivor.version.content.as_mut().unwrap().size = u64::MAX;
        survivor
    };
    keep(&store, vec![huge(1), huge(2)]).await;
    set(&store, &[("a/", 1)]).await;
    keep(&store, vec![huge(3), huge(4)]).await;
    assert_eq!(used(&store).await, expected(&[("a/", 1 << 62)]));
    for number in 1..=4 {
        remove(&store, number).await;
    }
    assert_eq!(used(&store).await, expected(&[("a/", 0)]));
}
