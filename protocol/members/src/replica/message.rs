//! What a replica is told and what it says: to its node, and to other replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog as catalog;
use kepler_catalog::command::{Command, CommandId, Outcome};
use kepler_catalog::message::MAX_BATCH;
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
    /// Whether it is a peer's question that has `waited` for longer than the peer does, and is of no use any more.
    pub fn is_expired(&self, waited: Duration) -> bool {
        waited > catalog::LONGEST_REQUEST && self.asks_only(|request| !request.outlives_its_sender())
    }

    /// How many places it takes in a queue of inputs.
    pub fn weight(&self) -> usize {
        match self {
            Self::Request { request: Request::Batch(requests), .. } => requests.len(),
            _ => 1,
        }
    }

    /// Whether it is a peer's question to the catalog, all of whose requests are of one kind.
    fn asks_only(&self, is_of_kind: impl Fn(&catalog::message::Request) -> bool) -> bool {
        let Self::Request { request, .. } = self else { return false };
        !request.of_catalog().is_empty() && request.of_catalog().iter().all(is_of_kind)
    }

    /// Whether as a rule nothing is written for it, so that what it leads to need not wait for what others write: a name is
    /// read, or a version has been kept. A read may all the same bring versions, and be what a delete has waited for.
    pub fn only_reads(&self) -> bool {
        use catalog::message::Response::{Pushed, Read, Voted};
        let is_light = |answer: &catalog::message::Response| matches!(answer, Read(_) | Pushed(_) | Voted);
        match self {
            Self::Command(_, command) => matches!(command, Command::Read { .. }),
            Self::Request { .. } => self.asks_only(catalog::message::Request::only_reads),
            Self::Response { result: Ok(Response::Catalog(answer)), .. } => is_light(answer),
            Self::Response { result: Ok(Response::Batch(answers)), .. } => answers.iter().all(is_light),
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
    /// About a page of names: at most [`MAX_BATCH`] requests. Since [`BATCHES`](kepler_types::level::BATCHES).
    #[n(2)]
    Batch(#[n(0)] Vec<catalog::message::Request>),
}

impl Request {
    /// What it asks of the catalog.
    pub fn of_catalog(&self) -> &[catalog::message::Request] {
        match self {
            Self::Catalog(request) => std::slice::from_ref(request),
            Self::Batch(requests) => requests,
            Self::Council(_) => &[],
        }
    }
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
    /// The answers to the first requests of a batch, as many as fit.
    #[n(2)]
    Batch(#[n(0)] Vec<catalog::message::Response>),
}

impl Message for Request {
    fn checked(self) -> Result<Self, &'static str> {
        match self {
            Self::Catalog(request) => request.checked().map(Self::Catalog),
            Self::Council(request) => request.checked().map(Self::Council),
            Self::Batch(requests) => {
                if !(1..=MAX_BATCH).contains(&requests.len())
                    || requests.iter().any(|one| !one.is_batchable())
                {
                    return Err("implausible batch");
                }
                requests.into_iter().map(|one| one.checked()).collect::<Result<_, _>>().map(Self::Batch)
            }
        }
    }
}

impl Message for Response {
    fn checked(self) -> Result<Self, &'static str> {
        match self {
            Self::Catalog(response) => response.checked().map(Self::Catalog),
            Self::Council(response) => response.checked().map(Self::Council),
            Self::Batch(answers) => {
                answers.into_iter().map(|one| one.checked()).collect::<Result<_, _>>().map(Self::Batch)
            }
        }
    }
}
