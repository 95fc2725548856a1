//! The inputs and outputs of a replica, and the messages between replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog as catalog;
use kepler_catalog::command::{Command, CommandId, Outcome};
use kepler_catalog::message::MAX_BATCH;
use kepler_catalog::roster;
use kepler_catalog::roster::Roster;
use kepler_catalog::roster::council::{OperatorRefused, Peer, PendingRemovals};
use kepler_catalog::roster::message::Mark;
use kepler_catalog::roster::recoding::Goal;
use kepler_types::access::CallerId;
use kepler_types::fitness::{Patience, Responsiveness};
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use kepler_types::view::View;
use kepler_types::wire::{Message, Unreachable};
use minicbor::{Decode, Decoder, Encode, decode};

use crate::swim::Announcement;

/// Identifies an outgoing request, and the state machine that sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallId {
    Catalog(u64),
    Council(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operator {
    /// Requests the removal of a permanently lost member. `Ok` means that it is stored. [`Output::Roster`] reports
    /// the result.
    Forget(NodeId),
    /// Cancels removals that still wait.
    CancelForget(BTreeSet<NodeId>),
    /// Forces out members whose loss cost the majority. `Ok` means that this node has adopted a roster of the others.
    ForgetLost(BTreeSet<NodeId>),
    /// Allows garbage collection of the chunks under these [holds](catalog::hold). `Ok` means durable on this node.
    Release(Vec<Dot>),
    /// Decommissions this node. Once the other members have all versions that it has seen, it proposes its own removal.
    /// Repeat the command until `Ok`: the node is then off the roster, holds no unreplicated version, and may announce
    /// `left`.
    Leave,
    /// Cancels a decommission. A node that was already removed from the roster joins again as a new member.
    Stay,
    /// The members decide on this redundancy. `Ok` says that the roster has it or the vote is under way;
    /// [`Output::Roster`] shows when it is done.
    Recode(Goal),
}

#[derive(Clone, Debug)]
pub enum Input {
    /// A command of the local services, answered by one [`Output::Completed`].
    Command(CommandId, Command),
    /// An operator's command, answered by one [`Output::Operated`].
    Operator(CommandId, Operator),
    /// A peer's request, answered by at most one [`Output::Response`].
    Request {
        from: Peer,
        /// Returned with the response.
        token: u64,
        request: Request,
    },
    /// A peer's response, or the failure of the request.
    Response {
        id: CallId,
        /// The peer that received the request.
        from: NodeId,
        result: Result<Response, Unreachable>,
    },
    /// The gossip view has changed.
    View(Arc<View>),
    /// These members are not prompt: a request waits for them only if it needs them.
    Lagging(BTreeMap<NodeId, Responsiveness>),
    /// How long requests wait for the members that they need.
    Patience(Patience),
    /// The others lack the room for the chunks of these dead members, so they are not removed automatically.
    Indispensable(BTreeSet<NodeId>),
    /// The longest round trip to a distant member has changed: listings wait that much longer for answers.
    RoundTrip(Duration),
    /// A member announced its catalog state through gossip.
    Announced { from: NodeId, announcement: Announcement },
}

impl Input {
    /// Whether this is a peer's request that has `waited` in the queue beyond the peer's timeout, and can be dropped.
    pub fn is_expired(&self, waited: Duration) -> bool {
        waited > catalog::LONGEST_REQUEST && self.asks_only(|request| !request.outlives_its_sender())
    }

    /// The number of slots that this input takes in the input queue.
    pub fn weight(&self) -> usize {
        match self {
            Self::Request { request: Request::Batch(requests, _), .. } => requests.len(),
            _ => 1,
        }
    }

    /// Whether this is a peer's catalog request, or a batch of them, and each satisfies `is_of_kind`.
    fn asks_only(&self, is_of_kind: impl Fn(&catalog::message::Request) -> bool) -> bool {
        let Self::Request { request, .. } = self else { return false };
        !request.of_catalog().is_empty() && request.of_catalog().iter().all(is_of_kind)
    }

    /// Whether this input usually writes nothing, so that its outputs need not wait for other inputs' writes. That
    /// covers reads and acknowledgements. A read can still store versions, or let a waiting delete proceed.
    pub fn only_reads(&self) -> bool {
        use catalog::message::Response::{Pushed, Read, Synced, Voted};
        let is_light = |answer: &catalog::message::Response| match answer {
            Synced(synced) => synced.seen.iter().next().is_none(),
            _ => matches!(answer, Read(_) | Pushed(_) | Voted),
        };
        match self {
            Self::Command(_, command) => matches!(command, Command::Read { .. } | Command::Sync),
            Self::Request { .. } => self.asks_only(catalog::message::Request::only_reads),
            Self::Response { result: Ok(Response::Catalog(answer, _)), .. } => is_light(answer),
            Self::Response { result: Ok(Response::Batch(answers, _)), .. } => answers.iter().all(is_light),
            _ => false,
        }
    }
}

/// An action for the node to perform after the commit.
#[derive(Clone, Debug)]
pub enum Output {
    Completed(CommandId, Outcome),
    /// The result of an operator's command.
    Operated(CommandId, Result<(), OperatorRefused>),
    /// The members that seem permanently lost, if their loss costs the majority; otherwise empty. Sent on each change.
    /// The health report shows them, because only [`Operator::ForgetLost`] helps.
    MajorityLost(BTreeSet<NodeId>),
    /// The removals that wait on this node. Sent on each change.
    Removals(Option<PendingRemovals>),
    Request {
        to: NodeId,
        /// Returned with the response.
        id: CallId,
        request: Request,
        /// The timeout, after which the node reports [`Unreachable`].
        deadline: Duration,
    },
    Response {
        token: u64,
        response: Response,
    },
    /// A decided roster was adopted.
    Roster(Roster),
    /// This node's readiness has changed.
    Ready {
        /// `Ok` if the node may serve requests, otherwise what it waits for.
        standing: Result<(), String>,
        /// Whether the node has seen the floor of some roster, so that its listings are complete up to that point.
        caught_up: bool,
    },
    /// The announcement for all further gossip datagrams.
    Announce(Announcement),
    /// The cluster refuses this node.
    Refused(String),
    /// This replica has a new surviving version.
    Written {
        name: Name,
        /// The version.
        dot: Dot,
        created_at: UnixMillis,
        /// Whether it is a tombstone.
        deleted: bool,
        /// The caller that wrote it.
        by: Option<CallerId>,
    },
    /// A name has just gained a second live version, concurrent with the first.
    Conflict {
        name: Name,
    },
    /// This many versions were repaired from other replicas, because the local disk had lost or resurrected them.
    Repaired(usize),
}

/// A request from one replica to another. Each kind ends with the receiver's mark as the sender remembers it.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Request {
    /// About names.
    #[n(0)]
    Catalog(#[n(0)] catalog::message::Request, #[n(1)] Option<Mark>),
    /// About the roster.
    #[n(1)]
    Council(#[n(0)] roster::message::Request, #[n(1)] Option<Mark>),
    /// About a page of names: at most [`MAX_BATCH`] requests.
    #[n(2)]
    Batch(#[cbor(n(0), decode_with = "decode_batch")] Vec<catalog::message::Request>, #[n(1)] Option<Mark>),
}

impl Request {
    /// The catalog requests that it contains.
    pub fn of_catalog(&self) -> &[catalog::message::Request] {
        match self {
            Self::Catalog(request, _) => std::slice::from_ref(request),
            Self::Batch(requests, _) => requests,
            Self::Council(..) => &[],
        }
    }

    pub(super) const fn receivers_mark(&mut self) -> &mut Option<Mark> {
        let (Self::Catalog(_, mark) | Self::Council(_, mark) | Self::Batch(_, mark)) = self;
        mark
    }
}

/// The response of a replica. It ends with the receiver's mark too.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
#[allow(clippy::large_enum_variant, reason = "an answer is encoded at once, and few are held at a time")]
pub enum Response {
    /// About names.
    #[n(0)]
    Catalog(#[n(0)] catalog::message::Response, #[n(1)] Option<Mark>),
    /// About the roster.
    #[n(1)]
    Council(#[n(0)] roster::message::Response, #[n(1)] Option<Mark>),
    /// The answers to the first requests of a batch, as many as fit.
    #[n(2)]
    Batch(#[cbor(n(0), decode_with = "decode_batch")] Vec<catalog::message::Response>, #[n(1)] Option<Mark>),
}

impl Response {
    pub(super) const fn receivers_mark(&mut self) -> &mut Option<Mark> {
        let (Self::Catalog(_, mark) | Self::Council(_, mark) | Self::Batch(_, mark)) = self;
        mark
    }
}

/// Rejects an overlong batch while decoding it, because an answer can take over 60 times its encoded size in memory.
fn decode_batch<'b, C, T: Decode<'b, C>>(
    decoder: &mut Decoder<'b>,
    context: &mut C,
) -> Result<Vec<T>, decode::Error> {
    let mut batch = Vec::new();
    for item in decoder.array_iter_with(context)? {
        if batch.len() == MAX_BATCH {
            return Err(decode::Error::message("the batch is too long"));
        }
        batch.push(item?);
    }
    Ok(batch)
}

impl Message for Request {
    fn checked(self) -> Result<Self, &'static str> {
        match self {
            Self::Catalog(request, mark) => Ok(Self::Catalog(request.checked()?, mark)),
            Self::Council(request, mark) => Ok(Self::Council(request.checked()?, mark)),
            Self::Batch(requests, mark) => {
                if !(1..=MAX_BATCH).contains(&requests.len())
                    || requests.iter().any(|one| !one.is_batchable())
                {
                    return Err("implausible batch");
                }
                Ok(Self::Batch(
                    requests.into_iter().map(|one| one.checked()).collect::<Result<_, _>>()?,
                    mark,
                ))
            }
        }
    }
}

impl Message for Response {
    fn checked(self) -> Result<Self, &'static str> {
        match self {
            Self::Catalog(response, mark) => Ok(Self::Catalog(response.checked()?, mark)),
            Self::Council(response, mark) => Ok(Self::Council(response.checked()?, mark)),
            Self::Batch(answers, mark) => {
                Ok(Self::Batch(answers.into_iter().map(|one| one.checked()).collect::<Result<_, _>>()?, mark))
            }
        }
    }
}
