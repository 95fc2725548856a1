//! Lets the small files of one command share requests.
//!
//! A page carries only the first attempt at each file. Retries, and files that no page takes, have requests of their own, so
//! [`attempts`](crate::attempts) settles a lost answer file by file.
//! Pages grow only while they are answered quickly, because each write has a deadline.
//!
//! Filling pages takes hundreds of uploads at once. To bound connections and open files, each holds a [`Turn`] except while
//! it waits for its page.

mod sender;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use kepler_protocol::api::{Durability, MAX_PAGE_BYTES, PagedFile, Receipt};
use kepler_protocol::chunk::SMALL_BYTES;
use kepler_requests::step::FileStep;
use kepler_requests::{Client, Condition};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use self::sender::{LARGEST_PAGE, PAGES_AT_ONCE, QueuedFile};
use super::{Change, Request, Source};

/// The uploads that a command has to run at once to fill its pages.
pub const PAGED_UPLOADS: usize = (PAGES_AT_ONCE + 2) * LARGEST_PAGE;

/// The most bytes of files that wait for a page or are in one.
const QUEUED_BYTES: usize = (PAGES_AT_ONCE + 2) * MAX_PAGE_BYTES;

/// The first small files of a command go alone. So few gain nothing by a page.
const UNPAGED_FILES: usize = 16;

/// The pages of one command.
pub struct Pages {
    durability: Durability,
    /// Closed once a node or proxy has refused pages.
    queue: mpsc::Sender<QueuedFile>,
    /// One permit for each of [`QUEUED_BYTES`].
    room: Semaphore,
    turns: Arc<Semaphore>,
    small_files: AtomicUsize,
}

impl Pages {
    /// Pages of uploads with this durability. At most `turns` uploads work on their own at a time.
    pub fn start(client: &Client, durability: Durability, turns: usize) -> Arc<Self> {
        let (queue, queued) = mpsc::channel(PAGED_UPLOADS);
        // Under a bandwidth limit, a page could occupy one of a node's few slots for minutes.
        if client.limiter.is_none() {
            tokio::spawn(sender::run(client.clone(), durability, queued));
        }
        Arc::new(Self {
            durability,
            queue,
            room: Semaphore::new(QUEUED_BYTES),
            turns: Arc::new(Semaphore::new(turns)),
            small_files: AtomicUsize::new(0),
        })
    }

    /// False under a bandwidth limit, and once pages were refused or have failed too often.
    pub fn are_open(&self) -> bool {
        !self.queue.is_closed()
    }

    /// Waits until work on another file may start.
    pub async fn turn(self: &Arc<Self>) -> Arc<Turn> {
        let permit = Mutex::new(Some(self.permit().await));
        Arc::new(Turn { pages: Arc::clone(self), permit, has_tried_page: AtomicBool::new(false) })
    }

    async fn permit(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.turns).acquire_owned().await.expect("the semaphore is never closed")
    }

    /// The bytes of a request that a page can carry.
    async fn content(&self, request: Request<'_>) -> Option<Bytes> {
        let Request { upload, change, snapshot, .. } = request;
        let is_partial = matches!(change, Change::Append { .. } | Change::Ranges { .. });
        if !self.are_open() || is_partial || upload.durability != self.durability {
            return None;
        }
        if upload.lacks_room {
            // Only a request of its own can be refused before its content is sent.
            return None;
        }
        let size = match &upload.source {
            Source::Bytes(bytes) => bytes.len() as u64,
            _ => snapshot?.metadata.len(),
        };
        if size > SMALL_BYTES as u64 || self.small_files.fetch_add(1, Ordering::Relaxed) < UNPAGED_FILES {
            return None;
        }
        match &upload.source {
            Source::Bytes(bytes) => Some(bytes.clone()),
            // The file's own request reports why it cannot be read.
            _ => snapshot?.read().await.ok(),
        }
    }
}

/// The permission to open one file and send requests about it.
pub struct Turn {
    pages: Arc<Pages>,
    /// `None` while the file waits for its page, and after the page has stored it.
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    has_tried_page: AtomicBool,
}

impl Turn {
    /// Sends an attempt in a page. `None` means that nothing was stored, and that it needs a request of its own.
    pub(super) async fn send_in_page(&self, request: Request<'_>) -> Option<Result<Receipt>> {
        if self.has_tried_page.swap(true, Ordering::Relaxed) {
            return None;
        }
        let content = self.pages.content(request).await?;
        let entry = serde_json::to_vec(&index_entry(request, content.len())).ok()?;
        let room = self.pages.room.acquire_many(content.len() as u32).await.ok()?;
        let (reply, outcome) = oneshot::channel();
        self.pages.queue.send(QueuedFile { entry, content, reply }).await.ok()?;
        *self.permit.lock() = None;
        let outcome = outcome.await.ok();
        // Before the wait for a turn, since the uploads that have one may be waiting for room.
        drop(room);
        if let Some(Ok(receipt)) = &outcome {
            request.bar.inc(receipt.size);
        } else {
            let permit = self.pages.permit().await;
            *self.permit.lock() = Some(permit);
        }
        Some(outcome?.with_context(|| FileStep::new("put", &request.upload.name)))
    }
}

fn index_entry(Request { upload, change, .. }: Request<'_>, size: usize) -> PagedFile {
    let if_match = match &upload.condition {
        Condition::Is(version) => Some(version.trim_matches('"').to_owned()),
        Condition::None | Condition::Absent => None,
    };
    let mut entry = PagedFile::new(upload.name.clone(), size);
    entry.content_type = upload.media_type();
    entry.attributes = upload.attributes.clone();
    entry.if_match = if_match;
    entry.if_absent = upload.condition == Condition::Absent;
    entry.keeps_content = matches!(change, Change::Attributes { .. });
    entry
}
