//! Several disks in one node. Folders stand for disks, and are unmounted by renaming them.

use std::fs;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kepler_api::{DiskAction, DiskRequest, DiskState, DiskStatus};
use kepler_chunks::disks::outage::AFTER_START;
use kepler_chunks::disks::traffic::{AT_ONCE, FAILED_AFTER, STALLED_AFTER};
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::*;
use crate::disks::gate::Turn;
use crate::disks::set::{APPENDERS, Disk};
use crate::disks::space::MEASURERS;

/// A data directory with the folders `a` and `b` beside it, and the chunks that were stored.
struct Machine {
    dir: tempfile::TempDir,
    chunks: Vec<Chunk>,
}

impl Machine {
    fn new() -> Self {
        let machine = Self { dir: tempfile::tempdir().unwrap(), chunks: Vec::new() };
        ["a", "b"].iter().for_each(|name| fs::create_dir(machine.path(name)).unwrap());
        machine
    }

    /// A store on `a` and `b` with chunks on every disk.
    async fn filled() -> (Self, Store) {
        let mut machine = Self::new();
        let store = machine.open(&["a", "b"]).await;
        machine.fill(&store, &["data", "a", "b"]).await;
        (machine, store)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn config(&self, listed: &[&str]) -> Config {
        Config { chunk_dirs: listed.iter().map(|name| self.path(name)).collect(), ..config(self.dir.path()) }
    }

    async fn open(&self, listed: &[&str]) -> Store {
        let store = Store::open(self.config(listed)).unwrap().0;
        settle(&store).await;
        store
    }

    async fn put(&mut self, store: &Store) {
        let chunk = large(&format!("chunk {} ", self.chunks.len()));
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        self.chunks.push(chunk);
    }

    /// Stores chunks until each of these folders has got two more.
    async fn fill(&mut self, store: &Store, names: &[&str]) {
        let wanted: Vec<usize> = names.iter().map(|name| self.on(name).len() + 2).collect();
        while names.iter().zip(&wanted).any(|(name, wanted)| self.on(name).len() < *wanted) {
            assert!(self.chunks.len() < 500, "a disk gets no chunks");
            self.put(store).await;
        }
    }

    fn file(&self, name: &str, chunk: &Chunk) -> PathBuf {
        self.path(name).join(Layout::relative(&chunk.id()))
    }

    /// The chunks that have a file in a folder.
    fn on(&self, name: &str) -> Vec<Chunk> {
        self.chunks.iter().filter(|chunk| self.file(name, chunk).exists()).cloned().collect()
    }

    fn copy(&self, chunk: &Chunk, name: &str) {
        fs::create_dir_all(self.file(name, chunk).parent().unwrap()).unwrap();
        fs::write(self.file(name, chunk), chunk.bytes()).unwrap();
    }

    fn unmount(&self, name: &str) {
        fs::rename(self.path(name), self.path(&format!("{name}.away"))).unwrap();
        fs::create_dir(self.path(name)).unwrap();
    }

    /// Fails if anything was written to the mount point.
    fn mount(&self, disk: &str, at: &str) {
        fs::remove_dir(self.path(at)).unwrap();
        fs::rename(self.path(&format!("{disk}.away")), self.path(at)).unwrap();
    }

    fn disk(&self, store: &Store, name: &str) -> Arc<Disk> {
        let mut disks = store.chunks().blobs().disks().others().into_iter();
        disks.find(|disk| disk.state().layout.root == self.path(name)).unwrap()
    }

    /// The disk is stalled until the result is dropped.
    fn stall(&self, store: &Store, name: &str) -> Vec<Turn> {
        let disk = self.disk(store, name);
        let turns = (0..AT_ONCE).map(|_| disk.join()).collect();
        disk.advance(STALLED_AFTER);
        turns
    }

    fn lose_database(&self) {
        fs::remove_file(self.path("data/kepler.db")).unwrap();
    }

    async fn command(&self, store: &Store, action: DiskAction, name: &str) -> Result<(), DiskCommandError> {
        let disk = format!("{}/", self.path(name).display());
        store.disks().command(DiskRequest { action, disk, force: false }).await
    }

    /// Every chunk is read back and has one file, and the counts of the disks agree with their files.
    async fn assert_whole(&self, store: &Store) {
        for chunk in &self.chunks {
            assert_eq!(&store.chunks().read(chunk.id()).await.unwrap(), chunk);
        }
        let mut files = 0;
        for disk in status(store).await.iter().filter(|disk| disk.state.is_readable()) {
            assert_eq!(self.on(&disk.path).len() as u64, disk.chunks, "{disk:?}");
            let length = |chunk: &Chunk| fs::metadata(self.file(&disk.path, chunk)).unwrap().len();
            assert_eq!(self.on(&disk.path).iter().map(length).sum::<u64>(), disk.bytes, "{disk:?}");
            files += disk.chunks;
        }
        assert_eq!(files, self.chunks.len() as u64);
    }
}

/// Checks the disks and does all background work. Returns whether the replicator would be told.
async fn settle(store: &Store) -> bool {
    let mut has_changed = store.disks().check().await.unwrap();
    loop {
        let worked = store.disks().work().await.unwrap();
        has_changed |= worked.holdings_changed;
        if !worked.has_more {
            return has_changed;
        }
    }
}

async fn status(store: &Store) -> Vec<DiskStatus> {
    store.disks().status().await.unwrap()
}

/// The states of the disks beside the data directory.
async fn states(store: &Store) -> Vec<DiskState> {
    status(store).await[1..].iter().map(|disk| disk.state).collect()
}

/// The chunks that the replicator would fetch.
async fn lacking(store: &Store) -> usize {
    store
        .holdings()
        .page(PassScope::all(), None)
        .await
        .unwrap()
        .holdings
        .iter()
        .filter(|held| held.kept && !held.file)
        .count()
}

const OK: DiskState = DiskState::Ok;

#[tokio::test]
async fn one_disk_leaves_no_trace_and_further_ones_are_used_from_the_next_start() {
    let mut machine = Machine::new();
    let store = machine.open(&[]).await;
    machine.fill(&store, &["data"]).await;
    assert!(!store.disks().has_several() && !machine.path("data/disks.json").exists());
    let alone = store.disks().default_capacity().await.unwrap();
    store.close().await;

    let store = machine.open(&["a", "b", "typo"]).await;
    assert_eq!(states(&store).await, [OK, OK, DiskState::Missing]);
    assert!(!machine.path("typo").exists());
    assert!(status(&store).await[1].warning.as_ref().unwrap().contains("file system of the data directory"));
    let usage = store.space().usage().await.unwrap();
    assert!(usage.capacity < 2 * alone && usage.free <= usage.capacity, "one file system counts once");
    machine.fill(&store, &["a", "b"]).await;
    machine.assert_whole(&store).await;
    let chunk = &machine.on("b")[0];
    let part = store.chunks().read_part(chunk.id(), chunk.bytes().len() as u64, 3..9).await.unwrap();
    assert_eq!(part.concat(), chunk.bytes().slice(3..9));
}

#[tokio::test]
async fn a_disk_that_is_unmounted_costs_only_its_chunks_and_is_used_again_without_doubles() {
    let (mut machine, store) = Machine::filled().await;
    let lost = machine.on("a");
    machine.unmount("a");
    // Before any check has noticed it.
    machine.fill(&store, &["data", "b"]).await;
    assert!(settle(&store).await);
    assert_eq!(states(&store).await, [DiskState::Missing, OK]);
    assert_eq!(lacking(&store).await, lost.len());
    assert_eq!(store.space().usage().await.unwrap().chunks, (machine.chunks.len() - lost.len()) as u64);
    assert!(!settle(&store).await, "the replicator is told once");

    // One is repaired meanwhile, and the others come back with the disk.
    store.chunks().put(lost[0].clone(), &[]).await.unwrap();
    machine.mount("a", "a");
    assert!(settle(&store).await);
    assert_eq!((states(&store).await, lacking(&store).await), (vec![OK, OK], 0));
    assert_eq!(machine.on("a"), lost, "it keeps its files");
    machine.assert_whole(&store).await;
    assert_eq!(store.dots_of(lost[1].id()).await.unwrap(), [dot(1)]);
    machine.fill(&store, &["a"]).await;
}

#[tokio::test]
async fn repair_waits_for_a_missing_disk_and_for_its_scan_but_clients_do_not() {
    let (mut machine, store) = Machine::filled().await;
    let id = machine.on("a")[0].id();
    let waits = |store: &Store| store.chunks().for_repair(&id).is_err();
    assert!(!waits(&store) && !store.disks().has_outage());
    machine.unmount("a");
    settle(&store).await;
    assert!(waits(&store) && store.disks().has_outage());
    machine.put(&store).await;

    store.chunks().blobs().disks().advance(machine.config(&[]).repair_delay);
    assert!(settle(&store).await, "the replicator is told when the wait ends");
    assert!(!waits(&store) && store.disks().has_outage());

    machine.mount("a", "a");
    store.disks().check().await.unwrap();
    assert!(waits(&store), "its files have no rows yet");
    settle(&store).await;
    assert!(!waits(&store) && !store.disks().has_outage());
}

#[tokio::test]
async fn a_scan_is_awaited_from_a_start_until_the_step_after_it() {
    let (machine, store) = Machine::filled().await;
    store.close().await;
    let store = Store::open(machine.config(&["a", "b"])).unwrap().0;
    for is_awaited in [true, true, false] {
        assert_eq!(store.disks().awaits_scan(), is_awaited);
        store.disks().work().await.unwrap();
    }
}

#[tokio::test]
async fn repair_waits_also_if_files_are_missed_before_the_check_notices_their_disk() {
    for is_read in [true, false] {
        let (machine, store) = Machine::filled().await;
        let id = machine.on("a")[0].id();
        let disk = store.chunks().held(vec![id]).await.unwrap()[0].unwrap().disk;
        machine.unmount("a");
        match is_read {
            true => assert!(store.chunks().read(id).await.is_err()),
            false => assert!(
                store.holdings().present_or_resting(vec![(id, disk)], store.now()).await.unwrap().is_empty()
            ),
        }
        assert!(store.chunks().for_repair(&id).is_err());
        machine.mount("a", "a");
        settle(&store).await;
        assert!(store.chunks().for_repair(&id).is_ok());
    }
}

#[tokio::test]
async fn a_disk_that_is_missing_at_the_start_is_awaited_longer_unless_it_is_given_up() {
    let (machine, store) = Machine::filled().await;
    store.close().await;
    machine.unmount("a");
    let store = machine.open(&["a", "b"]).await;
    assert!(store.disks().repair_wait().is_some_and(|wait| wait > AFTER_START / 2));
    machine.command(&store, DiskAction::Forget, "a").await.unwrap();
    assert!(settle(&store).await && store.disks().repair_wait().is_none() && !store.disks().has_outage());
}

#[tokio::test]
async fn a_damaged_file_on_a_disk_that_returns_does_not_replace_the_repaired_one() {
    let (machine, store) = Machine::filled().await;
    let chunk = machine.on("a")[0].clone();
    machine.unmount("a");
    settle(&store).await;
    store.chunks().put(chunk.clone(), &[]).await.unwrap();
    fs::write(machine.file("a.away", &chunk), vec![0; chunk.bytes().len()]).unwrap();
    machine.mount("a", "a");
    settle(&store).await;
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_drain_moves_past_a_chunk_that_it_cannot_read_and_does_not_end_without_it() {
    let (machine, store) = Machine::filled().await;
    let first = machine.on("a").into_iter().min_by_key(|chunk| chunk.id().to_string()).unwrap();
    let file = machine.file("a", &first);
    // Reading a folder fails with an error that says nothing about the chunk.
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    machine.command(&store, DiskAction::Drain, "a").await.unwrap();
    let next_pass = async || {
        store.chunks().blobs().disks().advance(FAILED_AFTER);
        let unreadable = store.disks().work().await.unwrap().unreadable;
        settle(&store).await;
        unreadable
    };
    for _ in 0..2 {
        assert_eq!(next_pass().await, [first.id()]);
    }
    let disk = status(&store).await.remove(1);
    assert_eq!((disk.state, disk.chunks), (DiskState::Draining, 1));
    assert!(disk.detail.is_some_and(|detail| detail.starts_with("1 of its chunks cannot be read")));

    fs::remove_dir(&file).unwrap();
    machine.copy(&first, "a");
    assert_eq!(next_pass().await, []);
    assert_eq!(states(&store).await, [DiskState::Drained, OK]);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn one_operation_that_hangs_takes_a_disk_out_of_use_but_not_its_chunks() {
    let (mut machine, store) = Machine::filled().await;
    let (disk, on_a) = (machine.disk(&store, "a"), machine.on("a"));
    let hung = disk.join();
    disk.advance(FAILED_AFTER);
    assert_eq!(store.chunks().read(on_a[0].id()).await.unwrap(), on_a[0]);
    // The second check would make a test write, which begins by removing this.
    fs::write(machine.path("a/chunks/9.tmp"), "hangs").unwrap();
    for _ in 0..2 {
        store.disks().check().await.unwrap();
    }
    let reported = status(&store).await.remove(1);
    assert_eq!((reported.state, reported.chunks), (DiskState::ReadOnly, on_a.len() as u64));
    assert!(reported.detail.unwrap().contains("has not returned") && machine.path("a/chunks/9.tmp").exists());
    machine.fill(&store, &["data", "b"]).await;
    assert_eq!(machine.on("a"), on_a);

    drop(hung);
    settle(&store).await;
    assert_eq!(states(&store).await, [OK, OK]);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn checks_of_an_idle_disk_leave_even_its_access_times_alone() {
    let (machine, store) = Machine::filled().await;
    let marker = fs::File::open(machine.path("a/kepler-disk.json")).unwrap();
    marker.set_times(fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH)).unwrap();
    let times = || {
        (
            marker.metadata().unwrap().accessed().unwrap(),
            fs::metadata(machine.path("a/chunks")).unwrap().modified().unwrap(),
        )
    };
    let before = times();
    assert!(!settle(&store).await);
    assert_eq!(times(), before);
}

#[tokio::test]
async fn an_empty_mount_point_stays_empty_after_a_lost_database() {
    let (mut machine, store) = Machine::filled().await;
    let on_b = machine.on("b");
    store.close().await;
    machine.unmount("a");
    machine.lose_database();
    let store = Store::open(machine.config(&["a", "b"])).unwrap().0;
    assert_eq!(
        store.chunks().read(on_b[0].id()).await.unwrap(),
        on_b[0],
        "it is indexed by the start itself"
    );
    assert_eq!(states(&store).await, [DiskState::Missing, OK]);
    machine.fill(&store, &["data", "b"]).await;
    machine.mount("a", "a");
    settle(&store).await;
    machine.assert_whole(&store).await;
    let found = store.references().kept(vec![machine.on("a")[0].id()]).await.unwrap().remove(0).unwrap();
    assert!(found.recovered, "its references went with the database, so it must not be collected");
}

#[tokio::test]
async fn disks_are_recognised_at_other_paths() {
    let (machine, store) = Machine::filled().await;
    ["a", "b"].iter().for_each(|name| machine.unmount(name));
    machine.mount("a", "b");
    machine.mount("b", "a");
    settle(&store).await;
    machine.assert_whole(&store).await;
    store.close().await;
    fs::rename(machine.path("a"), machine.path("c")).unwrap();
    let store = machine.open(&["b", "c"]).await;
    assert_eq!(states(&store).await, [OK, OK]);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_disk_of_another_node_or_cluster_is_refused_and_left_alone() {
    let (machine, store) = Machine::filled().await;
    fs::write(machine.path("data/cluster"), "one\n").unwrap();
    settle(&store).await;
    fs::write(machine.path("a/chunks/1.tmp"), "being written").unwrap();
    for (node, expected) in [("node-b", "belongs to node node-a"), ("node-a", "of another cluster")] {
        let other =
            Config { data_dir: machine.path(node), node: node.parse().unwrap(), ..machine.config(&[]) };
        let first = Store::open(other.clone()).unwrap().0;
        first.close().await;
        fs::write(other.data_dir.join("cluster"), "two\n").unwrap();
        let chunk_dirs = vec![machine.path("a"), machine.path("data")];
        let other = Store::open(Config { chunk_dirs, ..other }).unwrap().0;
        settle(&other).await;
        assert_eq!(states(&other).await, [DiskState::Refused; 2]);
        assert!(status(&other).await[1].detail.as_ref().unwrap().contains(expected));
        assert!(machine.command(&other, DiskAction::Replace, "a").await.is_err());
        assert_eq!(other.space().usage().await.unwrap().chunks, 0);
    }
    assert!(machine.path("a/chunks/1.tmp").exists());
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_folder_that_shares_its_chunks_with_the_data_directory_is_refused() {
    let mut machine = Machine::new();
    let store = machine.open(&[]).await;
    machine.put(&store).await;
    store.close().await;
    std::os::unix::fs::symlink(machine.path("data/chunks"), machine.path("a/chunks")).unwrap();
    let store = machine.open(&["a"]).await;
    assert_eq!(states(&store).await, [DiskState::Refused]);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn two_disks_that_share_their_chunks_lose_none() {
    let mut machine = Machine::new();
    let store = machine.open(&["a"]).await;
    machine.fill(&store, &["a"]).await;
    store.close().await;
    std::os::unix::fs::symlink(machine.path("a/chunks"), machine.path("b/chunks")).unwrap();
    let store = machine.open(&["a", "b"]).await;
    for chunk in &machine.chunks {
        assert_eq!(&store.chunks().read(chunk.id()).await.unwrap(), chunk);
    }
}

#[tokio::test]
async fn the_disks_outlive_their_data_directory_with_the_cluster_of_their_chunks() {
    let (mut machine, store) = Machine::filled().await;
    fs::write(machine.path("data/cluster"), "one\n").unwrap();
    settle(&store).await;
    store.close().await;
    machine.chunks = [machine.on("a"), machine.on("b")].concat();
    fs::remove_dir_all(machine.path("data")).unwrap();
    fs::write(machine.path("a/chunks/1.tmp"), "half").unwrap();
    machine.assert_whole(&machine.open(&["a", "b"]).await).await;
    assert_eq!(fs::read_to_string(machine.path("data/cluster")).unwrap(), "one\n");
    assert!(!machine.path("a/chunks/1.tmp").exists());
}

#[tokio::test]
async fn writes_go_around_a_disk_that_fails_and_its_unreadable_chunks_are_reported() {
    let (mut machine, store) = Machine::filled().await;
    let lost = machine.on("a");
    fs::remove_dir_all(machine.path("a/chunks")).unwrap();
    fs::write(machine.path("a/chunks"), "no folder").unwrap();
    machine.fill(&store, &["data", "b"]).await;
    assert!(matches!(store.chunks().read(lost[0].id()).await, Err(ReadError::Io(_))));
    assert!(store.disks().check().await.unwrap());
    assert!(
        store
            .disks()
            .work()
            .await
            .unwrap()
            .unreadable
            .iter()
            .any(|id| lost.iter().any(|chunk| chunk.id() == *id))
    );
    assert_eq!(states(&store).await, [DiskState::ReadOnly, OK]);
    assert_eq!((status(&store).await[1].chunks, lacking(&store).await), (lost.len() as u64, lost.len()));
}

#[tokio::test]
async fn a_disk_that_takes_no_writes_is_copied_away_and_keeps_its_files_when_it_recovers() {
    let (machine, store) = Machine::filled().await;
    store.close().await;
    let files = machine.on("a").len();
    // Neither the test write nor the removal of temporary files gets past this.
    fs::create_dir(machine.path("a/chunks/probe.tmp")).unwrap();
    let store = machine.open(&["a", "b"]).await;
    assert_eq!(states(&store).await, [DiskState::ReadOnly, OK]);
    assert_eq!((status(&store).await[1].chunks, machine.on("a").len(), lacking(&store).await), (0, files, 0));
    fs::remove_dir(machine.path("a/chunks/probe.tmp")).unwrap();
    settle(&store).await;
    assert_eq!((states(&store).await, machine.on("a").len()), (vec![OK, OK], files));
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_drain_keeps_files_compressed_after_compression_was_turned_off() {
    let (machine, store) = Machine::filled().await;
    let before = store.space().usage().await.unwrap();
    store.close().await;
    let store = Store::open(Config { compresses: false, ..machine.config(&["a", "b"]) }).unwrap().0;
    machine.command(&store, DiskAction::Drain, "a").await.unwrap();
    settle(&store).await;
    assert!(machine.on("a").is_empty() && before.saved > 0);
    assert_eq!(store.space().usage().await.unwrap().bytes, before.bytes);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn an_earlier_marker_is_upgraded_and_a_later_one_is_left_alone() {
    let (machine, store) = Machine::filled().await;
    store.close().await;
    let path = |name: &str| machine.path(name).join("kepler-disk.json");
    let read = |name| fs::read_to_string(path(name)).unwrap();
    let current = read("a");
    fs::write(path("a"), current.replace(r#""format":1,"#, "").replace(r#""id""#, r#""disk""#)).unwrap();
    let later = read("b").replace(r#""format":1"#, r#""format":2"#);
    fs::write(path("b"), &later).unwrap();
    assert_ne!(read("a"), current);

    let store = machine.open(&["a", "b"]).await;
    assert_eq!([read("a"), read("b")], [current, later]);
    let disks = status(&store).await;
    assert_eq!(disks[1].state, OK);
    assert!(disks.iter().any(|disk| disk.detail.as_ref().is_some_and(|why| why.contains("newer release"))));
}

#[tokio::test]
async fn a_drain_survives_a_crash_and_the_drained_disk_leaves_unreported() {
    let (mut machine, store) = Machine::filled().await;
    let [first, second] = [0, 1].map(|at| machine.on("a")[at].clone());
    machine.command(&store, DiskAction::Drain, "a").await.unwrap();
    assert_eq!(states(&store).await, [DiskState::Draining, OK]);
    store.close().await;
    // Copied, but its row was not changed yet.
    machine.copy(&first, "b");
    let store = machine.open(&["a", "b"]).await;
    assert_eq!(states(&store).await, [DiskState::Drained, OK]);
    store.close().await;
    // Its row was changed, but the old file not removed.
    machine.copy(&second, "a");
    let store = machine.open(&["a", "b"]).await;
    machine.fill(&store, &["data", "b"]).await;
    assert!(machine.on("a").is_empty());
    machine.assert_whole(&store).await;

    machine.command(&store, DiskAction::Resume, "a").await.unwrap();
    machine.fill(&store, &["a"]).await;
    machine.command(&store, DiskAction::Drain, "a").await.unwrap();
    settle(&store).await;
    store.close().await;
    let store = machine.open(&["b"]).await;
    assert_eq!(states(&store).await, [OK]);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_drain_is_advised_only_for_a_disk_that_is_in_use() {
    let (machine, store) = Machine::filled().await;
    // In its warning, since it shares the file system of the data directory, and when `forget` is refused.
    let advises_drain = async |store: &Store| {
        let warning = status(store).await.remove(1).warning.unwrap_or_default();
        let refusal = machine.command(store, DiskAction::Forget, "a").await.unwrap_err().to_string();
        [warning, refusal].map(|text| text.contains("kepler disk drain"))
    };
    assert_eq!(advises_drain(&store).await, [true; 2]);
    machine.command(&store, DiskAction::Drain, "a").await.unwrap();
    assert_eq!(advises_drain(&store).await, [false; 2]);
    settle(&store).await;
    assert_eq!(states(&store).await, [DiskState::Drained, OK]);
    assert_eq!(advises_drain(&store).await, [false; 2]);
    store.close().await;

    let store = machine.open(&["a", "b"]).await;
    assert_eq!(advises_drain(&store).await, [false; 2]);
    machine.command(&store, DiskAction::Resume, "a").await.unwrap();
    assert_eq!(advises_drain(&store).await, [true; 2]);
}

#[tokio::test]
async fn a_drain_waits_for_a_chunk_that_is_still_arriving() {
    let mut machine = Machine::new();
    let store = machine.open(&["a"]).await;
    let chunk = loop {
        let chunk = chunk(&format!("{:8}", machine.chunks.len()).repeat(40_000));
        let mut incoming = store.chunks().receive(chunk.id(), 320_000).await.unwrap();
        let is_on_a = fs::read_dir(machine.path("a/chunks")).unwrap().next().is_some();
        if is_on_a {
            machine.command(&store, DiskAction::Drain, "a").await.unwrap();
            settle(&store).await;
            assert_eq!(states(&store).await, [DiskState::Draining]);
        }
        incoming.write(chunk.bytes().clone()).await.unwrap();
        incoming.finish(&[dot(1)]).await.unwrap();
        machine.chunks.push(chunk.clone());
        if is_on_a {
            break chunk;
        }
    };
    settle(&store).await;
    assert_eq!(states(&store).await, [DiskState::Drained]);
    assert!(machine.file("data", &chunk).exists());
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn commands_that_would_lose_chunks_are_refused_with_the_reason() {
    let (machine, store) = Machine::filled().await;
    store.close().await;
    machine.unmount("b");
    let store = Store::open(Config { min_free: u64::MAX / 2, ..machine.config(&["a", "b"]) }).unwrap().0;
    for (action, name, expected) in [
        (DiskAction::Drain, "a", "does not fit"),
        (DiskAction::Drain, "b", "cannot be read"),
        (DiskAction::Drain, "data", "is the data directory"),
        (DiskAction::Drain, "c", "is not a disk of this node"),
        (DiskAction::Forget, "a", "can still be read"),
        (DiskAction::Replace, "a", "still holds a disk"),
    ] {
        let error = machine.command(&store, action, name).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{action:?} {name}: {error}");
    }
    assert_eq!(states(&store).await, [DiskState::Full, DiskState::Missing]);
}

#[tokio::test]
async fn a_dead_disk_is_replaced_or_given_up() {
    let (mut machine, store) = Machine::filled().await;
    ["a", "b"].iter().for_each(|name| machine.unmount(name));
    settle(&store).await;
    machine.command(&store, DiskAction::Replace, "a").await.unwrap();
    machine.command(&store, DiskAction::Forget, "b").await.unwrap();
    store.close().await;
    let store = machine.open(&["a", "b"]).await;
    assert_eq!(states(&store).await, [OK, DiskState::Unused]);
    machine.fill(&store, &["data", "a"]).await;
    assert!(fs::read_dir(machine.path("b")).unwrap().next().is_none());
}

#[tokio::test]
async fn a_disk_that_is_no_longer_listed_is_reported_until_it_is_listed_again() {
    let (machine, store) = Machine::filled().await;
    store.close().await;
    for _ in 0..2 {
        let store = machine.open(&[]).await;
        assert_eq!(states(&store).await, [DiskState::Unlisted; 2]);
        assert_eq!(lacking(&store).await, machine.on("a").len() + machine.on("b").len());
        store.close().await;
    }
    machine.assert_whole(&machine.open(&["a", "b"]).await).await;
}

#[tokio::test]
async fn rewriting_quarantine_and_deletion_act_on_the_disk_of_the_file() {
    let (mut machine, store) = Machine::filled().await;
    let [rotten, rescued] = [0, 1].map(|at| machine.on("a")[at].clone());
    fs::write(machine.file("a", &rotten), "rot").unwrap();
    assert_eq!(
        store.scrubber().quarantine(rotten.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::SetAside
    );
    assert_eq!(fs::read_dir(machine.path("a/quarantine")).unwrap().count(), 1);
    store.chunks().put(rotten, &[]).await.unwrap();

    // Of two files the intact one stays, whichever the database names.
    store.close().await;
    machine.copy(&rescued, "b");
    fs::write(machine.file("a", &rescued), "rot").unwrap();
    let store = machine.open(&["a", "b"]).await;
    machine.assert_whole(&store).await;

    // A rewrite that has to go to another disk removes the earlier file.
    machine.command(&store, DiskAction::Drain, "b").await.unwrap();
    let [rewritten, deleted] = [0, 1].map(|at| machine.on("b")[at].clone());
    fs::write(machine.file("b", &rewritten), "rot").unwrap();
    store.chunks().put(rewritten, &[]).await.unwrap();
    store.release().delete(deleted.id(), |_, _| Ok(())).await.unwrap().unwrap();
    assert!(!machine.file("b", &deleted).exists());
    machine.chunks.retain(|chunk| *chunk != deleted);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_damaged_list_of_disks_is_never_taken_for_an_empty_one() {
    let machine = Machine::new();
    machine.open(&["a"]).await.close().await;
    fs::write(machine.path("data/disks.json"), "{").unwrap();
    assert!(matches!(Store::open(machine.config(&["a"])), Err(OpenError::Inventory(_))));
}

/// A named pipe in place of a file. Opening it blocks, as on a disk that hangs, until this is dropped.
struct Hang(PathBuf);

impl Hang {
    fn at(path: PathBuf) -> Self {
        fs::rename(&path, path.with_extension("kept")).unwrap();
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        Self(path)
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        let _writer = fs::File::options().read(true).write(true).open(&self.0).unwrap();
        fs::rename(self.0.with_extension("kept"), &self.0).unwrap();
    }
}

#[tokio::test]
async fn a_disk_that_hangs_keeps_few_slots_and_loses_no_chunk() {
    const READS: usize = 64;
    let (mut machine, store) = Machine::filled().await;
    let on_a = machine.on("a");
    let hang = Hang::at(machine.file("a", &on_a[0]));
    let mut reads: FuturesUnordered<_> = (0..READS).map(|_| store.chunks().read(on_a[0].id())).collect();
    let meanwhile = async {
        for _ in AT_ONCE..READS {
            let Some(Err(ReadError::Io(error))) = reads.next().await else { panic!("it is refused") };
            assert!(error.is_transient(), "{error:?}");
        }
        for chunk in [machine.on("data"), machine.on("b")].concat() {
            assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), chunk);
        }
        machine.fill(&store, &["data", "b"]).await;
        assert_eq!(machine.on("a").len(), on_a.len());
        let looked = store.scrubber().quarantine(on_a[1].id(), Unreadable::SetAside).await.unwrap();
        assert_eq!(looked, RecheckOutcome::Untried, "a file that was not read is not given up");
        machine.disk(&store, "a").advance(FAILED_AFTER);
        store.disks().check().await.unwrap();
        let failed = status(&store).await.into_iter().filter(|disk| disk.state == DiskState::Failed);
        assert_eq!(
            failed.map(|disk| disk.path).collect::<Vec<_>>(),
            [machine.path("a").display().to_string()]
        );
    };
    let patience = std::time::Duration::from_secs(120);
    tokio::time::timeout(patience, meanwhile).await.expect("the other disks keep working");

    drop(hang);
    assert_eq!(reads.count().await, AT_ONCE);
    settle(&store).await;
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn work_above_the_cap_of_hung_threads_waits_and_then_succeeds() {
    let machine = Machine::new();
    let store = machine.open(&[]).await;
    let chunk = Chunk::new(Codec::Raw, Bytes::from(vec![7; 1 << 20]));
    let mut incoming = store.chunks().receive(chunk.id(), 1 << 20).await.unwrap();
    let disk = store.chunks().blobs().disks().get(kepler_api::DiskId::DATA_DIR).unwrap();
    let lock = Arc::new(tokio::sync::Mutex::new(()));
    let hang = lock.lock().await;
    for (slots, cap) in [(&disk.appenders, APPENDERS), (&store.space().measurers, MEASURERS)] {
        for _ in 0..cap {
            let lock = lock.clone();
            // Its caller gives up, but the thread keeps its slot.
            drop(slots.start(move || drop(lock.blocking_lock())).await);
        }
    }
    let mut usage = Box::pin(store.space().usage());
    let mut writing = Box::pin(async {
        for piece in chunk.bytes().chunks(256 << 10) {
            incoming.write(Bytes::copy_from_slice(piece)).await.unwrap();
        }
        incoming.finish(&[dot(1)]).await
    });
    let either = futures::future::select(&mut usage, &mut writing);
    assert!(tokio::time::timeout(std::time::Duration::from_millis(500), either).await.is_err());

    drop(hang);
    usage.await.unwrap();
    writing.await.unwrap();
    assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), chunk);
}

#[tokio::test]
async fn a_rescan_leaves_one_file_of_a_chunk_that_was_rewritten_beside_a_stalled_disk() {
    let (machine, store) = Machine::filled().await;
    let chunk = machine.on("a")[0].clone();
    let stall = machine.stall(&store, "a");
    // Its file cannot be compared now, so it is written to another disk.
    store.chunks().put(chunk.clone(), &[]).await.unwrap();
    drop(stall);
    let files = || ["data", "a", "b"].into_iter().filter(|name| machine.file(name, &chunk).exists()).count();
    assert_eq!(files(), 2);
    // Without a check of the disks, which can start a scan too.
    store.disks().work().await.unwrap();
    assert_eq!(files(), 1);
    machine.assert_whole(&store).await;
}

#[tokio::test]
async fn a_scrub_that_could_not_try_some_chunks_counts_them_and_is_not_complete() {
    let (machine, store) = Machine::filled().await;
    let (all, on_a) = (machine.chunks.len(), machine.on("a").len());
    let counts = |step: ScrubStep| (step.checked as usize, step.untried as usize, step.finished);
    let stall = machine.stall(&store, "a");
    assert_eq!(counts(store.scrubber().scrub(true, all).await.unwrap()), (all - on_a, on_a, false));
    drop(stall);
    store.close().await;

    // The pass ends after a restart.
    let store = machine.open(&["a", "b"]).await;
    assert_eq!(counts(store.scrubber().scrub(false, all).await.unwrap()), (0, on_a, true));
    assert_eq!(store.scrubber().scrubbed_at().await.unwrap(), None);
    assert_eq!(counts(store.scrubber().scrub(false, all + 1).await.unwrap()), (all, 0, true));
    assert!(store.scrubber().scrubbed_at().await.unwrap().is_some());
}
