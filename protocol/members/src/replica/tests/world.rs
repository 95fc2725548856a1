//! A few replicas under one virtual clock, each with its own database. The network is lossless but can be partitioned.
//! Gossip is reduced to views and announcements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::command::{Command, CommandId, Consistency, Outcome, Precondition};
use kepler_catalog::roster::council;
use kepler_catalog::roster::council::{Bootstrap, Peer};
use kepler_catalog::{message, storage};
use kepler_testkit::clock_heap::{ClockHeap, Turn};
use kepler_testkit::memory::MemoryStorage;
use kepler_testkit::samples::{metadata, small_catalog};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::durability::Durability;
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::level;
use kepler_types::node_id::NodeId;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Content, Dot};
use kepler_types::view::{Member, State, View};
use kepler_types::wire::Message;

use crate::replica::{CallId, Config, Input, Operator, Output, Replica, Request, Response, Unreachable};
use crate::swim::Announcement;

/// How long a message takes.
const DELAY: Duration = Duration::from_millis(5);

/// Between two announcements.
const GOSSIP: Duration = Duration::from_millis(200);

fn content(number: u64) -> Content {
    let root = ChunkId::of(Codec::Raw, &number.to_be_bytes());
    Content { root, size: number, chunks: 1, content_type: None, attributes: Default::default() }
}

pub(super) struct Node {
    id: NodeId,
    key: [u8; 32],
    pub disk: MemoryStorage,
    replica: Option<Replica>,
    /// Nodes of different sides hear nothing of each other.
    side: usize,
    /// Counts starts: answers to an earlier one are lost.
    starts: u64,
    announcement: Option<Announcement>,
}

enum Item {
    Request {
        from: usize,
        start: u64,
        to: NodeId,
        id: CallId,
        bytes: Vec<u8>,
    },
    /// Without bytes if no answer came.
    Response {
        to: usize,
        start: u64,
        from: NodeId,
        id: CallId,
        bytes: Option<Vec<u8>>,
    },
    Gossip,
}

pub(super) struct World {
    rng: fastrand::Rng,
    count: usize,
    pub nodes: Vec<Node>,
    /// The transactions of all nodes that have changed something.
    pub commits: usize,
    /// For each node, the name of a damaged row. Reading it makes the node set its database aside.
    pub damaged: BTreeMap<usize, &'static str>,
    queue: ClockHeap<Item>,
    /// Numbers commands and requests.
    serial: u64,
    answers: BTreeMap<u64, Response>,
    outcomes: BTreeMap<CommandId, Outcome>,
    /// What was acknowledged last, by name.
    acknowledged: BTreeMap<&'static str, u64>,
}

impl World {
    /// A cluster of so many members, all of them ready.
    pub fn new(seed: u64, count: usize) -> Self {
        let node = |index: usize| Node {
            id: format!("n{index}").parse().unwrap(),
            key: [index as u8 + 1; 32],
            disk: MemoryStorage::new(),
            replica: None,
            side: 0,
            starts: 0,
            announcement: None,
        };
        let mut world = Self {
            rng: fastrand::Rng::with_seed(seed),
            count,
            nodes: (0..count).map(node).collect(),
            damaged: BTreeMap::new(),
            queue: ClockHeap::starting_at(Instant::from_micros(1_000_000)),
            commits: 0,
            serial: 0,
            answers: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
        };
        world.queue.after(GOSSIP, Item::Gossip);
        (0..count).for_each(|node| world.start(node));
        assert!(world.settles(), "seed {seed}: the cluster did not form");
        world
    }

    pub fn start(&mut self, node: usize) {
        let (now, rng) = (self.queue.now(), &mut self.rng);
        let this = &mut self.nodes[node];
        this.starts += 1;
        let is_first = node == 0 && this.starts == 1;
        let founding = if is_first {
            Bootstrap::Found { cluster: ClusterId([7; 16]), history: None }
        } else {
            Bootstrap::Join
        };
        let config = Config {
            council: council::Config {
                node: this.id,
                key: this.key,
                zone: None,
                capacity: 1 << 40,
                replication_factor: 3,
                forget_after: Duration::from_secs(3600),
                founding,
                fresh_database: DatabaseId(rng.u128(..).to_be_bytes()),
                seed: rng.u64(..),
            },
            catalog: small_catalog(this.id),
            seed: rng.u64(..),
            generation: rng.u64(..),
        };
        this.disk.begin();
        this.replica = Some(Replica::open(config, &mut this.disk, now).unwrap());
        this.disk.commit();
        self.step(node, |_, _, _| Ok(()));
        self.look_around();
    }

    pub fn stop(&mut self, node: usize) {
        (self.nodes[node].replica, self.nodes[node].announcement) = (None, None);
        self.look_around();
    }

    pub fn stop_cleanly(&mut self, node: usize) {
        self.step(node, |replica, disk, _| replica.before_stop(disk));
        self.stop(node);
    }

    pub fn restart(&mut self, node: usize) {
        self.stop(node);
        self.start(node);
    }

