//! Users: passwords, devices, and the keys and links that follow their permissions.

use futures::future::join_all;
use serde_json::{Value, json};

use super::client::{Answer, Gateway, p};
use super::s3_client::{S3, text};
use super::users::{OWNER, id_of};

pub const PASSWORD: &str = "correct horse";

impl Gateway {
    /// Adds a user with these further grants, and returns the token of their first device.
    pub async fn add_user(&self, name: &str, grants: Value) -> String {
        let new = json!({ "name": name, "home": name, "grants": grants });
        let code = self.by(OWNER, "POST /v1/users", new.to_string()).await.json()["code"].take();
        token(&self.sign_in(name, PASSWORD, &code).await)
    }

    /// The token of a key or link that `maker` creates.
    pub async fn made_by(&self, maker: &str, kind: &str, grants: Value) -> String {
        let created = self.try_to_make(maker, kind, grants).await.json();
        ["id", "secret"].map(|field| created[field].as_str().unwrap_or_else(|| panic!("{created}"))).join(".")
    }

    async fn try_to_make(&self, maker: &str, kind: &str, grants: Value) -> Answer {
        self.by(maker, "POST /v1/keys", json!({ "kind": kind, "grants": grants }).to_string()).await
    }

    async fn sign_in(&self, user: &str, password: &str, code: &Value) -> Answer {
        self.post("/v1/sessions", &json!({ "user": user, "password": password, "code": code }).to_string())
            .await
    }

    async fn statuses(&self, tokens: &[&str], request: &str) -> Vec<u16> {
        join_all(tokens.iter().map(async |token| self.by(token, request, "").await.status)).await
    }
}

fn token(answer: &Answer) -> String {
    answer.json()["token"].as_str().unwrap_or_else(|| panic!("{}", answer.json())).to_owned()
}

pub fn grants(rights: &[&str], on: &str) -> Value {
    rights.iter().map(|right| json!({ "right": right, "on": on })).collect()
}

#[tokio::test]
async fn a_welcome_code_sets_one_password_which_only_the_sign_in_accepts() {
    let gateway = Gateway::owned(&["photos/a"]).await;
    let add = async |name| {
        gateway.by(OWNER, "POST /v1/users", json!({ "name": name, "quota_bytes": 5 }).to_string()).await
    };
    let code = add("anna").await.json()["code"].take();
    assert_eq!(
        [add("Anna").await.status, add("photos").await.status, add("ben").await.status],
        [409, 409, 200]
    );
    assert_eq!(gateway.sign_in("anna", "", &Value::Null).await.status, 401);
    assert_eq!(gateway.sign_in("ben", PASSWORD, &code).await.status, 401);
    for unfit in ["short", &"x".repeat(257)] {
        assert_eq!(gateway.sign_in("anna", unfit, &code).await.status, 400);
    }
    let raced = join_all((0..3).map(|_| gateway.sign_in("anna", PASSWORD, &code))).await;
    assert_eq!(raced.iter().filter(|answer| answer.status == 200).count(), 1);

    let device = token(&gateway.sign_in(" Anna ", PASSWORD, &Value::Null).await);
    assert_eq!(gateway.by(&device, "GET /v1/me", "").await.json()["user"]["home"], "anna/");
    assert_eq!(
        gateway.by(&device, "PUT /v1/files/anna/a", "123456").await.problem(),
        p(507, "quota-exceeded")
    );
    let basic = "PROPFIND /dav/ HTTP/1.1\r\nAuthorization: Basic YW5uYTpjb3JyZWN0IGhvcnNl";
    assert_eq!(gateway.send(basic, "").await.status, 401);
    assert_eq!(
        S3::with_token(&gateway, &format!("anna.{PASSWORD}")).send("GET /", &[], "").await.status,
        403
    );
}

#[tokio::test]
async fn too_many_grants_and_an_oversized_sign_in_are_refused() {
    let gateway = Gateway::owned(&[]).await;
    for (count, length) in [(33, 1), (20, 1_000)] {
        let grants: Value =
            (0..count).map(|at| json!({ "right": "read", "on": format!("{at:0length$}/") })).collect();
        let new = json!({ "name": "anna", "grants": grants });
        assert_eq!(gateway.by(OWNER, "POST /v1/users", new.to_string()).await.status, 400);
    }
    assert_eq!(gateway.by(OWNER, "GET /v1/users", "").await.json()["users"], json!([]));
    assert_eq!(gateway.sign_in("anna", &"x".repeat(5_000), &Value::Null).await.status, 413);
}

