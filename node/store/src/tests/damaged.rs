//! Databases of which some pages are damaged.

use std::collections::BTreeSet;

use super::*;

/// A closed store of 300 chunks whose table or index `name` begins with noise.
async fn damaged(dir: &Path, name: &'static str) -> Vec<Chunk> {
    let (store, _) = open(dir);
    let mut chunks: Vec<Chunk> = (0..300).map(|n| chunk(&format!("small {n}"))).collect();
    chunks.push(large("kepler"));
    futures::future::join_all(
        chunks.iter().map(async |chunk| store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap()),
    )
    .await;
    let page: u64 = store
        .database()
        .query(move |db| {
            let sql = "SELECT rootpage FROM sqlite_schema WHERE name = ?1";
            Ok(db.query_row(sql, [name], |row| row.get::<_, i64>(0))?.unsigned_abs())
        })
        .await
        .unwrap();
    store.close().await;
    let file = std::fs::OpenOptions::new().write(true).open(dir.join("data/kepler.db")).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[0xa5; 4096], (page - 1) * 4096).unwrap();
    chunks
}

#[tokio::test]
async fn damage_to_what_votes_rest_on_or_the_start_needs_is_found_before_anything_is_served() {
    for name in ["seen", "records", "chunks_gone"] {
        let dir = tempfile::tempdir().unwrap();
        let chunks = damaged(dir.path(), name).await;
        let (store, opened) = open(dir.path());
        assert_eq!(opened.fresh, name != "chunks_gone", "{name}");
        for chunk in &chunks {
            assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk, "{name}");
        }
    }
}

#[tokio::test]
async fn damage_elsewhere_is_found_while_the_node_serves_and_costs_no_names() {
    for name in ["chunk_references", "files_by_name"] {
        let dir = tempfile::tempdir().unwrap();
        let chunks = damaged(dir.path(), name).await;
        let (store, opened) = open(dir.path());
        assert!(!opened.fresh, "{name}");
        store.stopped().await;
        assert!(
            matches!(store.chunks().put(chunk("more"), &[]).await, Err(WriteError::Database(_))),
            "{name}"
        );
        store.close().await;
        let (store, opened) = open(dir.path());
        assert!(!opened.fresh, "{name}");
        assert_eq!(store.space().usage().await.unwrap().chunks, chunks.len() as u64, "{name}");
    }
}

#[tokio::test]
async fn damage_among_the_bytes_of_small_chunks_is_found_by_reading_one() {
    let dir = tempfile::tempdir().unwrap();
    let chunks = damaged(dir.path(), "packed_chunks").await;
    let (store, opened) = open(dir.path());
    assert!(!opened.fresh);
    assert!(matches!(store.chunks().read(chunks[0].id()).await, Err(ReadError::Database(_))));
    assert!(store.database().failure().is_some());
    store.close().await;
    let (store, opened) = open(dir.path());
    assert!(!opened.fresh);
    assert_eq!(store.space().usage().await.unwrap().chunks, 1, "what has a file stays");
}

/// A power cut may damage pages of every node's database at once.
#[tokio::test]
async fn whatever_pages_are_damaged_few_names_are_lost_and_the_node_knows_which() {
    const NAMES: u64 = 400;
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let versions = (1..=NAMES).map(|number| survivor(&format!("file-{number}"), number, 1, true)).collect();
    keep(&store, versions).await;
    deleting::end(&store, NAMES).await;
    let chunks =
        (0..100).map(|n| Entry { chunk: chunk(&"x".repeat(n)), dots: vec![dot(1)], recovered: false });
    assert!(store.chunks().put_all(chunks.collect()).await.iter().all(Result::is_ok));
    // SQLite reads no table without its schema, which grows with the migrations.
    let sql = "SELECT count(*) FROM dbstat WHERE name = 'sqlite_schema'";
    let count = move |db: &Connection| Ok(db.query_row(sql, [], |row| row.get::<_, u16>(0))?);
    let schema_pages = usize::from(store.database().query(count).await.unwrap());
    store.close().await;
    let path = dir.path().join("data/kepler.db");
    let good = std::fs::read(&path).unwrap();
    let pages = good.len() / 4096;
    let mut rng = fastrand::Rng::with_seed(7);
    let single = (0..pages).map(|page| vec![page]);
    let several = (0..60).map(|_| (0..4).map(|_| rng.usize(..pages)).collect());
    let (mut anew, mut chunks) = (0, 0);
    for damaged in single.chain(several.collect::<Vec<_>>()) {
        let mut bytes = good.clone();
        damaged.iter().for_each(|page| bytes[page * 4096..][..4096].fill(0xa5));
        std::fs::write(&path, bytes).unwrap();
        std::fs::write(dir.path().join("data/kepler.db.suspect"), "").unwrap();
        let (store, opened) = open(dir.path());
        let left = store.catalog().versions_after(None, 1_000).await.unwrap();
        let left: BTreeSet<u64> = left.iter().map(|survivor| survivor.version.dot.sequence).collect();
        let seen = store
            .database()
            .query(|db| catalog::seen_of(db, &dot(1).origin))
            .await
            .unwrap()
            .unwrap_or_default();
        assert!((1..=NAMES).all(|number| seen.contains(number) == left.contains(&number)), "{damaged:?}");
        assert_eq!(left.len() as u64 >= NAMES - 100, !opened.fresh, "{damaged:?}: {}", left.len());
        if damaged.len() == 1 {
            anew += usize::from(opened.fresh);
            chunks += store.space().usage().await.unwrap().chunks;
        }
        store.close().await;
    }
    assert!(anew < 16 + schema_pages, "{anew} of {pages} cost all names");
    assert!(chunks > 85 * pages as u64, "{chunks} chunks are left with {pages} single pages");
}

/// Whenever the process is stopped meanwhile, the next one goes on.
#[tokio::test]
async fn filling_a_new_database_from_a_damaged_one_goes_on_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let chunks = damaged(dir.path(), "chunk_references").await;
    let data = dir.path().join("data");
    let moved = |name: &str, to: &str| std::fs::rename(data.join(name), data.join(to)).unwrap();
    for stopped in ["before there is a new one", "while it is made", "in the midst of a page"] {
        moved("kepler.db", "kepler.db.damaged");
        match stopped {
            "before there is a new one" => {}
            "while it is made" => drop(schema::open_writer(&data.join("kepler.db")).unwrap()),
            _ => std::fs::write(data.join("kepler.db"), "half a page").unwrap(),
        }
        let (store, opened) = open(dir.path());
        assert!(!opened.fresh, "{stopped}");
        assert_eq!(store.space().usage().await.unwrap().chunks, chunks.len() as u64, "{stopped}");
        store.close().await;
        assert!(!data.join("kepler.db.damaged").exists(), "{stopped}");
        moved("kepler.db", "kepler.db.whole");
        moved("kepler.db.damaged-1", "kepler.db");
        for log in ["kepler.db.damaged-1-wal", "kepler.db.damaged-1-shm"] {
            let _ = std::fs::remove_file(data.join(log));
        }
    }
    // The new one is whole, and only the old one's name is lacking.
    moved("kepler.db", "kepler.db.damaged");
    moved("kepler.db.whole", "kepler.db");
    let (store, opened) = open(dir.path());
    assert!(!opened.fresh && data.join("kepler.db.damaged-1").exists());
    assert_eq!(store.space().usage().await.unwrap().chunks, chunks.len() as u64);
}
