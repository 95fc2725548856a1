//! Plain words for the problems that the summary explains. `kepler health` keeps the technical ones.

use kepler_api::{Health, HealthProblem, ProblemKind, Summary};
use kepler_health::Problem;

/// The problems of `health`, as a message names them. One that the summary does not explain keeps its text and remedy.
pub fn problems(health: &Health, summary: &Summary) -> Vec<HealthProblem> {
    let mut problems = health.problems.clone();
    let lacks_majority = problems.iter().any(|problem| problem.kind == ProblemKind::NO_MAJORITY);
    for (index, problem) in problems.iter_mut().enumerate() {
        let is_consequence = lacks_majority && problem.kind == ProblemKind::NOT_READY;
        let is_explained = is_consequence || !summary.other_problems.contains(&index);
        let plain = Problem::of(problem).and_then(|known| known.meaning().plain_text(problem.severity));
        if is_explained && let Some(text) = plain {
            text.clone_into(&mut problem.text);
            problem.remedy = None;
        }
    }
    problems
}
