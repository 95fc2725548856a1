//! A blank disk filled by the replicators that ship, with so many chunks that each is a bit here and not a row.
//!
//! Three nodes own everything. Nothing else goes wrong: this is about lists that are full and about what health says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::roster::{Constants, Entry, Roster};
use kepler_chunks::replicator::holding::{Holding, PAGE, Page};
use kepler_chunks::replicator::message::{Answer, Holds, Item};
use kepler_chunks::replicator::{
    Action, ActionId, ActionOutcome, Config, Input, Replicator, ScrubReport, SendOutcome,
};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::{Member, Metadata, State, View};

const NODES: usize = 3;

/// Whose disk is blank.
const BLANK: usize = 2;

/// Bytes of a chunk.
const SIZE: u64 = 1000;

/// What a node takes to send a chunk, to look one up and to show a page of them; and a message to arrive.
const SENDING: Duration = Duration::from_millis(1);
const LOOKING: Duration = Duration::from_micros(5);
const READING: Duration = Duration::from_millis(5);
const TRAVEL: Duration = Duration::from_millis(1);

/// How long health may take to say that all is well.
const SOON: u64 = 30;

/// The number of a chunk follows what places it on the ring, so that it can be told from the id.
fn chunk(number: usize) -> ChunkId {
    let mut digest = [0; 32];
    // Splitmix64, by S. Vigna: neighbours are far from each other.
    let mut key = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    key = (key ^ key >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    digest[..8].copy_from_slice(&key.to_be_bytes());
    digest[8..16].copy_from_slice(&(number as u64).to_be_bytes());
    ChunkId::from_digest(Codec::Raw, digest)
}

fn number(chunk: &ChunkId) -> usize {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&chunk.digest()[8..16]);
    u64::from_be_bytes(bytes) as usize
}

struct World {
    now: Instant,
    ids: Vec<NodeId>,
    machines: Vec<Replicator>,
    /// By node: which chunks it has, and until when it sends.
    has: Vec<Vec<bool>>,
    busy: Vec<Instant>,
    lacking: usize,
    /// Inputs by when they arrive, and in their order.
    inputs: BTreeMap<(Instant, u64), (usize, Input)>,
    next: u64,
    /// Who waits for the answer to a question.
    asked: BTreeMap<u64, (usize, ActionId)>,
}

/// Fills a blank disk with this many chunks, and holds health against it in every second. Returns how many that took.
///
/// # Errors
/// Health said less than the truth, or later than it should that all is well; or the disk was not full `within` this time.
pub fn refill(chunks: usize, within: Duration) -> Result<u64, String> {
    let mut world = World::new(chunks);
    let mut whole_since = None;
    for second in 0..within.as_secs() {
        world.run(Instant::ZERO + Duration::from_secs(second));
        let healths: Vec<_> = world.machines.iter().map(|machine| machine.health(world.now)).collect();
        let told: u64 = healths.iter().map(|health| health.under_replicated).sum();
        let comparing = healths.iter().any(|health| health.comparing.is_some());
        let lacking = world.lacking as u64;
        if told < lacking && !comparing {
            return Err(format!("after {second} s {lacking} chunks lack a copy, and health says {told}"));
        }
        if lacking > 0 {
            continue;
        }
        let since = *whole_since.get_or_insert(second);
        if told == 0 && !comparing {
            return Ok(since);
        }
        if second - since > SOON {
            return Err(format!("whole for {SOON} s, and health still says {told}, comparing: {comparing}"));
        }
    }
    Err(format!("{} of {chunks} copies are not made within {within:?}", world.lacking))
}

impl World {
    fn new(chunks: usize) -> Self {
        let ids: Vec<NodeId> = (0..NODES).map(|n| format!("n{n}").parse().expect("an id")).collect();
        let config =
            |id: &NodeId| Config { scrub_interval: Duration::from_secs(u32::MAX.into()), ..Config::new(*id) };
        let mut world = Self {
            now: Instant::ZERO,
            machines: ids.iter().map(|id| Replicator::new(Instant::ZERO, config(id))).collect(),
            has: (0..NODES).map(|at| vec![at != BLANK; chunks]).collect(),
            busy: vec![Instant::ZERO; NODES],
            lacking: chunks,
            inputs: BTreeMap::new(),
            next: 0,
            asked: BTreeMap::new(),
            ids,
        };
        let (roster, view) = (world.roster(), Arc::new(world.view()));
        for at in 0..NODES {
            for input in [Input::Roster(roster.clone()), Input::Ready(true), Input::View(view.clone())] {
                world.after(Duration::ZERO, at, input);
            }
        }
        world
    }

