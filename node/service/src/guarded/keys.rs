//! Keys, share links and sign-in links: a caller passes on at most its own permissions.

use futures::FutureExt as _;
use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_records::sharing::person::Person;
use kepler_types::access::{CallerId, Grant, InvalidKey, Key, KeyId, KeyKind, Owner, Right};
use kepler_types::name::Name;
use tracing::warn;

use super::GuardedServices;
use crate::common::error::RevokedKeyError;
use crate::people::keys::Maker;
use crate::{AdminError, MissingResource, READ_ONLY_SIGN_IN, ReadError, SignInError, WriteError};

impl GuardedServices {
    /// Creates a key or a share link.
    pub async fn create_key(&self, new: api::NewKey) -> Result<api::CreatedKey, WriteError> {
        let maker = match new.metrics {
            true => self.check_new_metrics_key().await?,
            false => self.check_new_key(new.kind, &new.grants).await?,
        };
        let issuer = &self.services.keys.issuer;
        match new.kind {
            KeyKind::Link => {
                issuer.create_link(new, maker, |folder| self.caller.may(Right::Add, folder)).boxed().await
            }
            KeyKind::Key | KeyKind::Public => issuer.create_key(new, maker).boxed().await,
        }
    }

    /// Creates a key with chosen S3 credentials. All keys share one set of names, so only an admin of everything chooses.
    pub async fn create_credentials(&self, new: api::NewCredentials) -> Result<api::CreatedKey, AdminError> {
        self.check_operator().await?;
        let maker = self.check_new_key(KeyKind::Key, &new.grants).await?;
        self.services.keys.issuer.create_chosen(new, maker).boxed().await
    }

    /// The caller as the maker of such a key, if it may create one.
    pub(super) async fn check_new_key(&self, kind: KeyKind, grants: &[Grant]) -> Result<Maker, WriteError> {
        let (maker, is_device) = self.maker(grants).await?;
        if kind == KeyKind::Link
            && grants.iter().any(|grant| matches!(grant.right, Right::Admin | Right::Share))
        {
            let why = "a link cannot have admin or share permission: give it read, get, add or write";
            return Err(WriteError::Denied(why.to_owned()));
        }
        let may = |grant: &Grant| match kind {
            KeyKind::Link => self.caller.may_share(grant),
            KeyKind::Key if is_device => self.caller.holds(grant),
            KeyKind::Key | KeyKind::Public => self.caller.hands_out(grant),
        };
        if !self.caller.knows_cluster || !grants.iter().all(may) {
            let who = self.services.keys.authenticator.name_of(&self.caller.id);
            return Err(WriteError::Denied(match kind {
                KeyKind::Link if is_device && grants.iter().all(|grant| self.caller.holds(grant)) => {
                    let admins = self.admins_to_ask().boxed().await?;
                    format!(
                        "{who} may not share this: ask {admins} for the permission to make links in this folder"
                    )
                }
                KeyKind::Link => format!(
                    "{who} may not share this: a link needs share permission, and gives no more than its maker has"
                ),
                KeyKind::Key if is_device => format!("{who} may pass on only their own permissions"),
                KeyKind::Key | KeyKind::Public => {
                    format!("{who} may create keys only where it has admin permission")
                }
            }));
        }
        if !self.may_grant(grants) {
            self.services.keys.issuer.check_room().await?;
        }
        Ok(maker)
    }

    /// The caller as the maker of a key for metrics. That key belongs to no user, whose files it would otherwise open.
    async fn check_new_metrics_key(&self) -> Result<Maker, WriteError> {
        let everything = Grant { right: Right::Admin, on: String::new() };
        if !self.caller.hands_out(&everything) {
            return Err(WriteError::Denied(self.refusal("create a key for metrics")));
        }
        let (maker, _) = self.maker(&[everything]).await?;
        Ok(Maker { id: self.caller.id.clone(), owner: None, ..maker })
    }

