//! Users: people who sign in with a password. Their devices, app keys and links never have more permissions than they have now.

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use super::key::{MAX_ENCODED_BYTES, check_grants};
use super::{Caller, CallerId, Grant, InvalidKey, KeyId, PasswordHash, Right};
use crate::name::Name;
use crate::text::{text_in_cbor, text_in_json};
use crate::time::UnixMillis;

const MAX_NAME_CHARS: usize = 40;

/// The minimum length of a user's password.
pub const MIN_PASSWORD_CHARS: usize = 8;

/// Bytes of a record that stay free for the fields that are set later.
const RESERVED_BYTES: usize = 160;

/// A user's name, in Unicode form NFKC and with single blanks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserName(String);

/// The text is not a valid [`UserName`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a user's name has up to {MAX_NAME_CHARS} letters, digits, blanks and . - _ ' @, begins with a letter or digit, and is \
     not root or anyone"
)]
pub struct InvalidUserName;

impl UserName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The key of the user's record. Names that differ only in case are one user.
    pub fn key(&self) -> String {
        self.0.to_lowercase()
    }
}

impl FromStr for UserName {
    type Err = InvalidUserName;

    fn from_str(text: &str) -> Result<Self, InvalidUserName> {
        // Phones type a curly apostrophe.
        let text: String = text.replace('’', "'").nfkc().collect();
        let name = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_valid = name.starts_with(char::is_alphanumeric)
            && name.chars().count() <= MAX_NAME_CHARS
            && name.chars().all(|c| c.is_alphanumeric() || is_combining_mark(c) || " .-_'@".contains(c))
            && name.to_lowercase().parse::<CallerId>().is_err();
        is_valid.then_some(Self(name)).ok_or(InvalidUserName)
    }
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

text_in_json!(UserName);
text_in_cbor!(UserName, UserName::from_str);

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct User {
    /// The name as the admin wrote it.
    #[n(0)]
    pub name: UserName,
    /// Distinguishes this user from an earlier one of the same name, and is recorded as the creator of their keys. No key
    /// has this id.
    #[n(1)]
    pub id: KeyId,
    /// The folder that they may read and write.
    #[n(2)]
    pub home: Name,
    /// Whether they may make links in it.
    #[n(3)]
    pub shares_home: bool,
    /// Their further permissions.
    #[n(4)]
    pub grants: Vec<Grant>,
    /// When they were added.
    #[n(5)]
    pub created_at: UnixMillis,
    /// `None` until they have chosen one.
    #[n(6)]
    pub password: Option<PasswordHash>,
    /// The id of the code that sets their password once, and its expiry.
    #[n(7)]
    pub welcome: Option<(KeyId, UnixMillis)>,
    /// A removed user's record stays. A delete would lose to an earlier write that surfaces late.
    #[n(8)]
    pub is_removed: bool,
    /// Incremented when the user signs out all other devices. That ends the access keys of earlier epochs, but
    /// no links or public folders.
    #[n(9)]
    pub epoch: u64,
    /// The device that last incremented `epoch`, which stays signed in.
    #[n(10)]
    pub kept: Option<KeyId>,
}

/// The user whom a key belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Owner {
    /// [`User::name`]
    #[n(0)]
    pub name: UserName,
    /// [`User::id`]
    #[n(1)]
    pub id: KeyId,
    /// Whether the key is a signed-in device. Only those manage the account.
    #[n(2)]
    pub is_device: bool,
    /// The [`User::epoch`] in which the key's creator was last validated.
    #[n(3)]
    pub epoch: u64,
}

impl User {
    /// Checks the permissions.
    ///
    /// # Errors
    /// There are too many, or one has no valid target.
    pub fn check(&self) -> Result<(), InvalidKey> {
        check_grants(&self.caller().grants)?;
        let fits =
            minicbor::to_vec(self).is_ok_and(|bytes| bytes.len() + RESERVED_BYTES <= MAX_ENCODED_BYTES);
        fits.then_some(()).ok_or(InvalidKey::TooLarge)
    }

