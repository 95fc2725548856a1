//! Starts a new master secret after the cluster key was overwritten, and keeps the former one for the return of that key.

use kepler_records::keys::{FormerSecret, MasterSecrets};
use kepler_types::key_records::SealedSecret;
use kepler_types::record::Singleton;

use super::{Secrets, changed_meanwhile};
use crate::people::keys::crypto::open_masters;
use crate::{AdminError, ReadError, WriteError, random};

/// A [`FormerSecret`] whose cluster key has returned.
pub(super) struct RecoveredSecret {
    key: u64,
    pub masters: MasterSecrets,
    pub needs_earlier_key: bool,
}

impl Secrets {
    /// The master secret, if none of this node's cluster keys decrypts it.
    pub(crate) async fn undecryptable(&self) -> Result<Option<SealedSecret>, ReadError> {
        let stored = self.records.get_local::<SealedSecret>(&Singleton).await?;
        Ok(stored.map(|stored| stored.value).filter(|sealed| self.opened(sealed).is_err()))
    }

    /// Begins a reset by replacing the `undecryptable` master secret, once a majority has a copy of it.
    pub(crate) async fn start_anew(&self, undecryptable: SealedSecret) -> Result<(), AdminError> {
        let generation = FormerSecret::generation(&undecryptable);
        self.store_former(generation, undecryptable.clone()).await?;
        let masters = MasterSecrets::started_anew(random::bytes()?, generation);
        if self.swap_masters(undecryptable, &masters).await? { Ok(()) } else { Err(changed_meanwhile()) }
    }

    pub(super) async fn recovered(&self) -> Result<Vec<RecoveredSecret>, ReadError> {
        let cluster_keys = self.known.cluster_keys();
        let mut recovered = Vec::new();
        for stored in self.records.scan::<FormerSecret>().await?.records {
            if let Some((masters, is_first)) = open_masters(&SealedSecret(stored.value.0), &cluster_keys) {
                recovered.push(RecoveredSecret { key: stored.key, masters, needs_earlier_key: !is_first });
            }
        }
        Ok(recovered)
    }

    /// Encrypts them with the first cluster key, so that the key which has returned can be removed again.
    pub(super) async fn reseal_recovered(&self, is_in_charge: bool) -> Result<(), WriteError> {
        for secret in self.recovered().await? {
            if secret.needs_earlier_key && is_in_charge {
                self.store_former(secret.key, self.sealed(&secret.masters)?).await?;
            }
        }
        Ok(())
    }

    async fn store_former(&self, key: u64, sealed: SealedSecret) -> Result<(), WriteError> {
        let store = move |_: Option<FormerSecret>| Ok(Some(FormerSecret(sealed.0.clone())));
        Box::pin(self.procedures.update(key, store)).await
    }
}
