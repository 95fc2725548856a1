//! History through the HTTP API: versions, the trash, the past of a folder, restores, snapshots and purges.

mod by_cid;
mod confirming;
mod folder_renames;
mod inexact;
mod limits;
mod moved_out;
mod privacy;
mod renames;
mod undoing;

use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_base::config::{Anonymous, ApiTokens};
use kepler_http::{Access, Config};
use kepler_records::history::snapshot::{Snapshot, SnapshotId};
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::pinned;
use kepler_types::time::UnixMillis;
use serde_json::{Value, json};

use super::client::{Answer, Gateway, p};
use super::node::TestNode;

const TOKEN: &str = "0123456789abcdef";

/// A gateway and the token that requests carry.
struct Api<'a>(&'a Gateway, String);

async fn gateway(anonymous: Anonymous) -> Gateway {
    gateway_with(anonymous, &[]).await
}

async fn gateway_with(anonymous: Anonymous, settings: &[(&str, &str)]) -> Gateway {
    let access = Access { tokens: ApiTokens::parse([TOKEN]).unwrap(), anonymous }.into();
    Gateway::on(TestNode::ready_with(settings).await, Config { access, ..Config::default() }).await
}

impl<'a> Api<'a> {
    fn root(gateway: &'a Gateway) -> Self {
        Self(gateway, TOKEN.to_owned())
    }

    async fn with_key(&self, kind: &str, rights: &[&str], on: &str) -> Self {
        let grants: Vec<Value> = rights.iter().map(|right| json!({ "right": right, "on": on })).collect();
        let key = self.post("/v1/keys", json!({ "kind": kind, "grants": grants })).await.json();
        Self(self.0, format!("{}.{}", text(&key["id"]), text(&key["secret"])))
    }

    async fn send(&self, request: &str, body: &str) -> Answer {
        self.0.send(&format!("{request} HTTP/1.1\r\nAuthorization: Bearer {}", self.1), body).await
    }

    async fn get(&self, path: &str) -> Answer {
        self.send(&format!("GET {path}"), "").await
    }

    async fn post(&self, path: &str, body: Value) -> Answer {
        self.send(&format!("POST {path}"), &body.to_string()).await
    }

    /// Writes a file, and returns its version.
    async fn put(&self, name: &str, content: &str) -> String {
        text(&self.send(&format!("PUT /v1/files/{name}"), content).await.json()["version"])
    }

    async fn delete(&self, name: &str) {
        assert_eq!(self.send(&format!("DELETE /v1/files/{name}"), "").await.status, 204);
    }

    async fn rename(&self, from: &str, to: &str) {
        assert_eq!(self.post("/v1/move", json!({ "from": from, "to": to })).await.status, 200);
    }

    /// The prefixes and names of a listing, read one at a time.
    async fn names(&self, path: &str) -> Vec<String> {
        let (mut names, mut after) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("{path}&limit=1&after={after}")).await.json();
            names.extend(items(&page["prefixes"]).iter().map(text));
            names.extend(items(&page["files"]).iter().map(|file| text(&file["name"])));
            let Some(next) = page["next"].as_str() else { return names };
            after = next.to_owned();
        }
    }

    /// Everything about the current files below `prefix`, except their versions and pinned dates.
    async fn state(&self, prefix: &str) -> Vec<[Value; 4]> {
        let page = self.get(&format!("/v1/files?prefix={prefix}")).await.json();
        let fields = |file: &Value| {
            let attributes: Option<Attributes> = serde_json::from_value(file["attributes"].clone()).unwrap();
            let attributes = pinned::without(&attributes.unwrap_or_default());
            [file["name"].clone(), file["cid"].clone(), file["content_type"].clone(), json!(attributes)]
        };
        items(&page["files"]).iter().map(fields).collect()
    }

    /// The lines of a streamed answer, without progress.
    async fn lines(&self, path: &str, request: Value) -> Vec<Value> {
        lines_of(&self.post(path, request).await)
    }

    async fn move_folder(&self, from: &str, to: &str) {
        let lines = self.lines("/v1/folders/move", json!({ "from": from, "to": to })).await;
        assert_eq!(lines.last().unwrap()["failed"], 0, "{lines:?}");
    }

    /// The id of its key.
    fn id(&self) -> &str {
        self.1.split_once('.').map_or("root", |(id, _)| id)
    }

    /// The numbers of names that a restore created, replaced, deleted, found unchanged and failed at.
    async fn restore(&self, request: Value) -> [u64; 5] {
        let total = self.lines("/v1/restore", request).await.pop().unwrap();
        ["created", "replaced", "deleted", "unchanged", "failed"]
            .map(|key| total["counts"][key].as_u64().unwrap())
    }
}

