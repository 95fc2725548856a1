//! Reads and ends past versions. It checks no permission, policy or lock.
//!
//! Every node holds all past versions. After [`Past::sync`] the local reads include every acknowledged write.
//!
//! A version that leaves no past version, or whose past version has expired, stays readable until its chunks are collected
//! `GC_GRACE_SECS` later. Members only remember such versions, and [`Past::replaced`] lists both kinds. A caller that may not
//! see history gets that grace period and no more, however long history keeps the chunks.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::wire::{MAX_REPLACED, Replaced};
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_catalog::history::{Fate, MAX_ENDED, PastVersion, Position};
use kepler_catalog::seen::Seen;
use kepler_records::history::trail::{MAX_MOVES, Need, Trail};
use kepler_store::{HistoryPage, NameHistory, PastUsage, Select, Store};
use kepler_types::access::CallerId;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use tokio::time::Instant;

use crate::storage::members::Members;
use crate::storage::names::Names;
use crate::storage::writer::Writer;
use crate::{ListQuery, ReadError, WriteError};

/// Endings that one call writes at the same time.
const ENDINGS_AT_ONCE: usize = 4;

/// Catching up with a majority fails once this many attempts in a row, over at least this time, have brought nothing. One
/// attempt may fail because a member is busy, and takes seconds on a slow link.
const SYNC_ATTEMPTS: usize = 3;
const SYNC_STALL: Duration = Duration::from_secs(2);

/// The most attempts in all, since members of a minority can keep sending each other `fast` writes.
const MAX_SYNC_ATTEMPTS: usize = 64;

/// The pause between two attempts.
const SYNC_PAUSE: Duration = Duration::from_millis(100);

/// Access to history.
pub struct Past {
    store: Store,
    names: Arc<Names>,
    writer: Arc<Writer>,
    members: Arc<Members>,
    /// `GC_GRACE_SECS`.
    grace: Duration,
}

impl Past {
    pub(crate) const fn new(
        store: Store,
        names: Arc<Names>,
        writer: Arc<Writer>,
        members: Arc<Members>,
        grace: Duration,
    ) -> Self {
        Self { store, names, writer, members, grace }
    }

    /// Whether superseded versions leave past versions.
    pub async fn is_on(&self) -> Result<bool, ReadError> {
        self.names.keeps_history().await
    }

    /// Turns history on for the whole cluster, for good. From then on chunks are freed only after [`Past::end`].
    ///
    /// # Errors
    /// A member is too old, or no majority answered.
    pub async fn enable(&self) -> Result<(), WriteError> {
        if self.is_on().await? { Ok(()) } else { self.writer.end_past(Vec::new(), Fate::Expired, None).await }
    }

    /// Catches up with the other members, as a listing does.
    ///
    /// # Errors
    /// This node is new and does not have all names yet.
    pub async fn sync(&self) -> Result<Consistency, ReadError> {
        self.names.catch_up().await
    }

    /// What this node has seen once it has every acknowledged write.
    ///
    /// # Errors
    /// Too few members answered.
    pub async fn seen(&self) -> Result<Seen, ReadError> {
        self.sync_with_majority().await?;
        Ok(self.store.catalog().seen().await?)
    }

    pub async fn has_seen(&self, dots: &Seen) -> Result<bool, ReadError> {
        Ok(self.store.catalog().seen().await?.is_superset(dots))
    }

    /// Catches up until this node has every acknowledged write. It keeps trying while writes of other members arrive.
    ///
    /// # Errors
    /// Too few members answered.
    pub async fn sync_with_majority(&self) -> Result<(), ReadError> {
        let mut retries = Retries::new(Instant::now());
        while self.sync().await? != Consistency::Majority {
            if !retries.allow(Instant::now(), self.names.seen_of_others().await?) {
                return Err(self.names.no_quorum());
            }
            tokio::time::sleep(SYNC_PAUSE).await;
        }
        Ok(())
    }

    /// The selected versions of a name, with at most `limit` past versions that are older than `before`.
    pub async fn of_name(
        &self,
        name: &Name,
        select: Select,
        before: Option<Position>,
        limit: usize,
    ) -> Result<NameHistory, ReadError> {
        Ok(self.store.catalog().history_of(name, select, before, limit).await?)
    }

    /// A page of the selected names. Continue a name that has more past versions with [`Past::of_name`].
    pub async fn list(&self, query: ListQuery, select: Select) -> Result<HistoryPage, ReadError> {
        self.list_until(query, None, select).await
    }

    /// The same without the names after `until`.
    pub(crate) async fn list_until(
        &self,
        query: ListQuery,
        until: Option<String>,
        select: Select,
    ) -> Result<HistoryPage, ReadError> {
        let ListQuery { prefix, delimiter, after, limit } = query;
        Ok(self.store.catalog().list_history(prefix, delimiter, after, until, limit, select).await?)
    }

    /// The past version of a version of `name`.
    pub async fn get(&self, name: &Name, dot: Dot) -> Result<Option<PastVersion>, ReadError> {
        Ok(self.by_dot(dot).await?.filter(|record| record.version.name == *name))
    }

    /// The past version with this dot, under any name.
    pub(crate) async fn by_dot(&self, dot: Dot) -> Result<Option<PastVersion>, ReadError> {
        Ok(self.store.catalog().past(dot).await?)
    }

    /// The past versions of all names that ended from `since` on, by when they ended. Of those that ended at that time, only the
    /// ones whose dots follow `after`.
    pub async fn oldest(
        &self,
        since: UnixMillis,
        after: Option<Dot>,
        limit: usize,
    ) -> Result<Vec<PastVersion>, ReadError> {
        Ok(self.store.catalog().oldest_past(since, after, limit).await?)
    }

