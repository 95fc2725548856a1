//! Deletes and renames. Each is conditional on a version, so a retry after a lost response cannot affect a file that another
//! client has written since.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use fuser::Errno;
use kepler_protocol::api::endpoint::{DeleteFile, MoveFile, MoveFolder};
use kepler_protocol::api::{CopyRequest, Durability, FileEntry, FolderLine, FolderRequest};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::name::Name;
use kepler_requests::{Condition, ErrorExt as _, Failure};
use kepler_transfer::attempts::is_outdated;

use super::own_changes::ChangeKind;
use super::write::entry_of;
use super::{Entry, MAX_NAME_BYTES, PAGE_NAMES, Store, is_same};
use crate::deadline;
use crate::interrupt::interruptible;
use crate::retry::{Retry, errno};

/// The maximum number of retries when another client writes a name between our lookup and our conditional change.
const MAX_RACES: usize = 10;

fn condition(head: Option<&Entry>) -> Condition {
    head.map_or(Condition::Absent, |head| Condition::Is(head.etag.clone()))
}

impl Store {
    /// Deletes a file with its conflicts, or a folder's marker, and returns whether it existed. `known` saves a lookup.
    pub async fn delete(&self, name: &Name, known: Option<Entry>) -> Result<bool> {
        let deleting = self.own_changes.begin(ChangeKind::Delete, name);
        let mut head = known;
        let mut retry = Retry::default();
        let mut races = 0;
        if head.is_none() {
            head = self.entry(name).await?;
        }
        while let Some(target) = &head {
            match retry.ask(|| self.delete_once(name, target)).await {
                Ok(()) => break,
                Err(error) if !is_outdated(&error) || races == MAX_RACES => return Err(error),
                Err(_) => races += 1,
            }
            // If an attempt may have been applied, a different file here is another client's new one, and must stay.
            head = self.entry(name).await?.filter(|now| !retry.may_have_applied || is_same(now, target));
        }
        if head.is_some() {
            deleting.succeed();
        }
        self.strays.end(name);
        Ok(head.is_some() || retry.may_have_applied)
    }

    /// Deletes a name only if it is still the file `seen`. Returns false if another client's version stays.
    pub async fn delete_seen(&self, name: &Name, seen: &Entry) -> Result<bool> {
        let deleting = self.own_changes.begin(ChangeKind::Delete, name);
        let mut head = Some(Arc::clone(seen));
        let mut races = 0;
        while let Some(target) = &head {
            match Retry::default().ask(|| self.delete_once(name, target)).await {
                Ok(()) => {
                    deleting.succeed();
                    break;
                }
                Err(error) if !is_outdated(&error) || races == MAX_RACES => return Err(error),
                Err(_) => races += 1,
            }
            // The move of its folder has given the file another version.
            head = self.entry(name).await?;
            if head.as_ref().is_some_and(|now| !is_same(now, seen)) {
                return Ok(false);
            }
        }
        self.strays.end(name);
        Ok(true)
    }

