//! Records that cannot be decoded, and the rules of WebDAV locks.

use kepler_api::Durability;
use kepler_http::Config;
use kepler_records::multipart::UploadId;
use kepler_types::record::{Cbor, Record};
use minicbor::{Decode, Encode};

use super::client::{Answer, Gateway};

/// Stands for any record of a later release. Its key is the whole system name.
#[derive(Encode, Decode)]
struct UnknownRecord;

impl Cbor for UnknownRecord {
    const FORMAT: u32 = 9;
}

impl Record for UnknownRecord {
    const PREFIX: &'static str = "";
    type Key = String;
}

/// Replaces a record by one that cannot be decoded, and returns its version.
async fn damage(gateway: &Gateway, name: &str) -> String {
    gateway
        .node
        .services
        .records
        .put(&name.to_owned(), &UnknownRecord, Durability::Quorum)
        .await
        .unwrap()
        .to_string()
}

async fn ask(gateway: &Gateway, request: &str, headers: &[&str], body: &str) -> Answer {
    let headers: String = headers.iter().map(|header| format!("\r\n{header}")).collect();
    gateway.send(&format!("{request} HTTP/1.1{headers}"), body).await
}

fn text(answer: &Answer) -> &str {
    std::str::from_utf8(&answer.body).unwrap()
}

fn lock_info(scope: &str) -> String {
    format!(
        "<lockinfo xmlns='DAV:'><lockscope><{scope}/></lockscope><locktype><write/></locktype></lockinfo>"
    )
}

/// Sets a depth 0 lock, and returns the condition that submits it.
async fn lock(gateway: &Gateway, path: &str, scope: &str) -> String {
    let answer = ask(gateway, &format!("LOCK {path}"), &["Depth: 0"], &lock_info(scope)).await;
    format!("<http://localhost{path}> ({})", answer.header("lock-token").expect("the lock is granted"))
}

#[tokio::test]
async fn undecodable_locks_block_writes_until_an_admin_discards_them() {
    let gateway = Gateway::start(Config::default()).await;
    gateway.put("/v1/files/notes/a", "a").await;
    let version = damage(&gateway, "locks/notes").await;
    assert_eq!(gateway.put("/dav/notes/a", "b").await.status, 503);
    assert_eq!(ask(&gateway, "LOCK /dav/notes/a", &[], &lock_info("shared")).await.status, 503);
    assert_eq!(ask(&gateway, "PROPFIND /dav/notes/", &["Depth: 1"], "").await.status, 207);
    assert_eq!(gateway.put("/dav/other", "b").await.status, 201);

    let health = gateway.get("/v1/health").await;
    let named = |health: &Answer| text(health).contains("locks/notes") && text(health).contains(&version);
    assert!(named(&health), "{}", text(&health));
    let discard = format!("DELETE /v1/records/{version}");
    assert_eq!(ask(&gateway, &discard, &[], "").await.status, 204);
    assert_eq!(ask(&gateway, &discard, &[], "").await.status, 404);
    assert!(!named(&gateway.get("/v1/health").await));
    assert_eq!(gateway.put("/dav/notes/a", "b").await.status, 204);
}

#[tokio::test]
async fn only_undecodable_records_can_be_discarded() {
    let gateway = Gateway::start(Config::default()).await;
    let file = gateway.put("/v1/files/a", "a").await;
    let version = file.header("etag").unwrap().trim_matches('"');
    assert_eq!(ask(&gateway, &format!("DELETE /v1/records/{version}"), &[], "").await.status, 404);
    assert_eq!(ask(&gateway, "DELETE /v1/records/locks", &[], "").await.status, 400);
}

