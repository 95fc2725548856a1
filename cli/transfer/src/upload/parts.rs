//! A large file, or a pipe: sent in parts, several at a time, each to whichever node answers.
//!
//! A part that was acknowledged is never sent again. What broke off, by a dead node or here, stays for a week: whoever
//! stores the same file under the same name goes on with it. A pipe is read a part at a time, and no request is open while
//! it is silent.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek as _, SeekFrom};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use kepler_protocol::api::{self, CompleteRequest, MAX_PARTS, NewUpload, Receipt, UploadPart};
use kepler_protocol::chunk::ChunkId;
use kepler_requests::{Client, Effect, Failure, SILENCE};
use reqwest::Method;
use tokio::io::AsyncReadExt as _;

use super::snapshot::{Changed, Snapshot};
use super::{Sending, Upload, pieces};
use crate::compare::root_of;

/// A file from this size on, in bytes, is sent in parts.
pub const LARGE: u64 = 256 << 20;

/// Bytes of a part, at least.
pub const PART: u64 = 32 << 20;

/// Parts on their way at a time.
const AT_ONCE: usize = 4;

/// For so long a part is offered again and again, to one node after another, before it is given up.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);

/// Between two such offers.
const PAUSE: Duration = Duration::from_secs(1);

/// Stores a file of `length` bytes.
///
/// # Errors
/// As [`store`](super::store). What was sent is kept.
pub async fn store_file(
    client: &Client,
    upload: &Upload,
    path: &Path,
    length: u64,
    snapshot: Option<&Snapshot>,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let begun = begin(client, upload, length).await?;
    let part = part_length(length, begun.part_bytes);
    let there: BTreeMap<u32, UploadPart> =
        begun.parts.iter().map(|part| (part.number, part.clone())).collect();
    if !there.is_empty() {
        bar.set_message(format!("{} (resumed)", upload.name));
    }
    let numbers = 1..=u32::try_from(length.div_ceil(part)).context("too many parts")?;
    let counted = &Cell::new(0);
    let sending = numbers.map(|number| {
        let (at, there, id) = (u64::from(number - 1) * part, there.get(&number).cloned(), &begun.id);
        let length = part.min(length - at);
        async move {
            snapshot.map(Snapshot::check_metadata).transpose()?;
            if let Some(there) = there.filter(|there| there.size == length) {
                let (path, chunk) = (path.to_owned(), begun.part_bytes as usize);
                let ours = tokio::task::spawn_blocking(move || cid_of(&path, at, length, chunk)).await??;
                if ours == there.cid {
                    bar.inc(length);
                    counted.set(counted.get() + length);
                    return anyhow::Ok((number, ours));
                }
            }
            let open = async || {
                let mut file = tokio::fs::File::open(path).await?;
                tokio::io::AsyncSeekExt::seek(&mut file, SeekFrom::Start(at)).await?;
                io::Result::Ok(file)
            };
            let cid = send(client, upload, id, number, length, open, bar).await?;
            counted.set(counted.get() + length);
            Ok((number, cid))
        }
    });
    let sent = futures::stream::iter(sending).buffer_unordered(AT_ONCE).try_collect().await;
    // Also after a failure: a file that was cut short is a changed file.
    if let Some(snapshot) = snapshot
        && let Err(error) = snapshot.verify().await
    {
        let error = anyhow::Error::new(error).context(format!("read {}: nothing was stored", path.display()));
        if Changed::caused(&error) {
            bar.dec(counted.get());
            // If this fails, the parts expire after a week.
            let _ = client.send(client.request(Method::DELETE, &format!("/v1/uploads/{}", begun.id))).await;
        }
        return Err(error);
    }
    let sent = sent.with_context(|| format!("put {}: run the same command again to resume", upload.name))?;
    complete(client, upload, &begun.id, &sent).await
}

/// Stores what a pipe brings after `first`, which is a whole part.
///
/// # Errors
/// As [`store`](super::store).
pub async fn store_pipe(
    client: &Client,
    upload: &Upload,
    first: Bytes,
    mut pipe: impl tokio::io::AsyncRead + Unpin,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let begun = begin_anew(client, upload, None).await?;
    let (mut number, mut bytes, mut sent) = (0, first, BTreeMap::new());
    while !bytes.is_empty() {
        number += 1;
        anyhow::ensure!(number <= MAX_PARTS, "the input exceeds {MAX_PARTS} parts of {PART} bytes");
        let length = bytes.len() as u64;
        let open = async || Ok(Cursor::new(bytes.clone()));
        sent.insert(number, send(client, upload, &begun.id, number, length, open, bar).await?);
        bytes = read_part(&mut pipe).await.with_context(|| format!("read {}", upload.source))?;
    }
    complete(client, upload, &begun.id, &sent).await
}

