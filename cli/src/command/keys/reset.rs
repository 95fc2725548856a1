//! `kepler key reset`.

use anyhow::{Context as _, Result};
use kepler_protocol::api::endpoint::{PreviewKeyReset, ResetKeys};
use kepler_protocol::api::{KeyResetOutcome, KeyResetPreview, KeyResetRequest, KeyResetReview};
use kepler_requests::login::{self, Login};
use kepler_requests::{Client, Failure};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count, list, table};
use serde_json::json;

use crate::command::caller::rights;
use crate::command::status::remedy_lines;

pub async fn run(client: &Client, output: &Output, yes: bool, dry_run: bool) -> Result<()> {
    let preview = client.call(PreviewKeyReset).send().await?;
    if dry_run {
        return output.print(&preview, |preview| [effects(preview), lists(&preview.review)].join("\n\n"));
    }
    if !output.is_json() {
        output.print(&preview, effects)?;
    }
    if !yes {
        if !is_interactive(output.is_json()) {
            return Err(Failure::Usage("nothing was changed: add --yes to reset all keys".to_owned()).into());
        }
        require_yes("Reset all keys?").await?;
    }
    let request = KeyResetRequest::new(preview.generation);
    let outcome = client.call_with(ResetKeys, &request).send().await;
    let outcome = outcome
        .context("the reset may be incomplete: run `kepler login` with the API token, and repeat it")?;
    let saved = update_login(client.login(), &outcome);
    // The new key is shown also if it could not be saved.
    print_outcome(output, &outcome, matches!(saved, Ok(true)))?;
    saved.map(drop).context("the keys were reset, but the login was not saved: run `kepler login`")
}

/// `is_saved` says whether the saved login has the caller's key.
pub fn print_outcome(output: &Output, outcome: &KeyResetOutcome, is_saved: bool) -> Result<()> {
    output.print(outcome, |outcome| report(outcome, is_saved))?;
    for text in &outcome.warnings {
        output.warn(&json!({ "type": "warning", "warning": "not_replaced", "text": text }), text);
    }
    Ok(())
}

/// Gives the saved login the new certificate and key, as far as it has those that were `used`. Returns whether it has the
/// caller's key.
fn update_login(used: &Login, outcome: &KeyResetOutcome) -> Result<bool> {
    let Ok(path) = login::path() else { return Ok(false) };
    let Some(mut saved) = Login::load(&path)? else { return Ok(false) };
    let has_same_key = saved.token == used.token;
    let is_for_this_cluster = saved.is_for(&used.url) || (has_same_key && outcome.token.is_some());
    if !is_for_this_cluster {
        return Ok(false);
    }
    if let Some(cluster) = &mut saved.cluster {
        cluster.certificate = outcome.certificate.clone();
    }
    if has_same_key && outcome.token.is_some() {
        saved.token.clone_from(&outcome.token);
    }
    saved.save(&path)?;
    Ok(has_same_key)
}

fn effects(preview: &KeyResetPreview) -> String {
    let review = &preview.review;
    let mut lines = vec![
        format!(
            "This ends {}, {}, {}, {} and {}.",
            count(preview.keys, "key"),
            count(preview.devices, "device"),
            count(preview.links, "link"),
            count(preview.public_folders, "public folder"),
            count(preview.invitations, "invitation"),
        ),
        format!(
            "It removes {} and all second factors, and pauses {}.",
            count(review.admins.len() as u64, "admin password"),
            count(review.backups.len() as u64, "backup"),
        ),
        "Files, users and shared folders stay.".to_owned(),
        "For all steps after a theft, see docs/guide/THEFT.md (in the web UI: /settings/guide/theft)."
            .to_owned(),
    ];
    if preview.starts_anew {
        let text = "The cluster key was overwritten, so backups, alerts and dynamic DNS must be set up again. If you have the \
                    old key, put it back instead, as CLUSTER_KEY=NEW,OLD.";
        lines.push(text.to_owned());
    }
    if !review.absent_members.is_empty() {
        let absent = list(&review.absent_members);
        lines.push(format!("Members that are down accept the old keys until they have caught up: {absent}."));
    }
    lines.join("\n")
}

fn lists(review: &KeyResetReview) -> String {
    let mut parts = vec![format!("Check for what a thief has added.\n\nMachines: {}", list(&review.members))];
    if !review.used_invitations.is_empty() {
        let used = review.used_invitations.iter();
        let rows = used.map(|used| [used.node.to_string(), used.used_at.to_seconds_string()]);
        parts.push(table(["INVITED MACHINE", "GOT THE SECRETS AT"], rows));
    }
    if !review.users.is_empty() {
        let rows = review.users.iter().map(|user| {
            let added = user.created_at.to_seconds_string();
            let grants = if user.grants.is_empty() { "-".to_owned() } else { rights(&user.grants) };
            [user.name.to_string(), added, user.home.to_string(), grants]
        });
        parts.push(table(["USER", "ADDED", "HOME", "MAY ALSO"], rows));
    }
    if !review.alerts.is_empty() {
        let rows = review.alerts.iter().map(|alert| [alert.id.clone(), alert.server.clone()]);
        parts.push(table(["ALERT", "SERVER"], rows));
    }
    if !review.backups.is_empty() {
        let rows = review.backups.iter().map(|backup| [backup.name.clone(), backup.target.clone()]);
        parts.push(table(["BACKUP", "TARGET"], rows));
    }
    parts.join("\n\n")
}

fn report(outcome: &KeyResetOutcome, is_saved: bool) -> String {
    let review = &outcome.review;
    let mut lines = vec![
        format!("\nAll keys were reset. {}\n", lists(review)),
        "If a machine or its time is unknown to you, lock it out.".to_owned(),
    ];
    if is_saved {
        lines.push(
            "Your saved login keeps working. Run `kepler login` again on all other computers.".to_owned(),
        );
    } else if let Some(token) = &outcome.token {
        lines.push(format!("Your new key is shown only once: {token}"));
    }
    lines.extend(remedy_lines(&outcome.remedies));
    lines.join("\n")
}
