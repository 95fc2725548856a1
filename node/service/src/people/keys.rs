//! Access keys and users: all callers other than the holder of the API token.
//!
//! Keys, revocations and the master secret are records, so each node can check every key by itself, also during a partition.
//! It asks a majority before it refuses a key that it does not know, and when it has not caught up lately. A revocation takes
//! effect on a node within [`FRESH`] of reaching it.
//!
//! Each layer is one type, which calls only those after it in this table. To follow a request, start at `authenticator`.
//!
//! | module | owns |
//! | --- | --- |
//! | `reset` | ending all keys after a theft |
//! | `oidc_visits` | signing in through the OpenID Connect provider; connecting a user to it |
//! | `signins` | signing in with a one-time code |
//! | `sessions` | signing in with a password; the end of a setup link's key |
//! | `accounts` | adding, changing and removing users; welcome codes |
//! | `issuer` | creating and listing keys, links and chosen S3 credentials |
//! | `authenticator` | the secrets and cached rights of presented keys; the words of a refusal |
//! | `saves` | rebinding share links after an editor's save |
//! | `links` | binding share links to their files; recording and listing their ends |
//! | `rights` | the facts from which `kepler_records::rights` decides what a key may do |
//! | `folders` | homes, shared folders and their members |
//! | `oidc_settings` | the stored provider, and the users' connections to it |
//! | `second_factors` | the codes that a sign-in needs besides the password |
//! | `users` | the records of users; checking their passwords |
//! | `key_records` | whether a key is revoked; its last use; temporary read-only keys |
//! | `secrets` | the master secret; encrypting stored secrets; the certificates that saved logins pin |
//! | `known`, `passwords`, `crypto` | the cache that the layers share; hashing passwords; deriving and sealing secrets |

mod accounts;
mod authenticator;
mod crypto;
mod folders;
mod issuer;
mod key_records;
mod known;
mod links;
mod oidc_settings;
mod oidc_visits;
mod passwords;
mod reset;
mod rights;
mod saves;
mod second_factors;
mod secrets;
mod sessions;
mod signins;
mod users;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;

use self::accounts::Accounts;
pub use self::authenticator::Authenticator;
pub use self::crypto::is_same;
pub(crate) use self::folders::{SharedFolders, moved_name};
pub(crate) use self::issuer::{KeyIssuer, Maker};
pub(crate) use self::key_records::KeyRecords;
pub use self::key_records::READ_ONLY_SIGN_IN;
pub use self::known::ChosenKey;
use self::known::KnownKeys;
use self::links::Links;
use self::oidc_settings::OidcSettings;
pub use self::oidc_visits::{OidcError, VisitRefusal};
use self::oidc_visits::{OidcVisits, VisitLimits};
use self::passwords::Passwords;
pub use self::passwords::{PasswordError, SecondFactorError};
use self::reset::KeyReset;
pub(crate) use self::rights::{BEFORE_EXPIRY, RightsReader};
use self::saves::SaveFollower;
use self::second_factors::{SecondFactors, UnstoredAttempts};
pub(crate) use self::secrets::Secrets;
use self::sessions::Sessions;
use self::signins::SignInCodes;
pub use self::signins::SignInError;
use self::users::Users;
use crate::WriteError;
use crate::storage::Storage;

/// How long a key is cached.
const FRESH: Duration = Duration::from_secs(1);

/// All layers, from the lowest to the highest.
pub struct KeyLayers {
    pub secrets: Arc<Secrets>,
    pub key_records: Arc<KeyRecords>,
    pub(crate) users: Arc<Users>,
    pub(crate) second_factors: Arc<SecondFactors>,
    pub(crate) oidc_settings: Arc<OidcSettings>,
    pub(crate) shared_folders: Arc<SharedFolders>,
    pub(crate) rights: Arc<RightsReader>,
    pub(crate) links: Arc<Links>,
    pub(crate) saves: SaveFollower,
    pub authenticator: Arc<Authenticator>,
    pub(crate) issuer: Arc<KeyIssuer>,
    pub(crate) accounts: Arc<Accounts>,
    pub sessions: Arc<Sessions>,
    pub sign_in_codes: Arc<SignInCodes>,
    pub oidc_visits: Arc<OidcVisits>,
    pub(crate) reset: Arc<KeyReset>,
}

