//! Small chunks in sealed packs, and the mirrors of those. The test `disks::crowded` has them leave a full data directory.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::time::Duration;

use kepler_api::{DiskAction, DiskId, DiskRequest, DiskState};

use super::copies::learn;
use super::*;
use crate::chunks::blobs::sealed::MOST_ROTTEN;
use crate::chunks::repack::PACK_CHUNKS;
use crate::recovery::copies::mirrors::VERIFIED_EVERY;
use crate::recovery::offline::{OfflineDatabase, Remains, database_copies, read_chunk_file};

/// A node with the chunk disks `a` and `b`, whose chunks were sealed for its first database copy.
struct Node {
    dir: tempfile::TempDir,
    store: Store,
    chunks: Vec<Chunk>,
    writes: u64,
}

fn settings(dir: &Path) -> Config {
    Config { chunk_dirs: vec![dir.join("a"), dir.join("b")], ..config(dir) }
}

fn rot(pack: &Path) {
    fs::OpenOptions::new().write(true).open(pack).unwrap().write_all_at(b"?", 0).unwrap();
}

impl Node {
    /// With one pack, from a row, a manifest and an open pack.
    async fn new() -> Self {
        let mut chunks = vec![chunk("row"), Chunk::new(Codec::DagPb, Bytes::from_static(b"manifest"))];
        chunks.extend((10..28).map(|number| chunk(&number.to_string().repeat(30_000))));
        Self::with(chunks).await
    }

    async fn with(chunks: Vec<Chunk>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        ["a", "b"].iter().for_each(|name| fs::create_dir(dir.path().join(name)).unwrap());
        let store = Store::open(settings(dir.path())).unwrap().0;
        let entry = |chunk: &Chunk| Entry { chunk: chunk.clone(), dots: vec![dot(1)], recovered: false };
        assert!(store.chunks().put_all(chunks.iter().map(entry).collect()).await.iter().all(Result::is_ok));
        let mut node = Self { dir, store, chunks, writes: 0 };
        node.settle().await;
        node.copy().await;
        node
    }