    /// The users who can give a permission, in words such as `an admin (anna, ben)`.
    async fn admins_to_ask(&self) -> Result<String, WriteError> {
        let people = self.services.keys.shared_folders.people().await?;
        let admins = people.iter().filter(|person| person.caller().may_all(Right::Admin, ""));
        let names: Vec<&str> = admins.map(|admin| admin.user.name.as_str()).collect();
        Ok(if names.is_empty() { "an admin".to_owned() } else { format!("an admin ({})", names.join(", ")) })
    }

    /// A page of the keys that are not revoked.
    pub async fn keys(&self, after: Option<KeyId>) -> Result<api::Keys, ReadError> {
        self.services.keys.issuer.keys(after, self.oversees().await?).await
    }

    /// Whether a key that the caller manages is in force.
    pub async fn is_in_force(&self, id: &KeyId) -> Result<bool, ReadError> {
        let manages = self.manages().await?;
        Ok(self.services.keys.authenticator.rights(id).await?.is_some_and(|rights| manages(rights.stored())))
    }

    /// Revokes a key. On the minority side of a partition it takes effect only there, and fails as unfinished. It takes effect
    /// everywhere once the partition heals.
    pub async fn revoke_key(&self, id: &KeyId) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        // An admin of everything may revoke a key that this node cannot read.
        if !self.caller.may_all(Right::Admin, "") {
            let oversees = self.oversees().await?;
            let stored = self.services.keys.key_records.stored_key(id).await?;
            if !stored.is_some_and(|stored| oversees(&stored)) {
                return Err(WriteError::NotFound(MissingResource::Key(id.clone())));
            }
        }
        if self.caller.id.key() == Some(id)
            && let Err(error) = self.prepare_sign_out(id).boxed().await
        {
            warn!(%error, key = %id, "the welcome links of a device may end with its sign-out");
        }
        self.services.keys.key_records.revoke_key(id, self.by.clone()).await
    }

    /// Keeps the welcome codes of an admin's device valid.
    async fn prepare_sign_out(&self, device: &KeyId) -> Result<(), WriteError> {
        if self.caller.may_all(Right::Admin, "")
            && let Some(user) = self.device_owner().await?
        {
            self.services.keys.accounts.pass_welcomes_to_user(device, &user).await?;
        }
        Ok(())
    }

    /// The names behind key ids. Ids cannot be guessed, so a caller knows only those in the history that it may read.
    pub async fn authors(&self, ids: Vec<KeyId>) -> Result<api::Authors, ReadError> {
        let mut authors = api::Authors::default();
        if self.caller.sees_history() {
            for id in ids {
                let name = self.services.keys.key_records.author(&id).await?;
                authors.names.extend(name.map(|name| (id, name)));
            }
        }
        Ok(authors)
    }

    /// Issues a one-time code for a new key. Without `grants`, a user's device signs another one in.
    pub async fn create_sign_in(
        &self,
        new: api::NewSignIn,
        is_at_home: bool,
    ) -> Result<api::CreatedSignIn, SignInError> {
        let by = &self.caller.id;
        let api::NewSignIn { name, grants, expires_in_secs } = new;
        if *by != CallerId::Root && by.key().is_none_or(|id| id.kind() != KeyKind::Key) {
            let why = "only the API token and access keys can sign a device in";
            return Err(WriteError::Denied(why.to_owned()).into());
        }
        let keys = &self.services.keys;
        let is_temporary = by.key().is_some_and(|id| keys.key_records.read_only_until(id).is_some());
        let is_alone = keys.key_records.signs_in_alone(is_at_home).await?;
        if is_temporary && !is_alone {
            return Err(WriteError::Denied(READ_ONLY_SIGN_IN.to_owned()).into());
        }
        let (mut maker, is_device) = self.maker(grants.as_ref().unwrap_or(&self.caller.grants)).await?;
        let grants = match (grants, &mut maker.owner) {
            (_, Some(_)) if !is_device => {
                return Err(WriteError::Denied("a user's app key cannot sign a device in".to_owned()).into());
            }
            (Some(grants), _) => grants,
            (None, Some(owner)) => {
                owner.is_device = true;
                Vec::new()
            }
            (None, None) => self.caller.grants.clone(),
        };
        if !grants.iter().all(|grant| self.caller.holds(grant)) {
            return Err(WriteError::Denied(self.refusal("pass these permissions on")).into());
        }
        let key = api::NewKey { name, grants, expires_in_secs, ..api::NewKey::default() };
        keys.sign_in_codes.create_sign_in(key, maker, by.clone(), is_alone).await
    }

    /// Cancels a code that has not been used.
    pub async fn cancel_sign_in(&self, id: &KeyId) -> Result<(), SignInError> {
        self.check_not_revoked().await.map_err(WriteError::from)?;
        self.services.keys.sign_in_codes.cancel_sign_in(id, self.manages().await?).await
    }

    /// The user whose signed-in device the caller is.
    pub(super) async fn device_owner(&self) -> Result<Option<Owner>, ReadError> {
        let Some(id) = self.caller.id.key().filter(|id| id.kind() == KeyKind::Key) else { return Ok(None) };
        let rights = self.services.keys.authenticator.rights(id).await?;
        Ok(rights.and_then(|rights| rights.owner().filter(|owner| owner.is_device).cloned()))
    }

    /// The caller as the maker of a key with `grants`, and whether it is a user's device. What a device makes belongs to the user,
    /// so signing out ends no link.
    pub(super) async fn maker(&self, grants: &[Grant]) -> Result<(Maker, bool), WriteError> {
        self.check_not_revoked().await?;
        let (owner, expires) = match self.caller.id.key() {
            Some(id) => {
                let rights = self.services.keys.authenticator.rights(id).await?.ok_or(RevokedKeyError)?;
                (rights.owner().cloned(), rights.stored().expires)
            }
            None => (None, None),
        };
        let user =
            owner.as_ref().filter(|owner| owner.is_device).map(|owner| CallerId::Key(owner.id.clone()));
        let is_device = user.is_some();
        // A user's key without grants has the user's.
        if grants.is_empty() && !is_device {
            return Err(InvalidKey::Grants.into());
        }
        let id = user.unwrap_or_else(|| self.caller.id.clone());
        let owner = owner.map(|owner| Owner { is_device: false, ..owner });
        Ok((
            Maker {
                id,
                owner,
                until: expires.filter(|_| is_device),
                is_home_only: self.makes_home_only_keys,
            },
            is_device,
        ))
    }

    /// Tells whether the caller may see and revoke a key: as its creator, as its user, or as an admin of its grants.
    pub(super) async fn manages(&self) -> Result<impl Fn(&Key) -> bool + Send, ReadError> {
        let user = self.device_owner().await?.map(|owner| owner.id);
        Ok(move |key: &Key| {
            key.made_by.key().is_some() && key.made_by == self.caller.id
                || key.owner.as_ref().is_some_and(|owner| Some(&owner.id) == user.as_ref())
                || self.may_grant(&key.grants)
        })
    }

    /// The same, and also for the links that other users have made in the folders that the caller's user owns.
    ///
    /// An expired link is left out. It may name a file of an earlier folder that had the same name.
    pub(super) async fn oversees(&self) -> Result<impl Fn(&Key) -> bool + Send, ReadError> {
        let manages = self.manages().await?;
        let user = self.device_owner().await?;
        let people = match user {
            Some(_) => self.services.keys.shared_folders.people().boxed().await?,
            None => Vec::new(),
        };
        let homes: Vec<Name> = people.iter().filter_map(Person::home).cloned().collect();
        let me = user.and_then(|user| people.into_iter().find(|person| person.user.id == user.id));
        let now = wall_clock();
        Ok(move |key: &Key| {
            let is_users_link = key.id.kind() == KeyKind::Link && key.owner.is_some() && !key.has_ended(now);
            let governs = |me: &Person| key.grants.iter().all(|grant| me.governs(&grant.on, homes.iter()));
            manages(key) || is_users_link && me.as_ref().is_some_and(governs)
        })
    }

    /// Whether the caller is an admin of all `grants`. No grants stand for whatever a user may do.
    fn may_grant(&self, grants: &[Grant]) -> bool {
        match grants {
            [] => self.caller.may_all(Right::Admin, ""),
            grants => grants.iter().all(|grant| self.caller.hands_out(grant)),
        }
    }
}
