//! S3 applications and their web pages on the HTTP port.

use kepler_http::Config;
use kepler_types::access::Right;
use serde_json::json;

use super::client::{Answer, Gateway, p};
use super::node::eventually;
use super::s3_client::{S3, text, values};
use super::users::OWNER;

pub const ALLOW_ALL: &str = "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedHeader>*</AllowedHeader>\
    <AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod><AllowedMethod>POST</AllowedMethod>\
    </CORSRule></CORSConfiguration>";

const ORIGIN: &str = "Origin: https://app.test";
const CROSS_SITE: &str = "Sec-Fetch-Site: cross-site";

/// Sends `METHOD /path` to `localhost` with only these headers.
pub async fn browse(gateway: &Gateway, request: &str, headers: &[&str], body: &str) -> Answer {
    let first = format!("{request} HTTP/1.1\r\nHost: localhost");
    gateway.send(&[&[&*first], headers].concat().join("\r\n"), body).await
}

fn owner(gateway: &Gateway) -> S3<'_> {
    S3::with_token(gateway, &format!("root.{OWNER}"))
}

async fn publish(gateway: &Gateway, bucket: &str, pattern: &str) {
    let resource = format!("arn:aws:s3:::{bucket}/{pattern}");
    let statement =
        json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resource });
    owner(gateway)
        .ok(&format!("PUT /{bucket}?policy"), &[], &json!({ "Statement": statement }).to_string())
        .await;
}

#[tokio::test]
async fn a_page_uploads_and_reads_as_far_as_the_bucket_allows() {
    let gateway = Gateway::owned(&["app/a", "files/a"]).await;
    let s3 = owner(&gateway);
    for bucket in ["app", "files"] {
        let path = format!("/{bucket}/b");
        let upload = s3.presigned("PUT", &path);
        let preflight = async |target: &str| {
            browse(
                &gateway,
                &format!("OPTIONS {target}"),
                &[ORIGIN, "Access-Control-Request-Method: PUT"],
                "",
            )
            .await
            .status
        };
        assert_eq!([preflight(&path).await, preflight(&upload).await], [403, 403]);
        s3.ok(&format!("PUT /{bucket}?cors"), &[], ALLOW_ALL).await;
        assert_eq!([preflight(&path).await, preflight(&upload).await], [200, 200]);

        let posted = s3.post_form_from(&path, "https://app.test").await;
        assert_eq!((posted.status, posted.header("access-control-allow-origin")), (204, Some("*")));
        let put = browse(&gateway, &format!("PUT {upload}"), &[ORIGIN, CROSS_SITE], "png").await;
        assert_eq!((put.status, put.header("access-control-allow-origin")), (200, Some("*")));
        let image = browse(&gateway, &format!("GET {}", s3.presigned("GET", &path)), &[CROSS_SITE], "").await;
        assert_eq!(
            (text(&image), image.header("cross-origin-resource-policy")),
            ("png", Some("cross-origin"))
        );
    }
}

#[tokio::test]
async fn without_a_signature_only_public_objects_are_read_at_known_hosts() {
    let gateway = Gateway::owned(&["app/public/a", "app/publicity"]).await;
    publish(&gateway, "app", "public*").await;
    for (request, expected) in [
        ("GET /app/public/a", 200),
        ("HEAD /app/public/a?v=2", 200),
        ("GET /app/public/none", 404),
        ("GET /app/publicity", 403),
        ("GET /app/none", 403),
        ("GET /app/public/../publicity", 403),
        ("GET /app?list-type=2", 403),
        ("PUT /app/public/a", 403),
        ("DELETE /app/public/a", 403),
    ] {
        assert_eq!(browse(&gateway, request, &[CROSS_SITE], "").await.status, expected, "{request}");
    }
    assert_eq!(gateway.send("GET /app/public/a HTTP/1.1\r\nHost: rebound.test", "").await.status, 401);
}