fn lines_of(answer: &Answer) -> Vec<Value> {
    assert_eq!(answer.status, 200, "{}", answer.json());
    let lines = serde_json::Deserializer::from_slice(&answer.body).into_iter::<Value>().map(Result::unwrap);
    lines.filter(|line| line["type"] != "progress").collect()
}

/// The names of the `kept` lines.
fn kept(lines: &[Value]) -> Vec<String> {
    lines.iter().filter(|line| line["type"] == "kept").map(|line| text(&line["name"])).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is not text")).to_owned()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is not a list"))
}

/// A time after all earlier writes and before all later ones.
async fn instant() -> UnixMillis {
    tokio::time::sleep(Duration::from_millis(5)).await;
    let now = wall_clock();
    tokio::time::sleep(Duration::from_millis(5)).await;
    now
}

#[tokio::test]
async fn the_versions_of_a_name_are_listed_in_pages_and_each_can_be_read() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let first = api.put("a", "one").await;
    api.put("a", "two").await;
    api.delete("a").await;
    api.put("a", "three").await;
    api.rename("a", "b").await;
    api.put("a", "four").await;

    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let page = api.get(&format!("/v1/versions/a?limit=1{after}")).await.json();
        for version in items(&page["versions"]) {
            let bytes = api.get(&format!("/v1/files/a?version={}", text(&version["version"]))).await.body;
            let ended = &version["ended"];
            found.push(json!([
                String::from_utf8(bytes).unwrap(),
                version["head"],
                ended["reason"],
                ended["moved_to"]
            ]));
            assert_eq!(version["by"], "root");
        }
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    let expected = json!([
        ["four", true, null, null],
        ["three", false, "moved", "b"],
        ["two", false, "deleted", null],
        ["one", false, "replaced", null],
    ]);
    assert_eq!(json!(found), expected);

    let link = text(&api.post("/v1/links", json!({ "name": "a", "version": first })).await.json()["url"]);
    assert_eq!(gateway.get(&link).await.body, b"one");
    let link = text(&api.post("/v1/links", json!({ "name": "a" })).await.json()["url"]);
    assert_eq!(gateway.get(&format!("{link}&as_of=now")).await.status, 401);
    assert_eq!(api.get("/v1/versions/never").await.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn the_trash_has_deleted_files_only_and_comes_back() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["d/again", "d/gone", "d/moved", "d/stays/a", "d/sub/a", "d/sub/b", "other"] {
        api.put(name, "first").await;
        api.put(name, "last").await;
    }
    for name in ["d/again", "d/gone", "d/sub/a", "d/sub/b", "other"] {
        api.delete(name).await;
    }
    api.put("d/again", "new").await;
    api.rename("d/moved", "d/there").await;
    assert_eq!(api.names("/v1/trash?prefix=d/").await, ["d/gone", "d/sub/a", "d/sub/b"]);
    assert_eq!(api.names("/v1/trash?prefix=d/&delimiter=/").await, ["d/gone", "d/sub/"]);

    assert_eq!(api.restore(json!({ "name": "d/" })).await, [3, 0, 0, 0, 0]);
    assert_eq!(gateway.node.text("d/sub/b").await, "last");
    assert_eq!(gateway.node.text("d/again").await, "new");
    assert_eq!(api.names("/v1/trash?prefix=").await, ["other"]);
    assert_eq!(api.restore(json!({ "name": "d/" })).await, [0; 5]);
    for name in ["d/moved", "nothing/"] {
        assert_eq!(api.post("/v1/restore", json!({ "name": name })).await.problem(), p(404, "not-found"));
    }
}

