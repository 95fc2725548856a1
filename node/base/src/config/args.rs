//! The settings as people write them: flags and environment variables, all still text.
//!
//! The doc comment of a field is its help text. Nothing is checked here: [`super::Config`] turns
//! the texts into types, so that every fault is found at once.

use clap::{ArgAction, Args, Parser};

/// A KeplerFS node: HTTP gateway, gossip member and chunk store in one process.
#[derive(Parser, Clone, Debug)]
#[command(name = "kepler-node", version = kepler_build_info::VERSION, max_term_width = 100)]
#[command(after_help = "Commands:
  export  Copy all files out of the disks of stopped nodes: kepler-node export DIR... --to OUT")]
pub struct Arguments {
    #[command(flatten)]
    pub node: NodeArgs,
    #[command(flatten)]
    pub network: NetworkArgs,
    #[command(flatten)]
    pub storage: StorageArgs,
    #[command(flatten)]
    pub security: SecurityArgs,
    #[command(flatten)]
    pub timing: TimingArgs,
    #[command(flatten)]
    pub logs: LogArgs,

    /// Print every setting with its source (flag, environment, default), secrets hidden, and exit.
    #[arg(long, action = ArgAction::SetTrue)]
    pub print_config: bool,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Node")]
pub struct NodeArgs {
    /// Name of this node, unique in the cluster: 1 to 63 of a-z 0-9 . _ - (required).
    #[arg(long, env = "NODE_ID", hide_env_values = true)]
    pub node_id: Option<String>,

    /// Data directory, used by one process at a time [default: kepler-data/NODE_ID].
    #[arg(long, env = "DATA_DIR", hide_env_values = true)]
    pub data_dir: Option<String>,

    /// Up to 64 further folders for chunks, one on each disk, separated by commas or colons. They must exist. The
    /// database stays in DATA_DIR.
    #[arg(long, env = "CHUNK_DIRS", hide_env_values = true)]
    pub chunk_dirs: Option<String>,

    /// Folders in which an admin may put a backup, separated by commas or colons.
    #[arg(long, env = "BACKUP_DIRS", hide_env_values = true)]
    pub backup_dirs: Option<String>,

    /// Id of the cluster that this node belongs to, as `kepler cluster status` shows it. With it, a node that finds its data
    /// directory empty waits for that cluster instead of founding a new one.
    #[arg(long, env = "CLUSTER_ID", hide_env_values = true)]
    pub cluster_id: Option<String>,

    /// Failure zone, 1 to 63 visible characters; replicas are placed in different zones where possible.
    #[arg(long, env = "ZONE", hide_env_values = true)]
    pub zone: Option<String>,

    /// Storage that this node offers, such as 500GB or 2TiB; sets its share of the data and its limit
    /// [default: size of the disks].
    #[arg(long, env = "CAPACITY", hide_env_values = true)]
    pub capacity: Option<String>,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Network")]
pub struct NetworkArgs {
    /// TCP port of the HTTP API; 0 picks a free one.
    #[arg(long, env = "HTTP_PORT", hide_env_values = true, default_value = "3000")]
    pub http_port: String,

    /// TCP port that serves only S3, without the limits that HTTP_PORT puts on public files.
    #[arg(long, env = "S3_PORT", hide_env_values = true)]
    pub s3_port: Option<String>,

    /// Host names that S3 clients use as their endpoint, such as s3.example.com, comma separated. BUCKET.NAME then
    /// addresses a bucket, as it does below localhost and the hosts of PUBLIC_URL.
    #[arg(long, env = "S3_DOMAIN", hide_env_values = true)]
    pub s3_domain: Option<String>,

    /// UDP port to gossip on; 0 picks a free one.
    #[arg(long, env = "GOSSIP_PORT", hide_env_values = true, default_value = "4000")]
    pub gossip_port: String,

    /// TCP port for data transfer between members; 0 picks a free one.
    #[arg(long, env = "TRANSFER_PORT", hide_env_values = true, default_value = "5000")]
    pub transfer_port: String,

    /// Up to 64 members to join through, as comma-separated host:gossip_port; without seeds an empty node founds a new
    /// cluster.
    #[arg(long, env = "SEEDS", hide_env_values = true)]
    pub seeds: Option<String>,

    /// IP address that all ports listen on. Any address but loopback requires a cluster key, and an API token
    /// unless ANONYMOUS is read.
    #[arg(long, env = "BIND_ADDR", hide_env_values = true, default_value = "127.0.0.1")]
    pub bind_addr: String,

