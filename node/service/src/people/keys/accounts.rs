//! Adds, changes and removes users. Their keys follow, because a key's check reads its user.
//! Other nodes apply a change when their cache of that check expires.

mod welcomes;

use std::sync::Arc;

use futures::FutureExt as _;
use kepler_api as api;
use kepler_api::FolderRole;
use kepler_base::clock::wall_clock;
use kepler_records::rights::has_ended_with_user;
use kepler_records::second_factor::SecondFactorRecord;
use kepler_records::sharing::SharedFolder;
use kepler_records::sharing::person::{DeletedFolders, Person};
use kepler_types::access::{CallerId, KeyId, KeyKind, Right, User, UserName};
use kepler_types::name::Name;
use tracing::{info, warn};

use super::authenticator::Authenticator;
use super::crypto::Purpose;
use super::folders::SharedFolders;
use super::key_records::KeyRecords;
use super::known::KnownKeys;
use super::links::Links;
use super::secrets::Secrets;
use super::users::{Users, unknown};
use crate::storage::{Names, Procedures, Records};
use crate::{AdminError, WriteError, random};

/// The changes of a user that also concern their folders and keys.
pub(crate) struct Accounts {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) known: Arc<KnownKeys>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) users: Arc<Users>,
    pub(super) shared_folders: Arc<SharedFolders>,
    pub(super) links: Arc<Links>,
    pub(super) authenticator: Arc<Authenticator>,
}

