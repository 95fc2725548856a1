//! Decides whether a request's key is accepted, and what it may do.
//!
//! 1. The gateway compares the presented secret with [`Authenticator::secret`], or checks an S3 signature with it.
//!    For HTTP, that is `by_key` in `node/http/src/access.rs`.
//! 2. It then asks for [`Authenticator::caller`], which caches what the [`RightsReader`] finds.
//! 3. `GuardedServices` checks each operation against that caller's grants.

mod catch_up;
mod link_passwords;
mod link_reads;
mod refusals;

use std::sync::Arc;

use futures::future::BoxFuture;
use kepler_api::ChosenId;
use kepler_base::clock::wall_clock;
use kepler_records::keys::KeyAlias;
use kepler_records::rights::Rights;
use kepler_store::Store;
use kepler_types::access::{Caller, CallerId, Grant, KeyId, KeyKind, Right};
use kepler_types::key_records::RestoredSecret;
use kepler_types::time::Instant;
use parking_lot::Mutex;

use self::catch_up::Outage;
use super::key_records::KeyRecords;
use super::known::{ChosenKey, KnownKeys};
use super::links::Links;
use super::passwords::Passwords;
use super::rights::RightsReader;
use super::secrets::Secrets;
use crate::ReadError;
use crate::storage::{Names, Records};

/// Identifies callers for the gateways.
pub struct Authenticator {
    pub(super) store: Store,
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) known: Arc<KnownKeys>,
    pub(super) passwords: Arc<Passwords>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) rights: Arc<RightsReader>,
    pub(super) links: Arc<Links>,
    pub(super) started_at: Instant,
    pub(super) outage: Mutex<Outage>,
}

impl Authenticator {
    /// The secret that proves the key `id`, whether or not that key exists; `None` before the first key is created.
    pub fn secret<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, Result<Option<String>, ReadError>> {
        Box::pin(async move {
            if let Some(held) = self.key_records.current_temporary_key(id).await? {
                return Ok(Some(held.secret));
            }
            let Some(master) = self.secrets.master_secret().await? else { return Ok(None) };
            let now = self.store.now();
            if let Some(known) = self.known.key_secret(id, now) {
                return Ok(Some(known));
            }
            // A local read, because the caller has proved nothing yet.
            let secret = match self.records.get_local::<RestoredSecret>(id).await? {
                Some(restored) => {
                    String::from_utf8_lossy(&self.secrets.unseal(&restored.value.0).await?).into_owned()
                }
                None => master.of(id),
            };
            self.known.learn_key_secret(id, secret.clone(), now);
            Ok(Some(secret))
        })
    }

