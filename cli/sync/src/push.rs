//! Applies the actions of a sync to a folder of the store. [`passes`] decides their order.

pub mod passes;

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use indicatif::ProgressBar;
use kepler_local::item::{Item, Kind};
use kepler_local::platform::{HAS_LINKS, files, flush, names};
use kepler_protocol::api::endpoint::{ComposeFile, DeleteFile};
use kepler_protocol::api::{self, ComposePiece, ComposeRequest, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::name::Name;
use kepler_requests::step::FileStep;
use kepler_requests::{Cause, Client, Effect, ErrorExt as _};
use kepler_terminal::output::Output;
use kepler_terminal::warnings::{Warning, Warnings};
use kepler_transfer::compare::is_same;
use kepler_transfer::upload::snapshot::Snapshot;
use kepler_transfer::upload::{Condition, Reuse, Source, Turn, Upload, content_type, store_described};
use kepler_transfer::{REUSED_ABOVE, Remote};

use super::Change;
use super::damage::is_damaged;
use super::journal::Journal;
use super::known_content::KnownContent;
use super::merge::Action;
use super::stored_edits::{CONFLICT, StoredEdits};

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
    pub edits: StoredEdits<'a>,
    pub dry_run: bool,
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
    async fn act(&self, action: &Action, turn: &Arc<Turn>) -> Result<Option<Change>> {
        match action {
            Action::Write { item, over, differs } => {
                Box::pin(self.write(item, over.as_ref(), *differs, turn)).await
            }
            Action::Delete(item) => Box::pin(self.delete(item)).await,
            Action::Keep(_) => Ok(None),
            Action::LeaveOut(item, why) => {
                Ok(Some(Change::LeftOut { name: item.name(), reason: why.to_string() }))
            }
            Action::Fail(item, why) => Err(anyhow::anyhow!("{}: {why}", self.place(item)?.display())),
        }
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
            Some(over) => self.edits.check_replaceable(over, item, &name, is_damaged).await?,
            None => Condition::None,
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
        self.edits.check_deletable(item, &name).await?;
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
