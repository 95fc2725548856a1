//! Automatic https: the admin's requests, and the certificate that the gateway serves. The worker in `orders` obtains it.

mod orders;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api::{EnableHttps, HttpsStatus};
use kepler_base::clock::wall_clock;
use kepler_base::config::{Certificate, Host, PublicUrl};
use kepler_base::tasks::Worker;
use kepler_offsite::acme::{self, Authority};
use kepler_records::https::{IssuedCertificate, Renewal, Site};
use kepler_replication::Handles;
use kepler_types::invitation::is_private_host;
use kepler_types::record::Singleton;
use parking_lot::RwLock;
use tokio::sync::Mutex;
use tracing::debug;

use self::orders::Orders;
use super::dynamic_dns;
use crate::people::keys::Secrets;
use crate::storage::{Names, Procedures, Records, Storage};
use crate::{AdminError, ReadError};

/// How often a node looks for new settings and certificates.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// What the gateway serves; cheap to clone, and all clones are one.
#[derive(Clone, Debug, Default)]
pub struct ServedCertificate(Arc<RwLock<State>>);

#[derive(Debug, Default)]
struct State {
    /// `None` while https is off.
    name: Option<String>,
    certificate: Option<(IssuedCertificate, Certificate)>,
}

impl ServedCertificate {
    /// Whether automatic https is on, with or without a certificate.
    pub fn is_enabled(&self) -> bool {
        self.0.read().name.is_some()
    }

    /// The latest certificate. After a change of the name it is the old name's, until there is a new one.
    pub fn certificate(&self) -> Option<Certificate> {
        self.0.read().certificate.as_ref().map(|(_, certificate)| certificate.clone())
    }

    /// The address that the certificate is for, or will be.
    pub fn url(&self) -> Option<PublicUrl> {
        let name = self.0.read().name.clone()?;
        Some(PublicUrl { is_https: true, host: Host::Name(name), port: 443 })
    }
}

pub struct Https {
    /// What the gateway serves.
    pub served: ServedCertificate,
    handles: Handles,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    secrets: Arc<Secrets>,
    /// When the last read of the challenge began, and its result. Anyone can ask, so all who wait share one read.
    challenges: Mutex<Option<(Instant, Option<Certificate>)>>,
}

impl Https {
    /// The ALPN name by which a CA asks for [`Https::challenge`].
    pub const CHALLENGE_PROTOCOL: &[u8] = acme::CHALLENGE_PROTOCOL;

    pub(super) fn new(storage: &Storage, secrets: Arc<Secrets>) -> Self {
        let Storage { handles, names, records, procedures, .. } = storage.clone();
        let challenges = Mutex::default();
        Self {
            served: ServedCertificate::default(),
            handles,
            names,
            records,
            procedures,
            secrets,
            challenges,
        }
    }

    pub(crate) async fn enable(&self, request: EnableHttps) -> Result<HttpsStatus, AdminError> {
        let site = site(request).map_err(|error| AdminError::Invalid(error.to_string()))?;
        let enable = move |stored: Option<Renewal>| {
            Some(stored.unwrap_or_default().enable(site.clone(), wall_clock()))
        };
        self.procedures.change(Singleton, enable).await?;
        self.status().await
    }

    pub(crate) async fn renew(&self) -> Result<HttpsStatus, AdminError> {
        let issued = self.records.get::<IssuedCertificate>(&Singleton).await?.map(|stored| stored.value);
        let renew =
            move |stored: Option<Renewal>| stored.unwrap_or_default().renew(issued.as_ref(), wall_clock());
        let stored = self.records.get::<Renewal>(&Singleton).await?.map(|stored| stored.value);
        renew(stored).map_err(|refusal| AdminError::Conflict(refusal.to_string()))?;
        let changed = self.procedures.change(Singleton, move |stored| renew(stored).ok()).await?;
        changed.ok_or_else(|| {
            AdminError::Conflict("https was changed meanwhile: repeat the request".to_owned())
        })?;
        self.status().await
    }

