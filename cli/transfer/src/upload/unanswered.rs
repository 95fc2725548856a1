//! Tells the caller of an upload which attempts got no answer. Each of them may surface as a version, even days later.

use std::sync::Arc;

use anyhow::Result;
use kepler_requests::{Effect, ErrorExt as _};
use parking_lot::Mutex;

/// The attempts of one upload that got no answer. It is complete even if the upload's future was dropped.
#[derive(Clone, Default)]
pub struct UnansweredAttempts(Arc<Mutex<Vec<Option<String>>>>);

impl UnansweredAttempts {
    /// Their values of the attribute [`ATTEMPT`](crate::strays::ATTEMPT).
    pub fn ids(&self) -> Vec<String> {
        self.0.lock().iter().flatten().cloned().collect()
    }

    /// Whether one of them has no id, as the completion of a multipart upload.
    pub fn has_one_without_id(&self) -> bool {
        self.0.lock().contains(&None)
    }

    /// Runs one attempt, and keeps its id unless its effect is known.
    ///
    /// # Errors
    /// That of the attempt.
    pub async fn watch<T>(&self, id: Option<String>, attempt: impl Future<Output = Result<T>>) -> Result<T> {
        self.0.lock().push(id);
        let result = attempt.await;
        if result.as_ref().err().is_none_or(|error| error.effect() == Effect::NotApplied) {
            self.0.lock().pop();
        }
        result
    }
}
