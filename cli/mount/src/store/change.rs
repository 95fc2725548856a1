//! Changes of the store. Each names the version that it means, so that it can be asked for again after a lost answer without
//! hitting what somebody else has made since.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use fuser::Errno;
use kepler_protocol::api::{FileEntry, FolderLine, FolderRequest, NewFolder, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_requests::{Client, Failure, read_json};
use kepler_transfer::upload::{Condition, as_query, content_type};
use reqwest::{Method, RequestBuilder};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::strays::{ATTEMPT, Attempt, MOST};
use super::{Entry, LONGEST_NAME, PAGE, Store, has_same_bytes, is_same};
use crate::deadline;
use crate::retry::{Retry, errno, is_outdated, is_unknown, status};
use crate::state::random_id;

/// So often somebody else may write a name between a look at it and what is done with it.
const RACES: usize = 10;

/// The attempts at one write that may have been done.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Attempts {
    /// Their ids, and the sizes of what they wrote.
    unanswered: Vec<(String, u64)>,
    /// The id of one that was refused. The next has the same, and so goes on with the parts that are there.
    unused: Option<String>,
}

impl Attempts {
    /// Whether the store certainly has nothing of them.
    pub fn are_refused(&self) -> bool {
        self.unanswered.is_empty()
    }

    fn wrote(&self, attributes: &Attributes, size: u64) -> bool {
        self.unanswered
            .iter()
            .any(|(id, sent)| (Some(id.as_bytes()), *sent) == (attributes.get(ATTEMPT), size))
    }

    /// Forgets them, as strays. Those whose ids are `repeated` had the bytes of this root.
    fn take(&mut self, repeated: &[String], root: Option<ChunkId>) -> Vec<Attempt> {
        let stray = |(id, size)| Attempt { root: root.filter(|_| repeated.contains(&id)), id, size };
        std::mem::take(self).unanswered.into_iter().map(stray).collect()
    }
}

/// A version that is to be written.
#[derive(Clone)]
pub struct Write {
    pub name: Name,
    /// The head that it replaces; `None` if there must be none.
    pub base: Option<Entry>,
    /// Bytes that it has.
    pub size: u64,
    pub attributes: Attributes,
}

impl Write {
    /// What must hold of the name.
    pub fn condition(&self) -> Condition {
        condition(self.base.as_ref())
    }

    /// The MIME type that the file had, or that its name suggests.
    pub fn content_type(&self) -> Option<String> {
        self.base.as_ref().and_then(|base| base.content_type.clone()).or_else(|| content_type(&self.name))
    }

    /// A `PUT` or `PATCH` of it with these headers.
    pub fn put_on(&self, request: RequestBuilder) -> RequestBuilder {
        let request =
            self.condition().put_on(request).header("Kepler-Attributes", as_query(&self.attributes));
        self.content_type().into_iter().fold(request, |request, kind| request.header("Content-Type", kind))
    }

    /// Replaces another head, and keeps a mode that somebody else has given that unless one was given here too.
    fn rebase(&mut self, head: Option<Entry>, attempts: &Attempts) -> Result<()> {
        if let (Some(base), Some(head)) = (&self.base, &head)
            && !attempts.wrote(&head.attributes, head.size)
            && let Some(theirs) = head.attributes.get("mode")
            && base.attributes.get("mode").is_none_or(|before| Some(before) == self.attributes.get("mode"))
        {
            self.attributes.remove("mode");
            self.attributes.insert("mode", theirs)?;
        }
        self.base = head;
        Ok(())
    }

    fn done(self, receipt: Receipt) -> Entry {
        let Receipt { name, cid, size, created_at, version, .. } = receipt;
        let (content_type, etag) = (self.content_type(), format!("\"{version}\""));
        let conflicts = self.base.map_or(0, |base| base.conflicts);
        Arc::new(FileEntry {
            name,
            cid,
            size,
            content_type,
            created_at,
            etag,
            conflicts,
            attributes: self.attributes,
        })
    }
}

fn condition(head: Option<&Entry>) -> Condition {
    head.map_or(Condition::Absent, |head| Condition::Is(head.etag.clone()))
}

