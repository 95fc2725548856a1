//! No link or key opens more than it was given, and taking access away works everywhere.

use std::time::Duration;

use kepler_api::Durability;
use kepler_types::access::{Grant, Key, Right};
use serde_json::{Value, json};

use super::accounts::{PASSWORD, grants};
use super::client::{Answer, Client, Gateway};
use super::s3_client::S3;
use super::users::{OWNER, id_of};

impl Gateway {
    /// Sends a request that must succeed.
    async fn succeed(&self, token: &str, request: &str, body: Value) -> Answer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = self.by(token, request, body).await;
        assert!(answer.status < 300, "{request}: {}", String::from_utf8_lossy(&answer.body));
        answer
    }

    async fn status(&self, token: &str, request: &str) -> u16 {
        self.by(token, request, "").await.status
    }

    async fn selection_link(&self, maker: &str, folder: &str, names: &[&str]) -> String {
        let link = self.succeed(maker, "POST /v1/shares", json!({ "folder": folder, "names": names })).await;
        ["id", "secret"].map(|field| link.json()[field].as_str().unwrap().to_owned()).join(".")
    }

    async fn set_grants(&self, user: &str, grants: Value) {
        self.succeed(OWNER, &format!("PATCH /v1/users/{user}"), json!({ "grants": grants })).await;
    }

    async fn set_role(&self, maker: &str, folder: &str, user: &str, role: &str) {
        let request = format!("PATCH /v1/sharing/{folder}");
        self.succeed(maker, &request, json!({ "user": user, "role": role })).await;
    }

    async fn trash(&self, token: &str) -> Vec<String> {
        let page = self.succeed(token, "GET /v1/trash", Value::Null).await.json();
        let names = page["files"].as_array().unwrap().iter().map(|file| file["name"].as_str().unwrap());
        names.filter(|name| !name.ends_with('/')).map(str::to_owned).collect()
    }

    async fn new_device(&self, user: &str) -> String {
        let session = json!({ "user": user, "password": PASSWORD });
        self.post("/v1/sessions", &session.to_string()).await.json()["token"].as_str().unwrap().to_owned()
    }
}

#[tokio::test]
async fn a_selection_link_without_files_opens_nothing() {
    let gateway = Gateway::owned(&["anna/out/a", "anna/out/b", "anna/diary"]).await;
    let anna = gateway.add_user("anna", json!([])).await;
    let deleted = gateway.selection_link(&anna, "anna/out/", &["a"]).await;
    let being_saved = gateway.selection_link(&anna, "anna/out/", &["b"]).await;
    gateway.succeed(&anna, "DELETE /v1/files/anna/out/a", Value::Null).await;
    gateway.succeed(&anna, "MOVE /dav/anna/out/b\nDestination: /dav/anna/out/b~", Value::Null).await;
    for link in [deleted, being_saved] {
        for request in ["GET /v1/files", "GET /v1/files/anna/diary", "DELETE /v1/files/anna/diary"] {
            assert_eq!(gateway.status(&link, request).await, 401, "{request}");
        }
    }
}

#[tokio::test]
async fn a_selection_link_stays_ended_when_its_maker_reads_again() {
    let gateway = Gateway::owned(&["f/a"]).await;
    let anna = gateway.add_user("anna", grants(&["read", "share"], "f/")).await;
    let link = gateway.selection_link(&anna, "f/", &["a"]).await;
    gateway.set_grants("anna", grants(&["share"], "f/")).await;
    gateway.set_grants("anna", grants(&["read", "share"], "f/")).await;
    assert_eq!(gateway.status(&link, "GET /v1/files/f/a").await, 401);
}

#[tokio::test]
async fn a_link_never_has_admin_or_share() {
    let gateway = Gateway::owned(&["f/a"]).await;
    for right in ["admin", "share"] {
        let new = json!({ "kind": "link", "grants": grants(&["read", right], "f/") });
        assert_eq!(gateway.by(OWNER, "POST /v1/keys", new.to_string()).await.status, 403, "{right}");
    }
    let link = gateway.grant("link", "read", &["f/"]).await;
    let records = &gateway.node.services.records;
    let stored = records.scan::<Key>().await.unwrap().records.remove(0);
    let with_admin = Key { grants: vec![Grant { right: Right::Admin, on: "f/".to_owned() }], ..stored.value };
    records.put(&stored.key, &with_admin, Durability::Quorum).await.unwrap();
    assert_eq!(gateway.by(&link, "GET /v1/me", "").await.json()["grants"], grants(&["read", "write"], "f/"));
}

