//! Reads under random schedules: holders answer in any order, miss, fail, are slow or silent, and convert the chunk meanwhile.

use std::collections::{BTreeMap, VecDeque};

use fastrand::Rng;
use kepler_testkit::effort::seeds;

use super::tests::{CODED, NODES, measured};
use super::*;
use crate::cluster::tests::{chunk, node};

const NOW: Instant = Instant::ZERO;

/// Far more steps than any read takes.
const MOST_STEPS: usize = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Conduct {
    Prompt,
    /// Is reported as slow, and answers.
    Slow,
    /// Lists its pieces, and fails each request for one.
    Failing,
    /// Is reported as slow, and answers nothing.
    Silent,
}

/// What can happen next while the reader waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// The holder gets to this request.
    Serve(usize),
    ReportSlow(usize),
    /// This node answers the lookup. The others do so at other times, so a lookup is no snapshot.
    List(NodeId),
    /// The conversion stores or releases its next piece.
    Convert,
}

struct World {
    random: Rng,
    conduct: Vec<(NodeId, Conduct)>,
    held: Vec<Holder>,
    /// The new pieces to store and then the old ones to release.
    conversion: VecDeque<Holder>,
    /// Whether the nodes that answer have enough pieces throughout: the same ones, or the old and then the new ones.
    is_readable: bool,
    size: u64,
    wanted: Option<Range<u64>>,
    read: Retrieval,
    events: Vec<Event>,
    requests: Vec<Request>,
    answered: BTreeSet<usize>,
    /// The open requests to silent nodes.
    unanswered: Vec<usize>,
    listed: Vec<Holder>,
}

/// All pieces of one form, on random nodes.
fn layout(random: &mut Rng, form: Redundancy) -> Vec<Holder> {
    let mut nodes: Vec<NodeId> = (0..NODES).map(node).collect();
    random.shuffle(&mut nodes);
    let pieces = form.scheme().map_or(vec![None; 3], |scheme| scheme.shards().map(Some).collect());
    nodes.into_iter().zip(pieces).collect()
}

