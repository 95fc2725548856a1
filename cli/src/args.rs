//! Flags and help texts.

mod access;
mod cluster;
mod files;
mod mount;
mod prefix;
mod sync;
mod transfer;

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::{Parser, Subcommand};
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;

pub use self::access::{Create, Key, Share};
pub use self::cluster::{Cluster, Dev, Steer};
pub use self::files::{Append, Copy, Durability, Find, Get, Most, Put, Replace};
pub use self::mount::{Mount, from_fstab};
pub use self::prefix::in_store;
pub use self::sync::{RuleArg, Sync};

/// Store files on a few unreliable machines, without a leader.
#[derive(Parser, Debug)]
#[command(name = "kepler", version = kepler_version::VERSION, arg_required_else_help = true, after_help = EXAMPLES)]
pub struct Args {
    /// The node to talk to. Of several, with commas between them, the next one is asked when one is down
    /// [default: that of `kepler login`, else http://127.0.0.1:3000].
    #[arg(long, alias = "node", env = "KEPLER_URL", global = true)]
    pub url: Option<String>,

    /// The key (ID.SECRET) or API token that lets you in, if the node asks for one.
    #[arg(long, env = "KEPLER_TOKEN", hide_env_values = true, global = true)]
    pub token: Option<String>,

    /// For https: trust the authorities whose certificates (PEM) are in this file, not those of the system.
    #[arg(long, value_name = "FILE", env = "KEPLER_CA_FILE", global = true)]
    pub ca_file: Option<PathBuf>,

