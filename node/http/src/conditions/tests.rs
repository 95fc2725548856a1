use proptest::prelude::*;
use warp::http::{HeaderName, HeaderValue};

use super::*;
use crate::headers::{http_date, is_media_type};

fn headers(pairs: &[(HeaderName, &str)]) -> HeaderMap {
    let mut map = HeaderMap::new();
    for (name, value) in pairs {
        map.append(name, HeaderValue::from_str(value).unwrap());
    }
    map
}

#[test]
fn lists_of_tags_are_read_as_one_and_malformed_ones_refused() {
    let verdict = |name: HeaderName, lines: &[&str], tag: &str| {
        let pairs: Vec<_> = lines.iter().map(|line| (name.clone(), *line)).collect();
        of_read(&headers(&pairs), &etag(tag), UnixMillis(0), None).ok()
    };
    let serve = Some(Verdict::Serve { range: true });
    for list in [&["\"a\" , W/\"b,c\""][..], &["\"a\"", "W/\"b,c\""], &[",\"a\",,W/\"b,c\","]] {
        assert_eq!(verdict(header::IF_MATCH, list, "a"), serve);
        assert_eq!(verdict(header::IF_MATCH, list, "b,c"), Some(Verdict::Failed), "a weak tag");
        assert_eq!(verdict(header::IF_NONE_MATCH, list, "b,c"), Some(Verdict::NotModified));
        assert_eq!(verdict(header::IF_NONE_MATCH, list, "d"), serve);
    }
    assert_eq!(verdict(header::IF_MATCH, &["*"], "a"), serve);
    for bad in ["a", "\"a", "\"a\"b", "\"a\" \"b\"", "w/\"a\"", "", ",", "*, \"a\"", "\"é\""] {
        assert_eq!(verdict(header::IF_NONE_MATCH, &[bad], "a"), None, "{bad:?}");
    }
}

#[test]
fn a_range_applies_only_to_the_version_that_if_range_names() {
    for (validator, range) in
        [("\"a\"", true), ("W/\"a\"", false), ("a", false), (&http_date(UnixMillis(0)), false)]
    {
        let verdict = of_read(&headers(&[(header::IF_RANGE, validator)]), &etag("a"), UnixMillis(0), None);
        assert_eq!(verdict.unwrap(), Verdict::Serve { range }, "{validator}");
    }
}

#[test]
fn a_range_may_reach_beyond_the_file() {
    for text in ["bytes=-11", "bytes=0-99999999999999999999", "BYTES=0 - 10"] {
        assert_eq!(range(text, 10), Some(Some(0..10)), "{text}");
    }
}

#[test]
fn a_date_hides_no_later_write() {
    let at = |written, now| {
        last_modified(UnixMillis(written), UnixMillis(now))
            .map(|date| UnixMillis::from(SystemTime::from(date)).0 / 1000)
    };
    // Nothing is told of a file while its second goes on: another may be written in it. Later it is always the same.
    assert_eq!([at(5_000, 5_000), at(5_999, 5_999), at(5_000, 5_999), at(5_000, 4_000)], [None; 4]);
    assert_eq!([at(5_999, 6_000), at(5_000, 6_000), at(5_000, 9_999)], [Some(5); 3]);
    let since = |text: &str| headers(&[(header::IF_MODIFIED_SINCE, text)]);
    let same = since(&http_date(UnixMillis(5_000)));
    assert_eq!(of_read(&same, &etag("a"), UnixMillis(5_500), None).unwrap(), Verdict::NotModified);
    // A member whose clock is behind wrote another version.
    assert_eq!(of_read(&same, &etag("b"), UnixMillis(4_500), None).unwrap(), Verdict::Serve { range: true });
    // There never was another version.
    let now = Some(UnixMillis(7_000));
    assert_eq!(of_read(&same, &etag("b"), UnixMillis(4_500), now).unwrap(), Verdict::NotModified);
    assert_eq!(of_read(&same, &etag("b"), UnixMillis(6_000), now).unwrap(), Verdict::Serve { range: true });
    // The date is in the future.
    assert_eq!(
        of_read(&same, &etag("b"), UnixMillis(3_000), Some(UnixMillis(4_999))).unwrap(),
        Verdict::Serve { range: true }
    );
}

