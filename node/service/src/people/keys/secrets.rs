//! Reads, creates and replaces the master secret, and encrypts stored secrets with it.

mod former;
mod login_certificates;

use std::sync::Arc;

use kepler_base::config::ClusterKey;
use kepler_health::KeyRisk;
use kepler_records::keys::MasterSecrets;
use kepler_store::Store;
use kepler_types::key_records::SealedSecret;
use kepler_types::record::Singleton;
use tracing::info;

use super::crypto::{self, Secret, open_masters, seal_masters};
use super::known::KnownKeys;
use crate::storage::{Procedures, Records, Responder};
use crate::{AdminError, ReadError, WriteError, random};

/// The master secret, and the secrets that it encrypts.
pub struct Secrets {
    pub(super) store: Store,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) responder: Arc<Responder>,
    pub(super) known: Arc<KnownKeys>,
}

impl Secrets {
    /// A warning for health, if all keys could stop working or a reset was interrupted.
    pub(crate) async fn at_risk(&self) -> Option<KeyRisk> {
        let sealed = self.records.get_local::<SealedSecret>(&Singleton).await.ok()??;
        match open_masters(&sealed.value, &self.known.cluster_keys()) {
            Some((masters, true)) => {
                let recovered = Box::pin(self.recovered()).await.unwrap_or_default();
                if recovered.iter().any(|secret| secret.needs_earlier_key) {
                    return Some(KeyRisk::EarlierClusterKey);
                }
                masters.is_resetting.then_some(KeyRisk::UnfinishedReset)
            }
            Some((_, false)) => Some(KeyRisk::EarlierClusterKey),
            None => Some(KeyRisk::Undecryptable),
        }
    }

    /// Encrypts a secret for a record. It uses the master secret, so a new cluster key changes nothing.
    pub(crate) async fn seal(&self, plain: &[u8]) -> Result<Vec<u8>, WriteError> {
        crypto::seal(&self.create_master_secret().await?.0, plain).map_err(WriteError::Store)
    }

    pub(crate) async fn unseal(&self, sealed: &[u8]) -> Result<Vec<u8>, ReadError> {
        self.try_unseal(sealed).await?.ok_or_else(|| {
            ReadError::NotReady("the master secret does not decrypt a stored secret".to_owned())
        })
    }

    /// `None` if the secret was lost with an overwritten cluster key.
    pub(crate) async fn try_unseal(&self, sealed: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let open = |masters: &MasterSecrets| {
            std::iter::once(&masters.current)
                .chain(&masters.earlier)
                .find_map(|key| crypto::open(key, sealed))
        };
        if let Some(plain) = self.masters().await?.and_then(|masters| open(&masters)) {
            return Ok(Some(plain));
        }
        Ok(Box::pin(self.recovered()).await?.iter().find_map(|secret| open(&secret.masters)))
    }

    /// Whether a secret was stored before the latest reset.
    pub(crate) async fn predates_reset(&self, sealed: &[u8]) -> Result<bool, ReadError> {
        Ok(self.master_secret().await?.is_some_and(|master| crypto::open(&master.0, sealed).is_none()))
    }

    /// The secret from which those of keys are derived; `None` before the first key is created.
    pub(super) async fn master_secret(&self) -> Result<Option<Secret>, ReadError> {
        Ok(self.masters().await?.map(|masters| Secret(masters.current)))
    }

    /// The master secret, which is generated if there is none. Of two nodes that do so at once, one wins.
    pub(super) async fn create_master_secret(&self) -> Result<Secret, WriteError> {
        if let Some(secret) = self.master_secret().await? {
            return Ok(secret);
        }
        let drawn = self.sealed(&MasterSecrets::new(random::bytes()?))?;
        self.procedures
            .update(Singleton, move |stored: Option<SealedSecret>| Ok(stored.or_else(|| Some(drawn.clone()))))
            .await?;
        self.known.forget_masters();
        let created = self.master_secret().await?;
        created.ok_or_else(|| {
            WriteError::NotReady("the master secret of the access keys was not found".to_owned())
        })
    }

    /// Whether a master secret in this node's catalog is encrypted with one of its cluster keys other than the first.
    pub(crate) async fn needs_earlier_key(&self) -> Result<bool, ReadError> {
        let Some(sealed) = self.records.get_local::<SealedSecret>(&Singleton).await? else {
            return Ok(false);
        };
        if let Some((_, false)) = open_masters(&sealed.value, &self.known.cluster_keys()) {
            return Ok(true);
        }
        Ok(Box::pin(self.recovered()).await?.iter().any(|secret| secret.needs_earlier_key))
    }