#[tokio::test]
async fn a_folder_is_shown_and_restored_as_it_was_and_the_restore_can_be_undone() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for name in ["d/changed", "d/mode", "d/moved", "d/old/a", "d/same"] {
        api.put(name, name).await;
    }
    api.post("/v1/folders", json!({ "name": "d/empty/", "attributes": { "mode": "700" } })).await;
    let (before, then) = (api.state("d/").await, instant().await);
    api.put("d/changed", "changed").await;
    let chmod = json!({ "to": "d/mode", "pieces": [{ "from": "d/mode" }], "attributes": { "mode": "600" } });
    assert_eq!(api.post("/v1/compose", chmod).await.status, 200);
    api.rename("d/moved", "d/new/there").await;
    api.delete("d/old/a").await;
    api.delete("d/empty/").await;
    api.put("d/short-lived", "").await;
    api.delete("d/short-lived").await;
    let after = api.state("d/").await;
    instant().await;

    let listed = api.names(&format!("/v1/files?prefix=d/&delimiter=/&as_of={then}")).await;
    assert_eq!(listed, ["d/changed", "d/empty/", "d/mode", "d/moved", "d/old/", "d/same"]);
    assert_eq!(api.get(&format!("/v1/files/d/changed?as_of={then}")).await.body, b"d/changed");
    assert_eq!(api.get(&format!("/v1/files/d/new/there?as_of={then}")).await.status, 404);

    let preview = api.lines("/v1/restore", json!({ "name": "d/", "as_of": then, "dry_run": true })).await;
    let changes = preview.iter().filter(|line| line["type"] == "change");
    let changes: Vec<_> =
        changes.map(|line| format!("{} {}", text(&line["action"]), text(&line["name"]))).collect();
    let expected = "replace d/changed, create d/empty/, replace d/mode, create d/moved, delete d/new/there, create d/old/a";
    assert_eq!(changes.join(", "), expected);
    assert_eq!(api.state("d/").await, after);

    let resumed = json!({ "name": "d/", "as_of": then, "after": "d/mode" });
    let started = api.lines("/v1/restore", resumed).await.remove(0);
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then })).await, [1, 2, 0, 3, 0]);
    assert_eq!(api.state("d/").await, before);
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": started["at"] })).await, [1, 2, 3, 1, 0]);
    assert_eq!(api.state("d/").await, after);
}

#[tokio::test]
async fn a_name_with_more_records_than_one_read_returns_is_found_at_any_time() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    // An announced snapshot keeps the sweep from thinning them.
    let (services, announced) = (
        &gateway.node.services,
        Snapshot { created_at: wall_clock(), by: None, seen: None, is_for_backup: false },
    );
    services
        .records
        .put(&"all".parse::<SnapshotId>().unwrap(), &announced, kepler_api::Durability::Quorum)
        .await
        .unwrap();
    api.put("d/a", "original").await;
    let then = instant().await;
    api.post("/v1/snapshots", json!({ "folder": "d/", "name": "first" })).await;
    for round in 0..300 {
        api.put("d/a", &round.to_string()).await;
    }
    for as_of in [then.to_string(), "first".to_owned()] {
        let page = api.get(&format!("/v1/files?prefix=d/&as_of={as_of}")).await.json();
        assert_eq!(page["files"][0]["size"], "original".len(), "{as_of}: {page}");
    }
    assert_eq!(services.past.usage("d/").await.unwrap().records, 300);
}

#[tokio::test]
async fn the_restore_of_a_wholly_deleted_folder_can_be_undone() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/a", "one").await;
    let then = instant().await;
    api.delete("d/a").await;
    instant().await;
    for request in [json!({ "name": "d/", "as_of": then }), json!({ "name": "d/" })] {
        let started = api.lines("/v1/restore", request.clone()).await.remove(0);
        assert_eq!(gateway.node.names().await, ["d/a"], "{request}");
        assert_eq!(api.restore(json!({ "name": "d/", "as_of": started["at"] })).await, [0, 0, 1, 0, 0]);
        assert!(gateway.node.names().await.is_empty(), "{request}");
        instant().await;
    }
}

