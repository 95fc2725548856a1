//! Stores and finds the deletions that users have approved; see [`kepler_records::approvals`].

use std::collections::BTreeSet;
use std::sync::Arc;

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::approvals::{Approval, Digest, LIFETIME};
use kepler_types::access::{CallerId, KeyId};
use kepler_types::record;
use tokio::sync::Mutex;

use super::keys::RightsReader;
use crate::storage::{Names, Records, Storage};
use crate::{Limits, ReadError, WriteError, random};

/// Approved deletions.
pub(crate) struct Approvals {
    names: Arc<Names>,
    records: Records,
    rights: Arc<RightsReader>,
    limits: Limits,
    /// Held from counting to writing, so that concurrent requests to this node cannot exceed the caps.
    adding: Mutex<()>,
}

impl Approvals {
    pub fn new(storage: &Storage, rights: Arc<RightsReader>) -> Self {
        let Storage { names, records, limits, .. } = storage.clone();
        Self { names, records, rights, limits, adding: Mutex::default() }
    }

    /// Stores an approval of `maker`, which counts against the cap of `account`.
    pub async fn add(
        &self,
        account: &CallerId,
        maker: &CallerId,
        approval: Approval,
    ) -> Result<(), WriteError> {
        let _turn = self.adding.lock().await;
        let key_prefix = format!("{account}/");
        if self.records.count::<Approval>(&key_prefix).await? >= self.limits.approvals_of_a_user
            || self.records.count::<Approval>("").await? >= self.limits.approvals
        {
            let why = "too many deletions were approved within 30 days: other machines will ask about these";
            return Err(WriteError::Denied(why.to_owned()));
        }
        let key = format!("{key_prefix}{maker}/{:032x}", random::id()?);
        self.records.put(&key, &approval, Durability::Quorum).await.map(drop)
    }

    /// Those of `wanted` that are approved by a key that has not ended since, except by expiring.
    pub async fn find(&self, wanted: &BTreeSet<Digest>) -> Result<BTreeSet<Digest>, ReadError> {
        self.names.catch_up().await?;
        let now = wall_clock();
        let mut approved = BTreeSet::new();
        for stored in self.records.scan::<Approval>().await?.records {
            let found: Vec<Digest> =
                stored.value.0.iter().copied().filter(|digest| wanted.contains(digest)).collect();
            if found.is_empty() || stored.age(now) >= LIFETIME {
                continue;
            }
            if let Some(maker) = maker_of(&stored.key)
                && self.rights.ignoring_expiry(&maker).await?.is_none()
            {
                continue;
            }
            approved.extend(found);
        }
        Ok(approved)
    }

    /// Deletes the approvals that have expired.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let now = wall_clock();
        for stored in self.records.scan::<Approval>().await?.records {
            if stored.age(now) >= LIFETIME
                && self.names.looks_after(&record::name_of::<Approval>(&stored.key)?)
            {
                self.records.delete::<Approval>(&stored.key).await?;
            }
        }
        Ok(())
    }
}

/// The access key in the key of an approval's record. Earlier releases have only the account there.
fn maker_of(key: &str) -> Option<KeyId> {
    key.rsplit('/').nth(1)?.parse().ok()
}
