//! Verifies AWS Signature Version 2 in a header or a presigned URL. `s3s` does not compare it in constant time.

use aws_lc_rs::hmac;
use kepler_base::clock::wall_clock;
use kepler_service::is_same;
use s3s::auth::Credentials;
use s3s::{S3Result, s3_error};
use warp::http::HeaderMap;
use warp::http::request::Parts;

use super::MAX_SKEW_SECS;
use crate::access::{Doorkeeper, OPEN_SECRETS, header};
use crate::conditions;
use crate::hosts::Target;
use crate::query::Query;
use crate::sums::base64;

/// The parameters that a signature covers, in the order in which they are signed.
const SIGNED_PARAMETERS: [&str; 35] = [
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "defaultObjectAcl",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "select",
    "select-type",
    "storageClass",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// A signature that is not verified yet.
struct ClaimedSignature<'a> {
    access_key: &'a str,
    signature: &'a str,
    /// The date or the expiry, as it is signed.
    time: &'a str,
}

/// Returns the credentials that signed a request.
pub async fn verify(doorkeeper: &Doorkeeper, head: &Parts, target: &Target) -> S3Result<Credentials> {
    let query = Query::parse(head.uri.query());
    let now = wall_clock().0 / 1000;
    let claimed = match query.get("Signature") {
        Some(signature) => in_query(&query, signature, now)?,
        None => in_header(&head.headers, now)?,
    };
    // Version 2 always signs the path style, and botocore adds a slash to a bucket's.
    let mut paths = vec![target.path.clone()];
    if target.bucket_alone().is_some() {
        paths.push(format!("{}/", target.path));
    }
    for open_secret in OPEN_SECRETS {
        let secret = doorkeeper.secret(claimed.access_key, open_secret).await?;
        for path in &paths {
            let expected = sign(&secret, &text_to_sign(head, claimed.time, path, &query));
            if is_same(&expected, claimed.signature) {
                return Ok(Credentials {
                    access_key: claimed.access_key.to_owned(),
                    secret_key: secret.into(),
                });
            }
        }
    }
    Err(s3_error!(SignatureDoesNotMatch, "The signature does not match the request and the secret key."))
}

pub fn sign(secret: &str, text: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    base64(hmac::sign(&key, text).as_ref())
}

fn in_query<'a>(query: &'a Query, signature: &'a str, now: u64) -> S3Result<ClaimedSignature<'a>> {
    let malformed =
        || s3_error!(InvalidRequest, "A presigned URL needs AWSAccessKeyId, and Expires in seconds.");
    // The signature does not cover these, so any holder of an upload's URL could add them.
    if let Some(name) = query.names().find(|name| matches!(*name, "retention" | "legal-hold")) {
        return Err(s3_error!(AccessDenied, "A presigned URL for ?{name} needs Signature Version 4."));
    }
    let access_key = query.get("AWSAccessKeyId").ok_or_else(malformed)?;
    let time = query.get("Expires").ok_or_else(malformed)?;
    let expires: u64 = time.parse().map_err(|_| malformed())?;
    if expires <= now {
        return Err(s3_error!(AccessDenied, "Request has expired"));
    }
    Ok(ClaimedSignature { access_key, signature, time })
}

fn in_header(headers: &HeaderMap, now: u64) -> S3Result<ClaimedSignature<'_>> {
    let credentials = header(headers, "authorization").and_then(|text| text.strip_prefix("AWS "));
    let (access_key, signature) = credentials
        .and_then(|text| text.split_once(':'))
        .ok_or_else(|| s3_error!(InvalidRequest, "The Authorization header is not AWS KEY:SIGNATURE."))?;
    // `x-amz-date` is signed among the headers, and leaves the line of the date empty.
    let (date, time) = match (header(headers, "x-amz-date"), header(headers, "date")) {
        (Some(date), _) => (date, ""),
        (None, Some(date)) => (date, date),
        (None, None) => return Err(s3_error!(InvalidRequest, "The request has no Date or x-amz-date.")),
    };
    // A presigned URL signs its expiry in the place of the date, and would last for ever if any text passed here.
    let signed_at = signing_time(date)
        .ok_or_else(|| s3_error!(AccessDenied, "The Date or x-amz-date header is not a valid date."))?;
    if signed_at.abs_diff(now) > MAX_SKEW_SECS.into() {
        return Err(s3_error!(RequestTimeTooSkewed, "The client's clock is off by more than 15 minutes."));
    }
    Ok(ClaimedSignature { access_key, signature, time })
}

