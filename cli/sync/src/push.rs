//! From a disk to the store.

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use indicatif::ProgressBar;
use kepler_local::item::{Item, Kind};
use kepler_local::platform::{HAS_LINKS, files, flush, names};
use kepler_protocol::api::endpoint::{ComposeFile, DeleteFile, ListVersions, MoveFile};
use kepler_protocol::api::{self, ComposePiece, ComposeRequest, CopyRequest, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_requests::step::FileStep;
use kepler_requests::{Cause, Client, Effect, ErrorExt as _};
use kepler_terminal::output::Output;
use kepler_terminal::report::ends_all;
use kepler_terminal::warnings::{Warning, Warnings};
use kepler_transfer::compare::is_same;
use kepler_transfer::upload::snapshot::Snapshot;
use kepler_transfer::upload::{Condition, Reuse, Source, Turn, Upload, content_type, store_described};
use kepler_transfer::{REUSED_ABOVE, Remote};

use super::Change;
use super::cids::is_refusal;
use super::damage::is_damaged;
use super::held_deletes::HeldDeletes;
use super::journal::Journal;
use super::known_content::KnownContent;
use super::merge::Action;

const CONFLICT: &str = "the stored file was changed since the last sync of this folder";

/// The passes of an upload over its actions. Only one that deletes has the first two.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Not all deletes are known yet. New large files are postponed, and so are the writes that lack room.
    Listing,
    /// The postponed files that were renamed are moved.
    Moves,
    /// No held file is needed any more, so a write that lacks room releases the deletes.
    Writes,
}

/// A stored file that was going to be deleted, and has the bytes of a new local one.
struct RenamedFile {
    old: Item,
    /// The local file before it was compared.
    snapshot: Snapshot,
}

/// Updates a folder of the store from a local one.
pub struct Push<'a> {
    pub client: &'a Client,
    /// The local folder.
    pub root: &'a Path,
    /// Whether it is on a KeplerFS mount.
    pub is_mounted: bool,
    /// What the names in the store begin with.
    pub prefix: &'a str,
    pub durability: api::Durability,
    pub journal: &'a Journal,
    pub known: KnownContent<'a>,
    pub held: HeldDeletes,
    pub dry_run: bool,
    /// Whether stored files that came from elsewhere are replaced too.
    pub force: bool,
    /// Whether contents are compared even if size and time are equal.
    pub checksum: bool,
    /// Whether the cluster may have lost chunks, so that each stored file has to be checked.
    pub may_have_damage: bool,
    pub bar: ProgressBar,
    pub warnings: &'a Warnings,
    /// `None` with `--quiet`.
    pub output: Option<&'a Output>,
}

