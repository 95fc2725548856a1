//! The change feed, limited to what the caller may list.

use std::collections::BTreeMap;

use kepler_catalog::history::PastVersion;
use kepler_types::name::Name;

use super::GuardedServices;
use crate::{ChangeQuery, FeedError, FeedPage, ReadError, Select};

impl GuardedServices {
    /// The names that changed after a cursor. While there are none, it waits until `timeout` ends.
    pub async fn changes(
        &self,
        query: ChangeQuery,
        timeout: impl Future<Output = ()>,
    ) -> Result<FeedPage, FeedError> {
        let page = self.services.feed.read(query, self.caller.grants.clone(), timeout).await?;
        self.check_not_revoked().await.map_err(|_| FeedError::Revoked)?;
        self.confirm_link(None).await?;
        if Box::pin(self.reaches_earlier_folder(&page)).await? {
            return Err(FeedError::CursorGone);
        }
        Ok(FeedPage { shared_folders: Box::pin(self.own_folder_names()).await?, ..page })
    }

    /// The names of the user's home and shared folders in which the caller may list something, by their ids.
    async fn own_folder_names(&self) -> Result<BTreeMap<String, Name>, ReadError> {
        let Some(person) = self.person().await? else { return Ok(BTreeMap::new()) };
        let mut names = BTreeMap::new();
        for (folder, _) in person.folders() {
            let name = folder.name();
            let is_listable =
                self.caller.may_list(name) || !self.caller.reads_below(name.as_str()).is_empty();
            if folder.exists() && is_listable {
                names.insert(folder.id.to_string(), name.clone());
            }
        }
        Ok(names)
    }

    /// Whether a page has a name that was deleted before the caller's history of it begins. Leaving that out would let a sync
    /// miss a deletion, so the caller has to list again.
    async fn reaches_earlier_folder(&self, page: &FeedPage) -> Result<bool, ReadError> {
        if page.changes.iter().all(|change| change.head.is_some()) {
            return Ok(false);
        }
        let access = self.history_access().await?;
        for change in &page.changes {
            if change.head.is_some() || access.sees_all(&change.name) {
                continue;
            }
            let deleted_at = match &change.tombstone {
                Some(tombstone) => Some(tombstone.created_at),
                None => {
                    let history = self.services.past.of_name(&change.name, Select::All, None, 1).await?;
                    history.past.first().map(PastVersion::ended_at)
                }
            };
            if deleted_at.is_some_and(|time| access.begins_after(&change.name, time)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
