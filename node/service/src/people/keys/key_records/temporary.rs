//! Signs people in to read while one of two machines is off; see [`kepler_records::keys::temporary`].
//!
//! With more members, a lone node may have missed a change of a password, so it signs no one in.

use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_records::keys::temporary::{TemporaryCode, TemporaryKey};
use kepler_types::access::{CallerId, Key, KeyId};
use kepler_types::key_records::SealedSecret;
use kepler_types::record;
use kepler_types::record::Singleton;
use kepler_types::time::UnixMillis;
use tracing::info;

use super::KeyRecords;
use crate::people::keys::crypto::is_same;
use crate::{ReadError, WriteError, random};

/// Why a temporary key is refused a change.
pub const READ_ONLY_SIGN_IN: &str =
    "this sign-in can only read, because one of the two machines was off: sign in again when both run";

impl KeyRecords {
    /// When a key ends, if it is a temporary one.
    pub fn read_only_until(&self, id: &KeyId) -> Option<UnixMillis> {
        self.temporary_key(id)?.key.expires
    }

    pub(in crate::people::keys) fn temporary_key(&self, id: &KeyId) -> Option<TemporaryKey> {
        self.known.temporary().get(id, self.store.now()).cloned()
    }

    /// The same, unless a reset has reached this node since the key was made.
    pub(in crate::people::keys) async fn current_temporary_key(
        &self,
        id: &KeyId,
    ) -> Result<Option<TemporaryKey>, ReadError> {
        if self.temporary_key(id).is_none() {
            return Ok(None);
        }
        Box::pin(self.secrets.generation()).await?;
        Ok(self.temporary_key(id))
    }

    /// Whether a sign-in gets a temporary key now.
    pub(crate) async fn signs_in_alone(&self, is_at_home: bool) -> Result<bool, WriteError> {
        let any_name = record::name_of::<SealedSecret>(&Singleton)?;
        let is_alone = is_at_home && Box::pin(self.names.is_last_of_two(&any_name)).await;
        if is_alone {
            // An earlier reset that this node noticed only later would end the new key.
            Box::pin(self.secrets.generation()).await?;
        }
        Ok(is_alone)
    }

    /// Keeps a key in memory, and returns its token.
    pub(in crate::people::keys) fn add_temporary(
        &self,
        key: Key,
        code: Option<TemporaryCode>,
    ) -> Result<String, WriteError> {
        let secret = hex::encode(random::bytes::<32>()?);
        let token = format!("{}.{secret}", key.id);
        info!(key = %key.id, by = %key.made_by, "made a temporary read-only key, since the other member is off");
        self.known.temporary().insert(TemporaryKey { key, secret, code }, self.store.now());
        Ok(token)
    }

    /// Issues a one-time code for a temporary key.
    pub(in crate::people::keys) fn create_temporary_code(
        &self,
        key: Key,
        expires: UnixMillis,
        issuer: CallerId,
    ) -> Result<api::CreatedSignIn, WriteError> {
        let id = key.id.clone();
        let code = format!("{id}.{}", hex::encode(random::bytes::<16>()?));
        self.add_temporary(key, Some(TemporaryCode { text: code.clone(), expires, issuer }))?;
        Ok(api::CreatedSignIn { id, code, expires })
    }

    pub(in crate::people::keys) fn take_temporary_code(&self, code: &str) -> Option<(String, CallerId)> {
        let code = code.trim();
        let id: KeyId = code.split_once('.')?.0.parse().ok()?;
        let mut keys = self.known.temporary();
        let held = keys.get(&id, self.store.now())?;
        let spent =
            held.code.take_if(|issued| is_same(&issued.text, code) && wall_clock() < issued.expires)?;
        Some((format!("{id}.{}", held.secret), spent.issuer))
    }

    pub(in crate::people::keys) fn end_temporary(&self, id: &KeyId) {
        self.known.temporary().remove(id);
        self.known.forget_permissions();
    }
}
