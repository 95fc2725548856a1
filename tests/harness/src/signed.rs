//! Requests signed as S3 does it: AWS Signature Version 4, with an unsigned or an `aws-chunked` body.

use std::collections::BTreeMap;
use std::time::SystemTime;

use reqwest::{Method, RequestBuilder};
use sha2::{Digest, Sha256};

/// A key of a cluster.
#[derive(Clone, Debug)]
pub struct Key {
    /// Its id: the access key.
    pub id: String,
    pub secret: String,
}

/// In the order in which they are signed.
type Headers = BTreeMap<&'static str, String>;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// HMAC-SHA-256 (RFC 2104).
fn hmac(key: &[u8], text: &str) -> [u8; 32] {
    let mut padded = [0; 64];
    padded[..key.len()].copy_from_slice(key);
    let pad = |with: u8| padded.map(|byte| byte ^ with);
    let inner = Sha256::new().chain_update(pad(0x36)).chain_update(text).finalize();
    Sha256::new().chain_update(pad(0x5c)).chain_update(inner).finalize().into()
}

/// A request for `path`, which is plain, of a node at `url`, with a `query` whose parameters are in order and encoded.
pub fn request(
    client: &reqwest::Client,
    method: Method,
    url: &str,
    path: &str,
    query: &str,
    key: &Key,
) -> RequestBuilder {
    request_at(SystemTime::now(), client, method, url, path, query, key)
}

/// The same for a node whose clock shows `now`.
pub fn request_at(
    now: SystemTime,
    client: &reqwest::Client,
    method: Method,
    url: &str,
    path: &str,
    query: &str,
    key: &Key,
) -> RequestBuilder {
    let (headers, _) = sign(now, &method, url, path, query, &[], key);
    let query = if query.is_empty() { String::new() } else { format!("?{query}") };
    with_headers(client.request(method, format!("{url}{path}{query}")), headers)
}

/// A `CopyObject` between two plain paths.
pub fn copy(client: &reqwest::Client, url: &str, from: &str, to: &str, key: &Key) -> RequestBuilder {
    let (headers, _) =
        sign(SystemTime::now(), &Method::PUT, url, to, "", &[("x-amz-copy-source", from)], key);
    with_headers(client.put(format!("{url}{to}")), headers)
}

/// A request for an `aws-chunked` body. `headers` are signed too, and name the framing in `x-amz-content-sha256`.
pub fn chunked(
    client: &reqwest::Client,
    method: Method,
    url: &str,
    target: &str,
    headers: &[(&'static str, &str)],
    key: &Key,
) -> (RequestBuilder, ChunkSigner) {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (headers, signer) = sign(SystemTime::now(), &method, url, path, query, headers, key);
    (with_headers(client.request(method, format!("{url}{target}")), headers), signer)
}

/// Signs the chunks of a body in their order, and then its trailer.
pub struct ChunkSigner {
    key: Vec<u8>,
    time_and_scope: String,
    previous: String,
}

impl ChunkSigner {
    pub fn sign_chunk(&mut self, data: &[u8]) -> String {
        self.sign_next("PAYLOAD", &format!("{}\n{}", hex(&Sha256::digest("")), hex(&Sha256::digest(data))))
    }

    /// The signature of one trailer, given as `name:value`.
    pub fn sign_trailer(&mut self, trailer: &str) -> String {
        self.sign_next("TRAILER", &hex(&Sha256::digest(format!("{trailer}\n"))))
    }

    fn sign_next(&mut self, kind: &str, hashes: &str) -> String {
        let text = format!("AWS4-HMAC-SHA256-{kind}\n{}\n{}\n{hashes}", self.time_and_scope, self.previous);
        self.previous = hex(&hmac(&self.key, &text));
        self.previous.clone()
    }
}

fn with_headers(request: RequestBuilder, headers: Headers) -> RequestBuilder {
    headers.into_iter().fold(request, |request, (name, value)| request.header(name, value))
}

/// The signed headers of a request, and its `Authorization`.
fn sign(
    now: SystemTime,
    method: &Method,
    url: &str,
    path: &str,
    query: &str,
    more: &[(&'static str, &str)],
    key: &Key,
) -> (Headers, ChunkSigner) {
    // 2026-03-01T12:00:00.000Z
    let now = kepler_protocol::time::UnixMillis::from(now).to_string();
    let time = now[..19].replace(['-', ':'], "") + "Z";
    let (day, host) = (&time[..8], url.split("//").last().unwrap_or_default());
    let mut headers = Headers::from([
        ("host", host.to_owned()),
        ("x-amz-content-sha256", "UNSIGNED-PAYLOAD".to_owned()),
        ("x-amz-date", time.clone()),
    ]);
    headers.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
    let signed = headers.keys().copied().collect::<Vec<_>>().join(";");
    let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect();
    let payload = &headers["x-amz-content-sha256"];
    let canonical = format!("{method}\n{path}\n{query}\n{}\n\n{signed}\n{payload}", lines.join("\n"));
    let scope = format!("{day}/us-east-1/s3/aws4_request");
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex(&Sha256::digest(canonical)));
    let keys = [day, "us-east-1", "s3", "aws4_request"];
    // A secret has at most 64 bytes with what is put before it, or it would have to be hashed first.
    let first = format!("AWS4{}", key.secret).into_bytes();
    let first = if first.len() > 64 { Sha256::digest(first).to_vec() } else { first };
    let signing = keys.iter().fold(first, |key, part| hmac(&key, part).to_vec());
    let signature = hex(&hmac(&signing, &text));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={signed}, Signature={signature}",
        key.id
    );
    headers.insert("authorization", authorization);
    // The client sends it.
    headers.remove("host");
    (headers, ChunkSigner { key: signing, time_and_scope: format!("{time}\n{scope}"), previous: signature })
}
