//! Reading the database of a node that is not running.

use std::collections::BTreeSet;
use std::fs;

use super::*;
use crate::recovery::offline::{Entry, OfflineDatabase};

#[tokio::test]
async fn a_damaged_page_costs_only_its_own_rows_and_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path()).0;
    keep(&store, (1..=500).map(|number| survivor(&format!("file {number}."), number, 1, true)).collect())
        .await;
    store.close().await;
    let path = dir.path().join("data/kepler.db");
    let mut bytes = fs::read(&path).unwrap();
    // Only a row of the table has the CID as text.
    let cid = chunk("file 100.").id().to_string();
    for page in bytes.chunks_mut(4096).filter(|page| page.windows(cid.len()).any(|it| it == cid.as_bytes())) {
        page.fill(0xa5);
    }
    fs::write(&path, bytes).unwrap();
    let mut found = BTreeSet::new();
    let damage = OfflineDatabase::open(&path).unwrap().visit(|entry| {
        if let Entry::Survivor(version) = entry {
            found.insert(version.dot.sequence);
        }
    });
    assert!(damage.is_some() && !found.contains(&100) && found.contains(&500), "{damage:?} {found:?}");
    assert!(found.len() > 450, "{found:?}");
}
