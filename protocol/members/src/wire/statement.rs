//! A node's signed statement about itself.
//!
//! Invariant: a [`Record`] holds a statement that was verified or signed here. A [`Claim`] is not verified yet.

use std::net::Ipv4Addr;
use std::sync::Arc;

use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use kepler_types::fitness::Fitness;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::view::{Metadata, State, key_tag};
use minicbor::{Decode, Encode};

/// The highest incarnation. The headroom above it keeps sums from overflowing.
pub const MAX_INCARNATION: u64 = 1 << 62;

const MAX_STATEMENT: usize = 512;
const DOMAIN: &[u8] = b"kepler-statement-v1\0";

/// The state and metadata that a node announces about itself.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Statement {
    /// The node that signs the statement.
    #[n(0)]
    pub id: NodeId,
    /// The node raises it with every statement.
    #[n(1)]
    pub incarnation: u64,
    /// Its state; never [`State::Suspect`]. [`State::Dead`] announces that the process ends.
    #[n(2)]
    pub state: State,
    /// Its addresses, key and other metadata.
    #[n(3)]
    pub metadata: Metadata,
    /// When it stopped on request, by its own clock. A node that
    /// stops because of a failure leaves it out.
    #[n(4)]
    pub stopped_at: Option<UnixMillis>,
    /// The address with which it would answer for the cluster's local name.
    #[n(5)]
    pub name_offer: Option<Ipv4Addr>,
    /// Its verdict on itself.
    #[n(6)]
    #[cbor(default, skip_if = "Fitness::is_fit")]
    pub fitness: Fitness,
}

impl Statement {
    /// Whether the node still runs, but has paused its gossip because its disk hangs.
    pub(crate) fn is_pause(&self) -> bool {
        self.state == State::Dead && self.fitness == Fitness::HungDisk && self.stopped_at.is_none()
    }

    /// Whether a view would show the node's details differently after this statement than after `other`.
    pub(crate) fn changes_view_of(&self, other: &Self) -> bool {
        self.metadata != other.metadata
            || self.fitness != other.fitness
            || self.is_pause() != other.is_pause()
    }

    /// Whether members will still accept this statement once it has grown by everything that changes while a node
    /// runs: the incarnation, an IPv6 address, a local address, relays, the time of its stop, an offer for the name,
    /// its fitness.
    pub(crate) fn has_room_to_grow(&self) -> bool {
        const GROWTH: usize = 80;
        minicbor::to_vec(self).is_ok_and(|body| body.len() + GROWTH <= MAX_STATEMENT)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// The bytes do not parse, or exceed a limit.
    #[error("malformed gossip message")]
    Malformed,
    /// The signature does not match the statement's key.
    #[error("a statement's signature does not verify")]
    BadSignature,
}

/// A statement as received: its bytes and an unverified signature.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Claim {
    #[cbor(n(0), with = "minicbor::bytes")]
    body: Vec<u8>,
    #[cbor(n(1), with = "minicbor::bytes")]
    signature: [u8; 64],
}

impl Claim {
    /// Parses the statement without verifying it.
    ///
    /// # Errors
    /// When the statement does not parse or a field is out of its bounds.
    pub fn statement(&self) -> Result<Statement, InvalidMessage> {
        if self.body.len() > MAX_STATEMENT {
            return Err(InvalidMessage::Malformed);
        }
        let statement: Statement = minicbor::decode(&self.body).map_err(|_| InvalidMessage::Malformed)?;
        let Metadata { zone, version, host, .. } = &statement.metadata;
        // These fields are displayed, also on terminals.
        let label = |text: &str, most| text.len() <= most && text.bytes().all(|b| b.is_ascii_graphic());
        let bounded = statement.state != State::Suspect
            && statement.incarnation <= MAX_INCARNATION
            && label(version, 31)
            && host.as_ref().is_none_or(|host| label(host, 253))
            && zone.as_ref().is_none_or(|zone| label(zone, 63));
        if bounded { Ok(statement) } else { Err(InvalidMessage::Malformed) }
    }

    /// Checks the signature by the key that the statement names.
    ///
    /// # Errors
    /// When it does not parse or verify.
    pub fn verify(self, statement: Statement) -> Result<Arc<Record>, InvalidMessage> {
        let signature = Signature::from_bytes(&self.signature);
        VerifyingKey::from_bytes(&statement.metadata.key)
            .and_then(|key| key.verify_strict(&signed_bytes(&self.body), &signature))
            .map_err(|_| InvalidMessage::BadSignature)?;
        Ok(Arc::new(Record { key_tag: key_tag(&statement.metadata.key), statement, claim: self }))
    }
}

fn signed_bytes(body: &[u8]) -> Vec<u8> {
    [DOMAIN, body].concat()
}

/// A verified statement, with the signed bytes that prove it to other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    statement: Statement,
    key_tag: u64,
    claim: Claim,
}

impl Record {
    /// Signs a statement of one's own. Ed25519 is deterministic: the same statement, the same bytes.
    pub fn sign(identity: &SigningKey, statement: Statement) -> Arc<Self> {
        let body = minicbor::to_vec(&statement).expect("encoding to memory does not fail");
        let signature = identity.sign(&signed_bytes(&body)).to_bytes();
        Arc::new(Self {
            key_tag: key_tag(&statement.metadata.key),
            statement,
            claim: Claim { body, signature },
        })
    }

    /// The verified statement.
    pub const fn statement(&self) -> &Statement {
        &self.statement
    }

    /// The [`key_tag`] of the signing key.
    pub const fn key_tag(&self) -> u64 {
        self.key_tag
    }

    /// The signed form, for sending.
    pub const fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Encodes the record for storage.
    pub fn to_bytes(&self) -> Vec<u8> {
        minicbor::to_vec(&self.claim).expect("encoding to memory does not fail")
    }

    /// Decodes a stored record, and verifies its signature again.
    ///
    /// # Errors
    /// When the bytes are damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<Arc<Self>, InvalidMessage> {
        let claim: Claim = minicbor::decode(bytes).map_err(|_| InvalidMessage::Malformed)?;
        let statement = claim.statement()?;
        claim.verify(statement)
    }
}
