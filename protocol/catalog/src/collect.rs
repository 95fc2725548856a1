//! Tracks the dots that other members have seen. That selects the peers for anti-entropy, drives the garbage collection
//! of stubs and tombstones, and tells a leaving node when all its versions are replicated.
//!
//! A stub is collected once every roster member has seen both its dot and its successor. A member shows that by
//! announcing a digest equal to ours, or by sending its seen dots in an exchange. Only its database on the roster
//! counts. A surviving tombstone is collected with its stubs. Announcements are kept in memory only, so after a restart
//! collection waits until every member has announced again.
//!
//! The tombstones of files stay while a folder job is unfinished. A resumed copy would otherwise copy a file again whose
//! copy was deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};

use crate::command::Electorate;
use crate::history::changes;
use crate::merge::Knowledge;
use crate::operation::Goal;
use crate::seen::{Seen, SeenSet};
use crate::storage::{Result, Storage, Stub, Survivor};
use crate::{Catalog, Step, relocation, tombstones};

/// The time between garbage collection passes.
const INTERVAL: Duration = Duration::from_secs(10);

/// How many stubs are looked at in one step.
const BATCH: usize = 1000;

/// How many stubs of one name are read at a time.
const STUBS_OF_NAME: usize = 16;

/// The names that one step scans for orphaned tombstones.
const NAMES: usize = 250;

/// Endings looked at in one step, and the pause before the next ones.
const ENDINGS: usize = 16;
const BETWEEN_ENDINGS: Duration = Duration::from_millis(250);

const BETWEEN_BATCHES: Duration = Duration::from_millis(20);

/// The least time between two exchanges that this node begins.
pub(crate) const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// The backoff for a peer that had nothing new doubles at most this often.
const MAX_QUIET: u32 = 4;

/// The members' announcements, and the cursors of garbage collection.
#[derive(Debug)]
pub(crate) struct Collector {
    members: Arc<BTreeMap<NodeId, DatabaseId>>,
    announced: BTreeMap<NodeId, (DatabaseId, Arc<Seen>)>,
    /// Each member's latest digest. Only changes are reported, so every pass compares them again: this node may have
    /// caught up since.
    heard: BTreeMap<NodeId, (DatabaseId, [u8; 16])>,
    cursor: Option<Dot>,
    /// The cursor of the scan for orphaned tombstones.
    names: Option<Name>,
    /// The cursor of the scan over endings.
    endings: Option<Name>,
    /// The cursor of the scan over awaited versions.
    awaited: Vec<u8>,
    next: Instant,
}

impl Collector {
    pub fn new(now: Instant) -> Self {
        Self {
            members: Arc::default(),
            announced: BTreeMap::new(),
            heard: BTreeMap::new(),
            cursor: None,
            names: None,
            endings: None,
            awaited: Vec::new(),
            next: now + INTERVAL,
        }
    }

    pub fn handle_members(&mut self, members: &Arc<BTreeMap<NodeId, DatabaseId>>) {
        self.members = Arc::clone(members);
        self.announced.retain(|node, (database, _)| self.members.get(node) == Some(database));
    }

    /// A member announced this digest of what it has seen.
    pub fn heard(&mut self, node: NodeId, database: DatabaseId, digest: [u8; 16]) {
        self.heard.insert(node, (database, digest));
    }

    /// The members that announced this digest last.
    pub fn members_with_digest(&self, digest: [u8; 16]) -> impl Iterator<Item = NodeId> {
        let heard = self.heard.iter().filter(move |(_, (_, theirs))| *theirs == digest);
        heard.filter(|(node, (under, _))| self.members.get(*node) == Some(under)).map(|(node, _)| *node)
    }

    /// Records that the members whose digest equals ours have seen exactly our dots.
    fn compare(&mut self, knowledge: &Knowledge) {
        self.heard.retain(|node, _| self.members.contains_key(node));
        for node in self.members_with_digest(knowledge.digest()).collect::<Vec<_>>() {
            self.announced(node, self.members[&node], Arc::clone(knowledge.seen()));
        }
    }