impl Accounts {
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
        self.users.user(&user.name).await?.map_or(Ok(user), |other| Err(taken(&other.name)))
    }

    pub(crate) async fn add_user(&self, user: User, by: CallerId) -> Result<api::Welcome, AdminError> {
        let (id, code, expires) = self.welcome_code(Purpose::Welcome, by).await?;
        let name = user.name.clone();
        let info = user.clone().into();
        let user = User { welcome: Some((id, expires)), ..self.shared_folders.join_folders(user).await? };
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
        let user = self.users.user(name).await?.ok_or_else(|| unknown(name))?;
        let purpose = match self.records.get::<SecondFactorRecord>(&user.id).await? {
            Some(_) => Purpose::WelcomeWithFactor,
            None => Purpose::Welcome,
        };
        let (id, code, expires) = self.welcome_code(purpose, by).await?;
        let user = self
            .users
            .update_user(name, move |user| Some(User { welcome: Some((id.clone(), expires)), ..user }))
            .await?;
        let person = self.shared_folders.with_folders(user.ok_or_else(|| unknown(name))?).await?;
        Ok(api::Welcome { user: person.info(), code, expires })
    }

    /// A user whose existing folders are bound, as a change of their permissions needs them.
    pub(crate) async fn bound_person(&self, name: &UserName) -> Result<Person, AdminError> {
        let id = self.users.user(name).await?.ok_or_else(|| unknown(name))?.id;
        Box::pin(self.shared_folders.bind_users(|user| user.id == id)).await?;
        let user = self.users.user(name).await?.ok_or_else(|| unknown(name))?;
        Ok(self.shared_folders.with_folders(user).await?)
    }

    pub(crate) async fn change_user(
        &self,
        before: &Person,
        change: api::UserChange,
        deleted: DeletedFolders,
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
            Some(grants) => Some(self.shared_folders.set_grants(before, grants, deleted).await?),
            None => None,
        };
        let apply = move |user: User| {
            let grants = by_name.clone().unwrap_or(user.grants);
            Some(User { grants, shares_home: change.shares_home.unwrap_or(user.shares_home), ..user })
        };
        let user = self.users.update_user(name, apply).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "changed the permissions of a user");
        self.revoke_useless(&user).await;
        Ok(self.shared_folders.with_folders(user).await?)
    }

    /// Gives a user a role in a folder. A new home replaces their old one.
    pub(crate) async fn set_role(
        &self,
        person: &Person,
        name: &Name,
        role: FolderRole,
    ) -> Result<(), WriteError> {
        let user = &person.stored;
        // The last change may have failed to revoke them, and this one could revive them.
        self.try_revoke_useless(user).boxed().await?;
        self.shared_folders.edit_member(&user.id, name, move |member| member.set_role(role)).boxed().await?;
        for (folder, member) in person.folders() {
            let is_new_home = folder.exists() && folder.name() == name;
            if role == FolderRole::Home && member.is_home && !is_new_home {
                let id = user.id.clone();
                let move_out = move |folder: &mut SharedFolder| {
                    folder.members.entry(id.clone()).and_modify(|member| member.is_home = false);
                };
                self.shared_folders.update_folder(folder, move_out).await?;
            }
        }
        info!(user = %user.name, folder = %name, ?role, "changed the access to a folder");
        self.revoke_useless(user).boxed().await;
        Ok(())
    }

    /// Takes a user out of these deleted folders.
    pub(crate) async fn leave_deleted(
        &self,
        person: &Person,
        folders: &[&SharedFolder],
    ) -> Result<(), WriteError> {
        for folder in folders {
            self.shared_folders.leave_deleted(&person.user.id, folder).await?;
            info!(user = %person.user.name, folder = %folder.name(), "removed a member from a deleted folder");
        }
        self.revoke_useless(&person.stored).boxed().await;
        Ok(())
    }

    /// Fails if `by` is a key of the user `name`, and no other admin can sign in. Call it before that user loses their admin
    /// permission or their password.
    pub(crate) async fn check_not_last_admin(
        &self,
        name: &UserName,
        by: &CallerId,
    ) -> Result<(), AdminError> {
        let Some(id) = by.key() else { return Ok(()) };
        let Some(me) = self.key_records.stored_key(id).await?.and_then(|key| key.owner) else {
            return Ok(());
        };
        if self.users.user(name).await?.is_none_or(|user| user.id != me.id) {
            return Ok(());
        }
        let users = self.users.users().await?;
        if users.iter().any(|other| other.id != me.id && other.password.is_some() && is_admin(other)) {
            return Ok(());
        }
        Err(AdminError::Conflict(format!(
            "{} is the only admin who has a password, and would be locked out: make someone else an admin first, \
             or use the API token",
            me.name
        )))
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
        let user = self.users.update_user(name, end).await?.ok_or_else(|| unknown(name))?;
        info!(user = %name, "signed a user out everywhere");
        self.revoke_useless(&user).await;
        Ok(())
    }

    /// Also succeeds for a user who is removed already, which makes an interrupted removal last.
    pub(crate) async fn remove_user(&self, name: &UserName) -> Result<(), AdminError> {
        let remove =
            |user: Option<User>| Some(User { is_removed: true, password: None, welcome: None, ..user? });
        let user = self
            .procedures
            .change(self.users.key_of(name).await?, remove)
            .await?
            .ok_or_else(|| unknown(name))?;
        info!(user = %name, "removed a user");
        self.revoke_useless(&user).await;
        Ok(self.shared_folders.leave_folders(&user.id).await?)
    }

    /// Revokes the keys that have no permission left, so that a later change does not revive them.
    pub(super) async fn revoke_useless(&self, user: &User) {
        self.known.forget_permissions();
        if let Err(error) = self.try_revoke_useless(user).await {
            warn!(%error, user = %user.name, "could not revoke all keys that have no permission left");
        }
    }

    async fn try_revoke_useless(&self, user: &User) -> Result<(), WriteError> {
        let person = self.shared_folders.with_folders(user.clone()).await?;
        for key in self.key_records.keys_of(&user.id).await? {
            if !has_ended_with_user(key.clone(), &person) {
                continue;
            }
            // A renamed shared folder takes the permission with it, and its links must stay listed.
            let stays_listed =
                !user.is_removed && Box::pin(self.links.keep_as_ended(&key)).await.unwrap_or(false);
            if !stays_listed {
                self.key_records.revoke_key(&key.id, None).await?;
            }
        }
        Ok(())
    }
}

fn is_admin(user: &User) -> bool {
    user.caller().may_all(Right::Admin, "")
}

fn taken(name: &UserName) -> AdminError {
    AdminError::Conflict(format!("there is a user {name} already"))
}
