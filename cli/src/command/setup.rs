//! `kepler init`, `join`, `run`, `start`, `stop`, `reset` and `cluster lock-out`.

mod finish;
pub mod hooks;
pub mod lock_out;
mod rejoin;
pub mod reset;
pub mod run;
mod stop_warning;

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use kepler_protocol::api::LEFT_FILE;
use kepler_protocol::invitation::message::{Appraisal, Offer, Refusal, Request, Welcome};
use kepler_protocol::invitation::{Invitation, Malformed, Secret, is_private_host};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::typed;
use kepler_requests::login::LoginOptions;
use kepler_requests::{Client, Failure};
use kepler_setup::draft::{Draft, offer, own_address};
use kepler_setup::redeem::redeem;
use kepler_setup::service::{Service, holds_node};
use kepler_setup::settings::{Settings, replace_private};
use kepler_terminal::confirm::{is_interactive, is_yes};
use kepler_terminal::output::{Output, complain, visible};
use serde_json::json;

pub use self::finish::local_login;
use self::finish::{Outcome, finish};
use crate::args::{Init, Join, Scope, Setup};

/// The most bytes of standard input that are read for an invitation.
const MAX_INPUT: u64 = 16 << 10;

/// Sets up the first node, and https if that is wanted.
pub async fn init(
    output: &Output,
    Init { setup: mut flags, mut https, authority }: Init,
    given: LoginOptions,
) -> Result<()> {
    let (name, is_offered, init) = {
        let draft = Draft::open(&flags)?;
        let name = draft.settings.get("ADVERTISE_ADDR").filter(|name| name.parse::<IpAddr>().is_err());
        let is_public =
            name.as_ref().is_some_and(|name| !is_private_host(name) && !name.contains(['/', ':']));
        (
            name,
            is_public && draft.is_new() && draft.settings.get("TLS_CERT_FILE").is_none(),
            draft.service.command_line("init"),
        )
    };
    let Some(name) = name.filter(|_| https || is_offered) else {
        ensure!(
            !https,
            Failure::Usage("--https needs a DNS name in --address, not an IP address".to_owned())
        );
        return found(output, flags, None, given).await.map(drop);
    };
    let offer = format!(
        "To reach your files at https://{name}, forward TCP port 443 to the web UI's port (3000 by default)"
    );
    if !https && is_interactive(output.is_json()) {
        https = is_yes(&format!("{offer}.\nGet a certificate from Let's Encrypt now, and accept its terms?"))
            .await?;
    }
    if !https {
        found(output, flags, None, given).await?;
        output.note(&format!("{offer}, and run `{init} --address {name} --https`."));
        return Ok(());
    }
    let request = super::https::request(name, authority)?;
    if flags.set.iter().all(|(name, _)| name != "HTTP_BIND_ADDR") {
        let has_ipv6 = UdpSocket::bind("[::]:0").is_ok();
        flags.set.push(("HTTP_BIND_ADDR".to_owned(), if has_ipv6 { "::" } else { "0.0.0.0" }.to_owned()));
    }
    super::https::enable(&found(output, flags, Some(&request.name), given).await?, output, &request).await
}

/// Founds a cluster on this machine. If it has one, applies the flags and makes sure that its node runs.
async fn found(
    output: &Output,
    flags: Setup,
    https_name: Option<&str>,
    given: LoginOptions,
) -> Result<Client> {
    let mut draft = Draft::open(&flags)?;
    if !draft.is_new() {
        refuse_if_left(&draft.service, &draft.settings)?;
        draft.check(&flags)?;
        return finish(output, draft, Outcome::Unchanged, https_name, given).await;
    }
    let data_dir = draft.data_dir();
    if holds_node(&data_dir) {
        let why = format!(
            "{} holds the data of a node, but {} lacks its secrets; nothing was changed. Restore that file, or give a new \
             cluster another folder with --data-dir",
            data_dir.display(),
            draft.service.settings_file().display()
        );
        return Err(Failure::Exists(why).into());
    }
    draft.choose_addresses(own_address())?;
    draft.check(&flags)?;
    let name = draft.name()?;
    draft.settings.set("NODE_ID", name.as_str())?;
    draft.settings.set_default("DATA_DIR", &data_dir.to_string_lossy())?;
    draft.settings.set("CLUSTER_KEY", &hex::encode(random::<32>()?))?;
    if draft.settings.get("API_TOKEN_FILE").is_none() {
        draft.settings.set_default("API_TOKEN", &hex::encode(random::<24>()?))?;
    }
    finish(output, draft, Outcome::Founded, https_name, given).await
}

