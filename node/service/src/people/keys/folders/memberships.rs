//! Reads and changes which folders a user is a member of.
//!
//! A stored user, or one from a backup, may have folders only by name, as grants in the user's own record. They are bound to
//! the folders once those exist.

use std::sync::Arc;

use futures::FutureExt as _;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_records::sharing::person::{DeletedFolders, GrantPlan, Person, folders_of, rights_on};
use kepler_records::sharing::{Participant, SharedFolder};
use kepler_types::access::{Grant, KeyId, Owner, User};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use tracing::{debug, info};

use super::SharedFolders;
use crate::{ReadError, WriteError};

/// The names of a folder from which its age is estimated.
const NAMES_DATED: usize = 1_000;

impl SharedFolders {
    /// The owner of a key with their folders, as of a moment ago. A folder that cannot be checked gives no access, and does not
    /// lock the user out of the others.
    pub(crate) async fn person(&self, owner: &Owner) -> Result<Option<Arc<Person>>, ReadError> {
        let Some(user) = self.users.owner(owner).await? else { return Ok(None) };
        let now = self.store.now();
        if let Some(known) = self.known.person(&user, now) {
            return Ok(Some(known));
        }
        // A new user's key and record may have come from a majority, while this node still lacks their folders.
        if !self.known.has_met(&user.id)
            && let Err(error) = self.names.sync().boxed().await
        {
            debug!(%error, user = %user.name, "could not catch up before reading a user's folders");
        }
        let mut folders = Vec::new();
        let mut scan = self.records.scan::<SharedFolder>().boxed().await?;
        for stored in scan.records {
            let mut folder = stored.value;
            let Some(member) = folder.members.get(&user.id) else { continue };
            if member.has_access() {
                folder.latest.until = match self.deleted_at(&folder, Consistency::Local).boxed().await {
                    Err(ReadError::NoQuorum { .. }) => Some(UnixMillis(0)),
                    time => time?,
                };
            }
            folders.push(folder);
        }
        let person = Arc::new(Person::new(user, &folders));
        // It may be the record of their home, which would then go by its original name.
        if person.bound_home().is_none()
            && let Some(record) = scan.undecodable.pop()
        {
            return Err(record.into());
        }
        self.known.learn_person(person.clone(), now);
        Ok(Some(person))
    }

    /// A user with their folders, after catching up.
    pub(crate) async fn with_folders(&self, user: User) -> Result<Person, ReadError> {
        self.names.catch_up().await?;
        let folders = self.shared_folders(|folder| folder.members.contains_key(&user.id)).boxed().await?;
        Ok(Person::new(user, &folders))
    }

    /// All users with their folders, by name.
    pub(crate) async fn people(&self) -> Result<Vec<Person>, ReadError> {
        let users = self.users.users().await?;
        let folders = self.shared_folders(|_| true).boxed().await?;
        Ok(users.into_iter().map(|user| Person::new(user, &folders)).collect())
    }

    /// Binds the folders of the users that this node looks after.
    pub(crate) async fn bind_own_users(&self) -> Result<(), WriteError> {
        self.bind_users(|user| self.records.looks_after::<User>(&user.name.key())).await
    }

    /// Binds the folders that the chosen users have by name. A missing one is bound when it is first seen: making it would show
    /// an empty folder to a mirror, which would then delete its own copies.
    pub(crate) async fn bind_users(&self, is_chosen: impl Fn(&User) -> bool) -> Result<(), WriteError> {
        let mut users = self.records.scan::<User>().await?.records;
        users.retain(|user| !user.value.is_removed && is_chosen(&user.value));
        if users.is_empty() {
            return Ok(());
        }
        let stored = self.records.scan::<SharedFolder>().await?.records;
        let folders: Vec<SharedFolder> = stored.into_iter().map(|stored| stored.value).collect();
        let mut result = Ok(());
        for user in users {
            let person = Person::new(user.value, &folders);
            if !self.bindable(&person).await?.is_empty() {
                result = result.and(self.bind_user(&person.stored).boxed().await);
            }
        }
        result
    }

    /// Makes a new user a member of their folders, and returns the record to store for them.
    pub(in crate::people::keys) async fn join_folders(&self, user: User) -> Result<User, WriteError> {
        self.edit_member(&user.id, &user.home, |member| member.is_home = true).boxed().await?;
        let before = Person::new(User { grants: Vec::new(), ..user.clone() }, &[]);
        let grants = self.set_grants(&before, user.grants.clone(), DeletedFolders::Keep).await?;
        Ok(User { grants, ..user })
    }

