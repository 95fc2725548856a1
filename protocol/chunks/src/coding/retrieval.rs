//! Which pieces a reader asks for.
//!
//! A read begins with a guess of the holders. It fetches the wanted bytes from the data shards or from a copy, which needs no
//! decoding. A miss leads to a lookup. If a holder is slow or has failed, any k shards of one scheme are fetched instead.
//!
//! A lookup is no snapshot: during a conversion it can see the new owners before they have their shards and the old ones after
//! they have released their copies. So a read gives up only after two lookups in a row have found too little.

use std::collections::BTreeSet;
use std::ops::Range;

use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme, Shard};

/// The most lookups of one read.
const MAX_LOOKUPS: u8 = 4;

/// A node with the shard that it holds; `None` stands for a whole copy.
pub type Holder = (NodeId, Option<Shard>);

/// What to fetch from a holder, which may be this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The node and its piece.
    pub holder: Holder,
    /// The bytes of the piece, unless all of it is wanted.
    pub part: Option<Range<u64>>,
}

/// What the reader does next. Requests are numbered from zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this request, and report how it ends.
    Ask(usize, Request),
    /// Ask the members which pieces they hold; then [`Retrieval::handle_holders`].
    LookUp,
    /// Wait for an answer.
    Wait,
    /// The wanted bytes are these ranges of the pieces of these requests, in this order.
    Join(Vec<(usize, Range<u64>)>),
    /// The answer to this request is the whole chunk.
    Take(usize),
    /// The answers to these requests are k distinct shards.
    Decode(Vec<usize>),
    /// Too few pieces can be had.
    GiveUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Answered,
    Open,
    Failed,
}

/// One way to the wanted bytes.
#[derive(Debug, Default)]
struct Plan {
    decodes: bool,
    /// Requests that were sent already.
    sent: Vec<usize>,
    new: Vec<Request>,
    /// The share of the chunk that the new requests fetch from other nodes, in eighths.
    cost: usize,
}

/// The read of one chunk, or of a part of it. Call [`Retrieval::poll`] until it returns a result.
#[derive(Clone, Debug)]
pub struct Retrieval {
    me: NodeId,
    /// The chunk's size and the wanted bytes; `None` if the whole chunk is to be verified against its CID.
    part: Option<(u64, Range<u64>)>,
    /// The pieces that may be asked for, the best first.
    holders: Vec<Holder>,
    requests: Vec<(Request, State)>,
    /// Nodes that are relied on only if there is no other way.
    slow: BTreeSet<NodeId>,
    /// Pieces that are not asked for again.
    failed: BTreeSet<Holder>,
    /// The index that is left out because decoding has failed.
    excluded: Option<usize>,
    /// Whether a piece was missing since the last lookup.
    is_stale: bool,
    is_looking: bool,
    lookups: u8,
    /// The lookups since the last request.
    fruitless: u8,
}

impl Retrieval {
    /// Begins a read. `holders` are the known or guessed pieces, those on the fastest links first.
    pub fn new(me: NodeId, part: Option<(u64, Range<u64>)>, holders: Vec<Holder>) -> Self {
        let mut retrieval = Self {
            me,
            part,
            holders: Vec::new(),
            requests: Vec::new(),
            slow: BTreeSet::new(),
            failed: BTreeSet::new(),
            excluded: None,
            is_stale: false,
            is_looking: false,
            lookups: 0,
            fruitless: 0,
        };
        retrieval.handle_holders(holders);
        retrieval
    }

    /// A lookup has found these pieces, those on the fastest links first.
    pub fn handle_holders(&mut self, mut holders: Vec<Holder>) {
        let is_parity = |shard: Shard| shard.index() >= shard.scheme().data();
        holders.retain(|holder| !self.failed.contains(holder));
        holders.sort_by_key(|(node, shard)| (*node != self.me, shard.is_some_and(is_parity)));
        (self.holders, self.is_stale, self.is_looking) = (holders, false, false);
    }

    /// A request has its bytes.
    pub fn handle_answer(&mut self, number: usize) {
        self.requests[number].1 = State::Answered;
    }

    /// The node answered that it has no intact piece of that id.
    pub fn handle_missing(&mut self, number: usize) {
        self.end(number);
        self.is_stale = true;
    }

    /// The node did not answer or refused.
    pub fn handle_failure(&mut self, number: usize) {
        let holder = self.end(number);
        self.failed.insert(holder);
    }

    /// A node is late, or is expected to be. What it delivers still counts.
    pub fn handle_slow(&mut self, node: NodeId) {
        self.slow.insert(node);
    }

