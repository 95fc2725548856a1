//! Decides when the key of a setup link has served its purpose.

use kepler_api::{DAY, SETUP_KEY_NAME};
use kepler_types::access::{Caller, Key, KeyKind, Right, User};
use kepler_types::time::UnixMillis;

/// The name that 0.4.0 gave such a key.
const FORMER_NAME: &str = "setup link";

/// Whether a key has the name and the permissions that a setup link gives.
pub fn is_setup_key(key: &Key) -> bool {
    [SETUP_KEY_NAME, FORMER_NAME].contains(&key.name.as_str())
        && key.id.kind() == KeyKind::Key
        && key.owner.is_none()
        && key.expires.is_none()
        && key.grants == Caller::root().grants
}

/// Whether an admin has signed in since a setup key was made. The devices that a restore brings back are older.
///
/// 0.4.0 announced no such end. So its key stays if it is younger than a user, which no setup link's key is, or if it was
/// still in use a day after an admin got an account.
pub fn is_superseded(setup: &Key, last_used: Option<UnixMillis>, keys: &[Key], users: &[User]) -> bool {
    let later_devices = keys.iter().filter(|key| key.is_device() && key.created_at >= setup.created_at);
    let signed_in: Vec<_> = later_devices.filter_map(|key| Some(&key.owner.as_ref()?.id)).collect();
    let admins = users.iter().filter(|user| !user.is_removed && user.caller().may_all(Right::Admin, ""));
    let accounts = admins.filter(|admin| signed_in.contains(&&admin.id)).map(|admin| admin.created_at);
    let Some(first_account) = accounts.min() else { return false };
    if setup.name == SETUP_KEY_NAME {
        return true;
    }
    let is_before_users = users.iter().all(|user| setup.created_at <= user.created_at);
    let is_abandoned = last_used.is_none_or(|used| used.0 < first_account.0 + DAY.as_millis() as u64);
    is_before_users && is_abandoned
}

#[cfg(test)]
mod tests {
    use kepler_types::access::{CallerId, KeyId, Owner, RANDOM};

    use super::*;

    fn key(name: &str, created_at: u64) -> Key {
        Key {
            id: KeyId::new(KeyKind::Key, [0; RANDOM]),
            name: name.to_owned(),
            grants: Caller::root().grants,
            created_at: UnixMillis(created_at),
            expires: None,
            made_by: CallerId::Root,
            password: None,
            targets: None,
            owner: None,
        }
    }

    /// The admin got an account at 10, and signed in at 20.
    fn ends(setup: &Key, last_used: u64) -> bool {
        let admin = User {
            name: "anna".parse().unwrap(),
            id: KeyId::new(KeyKind::Key, [1; RANDOM]),
            home: "anna/".parse().unwrap(),
            shares_home: true,
            grants: Caller::root().grants,
            created_at: UnixMillis(10),
            password: None,
            welcome: None,
            is_removed: false,
            epoch: 0,
            kept: None,
        };
        let owner = Owner { name: admin.name.clone(), id: admin.id.clone(), is_device: true, epoch: 0 };
        let device = Key { owner: Some(owner), ..key("phone", 20) };
        is_superseded(setup, Some(UnixMillis(last_used)), &[device], &[admin])
    }

    #[test]
    fn only_a_later_sign_in_ends_a_setup_key() {
        assert!(ends(&key(SETUP_KEY_NAME, 15), u64::MAX));
        assert!(!ends(&key(SETUP_KEY_NAME, 25), 25));
    }

    #[test]
    fn a_key_of_an_earlier_release_ends_only_if_it_came_first_and_was_abandoned() {
        assert!(ends(&key(FORMER_NAME, 5), 86_400_009));
        assert!(!ends(&key(FORMER_NAME, 5), 86_400_010));
        assert!(!ends(&key(FORMER_NAME, 15), 15));
    }
}
