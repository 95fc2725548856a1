//! Mounts a folder of the store as a local file system through FUSE.
//!
//! | module | owns |
//! | --- | --- |
//! | `kernel`, `replies` | FUSE requests and replies |
//! | [`drive`], `listing`, `names`, `opened` | file system operations: lookup, readdir, create and rename, read and write |
//! | `publish`, `descriptors` | how and when local changes are written to the store |
//! | `cached`, `walks` | which lookups and listings the name cache answers |
//! | `deferred`, `queue`, `sender`, `journal` | changes that are published later: which, in what order, how, and their records |
//! | `waiting`, `unfinished`, `socket` | files that could not be published, and their report for `--status` |
//! | `tree`, `inode`, `numbers`, `locks` | the inode table, inode numbers and path locks |
//! | `folder_times`, `feed` | when the names in a folder last changed, here or elsewhere |
//! | `spool`, `ranges`, `state` | unpublished writes on the local disk |
//! | `reader`, `cache` | reads, read-ahead and the chunk cache |
//! | `store`, `retry`, `deadline`, `interrupt` | requests to the nodes, and how long a call waits |
//! | `login` | the client for those requests, which follows a new login |
//!
//! This crate is internal to KeplerFS: any release may change it.

#![cfg(target_os = "linux")]

mod cache;
mod cached;
mod deadline;
mod deferred;
mod descriptors;
mod drive;
mod feed;
mod folder_times;
mod inode;
mod interrupt;
mod journal;
mod kernel;
mod listing;
mod locks;
mod login;
mod names;
mod numbers;
mod opened;
mod publish;
mod queue;
mod ranges;
mod reader;
mod replies;
mod retry;
mod sender;
mod socket;
mod spool;
mod state;
mod status;
mod store;
mod tree;
mod unfinished;
mod waiting;
mod walks;

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fuser::{Config, MountOption, Session, SessionACL};
use kepler_protocol::access::{Caller, Right};
use kepler_protocol::api::Me;
use kepler_protocol::api::endpoint::GetMe;
use kepler_requests::Client;
use kepler_terminal::output::{complain, count};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::cache::Cache;
use self::drive::Drive;
use self::feed::{Feed, detached};
use self::journal::Journal;
use self::kernel::Kernel;
use self::login::{CurrentClient, MountLogin};
use self::reader::Reader;
use self::sender::Failed;
pub use self::socket::ask as ask_status;
pub use self::state::{folder_of, make_private};
pub use self::status::{PendingFile, Status};
use self::store::Store;
pub use self::tree::STATUS_NAME;
pub use self::waiting::left_in;

/// The interval for retrying unpublished files and looking for strays.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The time limit for each step of shutdown, such as publishing the remaining files or finishing cache writes.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// In the state folder: the store's folder and the addresses that the pending files are for.
const SOURCE_FILE: &str = "source.json";

/// When changes are published.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WriteMode {
    /// Before their call returns.
    Sync,
    /// A file's bytes at its `close`, and times and modes shortly after their call.
    OnClose,
    /// In the background, or at an `fsync`.
    WriteBack,
}

/// How a folder is mounted.
pub struct Options {
    /// The prefix of all names in the mount: empty, or a folder with its trailing slash.
    pub top: String,
    /// The source shown in the mount table.
    pub source: String,
    /// Mount with `ro`, and publish nothing.
    pub read_only: bool,
    /// Other users of this machine may use it.
    pub allow_other: bool,
    /// Programs in it cannot be run.
    pub no_exec: bool,
    pub mode: WriteMode,
    /// The user and group that own all files.
    pub owner: (u32, u32),
    /// Discard the files that the previous mount could not publish.
    pub discard: bool,
    /// No node is reachable yet, so mounting sends no request.
    pub is_offline: bool,
    /// This mount point's state folder, which holds unpublished writes.
    pub state: PathBuf,
    /// The folder of the chunk cache.
    pub cache: PathBuf,
    /// The capacity of the cache, in bytes.
    pub cache_size: u64,
}

