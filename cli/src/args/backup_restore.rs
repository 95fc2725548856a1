//! `kepler backup snapshots` and `kepler backup restore`: flags and help texts.

use std::path::PathBuf;

use clap::Args;

use super::prefix;

#[derive(Args, Debug)]
pub struct BackupRepository {
    /// A backup's name, or the target on its recovery sheet. For a disk, give its node and path in this cluster.
    pub backup: String,
    /// A file with the password of a target [default: ask for it].
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
}

/// List the snapshots in a backup, the newest first.
///
/// For a disk, run it on the machine that has the disk. Exits with 1 if a snapshot's file is damaged.
#[derive(Args, Debug)]
#[command(after_help = "Example:
  kepler backup snapshots cloud")]
pub struct BackupSnapshots {
    #[command(flatten)]
    pub from: BackupRepository,
}

/// Bring back a file, a folder, or a whole cluster with its users and settings. It also repairs lost files.
///
/// It prints its plan first, and deletes nothing. If it is interrupted, run it again. For a disk, run it on the machine that has
/// the disk.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  kepler backup restore cloud photos/2024 --to recovered
  kepler backup restore s3:https://s3.example.com/my-bucket/home --dry-run")]
pub struct RestoreBackup {
    #[command(flatten)]
    pub from: BackupRepository,
    /// Only this file or folder, and no users or settings [default: everything].
    #[arg(value_parser = prefix::target)]
    pub path: Option<String>,
    /// A snapshot, as `kepler backup snapshots` lists them [default: the newest].
    #[arg(long, value_name = "ID")]
    pub snapshot: Option<String>,
    /// Restore under this name in the store, without users or settings.
    #[arg(long, value_name = "OTHER", value_parser = prefix::target)]
    pub to: Option<String>,
    /// Replace files that have other content now. History keeps that content, where it is on.
    #[arg(long)]
    pub replace: bool,
    /// Print the plan and list what would change, without changing it.
    #[arg(short = 'n', long)]
    pub dry_run: bool,
}
