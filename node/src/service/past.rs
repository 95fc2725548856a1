//! Reads and ends past records. It checks no permission, policy or lock.
//!
//! Every node holds all records. After [`Past::sync`] the local reads include every acknowledged write.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_protocol::access::CallerId;
use kepler_protocol::catalog::command::Consistency;
use kepler_protocol::catalog::seen::Seen;
use kepler_protocol::name::Name;
use kepler_protocol::past::{Fate, MAX_ENDED, PastRecord, Position};
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::Dot;
use kepler_protocol::wire::operations::{MAX_REPLACED, Replaced};

use super::members::Members;
use super::names::Names;
use super::writer::Writer;
use super::{ListQuery, ReadError, WriteError};
use crate::store::{HistoryPage, NameHistory, PastUsage, Select, Store};

/// Endings that one call writes at the same time.
const ENDINGS_AT_ONCE: usize = 4;

/// How often a node tries to catch up with a majority. One attempt may fail because a member is busy.
const SYNC_ATTEMPTS: usize = 3;

/// Access to history.
pub struct Past {
    store: Store,
    names: Arc<Names>,
    writer: Arc<Writer>,
    members: Arc<Members>,
}

impl Past {
    pub(super) const fn new(
        store: Store,
        names: Arc<Names>,
        writer: Arc<Writer>,
        members: Arc<Members>,
    ) -> Self {
        Self { store, names, writer, members }
    }

    /// Whether superseded versions leave past records.
    ///
    /// # Errors
    /// The database failed.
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

    /// What this node has seen once it has every acknowledged write: a snapshot.
    ///
    /// # Errors
    /// Too few members answered.
    pub async fn seen(&self) -> Result<Seen, ReadError> {
        for _ in 0..SYNC_ATTEMPTS {
            if self.sync().await? == Consistency::Majority {
                return Ok(self.store.catalog().seen().await?);
            }
        }
        Err(self.names.no_quorum())
    }

    /// The selected versions of a name, with at most `limit` records that are older than `before`.
    ///
    /// # Errors
    /// The database failed.
    pub async fn of_name(
        &self,
        name: &Name,
        select: Select,
        before: Option<Position>,
        limit: usize,
    ) -> Result<NameHistory, ReadError> {
        Ok(self.store.catalog().history_of(name, select, before, limit).await?)
    }

    /// A page of the selected names. Continue a name that has more records with [`Past::of_name`].
    ///
    /// # Errors
    /// The database failed.
    pub async fn list(&self, query: ListQuery, select: Select) -> Result<HistoryPage, ReadError> {
        let ListQuery { prefix, delimiter, after, limit } = query;
        Ok(self.store.catalog().list_history(prefix, delimiter, after, limit, select).await?)
    }

    /// The past record of a version of `name`.
    ///
    /// # Errors
    /// The database failed.
    pub async fn get(&self, name: &Name, dot: Dot) -> Result<Option<PastRecord>, ReadError> {
        Ok(self.store.catalog().past(dot).await?.filter(|record| record.version.name == *name))
    }

    /// The records of all names that ended from `since` on, by when they ended. Of those that ended at that time, only the
    /// ones whose dots follow `after`.
    ///
    /// # Errors
    /// The database failed.
    pub async fn oldest(
        &self,
        since: UnixMillis,
        after: Option<Dot>,
        limit: usize,
    ) -> Result<Vec<PastRecord>, ReadError> {
        Ok(self.store.catalog().oldest_past(since, after, limit).await?)
    }

    /// The records of the files that were moved to a name.
    ///
    /// # Errors
    /// The database failed.
    pub async fn moved_to(&self, name: &Name) -> Result<Vec<PastRecord>, ReadError> {
        Ok(self.store.catalog().past_moved_to(name).await?)
    }

    /// How many names with a prefix have a live version or a past record; with `only_gone`, a record and no live version.
    ///
    /// # Errors
    /// The database failed.
    pub async fn count_names(&self, prefix: &str, only_gone: bool) -> Result<u64, ReadError> {
        Ok(self.store.catalog().count_with_history(prefix, only_gone).await?)
    }

    /// How much history the names with a prefix have.
    ///
    /// # Errors
    /// The database failed.
    pub async fn usage(&self, prefix: &str) -> Result<PastUsage, ReadError> {
        Ok(self.store.catalog().past_usage(prefix).await?)
    }

    /// Ends the records with these dots, and turns history on. A version that is still live leaves no record later.
    ///
    /// # Errors
    /// Some of them may have been ended all the same; repeating the call is safe.
    pub async fn end(&self, dots: Vec<Dot>, fate: Fate, by: Option<CallerId>) -> Result<(), WriteError> {
        let batches: Vec<Vec<Dot>> = dots.chunks(MAX_ENDED).map(<[Dot]>::to_vec).collect();
        let endings = stream::iter(batches).map(|batch| self.writer.end_past(batch, fate, by.clone()));
        endings.buffer_unordered(ENDINGS_AT_ONCE).try_collect().await
    }

    /// The latest superseded versions of a name that may still be readable, most recently replaced first: past records, and
    /// versions without one whose chunks wait for garbage collection.
    ///
    /// # Errors
    /// The database failed.
    pub async fn replaced(&self, name: &Name) -> Result<Vec<Replaced>, ReadError> {
        let mut replaced = self.members.replaced(name).await;
        if !self.is_on().await? {
            return Ok(replaced);
        }
        self.names.sync().await?;
        for record in self.of_name(name, Select::All, None, MAX_REPLACED).await?.past {
            let (gone_at, version) = (record.ended_at(), record.version);
            let Some(content) = version.content else { continue };
            replaced.retain(|other| other.dot != version.dot);
            replaced.push(Replaced { dot: version.dot, content, created_at: version.created_at, gone_at });
        }
        replaced.sort_by_key(|one| std::cmp::Reverse((one.gone_at, one.created_at)));
        replaced.truncate(MAX_REPLACED);
        Ok(replaced)
    }
}
