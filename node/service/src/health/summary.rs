//! Gathers the facts from which [`health::summarize`] answers the owner's questions.

use futures::future::{BoxFuture, join_all};
use kepler_api::{Health, SummaryReport};
use kepler_base::clock::wall_clock;
use kepler_health as health;
use kepler_health::SummaryFacts;

use super::after_reset;
use super::failed_reads::FailedReads;
use crate::cluster::{Cluster, HEARD_WITHIN, REFRESHED_AT_ONCE};
use crate::{ReadError, backups};

impl Cluster {
    /// The summary of `health`. It speaks of backups and alerts only if `health` counts them.
    pub(crate) fn summarize(&self, mut health: Health, shows_space: bool) -> BoxFuture<'_, SummaryReport> {
        Box::pin(async move {
            if shows_space {
                // The periodic figures may be from before a large upload.
                let running = health.nodes.iter().filter(|node| node.answered).take(REFRESHED_AT_ONCE);
                let refreshes: Vec<_> =
                    running.map(|node| self.refresh_load(node.node, HEARD_WITHIN)).collect();
                join_all(refreshes).await;
            }
            let room_advice = if shows_space { self.room_advice().await } else { None };
            let mut runs = backups::LastRuns::default();
            if health.backups > Some(0) {
                match backups::last_runs(&self.records).await {
                    Ok(found) => runs = found,
                    Err(error) => {
                        health.backups = None;
                        health
                            .add_problems([health::unreadable_catalog(self.handles.me, &error.to_string())]);
                    }
                }
            }
            let mut failed = FailedReads::default();
            let mut leftovers = None;
            if health.backups.is_some() {
                leftovers =
                    failed.or_default(Box::pin(after_reset::leftovers(&self.records, &self.secrets)).await);
            }
            let mut failed_alert_tests = Vec::new();
            if health.alerts > Some(0) {
                failed_alert_tests =
                    failed.or_default(Box::pin(super::alerts::failed_tests(&self.records)).await);
            }
            let joint_roster = self.handles.store.cluster().joint_roster().await;
            let joint_roster = failed.or_default(joint_roster.map_err(ReadError::from));
            health.add_problems(failed.problem(self.handles.me));
            // Gossip ends only with this node.
            let clean_stops = self.handles.gossip.clean_stops().await.unwrap_or_default();
            let last_heard = self.last_heard().await;
            let view = self.view();
            let roster_status = self.handles.roster_status.borrow().clone();
            let facts = SummaryFacts {
                me: self.handles.me,
                now: wall_clock(),
                roster: if self.catalog.is_halted() {
                    None
                } else {
                    roster_status.roster().map(AsRef::as_ref)
                },
                joint_roster: joint_roster.as_ref(),
                view: &view,
                is_ready: self.readiness().is_ok(),
                clean_stops: &clean_stops,
                last_heard: &last_heard,
                space: self.space(&roster_status, &view),
                shows_space,
                room_advice: room_advice.as_ref(),
                last_backup: runs.newest,
                backups_on_data_disk: &runs.on_data_disk,
                failed_backups: &runs.failed,
                failed_alert_tests: &failed_alert_tests,
                after_reset: leftovers.as_ref(),
            };
            let mut report = health::summarize(facts, health);
            for machine in &mut report.summary.machines {
                machine.settings_source = self.settings_sources.lock().get(&machine.id).copied();
            }
            report
        })
    }
}
