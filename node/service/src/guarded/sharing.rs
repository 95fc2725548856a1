//! Homes and shared folders: which callers see and change their members, and which may move or delete them.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api as api;
use kepler_api::FolderRole;
use kepler_records::folder::{FolderWork, OverwritePolicy};
use kepler_records::sharing::SharedFolder;
use kepler_records::sharing::person::{Person, folders_of};
use kepler_types::access::{Key, KeyKind, Owner, Right, User, UserName};
use kepler_types::name::Name;
use tracing::warn;

use super::GuardedServices;
use crate::people::keys::moved_name;
use crate::{AdminError, ListQuery, MissingResource, ReadError, Source, WriteError};

/// All users and the folders in use, for a caller that may see them.
struct Overview {
    people: Vec<Person>,
    folders: Vec<SharedFolder>,
    /// The caller's own user.
    me: Option<Person>,
}

/// Members.
impl GuardedServices {
    /// The homes and shared folders that the caller may read.
    pub async fn shared_folders(&self) -> Result<api::SharedFolders, AdminError> {
        let overview = self.overview().boxed().await?;
        Ok(api::SharedFolders {
            folders: self.readable_folders(&overview),
            people: overview.people.into_iter().map(|person| person.user.name).collect(),
        })
    }

    /// Those of them that the caller may not move or delete, without their users. A sync must not empty these.
    pub async fn protected_folders(&self) -> Result<api::SharedFolders, AdminError> {
        if !self.is_admin() && self.caller.id.key().is_none_or(|id| id.kind() != KeyKind::Key) {
            return Err(
                WriteError::Denied("only an access key sees which folders are shared".to_owned()).into()
            );
        }
        let overview = self.overview_for(self.key_owner().await?).boxed().await?;
        let protected = self.readable_folders(&overview).into_iter().filter(|access| !access.may_move);
        let folders =
            protected.map(|access| api::FolderAccess { members: Vec::new(), may_manage: false, ..access });
        Ok(api::SharedFolders { folders: folders.collect(), people: Vec::new() })
    }

    /// The users who have access to a folder.
    pub async fn folder_access(&self, folder: Name) -> Result<api::FolderAccess, AdminError> {
        self.check_readable_folder(&folder).boxed().await?;
        Ok(self.access_to(folder, &self.overview().boxed().await?))
    }

