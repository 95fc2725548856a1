//! Which machines have joined since the receiver was last told.
//!
//! A join is an event, not a problem: it is announced at once, and has no end. Its notice lists the members that the
//! receiver knows of. A machine that rejoins has a new database id, so it is found even if no check saw it leave.

use std::collections::BTreeMap;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use crate::records::{Notice, RosterMembers};

/// The most joins that wait in memory. Further ones are found once these are announced.
pub const MAX_PENDING_JOINS: usize = 256;

/// The most machines that one message names.
const MAX_NAMED: usize = 10;

#[derive(Debug)]
struct PendingJoin {
    database: DatabaseId,
    since: Instant,
    is_return: bool,
}

/// The joins that are not announced yet. One stays although its machine is removed again.
#[derive(Debug, Default)]
pub struct PendingJoins {
    roster: RosterMembers,
    joins: BTreeMap<NodeId, PendingJoin>,
}

/// The content of one message about joins.
#[derive(Debug)]
pub struct JoinReport {
    pub sentences: Vec<String>,
    /// The members that the receiver knows of afterwards.
    pub known: RosterMembers,
    pub supersedes: Vec<u64>,
}

impl PendingJoins {
    /// Compares the roster with the current notices. Of concurrent notices, each must list a member: one may be the
    /// first notice of the newcomer itself, for which no message was sent.
    pub fn observe(&mut self, now: Instant, roster: RosterMembers, notices: &[&Notice]) {
        self.roster = roster;
        let lists = || notices.iter().filter_map(|notice| notice.roster.as_ref());
        self.joins.retain(|node, join| lists().any(|list| !list.binds(node, join.database)));
        for (node, &database) in &self.roster.members {
            let pending = self.joins.get(node);
            let is_pending = pending.is_some_and(|join| join.database == database);
            let has_room = pending.is_some() || self.joins.len() < MAX_PENDING_JOINS;
            if !is_pending && has_room && self.is_unknown(node, database, notices) {
                let is_return = lists().any(|list| list.members.get(node).is_some_and(|it| *it != database));
                self.joins.insert(*node, PendingJoin { database, since: now, is_return });
            }
        }
    }

    /// The members from which to count joins if there is no notice: those of the last check, or else of `roster`.
    pub fn baseline(&self, roster: &RosterMembers) -> RosterMembers {
        let mut known = if self.roster.members.is_empty() { roster.clone() } else { self.roster.clone() };
        known.members.retain(|node, _| !self.joins.contains_key(node));
        known
    }

    pub fn waiting_since(&self) -> Option<Instant> {
        self.joins.values().map(|join| join.since).min()
    }

    pub fn report(&self, notices: &[&Notice]) -> JoinReport {
        let mut known = self.roster.clone();
        known.members.retain(|node, database| !self.is_unknown(node, *database, notices));
        let mut sentences = Vec::new();
        for (node, join) in self.joins.iter().take(MAX_NAMED) {
            let verb = if join.is_return { "rejoined" } else { "joined" };
            sentences.push(format!("{node} has {verb} the cluster."));
            known.members.insert(*node, join.database);
        }
        JoinReport { sentences, known, supersedes: notices.iter().map(|notice| notice.id).collect() }
    }

    /// A notice of a later roster proves nothing, since it also lacks the members that were removed meanwhile.
    fn is_unknown(&self, node: &NodeId, database: DatabaseId, notices: &[&Notice]) -> bool {
        let mut lists = notices.iter().filter_map(|notice| notice.roster.as_ref());
        lists.any(|list| list.number <= self.roster.number && !list.binds(node, database))
    }
}
