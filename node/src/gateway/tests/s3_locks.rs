//! S3 object lock, and attempts to get around it through every interface.

use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_http::Config;
use kepler_records::history::Folder;
use kepler_records::history::policy::Keep;
use kepler_service::{GuardedServices, WriteError};
use kepler_types::access::{Caller, CallerId, KeyKind, Right};
use kepler_types::time::UnixMillis;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::client::Gateway;
use super::retention::until;
use super::s3_client::{S3, text, values, version_id, versioning};

const BYPASS: &str = "x-amz-bypass-governance-retention: true";
const WITH_LOCK: &str = "x-amz-bucket-object-lock-enabled: true";
const UNTIL_2100: &str = "x-amz-object-lock-retain-until-date: 2100-01-01T00:00:00Z";
const COMPLIANCE: [&str; 2] = ["x-amz-object-lock-mode: COMPLIANCE", UNTIL_2100];
const GOVERNANCE: [&str; 2] = ["x-amz-object-lock-mode: GOVERNANCE", UNTIL_2100];

/// A gateway with the empty bucket `b`, which has object lock.
async fn locked() -> Gateway {
    let gateway = Gateway::start(Config::default()).await;
    S3::root(&gateway).ok("PUT /b", &[WITH_LOCK], "").await;
    gateway
}

fn retention(mode: &str, year: u32) -> String {
    format!(
        "<Retention><Mode>{mode}</Mode><RetainUntilDate>{year}-01-01T00:00:00.000Z</RetainUntilDate></Retention>"
    )
}

fn hold(status: &str) -> String {
    format!("<LegalHold><Status>{status}</Status></LegalHold>")
}

fn configuration(default: &str) -> String {
    format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
         <Rule><DefaultRetention>{default}</DefaultRetention></Rule></ObjectLockConfiguration>"
    )
}

#[tokio::test]
async fn a_locked_version_survives_root_through_s3_the_native_api_and_webdav() {
    let gateway = locked().await;
    let s3 = S3::root(&gateway);
    let id = version_id(&s3.ok("PUT /b/k", &COMPLIANCE, "evidence").await);
    let version = format!("/b/k?versionId={id}");
    let assert_intact = async |after: &str| {
        let read = s3.send(&format!("GET {version}"), &[], "").await;
        assert_eq!(
            (text(&read), read.header("x-amz-object-lock-mode")),
            ("evidence", Some("COMPLIANCE")),
            "{after}"
        );
    };

    assert_eq!(s3.code(&format!("DELETE {version}"), &[BYPASS], "").await, "AccessDenied");
    let objects = format!("<Delete><Object><Key>k</Key><VersionId>{id}</VersionId></Object></Delete>");
    assert_eq!(values(&s3.ok("POST /b?delete", &[BYPASS], &objects).await, "Code"), ["AccessDenied"]);
    for weaker in [retention("COMPLIANCE", 2099), retention("GOVERNANCE", 2101), "<Retention/>".to_owned()] {
        assert_eq!(s3.code(&format!("PUT {version}&retention"), &[BYPASS], &weaker).await, "AccessDenied");
    }
    assert_eq!(s3.code("PUT /b?versioning", &[], &versioning("Suspended")).await, "InvalidBucketState");
    assert_eq!(s3.code("PUT /b?object-lock", &[], "<ObjectLockConfiguration/>").await, "MalformedXML");
    assert_intact("S3").await;

    let purge = async || {
        // The purge of a folder reports each refused name in its body.
        for (request, status) in [
            (json!({ "name": "b/k" }), 409),
            (json!({ "name": "b/k", "version": id }), 409),
            (json!({ "name": "/" }), 200),
        ] {
            let answer = gateway.post("/v1/purge", &request.to_string()).await;
            assert_eq!(answer.status, status, "{request}: {}", text(&answer));
            assert_intact("a purge").await;
        }
    };
    purge().await;
    let folder_move = gateway.send("MOVE /dav/b/ HTTP/1.1\r\nDestination: /dav/elsewhere/", "").await;
    assert_eq!(folder_move.status, 403);
    for (head, body) in [
        (&*format!("DELETE /v1/files/b/k?version={id} HTTP/1.1"), ""),
        ("PUT /v1/files/b/k HTTP/1.1", "forged"),
        ("PUT /dav/b/k HTTP/1.1", "forged"),
        ("MOVE /dav/b/k HTTP/1.1\r\nDestination: /dav/moved", ""),
        ("DELETE /dav/b/ HTTP/1.1", ""),
    ] {
        let answer = gateway.send(head, body).await;
        assert!(answer.status < 300, "{head}: {} {}", answer.status, text(&answer));
        assert_intact(head).await;
    }
    purge().await;

    // A version that was deleted shows when the sweep has applied a policy that keeps nothing.
    let control = s3.put("/b/z", "").await;
    s3.delete(&format!("/b/z?versionId={control}")).await;
    let nothing = Keep::new(Duration::ZERO, None).unwrap();
    gateway.node.root.set_history_policy(Folder::ROOT, Some(nothing)).await.unwrap();
    let past = &gateway.node.services.past;
    let (z, control) = ("b/z".parse().unwrap(), control.parse().unwrap());
    until("the sweep has run", async || past.get(&z, control).await.unwrap().is_none()).await;
    assert_intact("the sweep").await;
    assert_eq!(s3.code("DELETE /b", &[], "").await, "BucketNotEmpty");
}