    /// Changes one user's access to a folder.
    pub fn change_role(
        &self,
        folder: Name,
        change: api::RoleChange,
    ) -> BoxFuture<'_, Result<api::FolderAccess, AdminError>> {
        Box::pin(async move {
            self.check_not_revoked().await.map_err(WriteError::from)?;
            if change.role == FolderRole::None && self.remove_from_deleted(&folder, &change.user).await? {
                return Ok(self.access_to(folder, &self.overview().await?));
            }
            self.check_readable_folder(&folder).await?;
            let keys = &self.services.keys;
            let overview = self.overview().await?;
            let person = keys.accounts.bound_person(&change.user).await?;
            self.check_role_change(&folder, &person, change.role, &overview)?;
            if change.role != FolderRole::None && !self.is_admin() {
                self.check_room_to_share(&folder, &person).await?;
            }
            keys.accounts.set_role(&person, &folder, change.role).await?;
            Ok(self.access_to(folder, &self.overview().await?))
        })
    }

    /// Removes a user from the deleted folders of this name, if the caller may. Returns whether that is all there is to do,
    /// because they have no role in a present one.
    async fn remove_from_deleted(&self, folder: &Name, user: &UserName) -> Result<bool, AdminError> {
        let keys = &self.services.keys;
        if !self.caller.may_all(Right::Read, folder.as_str()) {
            return Ok(false);
        }
        let overview = self.overview().await?;
        let person = keys.accounts.bound_person(user).await?;
        let deleted: Vec<&SharedFolder> =
            person.deleted_folders().filter(|gone| gone.name() == folder).collect();
        // Owning a later folder of the same name is not enough, and only an admin removes an owner.
        let is_above = |owned: &Name| owned != folder && folder.as_str().starts_with(owned.as_str());
        let may_as_owner = overview.me.as_ref().is_some_and(|me| me.owned().any(is_above))
            && self.may_manage(folder, &overview)
            && deleted.iter().all(|gone| !gone.members[&person.user.id].is_owner);
        if deleted.is_empty() || !self.is_admin() && !may_as_owner {
            return Ok(false);
        }
        keys.accounts.leave_deleted(&person, &deleted).await?;
        Ok(person.roles_in(folder).is_empty() || !self.folder_exists(folder).await?)
    }

    /// The user whose device or app key the caller is.
    pub(super) async fn person(&self) -> Result<Option<Arc<Person>>, ReadError> {
        let Some(owner) = self.key_owner().await? else { return Ok(None) };
        self.services.keys.shared_folders.person(&owner).await
    }

    async fn key_owner(&self) -> Result<Option<Owner>, ReadError> {
        Ok(self.own_key().await?.and_then(|key| key.owner))
    }

    /// The caller's key, unless that is a link.
    pub(super) async fn own_key(&self) -> Result<Option<Key>, ReadError> {
        let Some(id) = self.caller.id.key().filter(|id| id.kind() == KeyKind::Key) else { return Ok(None) };
        let key = self.services.keys.key_records.stored_key(id).await?;
        // A key that was just deleted must not pass for one without a user.
        key.map(Some).ok_or_else(|| ReadError::NotFound(MissingResource::Key(id.clone())))
    }

    fn is_admin(&self) -> bool {
        self.caller.may_all(Right::Admin, "")
    }

    async fn overview(&self) -> Result<Overview, WriteError> {
        let owner = self.device_owner().await?;
        if owner.is_none() && !self.is_admin() {
            return Err(WriteError::Denied(
                "only a signed-in user or an admin sees who has access".to_owned(),
            ));
        }
        self.overview_for(owner).await
    }

    async fn overview_for(&self, owner: Option<Owner>) -> Result<Overview, WriteError> {
        let user = owner.map(|owner| owner.id);
        let people = self.services.keys.shared_folders.people().await?;
        let mut folders = self.services.keys.shared_folders.shared_folders(|_| true).await?;
        folders.retain(SharedFolder::is_in_use);
        let me = people.iter().find(|person| Some(&person.user.id) == user.as_ref()).cloned();
        Ok(Overview { people, folders, me })
    }

    fn readable_folders(&self, overview: &Overview) -> Vec<api::FolderAccess> {
        let mut names: BTreeSet<Name> =
            overview.people.iter().flat_map(|person| folders_of(&person.caller().grants)).collect();
        names.retain(|name| self.caller.may_all(Right::Read, name.as_str()));
        names.into_iter().map(|name| self.access_to(name, overview)).collect()
    }

    fn access_to(&self, folder: Name, overview: &Overview) -> api::FolderAccess {
        let mut inside = overview.folders.iter().filter(|shared| shared.is_within(folder.as_str()));
        let may_move = self.caller.may_all(Right::Write, folder.as_str())
            && inside.all(|shared| self.may_remove(shared, overview.me.as_ref()));
        let members = overview.people.iter().flat_map(|person| person.roles_in(&folder)).collect();
        api::FolderAccess { may_manage: self.may_manage(&folder, overview), may_move, members, folder }
    }

    fn may_manage(&self, folder: &Name, overview: &Overview) -> bool {
        let homes = || overview.people.iter().filter_map(Person::home);
        let has_home = homes().any(|home| home.as_str().starts_with(folder.as_str()));
        let governs = overview.me.as_ref().is_some_and(|me| me.governs(folder.as_str(), homes()));
        self.is_admin() || !has_home && governs
    }

    async fn check_readable_folder(&self, folder: &Name) -> Result<(), AdminError> {
        if self.caller.may_all(Right::Read, folder.as_str()) && self.folder_exists(folder).await? {
            return Ok(());
        }
        Err(AdminError::NotFound(format!("there is no folder {folder}")))
    }

    fn check_role_change(
        &self,
        folder: &Name,
        person: &Person,
        role: FolderRole,
        overview: &Overview,
    ) -> Result<(), AdminError> {
        let user = &person.user.name;
        let mut inherited = person.roles_in(folder);
        let present =
            inherited.pop_if(|row| row.through == folder.as_str()).map_or(FolderRole::None, |row| row.role);
        let leaves =
            role == FolderRole::None && overview.me.as_ref().is_some_and(|me| me.user.id == person.user.id);
        if !leaves && !self.may_manage(folder, overview) {
            let owner = if overview.me.as_ref().is_some_and(|me| me.owns(folder.as_str())) {
                ""
            } else {
                "its owner or "
            };
            return Err(WriteError::NotOwner(format!(
                "only {owner}an admin can change who has access to {folder}"
            ))
            .into());
        }
        if role.max(present) >= FolderRole::Owner && !self.is_admin() {
            return Err(WriteError::NotOwner(format!("only an admin can change who owns {folder}")).into());
        }
        if present == FolderRole::Home && role != FolderRole::Home {
            return Err(AdminError::NoEffect(format!(
                "{user} always reads and writes the home folder {folder}"
            )));
        }
        // Taking a role away has an effect if it was the highest.
        let lowers = |row: &api::FolderMember| role == FolderRole::None && row.role < present;
        match inherited.iter().find(|row| role < row.role.min(FolderRole::Write) && !lowers(row)) {
            Some(row) => Err(still_inherits(row, folder)),
            None if role.max(present) == FolderRole::None => {
                Err(AdminError::NoEffect(format!("{user} is not a member of {folder}")))
            }
            None => Ok(()),
        }
    }

    async fn check_room_to_share(&self, folder: &Name, person: &Person) -> Result<(), AdminError> {
        let limits = self.services.limits;
        let theirs = folders_of(&person.user.grants);
        if theirs.contains(folder) {
            return Ok(());
        }
        let why = if theirs.len() >= limits.folders_of_a_user {
            format!("{} has {} shared folders already", person.user.name, theirs.len())
        } else if self.services.records.count::<SharedFolder>("").await? >= limits.shared_folders {
            "too many folders are shared".to_owned()
        } else {
            return Ok(());
        };
        Err(AdminError::Conflict(format!("{why}: put it into one that is shared, or ask an admin")))
    }
}

