//! Spends sign-in codes, binds share links to their files, and finds the user behind a key.

mod forgotten;
mod login_secrets;
mod masters;
mod saves;
mod selection;
pub mod setup;
pub mod temporary;

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::ChosenId;
use kepler_catalog::command::Precondition;
use kepler_types::access::{CallerId, Key, KeyId};
use kepler_types::key_records::SignIn;
use kepler_types::name::Name;
use kepler_types::record::{self, Cbor, Record, StoredRecord};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

pub use self::forgotten::ForgottenMachine;
pub use self::login_secrets::LoginSecrets;
pub use self::masters::{FormerSecret, MasterSecrets};
pub use self::saves::{EditorSave, EditorSaves, Rebinding};
pub use self::selection::LinkSelection;
use crate::procedure::{Call, Calls, Procedure, Stop};
use crate::records::{delete_if_unchanged, get, update};

/// Says that the user typed their password on this device when the record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedPassword;

impl Record for TypedPassword {
    const PREFIX: &'static str = "access/typed/";
    type Key = KeyId;
}

record::marker_encoding!(TypedPassword);

impl TypedPassword {
    const COUNTS_FOR: Duration = Duration::from_secs(600);

    /// Whether a password that was `typed` then still counts. A time far in the future comes from a wrong clock.
    pub fn is_recent(typed: UnixMillis, now: UnixMillis) -> bool {
        Duration::from_millis(typed.0.abs_diff(now.0)) < Self::COUNTS_FOR
    }
}

/// The id of the user whom a deleted key belonged to. What the key wrote stays theirs.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FormerKey(#[n(0)] pub KeyId);

impl Record for FormerKey {
    const PREFIX: &'static str = "access/former/";
    type Key = KeyId;
}

impl Cbor for FormerKey {}

/// The device or key that issued the sign-in code with this id. The waiting key names only a device's user.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SignInIssuer(#[n(0)] pub CallerId);

impl Record for SignInIssuer {
    const PREFIX: &'static str = "access/signin-issuers/";
    type Key = KeyId;
}

impl Cbor for SignInIssuer {}

/// The key behind a chosen S3 access key. The record outlives its key, so that no restart creates a revoked key again.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct KeyAlias {
    #[n(0)]
    pub key: KeyId,
    /// The chosen secret, encrypted with the master secret.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub sealed_secret: Vec<u8>,
}

impl Record for KeyAlias {
    const PREFIX: &'static str = "access/aliases/";
    type Key = ChosenId;
}

impl Cbor for KeyAlias {}

/// Whether an author is or was a device, app key or link of the user with this id.
pub async fn is_of_user(calls: &Calls, author: Option<&CallerId>, user: &KeyId) -> Result<bool, Stop> {
    let Some(id) = author.and_then(CallerId::key) else { return Ok(false) };
    Ok(match get::<Key>(calls, id).await? {
        Some(key) => key.value.owner.is_some_and(|owner| owner.id == *user),
        None => get::<FormerKey>(calls, id).await?.is_some_and(|former| former.value.0 == *user),
    })
}

/// Spends the sign-in code that was read, and creates its key. Returns `false` if another request has spent or cancelled it.
pub fn spend_sign_in(code: StoredRecord<SignIn>) -> Procedure<bool> {
    Procedure::new(async move |calls| {
        if !delete_if_unchanged::<SignIn>(&calls, &code.key, code.version).await? {
            return Ok(false);
        }
        calls.leave(Some(
            "the sign-in link is used up, but the device got no key: create a new link".to_owned(),
        ));
        calls.perform(Call::put(&code.key, &code.value.key, Precondition::None)?).await?;
        Ok(true)
    })
}

/// Binds a link to the identities of these targets. A target that another node has bound meanwhile keeps its identity, and a
/// link that is gone stays so.
pub fn bind_link(id: KeyId, targets: BTreeMap<Name, String>) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let change = |link: Option<Key>| {
            Ok(link.map(|mut link| {
                let bound = link.targets.take().unwrap_or_default();
                Key { targets: Some(targets.clone().into_iter().chain(bound).collect()), ..link }
            }))
        };
        update(&calls, &id, change).await
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_password_counts_for_ten_minutes() {
        for (now, expected) in [(1_000_000, true), (1_599_999, true), (1_600_000, false), (0, false)] {
            assert_eq!(TypedPassword::is_recent(UnixMillis(1_000_000), UnixMillis(now)), expected, "{now}");
        }
    }
}
