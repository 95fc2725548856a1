//! Orders a certificate by ACME (RFC 8555), with the challenge TLS-ALPN-01 (RFC 8737). That needs no port but the one for https.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use hyper::http::{Request, Response, header};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error, HttpClient, Identifier,
    NewAccount, NewOrder, OrderStatus, RetryPolicy,
};
use kepler_base::config::Certificate;
use kepler_records::https::{ORDER_WITHIN, Site};
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;

use crate::http;

/// The directory of Let's Encrypt.
pub const DEFAULT_DIRECTORY: &str = instant_acme::LetsEncrypt::Production.url();

/// The ALPN name by which a CA asks for the answer to a challenge.
pub const CHALLENGE_PROTOCOL: &[u8] = b"acme-tls/1";

const MAX_RESPONSE_BYTES: usize = 256 << 10;

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(ORDER_WITHIN);

/// What an order needs stored before it goes on.
pub enum Step {
    /// The credentials of a new account; `None` if the CA no longer accepts the stored one.
    Account(Option<Vec<u8>>),
    /// The digest for [`challenge_certificate`].
    Challenge([u8; 32]),
}

/// A new certificate.
pub struct Obtained {
    /// The private key and the chain.
    pub pem: String,
    /// The start of its validity.
    pub from: UnixMillis,
    /// The end of its validity.
    pub until: UnixMillis,
}

/// A client of a certificate authority (CA).
#[derive(Clone)]
pub struct Authority {
    client: reqwest::Client,
    retry_at: Arc<Mutex<Option<UnixMillis>>>,
}

impl Authority {
    /// A client for the CA of `site`. It sends nothing yet.
    ///
    /// # Errors
    /// The directory's URL or certificates are malformed.
    pub fn new(site: &Site) -> Result<Self> {
        let url = site.directory.parse::<hyper::Uri>();
        ensure!(
            url.is_ok_and(|url| url.scheme_str() == Some("https")),
            "the ACME directory must be an https URL"
        );
        let mut builder = http::builder().https_only(true);
        if let Some(pem) = &site.directory_ca {
            let roots = reqwest::Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
            ensure!(!roots.is_empty(), "the directory's CA has no certificate in PEM");
            builder = builder.tls_certs_only(roots);
        }
        Ok(Self { client: builder.build()?, retry_at: Arc::default() })
    }

    /// The time before which the CA has asked not to be tried again.
    pub fn retry_at(&self) -> Option<UnixMillis> {
        *self.retry_at.lock()
    }

    /// Orders a certificate with the stored `account`, or with a new one.
    ///
    /// # Errors
    /// The CA refused or could not be reached, or `store` failed.
    pub async fn order<F>(
        &self,
        site: &Site,
        account: Option<Vec<u8>>,
        store: impl Fn(Step) -> F,
    ) -> Result<Obtained>
    where
        F: Future<Output = Result<()>>,
    {
        let builder = Account::builder_with_http(Box::new(self.clone()));
        let account = match account {
            Some(stored) => {
                builder.from_credentials(serde_json::from_slice(&stored)?).await.map_err(refusal)?
            }
            None => {
                let contact = site.email.as_ref().map(|email| format!("mailto:{email}"));
                let contact = contact.as_deref();
                let new = NewAccount {
                    contact: contact.as_slice(),
                    terms_of_service_agreed: true,
                    only_return_existing: false,
                };
                let (account, credentials) =
                    builder.create(&new, site.directory.clone(), None).await.map_err(refusal)?;
                store(Step::Account(Some(serde_json::to_vec(&credentials)?))).await?;
                account
            }
        };
        let order = account.new_order(&NewOrder::new(&[Identifier::Dns(site.name.clone())])).await;
        if let Err(Error::Api(problem)) = &order
            && problem
                .r#type
                .as_ref()
                .is_some_and(|kind| kind.ends_with(":accountDoesNotExist") || kind.ends_with(":unauthorized"))
        {
            store(Step::Account(None)).await?;
        }
        let mut order = order.map_err(refusal)?;
        prove(&mut order, &site.name, store).await?;
        let key = order.finalize().await.map_err(refusal)?;
        let chain = order.poll_certificate(&POLLING).await.map_err(refusal)?;
        let (_, leaf) =
            x509_parser::pem::parse_x509_pem(chain.as_bytes()).context("the CA sent no certificate")?;
        let validity = leaf.parse_x509().context("the CA sent a malformed certificate")?.validity().clone();
        let [from, until] =
            [validity.not_before, validity.not_after].map(|time| SystemTime::from(time.to_datetime()).into());
        Ok(Obtained { pem: key + &chain, from, until })
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse> {
        let (head, body) = request.into_parts();
        let host = head.uri.host().unwrap_or_default().to_owned();
        let request = Request::from_parts(head, body.collect().await?.to_bytes()).try_into()?;
        let response = self.client.execute(request).await;
        let response =
            response.map_err(|error| anyhow!("cannot reach the CA at {host}: {}", http::cause(error)))?;
        if !response.status().is_success() {
            let value = response.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
            *self.retry_at.lock() = value.and_then(|value| retry_at(value, SystemTime::now()));
        }
        Ok(Response::<reqwest::Body>::from(response)
            .map(|body| Limited::new(body, MAX_RESPONSE_BYTES))
            .into())
    }
}

impl HttpClient for Authority {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let sending = self.clone().send(request);
        Box::pin(async move { sending.await.map_err(|error| Error::Other(error.into())) })
    }
}

