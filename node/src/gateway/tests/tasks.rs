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

/// The tasks that must fail by themselves while the database is damaged. Any other gets a planted failure, which works
/// only for a `Worker`.
const NEED_DATABASE: &[&str] = &[
    "change-sweep",
    "chunk-deletions",
    "chunk-holds",
    "chunk-promises",
    "database-copies",
    "disk-checks",
    "fast-writes",
    "gauges",
    "history-count",
    "history-size",
    "history-sweep",
    "inventory",
    "member-loads",
    "queue-delivery",
    "queue-redirection",
    "scrub",
];

/// The tables that the test hides. Without `files`, which has the records, the node would stop.
const TABLES: &[&str] = &[
    "changes",
    "chunks",
    "disks",
    "past_totals",
    "promises",
    "replication_queue",
    "replication_queue_dots",
    "totals",
];

/// Removes a row that `chunk-holds` keeps current, and refuses to take it again.
const REFUSE_ROSTER: &str = "
    CREATE TRIGGER refuse BEFORE INSERT ON meta WHEN new.key = 'roster_databases' BEGIN SELECT RAISE(ABORT, 'refused'); END;
    DELETE FROM meta WHERE key = 'roster_databases';";

#[tokio::test]
async fn every_task_that_keeps_failing_is_a_problem_until_it_works_again() {
    let disk = tempfile::tempdir().unwrap();
    let settings = [
        ("CHUNK_DIRS", disk.path().to_str().unwrap()),
        ("PROMISE_SECS", "2"),
        ("INVENTORY_INTERVAL_SECS", "1"),
        ("SCRUB_INTERVAL_SECS", "1"),
    ];
    let node = TestNode::ready_with_patience(&settings, IMPATIENT).await;
    let gateway = Gateway::on(node, Config::default()).await;
    let node = &gateway.node;
    assert_eq!(gateway.put("/v1/files/a", "a").await.status, 200);
    let all: BTreeSet<String> = node.handles.tasks.statuses().into_iter().map(|task| task.name).collect();
    assert!(NEED_DATABASE.iter().all(|name| all.contains(*name)), "{all:?}");
    let planted = all.iter().filter(|name| !NEED_DATABASE.contains(&name.as_str())).cloned().collect();

    let hide: Vec<String> =
        TABLES.iter().map(|table| format!("ALTER TABLE {table} RENAME TO no_{table};")).collect();
    node.alter_database(&hide.concat());
    node.alter_database(REFUSE_ROSTER);
    node.handles.tasks.plant_failures(planted);
    await_task_problems(&gateway, &all).await;

    let listed: Tasks = serde_json::from_value(gateway.get("/v1/tasks").await.json()).unwrap();
    let metrics = node.handles.metrics.encode();
    assert_eq!(listed.nodes[0].tasks.len(), all.len());
    for task in &listed.nodes[0].tasks {
        assert_eq!(task.state, TaskState::Failing);
        assert!(metrics.contains(&format!("kepler_task_faulty{{task=\"{}\"}} 1", task.name)), "{metrics}");
    }
    let gauges = listed.nodes[0].tasks.iter().find(|task| task.name == "gauges").unwrap();
    assert!(gauges.last_error.as_ref().unwrap().contains("no such table"), "{gauges:?}");

    let restore: Vec<String> =
        TABLES.iter().map(|table| format!("ALTER TABLE no_{table} RENAME TO {table};")).collect();
    node.alter_database(&restore.concat());
    node.alter_database("DROP TRIGGER refuse");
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
