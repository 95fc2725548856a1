//! History under quotas, and the limits of requests on it.

use kepler_records::history::DAY;
use kepler_records::history::object_version::Versioning;
use kepler_records::history::policy::Keep;
use kepler_types::quota::Quota;

use super::*;
use crate::gateway::tests::retention::until;

/// A content of 400 bytes.
fn content(number: usize) -> String {
    format!("{number:0400}")
}

impl Api<'_> {
    async fn set_quota(&self, folder: &str, bytes: u64) {
        let set =
            self.send(&format!("PUT /v1/quotas/{folder}"), &json!({ "bytes": bytes }).to_string()).await;
        assert_eq!(set.status, 204);
    }

    async fn quota(&self) -> Quota {
        serde_json::from_value(self.get("/v1/quotas").await.json()["quotas"][0].take()).unwrap()
    }

    async fn try_put(&self, name: &str, number: usize) -> Answer {
        self.send(&format!("PUT /v1/files/{name}"), &content(number)).await
    }
}

#[tokio::test]
async fn a_key_that_writes_and_deletes_is_refused_at_once_and_told_the_way_out() {
    let gateway = gateway(Anonymous::None).await;
    let root = Api::root(&gateway);
    root.set_quota("q/", 1_000).await;
    let (key, blind) = (
        root.with_key("key", &["read", "write"], "q/").await,
        root.with_key("key", &["write"], "q/in/").await,
    );
    key.put("q/stays", "x").await;
    for number in 0..3 {
        key.put(&format!("q/{number}"), &content(number)).await;
        key.delete(&format!("q/{number}")).await;
    }
    for (api, folder) in [(&key, "in q/ take 1.2 kB"), (&blind, "in a parent folder")] {
        let refused = api.try_put("q/in/more", 3).await;
        assert_eq!(refused.problem(), p(507, "quota-exceeded"));
        let detail = text(&refused.json()["detail"]);
        assert!(detail.contains(folder) && detail.contains("kepler rm --purge"), "{detail}");
    }
    let quota = key.quota().await;
    assert_eq!((quota.used, quota.history, quota.protected_history), (1, 1_200, 1_200));
    assert_eq!(root.try_put("other", 4).await.status, 200);
    key.rename("q/stays", "q/renamed").await;

    key.restore(json!({ "name": "q/0" })).await;
    assert_eq!(gateway.node.text("q/0").await, content(0));
    key.delete("q/0").await;
    assert_eq!(key.try_put("q/more", 5).await.status, 507);
    root.lines("/v1/purge", json!({ "name": "q/", "scope": "history" })).await;
    assert_eq!(key.try_put("q/more", 5).await.status, 200);
}

#[tokio::test]
async fn history_that_may_be_evicted_refuses_no_write_and_is_cut_to_the_quota_with_a_note() {
    let gateway = gateway(Anonymous::None).await;
    let (api, keep) = (Api::root(&gateway), Keep::new(DAY, Some(Duration::ZERO)).unwrap());
    gateway.node.root.set_history_policy("q/".parse().unwrap(), Some(keep)).await.unwrap();
    api.set_quota("q/", 1_000).await;
    for number in 0..6 {
        api.put(&format!("q/{number}"), &content(number)).await;
        api.delete(&format!("q/{number}")).await;
    }
    until("the oldest are evicted", async || api.names("/v1/trash?prefix=q/").await == ["q/4", "q/5"]).await;
    let health = api.get("/v1/health").await.json();
    let note = items(&health["problems"])
        .iter()
        .find(|it| it["kind"] == "history-evicted")
        .map(|it| text(&it["text"]));
    assert!(note.is_some_and(|note| note.contains("q/ now reaches back to")), "{health}");
}

#[tokio::test]
async fn a_new_or_lower_quota_that_history_exceeds_needs_force() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    for number in 0..3 {
        api.put(&format!("q/{number}"), &content(number)).await;
        api.delete(&format!("q/{number}")).await;
    }
    let set = async |bytes: u64, force: bool| {
        api.send("PUT /v1/quotas/q/", &json!({ "bytes": bytes, "force": force }).to_string()).await
    };
    assert_eq!(set(1_199, false).await.problem(), p(409, "evicts-history"));
    api.set_quota("q/", 1_200).await;
    assert_eq!(set(1_000, false).await.problem(), p(409, "evicts-history"));
    assert_eq!((set(1_000, true).await.status, api.quota().await.bytes), (204, 1_000));
    api.set_quota("q/", 1_100).await;
}