/// Joins the invitation's cluster. If this machine is in it already, renews its secrets, applies the flags and makes sure
/// that its node runs.
pub async fn join(
    output: &Output,
    Join { invitation, setup: flags }: Join,
    given: LoginOptions,
) -> Result<()> {
    let invitation = read_invitation(&invitation)?;
    let mut draft = Draft::open(&flags)?;
    let cluster = invitation.cluster.to_string();
    let data_dir = draft.data_dir();
    let is_same_cluster =
        draft.settings.get("CLUSTER_ID").is_some_and(|own| own.eq_ignore_ascii_case(&cluster));
    let returns = is_same_cluster && draft.has_left();
    if is_same_cluster && !returns {
        draft.check(&flags)?;
        let request = join_request(&invitation, &draft.service.claim_file(), draft.name()?)?;
        let outcome = rejoin::renew_secrets(output, &invitation, request, &mut draft.settings)?;
        return finish(output, draft, outcome, None, given).await.map(drop);
    }
    let is_chosen = draft.settings.get("NODE_ID").is_some();
    if !returns {
        refuse_other_node(&draft, is_chosen)?;
    }
    draft.check(&flags)?;

    let request =
        Request { is_chosen, ..join_request(&invitation, &draft.service.claim_file(), draft.name()?)? };
    let offer = offer(&draft.settings, &data_dir);
    output.note(&format!("asking {} to admit this machine", invitation.contacts[0].address()));
    let (welcome, own) = ask_for_welcome(output, &invitation, request, offer.as_ref()).await?;
    if let Some(appraisal) = &welcome.appraisal {
        show_appraisal(output, appraisal).await?;
    }

    draft.settings.set_default("DATA_DIR", &data_dir.to_string_lossy())?;
    draft.choose_addresses(Some(own))?;
    take_welcome(output, &mut draft.settings, &invitation, &welcome)?;
    if returns {
        // Saved first: without the file, the next boot starts the node with whatever settings there are.
        draft.settings.save(&draft.service.settings_file())?;
        let left = data_dir.join(LEFT_FILE);
        std::fs::remove_file(&left).with_context(|| format!("remove {}", left.display()))?;
    }
    finish(output, draft, Outcome::Joined, None, given).await.map(drop)
}

/// Sets what a new member gets from its cluster.
fn take_welcome(
    output: &Output,
    settings: &mut Settings,
    invitation: &Invitation,
    welcome: &Welcome,
) -> Result<()> {
    settings.set("NODE_ID", welcome.name.as_str())?;
    rejoin::take_secrets(output, settings, welcome)?;
    for (name, value) in [
        ("CLUSTER_ID", invitation.cluster.to_string()),
        ("SEEDS", welcome.seeds.join(",")),
        ("REPLICATION_FACTOR", welcome.replication_factor.to_string()),
    ] {
        settings.set(name, &value)?;
    }
    settings.set_default("CHUNK_SIZE_MB", &welcome.chunk_size_mb.to_string())?;
    Ok(())
}

fn join_request(invitation: &Invitation, claim_file: &Path, name: NodeId) -> Result<Request> {
    Ok(Request {
        cluster: invitation.cluster,
        secret: invitation.secret,
        expires: invitation.expires,
        claim: claim(claim_file)?,
        name,
        is_chosen: false,
        may_replace: Some(true),
    })
}

/// Says what this machine brings, before its node starts. A person confirms a join that costs most of the space.
async fn show_appraisal(output: &Output, appraisal: &Appraisal) -> Result<()> {
    appraisal.text.lines().for_each(|line| output.note(line));
    if !appraisal.shrinks_space {
        return Ok(());
    }
    output.warn(
        &json!({ "type": "warning", "warning": "shrinks_space", "text": appraisal.text }),
        "with the present setting, this machine reduces the usable space",
    );
    if is_interactive(output.is_json()) {
        ensure!(
            is_yes("Join now?").await?,
            "this machine has not joined. The invitation stays valid for it, so you can repeat this command"
        );
    }
    Ok(())
}

/// Redeems the invitation. If a dead member has this machine's host name, a person may have it take that place.
async fn ask_for_welcome(
    output: &Output,
    invitation: &Invitation,
    request: Request,
    offer: Option<&Offer>,
) -> Result<(Welcome, IpAddr)> {
    let answer = redeem(invitation, &request, offer);
    let Some(&Refusal::NameOfDead(dead)) = answer.as_ref().err().and_then(anyhow::Error::downcast_ref) else {
        return answer;
    };
    let question = format!(
        "a member named {dead} is down. Is its data gone for good, and does this machine take its place?"
    );
    let is_chosen = is_interactive(output.is_json()) && is_yes(&question).await?;
    let (welcome, own) = redeem(invitation, &Request { is_chosen, may_replace: None, ..request }, offer)?;
    if !is_chosen {
        output.note(&format!(
            "a member named {dead} is down, so this machine joins as {}. If it replaces that member, run `kepler cluster \
             forget {dead}` afterwards. With --name {dead}, a machine takes such a place at once",
            welcome.name
        ));
    }
    Ok((welcome, own))
}

/// The node of a machine that has left stays off until someone asks it to join.
fn refuse_if_left(service: &Service, settings: &Settings) -> Result<(), Failure> {
    if !service.has_left(settings) {
        return Ok(());
    }
    let join = service.command_line("join");
    let reset = service.command_line("reset");
    Err(Failure::Exists(format!(
        "this machine has left its cluster: `{join}` with a new invitation makes it a member again, and `{reset}` \
         removes its data and secrets"
    )))
}

