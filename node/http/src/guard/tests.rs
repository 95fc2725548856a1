use proptest::prelude::*;
use warp::http::{HeaderValue, Request};

use super::*;

fn check_one(version: Version, pairs: &[(&'static str, &str)], local: &str) -> Result<Arrival, Failure> {
    let (mut head, ()) = Request::get("/v1/ring").version(version).body(()).unwrap().into_parts();
    for (name, value) in pairs {
        head.headers.append(*name, HeaderValue::from_str(value).unwrap());
    }
    let config = Config { hosts: vec!["kepler.example".parse().unwrap()], ..Config::default() };
    let ends = Endpoints { local: local.parse().unwrap(), peer: "192.0.2.1".parse().unwrap(), is_tls: false };
    let resource = Resource::of("/v1/ring");
    let arrival = check(&mut head, resource, ends, &config, None)?;
    check_browser(&head.headers, resource, arrival).map(|()| arrival)
}

#[test]
fn the_address_that_the_client_connected_to_is_ours() {
    let host = [("host", "192.0.2.7:3000")];
    for (local, is_known) in [("192.0.2.7", true), ("::ffff:192.0.2.7", true), ("192.0.2.8", false)] {
        assert_eq!(check_one(Version::HTTP_11, &host, local).unwrap().is_known_host, is_known, "{local}");
    }
}

#[test]
fn before_http_1_1_there_may_be_no_host_but_then_no_origin_is_ours() {
    assert!(check_one(Version::HTTP_10, &[], "127.0.0.1").is_ok());
    let page = check_one(Version::HTTP_10, &[("origin", "http://localhost")], "127.0.0.1");
    assert_eq!(page.unwrap_err().kind(), "foreign-origin");
}

proptest! {
    #[test]
    fn no_host_or_origin_gets_past_by_its_spelling(
        host in "[a-z0-9.:@\\[\\]/-]{0,20}",
        origin in "(https?://)?[a-z0-9.:@\\[\\]/-]{0,20}",
    ) {
        // The dot keeps it from being localhost or an address by chance.
        let foreign = format!("{host}.evil.test");
        let arrival = check_one(Version::HTTP_11, &[("host", &foreign)], "127.0.0.1");
        prop_assert!(!arrival.is_ok_and(|arrival| arrival.is_known_host));
        let pairs = [("host", "localhost"), ("origin", &origin)];
        let passed = check_one(Version::HTTP_11, &pairs, "127.0.0.1").is_ok();
        prop_assert!(!passed, "{}", origin);
    }
}
