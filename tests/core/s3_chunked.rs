//! S3 requests with `aws-chunked` bodies, signed and unsigned.

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::signed::{self, Key};
use reqwest::header::HeaderValue;
use reqwest::{Method, Request, StatusCode};

const UNSIGNED: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
const SIGNED: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const SIGNED_WITH_TRAILER: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";

const MIB: usize = 1 << 20;

/// An upload before it is signed and framed.
#[derive(Clone, Copy)]
struct ChunkedUpload<'a> {
    framing: &'a str,
    data: &'a [u8],
    chunk_size: usize,
    crc32: &'a str,
    decoded_length: &'a str,
}

const HELLO: ChunkedUpload = ChunkedUpload {
    framing: SIGNED_WITH_TRAILER,
    data: b"hello world",
    chunk_size: 6,
    crc32: "DUoRhQ==",
    decoded_length: "11",
};

fn root() -> Key {
    Key { id: "root".to_owned(), secret: "kepler".to_owned() }
}

impl ChunkedUpload<'_> {
    fn put(&self, node: &Node, target: &str) -> Result<Request> {
        let mut headers = vec![
            ("content-encoding", "aws-chunked"),
            ("x-amz-content-sha256", self.framing),
            ("x-amz-decoded-content-length", self.decoded_length),
        ];
        if self.framing != SIGNED {
            headers.push(("x-amz-trailer", "x-amz-checksum-crc32"));
        }
        let (request, mut signer) =
            signed::chunked(node.client(), Method::PUT, &node.url(), target, &headers, &root());
        let mut body = Vec::new();
        for chunk in self.data.chunks(self.chunk_size).chain([&[][..]]) {
            let line = match self.framing {
                UNSIGNED => format!("{:x}\r\n", chunk.len()),
                _ => format!("{:x};chunk-signature={}\r\n", chunk.len(), signer.sign_chunk(chunk)),
            };
            body.extend_from_slice(line.as_bytes());
            if !chunk.is_empty() {
                body.extend_from_slice(chunk);
                body.extend_from_slice(b"\r\n");
            }
        }
        let trailer = format!("x-amz-checksum-crc32:{}", self.crc32);
        let end = match self.framing {
            UNSIGNED => format!("{trailer}\r\n\r\n"),
            SIGNED => "\r\n".to_owned(),
            _ => format!("{trailer}\r\nx-amz-trailer-signature:{}\r\n\r\n", signer.sign_trailer(&trailer)),
        };
        body.extend_from_slice(end.as_bytes());
        Ok(request.body(body).build()?)
    }
}

/// Changes the body of a request that is already signed.
fn edit(mut request: Request, change: impl FnOnce(&str) -> String) -> Result<Request> {
    let body = request.body().and_then(|body| body.as_bytes()).context("no body")?;
    *request.body_mut() = Some(change(std::str::from_utf8(body)?).into());
    Ok(request)
}

/// Sends a request, and returns `OK` or the code of its error.
async fn outcome(node: &Node, request: Request) -> Result<String> {
    let answer = node.client().execute(request).await?;
    if answer.status() == StatusCode::OK {
        return Ok("OK".to_owned());
    }
    element(&answer.text().await?, "Code")
}

fn element(xml: &str, name: &str) -> Result<String> {
    let (_, rest) = xml.split_once(&format!("<{name}>")).with_context(|| format!("no {name} in {xml}"))?;
    Ok(rest.split('<').next().unwrap_or_default().to_owned())
}

/// The answer to a request without a body.
async fn ask(node: &Node, method: Method, path: &str, query: &str) -> Result<String> {
    let request = signed::request(node.client(), method, &node.url(), path, query, &root());
    Ok(request.send().await?.error_for_status()?.text().await?)
}

/// Creates the bucket `b`, and returns the id of a multipart upload of `b/parts`.
async fn begin_upload(node: &Node) -> Result<String> {
    ask(node, Method::PUT, "/b", "").await?;
    element(&ask(node, Method::POST, "/b/parts", "uploads=").await?, "UploadId")
}

fn peak_mib(node: &Node) -> Result<usize> {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", node.pid().context("the node is down")?))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(peak.trim().trim_end_matches(" kB").parse::<usize>()? / 1024)
}

#[tokio::test]
async fn one_huge_chunk_takes_no_more_memory_than_small_chunks() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let part = format!("/b/parts?partNumber=1&uploadId={}", begin_upload(node).await?);
    let data = vec![b'k'; 128 * MIB];
    let decoded_length = &data.len().to_string();
    let upload =
        ChunkedUpload { framing: UNSIGNED, data: &data, chunk_size: MIB, crc32: "U9iEKQ==", decoded_length };
    assert_eq!(outcome(node, upload.put(node, "/b/small-chunks")?).await?, "OK");
    let usual = peak_mib(node)?;
    for (framing, target) in [(UNSIGNED, "/b/one-chunk"), (SIGNED_WITH_TRAILER, &part)] {
        let request = ChunkedUpload { framing, chunk_size: data.len(), ..upload }.put(node, target)?;
        assert_eq!(outcome(node, request).await?, "OK");
        let peak = peak_mib(node)?;
        println!("{framing}: {peak} MiB, and {usual} MiB with small chunks");
        ensure!(peak < usual + 48, "{framing} took the node from {usual} to {peak} MiB");
    }
    Ok(())
}

