//! A cluster that runs the schedule with the procedures, over a slow line with outages. One KiB stands for a MiB.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::executor::block_on;
use futures::future::LocalBoxFuture;
use kepler_api::{BackupOptions, BackupProgress, BackupTask};
use kepler_backup::entry::{Entry, Role};
use kepler_backup::io::{Error, Folder, Io, ListedFile, Result};
use kepler_backup::repository::{Client, Limits, Repository};
use kepler_backup::run::{Readable, Source};
use kepler_backup::schedule::{Backup, Lease, Outcome, State};
use kepler_backup::task::Task;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot};

use crate::world::{Files, World};

pub const PACK: usize = 16 << 10;
const LEAF: usize = 4 << 10;

pub struct Home {
    pub world: World,
    pub backup: Backup,
    pub state: State,
    pub files: Files,
    pub line: Line,
    /// The chance that a node dies before it has recorded a failure.
    pub crashes: f64,
}

/// The way to the target.
pub struct Line {
    world: World,
    /// How long the upload of a pack takes. A download is four times as fast.
    pub pack_time: Duration,
    /// The times at which it is down.
    pub outages: Vec<Range<u64>>,
    /// Bytes of packs and index files, including those that an outage cut off.
    pub sent: Cell<usize>,
    /// The packs that were asked for as a whole.
    pub read_back: RefCell<BTreeSet<String>>,
}

impl Home {
    pub fn new(seed: u64, every: Duration) -> Self {
        let world = World::new(seed);
        world.latency.set(Duration::from_millis(40));
        let backup = Backup {
            id: 1,
            target: String::new(),
            sealed: Vec::new(),
            every,
            append_only: false,
            added_at: world.now(),
            options: BackupOptions::default(),
        };
        let line = Line {
            world: world.clone(),
            pack_time: Duration::from_secs(1),
            outages: Vec::new(),
            sent: Cell::default(),
            read_back: RefCell::default(),
        };
        Self { world, backup, state: State::default(), files: Files::new(), line, crashes: 0.0 }
    }

    /// Adds a file that fills about this many packs. Returns the least size to which it could be compressed.
    pub fn add(&mut self, name: &str, packs: usize) -> usize {
        let mut random = self.world.random.borrow_mut();
        self.files.insert(name.to_owned(), (0..packs * PACK).map(|_| char::from(random.u8(..128))).collect());
        packs * PACK * 7 / 8
    }

    /// The size of the packs at the target.
    pub fn stored(&self) -> usize {
        self.world.paths(Folder::Data).iter().map(|path| self.world.target.borrow()[path].0.len()).sum()
    }

    /// Follows the schedule for `time`, or until `is_done`. Returns whether it is done.
    pub fn live(&mut self, time: Duration, is_done: impl Fn(&State) -> bool) -> bool {
        let end = self.world.now().0 + time.as_millis() as u64;
        while self.world.now().0 < end && !is_done(&self.state) {
            if let Some(task) = self.state.due(&self.backup, self.world.now(), |_| true) {
                self.attempt(task);
            }
            self.world.wait(Duration::from_secs(10));
        }
        is_done(&self.state)
    }

    pub fn attempt(&mut self, task: BackupTask) {
        let progress = BackupProgress { task, node: "a".parse().unwrap(), done: 0, total: 0, bytes: 0 };
        let lease = || Lease { token: 1, renewed_at: self.world.now(), progress };
        let claimed = self.state.clone().claim(self.state.revision, lease()).unwrap();
        let mut outcome = Outcome { damage: self.state.damage.clone(), ..Outcome::default() };
        outcome.error = block_on(self.perform(task, &mut outcome)).err().map(|error| error.to_string());
        let has_crashed = outcome.error.is_some() && self.world.random.borrow_mut().f64() < self.crashes;
        self.state =
            if has_crashed { claimed } else { claimed.finish(&self.backup, lease(), outcome).unwrap() };
    }

    async fn perform(&self, kind: BackupTask, outcome: &mut Outcome) -> Result<()> {
        let limits = Limits { pack_bytes: PACK, key_cost: 2, ..Limits::default() };
        let client = Client { cluster: self.world.cluster.get().to_owned(), runner: "a".to_owned(), limits };
        let repository = Repository::open_or_create(&self.line, client, "password").await?;
        let task = Task {
            kind,
            backup: &self.backup,
            state: &self.state,
            time: self.world.now(),
            is_restored: false,
        };
        let source = Store { files: &self.files, names: self.files.keys(), leaves: RefCell::default() };
        task.perform(&repository, async move || Ok(source), outcome).await
    }
}

