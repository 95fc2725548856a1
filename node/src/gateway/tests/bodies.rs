//! Bodies that nobody sends by mistake: forms and JSON, damaged and worse. And bodies that differ from their checksums.

use kepler_http::Config;
use kepler_testkit::fuzz;

use super::client::{Gateway, p};
use super::dav::{ask, text};

/// Sends every damaged body; how many were taken (2xx). None may be answered with the node's own fault.
async fn survive(head: &str, examples: &[Vec<u8>], seeds: u64) -> usize {
    let gateway = Gateway::start(Config::default()).await;
    assert_eq!(gateway.put("/v1/files/a", "there").await.status, 200);
    let mut taken = 0;
    for (seed, bytes) in fuzz::hostile(examples, 1 << 16, seeds) {
        let answer = gateway.send(head, &bytes).await;
        assert!(answer.status < 500, "{head}, seed {seed}: {answer:?}");
        taken += usize::from(answer.status < 300);
        if answer.status >= 400 {
            answer.problem();
        }
    }
    assert_eq!(gateway.get("/healthz").await.status, 200);
    assert_eq!(gateway.get("/v1/files/a").await.body, b"there", "{head}");
    taken
}

#[tokio::test]
async fn no_form_harms_the_gateway() {
    let form = "--b\r\nContent-Disposition: form-data; name=\"f\"; filename=\"up.txt\"\r\nContent-Type: text/plain\r\n\r\n\
                one\r\n--b\r\nContent-Disposition: form-data; name=\"g\"\r\n\r\ntwo\r\n--b--\r\n";
    let head = "POST /v1/files?prefix=up/ HTTP/1.1\r\nKepler-Client: test\r\nContent-Type: multipart/form-data; boundary=b";
    let taken = survive(head, &[form.as_bytes().to_vec(), b"--b--".to_vec()], 300).await;
    assert!(taken > 0, "no damaged form was understood");
}

#[tokio::test]
async fn no_json_harms_the_gateway() {
    // As deep as the body may be long.
    let deep = |most: usize| [b"{\"from\":".to_vec(), vec![b'['; most]].concat();
    let cases = [
        ("/v1/copy", r#"{"from": "a", "to": "b", "durability": "quorum"}"#),
        ("/v1/move", r#"{"from": "none", "to": "b"}"#),
        ("/v1/links", r#"{"name": "a", "download": true}"#),
        ("/v1/scrub", r#"{"action": "start", "all": true}"#),
        ("/v1/repair", r#"{"action": "start", "bandwidth_mbps": 100.5, "all": false}"#),
    ];
    for (path, example) in cases {
        let head = format!("POST {path} HTTP/1.1\r\nKepler-Client: test");
        let examples = [example.as_bytes().to_vec(), deep(3_000), deep(60_000)];
        let taken = survive(&head, &examples, 100).await;
        // Some damage is to blanks, and to the text of names.
        assert!(taken > 0 || path == "/v1/move", "no damaged body of {path} was understood");
    }
}

/// Checksums of `new`.
const MD5: &str = "Content-MD5: Iq9kXRhZy1ym2gxITx836g==";
const SHA256: &str =
    "Content-Digest: crc32c=:AAAAAA==:, sha-256=:EVB6Di9eadXfpApiob17buV+a82FxnybhDGzb/8hxDc=:";
const SHA512: &str = "Content-Digest: sha-512=:qlTe+eC7EcHrv8l6nuY6+elcT98dAysd3MDyFmH3SGUdKyuPuU6a4EF4BVTbKYFdqhwP6ZHdrlTv8MTCjNnSDA==:";

#[tokio::test]
async fn a_body_is_stored_only_if_it_matches_its_checksums() {
    let gateway = Gateway::start(Config::default()).await;
    let upload = gateway.post("/v1/uploads", r#"{"name": "b"}"#).await.json();
    let part = format!("PUT /v1/uploads/{}/1", upload["id"].as_str().unwrap());
    for request in ["PUT /v1/files/a", "PATCH /v1/files/a", "PATCH /v1/files/a?at=0:1,2:2", &part] {
        for checksum in [MD5, SHA256, SHA512] {
            gateway.put("/v1/files/a", "old").await;
            let refused = ask(&gateway, request, &[checksum], "now").await;
            assert_eq!(refused.problem(), p(400, "broken-upload"), "{request}, {checksum}");
            assert_eq!(text(&gateway.get("/v1/files/a").await), "old", "{request}, {checksum}");
            assert_eq!(ask(&gateway, request, &[checksum], "new").await.status, 200, "{request}, {checksum}");
        }
    }
    let wrong_md5 = "Content-Digest: md5=:AAAAAAAAAAAAAAAAAAAAAA==:";
    for (request, headers, body) in [
        ("PUT /v1/files/c", &[MD5][..], ""),
        ("PATCH /v1/files/a", &[MD5], ""),
        ("PUT /v1/files/c", &[SHA256, wrong_md5], "new"),
        ("PUT /v1/files/c", &[MD5, "Transfer-Encoding: chunked"], "3\r\nnow\r\n0\r\n\r\n"),
        ("POST /v1/pages", &[MD5, "Kepler-Client: test"], "[{\"name\": \"c\", \"size\": 3}]\nnew"),
    ] {
        assert_eq!(
            ask(&gateway, request, headers, body).await.problem(),
            p(400, "broken-upload"),
            "{headers:?}"
        );
    }
    assert_eq!(gateway.node.names().await, ["a"]);
}

#[tokio::test]
async fn a_checksum_that_cannot_be_checked_is_refused() {
    let gateway = Gateway::start(Config::default()).await;
    for checksum in ["Content-MD5: AAAA", "Content-Digest: crc32c=:AAAAAA==:", "Content-Digest: sha-256=AAAA"]
    {
        let refused = ask(&gateway, "PUT /v1/files/a", &[checksum], "new").await;
        assert!(refused.status == 400 && text(&refused).contains("must be"), "{checksum}: {refused:?}");
    }
    let form = "--b\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\nnew\r\n--b--\r\n";
    let headers = [MD5, "Kepler-Client: test", "Content-Type: multipart/form-data; boundary=b"];
    assert_eq!(ask(&gateway, "POST /v1/files", &headers, form).await.status, 400);
    assert!(gateway.node.names().await.is_empty());
}
