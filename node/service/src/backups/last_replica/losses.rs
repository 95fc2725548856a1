//! Asks the members which chunks they have tried in vain to get from each other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::NodeHealth;
use kepler_backup::last_replica::Absences;
use kepler_health::NodeReport;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use crate::backups::Backups;
use crate::storage::Members;

/// How often the members are asked while nothing suggests a loss.
const ASK_EVERY: Duration = Duration::from_secs(120);

/// The lost chunks of all members.
#[derive(Default)]
pub(super) struct Losses {
    /// At most [`kepler_api::MAX_LISTED`] of each member.
    pub listed: BTreeSet<ChunkId>,
    /// How many more they count.
    pub unlisted: u64,
}

#[derive(Clone)]
pub(super) struct LossWatch {
    backups: Arc<Backups>,
    members: Arc<Members>,
    absences: Absences,
    /// When the members last reported no loss, and which of them were reachable.
    calm: Option<(Instant, BTreeSet<NodeId>)>,
}

impl LossWatch {
    pub fn new(backups: Arc<Backups>, members: Arc<Members>) -> Self {
        Self { backups, members, absences: Absences::default(), calm: None }
    }

    /// Whether the members need not be asked: they have lately reported nothing, and this node has noticed nothing since.
    pub async fn is_calm(&self) -> bool {
        let handles = &self.backups.handles;
        let Some((since, reachable)) = &self.calm else { return false };
        if handles.store.now().since(*since) >= ASK_EVERY || *reachable != self.members.reachable() {
            return false;
        }
        self.members.ask_for_report(handles.me).await.is_some_and(|NodeReport { health, condition }| {
            !may_have_losses(&health) && !lacks_a_disk(&health) && !condition.is_scanning_disk
        })
    }

    /// This node's report, unless it is stopping or overloaded.
    pub async fn own_health(&self) -> Option<Box<NodeHealth>> {
        let me = self.backups.handles.me;
        Some(Box::new(self.members.ask_for_report(me).await?.health))
    }

    /// `None` while this node's repair is paused, or a member or disk has not been away for long.
    pub async fn losses(&mut self) -> Option<Losses> {
        let Backups { handles, names, .. } = &*self.backups;
        let mut losses = Losses::default();
        let mut absent = names.voters();
        let mut is_paused = false;
        let mut is_calm = true;
        let reachable = self.members.reachable();
        let view = handles.view.borrow().clone();
        let reports = self.members.health(reachable.clone(), &view).await;
        for NodeReport { health, condition } in reports.into_iter().filter(|report| report.health.answered) {
            if !lacks_a_disk(&health) && !condition.is_scanning_disk {
                absent.remove(&health.node);
            }
            is_calm &= !may_have_losses(&health);
            is_paused |= health.node == handles.me && health.paused;
            losses.listed.extend(health.lost.iter().map(|piece| piece.whole()));
            losses.unlisted =
                losses.unlisted.saturating_add(health.missing.saturating_sub(health.lost.len() as u64));
        }
        let is_awaited = self.absences.are_awaited(handles.store.now(), &absent);
        self.calm = (is_calm && !is_awaited && !is_paused).then(|| (handles.store.now(), reachable));
        if is_awaited || is_paused { None } else { Some(losses) }
    }

    /// For a time in which nothing is asked, since a member may come and go in it.
    pub fn forget_absences(&mut self) {
        self.absences = Absences::default();
    }
}

fn may_have_losses(health: &NodeHealth) -> bool {
    health.missing > 0 || !health.lost.is_empty() || health.comparing
}

fn lacks_a_disk(health: &NodeHealth) -> bool {
    health.disks.iter().any(|disk| disk.state.is_fault() && !disk.state.is_readable())
}
