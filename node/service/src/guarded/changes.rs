//! The change feed, limited to what the caller may list.

use std::collections::BTreeMap;

use kepler_catalog::history::PastVersion;
use kepler_records::sharing::{NameSpan, SharedFolder};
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
        let prefix = query.prefix.clone();
        let mut page = self.services.feed.read(query, self.caller.grants.clone(), timeout).await?;
        self.check_not_revoked().await.map_err(|_| FeedError::Revoked)?;
        self.confirm_read(None, page.consistency).await?;
        Box::pin(self.limit_to_own_history(&mut page)).await?;
        Ok(FeedPage { shared_folders: Box::pin(self.shared_folder_names(&prefix)).await?, ..page })
    }

    /// The homes and shared folders that overlap `prefix` or once did, and in which the caller may list something.
    async fn shared_folder_names(&self, prefix: &str) -> Result<BTreeMap<String, Name>, ReadError> {
        let mut names = BTreeMap::new();
        // A link does not learn which folders have members.
        if !self.caller.knows_cluster {
            return Ok(names);
        }
        let overlaps = |span: &NameSpan| {
            span.name.as_str().starts_with(prefix) || prefix.starts_with(span.name.as_str())
        };
        for stored in self.services.records.scan::<SharedFolder>().await?.records {
            let folder = stored.value;
            let name = folder.name();
            let is_listable =
                self.caller.may_list(name) || !self.caller.reads_below(name.as_str()).is_empty();
            if folder.is_in_use() && is_listable && folder.former.iter().chain([&folder.latest]).any(overlaps)
            {
                names.insert(folder.id.to_string(), name.clone());
            }
        }
        Ok(names)
    }

    /// Fails if a page has a name that was deleted before the caller's history of it begins. Leaving that out would let a sync
    /// miss a deletion, so the caller has to list again. The targets of moves that the caller may not know are removed.
    async fn limit_to_own_history(&self, page: &mut FeedPage) -> Result<(), FeedError> {
        if page.changes.iter().all(|change| change.head.is_some() && change.tombstone.is_none()) {
            return Ok(());
        }
        let access = self.history_access().await?;
        for change in &mut page.changes {
            if let Some(tombstone) = &mut change.tombstone {
                tombstone.moved.take_if(|to| !access.sees_arrival(&to.name, tombstone.created_at));
            }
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
            // A deletion that has left no trace may have any age.
            if deleted_at.is_none_or(|time| access.begins_after(&change.name, time)) {
                return Err(FeedError::CursorGone);
            }
        }
        Ok(())
    }
}
