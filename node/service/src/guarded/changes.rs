//! The change feed, limited to what the caller may list.

use super::Guarded;
use crate::{ChangeQuery, FeedError, FeedPage};

impl Guarded {
    /// The names that changed after a cursor. While there are none, it waits until `timeout` ends.
    pub async fn changes(
        &self,
        query: ChangeQuery,
        timeout: impl Future<Output = ()>,
    ) -> Result<FeedPage, FeedError> {
        let page = self.services.feed.read(query, self.caller.grants.clone(), timeout).await?;
        self.check_not_revoked().await.map_err(|_| FeedError::Revoked)?;
        self.confirm_link(None).await?;
        Ok(page)
    }
}
