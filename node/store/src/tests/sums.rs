//! The inventory's incremental state follows every change, and the scrub notices where it has not.

use std::time::Duration;

use kepler_chunks::replicator::holding::{Holding, Item, MAX_DEPTH, Note, PAGE, Prefix};
use kepler_chunks::replicator::rules::GcGrace;
use kepler_chunks::replicator::sums::{Cuts, Sums};
use kepler_types::ring::{Ring, WeightedNode};

use super::deleting::{CALM, claim, end};
use super::*;

pub(super) const HOUR: Duration = Duration::from_secs(3600);

async fn sums(store: &Store, grace: Duration) -> Sums {
    store.holdings().sums(Cuts::default(), GcGrace::new(grace), true).await.unwrap()
}

async fn read(store: &Store, scope: PassScope) -> Vec<Holding> {
    let mut all: Vec<Holding> = Vec::new();
    loop {
        let page = store.holdings().page(scope.clone(), all.last().map(|last| last.chunk)).await.unwrap();
        all.extend(page.holdings);
        if !page.more {
            return all;
        }
    }
}

/// Notes what the replicator of a single node would.
async fn settle(store: &Store, holdings: &[Holding]) {
    let mut note = Note::default();
    for &Holding { chunk, references, kept, live, file, unseen, recovered, unreferenced_for, .. } in holdings
    {
        if !kept {
            note.unreferenced.push(chunk);
            note.queued.push(chunk);
        } else if unreferenced_for.is_some() {
            note.referenced.push(chunk);
        } else if live && file && !unseen && !recovered {
            note.settled.push(Item { chunk, references });
        }
    }
    store.holdings().note(note).await.unwrap();
}

/// Runs a pass, and returns how many chunks it read.
pub(super) async fn pass(store: &Store, grace: Duration) -> usize {
    sums(store, grace).await;
    let pending = read(store, PassScope::default()).await;
    settle(store, &pending).await;
    pending.len()
}

async fn execute(store: &Store, sql: &str) {
    let sql = sql.to_owned();
    store.database().execute(move |db| Ok(db.execute_batch(&sql)?)).await.unwrap();
}

pub(super) async fn drift(store: &Store) -> u64 {
    let mut drifted = 0;
    loop {
        let step = store.scrubber().scrub(false, 100).await.unwrap();
        drifted += step.drifted;
        if step.finished {
            return drifted;
        }
    }
}

/// A store whose settled chunks all belong to the versions 1 and 2.
async fn settled(dir: &Path, chunks: usize) -> Store {
    let (store, _) = open(dir);
    keep(&store, vec![survivor("one", 1, 1, true), survivor("two", 2, 1, true)]).await;
    end(&store, 4).await;
    let entry = |number: usize| {
        let codec = if number % 5 == 4 { Codec::DagPb } else { Codec::Raw };
        Entry {
            chunk: Chunk::new(codec, number.to_string().into()),
            dots: vec![dot(1), dot(2)],
            recovered: false,
        }
    };
    assert!(store.chunks().put_all((0..chunks).map(entry).collect()).await.iter().all(Result::is_ok));
    assert_eq!(pass(&store, HOUR).await, chunks);
    store
}

#[tokio::test]
async fn a_pass_reads_only_what_has_changed_or_is_due_or_in_scope() {
    let dir = tempfile::tempdir().unwrap();
    let many = PAGE + 1;
    settled(dir.path(), many).await.close().await;
    let (store, _) = open(dir.path());
    assert_eq!(pass(&store, HOUR).await, 0);

    let ids = |holdings: Vec<Holding>| holdings.into_iter().map(|holding| holding.chunk).collect::<Vec<_>>();
    let mut expected = ids(read(&store, PassScope::all()).await);
    assert_eq!(expected.len(), many);
    let mut scope = PassScope::default();
    scope.widen(expected.iter().step_by(3).map(|id| Prefix::of(id.key(), MAX_DEPTH)));
    expected.retain(|id| scope.contains(id.key()));
    assert_eq!(ids(read(&store, scope).await), expected);

    let uncut = sums(&store, HOUR).await.ranges;
    let ring = Ring::build(1, [WeightedNode { id: dot(1).origin.node, zone: None, capacity: 1 }]);
    let cut = store.holdings().sums(Cuts::of(&ring), GcGrace::new(HOUR), true).await.unwrap().ranges;
    assert!(cut.len() > uncut.len());
    assert_eq!(drift(&store).await, 0);

    remove_where(&store, "true").await;
    assert_eq!(pass(&store, HOUR).await, many);
    assert_eq!(pass(&store, HOUR).await, 0, "garbage waits in its queue");
    let waiting = sums(&store, HOUR).await;
    assert!(waiting.ranges.is_empty() && waiting.next_due.is_some());
    assert_eq!(pass(&store, Duration::ZERO).await, many);
}

