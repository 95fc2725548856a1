//! Finds the bucket and key of a request: in the path (`node/bucket/key`) or in the host (`bucket.node/key`).
//!
//! `s3s::host` is not used: it takes every unknown host for a bucket, and its domains include the port.

use kepler_base::config::{Authority, Host, PublicUrl};
use kepler_http::guard::Arrival;
use kepler_service::ServedCertificate;
use percent_encoding::percent_decode_str;
use s3s::{S3Error, S3Result, s3_error};
use warp::http::header;
use warp::http::request::Parts;

/// The names by which clients know this node.
#[derive(Clone, Debug)]
pub struct Hosts {
    /// `S3_DOMAIN`: these never name a bucket, and their subdomains always do.
    endpoints: Vec<Host>,
    /// Their subdomains name buckets too.
    public_urls: Vec<PublicUrl>,
    /// The bound and the advertised address.
    own: Vec<Host>,
    /// The name of automatic https. Its certificate covers no subdomains.
    https: ServedCertificate,
}

/// What a request addresses.
#[derive(Debug)]
pub struct Target {
    /// Empty if the request is for the list of buckets.
    pub bucket: String,
    /// Empty if the request is for a bucket.
    pub key: String,
    /// `/bucket/key`, encoded as the client sent it.
    pub path: String,
    /// The bucket's URL as the client addressed it, with a final slash.
    pub bucket_url: String,
    /// Set if the path was taken to name the bucket, but the settings do not rule out that this host does.
    pub doubtful_host: Option<String>,
}

impl Target {
    /// The bucket, if the request is for a bucket and not for an object in it.
    pub fn bucket_alone(&self) -> Option<&str> {
        (!self.bucket.is_empty() && self.key.is_empty()).then_some(&self.bucket)
    }

    /// Adds the likely cause to the refusal of an operation: a virtual-hosted request that was read in path style.
    pub fn explain(&self, mut error: S3Error) -> S3Error {
        let host = self.doubtful_host.as_deref().filter(|_| self.key.is_empty());
        if let Some((bucket, domain)) = host.and_then(|host| host.split_once('.')) {
            let message = error.message().unwrap_or_default();
            error.set_message(format!(
                "{message} If {bucket} is a bucket, set S3_DOMAIN={domain} on the nodes, or use path style."
            ));
        }
        error
    }
}

/// Where a host name leaves the bucket.
#[derive(Debug, PartialEq, Eq)]
enum Style<'a> {
    Path,
    ProbablyPath,
    Virtual(&'a str),
}

impl Hosts {
    /// From `S3_DOMAIN`, `PUBLIC_URL` and the node's own addresses.
    pub fn new(
        endpoints: &[Host],
        public_urls: &[PublicUrl],
        own: &[Host],
        https: ServedCertificate,
    ) -> Self {
        Self { endpoints: endpoints.to_vec(), public_urls: public_urls.to_vec(), own: own.to_vec(), https }
    }

