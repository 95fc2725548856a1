//! A restore's requests, and its doubts. The test `offsite::restic` covers what restic does to a repository.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use kepler_types::time::UnixMillis;
use serde_json::json;

use super::read_ahead::{AHEAD_BYTES, REQUESTS_AT_ONCE, ReadAhead};
use super::walk::AHEAD_ITEMS;
use super::{Selection, SnapshotReader, SnapshotSelector};
use crate::entry::{Role, file};
use crate::format::Id;
use crate::format::body::BlobBody;
use crate::format::pack::{Kind, Packer};
use crate::io::{Folder, Io, ListedFile, Result};
use crate::repository::index::Location;
use crate::repository::{Client, Limits, Repository};
use crate::trees::Trees;

const DAY: u64 = 86_400_000;
const NOW: u64 = 20_000 * DAY;

/// A target that answers all open reads at the end of each round trip. Its files were written nine days ago.
#[derive(Default)]
struct Target {
    files: RefCell<BTreeMap<String, Bytes>>,
    rounds: Cell<usize>,
    requests: Cell<usize>,
    bytes: Cell<u64>,
}

#[async_trait(?Send)]
impl Io for Target {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>> {
        let listed = |(path, bytes): (&String, &Bytes)| {
            let id = path.strip_prefix(folder.as_str())?.rsplit('/').next()?.parse().ok()?;
            Some(ListedFile { id, size: bytes.len() as u64, written_at: Some(UnixMillis(NOW - 9 * DAY)) })
        };
        Ok(self.files.borrow().iter().filter_map(listed).collect())
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        self.requests.update(|requests| requests + 1);
        let asked_in = self.rounds.get();
        let answer = std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            if self.rounds.get() > asked_in { Poll::Ready(()) } else { Poll::Pending }
        });
        answer.await;
        let Some(bytes) = self.files.borrow().get(path).cloned() else { return Ok(None) };
        let range = range.unwrap_or(0..u64::MAX);
        let part = bytes.slice(range.start as usize..bytes.len().min(range.end as usize));
        self.bytes.update(|bytes| bytes + part.len() as u64);
        Ok(Some(part))
    }

    fn put(&self, path: String, bytes: Bytes) -> LocalBoxFuture<'static, Result<()>> {
        self.files.borrow_mut().insert(path, bytes);
        Box::pin(async { Ok(()) })
    }

    async fn delete(&self, _: &str) -> Result<()> {
        unreachable!("a restore deletes nothing")
    }

    async fn sleep(&self, _: Duration) {}

    fn now(&self) -> UnixMillis {
        UnixMillis(NOW)
    }

    fn fill_random(&self, _: &mut [u8]) {}

    fn report(&self, _: u64, _: u64) {}
}

impl Target {
    fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            // A set of futures may need several polls to start them all.
            for _ in 0..2 * REQUESTS_AT_ONCE {
                if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    return result;
                }
            }
            self.rounds.update(|rounds| rounds + 1);
        }
    }

    fn repository(&self) -> Repository<'_> {
        let limits = Limits { key_cost: 2, ..Limits::default() };
        let client = Client { cluster: "home".to_owned(), runner: "test".to_owned(), limits };
        self.run(Repository::open_or_create(self, client, "password")).unwrap()
    }

    /// Writes a snapshot whose files contain their own names.
    fn snapshot(&self, names: &[String], time: u64, parent: Option<Id>) -> Id {
        self.snapshot_with_sizes(names, time, parent, |name| name.len() as u64)
    }

    /// Like [`Target::snapshot`], with the size that the trees claim for each file.
    fn snapshot_with_sizes(
        &self,
        names: &[String],
        time: u64,
        parent: Option<Id>,
        size: fn(&str) -> u64,
    ) -> Id {
        let repository = self.repository();
        let time = UnixMillis(time);
        let mut trees = Trees::new(usize::MAX);
        for name in names {
            let id = Id::of(name.as_bytes());
            trees.blobs.push((Kind::Data, id, BlobBody::plain(name.clone())));
            trees.add(
                &name.parse().unwrap(),
                Role::Head,
                file(0o644, time.to_string(), size(name), vec![id]),
            );
        }
        let tree = trees.finish(b"settings".into(), time);
        let mut packers = <[Packer; 2]>::default();
        for (kind, id, body) in trees.blobs {
            packers[kind as usize].add(&repository.key, [1; 16], kind, id, body);
        }
        for (bytes, blobs) in packers.map(|packer| packer.finish(&repository.key, [1; 16])) {
            let id = Id::of(&bytes);
            self.files.borrow_mut().insert(Folder::Data.path(id), bytes.into());
            self.run(repository.save(Folder::Index, &json!({ "packs": [{ "id": id, "blobs": blobs }] })))
                .unwrap();
        }
        let snapshot =
            json!({ "time": time, "tree": tree, "paths": [], "tags": ["keplerfs"], "parent": parent });
        self.run(repository.save(Folder::Snapshots, &snapshot)).unwrap()
    }

    fn damage(&self, prefix: &str) {
        for (_, bytes) in self.files.borrow_mut().iter_mut().filter(|(path, _)| path.starts_with(prefix)) {
            *bytes = vec![0; bytes.len()].into();
        }
    }
}

