//! From arguments to a [`Config`]: collects every fault before anything is given up.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};
use kepler_api::{ChosenId, ChosenSecret, DAY, MAX_HISTORY_DAYS};
use kepler_chunks::replicator::rules::PROMISE;
use kepler_members::wire::seal::MAX_KEYS;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::typed;

use super::args::{Arguments, LogArgs, NetworkArgs, NodeArgs, SecurityArgs, StorageArgs, TimingArgs};
use super::{
    Anonymous, ApiTokens, Authority, Certificate, ClusterKey, Config, Fault, Faults, Host, InitialKey,
    LogConfig, NetworkConfig, NodeConfig, PublicUrl, SecurityConfig, Seed, Setting, Source, StorageConfig,
    TimingConfig, TrustedProxies, UseRelay, chunk_dirs, parse,
};
use crate::telemetry::LogFormat;

/// The most seeds.
const MAX_SEEDS: usize = 64;
/// The most buckets of `S3_BUCKETS`: a key has no more grants.
const MAX_BUCKETS: usize = 32;
/// The longest interval or grace, in seconds: ten years.
const MAX_SECS: u64 = 315_360_000;

/// Collects faults, sources and printable values while settings are read.
#[derive(Default)]
pub struct Reader {
    pub faults: Vec<Fault>,
    /// By variable, without those that have their defaults.
    sources: BTreeMap<String, Source>,
    settings: Vec<Setting>,
    warnings: Vec<String>,
    /// `HOME`, for paths that start with `~`.
    home: Option<PathBuf>,
    /// `JOURNAL_STREAM`.
    journal: Option<String>,
}