    /// IP address that HTTP_PORT and S3_PORT listen on instead, such as 127.0.0.1 to keep them off a public network
    /// [default: BIND_ADDR].
    #[arg(long, env = "HTTP_BIND_ADDR", hide_env_values = true)]
    pub http_bind_addr: Option<String>,

    /// IP address or host name at which other nodes reach this one [default: derived from BIND_ADDR].
    #[arg(long, env = "ADVERTISE_ADDR", hide_env_values = true)]
    pub advertise_addr: Option<String>,

    /// URLs at which clients reach the cluster, such as `https://files.example.com`, comma separated. Requests without
    /// credentials are accepted for these hosts too, and share links use the first.
    #[arg(long, env = "PUBLIC_URL", hide_env_values = true)]
    pub public_url: Option<String>,

    /// IP addresses or networks of reverse proxies whose X-Forwarded-For, -Host and -Proto headers are trusted, comma
    /// separated.
    #[arg(long, env = "TRUSTED_PROXIES", hide_env_values = true)]
    pub trusted_proxies: Option<String>,

    /// When other members relay connections to this node: auto (behind a NAT or firewall), always or never.
    #[arg(long, env = "USE_RELAY", hide_env_values = true, default_value = "auto")]
    pub use_relay: String,

    /// Whether to ask the router to forward GOSSIP_PORT and TRANSFER_PORT to this node: on or off.
    #[arg(long, env = "UPNP", hide_env_values = true, default_value = "off")]
    pub upnp: String,

    /// Whether to use multicast DNS in the local network, to answer for kepler-XXXX.local and to find members whose address
    /// has changed: on or off.
    #[arg(long, env = "MDNS", hide_env_values = true, default_value = "off")]
    pub mdns: String,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Storage")]
pub struct StorageArgs {
    /// Copies and voters that a new cluster starts with, 1 to 32. Keep it the same on all nodes, also after `kepler
    /// cluster redundancy` has changed the copies.
    #[arg(long, env = "REPLICATION_FACTOR", hide_env_values = true, default_value = "3")]
    pub replication_factor: String,

    /// Size of a chunk in MiB, 1 to 64.
    #[arg(long, env = "CHUNK_SIZE_MB", hide_env_values = true, default_value = "4")]
    pub chunk_size_mb: String,

    /// Bandwidth limit for background traffic such as repair, in MB/s, 1 to 1000000.
    #[arg(long, env = "REBALANCE_BANDWIDTH_MBPS", hide_env_values = true, default_value = "50")]
    pub rebalance_bandwidth_mbps: String,

    /// Space that client writes leave free on each disk, in MiB.
    #[arg(long, env = "MIN_FREE_MB", hide_env_values = true, default_value = "1024")]
    pub min_free_mb: String,

    /// Disk space for cached thumbnails beside CAPACITY, in MiB, up to 4096; 0 caches none.
    #[arg(long, env = "THUMBNAIL_CACHE_MB", hide_env_values = true, default_value = "512")]
    pub thumbnail_cache_mb: String,

    /// Days for which replaced and deleted files can be restored; read only when the cluster is founded, and changed
    /// later with `kepler history` [default: 7, or 0 if GC_GRACE_SECS is set].
    #[arg(long, env = "HISTORY_DAYS", hide_env_values = true)]
    pub history_days: Option<String>,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Security")]
pub struct SecurityArgs {
    /// Up to 8 cluster keys, 64 hex digits each, comma-separated; the first is used to send, all are accepted. Prefer
    /// the variable or a file: every user of the machine can read flags.
    #[arg(long, env = "CLUSTER_KEY", hide_env_values = true)]
    pub cluster_key: Option<String>,

    /// File of cluster keys, mode 0600; instead of CLUSTER_KEY.
    #[arg(long, env = "CLUSTER_KEY_FILE", hide_env_values = true)]
    pub cluster_key_file: Option<String>,

    /// Tokens that HTTP clients must send, 16 to 256 visible ASCII characters each, comma-separated. On loopback without
    /// CLUSTER_KEY, the cluster key is derived from them. Prefer the variable or a file: every user can read flags.
    #[arg(long, env = "API_TOKEN", hide_env_values = true)]
    pub api_token: Option<String>,

    /// File of API tokens, mode 0600; instead of API_TOKEN.
    #[arg(long, env = "API_TOKEN_FILE", hide_env_values = true)]
    pub api_token_file: Option<String>,

