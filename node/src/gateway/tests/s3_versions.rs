//! S3 versioning and lifecycle configuration.

use kepler_http::Config;
use kepler_records::history::object_lock::{VersionKey, VersionState};
use kepler_types::access::Right;
use kepler_types::time::UnixMillis;

use super::client::Gateway;
use super::retention::until;
use super::s3_client::{S3, text, values, version_id, versioning};

const NOTHING: [&str; 0] = [];

/// A gateway with the empty, versioned bucket `b`.
async fn versioned() -> Gateway {
    let gateway = Gateway::start(Config::default()).await;
    let s3 = S3::root(&gateway);
    s3.put("/b", "").await;
    s3.set_versioning("b", "Enabled").await;
    gateway
}

fn tags(colour: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>colour</Key><Value>{colour}</Value></Tag></TagSet></Tagging>")
}

#[tokio::test]
async fn a_bucket_without_versioning_shows_no_history_and_lets_none_be_destroyed() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    s3.put("/plain", "").await;
    assert_eq!(s3.put("/plain/k", "old").await, "");
    let old = gateway.node.root.head(&"plain/k".parse().unwrap()).await.unwrap().dot;
    s3.put("/plain/k", "new").await;
    assert_eq!(version_id(&s3.ok("HEAD /plain/k?versionId=null", &[], "").await), "");
    assert_eq!(s3.versions("plain", "").await, ["k null latest"]);
    assert!(!s3.get("/plain?versioning").await.contains("Status"));
    for method in ["GET", "DELETE"] {
        assert_eq!(s3.code(&format!("{method} /plain/k?versionId={old}"), &[], "").await, "NoSuchVersion");
    }
    // Versioning does not adopt the history from before it.
    s3.set_versioning("plain", "Enabled").await;
    s3.delete(&format!("/plain/k?versionId={old}")).await;
    assert_eq!(s3.delete("/plain/k?versionId=null").await, "null");
    assert_eq!(s3.versions("plain", "").await, NOTHING);
    assert_eq!(gateway.get(&format!("/v1/files/plain/k?version={old}")).await.body, b"old");
}

#[tokio::test]
async fn deleting_a_marker_or_the_current_version_brings_back_the_one_before() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let one = version_id(&s3.ok("PUT /b/k", &["x-amz-meta-n: 1"], "one").await);
    let written = values(&s3.ok("GET /b?versions", &[], "").await, "LastModified");
    let two = s3.put("/b/k", "two").await;
    let deleted = s3.ok("DELETE /b/k", &[], "").await;
    let marker = version_id(&deleted);
    assert_eq!(deleted.header("x-amz-delete-marker"), Some("true"));
    let again = s3.delete("/b/k").await;
    let all = [
        format!("k {again} marker latest"),
        format!("k {marker} marker"),
        format!("k {two}"),
        format!("k {one}"),
    ];
    assert_eq!(s3.versions("b", "").await, all);
    assert_eq!(gateway.node.names().await, ["b/"]);

    for (target, status, id) in [(String::new(), 404, &again), (format!("?versionId={marker}"), 405, &marker)]
    {
        let answer = s3.send(&format!("GET /b/k{target}"), &[], "").await;
        assert_eq!((answer.status, answer.header("x-amz-delete-marker")), (status, Some("true")));
        assert_eq!(version_id(&answer), *id);
    }
    assert_eq!(s3.get(&format!("/b/k?versionId={one}")).await, "one");
    assert_eq!(s3.code("GET /b/k?versionId=null", &[], "").await, "NoSuchVersion");
    assert_eq!(s3.code("GET /b/k?versionId=junk", &[], "").await, "InvalidArgument");

    s3.delete(&format!("/b/k?versionId={marker}")).await;
    assert_eq!(s3.code("GET /b/k", &[], "").await, "NoSuchKey");
    s3.delete(&format!("/b/k?versionId={again}")).await;
    assert_eq!(s3.get("/b/k").await, "two");
    let stale = s3.code(&format!("DELETE /b/k?versionId={two}"), &["if-match: \"other\""], "").await;
    assert_eq!(stale, "PreconditionFailed");
    for _ in 0..2 {
        assert_eq!(s3.delete(&format!("/b/k?versionId={two}")).await, two);
    }
    let read = s3.ok("GET /b/k", &[], "").await;
    assert_eq!(
        (text(&read), version_id(&read), read.header("x-amz-meta-n")),
        ("one", one.clone(), Some("1"))
    );
    assert_eq!(values(&s3.ok("GET /b?versions", &[], "").await, "LastModified"), written);
    assert_eq!(gateway.node.text("b/k").await, "one");
}