    /// Whether a key reset explains why a key is refused. A reset changes every secret, so a key with a proved secret has ended
    /// in another way. The exception is a restored key, which keeps its secret until late in the reset.
    pub fn may_have_ended_by_reset(&self, is_proved: bool) -> BoxFuture<'_, Result<bool, ReadError>> {
        Box::pin(async move {
            let Some(masters) = self.secrets.masters().await? else { return Ok(false) };
            Ok(masters.is_resetting || masters.generation > 0 && !is_proved)
        })
    }

    /// The id and secret behind an S3 access key whose name its creator chose, also if the key has ended.
    pub fn chosen_key<'a>(
        &'a self,
        name: &'a ChosenId,
    ) -> BoxFuture<'a, Result<Option<ChosenKey>, ReadError>> {
        Box::pin(async {
            let now = self.store.now();
            if let Some(known) = self.known.chosen(name, now) {
                return Ok(Some(known));
            }
            let Some(alias) = self.records.get_local_first::<KeyAlias>(name).await? else { return Ok(None) };
            let chosen = self.open_alias(alias.value).await?;
            self.known.learn_chosen(name, chosen.clone(), now);
            Ok(Some(chosen))
        })
    }

    pub(crate) async fn open_alias(&self, alias: KeyAlias) -> Result<ChosenKey, ReadError> {
        let secret = String::from_utf8_lossy(&self.secrets.unseal(&alias.sealed_secret).await?).into_owned();
        Ok(ChosenKey { id: alias.key, secret })
    }

    /// The permissions of a key; `None` if it is unknown or has ended for any reason. It does not check the key's secret.
    ///
    /// A key for metrics is no caller either, so every interface refuses it that does not ask [`Self::reads_metrics`].
    pub async fn caller(&self, id: &KeyId) -> Result<Option<Caller>, ReadError> {
        let rights = self.presented(id).await?;
        Ok(rights.filter(|rights| !rights.stored().is_for_metrics()).map(|rights| rights.caller()))
    }

    /// Whether this is a key for metrics that is in force. It does not check the key's secret.
    pub async fn reads_metrics(&self, id: &KeyId) -> Result<bool, ReadError> {
        Ok(self.presented(id).await?.is_some_and(|rights| rights.stored().is_for_metrics()))
    }

    /// All that is known of a key that is in force.
    pub(crate) async fn presented(&self, id: &KeyId) -> Result<Option<Arc<Rights>>, ReadError> {
        match self.known.rights(id, self.store.now()) {
            Some(known) => Ok(known),
            None => self.admit(id).await,
        }
    }

    fn admit<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, Result<Option<Arc<Rights>>, ReadError>> {
        Box::pin(async move {
            let has_caught_up = self.catch_up_on(std::slice::from_ref(id)).await?;
            let now = self.store.now();
            if id.kind() == KeyKind::Link {
                // This binds a link of an earlier release, or revokes it if its target is missing.
                self.links.bind_stored(id).await;
            }
            let rights = self.rights.current(id).await?.map(Arc::new);
            if let Some(rights) = &rights {
                self.known.note_use(id);
                if let Some(owner) = rights.owner() {
                    self.known.learn_owner(id, owner.clone());
                }
            }
            // A majority may be back for the next request.
            if has_caught_up || rights.is_none() {
                self.known.learn(id, rights.clone(), now);
            }
            Ok(rights)
        })
    }

    /// The permissions that everybody has.
    pub fn public(&self) -> BoxFuture<'_, Result<Vec<Grant>, ReadError>> {
        Box::pin(
            async move { Ok(self.public_keys().await?.iter().flat_map(Rights::grants).cloned().collect()) },
        )
    }

    /// A client without credentials, which has those permissions.
    pub async fn anonymous(&self) -> Result<Caller, ReadError> {
        Ok(Caller { id: CallerId::Anyone, grants: self.public().await?, knows_cluster: false })
    }

    /// The public keys that are in force.
    pub(crate) async fn public_keys(&self) -> Result<Arc<[Rights]>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.public(now) {
            return Ok(known);
        }
        let has_caught_up = self.catch_up_on(&self.rights.public_ids().await?).await?;
        let public = Arc::<[Rights]>::from(self.rights.public(wall_clock()).await?);
        if has_caught_up {
            self.known.learn_public(public.clone(), now);
        }
        Ok(public)
    }

    /// What a key may do now, without the cache; `None` if it is unknown or has ended.
    pub(crate) async fn rights(&self, id: &KeyId) -> Result<Option<Rights>, ReadError> {
        self.rights.current(id).await
    }

    /// Whether a caller that had admin permission on the whole store still has it.
    pub(crate) async fn is_still_admin(&self, caller: &CallerId) -> Result<bool, ReadError> {
        let Some(id) = caller.key() else { return Ok(true) };
        Ok(self.rights(id).await?.is_some_and(|rights| rights.caller().may_all(Right::Admin, "")))
    }

    pub(super) async fn is_valid_issuer(&self, issuer: &CallerId) -> Result<bool, ReadError> {
        let Some(id) = issuer.key() else { return Ok(true) };
        Ok(self.rights(id).await?.is_some())
    }
}
