//! How far a sync has come since it was last idle.

use kepler_sync::{Action, Entry, Step, Task, transfer_size};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Progress {
    pub files_done: u64,
    /// With the parts of the transfers that are under way.
    pub bytes_done: u64,
    pub bytes_total: u64,
    /// The sizes of the files that are done.
    #[serde(skip)]
    whole_bytes: u64,
}

impl Progress {
    /// Takes a new plan. `running` are the entries of the tasks that are under way, which no plan includes.
    pub fn plan(&mut self, entries: &[Entry], actions: &[Action], running: &[Entry]) {
        let planned = actions.iter().map(|action| transfer_size(&entries[action.entry], action.step));
        let larger_side =
            |entry| transfer_size(entry, Step::Upload).max(transfer_size(entry, Step::Download));
        self.bytes_total =
            planned.chain(running.iter().map(larger_side)).fold(self.whole_bytes, u64::saturating_add);
        self.observe(self.bytes_done);
    }

    pub fn complete(&mut self, task: &Task) {
        self.files_done += u64::from(!task.entry.is_folder() && task.step != Step::CheckHistory);
        self.whole_bytes = self.whole_bytes.saturating_add(transfer_size(&task.entry, task.step));
        self.observe(self.bytes_done);
    }

    /// Takes the number of bytes that the transfers have counted.
    pub fn observe(&mut self, transferred: u64) {
        self.bytes_done = transferred.max(self.whole_bytes).min(self.bytes_total);
    }
}
