//! Work on a folder as it is written down, so that one node at a time does it, and another goes on where that one dies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use kepler_protocol::access::CallerId;
use kepler_protocol::api::Durability;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::catalog::seen::Seen;
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::version::{Content, Dot, Version};
use tokio::time::Instant;
use tracing::info;

use super::{FolderWork, Folders, Listener};
use crate::clock::wall_clock;
use crate::service::random::draw_id;
use crate::service::writer::Options;
use crate::service::{Description, Piece, ReadError, Source, WriteError, WriteRequest};

/// Where work on folders is written down.
const JOBS: &str = "folders/";

/// What has not begun after this never will.
const BEGINS_WITHIN: Duration = Duration::from_secs(60);

/// Of two that begin at once one waits so long for the other to give up.
const YIELDS_WITHIN: Duration = Duration::from_secs(3);

/// Says whether work has begun, or it is still looked whether others are at it.
const BEGUN: &str = "begun";

/// The node that does it.
const NODE: &str = "node";

/// Names up to this one are done.
const AFTER: &str = "after";

/// What had been seen before the work began, where that is short. So deleting a folder needs no room for a chunk.
const SEEN: &str = "seen";

/// The most bytes of that; more is a file's bytes.
const SHORT: usize = 4 << 10;

/// Work on a folder, and the name under which it is written down.
#[derive(Clone)]
pub struct Job {
    name: Name,
    /// What is done.
    pub work: FolderWork,
    /// The caller that started it; unknown after a takeover.
    pub by: Option<CallerId>,
    /// Names up to this one are done.
    pub after: Option<String>,
    /// What was written down last: while it is there, the work is this node's.
    record: Option<Dot>,
    /// What had been seen, unless it is in the record's bytes.
    seen: Option<Vec<u8>>,
}

impl Job {
    /// Work that nobody knows of yet.
    ///
    /// # Errors
    /// The system gives no randomness.
    pub fn new(work: FolderWork, by: Option<CallerId>) -> Result<Self, WriteError> {
        let id = draw_id().map_err(WriteError::Store)?;
        let name = Name::system(&format!("{JOBS}{id}")).expect("digits make a name");
        Ok(Self { name, work, by, after: None, record: None, seen: None })
    }

    fn read(version: &Version) -> Option<Self> {
        let attributes = &version.content.as_ref()?.attributes;
        let after = attributes.get(AFTER).and_then(|after| String::from_utf8(after.to_vec()).ok());
        let (work, name) = (FolderWork::read(attributes)?, version.name.clone());
        let seen = attributes.get(SEEN).map(<[u8]>::to_vec);
        Some(Self { name, work, by: None, after, record: Some(version.dot), seen })
    }

    fn attributes(&self, node: NodeId, has_begun: bool) -> Attributes {
        let mut attributes = self.work.attributes();
        let begun = if has_begun { "1" } else { "0" };
        let after = self.after.as_deref().map(|after| (AFTER, after));
        for (key, value) in [(NODE, node.as_str()), (BEGUN, begun)].into_iter().chain(after) {
            attributes.insert(key, value).expect("three names are short enough");
        }
        if let Some(seen) = &self.seen {
            attributes.insert(SEEN, seen.clone()).expect("it is short enough beside three names");
        }
        attributes
    }
}

fn has_begun(content: &Content) -> bool {
    content.attributes.get(BEGUN) != Some(b"0")
}

