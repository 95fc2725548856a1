//! Messages on the wire: what comes in is never trusted.

use kepler_catalog::history::{End, Fate, MAX_ENDED, Note, PastVersion};
use kepler_catalog::internals::{Bucket, SPLIT};
use kepler_catalog::message::{
    Audit, Base, Check, CheckPast, Claim, Compare, CompareResponse, Cursor, Division, NamePart, Page,
    PastChecked, Pull, Push, PushResponse, Range, ReadRequest, Recall, RecallResponse, Relay, Release,
    Request, Reserve, Response, Review, ReviewResponse, Survivors, Sync, SyncResponse, Testimony, Vote,
};
use kepler_catalog::seen::Seen;
use kepler_catalog::storage::Stub;
use kepler_testkit::fuzz::encode;
use kepler_testkit::vectors::MESSAGES;
use kepler_testkit::{fuzz, vectors};
use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Context, Dot, Moved, Origin, Version};
use kepler_types::wire::MAX_CALL_BYTES;

use super::net::content;

fn version(sequence: u64) -> Version {
    let origin = Origin { node: "a".parse().unwrap(), generation: 3 };
    Version {
        name: "x/y".parse().unwrap(),
        dot: Dot { origin, sequence },
        context: Context::new((sequence > 1).then(|| Dot { origin, sequence: sequence - 1 })).unwrap(),
        count: sequence,
        content: Some(content(sequence)),
        created_at: UnixMillis(5),
        moved: None,
        by: None,
        history: None,
        first: None,
    }
}

