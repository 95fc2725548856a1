//! A user's second factor: the codes of an authenticator app (TOTP, RFC 6238), and recovery codes.
//!
//! One [`update`] judges a code and stores the outcome. So a code works once in the whole cluster, and no verdict on a guess
//! is given before the guess is counted.

mod codes;
pub mod password_flag;
#[cfg(test)]
mod tests;

use std::time::Duration;

use kepler_types::access::KeyId;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

pub use self::codes::{CodeEvidence, RecoveryHash, Seed, recovery_code};
use crate::procedure::Procedure;
use crate::records::update;

pub const RECOVERY_CODES: usize = 10;

/// The number of failures in a row that causes the first wait.
const FAILURES_BEFORE_WAIT: u32 = 5;
const FIRST_WAIT: Duration = Duration::from_secs(60);
const LONGEST_WAIT: Duration = Duration::from_secs(86_400);

/// An attempt that runs again after this many others is judged anew. That can refuse it, but accepts no code twice.
const REMEMBERED_ATTEMPTS: usize = 16;

/// The second factor of the user with this id, or `None` once it is turned off. The record stays, so that neither a late
/// write nor a restore brings the factor back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SecondFactorRecord(#[n(0)] pub Option<SecondFactor>);

impl Record for SecondFactorRecord {
    const PREFIX: &'static str = "access/factors/";
    type Key = KeyId;
}

impl Cbor for SecondFactorRecord {}

/// Says that a reset of the keys removed the second factor of the user with this id, who has not set up another since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FactorRemoval;

impl Record for FactorRemoval {
    const PREFIX: &'static str = "access/removed-factors/";
    type Key = KeyId;
}

kepler_types::record::marker_encoding!(FactorRemoval);

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SecondFactor {
    /// Encrypted with the master secret. Its random nonce also distinguishes one enrolment from the next.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub sealed_seed: Vec<u8>,
    #[n(1)]
    pub created_at: UnixMillis,
    /// The unused recovery codes.
    #[n(2)]
    pub recovery_hashes: Vec<RecoveryHash>,
    #[n(3)]
    used_recovery_hashes: Vec<RecoveryHash>,
    /// The time step of the last accepted code.
    #[n(4)]
    last_step: u64,
    /// The failures since the last accepted code.
    #[n(5)]
    failures: u32,
    #[n(6)]
    failed_at: UnixMillis,
    /// The ids of the latest attempts, oldest first, and whether each was accepted.
    #[n(7)]
    attempts: Vec<(u64, bool)>,
}

/// A code that was sent with the right password.
#[derive(Clone, Copy)]
pub struct CodeAttempt {
    /// Random. An update recognizes its own result by it.
    pub id: u64,
    pub evidence: CodeEvidence,
    pub at: UnixMillis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodeRefusal {
    #[error("the code is wrong")]
    Wrong,
    #[error("this code was already used: enter the next one")]
    Used,
    /// It has the node's time, and not the difference, which would tell a guesser when the code becomes valid.
    #[error(
        "this code is for another time: check the clocks of your phone and of this node, which shows {0}"
    )]
    ClockOff(UnixMillis),
    #[error("too many wrong codes: try again in {} min, or use a recovery code", .0.as_millis().div_ceil(60_000))]
    Wait(Duration),
}

impl SecondFactor {
    /// A factor that was confirmed with the code of `last_step`.
    pub fn new(sealed_seed: Vec<u8>, recovery_codes: &[String], last_step: u64, now: UnixMillis) -> Self {
        Self {
            sealed_seed,
            created_at: now,
            recovery_hashes: recovery_codes.iter().filter_map(|code| RecoveryHash::of(code)).collect(),
            used_recovery_hashes: Vec::new(),
            last_step,
            failures: 0,
            failed_at: UnixMillis(0),
            attempts: Vec::new(),
        }
    }

