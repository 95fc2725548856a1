//! The change feed: the names that changed after a cursor.
//!
//! Each node has a log of its own, and a cursor is a position in one of them. A node that gets another member's cursor, as
//! happens behind a load balancer, reads that member's log. It waits by itself, so that no call between members is held open.
//! It refuses the cursor of a member that is less fit than itself, so that a client that leaves a sick node leaves its log too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::ParseIntError;
use std::pin::pin;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::Event;
use kepler_api::wire::{Answer, FeedChange, FeedChanges, FeedPosition, FeedQuery, Question};
use kepler_catalog::command::Consistency;
use kepler_records::folder::{FolderWork, JobRecord};
use kepler_types::access::{Caller, Grant, Right};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use tokio::sync::{broadcast, watch};

use crate::ReadError;
use crate::storage::change_log::{ChangeLog, filter};
use crate::storage::{Members, Records, Storage};

/// How long another member has to catch up and read a page.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// A write can reach this node before the member whose log is read. That member is asked again after this time, and then
/// after pauses that grow by [`RECHECK_GROWTH`].
const FIRST_RECHECK: Duration = Duration::from_millis(250);
const RECHECK_GROWTH: u32 = 4;

/// The bits of a cursor's first number that hold the row's number. Those above hold the hint.
const ROW_BITS: u32 = 40;

/// The hints are the numbers from 1 to this.
const MAX_HINT: u64 = (1 << (63 - ROW_BITS)) - 1;

/// A position in one member's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeCursor {
    /// A hash of the member's id. It is 0 in a stored cursor of an earlier release, which only its own node accepts.
    hint: u64,
    position: FeedPosition,
}

impl fmt::Display for ChangeCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = (self.hint << ROW_BITS) | self.position.number.cast_unsigned();
        write!(f, "{number}.{:016x}", self.position.tag)
    }
}

impl FromStr for ChangeCursor {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        let (number, tag) = text.split_once('.').unwrap_or_default();
        let number: u64 = number.parse()?;
        let position = FeedPosition {
            number: (number % (1 << ROW_BITS)).cast_signed(),
            tag: u64::from_str_radix(tag, 16)?.cast_signed(),
        };
        Ok(Self { hint: number >> ROW_BITS, position })
    }
}

#[derive(Debug)]
pub struct ChangeQuery {
    pub prefix: String,
    /// Without one, the answer has only the current cursor.
    pub cursor: Option<ChangeCursor>,
    pub limit: usize,
}

#[derive(Debug)]
pub struct FeedPage {
    /// Each name once, in the order of their last change.
    pub changes: Vec<FeedChange>,
    /// Where the next page begins.
    pub cursor: ChangeCursor,
    /// Whether further changes may be waiting.
    pub more: bool,
    /// Whether the log had every write that was acknowledged before the request.
    pub consistency: Consistency,
    /// `CHUNK_SIZE_MB`, in bytes.
    pub chunk_size: usize,
    /// As [`kepler_api::Changes::moving`].
    pub moving: BTreeSet<String>,
    /// As [`kepler_api::Changes::shared_folders`].
    pub shared_folders: BTreeMap<String, Name>,
}

#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    /// The client has to list again.
    #[error(
        "the cursor has expired, or is from another database or a node that is down or sick: get a new one, then list again"
    )]
    CursorGone,
    /// The caller lost its access while it waited.
    #[error("the key was revoked, expired or lost a permission during the request")]
    Revoked,
    /// The catalog could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Reads and trims the feed.
pub struct Feed {
    me: NodeId,
    log: ChangeLog,
    members: Arc<Members>,
    view: watch::Receiver<Arc<View>>,
    records: Records,
    events: broadcast::Sender<Event>,
    chunk_size: usize,
}

impl Feed {
    pub(crate) fn new(storage: &Storage) -> Self {
        let Storage { config, handles, change_log: log, members, records, .. } = storage.clone();
        Self {
            me: handles.me,
            log,
            members,
            view: handles.view,
            records,
            events: handles.events,
            chunk_size: config.chunk_size,
        }
    }

    /// The next page of the names that `grants` allow to list. While there are none, it waits until `timeout` ends.
    pub async fn read(
        &self,
        ChangeQuery { prefix, cursor, limit }: ChangeQuery,
        grants: Vec<Grant>,
        timeout: impl Future<Output = ()>,
    ) -> Result<FeedPage, FeedError> {
        let node = self.node_of(cursor)?;
        let mut may_wait = cursor.is_some();
        let cursor = cursor.map(|cursor| cursor.position);
        let mut query = FeedQuery { prefix, grants, cursor, limit, catches_up: true };
        let mut timeout = pin!(timeout);
        let mut consistency = Consistency::Local;
        let mut recheck = FIRST_RECHECK;
        loop {
            // Before the read, so that no write falls between the two.
            let events = self.events.subscribe();
            // A job that the page shows in part was running before the read, or is running after it.
            let mut moving = self.moving_folders(&query).await?;
            let FeedChanges { changes, cursor, more, has_caught_up } = self.read_log(node, &query).await?;
            if has_caught_up {
                consistency = Consistency::Majority;
            }
            if !may_wait || more || !changes.is_empty() {
                moving.extend(self.moving_folders(&query).await?);
                return Ok(FeedPage {
                    changes,
                    cursor: ChangeCursor { hint: hint_of(node), position: cursor },
                    more,
                    consistency,
                    chunk_size: self.chunk_size,
                    moving,
                    shared_folders: BTreeMap::new(),
                });
            }
            query.cursor = Some(cursor);
            query.catches_up = false;
            tokio::select! {
                biased;
                () = &mut timeout => may_wait = false,
                () = next_write(events, filter(&query)) => recheck = FIRST_RECHECK,
                () = tokio::time::sleep(recheck), if node != self.me => recheck *= RECHECK_GROWTH,
            }
        }
    }

