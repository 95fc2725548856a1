//! When the audit and the review read their next window.
//!
//! A catalog of a few windows is compared continuously. A larger one rests once in each pass, for as long as the scrub does.
//! Its position and the rest that is left are stored, so a restart neither begins a pass nor postpones one for long.

use std::time::Duration;

use kepler_types::time::Instant;
use minicbor::{Decode, Encode};

use crate::storage::{Result, Table, from_record, to_record};
use crate::{Config, Step};

/// A pass rests after this many windows, which show that the catalog is large.
const WINDOWS_BEFORE_REST: u64 = 4;

/// How often progress is stored during a pass.
const STORE_EVERY_WINDOWS: u64 = 256;

/// A rest is stored in slices, and a restart loses the unfinished one. Each store wakes an idle node, so slices grow with the uptime.
const SLICES_IN_UPTIME: u32 = 12;
const SHORTEST_SLICE: Duration = Duration::from_secs(300);
const LONGEST_SLICE: Duration = Duration::from_secs(3_600);

#[derive(Debug, Encode, Decode)]
#[cbor(map)]
struct Progress<K> {
    #[n(0)]
    after: Option<K>,
    /// The windows of this pass so far.
    #[n(1)]
    windows: u64,
    /// What is left of the rest.
    #[n(2)]
    rest: Duration,
}

/// The position of a pass over keys of type `K`.
#[derive(Debug)]
pub(crate) struct Pace<K> {
    /// The key of its record in [`Table::Catalog`].
    record: &'static [u8],
    progress: Progress<K>,
    interval: Duration,
    full_rest: Duration,
    skips_rest: bool,
    opened: Instant,
    /// The part of the rest that has passed at `next`.
    slice: Duration,
    next: Instant,
}

impl<K: Encode<()> + for<'b> Decode<'b, ()>> Pace<K> {
    pub fn open(record: &'static [u8], step: &Step<'_>, config: &Config) -> Result<Self> {
        let mut progress = match step.storage.record(Table::Catalog, record)? {
            Some(bytes) => from_record(&bytes)?,
            None => Progress { after: None, windows: 0, rest: Duration::ZERO },
        };
        progress.rest = progress.rest.min(config.audit_rest);
        let mut pace = Self {
            record,
            progress,
            interval: config.audit_interval,
            full_rest: config.audit_rest,
            skips_rest: false,
            opened: step.now,
            slice: Duration::ZERO,
            next: step.now,
        };
        pace.wait(step.now);
        Ok(pace)
    }

    pub const fn poll_timeout(&self) -> Instant {
        self.next
    }

    /// Where the next window begins.
    pub const fn after(&self) -> Option<&K> {
        self.progress.after.as_ref()
    }

    /// Returns whether a window is to be read now.
    pub fn handle_timeout(&mut self, step: &mut Step<'_>) -> Result<bool> {
        if self.next > step.now {
            return Ok(false);
        }
        if !self.progress.rest.is_zero() {
            self.progress.rest = self.progress.rest.saturating_sub(self.slice);
            self.store(step)?;
        }
        self.wait(step.now);
        Ok(self.progress.rest.is_zero())
    }

    /// A window has ended at `last`, or with `None` at the end of the pass.
    pub fn advance(&mut self, step: &mut Step<'_>, last: Option<K>) -> Result<()> {
        let windows = self.progress.windows + 1;
        self.progress.after = last;
        if self.progress.after.is_none() {
            self.progress.windows = 0;
            return if windows > WINDOWS_BEFORE_REST { self.store(step) } else { Ok(()) };
        }
        self.progress.windows = windows;
        if windows == WINDOWS_BEFORE_REST && !std::mem::take(&mut self.skips_rest) {
            self.progress.rest = self.full_rest;
            self.wait(step.now);
            return self.store(step);
        }
        if windows.is_multiple_of(STORE_EVERY_WINDOWS) { self.store(step) } else { Ok(()) }
    }

    /// The last window is finished only up to `last`. With `None`, the pass begins again.
    pub fn rewind(&mut self, last: Option<K>) {
        self.progress.after = last;
    }

    /// Damage was found, and there may be more: this rest and the next are left out.
    pub fn hurry(&mut self, now: Instant) {
        self.progress.rest = Duration::ZERO;
        self.skips_rest = true;
        self.next = self.next.min(now + self.interval);
    }

    fn wait(&mut self, now: Instant) {
        self.slice = (now.since(self.opened) / SLICES_IN_UPTIME).clamp(SHORTEST_SLICE, LONGEST_SLICE);
        self.next = now + self.interval.max(self.progress.rest.min(self.slice));
    }

    fn store(&self, step: &mut Step<'_>) -> Result<()> {
        step.storage.put_record(Table::Catalog, self.record, Some(&to_record(&self.progress)))
    }
}