/// The next part of a pipe; less at its end.
///
/// # Errors
/// Whatever reading it brings.
pub async fn read_part(pipe: &mut (impl tokio::io::AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    pipe.take(PART).read_to_end(&mut bytes).await?;
    Ok(bytes.into())
}

/// Bytes of a part: a multiple of `unit`, so that the file's CID is that of one put, and so many that the parts suffice.
fn part_length(length: u64, unit: u64) -> u64 {
    let unit = unit.max(1);
    PART.max(length.div_ceil(u64::from(MAX_PARTS))).next_multiple_of(unit)
}

/// An upload of this name that broke off, or a new one.
async fn begin(client: &Client, upload: &Upload, length: u64) -> Result<api::Upload> {
    let known: api::Uploads = client.json("/v1/uploads").await?;
    let is_same = |known: &api::Upload| {
        known.name == upload.name
            && known.content_type == upload.mime_type()
            && known.attributes == upload.attributes
    };
    match known.uploads.into_iter().find(is_same) {
        Some(known) => client.json(&format!("/v1/uploads/{}", known.id)).await,
        None => begin_anew(client, upload, Some(length)).await,
    }
}

async fn begin_anew(client: &Client, upload: &Upload, size: Option<u64>) -> Result<api::Upload> {
    let new = NewUpload {
        name: upload.name.clone(),
        content_type: upload.mime_type(),
        attributes: upload.attributes.clone(),
        size,
    };
    client.parse(client.send(client.request(Method::POST, "/v1/uploads").json(&new)).await?).await
}

/// Sends one part, again and again where that may help: to store it twice does no harm.
async fn send<R: tokio::io::AsyncRead + Send + 'static>(
    client: &Client,
    upload: &Upload,
    id: &str,
    number: u32,
    length: u64,
    open: impl AsyncFn() -> io::Result<R>,
    bar: &ProgressBar,
) -> Result<ChunkId> {
    let _admitted = client.admit(Some(length)).await;
    let began = Instant::now();
    loop {
        let source = open().await.with_context(|| format!("read {}", upload.source))?;
        let (sending, body) = Sending::new(pieces(source, Some(length), None, client.limiter.clone()), bar);
        let path = format!("/v1/uploads/{id}/{number}");
        let request = client.upload(Method::PUT, &path).header("Content-Length", length).body(body);
        let node = client.nodes.current();
        let sent = tokio::select! {
            sent = async { client.parse::<UploadPart>(client.send(request).await?).await } => sent,
            () = client.idle_after(node, || sending.stalled(SILENCE)) => Err(client.silent(&format!("it made no progress for {SILENCE:?}")).into()),
        };
        let error = match sent {
            Ok(part) => return Ok(part.cid),
            Err(error) => error,
        };
        bar.dec(sending.sent());
        if let Some(error) = sending.broken() {
            return Err(error).with_context(|| format!("read {}", upload.source));
        }
        let may_help = error
            .downcast_ref::<Failure>()
            .is_some_and(|f| f.can_repeat(true) || f.effect() != Effect::NotApplied);
        if !may_help || began.elapsed() > GIVE_UP_AFTER {
            return Err(error);
        }
        client.nodes.pass_over(node);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Makes the file; asked again it answers the same.
async fn complete(
    client: &Client,
    upload: &Upload,
    id: &str,
    sent: &BTreeMap<u32, ChunkId>,
) -> Result<Receipt> {
    refuse_foreign_parts(client, id, sent).await.with_context(|| format!("put {}", upload.name))?;
    let (parts, condition) = (u32::try_from(sent.len())?, &upload.condition);
    let began = Instant::now();
    loop {
        let request = client.request(Method::POST, &format!("/v1/uploads/{id}/complete"));
        let request = request.query(&[("durability", upload.durability)]).json(&CompleteRequest { parts });
        let node = client.nodes.current();
        let error = match client.send(condition.put_on(request)).await {
            Ok(answer) => return client.parse(answer).await,
            Err(error) => error,
        };
        let may_help = error
            .downcast_ref::<Failure>()
            .is_some_and(|f| f.can_repeat(true) || f.effect() != Effect::NotApplied);
        if !may_help || began.elapsed() > SILENCE {
            return Err(error).with_context(|| format!("put {}", upload.name));
        }
        client.nodes.pass_over(node);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Another command that stores the same name resumes this upload as its own, and may have replaced parts of it.
async fn refuse_foreign_parts(client: &Client, id: &str, sent: &BTreeMap<u32, ChunkId>) -> Result<()> {
    let upload: api::Upload = match client.json(&format!("/v1/uploads/{id}")).await {
        // Completing has retries of its own for a cluster that is briefly unavailable.
        Err(error) if error.downcast_ref::<Failure>().is_some_and(|f| f.can_repeat(true)) => return Ok(()),
        upload => upload?,
    };
    let is_foreign = |part: &UploadPart| sent.get(&part.number).is_some_and(|cid| *cid != part.cid);
    anyhow::ensure!(
        !upload.complete && !upload.parts.iter().any(is_foreign),
        "another upload to the same name interfered, and this file was not stored: try again when it has ended"
    );
    Ok(())
}

/// The CID of a part of a file, as the nodes compute it.
fn cid_of(path: &Path, at: u64, length: u64, chunk_size: usize) -> Result<ChunkId> {
    let mut file = File::open(path).with_context(|| format!("open {}", path.display()))?;
    file.seek(SeekFrom::Start(at))?;
    root_of(file.take(length), chunk_size as u64, || Ok(()))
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