#[tokio::test]
async fn only_an_admin_who_asks_for_it_bypasses_governance() {
    let gateway = locked().await;
    let (root, writer) =
        (S3::root(&gateway), S3::with_key(&gateway, &[Right::Read, Right::Write], "b/").await);
    let id = version_id(&writer.ok("PUT /b/k", &GOVERNANCE, "").await);
    writer.ok("PUT /b/k?retention", &[], &retention("GOVERNANCE", 2101)).await;
    let (delete, shorter) = (format!("DELETE /b/k?versionId={id}"), retention("GOVERNANCE", 2090));
    for (s3, headers) in [(&writer, &[BYPASS][..]), (&root, &[])] {
        assert_eq!(s3.code(&delete, headers, "").await, "AccessDenied");
        assert_eq!(s3.code("PUT /b/k?retention", headers, &shorter).await, "AccessDenied");
    }
    root.ok("PUT /b/k?retention", &[BYPASS], &shorter).await;
    assert!(writer.get("/b/k?retention").await.ends_with(&shorter));
    root.ok(&delete, &[BYPASS], "").await;
    assert_eq!(root.code("GET /b/k", &[], "").await, "NoSuchKey");
}

#[tokio::test]
async fn a_legal_hold_follows_its_version_and_cannot_be_bypassed() {
    let gateway = locked().await;
    let s3 = S3::root(&gateway);
    let id = s3.put("/b/k", "held").await;
    assert_eq!(s3.code("GET /b/k?retention", &[], "").await, "NoSuchObjectLockConfiguration");
    let later = s3.put("/b/k", "later").await;
    s3.ok(&format!("PUT /b/k?legal-hold&versionId={id}"), &[], &hold("ON")).await;
    assert!(s3.get("/b/k?legal-hold").await.ends_with(&hold("OFF")));
    s3.delete(&format!("/b/k?versionId={later}")).await;
    assert_eq!(s3.ok("HEAD /b/k", &[], "").await.header("x-amz-object-lock-legal-hold"), Some("ON"));
    assert_eq!(s3.code(&format!("DELETE /b/k?versionId={id}"), &[BYPASS], "").await, "AccessDenied");
    s3.ok("PUT /b/k?legal-hold", &[], &hold("OFF")).await;
    s3.delete(&format!("/b/k?versionId={id}")).await;
    s3.delete("/b").await;
}

