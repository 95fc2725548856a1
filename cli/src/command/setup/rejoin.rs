//! `kepler join` on a machine that is in that cluster already, and may have missed a rotation of the secrets.

use anyhow::{Result, ensure};
use kepler_protocol::invitation::Invitation;
use kepler_protocol::invitation::message::{Refusal, Request, Welcome};
use kepler_protocol::typed;
use kepler_setup::redeem::redeem;
use kepler_setup::settings::Settings;
use kepler_terminal::output::Output;

use super::finish::Outcome;

/// Gives the settings the cluster's current secrets, unless the cluster sees this machine running.
///
/// A refusal is no error, because `join` may be repeated with an invitation that is used or has expired.
pub fn renew_secrets(
    output: &Output,
    invitation: &Invitation,
    request: Request,
    settings: &mut Settings,
) -> Result<Outcome> {
    let request = Request { is_chosen: true, ..request };
    let name = request.name;
    output.note("this machine is already in that cluster: asking whether its secrets are up to date");
    let welcome = match redeem(invitation, &request, None) {
        Ok((welcome, _)) => welcome,
        Err(error) => {
            output.note(&match error.downcast_ref() {
                Some(Refusal::NameTaken(_)) => format!(
                    "the cluster sees {name} running, so the invitation is not used now. To renew its secrets anyway, \
                     run `kepler stop` first"
                ),
                _ => format!("this machine keeps its cluster key and API token: {error:#}"),
            });
            return Ok(Outcome::Unchanged);
        }
    };
    ensure!(
        welcome.name == name,
        "the invitation was used for the name {}: make a new one with `kepler invite`",
        welcome.name
    );
    if !take_secrets(output, settings, &welcome)? {
        output.note("its secrets are up to date, and the invitation is now used");
        return Ok(Outcome::Unchanged);
    }
    // The members that it knew may be gone.
    settings.set("SEEDS", &welcome.seeds.join(","))?;
    output.note("this machine gets the current cluster key and API token, and keeps its data");
    Ok(Outcome::Joined)
}

/// Sets the secrets of a welcome, and returns whether any has changed. A secret file is never written, since another
/// program may own it.
pub fn take_secrets(output: &Output, settings: &mut Settings, welcome: &Welcome) -> Result<bool> {
    let before = settings.clone();
    for (name, values) in [("CLUSTER_KEY", &welcome.cluster_keys), ("API_TOKEN", &welcome.api_tokens)] {
        let file_setting = format!("{name}_FILE");
        if let Some(path) = settings.get(&file_setting) {
            if file_holds(&path, values) {
                continue;
            }
            output.note(&format!("{path} is out of date or unreadable, so {name} replaces {file_setting}"));
            settings.set(&file_setting, "")?;
        }
        settings.set(name, &values.join(","))?;
    }
    Ok(*settings != before)
}

fn file_holds(path: &str, values: &[String]) -> bool {
    let Ok(bytes) = std::fs::read(path) else { return false };
    let text = typed::decode(&bytes);
    let found = text.split([',', '\n']).map(str::trim).filter(|value| !value.is_empty());
    found.eq(values.iter().map(String::as_str))
}
