//! Which folder of the store a local folder is synchronized with.

use anyhow::{Result, bail};
use kepler_protocol::access::Caller;
use kepler_protocol::api::Me;
use kepler_protocol::api::endpoint::GetMe;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;

use super::folder_rename::have_moved;
use super::moves;
use crate::two_way::state::{Home, Settings, State};

/// The prefix to use: the remembered one, or the `given` one. A user who has no permission for that gets the folder of the
/// same name in their home.
pub async fn choose(client: &Client, output: &Output, home: &Home, given: Option<&str>) -> Result<String> {
    let Settings { folder, given_folder, former_folders, .. } = Settings::load(home)?;
    match (folder, given) {
        (Some(folder), None) => Ok(folder),
        (Some(folder), given) if given == given_folder.as_deref() => Ok(folder),
        (Some(folder), Some(given)) if former_folders.iter().any(|former| former == given) => {
            output.note(&format!("kepler:{given} was renamed, so kepler:{folder} is used"));
            Ok(folder)
        }
        (Some(_), Some(given)) => Ok(given.to_owned()),
        (None, Some(given)) => {
            // If no node answers, the sync itself reports that.
            let me = client.call(GetMe).send().await.ok();
            let Some(own) = me.and_then(|me| in_home(me, given)) else { return Ok(given.to_owned()) };
            output
                .note(&format!("you have no access to kepler:{given}, so kepler:{own} in your home is used"));
            Ok(own)
        }
        (None, None) => {
            home.has_state()?;
            let root = home.root.display();
            bail!(Failure::Usage(format!("{root} has no two-way sync yet: give kepler:FOLDER as well")))
        }
    }
}

/// The remembered prefix, if it differs from `prefix` because the store's folder was renamed to that.
pub async fn old_name(client: &Client, home: &Home, prefix: &str) -> Result<Option<String>> {
    let Some(old) = Settings::load(home)?.folder.filter(|old| old != prefix) else { return Ok(None) };
    // Without proof of a rename, opening the folder refuses the other name.
    let is_renamed = is_renamed(client, home, &old, prefix).await.unwrap_or(false);
    Ok(is_renamed.then_some(old))
}

async fn is_renamed(client: &Client, home: &Home, from: &str, to: &str) -> Result<bool> {
    let state = State::open(&home.database())?;
    let page = client.sync_changes(from, None, false, None).await?.page;
    match moves::own_rename(&state, from, &page)? {
        Some(renamed) => Ok(renamed.to == to),
        None => have_moved(client, &state, from, to).await,
    }
}

fn in_home(Me { grants, user, .. }: Me, prefix: &str) -> Option<String> {
    let home = user?.home;
    // `kepler:family` is more likely a misspelling of `Family` than a new folder.
    let top = |path: &str| path.split('/').next().map(str::to_lowercase);
    let is_meant = grants.iter().any(|grant| top(&grant.on) == top(prefix));
    if is_meant || (Caller { grants, ..Caller::root() }).touches(prefix) {
        return None;
    }
    Some(format!("{}/{prefix}", home.as_str().trim_end_matches('/')))
}
