//! Multipart uploads, for a large file, a pipe, or a body that a proxy refuses. Each part goes to whichever node answers.
//!
//! An acknowledged part is never sent again. An interrupted upload stays for a week, and storing the same file under the same
//! name resumes it. A pipe is read a part at a time, so no request is open while it is silent.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, bail, ensure};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kepler_protocol::api::endpoint::{
    AbortUpload, CompleteUpload, CreateUpload, GetUpload, ListUploads, UploadPart,
};
use kepler_protocol::api::{self, CompleteRequest, MAX_PARTS, NewUpload, Receipt};
use kepler_protocol::chunk::ChunkId;
use kepler_requests::step::FileStep;
use kepler_requests::{Client, Effect, ErrorExt as _, SILENCE};
use tokio::io::AsyncReadExt as _;
use tokio::task::spawn_blocking;

use super::body::{Blocks, UploadProgress, in_memory, pieces, read_ranges};
use super::snapshot::{ChangedFileError, Snapshot};
use super::{Request, Source};
use crate::compare::root_of;
use crate::strays::ATTEMPT;

/// A file from this size on, in bytes, is sent in parts.
pub const LARGE: u64 = 256 << 20;

/// Bytes of a part, at least.
pub const PART: u64 = 32 << 20;

/// Parts on their way at a time.
const AT_ONCE: usize = 4;

/// How long a part is offered to one node after another.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// The CIDs of the parts that the cluster has, by their numbers.
type SentParts = BTreeMap<u32, ChunkId>;

/// Stores a file of `length` bytes, or standard input. What was sent of a file is kept if this fails, unless
/// the store has no room for the file or the upload cannot be resumed.
pub async fn store(request: Request<'_>, length: Option<u64>) -> Result<Receipt> {
    let upload = begin(request, length).await?;
    let multipart = Multipart { request, upload };
    let stored = multipart.send_and_complete(length).await;
    // The next run has another mark, so it would not find these parts.
    let cannot_resume =
        request.upload.unanswered.is_some() && request.upload.attributes.get(ATTEMPT).is_some();
    if stored.as_ref().is_err_and(|error| error.is_lack_of_room() || cannot_resume) {
        multipart.abort().await;
    }
    stored
}

/// The next part of a pipe; less at its end.
pub async fn read_part(pipe: &mut (impl tokio::io::AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    pipe.take(PART).read_to_end(&mut bytes).await?;
    Ok(bytes.into())
}

/// Bytes of a part: a multiple of `unit`, so that the CID is that of a single upload, and enough for [`MAX_PARTS`].
fn part_length(length: u64, unit: u64) -> u64 {
    let unit = unit.max(1);
    PART.max(length.div_ceil(u64::from(MAX_PARTS))).next_multiple_of(unit)
}

/// Finds an interrupted upload of this file, or creates one.
async fn begin(Request { client, upload, .. }: Request<'_>, size: Option<u64>) -> Result<api::Upload> {
    let new = NewUpload {
        name: upload.name.clone(),
        content_type: upload.media_type(),
        attributes: upload.attributes.clone(),
        size,
    };
    let is_same = |known: &api::Upload| {
        known.name == new.name && known.content_type == new.content_type && known.attributes == new.attributes
    };
    let mut failover = client.failover();
    loop {
        // A pipe cannot be compared with the parts that are there.
        if size.is_some()
            && let Some(known) = client.call(ListUploads).send().await?.uploads.into_iter().find(is_same)
        {
            return client.call(GetUpload { id: known.id }).send().await;
        }
        let error = match client.call_with(CreateUpload, &new).send().await {
            Err(error) if error.effect() != Effect::NotApplied => error,
            created => return created,
        };
        // An upload that was created in vain has no parts, and expires.
        match error.failure() {
            Some(failure) if failover.next(failure).await => {}
            _ => return Err(error),
        }
    }
}

/// A multipart upload that has begun.
struct Multipart<'a> {
    request: Request<'a>,
    upload: api::Upload,
}

/// The content of one part.
enum Part<'a> {
    File(&'a Path, Range<u64>),
    Bytes(Bytes),
}

impl Part<'_> {
    fn length(&self) -> u64 {
        match self {
            Self::File(_, range) => range.end - range.start,
            Self::Bytes(bytes) => bytes.len() as u64,
        }
    }

    fn open(&self) -> io::Result<Blocks> {
        Ok(match self {
            Self::File(path, range) => read_ranges(File::open(path)?, vec![range.clone()]),
            Self::Bytes(bytes) => in_memory(bytes.clone()),
        })
    }
}

