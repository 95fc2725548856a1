//! Reads and updates the records of users.

mod confirmations;

use std::sync::Arc;

use kepler_records::sharing::person::caseless;
use kepler_store::Store;
use kepler_types::access::{KeyId, Owner, User, UserName};

use super::passwords::Passwords;
use crate::storage::{Names, Procedures, Records};
use crate::{AdminError, ReadError, WriteError};

/// The stored users, without their folders and keys.
pub(crate) struct Users {
    pub(super) store: Store,
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) passwords: Arc<Passwords>,
}

impl Users {
    pub(crate) async fn users(&self) -> Result<Vec<User>, ReadError> {
        self.names.catch_up().await?;
        let stored = self.records.scan::<User>().await?.records;
        Ok(stored.into_iter().map(|stored| stored.value).filter(|user| !user.is_removed).collect())
    }

    /// The stored record of a key's owner, without the folders that `SharedFolders::person` adds. It is read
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

    /// The id of the user who has this name, or had it last.
    pub(crate) async fn id_of(&self, name: &UserName) -> Result<Option<KeyId>, ReadError> {
        Ok(self.records.get_local::<User>(&self.key_of(name).await?).await?.map(|stored| stored.value.id))
    }

    /// A user, read from this node's catalog.
    pub(super) async fn local_user(&self, name: &UserName) -> Result<Option<User>, ReadError> {
        let stored = self.records.get_local::<User>(&self.key_of(name).await?).await?;
        Ok(stored.map(|stored| stored.value).filter(|user| !user.is_removed))
    }

    /// The key of the record that a typed name means: its own, or that of the one user whose name differs only in case.
    pub(super) async fn key_of(&self, name: &UserName) -> Result<String, ReadError> {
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
}

pub(super) fn unknown(name: &UserName) -> AdminError {
    AdminError::NotFound(format!("there is no user {name}"))
}
