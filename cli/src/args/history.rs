//! History commands: flags and help texts.

use std::time::Duration;

use clap::{Args, Subcommand};
use kepler_protocol::api::{DAY, MAX_HISTORY_DAYS};
use kepler_protocol::name::Name;
use kepler_protocol::typed;

use super::prefix;

#[derive(Args, Debug)]
pub struct Log {
    /// The file.
    #[arg(value_parser = prefix::name)]
    pub name: Name,
    /// Show only the newest N versions.
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: Option<u32>,
}

#[derive(Args, Debug)]
pub struct Restore {
    /// The file, or with -r the folder.
    #[arg(value_parser = prefix::path)]
    pub name: String,
    /// Restore a folder and its contents.
    #[arg(short, long)]
    pub recursive: bool,
    /// Restore this version; `kepler log` lists them.
    #[arg(long, conflicts_with_all = ["recursive", "at"])]
    pub version: Option<String>,
    /// Restore the state at this local time ("2h ago", yesterday, "2026-03-01 14:30") or snapshot.
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Restore under this name, which may be the same, and only add what is missing there.
    #[arg(long, value_name = "OTHER", value_parser = prefix::target)]
    pub to: Option<String>,
    /// With -r and --at: take back only the changes that this user or key has made since then. A key is given by its id or name.
    #[arg(long, value_name = "KEY|USER", requires_all = ["recursive", "at"], conflicts_with = "to")]
    pub by: Option<String>,
    /// With --by: also delete the files that the user or key has added.
    #[arg(long, requires = "by")]
    pub remove_added: bool,
    /// List what would change, without changing it.
    #[arg(short = 'n', long)]
    pub dry_run: bool,
}

#[derive(Subcommand, Debug)]
pub enum Snapshot {
    /// Keep a folder's current state until the snapshot is deleted.
    #[command(after_help = "Example:
  kepler snapshot create photos before-cleanup")]
    Create {
        /// The folder; / is the whole store.
        #[arg(value_parser = prefix::path)]
        folder: String,
        /// The snapshot's name, which must not read as a time [default: made from the time].
        name: Option<String>,
    },
    /// List the snapshots of a folder, of its subfolders and of the folders that contain it.
    #[command(after_help = "Example:
  kepler snapshot list photos")]
    List {
        /// The folder [default: everything].
        #[arg(value_parser = prefix::path)]
        folder: Option<String>,
    },
    /// Delete a snapshot. Versions that only it kept expire by the folder's policy.
    #[command(after_help = "Example:
  kepler snapshot delete photos before-cleanup")]
    Delete {
        /// The folder; / is the whole store.
        #[arg(value_parser = prefix::path)]
        folder: String,
        /// The snapshot's name.
        name: String,
        /// Do not ask.
        #[arg(short, long)]
        force: bool,
    },
}

#[derive(Args, Debug)]
pub struct History {
    /// The folder [default: everything].
    #[arg(value_parser = prefix::path)]
    pub folder: Option<String>,
    /// Keep earlier versions for this long, such as 30d, 6mo or forever; 0 or off keeps none. Older ones are destroyed.
    #[arg(long, value_name = "DURATION", value_parser = keep)]
    pub keep: Option<Duration>,
    /// Keep them for at least this long even if disks are full [default: 2d, or --keep if that is less].
    #[arg(long, value_name = "DURATION", value_parser = typed::retention, requires = "keep")]
    pub min: Option<Duration>,
    /// Remove the folder's own policy, so that its parent's applies.
    #[arg(long, conflicts_with = "keep")]
    pub inherit: bool,
    /// Do not ask before shortening the history.
    #[arg(short, long)]
    pub force: bool,
}

fn keep(text: &str) -> Result<Duration, typed::InvalidDuration> {
    match typed::value(text).to_lowercase().as_str() {
        "off" => Ok(Duration::ZERO),
        "forever" => Ok(DAY * u32::from(MAX_HISTORY_DAYS)),
        _ => typed::retention(text),
    }
}

/// The flags of `kepler rm` that destroy history.
#[derive(Args, Clone, Copy, Debug)]
pub struct Purge {
    /// Also destroy all earlier versions. This cannot be undone. It needs admin permission, or for your own history
    /// your password.
    #[arg(long, conflicts_with = "durability")]
    pub purge: bool,
    /// With --purge: destroy only files that are already deleted, which empties the trash.
    #[arg(long, requires = "purge", conflicts_with_all = ["version", "keep_current"])]
    pub deleted: bool,
    /// With --purge: destroy earlier versions and deleted files, and keep only the current files.
    #[arg(long, requires = "purge", conflicts_with = "version")]
    pub keep_current: bool,
}
