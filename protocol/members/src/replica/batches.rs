//! Joins the requests that one transaction has for a member, so that a page of names costs it one message and one commit.
//!
//! A batch is only an envelope. Each request keeps its own answer, and a lost batch is so many lost requests. Nothing waits
//! for a batch to fill, and a single request leaves as it is.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_catalog::Transmit;
use kepler_catalog::message::{self as catalog, encoded_len};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::wire::Unreachable;

use super::message::{CallId, Output, Request, Response};

/// The most bytes of a batch. It then fits on the stream that small requests share.
const REQUEST_BYTES: usize = 60 << 10;

/// The most bytes of the answers to a batch, unless the first alone has more.
const ANSWER_BYTES: usize = 512 << 10;

/// What the requests of one batch have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    to: NodeId,
    /// Reads travel apart, because they need not wait for a commit.
    writes: bool,
    deadline: Duration,
}

/// The catalog's requests on their way out.
pub(super) struct Batches {
    most_requests: usize,
    waiting: BTreeMap<Route, VecDeque<Transmit>>,
    /// The ids in each batch that has no answer yet, under the first of them.
    sent: BTreeMap<u64, Vec<u64>>,
}

impl Batches {
    pub const fn new(most_requests: usize) -> Self {
        Self { most_requests, waiting: BTreeMap::new(), sent: BTreeMap::new() }
    }

    /// Keeps a request for [`Batches::poll`], or returns it if it has to leave alone.
    pub fn add(&mut self, now: Instant, transmit: Transmit) -> Option<Output> {
        let Transmit { to, ref request, deadline, .. } = transmit;
        let route = Route { to, writes: !request.only_reads(), deadline: deadline - now };
        if self.most_requests <= 1 || !request.is_batchable() {
            return Some(alone(route, transmit));
        }
        self.waiting.entry(route).or_default().push_back(transmit);
        None
    }

    /// The next message.
    pub fn poll(&mut self) -> Option<Output> {
        let (route, mut queue) = self.waiting.pop_first()?;
        let count = fitting(queue.iter().take(self.most_requests).map(|one| &one.request), REQUEST_BYTES);
        let mut taken: Vec<Transmit> = queue.drain(..count).collect();
        if !queue.is_empty() {
            self.waiting.insert(route, queue);
        }
        if count == 1 {
            return taken.pop().map(|only| alone(route, only));
        }
        let first = taken[0].id;
        debug_assert!(!self.sent.contains_key(&first), "each pending batch has its own id");
        self.sent.insert(first, taken.iter().map(|one| one.id).collect());
        let request = Request::Batch(taken.into_iter().map(|one| one.request).collect(), None);
        Some(Output::Request { to: route.to, id: CallId::Catalog(first), request, deadline: route.deadline })
    }

    /// Splits the result of a call into the result of each request, by id. The catalog repeats those without an answer.
    pub fn split(
        &mut self,
        id: u64,
        result: Result<Response, Unreachable>,
    ) -> Vec<(u64, Result<catalog::Response, Unreachable>)> {
        let ids = self.sent.remove(&id).unwrap_or_else(|| vec![id]);
        let answers = match result {
            Ok(Response::Catalog(answer, _)) => vec![answer],
            Ok(Response::Batch(answers, _)) => answers,
            Ok(Response::Council(..)) | Err(Unreachable) => Vec::new(),
        };
        let mut answers = answers.into_iter();
        ids.into_iter().map(|id| (id, answers.next().ok_or(Unreachable))).collect()
    }
}

fn alone(Route { to, deadline, .. }: Route, Transmit { id, request, .. }: Transmit) -> Output {
    Output::Request { to, id: CallId::Catalog(id), request: Request::Catalog(request, None), deadline }
}

/// How many of these requests fit into `room` bytes; at least one.
fn fitting<'a>(requests: impl Iterator<Item = &'a catalog::Request>, room: usize) -> usize {
    let mut bytes = 0;
    let fitting = requests.take_while(|request| {
        bytes += encoded_len(request);
        bytes <= room
    });
    fitting.count().max(1)
}

