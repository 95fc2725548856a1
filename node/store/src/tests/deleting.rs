//! Promises, deletions by rule, and what the replicator is shown.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::seen::SeenSet;
use kepler_chunks::replicator::holding::{Note, digest_of};
use kepler_chunks::replicator::message::{Holds, Item};
use kepler_chunks::replicator::rules;
use kepler_chunks::replicator::rules::{Claim, DatabaseBindings, GcGrace, KeepReason};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::node_id::NodeId;

use super::*;

/// A node to which nothing is an obstacle, but what is said.
#[derive(Clone, Copy)]
pub(super) struct Calm {
    breaker: bool,
    ready: bool,
}

pub(super) const CALM: Calm = Calm { breaker: false, ready: true };

impl Store {
    pub(super) async fn release_claim(
        &self,
        claim: Claim,
        node: Calm,
    ) -> Result<Result<u64, KeepReason>, DatabaseError> {
        self.release()
            .delete(claim.chunk, move |facts, now| rules::release(&claim, facts, now, node.breaker))
            .await
    }

    pub(super) async fn collect(
        &self,
        chunks: Vec<ChunkId>,
        grace: GcGrace,
        node: Calm,
    ) -> Result<(u64, u64), DatabaseError> {
        self.release()
            .delete_all(chunks, move |facts, now| rules::collect(facts, now, grace, node.ready, node.breaker))
            .await
    }
}

/// Large enough for a file, and a small one that is kept in the database.
fn both(seed: u8) -> [Chunk; 2] {
    [100_000, 100].map(|size| Chunk::new(Codec::Raw, vec![seed; size].into()))
}

pub(super) fn claim(store: &Store, id: ChunkId, dots: &[Dot]) -> Claim {
    let owners: BTreeSet<NodeId> = ["b", "c", "d"].map(|id| id.parse().unwrap()).into();
    Claim {
        chunk: id,
        asked_at: store.now(),
        period: PROMISE,
        promises: owners.clone(),
        owners,
        references: dots.iter().copied().collect(),
        shards: Vec::new(),
    }
}

/// Marks dots as seen, with no version that has them.
pub(super) async fn end(store: &Store, prefix: u64) {
    let mut set = SeenSet::default();
    (1..=prefix).for_each(|n| assert!(set.insert(n)));
    let record = minicbor::to_vec(&set).unwrap();
    let origin = dot(1).origin;
    store
        .database()
        .execute(move |db| {
            db.execute(
                "INSERT INTO seen (owner_node, generation, record) VALUES (?1, ?2, ?3)
                 ON CONFLICT DO UPDATE SET record = excluded.record",
                rusqlite::params![origin.node.as_str(), format!("{:016x}", origin.generation), record],
            )?;
            Ok(())
        })
        .await
        .unwrap();
}

async fn is_here(store: &Store, id: ChunkId) -> bool {
    store.chunks().held(vec![id]).await.unwrap()[0].is_some()
}

pub(super) fn unreferenced(chunks: Vec<ChunkId>) -> Note {
    Note { unreferenced: chunks, ..Note::default() }
}

#[tokio::test]
async fn a_release_takes_file_row_references_and_grace_times_along() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open_plain(dir.path());
    for chunk in both(1) {
        let id = chunk.id();
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        store
            .holdings()
            .note(Note { surplus: vec![(id, vec!["b".parse().unwrap()])], ..Note::default() })
            .await
            .unwrap();
        let released = store.release_claim(claim(&store, id, &[dot(1)]), CALM).await.unwrap();
        assert_eq!(released, Ok(chunk.bytes().len() as u64));
        assert!(!is_here(&store, id).await && !file_of(dir.path(), &chunk).exists());
        assert!(store.dots_of(id).await.unwrap().is_empty());
        assert!(matches!(store.chunks().read(id).await, Err(ReadError::Missing(_))));
        // It can come back, and is not surplus then by what was noted before.
        store.chunks().put(chunk.clone(), &[dot(2)]).await.unwrap();
        let page = store.holdings().page(PassScope::all(), None).await.unwrap();
        assert!(page.holdings.iter().all(|holding| holding.surplus.is_none() && holding.file));
        store.release_claim(claim(&store, id, &[dot(2)]), CALM).await.unwrap().unwrap();
    }
    assert_eq!(
        (store.space().usage().await.unwrap().chunks, store.space().usage().await.unwrap().bytes),
        (0, 0)
    );
}

