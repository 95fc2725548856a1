//! Lets a test see the statements of the connections that write.

use std::cell::RefCell;
use std::sync::Arc;

use parking_lot::Mutex;
use rusqlite::Connection;
use rusqlite::trace::{TraceEvent, TraceEventCodes};

thread_local! {
    static CURRENT: RefCell<Option<StatementLog>> = const { RefCell::new(None) };
}

/// One run of a statement or a trigger.
pub(crate) struct TracedStatement {
    /// As it was prepared. For a trigger, a comment with its name.
    pub text: String,
    pub with_values: String,
}

#[derive(Clone, Default)]
pub(crate) struct StatementLog(Arc<Mutex<Vec<TracedStatement>>>);

impl StatementLog {
    /// Follows the connections that `open` opens on this thread.
    pub fn follow<T>(&self, open: impl FnOnce() -> T) -> T {
        CURRENT.set(Some(self.clone()));
        let opened = open();
        CURRENT.set(None);
        opened
    }

    /// The statements since the last call.
    pub fn take(&self) -> Vec<TracedStatement> {
        std::mem::take(&mut self.0.lock())
    }
}

pub(super) fn attach(connection: &mut Connection) -> rusqlite::Result<()> {
    let Some(log) = CURRENT.with_borrow(Clone::clone) else { return Ok(()) };
    let note = move |event: TraceEvent<'_>| {
        if let TraceEvent::Stmt(statement, text) = event {
            let with_values = statement.expanded_sql().unwrap_or_default();
            log.0.lock().push(TracedStatement { text: text.to_owned(), with_values });
        }
    };
    connection.trace_v2(TraceEventCodes::SQLITE_TRACE_STMT, Some(note))
}
