//! Secrets: values that cannot be printed, logged or compared in variable time.
//!
//! API tokens are compared by their SHA-256. Their text is kept too, to check signatures and to give to invited machines.

use std::fmt;

use aws_lc_rs::{constant_time, digest};

/// The most tokens accepted at once.
const MAX_SECRETS: usize = 16;

/// A cluster key: 32 bytes that prove membership. The first of several sends, all are accepted.
#[derive(Clone)]
pub struct ClusterKey([u8; 32]);

impl ClusterKey {
    /// Parses 64 hex digits.
    ///
    /// # Errors
    /// Says what is wrong without repeating the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut key = [0; 32];
        hex::decode_to_slice(text, &mut key)
            .map_err(|_| "a key must be 64 hex digits: create one with `kepler key generate`".to_owned())?;
        if key == [0; 32] {
            return Err("a key must not be all zeros: create one with `kepler key generate`".to_owned());
        }
        Ok(Self(key))
    }

    /// The bytes, for the code that seals, opens and proves.
    pub const fn expose(&self) -> &[u8; 32] {
        &self.0
    }

    /// 32 bits of a hash of the key, for members to compare theirs.
    pub fn fingerprint(&self) -> u32 {
        let [a, b, c, d, ..] = sha256(&[b"kepler-key-fingerprint-v1:".as_slice(), &self.0].concat());
        u32::from_be_bytes([a, b, c, d])
    }

    /// The key of a loopback cluster that has only this API token: a process that does not know the token cannot join.
    /// Stored access keys are sealed with it, so the formula must never change.
    pub(super) fn derived_from(token: &str) -> Self {
        Self(sha256(format!("kepler-cluster-key-v1:{token}").as_bytes()))
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(hidden)")
    }
}

/// The API tokens a gateway accepts, hashed; compared in constant time.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ApiTokens {
    digests: Vec<[u8; 32]>,
    texts: Vec<String>,
}

impl ApiTokens {
    /// Parses tokens of 16 to 256 visible ASCII characters.
    ///
    /// # Errors
    /// Says what is wrong without repeating a token.
    pub fn parse<'a>(tokens: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let mut digests = Vec::new();
        let mut texts = Vec::new();
        for token in tokens {
            if !(16..=256).contains(&token.len()) || !token.bytes().all(|b| b.is_ascii_graphic()) {
                return Err("a token must be 16 to 256 visible ASCII characters".to_owned());
            }
            digests.push(sha256(token.as_bytes()));
            texts.push(token.to_owned());
        }
        if digests.len() > MAX_SECRETS {
            return Err(format!("there are more than {MAX_SECRETS} tokens"));
        }
        Ok(Self { digests, texts })
    }

    /// The first one, for clients that sign and do not send it.
    pub fn first(&self) -> Option<&str> {
        self.texts.first().map(String::as_str)
    }

    /// All of them, for an invited machine.
    pub fn expose(&self) -> &[String] {
        &self.texts
    }

    /// The SHA-256 of each token, in order, to derive keys from.
    pub fn digests(&self) -> &[[u8; 32]] {
        &self.digests
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.digests.is_empty()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.digests.len()
    }

    /// 32 bits of a hash of each token, for members to compare theirs. Too few to confirm a guess.
    pub fn fingerprints(&self) -> Vec<u32> {
        let fingerprint = |digest: &[u8; 32]| {
            let [a, b, c, d, ..] = sha256(digest);
            u32::from_be_bytes([a, b, c, d])
        };
        self.digests.iter().map(fingerprint).collect()
    }

    /// Whether `presented` is one of the tokens; takes the same time whichever it is.
    pub fn accept(&self, presented: &[u8]) -> bool {
        let presented = sha256(presented);
        self.digests.iter().fold(false, |found, digest| {
            found | constant_time::verify_slices_are_equal(digest, &presented).is_ok()
        })
    }
}

impl fmt::Debug for ApiTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApiTokens({} hidden)", self.digests.len())
    }
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest::digest(&digest::SHA256, bytes).as_ref().try_into().expect("a digest has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_cannot_be_printed() {
        let key = ClusterKey::parse(&"ab".repeat(32)).unwrap();
        let tokens = ApiTokens::parse(["0123456789abcdef"]).unwrap();
        assert_eq!(format!("{key:?} {tokens:?}"), "ClusterKey(hidden) ApiTokens(1 hidden)");
    }

    #[test]
    fn each_of_several_tokens_is_accepted_and_nothing_else() {
        let tokens = ApiTokens::parse(["0123456789abcdef", "fedcba9876543210"]).unwrap();
        assert!(tokens.accept(b"0123456789abcdef") && tokens.accept(b"fedcba9876543210"));
        for wrong in ["", "0123456789abcde", "0123456789abcdeF", "0123456789abcdef,fedcba9876543210"] {
            assert!(!tokens.accept(wrong.as_bytes()), "{wrong}");
        }
        assert!(!ApiTokens::default().accept(b""));
    }
}
