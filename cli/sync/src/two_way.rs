//! `kepler sync --two-way`: carries out the plans of `kepler-sync`. It may be killed at any moment.
//!
//! | subject | owns. Each imports only those below it |
//! | --- | --- |
//! | `session` | the rounds: read both sides, plan, and work. Start reading here |
//! | `transfers` | the planned steps, which change the store or the local folder |
//! | `feed` | the remote tree, and the other questions to the store |
//! | `status` | what the user sees and answers |
//! | `disk` | the local tree, and the trash |
//! | `state` | what a folder remembers between runs |

mod disk;
mod feed;
mod session;
mod state;
mod status;
mod transfers;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::Result;
use kepler_local::paths::{conflict_path, split};
use kepler_local::platform::{desktop, host_name, names};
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
use serde_json::json;

use self::feed::{FolderRenamed, store_folder};
use self::session::{dry_run, install, once, watch};
use self::state::{Home, Settings, State, home, origin};
use self::status::{log, pause};
use super::focus::lineage;
use crate::exclude::{Filter, Pattern};
use crate::flags::{Resumption, Sync};
use crate::ignore_files::IgnoreFiles;
use crate::journal;

/// What a folder is synchronized with, and how.
#[derive(Clone)]
struct Config {
    /// What the names in the store start with.
    prefix: String,
    /// The prefix as it was given, if it stands for one in the user's home.
    given_prefix: Option<String>,
    /// The prefix that the folder remembers, if the store has renamed that to `prefix`.
    renamed_from: Option<String>,
    /// The rules of the command line, if it has any. They replace those that the folder remembers.
    rules: Option<Vec<Pattern>>,
    /// Empty until [`Config::for_folder`].
    filter: Filter,
    /// With `--new-cluster`, the id of that cluster.
    new_cluster: Option<String>,
    durability: Durability,
    bwlimit: Option<Rate>,
    quiet: bool,
    /// Whether it goes on after a pass.
    watches: bool,
}

impl Config {
    /// Adds the folder's rules. Fails while its disk is not mounted, since they are on that disk.
    fn for_folder(&self, local: &Path) -> Result<Self> {
        let home = Home::of(local)?;
        home.has_state()?;
        let settings = Settings::load(&home)?;
        let mut filter = Filter::of(self.rules.as_ref().unwrap_or(&settings.rules))?;
        let ignore_files = IgnoreFiles::new(settings.skips_clutter);
        ignore_files.set_former_names(settings.former_names)?;
        filter.ignore_files = Some(Arc::new(ignore_files));
        let filter = without_own_files(filter, &home.root)?;
        filter.set_copies(settings.rule_copies)?;
        Ok(Self { filter, ..self.clone() })
    }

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

    /// The conflict name that this machine gives `path` now.
    fn own_conflict_path(&self, path: &str) -> String {
        self.conflict_path(path, &host_name(), SystemTime::now().into())
    }

    fn report<'a>(&self, output: &'a Output) -> Report<'a> {
        Report::new(output, "synchronized", self.quiet, false).with_total()
    }
}