/// Names the lines of the settings file that have no effect, and the paths that are unusable. The node starts anyway.
fn warn_of_mistakes(service: &Service, settings: &Settings) {
    // Settings that the node refuses are reported by its start.
    if let Ok(Ok(review)) = service.review(settings) {
        for mistake in service.mistakes(settings, &review) {
            complain(&visible(&format!("kepler: warning: {mistake}")));
        }
    }
}

/// Refuses to join where that would replace another cluster's secrets, or use a node's data by accident.
fn refuse_other_node(draft: &Draft, is_named: bool) -> Result<(), Failure> {
    let data_dir = draft.data_dir();
    let why = if !draft.is_new() {
        let cluster = draft
            .settings
            .get("CLUSTER_ID")
            .map_or("a cluster".to_owned(), |id| format!("another cluster, {id}"));
        format!(
            "this machine is already set up for {cluster}. If you no longer need that node and its files, run `kepler reset`, \
             and join again"
        )
    } else if holds_node(&data_dir) && !is_named {
        format!(
            "{} holds the data of a node. If that was a member of this cluster, give its name with --name; otherwise choose \
             another folder with --data-dir",
            data_dir.display()
        )
    } else {
        return Ok(());
    };
    Err(Failure::Exists(format!("{why}. Nothing was changed, and the invitation was not used")))
}

/// Starts the node that `init` or `join` has set up.
pub fn start(output: &Output, scope: Scope) -> Result<()> {
    let (service, settings) = existing(scope)?;
    refuse_if_left(&service, &settings)?;
    save_new_secrets(&service);
    service.claim_paths(&settings, &settings, &[])?;
    warn_of_mistakes(&service, &settings);
    let was_running = service.is_running();
    let data_dir = service.data_dir(&settings);
    if !was_running && settings.get("CLUSTER_ID").is_some() && !holds_node(&data_dir) {
        let text = format!(
            "the data directory {} is empty: unless its disk is new, run `{}` and mount the disk",
            data_dir.display(),
            service.command_line("stop")
        );
        output.warn(&json!({ "type": "empty-data-dir", "path": data_dir.to_string_lossy() }), &text);
    }
    service.start(&settings)?;
    // Purging the package disables the unit.
    service.enable()?;
    let text = if was_running {
        "the node is already running"
    } else {
        "started the node; `kepler health` shows its state"
    };
    output.print(&json!({ "started": !was_running }), |_| text.to_owned())
}

/// Stops it. It stays a member.
pub async fn stop(output: &Output, scope: Scope, given: LoginOptions) -> Result<()> {
    let (service, settings) = existing(scope)?;
    let was_running = service.is_running();
    if was_running {
        stop_warning::warn(output, &settings, given).await;
    }
    service.stop()?;
    let text = if was_running { "stopped the node" } else { "the node was not running" };
    output.print(&json!({ "stopped": was_running }), |_| text.to_owned())
}

fn existing(scope: Scope) -> Result<(Service, Settings)> {
    let service = Service::open(scope.user)?;
    let file = service.settings_file();
    if !file.exists() && !service.is_running() {
        let why = format!(
            "{} does not exist: set this machine up with `kepler init` or `kepler join`",
            file.display()
        );
        return Err(Failure::NotFound(why).into());
    }
    let settings = service.settings()?;
    Ok((service, settings))
}

/// A settings file that cannot be written must not keep the node from starting.
fn save_new_secrets(service: &Service) {
    if let Err(error) = service.save_new_secrets() {
        complain(&format!("warning: could not update the secrets in the settings: {error:#}"));
    }
}

/// The invitation in the arguments, or else on standard input, where it may span lines.
fn read_invitation(words: &[String]) -> Result<Invitation> {
    let usage = |error: Malformed| Failure::Usage(error.to_string());
    if !words.is_empty() && words != ["-"] {
        return Ok(words.concat().parse().map_err(usage)?);
    }
    let is_terminal = io::stdin().is_terminal();
    if is_terminal {
        complain("Paste the invitation and press Enter (twice if nothing happens):");
    }
    let mut input = io::stdin().lock().take(MAX_INPUT);
    let mut bytes = Vec::new();
    loop {
        let length = input.read_until(b'\n', &mut bytes).context("read the invitation")?;
        let text = typed::decode(&bytes);
        let parsed = text.parse();
        // An empty line ends the input only after some text.
        let is_finished = is_terminal && length == 1 && !text.trim().is_empty();
        if parsed.is_ok() || length == 0 || is_finished {
            return Ok(parsed.map_err(usage)?);
        }
    }
}

/// This machine's claim. It is on disk before it is first sent, so a join that was interrupted sends the same one.
fn claim(path: &Path) -> Result<Secret> {
    let mut claim = [0; 16];
    let is_saved =
        std::fs::read_to_string(path).is_ok_and(|text| hex::decode_to_slice(text.trim(), &mut claim).is_ok());
    if !is_saved {
        claim = random()?;
        replace_private(path, &hex::encode(claim))?;
    }
    Ok(Secret(claim))
}

fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| anyhow!("generate a secret: {error}"))?;
    Ok(bytes)
}
