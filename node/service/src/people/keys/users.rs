//! Adds, changes and removes users. Their keys follow at once, because each use of a key reads its user.

use std::time::Duration;

use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_records::second_factor::SecondFactorRecord;
use kepler_records::sharing::person::{Person, caseless};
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
        let (id, code, expires) = self.welcome_code(Purpose::Welcome, by).await?;
        let name = user.name.clone();
        let info = user.clone().into();
        let user = User { welcome: Some((id, expires)), ..self.join_folders(user).await? };
        let add = move |stored: Option<User>| match stored {
            Some(stored) if stored.id == user.id => Some(stored),
            stored => stored.is_none_or(|other| other.is_removed).then(|| user.clone()),
        };
        self.procedures.change(name.key(), add).await?.ok_or_else(|| taken(&name))?;
        info!(user = %name, "added a user");
        Ok(api::Welcome { user: info, code, expires })
    }

    /// Issues a welcome code in place of any earlier one. The password stays valid until the code is used.
    pub(crate) async fn welcome(&self, name: &UserName, by: CallerId) -> Result<api::Welcome, AdminError> {
        let user = self.user(name).await?.ok_or_else(|| unknown(name))?;
        let purpose = match self.records.get::<SecondFactorRecord>(&user.id).await? {
            Some(_) => Purpose::WelcomeWithFactor,
            None => Purpose::Welcome,
        };
        let (id, code, expires) = self.welcome_code(purpose, by).await?;
        let user = self
            .update_user(name, move |user| Some(User { welcome: Some((id.clone(), expires)), ..user }))
            .await?;
        let person = self.with_folders(user.ok_or_else(|| unknown(name))?).await?;
        Ok(api::Welcome { user: person.info(), code, expires })
    }

    /// A user whose existing folders are bound, as a change of their permissions needs them.
    pub(crate) async fn bound_person(&self, name: &UserName) -> Result<Person, AdminError> {
        let id = self.user(name).await?.ok_or_else(|| unknown(name))?.id;
        Box::pin(self.bind_users(|user| user.id == id)).await?;
        let user = self.user(name).await?.ok_or_else(|| unknown(name))?;
        Ok(self.with_folders(user).await?)
    }

    pub(crate) async fn change_user(
        &self,
        before: &Person,
        change: api::UserChange,
    ) -> Result<Person, AdminError> {
        let name = &before.user.name;
        let mut after = before.user.clone();
        after.grants = change.grants.clone().unwrap_or(after.grants);
        if is_admin(&before.user) != is_admin(&after) {
            self.delete_ended_welcomes(is_admin(&before.user)).await?;
        }
        // The folders that they have already take no room in their record.
        after
            .grants
            .retain(|grant| before.stored.grants.contains(grant) || !before.user.grants.contains(grant));
        after.check().map_err(WriteError::from)?;
        // The last change may have failed to revoke them, and this one could revive them.
        self.try_revoke_useless(&before.stored).await?;
        let by_name = match change.grants {
            Some(grants) => Some(self.set_grants(before, grants).await?),
            None => None,
        };
        let apply = move |user: User| {
            let grants = by_name.clone().unwrap_or(user.grants);
            Some(User { grants, shares_home: change.shares_home.unwrap_or(user.shares_home), ..user })
        };
        let user = self.update_user(name, apply).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "changed the permissions of a user");
        self.revoke_useless(&user).await;
        Ok(self.with_folders(user).await?)
    }

    /// Ends a user's app keys, and all their devices except `kept`.
    pub(crate) async fn sign_out(
        &self,
        name: &UserName,
        kept: Option<KeyId>,
        forgets_password: bool,
    ) -> Result<(), AdminError> {
        let end = move |mut user: User| {
            user.epoch += 1;
            user.kept.clone_from(&kept);
            if forgets_password {
                user.password = None;
                user.welcome = None;
            }
            Some(user)
        };
        let user = self.update_user(name, end).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "signed a user out everywhere");
        self.revoke_useless(&user).await;
        Ok(())
    }

    /// Also succeeds for a user who is removed already, which makes an interrupted removal last.
    pub(crate) async fn remove_user(&self, name: &UserName) -> Result<(), AdminError> {
        let remove =
            |user: Option<User>| Some(User { is_removed: true, password: None, welcome: None, ..user? });
        let user =
            self.procedures.change(self.key_of(name).await?, remove).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "removed a user");
        self.revoke_useless(&user).await;
        Ok(self.leave_folders(&user.id).await?)
    }

    /// The stored record of a key's owner, without the folders that [`Keys::person`] adds. It is read
    /// from this node's catalog. A majority is asked if that is behind the key.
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
            .get::<User>(&self.key_of(name).await?)
            .await?
            .map(|stored| stored.value)
            .filter(|user| !user.is_removed))
    }

    /// A user, read from this node's catalog.
    pub(super) async fn local_user(&self, name: &UserName) -> Result<Option<User>, ReadError> {
        let stored = self.records.get_local::<User>(&self.key_of(name).await?).await?;
        Ok(stored.map(|stored| stored.value).filter(|user| !user.is_removed))
    }

    /// The key of the record that a typed name means: its own, or that of the one user whose name differs only in case.
    async fn key_of(&self, name: &UserName) -> Result<String, ReadError> {
        let typed = caseless(name);
        let mut alike = self.records.scan::<User>().await?.records;
        alike.retain(|user| caseless(&user.value.name) == typed);
        // An earlier release may have added both spellings. Removing one of them twice must not remove the other.
        Ok(match alike.as_slice() {
            [only] => only.key.clone(),
            _ => name.key(),
        })
    }

    /// Returns `None` if there is no such user, or `change` refuses.
    pub(super) async fn update_user(
        &self,
        name: &UserName,
        change: impl Fn(User) -> Option<User> + Send + 'static,
    ) -> Result<Option<User>, WriteError> {
        self.procedures
            .change(self.key_of(name).await?, move |user: Option<User>| {
                change(user.filter(|user| !user.is_removed)?)
            })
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

    pub(super) async fn try_revoke_useless(&self, user: &User) -> Result<(), WriteError> {
        let person = self.with_folders(user.clone()).await?;
        for key in self.keys_of(&user.id).await? {
            if person.grants_of(&key).is_some() {
                continue;
            }
            // A renamed shared folder takes the permission with it, and its links must stay listed.
            let stays_listed = !user.is_removed && Box::pin(self.keep_as_ended(&key)).await.unwrap_or(false);
            if !stays_listed {
                self.revoke_key(&key.id, None).await?;
            }
        }
        Ok(())
    }

    /// The id, the text and the expiry of a new welcome code.
    async fn welcome_code(
        &self,
        purpose: Purpose,
        by: CallerId,
    ) -> Result<(KeyId, String, UnixMillis), WriteError> {
        let id = KeyId::new(KeyKind::Key, random::bytes()?);
        let code = self.create_master_secret().await?.code(purpose, &id);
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

pub(super) fn unknown(name: &UserName) -> AdminError {
    AdminError::NotFound(format!("there is no user {name}"))
}
