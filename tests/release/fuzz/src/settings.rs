//! Parses `kepler.env` and the values of settings. The first byte of an input selects the kind.
#![no_main]

extern crate kepler_types as kepler_protocol;

#[allow(dead_code, reason = "the target opens no file and resolves no name")]
#[path = "../../../../node/base/src/config"]
mod config {
    pub mod host;
    pub mod parse;
    pub mod proxy;
}

#[allow(dead_code, reason = "the target looks up no setting")]
#[path = "../../../../cli/setup/src/settings/syntax.rs"]
mod syntax;

use std::fmt::{Debug, Display};
use std::path::Path;
use std::time::{Duration, SystemTime};

use config::host::{Host, Seed};
use config::parse;
use config::proxy::{PublicUrl, IpNetworks};
use jiff::tz::TimeZone;
use kepler_types::shard::Redundancy;
use kepler_types::time::UnixMillis;
use kepler_types::typed;
use syntax::{SettingsLine, Syntax};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    let text = typed::decode(bytes);
    match kind % 7 {
        0 => check_file(&text, Syntax::Plain),
        1 => check_file(&text, Syntax::Packaged),
        2 => check_assignment(&text),
        3 => check_lists(&text),
        4 => check_addresses(&text),
        5 => check_amounts(&text),
        _ => check_time(&text),
    }
});

/// Saving a file keeps its meaning, and so does rewriting it for systemd.
fn check_file(text: &str, syntax: Syntax) {
    let lines = syntax::parse(text, syntax);
    let saved: String = lines.iter().flat_map(|line| [line.text.as_str(), "\n"]).collect();
    assert!(syntax::parse(&saved, syntax) == lines);
    for variable in lines.iter().filter_map(|line| line.variable.as_ref()) {
        let line = syntax::for_systemd(&variable.name, &variable.value);
        assert_eq!(only_value(&line, Syntax::Packaged), variable.value);
    }
}

/// Any value that can be set is read back in both syntaxes.
fn check_assignment(value: &str) {
    if value.contains(char::is_control) {
        return;
    }
    let line = SettingsLine::assigning("NAME", value);
    assert_eq!(only_value(&line.text, Syntax::Plain), value);
    assert_eq!(only_value(&line.text, Syntax::Packaged), value);
}

fn only_value(text: &str, syntax: Syntax) -> String {
    let mut lines = syntax::parse(text, syntax);
    assert_eq!(lines.len(), 1);
    lines.remove(0).variable.unwrap().value
}

fn check_lists(text: &str) {
    for entry in typed::entries(text).into_iter().chain(typed::file_entries(text)) {
        assert!(!entry.is_empty());
        assert!(!entry.contains([',', '\n', '\r']));
    }
    let home = Some(Path::new("/home/a"));
    let folders = typed::folders(text, home).unwrap_or_default();
    for path in folders.into_iter().chain(typed::path(text, home)) {
        let path = path.to_str().unwrap();
        assert!(!path.is_empty());
        assert!(!path.starts_with('~'));
        assert!(!path.contains(char::is_control));
    }
}

fn check_addresses(text: &str) {
    check_printing(text, |text| text.parse::<Host>().ok());
    check_printing(text, |text| text.parse::<Seed>().ok());
    check_printing(text, |text| PublicUrl::parse(text).ok());
    _ = PublicUrl::parse_list(text);
    _ = IpNetworks::parse(text);
}

fn check_amounts(text: &str) {
    check_printing(text, typed::size);
    check_printing(text, |text| text.parse::<Redundancy>().ok());
    if let Ok(retention) = typed::retention(text) {
        assert_eq!(typed::duration(text), Ok(retention));
    }
    let bounds = 1..=86_400;
    if let Ok(seconds) = parse::duration(text, Duration::from_secs(1), bounds.clone()) {
        assert!(bounds.contains(&seconds));
    }
}

fn check_time(text: &str) {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_772_366_400);
    let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    _ = typed::time_in(text, now, &zone);
    if let Ok(time) = text.parse::<UnixMillis>() {
        assert!(time.to_string().parse::<UnixMillis>().unwrap() <= time);
    }
}

/// A value that was accepted is read back from its printed form.
fn check_printing<T: Display + Debug + PartialEq>(text: &str, parse: impl Fn(&str) -> Option<T>) {
    if let Some(value) = parse(text) {
        assert_eq!(parse(&value.to_string()), Some(value));
    }
}