impl Store {
    /// Writes a version by `send`, as often as it takes. Whoever drops this, or tries again later, keeps `attempts`.
    ///
    /// # Errors
    /// One that [`is_outdated`] where somebody else has written the name; or the store refuses it, or nobody answers.
    pub async fn write<F>(
        &self,
        mut write: Write,
        attempts: &mut Attempts,
        send: impl Fn(Write) -> F,
    ) -> Result<Entry>
    where
        F: Future<Output = Result<Receipt>>,
    {
        let (mut retry, mut races, mut ids) = (Retry::default(), 0, Vec::new());
        loop {
            let id = attempts.unused.take().unwrap_or_else(random_id);
            write.attributes.remove(ATTEMPT);
            write.attributes.insert(ATTEMPT, id.as_str())?;
            attempts.unanswered.drain(..attempts.unanswered.len().saturating_sub(MOST));
            ids.push(id.clone());
            attempts.unanswered.push((id, write.size));
            let sent = send(write.clone()).await;
            if !sent.as_ref().is_err_and(is_unknown) {
                attempts.unused = attempts.unanswered.pop().map(|(id, _)| id);
            }
            if sent.as_ref().err().is_none_or(is_outdated) {
                deadline::note_answer();
            }
            match sent {
                Ok(receipt) => {
                    self.strays.add(&write.name, attempts.take(&ids, Some(receipt.cid)), false);
                    return Ok(write.done(receipt));
                }
                Err(error) if is_outdated(&error) => {
                    let head = self.entry(&write.name).await?;
                    races += 1;
                    if races > RACES || !self.may_replace(&write, attempts, head.as_deref()).await? {
                        return Err(error);
                    }
                    write.rebase(head, attempts)?;
                }
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// Whether a head is what a write is based on, under another version, or an earlier attempt at that write.
    async fn may_replace(
        &self,
        write: &Write,
        attempts: &Attempts,
        head: Option<&FileEntry>,
    ) -> Result<bool> {
        let Some(head) = head else { return Ok(write.base.is_none()) };
        if !attempts.wrote(&head.attributes, head.size) {
            return Ok(write.base.as_ref().is_some_and(|base| has_same_bytes(base, head)));
        }
        if head.conflicts == 0 {
            return Ok(true);
        }
        // Beside ours may be one whose writer was told that it has won.
        let versions = Retry::default().ask(|| self.versions(&write.name)).await?;
        let others = versions.iter().filter(|version| !attempts.wrote(&version.attributes, version.size));
        Ok(others.count() <= write.base.as_ref().map_or(0, |base| base.conflicts))
    }

    /// Sends a request that is answered with a receipt, and whose body may take `transfer` to send.
    ///
    /// # Errors
    /// As [`Client::send`] and [`deadline::limit`].
    pub async fn upload(&self, request: RequestBuilder, transfer: Duration) -> Result<Receipt> {
        deadline::limit(transfer, async { self.client.parse(self.client.send(request).await?).await }).await
    }

    /// The same for a request with a small body.
    async fn receipt(&self, request: RequestBuilder) -> Result<Receipt> {
        self.upload(request, Duration::ZERO).await
    }

    /// Writes what has no bytes in place of `base`: an empty file, a link, a folder's marker.
    ///
    /// # Errors
    /// As [`Store::write`].
    pub async fn write_empty(
        &self,
        name: Name,
        base: Option<Entry>,
        attributes: Attributes,
    ) -> Result<Entry> {
        let send = |write: Write| {
            self.receipt(if write.name.is_folder() {
                let post = write.condition().put_on(self.client.request(Method::POST, "/v1/folders"));
                post.json(&NewFolder { name: write.name, attributes: write.attributes })
            } else {
                write.put_on(self.client.request(Method::PUT, &Client::file_path(&write.name))).body("")
            })
        };
        let (mut attempts, is_new) = (Attempts::default(), base.is_none());
        let written =
            self.write(Write { name: name.clone(), base, size: 0, attributes }, &mut attempts, send).await;
        if is_new {
            // Where the program is told that it has not got a lock file, nobody would ever delete that.
            self.abandon(&name, &mut attempts);
        }
        written
    }

    /// Stores under a new name what a version had, by its root.
    ///
    /// # Errors
    /// Nobody answers, its chunks are gone, or this key may not name chunks.
    pub async fn copy(&self, from: &FileEntry, name: Name) -> Result<Entry> {
        let send = |write: Write| async move {
            let copy = json!({ "cid": from.cid, "to": write.name, "attributes": write.attributes });
            let post = write.condition().put_on(self.client.request(Method::POST, "/v1/copy").json(&copy));
            self.receipt(post).await.map_err(|error| match error.downcast_ref() {
                // Not retried: the chunks may have been collected.
                Some(Failure::Problem(problem)) if problem.kind == "chunk-unavailable" => {
                    anyhow!("{error:#}")
                }
                _ => error,
            })
        };
        let write = Write { name, base: None, size: from.size, attributes: from.attributes.clone() };
        self.write(write, &mut Attempts::default(), send).await
    }

    /// Deletes a file with its conflicts, or the marker of a folder; whether there was one. `known` saves a look at it.
    ///
    /// # Errors
    /// The store refuses it, or nobody answers.
    pub async fn delete(&self, name: &Name, known: Option<Entry>) -> Result<bool> {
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
        let delete = self.client.request(Method::DELETE, &Client::file_path(name));
        self.client.send(condition(Some(head)).put_on(delete)).await.map(drop)
    }

    /// Nobody wants what these attempts may have written under a name.
    pub fn abandon(&self, name: &Name, attempts: &mut Attempts) {
        self.strays.add(name, attempts.take(&[], None), true);
    }

    /// Gives a file another name, and says what it is there. With `replace` false nothing that is there is replaced.
    ///
    /// # Errors
    /// There is no such file, one is in the way, it has conflicts, or nobody answers.
    pub async fn rename(&self, from: &Name, to: &Name, replace: bool) -> Result<Entry> {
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
            let asked = json!({ "from": from, "version": here.etag.trim_matches('"'), "to": to });
            let post = self.client.request(Method::POST, "/v1/move").json(&asked);
            match self.receipt(condition(there.as_ref()).put_on(post)).await {
                Ok(receipt) => {
                    let (size, attributes) = (here.size, here.attributes.clone());
                    break Write { name: to.clone(), base: Some(here), size, attributes }.done(receipt);
                }
                // A conflict that was not there a moment ago may be a stray.
                Err(error) if races < RACES && (is_outdated(&error) || status(&error) == Some(409)) => {
                    races += 1
                }
                Err(error) => retry.after(error).await?,
            }
            tried = Some(here);
        };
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
        let request = FolderRequest { from, to, overwrite: false };
        let rename = || async {
            let post = self.client.request(Method::POST, "/v1/folders/move").json(&request);
            let mut failed = None;
            let line = |line: &str| {
                if let FolderLine::Total { failed: count, .. } = read_json(line.as_bytes())? {
                    failed = Some(count);
                }
                Ok(())
            };
            self.client.lines(self.client.send(post).await?, line).await?;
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
            Err(error) if retry.is_unsure && status(&error) == Some(404) => {}
            failed => ensure!(failed? == 0, "{} was only partly moved", request.from),
        }
        self.strays.end(&request.from);
        Ok(())
    }
}
