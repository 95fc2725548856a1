//! Finds folder jobs that no node is running.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::record;
use kepler_types::record::StoredRecord;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::JobRecord;
use crate::procedure::Call;

/// A job that was announced and has not begun after this time never will.
const BEGINS_WITHIN: Duration = Duration::from_secs(60);

/// What a node knows of itself and the others.
pub trait Surroundings {
    /// Whether this node is starting or running the job with this record.
    fn is_running(&self, job: &Name) -> bool;
    /// Whether a member [is working](kepler_types::view::View::is_working).
    fn is_working(&self, node: &NodeId) -> bool;
    /// Whether this node is the first working home replica of a name.
    fn looks_after(&self, name: &Name) -> bool;
}

/// What is to be done with an abandoned job.
#[derive(Debug)]
pub enum TakeoverAction {
    /// It had begun: pass it to [`Job::take_over`](super::job::Job::take_over).
    Resume(Box<StoredRecord<JobRecord>>),
    /// It never began and only blocks others: this call deletes it.
    Discard(Call),
}

/// Watches the job records of a cluster for one node.
#[derive(Debug)]
pub struct Takeover {
    node: NodeId,
    /// When this node first saw each announcement. The wall clock of its writer may be wrong.
    announced: BTreeMap<Dot, Instant>,
}

impl Takeover {
    pub const fn new(node: NodeId) -> Self {
        Self { node, announced: BTreeMap::new() }
    }

    /// Picks from all job records those that this node has to deal with.
    pub fn abandoned(
        &mut self,
        now: Instant,
        jobs: Vec<StoredRecord<JobRecord>>,
        around: &impl Surroundings,
    ) -> Vec<TakeoverAction> {
        let known = std::mem::take(&mut self.announced);
        let mut found = Vec::new();
        for job in jobs {
            let Ok(name) = record::name_of::<JobRecord>(&job.key) else { continue };
            if around.is_running(&name) {
                continue;
            }
            let is_ours = job.value.node == self.node;
            if job.value.begun {
                if is_ours || !around.is_working(&job.value.node) && around.looks_after(&name) {
                    found.push(TakeoverAction::Resume(Box::new(job)));
                }
                continue;
            }
            let since = known.get(&job.version).copied().unwrap_or(now);
            self.announced.insert(job.version, since);
            if is_ours || now.since(since) > BEGINS_WITHIN && around.looks_after(&name) {
                let precondition = Precondition::Head(job.version);
                found.push(TakeoverAction::Discard(Call::Delete { name, version: None, precondition }));
            }
        }
        found
    }
}
