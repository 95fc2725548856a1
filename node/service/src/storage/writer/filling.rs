//! Limits how many uploads fill a leaf at once. The others are not read meanwhile, which slows their senders down.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// The uploads that may buffer more than [`FREE_BYTES`].
const TURNS: usize = 24;
const FREE_BYTES: usize = 256 << 10;

/// A sender that takes this long for one leaf loses its turn and needs none again, so slow senders cannot block the others.
const SLOW_AFTER: Duration = Duration::from_secs(15);

/// The turns of a node.
pub(super) struct FillTurns(Arc<Semaphore>);

impl FillTurns {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(TURNS)))
    }

    /// An upload that has `announced` more than [`FREE_BYTES`] needs a turn as soon as it has sent anything.
    pub fn reader(&self, announced: u64) -> PacedReader {
        let free_bytes = if announced > FREE_BYTES as u64 { 0 } else { FREE_BYTES };
        PacedReader { turns: Some(self.0.clone()), turn: None, free_bytes }
    }
}

/// Reads the bodies of one upload.
pub(super) struct PacedReader {
    /// `None` once the sender has been slow.
    turns: Option<Arc<Semaphore>>,
    /// With its beginning.
    turn: Option<(OwnedSemaphorePermit, Instant)>,
    /// What it may buffer without a turn.
    free_bytes: usize,
}

impl PacedReader {
    /// The next piece of `body`, for a leaf that has `buffered` bytes.
    pub async fn next<S: Stream + Unpin>(&mut self, body: &mut S, buffered: usize) -> Option<S::Item> {
        if buffered > self.free_bytes
            && let (Some(turns), None) = (&self.turns, &self.turn)
        {
            self.turn = turns.clone().acquire_owned().await.ok().map(|permit| (permit, Instant::now()));
        }
        if let Some((_, began)) = &self.turn {
            match timeout(SLOW_AFTER.saturating_sub(began.elapsed()), body.next()).await {
                Ok(piece) => return piece,
                Err(_) => (self.turns, self.turn) = (None, None),
            }
        }
        body.next().await
    }

    /// Ends the turn, because its leaf has its share of the memory for placement.
    pub fn end_turn(&mut self) {
        self.turn = None;
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, stream};

    use super::*;

    const LARGE: usize = FREE_BYTES + 1;

    async fn all_turns(turns: &FillTurns) -> Vec<PacedReader> {
        let mut readers = Vec::from_iter((0..TURNS).map(|_| turns.reader(0)));
        for reader in &mut readers {
            reader.next(&mut stream::repeat(()), LARGE).await;
        }
        readers
    }

    fn is_read(turns: &FillTurns, buffered: usize) -> bool {
        turns.reader(0).next(&mut stream::repeat(()), buffered).now_or_never().is_some()
    }

    #[tokio::test]
    async fn beyond_the_turns_only_small_uploads_are_read() {
        let turns = FillTurns::new();
        let mut readers = all_turns(&turns).await;
        assert!(is_read(&turns, FREE_BYTES) && !is_read(&turns, LARGE));
        readers[0].end_turn();
        assert!(is_read(&turns, LARGE));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_sender_gives_its_turn_up_and_is_still_read() {
        let turns = FillTurns::new();
        let mut slow = all_turns(&turns).await;
        let mut late = stream::once(tokio::time::sleep(SLOW_AFTER * 2)).boxed();
        assert!(slow[0].next(&mut late, LARGE).await.is_some());
        assert!(slow[0].next(&mut stream::repeat(()), LARGE).await.is_some());
        assert!(is_read(&turns, LARGE));
    }
}