    /// Records a member's seen dots. They only grow within one database, so an older announcement stays true.
    pub fn announced(&mut self, node: NodeId, database: DatabaseId, seen: Arc<Seen>) {
        if self.members.get(&node) == Some(&database) {
            self.announced.insert(node, (database, seen));
        }
    }

    /// Whether the seen dots that a member announced under this database satisfy `what`.
    fn has_seen(&self, node: &NodeId, database: &DatabaseId, what: impl Fn(&Seen) -> bool) -> bool {
        self.announced.get(node).is_some_and(|(under, seen)| under == database && what(seen))
    }

    pub const fn poll_timeout(&self) -> Option<Instant> {
        Some(self.next)
    }
}

#[derive(Debug)]
struct Peer {
    /// Whether its last announcement differed.
    differs: bool,
    /// Its latest digest. Only changes are reported, so it is compared again after every exchange, even a failed one.
    digest: Option<[u8; 16]>,
    not_before: Instant,
    /// Exchanges in a row that brought nothing.
    quiet: u32,
}

/// The members that announced another digest than this node's.
#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    fn peer(&mut self, now: Instant, peer: NodeId) -> &mut Peer {
        self.0.entry(peer).or_insert(Peer { differs: false, digest: None, not_before: now, quiet: 0 })
    }

    pub fn agrees(&mut self, peer: &NodeId) {
        self.0.remove(peer);
    }

    pub fn differs(&mut self, now: Instant, peer: NodeId, digest: [u8; 16]) {
        let peer = self.peer(now, peer);
        (peer.differs, peer.digest) = (true, Some(digest));
    }

    /// Makes these peers due for an exchange now, whatever they have announced.
    pub fn hurry(&mut self, now: Instant, peers: impl IntoIterator<Item = NodeId>) {
        for peer in peers {
            let peer = self.peer(now, peer);
            (peer.differs, peer.not_before, peer.quiet) = (true, now, 0);
        }
    }

    /// Resets the backoff of members that are reachable again, since much may have been written during the outage.
    pub fn returned(&mut self, now: Instant, nodes: &[NodeId]) {
        for node in nodes {
            if let Some(peer) = self.0.get_mut(node) {
                (peer.not_before, peer.quiet) = (now, 0);
            }
        }
    }

    /// When the next exchange is due.
    pub fn next_due(&self) -> Option<Instant> {
        self.0.values().filter(|peer| peer.differs).map(|peer| peer.not_before).min()
    }

    /// The peers that are due for an exchange. Unreachable ones are postponed.
    pub fn due(&mut self, now: Instant, is_reachable: impl Fn(&NodeId) -> bool) -> Vec<NodeId> {
        let mut due = Vec::new();
        for (node, peer) in self.0.iter_mut().filter(|(_, peer)| peer.differs && peer.not_before <= now) {
            if is_reachable(node) {
                due.push(*node);
            } else {
                peer.not_before = now + EXCHANGE_INTERVAL;
            }
        }
        due
    }

    /// Schedules a peer's next exchange after one that completed (`done`) or failed. `ours` is the current digest.
    pub fn ended(
        &mut self,
        now: Instant,
        peer: &NodeId,
        done: bool,
        learnt: bool,
        ours: [u8; 16],
        interval: Duration,
    ) {
        let Some(peer) = self.0.get_mut(peer) else { return };
        peer.differs = peer.digest.is_some_and(|theirs| theirs != ours);
        // A failed exchange does not show whether the peer has anything new.
        peer.quiet = match (learnt, done) {
            (true, _) => 0,
            (false, true) => (peer.quiet + 1).min(MAX_QUIET),
            (false, false) => peer.quiet,
        };
        peer.not_before = now + Backoff::uncapped(interval).delay(if done { peer.quiet } else { 1 });
    }
}

