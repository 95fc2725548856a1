//! What a running sync tells the cluster about itself. The report travels with its requests to the change feed.

use kepler_local::platform::host_name;
use kepler_protocol::api::{SyncReport, SyncState};
use parking_lot::Mutex;

use crate::two_way::Config;
use crate::two_way::status::Condition;

/// This sync, as the cluster lists it.
pub struct Device {
    id: String,
    name: String,
    folder: String,
    /// `None` for a single run, which reports nothing.
    state: Option<Mutex<ReportState>>,
}

struct ReportState {
    /// What the next request says.
    next: SyncState,
    /// Whether work has begun since the sync was last up to date.
    is_working: bool,
}

impl Device {
    /// `id` tells this folder from all others, also from a copy of it.
    pub fn new(id: &str, config: &Config) -> Self {
        Self {
            id: id.to_owned(),
            name: host_name(),
            folder: config.prefix.clone(),
            state: config
                .watches
                .then(|| Mutex::new(ReportState { next: SyncState::Working, is_working: true })),
        }
    }

    /// Notes what the sync is doing, with its open question and the first path that has failed.
    pub fn report(&self, condition: &Condition, question: Option<&str>, failure: Option<(&String, &String)>) {
        let Some(state) = &self.state else { return };
        let mut state = state.lock();
        let trouble = match condition {
            Condition::Failed(why) | Condition::Paused(why) => Some(why.clone()),
            _ => question.map(str::to_owned).or_else(|| failure.map(|(path, why)| format!("{path}: {why}"))),
        };
        state.is_working = *condition != Condition::Idle;
        if let Some(reason) = trouble {
            state.next = SyncState::Stuck(reason);
        } else if !state.is_working {
            state.next = SyncState::Synced;
        }
    }

    /// The report for a request that is about to be sent. The result of a pass is sent at least once, even if the next pass
    /// has already begun.
    pub fn next_report(&self) -> Option<SyncReport> {
        let mut state = self.state.as_ref()?.lock();
        let next = state.next.clone();
        if state.is_working && next == SyncState::Synced {
            state.next = SyncState::Working;
        }
        SyncReport::new(&self.id, &self.name, &self.folder, next).ok()
    }
}