    /// Encrypts the master secret with the first cluster key, if that is this node's job.
    pub(crate) async fn reseal(&self) -> Result<(), WriteError> {
        self.reseal_as(self.records.looks_after::<SealedSecret>(&Singleton)).await
    }

    /// The same in place of the node whose job it is, since that may be a stolen one.
    pub(crate) async fn reseal_here(&self) -> Result<(), WriteError> {
        self.reseal_as(true).await
    }

    async fn reseal_as(&self, is_in_charge: bool) -> Result<(), WriteError> {
        let Some(sealed) = self.records.get_local::<SealedSecret>(&Singleton).await? else { return Ok(()) };
        if let Some((masters, false)) = open_masters(&sealed.value, &self.known.cluster_keys())
            && is_in_charge
            && self.swap_masters(sealed.value, &masters).await?
        {
            info!("re-encrypted the master secret with the first CLUSTER_KEY");
        }
        self.reseal_recovered(is_in_charge).await
    }

    /// The generation in this node's catalog, which is zero until a reset. A change ends what this node has cached.
    pub(crate) async fn generation(&self) -> Result<u64, ReadError> {
        match self.records.get_local::<SealedSecret>(&Singleton).await? {
            Some(sealed) => Ok(self.adopt(&sealed.value)?.generation),
            None => Ok(0),
        }
    }

    /// Replaces the master secret of this generation. The secrets `in_use` stay readable.
    pub(crate) async fn begin_reset(&self, generation: u64, in_use: &[Vec<u8>]) -> Result<(), AdminError> {
        self.create_master_secret().await?;
        let drawn = random::bytes()?;
        let is_needed = |key: &[u8; 32]| in_use.iter().any(|sealed| crypto::open(key, sealed).is_some());
        self.change_masters(generation, |masters| masters.replaced_by(drawn, is_needed)).await
    }

    /// Records that the reset which led to this generation is complete.
    pub(crate) async fn finish_reset(&self, generation: u64) -> Result<(), AdminError> {
        self.change_masters(generation, |masters| MasterSecrets { is_resetting: false, ..masters }).await
    }

    async fn change_masters(
        &self,
        generation: u64,
        change: impl FnOnce(MasterSecrets) -> MasterSecrets,
    ) -> Result<(), AdminError> {
        if let Some(stored) = self.records.get::<SealedSecret>(&Singleton).await? {
            let masters = self.opened(&stored.value)?;
            if masters.generation == generation && self.swap_masters(stored.value, &change(masters)).await? {
                return Ok(());
            }
        }
        Err(changed_meanwhile())
    }

    /// Stores `masters` unless the record differs from `before`, and returns whether it did.
    async fn swap_masters(&self, before: SealedSecret, masters: &MasterSecrets) -> Result<bool, WriteError> {
        let after = self.sealed(masters)?;
        let swap = move |stored: Option<SealedSecret>| {
            let stored = stored?;
            (stored == before || stored == after).then(|| after.clone())
        };
        Ok(self.procedures.change(Singleton, swap).await?.is_some())
    }

    pub(super) async fn masters(&self) -> Result<Option<Arc<MasterSecrets>>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.masters(now) {
            return Ok(known);
        }
        let masters = match self.records.get_local_first::<SealedSecret>(&Singleton).await? {
            Some(sealed) => Some(Arc::new(self.adopt(&sealed.value)?)),
            None => None,
        };
        self.known.learn_masters(masters.clone(), now);
        Ok(masters)
    }

    /// Decrypts the record. After a reset, it drops the caches and the temporary keys.
    fn adopt(&self, sealed: &SealedSecret) -> Result<MasterSecrets, ReadError> {
        let masters = self.opened(sealed)?;
        self.known.enter_generation(masters.generation);
        Ok(masters)
    }

    fn opened(&self, sealed: &SealedSecret) -> Result<MasterSecrets, ReadError> {
        let opened = open_masters(sealed, &self.known.cluster_keys());
        opened
            .map(|(masters, _)| masters)
            .ok_or_else(|| ReadError::NotReady(KeyRisk::Undecryptable.problem().reason()))
    }

    fn sealed(&self, masters: &MasterSecrets) -> Result<SealedSecret, WriteError> {
        seal_masters(masters, &self.known.cluster_keys()).map_err(WriteError::Store)
    }

    /// Sets the cluster keys. The first encrypts the master secret, and any may decrypt it.
    pub fn set_cluster_keys(&self, keys: Vec<ClusterKey>) {
        self.responder.set_cluster_keys(&keys);
        self.known.set_cluster_keys(keys);
    }
}

fn changed_meanwhile() -> AdminError {
    AdminError::Conflict("the master secret was changed meanwhile".to_owned())
}
