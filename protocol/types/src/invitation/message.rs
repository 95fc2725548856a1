//! The conversation between a new machine and a contact, on the contact's transfer port.
//!
//! Both sides send [`GREETING`], which selects [`PROTOCOL`] instead of the members' handshake. TLS 1.3 follows, in which the
//! contact proves its identity key as a raw public key (RFC 7250). The new machine then sends one [`Request`] and gets one
//! [`Answer`], each as CBOR behind a length of two bytes, big-endian. An [`Offer`] may follow the request in its frame.

use std::fmt;

use minicbor::{Decode, Encode};

use super::Secret;
use crate::identity::ClusterId;
use crate::node_id::NodeId;
use crate::time::UnixMillis;

/// The name under which multistream-select negotiates it.
pub const PROTOCOL: &str = "/kepler/join/1";

/// The multistream-select header and the proposal of [`PROTOCOL`]. A contact that speaks it answers with the same bytes.
pub const GREETING: &[u8] = b"\x13/multistream/1.0.0\n\x0f/kepler/join/1\n";

/// The largest request, in bytes.
pub const MAX_REQUEST_BYTES: usize = 512;

/// The DER `SubjectPublicKeyInfo` of an Ed25519 key (RFC 8410), as TLS carries it.
pub fn public_key_info(key: &[u8; 32]) -> Vec<u8> {
    [b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00".as_slice(), key].concat()
}

/// Encodes a message with a length prefix.
///
/// # Panics
/// If it exceeds 64 KiB, which the limits on keys, tokens and host names rule out.
pub fn frame(message: &impl Encode<()>) -> Vec<u8> {
    with_length(&encode(message))
}

/// A request and an offer in one frame.
pub fn frame_with_offer(request: &Request, offer: Option<&Offer>) -> Vec<u8> {
    with_length(&[encode(request), encode(&offer)].concat())
}

/// The offer in the body of a request's frame, if it has one.
pub fn parse_offer(body: &[u8]) -> Option<Offer> {
    let mut decoder = minicbor::Decoder::new(body);
    decoder.decode::<Request>().ok()?;
    decoder.decode().ok()
}

fn encode(message: &impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(message).expect("writing to memory cannot fail")
}

fn with_length(body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(body.len()).expect("a join message is small");
    [length.to_be_bytes().as_slice(), body].concat()
}

/// The message in a frame's body.
pub fn parse<T: for<'b> Decode<'b, ()>>(body: &[u8]) -> Option<T> {
    minicbor::decode(body).ok()
}

/// Asks to spend an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Request {
    /// From the invitation.
    #[n(0)]
    pub cluster: ClusterId,
    /// From the invitation.
    #[n(1)]
    pub secret: Secret,
    /// From the invitation.
    #[n(2)]
    pub expires: UnixMillis,
    /// Generated and saved by the new machine before its first attempt. It lets that machine, and no other, ask again.
    #[n(3)]
    pub claim: Secret,
    /// The node id that the new machine wants.
    #[n(4)]
    pub name: NodeId,
    /// A person chose the name. Otherwise it is only the host name, and gets a number if it is taken.
    #[n(5)]
    pub is_chosen: bool,
    /// Set if the machine wants [`Refusal::NameOfDead`] instead of a numbered name.
    #[n(6)]
    pub may_replace: Option<bool>,
}

/// What the new machine would contribute.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Offer {
    /// Its `CAPACITY`, or the free space of its disks.
    #[n(0)]
    pub capacity: u64,
    /// Its `ZONE`.
    #[n(1)]
    pub zone: Option<String>,
}

/// What an [`Offer`] would change.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Appraisal {
    /// The usable space, what may fail, and the command for a better setting.
    #[n(0)]
    pub text: String,
    /// Whether less than half of the usable space would be left, or less than is in use.
    #[n(1)]
    pub shrinks_space: bool,
}

/// What a contact answers.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Answer {
    /// The invitation is spent on this machine.
    #[n(0)]
    Welcome(#[n(0)] Welcome),
    /// A permanent refusal: a retry will not help.
    #[n(1)]
    Refused(#[n(0)] Refusal),
    /// The contact cannot decide now, for this reason. The request may be repeated.
    #[n(2)]
    Unavailable(#[n(0)] String),
}

/// The settings of the new node.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Welcome {
    /// `NODE_ID`.
    #[n(0)]
    pub name: NodeId,
    /// `SEEDS`.
    #[n(1)]
    pub seeds: Vec<String>,
    /// `CLUSTER_KEY`, in hex.
    #[n(2)]
    pub cluster_keys: Vec<String>,
    /// `API_TOKEN`.
    #[n(3)]
    pub api_tokens: Vec<String>,
    /// `REPLICATION_FACTOR`.
    #[n(4)]
    pub replication_factor: u8,
    /// `CHUNK_SIZE_MB`: equal files deduplicate only if all nodes cut them alike.
    #[n(5)]
    pub chunk_size_mb: u8,
    /// The answer to an [`Offer`].
    #[n(6)]
    pub appraisal: Option<Appraisal>,
}

impl fmt::Debug for Welcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Welcome").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Why an invitation is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum Refusal {
    /// The cluster has no record of it.
    #[n(0)]
    #[error(
        "the invitation was revoked, or the cluster does not know it: make a new one with `kepler invite`"
    )]
    Unknown,
    /// The invitation has expired.
    #[n(1)]
    #[error("the invitation expired at {}: make a new one with `kepler invite`", .0.to_seconds_string())]
    Expired(#[n(0)] UnixMillis),
    /// Another machine has spent it.
    #[n(2)]
    #[error("the invitation was already used, by {0}: each machine needs its own from `kepler invite`")]
    Used(#[n(0)] NodeId),
    /// A running member has the chosen name.
    #[n(3)]
    #[error(
        "a running member is already named {0}: choose another name with --name; the invitation is still valid"
    )]
    NameTaken(#[n(0)] NodeId),
    /// A member that is down has the host name, so the machine may be that member after a reinstallation.
    #[n(4)]
    #[error("a member named {0} is down: give --name {0} to take its place, or another name")]
    NameOfDead(#[n(0)] NodeId),
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors;

    use super::*;

    fn hold<T: fmt::Debug + PartialEq + Encode<()> + for<'b> Decode<'b, ()>>(place: &str, examples: &[T]) {
        let kind = |message: &T| format!("{message:?}");
        vectors::hold(vectors::MESSAGES, place, examples, kind, frame, |bytes| parse(&bytes[2..]));
    }

    #[test]
    fn messages_are_as_recorded() {
        let (name, expires) = ("pi".parse().unwrap(), UnixMillis(1_800_000_000_000));
        let (cluster, secret, claim) = (ClusterId([1; 16]), Secret([2; 16]), Secret([3; 16]));
        let request = Request { cluster, secret, expires, claim, name, is_chosen: true, may_replace: None };
        hold("join.request", &[request.clone(), Request { may_replace: Some(true), ..request }]);
        let welcome = Welcome {
            name,
            seeds: vec!["nas:4000".to_owned()],
            cluster_keys: vec!["ab".to_owned()],
            api_tokens: vec!["token".to_owned()],
            replication_factor: 3,
            appraisal: None,
            chunk_size_mb: 4,
        };
        let refusals = [
            Refusal::Unknown,
            Refusal::Expired(expires),
            Refusal::Used(name),
            Refusal::NameTaken(name),
            Refusal::NameOfDead(name),
        ];
        let mut answers = vec![Answer::Welcome(welcome), Answer::Unavailable("busy".to_owned())];
        answers.extend(refusals.map(Answer::Refused));
        hold("join.answer", &answers);
    }
}