/// One of each kind at least.
fn examples() -> (Vec<Request>, Vec<Response>) {
    let mut seen = Seen::default();
    for sequence in [1, 2, 4] {
        seen.insert(version(sequence).dot);
    }
    let Version { name, dot, .. } = version(1);
    let (dots, versions) = (vec![dot, version(2).dot], vec![version(1), version(2)]);
    let bucket = Bucket::WHOLE.children().nth(3).unwrap();
    let (until, after) = (Some(name.clone()), Some(name.clone()));
    let base = Base::Version(dot);
    let moved = Moved { name: name.clone(), dot, tickets: [("b".parse().unwrap(), 3)].into() };
    let ended = Version { content: None, moved: Some(moved.clone().into()), ..version(2) };
    let ranges =
        vec![Range { until: until.clone(), digest: [1; 16] }, Range { until: None, digest: [2; 16] }];
    let noted = |note: Note| Version { content: None, history: Some(note.into()), ..version(2) };
    let kept = Version { history: Some(Note::Kept.into()), ..version(2) };
    let marker = noted(Note::Marker(Default::default()));
    let ending =
        Version { name: Name::system("ended/a").unwrap(), ..noted(Note::Ends(vec![dot], Fate::Purged)) };
    let ends = [&kept, &marker, &ended].map(|successor| End::of(&version(1), successor)).to_vec();
    let past_versions = vec![
        PastVersion { version: version(1), ends },
        PastVersion { version: marker.clone(), ends: vec![] },
    ];
    let requests = vec![
        Request::Read(ReadRequest {
            roster: 2,
            name: name.clone(),
            known: vec![dot],
            offers: vec![version(2)],
        }),
        Request::Push(Push { roster: None, versions: versions.clone() }),
        Request::Push(Push { roster: Some(3), versions: vec![Version { content: None, ..version(2) }] }),
        Request::Reserve(Reserve {
            roster: 2,
            name: name.clone(),
            attempt: dot,
            base,
            offers: versions.clone(),
            moved: None,
        }),
        Request::Reserve(Reserve {
            roster: 2,
            name: name.clone(),
            attempt: dot,
            base: Base::Absent,
            offers: vec![],
            moved: None,
        }),
        Request::Reserve(Reserve {
            roster: 2,
            name: name.clone(),
            attempt: dot,
            base: Base::Any,
            offers: vec![],
            moved: Some(moved.clone().into()),
        }),
        Request::Vote(Vote { roster: 2, version: version(2), ended: None }),
        Request::Vote(Vote { roster: 2, version: version(2), ended: Some(ended.into()) }),
        Request::Release(Release { name: name.clone(), attempt: dot }),
        Request::Pull(Pull {
            wanted: seen.clone(),
            after: Some(Cursor::Within(name.clone(), Some(version(9).dot))),
        }),
        Request::Pull(Pull { wanted: Seen::default(), after: Some(Cursor::Closed(dot)) }),
        Request::Relay(Relay { versions: versions.clone(), until: "b".parse().unwrap() }),
        Request::Check(Check { dots: dots.clone() }),
        Request::Compare(Compare { buckets: vec![Claim { bucket, digest: [7; 8] }] }),
        Request::Audit(Audit { salt: 9, seen: [3; 16], after: after.clone(), ranges }),
        Request::Recall(Recall { after: after.clone(), until, holds: dots.clone() }),
        Request::Testify(Check { dots: dots.clone() }),
        Request::Sync(Sync { known: seen.clone(), of: ["b".parse().unwrap()].into() }),
        Request::CheckPast(CheckPast { dots: dots.clone(), estimated: vec![dot] }),
        Request::Review(Review { seen: [3; 16], after: Some(dot), until: None, digest: [4; 16] }),
        Request::Push(Push { roster: None, versions: vec![kept.clone(), marker.clone(), ending] }),
    ];
    let database = Some(DatabaseId([5; 16]));
    let stub = Stub { dot, name: Some(name.clone()), by: Some(version(2).dot) };
    let part = NamePart {
        name: name.clone(),
        holds: vec![version(2).dot],
        versions: vec![Version { name: name.clone(), ..version(2) }],
        stubs: vec![stub],
        tombstones: None,
        past: None,
        targets: None,
        last: true,
    };
    let page = Page {
        database,
        closed: dots.clone(),
        names: vec![part.clone()],
        next: Some(Cursor::Name(name)),
        ready: true,
        history: None,
    };
    let names = vec![NamePart { past: Some(past_versions.clone()), ..part.clone() }];
    let history = Page { names, history: Some(true), ..page.clone() };
    let survivors = Survivors {
        holds: dots.clone(),
        versions: versions.clone(),
        superseded: vec![version(3).dot],
        targets: None,
    };
    let targets = Some(vec![Version { name: "z".parse().unwrap(), ..version(4) }]);
    let moved_away = Survivors { targets: targets.clone(), ..survivors.clone() };
    let moves = Page { names: vec![NamePart { targets, ..part.clone() }], ..page.clone() };
    let responses = vec![
        Response::Read(survivors.clone()),
        Response::Pushed(PushResponse { refused: dots.clone() }),
        Response::Reserved,
        Response::Held,
        Response::Gone(survivors),
        Response::Voted,
        Response::Unvoted,
        Response::Done,
        Response::Page(page.clone()),
        Response::NotReady("joining".to_owned()),
        Response::Behind(7),
        Response::Ahead(u64::MAX),
        Response::Invalid("no".to_owned()),
        Response::Superseded(dots.clone()),
        Response::Compared(CompareResponse {
            database,
            answered: 1,
            splits: vec![Division { bucket, digests: vec![9; 8 * SPLIT] }],
            listed: vec![bucket],
            seen: seen.clone(),
        }),
        Response::Audited(vec![0, 15]),
        Response::Recalled(RecallResponse { names: vec![part], gone: dots.clone(), next: after }),
        Response::Testified(Testimony { held: dots.clone(), gone: dots }),
        Response::Synced(SyncResponse { seen, page }),
        Response::Ticket(7),
        Response::PastChecked(PastChecked { ended: vec![dot], past_versions: past_versions.clone() }),
        Response::Reviewed(ReviewResponse { past_versions, cut: Some(dot) }),
        Response::Page(history),
        Response::Read(moved_away),
        Response::Page(moves),
    ];
    (requests, responses)
}

