//! The worker that orders certificates and asks the CA when to renew them. [`kepler_records::https`] decides when each is due.
//!
//! A failed request to the CA is the task's last error, but does not make it failing, since the next step has nothing due.
//! Health reports the certificate instead, and only if no node could renew it.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::FutureExt as _;
use kepler_base::clock::wall_clock;
use kepler_base::config::{Certificate, Host};
use kepler_base::tasks::{self, Spec, Worker};
use kepler_offsite::acme::{
    Authority, KeyedOrder, NewCertificate, NoRenewalInfo, Previous, RenewalInfo, Step,
};
use kepler_records::https::{
    Candidate, FinalizedOrder, IssuedCertificate, ORDER_WITHIN, PollSchedule, Renewal, Site,
};
use kepler_types::record::Singleton;
use kepler_types::view::State;
use tracing::info;

use super::{Https, LOOK_EVERY};
use crate::random;

pub(super) struct Orders {
    https: Arc<Https>,
    /// The certificate that `polling` is for, as [`IssuedCertificate::sealed`].
    polled: Vec<u8>,
    polling: PollSchedule,
}

impl Worker for Orders {
    fn spec(&self) -> Spec {
        Spec::new("https", "loads and renews the certificate")
    }

    async fn step(&mut self) -> Result<tasks::Step> {
        let (renewal, issued) = self.https.refresh().boxed().await.context("load the certificate")?;
        // Not in `is_ready`, because a node that is not admitted yet still serves its certificate.
        if self.https.handles.roster_status.borrow().standing().is_err() {
            return Ok(tasks::Step::Skipped);
        }
        let candidate = self.candidate();
        if renewal.is_due(&candidate, issued.as_ref(), wall_clock()) {
            self.attempt(candidate).boxed().await?;
        } else if let Some(issued) = renewal.matching(issued.as_ref()) {
            if self.polled != issued.sealed {
                self.polled.clone_from(&issued.sealed);
                self.polling = PollSchedule::default();
            }
            if self.polling.is_due(issued, wall_clock()) {
                self.poll(&renewal.site, issued).boxed().await.context("ask the CA when to renew")?;
            }
        }
        Ok(tasks::Step::Idle)
    }

    async fn wait(&mut self) {
        self.https.handles.store.activity().pause(LOOK_EVERY).await;
    }
}

impl Orders {
    pub(super) fn new(https: Arc<Https>) -> Self {
        Self { https, polled: Vec::new(), polling: PollSchedule::default() }
    }

    fn candidate(&self) -> Candidate {
        let view = self.https.handles.view.borrow();
        let alive =
            view.members().filter(|member| member.state == State::Alive && view.is_working(&member.id));
        Candidate { node: self.https.handles.me, alive: alive.map(|member| member.id).collect() }
    }

    /// Fetches the CA's renewal information, and moves the renewal if that asks for it.
    async fn poll(&mut self, site: &Site, issued: &IssuedCertificate) -> Result<()> {
        let pem = self.https.secrets.unseal(&issued.sealed).await?;
        let authority = Authority::new(site)?;
        let RenewalInfo { window, explanation, retry_at } = match authority.renewal_info(site, &pem).await {
            Ok(Some(info)) => info,
            Ok(None) => {
                self.polling.wait(None, wall_clock());
                return Ok(());
            }
            Err(NoRenewalInfo { error, is_temporary: true }) => {
                self.polling.back_off(authority.retry_at(), wall_clock());
                return Err(error);
            }
            Err(NoRenewalInfo { error, is_temporary: false }) => {
                self.polling.wait(authority.retry_at(), wall_clock());
                return Err(error);
            }
        };
        self.polling.wait(retry_at, wall_clock());
        let random = u64::from_be_bytes(random::bytes()?);
        if issued.follow(window, random, wall_clock()).is_none() {
            return Ok(());
        }
        let sealed = issued.sealed.clone();
        let follow = move |stored: Option<IssuedCertificate>| {
            stored.filter(|stored| stored.sealed == sealed)?.follow(window, random, wall_clock())
        };
        if let Some(at) =
            self.https.procedures.change(Singleton, follow).await?.and_then(|issued| issued.rescheduled)
        {
            info!(name = site.name, %at, explanation, "moved the certificate's renewal, as the CA suggests");
        }
        Ok(())
    }

