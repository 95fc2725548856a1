use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::shard::{Redundancy, Scheme};

use super::*;
use crate::Durability;

fn arguments(operation: &'static Operation, target: &str) -> Result<Arguments, InvalidTarget> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    Arguments::parse(operation, path, query)
}

fn parse<E: Endpoint>(target: &str) -> Result<E, InvalidTarget> {
    let operation = OPERATIONS.iter().find(|operation| operation.id == E::OPERATION.id).unwrap();
    E::from_arguments(&arguments(operation, target)?)
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// A valid value for a parameter.
fn example(parameter: &Parameter) -> String {
    match (parameter.kind, parameter.name) {
        (ValueKind::Number | ValueKind::Flag, _) => "1".to_owned(),
        (ValueKind::OneOf(words), _) => words[1].to_owned(),
        (ValueKind::List, _) => "a,b".to_owned(),
        (ValueKind::Text, "cid") => ChunkId::of(Codec::Raw, b"").to_string(),
        (ValueKind::Text, "id" | "after" | "key") => "KPAAAAAAAAAAAAAAAAAA".to_owned(),
        (ValueKind::Text, name) => name.to_owned(),
    }
}

#[test]
fn every_operation_reads_the_target_that_it_writes() {
    for (operation, round_trip) in OPERATIONS.iter().zip(ROUND_TRIPS) {
        let values = operation.parameters.iter().map(|parameter| Some(example(parameter)));
        let target = target::format(operation, values.collect());
        assert!(!target.contains('{'), "{} has no field for a parameter of {target}", operation.id);
        assert_eq!(round_trip(&arguments(operation, &target).unwrap()), Ok(target), "{}", operation.id);
    }
}

#[test]
fn every_declaration_is_in_the_table() {
    let sources = [
        include_str!("access.rs"),
        include_str!("cluster.rs"),
        include_str!("files.rs"),
        include_str!("history.rs"),
        include_str!("offsite.rs"),
        include_str!("oidc.rs"),
        include_str!("second_factor.rs"),
        include_str!("sharing.rs"),
        include_str!("sync.rs"),
        include_str!("writing.rs"),
    ];
    assert_eq!(sources.concat().matches("endpoint! {").count(), OPERATIONS.len());
}

#[test]
fn a_target_leaves_out_what_is_absent_and_escapes_the_rest() {
    assert_eq!(ListFiles::default().target(), "/v1/files");
    assert_eq!(GetArchive::default().target(), "/v1/archive/");
    let list = ListFiles { prefix: Some("a b+c&d=é/".to_owned()), limit: Some(3), ..ListFiles::default() };
    assert_eq!(list.target(), "/v1/files?prefix=a%20b%2Bc%26d%3D%C3%A9/&limit=3");
    let put = PutFile { name: name("a+b/{name} #1?%.txt"), durability: Durability::All, zeros: None };
    assert_eq!(put.target(), "/v1/files/a+b/%7Bname%7D%20%231%3F%25.txt?durability=all");
    assert_eq!(
        LeaveCluster { cancel: false, fewer_copies: true }.target(),
        "/v1/cluster/leave?fewer_copies=1"
    );
    assert_eq!(
        UploadPart { id: "a/{part}".to_owned(), part: 7, zeros: None }.target(),
        "/v1/uploads/a%2F%7Bpart%7D/7"
    );
}

#[test]
fn every_character_of_a_name_survives_a_path_and_a_query() {
    for character in (' '..='~').chain(['é', '日', '\u{2028}', '🙂']) {
        let text = format!("a{character}2F/b{character}c");
        let request = GetFile { as_of: Some(text.clone()), ..GetFile::new(name(&text)) };
        assert!(request.target().bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#'), "{text}");
        assert_eq!(parse(&request.target()), Ok(request));
    }
}

#[test]
fn a_name_in_a_path_is_decoded_once() {
    let decode = |raw: &str| parse::<StatFile>(&format!("/v1/stat/{raw}")).map(|request| request.name);
    for (raw, text) in [
        ("a/b.txt", "a/b.txt"),
        ("a+b", "a+b"),
        ("a%2Bb", "a+b"),
        ("a%20b", "a b"),
        ("a%2520b", "a%20b"),
        ("%E6%97%A5/%e6%9c%ac", "日/本"),
        ("%61", "a"),
        ("a/", "a/"),
        ("a%2Fb%2fc", "a/b/c"),
        ("a%252Fb", "a%2Fb"),
    ] {
        assert_eq!(decode(raw), Ok(name(text)), "{raw}");
    }
    for raw in [
        "",
        "/",
        "a/b//",
        "/a",
        "a//b",
        "a%2F%2Fb",
        "%2fa",
        "a%2F..%2Fb",
        "a/%2e%2e%2fb",
        "%",
        "%4",
        "%zz",
        "%+1",
        "%ff",
        "..",
        "%2e%2e",
        "a/./b",
        "a%00",
        "a%0A",
        "%C2%85",
    ] {
        assert!(matches!(decode(raw), Err(InvalidTarget::Name(_))), "{raw:?}");
    }
}

#[test]
fn a_query_is_read_as_forms_write_it() {
    let list = ListFiles { prefix: Some("a b+".to_owned()), limit: Some(3), ..ListFiles::default() };
    assert_eq!(parse("/v1/files?prefix=a+b%2B&limit=3&"), Ok(list));
    assert_eq!(parse("/v1/verify?all=0"), Ok(VerifyChunks { all: false }));
    assert_eq!(parse("/healthz?anything=%"), Ok(CheckLiveness));
    let put = PutFile { name: name("a"), durability: Durability::Quorum, zeros: None };
    assert_eq!(parse("/v1/files/a"), Ok(put));
}

#[test]
fn every_redundancy_is_listed_and_needs_no_escape_for_its_plus() {
    let all = [Redundancy::Copies].into_iter().chain(Scheme::ALL.map(Redundancy::Coded));
    let ValueKind::OneOf(words) = GetRedundancy::OPERATION.parameters[0].kind else { panic!("not a choice") };
    assert_eq!(all.clone().count(), words.len());
    for (redundancy, word) in all.zip(words) {
        assert_eq!(
            parse(&format!("/v1/cluster/redundancy?to={word}")),
            Ok(GetRedundancy { to: Some(redundancy), ..Default::default() })
        );
    }
}

#[test]
fn a_refusal_names_the_parameter_and_what_is_valid() {
    let refusals = [
        (
            parse::<StatFile>("/v1/stat/a?name=b").err(),
            r#"unknown parameter "name": this call accepts no parameters"#,
        ),
        (
            parse::<PutFile>("/v1/files/a?x=1").err(),
            r#"unknown parameter "x": this call accepts durability, zeros"#,
        ),
        (parse::<PutFile>("/v1/files/a?durability=").err(), "durability must be fast, quorum or all"),
        (parse::<ListFiles>("/v1/files?limit=1&limit=1").err(), "the parameter limit is given twice"),
        (parse::<ListFiles>("/v1/files?limit=%ff").err(), "the query is not percent-encoded UTF-8"),
        (
            parse::<ListFiles>("/v1/files?limit=-1").err(),
            "the parameter limit is not a number from 1 to 1000",
        ),
        (parse::<GetFile>("/v1/files/a?download=true").err(), "the parameter download is neither 0 nor 1"),
        (parse::<DeleteSnapshot>("/v1/snapshots").err(), "the parameter name is missing"),
        (parse::<UploadPart>("/v1/uploads/a/01").err(), "a part number must be from 1 to 10000"),
    ];
    for (refusal, text) in refusals {
        assert_eq!(refusal, Some(InvalidTarget::Parameter(text.to_owned())));
    }
    assert!(matches!(parse::<RevokeKey>("/v1/keys/a"), Err(InvalidTarget::NotFound(_))));
    assert!(matches!(parse::<CompleteUpload>("/v1/uploads/a/b"), Err(InvalidTarget::NotFound(_))));
}
