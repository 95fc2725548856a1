//! What `init` and `join` have in common: start the node, wait until it is ready, log in, and say what there is now.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_local::platform::host_name;
use kepler_local::platform::users::User;
use kepler_protocol::api::endpoint::{
    CreateSetupCode, GetAddress, GetCluster, GetHttps, GetLogin, GetStatus, IssueLoginCertificate,
};
use kepler_protocol::api::{Cluster, MemberInfo, Status, setup_link};
use kepler_protocol::identity::ClusterId;
use kepler_protocol::invitation::{host_and_port, is_private};
use kepler_protocol::typed;
use kepler_requests::login::{self, Login, LoginOptions, PinnedCluster};
use kepler_requests::{Cause, Client, ErrorExt as _, Failure};
use kepler_setup::draft::{Draft, own_address};
use kepler_setup::service::gateway;
use kepler_setup::settings::Settings;
use kepler_terminal::output::{Output, is_terminal};
use serde::Serialize;

/// How long the node may go without progress towards being ready.
const STALL: Duration = Duration::from_secs(60);

const POLL_EVERY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Founded,
    Joined,
    /// The machine was in this cluster before.
    Unchanged,
}

/// The result, as `--json` prints it.
#[derive(Serialize)]
struct Report {
    membership: Outcome,
    /// Whether this run has changed a setting, or started the node.
    changed: bool,
    cluster_id: ClusterId,
    node: String,
    members: usize,
    url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    setup_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    local_url: Option<String>,
    settings: String,
    data_dir: String,
    log: String,
    starts_at_boot: bool,
}

/// Saves the draft and brings its node into service. Returns a client of that node.
///
/// `https_name` is the name for which the caller turns https on afterwards.
pub async fn finish(
    output: &Output,
    mut draft: Draft,
    outcome: Outcome,
    https_name: Option<&str>,
    given: LoginOptions,
) -> Result<Client> {
    let login = local_login(&draft.settings, given)?;
    super::warn_of_mistakes(&draft.service, &draft.settings);
    let mut changed = draft.apply()?;
    // The settings have the secrets now. A claim that stays behind is harmless.
    let _ = std::fs::remove_file(draft.service.claim_file());
    // Before the wait, so that `kepler health` works if the node does not become ready.
    save_login(output, &login)?;
    let client = Client::new(&login)?;
    let (cluster, me) = wait_until_ready(output, &client, &draft).await?;
    let roster = cluster.roster.context("the node reports no roster")?;
    let cluster_id = roster.cluster_id.context("the node reports no cluster id")?;
    if draft.settings.get("CLUSTER_ID").is_none() {
        // Only now that the data directory holds the cluster: a node with this setting never founds one.
        draft.settings.set("CLUSTER_ID", &cluster_id.to_string())?;
        draft.settings.save(&draft.service.settings_file())?;
        changed = true;
    }
    if let Some(name) = https_name {
        let present = client.call(GetHttps).send().await?.name;
        changed |= !present.is_some_and(|present| present.eq_ignore_ascii_case(name));
    }
    if login.url.starts_with("http:")
        && let Err(error) = pin_login(&client).await
    {
        output.note(&format!(
            "could not add the other machines to this login; repeat `kepler init` later: {error:#}"
        ));
    }
    let web = WebAddress::of(&draft.settings, &login.url);
    // The link gives every permission. It must not end up in the log of a script that maintains an existing cluster, or
    // cross the internet unencrypted.
    let shows_link = (outcome == Outcome::Founded || is_terminal()) && web.exposure != Exposure::Internet;
    let setup_url = if shows_link { first_run_link(output, &client, &web.url).await } else { None };
    let report = Report {
        membership: outcome,
        changed,
        cluster_id,
        node: me.id.to_string(),
        members: roster.members.len(),
        url: login.url,
        setup_url,
        local_url: local_url(output, &client).await,
        settings: draft.service.settings_file().display().to_string(),
        data_dir: draft.data_dir().display().to_string(),
        log: draft.service.log(),
        starts_at_boot: draft.service.starts_at_boot(),
    };
    output.print(&report, |report| describe(report, &web, &draft, &me))?;
    Ok(client)
}

