//! A toy cluster: replicators with their stores, delayed and lost messages, and crashes. Each node has its own view, which
//! may be wrong.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::roster::{Constants, Entry, Roster};
use kepler_chunks::coding::stripe::{HeldPiece, Stripe};
use kepler_chunks::replicator::health::Health;
use kepler_chunks::replicator::memory::{ChunkRows, Judge};
use kepler_chunks::replicator::message::{Answer, Question, StripeReport, Vouch};
use kepler_chunks::replicator::rules::{GcGrace, Reference};
use kepler_chunks::replicator::*;
use kepler_chunks::throttle::Pace;
use kepler_testkit::clock_heap::ClockHeap;
use kepler_testkit::network::{Link, Network};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::ring::{Ring, WeightedNode};
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Origin};
use kepler_types::view::{Member, State, View};
use kepler_types::wire::Message;

pub const SIZE: u64 = 1000;

/// So low that a test exceeds each of them in little time.
pub const LIMITS: Limits = Limits {
    wants: 100,
    sent_together: 4,
    fetches: 100,
    releases: 100,
    release_batch: 16,
    garbage: 100,
    stripe_jobs: 50,
    listed_unreadable: 16,
    chunks_per_question: PAGE,
    listed_at_once: 400,
};

/// The most holdings in a page.
const PAGE: usize = 64;

/// What is scheduled.
enum Event {
    Input { to: usize, run: u64, input: Input },
    Ask { from: usize, run: u64, id: ActionId, to: usize, question: Question },
    Arrive { from: usize, run: u64, id: ActionId, to: usize, chunk: ChunkId, dots: Vec<Dot>, recovered: bool },
    Mend { at: usize, run: u64, id: ActionId, chunk: ChunkId, targets: Vec<(NodeId, ChunkId)> },
    Unlink { at: usize, run: u64, chunk: ChunkId, done: Option<(ActionId, ActionOutcome)> },
    Wake { at: usize, run: u64 },
    Believe { at: usize, about: usize, state: State },
}

pub struct Node {
    pub id: NodeId,
    pub machine: Option<Replicator>,
    pub rows: ChunkRows,
    pub files: BTreeSet<ChunkId>,
    pub rotten: BTreeSet<ChunkId>,
    pub believes: Vec<State>,
    pub events: Vec<kepler_chunks::replicator::Event>,
    origin: Instant,
    died: Instant,
    run: u64,
    wake: Option<Instant>,
    open: BTreeMap<u64, (usize, u64, ActionId)>,
}

/// What became of a dot, and when.
#[derive(Clone, Copy, Default)]
pub struct Fate {
    published: Option<Instant>,
    ended: Option<Instant>,
}

pub struct World {
    pub random: fastrand::Rng,
    pub nodes: Vec<Node>,
    pub roster: Roster,
    pub config: fn(NodeId) -> Config,
    /// Carries questions and answers.
    pub network: Network,
    /// The size of every chunk and shard.
    pub size: u64,
    /// The least margin that the release of a stripe's piece may leave.
    pub least_margin: i8,
    /// The node that refuses new pieces.
    pub full: Option<usize>,
    /// The node that says that it waits for a disk. It still takes pieces, so that a test sees any that is sent.
    pub awaits_disk: Option<usize>,
    /// The node that looks alive but answers no request.
    pub silent: Option<usize>,
    /// Stripes that the stores were asked about.
    pub inspected: usize,
    /// Questions for promises take up to 15 s, and files are unlinked up to two after they were marked.
    pub slow: bool,
    /// The factor by which each transfer is slowed down.
    pub lag: u32,
    /// The node whose transfers hang without a result.
    pub stalled: Option<usize>,
    /// The node whose store fails to read pages. `refused` counts the failed reads.
    pub unreadable: Option<usize>,
    pub refused: u64,
    /// The node whose store has no sums, so that it reads every chunk whole.
    pub without_sums: Option<usize>,
    /// Chunks that peers asked the stores about.
    pub looked: usize,
    /// The number of holdings that the replicators have read.
    pub shown: usize,
    /// The passes that all nodes have begun.
    pub passes: usize,
    /// The fate of each dot. `chunks` has the chunks that each dot references.
    pub fates: BTreeMap<Dot, Fate>,
    pub chunks: BTreeMap<Dot, Vec<ChunkId>>,
    pub sent: u64,
    /// The pace of each transfer, and the number of reachable copies when it began.
    pub paces: Vec<(Pace, usize)>,
    pub broken: Vec<String>,
    events: ClockHeap<Event>,
    tokens: u64,
    /// A ring that all nodes reuse where theirs is equal. Otherwise building rings would dominate the test time.
    ring: Ring,
    /// The ring of the nodes that were running when [`World::owners`] was last called.
    running_ring: RefCell<Ring>,
}