    fn roster(&self) -> Roster {
        let entry =
            |n: u8| Entry { key: [n; 32], database: DatabaseId([n; 16]), zone: None, capacity: 1 << 30 };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1 << 30,
            replication_factor: NODES as u8,
            history: None,
        };
        Roster {
            number: 1,
            arrangement: Default::default(),
            constants,
            redundancy: None,
            members: self.ids.iter().copied().zip((0..).map(entry)).collect(),
        }
    }

    fn view(&self) -> View {
        let member = |id: &NodeId| {
            let metadata = Metadata {
                key: [7; 32],
                addr: [127, 0, 0, 1].into(),
                gossip_port: 1,
                transfer_port: 2,
                http_port: 3,
                zone: None,
                clock_unset: None,
                capacity: 1 << 30,
                version: String::new(),
                level: kepler_types::level::CURRENT,
                host: None,
                relays: Vec::new(),
                local: None,
            };
            Member { id: *id, state: State::Alive, incarnation: 1, metadata }
        };
        View::new(1 << 30, self.ids.iter().map(member))
    }

    fn after(&mut self, time: Duration, to: usize, input: Input) {
        self.next += 1;
        self.inputs.insert((self.now + time, self.next), (to, input));
    }

    fn done(&mut self, time: Duration, at: usize, id: ActionId, done: ActionOutcome) {
        self.after(time, at, Input::Done { id, done });
    }

    fn run(&mut self, until: Instant) {
        loop {
            let input = self.inputs.first_key_value().map(|((at, _), _)| *at);
            let due = self.machines.iter().filter_map(Replicator::poll_timeout).min();
            let Some(next) = input.into_iter().chain(due).min().filter(|next| *next <= until) else { break };
            self.now = self.now.max(next);
            if input == Some(next)
                && let Some((_, (to, input))) = self.inputs.pop_first()
            {
                self.machines[to].handle(self.now, input);
                self.carry_out(to);
                continue;
            }
            for at in 0..NODES {
                if self.machines[at].poll_timeout().is_some_and(|due| due <= self.now) {
                    self.machines[at].handle_timeout(self.now);
                    self.carry_out(at);
                }
            }
        }
        self.now = until;
    }

    fn carry_out(&mut self, at: usize) {
        while self.machines[at].poll_event().is_some() {}
        while let Some(action) = self.machines[at].poll_action() {
            self.act(at, action);
        }
    }

    fn act(&mut self, at: usize, action: Action) {
        match action {
            // These stores keep no sums, which is the costliest case.
            Action::Sum { id, .. } => self.done(READING, at, id, ActionOutcome::Summed(None)),
            Action::Page { id, after, .. } => {
                let page = self.page(at, after.map_or(0, |after| number(&after) + 1));
                self.done(READING, at, id, ActionOutcome::Page(Some(page)));
            }
            Action::Ask { id, to, question, .. } => {
                let to = self.ids.iter().position(|node| *node == to).expect("a member");
                let token = self.next;
                self.asked.insert(token, (at, id));
                self.after(TRAVEL, to, Input::Question { from: self.ids[at], token, question });
            }
            Action::Answer { token, answer } => self.answer(token, answer),
            Action::Look { id, items } => {
                let holds = |item: &Item| match self.has[at][number(&item.chunk)] {
                    true => Holds::Same,
                    false => Holds::Lacks,
                };
                let holds: Vec<Holds> = items.iter().map(holds).collect();
                self.done(LOOKING * items.len() as u32, at, id, ActionOutcome::Looked(holds));
            }
            Action::Send { chunks, to, .. } => {
                let to = self.ids.iter().position(|node| *node == to).expect("a member");
                self.busy[at] = self.busy[at].max(self.now) + SENDING * chunks.len() as u32;
                let wait = self.busy[at].since(self.now);
                for (id, chunk) in chunks {
                    // A little too early, which nobody can tell: who asks meanwhile learns that it is there.
                    let came = !std::mem::replace(&mut self.has[to][number(&chunk)], true);
                    self.lacking -= usize::from(came);
                    self.done(
                        wait,
                        at,
                        id,
                        ActionOutcome::Sent(SendOutcome::Stored(if came { SIZE } else { 0 })),
                    );
                }
            }
            Action::Scrub { id, .. } => {
                self.done(
                    READING,
                    at,
                    id,
                    ActionOutcome::Scrubbed(ScrubReport { finished: true, ..ScrubReport::default() }),
                );
            }
            Action::Note(_) => {}
            Action::Search { id, .. } => {
                self.done(READING, at, id, ActionOutcome::Searched(Some(Default::default())))
            }
            // Nothing was lost, deleted or moved.
            other => panic!("n{at} wants {other:?}"),
        }
    }

    fn answer(&mut self, token: u64, answer: Answer) {
        let (to, id) = self.asked.remove(&token).expect("a question");
        self.after(TRAVEL, to, Input::Answer { id, result: Ok(answer) });
    }

    fn page(&self, at: usize, from: usize) -> Page {
        let held = (from..self.has[at].len()).filter(|number| self.has[at][*number]);
        let holding = |number| Holding {
            chunk: chunk(number),
            size: SIZE,
            on_disk: SIZE,
            file: true,
            unreadable: false,
            kept: true,
            recovered: false,
            lost: false,
            live: true,
            unseen: false,
            pending: false,
            age: Duration::MAX,
            references: 1,
            unreferenced_for: None,
            surplus: None,
        };
        let holdings: Vec<Holding> = held.take(PAGE).map(holding).collect();
        Page { more: holdings.len() == PAGE, holdings }
    }
}
