//! This node's own log of changes, as the change feed and other members read it.

use std::sync::Arc;

use kepler_api::wire::{Answer, FeedChanges, FeedQuery};
use kepler_catalog::command::Consistency;
use kepler_store::Store;
use kepler_types::access::Caller;
use kepler_types::name::Name;
use kepler_types::wire::{MAX_CALL_BYTES, Message as _};

use crate::ReadError;
use crate::storage::names::Names;

/// This node's own log.
#[derive(Clone)]
pub(crate) struct ChangeLog {
    pub store: Store,
    pub names: Arc<Names>,
}

impl ChangeLog {
    /// Answers another member with a page that fits into a call.
    pub async fn answer(&self, mut query: FeedQuery) -> Result<Answer, ReadError> {
        loop {
            let answer = Answer::Changes(self.read(&query).await?);
            if query.limit <= 1 || answer.to_bytes().len() <= MAX_CALL_BYTES {
                return Ok(answer);
            }
            query.limit /= 2;
        }
    }

    /// `None` if the cursor is not valid.
    pub async fn read(&self, query: &FeedQuery) -> Result<Option<FeedChanges>, ReadError> {
        let has_caught_up = query.catches_up && self.names.catch_up().await? == Consistency::Majority;
        let page = self.store.catalog().changes(query.cursor, query.limit, filter(query)).await?;
        Ok(page.map(|page| FeedChanges { has_caught_up, ..page }))
    }
}

/// Tells whether a query wants a name.
pub(crate) fn filter(query: &FeedQuery) -> impl Fn(&Name) -> bool + Send + use<> {
    let prefix = query.prefix.clone();
    let caller = Caller { grants: query.grants.clone(), ..Caller::root() };
    move |name: &Name| name.as_str().starts_with(&prefix) && caller.may_list(name)
}
