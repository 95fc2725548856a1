//! Watches this node's wall clock for jumps ([`kepler_records::history::steady_clock`]).

use kepler_base::clock::wall_clock;
use kepler_records::history::calls::Time;
use kepler_records::history::steady_clock::{ClockPurpose, ClockReading, SteadyClock};
use kepler_store::{DatabaseError, Store};
use kepler_types::time::UnixMillis;
use tokio::sync::Mutex;
use tracing::{info, warn};

/// The time that this node believes.
pub struct ClockWatch {
    store: Store,
    purpose: ClockPurpose,
    /// `None` until the stored offset was read.
    state: Mutex<Option<State>>,
}

struct State {
    clock: SteadyClock,
    saved: Option<i64>,
    is_ahead: bool,
}

impl ClockWatch {
    pub fn new(store: Store, purpose: ClockPurpose) -> Self {
        Self { store, purpose, state: Mutex::new(None) }
    }

    /// Whether the clock is believed. It is not for a while after it has jumped ahead.
    pub async fn is_steady(&self) -> Result<bool, DatabaseError> {
        let (_, is_ahead) = self.read().await?;
        Ok(!is_ahead)
    }

    /// By how many milliseconds the clock is ahead of the believed time, if it is.
    pub async fn jump_ms(&self) -> Result<Option<u64>, DatabaseError> {
        let (believed, is_ahead) = self.read().await?;
        Ok(is_ahead.then(|| wall_clock().0.saturating_sub(believed.time.0)))
    }

    /// `time`, or the earlier time that this node believes after its clock has jumped ahead.
    pub async fn without_jump(&self, time: UnixMillis) -> Result<UnixMillis, DatabaseError> {
        let (believed, is_ahead) = self.read().await?;
        Ok(if is_ahead { time.min(believed.time) } else { time })
    }

    /// Reads the clock. Returns the believed time, and whether the clock is ahead of it.
    pub async fn read(&self) -> Result<(ClockReading, bool), DatabaseError> {
        let mut state = self.state.lock().await;
        let state = match &mut *state {
            Some(state) => state,
            unread => {
                let saved = match self.store.clock_offset(key_of(self.purpose)).await? {
                    // Releases up to 0.4.0 saved one offset for both purposes.
                    None => self.store.clock_offset(key_of(ClockPurpose::Expiry)).await?,
                    saved => saved,
                };
                unread.insert(State { clock: SteadyClock::new(self.purpose, saved), saved, is_ahead: false })
            }
        };
        let wall = wall_clock();
        let at = self.store.now();
        let believed = ClockReading { time: state.clock.read(wall, self.store.running()), at };
        let is_ahead = believed.doubts(Time { agreed: wall, own: wall }, at);
        match (std::mem::replace(&mut state.is_ahead, is_ahead), is_ahead) {
            // Expiry waits longer than backups, so its messages cover both.
            _ if self.purpose == ClockPurpose::Backups => {}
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
            match self.store.save_clock_offset(key_of(self.purpose), offset).await {
                Ok(()) => state.saved = Some(offset),
                Err(error) => warn!(%error, "deferred saving the clock's offset"),
            }
        }
        Ok((believed, is_ahead))
    }
}

const fn key_of(purpose: ClockPurpose) -> &'static str {
    match purpose {
        ClockPurpose::Expiry => "clock_offset",
        ClockPurpose::Backups => "backup_clock_offset",
    }
}
