//! Sends queued files in pages. A page takes the files that are waiting, and never waits for more.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use indicatif::ProgressBar;
use kepler_protocol::api::endpoint::PutPage;
use kepler_protocol::api::{Durability, FileOutcome, MAX_PAGE_BYTES, MAX_PAGE_FILES, Receipt};
use kepler_requests::{Client, ErrorExt as _, Failure};
use tokio::sync::{mpsc, oneshot};

use crate::upload::body::{UploadProgress, in_memory, pieces};

pub const PAGES_AT_ONCE: usize = 4;

/// The range of the limit for a page's files. It starts low, because each write has a deadline also on a slow cluster.
const SMALLEST_PAGE: usize = 16;
pub const LARGEST_PAGE: usize = MAX_PAGE_FILES / 2;

/// Pages grow while they are answered within this time, and shrink otherwise.
const TARGET_LATENCY: Duration = Duration::from_secs(2);

/// After so many failed pages, all files go alone: settling a lost answer takes several requests for each file.
const MAX_FAILED_PAGES: usize = 4 * PAGES_AT_ONCE;

/// A file that waits for a page.
pub struct QueuedFile {
    /// Its JSON in the index.
    pub entry: Vec<u8>,
    pub content: Bytes,
    /// Dropped if the file was not stored, and has to be sent alone. Closed if its upload was cancelled.
    pub reply: oneshot::Sender<Result<Receipt, Failure>>,
}

/// What one page shows about the next ones.
enum Feedback {
    /// So many files were answered within [`TARGET_LATENCY`].
    Quick(usize),
    Slow,
    /// The page as a whole failed.
    Failed,
    /// The node has too many pages, or a proxy does not pass them on.
    Refused,
    /// All of its uploads were cancelled.
    Cancelled,
}

/// Sends pages until the command ends or pages are refused.
pub async fn run(client: Client, durability: Durability, mut queue: mpsc::Receiver<QueuedFile>) {
    let mut in_flight = FuturesUnordered::new();
    let mut waiting: Vec<QueuedFile> = Vec::new();
    let mut limit = SMALLEST_PAGE;
    let mut failures = 0;
    loop {
        waiting.retain(|file| !file.reply.is_closed());
        while in_flight.len() < PAGES_AT_ONCE && !waiting.is_empty() {
            let count = fitting(&waiting).min(limit);
            in_flight.push(send(&client, durability, waiting.drain(..count).collect()));
        }
        tokio::select! {
            received = queue.recv_many(&mut waiting, LARGEST_PAGE), if waiting.len() < LARGEST_PAGE => {
                if received == 0 {
                    return;
                }
            }
            Some(feedback) = in_flight.next() => match feedback {
                Feedback::Quick(files) => limit = (2 * files).clamp(limit, LARGEST_PAGE),
                Feedback::Slow => limit = (limit / 2).max(SMALLEST_PAGE),
                Feedback::Failed if failures < MAX_FAILED_PAGES => failures += 1,
                Feedback::Failed | Feedback::Refused => break,
                Feedback::Cancelled => {}
            },
        }
    }
    drop(queue);
    drop(waiting);
    // A node may be storing these.
    while in_flight.next().await.is_some() {}
}

/// How many of the first files fit into [`MAX_PAGE_BYTES`]; at least one.
fn fitting(files: &[QueuedFile]) -> usize {
    let mut bytes = "[]\n".len();
    let fits = |file: &&QueuedFile| {
        bytes += file.entry.len() + ",".len() + file.content.len();
        bytes <= MAX_PAGE_BYTES
    };
    files.iter().take_while(fits).count().max(1)
}

/// Sends one page, and tells each file its outcome.
async fn send(client: &Client, durability: Durability, mut files: Vec<QueuedFile>) -> Feedback {
    let began = Instant::now();
    let node = client.nodes.current();
    let count = files.len();
    let page = encode(&files);
    let answer = tokio::select! {
        biased;
        () = all_cancelled(&mut files) => return Feedback::Cancelled,
        answer = post(client, durability, page, count) => answer,
    };
    let outcomes = match answer {
        Ok(outcomes) => outcomes,
        Err(error) => return fail(client, files, &error),
    };
    for (file, outcome) in files.into_iter().zip(outcomes) {
        let result = match outcome.into_result() {
            Ok(receipt) => Ok(receipt),
            // Writes in progress can count twice against a quota, so the file may still fit.
            Err(problem) if problem.kind == "quota-exceeded" => continue,
            Err(problem) => Err(Failure::Problem(problem)),
        };
        if result.as_ref().is_err_and(|failure| failure.can_repeat(true)) {
            client.nodes.pass_over(node);
        }
        // The command may have ended.
        let _ = file.reply.send(result);
    }
    if began.elapsed() < TARGET_LATENCY { Feedback::Quick(count) } else { Feedback::Slow }
}

async fn all_cancelled(files: &mut [QueuedFile]) {
    for file in files {
        file.reply.closed().await;
    }
}

/// Passes the failure of a whole page on to its files, unless they may succeed alone.
fn fail(client: &Client, files: Vec<QueuedFile>, error: &anyhow::Error) -> Feedback {
    if matches!(error.status(), Some(300..=499 | 501)) {
        return Feedback::Refused;
    }
    // After a malformed response, any of the files may be stored.
    let failure = error.failure().cloned().unwrap_or_else(|| client.silent(&format!("{error:#}")));
    for file in files {
        let _ = file.reply.send(Err(failure.clone()));
    }
    Feedback::Failed
}

async fn post(
    client: &Client,
    durability: Durability,
    page: Vec<u8>,
    count: usize,
) -> Result<Vec<FileOutcome>> {
    let length = page.len() as u64;
    let (sending, body) =
        UploadProgress::new(pieces(in_memory(page), Some(length), None, None), &ProgressBar::hidden());
    let call = client.call_streaming(PutPage { durability }, body).header("Content-Length", length);
    let outcomes = sending.watch(client, call.send()).await?.files;
    ensure!(outcomes.len() == count, "it reported {} of {count} files", outcomes.len());
    Ok(outcomes)
}

fn encode(files: &[QueuedFile]) -> Vec<u8> {
    let entries: Vec<&[u8]> = files.iter().map(|file| file.entry.as_slice()).collect();
    let index = entries.join(&b',');
    let mut parts: Vec<&[u8]> = vec![b"[", &index, b"]\n"];
    parts.extend(files.iter().map(|file| &file.content[..]));
    parts.concat()
}
