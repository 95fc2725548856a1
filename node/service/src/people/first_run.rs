//! The one-time code that signs the owner of a new cluster in.
//!
//! A node keeps at most one code, in memory. A stored code would need the master secret, which ties a cluster to its
//! `CLUSTER_KEY` even if it never uses a key. Each use asks a majority whether the cluster is still new.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kepler_api::{DAY, NewKey, SETUP_KEY_NAME, SetupCode};
use kepler_base::clock::wall_clock;
use kepler_store::Store;
use kepler_types::access::{Caller, CallerId, Key, User};
use kepler_types::key_records::Revocation;
use kepler_types::record::{self, Record};
use kepler_types::time::UnixMillis;
use tokio::sync::Mutex;

use super::keys::{Authenticator, KeyIssuer, KeyLayers, Maker, Secrets, SignInError, is_same};
use crate::storage::{Names, Past, Records, Storage};
use crate::{ListQuery, ReadError, Select, WriteError, random};

const LIFETIME: Duration = DAY;

/// Takes the place of the key id in other sign-in codes.
const PREFIX: &str = "new.";

/// Where a code was handed out.
enum Recipient {
    /// An admin asked for it. It ends with the first user.
    Admin(CallerId),
    /// The node's log, which others may read. It ends with the first user, key or file.
    Log,
}

struct OpenCode {
    secret: SetupCode,
    recipient: Recipient,
    /// That of the master secret, since a reset of the keys ends the code.
    generation: u64,
}

impl OpenCode {
    fn new(recipient: Recipient, generation: u64, now: UnixMillis) -> Result<Self, WriteError> {
        // With 96 bits the link fits into a line of 80 columns.
        let code = format!("{PREFIX}{}", hex::encode(random::bytes::<12>()?));
        let expires = UnixMillis(now.0 + LIFETIME.as_millis() as u64);
        Ok(Self { secret: SetupCode { code, expires }, recipient, generation })
    }

    fn accepts(&self, code: &str, now: UnixMillis) -> bool {
        is_same(&self.secret.code, code.trim()) && now < self.secret.expires
    }
}

/// Issues and redeems this node's setup code.
pub struct FirstRun {
    store: Store,
    names: Arc<Names>,
    records: Records,
    past: Arc<Past>,
    secrets: Arc<Secrets>,
    authenticator: Arc<Authenticator>,
    issuer: Arc<KeyIssuer>,
    /// Locked while a code is redeemed, so that only one request gets a key.
    open: Mutex<Option<OpenCode>>,
}

impl FirstRun {
    pub(crate) fn new(storage: &Storage, keys: &KeyLayers) -> Self {
        let Storage { handles, names, records, past, .. } = storage.clone();
        Self {
            store: handles.store,
            names,
            records,
            past,
            secrets: keys.secrets.clone(),
            authenticator: keys.authenticator.clone(),
            issuer: keys.issuer.clone(),
            open: Mutex::default(),
        }
    }

    /// Whether `code` has the form of a setup code.
    pub fn is_setup_code(code: &str) -> bool {
        code.trim().starts_with(PREFIX)
    }

    /// Whether this node knows of a user. Strangers ask this, so it sends no request to other members.
    pub async fn has_users(&self) -> Result<bool, ReadError> {
        self.names.check_caught_up()?;
        let users = self.records.scan::<User>().await?;
        Ok(!users.undecodable.is_empty() || users.records.iter().any(|user| !user.value.is_removed))
    }

    /// Issues a code in place of any earlier one; `None` if the cluster has had a user.
    pub(crate) async fn issue(&self, admin: CallerId) -> Result<Option<SetupCode>, WriteError> {
        self.issue_into(&mut *self.open.lock().await, Recipient::Admin(admin)).await
    }

    /// Issues a code for the log; `None` if the cluster is in use, or an admin has got a code already.
    pub fn issue_for_log(&self) -> BoxFuture<'_, Result<Option<SetupCode>, WriteError>> {
        Box::pin(async {
            let mut open = self.open.lock().await;
            if open.is_some() { Ok(None) } else { self.issue_into(&mut open, Recipient::Log).await }
        })
    }

    /// Spends the code, and returns the token of a new key that may do everything. A failure leaves the code valid.
    pub fn redeem<'a>(
        &'a self,
        code: &'a str,
        is_home_only: bool,
    ) -> BoxFuture<'a, Result<String, SignInError>> {
        Box::pin(async move {
            let mut open = self.open.lock().await;
            let accepted = open.as_ref().filter(|open| open.accepts(code, wall_clock()));
            let OpenCode { recipient, generation, .. } = accepted.ok_or(SignInError::InvalidSetup)?;
            let issuer = match recipient {
                Recipient::Admin(id) => id.clone(),
                Recipient::Log => CallerId::Root,
            };
            if !self.is_new(recipient).await?
                || !self.authenticator.is_still_admin(&issuer).await?
                || self.secrets.generation().await? != *generation
            {
                *open = None;
                return Err(SignInError::InvalidSetup);
            }
            let new = NewKey {
                name: SETUP_KEY_NAME.to_owned(),
                grants: Caller::root().grants,
                ..NewKey::default()
            };
            let maker = Maker { id: issuer, owner: None, until: None, is_home_only };
            let key = self.issuer.create_key(new, maker).await?;
            *open = None;
            Ok(format!("{}.{}", key.id, key.secret.unwrap_or_default()))
        })
    }

    async fn issue_into(
        &self,
        open: &mut Option<OpenCode>,
        recipient: Recipient,
    ) -> Result<Option<SetupCode>, WriteError> {
        if !self.is_new(&recipient).await? {
            return Ok(None);
        }
        let generation = self.secrets.generation().await?;
        Ok(Some(open.insert(OpenCode::new(recipient, generation, wall_clock())?).secret.clone()))
    }

    /// Whether the cluster is new enough for this recipient. A node that joins or lags only looks new, so it catches up.
    async fn is_new(&self, recipient: &Recipient) -> Result<bool, ReadError> {
        if !self.looks_new(recipient).await? {
            return Ok(false);
        }
        self.names.check_caught_up()?;
        self.past.sync_with_majority().await?;
        self.looks_new(recipient).await
    }

    async fn looks_new(&self, recipient: &Recipient) -> Result<bool, ReadError> {
        // The record of a removed user stays.
        if self.has_any::<User>().await? {
            return Ok(false);
        }
        if let Recipient::Admin(_) = recipient {
            return Ok(true);
        }
        if self.has_any::<Key>().await? || self.has_any::<Revocation>().await? {
            return Ok(false);
        }
        let first = ListQuery { prefix: String::new(), delimiter: None, after: None, limit: 1 };
        let page = self.past.list(first, Select::All).await?;
        Ok(page.names.is_empty() && page.next.is_none())
    }

    async fn has_any<R: Record>(&self) -> Result<bool, ReadError> {
        Ok(self.store.catalog().count(&record::prefix_of::<R>()).await? > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_lasts_a_day() {
        let open = OpenCode::new(Recipient::Log, 0, UnixMillis(0)).unwrap();
        assert!(open.accepts(&open.secret.code, UnixMillis(86_399_999)));
        assert!(!open.accepts(&open.secret.code, UnixMillis(86_400_000)));
    }
}
