//! The HTTP client for addresses that an admin gave.

use std::time::Duration;

use anyhow::{Result, anyhow};

const CONNECT_WITHIN: Duration = Duration::from_secs(15);

pub fn client() -> Result<reqwest::Client> {
    Ok(builder().build()?)
}

pub fn builder() -> reqwest::ClientBuilder {
    let builder = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    builder.connect_timeout(CONNECT_WITHIN).user_agent("KeplerFS")
}

/// The cause of a failed request, without its URL, which may hold a secret.
pub fn cause(error: reqwest::Error) -> anyhow::Error {
    anyhow!("{}", anyhow::Error::new(error.without_url()).root_cause())
}
