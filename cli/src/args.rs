//! Flags and help texts.

mod access;
mod backup;
mod backup_restore;
mod cluster;
mod disk;
mod files;
mod help;
mod history;
mod https;
mod mount;
mod oidc;
mod parsing;
mod prefix;
mod setup;
mod sharing;
mod user;

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::{Parser, Subcommand};
use kepler_folder_sync::flags::Sync;
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;
pub use kepler_setup::flags::Scope;
#[cfg(target_os = "linux")]
pub use kepler_setup::flags::Setup;
pub use kepler_terminal::flags::{Durability, Replace};

pub use self::access::{Create, Key, Share};
pub use self::backup::{AddBackup, Alert, Backup, EmailFlags};
pub use self::backup_restore::{BackupRepository, BackupSnapshots, RestoreBackup};
#[cfg(target_os = "linux")]
pub use self::cluster::LockOut;
pub use self::cluster::{Cluster, Dev, Recode, Steer};
pub use self::disk::{Disk, DiskFlags};
pub use self::files::{Append, Cid, Copy, Find, Get, Most, Put};
pub use self::history::{History, Log, Purge, Restore, Snapshot};
pub use self::https::{Authority, Https};
pub use self::mount::{Mount, from_fstab};
pub use self::oidc::Oidc;
pub use self::parsing::{command, parse};
pub use self::setup::{Init, Invite, Join, Reset, UnitHook};
pub use self::sharing::Sharing;
pub use self::user::{Permissions, User};

/// The command line client of KeplerFS, a leaderless file store for a few unreliable machines.
#[derive(Parser, Debug)]
#[command(name = "kepler", version = kepler_build_info::VERSION, arg_required_else_help = true, after_help = EXAMPLES)]
pub struct Args {
    /// Address of a node, or several separated by commas for failover [default: the address saved by `kepler
    /// login`, else http://127.0.0.1:3000].
    #[arg(long, env = "KEPLER_URL", global = true, display_order = GLOBAL_FLAGS)]
    pub url: Option<String>,

    /// Access key (ID.SECRET) or API token, if the node requires one.
    #[arg(long, env = "KEPLER_TOKEN", hide_env_values = true, global = true, display_order = GLOBAL_FLAGS + 1)]
    pub token: Option<String>,

    /// Trust the CA certificates in this PEM file instead of the system's.
    #[arg(long, value_name = "FILE", env = "KEPLER_CA_FILE", global = true, display_order = GLOBAL_FLAGS + 2)]
    pub ca_file: Option<PathBuf>,

