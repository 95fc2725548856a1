//! The flags that describe a new node.

use clap::Args;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::typed;

/// Which node of this machine is meant.
#[derive(Args, Clone, Copy, Debug)]
pub struct Scope {
    /// Run the node as this user, with its files in the home folder, even if the package is installed.
    #[arg(long)]
    pub user: bool,
}

/// The settings that `init` and `join` take.
#[derive(Args, Debug)]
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
    /// Whether it is a system service.
    #[command(flatten)]
    pub scope: Scope,
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as CAPACITY=500GB")?;
    Ok((name.trim().to_ascii_uppercase().replace('-', "_"), typed::value(value).to_owned()))
}
