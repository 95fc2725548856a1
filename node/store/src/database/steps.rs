//! Counts the steps of SQLite's virtual machine. They measure the work of queries, whatever the machine's speed and cache.

use std::sync::LazyLock;

use prometheus_client::metrics::counter::Counter;
use rusqlite::Connection;

/// How many steps a statement takes between two updates of the counter.
const BATCH: u16 = 64;

static STEPS: LazyLock<Counter> = LazyLock::new(Counter::default);

/// The steps of all connections of this process, except those of the integrity check.
pub fn database_steps() -> Counter {
    STEPS.clone()
}

/// Adds a connection's steps to [`database_steps`] from now on.
pub(crate) fn count(connection: &mut Connection) -> rusqlite::Result<()> {
    let add_and_continue = || {
        STEPS.inc_by(BATCH.into());
        false
    };
    connection.progress_handler(BATCH.into(), Some(add_and_continue))
}