#[tokio::test]
async fn wrong_passwords_are_answered_and_throttled_alike_whoever_exists() {
    let gateway = Gateway::owned(&[]).await;
    let device = gateway.add_user("anna", json!([])).await;
    let guess = async |user| {
        let answers = join_all((0..12).map(|_| gateway.sign_in(user, "a guess", &Value::Null))).await;
        let (wrong, throttled): (Vec<_>, Vec<_>) = answers.iter().partition(|answer| answer.status == 401);
        assert_eq!(throttled.iter().map(|answer| answer.status).collect::<Vec<_>>(), [429, 429]);
        wrong[0].json()
    };
    assert_eq!(guess("anna").await, guess("nobody").await);
    assert_eq!(gateway.by(&device, "GET /v1/me", "").await.status, 200);
}

#[tokio::test]
async fn keys_and_links_outlast_a_device_and_follow_their_user() {
    let gateway = Gateway::owned(&["family/a"]).await;
    let device = gateway.add_user("anna", grants(&["read", "share"], "family/")).await;
    let app = gateway.made_by(&device, "key", json!([])).await;
    let link = gateway.made_by(&device, "link", grants(&["read"], "family/")).await;
    assert_eq!(gateway.try_to_make(&device, "link", grants(&["add"], "family/")).await.status, 403);
    assert_eq!(gateway.try_to_make(&device, "link", json!([])).await.status, 400);
    assert_eq!(gateway.try_to_make(&app, "link", grants(&["read"], "anna/")).await.status, 403);
    assert_eq!(gateway.try_to_make(&app, "key", json!([])).await.status, 400);
    assert_eq!(gateway.statuses(&[&app], &format!("DELETE /v1/keys/{}", id_of(&device))).await, [404]);
    assert_eq!(gateway.by(&device, "PUT /v1/files/anna/a", "mine").await.status, 200);
    assert_eq!(gateway.statuses(&[&device], &format!("DELETE /v1/keys/{}", id_of(&device))).await, [204]);

    let reads = async || gateway.statuses(&[&device, &app, &link], "GET /v1/files/family/a").await;
    assert_eq!(reads().await, [401, 200, 200]);
    for (rights, expected) in
        [(&["read"][..], [401, 200, 401]), (&[], [401, 404, 401]), (&["admin"], [401, 200, 401])]
    {
        gateway
            .by(OWNER, "PATCH /v1/users/anna", json!({ "grants": grants(rights, "family/") }).to_string())
            .await;
        assert_eq!(reads().await, expected, "{rights:?}");
    }
    gateway.by(OWNER, "DELETE /v1/users/anna", "").await;
    assert_eq!(gateway.sign_in("anna", PASSWORD, &Value::Null).await.status, 401);
    let namesake = gateway.add_user("anna", json!([])).await;
    assert_eq!(gateway.statuses(&[&app, &namesake], "GET /v1/files/anna/a").await, [401, 200]);
    let authors = async |times| {
        gateway
            .by(&namesake, &format!("GET /v1/authors?ids={}", vec![id_of(&device); times].join(",")), "")
            .await
    };
    assert_eq!(authors(100).await.json()["names"][id_of(&device)], "anna");
    assert_eq!(authors(101).await.status, 400);
}

#[tokio::test]
async fn a_new_password_can_end_all_that_a_stolen_device_has_signed_in() {
    let gateway = Gateway::owned(&[]).await;
    let laptop = gateway.add_user("anna", json!([])).await;
    let issue = async |by: &str| {
        json!({ "code": gateway.by(by, "POST /v1/signins", "{}").await.json()["code"] }).to_string()
    };
    let stolen = token(&gateway.post("/v1/signins/redeem", &issue(&laptop).await).await);
    let (key, code) = (gateway.made_by(&stolen, "key", json!([])).await, issue(&stolen).await);
    let change =
        |current| json!({ "current": current, "new": "battery staple", "sign_out_others": true }).to_string();
    assert_eq!(
        gateway.by(&stolen, "POST /v1/password", change("a guess")).await.problem(),
        p(403, "wrong-password")
    );
    assert_eq!(gateway.by(&key, "POST /v1/password", change(PASSWORD)).await.problem(), p(403, "forbidden"));
    assert_eq!(gateway.by(&laptop, "POST /v1/password", change(PASSWORD)).await.status, 204);
    assert_eq!(gateway.statuses(&[&laptop, &stolen, &key], "GET /v1/me").await, [200, 401, 401]);
    let later = gateway.made_by(&laptop, "key", json!([])).await;
    assert_eq!(gateway.by(&later, "POST /v1/signins", "{}").await.status, 403);
    assert_eq!(gateway.statuses(&[&later], "GET /v1/me").await, [200]);
    assert_eq!(gateway.post("/v1/signins/redeem", &code).await.status, 401);
    assert_eq!(gateway.sign_in("anna", PASSWORD, &Value::Null).await.status, 401);
    assert_eq!(gateway.sign_in("anna", "battery staple", &Value::Null).await.status, 200);
}

