//! Writes one version through the transfer engine, with a mount's retries and deadlines.
//!
//! Every attempt is marked, so that it can be told from another machine's write, and deleted if it surfaces late.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result, anyhow};
use bytes::Bytes;
use indicatif::ProgressBar;
use kepler_protocol::api::endpoint::{ComposeFile, CopyBody, CopyFile, CreateFolder};
use kepler_protocol::api::{
    ComposePiece, ComposeRequest, CopyRequest, Durability, FileEntry, NewFolder, Receipt, VersionInfo,
};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_requests::{Condition, Effect, ErrorExt as _};
use kepler_transfer::Remote;
use kepler_transfer::attempts::{Attempts, Base, Channel, SuccessfulWrite, Write, is_outdated};
use kepler_transfer::upload::{Change, LARGE, Pages, Request, Source, Turn, Upload, content_type};

use super::own_changes::ChangeKind;
use super::{Entry, Store};
use crate::deadline;
use crate::interrupt::interruptible;
use crate::retry::{self, Retry};

/// The lowest rate, in bytes per second, at which sending a body does not count as waiting.
const MIN_UPLOAD_RATE: u64 = 32 << 10;

/// The corresponding rate for a server-side copy.
const MIN_COPY_RATE: u64 = 16 << 20;

/// The version of a [`Content::StartOf`] was moved, replaced or deleted.
#[derive(Debug, thiserror::Error)]
#[error("the file that was copied is gone")]
pub struct OriginGone;

/// A version that is to be written.
pub struct Draft<'a> {
    pub name: Name,
    /// The head that it replaces, or `None` if there must be none.
    pub base: Option<Entry>,
    pub size: u64,
    pub attributes: Attributes,
    pub content: Content<'a>,
    /// With them, a small write shares its request with others.
    pub pages: Option<&'a Arc<Pages>>,
}

/// Where the bytes of a [`Draft`] come from.
pub enum Content<'a> {
    /// An empty file, a link or a folder's marker.
    Empty,
    /// A small file as a whole.
    Bytes(Bytes),
    /// Those of the base.
    Unchanged,
    /// These ranges are in a local file, and the rest in the base.
    Changed(&'a Path, Vec<Range<u64>>),
    /// Stored content with this root CID.
    Stored(ChunkId),
    /// A prefix of this version, or all of it.
    StartOf(&'a FileEntry),
}

impl Store {
    /// Writes a version, with retries. A caller that cancels this or retries later must keep `attempts`.
    ///
    /// # Errors
    /// The error satisfies [`is_outdated`] if another client has written the name.
    pub async fn write(&self, draft: Draft<'_>, attempts: &mut Attempts) -> Result<Entry> {
        let writing = self.own_changes.begin(ChangeKind::Write, &draft.name);
        let base = match (&draft.content, &draft.base) {
            // Only the caller knows which attributes it has changed, and can merge them with another client's.
            (Content::Unchanged, Some(base)) => Base::Condition(Condition::Is(base.etag.clone())),
            (_, base) => Base::Content(base.as_ref().map(|base| Box::new(Remote::listed(base)))),
        };
        let mut write = Write { base, attributes: draft.attributes.clone(), marked_size: Some(draft.size) };
        // The caller has its locks by now. Waiting for one with a turn could deadlock.
        let turn = match draft.pages {
            Some(pages) => Some(interruptible(pages.turn()).await?),
            None => None,
        };
        let mut writer = Writer { store: self, draft: &draft, turn, retry: Retry::default() };
        let SuccessfulWrite { receipt, strays } = attempts.settle(&mut write, &mut writer).await?;
        writing.succeed();
        self.strays.add(&draft.name, strays, false);
        Ok(Arc::new(FileEntry {
            content_type: draft.media_type(&write),
            conflicts: base_of(&write)
                .map(|base| base.conflicts)
                .or(draft.base.map(|base| base.conflicts))
                .unwrap_or(0),
            attributes: write.attributes,
            ..entry_of(receipt)
        }))
    }

    /// Writes an empty file, a link or a folder's marker in place of `base`.
    ///
    /// # Errors
    /// As [`Store::write`].
    pub async fn write_empty(
        &self,
        name: Name,
        base: Option<Entry>,
        attributes: Attributes,
    ) -> Result<Entry> {
        let is_new = base.is_none();
        let mut attempts = Attempts::default();
        let draft =
            Draft { name: name.clone(), base, size: 0, attributes, content: Content::Empty, pages: None };
        let written = self.write(draft, &mut attempts).await;
        if is_new {
            // A failed create must not surface later: a program never deletes a lock file that it failed to create.
            self.abandon(&name, &mut attempts);
        }
        written
    }

    /// Stores the content of a version under a new name.
    ///
    /// # Errors
    /// The chunks are gone, or the key may not copy by CID.
    pub async fn copy(&self, from: &FileEntry, name: Name) -> Result<Entry> {
        let attributes = from.attributes.clone();
        let draft = Draft {
            name,
            base: None,
            size: from.size,
            attributes,
            content: Content::Stored(from.cid),
            pages: None,
        };
        self.write(draft, &mut Attempts::default()).await
    }

    /// Marks whatever these attempts may have written under a name for deletion.
    pub fn abandon(&self, name: &Name, attempts: &mut Attempts) {
        self.strays.add(name, attempts.abandon(), true);
    }
}

/// The entry of a new version, with defaults for the fields that a receipt lacks.
pub(super) fn entry_of(Receipt { name, cid, size, created_at, version, .. }: Receipt) -> FileEntry {
    let etag = format!("\"{version}\"");
    FileEntry {
        name,
        cid,
        size,
        created_at,
        etag,
        content_type: None,
        conflicts: 0,
        attributes: Attributes::default(),
    }
}

struct Writer<'a> {
    store: &'a Store,
    draft: &'a Draft<'a>,
    turn: Option<Arc<Turn>>,
    retry: Retry,
}

