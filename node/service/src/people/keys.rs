//! Access keys and users: all callers other than the holder of the API token.
//!
//! Keys, revocations and the master secret are records, so each node checks every key by itself, also during a partition. It
//! asks a majority only before it refuses a key that it does not know. A revocation takes effect on a node within [`FRESH`] of
//! reaching it.
//!
//! | module | owns |
//! | --- | --- |
//! | this file, `known`, `secret`, `aliases` | whether a key is in force; its cache; its secret; chosen S3 credentials |
//! | `master`, `reset` | the record of the master secret; ending all keys after a theft |
//! | `links`, `selections`, `shares` | the check that a share link's file, folder or selection is still there; changing a link |
//! | `ended_links` | the links that stay listed after their file or folder is gone |
//! | `users`, `memberships`, `folders` | users, the shared folders that they belong to, and the records of those folders |
//! | `login_certificates` | the certificates that saved logins pin |
//! | `temporary` | read-only sign-ins while one of two machines is off |
//! | `setup_keys` | the end of the key that a setup link gave |
//! | `second_factors` | the codes that a sign-in needs besides the password |
//! | `refusals` | the words with which a caller is refused |
//! | `passwords`, `sessions`, `confirmations`, `signins`, `welcomes` | signing in with a password or a one-time code |

mod accounts;
mod authenticator;
mod crypto;
mod folders;
mod issuer;
mod key_records;
mod known;
mod links;
mod passwords;
mod reset;
mod second_factors;
mod secrets;
mod sessions;
mod signins;
mod users;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use kepler_base::tasks::Tasks;
use kepler_records::keys::temporary::TemporaryKeys;
use kepler_store::Store;
use kepler_types::access::Key;
use kepler_types::record;
use kepler_types::record::Record;
use parking_lot::Mutex;

pub use self::crypto::is_same;
pub(crate) use self::folders::moved_name;
pub(crate) use self::issuer::Maker;
pub use self::key_records::READ_ONLY_SIGN_IN;
use self::key_records::{delete_key, listed_since};
pub use self::known::ChosenKey;
use self::known::KnownKeys;
use self::passwords::Passwords;
pub use self::passwords::{PasswordError, SecondFactorError};
use self::second_factors::UnstoredAttempts;
pub use self::signins::SignInError;
use crate::storage::{Names, Procedures, Records, Storage};
use crate::{Limits, WriteError};

/// How long a key is cached.
const FRESH: Duration = Duration::from_secs(1);

/// Access keys. Gateways authenticate callers with the public methods.
pub struct Keys {
    store: Store,
    tasks: Tasks,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    known: KnownKeys,
    temporary: Mutex<TemporaryKeys>,
    passwords: Passwords,
    unstored_attempts: UnstoredAttempts,
    limits: Limits,
    /// Whether the links of earlier releases have been bound.
    has_bound_links: AtomicBool,
}

impl Keys {
    pub(crate) fn new(storage: &Storage) -> Self {
        let Storage { handles, names, records, procedures, limits, .. } = storage.clone();
        Self {
            store: handles.store,
            tasks: handles.tasks,
            names,
            records,
            procedures,
            known: KnownKeys::default(),
            temporary: Mutex::default(),
            passwords: Passwords::default(),
            unstored_attempts: UnstoredAttempts::default(),
            limits,
            has_bound_links: AtomicBool::new(false),
        }
    }

    /// Revokes links whose targets are gone, and old setup keys. Deletes expired sign-in codes, and keys that ended long ago.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let links = self.sweep_links().await;
        let mut result = links.and(self.sweep_sign_ins().await);
        result = result.and(self.sweep_folders().await);
        result = result.and(self.sweep_ended_links().await);
        result = result.and(Box::pin(self.end_setup_keys()).await);
        let long_ago = listed_since();
        for stored in self.records.scan::<Key>().await?.records {
            if stored.value.has_ended(long_ago) && self.looks_after::<Key>(&stored.key) {
                result = result.and(delete_key(&self.records, &stored.key).await);
            }
        }
        result
    }

    fn looks_after<R: Record>(&self, key: &R::Key) -> bool {
        record::name_of::<R>(key).is_ok_and(|name| self.names.looks_after(&name))
    }
}