#[tokio::test]
async fn a_release_is_refused_for_want_of_anything() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for chunk in both(2) {
        let id = chunk.id();
        store.chunks().put(chunk, &[dot(1), dot(2)]).await.unwrap();
        let good = claim(&store, id, &[dot(1), dot(2)]);
        let mut short = good.clone();
        short.promises.pop_first();
        assert_eq!(store.release_claim(short, CALM).await.unwrap(), Err(KeepReason::NoPromise));
        let untold = claim(&store, id, &[dot(1)]);
        assert_eq!(store.release_claim(untold, CALM).await.unwrap(), Err(KeepReason::Referenced));
        let breaker = Calm { breaker: true, ..CALM };
        assert_eq!(store.release_claim(good.clone(), breaker).await.unwrap(), Err(KeepReason::Breaker));
        assert!(store.release().promise(id, vec![dot(1)], PROMISE).await.unwrap());
        assert_eq!(store.release_claim(good, CALM).await.unwrap(), Err(KeepReason::Promised));
        assert!(is_here(&store, id).await);
    }
}

#[tokio::test]
async fn a_promise_is_given_after_hashing_and_begins_anew_with_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [chunk, _] = both(3);
    let id = chunk.id();
    assert!(!store.release().promise(id, vec![dot(1)], PROMISE).await.unwrap(), "it is not here");
    store.chunks().put(chunk.clone(), &[]).await.unwrap();
    assert!(store.release().promise(id, vec![dot(1)], PROMISE).await.unwrap());
    assert_eq!(store.dots_of(id).await.unwrap(), [dot(1)], "the references are adopted");
    store.database().execute(|db| Ok(db.execute("UPDATE promises SET until = 1", [])?)).await.unwrap();
    store.close().await;
    drop(store);
    let (store, _) = open(dir.path());
    store.release().forget_promises().await.unwrap();
    let claimed = claim(&store, id, &[dot(1)]);
    assert_eq!(store.release_claim(claimed, CALM).await.unwrap(), Err(KeepReason::Promised));
    std::fs::write(file_of(dir.path(), &chunk), b"rot").unwrap();
    assert!(matches!(store.release().promise(id, vec![], PROMISE).await, Err(ReadError::Corrupt(_))));
}

