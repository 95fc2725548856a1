//! Marks the password of a user who has a [`SecondFactorRecord`](super::SecondFactorRecord).
//!
//! The roster admits no release without second factors, but a member can be started with one, and one can restore a backup.
//! Such a release would accept the password alone. The mark is the lowest bit of the memory cost, which every release has
//! left clear. Argon2 hashes its costs too, so no password matches for a release that does not remove the mark first.

use kepler_types::access::PasswordHash;

pub const fn add(hash: PasswordHash) -> PasswordHash {
    PasswordHash { memory_kib: hash.memory_kib | 1, ..hash }
}

pub const fn remove(hash: PasswordHash) -> PasswordHash {
    PasswordHash { memory_kib: hash.memory_kib & !1, ..hash }
}

pub const fn is_on(hash: PasswordHash) -> bool {
    hash.memory_kib & 1 == 1
}
