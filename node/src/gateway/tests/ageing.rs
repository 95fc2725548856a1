//! Background tasks and paged requests read as much with ten times as many names.
//!
//! Work is counted in SQLite's steps. `protocol/catalog/tests/catalog/ageing.rs` covers what members ask each other.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::Command;

use futures::{StreamExt as _, stream};
use kepler_api::endpoint::OPERATIONS;
use kepler_base::clock::wall_clock;
use kepler_base::config::ApiTokens;
use kepler_http::{Access, Config};
use kepler_store::steps::database_steps;
use serde_json::json;

use super::client::Gateway;
use super::node::TestNode;
use super::retention::until;
use super::users::OWNER;

/// A query for each operation with pages. A search has no index, so its words are among the first names.
const PAGED: &[(&str, &str)] = &[
    ("/v1/changes", "limit=10"),
    ("/v1/ended-links", ""),
    ("/v1/files", "limit=10"),
    ("/v1/files", "prefix=d/&delimiter=/"),
    ("/v1/files", "as_of=now&limit=10"),
    ("/v1/files", "as_of=empty&prefix=d/&delimiter=/"),
    ("/v1/keys", ""),
    ("/v1/linked-names", ""),
    ("/v1/recent-files", "limit=10"),
    ("/v1/recent-files", "after=3"),
    ("/v1/search", "q=note&prefix=scratch/"),
    ("/v1/sizes", "depth=2"),
    ("/v1/trash", "limit=10"),
    ("/v1/trash", "prefix=d/&delimiter=/"),
    ("/v1/versions/{name}", "follow=1"),
];

/// The tasks that are no workers and for which a round does not wait: the scrub may read everything, and the others run when
/// a queue or the roster has changed.
const NOT_PERIODIC: &[&str] = &["scrub", "queue-delivery", "queue-redirection", "fast-writes"];

/// The fewest steps that reading a row takes.
const STEPS_A_ROW: u64 = 3;

#[tokio::test]
async fn tasks_and_pages_read_no_more_with_ten_times_as_many_names() {
    if !has_own_process() {
        return;
    }
    for operation in OPERATIONS {
        let has_pages = operation.parameters.iter().any(|it| ["after", "cursor", "limit"].contains(&it.name));
        assert!(!has_pages || PAGED.iter().any(|(path, _)| *path == operation.path), "{}", operation.path);
    }
    let disk = tempfile::tempdir().unwrap();
    let settings = [
        ("CHUNK_DIRS", disk.path().to_str().unwrap()),
        ("INVENTORY_INTERVAL_SECS", "2"),
        ("PROMISE_SECS", "2"),
    ];
    let access = Access { tokens: ApiTokens::parse([OWNER]).unwrap(), ..Access::default() }.into();
    let gateway =
        Gateway::on(TestNode::ready_with(&settings).await, Config { access, ..Config::default() }).await;
    gateway.store("d/", "").await;
    send(&gateway, "PUT /v1/quotas/d/", json!({ "bytes": 1 << 30 }).to_string()).await;
    send(&gateway, "POST /v1/snapshots", json!({ "folder": "d/", "name": "empty" }).to_string()).await;
    gateway.store("scratch/note", "").await;
    send(&gateway, "PUT /v1/history?folder=scratch/", r#"{"keep_secs": 0}"#).await;

    let few = if std::env::var("FULL").is_ok_and(|full| full == "1") { 3_000 } else { 300 };
    store(&gateway, 0..few).await;
    let with_few = measure(&gateway, |_| 0, 3).await;
    store(&gateway, few..10 * few).await;
    let allowed = |what: &str| with_few[what] + STEPS_A_ROW * 9 * few;
    let mut with_many = measure(&gateway, allowed, 20).await;
    println!("{with_few:#?} {with_many:#?}");
    with_many.retain(|what, steps| *steps >= allowed(what));
    assert!(with_many.is_empty(), "the work grows: {with_many:?}");
}

/// Steps are counted for the whole process, so under `cargo test` this runs the test again in one of its own.
fn has_own_process() -> bool {
    if std::env::args().any(|argument| argument == "--exact") {
        return true;
    }
    let mut again = Command::new(std::env::current_exe().unwrap());
    again.args([
        "--exact",
        "--nocapture",
        "gateway::tests::ageing::tasks_and_pages_read_no_more_with_ten_times_as_many_names",
    ]);
    assert!(again.status().unwrap().success());
    false
}

async fn send(gateway: &Gateway, request: &str, body: impl AsRef<[u8]>) {
    let answer = gateway.by(OWNER, request, body).await;
    assert!(answer.status < 300, "{request}: {}", answer.json());
}

/// Stores files, of which half are then overwritten, deleted or moved.
async fn store(gateway: &Gateway, numbers: Range<u64>) {
    let one = async |number: u64| {
        let name = format!("d/{}/{number:05}", number % 6);
        gateway.store(&name, &name).await;
        match number % 6 {
            0 => _ = gateway.store(&name, "again").await,
            1 => send(gateway, &format!("DELETE /v1/files/{name}"), "").await,
            2 => {
                send(
                    gateway,
                    "POST /v1/move",
                    json!({ "from": name, "to": format!("d/moved/{number}") }).to_string(),
                )
                .await
            }
            _ => {}
        }
    };
    stream::iter(numbers).for_each_concurrent(32, one).await;
}

/// The steps of each kind of work.
async fn measure(gateway: &Gateway, allowed: impl Fn(&str) -> u64, runs: usize) -> BTreeMap<String, u64> {
    let tasks = fewest_steps(async || save_and_run_tasks(gateway).await, allowed("tasks"), runs).await;
    let mut steps = BTreeMap::from([("tasks".to_owned(), tasks)]);
    for (path, query) in PAGED {
        let request = format!("GET {}?{query}", path.replace("{name}", "d/moved/2"));
        let page = fewest_steps(async || send(gateway, &request, "").await, allowed(&request), runs).await;
        steps.insert(request, page);
    }
    steps
}

/// The cheapest run counts, since what is left of earlier writes only adds. One below `allowed` is the last.
async fn fewest_steps(work: impl AsyncFn(), allowed: u64, runs: usize) -> u64 {
    let mut fewest = u64::MAX;
    for _ in 0..runs {
        let before = database_steps().get();
        work().await;
        fewest = fewest.min(database_steps().get() - before);
        if fewest < allowed {
            break;
        }
    }
    fewest
}

/// Saves two files, and waits until every task has run and the sweep has ended the version that nothing keeps.
async fn save_and_run_tasks(gateway: &Gateway) {
    let handles = &gateway.node.handles;
    let began = wall_clock();
    let expired = handles.metrics.history.expired.get();
    for name in ["d/0/00000", "scratch/note"] {
        gateway.store(name, began.to_string()).await;
    }
    let workers = handles.tasks.run_workers().await;
    until("the sweep", async || handles.metrics.history.expired.get() > expired).await;
    for (index, task) in handles.tasks.statuses().iter().enumerate() {
        if !workers.iter().chain(NOT_PERIODIC).any(|name| *name == task.name) {
            until(&task.name, async || handles.tasks.statuses()[index].last_success > Some(began)).await;
        }
    }
}
