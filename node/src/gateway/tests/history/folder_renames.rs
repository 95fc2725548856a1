//! Trash, history and quota follow the rename of a folder.

use super::*;
use crate::gateway::tests::accounts::grants;
use crate::gateway::tests::users::OWNER;

#[tokio::test]
async fn the_trash_follows_two_renames_and_is_restored_under_the_new_name() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["a/live", "a/one", "a/sub/three", "a/two"] {
        api.put(name, name).await;
    }
    api.delete("a/one").await;
    api.delete("a/sub/three").await;
    api.move_folder("a/", "b/").await;
    api.delete("b/two").await;
    api.move_folder("b/", "c/").await;
    api.put("a/later", "of another folder").await;
    api.delete("a/later").await;

    assert_eq!(api.names("/v1/trash?prefix=c/").await, ["c/one", "c/sub/three", "c/two"]);
    assert_eq!(api.names("/v1/trash?prefix=c/&delimiter=/").await, ["c/one", "c/sub/", "c/two"]);
    assert_eq!(api.names("/v1/trash?prefix=").await, ["a/later", "c/one", "c/sub/three", "c/two"]);
    let version = text(&api.get("/v1/versions/c/one").await.json()["versions"][0]["version"]);
    assert_eq!(api.get(&format!("/v1/files/c/one?version={version}")).await.body, b"a/one");
    assert_eq!(api.restore(json!({ "name": "c/one" })).await, [1, 0, 0, 0, 0]);
    assert_eq!(api.restore(json!({ "name": "c/" })).await, [2, 0, 0, 0, 0]);
    assert_eq!(gateway.node.names().await, ["c/live", "c/one", "c/sub/three", "c/two"]);
    assert_eq!(api.names("/v1/trash?prefix=c/&delimiter=/").await, [""; 0]);
}

#[tokio::test]
async fn a_deleted_folder_is_restored_after_its_parent_was_renamed() {
    for way in ["from the trash", "to a time", "by key"] {
        let gateway = gateway(Anonymous::None).await;
        let api = Api::root(&gateway);
        let app = api.with_key("key", &["read", "write"], "a/").await;
        api.put("a/live", "live").await;
        api.put("a/sub/one", "one").await;
        let then = instant().await;
        app.delete("a/sub/one").await;
        api.move_folder("a/", "b/").await;
        let as_of = (way != "from the trash").then_some(then);
        let request = json!({ "name": "b/sub/", "as_of": as_of, "by": (way == "by key").then(|| app.id()) });
        assert_eq!(api.restore(request).await, [1, 0, 0, 0, 0], "{way}");
        assert_eq!(gateway.node.names().await, ["b/live", "b/sub/one"], "{way}");
    }
}

#[tokio::test]
async fn a_purge_reaches_the_old_name_but_not_the_next_folder_there() {
    for scope in ["trash", "history"] {
        let gateway = gateway(Anonymous::None).await;
        let api = Api::root(&gateway);
        for folder in ["the first", "the second"] {
            api.put("a/live", folder).await;
            api.put(&format!("a/{}", folder.len()), folder).await;
            api.delete(&format!("a/{}", folder.len())).await;
            api.move_folder("a/", &format!("{}/", &folder[4..])).await;
        }
        api.lines("/v1/purge", json!({ "name": "first/", "scope": scope })).await;
        assert_eq!(api.names("/v1/trash?prefix=").await, ["second/10"], "{scope}");
    }
}

#[tokio::test]
async fn the_next_folder_of_a_name_neither_lists_nor_purges_the_trash_that_has_moved() {
    for scope in ["trash", "history", "all"] {
        let gateway = gateway(Anonymous::None).await;
        let api = Api::root(&gateway);
        api.put("a/live", "live").await;
        api.put("a/first", "first").await;
        api.delete("a/first").await;
        api.move_folder("a/", "b/").await;
        api.put("a/second", "second").await;
        api.delete("a/second").await;
        assert_eq!(api.names("/v1/trash?prefix=a/").await, ["a/second"]);
        api.lines("/v1/purge", json!({ "name": "a/", "scope": scope })).await;
        assert_eq!(api.names("/v1/trash?prefix=").await, ["b/first"], "{scope}");
    }
}

