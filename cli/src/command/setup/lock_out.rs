//! `kepler cluster lock-out`: new secrets on all remaining machines, the removal of the stolen one, and a reset of the keys.
//!
//! Invariant: the new API token comes from the data directory, and goes only to an address of this machine.

use std::net::{ToSocketAddrs as _, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use kepler_protocol::api::{
    KeyResetOutcome, KeyResetRequest, LockOutProgress, LockOutRequest, LockOutStep, endpoint,
};
use kepler_requests::login::{self, Login, LoginOptions};
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_setup::lock_out::api_token;
use kepler_setup::service::{Service, holds_node};
use kepler_setup::volume::{Volume, with_environment};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, list};

use super::finish::{local_login, pin_login, set_other_login_aside};
use crate::args::LockOut;
use crate::command::keys;

/// How long the reset is retried while the cluster has no majority.
const MAJORITY_WITHIN: Duration = Duration::from_secs(30);

const RETRY_EVERY: Duration = Duration::from_secs(1);

pub async fn run(output: &Output, flags: LockOut, given: LoginOptions) -> Result<()> {
    let mut node = OwnNode::find(given)?;
    let mut request = LockOutRequest::default();
    request.stolen.extend(&flags.nodes);
    request.without.extend(&flags.without);
    request.lost = flags.lost;
    request.forgotten = flags.forgotten;
    let preview = node.run_step(&mut request, LockOutStep::Preview).await?;
    if flags.dry_run || !output.is_json() {
        output.print(&preview, |preview| effects(&flags, preview))?;
    }
    if flags.dry_run {
        return Ok(());
    }
    if !flags.yes {
        if !is_interactive(output.is_json()) {
            return Err(Failure::Usage("nothing was changed: add --yes to go ahead".to_owned()).into());
        }
        require_yes(&format!("Lock {} out?", list(&flags.nodes))).await?;
    }
    request.identities = preview.identities;
    let removal = carry_out(output, &mut node, request).await;
    let removal = removal.context("the lock-out is not finished: repeat this command")?;
    if let Err(error) = node.pin_login().await {
        output.note(&format!("the saved login knows only this machine: {error:#}"));
    }
    let stolen = list(&flags.nodes);
    if let Some(why) = removal.not_removed {
        bail!(Failure::Unavailable(format!(
            "locked {stolen} out, but `kepler cluster forget` is still needed: {why}"
        )));
    }
    output.note(&format!("locked {stolen} out"));
    Ok(())
}

/// Returns the result of the removal.
async fn carry_out(
    output: &Output,
    node: &mut OwnNode,
    mut request: LockOutRequest,
) -> Result<LockOutProgress> {
    output.note("replacing the cluster key and the API token");
    node.run_step(&mut request, LockOutStep::Accept).await?;
    let token = api_token(&node.data_dir, None);
    node.login.token =
        Some(token.with_context(|| format!("{} lacks the new API token", node.data_dir.display()))?);
    // Saved now, so that the owner can still ask for the status after an interruption.
    if let Err(error) = node.save_login(output) {
        output.note(&format!("could not log `kepler` in with the new API token: {error:#}"));
    }
    node.run_step(&mut request, LockOutStep::Send).await?;
    output.note("removing the stolen machine");
    let mut removal = node.run_step(&mut request, LockOutStep::Remove).await?;
    output.note("ending the old cluster key");
    node.run_step(&mut request, LockOutStep::Retire).await?;
    if removal.not_removed.is_some() {
        // Until now, the old key could keep the stolen machine alive.
        removal = node.run_step(&mut request, LockOutStep::Remove).await?;
    }
    output.note("resetting all keys");
    let outcome = reset_keys(&Client::new(&node.login)?).await?;
    node.run_step(&mut request, LockOutStep::Finish).await?;
    keys::reset::print_outcome(output, &outcome, false)?;
    Ok(removal)
}

/// Waits for a majority, because the machines reconnect after they have ended the old key.
async fn reset_keys(client: &Client) -> Result<KeyResetOutcome> {
    let began = Instant::now();
    loop {
        let attempt = async {
            let preview = client.call(endpoint::PreviewKeyReset).send().await?;
            client.call_with(endpoint::ResetKeys, &KeyResetRequest::new(preview.generation)).send().await
        };
        match attempt.await {
            Err(error) if error.status() == Some(503) && began.elapsed() < MAJORITY_WITHIN => {}
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

fn effects(flags: &LockOut, preview: &LockOutProgress) -> String {
    let mut lines = vec![
        format!("This will lock out and remove {}.", list(&flags.nodes)),
        format!(
            "The new cluster key and API token will go to {}. Check that none of them is stolen.",
            list(&preview.staying)
        ),
    ];
    if !flags.without.is_empty() {
        lines.push(format!(
            "It will also remove {}, until a new invitation brings it back.",
            list(&flags.without)
        ));
    }
    if flags.lost {
        lines.push("Whatever only the removed machines hold will be lost.".to_owned());
    }
    lines.push(
        "All keys, devices, links, invitations, second factors and admin passwords will end.".to_owned(),
    );
    lines.push("Backups will be paused. Files, users and shared folders stay.".to_owned());
    lines.join("\n")
}

/// The node of this machine. Its login has one address, and so never fails over.
struct OwnNode {
    data_dir: PathBuf,
    login: Login,
}

impl OwnNode {
    fn find(given: LoginOptions) -> Result<Self> {
        let advice = "run this on a machine that stays: with sudo for the package, or else with the node's DATA_DIR set";
        let not_found = || Failure::Usage(format!("found no node's data: {advice}"));
        let (settings, data_dir) = if let Some(volume) = Volume::from_environment()? {
            (with_environment(&volume.settings().context(advice)?), volume.path)
        } else {
            let service = Service::find().ok_or_else(not_found)?;
            let settings = service.settings().context(advice)?;
            let data_dir = service.data_dir(&settings);
            (settings, data_dir)
        };
        if !holds_node(&data_dir) {
            bail!(not_found());
        }
        let local = local_login(&settings, given.clone())?;
        let url = given.url.unwrap_or(local.url);
        if !is_own_address(&url) {
            bail!(Failure::Usage(format!(
                "{url} is not this machine: give --url the address of its own node"
            )));
        }
        let token = api_token(&data_dir, local.token.or(given.token));
        let login = Login { url, token, ca_file: local.ca_file.or(given.ca_file), cluster: None };
        Ok(Self { data_dir, login })
    }

    async fn run_step(&self, request: &mut LockOutRequest, step: LockOutStep) -> Result<LockOutProgress> {
        request.step = step;
        Client::new(&self.login)?.call_with(endpoint::LockOut, &*request).send().await
    }

    /// Keeps no earlier pin, which would let the login fail over to the stolen machine.
    fn save_login(&self, output: &Output) -> Result<()> {
        set_other_login_aside(output, &self.login)?;
        self.login.save(&login::path()?)
    }

    async fn pin_login(&self) -> Result<()> {
        if self.login.url.starts_with("http:") {
            pin_login(&Client::new(&self.login)?).await?;
        }
        Ok(())
    }
}

/// Whether `url` is a single address that leads only to this machine. No other address can be bound.
fn is_own_address(url: &str) -> bool {
    let Some((_, rest)) = url.split_once("://") else { return false };
    let authority = rest.trim_end_matches('/');
    let addresses = authority.to_socket_addrs().or_else(|_| format!("{authority}:0").to_socket_addrs());
    addresses.is_ok_and(|mut addresses| {
        addresses.all(|address| address.ip().is_loopback() || UdpSocket::bind((address.ip(), 0)).is_ok())
    })
}
