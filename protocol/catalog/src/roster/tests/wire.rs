//! Messages on the wire: what comes in is never trusted.

use std::collections::BTreeMap;

use kepler_testkit::fuzz::encode;
use kepler_testkit::vectors::MESSAGES;
use kepler_testkit::{fuzz, vectors};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::version::{Dot, Origin};
use kepler_types::wire::MAX_CALL_BYTES;

use super::cluster;
use super::world::id;
use crate::roster::council::Peer;
use crate::roster::message::{Answer, MAX_REASON_BYTES, Mark, Question, RING_VERSION, Request, Response};
use crate::roster::paxos::{Ballot, Vote};
use crate::roster::{Change, Constants, DecidedRoster, Entry, Reason, Roster};
use crate::seen::Seen;

fn entry() -> Entry {
    Entry { key: [3; 32], database: DatabaseId([4; 16]), zone: Some("eu".to_owned()), capacity: 1 << 40 }
}

fn asked(question: Question) -> Request {
    let cluster = Some(ClusterId([1; 16]));
    Request { number: 7, cluster, database: DatabaseId([4; 16]), mark: 9, question }
}

/// One of each kind, of a given roster.
fn examples(roster: Roster) -> (Vec<Request>, Vec<Response>) {
    let mut seen = Seen::default();
    for sequence in [1, 2, 4] {
        seen.insert(Dot { origin: Origin { node: id(1), generation: 5 }, sequence });
    }
    let constants = Some(roster.constants);
    let lost = BTreeMap::from([(id(5), entry())]);
    let decided = DecidedRoster {
        roster,
        changed: id(2),
        before: Some(entry()),
        reason: Reason::Lost,
        lost,
        voters_before: None,
    };
    let ballot = Ballot { counter: 6, node: id(1) };
    let change = Change::member(id(2), Some(entry()), Reason::Admitted);
    let (base, floor) = (3, Some(seen.clone()));
    let questions = vec![
        Question::Hello { nonce: u64::MAX },
        Question::Join { entry: entry(), replication_factor: 3, ring_version: RING_VERSION },
        Question::Learn,
        Question::Adopt { decided: decided.clone(), floor: floor.clone() },
        Question::Prepare { base, ballot, change: change.clone() },
        Question::Accept { base, ballot, change: change.clone(), fresh: true },
    ];
    let remembered = Some(Mark { database: DatabaseId([4; 16]), count: 8 });
    let answers = vec![
        Answer::Hello { nonce: 1, remembered, is_unproved: None },
        Answer::Later { why: "busy".to_owned() },
        Answer::Refused { why: "w".repeat(MAX_REASON_BYTES) },
        Answer::Learned { decided, floor },
        Answer::Adopted { confirmation: Some(seen), silent: vec![id(3), id(4)] },
        Answer::Promise { ballot, accepted: Some(Vote { ballot, change }) },
        Answer::Accepted { ballot },
        Answer::Outbid { ballot },
    ];
    let database = DatabaseId([4; 16]);
    let said = |answer| Response { number: 7, constants, members: 3, database, mark: 9, answer };
    (questions.into_iter().map(asked).collect(), answers.into_iter().map(said).collect())
}

/// The examples for a roster with only its founder.
fn small() -> (Vec<Request>, Vec<Response>) {
    examples(founded())
}

/// A change of the redundancy: proposed, accepted and adopted.
fn recoding() -> [Request; 3] {
    let (base, ballot) = (3, Ballot { counter: 6, node: id(1) });
    let change = Change::recode(id(0), Redundancy::Coded(Scheme::FourPlusTwo));
    let decided = DecidedRoster::after(&founded(), &change);
    [
        asked(Question::Prepare { base, ballot, change: change.clone() }),
        asked(Question::Accept { base, ballot, change, fresh: true }),
        asked(Question::Adopt { decided, floor: None }),
    ]
}

fn founded() -> Roster {
    let constants = Constants {
        cluster: ClusterId([1; 16]),
        reference_capacity: 1 << 40,
        replication_factor: 3,
        history: None,
    };
    Roster::new(3, constants, BTreeMap::from([(id(0), entry())]))
}

fn encoded() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let (requests, responses) = small();
    for example in &requests {
        assert_eq!(request(&encode(example)).as_ref(), Some(example));
    }
    for example in &responses {
        assert_eq!(response(&encode(example)).as_ref(), Some(example));
    }
    (requests.iter().map(encode).collect(), responses.iter().map(encode).collect())
}

pub(super) fn request(bytes: &[u8]) -> Option<Request> {
    minicbor::decode::<Request>(bytes).ok()?.checked().ok()
}

pub(super) fn response(bytes: &[u8]) -> Option<Response> {
    minicbor::decode::<Response>(bytes).ok()?.checked().ok()
}

#[test]
fn messages_are_written_and_read_as_recorded() {
    let (mut requests, mut responses) = small();
    requests.extend(recoding());
    let answer = Answer::Hello { nonce: 1, remembered: None, is_unproved: Some(true) };
    responses.push(Response { answer, ..responses[0].clone() });
    let kind = |request: &Request| format!("{:?}", request.question);
    vectors::hold(MESSAGES, "roster.request", &requests, kind, encode, request);
    let kind = |response: &Response| format!("{:?}", response.answer);
    vectors::hold(MESSAGES, "roster.response", &responses, kind, encode, response);
}

#[test]
fn no_bytes_harm_the_parsers() {
    let (requests, responses) = encoded();
    fuzz::harms_neither((&requests, request), (&responses, response), MAX_CALL_BYTES);
}

#[test]
fn what_can_be_parsed_can_be_handled_whoever_it_comes_from() {
    let mut world = cluster(12, 3);
    let roster = world.council(0).roster().unwrap().clone();
    let requests: Vec<Vec<u8>> = examples(roster).0.iter().map(encode).collect();
    let mut handled = 0;
    for (seed, bytes) in fuzz::hostile(&requests, 300, 4_000) {
        if let Some(request) = request(&bytes) {
            let peer = Peer { node: id((seed % 4) as usize), key: [(seed / 4 % 4) as u8; 32] };
            world.step(0, |c, disk, now| c.handle_request(disk, now, peer, request).unwrap());
            handled += 1;
        }
    }
    assert!(handled > 1_000, "only {handled} damaged requests could be parsed");
}

#[test]
fn no_message_exceeds_its_limits() {
    let entry = Entry { zone: Some("z".repeat(64)), ..entry() };
    let join = asked(Question::Join { entry, replication_factor: 3, ring_version: RING_VERSION });
    assert!(request(&encode(&join)).is_none());
    let (_, mut responses) = examples(cluster(12, 3).council(0).roster().unwrap().clone());
    responses[1].answer = Answer::Later { why: "w".repeat(MAX_REASON_BYTES + 1) };
    assert!(response(&encode(&responses[1])).is_none());
}