#[tokio::test]
async fn what_nothing_refers_to_is_collected_after_its_grace_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open_plain(dir.path());
    let [large, small] = both(4);
    let [unseen, recovered] = both(5);
    for chunk in [&large, &small] {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    store.chunks().put(unseen.clone(), &[dot(1), dot(9)]).await.unwrap();
    store.chunks().put(recovered.clone(), &[dot(1)]).await.unwrap();
    store.references().mark_recovered(recovered.id()).await.unwrap();
    let all = vec![large.id(), small.id(), unseen.id(), recovered.id()];
    let collect = async |grace: u64, conditions: Calm| {
        store.collect(all.clone(), GcGrace::new(Duration::from_millis(grace)), conditions).await.unwrap()
    };
    assert_eq!(collect(0, CALM).await, (0, 0), "no dot is seen");
    end(&store, 3).await;
    assert_eq!(collect(0, CALM).await, (0, 0), "no grace was begun");
    store.holdings().note(unreferenced(all.clone())).await.unwrap();
    assert_eq!(collect(3_600_000, CALM).await, (0, 0), "the grace period is not over");
    assert_eq!(collect(0, Calm { ready: false, ..CALM }).await, (0, 0));
    assert_eq!(collect(0, Calm { breaker: true, ..CALM }).await, (0, 0));
    // A reference that comes again ends the grace period.
    store.chunks().put(small.clone(), &[dot(2)]).await.unwrap();
    assert_eq!(collect(0, CALM).await, (1, large.bytes().len() as u64));
    store.holdings().note(unreferenced(all.clone())).await.unwrap();
    assert_eq!(collect(0, CALM).await, (1, small.bytes().len() as u64));
    assert!(is_here(&store, unseen.id()).await && is_here(&store, recovered.id()).await);
    // Lost references are not found again by fetching the bytes anew.
    store.database().execute({
        let id = recovered.id().to_string();
        move |db| Ok(db.execute("UPDATE packed_chunks SET bytes = x'00' WHERE number = (SELECT packed FROM chunks WHERE id = ?1)", [id])?)
    }).await.unwrap();
    assert_eq!(
        store.scrubber().quarantine(recovered.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::SetAside
    );
    store.chunks().put(recovered.clone(), &[]).await.unwrap();
    store.holdings().note(unreferenced(all.clone())).await.unwrap();
    assert_eq!(collect(0, CALM).await, (0, 0), "a recovered chunk stays recovered");
}

#[tokio::test]
async fn a_deletion_that_a_crash_cut_short_is_finished_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks = both(6);
    for chunk in &chunks {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    store.database().execute(|db| Ok(db.execute("UPDATE chunks SET gone = 1", [])?)).await.unwrap();
    for chunk in &chunks {
        assert!(!is_here(&store, chunk.id()).await, "what is gone is not here");
        assert!(matches!(store.chunks().read(chunk.id()).await, Err(ReadError::Missing(_))));
        assert!(!store.chunks().adopt(chunk.id(), &[dot(2)]).await.unwrap(), "and counts as no hit");
        assert!(
            !store.release().promise(chunk.id(), vec![], PROMISE).await.unwrap(),
            "and is not vouched for"
        );
    }
    store.close().await;
    drop(store);
    let (store, _) = open(dir.path());
    for chunk in &chunks {
        assert!(!is_here(&store, chunk.id()).await && !file_of(dir.path(), chunk).exists());
        assert!(store.dots_of(chunk.id()).await.unwrap().is_empty());
    }
    assert_eq!(store.space().usage().await.unwrap().bytes, 0);
}

#[tokio::test]
async fn a_page_tells_of_files_references_and_graces() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks: Vec<Chunk> = (10..40).flat_map(both).collect();
    for chunk in &chunks {
        store.chunks().put(chunk.clone(), &[dot(1), dot(7)]).await.unwrap();
    }
    end(&store, 3).await;
    let lost = &chunks[0];
    std::fs::remove_file(file_of(dir.path(), lost)).unwrap();
    let owners: Vec<NodeId> = vec!["b".parse().unwrap(), "c".parse().unwrap()];
    let note = Note {
        surplus: vec![(chunks[1].id(), owners.clone())],
        unreferenced: vec![chunks[2].id()],
        ..Note::default()
    };
    store.holdings().note(note).await.unwrap();
    let page = store.holdings().page(PassScope::all(), None).await.unwrap();
    assert_eq!((page.holdings.len(), page.more), (chunks.len(), false));
    assert!(page.holdings.is_sorted_by_key(|holding| holding.chunk.to_string()));
    for holding in &page.holdings {
        assert_eq!(holding.file, holding.chunk != lost.id(), "{}", holding.chunk);
        assert!(holding.kept, "dot 7 was never seen");
        assert_eq!(holding.references, digest_of(&[dot(7)]), "dot 1 has ended");
        let surplus = holding.surplus.as_ref().map(|surplus| surplus.owners.clone());
        assert_eq!(surplus, (holding.chunk == chunks[1].id()).then(|| owners.clone()));
        assert_eq!(holding.unreferenced_for.is_some(), holding.chunk == chunks[2].id());
    }
    let after = page.holdings[9].chunk;
    assert_eq!(
        store.holdings().page(PassScope::all(), Some(after)).await.unwrap().holdings[0].chunk,
        page.holdings[10].chunk
    );

    let item = |chunk: &Chunk, dots: &[Dot]| Item { chunk: chunk.id(), references: digest_of(dots) };
    let asked = vec![
        item(lost, &[dot(7)]),
        item(&chunks[1], &[dot(7)]),
        item(&chunks[2], &[dot(8)]),
        item(&chunk("nowhere"), &[]),
    ];
    let looked = store.holdings().look(asked).await.unwrap();
    assert_eq!(looked, [Holds::Lacks, Holds::Same, Holds::Other, Holds::Lacks]);
}

