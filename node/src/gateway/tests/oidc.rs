//! Signing in through an OpenID Connect provider.

mod provider;

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kepler_base::config::{ApiTokens, PublicUrl};
use kepler_http::{Access, Config};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use self::provider::{CLIENT_ID, CLIENT_SECRET, DISCOVERY, Faults, Provider, Signer, now};
use super::accounts::{PASSWORD, grants};
use super::client::{Answer, Gateway, p};
use super::users::OWNER;

/// Anna's account at the provider.
const SUBJECT: &str = "account-1";

/// A gateway with a provider, and a user who has connected it.
struct Household {
    gateway: Gateway,
    provider: Provider,
    anna: String,
}

impl Household {
    async fn start() -> Self {
        let access = Access { tokens: ApiTokens::parse([OWNER]).unwrap(), ..Access::default() }.into();
        let public_urls = PublicUrl::parse_list("https://files.example").unwrap();
        let gateway = Gateway::start(Config { access, public_urls, ..Config::default() }).await;
        let anna = gateway.add_user("anna", json!([])).await;
        let home = Self { gateway, provider: Provider::start().await, anna };
        assert_eq!(home.set(&home.provider.issuer, CLIENT_SECRET).await.status, 200);
        assert_eq!(home.connect(&home.anna, SUBJECT).await.status, 204);
        home
    }

    async fn set(&self, issuer: &str, secret: &str) -> Answer {
        let new = json!({ "issuer": issuer, "client_id": CLIENT_ID, "client_secret": secret });
        self.gateway.by(OWNER, "PUT /v1/oidc", new.to_string()).await
    }

    async fn begin_connection(&self, device: &str, password: &str) -> Answer {
        self.gateway.by(device, "POST /v1/oidc/connect", json!({ "password": password }).to_string()).await
    }

    async fn finish_connection(&self, device: &str, returned: &Value) -> Answer {
        self.gateway.by(device, "PUT /v1/oidc/connection", returned.to_string()).await
    }

    async fn connect(&self, device: &str, subject: &str) -> Answer {
        let departure = self.begin_connection(device, PASSWORD).await.json();
        self.finish_connection(device, &self.provider.authorize(&departure, subject)).await
    }

    async fn begin(&self) -> Answer {
        self.gateway.post("/v1/oidc/sign-in", "").await
    }

    /// Goes to the provider, and returns what the browser brings back.
    async fn visit(&self, subject: &str) -> Value {
        self.provider.authorize(&self.begin().await.json(), subject)
    }

    async fn finish(&self, returned: &Value) -> Answer {
        self.gateway.post("/v1/oidc/session", &returned.to_string()).await
    }

    async fn sign_in(&self, subject: &str) -> Answer {
        self.finish(&self.visit(subject).await).await
    }

    /// The users whose connections this caller sees.
    async fn connected(&self, token: &str) -> Vec<Value> {
        let status = self.gateway.by(token, "GET /v1/oidc", "").await.json();
        status["connections"]
            .as_array()
            .unwrap()
            .iter()
            .map(|connection| connection["user"].clone())
            .collect()
    }
}

#[track_caller]
fn assert_refused(answer: &Answer, status: u16, words: &str) {
    let detail = answer.json()["detail"].as_str().unwrap_or_default().to_owned();
    assert!(
        answer.status == status && detail.contains(words),
        "not {status} with {words:?}: {} {detail}",
        answer.status
    );
    assert!(!detail.contains("s3cr3t"), "{detail}");
}

#[tokio::test]
async fn an_earlier_session_at_the_provider_neither_connects_nor_undoes_a_sign_out() {
    let home = Household::start().await;
    let connections =
        async || home.gateway.by(&home.anna, "GET /v1/oidc", "").await.json()["connections"].take();
    assert_eq!(connections().await[0]["name"], "anna");

    home.provider.state().faults.claims =
        json!({ "auth_time": now() - 3_600, "preferred_username": "ben\n" });
    assert_refused(&home.connect(&home.anna, "account-2").await, 403, "answered for ben ,");
    assert_eq!(connections().await[0]["subject"], SUBJECT);
    assert_eq!(home.sign_in(SUBJECT).await.status, 200);

    let fresh_sign_in = async || {
        let departure = home.gateway.post("/v1/oidc/sign-in?fresh=1", "").await.json();
        assert!(departure["authorization_url"].as_str().unwrap().contains("&prompt=login&max_age="));
        home.finish(&home.provider.authorize(&departure, SUBJECT)).await
    };
    assert_refused(&fresh_sign_in().await, 403, "sign out at the provider");
    home.provider.state().faults.claims = json!({ "auth_time": now() });
    assert_eq!(fresh_sign_in().await.status, 200);
}