impl Push<'_> {
    /// Does what the merge says; nothing, where it turns out to be done.
    pub async fn act(&self, action: Action, pass: Pass, turn: &Arc<Turn>) -> Result<Option<Change>> {
        match &action {
            Action::Write { item, over, differs } => {
                let may_be_renamed =
                    over.is_none() && matches!(item.kind, Kind::File { size, .. } if size > REUSED_ABOVE);
                if pass == Pass::Moves
                    && may_be_renamed
                    && let Some(change) = Box::pin(self.rename(item, turn)).await?
                {
                    return Ok(Some(change));
                }
                let waits = pass == Pass::Moves || pass == Pass::Listing && may_be_renamed;
                if waits && self.held.postpone(&action) {
                    return Ok(None);
                }
                let may_gain_room = pass == Pass::Writes && !self.held.is_released();
                let write = || Box::pin(self.write(item, over.as_ref(), *differs, turn));
                match write().await {
                    Err(error)
                        if error.is_lack_of_room()
                            && pass == Pass::Listing
                            && self.held.postpone(&action) =>
                    {
                        Ok(None)
                    }
                    Err(error)
                        if error.is_lack_of_room() && may_gain_room && self.release_deletes().await =>
                    {
                        write().await
                    }
                    written => written,
                }
            }
            Action::Delete(item) if !self.dry_run && self.held.hold(item) => Ok(None),
            Action::Delete(item) => self.delete(item).await,
            Action::Keep(_) => Ok(None),
            Action::LeaveOut(item, why) => {
                Ok(Some(Change::LeftOut { name: item.name(), reason: why.to_string() }))
            }
            Action::Fail(item, why) => Err(anyhow::anyhow!("{}: {why}", self.place(item)?.display())),
        }
    }

    /// Carries out the deletes that were held back, and returns whether there were any.
    pub async fn release_deletes(&self) -> bool {
        Box::pin(self.held.release(async |item| self.delete(item).await)).await
    }

    fn place(&self, item: &Item) -> Result<PathBuf> {
        Ok(names::below(self.root, &item.path)?)
    }

    fn name(&self, item: &Item) -> Result<Name> {
        let text = format!("{}{}", self.prefix, item.text()?);
        let place = self.place(item)?;
        text.parse().with_context(|| format!("{place:?} cannot be stored"))
    }

    async fn write(
        &self,
        item: &Item,
        over: Option<&Item>,
        differs: bool,
        turn: &Arc<Turn>,
    ) -> Result<Option<Change>> {
        let is_top = item.path.is_empty();
        if is_top && self.prefix.is_empty() {
            // The whole store has no marker that would keep a time.
            return Ok(None);
        }
        let name = self.name(item)?;
        let place = self.place(item)?;
        // A system without modes keeps the stored one.
        let stored_mode = over.and_then(|over| over.mode).filter(|_| !matches!(item.kind, Kind::Link(_)));
        let with_mode = |item: Item| Item { mode: item.mode.or(stored_mode), ..item };
        let item = &with_mode(item.clone());
        let (source, size) = match &item.kind {
            Kind::File { size, .. } => (Source::File(place.clone()), *size),
            _ => (Source::NOTHING, 0),
        };
        let is_file = matches!(item.kind, Kind::File { .. });
        let is_damaged = !differs && size > 0 && self.is_damaged(item, &name).await;
        let differs = differs || is_damaged;
        if !differs
            && !self.checksum
            && over.is_some_and(|over| {
                item.is_as_old_as(over)
                    && item.time_and_mode_match(over)
                    && self.journal.vouches_for(item, over)
            })
        {
            return Ok(None);
        }
        self.prepare(item, &place).await?;
        let read_at = SystemTime::now();
        if let Some(over) = over.filter(|_| !differs)
            && let Kind::File { size, cid: Some(root) } = over.kind
            && let stored = Remote::new(name.clone(), over.version.clone(), root, size)
            && is_same(self.client, &stored, size, open(&place)?).await?
        {
            if self.journal.is_unanswered(over) {
                self.journal.note_answer(over);
            }
            self.journal.note_read(item, over, read_at);
            return self.update_time_and_mode(item, over, name).await;
        }
        let is_known = self.journal.has_path(&item.path);
        let condition = match over {
            Some(over) if !self.force => self.check_replaceable(over, item, &name, is_damaged).await?,
            _ => Condition::None,
        };
        let size = if self.dry_run {
            size
        } else {
            // A whole upload also replaces the chunks that the cluster has lost.
            let reuse =
                if over.is_some() && !self.may_have_damage { Reuse::Unchanged } else { Reuse::Nothing };
            let upload = Upload {
                durability: self.durability,
                attributes: item.attributes()?,
                reuse,
                condition,
                turn: Some(Arc::clone(turn)),
                ..Upload::new(source, name)
            };
            // The file may have changed since the walk saw it.
            let attributes = |now: &_| with_mode(Item::local(Vec::new(), now, None)).attributes();
            let mut copied = None;
            if over.is_none() && size > REUSED_ABOVE && !self.may_have_damage {
                copied = match Box::pin(self.copy_known(&place, size, &upload.name, attributes)).await {
                    Err(error) if error.is_lack_of_room() => return Err(error),
                    // The upload needs nothing of the store, and reports a failure that remains.
                    Err(error) => {
                        self.warn(
                            item,
                            &format!("cannot copy it within the store, so it is uploaded: {error:#}"),
                        );
                        None
                    }
                    Ok(copied) => copied,
                };
            }
            let receipt = match copied {
                Some(receipt) => receipt,
                None => {
                    if is_known {
                        self.journal.note_offer(item);
                    }
                    let stored = store_described(self.client, &upload, attributes, &self.bar).await;
                    let is_answered =
                        stored.as_ref().err().is_none_or(|error| error.effect() == Effect::NotApplied);
                    if is_known && is_answered {
                        self.journal.note_answer(item);
                    }
                    match stored {
                        Err(error) if Cause::of(&error) == Cause::PreconditionFailed => {
                            bail!("{}: {CONFLICT}: add --force to replace it", upload.name)
                        }
                        stored => stored?,
                    }
                }
            };
            if is_file {
                self.note_stored(item, &receipt, read_at);
            }
            receipt.size
        };
        if over.is_some_and(|over| item.is_older_file_than(over)) {
            self.warnings.add(Warning::ReplacedNewer, &item.name());
        }
        // The top folder is not counted as a change.
        Ok((!is_top).then(|| Change::Written { name: item.name(), size }))
    }

    /// Warns of the metadata that the store does not keep, and flushes the item at `place`.
    async fn prepare(&self, item: &Item, place: &Path) -> Result<()> {
        if !matches!(item.kind, Kind::Link(_))
            && item.mtime.is_some()
            && let Ok(file) = open(place)
        {
            self.warnings.add_unstored_metadata(&file, &item.name());
        }
        if !self.dry_run && !self.is_mounted {
            // Otherwise a power cut could empty the file here, and the next sync would replace the stored one with that.
            let path = place.to_owned();
            let flushed = tokio::task::spawn_blocking(move || flush::path(&path)).await?;
            flushed.with_context(|| format!("flush {}", place.display()))?;
        }
        Ok(())
    }

    fn note_stored(&self, item: &Item, receipt: &Receipt, read_at: SystemTime) {
        let kind = Kind::File { size: receipt.size, cid: Some(receipt.cid) };
        let stored = Item { kind, version: Some(receipt.version.clone()), ..item.clone() };
        self.journal.note_read(item, &stored, read_at);
    }

    fn warn(&self, item: &Item, text: &str) {
        if let Some(output) = self.output {
            self.bar.suspend(|| output.note(&format!("warning: {}: {text}", item.name())));
        }
    }

    /// Stores the new file `item` by moving a file whose delete is held, which needs no room. Returns `None` if no such file has
    /// its bytes. If `item` cannot be stored, the old name stays.
    async fn rename(&self, item: &Item, turn: &Arc<Turn>) -> Result<Option<Change>> {
        let name = self.name(item)?;
        let place = self.place(item)?;
        let read_at = SystemTime::now();
        let renamed = match self.take_renamed(item, &place).await {
            Ok(Some(renamed)) => renamed,
            Err(error) if ends_all(&error) => return Err(error),
            // The write reports a failure that remains.
            Ok(None) | Err(_) => return Ok(None),
        };
        let RenamedFile { old, snapshot } = renamed;
        let from = self.name(&old)?;
        let attributes = Item::local(Vec::new(), &snapshot.metadata, None).attributes()?;
        let request = CopyRequest {
            from: Some(from.clone()),
            version: old.version.clone(),
            attributes: attributes.clone(),
            durability: self.durability,
            ..CopyRequest::new(name.clone())
        };
        let call = self.client.call_with(MoveFile::default(), &request).condition(&Condition::Absent);
        let mut receipt = match call.send().await {
            Ok(receipt) => receipt,
            Err(error) if ends_all(&error) => return Err(error),
            Err(error) => {
                self.warn(item, &format!("cannot move {from} there: {error:#}"));
                let written = Box::pin(self.write(item, None, true, turn)).await?;
                self.held.hold(&old);
                return Ok(written);
            }
        };
        self.held.add_outcome(Change::Deleted { name: old.name() });
        self.bar.inc(receipt.size);
        // A move keeps the media type of the old name.
        if content_type(&from) != content_type(&name) {
            let condition = Condition::Is(receipt.version.clone());
            match self.compose(&name, None, &name, attributes, &condition).await {
                Ok(retyped) => receipt = retyped,
                Err(error) => self.warn(item, &format!("it keeps the media type of {from}: {error:#}")),
            }
        }
        self.prepare(item, &place).await?;
        self.note_stored(item, &receipt, read_at);
        Ok(Some(Change::Written { name: item.name(), size: receipt.size }))
    }

    /// Finds a held file with the bytes of the local `item`, and withdraws its delete.
    async fn take_renamed(&self, item: &Item, place: &Path) -> Result<Option<RenamedFile>> {
        let Kind::File { size, .. } = item.kind else { return Ok(None) };
        loop {
            let candidates: Vec<Remote> =
                self.held.of_size(size).iter().filter_map(|old| self.movable(old)).collect();
            if candidates.is_empty() {
                return Ok(None);
            }
            let Some(snapshot) = Snapshot::take(place).await? else { return Ok(None) };
            let Some(stored) = self.known.confirm(&candidates, place).await? else { return Ok(None) };
            snapshot.verify().await?;
            // Only an upload replaces the chunks that the cluster has lost.
            if self.is_damaged(item, &stored.name).await {
                return Ok(None);
            }
            // Another new file with the same bytes may have taken it meanwhile.
            if let Some(old) = self.held.take(&stored.name.as_str().as_bytes()[self.prefix.len()..]) {
                return Ok(Some(RenamedFile { old, snapshot }));
            }
        }
    }

    /// The stored file of a held delete, unless [`Self::delete`] would spare it.
    fn movable(&self, old: &Item) -> Option<Remote> {
        let Kind::File { size, cid: Some(cid) } = old.kind else { return None };
        if self.may_be_hidden(old) {
            return None;
        }
        Some(Remote::new(self.name(old).ok()?, old.version.clone(), cid, size))
    }

    /// The store can hold a file and a folder of one name, and a mount then shows only the folder.
    fn may_be_hidden(&self, stored: &Item) -> bool {
        self.is_mounted && stored.kind != Kind::Folder && self.place(stored).is_ok_and(|place| place.is_dir())
    }

    /// Creates `name` from a stored file that has the `size` bytes at `place`, if there is one.
    async fn copy_known(
        &self,
        place: &Path,
        size: u64,
        name: &Name,
        describe: impl Fn(&Metadata) -> Result<Attributes>,
    ) -> Result<Option<Receipt>> {
        let candidates = self.known.of_size(size).await?;
        if candidates.is_empty() {
            return Ok(None);
        }
        let Some(snapshot) = Snapshot::take(place).await? else { return Ok(None) };
        let Some(stored) = self.known.confirm(candidates, place).await? else { return Ok(None) };
        snapshot.verify().await?;
        let attributes = describe(&snapshot.metadata)?;
        let receipt =
            self.compose(&stored.name, stored.version.clone(), name, attributes, &Condition::Absent).await?;
        self.bar.inc(receipt.size);
        Ok(Some(receipt))
    }

    /// Writes the stored bytes of `from` under the name `to`, without sending them.
    async fn compose(
        &self,
        from: &Name,
        version: Option<String>,
        to: &Name,
        attributes: Attributes,
        condition: &Condition,
    ) -> Result<Receipt> {
        let request = ComposeRequest {
            content_type: content_type(to),
            to: to.clone(),
            pieces: vec![ComposePiece::Stored { from: from.clone(), version, offset: 0, length: None }],
            attributes,
            durability: self.durability,
        };
        let call = self.client.call_with(ComposeFile, &request).condition(condition);
        call.send().await.with_context(|| FileStep::new("put", to))
    }

    /// Fails if replacing `stored` would destroy a save from elsewhere. Returns the condition that also protects a save made
    /// since the listing.
    async fn check_replaceable(
        &self,
        stored: &Item,
        local: &Item,
        name: &Name,
        is_damaged: bool,
    ) -> Result<Condition> {
        const NEWER: &str = "the store has a newer file, which no sync of this folder has sent or fetched: add --update to keep \
                             it, or --force to replace it";
        let (Kind::File { cid: Some(cid), .. }, Some(version)) = (&stored.kind, &stored.version) else {
            return Ok(Condition::None);
        };
        if !self.journal.has_path(&stored.path) {
            ensure!(is_damaged || !self.is_newer_work(stored, local), "{name}: {NEWER}");
            return Ok(Condition::None);
        }
        let is_own = self.journal.has_version(&stored.path, version)
            || self.journal.is_unanswered(stored)
            || self.is_last_synced(&stored.path, *cid, name).await?;
        if !is_own {
            ensure!(!local.is_older_file_than(stored), "{name}: {NEWER}");
            bail!("{name}: {CONFLICT}: add --force to replace it");
        }
        // A condition needs a majority, and a fast write has to work without one.
        Ok(if self.durability == api::Durability::Fast {
            Condition::None
        } else {
            Condition::Is(version.clone())
        })
    }

    /// Whether `cid` is the content that was last synchronized at `path`. The journal has no order, so only history tells a
    /// change of time or mode from the restore of an earlier version. Without history, any content that was synchronized counts.
    async fn is_last_synced(&self, path: &[u8], cid: ChunkId, name: &Name) -> Result<bool> {
        if !self.journal.has_content(path, cid) {
            return Ok(false);
        }
        let request = ListVersions { name: name.clone(), after: None, limit: None, follow: false };
        let newest_first = match self.client.call(request).send().await {
            Err(error) if is_refusal(&error) => return Ok(true),
            page => page?.versions,
        };
        let last_synced = newest_first.iter().find(|past| self.journal.has_version(path, &past.version));
        Ok(last_synced.is_none_or(|past| past.cid == cid))
    }

    /// Whether a stored file is newer than the local one, and came from elsewhere. Going back to an older file of one's own
    /// is no accident.
    fn is_newer_work(&self, stored: &Item, local: &Item) -> bool {
        let Kind::File { cid: Some(cid), .. } = stored.kind else { return false };
        // Without a journal, a file that was put in place after the stored one was written is taken for such a return.
        let is_put_back = self.journal.is_empty() && local.changed > stored.changed;
        local.is_older_file_than(stored) && !is_put_back && !self.journal.has_content(&stored.path, cid)
    }

    /// Whether the stored file is known to be damaged. A check that fails is no reason to send or fail an unchanged file.
    async fn is_damaged(&self, item: &Item, name: &Name) -> bool {
        self.may_have_damage
            && is_damaged(self.client, name).await.unwrap_or_else(|_| {
                self.warnings.add(Warning::NotChecked, &item.name());
                false
            })
    }

    /// Gives a file of the same bytes the time and mode that it has here.
    async fn update_time_and_mode(&self, item: &Item, over: &Item, name: Name) -> Result<Option<Change>> {
        if item.time_and_mode_match(over) {
            return Ok(None);
        }
        if !self.dry_run {
            let condition = over.version.clone().map_or(Condition::None, Condition::Is);
            self.compose(&name, None, &name, item.attributes()?, &condition).await?;
        }
        Ok(Some(Change::Written { name: item.name(), size: 0 }))
    }

    async fn delete(&self, item: &Item) -> Result<Option<Change>> {
        // A folder without a marker goes with what is in it.
        let Some(version) = &item.version else { return Ok(None) };
        // This disk cannot hold the item, so its absence here means nothing.
        if self.place(item).is_err() || !HAS_LINKS && matches!(item.kind, Kind::Link(_)) {
            return Ok(None);
        }
        let name = self.name(item)?;
        if self.may_be_hidden(item) {
            bail!(
                "{name} was not deleted, because a folder of that name may hide it on the mount; `kepler rm` deletes it"
            );
        }
        if !self.dry_run {
            let delete = DeleteFile { name: name.clone(), version: None, durability: self.durability };
            match self.client.call(delete).condition(&Condition::Is(version.clone())).send().await {
                Err(error) if Cause::of(&error) == Cause::NotFound => return Ok(None),
                sent => sent.with_context(|| FileStep::new("delete", &name))?,
            }
        }
        Ok(Some(Change::Deleted { name: item.name() }))
    }
}

fn open(place: &Path) -> Result<std::fs::File> {
    files::open_without_blocking(place).with_context(|| format!("open {}", place.display()))
}