#[tokio::test]
async fn a_link_to_a_missing_name_makes_the_folder_or_is_refused() {
    let gateway = Gateway::owned(&["f/a"]).await;
    let reader = gateway.add_user("anna", grants(&["read", "share"], "f/")).await;
    for (maker, target) in [(OWNER, "f/b"), (OWNER, "f/a/"), (&reader, "f/new/")] {
        let new = json!({ "kind": "link", "grants": grants(&["read"], target) });
        assert_eq!(gateway.by(maker, "POST /v1/keys", new.to_string()).await.status, 404, "{target}");
    }
    let link = gateway.grant("link", "read", &["party/"]).await;
    gateway.store("party/a", "shared").await;
    gateway.move_as(OWNER, "party/", "old/").await;
    gateway.store("party/a", "private").await;
    assert_eq!(gateway.status(&link, "GET /v1/files/party/a").await, 401);
}

#[tokio::test]
async fn an_app_key_that_followed_a_folder_does_not_return_to_its_old_name() {
    let gateway = Gateway::owned(&["trip/a"]).await;
    let anna = gateway.add_user("anna", grants(&["read"], "trip/")).await;
    let both = json!([{ "right": "read", "on": "trip/" }, { "right": "read", "on": "anna/" }]);
    let app = gateway.made_by(&anna, "key", both).await;
    gateway.move_as(OWNER, "trip/", "trip-2026/").await;
    gateway.store("trip/b", "another folder").await;
    gateway.set_role(OWNER, "trip/", "anna", "read").await;
    gateway.set_role(OWNER, "trip-2026/", "anna", "none").await;
    assert_eq!(gateway.status(&app, "GET /v1/files/trip/b").await, 404);
}

/// Larger than the buffers of a connection.
const LARGE_BYTES: usize = 24 << 20;

/// A download is checked once a second, and nothing shows when that is due.
const NEXT_CHECK: Duration = Duration::from_millis(1_100);

/// Starts a download, and reads no more than its first bytes.
async fn begin_download(gateway: &Gateway, token: Option<&str>, path: &str) -> Client {
    let authorization = token.map(|token| format!("\r\nAuthorization: Bearer {token}")).unwrap_or_default();
    let mut client = gateway.connect().await;
    client.request(&format!("GET {path} HTTP/1.1{authorization}"), "").await;
    client.until("HTTP/1.1 200").await;
    client
}

#[tokio::test]
async fn a_running_download_stops_only_when_its_own_files_are_taken_away() {
    let gateway = Gateway::owned(&["other/a"]).await;
    let folders = ["unshared/", "renamed/", "deleted/", "public/", "linked/"];
    for folder in folders {
        gateway.store(&format!("{folder}film"), vec![7; LARGE_BYTES]).await;
    }
    let read = |on| json!({ "right": "read", "on": on });
    let carl =
        gateway.add_user("carl", ["unshared/", "renamed/", "deleted/", "other/"].map(read).into()).await;
    let link = gateway.grant("link", "read", &["linked/"]).await;
    let public = json!({ "kind": "public", "grants": [read("public/")] });
    let public = gateway.succeed(OWNER, "POST /v1/keys", public).await.json()["id"].take();
    let mut downloads = Vec::new();
    for (token, path, finishes) in [
        (Some(&carl), "/v1/archive/unshared/", false),
        (Some(&carl), "/v1/files/unshared/film", false),
        (Some(&carl), "/dav/unshared/film", false),
        (Some(&carl), "/v1/files/deleted/film", false),
        (Some(&carl), "/v1/archive/renamed/", true),
        (Some(&carl), "/v1/files/renamed/film", true),
        (Some(&link), "/v1/archive/linked/", false),
        (None, "/v1/files/public/film", false),
    ] {
        downloads.push((begin_download(&gateway, token.map(String::as_str), path).await, path, finishes));
    }

    gateway.move_as(OWNER, "renamed/", "new-name/").await;
    gateway.move_as(OWNER, "linked/", "private/").await;
    gateway.succeed(OWNER, "DELETE /v1/folders/deleted/", Value::Null).await;
    gateway.set_grants("carl", json!([read("new-name/")])).await;
    gateway.succeed(OWNER, &format!("DELETE /v1/keys/{}", public.as_str().unwrap()), Value::Null).await;
    tokio::time::sleep(NEXT_CHECK).await;
    let mut wrong = Vec::new();
    for (mut download, path, finishes) in downloads {
        if download.answer(false).await.is_ok() != finishes {
            wrong.push(path);
        }
    }
    assert_eq!(wrong, [""; 0]);
}

