//! Users. Managing them needs admin permission on the whole store; a signed-in device manages its own account.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use kepler_api as api;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::sharing::person::{DeletedFolders, Person, apply_edit, folders_of, rights_on};
use kepler_types::access::{Grant, Right, User, UserName};
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;

use super::GuardedServices;
use super::sharing::{has_grant_in, still_inherits};
use crate::{AdminError, ListQuery, PasswordError, ReadError, WriteError};

impl GuardedServices {
    /// Adds a user. Their folders and quota come first, so that a failure leaves the request repeatable.
    pub async fn add_user(&self, new: api::NewUser) -> Result<api::Welcome, AdminError> {
        self.check_operator().await?;
        let is_home_given = new.home.is_some();
        let quota = new.quota_bytes;
        let user = self.services.keys.accounts.draft_user(new).await?;
        if !is_home_given {
            self.check_unused(&user).boxed().await?;
        }
        check_effect(&user, &[])?;
        let new_folders = self.missing_folders(&user.grants).boxed().await?;
        self.make_folders(folders_of(&user.caller().grants)).boxed().await?;
        if quota.is_some() {
            self.set_quota(user.home.clone(), quota.map(api::NewQuota::new)).boxed().await?;
        }
        let mut welcome = self.services.keys.accounts.add_user(user, self.caller.id.clone()).boxed().await?;
        welcome.user.new_folders = new_folders;
        Ok(welcome)
    }

    /// Changes a user's permissions, and with them those of their keys and links.
    pub async fn change_user(
        &self,
        name: &UserName,
        mut change: api::UserChange,
        deleted: DeletedFolders,
    ) -> Result<api::UserInfo, AdminError> {
        self.check_operator().await?;
        let before = self.services.keys.accounts.bound_person(name).boxed().await?;
        if let (Some(edited), Some(shown)) = (&change.grants, &change.grants_before) {
            let conflict = |on| {
                AdminError::Conflict(format!(
                    "someone has just changed the access of {name} to /{on}, so nothing was changed: check it again"
                ))
            };
            change.grants = Some(apply_edit(&before.user.grants, shown, edited).map_err(conflict)?);
        }
        let whole_store = Grant { right: Right::Admin, on: String::new() };
        if change.grants.as_ref().is_some_and(|grants| !grants.contains(&whole_store)) {
            self.services.keys.accounts.check_not_last_admin(name, &self.caller.id).boxed().await?;
        }
        let mut added = change.grants.clone().unwrap_or_default();
        check_effect(&User { grants: added.clone(), ..before.user.clone() }, &before.user.grants)?;
        added.retain(|grant| !before.user.grants.contains(grant));
        let new_folders = self.missing_folders(&added).boxed().await?;
        if added.iter().any(|grant| grant.right == Right::Admin) {
            self.services.invitations.end_orphans().boxed().await?;
        }
        let after = self.services.keys.accounts.change_user(&before, change, deleted).boxed().await?;
        // The change is made, and a folder also appears with its first file.
        drop(self.make_folders(new_folders.clone()).boxed().await);
        Ok(api::UserInfo { new_folders, ..after.info() })
    }

    /// The user whose signed-in device the caller is.
    pub async fn user(&self) -> Result<Option<api::UserInfo>, ReadError> {
        let Some(owner) = self.device_owner().await? else { return Ok(None) };
        Ok(self.services.keys.shared_folders.person(&owner).await?.map(|person| person.info()))
    }

    /// Signs a user out everywhere. A device may do that for its own user.
    pub async fn sign_out(&self, request: api::SignOutRequest) -> Result<(), AdminError> {
        let me = self.device_owner().await?.map(|owner| owner.name);
        let Some(name) = request.user.or_else(|| me.clone()) else {
            return Err(AdminError::Invalid("name the user who is to be signed out".to_owned()));
        };
        if request.forget_password || me.is_none_or(|me| me.key() != name.key()) {
            self.check_operator().await?;
        }
        if request.forget_password {
            self.services.keys.accounts.check_not_last_admin(&name, &self.caller.id).boxed().await?;
        }
        let kept = if request.keep_this_device { self.caller.id.key().cloned() } else { None };
        self.services.keys.accounts.sign_out(&name, kept, request.forget_password).boxed().await
    }

    /// Changes the caller's own password.
    pub async fn change_password(&self, change: api::PasswordChange) -> Result<(), PasswordError> {
        let denied =
            || WriteError::Denied("only a user's signed-in device can change their password".to_owned());
        let (owner, device) = self.device_owner().await?.zip(self.caller.id.key()).ok_or_else(denied)?;
        self.services.keys.sessions.change_password(device, &owner.name, change).boxed().await
    }

    /// Refuses a default home that has files, or that another user has or had. Its trash may be theirs.
    async fn check_unused(&self, User { name, home, .. }: &User) -> Result<(), AdminError> {
        let has_files = self.has_files(home).await?;
        let folders = self
            .services
            .keys
            .shared_folders
            .shared_folders(|folder| folder.is_within(home.as_str()))
            .await?;
        let users = self.services.records.scan::<User>().await?.records;
        let mut others = users.into_iter().map(|stored| Person::new(stored.value, &folders).user);
        let why = match others.find(|other| has_grant_in(other, home)) {
            _ if has_files => "has files already".to_owned(),
            Some(other) => format!("was given to {} before", other.name),
            None => return Ok(()),
        };
        Err(AdminError::Conflict(format!(
            "the folder {home} {why}: name it, or another, as the home folder of {name} (--home)"
        )))
    }

    /// The folders in `grants` that do not exist. It refuses those that are clearly mistyped.
    async fn missing_folders(&self, grants: &[Grant]) -> Result<Vec<Name>, AdminError> {
        self.check_spelling(grants).await?;
        let mut missing = Vec::new();
        for folder in folders_of(grants) {
            if self.folder_exists(&folder).await? {
                continue;
            }
            if folder.as_str().contains(['*', '?']) {
                return Err(AdminError::Conflict(format!(
                    "there is no folder {folder}, and * and ? are not wildcards here: a folder includes all that is in it"
                )));
            }
            missing.push(folder);
        }
        Ok(missing)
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

    pub(super) async fn folder_exists(&self, folder: &Name) -> Result<bool, ReadError> {
        self.has_names(folder, None).await
    }

    pub(super) async fn has_files(&self, folder: &Name) -> Result<bool, ReadError> {
        self.has_names(folder, Some(folder.to_string())).await
    }

    async fn has_names(&self, folder: &Name, after: Option<String>) -> Result<bool, ReadError> {
        let first = ListQuery { prefix: folder.to_string(), delimiter: None, after, limit: 1 };
        match self.list(first).await? {
            (page, Consistency::Majority) => Ok(!page.files.is_empty()),
            (_, Consistency::Local) => Err(self.services.names.no_quorum()),
        }
    }

    /// Makes those of `folders` that are missing.
    async fn make_folders(&self, folders: Vec<Name>) -> Result<(), WriteError> {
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

/// Refuses a folder that becomes read-only inside one that the user writes. Permissions only add up.
fn check_effect(user: &User, before: &[Grant]) -> Result<(), AdminError> {
    let person = Person::new(user.clone(), &[]);
    for folder in folders_of(&user.grants) {
        let is_read_only = |grants| rights_on(grants, &folder) == [Right::Read];
        if is_read_only(&user.grants)
            && !is_read_only(before)
            && user.caller().may_all(Right::Write, folder.as_str())
            && let Some(row) = person.roles_in(&folder).iter().find(|row| row.role > api::FolderRole::Read)
        {
            return Err(still_inherits(row, &folder));
        }
    }
    Ok(())
}
