//! Files of rules as editors save them and people type them. `--exclude-from` and `.keplerignore` share this, but not their syntax.

use std::collections::BTreeSet;

use kepler_protocol::typed;
use unicode_normalization::UnicodeNormalization as _;

use crate::patterns::WILDCARDS;

/// The text of a file, and the numbers of the lines whose encoding was guessed.
///
/// Without UTF-16's byte order mark, a line that is not UTF-8 is read as Windows-1252. Two editors may have written one file.
pub fn decode(bytes: &[u8]) -> (String, BTreeSet<usize>) {
    let mut guessed = BTreeSet::new();
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return (typed::decode(bytes) + &appended_to_utf16(bytes), guessed);
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let mut text = String::new();
    let mut number = 0;
    for line in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        number += usize::from(line != b"\n" || !text.ends_with('\r'));
        match str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) => {
                text.push_str(&encoding_rs::WINDOWS_1252.decode_without_bom_handling(line).0);
                guessed.insert(number);
            }
        }
    }
    (text, guessed)
}

/// The lines that a command such as `echo >>` has appended in UTF-8, after a line break.
fn appended_to_utf16(bytes: &[u8]) -> String {
    match bytes.rsplit(|byte| *byte == 0).next().map(str::from_utf8) {
        Some(Ok(tail)) if tail.len() > 1 && tail.ends_with('\n') => format!("\n{tail}"),
        _ => String::new(),
    }
}

/// What a line may mean. Blanks or quotes around it, and a comment after it, may be part of a name. Mostly they are not, so the
/// line counts with and without them. It also counts with accents composed and decomposed, with Windows' backslashes as slashes,
/// and with plain spaces for no-break ones.
pub fn spellings(line: &str) -> BTreeSet<String> {
    let clean = typed::value(line);
    let slashed = if clean.contains(WILDCARDS) { clean.to_owned() } else { clean.replace('\\', "/") };
    let mut spellings = BTreeSet::from([line.to_owned(), clean.to_owned()]);
    for spelling in [slashed.replace(['\u{a0}', '\u{202f}'], " "), slashed] {
        spellings.insert(spelling.nfc().collect());
        // A decomposed letter in a character class would match its bare letter.
        spellings.extend((!clean.contains('[')).then(|| spelling.nfd().collect()));
    }
    spellings
}
