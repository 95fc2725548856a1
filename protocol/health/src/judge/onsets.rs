//! When each problem was first seen.

use std::collections::BTreeMap;

use kepler_api::{HealthProblem, ProblemId};
use kepler_types::time::UnixMillis;

/// The start times of the problems that one node found in its last check of health.
#[derive(Debug, Default)]
pub struct Onsets(BTreeMap<ProblemId, UnixMillis>);

impl Onsets {
    /// Dates the problems of a new check, unless their source has done so, and forgets those that have ended.
    pub fn date(&mut self, problems: &mut [HealthProblem], now: UnixMillis) {
        let before = std::mem::take(&mut self.0);
        for problem in problems {
            let id = problem.id();
            if problem.since == UnixMillis::default() {
                problem.since = before.get(&id).map_or(now, |since| now.min(*since));
            }
            self.0.insert(id, problem.since);
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_api::{HealthStatus, ProblemKind};

    use super::*;

    #[test]
    fn a_problem_keeps_its_start_until_it_ends() {
        let mut onsets = Onsets::default();
        let mut starts = |now: u64, subjects: &[&str]| {
            let full = |subject: &&str| {
                HealthProblem::new(ProblemKind::FULL, HealthStatus::Degraded, format!("at {now}"))
                    .about(*subject)
            };
            let mut problems: Vec<HealthProblem> = subjects.iter().map(full).collect();
            onsets.date(&mut problems, UnixMillis(now));
            problems.iter().map(|problem| problem.since.0).collect::<Vec<_>>()
        };
        assert_eq!(starts(1, &["a"]), [1]);
        assert_eq!(starts(2, &["a", "b"]), [1, 2]);
        assert_eq!(starts(3, &["b"]), [2]);
        assert_eq!(starts(4, &["a", "b"]), [4, 2]);
    }
}