#[tokio::test]
async fn the_scrub_goes_on_where_it_was_and_finds_what_is_rotten_or_gone() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks: Vec<Chunk> = (50..60).flat_map(both).collect();
    for chunk in &chunks {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    std::fs::write(file_of(dir.path(), &chunks[0]), b"rot").unwrap();
    std::fs::remove_file(file_of(dir.path(), &chunks[2])).unwrap();
    let first = store.scrubber().scrub(false, 7).await.unwrap();
    assert_eq!((first.checked, first.finished), (7, false));
    store.close().await;
    drop(store);
    let (store, _) = open(dir.path());
    let mut bad: BTreeSet<ChunkId> = first.bad.into_iter().collect();
    let mut checked = first.checked;
    loop {
        let step = store.scrubber().scrub(false, 7).await.unwrap();
        checked += step.checked;
        bad.extend(step.bad);
        if step.finished {
            break;
        }
    }
    assert_eq!(bad, BTreeSet::from([chunks[0].id(), chunks[2].id()]));
    assert_eq!(checked, chunks.len() as u64, "each once");
    assert!(store.scrubber().scrubbed_at().await.unwrap().is_some());
    assert!(!is_here(&store, chunks[0].id()).await);
    assert_eq!(store.dots_of(chunks[0].id()).await.unwrap(), [dot(1)], "they hold again once it is back");
    let page = store.holdings().page(PassScope::all(), None).await.unwrap();
    let lost: BTreeSet<_> = page.holdings.iter().filter(|h| !h.file && h.kept).map(|h| h.chunk).collect();
    assert_eq!(lost, bad, "each pass finds them lacking until they are back");
    let listed: Vec<String> = page.holdings.iter().map(|h| h.chunk.to_string()).collect();
    assert!(listed.is_sorted() && listed.len() == chunks.len(), "{listed:?}");
    store.chunks().put(chunks[0].clone(), &[]).await.unwrap();
    let back = store.holdings().page(PassScope::all(), None).await.unwrap().holdings;
    assert!(back.iter().any(|h| h.chunk == chunks[0].id() && h.file && h.kept));
}

#[tokio::test]
async fn logs_of_a_lost_database_end_and_others_do_not() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let of = |node: &str, generation| Dot {
        origin: Origin { node: node.parse().unwrap(), generation },
        sequence: 5,
    };
    let (gone, other, longer) = (of("node-x", 3), of("node-y", 3), of("node-x.1", 3));
    let [a, b] = both(7);
    let successor = DatabaseId([9; 16]);
    let new = of("node-x", successor.generation(3));
    store.chunks().put(a.clone(), &[gone]).await.unwrap();
    store.chunks().put(b.clone(), &[other, longer, new]).await.unwrap();
    let dropped = |now| [("node-x".parse().unwrap(), now)].into();
    let databases = [("node-x".parse().unwrap(), successor)].into();
    store
        .cluster()
        .note_databases(DatabaseBindings { databases, dropped: dropped(Some(successor)) })
        .await
        .unwrap();
    let kept = |id| {
        let store = store.clone();
        async move { store.references().kept(vec![id]).await.unwrap().remove(0).unwrap().dots }
    };
    assert!(kept(a.id()).await.is_empty());
    assert_eq!(kept(b.id()).await.len(), 3, "the log of the new database goes on");
    let later = DatabaseBindings { databases: [].into(), dropped: dropped(None) };
    store.cluster().note_databases(later.clone()).await.unwrap();
    assert_eq!(store.cluster().noted_databases().await.unwrap(), later);
    assert_eq!(kept(b.id()).await.len(), 2, "the member is gone");
    assert!(PROMISE > rules::PROMISE_VALID);
}

#[tokio::test]
async fn a_long_promise_outlasts_a_later_short_one_and_a_restart_with_a_short_setting() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [long, short] = both(7);
    for (chunk, period) in [(&long, PROMISE), (&short, Duration::ZERO)] {
        store.chunks().put(chunk.clone(), &[]).await.unwrap();
        assert!(store.release().promise(chunk.id(), Vec::new(), period).await.unwrap());
    }
    assert!(store.release().promise(long.id(), Vec::new(), Duration::ZERO).await.unwrap());
    store.close().await;

    let (store, _) = Store::open(Config { promise: Duration::ZERO, ..config(dir.path()) }).unwrap();
    let release = async |id| store.release_claim(claim(&store, id, &[]), CALM).await.unwrap();
    assert_eq!(release(long.id()).await, Err(KeepReason::Promised));
    assert_eq!(release(short.id()).await, Ok(100));
}

