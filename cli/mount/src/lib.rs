//! Mounts a folder of the store as a local file system through FUSE.
//!
//! | module | owns |
//! | --- | --- |
//! | `kernel`, `replies` | FUSE requests and replies |
//! | [`drive`], `scans`, `listing`, `names`, `opened` | file system operations: lookup, readdir, create and rename, read and write |
//! | `publish`, `descriptors` | how and when local changes are written to the store |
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
mod deadline;
mod descriptors;
mod drive;
mod feed;
mod folder_times;
mod inode;
mod interrupt;
mod kernel;
mod listing;
mod locks;
mod login;
mod names;
mod numbers;
mod opened;
mod publish;
mod ranges;
mod reader;
mod replies;
mod retry;
mod scans;
mod socket;
mod spool;
mod state;
mod status;
mod store;
mod tree;
mod unfinished;
mod waiting;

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
use kepler_terminal::output::complain;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::cache::Cache;
use self::drive::Drive;
use self::feed::Feed;
use self::kernel::Kernel;
use self::login::{CurrentClient, MountLogin};
use self::reader::Reader;
pub use self::socket::ask as ask_status;
use self::spool::Spool;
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
    /// Every write is published before it returns.
    pub sync: bool,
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

/// Serves a mount until it is unmounted or `stop` completes. Calls `mounted` once programs can use it. Returns the
/// unpublished files that remain on this disk.
pub async fn serve(
    client: Client,
    at: &Path,
    options: Options,
    mounted: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> Result<Vec<PendingFile>> {
    let _state_lock = state::lock(&options.state).await?;
    let drive = Arc::new(open(client.clone(), &options).await?);
    let mut login = MountLogin::new(client.clone(), &options.state);
    if !options.is_offline {
        // If this fails, it is repeated while the mount runs.
        let _ = login.identify().await;
    }
    // A mount of a past time has no changes to follow.
    let mut feed = client.as_of.is_none().then(|| Feed::resume(Arc::clone(&drive), client, &options));
    if let Some(feed) = &mut feed
        && !options.is_offline
    {
        feed.catch_up().await;
    }
    // Each file being written needs a descriptor for its spool. If the limit cannot be raised, programs may get `EMFILE`.
    let limit = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit });
    // Several threads, so that a request that hashes for a long time does not block the others.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start threads")?;
    let following = follow(&drive, &mut login, feed.as_mut());
    let ended = run(&drive, runtime.handle(), at, &options, following, mounted, stop).await;
    if !options.read_only {
        // The cluster may be back since the last probe.
        drive.deadlines.note_answer();
        let last = Arc::clone(&drive);
        let _ = tokio::time::timeout(
            SHUTDOWN_TIMEOUT,
            runtime.spawn(async move { last.publish_waiting(true).await }),
        )
        .await;
    }
    // Otherwise the next mount would mistake this one's last changes for those of other clients.
    if let Some(feed) = &mut feed {
        feed.catch_up().await;
    }
    let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, drive.reader.finish_caching()).await;
    // Cancels the remaining uploads, which releases their spool locks.
    runtime.shutdown_background();
    let left = drive.persist_all().await;
    ended.map(|()| left)
}

/// Builds the drive and recovers the previous mount's unpublished files.
async fn open(client: Client, options: &Options) -> Result<Drive> {
    let Options { top, state, cache, .. } = options;
    let reads_by_cid = may_read_by_cid(&client, options).await?;
    let client = client.with_watchdog()?;
    let file = state.join(SOURCE_FILE);
    let nodes = client.nodes.to_string();
    if let Some((folder, before)) = state::load::<(String, String)>(&file)?
        && (folder != *top
            || client.as_of.is_some()
            || before.split(", ").all(|url| nodes.split(", ").all(|ours| ours != url)))
    {
        ensure!(
            options.discard || Spool::load_persisted(state)?.is_empty(),
            "this mount point has pending files for /{folder} at {before}: mount that folder here \
             again as it is now, or add --discard"
        );
    }
    make_private(cache)?;
    let client = CurrentClient::new(client);
    let reader = Reader::new(client.clone(), Cache::new(cache.clone(), options.cache_size), reads_by_cid);
    let store = Store::new(client, top.clone(), state, options.read_only)?;
    let drive = Drive::new(store, reader, state.clone(), options.owner);
    drive.recover_spools(options.discard)?;
    save_source(&drive)?;
    Ok(drive)
}

fn save_source(drive: &Drive) -> Result<()> {
    let file = drive.state.join(SOURCE_FILE);
    let source = (&drive.store.top, drive.store.client.get().nodes.to_string());
    state::save(&file, &source).with_context(|| format!("write {}", file.display()))
}

/// Whether the key may request chunks by CID. An offline mount uses the result that the previous mount saved.
async fn may_read_by_cid(client: &Client, options: &Options) -> Result<bool> {
    let file = options.state.join("names-chunks.json");
    if options.is_offline {
        return Ok(state::load(&file)?.unwrap_or(false));
    }
    let Me { id, grants, knows_cluster, .. } = client.call(GetMe).send().await?;
    let may = Caller { id, grants, knows_cluster }.may_all(Right::Read, "");
    state::save(&file, &may).with_context(|| format!("write {}", file.display()))?;
    Ok(may)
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
        if options.sync { MountOption::Sync } else { MountOption::Async },
    ];
    // Without it `--status` reads the status file.
    let listener = socket::listen(&options.state).ok();
    let session = Session::new(Kernel::new(Arc::clone(drive), runtime.clone(), options.sync), at, &config)
        .with_context(|| {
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
        runtime.spawn(retry_and_sweep(Arc::clone(drive)));
    }
    tokio::select! {
        ended = over => ended.context("the mount ended unexpectedly")?.context("serve the mount"),
        () = stop => unmount_own(at, device).await,
        () = socket::serve(listener, drive) => Ok(()),
        () = following => Ok(()),
    }
}

/// Follows the feed, and takes up new logins. Never returns.
async fn follow(drive: &Drive, login: &mut MountLogin, mut feed: Option<&mut Feed>) {
    loop {
        let client = tokio::select! {
            client = login.renewed() => client,
            () = follow_feed(feed.as_deref_mut()) => return,
        };
        let taken_up = client.with_watchdog().and_then(|watched| {
            drive.store.client.replace(watched);
            save_source(drive)
        });
        match taken_up {
            Ok(()) => complain("kepler: continuing with the new login"),
            Err(error) => complain(&format!("kepler: warning: take up the new login: {error:#}")),
        }
        if let Some(feed) = &mut feed {
            feed.replace_client(client);
        }
    }
}

/// Never returns.
async fn follow_feed(feed: Option<&mut Feed>) {
    match feed {
        Some(feed) => feed.follow().await,
        None => std::future::pending().await,
    }
}

/// Periodically retries unpublished files and deletes strays.
async fn retry_and_sweep(drive: Arc<Drive>) {
    loop {
        // Offline, each attempt would only rewrite the files' records.
        if drive.deadlines.check_online().is_ok() {
            drive.publish_waiting(false).await;
            // After a failure the strays stay recorded for the next round.
            let _ = drive.deadlines.background(drive.store.sweep()).await;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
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
