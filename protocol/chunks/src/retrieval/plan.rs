//! Chooses the pieces of a read: a copy, the data shards that have the wanted bytes, or any k shards to decode.
//!
//! A plan costs the sum of the times that its new requests would take on their links, queues included. Requests under way
//! cost nothing, so a read keeps its plan until a holder fails or is late.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use kepler_types::fitness::Responsiveness;
use kepler_types::link::Direction::Receive;
use kepler_types::link::HEDGE_AFTER;
use kepler_types::shard::{Redundancy, Shard};

use super::{Answer, Request, Retrieval, Step, forms, needs};
use crate::cluster::Cluster;

/// A cautious estimate of how fast a data shard is rebuilt from parity.
const DECODED_BYTES_PER_SECOND: f64 = 1e9;

/// What a peer's parity shard must save. It moves as many bytes as a data shard, so jitter is no reason to decode.
const PARITY_MUST_SAVE: Duration = Duration::from_millis(50);

/// What asking a suspect costs: it is probably gone.
const SUSPECT_COST: Duration = Duration::from_secs(60);

/// What asking a node costs whose disk may hang.
const HUNG_COST: Duration = Duration::from_secs(30);

/// A link that has delivered nothing for this long may have become faster.
const REMEASURE_AFTER: Duration = Duration::from_secs(600);

/// One set of requests that yields the wanted bytes.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) decodes: bool,
    /// Requests that were sent already.
    sent: Vec<usize>,
    pub(super) new: Vec<Request>,
    cost: Duration,
}

/// The wanted bytes of one piece.
struct Span {
    shard: Option<Shard>,
    range: Range<u64>,
    /// Whether the piece has no other bytes of the chunk.
    is_all: bool,
}

impl Retrieval {
    /// The result, if the answers are enough for one.
    pub(super) fn result(&self) -> Option<Step> {
        let delivered: Vec<usize> = self.numbers(Some(Answer::Delivered)).collect();
        let joined = forms().find_map(|form| {
            let plan = self.plan_parts(form, &delivered, |_| None)?;
            let ranges = self.spans(form)?.into_iter().map(|span| span.range);
            Some(Step::Join(plan.sent.into_iter().zip(ranges).collect()))
        });
        joined.or_else(|| {
            let plan = forms().find_map(|form| self.plan_whole(form, &delivered, &[]))?;
            Some(if plan.decodes { Step::Decode(plan.sent) } else { Step::Take(plan.sent[0]) })
        })
    }

    /// The cheapest plan. Only a `patient` one relies on nodes that have been late.
    pub(super) fn best(&self, cluster: &Cluster<'_>, patient: bool) -> Option<Plan> {
        let is_late = |node| self.asked.iter().any(|asked| asked.is_late && asked.request.holder.0 == node);
        let open = self.numbers(None).filter(|number| patient || !self.asked[*number].is_late);
        let sent: Vec<usize> = self.numbers(Some(Answer::Delivered)).chain(open).collect();
        let holders = self.holders.iter().copied();
        let holders = holders.filter(|(node, _)| cluster.is_reachable(*node) && (patient || !is_late(*node)));
        let priced = |holder, part| {
            let request = Request { holder, part };
            (self.cost(cluster, &request), request)
        };
        let mut whole: Vec<_> = holders.clone().map(|holder| priced(holder, None)).collect();
        whole.sort_by_key(|(cost, request)| (is_late(request.holder.0), *cost));
        let offer = |span: &Span| {
            // A whole piece is checked at both ends, and can be decoded with if another holder fails.
            let part = |node| (node == cluster.me || !span.is_all).then(|| span.range.clone());
            let holders = holders.clone().filter(|(_, shard)| *shard == span.shard);
            holders.map(|holder| priced(holder, part(holder.0))).min_by_key(|(cost, _)| *cost)
        };
        let plans = forms()
            .flat_map(|form| [self.plan_parts(form, &sent, offer), self.plan_whole(form, &sent, &whole)]);
        plans.flatten().min_by_key(|plan| (!plan.new.is_empty(), plan.cost, plan.decodes))
    }

