//! A target in memory, a cluster's files, and a scheduler that interleaves and kills procedures.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use kepler_api::{BackupRetention, BackupSnapshot};
use kepler_backup::check::Damage;
use kepler_backup::entry::{Entry, Role};
use kepler_backup::io::{Error, Folder, Io, ListedFile, Result};
use kepler_backup::repository::{Client, Limits, Repository};
use kepler_backup::restore::SnapshotReader;
use kepler_backup::run::{Plan, Readable, Source};
use kepler_backup::{check, prune, run};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot};

/// Each letter of a file's text is a leaf. The cluster has lost the leaf `!`.
pub type Files = BTreeMap<String, String>;

#[derive(Clone)]
pub struct World(Rc<Inner>);

pub struct Inner {
    pub target: RefCell<BTreeMap<String, (Bytes, UnixMillis)>>,
    pub random: RefCell<fastrand::Rng>,
    pub damage: RefCell<Damage>,
    /// The chance that an operation fails before it takes effect, and again after.
    pub failures: Cell<f64>,
    /// Files with a bad sector.
    pub unreadable: RefCell<BTreeSet<String>>,
    /// The folder whose new files are stored as zeros.
    pub garbles: Cell<Option<Folder>>,
    pub cluster: Cell<&'static str>,
    pub may_take_over: Cell<bool>,
    /// Files in cold storage.
    pub archived: RefCell<BTreeSet<String>>,
    pub latency: Cell<Duration>,
    pub now: Cell<u64>,
}

impl std::ops::Deref for World {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl World {
    pub fn new(seed: u64) -> Self {
        Self(Rc::new(Inner {
            target: RefCell::default(),
            random: fastrand::Rng::with_seed(seed).into(),
            damage: RefCell::default(),
            failures: Cell::default(),
            unreadable: RefCell::default(),
            garbles: Cell::default(),
            cluster: "home".into(),
            may_take_over: Cell::default(),
            archived: RefCell::default(),
            // So long that locks are renewed and go stale.
            latency: Duration::from_secs(10).into(),
            now: 1_800_000_000_000.into(),
        }))
    }

    pub fn wait(&self, time: Duration) {
        self.now.update(|now| now + time.as_millis() as u64);
    }

    pub fn paths(&self, folder: Folder) -> BTreeSet<String> {
        self.target.borrow().keys().filter(|path| path.starts_with(folder.as_str())).cloned().collect()
    }

    /// Runs procedures in random bursts. Each is killed after its number of steps.
    pub fn interleave(&self, mut running: Vec<(usize, LocalBoxFuture<'_, ()>)>) {
        let mut at = 0;
        while !running.is_empty() {
            if at >= running.len() || self.random.borrow_mut().f64() < 0.05 {
                at = self.random.borrow_mut().usize(..running.len());
            }
            let (steps, procedure) = &mut running[at];
            if *steps == 0 || procedure.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                drop(running.remove(at));
            } else {
                *steps -= 1;
            }
        }
    }

    pub async fn back_up(&self, runner: &str, files: &Files) -> Result<BackupSnapshot> {
        let (mut source, mut damage) = (Cluster { files, names: files.keys() }, self.damage.borrow().clone());
        let result = run::run(&self.open(runner).await?, &mut source, self.plan(), &mut damage).await;
        self.damage.replace(damage);
        result
    }

    pub async fn prune(&self) -> Result<()> {
        let mut damage = self.damage.borrow().clone();
        let result = prune::prune(
            &self.open("pruner").await?,
            None,
            self.plan(),
            BackupRetention::default(),
            &mut damage,
        )
        .await;
        self.damage.replace(damage);
        result
    }

    pub async fn check(&self) -> Result<()> {
        self.check_with(None).await
    }

    pub async fn check_with(&self, newest: Option<&str>) -> Result<()> {
        let mut damage = self.damage.take();
        let result = check::check(&self.open("checker").await?, newest, &mut damage).await;
        self.damage.replace(damage);
        result
    }

    pub async fn restore(&self, snapshot: Option<&str>) -> Result<Files> {
        let (repository, mut files) = (self.open("restorer").await?, Files::new());
        let mut reading = SnapshotReader::open(&repository, snapshot).await?;
        assert_eq!(reading.settings().await?, b"settings");
        while let Some(file) = reading.next().await? {
            let (file, mut text) = (file.map_err(|skipped| Error::Damaged(skipped.problem))?, Vec::new());
            for id in file.content {
                text.extend(reading.read(id).await?);
            }
            assert_eq!(files.insert(file.name.to_string(), String::from_utf8(text).unwrap()), None);
        }
        Ok(files)
    }

