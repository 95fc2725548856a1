//! Settings and small files as people type and save them. The node and the CLI clean all such input here.
//!
//! Environment files are read by systemd, Docker, Compose and shells, and each leaves something else in the value: quotes, a
//! carriage return, a trailing comment, an unexpanded `~`. Editors add a byte order mark or save UTF-16.

mod folders;
mod time;

use std::path::{Path, PathBuf};

use bytesize::ByteSize;

pub use self::folders::folders;
pub use self::time::{InvalidDuration, InvalidTime, duration, is_reserved_time, retention, time, time_in};

/// Pairs of quotes, including those that word processors substitute.
const QUOTES: [(char, char); 4] =
    [('"', '"'), ('\'', '\''), ('\u{201c}', '\u{201d}'), ('\u{2018}', '\u{2019}')];

/// The text of a file: UTF-8, or UTF-16 with a byte order mark, which is dropped. Invalid bytes become U+FFFD, so that a
/// comment in another encoding does no harm.
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// Each line of a file as it is, whether lines end in LF, CR LF or CR.
pub fn every_line(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split_terminator('\r').chain(line.is_empty().then_some("")))
}

/// The lines of a file, trimmed, without empty lines and comments. A comment starts with a `#` at the start of a line or
/// after a space.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.split(['\n', '\r']).map(trim).filter(|line| !line.starts_with('#'));
    lines.map(|line| before_comment(line, |_| true)).filter(|line| !line.is_empty())
}

/// The entries of a file of secrets: separated by commas or line breaks, each cleaned like a [`value`]. A line without any
/// letter or digit is a ruler, such as `----------------`, and must never become a secret.
pub fn file_entries(text: &str) -> Vec<&str> {
    lines(text).filter(|line| line.chars().any(char::is_alphanumeric)).flat_map(line_entries).collect()
}

/// The entries of a list in a setting. A list of several lines came from a file, as in `API_TOKEN=$(cat tokens)`, and is
/// read like one.
pub fn entries(text: &str) -> Vec<&str> {
    let text = value(text);
    if text.contains(['\n', '\r']) { file_entries(text) } else { line_entries(text).collect() }
}

fn line_entries(line: &str) -> impl Iterator<Item = &str> {
    value(line).split(',').map(value).filter(|entry| !entry.is_empty())
}

/// A setting's value without surrounding blanks, quotes and a trailing ` # comment`. The `#` must be followed by a space or
/// end the value, so `/mnt/Disk #1` stays whole.
pub fn value(text: &str) -> &str {
    let text = trim(text);
    let bare = match text.contains(['\n', '\r']) {
        true => text,
        false => before_comment(text, |rest| rest.chars().next().is_none_or(char::is_whitespace)),
    };
    unquoted(text).or_else(|| unquoted(bare)).unwrap_or(bare)
}

/// A number of bytes with an optional unit. `kB MB GB TB PB` and `K M G T P` are powers of 1,000, and `KiB MiB GiB TiB PiB`
/// powers of 1,024. A decimal fraction is allowed.
pub fn size(text: &str) -> Option<u64> {
    // Text that is copied from a page may have a no-break space before its unit.
    let ByteSize(bytes) = text.replace(char::is_whitespace, " ").parse().ok()?;
    // The library saturates a size that is too large.
    (bytes < u64::MAX).then_some(bytes)
}

/// The name in `known` that is closest to `typed`, ignoring case and dashes, within an edit distance of `typos`.
pub fn likely_meant<'a>(typed: &str, known: &[&'a str], typos: usize) -> Option<&'a str> {
    let typed = typed.to_ascii_uppercase().replace('-', "_");
    // Short names allow fewer typos, because one changed letter can give a different word.
    let typos = typos.min(typed.len() / 5);
    let distances = known.iter().map(|name| (strsim::damerau_levenshtein(&typed, name), *name));
    distances.filter(|(distance, _)| *distance <= typos).min().map(|(_, name)| name)
}

/// Why a text is not taken as a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPath {
    /// Nothing is left after cleaning.
    #[error("is empty")]
    Empty,
    /// A quote at one end has no partner at the other.
    #[error("has an unmatched quote")]
    Quote,
    /// A control character is inside it.
    #[error("contains a control character")]
    Control,
    /// It starts with `~user`, or with `~` while there is no home directory.
    #[error("starts with a ~ that cannot be expanded: write the full path")]
    Tilde,
    /// It has a `$VARIABLE` that no shell has expanded.
    #[error(
        "contains a variable that was not expanded (environment files are not shell scripts): write the full path"
    )]
    Variable,
}

