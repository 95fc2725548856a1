//! Runs purges and reports their progress.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, stream};
use kepler_api::FolderLine;
use kepler_catalog::command::Consistency;
use kepler_records::history::purge::{Bounds, PurgeResult, Request, Scope, Target};
use kepler_records::history::{Folder, purge};
use kepler_records::procedure::{CallError as _, Failure};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_types::access::{Caller, Right};
use kepler_types::name::Name;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::{info, warn};

use super::trash::Trash;
use crate::storage::{Runner, Storage};
use crate::{FolderStream, ListQuery, MissingResource, ReadError, Select, WriteError};

/// The names of a folder that are purged between two progress lines, and by one procedure.
const PAGE: usize = 512;
const BATCH: usize = 32;

/// The time between two progress lines.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

pub struct Purges(pub(super) Storage);

impl Purges {
    /// Starts a purge. That of a folder goes on only while the stream is read.
    pub(crate) async fn start(
        &self,
        request: Request,
        caller: Caller,
        bounds: Bounds,
        view: PurgeView,
    ) -> Result<FolderStream, WriteError> {
        info!(?request, caller = %caller.id, dry_run = bounds.is_dry_run, "a purge was requested");
        let purge = Purge { base: self.0.clone(), request, caller, bounds, view };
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
    bounds: Bounds,
    view: PurgeView,
}

/// The history that the caller of a purge sees.
pub(crate) struct PurgeView {
    pub trash: Trash,
    pub access: Arc<HistoryAccess>,
}

/// The names that one pass of a folder's purge reads.
enum Pass {
    /// Those with this prefix.
    Present(String),
    /// Those under an old name of the folder, or of one in it.
    Former(String),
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
    async fn names(&self, names: Vec<Name>, pass: &Pass) -> Result<BTreeMap<Name, PurgeResult>, WriteError> {
        let mut request = self.request.clone();
        let mut bounds = self.bounds.clone();
        if let Pass::Former(_) = pass {
            request.scope = Scope::History;
            bounds.is_moved_in = true;
            // Those moves are older than the preview, and so are the versions that they have brought.
            bounds.previewed = None;
        }
        let procedure = purge::purge_within(request, names, self.caller.clone(), bounds);
        self.base.procedures.run(procedure, Some(self.caller.id.clone())).await
    }

    /// Permissions are checked on the name under which history stores a version.
    fn may_purge(&self, name: &Name) -> bool {
        self.caller.may(if self.bounds.own.is_some() { Right::Write } else { Right::Admin }, name)
    }