    /// The node sets its database aside, and begins with a blank one.
    pub fn set_aside(&mut self, node: usize) {
        self.damaged.remove(&node);
        self.stop(node);
        self.nodes[node].disk = MemoryStorage::new();
        self.start(node);
    }

    /// Has a node force another out of the roster. The node may refuse.
    pub fn forget_lost(&mut self, node: usize, lost: usize) {
        let word = Operator::ForgetLost([self.nodes[lost].id].into());
        self.tell(node, Input::Operator(CommandId(u64::MAX), word));
    }

    /// Whether a node read a damaged row for this answer.
    fn meets_damage(&self, node: usize, response: &Response) -> bool {
        let Response::Catalog(message::Response::Page(page), _) = response else { return false };
        self.damaged.get(&node).is_some_and(|name| page.names.iter().any(|part| part.name.as_str() == *name))
    }

    /// A second machine with a copy of this node's disk: the same member twice.
    pub fn clone_disk(&mut self, node: usize) -> usize {
        let Node { id, key, disk, side, starts, .. } = &self.nodes[node];
        let copy = Node {
            id: *id,
            key: *key,
            disk: disk.clone(),
            replica: None,
            side: *side,
            starts: *starts,
            announcement: None,
        };
        self.nodes.push(copy);
        self.nodes.len() - 1
    }

    /// Partitions the network. `sides` has each node's side.
    pub fn cut(&mut self, sides: &[usize]) {
        self.nodes.iter_mut().zip(sides).for_each(|(node, side)| node.side = *side);
        self.look_around();
    }

