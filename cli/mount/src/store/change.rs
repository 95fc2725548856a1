//! Deletes and renames. Each names the version that it means, so that it can be repeated after a lost answer without
//! hitting what another client has made since.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use fuser::Errno;
use kepler_protocol::api::endpoint::{DeleteFile, MoveFile, MoveFolder};
use kepler_protocol::api::{CopyRequest, Durability, FileEntry, FolderLine, FolderRequest};
use kepler_protocol::name::Name;
use kepler_requests::{Condition, ErrorExt as _, Failure};
use kepler_transfer::attempts::is_outdated;

use super::own_changes::ChangeKind;
use super::write::entry_of;
use super::{Entry, LONGEST_NAME, PAGE, Store, is_same};
use crate::deadline;
use crate::retry::{Retry, errno};

/// How often other clients may write a name between a lookup and the change that depends on it.
const RACES: usize = 10;

fn condition(head: Option<&Entry>) -> Condition {
    head.map_or(Condition::Absent, |head| Condition::Is(head.etag.clone()))
}

impl Store {
    /// Deletes a file with its conflicts, or the marker of a folder; whether there was one. `known` saves a look at it.
    ///
    /// # Errors
    /// The store refuses it, or nobody answers.
    pub async fn delete(&self, name: &Name, known: Option<Entry>) -> Result<bool> {
        let deleting = self.own_changes.begin(ChangeKind::Delete, name);
        let (mut head, mut retry, mut races) = (known, Retry::default(), 0);
        if head.is_none() {
            head = self.entry(name).await?;
        }
        while let Some(meant) = &head {
            match retry.ask(|| self.delete_once(name, meant)).await {
                Ok(()) => break,
                Err(error) if !is_outdated(&error) || races == RACES => return Err(error),
                Err(_) => races += 1,
            }
            // After an attempt that may have been done, another file is one that somebody has made since.
            head = self.entry(name).await?.filter(|now| !retry.is_unsure || is_same(now, meant));
        }
        if head.is_some() {
            deleting.succeed();
        }
        self.strays.end(name);
        Ok(head.is_some() || retry.is_unsure)
    }

    /// The head goes last: once the name is free, whatever is there is somebody else's.
    async fn delete_once(&self, name: &Name, head: &Entry) -> Result<()> {
        if head.conflicts > 0
            && let [first, conflicts @ ..] = &self.versions(name).await?[..]
            && first.version == head.etag.trim_matches('"')
        {
            for conflict in conflicts {
                self.delete_version(name, &conflict.version).await?;
            }
        }
        let delete = DeleteFile { name: name.clone(), version: None, durability: Durability::default() };
        self.client.call(delete).condition(&condition(Some(head))).send().await
    }

    /// Gives a file another name, and says what it is there. With `replace` false nothing that is there is replaced.
    ///
    /// # Errors
    /// There is no such file, one is in the way, it has conflicts, or nobody answers.
    pub async fn rename(&self, from: &Name, to: &Name, replace: bool) -> Result<Entry> {
        let leaving = self.own_changes.begin(ChangeKind::Delete, from);
        let arriving = self.own_changes.begin(ChangeKind::Write, to);
        let (mut retry, mut races, mut tried) = (Retry::default(), 0, None::<Entry>);
        let arrived = loop {
            let (here, there) = tokio::try_join!(self.entry(from), self.entry(to))?;
            if let Some(tried) = tried.filter(|_| retry.is_unsure)
                && here.as_ref().is_none_or(|here| !is_same(here, &tried))
            {
                let arrived = there.filter(|there| is_same(there, &tried));
                break arrived.ok_or_else(|| anyhow!("it is unknown whether {from} was moved"))?;
            }
            let here = here.ok_or_else(|| Failure::NotFound(format!("no such file: {from}")))?;
            // A node may have learnt of one half of an earlier attempt so far.
            let is_ours = |there: &Entry| retry.is_unsure && is_same(there, &here);
            ensure!(replace || there.as_ref().is_none_or(is_ours), Failure::Exists(format!("{to} is there")));
            let request = CopyRequest {
                from: Some(from.clone()),
                version: Some(here.etag.trim_matches('"').to_owned()),
                cid: None,
                content_type: None,
                to: to.clone(),
                durability: Durability::default(),
            };
            let call =
                self.client.call_with(MoveFile::default(), &request).condition(&condition(there.as_ref()));
            match deadline::limit(Duration::ZERO, call.send()).await {
                Ok(receipt) => {
                    let FileEntry { content_type, attributes, .. } = FileEntry::clone(&here);
                    break Arc::new(FileEntry { content_type, attributes, ..entry_of(receipt) });
                }
                // A conflict that was not there a moment ago may be a stray.
                Err(error) if races < RACES && (is_outdated(&error) || error.status() == Some(409)) => {
                    races += 1
                }
                Err(error) => retry.after(error).await?,
            }
            tried = Some(here);
        };
        leaving.succeed();
        arriving.succeed();
        self.strays.end(from);
        Ok(arrived)
    }

    /// Refuses the move of a folder of which something would stay behind.
    ///
    /// # Errors
    /// `EBUSY`: a file has conflicts. `ENAMETOOLONG`: one would have no name there. Or nobody answers.
    pub async fn check_movable(&self, from: &Name, to: &Name) -> Result<(), Errno> {
        let (longest, mut after) = (LONGEST_NAME + from.as_str().len() - to.as_str().len(), None);
        loop {
            let page = self.page(from.as_str(), None, after.as_deref(), PAGE).await.map_err(errno)?;
            if page.files.iter().any(|entry| entry.conflicts > 0) {
                return Err(Errno::EBUSY);
            }
            if page.files.iter().any(|entry| entry.name.as_str().len() > longest) {
                return Err(Errno::ENAMETOOLONG);
            }
            if page.next <= after {
                return Ok(());
            }
            after = page.next;
        }
    }

    /// Moves a folder with all that is in it.
    ///
    /// # Errors
    /// Something stayed where it was, or nobody answers.
    pub async fn rename_folder(&self, from: Name, to: Name) -> Result<()> {
        let leaving = self.own_changes.begin(ChangeKind::Within, &from);
        let arriving = self.own_changes.begin(ChangeKind::Within, &to);
        let request = FolderRequest { from, to, overwrite: false };
        let rename = || async {
            let mut failed = None;
            let line = |line| {
                if let FolderLine::Total { failed: count, .. } = line {
                    failed = Some(count);
                }
                Ok(())
            };
            self.client.call_with(MoveFolder, &request).for_each(line).await?;
            // Without its last line it is not finished: asked again, it goes on.
            failed.ok_or_else(|| self.client.silent("it did not finish").into())
        };
        let mut retry = Retry::default();
        let failed = loop {
            // It takes as long as the folder has names, so only the node's silence ends an attempt.
            let begun = Instant::now();
            let attempt: Result<_> = rename().await;
            deadline::extend(begun.elapsed());
            match attempt {
                Ok(failed) => break Ok(failed),
                Err(error) => {
                    if let Err(error) = retry.after(error).await {
                        break Err(error);
                    }
                }
            }
        };
        match failed {
            Err(error) if retry.is_unsure && error.status() == Some(404) => {}
            failed => ensure!(failed? == 0, "{} was only partly moved", request.from),
        }
        leaving.succeed();
        arriving.succeed();
        self.strays.end(&request.from);
        Ok(())
    }
}
