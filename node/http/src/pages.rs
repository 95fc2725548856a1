//! Stores a page of small files. Each is an ordinary write, with its own permission, quota, condition and outcome.
//!
//! No file is written before the whole page has arrived and is valid. The writes then run together, and so share commits.

mod format;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, ready};
use futures::stream;
use kepler_api::endpoint::PutPage;
use kepler_api::{Durability, FileOutcome, MAX_PAGE_BYTES, MAX_PAGE_FILES, PageOutcomes, PagedFile};
use kepler_catalog::command::Precondition;
use kepler_service::{ContentPiece, Description, GuardedServices, Source, WriteRequest};
use kepler_types::file_meta::pinned;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tracing::Instrument as _;

use crate::error::Failure;
use crate::files::refuse_partial;
use crate::url::version_of;
use crate::{Call, body, headers};

/// Pages that a listener holds in memory at once.
const PAGES_AT_ONCE: usize = 16;

/// How long a further page waits for one of those to end.
const SLOT_WITHIN: Duration = Duration::from_secs(5);

/// Files of all pages that are written at once.
const WRITES_AT_ONCE: usize = 2 * MAX_PAGE_FILES;

/// Bounds the memory of a listener's pages.
pub(crate) struct PageSlots {
    pages: Arc<Semaphore>,
    writes: Arc<Semaphore>,
}

impl PageSlots {
    pub fn new() -> Self {
        Self {
            pages: Arc::new(Semaphore::new(PAGES_AT_ONCE)),
            writes: Arc::new(Semaphore::new(WRITES_AT_ONCE)),
        }
    }

    async fn for_page(&self) -> Result<OwnedSemaphorePermit, Failure> {
        match timeout(SLOT_WITHIN, Arc::clone(&self.pages).acquire_owned()).await {
            Ok(slot) => slot.map_err(Failure::internal),
            Err(_) => Err(Failure::too_many(
                "this node has reached its limit of concurrent pages: retry, or send each file with PUT",
            )),
        }
    }

    async fn for_writes(&self, count: usize) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.writes).acquire_many_owned(count as u32).await.map_err(Failure::internal)
    }
}

pub(crate) async fn put(mut call: Call, params: PutPage) -> Result<PageOutcomes, Failure> {
    refuse_partial(&call.headers)?;
    let _upload_slot = call.shared.upload_slot()?;
    let page_slot = call.shared.pages.for_page().await?;
    let writes = parse(&call.body.read_whole(MAX_PAGE_BYTES).await?, params.durability)?;
    let write_slots = call.shared.pages.for_writes(writes.len()).await?;
    let services = call.services;
    // Writes go on if the client disconnects, so a task keeps their slots until they end.
    let writing = async move {
        let _slots = [page_slot, write_slots];
        join_all(writes.into_iter().map(|request| write(&services, request))).await
    };
    let files = tokio::spawn(writing.in_current_span()).await.map_err(Failure::internal)?;
    Ok(PageOutcomes { files })
}

async fn write(services: &GuardedServices, request: WriteRequest) -> FileOutcome {
    match services.write(request).await {
        Ok(receipt) => FileOutcome::Stored(Box::new(receipt.into())),
        Err(error) => FileOutcome::Failed(Failure::from(error).into_problem()),
    }
}

fn parse(page: &[u8], durability: Durability) -> Result<Vec<WriteRequest>, Failure> {
    let writes = format::split(page)?.into_iter().map(|(file, content)| {
        // A copy, because a chunk that waits for a slow replica must not keep the whole page in memory.
        request(file, Bytes::copy_from_slice(content), durability)
    });
    writes.collect()
}

fn request(file: PagedFile, content: Bytes, durability: Durability) -> Result<WriteRequest, Failure> {
    let PagedFile { name, size, content_type, mut attributes, if_match, if_absent, keeps_content } = file;
    if content_type.as_deref().is_some_and(|text| !headers::is_media_type(text)) {
        return Err(Failure::bad_parameter(format!("{name}: content_type is not a valid media type")));
    }
    let precondition = match version_of(if_match).map_err(|failure| failure.explain(name.as_str()))? {
        Some(_) if if_absent => {
            return Err(Failure::bad_parameter(format!("{name}: give either if_match or if_absent")));
        }
        Some(version) => Precondition::Head(version),
        None if if_absent => Precondition::Absent,
        None => Precondition::None,
    };
    let piece = match precondition {
        _ if !keeps_content => {
            ContentPiece::Announced(size as u64, body::in_pieces(stream::once(ready(Ok(content)))))
        }
        Precondition::Head(version) if size == 0 => {
            pinned::remove(&mut attributes);
            ContentPiece::Whole(Source::Name(name.clone(), Some(version)))
        }
        _ => {
            return Err(Failure::bad_parameter(format!(
                "{name}: keeps_content needs if_match and the size 0"
            )));
        }
    };
    let description = Some(Description { content_type, attributes });
    Ok(WriteRequest { name, pieces: vec![piece], description, precondition, durability, sums: None })
}