/// Serves a mount until it is unmounted or `stop` completes, and then publishes what is left until `stop` completes again. Calls
/// `mounted` once programs can use it. Returns the unpublished changes that remain on this disk.
pub async fn serve(
    client: Client,
    at: &Path,
    options: Options,
    mounted: impl FnOnce(),
    mut stop: impl AsyncFnMut(),
) -> Result<Vec<PendingFile>> {
    let _state_lock = state::lock(&options.state).await?;
    // Each file being written needs a descriptor for its spool. If the limit cannot be raised, programs may get `EMFILE`.
    let limit = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit });
    let drive = Arc::new(open(client.clone(), &options).await?);
    let mut login = MountLogin::new(client.clone(), &options.state);
    let mut feed_client = detached(client);
    if !options.is_offline {
        // If this fails, it is repeated while the mount runs.
        let _ = login.identify().await;
        catch_up(&drive, &feed_client).await;
    }
    // Several threads, so that a request that hashes for a long time does not block the others.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start threads")?;
    // Without it `--status` reads the status file.
    let listener = socket::listen(&options.state).ok();
    let serving = async {
        let following = follow(&drive, &mut login, &mut feed_client);
        let ended = run(&drive, runtime.handle(), at, &options, following, mounted, stop()).await;
        if !options.read_only {
            tokio::select! {
                _ = runtime.spawn(publish_rest(Arc::clone(&drive))) => {}
                () = stop() => {}
            }
        }
        ended
    };
    let ended = tokio::select! {
        ended = serving => ended,
        () = socket::serve(listener, &drive) => Ok(()),
    };
    // Otherwise the next mount would mistake this one's last changes for those of other clients.
    catch_up(&drive, &feed_client).await;
    let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, drive.reader.finish_caching()).await;
    // Cancels the remaining uploads, which releases their spool locks.
    runtime.shutdown_background();
    let left = drive.persist_all().await;
    ended.map(|()| left)
}

async fn catch_up(drive: &Drive, client: &Client) {
    if let Some(feed) = &drive.feed {
        feed.catch_up(drive.feed_target(), client).await;
    }
}

/// Publishes what is left after the unmount. The queue is sent for as long as the cluster answers.
async fn publish_rest(drive: Arc<Drive>) {
    // The cluster may be back since the last probe.
    drive.deadlines.note_answer();
    if drive.queue.lock().has_ordered(u64::MAX) {
        let changes = count(drive.status().waiting.len() as u64, "change");
        complain(&format!("kepler: uploading {changes}; after Ctrl-C, the next mount here does that"));
    }
    let until_silence = async {
        for attempt in (0..=u8::MAX).cycle() {
            tokio::time::sleep(RETRY_INTERVAL).await;
            if tokio::time::timeout(RETRY_INTERVAL, drive.store.answers(attempt)).await != Ok(true) {
                break;
            }
        }
    };
    let send_queue = async {
        tokio::select! {
            _ = drive.deadlines.background(drive.drain()) => {}
            () = until_silence => {}
        }
    };
    let _ = tokio::join!(send_queue, tokio::time::timeout(SHUTDOWN_TIMEOUT, drive.publish_waiting(true)));
}

/// Builds the drive and recovers the previous mount's unpublished changes.
async fn open(client: Client, options: &Options) -> Result<Drive> {
    let Options { top, state, cache, .. } = options;
    let caller = caller_of(&client, options).await?;
    let reads_by_cid = caller.as_ref().is_some_and(|caller| caller.may_all(Right::Read, ""));
    let client = client.with_watchdog()?;
    let file = state.join(SOURCE_FILE);
    let nodes = client.nodes.to_string();
    if let Some((folder, before)) = state::load::<(String, String)>(&file)?
        && (folder != *top
            || client.as_of.is_some()
            || before.split(", ").all(|url| nodes.split(", ").all(|ours| ours != url)))
    {
        ensure!(
            options.discard || left_in(state)?.iter().all(|left| left.local_file.is_some()),
            "this mount point has pending files for /{folder} at {before}: mount that folder here \
             again as it is now, or add --discard"
        );
    }
    make_private(cache)?;
    // A mount of a past time has no changes to follow.
    let (feed, times) = client.as_of.is_none().then(|| Feed::resume(options)).unzip();
    let client = CurrentClient::new(client);
    let reader = Reader::new(client.clone(), Cache::new(cache.clone(), options.cache_size), reads_by_cid);
    let store = Store::new(client, top.clone(), caller, state, options.read_only)?;
    let drive = Drive::new(store, reader, Journal::open(state)?, feed, options.mode, options.owner);
    if let Some(times) = times {
        drive.tree.lock().set_folder_times(times);
    }
    drive.recover(options.discard)?;
    save_source(&drive)?;
    Ok(drive)
}

fn save_source(drive: &Drive) -> Result<()> {
    let file = drive.journal.folder.join(SOURCE_FILE);
    let source = (&drive.store.top, drive.store.client.get().nodes.to_string());
    state::save(&file, &source).with_context(|| format!("write {}", file.display()))
}

/// The key's permissions. An offline mount uses those that the previous mount saved.
async fn caller_of(client: &Client, options: &Options) -> Result<Option<Caller>> {
    let file = options.state.join("permissions.json");
    let caller = |(id, grants, knows_cluster)| Caller { id, grants, knows_cluster };
    if options.is_offline {
        return Ok(state::load(&file)?.map(caller));
    }
    let Me { id, grants, knows_cluster, .. } = client.call(GetMe).send().await?;
    let permissions = (id, grants, knows_cluster);
    state::save(&file, &permissions).with_context(|| format!("write {}", file.display()))?;
    Ok(Some(caller(permissions)))
}

