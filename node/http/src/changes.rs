//! `GET /v1/changes`

use std::time::Duration;

use kepler_api as api;
use kepler_api::endpoint::GetChanges;
use kepler_service::{ChangeQuery, Changed, FeedError, FeedPage};
use kepler_types::access::Right;
use warp::http::{StatusCode, header};

use crate::answer::WithHeaders;
use crate::error::Failure;
use crate::files::{MAX_PAGE, file_entry, page_limit, with_consistency};
use crate::{Call, slot, url};

/// The longest wait. Reverse proxies commonly give up after a minute.
const MAX_WAIT_SECS: u64 = 55;

pub(crate) async fn get(call: Call, params: GetChanges) -> Result<WithHeaders<api::Changes>, Failure> {
    let wait = params.wait.unwrap_or(0).min(MAX_WAIT_SECS);
    let changes = ChangeQuery {
        prefix: params.prefix.unwrap_or_default(),
        cursor: url::parameter("cursor", params.cursor, "the `cursor` of an earlier answer")?,
        limit: page_limit(params.limit, MAX_PAGE)?,
    };
    let complete = call.caller.may_all(Right::Read, &changes.prefix);
    let shared = &call.shared;
    let is_known = !shared.config.access.has_tokens() || call.headers.contains_key(header::AUTHORIZATION);
    let slots = if is_known { &shared.pollers } else { &shared.anonymous_followers };
    let busy = "this node has reached its limit of requests that wait for changes";
    let _slot = (wait > 0).then(|| slot(slots, busy)).transpose()?;
    let timeout = async {
        if wait > 0 {
            shared.stop.run_until_cancelled(tokio::time::sleep(Duration::from_secs(wait))).await;
        }
    };
    let FeedPage { page, consistency, chunk_size } = call.services.changes(changes, timeout).await?;
    // A public folder may have been closed during the wait.
    if !is_known && shared.config.access.anyone().is_none() {
        let public = shared.services.keys.public().await?;
        if !call.caller.grants.iter().all(|grant| public.contains(grant)) {
            return Err(FeedError::Revoked.into());
        }
    }
    let shows_writers = call.caller.knows_cluster;
    let changes = api::Changes {
        changes: page.changes.into_iter().map(|change| describe(change, shows_writers)).collect(),
        cursor: page.cursor.to_string(),
        more: page.more,
        complete,
        chunk_bytes: chunk_size as u64,
    };
    Ok(with_consistency(changes, consistency))
}

fn describe(Changed { name, live, tombstone }: Changed, shows_writers: bool) -> api::ChangedName {
    let version = live.as_ref().map(|live| &live.head).or(tombstone.as_ref());
    api::ChangedName {
        name,
        version: version.map(|version| version.dot.to_string()),
        created_at: version.map(|version| version.created_at),
        by: version.and_then(|version| version.by.clone()).filter(|_| shows_writers),
        file: live.and_then(file_entry),
    }
}

impl From<FeedError> for Failure {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::CursorGone => Self::new(StatusCode::GONE, "cursor-gone", error.to_string()),
            FeedError::Revoked => Self::unauthorized(&error.to_string(), "Bearer"),
            FeedError::Read(error) => error.into(),
        }
    }
}