    /// Changes a user's memberships to match `grants`, and returns those grants that belong in the user's own record.
    pub(in crate::people::keys) async fn set_grants(
        &self,
        before: &Person,
        grants: Vec<Grant>,
        deleted: DeletedFolders,
    ) -> Result<Vec<Grant>, WriteError> {
        let GrantPlan { left, memberships, by_name } = before.plan_grants(grants, deleted);
        for folder in &left {
            self.leave_deleted(&before.user.id, folder).boxed().await?;
        }
        for (name, rights) in memberships {
            let edit = move |member: &mut Participant| member.set_rights(rights.clone());
            self.edit_member(&before.user.id, &name, edit).boxed().await?;
        }
        Ok(by_name)
    }

    /// Takes a user's rights in a deleted folder away. Its name may be another folder's by now.
    pub(in crate::people::keys) async fn leave_deleted(
        &self,
        user: &KeyId,
        folder: &SharedFolder,
    ) -> Result<(), WriteError> {
        let user = user.clone();
        self.update_folder(folder, move |folder| {
            folder.members.entry(user.clone()).and_modify(|member| member.set_rights(Vec::new()));
        })
        .await
    }

    /// Takes a removed user out of all folders.
    pub(in crate::people::keys) async fn leave_folders(&self, user: &KeyId) -> Result<(), WriteError> {
        for folder in self.shared_folders(|folder| folder.members.contains_key(user)).await? {
            let user = user.clone();
            self.update_folder(&folder, move |folder| drop(folder.members.remove(&user))).await?;
        }
        Ok(())
    }

    /// The existing folders that a user has by name.
    async fn bindable(&self, person: &Person) -> Result<Vec<Name>, ReadError> {
        let mut existing = Vec::new();
        for name in folders_of(&person.unbound().grants) {
            if !self.is_vacant(&name).await? {
                existing.push(name);
            }
        }
        Ok(existing)
    }

    /// The grants leave the user's record last, so the user has them throughout. They keep all history of these names.
    async fn bind_user(&self, user: &User) -> Result<(), WriteError> {
        let Some(user) = self.users.user(&user.name).await? else { return Ok(()) };
        if self.names.catch_up().await? != Consistency::Majority {
            return Err(self.names.no_quorum().into());
        }
        let person = self.with_folders(user).await?;
        let user = &person.stored;
        let names = self.bindable(&person).await?;
        for name in &names {
            let member = Participant {
                rights: rights_on(&user.grants, name),
                is_home: person.bound_home().is_none() && *name == user.home,
                added_at: wall_clock(),
                ..Participant::default()
            };
            let id = user.id.clone();
            let add = move |folder: &mut SharedFolder| {
                folder.members.entry(id.clone()).or_insert_with(|| member.clone());
            };
            self.update_folder(&self.folder_at(name).await?, add).await?;
        }
        let strip = move |mut user: User| {
            user.grants.retain(|grant| names.iter().all(|name| name.as_str() != grant.on));
            Some(user)
        };
        self.users.update_user(&user.name, strip).await?;
        info!(user = %user.name, "bound a user's permissions to their folders");
        Ok(())
    }

    pub(in crate::people::keys) async fn edit_member(
        &self,
        user: &KeyId,
        name: &Name,
        edit: impl Fn(&mut Participant) + Send + 'static,
    ) -> Result<(), WriteError> {
        let folder = self.folder_at(name).await?;
        let history_since = self.start_of_history(name).await?;
        let newcomer = Participant { history_since, added_at: wall_clock(), ..Participant::default() };
        let user = user.clone();
        self.update_folder(&folder, move |folder| {
            let member = folder.members.entry(user.clone()).or_default();
            if !member.has_access() {
                member.clone_from(&newcomer);
            } else if !member.reads() {
                member.added_at = newcomer.added_at;
            }
            edit(member);
        })
        .await
    }

    /// The time from which a new member sees a folder's history. The folder has existed at least since its oldest name was
    /// written. Inside a home, what its user deleted before sharing it stays private.
    async fn start_of_history(&self, name: &Name) -> Result<UnixMillis, ReadError> {
        let is_above = |folder: &SharedFolder| {
            folder.name() != name && name.as_str().starts_with(folder.name().as_str())
        };
        let now = wall_clock();
        if self.shared_folders(is_above).await?.iter().any(|folder| folder.exists() && folder.is_home()) {
            return Ok(now);
        }
        let page = self.store.catalog().list(name.to_string(), None, None, NAMES_DATED).await?;
        // A folder that was emptied begins anew.
        if page.files.iter().all(|listed| listed.head.name == *name) {
            return Ok(now);
        }
        Ok(page.files.iter().map(|listed| listed.head.created_at).fold(now, UnixMillis::min))
    }
}
