//! One file a verb.

mod alert;
mod append;
mod backup;
mod caller;
mod cid;
mod cluster;
#[cfg(target_os = "linux")]
mod dev;
mod disk;
mod doctor;
mod du;
mod events;
mod find;
mod folders;
mod get;
mod health;
mod history;
mod https;
mod invite;
mod keys;
mod locate;
mod login;
#[cfg(all(feature = "mount", target_os = "linux"))]
mod mount;
mod names;
mod oidc;
mod operate;
mod put;
mod quota;
mod redundancy;
mod relocate;
mod remove;
#[cfg(target_os = "linux")]
mod setup;
mod sharing;
mod status;
mod target;
mod tasks;
mod user;
mod verify;
mod watch;
mod web_links;

use std::io::Write as _;

use anyhow::{Context as _, Result};
use clap::CommandFactory as _;
use kepler_requests::Client;
use kepler_requests::login::{Login, LoginOptions, path};
use kepler_terminal::confirm::is_interactive;
use kepler_terminal::output::Output;
use serde_json::json;

use crate::args::{self, Args, Command};

/// Does what was asked.
///
/// # Errors
/// Whatever went wrong, ready to be shown.
pub async fn run(args: Args, output: &Output) -> Result<()> {
    let given = LoginOptions { url: args.url, token: args.token, ca_file: args.ca_file }.cleaned();
    let has_address = given.url.is_some()
        || matches!(
            args.command,
            Command::Login { address: Some(_), .. }
                | Command::Init(_)
                | Command::Join(_)
                | Command::Dev(_)
                | Command::Cluster(args::Cluster::LockOut(_))
        );
    match run_with(given, output, args.command).await {
        Err(error) if !has_address && !output.is_json() => Err(login::explain_missing(error)),
        done => done,
    }
}

/// Runs a command. One that needs no node works whatever address is given.
async fn run_with(given: LoginOptions, output: &Output, command: Command) -> Result<()> {
    let client = connect(given.clone(), prefers_own_node(&command));
    match command {
        #[cfg(target_os = "linux")]
        Command::Node { flags } => return dev::node(&flags),
        #[cfg(target_os = "linux")]
        Command::Init(flags) => return setup::init(output, flags, given).await,
        #[cfg(target_os = "linux")]
        Command::Join(flags) => return setup::join(output, flags, given).await,
        #[cfg(target_os = "linux")]
        Command::Run => return setup::run::run(output, given),
        #[cfg(target_os = "linux")]
        Command::Start(scope) => return setup::start(output, scope),
        #[cfg(target_os = "linux")]
        Command::Stop(scope) => return setup::stop(output, scope, given).await,
        #[cfg(target_os = "linux")]
        Command::Reset(flags) => return setup::reset::run(output, flags).await,
        #[cfg(target_os = "linux")]
        Command::Service { hook } => return setup::hooks::run(hook),
        #[cfg(target_os = "linux")]
        Command::Cluster(args::Cluster::LockOut(flags)) => {
            return setup::lock_out::run(output, flags, given).await;
        }
        Command::Doctor => return doctor::run(client.await?, output, given).await,
        #[cfg(target_os = "linux")]
        Command::Dev(options) => return dev::run(output, options).await,
        #[cfg(not(target_os = "linux"))]
        Command::Node { .. }
        | Command::Init(_)
        | Command::Join(_)
        | Command::Run
        | Command::Start(_)
        | Command::Stop(_)
        | Command::Reset(_)
        | Command::Service { .. }
        | Command::Cluster(args::Cluster::LockOut(_))
        | Command::Dev(_) => anyhow::bail!("nodes run only on Linux: use `kepler login` to reach one"),
        Command::Cid(flags) => return cid::run(output, flags).await,
        Command::Key(args::Key::Generate) => return key(output),
        Command::Completions { shell } => return completions(shell),
        Command::Manual { folder } => return manual(&folder),
        Command::Login { address, user } => return login::login(output, address, user, given).await,
        Command::Sync(sync) if sync.is_control() => return kepler_folder_sync::control(output, &sync).await,
        Command::Logout => return login::logout(output),
        Command::Version => return cluster::version(client.await.ok().as_ref(), output).await,
        _ => {}
    }
    let client = client.await?.warning_on(output.listener());
    let client = if is_for_one_node(&command) { login::typed_node(&client).await? } else { client };
    run_on(client, output, command).await
}

