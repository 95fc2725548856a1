//! The names of the users and keys that wrote versions.

use std::collections::{BTreeMap, BTreeSet};

use kepler_protocol::access::{CallerId, KeyId};
use kepler_protocol::api;
use kepler_protocol::api::endpoint::ListAuthors;
use kepler_requests::Client;

/// Names by key id.
#[derive(Default)]
pub struct Authors(BTreeMap<KeyId, String>);

impl Authors {
    /// Asks for the names. If that fails, the ids are shown instead.
    pub async fn of(client: &Client, callers: impl Iterator<Item = &CallerId>) -> Self {
        let ids: BTreeSet<String> = callers.filter_map(CallerId::key).map(KeyId::to_string).collect();
        let mut names = BTreeMap::new();
        for ids in Vec::from_iter(ids).chunks(api::MAX_AUTHORS) {
            let found = client.call(ListAuthors { ids: ids.to_vec() }).send().await;
            names.extend(found.unwrap_or_default().names);
        }
        Self(names)
    }

    /// A caller in a table.
    pub fn name(&self, by: Option<&CallerId>) -> String {
        let name = by.and_then(CallerId::key).and_then(|id| self.0.get(id));
        name.cloned().unwrap_or_else(|| by.map_or("-", CallerId::as_str).to_owned())
    }
}
