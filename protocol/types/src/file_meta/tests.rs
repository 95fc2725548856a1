use kepler_testkit::fuzz;

use super::*;

fn attributes(pairs: &[(&str, &str)]) -> Attributes {
    let mut attributes = Attributes::default();
    for (key, value) in pairs {
        attributes.insert(key, *value).unwrap();
    }
    attributes
}

fn read(pairs: &[(&str, &str)]) -> FileMeta {
    FileMeta::of(&attributes(pairs))
}

#[test]
fn attributes_are_written_as_released_versions_wrote_them() {
    for pairs in [
        &[("mode", "644"), ("mtime", "2017-07-14T02:40:00Z")][..],
        &[("link", "../a b"), ("mtime", "1969-12-31T23:59:59.500000000Z")],
        &[("mode", "0")],
        &[],
    ] {
        assert_eq!(read(pairs).to_attributes(), Ok(attributes(pairs)));
    }
}

#[test]
fn writing_replaces_only_the_values_that_are_set() {
    let mut stored = attributes(&[("mode", "644"), ("mtime", "2017-07-14T02:40:00Z"), ("x", "y")]);
    FileMeta { mode: Some(0o600), ..FileMeta::default() }.write(&mut stored).unwrap();
    assert_eq!(stored, attributes(&[("mode", "600"), ("mtime", "2017-07-14T02:40:00Z"), ("x", "y")]));
}

#[test]
fn a_link_has_no_mode_and_a_folder_is_no_link() {
    let stored = attributes(&[("link", "a"), ("mode", "4755")]);
    assert_eq!(FileMeta::of(&stored), FileMeta { kind: Kind::Link(b"a".to_vec()), mode: None, mtime: None });
    let folder = FileMeta { kind: Kind::Folder, mode: Some(0o755), mtime: None };
    assert_eq!(FileMeta::of_kind(Kind::Folder, &stored), folder);
}

#[test]
fn times_of_s3_clients_are_read() {
    for (key, value, time) in [
        ("meta.mtime", "1500000000", Time::new(1_500_000_000, 0)),
        ("meta.mtime", "1500000000.25", Time::new(1_500_000_000, 250_000_000)),
        ("meta.mtime", "1500000000.0000000019", Time::new(1_500_000_000, 1)),
        ("meta.mtime", "-0.25", Time::new(-1, 750_000_000)),
        ("meta.mtime", "2017-07-14T04:40:00.5+02:00", Time::new(1_500_000_000, 500_000_000)),
        (
            "meta.s3cmd-attrs",
            "atime:1/ctime:2/mode:33188/mtime:1500000000/uid:0",
            Time::new(1_500_000_000, 0),
        ),
        ("meta.mc-attrs", "atime:1#2/mtime:1500000000#25/uid:0", Time::new(1_500_000_000, 25)),
        ("meta.mc-attrs", "mtime:1#1000000000", None),
        ("meta.mtime", "1500000000000", None),
        ("meta.mtime", "1e9", None),
        ("meta.mtime", "", None),
    ] {
        assert_eq!(read(&[(key, value)]).mtime, time, "{key}: {value}");
    }
}

#[test]
fn modes_of_s3_clients_are_read_in_their_base_and_masked() {
    for (key, value, mode) in [
        ("meta.mode", "100640", Some(0o640)),
        ("meta.mode", "40750", Some(0o750)),
        ("meta.mode", "106755", Some(0o755)),
        ("meta.mode", "0644", Some(0o644)),
        ("meta.mode", "33261", Some(0o755)),
        ("meta.mode", "36333", Some(0o755)),
        ("meta.mode", "16832", Some(0o700)),
        ("meta.s3cmd-attrs", "gid:0/mode:33152/mtime:1", Some(0o600)),
        ("meta.mc-attrs", "mode:33188", Some(0o644)),
        ("meta.mode", "41471", None),
        ("meta.mode", "120777", None),
        ("meta.mode", "2", None),
        ("meta.mode", "fast", None),
    ] {
        assert_eq!(read(&[(key, value)]).mode, mode, "{key}: {value}");
    }
}

#[test]
fn own_attributes_take_precedence_over_s3_metadata() {
    let own = [("mode", "600"), ("mtime", "2020-01-01T00:00:00Z")];
    assert_eq!(read(&[own[0], own[1], ("meta.mode", "33188"), ("meta.mtime", "1")]), read(&own));
}

#[test]
fn times_before_1970_are_written_and_read_like_others() {
    for (seconds, nanos, text, decimal) in [
        (0, 0, "1970-01-01T00:00:00Z", "0"),
        (-1, 0, "1969-12-31T23:59:59Z", "-1"),
        (-1, 750_000_000, "1969-12-31T23:59:59.750000000Z", "-0.250000000"),
        (-62_167_219_200, 1, "0000-01-01T00:00:00.000000001Z", "-62167219199.999999999"),
        (253_402_300_799, 0, "9999-12-31T23:59:59Z", "253402300799"),
    ] {
        let time = Time::new(seconds, nanos).unwrap();
        assert_eq!(time.to_string(), text);
        assert_eq!(Time::parse(text), Some(time), "{text}");
        assert_eq!(time.to_seconds_string(), decimal);
        assert_eq!(Time::parse_seconds(decimal), Some(time), "{decimal}");
    }
    for bad in ["", "1969", "196\u{fc}-01-01T00:00:00Z", "1969-02-30T00:00:00Z", "0000-01-01T00:00:00+01:00"]
    {
        assert_eq!(Time::parse(bad), None, "{bad}");
    }
}

#[test]
fn any_metadata_that_is_accepted_survives_being_written() {
    let examples =
        ["-1500000000.25", "100644", "mode:33188/mtime:1500000000#25", "2017-07-14T04:40:00+02:00"];
    fuzz::bears_anything(&examples.map(|text| text.as_bytes().to_vec()), 1 << 12, 2_000, |bytes| {
        for key in ["mtime", "mode", "meta.mtime", "meta.mode", "meta.mc-attrs"] {
            let mut stored = Attributes::default();
            if stored.insert(key, bytes).is_ok() {
                let meta = FileMeta::of(&stored);
                assert_eq!(FileMeta::of(&meta.to_attributes().unwrap()), meta);
            }
        }
    });
}

#[test]
fn a_pinned_date_is_told_from_a_writers_own() {
    let date = Time::new(5, 0).unwrap();
    let undated = attributes(&[("mode", "644")]);
    let mut stored = undated.clone();
    pinned::insert(&mut stored, date);
    pinned::insert(&mut stored, Time::new(6, 0).unwrap());
    assert_eq!(FileMeta::of(&stored).mtime, Some(date));
    assert_eq!(pinned::without(&stored), undated);

    let touched = FileMeta { mtime: Time::new(7, 0), ..FileMeta::default() };
    touched.write(&mut stored).unwrap();
    assert_eq!(pinned::remove(&mut stored), None);
    assert_eq!(FileMeta::of(&stored).mtime, touched.mtime);
}

#[test]
fn pinning_leaves_dated_and_full_attributes_unchanged() {
    let filler = "x".repeat(crate::attributes::MAX_BYTES - 40);
    for pair in [("meta.mtime", "1"), ("mtime", "soon"), ("filler", filler.as_str())] {
        let mut stored = attributes(&[pair]);
        pinned::insert(&mut stored, Time::new(5, 0).unwrap());
        assert_eq!(stored, attributes(&[pair]));
    }
}