impl KeyLayers {
    pub(crate) fn new(storage: &Storage) -> Self {
        let Storage { handles, names, records, procedures, .. } = storage;
        let known = Arc::new(KnownKeys::default());
        let passwords = Arc::new(Passwords::default());
        let secrets = Arc::new(Secrets {
            store: handles.store.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            responder: storage.responder.clone(),
            known: known.clone(),
        });
        let key_records = Arc::new(KeyRecords {
            store: handles.store.clone(),
            tasks: handles.tasks.clone(),
            names: names.clone(),
            records: records.clone(),
            known: known.clone(),
            secrets: secrets.clone(),
        });
        let users = Arc::new(Users {
            store: handles.store.clone(),
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            passwords: passwords.clone(),
        });
        let second_factors = Arc::new(SecondFactors {
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            secrets: secrets.clone(),
            users: users.clone(),
            unstored_attempts: UnstoredAttempts::default(),
        });
        let oidc_settings = Arc::new(OidcSettings {
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            secrets: secrets.clone(),
            users: users.clone(),
        });
        let shared_folders = Arc::new(SharedFolders {
            store: handles.store.clone(),
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            known: known.clone(),
            key_records: key_records.clone(),
            users: users.clone(),
        });
        let rights = Arc::new(RightsReader {
            names: names.clone(),
            records: records.clone(),
            key_records: key_records.clone(),
            shared_folders: shared_folders.clone(),
        });
        let links = Arc::new(Links {
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            limits: storage.limits,
            known: known.clone(),
            key_records: key_records.clone(),
            rights: rights.clone(),
            has_bound_links: AtomicBool::new(false),
        });
        let authenticator = Arc::new(Authenticator {
            store: handles.store.clone(),
            names: names.clone(),
            records: records.clone(),
            known: known.clone(),
            passwords: passwords.clone(),
            secrets: secrets.clone(),
            key_records: key_records.clone(),
            rights: rights.clone(),
            links: links.clone(),
            started_at: handles.store.now(),
            outage: Mutex::default(),
        });
        let issuer = Arc::new(KeyIssuer {
            store: handles.store.clone(),
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            limits: storage.limits,
            known: known.clone(),
            passwords: passwords.clone(),
            secrets: secrets.clone(),
            key_records: key_records.clone(),
            rights: rights.clone(),
            links: links.clone(),
            authenticator: authenticator.clone(),
        });
        let accounts = Arc::new(Accounts {
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            known: known.clone(),
            secrets: secrets.clone(),
            key_records: key_records.clone(),
            users: users.clone(),
            shared_folders: shared_folders.clone(),
            links: links.clone(),
            authenticator: authenticator.clone(),
        });
        let sessions = Arc::new(Sessions {
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            passwords: passwords.clone(),
            secrets: secrets.clone(),
            key_records: key_records.clone(),
            users: users.clone(),
            second_factors: second_factors.clone(),
            authenticator: authenticator.clone(),
            issuer: issuer.clone(),
            accounts: accounts.clone(),
        });
        let sign_in_codes = Arc::new(SignInCodes {
            names: names.clone(),
            records: records.clone(),
            procedures: procedures.clone(),
            known: known.clone(),
            secrets: secrets.clone(),
            key_records: key_records.clone(),
            rights: rights.clone(),
            authenticator: authenticator.clone(),
            issuer: issuer.clone(),
        });
        let oidc_visits = Arc::new(OidcVisits {
            store: handles.store.clone(),
            secrets: secrets.clone(),
            users: users.clone(),
            second_factors: second_factors.clone(),
            settings: oidc_settings.clone(),
            sessions: sessions.clone(),
            limits: VisitLimits::default(),
        });
        let reset = Arc::new(KeyReset {
            records: records.clone(),
            procedures: procedures.clone(),
            known: known.clone(),
            secrets: secrets.clone(),
            users: users.clone(),
            shared_folders: shared_folders.clone(),
            issuer: issuer.clone(),
        });
        Self {
            secrets,
            key_records,
            users,
            second_factors,
            oidc_settings,
            shared_folders,
            rights,
            links,
            saves: SaveFollower::new(storage, known),
            authenticator,
            issuer,
            accounts,
            sessions,
            sign_in_codes,
            oidc_visits,
            reset,
        }
    }

    /// Revokes links whose targets are gone, and old setup keys. Deletes expired sign-in codes, and keys that ended long ago.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let links = self.links.sweep_links().await;
        let mut result = links.and(self.sign_in_codes.sweep_sign_ins().await);
        result = result.and(self.shared_folders.sweep_folders().await);
        result = result.and(self.links.sweep_ended_links().await);
        result = result.and(self.saves.sweep_saves().await);
        result = result.and(Box::pin(self.sessions.end_setup_keys()).await);
        result.and(self.key_records.sweep_keys().await)
    }
}
