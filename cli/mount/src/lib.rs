//! A folder of the store as a folder of this machine, in which programs work as on a disk.
//!
//! | module | owns |
//! | --- | --- |
//! | `kernel`, `replies` | what the kernel asks by FUSE |
//! | [`drive`], `scans`, `listing`, `names`, `opened` | what programs do: find, list, make and move, read and write |
//! | `publish`, `descriptors` | what was written, on its way into the store, and when it goes |
//! | `waiting`, `unfinished`, `socket` | what did not get there, and how `--status` learns of it |
//! | `tree`, `inode`, `numbers`, `locks` | what is known here, by number and by path |
//! | `folder_times`, `feed` | when the names in a folder last changed, here or elsewhere |
//! | `spool`, `ranges`, `state` | what was written, on this disk |
//! | `reader`, `cache` | what is read |
//! | `store`, `retry`, `deadline` | requests to the nodes |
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
mod kernel;
mod listing;
mod locks;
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
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::cache::Cache;
use self::drive::Drive;
use self::feed::Feed;
use self::kernel::Kernel;
use self::reader::Reader;
pub use self::socket::ask as ask_status;
use self::spool::Spool;
pub use self::state::{folder_of, make_private};
pub use self::status::{PendingFile, Status};
use self::store::Store;
pub use self::tree::STATUS_NAME;
pub use self::waiting::left_in;

/// Between two attempts to publish what could not be published, and two looks for strays.
const AGAIN: Duration = Duration::from_secs(5);

/// How long the end of a mount waits for the rest to be published, and for the rest to be cached.
const LAST: Duration = Duration::from_secs(10);

/// How a folder is mounted.
pub struct Options {
    /// What the names in it begin with: nothing, or a folder with its slash.
    pub top: String,
    /// What the table of mounts calls it.
    pub source: String,
    /// Nothing is written.
    pub read_only: bool,
    /// Other users of this machine may use it.
    pub allow_other: bool,
    /// Programs in it cannot be run.
    pub no_exec: bool,
    /// Every write is published before it returns.
    pub sync: bool,
    /// The user and group that own all files.
    pub owner: (u32, u32),
    /// What the mount before could not publish is thrown away.
    pub discard: bool,
    /// No node answers yet, so none is asked before the mount is there.
    pub is_offline: bool,
    /// The folder of this mount point's own, for what was written.
    pub state: PathBuf,
    /// Where chunks that were read are kept.
    pub cache: PathBuf,
    /// The most bytes of chunks there.
    pub cache_size: u64,
}

/// Serves a mount until it is unmounted, or `stop` ends; `mounted` is called once programs can use it. Returns what was not
/// published and stays on this disk.
///
/// # Errors
/// It cannot be mounted there.
pub async fn serve(
    client: Client,
    at: &Path,
    options: Options,
    mounted: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> Result<Vec<PendingFile>> {
    let _alone = state::lock(&options.state).await?;
    let drive = Arc::new(open(client.clone(), &options).await?);
    // The past does not change.
    let mut feed = client.as_of.is_none().then(|| Feed::resume(Arc::clone(&drive), client, &options));
    if let Some(feed) = &mut feed
        && !options.is_offline
    {
        feed.catch_up().await;
    }
    // Each file that is being written has a descriptor here. Without more, programs are told that there are too many.
    let most = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most });
    // Each question is answered on its own, also where one hashes for long.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start threads")?;
    let ended = run(&drive, runtime.handle(), at, &options, feed.as_mut(), mounted, stop).await;
    if !options.read_only {
        let last = Arc::clone(&drive);
        let _ =
            tokio::time::timeout(LAST, runtime.spawn(async move { last.publish_waiting(true).await })).await;
    }
    // The next mount would take this one's last changes for those of others.
    if let Some(feed) = &mut feed {
        feed.catch_up().await;
    }
    let _ = tokio::time::timeout(LAST, drive.reader.finish_caching()).await;
    // Whatever is still being sent lets go of its spool.
    runtime.shutdown_background();
    let left = drive.keep_all().await;
    ended.map(|()| left)
}

/// The drive, with what the mount before has left.
async fn open(client: Client, options: &Options) -> Result<Drive> {
    let Options { top, state, cache, .. } = options;
    let names_chunks = may_name_chunks(&client, options).await?;
    let client = client.with_watchdog()?;
    let (noted, nodes) = (state.join("source.json"), client.nodes.to_string());
    if let Some((folder, before)) = state::load::<(String, String)>(&noted)?
        && (folder != *top
            || client.as_of.is_some()
            || before.split(", ").all(|url| nodes.split(", ").all(|ours| ours != url)))
    {
        ensure!(
            options.discard || Spool::kept(state)?.is_empty(),
            "this mount point has pending files for /{folder} at {before}: mount that folder here \
             again as it is now, or add --discard"
        );
    }
    make_private(cache)?;
    let reader = Reader::new(client.clone(), Cache::new(cache.clone(), options.cache_size), names_chunks);
    let store = Store::new(client, top.clone(), state, options.read_only)?;
    let drive = Drive::new(store, reader, state.clone(), options.owner);
    drive.take_over(options.discard)?;
    state::save(&noted, &(top, nodes)).with_context(|| format!("write {}", noted.display()))?;
    Ok(drive)
}

/// Whether the key may ask for chunks by their CIDs. Without a node, the answer of the last mount here is taken.
async fn may_name_chunks(client: &Client, options: &Options) -> Result<bool> {
    let noted = options.state.join("names-chunks.json");
    if options.is_offline {
        return Ok(state::load(&noted)?.unwrap_or(false));
    }
    let Me { id, grants, knows_cluster, .. } = client.call(GetMe).send().await?;
    let may = Caller { id, grants, knows_cluster }.may_all(Right::Read, "");
    state::save(&noted, &may).with_context(|| format!("write {}", noted.display()))?;
    Ok(may)
}

async fn run(
    drive: &Arc<Drive>,
    runtime: &Handle,
    at: &Path,
    options: &Options,
    feed: Option<&mut Feed>,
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
    // From now on the kernel knows that name.
    let device = tokio::fs::metadata(at.join(STATUS_NAME)).await.context("check the new mount")?.dev();
    mounted();
    if !options.read_only {
        runtime.spawn(tend(Arc::clone(drive)));
    }
    tokio::select! {
        ended = over => ended.context("the mount ended unexpectedly")?.context("serve the mount"),
        () = stop => unmount_own(at, device).await,
        () = socket::serve(listener, drive) => Ok(()),
        () = follow(feed) => Ok(()),
    }
}

/// Never ends.
async fn follow(feed: Option<&mut Feed>) {
    match feed {
        Some(feed) => feed.follow().await,
        None => std::future::pending().await,
    }
}

/// Publishes what waits and deletes strays, for ever.
async fn tend(drive: Arc<Drive>) {
    loop {
        drive.publish_waiting(false).await;
        // They stay noted.
        let _ = drive.deadlines.background(drive.store.sweep()).await;
        tokio::time::sleep(AGAIN).await;
    }
}

/// Unmounts `at` if it is still the mount with this device number. After a lazy unmount, it is whatever lay beneath.
async fn unmount_own(at: &Path, device: u64) -> Result<()> {
    match tokio::time::timeout(LAST, tokio::fs::metadata(at.join(STATUS_NAME))).await {
        Ok(Ok(status)) if status.dev() != device => Ok(()),
        Ok(Err(error)) if error.kind() == ErrorKind::NotFound => Ok(()),
        _ => unmount(at),
    }
}

/// Takes a mount away, also where it is in use or its process is gone.
///
/// # Errors
/// It is none of ours.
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