#[tokio::test]
async fn a_folder_that_is_restored_into_itself_is_copied_once() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    // More names than are restored at once, so that the scan meets the first copies.
    for number in 0..400 {
        api.put(&format!("d/{number}"), "").await;
    }
    let ahead = UnixMillis(wall_clock().0 + 50_000);
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": ahead, "to": "d/old/" })).await, [400, 0, 0, 0, 0]);
}

#[tokio::test]
async fn a_file_is_restored_by_default_by_version_and_under_another_name() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let first = api.put("d/a", "one").await;
    let then = instant().await;
    api.put("d/a", "two").await;
    api.put("d/a", "three").await;
    for (request, counts, name, content) in [
        (json!({ "name": "d/a" }), [0, 1, 0, 0, 0], "d/a", "two"),
        (json!({ "name": "d/a" }), [0, 1, 0, 0, 0], "d/a", "three"),
        (json!({ "name": "d/a", "as_of": then, "to": "b" }), [1, 0, 0, 0, 0], "b", "one"),
        (json!({ "name": "d/", "as_of": then, "to": "e/" }), [1, 0, 0, 0, 0], "e/a", "one"),
        (json!({ "name": "d/", "as_of": "now", "to": "e/" }), [0, 0, 0, 0, 1], "e/a", "one"),
        (json!({ "name": "d/a", "version": first }), [0, 1, 0, 0, 0], "d/a", "one"),
        (json!({ "name": "d/a", "version": first }), [0, 0, 0, 1, 0], "d/a", "one"),
    ] {
        assert_eq!(api.restore(request.clone()).await, counts, "{request}");
        assert_eq!(gateway.node.text(name).await, content, "{request}");
    }
    let taken = api.post("/v1/restore", json!({ "name": "d/a", "to": "b" })).await;
    assert_eq!(taken.problem(), p(409, "conflict"));
}

#[tokio::test]
async fn a_request_that_names_no_point_in_history_is_refused_with_the_reason() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let empty = instant().await;
    let version = api.put("d/a", "one").await;
    let reach = text(&api.get("/v1/history?folder=d/").await.json()["reaches_back_to"]);
    for (request, problem, detail) in [
        (json!({ "name": "d/", "as_of": "30 days ago" }), p(400, "before-history"), &*reach),
        (json!({ "name": "d/", "as_of": "yesterday" }), p(400, "before-history"), &reach),
        (json!({ "name": "d/", "as_of": "2999-01-01" }), p(400, "bad-parameter"), "future"),
        (json!({ "name": "d/", "as_of": "launch" }), p(400, "bad-parameter"), "neither a snapshot"),
        (json!({ "name": "d/", "as_of": empty }), p(404, "not-found"), "had no files"),
        (json!({ "name": "d/a", "as_of": empty }), p(404, "not-found"), "has no version as of"),
        (json!({ "name": "d/a" }), p(404, "not-found"), "no deleted or overwritten version"),
        (json!({ "name": "d/b", "version": version }), p(404, "not-found"), "has no version"),
        (json!({ "name": "d/", "version": version }), p(400, "bad-parameter"), "single file"),
        (json!({ "name": "d/", "to": "e" }), p(400, "bad-parameter"), "slash"),
        (json!({ "name": "" }), p(400, "bad-name"), "empty"),
        (json!({ "name": "\u{1}keys/" }), p(400, "bad-name"), "control character"),
    ] {
        let answer = api.post("/v1/restore", request.clone()).await;
        assert_eq!(answer.problem(), problem, "{request}");
        assert!(text(&answer.json()["detail"]).contains(detail), "{request}: {}", answer.json());
    }
    assert!(api.names("/v1/files?prefix=%01&as_of=now").await.is_empty());
    assert_eq!(gateway.node.names().await, ["d/a"]);
}

