//! The answer of an S3 server. A refusal becomes an error that quotes the server, with advice where the cause is clear.

use anyhow::{Result, bail};
use bytes::Bytes;
use reqwest::StatusCode;
use rusty_s3::Credentials;

use crate::quote::{quote, start_of, unescape, without_markup};

/// A shorter key id is likely to be an ordinary word, such as `backup`.
const MIN_HIDDEN_KEY_ID: usize = 12;

/// Garage, for one, reports an exceeded quota as `AccessDenied`, so only the message shows it.
const SIGNS_OF_FULL: [&str; 5] =
    ["quota", "storage cap exceeded", "is full", "no space", "insufficient storage"];

#[derive(Clone)]
pub struct Answer {
    pub status: StatusCode,
    /// The header `x-amz-bucket-region`.
    pub region: Option<String>,
    pub body: Bytes,
}

impl Answer {
    /// S3's error code; empty if there is none.
    pub fn code(&self) -> String {
        let code = self.element("Code");
        code.filter(|code| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric()))
            .unwrap_or_default()
    }

    /// Whether the request should be repeated.
    pub fn is_passing(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504) || self.code() == "RequestTimeout"
    }

    /// The region that the server names in a refusal that a wrong region can cause.
    pub fn wanted_region(&self) -> Option<String> {
        if !matches!(self.status.as_u16(), 301 | 307 | 400) && self.code() != "SignatureDoesNotMatch" {
            return None;
        }
        let in_message = || Some(self.message().split_once("expecting '")?.1.split_once('\'')?.0.to_owned());
        let is_valid = |region: &String| {
            (1..64).contains(&region.len())
                && region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        };
        [self.region.clone(), self.element("Region"), in_message()].into_iter().flatten().find(is_valid)
    }

    /// Whether the server refuses a bucket's name in the path.
    pub fn wants_virtual_host(&self) -> bool {
        let message = self.element("Message").unwrap_or_default().to_lowercase().replace('-', " ");
        let code = self.code();
        message.contains("virtual host")
            || ["SecondLevelDomain", "PathStyle", "VirtualHost"].iter().any(|sign| code.starts_with(sign))
    }

    pub fn into_body(self, credentials: &Credentials) -> Result<Bytes> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let advice = self.advice().map(|advice| format!("; {advice}")).unwrap_or_default();
        bail!("the S3 server answered {}{advice}", self.quote(credentials))
    }

    /// The status, code and message, without the credentials.
    pub fn quote(&self, credentials: &Credentials) -> String {
        let message = quote(&hide_secrets(&self.message(), credentials));
        let parts = [self.status.to_string(), self.code(), message.trim_end_matches('.').to_owned()];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
    }

    /// S3's error message, or the text of another server's page. The other fields of an S3 error repeat the request.
    fn message(&self) -> String {
        match self.element("Message") {
            Some(message) => unescape(&message),
            None if self.element("Code").is_some() => String::new(),
            None => without_markup(&start_of(&self.body)),
        }
    }

    fn element(&self, name: &str) -> Option<String> {
        if self.status.is_success() {
            return None;
        }
        let text = start_of(&self.body);
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        Some(rest.split_once(&format!("</{name}>"))?.0.to_owned())
    }

    fn advice(&self) -> Option<&'static str> {
        let code = self.code();
        let message = self.message().to_lowercase();
        let is_full = code.contains("Quota")
            || code.contains("Full")
            || SIGNS_OF_FULL.iter().any(|sign| message.contains(sign));
        Some(match (self.status.as_u16(), &*code) {
            (429, _) | (_, "SlowDown") => "the server keeps failing or throttling",
            (status, _) if status == 507 || is_full => "the target is full or over its quota",
            // Backblaze B2 also caps each day's downloads and requests.
            _ if message.contains("cap exceeded") => {
                "the account has reached a daily cap, so raise that at the provider, or wait a day"
            }
            _ if self.wants_virtual_host() => {
                "give the server's host name, and begin the target with s3+vhost:"
            }
            (_, "ExpiredToken") => "the temporary credentials have expired, so use a permanent key",
            (300..=399, _) => "redirects are not followed, so give the address of the bucket's region",
            (_, "RequestTimeTooSkewed") => "check the node's clock",
            (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken") => {
                "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and any AWS_SESSION_TOKEN"
            }
            (401, _) | (403, "" | "AccessDenied") => {
                "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, their permissions, and the node's clock"
            }
            _ if self.is_passing() => "the server keeps failing or throttling",
            (404 | 405, _)
            | (400, "" | "AuthorizationQueryParametersError" | "AuthorizationHeaderMalformed") => {
                "check the target's address and AWS_DEFAULT_REGION"
            }
            _ => return None,
        })
    }
}