    /// A piece belongs to a chunk of another size than the expected one, so only the whole chunk will do.
    pub fn handle_other_size(&mut self) {
        self.part = None;
    }

    /// The shards of [`Step::Decode`] did not give the chunk, so one of them is wrong. Each index is left out in turn.
    pub fn handle_undecodable(&mut self, scheme: Scheme) {
        let next = self.excluded.map_or(0, |index| index + 1);
        self.excluded = Some(next);
        if next >= scheme.width() {
            let is_of_scheme = |(_, shard): &Holder| shard.is_some_and(|shard| shard.scheme() == scheme);
            self.requests
                .iter_mut()
                .filter(|(request, _)| is_of_scheme(&request.holder))
                .for_each(|(_, state)| *state = State::Failed);
            self.failed.extend(self.holders.extract_if(.., |holder| is_of_scheme(holder)));
        }
    }

    /// The bytes that [`Step::Decode`] has to give; `None` for the whole chunk, verified against its CID.
    pub fn part(&self) -> Option<Range<u64>> {
        self.part.as_ref().map(|(_, part)| part.clone())
    }

    /// The node that a request went to.
    pub fn holder_of(&self, number: usize) -> NodeId {
        self.requests[number].0.holder.0
    }

    /// The other nodes whose pieces were not asked for.
    pub fn spare(&self) -> impl Iterator<Item = NodeId> {
        let is_asked = |holder: &Holder| self.requests.iter().any(|(request, _)| request.holder == *holder);
        self.holders
            .iter()
            .filter(move |holder| holder.0 != self.me && !is_asked(holder))
            .map(|(node, _)| *node)
    }

    /// The next step.
    pub fn poll(&mut self) -> Step {
        if let Some(result) = self.result() {
            return result;
        }
        let prompt = self.best(false);
        let is_direct = prompt.as_ref().is_some_and(|plan| !plan.decodes);
        let awaits_lookup = self.is_stale && !is_direct;
        if !self.is_looking
            && self.lookups < MAX_LOOKUPS
            && (awaits_lookup || prompt.is_none() && self.lookups == 0)
        {
            return self.look_up();
        }
        if self.is_looking && awaits_lookup {
            return Step::Wait;
        }
        match prompt.or_else(|| self.best(true)).map(|plan| plan.new.into_iter().next()) {
            Some(Some(request)) => {
                self.fruitless = 0;
                self.requests.push((request.clone(), State::Open));
                Step::Ask(self.requests.len() - 1, request)
            }
            Some(None) => Step::Wait,
            None if self.is_looking => Step::Wait,
            None if self.fruitless < 2 && self.lookups < MAX_LOOKUPS => self.look_up(),
            None => Step::GiveUp,
        }
    }

    fn look_up(&mut self) -> Step {
        (self.is_looking, self.lookups, self.fruitless) = (true, self.lookups + 1, self.fruitless + 1);
        Step::LookUp
    }

    fn end(&mut self, number: usize) -> Holder {
        let (request, state) = &mut self.requests[number];
        *state = State::Failed;
        self.holders.retain(|holder| *holder != request.holder);
        request.holder
    }

    /// The result, if the answers are enough for one.
    fn result(&self) -> Option<Step> {
        let is_answered = |plan: &Plan| {
            plan.new.is_empty() && plan.sent.iter().all(|number| self.requests[*number].1 == State::Answered)
        };
        let joined = forms().find_map(|form| {
            let plan = self.plan_parts(form, true).filter(is_answered)?;
            let ranges = self.spans(form)?.into_iter().map(|span| span.range);
            Some(Step::Join(plan.sent.into_iter().zip(ranges).collect()))
        });
        joined.or_else(|| {
            let plan = forms().find_map(|form| self.plan_whole(form, true).filter(is_answered))?;
            Some(if plan.decodes { Step::Decode(plan.sent) } else { Step::Take(plan.sent[0]) })
        })
    }

    /// The cheapest plan. Only a `patient` one relies on slow nodes.
    fn best(&self, patient: bool) -> Option<Plan> {
        let plans = forms().flat_map(|form| [self.plan_parts(form, patient), self.plan_whole(form, patient)]);
        plans.flatten().min_by_key(|plan| (plan.decodes, plan.cost))
    }

