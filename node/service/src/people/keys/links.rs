//! Ends a share link with its file or folder.
//!
//! A link is *bound* to the identity of each target (`Version::file`); that of a folder is its marker's. It works only
//! while every target still has that identity. No delete or move has to know about links, so none can forget them.
//! Only [an editor's save](super::saves) binds a link to another file.
//!
//! [`kepler_records::rights`] decides whether a link has ended. The sweep only records, as a revocation, that it has lost
//! its target.
//!
//! A stored link of an earlier release may be unbound. It works by name until its first use or a chore binds it.

mod ended_links;
mod linked_names;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::keys::{EditorSave, EditorSaves, LinkSelection, bind_link};
use kepler_records::rights::{Credential, Ended, Facts, rights};
use kepler_records::sharing::person::rights_on;
use kepler_types::access::{Key, KeyId, KeyKind, Right};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;
use kepler_types::record::EncodedRecord;
use tracing::{debug, info};

use super::key_records::KeyRecords;
use super::known::KnownKeys;
use super::rights::{AT_ONCE, RightsReader};
use crate::storage::{Names, Procedures, Records};
use crate::{Limits, ListQuery, MissingResource, ReadError, WriteError};

/// The targets of share links.
pub(crate) struct Links {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) limits: Limits,
    pub(super) known: Arc<KnownKeys>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) rights: Arc<RightsReader>,
    /// Whether the links of earlier releases have been bound.
    pub(super) has_bound_links: AtomicBool,
}

impl Links {
    /// The present identities of the `names` of a new selection, which must exist.
    pub(super) async fn select(&self, names: BTreeSet<Name>) -> Result<LinkSelection, WriteError> {
        self.key_records.track_files().await?;
        let items = stream::iter(names).map(|name| async move {
            match self.identify(&name).await? {
                Some(file) => Ok((name, file)),
                None => Err(WriteError::NotFound(MissingResource::Name(name))),
            }
        });
        Ok(LinkSelection(items.buffered(AT_ONCE).try_collect().await?))
    }

    /// Binds a new link to all its targets. A missing folder is made if `may_make` allows it, and anything else that is
    /// missing is refused.
    pub(super) async fn bind_new(
        &self,
        link: &mut Key,
        may_make: impl Fn(&Name) -> bool,
    ) -> Result<(), WriteError> {
        self.bind(link, may_make).await?;
        match link.unbound().next() {
            Some(missing) if link.targets.is_some() => {
                Err(WriteError::NotFound(MissingResource::Name(missing)))
            }
            _ => Ok(()),
        }
    }

    /// Binds a link to those of its unbound targets that exist, or are folders that `may_make` allows.
    async fn bind(&self, key: &mut Key, may_make: impl Fn(&Name) -> bool) -> Result<(), WriteError> {
        if !key.needs_binding() {
            return Ok(());
        }
        self.key_records.track_files().await?;
        let unbound: Vec<Name> = key.unbound().collect();
        let targets = key.targets.get_or_insert_with(BTreeMap::new);
        for name in unbound {
            let file = match self.identify(&name).await? {
                None if name.is_folder() && may_make(&name) && !self.has_file_named_like(&name).await? => {
                    self.write_marker(&name).await?
                }
                found => found,
            };
            targets.extend(file.map(|file| (name, file)));
        }
        Ok(())
    }