    /// PEM file with the https certificate and its chain. It is reloaded when it changes, like all secret
    /// files.
    #[arg(long, env = "TLS_CERT_FILE", hide_env_values = true)]
    pub tls_cert_file: Option<String>,

    /// PEM file with the certificate's private key, mode 0600.
    #[arg(long, env = "TLS_KEY_FILE", hide_env_values = true)]
    pub tls_key_file: Option<String>,

    /// Permission of clients without a token: none or read.
    #[arg(long, env = "ANONYMOUS", hide_env_values = true, default_value = "none")]
    pub anonymous: String,

    /// S3 access key to create at the first start: 3 to 128 letters, digits and `_-.@+`. A revoked one is not created
    /// again.
    #[arg(long, env = "S3_ACCESS_KEY", hide_env_values = true)]
    pub s3_access_key: Option<String>,

    /// Its secret key, 8 to 128 characters. Prefer the variable or a file: every user can read flags.
    #[arg(long, env = "S3_SECRET_KEY", hide_env_values = true)]
    pub s3_secret_key: Option<String>,

    /// File with that secret key, mode 0600; instead of S3_SECRET_KEY.
    #[arg(long, env = "S3_SECRET_KEY_FILE", hide_env_values = true)]
    pub s3_secret_key_file: Option<String>,

    /// Up to 32 buckets to create with that key, comma-separated. The key gets admin permission on them, or without
    /// this on all files.
    #[arg(long, env = "S3_BUCKETS", hide_env_values = true)]
    pub s3_buckets: Option<String>,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Timing")]
pub struct TimingArgs {
    /// Milliseconds between probes of the membership protocol, 10 to 60000.
    #[arg(long, env = "SWIM_PERIOD_MS", hide_env_values = true, default_value = "500")]
    pub swim_period_ms: String,

    /// Milliseconds that a write waits for the remaining replicas after a majority has it, up to 60000.
    #[arg(long, env = "ACK_GRACE_MS", hide_env_values = true, default_value = "500")]
    pub ack_grace_ms: String,

    /// Seconds before the chunks of a dead member or a missing disk are re-replicated.
    #[arg(long, env = "REPAIR_DELAY_SECS", hide_env_values = true, default_value = "30")]
    pub repair_delay_secs: String,

    /// Seconds a surplus copy is kept after its owners have theirs.
    #[arg(long, env = "HANDOFF_GRACE_SECS", hide_env_values = true, default_value = "600")]
    pub handoff_grace_secs: String,

    /// Seconds that the owners promise to keep a chunk when this node deletes its surplus copy, 2 to 120; lower it only
    /// in tests.
    #[arg(long, env = "PROMISE_SECS", hide_env_values = true, default_value = "120")]
    pub promise_secs: String,

    /// Seconds before an unreferenced chunk is garbage collected.
    #[arg(long, env = "GC_GRACE_SECS", hide_env_values = true, default_value = "3600")]
    pub gc_grace_secs: String,

    /// Seconds after which a dead member is removed from the roster.
    #[arg(long, env = "FORGET_AFTER_SECS", hide_env_values = true, default_value = "3600")]
    pub forget_after_secs: String,

    /// Seconds between the starts of two scrubs, the checksum scans of all chunks.
    #[arg(long, env = "SCRUB_INTERVAL_SECS", hide_env_values = true, default_value = "604800")]
    pub scrub_interval_secs: String,

    /// Seconds between copies of the database to each folder of CHUNK_DIRS, if it has changed; 0 makes none.
    #[arg(long, env = "DATABASE_COPY_INTERVAL_SECS", hide_env_values = true, default_value = "86400")]
    pub database_copy_interval_secs: String,

    /// Seconds between anti-entropy rounds, which compare chunks with their other owners.
    #[arg(long, env = "INVENTORY_INTERVAL_SECS", hide_env_values = true, default_value = "600")]
    pub inventory_interval_secs: String,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Logs")]
pub struct LogArgs {
    /// Log format: text or json.
    #[arg(long, env = "LOG_FORMAT", hide_env_values = true, default_value = "text")]
    pub log_format: String,

    /// Log level (error, warn, info, debug, trace) or a filter such as info,kepler_node::gateway=debug.
    #[arg(long, env = "LOG_LEVEL", hide_env_values = true, default_value = "info")]
    pub log_level: String,
}