#[tokio::test]
async fn the_parts_of_an_upload_count_against_a_quota() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.set_quota("q/", 1_000).await;
    let upload = api.send("POST /v1/uploads", r#"{"name": "q/film"}"#).await.json();
    let mut statuses = Vec::new();
    for number in [1, 9, 9, 3] {
        let request = format!("PUT /v1/uploads/{}/{number}", text(&upload["id"]));
        statuses.push(api.send(&request, &content(number)).await.status);
    }
    assert_eq!(statuses, [200, 200, 200, 507]);
}

#[tokio::test]
async fn a_restore_needs_room_only_for_what_it_adds_in_the_end() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.set_quota("q/", 1_000).await;
    for number in 0..2 {
        api.put(&format!("q/a{number}"), &content(number)).await;
    }
    let then = instant().await;
    for number in 0..2 {
        api.delete(&format!("q/a{number}")).await;
        api.put(&format!("q/z{number}"), &content(2 + number)).await;
    }
    let undeleted = api.lines("/v1/restore", json!({ "name": "q/" })).await;
    assert_eq!(gateway.node.names().await, ["q/z0", "q/z1"], "{undeleted:?}");
    api.restore(json!({ "name": "q/", "as_of": then })).await;
    assert_eq!(gateway.node.names().await, ["q/a0", "q/a1"]);

    assert_eq!(api.post("/v1/snapshots", json!({ "folder": "q/", "name": "good" })).await.status, 200);
    for number in 0..2 {
        api.delete(&format!("q/a{number}")).await;
    }
    api.restore(json!({ "name": "q/a0" })).await;
    api.restore(json!({ "name": "q/", "as_of": "good" })).await;
    assert_eq!(gateway.node.names().await, ["q/a0", "q/a1"]);
    until("the twins count once", async || api.quota().await.used == 800).await;
}

#[tokio::test]
async fn usage_of_folders_with_too_long_names_is_refused() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let name = format!("{}gone", format!("{}/", "x".repeat(199)).repeat(3));
    api.put(&name, "12345").await;
    api.delete(&name).await;
    assert_eq!(api.get("/v1/history/usage?depth=2").await.status, 200);
    let refused = api.get("/v1/history/usage?depth=3").await.json();
    assert!(text(&refused["detail"]).contains("more than 3 folders have history: ask for a smaller depth"));
}

#[tokio::test]
async fn the_purge_of_many_versions_reports_its_progress() {
    let gateway = gateway(Anonymous::None).await;
    let (api, bucket) = (Api::root(&gateway), "b/".parse().unwrap());
    let versioning = Some(Versioning { since: UnixMillis(0), is_suspended: false });
    gateway
        .node
        .root
        .change_bucket_settings(&bucket, move |settings| settings.versioning = versioning)
        .await
        .unwrap();
    for number in 0..12 {
        api.put("b/f", &content(number)).await;
    }
    let body = api.post("/v1/purge", json!({ "name": "b/f" })).await.body;
    let lines: Vec<Value> =
        serde_json::Deserializer::from_slice(&body).into_iter().map(Result::unwrap).collect();
    assert_eq!((&lines[0]["type"], &lines[0]["total"]), (&json!("progress"), &json!(12)));
    assert_eq!(lines.last(), Some(&json!({ "type": "total", "done": 1, "failed": 0 })));
    assert_eq!(api.get("/v1/versions/b/f").await.status, 404);
}

#[tokio::test]
async fn a_page_of_the_past_ends_among_many_later_names_and_the_next_goes_on_there() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/z", "old").await;
    api.put("z", "old").await;
    assert!(api.post("/v1/snapshots", json!({ "folder": "/", "name": "then" })).await.status < 300);
    for number in 0..25 {
        for stem in ["a", "d/", "new/"] {
            api.put(&format!("{stem}{number}"), "new").await;
        }
    }
    let mut pages = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let after = kepler_http::url::encode(&after);
        let page = api.get(&format!("/v1/files?as_of=then&delimiter=/&after={after}")).await.json();
        let files = items(&page["files"]).iter().map(|file| &file["name"]);
        pages.push(items(&page["prefixes"]).iter().chain(files).map(text).collect::<String>());
        next = page["next"].as_str().map(str::to_owned);
    }
    assert_eq!(pages, ["", "", "d/", "z"]);
    let lookup = api.get("/v1/files?as_of=then&prefix=d/&limit=1").await.json();
    assert_eq!(lookup["files"][0]["name"], "d/z");
}
