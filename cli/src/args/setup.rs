//! `kepler init`, `invite`, `join`, `start`, `stop` and `reset`: flags and help texts.

use std::time::Duration;

use clap::Args as ClapArgs;
use kepler_protocol::typed;
use kepler_setup::flags::{Scope, Setup};

#[derive(ClapArgs, Debug)]
#[command(mut_group("Authority", |group| group.requires("https")))]
pub struct Init {
    #[command(flatten)]
    pub setup: Setup,
    /// Also open the web UI to the network, and run `kepler https enable` for the name in --address.
    #[arg(long, requires = "address")]
    pub https: bool,
    #[command(flatten)]
    pub authority: super::Authority,
}

#[derive(ClapArgs, Debug)]
pub struct Join {
    /// The string from `kepler invite`; read from standard input if omitted.
    pub invitation: Vec<String>,
    #[command(flatten)]
    pub setup: Setup,
}

#[derive(ClapArgs, Debug)]
pub struct Reset {
    /// Do not ask, and also remove a node that has not left its cluster. That destroys files of which it has the only copy.
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub scope: Scope,
}

#[derive(ClapArgs, Debug)]
pub struct Invite {
    /// How long the invitation is valid, at most 7d [default: 1d].
    #[arg(long = "for", value_name = "TIME", value_parser = typed::duration)]
    pub lifetime: Option<Duration>,
    /// Size of the new machine's disks, to see what it would bring [default: that of the largest member].
    #[arg(long, value_parser = size, conflicts_with = "revoke")]
    pub size: Option<u64>,
    /// Revoke all open invitations instead.
    #[arg(long, conflicts_with = "lifetime")]
    pub revoke: bool,
}

fn size(text: &str) -> Result<u64, &'static str> {
    typed::size(typed::value(text)).ok_or("expected a size, such as 500GB or 1.5TiB")
}

/// What systemd needs from the settings of the package's node.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum UnitHook {
    /// Write the environment of the unit.
    Prepare,
    /// List the node's folders, each after its setting.
    Folders,
    /// Write the secrets of a finished lock-out to the settings file. Nodes without the package use this too.
    SaveSecrets,
}
