//! `kepler init`, `join`, `start` and `stop`.

mod finish;

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use kepler_protocol::invitation::message::Request;
use kepler_protocol::invitation::{Invitation, Malformed, Secret};
use kepler_protocol::typed;
use serde_json::json;

use self::finish::{Outcome, finish};
use crate::args::{Join, Scope, Setup};
use crate::exit::Failure;
use crate::login::Given;
use crate::output::{Output, complain};
use crate::setup::draft::{Draft, holds_node, own_address};
use crate::setup::redeem::redeem;
use crate::setup::service::Service;
use crate::setup::settings::{Settings, replace_private};

/// The most bytes of standard input that are read for an invitation.
const MAX_INPUT: u64 = 16 << 10;

/// Founds a cluster on this machine. If it has one, applies the flags and makes sure that its node runs.
pub async fn init(output: &Output, flags: Setup, given: Given) -> Result<()> {
    let mut draft = Draft::open(&flags)?;
    if !draft.is_new() {
        draft.check(&flags)?;
        return finish(output, draft, Outcome::Unchanged, given).await;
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
    finish(output, draft, Outcome::Founded, given).await
}

/// Joins the invitation's cluster. If this machine is in it already, applies the flags and makes sure that its node runs.
pub async fn join(output: &Output, Join { invitation, setup: flags }: Join, given: Given) -> Result<()> {
    let invitation = read_invitation(&invitation)?;
    let mut draft = Draft::open(&flags)?;
    let (cluster, data_dir) = (invitation.cluster.to_string(), draft.data_dir());
    if draft.settings.get("CLUSTER_ID").is_some_and(|own| own.eq_ignore_ascii_case(&cluster)) {
        output.note("this machine is already in that cluster, so the invitation is not used now");
        draft.check(&flags)?;
        return finish(output, draft, Outcome::Unchanged, given).await;
    }
    let is_chosen = draft.settings.get("NODE_ID").is_some();
    refuse_other_node(&draft, is_chosen)?;
    draft.check(&flags)?;

    let claim = claim(&draft.service.claim_file())?;
    let Invitation { secret, expires, .. } = invitation;
    let request =
        Request { cluster: invitation.cluster, secret, expires, claim, name: draft.name()?, is_chosen, may_replace: None };
    output.note(&format!("asking {} to admit this machine", invitation.contacts[0].address()));
    let (welcome, own) = redeem(&invitation, &request)?;

    draft.settings.set("NODE_ID", welcome.name.as_str())?;
    draft.settings.set_default("DATA_DIR", &data_dir.to_string_lossy())?;
    draft.choose_addresses(Some(own))?;
    for (name, value) in [
        ("CLUSTER_ID", cluster),
        ("CLUSTER_KEY", welcome.cluster_keys.join(",")),
        ("API_TOKEN", welcome.api_tokens.join(",")),
        ("SEEDS", welcome.seeds.join(",")),
        ("REPLICATION_FACTOR", welcome.replication_factor.to_string()),
    ] {
        draft.settings.set(name, &value)?;
    }
    draft.settings.set_default("CHUNK_SIZE_MB", &welcome.chunk_size_mb.to_string())?;
    finish(output, draft, Outcome::Joined, given).await
}

/// Refuses to join where that would replace another cluster's secrets, or use a node's data by accident.
fn refuse_other_node(draft: &Draft, is_named: bool) -> Result<(), Failure> {
    let (file, data_dir) = (draft.service.settings_file(), draft.data_dir());
    let why = if !draft.is_new() {
        let cluster = draft
            .settings
            .get("CLUSTER_ID")
            .map_or("a cluster".to_owned(), |id| format!("another cluster, {id}"));
        format!(
            "this machine is already set up for {cluster}. If you no longer need that node and its files, run `kepler stop`, \
             move {} and {} away, and join again",
            file.display(),
            data_dir.display()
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
    let was_running = service.is_running();
    service.start(&settings)?;
    let text = if was_running {
        "the node is already running"
    } else {
        "started the node; `kepler health` shows its state"
    };
    output.print(&json!({ "started": !was_running }), |_| text.to_owned())
}

/// Stops it. It stays a member.
pub fn stop(output: &Output, scope: Scope) -> Result<()> {
    let (service, _) = existing(scope)?;
    let was_running = service.is_running();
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
    Ok((service, Settings::load(&file)?))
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
    let (mut input, mut bytes) = (io::stdin().lock().take(MAX_INPUT), Vec::new());
    loop {
        let length = input.read_until(b'\n', &mut bytes).context("read the invitation")?;
        let parsed = typed::decode(&bytes).parse();
        if parsed.is_ok() || length == 0 || (is_terminal && length == 1) {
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
