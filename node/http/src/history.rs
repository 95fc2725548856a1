//! Handlers for history: versions, the trash, restores, policies, snapshots and purges.

use std::time::Duration;

use kepler_api as api;
use kepler_api::{NewPolicy, NewSnapshot, PurgeRequest, PurgeScope, RestoreRequest};
use kepler_records::history::policy::Keep;
use kepler_records::history::snapshot::{Label, Snapshot, SnapshotId};
use kepler_records::history::{Folder, purge};
use kepler_service::{Restore, Subject};
use kepler_types::name::InvalidName;
use kepler_types::typed;
use warp::http::Method;
use warp::reply::Response;

use crate::error::Failure;
use crate::files::{KEPLER_CONSISTENCY, MAX_PAGE, list_query, page_limit};
use crate::url::{Query, version_of};
use crate::{Call, json, json_lines, no_content, set, url};

/// The most bytes of a request's JSON: three names and a few words.
const MAX_JSON: usize = 64 << 10;

/// `GET /v1/versions/{name}`
pub(crate) async fn versions(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    let query = call.query(&["after", "limit", "follow"])?;
    let after = query.parsed("after", "the `next` of an earlier page")?;
    json(&call.services.versions(&name, after, page_limit(&query, MAX_PAGE)?, query.flag("follow")?).await?)
}

/// `GET /v1/trash`
pub(crate) async fn trash(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["prefix", "delimiter", "after", "limit"])?;
    let (trash, consistency) = call.services.trash(list_query(&query)?).await?;
    let mut response = json(&trash)?;
    set(&mut response, KEPLER_CONSISTENCY, consistency.as_str());
    Ok(response)
}

/// `POST /v1/restore`
pub(crate) async fn restore(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let request = call.json(MAX_JSON, r#"{"name": "photos/", "as_of": "2h ago", "dry_run": true}"#).await?;
    let RestoreRequest { name, version, as_of, to, dry_run, after } = request;
    let version = version_of(version)?;
    let is_folder = name.ends_with('/');
    if version.is_some() && (is_folder || as_of.is_some()) {
        return Err(Failure::bad_parameter(
            "version applies to a single file, and cannot be given with as_of",
        ));
    }
    if after.is_some() && !is_folder {
        return Err(Failure::bad_parameter("after applies only to a folder, whose name ends in a slash"));
    }
    if to.as_ref().is_some_and(|to| to.is_folder() != is_folder) {
        return Err(Failure::bad_parameter("name and to must both be files, or both end in a slash"));
    }
    let subject = if is_folder {
        Subject::Folder(folder(&name)?, after)
    } else {
        Subject::File(url::parse(&name)?, version)
    };
    Ok(json_lines(call.services.restore(Restore { subject, as_of, to, dry_run }).await?))
}

/// `GET`, `PUT` and `DELETE /v1/history`
pub(crate) async fn policy(mut call: Call) -> Result<Response, Failure> {
    let is_read = matches!(call.method, Method::GET | Method::HEAD);
    let query = call.query(if is_read { &["folder", "as_of"] } else { &["folder"] })?;
    let folder = folder_in(&query)?;
    if call.method == Method::DELETE {
        call.services.set_history_policy(folder, None).await?;
        return Ok(no_content());
    }
    if call.method == Method::PUT {
        let NewPolicy { keep_secs, min_secs } = call.json(MAX_JSON, r#"{"keep_secs": 2592000}"#).await?;
        let keep = Keep::new(Duration::from_secs(keep_secs), min_secs.map(Duration::from_secs));
        let keep = keep.map_err(|error| Failure::bad_parameter(error.to_string()))?;
        call.services.set_history_policy(folder.clone(), Some(keep)).await?;
    }
    json(&call.services.folder_history(&folder, query.get("as_of")).await?)
}

/// `GET /v1/history/usage`
pub(crate) async fn usage(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["folder", "depth"])?;
    let depth = query.parsed("depth", "a number of levels")?.unwrap_or(0);
    json(&api::HistoryUsages { folders: call.services.history_usage(&folder_in(&query)?, depth).await? })
}

/// `GET`, `POST` and `DELETE /v1/snapshots`
pub(crate) async fn snapshots(mut call: Call) -> Result<Response, Failure> {
    match call.method {
        Method::POST => {
            call.query(&[])?;
            let new: NewSnapshot = call.json(MAX_JSON, r#"{"folder": "photos/", "name": "monday"}"#).await?;
            let label = new.name.as_deref().map(new_label).transpose()?;
            json(&snapshot_json(call.services.create_snapshot(folder(&new.folder)?, label).await?))
        }
        Method::DELETE => {
            let query = call.query(&["folder", "name"])?;
            let name =
                query.get("name").ok_or_else(|| Failure::bad_parameter("the parameter name is missing"))?;
            call.services
                .delete_snapshot(&SnapshotId { folder: folder_in(&query)?, label: label(name)? })
                .await?;
            Ok(no_content())
        }
        _ => {
            let folder = folder_in(&call.query(&["folder"])?)?;
            let snapshots = call.services.visible_snapshots(&folder).await?;
            let (complete, incomplete) =
                snapshots.into_iter().partition(|(_, snapshot)| snapshot.seen.is_some());
            let list = |snapshots: Vec<_>| snapshots.into_iter().map(snapshot_json).collect();
            json(&api::Snapshots { snapshots: list(complete), incomplete: list(incomplete) })
        }
    }
}

/// `POST /v1/purge`
pub(crate) async fn purge(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let PurgeRequest { name, version, scope } =
        call.json(MAX_JSON, r#"{"name": "photos/", "scope": "trash"}"#).await?;
    let target = match (name.ends_with('/'), version_of(version)?) {
        (true, None) => purge::Target::Folder(folder(&name)?),
        (true, Some(_)) => return Err(Failure::bad_parameter("version applies to a single file")),
        (false, None) => purge::Target::Name(url::parse(&name)?),
        (false, Some(version)) => purge::Target::Version(url::parse(&name)?, version),
    };
    let scope = match scope {
        PurgeScope::All => purge::Scope::All,
        PurgeScope::History => purge::Scope::History,
        PurgeScope::Trash => purge::Scope::Trash,
    };
    Ok(json_lines(call.services.purge(purge::Request { target, scope, bypass: false }).await?))
}

/// The parameter `folder`; the whole store without it.
fn folder_in(query: &Query) -> Result<Folder, Failure> {
    folder(query.get("folder").unwrap_or_default())
}

fn folder(text: &str) -> Result<Folder, Failure> {
    text.parse().map_err(|error: InvalidName| Failure::bad_name(error.to_string()))
}

fn label(text: &str) -> Result<Label, Failure> {
    text.parse().map_err(|error| Failure::bad_parameter(format!("{error}")))
}

/// The label of a new snapshot. One that reads as a time could never be given as `as_of`.
fn new_label(text: &str) -> Result<Label, Failure> {
    let label = label(text)?;
    if typed::is_reserved_time(text) {
        return Err(Failure::bad_parameter(format!(
            "{text:?} reads as a time, and cannot be a snapshot's name: use one like \"snap-{text}\""
        )));
    }
    Ok(label)
}

fn snapshot_json((id, snapshot): (SnapshotId, Snapshot)) -> api::SnapshotInfo {
    let (folder, name) = (id.folder.to_string(), id.label.to_string());
    api::SnapshotInfo { folder, name, created_at: snapshot.created_at, by: snapshot.by }
}
