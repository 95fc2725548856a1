//! `GET /v1/ended-links`

use serde_json::{Value, json};

use super::accounts::grants;
use super::client::Gateway;
use super::users::{OWNER, id_of};

/// A line for each target of the caller's ended links, sorted: its name, its fate, and where it is now.
async fn ended(gateway: &Gateway, token: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut next = Some(String::new());
    while let Some(query) = next {
        let page = gateway.by(token, &format!("GET /v1/ended-links{query}"), "").await.json();
        let links = page["links"].as_array().unwrap_or_else(|| panic!("{page}"));
        assert!(links.len() <= 3, "{page}");
        for target in links.iter().flat_map(|link| link["targets"].as_array().unwrap()) {
            let words = [&target["name"], &target["fate"], &target["moved_to"]];
            lines.push(words.into_iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "));
        }
        next = page["next"].as_str().map(|id| format!("?after={id}"));
    }
    lines.sort();
    lines
}

#[tokio::test]
async fn a_member_learns_where_a_shared_file_is_and_the_link_never_works_again() {
    let gateway = Gateway::owned(&["f/a"]).await;
    let anna = gateway.add_user("anna", grants(&["read", "write", "share"], "f/")).await;
    let link = gateway.made_by(&anna, "link", grants(&["read"], "f/a")).await;
    assert_eq!(ended(&gateway, &anna).await, [""; 0]);
    gateway.move_as(&anna, "f/a", "f/b").await;
    assert_eq!(ended(&gateway, &anna).await, ["f/a moved f/b"]);

    gateway.node.services.keys.sweep().await.unwrap();
    gateway.store("f/b", "edited").await;
    gateway.move_as(OWNER, "f/b", "private").await;
    gateway.store("f/b", "another file").await;
    assert_eq!(ended(&gateway, &anna).await, ["f/a moved"]);
    assert_eq!(ended(&gateway, OWNER).await, ["f/a moved private"]);

    gateway.move_as(OWNER, "private", "f/a").await;
    assert_eq!(ended(&gateway, &anna).await, ["f/a moved f/a"]);
    let id = id_of(&link);
    assert_eq!(gateway.by(&anna, &format!("PATCH /v1/shares/{id}"), "{}").await.status, 404);
    assert_eq!(gateway.by(&link, "GET /v1/files/f/a", "").await.status, 401);
    assert!(!gateway.by(&anna, "GET /v1/keys", "").await.json().to_string().contains(id));

    assert_eq!(gateway.by(&anna, &format!("DELETE /v1/keys/{id}"), "").await.status, 204);
    assert_eq!(ended(&gateway, &anna).await, [""; 0]);
}

#[tokio::test]
async fn the_links_in_a_renamed_shared_folder_stay_listed_when_their_maker_is_changed() {
    let gateway = Gateway::owned(&["f/a", "f/b"]).await;
    let anna = gateway.add_user("anna", grants(&["read", "share"], "f/")).await;
    gateway.made_by(&anna, "link", grants(&["read"], "f/")).await;
    gateway.by(&anna, "POST /v1/shares", r#"{"folder": "f/", "names": ["a", "b"]}"#).await;
    gateway.by(OWNER, "DELETE /v1/files/f/a", "").await;
    assert_eq!(ended(&gateway, &anna).await, [""; 0]);
    gateway.move_as(OWNER, "f/", "g/").await;
    assert_eq!(gateway.by(OWNER, "PATCH /v1/users/anna", r#"{"shares_home": false}"#).await.status, 200);
    gateway.node.services.keys.sweep().await.unwrap();
    assert_eq!(ended(&gateway, &anna).await, ["f/ moved g/", "f/a deleted", "f/b moved g/b"]);
}

#[tokio::test]
async fn a_maker_keeps_a_limited_number_of_ended_links() {
    let gateway = Gateway::owned(&["b"]).await;
    let other = gateway.grant("key", "admin", &["b"]).await;
    gateway.made_by(&other, "link", grants(&["read"], "b")).await;
    gateway.by(OWNER, "DELETE /v1/files/b", "").await;

    let earlier = gateway.store("a", "another file").await;
    gateway.by(OWNER, "DELETE /v1/files/a", "").await;
    gateway.store("a", "shared").await;
    for _ in 0..5 {
        gateway.grant("link", "read", &["a"]).await;
    }
    let restore = json!({ "name": "a", "version": earlier["version"] });
    gateway.by(OWNER, "POST /v1/restore", restore.to_string()).await;
    gateway.node.services.keys.sweep().await.unwrap();
    assert_eq!(ended(&gateway, OWNER).await, ["a replaced", "a replaced", "a replaced", "b deleted"]);
}
