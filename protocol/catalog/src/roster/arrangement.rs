//! How a roster departs from what the founder's constants give: its copies, its voters and its tokens.

use kepler_types::ring::{FittedTokens, token};
use minicbor::{Decode, Encode};

use super::MAX_MEMBERS;

/// The copies, voters and tokens of a roster. A stored roster without them has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Arrangement {
    /// The copies of a chunk, in place of the replication factor.
    #[n(0)]
    pub copies: Option<u8>,
    /// The voters of a name, in place of the replication factor. They never become fewer.
    #[n(1)]
    pub voters: Option<u8>,
    /// Whether each change of the roster fits the tokens to the disks.
    #[n(2)]
    pub fits: bool,
    /// Each member's tokens on the ring of chunks. Empty while the counts by capacity are good enough.
    #[n(3)]
    pub tokens: FittedTokens,
    /// Whether the one copy dates from a cluster of one. That is no consent to make files depend on a second machine.
    #[n(4)]
    pub is_for_one_machine: bool,
}

impl Arrangement {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether it has all that an operator chose in `wanted`. Tokens are not chosen.
    pub(super) fn grants(&self, wanted: &Self) -> bool {
        self.copies == wanted.copies
            && self.is_for_one_machine == wanted.is_for_one_machine
            && self.voters >= wanted.voters
            && (self.fits || !wanted.fits)
    }

    /// Validates a decoded arrangement.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        if self.copies == Some(0) || self.voters == Some(0) {
            return Err("a roster has at least one copy and one voter");
        }
        if self.tokens.len() > MAX_MEMBERS || self.tokens.values().any(|count| *count > token::MAX_TOKENS) {
            return Err("at most 4,096 members have at most 4,096 tokens each");
        }
        Ok(())
    }
}