/// An offset in the chunk, often at or beside the border between two shards.
fn offset(random: &mut Rng, size: u64) -> u64 {
    let border = random.choice(Scheme::ALL).unwrap().payload_bytes(size) * random.u64(0..=8);
    if random.bool() {
        random.u64(0..size)
    } else {
        (border + random.u64(0..3)).saturating_sub(1).min(size - 1)
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let me = node(0);
        let faults = random.u8(0..4);
        let mut conduct = vec![(me, Conduct::Prompt)];
        for index in 1..NODES {
            let odd = random.choice([Conduct::Slow, Conduct::Failing, Conduct::Silent]).unwrap();
            conduct.push((node(index), if random.u8(0..6) < faults { odd } else { Conduct::Prompt }));
        }

        let mut all_forms: Vec<Redundancy> = forms().collect();
        random.shuffle(&mut all_forms);
        let old = layout(&mut random, all_forms[0]);
        let new = layout(&mut random, all_forms[1]);
        let held: Vec<Holder> = old.iter().copied().filter(|_| random.u8(0..12) >= faults).collect();
        let guesses = [Vec::new(), old, new.clone(), layout(&mut random, all_forms[0])];
        let guess = random.choice(guesses).unwrap();
        let answers = |(node, _): &Holder| {
            conduct.contains(&(*node, Conduct::Prompt)) || conduct.contains(&(*node, Conduct::Slow))
        };
        let suffice =
            |pieces: &[Holder]| is_readable(&pieces.iter().copied().filter(answers).collect::<Vec<_>>());
        let converts = random.bool();

        let size = random.u64(256 << 10..=4 << 20);
        let one = offset(&mut random, size);
        let other = offset(&mut random, size);
        let wanted = random.choice([None, Some(0..size), Some(one.min(other)..one.max(other) + 1)]).unwrap();
        Self {
            is_readable: suffice(&held) && (!converts || suffice(&new)),
            conversion: new.iter().chain(&held).copied().filter(|_| converts).collect(),
            events: vec![Event::Convert; if converts { random.usize(1..8) } else { 0 }],
            read: Retrieval::new(
                &CODED.seen_by(me),
                ReadTarget { chunk: chunk(), size, part: wanted.clone(), is_background: false },
                guess,
            ),
            requests: Vec::new(),
            answered: BTreeSet::new(),
            unanswered: Vec::new(),
            listed: Vec::new(),
            random,
            conduct,
            held,
            size,
            wanted,
        }
    }

    fn conduct_of(&self, node: NodeId) -> Conduct {
        self.conduct.iter().find(|(known, _)| *known == node).unwrap().1
    }

    fn is_looking(&self) -> bool {
        self.events.iter().any(|event| matches!(event, Event::List(_)))
    }

    /// Runs the read to its last step.
    fn run(&mut self) -> Result<Step, String> {
        let links: BTreeMap<_, _> =
            (0..NODES).map(|at| (node(at), measured(self.random.u64(0..20)))).collect();
        let cluster = Cluster { link: &|peer| links[&peer], ..CODED.seen_by(node(0)) };
        for _ in 0..MOST_STEPS {
            match self.read.poll(&cluster) {
                Step::Ask(number, request) if number == self.requests.len() => self.ask(number, request),
                Step::Ask(number, _) => return Err(format!("request {number} is out of order")),
                Step::LookUp if self.is_looking() => return Err("two lookups run at once".into()),
                Step::LookUp => self.events.extend((0..NODES).map(node).map(Event::List)),
                Step::Wait => self.wait()?,
                last => return Ok(last),
            }
        }
        Err("it does not end".into())
    }

    fn ask(&mut self, number: usize, request: Request) {
        let node = request.holder.0;
        self.requests.push(request);
        match self.conduct_of(node) {
            Conduct::Prompt | Conduct::Failing => self.events.push(Event::Serve(number)),
            Conduct::Slow => self.events.extend([Event::Serve(number), Event::ReportSlow(number)]),
            Conduct::Silent => {
                self.unanswered.push(number);
                self.events.push(Event::ReportSlow(number));
            }
        }
    }

    /// Lets one event happen. A request to a silent node times out only when nothing else is left.
    fn wait(&mut self) -> Result<(), String> {
        if self.events.is_empty() {
            let number = self.unanswered.pop().ok_or("it waits for nothing")?;
            self.read.handle_answer(NOW, number, Answer::Failed);
            return Ok(());
        }
        match self.events.swap_remove(self.random.usize(..self.events.len())) {
            Event::Serve(number) => match self.requests[number].holder {
                (node, _) if self.conduct_of(node) == Conduct::Failing => {
                    self.read.handle_answer(NOW, number, Answer::Failed)
                }
                holder if self.held.contains(&holder) => {
                    self.answered.insert(number);
                    self.read.handle_answer(NOW, number, Answer::Delivered);
                }
                _ => self.read.handle_answer(NOW, number, Answer::Missing),
            },
            Event::ReportSlow(number) => self.read.asked[number].is_late = true,
            Event::List(node) => {
                if self.conduct_of(node) != Conduct::Silent {
                    self.listed.extend(self.held.iter().filter(|(holder, _)| *holder == node));
                }
                if !self.is_looking() {
                    self.read.handle_lookup(std::mem::take(&mut self.listed), true);
                }
            }
            Event::Convert => {
                let Some(piece) = self.conversion.pop_front() else { return Ok(()) };
                match self.held.iter().position(|held| *held == piece) {
                    Some(at) => drop(self.held.remove(at)),
                    None => self.held.push(piece),
                }
                self.events.push(Event::Convert);
            }
        }
        Ok(())
    }

    /// Whether the last step gives the wanted bytes, from answers that have arrived.
    fn is_right(&self, last: &Step) -> bool {
        let whole_piece = |number: &usize| {
            let Request { holder: (_, shard), part } = &self.requests[*number];
            (self.answered.contains(number) && part.is_none()).then_some(*shard)
        };
        match last {
            Step::Join(ranges) => self.wanted.as_ref().is_some_and(|wanted| {
                let follow = |end, (number, range): &(usize, Range<u64>)| {
                    self.in_chunk(*number, range).filter(|bytes| bytes.start == end).map(|bytes| bytes.end)
                };
                ranges.iter().try_fold(wanted.start, follow) == Some(wanted.end)
            }),
            Step::Take(number) => whole_piece(number) == Some(None),
            Step::Decode(numbers) => {
                let shards: BTreeSet<Shard> = numbers.iter().filter_map(whole_piece).flatten().collect();
                let schemes: BTreeSet<usize> = shards.iter().map(|shard| shard.scheme().data()).collect();
                shards.len() == numbers.len() && schemes == BTreeSet::from([numbers.len()])
            }
            Step::GiveUp => !self.is_readable,
            Step::Ask(..) | Step::LookUp | Step::Wait => false,
        }
    }

    /// Where a range of a request's piece lies in the chunk; `None` if the answer does not have these bytes.
    fn in_chunk(&self, number: usize, range: &Range<u64>) -> Option<Range<u64>> {
        let Request { holder: (_, shard), part } = &self.requests[number];
        let length = shard.map_or(self.size, |shard| shard.scheme().payload_bytes(self.size));
        let first = shard.map_or(0, |shard| shard.index() as u64 * length);
        let has_it = self.answered.contains(&number) && part.as_ref().is_none_or(|part| part == range);
        (has_it && !range.is_empty() && range.end <= length).then(|| first + range.start..first + range.end)
    }
}

#[test]
fn every_read_ends_with_exactly_the_wanted_bytes_unless_too_few_pieces_are_reachable() {
    // How often reads have joined, taken, decoded and given up.
    let mut endings = [0; 4];
    let seeds = seeds(3_000, 700);
    let least = seeds.clone().count() / 20;
    for seed in seeds {
        let mut world = World::new(seed);
        let last = world.run().unwrap_or_else(|fault| panic!("seed {seed}: {fault}\n{:?}", world.read));
        assert!(world.is_right(&last), "seed {seed}: {last:?}\n{:?}\nheld: {:?}", world.read, world.held);
        endings[match last {
            Step::Join(_) => 0,
            Step::Take(_) => 1,
            Step::Decode(_) => 2,
            _ => 3,
        }] += 1;
    }
    assert!(endings.iter().all(|count| *count > least), "the schedules are one-sided: {endings:?}");
}
