//! Signs a user's device in with a password, and changes that password.

mod setup_keys;

use std::net::IpAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_records::attempts::Budget;
use kepler_records::second_factor::{SecondFactorRecord, password_flag};
use kepler_types::access::{
    CallerId, KeyId, MAX_NAME_CHARS, MAX_PASSWORD_CHARS, MIN_PASSWORD_CHARS, Owner, PasswordHash, User,
    UserName,
};
use tracing::{info, warn};

use super::accounts::Accounts;
use super::authenticator::Authenticator;
use super::crypto::Purpose;
use super::issuer::{KeyIssuer, Maker};
use super::key_records::KeyRecords;
use super::passwords::{PasswordError, Passwords};
use super::second_factors::SecondFactors;
use super::secrets::Secrets;
use super::users::Users;
use crate::WriteError;
use crate::storage::{Names, Procedures, Records};

/// Sign-ins by password.
pub struct Sessions {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) passwords: Arc<Passwords>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) users: Arc<Users>,
    pub(super) second_factors: Arc<SecondFactors>,
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) issuer: Arc<KeyIssuer>,
    pub(super) accounts: Arc<Accounts>,
}

impl Sessions {
    /// Checks a password, or sets it by a welcome code. Either needs `otp` if the user has a second factor.
    /// Returns the token of a new device key.
    pub fn sign_in(
        &self,
        new: api::NewSession,
        otp: Option<String>,
        client: IpAddr,
        is_at_home: bool,
        is_home_only: bool,
    ) -> BoxFuture<'_, Result<String, PasswordError>> {
        Box::pin(async move {
            let name: UserName = new.user.parse().map_err(|_| PasswordError::WrongUserOrPassword)?;
            let is_alone = new.code.is_none() && self.key_records.signs_in_alone(is_at_home).await?;
            let lookup =
                if is_alone { self.users.local_user(&name).boxed() } else { self.users.user(&name).boxed() };
            let user = match &new.code {
                Some(code) => self.spend_welcome(&name, code, &new.password, otp.as_deref()).boxed().await?,
                None => {
                    let budgets = Budget::of_sign_in(&name, client, is_at_home);
                    let Some(user) = self.users.verify(lookup, &new.password, &budgets).await? else {
                        // The name is not logged: people type their password there.
                        info!(%client, "refused a wrong name or password");
                        return Err(PasswordError::WrongUserOrPassword);
                    };
                    self.second_factors.check_second_factor(&user, otp.as_deref(), is_alone).boxed().await?;
                    user
                }
            };
            if is_alone {
                let (device, maker) = new_device(&device_owner(user), &new.device, is_home_only);
                return Ok(self.key_records.add_temporary(self.issuer.draft(device, maker).await?, None)?);
            }
            let key = self.create_device(user, &new.device, is_home_only).await?;
            // The device is signed in all the same, and is asked for the password when it purges.
            if let Err(error) = self.users.note_password(&key.id).await {
                warn!(%error, key = %key.id, "could not record that a password was typed");
            }
            if let Err(error) = self.end_setup_keys().boxed().await {
                warn!(%error, "could not end the key of a setup link: the next sweep tries again");
            }
            Ok(format!("{}.{}", key.id, key.secret.unwrap_or_default()))
        })
    }

    /// Creates the key of a device on which `user` has proved who they are.
    pub(super) async fn create_device(
        &self,
        user: User,
        name: &str,
        is_home_only: bool,
    ) -> Result<api::CreatedKey, WriteError> {
        let owner = device_owner(user);
        self.issuer.make_room(&owner).await?;
        let (device, maker) = new_device(&owner, name, is_home_only);
        self.issuer.create_key(device, maker).await
    }

    /// Changes the password of the user whose device is `device`.
    pub(crate) async fn change_password(
        &self,
        device: &KeyId,
        name: &UserName,
        change: api::PasswordChange,
    ) -> Result<(), PasswordError> {
        let old = self.users.verify_on_device(device, name, &change.current).await?.password;
        check_length(&change.new)?;
        let new = self.hash_new(&change.new, old.is_some_and(password_flag::is_on)).await?;
        let kept = change.sign_out_others.then(|| device.clone());
        let user =
            self.users.update_user(name, move |user| user.with_password(old, new, kept.clone())).await?;
        self.accounts.revoke_useless(&user.ok_or(PasswordError::Wrong)?).await;
        info!(user = %name, "changed a password");
        Ok(())
    }

    async fn spend_welcome(
        &self,
        name: &UserName,
        code: &str,
        password: &str,
        otp: Option<&str>,
    ) -> Result<User, PasswordError> {
        let master = self.secrets.master_secret().await?.ok_or(PasswordError::UnknownCode)?;
        let purposes = [Purpose::Welcome, Purpose::WelcomeWithFactor];
        let code = purposes.into_iter().find_map(|purpose| master.read_code(purpose, code));
        let code = code.ok_or(PasswordError::UnknownCode)?;
        // Checked first, so that an old code costs no hash.
        if !self.accounts.is_welcome(name, &code).await? {
            return Err(PasswordError::UnknownCode);
        }
        check_length(password)?;
        let user = self.users.user(name).await?.ok_or(PasswordError::UnknownCode)?;
        let factor = self.records.get::<SecondFactorRecord>(&user.id).await?;
        let is_marked = factor.is_some();
        if let Some(factor) = factor {
            self.second_factors.check_code(name, factor, otp, false).await?;
        }
        let hash = self.hash_new(password, is_marked).await?;
        // The issuer may have been removed while the hash waited for its turn.
        if !self.accounts.is_welcome(name, &code).await? {
            return Err(PasswordError::UnknownCode);
        }
        let user = self.users.update_user(name, move |user| user.welcomed(&code, hash, wall_clock())).await?;
        user.inspect(|_| info!(user = %name, "set a password by a welcome link"))
            .ok_or(PasswordError::UnknownCode)
    }

    async fn hash_new(&self, password: &str, is_marked: bool) -> Result<PasswordHash, WriteError> {
        let hash = self.passwords.hash(password).await?;
        Ok(if is_marked { password_flag::add(hash) } else { hash })
    }
}

fn device_owner(user: User) -> Owner {
    Owner { name: user.name, id: user.id, is_device: true, epoch: user.epoch }
}

fn new_device(owner: &Owner, name: &str, is_home_only: bool) -> (api::NewKey, Maker) {
    let name = name.chars().filter(|c| !c.is_control()).take(MAX_NAME_CHARS).collect();
    let maker =
        Maker { id: CallerId::Key(owner.id.clone()), owner: Some(owner.clone()), until: None, is_home_only };
    (api::NewKey { name, ..api::NewKey::default() }, maker)
}

fn check_length(password: &str) -> Result<(), PasswordError> {
    let fits = (MIN_PASSWORD_CHARS..=MAX_PASSWORD_CHARS).contains(&password.chars().count());
    if fits { Ok(()) } else { Err(PasswordError::Length) }
}
