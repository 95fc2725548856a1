//! History follows a file through renames.

use super::*;

/// The names and end reasons in the log of a file, read one version at a time.
async fn log(api: &Api<'_>, name: &str) -> Vec<String> {
    let (mut rows, mut after) = (Vec::new(), String::new());
    loop {
        let page = api.get(&format!("/v1/versions/{name}?follow=1&limit=1{after}")).await.json();
        let row = |one: &Value| {
            format!("{} {}", text(&one["name"]), one["ended"]["reason"].as_str().unwrap_or("live"))
        };
        rows.extend(items(&page["versions"]).iter().map(row));
        let Some(next) = page["next"].as_str() else { return rows };
        after = format!("&after={next}");
    }
}

#[tokio::test]
async fn the_log_and_a_restore_cross_renames_for_a_key_that_may_read_the_old_name() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let first = api.put("drafts/a", "first").await;
    let then = instant().await;
    api.put("drafts/a", "second").await;
    instant().await;
    api.rename("drafts/a", "final/a").await;
    assert_eq!(log(&api, "final/a").await, ["final/a live", "drafts/a moved", "drafts/a replaced"]);
    assert_eq!(items(&api.get("/v1/versions/final/a").await.json()["versions"]).len(), 1);

    let key = api.with_key("key", &["read", "write"], "final/").await;
    assert_eq!(log(&key, "final/a").await, ["final/a live"]);
    for request in [
        json!({ "name": "final/a", "to": "final/b" }),
        json!({ "name": "final/a", "to": "final/c", "version": first }),
        json!({ "name": "final/a", "to": "final/d", "as_of": then }),
    ] {
        assert_eq!(key.post("/v1/restore", request.clone()).await.status, 404, "{request}");
        assert_eq!(api.restore(request.clone()).await, [1, 0, 0, 0, 0], "{request}");
        assert_eq!(gateway.node.text(&text(&request["to"])).await, "first");
    }
}

#[tokio::test]
async fn a_save_that_renames_the_file_aside_is_one_overwrite() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("notes", "one").await;
    api.rename("notes", "notes~").await;
    api.put("notes", "two").await;
    let again = json!({ "to": "notes", "pieces": [{ "from": "notes" }], "attributes": { "mode": "600" } });
    assert_eq!(api.post("/v1/compose", again).await.status, 200);
    api.delete("notes~").await;
    assert_eq!(log(&api, "notes").await, ["notes live", "notes replaced", "notes replaced"]);
    assert_eq!(api.restore(json!({ "name": "notes" })).await, [0, 1, 0, 0, 0]);
    assert_eq!(gateway.node.text("notes").await, "one");
}

#[tokio::test]
async fn a_folder_restore_keeps_and_names_a_file_that_was_moved_in_since() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/a", "a").await;
    api.put("inbox/old", "old").await;
    let then = instant().await;
    api.put("inbox/new", "new").await;
    for (from, to) in [("d/a", "d/b"), ("inbox/new", "d/new"), ("inbox/old", "d/old")] {
        api.rename(from, to).await;
    }
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then })).await, [1, 0, 2, 0, 1]);
    assert_eq!(gateway.node.names().await, ["d/a", "d/old"]);
}
