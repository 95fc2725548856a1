//! `kepler sync --two-way`: carries out the plans of `kepler-sync`. It may be killed at any moment.
//!
//! | module | owns |
//! | --- | --- |
//! | `once`, `watch`, `signals` | when rounds run, and when the sync stops |
//! | `session`, `reader`, `work`, `lines` | a round; reading both sides; running the planned tasks; printing them |
//! | `question`, `approvals`, `young` | changes that look like an accident; answers from other machines; temporary files |
//! | `failures`, `heal` | the steps that failed; files that the cluster has lost |
//! | `scan`, `hints`, `waiting`, `stamp` | the local tree; the paths that may have changed; those that are put off |
//! | `feed`, `access`, `history` | the remote tree; the part of it that the key may list; whether a version has ended |
//! | `devices` | what a running sync tells the cluster about itself |
//! | `send`, `receive` | the steps that change the store; those that change the folder |
//! | `disk`, `trash`, `unflushed` | local changes: checking them, undoing them, making them durable |
//! | `folder`, `home`, `state`, `members` | the locked folder, `DIR/.kepler/` and its database; the nodes to fail over to |
//! | `status`, `install` | `--status` and `--resume`; `--install` and `--uninstall` |

mod access;
mod approvals;
mod devices;
mod disk;
mod failures;
mod feed;
mod folder;
mod heal;
mod hints;
mod history;
mod home;
mod install;
mod lines;
mod members;
mod once;
mod question;
mod reader;
mod receive;
mod scan;
mod send;
mod session;
mod signals;
mod stamp;
mod state;
mod status;
mod trash;
mod unflushed;
mod waiting;
mod watch;
mod work;
mod young;

use std::path::Path;

use anyhow::Result;
use kepler_local::paths::{conflict_path, split};
use kepler_local::platform::names;
use kepler_protocol::api::Durability;
use kepler_protocol::name::{MAX_NAME_BYTES, Name};
use kepler_protocol::time::UnixMillis;
use kepler_requests::bandwidth::Rate;
use kepler_requests::given::parse;
use kepler_requests::login::user_folder;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;
use kepler_terminal::report::Report;
use kepler_transfer::stage::is_partial;

use self::home::Home;
use super::focus::lineage;
use crate::exclude::Filter;
use crate::flags::Sync;

/// What a folder is synchronized with, and how.
#[derive(Clone)]
struct Config {
    /// What the names in the store start with.
    prefix: String,
    filter: Filter,
    durability: Durability,
    bwlimit: Option<Rate>,
    quiet: bool,
    /// Whether it goes on after a pass.
    watches: bool,
}

impl Config {
    fn name(&self, path: &str) -> Result<Name> {
        Ok(format!("{}{path}", self.prefix).parse()?)
    }

    /// Whether a scan would not look at `path`.
    fn excludes(&self, path: &str) -> bool {
        is_partial(split(path).1.as_ref()) || lineage(path).any(|part| self.filter.excludes(part.as_bytes()))
    }

    /// Where a version of `path` is kept beside another one.
    fn conflict_path(&self, path: &str, device: &str, time: UnixMillis) -> String {
        let device: String =
            device.chars().filter(|c| c.is_ascii_alphanumeric() || "-_.".contains(*c)).take(80).collect();
        let time = time.to_seconds_string().replace('T', " ").replace([':', 'Z'], "");
        let label = format!("{device} {time}");
        let copy = conflict_path(path, &label, MAX_NAME_BYTES - self.prefix.len());
        if !copy.split('/').any(|part| part == ".git") {
            return copy;
        }
        // Git fails on a ref whose name has a space, or two dots in a row.
        copy.replace(
            &format!(" (conflict {label})"),
            &format!("-conflict-{}", label.replace([' ', '.'], "-")),
        )
    }

    fn report<'a>(&self, output: &'a Output) -> Report<'a> {
        Report::new(output, "synchronized", self.quiet, false).with_total()
    }
}

/// Synchronizes `local` with the names below `prefix`.
///
/// # Errors
/// Some files were not synchronized, the sync has paused, or it could not go on.
pub async fn run(
    client: &Client,
    output: &Output,
    sync: &Sync,
    local: &Path,
    prefix: String,
    filter: Filter,
) -> Result<()> {
    let durability = sync.durability.into();
    if durability == Durability::Fast {
        return Err(Failure::Usage("--two-way needs --durability quorum or all".to_owned()).into());
    }
    if !prefix.is_empty() {
        parse(&prefix)?;
    }
    let filter = without_own_files(filter, local)?;
    let config = Config {
        prefix,
        filter,
        durability,
        bwlimit: sync.transfer.bwlimit,
        quiet: sync.quiet,
        watches: sync.watch,
    };
    if sync.install {
        install::install(client, output, sync, local, &config).await
    } else if sync.watch {
        watch::run(client, output, local, &config).await
    } else {
        once::run(client, output, local, &config).await
    }
}

/// Excludes the sync's state, and the saved login if it is below `local`. Others could otherwise read or replace it.
fn without_own_files(filter: Filter, local: &Path) -> Result<Filter> {
    let (mut filter, root) = (filter.always_excluding(home::FOLDER)?, Home::of(local)?.root);
    let own = [user_folder("XDG_CONFIG_HOME", ".config"), user_folder("XDG_STATE_HOME", ".local/state")];
    for folder in own.into_iter().flatten() {
        if let Some(path) = Home::of(&folder)?.root.strip_prefix(&root).ok().and_then(names::stored_path) {
            filter = filter.always_excluding(&format!("/{}/", globset::escape(&path)))?;
        }
    }
    Ok(filter)
}

/// `filter` for a one-way sync of `local`, which must neither copy nor delete the state of a two-way sync.
///
/// # Errors
/// The working directory cannot be read.
pub fn sparing_state(filter: Filter, local: &Path) -> Result<Filter> {
    if Home::of(local)?.database().exists() { filter.always_excluding(home::FOLDER) } else { Ok(filter) }
}

/// `--status`, `--resume` and `--uninstall`, which need no node.
///
/// # Errors
/// The folder is not synchronized, or not in the state that the flag needs.
pub fn control(output: &Output, sync: &Sync) -> Result<()> {
    let local = Path::new(&sync.source);
    match sync.resume {
        Some(answer) => status::resume(output, local, answer),
        None if sync.uninstall => install::uninstall(output, local),
        None => status::show(output, local),
    }
}
