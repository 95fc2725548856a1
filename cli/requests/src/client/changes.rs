//! Reading the change feed.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::Changes;
use kepler_protocol::api::endpoint::GetChanges;

use super::Client;
use super::listings::has_majority;
use crate::failure::ErrorExt as _;

/// How long a node may hold a request while nothing changes.
const WAIT: Duration = Duration::from_secs(35);

impl Client {
    /// The names with `prefix` that changed after `cursor`, and whether a majority confirms that none is missing. Without
    /// a cursor, only the current one.
    ///
    /// # Errors
    /// The request fails. Its status is 410 if the node that answers does not know the cursor.
    pub async fn changes(&self, prefix: &str, cursor: Option<&str>, wait: bool) -> Result<(Changes, bool)> {
        let request = GetChanges {
            prefix: Some(prefix.to_owned()),
            cursor: cursor.map(str::to_owned),
            ..GetChanges::default()
        };
        let waiting = GetChanges { wait: wait.then_some(WAIT.as_secs()), ..request.clone() };
        let (headers, changes) = match self.call(waiting).send_for_headers().await {
            // A change of permissions or tokens ends a wait, although the key may still be valid.
            Err(error) if wait && error.status() == Some(401) => {
                self.call(request).send_for_headers().await?
            }
            answer => answer?,
        };
        Ok((changes, has_majority(&headers)))
    }
}
