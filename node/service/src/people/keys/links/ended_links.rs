//! Links that have ended with their file or folder, and stay listed so that their makers learn why.
//!
//! The sweep revokes such a link, so no release accepts it again, and only puts off deleting its records.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_records::rights::Ended;
use kepler_types::access::{Key, KeyId, KeyKind};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;

use super::Links;
use crate::people::keys::key_records::{delete_key, listed_since};
use crate::{ReadError, WriteError};

/// A link that has ended.
pub(crate) struct EndedLink {
    pub info: api::KeyInfo,
    /// What it shared, each with the identity that it had.
    pub targets: BTreeMap<Name, String>,
}

impl Links {
    /// A page of the ended links that `is_shown` accepts, and the `after` of the next page.
    pub(crate) async fn ended_links(
        &self,
        after: Option<KeyId>,
        is_shown: impl Fn(&Key) -> bool,
    ) -> Result<(Vec<EndedLink>, Option<KeyId>), ReadError> {
        self.names.catch_up().await?;
        let (scan, next) = self.records.scan_page::<Key>(after.as_ref()).await?;
        let mut links = Vec::new();
        let mut targets = 0;
        for stored in scan.records {
            if stored.key.kind() != KeyKind::Link || !is_shown(&stored.value) {
                continue;
            }
            let Some(link) = self.as_ended(stored.value).await? else { continue };
            targets += link.targets.len();
            links.push(link);
            if targets >= self.limits.ended_links {
                return Ok((links, Some(stored.key)));
            }
        }
        Ok((links, next))
    }

    /// Returns whether a key is an ended link. If so, it is revoked and stays listed.
    pub(in crate::people::keys) async fn keep_as_ended(&self, key: &Key) -> Result<bool, WriteError> {
        let is_ended = key.id.kind() == KeyKind::Link && self.as_ended(key.clone()).await?.is_some();
        if is_ended && !self.key_records.is_revoked(&key.id).await? {
            self.end_link(&key.id).await?;
        }
        Ok(is_ended)
    }

    /// A stored link, if it has lost its targets.
    async fn as_ended(&self, link: Key) -> Result<Option<EndedLink>, ReadError> {
        // An expired link is among the other keys until the sweep revokes it.
        if link.has_ended(wall_clock()) && !self.key_records.is_revoked(&link.id).await? {
            return Ok(None);
        }
        // So is a link whose selection cannot be read.
        let Ok(link) = self.rights.decode(link).await else { return Ok(None) };
        if self.rights.of(&link).await?.err() != Some(Ended::TargetLost) {
            return Ok(None);
        }
        let selected = link.items().map(BTreeMap::len);
        let last_used = self.key_records.last_used(&link.key().id).await?;
        let info = api::KeyInfo { selected, ..api::KeyInfo::new(link.key().clone(), last_used) };
        Ok(Some(EndedLink { info, targets: link.shared() }))
    }

    /// Deletes the links that ended long ago, and the oldest of a maker that has too many.
    pub(in crate::people::keys) async fn sweep_ended_links(&self) -> Result<(), WriteError> {
        let mut ended = Vec::new();
        for stored in self.records.scan_prefix::<Key>(KeyKind::Link.prefix()).await?.records {
            if let Some(revocation) = self.records.get_local::<Revocation>(&stored.key).await? {
                ended.push((revocation.written_at, stored.value));
            }
        }
        ended.sort_by_key(|(ended_at, _)| Reverse(*ended_at));
        let mut counts = BTreeMap::<Option<KeyId>, usize>::new();
        let mut result = Ok(());
        for (ended_at, link) in ended {
            let maker = link.owner.map(|user| user.id).or_else(|| link.made_by.key().cloned());
            let count = counts.entry(maker).or_default();
            *count += 1;
            let is_due = *count > self.limits.ended_links || ended_at < listed_since();
            if is_due && self.records.looks_after::<Key>(&link.id) {
                result = result.and(delete_key(&self.records, &link.id).await);
            }
        }
        result
    }
}
