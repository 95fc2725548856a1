//! Runs the fitness monitor, and holds up what waits for a sick disk.
//!
//! A real node gossips and answers pings without its disk. So those outputs leave at once, and all others wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_catalog::storage::StorageError;
use kepler_chunks::backlog::Backlog;
use kepler_chunks::room::ClusterRoom;
use kepler_members::fitness::{DiskObservations, FitnessMonitor, Observations, PING_WITHIN, TICK};
use kepler_members::replica;
use kepler_types::fitness::{Patience, Responsiveness};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::wire::Load;

use super::Node;
use super::message::{Question, Reply};
use super::requests::Sent;
use super::room::{DiskSickness, Room};
use crate::process::Output;

/// The store calls a disk stalled once a commit has taken this long, and slow if every commit takes the second time.
const STALLED_AFTER: Duration = Duration::from_secs(9);
const SLOW: Duration = Duration::from_millis(200);

/// It also calls a disk stalled if every commit takes this long.
const STALLING_COMMIT: Duration = Duration::from_secs(3);

pub(super) struct FitnessCheck {
    monitor: FitnessMonitor,
    tick_at: Instant,
    /// The latest report of each member.
    loads: BTreeMap<NodeId, Load>,
    /// The outputs that wait for the disk, each with the time of its step.
    held: VecDeque<(Instant, Output<Node>)>,
    /// When the first of them may leave, unless the disk hangs.
    release_at: Option<Instant>,
}

impl FitnessCheck {
    pub fn new(me: NodeId, now: Instant) -> Self {
        let monitor = FitnessMonitor::new(me, now);
        Self { monitor, tick_at: now + TICK, loads: BTreeMap::new(), held: VecDeque::new(), release_at: None }
    }

    pub fn poll_timeout(&self) -> Instant {
        self.release_at.map_or(self.tick_at, |at| at.min(self.tick_at))
    }

    fn disk(&self, room: &Room, now: Instant) -> DiskObservations {
        let commit = match room.sickness {
            Some(DiskSickness::Slow(commit)) => commit,
            Some(DiskSickness::Hung) | None => room.commit,
        };
        let is_stalled_but_commits = commit >= STALLING_COMMIT;
        let hangs = self.held.front().is_some_and(|(decided, _)| now.since(*decided) >= STALLED_AFTER);
        DiskObservations {
            usual_commit: Some(commit),
            is_slow: commit >= SLOW,
            is_stalled: hangs || is_stalled_but_commits,
            is_stalled_but_commits,
            is_idle: false,
        }
    }
}

impl Node {
    pub(super) fn fitness_timeout(&mut self, room: &mut Room, now: Instant) -> Result<(), StorageError> {
        let Some(check) = self.fitness.as_mut().filter(|check| check.tick_at <= now) else { return Ok(()) };
        check.tick_at = now + TICK;
        let link = &|peer| self.links.get(&peer).copied().unwrap_or_default();
        let roster = self.replica.council().roster();
        let disk = check.disk(room, now);
        check.monitor.handle_tick(&Observations { now, view: &self.view, roster, link, disk });
        self.swim.set_fitness(check.monitor.fitness());
        self.swim.set_paused(check.monitor.pauses_gossip());
        check.loads.insert(self.seat.id, room.load());
        let backlog =
            Backlog::new(room.queue.by_target(), &ClusterRoom::new(check.loads.clone()), roster, &self.view);
        for (peer, link) in &mut self.links {
            link.set_slower(check.monitor.is_slower(peer));
            link.set_may_fall_behind(backlog.may_grow(peer));
        }
        for ping in Vec::from_iter(std::iter::from_fn(|| check.monitor.poll_ping())) {
            self.request(ping.to, Question::Ping, now + PING_WITHIN, Sent::Ping(now));
        }
        let unreached = self.unreached();
        for member in self.view.members().filter(|member| member.id != self.seat.id) {
            self.links.entry(member.id).or_default().set_unreached(unreached.contains(&member.id));
        }
        let link = |peer| self.links[&peer];
        let lagging = Responsiveness::of_lagging(self.seat.id, &self.view, link, now);
        let patience = self.patience();
        self.replica.handle(&mut room.db, now, replica::Input::Patience(patience))?;
        self.replica.handle(&mut room.db, now, replica::Input::Lagging(lagging))
    }

    pub(super) fn patience(&self) -> Patience {
        self.replica.council().roster().map(|roster| roster.patience(&self.view)).unwrap_or_default()
    }

    pub(super) fn answer_ping(&mut self, room: &Room, token: u64) {
        let speed = self.fitness.as_ref().map(|check| check.monitor.speed()).unwrap_or_default();
        self.outputs.push_back(Output::Response { token, response: Reply::Speed(speed, room.load()) });
    }

    pub(super) fn ping_ended(&mut self, now: Instant, peer: NodeId, sent: Instant, reply: Option<Reply>) {
        let Some(check) = &mut self.fitness else { return };
        let Some(Reply::Speed(speed, load)) = reply else {
            return check.monitor.handle_ping_result(now, peer, None);
        };
        check.monitor.handle_ping_result(now, peer, Some(speed));
        check.loads.insert(peer, load);
        self.links.entry(peer).or_default().handle_ping(now, now.since(sent));
    }

    pub(super) fn unreached(&self) -> BTreeSet<NodeId> {
        self.fitness.as_ref().map(|check| check.monitor.unreached()).unwrap_or_default()
    }

    /// Holds back the outputs of a step that need the disk, and lets go those that have waited long enough.
    pub(super) fn wait_for_sick_disk(&mut self, room: &Room, now: Instant) {
        let Some(check) = &mut self.fitness else { return };
        if room.sickness.is_none() && check.held.is_empty() {
            return;
        }
        for output in std::mem::take(&mut self.outputs) {
            if needs_disk(&output) {
                check.held.push_back((now, output));
            } else {
                self.outputs.push_back(output);
            }
        }
        let commit = match room.sickness {
            Some(DiskSickness::Hung) => {
                check.release_at = None;
                return;
            }
            Some(DiskSickness::Slow(commit)) => commit,
            None => Duration::ZERO,
        };
        while let Some((_, output)) = check.held.pop_front_if(|(decided, _)| *decided + commit <= now) {
            self.outputs.push_back(output);
        }
        check.release_at = check.held.front().map(|(decided, _)| *decided + commit);
    }
}

fn needs_disk(output: &Output<Node>) -> bool {
    match output {
        Output::Datagram { .. } => false,
        Output::Request { request, .. } => {
            !matches!(request.request, Question::Probe | Question::Exchange(_) | Question::Ping)
        }
        Output::Response { response, .. } => {
            !matches!(response, Reply::Here | Reply::Exchanged(_) | Reply::Speed(..))
        }
        Output::Exit | Output::Answer { .. } => true,
    }
}