/// A path, cleaned like a [`value`], with a leading `~` or `$HOME` replaced by `home`.
///
/// # Errors
/// Taken literally, the text would name a place that the user did not mean.
pub fn path(text: &str, home: Option<&Path>) -> Result<PathBuf, InvalidPath> {
    let text = value(text);
    let is_quote = |c: char| QUOTES.iter().any(|&(open, close)| c == open || c == close);
    let (first, rest) = text.split_once('/').unwrap_or((text, ""));
    let is_home = matches!(first, "~" | "$HOME" | "${HOME}");
    let literal = if is_home { rest } else { text };
    if text.is_empty() {
        Err(InvalidPath::Empty)
    } else if text.contains(char::is_control) {
        Err(InvalidPath::Control)
    } else if text.starts_with(is_quote) || text.ends_with(is_quote) {
        Err(InvalidPath::Quote)
    } else if literal.contains("${") || literal.split('/').any(|segment| segment.starts_with('$')) {
        Err(InvalidPath::Variable)
    } else if let Some(home) = home.filter(|home| is_home && home.is_absolute()) {
        Ok(home.join(rest.trim_start_matches('/')))
    } else if text.starts_with('~') {
        Err(InvalidPath::Tilde)
    } else if is_home {
        Err(InvalidPath::Variable)
    } else {
        Ok(PathBuf::from(text))
    }
}

/// Trims white space, and the invisible characters that come along when text is copied from a web page.
fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}'))
}

/// The text before the first `#` that follows white space and whose remainder satisfies `is_comment`.
fn before_comment(line: &str, is_comment: impl Fn(&str) -> bool) -> &str {
    let mut hashes = line.match_indices('#').map(|(at, _)| at);
    let start = hashes.find(|&at| line[..at].ends_with(char::is_whitespace) && is_comment(&line[at + 1..]));
    trim(&line[..start.unwrap_or(line.len())])
}

fn unquoted(text: &str) -> Option<&str> {
    QUOTES.iter().find_map(|&(open, close)| {
        let inside = text.strip_prefix(open)?.strip_suffix(close)?;
        (!inside.contains(close)).then(|| trim(inside))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_value_loses_what_environment_files_leave_in_it() {
        for typed in [
            "a b",
            " a b\r",
            "\"a b\"",
            "'a b' \r\n",
            "\u{feff}a b\u{a0}",
            "“a b”",
            "a b  # why",
            "\"a b\" # \"why\"",
        ] {
            assert_eq!(value(typed), "a b", "{typed:?}");
        }
        for kept in ["a#b", "#ab", "Disk #1", "it's", "\"a\",\"b\"", "\""] {
            assert_eq!(value(kept), kept);
        }
        assert_eq!(value("\"a # b\""), "a # b");
    }

    #[test]
    fn comments_and_rulers_are_never_entries() {
        let text = "\u{feff}################\r\n# old, revoked\r\n================\r\n\r\none #laptop\r\n \"two\", three\r\n";
        assert_eq!(file_entries(text), ["one", "two", "three"]);
        assert_eq!(entries(text), ["one", "two", "three"]);
        assert_eq!(entries("\"a\", 'b',"), ["a", "b"]);
        assert_eq!(entries("#a,b"), ["#a", "b"], "a single line in a variable is no file");
    }

    #[test]
    fn files_are_decoded_by_their_byte_order_mark() {
        for bytes in [&b"a\xc3\xa4"[..], b"\xef\xbb\xbfa\xc3\xa4", b"\xff\xfea\0\xe4\0", b"\xfe\xff\0a\0\xe4"]
        {
            assert_eq!(decode(bytes), "aä", "{bytes:?}");
        }
        assert_eq!(file_entries(&decode(b"# B\xfcro\nkey\n")), ["key"]);
    }

    #[test]
    fn a_path_is_the_one_that_was_meant_or_an_error() {
        let home = Some(Path::new("/home/u"));
        for typed in ["~/data", "\"~/data\"\r", "$HOME/data", "${HOME}//data ", "/home/u/data # big disk"] {
            assert_eq!(path(typed, home), Ok("/home/u/data".into()), "{typed:?}");
        }
        assert_eq!(path("/mnt/Disk #1/a~b$", home), Ok("/mnt/Disk #1/a~b$".into()));
        for (typed, error) in [
            ("\"\"", InvalidPath::Empty),
            ("\"/data", InvalidPath::Quote),
            ("/data'", InvalidPath::Quote),
            ("/da\rta", InvalidPath::Control),
            ("~other/data", InvalidPath::Tilde),
            ("/srv/$NODE_ID", InvalidPath::Variable),
            ("~/a-${NODE_ID}", InvalidPath::Variable),
        ] {
            assert_eq!(path(typed, home), Err(error), "{typed:?}");
        }
        assert_eq!(path("~/data", None), Err(InvalidPath::Tilde));
        assert_eq!(path("$HOME/data", None), Err(InvalidPath::Variable));
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "[ \"'“”#,~$/\r\nä0-9.:TZdh+-]{0,24}") {
            let _ = (entries(&text), folders(&text, None), path(&text, None), duration(&text), time(&text, std::time::UNIX_EPOCH));
        }
    }
}
