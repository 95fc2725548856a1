//! Reading the change feed.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::Changes;
use reqwest::Method;

use super::{Client, MAX_JSON};
use crate::failure::Failure;

/// How long a node may hold a request while nothing changes.
const WAIT: Duration = Duration::from_secs(35);

impl Client {
    /// The names with `prefix` that changed after `cursor`, and whether a majority confirms that none is missing. Without
    /// a cursor, only the current one.
    ///
    /// # Errors
    /// As [`Client::send`]; status 410 if the node that answers does not know the cursor.
    pub async fn changes(&self, prefix: &str, cursor: Option<&str>, wait: bool) -> Result<(Changes, bool)> {
        let request = || {
            self.request(Method::GET, "/v1/changes").query(&[("prefix", Some(prefix)), ("cursor", cursor)])
        };
        let is_refused = |error: &anyhow::Error| matches!(error.downcast_ref(), Some(Failure::Problem(problem)) if problem.status == 401);
        let (headers, json) =
            match self.read(request().query(&[("wait", wait.then_some(WAIT.as_secs()))]), MAX_JSON).await {
                // A change of permissions or tokens ends a wait, although the key may still be valid.
                Err(error) if wait && is_refused(&error) => self.read(request(), MAX_JSON).await?,
                answer => answer?,
            };
        Ok((self.shape(&json)?, headers.get("kepler-consistency").is_some_and(|word| word == "majority")))
    }
}
