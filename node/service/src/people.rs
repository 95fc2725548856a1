//! The people and devices that use the store.
//!
//! | module | owns |
//! | --- | --- |
//! | `keys` | access keys, users, share links, and the members of shared folders |
//! | `first_run` | the code that signs the owner of a new cluster in |
//! | `approvals` | the deletions that users have approved for two-way sync |
//! | `syncs` | the state of each device's two-way sync |

mod approvals;
mod first_run;
pub(crate) mod keys;
mod syncs;

use std::sync::Arc;

pub(crate) use self::approvals::Approvals;
pub use self::first_run::FirstRun;
use self::keys::KeyLayers;
pub use self::syncs::Syncs;
use crate::storage::Storage;

pub(crate) struct PeopleServices {
    pub keys: Arc<KeyLayers>,
    pub first_run: Arc<FirstRun>,
    pub approvals: Approvals,
    pub syncs: Arc<Syncs>,
}

impl PeopleServices {
    pub fn new(storage: &Storage) -> Self {
        let keys = Arc::new(KeyLayers::new(storage));
        Self {
            first_run: Arc::new(FirstRun::new(storage, &keys)),
            approvals: Approvals::new(storage, keys.rights.clone()),
            syncs: Arc::new(Syncs::new(storage, keys.authenticator.clone())),
            keys,
        }
    }
}
