//! Admission: which roster changes this node accepts, judged by its own observations.
//!
//! A new node may join. A member's entry may be replaced under the same key, or under another key once it is dead. A
//! member is removed if it left, was silent for `forget_after`, or an operator forgets it. An acceptor refuses to
//! remove a member as dead that it heard from within that time, or to forget one that it sees alive. A fenced member is
//! never silent. Times are this
//! process's running time, so a restart resets them.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::{State, View};

use super::recoding;
use super::{Change, Entry, MAX_MEMBERS, Reason, Roster};

/// The longest silence that is required of a dead member before another key may take over its id.
const TAKEOVER_QUIET: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct GossipEntry {
    state: State,
    key: [u8; 32],
    /// A fenced member is dead in the view, but not silent.
    is_fenced: bool,
    /// When it was last seen reachable or fenced.
    live_at: Instant,
}

/// When a member was heard from directly.
#[derive(Debug, Default)]
struct ContactTimes {
    /// The last message from each database that the current or previous roster binds it to.
    bound: BTreeMap<DatabaseId, Instant>,
    /// The last message from any other database under the member's key.
    other: Option<Instant>,
}

/// The liveness of other nodes, from their direct messages and from gossip.
#[derive(Debug)]
pub(super) struct Presence {
    me: NodeId,
    /// The silence after which a member is given up.
    forget_after: Duration,
    opened: Instant,
    heard: BTreeMap<NodeId, ContactTimes>,
    view: BTreeMap<NodeId, GossipEntry>,
}

impl Presence {
    pub const fn new(me: NodeId, forget_after: Duration, now: Instant) -> Self {
        Self { me, forget_after, opened: now, heard: BTreeMap::new(), view: BTreeMap::new() }
    }

    /// Records a direct message under a member's key. `bound` is whether the roster binds the member to `database`.
    pub fn handle_heard(&mut self, now: Instant, node: NodeId, database: DatabaseId, bound: bool) {
        let heard = self.heard.entry(node).or_default();
        if bound {
            heard.bound.insert(database, now);
        } else {
            heard.other = Some(now);
        }
    }

    /// What gossip shows of a node under this key.
    fn seen(&self, node: &NodeId, key: &[u8; 32]) -> Option<&GossipEntry> {
        self.view.get(node).filter(|seen| seen.key == *key)
    }

    /// When the member as bound by `entry` was last heard from.
    fn last_heard(&self, node: &NodeId, entry: &Entry) -> Option<Instant> {
        self.heard.get(node)?.bound.get(&entry.database).copied()
    }

    /// Gossip's view changed.
    pub fn handle_view(&mut self, now: Instant, view: &View) {
        let mut next = BTreeMap::new();
        for member in view.members().take(4 * MAX_MEMBERS) {
            let state = member.state;
            let key = member.metadata.key;
            let is_fenced = view.is_fenced(&member.id);
            let live_at = match self.view.get(&member.id) {
                _ if state.is_reachable() => now,
                // It counts as live until this node saw it become unreachable.
                Some(before) if !before.state.is_reachable() && !before.is_fenced => before.live_at,
                Some(_) => now,
                None => self.opened,
            };
            next.insert(member.id, GossipEntry { state, key, is_fenced, live_at });
        }
        self.view = next;
    }

    /// Forgets the databases that `keep` rejects, and the nodes that have none left.
    pub fn retain(&mut self, keep: impl Fn(&NodeId, DatabaseId) -> bool) {
        self.heard.retain(|id, heard| {
            heard.bound.retain(|database, _| keep(id, *database));
            !heard.bound.is_empty()
        });
    }

    /// The other nodes that gossip shows as reachable.
    pub fn reachable(&self) -> impl Iterator<Item = NodeId> {
        self.view.iter().filter(|(id, seen)| seen.state.is_reachable() && **id != self.me).map(|(id, _)| *id)
    }

    /// Whether gossip shows another node that is admitted and ready.
    pub fn any_is_ready(&self) -> bool {
        self.view
            .iter()
            .any(|(id, seen)| seen.state.is_reachable() && seen.state != State::Joining && *id != self.me)
    }

    /// Whether gossip shows this node as leaving or left.
    pub fn leaving(&self) -> bool {
        self.view.get(&self.me).is_some_and(|seen| seen.state.is_departing())
    }

    /// Whether a member has lost the database of `entry`, because its latest message came from another. Gossip cannot
    /// tell.
    fn has_lost(&self, node: &NodeId, entry: &Entry) -> bool {
        let Some(heard) = self.heard.get(node) else { return false };
        // The present roster may bind the other one already.
        let bound = heard.bound.iter().filter(|(database, _)| **database != entry.database);
        let other = heard.other.into_iter().chain(bound.map(|(_, at)| *at)).max();
        other.is_some_and(|other| self.last_heard(node, entry).is_none_or(|last| last < other))
    }

    /// Whether gossip shows the member with its own key and, as far as known, its own database.
    pub fn sees_live(&self, node: &NodeId, entry: &Entry) -> bool {
        let is_up = || self.seen(node, &entry.key).is_some_and(|seen| seen.state.is_reachable());
        *node == self.me || !self.has_lost(node, entry) && is_up()
    }

    /// Whether the member is live, and this process has heard from it. After a start, gossip alone may be outdated.
    pub fn has_returned(&self, node: &NodeId, entry: &Entry) -> bool {
        self.sees_live(node, entry) && self.last_heard(node, entry).is_some()
    }

