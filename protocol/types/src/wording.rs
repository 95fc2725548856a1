//! Numbers and untrusted text in messages for people.

/// `1 chunk`, `2 chunks`, `2 copies`. Other forms are given as `singular|plural`.
pub fn count(number: u64, noun: &str) -> String {
    if let Some((one, many)) = noun.split_once('|') {
        return format!("{number} {}", if number == 1 { one } else { many });
    }
    match noun.strip_suffix('y') {
        _ if number == 1 => format!("1 {noun}"),
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{number} {stem}ies"),
        _ => format!("{number} {noun}s"),
    }
}

/// A [`shortened`] text with spaces for its control characters. A path or an error in a message must not start a line of
/// its own.
pub fn one_line(text: &str, max_bytes: usize) -> String {
    shortened(text.replace(char::is_control, " "), max_bytes)
}

/// A text of at most `max_bytes`, which ends in `…` if it was longer.
pub fn shortened(mut text: String, max_bytes: usize) -> String {
    if text.len() > max_bytes {
        text.truncate(text.floor_char_boundary(max_bytes - '…'.len_utf8()));
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noun_agrees_with_its_number() {
        let nouns = ["file", "copy", "day", "chunk has|chunks have"];
        assert_eq!(nouns.map(|noun| count(1, noun)), ["1 file", "1 copy", "1 day", "1 chunk has"]);
        assert_eq!(nouns.map(|noun| count(0, noun)), ["0 files", "0 copies", "0 days", "0 chunks have"]);
    }

    #[test]
    fn a_line_is_bounded_and_has_no_control_characters() {
        assert_eq!(one_line("a\n\x1b[2Jb", 7), "a  [2Jb");
        assert_eq!(one_line(&"€".repeat(1_000), 10), "€€…");
    }
}
