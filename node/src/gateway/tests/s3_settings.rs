//! A bucket's settings come back as they were set, because Terraform compares them.

use kepler_api::NewKey;
use kepler_http::Config;
use kepler_types::access::{Grant, KeyKind, Right};
use serde_json::json;

use super::client::Gateway;
use super::s3_client::{S3, values};

async fn with_bucket() -> Gateway {
    let gateway = Gateway::start(Config::default()).await;
    S3::root(&gateway).put("/b", "").await;
    gateway
}

#[tokio::test]
async fn a_lifecycle_rule_keeps_its_form() {
    let gateway = with_bucket().await;
    let s3 = S3::root(&gateway);
    let days = "<Expiration><Days>1</Days></Expiration>";
    let keeps_markers = "<ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker>";
    let tags = "<Tag><Key>z</Key><Value>1</Value></Tag><Tag><Key>a</Key><Value></Value></Tag>";
    let rules = [
        format!("{days}<ID>none</ID>"),
        format!("{days}<ID>outside</ID><Prefix>logs/</Prefix>"),
        format!("{days}<ID>empty outside</ID><Prefix></Prefix>"),
        format!("{days}<Filter></Filter><ID>empty</ID>"),
        format!("{days}<Filter><And><Prefix>logs/</Prefix></And></Filter><ID>single</ID>"),
        format!("{days}<Filter><And><Prefix></Prefix>{tags}</And></Filter><ID>tags</ID>"),
        format!("<Expiration><Days>1</Days>{keeps_markers}</Expiration><ID>flag</ID>"),
    ];
    let rules = rules.map(|rule| rule + "<Status>Enabled</Status>");
    let xml = format!(
        "<LifecycleConfiguration><Rule>{}</Rule></LifecycleConfiguration>",
        rules.join("</Rule><Rule>")
    );
    s3.ok("PUT /b?lifecycle", &[], &xml).await;
    assert_eq!(values(&s3.ok("GET /b?lifecycle", &[], "").await, "Rule"), rules);
}

#[tokio::test]
async fn cors_rules_tags_and_versioning_are_unchanged() {
    let gateway = with_bucket().await;
    let s3 = S3::root(&gateway);
    let cors = "<CORSRule><AllowedMethod>PUT</AllowedMethod><AllowedMethod>GET</AllowedMethod>\
                <AllowedOrigin>https://*.Example.com</AllowedOrigin><ID>app</ID><MaxAgeSeconds>0</MaxAgeSeconds></CORSRule>";
    for (setting, root, content) in [
        ("cors", "CORSConfiguration", cors),
        ("tagging", "Tagging", "<TagSet><Tag><Key>Team</Key><Value></Value></Tag></TagSet>"),
        ("versioning", "VersioningConfiguration", "<Status>Suspended</Status>"),
        ("versioning", "VersioningConfiguration", "<MfaDelete>Disabled</MfaDelete><Status>Enabled</Status>"),
    ] {
        s3.ok(&format!("PUT /b?{setting}"), &[], &format!("<{root}>{content}</{root}>")).await;
        let returned = s3.get(&format!("/b?{setting}")).await;
        assert!(returned.ends_with(&format!("\">{content}</{root}>")), "{returned}");
    }
}

#[tokio::test]
async fn a_policy_keeps_its_text_while_that_is_true() {
    let gateway = with_bucket().await;
    let s3 = S3::root(&gateway);
    let policy = |sid: &str| {
        let resource = "arn:aws:s3:::b/site/*";
        let statement = json!({ "Sid": sid, "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resource });
        json!({ "Statement": statement }).to_string()
    };
    s3.ok("PUT /b?policy", &[], &policy(&"long".repeat(2_000))).await;
    let rewritten = s3.get("/b?policy").await;
    assert!(rewritten.contains("b/site/*") && !rewritten.contains("Sid"), "{rewritten}");
    s3.ok("PUT /b?policy", &[], &policy("Site")).await;
    assert_eq!(s3.get("/b?policy").await, policy("Site"));

    let grants = vec![Grant { right: Right::Get, on: "b/other/".to_owned() }];
    let key = NewKey { kind: KeyKind::Public, grants, ..NewKey::default() };
    gateway.node.root.create_key(key).await.unwrap();
    let widened = s3.get("/b?policy").await;
    assert!(widened.contains("b/site/*") && widened.contains("b/other/*"), "{widened}");
    s3.delete("/b?policy").await;
    assert_eq!(s3.code("GET /b?policy", &[], "").await, "NoSuchBucketPolicy");
}

#[tokio::test]
async fn the_text_of_a_policy_gets_no_default_retention() {
    let gateway = Gateway::start(Config::default()).await;
    let s3 = S3::root(&gateway);
    s3.ok("PUT /b", &["x-amz-bucket-object-lock-enabled: true"], "").await;
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                <Days>1</Days><Mode>COMPLIANCE</Mode></DefaultRetention></Rule></ObjectLockConfiguration>";
    s3.ok("PUT /b?object-lock", &[], lock).await;
    let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*" });
    s3.ok("PUT /b?policy", &[], &json!({ "Statement": statement }).to_string()).await;
    s3.delete("/b").await;
}
