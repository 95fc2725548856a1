//! Modes and times in the user metadata of S3 clients, which is stored under `meta.`.
//!
//! | client | metadata |
//! | --- | --- |
//! | rclone | `mtime: 1500000000.25`, and with `--metadata` also `mode: 100644` (octal) |
//! | s3fs | `mtime: 1500000000.250000000`, `mode: 33188` (decimal) |
//! | s3cmd | `s3cmd-attrs: gid:0/mode:33188/mtime:1500000000/uid:0` |
//! | mc | `mc-attrs: gid:0/mode:33188/mtime:1500000000#250000000/uid:0` |

use super::{Time, text};
use crate::attributes::Attributes;

/// The attributes that hold a list such as `mode:33188/mtime:1500000000`.
const LISTS: [&str; 2] = ["meta.mc-attrs", "meta.s3cmd-attrs"];

/// The file types in `st_mode`, after the twelve permission bits are shifted out.
const FOLDER: u32 = 0o04;
const FILE: u32 = 0o10;

/// The mode that s3fs gives a symbolic link. It would also be the octal mode of a folder.
const S3FS_LINK: &str = "41471";

pub fn mtime(attributes: &Attributes) -> Option<Time> {
    let single = text(attributes, "meta.mtime");
    let single = single.and_then(|time| Time::parse_seconds(time).or_else(|| Time::parse(time)));
    single.or_else(|| listed(attributes, "mtime").find_map(listed_time))
}

pub fn mode(attributes: &Attributes) -> Option<u32> {
    text(attributes, "meta.mode").into_iter().chain(listed(attributes, "mode")).find_map(parse_mode)
}

/// The values of a field in [`LISTS`].
fn listed<'a>(attributes: &'a Attributes, field: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = LISTS.into_iter().filter_map(|key| text(attributes, key)).flat_map(|list| list.split('/'));
    pairs.filter_map(move |pair| pair.strip_prefix(field)?.strip_prefix(':'))
}

/// mc writes the nanoseconds as a number of their own, without leading zeros.
fn listed_time(text: &str) -> Option<Time> {
    match text.split_once('#') {
        Some((seconds, nanos)) => Time::new(seconds.parse().ok()?, nanos.parse().ok()?),
        None => Time::parse_seconds(text),
    }
}

/// Reads `st_mode` in the base in which it describes a file or a folder, or bare permission bits in octal.
fn parse_mode(text: &str) -> Option<u32> {
    if text == S3FS_LINK {
        return None;
    }
    let has_type = |mode: &u32| matches!(mode >> 12, FILE | FOLDER);
    let decimal = text.parse().ok().filter(has_type);
    // Other programs use the name `mode` for numbers such as 1 or 2, which would make a file unreadable.
    let is_bare = |mode: &u32| mode >> 12 == 0 && mode & 0o400 != 0;
    decimal.or_else(|| u32::from_str_radix(text, 8).ok().filter(|mode| has_type(mode) || is_bare(mode)))
}
