//! `kepler run`: sets a node up as the environment asks, and becomes that node.
//!
//! Invariant: it creates no secrets without `NEW_CLUSTER=yes`, because a missing volume looks like a new one.

use std::io;

use anyhow::{Context as _, Result, anyhow, ensure};
use kepler_local::platform::{process, users};
use kepler_protocol::api::LEFT_FILE;
use kepler_protocol::invitation::Invitation;
use kepler_protocol::invitation::message::{Refusal, Request};
use kepler_protocol::node_id::NodeId;
use kepler_requests::Failure;
use kepler_requests::login::LoginOptions;
use kepler_setup::draft::offer;
use kepler_setup::lock_out::{OVERRIDDEN_SECRET_VARIABLE, SETTINGS_FILE_VARIABLE, save_in};
use kepler_setup::redeem::redeem;
use kepler_setup::service::{holds_node, node_program};
use kepler_setup::settings::Settings;
use kepler_setup::volume::{Volume, is_overridden, node_command, variable, with_environment};
use kepler_terminal::output::Output;

use super::finish::{Outcome, local_login, save_login};
use super::{join_request, random, rejoin, take_welcome};

/// Returns only if the node cannot be started.
pub fn run(output: &Output, given: LoginOptions) -> Result<()> {
    kepler_local::platform::signals::exit_on_interruption_as_init()?;
    if variable("INVITATION_FILE").is_some() {
        output.note("INVITATION_FILE has no effect: set INVITATION to the invitation itself");
    }
    let volume = Volume::from_environment()?;
    let saved = match &volume {
        Some(volume) => prepare(output, volume).map_err(|error| explain_denied(error, volume))?,
        None if variable("INVITATION").is_some() || wants_new_cluster() => {
            return Err(Failure::Usage("set DATA_DIR to the folder for this node's data".to_owned()).into());
        }
        None => None,
    };
    if let Some(saved) = &saved {
        let login = local_login(&with_environment(saved), given);
        if let Err(error) = login.and_then(|login| save_login(output, &login)) {
            output.note(&format!("could not log `kepler` in to this node: {error:#}"));
        }
    }
    let mut command = node_command(saved.as_ref());
    if let Some(volume) = volume.filter(|_| saved.is_some()) {
        command.env(SETTINGS_FILE_VARIABLE, volume.settings_file());
        if let Some(name) = ["CLUSTER_KEY", "API_TOKEN"].into_iter().find(|name| is_overridden(name)) {
            command.env(OVERRIDDEN_SECRET_VARIABLE, name);
        }
    }
    if wants_new_cluster() {
        // The node knows only this spelling.
        command.env("NEW_CLUSTER", "yes");
    }
    Err(process::replace_with(&mut command)).with_context(|| format!("run {}", node_program().display()))
}

/// Some readers of YAML turn a bare `yes` into `true`.
fn wants_new_cluster() -> bool {
    let value = variable("NEW_CLUSTER").unwrap_or_default().to_ascii_lowercase();
    matches!(value.as_str(), "yes" | "true" | "on" | "1")
}

/// Returns the volume's settings, or `None` for a node that the environment alone describes.
fn prepare(output: &Output, volume: &Volume) -> Result<Option<Settings>> {
    let invitation = variable("INVITATION");
    if invitation.is_none() && !wants_new_cluster() && !volume.settings()?.has_cluster() {
        if !is_overridden("CLUSTER_KEY") && !holds_node(&volume.path) {
            output.note(&format!(
                "{} holds no node. If it should, mount its volume. Otherwise set INVITATION to join a cluster, or \
                 NEW_CLUSTER=yes to found one",
                volume.path.display()
            ));
        }
        return Ok(None);
    }
    let _lock = volume.lock()?;
    if let Err(error) = save_in(&volume.settings_file(), &volume.path) {
        output.note(&format!("could not update the secrets in the settings: {error:#}"));
    }
    let settings = volume.settings()?;
    let has_left = volume.path.join(LEFT_FILE).exists();
    match invitation {
        Some(text) if has_left || !settings.has_cluster() => join(output, volume, settings, &parse(&text)?)?,
        Some(text) => {
            // A member starts whatever is wrong with an invitation.
            if let Err(error) = renew(output, volume, settings, &text) {
                output.note(&format!("INVITATION is ignored: {error:#}"));
            }
        }
        None if has_left => return Err(left_cluster().into()),
        None if settings.has_cluster() => {}
        None => found(output, volume, settings)?,
    }
    volume.settings().map(Some)
}