#[tokio::test]
async fn a_guests_download_stops_at_a_deleted_file_but_not_at_an_expiry() {
    let gateway = Gateway::owned(&["flat/secret", "party/b?", "party/b", "party/B"]).await;
    for name in ["flat/a film", "party/a film", "party/c gone", "www/film"] {
        gateway.store(name, vec![7; LARGE_BYTES]).await;
    }
    let link = gateway.grant("link", "read", &["flat/", "party/"]).await;
    let secret = begin_download(&gateway, Some(&link), "/v1/archive/flat/").await;
    let gone = begin_download(&gateway, Some(&link), "/v1/files/party/c%20gone").await;
    gateway.succeed(OWNER, "DELETE /v1/files/flat/secret", Value::Null).await;
    gateway.move_as(OWNER, "party/c gone", "private").await;
    let renumbered = begin_download(&gateway, Some(&link), "/v1/archive/party/").await;

    let public = json!({ "kind": "public", "grants": grants(&["read"], "www/") });
    let id = gateway.succeed(OWNER, "POST /v1/keys", public).await.json()["id"].take();
    let expired = begin_download(&gateway, None, "/v1/files/www/film").await;
    let records = &gateway.node.services.records;
    let stored = records.get::<Key>(&id.as_str().unwrap().parse().unwrap()).await.unwrap().unwrap();
    let ended = Key { expires: Some(stored.value.created_at), ..stored.value };
    records.put(&stored.key, &ended, Durability::Quorum).await.unwrap();

    tokio::time::sleep(NEXT_CHECK).await;
    let mut finished = Vec::new();
    for mut download in [secret, gone, renumbered, expired] {
        finished.push(download.answer(false).await.is_ok());
    }
    assert_eq!(finished, [false, false, true, true]);
}

#[tokio::test]
async fn a_member_of_a_deleted_folder_can_be_removed() {
    let gateway = Gateway::owned(&["taxes/a"]).await;
    let by_list = gateway.add_user("ben", grants(&["read"], "taxes/")).await;
    let by_role = gateway.add_user("carl", grants(&["read"], "taxes/")).await;
    let kept = gateway.add_user("dora", grants(&["read"], "taxes/")).await;
    gateway.succeed(OWNER, "DELETE /v1/folders/taxes/", Value::Null).await;
    assert_eq!(gateway.trash(&by_list).await, ["taxes/a"]);

    gateway.set_grants("ben", json!([])).await;
    assert_eq!(gateway.trash(&by_list).await, [""; 0]);
    let removal = json!({ "user": "dora", "role": "none" }).to_string();
    assert_eq!(gateway.by(&by_role, "PATCH /v1/sharing/taxes/", removal).await.status, 404);
    gateway.set_role(OWNER, "taxes/", "carl", "none").await;
    assert_eq!(gateway.trash(&by_role).await, [""; 0]);
    gateway.succeed(OWNER, "PATCH /v1/users/dora?keep_deleted=1", json!({ "grants": [] })).await;

    gateway.succeed(OWNER, "POST /v1/restore", json!({ "name": "taxes/" })).await;
    for (member, expected) in [(by_list, 404), (by_role, 404), (kept, 200)] {
        assert_eq!(gateway.status(&member, "GET /v1/files/taxes/a").await, expected);
    }
}

