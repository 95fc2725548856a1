//! Orders a certificate by ACME (RFC 8555), with the challenge TLS-ALPN-01 (RFC 8737). That needs no port but the one for https.
//!
//! The private key is stored before the CA is asked to sign it, so that an issued certificate can always be downloaded later.

mod authority;
mod renewal_info;

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeType, Error, Identifier, NewAccount, NewOrder, Order, OrderStatus,
    Problem, RetryPolicy,
};
use kepler_base::config::Certificate;
use kepler_records::https::{ORDER_WITHIN, Site};
use kepler_types::time::UnixMillis;

pub use self::authority::Authority;
use self::authority::FailedRequest;
pub use self::renewal_info::{NoRenewalInfo, RenewalInfo};

/// The directory of Let's Encrypt.
pub const DEFAULT_DIRECTORY: &str = instant_acme::LetsEncrypt::Production.url();

/// The ALPN name by which a CA asks for the answer to a challenge.
pub const CHALLENGE_PROTOCOL: &[u8] = b"acme-tls/1";

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(ORDER_WITHIN);

/// The pauses before a download is tried again within one attempt.
const DOWNLOAD_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];

const RESOLVE_WITHIN: Duration = Duration::from_secs(5);

/// What earlier attempts have stored.
#[derive(Default)]
pub struct Previous {
    /// The credentials of the account.
    pub account: Option<Vec<u8>>,
    /// An order of that account whose certificate may have been issued.
    pub order: Option<KeyedOrder>,
    /// The certificate to be replaced, in PEM.
    pub certificate: Option<Vec<u8>>,
}

/// An order, and the key that its certificate is for.
#[derive(Clone)]
pub struct KeyedOrder {
    pub url: String,
    /// The private key in PEM.
    pub key: String,
}

/// What an order needs stored before it goes on.
pub enum Step {
    /// The credentials of a new account; `None` if the CA no longer accepts the stored one.
    Account(Option<Vec<u8>>),
    /// The digest for [`challenge_certificate`].
    Challenge([u8; 32]),
    /// The order that is about to be finalized.
    Finalize(KeyedOrder),
}

pub struct NewCertificate {
    /// The private key and the chain.
    pub pem: String,
    /// The start of its validity.
    pub from: UnixMillis,
    /// The end of its validity.
    pub until: UnixMillis,
    pub order_url: String,
}

impl Authority {
    /// Resumes the previous order if the CA has accepted its key, and otherwise places a new one.
    ///
    /// # Errors
    /// The CA refused or could not be reached, or `store` failed.
    pub async fn order<F>(
        &self,
        site: &Site,
        previous: Previous,
        store: impl Fn(Step) -> F,
    ) -> Result<NewCertificate>
    where
        F: Future<Output = Result<()>>,
    {
        let account = self.account(site, previous.account, &store).await?;
        if let Some(KeyedOrder { url, key }) = previous.order
            && let Some(order) = self.resume(&account, url).await?
        {
            return self.download(order, key).await;
        }
        let order = new_order(&account, &site.name, previous.certificate.as_deref()).await;
        if let Err(error) = &order
            && FailedRequest::behind(error)
                .is_some_and(|failed| matches!(&*failed.kind, "accountDoesNotExist" | "unauthorized"))
        {
            store(Step::Account(None)).await?;
        }
        let mut order = order.map_err(|error| self.explain(error))?;
        self.prove(&mut order, &site.name, &store).await?;
        let (key, request) = signing_request(&site.name)?;
        store(Step::Finalize(KeyedOrder { url: order.url().to_owned(), key: key.clone() })).await?;
        order.finalize_csr(&request).await.map_err(|error| self.explain(error))?;
        self.download(order, key).await
    }

