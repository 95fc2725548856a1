//! The OpenID Connect provider and the users' connections in a backup.

use std::collections::BTreeMap;

use anyhow::Result;
use kepler_records::oidc::{Connection, ConnectionRecord};
use kepler_types::access::{KeyId, User};
use minicbor::{Decode, Encode};

use super::{Backups, Settings};

#[derive(Encode, Decode)]
#[cbor(map)]
pub(super) struct SavedProvider {
    #[n(0)]
    issuer: String,
    #[n(1)]
    client_id: String,
    /// Decrypted, since another cluster has another master secret.
    #[n(2)]
    client_secret: String,
    /// The valid ones, by the user's id.
    #[n(3)]
    connections: BTreeMap<KeyId, Connection>,
}

impl Backups {
    /// The provider, with the connections of `users`.
    pub(super) async fn export_provider(
        &self,
        users: &BTreeMap<String, User>,
    ) -> Result<Option<SavedProvider>> {
        let settings = &self.keys.oidc_settings;
        let Some(provider) = settings.provider().await? else { return Ok(None) };
        // The reset that lost the secret has ended all connections too.
        let Some(client_secret) = settings.client_secret(&provider).await? else { return Ok(None) };
        let mut records: BTreeMap<KeyId, ConnectionRecord> = self.all().await?.collect();
        let valid_connection = |user: &User| {
            let connection = records.remove(&user.id)?.0?;
            connection.is_valid(&provider, user).then(|| (user.id.clone(), connection))
        };
        let connections = users.values().filter_map(valid_connection).collect();
        Ok(Some(SavedProvider {
            issuer: provider.issuer,
            client_id: provider.client_id,
            client_secret,
            connections,
        }))
    }

    /// Writes what this cluster has no record of. A provider or a connection that was removed here stays removed.
    pub(super) async fn import_provider(&self, settings: &Settings) -> Result<u64> {
        let Some(saved) = &settings.provider else { return Ok(0) };
        let stored = &self.keys.oidc_settings;
        stored.restore_provider(&saved.issuer, &saved.client_id, &saved.client_secret).await?;
        let Some(provider) = stored.provider().await?.filter(|provider| provider.has_issuer(&saved.issuer))
        else {
            return Ok(0);
        };
        let mut records = Vec::new();
        for (user, connection) in &saved.connections {
            let connection = Connection { provider: provider.id, ..connection.clone() };
            records.push((user.clone(), ConnectionRecord(Some(connection))));
        }
        self.put_missing(records).await
    }
}