    /// The past versions of the files that were moved to a name.
    pub async fn moved_to(&self, name: &Name) -> Result<Vec<PastVersion>, ReadError> {
        Ok(self.store.catalog().past_moved_to(name).await?)
    }

    /// The versions that the files of a name had under earlier names, as far as they pass `is_visible`.
    pub async fn trail(
        &self,
        name: &Name,
        is_visible: impl Fn(&PastVersion) -> bool,
    ) -> Result<Trail, ReadError> {
        let mut trail = Trail::to(name.clone());
        while let Some(need) = trail.need() {
            let mut found = match need {
                Need::MovedTo(name) => self.store.catalog().longest_moved_to(&name, MAX_MOVES).await?,
                Need::Before(name, before, limit) => {
                    self.of_name(&name, Select::All, Some(before), limit).await?.past
                }
            };
            found.retain(&is_visible);
            trail.supply(found, |_| true);
        }
        Ok(trail)
    }

    /// How many names with a prefix have a live version or a past version; with `only_gone`, a past version and no live version.
    pub async fn count_names(&self, prefix: &str, only_gone: bool) -> Result<u64, ReadError> {
        Ok(self.store.catalog().count_with_history(prefix, only_gone).await?)
    }

    /// How much history the names with a prefix have.
    pub async fn usage(&self, prefix: &str) -> Result<PastUsage, ReadError> {
        Ok(self.store.catalog().past_usage(prefix).await?)
    }

    /// Ends the past versions with these dots, and turns history on. A version that is still live leaves no past version later.
    ///
    /// # Errors
    /// Some of them may have been ended all the same; repeating the call is safe.
    pub async fn end(&self, dots: Vec<Dot>, fate: Fate, by: Option<CallerId>) -> Result<(), WriteError> {
        let batches: Vec<Vec<Dot>> = dots.chunks(MAX_ENDED).map(<[Dot]>::to_vec).collect();
        let endings = stream::iter(batches).map(|batch| self.writer.end_past(batch, fate, by.clone()));
        endings.buffer_unordered(ENDINGS_AT_ONCE).try_collect().await
    }

    /// The latest superseded versions of a name that may still be readable, most recently replaced first: past versions, and
    /// versions without one whose chunks wait for garbage collection.
    pub async fn replaced(&self, name: &Name) -> Result<Vec<Replaced>, ReadError> {
        let mut replaced = self.members.replaced(name).await;
        if !self.is_on().await? {
            return Ok(replaced);
        }
        self.names.sync().await?;
        for record in self.of_name(name, Select::All, None, MAX_REPLACED).await?.past {
            let gone_at = record.ended_at();
            let version = record.version;
            let Some(content) = version.content else { continue };
            replaced.retain(|other| other.dot != version.dot);
            replaced.push(Replaced { dot: version.dot, content, created_at: version.created_at, gone_at });
        }
        replaced.sort_by_key(|one| std::cmp::Reverse((one.gone_at, one.created_at)));
        replaced.truncate(MAX_REPLACED);
        Ok(replaced)
    }

    /// Those of the [replaced](Past::replaced) versions of a name that are within their grace period.
    pub(crate) async fn within_grace(&self, name: &Name) -> Result<Vec<Replaced>, ReadError> {
        let start = self.start_of_grace().await?;
        let mut replaced = self.replaced(name).await?;
        replaced.retain(|one| Some(one.gone_at) > start);
        Ok(replaced)
    }

    /// Whether a chunk belongs to a version that survives or is within its grace period.
    pub(crate) async fn is_chunk_within_grace(&self, id: ChunkId) -> Result<bool, ReadError> {
        let Some(start) = self.start_of_grace().await? else { return Ok(true) };
        self.members.was_current_after(id, start).await
    }

    /// The time before which a version must not have ended. Without history, garbage collection sets the limit.
    async fn start_of_grace(&self) -> Result<Option<UnixMillis>, ReadError> {
        let start = UnixMillis(wall_clock().0.saturating_sub(self.grace.as_millis() as u64));
        Ok(self.is_on().await?.then_some(start))
    }
}

/// Decides whether to try again to catch up. `P` is a value that changes when there is progress.
struct Retries<P> {
    progress: Option<P>,
    progressed_at: Instant,
    fruitless: usize,
    attempts: usize,
}

impl<P: PartialEq> Retries<P> {
    const fn new(now: Instant) -> Self {
        Self { progress: None, progressed_at: now, fruitless: 0, attempts: 0 }
    }

    /// An attempt has failed; returns whether to make another.
    fn allow(&mut self, now: Instant, progress: P) -> bool {
        self.attempts += 1;
        self.fruitless += 1;
        if self.progress.as_ref().is_some_and(|before| *before != progress) {
            (self.progressed_at, self.fruitless) = (now, 0);
        }
        self.progress = Some(progress);
        self.attempts < MAX_SYNC_ATTEMPTS
            && (self.fruitless < SYNC_ATTEMPTS || now < self.progressed_at + SYNC_STALL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn catching_up_is_given_up_when_it_stalls_and_not_when_it_is_slow() {
        let attempts = |each_takes_ms: u64, progress_until: u32| {
            let (start, each) = (Instant::now(), Duration::from_millis(each_takes_ms));
            let mut retries = Retries::new(start);
            (1..1000).find(|attempt| !retries.allow(start + each * *attempt, progress_until.min(*attempt)))
        };
        assert_eq!(attempts(100, 0), Some(20), "members refuse at once");
        assert_eq!(attempts(7000, 0), Some(3), "they are silent");
        assert_eq!(attempts(7000, 10), Some(13), "a backlog arrives over a slow link");
        assert_eq!(attempts(100, u32::MAX), Some(64), "a minority keeps writing");
    }
}
