//! Asks the CA when a certificate should be renewed (RFC 9773).

use std::time::Duration;

use anyhow::anyhow;
use base64_simd::URL_SAFE_NO_PAD;
use instant_acme::{CertificateIdentifier, Error};
use kepler_records::https::{Site, Window};
use kepler_types::time::UnixMillis;
use serde_json::Value;
use x509_parser::extensions::ParsedExtension;
use x509_parser::pem::Pem;

use super::authority::{self, Authority, FailedRequest};
use crate::quote::quote;

/// The node serves no newer certificate while it waits for the answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// The CA's advice on one certificate.
pub struct RenewalInfo {
    /// When to renew it.
    pub window: Window,
    /// The URL of a page that says why.
    pub explanation: Option<String>,
    pub retry_at: Option<UnixMillis>,
}

pub struct NoRenewalInfo {
    pub error: anyhow::Error,
    /// Whether a retry may soon succeed.
    pub is_temporary: bool,
}

impl Authority {
    /// The advice on the certificate in `pem`. `None` if the CA does not offer renewal information.
    ///
    /// # Errors
    /// The CA refused, could not be reached, or sent no valid window.
    pub async fn renewal_info(&self, site: &Site, pem: &[u8]) -> Result<Option<RenewalInfo>, NoRenewalInfo> {
        let Some(id) = identifier(pem) else { return Ok(None) };
        match tokio::time::timeout(ANSWER_WITHIN, self.fetch_renewal_info(site, &id)).await {
            Ok(Ok(info)) => Ok(info),
            Ok(Err(error)) => {
                let is_temporary = FailedRequest::behind(&error).is_some_and(FailedRequest::is_temporary);
                let error = match error {
                    Error::Json(_) | Error::Str(_) => {
                        anyhow!("the CA sent no valid window ({})", self.last_answer())
                    }
                    error => self.explain(error),
                };
                Err(NoRenewalInfo { error, is_temporary })
            }
            Err(_) => {
                let error = anyhow!("the CA did not answer within {} s", ANSWER_WITHIN.as_secs());
                Err(NoRenewalInfo { error, is_temporary: true })
            }
        }
    }

    async fn fetch_renewal_info(
        &self,
        site: &Site,
        id: &CertificateIdentifier<'_>,
    ) -> Result<Option<RenewalInfo>, Error> {
        let directory: Value = serde_json::from_slice(self.get(&site.directory).await?.body())?;
        let Some(base) = directory["renewalInfo"].as_str() else { return Ok(None) };
        let response = self.get(&format!("{}/{id}", base.trim_end_matches('/'))).await?;
        let info: Value = serde_json::from_slice(response.body())?;
        Ok(Some(RenewalInfo {
            window: window_in(&info).ok_or("window")?,
            explanation: info["explanationURL"].as_str().map(quote),
            retry_at: authority::retry_at(&response),
        }))
    }
}

/// The name by which the CA knows the first certificate in `pem`. `None` if that does not identify its issuer's key.
pub(super) fn identifier(pem: &[u8]) -> Option<CertificateIdentifier<'static>> {
    let leaf = Pem::iter_from_buffer(pem).map_while(Result::ok).find(|block| block.label == "CERTIFICATE")?;
    let leaf = leaf.parse_x509().ok()?;
    let issuer_key = leaf.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(CertificateIdentifier {
        authority_key_identifier: URL_SAFE_NO_PAD.encode_to_string(issuer_key.0).into(),
        serial: URL_SAFE_NO_PAD.encode_to_string(leaf.raw_serial()).into(),
    })
}

fn window_in(info: &Value) -> Option<Window> {
    let time = |edge: &str| info["suggestedWindow"][edge].as_str()?.parse().ok();
    Window::new(time("start")?, time("end")?)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyIdMethod, KeyPair};

    use super::*;

    /// The values are those of the example in RFC 9773. The serial number needs a leading zero.
    #[test]
    fn the_identifier_is_the_issuers_key_and_the_serial_number() {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.serial_number = Some(0x8765_4321_u64.into());
        params.use_authority_key_identifier_extension = true;
        params.key_identifier_method = KeyIdMethod::PreSpecified(
            b"\x69\x88\x5b\x6b\x87\x46\x40\x41\xe1\xb3\x7b\x84\x7b\xa0\xae\x2c\xde\x01\xc8\xd4".to_vec(),
        );
        let pem = key.serialize_pem() + &params.self_signed(&key).unwrap().pem();
        assert_eq!(identifier(pem.as_bytes()).unwrap().to_string(), "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE");
    }
}