async fn run(
    drive: &Arc<Drive>,
    runtime: &Handle,
    at: &Path,
    options: &Options,
    following: impl Future<Output = ()>,
    mounted: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let mut config = Config::default();
    config.acl = if options.allow_other { SessionACL::All } else { SessionACL::Owner };
    config.mount_options = vec![
        MountOption::FSName(options.source.replace([',', '\\'], "_")),
        MountOption::Subtype("kepler".to_owned()),
        MountOption::DefaultPermissions,
        MountOption::NoAtime,
        MountOption::NoDev,
        MountOption::NoSuid,
        if options.read_only { MountOption::RO } else { MountOption::RW },
        if options.no_exec { MountOption::NoExec } else { MountOption::Exec },
        if options.mode == WriteMode::Sync { MountOption::Sync } else { MountOption::Async },
    ];
    let session =
        Session::new(Kernel::new(Arc::clone(drive), runtime.clone()), at, &config).with_context(|| {
            format!(
                "mount at {}: check that it is an empty folder that you own, and that the package \
                 fuse3 is installed",
                at.display()
            )
        })?;
    let (ended, over) = oneshot::channel();
    std::thread::Builder::new().name("kernel".into()).spawn(move || ended.send(session.run()))?;
    // This lookup also puts the status file into the kernel's entry cache.
    let device = tokio::fs::metadata(at.join(STATUS_NAME)).await.context("check the new mount")?.dev();
    mounted();
    let probed = Arc::clone(drive);
    runtime.spawn(async move {
        probed.deadlines.probe_while_offline(|attempt| probed.store.answers(attempt)).await
    });
    if !options.read_only {
        let sending = Arc::clone(drive);
        runtime.spawn(async move { sending.send_continuously().await });
        runtime.spawn(retry_and_sweep(Arc::clone(drive)));
        runtime.spawn(checkpoint_waiting(Arc::clone(drive)));
    }
    tokio::select! {
        ended = over => ended.context("the mount ended unexpectedly")?.context("serve the mount"),
        () = stop => unmount_own(at, device).await,
        () = following => Ok(()),
    }
}

/// Follows the feed, and takes up new logins. Never returns.
async fn follow(drive: &Drive, login: &mut MountLogin, feed_client: &mut Client) {
    loop {
        let client = tokio::select! {
            client = login.renewed() => client,
            () = follow_feed(drive, feed_client) => return,
        };
        let taken_up = client.with_watchdog().and_then(|watched| {
            drive.store.client.replace(watched);
            save_source(drive)
        });
        match taken_up {
            Ok(()) => complain("kepler: continuing with the new login"),
            Err(error) => complain(&format!("kepler: warning: take up the new login: {error:#}")),
        }
        *feed_client = detached(client);
    }
}

/// Never returns.
async fn follow_feed(drive: &Drive, client: &Client) {
    match &drive.feed {
        Some(feed) => feed.follow(drive.feed_target(), client).await,
        None => std::future::pending().await,
    }
}

/// Periodically retries unpublished files and deletes strays.
async fn retry_and_sweep(drive: Arc<Drive>) {
    let mut upto = drive.queue.lock().last();
    loop {
        if drive.queue.lock().has_any(upto) {
            drive.send_in_background(upto, Failed::Retry).await;
        }
        upto = drive.queue.lock().last();
        // Offline, each attempt would only rewrite the files' records.
        if drive.deadlines.check_online().is_ok() {
            drive.publish_waiting(false).await;
            // After a failure the strays stay recorded for the next round.
            let _ = drive.deadlines.background(drive.store.sweep()).await;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Makes the queue survive a power cut whenever a change has been in it for a while.
async fn checkpoint_waiting(drive: Arc<Drive>) {
    loop {
        let upto = drive.queue.lock().last();
        tokio::time::sleep(RETRY_INTERVAL).await;
        if drive.queue.lock().has_any(upto) {
            let journal = Arc::clone(&drive.journal);
            // After a failure, a power cut turns the files into unfinished ones.
            let _ = tokio::task::spawn_blocking(move || journal.checkpoint()).await;
        }
    }
}

/// Unmounts `at` if it is still the mount with this device number. After a lazy unmount, it is whatever lay beneath.
async fn unmount_own(at: &Path, device: u64) -> Result<()> {
    match tokio::time::timeout(SHUTDOWN_TIMEOUT, tokio::fs::metadata(at.join(STATUS_NAME))).await {
        Ok(Ok(status)) if status.dev() != device => Ok(()),
        Ok(Err(error)) if error.kind() == ErrorKind::NotFound => Ok(()),
        _ => unmount(at),
    }
}

/// Unmounts lazily, which works even if the mount is busy or its process has died.
pub fn unmount(at: &Path) -> Result<()> {
    let by = |(program, lazily): (&str, &str)| {
        Command::new(program)
            .arg(lazily)
            .arg(at)
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|ended| ended.success())
    };
    ensure!(
        [("fusermount3", "-uz"), ("umount", "-l")].into_iter().any(by),
        "{} could not be unmounted",
        at.display()
    );
    Ok(())
}
