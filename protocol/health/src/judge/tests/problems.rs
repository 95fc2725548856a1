//! Each problem has an identity of its own.

use kepler_api::{FailingAlert, ProblemId, TaskState, TaskStatus};

use super::*;

fn identities(health: &Health) -> Vec<String> {
    health.problems.iter().map(|problem| format!("{} {}", problem.kind, problem.subject)).collect()
}

#[test]
fn a_second_full_member_is_a_second_problem() {
    let health = health(3, &[], |n, node| node.room_left = (n != 1).then_some(9));
    assert_eq!(identities(&health), ["full n0", "full n2"]);
    assert!(health.problems.iter().all(|problem| problem.remedy.is_some()), "{health:?}");
}

#[test]
fn no_two_problems_share_an_identity() {
    let coded = Roster { redundancy: Some("2+1".parse().unwrap()), ..roster(5, 3) };
    let health = health_of(&coded, &[0, 1, 2], |_, node| {
        node.missing = 1;
        node.single_copy = 1;
        node.under_replicated = 3;
        node.moving = 1;
        node.unconverted = Some(1);
        node.room_left = Some(9);
        node.breaker = true;
        node.is_recount_blocked = true;
        node.paused = true;
        node.scrub.bad = 1;
    });
    let distinct: BTreeSet<ProblemId> = health.problems.iter().map(HealthProblem::id).collect();
    assert!(health.problems.len() > 15, "{:?}", identities(&health));
    assert_eq!(distinct.len(), health.problems.len(), "{:?}", identities(&health));
}

#[test]
fn a_task_that_keeps_failing_or_is_overdue_is_a_problem() {
    let task = |name: &str, state| TaskStatus {
        name: name.to_owned(),
        state,
        last_error: Some("disk I/O error".to_owned()),
        ..TaskStatus::default()
    };
    let health = health(3, &[], |n, node| {
        if n == 1 {
            node.tasks = vec![
                task("a", TaskState::Ok),
                task("b", TaskState::Retrying),
                task("c", TaskState::Failing),
                task("d", TaskState::Overdue),
            ];
        }
    });
    assert_eq!(health.status, HealthStatus::Degraded);
    assert_eq!(identities(&health), ["task n1:c", "task n1:d"]);
    assert_eq!(health.reasons[0], "the task c on n1 keeps failing (disk I/O error): see `kepler tasks`");
}

#[test]
fn an_alert_that_several_members_cannot_deliver_is_one_problem() {
    let alert =
        FailingAlert { id: "1a".to_owned(), server: "https://x.test".to_owned(), error: "404".to_owned() };
    let health = health(3, &[], |_, node| node.failing_alerts = vec![alert.clone()]);
    assert_eq!(identities(&health), ["alert-failing 1a"]);
    assert_eq!(health.problems[0].text, "n0, n1, n2 cannot deliver the alert 1a (https://x.test: 404)");
}
