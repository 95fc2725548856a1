//! What two-way sync asks of a node and tells it: the fate of versions, approved deletions, and its state.

use kepler_records::syncs::SyncRecord;
use serde_json::{Value, json};

use super::accounts::grants;
use super::client::{Gateway, p};
use super::users::{OWNER, id_of};

impl Gateway {
    /// Reports the state of the sync `id` on a device of the same name, and has the node store it.
    pub async fn report_sync(&self, token: &str, id: &str, state: &str) {
        let request = format!("GET /v1/changes\nKepler-Sync: id={id}&device={id}&folder=&state={state}");
        assert_eq!(self.by(token, &request, "").await.status, 200);
        // Whether a cap has refused it shows in the list.
        let _ = self.node.services.syncs.store_reports().await;
    }

    async fn synced_devices(&self, token: &str) -> Vec<String> {
        let listed = self.by(token, "GET /v1/syncs", "").await.json();
        let syncs = listed["syncs"].as_array().unwrap().iter();
        syncs.map(|sync| sync["device"].as_str().unwrap().to_owned()).collect()
    }

    async fn stuck_syncs(&self, token: &str) -> Vec<String> {
        let health = self.by(token, "GET /v1/health", "").await.json();
        let problems = health["problems"].as_array().unwrap().iter();
        problems.filter(|problem| problem["kind"] == "sync-stuck").map(Value::to_string).collect()
    }
}

fn versions(receipts: &[&Value]) -> Value {
    let versions = receipts.iter().map(|it| json!({ "name": it["name"], "version": it["version"] }));
    json!({ "versions": versions.collect::<Vec<_>>() })
}

#[tokio::test]
async fn only_a_superseded_version_of_the_same_name_is_reported_as_superseded() {
    let gateway = Gateway::owned(&[]).await;
    let replaced = gateway.store("a", "1").await;
    let current = gateway.store("a", "2").await;
    let deleted = gateway.store("b", "3").await;
    gateway.by(OWNER, "DELETE /v1/files/b", "").await;
    let foreign = json!({ "version": "node-a.0000000000000001.1" });
    let link = gateway.grant("link", "read", &["a"]).await;
    for (token, name, receipt, fate) in [
        (OWNER, "a", &replaced, "superseded"),
        (OWNER, "a", &current, "current"),
        (OWNER, "b", &deleted, "superseded"),
        (OWNER, "a", &deleted, "unknown"),
        (OWNER, "b", &current, "unknown"),
        (OWNER, "a", &foreign, "unknown"),
        (&link, "a", &replaced, "unknown"),
    ] {
        let request = format!("GET /v1/fate/{name}?version={}", receipt["version"].as_str().unwrap());
        assert_eq!(gateway.by(token, &request, "").await.json()["fate"], fate, "{request}");
    }
    assert_eq!(gateway.by(OWNER, "GET /v1/fate/a?version=1", "").await.problem(), p(400, "bad-parameter"));
}

#[tokio::test]
async fn an_approval_needs_write_permission_covers_only_its_versions_and_has_caps() {
    let gateway = Gateway::owned(&[]).await;
    let approved = gateway.store("shared/a", "1").await;
    let later = gateway.store("shared/a", "2").await;
    let writer = gateway.grant("key", "write", &["shared/"]).await;
    let reader = gateway.grant("key", "read", &["shared/"]).await;
    let approve = async |token: &str, receipts: &[&Value]| {
        gateway.by(token, "POST /v1/approvals", versions(receipts).to_string()).await.status
    };
    assert_eq!(approve(&reader, &[&later]).await, 403);
    assert_eq!(approve(&writer, &[&later; 501]).await, 400);
    assert_eq!(approve(&writer, &[&approved; 500]).await, 204);
    let renamed = json!({ "name": "shared/b", "version": approved["version"] });
    let asked = versions(&[&later, &approved, &renamed]).to_string();
    assert_eq!(gateway.by(&reader, "POST /v1/approvals/find", asked).await.json(), versions(&[&approved]));

    // Two for each account, and three in all.
    for (token, status) in [(&*writer, 204), (&*writer, 403), (OWNER, 204), (OWNER, 403)] {
        assert_eq!(approve(token, &[&approved]).await, status);
    }
}

#[tokio::test]
async fn a_stuck_sync_is_shown_to_its_user_and_to_admins_until_its_key_ends() {
    let gateway = Gateway::owned(&[]).await;
    let anna = gateway.add_user("anna", json!([])).await;
    let app = gateway.made_by(&anna, "key", grants(&["read"], "anna/")).await;
    let ben = gateway.add_user("ben", json!([])).await;
    gateway.report_sync(&anna, "desktop", "synced").await;
    gateway.report_sync(&app, "laptop", "stuck&reason=diary.txt").await;
    gateway.report_sync(&ben, "nas", "synced").await;
    assert_eq!(gateway.synced_devices(OWNER).await, ["laptop", "desktop", "nas"]);
    assert_eq!(gateway.synced_devices(&anna).await, ["laptop", "desktop"]);
    assert_eq!(gateway.synced_devices(&app).await, ["laptop"]);
    assert_eq!(gateway.synced_devices(&ben).await, ["nas"]);

    let for_admin = gateway.stuck_syncs(OWNER).await.concat();
    assert!(for_admin.contains("on laptop, a device of anna") && !for_admin.contains("diary"), "{for_admin}");
    let for_ben = gateway.stuck_syncs(&ben).await.concat();
    assert!(for_ben.contains("stuck since") && !for_ben.contains("laptop"), "{for_ben}");

    gateway.by(OWNER, &format!("DELETE /v1/keys/{}", id_of(&app)), "").await;
    assert_eq!(gateway.stuck_syncs(OWNER).await, [""; 0]);
    assert_eq!(gateway.synced_devices(&anna).await, ["desktop"]);
    gateway.node.services.syncs.sweep().await.unwrap();
    assert_eq!(gateway.node.services.records.scan::<SyncRecord>().await.unwrap().records.len(), 2);
}

#[tokio::test]
async fn a_new_sync_replaces_its_own_accounts_oldest_and_never_anothers() {
    let gateway = Gateway::owned(&[]).await;
    let first = gateway.grant("key", "read", &["a/"]).await;
    let second = gateway.grant("key", "read", &["b/"]).await;
    // Two for each account, and three in all.
    for (token, id) in [(&first, "a"), (&second, "b"), (&second, "c"), (&second, "d"), (&first, "e")] {
        gateway.report_sync(token, id, "synced").await;
    }
    assert_eq!(gateway.synced_devices(OWNER).await, ["a", "c", "d"]);
    let malformed = gateway.by(&first, "GET /v1/changes\nKepler-Sync: id=../a", "").await;
    assert_eq!(malformed.problem(), p(400, "bad-parameter"));
}