#[tokio::test]
async fn an_ended_reference_goes_after_the_grace_unless_its_version_returns_or_its_chunk_is_garbage() {
    let dir = tempfile::tempdir().unwrap();
    let store = settled(dir.path(), 600).await;
    let dots = async || store.dots_of(chunk("0").id()).await.unwrap();
    // A failed upload, which never had a version.
    store.chunks().put(chunk("0"), &[dot(3)]).await.unwrap();
    remove_where(&store, "sequence = 1").await;
    pass(&store, HOUR).await;
    pass(&store, HOUR).await;
    store.holdings().sums(Cuts::default(), GcGrace::new(Duration::ZERO), false).await.unwrap();
    assert_eq!(dots().await, [1, 2, 3].map(dot));

    keep(&store, vec![survivor("one", 1, 1, true)]).await;
    assert_eq!(pass(&store, Duration::ZERO).await, 600);
    assert_eq!(dots().await, [1, 2].map(dot));

    remove_where(&store, "true").await;
    pass(&store, HOUR).await;
    sums(&store, Duration::ZERO).await;
    assert_eq!(dots().await, [1, 2].map(dot), "garbage keeps them");

    keep(&store, vec![survivor("two", 2, 1, true)]).await;
    pass(&store, HOUR).await;
    pass(&store, Duration::ZERO).await;
    assert_eq!(dots().await, [dot(2)]);
    let left = |db: &Connection| Ok(db.prepare("SELECT 1 FROM chunks WHERE file_id NOT NULL")?.exists([])?);
    assert!(!store.database().query(left).await.unwrap());
}

#[tokio::test]
async fn nothing_drifts_whatever_changes_during_a_pass() {
    let dir = tempfile::tempdir().unwrap();
    let store = settled(dir.path(), 4).await;
    let mut rng = fastrand::Rng::with_seed(1);
    let mut pending = Vec::new();
    for step in 0..450 {
        match step % 3 {
            0 => drop(sums(&store, HOUR).await),
            1 => pending = read(&store, PassScope::default()).await,
            _ => settle(&store, &pending).await,
        }
        let chunk = chunk(&rng.u8(..4).to_string());
        let id = chunk.id();
        let sequence = rng.u64(1..=4);
        match rng.u8(..12) {
            0 | 1 => store.chunks().put(chunk, &[dot(sequence)]).await.unwrap(),
            2 => keep(&store, vec![survivor("file", sequence, 1, true)]).await,
            3 => remove_where(&store, &format!("sequence = {sequence}")).await,
            4 => drop(store.release_claim(claim(&store, id, &[1, 2, 3, 4].map(dot)), CALM).await.unwrap()),
            5 => store.database().execute(move |db| Ok(chunks::forget_lost(db, &id)?)).await.unwrap(),
            6 => store.references().mark_recovered(id).await.unwrap(),
            7 | 8 => assert!(store.references().trust(store.references().doubts()).await.unwrap()),
            _ => {}
        }
        if step % 9 == 8 {
            assert_eq!(drift(&store).await, 0, "step {step}");
        }
    }
}

#[tokio::test]
async fn the_scrub_reports_and_corrects_each_kind_of_drift() {
    for damage in [
        "DELETE FROM chunk_sums",
        "UPDATE chunks SET counted = 7",
        "UPDATE chunks SET counted = NULL",
        "DELETE FROM files WHERE sequence = 1; DELETE FROM ended_dots",
        "DELETE FROM chunks; DELETE FROM pending_chunks",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = settled(dir.path(), 5).await;
        execute(&store, damage).await;
        assert!(drift(&store).await >= 5, "{damage}");
        pass(&store, HOUR).await;
        assert_eq!(drift(&store).await, 0, "{damage}");
    }
}

#[tokio::test]
async fn a_sample_notices_a_missing_file() {
    let dir = tempfile::tempdir().unwrap();
    let store = settled(dir.path(), 300).await;
    store.chunks().put(large("photo"), &[dot(1)]).await.unwrap();
    assert_eq!(pass(&store, HOUR).await, 1);
    let lacks_files = async || sums(&store, HOUR).await.lacks_files | sums(&store, HOUR).await.lacks_files;
    assert!(!lacks_files().await);
    std::fs::remove_file(file_of(dir.path(), &large("photo"))).unwrap();
    assert!(lacks_files().await);
}

#[tokio::test]
async fn only_a_finished_scrub_in_the_past_postpones_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let store = settled(dir.path(), 3).await;
    let is_known = async || store.scrubber().last_scrub().await.unwrap().is_some();
    assert!(!is_known().await);
    for (limit, finishes) in [(9, true), (1, false), (9, true)] {
        store.scrubber().scrub(false, limit).await.unwrap();
        assert_eq!(is_known().await, finishes);
    }
    execute(&store, "UPDATE meta SET value = 2 * value WHERE key = 'scrub_ended'").await;
    assert!(!is_known().await);
}
