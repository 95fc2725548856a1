//! What a replica is told and what it says: to its node, and to other replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog as catalog;
use kepler_catalog::command::{Command, CommandId, Outcome};
use kepler_catalog::roster;
use kepler_catalog::roster::Roster;
use kepler_catalog::roster::council::{OperatorRefused, Peer};
use kepler_catalog::roster::recoding::Goal;
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use kepler_types::view::View;
use kepler_types::wire::{Message, Unreachable};
use minicbor::{Decode, Encode};

use crate::swim::Announcement;

/// Names a question to a peer, by who in this replica asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallId {
    /// The catalog.
    Catalog(u64),
    /// The council.
    Council(u64),
}

/// An operator's word on the roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operator {
    /// This member is gone for good: the members decide on its removal. `Ok` says that this is under
    /// way; [`Output::Roster`] shows when it is done.
    Forget(NodeId),
    /// These members are gone for good, and a majority with them: the others are the roster from now
    /// on. `Ok` says that it is adopted here.
    ForgetLost(BTreeSet<NodeId>),
    /// The chunks under these [holds](catalog::hold) may be collected. `Ok` says that this is durable here.
    Release(Vec<Dot>),
    /// This node is to leave, and says so in gossip. Once the others know all that it has seen, it proposes its
    /// own removal; `Ok` says that it is off the roster and nothing is known to it alone, so that it may say
    /// `left`. To be asked again until then.
    Leave,
    /// This node is to leave no more. Where it is off the roster already, it joins again as a newcomer.
    Stay,
    /// The members decide on this redundancy. `Ok` says that the roster has it or the vote is under way;
    /// [`Output::Roster`] shows when it is done.
    Recode(Goal),
}

/// What a replica is told.
#[derive(Clone, Debug)]
pub enum Input {
    /// The services ask; answered by one [`Output::Completed`].
    Command(CommandId, Command),
    /// An operator asks; answered by one [`Output::Operated`].
    Operator(CommandId, Operator),
    /// A peer asks; answered by at most one [`Output::Response`].
    Request {
        /// Who.
        from: Peer,
        /// Comes back with the answer.
        token: u64,
        /// What.
        request: Request,
    },
    /// A peer answered, or did not.
    Response {
        /// The request's.
        id: CallId,
        /// Who was asked.
        from: NodeId,
        /// The answer.
        result: Result<Response, Unreachable>,
    },
    /// Who is here has changed.
    View(Arc<View>),
    /// These members are regularly late: a write that has its majority does not wait for them.
    Lagging(BTreeSet<NodeId>),
    /// The longest round trip to a distant member has changed: listings wait that much longer for answers.
    RoundTrip(Duration),
    /// A member's datagram said what it has.
    Announced {
        /// The member.
        from: NodeId,
        /// What it said.
        announcement: Announcement,
    },
}

impl Input {
    /// Whether it is a peer's question that has `waited` for longer than the peer does. A request that brings a version or
    /// ends a reservation is of use at any time.
    pub fn is_expired(&self, waited: Duration) -> bool {
        use catalog::message::Request::{Push, Relay, Release, Vote};
        let Self::Request { request: Request::Catalog(request), .. } = self else { return false };
        waited > catalog::LONGEST_REQUEST && !matches!(request, Push(_) | Relay(_) | Vote(_) | Release(_))
    }

    /// Whether as a rule nothing is written for it, so that what it leads to need not wait for what others write: a name is
    /// read, or a version has been kept. A read may all the same bring versions, and be what a delete has waited for.
    pub const fn only_reads(&self) -> bool {
        use catalog::message::{Request as Asked, Response as Said};
        match self {
            Self::Command(_, command) => matches!(command, Command::Read { .. }),
            Self::Request { request, .. } => matches!(request, Request::Catalog(Asked::Read(_))),
            Self::Response { result: Ok(Response::Catalog(said)), .. } => {
                matches!(said, Said::Read(_) | Said::Pushed(_))
            }
            _ => false,
        }
    }
}

/// What a replica wants done, once the step is committed.
#[derive(Clone, Debug)]
pub enum Output {
    /// A command is answered.
    Completed(CommandId, Outcome),
    /// An operator's word is followed, or not.
    Operated(CommandId, Result<(), OperatorRefused>),
    /// The members that seem lost for good changed, where a majority is; empty where none is. Health
    /// says so: only [`Operator::ForgetLost`] helps.
    MajorityLost(BTreeSet<NodeId>),
    /// Ask a member.
    Request {
        /// The member.
        to: NodeId,
        /// Comes back with the answer.
        id: CallId,
        /// What.
        request: Request,
        /// After this, report [`Unreachable`].
        deadline: Duration,
    },
    /// Answer a peer.
    Response {
        /// The request's.
        token: u64,
        /// The answer.
        response: Response,
    },
    /// A decided roster was adopted.
    Roster(Roster),
    /// Where this node stands.
    Ready {
        /// Whether it may serve, else what it waits for.
        standing: Result<(), String>,
        /// Whether it knows all that some roster started from, so that what it lists is what there was.
        caught_up: bool,
    },
    /// What datagrams are to say from now on.
    Announce(Announcement),
    /// The cluster refuses this node.
    Refused(String),
    /// A version survives here that did not before.
    Written {
        /// The name.
        name: Name,
        /// The version.
        dot: Dot,
        /// When it was written.
        created_at: UnixMillis,
        /// Whether it is a tombstone.
        deleted: bool,
        /// Who had it written.
        by: Option<CallerId>,
    },
    /// A name has a second live version since just now, concurrent with the first.
    Conflict {
        /// The name.
        name: Name,
    },
    /// This node's disk had lost so many versions, or brought them back: the other members knew better.
    Repaired(usize),
}

/// What one replica asks of another.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Request {
    /// About names.
    #[n(0)]
    Catalog(#[n(0)] catalog::message::Request),
    /// About the roster.
    #[n(1)]
    Council(#[n(0)] roster::message::Request),
}

/// What it answers.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
#[allow(clippy::large_enum_variant, reason = "an answer is encoded at once, and few are held at a time")]
pub enum Response {
    /// About names.
    #[n(0)]
    Catalog(#[n(0)] catalog::message::Response),
    /// About the roster.
    #[n(1)]
    Council(#[n(0)] roster::message::Response),
}

impl Message for Request {
    fn checked(self) -> Result<Self, &'static str> {
        match self {
            Self::Catalog(request) => request.checked().map(Self::Catalog),
            Self::Council(request) => request.checked().map(Self::Council),
        }
    }
}

impl Message for Response {
    fn checked(self) -> Result<Self, &'static str> {
        match self {
            Self::Catalog(response) => response.checked().map(Self::Catalog),
            Self::Council(response) => response.checked().map(Self::Council),
        }
    }
}
