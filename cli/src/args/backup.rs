//! `kepler backup` and `kepler alert`: flags and help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kepler_protocol::api::{BANDWIDTH_MBPS, BackupChange, BackupOptions, BackupRetention};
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
    /// Change the settings of a backup. Those that you do not name stay.
    ///
    /// A running task starts again with the new settings. The next prune deletes the snapshots that are no longer kept.
    #[command(after_help = "Examples:
  kepler backup set usb --keep-monthly 3
  kepler backup set cloud --every 7d --exclude Films")]
    #[command(override_usage = "kepler backup set <OPTIONS> <NAME>")]
    Set {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
        #[command(flatten)]
        settings: BackupSettings,
    },
    /// Start a run now.
    Run {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
        /// Wait for its end. Exits with 1 if it fails or skips a file.
        #[arg(long)]
        wait: bool,
    },
    /// Stop the running task, and drop the queued ones.
    ///
    /// What a run has sent stays at the target. It goes on from there after one period, or with `kepler backup run`.
    Cancel {
        /// The backup.
        #[arg(value_parser = word)]
        name: String,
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
    /// Their space is freed by the first prune that comes at least a day later.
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
    Snapshots(super::backup_restore::BackupSnapshots),
    Restore(super::backup_restore::RestoreBackup),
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
    /// Leave out this folder of the store. Can be repeated.
    #[arg(long, value_name = "FOLDER")]
    pub exclude: Vec<String>,
    /// Keep the newest snapshot of this many days.
    #[arg(long, value_name = "N", conflicts_with = "append_only", default_value_t = BackupRetention::default().daily)]
    pub keep_daily: u16,
    /// Keep the newest snapshot of this many weeks.
    #[arg(long, value_name = "N", conflicts_with = "append_only", default_value_t = BackupRetention::default().weekly)]
    pub keep_weekly: u16,
    /// Keep the newest snapshot of this many months.
    #[arg(long, value_name = "N", conflicts_with = "append_only", default_value_t = BackupRetention::default().monthly)]
    pub keep_monthly: u16,
    /// Keep the newest snapshot of this many years.
    #[arg(long, value_name = "N", conflicts_with = "append_only", default_value_t = BackupRetention::default().yearly)]
    pub keep_yearly: u16,
    /// Limit its traffic to this many MB/s, 0.1 to 1000000 [default: no limit for a disk, the limit of repair for a bucket].
    #[arg(long, value_name = "MBPS", value_parser = bytes_per_second)]
    pub bandwidth: Option<u64>,
    /// Download this percentage of the repository each month to check it, 0 to 100 [default: 30].
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    pub sample: Option<u8>,
    /// Continue the repository of another cluster without restoring it. Its snapshots stay, but are no longer the latest.
    #[arg(long)]
    pub take_over: bool,
}

impl AddBackup {
    /// The further settings that the flags ask for.
    pub fn options(&self) -> BackupOptions {
        BackupOptions {
            excludes: self.exclude.clone(),
            keep: BackupRetention {
                daily: self.keep_daily,
                weekly: self.keep_weekly,
                monthly: self.keep_monthly,
                yearly: self.keep_yearly,
            },
            bytes_per_second: self.bandwidth,
            sample_percent: self.sample,
            take_over: self.take_over,
        }
    }
}

#[derive(Args, Debug)]
#[group(required = true)]
pub struct BackupSettings {
    /// The time between two runs.
    #[arg(long, value_name = "TIME", value_parser = typed::duration)]
    every: Option<Duration>,
    /// Leave out this folder of the store. Can be repeated, and replaces the earlier list.
    #[arg(long, value_name = "FOLDER")]
    exclude: Vec<String>,
    /// Leave out no folder.
    #[arg(long, conflicts_with = "exclude")]
    no_exclude: bool,
    /// Keep the newest snapshot of this many days.
    #[arg(long, value_name = "N")]
    keep_daily: Option<u16>,
    /// Keep the newest snapshot of this many weeks.
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u16>,
    /// Keep the newest snapshot of this many months.
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u16>,
    /// Keep the newest snapshot of this many years.
    #[arg(long, value_name = "N")]
    keep_yearly: Option<u16>,
    /// Limit its traffic to this many MB/s, 0.1 to 1000000.
    #[arg(long, value_name = "MBPS", value_parser = bytes_per_second)]
    bandwidth: Option<u64>,
    /// Remove its own limit. A bucket then shares the limit of repair.
    #[arg(long, conflicts_with = "bandwidth")]
    shared_bandwidth: bool,
    /// Download this percentage of the repository each month to check it, 0 to 100.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    sample: Option<u8>,
    /// Continue after `kepler key reset`. Anyone who can read the repository then gets the new keys.
    #[arg(long)]
    resume: bool,
}

