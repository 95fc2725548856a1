//! The requests and responses between councils, and their limits.
//!
//! Every message carries its sender's phase, database and mark, so it can be judged by itself. This module checks only
//! the limits. The [council](super::council) decides whether to trust a message.

use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::node_id::NodeId;
use minicbor::{Decode, Encode};

use super::paxos::{Ballot, Vote};
use super::{Change, Constants, DecidedRoster, Entry, MAX_MEMBERS};
use crate::seen::Seen;

/// The longest explanation carried, in bytes.
pub const MAX_REASON_BYTES: usize = 512;

/// The algorithm that places names; a node with another is not admitted.
pub const RING_VERSION: u32 = 1;

/// A request to another council.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
#[cbor(map)]
pub struct Request {
    /// The sender's [`Phase`](super::Phase) on the wire; 0 without a roster.
    #[n(0)]
    pub number: u64,
    /// The sender's cluster; absent before it is admitted.
    #[n(1)]
    pub cluster: Option<ClusterId>,
    #[n(2)]
    pub database: DatabaseId,
    /// The sender's mark, which grows with each commit.
    #[n(3)]
    pub mark: u64,
    #[n(4)]
    pub question: Question,
}

#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Question {
    /// Are you there, and what mark of mine do you remember?
    #[n(0)]
    Hello {
        /// Random; the answer repeats it.
        #[n(0)]
        nonce: u64,
    },
    /// Requests admission to the roster.
    #[n(1)]
    Join {
        /// The roster entry that the sender wants.
        #[n(0)]
        entry: Entry,
        /// The sender's configured replication factor.
        #[n(1)]
        replication_factor: u8,
        /// The sender's [`RING_VERSION`].
        #[n(2)]
        ring_version: u32,
    },
    /// Requests the roster, if it is later than the phase of this request.
    #[n(2)]
    Learn,
    /// Delivers a decided roster, and requests the receiver's confirmation of it.
    #[n(3)]
    Adopt {
        #[n(0)]
        decided: DecidedRoster,
        /// Its floor, where the sender knows it.
        #[n(1)]
        floor: Option<Seen>,
    },
    /// Paxos, phase 1, for the roster after `base`.
    #[n(4)]
    Prepare {
        /// The number of the roster whose members decide.
        #[n(0)]
        base: u64,
        #[n(1)]
        ballot: Ballot,
        /// The intended value, so that an acceptor can object early.
        #[n(2)]
        change: Change,
    },
    /// Paxos, phase 2.
    #[n(5)]
    Accept {
        /// The number of the roster whose members decide.
        #[n(0)]
        base: u64,
        #[n(1)]
        ballot: Ballot,
        /// The value.
        #[n(2)]
        change: Change,
        /// Whether the value is the proposer's own, not one it found accepted.
        #[n(3)]
        fresh: bool,
    },
}

/// The response of another council.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
#[cbor(map)]
pub struct Response {
    /// The sender's [`Phase`](super::Phase) on the wire; 0 without a roster.
    #[n(0)]
    pub number: u64,
    /// The constants of the sender's cluster; absent before it is admitted.
    #[n(1)]
    pub constants: Option<Constants>,
    /// How many members the sender's roster has.
    #[n(2)]
    pub members: u32,
    #[n(3)]
    pub database: DatabaseId,
    /// The sender's mark, which grows with each commit.
    #[n(4)]
    pub mark: u64,
    #[n(5)]
    pub answer: Answer,
}

/// A database's commit counter, as a peer remembers it. A database that shows a lower one is an older copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Mark {
    #[n(0)]
    pub database: DatabaseId,
    /// The greatest mark that it has announced.
    #[n(1)]
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Answer {
    #[n(0)]
    Hello {
        /// The nonce of the question.
        #[n(0)]
        nonce: u64,
        /// The requester's mark, as the sender remembers it.
        #[n(1)]
        remembered: Option<Mark>,
        /// Set while the sender's own database is not proved to be the latest.
        #[n(2)]
        is_unproved: Option<bool>,
    },
    /// A temporary refusal: retry later, or at another member.
    #[n(1)]
    Later {
        /// The human-readable reason.
        #[n(0)]
        why: String,
    },
    /// The sender rejects the request.
    #[n(2)]
    Refused {
        /// The human-readable reason.
        #[n(0)]
        why: String,
    },
    /// A decided roster, with its floor where it is known.
    #[n(3)]
    Learned {
        #[n(0)]
        decided: DecidedRoster,
        #[n(1)]
        floor: Option<Seen>,
    },
    /// To [`Question::Adopt`]; `number` of the response says what the sender holds now.
    #[n(4)]
    Adopted {
        /// The dots that the sender had seen when it adopted the roster, if it can confirm.
        #[n(0)]
        confirmation: Option<Seen>,
        /// The members of the previous roster that the sender has given up.
        #[n(1)]
        silent: Vec<NodeId>,
    },
    /// Paxos, phase 1.
    #[n(5)]
    Promise {
        #[n(0)]
        ballot: Ballot,
        /// The acceptor's last accepted value, if any.
        #[n(1)]
        accepted: Option<Vote>,
    },
    /// Paxos, phase 2.
    #[n(6)]
    Accepted {
        #[n(0)]
        ballot: Ballot,
    },
    /// The sender has promised a higher ballot.
    #[n(7)]
    Outbid {
        /// The ballot that it has promised.
        #[n(0)]
        ballot: Ballot,
    },
}

impl Request {
    /// Validates a decoded request.
    pub fn checked(self) -> Result<Self, &'static str> {
        let checked = match &self.question {
            Question::Join { entry, .. } => entry.check(),
            Question::Adopt { decided, .. } => decided.check(),
            Question::Prepare { change, .. } | Question::Accept { change, .. } => change.check(),
            Question::Hello { .. } | Question::Learn => Ok(()),
        };
        checked.map(|()| self)
    }
}

impl Response {
    /// Validates a decoded response.
    pub fn checked(self) -> Result<Self, &'static str> {
        let checked = match &self.answer {
            Answer::Learned { decided, .. } => decided.check(),
            Answer::Promise { accepted: Some(vote), .. } => vote.change.check(),
            Answer::Adopted { silent, .. } if silent.len() > MAX_MEMBERS => {
                Err("more silent members than a roster has")
            }
            Answer::Later { why } | Answer::Refused { why } if why.len() > MAX_REASON_BYTES => {
                Err("an explanation has at most 512 bytes")
            }
            _ => Ok(()),
        };
        checked.map(|()| self)
    }
}

impl Answer {
    pub(super) fn later(why: impl ToString) -> Self {
        Self::Later { why: cut(why) }
    }

    pub(super) fn refused(why: impl ToString) -> Self {
        Self::Refused { why: cut(why) }
    }
}

/// Truncates an explanation to [`MAX_REASON_BYTES`].
fn cut(text: impl ToString) -> String {
    let mut text = text.to_string();
    text.truncate(text.floor_char_boundary(MAX_REASON_BYTES));
    text
}