    /// The node that has this id on one side of the partition.
    fn find(&self, id: NodeId, side: usize) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id && node.side == side && node.replica.is_some())
    }

    /// Gives every node its view, as gossip would.
    fn look_around(&mut self) {
        for node in 0..self.nodes.len() {
            let member = |other: &Node| {
                let is_here = self.find(other.id, self.nodes[node].side).is_some();
                let state = if is_here { State::Alive } else { State::Dead };
                Member { id: other.id, state, incarnation: 1, metadata: metadata(other.key, level::CURRENT) }
            };
            let view = View::new(1 << 40, self.nodes.iter().map(member));
            self.tell(node, Input::View(Arc::new(view)));
        }
    }

    fn tell(&mut self, node: usize, input: Input) {
        self.step(node, |replica, disk, now| replica.handle(disk, now, input));
    }

    /// One transaction on one node, with what follows from it.
    fn step(
        &mut self,
        node: usize,
        verb: impl FnOnce(&mut Replica, &mut MemoryStorage, Instant) -> storage::Result<()>,
    ) {
        let now = self.queue.now();
        let this = &mut self.nodes[node];
        let Some(replica) = &mut this.replica else { return };
        this.disk.begin();
        verb(replica, &mut this.disk, now).unwrap();
        self.commits += usize::from(this.disk.changes() > 0);
        if replica.raises_mark(this.disk.changes()) {
            replica.before_commit(&mut this.disk).unwrap();
        }
        this.disk.commit();
        let (start, mut requests) = (this.starts, Vec::new());
        while let Some(output) = replica.poll_output() {
            match output {
                Output::Request { to, id, request, .. } => {
                    requests.push(Item::Request { from: node, start, to, id, bytes: request.to_bytes() });
                }
                Output::Response { token, response } => _ = self.answers.insert(token, response),
                Output::Completed(id, outcome) => _ = self.outcomes.insert(id, outcome),
                Output::Announce(announcement) => this.announcement = Some(announcement),
                _ => {}
            }
        }
        requests.into_iter().for_each(|request| self.queue.after(DELAY, request));
    }

    fn deliver(&mut self, item: Item) {
        match item {
            Item::Request { from, start, to, id, bytes } => {
                let Node { id: node, key, side, .. } = self.nodes[from];
                self.serial += 1;
                let token = self.serial;
                let mut answer = None;
                if let Some(asked) = self.find(to, side) {
                    let request = Request::from_bytes(&bytes).unwrap();
                    self.tell(asked, Input::Request { from: Peer { node, key }, token, request });
                    answer = self.answers.remove(&token);
                    if answer.as_ref().is_some_and(|response| self.meets_damage(asked, response)) {
                        self.set_aside(asked);
                        answer = None;
                    }
                }
                let bytes = answer.map(|response| response.to_bytes());
                self.queue.after(DELAY, Item::Response { to: from, start, from: to, id, bytes });
            }
            Item::Response { to, start, from, id, bytes } => {
                if self.nodes[to].starts == start {
                    let bytes = bytes.filter(|_| self.find(from, self.nodes[to].side).is_some());
                    let response = bytes.map(|bytes| Response::from_bytes(&bytes).unwrap());
                    self.tell(to, Input::Response { id, from, result: response.ok_or(Unreachable) });
                }
            }
            Item::Gossip => {
                for from in 0..self.nodes.len() {
                    let Node { id, side, announcement, .. } = self.nodes[from];
                    let Some(announcement) = announcement else { continue };
                    for to in 0..self.nodes.len() {
                        if self.nodes[to].id != id && self.nodes[to].side == side {
                            self.tell(to, Input::Announced { from: id, announcement });
                        }
                    }
                }
                self.queue.after(GOSSIP, Item::Gossip);
            }
        }
    }

    /// Processes the next event.
    fn turn(&mut self) {
        let timer = |node: &Node| node.replica.as_ref().and_then(Replica::poll_timeout);
        let timers = self.nodes.iter().enumerate().filter_map(|(index, node)| Some((timer(node)?, index)));
        match self.queue.turn(timers).expect("gossip is scheduled") {
            Turn::Timer(node) => self.step(node, |replica, disk, now| replica.handle_timeout(disk, now)),
            Turn::Event(item) => self.deliver(item),
        }
    }

    pub fn run_for(&mut self, time: Duration) {
        let end = self.queue.now() + time;
        while self.queue.now() < end {
            self.turn();
        }
    }

    /// How many nodes may vote, in a roster of all members.
    pub fn voters(&self) -> usize {
        let councils = self.nodes.iter().filter_map(|node| Some(node.replica.as_ref()?.council()));
        councils
            .filter(|council| council.standing().is_ok() && council.electorate().members.len() == self.count)
            .count()
    }

    /// Runs until all that are up may vote; `false` if they may not within ten minutes.
    pub fn settles(&mut self) -> bool {
        let end = self.queue.now() + Duration::from_secs(600);
        while self.queue.now() < end {
            if self.voters() == self.nodes.iter().filter(|node| node.replica.is_some()).count() {
                return true;
            }
            self.turn();
        }
        false
    }

    /// Asks a node, and waits for its answer.
    fn ask(&mut self, node: usize, command: Command) -> Outcome {
        self.ask_page(node, vec![command]).remove(0)
    }

    /// Hands a node these commands in one transaction, and waits for their answers.
    pub fn ask_page(&mut self, node: usize, commands: Vec<Command>) -> Vec<Outcome> {
        let ids: Vec<CommandId> = (self.serial + 1..).take(commands.len()).map(CommandId).collect();
        self.serial += ids.len() as u64;
        let mut inputs = ids.iter().zip(commands).map(|(id, command)| Input::Command(*id, command));
        self.step(node, |replica, disk, now| inputs.try_for_each(|input| replica.handle(disk, now, input)));
        ids.into_iter().map(|id| self.outcome(id)).collect()
    }

    fn outcome(&mut self, id: CommandId) -> Outcome {
        let end = self.queue.now() + Duration::from_secs(30);
        loop {
            if let Some(outcome) = self.outcomes.remove(&id) {
                return outcome;
            }
            assert!(self.queue.now() < end, "no answer");
            self.turn();
        }
    }

    /// Begins a write, whatever the node knows by now.
    fn begin(&mut self, node: usize, name: &'static str) -> Dot {
        let (name, durability) = (name.parse().unwrap(), Durability::Quorum);
        match self
            .ask(node, Command::Begin { name, precondition: Precondition::None, durability, moved: None })
        {
            Outcome::Begun { dot } => dot,
            other => panic!("not begun: {other:?}"),
        }
    }

    /// Ends a write.
    ///
    /// # Errors
    /// If it is not acknowledged.
    fn publish(&mut self, node: usize, name: &'static str, dot: Dot, number: u64) -> Result<(), String> {
        let (content, within) = (Some(content(number)), Duration::from_secs(9));
        match self.ask(
            node,
            Command::Publish {
                dot,
                content,
                source_file: None,
                is_deferred: false,
                created_at: UnixMillis(number),
                by: None,
                within,
            },
        ) {
            Outcome::Published { .. } => {
                self.acknowledged.insert(name, number);
                Ok(())
            }
            other => Err(format!("{name} is not written: {other:?}")),
        }
    }

    /// A whole write.
    ///
    /// # Errors
    /// If it is not acknowledged.
    pub fn put(&mut self, node: usize, name: &'static str, number: u64) -> Result<(), String> {
        let dot = self.begin(node, name);
        self.publish(node, name, dot, number)
    }

    /// Heals all partitions, lets the nodes converge, and reads every acknowledged write through each node.
    ///
    /// # Errors
    /// If a node does not find it.
    pub fn verdict(&mut self) -> Result<(), String> {
        self.nodes.iter_mut().for_each(|node| node.side = 0);
        self.look_around();
        if !self.settles() {
            return Err(format!("only {} nodes may vote any more", self.voters()));
        }
        self.run_for(Duration::from_secs(60));
        for (name, number) in self.acknowledged.clone() {
            for node in 0..self.nodes.len() {
                if self.nodes[node].replica.is_none() {
                    continue;
                }
                let read = Command::Read { name: name.parse().unwrap(), least: Consistency::Majority };
                let found = self.ask(node, read);
                let Outcome::Read { survivors, .. } = &found else {
                    return Err(format!("{name} is not read through node {node}: {found:?}"));
                };
                let wanted = Some(content(number));
                if !survivors.iter().any(|version| version.content == wanted) {
                    return Err(format!("{name} is lost to node {node}, which finds {survivors:?}"));
                }
            }
        }
        Ok(())
    }
}
