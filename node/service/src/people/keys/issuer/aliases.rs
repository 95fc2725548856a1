//! Chosen S3 credentials: a second name and secret for an ordinary key.
//!
//! Only S3 accepts them. A chosen secret may be weak, and S3 can neither create access keys nor operate the cluster.

use std::collections::BTreeMap;

use kepler_api::{ChosenId, ChosenSecret, CreatedKey, NewCredentials, NewKey};
use kepler_records::keys::KeyAlias;
use kepler_types::access::{CallerId, Grant, Key, KeyId, MAX_NAME_CHARS};

use super::{KeyIssuer, Maker};
use crate::{AdminError, ReadError, WriteError};

impl KeyIssuer {
    /// Creates a key. It can take over the access key of one that has ended.
    pub(crate) async fn create_chosen(
        &self,
        new: NewCredentials,
        maker: Maker,
    ) -> Result<CreatedKey, AdminError> {
        let NewCredentials { access_key, secret_key, name, grants, expires_in_secs } = new;
        let taken = || AdminError::Conflict(format!("the access key {access_key} exists: revoke it first"));
        // For a revocation through another node.
        self.names.catch_up().await?;
        let previous = self.records.get::<KeyAlias>(&access_key).await?.map(|alias| alias.value.key);
        if let Some(previous) = &previous
            && self.rights.current(previous).await?.is_some()
        {
            return Err(taken());
        }
        let name = if name.is_empty() { label(&access_key) } else { name };
        let created =
            self.create_key(NewKey { name, grants, expires_in_secs, ..NewKey::default() }, maker).await?;
        let failure = match self.set_alias(&access_key, &created.id, secret_key.expose(), previous).await {
            Ok(true) => return Ok(created),
            Ok(false) => taken(),
            Err(error) => error.into(),
        };
        self.key_records.revoke_key(&created.id, None).await?;
        Err(failure)
    }

    /// Creates the key of `S3_ACCESS_KEY`. Its id is derived, so nodes that start together create the same key.
    pub(crate) async fn create_initial(
        &self,
        name: &ChosenId,
        secret: &ChosenSecret,
        grants: Vec<Grant>,
    ) -> Result<(), WriteError> {
        let id = self.secrets.create_master_secret().await?.initial_id(name);
        let new = NewKey { name: label(name), grants, ..NewKey::default() };
        let draft = self
            .draft(new, Maker { id: CallerId::Root, owner: None, until: None, is_home_only: false })
            .await?;
        let key = Key { id: id.clone(), ..draft };
        self.procedures
            .change(id.clone(), move |stored: Option<Key>| stored.or_else(|| Some(key.clone())))
            .await?;
        self.set_alias(name, &id, secret.expose(), None).await.map(drop)
    }

    /// Gives `name` to a key, unless another key than `replaced` has it. Returns whether the key has it now.
    pub(crate) async fn set_alias(
        &self,
        name: &ChosenId,
        key: &KeyId,
        secret: &str,
        replaced: Option<KeyId>,
    ) -> Result<bool, WriteError> {
        let alias = KeyAlias { key: key.clone(), sealed_secret: self.secrets.seal(secret.as_bytes()).await? };
        let change = move |stored: Option<KeyAlias>| match stored {
            Some(stored) if stored.key == alias.key => Some(stored),
            Some(stored) if Some(&stored.key) != replaced.as_ref() => None,
            _ => Some(alias.clone()),
        };
        let changed = self.procedures.change(name.clone(), change).await?;
        self.known.forget(key);
        Ok(changed.is_some())
    }

    /// The chosen access keys, by their keys.
    pub(super) async fn aliases(&self) -> Result<BTreeMap<KeyId, String>, ReadError> {
        let aliases = self.records.scan::<KeyAlias>().await?.records.into_iter();
        Ok(aliases.map(|alias| (alias.value.key, alias.key.to_string())).collect())
    }
}

fn label(name: &ChosenId) -> String {
    name.to_string().chars().take(MAX_NAME_CHARS).collect()
}