    /// Reads the wanted bytes from where they lie.
    fn plan_parts(&self, form: Redundancy, patient: bool) -> Option<Plan> {
        let mut plan = Plan::default();
        for Span { shard, range, is_all } in self.spans(form)? {
            if let Some(number) =
                self.usable(patient).into_iter().find(|number| self.shard_of(*number) == shard)
            {
                plan.sent.push(number);
                continue;
            }
            let holder = self.askable(patient).find(|holder| holder.1 == shard)?;
            // A whole piece is checked at both ends, and can be decoded with if another holder fails.
            let part = (holder.0 == self.me || !is_all).then_some(range);
            self.add(&mut plan, form, Request { holder, part });
        }
        Some(plan)
    }

    /// Fetches a whole copy, or k whole shards.
    fn plan_whole(&self, form: Redundancy, patient: bool) -> Option<Plan> {
        let mut plan = Plan { decodes: form.scheme().is_some(), ..Plan::default() };
        let mut taken = BTreeSet::new();
        let mut takes = |shard: Option<Shard>| {
            let is_excluded = shard.is_some_and(|shard| self.excluded == Some(shard.index()));
            Redundancy::of(shard) == form && !is_excluded && taken.len() < needs(form) && taken.insert(shard)
        };
        for number in self.usable(patient) {
            if self.requests[number].0.part.is_none() && takes(self.shard_of(number)) {
                plan.sent.push(number);
            }
        }
        for holder in self.askable(patient) {
            if takes(holder.1) {
                self.add(&mut plan, form, Request { holder, part: None });
            }
        }
        (plan.sent.len() + plan.new.len() == needs(form)).then_some(plan)
    }

    fn add(&self, plan: &mut Plan, form: Redundancy, request: Request) {
        if request.holder.0 != self.me {
            plan.cost += 8 / needs(form);
        }
        plan.new.push(request);
    }

    fn shard_of(&self, number: usize) -> Option<Shard> {
        self.requests[number].0.holder.1
    }

    /// The requests that a plan can count on, the answered ones first.
    fn usable(&self, patient: bool) -> Vec<usize> {
        let counts = |number: &usize| match &self.requests[*number] {
            (_, State::Answered) => true,
            (request, State::Open) => patient || !self.slow.contains(&request.holder.0),
            (_, State::Failed) => false,
        };
        let mut usable: Vec<usize> = (0..self.requests.len()).filter(counts).collect();
        usable.sort_by_key(|number| self.requests[*number].1);
        usable
    }

    fn askable(&self, patient: bool) -> impl Iterator<Item = Holder> {
        let of =
            move |is_slow| self.holders.iter().filter(move |(node, _)| self.slow.contains(node) == is_slow);
        of(false).chain(of(true).filter(move |_| patient)).copied()
    }

    /// Where the wanted bytes lie in the pieces of one form.
    fn spans(&self, form: Redundancy) -> Option<Vec<Span>> {
        let (size, wanted) = self.part.clone()?;
        let Some(scheme) = form.scheme() else {
            return Some(vec![Span { shard: None, is_all: wanted == (0..size), range: wanted }]);
        };
        let payload = scheme.payload_bytes(size);
        let span = |(shard, range): (Shard, Range<u64>)| {
            let held = payload.min(size.saturating_sub(shard.index() as u64 * payload));
            Span { shard: Some(shard), is_all: range == (0..held), range }
        };
        Some(scheme.spans(size, wanted).map(span).collect())
    }
}

/// The wanted bytes of one piece.
struct Span {
    shard: Option<Shard>,
    range: Range<u64>,
    /// Whether the piece has no other bytes of the chunk.
    is_all: bool,
}

fn forms() -> impl Iterator<Item = Redundancy> {
    [Redundancy::Copies].into_iter().chain(Scheme::ALL.map(Redundancy::Coded))
}

/// How many distinct pieces give the chunk.
fn needs(form: Redundancy) -> usize {
    form.scheme().map_or(1, Scheme::data)
}

fn distinct(holders: &[Holder], form: Redundancy) -> usize {
    let of_form = holders.iter().map(|(_, shard)| *shard).filter(|shard| Redundancy::of(*shard) == form);
    of_form.collect::<BTreeSet<_>>().len()
}

/// Whether these pieces are enough to read the chunk.
pub fn is_readable(holders: &[Holder]) -> bool {
    forms().any(|form| distinct(holders, form) >= needs(form))
}

/// Whether these pieces are shards alone, and no scheme has all of its.
pub fn lacks_shards(holders: &[Holder]) -> bool {
    let is_complete = |form: Redundancy| distinct(holders, form) >= form.scheme().map_or(1, Scheme::width);
    !holders.is_empty() && !forms().any(is_complete)
}

#[cfg(test)]
mod schedules;
#[cfg(test)]
mod tests;