/// Seconds since the epoch, of an HTTP date or of one in ISO 8601, as version 4 writes it.
fn signing_time(date: &str) -> Option<u64> {
    match date.parse::<jiff::Timestamp>() {
        Ok(time) => u64::try_from(time.as_second()).ok(),
        Err(_) => conditions::seconds(date),
    }
}

/// A repeated header or parameter is signed with all its values, so none can be added.
fn text_to_sign(head: &Parts, time: &str, path: &str, query: &Query) -> Vec<u8> {
    let values = |name: &str| {
        let values: Vec<&[u8]> =
            head.headers.get_all(name).iter().map(|value| value.as_bytes().trim_ascii()).collect();
        values.join(&b',')
    };
    let mut lines =
        vec![head.method.as_str().into(), values("content-md5"), values("content-type"), time.into()];

    let mut names: Vec<&str> = head.headers.keys().map(|name| name.as_str()).collect();
    names.retain(|name| name.starts_with("x-amz-"));
    names.sort_unstable();
    for name in names {
        lines.push([name.as_bytes(), b":", &values(name)].concat());
    }

    let mut resource = path.to_owned();
    let mut separator = '?';
    for signed in SIGNED_PARAMETERS {
        for (name, value) in query.iter().filter(|(name, _)| *name == signed) {
            let equals = if value.is_empty() { "" } else { "=" };
            resource += &format!("{separator}{name}{equals}{value}");
            separator = '&';
        }
    }
    lines.push(resource.into());
    lines.join(&b'\n')
}

#[cfg(test)]
mod tests {
    use s3s::S3ErrorCode;
    use warp::http::Request;

    use super::*;

    const DATE: &str = "Tue, 27 Mar 2007 19:36:42 +0000";
    const DATE_SECS: u64 = 1_175_024_202;

    fn head(method: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().method(method).header("authorization", "AWS key:0");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn the_example_of_the_aws_documentation_gets_its_signature() {
        let text = text_to_sign(&head("GET", &[]), DATE, "/johnsmith/photos/puppy.jpg", &Query::default());
        assert_eq!(sign("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", &text), "bWq2s1WEIj+Ydj0vQ697zp+IXMU=");
    }

    #[test]
    fn headers_and_parameters_are_signed_in_order_and_with_every_value() {
        let headers =
            [("x-amz-meta-b", "1"), ("content-type", "a/b"), ("x-amz-acl", "c"), ("x-amz-meta-b", "2")];
        let query = Query::parse(Some("versionId=a%20b&prefix=p&acl&acl"));
        let text = text_to_sign(&head("PUT", &headers), "9", "/b/k", &query);
        assert_eq!(text, b"PUT\n\na/b\n9\nx-amz-acl:c\nx-amz-meta-b:1,2\n/b/k?acl&acl&versionId=a b");
    }

    #[test]
    fn a_presigned_url_cannot_be_turned_into_one_that_locks_its_object() {
        for name in ["retention", "legal-hold"] {
            let query = Query::parse(Some(&format!("AWSAccessKeyId=key&Expires=100&{name}")));
            assert!(in_query(&query, "0", 99).is_err(), "{name}");
        }
    }

    #[test]
    fn a_signature_in_a_header_needs_a_real_date() {
        for name in ["date", "x-amz-date"] {
            let accepts = |date: &str| in_header(&head("GET", &[(name, date)]).headers, DATE_SECS).is_ok();
            assert!(accepts("20070327T193642Z"));
            assert!(accepts("Tue, 27 Mar 2007 19:36:42 UTC"));
            assert!(!accepts("20070326T193642Z"));
            assert!(!accepts(&DATE_SECS.to_string()));
        }
    }

    #[test]
    fn a_signature_expires() {
        for (name, signed_time) in [("date", DATE), ("x-amz-date", "")] {
            let headers = head("GET", &[(name, DATE)]).headers;
            assert_eq!(in_header(&headers, DATE_SECS + 900).unwrap().time, signed_time);
            let late = in_header(&headers, DATE_SECS + 901).err().unwrap();
            assert_eq!(*late.code(), S3ErrorCode::RequestTimeTooSkewed);
        }
        let query = Query::parse(Some("AWSAccessKeyId=key&Expires=100"));
        assert!(in_query(&query, "0", 99).is_ok());
        assert!(in_query(&query, "0", 100).is_err());
    }
}
