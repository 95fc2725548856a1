//! WebDAV: times, modes and ETags, and requests that no client sends by mistake.

use kepler_base::config::ApiTokens;
use kepler_http::{Access, Config};
use kepler_testkit::fuzz;

use super::client::{Answer, Gateway};

const IN_2011: &str = "Sat, 01 Jan 2011 12:00:00 GMT";
const IN_1990: &str = "Mon, 01 Jan 1990 00:00:00 GMT";

const FIND: &str = "<?xml version='1.0'?><!-- all --><D:propfind xmlns:D='DAV:'><D:prop><D:getetag/><D:getlastmodified/>\
                    <D:resourcetype/><D:lockdiscovery/><colour xmlns='urn:x'/></D:prop></D:propfind>";
pub const LOCK: &str = "<lockinfo xmlns='DAV:'><lockscope><shared/></lockscope><locktype><write/></locktype>\
                    <owner><href>me</href></owner></lockinfo>";

pub fn update(properties: &str) -> String {
    format!(
        "<D:propertyupdate xmlns:D='DAV:' xmlns:Z='urn:schemas-microsoft-com:'><D:set><D:prop>{properties}</D:prop></D:set></D:propertyupdate>"
    )
}

/// Seeds for a fuzzing test: a hundred times as many with `FULL=1`.
fn seeds(quick: u64) -> u64 {
    if std::env::var_os("FULL").is_some_and(|full| full == "1") { 100 * quick } else { quick }
}

