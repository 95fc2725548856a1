//! Gives the procedures of a backup their target, the clock and randomness.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::LocalBoxFuture;
use kepler_api::S3Credentials;
use kepler_backup::io::{BlobMap, Error, Folder, Io, ListedFile, Result};
use kepler_backup::target::Target;
use kepler_base::clock::wall_clock;
use kepler_base::throttle::{ClientYield, Throttle};
use kepler_types::time::UnixMillis;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::blob_map::FileBlobMap;
use crate::disk::Disk;
use crate::s3::{Address, S3};
use crate::storage::{ColdStorageError, Meter, Progress, Storage};

/// What slows a connection down.
pub enum Pacing {
    Unlimited,
    /// This bandwidth limit.
    Limited(Throttle),
    /// Only the clients that this throttle is told of.
    YieldingToClients(Throttle),
}

pub struct Options {
    /// `BACKUP_DIRS`.
    pub backup_dirs: Vec<PathBuf>,
    /// A local folder for temporary files.
    pub scratch_dir: PathBuf,
    /// Required for a bucket.
    pub credentials: Option<S3Credentials>,
    /// Whether a missing folder or bucket is created.
    pub may_create: bool,
    pub pacing: Pacing,
    /// Receives the progress.
    pub progress: Arc<Progress>,
    /// Makes every operation fail but a delete, so that the procedure ends and releases its lock.
    pub cancel: CancellationToken,
}

/// A target that is in use.
pub struct Connection {
    storage: Arc<dyn Storage>,
    scratch_dir: PathBuf,
    progress: Arc<Progress>,
    cancel: CancellationToken,
    client_yield: Option<Arc<ClientYield>>,
}

impl Connection {
    /// Begins to use a target.
    ///
    /// # Errors
    /// A disk is missing or outside `BACKUP_DIRS`, or a bucket has no credentials.
    pub async fn open(target: &Target, options: Options) -> Result<Self> {
        let Options { backup_dirs, scratch_dir, credentials, may_create, pacing, progress, cancel } = options;
        let (throttle, client_yield) = match pacing {
            Pacing::Unlimited => (None, None),
            Pacing::Limited(throttle) => (Some(throttle), None),
            Pacing::YieldingToClients(throttle) => (None, Some(Arc::new(ClientYield::new(throttle)))),
        };
        let meter = Meter { throttle, progress: progress.clone() };
        let storage: Arc<dyn Storage> = match target {
            Target::Disk { path, .. } => {
                Arc::new(Disk::open(path.into(), backup_dirs, may_create, meter).await.map_err(failed)?)
            }
            Target::S3 { endpoint, bucket, prefix, is_virtual_host } => {
                let credentials = credentials.context("an S3 target needs credentials").map_err(failed)?;
                let region = credentials.region.as_deref();
                let address = Address::new(endpoint, bucket, region, *is_virtual_host).map_err(failed)?;
                Arc::new(S3::new(address, prefix, credentials, may_create, meter).map_err(failed)?)
            }
        };
        Ok(Self { storage, scratch_dir, progress, cancel, client_yield })
    }

    /// Follows a transfer. The procedure itself must await it: in the transfer's task, it would not stop the procedure's
    /// compression and encryption.
    fn rest(&self) -> impl Future<Output = ()> + use<> {
        let client_yield = self.client_yield.clone();
        let cancel = self.cancel.clone();
        async move {
            if let Some(client_yield) = client_yield {
                cancel.run_until_cancelled(client_yield.after_step()).await;
            }
        }
    }
}

#[async_trait(?Send)]
impl Io for Connection {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>> {
        unless(&self.cancel, self.storage.list(folder)).await
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let storage = self.storage.clone();
        let owned_path = path.to_owned();
        // In a task, so that the download goes on while the procedure's thread decrypts another.
        let task = AbortOnDropHandle::new(tokio::spawn(async move { storage.get(&owned_path, range).await }));
        let read = unless(&self.cancel, task.err_into()).await?;
        self.rest().await;
        match read {
            Err(error) if error.is::<ColdStorageError>() => {
                Err(Error::Archived(format!("{path} is {error}")))
            }
            read => read.map_err(failed),
        }
    }

    fn put(&self, path: String, bytes: Bytes) -> LocalBoxFuture<'static, Result<()>> {
        let storage = self.storage.clone();
        let cancel = self.cancel.clone();
        let task =
            AbortOnDropHandle::new(tokio::spawn(
                async move { unless(&cancel, storage.put(&path, bytes)).await },
            ));
        let rest = self.rest();
        Box::pin(async {
            task.await.map_err(|error| failed(error.into()))??;
            rest.await;
            Ok(())
        })
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.storage.delete(path).await.map_err(failed)
    }

    fn blob_map(&self) -> Result<Box<dyn BlobMap>> {
        let map = FileBlobMap::create(&self.scratch_dir)
            .with_context(|| format!("create a temporary index in {}", self.scratch_dir.display()));
        Ok(Box::new(map.map_err(failed)?))
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn now(&self) -> UnixMillis {
        wall_clock()
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        getrandom::fill(bytes).expect("the system gave randomness when the node started");
    }

    fn report(&self, done: u64, total: u64) {
        self.progress.done.store(done, Ordering::Relaxed);
        self.progress.total.store(total, Ordering::Relaxed);
    }
}

async fn unless<T>(cancel: &CancellationToken, work: impl Future<Output = anyhow::Result<T>>) -> Result<T> {
    cancel
        .run_until_cancelled(work)
        .await
        .ok_or_else(|| Error::Io("it was interrupted".to_owned()))?
        .map_err(failed)
}

fn failed(error: anyhow::Error) -> Error {
    Error::Io(format!("{error:#}"))
}