impl BackupSettings {
    /// The change that the flags ask for.
    pub fn into_change(self) -> BackupChange {
        let mut change =
            BackupChange { every_secs: self.every.map(|every| every.as_secs()), ..BackupChange::default() };
        if self.no_exclude || !self.exclude.is_empty() {
            change.excludes = Some(self.exclude);
        }
        change.keep_daily = self.keep_daily;
        change.keep_weekly = self.keep_weekly;
        change.keep_monthly = self.keep_monthly;
        change.keep_yearly = self.keep_yearly;
        change.bytes_per_second = if self.shared_bandwidth { Some(0) } else { self.bandwidth };
        change.sample_percent = self.sample;
        change.resume = self.resume;
        change
    }
}

#[derive(Subcommand, Debug)]
pub enum Alert {
    /// Send an e-mail or post to a URL when a problem has lasted for a while, and when it has ended.
    #[command(after_help = "Examples:
  kepler alert add --email anna@example.org --server smtp.example.org
  kepler alert add https://ntfy.example.org/my-topic
  kepler alert add --heartbeat https://monitor.example.org/ping/1234")]
    Add {
        /// An ntfy topic, a Gotify message URL, a Slack or Discord webhook, or a healthchecks or Uptime Kuma URL.
        #[arg(value_name = "URL", required_unless_present = "EmailFlags", conflicts_with = "EmailFlags")]
        address: Option<String>,
        #[command(flatten)]
        email: EmailFlags,
        /// Post regularly while there is no problem instead, so that a monitor notices a dead cluster.
        #[arg(long, conflicts_with = "email")]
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
    /// Stop announcing that a key deletes or overwrites many files, as a backup program does.
    Mute {
        /// The key's id, or root for the API token.
        #[arg(value_parser = word)]
        key: String,
    },
    /// Announce the mass deletions of a key again.
    Unmute {
        /// The key's id, as `kepler alert list` shows it.
        #[arg(value_parser = word)]
        key: String,
    },
}

#[derive(Args, Debug)]
pub struct EmailFlags {
    /// Send e-mail to this address. A terminal asks for the password of the sending account.
    #[arg(long, value_name = "ADDRESS", requires = "server")]
    pub email: Option<String>,
    /// The mail provider's SMTP server, with :PORT unless that is 587.
    #[arg(long, value_name = "HOST", requires = "email")]
    pub server: Option<String>,
    /// The account on that server [default: the sender's address].
    #[arg(long, value_name = "NAME", requires = "email")]
    pub user: Option<String>,
    /// Read the account's password from this file.
    #[arg(long, value_name = "FILE", requires = "email")]
    pub password_file: Option<PathBuf>,
    /// The sender [default: --user if that is an address, or else --email].
    #[arg(long, value_name = "ADDRESS", requires = "email")]
    pub from: Option<String>,
}

fn bytes_per_second(text: &str) -> Result<u64, &'static str> {
    match text.trim().trim_end_matches("MB/s").trim_end().parse::<f64>() {
        Ok(mbps) if BANDWIDTH_MBPS.contains(&mbps) => Ok((mbps * 1e6) as u64),
        _ => Err("expected megabytes a second, from 0.1 to 1000000; 10 Mbit/s is 1.25"),
    }
}

fn percent(text: &str) -> Result<u8, &'static str> {
    match text.trim().trim_end_matches('%').trim_end().parse() {
        Ok(percent @ 0..=100) => Ok(percent),
        _ => Err("expected a whole number from 0 to 100"),
    }
}

/// A name or an id, which becomes a segment of a URL.
fn word(text: &str) -> Result<String, &'static str> {
    let is_valid =
        |text: &&str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    Some(text.trim()).filter(is_valid).map(str::to_owned).ok_or("expected ASCII letters, digits, - and _")
}
