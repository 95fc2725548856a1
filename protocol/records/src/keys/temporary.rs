//! The read-only keys that one of two members gives out while the other is off. They exist only in its memory.

use std::collections::VecDeque;
use std::time::Duration;

use kepler_types::access::{CallerId, Grant, Key, KeyId, Right};
use kepler_types::time::{Instant, UnixMillis};

/// The longest life of a key.
const LIFETIME: Duration = Duration::from_secs(12 * 3_600);

/// The most keys of one user or other creator. The oldest gives way, so that signing in always works.
const MAX_OF_CREATOR: usize = 16;

const MAX_KEYS: usize = 1_024;

/// A key and what proves it.
#[derive(Clone)]
pub struct TemporaryKey {
    /// Its permissions count only as far as [`read_only`] leaves them.
    pub key: Key,
    /// It is random, so no other node and no later process accepts it.
    pub secret: String,
    /// The unused one-time code that yields the secret.
    pub code: Option<TemporaryCode>,
}

/// A one-time code, which ends early with its issuer.
#[derive(Clone)]
pub struct TemporaryCode {
    pub text: String,
    pub expires: UnixMillis,
    pub issuer: CallerId,
}

/// The keys with the times of their creation, oldest first.
#[derive(Default)]
pub struct TemporaryKeys(VecDeque<(Instant, TemporaryKey)>);

impl TemporaryKeys {
    /// Adds a key, and limits its life.
    pub fn insert(&mut self, mut new: TemporaryKey, now: Instant) {
        let latest = UnixMillis(new.key.created_at.0 + LIFETIME.as_millis() as u64);
        new.key.expires = Some(new.key.expires.map_or(latest, |asked| asked.min(latest)));
        let of_creator: Vec<usize> =
            (0..self.0.len()).filter(|at| self.0[*at].1.key.made_by == new.key.made_by).collect();
        if of_creator.len() >= MAX_OF_CREATOR {
            self.0.remove(of_creator[0]);
        } else if self.0.len() >= MAX_KEYS {
            self.0.pop_front();
        }
        self.0.push_back((now, new));
    }

    /// A key, unless its life is over. A wall clock that is set back does not prolong it.
    pub fn get(&mut self, id: &KeyId, now: Instant) -> Option<&mut TemporaryKey> {
        while self.0.front().is_some_and(|(created, _)| now.since(*created) >= LIFETIME) {
            self.0.pop_front();
        }
        self.0.iter_mut().map(|(_, held)| held).find(|held| held.key.id == *id)
    }

    /// Ends a key.
    pub fn remove(&mut self, id: &KeyId) {
        self.0.retain(|(_, held)| held.key.id != *id);
    }
}

/// The part of `grants` that changes nothing.
pub fn read_only(grants: Vec<Grant>) -> Vec<Grant> {
    let narrow = |grant: Grant| match grant.right {
        Right::Read | Right::Get => Some(grant),
        Right::Admin => Some(Grant { right: Right::Read, ..grant }),
        Right::Write | Right::Add | Right::Share => None,
    };
    grants.into_iter().filter_map(narrow).collect()
}

#[cfg(test)]
mod tests {
    use kepler_types::access::KeyKind;

    use super::*;

    fn id(number: usize) -> KeyId {
        KeyId::new(KeyKind::Key, std::array::from_fn(|at| (number >> (at % 4 * 4)) as u8 & 15))
    }

    fn key(number: usize, creator: usize) -> TemporaryKey {
        let key = Key {
            id: id(number),
            name: String::new(),
            grants: Vec::new(),
            created_at: UnixMillis(0),
            expires: None,
            made_by: CallerId::Key(id(creator)),
            password: None,
            targets: None,
            owner: None,
        };
        TemporaryKey { key, secret: String::new(), code: None }
    }

    #[test]
    fn a_key_ends_after_twelve_hours_by_either_clock() {
        let mut keys = TemporaryKeys::default();
        keys.insert(key(0, 0), Instant::ZERO);
        assert_eq!(keys.get(&id(0), Instant::ZERO).unwrap().key.expires, Some(UnixMillis(43_200_000)));
        assert!(keys.get(&id(0), Instant::ZERO + LIFETIME).is_none());
    }

    #[test]
    fn a_creator_displaces_its_own_oldest_key_and_the_total_is_capped() {
        let mut keys = TemporaryKeys::default();
        keys.insert(key(0, 0), Instant::ZERO);
        for number in 1..=MAX_OF_CREATOR + 1 {
            keys.insert(key(number, 1), Instant::ZERO);
        }
        assert_eq!(
            [0, 1, 2].map(|number| keys.get(&id(number), Instant::ZERO).is_some()),
            [true, false, true]
        );
        for number in 100..100 + MAX_KEYS {
            keys.insert(key(number, number), Instant::ZERO);
        }
        assert_eq!(keys.0.len(), MAX_KEYS);
    }

    #[test]
    fn the_permission_to_write_does_not_become_one_to_read() {
        let grant = |right| Grant { right, on: "a/".to_owned() };
        assert_eq!(read_only([Right::Write, Right::Add, Right::Share].map(grant).into()), []);
        assert_eq!(
            read_only([Right::Admin, Right::Get].map(grant).into()),
            [Right::Read, Right::Get].map(grant)
        );
    }
}