#[tokio::test]
async fn an_issuer_without_a_discovery_document_gets_advice_on_its_path() {
    let home = Household::start().await;
    let issuer = format!("{}/elsewhere", home.provider.issuer.trim_end_matches('/'));
    assert_refused(&home.set(&issuer, CLIENT_SECRET).await, 424, "Check the issuer");
}

#[tokio::test]
async fn a_subject_signs_in_the_user_who_connected_it_and_has_typed_no_password() {
    let home = Household::start().await;
    let offer = home.gateway.get("/v1/oidc/offer").await.json();
    assert_eq!(offer, json!({ "provider": "127.0.0.1", "origin": "https://files.example" }));
    let departure = home.begin().await.json();
    let url = departure["authorization_url"].as_str().unwrap();
    assert!(url.contains("&redirect_uri=https%3A%2F%2Ffiles.example%2Faccount&"), "{url}");

    home.provider.replace_key();
    let device = home.finish(&home.provider.authorize(&departure, SUBJECT)).await.json()["token"].take();
    let device = device.as_str().unwrap();
    assert_eq!(home.gateway.by(device, "GET /v1/me", "").await.json()["user"]["name"], "anna");
    let purge = json!({ "name": "anna/", "scope": "trash" }).to_string();
    assert_eq!(home.gateway.by(device, "POST /v1/purge", purge).await.problem(), p(403, "confirm-password"));

    // Every token of the mock has Anna's name.
    assert_eq!(home.sign_in("anna").await.problem(), p(403, "not-connected"));
    assert_refused(&home.sign_in("Account-1").await, 403, "ask the admin");
}

#[tokio::test]
async fn each_wrong_token_is_refused_with_its_cause() {
    let home = Household::start().await;
    let claims = |claims: Value| Faults { claims, ..Faults::default() };
    let signer = |signer: Signer| Faults { signer, ..Faults::default() };
    let answer = |path, body: String| Faults { answer: Some((path, 200, body)), ..Faults::default() };
    let faults = [
        (claims(json!({ "iss": "https://other.example" })), "names another issuer"),
        (claims(json!({ "iss": null })), "iss"),
        (claims(json!({ "aud": "other" })), "for another client"),
        (claims(json!({ "aud": null })), "aud"),
        (claims(json!({ "aud": [CLIENT_ID, "other"] })), "for another client"),
        (claims(json!({ "azp": "other" })), "for another client"),
        (claims(json!({ "nonce": "other" })), "nonce of another sign-in"),
        (claims(json!({ "nonce": null })), "nonce of another sign-in"),
        (claims(json!({ "exp": now() - 120 })), "has expired"),
        (claims(json!({ "exp": null })), "exp"),
        (claims(json!({ "sub": "" })), "no valid subject"),
        (claims(json!({ "sub": "a".repeat(256) })), "no valid subject"),
        (signer(Signer::OtherKey), "a signature that none of its keys has made"),
        (Faults { other_keys: 16, ..Faults::default() }, "a signature that none of its keys has made"),
        (signer(Signer::Hmac), "unsupported signature"),
        (signer(Signer::Nobody), "unsupported signature"),
        (answer("/token", json!({ "id_token": "a.b.c.d.e" }).to_string()), "is encrypted"),
        (answer("/token", "{}".to_owned()), "missing field `id_token`"),
        (answer("/token", " ".repeat(257 << 10)), "token: its answer is larger than 256 KiB"),
        (answer("/keys", " ".repeat(257 << 10)), "keys: its answer is larger than 256 KiB"),
    ];
    // One departure serves them all, which stays within the limit on attempts.
    let departure = home.begin().await.json();
    for (faults, words) in faults {
        home.provider.state().faults = faults;
        assert_refused(&home.finish(&home.provider.authorize(&departure, SUBJECT)).await, 424, words);
    }
    let only_post = json!({ "token_endpoint_auth_methods_supported": ["client_secret_post"] });
    for accepted in [
        claims(json!({ "aud": ["other", CLIENT_ID], "azp": CLIENT_ID })),
        Faults { other_keys: 15, ..Faults::default() },
        Faults { document: only_post, ..Faults::default() },
    ] {
        home.provider.state().faults = accepted;
        assert_eq!(home.sign_in(SUBJECT).await.status, 200);
    }
}

#[tokio::test]
async fn a_return_works_once_and_only_with_its_own_ticket() {
    let home = Household::start().await;
    let (own, other) = (home.visit(SUBJECT).await, home.visit(SUBJECT).await);
    let with = |field: &str, value: &Value| {
        let mut changed = own.clone();
        changed[field] = value.clone();
        changed
    };
    let asked = home.provider.state().requests;
    assert_refused(&home.finish(&with("state", &other["state"])).await, 403, "belongs to another sign-in");
    assert_eq!(home.finish(&with("ticket", &json!("00".repeat(200)))).await.problem(), p(403, "bad-ticket"));
    assert_refused(&home.finish_connection(&home.anna, &own).await, 403, "belongs to another sign-in");
    assert_eq!(home.provider.state().requests, asked, "none of these reaches the provider");

    assert_refused(&home.finish(&with("code", &other["code"])).await, 424, "does not accept the code");
    assert_eq!(home.finish(&own).await.status, 200);
    assert_refused(&home.finish(&own).await, 424, "does not accept the code, which works once");
}

