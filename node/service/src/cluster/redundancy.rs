//! Shows, plans and changes the cluster's redundancy.

use kepler_api as api;
use kepler_catalog::roster::{Roster, recoding};
use kepler_chunks::coding::{conversion, forecast};
use kepler_types::shard::Redundancy;

use super::Cluster;
use crate::OperatorError;
use crate::recoder::Recoder;

impl Cluster {
    /// The present redundancy and the progress of the conversion to it; with `to`, also what a change would do.
    pub(crate) async fn redundancy(
        &self,
        to: Option<Redundancy>,
    ) -> Result<api::RedundancyStatus, OperatorError> {
        let roster = self.recoder().roster()?;
        let (health, plan) = match to {
            Some(to) => {
                let (health, plan) = self.plan(&roster, to).await;
                (health, Some(plan))
            }
            None => (self.health_now().await, None),
        };
        Ok(api::RedundancyStatus {
            redundancy: roster.redundancy(),
            copies: roster.copies(),
            tolerates: roster.tolerates(),
            margin: health.margin,
            unconverted: health.unconverted,
            unconverted_bytes: health.unconverted_bytes,
            complete: conversion::is_complete(roster.redundancy(), &health, &self.view()),
            plan,
        })
    }

    /// Has the members vote on a redundancy, and waits until this node's roster has it.
    pub(crate) async fn recode(&self, to: Redundancy) -> Result<api::RedundancyStatus, OperatorError> {
        let roster = self.recoder().roster()?;
        if roster.redundancy() != to
            && let Some(why) = self.plan(&roster, to).await.1.refusal
        {
            return Err(OperatorError::Conflict(why));
        }
        self.recoder().recode(to).await?;
        self.redundancy(None).await
    }

    pub(crate) fn recoder(&self) -> Recoder {
        Recoder {
            handles: self.handles.clone(),
            catalog: self.catalog.clone(),
            members: self.members.clone(),
        }
    }

    /// The plan for a change, with the health that it is based on.
    async fn plan(&self, roster: &Roster, to: Redundancy) -> (api::Health, api::RedundancyPlan) {
        let view = self.view();
        let recoder = self.recoder();
        let (health, stored) = tokio::join!(self.health_now(), recoder.stored(roster));
        let mut plan = forecast::plan(roster, to, &stored, &health);
        if let Err(unfit) = recoding::check(roster, &view, to)
            && to != roster.redundancy()
        {
            plan.refusal = Some(unfit.to_string());
        }
        (health, plan)
    }
}
