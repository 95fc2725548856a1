//! What one transaction has taken, and how it may fail.

use kepler_types::name::Name;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::database::Answer;
use crate::error::DatabaseError;

/// One transaction, and whom to answer after it.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) jobs: Vec<(Answer, Result<(), DatabaseError>)>,
    pub(super) opened: Vec<Answer>,
    /// The names whose live or past versions it has changed.
    pub(super) touched: Vec<Name>,
    /// The replica has moved on.
    pub(super) stepped: bool,
    pub(super) permits: Vec<OwnedSemaphorePermit>,
    pub(super) closing: Option<oneshot::Sender<()>>,
}

/// Why a batch ends in failure.
pub(super) enum Failure {
    /// Nothing was written and the replica has not moved on: the next batch may do better.
    Batch(DatabaseError),
    /// The replica's part was committed after all, the jobs' was not.
    Jobs(DatabaseError),
    /// The writer cannot go on.
    Fatal(DatabaseError),
}