async fn contents(reading: &mut SnapshotReader<'_>) -> Vec<String> {
    let mut count = 0;
    while let Some(file) = reading.next().await.unwrap() {
        reading.queue(&file.unwrap());
        count += 1;
    }
    let mut contents = Vec::new();
    for _ in 0..count {
        contents.push(String::from_utf8(reading.read_queued().await.unwrap()).unwrap());
    }
    contents
}

#[test]
fn the_read_ahead_is_parallel_and_bounded() {
    const LENGTH: u32 = 1 << 20;
    let target = Target::default();
    let mut ahead = ReadAhead::new(&target);
    let bytes = Bytes::from(vec![0; LENGTH as usize]);
    for number in 0..100 {
        let pack = Id([number; 32]);
        target.files.borrow_mut().insert(Folder::Data.path(pack), bytes.clone());
        ahead.push(pack, Some(Location { pack, offset: 0, length: LENGTH, is_compressed: false }));
    }
    let mut advance_until = |round: usize| {
        target.run(std::future::poll_fn(|context| {
            if target.rounds.get() == round {
                return Poll::Ready(());
            }
            ahead.advance(context);
            Poll::Pending
        }));
    };
    advance_until(1);
    assert_eq!(target.requests.get(), REQUESTS_AT_ONCE);
    advance_until(100);
    assert_eq!(target.bytes.get(), AHEAD_BYTES);
    ahead.skip(40);
    for number in 40..100 {
        let fetched = target.run(ahead.pop());
        assert_eq!(fetched.id, Id([number; 32]));
        assert_eq!(fetched.sealed.len(), bytes.len());
    }
}

#[test]
fn the_sizes_that_trees_claim_do_not_overflow_the_walk() {
    let target = Target::default();
    target.snapshot_with_sizes(&["a".to_owned(), "b".to_owned()], NOW, None, |_| u64::MAX);
    let repository = target.repository();
    let mut reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
    assert!(target.run(reading.next()).unwrap().is_some());
    assert!(target.run(reading.next()).unwrap().is_some());
    assert!(target.run(reading.next()).unwrap().is_none());
}

#[test]
fn the_headers_of_packs_replace_a_damaged_index() {
    let target = Target::default();
    target.snapshot(&["a/b".to_owned()], NOW, None);
    target.damage("index");
    let repository = target.repository();
    let mut reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
    assert_eq!(target.run(contents(&mut reading)), ["a/b"]);
    assert_eq!(reading.warnings.len(), 2);
}

#[test]
fn a_damaged_snapshot_is_a_doubt_unless_it_is_known_to_be_older() {
    for (days_ago, is_child, doubts) in [(9, false, 1), (9, true, 0), (1, false, 0)] {
        let target = Target::default();
        let damaged = target.snapshot(&[], 1, None);
        let intact = target.snapshot(&[], NOW - days_ago * DAY, is_child.then_some(damaged));
        target.damage(&Folder::Snapshots.path(damaged));
        let repository = target.repository();
        let reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
        assert_eq!([reading.doubts.len(), reading.warnings.len()], [doubts, 1 - doubts]);
        assert!(
            target
                .run(SnapshotReader::open(&repository, SnapshotSelector::Id(&intact.short())))
                .unwrap()
                .doubts
                .is_empty()
        );
    }
}

