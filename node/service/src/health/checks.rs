//! Gathers the facts from which [`health::judge`] finds the cluster's problems.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use kepler_alerts::records::Alert;
use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_health::records::EvictedFolder;
use kepler_health::{self as health, Facts, NodeReport, Problem};
use kepler_records::history::policy::{Eviction, FolderEviction};
use kepler_types::node_id::NodeId;
use kepler_types::view::State;
use tokio::time::Instant;

use super::failed_reads::FailedReads;
use crate::cluster::{COMPARISON, Cluster, dynamic_dns, https};
use crate::{ReadError, backups};

/// Why a node whose id is taken is not admitted.
const ID_IN_USE: &str =
    "its NODE_ID is in use by a live node with another identity: choose another, or stop that node";

/// For how long that is reported after a member said so.
const REFUSAL_COUNTS_FOR: Duration = Duration::from_secs(30);

impl Cluster {
    /// Waits briefly for members that have just begun to compare inventories: with few chunks they finish by then.
    pub(crate) async fn health(&self) -> api::Health {
        let begun = Instant::now();
        loop {
            let health = self.health_now().await;
            if !health.nodes.iter().any(|node| node.comparing) || begun.elapsed() >= COMPARISON {
                return health;
            }
            tokio::time::sleep(COMPARISON / 10).await;
        }
    }

    pub(crate) fn health_now(&self) -> BoxFuture<'_, api::Health> {
        Box::pin(self.health_now_unboxed())
    }

    async fn evictions(&self) -> Result<Vec<EvictedFolder>, ReadError> {
        let stored = self.records.scan::<FolderEviction>().await?.records.into_iter();
        let evicted = stored.map(|stored| {
            let Eviction { horizon, at } = stored.value.0;
            EvictedFolder { folder: stored.key.0.to_string(), at, reach: horizon.min(at) }
        });
        Ok(evicted.collect())
    }

    async fn health_now_unboxed(&self) -> api::Health {
        let view = self.view();
        let roster_status = self.handles.roster_status.borrow().clone();
        let states: BTreeMap<NodeId, State> =
            view.members().map(|m| (m.id, view.state_in_gossip(m))).collect();
        let roster = roster_status.roster().map(AsRef::as_ref);
        let mut asked = health::members(roster, &states);
        asked.insert(self.handles.me);
        let (nodes, conditions) = NodeReport::split(self.members.health_unless_hung(asked, &view).await);
        *self.settings_sources.lock() = conditions
            .iter()
            .filter_map(|(node, condition)| Some((*node, condition.settings_source?)))
            .collect();
        let keys_at_risk = self.secrets.at_risk().await;
        let mut failed = FailedReads::default();
        let keeps_history = self.handles.store.catalog().keeps_history().await;
        let keeps_history = failed.or_default(keeps_history.map_err(ReadError::from));
        let joint_roster = self.handles.store.cluster().joint_roster().await;
        let joint_roster = failed.or_default(joint_roster.map_err(ReadError::from));
        let (backups, backup_problems) = failed.or_default(Box::pin(backups::problems(&self.records)).await);
        let repairs = failed.or_default(Box::pin(backups::repair_notes(&self.records)).await);
        let evictions = failed.or_default(Box::pin(self.evictions()).await);
        let certificate = failed.or_default(Box::pin(https::warning(&self.records)).await);
        let dns = failed.or_default(Box::pin(dynamic_dns::problem(&self.handles, &self.records)).await);
        let syncs = failed.or_default(Box::pin(self.syncs.problems()).await);
        let lock_outs = failed.or_default(Box::pin(self.forgotten.problems()).await);
        let alerts = Box::pin(self.records.scan::<Alert>()).await;
        let alerts = failed.or_default(alerts.map(|scan| Some(scan.records.len())));
        // Last, so that it has the records that these reads came across.
        let undecodable = self.records.undecodable().await;
        // A halted node's own roster means nothing: it is judged as a node outside any cluster.
        let is_id_in_use = self.id_refused_at.lock().is_some_and(|at| at.elapsed() < REFUSAL_COUNTS_FOR);
        let (roster, standing) = match self.catalog.why_halted() {
            Some(why) => (None, Err(why)),
            None if is_id_in_use && roster.is_none() => (None, Err(ID_IN_USE)),
            None => (roster, roster_status.standing().as_ref().copied().map_err(String::as_str)),
        };
        let successors = health::successors(roster, &view);
        let facts = Facts {
            roster,
            joint_roster: joint_roster.as_ref(),
            states: &states,
            successors: &successors,
            conditions: &conditions,
            standing,
            keys_at_risk,
            undecodable: &undecodable,
            keeps_history,
        };
        let mut health = api::Health { alerts, backups, ..health::judge(facts, nodes) };
        health.add_problems(failed.problem(self.handles.me));
        health.add_problems(lock_outs);
        if let Some(plan) = self.lock_out_rounds.secrets().unfinished_plan() {
            health::report_unfinished_lock_out(&mut health, &plan.stolen);
        }
        health.add_problems(backup_problems);
        if backups == Some(0) {
            health.add_problems(roster.and_then(health::without_backup));
        }
        health.add_problems(repairs);
        health.add_problems(health::records::evicted_history(evictions, wall_clock()));
        health.add_problems(certificate.map(|text| Problem::Certificate.report(text)));
        health.add_problems(dns);
        health.add_problems(syncs);
        self.onsets.lock().date(&mut health.problems, wall_clock());
        health
    }
}