    /// Begins an order unless another node is first, and records its result.
    async fn attempt(&self, candidate: Candidate) -> Result<()> {
        let id = u64::from_be_bytes(random::bytes()?);
        let current =
            self.https.records.get::<IssuedCertificate>(&Singleton).await?.map(|stored| stored.value);
        let issued = current.clone();
        let begin =
            move |stored: Option<Renewal>| stored?.begin(id, &candidate, issued.as_ref(), wall_clock());
        let Some(renewal) = self.https.procedures.change(Singleton, begin).await? else { return Ok(()) };
        let name = &renewal.site.name;
        let authority = Authority::new(&renewal.site)?;
        let order = self.order(id, &renewal, renewal.matching(current.as_ref()), &authority).boxed();
        let ordered = tokio::time::timeout(ORDER_WITHIN, order).await;
        match ordered
            .unwrap_or_else(|_| Err(anyhow!("the CA did not finish within {} s", ORDER_WITHIN.as_secs())))
        {
            Ok(issued) => {
                info!(name, expires = %issued.until, "obtained a certificate");
                self.https.refresh().await?;
                self.change_order(id, move |renewal| renewal.succeed(&issued, wall_clock())).await
            }
            Err(error) => {
                let problem = format!("{error:#} (ordered by {})", self.https.handles.me);
                let fail = move |renewal: Renewal| renewal.fail(&problem, authority.retry_at(), wall_clock());
                let context = format!("could not obtain a certificate for {name}");
                self.change_order(id, fail).await.with_context(|| format!("{context}: {error:#}"))?;
                Err(error.context(context))
            }
        }
    }

    /// Obtains a certificate in place of the `current` one, and stores it.
    async fn order(
        &self,
        id: u64,
        renewal: &Renewal,
        current: Option<&IssuedCertificate>,
        authority: &Authority,
    ) -> Result<IssuedCertificate> {
        let previous = self.previous(renewal, current).await?;
        let NewCertificate { pem, from, until, order_url } =
            authority.order(&renewal.site, previous, |step| self.store(id, step).boxed()).await?;
        let Site { name, directory, .. } = renewal.site.clone();
        let is_usable =
            Certificate::from_pem(pem.as_bytes(), Certificate::HTTP)?.is_for(&Host::Name(name.clone()));
        ensure!(is_usable, "the CA sent a certificate for another name");
        let issued = IssuedCertificate {
            name,
            directory,
            sealed: self.https.secrets.seal(pem.as_bytes()).await?,
            from,
            until,
            by: self.https.handles.me,
            order_url: Some(order_url),
            rescheduled: None,
        };
        // An admin may have changed the name meanwhile.
        self.change_order(id, |renewal| renewal).await?;
        self.https
            .procedures
            .change(Singleton, move |_| Some(issued.clone()))
            .await?
            .context("store the certificate")
    }

    /// Decrypts what earlier attempts have stored.
    async fn previous(&self, renewal: &Renewal, current: Option<&IssuedCertificate>) -> Result<Previous> {
        let secrets = &self.https.secrets;
        let mut previous = Previous::default();
        if let Some(sealed) = &renewal.account {
            previous.account = Some(secrets.unseal(sealed).await?);
        }
        if let Some(FinalizedOrder { url, sealed_key, .. }) = &renewal.finalized {
            let key = String::from_utf8(secrets.unseal(sealed_key).await?)?;
            previous.order = Some(KeyedOrder { url: url.clone(), key });
        }
        if let Some(issued) = current {
            previous.certificate = Some(secrets.unseal(&issued.sealed).await?);
        }
        Ok(previous)
    }

    async fn store(&self, id: u64, step: Step) -> Result<()> {
        let secrets = &self.https.secrets;
        match step {
            Step::Account(mut account) => {
                if let Some(account) = &mut account {
                    *account = secrets.seal(account).await?;
                }
                self.edit_order(id, move |renewal| renewal.account.clone_from(&account)).await
            }
            Step::Challenge(digest) => {
                self.edit_order(id, move |renewal| renewal.challenge = Some(digest)).await
            }
            Step::Finalize(KeyedOrder { url, key }) => {
                let order =
                    FinalizedOrder { url, sealed_key: secrets.seal(key.as_bytes()).await?, at: wall_clock() };
                self.edit_order(id, move |renewal| renewal.finalized = Some(order.clone())).await
            }
        }
    }

    async fn edit_order(&self, id: u64, edit: impl Fn(&mut Renewal) + Send + 'static) -> Result<()> {
        let change = move |mut renewal| {
            edit(&mut renewal);
            renewal
        };
        self.change_order(id, change).await
    }

    /// Changes the record if the order `id` is still the one under way.
    async fn change_order(
        &self,
        id: u64,
        change: impl Fn(Renewal) -> Renewal + Send + 'static,
    ) -> Result<()> {
        let change =
            move |stored: Option<Renewal>| stored.filter(|renewal| renewal.order == Some(id)).map(&change);
        self.https
            .procedures
            .change(Singleton, change)
            .await?
            .map(drop)
            .context("another order has replaced this one")
    }
}