#[test]
fn a_snapshot_from_the_future_is_the_newest_only_in_a_chain() {
    for is_child in [false, true] {
        let target = Target::default();
        let other = target.snapshot(&[], NOW, None);
        target.snapshot(&[], NOW + DAY, is_child.then_some(other));
        let repository = target.repository();
        assert_eq!(target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).is_ok(), is_child);
    }
}

#[test]
fn a_folder_is_listed_in_pages_with_the_names_that_no_file_system_holds() {
    let long = format!("a/{}/", "x".repeat(256));
    let in_long = format!("{long}file");
    let target = Target::default();
    target.snapshot(&["a/b", "a/c", "a/c/d/e", in_long.as_str(), "ab"].map(str::to_owned), NOW, None);
    let repository = target.repository();
    let mut reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
    let mut list = |folder: &str, after: &str| {
        let page = target.run(reading.list_folder(folder, after.parse().ok().as_ref(), 2)).unwrap();
        assert!(page.unreadable.is_none());
        let names: Vec<&str> = page.entries.iter().map(|entry| entry.name.as_str()).collect();
        (names.join(" "), page.next.map(|next| next.to_string()))
    };
    assert_eq!(list("", ""), ("a/ ab".to_owned(), None));
    assert_eq!(list("a", ""), (format!("a/c/ {long}"), Some(long.clone())));
    assert_eq!(list("a/", &long), ("a/b a/c".to_owned(), None));
    assert_eq!(list(&long, ""), (in_long, None));
    assert_eq!(list("ab", ""), (String::new(), None));
}

#[test]
fn a_listing_reads_no_subfolder_and_reports_a_damaged_tree() {
    let target = Target::default();
    target.snapshot(&["a/b/c/d".to_owned()], NOW, None);
    let repository = target.repository();
    let mut reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
    target.rounds.set(0);
    target.run(reading.list_folder("", None, 1)).unwrap();
    assert_eq!(target.rounds.get(), 1);
    target.damage("data");
    assert!(target.run(reading.list_folder("a", None, 1)).unwrap().unreadable.is_some());
}

#[test]
fn typos_are_corrected_in_each_segment_of_a_path() {
    let target = Target::default();
    target.snapshot(&["Family/Photos/a".to_owned()], NOW, None);
    let repository = target.repository();
    let mut reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
    for (typed, expected) in [("family/Fotos/", Some("Family/Photos")), ("Family/Letters", None)] {
        let similar = target.run(reading.similar_path(&typed.parse().unwrap())).unwrap();
        assert_eq!(similar.as_deref(), expected);
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn round_trips_follow_the_depth_and_a_path_reads_only_its_trees() {
        let names: Vec<String> =
            (0..AHEAD_ITEMS + 500).map(|n| format!("{:02}/{n:04}/file", n / 50)).collect();
        let target = Target::default();
        target.snapshot(&names, NOW, None);
        let repository = target.repository();
        let mut reading = target.run(SnapshotReader::open(&repository, SnapshotSelector::Newest)).unwrap();
        target.rounds.set(0);
        target.requests.set(0);
        target.bytes.set(0);
        assert_eq!(target.run(contents(&mut reading)), names);
        assert_eq!(target.rounds.get(), 5, "three levels of trees, the last in two parts, and the data");
        assert!(target.requests.get() < 10, "{:?}", target.requests);

        let all_bytes = target.bytes.take();
        reading.select(Selection::new(Some(&"01/0077".parse().unwrap()), None).unwrap());
        assert_eq!(target.run(contents(&mut reading)), ["01/0077/file"]);
        assert!(target.bytes.get() < all_bytes / 100, "{:?} of {all_bytes}", target.bytes);
    }
}
