//! Second factors in a backup.

use std::collections::BTreeMap;

use anyhow::Result;
use kepler_records::second_factor::{SecondFactor, SecondFactorRecord, Seed, password_flag};
use kepler_types::access::{KeyId, User};
use minicbor::{Decode, Encode};

use super::{Backups, Settings};

#[derive(Encode, Decode)]
#[cbor(map)]
pub(super) struct SavedFactor {
    #[n(0)]
    factor: SecondFactor,
    /// Decrypted, since another cluster has another master secret.
    #[n(1)]
    seed: Seed,
}

impl Backups {
    /// The factors of `users`, whose passwords it marks to match. A password whose factor is lost stays marked.
    pub(super) async fn export_second_factors(
        &self,
        users: &mut BTreeMap<String, User>,
    ) -> Result<BTreeMap<KeyId, SavedFactor>> {
        let mut records: BTreeMap<KeyId, SecondFactorRecord> = self.all().await?.collect();
        let mut saved = BTreeMap::new();
        for user in users.values_mut() {
            match records.remove(&user.id) {
                Some(SecondFactorRecord(Some(factor))) => {
                    user.password = user.password.map(password_flag::add);
                    let seed = self.keys.second_factors.open_seed(&factor).await?;
                    saved.insert(user.id.clone(), SavedFactor { factor, seed });
                }
                Some(SecondFactorRecord(None)) => user.password = user.password.map(password_flag::remove),
                None => {}
            }
        }
        Ok(saved)
    }

    /// Writes the factors of which this cluster has no record. One that was turned off here stays off.
    pub(super) async fn import_second_factors(&self, settings: &Settings) -> Result<()> {
        let Some(factors) = &settings.second_factors else { return Ok(()) };
        for user in settings.users.values() {
            let Some(saved) = factors.get(&user.id) else { continue };
            if self.records.get::<SecondFactorRecord>(&user.id).await?.is_none() {
                let mut factor = saved.factor.clone();
                factor.sealed_seed = self.keys.secrets.seal(&saved.seed.0).await?;
                self.keys.second_factors.create_factor_record(user, SecondFactorRecord(Some(factor))).await?;
            }
        }
        Ok(())
    }
}
