//! Ends the keys of setup links; see [`kepler_records::keys::setup`].
//!
//! An owner who skips the account makes keys, links and invitations with such a key. Those pass to its issuer first, so they
//! keep working. Every step can be repeated.

use kepler_catalog::command::Consistency;
use kepler_records::keys::setup::{is_setup_key, is_superseded};
use kepler_types::access::{CallerId, Key, KeyId, User};
use kepler_types::invitation::ledger::Entry;
use kepler_types::key_records::WelcomeIssuer;
use kepler_types::record::Record;
use tracing::info;

use super::Sessions;
use crate::{ReadError, WriteError};

impl Sessions {
    /// Revokes the setup keys that an admin's sign-in has superseded.
    pub(in crate::people::keys) async fn end_setup_keys(&self) -> Result<(), WriteError> {
        if !self.local_values::<Key>().await?.iter().any(is_setup_key) {
            return Ok(());
        }
        if self.names.catch_up().await? != Consistency::Majority {
            return Err(self.names.no_quorum().into());
        }
        let keys = self.local_values::<Key>().await?;
        let users = self.local_values::<User>().await?;
        for setup in &keys {
            if is_setup_key(setup)
                && is_superseded(setup, self.key_records.last_used(&setup.id).await?, &keys, &users)
            {
                self.end_setup_key(&setup.id).await?;
            }
        }
        Ok(())
    }

    async fn end_setup_key(&self, id: &KeyId) -> Result<(), WriteError> {
        // What has ended with a revoked key must not come back.
        let Some(rights) = self.authenticator.rights(id).await? else { return Ok(()) };
        let setup = rights.stored();
        self.pass_to_issuer::<Key>(setup, |key| &mut key.made_by).await?;
        self.pass_to_issuer::<Entry>(setup, |invitation| &mut invitation.made_by).await?;
        self.pass_to_issuer::<WelcomeIssuer>(setup, |issuer| &mut issuer.by).await?;
        self.key_records.revoke_key(id, None).await?;
        info!(key = %id, "ended the key of a setup link, since an admin has signed in");
        Ok(())
    }

    /// Names the issuer of `setup` as the `maker` of the records that `setup` has made.
    async fn pass_to_issuer<R>(
        &self,
        setup: &Key,
        maker: fn(&mut R) -> &mut CallerId,
    ) -> Result<(), WriteError>
    where
        R: Record<Key: Send + Sync> + Clone + Send + 'static,
    {
        for mut stored in self.records.scan::<R>().await?.records {
            if maker(&mut stored.value).key() != Some(&setup.id) {
                continue;
            }
            let issuer = setup.made_by.clone();
            let change = move |record: Option<R>| {
                let mut record = record?;
                maker(&mut record).clone_from(&issuer);
                Some(record)
            };
            self.procedures.change::<R>(stored.key, change).await?;
        }
        Ok(())
    }

    async fn local_values<R: Record>(&self) -> Result<Vec<R>, ReadError> {
        Ok(self.records.scan::<R>().await?.records.into_iter().map(|stored| stored.value).collect())
    }
}
