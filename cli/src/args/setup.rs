//! `kepler init`, `invite`, `join`, `start`, `stop` and `reset`: flags and help texts.

use std::time::Duration;

use clap::Args as ClapArgs;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::typed;

/// Which node of this machine is meant.
#[derive(ClapArgs, Clone, Copy, Debug)]
pub struct Scope {
    /// Run the node as this user, with its files in the home folder, even if the package is installed.
    #[arg(long)]
    pub user: bool,
}

/// The settings that `init` and `join` take.
#[derive(ClapArgs, Debug)]
pub struct Setup {
    /// Name of this node in the cluster [default: the host name].
    #[arg(long)]
    pub name: Option<NodeId>,
    /// Public host name or IP address of this machine, if a router forwards ports to it [default: the
    /// machine's own address].
    #[arg(long, value_name = "HOST")]
    pub address: Option<String>,
    /// New or empty folder for the data [default: /var/lib/kepler, or ~/.local/share/kepler without the
    /// package].
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: Option<String>,
    /// Any other setting of kepler-node, such as CAPACITY=500GB or HTTP_PORT=8080; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub set: Vec<(String, String)>,
    #[command(flatten)]
    pub scope: Scope,
}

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
    /// Revoke all open invitations instead.
    #[arg(long, conflicts_with = "lifetime")]
    pub revoke: bool,
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as CAPACITY=500GB")?;
    Ok((name.trim().to_ascii_uppercase().replace('-', "_"), typed::value(value).to_owned()))
}
