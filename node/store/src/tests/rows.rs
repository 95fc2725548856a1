//! The rows of chunks in the database and in memory, which the simulation uses, do the same.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;
use kepler_catalog::seen::{Seen, SeenSet};
use kepler_chunks::replicator::holding::{Holding, Note, digest_of};
use kepler_chunks::replicator::memory::{ChunkRows, Judge};
use kepler_chunks::replicator::message::Item;
use kepler_chunks::replicator::rules::{DatabaseBindings, GcGrace, Reference};

use super::deleting::{CALM, claim, end, unreferenced};
use super::*;

/// Dots in use: the first four were seen, and the second of them survives.
const DOTS: u64 = 6;
const SEEN: u64 = 4;
const LIVE: u64 = 2;

/// What a reference is worth, by what the catalog was told.
fn worth(dot: &Dot) -> Reference {
    let mut set = SeenSet::default();
    (1..=SEEN).for_each(|sequence| assert!(set.insert(sequence)));
    let mut seen = Seen::default();
    seen.set_origin(dot.origin, set);
    Reference::judge(dot, &seen, *dot == super::dot(LIVE), dot.origin == gone().origin)
}

/// Of a log that nobody has any more.
fn gone() -> Dot {
    Dot { origin: Origin { node: "node-x".parse().unwrap(), generation: 7 }, sequence: DOTS }
}

fn some_dots(rng: &mut Rng) -> Vec<Dot> {
    let sequences: BTreeSet<u64> = (0..rng.usize(..3)).map(|_| rng.u64(1..=DOTS)).collect();
    let gone = (rng.u8(..6) == 0).then(gone);
    sequences.into_iter().map(dot).chain(gone).collect()
}

fn some<T: Clone>(rng: &mut Rng, of: &[T]) -> Vec<T> {
    of.iter().filter(|_| rng.u8(..3) == 0).cloned().collect()
}

/// A holding without times: clocks differ by what a step takes.
fn timeless(holding: Holding) -> (ChunkId, String) {
    let Holding {
        chunk, size, file, kept, recovered, lost, live, references, unreferenced_for, surplus, ..
    } = holding;
    let surplus = surplus.map(|surplus| surplus.owners);
    // The size of what is not here is known to one of them alone, and used by none.
    let size = if file { size } else { 0 };
    let graces = (unreferenced_for.is_some(), surplus);
    (chunk, format!("{:?}", (size, file, kept, recovered, lost, live, references, graces)))
}

struct Both {
    dir: tempfile::TempDir,
    store: Store,
    rows: ChunkRows,
    chunks: Vec<Chunk>,
    /// Copies that were released, and that were collected.
    deleted: [usize; 2],
}

