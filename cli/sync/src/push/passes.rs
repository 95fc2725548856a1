//! The order of an upload that deletes: it writes, moves the renamed files that are large or lack room, and deletes last.

use std::cell::RefCell;
use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::Result;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use kepler_local::item::{Item, Kind};
use kepler_protocol::api::CopyRequest;
use kepler_protocol::api::endpoint::MoveFile;
use kepler_protocol::chunk::SMALL_BYTES;
use kepler_requests::ErrorExt as _;
use kepler_terminal::report::{Report, ends_all};
use kepler_transfer::upload::snapshot::Snapshot;
use kepler_transfer::upload::{Condition, PAGED_UPLOADS, Pages, Turn, content_type};
use kepler_transfer::{REUSED_ABOVE, Remote, TRANSFERS};
use tokio::sync::Semaphore;

use super::Push;
use crate::held_deletes::HeldDeletes;
use crate::known_content::{MAX_COMPARISONS, MAX_LARGE_FILES};
use crate::merge::Action;
use crate::{Change, Work, record};

/// Small files that have requests of their own at the same time. They wait for round trips, so more go at once than large ones.
const SMALL_TRANSFERS: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Not all deletes are known yet. New large files are postponed, and so are the writes that lack room.
    Listing,
    /// The postponed files that were renamed are moved.
    Moves,
    /// No held file is needed any more, so a write that lacks room releases the deletes.
    Writes,
    /// Each action is carried out at once.
    Plain,
}

/// A stored file that was going to be deleted, and has the bytes of a new local one.
struct RenamedFile {
    old: Item,
    /// The local file before it was compared.
    snapshot: Snapshot,
}

/// One upload, with the actions that wait for a later pass.
pub struct UploadPasses<'a> {
    push: Push<'a>,
    held: HeldDeletes,
    postponed: RefCell<Vec<Action>>,
}

impl<'a> UploadPasses<'a> {
    pub fn new(push: Push<'a>, force: bool) -> Self {
        Self { push, held: HeldDeletes::new(force), postponed: RefCell::default() }
    }

    pub async fn run(mut self, work: Work<'_>, report: &mut Report<'_>) -> Result<()> {
        let Work { actions, deletes } = work;
        if !deletes || self.push.dry_run {
            return self.pass(Pass::Plain, actions, report).await;
        }
        let written = self.write_all(actions, report).await;
        let deleted_early = record(report, stream::iter(self.held.take_outcomes()).map(Ok)).await;
        written.and(deleted_early)?;
        self.pass(Pass::Plain, stream::iter(self.held.take_files()).map(Ok), report).await?;
        self.pass(Pass::Plain, stream::iter(self.held.take_folders()).map(Ok), report).await
    }

    async fn write_all(
        &mut self,
        actions: impl Stream<Item = Result<Action>>,
        report: &mut Report<'_>,
    ) -> Result<()> {
        self.pass(Pass::Listing, actions.try_filter(|action| ready(!self.held.hold(action))), report).await?;
        for pass in [Pass::Moves, Pass::Writes] {
            // The pass before may have moved the files that a copy would read.
            self.push.known.forget();
            self.pass(pass, stream::iter(self.postponed.take()).map(Ok), report).await?;
        }
        Ok(())
    }

    async fn pass(
        &self,
        pass: Pass,
        actions: impl Stream<Item = Result<Action>>,
        report: &mut Report<'_>,
    ) -> Result<()> {
        let pages = Pages::start(self.push.client, self.push.durability, SMALL_TRANSFERS);
        let large_files = Semaphore::new(TRANSFERS);
        let changes = actions.map(|action| async {
            let action = action?;
            let is_large = written_bytes(&action) > SMALL_BYTES as u64;
            let _large_file = if is_large { Some(large_files.acquire().await?) } else { None };
            let turn = pages.turn().await;
            let change = Box::pin(self.act(&action, pass, &turn)).await;
            Ok(change.inspect_err(|_| self.held.note_failure(&action)))
        });
        record(report, changes.buffer_unordered(PAGED_UPLOADS)).await
    }

    async fn act(&self, action: &Action, pass: Pass, turn: &Arc<Turn>) -> Result<Option<Change>> {
        let Action::Write { item, over, .. } = action else { return self.push.act(action, turn).await };
        if pass == Pass::Moves
            && over.is_none()
            && let Some(change) = Box::pin(self.rename(item, turn)).await?
        {
            return Ok(Some(change));
        }
        let is_worth_moving = over.is_none() && written_bytes(action) > REUSED_ABOVE;
        let waits = pass == Pass::Moves || pass == Pass::Listing && is_worth_moving;
        if waits && self.postpone(action) {
            return Ok(None);
        }
        let may_gain_room = pass == Pass::Writes && !self.held.is_released();
        match self.push.act(action, turn).await {
            Err(error) if error.is_lack_of_room() && pass == Pass::Listing && self.postpone(action) => {
                Ok(None)
            }
            Err(error) if error.is_lack_of_room() && may_gain_room && self.make_room(turn).await => {
                self.push.act(action, turn).await
            }
            written => written,
        }
    }

