//! A share link ends with its file or folder, through whichever interface that goes.

use kepler_api::Durability;
use kepler_types::access::Key;
use serde_json::json;

use super::client::Gateway;
use super::users::{OWNER, id_of};

/// A request with its body.
type Step<'a> = (&'a str, &'a str);

async fn run(gateway: &Gateway, steps: &[Step<'_>]) {
    for (request, body) in steps {
        let answer = gateway.by(OWNER, request, body).await;
        assert!(
            answer.status < 300,
            "{request}: {} {}",
            answer.status,
            String::from_utf8_lossy(&answer.body)
        );
    }
}

/// The reads of `d/a` that a link's token or `ticket_url` succeed in, each of which must be refused otherwise.
async fn reads(gateway: &Gateway, link: &str, ticket_url: &str) -> usize {
    let mut statuses = vec![gateway.get(ticket_url).await.status];
    for path in [
        "/v1/files/d/a",
        "/v1/stat/d/a",
        "/v1/files?prefix=d/",
        "/v1/search?q=a",
        "/v1/sizes",
        "/v1/archive/d/",
        "/dav/d/a",
    ] {
        statuses.push(gateway.by(link, &format!("GET {path}"), "").await.status);
    }
    assert!(statuses.iter().all(|status| [200, 401, 404].contains(status)), "{statuses:?}");
    statuses.into_iter().filter(|status| *status == 200).count()
}

/// Shares `target` in a folder with the file `d/a`, runs the steps, and returns whether the link still works.
async fn survives(gateway: &Gateway, target: &str, steps: &[Step<'_>]) -> bool {
    run(
        gateway,
        &[("DELETE /v1/folders/d/", ""), ("PUT /v1/files/d/a", "first"), ("PUT /v1/files/d/a", "shared")],
    )
    .await;
    let link = gateway.grant("link", "read", &[target]).await;
    let ticket = gateway.by(&link, "POST /v1/links", r#"{"name": "d/a"}"#).await.json();
    let ticket_url = ticket["url"].as_str().unwrap();
    assert_eq!(reads(gateway, &link, ticket_url).await, 8);
    run(gateway, steps).await;
    let is_listed = gateway.by(OWNER, "GET /v1/keys", "").await.json().to_string().contains(id_of(&link));
    assert_eq!(reads(gateway, &link, ticket_url).await, if is_listed { 8 } else { 0 }, "{steps:?}");
    is_listed
}

const PRIVATE: Step<'_> = ("PUT /v1/files/d/a", "private");

#[tokio::test]
async fn a_file_link_survives_saving_and_ends_with_a_move_or_delete() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let saves = [
        ("PUT /v1/files/d/a?durability=fast", "2"),
        ("PUT /dav/d/a", "3"),
        ("PATCH /v1/files/d/a", "4"),
        ("PUT /v1/files/d/tmp", "5"),
        ("POST /v1/move", r#"{"from": "d/tmp", "to": "d/a"}"#),
        ("PUT /dav/d/tmp", "6"),
        ("MOVE /dav/d/tmp\nDestination: /dav/d/a", ""),
    ];
    assert!(survives(&gateway, "d/a", &saves).await);
    let away = ("POST /v1/move", r#"{"from": "d/a", "to": "b"}"#);
    for steps in [
        [away, PRIVATE],
        [away, ("POST /v1/move", r#"{"from": "b", "to": "d/a"}"#)],
        [("DELETE /v1/files/d/a", ""), PRIVATE],
        [("DELETE /dav/d/a", ""), ("PUT /dav/d/a", "private")],
        [("MOVE /dav/d/a\nDestination: /dav/c", ""), PRIVATE],
        [("POST /v1/folders/move", r#"{"from": "d/", "to": "e/"}"#), PRIVATE],
    ] {
        assert!(!survives(&gateway, "d/a", &steps).await, "{steps:?}");
    }
}

#[tokio::test]
async fn a_restore_keeps_a_link_only_if_the_version_is_of_the_shared_file() {
    let gateway = Gateway::owned(&[]).await;
    let restore =
        async |request: serde_json::Value| run(&gateway, &[("POST /v1/restore", &request.to_string())]).await;
    let read = async |link: &str| {
        let answer = gateway.by(link, "GET /v1/files/a", "").await;
        assert!([200, 401, 404].contains(&answer.status), "{answer:?}");
        (answer.status == 200).then(|| String::from_utf8_lossy(&answer.body).into_owned())
    };
    let private = gateway.store("a", "private").await;
    run(&gateway, &[("DELETE /v1/files/a", "")]).await;
    let draft = gateway.store("a", "draft").await;
    gateway.store("a", "shared").await;
    let link = gateway.grant("link", "read", &["a"]).await;
    restore(json!({ "name": "a", "version": draft["version"] })).await;
    assert_eq!(read(&link).await.as_deref(), Some("draft"));

    restore(json!({ "name": "a", "version": private["version"] })).await;
    assert_eq!((gateway.node.text("a").await.as_str(), read(&link).await), ("private", None));
    restore(json!({ "name": "a", "version": draft["version"] })).await;
    assert_eq!((gateway.node.text("a").await.as_str(), read(&link).await), ("draft", None));

    let link = gateway.grant("link", "read", &["a"]).await;
    run(&gateway, &[("DELETE /v1/files/a", "")]).await;
    restore(json!({ "name": "a" })).await;
    assert_eq!((gateway.node.text("a").await.as_str(), read(&link).await), ("draft", None));
}

#[tokio::test]
async fn a_folder_link_survives_changes_inside_and_ends_with_the_folder() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let changes = [
        ("DELETE /v1/files/d/a", ""),
        ("PUT /v1/files/d/a", "new"),
        ("PUT /v1/files/d/\nKepler-Attributes: mode=700", ""),
    ];
    assert!(survives(&gateway, "d/", &changes).await);
    for step in [
        ("POST /v1/folders/move", r#"{"from": "d/", "to": "e/"}"#),
        ("DELETE /v1/folders/d/", ""),
        ("MOVE /dav/d/\nDestination: /dav/f/", ""),
        ("DELETE /dav/d/", ""),
    ] {
        assert!(!survives(&gateway, "d/", &[step, ("MKCOL /dav/d/", ""), PRIVATE]).await, "{step:?}");
    }
}

#[tokio::test]
async fn an_upload_link_begins_with_its_folder_and_ends_with_it() {
    let gateway = Gateway::owned(&[]).await;
    let link = gateway.grant("link", "add", &["inbox/"]).await;
    assert_eq!(gateway.node.names().await, [""; 0]);
    assert_eq!(gateway.by(&link, "PUT /v1/files/inbox/a", "a").await.status, 200);
    gateway.node.services.keys.sweep().await.unwrap();
    assert_eq!(gateway.by(&link, "PUT /v1/files/inbox/b", "b").await.status, 200);
    run(&gateway, &[("POST /v1/folders/move", r#"{"from": "inbox/", "to": "done/"}"#)]).await;
    assert!(matches!(gateway.by(&link, "PUT /v1/files/inbox/c", "c").await.status, 401 | 403));
}

#[tokio::test]
async fn links_of_an_earlier_release_keep_working_and_end_like_new_ones() {
    let gateway = Gateway::owned(&["a", "d/a", "gone"]).await;
    let (records, mut links) = (&gateway.node.services.records, Vec::new());
    for target in ["a", "d/", "gone"] {
        links.push(gateway.grant("link", "read", &[target]).await);
    }
    run(&gateway, &[("DELETE /v1/files/d/", ""), ("DELETE /v1/files/gone", "")]).await;
    for stored in records.scan::<Key>().await.unwrap().records {
        records.put(&stored.key, &Key { targets: None, ..stored.value }, Durability::Quorum).await.unwrap();
    }
    let status =
        async |link: &str, name: &str| gateway.by(link, &format!("GET /v1/files/{name}"), "").await.status;
    assert_eq!(status(&links[0], "a").await, 200);
    gateway.node.services.keys.sweep().await.unwrap();
    run(&gateway, &[("PUT /v1/files/a", "saved"), ("PUT /v1/files/gone", "private")]).await;
    assert_eq!(
        [status(&links[0], "a").await, status(&links[1], "d/a").await, status(&links[2], "gone").await],
        [200, 200, 401]
    );

    run(
        &gateway,
        &[("DELETE /v1/files/a", ""), ("PUT /v1/files/a", "private"), ("DELETE /v1/folders/d/", ""), PRIVATE],
    )
    .await;
    gateway.node.services.keys.sweep().await.unwrap();
    assert_eq!([status(&links[0], "a").await, status(&links[1], "d/a").await], [401, 401]);
    assert_eq!(gateway.by(OWNER, "GET /v1/keys", "").await.json()["keys"], json!([]));
}