impl Multipart<'_> {
    async fn send_and_complete(&self, length: Option<u64>) -> Result<Receipt> {
        let upload = self.request.upload;
        let sent = match (&upload.source, length) {
            (Source::File(path), Some(length)) => self.send_file(path, length).await?,
            (Source::Bytes(bytes), _) => self.send_bytes(bytes).await?,
            (Source::Piped(first), _) => self.send_stdin(first.clone()).await?,
            (source, _) => bail!("{source} cannot be sent in parts"),
        };
        self.complete(&sent).await.with_context(|| FileStep::new("put", &upload.name))
    }

    async fn abort(&self) {
        // If this fails, the parts expire after a week.
        let _ = self.request.client.call(AbortUpload { id: self.upload.id.clone() }).send().await;
    }

    async fn send_file(&self, path: &Path, length: u64) -> Result<SentParts> {
        let Request { upload, snapshot, bar, .. } = self.request;
        if !self.upload.parts.is_empty() {
            bar.set_message(format!("{} (resumed)", upload.name));
        }
        let part_length = part_length(length, self.upload.part_bytes);
        let range_of = |number: u32| {
            let start = u64::from(number - 1) * part_length;
            start..length.min(start + part_length)
        };
        let mut numbers = 1..=u32::try_from(length.div_ceil(part_length)).context("too many parts")?;
        let mut running = FuturesUnordered::new();
        let mut sent = SentParts::new();
        let outcome = loop {
            for number in numbers.by_ref().take(AT_ONCE - running.len()) {
                running.push(self.send_unless_there(number, path, range_of(number)));
            }
            match running.next().await {
                Some(Ok((number, cid))) => drop(sent.insert(number, cid)),
                Some(Err(error)) if error.is_lack_of_room() => {
                    // A part that is cut off keeps its room until garbage collection.
                    while running.next().await.is_some() {}
                    return Err(error.context(FileStep::new("put", &upload.name)));
                }
                Some(Err(error)) => break Err(error),
                None => break Ok(()),
            }
        };
        drop(running);
        // Also after a failure: a file that was cut short is a changed file.
        if let Some(snapshot) = snapshot
            && let Err(error) = snapshot.verify().await
        {
            let error = Error::new(error).context(format!("read {}: nothing was stored", path.display()));
            if ChangedFileError::caused(&error) {
                bar.dec(
                    sent.keys().map(|number| range_of(*number)).map(|range| range.end - range.start).sum(),
                );
                self.abort().await;
            }
            return Err(error);
        }
        outcome
            .context("run the same command again to resume")
            .with_context(|| FileStep::new("put", &upload.name))?;
        Ok(sent)
    }

    async fn send_bytes(&self, bytes: &Bytes) -> Result<SentParts> {
        let part_length = usize::try_from(part_length(bytes.len() as u64, self.upload.part_bytes))?;
        let mut sent = SentParts::new();
        for (number, part) in (1..).zip(bytes.chunks(part_length)) {
            sent.insert(number, self.send(number, Part::Bytes(bytes.slice_ref(part))).await?);
        }
        Ok(sent)
    }

    /// Sends `first`, which is a whole part, and what follows it on standard input.
    async fn send_stdin(&self, first: Bytes) -> Result<SentParts> {
        let mut stdin = tokio::io::stdin();
        let mut sent = SentParts::new();
        let mut bytes = first;
        while !bytes.is_empty() {
            let number = sent.len() as u32 + 1;
            ensure!(number <= MAX_PARTS, "the input exceeds {MAX_PARTS} parts of {PART} bytes");
            sent.insert(number, self.send(number, Part::Bytes(bytes)).await?);
            bytes = read_part(&mut stdin).await.context("read standard input")?;
        }
        Ok(sent)
    }

    /// Sends a part of a file, unless an earlier run has stored the same bytes. Returns its number and its CID.
    async fn send_unless_there(&self, number: u32, path: &Path, range: Range<u64>) -> Result<(u32, ChunkId)> {
        self.request.snapshot.map(Snapshot::check_metadata).transpose()?;
        let length = range.end - range.start;
        if let Some(there) =
            self.upload.parts.iter().find(|part| part.number == number && part.size == length)
        {
            let file = path.to_owned();
            let chunk_bytes = self.upload.part_bytes;
            if there.cid == spawn_blocking(move || cid_of(&file, range.start, length, chunk_bytes)).await?? {
                self.request.bar.inc(length);
                return Ok((number, there.cid));
            }
        }
        Ok((number, self.send(number, Part::File(path, range)).await?))
    }

    /// Sends one part until a node has taken it. Storing it twice does no harm.
    async fn send(&self, number: u32, part: Part<'_>) -> Result<ChunkId> {
        let Request { client, upload, bar, .. } = self.request;
        let reading = || format!("read {}", upload.source);
        let length = part.length();
        let _admitted = client.admit(Some(length)).await;
        let deadline = Instant::now() + GIVE_UP_AFTER;
        loop {
            let content = part.open().with_context(reading)?;
            let (sending, body) =
                UploadProgress::new(pieces(content, Some(length), None, client.limiter.clone()), bar);
            let call = client.call_streaming(UploadPart { id: self.upload.id.clone(), part: number }, body);
            let node = client.nodes.current();
            let error = match sending.watch(client, call.header("Content-Length", length).send()).await {
                Ok(stored) => return Ok(stored.cid),
                Err(error) => error,
            };
            if let Some(error) = sending.broken() {
                return Err(error).with_context(reading);
            }
            pause(client, node, error, deadline).await?;
        }
    }

    /// Makes the file. A node answers a repeated request with the same receipt.
    async fn complete(&self, sent: &SentParts) -> Result<Receipt> {
        let Request { client, upload, .. } = self.request;
        self.refuse_foreign_parts(sent).await?;
        let body = CompleteRequest { parts: u32::try_from(sent.len())? };
        let deadline = Instant::now() + SILENCE;
        let unanswered = upload.unanswered.clone().unwrap_or_default();
        loop {
            let complete = CompleteUpload { id: self.upload.id.clone(), durability: upload.durability };
            let node = client.nodes.current();
            let call = client.call_with(complete, &body).condition(&upload.condition);
            match unanswered.watch(None, call.send()).await {
                Ok(receipt) => return Ok(receipt),
                Err(error) => pause(client, node, error, deadline).await?,
            }
        }
    }

    /// Another command that stores the same name resumes this upload as its own, and may have replaced parts of it.
    async fn refuse_foreign_parts(&self, sent: &SentParts) -> Result<()> {
        let upload = match self.request.client.call(GetUpload { id: self.upload.id.clone() }).send().await {
            // Completing has retries of its own for a cluster that is briefly unavailable.
            Err(error) if error.failure().is_some_and(|failure| failure.can_repeat(true)) => return Ok(()),
            upload => upload?,
        };
        let is_foreign = |part: &api::UploadPart| sent.get(&part.number).is_some_and(|cid| *cid != part.cid);
        ensure!(
            !upload.complete && !upload.parts.iter().any(is_foreign),
            "another upload to the same name interfered, and this file was not stored: try again when it has ended"
        );
        Ok(())
    }
}

