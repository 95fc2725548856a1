//! Starts a folder job unless another one overlaps it.
//!
//! A job first writes its record and then lists the others after a sync. Of two jobs that start at once, at least one
//! therefore sees the other. If both do, the one with the greater id withdraws.

use std::time::Duration;

use kepler_catalog::command::{Consistency, Precondition};
use kepler_catalog::seen::Seen;
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::record;
use kepler_types::record::{EncodedRecord, Encoding as _};
use kepler_types::version::Version;

use super::job::Job;
use super::{FolderWork, JobRecord, has_begun};
use crate::procedure::{Call, Calls, Failure, Procedure, Reply, Stop};

/// How long a job waits for a rival with a greater id to withdraw.
const YIELDS_WITHIN: Duration = Duration::from_secs(3);

/// The longest pause between two looks at such a rival.
const YIELD_PAUSE: Duration = Duration::from_millis(80);

/// The longest pause before a job that repeats a running one tries again.
const REPEAT_PAUSE: Duration = Duration::from_millis(900);

/// A job that is about to start.
#[derive(Debug)]
pub struct Begin {
    name: Name,
    record: JobRecord,
    is_retry: bool,
}

#[derive(Debug)]
pub enum BeginOutcome {
    /// This node owns the job.
    Owned(Box<Job>),
    /// Another job is doing the same work. This one can be attempted again.
    Repeated(Box<Begin>),
}

/// Another job that overlaps this one.
struct Rival {
    name: Name,
    work: FolderWork,
    begun: bool,
}

impl Rival {
    /// Needs no body, so it does not depend on chunks. A job that cannot be decoded is one that no node runs.
    fn decode(head: Version) -> Option<Self> {
        let encoded = EncodedRecord { attributes: head.content?.attributes, ..EncodedRecord::default() };
        Some(Self { name: head.name, work: FolderWork::decode(&encoded).ok()?, begun: has_begun(&encoded) })
    }
}

impl Begin {
    /// A job of `node` with a random `id`, which may touch the `seen` versions.
    pub fn new(id: u128, node: NodeId, work: FolderWork, seen: Seen, by: Option<CallerId>) -> Self {
        let name = record::name_of::<JobRecord>(&format!("{id:032x}")).expect("hex digits make a name");
        let record = JobRecord { work, node, begun: false, after: None, seen, by };
        Self { name, record, is_retry: false }
    }

    /// The name of the job's record.
    pub const fn name(&self) -> &Name {
        &self.name
    }

    fn write(&self, precondition: Precondition) -> Result<Call, Failure> {
        Ok(Call::Put { name: self.name.clone(), encoded: self.record.encode()?, precondition })
    }

    /// Tries to start the job.
    pub fn attempt(mut self) -> Procedure<BeginOutcome> {
        Procedure::new(async move |calls| {
            if std::mem::replace(&mut self.is_retry, true) {
                calls.perform(Call::Backoff(REPEAT_PAUSE)).await?;
            }
            let announcement = calls.perform(self.write(Precondition::None)?).await?.into_dot();
            let (is_synced, rivals) = self.await_rivals(&calls).await?;
            if is_synced && rivals.is_empty() {
                self.record.begun = true;
                let version = calls.perform(self.write(Precondition::Head(announcement))?).await?.into_dot();
                return Ok(BeginOutcome::Owned(Box::new(Job::start(
                    self.name,
                    self.record,
                    version,
                    calls.now(),
                ))));
            }
            calls.conditionally(Call::delete(self.name.clone())).await?;
            if let Some(rival) = rivals.iter().find(|rival| !rival.work.repeats(&self.record.work)) {
                return Err(Failure::Busy(rival.work.from().clone()).into());
            }
            if !is_synced {
                return Err(Failure::NotSynced.into());
            }
            // `seen` includes whatever the other job had already brought to the target.
            self.record.work.spare_target();
            Ok(BeginOutcome::Repeated(Box::new(self)))
        })
    }

    /// Waits for the overlapping jobs that have to withdraw. Returns whether a majority confirmed the list of jobs, and the
    /// overlapping ones that are left.
    async fn await_rivals(&self, calls: &Calls) -> Result<(bool, Vec<Rival>), Stop> {
        let deadline = calls.now() + YIELDS_WITHIN;
        loop {
            let is_synced = matches!(calls.perform(Call::Sync).await?, Reply::Synced(Consistency::Majority));
            let list =
                Call::List { prefix: record::prefix_of::<JobRecord>(), after: None, limit: usize::MAX };
            let jobs = calls.perform(list).await?.into_page().0;
            let mut rivals: Vec<Rival> = jobs.into_iter().filter_map(Rival::decode).collect();
            rivals.retain(|rival| rival.name != self.name && rival.work.overlaps(&self.record.work));
            rivals.retain(|rival| rival.begun || !Bug::JobIgnoresAnnounced.is_planted());
            let will_withdraw = |rival: &Rival| !rival.begun && rival.name > self.name;
            if !is_synced || rivals.is_empty() || calls.now() > deadline || !rivals.iter().all(will_withdraw)
            {
                return Ok((is_synced, rivals));
            }
            calls.perform(Call::Backoff(YIELD_PAUSE)).await?;
        }
    }
}
