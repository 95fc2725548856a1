//! A cluster of watchers with a virtual clock, a catalog that replicates only within a partition, and one receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_alerts::records::Notice;
use kepler_alerts::{Check, Watcher};
use kepler_api::{AlertInfo, Health, HealthStatus, NodeHealth};
use kepler_health::{LinkEnds, MemberPart, Problem};
use kepler_types::node_id::NodeId;
use kepler_types::time::{Instant, UnixMillis};

/// The seconds between two checks.
pub const TICK: u64 = 30;

/// The alert's delay in seconds.
pub const AFTER: u64 = 600;

/// What is wrong in the world during one tick.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    pub down: BTreeSet<usize>,
    /// These nodes reach each other, but not the rest.
    pub cut_off: BTreeSet<usize>,
    /// These nodes do not reach the receiver.
    pub offline: BTreeSet<usize>,
    /// These nodes are full, and cannot write records.
    pub full: BTreeSet<usize>,
    pub failed_disks: BTreeSet<usize>,
    /// These nodes have lost files in a restore.
    pub restored: BTreeSet<usize>,
    /// These nodes reach the next one only through others.
    pub broken_links: BTreeSet<usize>,
    pub late_backups: BTreeSet<usize>,
}

impl Faults {
    /// Whether both nodes run, and reach each other.
    pub fn connects(&self, one: usize, other: usize) -> bool {
        let both_run = !self.down.contains(&one) && !self.down.contains(&other);
        both_run && self.cut_off.contains(&one) == self.cut_off.contains(&other)
    }

    /// The ends of each broken link among `size` nodes.
    pub fn broken_ends(&self, size: usize) -> impl Iterator<Item = (usize, usize)> {
        self.broken_links.iter().map(|one| (*one, one + 1)).filter(move |(_, other)| *other < size)
    }
}

/// A flaw that the judge must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Only the worst problem reaches the watcher, as if it followed the status alone.
    OnlyTheWorst,
    /// Notices are never stored.
    NoRecords,
    /// Silent members are left out of health, so their problems seem to end.
    SilentMembersVanish,
}

struct Node {
    id: NodeId,
    /// `None` while the node is down.
    watcher: Option<Watcher>,
    clock_offset: u64,
    notices: BTreeMap<u64, Notice>,
    deleted: BTreeSet<u64>,
}

pub struct World {
    rng: fastrand::Rng,
    flaw: Option<Flaw>,
    nodes: Vec<Node>,
    seconds: u64,
    /// The sender and the text of each message that arrived.
    pub received: Vec<(usize, String)>,
}

