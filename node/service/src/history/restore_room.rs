//! Reserves room in quotas for what a restore adds in the end.
//!
//! A restore may create files before it deletes others, and may bring back versions that a snapshot makes count already. So
//! its writes are not admitted one by one, unless their sum does not fit. A folder's history never refuses them.

use kepler_base::clock::wall_clock;
use kepler_records::history::space::Growth;
use kepler_types::name::Name;
use kepler_types::quota::Quota;
use kepler_types::version::Content;

use crate::WriteError;
use crate::storage::Storage;
use crate::storage::admission::QuotaReservation;

/// Changes that are weighed by one procedure.
const CHANGES_AT_ONCE: usize = 512;

/// Makes reservations.
pub struct RestoreRooms(pub(super) Storage);

/// The reservations of one restore, which last until it is dropped.
#[derive(Default)]
pub struct RestoreRoom {
    reserved: Vec<QuotaReservation>,
    /// The folders in whose quotas the restore does not fit.
    too_small: Vec<Name>,
}

/// The changes of a restore that is about to begin.
pub struct RestorePlan<'a> {
    base: &'a Storage,
    quotas: Vec<Quota>,
    growth: Growth,
    /// The changes that are not in `growth` yet.
    changes: Vec<(Name, Option<Content>)>,
}

impl RestoreRooms {
    /// An empty plan for the names that begin with `prefix`.
    pub async fn plan(&self, prefix: &str) -> Result<RestorePlan<'_>, WriteError> {
        let mut quotas = self.0.handles.store.quotas().all().await?;
        quotas.retain(|quota| {
            prefix.starts_with(quota.folder.as_str()) || quota.folder.as_str().starts_with(prefix)
        });
        Ok(RestorePlan { base: &self.0, growth: Growth::new(&quotas), quotas, changes: Vec::new() })
    }
}

impl RestorePlan<'_> {
    /// Whether a quota applies. Otherwise no change has to be added.
    pub const fn has_quota(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// Adds a change that gives a name a content, or deletes it.
    pub async fn add(&mut self, name: Name, content: Option<Content>) -> Result<(), WriteError> {
        if self.growth.covers(&name) {
            self.changes.push((name, content));
        }
        if self.changes.len() >= CHANGES_AT_ONCE { self.weigh().await } else { Ok(()) }
    }

    /// Reserves room for the changes.
    pub async fn reserve(mut self) -> Result<RestoreRoom, WriteError> {
        let admission = &self.base.admission;
        let mut room = RestoreRoom::default();
        self.weigh().await?;
        let growing = self.quotas.iter().filter(|quota| !quota.admits(self.growth.of(quota), 0));
        admission.recount(growing.cloned().collect()).await;
        // A reservation also counts in the folders above it, so those come first.
        for quota in &self.quotas {
            match admission.reserve(&quota.folder, self.growth.of(quota)).await? {
                Some(reserved) => room.reserved.push(reserved),
                None => room.too_small.push(quota.folder.clone()),
            }
        }
        Ok(room)
    }

    async fn weigh(&mut self) -> Result<(), WriteError> {
        if !self.changes.is_empty() {
            let weighing =
                std::mem::take(&mut self.growth).with(std::mem::take(&mut self.changes), wall_clock());
            self.growth = self.base.procedures.run(weighing, None).await?;
        }
        Ok(())
    }
}

impl RestoreRoom {
    /// Whether a write of this name needs no admission of its own.
    pub fn covers(&self, name: &Name) -> bool {
        !self.reserved.is_empty()
            && !self.too_small.iter().any(|folder| name.as_str().starts_with(folder.as_str()))
    }
}