#[tokio::test]
async fn every_kind_of_write_gets_the_lock_that_it_asks_for_or_the_default() {
    let gateway = locked().await;
    let s3 = S3::root(&gateway);
    let lock_of = async |key: &str| {
        let head = s3.ok(&format!("HEAD /b/{key}"), &[], "").await;
        let until = head
            .header("x-amz-object-lock-retain-until-date")
            .map(|date| date.parse::<UnixMillis>().unwrap());
        head.header("x-amz-object-lock-mode").map(str::to_owned).zip(until)
    };
    let upload = async |key: &str, headers: &[&str]| {
        let id = values(&s3.ok(&format!("POST /b/{key}?uploads"), headers, "").await, "UploadId").concat();
        s3.put(&format!("/b/{key}?partNumber=1&uploadId={id}"), "part").await;
        let parts =
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>";
        s3.ok(&format!("POST /b/{key}?uploadId={id}"), &[], parts).await;
    };
    let source = "x-amz-copy-source: b/parts";
    upload("parts", &COMPLIANCE).await;
    s3.ok("PUT /b/copy", &[source, COMPLIANCE[0], COMPLIANCE[1]], "").await;
    s3.ok("PUT /b/free", &[source], "").await;
    let asked = Some(("COMPLIANCE".to_owned(), "2100-01-01T00:00:00Z".parse().unwrap()));
    assert_eq!(
        [lock_of("parts").await, lock_of("copy").await, lock_of("free").await],
        [asked.clone(), asked, None]
    );

    let default = configuration("<Days>2</Days><Mode>GOVERNANCE</Mode>");
    s3.ok("PUT /b?object-lock", &[], &default).await;
    assert_eq!(values(&s3.ok("GET /b?object-lock", &[], "").await, "Days"), ["2"]);
    let in_two_days = || UnixMillis(wall_clock().0 + 2 * 86_400_000);
    let earliest = in_two_days();
    s3.put("/b/put", "").await;
    upload("parts", &[]).await;
    let fast = gateway.put("/v1/files/b/native?durability=fast", "").await;
    assert_eq!(fast.json()["durability"], "quorum", "an unpublished version would leave no record");
    gateway.put("/dav/b/dav", "").await;
    for key in ["put", "parts", "native", "dav"] {
        let (mode, until) = lock_of(key).await.expect(key);
        assert!(mode == "GOVERNANCE" && (earliest..=in_two_days()).contains(&until), "{key}: {mode} {until}");
    }
    assert_eq!(lock_of("free").await, None);
}

#[tokio::test]
async fn a_lock_that_would_not_hold_is_refused_and_stores_nothing() {
    let gateway = locked().await;
    let s3 = S3::root(&gateway);
    let past = "x-amz-object-lock-retain-until-date: 2001-01-01T00:00:00Z";
    for headers in [&[UNTIL_2100][..], &[COMPLIANCE[0], past], &["x-amz-object-lock-mode: soft", UNTIL_2100]]
    {
        assert_eq!(s3.code("PUT /b/k", headers, "").await, "InvalidArgument");
    }
    for (default, code) in [
        ("<Mode>GOVERNANCE</Mode><Days>0</Days>", "InvalidRetentionPeriod"),
        ("<Mode>GOVERNANCE</Mode><Years>101</Years>", "InvalidRetentionPeriod"),
        ("<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>", "MalformedXML"),
    ] {
        assert_eq!(s3.code("PUT /b?object-lock", &[], &configuration(default)).await, code);
    }

    s3.put("/plain", "").await;
    let default = configuration("<Mode>GOVERNANCE</Mode><Days>1</Days>");
    assert_eq!(s3.code("PUT /plain", &[WITH_LOCK], "").await, "BucketAlreadyOwnedByYou");
    assert_eq!(s3.code("PUT /plain/k", &COMPLIANCE, "").await, "InvalidRequest");
    assert_eq!(s3.code("PUT /plain/k?legal-hold", &[], &hold("ON")).await, "InvalidRequest");
    assert_eq!(s3.code("GET /plain?object-lock", &[], "").await, "ObjectLockConfigurationNotFoundError");
    assert_eq!(s3.code("PUT /plain?object-lock", &[], &default).await, "InvalidBucketState");
    let writer = S3::with_key(&gateway, &[Right::Write], "new/").await;
    assert_eq!(writer.code("PUT /new", &[WITH_LOCK], "").await, "AccessDenied");
    assert_eq!(gateway.node.names().await, ["b/", "plain/"]);
    s3.set_versioning("plain", "Enabled").await;
    s3.ok("PUT /plain?object-lock", &[], &default).await;
}