/// Synchronizes `local` with the names below the `given` prefix, or below the one that it remembers.
///
/// # Errors
/// Some files were not synchronized, the sync has paused, or it could not go on.
pub async fn run(
    client: &Client,
    output: &Output,
    sync: &Sync,
    local: &Path,
    given: Option<&str>,
) -> Result<()> {
    let durability = sync.durability.into();
    if durability == Durability::Fast {
        return Err(Failure::Usage("--two-way needs --durability quorum or all".to_owned()).into());
    }
    if let Some(prefix) = given.filter(|prefix| !prefix.is_empty()) {
        parse(prefix)?;
    }
    let rules = if sync.rules.0.is_empty() { None } else { Some(Filter::new(&sync.rules.0)?.patterns()) };
    let home = Home::of(local)?;
    let prefix = store_folder::choose(client, output, &home, given).await?;
    let mut config = Config {
        renamed_from: store_folder::old_name(client, &home, &prefix).await?,
        given_prefix: given.filter(|given| *given != prefix).map(str::to_owned),
        prefix,
        rules,
        filter: Filter::default(),
        new_cluster: if sync.new_cluster { client.cluster_id().await? } else { None },
        durability,
        bwlimit: sync.transfer.bwlimit,
        quiet: sync.quiet,
        watches: sync.watch,
    };
    if sync.watch
        && !sync.install
        && let Ok(path) = log::path(&home)
    {
        tokio::spawn(log::keep(path));
    }
    let mut client = client.clone();
    let mut has_started_over = false;
    loop {
        let Err(error) = Box::pin(attempt(&mut client, output, sync, local, &config)).await else {
            return Ok(());
        };
        if let Some(renamed) = error.downcast_ref::<FolderRenamed>() {
            output.warn(&json!({ "type": "problem", "message": renamed.to_string() }), &renamed.to_string());
            config.renamed_from = Settings::load(&home)?.folder;
            config.prefix.clone_from(&renamed.to);
        } else if State::is_damage(&error) && !sync.dry_run && !has_started_over {
            drop(origin::start_over(&Home::lock(local)?, "is damaged", output)?);
            has_started_over = true;
        } else {
            return Err(error);
        }
    }
}

async fn attempt(
    client: &mut Client,
    output: &Output,
    sync: &Sync,
    local: &Path,
    config: &Config,
) -> Result<()> {
    if sync.dry_run {
        dry_run::run(client, output, local, &config.for_folder(local)?).await
    } else if sync.install {
        install::install(client, output, sync, local, &config.for_folder(local)?).await
    } else if sync.watch {
        watch::run(client, output, local, config).await
    } else {
        once::run(client, output, local, &config.for_folder(local)?).await
    }
}

/// Excludes the sync's state, the saved login, and the file that takes this program's output. Others could otherwise read
/// or replace the login, and each upload of the output would add a line to it.
fn without_own_files(filter: Filter, root: &Path) -> Result<Filter> {
    let filter = filter.always_excluding(home::FOLDER)?;
    let folders = [user_folder("XDG_CONFIG_HOME", ".config"), user_folder("XDG_STATE_HOME", ".local/state")];
    without(filter, root, folders.into_iter().flatten().chain(desktop::output_files()))
}

/// Excludes those of `places` that lie below `root`.
fn without(mut filter: Filter, root: &Path, places: impl IntoIterator<Item = PathBuf>) -> Result<Filter> {
    for own in places {
        let path = Home::of(&own)?.root.strip_prefix(root).ok().and_then(names::stored_path);
        if let Some(path) = path.filter(|path| !path.is_empty()) {
            filter = filter.always_excluding(&format!("/{}", globset::escape(&path)))?;
        }
    }
    Ok(filter)
}

/// `filter` for a one-way sync of `local`, which must neither copy nor delete the state of a two-way sync, nor the journals
/// that it is writing.
///
/// # Errors
/// The working directory cannot be read.
pub fn sparing_state(filter: Filter, local: &Path) -> Result<Filter> {
    let home = Home::of(local)?;
    let filter = without(filter, &home.root, journal::folder())?;
    if home.database().exists() { filter.always_excluding(home::FOLDER) } else { Ok(filter) }
}

/// The flags that need no node: see [`Sync::is_control`].
///
/// # Errors
/// The folder is not synchronized, or not in the state that the flag needs.
pub async fn control(output: &Output, sync: &Sync) -> Result<()> {
    if let Some(Resumption { folder, answer }) = sync.resumption()? {
        return match answer {
            Some(answer) => status::answer(output, Path::new(folder), answer),
            None => status::resume(output, Path::new(folder)),
        };
    }
    let Some(local) = sync.source.as_deref().map(Path::new) else { return status::list(output) };
    if sync.uninstall {
        install::uninstall(output, local)
    } else if sync.pause {
        pause::begin(output, local).await
    } else if sync.unpause {
        pause::end(output, local)
    } else {
        status::show(output, local)
    }
}