    /// Returns whether the write waits for the next pass.
    fn postpone(&self, write: &Action) -> bool {
        let mut postponed = self.postponed.borrow_mut();
        let has_room = postponed.len() < MAX_LARGE_FILES;
        if has_room {
            postponed.push(write.clone());
        }
        has_room
    }

    /// Deletes the held files now, and returns whether there were any.
    async fn make_room(&self, turn: &Arc<Turn>) -> bool {
        let delete = async |action: Action| {
            self.push.act(&action, turn).await.inspect_err(|_| self.held.note_failure(&action))
        };
        Box::pin(self.held.release(delete)).await
    }

    /// Stores the new file `item` by moving a file whose delete is held, which needs no room. Returns `None` if no such file has
    /// its bytes. If `item` cannot be stored, the old name stays.
    async fn rename(&self, item: &Item, turn: &Arc<Turn>) -> Result<Option<Change>> {
        let name = self.push.name(item)?;
        let place = self.push.place(item)?;
        let read_at = SystemTime::now();
        let renamed = match self.take_renamed(item, &place).await {
            Ok(Some(renamed)) => renamed,
            Err(error) if ends_all(&error) => return Err(error),
            // The write reports a failure that remains.
            Ok(None) | Err(_) => return Ok(None),
        };
        let RenamedFile { old, snapshot } = renamed;
        let from = self.push.name(&old)?;
        let attributes = Item::local(Vec::new(), &snapshot.metadata, None).attributes()?;
        let request = CopyRequest {
            from: Some(from.clone()),
            version: old.version.clone(),
            attributes: attributes.clone(),
            durability: self.push.durability,
            ..CopyRequest::new(name.clone())
        };
        let call = self.push.client.call_with(MoveFile::default(), &request).condition(&Condition::Absent);
        let mut receipt = match call.send().await {
            Ok(receipt) => receipt,
            Err(error) if ends_all(&error) => return Err(error),
            Err(error) => {
                self.push.warn(item, &format!("cannot move {from} there: {error:#}"));
                let written = Box::pin(self.push.write(item, None, true, turn)).await?;
                self.held.hold(&Action::Delete(old));
                return Ok(written);
            }
        };
        self.held.add_outcome(Change::Deleted { name: old.name() });
        self.push.bar.inc(receipt.size);
        // A move keeps the media type of the old name.
        if content_type(&from) != content_type(&name) {
            let condition = Condition::Is(receipt.version.clone());
            match self.push.compose(&name, None, &name, attributes, &condition).await {
                Ok(retyped) => receipt = retyped,
                Err(error) => self.push.warn(item, &format!("it keeps the media type of {from}: {error:#}")),
            }
        }
        self.push.prepare(item, &place).await?;
        self.push.note_stored(item, &receipt, read_at);
        Ok(Some(Change::Written { name: item.name(), size: receipt.size }))
    }

    /// Finds a held file with the bytes of the local `item`, and withdraws its delete.
    async fn take_renamed(&self, item: &Item, place: &Path) -> Result<Option<RenamedFile>> {
        let Kind::File { size, .. } = item.kind else { return Ok(None) };
        loop {
            let mut held = self.held.find(size, None, MAX_COMPARISONS + 1);
            if held.is_empty() {
                return Ok(None);
            }
            let Some(snapshot) = Snapshot::take(place).await? else { return Ok(None) };
            if held.len() > MAX_COMPARISONS {
                held = self.held.find(size, Some(self.push.known.cid_of(place).await?), MAX_COMPARISONS);
            }
            let candidates: Vec<Remote> = held.iter().filter_map(|old| self.movable(old)).collect();
            let Some(stored) = self.push.known.confirm(&candidates, place).await? else { return Ok(None) };
            snapshot.verify().await?;
            // Only an upload replaces the chunks that the cluster has lost.
            if self.push.is_damaged(item, &stored.name).await {
                return Ok(None);
            }
            let path = &stored.name.as_str().as_bytes()[self.push.prefix.len()..];
            // Another new file with the same bytes may have taken it meanwhile.
            if let Some(old) = held.iter().find(|old| old.path == path).and_then(|old| self.held.take(old)) {
                return Ok(Some(RenamedFile { old, snapshot }));
            }
        }
    }

    /// The stored file of a held delete, unless [`Push::delete`] would spare it.
    fn movable(&self, old: &Item) -> Option<Remote> {
        let Kind::File { size, cid: Some(cid) } = old.kind else { return None };
        if self.push.may_be_hidden(old) {
            return None;
        }
        Some(Remote::new(self.push.name(old).ok()?, old.version.clone(), cid, size))
    }
}

/// The size of the file that an action writes.
const fn written_bytes(action: &Action) -> u64 {
    match action {
        Action::Write { item: Item { kind: Kind::File { size, .. }, .. }, .. } => *size,
        _ => 0,
    }
}
