//! Which of a backup's users and settings a restore would add. A restore writes only records that the cluster lacks.

use anyhow::Result;
use kepler_records::history::bucket::Bucket;
use kepler_records::history::lifecycle::Lifecycle;
use kepler_records::history::policy::Policy;
use kepler_records::oidc::ProviderRecord;
use kepler_types::access::{Key, User};
use kepler_types::quota::QuotaLimit;
use kepler_types::record::{Record, Singleton};

use super::{Backups, Settings};

impl Backups {
    /// A removed user still has a record, and is not counted.
    pub(in crate::backups) async fn count_missing_users(&self, settings: &Settings) -> Result<u64> {
        self.count_missing::<User>(settings.users.keys().collect()).await
    }

    /// Whether anything would be added besides the missing users and their own keys.
    pub(in crate::backups) async fn lacks_settings(&self, settings: &Settings) -> Result<bool> {
        let mut missing = self.count_missing::<QuotaLimit>(settings.quotas.keys().collect()).await?;
        missing += self.count_missing::<Bucket>(settings.buckets.keys().collect()).await?;
        missing += self.count_missing::<Lifecycle>(settings.lifecycles.keys().collect()).await?;
        for folder in self.policies_to_import(settings)?.keys() {
            missing += self.count_missing::<Policy>(vec![&folder.parse()?]).await?;
        }
        if settings.provider.is_some() {
            missing += self.count_missing::<ProviderRecord>(vec![&Singleton]).await?;
        }
        for key in &settings.keys {
            if !self.is_withdrawn(key).await? {
                missing += self.count_missing::<Key>(vec![&key.id]).await?;
            }
        }
        Ok(missing > 0)
    }

    async fn count_missing<R: Record>(&self, keys: Vec<&R::Key>) -> Result<u64> {
        let mut missing = 0;
        for key in keys {
            missing += u64::from(self.records.get::<R>(key).await?.is_none());
        }
        Ok(missing)
    }
}