impl World {
    pub fn new(seed: u64, size: usize, flaw: Option<Flaw>) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut node = |index| Node {
            id: format!("n{index}").parse().unwrap(),
            watcher: None,
            clock_offset: rng.u64(..300),
            notices: BTreeMap::new(),
            deleted: BTreeSet::new(),
        };
        let nodes = (0..size).map(&mut node).collect();
        Self { rng, flaw, nodes, seconds: 0, received: Vec::new() }
    }

    /// The most notices that a node stores.
    pub fn stored_notices(&self) -> usize {
        self.nodes.iter().map(|node| node.notices.len()).max().unwrap()
    }

    pub fn tick(&mut self, faults: &Faults) {
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        self.rng.shuffle(&mut order);
        for &index in &order {
            if faults.down.contains(&index) {
                self.nodes[index].watcher = None;
            } else {
                self.replicate_to(index, faults);
            }
        }
        for index in order.into_iter().filter(|index| !faults.down.contains(index)) {
            self.check(index, faults);
        }
        self.seconds += TICK;
    }

    fn now(&self) -> Instant {
        Instant::ZERO + Duration::from_secs(self.seconds)
    }

    fn reachable_from(&self, index: usize, faults: &Faults) -> Vec<usize> {
        (0..self.nodes.len()).filter(|other| faults.connects(index, *other)).collect()
    }

    fn replicate_to(&mut self, index: usize, faults: &Faults) {
        for other in self.reachable_from(index, faults) {
            let notices = self.nodes[other].notices.clone();
            let deleted = self.nodes[other].deleted.clone();
            let node = &mut self.nodes[index];
            node.deleted.extend(deleted);
            node.notices.extend(notices);
            node.notices.retain(|id, _| !node.deleted.contains(id));
        }
    }

    fn check(&mut self, index: usize, faults: &Faults) {
        let now = self.now();
        let reachable = self.reachable_from(index, faults);
        let has_majority = 2 * reachable.len() > self.nodes.len();
        let watchers: Vec<NodeId> = reachable.iter().map(|other| self.nodes[*other].id).collect();
        let health = self.health(&reachable, faults);
        let node = &mut self.nodes[index];
        let wall = UnixMillis((self.seconds + node.clock_offset) * 1_000);
        let watcher = node.watcher.get_or_insert_with(|| {
            let alert =
                AlertInfo { id: "1".to_owned(), server: String::new(), heartbeat: false, after_secs: AFTER };
            Watcher::new(node.id, alert, now, self.rng.u64(..))
        });
        watcher.handle_records(node.notices.values().cloned().collect(), false);
        let check = Check { now, wall, health: &health, summary: &Default::default(), watchers: &watchers };
        if let Some(message) = watcher.handle_check(check) {
            if faults.offline.contains(&index) {
                watcher.handle_undelivered(now, "no route".to_owned(), None);
            } else {
                self.received.push((index, message.text.clone()));
                watcher.handle_delivered(now, message);
            }
        }
        if !faults.full.contains(&index) && self.flaw != Some(Flaw::NoRecords) {
            node.notices.extend(watcher.unsaved().iter().map(|notice| (notice.id, notice.clone())));
            if has_majority {
                node.deleted.extend(watcher.garbage(wall));
            }
        }
    }

    /// Health as a node sees it that reaches these nodes.
    fn health(&self, reachable: &[usize], faults: &Faults) -> Health {
        let mut problems = Vec::new();
        let mut health = Health::default();
        if self.nodes.len() < 3 {
            let severity = if self.nodes.len() == 1 { HealthStatus::AtRisk } else { HealthStatus::Degraded };
            problems.push(Problem::TooFewMembers.report_as(severity, "too few members"));
        }
        if 2 * reachable.len() <= self.nodes.len() {
            problems.push(Problem::NoRosterMajority.report("no majority"));
        }
        for backup in &faults.late_backups {
            problems.push(Problem::BackupLate(backup.to_string()).report(format!("backup {backup} is late")));
        }
        for (one, other) in faults.broken_ends(self.nodes.len()) {
            if reachable.contains(&one) && reachable.contains(&other) {
                let link = Problem::BrokenLink(LinkEnds(self.nodes[one].id, self.nodes[other].id));
                problems.push(link.report(format!("n{one} cannot reach n{other}")));
            }
        }
        for (index, Node { id, watcher, .. }) in self.nodes.iter().enumerate() {
            if !reachable.contains(&index) {
                problems.push(Problem::MemberAway(*id).report(format!("{id} is away")));
                if self.flaw != Some(Flaw::SilentMembersVanish) {
                    health.nodes.push(NodeHealth::silent(*id));
                }
                continue;
            }
            if faults.full.contains(&index) {
                problems.push(Problem::Full(*id).report(format!("{id} is full")));
            }
            if faults.failed_disks.contains(&index) {
                let disk = Problem::Disk(MemberPart::new(*id, "/mnt"));
                problems.push(disk.report(format!("a disk of {id} has failed")));
            }
            if faults.restored.contains(&index) {
                problems.push(Problem::DatabaseRestored(*id).report(format!("{id} was restored")));
            }
            let failing_alerts = watcher.iter().filter_map(|watcher| watcher.failure(self.now())).collect();
            health.nodes.push(NodeHealth { failing_alerts, ..NodeHealth::idle(*id) });
        }
        health.add_problems(problems);
        if self.flaw == Some(Flaw::OnlyTheWorst) {
            health.problems.truncate(1);
        }
        health
    }
}