    /// With that pack on `a`.
    async fn on_a() -> Self {
        let mut node = Self::new().await;
        node.store.close().await;
        node.rename("data/sealed-packs", "a/sealed-packs");
        node.remove_mirrors();
        node.start().await;
        assert_eq!(node.counts().await, [0, 20, 0]);
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn remove(&self, folder: &str) {
        fs::remove_dir_all(self.path(folder)).unwrap();
    }

    fn remove_mirrors(&self) {
        ["a/database-copies", "b/database-copies"].iter().for_each(|name| self.remove(name));
    }

    /// Takes `a` away until its rows are dropped, and brings it back.
    async fn interrupt_a(&self) {
        self.rename("a", "away");
        self.settle().await;
        assert_eq!(self.counts().await, [0, 0, 0]);
        self.rename("away", "a");
        self.settle().await;
    }

    fn packs(&self, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path(folder).join("sealed-packs")).into_iter().flatten();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    async fn start(&mut self) {
        self.store = Store::open(settings(self.dir.path())).unwrap().0;
        self.settle().await;
    }

    async fn settle(&self) {
        self.store.disks().check().await.unwrap();
        while self.store.disks().work().await.unwrap() != UpkeepOutcome::default() {}
    }

    async fn command(&self, action: DiskAction) {
        let disk = self.path("a").display().to_string();
        self.store.disks().command(DiskRequest { action, disk, force: false }).await.unwrap();
        self.settle().await;
    }

    /// Renews the copies after a write, and returns the new one on `b`.
    async fn copy(&mut self) -> PathBuf {
        self.writes += 1;
        learn(&self.store, &format!("file {}", self.writes), self.writes).await;
        self.store.disks().renew_database_copies(Duration::ZERO).await.unwrap();
        assert_eq!(self.store.disks().status().await.unwrap().pop().unwrap().copy_failure, None);
        database_copies(&Layout { root: self.path("b") }).unwrap().pop().unwrap()
    }

    /// Deletes the last chunks.
    async fn keep_only(&mut self, count: usize) {
        let ids = self.chunks.drain(count..).map(|chunk| chunk.id()).collect();
        self.store.release().delete_all(ids, |_, _| Ok(())).await.unwrap();
        self.settle().await;
    }

    async fn counts(&self) -> Vec<u64> {
        self.store.disks().status().await.unwrap().iter().map(|disk| disk.chunks).collect()
    }

    async fn assert_readable(&self) {
        for chunk in &self.chunks {
            assert!(self.store.chunks().read(chunk.id()).await.unwrap() == *chunk);
        }
    }

    fn assert_in(&self, copy: &Path) {
        let copy = OfflineDatabase::open(copy).unwrap();
        assert!(self.chunks.iter().all(|it| copy.small_pieces(&it.id()).unwrap()[0].1 == *it.bytes()));
    }
}

#[tokio::test]
async fn a_pack_is_limited_in_chunks_and_in_bytes() {
    let rows = (0..=PACK_CHUNKS).map(|number| chunk(&format!("row {number}")));
    let larger = (100..190).map(|number| chunk(&number.to_string().repeat(20_000)));
    let node = Node::with(rows.chain(larger).collect()).await;
    assert_eq!(node.packs("data").len(), 3);
    node.assert_readable().await;
}

#[tokio::test]
async fn copies_share_their_small_chunks_and_one_disk_restores_them_all() {
    let mut node = Node::new().await;
    let mirror = node.packs("b/database-copies").remove(0);
    let inode = fs::metadata(&mirror).unwrap().ino();
    let copy = node.copy().await;
    assert!(fs::metadata(&copy).unwrap().len() < 500_000);
    assert_eq!(fs::metadata(&mirror).unwrap().ino(), inode);
    node.store.close().await;
    node.remove("data");
    node.remove("a");
    node.assert_in(&copy);

    fs::create_dir(node.path("data")).unwrap();
    fs::copy(copy, node.path("data/kepler.db")).unwrap();
    node.store = Store::open(settings(node.dir.path())).unwrap().0;
    node.assert_readable().await;
    node.settle().await;
    node.remove("b/database-copies");
    node.assert_readable().await;
}

#[tokio::test]
async fn a_rotten_mirror_is_written_again_and_a_rotten_pack_is_not_mirrored() {
    let mut node = Node::new().await;
    rot(&node.packs("b/database-copies")[0]);
    for _ in 1..VERIFIED_EVERY {
        node.copy().await;
    }
    let copy = node.copy().await;
    node.assert_in(&copy);

    rot(&node.packs("data")[0]);
    node.chunks.remove(0);
    node.remove("b/database-copies");
    let copy = node.copy().await;
    assert!(node.packs("b/database-copies").is_empty());
    node.assert_in(&copy);
}

#[tokio::test]
async fn a_sealed_chunk_is_stored_again_only_if_it_is_rotten() {
    let mut node = Node::new().await;
    node.remove_mirrors();
    let first = node.chunks[0].clone();
    node.store.chunks().put(first.clone(), &[dot(2)]).await.unwrap();
    assert_eq!(node.store.chunks().refer_known(vec![first.id()], dot(3)).await.unwrap(), [true]);
    assert_eq!(node.store.dots_of(first.id()).await.unwrap(), [1, 2, 3].map(dot));
    rot(&node.packs("data")[0]);
    assert!(matches!(node.store.chunks().read(first.id()).await, Err(ReadError::Corrupt(_))));
    node.store.chunks().put(first.clone(), &[]).await.unwrap();
    node.assert_readable().await;

    node = Node::new().await;
    rot(&node.packs("data")[0]);
    node.remove("a/database-copies");
    node.rename("b/database-copies", "away");
    assert_eq!(node.store.scrubber().scrub(true, 100).await.unwrap().bad, [first.id()]);
    node.rename("away", "b/database-copies");
    let copy = node.copy().await;
    node.assert_in(&copy);
}

#[tokio::test]
async fn deleted_chunks_leave_their_pack_and_then_its_mirrors() {
    let mut node = Node::new().await;
    let before = node.packs("data");
    node.keep_only(15).await;
    assert_eq!(node.packs("data"), before);
    let age = |db: &Connection| Ok(db.execute("UPDATE sealed_packs SET due_at = due_at - 86400", [])?);
    node.store.database().execute(age).await.unwrap();
    node.settle().await;
    assert_ne!(node.packs("data"), before);
    node.keep_only(3).await;
    assert!(fs::metadata(&node.packs("data")[0]).unwrap().len() < 70_000);
    node.assert_readable().await;
    for mirrors in [2, 1] {
        let copy = node.copy().await;
        node.assert_in(&copy);
        assert_eq!(node.packs("b/database-copies").len(), mirrors);
    }
    node.keep_only(0).await;
    assert!(node.packs("data").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_stay_readable_during_a_drain() {
    let node = Node::on_a().await;
    let read = async {
        loop {
            node.assert_readable().await;
        }
    };
    tokio::select!(() = node.command(DiskAction::Drain) => {}, () = read => {});
    assert_eq!(node.store.disks().status().await.unwrap()[1].state, DiskState::Drained);
    assert_eq!(node.counts().await, [20, 0, 0]);
    assert!(node.packs("a").is_empty());
    node.assert_readable().await;
}

#[tokio::test]
async fn a_drain_does_not_end_without_a_sealed_chunk_that_it_cannot_read() {
    let node = Node::on_a().await;
    rot(&node.packs("a")[0]);
    node.command(DiskAction::Drain).await;
    assert_eq!(node.store.disks().status().await.unwrap()[1].state, DiskState::Draining);
    assert_eq!(node.counts().await, [19, 1, 0]);
}

#[tokio::test]
async fn a_pack_returns_with_its_disk_even_after_a_scrub_has_missed_it() {
    let node = Node::on_a().await;
    node.rename("a", "away");
    assert!(node.store.scrubber().scrub(true, 100).await.unwrap().bad.is_empty());
    node.settle().await;
    assert_eq!(node.counts().await, [0, 0, 0]);
    node.rename("away", "a");
    node.settle().await;
    node.assert_readable().await;
    assert_eq!(node.store.dots_of(node.chunks[0].id()).await.unwrap(), [dot(1)]);
}

#[tokio::test]
async fn the_packs_of_a_lost_disk_are_read_and_replaced_from_their_mirrors() {
    let mut node = Node::on_a().await;
    node.copy().await;
    node.remove("a");
    node.settle().await;
    node.assert_readable().await;
    assert!(node.packs("data").is_empty(), "repair waits for the disk");
    node.command(DiskAction::Forget).await;
    node.remove("b/database-copies");
    node.assert_readable().await;
}

#[tokio::test]
async fn packs_outlast_a_damaged_or_lost_database_and_a_damaged_one_is_never_deleted() {
    let mut node = Node::on_a().await;
    node.store.database().execute(|_| Err::<(), _>(columns::damaged("a record"))).await.unwrap_err();
    node.store.close().await;
    node.start().await;
    node.assert_readable().await;
    node.store.close().await;
    node.remove("data");

    let mut exported = BTreeSet::new();
    let visited = Remains::open(&node.path("a")).unwrap().visit_chunk_files(|found| {
        let (id, path) = found?;
        assert!(id.matches(&read_chunk_file(&id, path).unwrap()) && exported.insert(id));
        Ok::<_, DiskError>(())
    });
    assert!(visited.is_ok() && exported.len() == 20);

    rot(&node.packs("a")[0]);
    node.chunks.remove(0);
    node.start().await;
    node.assert_readable().await;
    node.keep_only(0).await;
    assert_eq!(fs::read_dir(node.path("a/quarantine")).unwrap().count(), 1);
}

#[tokio::test]
async fn the_packs_of_an_adopted_disk_are_used_in_place_and_never_deleted() {
    let mut node = Node::on_a().await;
    node.store.close().await;
    node.remove("data");
    node.store =
        Store::open(Config { node: "heir".parse().unwrap(), ..settings(node.dir.path()) }).unwrap().0;
    fs::write(node.path("data/cluster"), "ours").unwrap();
    node.settle().await;
    node.command(DiskAction::Adopt).await;
    node.assert_readable().await;
    let pack = node.packs("a").remove(0);
    node.keep_only(0).await;
    assert!(node.path("a/adopted").join(pack.file_name().unwrap()).exists());
}

#[tokio::test]
async fn a_pack_returns_whole_with_a_damaged_trailer() {
    for wrong in [b'x', b'9'] {
        let node = Node::on_a().await;
        let pack = node.packs("a").remove(0);
        let mut bytes = fs::read(&pack).unwrap();
        bytes.last_chunk_mut::<8>().unwrap()[0] = wrong;
        fs::write(&pack, bytes).unwrap();
        assert_eq!(read_chunk_file(&node.chunks[0].id(), &pack).unwrap(), b"row"[..]);
        node.interrupt_a().await;
        node.assert_readable().await;
    }
}

#[tokio::test]
async fn a_pack_that_returns_ruined_is_written_again_from_its_mirror() {
    let mut node = Node::on_a().await;
    node.copy().await;
    node.remove("b/database-copies");
    fs::write(&node.packs("a")[0], "ruined").unwrap();
    node.interrupt_a().await;
    node.remove("a/database-copies");
    node.assert_readable().await;
}

#[tokio::test]
async fn a_mirror_that_returns_alone_restores_the_chunks_that_are_referenced() {
    let mut node = Node::new().await;
    node.keep_only(15).await;
    node.remove("b/database-copies");
    node.remove("data/sealed-packs");
    node.store.close().await;
    node.rename("a/database-copies", "away");
    node.start().await;
    assert_eq!(node.counts().await, [0, 0, 0]);
    node.store.close().await;
    node.rename("away", "a/database-copies");
    node.start().await;
    assert_eq!(node.counts().await, [15, 0, 0]);
    node.assert_readable().await;
}

#[tokio::test]
async fn a_full_node_frees_deleted_chunks_and_unused_mirrors_at_once() {
    let mut node = Node::new().await;
    let before = node.packs("data");
    node.keep_only(19).await;
    node.store.close().await;
    fs::remove_file(&database_copies(&Layout { root: node.path("b") }).unwrap()[0]).unwrap();
    node.store = Store::open(Config { min_free: 1 << 60, ..settings(node.dir.path()) }).unwrap().0;
    node.settle().await;
    assert!(!before[0].exists());
    node.assert_readable().await;
    node.store.disks().renew_database_copies(Duration::ZERO).await.unwrap();
    assert!(node.packs("b/database-copies").is_empty());
    assert_eq!(node.packs("a/database-copies").len(), 1);
}

#[tokio::test]
async fn a_rotten_chunk_is_read_and_repaired_from_any_intact_mirror() {
    for rotten in ["a/database-copies", "b/database-copies"] {
        let node = Node::new().await;
        rot(&node.packs("data")[0]);
        rot(&node.packs(rotten)[0]);
        assert!(node.store.scrubber().scrub(true, 100).await.unwrap().bad.is_empty());
        node.settle().await;
        node.remove_mirrors();
        node.assert_readable().await;
    }
}

#[tokio::test]
async fn a_found_pack_drops_its_deleted_chunks_once_all_are_judged() {
    let mut node = Node::on_a().await;
    node.interrupt_a().await;
    node.keep_only(19).await;
    assert_eq!(node.packs("a").len(), 1);
    node.store.database().execute(|db| Ok(db.execute("UPDATE chunks SET recovered = 0", [])?)).await.unwrap();
    // The first step may only wrap around.
    node.settle().await;
    node.settle().await;
    assert!(node.packs("a").is_empty());
    node.assert_readable().await;
}

#[tokio::test]
async fn a_rotten_pack_beyond_those_that_are_remembered_is_healed_after_a_later_read() {
    let node = Node::new().await;
    let blobs = node.store.chunks().blobs();
    for number in 0..MOST_ROTTEN {
        blobs.note_rotten_pack(DiskId::DATA_DIR, chunk(&number.to_string()).id());
    }
    rot(&node.packs("data")[0]);
    node.assert_readable().await;
    assert_eq!(std::iter::from_fn(|| blobs.take_rotten_pack()).count(), MOST_ROTTEN);

    node.assert_readable().await;
    node.settle().await;
    node.remove_mirrors();
    node.assert_readable().await;
}

#[tokio::test]
async fn a_sealed_chunk_is_read_by_its_checksum() {
    let node = Node::on_a().await;
    let sealed = node.chunks.last().unwrap();
    let read = async || node.store.chunks().read_part(sealed.id(), 60_000, 1..4).await;
    assert_eq!(read().await.unwrap().concat(), b"727");
    let pack = &node.packs("a")[0];
    fs::write(pack, vec![0; fs::read(pack).unwrap().len()]).unwrap();
    assert_eq!(read().await, None);
}
