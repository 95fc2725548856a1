//! Reads and changes the OpenID Connect provider and the users' connections; see [`kepler_records::oidc`].

use std::sync::Arc;

use kepler_api as api;
use kepler_offsite::oidc::{DiscoveredProvider, IssuerUrl, ProviderFailure};
use kepler_records::oidc::{Connection, ConnectionRecord, Provider, ProviderRecord};
use kepler_types::access::{KeyId, User};
use kepler_types::record::Singleton;
use kepler_types::typed;
use tracing::info;

use super::secrets::Secrets;
use super::users::Users;
use crate::storage::{Names, Procedures, Records};
use crate::{AdminError, ReadError, WriteError, random};

/// For the client id, and for the client secret.
const MAX_CREDENTIAL_BYTES: usize = 512;

/// The stored provider and connections.
pub(crate) struct OidcSettings {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) users: Arc<Users>,
}

impl OidcSettings {
    /// The provider, read from a majority.
    pub(crate) async fn provider(&self) -> Result<Option<Provider>, ReadError> {
        Ok(self.records.get::<ProviderRecord>(&Singleton).await?.and_then(|stored| stored.value.0))
    }

    /// The provider in this node's catalog. Reading it for a stranger costs the other nodes nothing.
    pub(super) async fn local_provider(&self) -> Result<Option<Provider>, ReadError> {
        Ok(self.records.get_local::<ProviderRecord>(&Singleton).await?.and_then(|stored| stored.value.0))
    }

    /// `None` if it was lost with an overwritten cluster key.
    pub(crate) async fn client_secret(&self, provider: &Provider) -> Result<Option<String>, ReadError> {
        let secret = self.secrets.try_unseal(&provider.sealed_secret).await?;
        Ok(secret.map(|secret| String::from_utf8_lossy(&secret).into_owned()))
    }

    /// The provider, with the connections of `users`.
    pub(crate) async fn status(&self, users: Vec<User>) -> Result<api::OidcStatus, ReadError> {
        let mut status = api::OidcStatus::default();
        let stored = self.records.get_acknowledged::<ProviderRecord>(&Singleton).await?;
        let Some(provider) = stored.and_then(|stored| stored.value.0) else { return Ok(status) };
        for user in users {
            let stored = self.records.get_acknowledged::<ConnectionRecord>(&user.id).await?;
            if let Some(connection) = stored.and_then(|stored| stored.value.0)
                && connection.is_valid(&provider, &user)
            {
                let Connection { subject, connected_at, name, .. } = connection;
                status.connections.push(api::OidcConnection { user: user.name, subject, name, connected_at });
            }
        }
        status.issuer = Some(provider.issuer);
        status.client_id = Some(provider.client_id);
        Ok(status)
    }

    pub(crate) async fn set_provider(&self, new: api::NewOidcProvider) -> Result<(), AdminError> {
        let issuer = IssuerUrl::parse(&new.issuer).map_err(AdminError::Invalid)?;
        let client_id = check_credential("client id", typed::value(&new.client_id))?;
        let client_secret = check_credential("client secret", new.client_secret.trim())?;

        let failed = |failure: ProviderFailure| AdminError::Target(failure.to_string());
        let discovered = DiscoveredProvider::discover(&issuer).await.map_err(failed)?;
        discovered.check_keys().await.map_err(failed)?;

        let provider = self.draft(&discovered.issuer, client_id, client_secret).await?;
        let replace = move |stored: Option<ProviderRecord>| {
            Some(ProviderRecord(Some(provider.clone().replacing(stored.and_then(|record| record.0)))))
        };
        self.procedures.change(Singleton, replace).await?;
        info!(issuer = discovered.issuer, "set the OpenID Connect provider");
        Ok(())
    }

    /// Stores the provider of a backup, unless this cluster has or had one.
    pub(crate) async fn restore_provider(
        &self,
        issuer: &str,
        client_id: &str,
        client_secret: &str,
    ) -> Result<(), WriteError> {
        let record = ProviderRecord(Some(self.draft(issuer, client_id, client_secret).await?));
        let create = move |stored: Option<ProviderRecord>| stored.is_none().then(|| record.clone());
        self.procedures.change(Singleton, create).await.map(drop)
    }

    async fn draft(
        &self,
        issuer: &str,
        client_id: &str,
        client_secret: &str,
    ) -> Result<Provider, WriteError> {
        Ok(Provider {
            id: u64::from_le_bytes(random::bytes()?),
            issuer: issuer.to_owned(),
            client_id: client_id.to_owned(),
            sealed_secret: self.secrets.seal(client_secret.as_bytes()).await?,
        })
    }

    pub(crate) async fn remove_provider(&self) -> Result<(), WriteError> {
        let clear = |stored: Option<ProviderRecord>| stored.and(Some(ProviderRecord(None)));
        if self.procedures.change(Singleton, clear).await?.is_some() {
            info!("removed the OpenID Connect provider");
        }
        Ok(())
    }

    /// The users whom this subject signs in. There are several only if they have connected it at the same moment.
    pub(super) async fn users_of(&self, provider: &Provider, subject: &str) -> Result<Vec<User>, WriteError> {
        self.names.catch_up_with_majority().await?;
        let has_subject =
            |record: &ConnectionRecord| record.0.as_ref().is_some_and(|own| own.subject == subject);
        let mut candidates = self.records.scan::<ConnectionRecord>().await?.records;
        candidates.retain(|stored| has_subject(&stored.value));
        let mut found = Vec::new();
        for listed in self.users.users().await? {
            if !candidates.iter().any(|stored| stored.key == listed.id) {
                continue;
            }
            // A scan can show a write that no majority has.
            let Some(user) = self.users.user(&listed.name).await? else { continue };
            let stored = self.records.get::<ConnectionRecord>(&user.id).await?.map(|stored| stored.value);
            let connection = stored.filter(has_subject).and_then(|record| record.0);
            if connection.is_some_and(|connection| connection.is_valid(provider, &user)) {
                found.push(user);
            }
        }
        Ok(found)
    }

    pub(super) async fn connect(&self, user: KeyId, connection: Connection) -> Result<(), WriteError> {
        let replace = move |_| Some(ConnectionRecord(Some(connection.clone())));
        self.procedures.change(user, replace).await.map(drop)
    }

    /// Also rewrites a record that is clear already, which makes an interrupted removal last.
    pub(crate) async fn disconnect(&self, user: KeyId) -> Result<(), WriteError> {
        let clear = |stored: Option<ConnectionRecord>| stored.and(Some(ConnectionRecord(None)));
        self.procedures.change(user, clear).await.map(drop)
    }

    /// Ends every connection. Raising the users' epochs would miss one that a thief has written for a later epoch.
    pub(crate) async fn disconnect_everyone(&self) -> Result<(), WriteError> {
        self.names.catch_up_with_majority().await?;
        for stored in self.records.scan::<ConnectionRecord>().await?.records {
            self.disconnect(stored.key).await?;
        }
        Ok(())
    }
}

fn check_credential<'a>(what: &str, text: &'a str) -> Result<&'a str, AdminError> {
    if (1..=MAX_CREDENTIAL_BYTES).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(text);
    }
    Err(AdminError::Invalid(format!("the {what} must be one line of 1 to {MAX_CREDENTIAL_BYTES} characters")))
}
