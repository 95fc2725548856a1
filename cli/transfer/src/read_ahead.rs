//! Bounds the chunks that all files of this process hold in memory.
//!
//! A file may always hold one chunk, and takes further ones only while the budget has room. So no file waits for another.

use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The most chunks of one file.
const MAX_CHUNKS: usize = 6;

/// A chunk that is larger than the budget takes all of it.
const BUDGET_BYTES: u32 = 32 << 20;

static BUDGET: Semaphore = Semaphore::const_new(BUDGET_BYTES as usize);

/// The running work on the next chunks of one file, which yields its results in order.
pub struct ReadAhead<'a, T> {
    running: FuturesOrdered<BoxFuture<'a, T>>,
    /// One for each chunk after the first.
    shares: Vec<SemaphorePermit<'static>>,
}

impl<'a, T> ReadAhead<'a, T> {
    pub fn new() -> Self {
        Self { running: FuturesOrdered::new(), shares: Vec::new() }
    }

    /// Reserves memory for one more chunk, and returns whether there was room.
    pub fn try_reserve(&mut self, bytes: u64) -> bool {
        if self.running.is_empty() {
            return true;
        }
        if self.running.len() >= MAX_CHUNKS {
            return false;
        }
        let permits = bytes.min(BUDGET_BYTES.into()) as u32;
        let Ok(share) = BUDGET.try_acquire_many(permits) else { return false };
        self.shares.push(share);
        true
    }

    pub fn push(&mut self, work: impl Future<Output = T> + Send + 'a) {
        self.running.push_back(work.boxed());
    }

    pub async fn pop(&mut self) -> Option<T> {
        let result = self.running.next().await;
        if !self.shares.is_empty() {
            drop(self.shares.remove(0));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(chunk_bytes: u64) -> ReadAhead<'static, ()> {
        let mut ahead = ReadAhead::new();
        while ahead.try_reserve(chunk_bytes) {
            ahead.push(async {});
        }
        ahead
    }

    #[tokio::test]
    async fn files_share_the_budget_and_each_gets_one_chunk() {
        let mut files = [4 << 20; 4].map(filled);
        assert_eq!(files.each_ref().map(|file| file.running.len()), [MAX_CHUNKS, 4, 1, 1]);
        files[0].pop().await;
        assert!(files[3].try_reserve(4 << 20));
        drop(files);
        assert_eq!(filled(64 << 20).running.len(), 2);
    }
}