impl Catalog {
    pub(crate) fn collect_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        if self.collect.next > step.now {
            return Ok(());
        }
        self.collect.next = step.now + INTERVAL;
        self.collect.compare(&self.knowledge);
        if !self.collect.members.contains_key(&self.config.node) {
            return Ok(());
        }
        self.ask_outdated_members(step.now);
        let stubs = step.storage.stubs_after(self.collect.cursor.as_ref(), BATCH)?;
        let has_folder_job = !stubs.is_empty() && relocation::has_folder_job(&*step.storage)?;
        self.collect.cursor = None;
        if stubs.len() == BATCH {
            self.collect.cursor = stubs.last().map(|stub| stub.dot);
            // What stays for the job would be read again and again.
            if !has_folder_job {
                self.hurry_collection(step.now + BETWEEN_BATCHES);
            }
        }
        for stub in stubs {
            if !self.is_seen_by_all(&stub.dot) || !stub.by.is_none_or(|by| self.is_seen_by_all(&by)) {
                continue;
            }
            if let Some(by) = stub.by
                && let Some(survivor) = step.storage.survivor(&by)?
                && survivor.published
                && survivor.version.is_tombstone()
            {
                if self.is_still_needed(step, &survivor.version.name, has_folder_job)? {
                    continue;
                }
                step.storage.remove_survivor(&by)?;
            }
            if tombstones::superseded(&*step.storage, &stub.dot)?.is_some() {
                tombstones::forget(step.storage, &stub.dot)?;
            }
            step.storage.remove_stub(&stub.dot)?;
        }
        if self.keeps_history() && self.collect.cursor.is_none() {
            self.collect_endings(step)?;
        }
        self.collect.awaited =
            relocation::forget_arrived(step.storage, self.knowledge.seen(), &self.collect.awaited)?;
        self.collect_tombstones(step)
    }

    /// Schedules exchanges with the members whose last digest is no longer ours. After a partition, members probe each other
    /// so rarely that the next announcement can take half a minute.
    fn ask_outdated_members(&mut self, now: Instant) {
        let ours = self.knowledge.digest();
        for (member, (_, theirs)) in &self.collect.heard {
            if *theirs != ours && self.is_reachable(member) {
                self.exchange.peers.differs(now, *member, *theirs);
            }
        }
    }

    /// Takes the next batch early, unless a member is away: all that it has missed stays, and would be read again and again.
    fn hurry_collection(&mut self, at: Instant) {
        if self.collect.members.keys().all(|member| self.is_reachable(member)) {
            self.collect.next = at;
        }
    }

    /// Removes the endings that can bar nothing any more: every member has seen them and their dots, and none of those
    /// survives here.
    fn collect_endings(&mut self, step: &mut Step<'_>) -> Result<()> {
        let prefix = changes::endings_prefix();
        let mut names =
            step.storage.names(Some(self.collect.endings.as_ref().unwrap_or(&prefix)), ENDINGS)?;
        names.retain(|name| name.as_str().starts_with(prefix.as_str()));
        self.collect.endings = names.last().filter(|_| names.len() == ENDINGS).cloned();
        if self.collect.endings.is_some() {
            self.hurry_collection(step.now + BETWEEN_ENDINGS);
        }
        for name in &names {
            for Survivor { version, .. } in step.storage.survivors(name)? {
                if self.is_ending_done(step, &version)? {
                    step.storage.remove_survivor(&version.dot)?;
                    changes::forget_ending(step.storage, &version)?;
                }
            }
        }
        Ok(())
    }

    fn is_ending_done(&self, step: &Step<'_>, version: &Version) -> Result<bool> {
        let Some(dots) = changes::ended_by(version).filter(|_| self.is_seen_by_all(&version.dot)) else {
            return Ok(false);
        };
        for dot in dots {
            if !self.is_seen_by_all(dot) || step.storage.survivor(dot)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Collects orphaned tombstones in a slow scan. A stub names only one successor. If two tombstones superseded the
    /// same dot, no stub leads to one of them.
    fn collect_tombstones(&mut self, step: &mut Step<'_>) -> Result<()> {
        let names = step.storage.deleted_names(self.collect.names.as_ref(), NAMES)?;
        self.collect.names = names.last().filter(|_| names.len() == NAMES).cloned();
        let has_folder_job = !names.is_empty() && relocation::has_folder_job(&*step.storage)?;
        for name in &names {
            if self.is_still_needed(step, name, has_folder_job)? {
                continue;
            }
            for survivor in step.storage.survivors(name)? {
                let version = &survivor.version;
                if survivor.published
                    && version.is_tombstone()
                    && changes::ended_by(version).is_none()
                    && self.is_seen_by_all(&version.dot)
                    && version.context.iter().all(|dot| self.is_seen_by_all(dot))
                {
                    step.storage.remove_survivor(&version.dot)?;
                }
            }
        }
        Ok(())
    }

    /// Whether the tombstones of a name have to stay, although all have seen them.
    fn is_still_needed(&self, step: &Step<'_>, name: &Name, has_folder_job: bool) -> Result<bool> {
        if has_folder_job && !name.is_system() {
            return Ok(true);
        }
        // A member that has not seen an earlier end would find the name empty, and take that for a lost row.
        let is_unseen = |stub: &Stub| self.knowledge.contains(&stub.dot) && !self.is_seen_by_all(&stub.dot);
        let mut after = None;
        loop {
            let stubs = step.storage.stubs(name, after.as_ref(), STUBS_OF_NAME)?;
            if stubs.iter().any(is_unseen) {
                return Ok(!Bug::TombstoneGoesFirst.is_planted());
            }
            let Some(last) = stubs.get(STUBS_OF_NAME - 1) else { return Ok(false) };
            after = Some(last.dot);
        }
    }

    fn is_seen_by_all(&self, dot: &Dot) -> bool {
        let has_seen = |(node, database): (&NodeId, &DatabaseId)| {
            *node == self.config.node || self.collect.has_seen(node, database, |seen| seen.contains(dot))
        };
        self.knowledge.contains(dot) && self.collect.members.iter().all(has_seen)
    }

    /// Refuses new writes while this node is leaving, or accepts them again. Reads and begun writes continue.
    pub const fn set_closed(&mut self, closed: bool) {
        self.closed = closed;
    }

    /// Describes the writes that only this node may know of, if any: running ones, and unpublished `fast` ones.
    pub fn unfinished(&self, storage: &dyn Storage) -> Result<Option<String>> {
        let writes = self.operations.values().filter(|op| !matches!(op.goal, Goal::Read { .. })).count();
        if writes > 0 {
            return Ok(Some(format!("{writes} writes are in progress")));
        }
        let is_private = !storage.unpublished(None, 1)?.is_empty();
        Ok(is_private.then(|| "a fast write has not reached its owners yet".into()))
    }

    /// `Ok` if every other reachable member has all of `seen`, otherwise what to wait for. Closed dots do not count
    /// once this node is off the roster: the members may not accept them from it, and do not need them.
    pub fn is_shared(
        &self,
        storage: &dyn Storage,
        electorate: &Electorate,
        seen: &Seen,
    ) -> Result<Result<(), String>> {
        let is_other = |(id, _): &(&NodeId, _)| **id != self.config.node && self.is_reachable(id);
        let others: Vec<_> = electorate.members.iter().filter(is_other).collect();
        if others.is_empty() {
            return Ok(Err("no other member is reachable".into()));
        }
        let is_member = electorate.members.contains_key(&self.config.node);
        for (node, database) in others {
            let announced = self.collect.announced.get(node).filter(|(under, _)| under == database);
            let knows_all = match announced {
                Some((_, theirs)) => knows_all(storage, theirs, seen, is_member)?,
                None => false,
            };
            if !knows_all {
                return Ok(Err(format!("{node} has not caught up with this node yet")));
            }
        }
        Ok(Ok(()))
    }
}

/// Whether `theirs` includes all of `seen`. Closed dots are ignored unless `counted` is set.
fn knows_all(storage: &dyn Storage, theirs: &Seen, seen: &Seen, counted: bool) -> Result<bool> {
    let none = SeenSet::default();
    for (origin, set) in seen.iter() {
        for sequence in set.beyond(theirs.origin(origin).unwrap_or(&none)) {
            let stub = storage.stub(&Dot { origin: *origin, sequence })?;
            if counted || stub.is_none_or(|stub| stub.name.is_some()) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
