//! Flags that `put`, `get` and `sync` share.

use clap::Args;
use kepler_requests::bandwidth::Rate;

#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Transfer {
    /// Do not enter local folders on other file systems. KeplerFS mounts are never entered.
    #[arg(short = 'x', long)]
    pub one_file_system: bool,
    /// Limit file data to this many bytes per second, such as 500K or 2.5M. A bare number is KiB/s, as in rsync.
    #[arg(long, value_name = "RATE")]
    pub bwlimit: Option<Rate>,
}
