//! The capacities of the replicator's queues, and the sizes of its batches.

use super::message::MAX_CHUNKS;

/// How much a replicator remembers and handles at a time. Nodes use the defaults; tests lower them to exceed them quickly.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Queued replicas that other nodes lack.
    pub wants: usize,
    /// Small chunks that are sent to one node together.
    pub sent_together: usize,
    /// Queued chunks that this node lacks.
    pub fetches: usize,
    /// Surplus copies that wait to be released.
    pub releases: usize,
    /// Surplus copies that are released at a time.
    pub release_batch: usize,
    /// Unreferenced chunks that wait for garbage collection.
    pub garbage: usize,
    /// Jobs on stripes that wait.
    pub stripe_jobs: usize,
    /// Unreadable chunks that health lists by id; further ones are counted.
    pub listed_unreadable: usize,
    /// Chunks in one question to a peer. At most [`MAX_CHUNKS`], which the peer enforces, and at least the size of the
    /// store's pages, because one question may cover a whole page.
    pub chunks_per_question: usize,
    /// Chunks that a round lists for a peer without trying a sample first.
    pub listed_at_once: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            wants: 8_192,
            sent_together: 256,
            fetches: 4_096,
            releases: 4_096,
            release_batch: 256,
            garbage: 16_384,
            stripe_jobs: 4_096,
            listed_unreadable: 1_024,
            chunks_per_question: MAX_CHUNKS,
            listed_at_once: 32_768,
        }
    }
}