fn found(output: &Output, volume: &Volume, mut settings: Settings) -> Result<()> {
    refuse_variables("NEW_CLUSTER", &["CLUSTER_KEY", "CLUSTER_ID", "SEEDS"])?;
    let file = volume.settings_file();
    if holds_node(&volume.path) {
        let why = format!(
            "{} holds the data of a node, but {} lacks its secrets; nothing was changed. Restore that file, or give a new \
             cluster another volume",
            volume.path.display(),
            file.display()
        );
        return Err(Failure::Exists(why).into());
    }
    let name = node_name(&settings)?;
    settings.set("NODE_ID", name.as_str())?;
    settings.set("CLUSTER_KEY", &hex::encode(random::<32>()?))?;
    settings.set_default("API_TOKEN", &hex::encode(random::<24>()?))?;
    settings.save(&file)?;
    output.note(&format!(
        "founding a cluster; its secrets are in {}. You can now remove NEW_CLUSTER",
        file.display()
    ));
    Ok(())
}

fn join(output: &Output, volume: &Volume, mut settings: Settings, invitation: &Invitation) -> Result<()> {
    let left = volume.path.join(LEFT_FILE);
    if left.exists() && volume.has_used(invitation)? {
        return Err(left_cluster().into());
    }
    let request = checked_request(volume, &settings, invitation)?;
    let offer = offer(&with_environment(&settings), &volume.path);
    output.note(&format!("asking {} to admit this machine", invitation.contacts[0].address()));
    let (welcome, _) = redeem(invitation, &request, offer.as_ref()).map_err(explain_refusal)?;
    if let Some(appraisal) = &welcome.appraisal {
        appraisal.text.lines().for_each(|line| output.note(line));
    }
    take_welcome(output, &mut settings, invitation, &welcome)?;
    settings.save(&volume.settings_file())?;
    if left.exists() {
        std::fs::remove_file(&left).with_context(|| format!("remove {}", left.display()))?;
    }
    volume.mark_used(invitation)
}

fn renew(output: &Output, volume: &Volume, mut settings: Settings, text: &str) -> Result<()> {
    let invitation = parse(text)?;
    if volume.has_used(&invitation)? {
        return Ok(());
    }
    let request = checked_request(volume, &settings, &invitation)?;
    if rejoin::renew_secrets(output, &invitation, request, &mut settings)? == Outcome::Joined {
        settings.save(&volume.settings_file())?;
        volume.mark_used(&invitation)?;
    }
    Ok(())
}

/// Fails if the invitation's secrets would have no effect, or could replace those of another cluster.
fn checked_request(volume: &Volume, settings: &Settings, invitation: &Invitation) -> Result<Request> {
    refuse_variables("INVITATION", &["CLUSTER_KEY", "API_TOKEN"])?;
    let recorded = volume.cluster()?.map(|cluster| cluster.to_string());
    let path = volume.path.display();
    let invited = invitation.cluster.to_string();
    match recorded.or_else(|| with_environment(settings).get("CLUSTER_ID")) {
        Some(own) => ensure!(
            own.eq_ignore_ascii_case(&invited),
            "{path} belongs to another cluster, {own}: to join this one, use an empty volume"
        ),
        None => ensure!(
            !settings.has_cluster(),
            "{path} does not name its cluster: if it is that of the invitation, set CLUSTER_ID={invited}"
        ),
    }
    let request = join_request(invitation, &volume.claim_file(), node_name(settings)?)?;
    Ok(Request { is_chosen: true, ..request })
}

/// The host name is no default, since that of a container is random.
fn node_name(settings: &Settings) -> Result<NodeId, Failure> {
    let missing = || Failure::Usage("set NODE_ID to a name for this machine, such as nas".to_owned());
    let name = settings.get("NODE_ID").or_else(|| variable("NODE_ID")).ok_or_else(missing)?;
    name.parse().map_err(|error| Failure::Usage(format!("NODE_ID: {error}")))
}

fn parse(text: &str) -> Result<Invitation, Failure> {
    text.parse().map_err(|error| Failure::Usage(format!("INVITATION: {error}")))
}

fn refuse_variables(chosen: &str, names: &[&str]) -> Result<(), Failure> {
    match names.iter().find(|name| is_overridden(name)) {
        Some(name) => {
            Err(Failure::Usage(format!("{chosen} cannot be combined with {name}: remove one of them")))
        }
        None => Ok(()),
    }
}

fn left_cluster() -> Failure {
    let why =
        "this machine has left its cluster: remove its container and its volume, or set a new INVITATION";
    Failure::Exists(why.to_owned())
}

fn explain_refusal(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref() {
        Some(Refusal::NameTaken(name)) => {
            anyhow!(
                "a running member is already named {name}: set another NODE_ID; the invitation is still valid"
            )
        }
        Some(_) => anyhow!("{error}. If this container has joined before, its volume is missing"),
        None => error,
    }
}

fn explain_denied(error: anyhow::Error, volume: &Volume) -> anyhow::Error {
    let is_denied = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::PermissionDenied);
    if !is_denied {
        return error;
    }
    let (user, group) = users::own_ids();
    anyhow!(
        "{error:#}. The node runs as user {user}: give it the folder behind {} with `sudo chown -R {user}:{group} FOLDER`, \
         for a container on its host",
        volume.path.display()
    )
}
