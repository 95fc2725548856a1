//! Fetches a queue of blobs ahead of their use. Neighbours in a pack share a request, and requests run in parallel.
//!
//! It holds at most [`AHEAD_BYTES`] and one blob, beside the responses that are arriving.

use std::collections::VecDeque;
use std::ops::Range;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;

use crate::format::Id;
use crate::io::{Folder, Io};
use crate::repository::index::Location;

pub const AHEAD_BYTES: u64 = 32 << 20;

pub const REQUESTS_AT_ONCE: usize = 8;

/// The most bytes of a request for several blobs.
const REQUEST_BYTES: u64 = 4 << 20;

/// Unwanted bytes between two blobs that cost less than another request.
const MAX_GAP: u64 = 128 << 10;

/// A blob as its pack has it.
pub struct FetchedBlob {
    pub id: Id,
    pub is_compressed: bool,
    /// Empty if it could not be fetched.
    pub sealed: Bytes,
}

struct Slot {
    id: Id,
    location: Option<Location>,
    /// `None` until its request has ended.
    sealed: Option<Bytes>,
}

struct Request {
    pack: Id,
    range: Range<u64>,
    /// The numbers of the slots that it fills.
    slots: Vec<usize>,
}

pub struct ReadAhead<'a> {
    io: &'a dyn Io,
    slots: VecDeque<Slot>,
    /// The number of the first slot.
    first: usize,
    /// How many slots at the front have a request, or have had one.
    planned: usize,
    planned_bytes: u64,
    waiting: VecDeque<Request>,
    running: FuturesUnordered<LocalBoxFuture<'a, (Request, Bytes)>>,
}

impl<'a> ReadAhead<'a> {
    pub fn new(io: &'a dyn Io) -> Self {
        Self {
            io,
            slots: VecDeque::new(),
            first: 0,
            planned: 0,
            planned_bytes: 0,
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
        }
    }

    pub fn push(&mut self, id: Id, location: Option<Location>) {
        let sealed = location.is_none().then(Bytes::new);
        self.slots.push_back(Slot { id, location, sealed });
    }

    pub async fn pop(&mut self) -> FetchedBlob {
        let fetched = std::future::poll_fn(|context| {
            self.advance(context);
            let slot = self.slots.front_mut().expect("only queued blobs are read");
            let Some(sealed) = slot.sealed.take() else { return Poll::Pending };
            let is_compressed = slot.location.as_ref().is_some_and(|location| location.is_compressed);
            Poll::Ready(FetchedBlob { id: slot.id, is_compressed, sealed })
        })
        .await;
        self.skip(1);
        fetched
    }

    /// Drops the oldest blobs.
    pub fn skip(&mut self, count: usize) {
        for slot in self.slots.drain(..count).take(self.planned) {
            self.planned_bytes -= slot.range().end - slot.range().start;
        }
        self.planned = self.planned.saturating_sub(count);
        self.first += count;
    }

    /// Starts the requests for which there is room, and takes the responses that have arrived.
    pub fn advance(&mut self, context: &mut Context<'_>) {
        // Refilling after each blob would give each its own request.
        if self.planned_bytes <= AHEAD_BYTES / 2 && self.planned < self.slots.len() {
            self.plan();
        }
        loop {
            while self.running.len() < REQUESTS_AT_ONCE
                && let Some(request) = self.waiting.pop_front()
            {
                self.running.push(Box::pin(request.send(self.io)));
            }
            let Poll::Ready(Some((request, response))) = self.running.poll_next_unpin(context) else {
                return;
            };
            self.fill(&request, &response);
        }
    }

    fn plan(&mut self) {
        let mut requests = Vec::new();
        while self.planned_bytes < AHEAD_BYTES
            && let Some(slot) = self.slots.get(self.planned)
        {
            if let Some(location) = &slot.location {
                let range = slot.range();
                self.planned_bytes += range.end - range.start;
                requests.push(Request { pack: location.pack, range, slots: vec![self.first + self.planned] });
            }
            self.planned += 1;
        }
        requests.sort_by_key(|request| (request.pack, request.range.start));
        requests.dedup_by(|next, request| request.absorb(next));
        requests.sort_by_cached_key(|request| request.slots.iter().min().copied());
        self.waiting.extend(requests);
    }

    fn fill(&mut self, request: &Request, response: &Bytes) {
        for at in request.slots.iter().filter_map(|number| number.checked_sub(self.first)) {
            let slot = &mut self.slots[at];
            let range = slot.range();
            slot.sealed = Some(if range == request.range {
                response.clone()
            } else {
                let start = (range.start - request.range.start) as usize;
                let end = (range.end - request.range.start) as usize;
                // A slice would keep the gaps in memory.
                Bytes::copy_from_slice(response.get(start..end).unwrap_or_default())
            });
        }
    }
}

impl Slot {
    /// Its place in its pack.
    fn range(&self) -> Range<u64> {
        let Some(location) = &self.location else { return 0..0 };
        let start = u64::from(location.offset);
        start..start + u64::from(location.length)
    }
}

impl Request {
    /// Takes over a request that starts no earlier, if that is near enough. Returns whether it did.
    fn absorb(&mut self, next: &Self) -> bool {
        let fits = next.range == self.range || next.range.end <= self.range.start + REQUEST_BYTES;
        if next.pack != self.pack || next.range.start > self.range.end + MAX_GAP || !fits {
            return false;
        }
        self.range.end = self.range.end.max(next.range.end);
        self.slots.extend(&next.slots);
        true
    }

    /// A failure gives no bytes. The direct read that follows reports it.
    async fn send(self, io: &dyn Io) -> (Self, Bytes) {
        let response = io.get(&Folder::Data.path(self.pack), Some(self.range.clone())).await;
        (self, response.ok().flatten().unwrap_or_default())
    }
}
