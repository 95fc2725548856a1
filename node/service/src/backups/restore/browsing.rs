//! Lists the folders of a snapshot.
//!
//! Opening a snapshot derives a key and downloads the repository's whole index. So the last one stays open for the next request.

use std::sync::Arc;
use std::time::Duration;

use kepler_api::{BackupFolder, BackupFolderQuery};
use kepler_backup::format::Id;
use kepler_backup::io;
use kepler_backup::restore::{SnapshotReader, SnapshotSelector};
use kepler_types::name::Name;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::DropGuard;

use super::origin::{NamedRepository, target_failed};
use crate::backups::{Backups, on_own_thread};
use crate::{AdminError, WriteError};

const PAGE_ENTRIES: usize = 1_000;

/// How long a snapshot stays open without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The thread that reads a snapshot. It ends with its first error, or when this is dropped.
pub struct OpenSnapshot {
    fingerprint: Id,
    requests: mpsc::Sender<PageRequest>,
    thread: JoinHandle<io::Result<()>>,
    _cancel: DropGuard,
}

struct PageRequest {
    query: BackupFolderQuery,
    reply: oneshot::Sender<BackupFolder>,
    /// Shared with the thread, which may still be deriving a key after the client has disconnected.
    _permit: Arc<OwnedSemaphorePermit>,
}

impl Backups {
    /// A page of a folder in a backup's snapshot.
    pub async fn list_folder(self: Arc<Self>, query: BackupFolderQuery) -> Result<BackupFolder, AdminError> {
        let origin = NamedRepository::find(&self, &query.from).await?;
        let permit = Arc::new(self.listings.clone().acquire_owned().await.expect("it is never closed"));
        let fingerprint = origin.fingerprint(&query.snapshot);
        let last = self.last_browsed.lock().take_if(|open| open.fingerprint == fingerprint);
        // After a failure it is opened again, since a prune may have outdated its index.
        if let Some(open) = last
            && let Some(page) = open.page(&query, &permit).await
            && page.unreadable.is_none()
        {
            *self.last_browsed.lock() = Some(open);
            return Ok(page);
        }
        let open = OpenSnapshot::spawn(self.clone(), origin, query.snapshot.clone());
        if let Some(page) = open.page(&query, &permit).await {
            *self.last_browsed.lock() = Some(open);
            return Ok(page);
        }
        open.thread.await.map_err(WriteError::from)?.map_err(target_failed)?;
        Err(AdminError::Target("the listing was interrupted".to_owned()))
    }
}

impl OpenSnapshot {
    fn spawn(backups: Arc<Backups>, origin: NamedRepository, snapshot: String) -> Self {
        let fingerprint = origin.fingerprint(&snapshot);
        let cancel = origin.cancel.clone().drop_guard();
        let (requests, receiver) = mpsc::channel(1);
        let thread = on_own_thread(async move || {
            let serving = Box::pin(serve(&backups, &origin, &snapshot, receiver));
            origin.cancel.run_until_cancelled(serving).await.unwrap_or(Ok(()))
        });
        Self { fingerprint, requests, thread, _cancel: cancel }
    }

    /// `None` if the thread has ended.
    async fn page(
        &self,
        query: &BackupFolderQuery,
        permit: &Arc<OwnedSemaphorePermit>,
    ) -> Option<BackupFolder> {
        let (reply, page) = oneshot::channel();
        let request = PageRequest { query: query.clone(), reply, _permit: permit.clone() };
        self.requests.try_send(request).ok()?;
        // A request that is sent while the channel closes is never dropped by the thread.
        tokio::select! {
            biased;
            page = page => page.ok(),
            () = self.requests.closed() => None,
        }
    }
}

async fn serve(
    backups: &Backups,
    origin: &NamedRepository,
    snapshot: &str,
    mut requests: mpsc::Receiver<PageRequest>,
) -> io::Result<()> {
    let io = origin.connect(backups).await?;
    let repository = origin.open(backups, &io).await?;
    let mut reading = SnapshotReader::open(&repository, SnapshotSelector::Id(snapshot)).await?;
    while let Ok(Some(request)) = tokio::time::timeout(IDLE_TIMEOUT, requests.recv()).await {
        let folder = request.query.folder.as_ref().map_or("", Name::as_str);
        let page = reading.list_folder(folder, request.query.after.as_ref(), PAGE_ENTRIES).await?;
        // The client may have disconnected.
        let _ = request.reply.send(page);
    }
    Ok(())
}
