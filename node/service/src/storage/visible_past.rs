//! The past versions that one caller sees, given where their files were moved later.

use kepler_catalog::history::PastVersion;
use kepler_records::history::object_version::Entry;
use kepler_records::history::trail::Trail;
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::Past;
use crate::ReadError;

/// Reads the moves that [`HistoryAccess`] needs for its decisions.
#[derive(Clone, Copy)]
pub struct VisiblePast<'a> {
    past: &'a Past,
    access: &'a HistoryAccess,
}

impl Past {
    pub(crate) const fn visible_to<'a>(&'a self, access: &'a HistoryAccess) -> VisiblePast<'a> {
        VisiblePast { past: self, access }
    }
}

impl VisiblePast<'_> {
    pub async fn sees(self, past: &PastVersion) -> Result<bool, ReadError> {
        let Self { access, .. } = self;
        Ok(access.sees(past)
            && (!access.came_after(past.ended_at())
                || access.sees_after(past, &Box::pin(self.past.later_moves(past)).await?)))
    }

    pub async fn sees_any(self, versions: &[PastVersion]) -> Result<bool, ReadError> {
        for past in versions {
            if self.sees(past).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Those of `versions` that the caller sees.
    pub async fn filter(self, versions: Vec<PastVersion>) -> Result<Vec<PastVersion>, ReadError> {
        let mut visible = Vec::new();
        for past in versions {
            if self.sees(&past).await? {
                visible.push(past);
            }
        }
        Ok(visible)
    }

    /// The past version of a version of `name`, if the caller sees it.
    pub async fn get(self, name: &Name, dot: Dot) -> Result<Option<PastVersion>, ReadError> {
        Ok(match self.past.get(name, dot).await? {
            Some(past) if self.sees(&past).await? => Some(past),
            _ => None,
        })
    }

    /// Whether the caller may read a name, but not a version that ended at `ended_at`. It need not have left a past version.
    pub async fn hides(self, name: &Name, dot: Dot, ended_at: UnixMillis) -> Result<bool, ReadError> {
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
    pub async fn shows(self, name: &Name, entry: &Entry) -> Result<bool, ReadError> {
        let ended_at = if entry.is_marker() { Some(entry.created_at) } else { entry.noncurrent_since };
        let Some(ended_at) = ended_at else { return Ok(true) };
        Ok(!self.hides(name, entry.subject(), ended_at).await?)
    }

    /// The versions that the files of a name had under earlier names.
    pub async fn trail(self, name: &Name) -> Result<Trail, ReadError> {
        let mut trail = Trail::to(name.clone());
        while let Some(need) = trail.need() {
            trail.supply(self.filter(self.past.for_trail(need).await?).await?, |_| true);
        }
        Ok(trail)
    }
}
