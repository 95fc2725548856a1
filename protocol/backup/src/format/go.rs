//! How Go, and so restic, writes strings and times.

use std::str::Chars;

use super::printable::is_printable;

/// A name as the inside of a Go string literal. The store's names have no control characters.
pub fn quote(name: &str) -> String {
    let mut quoted = String::with_capacity(name.len());
    for character in name.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            ' '..='~' => quoted.push(character),
            _ if is_printable(character) => quoted.push(character),
            ..='\u{ffff}' => quoted += &format!("\\u{:04x}", u32::from(character)),
            _ => quoted += &format!("\\U{:08x}", u32::from(character)),
        }
    }
    quoted
}

/// Undoes [`quote`]. `None` for Go's other escapes, which stand for control characters and for bytes that are not UTF-8.
pub fn unquote(quoted: &str) -> Option<String> {
    let mut name = String::with_capacity(quoted.len());
    let mut rest = quoted.chars();
    while let Some(character) = rest.next() {
        name.push(if character == '\\' { unescape(&mut rest)? } else { character });
    }
    Some(name)
}

fn unescape(rest: &mut Chars<'_>) -> Option<char> {
    let digits = match rest.next()? {
        character @ ('"' | '\\') => return Some(character),
        'u' => 4,
        'U' => 8,
        _ => return None,
    };
    char::from_u32((0..digits).try_fold(0, |code, _| Some(code * 16 + rest.next()?.to_digit(16)?))?)
}

/// Bytes as a JSON string of `encoding/json`, which also escapes what is special in HTML.
pub fn json_string(bytes: &[u8]) -> String {
    let mut json = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => json.extend(['\\', character]),
                '\x08' => json += r"\b",
                '\x0c' => json += r"\f",
                '\n' => json += r"\n",
                '\r' => json += r"\r",
                '\t' => json += r"\t",
                ..='\x1f' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                    json += &format!("\\u{:04x}", u32::from(character));
                }
                _ => json.push(character),
            }
        }
        json += &r"\ufffd".repeat(chunk.invalid().len());
    }
    json + "\""
}

/// An RFC 3339 time in UTC as a JSON string, without zeros at the end of its fraction.
pub fn json_time(time: &str) -> String {
    let mut time = time.trim_end_matches('Z');
    if time.contains('.') {
        time = time.trim_end_matches('0').trim_end_matches('.');
    }
    format!("\"{time}Z\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprintable_characters_are_escaped_and_both_spellings_are_read() {
        let name = "é\u{301}\u{a0}\"\\🏴\u{e0067}";
        assert_eq!(quote(name), "é\u{301}\\u00a0\\\"\\\\🏴\\U000e0067");
        assert_eq!(unquote(&quote(name)).as_deref(), Some(name));
        assert_eq!(unquote("\u{a0}").as_deref(), Some("\u{a0}"));
        for bad in ["\\", r"\xff", r"\u12", r"\ud800", r"\Uffffffff"] {
            assert_eq!(unquote(bad), None, "{bad}");
        }
    }
}
