//! One-time codes that sign another device in with a key of its own.
//!
//! The key waits in a record until the code is redeemed. Redeeming deletes that record by a conditional write, so of all
//! attempts on all nodes at most one gets the key.

use std::sync::Arc;
use std::time::Duration;

use kepler_api as api;
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::keys::{SignInIssuer, spend_sign_in};
use kepler_records::rights::{Credential, Ended, MAX_CREATORS};
use kepler_types::access::{CallerId, Key, KeyId, KeyKind};
use kepler_types::key_records::SignIn;
use kepler_types::time::UnixMillis;
use tracing::info;

use super::authenticator::Authenticator;
use super::crypto::Purpose;
use super::issuer::{KeyIssuer, Maker};
use super::key_records::KeyRecords;
use super::known::KnownKeys;
use super::rights::RightsReader;
use super::secrets::Secrets;
use crate::storage::{Names, Procedures, Records};
use crate::{ReadError, WriteError};

const LIFETIME: Duration = Duration::from_secs(600);

/// The most open codes of one issuer.
const MAX_OPEN: usize = 10;

#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    /// The code cannot be redeemed.
    #[error("this sign-in link is wrong, was already used or has expired: create a new one")]
    Invalid,
    /// The same for the code of a first run.
    #[error("this setup link is wrong, was already used or has ended: run `kepler open` for a new link")]
    InvalidSetup,
    /// There is nothing to cancel.
    #[error("there is no unused sign-in link with this id: if it was used, revoke the key with that id")]
    NotOpen,
    /// The issuer has too many open codes.
    #[error("{MAX_OPEN} sign-in links are already open: use or cancel one, or wait until they expire")]
    TooMany,
    /// The caller lacks the permission, or a record could not be read or written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<ReadError> for SignInError {
    fn from(error: ReadError) -> Self {
        Self::Write(error.into())
    }
}

/// Sign-ins by one-time code.
pub struct SignInCodes {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) known: Arc<KnownKeys>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) rights: Arc<RightsReader>,
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) issuer: Arc<KeyIssuer>,
}

impl SignInCodes {
    /// Issues a code for a new key, which is a temporary one if the node [`is_alone`](KeyRecords::signs_in_alone).
    pub(crate) async fn create_sign_in(
        &self,
        new: api::NewKey,
        maker: Maker,
        issuer: CallerId,
        is_alone: bool,
    ) -> Result<api::CreatedSignIn, SignInError> {
        let key = self.issuer.draft(api::NewKey { kind: KeyKind::Key, ..new }, maker).await?;
        let by = key.made_by.clone();
        if self.rights.of(&Credential::new(key.clone(), None)).await?.err() == Some(Ended::CreatorEnded) {
            let why = format!(
                "{by} is the last of {MAX_CREATORS} keys that created one another: use an earlier one"
            );
            return Err(WriteError::Denied(why).into());
        }
        let now = wall_clock();
        let expires = UnixMillis(now.0 + LIFETIME.as_millis() as u64);
        if is_alone {
            return Ok(self.key_records.create_temporary_code(key, expires, issuer)?);
        }
        self.issuer.check_room().await?;
        let stored = self.records.scan::<SignIn>().await?.records;
        let open = stored.iter().filter(|open| open.value.key.made_by == by && open.value.expires > now);
        if open.count() >= MAX_OPEN {
            return Err(SignInError::TooMany);
        }
        let id = key.id.clone();
        let code = self.secrets.create_master_secret().await?.code(Purpose::SignIn, &id);
        if issuer != by {
            self.records.put(&id, &SignInIssuer(issuer), Durability::Quorum).await?;
        }
        self.records.put(&id, &SignIn { key, expires }, Durability::Quorum).await?;
        Ok(api::CreatedSignIn { id, code, expires })
    }

    /// Spends a code, and returns the token of the new key.
    pub async fn redeem_sign_in(&self, code: &str, is_at_home: bool) -> Result<String, SignInError> {
        if is_at_home && let Some(token) = self.redeem_temporary_code(code).await? {
            return Ok(token);
        }
        let master = self.secrets.master_secret().await?.ok_or(SignInError::Invalid)?;
        let id = master.read_code(Purpose::SignIn, code).ok_or(SignInError::Invalid)?;
        let stored = self.records.get::<SignIn>(&id).await?.ok_or(SignInError::Invalid)?;
        let SignIn { key, expires } = stored.value.clone();
        // This node may have missed the issuer's end.
        self.names.catch_up().await?;
        if let Some(issuer) = self.records.get::<SignInIssuer>(&id).await?
            && !self.authenticator.is_valid_issuer(&issuer.value.0).await?
        {
            return Err(SignInError::Invalid);
        }
        if expires <= wall_clock() || self.rights.of(&Credential::new(key.clone(), None)).await?.is_err() {
            return Err(SignInError::Invalid);
        }
        if let Some(owner) = &key.owner {
            self.issuer.make_room(owner).await?;
        }
        if !self.procedures.run(spend_sign_in(stored), None).await? {
            return Err(SignInError::Invalid);
        }
        self.known.forget(&id);
        info!(key = %id, by = %key.made_by, "signed a device in");
        Ok(format!("{id}.{}", master.of(&id)))
    }

    /// Cancels an unused code whose key `may_cancel` accepts.
    pub(crate) async fn cancel_sign_in(
        &self,
        id: &KeyId,
        may_cancel: impl FnOnce(&Key) -> bool,
    ) -> Result<(), SignInError> {
        if let Some(held) = self.key_records.temporary_key(id) {
            if held.code.is_none() || !may_cancel(&held.key) {
                return Err(SignInError::NotOpen);
            }
            self.key_records.end_temporary(id);
            return Ok(());
        }
        let stored = self.records.get::<SignIn>(id).await?;
        let stored = stored.filter(|stored| may_cancel(&stored.value.key)).ok_or(SignInError::NotOpen)?;
        if self.procedures.delete_if_unchanged(&stored).await? { Ok(()) } else { Err(SignInError::NotOpen) }
    }

    /// Deletes the records of expired codes.
    pub(super) async fn sweep_sign_ins(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        for stored in self.records.scan::<SignIn>().await?.records {
            if stored.value.expires <= wall_clock() && self.records.looks_after::<SignIn>(&stored.key) {
                result = result.and(self.records.delete::<SignIn>(&stored.key).await);
            }
        }
        for stored in self.records.scan::<SignInIssuer>().await?.records {
            // Long after its code, which a node with a late clock would otherwise accept without it.
            if stored.age(wall_clock()) >= api::DAY && self.records.looks_after::<SignInIssuer>(&stored.key) {
                result = result.and(self.records.delete::<SignInIssuer>(&stored.key).await);
            }
        }
        result
    }

    /// Spends such a code, and returns its key's token.
    async fn redeem_temporary_code(&self, code: &str) -> Result<Option<String>, ReadError> {
        let Some((token, issuer)) = self.key_records.take_temporary_code(code) else { return Ok(None) };
        // A temporary issuer leaves no record of its end, and there is no majority to ask.
        if let Some(id) = issuer.key()
            && self.key_records.temporary_key(id).is_none()
            && self.records.get_local::<Key>(id).await?.is_none()
        {
            return Ok(None);
        }
        Ok(self.authenticator.is_valid_issuer(&issuer).await?.then_some(token))
    }
}