#[tokio::test]
async fn objects_parts_and_documents_arrive_in_every_framing() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let id = begin_upload(node).await?;
    for (index, framing) in [UNSIGNED, SIGNED, SIGNED_WITH_TRAILER].into_iter().enumerate() {
        let path = format!("/b/{index}");
        let empty = ChunkedUpload { data: b"", crc32: "AAAAAA==", decoded_length: "0", ..HELLO };
        for upload in [empty, HELLO] {
            assert_eq!(outcome(node, ChunkedUpload { framing, ..upload }.put(node, &path)?).await?, "OK");
            assert_eq!(ask(node, Method::GET, &path, "").await?.as_bytes(), upload.data);
        }
        let part = format!("/b/parts?partNumber={}&uploadId={id}", index + 1);
        assert_eq!(outcome(node, ChunkedUpload { framing, ..HELLO }.put(node, &part)?).await?, "OK");
    }
    let parts = ask(node, Method::GET, "/b/parts", &format!("uploadId={id}")).await?;
    assert_eq!(parts.matches("5eb63bbbe01eeed093cb22bb8f5acdc3").count(), 3, "{parts}");

    let xml = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";
    let decoded_length = &xml.len().to_string();
    let tagging = ChunkedUpload { framing: SIGNED, data: xml.as_bytes(), decoded_length, ..HELLO };
    assert_eq!(outcome(node, tagging.put(node, "/b/0?tagging=")?).await?, "OK");
    let changed = edit(tagging.put(node, "/b/0?tagging=")?, |body| body.replace('v', "w"))?;
    assert_eq!(outcome(node, changed).await?, "SignatureDoesNotMatch");
    assert_eq!(element(&ask(node, Method::GET, "/b/0", "tagging=").await?, "Value")?, "v");
    Ok(())
}

#[tokio::test]
async fn a_faulty_body_leaves_no_object_and_no_part() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let id = begin_upload(node).await?;
    let signed = ChunkedUpload { framing: SIGNED, ..HELLO };
    let unsigned = ChunkedUpload { framing: UNSIGNED, ..HELLO };
    type Change = fn(&str) -> String;
    let faults: [(ChunkedUpload, Change, &str); 12] = [
        (signed, |body| body.replace("world", "w0rld"), "SignatureDoesNotMatch"),
        (
            signed,
            |body| format!("{}{}\r\n\r\n", &body[..body.len() - 68], "0".repeat(64)),
            "SignatureDoesNotMatch",
        ),
        (signed, |body| body.split("0;chunk").take(1).collect(), "IncompleteBody"),
        (HELLO, |body| body.replace("DUoRhQ", "AAAAAA"), "SignatureDoesNotMatch"),
        (HELLO, |body| body.split("x-amz-trailer-signature").take(1).collect(), "IncompleteBody"),
        (ChunkedUpload { crc32: "AAAAAA==", ..HELLO }, str::to_owned, "BadDigest"),
        (ChunkedUpload { decoded_length: "10", ..HELLO }, str::to_owned, "IncompleteBody"),
        (ChunkedUpload { decoded_length: "12", ..HELLO }, str::to_owned, "IncompleteBody"),
        (ChunkedUpload { decoded_length: "12 bytes", ..HELLO }, str::to_owned, "InvalidRequest"),
        (unsigned, |body| body.replace("world", "w0rld"), "BadDigest"),
        (unsigned, |body| body.split("x-amz-checksum").take(1).collect(), "BadDigest"),
        (unsigned, |body| format!("{body}x-amz-checksum-sha1:AAAA\r\n"), "IncompleteBody"),
    ];
    let (mut found, mut expected) = (Vec::new(), Vec::new());
    for target in ["/b/object", &format!("/b/parts?partNumber=1&uploadId={id}")] {
        for (upload, change, code) in faults {
            found.push(outcome(node, edit(upload.put(node, target)?, change)?).await?);
            expected.push(code);
        }
        // The signature does not cover a value that is not UTF-8, so such a value must not hide the framing.
        let mut request = edit(signed.put(node, target)?, |_| "other bytes".to_owned())?;
        request.headers_mut().insert("x-amz-content-sha256", HeaderValue::from_bytes(b"\xff")?);
        request.headers_mut().append("x-amz-content-sha256", HeaderValue::from_static(SIGNED));
        found.push(outcome(node, request).await?);
        expected.push("InvalidArgument");
    }
    assert_eq!(found, expected);
    let listing = ask(node, Method::GET, "/b", "").await?;
    ensure!(!listing.contains("<Contents>"), "{listing}");
    let parts = ask(node, Method::GET, "/b/parts", &format!("uploadId={id}")).await?;
    ensure!(!parts.contains("<Part>"), "{parts}");
    Ok(())
}
