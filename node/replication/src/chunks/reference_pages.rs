//! Sends the references of concurrent writes to a node in one request.
//!
//! A folder job has hundreds of writes in flight, most of them of one chunk. The first reference leaves at once, and those
//! that arrive while it is answered form the next page. The catalog's limit on open writes bounds what can wait.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_net::swarm::MAX_REFERENCES;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use tokio::sync::oneshot;
use tracing::debug;

use super::Chunks;
use crate::Handles;

/// The longest wait for the previous page, so that the delays of a distant or silent node do not add up.
const NEXT_PAGE_WITHIN: Duration = Duration::from_millis(10);

/// The references of one write.
struct ReferenceRequest {
    ids: Vec<ChunkId>,
    dot: Dot,
    /// Dropped if the node fails.
    answer: oneshot::Sender<Vec<bool>>,
}

/// The requests for each node. A node has an entry for as long as a task sends its pages.
#[derive(Default)]
pub(super) struct WaitingReferences(BTreeMap<NodeId, VecDeque<ReferenceRequest>>);

impl WaitingReferences {
    /// Queues a request, and returns whether a task must be started for the node.
    fn push(&mut self, node: NodeId, request: ReferenceRequest) -> bool {
        debug_assert!(request.ids.len() <= MAX_REFERENCES, "a request fits into a page");
        let is_idle = !self.0.contains_key(&node);
        self.0.entry(node).or_default().push_back(request);
        is_idle
    }

    /// Takes the requests of the next page. If there are none, the node's task must end.
    fn next_page(&mut self, node: NodeId) -> Vec<ReferenceRequest> {
        let waiting = self.0.entry(node).or_default();
        let mut page = Vec::new();
        let mut room = MAX_REFERENCES;
        while let Some(request) = waiting.pop_front_if(|request| request.ids.len() <= room) {
            room -= request.ids.len();
            page.push(request);
        }
        if page.is_empty() {
            self.0.remove(&node);
        }
        page
    }
}

impl Chunks {
    /// Adds a reference to at most [`MAX_REFERENCES`] copies on a node, and returns which took it; `None` if the node failed.
    pub(super) async fn refer_in_page(&self, node: NodeId, ids: Vec<ChunkId>, dot: Dot) -> Option<Vec<bool>> {
        let (answer, answered) = oneshot::channel();
        if self.shared.references.lock().push(node, ReferenceRequest { ids, dot, answer }) {
            self.handles.tasks.spawn(self.clone().send_pages(node));
        }
        answered.await.ok()
    }

    async fn send_pages(self, node: NodeId) {
        loop {
            // Lets the other writes that are ready join the page.
            tokio::task::yield_now().await;
            let requests = self.shared.references.lock().next_page(node);
            if requests.is_empty() {
                return;
            }
            let sending = self.handles.tasks.spawn(self.clone().send_page(node, requests));
            let _ = tokio::time::timeout(NEXT_PAGE_WITHIN, sending).await;
        }
    }

    async fn send_page(self, node: NodeId, requests: Vec<ReferenceRequest>) {
        let Handles { me, store, swarm, .. } = &self.handles;
        let page: Vec<(ChunkId, Dot)> =
            requests.iter().flat_map(|request| request.ids.iter().map(|id| (*id, request.dot))).collect();
        let result = match node == *me {
            true => store.chunks().refer_page(page).await.map_err(anyhow::Error::from),
            false => swarm.refer_page(node, &page).await.map_err(anyhow::Error::from),
        };
        let mut referred = match result {
            Ok(referred) => referred.into_iter(),
            Err(error) => return debug!(peer = %node, %error, "references were not added"),
        };
        for ReferenceRequest { ids, answer, .. } in requests {
            // The write may have ended meanwhile.
            let _ = answer.send(referred.by_ref().take(ids.len()).collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(chunks: usize) -> ReferenceRequest {
        let dot = "a.0000000000000001.1".parse().unwrap();
        ReferenceRequest { ids: vec![ChunkId::LEAST; chunks], dot, answer: oneshot::channel().0 }
    }

    #[test]
    fn one_task_sends_the_requests_for_a_node_in_full_pages() {
        let node = "a".parse().unwrap();
        let mut waiting = WaitingReferences::default();
        let starts =
            [1, MAX_REFERENCES - 1, 1, MAX_REFERENCES].map(|chunks| waiting.push(node, request(chunks)));
        assert_eq!(starts, [true, false, false, false]);
        assert_eq!([(); 4].map(|()| waiting.next_page(node).len()), [2, 1, 1, 0]);
        assert!(waiting.push(node, request(1)), "the task has ended");
    }
}