    /// Binds a stored link that is about to be used, if it needs that. Its upload would make a missing folder, so that is made
    /// now. A link that cannot be bound now works by name until it can.
    pub(super) fn bind_stored<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.try_bind_stored(id, &[Right::Add, Right::Write]).await {
                debug!(%error, key = %id, "could not bind a link to its file; retrying later");
            }
        })
    }

    /// Binds the stored links of earlier releases. It does nothing once it has bound them all.
    pub(crate) async fn bind_old_links(&self) -> Result<(), WriteError> {
        if self.has_bound_links.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut result = Ok(());
        for link in self.own_links().await?.iter().filter(|link| link.targets.is_none()) {
            // One failure must not leave the other links unbound.
            result = result.and(self.try_bind_stored(&link.id, &[]).await);
        }
        result.inspect(|()| self.has_bound_links.store(true, Ordering::Relaxed))
    }

    /// Binds the links that this node looks after, and revokes those whose targets are gone.
    pub(super) async fn sweep_links(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        for link in self.own_links().await? {
            result = result.and(self.try_bind_stored(&link.id, &[]).await);
            result = result.and(self.revoke_if_ended(link).await);
        }
        result
    }

    /// The links that this node sweeps, whichever node created them.
    async fn own_links(&self) -> Result<Vec<Key>, ReadError> {
        let links = self.records.scan_prefix::<Key>(KeyKind::Link.prefix()).await?.records;
        Ok(links
            .into_iter()
            .map(|stored| stored.value)
            .filter(|link| self.records.looks_after::<Key>(&link.id))
            .collect())
    }

    async fn revoke_if_ended(&self, link: Key) -> Result<(), WriteError> {
        let id = link.id.clone();
        if self.key_records.is_revoked(&id).await? {
            return Ok(());
        }
        let link = self.rights.decode(link).await?;
        if !self.has_lost_target(&link).await? || self.may_follow_save(&link).await? {
            return Ok(());
        }
        // A save may have rebound the link since the sweep read it.
        let Some(stored) = self.records.get::<Key>(&id).await? else { return Ok(()) };
        if self.has_lost_target(&self.rights.decode(stored.value).await?).await? {
            self.end_link(&id).await?;
        }
        Ok(())
    }

    /// Whether a majority confirms that a link has lost a target, or all of its selection.
    async fn has_lost_target(&self, link: &Credential) -> Result<bool, ReadError> {
        let is_lost = |facts: &Facts| rights(link, facts).is_err_and(|ended| ended == Ended::TargetLost);
        let mut facts = self.rights.facts(link).await?;
        if !is_lost(&facts) {
            return Ok(false);
        }
        facts.identities.clear();
        for name in link.key().bound().into_keys().chain(link.shared().into_keys()) {
            let found = self.rights.identity_at(&name, Consistency::Majority).await?;
            facts.identities.extend(found.map(|found| (name, found)));
        }
        Ok(is_lost(&facts))
    }

    /// Whether one of a link's files may be in the middle of an editor's save.
    async fn may_follow_save(&self, link: &Credential) -> Result<bool, ReadError> {
        let targets = link.shared();
        // The first step is stored only after its move.
        for name in targets.keys() {
            let survivors = self.names.survivors(name).await?;
            if survivors.iter().any(|version| EditorSave::may_have_begun(version, wall_clock())) {
                return Ok(true);
            }
        }
        if self.names.catch_up().await? != Consistency::Majority {
            return Ok(true);
        }
        let stored = self.records.scan::<EditorSaves>().await?.records;
        let mut saves = stored.iter().flat_map(|stored| stored.value.recent(wall_clock()));
        Ok(saves.any(|save| targets.contains_key(&save.name)))
    }

    /// A missing folder is made if the link has one of the rights `makes_folder` on it.
    async fn try_bind_stored(&self, id: &KeyId, makes_folder: &[Right]) -> Result<(), WriteError> {
        let here = self.records.get_local::<Key>(id).await?;
        if here.is_some_and(|stored| !stored.value.needs_binding()) {
            return Ok(());
        }
        let Some(stored) = self.records.get::<Key>(id).await? else { return Ok(()) };
        let mut link = stored.value.clone();
        let has_any = |rights: &[Right], name: &Name| {
            rights_on(&stored.value.grants, name).iter().any(|right| rights.contains(right))
        };
        let is_read = |name: &Name| has_any(&[Right::Read, Right::Get, Right::Admin], name);
        let was_bound = stored.value.targets.is_some();
        self.bind(&mut link, |name| has_any(makes_folder, name) && (was_bound || !is_read(name))).await?;
        // What an earlier release shared and is missing now was moved or deleted.
        if !was_bound && link.targets.is_some() && link.unbound().any(|name| is_read(&name)) {
            return self.key_records.revoke_key(id, None).await;
        }
        if link != stored.value {
            self.procedures.run(bind_link(id.clone(), link.targets.unwrap_or_default()), None).await?;
        }
        Ok(())
    }

    /// Revokes a link, and keeps its records for the list of [ended links](ended_links).
    async fn end_link(&self, id: &KeyId) -> Result<(), WriteError> {
        info!(key = %id, "ending a link whose file or folder was moved or deleted");
        self.records.put(id, &Revocation, Durability::Quorum).await?;
        self.known.forget(id);
        Ok(())
    }

    /// The identity of a file or folder, if it exists. A folder that is only a prefix of names gets a marker.
    async fn identify(&self, name: &Name) -> Result<Option<String>, WriteError> {
        let found = self.rights.identity_at(name, Consistency::Majority).await?;
        if found.is_some() || !name.is_folder() {
            return Ok(found);
        }
        let first = ListQuery { prefix: name.to_string(), delimiter: None, after: None, limit: 1 };
        match self.names.list(first).await? {
            (page, Consistency::Majority) if page.files.is_empty() => return Ok(None),
            (page, Consistency::Local) if page.files.is_empty() => return Err(self.names.no_quorum().into()),
            _ => {}
        }
        self.write_marker(name).await
    }

    /// A disk cannot hold a file and a folder of one name, so a sync could not fetch both.
    async fn has_file_named_like(&self, folder: &Name) -> Result<bool, WriteError> {
        let file: Name = folder.as_str().trim_end_matches('/').parse()?;
        Ok(self.rights.identity_at(&file, Consistency::Majority).await?.is_some())
    }

    /// Gives a folder a marker, and returns its identity.
    async fn write_marker(&self, name: &Name) -> Result<Option<String>, WriteError> {
        match self
            .records
            .write(name.clone(), EncodedRecord::default(), Precondition::Absent, Durability::Quorum)
            .await
        {
            Err(WriteError::PreconditionFailed { .. }) => {
                Ok(self.rights.identity_at(name, Consistency::Majority).await?)
            }
            written => Ok(Some(written?.to_string())),
        }
    }
}
