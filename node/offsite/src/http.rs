//! The HTTP client for addresses that an admin gave.

use std::time::{Duration, SystemTime};

use anyhow::{Result, anyhow};
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

use crate::trust;

const CONNECT_WITHIN: Duration = Duration::from_secs(15);

pub fn client() -> Result<reqwest::Client> {
    Ok(builder().build()?)
}

pub fn builder() -> reqwest::ClientBuilder {
    let builder = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    let authorities = trust::displaced_authorities();
    let authorities = authorities.iter().filter_map(|der| reqwest::Certificate::from_der(der).ok());
    builder.tls_certs_merge(authorities).connect_timeout(CONNECT_WITHIN).user_agent("KeplerFS")
}

/// The cause of a failed request, without its URL, which may hold a secret.
pub fn cause(error: reqwest::Error) -> anyhow::Error {
    anyhow!("{}", anyhow::Error::new(error.without_url()).root_cause())
}

/// The wait that a `Retry-After` header asks for. A date counts from the response's own `Date`, because clocks may differ.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let value = text(RETRY_AFTER)?;
    if let Ok(secs) = value.parse() {
        return Some(Duration::from_secs(secs));
    }
    let until = httpdate::parse_http_date(value).ok()?;
    let sent = text(DATE).and_then(|date| httpdate::parse_http_date(date).ok());
    Some(until.duration_since(sent.unwrap_or_else(SystemTime::now)).unwrap_or_default())
}
