//! Single-decree Paxos for the roster after a given one (L. Lamport, *Paxos Made Simple*, 2001).
//!
//! One instance per number: the members of n decide the one [`Change`] that makes n+1. Invariants:
//! an acceptor's state is durable before its answer leaves; a proposer promises itself its ballot
//! before it sends it, so a restarted one never reuses a ballot; a proposer that finds an accepted
//! value proposes the one of the highest ballot and no other.

use std::collections::BTreeSet;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use minicbor::{Decode, Encode};

use super::Change;

/// Paxos ballot: the counter, then the proposer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct Ballot {
    /// Raised above every ballot the proposer has met.
    #[n(0)]
    pub counter: u64,
    /// The proposer: no two share a ballot.
    #[n(1)]
    pub node: NodeId,
}

/// An accepted value with its ballot.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Vote {
    #[n(0)]
    pub ballot: Ballot,
    /// The value.
    #[n(1)]
    pub change: Change,
}

/// The durable state of the Paxos acceptor for the roster after `base`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Acceptor {
    /// The roster whose members decide.
    #[n(0)]
    pub base: u64,
    /// Lower ballots are rejected.
    #[n(1)]
    pub promised: Option<Ballot>,
    /// The last accepted value.
    #[n(2)]
    pub accepted: Option<Vote>,
}

impl Acceptor {
    pub fn new(base: u64) -> Self {
        Self { base, ..Self::default() }
    }

    /// Phase 1: promises `ballot`, or says which higher one was promised.
    pub fn prepare(&mut self, ballot: Ballot) -> Result<Option<Vote>, Ballot> {
        self.promise(ballot)?;
        Ok(self.accepted.clone())
    }

    /// Phase 2: accepts, or says which higher ballot was promised.
    pub fn accept(&mut self, ballot: Ballot, change: Change) -> Result<(), Ballot> {
        self.promise(ballot)?;
        self.accepted = Some(Vote { ballot, change });
        Ok(())
    }

    fn promise(&mut self, ballot: Ballot) -> Result<(), Ballot> {
        match self.promised {
            Some(promised) if promised > ballot => Err(promised),
            _ => {
                self.promised = Some(ballot);
                Ok(())
            }
        }
    }
}

/// The Paxos proposer for one ballot.
#[derive(Clone, Debug)]
pub(super) struct Proposer {
    pub base: u64,
    pub ballot: Ballot,
    pub change: Change,
    /// Whether `change` is this node's own value, and not one that an acceptor reported.
    pub fresh: bool,
    pub deadline: Instant,
    pub members: BTreeSet<NodeId>,
    /// Whether a majority has promised.
    pub accepting: bool,
    highest: Option<Vote>,
    /// The acceptors that have promised, or in phase 2, accepted.
    agreed: BTreeSet<NodeId>,
    /// The acceptors that failed or refused in this phase.
    lost: BTreeSet<NodeId>,
}

/// The proposer's next step after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// More answers are needed.
    Waiting,
    /// A majority has promised: send [`Proposer::change`] to all to accept.
    Accept,
    /// A majority has accepted.
    Decided,
}

impl Proposer {
    pub fn new(
        base: u64,
        ballot: Ballot,
        change: Change,
        members: BTreeSet<NodeId>,
        deadline: Instant,
    ) -> Self {
        Self {
            base,
            ballot,
            change,
            fresh: true,
            deadline,
            members,
            accepting: false,
            highest: None,
            agreed: BTreeSet::new(),
            lost: BTreeSet::new(),
        }
    }

    fn majority(&self) -> usize {
        self.members.len() / 2 + 1
    }

    /// A member promised. A repeated promise counts once.
    pub fn handle_promise(&mut self, from: NodeId, vote: Option<Vote>) -> Progress {
        if self.accepting || !self.members.contains(&from) {
            return Progress::Waiting;
        }
        if let Some(vote) = vote
            && self.highest.as_ref().is_none_or(|h| h.ballot < vote.ballot)
        {
            self.highest = Some(vote);
        }
        self.agreed.insert(from);
        if self.agreed.len() < self.majority() {
            return Progress::Waiting;
        }
        self.accepting = true;
        self.agreed.clear();
        self.lost.clear();
        if let Some(vote) = self.highest.take() {
            self.fresh = false;
            self.change = vote.change;
        }
        Progress::Accept
    }

    /// A member accepted. A repeated answer counts once.
    pub fn handle_accepted(&mut self, from: NodeId) -> Progress {
        if !self.accepting || !self.members.contains(&from) {
            return Progress::Waiting;
        }
        self.agreed.insert(from);
        if self.agreed.len() >= self.majority() { Progress::Decided } else { Progress::Waiting }
    }

    /// Records an acceptor that failed or refused. Returns whether a majority has become impossible.
    pub fn handle_loss(&mut self, from: NodeId) -> bool {
        if self.members.contains(&from) && !self.agreed.contains(&from) {
            self.lost.insert(from);
        }
        self.members.len() - self.lost.len() < self.majority()
    }
}