#[tokio::test]
async fn a_subfolder_with_a_shorter_history_loses_no_file_to_a_restore() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let policy = api.send("PUT /v1/history?folder=d/scratch/", r#"{"keep_secs": 0}"#).await.json();
    assert_eq!((&policy["keep_secs"], &policy["set_on"]), (&json!(0), &json!("d/scratch/")));
    api.put("d/a", "one").await;
    let then = instant().await;
    api.put("d/scratch/a", "of unknown age").await;
    assert_eq!(
        api.get(&format!("/v1/history?folder=d/&as_of={then}")).await.json()["incomplete"],
        json!(["d/scratch/"])
    );
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then })).await, [0, 0, 0, 1, 1]);
    assert_eq!(gateway.node.names().await, ["d/a", "d/scratch/a"]);
    assert_eq!(api.send("DELETE /v1/history?folder=d/scratch/", "").await.status, 204);
    assert_eq!(api.get("/v1/history?folder=d/scratch/").await.json()["keep_secs"], 30 * 86_400);
}

#[tokio::test]
async fn a_restore_with_its_source_as_the_target_only_adds_what_is_missing() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/changed", "old").await;
    api.put("d/gone", "old").await;
    let then = instant().await;
    api.put("d/changed", "newer").await;
    api.put("d/new", "new").await;
    api.delete("d/gone").await;
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then, "to": "d/" })).await, [1, 0, 0, 0, 1]);
    let onto_itself = api.post("/v1/restore", json!({ "name": "d/changed", "to": "d/changed" })).await;
    assert_eq!(onto_itself.problem(), p(409, "conflict"));
    assert_eq!(gateway.node.names().await, ["d/changed", "d/gone", "d/new"]);
    assert_eq!(gateway.node.text("d/changed").await, "newer");
}

#[tokio::test]
async fn a_file_whose_old_versions_are_gone_is_reported_and_only_a_new_one_is_deleted() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/purged", "old").await;
    api.put("d/same", "old").await;
    let then = instant().await;
    api.put("d/purged", "newer").await;
    api.lines("/v1/purge", json!({ "name": "d/", "scope": "history" })).await;
    for round in 0..15 {
        api.put("d/ransom-note", &round.to_string()).await;
    }
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then, "to": "e/" })).await, [1, 0, 0, 0, 1]);
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": then })).await, [0, 0, 1, 1, 1]);
    assert_eq!(gateway.node.names().await, ["d/purged", "d/same", "e/same"]);
}

#[tokio::test]
async fn a_restore_counts_the_older_versions_that_stand_in() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/a", "draft").await;
    let exact = instant().await;
    let lost = api.put("d/a", "final").await;
    let then = instant().await;
    api.put("d/a", "damaged").await;
    api.lines("/v1/purge", json!({ "name": "d/a", "version": lost })).await;
    for name in ["d/", "d/a"] {
        for (as_of, older) in [(exact, Value::Null), (then, json!(1))] {
            let lines =
                api.lines("/v1/restore", json!({ "name": name, "as_of": as_of, "dry_run": true })).await;
            assert_eq!(lines.last().unwrap()["counts"]["older"], older, "{name}");
        }
    }
}

#[tokio::test]
async fn a_snapshot_needs_a_folder_that_exists_and_a_name_that_is_no_time() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/a", "one").await;
    for (folder, name, problem) in [
        ("nothing/", "first", p(404, "not-found")),
        ("d/a/", "first", p(404, "not-found")),
        ("d/", "yesterday", p(400, "bad-parameter")),
        ("d/", "2h", p(400, "bad-parameter")),
        ("d/", "2026-03-01", p(400, "bad-parameter")),
    ] {
        let answer = api.post("/v1/snapshots", json!({ "folder": folder, "name": name })).await;
        assert_eq!(answer.problem(), problem, "{folder} {name}");
    }
    assert_eq!(api.get("/v1/snapshots").await.json()["snapshots"], json!([]));
}