#[tokio::test]
async fn there_is_one_null_version_from_before_versioning_or_from_its_suspension() {
    let gateway = Gateway::start(Config::default()).await;
    let s3 = S3::root(&gateway);
    s3.put("/b", "").await;
    s3.put("/b/k", "before").await;
    s3.set_versioning("b", "Enabled").await;
    assert_eq!(version_id(&s3.ok("HEAD /b/k", &[], "").await), "null");
    let kept = s3.put("/b/k", "kept").await;
    assert_eq!(s3.get("/b/k?versionId=null").await, "before");

    s3.set_versioning("b", "Suspended").await;
    assert!(s3.get("/b?versioning").await.contains("<Status>Suspended</Status>"));
    assert_eq!(s3.put("/b/k", "first").await, "null");
    gateway.put("/v1/files/b/k", "second").await;
    assert_eq!(s3.get("/b/k?versionId=null").await, "second");
    assert_eq!(s3.versions("b", "").await, ["k null latest".to_owned(), format!("k {kept}")]);
    assert_eq!(s3.delete("/b/k").await, "null");
    assert_eq!(s3.versions("b", "").await, ["k null marker latest".to_owned(), format!("k {kept}")]);
    s3.delete("/b/k?versionId=null").await;
    assert_eq!(s3.versions("b", "").await, [format!("k {kept} latest")]);
    assert_eq!(s3.code("PUT /b?versioning", &[], &versioning("Off")).await, "MalformedXML");
}

#[tokio::test]
async fn copies_parts_tags_and_attributes_follow_the_version_id() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let (one, two) = (s3.put("/b/k", "one").await, s3.put("/b/k", "second").await);
    assert_eq!(
        version_id(&s3.ok(&format!("PUT /b/k?tagging&versionId={one}"), &[], &tags("red")).await),
        one
    );
    assert_eq!(version_id(&s3.ok("PUT /b/k?tagging", &[], &tags("blue")).await), two);
    assert_eq!(s3.versions("b", "").await.len(), 2, "tagging makes no version");
    assert!(s3.get(&format!("/b/k?tagging&versionId={one}")).await.contains("red"));
    let size = ["x-amz-object-attributes: ObjectSize"];
    let attributes = s3.ok(&format!("GET /b/k?attributes&versionId={one}"), &size, "").await;
    assert_eq!(
        (values(&attributes, "ObjectSize").concat(), version_id(&attributes)),
        ("3".to_owned(), one.clone())
    );

    let source = format!("x-amz-copy-source: b/k?versionId={one}");
    let copied = s3.ok("PUT /b/k", &[&source], "").await;
    assert_eq!(copied.header("x-amz-copy-source-version-id"), Some(&*one));
    assert!(![&one, &two, ""].contains(&&*version_id(&copied)));
    assert!(s3.get("/b/k?tagging").await.contains("red"));

    let upload = values(&s3.ok("POST /b/parts?uploads", &[], "").await, "UploadId").concat();
    let part = s3.ok(&format!("PUT /b/parts?partNumber=1&uploadId={upload}"), &[&source], "").await;
    assert_eq!(part.header("x-amz-copy-source-version-id"), Some(&*one));
    let etag = values(&part, "ETag").concat();
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    let id = version_id(&s3.ok(&format!("POST /b/parts?uploadId={upload}"), &[], &parts).await);
    assert_eq!(version_id(&s3.ok(&format!("POST /b/parts?uploadId={upload}"), &[], &parts).await), id);
    assert_eq!(s3.get(&format!("/b/parts?versionId={id}")).await, "one");

    let marker = format!("x-amz-copy-source: b/k?versionId={}", s3.delete("/b/k").await);
    assert_eq!(s3.code("PUT /b/other", &[&marker], "").await, "InvalidRequest");
}

