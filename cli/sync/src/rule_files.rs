//! Files of rules as editors save them and people type them. `--exclude-from` and `.keplerignore` share this, but not their syntax.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

use kepler_protocol::typed;

use crate::patterns::WILDCARDS;

/// The text of a file: UTF-8, or what its byte order mark says.
///
/// # Errors
/// It is not such text. A rule that is skipped or misread would upload what it excludes.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(bytes);
    let is_mixed = encoding != encoding_rs::UTF_8 && ends_in_utf8(bytes);
    // UTF-16 without its mark is valid UTF-8 with NUL characters.
    if has_errors || is_mixed || text.contains('\0') {
        return Err(io::Error::new(ErrorKind::InvalidData, "its encoding is not valid: save it as UTF-8"));
    }
    Ok(text.into_owned())
}

/// Whether a command such as `echo >>` has appended a line to UTF-16. That can decode without an error.
fn ends_in_utf8(bytes: &[u8]) -> bool {
    let tail = bytes.rsplit(|byte| *byte == 0).next().unwrap_or_default();
    str::from_utf8(tail).is_ok_and(|tail| tail.len() > 1 && tail.ends_with('\n'))
}

/// What a line may mean. Blanks or quotes around it, and a comment after it, may be part of a name. Mostly they are not, so the
/// line counts with and without them. It also counts with Windows' backslashes as slashes, and with plain spaces for no-break
/// ones.
pub fn spellings(line: &str) -> BTreeSet<String> {
    let clean = typed::value(line);
    let slashed = if clean.contains(WILDCARDS) { clean.to_owned() } else { clean.replace('\\', "/") };
    let spaced = slashed.replace(['\u{a0}', '\u{202f}'], " ");
    BTreeSet::from([line.to_owned(), clean.to_owned(), slashed, spaced])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_by_its_byte_order_mark_or_not_at_all() {
        let valid: [&[u8]; 4] =
            [b"\xc3\xa9\n", b"\xef\xbb\xbf\xc3\xa9\n", b"\xff\xfe\xe9\0\n\0", b"\xfe\xff\0\xe9\0\n"];
        for bytes in valid {
            assert_eq!(decode(bytes).unwrap(), "\u{e9}\n");
        }
        let invalid: [&[u8]; 5] =
            [b"\xe9\n", b"# B\xfcro\na", b"a\0\n\0", b"\xff\xfea\0\n\0key\n", b"\xfe\xff\0a\0\nkey\n"];
        for bytes in invalid {
            let error = decode(bytes).expect_err("a rule would be lost");
            assert!(error.to_string().contains("save it as UTF-8"), "{}", bytes.escape_ascii());
        }
    }
}
