//! The permissions for destroying history. An admin of a folder may. A user may destroy their own, on a device where they
//! have just typed their password, so that a stolen key cannot.

use std::sync::Arc;

use futures::FutureExt as _;
use kepler_records::history::purge::{Bounds, OwnHistory, Request, Scope, Target};
use kepler_records::history::snapshot::SnapshotId;
use kepler_types::access::{KeyId, Right};

use super::GuardedServices;
use crate::common::error::RevokedKeyError;
use crate::history::Preview;
use crate::history::purges::{PurgeView, writable_parts};
use crate::history::trash::Trash;
use crate::{ChangeCursor, FolderStream, PasswordError, WriteError};

impl GuardedServices {
    /// Checks the password of the caller's user, after which this device may destroy their own history for a while.
    pub async fn confirm_password(&self, password: &str) -> Result<(), PasswordError> {
        let denied = || WriteError::Denied("only a user's signed-in device has a password".to_owned());
        let (owner, device) = self.device_owner().await?.zip(self.caller.id.key()).ok_or_else(denied)?;
        self.services.keys.users.confirm_password(device, &owner.name, password).boxed().await
    }

    pub async fn delete_snapshot(&self, id: &SnapshotId) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        let snapshots = &self.services.history.snapshots;
        if self.caller.may_all(Right::Admin, id.folder.as_str()) {
            return snapshots.delete(id).await;
        }
        let owner = match self.device_owner().await? {
            Some(owner) if self.caller.touches(id.folder.as_str()) => owner,
            _ => return Err(self.needs_admin("delete a snapshot of", &id.folder)),
        };
        let mut users = vec![owner.id];
        users.extend(self.guests_in(id.folder.as_str()).boxed().await?);
        for user in users {
            if let Some(snapshot) = snapshots.taken_by(id, user).boxed().await? {
                self.check_password_typed().await?;
                return snapshots.delete_unchanged(&snapshot).boxed().await;
            }
        }
        let why = "someone else took this snapshot: ask them or an admin to delete it";
        Err(WriteError::Denied(why.to_owned()))
    }

    /// Destroys versions for good. The purge of a folder goes on while its stream is read, and can be repeated.
    pub async fn purge(&self, request: Request) -> Result<FolderStream, WriteError> {
        self.purge_unchanged(request, None, false).await
    }

    /// The same. Names that have changed after a position of the change feed stay. A dry run only lists the names.
    pub async fn purge_unchanged(
        &self,
        mut request: Request,
        since: Option<ChangeCursor>,
        is_dry_run: bool,
    ) -> Result<FolderStream, WriteError> {
        self.check_not_revoked().await?;
        let (stored, prefix) = match &request.target {
            Target::Name(name) => (self.name_before_move(name, None).boxed().await?, name.as_str()),
            Target::Version(name, dot) => {
                (self.name_before_move(name, Some(*dot)).boxed().await?, name.as_str())
            }
            Target::Folder(folder) => (None, folder.as_str()),
        };
        let prefix = prefix.to_owned();
        if let (Target::Name(name) | Target::Version(name, _), Some(stored)) = (&mut request.target, stored) {
            *name = stored;
            request.scope = if request.scope == Scope::All { Scope::History } else { request.scope };
        }
        let is_admin = match &request.target {
            Target::Name(name) | Target::Version(name, _) => self.caller.may(Right::Admin, name),
            Target::Folder(folder) => self.caller.may_all(Right::Admin, folder.as_str()),
        };
        let mut bounds = Bounds { is_dry_run, ..Bounds::default() };
        if !is_admin {
            let (own_request, own) = self.limit_to_own(request).boxed().await?;
            request = own_request;
            bounds.own = Some(own);
        }
        bounds.moves = Arc::new(match since {
            Some(cursor) => {
                let Preview { writes, moves } = self.previewed(&prefix, cursor).await?;
                bounds.previewed = Some(Arc::new(writes));
                moves
            }
            None => {
                self.services.past.sync().await?;
                self.services.folder_moves.all().await?
            }
        });
        let access = self.history_access().await?;
        let trash =
            Trash::new(self.services.history_reader.clone(), &prefix, bounds.moves.clone(), access.clone());
        bounds.access = Some(access.clone());
        let view = PurgeView { trash, access };
        self.services.history.purges.start(request, self.caller.clone(), bounds, view).await
    }

    /// Checks the request of a user who is no admin of its target.
    async fn limit_to_own(
        &self,
        Request { target, scope, .. }: Request,
    ) -> Result<(Request, OwnHistory), WriteError> {
        let is_device = self.device_owner().await?.is_some();
        match &target {
            Target::Name(name) | Target::Version(name, _)
                if !is_device || !self.caller.may(Right::Write, name) =>
            {
                return Err(self.needs_admin("purge", name));
            }
            Target::Folder(folder) if !is_device || writable_parts(&self.caller, folder).is_empty() => {
                return Err(self.needs_admin("purge", folder));
            }
            _ => {}
        }
        let scope = match (&target, scope) {
            (Target::Version(..), Scope::All) => Scope::History,
            (_, Scope::All) => {
                let why = "only an admin purges current files: delete them first, and then empty the trash";
                return Err(WriteError::Denied(why.to_owned()));
            }
            (_, scope) => scope,
        };
        self.check_password_typed().await?;
        let person = self.person().await?.ok_or(RevokedKeyError)?;
        let own = OwnHistory::new(person, self.history_access().await?);
        Ok((Request { target, scope, bypass: false }, own))
    }

    /// If `folder` is in the caller's home, the users who neither own it nor are its admins. Their snapshots of it count
    /// against the caller's quota.
    async fn guests_in(&self, folder: &str) -> Result<Vec<KeyId>, WriteError> {
        let me = self.person().await?.ok_or(RevokedKeyError)?;
        let is_at_home = me.home().is_some_and(|home| folder.starts_with(home.as_str()));
        if !is_at_home {
            return Ok(Vec::new());
        }
        let mut people = self.services.keys.shared_folders.people().await?;
        people.retain(|person| !person.owns(folder) && !person.caller().may_all(Right::Admin, folder));
        Ok(people.into_iter().map(|person| person.user.id).collect())
    }

    async fn check_password_typed(&self) -> Result<(), WriteError> {
        let device = self.caller.id.key().ok_or(WriteError::NeedsPassword)?;
        self.services.keys.users.check_password_typed(device).boxed().await
    }
}
