//! `GET /v1/changes`

use std::time::Duration;

use kepler_api as api;
use kepler_api::endpoint::GetChanges;
use kepler_api::wire::FeedChange;
use kepler_service::{ChangeCursor, ChangeQuery, FeedError, FeedPage, GuardedServices};
use kepler_types::access::Caller;
use tokio::sync::OwnedSemaphorePermit;
use warp::http::{StatusCode, header};

use crate::answer::WithHeaders;
use crate::error::Failure;
use crate::files::{KEPLER_SCOPE, MAX_PAGE, file_entry, page_limit, with_consistency};
use crate::{Call, ListenerState, pollers, slot, url};

/// The longest wait. Reverse proxies commonly give up after a minute.
const MAX_WAIT_SECS: u64 = 55;

pub(crate) async fn get(call: Call, params: GetChanges) -> Result<WithHeaders<api::Changes>, Failure> {
    let wait = params.wait.unwrap_or(0).min(MAX_WAIT_SECS);
    let query = ChangeQuery {
        prefix: params.prefix.unwrap_or_default(),
        cursor: url::parameter("cursor", params.cursor, "the `cursor` of an earlier answer")?,
        limit: page_limit(params.limit, MAX_PAGE)?,
    };
    let scope = api::scope_digest(&call.caller, &query.prefix);
    if let Some(header) = call.headers.get(api::SyncReport::HEADER) {
        let report = String::from_utf8_lossy(header.as_bytes()).parse::<api::SyncReport>();
        call.services.report_sync(report.map_err(|error| Failure::bad_parameter(error.to_string()))?).await?;
    }
    let shared = &call.shared;
    let is_known = !shared.config.access.has_tokens() || call.headers.contains_key(header::AUTHORIZATION);
    let _slot = if wait == 0 {
        Vec::new()
    } else if is_known {
        take_slot(shared, &call.services, &call.caller).await?
    } else {
        vec![slot(&shared.anonymous_followers, pollers::BUSY)?]
    };
    let timeout = async {
        if wait > 0 {
            shared.stop.run_until_cancelled(tokio::time::sleep(Duration::from_secs(wait))).await;
        }
    };
    let FeedPage { changes, cursor, more, consistency, chunk_size, moving, shared_folders } =
        call.services.changes(query, timeout).await?;
    let shows_writers = call.caller.knows_cluster;
    // The page is ordered by each name's last change, which may be later than its move.
    let mut folders: Vec<&FeedChange> = changes.iter().filter(|change| change.name.is_folder()).collect();
    folders.sort_by_key(|change| change.tombstone.as_ref().map(|tombstone| tombstone.created_at));
    let moved = folders.into_iter().filter_map(moved_folder).collect();
    let page = api::Changes {
        changes: changes.into_iter().map(|change| describe(change, shows_writers)).collect(),
        cursor: cursor.to_string(),
        more,
        complete: scope.is_none(),
        chunk_bytes: chunk_size as u64,
        moving: moving.into_iter().collect(),
        moved,
        shared_folders,
    };
    Ok(with_consistency(page, consistency).and(KEPLER_SCOPE, scope))
}

/// The parameter with which a client confirms a preview.
pub(crate) fn unchanged_since(text: Option<String>) -> Result<Option<ChangeCursor>, Failure> {
    url::parameter("unchanged_since", text, "a `cursor` of GET /v1/changes")
}

/// The move of a folder's marker. The page has it only if the caller may know the new name.
fn moved_folder(change: &FeedChange) -> Option<api::MovedFolder> {
    let tombstone = change.tombstone.as_ref()?;
    let to = &tombstone.moved.as_ref()?.name;
    let versions = tombstone.context.iter().map(ToString::to_string).collect();
    Some(api::MovedFolder { from: change.name.clone(), to: to.clone(), versions })
}

async fn take_slot(
    shared: &ListenerState,
    services: &GuardedServices,
    caller: &Caller,
) -> Result<Vec<OwnedSemaphorePermit>, Failure> {
    // A node without tokens cannot tell its clients apart.
    if !shared.config.access.has_tokens() {
        return shared.pollers.take(None);
    }
    let account = services.account().await?;
    // Links have a share of their own, so that their holders cannot keep the user's devices waiting.
    let holder = if caller.knows_cluster { account.to_string() } else { format!("links of {account}") };
    shared.pollers.take(Some(holder))
}

fn describe(
    FeedChange { name, head, conflicts, tombstone }: FeedChange,
    shows_writers: bool,
) -> api::ChangedName {
    let version = head.as_ref().or(tombstone.as_ref());
    api::ChangedName {
        name,
        version: version.map(|version| version.dot.to_string()),
        created_at: version.map(|version| version.created_at),
        by: version.and_then(|version| version.by.clone()).filter(|_| shows_writers),
        file: head.and_then(|head| file_entry(head, conflicts)),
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
