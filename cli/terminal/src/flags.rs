//! Flags that several commands share.

use clap::{Args, ValueEnum};
use kepler_protocol::api;
use kepler_requests::bandwidth::Rate;

/// How to treat an existing target. Without a flag, a terminal user is prompted and a script replaces it.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Replace {
    /// Replace existing files without prompting.
    #[arg(short, long)]
    pub force: bool,
    /// Do not replace existing files.
    #[arg(long, conflicts_with = "force")]
    pub no_clobber: bool,
}

/// Durability level of a write.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub enum Durability {
    /// Durable on the receiving node; replicated in the background.
    Fast,
    /// Durable on a majority of the owners.
    #[default]
    Quorum,
    /// Durable on every owner.
    All,
}

impl From<Durability> for api::Durability {
    fn from(durability: Durability) -> Self {
        match durability {
            Durability::Fast => Self::Fast,
            Durability::Quorum => Self::Quorum,
            Durability::All => Self::All,
        }
    }
}

/// Flags of `put`, `get` and `sync`.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Transfer {
    /// Do not enter local folders on other file systems. KeplerFS mounts are never entered.
    #[arg(short = 'x', long)]
    pub one_file_system: bool,
    /// Limit file data to this many bytes per second, such as 500K or 2.5M. A bare number is KiB/s, as in rsync.
    #[arg(long, value_name = "RATE")]
    pub bwlimit: Option<Rate>,
}
