//! A restore with `by` takes back one actor's changes, and a restore deletes no file that it is unsure about.

use super::*;

#[tokio::test]
async fn the_changes_of_one_key_are_taken_back_and_those_of_others_stay() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let app = api.with_key("key", &["read", "write"], "d/").await;
    for name in ["d/deleted", "d/encrypted", "d/edited", "d/his"] {
        api.put(name, "good").await;
    }
    let then = instant().await;
    app.delete("d/deleted").await;
    app.rename("d/encrypted", "d/encrypted.locked").await;
    for name in ["d/encrypted.locked", "d/edited", "d/note"] {
        app.put(name, "bad").await;
    }
    for name in ["d/edited", "d/his", "d/new"] {
        api.put(name, "his").await;
    }

    let request = json!({ "name": "d/", "as_of": then, "by": app.id() });
    assert_eq!(kept(&api.lines("/v1/restore", request.clone()).await), ["d/edited"]);
    let names = ["d/deleted", "d/edited", "d/encrypted", "d/his", "d/new", "d/note"];
    assert_eq!(gateway.node.names().await, names);
    for (name, expected) in names.into_iter().zip(["good", "his", "good", "his", "his", "bad"]) {
        assert_eq!(gateway.node.text(name).await, expected, "{name}");
    }
    assert_eq!(api.restore(request).await, [0; 5]);
    let request = json!({ "name": "d/", "as_of": then, "by": app.id(), "remove_added": true });
    assert_eq!(api.restore(request).await, [0, 0, 1, 0, 0]);
}

#[tokio::test]
async fn an_actor_is_named_by_one_key_also_after_its_revocation() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let create = async |name: &str| {
        let grants = json!([{ "right": "write", "on": "d/" }]);
        let key = api.post("/v1/keys", json!({ "kind": "key", "name": name, "grants": grants })).await.json();
        Api(&gateway, format!("{}.{}", text(&key["id"]), text(&key["secret"])))
    };
    let cleaner = create("cleaner").await;
    create("twin").await;
    create("twin").await;
    api.put("d/a", "a").await;
    let then = instant().await;
    cleaner.delete("d/a").await;
    assert_eq!(api.send(&format!("DELETE /v1/keys/{}", cleaner.id()), "").await.status, 204);
    let request = |by: &str| json!({ "name": "d/", "as_of": then, "by": by });
    assert_eq!(api.post("/v1/restore", request("nobody")).await.status, 404);
    assert_eq!(api.post("/v1/restore", request("twin")).await.status, 400);
    assert_eq!(api.restore(request("cleaner")).await, [1, 0, 0, 0, 0]);
}

#[tokio::test]
async fn a_file_that_was_moved_in_by_copy_and_delete_is_not_deleted() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/a", "a").await;
    api.put("inbox/contract", "contract").await;
    let then = instant().await;
    api.post("/v1/copy", json!({ "from": "inbox/contract", "to": "d/contract" })).await;
    api.delete("inbox/contract").await;
    api.put("d/new", "new").await;
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then })).await, [0, 0, 1, 1, 1]);
    assert_eq!(gateway.node.names().await, ["d/a", "d/contract"]);
}
