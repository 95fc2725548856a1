//! Multipart uploads, for a large file, a pipe, or a body that a proxy refuses. Each part goes to whichever node answers.
//!
//! An acknowledged part is never sent again. An interrupted upload stays for a week, and storing the same file under the same
//! name resumes it. A pipe is read a part at a time, so no request is open while it is silent.
//!
//! After a proxy's timeout, the upload goes on from its first missing part in smaller ones, one at a time.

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
use super::zeros::{MAX_RANGES_IN_URL, ZeroRuns};
use super::{OversizedBodyError, Request, Source};
use crate::compare::root_of;
use crate::strays::ATTEMPT;

/// A file from this size on, in bytes, is sent in parts.
pub const LARGE: u64 = 256 << 20;

/// Bytes of a part, unless the file has too many of them or a proxy limits their time.
pub const PART: u64 = 32 << 20;

/// Parts on their way at a time.
const AT_ONCE: usize = 4;

/// How long a part is offered to one node after another.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// The CIDs and lengths of the parts that the cluster has, by their numbers.
type SentParts = BTreeMap<u32, (ChunkId, u64)>;

/// Stores a file of `length` bytes, or standard input. What was sent of a file is kept if this fails, unless
/// the store has no room for the file or the upload cannot be resumed.
pub async fn store(request: Request<'_>, length: Option<u64>) -> Result<Receipt> {
    let upload = begin(request, length).await?;
    let multipart = Multipart { request, upload };
    let stored = multipart.send_and_complete(length).await;
    // The next run has another attempt id, so it would not find these parts.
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

/// Bytes of part `number`, if `rest` bytes are left from its start on. It is a multiple of `unit`, so that no chunk spans two
/// parts. It keeps to `limit` unless the numbers would not suffice.
fn part_length(number: u32, rest: u64, unit: u64, limit: Option<u64>) -> u64 {
    let unit = unit.max(1);
    let wanted = match limit {
        Some(limit) if limit < PART => (limit - limit % unit).max(unit),
        _ => PART,
    };
    let numbers_left = u64::from(MAX_PARTS.saturating_sub(number)) + 1;
    wanted.max(rest.div_ceil(numbers_left)).next_multiple_of(unit).min(rest)
}

fn bytes_of(sent: &SentParts) -> u64 {
    sent.values().map(|(_, length)| length).sum()
}

fn is_timeout(error: &Error) -> bool {
    error.is::<OversizedBodyError>()
}

/// Finds an interrupted upload of this file, or creates one.
async fn begin(Request { client, upload, .. }: Request<'_>, size: Option<u64>) -> Result<api::Upload> {
    let mut new = NewUpload::new(upload.name.clone());
    new.content_type = upload.media_type();
    new.attributes = upload.attributes.clone();
    new.size = size;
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

    async fn find_zeros(&self) -> io::Result<ZeroRuns> {
        if let Self::File(path, range) = self
            && !ZeroRuns::are_likely(path, range.clone()).await?
        {
            return Ok(ZeroRuns::default());
        }
        ZeroRuns::find(self.open()?, self.length(), MAX_RANGES_IN_URL).await
    }
}

impl Multipart<'_> {
    async fn send_and_complete(&self, length: Option<u64>) -> Result<Receipt> {
        let upload = self.request.upload;
        let sent = match (&upload.source, length) {
            (Source::File(path), Some(length)) => self.send_file(path, length).await?,
            (Source::Bytes(bytes), _) => self.send_bytes(bytes.clone(), SentParts::new()).await?,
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
        let mut sent = SentParts::new();
        let mut resumable = &self.upload.parts[..];
        let outcome = loop {
            match self.send_rest(path, length, resumable, &mut sent).await {
                Err(error) if is_timeout(&error) => {
                    // The parts behind the first gap get other numbers now.
                    let gap = (1..=MAX_PARTS).find(|number| !sent.contains_key(number)).unwrap_or(MAX_PARTS);
                    bar.dec(bytes_of(&sent.split_off(&gap)));
                    resumable = &[];
                }
                Err(error) if error.is_lack_of_room() => {
                    return Err(error.context(FileStep::new("put", &upload.name)));
                }
                outcome => break outcome,
            }
        };
        // Also after a failure: a file that was cut short is a changed file.
        if let Some(snapshot) = snapshot
            && let Err(error) = snapshot.verify().await
        {
            let error = Error::new(error).context(format!("read {}: nothing was stored", path.display()));
            if ChangedFileError::caused(&error) {
                bar.dec(bytes_of(&sent));
                self.abort().await;
            }
            return Err(error);
        }
        outcome
            .context("run the same command again to resume")
            .with_context(|| FileStep::new("put", &upload.name))?;
        Ok(sent)
    }

    /// Sends the parts of a file that follow those in `sent`. Where an earlier run has stored a part, its length is kept.
    async fn send_rest(
        &self,
        path: &Path,
        length: u64,
        resumable: &[api::UploadPart],
        sent: &mut SentParts,
    ) -> Result<()> {
        let mut number = u32::try_from(sent.len())?;
        let mut start = bytes_of(sent);
        let mut running = FuturesUnordered::new();
        loop {
            let at_once = if self.request.client.body_limit.bytes().is_some() { 1 } else { AT_ONCE };
            while start < length && running.len() < at_once {
                number += 1;
                let rest = length - start;
                let is_usable = |part: &&api::UploadPart| {
                    let is_aligned = part.size > 0 && part.size.is_multiple_of(self.upload.part_bytes);
                    part.size == rest || is_aligned && part.size < rest && number < MAX_PARTS
                };
                let there = resumable.iter().find(|part| part.number == number).filter(is_usable);
                let end = start + there.map_or_else(|| self.part_length(number, rest), |part| part.size);
                running.push(self.send_unless_there(number, path, start..end, there.map(|part| part.cid)));
                start = end;
            }
            match running.next().await {
                Some(Ok((number, part))) => drop(sent.insert(number, part)),
                // A part that is cut off keeps its room until garbage collection, and could arrive after its replacement.
                Some(Err(error)) if error.is_lack_of_room() || is_timeout(&error) => {
                    while let Some(outcome) = running.next().await {
                        sent.extend(outcome.ok());
                    }
                    return Err(error);
                }
                Some(Err(error)) => return Err(error),
                None => return Ok(()),
            }
        }
    }

    fn part_length(&self, number: u32, rest: u64) -> u64 {
        part_length(number, rest, self.upload.part_bytes, self.request.client.body_limit.bytes())
    }

    /// Sends `bytes` as the parts that follow those in `sent`.
    async fn send_bytes(&self, mut bytes: Bytes, mut sent: SentParts) -> Result<SentParts> {
        while !bytes.is_empty() {
            let number = sent.len() as u32 + 1;
            ensure!(
                number <= MAX_PARTS,
                "the input exceeds {MAX_PARTS} parts, with {} bytes",
                bytes_of(&sent)
            );
            let length = self.part_length(number, bytes.len() as u64);
            let end = usize::try_from(length)?;
            match self.send(number, Part::Bytes(bytes.slice(..end))).await {
                Err(error) if is_timeout(&error) => continue,
                cid => sent.insert(number, (cid?, length)),
            };
            bytes = bytes.slice(end..);
        }
        Ok(sent)
    }

    /// Sends `first`, which is a whole part, and what follows it on standard input.
    async fn send_stdin(&self, first: Bytes) -> Result<SentParts> {
        let mut stdin = tokio::io::stdin();
        let mut sent = SentParts::new();
        let mut bytes = first;
        while !bytes.is_empty() {
            sent = self.send_bytes(bytes, sent).await?;
            bytes = read_part(&mut stdin).await.context("read standard input")?;
        }
        Ok(sent)
    }

    /// Sends a part of a file, unless an earlier run has stored the same bytes as `there`. Returns its entry in [`SentParts`].
    async fn send_unless_there(
        &self,
        number: u32,
        path: &Path,
        range: Range<u64>,
        there: Option<ChunkId>,
    ) -> Result<(u32, (ChunkId, u64))> {
        self.request.snapshot.map(Snapshot::check_metadata).transpose()?;
        let length = range.end - range.start;
        if let Some(there) = there {
            let file = path.to_owned();
            let chunk_bytes = self.upload.part_bytes;
            if there == spawn_blocking(move || cid_of(&file, range.start, length, chunk_bytes)).await?? {
                self.request.bar.inc(length);
                return Ok((number, (there, length)));
            }
        }
        Ok((number, (self.send(number, Part::File(path, range)).await?, length)))
    }

    /// Sends one part until a node has taken it, or a timeout shows that it should be smaller. Storing it twice does no harm.
    async fn send(&self, number: u32, part: Part<'_>) -> Result<ChunkId> {
        let Request { client, upload, bar, .. } = self.request;
        let reading = || format!("read {}", upload.source);
        let length = part.length();
        let zeros = part.find_zeros().await.with_context(reading)?;
        let body_length = length - zeros.bytes();
        let _admitted = client.admit(Some(body_length)).await;
        let deadline = Instant::now() + GIVE_UP_AFTER;
        loop {
            let link = client.body_limit.reserve_link(body_length).await;
            let content = zeros.omit(part.open().with_context(reading)?);
            let (sending, body) =
                UploadProgress::new(pieces(content, Some(body_length), None, client.limiter.clone()), bar);
            let request = UploadPart { id: self.upload.id.clone(), part: number, zeros: zeros.parameter() };
            let call = client.call_streaming(request, body).header("Content-Length", body_length);
            let node = client.nodes.current();
            let error = match sending.watch(client, call.send()).await {
                Ok(stored) => {
                    bar.inc(zeros.bytes());
                    return Ok(stored.cid);
                }
                Err(error) => error,
            };
            drop(link);
            if let Some(error) = sending.broken() {
                return Err(error).with_context(reading);
            }
            // A file may need long parts because of their number.
            let rest = self.request.length()?.unwrap_or(length);
            if sending.note_timeout(client, &error, length) && self.part_length(number, rest) < length {
                return Err(OversizedBodyError::TimedOut.into());
            }
            pause(client, node, error, deadline).await?;
        }
    }

    /// Makes the file. A node answers a repeated request with the same receipt.
    async fn complete(&self, sent: &SentParts) -> Result<Receipt> {
        let Request { client, upload, .. } = self.request;
        self.refuse_foreign_parts(sent).await?;
        let body = CompleteRequest::new(u32::try_from(sent.len())?);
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
        let is_foreign =
            |part: &api::UploadPart| sent.get(&part.number).is_some_and(|(cid, _)| *cid != part.cid);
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
        assert_eq!(part_length(1, LARGE, chunk, None), PART);
        assert_eq!(part_length(1, LARGE, 5 << 20, None), 35 << 20);
        for limit in [None, Some(1), Some(15 << 20)] {
            for length in [LARGE + 1, 1 << 40, (1 << 50) + 7] {
                let mut rest = length;
                for number in 1..=MAX_PARTS {
                    let part = part_length(number, rest, chunk, limit);
                    assert!(part == rest || part.is_multiple_of(chunk), "{length}: {part}");
                    rest -= part;
                }
                assert_eq!(rest, 0, "{length} with {limit:?}");
            }
        }
    }

    #[test]
    fn a_part_keeps_to_the_limit_but_has_a_chunk() {
        assert_eq!(part_length(1, LARGE, 4 << 20, Some(15 << 20)), 12 << 20);
        assert_eq!(part_length(1, LARGE, 8 << 20, Some(4 << 20)), 8 << 20);
        assert_eq!(part_length(1, LARGE, 4 << 20, Some(LARGE)), PART);
    }
}