#[tokio::test]
async fn only_the_owner_of_a_folder_above_removes_a_member_of_a_deleted_one() {
    let gateway = Gateway::owned(&["anna/trip/a", "taxes/a"]).await;
    let anna = gateway.add_user("anna", json!([])).await;
    let ben = gateway.add_user("ben", grants(&["read"], "taxes/")).await;
    gateway.set_role(&anna, "anna/trip/", "ben", "read").await;
    gateway.succeed(&anna, "DELETE /v1/folders/anna/trip/", Value::Null).await;
    gateway.succeed(OWNER, "DELETE /v1/folders/taxes/", Value::Null).await;
    gateway.store("taxes/b", "another folder").await;
    gateway.set_role(OWNER, "taxes/", "anna", "owner").await;

    gateway.set_role(&anna, "anna/trip/", "ben", "none").await;
    let removal = json!({ "user": "ben", "role": "none" }).to_string();
    assert_eq!(gateway.by(&anna, "PATCH /v1/sharing/taxes/", removal).await.status, 409);
    assert_eq!(gateway.trash(&ben).await, ["taxes/a"]);
}

#[tokio::test]
async fn the_feed_tells_a_guest_only_the_names_that_were_deleted_since_the_sharing() {
    let gateway = Gateway::owned(&["flat/lease", "flat/plan"]).await;
    let cursor = async || gateway.by(OWNER, "GET /v1/changes", "").await.json()["cursor"].take();
    let changes = |cursor: &Value| format!("/v1/changes?cursor={}", cursor.as_str().unwrap());
    let before = changes(&cursor().await);
    gateway.store("flat/divorce", "private").await;
    gateway.succeed(OWNER, "DELETE /v1/files/flat/divorce", Value::Null).await;
    let folder_link = gateway.grant("link", "read", &["flat/"]).await;
    let store_link = gateway.grant("link", "read", &["/"]).await;
    let public = json!({ "kind": "public", "grants": grants(&["read"], "flat/") });
    gateway.succeed(OWNER, "POST /v1/keys", public).await;
    let since = changes(&cursor().await);
    gateway.succeed(OWNER, "DELETE /v1/files/flat/plan", Value::Null).await;

    for guest in [Some(folder_link), Some(store_link), None] {
        let get = async |path: &str| match &guest {
            Some(link) => gateway.by(link, &format!("GET {path}"), "").await,
            None => gateway.get(path).await,
        };
        assert_eq!(get(&before).await.status, 410, "{guest:?}");
        assert_eq!(get(&since).await.json()["changes"][0]["name"], "flat/plan", "{guest:?}");
    }
}

#[tokio::test]
async fn history_does_not_name_what_a_folder_had_before_it_was_shared() {
    let gateway = Gateway::owned(&["family/scan", "anna/trip/photo"]).await;
    let anna = gateway.add_user("anna", grants(&["read", "write"], "family/")).await;
    let ben = gateway.add_user("ben", grants(&["read"], "family/")).await;
    gateway.move_as(&anna, "family/scan", "anna/trip/divorce").await;
    gateway.succeed(&anna, "DELETE /v1/files/anna/trip/divorce", Value::Null).await;
    gateway.set_role(&anna, "anna/trip/", "ben", "read").await;
    for (user, is_named) in [(anna, true), (ben, false)] {
        let versions = gateway.succeed(&user, "GET /v1/versions/family/scan", Value::Null).await.json();
        assert_eq!(versions.to_string().contains("divorce"), is_named, "{versions}");
    }
}

#[tokio::test]
async fn a_new_bucket_is_private_however_the_earlier_one_was_deleted() {
    let gateway = Gateway::owned(&["site/a"]).await;
    let token = format!("root.{OWNER}");
    let s3 = S3::with_token(&gateway, &token);
    let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*" });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    s3.ok("PUT /site?policy", &[], &policy.to_string()).await;
    assert_eq!(gateway.get("/v1/files/site/a").await.status, 200);
    gateway.succeed(OWNER, "DELETE /v1/folders/site/", Value::Null).await;
    s3.ok("PUT /site", &[], "").await;
    s3.ok("PUT /site/a", &[], "private").await;
    assert_eq!(gateway.get("/v1/files/site/a").await.status, 401);
}