pub async fn ask(gateway: &Gateway, request: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Answer {
    let headers: String = headers.iter().map(|header| format!("\r\n{header}")).collect();
    gateway.send(&format!("{request} HTTP/1.1{headers}"), body).await
}

pub fn text(answer: &Answer) -> &str {
    std::str::from_utf8(&answer.body).unwrap()
}

/// The value of a header of a `HEAD`.
async fn header(gateway: &Gateway, path: &str, name: &str) -> String {
    ask(gateway, &format!("HEAD {path}"), &[], "").await.header(name).unwrap_or_default().to_owned()
}

/// Makes `a` a new file without locks and properties.
async fn reset(gateway: &Gateway) {
    gateway.node.root.drop_locks("a").await.unwrap();
    assert_eq!(gateway.put("/v1/files/a", "four").await.status, 200);
}

#[tokio::test]
async fn the_stored_time_is_shown_and_set_in_every_way_that_clients_have() {
    let gateway = Gateway::start(Config::default()).await;
    let synced = ["Kepler-Attributes: mtime=2011-01-01T12:00:00.5Z"];
    ask(&gateway, "PUT /v1/files/d/a", &synced, "a").await;
    assert!(text(&ask(&gateway, "PROPFIND /dav/d/", &["Depth: 1"], FIND).await).contains(IN_2011));

    let put = ask(&gateway, "PUT /dav/d/a", &["X-OC-Mtime: 631152000"], "b").await;
    assert_eq!((put.header("x-oc-mtime"), put.header("last-modified")), (Some("accepted"), Some(IN_1990)));
    assert!(header(&gateway, "/v1/files/d/a", "kepler-attributes").await.starts_with("mtime=1990-01-01T00"));
    assert_eq!(ask(&gateway, "PUT /dav/d/a", &["X-OC-Mtime: soon"], "c").await.status, 400);

    for (property, time, shown) in [
        ("Z:Win32LastModifiedTime", IN_2011, IN_2011),
        ("D:lastmodified", "631152000", IN_1990),
        ("D:getlastmodified", IN_2011, IN_2011),
        ("D:lastmodified", "-5", "Thu, 01 Jan 1970 00:00:00 GMT"),
    ] {
        let body = update(&format!(
            "<{property}>{time}</{property}><Z:Win32FileAttributes>20</Z:Win32FileAttributes>"
        ));
        let answer = ask(&gateway, "PROPPATCH /dav/d/a", &[], body).await;
        let said = text(&answer);
        assert!(
            said.contains(&format!("<{property}"))
                && said.matches("HTTP/1.1").count() == 1
                && said.contains("200 OK"),
            "{said}"
        );
        assert_eq!(header(&gateway, "/dav/d/a", "last-modified").await, shown);
    }
    let refused = update("<D:lastmodified>631152000</D:lastmodified><D:getetag>x</D:getetag>");
    assert!(text(&ask(&gateway, "PROPPATCH /dav/d/a", &[], refused).await).contains("403"));
    assert!(
        header(&gateway, "/dav/d/a", "last-modified").await.contains("1970"),
        "half of an update was applied"
    );

    ask(&gateway, "PROPPATCH /dav/d/", &[], update("<D:lastmodified>631152000</D:lastmodified>")).await;
    assert!(
        text(&ask(&gateway, "PROPFIND /dav/", &["Depth: 1"], FIND).await).contains(IN_1990),
        "of a folder"
    );
    ask(&gateway, "PUT /dav/d/a", &["Content-Range: bytes 0-0/1"], "d").await;
    assert!(
        !header(&gateway, "/dav/d/a", "last-modified").await.contains("1970"),
        "an edit kept the old time"
    );
}

#[tokio::test]
async fn if_none_match_compares_weakly_and_if_match_strongly() {
    let gateway = Gateway::start(Config::default()).await;
    reset(&gateway).await;
    for path in ["/dav/a", "/v1/files/a"] {
        let etag = header(&gateway, path, "etag").await;
        for (condition, status) in [
            (format!("If-None-Match: W/{etag}"), 304),
            (format!("If-None-Match: \"x\"\r\nIf-None-Match: \"y\", W/{etag}"), 304),
            ("If-None-Match: W/\"x\"".to_owned(), 200),
            (format!("If-Match: W/{etag}"), 412),
        ] {
            assert_eq!(
                ask(&gateway, &format!("GET {path}"), &[&condition], "").await.status,
                status,
                "{path} {condition}"
            );
        }
    }
    let weak = format!("If-None-Match: W/{}", header(&gateway, "/dav/a", "etag").await);
    assert_eq!(ask(&gateway, "PUT /dav/a", &[&weak], "new").await.status, 412);
}

#[tokio::test]
async fn windows_finds_webdav_at_the_root_without_a_password() {
    let access = Access { tokens: ApiTokens::parse(["0123456789abcdef"]).unwrap(), ..Access::default() };
    let gateway = Gateway::start(Config { access: access.into(), ..Config::default() }).await;
    let answer = ask(&gateway, "OPTIONS /", &[], "").await;
    assert_eq!(
        (answer.status, answer.header("dav"), answer.header("ms-author-via")),
        (200, Some("1,2"), Some("DAV"))
    );
    assert_eq!(ask(&gateway, "PROPFIND /dav/", &[], "").await.status, 401);
}

#[tokio::test]
async fn an_upload_is_stored_only_if_it_matches_its_checksum() {
    let gateway = Gateway::start(Config::default()).await;
    for checksum in [
        "Content-MD5: Iq9kXRhZy1ym2gxITx836g==",
        "OC-Checksum: ADLER32:0288014b SHA1:c2a6b03f190dfb2b4aa91f8af8d477a9bc3401dc",
        "OC-Checksum: md5:22af645d1859cb5ca6da0c484f1f37ea",
        "OC-Checksum: SHA256:11507a0e2f5e69d5dfa40a62a1bd7b6ee57e6bcd85c67c9b8431b36fff21c437",
    ] {
        gateway.put("/dav/a", "old").await;
        for damaged in ["now", ""] {
            let refused = ask(&gateway, "PUT /dav/a", &[checksum], damaged).await;
            assert!(refused.status == 400 && text(&refused).contains("mismatch"), "{checksum}: {refused:?}");
            assert_eq!(text(&gateway.get("/dav/a").await), "old", "{checksum}");
        }
        assert_eq!(ask(&gateway, "PUT /dav/a", &[checksum], "new").await.status, 204, "{checksum}");
        assert_eq!(text(&gateway.get("/dav/a").await), "new", "{checksum}");
    }
    for unusable in ["Content-MD5: AAAA", "OC-Checksum: ADLER32:0288014b", "OC-Checksum: SHA1:xyz"] {
        let refused = ask(&gateway, "PUT /dav/b", &[unusable], "new").await;
        assert!(refused.status == 400 && text(&refused).contains("must be"), "{unusable}: {refused:?}");
        assert_eq!(gateway.get("/dav/b").await.status, 404);
    }
}

#[tokio::test]
async fn a_file_that_is_replaced_by_an_older_one_counts_as_modified() {
    let gateway = Gateway::start(Config::default()).await;
    ask(&gateway, "PUT /dav/a", &["X-OC-Mtime: 631152000"], "restored").await;
    let resumed =
        ask(&gateway, "GET /dav/a", &["Range: bytes=2-", &format!("If-Range: {IN_1990}")], "").await;
    assert_eq!(text(&resumed), "restored", "a date does not prove that the file is the same");
    let seen_before = "Sun, 01 Jan 1995 00:00:00 GMT";
    for (request, condition, date, status) in [
        ("GET /dav/a", "If-Modified-Since", seen_before, 200),
        ("GET /dav/a", "If-Modified-Since", IN_1990, 304),
        ("GET /dav/a", "If-Modified-Since", "Fri, 01 Jan 2100 00:00:00 GMT", 304),
        ("DELETE /dav/a", "If-Unmodified-Since", seen_before, 412),
        ("DELETE /dav/a", "If-Unmodified-Since", IN_1990, 204),
    ] {
        let answer = ask(&gateway, request, &[&format!("{condition}: {date}")], "").await;
        assert_eq!(answer.status, status, "{condition}: {date}");
    }
}

#[tokio::test]
async fn a_file_keeps_its_mode_when_it_is_saved_in_place_or_by_a_move() {
    let gateway = Gateway::start(Config::default()).await;
    ask(
        &gateway,
        "PUT /v1/files/a",
        &["Kepler-Attributes: mode=600&md5=x&mtime=2011-01-01T12:00:00Z"],
        "one",
    )
    .await;
    ask(&gateway, "PUT /dav/a", &[], "two").await;
    assert_eq!(header(&gateway, "/v1/files/a", "kepler-attributes").await, "mode=600");
    ask(&gateway, "PUT /dav/a.tmp", &[], "three").await;
    assert_eq!(ask(&gateway, "MOVE /dav/a.tmp", &["Destination: /dav/a"], "").await.status, 204);
    assert!(header(&gateway, "/v1/files/a", "kepler-attributes").await.contains("mode=600"));
    assert_eq!(gateway.get("/dav/a").await.body, b"three");
}

#[tokio::test]
async fn the_etag_changes_with_the_bytes_and_not_with_properties() {
    let gateway = Gateway::start(Config::default()).await;
    let etag = ask(&gateway, "PUT /dav/a", &[], "one").await.header("etag").unwrap().to_owned();
    for property in ["<colour xmlns='urn:x'>red</colour>", "<D:lastmodified>5</D:lastmodified>"] {
        assert_eq!(ask(&gateway, "PROPPATCH /dav/a", &[], update(property)).await.status, 207);
        assert_eq!(header(&gateway, "/dav/a", "etag").await, etag);
    }
    // An append through the native API keeps all attributes.
    assert_eq!(ask(&gateway, "PATCH /v1/files/a", &[], "!").await.status, 200);
    assert_eq!(ask(&gateway, "PUT /dav/a", &[&format!("If-Match: {etag}")], "late").await.status, 412);
    let etag = header(&gateway, "/dav/a", "etag").await;
    ask(&gateway, "PROPPATCH /dav/a", &[], update("<size xmlns='urn:x'>big</size>")).await;
    assert_eq!(ask(&gateway, "PUT /dav/a", &[&format!("If-Match: {etag}")], "two").await.status, 204);
    assert_ne!(header(&gateway, "/dav/a", "etag").await, etag);
    assert!(text(&ask(&gateway, "PROPFIND /dav/a", &["Depth: 0"], FIND).await).contains(">red<"));
}

#[tokio::test]
async fn an_answer_is_no_larger_than_the_files_and_properties_that_it_lists() {
    let gateway = Gateway::start(Config::default()).await;
    gateway.put("/v1/files/d/e/a", "a").await;
    let find = |properties: &str| format!("<propfind xmlns='DAV:'><prop>{properties}</prop></propfind>");
    let once =
        ask(&gateway, "PROPFIND /dav/d/", &["Depth: 1"], find("<supportedlock/><resourcetype/>")).await;
    let often =
        format!("{}<resourcetype>{}</resourcetype>", "<supportedlock/>".repeat(400), "x".repeat(50_000));
    let often = ask(&gateway, "PROPFIND /dav/d/", &["Depth: 1"], find(&often)).await;
    assert_eq!((often.status, text(&often)), (207, text(&once)));

    let namespaces: String = (0..3_500).map(|n| format!(" xmlns:a{n}='u'")).collect();
    let refused = ask(&gateway, "PROPFIND /dav/", &[], format!("<propfind{namespaces}/>")).await;
    assert!(refused.status == 400 && text(&refused).contains("64 namespaces"), "{refused:?}");
    assert_eq!(ask(&gateway, "PROPFIND /dav/", &[], find(&" ".repeat(64 << 10))).await.status, 413);
}

#[tokio::test]
async fn no_xml_harms_the_gateway_and_every_answer_is_well_formed() {
    let gateway = Gateway::start(Config::default()).await;
    reset(&gateway).await;
    let patch = update("<D:lastmodified>5</D:lastmodified><c xmlns='urn:x' a='b'><![CDATA[<]]>&#65;<d/></c>");
    for (method, example) in [("PROPPATCH", &*patch), ("LOCK", LOCK), ("PROPFIND", FIND)] {
        let mut taken = 0;
        for (seed, bytes) in fuzz::hostile(&vec![example.as_bytes().to_vec(); 3], 256, seeds(100)) {
            let before = taken;
            for (method, body) in [(method, &bytes[..]), ("PROPFIND", b"")] {
                let answer = ask(&gateway, &format!("{method} /dav/a"), &["Depth: 0"], body).await;
                let context =
                    format!("{method}, seed {seed}: {}: {answer:?}", String::from_utf8_lossy(&bytes));
                assert!(answer.status < 500, "{context}");
                assert!(
                    answer.status >= 300 || xmltree::Element::parse(&answer.body[..]).is_ok(),
                    "{context}"
                );
                taken += usize::from(answer.status < 300 && !body.is_empty());
                // A refused request has left nothing to look at.
                if taken == before {
                    break;
                }
            }
            if taken > before {
                reset(&gateway).await;
            }
        }
        assert!(taken > 0, "no damaged {method} was understood");
    }
}

/// Each example is a condition that does not hold. However it is damaged, the write must be refused.
#[tokio::test]
async fn no_damaged_condition_is_ignored() {
    let gateway = Gateway::start(Config::default()).await;
    gateway.put("/dav/a", "kept").await;
    let conditions =
        [r#"<http://x/dav/a> (<a:b> ["c"]) (d:e [W/"f"])"#, "(<opaquelocktoken:0>)", r#"(["c"])"#];
    for (name, examples) in [("If", &conditions[..]), ("If-Match", &[r#""a", W/"b""#, "\"\""])] {
        let examples: Vec<_> = examples.iter().map(|example| example.as_bytes().to_vec()).collect();
        for (seed, bytes) in fuzz::hostile(&examples, 16, seeds(200)) {
            let value: String =
                bytes.iter().map(|byte| char::from(*byte)).filter(|c| !c.is_control()).collect();
            if value.trim() != "*" {
                let answer = ask(&gateway, "PUT /dav/a", &[&format!("{name}: {value}")], "").await;
                assert!(matches!(answer.status, 400 | 412), "seed {seed}: {name}: {value}: {answer:?}");
            }
        }
    }
    assert_eq!(gateway.get("/dav/a").await.body, b"kept");
}

/// A client would repeat the request after a 503.
#[tokio::test]
async fn an_invalid_name_is_refused_with_its_reason() {
    let gateway = Gateway::start(Config::default()).await;
    reset(&gateway).await;
    for (name, reason) in [("b%0c".to_owned(), "U+000C"), ("b".repeat(1_025), "1025 bytes")] {
        let destination = format!("Destination: /dav/{name}");
        for (request, header) in [
            ("COPY /dav/a".to_owned(), destination.as_str()),
            ("MOVE /dav/a".to_owned(), &destination),
            (format!("MOVE /dav/{name}"), "Destination: /dav/b"),
            (format!("DELETE /dav/{name}"), "Depth: infinity"),
            (format!("GET /dav/{name}"), &format!("If-Modified-Since: {IN_2011}")),
            (format!("PUT /dav/{name}"), "Content-Type: text/plain"),
            (format!("PROPFIND /dav/{name}"), "Depth: 0"),
        ] {
            let answer = ask(&gateway, &request, &[header], "").await;
            assert!(answer.status == 403 && text(&answer).contains(reason), "{request}: {answer:?}");
        }
        assert_eq!(ask(&gateway, &format!("OPTIONS /dav/{name}"), &[], "").await.status, 200);
    }
    assert_eq!(gateway.get("/dav/a").await.body, b"four");
}

#[tokio::test]
async fn a_lock_for_no_time_is_granted_and_blocks_nothing() {
    let gateway = Gateway::start(Config::default()).await;
    reset(&gateway).await;
    let locked = ask(&gateway, "LOCK /dav/a", &["Timeout: Second-0"], LOCK).await;
    assert!(locked.status == 200 && text(&locked).contains("Second-0"), "{locked:?}");
    assert_eq!(gateway.put("/dav/a", "new").await.status, 204);
}

/// A folder's name ends with a slash, which makes it a byte longer than a file's.
#[tokio::test]
async fn the_longest_name_fits_a_file_but_no_folder() {
    let gateway = Gateway::start(Config::default()).await;
    let longest = format!("/dav/{}", "b".repeat(1_024));
    let destination = format!("Destination: {longest}");
    for (request, header, status) in [
        (format!("PROPFIND {longest}"), "Depth: 0", 404),
        (format!("PUT {longest}"), "Content-Type: text/plain", 201),
        (format!("MOVE {longest}"), "Destination: /dav/b", 201),
        ("MOVE /dav/b".to_owned(), &destination, 201),
        (format!("DELETE {longest}"), "Depth: infinity", 204),
        ("MKCOL /dav/c".to_owned(), "Depth: 0", 201),
        (format!("MKCOL {longest}"), "Depth: 0", 403),
        ("MOVE /dav/c/".to_owned(), &destination, 403),
        ("COPY /dav/c/".to_owned(), &destination, 403),
    ] {
        let answer = ask(&gateway, &request, &[header], "").await;
        assert_eq!(answer.status, status, "{request}");
        assert!(status != 403 || text(&answer).contains("1025 bytes"), "{request}: {answer:?}");
    }
}

#[tokio::test]
async fn no_header_harms_the_gateway() {
    let gateway = Gateway::start(Config::default()).await;
    reset(&gateway).await;
    for (request, name, example, body) in [
        ("COPY /dav/a", "Destination", "http://localhost/dav/b%20c/../d", ""),
        ("GET /dav/a", "Range", "bytes=1-2", ""),
        ("GET /dav/a", "If-None-Match", "\"\"", ""),
        ("GET /dav/a", "If-Modified-Since", IN_2011, ""),
        ("PUT /dav/a", "Content-Range", "bytes 1-2/4", "xx"),
        ("PUT /dav/a", "X-OC-Mtime", "253402207200", "xx"),
        ("LOCK /dav/a", "Timeout", "Second-60, Infinite", LOCK),
        ("PUT /v1/files/a", "Kepler-Attributes", "mtime=9999-12-30T22%3A00%3A00Z&dav.etag=a%20b", "xx"),
    ] {
        for (seed, bytes) in fuzz::hostile(&[example.as_bytes().to_vec()], 16, seeds(40)) {
            let value: String =
                bytes.iter().map(|byte| char::from(*byte)).filter(|c| !c.is_control()).collect();
            let answer = ask(&gateway, request, &[&format!("{name}: {value}")], body).await;
            assert!(answer.status < 500 || answer.status == 502, "seed {seed}: {name}: {value}: {answer:?}");
            if answer.status < 300 && !request.starts_with("GET") {
                assert_eq!(gateway.get("/dav/a").await.status, 200, "seed {seed}: {name}: {value}");
                reset(&gateway).await;
            }
        }
    }
}