impl Folders {
    /// Writes a job down with what it may touch, unless somebody does the same just now.
    pub(super) async fn begin_job(&self, job: &mut Job, seen: &Seen) -> Result<bool, WriteError> {
        job.record = None;
        self.write_down(job, Some(seen), false).await?;
        let began = Instant::now();
        let (met, synced) = loop {
            // Whoever wrote down another one before sees this one, or is seen here.
            let synced = self.names.sync().await? == Consistency::Majority;
            let mut met = self.jobs().await?;
            met.retain(|(other, _)| other.name != job.name && other.work.meets(&job.work));
            if met.is_empty() && synced {
                self.write_down(job, None, true).await?;
                return Ok(true);
            }
            // Of two that see each other before they begin, the one with the greater name gives up.
            let yields = |(other, content): &(Job, Content)| !has_begun(content) && other.name > job.name;
            if !synced || began.elapsed() > YIELDS_WITHIN || !met.iter().all(yields) {
                break (met, synced);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        self.end_job(job).await?;
        match met.into_iter().find(|(other, _)| other.work != job.work) {
            Some((other, _)) => Err(WriteError::Busy(other.work.from().clone())),
            None if synced => Ok(false),
            None => Err(WriteError::NotReady(
                "too few members are reachable to check for other folder operations".to_owned(),
            )),
        }
    }

    /// Writes down how far a job is. Without `seen`, that stays as it was.
    ///
    /// # Errors
    /// Among others: another node has taken the job over.
    pub(super) async fn write_down(
        &self,
        job: &mut Job,
        seen: Option<&Seen>,
        has_begun: bool,
    ) -> Result<(), WriteError> {
        let seen = seen.map(|seen| minicbor::to_vec(seen).expect("writing to memory cannot fail"));
        let pieces = match seen {
            Some(seen) if seen.len() <= SHORT => {
                job.seen = Some(seen);
                vec![]
            }
            Some(seen) => vec![Piece::Bytes(Box::pin(stream::iter([Ok(Bytes::from(seen))])))],
            None if job.seen.is_some() => vec![],
            None => vec![Piece::Whole(Source::Name(job.name.clone(), job.record))],
        };
        let request = WriteRequest {
            name: job.name.clone(),
            pieces,
            description: Some(Description {
                content_type: None,
                attributes: job.attributes(self.me, has_begun),
            }),
            precondition: job.record.map_or(Precondition::None, Precondition::Head),
            durability: Durability::Quorum,
            sums: None,
        };
        let receipt = self.writer.write(request, Options::default()).await?;
        job.record = Some(receipt.version);
        Ok(())
    }

    /// Whether nobody else has taken a job over, or ended it.
    pub(super) async fn is_ours(&self, job: &Job) -> Result<bool, ReadError> {
        match self.names.survivor(&job.name, None, Consistency::Majority).await {
            Err(ReadError::NotFound(_)) => Ok(false),
            found => found.map(|(version, _)| Some(version.dot) == job.record),
        }
    }

    /// Forgets a job.
    pub(super) async fn end_job(&self, job: &Job) -> Result<(), WriteError> {
        self.writer.delete_if_present(&job.name, None).await
    }

    /// The jobs that are written down, as this node knows them.
    async fn jobs(&self) -> Result<Vec<(Job, Content)>, ReadError> {
        let folder = Name::system(JOBS).expect("it is a name");
        let (mut jobs, mut after) = (Vec::new(), None);
        loop {
            let page = self.store.catalog().list(folder.to_string(), None, after, 1000).await?;
            let heads = page.files.into_iter().map(|listed| listed.head);
            jobs.extend(heads.filter_map(|head| Some((Job::read(&head)?, head.content?))));
            after = page.next;
            if after.is_none() {
                return Ok(jobs);
            }
        }
    }

    /// Does a job that was begun.
    pub(super) async fn run_job(&self, job: Job, seen: Seen, listener: Listener) {
        let name = job.name.clone();
        self.running.lock().insert(name.clone());
        self.do_job(job, seen, listener).await;
        self.running.lock().remove(&name);
    }

    /// Goes on with work on folders whose node is gone, or has restarted.
    pub async fn resume_jobs(self: &Arc<Self>) {
        for (mut job, content) in self.jobs().await.unwrap_or_default() {
            let node = content.attributes.get(NODE).and_then(|node| std::str::from_utf8(node).ok());
            let (Some(node), Some(record)) = (node.and_then(|node| node.parse().ok()), job.record) else {
                continue;
            };
            if !has_begun(&content) {
                let written = self.store.catalog().survivors(&job.name).await.unwrap_or_default();
                let written = written.iter().map(|s| s.version.created_at.0).max().unwrap_or_default();
                let age = Duration::from_millis(wall_clock().0.saturating_sub(written));
                if age > BEGINS_WITHIN && self.names.looks_after(&job.name) {
                    let _ = self.end_job(&job).await;
                }
                continue;
            }
            let is_left = match node == self.me {
                true => !self.running.lock().contains(&job.name),
                false => !self.names.is_reachable(&node) && self.names.looks_after(&job.name),
            };
            if !is_left {
                continue;
            }
            let bytes = match job.seen.clone() {
                Some(seen) => Ok(seen),
                None => {
                    let bytes = self.reader.read_range(&content, record, 0..content.size);
                    bytes.try_collect::<Vec<Bytes>>().await.map(|bytes| bytes.concat())
                }
            };
            let seen = bytes.ok().and_then(|bytes| minicbor::decode::<Seen>(&bytes).ok());
            let Some(seen) = seen else { continue };
            // Whoever writes its own name down first goes on.
            if self.write_down(&mut job, None, true).await.is_ok() {
                info!(folder = %job.work.from(), "resuming a folder operation that another node started");
                let this = self.clone();
                self.tasks.spawn(async move { this.run_job(job, seen, Listener(None)).await });
            }
        }
    }
}