/// Moving and deleting.
impl GuardedServices {
    /// Fails if `folder` is or contains a home or shared folder that the caller may not delete.
    pub fn check_delete_folder<'a>(&'a self, folder: &'a Name) -> BoxFuture<'a, Result<(), WriteError>> {
        Box::pin(async move {
            self.check_write_below(folder)?;
            self.services.names.sync().await?;
            self.check_delete(folder, |shared| shared.is_within(folder.as_str())).await.map(drop)
        })
    }

    /// Runs a write that ends the name `name`, unless that is the marker of a folder which the caller may not delete.
    pub(super) async fn ending<T>(
        &self,
        name: &Name,
        write: impl Future<Output = Result<T, WriteError>>,
    ) -> Result<T, WriteError> {
        if !name.is_folder() {
            return write.await;
        }
        if self.check_delete(name, |shared| shared.name() == name).boxed().await?.is_empty() {
            return write.await;
        }
        // Its members would lose the files that are still in it.
        if self.has_files(name).boxed().await? {
            return Err(WriteError::Denied(format!(
                "{name} is shared and not empty: delete what is in it first"
            )));
        }
        let result = write.await;
        self.services.keys.shared_folders.forget_folders();
        result
    }

    /// Copying an earlier version of a marker over it can give the folder another identity, so it counts as deleting it.
    pub(super) async fn check_marker_sources(
        &self,
        name: &Name,
        sources: &[Source],
    ) -> Result<(), WriteError> {
        let is_own_version = |source: &Source| matches!(source, Source::Name(from, Some(_)) if from == name);
        if name.is_folder() && sources.iter().any(is_own_version) {
            self.removable(|shared| shared.name() == name).boxed().await?;
        }
        Ok(())
    }

