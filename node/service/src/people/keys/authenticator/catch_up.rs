//! Catches up on a key's records before the key is accepted.
//!
//! A node that was off, suspended or cut off may have missed a revocation. It can serve new files as soon as a majority
//! answers, which is long before anti-entropy ends. A node cannot always tell that it was away, so it trusts its own catalog
//! only for [`TRUSTED_FOR`] after it has caught up.
//!
//! A node that reaches no majority goes by what it knows. The majority can return while such a request waits for it, so
//! `GuardedServices` checks the requests of that time again.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use kepler_catalog::command::Consistency;
use kepler_records::sharing::SharedFolder;
use kepler_types::access::{Caller, Key, KeyId, User};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;
use kepler_types::record::name_of;
use kepler_types::time::Instant;
use tokio::time::{sleep, timeout};

use super::Authenticator;
use crate::ReadError;
use crate::storage::Freshness;

/// The longest time for which a node that reaches a majority can miss a revocation.
const TRUSTED_FOR: Duration = Duration::from_secs(3);

/// After its start, a node looks for a majority this long before it takes itself to be cut off.
const CONNECTS_WITHIN: Duration = Duration::from_secs(5);

/// How long a request waits for a majority that the last request did not find.
const PROBE_WITHIN: Duration = Duration::from_millis(200);

/// No request waits longer for a majority.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Records that are read at a time. Without a majority, each batch can take a timeout.
const AT_ONCE: usize = 64;

/// The last time that no majority answered.
#[derive(Default)]
pub(in crate::people::keys) struct Outage {
    seen_at: Option<Instant>,
    is_ongoing: bool,
}

impl Authenticator {
    /// Whether a running request may have been accepted without a majority.
    pub(crate) fn was_cut_off_lately(&self) -> bool {
        self.outage.lock().seen_at.is_some_and(|at| self.store.now().since(at) < LONGEST_WAIT)
    }

    /// Catches up on the records behind a caller, after a majority has answered its request.
    pub(crate) async fn catch_up_after_outage(&self, caller: &Caller) -> Result<(), ReadError> {
        self.outage.lock().is_ongoing = false;
        match caller.id.key() {
            Some(id) => self.presented(id).await.map(drop),
            None => self.public_keys().await.map(drop),
        }
    }

    /// Fetches the acknowledged changes that concern these keys. Returns `false` if no majority answers.
    pub(super) async fn catch_up_on(&self, ids: &[KeyId]) -> Result<bool, ReadError> {
        if ids.is_empty() {
            return Ok(true);
        }
        if self.names.is_synced_within(TRUSTED_FOR) {
            self.outage.lock().is_ongoing = false;
            return Ok(true);
        }
        let is_cut_off = self.outage.lock().is_ongoing;
        let has_caught_up = if is_cut_off {
            timeout(PROBE_WITHIN, self.read_from_majority(ids).boxed()).await.unwrap_or(Ok(false))?
        } else {
            self.fetch_changes(ids).boxed().await?
        };
        let mut outage = self.outage.lock();
        outage.is_ongoing = !has_caught_up;
        if has_caught_up {
            self.known.forget_people();
        } else {
            outage.seen_at = Some(self.store.now());
        }
        Ok(has_caught_up)
    }

    async fn fetch_changes(&self, ids: &[KeyId]) -> Result<bool, ReadError> {
        loop {
            // A sync takes one round for all keys. It fails on a node that is not ready, or while several members are down.
            let has_caught_up = matches!(self.names.sync().await, Ok(Consistency::Majority))
                || self.read_from_majority(ids).await?;
            if has_caught_up || self.store.now().since(self.started_at) >= CONNECTS_WITHIN {
                return Ok(has_caught_up);
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// A read also stores the majority's versions in this node's catalog.
    async fn read_from_majority(&self, ids: &[KeyId]) -> Result<bool, ReadError> {
        let mut names = Vec::new();
        for id in ids {
            match self.names_behind(id).await {
                // The evaluation of that key reports it.
                Err(ReadError::Undecodable(_)) => {}
                found => names.extend(found?),
            }
        }
        let read = |name: Name| async move { self.names.read(&name, Freshness::Acknowledged).await.is_ok() };
        let answers: Vec<bool> = stream::iter(names).map(read).buffer_unordered(AT_ONCE).collect().await;
        Ok(answers.into_iter().all(|is_answered| is_answered))
    }

    /// The names whose change can take a right from a key. A read through a selection confirms its items itself.
    async fn names_behind(&self, id: &KeyId) -> Result<Vec<Name>, ReadError> {
        let mut names = Vec::from_iter(name_of::<Revocation>(id));
        let Some(key) = self.key_records.unrevoked_key(id).await? else { return Ok(names) };
        names.extend(name_of::<Key>(id));
        names.extend(key.bound().into_keys());
        for creator in self.rights.creators(&key).await? {
            names.extend(name_of::<Revocation>(&creator.id));
        }
        if let Some(person) = self.rights.person(&key).await? {
            names.extend(name_of::<User>(&person.user.name.key()));
            for (folder, _) in person.folders() {
                names.extend(name_of::<SharedFolder>(&folder.id));
                names.push(folder.name().clone());
            }
        }
        Ok(names)
    }
}
