//! Plain words for the problems that the summary explains. `kepler health` keeps the technical ones.

use kepler_api::{Health, HealthProblem, HealthStatus, ProblemKind, Summary};

/// The problems of `health`, as a message names them. One that the summary does not explain keeps its text and remedy.
pub fn problems(health: &Health, summary: &Summary) -> Vec<HealthProblem> {
    let mut problems = health.problems.clone();
    let lacks_majority = problems.iter().any(|problem| problem.kind == ProblemKind::NO_MAJORITY);
    for (index, problem) in problems.iter_mut().enumerate() {
        let is_consequence = lacks_majority && problem.kind == ProblemKind::NOT_READY;
        let is_explained = is_consequence || !summary.other_problems.contains(&index);
        if is_explained && let Some(text) = plain_text(problem) {
            text.clone_into(&mut problem.text);
            problem.remedy = None;
        }
    }
    problems
}

fn plain_text(problem: &HealthProblem) -> Option<&'static str> {
    use ProblemKind as Kind;
    if problem.kind == Kind::MARGIN && problem.severity == HealthStatus::Unavailable {
        return Some("too few machines answer to read every file");
    }
    let texts = [
        (Kind::NO_MAJORITY, "names", "too few machines answer to save every file"),
        (Kind::NO_MAJORITY, "roster", "too few machines answer to add or remove a machine"),
        (Kind::NOT_READY, "", "the reporting machine waits for the others"),
        (Kind::MARGIN, "", "one more lost disk may make files unreadable"),
        (Kind::SINGLE_COPY, "", "some files have no copy to spare"),
        (Kind::UNDER_REPLICATED, "", "some files lack a copy"),
        (Kind::COPIES_QUEUED, "", "new copies wait to be sent"),
        (Kind::COMPARING, "", "the machines are still comparing their files"),
        (Kind::CLEANUP_WAITING, "history", "old versions and the trash may not expire"),
        (Kind::CLEANUP_WAITING, "chunks", "deleted files keep their room"),
    ];
    let found =
        texts.into_iter().find(|(kind, subject, _)| problem.kind == *kind && problem.subject == *subject);
    found.map(|(_, _, text)| text)
}
