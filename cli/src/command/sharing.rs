//! `kepler access`: the users who have access to a folder.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kepler_protocol::api::endpoint::{ChangeSharing, GetSharing, ListQuotas, ListSharing};
use kepler_protocol::api::{FolderAccess, FolderMember, FolderRole, RoleChange, SharedFolders};
use kepler_protocol::name::Name;
use kepler_requests::given::as_folder;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, table, word};
use serde_json::json;

use crate::args::Sharing;

/// Lists the shared folders, or changes and shows the members of one.
pub async fn run(client: &Client, output: &Output, flags: Sharing) -> Result<()> {
    let Some(name) = flags.folder.as_deref().map(as_folder).transpose()? else {
        return output.print(&client.call(ListSharing::default()).send().await?, folders);
    };
    let changes = flags.changes();
    let users: BTreeSet<String> = changes.iter().map(|change| change.user.key()).collect();
    ensure!(users.len() == changes.len(), Failure::Usage("name each user only once".to_owned()));
    // A deleted folder cannot be shown, but its members can be removed.
    let mut changed = None;
    for change in &changes {
        changed = Some(client.call_with(ChangeSharing { name: name.clone() }, change).send().await?);
        // A later change may fail.
        output.note(&format!("changed the access of {}", change.user));
    }
    for change in &changes {
        match change.role {
            FolderRole::None | FolderRole::Read => warn_of_inner_roles(client, output, &name, change).await?,
            FolderRole::Home => note_missing_quota(client, output, &name).await?,
            FolderRole::Write | FolderRole::Owner => {}
        }
    }
    let access = match changed {
        Some(access) => access,
        None => client.call(GetSharing { name }).send().await?,
    };
    output.print(&access, members)
}

/// A folder inside `folder` that is shared on its own keeps its members.
async fn warn_of_inner_roles(
    client: &Client,
    output: &Output,
    folder: &Name,
    change: &RoleChange,
) -> Result<()> {
    let shared = client.call(ListSharing::default()).send().await?;
    for inner in shared.folders.iter().filter(|inner| inner.folder.as_str().starts_with(folder.as_str())) {
        let own = inner.members.iter().filter(|member| member.through == inner.folder.as_str());
        for member in own.filter(|member| member.user.key() == change.user.key() && member.role > change.role)
        {
            let verb = if member.role == FolderRole::Read { "read" } else { "write" };
            let warning =
                format!("{} may still {verb} {}, which has its own members", member.user, inner.folder);
            output.warn(&json!({ "warning": warning }), &warning);
        }
    }
    Ok(())
}

/// A quota stays with the former home.
async fn note_missing_quota(client: &Client, output: &Output, home: &Name) -> Result<()> {
    let quotas = client.call(ListQuotas).send().await?.quotas;
    if quotas.iter().all(|quota| quota.folder != *home) {
        output.note(&format!("{home} has no quota: set one with `kepler user set NAME --quota SIZE`"));
    }
    Ok(())
}

fn folders(shared: &SharedFolders) -> String {
    if shared.folders.is_empty() {
        return "there are no homes or shared folders".to_owned();
    }
    let row = |access: &FolderAccess| {
        let members: Vec<String> =
            access.members.iter().map(|member| format!("{} ({})", member.user, word(&member.role))).collect();
        [access.folder.to_string(), members.join(", ")]
    };
    table(["FOLDER", "USERS"], shared.folders.iter().map(row))
}

fn members(access: &FolderAccess) -> String {
    if access.members.is_empty() {
        return format!("no user has access to {}", access.folder);
    }
    let row = |member: &FolderMember| [member.user.to_string(), word(&member.role), member.through.clone()];
    table(["USER", "ROLE", "THROUGH"], access.members.iter().map(row))
}