#[tokio::test]
async fn a_listing_is_the_same_in_pages_of_any_size_and_skips_what_was_deleted() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let mut all = Vec::new();
    for key in ["a", "dir/x", "dir/y", "z"] {
        let (old, marker) = (s3.put(&format!("/b/{key}"), "").await, s3.delete(&format!("/b/{key}")).await);
        let new = s3.put(&format!("/b/{key}"), "").await;
        all.extend([format!("{key} {new} latest"), format!("{key} {marker} marker"), format!("{key} {old}")]);
    }
    // More names than one page examines, with nothing but ordinary history.
    for number in 0..25 {
        let path = format!("/b/gone{}{number}", if number < 3 { "/" } else { "" });
        let id = s3.put(&path, "").await;
        s3.delete(&format!("{path}?versionId={id}")).await;
    }
    for size in [1, 2, 5, 1000] {
        assert_eq!(s3.versions("b", &format!("&max-keys={size}")).await, all, "{size}");
        let mut folded = s3.versions("b", &format!("&delimiter=%2F&max-keys={size}")).await;
        assert_eq!(folded.extract_if(.., |row| row.ends_with('/')).collect::<Vec<_>>(), ["dir/"], "{size}");
        assert_eq!(folded, [&all[..3], &all[9..]].concat(), "{size}");
    }
    assert_eq!(s3.versions("b", "&prefix=dir%2F&delimiter=%2F").await, all[3..9]);
    let reader = S3::with_key(&gateway, &[Right::Read], "b/dir/").await;
    assert_eq!(reader.versions("b", "&max-keys=2").await, all[3..9]);
    let hidden = all[2].strip_prefix("a ").unwrap();
    assert_eq!(reader.code(&format!("GET /b/a?versionId={hidden}"), &[], "").await, "NoSuchVersion");
}

#[tokio::test]
async fn a_bucket_is_deleted_only_after_its_last_version_and_starts_anew() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let ids = [s3.put("/b/k", "1").await, s3.put("/b/k", "2").await];
    let marked = s3.ok("POST /b?delete", &[], "<Delete><Object><Key>k</Key></Object></Delete>").await;
    let marker = values(&marked, "DeleteMarkerVersionId").concat();
    assert_eq!(s3.code("DELETE /b", &[], "").await, "BucketNotEmpty");
    // The versions keep the bucket in existence when another interface deletes its folder.
    assert_eq!(gateway.send("DELETE /dav/b/ HTTP/1.1", "").await.status, 204);
    assert_eq!(values(&s3.ok("GET /", &[], "").await, "Name"), ["b"]);

    let all = [&marker, &ids[1], &ids[0]];
    let objects = all.map(|id| format!("<Object><Key>k</Key><VersionId>{id}</VersionId></Object>")).concat();
    let deleted = s3.ok("POST /b?delete", &[], &format!("<Delete>{objects}</Delete>")).await;
    assert!(values(&deleted, "VersionId").iter().eq(all), "{}", text(&deleted));
    assert_eq!(values(&deleted, "DeleteMarker"), ["true"]);
    s3.delete("/b").await;
    assert_eq!(s3.code("GET /b?versions", &[], "").await, "NoSuchBucket");
    s3.put("/b", "").await;
    assert_eq!(s3.put("/b/k", "3").await, "");
}

#[tokio::test]
async fn an_upload_that_outlasts_its_bucket_is_refused() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    s3.put("/plain", "").await;
    for (bucket, is_created_again) in [("plain", false), ("b", true)] {
        let head = s3.signed(&format!("PUT /{bucket}/k"), &[]);
        let mut client = gateway.connect().await;
        client.request(&format!("{head}\r\nExpect: 100-continue\r\nContent-Length: 4"), "").await;
        client.until("100 Continue\r\n\r\n").await;
        s3.delete(&format!("/{bucket}")).await;
        if is_created_again {
            s3.put(&format!("/{bucket}"), "").await;
        }
        client.raw("late").await;
        client.until("<Code>NoSuchBucket</Code>").await;
    }
    assert_eq!(gateway.node.names().await, ["b/"]);
}