#[tokio::test]
async fn a_key_for_the_new_name_sees_no_trash_and_no_past_from_the_old_one() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("private/live", "live").await;
    let secret = api.put("private/secret", "secret").await;
    let then = instant().await;
    api.delete("private/secret").await;
    api.move_folder("private/", "shared/sub/").await;
    let key = api.with_key("key", &["admin"], "shared/").await;
    assert_eq!(key.names("/v1/trash?prefix=shared/").await, [""; 0]);
    assert_eq!(key.names(&format!("/v1/files?prefix=shared/sub/&as_of={then}")).await, [""; 0]);
    assert_eq!(key.get(&format!("/v1/files/shared/sub/secret?version={secret}")).await.status, 404);
    assert_eq!(key.get("/v1/folder-moves").await.json()["moves"], json!([]));
    key.lines("/v1/purge", json!({ "name": "shared/", "scope": "history" })).await;
    assert_eq!(api.names("/v1/trash?prefix=shared/").await, ["shared/sub/secret"]);
    assert_eq!(api.get("/v1/folder-moves").await.json()["moves"][0]["to"], "shared/sub/");
}

#[tokio::test]
async fn a_later_key_for_the_old_name_sees_nothing_of_the_folder_that_has_moved() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let moved = api.put("app/old/moved", "moved").await;
    let deleted = api.put("app/old/deleted", "deleted").await;
    api.put("app/stayed", "stayed").await;
    let then = instant().await;
    api.delete("app/old/deleted").await;
    api.delete("app/stayed").await;
    let earlier = api.with_key("key", &["admin"], "app/").await;
    instant().await;
    api.move_folder("app/old/", "private/").await;
    instant().await;
    let later = api.with_key("key", &["admin"], "app/").await;

    let all = ["app/old/deleted", "app/old/moved", "app/stayed"];
    for (key, names, status) in [(&earlier, &all[..], 200), (&later, &all[2..], 404)] {
        assert_eq!(key.names("/v1/trash?prefix=app/").await, names);
        assert_eq!(key.names(&format!("/v1/files?prefix=app/&as_of={then}")).await, names);
        for (name, version) in [("app/old/moved", &moved), ("app/old/deleted", &deleted)] {
            for path in [
                format!("/v1/files/{name}?version={version}"),
                format!("/v1/files/{name}?as_of={then}"),
                format!("/v1/versions/{name}"),
            ] {
                assert_eq!(key.get(&path).await.status, status, "{path}");
            }
        }
    }
    assert_eq!(later.restore(json!({ "name": "app/" })).await, [1, 0, 0, 0, 0]);
    assert_eq!(gateway.node.names().await, ["app/stayed", "private/moved"]);

    for scope in ["trash", "history", "all"] {
        let lines =
            later.lines("/v1/purge", json!({ "name": "app/old/", "scope": scope, "dry_run": true })).await;
        assert!(!json!(lines).to_string().contains("app/old/deleted"), "{scope}: {lines:?}");
        later.lines("/v1/purge", json!({ "name": "app/old/", "scope": scope })).await;
    }
    api.move_folder("private/", "app/back/").await;
    assert_eq!(later.names("/v1/trash?prefix=app/").await, ["app/back/deleted"]);
}

#[tokio::test]
async fn a_later_key_sees_the_trash_of_the_next_folder_but_no_file_that_has_moved_out() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("app/first", "first").await;
    api.move_folder("app/", "archive/").await;
    api.put("app/deleted", "deleted").await;
    api.delete("app/deleted").await;
    let secret = api.put("app/secret", "secret").await;
    api.rename("app/secret", "private/secret").await;
    instant().await;
    let key = api.with_key("key", &["read"], "app/").await;
    assert_eq!(key.names("/v1/trash?prefix=app/").await, ["app/deleted"]);
    assert_eq!(key.get(&format!("/v1/files/app/secret?version={secret}")).await.status, 404);
}

#[tokio::test]
async fn a_restore_keeps_a_file_that_came_from_a_folder_which_its_caller_does_not_see() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["team/kept", "team/pay/list", "team/pay/report"] {
        api.put(name, name).await;
    }
    let then = instant().await;
    api.rename("team/pay/report", "team/report").await;
    api.move_folder("team/pay/", "private/").await;
    instant().await;
    let key = api.with_key("key", &["read", "write"], "team/").await;
    key.lines("/v1/restore", json!({ "name": "team/", "as_of": then })).await;
    assert_eq!(gateway.node.names().await, ["private/list", "team/kept", "team/report"]);
}

