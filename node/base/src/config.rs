//! Settings, from flags and environment variables, checked at once.
//!
//! Invariants: a [`Config`] in hand is valid as a whole, off-loopback rules included; it was made
//! by [`Config::parse_from`], which names every fault before it gives up. Secrets are types that
//! cannot be printed. No other module reads the environment. Parts receive their own group, never
//! the whole.

mod args;
mod certificate;
mod chunk_dirs;
mod host;
mod manual;
mod parse;
mod proxy;
mod reader;
mod secret;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use kepler_api::{ChosenId, ChosenSecret};
use kepler_types::identity::ClusterId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;

pub use self::certificate::Certificate;
pub use self::host::{Authority, Host, InvalidHost, Seed};
pub use self::manual::write_manual;
pub use self::proxy::{PublicUrl, TrustedProxies};
pub use self::secret::{ApiTokens, ClusterKey};
use crate::telemetry::LogFormat;

/// Everything that can be set, in types.
#[derive(Clone, Debug)]
pub struct Config {
    /// Who this node is and what it offers.
    pub node: NodeConfig,
    /// Where it listens and whom it joins.
    pub network: NetworkConfig,
    /// How files are cut and kept.
    pub storage: StorageConfig,
    /// Who may talk to it.
    pub security: SecurityConfig,
    /// Periods, graces and delays.
    pub timing: TimingConfig,
    /// What is logged, and how.
    pub logs: LogConfig,
    /// Whether to print the settings ([`Config::describe`]) and exit.
    pub print_config: bool,
    /// Settings that work but should be changed; logged at the start.
    pub warnings: Vec<String>,
    settings: Vec<Setting>,
}

/// Who this node is and what it offers.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// `NODE_ID`.
    pub id: NodeId,
    /// `DATA_DIR`; relative to the working folder unless absolute.
    pub data_dir: PathBuf,
    /// `CHUNK_DIRS`, as absolute paths. None of them is, contains or lies in another one or the data directory.
    pub chunk_dirs: Vec<PathBuf>,
    /// `BACKUP_DIRS`, under the same rules.
    pub backup_dirs: Vec<PathBuf>,
    /// `CLUSTER_ID`: the only cluster that this node may belong to. With it, the node never founds one.
    pub cluster: Option<ClusterId>,
    /// `ZONE`.
    pub zone: Option<String>,
    /// `CAPACITY` in bytes; without one the size of the disks counts.
    pub capacity: Option<u64>,
}

/// Where the node listens and whom it joins.
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// `BIND_ADDR`.
    pub bind: IpAddr,
    /// `HTTP_BIND_ADDR`, or else `BIND_ADDR`.
    pub http_bind: IpAddr,
    /// `ADVERTISE_ADDR`, or the bound address where that is one address. `None` when bound to all
    /// addresses without saying which: then it is the one that packets to the seeds leave from.
    pub advertise: Option<Host>,
    /// `HTTP_PORT` (TCP); 0 picks a free one.
    pub http_port: u16,
    /// `S3_PORT` (TCP), where there is one; 0 picks a free one.
    pub s3_port: Option<u16>,
    /// `S3_DOMAIN`: host names of S3 endpoints, whose subdomains name buckets.
    pub s3_domains: Vec<Host>,
    /// `GOSSIP_PORT` (UDP); 0 picks a free one.
    pub gossip_port: u16,
    /// `TRANSFER_PORT` (TCP); 0 picks a free one.
    pub transfer_port: u16,
    /// `SEEDS`; at most 64.
    pub seeds: Vec<Seed>,
    /// `PUBLIC_URL`: further addresses that clients use. Links are built from the first.
    pub public_urls: Vec<PublicUrl>,
    /// `TRUSTED_PROXIES`.
    pub trusted_proxies: TrustedProxies,
    /// `USE_RELAY`.
    pub use_relay: UseRelay,
    /// `UPNP`.
    pub upnp: bool,
    /// `MDNS`. It has no effect on loopback.
    pub mdns: bool,
}

/// When a node asks other members to relay connections to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UseRelay {
    /// Once it has found that it is behind a NAT, or cannot dial a member that is up.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// How files are cut and kept.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    /// `REPLICATION_FACTOR`, 1 to 32.
    pub replication_factor: u8,
    /// `CHUNK_SIZE_MB` in bytes: 1 to 64 MiB.
    pub chunk_size: usize,
    /// `REBALANCE_BANDWIDTH_MBPS` in bytes a second.
    pub background_bytes_per_second: u64,
    /// `MIN_FREE_MB` in bytes.
    pub min_free: u64,
    /// `THUMBNAIL_CACHE_MB` in bytes.
    pub thumbnail_cache: u64,
    /// `HISTORY_DAYS`.
    pub history_days: u16,
}

/// Who may talk to the node.
#[derive(Clone, Debug)]
pub struct SecurityConfig {
    /// `CLUSTER_KEY`: the first sends, all are accepted. On loopback they may be derived from the tokens, or absent.
    pub cluster_keys: Vec<ClusterKey>,
    /// `API_TOKEN`: each is accepted.
    pub api_tokens: ApiTokens,
    /// `ANONYMOUS`.
    pub anonymous: Anonymous,
    /// `TLS_CERT_FILE` and `TLS_KEY_FILE`: without them the HTTP port speaks plain HTTP.
    pub certificate: Option<Certificate>,
    /// The files of all of these, where they are given: read again when they change.
    pub files: Vec<PathBuf>,
    /// The key to create at the first start.
    pub initial_key: Option<InitialKey>,
}

