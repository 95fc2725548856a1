//! The lines that a restore sends to its client, and its totals.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{Stream, stream};
use kepler_api::{BackupRestoreAction, BackupRestoreEvent, BackupRestorePlan, BackupRestored};
use kepler_backup::io::Result;
use kepler_offsite::Progress;
use kepler_types::name::Name;
use sync_wrapper::SyncStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// With more unread lines, the restore waits for its client.
const MAX_LINES: usize = 32;

const PROGRESS_EVERY: Duration = Duration::from_millis(500);

pub struct Report {
    pub total: BackupRestored,
    lists_changes: bool,
    lines: mpsc::Sender<BackupRestoreEvent>,
    progress: Arc<Progress>,
}

impl Report {
    /// A report and its lines. Progress fills the pauses between the others.
    pub fn new(lists_changes: bool) -> (Self, impl Stream<Item = BackupRestoreEvent> + Send + Sync) {
        let (lines, receiver) = mpsc::channel(MAX_LINES);
        let report =
            Self { total: BackupRestored::default(), lists_changes, lines, progress: Arc::default() };
        let lines = stream::unfold((receiver, report.progress.clone()), async |(mut receiver, progress)| {
            let line = match timeout(PROGRESS_EVERY, receiver.recv()).await {
                Ok(line) => line?,
                Err(_) => BackupRestoreEvent::Progress {
                    done: progress.done.load(Ordering::Relaxed),
                    total: progress.total.load(Ordering::Relaxed),
                },
            };
            Some((line, (receiver, progress)))
        });
        (report, SyncStream::new(lines))
    }

    /// Ends when the client has gone.
    pub fn disconnected(&self) -> impl Future<Output = ()> + use<> {
        let lines = self.lines.clone();
        async move { lines.closed().await }
    }

    pub async fn plan(&self, plan: BackupRestorePlan) {
        self.progress.total.store(plan.bytes, Ordering::Relaxed);
        self.send(BackupRestoreEvent::Plan(plan)).await;
    }

    pub fn advance(&self, bytes: u64) {
        self.progress.done.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn unchanged(&mut self, name: &Name) {
        self.total.unchanged += u64::from(!name.is_folder());
    }

    pub async fn changed(&mut self, name: Name, action: BackupRestoreAction) {
        if !name.is_folder() {
            self.total.restored += 1;
            self.total.replaced += u64::from(action == BackupRestoreAction::Replace);
        }
        if self.lists_changes {
            self.send(BackupRestoreEvent::Change { name, action }).await;
        }
    }

    pub async fn warn(&self, text: impl ToString) {
        self.send(BackupRestoreEvent::Warning { text: text.to_string() }).await;
    }

    pub async fn fail(&mut self, name: impl ToString, problem: impl ToString) {
        self.total.failed += 1;
        self.send(BackupRestoreEvent::Failed {
            name: name.to_string(),
            problem: problem.to_string(),
            code: None,
        })
        .await;
    }

    /// A file has other content now, and stays as it is.
    pub async fn kept(&mut self, name: &Name) {
        self.total.failed += 1;
        let problem = "another file has this name, and was kept: see --replace and --to".to_owned();
        let code = Some("exists".to_owned());
        self.send(BackupRestoreEvent::Failed { name: name.to_string(), problem, code }).await;
    }

    pub async fn finish(&self, result: Result<()>) {
        let last = match result {
            Ok(()) => BackupRestoreEvent::Total(self.total.clone()),
            Err(error) => BackupRestoreEvent::Stopped { problem: error.to_string() },
        };
        self.send(last).await;
    }

    async fn send(&self, line: BackupRestoreEvent) {
        // If the client has gone, the restore is about to be dropped.
        let _ = self.lines.send(line).await;
    }
}
