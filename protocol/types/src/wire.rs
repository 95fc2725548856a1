//! What all requests and answers between members have in common.
//!
//! A parser takes untrusted bytes. It never panics, never allocates by a declared size, and refuses input that is
//! longer than its stated bound. Unknown fields are ignored.

use minicbor::{Decode, Encode};

/// The maximum size of any request or response between members. It fits a roster of 4,096 members with a floor of 100,000
/// origins, or a table of 10,000 members.
pub const MAX_CALL_BYTES: usize = 4 << 20;

/// Why received bytes are not a valid message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub struct MalformedMessage(String);

/// A request or response between members: one CBOR item.
pub trait Message: Encode<()> + for<'b> Decode<'b, ()> {
    /// The maximum accepted size, in bytes.
    const LONGEST: usize = MAX_CALL_BYTES;

    /// Validates a decoded message, and returns the reason if it is invalid.
    fn checked(self) -> Result<Self, &'static str>;

    /// Encodes the message.
    fn to_bytes(&self) -> Vec<u8> {
        minicbor::to_vec(self).expect("writing to memory cannot fail")
    }

    /// Decodes and validates a received message.
    ///
    /// # Errors
    /// The message is too long, cannot be decoded, or fails [`Message::checked`].
    fn from_bytes(bytes: &[u8]) -> Result<Self, MalformedMessage> {
        if bytes.len() > Self::LONGEST {
            return Err(MalformedMessage("it is too long".into()));
        }
        let message: Self = minicbor::decode(bytes).map_err(|error| MalformedMessage(error.to_string()))?;
        message.checked().map_err(|why| MalformedMessage(why.into()))
    }
}

/// A request could not be sent to a peer, or timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer could not be reached")]
pub struct Unreachable;

/// The response of `/kepler/load/1`, whose request has no body: a member's disk usage, for other members to display.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Load {
    /// The bytes that its chunks take on disk.
    #[n(0)]
    pub used: u64,
    /// Bytes of chunks that it still accepts, if that is known.
    #[n(1)]
    pub room: Option<u64>,
    /// Identifies the disk that limits `room`, which other nodes may share; `None` if `CAPACITY` is the limit.
    #[n(2)]
    pub disk: Option<u64>,
    /// The part of `used` that it would not own with all members up, if that is known.
    #[n(3)]
    pub foreign: Option<u64>,
    /// The bytes that compression saves, if any.
    #[n(4)]
    pub saved: Option<u64>,
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors::MESSAGES;
    use kepler_testkit::{fuzz, vectors};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn any_answer_is_parsed_or_refused_and_later_fields_are_ignored() {
        let examples =
            [minicbor::to_vec(Load { used: u64::MAX, room: Some(1), disk: Some(2), ..Load::default() })
                .unwrap()];
        let parse = |bytes: &[u8]| minicbor::decode::<Load>(bytes).ok();
        fuzz::bears_anything(&examples, MAX_CALL_BYTES, 2_000, parse);
        fuzz::trusts_no_length(&examples, parse);
        fuzz::is_quick_with_much(&examples, MAX_CALL_BYTES, parse);
        fuzz::ignores_later_fields(&examples, parse);
    }

    #[test]
    fn an_answer_is_written_and_read_as_recorded() {
        let write = |load: &Load| minicbor::to_vec(load).unwrap();
        let read = |bytes: &[u8]| minicbor::decode(bytes).ok();
        vectors::hold(
            MESSAGES,
            "load.answer",
            &[
                Load { used: 7, ..Load::default() },
                Load { used: 7, room: Some(8), disk: Some(9), ..Load::default() },
            ],
            |_| "Load".into(),
            write,
            read,
        );
    }

    proptest! {
        #[test]
        fn a_load_survives_the_wire(used in any::<u64>()) {
            let bytes = minicbor::to_vec(Load { used, ..Load::default() }).unwrap();
            prop_assert_eq!(minicbor::decode::<Load>(&bytes).unwrap(), Load { used, ..Load::default() });
        }
    }
}