/// How `kepler` on this machine reaches the node.
///
/// # Errors
/// A setting is invalid, or the token file cannot be read.
pub fn local_login(settings: &Settings, given: LoginOptions) -> Result<Login> {
    let in_file = |path| {
        std::fs::read(&path).map(|bytes| typed::decode(&bytes)).with_context(|| format!("read {path}"))
    };
    let tokens = settings.get("API_TOKEN").or(settings.get("API_TOKEN_FILE").map(in_file).transpose()?);
    let token = tokens.as_deref().and_then(login::clean_token);
    let gateway = gateway(settings)?;
    if settings.get("TLS_CERT_FILE").is_none() {
        return Ok(Login { url: format!("http://{gateway}"), token, ..Login::default() });
    }
    // A certificate is for a name, not for the loopback address.
    let saved = login::path().and_then(|path| Login::load(&path)).ok().flatten();
    let saved = saved.filter(|saved| saved.token == token && saved.url.starts_with("https:"));
    let host = settings.get("ADVERTISE_ADDR").unwrap_or_else(host_name);
    let default =
        Login { url: format!("https://{}", host_and_port(&host, gateway.port())), ..Login::default() };
    let base = saved.unwrap_or(default);
    let ca_file = given.ca_file.map(std::path::absolute).transpose()?.or(base.ca_file);
    Ok(Login { url: given.url.unwrap_or(base.url), token, ca_file, cluster: None })
}

/// Sets a saved login with another key aside, because it may hold the only copy of that key.
pub(super) fn set_other_login_aside(output: &Output, login: &Login) -> Result<()> {
    let path = login::path()?;
    let is_other = |saved: Login| saved.token.is_some() && saved.token != login.token;
    if Login::load(&path).map_or(true, |saved| saved.is_some_and(is_other)) {
        let aside =
            (1..).map(|number| path.with_extension(format!("json.{number}"))).find(|path| !path.exists());
        let aside = aside.context("no free name for the previous login")?;
        std::fs::rename(&path, &aside).with_context(|| format!("rename {}", path.display()))?;
        output.note(&format!("the previous login is now in {}", aside.display()));
    }
    Ok(())
}

/// Logs this user in.
pub(super) fn save_login(output: &Output, login: &Login) -> Result<()> {
    set_other_login_aside(output, login)?;
    let path = login::path()?;
    // The pin stays, in case the node does not get far enough to give it again.
    match Login::load(&path)?.and_then(|saved| saved.cluster) {
        Some(earlier) if login.url.starts_with("http:") => {
            let mut cluster = PinnedCluster::new(earlier.certificate);
            cluster.id = earlier.id;
            cluster.addresses = earlier.addresses;
            cluster.local_name = earlier.local_name;
            with_pin(login, cluster).save(&path)
        }
        _ => login.save(&path),
    }
}

/// Lets the saved login fail over to the other members. On a new cluster this creates the certificate, which needs a
/// majority.
pub(super) async fn pin_login(client: &Client) -> Result<()> {
    let mut cluster = PinnedCluster::new(client.call(IssueLoginCertificate).send().await?);
    cluster.learn(&client.call(GetLogin::default()).send().await?);
    with_pin(client.login(), cluster).save(&login::path()?)
}

fn with_pin(login: &Login, mut cluster: PinnedCluster) -> Login {
    cluster.own_url = Some(login.url.clone());
    Login { cluster: Some(cluster), ..login.clone() }
}

