//! One-time sign-in codes, and share links with a password.

use futures::future::join_all;
use kepler_api::Durability;
use kepler_types::key_records::SignIn;
use kepler_types::time::UnixMillis;
use serde_json::{Value, json};

use super::client::{Answer, Gateway, p};
use super::users::{OWNER, id_of};

async fn issue(gateway: &Gateway, token: &str, request: Value) -> Answer {
    gateway.by(token, "POST /v1/signins", request.to_string()).await
}

async fn code(gateway: &Gateway, token: &str) -> String {
    issue(gateway, token, json!({ "name": "phone" })).await.json()["code"].as_str().unwrap().to_owned()
}

async fn redeem(gateway: &Gateway, code: &str) -> Answer {
    gateway.post("/v1/signins/redeem", &json!({ "code": code }).to_string()).await
}

async fn unlock(gateway: &Gateway, token: &str, password: &str) -> Answer {
    gateway.post("/v1/unlock", &json!({ "token": token, "password": password }).to_string()).await
}

fn token(answer: &Answer) -> String {
    answer.json()["token"].as_str().unwrap_or_else(|| panic!("{}", answer.json())).to_owned()
}

#[tokio::test]
async fn a_code_gives_one_device_a_key_that_its_issuer_can_revoke() {
    let gateway = Gateway::owned(&["a/1", "b"]).await;
    let laptop = gateway.grant("key", "read", &["a/"]).await;
    let code = code(&gateway, &laptop).await;
    assert_eq!(gateway.by(&code, "GET /v1/me", "").await.status, 401, "a code is not a token");
    for wrong in ["", id_of(&code), &code[..code.len() - 1], &laptop] {
        assert_eq!(redeem(&gateway, wrong).await.problem(), p(401, "unauthorized"), "{wrong}");
    }
    let mut answers = join_all((0..4).map(|_| redeem(&gateway, &code))).await;
    answers.retain(|answer| answer.status == 200);
    assert_eq!((answers.len(), redeem(&gateway, &code).await.status), (1, 401));

    let phone = token(&answers[0]);
    assert_eq!(gateway.by(&phone, "GET /v1/files/a/1", "").await.status, 200);
    assert_eq!(gateway.by(&phone, "GET /v1/files/b", "").await.status, 404);
    assert_eq!(gateway.by(&laptop, "GET /v1/keys", "").await.json()["keys"][0]["name"], "phone");
    assert_eq!(gateway.by(&phone, &format!("DELETE /v1/keys/{}", id_of(&laptop)), "").await.status, 404);
    assert_eq!(gateway.by(&laptop, &format!("DELETE /v1/keys/{}", id_of(&phone)), "").await.status, 204);
    assert_eq!(gateway.by(&phone, "GET /v1/me", "").await.status, 401);
}

