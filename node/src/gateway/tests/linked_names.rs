//! What users learn of the links that others have made.

use serde_json::{Value, json};

use super::accounts::grants;
use super::client::Gateway;
use super::users::{OWNER, id_of};

async fn linked(gateway: &Gateway, token: &str, prefix: &str) -> Value {
    gateway.by(token, &format!("GET /v1/linked-names?prefix={prefix}"), "").await.json()["names"].clone()
}

async fn lists(gateway: &Gateway, token: &str, link: &str) -> bool {
    gateway.by(token, "GET /v1/keys", "").await.json().to_string().contains(id_of(link))
}

#[tokio::test]
async fn a_writer_learns_which_names_have_a_working_link_of_anyone() {
    let gateway = Gateway::owned(&["f/a", "f/b", "f/c", "f/d", "f/sub/e", "g/x"]).await;
    let anna = gateway.add_user("anna", grants(&["read", "share"], "f/")).await;
    let ben = gateway.add_user("ben", grants(&["read", "write"], "f/")).await;
    let cleo = gateway.add_user("cleo", grants(&["read"], "f/")).await;
    gateway.made_by(&anna, "link", grants(&["read"], "f/a")).await;
    gateway.by(&anna, "POST /v1/shares", r#"{"folder": "f/", "names": ["b", "sub/"]}"#).await;
    let revoked = gateway.made_by(&anna, "link", grants(&["read"], "f/c")).await;
    gateway.by(&anna, &format!("DELETE /v1/keys/{}", id_of(&revoked)), "").await;
    gateway.grant("link", "read", &["f/d", "g/x"]).await;

    assert_eq!(linked(&gateway, &ben, "").await, json!(["f/a", "f/b", "f/d", "f/sub/"]));
    assert_eq!(linked(&gateway, &ben, "f/sub/").await, json!(["f/sub/"]));
    assert_eq!(linked(&gateway, &anna, "").await, json!(["f/a", "f/b", "f/sub/"]));
    assert_eq!(linked(&gateway, &cleo, "").await, json!([]));
    let guest = gateway.made_by(OWNER, "link", grants(&["read", "write"], "f/")).await;
    assert_eq!(linked(&gateway, &guest, "").await, json!([]));

    for name in ["f/a", "f/b"] {
        gateway.by(&ben, &format!("DELETE /v1/files/{name}"), "").await;
        gateway.store(name, "another file").await;
    }
    assert_eq!(linked(&gateway, &ben, "").await, json!(["f/", "f/d", "f/sub/"]));
}

#[tokio::test]
async fn an_owner_sees_and_ends_the_link_of_a_member_but_gets_no_address() {
    let gateway = Gateway::owned(&["f/a"]).await;
    let rights = || grants(&["read", "write", "share"], "f/");
    let anna = gateway.add_user("anna", rights()).await;
    let ben = gateway.add_user("ben", rights()).await;
    let link = gateway.made_by(&ben, "link", grants(&["read"], "f/a")).await;
    let app = gateway.made_by(&ben, "key", grants(&["read"], "f/")).await;
    let private = gateway.made_by(&ben, "link", grants(&["read"], "ben/")).await;
    let revoke = format!("DELETE /v1/keys/{}", id_of(&link));
    assert!(!lists(&gateway, &anna, &link).await);
    assert_eq!(gateway.by(&anna, &revoke, "").await.status, 404);

    gateway.by(OWNER, "PATCH /v1/sharing/f/", r#"{"user": "anna", "role": "owner"}"#).await;
    assert!(lists(&gateway, &anna, &link).await);
    assert!(!lists(&gateway, &anna, &app).await && !lists(&gateway, &anna, &private).await);
    assert_eq!(gateway.by(&anna, &format!("GET /v1/shares/{}", id_of(&link)), "").await.status, 404);
    assert_eq!(gateway.by(&anna, &revoke, "").await.status, 204);
    assert_eq!(gateway.by(&link, "GET /v1/files/f/a", "").await.status, 401);
}
