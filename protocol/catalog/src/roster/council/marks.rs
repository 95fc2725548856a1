//! The other members' marks, as this node remembers them. A mark grows with each commit of its database.
//!
//! One write raises every member's mark, so a commit for each mark would make the commits grow with the square of the members.
//! In a large roster a mark counts at once, but is stored with the next commit, at a clean stop, or after [`STORE_WITHIN`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use crate::roster::message::Mark;
use crate::storage::{Result, Storage, Table, to_record};

/// Up to this many members each mark is stored at once, because one or two witnesses decide whether a database is the latest.
const FEW_MEMBERS: usize = 5;

/// How long a mark waits for another commit.
const STORE_WITHIN: Duration = Duration::from_secs(30);

/// The greatest mark of each member.
#[derive(Debug, Default)]
pub(super) struct Marks {
    by_member: BTreeMap<NodeId, Mark>,
    unstored: BTreeSet<NodeId>,
    store_at: Option<Instant>,
}

impl Marks {
    pub fn load(storage: &dyn Storage) -> Result<Self> {
        let mut marks = Self::default();
        for (key, value) in storage.records(Table::Mark)? {
            let node = std::str::from_utf8(&key).ok().and_then(|text| text.parse().ok());
            if let (Some(node), Ok(mark)) = (node, minicbor::decode(&value)) {
                marks.by_member.insert(node, mark);
            }
        }
        Ok(marks)
    }

    pub fn get(&self, node: &NodeId) -> Option<&Mark> {
        self.by_member.get(node)
    }

    /// Records a newer mark. `members` is the size of the roster.
    pub fn insert(&mut self, now: Instant, node: NodeId, mark: Mark, members: usize) {
        self.by_member.insert(node, mark);
        self.unstored.insert(node);
        self.store_at.get_or_insert(if members <= FEW_MEMBERS { now } else { now + STORE_WITHIN });
    }

    /// Forgets the members that `keep` rejects.
    pub fn retain(&mut self, storage: &mut dyn Storage, keep: impl Fn(&NodeId) -> bool) -> Result<()> {
        for (node, _) in self.by_member.extract_if(.., |node, _| !keep(node)) {
            self.unstored.remove(&node);
            storage.put_record(Table::Mark, node.as_str().as_bytes(), None)?;
        }
        Ok(())
    }

    /// Stores the new marks if one has waited long enough, and returns the number of writes.
    pub fn store_if_due(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<usize> {
        if self.store_at.is_some_and(|at| at <= now) { self.store(storage) } else { Ok(0) }
    }

    /// Stores the new marks, and returns the number of writes.
    pub fn store(&mut self, storage: &mut dyn Storage) -> Result<usize> {
        self.store_at = None;
        let unstored = std::mem::take(&mut self.unstored);
        for node in &unstored {
            storage.put_record(
                Table::Mark,
                node.as_str().as_bytes(),
                Some(&to_record(self.by_member[node])),
            )?;
        }
        Ok(unstored.len())
    }
}