pub fn chunk(number: u64) -> ChunkId {
    ChunkId::of(Codec::Raw, &number.to_be_bytes())
}

pub fn quick(node: NodeId) -> Config {
    Config {
        repair_delay: Duration::from_secs(10),
        handoff_grace: Duration::from_secs(20),
        gc_grace: GcGrace::new(Duration::from_secs(30)),
        inventory_interval: Duration::from_secs(60),
        scrub_interval: Duration::from_secs(600),
        limits: LIMITS,
        ..Config::new(node)
    }
}

fn weighted(id: NodeId) -> WeightedNode<'static> {
    WeightedNode { id, zone: None, capacity: 1 << 30 }
}

/// How long a node's catalog lags behind the truth.
fn lag(at: usize) -> Duration {
    Duration::from_millis(500 + 1500 * at as u64)
}

impl World {
    pub fn new(seed: u64, nodes: usize) -> Self {
        let ids: Vec<NodeId> = (0..nodes).map(|i| format!("n{i}").parse().unwrap()).collect();
        let entry = |i: usize| Entry {
            key: [i as u8; 32],
            database: DatabaseId([i as u8; 16]),
            zone: None,
            capacity: 1 << 30,
        };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1 << 30,
            replication_factor: 3,
            history: None,
        };
        let members = ids.iter().enumerate().map(|(i, id)| (*id, entry(i))).collect();
        let ring = Ring::build(1 << 30, ids.iter().copied().map(weighted));
        let nodes = ids.iter().map(|id| Node {
            id: *id,
            machine: None,
            rows: ChunkRows::default(),
            files: BTreeSet::new(),
            rotten: BTreeSet::new(),
            believes: vec![State::Alive; nodes],
            events: Vec::new(),
            origin: Instant::ZERO,
            died: Instant::from_micros(1_000_000),
            run: 0,
            wake: None,
            open: BTreeMap::new(),
        });
        let mut random = fastrand::Rng::with_seed(seed);
        let link = Link::taking(Duration::from_millis(1), Duration::from_millis(40));
        let mut world = Self {
            network: Network::new(link, random.fork()),
            random,
            nodes: nodes.collect(),
            roster: Roster::new(1, constants, members),
            config: quick,
            size: SIZE,
            least_margin: 0,
            full: None,
            awaits_disk: None,
            silent: None,
            inspected: 0,
            slow: false,
            lag: 1,
            stalled: None,
            unreadable: None,
            refused: 0,
            without_sums: None,
            looked: 0,
            shown: 0,
            passes: 0,
            fates: BTreeMap::new(),
            chunks: BTreeMap::new(),
            sent: 0,
            paces: Vec::new(),
            broken: Vec::new(),
            events: ClockHeap::starting_at(Instant::from_micros(1_000_000)),
            tokens: 0,
            running_ring: RefCell::new(ring.clone()),
            ring,
        };
        for at in 0..ids.len() {
            world.start(at);
        }
        world
    }

    pub const fn now(&self) -> Instant {
        self.events.now()
    }

    fn some(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.random.u64(least..=most))
    }

    pub fn is_up(&self, at: usize) -> bool {
        self.nodes[at].machine.is_some()
    }

    /// Starts a node's process, which first unlinks the chunks that are marked gone.
    pub fn start(&mut self, at: usize) {
        if self.is_up(at) {
            return;
        }
        let node = &mut self.nodes[at];
        node.run += 1;
        node.rows.pass_down(self.events.now().since(node.died));
        node.origin = self.events.now();
        for chunk in node.rows.open(Instant::ZERO) {
            node.files.remove(&chunk);
            node.rows.forget(&chunk);
        }
        let config = (self.config)(node.id);
        node.machine = Some(Replicator::new(Instant::ZERO, config));
        if let Some(last) = node.rows.last_scrub() {
            self.input(at, Input::LastScrub(last));
        }
        self.nodes[at].believes[at] = State::Alive;
        let roster = self.roster.clone();
        self.input(at, Input::Roster(roster));
        self.input(at, Input::Ready(true));
        self.view(at);
        self.rumour(at, State::Alive);
    }

    pub fn kill(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        (node.machine, node.wake, node.died) = (None, None, self.events.now());
        node.open.clear();
        self.rumour(at, State::Dead);
    }

    /// Replaces the disk of a stopped node with a blank one, and registers its new database in the roster.
    pub fn blank(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        (node.rows, node.files, node.rotten) = (ChunkRows::default(), BTreeSet::new(), BTreeSet::new());
        self.roster.number += 1;
        self.roster.members.get_mut(&node.id).expect("a member").database = DatabaseId([0xff; 16]);
        for other in 0..self.nodes.len() {
            self.input(other, Input::Roster(self.roster.clone()));
        }
    }

    /// Restarts a node with an index that was rebuilt from its files, so that all its references are lost.
    pub fn lose_references(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.rows.rebuild(node.files.iter().map(|piece| (*piece, self.size)));
        self.restart(at);
    }

    pub fn health(&self, at: usize) -> Health {
        self.nodes[at].machine.as_ref().expect("it runs").health(self.clock(at))
    }

    /// The stand-in bytes of a running node, if it is asked after `wait`.
    pub fn stand_in_bytes(&self, at: usize, wait: Duration) -> Option<u64> {
        self.nodes[at].machine.as_ref().expect("it runs").stand_in_bytes(self.clock(at) + wait)
    }

    /// Restarts a node so quickly that no other node notices.
    pub fn restart(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        (node.machine, node.wake, node.died) = (None, None, self.events.now());
        node.open.clear();
        self.start(at);
    }

    /// The others learn of a state, each at its own time.
    pub fn rumour(&mut self, about: usize, state: State) {
        for at in (0..self.nodes.len()).filter(|at| *at != about) {
            let time = self.some(100, 3000);
            self.events.after(time, Event::Believe { at, about, state });
        }
    }

    /// Sets a member's state in one node's view, whether it is true or not.
    pub fn believe(&mut self, at: usize, about: usize, state: State) {
        self.nodes[at].believes[about] = state;
        self.view(at);
    }

    pub fn view(&mut self, at: usize) {
        let member = |(i, node): (usize, &Node)| {
            kepler_testkit::samples::member(node.id.as_str(), self.nodes[at].believes[i])
        };
        let in_roster = |(_, node): &(usize, &Node)| self.roster.members.contains_key(&node.id);
        let members: Vec<Member> = self.nodes.iter().enumerate().filter(in_roster).map(member).collect();
        let view = Arc::new(View::after(&self.ring, 1 << 30, members));
        self.input(at, Input::View(view));
    }

    fn clock(&self, at: usize) -> Instant {
        Instant::ZERO + self.now().since(self.nodes[at].origin)
    }

    pub fn input(&mut self, at: usize, input: Input) {
        let now = self.clock(at);
        if let Some(machine) = &mut self.nodes[at].machine {
            machine.handle(now, input);
            self.drain(at);
        }
    }

    /// The state of a reference on a node whose catalog lags.
    fn worth(fates: &BTreeMap<Dot, Fate>, now: Instant, at: usize, dot: &Dot) -> Reference {
        let fate = fates.get(dot).copied().unwrap_or_default();
        let known = |when: Option<Instant>| when.is_some_and(|when| when + lag(at) <= now);
        match () {
            () if known(fate.ended) => Reference::Ended,
            () if known(fate.published) => Reference::Live,
            () if Bug::UnseenIsEnded.is_planted() => Reference::Ended,
            () => Reference::Unseen,
        }
    }

    /// What needs this copy: a reference recorded with it, or one that too few others have recorded.
    fn needed(&self, at: usize, chunk: &ChunkId) -> Option<Dot> {
        let holders = self.holders(chunk);
        let has =
            |at: usize, dot: &Dot| self.nodes[at].rows.row(chunk).is_some_and(|row| row.dots.contains(dot));
        let needs = |dot: &&Dot| {
            let elsewhere = holders.iter().filter(|other| **other != at && has(**other, dot)).count();
            let majority = self.roster.replicas() / 2 + 1;
            self.is_live(dot) && (has(at, dot) || elsewhere < majority)
        };
        self.chunks
            .iter()
            .filter(|(_, chunks)| chunks.contains(chunk))
            .map(|(dot, _)| dot)
            .find(needs)
            .copied()
    }

    /// The nodes with an intact copy that is not being deleted.
    pub fn holders(&self, chunk: &ChunkId) -> BTreeSet<usize> {
        let whole =
            |node: &Node| node.rows.has(chunk) && node.files.contains(chunk) && !node.rotten.contains(chunk);
        (0..self.nodes.len()).filter(|at| whole(&self.nodes[*at])).collect()
    }

    /// The intact pieces of a chunk on the nodes that `counts` picks.
    pub fn stripe(&self, chunk: &ChunkId, counts: impl Fn(usize) -> bool) -> Stripe {
        let mut stripe = Stripe::new(*chunk);
        for at in (0..self.nodes.len()).filter(|at| counts(*at)) {
            stripe.answer(self.nodes[at].id, self.pieces(at, chunk));
        }
        stripe
    }

    fn pieces(&self, at: usize, chunk: &ChunkId) -> Vec<HeldPiece> {
        let node = &self.nodes[at];
        let worth = |dot: &Dot| Self::worth(&self.fates, self.now(), at, dot);
        node.rows.pieces(&worth, chunk, |piece| node.files.contains(piece) && !node.rotten.contains(piece))
    }

    pub fn place_of(&self, id: &NodeId) -> usize {
        self.nodes.iter().position(|node| node.id == *id).unwrap()
    }

    /// The true owners of a chunk, independent of any node's view.
    pub fn owners(&self, chunk: &ChunkId) -> BTreeSet<usize> {
        let members =
            self.roster.members.keys().map(|id| self.nodes.iter().position(|n| n.id == *id).unwrap());
        let on: Vec<usize> = members.filter(|at| self.is_up(*at)).collect();
        let mut ring = self.running_ring.borrow_mut();
        *ring = ring.rebuild(1 << 30, on.into_iter().map(|at| weighted(self.nodes[at].id)));
        let owners = ring.owners(chunk.key(), self.roster.replicas());
        owners.iter().map(|id| self.nodes.iter().position(|n| n.id == *id).unwrap()).collect()
    }

    /// Uploads a file of these chunks through a node, to the owners in that node's view. The upload fails if too few store
    /// them.
    pub fn upload(&mut self, through: usize, number: u64, chunks: &[ChunkId]) -> Dot {
        let origin = Origin { node: self.nodes[through].id, generation: self.nodes[through].run };
        let dot = Dot { origin, sequence: number + 1 };
        self.fates.insert(dot, Fate::default());
        self.chunks.insert(dot, chunks.to_vec());
        for chunk in chunks {
            let Some(machine) = &self.nodes[through].machine else { continue };
            let mut copies = 0;
            for owner in machine.upload_owners(chunk) {
                let to = self.nodes.iter().position(|n| n.id == owner).unwrap();
                if self.is_up(to) && self.nodes[to].rows.enter(*chunk, self.size, &[dot], false) {
                    self.nodes[to].files.insert(*chunk);
                    copies += 1;
                }
            }
            if copies <= self.roster.replicas() / 2 {
                self.end(dot);
            }
        }
        dot
    }

    pub fn publish(&mut self, dot: Dot) {
        self.fates.get_mut(&dot).unwrap().published = Some(self.now());
    }

    pub fn end(&mut self, dot: Dot) {
        self.fates.get_mut(&dot).unwrap().ended.get_or_insert(self.events.now());
    }

    /// Each node's state of a chunk, for failure messages.
    pub fn describe(&self, chunk: &ChunkId) -> String {
        let of = |(at, node): (usize, &Node)| {
            let machine = node.machine.as_ref();
            let health = machine.map(|machine| machine.health(self.clock(at)));
            format!("n{at} at {:?}: {:?} {health:?}", self.clock(at), node.rows.row(chunk))
        };
        self.nodes.iter().enumerate().map(of).collect::<Vec<_>>().join("\n")
    }

    pub fn is_live(&self, dot: &Dot) -> bool {
        self.fates[dot].ended.is_none()
    }

    /// The files and uploads that have a chunk.
    fn needs(&self, chunk: &ChunkId) -> Vec<Dot> {
        let needing = self.chunks.iter().filter(|(dot, chunks)| self.is_live(dot) && chunks.contains(chunk));
        needing.map(|(dot, _)| *dot).collect()
    }

    fn drain(&mut self, at: usize) {
        loop {
            let node = &mut self.nodes[at];
            let Some(machine) = &mut node.machine else { return };
            while let Some(event) = machine.poll_event() {
                node.events.push(event);
            }
            let Some(action) = machine.poll_action() else { break };
            self.act(at, action);
        }
        let (origin, run) = (self.nodes[at].origin, self.nodes[at].run);
        let wanted = self.nodes[at].machine.as_ref().and_then(Replicator::poll_timeout);
        let Some(wanted) = wanted else { return };
        let due = (origin + wanted.since(Instant::ZERO)).max(self.now() + Duration::from_micros(1));
        if self.nodes[at].wake.is_none_or(|wake| wake > due || wake <= self.now()) {
            self.nodes[at].wake = Some(due);
            self.events.at(due, Event::Wake { at, run });
        }
    }

    fn done(&mut self, at: usize, time: Duration, id: ActionId, done: ActionOutcome) {
        let run = self.nodes[at].run;
        self.events.after(time, Event::Input { to: at, run, input: Input::Done { id, done } });
    }

    fn act(&mut self, at: usize, action: Action) {
        let (now, clock, run) = (self.now(), self.clock(at), self.nodes[at].run);
        let fates = &self.fates;
        let worth = |dot: &Dot| Self::worth(fates, now, at, dot);
        let node = &mut self.nodes[at];
        let breaker = node.machine.as_ref().is_some_and(Replicator::breaker);
        let gc_grace = (self.config)(node.id).gc_grace;
        let judge = Judge { worth: &worth, now: clock, breaker, ready: true, gc_grace };
        let (id, done, time) = match action {
            Action::Page { id, .. } if self.unreadable == Some(at) => {
                self.refused += 1;
                (id, ActionOutcome::Page(None), 5)
            }
            Action::Sum { id, .. } if self.without_sums == Some(at) => (id, ActionOutcome::Summed(None), 1),
            Action::Sum { id, cuts, may_prune } => {
                self.passes += 1;
                let sums = node.rows.sums(&judge, &cuts, may_prune, |chunk| node.files.contains(chunk));
                (id, ActionOutcome::Summed(Some(sums)), 1)
            }
            Action::Page { id, scope, after } => {
                let files = &node.files;
                let page = node.rows.page_up_to(PAGE, &judge, &scope, after, |chunk| files.contains(chunk));
                self.shown += page.holdings.len();
                (id, ActionOutcome::Page(Some(page)), 5)
            }
            Action::Note(note) => return node.rows.note(clock, note),
            Action::Ask { id, to, question, deadline } => {
                let to = self.nodes.iter().position(|n| n.id == to).unwrap();
                // Through the wire, as bytes.
                let question = Question::from_bytes(&question.to_bytes()).unwrap();
                let chunks = match &question {
                    Question::Held(held) => held.chunks.len(),
                    Question::VouchAll(vouches) => vouches.len(),
                    Question::Pieces(chunks) => chunks.len(),
                    _ => 0,
                };
                assert!(chunks <= LIMITS.chunks_per_question, "a question about {chunks} chunks");
                let input = Input::Answer { id, result: Err(Unreachable) };
                self.events.after(deadline, Event::Input { to: at, run, input });
                let slow = self.slow && matches!(question, Question::Vouch(_) | Question::VouchAll(_));
                for arrival in self.network.transit(now, at, to) {
                    let arrival = if slow { now + self.some(1, 15_000) } else { arrival };
                    self.events.at(arrival, Event::Ask { from: at, run, id, to, question: question.clone() });
                }
                return;
            }
            Action::Answer { token, answer } => {
                let Some((to, run, id)) = node.open.remove(&token) else { return };
                let answer = Answer::from_bytes(&answer.to_bytes()).unwrap();
                for arrival in self.network.transit(now, at, to) {
                    let input = Input::Answer { id, result: Ok(answer.clone()) };
                    self.events.at(arrival, Event::Input { to, run, input });
                }
                return;
            }
            Action::Look { id, items } => {
                self.looked += items.len();
                let files = &node.files;
                let holds = node.rows.look(&worth, &items, |chunk| files.contains(chunk));
                (id, ActionOutcome::Looked(holds), 2)
            }
            Action::Promise { id, vouches } => {
                let promise = |vouch: &Vouch| {
                    let Vouch { chunk, dots, .. } = vouch;
                    let whole = node.files.contains(chunk) && !node.rotten.contains(chunk);
                    whole && node.rows.promise(clock, *chunk, dots, vouch.period())
                };
                (id, ActionOutcome::Promised(vouches.iter().map(promise).collect()), 10)
            }
            Action::References { id, chunks } => {
                let references = chunks.iter().map(|chunk| node.rows.references(&worth, chunk));
                (id, ActionOutcome::References(references.collect()), 2)
            }
            Action::Send { .. } if self.stalled == Some(at) => return,
            Action::Send { chunks, to, pace } => {
                chunks.into_iter().for_each(|(id, chunk)| self.send(at, id, chunk, to, pace));
                return;
            }
            Action::Fetch { id, chunk, from } => {
                let ids: Vec<usize> =
                    from.iter().map(|n| self.nodes.iter().position(|m| m.id == *n).unwrap()).collect();
                let holders = self.holders(&chunk);
                let found = ids.iter().any(|n| holders.contains(n) && self.is_up(*n));
                let node = &mut self.nodes[at];
                if found && node.rows.row(&chunk).is_some_and(|row| !row.gone) {
                    node.files.insert(chunk);
                    node.rotten.remove(&chunk);
                }
                let need = node.rows.need(&worth, &chunk);
                (
                    id,
                    if found { ActionOutcome::Fetched(Some(SIZE)) } else { ActionOutcome::not_fetched(need) },
                    100,
                )
            }
            Action::Release { id, claim } => match node.rows.release(&judge, &claim) {
                Ok(bytes) => {
                    let chunk = claim.chunk;
                    if self.roster.redundancy.is_some() {
                        self.released_piece(at, &chunk);
                    } else {
                        self.released_copy(at, &chunk);
                    }
                    let done = Some((id, ActionOutcome::Released(Ok(bytes))));
                    let time = self.some(0, if self.slow { 2000 } else { 60 });
                    self.events.after(time, Event::Unlink { at, run, chunk, done });
                    return;
                }
                Err(kept) => (id, ActionOutcome::Released(Err(kept)), 5),
            },
            Action::Collect { id, chunks } => {
                let marked = node.rows.collect(&judge, &chunks);
                for (chunk, _) in &marked {
                    if let Some(dot) = self.needed(at, chunk) {
                        self.broken
                            .push(format!("NeededChunksStay: n{at} collects {chunk}, which {dot} needs"));
                    }
                    let time = self.some(0, 60);
                    self.events.after(time, Event::Unlink { at, run, chunk: *chunk, done: None });
                }
                let (count, bytes) = (marked.len() as u64, marked.iter().map(|(_, size)| size).sum());
                (id, ActionOutcome::Collected { chunks: count, bytes }, 80)
            }
            Action::Refer { id } => {
                let mut rows = self.nodes[at].rows.clone();
                rows.refer(|chunk| self.needs(chunk));
                self.nodes[at].rows = rows;
                (id, ActionOutcome::Referred(true), 50)
            }
            Action::Recount { id } => {
                let mut rows = self.nodes[at].rows.clone();
                rows.recount(|chunk| self.needs(chunk));
                self.nodes[at].rows = rows;
                (id, ActionOutcome::Recounted, 50)
            }
            // No chunk loses all its disks here.
            Action::Search { id, .. } => (id, ActionOutcome::Searched(Some(Default::default())), 50),
            // Nothing is unreadable here.
            Action::SetAside { .. } | Action::Rebuild { .. } => return,
            Action::Recheck { id, .. } => {
                (id, ActionOutcome::Rechecked(kepler_chunks::replicator::RecheckReport::default()), 2)
            }
            Action::Inspect { id, chunks } => {
                self.inspected += chunks.len();
                let of = |chunk| node.rows.pieces(&worth, chunk, |piece| node.files.contains(piece));
                let (pieces, is_full) = (chunks.iter().map(of).collect(), self.full == Some(at));
                let awaits_disk = (self.awaits_disk == Some(at)).then_some(true);
                (id, ActionOutcome::Inspected(Some(StripeReport { pieces, is_full, awaits_disk })), 2)
            }
            Action::Mend { .. } if self.stalled == Some(at) => return,
            Action::Mend { id, chunk, targets, .. } => {
                let time = self.some(50, 400) * self.lag;
                return self.events.after(time, Event::Mend { at, run, id, chunk, targets });
            }
            Action::Scrub { id, restart, limit } => {
                let (files, rotten) = (&node.files, &node.rotten);
                let whole = |chunk: &ChunkId| files.contains(chunk) && !rotten.contains(chunk);
                let scrubbed = node.rows.scrub(restart, limit, whole);
                for chunk in &scrubbed.bad {
                    node.files.remove(chunk);
                    node.rotten.remove(chunk);
                }
                (id, ActionOutcome::Scrubbed(scrubbed), 5)
            }
        };
        self.done(at, Duration::from_millis(time), id, done);
    }

    fn send(&mut self, at: usize, id: ActionId, chunk: ChunkId, to: NodeId, pace: Pace) {
        let reachable = self.holders(&chunk).into_iter().filter(|at| self.is_up(*at)).count();
        self.paces.push((pace, reachable));
        let node = &self.nodes[at];
        let row = node.rows.row(&chunk).filter(|row| !row.gone).cloned();
        match row.filter(|_| node.files.contains(&chunk) && !node.rotten.contains(&chunk)) {
            Some(row) => {
                let run = node.run;
                let to = self.nodes.iter().position(|n| n.id == to).unwrap();
                let (dots, recovered) = (row.dots.into_iter().collect(), row.recovered);
                let time = self.some(50, 400) * self.lag;
                self.events.after(time, Event::Arrive { from: at, run, id, to, chunk, dots, recovered });
            }
            None => self.done(at, Duration::from_millis(1), id, ActionOutcome::Sent(SendOutcome::NotHere)),
        }
    }

    /// Brings pieces to their owners, with the references of all pieces on `at`.
    fn mend(&mut self, at: usize, chunk: ChunkId, targets: &[(NodeId, ChunkId)]) -> Vec<SendOutcome> {
        let is_readable = self.stripe(&chunk, |other| self.is_up(other)).margin() >= 0;
        let own: Vec<ChunkId> =
            self.pieces(at, &chunk).iter().map(|piece| chunk.piece(piece.shard)).collect();
        let rows = own.iter().filter_map(|piece| self.nodes[at].rows.row(piece));
        let dots: Vec<Dot> = rows.clone().flat_map(|row| row.dots.iter().copied()).collect();
        let recovered = rows.clone().any(|row| row.recovered);
        let bring = |(to, piece): &(NodeId, ChunkId)| {
            let to = self.place_of(to);
            let is_held = self.holders(piece).contains(&to);
            let can_store = self.full != Some(to) && (is_readable || own.contains(piece));
            let is_taken = !own.is_empty() && self.is_up(to) && (is_held || can_store);
            if !is_taken || !self.nodes[to].rows.enter(*piece, self.size, &dots, recovered) {
                return if self.full == Some(to) { SendOutcome::NoRoom } else { SendOutcome::Failed };
            }
            self.nodes[to].files.insert(*piece);
            self.sent += u64::from(!is_held);
            SendOutcome::Stored(if is_held { 0 } else { self.size })
        };
        targets.iter().map(bring).collect()
    }

    fn released_piece(&mut self, at: usize, piece: &ChunkId) {
        let margin = self.stripe(piece, |_| true).margin();
        if margin < self.least_margin {
            self.broken.push(format!(
                "ReleaseKeepsRedundancy: n{at} releases {piece} and leaves a margin of {margin}"
            ));
        }
    }

    fn released_copy(&mut self, at: usize, chunk: &ChunkId) {
        let others = self.holders(chunk).into_iter().filter(|other| *other != at).count();
        if others < self.roster.replicas() && !self.nodes[at].believes.contains(&State::Leaving) {
            self.broken.push(format!(
                "ReleaseKeepsRedundancy: n{at} releases {chunk} with {others} copies elsewhere"
            ));
        }
        self.carried(at, chunk);
    }

    /// Each reference that keeps this copy also keeps a copy on another node.
    fn carried(&mut self, at: usize, chunk: &ChunkId) {
        let row = self.nodes[at].rows.row(chunk).cloned().unwrap_or_default();
        let holders = self.holders(chunk);
        for dot in row.dots.iter().filter(|dot| self.fates[*dot].ended.is_none()) {
            let has = |other: &&usize| {
                self.nodes[**other].rows.row(chunk).is_some_and(|row| row.dots.contains(dot))
            };
            if holders.iter().filter(has).count() < self.roster.replicas() {
                self.broken.push(format!("NeededChunksStay: n{at} releases {chunk} and leaves {dot} behind"));
            }
        }
    }

    fn step(&mut self, event: Event) {
        match event {
            Event::Input { to, run, input } if run == self.nodes[to].run => self.input(to, input),
            Event::Ask { from, run, id, to, question } if self.is_up(to) && self.silent != Some(to) => {
                self.tokens += 1;
                let token = self.tokens;
                self.nodes[to].open.insert(token, (from, run, id));
                let from = self.nodes[from].id;
                self.input(to, Input::Question { from, token, question });
            }
            Event::Arrive { from, run, id, to, chunk, .. }
                if self.full == Some(to) && !self.nodes[to].files.contains(&chunk) =>
            {
                let input = Input::Done { id, done: ActionOutcome::Sent(SendOutcome::NoRoom) };
                self.events.after(Duration::from_millis(1), Event::Input { to: from, run, input });
            }
            Event::Arrive { from, run, id, to, chunk, dots, recovered } => {
                let mut bytes = 0;
                let node = &mut self.nodes[to];
                let stored = node.machine.is_some() && node.rows.enter(chunk, self.size, &dots, recovered);
                if stored && node.files.insert(chunk) {
                    bytes = SIZE;
                    self.sent += 1;
                }
                let done = ActionOutcome::Sent(if stored {
                    SendOutcome::Stored(bytes)
                } else {
                    SendOutcome::Failed
                });
                let input = Input::Done { id, done };
                let time = self.some(1, 40);
                self.events.after(time, Event::Input { to: from, run, input });
            }
            Event::Mend { at, run, id, chunk, targets } if run == self.nodes[at].run && self.is_up(at) => {
                let sent = self.mend(at, chunk, &targets);
                self.done(at, Duration::from_millis(5), id, ActionOutcome::Mended(sent));
            }
            Event::Unlink { at, run, chunk, done } if run == self.nodes[at].run && self.is_up(at) => {
                self.nodes[at].files.remove(&chunk);
                self.nodes[at].rows.forget(&chunk);
                if let Some((id, done)) = done {
                    self.input(at, Input::Done { id, done });
                }
            }
            Event::Wake { at, run } if run == self.nodes[at].run => {
                let now = self.clock(at);
                if let Some(machine) = &mut self.nodes[at].machine
                    && machine.poll_timeout().is_some_and(|due| due <= now)
                {
                    machine.handle_timeout(now);
                }
                self.drain(at);
            }
            // The true state overrides stale gossip.
            Event::Believe { at, about, state }
                if (state == State::Dead) != self.is_up(about) && self.nodes[at].believes[about] != state =>
            {
                self.believe(at, about, state);
            }
            _ => {}
        }
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let until = self.now() + time;
        while let Some(event) = self.events.next(until) {
            self.step(event);
        }
        self.events.advance_to(until);
    }
}