#[tokio::test]
async fn the_restore_of_a_snapshot_can_be_undone_in_a_folder_without_history() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.send("PUT /v1/history?folder=d/", r#"{"keep_secs": 0}"#).await;
    api.put("d/a", "old").await;
    api.post("/v1/snapshots", json!({ "folder": "d/", "name": "first" })).await;
    api.delete("d/a").await;
    api.put("d/b", "new").await;
    let newer = api.state("d/").await;
    instant().await;
    let started = api.lines("/v1/restore", json!({ "name": "d/", "as_of": "first" })).await.remove(0);
    assert_eq!(gateway.node.names().await, ["d/a"]);
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": started["at"] })).await, [1, 0, 1, 0, 0]);
    assert_eq!(api.state("d/").await, newer);
}

#[tokio::test]
async fn the_name_of_a_snapshot_works_wherever_a_time_does() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/sub/a", "outer").await;
    api.post("/v1/snapshots", json!({ "folder": "d/", "name": "monday" })).await;
    api.put("d/sub/a", "inner").await;
    api.post("/v1/snapshots", json!({ "folder": "d/sub/", "name": "monday" })).await;
    api.delete("d/sub/a").await;
    api.put("d/b", "new").await;

    let listed = api.get("/v1/snapshots?folder=d/sub/").await.json();
    assert_eq!(
        items(&listed["snapshots"]).iter().map(|one| text(&one["folder"])).collect::<Vec<_>>(),
        ["d/", "d/sub/"]
    );
    let token = text(&api.get("/v1/history?folder=d/&as_of=monday").await.json()["as_of"]["token"]);
    assert_eq!(api.get("/v1/files/d/sub/a?as_of=monday").await.body, b"inner");
    assert_eq!(api.get(&format!("/v1/files/d/sub/a?as_of={token}")).await.body, b"outer");
    assert_eq!(api.names("/v1/files?prefix=d/&as_of=monday").await, ["d/sub/a"]);
    assert_eq!(api.restore(json!({ "name": "d/", "as_of": "monday" })).await, [1, 0, 1, 0, 0]);
    assert_eq!(gateway.node.text("d/sub/a").await, "outer");

    assert_eq!(api.send("DELETE /v1/snapshots?folder=d/&name=monday", "").await.status, 204);
    assert_eq!(
        api.get(&format!("/v1/files?prefix=d/&as_of={token}")).await.problem(),
        p(400, "bad-parameter")
    );
}

#[tokio::test]
async fn usage_of_too_many_folders_is_refused_and_names_the_remedy() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("1/2/3/4/5/6/7/8/gone", "12345").await;
    api.delete("1/2/3/4/5/6/7/8/gone").await;
    let most = api.get("/v1/history/usage?depth=7").await.json();
    assert_eq!(most["folders"].as_array().map(Vec::len), Some(8));
    let refused = api.get("/v1/history/usage?depth=8").await;
    assert_eq!(refused.status, 400);
    assert!(refused.json().to_string().contains("more than 8 folders have history: ask for a smaller depth"));
}

#[tokio::test]
async fn usage_is_summed_by_folder_and_a_purge_ends_it() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let secret = api.put("d/sub/gone", "12345").await;
    api.delete("d/sub/gone").await;
    api.put("d/a", "123").await;
    api.put("d/a", "current").await;
    let usage =
        async |query: &str| api.get(&format!("/v1/history/usage?{query}")).await.json()["folders"].clone();
    let of = |folder: &str, versions: u64, bytes: u64| json!({ "folder": folder, "versions": versions, "bytes": bytes });
    assert_eq!(usage("depth=2").await, json!([of("/", 2, 8), of("d/", 2, 8), of("d/sub/", 1, 5)]));

    api.lines("/v1/purge", json!({ "name": "d/", "scope": "trash" })).await;
    assert_eq!(usage("folder=d/").await, json!([of("d/", 1, 3)]));
    assert_eq!(api.get(&format!("/v1/files/d/sub/gone?version={secret}")).await.status, 404);
    assert_eq!(api.get("/v1/versions/d/sub/gone").await.status, 404);
    api.lines("/v1/purge", json!({ "name": "d/a", "scope": "history" })).await;
    assert_eq!(usage("folder=d/").await, json!([of("d/", 0, 0)]));
    assert_eq!(gateway.node.text("d/a").await, "current");
}

