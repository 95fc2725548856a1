//! What owners do with their folders beside files: keys for others, quotas and locks.

use kepler_protocol::access::{Grant, Key, KeyId, Right};
use kepler_protocol::api;
use kepler_protocol::lock::Lock;
use kepler_protocol::name::Name;
use kepler_protocol::quota::Quota;
use kepler_protocol::time::UnixMillis;

use super::Guarded;
use crate::service::{Keys, Locks, Quotas, ReadError, WriteError};

impl Guarded {
    fn hands_out(&self, grants: &[Grant]) -> bool {
        grants.iter().all(|grant| self.caller.hands_out(grant))
    }
}

#[async_trait::async_trait]
impl Keys for Guarded {
    async fn create_key(&self, new: api::NewKey) -> Result<api::CreatedKey, WriteError> {
        self.still().await?;
        if !self.caller.knows_cluster || !self.hands_out(&new.grants) {
            let why = format!("{} may create keys only where it has admin permission", self.caller.id);
            return Err(WriteError::Denied(why));
        }
        self.services.create_key(new).await
    }

    async fn keys(&self, after: Option<KeyId>) -> Result<api::Keys, ReadError> {
        let mut page = self.services.keys(after).await?;
        page.keys.retain(|key| self.hands_out(&key.grants));
        Ok(page)
    }

    async fn key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        Ok(self.services.key(id).await?.filter(|key| self.hands_out(&key.grants)))
    }

    async fn revoke_key(&self, id: &KeyId) -> Result<(), WriteError> {
        self.still().await?;
        // Whoever may do everything ends a key also where nobody knows of it yet.
        if !self.caller.may_all(Right::Admin, "") && self.key(id).await?.is_none() {
            return Err(WriteError::NotFound(format!("key {id}")));
        }
        self.services.revoke_key(id).await
    }
}

#[async_trait::async_trait]
impl Quotas for Guarded {
    async fn quotas(&self) -> Result<Vec<Quota>, ReadError> {
        let mut quotas = self.services.quotas().await?;
        quotas.retain(|quota| self.caller.may_all(Right::Read, quota.folder.as_str()));
        Ok(quotas)
    }

    async fn set_quota(&self, folder: Name, bytes: Option<u64>) -> Result<(), WriteError> {
        self.still().await?;
        if !self.caller.may_all(Right::Admin, folder.as_str()) {
            let why = format!("{} may not set the quota of {folder}", self.caller.id);
            return Err(WriteError::Denied(why));
        }
        self.services.set_quota(folder, bytes).await
    }
}

#[async_trait::async_trait]
impl Locks for Guarded {
    async fn locks(&self, path: &str) -> Result<Vec<Lock>, ReadError> {
        let mut locks = self.services.locks(path).await?;
        let may =
            |lock: &Lock| lock.path.parse::<Name>().is_ok_and(|name| self.caller.may(Right::Write, &name));
        // Whoever may write is in nobody's way unknown to them; to others what is below says nothing.
        locks.retain(|lock| lock.holds_for(path) || may(lock));
        Ok(locks)
    }

    async fn lock(&self, mut lock: Lock) -> Result<Result<(), Lock>, WriteError> {
        self.may_lock(&lock.path).await?;
        // Of who may write one name only that is locked, and nothing below.
        lock.deep &= self.caller.may_all(Right::Write, &format!("{}/", lock.path));
        self.services.lock(lock).await
    }

    async fn end_lock(
        &self,
        path: &str,
        token: &str,
        ends: Option<UnixMillis>,
    ) -> Result<Option<Lock>, WriteError> {
        self.may_lock(path).await?;
        // A lock above is shown to all whom it stops.
        let (holder, locks) = (self.caller.id.to_string(), self.services.locks(path).await?);
        let is_theirs = |lock: &&Lock| lock.token == token && lock.holder == holder;
        if locks.iter().find(is_theirs).is_none() && !self.caller.may_all(Right::Admin, "") {
            return Ok(None);
        }
        self.services.end_lock(path, token, ends).await
    }

    async fn drop_locks(&self, path: &str) -> Result<(), WriteError> {
        self.may_lock(path).await?;
        self.services.drop_locks(path).await
    }
}

impl Guarded {
    async fn may_lock(&self, path: &str) -> Result<(), WriteError> {
        self.still().await?;
        if self.caller.may_all(Right::Write, &format!("{path}/")) {
            return Ok(());
        }
        let name: Name = path.parse().map_err(|error| WriteError::NoSuchPart(format!("{error}")))?;
        self.writes(&name)
    }
}
