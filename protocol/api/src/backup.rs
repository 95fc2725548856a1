//! Off-site backups and alerts. The types with secrets have no `Debug`, so that no log can show them.

use std::collections::BTreeMap;

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /v1/backups`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewBackup {
    /// 1 to 40 letters, digits, `-` and `_`.
    pub name: String,
    /// `s3:https://HOST/BUCKET/PREFIX` or `NODE:/PATH`.
    pub target: String,
    /// What opens the repository.
    pub secrets: BackupSecrets,
    /// Seconds between two runs; a day if absent.
    pub every_secs: Option<u64>,
    /// Delete nothing but locks.
    #[serde(default)]
    pub append_only: bool,
    /// Further settings.
    #[serde(default, skip_serializing_if = "BackupOptions::is_default")]
    pub options: BackupOptions,
}

impl NewBackup {
    /// A daily backup with the default settings.
    pub fn new(name: String, target: String, secrets: BackupSecrets) -> Self {
        Self {
            name,
            target,
            secrets,
            every_secs: None,
            append_only: false,
            options: BackupOptions::default(),
        }
    }
}

/// The further settings of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(default)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupOptions {
    /// Folders of the store to leave out; at most 64.
    #[n(0)]
    pub excludes: Vec<String>,
    /// Which snapshots a prune keeps.
    #[n(1)]
    pub keep: BackupRetention,
    /// A bandwidth limit of its own. Without one, a disk has no limit, and a bucket shares that of repair.
    #[n(2)]
    pub bytes_per_second: Option<u64>,
    /// Continue the repository of another cluster without having restored it.
    #[n(3)]
    pub take_over: bool,
    /// The percentage of the repository that runs read back in 30 days, from 0 to 100. The default is 30.
    #[n(4)]
    pub sample_percent: Option<u8>,
}

impl BackupOptions {
    /// The percentage of the repository that runs read back in 30 days.
    pub fn monthly_sample_percent(&self) -> u8 {
        self.sample_percent.unwrap_or(30)
    }

    /// Whether nothing is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// `PATCH /v1/backups/{name}`. An absent field keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupChange {
    /// Seconds between two runs.
    pub every_secs: Option<u64>,
    /// All folders of the store to leave out; at most 64.
    pub excludes: Option<Vec<String>>,
    /// For how many days the newest snapshot is kept.
    pub keep_daily: Option<u16>,
    /// For how many weeks the newest snapshot is kept.
    pub keep_weekly: Option<u16>,
    /// For how many months the newest snapshot is kept.
    pub keep_monthly: Option<u16>,
    /// For how many years the newest snapshot is kept.
    pub keep_yearly: Option<u16>,
    /// A bandwidth limit of its own. 0 removes it.
    pub bytes_per_second: Option<u64>,
    /// The percentage of the repository that runs read back in 30 days, from 0 to 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sample_percent: Option<u8>,
    /// Continues a backup that a reset of the keys has paused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resume: bool,
}

/// For how many periods the newest snapshot is kept. All snapshots of the last 24 hours are kept too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(default)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupRetention {
    /// Days.
    #[n(0)]
    pub daily: u16,
    /// Weeks.
    #[n(1)]
    pub weekly: u16,
    /// Months.
    #[n(2)]
    pub monthly: u16,
    /// Years.
    #[n(3)]
    pub yearly: u16,
}

impl Default for BackupRetention {
    fn default() -> Self {
        Self { daily: 7, weekly: 4, monthly: 12, yearly: 0 }
    }
}

/// What opens a repository.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupSecrets {
    /// The repository's password.
    pub password: String,
    /// Required for an S3 target.
    pub s3: Option<S3Credentials>,
}

impl BackupSecrets {
    /// The secrets of a repository on a disk. An S3 target also needs `s3`.
    pub const fn new(password: String) -> Self {
        Self { password, s3: None }
    }
}

/// The credentials of an S3 target.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct S3Credentials {
    /// `AWS_ACCESS_KEY_ID`
    pub key_id: String,
    /// `AWS_SECRET_ACCESS_KEY`
    pub secret: String,
    /// `AWS_SESSION_TOKEN`
    pub token: Option<String>,
    /// If absent, the one in a host name like `s3.REGION.example.com`, or `us-east-1`.
    pub region: Option<String>,
}

impl S3Credentials {
    /// Credentials without a session token or a region.
    pub const fn new(key_id: String, secret: String) -> Self {
        Self { key_id, secret, token: None, region: None }
    }
}

/// `GET /v1/backups`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Backups {
    /// By name.
    pub backups: Vec<BackupInfo>,
}