    /// Deletes the head last: once the name is free, any version under it belongs to another client.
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
        self.client.get().call(delete).condition(&condition(Some(head))).send().await
    }

    /// Renames a file and returns its new entry. `known` has the last known heads of `from` and `to`, which save their lookups.
    /// `describe` gives new attributes for the version that is moved, if it gets any.
    ///
    /// # Errors
    /// The file is missing or has conflicts, or the target exists and `replace` is false.
    pub async fn rename(
        &self,
        from: &Name,
        to: &Name,
        replace: bool,
        known: [Option<Entry>; 2],
        describe: impl Fn(&Entry) -> Result<Option<Attributes>>,
    ) -> Result<Entry> {
        let leaving = self.own_changes.begin(ChangeKind::Delete, from);
        let arriving = self.own_changes.begin(ChangeKind::Write, to);
        let mut retry = Retry::default();
        let mut races = 0;
        // The version of the last attempt, under its old name and under the new one.
        let mut tried = None::<(Entry, FileEntry)>;
        // The move is conditional on both heads, so the node refuses it if either is outdated. Only a lookup deletes strays.
        let has_strays = self.strays.is_expected(from) || self.strays.is_expected(to);
        let mut guess = match known {
            [Some(here), there] if here.name == *from && !has_strays => {
                Some((Some(here), there.filter(|_| replace)))
            }
            _ => None,
        };
        let arrived = loop {
            let (here, there) = match guess.take() {
                Some(heads) => heads,
                None => tokio::try_join!(self.entry(from), self.entry(to))?,
            };
            if let Some((tried, moved)) = tried.filter(|_| retry.may_have_applied)
                && here.as_ref().is_none_or(|here| !is_same(here, &tried))
            {
                let arrived = there.filter(|there| is_same(there, &moved));
                break arrived.ok_or_else(|| anyhow!("it is unknown whether {from} was moved"))?;
            }
            let here = here.ok_or_else(|| Failure::NotFound(format!("no such file: {from}")))?;
            let attributes = describe(&here)?;
            let moved = FileEntry {
                attributes: attributes.clone().unwrap_or_else(|| here.attributes.clone()),
                ..FileEntry::clone(&here)
            };
            // The node may have seen only the new name from an earlier attempt, and not yet the tombstone.
            let is_ours = |there: &Entry| retry.may_have_applied && is_same(there, &moved);
            ensure!(replace || there.as_ref().is_none_or(is_ours), Failure::Exists(format!("{to} is there")));
            let request = CopyRequest {
                from: Some(from.clone()),
                version: Some(here.etag.trim_matches('"').to_owned()),
                attributes: attributes.unwrap_or_default(),
                ..CopyRequest::new(to.clone())
            };
            let client = self.client.get();
            let call = client.call_with(MoveFile::default(), &request).condition(&condition(there.as_ref()));
            match deadline::limit(Duration::ZERO, call.send()).await {
                Ok(receipt) => {
                    deadline::note_answer();
                    let FileEntry { content_type, attributes, .. } = moved;
                    break Arc::new(FileEntry { content_type, attributes, ..entry_of(receipt) });
                }
                // A conflict that was not there a moment ago may be a stray.
                Err(error) if races < MAX_RACES && (is_outdated(&error) || error.status() == Some(409)) => {
                    races += 1
                }
                Err(error) => retry.after(error).await?,
            }
            tried = Some((here, moved));
        };
        leaving.succeed();
        arriving.succeed();
        self.strays.end(from);
        Ok(arrived)
    }

    /// Refuses a folder move that would leave files behind.
    ///
    /// # Errors
    /// `EBUSY` if a file has conflicts, and `ENAMETOOLONG` if a new name would be too long.
    pub async fn check_movable(&self, from: &Name, to: &Name) -> Result<(), Errno> {
        let longest = MAX_NAME_BYTES + from.as_str().len() - to.as_str().len();
        let mut after = None;
        loop {
            let page = self.page(from.as_str(), None, after.as_deref(), PAGE_NAMES).await.map_err(errno)?;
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

    /// Moves a folder with its contents. Fails if any file stays behind.
    pub async fn rename_folder(&self, from: Name, to: Name) -> Result<()> {
        let leaving = self.own_changes.begin(ChangeKind::Within, &from);
        let arriving = self.own_changes.begin(ChangeKind::Within, &to);
        let request = FolderRequest::new(from, to);
        let rename = || async {
            let mut failed = None;
            let line = |line| {
                if let FolderLine::Total { failed: count, .. } = line {
                    failed = Some(count);
                }
                Ok(())
            };
            self.client.get().call_with(MoveFolder, &request).for_each(line).await?;
            // Without the final line the move is incomplete. A retry resumes it.
            failed.ok_or_else(|| self.client.get().silent("it did not finish").into())
        };
        let mut retry = Retry::default();
        let failed = loop {
            // The duration grows with the folder, so an attempt times out only if the node stops responding.
            let begun = Instant::now();
            let attempt: Result<_> = interruptible(Box::pin(rename())).await?;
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
            Err(error) if retry.may_have_applied && error.status() == Some(404) => {}
            failed => ensure!(failed? == 0, "{} was only partly moved", request.from),
        }
        leaving.succeed();
        arriving.succeed();
        self.strays.end(&request.from);
        Ok(())
    }
}
