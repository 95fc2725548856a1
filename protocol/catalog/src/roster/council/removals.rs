//! The removals that an operator has requested with `forget`, and what a change of the roster waits for.
//!
//! A removal is stored on the node that accepted it. It ends when the roster no longer binds the member's database, when
//! the member returns, or when the operator cancels it. Until then it is proposed, and no floor waits for that member.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Council;
use super::held::REMOVALS;
use super::propose::{OperatorRefused, REPEAT_WITHIN};
use crate::roster::{Change, Reason};
use crate::storage::{Result, Storage};

/// The removals that this node has accepted and that are not done yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRemovals {
    /// The members; at least one.
    pub members: BTreeSet<NodeId>,
    /// Why they are still on the roster.
    pub cause: String,
}

impl Council {
    /// Requests the removal of a permanently lost member. Inner `Ok`: the request is stored.
    pub fn forget(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        node: NodeId,
    ) -> Result<Result<(), OperatorRefused>> {
        self.advance(now);
        let ready = self.standing().map_err(OperatorRefused::NotReady);
        if let Err(refused) = ready.and_then(|()| self.check_gone(node)) {
            return Ok(Err(refused));
        }
        let database = self.roster().expect("a node with standing has a roster").members[&node].database;
        self.removals.insert(node, database);
        self.store_removals(storage)?;
        self.queue_change(Change::member(node, None, Reason::Forgotten), Duration::ZERO, REPEAT_WITHIN);
        self.drive(storage)?;
        Ok(Ok(()))
    }

    /// Cancels the removals of all `nodes`, or of none.
    pub fn cancel_forget(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<Result<(), OperatorRefused>> {
        self.advance(now);
        if let Some(node) = nodes.iter().find(|node| !self.removals.contains_key(node)) {
            return Ok(Err(OperatorRefused::NoRemoval(*node)));
        }
        // Any later proposer may have to complete an accepted change.
        if let Some(vote) = &self.acceptor.accepted
            && vote.change.reason == Reason::Forgotten
            && nodes.contains(&vote.change.node)
        {
            return Ok(Err(OperatorRefused::RemovalVoted(vote.change.node)));
        }
        self.end_removals(storage, nodes)?;
        self.drive(storage)?;
        Ok(Ok(()))
    }

    /// The removals that wait on this node, if any.
    pub fn pending_removals(&self) -> Option<PendingRemovals> {
        if self.removals.is_empty() {
            return None;
        }
        Some(PendingRemovals {
            members: self.removals.keys().copied().collect(),
            cause: self.why_undecided(),
        })
    }

    /// Why a change that this node wants is not decided yet.
    pub fn why_undecided(&self) -> String {
        let cause = self.why_floor_stalls().or_else(|| self.standing().err());
        cause.unwrap_or_else(|| "no majority of the members has voted for it yet".to_owned())
    }

    /// Ends the removals that are done or have lapsed, and tells the floor of the others.
    pub(super) fn review_removals(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let mut ended = BTreeSet::new();
        for (node, database) in &self.removals {
            let entry = self.roster().and_then(|roster| roster.members.get(node));
            if entry
                .is_none_or(|entry| entry.database != *database || self.presence.has_returned(node, entry))
            {
                ended.insert(*node);
            }
        }
        self.end_removals(storage, &ended)?;
        // An older copy of the database may have removals that were cancelled since.
        if self.proof.proved
            && let Some(held) = &mut self.held
        {
            held.floor.forgotten = self.removals.keys().copied().collect();
        }
        Ok(())
    }

    pub(super) fn end_removals(&mut self, storage: &mut dyn Storage, nodes: &BTreeSet<NodeId>) -> Result<()> {
        if nodes.is_empty() {
            return Ok(());
        }
        self.removals.retain(|node, _| !nodes.contains(node));
        self.proposing.withdraw(|change| change.reason == Reason::Forgotten && nodes.contains(&change.node));
        self.store_removals(storage)
    }

    fn store_removals(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let removals = self.removals.clone();
        self.put(storage, REMOVALS, &removals)
    }
}
