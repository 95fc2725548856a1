//! The key for metrics, and the metrics that the gateway adds to those of the node.

use kepler_api::NewQuota;
use serde_json::json;

use super::client::{Gateway, p};
use super::s3_client::{S3, text};
use super::users::{OWNER, id_of};

#[tokio::test]
async fn a_key_for_metrics_reads_all_of_them_and_nothing_else() {
    let gateway = Gateway::owned(&["b/file", "a\"b/file"]).await;
    let quota = serde_json::from_value::<NewQuota>(json!({ "bytes": 100 })).unwrap();
    gateway.node.root.set_quota("a\"b/".parse().unwrap(), Some(quota)).await.unwrap();
    let token = gateway.create_key(json!({ "metrics": true, "grants": [] })).await;
    for request in ["GET /v1/files/b/file", "GET /v1/me", "GET /v1/health", "POST /v1/keys", "PROPFIND /dav/"]
    {
        assert_eq!(gateway.by(&token, request, "").await.problem(), p(403, "forbidden"), "{request}");
    }
    assert_eq!(S3::with_token(&gateway, &token).code("GET /b/file", &[], "").await, "InvalidAccessKeyId");
    assert_eq!(S3::with_token(&gateway, "root.wrong").send("GET /b/file", &[], "").await.status, 403);

    let metrics = gateway.by(&token, "GET /metrics", "").await;
    for line in [
        "kepler_health{status=\"unavailable\"} 0",
        "kepler_quota_limit_bytes{folder=\"a\\\"b/\"} 100",
        "kepler_quota_used_bytes{folder=\"a\\\"b/\"} 8",
        &format!("kepler_build_info{{version=\"{}\"}} 1", kepler_build_info::VERSION),
        "kepler_http_requests_total{method=\"GET\",route=\"GetObject\",status=\"4xx\"} 1",
        "kepler_http_requests_total{method=\"GET\",route=\"s3\",status=\"4xx\"} 1",
        "kepler_disk_chunks 0",
    ] {
        assert!(text(&metrics).lines().any(|found| found == line), "{line} in {}", text(&metrics));
    }
    let reader = gateway.grant("key", "read", &["b/"]).await;
    assert!(!text(&gateway.by(&reader, "GET /metrics", "").await).contains("kepler_quota"));

    let keys = gateway.by(OWNER, "GET /v1/keys", "").await.json();
    for key in keys["keys"].as_array().unwrap() {
        assert_eq!(key["metrics"] == true, key["id"] == id_of(&token), "{key}");
    }
    gateway.by(OWNER, &format!("DELETE /v1/keys/{}", id_of(&token)), "").await;
    assert_eq!(gateway.by(&token, "GET /metrics", "").await.status, 401);
}

#[tokio::test]
async fn only_an_admin_of_everything_makes_a_key_for_metrics_and_it_has_no_grants() {
    let gateway = Gateway::owned(&[]).await;
    let (admin, of_folder) =
        (gateway.grant("key", "admin", &["/"]).await, gateway.grant("key", "admin", &["a/"]).await);
    for (maker, new, status) in [
        (&of_folder, json!({ "metrics": true, "grants": [] }), 403),
        (&admin, json!({ "metrics": true, "grants": [{ "right": "read", "on": "/" }] }), 400),
        (&admin, json!({ "metrics": true, "grants": [], "kind": "public" }), 400),
        (&admin, json!({ "metrics": true, "grants": [], "kind": "link" }), 400),
        (&admin, json!({ "grants": [] }), 400),
        (&admin, json!({ "metrics": true, "grants": [] }), 200),
    ] {
        assert_eq!(gateway.by(maker, "POST /v1/keys", new.to_string()).await.status, status, "{new}");
    }
}
