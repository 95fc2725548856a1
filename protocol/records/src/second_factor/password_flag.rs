//! Marks the password of a user who has a [`SecondFactorRecord`](super::SecondFactorRecord).
//!
//! A marked password never signs in alone, also if the record is lost. The flag is the lowest bit of the memory cost, which is
//! otherwise clear. Argon2 hashes its costs too, so no password matches unless the flag is removed first.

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
