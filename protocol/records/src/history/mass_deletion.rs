//! Notices that one caller has deleted or overwritten many files.
//!
//! The rule: within an hour, a caller has ended [`THRESHOLD`] files, other than content that it uploaded within a day.
//! Each node applies it to the past versions that it learns of, so a write does nothing for it. No file type or routine
//! counts, because ransomware can imitate both.
//!
//! | module | owns |
//! | --- | --- |
//! | `loss` | whether the end of one version has lost a file's content |
//! | `tally` | each caller's recent losses, and which of them are a mass deletion |
//! | `restores` | which losses are a restore's own, and which deletions are undone |
//! | `record` | the stored deletions of a caller, and muted callers |

mod loss;
mod record;
mod restores;
mod tally;
#[cfg(test)]
mod tests;

pub use self::loss::ChangedFile;
pub use self::record::{CallerDeletions, MutedCaller, describe_caller};
pub use self::restores::Restores;
pub use self::tally::{Exemptions, LossTally};

/// So many lost files within an hour are a mass deletion.
pub const THRESHOLD: usize = 200;
