//! Signs S3 requests, and picks values out of the XML of their answers.

use aws_lc_rs::hmac;
use kepler_api::NewKey;
use kepler_base::clock::wall_clock;
use kepler_types::access::{Grant, KeyKind, Right};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::client::{Answer, Gateway};

/// An S3 client with one key.
pub struct S3<'a> {
    gateway: &'a Gateway,
    key: String,
    secret: String,
}

impl<'a> S3<'a> {
    pub fn root(gateway: &'a Gateway) -> Self {
        Self { gateway, key: "root".to_owned(), secret: "kepler".to_owned() }
    }

    /// A client with a new key that has these rights on one folder.
    pub async fn with_key(gateway: &'a Gateway, rights: &[Right], on: &str) -> Self {
        Self::with_kind(gateway, KeyKind::Key, rights, on).await
    }

    /// The same with a key of any kind.
    pub async fn with_kind(gateway: &'a Gateway, kind: KeyKind, rights: &[Right], on: &str) -> Self {
        let grants: Vec<Grant> =
            rights.iter().map(|right| Grant { right: *right, on: on.to_owned() }).collect();
        let created =
            gateway.node.root.create_key(NewKey { kind, grants, ..NewKey::default() }).await.unwrap();
        Self { gateway, key: created.id.to_string(), secret: created.secret.unwrap() }
    }

    /// A client with the key `ID.SECRET`.
    pub fn with_token(gateway: &'a Gateway, token: &str) -> Self {
        let (key, secret) = token.split_once('.').unwrap();
        Self { gateway, key: key.to_owned(), secret: secret.to_owned() }
    }

    /// Sends `METHOD /path?query`, which must be URL-encoded, with headers of the form `name: value`.
    pub async fn send(&self, request: &str, headers: &[&str], body: &str) -> Answer {
        self.gateway.send(&self.signed(request, headers), body).await
    }

