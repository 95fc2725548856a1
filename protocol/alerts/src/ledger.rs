//! What one alert's receiver has been told, by this node and by others.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{HealthStatus, ProblemId};
use kepler_types::node_id::NodeId;

use crate::message::monitor_status;
use crate::records::{Notice, Severity};

/// The most notices that wait to be stored. Dropping one costs at most a repeated message.
pub const MAX_UNSAVED: usize = 1_024;

/// The stored notices of an alert, and this node's that are not stored yet.
#[derive(Debug, Default)]
pub struct Ledger {
    stored: Vec<Notice>,
    /// They count although a full disk may refuse them.
    unsaved: Vec<Notice>,
}

/// The notices of one problem that nothing supersedes. There are several only after concurrent messages.
#[derive(Clone, Debug, Default)]
pub struct CurrentNotices<'a>(pub Vec<&'a Notice>);

impl Ledger {
    /// Replaces the stored notices by those of a new read.
    pub fn set_stored(&mut self, stored: Vec<Notice>) {
        let ids: BTreeSet<u64> = stored.iter().map(|notice| notice.id).collect();
        self.unsaved.retain(|notice| !ids.contains(&notice.id));
        self.stored = stored;
    }

    pub fn add(&mut self, notice: Notice) {
        if self.unsaved.len() == MAX_UNSAVED {
            self.unsaved.remove(0);
        }
        self.unsaved.push(notice);
    }

    /// Oldest first.
    pub fn unsaved(&self) -> &[Notice] {
        &self.unsaved
    }

    pub fn standings(&self) -> BTreeMap<ProblemId, CurrentNotices<'_>> {
        let all = || self.stored.iter().chain(&self.unsaved);
        let superseded = superseded_by(all());
        let mut standings = BTreeMap::<ProblemId, CurrentNotices<'_>>::new();
        for notice in all().filter(|notice| !superseded.contains(&notice.id)) {
            standings.entry(notice.problem()).or_default().0.push(notice);
        }
        standings
    }

    /// The notices about joins that nothing supersedes.
    pub fn join_notices(&self) -> Vec<&Notice> {
        let current = self.standings().into_values().flat_map(|standing| standing.0);
        current.filter(|notice| notice.is_about_joins()).collect()
    }

    pub fn deletion_notices(&self) -> Vec<&Notice> {
        self.stored.iter().chain(&self.unsaved).filter(|notice| notice.is_about_deletion()).collect()
    }

    /// The status that the last message has reported.
    pub fn status(&self) -> HealthStatus {
        let standings = self.standings().into_iter();
        monitor_status(standings.filter_map(|(id, standing)| Some((id.kind, standing.severity()?))))
    }

    /// The stored notices that can be deleted: superseded ones, and ends that `is_stale`.
    ///
    /// A notice goes only after those that it supersedes, which would otherwise count again.
    pub fn garbage(&self, is_stale: impl Fn(&Notice) -> bool) -> Vec<u64> {
        let superseded = superseded_by(self.stored.iter());
        let existing: BTreeSet<u64> =
            self.stored.iter().chain(&self.unsaved).map(|notice| notice.id).collect();
        let is_useless =
            |notice: &&Notice| superseded.contains(&notice.id) || !notice.is_open() && is_stale(notice);
        let hides_nothing = |notice: &&Notice| notice.supersedes.iter().all(|id| !existing.contains(id));
        self.stored.iter().filter(is_useless).filter(hides_nothing).map(|notice| notice.id).collect()
    }
}

fn superseded_by<'a>(notices: impl Iterator<Item = &'a Notice>) -> BTreeSet<u64> {
    notices.flat_map(|notice| &notice.supersedes).copied().collect()
}

impl<'a> CurrentNotices<'a> {
    /// The nodes that have announced the problem as open.
    pub fn announcers(&self) -> Vec<NodeId> {
        self.open().map(|notice| notice.by).collect()
    }

    /// The notices by which the problem is open.
    pub fn open(&self) -> impl Iterator<Item = &'a Notice> {
        self.0.iter().copied().filter(|notice| notice.is_open())
    }

    /// The worst severity that was announced; `None` unless the problem is open.
    pub fn severity(&self) -> Option<Severity> {
        self.0.iter().filter_map(|notice| notice.severity).max()
    }

    /// The same, unless a concurrent message has called the problem resolved. Either may have arrived last.
    pub fn undisputed_severity(&self) -> Option<Severity> {
        if self.0.iter().all(|notice| notice.is_open()) { self.severity() } else { None }
    }

    pub fn ids(&self) -> Vec<u64> {
        self.0.iter().map(|notice| notice.id).collect()
    }
}
