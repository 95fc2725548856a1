//! Reads S3's versions and delete markers ([`kepler_records::history::object_version`]), in bounded memory.

mod listing;

use std::sync::Arc;

use kepler_catalog::command::Consistency;
use kepler_records::history::object_lock;
use kepler_records::history::object_lock::{States, VersionKey, VersionState};
use kepler_records::history::object_version::{Chain, Entry, Part, VersionId, Versioning, Write};
use kepler_store::{NameHistory, Select};
use kepler_types::name::Name;
use kepler_types::version::Dot;

pub use self::listing::{VersionPage, VersionQuery, VersionRow};
use super::past_versions::Past;
use crate::storage::records::Records;
use crate::{Limits, ReadError};

/// The versions of objects in versioned buckets.
pub struct Chains {
    past: Arc<Past>,
    records: Records,
    limits: Limits,
}

impl Chains {
    pub const fn new(past: Arc<Past>, records: Records, limits: Limits) -> Self {
        Self { past, records, limits }
    }

    /// A part of the versions of a name, with every change that was acknowledged.
    pub async fn chain(
        &self,
        name: &Name,
        versioning: &Versioning,
        part: Part<'_>,
    ) -> Result<Chain, ReadError> {
        self.sync().await?;
        self.local_chain(name, versioning, part).await
    }

    /// A version or delete marker by its id. With [`Consistency::Local`], a node that holds it needs no majority.
    pub async fn find(
        &self,
        name: &Name,
        versioning: &Versioning,
        id: VersionId,
        least: Consistency,
    ) -> Result<Option<Entry>, ReadError> {
        let part = Part { ids: &[id], length: 0 };
        // The id `null` can pass to a later version.
        if least == Consistency::Local && id != VersionId::Null {
            let consistency = self.past.sync().await?;
            match self.local_chain(name, versioning, part).await?.find(id) {
                found if consistency == Consistency::Majority => return Ok(found.cloned()),
                Some(entry) if !self.may_be_removed(name, entry).await? => return Ok(Some(entry.clone())),
                _ => {}
            }
        }
        Ok(self.chain(name, versioning, part).await?.find(id).cloned())
    }

    /// Whether a version is marked as removed, by a majority read. Without a majority the answer is no, so that the version
    /// stays readable.
    async fn may_be_removed(&self, name: &Name, entry: &Entry) -> Result<bool, ReadError> {
        let key = VersionKey { name: name.clone(), identity: entry.identity };
        match self.state(&key, Consistency::Majority).await {
            Err(ReadError::NoQuorum { .. }) => Ok(false),
            state => Ok(state?.is_some_and(|state| state.removed.is_some())),
        }
    }

    /// A part of the versions of a name in this node's catalog.
    pub async fn local_chain(
        &self,
        name: &Name,
        versioning: &Versioning,
        part: Part<'_>,
    ) -> Result<Chain, ReadError> {
        // The sweep deletes a removal flag after its past versions, so the flags are read first.
        let states = self.local_states(name).await?;
        let history = self.past.of_name(name, Select::All, None, self.limits.versions_at_once).await?;
        self.chain_of(history, &states, versioning, part).await
    }

    /// The lock and tags of a version, if they were changed since it was written.
    pub async fn state(
        &self,
        key: &VersionKey,
        least: Consistency,
    ) -> Result<Option<VersionState>, ReadError> {
        let stored = match least {
            Consistency::Majority => self.records.get::<VersionState>(key).await?,
            Consistency::Local => self.records.get_local::<VersionState>(key).await?,
        };
        Ok(stored.map(|stored| stored.value))
    }

    /// Catches up with a majority. An incomplete list of versions would make a wrong one current.
    async fn sync(&self) -> Result<(), ReadError> {
        self.past.sync_with_majority().await
    }

    async fn local_states(&self, name: &Name) -> Result<States, ReadError> {
        Ok(object_lock::states_of(name, self.records.scan_prefix(&VersionKey::prefix(name)).await?)?)
    }

    /// Reads on from the first page of a name's history, as far as `part` needs.
    async fn chain_of(
        &self,
        mut history: NameHistory,
        states: &States,
        versioning: &Versioning,
        part: Part<'_>,
    ) -> Result<Chain, ReadError> {
        let name = history.name.clone();
        let is_removed = |identity: Dot| states.get(&identity).is_some_and(|state| state.removed.is_some());
        let mut writes: Vec<Write> = history.live.iter().filter_map(Write::live).collect();
        loop {
            writes.extend(history.past.iter().map(Write::past));
            let Some(read_to) = history.past.last().filter(|_| history.more).map(|last| last.position())
            else {
                return Ok(Chain::new(&name, versioning, writes, is_removed));
            };
            if let Some(chain) = Chain::of_part(&name, versioning, &mut writes, is_removed, part, read_to) {
                return Ok(chain);
            }
            history =
                self.past.of_name(&name, Select::All, Some(read_to), self.limits.versions_at_once).await?;
        }
    }
}
