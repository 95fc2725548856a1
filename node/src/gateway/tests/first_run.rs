//! The first run: only the holder of a setup link can claim a new cluster.

use futures::future::join_all;
use serde_json::{Value, json};

use super::accounts::grants;
use super::client::{Answer, Gateway, p};
use super::users::{OWNER, id_of};

fn field(answer: &Answer, name: &str) -> String {
    answer.json()[name].as_str().unwrap_or_else(|| panic!("{}", answer.json())).to_owned()
}

async fn issue(gateway: &Gateway, token: &str) -> String {
    field(&gateway.by(token, "POST /v1/setup-code", "").await, "code")
}

async fn issue_for_log(gateway: &Gateway) -> Option<String> {
    gateway.node.services.first_run.issue_for_log().await.unwrap().map(|setup| setup.code)
}

async fn redeem(gateway: &Gateway, code: &str) -> Answer {
    gateway.post("/v1/signins/redeem", &json!({ "code": code }).to_string()).await
}

async fn has_users(gateway: &Gateway) -> Value {
    gateway.get("/v1/setup").await.json()["has_users"].take()
}

#[tokio::test]
async fn the_newest_link_works_once_and_leads_to_an_account_that_operates_the_cluster() {
    let gateway = Gateway::owned(&[]).await;
    assert_eq!(has_users(&gateway).await, false);
    let anna = json!({ "name": "anna", "grants": grants(&["admin"], "/") }).to_string();
    assert_eq!(gateway.post("/v1/users", &anna).await.status, 401);
    assert_eq!(gateway.post("/v1/setup-code", "").await.status, 401);

    let logged = issue_for_log(&gateway).await.unwrap();
    let code = issue(&gateway, OWNER).await;
    assert_eq!(issue_for_log(&gateway).await, None);
    for wrong in [&*logged, "new."] {
        assert_eq!(redeem(&gateway, wrong).await.problem(), p(401, "unauthorized"));
    }
    gateway.store("a", "a file does not end an admin's link").await;
    let mut raced = join_all((0..3).map(|_| redeem(&gateway, &code))).await;
    raced.retain(|answer| answer.status == 200);
    assert_eq!(raced.len(), 1);

    let browser = field(&raced[0], "token");
    let welcome = field(&gateway.by(&browser, "POST /v1/users", anna).await, "code");
    let session = json!({ "user": "anna", "password": "correct horse", "code": welcome });
    let device = field(&gateway.post("/v1/sessions", &session.to_string()).await, "token");
    assert_eq!(gateway.by(&device, &format!("DELETE /v1/keys/{}", id_of(&browser)), "").await.status, 204);
    assert_eq!(has_users(&gateway).await, true);
    for route in ["users", "backups", "alerts", "https", "disks/node-a"] {
        assert_eq!(gateway.by(&device, &format!("GET /v1/{route}"), "").await.status, 200, "{route}");
    }
}

#[tokio::test]
async fn a_link_ends_with_its_issuer_and_for_good_with_the_first_user() {
    let gateway = Gateway::owned(&[]).await;
    let issuer = gateway.made_by(OWNER, "key", grants(&["admin"], "/")).await;
    let code = issue(&gateway, &issuer).await;
    gateway.by(OWNER, &format!("DELETE /v1/keys/{}", id_of(&issuer)), "").await;
    assert_eq!(redeem(&gateway, &code).await.status, 401);

    let code = issue(&gateway, OWNER).await;
    assert_eq!(gateway.by(OWNER, "POST /v1/users", r#"{"name": "anna"}"#).await.status, 200);
    assert_eq!(gateway.by(OWNER, "DELETE /v1/users/anna", "").await.status, 204);
    assert_eq!(redeem(&gateway, &code).await.status, 401);
    assert_eq!(gateway.by(OWNER, "POST /v1/setup-code", "").await.status, 409);
}

#[tokio::test]
async fn a_cluster_in_use_neither_logs_a_link_nor_accepts_a_logged_one() {
    for (request, body) in [
        ("PUT /v1/files/a", ""),
        ("POST /v1/keys", r#"{"grants": [{"right": "read", "on": "a/"}]}"#),
        ("POST /v1/users", r#"{"name": "anna"}"#),
    ] {
        let gateway = Gateway::owned(&[]).await;
        let code = issue_for_log(&gateway).await.unwrap();
        assert_eq!(gateway.by(OWNER, request, body).await.status, 200);
        assert_eq!(redeem(&gateway, &code).await.status, 401, "{request}");
        assert_eq!(issue_for_log(&gateway).await, None, "{request}");
    }
}
