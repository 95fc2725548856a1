//! Sends a browser to the OpenID Connect provider, and signs it in or connects its user when it returns.

mod limits;

use std::net::IpAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_offsite::oidc::{Authorization, DiscoveredProvider, IssuerUrl, ProviderAccount, ProviderFailure};
use kepler_records::attempts::Budget;
use kepler_records::oidc::{Connection, Connector, Provider, Ticket, TicketRefusal};
use kepler_store::Store;
use kepler_types::access::{KeyId, UserName};
use kepler_types::record::to_cbor;
use kepler_types::time::UnixMillis;
use tracing::{info, warn};

pub(super) use self::limits::VisitLimits;
pub use self::limits::VisitRefusal;
use super::crypto;
use super::oidc_settings::OidcSettings;
use super::passwords::PasswordError;
use super::second_factors::SecondFactors;
use super::secrets::Secrets;
use super::sessions::Sessions;
use super::users::Users;
use crate::{ReadError, WriteError, random};

#[derive(Debug, thiserror::Error)]
pub enum OidcError {
    #[error("there is no sign-in provider")]
    NoProvider,
    #[error("the provider's client secret was lost: an admin must set the provider again")]
    SecretLost,
    #[error(transparent)]
    Ticket(#[from] TicketRefusal),
    #[error("{0}")]
    Provider(String),
    #[error(
        "this account at the provider is not connected to anyone here: sign in with your password and connect it under \
         Account, or ask the admin"
    )]
    NotConnected,
    #[error(
        "the provider did not ask who you are, and answered for {0}, which is still signed in there: sign out at the provider, and \
         try again"
    )]
    StaleLogin(String),
    #[error("another person has connected this account at the provider")]
    Taken,
    #[error(transparent)]
    Limit(#[from] VisitRefusal),
    #[error(transparent)]
    Password(#[from] PasswordError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<ProviderFailure> for OidcError {
    fn from(failure: ProviderFailure) -> Self {
        warn!(%failure, "could not use the OpenID Connect provider");
        Self::Provider(failure.to_string())
    }
}

/// Both ends of a browser's visit to the provider. A node keeps nothing between them.
pub struct OidcVisits {
    pub(super) store: Store,
    pub(super) secrets: Arc<Secrets>,
    pub(super) users: Arc<Users>,
    pub(super) second_factors: Arc<SecondFactors>,
    pub(super) settings: Arc<OidcSettings>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) limits: VisitLimits,
}

impl OidcVisits {
    /// The host name of the provider, if there is one.
    pub async fn provider_name(&self) -> Result<Option<String>, ReadError> {
        let provider = self.settings.local_provider().boxed().await?;
        let issuer = provider.and_then(|provider| IssuerUrl::parse(&provider.issuer).ok());
        Ok(issuer.map(|issuer| issuer.host().to_owned()))
    }

