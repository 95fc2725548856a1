//! The rules that keep a sync from acting on files that it does not own, or does not fully know.

use serde::{Deserialize, Serialize};

use crate::planted::Bug;

/// Where a state was made. One that was copied or restored may list files that never arrived, and their absence is no deletion.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Origin {
    /// Identifies the machine.
    pub machine: String,
    /// Tells the database from its copies.
    pub file: String,
}

impl Origin {
    /// Why a state of this origin cannot be used `here`, if it cannot. The text follows "the state".
    pub fn mismatch(&self, here: &Self) -> Option<&'static str> {
        if self.machine != here.machine {
            Some("comes from another machine")
        } else if self.file != here.file && !Bug::TrustsCopiedState.is_planted() {
            Some("was copied or restored")
        } else {
            None
        }
    }
}

/// Whether a scan enters a subfolder. One with a sync of its own would take this sync's moves and deletes for its user's.
pub fn enters_subfolder(has_own_state: bool) -> bool {
    !has_own_state || Bug::EntersNestedFolder.is_planted()
}

/// Whether a file in the trash has to come back, because it may hold writes that are nowhere else. Those through another hard
/// link are there too.
pub fn has_late_writes(is_as_trashed: bool, has_other_links: bool) -> bool {
    !is_as_trashed && !has_other_links && !Bug::DropsLateWrites.is_planted()
}