    /// Purges one name. A refusal is an error, unless it comes after many versions were marked and reported.
    async fn file(self, name: Name, missing: MissingResource) -> Result<FolderStream, WriteError> {
        let base = self.base.clone();
        let (sender, mut progress) = watch::channel((0, 0));
        let is_dry_run = self.bounds.is_dry_run;
        let procedure =
            purge::purge_within(self.request, vec![name.clone()], self.caller.clone(), self.bounds);
        let purging = async move {
            let runner = Runner { by: Some(self.caller.id), progress: Some(&sender), ..Runner::default() };
            let purged = self.base.procedures.run_as(procedure, runner).await?;
            let Some((name, result)) = purged.into_iter().next() else {
                return Err(WriteError::NotFound(missing));
            };
            match result {
                Err(Failure::Changed(name)) => {
                    Ok(vec![FolderLine::Kept { name }, FolderLine::Total { done: 0, failed: 0 }])
                }
                Err(failure) => Err(failure.into()),
                Ok(0) => Err(WriteError::NotFound(missing)),
                Ok(versions) if is_dry_run => Ok(vec![
                    FolderLine::Listed { name, versions: versions as u64 },
                    FolderLine::Total { done: 1, failed: 0 },
                ]),
                Ok(_) => {
                    self.base.admission.count_history().await;
                    Ok(vec![FolderLine::Total { done: 1, failed: 0 }])
                }
            }
        };
        let mut purging = purging.boxed();
        let many = base.limits.purged_quietly;
        tokio::select! {
            purged = &mut purging => return Ok(Box::pin(stream::iter(purged?))),
            true = progress.wait_for(|(done, _)| *done > many).map(|found| found.is_ok()) => {}
        }
        Ok(in_background(&base, move |lines| async move {
            let line = || {
                let (done, total) = *progress.borrow();
                FolderLine::Progress { done, total }
            };
            _ = lines.try_send(line());
            let last = match with_progress(purging, &lines, line).await {
                Ok(last) => last,
                Err(error) => vec![failed_line(name, &error), FolderLine::Total { done: 0, failed: 1 }],
            };
            for line in last {
                lines.send(line).await.ok()?;
            }
            Some(())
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
        let mut passes: Vec<Pass> =
            folders.iter().map(|part| Pass::Present(part.as_str().to_owned())).collect();
        // The trash includes the old names already.
        if self.request.scope != Scope::Trash {
            let former = folders.iter().flat_map(|part| self.bounds.moves.former_prefixes(part.as_str()));
            let outside = former.filter(|former| !folder.contains(&former.stored));
            passes.extend(outside.map(|former| Pass::Former(former.stored)));
        }
        let base = self.base.clone();
        Ok(in_background(&base, move |lines| async move {
            let mut progress = Progress { total, ..Progress::default() };
            for pass in &passes {
                self.report_pages(pass, &mut progress, &lines).await?;
            }
            self.base.admission.count_history().await;
            lines.send(FolderLine::Total { done: progress.done, failed: progress.failed }).await.ok()
        }))
    }

    /// Purges page after page while the client listens. Lines that end without a total tell it to repeat the request.
    async fn report_pages(
        &self,
        pass: &Pass,
        progress: &mut Progress,
        sender: &mpsc::Sender<FolderLine>,
    ) -> Option<()> {
        loop {
            let mut lines = Vec::new();
            let before = progress.line();
            let result =
                with_progress(self.page(pass, progress, &mut lines), sender, || before.clone()).await;
            if let Err(error) = &result {
                warn!(%error, target = ?self.request.target, "a purge was interrupted");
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

    /// The stored names of a pass after `after`, and the `after` of the next page.
    async fn list(
        &self,
        pass: &Pass,
        after: Option<String>,
    ) -> Result<(Vec<Name>, Option<String>), ReadError> {
        let (Pass::Present(prefix) | Pass::Former(prefix)) = pass;
        let query = ListQuery { prefix: prefix.clone(), delimiter: None, after, limit: PAGE };
        let select = match (pass, self.request.scope) {
            (_, Scope::Trash) => {
                let page = self.view.trash.page(query).boxed().await?;
                return Ok((page.files.into_iter().map(|file| file.last.version.name).collect(), page.next));
            }
            (Pass::Present(_), Scope::All) => Select::All,
            (Pass::Present(_), Scope::History) | (Pass::Former(_), _) => Select::WithPast,
        };
        let mut page = self.base.past.list(query, select).await?;
        if let Pass::Former(_) = pass {
            page.names.retain(|history| history.past.iter().any(|past| self.view.access.sees(past)));
        }
        Ok((page.names.into_iter().map(|history| history.name).collect(), page.next))
    }

    async fn page(
        &self,
        pass: &Pass,
        progress: &mut Progress,
        lines: &mut Vec<FolderLine>,
    ) -> Result<(), WriteError> {
        let (names, next) = self.list(pass, progress.after.take()).await?;
        let (names, denied): (Vec<Name>, Vec<Name>) =
            names.into_iter().partition(|name| self.may_purge(name));
        for name in denied {
            let why =
                "it is from before its folder was renamed, and you may not purge it there: ask an admin";
            progress.failed += 1;
            lines.push(failed_line(name, &WriteError::Denied(why.to_owned())));
        }
        let batches: Vec<_> = names.chunks(BATCH).map(|batch| self.names(batch.to_vec(), pass)).collect();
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
                    // The name has only history that the user does not see, or that is another folder's.
                    Ok(0) => {}
                    Ok(versions) => {
                        progress.done += 1;
                        lines.extend(
                            self.bounds
                                .is_dry_run
                                .then_some(FolderLine::Listed { name, versions: versions as u64 }),
                        );
                    }
                    Err(Failure::Changed(name)) if name.is_folder() => {}
                    Err(Failure::Changed(name)) => lines.push(FolderLine::Kept { name }),
                    Err(failure) => {
                        progress.failed += 1;
                        let problem = failure.to_string();
                        let code = WriteError::from(failure).code().map(str::to_owned);
                        lines.push(FolderLine::Failed { name, problem, code });
                    }
                }
            }
        }
        (progress.after, progress.examined) = (next, progress.examined + names.len() as u64);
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