impl Both {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open_plain(dir.path());
        keep(&store, vec![survivor("live", LIVE, 1, true)]).await;
        end(&store, SEEN).await;
        let dropped = [(gone().origin.node, None)].into();
        store.cluster().note_databases(DatabaseBindings { databases: [].into(), dropped }).await.unwrap();
        let chunks = (0..6).map(|n| if n % 2 == 0 { large(&n.to_string()) } else { chunk(&n.to_string()) });
        Self { rows: ChunkRows::default(), store, chunks: chunks.collect(), dir, deleted: [0; 2] }
    }

    fn judge(&self) -> Judge<'static> {
        let gc_grace = GcGrace::new(Duration::ZERO);
        Judge { worth: &worth, now: self.store.now(), breaker: false, ready: true, gc_grace }
    }

    /// Does one thing with both, and compares what they answer.
    async fn step(&mut self, rng: &mut Rng) {
        let chunk = self.chunks[rng.usize(..self.chunks.len())].clone();
        let (id, size, dots) = (chunk.id(), chunk.bytes().len() as u64, some_dots(rng));
        let ids: Vec<ChunkId> = self.chunks.iter().map(Chunk::id).collect();
        match rng.u8(..16) {
            0..5 => {
                self.store.chunks().put(chunk, &dots).await.unwrap();
                assert!(self.rows.enter(id, size, &dots, false));
            }
            5 => {
                let here = self.store.chunks().adopt(id, &dots).await.unwrap();
                assert_eq!(here, self.rows.has(&id), "a hit");
                if here {
                    assert!(self.rows.enter(id, size, &dots, false));
                }
            }
            6 => {
                let promised = self.store.release().promise(id, dots.clone(), PROMISE).await.unwrap();
                assert_eq!(promised, self.rows.promise(self.store.now(), id, &dots, PROMISE), "a promise");
            }
            7..10 => {
                let owners = vec!["b".parse().unwrap()];
                let surplus = some(rng, &ids).into_iter().map(|id| (id, owners.clone())).collect();
                let (wanted, unreferenced, referenced) = (some(rng, &ids), some(rng, &ids), some(rng, &ids));
                let note = Note { surplus, wanted, unreferenced, referenced, ..Note::default() };
                self.store.holdings().note(note.clone()).await.unwrap();
                self.rows.note(self.store.now(), note);
            }
            10 | 11 => {
                let claimed = claim(&self.store, id, &dots);
                let released = self.rows.release(&self.judge(), &claimed);
                assert_eq!(self.store.release_claim(claimed, CALM).await.unwrap(), released, "a release");
                if released.is_ok() {
                    self.deleted[0] += 1;
                    self.rows.forget(&id);
                }
            }
            12 | 13 => {
                if rng.bool() {
                    self.store.holdings().note(unreferenced(ids.clone())).await.unwrap();
                    self.rows.note(self.store.now(), unreferenced(ids.clone()));
                }
                let some = some(rng, &ids);
                let judge = self.judge();
                let collected = self.rows.collect(&judge, &some);
                let sum = (collected.len() as u64, collected.iter().map(|(_, size)| size).sum());
                assert_eq!(
                    self.store.collect(some, judge.gc_grace, CALM).await.unwrap(),
                    sum,
                    "a collection"
                );
                self.deleted[1] += collected.len();
                collected.iter().for_each(|(id, _)| self.rows.forget(id));
            }
            14 if self.rows.has(&id) && size > SMALL_BYTES as u64 => {
                std::fs::write(file_of(self.dir.path(), &chunk), "rot").unwrap();
                assert_eq!(
                    self.store.scrubber().quarantine(id, Unreadable::Stays).await.unwrap(),
                    RecheckOutcome::SetAside
                );
                self.rows.set_aside(&id);
            }
            14 => {
                if self.rows.has(&id) {
                    self.store.references().mark_recovered(id).await.unwrap();
                    assert!(self.rows.enter(id, size, &[], true));
                }
            }
            _ => {
                self.store.references().refer(vec![(id, dot(LIVE))]).await.unwrap();
                assert!(self.store.references().trust(self.store.references().doubts()).await.unwrap());
                let needs = |needed: &ChunkId| if *needed == id { vec![dot(LIVE)] } else { Vec::new() };
                self.rows.recount(needs);
            }
        }
    }

    async fn compare(&mut self) {
        let page = self.store.holdings().page(PassScope::all(), None).await.unwrap();
        let judge = self.judge();
        let expected = self.rows.page(&judge, &PassScope::all(), None, |_| true);
        let [found, expected] =
            [page, expected].map(|page| page.holdings.into_iter().map(timeless).collect::<BTreeMap<_, _>>());
        assert_eq!(found, expected);
        let ids: Vec<ChunkId> = self.chunks.iter().map(Chunk::id).collect();
        let kept = self.store.references().kept(ids.clone()).await.unwrap();
        let kept: Vec<_> = kept.into_iter().map(|kept| kept.map(|kept| kept.dots)).collect();
        let expected: Vec<_> = ids.iter().map(|id| self.rows.references(&worth, id)).collect();
        assert_eq!(kept, expected);
        for id in &ids {
            assert_eq!(self.store.references().need(*id).await.unwrap(), self.rows.need(&worth, id));
        }
        for dots in [vec![], vec![dot(LIVE)], vec![dot(LIVE), dot(DOTS)]] {
            let references = digest_of(&dots);
            let items: Vec<Item> = ids.iter().map(|id| Item { chunk: *id, references }).collect();
            assert_eq!(
                self.store.holdings().look(items.clone()).await.unwrap(),
                self.rows.look(&worth, &items, |_| true)
            );
        }
    }
}

#[tokio::test]
async fn rows_in_the_database_do_as_those_in_memory() {
    let mut deleted = [0; 2];
    for seed in 0..24 {
        let (mut rng, mut both) = (Rng::with_seed(seed), Both::new().await);
        for step in 0..80 {
            both.step(&mut rng).await;
            if step % 4 == 3 {
                both.compare().await;
            }
        }
        (0..2).for_each(|kind| deleted[kind] += both.deleted[kind]);
    }
    assert!(deleted.iter().all(|count| *count > 10), "hardly anything was deleted: {deleted:?}");
}