    async fn open(&self, runner: &str) -> Result<Repository<'_>> {
        let limits = Limits { pack_bytes: 400, blobs: 4, index_packs: 2, tree_bytes: 3_000, key_cost: 2 };
        let client = Client { cluster: self.cluster.get().to_owned(), runner: runner.to_owned(), limits };
        Repository::open_or_create(self, client, "password").await
    }

    fn plan(&self) -> Plan<'static> {
        Plan {
            time: self.now(),
            may_take_over: self.may_take_over.get(),
            sample_percent: 30,
            ..Plan::default()
        }
    }

    async fn perform<T>(&self, effect: impl FnOnce() -> T) -> Result<T> {
        let mut has_yielded = false;
        let pause = std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }
        });
        pause.await;
        self.wait(self.latency.get());
        let works = || self.random.borrow_mut().f64() >= self.failures.get();
        works().then(effect).filter(|_| works()).ok_or_else(|| Error::Io("no answer".to_owned()))
    }
}

#[async_trait(?Send)]
impl Io for World {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>> {
        let listed = |path: &String| {
            let (bytes, at) = &self.target.borrow()[path];
            ListedFile {
                id: path[path.len() - 64..].parse().unwrap(),
                size: bytes.len() as u64,
                written_at: Some(*at),
            }
        };
        self.perform(|| self.paths(folder).iter().map(listed).collect()).await
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        if self.archived.borrow().contains(path) {
            return Err(Error::Archived("it is archived".to_owned()));
        }
        if self.unreadable.borrow().contains(path) {
            return Err(Error::Io("read error".to_owned()));
        }
        let (file, range) =
            (self.perform(|| self.target.borrow().get(path).cloned()).await?, range.unwrap_or(0..u64::MAX));
        Ok(file.map(|(bytes, _)| {
            bytes.slice(bytes.len().min(range.start as usize)..bytes.len().min(range.end as usize))
        }))
    }

    fn put(&self, path: String, bytes: Bytes) -> LocalBoxFuture<'static, Result<()>> {
        let world = self.clone();
        let is_garbled = self.garbles.get().is_some_and(|folder| path.starts_with(folder.as_str()));
        let bytes = if is_garbled { vec![0; bytes.len()].into() } else { bytes };
        Box::pin(async move {
            world.perform(|| drop(world.target.borrow_mut().insert(path, (bytes, world.now())))).await
        })
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.perform(|| drop(self.target.borrow_mut().remove(path))).await
    }

    async fn sleep(&self, time: Duration) {
        self.wait(time);
    }

    fn now(&self) -> UnixMillis {
        UnixMillis(self.now.get())
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.random.borrow_mut().fill(bytes);
    }

    fn report(&self, done: u64, total: u64) {
        assert!(done <= total);
    }
}

struct Cluster<'a> {
    files: &'a Files,
    names: std::collections::btree_map::Keys<'a, String, String>,
}

fn leaf(letter: u8) -> ChunkId {
    ChunkId::of(Codec::Raw, &[letter])
}

#[async_trait(?Send)]
impl Source for Cluster<'_> {
    fn count(&self) -> u64 {
        self.files.len() as u64
    }

    async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        Ok(self.names.next().map(|name| {
            let (size, dot) = (self.files[name].len() as u64, "a.0000000000000001.1".parse().unwrap());
            let content = Content::new(leaf(0), size, size);
            vec![Entry {
                name: name.parse().unwrap(),
                dot,
                created_at: UnixMillis(1),
                content,
                role: Role::Head,
            }]
        }))
    }

    async fn leaves(&self, entry: &Entry) -> Readable<Vec<(ChunkId, u64)>> {
        Ok(self.files[entry.name.as_str()].bytes().map(|letter| (leaf(letter), 1)).collect())
    }

    fn read(&self, id: ChunkId, _: u64, _: Dot) -> LocalBoxFuture<'static, Readable<Bytes>> {
        let letter = (b'a'..=b'z').find(|letter| leaf(*letter) == id);
        Box::pin(std::future::ready(
            letter.map(|letter| vec![letter].into()).ok_or_else(|| "lost".to_owned()),
        ))
    }

    async fn finish(&self) -> Result<Vec<u8>> {
        Ok(b"settings".into())
    }
}