fn encoded() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let (requests, responses) = examples();
    (requests.iter().map(encode).collect(), responses.iter().map(encode).collect())
}

pub(super) fn request(bytes: &[u8]) -> Option<Request> {
    minicbor::decode::<Request>(bytes).ok()?.checked().ok()
}

pub(super) fn response(bytes: &[u8]) -> Option<Response> {
    minicbor::decode::<Response>(bytes).ok()?.checked().ok()
}

/// The number of the variant is the second byte: every one up to the last has an example, and what
/// follows the last is no message.
#[test]
fn there_is_an_example_of_every_kind() {
    let (requests, responses) = encoded();
    for (messages, kinds) in [(&requests, 15), (&responses, 22)] {
        let of: std::collections::BTreeSet<u8> = messages.iter().map(|bytes| bytes[1]).collect();
        assert_eq!(of, (0..kinds).collect());
    }
    let unknown =
        |kind| minicbor::decode::<Request>(&[0x82, kind, 0x81, 0xa0]).unwrap_err().is_unknown_variant();
    assert!(!unknown(14) && unknown(15));
    let unknown =
        |kind| minicbor::decode::<Response>(&[0x82, kind, 0x81, 0xa0]).unwrap_err().is_unknown_variant();
    assert!(!unknown(21) && unknown(22));
}

#[test]
fn messages_survive_the_wire() {
    let (requests, responses) = examples();
    for request in requests {
        assert_eq!(self::request(&encode(&request)), Some(request));
    }
    for response in responses {
        assert_eq!(self::response(&encode(&response)), Some(response));
    }
}

#[test]
fn messages_are_written_and_read_as_recorded() {
    let (requests, responses) = examples();
    let kind = |request: &Request| format!("{request:?}");
    vectors::hold(MESSAGES, "catalog.request", &requests, kind, encode, request);
    let kind = |response: &Response| format!("{response:?}");
    vectors::hold(MESSAGES, "catalog.response", &responses, kind, encode, response);
}

#[test]
fn implausible_messages_are_refused() {
    let mut own = version(3);
    own.dot.sequence = 2; // Supersedes itself.
    let zero = Version { count: 0, ..version(1) };
    let mut huge = version(1);
    huge.dot.sequence = u64::MAX;
    let mut typed = version(1);
    typed.content.as_mut().unwrap().content_type = Some("text/\u{7}".into());
    let marks_a_file = Version { history: Some(Note::Marker(Default::default()).into()), ..version(1) };
    let too_many = Some(Note::Ends(vec![version(1).dot; MAX_ENDED + 1], Fate::Purged).into());
    let ending =
        Version { name: Name::system("ended/a").unwrap(), content: None, history: too_many, ..version(2) };
    for version in [own, zero, huge, typed, marks_a_file, ending] {
        let push = Request::Push(Push { roster: Some(1), versions: vec![version.clone()] });
        assert!(request(&encode(&push)).is_none(), "{version:?}");
        let targets = Some(vec![version.clone()]);
        let part =
            NamePart { targets: targets.clone(), ..NamePart::new(version.name.clone(), vec![], vec![]) };
        let recalled = Response::Recalled(RecallResponse { names: vec![part], ..Default::default() });
        for answer in [Response::Read(Survivors { targets, ..Default::default() }), recalled] {
            assert!(response(&encode(&answer)).is_none(), "{answer:?}");
        }
    }
    let mut seen = Seen::default();
    seen.insert(Dot { sequence: u64::MAX, ..version(1).dot });
    let pull = Request::Pull(Pull { wanted: seen, after: None });
    assert!(request(&encode(&pull)).is_none());
}

#[test]
fn no_bytes_harm_the_parsers() {
    let (requests, responses) = encoded();
    fuzz::harms_neither((&requests, request), (&responses, response), MAX_CALL_BYTES);
}
