//! Asks the members which chunks they have tried in vain to get from each other.

use std::collections::BTreeSet;
use std::sync::Arc;

use kepler_api::NodeHealth;
use kepler_api::wire::{Answer, Question};
use kepler_backup::last_replica::Absences;
use kepler_replication::replicator::DISK_SCAN;
use kepler_types::chunk::ChunkId;

use crate::backups::Backups;
use crate::members::Members;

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
}

impl LossWatch {
    pub fn new(backups: Arc<Backups>, members: Arc<Members>) -> Self {
        Self { backups, members, absences: Absences::default() }
    }

    /// `None` while this node's repair is paused, or a member or disk has not been away for long.
    pub async fn losses(&mut self) -> Option<Losses> {
        let Backups { handles, names, .. } = &*self.backups;
        let mut losses = Losses::default();
        let mut absent = names.voters();
        let mut is_paused = false;
        for (node, answer) in self.members.ask(self.members.reachable(), &Question::Health).await {
            let Some(Answer::Health(health)) = answer else { continue };
            if !lacks_a_disk(&health) {
                absent.remove(&node);
            }
            is_paused |= node == handles.me && health.paused;
            losses.listed.extend(health.lost.iter().map(|piece| piece.whole()));
            losses.unlisted =
                losses.unlisted.saturating_add(health.missing.saturating_sub(health.lost.len() as u64));
        }
        let is_awaited = self.absences.are_awaited(handles.store.now(), &absent);
        if is_awaited || is_paused { None } else { Some(losses) }
    }

    /// For a time in which nothing is asked, since a member may come and go in it.
    pub fn forget_absences(&mut self) {
        self.absences = Absences::default();
    }
}

fn lacks_a_disk(health: &NodeHealth) -> bool {
    health.disks.iter().any(|disk| disk.state.is_fault() && !disk.state.is_readable())
        || health.waiting.iter().any(|waiting| waiting.what == DISK_SCAN)
}
