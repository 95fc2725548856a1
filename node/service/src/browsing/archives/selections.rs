//! Keeps the selections that are too long for an archive's address.
//!
//! The address then names this node and the selection's hash, and any other member asks this node for it. Selections are
//! only in memory, and the oldest give way to new ones.

use std::collections::VecDeque;
use std::time::Duration;

use kepler_api::wire::Question;
use kepler_replication::Handles;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::node_id::NodeId;
use parking_lot::Mutex;

use crate::storage::members::send_question;

/// The most bytes of all selections.
const MEMORY_BYTES: usize = 8 << 20;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Separates the node from the hash. It occurs neither in these nor in an encoded selection.
const SEPARATOR: char = '~';

pub(crate) struct LongSelections {
    handles: Handles,
    kept: Mutex<SelectionQueue>,
}

impl LongSelections {
    pub(crate) fn new(handles: &Handles) -> Self {
        Self { handles: handles.clone(), kept: Mutex::default() }
    }

    /// Keeps an encoded selection, and returns the reference that stands for it in an address.
    pub(crate) fn keep(&self, selection: String) -> String {
        let hash = self.kept.lock().push(selection);
        format!("{}{SEPARATOR}{hash}", self.handles.me)
    }

    /// The encoded selection that `text` is or refers to; `None` if its node has lost it or does not answer.
    pub(crate) async fn resolve(&self, text: String) -> Option<String> {
        let Some((node, hash)) = text.split_once(SEPARATOR) else { return Some(text) };
        let node: NodeId = node.parse().ok()?;
        let hash: ChunkId = hash.parse().ok()?;
        if node == self.handles.me {
            return self.own(hash);
        }
        let question = Question::ArchiveSelection(hash);
        let answer = send_question(&self.handles.swarm, node, &question, ANSWER_WITHIN).await.ok()?;
        minicbor::decode::<Option<String>>(&answer).ok()?
    }

    /// A selection that this node keeps.
    pub(crate) fn own(&self, hash: ChunkId) -> Option<String> {
        self.kept.lock().get(hash).cloned()
    }
}

/// Selections with their hashes, the oldest first.
#[derive(Default)]
struct SelectionQueue(VecDeque<(ChunkId, String)>);

impl SelectionQueue {
    fn push(&mut self, selection: String) -> ChunkId {
        let hash = ChunkId::of(Codec::Raw, selection.as_bytes());
        self.0.retain(|(other, _)| *other != hash);
        self.0.push_back((hash, selection));
        while self.0.iter().map(|(_, selection)| selection.len()).sum::<usize>() > MEMORY_BYTES {
            self.0.pop_front();
        }
        hash
    }

    fn get(&self, hash: ChunkId) -> Option<&String> {
        self.0.iter().find(|(other, _)| *other == hash).map(|(_, selection)| selection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_selection_that_was_not_asked_for_longest_gives_way() {
        let mut queue = SelectionQueue::default();
        let [a, b, _, c] = ["a", "b", "a", "c"].map(|letter| queue.push(letter.repeat(MEMORY_BYTES / 2)));
        assert_eq!([a, b, c].map(|hash| queue.get(hash).is_some()), [true, false, true]);
    }
}
