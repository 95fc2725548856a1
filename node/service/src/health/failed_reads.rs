//! Prevents a failed read from making a health report look better than it is.

use kepler_api::HealthProblem;
use kepler_health as health;
use kepler_types::node_id::NodeId;

use crate::ReadError;

/// The first failure among the reads for one report.
#[derive(Default)]
pub(super) struct FailedReads(Option<ReadError>);

impl FailedReads {
    /// The value that was read, or the default after noting the failure.
    pub fn or_default<T: Default>(&mut self, read: Result<T, ReadError>) -> T {
        read.unwrap_or_else(|error| {
            let has_own_problem = matches!(
                error,
                ReadError::Undecodable(_) | ReadError::NoQuorum { .. } | ReadError::NotReady(_)
            );
            if !has_own_problem {
                self.0.get_or_insert(error);
            }
            T::default()
        })
    }

    pub fn problem(self, node: NodeId) -> Option<HealthProblem> {
        let error = match self.0? {
            ReadError::Store(cause) => cause,
            other => anyhow::Error::new(other),
        };
        Some(health::unreadable_catalog(node, &format!("{error:#}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_read_is_a_problem_unless_health_names_its_cause_anyway() {
        let problem = |error| {
            let mut failed = FailedReads::default();
            assert_eq!(failed.or_default::<u8>(Err(error)), 0);
            assert_eq!(failed.or_default(Ok(1)), 1);
            failed.problem("a".parse().unwrap())
        };
        assert!(problem(ReadError::Store(anyhow::anyhow!("disk I/O error"))).is_some());
        assert!(problem(ReadError::NoQuorum { answered: 1, needed: 2 }).is_none());
    }
}
