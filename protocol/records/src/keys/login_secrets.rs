//! The secrets from which the certificates of logins are derived.

use kepler_types::record::{Cbor, Record, Singleton};
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

/// The secrets, each encrypted with the master secret. New logins pin the certificate of the first.
///
/// The others came from backups, the latest first. A restore replaces none, since that would end the login that runs it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LoginSecrets(#[n(0)] pub Vec<ByteVec>);

impl Record for LoginSecrets {
    const PREFIX: &'static str = "access/login";
    type Key = Singleton;
}

impl Cbor for LoginSecrets {}

impl LoginSecrets {
    const MAX: usize = 8;

    /// Adds secrets from a backup. Doing so again changes nothing. At the limit, those of the earliest clusters give way.
    pub fn with_restored(mut self, restored: &[ByteVec]) -> Self {
        let earlier = self.0.split_off(self.0.len().min(1));
        for secret in restored.iter().chain(&earlier) {
            if !self.0.contains(secret) {
                self.0.push(secret.clone());
            }
        }
        self.0.truncate(Self::MAX);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secrets(bytes: &[u8]) -> LoginSecrets {
        LoginSecrets(bytes.iter().map(|byte| vec![*byte].into()).collect())
    }

    #[test]
    fn a_restore_keeps_the_first_secret_and_at_most_eight() {
        let restored = secrets(&[11, 12, 13, 14, 15, 16]);
        let merged = secrets(&[1, 2, 3]).with_restored(&restored.0);
        assert_eq!(merged, secrets(&[1, 11, 12, 13, 14, 15, 16, 2]));
        assert_eq!(merged.clone().with_restored(&restored.0), merged);
        assert_eq!(LoginSecrets::default().with_restored(&restored.0), restored);
    }

    #[test]
    fn the_record_keeps_its_encoding() {
        assert_eq!(minicbor::to_vec(secrets(&[7])).unwrap(), [0xa1, 0, 0x81, 0x41, 7]);
    }
}