#[tokio::test]
async fn a_write_that_brings_a_deleted_bucket_back_brings_its_versioning_too() {
    let gateway = versioned().await;
    let (s3, root, bucket) = (S3::root(&gateway), &gateway.node.root, "b/".parse().unwrap());
    let settings = root.bucket_settings(&bucket).await.unwrap();
    s3.delete("/b").await;
    root.revive_bucket(&bucket, settings).await.unwrap();
    assert_eq!(s3.code("GET /b?versioning", &[], "").await, "NoSuchBucket");
    gateway.put("/v1/files/b/late", "late").await;
    root.revive_bucket(&bucket, settings).await.unwrap();
    assert!(s3.get("/b?versioning").await.contains("Enabled"));
}

#[tokio::test]
async fn deleting_a_bucket_aborts_the_uploads_that_the_caller_cannot_list() {
    let gateway = Gateway::start(Config::default()).await;
    let s3 = S3::root(&gateway);
    s3.put("/b", "").await;
    s3.ok("POST /b/k?uploads", &[], "").await;
    S3::with_key(&gateway, &[Right::Write], "b/").await.delete("/b").await;
    assert!(gateway.node.root.uploads().await.unwrap().is_empty());
}

#[tokio::test]
async fn concurrent_deletions_of_versions_leave_the_one_that_none_named() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let first = s3.put("/b/k", "first").await;
    let mut paths = Vec::new();
    for _ in 0..6 {
        paths.push(format!("/b/k?versionId={}", s3.put("/b/k", "later").await));
    }
    futures::future::join_all(paths.iter().map(|path| s3.delete(path))).await;
    assert_eq!(s3.versions("b", "").await, [format!("k {first} latest")]);
    assert_eq!(s3.get("/b/k").await, "first");
}

#[tokio::test]
async fn the_sweep_finishes_a_deletion_whose_node_died_after_the_removal() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    for key in ["overwritten", "hidden"] {
        s3.put(&format!("/b/{key}"), "first").await;
    }
    for (key, id) in [
        ("overwritten", s3.put("/b/overwritten", "second").await),
        ("hidden", s3.delete("/b/hidden").await),
        ("only", s3.put("/b/only", "").await),
    ] {
        let key = VersionKey { name: format!("b/{key}").parse().unwrap(), identity: id.parse().unwrap() };
        let removed = VersionState { removed: Some(UnixMillis(1)), ..VersionState::default() };
        gateway.node.services.records.put(&key, &removed, kepler_api::Durability::Quorum).await.unwrap();
    }
    until("reads return the latest versions", async || {
        gateway.node.names().await == ["b/", "b/hidden", "b/overwritten"]
            && s3.get("/b/overwritten").await == "first"
    })
    .await;
    assert_eq!(s3.get("/b/hidden").await, "first");
}

#[tokio::test]
async fn the_native_api_shows_no_version_label() {
    let gateway = versioned().await;
    S3::root(&gateway).put("/b/k", "").await;
    for path in ["/v1/files/b/k", "/v1/files?prefix=b/", "/v1/stat/b/k", "/v1/versions/b/k"] {
        let answer = gateway.get(path).await;
        let shown = format!("{} {}", answer.header("kepler-attributes").unwrap_or_default(), text(&answer));
        assert!(answer.status == 200 && !shown.contains("kepler.version"), "{path}: {shown}");
    }
}

#[tokio::test]
async fn other_interfaces_make_versions_and_markers_but_inherit_no_id() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let one = s3.put("/b/k", "one").await;
    let marker = s3.delete("/b/k").await;
    s3.delete(&format!("/b/k?versionId={marker}")).await;
    // The head now carries the id of its first write, and a copy takes the head's attributes.
    let copy = "COPY /dav/b/k HTTP/1.1\r\nDestination: /dav/b/copy";
    assert_eq!(gateway.send(copy, "").await.status, 201);
    assert_ne!(version_id(&s3.ok("HEAD /b/copy", &[], "").await), one);

    let two = gateway.put("/v1/files/b/k", "two").await.json()["version"].as_str().unwrap().to_owned();
    assert_eq!(gateway.send("DELETE /v1/files/b/k HTTP/1.1", "").await.status, 204);
    let marker = version_id(&s3.send("GET /b/k", &[], "").await);
    s3.delete(&format!("/b/k?versionId={two}")).await;
    assert_eq!(
        s3.versions("b", "&prefix=k").await,
        [format!("k {marker} marker latest"), format!("k {one}")]
    );

    let old = s3.put("/b/again", "old").await;
    assert_eq!(gateway.send("DELETE /v1/files/b/again HTTP/1.1", "").await.status, 204);
    let marker = version_id(&s3.send("GET /b/again", &[], "").await);
    let new = s3.put("/b/again", "new").await;
    assert_eq!(
        s3.versions("b", "&prefix=again").await,
        [format!("again {new} latest"), format!("again {marker} marker"), format!("again {old}")]
    );
}

