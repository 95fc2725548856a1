//! Finds out which stored files the cluster can no longer read, so that a sync sends them again.

use std::time::Duration;

use anyhow::{Context as _, Result};
use kepler_protocol::api::LocatedChunk;
use kepler_protocol::api::endpoint::{GetHealth, LocateFile};
use kepler_protocol::name::Name;
use kepler_requests::{Client, ErrorExt as _};
use kepler_transfer::download::lacks_chunk;

/// A node waits a few seconds for members that are down.
const HEALTH_WITHIN: Duration = Duration::from_secs(15);

/// Whether the cluster may have damaged files. Only then is each file worth a request. A caller that may not ask, such as
/// the holder of a link, is told of none.
///
/// # Errors
/// The node did not answer.
pub async fn is_suspected(client: &Client) -> Result<bool> {
    let health = tokio::time::timeout(HEALTH_WITHIN, client.call(GetHealth).send()).await;
    match health.context("the node did not report its health in time")? {
        Ok(health) => Ok(health.may_have_damage),
        Err(error) if error.status().is_some_and(|status| status < 500) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether a file has a chunk that the reachable nodes cannot provide.
///
/// # Errors
/// The node cannot tell, as for a file with too many chunks to list.
pub async fn is_damaged(client: &Client, name: &Name) -> Result<bool> {
    match client.call(LocateFile { name: name.clone(), if_down: None }).send().await {
        Ok(located) => Ok(located.chunks.iter().any(is_unreadable)),
        // Its manifest is lost.
        Err(error) if lacks_chunk(&error) => Ok(true),
        Err(error) => Err(error),
    }
}

fn is_unreadable(chunk: &LocatedChunk) -> bool {
    chunk.size > 0 && chunk.coding.as_ref().map_or(chunk.holders.is_empty(), |coding| coding.margin < 0)
}
