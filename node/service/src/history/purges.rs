//! Runs purges and reports their progress.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, stream};
use kepler_api::FolderLine;
use kepler_catalog::command::Consistency;
use kepler_records::history::purge::{OwnHistory, PurgeResult, Request, Scope, Target};
use kepler_records::history::{Folder, purge};
use kepler_records::procedure::{CallError as _, Failure};
use kepler_types::access::{Caller, Right};
use kepler_types::name::Name;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::{info, warn};

use super::reader::trash_of;
use crate::storage::{Runner, Storage};
use crate::{FolderStream, ListQuery, MissingResource, Select, WriteError};

/// The names of a folder that are purged between two progress lines, and by one procedure.
const PAGE: usize = 512;
const BATCH: usize = 32;

/// The time between two progress lines.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

pub struct Purges(pub(super) Storage);

impl Purges {
    /// Starts a purge, of a user's `own` history if that is given. That of a folder goes on only while the stream is read.
    pub async fn start(
        &self,
        request: Request,
        caller: Caller,
        own: Option<OwnHistory>,
    ) -> Result<FolderStream, WriteError> {
        info!(?request, caller = %caller.id, "a purge was requested");
        let purge = Purge { base: self.0.clone(), request, caller, own };
        let (name, missing) = match &purge.request.target {
            Target::Name(name) => (name.clone(), MissingResource::from(name)),
            Target::Version(name, version) => {
                (name.clone(), MissingResource::Version(name.clone(), Box::new(*version)))
            }
            Target::Folder(folder) => {
                let folder = folder.clone();
                return purge.folder(folder).await;
            }
        };
        purge.file(name, missing).await
    }
}

struct Purge {
    base: Storage,
    request: Request,
    caller: Caller,
    own: Option<OwnHistory>,
}

/// How far the purge of a folder is.
#[derive(Default)]
struct Progress {
    after: Option<String>,
    examined: u64,
    done: u64,
    failed: u64,
    /// An estimate of the names to examine.
    total: u64,
}

impl Progress {
    fn line(&self) -> FolderLine {
        FolderLine::Progress { done: self.examined, total: self.total.max(self.examined) }
    }
}

impl Purge {
    async fn names(&self, names: Vec<Name>) -> Result<BTreeMap<Name, PurgeResult>, WriteError> {
        let procedure =
            purge::purge_within(self.request.clone(), names, self.caller.clone(), self.own.clone());
        self.base.procedures.run(procedure, Some(self.caller.id.clone())).await
    }

    /// Purges one name. A refusal is an error, unless it comes after many versions were marked and reported.
    async fn file(self, name: Name, missing: MissingResource) -> Result<FolderStream, WriteError> {
        let base = self.base.clone();
        let (sender, mut progress) = watch::channel((0, 0));
        let procedure = purge::purge_within(self.request, vec![name.clone()], self.caller.clone(), self.own);
        let purging = async move {
            let runner = Runner { by: Some(self.caller.id), progress: Some(&sender), ..Runner::default() };
            let purged = self.base.procedures.run_as(procedure, runner).await?;
            match purged.into_values().next().unwrap_or(Ok(0))? {
                0 => Err(WriteError::NotFound(missing)),
                _ => {
                    self.base.admission.count_history().await;
                    Ok(FolderLine::Total { done: 1, failed: 0 })
                }
            }
        };
        let mut purging = purging.boxed();
        let many = base.limits.purged_quietly;
        tokio::select! {
            purged = &mut purging => return Ok(Box::pin(stream::iter([purged?]))),
            true = progress.wait_for(|(done, _)| *done > many).map(|found| found.is_ok()) => {}
        }
        Ok(in_background(&base, move |lines| async move {
            let line = || {
                let (done, total) = *progress.borrow();
                FolderLine::Progress { done, total }
            };
            _ = lines.try_send(line());
            let last = match with_progress(purging, &lines, line).await {
                Ok(total) => total,
                Err(error) => {
                    lines.send(failed_line(name, &error)).await.ok()?;
                    FolderLine::Total { done: 0, failed: 1 }
                }
            };
            lines.send(last).await.ok()
        }))
    }

    async fn folder(self, folder: Folder) -> Result<FolderStream, WriteError> {
        if self.base.past.sync().await? != Consistency::Majority {
            return Err(Failure::NoMajority.into());
        }
        let folders = writable_parts(&self.caller, &folder);
        let mut total = 0;
        for folder in &folders {
            total += self.base.past.count_names(folder.as_str(), self.request.scope == Scope::Trash).await?;
        }
        let base = self.base.clone();
        Ok(in_background(&base, move |lines| async move {
            let mut progress = Progress { total, ..Progress::default() };
            for folder in &folders {
                self.report_pages(folder, &mut progress, &lines).await?;
            }
            self.base.admission.count_history().await;
            lines.send(FolderLine::Total { done: progress.done, failed: progress.failed }).await.ok()
        }))
    }