#[tokio::test]
async fn only_a_device_with_the_password_connects_and_not_the_account_of_another() {
    let home = Household::start().await;
    let ben = home.gateway.add_user("ben", json!([])).await;
    assert_eq!(home.begin_connection(&ben, "a guess").await.problem(), p(403, "wrong-password"));
    let app = home.gateway.made_by(&ben, "key", json!([])).await;
    let link = home.gateway.made_by(&ben, "link", grants(&["read"], "ben/")).await;
    for token in [&app, &link, OWNER] {
        assert_eq!(home.begin_connection(token, PASSWORD).await.status, 403);
        assert_eq!(home.gateway.by(token, "DELETE /v1/oidc/connection", "").await.status, 403);
    }

    let departure = home.begin_connection(&ben, PASSWORD).await.json();
    assert!(departure["authorization_url"].as_str().unwrap().contains("&prompt=login&"));
    let returned = home.provider.authorize(&departure, "account-2");
    assert_eq!(home.finish_connection(&home.anna, &returned).await.problem(), p(403, "bad-ticket"));
    assert_refused(&home.connect(&ben, SUBJECT).await, 409, "another person has connected");
    assert_eq!(home.finish_connection(&ben, &returned).await.status, 204);
    assert_eq!(home.connected(OWNER).await, ["anna", "ben"]);
    assert_eq!(home.connected(&ben).await, ["ben"]);
}

#[tokio::test]
async fn a_connection_ends_with_the_user_and_whenever_they_are_signed_out() {
    let new_password = json!({ "current": PASSWORD, "new": "a new password", "sign_out_others": true });
    let endings = [
        (false, "DELETE /v1/oidc/connection", Value::Null),
        (false, "POST /v1/password", new_password),
        (true, "POST /v1/signouts", json!({ "user": "anna", "forget_password": true })),
        (true, "DELETE /v1/users/anna", Value::Null),
        (true, "POST /v1/key-reset", json!({ "generation": 0 })),
    ];
    for (is_admins, request, body) in endings {
        let home = Household::start().await;
        let begun = home.begin_connection(&home.anna, PASSWORD).await.json();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let ended = home.gateway.by(if is_admins { OWNER } else { &home.anna }, request, body).await;
        assert!(ended.status < 300, "{request}: {ended:?}");
        if !request.contains("oidc") {
            let late = home.finish_connection(&home.anna, &home.provider.authorize(&begun, SUBJECT)).await;
            assert!(matches!(late.status, 401 | 403), "{request}: {late:?}");
        }
        if request.contains("users") {
            home.gateway.add_user("anna", json!([])).await;
        }
        assert_eq!(home.sign_in(SUBJECT).await.problem(), p(403, "not-connected"), "{request}");
        assert!(home.connected(OWNER).await.is_empty(), "{request}");
    }
}

#[tokio::test]
async fn a_new_secret_keeps_a_connection_and_a_new_issuer_ends_it_for_good() {
    let home = Household::start().await;
    let change = json!({ "current": PASSWORD, "new": PASSWORD }).to_string();
    assert_eq!(home.gateway.by(&home.anna, "POST /v1/password", change).await.status, 204);
    home.provider.state().client_secret = "another";
    assert_refused(&home.sign_in(SUBJECT).await, 424, "does not accept the client id or the client secret");
    assert_eq!(home.set(&format!("{}/", home.provider.issuer), " another\r\n").await.status, 200);
    assert_eq!(home.sign_in(SUBJECT).await.status, 200);

    let under_way = home.visit(SUBJECT).await;
    let other = Provider::start().await;
    assert_eq!(home.set(&other.issuer, CLIENT_SECRET).await.json()["connections"], json!([]));
    assert_refused(&home.finish(&under_way).await, 403, "changed during this sign-in");
    let there = other.authorize(&home.begin().await.json(), SUBJECT);
    assert_eq!(home.finish(&there).await.problem(), p(403, "not-connected"));
    assert_eq!(home.set(&home.provider.issuer, "another").await.status, 200);
    assert_eq!(home.sign_in(SUBJECT).await.problem(), p(403, "not-connected"));

    assert_eq!(home.connect(&home.anna, SUBJECT).await.status, 204);
    assert_eq!(home.gateway.by(OWNER, "DELETE /v1/oidc", "").await.status, 204);
    assert_eq!(home.gateway.get("/v1/oidc/offer").await.json(), json!({ "provider": null, "origin": null }));
    assert_refused(&home.begin().await, 409, "no sign-in provider");
    assert_eq!(home.set(&home.provider.issuer, "another").await.status, 200);
    assert_eq!(home.sign_in(SUBJECT).await.problem(), p(403, "not-connected"));
}

