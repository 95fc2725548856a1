//! Settings, from flags and environment variables, checked at once. Each is declared in [`settings`].
//!
//! Invariants: a [`Config`] in hand is valid as a whole, off-loopback rules included; it was made
//! by [`Config::parse_from`], which names every fault before it gives up. Secrets are types that
//! cannot be printed. No other module reads the environment. Parts receive their own group, never
//! the whole.

mod certificate;
mod chunk_dirs;
mod command;
mod host;
mod lock_out;
mod parse;
mod proxy;
mod reader;
mod secret;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;

pub use self::certificate::Certificate;
pub use self::command::write_manual;
use self::command::{COMMAND, PRINT_CONFIG};
pub use self::host::{Authority, Host, InvalidHost, Seed};
pub use self::proxy::{IpNetworks, PublicUrl};
use self::reader::{Reader, Setting, Source};
pub use self::secret::{ApiTokens, ClusterKey};
pub use self::settings::logs::LogConfig;
pub use self::settings::network::{NetworkConfig, UseRelay};
pub use self::settings::node::NodeConfig;
pub use self::settings::security::{Anonymous, InitialKey, SecurityConfig};
pub use self::settings::storage::StorageConfig;
pub use self::settings::timing::TimingConfig;

/// Everything that can be set, in types.
#[derive(Clone, Debug)]
pub struct Config {
    pub node: NodeConfig,
    pub network: NetworkConfig,
    pub storage: StorageConfig,
    pub security: SecurityConfig,
    pub timing: TimingConfig,
    pub logs: LogConfig,
    /// Whether to print the settings ([`Config::describe`]) and exit.
    pub print_config: bool,
    /// Settings that work but should be changed; logged at the start.
    pub warnings: Vec<String>,
    settings: Vec<Setting>,
}

impl Config {
    /// Reads this process's arguments and environment.
    pub fn parse() -> Result<Self, Faults> {
        Self::parse_from(std::env::args_os(), std::env::vars_os())
    }

    /// Reads arguments (the first is the program's name) and environment variables. A flag wins
    /// over its variable; a variable that is set but empty counts as not set.
    pub fn parse_from(
        args: impl IntoIterator<Item = impl Into<OsString>>,
        env: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Result<Self, Faults> {
        let env: BTreeMap<OsString, OsString> = env.into_iter().map(|(k, v)| (k.into(), v.into())).collect();
        // clap would read the environment of the process by itself.
        let parser = COMMAND.clone().mut_args(|arg| arg.env(None));
        let args = args.into_iter().map(Into::<OsString>::into);
        let flags = parser.try_get_matches_from(args).map_err(Faults::Usage)?;
        let mut reader = Reader::new(&command::variables(), &flags, &env);
        let mut config = settings::read(&mut reader);
        config.print_config = flags.get_flag(PRINT_CONFIG);
        if config.print_config {
            // At a start the store examines the folders and reports them.
            config.warnings.extend(config.node.chunk_dirs.iter().filter_map(|dir| chunk_dirs::warning(dir)));
        }
        if reader.faults.is_empty() { Ok(config) } else { Err(Faults::Settings(reader.faults)) }
    }

    /// Every setting with its value and source, one a line, secrets hidden.
    pub fn describe(&self) -> String {
        let assignments = self.settings.iter().map(|s| format!("{}={}", s.variable, s.printed));
        let assignments: Vec<String> = assignments.collect();
        let width = assignments.iter().map(|a| a.chars().count()).max().unwrap_or(0).min(60);
        let lines = assignments.iter().zip(&self.settings).map(|(assignment, setting)| {
            let source = match setting.source {
                Some(Source::Flag) => "flag",
                Some(Source::Environment) => "environment",
                Some(Source::LockOut) => "the file lock-out in DATA_DIR",
                None => "default",
            };
            format!("{assignment:width$}  # {source}\n")
        });
        lines.collect()
    }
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