    /// Print JSON for scripts: one document per line, including errors.
    #[arg(long, global = true, display_order = GLOBAL_FLAGS + 3)]
    pub json: bool,

    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The position of the global flags in help: after those of any command, and before `--help`, which clap puts at 999.
const GLOBAL_FLAGS: usize = 900;

const EXAMPLES: &str = "Examples:
  kepler put photo.jpg photos/             upload into a folder
  tar c . | kepler put - archive/all.tar   upload from a pipe
  kepler get photos/photo.jpg --at 14:30   download an earlier version

A member's names start with their home or a shared folder, as in anna/photos/.
`user`, and commands that set up or operate the cluster, need an admin.

Exit codes: 0 success, 1 failed, 2 usage, 3 not found, 4 precondition failed, 5 unavailable";

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Upload files.
    ///
    /// With one FILE, NAME is its name in the store. With several files, or if NAME ends in /, NAME is a
    /// folder. With -r, one folder becomes NAME and several become subfolders of NAME. Symbolic links are
    /// followed. A file that fails does not stop the others. The node aborts an upload from a pipe that is
    /// idle for 30 s, or that stays below 1 KiB/s after a minute of waiting. An empty pipe does not replace a
    /// stored file, and -r leaves out what .keplerignore files list.
    #[command(after_help = "Examples:
  kepler put a.txt                      a member's goes to their home folder
  kepler put a.txt docs/a.txt
  kepler put *.jpg photos
  kepler put -r ./site www              site/index.html becomes www/index.html
  kepler put -r ./site www/             site/index.html becomes www/site/index.html
  pg_dump db | kepler put - dumps/db.sql --durability all")]
    Put(Put),
    /// Download files, verifying checksums and resuming interrupted downloads.
    ///
    /// With -r, names that a local disk cannot hold are changed and reported: a segment over 255 bytes is
    /// shortened, and a folder `a` beside a file `a` becomes `a (folder)`. Symbolic links that you own in the
    /// target are followed, so folders can be on other disks; `kepler sync` follows none.
    #[command(after_help = "Examples:
  kepler get docs/a.txt                into ./a.txt
  kepler get docs/a.txt -              to standard output
  kepler get docs/a.txt ./-            into a file called -
  kepler get -r photos ./backup        a whole folder
  kepler get docs/a.txt --at yesterday
  kepler get bafybeigdyrzt5sfp7udm7hu76uh7y26nf3efuylqabf3oclgtqy55fbzdi copy.txt")]
    Get(Get),
    /// Compute the CID that an upload gives a local file.
    ///
    /// It needs no node. A file that a mount has appended to can have another CID for the same bytes.
    #[command(after_help = "Example:
  kepler cid a.txt")]
    Cid(Cid),
    /// Synchronize a local folder with one in the store.
    ///
    /// One of SOURCE and TARGET is kepler:FOLDER, the other a local folder. Only differences are transferred,
    /// with times, modes, symbolic links and empty folders. An upload leaves out what .keplerignore files list.
    /// A download does not replace a local edit.
    /// Failures are reported at the end and do not stop other files. An interrupted sync resumes on the next
    /// run. If two syncs write the same file at once, both versions are kept and the conflict is reported.
    ///
    /// With --two-way, changes and deletes on either side are applied to the other.
    #[command(after_help = "Examples:
  kepler sync ./site kepler:www                  ./site/index.html becomes www/index.html
  kepler sync kepler:photos ./photos --delete    also delete extra local files
  kepler sync kepler:photos ./old --at '2h ago'  the folder as it was
  kepler sync . kepler:home --exclude target/ --exclude '*.o' --dry-run
  kepler sync --two-way ~/Documents kepler:documents --watch
  kepler sync --status ~/Documents")]
    Sync(Sync),
    /// Mount the store, or one of its folders, as a local file system.
    ///
    /// A file is uploaded when a program closes it or calls fsync; for a large file, only the changed parts
    /// are sent. If the node fails, the mount switches to another. Requires /dev/fuse and, unless you are
    /// root, the package fuse3.
    #[command(after_help = "Examples:
  mkdir -p ~/kepler && kepler mount ~/kepler
  mkdir -p ~/photos && kepler mount ~/photos photos --read-only
  mkdir -p ~/old && kepler mount ~/old photos --at '3d ago'
  kepler mount --status ~/kepler       show changes not uploaded yet
  umount ~/kepler

In /etc/fstab:
  kepler:photos /mnt/photos fuse.kepler _netdev,nofail,allow_other,url=http://10.0.0.4:3000 0 0")]
    Mount(Mount),
    /// Print writes and deletes in a folder until interrupted.
    ///
    /// Prints text on a terminal, and JSON lines in a pipe or with --json. If the node fails, the watch
    /// switches to another. An event of type `watching` comes first, and again whenever changes may have been
    /// missed: list the folder then.
    #[command(after_help = "Examples:
  kepler watch photos
  kepler watch photos --cursor now
  kepler watch inbox | while read -r _; do kepler sync kepler:inbox ./inbox; done")]
    Watch {
        /// The folder [default: everything].
        #[arg(value_parser = prefix::path)]
        folder: Option<String>,
        /// Resume after the JSON line that had this `cursor`, or start at `now`. Changes during an outage of the node then
        /// arrive later, and quick writes of one name may appear as one.
        #[arg(long)]
        cursor: Option<String>,
    },
    /// Print files to standard output, verifying each chunk first.
    #[command(after_help = "Examples:
  kepler cat docs/notes.txt
  kepler cat archive/part-1 archive/part-2 | tar x")]
    Cat {
        /// The files.
        #[arg(required = true, value_parser = prefix::path)]
        names: Vec<String>,
    },
    /// List files and folders.
    ///
    /// With --json, each line is one page of the listing.
    #[command(after_help = "Examples:
  kepler ls                            files and folders at the top
  kepler ls -l photos                  those in photos, with sizes and times
  kepler ls -r --deleted photos        the trash
  kepler ls photos --at '2h ago'       the folder as it was
  kepler ls -r --json | jq -r '.files[].name'")]
    Ls {
        /// Only names in this folder.
        #[arg(value_parser = prefix::path)]
        prefix: Option<String>,
        /// List subfolders too.
        #[arg(short, long)]
        recursive: bool,
        /// Show sizes, times and types.
        #[arg(short, long)]
        long: bool,
        /// List deleted files that can be restored.
        #[arg(long, conflicts_with = "at")]
        deleted: bool,
        /// List the folder as it was at this local time ("2h ago", yesterday, 2026-03-01) or snapshot.
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
    /// Show the size and file count of a folder.
    ///
    /// Earlier versions and deleted files are not included; --history shows their size too.
    #[command(after_help = "Examples:
  kepler du                            everything
  kepler du photos --depth 1           each subfolder, then the total
  kepler du --depth 1 --history        with the history of each, also of deleted folders")]
    Du {
        /// Only what is in this folder.
        #[arg(value_parser = prefix::path)]
        prefix: Option<String>,
        /// Also show subfolders down to this depth.
        #[arg(short, long, default_value_t = 0)]
        depth: usize,
        /// Also show the size of each folder's history, and folders that hold nothing else.
        #[arg(long)]
        history: bool,
    },
    /// Find files by name, size and time.
    #[command(after_help = "Examples:
  kepler find --name '*.jpg' photos
  kepler find --larger 1GB --json | jq -r '[.size, .name] | @tsv'
  kepler find --newer 2d               written in the last two days")]
    Find(Find),
    /// Delete files.
    ///
    /// Deleted files can be restored for as long as the folder keeps history, unless they are purged.
    #[command(after_help = "Examples:
  kepler rm docs/a.txt
  kepler rm -r photos/2019
  kepler rm docs/a.txt --version node-b.8311d712c8213e9a.1     one side of a conflict
  kepler rm --purge docs/secret.txt                            as an admin: all versions, for good
  kepler rm --purge --deleted -r photos                        empty the trash")]
    Rm {
        /// The files, or with -r the folders.
        #[arg(required = true, value_parser = prefix::path)]
        names: Vec<String>,
        /// Delete folders and their contents.
        #[arg(short, long)]
        recursive: bool,
        /// Do not ask before deleting a folder or purging.
        #[arg(short, long)]
        force: bool,
        /// List what would be deleted, without deleting it.
        #[arg(short = 'n', long)]
        dry_run: bool,
        /// Delete only this version, such as a conflict.
        #[arg(long, conflicts_with = "recursive")]
        version: Option<String>,
        /// Durability level of the write.
        #[arg(long, value_enum, default_value_t)]
        durability: Durability,
        #[command(flatten)]
        purge: Purge,
    },
    /// List the versions of a file, newest first.
    ///
    /// With --json, each line is one version.
    #[command(after_help = "Examples:
  kepler log docs/a.txt
  kepler log docs/a.txt -n 1 --json | jq -r .version")]
    Log(Log),
    /// Bring back an earlier version, a deleted file, or a folder as it was.
    ///
    /// Without --version or --at, a file gets its last version before the delete or overwrite, and a folder
    /// gets its deleted files back. With -r and --at, the folder becomes what it was, so files created since
    /// are deleted. Times, modes, links and empty folders are restored, and no file data is transferred.
    /// With --by, only what one user or key has deleted, overwritten or renamed comes back, and the work of others stays.
    /// Whatever a restore replaces or deletes goes into history, and a file that is written meanwhile is left
    /// alone. Each file that does not get its exact state is named, and the exit code is then 1. If the node
    /// fails, the restore continues on another.
    #[command(after_help = "Examples:
  kepler restore docs/a.txt
  kepler restore docs/a.txt --version node-a.00f3a1b2c3d4e5f6.12
  kepler restore -r photos                             undelete
  kepler restore -r photos --at '2h ago' --dry-run
  kepler restore -r photos --at '2h ago' --by ben
  kepler restore -r photos --at before-cleanup --to old-photos")]
    #[command(visible_alias = "undelete")]
    Restore(Restore),
    /// Create, list and delete snapshots of a folder.
    ///
    /// A snapshot copies no data. Its name can be given to --at instead of a time.
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Show or set how long a folder keeps earlier versions.
    ///
    /// A policy applies to the folder and to all subfolders that have none of their own. Changing it needs admin
    /// permission.
    #[command(after_help = "Examples:
  kepler history photos
  kepler history photos --keep 30d         as an admin
  kepler history scratch --keep 0          as an admin: no history
  kepler history scratch --inherit         as an admin")]
    History(History),
    /// Show a file's metadata, versions and conflicts.
    #[command(after_help = "Example:
  kepler stat docs/a.txt")]
    Stat {
        /// The file.
        #[arg(value_parser = prefix::name)]
        name: Name,
    },
    /// Create folders that remain even when empty.
    #[command(after_help = "Example:
  kepler mkdir docs/inbox photos/2027
  kepler mkdir phone --quota 200GB     as an admin")]
    Mkdir {
        /// The folders.
        #[arg(required = true, value_parser = prefix::path)]
        names: Vec<String>,
        /// Do not fail if a folder already exists.
        #[arg(short, long)]
        parents: bool,
        /// Quota of each folder, such as 200GB.
        #[arg(long, value_name = "SIZE")]
        quota: Option<ByteSize>,
    },
    /// Show quotas and usage, or set a quota.
    ///
    /// A quota covers a folder and its subfolders. An upload that would exceed it is refused before its data
    /// is sent.
    #[command(after_help = "Examples:
  kepler quota                     list quotas and usage
  kepler quota photos 200GB        as an admin
  kepler quota photos none         as an admin")]
    Quota {
        /// The folder.
        #[arg(value_parser = prefix::path)]
        folder: Option<String>,
        /// The new quota, such as 200GB, or `none` to remove it.
        #[arg(value_name = "SIZE", requires = "folder")]
        size: Option<Most>,
        /// Set it even if that destroys history.
        #[arg(short, long, requires = "size")]
        force: bool,
    },
    /// Append to a file without uploading its existing content again.
    ///
    /// Concurrent appends are all kept.
    #[command(after_help = "Examples:
  kepler append today.log logs/all.log
  date | kepler append - docs/notes.txt")]
    Append(Append),
    /// Copy files within the store.
    #[command(after_help = "Examples:
  kepler cp docs/a.txt docs/b.txt
  kepler cp -r docs archive/               docs/a.txt becomes archive/docs/a.txt too
  kepler cp docs/a.txt docs/a.txt --version node-a.00f3a1b2c3d4e5f6.12
  kepler cp --cid bafybeigdyrzt5sfp7udm7hu76uh7y26nf3efuylqabf3oclgtqy55fbzdi docs/a.txt     as an admin")]
    Cp {
        /// What to copy.
        #[command(flatten)]
        copy: Copy,
        /// Copy a folder and its contents.
        #[arg(short, long, conflicts_with_all = ["version", "cid"])]
        recursive: bool,
        /// Copy this version instead of the current one.
        #[arg(long)]
        version: Option<String>,
        /// FROM is the CID of a replaced or deleted version whose chunks have not been garbage collected yet.
        #[arg(long, conflicts_with = "version")]
        cid: bool,
        /// With --cid: the MIME type of the copy.
        #[arg(long, value_name = "TYPE", requires = "cid")]
        content_type: Option<String>,
    },
    /// Move or rename a file or folder within the store.
    ///
    /// Moving onto an existing folder merges the two; files with the same name are replaced.
    #[command(after_help = "Examples:
  kepler mv docs/a.txt archive/a.txt --durability all
  kepler mv photos/2026 archive/           it becomes archive/2026")]
    Mv(Copy),
    /// Show or remove members, or set the redundancy (copies, erasure coding).
    #[command(subcommand)]
    Cluster(Cluster),
    /// Show which nodes own and hold a file's chunks.
    ///
    /// The owners of a chunk are the first nodes clockwise from its position on the ring. Each node on the
    /// way is shown with the reason it is chosen or skipped.
    #[command(after_help = "Examples:
  kepler locate docs/a.txt
  kepler locate docs/a.txt --if-down node-b     placement if node-b were down
  kepler locate docs/a.txt --json | jq -c '.[] | [.cid, .owners]'")]
    Locate {
        /// The file.
        #[arg(value_parser = prefix::name)]
        name: Name,
        /// Also show the placement if this member were down.
        #[arg(long, value_name = "NODE")]
        if_down: Option<NodeId>,
    },
    /// Show whether your files are safe, saving works, and how much room is left.
    #[command(after_help = "Example:
  kepler status")]
    Status,
    /// Show the cluster's health and the reasons for it.
    ///
    /// ok: all data is fully replicated. degraded: a node is down or behind, but one more failure loses
    /// nothing. at risk: one more failure may lose data. data unavailable: some data cannot be read, or some
    /// names cannot be written.
    ///
    /// Exit codes: 0 ok, 1 degraded or at risk, 5 data unavailable, or no node answers.
    #[command(after_help = "Examples:
  kepler health
  kepler health --json | jq -r .status
  kepler health --watch                    wait until the cluster is ok")]
    Health {
        /// Wait until the cluster is ok, showing missing replicas and the time left. With --json or in a
        /// pipe, print one JSON line per second.
        #[arg(long)]
        watch: bool,
        /// Give up after this time, such as 10m, with the exit code of the last state. Until then, also wait for a node
        /// that does not answer yet.
        #[arg(long, requires = "watch", value_name = "TIME", value_parser = kepler_protocol::typed::duration)]
        timeout: Option<std::time::Duration>,
    },
    /// Show each member's background tasks, with their last success and last error.
    ///
    /// ok: the last attempt succeeded, or there was none. retrying: it failed. failing: the task has failed at least three
    /// times in a row, over two minutes or more. overdue: an attempt is taking far too long.
    ///
    /// Exit codes: 0 no task is failing or overdue, 1 one is, 5 no node answers.
    #[command(after_help = "Examples:
  kepler tasks
  kepler tasks --json | jq '.nodes[].tasks[] | select(.last_error)'")]
    Tasks,
    /// Find the most likely cause of a problem, and show its fix.
    ///
    /// Starts with this machine's node, which need not be running: its settings, ports, data directory and log. Then checks
    /// connections between members, clocks, disks, limits, free space, certificates, API tokens, versions, zones and
    /// thumbnails. It
    /// changes nothing. With the package, run it as root.
    ///
    /// Exit codes: 0 nothing to fix, 1 a warning or a problem, 5 no node answers.
    #[command(after_help = "Examples:
  kepler doctor
  kepler doctor --json | jq -r '.checks[].findings[].fix'")]
    Doctor,
    /// Hash every copy again, and say what is wrong.
    ///
    /// Without --all, verifies the disk of one node. With --all, verifies every replica on every member, and
    /// checks that each chunk has all its replicas and each file all its chunks. Corrupt replicas are
    /// quarantined and fetched again.
    ///
    /// Exit codes: 0 no problems, 1 problems found, 5 a chunk has no intact replica or the verification did
    /// not finish.
    #[command(after_help = "Examples:
  kepler verify
  kepler verify --all
  kepler verify --all --json | jq -c 'select(.type == \"damaged\")'")]
    Verify {
        /// Apply to all members.
        #[arg(short, long)]
        all: bool,
    },
    /// Start, pause or resume the background checksum scan.
    #[command(after_help = "Examples:
  kepler scrub                  start now; `kepler health` shows the progress
  kepler scrub --all            on every member
  kepler scrub --pause --all
  kepler scrub --resume --all")]
    Scrub {
        #[command(flatten)]
        steer: Steer,
    },
    /// Start, pause or resume repair, or set its bandwidth limit.
    ///
    /// Repair is automatic; this command only starts a check early. A pause or limit lasts until it is
    /// changed or the node restarts. The limit never applies to client requests.
    #[command(after_help = "Examples:
  kepler repair                             start now
  kepler repair --all --bandwidth 200       200 MB/s of background traffic on each member
  kepler repair --pause --all               for example during maintenance
  kepler repair --resume --all")]
    Repair {
        #[command(flatten)]
        steer: Steer,
        /// Limit for background traffic in MB/s, 0.1 to 1000000 (initially REBALANCE_BANDWIDTH_MBPS).
        #[arg(short, long, value_name = "MBPS")]
        bandwidth: Option<f64>,
    },
    /// List a node's disks; drain, replace, adopt or give up one.
    Disk(DiskFlags),
    /// Back the cluster up to S3 or a disk, and restore it from there.
    #[command(subcommand)]
    Backup(Backup),
    /// Get a message when a problem starts or ends.
    #[command(subcommand)]
    Alert(Alert),
    /// Print a node's events until interrupted.
    ///
    /// Prints text on a terminal, and JSON lines in a pipe or with --json.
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
    /// Found a cluster on this machine and start its first node.
    ///
    /// Generates the secrets, writes them and the settings to kepler.env, starts the node and logs you in. With
    /// the package, run it as root; systemd then keeps the node running. Use a machine that all others can
    /// reach. On a machine that is already set up, it only applies the flags and restarts the node if needed.
    /// With --json, `changed` says whether it changed a setting or started the node.
    #[command(after_help = "Examples:
  sudo kepler init
  sudo kepler init --address home.example.org     the router forwards TCP 5000 and UDP 4000
  sudo kepler init --address home.example.org --https     and also TCP 443, to 3000
  sudo kepler init --data-dir /mnt/disk/kepler --set CAPACITY=500GB")]
    Init(Init),
    /// Print an invitation that lets one machine join.
    ///
    /// Needs admin permission, and works through any member. The machine that uses the invitation receives the
    /// cluster key and the API token, so send it privately.
    #[command(after_help = "Examples:
  kepler invite
  kepler invite --for 1h | ssh root@attic kepler join
  kepler invite --revoke")]
    Invite(Invite),
    /// Make this machine a member, with an invitation.
    ///
    /// Fetches the cluster's secrets, writes kepler.env, starts the node and logs you in. With the package, run
    /// it as root. This machine may be behind a NAT. If the command is interrupted, repeat it with the same
    /// invitation. A member that missed a rotation of the secrets gets the new ones, and keeps its data.
    #[command(after_help = "Examples:
  sudo kepler join kepler1qrib...
  sudo kepler join --name attic       asks for the invitation")]
    Join(Join),
    /// Run a node in the foreground, as a container does.
    ///
    /// Takes the first that applies: the settings saved in DATA_DIR, the variable INVITATION, or NEW_CLUSTER=yes.
    /// The last two need NODE_ID. With none of them, it only runs kepler-node. Other variables are settings of
    /// the node, and override the saved ones. A new INVITATION renews a member's secrets.
    #[command(after_help = "Example:
  DATA_DIR=/data BIND_ADDR=0.0.0.0 NODE_ID=nas NEW_CLUSTER=yes kepler run")]
    Run,
    /// Start this machine's node.
    #[command(after_help = "Examples:
  sudo kepler start       the node of the package
  kepler start --user     a node of your own")]
    Start(Scope),
    /// Stop this machine's node; it stays a member.
    ///
    /// Warns if files become unavailable without it, and stops it anyway.
    #[command(after_help = "Examples:
  sudo kepler stop       the node of the package
  kepler stop --user     a node of your own")]
    Stop(Scope),
    /// Remove this machine's node, with its data and secrets.
    ///
    /// The node must have left its cluster, by `kepler cluster leave`. Other files in its folders stay.
    #[command(after_help = "Example:
  kepler cluster leave && sudo kepler reset")]
    Reset(Reset),
    /// Run kepler-node, found beside this program or on PATH.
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
    /// Run a test cluster on this machine until Ctrl-C.
    ///
    /// If a node exits, it is reported and the others keep running. A second Ctrl-C exits without waiting for
    /// the nodes.
    #[command(after_help = "Examples:
  kepler dev
  kepler dev --nodes 5 --dir /tmp/five --http-port 6001")]
    Dev(Dev),
    /// Manage access keys, or generate a cluster key.
    #[command(subcommand)]
    Key(Key),
    /// Create a share link for a file or folder.
    ///
    /// The recipient needs no key. `kepler key list` shows the links, and `kepler key revoke` disables one.
    #[command(after_help = "Examples:
  kepler share photos/cat.jpg --for 7d
  kepler share photos/2026/
  kepler share photos/1.jpg photos/2.jpg   one link for both
  kepler share --link KLABCDEFGHIJKLMNOPQR --for 30d
  kepler share --upload inbox/             a link for uploads only")]
    Share(Share),
    /// Show or change which users have access to a folder.
    #[command(after_help = "Examples:
  kepler access anna/Trip/ --write ben --read cleo
  kepler access Family/ --owner anna     as an admin")]
    Access(Sharing),
    /// Add and remove people who sign in with a password.
    #[command(subcommand)]
    User(User),
    /// Let users sign in through an OpenID Connect provider.
    #[command(subcommand)]
    Oidc(Oidc),
    /// Print a one-time link that signs a browser in with your permissions.
    Open,
    /// Get and renew a trusted certificate for the cluster.
    #[command(subcommand)]
    Https(Https),
    /// Save a cluster's address and your key as defaults.
    ///
    /// The key is read from a prompt or from standard input. Address and key are saved in kepler/login.json
    /// under $XDG_CONFIG_HOME or ~/.config, readable only by you. Flags and environment variables override
    /// them.
    ///
    /// With an http address, the login also saves the cluster's certificate and its other machines. Commands are then
    /// encrypted, and go on when a machine is off.
    #[command(after_help = "Examples:
  kepler login nas                            asks for an access key
  kepler login home.example.org --user anna   asks for her password
  kepler login --ca-file home-ca.pem https://nas:3000,https://attic:3000 <my.key")]
    Login {
        /// Node addresses, separated by commas: nas, nas:3000 or a URL from the browser.
        #[arg(value_name = "URL")]
        address: Option<String>,
        /// Sign in with this user's password instead of a key. A second factor's code is read from the next line.
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
    },
    /// Remove the saved login.
    Logout,
    /// Print a completion script for a shell.
    #[command(after_help = "Example:
  mkdir -p ~/.local/share/bash-completion/completions
  kepler completions bash > ~/.local/share/bash-completion/completions/kepler")]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Read kepler.env for systemd; the package's unit and generator use this.
    #[command(hide = true)]
    Service {
        /// What to do.
        hook: UnitHook,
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