#[tokio::test]
async fn a_reset_lists_the_secret_which_works_until_it_is_replaced() {
    let home = Household::start().await;
    let remedies = async |generation: u64| {
        let request = json!({ "generation": generation }).to_string();
        home.gateway.by(OWNER, "POST /v1/key-reset", request).await.json()["remedies"].to_string()
    };
    assert!(remedies(0).await.contains("replace-oidc-secret"));
    assert!(remedies(1).await.contains(&home.provider.issuer));
    let session = json!({ "user": "anna", "password": PASSWORD }).to_string();
    let device = home.gateway.post("/v1/sessions", &session).await.json()["token"].take();
    assert_eq!(home.connect(device.as_str().unwrap(), SUBJECT).await.status, 204);
}

#[tokio::test]
async fn a_provider_that_is_wrongly_set_up_is_refused_with_its_cause() {
    let home = Household::start().await;
    let issuer = &home.provider.issuer;
    let document = |document: Value| Faults { document, ..Faults::default() };
    let answer = |path, status, body: &str| Faults {
        answer: Some((path, status, body.to_owned())),
        ..Faults::default()
    };
    let faults = [
        (
            document(json!({ "issuer": "https://other.example" })),
            "says that its issuer is https://other.example",
        ),
        (document(json!({ "token_endpoint": "http://a.example/token" })), "no https address"),
        (document(json!({ "jwks_uri": null })), "missing field `jwks_uri`"),
        (answer(DISCOVERY, 302, ""), "redirects to https://elsewhere.example/"),
        (answer(DISCOVERY, 200, "<html>"), "is not JSON"),
        (answer(DISCOVERY, 502, "<p>upstream\nis down</p>"), "502 Bad Gateway upstream is down"),
        (answer(DISCOVERY, 200, &" ".repeat(257 << 10)), "larger than 256 KiB"),
        (answer("/keys", 200, r#"{"keys": []}"#), "publishes no signing key"),
        (answer("/keys", 200, "{}"), "publishes no signing key"),
    ];
    for (faults, words) in faults {
        home.provider.state().faults = faults;
        assert_refused(&home.set(issuer, "another").await, 424, words);
    }
    home.provider.state().faults = Faults::default();
    assert_refused(&home.set(&format!("{issuer}/realm"), "another").await, 424, "404 Not Found No such page");
    assert_refused(&home.set("http://127.0.0.1:1", "another").await, 424, "Connection refused");
    assert_refused(&home.set("http://auth.example", "another").await, 400, "must use https");
    for secret in [" ", "two\nlines", &"a".repeat(513)] {
        assert_refused(&home.set(issuer, secret).await, 400, "client secret must be one line");
    }
    assert_eq!(home.sign_in(SUBJECT).await.status, 200, "a refused change leaves the provider as it was");

    let new = json!({ "issuer": issuer, "client_id": CLIENT_ID, "client_secret": "another" }).to_string();
    assert_refused(&Gateway::owned(&[]).await.by(OWNER, "PUT /v1/oidc", new).await, 409, "PUBLIC_URL");
}

#[tokio::test]
async fn a_provider_that_hangs_holds_eight_requests_and_delays_no_other() {
    let home = Household::start().await;
    home.provider.state().faults.gate = Some(Arc::new(Semaphore::new(0)));
    let mut waiting: FuturesUnordered<_> = (0..9).map(|_| home.begin()).collect();
    assert_refused(&waiting.next().await.unwrap(), 424, "slow to answer");
    let session = json!({ "user": "anna", "password": PASSWORD }).to_string();
    assert_eq!(home.gateway.post("/v1/sessions", &session).await.status, 200);
    while let Some(answer) = waiting.next().await {
        assert_refused(&answer, 424, "did not answer within 10 s");
    }
}

#[tokio::test]
async fn a_stranger_causes_few_requests_and_sign_ins_that_succeed_do_not_count() {
    let home = Household::start().await;
    for _ in 0..35 {
        assert_eq!(home.sign_in(SUBJECT).await.status, 200);
    }
    let asked = home.provider.state().requests;
    let mut allowed = 0;
    let refused = loop {
        let answer = home.begin().await;
        if answer.status != 200 || allowed == 100 {
            break answer;
        }
        allowed += 1;
    };
    assert_eq!(refused.problem(), p(429, "too-many-requests"));
    assert!(allowed >= 30, "{allowed}");
    assert_eq!(home.provider.state().requests, asked + allowed);
}
