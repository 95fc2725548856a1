//! CORS: which web pages may use a bucket. The rules are an attribute of the bucket's folder marker.

use kepler_service::{Freshness, GuardedServices, ReadError};
use kepler_types::attributes::Attributes;
use s3s::dto::{CORSConfiguration, CORSRule};
use s3s::{S3Result, s3_error};
use warp::http::request::Parts;
use warp::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use warp::reply::Response;

use crate::access::Asker;
use crate::hosts::Hosts;
use crate::{buckets, names};

/// The attribute that holds the rules, as JSON.
const RULES: &str = "cors";

/// The most rules of a bucket, as AWS has it.
const MOST_RULES: usize = 100;

fn read(attributes: &Attributes) -> Option<Vec<CORSRule>> {
    let rules: CORSConfiguration = serde_json::from_slice(attributes.get(RULES)?).ok()?;
    Some(rules.cors_rules)
}

/// The rules of a bucket; none if it does not exist.
async fn rules(services: &GuardedServices, bucket: &str) -> Result<Vec<CORSRule>, ReadError> {
    let Ok(folder) = names::folder(bucket) else { return Ok(Vec::new()) };
    match services.look_up(&folder, Freshness::Acknowledged).await {
        Ok((marker, _)) => {
            Ok(marker.content.and_then(|content| read(&content.attributes)).unwrap_or_default())
        }
        Err(ReadError::NotFound(_)) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

pub async fn get(asker: &Asker, bucket: &str) -> S3Result<Vec<CORSRule>> {
    let rules = read(&buckets::attributes(asker, bucket).await?);
    rules.ok_or_else(|| s3_error!(NoSuchCORSConfiguration, "The bucket has no CORS rules."))
}

/// Replaces or removes the rules of a bucket.
pub async fn set(asker: &Asker, bucket: &str, rules: Option<CORSConfiguration>) -> S3Result<()> {
    if rules.as_ref().is_some_and(|rules| !(1..=MOST_RULES).contains(&rules.cors_rules.len())) {
        return Err(s3_error!(MalformedXML, "A bucket has 1 to {MOST_RULES} CORS rules."));
    }
    let json = rules.map(|rules| serde_json::to_vec(&rules).expect("the rules are text and numbers"));
    let edit = |attributes: &mut Attributes| {
        attributes.remove(RULES);
        let inserted = json.clone().map_or(Ok(()), |json| attributes.insert(RULES, json));
        inserted.map_err(|_| {
            s3_error!(InvalidRequest, "A bucket's CORS rules, tags and policy are limited to 8 KiB.")
        })
    };
    buckets::change(asker, bucket, edit).await
}

/// Whether a text matches a pattern in which one `*` stands for anything.
fn fits(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((before, after)) => {
            text.len() >= before.len() + after.len() && text.starts_with(before) && text.ends_with(after)
        }
    }
}

/// The CORS headers for a request from `origin`, if a rule allows it.
fn headers_for(rules: &[CORSRule], origin: &str, method: &str, headers: &str) -> Option<HeaderMap> {
    let asked: Vec<String> = headers
        .split(',')
        .map(|name| name.trim().to_ascii_lowercase())
        .filter(|name| !name.is_empty())
        .collect();
    let rule = rules.iter().find(|rule| {
        let takes = |name: &String| {
            rule.allowed_headers.iter().flatten().any(|pattern| fits(&pattern.to_ascii_lowercase(), name))
        };
        rule.allowed_origins.iter().any(|pattern| fits(pattern, origin))
            && rule.allowed_methods.iter().any(|allowed| allowed == method)
            && asked.iter().all(takes)
    })?;
    let mut answer = HeaderMap::new();
    let mut set = |name: HeaderName, value: String| {
        if let Ok(value) = HeaderValue::from_str(&value) {
            answer.insert(name, value);
        }
    };
    let to_all = rule.allowed_origins.iter().any(|pattern| pattern == "*");
    set(header::ACCESS_CONTROL_ALLOW_ORIGIN, if to_all { "*".to_owned() } else { origin.to_owned() });
    set(header::VARY, "Origin, Access-Control-Request-Headers, Access-Control-Request-Method".to_owned());
    set(header::ACCESS_CONTROL_ALLOW_METHODS, rule.allowed_methods.join(", "));
    if !asked.is_empty() {
        set(header::ACCESS_CONTROL_ALLOW_HEADERS, asked.join(", "));
    }
    if let Some(exposed) = &rule.expose_headers {
        set(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed.join(", "));
    }
    if let Some(seconds) = rule.max_age_seconds {
        set(header::ACCESS_CONTROL_MAX_AGE, seconds.to_string());
    }
    Some(answer)
}

/// The CORS headers for a request, if its bucket allows it.
pub async fn allowed(
    services: &GuardedServices,
    hosts: &Hosts,
    head: &Parts,
) -> Result<Option<HeaderMap>, ReadError> {
    let text = |name: HeaderName| head.headers.get(name).and_then(|value| value.to_str().ok());
    let Some(origin) = text(header::ORIGIN) else { return Ok(None) };
    let method = text(header::ACCESS_CONTROL_REQUEST_METHOD).unwrap_or(head.method.as_str());
    let asked = text(header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
    let Some(bucket) = hosts.target(head).ok().map(|target| target.bucket) else { return Ok(None) };
    Ok(headers_for(&rules(services, &bucket).await?, origin, method, asked))
}

/// Answers with the result of [`allowed`].
pub fn answer_preflight(allowed: Result<Option<HeaderMap>, ReadError>) -> Response {
    let mut response = Response::default();
    match allowed {
        Ok(Some(headers)) => *response.headers_mut() = headers,
        Ok(None) => *response.status_mut() = StatusCode::FORBIDDEN,
        Err(error) => {
            tracing::debug!(%error, "the CORS rules for a preflight cannot be read");
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_gives_the_headers() {
        let list = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<String>>();
        let rule = |origins: &[&str], methods: &[&str], headers: &[&str]| CORSRule {
            allowed_origins: list(origins),
            allowed_methods: list(methods),
            allowed_headers: Some(list(headers)),
            ..CORSRule::default()
        };
        let rules =
            [rule(&["https://*.example.com"], &["PUT", "GET"], &["Content-*"]), rule(&["*"], &["GET"], &[])];
        let allowed = |origin: &str, method: &str, headers: &str| {
            let answer = headers_for(&rules, origin, method, headers)?;
            Some(answer[header::ACCESS_CONTROL_ALLOW_ORIGIN].to_str().unwrap().to_owned())
        };
        assert_eq!(
            allowed("https://a.example.com", "PUT", "content-type").as_deref(),
            Some("https://a.example.com")
        );
        assert_eq!(allowed("https://a.example.com", "PUT", "x-other"), None);
        assert_eq!(allowed("https://evil.test", "GET", "").as_deref(), Some("*"));
        assert_eq!(allowed("https://evil.test", "PUT", ""), None);
        assert!(!fits("https://*.example.com", "https://.example.co") && !fits("ab*ba", "aba"));
    }
}