    /// The head of such a request, without its length.
    pub fn signed(&self, request: &str, headers: &[&str]) -> String {
        let (method, target) = request.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let time = wall_clock().to_seconds_string().replace(['-', ':'], "");
        let mut headers: Vec<(&str, &str)> =
            headers.iter().map(|header| header.split_once(": ").unwrap()).collect();
        headers.extend([
            ("host", "localhost"),
            ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"),
            ("x-amz-date", &time),
        ]);
        headers.sort_unstable();
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let canonical =
            format!("{method}\n{path}\n{}\n{lines}\n{names}\nUNSIGNED-PAYLOAD", canonical_query(query));
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex::encode(Sha256::digest(canonical)));
        let signature = self.sign(&scope, &text);
        let headers: String = headers.iter().map(|(name, value)| format!("\r\n{name}: {value}")).collect();
        let key = &self.key;
        let authorization = format!("Credential={key}/{scope}, SignedHeaders={names}, Signature={signature}");
        format!("{request} HTTP/1.1{headers}\r\nAuthorization: AWS4-HMAC-SHA256 {authorization}")
    }

    /// The path and query of a presigned URL for `localhost`.
    pub fn presigned(&self, method: &str, target: &str) -> String {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let time = wall_clock().to_seconds_string().replace(['-', ':'], "");
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let credential = format!("{}/{scope}", self.key).replace('/', "%2F");
        let query = canonical_query(&format!(
            "{query}&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={credential}&X-Amz-Date={time}\
             &X-Amz-Expires=3600&X-Amz-SignedHeaders=host"
        ));
        let canonical = format!("{method}\n{path}\n{query}\nhost:localhost\n\nhost\nUNSIGNED-PAYLOAD");
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex::encode(Sha256::digest(canonical)));
        format!("{path}?{query}&X-Amz-Signature={}", self.sign(&scope, &text))
    }

    /// Uploads to `/bucket/key` with a signed POST form.
    pub async fn post_form(&self, path: &str) -> Answer {
        self.post_form_from(path, "http://localhost").await
    }

    /// The same from a page of `origin`.
    pub async fn post_form_from(&self, path: &str, origin: &str) -> Answer {
        let (bucket, key) = path[1..].split_once('/').unwrap();
        let scope = "20260101/us-east-1/s3/aws4_request";
        let credential = format!("{}/{scope}", self.key);
        let conditions = json!([{ "bucket": bucket }, { "key": key }, { "x-amz-credential": credential }]);
        let policy = json!({ "expiration": "2100-01-01T00:00:00Z", "conditions": conditions });
        let policy = base64_simd::STANDARD.encode_to_string(policy.to_string());
        let signature = self.sign(scope, &policy);
        let fields = [
            ("key", key),
            ("x-amz-credential", &credential),
            ("policy", &policy),
            ("x-amz-signature", &signature),
            ("file", "x"),
        ];
        let parts = fields.map(|(name, value)| {
            format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        });
        let head = format!(
            "POST /{bucket} HTTP/1.1\r\nHost: localhost\r\nOrigin: {origin}\r\nContent-Type: multipart/form-data; boundary=b"
        );
        self.gateway.send(&head, parts.concat() + "--b--\r\n").await
    }

    fn sign(&self, scope: &str, text: &str) -> String {
        let step = |key: Vec<u8>, step: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), step.as_bytes()).as_ref().to_vec()
        };
        hex::encode(scope.split('/').chain([text]).fold(format!("AWS4{}", self.secret).into_bytes(), step))
    }

    /// Sends a request that must succeed.
    pub async fn ok(&self, request: &str, headers: &[&str], body: &str) -> Answer {
        let answer = self.send(request, headers, body).await;
        assert!(answer.status < 300, "{request}: {} {}", answer.status, text(&answer));
        answer
    }

    /// The error code of a request that must fail.
    pub async fn code(&self, request: &str, headers: &[&str], body: &str) -> String {
        let answer = self.send(request, headers, body).await;
        assert!(answer.status >= 400, "{request} succeeded");
        values(&answer, "Code").concat()
    }

    /// The body of a GET.
    pub async fn get(&self, path: &str) -> String {
        text(&self.ok(&format!("GET {path}"), &[], "").await).to_owned()
    }

    /// Writes an object, and returns its version id.
    pub async fn put(&self, path: &str, body: &str) -> String {
        version_id(&self.ok(&format!("PUT {path}"), &[], body).await)
    }

    /// Deletes an object or a version, and returns the version id of the answer.
    pub async fn delete(&self, path: &str) -> String {
        version_id(&self.ok(&format!("DELETE {path}"), &[], "").await)
    }

    pub async fn set_versioning(&self, bucket: &str, status: &str) {
        self.ok(&format!("PUT /{bucket}?versioning"), &[], &versioning(status)).await;
    }

    /// Follows all pages of a version listing. A row is `KEY ID`, with ` marker` and ` latest` where they apply, or a prefix.
    pub async fn versions(&self, bucket: &str, parameters: &str) -> Vec<String> {
        let (mut rows, mut markers) = (Vec::new(), String::new());
        loop {
            let page = self.ok(&format!("GET /{bucket}?versions{parameters}{markers}"), &[], "").await;
            let xml = text(&page).replace("<DeleteMarker>", "<Version>marker");
            for entry in xml.split("<Version>").skip(1) {
                let value = |element| between(entry, element).next().unwrap();
                let marker = if entry.starts_with("marker") { " marker" } else { "" };
                let latest = if value("IsLatest") == "true" { " latest" } else { "" };
                rows.push(format!("{} {}{marker}{latest}", value("Key"), value("VersionId")));
            }
            rows.extend(
                between(&xml, "CommonPrefixes").flat_map(|inner| between(inner, "Prefix")).map(str::to_owned),
            );
            if values(&page, "IsTruncated") == ["false"] {
                return rows;
            }
            let [key, id] =
                ["NextKeyMarker", "NextVersionIdMarker"].map(|element| values(&page, element).concat());
            markers = format!("&key-marker={}&version-id-marker={id}", key.replace('/', "%2F"));
        }
    }
}

fn canonical_query(query: &str) -> String {
    let given = query.split('&').filter(|pair| !pair.is_empty());
    let mut pairs: Vec<(&str, &str)> = given.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
    pairs.sort_unstable();
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
}

pub fn versioning(status: &str) -> String {
    format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")
}

/// The `x-amz-version-id` of an answer; empty if it has none.
pub fn version_id(answer: &Answer) -> String {
    answer.header("x-amz-version-id").unwrap_or_default().to_owned()
}

pub fn text(answer: &Answer) -> &str {
    std::str::from_utf8(&answer.body).unwrap()
}

/// The content of each element with this name.
pub fn values(answer: &Answer, element: &str) -> Vec<String> {
    between(text(answer), element).map(str::to_owned).collect()
}

fn between<'a>(xml: &'a str, element: &str) -> std::vec::IntoIter<&'a str> {
    let (start, end) = (format!("<{element}>"), format!("</{element}>"));
    let inner: Vec<&str> =
        xml.split(&start).skip(1).filter_map(|rest| Some(rest.split_once(&end)?.0)).collect();
    inner.into_iter()
}
