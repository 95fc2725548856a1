//! `kepler cluster` and other operator commands: flags and help texts.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use kepler_protocol::api;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::version::Dot;

#[derive(ClapArgs, Debug)]
pub struct LockOut {
    /// The stolen machines.
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<NodeId>,
    /// Leave out a machine that is off. It needs a new invitation afterwards.
    #[arg(long, value_name = "NODE")]
    pub without: Vec<NodeId>,
    /// Give up what only the stolen machines hold. The survivor of two needs this.
    #[arg(long)]
    pub lost: bool,
    /// Accept a name that the cluster no longer knows.
    #[arg(long)]
    pub forgotten: bool,
    /// Do not ask. A script needs this.
    #[arg(long, short)]
    pub yes: bool,
    /// Only show which machines would stay.
    #[arg(short = 'n', long)]
    pub dry_run: bool,
}

#[derive(Subcommand, Debug)]
pub enum Cluster {
    /// Show each member's state and whether this node is ready.
    Status,
    /// List members with their addresses and load.
    Members,
    /// Show each member's share of the ring.
    Ring,
    /// Show or change how files are stored: as 1, 2 or 3 copies, or erasure coded.
    ///
    /// Without a setting, it shows the usable space and what may fail, and suggests a better setting if there is one.
    ///
    /// A scheme k+m stores each large chunk as k data and m parity shards on k+m members, and survives m lost
    /// disks. 2+1 and 4+2 take 1.5 times a file's size, 8+3 takes 1.375 times. The command first prints the
    /// space before and after, the disks that may be lost and the data that will move, and asks if it runs in
    /// a terminal. The members then convert in the background, while all files stay readable and writable.
    #[command(after_help = "Examples:
  kepler cluster redundancy
  kepler cluster redundancy 2
  kepler cluster redundancy 4+2 --dry-run
  kepler cluster redundancy 4+2 --wait
  kepler cluster redundancy copies")]
    Redundancy(Recode),
    /// Decommission a node: move its data to other members and remove it.
    ///
    /// The node given by --url or KEPLER_URL leaves. It keeps serving until all its chunks are fully
    /// replicated on other members, then exits. If too few members would remain for all replicas, the command
    /// is refused unless you pass --fewer-copies. Interrupting the command does not stop the node from
    /// leaving; --cancel does. If all members are told to leave, one stays.
    #[command(after_help = "Examples:
  kepler --url http://10.0.0.4:3000 cluster leave
  kepler --url http://10.0.0.4:3000 cluster leave --cancel
  kepler cluster leave --no-wait && kepler events --type leaving")]
    Leave {
        /// Do not wait until it has left.
        #[arg(long)]
        no_wait: bool,
        /// Leave even if the remaining members hold fewer replicas.
        #[arg(long)]
        fewer_copies: bool,
        /// Cancel a leave in progress.
        #[arg(long, conflicts_with_all = ["no_wait", "fewer_copies"])]
        cancel: bool,
    },
    /// Remove a member that will not return.
    ///
    /// Send this to any other member. A live member cannot be forgotten: use `kepler cluster leave`. If a
    /// majority of the members is permanently lost (`kepler health` reports it), list all of them with
    /// --lost, and the remaining members become the cluster. Data that only the lost members held is gone,
    /// and one that returns joins as a new node.
    ///
    /// A member that may have the only copy of files also needs --lost.
    ///
    /// If the removal has to wait, the command says why and exits with 5. The node keeps the request until it
    /// is done or cancelled, or the member returns.
    #[command(after_help = "Examples:
  kepler cluster forget node-c
  kepler cluster forget --lost node-b node-c")]
    Forget {
        /// The members.
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<NodeId>,
        /// Their disks are permanently lost: make the remaining members the cluster.
        #[arg(long)]
        lost: bool,
        /// Cancel a removal that waits. Send this to the node that accepted it.
        #[arg(long, conflicts_with = "lost")]
        cancel: bool,
    },
    /// Lock a stolen machine out.
    ///
    /// Gives all remaining machines a new cluster key and API token, removes the stolen one, and resets all keys
    /// as `kepler key reset` does. Run it on a machine that stays, and repeat it if it is interrupted. For a node
    /// that is set up by variables, set its DATA_DIR, HTTP_PORT and API_TOKEN.
    #[command(after_help = "Examples:
  kepler cluster lock-out attic
  kepler cluster lock-out attic --without cabin")]
    LockOut(LockOut),
    /// Free the space of chunks that no file names.
    ///
    /// After `forget --lost`, or when a database is older than its chunks, such chunks may be all that is left
    /// of lost files. They are kept until you release them, and `kepler health` shows their size. Garbage
    /// collection then deletes them for good. The command asks if it runs in a terminal, and is refused until
    /// all members and their disks are up and have counted their chunks.
    #[command(after_help = "Examples:
  kepler cluster release --dry-run
  kepler cluster release")]
    Release {
        /// Only print how much would be released.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask.
        #[arg(short, long, visible_alias = "yes")]
        force: bool,
    },
    /// Delete an internal record that cannot be decoded.
    ///
    /// `kepler health` names such a record with its version. What it stood for (locks, a quota, a key, an
    /// upload or a folder operation) is gone afterwards. Intact records cannot be deleted this way.
    #[command(after_help = "Examples:
  kepler cluster discard node-a.506cb8aa22a83b80.10")]
    Discard {
        /// The record's version.
        version: Dot,
    },
}

#[derive(ClapArgs, Debug)]
#[command(group(clap::ArgGroup::new("change").args(["scheme", "fit"]).multiple(true)))]
pub struct Recode {
    /// 1, 2 or 3 for so many copies; 2+1, 4+2 or 8+3; or `copies` to end erasure coding.
    pub scheme: Vec<String>,
    /// Spread the data by the size of the disks. A cluster that this release founded does so already.
    #[arg(long)]
    pub fit: bool,
    /// Only print what the change would do.
    #[arg(long, requires = "change", conflicts_with = "wait")]
    pub dry_run: bool,
    /// Wait until the conversion is complete.
    #[arg(long)]
    pub wait: bool,
    /// Do not ask.
    #[arg(short, long, visible_alias = "yes", requires = "change")]
    pub force: bool,
}

#[derive(ClapArgs, Debug)]
pub struct Dev {
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=26))]
    pub nodes: u16,
    /// Folder for their data and logs.
    #[arg(long, default_value = "kepler-data/dev")]
    pub dir: PathBuf,
    /// HTTP port of the first node; the gossip port is 1,000 higher and the transfer port 2,000.
    #[arg(long, default_value_t = 3001)]
    pub http_port: u16,
}

/// Flags that start, pause or resume background work.
#[derive(ClapArgs, Clone, Copy, Debug)]
pub struct Steer {
    /// Pause until resumed.
    #[arg(long, conflicts_with = "resume")]
    pub pause: bool,
    /// Resume after a pause.
    #[arg(long)]
    pub resume: bool,
    /// Apply to all members.
    #[arg(short, long)]
    pub all: bool,
}

impl Steer {
    pub const fn action(self) -> api::Action {
        match self {
            Self { pause: true, .. } => api::Action::Pause,
            Self { resume: true, .. } => api::Action::Resume,
            _ => api::Action::Start,
        }
    }
}