/// Answers the requests of a batch in order, until the answers fill a message.
pub(super) fn answer<E>(
    requests: Vec<catalog::Request>,
    mut answer_one: impl FnMut(catalog::Request) -> Result<catalog::Response, E>,
) -> Result<Response, E> {
    let mut answers = Vec::with_capacity(requests.len());
    let mut bytes = 0;
    for request in requests {
        let answer = match answers.first() {
            Some(first) if Bug::BatchSharesAnswer.is_planted() => catalog::Response::clone(first),
            _ => answer_one(request)?,
        };
        bytes += encoded_len(&answer);
        if bytes > ANSWER_BYTES && !answers.is_empty() {
            break;
        }
        answers.push(answer);
    }
    Ok(Response::Batch(answers, None))
}

#[cfg(test)]
mod tests {
    use kepler_catalog::message::{MAX_BATCH, Push, ReadRequest};
    use kepler_types::wire::Message as _;

    use super::*;

    fn read(name: &str) -> catalog::Request {
        catalog::Request::Read(ReadRequest {
            roster: 1,
            name: name.parse().unwrap(),
            known: vec![],
            offers: vec![],
        })
    }

    fn batches() -> Batches {
        Batches::new(MAX_BATCH)
    }

    /// The number of requests in each message that these leave in.
    fn sizes(batches: &mut Batches, requests: Vec<catalog::Request>) -> Vec<usize> {
        let mut outputs = Vec::new();
        for (id, request) in (0..).zip(requests) {
            let transmit = Transmit { to: "b".parse().unwrap(), id, request, deadline: Instant::ZERO };
            outputs.extend(batches.add(Instant::ZERO, transmit));
        }
        outputs.extend(std::iter::from_fn(|| batches.poll()));
        let size = |output| {
            let Output::Request { request, .. } = output else { panic!("{output:?}") };
            assert!(request.to_bytes().len() <= 64 << 10);
            Request::from_bytes(&request.to_bytes()).unwrap().of_catalog().len()
        };
        outputs.into_iter().map(size).collect()
    }

    #[test]
    fn a_batch_is_limited_in_requests_and_in_bytes() {
        assert_eq!(sizes(&mut batches(), vec![read("a"); MAX_BATCH + 2]), [MAX_BATCH, 2]);
        let long = read(&["n".repeat(250).as_str(); 4].join("/"));
        assert_eq!(sizes(&mut batches(), vec![long; 100]), [60, 40]);
        assert!(
            Request::from_bytes(&Request::Batch(vec![read("a"); MAX_BATCH + 1], None).to_bytes()).is_err()
        );
    }

    #[test]
    fn more_answers_than_a_batch_can_have_are_refused() {
        let answers = |count| Response::Batch(vec![catalog::Response::Voted; count], None).to_bytes();
        assert!(Response::from_bytes(&answers(MAX_BATCH)).is_ok());
        assert!(Response::from_bytes(&answers(MAX_BATCH + 1)).is_err());
    }

    #[test]
    fn reads_do_not_wait_for_writes() {
        let push = catalog::Request::Push(Push { roster: None, versions: vec![] });
        let mixed = vec![read("a"), push, read("b")];
        assert_eq!(sizes(&mut batches(), mixed), [2, 1]);
    }

    #[test]
    fn requests_whose_answers_do_not_fit_count_as_lost() {
        for (bytes, answered) in [(1, 3), (ANSWER_BYTES / 3, 2), (ANSWER_BYTES, 1)] {
            let mut batches = batches();
            sizes(&mut batches, vec![read("a"); 3]);
            let large = catalog::Response::Invalid("x".repeat(bytes));
            let results = batches.split(0, answer(vec![read("a"); 3], |_| Ok(large.clone())));
            let outcomes: Vec<_> = results.iter().map(|(id, result)| (*id, result.is_ok())).collect();
            assert_eq!(outcomes, [0, 1, 2].map(|id| (id, id < answered)));
            assert!(batches.sent.is_empty());
        }
    }
}
