//! The permissions of the key in use, for commands whose result depends on them.
//!
//! A node answers a key as if the names that it may not read did not exist, and reports zero for the usage of the cluster.

use kepler_protocol::access::{Caller, Grant, Right};
use kepler_protocol::api::Me;
use kepler_protocol::api::endpoint::GetMe;
use kepler_requests::Client;

/// The caller, for explanations only. If the node does not tell, as one without keys, it has every permission.
pub async fn of(client: &Client) -> Caller {
    match client.call(GetMe).send().await {
        Ok(Me { id, grants, knows_cluster, .. }) => Caller { id, grants, knows_cluster },
        Err(_) => Caller::root(),
    }
}

/// Whether the caller may read every file. Only then does a node show counts and sizes of the cluster.
pub async fn reads_everything(client: &Client) -> bool {
    of(client).await.may_all(Right::Read, "")
}

/// Grants in words.
pub fn rights(grants: &[Grant]) -> String {
    if grants.is_empty() {
        return "act as its user".to_owned();
    }
    grants.iter().map(spoken).collect::<Vec<_>>().join(", ")
}

/// A grant in words. It says "the file", so that a user notices a folder's missing slash.
pub fn spoken(grant: &Grant) -> String {
    let on = match grant.on.as_str() {
        "" => "everything".to_owned(),
        folder if folder.ends_with('/') => folder.to_owned(),
        file => format!("the file {file}"),
    };
    match grant.right {
        Right::Read => format!("read {on}"),
        Right::Get => format!("read {on} without listing"),
        Right::Write => format!("write {on}"),
        Right::Add if grant.on.is_empty() => "add files anywhere".to_owned(),
        Right::Add => format!("add files to {on}"),
        Right::Share => format!("share {on}"),
        Right::Admin => format!("administer {on}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_says_whether_it_is_on_a_folder_or_a_file() {
        let said = |right, on: &str| spoken(&Grant { right, on: on.to_owned() });
        assert_eq!(said(Right::Read, "photos/"), "read photos/");
        assert_eq!(said(Right::Read, "photos"), "read the file photos");
        assert_eq!(said(Right::Admin, ""), "administer everything");
        assert_eq!(said(Right::Add, ""), "add files anywhere");
    }
}