/// An S3 key and its buckets, which a cluster creates once.
#[derive(Clone, Debug)]
pub struct InitialKey {
    /// `S3_ACCESS_KEY`.
    pub access_key: ChosenId,
    /// `S3_SECRET_KEY`.
    pub secret_key: ChosenSecret,
    /// The folders of `S3_BUCKETS`. Without any, the key is for the whole store.
    pub buckets: Vec<Name>,
}

/// What HTTP clients without a token may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Anonymous {
    /// Nothing where a token is set; everything where none is, which is allowed on loopback only.
    #[default]
    None,
    /// Read.
    Read,
}

/// Periods, graces and delays, by the variables of the same names.
#[derive(Clone, Debug)]
pub struct TimingConfig {
    /// `SWIM_PERIOD_MS`, 10 ms to 60 s.
    pub swim_period: Duration,
    /// `ACK_GRACE_MS`, up to 60 s.
    pub ack_grace: Duration,
    /// `REPAIR_DELAY_SECS`.
    pub repair_delay: Duration,
    /// `HANDOFF_GRACE_SECS`.
    pub handoff_grace: Duration,
    /// `PROMISE_SECS`, 2 to 120 s.
    pub promise: Duration,
    /// `GC_GRACE_SECS`.
    pub gc_grace: Duration,
    /// `FORGET_AFTER_SECS`, at least 1 s.
    pub forget_after: Duration,
    /// `SCRUB_INTERVAL_SECS`, at least 1 s.
    pub scrub_interval: Duration,
    /// `DATABASE_COPY_INTERVAL_SECS`; zero for no copies.
    pub database_copy_interval: Duration,
    /// `INVENTORY_INTERVAL_SECS`, at least 1 s.
    pub inventory_interval: Duration,
}

/// What is logged, and how.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// `LOG_FORMAT`.
    pub format: LogFormat,
    /// `LOG_LEVEL`: a level or a filter of directives.
    pub filter: String,
    /// `JOURNAL_STREAM`, which systemd sets: the device and inode of the journal's socket.
    pub journal: Option<String>,
}

impl Config {
    /// Reads this process's arguments and environment.
    ///
    /// # Errors
    /// As [`Config::parse_from`].
    pub fn parse() -> Result<Self, Faults> {
        Self::parse_from(std::env::args_os(), std::env::vars_os())
    }

    /// Reads arguments (the first is the program's name) and environment variables. A flag wins
    /// over its variable; a variable that is set but empty counts as not set.
    ///
    /// # Errors
    /// [`Faults`] with every fault there is.
    pub fn parse_from(
        args: impl IntoIterator<Item = impl Into<OsString>>,
        env: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Result<Self, Faults> {
        let env: BTreeMap<OsString, OsString> = env.into_iter().map(|(k, v)| (k.into(), v.into())).collect();
        let mut reader = reader::Reader::default();
        let arguments = reader.gather(args.into_iter().map(Into::into).collect(), &env)?;
        let config = reader.config(arguments);
        if reader.faults.is_empty() { Ok(config) } else { Err(Faults::Settings(reader.faults)) }
    }

    /// Every setting with its value and source, one a line, secrets hidden.
    pub fn describe(&self) -> String {
        let assignments = self.settings.iter().map(|s| format!("{}={}", s.variable, s.value));
        let assignments: Vec<String> = assignments.collect();
        let width = assignments.iter().map(|a| a.chars().count()).max().unwrap_or(0).min(60);
        let lines = assignments.iter().zip(&self.settings).map(|(assignment, setting)| {
            let source = match setting.source {
                Source::Flag => "flag",
                Source::Environment => "environment",
                Source::Default => "default",
            };
            format!("{assignment:width$}  # {source}\n")
        });
        lines.collect()
    }
}

/// One setting as it is printed; the value of a secret never gets here.
#[derive(Clone, Debug)]
struct Setting {
    variable: &'static str,
    value: String,
    source: Source,
}

/// Where a setting came from. A flag wins over the variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Flag,
    Environment,
    Default,
}

/// One thing that is wrong with one variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The environment variable, such as `HTTP_PORT`; its flag is `--http-port`.
    pub variable: String,
    /// What is wrong and what to write instead; never the value of a secret.
    pub message: String,
}

/// Why there is no configuration.
#[derive(Debug, thiserror::Error)]
pub enum Faults {
    /// The command line itself: an unknown flag, or `--help` or `--version`, which also end here.
    #[error(transparent)]
    Usage(clap::Error),
    /// Every setting that is wrong, in the order of the help text; never empty.
    #[error("the configuration has {}", listed(.0))]
    Settings(Vec<Fault>),
}

impl Faults {
    /// Prints it where it belongs and ends the process: 0 after `--help` and `--version`, else 2.
    pub fn exit(self) -> ! {
        if let Self::Usage(error) = self {
            error.exit();
        }
        eprintln!("{self}");
        std::process::exit(2)
    }
}

fn listed(faults: &[Fault]) -> String {
    let lines = faults.iter().map(|fault| format!("\n  {}: {}", fault.variable, fault.message));
    let plural = if faults.len() == 1 { "" } else { "s" };
    format!("{} fault{plural}:{}", faults.len(), lines.collect::<String>())
}
