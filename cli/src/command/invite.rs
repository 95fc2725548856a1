//! `kepler invite`.

use anyhow::Result;
use kepler_protocol::api::endpoint::{CreateInvitation, RevokeInvitations};
use kepler_protocol::api::{CreatedInvitation, NewInvitation, SettingsSource};
use kepler_requests::Client;
use kepler_terminal::output::{Output, complain, visible};
use kepler_terminal::screen::Stream;

use super::health::fetch_settings_source;
use crate::args::Invite;

/// Prints a new invitation, alone on standard output so that it can be piped; or revokes the open ones.
pub async fn run(client: &Client, output: &Output, flags: Invite) -> Result<()> {
    if flags.revoke {
        let done = client.call(RevokeInvitations).send().await?;
        return output.print(&done, |done| format!("open invitations revoked: {}", done.revoked));
    }
    let new = NewInvitation { expires_in_secs: flags.lifetime.map(|time| time.as_secs()) };
    let made = client.call_with(CreateInvitation { capacity: flags.size }, &new).send().await?;
    output.print(&made, |made| made.invitation.clone())?;
    if !output.is_json() {
        let source = if made.local_only { fetch_settings_source(client).await } else { None };
        complain(&visible(&instructions(&made, source)));
        if let Some(forecast) = &made.forecast {
            let hint = if flags.size.is_none() {
                "\n`kepler join` repeats this for the machine's real size."
            } else {
                ""
            };
            complain(&visible(&format!("\n{}{hint}", forecast.lines.join("\n"))));
        }
    }
    Ok(())
}

fn instructions(made: &CreatedInvitation, source: Option<SettingsSource>) -> String {
    let until = made.expires.to_seconds_string();
    let addresses = made.addresses.join(" or ");
    let mut text = format!(
        "\nOn the new machine, run `kepler join` with this string. It works once, until {until}.\n\
         With the package, put sudo in front. A container takes the string as its variable INVITATION.\n\
         Send it privately: the machine that uses it gets full access to the cluster.\n\
         The new machine must be able to reach {addresses}."
    );
    if made.local_only {
        text += "\nThat works only inside this network. For a machine elsewhere, forward this machine's TCP and UDP ports on";
        text.push(if Stream::Stderr.is_terminal() { ' ' } else { '\n' });
        let advice = SettingsSource::advice(source, &["ADVERTISE_ADDR=PUBLIC_NAME"]);
        text = format!("{text}the router, {advice}, and invite again.");
    }
    text
}
