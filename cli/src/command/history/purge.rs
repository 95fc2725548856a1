//! `kepler rm --purge`: destroys versions for good.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use kepler_protocol::access::Right;
use kepler_protocol::api::endpoint::PurgeVersions;
use kepler_protocol::api::{PurgeRequest, PurgeScope};
use kepler_requests::given::{no_such, parse};
use kepler_requests::{Cause, Client, Failure};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count};
use serde_json::json;

use super::password::with_password;
use super::{explain_any_folder, folder_parameter};
use crate::args::Purge;
use crate::command::caller;
use crate::command::folders::{Total, follow};
use crate::command::target::explain_missing;

/// What `kepler rm` was given beside the names.
pub struct Flags {
    /// Which versions are destroyed.
    pub purge: Purge,
    /// The names may be folders.
    pub recursive: bool,
    /// Do not ask.
    pub force: bool,
    /// Only list what would be destroyed.
    pub dry_run: bool,
    /// Only this version.
    pub version: Option<String>,
}

/// Purges files, and with `recursive` folders. At a terminal it asks first.
///
/// # Errors
/// The answer is no, a name has nothing to purge, or some versions are protected.
pub async fn run(client: &Client, output: &Output, names: &[String], flags: Flags) -> Result<()> {
    let Flags { purge, recursive, force, dry_run, version } = flags;
    let (scope, what) = match (purge, &version) {
        (_, Some(version)) => (PurgeScope::All, format!("version {version} of")),
        (Purge { deleted: true, .. }, _) => (PurgeScope::Trash, "the deleted files in".to_owned()),
        (Purge { keep_current: true, .. }, _) => {
            (PurgeScope::History, "all earlier versions and deleted files in".to_owned())
        }
        _ => (PurgeScope::All, "all current, earlier and deleted files in".to_owned()),
    };
    // An unset shell variable must not stand for everything.
    if names.iter().any(String::is_empty) {
        return Err(Failure::Usage("the name is empty: write / to purge the whole store".to_owned()).into());
    }
    let mut cursor = None;
    if !force && !dry_run && is_interactive(output.is_json()) {
        cursor = Some(client.cursor().await?);
        require_yes(&format!("destroy {what} {}? This cannot be undone.", names.join(", "))).await?;
    }
    for given in names {
        let request = |name: String| PurgeRequest {
            name,
            version: version.clone(),
            scope,
            unchanged_since: cursor.clone(),
            dry_run,
        };
        let is_folder = given.ends_with('/');
        if is_folder && !recursive {
            return Err(Failure::Usage(format!("{given} is a folder: add -r to purge its contents")).into());
        }
        if recursive && purge_one(client, output, &request(folder_parameter(given)?)).await? > 0 {
            continue;
        }
        // Permissions on a folder, such as a home, do not cover a file of the same name.
        let is_only_folder =
            is_folder || recursive && !caller::of(client).await.may(Right::Write, &parse(given)?);
        let purged = match is_only_folder {
            true => Err(no_such(given)),
            false => purge_one(client, output, &request(parse(given)?.to_string())).await,
        };
        match purged {
            // An empty trash is no failure.
            Err(error) if recursive && scope != PurgeScope::All && Cause::of(&error) == Cause::NotFound => {
                let line = json!({ "purged": given, "done": 0, "failed": 0 });
                output.print(&line, |_| format!("{given}: nothing to purge"))?;
            }
            Err(error) if is_only_folder => return Err(error),
            Err(error) => {
                let error = match scope {
                    PurgeScope::All => error,
                    PurgeScope::History => explain_missing(error, format!("{given} has no earlier versions")),
                    PurgeScope::Trash => explain_missing(error, format!("{given} is not in the trash")),
                };
                return Err(explain_any_folder(client, error, &parse(given)?, "add -r to purge it").await);
            }
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Sends one request, and returns the number of names that it purged or had to keep.
async fn purge_one(client: &Client, output: &Output, request: &PurgeRequest) -> Result<u64> {
    let lines = with_password(client, || client.call_with(PurgeVersions, request).open()).await?;
    let name = &request.name;
    let bar = output.counter(if name.ends_with('/') { "names" } else { "versions" });
    let total = follow(lines, output, &bar, &mut BTreeSet::new()).await;
    bar.finish_and_clear();
    let Total { done, failed, kept } =
        total.with_context(|| format!("{name} was only partly purged: run the same command again"))?;
    if done + failed > 0 && !request.dry_run {
        let line = json!({ "purged": name, "done": done, "failed": failed });
        output.print(&line, |_| format!("{name} purged: {}", count(done, "name")))?;
    }
    if failed == 0 { Ok(done + kept) } else { Err(Failure::AlreadyReported(1).into()) }
}