#[tokio::test]
async fn a_write_key_changes_no_setting_and_what_it_deletes_stays_in_history() {
    let gateway = versioned().await;
    let writer = S3::with_key(&gateway, &[Right::Read, Right::Write], "b/").await;
    assert_eq!(writer.code("PUT /b?versioning", &[], &versioning("Suspended")).await, "AccessDenied");
    assert_eq!(writer.code("PUT /b?lifecycle", &[], &lifecycle(EXPIRE)).await, "AccessDenied");
    let id = writer.put("/b/k", "precious").await;
    let reader = S3::with_key(&gateway, &[Right::Read], "b/").await;
    assert_eq!(reader.code(&format!("DELETE /b/k?versionId={id}"), &[], "").await, "AccessDenied");
    writer.delete(&format!("/b/k?versionId={id}")).await;
    assert_eq!(writer.versions("b", "").await, NOTHING);
    assert_eq!(gateway.get(&format!("/v1/files/b/k?version={id}")).await.body, b"precious");
    assert_eq!(
        writer.code("DELETE /b", &[], "").await,
        "AccessDenied",
        "it would come back without versioning"
    );
}

#[tokio::test]
async fn a_bucket_over_its_quota_can_delete_its_current_version() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    s3.put("/b/k", "the larger one").await;
    let id = s3.put("/b/k", "small").await;
    gateway.node.root.set_quota("b/".parse().unwrap(), Some(kepler_api::NewQuota::new(1))).await.unwrap();
    until("the quota applies", async || {
        gateway.node.root.quotas().await.unwrap().iter().any(|quota| quota.used > quota.bytes)
    })
    .await;
    assert_eq!(s3.code("PUT /b/other", &[], "more").await, "InsufficientStorage");
    s3.delete(&format!("/b/k?versionId={id}")).await;
    assert_eq!(s3.get("/b/k").await, "the larger one");
}

const EXPIRE: &str = "<Expiration><Days>30</Days></Expiration>";

fn lifecycle(rule: &str) -> String {
    format!("<LifecycleConfiguration><Rule>{rule}<Status>Enabled</Status></Rule></LifecycleConfiguration>")
}