impl Line {
    /// Lets time pass for `bytes` of an upload. If an outage cuts it off, the error has the bytes that were sent.
    fn carry(&self, bytes: usize) -> std::result::Result<(), usize> {
        let now = self.world.now().0;
        let takes = self.pack_time.as_millis() as u64 * bytes as u64 / PACK as u64;
        let next = self.outages.get(self.outages.partition_point(|outage| outage.end <= now));
        let left = next.map_or(u64::MAX, |outage| outage.start.saturating_sub(now));
        self.world.wait(Duration::from_millis(takes.min(left)));
        if takes < left { Ok(()) } else { Err((bytes as u64 * left / takes.max(1)) as usize) }
    }
}

fn down(_: usize) -> Error {
    Error::Io("the line is down".to_owned())
}

#[async_trait(?Send)]
impl Io for Line {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>> {
        self.carry(0).map_err(down)?;
        self.world.list(folder).await
    }

    /// Only whole packs take time. All else is as small here as in reality, which is a thousand times too large.
    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let is_pack = path.starts_with("data") && range.is_none();
        let file = self.world.get(path, range).await?;
        if is_pack {
            self.read_back.borrow_mut().insert(path.to_owned());
        }
        self.carry(if is_pack { file.as_ref().map_or(0, Bytes::len) / 4 } else { 0 }).map_err(down)?;
        Ok(file)
    }

    fn put(&self, path: String, bytes: Bytes) -> LocalBoxFuture<'static, Result<()>> {
        let carried = self.carry(if path.starts_with("data") { bytes.len() } else { 0 });
        if !path.starts_with("locks") {
            self.sent.update(|sent| sent + carried.err().unwrap_or(bytes.len()));
        }
        match carried {
            Ok(()) => self.world.put(path, bytes),
            Err(sent) => Box::pin(std::future::ready(Err(down(sent)))),
        }
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.carry(0).map_err(down)?;
        self.world.delete(path).await
    }

    async fn sleep(&self, time: Duration) {
        self.world.wait(time);
    }

    fn now(&self) -> UnixMillis {
        self.world.now()
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.world.fill_random(bytes);
    }

    fn report(&self, done: u64, total: u64) {
        self.world.report(done, total);
    }
}

/// The files, cut into leaves of [`LEAF`] bytes.
struct Store<'a> {
    files: &'a Files,
    names: std::collections::btree_map::Keys<'a, String, String>,
    leaves: RefCell<BTreeMap<ChunkId, &'a [u8]>>,
}

#[async_trait(?Send)]
impl Source for Store<'_> {
    fn count(&self) -> u64 {
        self.files.len() as u64
    }

    async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        let Some(name) = self.names.next() else { return Ok(None) };
        let size = self.files[name].len() as u64;
        let content = Content::new(ChunkId::of(Codec::Raw, b""), size, size.div_ceil(LEAF as u64));
        let dot = "a.0000000000000001.1".parse().unwrap();
        Ok(Some(vec![Entry {
            name: name.parse().unwrap(),
            dot,
            created_at: UnixMillis(1),
            content,
            role: Role::Head,
        }]))
    }

    async fn leaves(&self, entry: &Entry) -> Readable<Vec<(ChunkId, u64)>> {
        let mut leaves = Vec::new();
        for bytes in self.files[entry.name.as_str()].as_bytes().chunks(LEAF) {
            let id = ChunkId::of(Codec::Raw, bytes);
            self.leaves.borrow_mut().insert(id, bytes);
            leaves.push((id, bytes.len() as u64));
        }
        Ok(leaves)
    }

    fn read(&self, id: ChunkId, _: u64, _: Dot) -> LocalBoxFuture<'static, Readable<Bytes>> {
        Box::pin(std::future::ready(Ok(Bytes::copy_from_slice(self.leaves.borrow()[&id]))))
    }

    async fn finish(&self) -> Result<Vec<u8>> {
        Ok(b"settings".into())
    }
}