    /// The identity key with which gossip shows a node.
    pub fn key(&self, node: &NodeId) -> Option<[u8; 32]> {
        self.view.get(node).map(|seen| seen.key)
    }

    /// Whether the member announced that it left.
    pub fn has_left(&self, node: &NodeId, entry: &Entry) -> bool {
        self.seen(node, &entry.key).is_some_and(|seen| seen.state == State::Left)
    }

    /// Whether the member announces that it is leaving or has left. It may then propose its own removal.
    pub fn resigns(&self, node: &NodeId, entry: &Entry) -> bool {
        self.seen(node, &entry.key).is_some_and(|seen| seen.state.is_departing())
    }

    /// How long the member, with the key and database of `entry`, has been silent.
    fn silent_for(&self, now: Instant, node: &NodeId, entry: &Entry) -> Duration {
        if self.sees_live(node, entry) || self.seen(node, &entry.key).is_some_and(|seen| seen.is_fenced) {
            return Duration::ZERO;
        }
        // Both times are no earlier than the start of this process.
        let heard = self.last_heard(node, entry).unwrap_or(self.opened);
        let seen = self.seen(node, &entry.key).filter(|_| !self.has_lost(node, entry));
        let seen = seen.map_or(self.opened, |seen| seen.live_at);
        now.since(heard.max(seen))
    }

    /// Whether the member of `entry` has been silent for `forget_after`.
    pub fn is_silent(&self, now: Instant, node: &NodeId, entry: &Entry) -> bool {
        self.silent_for(now, node, entry) >= self.forget_after
    }

    /// Whether the member of `entry` can no longer confirm a roster: it is silent, or has lost its database.
    pub fn is_given_up(&self, now: Instant, node: &NodeId, entry: &Entry) -> bool {
        self.has_lost(node, entry) || self.is_silent(now, node, entry)
    }

    /// Whether the member of `entry` seems permanently lost: it is silent, or its id is live with another database or
    /// key.
    pub fn seems_lost(&self, now: Instant, node: &NodeId, entry: &Entry) -> bool {
        let replaced =
            !self.sees_live(node, entry) && self.view.get(node).is_some_and(|seen| seen.state.is_reachable());
        replaced || self.is_silent(now, node, entry)
    }

    /// `Ok` if this node accepts `change` as the successor of `roster`, otherwise the reason.
    pub fn judge(&self, now: Instant, roster: &Roster, change: &Change) -> Result<(), String> {
        if let Some(redundancy) = change.redundancy {
            if change.is_granted_by(roster) {
                return Err(format!("the redundancy is already {redundancy}"));
            }
            let is_departing = |node: &NodeId, entry: &Entry| self.resigns(node, entry);
            return recoding::check(roster, redundancy, is_departing).map_err(|unfit| unfit.to_string());
        }
        let node = change.node;
        let bound = roster.members.get(&node);
        match (&change.entry, bound, change.reason) {
            (Some(_), None, Reason::Admitted) if roster.members.len() >= MAX_MEMBERS => {
                Err(format!("the roster is full: it has {MAX_MEMBERS} members"))
            }
            (Some(_), None, Reason::Admitted) => Ok(()),
            (Some(entry), Some(bound), Reason::Admitted) if entry == bound => {
                Err(format!("{node} is already bound to this database"))
            }
            (Some(entry), Some(bound), Reason::Admitted) => {
                let quiet = TAKEOVER_QUIET.min(self.forget_after / 4);
                let last = self.last_heard(&node, bound).unwrap_or(self.opened);
                let dead = !self.sees_live(&node, bound) && now.since(last) >= quiet;
                if entry.key == bound.key || dead {
                    Ok(())
                } else {
                    Err(format!("the node id {node} is in use by a live member with another identity key"))
                }
            }
            (None, Some(_), _) if roster.members.len() == 1 => {
                Err("the last member of a roster cannot be removed".into())
            }
            (None, Some(bound), Reason::Left) if self.resigns(&node, bound) => Ok(()),
            (None, Some(bound), Reason::Dead) => {
                let silent = self.silent_for(now, &node, bound);
                if silent >= self.forget_after {
                    Ok(())
                } else {
                    Err(format!("{node} was heard from {} s ago", silent.as_secs()))
                }
            }
            (None, Some(bound), Reason::Forgotten) if self.sees_live(&node, bound) => {
                Err(format!("{node} is seen alive"))
            }
            (None, Some(_), Reason::Forgotten) => Ok(()),
            _ => Err(format!("{node} is not a member, or has not announced that it left")),
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_testkit::samples::member;
    use kepler_types::level::OLDEST_PEER;

    use super::*;

    #[test]
    fn a_fenced_member_is_not_live_and_its_silence_begins_only_when_it_stops() {
        const DAY: Duration = Duration::from_secs(86_400);
        let mut old = member("old", State::Alive);
        old.metadata.level = OLDEST_PEER - 1;
        let entry = Entry { key: old.metadata.key, database: DatabaseId([1; 16]), zone: None, capacity: 1 };
        let mut presence = Presence::new("me".parse().unwrap(), DAY, Instant::ZERO);
        presence.handle_view(Instant::ZERO, &View::without_ring([old.clone()]));
        let stopped = Instant::ZERO + DAY * 2;
        assert!(!presence.sees_live(&old.id, &entry) && !presence.is_silent(stopped, &old.id, &entry));

        old.state = State::Dead;
        presence.handle_view(stopped, &View::without_ring([old.clone()]));
        assert!(!presence.is_silent(stopped + DAY / 2, &old.id, &entry));
        assert!(presence.is_silent(stopped + DAY, &old.id, &entry));
    }
}