#[tokio::test]
async fn a_later_member_sees_nothing_of_a_folder_that_has_moved_out() {
    let gateway = Gateway::owned(&["team/kept", "team/deleted", "team/pay/list"]).await;
    let trash = async |token: &str| -> Vec<String> {
        let page = gateway.by(token, "GET /v1/trash", "").await.json();
        items(&page["files"]).iter().map(|file| text(&file["name"])).collect()
    };
    assert!(gateway.by(OWNER, "PUT /v1/history", r#"{"keep_secs": 604800}"#).await.status < 300);
    assert_eq!(gateway.by(OWNER, "DELETE /v1/files/team/deleted", "").await.status, 204);
    let anna = gateway.add_user("anna", grants(&["read"], "team/")).await;
    let cleo = gateway.add_user("cleo", grants(&["add"], "team/")).await;
    gateway.move_as(OWNER, "team/pay/", "private/").await;
    let ben = gateway.add_user("ben", grants(&["read"], "team/")).await;
    let reads = json!({ "grants": grants(&["read"], "team/") });
    assert!(gateway.by(OWNER, "PATCH /v1/users/cleo", reads.to_string()).await.status < 300);
    assert_eq!(trash(&anna).await, ["team/deleted", "team/pay/list"]);
    assert_eq!(trash(&ben).await, ["team/deleted"]);
    assert_eq!(trash(&cleo).await, ["team/deleted"]);

    gateway.move_as(OWNER, "team/", "group/").await;
    assert_eq!(trash(&ben).await, ["group/deleted"]);
    assert_eq!(trash(&gateway.made_by(&anna, "key", json!([])).await).await, ["group/deleted"]);
}

#[tokio::test]
async fn an_app_key_for_the_next_folder_of_a_name_sees_no_trash_of_the_deleted_one() {
    let gateway = Gateway::owned(&["team/old"]).await;
    assert!(gateway.by(OWNER, "PUT /v1/history", r#"{"keep_secs": 604800}"#).await.status < 300);
    let ben = gateway.add_user("ben", grants(&["read"], "team/")).await;
    assert!(gateway.by(OWNER, "DELETE /dav/team/", "").await.status < 300);
    instant().await;
    gateway.store("team/new", "new").await;
    let reads = json!({ "grants": grants(&["read"], "team/") });
    assert!(gateway.by(OWNER, "PATCH /v1/users/ben?keep_deleted=1", reads.to_string()).await.status < 300);
    let key = gateway.made_by(&ben, "key", grants(&["read"], "team/")).await;
    for (token, is_shown) in [(&ben, true), (&key, false)] {
        let trash = gateway.by(token, "GET /v1/trash", "").await.json();
        assert_eq!(items(&trash["files"]).iter().any(|file| file["name"] == "team/old"), is_shown, "{trash}");
    }
}

#[tokio::test]
async fn a_renamed_folder_is_listed_and_restored_as_it_was_before_the_rename() {
    for by_key in [false, true] {
        let gateway = gateway(Anonymous::None).await;
        let api = Api::root(&gateway);
        let app = api.with_key("key", &["read", "write"], "trip/").await;
        for name in ["trip/deleted", "trip/same", "trip/spoiled"] {
            api.put(name, "good").await;
        }
        let then = instant().await;
        app.delete("trip/deleted").await;
        app.put("trip/spoiled", "bad").await;
        app.put("trip/added", "bad").await;
        api.move_folder("trip/", "rome/").await;

        let names = ["rome/deleted", "rome/same", "rome/spoiled"];
        assert_eq!(api.names(&format!("/v1/files?prefix=rome/&as_of={then}")).await, names);
        assert_eq!(api.get(&format!("/v1/files/rome/spoiled?as_of={then}")).await.body, b"good");
        let request =
            json!({ "name": "rome/", "as_of": then, "by": by_key.then(|| app.id()), "remove_added": by_key });
        assert_eq!(api.restore(request).await, [1, 1, 1, u64::from(!by_key), 0]);
        assert_eq!(gateway.node.names().await, names);
        assert_eq!(gateway.node.text("rome/spoiled").await, "good");
    }
}

#[tokio::test]
async fn a_quota_follows_a_rename_but_does_not_limit_a_folder_that_it_is_merged_into() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let limited = async || -> Vec<String> {
        items(&api.get("/v1/quotas").await.json()["quotas"]).iter().map(|it| text(&it["folder"])).collect()
    };
    api.put("a/sub/x", "x").await;
    api.put("c/sub/y", "y").await;
    assert!(api.send("PUT /v1/quotas/a/sub/", r#"{"bytes": 1000}"#).await.status < 300);
    api.move_folder("a/", "b/").await;
    assert_eq!(limited().await, ["b/sub/"]);
    api.move_folder("b/", "c/").await;
    assert_eq!(limited().await, ["b/sub/"]);
}