#[tokio::test]
async fn chunks_whose_references_were_lost_go_once_they_are_counted_and_none_of_another_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let (home, other) = (ClusterId([1; 16]), ClusterId([2; 16]));
    let [wanted, unwanted] = ["wanted", "unwanted"].map(large);
    let lose = || std::fs::remove_file(dir.path().join("data/kepler.db")).unwrap();
    let (store, _) = open(dir.path());
    assert!(store.cluster().is_home(home).await.unwrap(), "nothing says otherwise");
    for chunk in [&wanted, &unwanted] {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    store.close().await;
    lose();
    let (store, _) = open(dir.path());
    assert!(store.cluster().is_home(home).await.unwrap() && !store.cluster().is_home(other).await.unwrap());
    let all = vec![wanted.id(), unwanted.id()];
    store.holdings().note(unreferenced(all.clone())).await.unwrap();
    assert_eq!(
        store.collect(all.clone(), GcGrace::new(Duration::ZERO), CALM).await.unwrap(),
        (0, 0),
        "in doubt"
    );
    let doubts = store.references().doubts();
    store.references().refer(vec![(wanted.id(), dot(9))]).await.unwrap();
    store.chunks().put(chunk("late"), &[]).await.unwrap();
    store.references().mark_recovered(chunk("late").id()).await.unwrap();
    assert!(!store.references().trust(doubts).await.unwrap(), "one came into doubt meanwhile");
    assert!(store.references().trust(store.references().doubts()).await.unwrap());
    assert_eq!(store.collect(all, GcGrace::new(Duration::ZERO), CALM).await.unwrap().0, 1);
    assert!(is_here(&store, wanted.id()).await && !is_here(&store, unwanted.id()).await);
    store.close().await;

    std::fs::remove_file(dir.path().join("data/cluster")).unwrap();
    lose();
    let (store, _) = open(dir.path());
    assert!(!store.cluster().is_home(home).await.unwrap(), "nobody knows");
    store.close().await;
    std::fs::remove_dir_all(dir.path().join("data/chunks")).unwrap();
    lose();
    let (store, _) = open(dir.path());
    assert!(store.cluster().is_home(other).await.unwrap(), "nothing is here");
}

#[tokio::test]
async fn garbage_and_unfinished_uploads_are_transient_before_any_pass_has_seen_them() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    keep(
        &store,
        vec![survivor("deleted", 1, 1, true), survivor("kept", 2, 1, true), survivor("part", 3, 1, true)],
    )
    .await;
    end(&store, 3).await;
    let put = async |size: usize, dots: &[Dot]| {
        store.chunks().put(Chunk::new(Codec::Raw, vec![0; size].into()), dots).await.unwrap();
    };
    put(1, &[dot(1)]).await;
    put(10, &[dot(1), dot(2)]).await;
    put(100, &[dot(3)]).await;
    store
        .database()
        .execute(|db| Ok(db.execute_batch("DELETE FROM pending_chunks; DELETE FROM ended_dots")?))
        .await
        .unwrap();
    let transient = async |parts: &[Dot]| {
        store.holdings().transient(parts.iter().copied().collect(), u64::MAX).await.unwrap()
    };
    assert_eq!(transient(&[]).await.examined, 0);

    remove_where(&store, "name = 'deleted'").await;
    assert_eq!(transient(&[]).await.bytes, 1);
    put(1_000, &[dot(4)]).await;
    assert_eq!(transient(&[]).await.bytes, 1_001);
    assert_eq!(transient(&[dot(3)]).await.bytes, 1_101);
}

#[tokio::test]
async fn an_abandoned_write_takes_along_only_what_nothing_else_has_referred_to() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [ended, live, abandoned, running] = [1, 2, 3, 4].map(dot);
    keep(&store, vec![survivor("live", 2, 1, true)]).await;
    end(&store, 2).await;
    let kept = [
        ("published after all", vec![live]),
        ("in its grace period", vec![abandoned, ended]),
        ("of a running upload", vec![abandoned, running]),
        ("in doubt", vec![abandoned]),
        ("promised", vec![abandoned]),
    ];
    for (text, dots) in &kept {
        store.chunks().put(chunk(text), dots).await.unwrap();
    }
    store.references().mark_recovered(chunk("in doubt").id()).await.unwrap();
    assert!(store.release().promise(chunk("promised").id(), Vec::new(), PROMISE).await.unwrap());
    let own = (0..=crate::chunks::release::DISCARDED_AT_ONCE).map(|number| chunk(&number.to_string()));
    let own = own.chain([large("own")]).map(|chunk| Entry { chunk, dots: vec![abandoned], recovered: false });
    assert!(store.chunks().put_all(own.collect()).await.iter().all(Result::is_ok));

    assert_eq!(
        store.release().discard([abandoned].into(), true).await.unwrap(),
        0,
        "too many members are dead"
    );
    assert!(store.release().discard([abandoned, live].into(), false).await.unwrap() > 0);
    assert_eq!(store.space().usage().await.unwrap().chunks, kept.len() as u64);
    for (text, _) in kept {
        assert!(is_here(&store, chunk(text).id()).await, "{text}");
    }
}