/// Whether a command acts on the node that receives it, so that no other member may take that node's place.
const fn is_for_one_node(command: &Command) -> bool {
    match command {
        Command::Cluster(args::Cluster::Leave { .. }) => true,
        Command::Disk(flags) => flags.machine.is_none(),
        Command::Scrub { steer } | Command::Repair { steer, .. } => !steer.all,
        Command::Verify { all } => !*all,
        _ => false,
    }
}

/// Whether a command shows or uses the view of the node that receives it. On a node's machine, that is the node there.
const fn prefers_own_node(command: &Command) -> bool {
    matches!(
        command,
        Command::Alert(_)
            | Command::Backup(_)
            | Command::Cluster(_)
            | Command::Doctor
            | Command::Events { .. }
            | Command::Health { .. }
            | Command::Https(_)
            | Command::Invite(_)
            | Command::Status
            | Command::Tasks
            | Command::Version
    )
}

/// Runs a command that needs a cluster.
async fn run_on(client: Client, output: &Output, command: Command) -> Result<()> {
    match command {
        Command::Put(put) => put::run(&client, output, put).await,
        Command::Get(get) => {
            let client = history::client_at(&client, output, &get.name, get.at.as_deref()).await?;
            get::run(&client, output, get).await
        }
        Command::Cat { names } => get::cat(&client, output, &names).await,
        Command::Ls { prefix, recursive, long, deleted: true, .. } => {
            history::trash::ls(&client, output, &prefix.unwrap_or_default(), recursive, long).await
        }
        Command::Ls { prefix, recursive, long, at, .. } => {
            let folder = prefix.unwrap_or_default();
            let client = history::client_at(&client, output, &folder, at.as_deref()).await?;
            names::ls(&client, output, &folder, recursive, long).await
        }
        Command::Log(log) => history::log::run(&client, output, log).await,
        Command::Restore(restore) => history::restore::run(&client, output, restore).await,
        Command::Snapshot(snapshot) => history::snapshot::run(&client, output, snapshot).await,
        Command::History(flags) => history::policy::run(&client, output, flags).await,
        Command::Du { prefix, depth, history } => {
            du::run(&client, output, prefix.as_deref().unwrap_or_default(), depth, history).await
        }
        Command::Find(find) => find::run(&client, output, find).await,
        #[cfg(all(feature = "mount", target_os = "linux"))]
        Command::Mount(mount) => mount::run(client, output, mount).await,
        #[cfg(not(all(feature = "mount", target_os = "linux")))]
        Command::Mount(_) => {
            anyhow::bail!("this kepler was built without the feature `mount`, which needs Linux")
        }
        Command::Watch { folder, cursor } => {
            watch::run(client, output, &folder.unwrap_or_default(), cursor).await
        }
        Command::Sync(sync) => {
            let (client, incomplete) = match sync.past_source()? {
                Some((folder, at)) => history::past_of(&client, output, folder, at).await?,
                None => (client, Vec::new()),
            };
            kepler_folder_sync::run(&client, output, sync, &incomplete).await
        }
        Command::Rm { names, recursive, version, force, dry_run, purge, .. } if purge.purge => {
            let flags = history::purge::Flags { purge, recursive, force, dry_run, version };
            history::purge::run(&client, output, &names, flags).await
        }
        Command::Rm { names, recursive, version, dry_run: true, .. } => {
            remove::dry_run(&client, output, &names, recursive, version.as_deref()).await
        }
        Command::Rm { names, recursive, version, durability, force, .. } => {
            let cursor = match recursive && !force && is_interactive(output.is_json()) {
                true => Some(remove::confirm(&client, output, &names).await?),
                false => None,
            };
            names::rm(&client, output, &names, recursive, version.as_deref(), durability, cursor).await
        }
        Command::Stat { name } => names::stat(&client, output, &name).await,
        Command::Mkdir { names, parents, quota } => {
            folders::make(&client, output, &names, parents, quota.map(|size| size.as_u64())).await
        }
        Command::Quota { folder, size, force } => {
            quota::run(&client, output, folder.as_deref(), size, force).await
        }
        Command::Append(append) => append::run(&client, output, append).await,
        Command::Cp { copy, recursive, version, cid, content_type } => {
            let of = relocate::Of { recursive, version, cid, content_type };
            relocate::copy(&client, output, copy, of).await
        }
        Command::Mv(copy) => relocate::rename(&client, output, copy).await,
        Command::Cluster(args::Cluster::Status) => cluster::status(&client, output).await,
        Command::Cluster(args::Cluster::Members) => cluster::members(&client, output).await,
        Command::Cluster(args::Cluster::Ring) => cluster::ring(&client, output).await,
        Command::Cluster(args::Cluster::Redundancy(flags)) => redundancy::run(&client, output, flags).await,
        Command::Cluster(args::Cluster::Leave { cancel: true, .. }) => operate::stay(&client, output).await,
        Command::Cluster(args::Cluster::Leave { no_wait, fewer_copies, .. }) => {
            operate::leave(&client, output, !no_wait, fewer_copies).await
        }
        Command::Cluster(args::Cluster::Forget { nodes, cancel: true, .. }) => {
            operate::cancel_forget(&client, output, nodes).await
        }
        Command::Cluster(args::Cluster::Forget { nodes, lost, .. }) => {
            operate::forget(&client, output, &nodes, lost).await
        }
        Command::Cluster(args::Cluster::Release { dry_run, force }) => {
            operate::release(&client, output, dry_run, force).await
        }
        Command::Cluster(args::Cluster::Discard { version }) => {
            operate::discard(&client, output, version).await
        }
        Command::Locate { name, if_down } => locate::run(&client, output, &name, if_down).await,
        Command::Health { watch: false, .. } => health::run(&client, output).await,
        Command::Health { watch: true, timeout } => health::watch(&client, output, timeout).await,
        Command::Tasks => tasks::run(&client, output).await,
        Command::Disk(command) => disk::run(&client, output, command).await,
        Command::Backup(command) => backup::run(&client, output, command).await,
        Command::Alert(command) => alert::run(&client, output, command).await,
        Command::Status => status::run(&client, output).await,
        Command::Verify { all } => verify::run(&client, output, all).await,
        Command::Scrub { steer } => operate::scrub(&client, output, steer).await,
        Command::Repair { steer, bandwidth } => operate::repair(&client, output, steer, bandwidth).await,
        Command::Events { types, about } => events::run(&client, output, &types, &about).await,
        Command::Key(args::Key::Create(create)) => keys::create(&client, output, create).await,
        Command::Key(args::Key::List) => keys::list(&client, output).await,
        Command::Key(args::Key::Revoke { ids }) => keys::revoke(&client, output, &ids).await,
        Command::Key(args::Key::Reset { yes, dry_run }) => {
            keys::reset::run(&client, output, yes, dry_run).await
        }
        Command::Access(flags) => sharing::run(&client, output, flags).await,
        Command::User(command) => user::run(&client, output, command).await,
        Command::Open => web_links::open(&client, output).await,
        Command::Https(command) => https::run(&client, output, command).await,
        Command::Oidc(command) => oidc::run(&client, output, command).await,
        Command::Invite(flags) => invite::run(&client, output, flags).await,
        Command::Share(share) => keys::share(&client, output, share).await,
        Command::Node { .. }
        | Command::Init(_)
        | Command::Join(_)
        | Command::Run
        | Command::Start(_)
        | Command::Stop(_)
        | Command::Reset(_)
        | Command::Service { .. }
        | Command::Cluster(args::Cluster::LockOut(_))
        | Command::Doctor
        | Command::Dev(_)
        | Command::Cid(_)
        | Command::Key(args::Key::Generate)
        | Command::Login { .. }
        | Command::Logout
        | Command::Completions { .. }
        | Command::Manual { .. }
        | Command::Version => unreachable!("`run_with` handles these"),
    }
}

/// A client of the cluster that is given, or else kept.
async fn connect(given: LoginOptions, prefers_own_node: bool) -> Result<Client> {
    // Where there can be none, none is missed.
    let kept = path().ok().map(|path| Login::load(&path)).transpose()?.flatten();
    let client = Client::locate(given, kept).await?;
    if prefers_own_node && client.login().is_for_own_node() { client.without_members() } else { Ok(client) }
}

fn key(output: &Output) -> Result<()> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|e| anyhow::anyhow!("draw a key: {e}"))?;
    output.print(&json!({ "cluster_key": hex::encode(key) }), |_| hex::encode(key))
}

fn manual(folder: &std::path::Path) -> Result<()> {
    clap_mangen::generate_to(args::command(), folder)
        .with_context(|| format!("write manual pages to {}", folder.display()))
}

fn completions(shell: clap_complete::Shell) -> Result<()> {
    // To memory first: the generator panics where its output is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "kepler", &mut script);
    std::io::stdout().write_all(&script).context("print the script")
}
