//! What has ended under the names of the [log of changes](super::changes), for the search for mass deletions.

use kepler_catalog::history::PastVersion;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use rusqlite::Connection;

use super::history::{Select, history_of};
use super::queries::CatalogTables;
use crate::database::columns::{all, name_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// The latest past versions that are read of a name.
const MAX_VERSIONS: usize = 16;

/// The most earlier names under which a file is followed back.
const MAX_FORMER_NAMES: usize = 4;

const LAST_MOVED_FROM: &str =
    "SELECT name FROM past INDEXED BY past_moved WHERE moved_to = ?1 ORDER BY ended_at DESC LIMIT 2";

/// The latest past versions of a name.
#[derive(Debug, Default)]
pub struct LatestEndings {
    /// Those that this node has stored lately, oldest first.
    pub new: Vec<PastVersion>,
    /// If there are any: the others, and those of the names from which files were moved to it.
    pub earlier: Vec<PastVersion>,
}

impl CatalogTables {
    /// One entry for each name. A past version is new if this node has stored it from `since` on.
    pub async fn latest_endings(
        &self,
        names: Vec<Name>,
        since: UnixMillis,
    ) -> Result<Vec<LatestEndings>, DatabaseError> {
        self.db
            .query(move |db| {
                in_snapshot(db, |db| names.into_iter().map(|name| of_name(db, name, since)).collect())
            })
            .await
    }
}

fn of_name(db: &Connection, name: Name, since: UnixMillis) -> Result<LatestEndings, DatabaseError> {
    let history = history_of(db, name.clone(), &Select::All, None, MAX_VERSIONS)?;
    let mut endings = LatestEndings::default();
    for (past, learned_at) in history.past.into_iter().zip(history.learned_at).rev() {
        if learned_at >= since { endings.new.push(past) } else { endings.earlier.push(past) }
    }
    if endings.new.is_empty() {
        return Ok(LatestEndings::default());
    }
    let mut names = vec![name];
    let mut next = 0;
    while let Some(to) = names.get(next) {
        for from in all(db, LAST_MOVED_FROM, [to.as_str()], |row| name_at(row, 0))? {
            if names.len() <= MAX_FORMER_NAMES && !names.contains(&from) {
                endings.earlier.extend(history_of(db, from.clone(), &Select::All, None, MAX_VERSIONS)?.past);
                names.push(from);
            }
        }
        next += 1;
    }
    Ok(endings)
}