    /// The user with all their permissions.
    pub fn caller(&self) -> Caller {
        let rights = [Right::Read, Right::Write].into_iter().chain(self.shares_home.then_some(Right::Share));
        let at_home = rights.map(|right| Grant { right, on: self.home.to_string() });
        let grants = at_home.chain(self.grants.iter().cloned()).collect();
        Caller { id: CallerId::Key(self.id.clone()), grants, knows_cluster: true }
    }

    /// Replaces the password `old`. With a `kept` device, signs all others out. The call is idempotent.
    pub fn with_password(
        mut self,
        old: Option<PasswordHash>,
        new: PasswordHash,
        kept: Option<KeyId>,
    ) -> Option<Self> {
        if self.password != old {
            return (self.password == Some(new)).then_some(self);
        }
        if kept.is_some() {
            (self.epoch, self.kept) = (self.epoch + 1, kept);
        }
        Some(Self { password: Some(new), welcome: None, ..self })
    }

    /// Whether the welcome code with this id is unused and has not expired.
    pub fn awaits(&self, code: &KeyId, now: UnixMillis) -> bool {
        self.welcome.as_ref().is_some_and(|(id, expires)| id == code && now < *expires)
    }

    /// Withdraws the welcome code with this id. A newer code stays.
    pub fn without_welcome(mut self, code: &KeyId) -> Self {
        self.welcome.take_if(|(id, _)| id == code);
        self
    }

    /// Redeems a welcome code for a password. A repeat with the same salted hash succeeds, as a record update requires.
    pub fn welcomed(self, code: &KeyId, password: PasswordHash, now: UnixMillis) -> Option<Self> {
        (self.awaits(code, now) || self.password == Some(password)).then_some(Self {
            password: Some(password),
            welcome: None,
            ..self
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{KeyKind, RANDOM};

    #[test]
    fn a_name_is_the_same_however_it_is_typed() {
        let key = |text: &str| text.parse::<UserName>().map(|name| name.key());
        for typed in ["Zoë O'Neil", " ZOE\u{308}\u{a0} o’neil\r\n"] {
            assert_eq!(key(typed).unwrap(), "zoë o'neil");
        }
        assert!(key("लक्ष्मी").is_ok() && key(&"a".repeat(MAX_NAME_CHARS)).is_ok());
        for bad in ["", "..", "a/b", "Root", "<b>", "a\u{202e}", &"a".repeat(MAX_NAME_CHARS + 1)] {
            assert_eq!(key(bad), Err(InvalidUserName), "{bad}");
        }
    }

    #[test]
    fn a_welcome_code_sets_one_password_until_it_expires() {
        let [id, code] = [0, 1].map(|byte| KeyId::new(KeyKind::Key, [byte; RANDOM]));
        let [first, second] =
            [0, 1].map(|byte| PasswordHash { memory_kib: 8, passes: 1, salt: [byte; 16], hash: [0; 32] });
        let user = User {
            name: "anna".parse().unwrap(),
            id: id.clone(),
            home: "anna/".parse().unwrap(),
            shares_home: true,
            grants: Vec::new(),
            created_at: UnixMillis(0),
            password: None,
            welcome: Some((code.clone(), UnixMillis(9))),
            is_removed: false,
            epoch: 0,
            kept: None,
        };
        assert_eq!(user.clone().welcomed(&code, first, UnixMillis(9)), None);
        assert_eq!(user.clone().welcomed(&id, first, UnixMillis(8)), None);
        let user = user.welcomed(&code, first, UnixMillis(8)).unwrap();
        assert_eq!(user.clone().welcomed(&code, second, UnixMillis(8)), None);
        assert_eq!(user.clone().welcomed(&code, first, UnixMillis(8)), Some(user));
    }
}
