//! A backup as the last replica of the chunks that no node has.
//!
//! | module | owns |
//! | --- | --- |
//! | `pacing` | when a backup is searched |
//! | `contents` | its leaves, and the files from which a manifest can be rebuilt |
//! | `repairs` | the record of what came back, and its note in health |

mod contents;
mod pacing;
mod repairs;

pub use self::contents::{Contents, FileSearch};
pub use self::pacing::{Absences, SearchOutcome, SearchSchedule};
pub use self::repairs::Repairs;