    /// Purges page after page while the client listens. Lines that end without a total tell it to repeat the request.
    async fn report_pages(
        &self,
        folder: &Folder,
        progress: &mut Progress,
        sender: &mpsc::Sender<FolderLine>,
    ) -> Option<()> {
        loop {
            let mut lines = Vec::new();
            let before = progress.line();
            let result =
                with_progress(self.page(folder, progress, &mut lines), sender, || before.clone()).await;
            if let Err(error) = &result {
                warn!(%error, %folder, "a purge was interrupted");
            }
            for line in lines {
                sender.send(line).await.ok()?;
            }
            if result.is_err() || progress.after.is_none() {
                return result.ok();
            }
            sender.send(progress.line()).await.ok()?;
        }
    }

    async fn page(
        &self,
        folder: &Folder,
        progress: &mut Progress,
        lines: &mut Vec<FolderLine>,
    ) -> Result<(), WriteError> {
        let select = match self.request.scope {
            Scope::All => Select::All,
            Scope::History => Select::WithPast,
            Scope::Trash => self.own.as_ref().map_or(Select::Deleted, |own| trash_of(&own.access)),
        };
        let prefix = folder.as_str().to_owned();
        let after = progress.after.take();
        let page =
            self.base.past.list(ListQuery { prefix, delimiter: None, after, limit: PAGE }, select).await?;
        let names: Vec<Name> = page.names.into_iter().map(|history| history.name).collect();
        let batches: Vec<_> = names.chunks(BATCH).map(|batch| self.names(batch.to_vec())).collect();
        let mut outcome = Ok(());
        for (results, batch) in join_all(batches).await.into_iter().zip(names.chunks(BATCH)) {
            // Each batch says what it has left.
            let results = results.unwrap_or_else(|error| {
                lines.push(failed_line(batch[0].clone(), &error));
                outcome = Err(error);
                BTreeMap::new()
            });
            for (name, purged) in results {
                match purged {
                    // The name has only history that the user does not see.
                    Ok(0) if self.own.is_some() => {}
                    Ok(_) => progress.done += 1,
                    Err(failure) => {
                        progress.failed += 1;
                        let problem = failure.to_string();
                        let code = WriteError::from(failure).code().map(str::to_owned);
                        lines.push(FolderLine::Failed { name, problem, code });
                    }
                }
            }
        }
        (progress.after, progress.examined) = (page.next, progress.examined + names.len() as u64);
        outcome
    }
}

/// The folder if `caller` may write all of it, and else the outermost folders in it that the caller may write.
pub fn writable_parts(caller: &Caller, folder: &Folder) -> Vec<Folder> {
    if caller.may_all(Right::Write, folder.as_str()) {
        return vec![folder.clone()];
    }
    let granted = caller.grants.iter().map(|grant| grant.on.as_str());
    let writable =
        granted.filter(|on| on.ends_with('/') && folder.contains(on) && caller.may_all(Right::Write, on));
    let mut parts: Vec<Folder> = writable.filter_map(|on| on.parse().ok()).collect();
    parts.sort();
    parts.dedup_by(|inner, outer| outer.contains(inner.as_str()));
    parts
}

fn failed_line(name: Name, error: &WriteError) -> FolderLine {
    FolderLine::Failed { name, problem: error.to_string(), code: error.code().map(str::to_owned) }
}

/// The lines that `work` sends from a task of its own.
fn in_background<F>(base: &Storage, work: impl FnOnce(mpsc::Sender<FolderLine>) -> F) -> FolderStream
where
    F: Future<Output = Option<()>> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(PAGE);
    let work = work(sender);
    let stop = base.handles.tasks.stop().clone();
    base.handles.tasks.spawn(async move { _ = stop.run_until_cancelled(work).await });
    Box::pin(stream::poll_fn(move |cx| receiver.poll_recv(cx)))
}

/// Sends a `line` at intervals until `work` is done. The work is finished also if the client has left, so that it does not
/// stop between deleting a file and destroying its versions.
async fn with_progress<T>(
    work: impl Future<Output = T>,
    lines: &mpsc::Sender<FolderLine>,
    line: impl Fn() -> FolderLine,
) -> T {
    let mut work = pin!(work);
    loop {
        match timeout(PROGRESS_EVERY, &mut work).await {
            Ok(output) => return output,
            // A client that is slow to read misses one.
            Err(_) => _ = lines.try_send(line()),
        }
    }
}
