//! Adds, changes and removes users. Their keys follow at once, because each use of a key reads its user.

use std::time::Duration;

use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_types::access::{CallerId, Key, KeyId, KeyKind, Owner, Right, User, UserName};
use kepler_types::key_records::WelcomeIssuer;
use kepler_types::level;
use kepler_types::time::UnixMillis;
use tracing::{info, warn};

use super::Keys;
use super::secret::Purpose;
use crate::{AdminError, ReadError, WriteError, random};

/// How long a welcome code is valid.
pub(super) const WELCOME_FOR: Duration = Duration::from_secs(7 * 86_400);

impl Keys {
    pub(crate) async fn users(&self) -> Result<Vec<User>, ReadError> {
        self.names.catch_up().await?;
        let stored = self.records.scan::<User>().await?.records;
        Ok(stored.into_iter().map(|stored| stored.value).filter(|user| !user.is_removed).collect())
    }

    /// A new user that is checked and not stored yet.
    pub(crate) async fn draft_user(&self, new: api::NewUser) -> Result<User, AdminError> {
        let home = new.home.map_or_else(|| new.name.to_string(), |home| home.to_string());
        let user = User {
            name: new.name,
            id: KeyId::new(KeyKind::Key, random::bytes()?),
            home: format!("{}/", home.trim_end_matches('/')).parse().map_err(WriteError::from)?,
            shares_home: new.shares_home.unwrap_or(true),
            grants: new.grants,
            created_at: wall_clock(),
            password: None,
            welcome: None,
            is_removed: false,
            epoch: 0,
            kept: None,
        };
        user.check().map_err(WriteError::from)?;
        self.names.requires(level::USERS).await?;
        self.user(&user.name).await?.map_or(Ok(user), |other| Err(taken(&other.name)))
    }

    pub(crate) async fn add_user(&self, user: User, by: CallerId) -> Result<api::Welcome, AdminError> {
        let (id, code, expires) = self.welcome_code(by).await?;
        let name = user.name.clone();
        let user = User { welcome: Some((id, expires)), ..user };
        let add = move |stored: Option<User>| match stored {
            Some(stored) if stored.id == user.id => Some(stored),
            stored => stored.is_none_or(|other| other.is_removed).then(|| user.clone()),
        };
        let user = self.procedures.change(name.key(), add).await?.ok_or_else(|| taken(&name))?;
        info!(user = %name, "added a user");
        Ok(api::Welcome { user: user.into(), code, expires })
    }

    /// Issues a welcome code in place of any earlier one. The password stays valid until the code is used.
    pub(crate) async fn welcome(&self, name: &UserName, by: CallerId) -> Result<api::Welcome, AdminError> {
        let (id, code, expires) = self.welcome_code(by).await?;
        let user = self
            .update_user(name, move |user| Some(User { welcome: Some((id.clone(), expires)), ..user }))
            .await?;
        Ok(api::Welcome { user: user.ok_or_else(|| unknown(name))?.into(), code, expires })
    }

    pub(crate) async fn change_user(
        &self,
        name: &UserName,
        change: api::UserChange,
    ) -> Result<User, AdminError> {
        let apply = move |user: User| User {
            grants: change.grants.clone().unwrap_or(user.grants),
            shares_home: change.shares_home.unwrap_or(user.shares_home),
            ..user
        };
        let before = self.user(name).await?.ok_or_else(|| unknown(name))?;
        let after = apply(before.clone());
        after.check().map_err(WriteError::from)?;
        if is_admin(&before) != is_admin(&after) {
            self.delete_ended_welcomes(is_admin(&before)).await?;
        }
        // The last change may have failed to revoke them, and this one could revive them.
        self.try_revoke_useless(&before).await?;
        let user =
            self.update_user(name, move |user| Some(apply(user))).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "changed the permissions of a user");
        self.revoke_useless(&user).await;
        Ok(user)
    }

    /// Also succeeds for a user who is removed already, which makes an interrupted removal last.
    pub(crate) async fn remove_user(&self, name: &UserName) -> Result<(), AdminError> {
        let remove =
            |user: Option<User>| Some(User { is_removed: true, password: None, welcome: None, ..user? });
        let user = self.procedures.change(name.key(), remove).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "removed a user");
        self.revoke_useless(&user).await;
        Ok(())
    }

    /// The owner of a key, by this node's catalog. A majority is asked if that is behind the key.
    pub(crate) async fn owner(&self, owner: &Owner) -> Result<Option<User>, ReadError> {
        let user = match self.records.get_local::<User>(&owner.name.key()).await? {
            Some(stored) if stored.value.id == owner.id && stored.value.epoch >= owner.epoch => {
                Some(stored.value)
            }
            _ => self.user(&owner.name).await?,
        };
        Ok(user.filter(|user| user.id == owner.id && !user.is_removed))
    }

    /// A user, read from a majority.
    pub(super) async fn user(&self, name: &UserName) -> Result<Option<User>, ReadError> {
        Ok(self
            .records
            .get::<User>(&name.key())
            .await?
            .map(|stored| stored.value)
            .filter(|user| !user.is_removed))
    }

    /// Returns `None` if there is no such user, or `change` refuses.
    pub(super) async fn update_user(
        &self,
        name: &UserName,
        change: impl Fn(User) -> Option<User> + Send + 'static,
    ) -> Result<Option<User>, WriteError> {
        self.procedures
            .change(name.key(), move |user: Option<User>| change(user.filter(|user| !user.is_removed)?))
            .await
    }

    /// The stored keys and links of the user with this id.
    pub(super) async fn keys_of(&self, user: &KeyId) -> Result<Vec<Key>, ReadError> {
        let keys = self.records.scan::<Key>().await?.records.into_iter().map(|stored| stored.value);
        Ok(keys.filter(|key| key.owner.as_ref().is_some_and(|owner| owner.id == *user)).collect())
    }

    /// Revokes the keys that have no permission left, so that a later change does not revive them.
    pub(super) async fn revoke_useless(&self, user: &User) {
        self.known.forget_all();
        if let Err(error) = self.try_revoke_useless(user).await {
            warn!(%error, user = %user.name, "could not revoke all keys that have no permission left");
        }
    }

    async fn try_revoke_useless(&self, user: &User) -> Result<(), WriteError> {
        for key in self.keys_of(&user.id).await? {
            if user.grants_of(&key).is_empty() {
                self.revoke_key(&key.id, None).await?;
            }
        }
        Ok(())
    }

    /// The id, the text and the expiry of a new welcome code.
    async fn welcome_code(&self, by: CallerId) -> Result<(KeyId, String, UnixMillis), WriteError> {
        let id = KeyId::new(KeyKind::Key, random::bytes()?);
        let code = self.create_master_secret().await?.code(Purpose::Welcome, &id);
        // Before the user has the code, since a code without this record counts as that of an earlier release.
        self.records.put(&id, &WelcomeIssuer(by), api::Durability::Quorum).await?;
        Ok((id, code, UnixMillis(wall_clock().0 + WELCOME_FOR.as_millis() as u64)))
    }
}

fn is_admin(user: &User) -> bool {
    user.caller().may_all(Right::Admin, "")
}

fn taken(name: &UserName) -> AdminError {
    AdminError::Conflict(format!("there is a user {name} already"))
}

fn unknown(name: &UserName) -> AdminError {
    AdminError::NotFound(format!("there is no user {name}"))
}
