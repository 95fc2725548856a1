//! Finds out which stored files the cluster can no longer read, so that a sync sends them again.

use std::time::Duration;

use anyhow::{Context as _, Result};
use kepler_protocol::api::{Health, Located, LocatedChunk};
use kepler_protocol::name::Name;
use reqwest::Method;

use crate::client::Client;
use crate::download::salvage::lacks_chunk;
use crate::exit::Failure;

/// A node waits a few seconds for members that are down.
const HEALTH_WITHIN: Duration = Duration::from_secs(15);

/// Whether the cluster knows of any unreadable chunk. Only then is each file worth a request. A node that does not say, as
/// to the holder of a link, reports none.
pub async fn is_reported(client: &Client) -> bool {
    let health = tokio::time::timeout(HEALTH_WITHIN, client.json::<Health>("/v1/health")).await;
    matches!(health, Ok(Ok(health)) if health.missing > 0 || health.margin.is_some_and(|margin| margin < 0))
}

/// Whether a file has a chunk that the reachable nodes cannot provide.
///
/// # Errors
/// The node cannot tell, as for a file with too many chunks to list.
pub async fn is_damaged(client: &Client, name: &Name) -> Result<bool> {
    let path = Client::file_path(name).replacen("/v1/files/", "/v1/locate/", 1);
    match client.fetch::<Located>(client.request(Method::GET, &path)).await {
        Ok(located) => Ok(located.chunks.iter().any(is_unreadable)),
        // Its manifest is lost.
        Err(error) if lacks_chunk(&error) => Ok(true),
        Err(error) if matches!(error.downcast_ref(), Some(Failure::Problem(it)) if it.kind == "too-many-chunks") =>
        {
            anyhow::bail!(
                "{name} is too large to check for damage: if `kepler verify --all` lists it, use `kepler put`"
            )
        }
        Err(error) => Err(error).with_context(|| format!("check {name} for damage")),
    }
}

fn is_unreadable(chunk: &LocatedChunk) -> bool {
    chunk.size > 0 && chunk.coding.as_ref().map_or(chunk.holders.is_empty(), |coding| coding.margin < 0)
}
