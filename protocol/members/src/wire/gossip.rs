//! Gossip messages and the membership updates that ride on them.
//!
//! A datagram's plain bytes are one [`Packet`] followed by any number of [`Update`]s; a full-state
//! exchange is an [`ExchangeHead`] followed by updates. Both end with their input, so nothing declares a length.

use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::node_id::NodeId;
use kepler_types::view::State;
pub use kepler_types::view::key_tag;
use minicbor::{Decode, Decoder, Encode};

pub use super::statement::{Claim, InvalidMessage, MAX_INCARNATION, Record, Statement};

/// The most updates in one datagram.
pub const MAX_UPDATES: usize = 64;

/// The most accusers in one accusation. More would not shorten the suspicion.
pub const MAX_ACCUSERS: usize = 4;

/// The greatest length of a full-state exchange, one way, in bytes.
pub const MAX_EXCHANGE: usize = kepler_types::wire::MAX_CALL_BYTES;

/// The most updates in one exchange. A member's statement and accusation take more than 128 bytes together. A longer
/// list is therefore mostly empty updates, which take many times their size in memory.
const MAX_EXCHANGE_UPDATES: usize = MAX_EXCHANGE / 64;

/// The summary of a node's catalog that every datagram carries. Changing it needs no new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Announcement {
    /// [`kepler_catalog::Catalog::seen_digest`]: equal digests, equal catalogs.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub seen_digest: [u8; 16],
    /// The catalog database.
    #[n(1)]
    pub database: DatabaseId,
    /// Catalog transactions committed.
    #[n(2)]
    pub mark: u64,
    /// Number of the adopted roster; 0 without one.
    #[n(3)]
    pub roster: u64,
}

/// A report by other members that a member is suspect or dead.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Accusation {
    /// The accused member.
    #[n(0)]
    pub subject: NodeId,
    /// [`key_tag`] of the subject's key.
    #[n(1)]
    pub key: u64,
    /// The incarnation that is accused.
    #[n(2)]
    pub incarnation: u64,
    /// [`State::Suspect`] or [`State::Dead`].
    #[n(3)]
    pub verdict: State,
    /// The members that independently failed to reach the subject; 1 to [`MAX_ACCUSERS`].
    #[cbor(n(4), decode_with = "few_accusers")]
    pub accusers: Vec<NodeId>,
}

/// Rejects an overlong list while decoding it, because an id can take 30 times its encoded size in memory.
fn few_accusers<C>(
    decoder: &mut Decoder<'_>,
    context: &mut C,
) -> Result<Vec<NodeId>, minicbor::decode::Error> {
    let mut accusers = Vec::new();
    for accuser in decoder.array_iter_with(context)? {
        if accusers.len() == MAX_ACCUSERS {
            return Err(minicbor::decode::Error::message("too many accusers"));
        }
        accusers.push(accuser?);
    }
    Ok(accusers)
}

/// A membership update. An unknown kind decodes as [`Update::Unknown`] and is skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// A member's signed statement about itself.
    Claim(Claim),
    /// Other members' report about a member.
    Accusation(Accusation),
    /// A kind that a later release added.
    Unknown,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct WireUpdate<C, A> {
    #[n(0)]
    claim: Option<C>,
    #[n(1)]
    accusation: Option<A>,
}

impl Update {
    /// The update that carries a member's statement.
    pub fn of(record: &Record) -> Self {
        Self::Claim(record.claim().clone())
    }

    /// Appends the update to a packet.
    pub fn encode_to(&self, out: &mut Vec<u8>) {
        let wire = match self {
            Self::Claim(claim) => WireUpdate { claim: Some(claim), accusation: None },
            Self::Accusation(accusation) => WireUpdate { claim: None, accusation: Some(accusation) },
            Self::Unknown => WireUpdate { claim: None, accusation: None },
        };
        minicbor::encode(wire, out).expect("encoding to memory does not fail");
    }

