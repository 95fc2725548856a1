//! `kepler access`: the users who have access to a folder.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kepler_protocol::api::endpoint::{ChangeSharing, GetSharing, ListSharing};
use kepler_protocol::api::{FolderAccess, FolderMember, SharedFolders};
use kepler_requests::given::as_folder;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, table, word};

use crate::args::Sharing;

/// Lists the shared folders, or changes and shows the members of one.
///
/// # Errors
/// A request fails.
pub async fn run(client: &Client, output: &Output, flags: Sharing) -> Result<()> {
    let Some(name) = flags.folder.as_deref().map(as_folder).transpose()? else {
        return output.print(&client.call(ListSharing).send().await?, folders);
    };
    let changes = flags.changes();
    let users: BTreeSet<String> = changes.iter().map(|change| change.user.key()).collect();
    ensure!(users.len() == changes.len(), Failure::Usage("name each user only once".to_owned()));
    let mut access = client.call(GetSharing { name: name.clone() }).send().await?;
    for change in &changes {
        access = client.call_with(ChangeSharing { name: name.clone() }, change).send().await?;
        // A later change may fail.
        output.note(&format!("changed the access of {}", change.user));
    }
    output.print(&access, members)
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