#[tokio::test]
async fn too_many_keys_are_refused_and_the_least_used_device_gives_way() {
    let gateway = Gateway::owned(&[]).await;
    let sign_in = async || token(&gateway.sign_in("anna", PASSWORD, &Value::Null).await);
    let (first, second, third) =
        (gateway.add_user("anna", json!([])).await, sign_in().await, sign_in().await);
    for expected in [200, 200, 200, 200, 200, 403] {
        assert_eq!(gateway.try_to_make(&first, "key", json!([])).await.status, expected);
    }
    assert_eq!(
        gateway.statuses(&[&first, &second, &third, &sign_in().await], "GET /v1/me").await,
        [200, 401, 200, 200]
    );
}

#[tokio::test]
async fn a_key_finds_its_empty_folders_and_a_photo_app_needs_to_make_none() {
    let gateway = Gateway::owned(&[]).await;
    gateway.by(OWNER, "PUT /v1/history", r#"{"keep_secs": 604800}"#).await;
    let key = gateway.made_by(OWNER, "key", grants(&["read", "write"], "one/")).await;
    assert_eq!(gateway.by(&key, "GET /v1/files?delimiter=/", "").await.json()["prefixes"], json!(["one/"]));
    assert!(text(&gateway.by(&key, "PROPFIND /dav/\nDepth: 1", "").await).contains("/dav/one/"));
    assert_eq!(gateway.by(&key, "MKCOL /dav/one/", "").await.status, 201);
    let camera = gateway.made_by(OWNER, "key", grants(&["add"], "one/camera/")).await;
    for (request, status) in [
        ("PROPFIND /dav/one/camera/\nDepth: 1", 207),
        ("MKCOL /dav/one/camera/may", 405),
        ("PUT /dav/one/camera/may/a.jpg", 201),
    ] {
        assert_eq!(gateway.by(&camera, request, "").await.status, status, "{request}");
    }
    assert!(gateway.node.names().await[1].starts_with("one/camera/may/a "));
}

#[tokio::test]
async fn a_keys_moved_or_deleted_folder_is_missing_and_not_empty() {
    let gateway = Gateway::owned(&[]).await;
    gateway.by(OWNER, "PUT /v1/history", r#"{"keep_secs": 604800}"#).await;
    for (folder, ending) in [("a", "MOVE /dav/a/\nDestination: /dav/moved/"), ("b", "DELETE /dav/b/")] {
        let key = gateway.made_by(OWNER, "key", grants(&["read", "write"], &format!("{folder}/"))).await;
        let list = format!("PROPFIND /dav/{folder}/\nDepth: 1");
        assert_eq!(gateway.by(&key, &list, "").await.status, 207);
        assert_eq!(gateway.by(&key, &format!("PUT /dav/{folder}/file"), "text").await.status, 201);
        assert!(gateway.by(OWNER, ending, "").await.status < 300, "{ending}");
        assert_eq!(gateway.by(&key, &list, "").await.status, 404, "{ending}");
        assert_eq!(gateway.by(&key, "GET /v1/files?delimiter=/", "").await.json()["prefixes"], json!([]));
    }
}

#[tokio::test]
async fn a_shared_folder_is_no_default_home_and_a_borrowed_device_makes_nothing_that_outlasts_it() {
    let gateway = Gateway::owned(&[]).await;
    let laptop = gateway.add_user("anna", grants(&["read"], "family/")).await;
    assert_eq!(gateway.by(OWNER, "POST /v1/users", r#"{"name": "family"}"#).await.status, 409);
    let code =
        gateway.by(&laptop, "POST /v1/signins", r#"{"expires_in_secs": 3600}"#).await.json()["code"].take();
    let borrowed = token(&gateway.post("/v1/signins/redeem", &json!({ "code": code }).to_string()).await);
    assert!(gateway.try_to_make(&borrowed, "key", json!([])).await.json()["expires"].is_string());
}

#[tokio::test]
async fn a_member_shares_a_limited_number_of_folders() {
    let gateway = Gateway::owned(&[]).await;
    let anna = gateway.add_user("anna", json!([])).await;
    // The limits of these tests are four folders of a user, and nine in all with the homes.
    for (user, allowed) in [("ben", 4), ("cleo", 2)] {
        gateway.by(OWNER, "POST /v1/users", json!({ "name": user }).to_string()).await;
        for number in 0..=allowed {
            gateway.store(&format!("anna/{user}{number}/a"), "").await;
            let change = json!({ "user": user, "role": "read" }).to_string();
            let shared = gateway.by(&anna, &format!("PATCH /v1/sharing/anna/{user}{number}/"), change).await;
            assert_eq!(shared.status, if number < allowed { 200 } else { 409 }, "{user} {number}");
        }
    }
}
