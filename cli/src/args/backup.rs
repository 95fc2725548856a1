//! `kepler backup` and `kepler alert`: flags and help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kepler_protocol::typed;

#[derive(Subcommand, Debug)]
pub enum Backup {
    /// Back the cluster up regularly, into an encrypted restic repository.
    ///
    /// Prints a recovery sheet with the password, and starts the first run. An S3 target needs AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY in this command's environment. A path must lie in its node's BACKUP_DIRS.
    #[command(after_help = "Examples:
  kepler backup add cloud s3:https://s3.example.com/my-bucket/home
  kepler backup add usb nas:/mnt/usb/kepler --password-file password.txt")]
    Add(AddBackup),
    /// Start a run now.
    Run {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
        /// Wait for its end. Exits with 1 if it fails or skips a file.
        #[arg(long)]
        wait: bool,
    },
    /// Show the last run of each backup. Exits with 1 if one is late or damaged.
    #[command(visible_aliases = ["list", "ls"])]
    Status {
        /// Only this backup.
        name: Option<String>,
    },
    /// Read the whole repository back, and verify it.
    Check {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
    },
    /// Delete expired snapshots now. This also happens daily.
    ///
    /// Space is freed only after a whole day without a prune, so do not run it from a timer.
    Prune {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
    },
    /// Stop backing up to a target. Its repository stays.
    #[command(visible_alias = "rm")]
    Remove {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
    },
    /// Bring files, keys, quotas and policies back into a new cluster, or repair lost files in this one.
    ///
    /// It replaces and deletes nothing. If it is interrupted, run it again. For a disk, run it on the machine that has the disk.
    #[command(after_help = "Example:
  kepler backup restore s3:https://s3.example.com/my-bucket/home --password-file password.txt")]
    Restore {
        /// The target on the recovery sheet. For a disk, give its node and path in the new cluster.
        target: String,
        /// A file with the password [default: ask for it].
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// A snapshot, as `restic snapshots` lists them [default: the newest].
        #[arg(long, value_name = "ID")]
        snapshot: Option<String>,
    },
}

#[derive(Args, Debug)]
pub struct AddBackup {
    /// A name of your choice.
    #[arg(value_parser = word)]
    pub name: String,
    /// `s3:https://HOST/BUCKET/PREFIX`, or `NODE:/PATH` for a disk.
    pub target: String,
    /// A file with the password, as for an existing repository [default: generate one, and have it typed back].
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// The time between two runs [default: 1d].
    #[arg(long, value_name = "TIME", value_parser = typed::duration)]
    pub every: Option<Duration>,
    /// Never prune, for credentials that may delete only below locks/.
    #[arg(long)]
    pub append_only: bool,
}

#[derive(Subcommand, Debug)]
pub enum Alert {
    /// Post to a URL when a problem has lasted for a while, and when it has ended.
    #[command(after_help = "Examples:
  kepler alert add https://ntfy.example.org/my-topic
  kepler alert add --heartbeat https://monitor.example.org/ping/1234")]
    Add {
        /// An ntfy topic, a Gotify message URL, a Slack or Discord webhook, or a healthchecks or Uptime Kuma URL.
        #[arg(value_name = "URL")]
        address: String,
        /// Post regularly while there is no problem instead, so that a monitor notices a dead cluster.
        #[arg(long)]
        heartbeat: bool,
        /// How long a problem must last. A heartbeat is sent twice in that time [default: 10min].
        #[arg(long, value_name = "TIME", value_parser = typed::duration)]
        after: Option<Duration>,
    },
    /// Show the alerts, without the secret part of their URLs.
    #[command(visible_alias = "ls")]
    List,
    /// Send a test message.
    Test {
        /// Only to this alert.
        #[arg(value_parser = word)]
        id: Option<String>,
    },
    /// Remove an alert.
    #[command(visible_alias = "rm")]
    Remove {
        /// Its id, as `kepler alert list` shows it.
        #[arg(value_parser = word)]
        id: String,
    },
}

/// A name or an id, which becomes a segment of a URL.
fn word(text: &str) -> Result<String, &'static str> {
    let is_valid =
        |text: &&str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    Some(text.trim()).filter(is_valid).map(str::to_owned).ok_or("expected ASCII letters, digits, - and _")
}
