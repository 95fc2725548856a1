//! Handlers for history: versions, the trash, restores, policies, snapshots and purges.

use std::time::Duration;

use kepler_api as api;
use kepler_api::endpoint::{
    CreateSnapshot, DeleteSnapshot, GetHistoryPolicy, GetHistoryUsage, ListFolderMoves, ListMassDeletions,
    ListSnapshots, ListTrash, ListVersions, PurgeVersions, RemoveHistoryPolicy, RestoreFiles,
    SetHistoryPolicy,
};
use kepler_api::{NewPolicy, NewSnapshot, PurgeRequest, PurgeScope, RestoreRequest};
use kepler_records::history::policy::Keep;
use kepler_records::history::snapshot::{Label, Snapshot, SnapshotId};
use kepler_records::history::{Folder, purge};
use kepler_service::{Actor, Restore, Subject};
use kepler_types::name::InvalidName;
use kepler_types::typed;

use crate::answer::{LineStream, WithHeaders};
use crate::error::Failure;
use crate::files::{MAX_PAGE, list_query, page_limit, with_consistency};
use crate::url::version_of;
use crate::{Call, changes, url};

pub(crate) async fn versions(call: Call, params: ListVersions) -> Result<api::Versions, Failure> {
    let after = url::parameter("after", params.after, "the `next` of an earlier page")?;
    let limit = page_limit(params.limit, MAX_PAGE)?;
    Ok(call.services.versions(&params.name, after, limit, params.follow).await?)
}

pub(crate) async fn trash(call: Call, params: ListTrash) -> Result<WithHeaders<api::Trash>, Failure> {
    let query = list_query(params.prefix, params.delimiter, params.after, params.limit)?;
    let (trash, consistency) = call.services.trash(query).await?;
    Ok(with_consistency(trash, consistency))
}

pub(crate) async fn folder_moves(call: Call, _: ListFolderMoves) -> Result<api::RecentFolderMoves, Failure> {
    Ok(call.services.recent_folder_moves().await?)
}

pub(crate) async fn mass_deletions(call: Call, _: ListMassDeletions) -> Result<api::MassDeletions, Failure> {
    Ok(call.services.mass_deletions().await?)
}

pub(crate) async fn restore(
    call: Call,
    _: RestoreFiles,
    request: RestoreRequest,
) -> Result<LineStream<api::RestoreLine>, Failure> {
    let RestoreRequest { name, version, as_of, to, dry_run, after, by, remove_added, unchanged_since } =
        request;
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
    if by.is_some() && (!is_folder || as_of.is_none() || to.is_some()) {
        return Err(Failure::bad_parameter("by needs a folder and as_of, and cannot be given with to"));
    }
    if remove_added && by.is_none() {
        return Err(Failure::bad_parameter("remove_added applies only with by"));
    }
    let actor = by.map(|name| Actor { name: name.trim().to_owned(), removes_added: remove_added });
    let unchanged_since = changes::unchanged_since(unchanged_since)?;
    let subject = if is_folder {
        Subject::Folder(folder(&name)?, after)
    } else {
        Subject::File(url::parse(&name)?, version)
    };
    Ok(call.services.restore(Restore { subject, as_of, to, dry_run, actor, unchanged_since }).await?)
}

pub(crate) async fn policy(call: Call, params: GetHistoryPolicy) -> Result<api::FolderHistory, Failure> {
    Ok(call.services.folder_history(&folder_or_all(params.folder)?, params.as_of.as_deref()).await?)
}

pub(crate) async fn set_policy(
    call: Call,
    params: SetHistoryPolicy,
    new: NewPolicy,
) -> Result<api::FolderHistory, Failure> {
    let folder = folder_or_all(params.folder)?;
    let keep = Keep::new(Duration::from_secs(new.keep_secs), new.min_secs.map(Duration::from_secs));
    let keep = keep.map_err(|error| Failure::bad_parameter(error.to_string()))?;
    call.services.set_history_policy(folder.clone(), Some(keep)).await?;
    Ok(call.services.folder_history(&folder, None).await?)
}

pub(crate) async fn remove_policy(call: Call, params: RemoveHistoryPolicy) -> Result<(), Failure> {
    Ok(call.services.set_history_policy(folder_or_all(params.folder)?, None).await?)
}

pub(crate) async fn usage(call: Call, params: GetHistoryUsage) -> Result<api::HistoryUsages, Failure> {
    let folder = folder_or_all(params.folder)?;
    let folders = call.services.history_usage(&folder, params.depth.unwrap_or(0)).await?;
    Ok(api::HistoryUsages { folders })
}

pub(crate) async fn snapshots(call: Call, params: ListSnapshots) -> Result<api::Snapshots, Failure> {
    let snapshots = call.services.visible_snapshots(&folder_or_all(params.folder)?).await?;
    let (complete, incomplete) = snapshots.into_iter().partition(|(_, snapshot)| snapshot.seen.is_some());
    let list = |snapshots: Vec<_>| snapshots.into_iter().map(snapshot_json).collect();
    Ok(api::Snapshots { snapshots: list(complete), incomplete: list(incomplete) })
}

pub(crate) async fn create_snapshot(
    call: Call,
    _: CreateSnapshot,
    new: NewSnapshot,
) -> Result<api::SnapshotInfo, Failure> {
    let label = new.name.as_deref().map(new_label).transpose()?;
    Ok(snapshot_json(call.services.create_snapshot(folder(&new.folder)?, label).await?))
}

pub(crate) async fn delete_snapshot(call: Call, params: DeleteSnapshot) -> Result<(), Failure> {
    let id = SnapshotId { folder: folder_or_all(params.folder)?, label: label(&params.name)? };
    Ok(call.services.delete_snapshot(&id).await?)
}

pub(crate) async fn purge(
    call: Call,
    _: PurgeVersions,
    request: PurgeRequest,
) -> Result<LineStream<api::FolderLine>, Failure> {
    let PurgeRequest { name, version, scope, unchanged_since, dry_run } = request;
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
    let request = purge::Request { target, scope, bypass: false };
    Ok(call.services.purge_unchanged(request, changes::unchanged_since(unchanged_since)?, dry_run).await?)
}

/// The parameter `folder`; the whole store without it.
fn folder_or_all(text: Option<String>) -> Result<Folder, Failure> {
    folder(&text.unwrap_or_default())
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
    let folder = id.folder.to_string();
    let name = id.label.to_string();
    api::SnapshotInfo { folder, name, created_at: snapshot.created_at, by: snapshot.by }
}