#[tokio::test]
async fn a_public_folder_outlasts_a_sign_out_but_not_a_demotion() {
    let gateway = Gateway::owned(&["www/a"]).await;
    let dora = gateway.add_user("dora", grants(&["admin"], "/")).await;
    let public = json!({ "kind": "public", "grants": grants(&["read"], "www/") });
    gateway.succeed(&dora, "POST /v1/keys", public).await;
    gateway.succeed(&dora, "POST /v1/signouts", json!({})).await;
    assert_eq!(gateway.status(&dora, "GET /v1/me").await, 401);
    assert_eq!(gateway.get("/v1/files/www/a").await.status, 200);
    gateway.set_grants("dora", json!([])).await;
    assert_eq!(gateway.get("/v1/files/www/a").await.status, 401);
}

#[tokio::test]
async fn a_welcome_link_outlasts_only_a_plain_sign_out_of_its_admin() {
    let gateway = Gateway::owned(&[]).await;
    gateway.add_user("cleo", json!([])).await;
    let admin = grants(&["admin"], "/");
    for (name, afterwards, expected) in [
        ("olga", vec![], 200),
        ("pia", vec![("POST /v1/signouts", json!({ "user": "pia" }))], 401),
        ("rita", vec![("DELETE /v1/users/rita", Value::Null)], 401),
        (
            "sara",
            vec![
                ("PATCH /v1/users/sara", json!({ "grants": [] })),
                ("PATCH /v1/users/sara", json!({ "grants": admin })),
            ],
            401,
        ),
    ] {
        let device = gateway.add_user(name, admin.clone()).await;
        let welcome = gateway.succeed(&device, "POST /v1/welcomes", json!({ "user": "cleo" })).await.json();
        gateway.succeed(&device, &format!("DELETE /v1/keys/{}", id_of(&device)), Value::Null).await;
        for (request, body) in afterwards {
            gateway.succeed(OWNER, request, body).await;
        }
        let session = json!({ "user": "cleo", "password": PASSWORD, "code": welcome["code"] });
        assert_eq!(gateway.post("/v1/sessions", &session.to_string()).await.status, expected, "{name}");
    }
}

#[tokio::test]
async fn a_welcome_link_names_the_day_on_which_its_issuer_expires() {
    let gateway = Gateway::owned(&[]).await;
    let new = json!({ "grants": grants(&["admin"], "/"), "expires_in_secs": 3_600 });
    let key = gateway.succeed(OWNER, "POST /v1/keys", new).await.json();
    let token = ["id", "secret"].map(|field| key[field].as_str().unwrap()).join(".");
    let welcome = gateway.succeed(&token, "POST /v1/users", json!({ "name": "cleo" })).await.json();
    assert_eq!(welcome["expires"], key["expires"]);
}

#[tokio::test]
async fn the_only_admin_cannot_lock_herself_out() {
    let gateway = Gateway::owned(&[]).await;
    let admin = grants(&["admin"], "/");
    let olga = gateway.add_user("olga", admin.clone()).await;
    gateway.succeed(&olga, "POST /v1/users", json!({ "name": "invited", "grants": admin })).await;
    let end_password = json!({ "user": "Olga", "forget_password": true, "keep_this_device": true });
    for (request, body) in [
        ("POST /v1/signouts", end_password.to_string()),
        ("PATCH /v1/users/olga", json!({ "grants": [] }).to_string()),
        ("DELETE /v1/users/olga", String::new()),
    ] {
        assert_eq!(gateway.by(&olga, request, body).await.status, 409, "{request}");
    }
    let again = gateway.new_device("olga").await;
    gateway.add_user("pia", admin).await;
    gateway.succeed(&again, "DELETE /v1/users/olga", Value::Null).await;
    gateway.succeed(OWNER, "DELETE /v1/users/pia", Value::Null).await;
}
