//! Seeds, and what a typed code proves. The parameters are those that every app supports: SHA-1, six digits and 30 seconds.

use kepler_api::SecondFactorSeed;
use kepler_types::access::UserName;
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest as _, Sha256};
use totp_rs::{Builder, Secret};

use super::CodeRefusal;

/// The time steps before and after the present one whose codes are accepted.
const ACCEPTED_SKEW: u16 = 1;

/// The time steps within which a wrong clock is recognized.
const RECOGNIZED_SKEW: u16 = 20;

const RECOVERY_CHARS: usize = 16;

/// Crockford's Base32, which has no letters that look like digits.
const RECOVERY_ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// The secret that an authenticator app shares with the cluster.
#[derive(Clone, Copy, Encode, Decode)]
#[cbor(transparent)]
pub struct Seed(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 20]);

/// What a typed code matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CodeEvidence {
    CurrentStep(u64),
    /// A time step that is some minutes away.
    DistantStep(u64),
    /// It has the form of a recovery code.
    Recovery(RecoveryHash),
    NoMatch,
}

/// The SHA-256 of a recovery code. Its 80 random bits need no slow hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct RecoveryHash(#[cbor(n(0), with = "minicbor::bytes")] [u8; 32]);

impl Seed {
    pub fn from_base32(text: &str) -> Option<Self> {
        let secret = Secret::try_from_base32(text).ok()?;
        secret.as_bytes().try_into().ok().map(Self)
    }

    /// The forms in which an app takes it.
    pub fn for_app(&self, user: &UserName) -> SecondFactorSeed {
        let secret = Secret::new_stack(self.0).to_base32();
        let account = utf8_percent_encode(user.as_str(), NON_ALPHANUMERIC);
        let uri = format!("otpauth://totp/KeplerFS:{account}?secret={secret}&issuer=KeplerFS");
        SecondFactorSeed { secret, uri }
    }

    pub fn evidence(&self, typed: &str, now: UnixMillis) -> CodeEvidence {
        let code = normalize(typed);
        let step_within = |skew| {
            let totp = Builder::new().with_secret(self.0).with_skew(skew).build();
            totp.expect("a seed is long enough").check(&code, now.0 / 1000)
        };
        match (step_within(ACCEPTED_SKEW), step_within(RECOGNIZED_SKEW)) {
            (Some(step), _) => CodeEvidence::CurrentStep(step),
            (None, Some(step)) => CodeEvidence::DistantStep(step),
            (None, None) => CodeEvidence::NoMatch,
        }
    }
}

impl CodeEvidence {
    /// The reason to give if the code has failed.
    pub const fn refusal(self, now: UnixMillis) -> CodeRefusal {
        match self {
            Self::DistantStep(_) => CodeRefusal::ClockOff(now),
            Self::CurrentStep(_) | Self::Recovery(_) | Self::NoMatch => CodeRefusal::Wrong,
        }
    }
}

impl RecoveryHash {
    /// `None` unless the text has the length of a recovery code.
    pub fn of(typed: &str) -> Option<Self> {
        let code = normalize(typed);
        (code.len() == RECOVERY_CHARS).then(|| Self(Sha256::digest(code.as_bytes()).into()))
    }
}

/// A recovery code, in groups of four characters.
pub fn recovery_code(random: [u8; RECOVERY_CHARS]) -> String {
    let characters = random.map(|byte| char::from(RECOVERY_ALPHABET[usize::from(byte % 32)]));
    let groups: Vec<String> = characters.chunks(4).map(String::from_iter).collect();
    groups.join("-")
}

/// Drops spaces, punctuation and invisible marks, and reads letters that look like digits as those.
fn normalize(typed: &str) -> String {
    let to_ascii = |character: char| match character.to_ascii_lowercase() {
        'o' => '0',
        'i' | 'l' => '1',
        other => ascii_digit(other).unwrap_or(other),
    };
    typed.chars().filter(|character| character.is_alphanumeric()).map(to_ascii).collect()
}

/// The ASCII form of an Arabic, Persian, Devanagari or full-width digit.
fn ascii_digit(digit: char) -> Option<char> {
    let zeros = [0x0660, 0x06f0, 0x0966, 0xff10];
    zeros.into_iter().find_map(|zero| char::from_digit(u32::from(digit).checked_sub(zero)?, 10))
}
