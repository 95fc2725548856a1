//! Takes what a page of the feed says of whole folders into the state.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use kepler_protocol::api::Changes;
use kepler_protocol::name::Name;
use kepler_sync::Moves;

use super::access::Scope;
use crate::two_way::disk::RuleFollower;
use crate::two_way::state::State;

/// The key of the [`Moves`].
const MOVES: &str = "moves";

/// The key of the last known names of the user's shared folders, by their ids.
const SHARED_FOLDERS: &str = "shared_folders";

/// The synchronized folder is a shared one, or lies in one, and that has a new name.
#[derive(Debug, thiserror::Error)]
#[error("kepler:{from} was renamed, so the sync continues with kepler:{to}")]
pub struct FolderRenamed {
    from: String,
    pub to: String,
}

pub fn load(state: &State) -> Result<Moves> {
    Ok(state.get(MOVES)?.unwrap_or_default())
}

pub fn save(state: &State, moves: &Moves) -> Result<()> {
    state.set(MOVES, moves)
}

pub(super) fn forget_shared_folders(state: &State) -> Result<()> {
    state.remove(SHARED_FOLDERS)
}

/// The rename of the synchronized folder itself, if a page shows one.
pub(super) fn own_rename(state: &State, prefix: &str, page: &Changes) -> Result<Option<FolderRenamed>> {
    let renames = shared_renames(state, page)?.into_iter();
    let around = renames.filter(|(from, _)| prefix.starts_with(from.as_str()));
    Ok(around.max().map(|(from, to)| FolderRenamed {
        from: prefix.to_owned(),
        to: format!("{to}{}", &prefix[from.as_str().len()..]),
    }))
}

/// The paths of the folders that a running move or delete is changing.
pub(super) fn running(prefix: &str, page: &Changes) -> impl Iterator<Item = String> {
    page.moving.iter().filter_map(move |folder| folder.strip_prefix(prefix)).map(str::to_owned)
}

/// Records the moves of a page whose changes are applied.
pub(super) fn note(
    state: &State,
    prefix: &str,
    scope: &Scope,
    page: &Changes,
    rules: RuleFollower<'_>,
) -> Result<()> {
    let mut moves = load(state)?;
    moves.running = running(prefix, page).collect();
    let shared = page.shared_folders.values().filter_map(|name| name.as_str().strip_prefix(prefix));
    moves.shared = shared.filter(|path| !path.is_empty()).map(str::to_owned).collect();
    for moved in &page.moved {
        let Some((from, to)) = paths(prefix, &moved.from, &moved.to) else { continue };
        rules.follow_stored(from, to, false)?;
        moves.redirect(&[(from, to)]);
        let old = state.entry(from)?;
        if moved.versions.iter().any(|version| old.base_version() == Some(version)) {
            moves.note_rename(&old, to);
        }
    }
    // These names are the present ones, which no earlier move may redirect.
    if !page.more && !page.shared_folders.is_empty() {
        let renames = shared_renames(state, page)?;
        let renames: Vec<_> = renames.iter().filter_map(|(from, to)| paths(prefix, from, to)).collect();
        renames.iter().try_for_each(|(from, to)| rules.follow_stored(from, to, true))?;
        note_shared_renames(state, scope, &renames, &mut moves)?;
        note_new_shares(state, prefix, page, &mut moves)?;
        let known = known_shares(state)?.unwrap_or_default();
        let mut shares = granted_shares(known, prefix, scope);
        shares.extend(page.shared_folders.clone());
        state.set(SHARED_FOLDERS, &shares)?;
    } else if !page.more && known_shares(state)?.is_none() {
        state.set(SHARED_FOLDERS, &page.shared_folders)?;
    }
    save(state, &moves)
}

/// `None` before the first read of the feed, and in a state of an earlier release.
fn known_shares(state: &State) -> Result<Option<BTreeMap<String, Name>>> {
    state.get(SHARED_FOLDERS)
}

/// The known folders that the scope still grants by name. A page omits a folder that was renamed during its request, because the
/// request's permissions lack the new name. The sync must remember that folder to recognise the rename in the next page.
fn granted_shares(mut known: BTreeMap<String, Name>, prefix: &str, scope: &Scope) -> BTreeMap<String, Name> {
    known.retain(|_, name| scope.parts().any(|part| name.as_str().strip_prefix(prefix) == Some(part)));
    known
}

/// No folder is new to a first sync. Its user may want the merge, so the planner [asks](kepler_sync::namesakes).
fn note_new_shares(state: &State, prefix: &str, page: &Changes, moves: &mut Moves) -> Result<()> {
    let Some(known) = known_shares(state)? else { return Ok(()) };
    let new = page.shared_folders.iter().filter(|(id, _)| !known.contains_key(*id));
    let paths: BTreeSet<&str> = new.filter_map(|(_, name)| name.as_str().strip_prefix(prefix)).collect();
    for path in paths {
        if !path.is_empty() && state.synchronized_names(path)? == 0 {
            moves.note_new_share(&state.entry(path)?);
        }
    }
    Ok(())
}

fn note_shared_renames(
    state: &State,
    scope: &Scope,
    renames: &[(&str, &str)],
    moves: &mut Moves,
) -> Result<()> {
    moves.redirect(renames);
    for (from, to) in renames {
        moves.note_rename(&state.entry(from)?, to);
        if !scope.contains(from) {
            // No page will show that these names have ended.
            for path in state.all_in(from)? {
                state.update(&path, |entry| entry.relist(None))?;
            }
        }
    }
    for (from, to) in renames {
        moves.note_occupant(from, &state.entry(to)?);
    }
    Ok(())
}

/// The old and the new names of the shared folders that were renamed since the last page.
fn shared_renames(state: &State, page: &Changes) -> Result<Vec<(Name, Name)>> {
    let known = known_shares(state)?.unwrap_or_default();
    let names = known.into_iter().filter_map(|(id, old)| Some((old, page.shared_folders.get(&id)?.clone())));
    Ok(names.filter(|(old, new)| old != new).collect())
}

/// The paths of a move within the synchronized folder.
fn paths<'a>(prefix: &str, from: &'a Name, to: &'a Name) -> Option<(&'a str, &'a str)> {
    let path = |name: &'a Name| name.as_str().strip_prefix(prefix).filter(|path| !path.is_empty());
    path(from).zip(path(to))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_share_that_a_page_omits_is_remembered_only_while_the_scope_names_it() {
        let known = || from_value(json!({ "1": "top/renamed/", "2": "top/revoked/" })).unwrap();
        let member = from_value(json!({ "digest": "d", "parts": ["anna/", "renamed/"] })).unwrap();
        assert_eq!(Vec::from_iter(granted_shares(known(), "top/", &member).into_keys()), ["1"]);
        assert!(granted_shares(known(), "top/", &Scope::default()).is_empty());
    }
}
