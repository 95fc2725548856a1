//! Hashes and checks passwords, and names the ways in which a password or its second factor is refused.

use std::sync::Arc;
use std::time::Duration;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use aws_lc_rs::constant_time;
use kepler_records::attempts::{Attempts, Budget};
use kepler_records::second_factor::{CodeRefusal, password_flag};
use kepler_types::access::{MAX_PASSWORD_CHARS, MIN_PASSWORD_CHARS, PasswordHash};
use kepler_types::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use unicode_normalization::UnicodeNormalization as _;

use crate::{ReadError, WriteError, random};

/// The most checks that wait for their hash.
const MAX_WAITING: usize = 64;

/// Of those places, sign-ins from outside the home leave so many free.
const RESERVED: usize = 16;

/// The costs of a new hash. No password matches it.
const BLANK: PasswordHash = PasswordHash {
    memory_kib: Params::DEFAULT_M_COST,
    passes: Params::DEFAULT_T_COST,
    salt: [0; 16],
    hash: [0; 32],
};

const _: () = assert!(!password_flag::is_on(BLANK));

#[derive(Debug, thiserror::Error)]
pub enum PasswordError {
    /// The token is not that of a valid link with a password.
    #[error("the link is wrong, has no password, or has ended")]
    UnknownLink,
    /// The welcome code cannot be spent.
    #[error(
        "this welcome link is wrong, was already used or has expired, or its issuer has signed other devices out or is no \
         longer an admin: sign in with your password, or ask for a new link"
    )]
    UnknownCode,
    #[error("the password is wrong")]
    Wrong,
    /// The password does not match, or there is no such user.
    #[error("the name or the password is wrong")]
    WrongUserOrPassword,
    /// A new password is too short or too long.
    #[error("a password must have {MIN_PASSWORD_CHARS} to {MAX_PASSWORD_CHARS} characters")]
    Length,
    /// The next attempt is allowed after this time.
    #[error("too many wrong passwords")]
    TooManyAttempts(Duration),
    /// Too many checks are waiting.
    #[error("this node is checking too many passwords: try again in a moment")]
    Busy,
    #[error(transparent)]
    SecondFactor(#[from] SecondFactorError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Hashes passwords, one at a time, and counts attempts.
pub struct Passwords {
    /// Argon2's memory, which the first hash allocates and all later ones reuse. glibc 2.36 cannot fit an aligned buffer
    /// into the gap that an equal one left, so a new buffer for each hash would grow the heap by 19 MiB each time.
    memory: Arc<tokio::sync::Mutex<Vec<Block>>>,
    waiting: Semaphore,
    attempts: Mutex<Attempts>,
}

impl Default for Passwords {
    fn default() -> Self {
        Self { memory: Arc::default(), waiting: Semaphore::new(MAX_WAITING), attempts: Mutex::default() }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SecondFactorError {
    #[error("this account also needs the code from its authenticator app, or a recovery code")]
    CodeRequired,
    #[error(transparent)]
    Refused(CodeRefusal),
    #[error("a recovery code works only while both machines run: use the code from your authenticator app")]
    RecoveryNeedsMajority,
    #[error("the second factor of this account is lost: ask an admin for a welcome link")]
    Lost,
    #[error("the second factor is already on: turn it off first")]
    AlreadyOn,
    #[error("the secret must be 32 characters of Base32")]
    MalformedSeed,
}

impl Passwords {
    /// The hash of a new password.
    pub async fn hash(&self, password: &str) -> Result<PasswordHash, WriteError> {
        let settings = PasswordHash { salt: random::bytes()?, ..BLANK };
        let hash = self.argon2(password, settings).await.map_err(WriteError::Store)?;
        Ok(PasswordHash { hash, ..settings })
    }

    /// Whether a password matches the `stored` hash, which is read only if the attempt is allowed. Without a hash it takes
    /// equally long.
    pub async fn check(
        &self,
        budgets: &[Budget],
        now: Instant,
        password: &str,
        stored: impl Future<Output = Result<Option<PasswordHash>, ReadError>>,
    ) -> Result<bool, PasswordError> {
        let _place = self.waiting.try_acquire().map_err(|_| PasswordError::Busy)?;
        if self.waiting.available_permits() < RESERVED
            && budgets.iter().any(|budget| matches!(budget, Budget::User(_)))
        {
            return Err(PasswordError::Busy);
        }
        // Counted first, so that parallel requests get no more attempts.
        self.attempts.lock().count(budgets, now).map_err(PasswordError::TooManyAttempts)?;
        let refund = || self.attempts.lock().refund(budgets, now);
        let stored = stored.await.inspect_err(|_| refund())?.unwrap_or(BLANK);
        let hash = self.argon2(password, stored).await.map_err(ReadError::Store)?;
        Ok(constant_time::verify_slices_are_equal(&hash, &stored.hash).inspect(|()| refund()).is_ok())
    }

    /// Hashes a password with the salt and costs of `settings`. Keyboards differ in the Unicode form that they type.
    async fn argon2(&self, password: &str, settings: PasswordHash) -> anyhow::Result<[u8; 32]> {
        let password: String = password.nfkc().collect();
        let mut memory = self.memory.clone().lock_owned().await;
        let hashing = tokio::task::spawn_blocking(move || {
            let params = Params::new(settings.memory_kib, settings.passes, 1, None)?;
            memory.resize(params.block_count(), Block::default());
            let mut hash = [0; 32];
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
                .hash_password_into_with_memory(password.as_bytes(), &settings.salt, &mut hash, &mut *memory)
                .map(|()| hash)
        });
        hashing.await?.map_err(|error| anyhow::anyhow!("hash a password: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_marked_hash_matches_no_password_for_a_release_that_keeps_the_flag() {
        let passwords = Passwords::default();
        let marked = password_flag::add(passwords.hash("correct horse").await.unwrap());
        assert_ne!(passwords.argon2("correct horse", marked).await.unwrap(), marked.hash);
    }

    #[test]
    fn a_flood_is_refused_at_once_and_leaves_nothing_behind() {
        let passwords = Passwords::default();
        let check = || passwords.check(&[], Instant::ZERO, "guess", std::future::pending()).boxed();
        let mut waiting: Vec<_> = (0..MAX_WAITING).map(|_| check()).collect();
        assert!(waiting.iter_mut().all(|check| check.now_or_never().is_none()));
        assert!(matches!(check().now_or_never(), Some(Err(PasswordError::Busy))));
        waiting.pop();
        let outside = [Budget::User(String::new())];
        let refused =
            passwords.check(&outside, Instant::ZERO, "guess", std::future::pending()).now_or_never();
        assert!(matches!(refused, Some(Err(PasswordError::Busy))));
        assert!(check().now_or_never().is_none());
    }
}
