//! `kepler mount`: a folder of the store as one of this machine.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use kepler_mount::{
    Options, PendingFile, STATUS_NAME, Status, WriteMode, ask_status, folder_of, left_in, make_private,
    serve, unmount,
};
use kepler_requests::given::{in_folder, parse};
use kepler_requests::login::user_folder;
use kepler_requests::{Cause, Client, Failure};
use kepler_terminal::output::{Output, complain, count, size, table};
use rustix::process::{getgid, getuid};
use tokio::signal::unix::{SignalKind, signal};

use super::history::client_at;
use crate::args::Mount;

/// Set for the process that stays in the background.
const DETACHED: &str = "KEPLER_MOUNT_DETACHED";

/// How long a mount may take to be there.
const PATIENCE: Duration = Duration::from_secs(60);

/// The pages of a thousand names that are listed before the past is mounted.
const CHECKED_PAGES: usize = 10;

/// How long `--offline` waits for a node before it mounts without one.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Mounts a folder; without `--foreground` it returns once that is there.
///
/// # Errors
/// It cannot be mounted, or what was written could not be published before the end.
pub async fn run(client: Client, output: &Output, mount: Mount) -> Result<()> {
    let (dir, folder) = mount.places();
    let states = user_folder("XDG_STATE_HOME", ".local/state")?.join("mounts");
    // First, because anything else that touches a mount may have to wait. A trailing slash would touch it.
    if mount.status
        && let Ok(dir) = dir.components().collect::<PathBuf>().canonicalize()
        && let Some(status) = ask_status(&folder_of(&states, &dir)).await?
    {
        return output.print(&status, |status| describe(&status.waiting));
    }
    // What is left of a mount whose process was killed is in the way.
    if fs::read_dir(&dir).is_err_and(|error| error.kind() == ErrorKind::NotConnected) {
        unmount(&dir)?;
    }
    let dir =
        dir.canonicalize().with_context(|| format!("find {}: create it with `mkdir`", dir.display()))?;
    let state = folder_of(&states, &dir);
    if mount.status {
        return status(output, &dir, &state);
    }
    ensure!(dir.is_dir(), "{} is not a folder", dir.display());
    ensure!(
        !dir.join(STATUS_NAME).exists(),
        "{} is already mounted: unmount it with `umount {0}`",
        dir.display()
    );
    let mut options = Options {
        top: in_folder(folder.trim_start_matches('/')),
        source: format!("kepler:{folder}"),
        read_only: mount.read_only || mount.at.is_some(),
        allow_other: mount.allow_other,
        no_exec: mount.no_exec,
        mode: if mount.sync {
            WriteMode::Sync
        } else if mount.write_back {
            WriteMode::WriteBack
        } else {
            WriteMode::OnClose
        },
        owner: (
            mount.uid.unwrap_or_else(|| getuid().as_raw()),
            mount.gid.unwrap_or_else(|| getgid().as_raw()),
        ),
        discard: mount.discard,
        is_offline: false,
        state,
        cache: user_folder("XDG_CACHE_HOME", ".cache")?.join("chunks"),
        cache_size: mount.cache_size.as_u64(),
    };
    let client = client_at(&client, output, &options.top, mount.at.as_deref()).await?;
    check_places(&dir, &options)?;
    options.is_offline = mount.offline && !answers(&client, &options.top).await;
    if options.is_offline {
        complain(&format!(
            "kepler: warning: no node at {} is ready: programs wait until one is",
            client.nodes
        ));
    } else {
        check_folder(&client, &options).await?;
    }
    if client.as_of.is_some() && std::env::var_os(DETACHED).is_none() {
        warn_of_inexact(&client, output, &options).await?;
    }
    make_private(&options.state)?;
    if std::env::var_os(DETACHED).is_some() {
        // Whoever closes the terminal does not end it.
        let _ = rustix::process::setsid();
    } else if !mount.foreground {
        return detach(output, &dir, options.state.join("mount.log")).await;
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let stop = async || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let mounted =
        || output.note(&format!("{} is mounted; unmount it with `umount {0}` or Ctrl-C", dir.display()));
    let client = if options.is_offline { client } else { client.with_members().await };
    Client::identify_as_mount();
    let left = serve(client, &dir, options, mounted, stop).await?;
    ensure!(left.is_empty(), "{}", describe_left(&left, &dir));
    Ok(())
}

/// Whether a node answers soon. A refusal that waiting does not change, such as of the key, is an answer.
async fn answers(client: &Client, top: &str) -> bool {
    let page = tokio::time::timeout(ANSWER_WITHIN, client.page(top, None, None, 1)).await;
    page.is_ok_and(|page| page.err().is_none_or(|error| Cause::of(&error) != Cause::Unavailable))
}

fn check_places(dir: &Path, options: &Options) -> Result<()> {
    if let Some(own) = [&options.state, &options.cache].into_iter().find(|own| own.starts_with(dir)) {
        bail!(
            "a mount at {} would hide {}, which it needs: choose an empty folder",
            dir.display(),
            own.display()
        );
    }
    if !options.top.is_empty() {
        parse(&options.top)?;
    }
    Ok(())
}

/// Whatever is wrong with the nodes or the key is told now, and not by files that cannot be read.
async fn check_folder(client: &Client, options: &Options) -> Result<()> {
    let (page, is_whole) = client.page(&options.top, None, None, 1).await?;
    // No error: the first file that is written creates the folder, and scripts rely on that.
    if page.files.is_empty() && is_whole && !options.top.is_empty() && std::env::var_os(DETACHED).is_none() {
        complain(&format!(
            "kepler: warning: the folder {} does not exist in the store, or this key may not read it: the mount starts empty",
            options.top
        ));
    }
    Ok(())
}

/// Lists the first names of a folder's past, so that the client warns of inexact ones while a person is watching.
async fn warn_of_inexact(client: &Client, output: &Output, options: &Options) -> Result<()> {
    let pages = client.pages(&options.top, None, false).take(CHECKED_PAGES);
    if pages.try_fold(false, async |_, page| Ok(page.next.is_some())).await? {
        output.note(&format!(
            "only the first names were checked for thinned versions: the mount warns of others as it lists them, in {} unless it runs in the foreground",
            options.state.join("mount.log").display()
        ));
    }
    Ok(())
}

/// Starts this program once more in the background, and waits until the mount is there.
async fn detach(output: &Output, dir: &Path, log: PathBuf) -> Result<()> {
    let said = File::create(&log).with_context(|| format!("write {}", log.display()))?;
    let mut child = Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env(DETACHED, "1")
        .stdin(Stdio::null())
        .stdout(said.try_clone()?)
        .stderr(said)
        .spawn()
        .context("start the mount")?;
    let begun = Instant::now();
    while !dir.join(STATUS_NAME).exists() {
        if let Some(ended) = child.try_wait()? {
            let why = fs::read_to_string(&log).unwrap_or_default();
            bail!(
                "{}",
                if why.is_empty() {
                    ended.to_string()
                } else {
                    why.trim().trim_start_matches("kepler: ").to_owned()
                }
            );
        }
        if begun.elapsed() > PATIENCE {
            let _ = child.kill();
            bail!("{} was not mounted within {PATIENCE:?}", dir.display());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    output.note(&format!("{} is mounted; unmount it with `umount {0}`", dir.display()));
    Ok(())
}

/// Shows the status file of a mount that has no socket here, or what the last mount at this place has left.
fn status(output: &Output, dir: &Path, state: &Path) -> Result<()> {
    if let Ok(said) = fs::read(dir.join(STATUS_NAME)) {
        let status: Status = serde_json::from_slice(&said).context("read the mount's status")?;
        return output.print(&status, |status| describe(&status.waiting));
    }
    let waiting = if state.exists() { left_in(state)? } else { Vec::new() };
    ensure!(
        !waiting.is_empty(),
        Failure::NotFound(format!("no KeplerFS mount at {}, and no pending changes", dir.display()))
    );
    output.print(&Status { waiting, ..Status::default() }, |status| describe_left(&status.waiting, dir))
}

fn describe(waiting: &[PendingFile]) -> String {
    if waiting.is_empty() {
        return "all changes are uploaded".to_owned();
    }
    let row = |file: &PendingFile| {
        let size = if file.is_deletion { "deleted".to_owned() } else { size(file.size) };
        [file.name.clone(), size, file.problem.clone().unwrap_or_default()]
    };
    table(["WAITS", "SIZE", "PROBLEM"], waiting.iter().map(row))
}

fn describe_left(left: &[PendingFile], dir: &Path) -> String {
    let files = count(left.len() as u64, "file");
    format!(
        "not in the store: {files}, kept on this disk; the next mount at {} publishes those that are finished\n{}",
        dir.display(),
        describe(left)
    )
}