#[tokio::test]
async fn a_retention_ends_at_a_hundred_years_or_where_the_bucket_policy_says() {
    let gateway = locked().await;
    let s3 = S3::root(&gateway);
    s3.put("/b/k", "").await;
    let is_refused = async |year: u32| {
        let until = format!("x-amz-object-lock-retain-until-date: {year}-01-01T00:00:00Z");
        for request in ["PUT /b/new", "POST /b/new?uploads"] {
            assert_eq!(s3.code(request, &[COMPLIANCE[0], &until], "").await, "InvalidArgument");
        }
        assert_eq!(
            s3.code("PUT /b/k?retention", &[], &retention("COMPLIANCE", year)).await,
            "InvalidArgument"
        );
    };
    is_refused(9999).await;

    let policy = json!({ "Statement": {
        "Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectRetention", "Resource": "arn:aws:s3:::b/*",
        "Condition": { "NumericGreaterThan": { "s3:object-lock-remaining-retention-days": "30" } },
    } });
    let writer = S3::with_key(&gateway, &[Right::Write], "b/").await;
    s3.ok("PUT /b?policy", &[], &policy.to_string()).await;
    assert_eq!(writer.code("DELETE /b?policy", &[], "").await, "AccessDenied");
    let default = |days: u32| configuration(&format!("<Mode>GOVERNANCE</Mode><Days>{days}</Days>"));
    assert_eq!(s3.code("PUT /b?object-lock", &[], &default(31)).await, "InvalidArgument");
    s3.ok("PUT /b?object-lock", &[], &default(30)).await;
    assert!(s3.get("/b?policy").await.contains(r#"retention-days":"30""#));
    is_refused(2100).await;
    s3.delete("/b?policy").await;
    s3.ok("PUT /b/new", &COMPLIANCE, "").await;

    s3.put("/plain", "").await;
    let policy = policy.to_string().replace(":b/", ":plain/");
    assert_eq!(s3.code("PUT /plain?policy", &[], &policy).await, "InvalidRequest");
}

#[tokio::test]
async fn a_link_sets_no_lock_and_takes_no_snapshot() {
    let gateway = locked().await;
    let root = &gateway.node.root;
    S3::root(&gateway).put("/b/k", "").await;
    let link = S3::with_kind(&gateway, KeyKind::Link, &[Right::Read, Right::Write], "b/").await;
    for headers in [&COMPLIANCE[..], &["x-amz-object-lock-legal-hold: ON"]] {
        for request in ["PUT /b/new", "POST /b/new?uploads"] {
            assert_eq!(link.code(request, headers, "").await, "AccessDenied", "{request} {headers:?}");
        }
    }
    assert_eq!(link.code("PUT /b/k?retention", &[], &retention("GOVERNANCE", 2100)).await, "AccessDenied");
    assert_eq!(link.code("PUT /b/k?legal-hold", &[], &hold("ON")).await, "AccessDenied");
    link.put("/b/new", "plain").await;

    let caller = Caller { knows_cluster: false, ..Caller::new(CallerId::Anyone, Right::Write, "b/") };
    let link = GuardedServices::new(gateway.node.services.clone(), caller, CancellationToken::new());
    assert!(matches!(link.create_snapshot("b/".parse().unwrap(), None).await, Err(WriteError::Denied(_))));
    assert!(root.snapshots(&Folder::ROOT).await.unwrap().is_empty());
}