    /// Forgets old changes.
    pub async fn sweep(&self) -> Result<(), ReadError> {
        Ok(self.log.store.catalog().trim_changes().await?)
    }

    /// The folders of the running moves and deletes, as far as the query covers them.
    async fn moving_folders(&self, query: &FeedQuery) -> Result<BTreeSet<String>, ReadError> {
        let mut folders = BTreeSet::new();
        for job in Box::pin(self.records.scan::<JobRecord>()).await?.records {
            let work = job.value.work;
            if matches!(work, FolderWork::Copy { .. }) {
                continue;
            }
            for folder in [work.from()].into_iter().chain(work.to()) {
                folders.extend(covered_parts(folder.as_str(), query));
            }
        }
        Ok(folders)
    }

    /// The member whose log a cursor is in. If two members share a hint, the cursor's tag refuses the wrong one.
    fn node_of(&self, cursor: Option<ChangeCursor>) -> Result<NodeId, FeedError> {
        let hint = cursor.map_or(0, |cursor| cursor.hint);
        if hint == 0 || hint == hint_of(self.me) {
            return Ok(self.me);
        }
        self.log.names.check_caught_up()?;
        let node = self.members.reachable().into_iter().find(|node| hint_of(*node) == hint);
        let view = self.view.borrow();
        let grade = |node: &NodeId| view.fitness(node).grade();
        node.filter(|node| grade(node) <= grade(&self.me)).ok_or(FeedError::CursorGone)
    }

    async fn read_log(&self, node: NodeId, query: &FeedQuery) -> Result<FeedChanges, FeedError> {
        if node == self.me {
            return self.log.read(query).await?.ok_or(FeedError::CursorGone);
        }
        match self.members.ask_one(node, &Question::Changes(query.clone()), ANSWER_WITHIN).await {
            Some(Answer::Changes(Some(page))) => Ok(page),
            _ => Err(FeedError::CursorGone),
        }
    }
}

/// The parts of a folder that have the query's prefix, and that its grants allow to list.
fn covered_parts(folder: &str, query: &FeedQuery) -> Vec<String> {
    let inner = if folder.starts_with(&query.prefix) {
        folder
    } else if query.prefix.starts_with(folder) {
        &query.prefix
    } else {
        return Vec::new();
    };
    let caller = Caller { grants: query.grants.clone(), ..Caller::root() };
    if caller.may_all(Right::Read, inner) {
        return vec![inner.to_owned()];
    }
    caller.reads_below(inner).into_iter().map(str::to_owned).collect()
}

fn hint_of(node: NodeId) -> u64 {
    1 + ChunkId::of(Codec::Raw, node.as_str().as_bytes()).key() % MAX_HINT
}

/// Ends when a wanted name is written, or events were dropped.
async fn next_write(mut events: broadcast::Receiver<Event>, is_wanted: impl Fn(&Name) -> bool) {
    while let Ok(event) = events.recv().await {
        if matches!(&event, Event::Written { name, .. } if is_wanted(name)) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moving_folder_is_shown_only_as_far_as_the_caller_may_list_it() {
        let parts = |folder: &str, prefix: &str| {
            let grants = vec![Grant { right: Right::Read, on: "work/team/".to_owned() }];
            let query =
                FeedQuery { prefix: prefix.to_owned(), grants, cursor: None, limit: 1, catches_up: false };
            covered_parts(folder, &query)
        };
        assert_eq!(parts("work/team/plans/", ""), ["work/team/plans/"]);
        assert_eq!(parts("work/", ""), ["work/team/"]);
        assert_eq!(parts("work/", "work/team/plans/"), ["work/team/plans/"]);
        assert!(parts("work/salaries/", "").is_empty());
        assert!(parts("work/team/plans/", "work/team/notes/").is_empty());
    }

    #[test]
    fn cursors_of_this_and_of_earlier_releases_are_read_by_both() {
        let position = FeedPosition { number: 12, tag: -1 };
        assert_eq!("12.ffffffffffffffff".parse(), Ok(ChangeCursor { hint: 0, position }));
        let cursor = ChangeCursor { hint: MAX_HINT, position };
        let text = cursor.to_string();
        assert_eq!(text.parse(), Ok(cursor));
        assert!(text.split('.').next().unwrap().parse::<i64>().is_ok(), "{text}");
    }
}