    /// Encodes the update by itself.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode_to(&mut out);
        out
    }

    fn decode(decoder: &mut Decoder<'_>) -> Result<Self, InvalidMessage> {
        let wire: WireUpdate<Claim, Accusation> = decoder.decode().map_err(|_| InvalidMessage::Malformed)?;
        match (wire.claim, wire.accusation) {
            (Some(claim), None) => Ok(Self::Claim(claim)),
            (None, Some(accusation)) => {
                let whole = matches!(accusation.verdict, State::Suspect | State::Dead)
                    && accusation.incarnation <= MAX_INCARNATION
                    && (1..=MAX_ACCUSERS).contains(&accusation.accusers.len());
                if whole { Ok(Self::Accusation(accusation)) } else { Err(InvalidMessage::Malformed) }
            }
            (None, None) => Ok(Self::Unknown),
            (Some(_), Some(_)) => Err(InvalidMessage::Malformed),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    /// A direct probe. Answered by [`Message::Ack`] with the nonce.
    #[n(0)]
    Ping {
        /// Fresh and random.
        #[n(0)]
        nonce: u64,
    },
    /// Asks a helper to ping `target`. Answered by [`Message::Nack`], and by [`Message::Relayed`] if the target
    /// responds.
    #[n(1)]
    PingReq {
        /// Echoed in the responses.
        #[n(0)]
        nonce: u64,
        /// The member to ping.
        #[n(1)]
        target: NodeId,
    },
    /// The answer to a ping or a challenge.
    #[n(2)]
    Ack {
        /// The nonce of the ping or challenge.
        #[n(0)]
        nonce: u64,
    },
    /// The target of a ping-req answered.
    #[n(3)]
    Relayed {
        /// The nonce of the ping-req.
        #[n(0)]
        nonce: u64,
    },
    /// The helper received a ping-req, and its target has not answered yet (Lifeguard, section IV-A).
    #[n(4)]
    Nack {
        /// The nonce of the ping-req.
        #[n(0)]
        nonce: u64,
    },
    /// Nothing but updates.
    #[n(5)]
    Gossip,
    /// Your node id belongs to a live node with another key.
    #[n(6)]
    Refused {
        /// The nonce of the refused ping.
        #[n(0)]
        nonce: u64,
    },
}

/// The head of every datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Packet {
    #[n(0)]
    pub message: Message,
    /// The sender's cluster, once it knows.
    #[n(1)]
    pub cluster: Option<ClusterId>,
    /// The summary of the sender's catalog.
    #[n(2)]
    pub announcement: Option<Announcement>,
    /// The sender's local health multiplier, 0 (healthy) to 8. Peers lengthen their timeouts by it.
    #[n(3)]
    pub health: u8,
    /// A fresh nonce. The sender trusts the receiver's process only after an ack has echoed it.
    #[n(4)]
    pub challenge: Option<u64>,
    /// The sender has not completed a full-state exchange, and asks for some members' statements.
    #[n(5)]
    pub newcomer: bool,
    /// The sender lacks the receiver's latest statement, and asks for it.
    #[n(6)]
    pub unknown: bool,
    /// The low bits of the sender's incarnation. A receiver that knows another one has missed a broadcast.
    #[cbor(n(7), default)]
    pub latest: u16,
    /// The member that forwards this datagram to its receiver.
    #[n(8)]
    pub via: Option<NodeId>,
}

impl Packet {
    /// Parses a datagram's plain bytes.
    ///
    /// # Errors
    /// The bytes are malformed, or hold more than [`MAX_UPDATES`] updates.
    pub fn decode(bytes: &[u8]) -> Result<(Self, Vec<Update>), InvalidMessage> {
        let mut decoder = Decoder::new(bytes);
        let packet = decoder.decode().map_err(|_| InvalidMessage::Malformed)?;
        Ok((packet, decode_updates(&mut decoder, bytes.len(), MAX_UPDATES)?))
    }

    /// The bytes before the updates.
    pub fn to_bytes(&self) -> Vec<u8> {
        minicbor::to_vec(self).expect("encoding to memory does not fail")
    }
}

fn decode_updates(decoder: &mut Decoder<'_>, len: usize, most: usize) -> Result<Vec<Update>, InvalidMessage> {
    let mut updates = Vec::new();
    while decoder.position() < len {
        if updates.len() == most {
            return Err(InvalidMessage::Malformed);
        }
        updates.push(Update::decode(decoder)?);
    }
    Ok(updates)
}

/// The head of a full-state exchange.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ExchangeHead {
    /// The sender's cluster, once it knows.
    #[n(0)]
    pub cluster: Option<ClusterId>,
}

impl ExchangeHead {
    /// Parses one side of a full-state exchange.
    ///
    /// # Errors
    /// The bytes are malformed, exceed [`MAX_EXCHANGE`], or hold too many updates.
    pub fn decode(bytes: &[u8]) -> Result<(Self, Vec<Update>), InvalidMessage> {
        if bytes.len() > MAX_EXCHANGE {
            return Err(InvalidMessage::Malformed);
        }
        let mut decoder = Decoder::new(bytes);
        let head = decoder.decode().map_err(|_| InvalidMessage::Malformed)?;
        Ok((head, decode_updates(&mut decoder, bytes.len(), MAX_EXCHANGE_UPDATES)?))
    }
}

#[cfg(test)]
mod tests;
