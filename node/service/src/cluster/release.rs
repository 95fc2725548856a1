//! Shows and releases the chunks that no file names.

use kepler_api as api;
use kepler_chunks::unclaimed;
use kepler_members::replica::Operator;
use tracing::info;

use super::{Cluster, not_followed};
use crate::OperatorError;

impl Cluster {
    /// What a release would give up.
    pub(crate) async fn plan_release(&self) -> api::Release {
        unclaimed::plan(&self.health_now().await.nodes)
    }

    /// Ends the holds of the plan that the operator has `confirmed`, so that garbage collection deletes their chunks.
    pub(crate) async fn release(&self, confirmed: &str) -> Result<api::Release, OperatorError> {
        let nodes = self.health_now().await.nodes;
        let plan = unclaimed::plan(&nodes);
        let holds = Vec::from_iter(unclaimed::release(&nodes, confirmed).map_err(OperatorError::Conflict)?);
        if holds.is_empty() {
            return Ok(plan);
        }
        self.catalog.operate(Operator::Release(holds)).await.map_err(not_followed)?;
        info!(chunks = plan.chunks, bytes = plan.bytes, "released the chunks that no file names");
        Ok(api::Release { released: true, ..plan })
    }
}