    fn style<'a>(&self, host: &'a Host) -> Style<'a> {
        let Host::Name(name) = host else { return Style::Path };
        if self.endpoints.contains(host) || !name.contains('.') {
            return Style::Path;
        }
        let public = || self.public_urls.iter().map(|url| &url.host);
        let buckets = self.endpoints.iter().chain(public()).filter_map(|domain| host.subdomain_of(domain));
        let bucket = buckets.chain(name.strip_suffix(".localhost")).min_by_key(|bucket| bucket.len());
        let is_own = self.own.iter().chain(public()).any(|own| own == host)
            || self.https.url().is_some_and(|url| url.host == *host);
        match (bucket, is_own) {
            (Some(bucket), false) => Style::Virtual(bucket),
            (None, true) => Style::Path,
            (Some(_), true) | (None, false) => Style::ProbablyPath,
        }
    }

    /// # Errors
    /// The path is not UTF-8, or the host has capitals where it names the bucket.
    pub fn target(&self, head: &Parts) -> S3Result<Target> {
        let sent = head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
        let authority: Authority =
            sent.parse().map_err(|_| s3_error!(InvalidRequest, "The Host header is malformed."))?;
        let style = self.style(&authority.host);
        let origin = format!("{}://{sent}", if self.is_https(head, &authority) { "https" } else { "http" });
        let (path, bucket_url) = match style {
            // `Photos` and `photos` are two buckets, but one host name.
            Style::Virtual(bucket) if !sent.starts_with(bucket) => {
                return Err(s3_error!(
                    InvalidBucketName,
                    "A bucket with capitals needs path-style addressing."
                ));
            }
            Style::Virtual(bucket) => (format!("/{bucket}{}", head.uri.path()), format!("{origin}/")),
            Style::Path | Style::ProbablyPath => {
                let bucket = head.uri.path().split('/').nth(1).unwrap_or_default();
                (head.uri.path().to_owned(), format!("{origin}/{bucket}/"))
            }
        };
        let invalid = || s3_error!(InvalidURI, "The path is not /bucket/key in UTF-8.");
        let decoded = percent_decode_str(&path).decode_utf8().map_err(|_| invalid())?;
        let rest = decoded.strip_prefix('/').filter(|rest| !rest.starts_with('/')).ok_or_else(invalid)?;
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        let bucket = bucket.to_owned();
        let key = key.to_owned();
        let doubtful_host = (style == Style::ProbablyPath).then(|| authority.host.to_string());
        Ok(Target { bucket, key, path, bucket_url, doubtful_host })
    }

    /// A proxy that terminates TLS may not say so, but `PUBLIC_URL` does.
    fn is_https(&self, head: &Parts, authority: &Authority) -> bool {
        let is_at = |url: &PublicUrl| {
            let is_below = authority.host == url.host || authority.host.subdomain_of(&url.host).is_some();
            url.is_https && is_below && authority.port.unwrap_or(443) == url.port
        };
        head.extensions.get::<Arrival>().is_some_and(|arrival| arrival.is_https)
            || self.public_urls.iter().any(is_at)
    }
}

#[cfg(test)]
mod tests {
    use warp::http::Request;

    use super::*;

    fn hosts() -> Hosts {
        let public = PublicUrl::parse_list("https://example.com,https://files.example.org").unwrap();
        Hosts::new(
            &["s3.example.com".parse().unwrap()],
            &public,
            &["n1.example.com".parse().unwrap()],
            ServedCertificate::default(),
        )
    }

    fn target(host: &str, path: &str) -> S3Result<Target> {
        hosts().target(&Request::get(path).header("host", host).body(()).unwrap().into_parts().0)
    }

    #[test]
    fn the_longest_matching_domain_leaves_the_bucket() {
        for (host, style) in [
            ("10.0.0.1", Style::Path),
            ("localhost", Style::Path),
            ("s3.example.com", Style::Path),
            ("files.example.org", Style::Path),
            ("a.localhost", Style::Virtual("a")),
            ("a.b.s3.example.com.", Style::Virtual("a.b")),
            ("a.files.example.org", Style::Virtual("a")),
            ("as3.example.com", Style::Virtual("as3")),
            ("n1.example.com", Style::ProbablyPath),
            ("a.elsewhere.test", Style::ProbablyPath),
        ] {
            assert_eq!(hosts().style(&host.parse().unwrap()), style, "{host}");
        }
    }

    #[test]
    fn both_styles_give_the_same_object() {
        for (host, path, url) in [
            ("a.localhost:3001", "/b/c%20d", "http://a.localhost:3001/"),
            ("a.files.example.org", "/b/c%20d", "https://a.files.example.org/"),
            ("[::1]:3001", "/a/b/c%20d", "http://[::1]:3001/a/"),
        ] {
            let target = target(host, path).unwrap();
            assert_eq!((&*target.bucket, &*target.key, &*target.path), ("a", "b/c d", "/a/b/c%20d"));
            assert_eq!(target.bucket_url, url);
        }
        for (host, path) in [("Photos.localhost", "/a"), ("localhost", "//a"), ("localhost", "/a/%ff")] {
            assert!(target(host, path).is_err(), "{host}{path}");
        }
    }
}