    /// The `stored` account, or a new one.
    async fn account<F>(
        &self,
        site: &Site,
        stored: Option<Vec<u8>>,
        store: impl Fn(Step) -> F,
    ) -> Result<Account>
    where
        F: Future<Output = Result<()>>,
    {
        let builder = Account::builder_with_http(Box::new(self.clone()));
        if let Some(stored) = stored {
            let credentials = serde_json::from_slice(&stored)?;
            return builder.from_credentials(credentials).await.map_err(|error| self.explain(error));
        }
        let contact = site.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let new = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) =
            builder.create(&new, site.directory.clone(), None).await.map_err(|error| self.explain(error))?;
        store(Step::Account(Some(serde_json::to_vec(&credentials)?))).await?;
        Ok(account)
    }

    /// The order at `url`, unless the CA says that it will yield no certificate.
    async fn resume(&self, account: &Account, url: String) -> Result<Option<Order>> {
        match account.order(url).await {
            Ok(mut order) => {
                let is_accepted =
                    matches!(order.state().status, OrderStatus::Processing | OrderStatus::Valid);
                Ok(is_accepted.then_some(order))
            }
            Err(error) if FailedRequest::behind(&error).is_some_and(|failed| !failed.is_temporary()) => {
                Ok(None)
            }
            Err(error) => Err(self.explain(error)),
        }
    }

    /// Has the CA check that `name` leads to this cluster, unless it has done so lately.
    async fn prove<F>(&self, order: &mut Order, name: &str, store: impl Fn(Step) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>>,
    {
        if let Some(mut pending) =
            order.authorizations().next().await.transpose().map_err(|error| self.explain(error))?
            && pending.status == AuthorizationStatus::Pending
        {
            let mut challenge =
                pending.challenge(ChallengeType::TlsAlpn01).context("the CA does not offer TLS-ALPN-01")?;
            let digest = challenge.key_authorization().digest().as_ref().try_into()?;
            store(Step::Challenge(digest)).await?;
            match challenge.set_ready().await {
                Ok(()) => {}
                // A quick CA has the failed check in this answer already.
                Err(Error::Api(problem)) if authority::kind_of(&problem) != "badNonce" => {
                    return Err(unverified(name, Some(&problem)).await);
                }
                Err(error) => return Err(self.explain(error)),
            }
        }
        let mut problem = match order.poll_ready(&POLLING).await {
            Ok(OrderStatus::Ready) => return Ok(()),
            Ok(_) => None,
            Err(Error::Api(problem)) => Some(problem),
            Err(error) => return Err(self.explain(error)),
        };
        // The authorization was read before the challenge, so it does not have the error yet.
        if let Some(Ok(mut failed)) = order.authorizations().next().await
            && let Ok(failed) = failed.refresh().await
        {
            problem = failed.challenges.iter().find_map(|challenge| challenge.error.clone()).or(problem);
        }
        Err(unverified(name, problem.as_ref()).await)
    }

    /// Waits until the certificate of a finalized order is issued, and fetches it.
    async fn download(&self, mut order: Order, key: String) -> Result<NewCertificate> {
        let mut polled = order.poll_certificate(&POLLING).await;
        for pause in DOWNLOAD_PAUSES {
            let is_temporary = polled
                .as_ref()
                .err()
                .and_then(FailedRequest::behind)
                .is_some_and(FailedRequest::is_temporary);
            if !is_temporary || self.retry_at().is_some() {
                break;
            }
            tokio::time::sleep(pause).await;
            polled = order.poll_certificate(&POLLING).await;
        }
        let chain = polled.map_err(|error| self.explain(error)).context("fetch the certificate")?;
        let (_, leaf) = x509_parser::pem::parse_x509_pem(chain.as_bytes())
            .ok()
            .with_context(|| format!("the CA sent no certificate ({})", self.last_answer()))?;
        let validity = leaf.parse_x509().context("the CA sent a malformed certificate")?.validity().clone();
        let [from, until] =
            [validity.not_before, validity.not_after].map(|time| SystemTime::from(time.to_datetime()).into());
        Ok(NewCertificate { pem: key + &chain, from, until, order_url: order.url().to_owned() })
    }
}

/// The certificate that answers a challenge.
///
/// # Errors
/// No key could be generated.
pub fn challenge_certificate(name: &str, digest: &[u8; 32]) -> Result<Certificate> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new([name.to_owned()])?;
    params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(digest));
    let pem = key.serialize_pem() + &params.self_signed(&key)?.pem();
    Certificate::from_pem(pem.as_bytes(), CHALLENGE_PROTOCOL)
}

/// Places an order that names the certificate which it replaces (RFC 9773), or a plain one if the CA does not accept that.
/// A CA refuses it if the certificate is another account's, or if an earlier order has claimed it.
async fn new_order(account: &Account, name: &str, replaced: Option<&[u8]>) -> Result<Order, Error> {
    let names = [Identifier::Dns(name.to_owned())];
    if let Some(id) = replaced.and_then(renewal_info::identifier) {
        match account.new_order(&NewOrder::new(&names).replaces(id)).await {
            Ok(order) => return Ok(order),
            Err(error) if FailedRequest::behind(&error).is_some_and(FailedRequest::is_temporary) => {
                return Err(error);
            }
            Err(_) => {}
        }
    }
    account.new_order(&NewOrder::new(&names)).await
}

/// A new private key in PEM, and the request to sign it in DER.
fn signing_request(name: &str) -> Result<(String, Vec<u8>)> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new([name.to_owned()])?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    Ok((key.serialize_pem(), params.serialize_request(&key)?.der().to_vec()))
}

/// The error for a challenge that the CA has checked in vain.
async fn unverified(name: &str, problem: Option<&Problem>) -> anyhow::Error {
    let detail = problem.map_or_else(|| "it gave no reason".to_owned(), authority::describe);
    let advice = reachability_advice(&resolve(name).await);
    anyhow!("the CA could not verify {name}: {detail}; {advice}")
}

/// The addresses of `name` as this node sees them; none if the lookup fails.
async fn resolve(name: &str) -> Vec<IpAddr> {
    match tokio::time::timeout(RESOLVE_WITHIN, tokio::net::lookup_host((name, 443))).await {
        Ok(Ok(found)) => found.map(|address| address.ip()).collect(),
        _ => Vec::new(),
    }
}

/// What a name with these addresses needs, so that the CA reaches a node.
fn reachability_advice(addresses: &[IpAddr]) -> String {
    match addresses.first() {
        Some(address) if addresses.iter().all(IpAddr::is_ipv6) => format!(
            "the name has only IPv6, so the node with the address {address} must itself listen on IPv6 port 443: open \
             that port in your router's firewall, and on that machine {}",
            kepler_api::SettingsSource::advice(None, &["HTTP_BIND_ADDR=::", "HTTP_PORT=443"])
        ),
        _ => "the name must resolve to your public address, and your router must forward TCP port 443 to a node's HTTP \
              port (3000 by default)"
            .to_owned(),
    }
}
