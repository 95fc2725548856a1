//! Approved deletions: a user answers a mass deletion on one machine, and the other machines do not ask again.
//!
//! An approval names exact versions of exact files, so it covers no file that was saved or restored since. It keeps only
//! digests, so it reveals no names.

use std::time::Duration;

use kepler_types::name::Name;
use kepler_types::record::{EncodedRecord, Encoding, MalformedRecord, Record, TooLarge};
use kepler_types::version::Dot;
use sha2::{Digest as _, Sha256};

/// How long an approval counts. The change feed reaches as far back.
pub const LIFETIME: Duration = Duration::from_secs(30 * 86_400);

const DIGESTS: &str = "digests";

/// Identifies a version of a file.
pub type Digest = [u8; 16];

/// The versions that one request has approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Approval(pub Vec<Digest>);

impl Record for Approval {
    const PREFIX: &'static str = "sync/approvals/";
    /// The account, the approving caller and a random id, with slashes between them.
    type Key = String;
}

impl Encoding for Approval {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded = EncodedRecord::default();
        encoded.set(DIGESTS, self.0.as_flattened())?;
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        match encoded.get(DIGESTS)?.as_chunks() {
            (digests, []) => Ok(Self(digests.to_vec())),
            _ => Err(MalformedRecord("a digest is incomplete".to_owned())),
        }
    }
}

pub fn digest(name: &Name, version: Dot) -> Digest {
    *Sha256::digest(format!("{version}\n{name}")).first_chunk().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_approval_needs_no_chunks_and_digests_keep_their_value() {
        let digest = digest(&"a/b".parse().unwrap(), "a.0000000000000001.1".parse().unwrap());
        assert_eq!(hex::encode(digest), "ace2716d87a5291ff3436b7cfc91d18e");
        let approval = Approval(vec![digest; kepler_api::MAX_FILE_VERSIONS]);
        let encoded = approval.encode().unwrap();
        assert!(encoded.body.is_empty());
        assert_eq!(Approval::decode(&encoded), Ok(approval));
    }
}