/// Also logs in the user who typed `sudo`. That runs under their id, so root writes nothing into their home.
fn log_in_behind_sudo(output: &Output, login: &Login) {
    let Some(user) = User::behind_sudo() else { return };
    let saved = Login::load(&user.home.join(".config/kepler/login.json"));
    let is_free = saved.is_ok_and(|saved| saved.is_none_or(|saved| saved.token == login.token));
    let log_in = |program: &Path| {
        let mut command = user.command(program);
        command.args(["login", &login.url]).env("KEPLER_TOKEN", login.token.as_deref().unwrap_or_default());
        command.envs(login.ca_file.iter().map(|path| ("KEPLER_CA_FILE", path)));
        command.output().is_ok_and(|output| output.status.success())
    };
    if !(is_free && std::env::current_exe().is_ok_and(|program| log_in(&program))) {
        output.note(&format!(
            "root is logged in, but the login of {} was not changed: as that user, run `kepler login {}` and enter API_TOKEN",
            user.name, login.url
        ));
    }
}

/// Waits until the node is a full member; returns the cluster and the node's own entry.
async fn wait_until_ready(output: &Output, client: &Client, draft: &Draft) -> Result<(Cluster, MemberInfo)> {
    let mut last = None;
    let mut since = Instant::now();
    let mut is_announced = false;
    loop {
        let asked = futures::try_join!(client.call(GetStatus).send(), client.call(GetCluster).send());
        let (waiting_for, names) = match asked {
            Ok((status, cluster)) => {
                let me = cluster
                    .members
                    .iter()
                    .find(|member| member.id == status.id && member.status != Status::Joining);
                if let Some(me) = me.filter(|_| status.ready).cloned() {
                    log_in_behind_sudo(output, client.login());
                    return Ok((cluster, me));
                }
                (status.waiting_for.unwrap_or_else(|| "it is still joining".to_owned()), status.files)
            }
            Err(error) if Cause::of(&error) == Cause::Unavailable => {
                ensure!(draft.service.is_running(), draft.service.failure());
                (format!("{error:#}"), 0)
            }
            Err(error) => return Err(error.context("the node is running, but kepler cannot use it")),
        };
        if last.replace(names).is_some_and(|before| before != names) {
            since = Instant::now();
        }
        if since.elapsed() > STALL {
            bail!(Failure::Unavailable(format!(
                "the node is running but not ready: {waiting_for}\nIt keeps trying in the background. Check that this machine can \
                 reach the UDP port of {}, and that most members are up.\nIf the cluster key was rotated while this machine \
                 was off, run `kepler join` with a new invitation.\nThe log is {}",
                draft.settings.get("SEEDS").unwrap_or_else(|| "the other members".to_owned()),
                draft.service.log()
            )));
        }
        if !is_announced && since.elapsed() > STALL / 12 {
            is_announced = true;
            output.note(&format!("the node has started and is not ready yet: {waiting_for}"));
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// The one-time link to the first run, unless the cluster has a user.
async fn first_run_link(output: &Output, client: &Client, origin: &str) -> Option<String> {
    match client.call(CreateSetupCode).send().await {
        Ok(setup) => Some(setup_link(origin, &setup.code)),
        // The cluster has a user.
        Err(error) if error.status() == Some(409) => None,
        Err(error) => {
            output.note(&format!("could not create the link to the setup page: {error:#}"));
            None
        }
    }
}

/// The address that leads to any running machine of this home.
async fn local_url(output: &Output, client: &Client) -> Option<String> {
    match client.call(GetAddress).send().await {
        Ok(address) => address.local_url,
        Err(error) => {
            output.note(&format!("could not ask for the cluster's local name: {error:#}"));
            None
        }
    }
}

fn describe(report: &Report, web: &WebAddress, draft: &Draft, me: &MemberInfo) -> String {
    let Draft { settings, service, .. } = draft;
    let Report { cluster_id, node, members, settings: file, data_dir, log, .. } = report;
    let link = match &report.setup_url {
        Some(url) => format!(
            "KeplerFS is running. Finish the setup in your browser:\n\n  {url}\n\n\
             The link works once, within a day. `kepler open` prints a new one.\n"
        ),
        None => {
            format!("KeplerFS is running at {}\n`kepler open` prints a link that signs you in.\n", web.url)
        }
    };
    let membership = match report.membership {
        Outcome::Founded => format!("Founded cluster {cluster_id}. This machine is {node}."),
        Outcome::Joined => format!("Joined cluster {cluster_id} as {node}."),
        Outcome::Unchanged => format!("This machine is {node} in cluster {cluster_id}."),
    };
    let mut lines = vec![
        link,
        membership,
        format!("  settings  {file}"),
        format!("  data      {data_dir}"),
        format!("  log       {log}"),
        format!("  web UI    {}", web.url),
    ];
    if let Some(url) = &report.local_url {
        lines.push(format!("  bookmark  {url} leads to any running machine at home"));
    }
    if settings.get("SEEDS").is_none() || settings.get("ADVERTISE_ADDR").is_some() {
        let host = me.host.as_ref().unwrap_or(&me.addr);
        let tcp = me.transfer_port;
        let udp = me.gossip_port;
        lines.push(format!("  machines  connect to {host}, on TCP port {tcp} and UDP port {udp}"));
    }
    if report.local_url.is_some() {
        lines.push("  firewall  the bookmark needs UDP port 5353 open on every machine".to_owned());
    }
    lines.push(String::new());
    lines.extend(web.advice(&service.command_line("init")));
    if !report.starts_at_boot {
        let start = service.command_line("start");
        lines.push(format!("After a reboot, run `{start}`: the node does not start by itself."));
    }
    if *members == 2 {
        lines.push("With two machines, saving needs both. `kepler invite` adds a third.".to_owned());
    }
    lines.push("You are logged in on this machine: try `kepler status`.".to_owned());
    lines.join("\n")
}

/// Where the web UI can be opened.
struct WebAddress {
    url: String,
    port: u16,
    exposure: Exposure,
}

/// How far plain HTTP reaches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Exposure {
    HttpsOnly,
    Machine,
    LocalNetwork,
    Internet,
}

impl WebAddress {
    /// Prefers an address that other computers can use to `local_url`.
    fn of(settings: &Settings, local_url: &str) -> Self {
        let bound = settings.gateway_address();
        let port = gateway(settings).map(|address| address.port()).unwrap_or_default();
        let local = |exposure| Self { url: local_url.to_owned(), port, exposure };
        if settings.get("TLS_CERT_FILE").is_some() {
            return local(Exposure::HttpsOnly);
        }
        if bound.is_loopback() {
            return local(Exposure::Machine);
        }
        let address = if bound.is_unspecified() { own_address() } else { Some(bound) };
        let Some(ip) = address else { return local(Exposure::LocalNetwork) };
        let exposure = if is_private(ip) { Exposure::LocalNetwork } else { Exposure::Internet };
        Self { url: format!("http://{}", host_and_port(&ip.to_string(), port)), port, exposure }
    }

    fn advice(&self, init: &str) -> Option<String> {
        let Self { url, port, .. } = self;
        Some(match self.exposure {
            Exposure::HttpsOnly => return None,
            Exposure::Machine => format!(
                "The web UI is not encrypted, so it listens on this machine only.\n\
                 From another computer, use `ssh -L {port}:127.0.0.1:{port}`.\n\
                 To open it to your home network, run `{init} --set HTTP_BIND_ADDR=0.0.0.0`."
            ),
            Exposure::LocalNetwork => {
                format!("The web UI is open to your local network. Forward port {port} only for https.")
            }
            Exposure::Internet => format!(
                "Port {port} is open to the internet, where only `kepler login {url}` can sign in until https is set up.\n\
                 For browsers and other apps, run `kepler https enable NAME`, or list their network in PLAIN_HTTP_NETWORKS."
            ),
        })
    }
}