/// Has the CA check that `name` leads to this cluster, unless it has done so lately.
async fn prove<F>(order: &mut instant_acme::Order, name: &str, store: impl Fn(Step) -> F) -> Result<()>
where
    F: Future<Output = Result<()>>,
{
    if let Some(mut pending) = order.authorizations().next().await.transpose().map_err(refusal)?
        && pending.status == AuthorizationStatus::Pending
    {
        let mut challenge =
            pending.challenge(ChallengeType::TlsAlpn01).context("the CA does not offer TLS-ALPN-01")?;
        let digest = challenge.key_authorization().digest().as_ref().try_into()?;
        store(Step::Challenge(digest)).await?;
        challenge.set_ready().await.map_err(refusal)?;
    }
    let mut problem = match order.poll_ready(&POLLING).await {
        Ok(OrderStatus::Ready) => return Ok(()),
        Ok(_) => None,
        Err(Error::Api(problem)) => Some(problem),
        Err(error) => return Err(refusal(error)),
    };
    if let Some(Ok(failed)) = order.authorizations().next().await {
        problem = failed.challenges.iter().find_map(|challenge| challenge.error.clone()).or(problem);
    }
    let detail = problem.and_then(|problem| problem.detail).unwrap_or_else(|| "it gave no reason".to_owned());
    bail!(
        "the CA could not verify {name} ({detail}): the name must resolve to your public address, and your router must \
         forward TCP port 443 to a node's HTTP port (3000 by default)"
    )
}

/// The certificate that answers a challenge.
///
/// # Errors
/// No key could be generated.
pub fn challenge_certificate(name: &str, digest: &[u8; 32]) -> Result<Certificate> {
    let (key, mut params) = (rcgen::KeyPair::generate()?, rcgen::CertificateParams::new([name.to_owned()])?);
    params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(digest));
    let pem = key.serialize_pem() + &params.self_signed(&key)?.pem();
    Certificate::from_pem(pem.as_bytes(), CHALLENGE_PROTOCOL)
}

fn refusal(error: Error) -> anyhow::Error {
    match error {
        Error::Api(problem) => {
            anyhow!("the CA refused: {}", problem.detail.or(problem.r#type).unwrap_or_default())
        }
        Error::Json(_) => anyhow!("the CA's answer is not ACME: check the URL of the directory"),
        error => anyhow!("{error}"),
    }
}

/// The time in a `Retry-After` header.
fn retry_at(value: &str, now: SystemTime) -> Option<UnixMillis> {
    let time = match value.parse() {
        Ok(secs) => now.checked_add(Duration::from_secs(secs)),
        Err(_) => httpdate::parse_http_date(value).ok(),
    };
    time.map(UnixMillis::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_a_number_of_seconds_or_a_date() {
        let times = ["60", "Thu, 01 Jan 1970 00:01:00 GMT", "soon", "18446744073709551615"];
        let minute = Some(UnixMillis(60_000));
        assert_eq!(times.map(|value| retry_at(value, SystemTime::UNIX_EPOCH)), [minute, minute, None, None]);
    }
}
