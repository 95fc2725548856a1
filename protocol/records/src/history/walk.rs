//! Reads all versions of a name or a folder, one [`Timeline`] at a time.
//!
//! A name with many past versions has several timelines, the newest first. Each is judged alone. That can only keep more,
//! because thinning spares the first and the last versions that it sees.

use std::collections::VecDeque;

use kepler_catalog::history::Position;
use kepler_types::name::Name;
use kepler_types::record::Undecodable;

use super::calls::timelines;
use super::name_range::NameRange;
use super::object_version::{Entry, VersionId, Versioning, Write};
use super::rules::{Case, Rules};
use super::timeline::{Query, Timeline};
use crate::procedure::{Calls, Stop};

/// A position in the timelines of a name or a folder.
#[derive(Default)]
pub(super) struct Walk {
    /// The query for the next page.
    query: Option<Query>,
    page: VecDeque<Timeline>,
    /// The query for the next timeline of the current name.
    older: Option<Query>,
    is_older: bool,
    /// The writes in the name's newer timelines that decide which of the older ones are S3 versions.
    newer: Vec<Write>,
}

impl Walk {
    /// Over the names below `prefix` that have past versions or, `with_live`, any version.
    pub fn folder(prefix: &str, with_live: bool) -> Self {
        Self::range(prefix, NameRange::default(), with_live)
    }

    /// Over those of them that are in a range.
    pub fn range(prefix: &str, NameRange { after, until }: NameRange, with_live: bool) -> Self {
        Self::of(Query::Page { prefix: prefix.to_owned(), after, until, with_live })
    }

    /// Over one name.
    pub fn name(name: &Name) -> Self {
        Self::of(Query::Name(name.clone()))
    }

    /// Over the past versions of one name before a position.
    pub fn before(name: &Name, position: Position) -> Self {
        Self::of(Query::Older(name.clone(), position))
    }

    pub fn of(query: Query) -> Self {
        Self { query: Some(query), ..Self::default() }
    }

    pub async fn next(&mut self, calls: &Calls) -> Result<Option<Timeline>, Stop> {
        let mut found = match self.older.take() {
            Some(older) => timelines(calls, older).await?.0.pop().filter(|older| !older.past.is_empty()),
            None => None,
        };
        self.is_older = found.is_some();
        if !self.is_older {
            self.newer.clear();
            found = self.next_name(calls).await?;
        }
        self.older = found.as_ref().and_then(Timeline::older);
        Ok(found)
    }

    async fn next_name(&mut self, calls: &Calls) -> Result<Option<Timeline>, Stop> {
        while self.page.is_empty()
            && let Some(query) = self.query.take()
        {
            let (page, after) = timelines(calls, query.clone()).await?;
            self.page = page.into();
            if let Query::Page { prefix, until, with_live, .. } = query {
                self.query = after.is_some().then_some(Query::Page { prefix, after, until, with_live });
            }
        }
        Ok(self.page.pop_front())
    }

    /// Whether the last timeline continues the one before it.
    pub const fn is_older(&self) -> bool {
        self.is_older
    }

    /// The last timeline under the rules. The inner error is an undecodable record that may protect it.
    pub async fn case<'a>(
        &mut self,
        calls: &Calls,
        rules: &'a Rules,
        timeline: &'a Timeline,
    ) -> Result<Result<Case<'a>, Undecodable>, Stop> {
        let case = rules.case_after(calls, timeline, self.is_older.then_some(&self.newer)).await?;
        if let Ok(case) = &case
            && let Some(versioning) = &case.bucket.versioning
            && timeline.is_truncated()
        {
            self.carry(timeline, versioning);
        }
        Ok(case)
    }

    /// Keeps the newest `null` version, which hides the older ones, and the writes that repeat a version from further back.
    fn carry(&mut self, timeline: &Timeline, versioning: &Versioning) {
        let read_to = timeline.past.last().map(|last| (last.version.created_at, last.dot()));
        let writes = std::mem::take(&mut self.newer).into_iter().chain(timeline.past.iter().map(Write::past));
        let mut has_null = false;
        for write in writes {
            let entry = Entry::new(&timeline.name, versioning, write.clone());
            let is_newest_null = entry.id == VersionId::Null && !std::mem::replace(&mut has_null, true);
            if is_newest_null || Some((entry.created_at, entry.identity)) < read_to {
                self.newer.push(write);
            }
        }
    }
}