    /// Plans a read of the wanted ranges without decoding. `offer` gives the cheapest new request for a span.
    fn plan_parts(
        &self,
        form: Redundancy,
        sent: &[usize],
        offer: impl Fn(&Span) -> Option<(Duration, Request)>,
    ) -> Option<Plan> {
        let mut plan = Plan::default();
        for span in self.spans(form)? {
            if let Some(number) = sent.iter().find(|number| self.holder_of(**number).1 == span.shard) {
                plan.sent.push(*number);
                continue;
            }
            let (cost, request) = offer(&span)?;
            plan.cost += cost;
            plan.new.push(request);
        }
        Some(plan)
    }

    /// Fetches a whole copy, or k whole shards. `offers` are the possible new requests, the best first.
    fn plan_whole(&self, form: Redundancy, sent: &[usize], offers: &[(Duration, Request)]) -> Option<Plan> {
        let mut plan = Plan { decodes: form.scheme().is_some(), ..Plan::default() };
        // A short range would move many times its bytes. That is worth it only if its holder is as good as late.
        if self.wanted.part.as_ref().is_some_and(|part| part.end - part.start <= self.wanted.size / 2) {
            plan.cost = HEDGE_AFTER;
        }
        let mut taken = BTreeSet::new();
        let mut takes = |Request { holder: (_, shard), part }: &Request| {
            let is_excluded = shard.is_some_and(|shard| self.excluded == Some(shard.index()));
            let fits = part.is_none() && Redundancy::of(*shard) == form && !is_excluded;
            fits && taken.len() < needs(form) && taken.insert(*shard)
        };
        plan.sent.extend(sent.iter().filter(|number| takes(&self.asked[**number].request)));
        for (cost, request) in offers.iter().filter(|(_, request)| takes(request)) {
            plan.cost += *cost;
            plan.new.push(request.clone());
        }
        (plan.sent.len() + plan.new.len() == needs(form)).then_some(plan)
    }

    fn cost(&self, cluster: &Cluster<'_>, request: &Request) -> Duration {
        let (node, shard) = request.holder;
        let bytes = request.bytes(self.wanted.size);
        let is_parity = shard.is_some_and(|shard| shard.index() >= shard.scheme().data());
        if node == cluster.me && self.avoids_own_disk {
            return HUNG_COST;
        }
        if node == cluster.me {
            // Background work is throttled, so it prefers any local piece.
            let decoded = if is_parity && !self.wanted.is_background { bytes } else { 0 };
            return Duration::from_secs_f64(decoded as f64 / DECODED_BYTES_PER_SECOND);
        }
        let link = (cluster.link)(node);
        let half = link.half(Receive);
        let is_measured =
            link.rate(Receive).and(half.moved).is_some_and(|at| cluster.now.since(at) < REMEASURE_AFTER);
        // One data shard at a time counts as a single byte on an unmeasured link, which would else never be tried.
        let is_trial = shard.is_some() && !is_parity && !is_measured && half.queued == 0;
        let sickness = match cluster.responsiveness(node) {
            // The link's own figures show how much slower it is.
            Responsiveness::Prompt | Responsiveness::Slower | Responsiveness::SlowerAndLagging => {
                Duration::ZERO
            }
            Responsiveness::Lagging => HEDGE_AFTER,
            Responsiveness::Unfit => HUNG_COST,
            Responsiveness::Unreached => SUSPECT_COST,
        };
        sickness
            + link.read_time(cluster.now, if is_trial { 1 } else { bytes })
            + if is_parity { PARITY_MUST_SAVE } else { Duration::ZERO }
            + if cluster.is_suspect(node) { SUSPECT_COST } else { Duration::ZERO }
    }

    /// The requests with this answer; with `None` the open ones.
    fn numbers(&self, answer: Option<Answer>) -> impl Iterator<Item = usize> {
        (0..self.asked.len()).filter(move |number| self.asked[*number].answer == answer)
    }

    /// Where the wanted bytes lie in the pieces of one form.
    fn spans(&self, form: Redundancy) -> Option<Vec<Span>> {
        let size = self.wanted.size;
        let wanted = self.wanted.part.clone()?;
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