    /// Begins a sign-in. With `needs_fresh_login`, a session that the browser has at the provider does not count.
    pub fn begin_sign_in(
        &self,
        redirect_url: String,
        client: IpAddr,
        is_at_home: bool,
        needs_fresh_login: bool,
    ) -> BoxFuture<'_, Result<api::OidcDeparture, OidcError>> {
        Box::pin(async move {
            let provider = self.settings.local_provider().await?.ok_or(OidcError::NoProvider)?;
            let _place = self.limits.admit(&Budget::of_stranger(client, is_at_home), self.store.now())?;
            let discovered = discover(&provider).await?;
            self.depart(&provider, &discovered, redirect_url, None, needs_fresh_login).await
        })
    }

    /// Finishes a sign-in, and returns the token of a new device key. No password counts as typed on that device.
    pub fn sign_in(
        &self,
        returned: api::OidcReturn,
        client: IpAddr,
        is_at_home: bool,
        is_home_only: bool,
    ) -> BoxFuture<'_, Result<String, OidcError>> {
        Box::pin(async move {
            let budgets = Budget::of_stranger(client, is_at_home);
            let (provider, ProviderAccount { subject, .. }) =
                self.redeem(&returned, None, &budgets).boxed().await?;
            let mut users = self.settings.users_of(&provider, &subject).boxed().await?;
            let Some(user) = users.pop() else {
                info!(%client, subject, "refused an account at the provider that nobody has connected");
                return Err(OidcError::NotConnected);
            };
            if !users.is_empty() {
                return Err(OidcError::Taken);
            }
            info!(user = %user.name, "signed in through the provider");
            let key = self.sessions.create_device(user, &returned.device, is_home_only).boxed().await?;
            Ok(format!("{}.{}", key.id, key.secret.unwrap_or_default()))
        })
    }

    /// Begins a connection for the user whose device is `device`.
    pub(crate) async fn begin_connection(
        &self,
        device: &KeyId,
        name: &UserName,
        new: api::NewOidcConnection,
        redirect_url: String,
    ) -> Result<api::OidcDeparture, OidcError> {
        let provider = self.settings.provider().await?.ok_or(OidcError::NoProvider)?;
        let user = self.users.verify_on_device(device, name, &new.password).await?;
        // Before the second factor, so that a provider that is down costs no recovery code.
        let discovered = {
            let _place = self.limits.admit(&[Budget::Key(device.clone())], self.store.now())?;
            discover(&provider).await?
        };
        self.second_factors.check_second_factor(&user, new.otp.as_deref(), false).boxed().await?;
        let connector = Connector { device: device.clone(), epoch: user.epoch };
        // Someone else's session at the provider must not become this user's connection.
        self.depart(&provider, &discovered, redirect_url, Some(connector), true).await
    }

    /// Finishes a connection. It replaces any that the user has.
    pub(crate) async fn connect(
        &self,
        device: &KeyId,
        name: &UserName,
        returned: api::OidcReturn,
    ) -> Result<(), OidcError> {
        let user = self.users.user(name).await?.ok_or(TicketRefusal::Outdated)?;
        let connector = Connector { device: device.clone(), epoch: user.epoch };
        let budgets = [Budget::Key(device.clone())];
        let (provider, account) = self.redeem(&returned, Some(&connector), &budgets).boxed().await?;
        if self
            .settings
            .users_of(&provider, &account.subject)
            .boxed()
            .await?
            .iter()
            .any(|other| other.id != user.id)
        {
            return Err(OidcError::Taken);
        }
        let connection = Connection {
            provider: provider.id,
            subject: account.subject,
            epoch: user.epoch,
            connected_at: wall_clock(),
            name: account.name,
        };
        self.settings.connect(user.id, connection).await?;
        info!(user = %name, "connected an account at the provider");
        Ok(())
    }

    async fn depart(
        &self,
        provider: &Provider,
        discovered: &DiscoveredProvider,
        redirect_url: String,
        connector: Option<Connector>,
        needs_fresh_login: bool,
    ) -> Result<api::OidcDeparture, OidcError> {
        let draw = || random::bytes::<32>().map(hex::encode);
        let ticket = Ticket {
            provider: provider.id,
            redirect_url,
            state: draw()?,
            nonce: draw()?,
            verifier: draw()?,
            issued_at: wall_clock(),
            connector,
            needs_fresh_login,
        };
        let url = discovered.authorization_url(authorization(provider, &ticket), needs_fresh_login);
        let sealed = crypto::seal(&self.ticket_key().await?, &to_cbor(&ticket)).map_err(WriteError::Store)?;
        Ok(api::OidcDeparture { authorization_url: url, ticket: hex::encode(sealed) })
    }

    /// Checks a return, and asks the provider whose it is.
    async fn redeem(
        &self,
        returned: &api::OidcReturn,
        connector: Option<&Connector>,
        budgets: &[Budget],
    ) -> Result<(Provider, ProviderAccount), OidcError> {
        let key = self.ticket_key().await?;
        let opened = hex::decode(&returned.ticket).ok().and_then(|sealed| crypto::open(&key, &sealed));
        let ticket: Ticket =
            opened.and_then(|plain| minicbor::decode(&plain).ok()).ok_or(TicketRefusal::Outdated)?;

        let _place = self.limits.admit(budgets, self.store.now())?;
        let provider = self.settings.provider().await?.ok_or(OidcError::NoProvider)?;
        ticket.check(&provider, &returned.state, connector, wall_clock())?;
        let secret = self.settings.client_secret(&provider).await?.ok_or(OidcError::SecretLost)?;
        let discovered = discover(&provider).await?;
        let account = discovered.redeem(authorization(&provider, &ticket), &secret, &returned.code).await?;

        self.limits.refund_visit(budgets, self.store.now());
        if account
            .authenticated_at
            .is_some_and(|secs| ticket.is_stale_login(UnixMillis(secs.saturating_mul(1_000))))
        {
            return Err(OidcError::StaleLogin(account.name.unwrap_or_else(|| "an account".to_owned())));
        }
        Ok((provider, account))
    }

    /// It follows only from the current master secret, so a reset of the keys ends all tickets.
    async fn ticket_key(&self) -> Result<[u8; 32], OidcError> {
        Ok(self.secrets.master_secret().await?.ok_or(OidcError::NoProvider)?.ticket_key())
    }
}

async fn discover(provider: &Provider) -> Result<DiscoveredProvider, OidcError> {
    let issuer = IssuerUrl::parse(&provider.issuer).map_err(OidcError::Provider)?;
    Ok(DiscoveredProvider::discover(&issuer).boxed().await?)
}

fn authorization<'a>(provider: &'a Provider, ticket: &'a Ticket) -> Authorization<'a> {
    let Ticket { redirect_url, state, nonce, verifier, .. } = ticket;
    Authorization { client_id: &provider.client_id, redirect_url, state, nonce, verifier }
}
