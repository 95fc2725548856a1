//! Decides which errors count as failures of a background worker.

use kepler_base::tasks::Step;

use crate::{ReadError, WriteError};

/// How a worker's step ends after work with this result.
pub(crate) fn step_after(result: Result<(), WriteError>) -> anyhow::Result<Step> {
    match result {
        Ok(()) => Ok(Step::Idle),
        Err(error) if is_no_fault_of_task(&error) => Ok(Step::Skipped),
        Err(error) => Err(error.into()),
    }
}

/// Whether the cause is an upgrade in progress, or a problem that health reports by itself: absent members, full disks,
/// missing chunks or an undecodable record. Each task that meets it would otherwise repeat that problem.
pub(crate) const fn is_no_fault_of_task(error: &WriteError) -> bool {
    matches!(
        error,
        WriteError::NotReady(_)
            | WriteError::NoQuorum { .. }
            | WriteError::Stalled { .. }
            | WriteError::Unknown { .. }
            | WriteError::MemberTooOld(_)
            | WriteError::Full(_)
            | WriteError::NoRoom
            | WriteError::NoRoomFor(_)
            | WriteError::SoleHolderFull(_)
            | WriteError::Read(
                ReadError::NotReady(_)
                    | ReadError::NoQuorum { .. }
                    | ReadError::ChunkUnavailable(_)
                    | ReadError::FileUnavailable { .. }
                    | ReadError::Undecodable(_)
            )
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_majority_is_not_a_failure_of_a_task_but_a_broken_database_is() {
        let no_majority = ReadError::NoQuorum { answered: 1, needed: 2 };
        assert_eq!(step_after(Err(no_majority.into())).ok(), Some(Step::Skipped));
        let broken = ReadError::Store(anyhow::anyhow!("no such table"));
        let error = step_after(Err(broken.into())).expect_err("it is a failure");
        assert_eq!(format!("{error:#}"), "reading failed: no such table");
    }
}
