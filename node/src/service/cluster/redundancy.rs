//! Shows and changes the cluster's redundancy.

use std::time::Duration;

use kepler_protocol::api;
use kepler_protocol::replica::Operator;
use kepler_protocol::roster::council::RECODE_TRIES;
use kepler_protocol::shard::Redundancy;

use super::{Cluster, not_followed};
use crate::replication::RosterStatus;
use crate::service::OperatorError;

/// How long the members' vote is awaited: the last attempt may end after the council has stopped proposing.
const VOTED_WITHIN: Duration = RECODE_TRIES.saturating_add(Duration::from_secs(4));

impl Cluster {
    /// The present redundancy.
    pub(in crate::service) fn redundancy(&self) -> Result<api::RedundancyStatus, OperatorError> {
        let status = self.handles.roster_status.borrow();
        let roster = status.roster().ok_or_else(|| OperatorError::NotReady(status.reason()))?;
        Ok(api::RedundancyStatus { redundancy: roster.redundancy() })
    }

    /// Has the members vote on a redundancy, and waits until this node's roster has it.
    pub(in crate::service) async fn recode(
        &self,
        to: Redundancy,
    ) -> Result<api::RedundancyStatus, OperatorError> {
        self.catalog.operate(Operator::Recode(to)).await.map_err(not_followed)?;
        let mut status = self.handles.roster_status.clone();
        let has_it = |status: &RosterStatus| status.roster().is_some_and(|roster| roster.redundancy() == to);
        let voted = tokio::time::timeout(VOTED_WITHIN, async { status.wait_for(has_it).await.is_ok() }).await;
        match voted {
            Ok(true) => self.redundancy(),
            Ok(false) => Err(OperatorError::Stopping),
            Err(_) => Err(OperatorError::NotReady(format!(
                "the members have not agreed on {to} yet, and may still do so: see `kepler health`, then try again"
            ))),
        }
    }
}
