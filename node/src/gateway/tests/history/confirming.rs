//! A confirmed delete, restore or purge touches only what its preview has shown.

use super::*;

async fn cursor(api: &Api<'_>) -> String {
    text(&api.get("/v1/changes").await.json()["cursor"])
}

#[tokio::test]
async fn a_delete_keeps_what_was_written_since_with_the_markers_above_it_also_on_a_retry() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for folder in ["d/", "d/used/", "d/empty/"] {
        api.post("/v1/folders", json!({ "name": folder })).await;
    }
    api.put("d/old", "old").await;
    api.put("d/edited", "old").await;
    let request = format!("DELETE /v1/folders/d/?unchanged_since={}", cursor(&api).await);
    api.put("d/edited", "new").await;
    api.put("d/used/new", "new").await;
    for _ in 0..2 {
        assert_eq!(kept(&lines_of(&api.send(&request, "").await)), ["d/edited", "d/used/new"]);
        assert_eq!(api.names("/v1/files?prefix=d/").await, ["d/", "d/edited", "d/used/", "d/used/new"]);
    }
    assert_eq!(api.send("DELETE /v1/folders/d/?unchanged_since=1.0000000000000001", "").await.status, 410);
}

#[tokio::test]
async fn a_merge_replaces_no_file_that_was_written_since() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["from/a", "from/b", "to/a", "to/b"] {
        api.put(name, name).await;
    }
    let request =
        json!({ "from": "from/", "to": "to/", "overwrite": true, "unchanged_since": cursor(&api).await });
    api.put("to/b", "his").await;
    api.lines("/v1/folders/move", request).await;
    assert_eq!([gateway.node.text("to/a").await, gateway.node.text("to/b").await], ["from/a", "his"]);
}

#[tokio::test]
async fn a_restore_keeps_what_was_added_edited_or_deleted_since() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["d/spoiled", "d/edited", "d/deleted"] {
        api.put(name, "good").await;
    }
    let then = instant().await;
    api.put("d/spoiled", "bad").await;
    let request = json!({ "name": "d/", "as_of": then, "unchanged_since": cursor(&api).await });
    api.put("d/added", "his").await;
    api.put("d/edited", "his").await;
    api.delete("d/deleted").await;
    assert_eq!(kept(&api.lines("/v1/restore", request).await), ["d/added", "d/deleted", "d/edited"]);
    assert_eq!(gateway.node.names().await, ["d/added", "d/edited", "d/spoiled"]);
    assert_eq!([gateway.node.text("d/spoiled").await, gateway.node.text("d/edited").await], ["good", "his"]);
}

#[tokio::test]
async fn emptying_the_trash_keeps_what_was_deleted_or_moved_in_since() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["d/junk", "d/thesis", "other/deleted", "other/live"] {
        api.put(name, name).await;
    }
    api.delete("d/junk").await;
    api.delete("other/deleted").await;
    let since = cursor(&api).await;
    api.delete("d/thesis").await;
    api.move_folder("other/", "d/sub/").await;
    for name in ["d/", "d/thesis"] {
        let request = json!({ "name": name, "scope": "trash", "unchanged_since": since });
        assert_eq!(kept(&api.lines("/v1/purge", request).await), ["d/thesis"]);
    }
    assert_eq!(api.names("/v1/trash?prefix=d/").await, ["d/sub/deleted", "d/thesis"]);
}

#[tokio::test]
async fn saving_permissions_changes_only_the_edited_folders() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let read = |folders: &[&str]| -> Value {
        folders.iter().map(|on| json!({ "right": "read", "on": on })).collect()
    };
    let change = async |request: Value| api.send("PATCH /v1/users/ben", &request.to_string()).await;
    let shown = read(&["diary/", "films/"]);
    assert_eq!(api.post("/v1/users", json!({ "name": "ben", "grants": shown })).await.status, 200);
    change(json!({ "grants": read(&["films/", "trip/"]) })).await;

    let saved = change(json!({ "grants": read(&["diary/", "music/"]), "grants_before": shown })).await;
    assert_eq!(saved.json()["grants"], read(&["trip/", "music/"]));
    let writes = json!([{ "right": "write", "on": "diary/" }]);
    assert_eq!(change(json!({ "grants": writes, "grants_before": read(&["diary/"]) })).await.status, 409);
}
