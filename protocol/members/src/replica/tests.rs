//! Validation of untrusted input at the entry point of `/kepler/catalog/1`. The tests of catalog and roster cover every
//! kind of message. These cover the checks that the entry point must call.

mod databases;
mod pages;
mod world;

use kepler_catalog::message::{CompareResponse, NamePart, Page, Push};
use kepler_catalog::roster;
use kepler_catalog::roster::Entry;
use kepler_catalog::roster::message::{Answer, Mark, Question, RING_VERSION};
use kepler_testkit::vectors::MESSAGES;
use kepler_testkit::{fuzz, vectors};
use kepler_types::identity::DatabaseId;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Context, Dot, Origin, Version};
use kepler_types::wire::{MAX_CALL_BYTES, Message};

use super::*;

fn version(sequence: u64) -> Version {
    Version {
        name: "x/y".parse().unwrap(),
        dot: Dot { origin: Origin { node: "a".parse().unwrap(), generation: 3 }, sequence },
        context: Context::default(),
        count: 1,
        content: None,
        created_at: UnixMillis(5),
        moved: None,
        by: None,
        history: None,
        first: None,
    }
}

fn pushed(version: Version) -> Request {
    Request::Catalog(catalog::message::Request::Push(Push { roster: Some(1), versions: vec![version] }), None)
}

fn batch(version: Version) -> Request {
    Request::Batch(pushed(version).of_catalog().to_vec(), None)
}

fn voted() -> Response {
    Response::Batch(vec![catalog::message::Response::Voted], None)
}

fn joining(zone: &str) -> Request {
    let zone = Some(zone.to_owned());
    let entry = Entry { key: [3; 32], database: DatabaseId([4; 16]), zone, capacity: 1 };
    let question = Question::Join { entry, replication_factor: 3, ring_version: RING_VERSION };
    let database = DatabaseId([4; 16]);
    Request::Council(roster::message::Request { number: 7, cluster: None, database, mark: 9, question }, None)
}

fn page(version: Version) -> Response {
    let (name, dot) = (version.name.clone(), version.dot);
    let part = NamePart::new(name, vec![dot], vec![version]);
    let database = Some(DatabaseId([5; 16]));
    let page =
        Page { database, closed: vec![dot], names: vec![part], next: None, ready: true, history: None };
    Response::Catalog(catalog::message::Response::Page(page), None)
}

fn compared() -> Response {
    let mut seen = Seen::default();
    for sequence in [1, 2, 4] {
        seen.insert(version(sequence).dot);
    }
    let compared = CompareResponse { database: None, answered: 1, splits: vec![], listed: vec![], seen };
    Response::Catalog(catalog::message::Response::Compared(compared), None)
}

fn later(why: &str) -> Response {
    let (database, answer) = (DatabaseId([4; 16]), Answer::Later { why: why.to_owned() });
    let response =
        roster::message::Response { number: 7, constants: None, members: 3, database, mark: 9, answer };
    Response::Council(response, None)
}

fn encoded() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let requests = [pushed(version(1)), joining("eu"), batch(version(1))];
    let responses = [page(version(1)), compared(), later("busy"), voted()];
    (requests.map(|r| r.to_bytes()).into(), responses.map(|r| r.to_bytes()).into())
}

fn request(bytes: &[u8]) -> Option<Request> {
    Request::from_bytes(bytes).ok()
}

fn response(bytes: &[u8]) -> Option<Response> {
    Response::from_bytes(bytes).ok()
}

#[test]
fn each_message_says_whether_it_is_of_the_catalog_or_the_council() {
    let mark = Some(Mark { database: DatabaseId([4; 16]), count: 9 });
    let marked = Request::Batch(batch(version(1)).of_catalog().to_vec(), mark);
    let requests = [pushed(version(1)), joining("eu"), batch(version(1)), marked];
    let (kind, read) = (|r: &Request| format!("{r:?}"), |bytes: &[u8]| Request::from_bytes(bytes).ok());
    vectors::hold(MESSAGES, "replica.request", &requests, kind, Request::to_bytes, read);
    let marked = Response::Batch(vec![catalog::message::Response::Voted], mark);
    let responses = [page(version(1)), later("busy"), voted(), marked];
    let (kind, read) = (|r: &Response| format!("{r:?}"), |bytes: &[u8]| Response::from_bytes(bytes).ok());
    vectors::hold(MESSAGES, "replica.response", &responses, kind, Response::to_bytes, read);
}

#[test]
fn no_bytes_make_the_entry_point_panic_or_linger() {
    let (requests, responses) = encoded();
    let both = [requests.clone(), responses.clone()].concat();
    fuzz::bears_anything(&both, MAX_CALL_BYTES + 1, 2_000, |bytes| (request(bytes), response(bytes)));
    fuzz::is_quick_with_much(&requests, MAX_CALL_BYTES, request);
    fuzz::is_quick_with_much(&responses, MAX_CALL_BYTES, response);
}

#[test]
fn the_entry_point_reserves_nothing_by_a_declared_length() {
    let (requests, responses) = encoded();
    fuzz::trusts_no_length(&requests, request);
    fuzz::trusts_no_length(&responses, response);
}

#[test]
fn the_entry_point_ignores_fields_of_later_versions() {
    let (requests, responses) = encoded();
    fuzz::ignores_later_fields(&requests, request);
    fuzz::ignores_later_fields(&responses, response);
}

#[test]
fn the_entry_point_refuses_what_catalog_and_council_would() {
    let huge = version(u64::MAX);
    assert!(request(&pushed(huge.clone()).to_bytes()).is_none());
    assert!(request(&batch(huge.clone()).to_bytes()).is_none());
    assert!(request(&joining(&"z".repeat(64)).to_bytes()).is_none());
    assert!(response(&page(huge).to_bytes()).is_none());
    assert!(response(&later(&"w".repeat(513)).to_bytes()).is_none());
    // What follows a message is ignored, but no call is longer than that.
    let mut long = pushed(version(1)).to_bytes();
    long.resize(MAX_CALL_BYTES, 0);
    assert!(request(&long).is_some());
    long.push(0);
    assert!(request(&long).is_none());
}

#[test]
fn a_question_expires_with_its_sender_and_a_push_does_not() {
    let is_expired = |request, secs| {
        let from = council::Peer { node: "a".parse().unwrap(), key: [1; 32] };
        Input::Request { from, token: 0, request: Request::Catalog(request, None) }
            .is_expired(Duration::from_secs(secs))
    };
    let pull =
        catalog::message::Request::Pull(catalog::message::Pull { wanted: Seen::default(), after: None });
    assert!(!is_expired(pull.clone(), 10));
    assert!(is_expired(pull, 11));
    assert!(!is_expired(
        catalog::message::Request::Push(Push { roster: None, versions: vec![version(1)] }),
        11
    ));
}