#[tokio::test]
async fn no_object_runs_on_the_origin_of_the_ui() {
    let gateway = Gateway::owned(&["app/a", "_app/a"]).await;
    let s3 = owner(&gateway);
    for bucket in ["app", "_app"] {
        s3.ok(&format!("PUT /{bucket}/a.js"), &["content-type: text/javascript"], "run()").await;
        publish(&gateway, bucket, "*").await;
    }
    let among_assets = s3.presigned("GET", "/_app/a.js");
    for target in ["/app/a.js", "/%5Fapp/a.js", &s3.presigned("GET", "/app/a.js"), &among_assets] {
        let request = format!("GET {target}");
        for header in [
            "Sec-Fetch-Dest: script",
            "Sec-Fetch-Dest: worker",
            "Sec-Fetch-Dest: style",
            "Service-Worker: script",
        ] {
            assert_eq!(
                browse(&gateway, &request, &[header], "").await.problem(),
                p(403, "not-a-program"),
                "{target}"
            );
        }
        let opened = browse(&gateway, &request, &["Sec-Fetch-Dest: document"], "").await;
        assert_eq!(opened.header("content-security-policy"), Some("sandbox; default-src 'none'"));
    }
    // Over plain HTTP a browser does not say what it loads.
    for (target, host) in
        [(&*among_assets, "localhost"), ("/%5Fapp/a.js", "localhost"), ("/app/a.js", "[::1]")]
    {
        let loaded = gateway.send(&format!("GET {target} HTTP/1.1\r\nHost: {host}"), "").await;
        assert_eq!((text(&loaded), loaded.header("content-type")), ("run()", Some("text/plain")), "{target}");
    }
    assert_eq!(gateway.get("/_app/a.js").await.status, 404);
    assert_eq!(s3.ok("GET /_app/a.js", &[], "").await.header("content-type"), Some("text/javascript"));
}

#[tokio::test]
async fn another_site_cannot_use_the_known_secret_of_an_open_node() {
    let gateway = Gateway::start(Config::default()).await;
    gateway.put("/v1/files/app/a", "x").await;
    let key = S3::with_key(&gateway, &[Right::Admin], "app/").await;
    for (s3, expected) in [(S3::root(&gateway), [403, 403]), (key, [200, 204])] {
        let read =
            browse(&gateway, &format!("GET {}", s3.presigned("GET", "/app/a")), &[CROSS_SITE], "").await;
        assert_eq!([read.status, s3.post_form_from("/app/a", "https://app.test").await.status], expected);
    }
    assert_eq!(browse(&gateway, "GET /app/a", &[CROSS_SITE], "").await.status, 403);
}

#[tokio::test]
async fn a_key_with_a_leading_slash_is_listed_below_such_a_prefix() {
    let gateway = Gateway::owned(&["app/a"]).await;
    let s3 = owner(&gateway);
    s3.put("/app//backup/1", "one").await;
    s3.put("/app//backup/2", "two").await;
    assert_eq!(s3.get("/app/backup/1").await, "one");
    let keys = async |query: &str| values(&s3.ok(&format!("GET /app?{query}"), &[], "").await, "Key");
    assert_eq!(keys("list-type=2&prefix=%2Fbackup").await, ["/backup/1", "/backup/2"]);
    assert_eq!(keys("prefix=%2Fbackup&marker=%2Fbackup%2F1").await, ["/backup/2"]);
    assert_eq!(
        s3.versions("app", "&prefix=%2Fb&max-keys=1").await,
        ["/backup/1 null latest", "/backup/2 null latest"]
    );
    // A slash alone is not the bucket.
    assert!(keys("prefix=%2F").await.is_empty());
    assert_eq!(s3.code("PUT /app//", &[], "").await, "InvalidArgument");
}

#[tokio::test]
async fn settings_that_no_bucket_has_are_reported_as_absent() {
    let gateway = Gateway::owned(&["app/a"]).await;
    let s3 = owner(&gateway);
    for (setting, status, words) in [
        ("logging", 200, "BucketLoggingStatus"),
        ("notification", 200, "NotificationConfiguration"),
        ("accelerate", 200, "AccelerateConfiguration"),
        ("requestPayment", 200, "BucketOwner"),
        ("policyStatus", 200, "<IsPublic>false"),
        ("ownershipControls", 404, "OwnershipControlsNotFoundError"),
        ("publicAccessBlock", 404, "NoSuchPublicAccessBlockConfiguration"),
    ] {
        let answer = s3.send(&format!("GET /app?{setting}"), &[], "").await;
        assert!(answer.status == status && text(&answer).contains(words), "{}", text(&answer));
        assert_eq!(s3.code(&format!("GET /none?{setting}"), &[], "").await, "NoSuchBucket");
    }
}

#[tokio::test]
async fn the_probes_of_minio_answer_on_both_ports_for_any_host() {
    for only_s3 in [false, true] {
        let gateway = Gateway::start(Config { only_s3, ..Config::default() }).await;
        eventually("gossip shows this node", || gateway.node.root.readiness_for_writes().is_ok()).await;
        for probe in ["live", "ready", "cluster", "cluster/read"] {
            let request = format!("HEAD /minio/health/{probe} HTTP/1.1\r\nHost: minio:9000");
            assert_eq!(gateway.send(&request, "").await.status, 200, "{probe}");
        }
        assert_eq!(gateway.get("/minio/health/cluster?maintenance=true").await.status, 404);
    }
}
