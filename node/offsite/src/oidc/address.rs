//! The addresses of a provider. The client secret and the tokens travel only by https, or stay on this machine.

use std::net::IpAddr;

use reqwest::Url;

use super::{IssuerUrl, ProviderFailure};
use crate::quote::quote;
use crate::webhook::as_pasted;

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

const MAX_ISSUER_BYTES: usize = 512;

impl IssuerUrl {
    /// Reads an issuer. It may lack its scheme, or be the address of the discovery document.
    ///
    /// # Errors
    /// Why it is no issuer.
    pub fn parse(typed: &str) -> Result<Self, String> {
        let text = as_pasted(typed).trim_end_matches('/');
        let text = text.strip_suffix(DISCOVERY_PATH).unwrap_or(text);
        let text = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
        let url = plain_url(&text).ok_or("the issuer must be an address such as https://auth.example.org")?;
        if url.scheme() != "https" && !is_loopback(&url) {
            return Err("the issuer must use https, unless it is on localhost".to_owned());
        }
        Ok(Self(url))
    }

    /// The host, by which users know their provider.
    pub fn host(&self) -> &str {
        self.0.host_str().unwrap_or_default()
    }

    pub(super) fn discovery_url(&self) -> String {
        format!("{}{DISCOVERY_PATH}", without_slash(&self.0))
    }

    /// Whether `named` is this issuer. Providers differ in whether theirs ends in a slash.
    pub(super) fn is_named_by(&self, named: &str) -> bool {
        plain_url(named).is_some_and(|named| without_slash(&named) == without_slash(&self.0))
    }

    /// An address from the discovery document. A provider elsewhere must not send the node to its own machine by plain HTTP.
    pub(super) fn endpoint(&self, named: &str) -> Result<Url, ProviderFailure> {
        let is_safe = |url: &Url| url.scheme() == "https" || is_loopback(url) && is_loopback(&self.0);
        Url::parse(named).ok().filter(is_safe).ok_or_else(|| {
            let named = quote(named);
            ProviderFailure(format!(
                "the provider names {named}, which is no https address: check its proxy's headers"
            ))
        })
    }
}

/// A URL with nothing but a host and a path.
fn plain_url(text: &str) -> Option<Url> {
    if text.len() > MAX_ISSUER_BYTES || text.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return None;
    }
    let url = Url::parse(text).ok()?;
    let has_credentials = !url.username().is_empty() || url.password().is_some();
    (url.has_host() && !has_credentials && url.query().is_none() && url.fragment().is_none()).then_some(url)
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    is_local && matches!(url.scheme(), "http" | "https")
}

fn without_slash(url: &Url) -> &str {
    url.as_str().trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_read_as_people_paste_it() {
        for typed in [
            "https://auth.example.org/realms/home",
            " \"https://Auth.Example.org:443/realms/home/\"\r\n",
            "auth.example.org/realms/home",
            "<https://auth.example.org/realms/home/.well-known/openid-configuration>",
        ] {
            let issuer = IssuerUrl::parse(typed).unwrap();
            assert_eq!(
                issuer.discovery_url(),
                format!("https://auth.example.org/realms/home{DISCOVERY_PATH}")
            );
            assert!(issuer.is_named_by("https://auth.example.org/realms/home/"));
            assert!(!issuer.is_named_by("https://auth.example.org/realms/work"));
            assert!(!issuer.is_named_by("https://auth.example.org/realms/\nhome"));
        }
        let long = format!("https://a.example/{}", "a".repeat(MAX_ISSUER_BYTES));
        for typed in
            ["", "a b", "https://me:pw@a.example", "https://a.example/?a=b", "ftp://localhost", &long]
        {
            assert!(IssuerUrl::parse(typed).is_err(), "{typed}");
        }
    }

    #[test]
    fn plain_http_stays_on_this_machine() {
        assert!(IssuerUrl::parse("http://192.168.1.2").is_err_and(|why| why.contains("https")));
        let local = IssuerUrl::parse("http://[::1]:9091").unwrap();
        assert!(local.endpoint("http://localhost:9091/token").is_ok());
        assert!(local.endpoint("http://a.example/token").is_err());
        let remote = IssuerUrl::parse("https://a.example").unwrap();
        assert!(remote.endpoint("https://b.example/token").is_ok());
        for unsafe_url in ["http://127.0.0.1:3000/v1/files", "http://a.example/token", "javascript:alert(1)"]
        {
            assert!(remote.endpoint(unsafe_url).is_err(), "{unsafe_url}");
        }
    }
}
