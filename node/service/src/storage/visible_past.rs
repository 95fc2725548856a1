//! The past versions that one caller sees, given where their files were moved later.

use std::collections::BTreeSet;

use kepler_catalog::history::PastVersion;
use kepler_records::history::as_of::was_moved;
use kepler_records::history::object_version::Entry;
use kepler_records::history::trail::{MAX_VERSIONS, Onward, Trail};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_store::{NameHistory, Select};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::Past;
use crate::ReadError;

/// Reads the moves that [`HistoryAccess`] needs for its decisions. It remembers them, so use one for each name of a listing.
pub struct VisiblePast<'a> {
    past: &'a Past,
    access: &'a HistoryAccess,
    onward: Onward,
}

impl Past {
    pub(crate) fn visible_to<'a>(&'a self, access: &'a HistoryAccess) -> VisiblePast<'a> {
        VisiblePast { past: self, access, onward: Onward::default() }
    }
}

impl VisiblePast<'_> {
    /// Whether the newest versions of a name prove that the caller sees all of them.
    pub fn sees_all(&self, NameHistory { name, past, more, .. }: &NameHistory) -> bool {
        let may_have_left = |past: &PastVersion| was_moved(past) && self.access.came_after(past.ended_at());
        let may_have_older = *more && self.access.came_after(UnixMillis(0));
        self.access.sees_all(name) && !may_have_older && !past.iter().any(may_have_left)
    }

    pub async fn sees(&mut self, past: &PastVersion) -> Result<bool, ReadError> {
        if !self.access.came_after(past.ended_at()) {
            return Ok(self.access.sees(past));
        }
        loop {
            let name = match self.onward.moves(past) {
                Ok(moves) => return Ok(self.access.sees_after(past, &moves)),
                Err(name) => name.clone(),
            };
            let history = self.past.of_name(&name, Select::All, None, MAX_VERSIONS).await?;
            self.onward.supply(name, history.past);
        }
    }

    pub async fn sees_any(&mut self, versions: &[PastVersion]) -> Result<bool, ReadError> {
        for past in versions {
            if self.sees(past).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Those of `versions` that the caller sees.
    pub async fn filter(&mut self, versions: Vec<PastVersion>) -> Result<Vec<PastVersion>, ReadError> {
        let mut visible = Vec::new();
        for past in versions {
            if self.sees(&past).await? {
                visible.push(past);
            }
        }
        Ok(visible)
    }

    /// The past version of a version of `name`, if the caller sees it.
    pub async fn get(&mut self, name: &Name, dot: Dot) -> Result<Option<PastVersion>, ReadError> {
        Ok(match self.past.get(name, dot).await? {
            Some(past) if self.sees(&past).await? => Some(past),
            _ => None,
        })
    }

    /// Whether the caller may read a name, but not a version that ended at `ended_at`. It need not have left a past version.
    pub async fn hides(&mut self, name: &Name, dot: Dot, ended_at: UnixMillis) -> Result<bool, ReadError> {
        if self.access.reads(name)
            && self.access.came_after(ended_at)
            && let Some(past) = self.past.get(name, dot).await?
            && !self.sees(&past).await?
        {
            return Ok(true);
        }
        Ok(self.access.begins_after(name, ended_at))
    }

    /// Whether an S3 version or delete marker is shown.
    pub async fn shows(&mut self, name: &Name, entry: &Entry) -> Result<bool, ReadError> {
        let ended_at = if entry.is_marker() { Some(entry.created_at) } else { entry.noncurrent_since };
        let Some(ended_at) = ended_at else { return Ok(true) };
        Ok(!self.hides(name, entry.dot, ended_at).await?)
    }

    /// The same for an entry of a chain. Deleting a marker brings back the version `below` it, so that has to be shown too.
    pub async fn shows_above(
        &mut self,
        name: &Name,
        entry: &Entry,
        below: Option<&Entry>,
    ) -> Result<bool, ReadError> {
        Ok(match below.filter(|below| entry.is_marker() && !below.is_marker()) {
            Some(below) if !self.shows(name, below).await? => false,
            _ => self.shows(name, entry).await?,
        })
    }

    /// The versions that the files of a name had under earlier names.
    pub async fn trail(&mut self, name: &Name) -> Result<Trail, ReadError> {
        let mut trail = self.past.trail(name, |past| self.access.sees(past)).await?;
        let hidden = self.hidden_in(&trail).await?;
        trail.retain(|past| !hidden.contains(&past.dot()));
        Ok(trail)
    }

    /// The versions of a trail that the caller does not see.
    pub async fn hidden_in(&mut self, trail: &Trail) -> Result<BTreeSet<Dot>, ReadError> {
        let mut hidden = BTreeSet::new();
        for past in trail.versions() {
            if !self.sees(past).await? {
                hidden.insert(past.dot());
            }
        }
        Ok(hidden)
    }
}
