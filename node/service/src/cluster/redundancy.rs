//! Shows, plans and changes the cluster's redundancy.

use std::collections::BTreeSet;
use std::sync::Arc;

use kepler_api as api;
use kepler_api::endpoint::GetRedundancy;
use kepler_catalog::roster::Roster;
use kepler_catalog::roster::recoding::{self, Goal, Unfit};
use kepler_chunks::coding::{conversion, forecast};
use kepler_chunks::outlook;
use kepler_chunks::room::ClusterRoom;

use super::Cluster;
use crate::OperatorError;
use crate::storage::recoder::{Recoder, calculate};

/// The advice for a roster. It is kept, because clients poll the redundancy while a conversion runs.
#[derive(Clone)]
pub(super) struct Assessment {
    roster: Arc<Roster>,
    room: ClusterRoom,
    advice: Option<api::Advice>,
    fit_advice: Option<api::Advice>,
}

impl Cluster {
    /// The present redundancy and the progress of the conversion to it; also what the change that is `asked` about would do.
    pub(crate) async fn redundancy(
        &self,
        asked: &GetRedundancy,
    ) -> Result<api::RedundancyStatus, OperatorError> {
        let roster = self.recoder().roster()?;
        let (health, plan) = if *asked == GetRedundancy::default() {
            (self.health_now().await, None)
        } else {
            let (health, plan) = self.plan(&roster, goal(&roster, asked)).await?;
            (health, Some(plan))
        };
        let room = self.room().await;
        let Assessment { advice, fit_advice, .. } = self.assess(&roster, room.clone()).await?;
        Ok(api::RedundancyStatus {
            redundancy: roster.redundancy(),
            copies: roster.copies(),
            tolerates: roster.tolerates(),
            margin: health.margin,
            unconverted: health.unconverted,
            unconverted_bytes: health.unconverted_bytes,
            lacking_bytes: health.repair.lacking_bytes,
            complete: conversion::is_complete(roster.redundancy(), &health, &self.view()),
            plan,
            outlook: Some(outlook::of(&roster, &room)),
            advice: outlook::suit_to_data(&roster, &room, advice, room.least_stored()),
            fit_advice,
        })
    }

    /// Has the members vote on a redundancy, and waits until this node's roster has it.
    pub(crate) async fn recode(&self, asked: &GetRedundancy) -> Result<api::RedundancyStatus, OperatorError> {
        let roster = self.recoder().roster()?;
        let goal = goal(&roster, asked);
        if let Some(why) = self.plan(&roster, goal).await?.1.refusal {
            return Err(OperatorError::Conflict(why));
        }
        self.recoder().recode(goal).await?;
        self.redundancy(&GetRedundancy::default()).await
    }

    pub(super) fn recoder(&self) -> Recoder {
        Recoder {
            handles: self.handles.clone(),
            catalog: self.catalog.clone(),
            members: self.members.clone(),
        }
    }

    /// The advice to keep two copies, if a small machine costs most of the room.
    pub(crate) async fn room_advice(&self) -> Option<api::Advice> {
        let status = self.handles.roster_status.borrow().clone();
        let roster = status.roster()?;
        let room = self.last_room(&BTreeSet::new());
        let usable = room.usable_bytes(roster, status.ring());
        if !outlook::may_gain_by_two_copies(roster, &room, usable) {
            return None;
        }
        // It fails only while this node stops.
        let advice = self.assess(roster, room).await.ok()?.advice?;
        outlook::gains_by_two_copies(&advice, usable).then_some(advice)
    }

    async fn assess(&self, roster: &Arc<Roster>, room: ClusterRoom) -> Result<Assessment, OperatorError> {
        let mut kept = self.assessment.lock().await;
        if kept.as_ref().is_none_or(|kept| kept.roster != *roster || !kept.room.resembles(&room, roster)) {
            let roster = roster.clone();
            *kept = calculate(move || Assessment {
                advice: outlook::advise(&roster, &room),
                fit_advice: outlook::advise_fit(&roster, &room),
                room,
                roster,
            })
            .await;
        }
        kept.clone().ok_or(OperatorError::Stopping)
    }

    /// The plan for a change, with the health that it is based on.
    async fn plan(
        &self,
        roster: &Arc<Roster>,
        goal: Goal,
    ) -> Result<(api::Health, api::RedundancyPlan), OperatorError> {
        let recoder = self.recoder();
        let (mut health, stored) = tokio::join!(self.health_now(), recoder.stored(roster));
        conversion::count_uncoded(&mut health, stored.values());
        let change = recoder.change(roster, goal);
        let roster = roster.clone();
        let planned = calculate(move || {
            let next = match &change {
                Ok(Some(change)) => recoding::apply(&roster, change),
                Ok(None) | Err(Unfit::Copies(_)) => Roster::clone(&roster),
                Err(_) => goal.outcome(&roster),
            };
            let mut plan = forecast::plan(&roster, &next, &stored, &health);
            if let Err(unfit) = change {
                plan.refusal = Some(unfit.to_string());
            }
            (health, plan)
        });
        planned.await.ok_or(OperatorError::Stopping)
    }
}

fn goal(roster: &Roster, asked: &GetRedundancy) -> Goal {
    Goal {
        redundancy: asked.to.unwrap_or(roster.redundancy()),
        copies: asked.copies.map(|copies| u8::try_from(copies).unwrap_or(u8::MAX)),
        fit: asked.fit,
    }
}