/// Waits before an idempotent request that failed at `node` goes to the next one. Returns the error if that cannot help.
async fn pause(client: &Client, node: usize, error: Error, deadline: Instant) -> Result<()> {
    let may_help = error.effect() != Effect::NotApplied
        || error.failure().is_some_and(|failure| failure.can_repeat(true));
    if !may_help || Instant::now() > deadline {
        return Err(error);
    }
    client.nodes.pass_over(node);
    tokio::time::sleep(PAUSE).await;
    Ok(())
}

/// The CID of a part of a file, as the nodes compute it.
fn cid_of(path: &Path, at: u64, length: u64, chunk_bytes: u64) -> Result<ChunkId> {
    let mut file = File::open(path).with_context(|| format!("open {}", path.display()))?;
    file.seek(SeekFrom::Start(at))?;
    root_of(file.take(length), chunk_bytes, || Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_multiples_of_chunks_and_never_too_many() {
        let chunk = 4 << 20;
        assert_eq!(part_length(LARGE, chunk), PART);
        for length in [1 << 40, (1 << 50) + 7] {
            let part = part_length(length, chunk);
            assert!(
                part.is_multiple_of(chunk) && length.div_ceil(part) <= u64::from(MAX_PARTS),
                "{length}: {part}"
            );
        }
        assert_eq!(part_length(LARGE, 5 << 20), 35 << 20);
    }
}