/// A backup and its state.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupInfo {
    /// Its name.
    pub name: String,
    /// Where it goes.
    pub target: String,
    /// Seconds between two runs.
    pub every_secs: u64,
    /// Whether it is never pruned.
    pub append_only: bool,
    /// Grows with each change. An answer with a lower one is outdated.
    pub revision: u64,
    /// The member that has its disk, while that is down.
    pub waiting_for: Option<NodeId>,
    /// The tasks that were asked for and have not begun.
    pub queued: Vec<BackupTask>,
    /// The task that runs.
    pub running: Option<BackupProgress>,
    /// The last finished attempt at each task.
    pub attempts: Vec<BackupAttempt>,
    /// The newest snapshot.
    pub last: Option<BackupSnapshot>,
    /// The time of the newest snapshot that has every file.
    pub complete_at: Option<UnixMillis>,
    /// Packs that are known to be corrupt or missing.
    pub damaged_packs: u64,
    /// Why it degrades health, such as "has damaged packs".
    pub problem: Option<String>,
    /// Its further settings.
    #[serde(default)]
    pub options: BackupOptions,
    /// What its owner should know, such as that the credentials will expire.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// What a node does with a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "lowercase")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum BackupTask {
    /// Opens it. The first time, this creates it if the target is empty.
    #[n(0)]
    Open,
    /// Backs the cluster up.
    #[n(1)]
    Run,
    /// Reads everything back.
    #[n(2)]
    Check,
    /// Deletes expired snapshots and their data.
    #[n(3)]
    Prune,
}

/// `POST /v1/backups/{name}`
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupRequest {
    /// The task to queue.
    pub task: BackupTask,
}

impl BackupRequest {
    /// A request to queue `task`.
    pub const fn new(task: BackupTask) -> Self {
        Self { task }
    }
}

/// A task that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupProgress {
    /// The task.
    #[n(0)]
    pub task: BackupTask,
    /// The node that runs it.
    #[n(1)]
    pub node: NodeId,
    /// The names of a run, the packs of a check, or the index files of a prune that are done.
    #[n(2)]
    pub done: u64,
    /// About how many there are.
    #[n(3)]
    pub total: u64,
    /// Bytes that went to the target or came from it.
    #[n(4)]
    pub bytes: u64,
}

/// How a task ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupAttempt {
    /// The task.
    #[n(0)]
    pub task: BackupTask,
    /// When it ended.
    #[n(1)]
    pub ended_at: UnixMillis,
    /// Why it failed.
    #[n(2)]
    pub error: Option<String>,
}

/// A restic snapshot that a run has written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupSnapshot {
    /// Its short id.
    #[n(0)]
    pub id: String,
    /// The time whose state it has.
    #[n(1)]
    pub time: UnixMillis,
    /// Its files and links.
    #[n(2)]
    pub files: u64,
    /// Their size.
    #[n(3)]
    pub bytes: u64,
    /// Bytes of files that the run had to read.
    #[n(4)]
    pub read_bytes: u64,
    /// Bytes of packs that it wrote.
    #[n(5)]
    pub added_bytes: u64,
    /// Files that could not be read. With any, the snapshot is incomplete.
    #[n(6)]
    pub skipped: u64,
    /// The first ten of them.
    #[n(7)]
    pub skipped_files: Vec<SkippedFile>,
}

/// A file that was left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SkippedFile {
    /// Its name.
    #[n(0)]
    pub name: String,
    /// Why.
    #[n(1)]
    pub problem: String,
}

/// `POST /v1/alerts`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewAlert {
    /// Where messages are posted.
    pub url: String,
    /// Post regularly while the cluster works, instead of when a problem starts or ends.
    #[serde(default)]
    pub heartbeat: bool,
    /// How long a problem must last before it is announced; 600 if absent. A heartbeat is sent twice in that time.
    pub after_secs: Option<u64>,
}

impl NewAlert {
    /// An alert that posts to `url` when a problem starts or ends.
    pub const fn new(url: String) -> Self {
        Self { url, heartbeat: false, after_secs: None }
    }
}

/// `POST /v1/email-alerts`
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewEmailAlert {
    /// The recipient's address, alone or as `Name <address>`.
    pub to: String,
    /// The SMTP server, as `HOST` or `HOST:PORT`. The default port is 587. Port 465 and `smtps://HOST:PORT` start with TLS.
    pub server: String,
    /// The account on the server; the sender's address if absent.
    pub user: Option<String>,
    /// The account's password, which is sent only over TLS. Absent for a server that needs no login.
    pub password: Option<String>,
    /// The sender's address. If absent, it is `user` if that is an address, and otherwise `to`.
    pub from: Option<String>,
    /// How long a problem must last before it is announced; 600 if absent.
    pub after_secs: Option<u64>,
}

/// An alert, without the secret part of its URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AlertInfo {
    /// Its id.
    #[n(0)]
    pub id: String,
    /// The scheme, host and port of its URL. The scheme of an e-mail alert is `smtp` or `smtps`.
    #[n(1)]
    pub server: String,
    /// Whether it is a heartbeat.
    #[n(2)]
    pub heartbeat: bool,
    /// How long a problem must last before it is announced.
    #[n(3)]
    pub after_secs: u64,
}

/// An alert whose receiver keeps refusing a node's messages, or cannot be reached.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FailingAlert {
    /// The alert's id.
    #[n(0)]
    pub id: String,
    /// The scheme, host and port of its URL.
    #[n(1)]
    pub server: String,
    /// The last error.
    #[n(2)]
    pub error: String,
}

/// `GET /v1/alerts`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Alerts {
    /// By id.
    pub alerts: Vec<AlertInfo>,
    /// The address to which each e-mail alert is sent, by the alert's id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub recipients: BTreeMap<String, String>,
    /// The keys whose mass deletions are not announced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub muted_keys: Vec<String>,
}
