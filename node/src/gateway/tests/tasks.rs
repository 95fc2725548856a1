//! Background tasks that fail, as health, `/v1/tasks` and the metrics show them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kepler_api::{Health, ProblemKind, TaskState, Tasks};
use kepler_base::tasks::Patience;
use kepler_http::Config;

use super::client::Gateway;
use super::node::{PATIENCE, TestNode};

/// Three failures in a row make a problem, however close together they are.
const IMPATIENT: Patience =
    Patience { first_backoff: Duration::from_millis(20), failing_after: Duration::ZERO };

/// The tasks that must fail by themselves while [`TABLES`] are unreadable. Any other gets a planted failure, which works
/// only for a `Worker`.
const NEED_DATABASE: &[&str] = &[
    "alerts",
    "backups",
    "change-sweep",
    "chunk-deletions",
    "chunk-holds",
    "chunk-promises",
    "database-copies",
    "disk-checks",
    "fast-writes",
    "folder-jobs",
    "gauges",
    "history-count",
    "history-sweep",
    "https",
    "invitation-sweep",
    "key-sweep",
    "lock-sweep",
    "master-secret",
    "member-loads",
    "move-sweep",
    "queue-delivery",
    "queue-redirection",
    "quotas",
    "upload-sweep",
];

const TABLES: &[&str] =
    &["changes", "chunks", "disks", "files", "past_totals", "promises", "replication_queue", "totals"];

#[tokio::test]
async fn every_task_that_keeps_failing_is_a_problem_until_it_works_again() {
    let disk = tempfile::tempdir().unwrap();
    let settings = [("CHUNK_DIRS", disk.path().to_str().unwrap()), ("PROMISE_SECS", "1")];
    let node = TestNode::ready_with_patience(&settings, IMPATIENT).await;
    let gateway = Gateway::on(node, Config::default()).await;
    let node = &gateway.node;
    assert_eq!(gateway.put("/v1/files/a", "a").await.status, 201);
    let all: BTreeSet<String> = node.handles.tasks.statuses().into_iter().map(|task| task.name).collect();
    assert!(NEED_DATABASE.iter().all(|name| all.contains(*name)), "{all:?}");
    let planted = all.iter().filter(|name| !NEED_DATABASE.contains(&name.as_str())).cloned().collect();

    let hide: Vec<String> =
        TABLES.iter().map(|table| format!("ALTER TABLE {table} RENAME TO no_{table};")).collect();
    node.alter_database(&hide.concat());
    node.handles.tasks.plant_failures(planted);
    await_task_problems(&gateway, &all).await;

    let listed: Tasks = serde_json::from_value(gateway.get("/v1/tasks").await.json()).unwrap();
    let metrics = String::from_utf8(gateway.get("/metrics").await.body.to_vec()).unwrap();
    assert_eq!(listed.nodes[0].tasks.len(), all.len());
    for task in &listed.nodes[0].tasks {
        let cause = if NEED_DATABASE.contains(&task.name.as_str()) { "no such table" } else { "planted" };
        assert_eq!(task.state, TaskState::Failing);
        assert!(task.name == "member-loads" || task.last_error.as_ref().unwrap().contains(cause), "{task:?}");
        assert!(metrics.contains(&format!("kepler_task_faulty{{task=\"{}\"}} 1", task.name)), "{metrics}");
    }

    let restore: Vec<String> =
        TABLES.iter().map(|table| format!("ALTER TABLE no_{table} RENAME TO {table};")).collect();
    node.alter_database(&restore.concat());
    node.handles.tasks.plant_failures(Vec::new());
    await_task_problems(&gateway, &BTreeSet::new()).await;
    assert!(node.handles.tasks.statuses().iter().all(|task| task.last_error.is_some()));
}

/// Waits until health has a problem for exactly these tasks.
async fn await_task_problems(gateway: &Gateway, expected: &BTreeSet<String>) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let health: Health = serde_json::from_value(gateway.get("/v1/health").await.json()).unwrap();
        let problems = health.problems.iter().filter(|problem| problem.kind == ProblemKind::TASK);
        let found: BTreeSet<String> =
            problems.map(|problem| problem.subject.replace("node-a:", "")).collect();
        let wrong: Vec<&String> = found.symmetric_difference(expected).collect();
        if wrong.is_empty() {
            return;
        }
        assert!(Instant::now() < deadline, "health is wrong about {wrong:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