impl Reader {
    /// Puts flags and environment together: variables that no flag overrides become flags.
    pub fn gather(
        &mut self,
        mut args: Vec<OsString>,
        env: &BTreeMap<OsString, OsString>,
    ) -> Result<Arguments, Faults> {
        // clap would read the environment of the process by itself.
        let command = Arguments::command().mut_args(|arg| cleaning(arg).env(None));
        self.home = env.get(OsStr::new("HOME")).map(PathBuf::from);
        self.journal = env.get(OsStr::new("JOURNAL_STREAM")).map(|text| text.to_string_lossy().into_owned());
        self.warnings.extend(misspelt_variables(env));
        // The byte order mark of an environment file ends up in the name of its first variable.
        let lookup = |name: &str| {
            env.get(OsStr::new(name)).or_else(|| env.get(OsStr::new(&format!("\u{feff}{name}"))))
        };
        let given = command.clone().try_get_matches_from(&args).map_err(Faults::Usage)?;
        if args.is_empty() {
            args.push("kepler-node".into());
        }
        let mut from_environment = Vec::new();
        for arg in Arguments::command().get_arguments() {
            let (Some(variable), Some(long)) = (arg.get_env().and_then(OsStr::to_str), arg.get_long()) else {
                continue;
            };
            if given.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine) {
                self.sources.insert(variable.to_owned(), Source::Flag);
            } else if let Some(value) = lookup(variable).filter(|value| is_set(variable, value)) {
                self.sources.insert(variable.to_owned(), Source::Environment);
                match value.to_str() {
                    Some(text) => from_environment.push(format!("--{long}={text}").into()),
                    None => self.fault(variable, "is not UTF-8"),
                }
            }
        }
        // Right after the program's name, so that nothing the user wrote can swallow them.
        args.splice(1..1, from_environment);
        let matches = command.try_get_matches_from(&args).map_err(Faults::Usage)?;
        Arguments::from_arg_matches(&matches).map_err(Faults::Usage)
    }

    /// Checks everything. The result counts only if `faults` is empty.
    pub fn config(&mut self, args: Arguments) -> Config {
        let node = self.node(&args.node);
        let network = self.network(&args.network);
        let storage = self.storage(&args.storage);
        let security = self.security(&args.security, network.bind);
        self.require_token_for_clients(&network, &security);
        let timing = self.timing(&args.timing);
        let logs = self.logs(&args.logs);
        if args.print_config {
            // At a start the store examines the folders and reports them.
            self.warnings.extend(node.chunk_dirs.iter().filter_map(|folder| chunk_dirs::warning(folder)));
        }
        let settings = std::mem::take(&mut self.settings);
        let (warnings, print_config) = (std::mem::take(&mut self.warnings), args.print_config);
        Config { node, network, storage, security, timing, logs, print_config, warnings, settings }
    }

    fn node(&mut self, args: &NodeArgs) -> NodeConfig {
        if args.node_id.is_none() {
            self.fault("NODE_ID", "is required: a name for this node, such as node-a");
        }
        let id = self.read("NODE_ID", args.node_id.as_deref(), |text| {
            text.parse::<NodeId>().map_err(|error| error.to_string())
        });
        let id = id.unwrap_or_else(|| "unnamed".parse().expect("a valid node id"));
        let data_dir = match args.data_dir.as_deref() {
            Some(text) => self.data_dir(text),
            None => PathBuf::from("kepler-data").join(id.as_str()),
        };
        self.show("DATA_DIR", &data_dir.to_string_lossy());
        let home = self.home.clone();
        let folders = |text: &str| chunk_dirs::parse(text, home.as_deref(), &data_dir);
        let chunk_dirs = self.read("CHUNK_DIRS", args.chunk_dirs.as_deref(), folders).unwrap_or_default();
        let backup_dirs = self.read("BACKUP_DIRS", args.backup_dirs.as_deref(), folders).unwrap_or_default();
        let cluster = self.read("CLUSTER_ID", args.cluster_id.as_deref(), |text| {
            // The value is not repeated: it may be the cluster key, pasted into the wrong line.
            text.parse().map_err(|_| "is not 32 hex digits: `kepler cluster status` shows the id".to_owned())
        });
        let zone = self.read("ZONE", args.zone.as_deref(), parse::label);
        let capacity = self.read("CAPACITY", args.capacity.as_deref(), |text| {
            let bytes = parse::size(text)?;
            if bytes < 1 << 20 { Err("is less than 1 MiB".to_owned()) } else { Ok(bytes) }
        });
        NodeConfig { id, data_dir, chunk_dirs, backup_dirs, cluster, zone, capacity }
    }

    /// Earlier releases took the text literally, quotes and all. A node that was stored there keeps its directory.
    fn data_dir(&mut self, text: &str) -> PathBuf {
        let (literal, cleaned) = (PathBuf::from(text), typed::path(text, self.home.as_deref()));
        if !text.is_empty() && cleaned.as_ref() != Ok(&literal) && literal.join("identity.key").exists() {
            self.warnings.push(format!(
                "DATA_DIR: using the directory that is literally named {}, because it holds a node's data; stop the node and \
                 move the data to the intended path",
                parse::quoted(text)
            ));
            return literal;
        }
        cleaned.unwrap_or_else(|error| {
            self.fault("DATA_DIR", format!("{} {error}", parse::quoted(text)));
            literal
        })
    }

    /// The file that a setting names: the text itself if there is such a file, else the cleaned path. A path that cannot be
    /// cleaned is kept, so that the error from opening it shows what was typed.
    fn file(&self, text: Option<&str>) -> Option<String> {
        let text = text?;
        let cleaned = typed::path(text, self.home.as_deref()).ok().filter(|_| !Path::new(text).exists());
        Some(cleaned.map_or_else(|| text.to_owned(), |path| path.to_string_lossy().into_owned()))
    }

    fn network(&mut self, args: &NetworkArgs) -> NetworkConfig {
        let http_port = self.number("HTTP_PORT", &args.http_port, 0..=65_535) as u16;
        let gossip_port = self.number("GOSSIP_PORT", &args.gossip_port, 0..=65_535) as u16;
        let transfer_port = self.number("TRANSFER_PORT", &args.transfer_port, 0..=65_535) as u16;
        if transfer_port == http_port && http_port != 0 {
            self.fault("TRANSFER_PORT", format!("is {transfer_port}, the same TCP port as HTTP_PORT"));
        }
        let s3_port = self.read("S3_PORT", args.s3_port.as_deref(), |text| {
            let port = parse::number(text, 0..=65_535)? as u16;
            let is_taken = port != 0 && [http_port, transfer_port].contains(&port);
            if is_taken {
                Err("is the same TCP port as HTTP_PORT or TRANSFER_PORT".to_owned())
            } else {
                Ok(port)
            }
        });
        let s3_domains = self.read("S3_DOMAIN", args.s3_domain.as_deref(), |text| {
            let domain = |part: &str| match part.trim_start_matches("*.").parse() {
                Ok(Authority { host: host @ Host::Name(_), .. }) => Ok(host),
                _ => Err(format!("{} is not a host name such as s3.example.com", parse::quoted(part))),
            };
            parse::list(text).map(domain).collect()
        });
        let seeds = self.read("SEEDS", args.seeds.as_deref(), |text| {
            let seed = |part: &str| {
                let wrong =
                    |_| format!("{} is not host:gossip_port, such as 10.0.0.1:4000", parse::quoted(part));
                part.parse::<Seed>().map_err(wrong)
            };
            let seeds = parse::list(text)
                .flat_map(|part| part.split([' ', ';']))
                .filter(|part| !part.is_empty())
                .map(seed)
                .collect::<Result<Vec<_>, _>>()?;
            if seeds.len() > MAX_SEEDS {
                Err(format!("lists more than {MAX_SEEDS} seeds"))
            } else {
                Ok(seeds)
            }
        });
        let listening = |text: &str| match text.parse::<Host>() {
            Ok(Host::Ip(ip)) if !ip.is_multicast() => Ok(ip),
            _ => Err(format!("{} is not an IP address to listen on, such as 0.0.0.0", parse::quoted(text))),
        };
        let bind =
            self.read("BIND_ADDR", Some(&args.bind_addr), listening).unwrap_or(IpAddr::from([127, 0, 0, 1]));
        let http_bind =
            self.read("HTTP_BIND_ADDR", args.http_bind_addr.as_deref(), listening).unwrap_or(bind);
        let advertise =
            self.read("ADVERTISE_ADDR", args.advertise_addr.as_deref(), |text| match text.parse::<Host>() {
                Ok(Host::Ip(ip)) if ip.is_unspecified() || ip.is_multicast() => {
                    Err(format!("{} is not an address that other nodes can reach", parse::quoted(text)))
                }
                Ok(host) => Ok(host),
                Err(_) => Err(format!("{} is not an IP address or host name", parse::quoted(text))),
            });
        let advertise = advertise.or_else(|| (!bind.is_unspecified()).then(|| bind.into()));
        let seeds = seeds.unwrap_or_default();
        let use_relay = self.read("USE_RELAY", Some(&args.use_relay), |text| match &*text.to_lowercase() {
            "auto" => Ok(UseRelay::Auto),
            "always" => Ok(UseRelay::Always),
            "never" => Ok(UseRelay::Never),
            _ => Err(format!("{} is not auto, always or never", parse::quoted(text))),
        });
        let use_relay = use_relay.unwrap_or_default();
        let upnp = self.read("UPNP", Some(&args.upnp), |text| match &*text.to_lowercase() {
            "off" | "no" | "false" | "0" => Ok(false),
            "on" | "yes" | "true" | "1" if bind.is_loopback() => {
                Err(format!("needs a BIND_ADDR that the router can reach, such as 0.0.0.0, not {bind}"))
            }
            "on" | "yes" | "true" | "1" => Ok(true),
            _ => Err(format!("{} is not on or off", parse::quoted(text))),
        });
        let mdns = self.read("MDNS", Some(&args.mdns), |text| match &*text.to_lowercase() {
            "off" | "no" | "false" | "0" => Ok(false),
            "on" | "yes" | "true" | "1" => Ok(true),
            _ => Err(format!("{} is not on or off", parse::quoted(text))),
        });
        let public_urls =
            self.read("PUBLIC_URL", args.public_url.as_deref(), PublicUrl::parse_list).unwrap_or_default();
        let trusted_proxies = self
            .read("TRUSTED_PROXIES", args.trusted_proxies.as_deref(), TrustedProxies::parse)
            .unwrap_or_default();
        NetworkConfig {
            bind,
            http_bind,
            advertise,
            http_port,
            s3_port,
            s3_domains: s3_domains.unwrap_or_default(),
            gossip_port,
            transfer_port,
            seeds,
            public_urls,
            trusted_proxies,
            use_relay,
            upnp: upnp.unwrap_or_default(),
            mdns: mdns.unwrap_or_default() && !bind.is_loopback(),
        }
    }

    /// A proxy or `HTTP_BIND_ADDR` makes a node on loopback as reachable as any other, so it needs a token too.
    fn require_token_for_clients(&mut self, network: &NetworkConfig, security: &SecurityConfig) {
        let is_open = security.api_tokens.is_empty() && security.anonymous != Anonymous::Read;
        let is_reported = self.faults.iter().any(|fault| fault.variable.starts_with("API_TOKEN"));
        let public = network.public_urls.iter().find(|url| !url.host.is_loopback());
        let bound = Some(network.http_bind).filter(|ip| !ip.is_loopback());
        let cause =
            public.map(|url| format!("PUBLIC_URL={url}")).or(bound.map(|ip| format!("HTTP_BIND_ADDR={ip}")));
        if let Some(cause) = cause.filter(|_| is_open && !is_reported) {
            self.fault(
                "API_TOKEN",
                format!("is required with {cause}, or every visitor could change and delete all files; set ANONYMOUS=read instead for a read-only node"),
            );
        }
    }

    fn storage(&mut self, args: &StorageArgs) -> StorageConfig {
        let bandwidth = &args.rebalance_bandwidth_mbps;
        StorageConfig {
            replication_factor: self.number("REPLICATION_FACTOR", &args.replication_factor, 1..=32) as u8,
            chunk_size: (self.number("CHUNK_SIZE_MB", &args.chunk_size_mb, 1..=64) as usize) << 20,
            background_bytes_per_second: 1_000_000
                * self.number("REBALANCE_BANDWIDTH_MBPS", bandwidth, 1..=1_000_000),
            min_free: self.number("MIN_FREE_MB", &args.min_free_mb, 0..=1 << 40) << 20,
            thumbnail_cache: self.number("THUMBNAIL_CACHE_MB", &args.thumbnail_cache_mb, 0..=4096) << 20,
            history_days: self.history_days(args.history_days.as_deref()),
        }
    }

    /// A founder that sets `GC_GRACE_SECS` expects deleted data to be gone after that time.
    fn history_days(&mut self, text: Option<&str>) -> u16 {
        let default = if self.sources.contains_key("GC_GRACE_SECS") { "0" } else { "7" };
        let days = self.read("HISTORY_DAYS", text.or(Some(default)), |text| {
            parse::duration(text, DAY, 0..=MAX_HISTORY_DAYS.into())
        });
        days.unwrap_or_default() as u16
    }

    fn security(&mut self, args: &SecurityArgs, bind: IpAddr) -> SecurityConfig {
        let files = [&args.cluster_key_file, &args.api_token_file, &args.tls_cert_file, &args.tls_key_file];
        let files = files.map(|text| self.file(text.as_deref()));
        let [key_file, token_file, tls_cert_file, tls_key_file] = files.each_ref().map(Option::as_deref);
        let mut cluster_keys = self.secrets(
            ("CLUSTER_KEY", args.cluster_key.as_deref()),
            ("CLUSTER_KEY_FILE", key_file),
            |keys| {
                let keys = keys.iter().copied().map(ClusterKey::parse).collect::<Result<Vec<_>, _>>()?;
                if keys.len() > MAX_KEYS {
                    return Err(format!(
                        "there are more than {MAX_KEYS} keys: remove those that no node uses any more"
                    ));
                }
                Ok(keys)
            },
        );
        let (api_tokens, derived_keys) = self.secrets(
            ("API_TOKEN", args.api_token.as_deref()),
            ("API_TOKEN_FILE", token_file),
            |tokens| {
                let keys: Vec<_> =
                    tokens.iter().copied().take(MAX_KEYS).map(ClusterKey::derived_from).collect();
                Ok((ApiTokens::parse(tokens.iter().copied())?, keys))
            },
        );
        let certificate = self.certificate(tls_cert_file, tls_key_file);
        let anonymous =
            self.read("ANONYMOUS", Some(&args.anonymous), |text| match text.to_ascii_lowercase().as_str() {
                "none" => Ok(Anonymous::None),
                "read" => Ok(Anonymous::Read),
                other => Err(format!("{} is neither none nor read", parse::quoted(other))),
            });
        let anonymous = anonymous.unwrap_or_default();
        // What is at fault already is not missing.
        let blamed = |name: &str| self.faults.iter().any(|fault| fault.variable.starts_with(name));
        let no_key = cluster_keys.is_empty() && !blamed("CLUSTER_KEY");
        let no_token = api_tokens.is_empty() && !blamed("API_TOKEN");
        if bind.is_loopback() {
            // Without a key, any local process could join the cluster and bypass the token.
            if no_key {
                cluster_keys = derived_keys;
            }
        } else {
            if no_key {
                self.fault(
                    "CLUSTER_KEY",
                    format!(
                        "is required with BIND_ADDR={bind}, which other machines can reach: create one \
                     with `kepler key generate`"
                    ),
                );
            }
            if no_token && anonymous != Anonymous::Read {
                self.fault(
                    "API_TOKEN",
                    format!(
                        "is required with BIND_ADDR={bind}, which other machines can reach; or set \
                     ANONYMOUS=read for read-only access"
                    ),
                );
            }
        }
        let files = files.into_iter().flatten().map(PathBuf::from).collect();
        let initial_key = self.initial_key(args);
        SecurityConfig { cluster_keys, api_tokens, anonymous, certificate, files, initial_key }
    }

    fn initial_key(&mut self, args: &SecurityArgs) -> Option<InitialKey> {
        let earlier_faults = self.faults.len();
        let access_key = self.read("S3_ACCESS_KEY", args.s3_access_key.as_deref(), |text| {
            text.parse::<ChosenId>().map_err(|error| error.to_string())
        });
        let file = self.file(args.s3_secret_key_file.as_deref());
        let secret_key = self.secret_text(
            ("S3_SECRET_KEY", args.s3_secret_key.as_deref()),
            ("S3_SECRET_KEY_FILE", file.as_deref()),
            |text| match ChosenSecret::try_from(typed::value(text).to_owned()) {
                Ok(secret) => Ok((Some(secret), 1)),
                Err(error) => Err(error.to_string()),
            },
        );
        let buckets = self.read("S3_BUCKETS", args.s3_buckets.as_deref(), buckets);
        if self.faults.len() > earlier_faults {
            return None;
        }
        match (access_key, secret_key) {
            (Some(access_key), Some(secret_key)) => {
                return Some(InitialKey { access_key, secret_key, buckets: buckets.unwrap_or_default() });
            }
            (Some(_), None) => {
                self.fault("S3_ACCESS_KEY", "is set without S3_SECRET_KEY: set both or neither")
            }
            (None, Some(_)) => {
                self.fault("S3_SECRET_KEY", "is set without S3_ACCESS_KEY: set both or neither")
            }
            (None, None) if buckets.is_some() => {
                self.fault("S3_BUCKETS", "needs S3_ACCESS_KEY and S3_SECRET_KEY")
            }
            (None, None) => {}
        }
        None
    }

    fn certificate(&mut self, chain: Option<&str>, key: Option<&str>) -> Option<Certificate> {
        self.show("TLS_CERT_FILE", chain.unwrap_or_default());
        self.show("TLS_KEY_FILE", key.unwrap_or_default());
        let (variable, message) = match (chain, key) {
            (None, None) => return None,
            (Some(chain), Some(key)) => match Certificate::read(chain, key) {
                Ok(certificate) => return Some(certificate),
                Err(fault) => fault,
            },
            (Some(_), None) => {
                ("TLS_CERT_FILE", "is set without TLS_KEY_FILE: set both or neither".to_owned())
            }
            (None, Some(_)) => {
                ("TLS_KEY_FILE", "is set without TLS_CERT_FILE: set both or neither".to_owned())
            }
        };
        self.fault(variable, message);
        None
    }

    fn timing(&mut self, args: &TimingArgs) -> TimingConfig {
        TimingConfig {
            swim_period: self.millis("SWIM_PERIOD_MS", &args.swim_period_ms, 10..=60_000),
            ack_grace: self.millis("ACK_GRACE_MS", &args.ack_grace_ms, 0..=60_000),
            repair_delay: self.secs("REPAIR_DELAY_SECS", &args.repair_delay_secs, 0),
            handoff_grace: self.secs("HANDOFF_GRACE_SECS", &args.handoff_grace_secs, 0),
            promise: self.secs_within("PROMISE_SECS", &args.promise_secs, 2..=PROMISE.as_secs()),
            gc_grace: self.secs("GC_GRACE_SECS", &args.gc_grace_secs, 0),
            forget_after: self.secs("FORGET_AFTER_SECS", &args.forget_after_secs, 1),
            scrub_interval: self.secs("SCRUB_INTERVAL_SECS", &args.scrub_interval_secs, 1),
            database_copy_interval: self.secs(
                "DATABASE_COPY_INTERVAL_SECS",
                &args.database_copy_interval_secs,
                0,
            ),
            inventory_interval: self.secs("INVENTORY_INTERVAL_SECS", &args.inventory_interval_secs, 1),
        }
    }

    fn logs(&mut self, args: &LogArgs) -> LogConfig {
        let format = self.read("LOG_FORMAT", Some(&args.log_format), |text| {
            match text.to_ascii_lowercase().as_str() {
                "text" => Ok(LogFormat::Text),
                "json" => Ok(LogFormat::Json),
                other => Err(format!("{} is neither text nor json", parse::quoted(other))),
            }
        });
        let filter = self.read("LOG_LEVEL", Some(&args.log_level), |text| {
            let wrong = |error| format!("{} is not a level or filter: {error}", parse::quoted(text));
            crate::telemetry::check_filter(text).map(|()| text.to_owned()).map_err(wrong)
        });
        LogConfig {
            format: format.unwrap_or_default(),
            filter: filter.unwrap_or_default(),
            journal: self.journal.take(),
        }
    }

    /// A number within bounds; its lowest where it is at fault, which never leaves this module.
    fn number(&mut self, variable: &'static str, text: &str, bounds: RangeInclusive<u64>) -> u64 {
        let low = *bounds.start();
        self.read(variable, Some(text), |text| parse::number(text, bounds)).unwrap_or(low)
    }

    fn secs(&mut self, variable: &'static str, text: &str, low: u64) -> Duration {
        self.secs_within(variable, text, low..=MAX_SECS)
    }

    fn secs_within(&mut self, variable: &'static str, text: &str, bounds: RangeInclusive<u64>) -> Duration {
        let secs =
            self.read(variable, Some(text), |text| parse::duration(text, Duration::from_secs(1), bounds));
        Duration::from_secs(secs.unwrap_or_default())
    }

    fn millis(&mut self, variable: &'static str, text: &str, bounds: RangeInclusive<u64>) -> Duration {
        let millis =
            self.read(variable, Some(text), |text| parse::duration(text, Duration::from_millis(1), bounds));
        Duration::from_millis(millis.unwrap_or_default())
    }

    fn read<T>(
        &mut self,
        variable: &'static str,
        text: Option<&str>,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        self.show(variable, text.unwrap_or_default());
        parse(text?).map_err(|message| self.fault(variable, message)).ok()
    }

    /// Reads a list of secrets.
    fn secrets<T: Default>(
        &mut self,
        direct: (&'static str, Option<&str>),
        (file_variable, path): (&'static str, Option<&str>),
        parse: impl FnOnce(&[&str]) -> Result<T, String>,
    ) -> T {
        self.secret_text(direct, (file_variable, path), |text| {
            let entries = if path.is_some() { typed::file_entries(text) } else { typed::entries(text) };
            match entries.len() {
                0 if path.is_some() => {
                    Err("contains no secret; lines that start with # are comments".to_owned())
                }
                0 => Err("contains no secret".to_owned()),
                count => Ok((parse(&entries)?, count)),
            }
        })
    }

    /// Reads a variable or the file that another names, never both. `parse` returns the secrets and their number.
    fn secret_text<T: Default>(
        &mut self,
        (variable, text): (&'static str, Option<&str>),
        (file_variable, path): (&'static str, Option<&str>),
        parse: impl FnOnce(&str) -> Result<(T, usize), String>,
    ) -> T {
        if self.sources.get(variable) == Some(&Source::Flag) {
            self.warnings.push(format!(
                "{variable} was given as a flag, which every user of this machine can read in the process list: set the \
                 variable {variable}, or name a file in {file_variable}"
            ));
        }
        let (blamed, text) = match (text, path) {
            (Some(_), Some(_)) => {
                (variable, Err(format!("is set together with {file_variable}: keep only one of them")))
            }
            (Some(text), None) => (variable, Ok(text.to_owned())),
            (None, Some(path)) => (file_variable, parse::secret_file(path)),
            (None, None) => {
                self.show(variable, "");
                self.show(file_variable, "");
                return T::default();
            }
        };
        let parsed = text.and_then(|text| parse(&text));
        let (secrets, shown) = match parsed {
            Ok((secrets, count)) => (secrets, format!("(hidden, {count})")),
            Err(message) => {
                self.fault(blamed, message);
                Default::default()
            }
        };
        self.show(variable, if path.is_none() { &shown } else { "" });
        self.show(file_variable, path.unwrap_or_default());
        secrets
    }

    fn show(&mut self, variable: &'static str, value: &str) {
        let source = self.sources.get(variable).copied().unwrap_or(Source::Default);
        self.settings.push(Setting { variable, value: value.to_owned(), source });
    }

    fn fault(&mut self, variable: &str, message: impl Into<String>) {
        self.faults.push(Fault { variable: variable.to_owned(), message: message.into() });
    }
}

/// The folders of a list of buckets.
fn buckets(text: &str) -> Result<Vec<Name>, String> {
    let folder = |bucket: &str| match format!("{bucket}/").parse() {
        Ok(folder) if bucket.len() <= 63 && !bucket.contains(['/', ' ', ':', ';']) => Ok(folder),
        _ => Err(format!("{} is not a bucket name such as media", parse::quoted(bucket))),
    };
    let folders = parse::list(text).map(folder).collect::<Result<Vec<Name>, _>>()?;
    if !(1..=MAX_BUCKETS).contains(&folders.len()) {
        return Err(format!("must list 1 to {MAX_BUCKETS} buckets"));
    }
    Ok(folders)
}

/// Makes clap clean a setting's text, from a flag or a variable alike. Paths are cleaned later, because a path that exists
/// exactly as typed is kept.
fn cleaning(arg: clap::Arg) -> clap::Arg {
    match arg.get_env().and_then(OsStr::to_str) {
        Some(variable) if variable != "DATA_DIR" && !variable.ends_with("_FILE") => {
            arg.value_parser(|text: &str| Ok::<_, Infallible>(typed::value(text).to_owned()))
        }
        _ => arg,
    }
}

/// Whether a variable has a value. `DATA_DIR=""` with its quotes is an error, never a silent move to the default directory.
fn is_set(variable: &str, value: &OsStr) -> bool {
    let is_blank = value.to_str().is_some_and(|text| typed::value(text).is_empty());
    if variable == "DATA_DIR" { !value.is_empty() } else { !is_blank }
}

/// Warnings about variables that look like a setting. The environment has many others, which are none of the node's business.
fn misspelt_variables(env: &BTreeMap<OsString, OsString>) -> Vec<String> {
    let command = Arguments::command();
    let known: Vec<&str> = command.get_arguments().filter_map(|arg| arg.get_env()?.to_str()).collect();
    let names = env.keys().filter_map(|name| Some(name.to_str()?.trim_start_matches('\u{feff}')));
    let warning = |name: &str| {
        let meant = typed::likely_meant(name, &known, 1).filter(|meant| *meant != name)?;
        Some(format!("{name}: is no setting and has no effect; did you mean {meant}?"))
    };
    names.filter_map(warning).collect()
}
