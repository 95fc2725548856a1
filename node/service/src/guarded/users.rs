//! Users. Managing them needs admin permission on the whole store; a signed-in device manages its own account.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use kepler_api as api;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_types::access::{Grant, User, UserName};
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;

use super::Guarded;
use crate::{AdminError, ListQuery, PasswordError, ReadError, WriteError};

impl Guarded {
    /// The users, by name.
    pub async fn users(&self) -> Result<api::Users, AdminError> {
        self.check_operator().await?;
        Ok(api::Users { users: self.services.keys.users().await?.into_iter().map(Into::into).collect() })
    }

    /// Adds a user. Their folders and quota come first, so that a failure leaves the request repeatable.
    pub async fn add_user(&self, new: api::NewUser) -> Result<api::Welcome, AdminError> {
        self.check_operator().await?;
        let (is_home_given, quota) = (new.home.is_some(), new.quota_bytes);
        let user = self.services.keys.draft_user(new).await?;
        if !is_home_given {
            self.check_unused(&user).await?;
        }
        self.check_spelling(&user.grants).boxed().await?;
        self.make_folders(&user).boxed().await?;
        if quota.is_some() {
            self.set_quota(user.home.clone(), quota).boxed().await?;
        }
        self.services.keys.add_user(user, self.caller.id.clone()).boxed().await
    }

    /// Changes a user's permissions, and with them those of their keys and links.
    pub async fn change_user(
        &self,
        name: &UserName,
        change: api::UserChange,
    ) -> Result<api::UserInfo, AdminError> {
        self.check_operator().await?;
        self.check_spelling(change.grants.as_deref().unwrap_or_default()).boxed().await?;
        let user = self.services.keys.change_user(name, change).boxed().await?;
        // The change is made, and a folder also appears with its first file.
        drop(self.make_folders(&user).boxed().await);
        Ok(user.into())
    }

    /// Removes a user with their devices, keys and links. Their files stay.
    pub async fn remove_user(&self, name: &UserName) -> Result<(), AdminError> {
        self.check_operator().await?;
        self.services.keys.remove_user(name).boxed().await
    }

    /// Issues a code with which a user chooses a new password. It ends with the caller's key or admin permission.
    pub async fn welcome(&self, name: &UserName) -> Result<api::Welcome, AdminError> {
        self.check_operator().await?;
        self.services.keys.welcome(name, self.caller.id.clone()).boxed().await
    }

    /// The user whose signed-in device the caller is.
    pub async fn user(&self) -> Result<Option<api::UserInfo>, ReadError> {
        let Some(owner) = self.device_owner().await? else { return Ok(None) };
        Ok(self.services.keys.owner(&owner).await?.map(Into::into))
    }

    /// Changes the caller's own password.
    pub async fn change_password(&self, change: api::PasswordChange) -> Result<(), PasswordError> {
        let denied =
            || WriteError::Denied("only a user's signed-in device can change their password".to_owned());
        let (owner, device) = self.device_owner().await?.zip(self.caller.id.key()).ok_or_else(denied)?;
        self.services.keys.change_password(device, &owner.name, change).boxed().await
    }

    /// Refuses a default home that has files, or that another user has or had. Its trash may be theirs.
    async fn check_unused(&self, User { name, home, .. }: &User) -> Result<(), AdminError> {
        let has_files = self.has_files(home).await?;
        let others = self.services.records.scan::<User>().await?.records;
        let uses_it =
            |user: &&User| user.caller().grants.iter().any(|grant| grant.on.starts_with(home.as_str()));
        let why = match others.iter().map(|stored| &stored.value).find(uses_it) {
            _ if has_files => "has files already".to_owned(),
            Some(other) => format!("was given to {} before", other.name),
            None => return Ok(()),
        };
        Err(AdminError::Conflict(format!(
            "the folder {home} {why}: name it, or another, as the home folder of {name} (--home)"
        )))
    }

    /// Refuses a new folder whose name differs only in case from one beside it. A phone's keyboard does that easily.
    async fn check_spelling(&self, grants: &[Grant]) -> Result<(), AdminError> {
        for folder in grants.iter().map(|grant| &grant.on).collect::<BTreeSet<_>>() {
            let Some(path) = folder.strip_suffix('/') else { continue };
            let prefix = path.trim_end_matches(|c| c != '/').to_owned();
            let (beside, _) = self
                .list(ListQuery { prefix, delimiter: Some("/".to_owned()), after: None, limit: 1_000 })
                .await?;
            if beside.next.is_none()
                && !beside.prefixes.contains(folder)
                && let Some(meant) =
                    beside.prefixes.iter().find(|other| other.to_lowercase() == folder.to_lowercase())
            {
                return Err(AdminError::Conflict(format!(
                    "there is no folder {folder}: write {meant}, or make the folder first"
                )));
            }
        }
        Ok(())
    }

    async fn has_files(&self, folder: &Name) -> Result<bool, ReadError> {
        let first = ListQuery {
            prefix: folder.to_string(),
            delimiter: None,
            after: Some(folder.to_string()),
            limit: 1,
        };
        match self.list(first).await? {
            (page, Consistency::Majority) => Ok(!page.files.is_empty()),
            (_, Consistency::Local) => Err(self.services.names.no_quorum()),
        }
    }

    /// Makes the folders that a user has permissions on.
    async fn make_folders(&self, user: &User) -> Result<(), WriteError> {
        let folders: BTreeSet<Name> = user
            .caller()
            .grants
            .iter()
            .filter_map(|grant| grant.on.parse().ok())
            .filter(Name::is_folder)
            .collect();
        for folder in folders {
            if !self.has_files(&folder).await? {
                match self.make_folder(folder, Attributes::default(), Precondition::Absent).await {
                    Ok(_) | Err(WriteError::PreconditionFailed { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }
}