#[test]
fn dates_are_read_in_each_of_their_forms() {
    let parse = |text| date::<IfModifiedSince>(&headers(&[(header::IF_MODIFIED_SINCE, text)]));
    for text in [
        "Sun, 06 Nov 1994 08:49:37 GMT",
        "Sunday, 06-Nov-94 08:49:37 GMT",
        "Sun Nov  6 08:49:37 1994",
        " Sun, 06 Nov 1994 08:49:37 GMT ",
    ] {
        assert_eq!(parse(text), Some(784_111_777), "{text}");
    }
    for text in
        ["", "yesterday", "Sat, 31 Feb 2026 00:00:00 GMT", "Sun, 06 Nov 1994 24:00:00 GMT", "784111777"]
    {
        assert_eq!(parse(text), None, "{text}");
    }
}

proptest! {
    #[test]
    fn any_range_is_within_the_file_or_refused(text in "[a-z]{0,5}=?[0-9, -]{0,25}|\\PC{0,30}|bytes=[0-9]{0,22}-[0-9]{0,22}", size in prop_oneof![0..100u64, any::<u64>()]) {
        if let Some(Some(part)) = range(&text, size) {
            prop_assert!(part.start < part.end && part.end <= size);
        }
    }

    #[test]
    fn a_range_selects_what_slicing_selects(size in 0..60u64, first in 0..70u64, last in 0..70u64) {
        let bytes: Vec<u64> = (0..size).collect();
        let pick = |text: String| match range(&text, size) {
            Some(Some(part)) => bytes[part.start as usize..part.end as usize].to_vec(),
            Some(None) => panic!("{text} is a range"),
            None => vec![],
        };
        let inside = |wanted: &dyn Fn(u64) -> bool| bytes.iter().copied().filter(|b| wanted(*b)).collect::<Vec<_>>();
        prop_assert_eq!(pick(format!("bytes={first}-{last}")), inside(&|b| b >= first && b <= last));
        prop_assert_eq!(pick(format!("bytes={first}-")), inside(&|b| b >= first));
        prop_assert_eq!(pick(format!("bytes=-{last}")), inside(&|b| b + last >= size));
    }

    #[test]
    fn no_condition_makes_the_parsers_panic(text in "[A-Z][a-z]{2}, [0-9]{1,3} (Jan|Feb|Dec|X) [0-9]{1,21} [0-9:]{0,12} GMT|[Wa/\",*]{0,12}|[ -~]{0,40}") {
        for name in [header::IF_MATCH, header::IF_NONE_MATCH, header::IF_RANGE, header::IF_MODIFIED_SINCE, header::IF_UNMODIFIED_SINCE] {
            drop(of_read(&headers(&[(name, &text)]), &etag("a"), UnixMillis(0), None));
        }
    }
}

#[test]
fn no_bytes_harm_what_reads_headers() {
    let examples =
        ["bytes=0-1", "bytes=-18446744073709551615", "W/\"a\", \"b.0000000000000001.2\"", "text/plain; a=b"];
    let examples = examples.map(|text| text.as_bytes().to_vec());
    let (mut ranges, mut lists) = (0, 0);
    kepler_testkit::fuzz::bears_anything(&examples, 1 << 15, 2_000, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        for size in [0, 1, 1 << 40, u64::MAX] {
            if let Some(Some(part)) = range(&text, size) {
                assert!(part.start < part.end && part.end <= size, "{text:?} of {size}");
                ranges += 1;
            }
        }
        let _ = is_media_type(&text);
        if let Ok(value) = HeaderValue::from_bytes(bytes) {
            let headers = HeaderMap::from_iter([(header::IF_MATCH, value)]);
            if let Ok(Some(found)) = tags(&headers, &header::IF_MATCH) {
                let _ = (found.matches_strongly("a"), only_version(&found));
                lists += 1;
            }
        }
    });
    assert!(ranges > 1_000 && lists > 100, "only {ranges} ranges and {lists} lists of tags were understood");
}
