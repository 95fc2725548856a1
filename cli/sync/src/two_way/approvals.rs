//! Passes the user's approval of a mass deletion on to the other machines, so that they do not ask again.

use std::collections::BTreeSet;

use anyhow::Result;
use kepler_requests::Client;

/// Tells the cluster that the user has approved the end of these versions below `prefix`.
pub async fn announce(_client: &Client, _prefix: &str, _versions: &[String]) -> Result<()> {
    Ok(())
}

/// Those of `versions` whose end a user has approved.
pub async fn approved(_client: &Client, _prefix: &str, _versions: &[String]) -> Result<BTreeSet<String>> {
    Ok(BTreeSet::new())
}
