//! `kepler snapshot`.

use anyhow::Result;
use kepler_protocol::api::endpoint::{CreateSnapshot, DeleteSnapshot, ListSnapshots};
use kepler_protocol::api::{NewSnapshot, SnapshotInfo, Snapshots};
use kepler_requests::Client;
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, table};
use serde_json::json;

use super::authors::Authors;
use super::folder_parameter;
use super::password::with_password;
use crate::args::Snapshot;

/// Creates, lists or deletes snapshots.
///
/// # Errors
/// A delete is not confirmed, or a request fails.
pub async fn run(client: &Client, output: &Output, command: Snapshot) -> Result<()> {
    match command {
        Snapshot::Create { folder, name } => {
            let new = NewSnapshot { folder: folder_parameter(&folder)?, name };
            let created = client.call_with(CreateSnapshot, &new).send().await?;
            output
                .print(&created, |created| format!("created snapshot {} of {}", created.name, created.folder))
        }
        Snapshot::List { folder } => {
            let folder = Some(folder_parameter(&folder.unwrap_or_default())?);
            let all = client.call(ListSnapshots { folder }).send().await?;
            let authors =
                Authors::of(client, all.snapshots.iter().chain(&all.incomplete).flat_map(|it| &it.by)).await;
            output.print(&all, |all| list(all, &authors))
        }
        Snapshot::Delete { folder, name, force } => {
            let folder = folder_parameter(&folder)?;
            if !force && is_interactive(output.is_json()) {
                require_yes(&format!("delete snapshot {name} of {folder}? This cannot be undone.")).await?;
            }
            let delete = DeleteSnapshot { folder: Some(folder.clone()), name: name.clone() };
            with_password(client, || client.call(delete.clone()).send()).await?;
            let deleted = json!({ "folder": folder, "deleted": name });
            output.print(&deleted, |_| format!("deleted snapshot {name} of {folder}"))
        }
    }
}

/// Whether a snapshot with this name covers the file or folder `path`.
pub(super) async fn exists(client: &Client, path: &str, name: &str) -> Result<bool> {
    let all = client.call(ListSnapshots::default()).send().await?;
    let path = format!("{}/", path.trim_matches('/'));
    Ok(all.snapshots.iter().any(|it| it.name == name && path.starts_with(it.folder.trim_start_matches('/'))))
}

fn list(all: &Snapshots, authors: &Authors) -> String {
    let row = |snapshot| row(snapshot, authors);
    let mut text = match &*all.snapshots {
        [] => "no snapshots: take one with `kepler snapshot create FOLDER`".to_owned(),
        snapshots => table(["TAKEN", "BY", "FOLDER", "NAME"], snapshots.iter().map(row)),
    };
    if !all.incomplete.is_empty() {
        text.push_str("\n\nThese snapshots are incomplete, and expire after an hour. Take them again, or delete them:\n");
        text.push_str(&table(["BEGUN", "BY", "FOLDER", "NAME"], all.incomplete.iter().map(row)));
    }
    text
}

fn row(snapshot: &SnapshotInfo, authors: &Authors) -> [String; 4] {
    let SnapshotInfo { folder, name, created_at, by } = snapshot;
    [created_at.to_string(), authors.name(by.as_ref()), folder.clone(), name.clone()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_snapshots_are_listed_apart() {
        let cut = json!([{ "folder": "p/", "name": "cut", "created_at": "2026-01-01T00:00:00Z" }]);
        let text = |all| list(&serde_json::from_value(all).unwrap(), &Authors::default());
        let listed = text(json!({ "snapshots": [], "incomplete": cut }));
        let (complete, incomplete) = listed.split_once("incomplete").unwrap();
        assert!(complete.starts_with("no snapshots") && incomplete.ends_with("cut"), "{listed}");
        assert!(!text(json!({ "snapshots": cut })).contains("incomplete"));
    }
}