    /// Print JSON for scripts: one document a line, errors too.
    #[arg(long, global = true)]
    pub json: bool,

    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

const EXAMPLES: &str = "Examples:
  kepler dev --nodes 3                     start a cluster on this machine
  export KEPLER_URL=http://127.0.0.1:3001,http://127.0.0.1:3002
  kepler put photo.jpg photos/photo.jpg    store a file
  kepler get photos/photo.jpg              fetch it, verified chunk by chunk
  tar c . | kepler put - backup.tar        store what a pipe gives
  kepler ls -r photos                      list names
  kepler health                            how the cluster is, and why

Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 precondition failed, 5 unavailable";

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Store files.
    ///
    /// With one FILE, NAME is its name; with several, or with a / at its end, NAME is a folder. With -r a
    /// folder becomes NAME; several become folders in NAME. Links are followed. One file that cannot be stored keeps
    /// none of the others back. The node gives up on a pipe that is silent for 30 s, or slower than 1 KiB/s beyond a
    /// minute of waiting.
    #[command(after_help = "Examples:
  kepler put a.txt                      store it as a.txt
  kepler put a.txt docs/a.txt
  kepler put *.jpg photos
  kepler put -r ./site www              site/index.html becomes www/index.html
  kepler put -r ./site www/             site/index.html becomes www/site/index.html
  pg_dump db | kepler put - dumps/db.sql --durability all")]
    Put(Put),
    /// Fetch a file, verify every chunk against its CID, and resume where a broken fetch ended.
    ///
    /// With -r, what no disk holds by its name gets another one, and you are told: a segment of more than 255 bytes
    /// is shortened, and a folder `a` beside a file `a` becomes `a (folder)`. Your own symbolic links in the target are
    /// followed, so that folders can lie on other disks; `kepler sync` follows none.
    #[command(after_help = "Examples:
  kepler get docs/a.txt                into ./a.txt
  kepler get docs/a.txt -              to standard output
  kepler get docs/a.txt ./-            into a file called -
  kepler get -r photos ./backup        a whole folder")]
    Get(Get),
    /// Make a folder as another one is: send or fetch only what differs.
    ///
    /// One of SOURCE and TARGET is kepler:FOLDER, the other a folder here. What is in the one is in the other then, with times,
    /// modes, symbolic links and empty folders. Files of the same size and time count as equal. What cannot be
    /// synced is told at the end and stops nothing else. Broken off, the next sync goes on. Of two at once neither loses
    /// anything: what both wrote has conflicts then, which are told at the end too.
    #[command(after_help = "Examples:
  kepler sync ./site kepler:www                  ./site/index.html becomes www/index.html
  kepler sync kepler:photos ./photos --delete    here is nothing then that is not there
  kepler sync . kepler:home --exclude target/ --exclude '*.o' --dry-run")]
    Sync(Sync),
    /// Mount the store, or a folder of it, as a folder of this machine.
    ///
    /// Programs work in it as on a disk. What they write is in the store once they close the file or call fsync; what was
    /// changed in a large file is sent, and not the rest. If the node dies it goes on at another. It needs /dev/fuse
    /// and, unless you are root, the package fuse3.
    #[command(after_help = "Examples:
  kepler mount ~/kepler
  kepler mount ~/photos photos --read-only
  kepler mount --status ~/kepler       what is not in the store yet
  umount ~/kepler

In /etc/fstab:
  kepler:photos /mnt/photos fuse.kepler _netdev,nofail,allow_other,url=http://10.0.0.4:3000 0 0")]
    Mount(Mount),
    /// Show what anybody writes and deletes in a folder, until interrupted; if the node dies it goes on at another.
    ///
    /// On a terminal a sentence each; in a pipe, or with --json, a JSON document a line. One of the type `watching` comes
    /// first, and again wherever changes may have been missed: list the folder then.
    #[command(after_help = "Examples:
  kepler watch photos
  kepler watch inbox | while read -r _; do kepler sync kepler:inbox ./inbox; done")]
    Watch {
        /// The folder [default: everything].
        #[arg(value_parser = prefix::path)]
        folder: Option<String>,
    },
    /// Print files to standard output, each chunk only after it was verified.
    #[command(after_help = "Examples:
  kepler cat notes.txt
  kepler cat part-1 part-2 | tar x")]
    Cat {
        /// The files.
        #[arg(required = true, value_parser = prefix::name)]
        names: Vec<Name>,
    },
    /// List names, as the node knows them.
    ///
    /// With --json: one page of the listing a line.
    #[command(after_help = "Examples:
  kepler ls                            files and folders at the top
  kepler ls -l photos                  those in photos, with sizes and times
  kepler ls -r --json | jq -r '.files[].name'")]
    Ls {
        /// Only names in this folder.
        #[arg(value_parser = prefix::path)]
        prefix: Option<String>,
        /// Go into folders.
        #[arg(short, long)]
        recursive: bool,
        /// Sizes, times and types too.
        #[arg(short, long)]
        long: bool,
    },
    /// Say how much there is in a folder: bytes, files, and its name.
    #[command(after_help = "Examples:
  kepler du                            everything
  kepler du photos --depth 1           each folder in photos, then all of it")]
    Du {
        /// Only what is in this folder.
        #[arg(value_parser = prefix::path)]
        prefix: Option<String>,
        /// Show folders so many levels down too.
        #[arg(short, long, default_value_t = 0)]
        depth: usize,
    },
    /// Find names by pattern, size and time, as the node knows them.
    #[command(after_help = "Examples:
  kepler find --name '*.jpg' photos
  kepler find --larger 1GB --json | jq -r '[.size, .name] | @tsv'
  kepler find --newer 2d               written in the last two days")]
    Find(Find),
    /// Delete files.
    #[command(after_help = "Examples:
  kepler rm docs/a.txt
  kepler rm -r photos/2019
  kepler rm docs/a.txt --version node-b.8311d712c8213e9a.1     one side of a conflict")]
    Rm {
        /// The files, or with -r the folders.
        #[arg(required = true, value_parser = prefix::path)]
        names: Vec<String>,
        /// Delete everything in the folders.
        #[arg(short, long)]
        recursive: bool,
        /// Do not ask before deleting a folder.
        #[arg(short, long)]
        force: bool,
        /// List what would be deleted, without deleting it.
        #[arg(short = 'n', long)]
        dry_run: bool,
        /// Delete only this version, such as a conflict.
        #[arg(long, conflicts_with = "recursive")]
        version: Option<String>,
        /// What must be reached before the answer.
        #[arg(long, value_enum, default_value_t)]
        durability: Durability,
    },
    /// Show everything known of a file: its versions, conflicts among them.
    #[command(after_help = "Example:
  kepler stat docs/a.txt")]
    Stat {
        /// The file.
        #[arg(value_parser = prefix::name)]
        name: Name,
    },
    /// Make folders, which stay when nothing is in them. Others come and go with their files.
    #[command(after_help = "Example:
  kepler mkdir inbox photos/2026
  kepler mkdir phone --quota 200GB")]
    Mkdir {
        /// The folders.
        #[arg(required = true, value_parser = prefix::path)]
        names: Vec<String>,
        /// One that is there is no failure.
        #[arg(short, long)]
        parents: bool,
        /// How much the files in each may have together, such as 200GB.
        #[arg(long, value_name = "SIZE")]
        quota: Option<ByteSize>,
    },
    /// Show how much folders may hold, and do; or set it.
    ///
    /// The files in a folder count together, those in folders below it too. What would go beyond is refused before it is sent.
    #[command(after_help = "Examples:
  kepler quota                     all quotas, and how much of each is used
  kepler quota photos 200GB
  kepler quota photos none")]
    Quota {
        /// The folder.
        #[arg(value_parser = prefix::path)]
        folder: Option<String>,
        /// How much its files may have together, such as 200GB; `none` is as much as there is room for.
        #[arg(value_name = "SIZE", requires = "folder")]
        size: Option<Most>,
    },
    /// Add bytes to the end of a file; those that are there are not sent again.
    ///
    /// Of several who append at once nobody loses anything.
    #[command(after_help = "Examples:
  kepler append today.log logs/all.log
  date | kepler append - notes.txt")]
    Append(Append),
    /// Copy a file, or bring an earlier or deleted version back; no bytes move.
    #[command(after_help = "Examples:
  kepler cp docs/a.txt docs/b.txt
  kepler cp -r docs archive/               docs/a.txt becomes archive/docs/a.txt too
  kepler cp docs/a.txt docs/a.txt --version node-a.00f3a1b2c3d4e5f6.12
  kepler cp --cid bafybeigdyrzt5sfp7udm7hu76uh7y26nf3efuylqabf3oclgtqy55fbzdi docs/a.txt")]
    Cp {
        /// What to copy.
        #[command(flatten)]
        copy: Copy,
        /// Copy a folder with everything in it.
        #[arg(short, long, conflicts_with_all = ["version", "cid"])]
        recursive: bool,
        /// This surviving version instead of the head.
        #[arg(long)]
        version: Option<String>,
        /// FROM is a CID that a version had: of one that was replaced or deleted, while its chunks are still there.
        #[arg(long, conflicts_with = "version")]
        cid: bool,
        /// With --cid: the MIME type of the copy.
        #[arg(long, value_name = "TYPE", requires = "cid")]
        content_type: Option<String>,
    },
    /// Move a file or folder; no bytes move.
    ///
    /// A folder that is there already keeps its files, but for those that have the name of one that comes.
    #[command(after_help = "Examples:
  kepler mv docs/a.txt archive/a.txt --durability all
  kepler mv photos/2026 archive/           it becomes archive/2026")]
    Mv(Copy),
    /// Look at the cluster; leave it, forget a member.
    #[command(subcommand)]
    Cluster(Cluster),
    /// Explain where a file's chunks belong and why, and show who holds them.
    ///
    /// From a chunk's place on the ring the tokens are walked clockwise; the first nodes that are met take
    /// it. Each node on the way is shown, with why it takes the chunk or is passed over.
    #[command(after_help = "Examples:
  kepler locate docs/a.txt
  kepler locate docs/a.txt --if-down node-b     what would move if node-b were away
  kepler locate docs/a.txt --json | jq -c '.[] | [.cid, .owners]'")]
    Locate {
        /// The file.
        #[arg(value_parser = prefix::name)]
        name: Name,
        /// Show also where its chunks would belong if this member were down.
        #[arg(long, value_name = "NODE")]
        if_down: Option<NodeId>,
    },
    /// Say how the cluster is: one word first, then why.
    ///
    /// ok: everything is where it belongs. degraded: something is away or behind, nothing is lost by one
    /// more failure. at risk: one more failure may lose data. data unavailable: some data cannot be read, or
    /// some names cannot be written, now.
    ///
    /// Exit codes: 0 ok, 1 degraded or at risk, 5 data unavailable, or no node answers.
    #[command(after_help = "Examples:
  kepler health
  kepler health --json | jq -r .status
  kepler health --watch                    until it is ok, with a bar and the time left")]
    Health {
        /// Go on until it is ok: a bar shows the copies that are still to be made, and the time left. With --json, and
        /// off a terminal, a line of JSON each second.
        #[arg(long)]
        watch: bool,
    },
    /// Check the cluster's setup, and show a fix for each finding.
    ///
    /// Checks ports, connections between members, clocks, file systems, limits, free space, certificate expiry, API
    /// tokens, versions and zones. It changes nothing. Run it where each member's HTTP port can be reached.
    ///
    /// Exit codes: 0 nothing to fix, 1 a warning or a problem, 5 no node answers.
    #[command(after_help = "Examples:
  kepler doctor
  kepler doctor --json | jq -r '.checks[].findings[].fix'")]
    Doctor,
    /// Hash every copy again, and say what is wrong.
    ///
    /// Without --all: the disk of the node that is asked. With it: every copy on every member, put side by
    /// side, and every file: whether each chunk has all its copies, and each file all its chunks. What is
    /// rotten is set aside and fetched anew, as whenever it is met.
    ///
    /// Exit codes: 0 nothing is wrong, 1 something is, 5 a chunk has no intact copy or the verification
    /// did not come to its end.
    #[command(after_help = "Examples:
  kepler verify
  kepler verify --all
  kepler verify --all --json | jq -c 'select(.type == \"damaged\")'")]
    Verify {
        /// On all members.
        #[arg(short, long)]
        all: bool,
    },
    /// Re-hash the node's disk now instead of when its time comes, or pause that.
    #[command(after_help = "Examples:
  kepler scrub                  begin now; `kepler health` shows how far it is
  kepler scrub --all            on every member
  kepler scrub --pause --all
  kepler scrub --resume --all")]
    Scrub {
        #[command(flatten)]
        steer: Steer,
    },
    /// Look for missing copies now instead of when their time comes, or pause repair; set its cap.
    ///
    /// Repair goes on by itself: this only hurries it. A pause and a cap last until they are changed or the
    /// node is started again. What clients do is never held back by the cap.
    #[command(after_help = "Examples:
  kepler repair                             hurry
  kepler repair --all --bandwidth 200       200 MB/s of background traffic on each member
  kepler repair --pause --all               during a maintenance, say
  kepler repair --resume --all")]
    Repair {
        #[command(flatten)]
        steer: Steer,
        /// Cap on background traffic in MB/s, 0.1 to 1000000 (REBALANCE_BANDWIDTH_MBPS is the cap at start).
        #[arg(short, long, value_name = "MBPS")]
        bandwidth: Option<f64>,
    },
    /// Follow what happens on the node, until interrupted.
    ///
    /// On a terminal a sentence each; in a pipe, or with --json, a JSON document a line.
    #[command(after_help = "Examples:
  kepler events
  kepler events --type member --type health
  kepler events --about node-b
  kepler events --type written | jq -r .name")]
    Events {
        /// Only events of this type, such as member, written, repaired, health; may be repeated.
        #[arg(short, long = "type", value_name = "TYPE")]
        types: Vec<String>,
        /// Only events about this node, name or CID; may be repeated.
        #[arg(long, value_name = "WHAT")]
        about: Vec<String>,
    },
    /// Run a node: the `kepler-node` beside this program, else on PATH, with the same flags.
    #[command(
        disable_help_flag = true,
        after_help = "Example:
  kepler node --node-id node-b --http-port 3002 --gossip-port 4002 --transfer-port 5002 --seeds 127.0.0.1:4001"
    )]
    Node {
        /// Flags of kepler-node; see `kepler node --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Run a whole cluster on this machine until Ctrl-C.
    ///
    /// A node that dies is reported, and the others go on. A second Ctrl-C does not wait for the nodes.
    #[command(after_help = "Examples:
  kepler dev
  kepler dev --nodes 5 --dir /tmp/five --http-port 6001")]
    Dev(Dev),
    /// Let people, devices and programs in by keys; make the key that machines share.
    #[command(subcommand)]
    Key(Key),
    /// Print an address by which a friend reads a file or folder, without a key of their own.
    ///
    /// `kepler key list` shows what was shared, `kepler key revoke` ends it.
    #[command(after_help = "Examples:
  kepler share photos/cat.jpg --for 7d
  kepler share photos/2026/
  kepler share --upload inbox/             others can only drop files")]
    Share(Share),
    /// Keep a cluster's address and your key, for all that comes where no flag or variable says otherwise.
    ///
    /// The key is asked for, or read from standard input. Both go into a file that only you can read:
    /// kepler/login.json in $XDG_CONFIG_HOME or ~/.config.
    #[command(after_help = "Examples:
  kepler login https://nas.home:3000
  kepler login --ca-file home-ca.pem https://nas.home:3000,https://attic.home:3000 < my.key")]
    Login {
        /// Addresses of nodes, with commas between them.
        #[arg(value_name = "URL")]
        address: Option<String>,
    },
    /// Forget what `kepler login` keeps.
    Logout,
    /// Print a completion script for a shell.
    #[command(after_help = "Example:
  kepler completions bash > ~/.local/share/bash-completion/completions/kepler")]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command into a folder; `make package` uses this.
    #[command(hide = true)]
    Manual {
        /// An existing folder.
        folder: PathBuf,
    },
    /// Print the version of this program and of the node.
    Version,
}
