//! Escapes the characters that would mislead a terminal.
//!
//! Much of what is printed was said by others: names, members, errors of a gateway. A terminal obeys some characters and
//! shows others in another order, so all of these are escaped here, on the way out.

/// Whether a terminal would obey a character, or show what follows it in another order.
fn misleads(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A text as a terminal may have it: line breaks stay, what misleads becomes `\u{…}`.
pub fn visible(text: &str) -> String {
    escaped(text, |c| c.escape_unicode().to_string())
}

/// The same for JSON, in whose own way of writing them.
pub(crate) fn plain_json(json: &str) -> String {
    // None of them needs more than four digits, and none is in JSON but within a string.
    escaped(json, |c| format!("\\u{:04x}", u32::from(c)))
}

fn escaped(text: &str, escape: impl Fn(char) -> String) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c != '\n' && misleads(c) { out.push_str(&escape(c)) } else { out.push(c) }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_written_out_and_all_else_stays() {
        assert_eq!(visible("ü 文 👩‍🚀\na"), "ü 文 👩‍🚀\na");
        assert_eq!(visible("\u{1b}[2J\r\u{9b}\u{202e}"), r"\u{1b}[2J\u{d}\u{9b}\u{202e}");
        assert_eq!(visible("2024\u{61c}\u{200e}\u{200f}"), r"2024\u{61c}\u{200e}\u{200f}");
        let told = serde_json::json!({ "a\u{7f}": "\u{1b}\u{202e}\u{9b}ü\n" });
        let json = plain_json(&told.to_string());
        assert_eq!(json, r#"{"a\u007f":"\u001b\u202e\u009bü\n"}"#);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json).expect("JSON still"), told);
    }
}
