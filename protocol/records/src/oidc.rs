//! Signing in through an OpenID Connect provider: the provider, each user's connection, and a sign-in that is under way.
//!
//! A connection names the provider's id and the user's epoch. So whatever changes either ends it in the same write.

#[cfg(test)]
mod tests;

use std::time::Duration;

use kepler_types::access::{KeyId, User};
use kepler_types::record::{Cbor, Record, Singleton};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

/// How long a user may stay at the provider.
pub const TICKET_LIFETIME: Duration = Duration::from_secs(600);

/// How far the provider's clock may be behind when it dates a login.
const CLOCK_LEEWAY: Duration = Duration::from_secs(60);

/// The provider, or `None` once it is removed. The record stays, so that neither a late write nor a restore brings it back.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ProviderRecord(#[n(0)] pub Option<Provider>);

impl Record for ProviderRecord {
    const PREFIX: &'static str = "access/oidc-provider";
    type Key = Singleton;
}

impl Cbor for ProviderRecord {}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Provider {
    /// Random. An issuer that is set again later gets a new one, and so none of its old connections.
    #[n(0)]
    pub id: u64,
    /// As the provider writes it in its tokens.
    #[n(1)]
    pub issuer: String,
    #[n(2)]
    pub client_id: String,
    /// The client secret, encrypted with the master secret.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub sealed_secret: Vec<u8>,
}

impl Provider {
    /// This provider in place of `stored`. The same issuer keeps its connections, also if it gains or loses a final slash.
    #[must_use]
    pub fn replacing(self, stored: Option<Self>) -> Self {
        match stored {
            Some(stored) if stored.has_issuer(&self.issuer) => Self { id: stored.id, ..self },
            _ => self,
        }
    }

    /// Both spellings have the same discovery document.
    pub fn has_issuer(&self, issuer: &str) -> bool {
        self.issuer.trim_end_matches('/') == issuer.trim_end_matches('/')
    }
}

/// The connection of the user with this id, or `None` once it is removed. The record stays, like a [`ProviderRecord`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ConnectionRecord(#[n(0)] pub Option<Connection>);

impl Record for ConnectionRecord {
    const PREFIX: &'static str = "access/oidc-connections/";
    type Key = KeyId;
}

impl Cbor for ConnectionRecord {}

/// Says which account at the provider may sign in as a user.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Connection {
    /// [`Provider::id`]
    #[n(0)]
    pub provider: u64,
    /// The provider's id of the account.
    #[n(1)]
    pub subject: String,
    /// [`User::epoch`] when the user typed their password for it.
    #[n(2)]
    pub epoch: u64,
    #[n(3)]
    pub connected_at: UnixMillis,
    /// The provider's name for the account, which is only for display.
    #[n(4)]
    pub name: Option<String>,
}

impl Connection {
    /// Whether it still signs its user in.
    pub const fn is_valid(&self, provider: &Provider, user: &User) -> bool {
        self.provider == provider.id
            && self.epoch == user.epoch
            && user.password.is_some()
            && !user.is_removed
    }
}

/// A visit to the provider. The browser carries it encrypted, so any node can finish what another began.
/// A stranger who begins one causes no write.
#[derive(Encode, Decode)]
#[cbor(map)]
pub struct Ticket {
    /// [`Provider::id`]
    #[n(0)]
    pub provider: u64,
    #[n(1)]
    pub redirect_url: String,
    #[n(2)]
    pub state: String,
    #[n(3)]
    pub nonce: String,
    /// The secret of PKCE.
    #[n(4)]
    pub verifier: String,
    #[n(5)]
    pub issued_at: UnixMillis,
    /// `None` for a sign-in.
    #[n(6)]
    pub connector: Option<Connector>,
    /// Whether the provider was asked for a fresh login.
    #[n(7)]
    #[cbor(default)]
    pub needs_fresh_login: bool,
}

/// A device on which a user has typed their password to make a connection.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Connector {
    #[n(0)]
    pub device: KeyId,
    /// [`User::epoch`]
    #[n(1)]
    pub epoch: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketRefusal {
    #[error("the provider's answer belongs to another sign-in: start again")]
    OtherSignIn,
    #[error("this sign-in took longer than {} minutes: start again", TICKET_LIFETIME.as_secs() / 60)]
    Expired,
    #[error("the provider, the account or the keys were changed during this sign-in: start again")]
    Outdated,
}

impl Ticket {
    /// Whether the provider has reused an earlier session, although it was asked for a fresh login. That session may be another
    /// person's.
    pub fn is_stale_login(&self, authenticated_at: UnixMillis) -> bool {
        self.needs_fresh_login
            && Duration::from_millis(self.issued_at.0.saturating_sub(authenticated_at.0)) > CLOCK_LEEWAY
    }

    /// Checks a return from the provider with this `state`. `connector` is the caller, if it asks for a connection.
    ///
    /// # Errors
    /// The ticket is not for this return.
    pub fn check(
        &self,
        provider: &Provider,
        state: &str,
        connector: Option<&Connector>,
        now: UnixMillis,
    ) -> Result<(), TicketRefusal> {
        let device = |connector: &Connector| connector.device.clone();
        if self.state != state || self.connector.as_ref().map(device) != connector.map(device) {
            return Err(TicketRefusal::OtherSignIn);
        }
        if Duration::from_millis(now.0.saturating_sub(self.issued_at.0)) >= TICKET_LIFETIME {
            return Err(TicketRefusal::Expired);
        }
        if self.provider != provider.id || self.connector.as_ref() != connector {
            return Err(TicketRefusal::Outdated);
        }
        Ok(())
    }
}