#[tokio::test]
async fn emptying_the_trash_destroys_a_file_that_was_undeleted_and_moved_under_both_names() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("old/a", "secret").await;
    api.delete("old/a").await;
    api.restore(json!({ "name": "old/a" })).await;
    api.rename("old/a", "new/a").await;
    api.delete("new/a").await;
    api.lines("/v1/purge", json!({ "name": "new/", "scope": "trash" })).await;
    assert!(api.names("/v1/trash?prefix=").await.is_empty());
    assert_eq!(api.get("/v1/versions/old/a").await.status, 404);
}

#[tokio::test]
async fn a_key_sees_and_restores_only_the_history_of_its_folder() {
    let gateway = gateway(Anonymous::Read).await;
    let root = Api::root(&gateway);
    for name in ["home/ann/a", "home/ann/moved", "home/bob/b", "top"] {
        root.put(name, "x").await;
    }
    let ann = root.with_key("key", &["read", "write"], "home/ann/").await;
    let then = instant().await;
    root.rename("home/ann/moved", "home/bob/secret-name").await;
    for name in ["home/ann/a", "home/bob/b", "top"] {
        root.delete(name).await;
    }
    assert_eq!(ann.names("/v1/trash?prefix=").await, ["home/ann/a", "home/ann/moved"]);
    assert_eq!(ann.names("/v1/trash?prefix=home/&delimiter=/").await, ["home/ann/"]);
    assert_eq!(ann.names(&format!("/v1/files?as_of={then}")).await, ["home/ann/a", "home/ann/moved"]);
    assert_eq!(ann.get("/v1/history/usage").await.json()["folders"][0]["versions"], 2);
    let ended = ann.get("/v1/versions/home/ann/moved").await.json()["versions"][0]["ended"].clone();
    assert_eq!((&ended["reason"], &ended["moved_to"]), (&json!("moved"), &Value::Null));
    for path in
        ["/v1/versions/top", "/v1/history/usage?folder=home/bob/", &format!("/v1/files/top?as_of={then}")]
    {
        assert_eq!(ann.get(path).await.status, 404, "{path}");
    }
    for (request, status) in [
        (json!({ "name": "top", "to": "home/ann/top" }), 404),
        (json!({ "name": "home/bob/", "to": "home/ann/bob/" }), 404),
        (json!({ "name": "home/" }), 403),
        (json!({ "name": "home/ann/", "to": "home/bob/" }), 403),
    ] {
        assert_eq!(ann.post("/v1/restore", request.clone()).await.status, status, "{request}");
    }
    assert_eq!(ann.post("/v1/purge", json!({ "name": "home/ann/" })).await.status, 403);
    assert_eq!(ann.send("PUT /v1/history?folder=home/ann/", r#"{"keep_secs": 0}"#).await.status, 403);

    let reader = root.with_key("key", &["read"], "home/ann/").await;
    assert_eq!(reader.post("/v1/restore", json!({ "name": "home/ann/" })).await.status, 403);
    let link = root.with_key("link", &["read", "write"], "home/ann/").await;
    let deleted = ann.get("/v1/trash").await.json()["files"][0]["version"].clone();
    let copy = json!({ "from": "home/ann/a", "version": deleted, "to": "home/ann/copy" });
    assert_eq!(link.post("/v1/copy", copy.clone()).await.status, 404);
    assert_eq!(ann.post("/v1/copy", copy).await.status, 200);
    for path in
        ["/v1/trash", "/v1/versions/home/ann/a", "/v1/files?as_of=now", "/v1/history/usage", "/v1/snapshots"]
    {
        assert_eq!((link.get(path).await.status, gateway.get(path).await.status), (403, 403), "{path}");
    }
    assert_eq!(ann.restore(json!({ "name": "home/ann/" })).await, [2, 0, 0, 0, 0]);
}