#[tokio::test]
async fn lifecycle_rules_come_back_as_they_were_set_or_are_refused() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let tag = "<Tag><Key>a</Key><Value>&lt;b</Value></Tag>";
    let abort = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
    let markers = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
    let noncurrent = "<NoncurrentVersionExpiration><NewerNoncurrentVersions>3</NewerNoncurrentVersions>\
                      <NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>";
    for rule in [
        format!("{EXPIRE}<Filter>{tag}</Filter><ID>a</ID>"),
        format!("{abort}{markers}<Filter><Prefix></Prefix></Filter><ID>b</ID>{noncurrent}"),
        format!(
            "<Expiration><Date>2031-01-01T00:00:00.000Z</Date></Expiration><Filter><And>\
             <ObjectSizeGreaterThan>5</ObjectSizeGreaterThan><Prefix>logs/</Prefix>{tag}</And></Filter><ID>c</ID>"
        ),
    ] {
        s3.ok("PUT /b?lifecycle", &[], &lifecycle(&rule)).await;
        // The MinIO client adds this parameter.
        let stored = values(&s3.ok("GET /b?lifecycle&withUpdatedAt=true", &[], "").await, "Rule");
        assert_eq!(stored, [format!("{rule}<Status>Enabled</Status>")]);
    }
    const SIZE: &str = "x-amz-transition-default-minimum-object-size";
    let sent = format!("{SIZE}: varies_by_storage_class");
    for (headers, size) in [(&[&*sent][..], "varies_by_storage_class"), (&[], "all_storage_classes_128K")] {
        assert_eq!(s3.ok("PUT /b?lifecycle", headers, &lifecycle(EXPIRE)).await.header(SIZE), Some(size));
        assert_eq!(s3.ok("GET /b?lifecycle", &[], "").await.header(SIZE), Some(size));
    }
    assert_eq!(
        s3.code("PUT /b?lifecycle", &[&format!("{SIZE}: 1")], &lifecycle(EXPIRE)).await,
        "InvalidArgument"
    );
    let many = |count: usize| {
        let rule = format!("<Rule>{EXPIRE}<Status>Disabled</Status></Rule>");
        format!("<LifecycleConfiguration>{}</LifecycleConfiguration>", rule.repeat(count))
    };
    s3.ok("PUT /b?lifecycle", &[], &many(1000)).await;
    for (xml, code) in [
        (many(1001), "MalformedXML"),
        (many(2).replace("<Rule>", "<Rule><ID>same</ID>"), "InvalidArgument"),
        (
            lifecycle("<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>"),
            "NotImplemented",
        ),
        (lifecycle("<ID>idle</ID>"), "InvalidRequest"),
        (lifecycle("<Expiration><Days>0</Days></Expiration>"), "InvalidArgument"),
        (lifecycle("<Expiration><Date>2031-01-01T12:00:00Z</Date></Expiration>"), "InvalidArgument"),
        (lifecycle(&format!("{abort}<Filter>{tag}</Filter>")), "InvalidRequest"),
    ] {
        assert_eq!(s3.code("PUT /b?lifecycle", &[], &xml).await, code, "{xml:.200}");
    }
    assert_eq!(values(&s3.ok("GET /b?lifecycle", &[], "").await, "ID").last().unwrap(), "rule-1000");
    s3.delete("/b?lifecycle").await;
    assert_eq!(s3.code("GET /b?lifecycle", &[], "").await, "NoSuchLifecycleConfiguration");
}

#[tokio::test]
async fn answers_about_a_current_object_name_the_rule_that_expires_it_first() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    let rule = |id: &str, year: u32, filter: &str| {
        format!(
            "<Rule><ID>{id}</ID><Status>Enabled</Status><Filter>{filter}</Filter>\
             <Expiration><Date>{year}-01-01T00:00:00Z</Date></Expiration></Rule>"
        )
    };
    let rules = rule("late", 2101, "<Prefix>k</Prefix>")
        + &rule("\"red\" ones", 2100, "<Tag><Key>colour</Key><Value>red</Value></Tag>");
    s3.ok("PUT /b?lifecycle", &[], &format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>"))
        .await;
    let late = Some(r#"expiry-date="Sat, 01 Jan 2101 00:00:00 GMT", rule-id="late""#);
    let red = Some(r#"expiry-date="Fri, 01 Jan 2100 00:00:00 GMT", rule-id="%22red%22%20ones""#);
    let noncurrent = format!("GET /b/k?versionId={}", s3.put("/b/k", "").await);
    for (request, headers, expected) in [
        ("HEAD /b/k", &[][..], late),
        ("PUT /b/other", &[], None),
        ("PUT /b/k", &["x-amz-tagging: colour=red"], red),
        ("GET /b/k", &[], red),
        ("PUT /b/copy", &["x-amz-copy-source: b/k"], red),
        (&noncurrent, &[], None),
    ] {
        assert_eq!(s3.ok(request, headers, "").await.header("x-amz-expiration"), expected, "{request}");
    }
}

#[tokio::test]
async fn an_expired_object_gets_a_delete_marker_if_its_current_tags_match() {
    let gateway = versioned().await;
    let s3 = S3::root(&gateway);
    s3.put("/b/a", "").await;
    let id = s3.put("/b/b", "expired").await;
    s3.ok("PUT /b/b?tagging", &[], &tags("red")).await;
    let rule = "<Expiration><Date>2001-01-01T00:00:00Z</Date></Expiration>\
                <Filter><Tag><Key>colour</Key><Value>red</Value></Tag></Filter>";
    s3.ok("PUT /b?lifecycle", &[], &lifecycle(rule)).await;
    until("it has expired", async || {
        s3.send("HEAD /b/b", &[], "").await.header("x-amz-delete-marker").is_some()
    })
    .await;
    assert_eq!(gateway.node.names().await, ["b/", "b/a"]);
    assert_eq!(s3.get(&format!("/b/b?versionId={id}")).await, "expired");
}
