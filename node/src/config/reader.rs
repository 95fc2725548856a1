//! From arguments to a [`Config`]: collects every fault before anything is given up.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::wire::seal::MAX_KEYS;

use super::args::{Arguments, LogArgs, NetworkArgs, NodeArgs, SecurityArgs, StorageArgs, TimingArgs};
use super::{
    Anonymous, ApiTokens, Certificate, ClusterKey, Config, Fault, Faults, Host, LogConfig, NetworkConfig,
    NodeConfig, SecurityConfig, Seed, Setting, Source, StorageConfig, TimingConfig, parse,
};
use crate::telemetry::LogFormat;

/// The most seeds.
const MAX_SEEDS: usize = 64;
/// The longest interval or grace, in seconds: ten years.
const MAX_SECS: u64 = 315_360_000;

/// Collects faults, sources and printable values while settings are read.
#[derive(Default)]
pub struct Reader {
    pub faults: Vec<Fault>,
    /// By variable, without those that have their defaults.
    sources: BTreeMap<String, Source>,
    settings: Vec<Setting>,
}

impl Reader {
    /// Puts flags and environment together: variables that no flag overrides become flags.
    pub fn gather(
        &mut self,
        mut args: Vec<OsString>,
        env: &BTreeMap<OsString, OsString>,
    ) -> Result<Arguments, Faults> {
        // clap would read the environment of the process by itself.
        let command = Arguments::command().mut_args(|arg| arg.env(None));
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
            } else if let Some(value) = env.get(OsStr::new(variable)).filter(|value| !value.is_empty()) {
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
        let timing = self.timing(&args.timing);
        let logs = self.logs(&args.logs);
        let settings = std::mem::take(&mut self.settings);
        Config { node, network, storage, security, timing, logs, print_config: args.print_config, settings }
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
            Some(text) => PathBuf::from(text),
            None => PathBuf::from("kepler-data").join(id.as_str()),
        };
        if data_dir.as_os_str().is_empty() {
            self.fault("DATA_DIR", "is empty");
        } else if data_dir.as_os_str().as_encoded_bytes().contains(&0) {
            self.fault("DATA_DIR", "contains a NUL character");
        }
        self.show("DATA_DIR", &data_dir.to_string_lossy());
        let cluster = self.read("CLUSTER_ID", args.cluster_id.as_deref(), |text| {
            // The value is not repeated: it may be the cluster key, pasted into the wrong line.
            text.parse().map_err(|_| "is not 32 hex digits: `kepler cluster status` shows the id".to_owned())
        });
        let zone = self.read("ZONE", args.zone.as_deref(), parse::label);
        let capacity = self.read("CAPACITY", args.capacity.as_deref(), |text| {
            let bytes = parse::size(text)?;
            if bytes < 1 << 20 { Err("is less than 1 MiB".to_owned()) } else { Ok(bytes) }
        });
        NodeConfig { id, data_dir, cluster, zone, capacity }
    }

    fn network(&mut self, args: &NetworkArgs) -> NetworkConfig {
        let http_port = self.number("HTTP_PORT", &args.http_port, 0..=65_535) as u16;
        let gossip_port = self.number("GOSSIP_PORT", &args.gossip_port, 0..=65_535) as u16;
        let transfer_port = self.number("TRANSFER_PORT", &args.transfer_port, 0..=65_535) as u16;
        if transfer_port == http_port && http_port != 0 {
            self.fault("TRANSFER_PORT", format!("is {transfer_port}, like HTTP_PORT: both are TCP"));
        }
        let s3_port = self.read("S3_PORT", args.s3_port.as_deref(), |text| {
            let port = parse::number(text, 0..=65_535)? as u16;
            let is_taken = port != 0 && [http_port, transfer_port].contains(&port);
            if is_taken {
                Err("is like HTTP_PORT or TRANSFER_PORT: all are TCP".to_owned())
            } else {
                Ok(port)
            }
        });
        let seeds = self.read("SEEDS", args.seeds.as_deref(), |text| {
            let seed = |part: &str| {
                let wrong =
                    |_| format!("{} is not host:gossip_port, such as 10.0.0.1:4000", parse::quoted(part));
                part.parse::<Seed>().map_err(wrong)
            };
            let seeds = parse::list(text).map(seed).collect::<Result<Vec<_>, _>>()?;
            if seeds.len() > MAX_SEEDS {
                Err(format!("lists more than {MAX_SEEDS} seeds"))
            } else {
                Ok(seeds)
            }
        });
        let bind = self.read("BIND_ADDR", Some(&args.bind_addr), |text| match text.parse::<Host>() {
            Ok(Host::Ip(ip)) if !ip.is_multicast() => Ok(ip),
            _ => Err(format!("{} is not an IP address to listen on, such as 0.0.0.0", parse::quoted(text))),
        });
        let bind = bind.unwrap_or(IpAddr::from([127, 0, 0, 1]));
        let advertise =
            self.read("ADVERTISE_ADDR", args.advertise_addr.as_deref(), |text| match text.parse::<Host>() {
                Ok(Host::Ip(ip)) if ip.is_unspecified() || ip.is_multicast() => {
                    Err(format!("{} is not an address that others can reach", parse::quoted(text)))
                }
                Ok(host) => Ok(host),
                Err(_) => Err(format!("{} is not an IP address or host name", parse::quoted(text))),
            });
        let advertise = advertise.or_else(|| (!bind.is_unspecified()).then(|| bind.into()));
        let seeds = seeds.unwrap_or_default();
        NetworkConfig { bind, advertise, http_port, s3_port, gossip_port, transfer_port, seeds }
    }

    fn storage(&mut self, args: &StorageArgs) -> StorageConfig {
        let bandwidth = &args.rebalance_bandwidth_mbps;
        StorageConfig {
            replication_factor: self.number("REPLICATION_FACTOR", &args.replication_factor, 1..=32) as u8,
            chunk_size: (self.number("CHUNK_SIZE_MB", &args.chunk_size_mb, 1..=64) as usize) << 20,
            background_bytes_per_second: 1_000_000
                * self.number("REBALANCE_BANDWIDTH_MBPS", bandwidth, 1..=1_000_000),
            min_free: self.number("MIN_FREE_MB", &args.min_free_mb, 0..=1 << 40) << 20,
        }
    }

    fn security(&mut self, args: &SecurityArgs, bind: IpAddr) -> SecurityConfig {
        let cluster_keys = self.secrets(
            ("CLUSTER_KEY", args.cluster_key.as_deref()),
            ("CLUSTER_KEY_FILE", args.cluster_key_file.as_deref()),
            |text| {
                let keys = parse::list(text).map(ClusterKey::parse).collect::<Result<Vec<_>, _>>()?;
                if keys.len() > MAX_KEYS {
                    return Err(format!(
                        "there are more than {MAX_KEYS} keys: leave out those that no node uses any more"
                    ));
                }
                Ok(keys)
            },
        );
        let api_tokens = self.secrets(
            ("API_TOKEN", args.api_token.as_deref()),
            ("API_TOKEN_FILE", args.api_token_file.as_deref()),
            |text| ApiTokens::parse(parse::list(text)),
        );
        let certificate = self.certificate(args.tls_cert_file.as_deref(), args.tls_key_file.as_deref());
        let anonymous = self.read("ANONYMOUS", Some(&args.anonymous), |text| match text {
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
            if no_key && !api_tokens.is_empty() {
                self.fault(
                    "CLUSTER_KEY",
                    "is required with an API token, or any node that somebody starts on this machine joins and serves all files: make one with `kepler key generate`",
                );
            }
        } else {
            if no_key {
                self.fault(
                    "CLUSTER_KEY",
                    format!("is required with BIND_ADDR={bind}, which others can reach: make one with `kepler key generate`"),
                );
            }
            if no_token && anonymous != Anonymous::Read {
                self.fault(
                    "API_TOKEN",
                    format!("is required with BIND_ADDR={bind}, which others can reach; or ANONYMOUS=read for reads alone"),
                );
            }
        }
        let files = [&args.cluster_key_file, &args.api_token_file, &args.tls_cert_file, &args.tls_key_file];
        let files = files.into_iter().flatten();
        let files = files.filter(|path| !path.is_empty()).map(PathBuf::from).collect();
        SecurityConfig { cluster_keys, api_tokens, anonymous, certificate, files }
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
        let millis = Duration::from_millis;
        TimingConfig {
            swim_period: millis(self.number("SWIM_PERIOD_MS", &args.swim_period_ms, 10..=60_000)),
            ack_grace: millis(self.number("ACK_GRACE_MS", &args.ack_grace_ms, 0..=60_000)),
            repair_delay: self.secs("REPAIR_DELAY_SECS", &args.repair_delay_secs, 0),
            handoff_grace: self.secs("HANDOFF_GRACE_SECS", &args.handoff_grace_secs, 0),
            gc_grace: self.secs("GC_GRACE_SECS", &args.gc_grace_secs, 0),
            forget_after: self.secs("FORGET_AFTER_SECS", &args.forget_after_secs, 1),
            scrub_interval: self.secs("SCRUB_INTERVAL_SECS", &args.scrub_interval_secs, 1),
            inventory_interval: self.secs("INVENTORY_INTERVAL_SECS", &args.inventory_interval_secs, 1),
        }
    }

    fn logs(&mut self, args: &LogArgs) -> LogConfig {
        let format = self.read("LOG_FORMAT", Some(&args.log_format), |text| match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            other => Err(format!("{} is neither text nor json", parse::quoted(other))),
        });
        let filter = self.read("LOG_LEVEL", Some(&args.log_level), |text| {
            let wrong = |error| format!("{} is not a level or filter: {error}", parse::quoted(text));
            crate::telemetry::check_filter(text).map(|()| text.to_owned()).map_err(wrong)
        });
        LogConfig { format: format.unwrap_or_default(), filter: filter.unwrap_or_default() }
    }

    /// A number within bounds; its lowest where it is at fault, which never leaves this module.
    fn number(&mut self, variable: &'static str, text: &str, bounds: RangeInclusive<u64>) -> u64 {
        let low = *bounds.start();
        self.read(variable, Some(text), |text| parse::number(text, bounds)).unwrap_or(low)
    }

    fn secs(&mut self, variable: &'static str, text: &str, low: u64) -> Duration {
        Duration::from_secs(self.number(variable, text, low..=MAX_SECS))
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

    /// Reads secrets from a variable or from the file that another names, never from both, nor from a flag.
    fn secrets<T: Default>(
        &mut self,
        (variable, text): (&'static str, Option<&str>),
        (file_variable, path): (&'static str, Option<&str>),
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> T {
        let is_flag = text.is_some() && self.sources.get(variable) == Some(&Source::Flag);
        let (blamed, text) = match (text, path) {
            _ if is_flag => (
                variable,
                Err(format!(
                    "is a flag, which all users of this machine can read: set the variable {variable}, or name a file in {file_variable}"
                )),
            ),
            (Some(_), Some(_)) => {
                (variable, Err(format!("is set and so is {file_variable}: keep one of them")))
            }
            (Some(text), None) => (variable, Ok(text.to_owned())),
            (None, Some(path)) => (file_variable, parse::secret_file(path)),
            (None, None) => {
                self.show(variable, "");
                self.show(file_variable, "");
                return T::default();
            }
        };
        let parsed = text.and_then(|text| match parse::list(&text).count() {
            0 => Err("holds no secret".to_owned()),
            count => Ok((parse(&text)?, count)),
        });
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
