//! Watches this node's wall clock for jumps ([`kepler_records::history::steady_clock`]).

use kepler_base::clock::wall_clock;
use kepler_records::history::calls::Time;
use kepler_records::history::steady_clock::{ClockReading, SteadyClock};
use kepler_store::{DatabaseError, Store};
use tokio::sync::Mutex;
use tracing::{info, warn};

/// The time that this node believes.
pub struct ClockWatch {
    store: Store,
    /// `None` until the stored offset was read.
    state: Mutex<Option<State>>,
}

struct State {
    clock: SteadyClock,
    saved: Option<i64>,
    is_ahead: bool,
}

impl ClockWatch {
    pub fn new(store: Store) -> Self {
        Self { store, state: Mutex::new(None) }
    }

    /// Reads the clock. Returns the believed time, and whether the clock is ahead of it.
    pub async fn read(&self) -> Result<(ClockReading, bool), DatabaseError> {
        let mut state = self.state.lock().await;
        let state = match &mut *state {
            Some(state) => state,
            unread => {
                let saved = self.store.clock_offset().await?;
                unread.insert(State { clock: SteadyClock::new(saved), saved, is_ahead: false })
            }
        };
        let (wall, at) = (wall_clock(), self.store.now());
        let believed = ClockReading { time: state.clock.read(wall, self.store.running()), at };
        let is_ahead = believed.doubts(Time { agreed: wall, own: wall }, at);
        match (std::mem::replace(&mut state.is_ahead, is_ahead), is_ahead) {
            (false, true) => warn!(
                clock = %wall,
                expected = %believed.time,
                "the clock jumped ahead or the node was off; expiry waits until the new time has lasted, at most a day"
            ),
            (true, false) => info!(clock = %wall, "the clock is steady again"),
            _ => {}
        }
        if let Some(offset) = state.clock.offset().filter(|offset| state.saved != Some(*offset)) {
            // The offset in memory still protects this process, and a full disk must not stop the eviction.
            match self.store.save_clock_offset(offset).await {
                Ok(()) => state.saved = Some(offset),
                Err(error) => warn!(%error, "deferred saving the clock's offset"),
            }
        }
        Ok((believed, is_ahead))
    }
}
