//! What each call does when all is well.

use std::time::Duration;

use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_http::{Config, Limits};
use kepler_types::time::UnixMillis;

use super::client::{Answer, Gateway, p};
use super::node::{TestNode, eventually};

async fn gateway() -> Gateway {
    Gateway::start(Config::default()).await
}

/// The time of a write as an HTTP date, moved by `secs`.
fn date_of(written: &Answer, secs: i64) -> String {
    let receipt: api::Receipt = serde_json::from_value(written.json()).unwrap();
    httpdate::fmt_http_date(UnixMillis(receipt.created_at.0.saturating_add_signed(secs * 1000)).into())
}

#[tokio::test]
async fn a_file_goes_in_and_comes_out_with_everything_known_of_it() {
    let gateway = gateway().await;
    let put = gateway
        .send("PUT /v1/files/a%20b/%C3%A9+.txt?durability=all HTTP/1.1\r\nContent-Type: text/plain", "hello")
        .await;
    assert_eq!(put.status, 200, "{put:?}");
    let receipt: api::Receipt = serde_json::from_value(put.json()).unwrap();
    assert_eq!((receipt.name.as_str(), receipt.size), ("a b/é+.txt", 5));
    assert_eq!(receipt.durability, api::Durability::All);
    assert_eq!(put.header("location"), Some("/v1/files/a%20b/%C3%A9+.txt"));
    assert_eq!(put.header("kepler-cid"), Some(receipt.cid.to_string().as_str()));
    let etag = format!("\"{}\"", receipt.version);
    assert_eq!(put.header("etag"), Some(etag.as_str()));
    let written = date_of(&put, 0);
    // A second is named in `Last-Modified` only once it is over.
    eventually("the second is over", || wall_clock().0 / 1000 > receipt.created_at.0 / 1000).await;

    for method in ["GET", "HEAD"] {
        let got = gateway.send(&format!("{method} /v1/files/a%20b/%C3%A9%2B.txt HTTP/1.1"), "").await;
        assert_eq!(got.status, 200);
        assert_eq!(got.body, if method == "GET" { b"hello".to_vec() } else { vec![] });
        for (name, value) in [
            ("content-length", "5"),
            ("content-type", "text/plain"),
            ("etag", &etag),
            ("last-modified", &written),
            ("accept-ranges", "bytes"),
            ("kepler-cid", &receipt.cid.to_string()),
            ("kepler-consistency", "majority"),
            ("content-security-policy", "sandbox; default-src 'none'"),
            ("x-content-type-options", "nosniff"),
            ("referrer-policy", "no-referrer"),
            ("cache-control", "no-cache, no-transform"),
            ("content-disposition", "inline; filename=\"_+.txt\"; filename*=UTF-8''%C3%A9+.txt"),
        ] {
            assert_eq!(got.header(name), Some(value), "{method} {name}");
        }
        assert_eq!(got.header("kepler-conflicts"), None);
        assert_eq!(got.header("access-control-allow-origin"), None);
    }
    let saved = gateway.get("/v1/files/a%20b/%C3%A9+.txt?download=1").await;
    assert!(saved.header("content-disposition").unwrap().starts_with("attachment;"));

    let got = gateway.get(&format!("/v1/files/a%20b/%C3%A9+.txt?version={}", receipt.version)).await;
    assert_eq!(got.body, b"hello");

    let delete = "DELETE /v1/files/a%20b/%C3%A9+.txt HTTP/1.1";
    assert_eq!(gateway.send(delete, "").await.status, 204);
    assert_eq!(gateway.send(delete, "").await.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn empty_and_large_files_survive_both_framings() {
    let gateway = gateway().await;
    let large: Vec<u8> = (0..3_000_001_u32).map(|i| (i % 251) as u8).collect();
    for (name, bytes) in [("empty", &b""[..]), ("large", &large)] {
        assert_eq!(gateway.put(&format!("/v1/files/{name}"), bytes).await.status, 200);
        let got = gateway.get(&format!("/v1/files/{name}")).await;
        assert_eq!(got.header("content-length"), Some(bytes.len().to_string().as_str()));
        assert!(got.body == bytes, "{name}");

        let mut chunked = Vec::new();
        for piece in bytes.chunks(100_000) {
            chunked.extend_from_slice(format!("{:x}\r\n", piece.len()).as_bytes());
            chunked.extend_from_slice(piece);
            chunked.extend_from_slice(b"\r\n");
        }
        chunked.extend_from_slice(b"0\r\n\r\n");
        let head = format!("PUT /v1/files/{name}-chunked HTTP/1.1\r\nTransfer-Encoding: chunked");
        assert_eq!(gateway.send(&head, &chunked).await.status, 200);
        assert!(gateway.node.bytes(&format!("{name}-chunked")).await == bytes);
    }
}

#[tokio::test]
async fn ranges_are_single_or_whole() {
    let gateway = gateway().await;
    let put = gateway.put("/v1/files/f", "0123456789").await;
    let etag = put.header("etag").unwrap().to_owned();
    let cases = [
        ("bytes=0-3", 206, "0123", Some("bytes 0-3/10")),
        ("bytes=4-", 206, "456789", Some("bytes 4-9/10")),
        ("bytes=-3", 206, "789", Some("bytes 7-9/10")),
        ("bytes=8-99", 206, "89", Some("bytes 8-9/10")),
        ("bytes=-99", 206, "0123456789", Some("bytes 0-9/10")),
        ("bytes=0-1,3-4", 200, "0123456789", None),
        ("lines=1-2", 200, "0123456789", None),
    ];
    for (range, status, body, content_range) in cases {
        let got = gateway.send(&format!("GET /v1/files/f HTTP/1.1\r\nRange: {range}"), "").await;
        assert_eq!((got.status, got.body.as_slice()), (status, body.as_bytes()), "{range}");
        assert_eq!(got.header("content-range"), content_range, "{range}");
    }
    for range in ["bytes=10-", "bytes=-0", "bytes=5-4", "bytes=x", "bytes=", "bytes=99999999999999999999-"] {
        let got = gateway.send(&format!("GET /v1/files/f HTTP/1.1\r\nRange: {range}"), "").await;
        assert_eq!(got.problem(), p(416, "range-not-satisfiable"), "{range}");
        assert_eq!(got.header("content-range"), Some("bytes */10"));
    }
    let head = gateway.send("HEAD /v1/files/f HTTP/1.1\r\nRange: bytes=0-1", "").await;
    assert_eq!((head.status, head.header("content-length")), (200, Some("10")));
    for (if_range, status) in [(etag.as_str(), 206), ("\"other\"", 200), (&date_of(&put, 0), 200)] {
        let head = format!("GET /v1/files/f HTTP/1.1\r\nRange: bytes=0-1\r\nIf-Range: {if_range}");
        assert_eq!(gateway.send(&head, "").await.status, status, "{if_range}");
    }
}

#[tokio::test]
async fn conditional_requests_are_answered_by_version() {
    let gateway = gateway().await;
    let put = |headers: &str| {
        let head = format!("PUT /v1/files/f HTTP/1.1{headers}");
        let gateway = &gateway;
        async move { gateway.send(&head, "x").await }
    };
    assert_eq!(put("\r\nIf-Match: *").await.problem(), p(412, "precondition-failed"));
    let created = put("\r\nIf-None-Match: *").await;
    let first = created.header("etag").unwrap();
    let refused = put("\r\nIf-None-Match: *").await;
    assert_eq!(refused.problem(), p(412, "precondition-failed"));
    assert_eq!(refused.header("etag"), Some(first));
    let replaced = put(&format!("\r\nIf-Match: {first}")).await;
    assert_eq!((created.status, replaced.status), (200, 200));
    let second = replaced.header("etag").unwrap();
    assert_eq!(put(&format!("\r\nIf-Match: {first}")).await.status, 412);
    assert_eq!(put("\r\nIf-Match: \"x\"").await.status, 412);
    assert_eq!(put(&format!("\r\nIf-Match: W/{second}")).await.status, 412);
    assert_eq!(put(&format!("\r\nIf-Match: \"x\", {second}")).await.status, 200);
    assert_eq!(put("\r\nIf-Match: *").await.status, 200);
    for (secs, more, status) in
        [(-1, "", 412), (0, "", 200), (-1, " no date", 200), (-1, "\r\nIf-Match: *", 200)]
    {
        let since = date_of(&put("").await, secs);
        assert_eq!(
            put(&format!("\r\nIf-Unmodified-Since: {since}{more}")).await.status,
            status,
            "{secs} {more}"
        );
    }
    for bad in [
        "\r\nIf-Match: x",
        "\r\nIf-None-Match: \"x\"",
        "\r\nIf-Match: *\r\nIf-None-Match: *",
        "\r\nIf-Unmodified-Since: Tue, 29 Feb 2000 12:34:56 GMT\r\nIf-None-Match: *",
    ] {
        assert_eq!(put(bad).await.problem(), p(400, "bad-parameter"), "{bad}");
    }

    let now = put("").await;
    let etag = now.header("etag").unwrap().to_owned();
    let get = |headers: String| {
        let head = format!("GET /v1/files/f HTTP/1.1\r\n{headers}");
        let gateway = &gateway;
        async move { gateway.send(&head, "").await }
    };
    let same = get(format!("If-None-Match: \"x\", W/{etag}")).await;
    assert_eq!((same.status, same.header("etag")), (304, Some(etag.as_str())));
    for (headers, status) in [
        (format!("If-None-Match: {first}"), 200),
        ("If-None-Match: *".to_owned(), 304),
        (format!("If-Match: {etag}"), 200),
        (format!("If-Match: {first}"), 412),
        (format!("If-Modified-Since: {}", date_of(&now, 0)), 304),
        (format!("If-Modified-Since: {}", date_of(&now, -1)), 200),
        (format!("If-Modified-Since: {}", date_of(&now, 1)), 200),
        ("If-Modified-Since: yesterday".to_owned(), 200),
        (format!("If-Unmodified-Since: {}", date_of(&now, -1)), 412),
        (format!("If-None-Match: {first}\r\nIf-Modified-Since: {}", date_of(&now, 0)), 200),
    ] {
        assert_eq!(get(headers.clone()).await.status, status, "{headers}");
    }

    let delete = format!("DELETE /v1/files/f HTTP/1.1\r\nIf-Match: {first}");
    assert_eq!(gateway.send(&delete, "").await.status, 412);
    let delete = format!("DELETE /v1/files/f HTTP/1.1\r\nIf-Match: {etag}");
    assert_eq!(gateway.send(&delete, "").await.status, 204);
}

#[tokio::test]
async fn listing_copying_moving_and_stat_speak_json() {
    let gateway = gateway().await;
    for name in ["a/1", "a/2", "a/3", "b"] {
        gateway.put(&format!("/v1/files/{name}"), "x").await;
    }
    let page: api::Listing =
        serde_json::from_value(gateway.get("/v1/files?prefix=a%2F&limit=2&delimiter=/").await.json())
            .unwrap();
    assert_eq!(page.files.len(), 2);
    assert_eq!(page.next.as_deref(), Some("a/2"));
    let page = gateway.get("/v1/files?prefix=a/&limit=2&after=a/2").await.json();
    assert_eq!((page["files"][0]["name"].as_str(), page.get("next")), (Some("a/3"), None));
    for bad in ["limit=0", "limit=1001", "limit=x", "limits=1", "limit=1&limit=2"] {
        assert_eq!(
            gateway.get(&format!("/v1/files?{bad}")).await.problem(),
            p(400, "bad-parameter"),
            "{bad}"
        );
    }

    let copied = gateway.post("/v1/copy", r#"{"from":"b","to":"c d","durability":"fast"}"#).await;
    assert_eq!((copied.status, copied.header("location")), (200, Some("/v1/files/c%20d")), "{copied:?}");
    assert_eq!(copied.json()["durability"], "fast");
    assert_eq!(gateway.post("/v1/move?durability=all", r#"{"from":"b","to":"e"}"#).await.status, 200);
    assert_eq!(gateway.node.names().await, ["a/1", "a/2", "a/3", "c d", "e"]);
    for (body, problem) in [
        (r#"{"from":"b","to":"f"}"#, p(404, "not-found")),
        (r#"{"from":"/","to":"f"}"#, p(400, "bad-name")),
        (r#"{"from":"e","to":"e"}"#, p(400, "bad-parameter")),
        (r#"{"from":"e"}"#, p(400, "bad-parameter")),
        (r#"{"from":"e","to":"f","durable":"all"}"#, p(400, "bad-parameter")),
        (r#"{"from":"e","to":"f","durability":"most"}"#, p(400, "bad-parameter")),
        ("", p(400, "bad-parameter")),
    ] {
        assert_eq!(gateway.post("/v1/copy", body).await.problem(), problem, "{body}");
    }
    let refused = gateway
        .post("/v1/move", r#"{"to":"f","cid":"bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku"}"#)
        .await;
    assert_eq!(refused.problem(), p(400, "bad-parameter"));
    let long = format!("{{\"from\":\"{}\"}}", "x".repeat(70_000));
    assert_eq!(gateway.post("/v1/copy", &long).await.problem(), p(413, "too-large"));

    assert_eq!(gateway.get("/v1/stat/e").await.json()["consistency"], "majority");
    assert_eq!(gateway.get("/v1/stat/none").await.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn a_copy_reads_a_version_or_a_cid_and_is_conditional() {
    let gateway = gateway().await;
    gateway.send("PUT /v1/files/a HTTP/1.1\r\nContent-Type: text/plain", "old").await;
    let head = gateway.get("/v1/files/a").await;
    let (cid, etag) =
        (head.header("kepler-cid").unwrap().to_owned(), head.header("etag").unwrap().to_owned());
    let version = etag.trim_matches('"');
    let copy = async |headers: &str, body: String| {
        gateway.send(&format!("POST /v1/copy HTTP/1.1\r\nKepler-Client: x{headers}"), body).await
    };

    let same = copy("", format!(r#"{{"from":"a","version":"{version}","to":"a"}}"#)).await;
    assert_eq!(same.status, 200, "a version may become the head of its own name: {same:?}");
    let stale = copy("", format!(r#"{{"from":"a","version":"{version}","to":"b"}}"#)).await;
    assert_eq!(stale.status, 200, "history has the replaced version: {stale:?}");
    assert_eq!(gateway.send("DELETE /v1/files/b HTTP/1.1", "").await.status, 204);
    let unknown = copy("", r#"{"from":"a","version":"x.0000000000000001.1","to":"b"}"#.to_owned()).await;
    assert_eq!(unknown.problem(), p(404, "not-found"));

    let by_cid =
        format!(r#"{{"cid":"{cid}","content_type":"image/png","attributes":{{"mode":"644"}},"to":"b"}}"#);
    assert_eq!(copy("\r\nIf-None-Match: *", by_cid.clone()).await.status, 200);
    let copied = gateway.get("/v1/files/b").await;
    assert_eq!((copied.body.as_slice(), copied.header("content-type")), (&b"old"[..], Some("image/png")));
    assert_eq!(copied.header("kepler-attributes"), Some("mode=644"));
    let refused = copy("\r\nIf-None-Match: *", by_cid.clone()).await;
    assert_eq!(refused.problem(), p(412, "precondition-failed"));
    assert_eq!(copy(&format!("\r\nIf-Match: {etag}"), by_cid.clone()).await.status, 412);
    let now = copied.header("etag").unwrap().to_owned();
    assert_eq!(copy(&format!("\r\nIf-Match: {now}"), by_cid).await.status, 200);

    let gone = "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku";
    let collected = copy("", format!(r#"{{"cid":"{gone}","to":"c"}}"#)).await;
    assert_eq!(collected.problem(), p(404, "not-found"));
    assert!(collected.json()["detail"].as_str().unwrap().contains("collected"), "{collected:?}");
    for body in [
        format!(r#"{{"from":"a","cid":"{cid}","to":"c"}}"#),
        format!(r#"{{"cid":"{cid}","version":"{version}","to":"c"}}"#),
        r#"{"from":"a","content_type":"text/plain","to":"c"}"#.to_owned(),
        r#"{"from":"a","attributes":{"mode":"644"},"to":"c"}"#.to_owned(),
        r#"{"from":"a","version":"1","to":"c"}"#.to_owned(),
        r#"{"cid":"Qm","to":"c"}"#.to_owned(),
        format!(r#"{{"cid":"{cid}","content_type":"no type","to":"c"}}"#),
        r#"{"to":"c"}"#.to_owned(),
    ] {
        assert_eq!(copy("", body.clone()).await.problem(), p(400, "bad-parameter"), "{body}");
    }
    assert_eq!(gateway.node.names().await, ["a", "b"]);
}

#[tokio::test]
async fn attributes_come_back_as_they_were_given() {
    let gateway = gateway().await;
    let put = "PUT /v1/files/a HTTP/1.1\r\nKepler-Attributes: mode=644&x%20y=%FF%26&link=..%2Fb/c";
    assert_eq!(gateway.send(put, "x").await.status, 200);
    let got = gateway.get("/v1/files/a").await;
    assert_eq!(got.header("kepler-attributes"), Some("link=../b/c&mode=644&x%20y=%FF%26"));
    let listed = gateway.get("/v1/files").await.json();
    assert_eq!(
        listed["files"][0]["attributes"],
        serde_json::json!({"link": "../b/c", "mode": "644", "x y": "%FF&"})
    );
    // A copy has them too, a new file has none.
    assert_eq!(gateway.post("/v1/copy", r#"{"from":"a","to":"b"}"#).await.status, 200);
    assert!(gateway.get("/v1/files/b").await.header("kepler-attributes").is_some());
    gateway.put("/v1/files/a", "y").await;
    assert_eq!(gateway.get("/v1/files/a").await.header("kepler-attributes"), None);
    for bad in ["=1", "a=1&a=2", "%0A=1", &format!("a={}", "x".repeat(8_200))] {
        let put = format!("PUT /v1/files/a HTTP/1.1\r\nKepler-Attributes: {bad}");
        assert_eq!(gateway.send(&put, "x").await.problem(), p(400, "bad-parameter"), "{bad:.9}");
    }
}

#[tokio::test]
async fn part_of_a_file_is_written_and_more_is_appended() {
    let gateway = gateway().await;
    gateway.send("PUT /v1/files/a HTTP/1.1\r\nContent-Type: text/plain", "0123456789").await;
    let patch = async |query: &str, headers: &str, body: &str| {
        gateway.send(&format!("PATCH /v1/files/a{query} HTTP/1.1{headers}"), body).await
    };
    assert_eq!(patch("", "", "ab").await.status, 200);
    assert_eq!(gateway.node.text("a").await, "0123456789ab");
    assert_eq!(patch("?at=3", "", "XYZ").await.status, 200);
    assert_eq!(gateway.node.text("a").await, "012XYZ6789ab");
    assert_eq!(gateway.get("/v1/files/a").await.header("content-type"), Some("text/plain"));
    assert_eq!(patch("?at=11", "", "more").await.status, 200);
    assert_eq!(gateway.node.text("a").await, "012XYZ6789amore");
    assert_eq!(patch("?at=16", "", "X").await.problem(), p(400, "bad-parameter"));
    assert_eq!(patch("", "\r\nIf-Match: \"node-a.00000000000000ab.1\"", "X").await.status, 412);
    assert_eq!(gateway.send("PATCH /v1/files/none HTTP/1.1", "x").await.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn several_places_of_a_file_are_written_at_once_and_it_gets_its_end() {
    let gateway = gateway().await;
    gateway
        .send("PUT /v1/files/a HTTP/1.1\r\nContent-Type: text/plain\r\nKepler-Attributes: k=1", "0123456789")
        .await;
    let patch = async |query: &str, headers: &str, body: &str| {
        gateway.send(&format!("PATCH /v1/files/a{query} HTTP/1.1{headers}"), body).await
    };
    for (query, body, whole) in [
        ("?at=0:1,4:2,9:3", "abcdef", "a123bc678def"),
        ("?at=2:2&size=5", "XY", "a1XYb"),
        ("?at=5:1,6:1&size=7", "gh", "a1XYbgh"),
        ("?size=3", "", "a1X"),
        ("?size=0", "", ""),
    ] {
        assert_eq!(patch(query, "", body).await.status, 200, "{query}");
        assert_eq!(gateway.node.text("a").await, whole, "{query}");
    }
    assert_eq!(gateway.get("/v1/files/a").await.header("kepler-attributes"), Some("k=1"));
    assert_eq!(patch("", "\r\nKepler-Attributes: k=2", "").await.status, 200);
    let read = gateway.get("/v1/files/a").await;
    assert_eq!(
        (read.header("kepler-attributes"), read.header("content-type")),
        (Some("k=2"), Some("text/plain"))
    );
    let many = format!("?at={}", vec!["0:0"; 1_001].join(","));
    for bad in [
        "?at=1:2",
        "?at=2:1,1:0",
        "?at=0:1,x",
        "?at=0:1&size=0",
        "?size=1",
        "?size=9",
        "?at=18446744073709551615:1",
        &many,
    ] {
        let refused = patch(bad, "", "1").await.problem();
        assert_eq!(refused, p(400, "bad-parameter"), "{bad:.30}");
    }
}

#[tokio::test]
async fn a_recipe_takes_from_others_and_adds() {
    let gateway = gateway().await;
    gateway.put("/v1/files/a", "0123456789").await;
    let recipe = r#"{"to":"b","pieces":[{"from":"a","offset":7},{"text":"é"},{"from":"a","length":2}],"attributes":{"k":"v"}}"#;
    assert_eq!(gateway.post("/v1/compose", recipe).await.status, 200);
    assert_eq!(gateway.node.text("b").await, "789é01");
    assert_eq!(gateway.get("/v1/files/b").await.header("kepler-attributes"), Some("k=v"));
    for bad in [
        r#"{"to":"b","pieces":[{"from":"a","text":"x"}]}"#,
        r#"{"to":"b","pieces":[{"from":"a","offset":4,"length":7}]}"#,
        r#"{"to":"b","pieces":[],"content_type":"x"}"#,
        r#"{"to":"b"}"#,
    ] {
        assert_eq!(gateway.post("/v1/compose", bad).await.problem(), p(400, "bad-parameter"), "{bad}");
    }
}

#[tokio::test]
async fn folders_are_made_moved_copied_and_deleted() {
    let gateway = gateway().await;
    assert_eq!(gateway.post("/v1/folders", r#"{"name":"a/b/"}"#).await.status, 200);
    assert_eq!(gateway.node.names().await, ["a/b/"]);
    assert_eq!(gateway.post("/v1/folders", r#"{"name":"a"}"#).await.problem(), p(400, "bad-name"));
    gateway.put("/v1/files/a/f", "x").await;
    for (verb, request, names) in [
        ("move", r#"{"from":"a/","to":"c d/"}"#, &["c d/b/", "c d/f"][..]),
        ("copy", r#"{"from":"c d/","to":"e/"}"#, &["c d/b/", "c d/f", "e/b/", "e/f"]),
    ] {
        let done = gateway.post(&format!("/v1/folders/{verb}"), request).await;
        assert_eq!(done.header("content-type"), Some("application/jsonl"));
        let lines = String::from_utf8(done.body).unwrap();
        assert_eq!(lines.lines().last(), Some(r#"{"type":"total","done":2,"failed":0}"#));
        assert_eq!(gateway.node.names().await, names);
    }
    let into_itself = gateway.post("/v1/folders/move", r#"{"from":"e/","to":"e/b/"}"#).await;
    assert_eq!(into_itself.problem(), p(400, "bad-parameter"));
    assert_eq!(gateway.send("DELETE /v1/folders/c%20d/ HTTP/1.1", "").await.status, 200);
    assert_eq!(gateway.node.names().await, ["e/b/", "e/f"]);
    assert_eq!(gateway.send("DELETE /v1/folders/a HTTP/1.1", "").await.problem(), p(400, "bad-name"));
}

#[tokio::test]
async fn an_upload_comes_in_parts() {
    let gateway = gateway().await;
    let begun = gateway.post("/v1/uploads", r#"{"name":"a","attributes":{"mode":"644"}}"#).await.json();
    let path = format!("/v1/uploads/{}", begun["id"].as_str().unwrap());
    let part = gateway.put(&format!("{path}/10000"), "1234").await.json();
    assert_eq!((&part["number"], &part["size"]), (&10_000.into(), &4.into()));
    assert_eq!(gateway.get(&path).await.json()["part_bytes"], 4 << 20);
    assert_eq!(gateway.get("/v1/uploads").await.json()["uploads"][0]["name"], "a");
    for bad in ["0", "10001", "x", "1/2"] {
        assert_eq!(
            gateway.put(&format!("{path}/{bad}"), "1").await.problem(),
            p(400, "bad-parameter"),
            "{bad}"
        );
    }
    assert_eq!(gateway.post(&format!("{path}/complete"), r#"{"parts":0}"#).await.status, 400);
    let complete = format!("{path}/complete?durability=all");
    gateway.put(&format!("{path}/1"), "one").await;
    let early = gateway.post(&complete, r#"{"parts":2}"#).await;
    assert_eq!((early.status, early.json()["detail"].as_str()), (400, Some("part 2 was not uploaded")));
    gateway.put(&format!("{path}/2"), "two").await;
    let done = gateway.post(&complete, r#"{"parts":2}"#).await;
    assert_eq!(gateway.node.text("a").await, "onetwo");
    assert_eq!(gateway.post(&complete, r#"{"parts":2}"#).await.json(), done.json(), "the same receipt again");
    let other = gateway.post("/v1/uploads", r#"{"name":"b"}"#).await.json();
    let other = format!("/v1/uploads/{}", other["id"].as_str().unwrap());
    assert_eq!(gateway.send(&format!("DELETE {other} HTTP/1.1"), "").await.status, 204);
    assert_eq!(gateway.get(&other).await.problem(), p(404, "not-found"));
    assert_eq!(gateway.get("/v1/uploads/1234").await.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn a_move_replaces_only_what_it_was_told_to() {
    let gateway = gateway().await;
    for name in ["a", "b"] {
        gateway.put(&format!("/v1/files/{name}"), name).await;
    }
    let head = "POST /v1/move HTTP/1.1\r\nKepler-Client: x\r\nIf-None-Match: *";
    let refused = gateway.send(head, r#"{"from":"a","to":"b"}"#).await;
    assert_eq!(refused.problem(), p(412, "precondition-failed"));
    assert_eq!(gateway.node.names().await, ["a", "b"]);
    assert_eq!(gateway.send(head, r#"{"from":"a","to":"c"}"#).await.status, 200);
    assert_eq!(gateway.node.names().await, ["b", "c"]);
}

#[tokio::test]
async fn the_node_tells_of_itself() {
    let gateway = gateway().await;
    assert!(gateway.get("/v1/cluster").await.json()["members"].is_array());
    assert_eq!(gateway.get("/v1/ring").await.json()["tokens"][0]["node"], "node-a");
    assert_eq!(gateway.get("/v1/status").await.json()["id"], "node-a");
    assert_eq!(gateway.get("/healthz").await.status, 200);
    assert_eq!(gateway.get("/readyz").await.status, 200);

    let page = gateway.get("/").await;
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    assert!(page.header("content-security-policy").unwrap().starts_with("default-src 'none'"));
    assert!(String::from_utf8(page.body).unwrap().contains("KeplerFS"));
    for screen in ["/files/a%20b/c", "/file/a.js", "/cluster", "/nodes/node-a"] {
        assert_eq!(
            gateway.get(screen).await.header("content-type"),
            Some("text/html; charset=utf-8"),
            "{screen}"
        );
    }
    assert_eq!(gateway.get("/_app/none.js").await.problem(), p(404, "not-found"));

    let metrics = String::from_utf8(gateway.get("/metrics").await.body).unwrap();
    for line in [
        "kepler_http_requests_total{method=\"GET\",route=\"/v1/ring\",status=\"2xx\"} 1",
        "kepler_http_requests_total{method=\"GET\",route=\"/_app/{path}\",status=\"4xx\"} 1",
        "kepler_http_requests_in_flight 1",
    ] {
        assert!(metrics.lines().any(|l| l == line), "{line} is missing in:\n{metrics}");
    }
}

#[tokio::test]
async fn a_node_without_a_cluster_is_alive_and_not_ready() {
    let gateway = Gateway::on(TestNode::not_ready().await, Config::default()).await;
    let waiting = gateway.get("/readyz").await;
    assert_eq!(waiting.problem(), p(503, "not-ready"));
    let why = gateway.node.root.readiness().unwrap_err();
    assert!(waiting.json()["detail"].as_str().unwrap().contains(&why), "{why}");
    assert_eq!(gateway.get("/healthz").await.status, 200);
}

#[tokio::test]
async fn bytes_in_and_out_are_counted_until_the_last() {
    let gateway = gateway().await;
    gateway.put("/v1/files/f", "0123456789").await;
    let before = gateway.metrics.http.bytes_out.get();
    gateway.get("/v1/files/f").await;
    assert_eq!(gateway.metrics.http.bytes_in.get(), 10);
    assert_eq!(gateway.metrics.http.bytes_out.get() - before, 10);
    eventually("nothing in flight", || gateway.metrics.http.in_flight.get() == 0).await;
}

#[tokio::test]
async fn chunks_are_served_raw_for_ever_and_ipfs_by_the_trustless_rules() {
    let gateway = gateway().await;
    let cid = gateway.put("/v1/files/f", "0123456789").await.json()["cid"].as_str().unwrap().to_owned();
    let chunk = gateway.get(&format!("/v1/chunks/{cid}")).await;
    assert_eq!((chunk.status, chunk.body.as_slice()), (200, &b"0123456789"[..]));
    assert_eq!(chunk.header("content-type"), Some("application/vnd.ipld.raw"));
    assert!(chunk.header("cache-control").unwrap().contains("immutable"));

    let path = format!("/ipfs/{cid}");
    let by_format = gateway.get(&format!("{path}?format=raw")).await;
    let by_accept =
        gateway.send(&format!("GET {path} HTTP/1.1\r\nAccept: application/vnd.ipld.raw"), "").await;
    for block in [&by_format, &by_accept] {
        assert_eq!((block.status, block.body.as_slice()), (200, &b"0123456789"[..]));
        assert_eq!(block.header("content-type"), Some("application/vnd.ipld.raw"));
        assert_eq!(block.header("etag"), Some(format!("\"{cid}.raw\"").as_str()));
        assert_eq!(block.header("cache-control"), Some("public, max-age=29030400, immutable"));
        assert_eq!(block.header("x-ipfs-path"), Some(path.as_str()));
        assert_eq!(block.header("x-ipfs-roots"), Some(cid.as_str()));
        let disposition = format!("attachment; filename=\"{cid}.bin\"");
        assert_eq!(block.header("content-disposition"), Some(disposition.as_str()));
    }
    let head = format!("HEAD {path}?format=raw HTTP/1.1");
    assert_eq!(gateway.send(&head, "").await.header("content-length"), Some("10"));
    let head = format!("GET {path}?format=raw HTTP/1.1\r\nIf-None-Match: \"{cid}.raw\"");
    assert_eq!(gateway.send(&head, "").await.status, 304);
    let head = format!("GET {path}?format=raw HTTP/1.1\r\nRange: bytes=2-4");
    let part = gateway.send(&head, "").await;
    assert_eq!((part.status, part.body.as_slice()), (206, &b"234"[..]));

    assert_eq!(gateway.get("/ipfs/bafkqaaa?format=raw").await.status, 200);
    assert_eq!(gateway.get(&format!("{path}?format=car")).await.problem(), p(406, "not-acceptable"));
    assert_eq!(gateway.get(&format!("{path}/a?format=raw")).await.problem(), p(400, "bad-parameter"));
    assert_eq!(gateway.get("/v1/chunks/nonsense").await.problem(), p(400, "bad-parameter"));
    let other = "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku";
    assert_eq!(gateway.get(&format!("/v1/chunks/{other}")).await.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn a_form_stores_each_of_its_parts() {
    let gateway = gateway().await;
    let large = "line\r\n--not the boundary\r\n".repeat(40_000);
    let form = format!(
        "--xyz\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.txt\"\r\nContent-Type: text/plain\r\n\r\n\
         hello\r\n--xyz\r\nContent-Disposition: form-data; name=\"file\"; filename=\"dir/ü.bin\"\r\n\r\n{large}\r\n\
         --xyz\r\nContent-Disposition: form-data; name=\"bare\"\r\n\r\n\r\n--xyz--\r\n"
    );
    let head = "POST /v1/files?prefix=up/&durability=fast HTTP/1.1\r\nKepler-Client: form\r\nContent-Type: multipart/form-data; boundary=xyz";
    let done = gateway.send(head, &form).await;
    assert_eq!(done.status, 200, "{done:?}");
    let receipts: Vec<api::Receipt> = serde_json::from_value(done.json()["files"].clone()).unwrap();
    assert_eq!(
        receipts.iter().map(|r| r.name.as_str()).collect::<Vec<_>>(),
        ["up/a.txt", "up/dir/ü.bin", "up/bare"]
    );
    assert!(gateway.node.text("up/dir/ü.bin").await == large);
    assert_eq!(gateway.node.text("up/bare").await.len(), 0);
    assert_eq!(gateway.get("/v1/files/up/a.txt").await.header("content-type"), Some("text/plain"));
    assert_eq!(receipts[0].durability, api::Durability::Fast);
}

#[tokio::test]
async fn a_bad_form_says_which_part_is_wrong() {
    let gateway = gateway().await;
    let head =
        "POST /v1/files HTTP/1.1\r\nKepler-Client: form\r\nContent-Type: multipart/form-data; boundary=xyz";
    let part = |name: &str| {
        format!("--xyz\r\nContent-Disposition: form-data; name=\"f\"; filename=\"{name}\"\r\n\r\nx\r\n")
    };
    let answer = gateway.send(head, format!("{}{}--xyz--\r\n", part("a"), part("../b"))).await;
    assert_eq!(answer.problem(), p(400, "bad-name"));
    assert!(answer.json()["detail"].as_str().unwrap().starts_with("part 2 (the 1 before it are stored)"));
    assert_eq!(gateway.send(head, "--xyz--\r\n").await.problem(), p(400, "bad-parameter"));
    assert_eq!(gateway.send(head, part("cut")).await.problem(), p(400, "broken-upload"));
    let endless = format!("--xyz\r\nX: {}", "y".repeat(3 << 20));
    assert_eq!(gateway.send(head, endless).await.problem(), p(400, "broken-upload"));
    let plain = "POST /v1/files HTTP/1.1\r\nKepler-Client: form\r\nContent-Type: text/plain";
    assert_eq!(gateway.send(plain, "x").await.problem(), p(415, "unsupported-media-type"));
    assert_eq!(gateway.node.names().await, ["a"]);
}

#[tokio::test]
async fn events_are_followed_live_with_heartbeats_and_told_of_loss() {
    let limits = Limits { heartbeat: Duration::from_millis(30), max_followers: 1, ..Limits::default() };
    let gateway = Gateway::start(Config { limits, ..Config::default() }).await;
    let mut follower = gateway.connect().await;
    follower.request("GET /v1/events HTTP/1.1", "").await;
    let head = follower.until(": heartbeat").await;
    assert!(head.contains("content-type: text/event-stream"), "{head}");
    let refused = gateway.get("/v1/events").await;
    assert_eq!((refused.status, refused.json()["type"].as_str()), (429, Some("too-many-requests")));
    gateway.node.handles.events.send(api::Event::Ready { ready: true }).unwrap();
    follower.until("event: ready\ndata: {\"type\":\"ready\",\"ready\":true}\n\n").await;
    // More than the channel holds, before the follower's task runs again.
    for number in 0..1100 {
        drop(gateway.node.handles.events.send(api::Event::Roster { number, members: vec![] }));
    }
    follower.until("event: lagged\ndata: {\"type\":\"lagged\",\"missed\":").await;
    gateway.stop.cancel();
    follower.rest().await.unwrap();
    gateway.task.await.unwrap().unwrap();
}
