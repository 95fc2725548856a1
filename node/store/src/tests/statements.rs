//! What a put, a rename and a delete cost the writer of their coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::{Command, CommandId, Outcome, Precondition};
use kepler_members::replica::{Input, Output};
use kepler_testkit::samples::founder;
use kepler_types::name::Name;
use kepler_types::version::{Fate, Moved};

use super::replica::ReplicaOutputs;
use super::*;
use crate::database::trace::{StatementLog, TracedStatement};

/// The files of one page of a folder job.
const FILES: usize = 64;

struct Coordinator {
    store: Store,
    said: ReplicaOutputs,
    log: StatementLog,
    commands: u64,
}

fn name(folder: &str, file: usize) -> Name {
    format!("{folder}/{file}").parse().unwrap()
}

/// Chunks for rows, and one each for a pack and a file.
fn content(file: usize) -> Chunk {
    match file {
        0 => large("file"),
        1 => chunk(&"pack".repeat(20_000)),
        _ => chunk(&file.to_string()),
    }
}

/// Whether SQLite may copy the pages that a statement changes. It does so inside a savepoint, and for a statement that can
/// both write several rows and abort. An insert with `VALUES` writes one row.
fn may_keep_journal(db: &Connection, sql: &str) -> bool {
    const ABORT: i64 = 2;
    if sql.starts_with("SAVEPOINT") {
        return true;
    }
    let is_write = ["INSERT", "UPDATE", "DELETE", "REPLACE"].iter().any(|verb| sql.starts_with(verb));
    if !is_write || sql.starts_with("INSERT INTO") && sql.contains("VALUES") {
        return false;
    }
    let mut program = db.prepare(&format!("EXPLAIN {sql}")).unwrap();
    let steps =
        program.raw_query().mapped(|row| Ok((row.get::<_, String>("opcode")?, row.get::<_, i64>("p2")?)));
    steps.map(Result::unwrap).any(|(opcode, on_error)| match opcode.as_str() {
        "Halt" | "HaltIfNull" => on_error == ABORT,
        other => matches!(other, "Function" | "PureFunc" | "Program"),
    })
}

impl Coordinator {
    /// Runs commands side by side, and returns their outcomes in order.
    async fn run(&mut self, count: usize, command: impl Fn(usize) -> Command) -> Vec<Outcome> {
        let database = self.store.database();
        // The writer waits until all are queued, so that the number of transactions does not depend on the machine.
        let (release, released) = std::sync::mpsc::channel::<()>();
        let waiting = database.execute_without_savepoint(move |_| Ok(released.recv().is_ok()));
        let queueing = async {
            for file in 0..count {
                self.commands += 1;
                database.tell_replica(Input::Command(CommandId(self.commands), command(file))).await.unwrap();
            }
            drop(release);
        };
        futures::join!(waiting, queueing).0.unwrap();
        let mut outcomes = BTreeMap::new();
        while outcomes.len() < count {
            let completed = |output| match output {
                Output::Completed(id, outcome) => Some((id, outcome)),
                _ => None,
            };
            let ((id, outcome), _) = self.said.next(completed).await.unwrap();
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
            outcomes.insert(id, outcome);
        }
        outcomes.into_values().collect()
    }

    /// Begins to write the files of a folder, as moves of the versions in `old` if those are given.
    async fn begin(&mut self, folder: &str, sources: Option<&[Dot]>) -> Vec<Dot> {
        let begin = |file| Command::Begin {
            name: name(folder, file),
            precondition: if sources.is_some() { Precondition::Absent } else { Precondition::None },
            durability: Durability::Quorum,
            moved: sources.map(|dots| Moved { name: name("old", file), dot: dots[file], tickets: [].into() }),
        };
        let dot = |outcome| match outcome {
            Outcome::Begun { dot } => dot,
            other => panic!("{other:?}"),
        };
        self.run(FILES, begin).await.into_iter().map(dot).collect()
    }

    async fn publish(&mut self, dots: &[Dot]) {
        let publish = |file: usize| Command::Publish {
            dot: dots[file],
            content: survivor("any", 1, 1, true).version.content,
            source_file: None,
            is_deferred: false,
            created_at: UnixMillis(1),
            by: None,
            within: Duration::from_secs(60),
        };
        self.run(FILES, publish).await;
    }

    /// Checks the statements since the last call.
    fn assert_cost(&self, what: &str, most_for_a_file: usize) {
        let mut runs = BTreeMap::<String, usize>::new();
        // A timer starts the collection of stubs at the end of any transaction, so that is left out of the count.
        let mut is_collecting = false;
        for TracedStatement { text, .. } in self.log.take() {
            let reads_all_stubs = text.contains("FROM stubs") && text.contains("WHERE (owner_node");
            is_collecting = reads_all_stubs || is_collecting && text != "COMMIT";
            *runs.entry(text).or_default() += usize::from(!is_collecting);
        }
        let db = Connection::open(self.store.root().join("kepler.db")).unwrap();
        for sql in runs.keys() {
            assert!(!sql.starts_with("-- TRIGGER"), "{what} runs {sql}");
            assert!(!may_keep_journal(&db, sql), "{what} keeps a journal for {sql}");
        }
        let for_a_file = runs.values().sum::<usize>().div_ceil(FILES);
        assert!(for_a_file <= most_for_a_file, "{what} takes {for_a_file} statements: {runs:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_takes_few_statements_and_no_trigger_or_journal() {
    let dir = tempfile::tempdir().unwrap();
    let log = StatementLog::default();
    let (store, _) = log.follow(|| open(dir.path()));
    let mut said = ReplicaOutputs::by(&store, founder()).await;
    said.begin(&store, &[]).await;
    let mut node = Coordinator { store: store.clone(), said, log, commands: 0 };
    let created_at = UnixMillis(1);
    node.run(1, |_| Command::End { dots: Vec::new(), fate: Fate::Purged, created_at, by: None }).await;
    assert!(store.catalog().keeps_history().await.unwrap());
    node.log.take();

    let old = node.begin("old", None).await;
    let entry = |file| Entry { chunk: content(file), dots: vec![old[file]], recovered: false };
    assert!(store.chunks().put_all((0..FILES).map(entry).collect()).await.iter().all(Result::is_ok));
    node.publish(&old).await;
    node.assert_cost("a put", 18);

    // A write by another connection empties the cache, as if the files were old.
    columns::set_meta(&Connection::open(store.root().join("kepler.db")).unwrap(), "other", 1).unwrap();
    let new = node.begin("new", Some(&old)).await;
    let page = (0..FILES).map(|file| (content(file).id(), new[file])).collect();
    assert_eq!(store.chunks().refer_page(page).await.unwrap(), [true; FILES]);
    node.publish(&new).await;
    node.assert_cost("a rename", 40);

    let delete = |file| Command::Delete {
        name: name("new", file),
        version: Some(new[file]),
        precondition: Precondition::None,
        durability: Durability::Quorum,
        created_at,
        by: None,
    };
    node.run(FILES, delete).await;
    node.assert_cost("a delete", 15);
    assert_eq!(store.catalog().past_usage("").await.unwrap().records, 2 * FILES as u64);
}