#[tokio::test]
async fn a_code_never_gives_more_than_its_issuer_has() {
    let gateway = Gateway::owned(&["a/1"]).await;
    let writer = gateway.grant("key", "write", &["a/"]).await;
    for (right, on, status) in [
        ("add", "a/b/", 200),
        ("write", "a/", 200),
        ("read", "a/", 403),
        ("admin", "a/", 403),
        ("write", "/", 403),
    ] {
        let request = json!({ "grants": [{ "right": right, "on": on }] });
        assert_eq!(issue(&gateway, &writer, request).await.status, status, "{right} {on}");
    }
    let link = gateway.grant("link", "read", &["a/"]).await;
    assert_eq!(issue(&gateway, &link, json!({})).await.problem(), p(403, "forbidden"));
    gateway
        .by(OWNER, "POST /v1/keys", r#"{"kind": "public", "grants": [{"right": "read", "on": "a/"}]}"#)
        .await;
    assert_eq!(gateway.post("/v1/signins", "{}").await.status, 401);

    let mut device = OWNER.to_owned();
    for _ in 0..8 {
        device = token(&redeem(&gateway, &code(&gateway, &device).await).await);
    }
    assert_eq!(
        issue(&gateway, &device, json!({})).await.problem(),
        p(403, "forbidden"),
        "its key would not work"
    );
}

#[tokio::test]
async fn a_code_ends_when_it_expires_is_cancelled_or_its_issuer_ends() {
    let gateway = Gateway::owned(&[]).await;
    let (laptop, other) =
        (gateway.grant("key", "read", &["a/"]).await, gateway.grant("key", "read", &["a/"]).await);
    let mut codes = Vec::new();
    for _ in 0..10 {
        codes.push(code(&gateway, &laptop).await);
    }
    assert_eq!(issue(&gateway, &laptop, json!({})).await.problem(), p(429, "too-many-requests"));

    let cancel = format!("DELETE /v1/signins/{}", id_of(&codes[0]));
    for (token, status) in [(&other, 404), (&laptop, 204), (&laptop, 404)] {
        assert_eq!(gateway.by(token, &cancel, "").await.status, status);
    }
    assert_eq!(redeem(&gateway, &codes[0]).await.status, 401);

    let (records, id) = (&gateway.node.services.records, id_of(&codes[1]).parse().unwrap());
    let open = records.get::<SignIn>(&id).await.unwrap().unwrap().value;
    records.put(&id, &SignIn { expires: UnixMillis(1), ..open }, Durability::Quorum).await.unwrap();
    assert_eq!(redeem(&gateway, &codes[1]).await.status, 401);

    let phone = token(&redeem(&gateway, &codes[2]).await);
    gateway.by(OWNER, &format!("DELETE /v1/keys/{}", id_of(&laptop)), "").await;
    assert_eq!(redeem(&gateway, &codes[3]).await.status, 401);
    assert_eq!(gateway.by(&phone, "GET /v1/me", "").await.status, 401);
}

#[tokio::test]
async fn a_link_with_a_password_opens_only_with_it_and_limits_guessing() {
    let gateway = Gateway::owned(&["a"]).await;
    let new = |kind: &str, password: &str| json!({ "kind": kind, "password": password, "grants": [{ "right": "read", "on": "a" }] });
    for bad in [new("key", "x"), new("public", "x"), new("link", ""), new("link", &"x".repeat(257))] {
        assert_eq!(
            gateway.by(OWNER, "POST /v1/keys", bad.to_string()).await.problem(),
            p(400, "bad-parameter")
        );
    }
    let link = gateway.create_key(new("link", "sésame")).await;
    assert_eq!(gateway.by(OWNER, "GET /v1/keys", "").await.json()["keys"][0]["has_password"], true);
    for path in ["/v1/me", "/v1/files/a", "/dav/a"] {
        assert_eq!(
            gateway.by(&link, &format!("GET {path}"), "").await.problem(),
            p(401, "password-required")
        );
    }
    let (id, secret) = link.split_once('.').unwrap();
    let signs_for_s3 = gateway.node.services.keys.authenticator.secret(&id.parse().unwrap()).await.unwrap();
    assert_ne!(signs_for_s3.unwrap(), secret);
    assert_eq!(unlock(&gateway, &format!("{id}.0"), "sésame").await.problem(), p(401, "unauthorized"));

    let unlocked = token(&unlock(&gateway, &link, "se\u{301}same").await);
    assert_eq!(gateway.by(&unlocked, "GET /v1/files/a", "").await.body, b"a");
    let guesses = join_all((0..12).map(|_| unlock(&gateway, &link, "sesame"))).await;
    let count = |problem| guesses.iter().filter(|answer| answer.problem() == problem).count();
    assert_eq!((count(p(401, "wrong-password")), count(p(429, "too-many-requests"))), (10, 2));

    gateway.by(OWNER, &format!("DELETE /v1/keys/{id}"), "").await;
    assert_eq!(gateway.by(&unlocked, "GET /v1/files/a", "").await.status, 401);
    assert_eq!(gateway.by(&link, "GET /v1/me", "").await.problem(), p(401, "unauthorized"));
}