impl Writer<'_> {
    async fn upload(&self, write: &Write, source: Source, change: Change) -> Result<Receipt> {
        let name = &self.draft.name;
        let upload = Upload {
            content_type: self.draft.media_type(write),
            condition: write.condition(),
            attributes: write.attributes.clone(),
            turn: self.turn.clone(),
            keeps_tail: true,
            ..Upload::new(source, name.clone())
        };
        let bar = ProgressBar::hidden();
        Request {
            client: &self.store.client.get(),
            upload: &upload,
            change: &change,
            snapshot: None,
            bar: &bar,
        }
        .send()
        .await
    }

    async fn upload_ranges(&self, write: &Write, file: &Path, ranges: &[Range<u64>]) -> Result<Receipt> {
        let size = self.draft.size;
        let length: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        let upload = self.upload(
            write,
            Source::File(file.to_owned()),
            Change::Ranges { ranges: ranges.to_vec(), size },
        );
        if length == size && size >= LARGE {
            // This is a multipart upload, and each part has its own timeout.
            deadline::check()?;
            return interruptible(Box::pin(upload)).await?;
        }
        deadline::limit(Duration::from_secs(length / MIN_UPLOAD_RATE), upload).await
    }

    async fn copy(&self, write: &Write, root: ChunkId) -> Result<Receipt> {
        let client = self.store.client.get();
        let request = CopyRequest {
            cid: Some(root),
            attributes: write.attributes.clone(),
            ..CopyRequest::new(self.draft.name.clone())
        };
        let copy = CopyBody::from(request);
        match client.call_with(CopyFile::default(), &copy).condition(&write.condition()).send().await {
            // Not retried: the chunks may have been collected.
            Err(error) if error.is_problem("chunk-unavailable") => Err(anyhow!("{error:#}")),
            receipt => receipt,
        }
    }

    /// Copies by the origin's name, because copying by CID requires a key for the whole store.
    async fn compose(&self, write: &Write, origin: &FileEntry) -> Result<Receipt> {
        let Draft { name, size, .. } = self.draft;
        let piece = ComposePiece::Stored {
            from: origin.name.clone(),
            version: Some(origin.etag.trim_matches('"').to_owned()),
            offset: 0,
            length: Some(*size),
        };
        let request = ComposeRequest {
            to: name.clone(),
            pieces: vec![piece],
            content_type: self.draft.media_type(write),
            attributes: write.attributes.clone(),
            durability: Durability::default(),
        };
        let client = self.store.client.get();
        let call = client.call_with(ComposeFile, &request).condition(&write.condition());
        match deadline::limit(Duration::from_secs(size / MIN_COPY_RATE), call.send()).await {
            // A plain 404 would be mistaken for another client's change of the target.
            Err(error) if error.status() == Some(404) => Err(OriginGone.into()),
            receipt => receipt,
        }
    }
}

impl Channel for Writer<'_> {
    async fn send(&self, write: &Write) -> Result<Receipt> {
        let name = &self.draft.name;
        let sent = match &self.draft.content {
            Content::Empty | Content::Unchanged if name.is_folder() && self.turn.is_none() => {
                let folder = NewFolder { name: name.clone(), attributes: write.attributes.clone() };
                let client = self.store.client.get();
                let call = client.call_with(CreateFolder, &folder).condition(&write.condition());
                deadline::limit(Duration::ZERO, call.send()).await
            }
            Content::Unchanged if self.draft.size > 0 => {
                let change = Change::Attributes { size: self.draft.size };
                deadline::limit(Duration::ZERO, self.upload(write, Source::NOTHING, change)).await
            }
            Content::Empty | Content::Unchanged => {
                deadline::limit(Duration::ZERO, self.upload(write, Source::NOTHING, Change::Whole)).await
            }
            Content::Bytes(bytes) => {
                let upload = self.upload(write, Source::Bytes(bytes.clone()), Change::Whole);
                deadline::limit(Duration::from_secs(self.draft.size / MIN_UPLOAD_RATE), upload).await
            }
            Content::Changed(file, ranges) => self.upload_ranges(write, file, ranges).await,
            Content::StartOf(origin) => self.compose(write, origin).await,
            Content::Stored(root) => deadline::limit(Duration::ZERO, self.copy(write, *root)).await,
        };
        if sent.as_ref().err().is_none_or(is_outdated) {
            deadline::note_answer();
        }
        sent
    }

    async fn wait(&mut self, error: Error) -> Result<()> {
        self.retry.after(error).await
    }

    async fn head(&self) -> Result<Option<Remote>> {
        Ok(self.store.entry(&self.draft.name).await?.map(|entry| Remote::listed(&entry)))
    }

    async fn versions(&self) -> Result<Vec<VersionInfo>> {
        Retry::default().ask(|| self.store.versions(&self.draft.name)).await
    }

    fn effect(error: &Error) -> Effect {
        if error.is::<OriginGone>() { Effect::NotApplied } else { retry::effect(error) }
    }
}

fn base_of(write: &Write) -> Option<&Remote> {
    match &write.base {
        Base::Content(base) => base.as_deref(),
        Base::Condition(_) => None,
    }
}

impl Draft<'_> {
    /// The media type that the file had, or that its name suggests.
    fn media_type(&self, write: &Write) -> Option<String> {
        let stored = match base_of(write) {
            Some(base) => base.content_type.clone(),
            None => self.base.as_ref().and_then(|base| base.content_type.clone()),
        };
        stored.or_else(|| content_type(&self.name))
    }
}