/// Replaces each word that holds a credential or a part of a signed URL.
fn hide_secrets(text: &str, credentials: &Credentials) -> String {
    let key_id = Some(credentials.key()).filter(|id| id.len() >= MIN_HIDDEN_KEY_ID);
    let mut text = text.to_owned();
    for secret in [Some(credentials.secret()), credentials.token(), key_id].into_iter().flatten() {
        if !secret.is_empty() {
            text = text.replace(secret, "[hidden]");
        }
    }
    let is_signed = |word: &str| word.to_lowercase().contains("x-amz-") && word.contains(['=', '%']);
    let words = text.split_whitespace().map(|word| if is_signed(word) { "[hidden]" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(status: u16, body: &str) -> String {
        let answer = Answer {
            status: StatusCode::from_u16(status).unwrap(),
            region: None,
            body: body.to_owned().into(),
        };
        let credentials = Credentials::new_with_token("the-id-of-the-key", "the secret", "the-token");
        answer.into_body(&credentials).unwrap_err().to_string()
    }

    fn refusal(status: u16, code: &str, message: &str) -> String {
        error(
            status,
            &format!("<Error><Code>{code}</Code><Message>{message}</Message><HostId>x</HostId></Error>"),
        )
    }

    #[test]
    fn a_full_bucket_is_not_blamed_on_the_credentials() {
        assert_eq!(
            refusal(403, "AccessDenied", "Forbidden: Bucket size quota is reached"),
            "the S3 server answered 403 Forbidden: AccessDenied: Forbidden: Bucket size quota is reached; the target is \
             full or over its quota"
        );
        for full in [
            refusal(403, "AccessDenied", "Storage cap exceeded."),
            refusal(400, "XMinioAdminBucketQuotaExceeded", ""),
            error(507, ""),
        ] {
            assert!(full.ends_with("; the target is full or over its quota"), "{full}");
        }
        assert!(refusal(403, "AccessDenied", "Access Denied.").contains("Denied; check AWS_ACCESS_KEY_ID"));
    }

    #[test]
    fn a_cap_on_downloads_is_not_a_full_bucket() {
        let message = "Cannot download file, download bandwidth or transaction (Class B) cap exceeded.";
        let refused = refusal(403, "AccessDenied", message);
        assert!(refused.contains("; the account has reached a daily cap"), "{refused}");
    }

    #[test]
    fn an_unknown_refusal_is_quoted_without_a_guess() {
        assert_eq!(
            refusal(403, "AccountProblem", "Pay\nthe &quot;bill&quot;."),
            "the S3 server answered 403 Forbidden: AccountProblem: Pay the \"bill\""
        );
        assert!(
            error(413, "<html><h1>Too large for nginx</h1></html>").ends_with("Large: Too large for nginx")
        );
        assert!(refusal(409, "Long", &"x".repeat(5_000)).len() < 400);
    }

    #[test]
    fn a_quote_has_no_credentials() {
        let message = "the-id-of-the-key, the secret, the-token at /a?b=c&amp;X-Amz-Signature=0f refused";
        assert!(
            refusal(409, "Echo", message).ends_with("Echo: [hidden], [hidden], [hidden] at [hidden] refused")
        );
        assert!(
            error(409, "<Error><Code>Echo</Code><StringToSign>0f</StringToSign></Error>").ends_with(": Echo")
        );
    }
}