    /// Fails if a job would move or delete a folder against its owner, or give its members the files of another folder.
    pub(super) async fn check_shared_folders(&self, work: &FolderWork) -> Result<(), WriteError> {
        let clears = work.existing() == OverwritePolicy::Clear;
        if clears && let Some(to) = work.to() {
            self.check_delete_folder(to).await?;
        }
        let (from, to) = match work {
            FolderWork::Copy { .. } => return Ok(()),
            FolderWork::Delete(folder) => return self.check_delete_folder(folder).await,
            FolderWork::Move { from, to, .. } => (from, to),
        };
        let keys = &self.services.keys;
        self.services.names.sync().await?;
        keys.shared_folders.bind_users(|user| has_grant_in(user, from)).await?;
        for folder in self.removable(|shared| shared.is_within(from.as_str())).await? {
            let target = moved_name(&folder, from, to)?;
            // Its members would get a part of a folder whose owner has not agreed.
            if !self.may_remove(
                &SharedFolder::new(target.clone(), folder.marker),
                self.person().await?.as_deref(),
            ) {
                return Err(WriteError::NotOwner(format!(
                    "{} is shared, so it moves only into a folder that you own: stop sharing it first",
                    folder.name()
                )));
            }
            // An empty folder may be what an interrupted attempt has left.
            let after = (!clears).then(|| target.to_string());
            let first = ListQuery { prefix: target.to_string(), delimiter: None, after, limit: 1 };
            if !self.services.names.list(first).await?.0.files.is_empty()
                || keys
                    .shared_folders
                    .shared_folders(|there| *there.name() == target)
                    .await?
                    .iter()
                    .any(SharedFolder::exists)
            {
                return Err(WriteError::MergesShared { from: folder.name().clone(), to: target });
            }
        }
        Ok(())
    }

    async fn check_delete(
        &self,
        folder: &Name,
        is_affected: impl Fn(&SharedFolder) -> bool,
    ) -> Result<Vec<SharedFolder>, WriteError> {
        // A full disk must not prevent a delete.
        if let Err(error) =
            self.services.keys.shared_folders.bind_users(|user| has_grant_in(user, folder)).await
        {
            warn!(%error, %folder, "could not bind the users of a folder before its deletion");
        }
        self.removable(is_affected).await
    }

    /// The affected folders that are in use, if the caller may move or delete them all.
    async fn removable(
        &self,
        is_affected: impl Fn(&SharedFolder) -> bool,
    ) -> Result<Vec<SharedFolder>, WriteError> {
        let mut folders = self.services.keys.shared_folders.shared_folders(is_affected).await?;
        folders.retain(SharedFolder::is_in_use);
        if folders.is_empty() {
            return Ok(folders);
        }
        let me = self.person().await?;
        let Some(kept) = folders.iter().find(|folder| !self.may_remove(folder, me.as_deref())) else {
            return Ok(folders);
        };
        let name = if self.caller.may_list(kept.name()) { kept.name().as_str() } else { "a folder there" };
        Err(WriteError::NotOwner(match kept.is_home() {
            true => format!("{name} is a home folder: only an admin can move or delete it"),
            false => format!("{name} is a shared folder: only its owner or an admin can move or delete it"),
        }))
    }

    fn may_remove(&self, folder: &SharedFolder, me: Option<&Person>) -> bool {
        self.caller.may_all(Right::Admin, folder.name().as_str())
            || me.is_some_and(|me| me.may_remove(folder))
    }
}

/// The error for a restriction on `folder` that a role in a folder above it overrides.
pub(super) fn still_inherits(row: &api::FolderMember, folder: &Name) -> AdminError {
    let api::FolderMember { user, role, through } = row;
    let verb = if *role == FolderRole::Read { "read" } else { "write" };
    let above = if through == "/" { "everything".to_owned() } else { format!("all of {through}") };
    AdminError::NoEffect(format!(
        "{user} could still {verb} {folder}, because they may {verb} {above}: change that, or move the folder out of it"
    ))
}

/// Whether a user's own record names something in `folder`.
pub(super) fn has_grant_in(user: &User, folder: &Name) -> bool {
    user.caller().grants.iter().any(|grant| grant.on.starts_with(folder.as_str()))
}
