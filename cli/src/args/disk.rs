//! `kepler disk`: flags and help texts.

use clap::{Args, Subcommand};
use kepler_protocol::node_id::NodeId;

#[derive(Args, Debug)]
pub struct DiskFlags {
    /// The machine that has the disks; by default the one that receives the command.
    #[arg(long, value_name = "NAME", global = true, display_order = super::GLOBAL_FLAGS - 1)]
    pub machine: Option<NodeId>,
    #[command(subcommand)]
    pub command: Disk,
}

#[derive(Subcommand, Debug)]
pub enum Disk {
    /// Show the data directory and the folders of CHUNK_DIRS, with their state and usage.
    #[command(visible_alias = "ls")]
    List,
    /// Move a disk's chunks to the node's other disks.
    ///
    /// The node keeps serving, and goes on after a restart. The command is refused if the chunks do not fit.
    /// Interrupting it does not stop the drain; --cancel does. Afterwards take the folder out of CHUNK_DIRS.
    #[command(after_help = "Examples:
  kepler disk drain --machine attic /mnt/disk2
  kepler disk drain --cancel /mnt/disk2")]
    Drain {
        /// The disk's folder on the node, or its id.
        disk: String,
        /// Do not wait until it is empty.
        #[arg(long)]
        no_wait: bool,
        /// Use a draining or drained disk again.
        #[arg(long, conflicts_with = "no_wait")]
        cancel: bool,
    },
    /// Use the empty disk that is now mounted at a folder of CHUNK_DIRS.
    ///
    /// The disk that was there before is given up. The folder must be writable by the node's user.
    #[command(after_help = "Example:
  kepler disk replace /mnt/disk2")]
    Replace {
        /// The folder on the node.
        disk: String,
        /// Accept a folder that looks like an empty mount point.
        #[arg(long)]
        force: bool,
    },
    /// Take over a chunk disk or the data directory of a lost member, with its chunks.
    ///
    /// Mount it at a folder of CHUNK_DIRS, writable by the node's user. Nothing on it is deleted: the old database, and
    /// chunks that the node does not need, move to the folder adopted/ on that disk. `kepler health` says when you can
    /// delete that folder. The lost member can no longer start from an adopted data directory.
    #[command(after_help = "Example:
  kepler disk adopt /mnt/disk2")]
    Adopt {
        /// The folder on the node.
        disk: String,
    },
    /// Give up a disk that is missing or has failed, so that health stops reporting it.
    #[command(after_help = "Example:
  kepler disk forget /mnt/disk2")]
    Forget {
        /// The disk's folder on the node, or its id.
        disk: String,
    },
}