    /// Drops the ACME account, and asks for a certificate with a new key. Returns a warning if that has to wait.
    pub(crate) async fn replace_keys(&self) -> Result<Option<String>, AdminError> {
        let forget = |stored: Option<Renewal>| {
            let mut renewal = stored?;
            renewal.account = None;
            renewal.order = None;
            renewal.challenge = None;
            renewal.finalized = None;
            Some(renewal)
        };
        let Some(renewal) = self.procedures.change(Singleton, forget).await? else { return Ok(None) };
        if !renewal.is_enabled {
            // Turning https on would serve it again.
            self.records.delete::<IssuedCertificate>(&Singleton).await?;
            return Ok(None);
        }
        if let Some(issued) = self.records.get::<IssuedCertificate>(&Singleton).await?
            && self.secrets.try_unseal(&issued.value.sealed).await?.is_none()
        {
            // It cannot be served, and would block the order of its successor.
            self.records.delete::<IssuedCertificate>(&Singleton).await?;
        }
        match self.renew().await {
            Ok(_) => Ok(None),
            Err(AdminError::Conflict(why)) => {
                Ok(Some(format!("https keeps its old key until you run `kepler https renew`: {why}")))
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn disable(&self) -> Result<HttpsStatus, AdminError> {
        let disable = |stored: Option<Renewal>| {
            let mut renewal = stored?;
            renewal.is_enabled = false;
            Some(renewal)
        };
        self.procedures.change(Singleton, disable).await?;
        self.status().await
    }

    pub(crate) async fn status(&self) -> Result<HttpsStatus, AdminError> {
        self.names.catch_up().await?;
        let (renewal, issued) = self.refresh().await?;
        let follow = dynamic_dns::status(&self.handles, &self.records).await?;
        Ok(HttpsStatus { follow, ..renewal.status(issued.as_ref(), wall_clock()) })
    }

    /// The certificate that answers the challenge of the order under way, whichever node runs that.
    pub fn challenge(&self) -> BoxFuture<'_, Result<Certificate>> {
        Box::pin(async {
            let asked = Instant::now();
            let mut last = self.challenges.lock().await;
            if last.as_ref().is_none_or(|(began, _)| *began < asked) {
                let began = Instant::now();
                let renewal = self.records.get::<Renewal>(&Singleton).await?.context("https is off")?.value;
                let answer =
                    renewal.challenge.map(|digest| acme::challenge_certificate(&renewal.site.name, &digest));
                *last = Some((began, answer.transpose()?));
            }
            last.clone().and_then(|(_, answer)| answer).context("no order is under way")
        })
    }

    /// Loads the stored certificate. Call it before the gateway serves, or plain HTTP would be open to the internet for a moment.
    pub async fn load(&self) {
        if !matches!(tokio::time::timeout(LOOK_EVERY, self.refresh().boxed()).await, Ok(Ok(_))) {
            debug!("could not load the state of https; retrying later");
        }
    }

    /// The worker that follows the records and orders certificates.
    pub fn worker(self: Arc<Self>) -> impl Worker {
        Orders::new(self)
    }

    /// Serves what this node's catalog has, and returns that.
    async fn refresh(&self) -> Result<(Renewal, Option<IssuedCertificate>), ReadError> {
        let (renewal, issued) = read(&self.records).await?;
        let name = issued.as_ref().map_or(&renewal.site.name, |issued| &issued.name);
        // First, so that a certificate that cannot be decrypted does not open plain HTTP.
        self.served.0.write().name = renewal.is_enabled.then(|| name.clone());
        let known = self.served.0.read().certificate.clone();
        let certificate = match (issued.clone(), known) {
            (None, _) => None,
            (Some(issued), Some(known)) if known.0 == issued => Some(known),
            (Some(issued), _) => {
                let pem = self.secrets.unseal(&issued.sealed).await?;
                Some((issued, Certificate::from_pem(&pem, Certificate::HTTP).map_err(ReadError::Store)?))
            }
        };
        self.served.0.write().certificate = certificate;
        Ok((renewal, issued))
    }
}

/// A reason for health, if the certificate is missing or overdue.
pub async fn warning(records: &Records) -> Result<Option<String>, ReadError> {
    let (renewal, issued) = read(records).await?;
    Ok(renewal.warning(issued.as_ref(), wall_clock()))
}

/// The records in this node's catalog. There is no certificate while https is off.
async fn read(records: &Records) -> Result<(Renewal, Option<IssuedCertificate>), ReadError> {
    let renewal =
        records.get_local::<Renewal>(&Singleton).await?.map(|stored| stored.value).unwrap_or_default();
    let issued =
        if renewal.is_enabled { records.get_local::<IssuedCertificate>(&Singleton).await? } else { None };
    Ok((renewal, issued.map(|stored| stored.value)))
}

/// Checks a request. The name may be pasted as a URL.
fn site(EnableHttps { name, email, directory, directory_ca }: EnableHttps) -> Result<Site> {
    let name = name.split_once("://").map_or(&*name, |(_, rest)| rest);
    let Ok(Host::Name(name)) = name.trim().trim_end_matches('/').parse() else {
        anyhow::bail!("expected a DNS name in ASCII without a port, such as home.example.org");
    };
    ensure!(
        directory.is_some() || !is_private_host(&name),
        "Let's Encrypt cannot reach {name}: use a public name, such as one from a dynamic DNS service"
    );
    let email = email.map(|email| email.trim().to_owned());
    ensure!(
        email.as_ref().is_none_or(|email| email.contains('@')),
        "expected an email address, such as you@example.org"
    );
    let directory = directory.as_deref().map_or(acme::DEFAULT_DIRECTORY, str::trim).to_owned();
    let site = Site { name, directory, directory_ca, email };
    Authority::new(&site).map(|_| site)
}