#[tokio::test]
async fn an_undecodable_quota_keeps_its_limit_and_hides_no_other() {
    let gateway = Gateway::start(Config::default()).await;
    for folder in ["a", "b"] {
        assert_eq!(gateway.put(&format!("/v1/quotas/{folder}/"), r#"{"bytes": 3}"#).await.status, 204);
    }
    damage(&gateway, "quotas/a/").await;
    assert_eq!(text(&gateway.get("/v1/quotas").await).matches(r#""bytes":3"#).count(), 2);
    assert_eq!(gateway.put("/v1/files/a/file", "four").await.status, 507);
}

#[tokio::test]
async fn the_sweep_finds_stray_parts_behind_several_pages_of_open_uploads() {
    let gateway = Gateway::start(Config::default()).await;
    for _ in 0..5 {
        gateway.post("/v1/uploads", r#"{"name": "open"}"#).await;
    }
    let strays = [UploadId(0), UploadId(!0)].map(|id| id.part(1));
    for part in &strays {
        damage(&gateway, part.as_str().trim_start_matches(char::is_control)).await;
    }
    gateway.node.services.multipart.sweep().await.unwrap();
    for part in &strays {
        let survivors = gateway.node.handles.store.catalog().survivors(part).await.unwrap();
        assert!(survivors.iter().all(|survivor| survivor.version.is_tombstone()), "{part}");
    }
    assert_eq!(gateway.get("/v1/uploads").await.json()["uploads"].as_array().map(Vec::len), Some(5));
}

#[tokio::test]
async fn an_undecodable_upload_or_key_is_an_error_and_is_left_out_of_listings() {
    let gateway = Gateway::start(Config::default()).await;
    let intact = gateway.post("/v1/uploads", r#"{"name": "intact"}"#).await;
    assert_eq!(intact.status, 200);
    let id = "0".repeat(32);
    damage(&gateway, &format!("uploads/{id}/")).await;
    let answer = gateway.get(&format!("/v1/uploads/{id}")).await;
    assert!(answer.status == 500 && text(&answer).contains("cannot be decoded"), "{}", text(&answer));
    let listed = gateway.get("/v1/uploads").await;
    assert!(text(&listed).contains("intact") && !text(&listed).contains(&id), "{}", text(&listed));

    let key = "KPAAAAAAAAAAAAAAAAAA";
    damage(&gateway, &format!("access/keys/{key}")).await;
    assert!(gateway.node.services.keys.authenticator.caller(&key.parse().unwrap()).await.is_err());
    assert_eq!(gateway.get("/v1/keys").await.status, 200);
    assert_eq!(ask(&gateway, &format!("DELETE /v1/keys/{key}"), &[], "").await.status, 204);
}

#[tokio::test]
async fn a_depth_0_lock_on_a_folder_protects_its_entries_but_not_their_content() {
    let gateway = Gateway::start(Config::default()).await;
    for name in ["d/kept", "d/deleted", "d/moved", "d/sub/file", "outside"] {
        gateway.put(&format!("/v1/files/{name}"), "x").await;
    }
    let submitted = format!("If: {}", lock(&gateway, "/dav/d/", "exclusive").await);
    assert_eq!(gateway.put("/dav/d/kept", "y").await.status, 204);
    assert_eq!(gateway.put("/dav/d/sub/new", "y").await.status, 201);
    let info = lock_info("exclusive");
    for (request, header, body, status) in [
        ("PUT /dav/d/new", "X: y", "y", 201),
        ("MKCOL /dav/d/folder/", "X: y", "", 201),
        ("LOCK /dav/d/unmapped", "X: y", info.as_str(), 201),
        ("DELETE /dav/d/deleted", "X: y", "", 204),
        ("DELETE /dav/d/sub/", "X: y", "", 204),
        ("MOVE /dav/d/moved", "Destination: /dav/away", "", 201),
        ("COPY /dav/outside", "Destination: /dav/d/copied", "", 201),
    ] {
        assert_eq!(ask(&gateway, request, &[header], body).await.status, 423, "{request}");
        assert_eq!(ask(&gateway, request, &[header, &submitted], body).await.status, status, "{request}");
    }
}

#[tokio::test]
async fn deleting_a_folder_needs_a_shared_lock_on_each_locked_file() {
    let gateway = Gateway::start(Config::default()).await;
    for name in ["d/a", "d/b"] {
        gateway.put(&format!("/v1/files/{name}"), "x").await;
    }
    let (a, b) = (lock(&gateway, "/dav/d/a", "shared").await, lock(&gateway, "/dav/d/b", "shared").await);
    lock(&gateway, "/dav/d/a", "shared").await;
    assert_eq!(ask(&gateway, "DELETE /dav/d/", &[&format!("If: {a}")], "").await.status, 423);
    assert_eq!(gateway.get("/dav/d/a").await.status, 200);
    assert_eq!(ask(&gateway, "DELETE /dav/d/", &[&format!("If: {a} {b}")], "").await.status, 204);
}