    /// Spends a code or counts its failure. The call is idempotent.
    ///
    /// # Errors
    /// The code is not accepted.
    pub fn judge(&mut self, attempt: &CodeAttempt) -> Result<(), CodeRefusal> {
        let is_accepted = match self.outcome_of(attempt) {
            Some(is_accepted) => is_accepted,
            None => {
                let is_accepted = self.spend(attempt)?;
                self.remember(attempt, is_accepted);
                is_accepted
            }
        };
        if is_accepted { Ok(()) } else { Err(attempt.evidence.refusal(attempt.at)) }
    }

    fn outcome_of(&self, attempt: &CodeAttempt) -> Option<bool> {
        self.attempts.iter().find(|(id, _)| *id == attempt.id).map(|(_, is_accepted)| *is_accepted)
    }

    /// Whether the code is right. An error is a refusal that does not count as a failure.
    fn spend(&mut self, attempt: &CodeAttempt) -> Result<bool, CodeRefusal> {
        // Recovery codes are too long to guess. They ignore the wait, so that a thief of the password cannot lock its user out.
        if let CodeEvidence::Recovery(hash) = attempt.evidence
            && let Some(index) = self.recovery_hashes.iter().position(|unused| *unused == hash)
        {
            self.used_recovery_hashes.push(self.recovery_hashes.remove(index));
            return Ok(true);
        }
        let wait = self.remaining_wait(attempt.at);
        match attempt.evidence {
            CodeEvidence::Recovery(hash) if self.used_recovery_hashes.contains(&hash) => {
                Err(CodeRefusal::Used)
            }
            _ if !wait.is_zero() => Err(CodeRefusal::Wait(wait)),
            CodeEvidence::CurrentStep(step) if step > self.last_step => {
                self.last_step = step;
                Ok(true)
            }
            CodeEvidence::CurrentStep(_) => Err(CodeRefusal::Used),
            CodeEvidence::DistantStep(step) if step == self.last_step => Err(CodeRefusal::Used),
            CodeEvidence::DistantStep(_) | CodeEvidence::Recovery(_) | CodeEvidence::NoMatch => Ok(false),
        }
    }

    fn remember(&mut self, attempt: &CodeAttempt, is_accepted: bool) {
        if is_accepted {
            self.failures = 0;
        } else {
            self.failures = self.failures.saturating_add(1);
            self.failed_at = attempt.at;
        }
        if self.attempts.len() >= REMEMBERED_ATTEMPTS {
            self.attempts.remove(0);
        }
        self.attempts.push((attempt.id, is_accepted));
    }

    fn remaining_wait(&self, now: UnixMillis) -> Duration {
        let Some(doublings) = self.failures.checked_sub(FAILURES_BEFORE_WAIT) else { return Duration::ZERO };
        let wait = FIRST_WAIT.saturating_mul(2_u32.saturating_pow(doublings)).min(LONGEST_WAIT);
        let end = Duration::from_millis(self.failed_at.0) + wait;
        end.saturating_sub(Duration::from_millis(now.0))
    }
}

/// Judges an attempt whose evidence comes from `sealed_seed`. It is wrong if the user no longer has that seed.
pub fn spend_code(
    user: KeyId,
    sealed_seed: Vec<u8>,
    attempt: CodeAttempt,
) -> Procedure<Result<(), CodeRefusal>> {
    Procedure::new(async move |calls| {
        let mut verdict = Err(CodeRefusal::Wrong);
        let latest = &mut verdict;
        let change = move |stored: Option<SecondFactorRecord>| {
            let factor = stored.and_then(|record| record.0);
            let Some(mut factor) = factor.filter(|factor| factor.sealed_seed == sealed_seed) else {
                *latest = Err(CodeRefusal::Wrong);
                return Ok(None);
            };
            *latest = factor.judge(&attempt);
            let is_counted = factor.outcome_of(&attempt).is_some();
            Ok(is_counted.then_some(SecondFactorRecord(Some(factor))))
        };
        update(&calls, &user, change).await?;
        Ok(verdict)
    })
}
