//! Makes the words of an outside service fit for an error: one line of limited length, without control characters.

const MAX_CHARS: usize = 300;

/// How much of a body is searched for words.
const MAX_BODY_BYTES: usize = 16 << 10;

/// `text` on one line, cut off if it is long.
pub fn quote(text: &str) -> String {
    let words = text.split(is_separator).filter(|word| !word.is_empty());
    let mut chars = words.flat_map(|word| std::iter::once(' ').chain(word.chars())).skip(1);
    let mut line: String = chars.by_ref().take(MAX_CHARS).collect();
    if chars.next().is_some() {
        line.push('…');
    }
    line
}

/// The same for the body of a response.
pub fn quote_body(body: &[u8]) -> String {
    quote(&without_markup(&start_of(body)))
}

/// The start of a body as text.
pub fn start_of(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[..body.len().min(MAX_BODY_BYTES)]).into_owned()
}

/// The text of an HTML or XML document, such as a proxy's error page. Other text is not changed.
pub fn without_markup(text: &str) -> String {
    if !text.trim_start().starts_with('<') {
        return text.to_owned();
    }
    let parts = text.split('<').filter_map(|part| part.split_once('>'));
    let visible = parts.filter(|(tag, _)| !tag.starts_with("style") && !tag.starts_with("script"));
    unescape(&visible.map(|(_, text)| text).collect::<Vec<_>>().join(" "))
}

/// Replaces the entities that XML writers use.
pub fn unescape(text: &str) -> String {
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ];
    entities.iter().fold(text.to_owned(), |text, (entity, plain)| text.replace(entity, plain))
}

/// Spaces, control characters, and the marks that change the direction of text.
fn is_separator(c: char) -> bool {
    c.is_whitespace()
        || c.is_control()
        || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_is_one_short_line_of_text() {
        assert_eq!(quote(" closed\r\n\x1b[2J for\u{202e}today\0"), "closed [2J for today");
        assert_eq!(quote(&"é".repeat(MAX_CHARS + 1)), "é".repeat(MAX_CHARS) + "…");
        let page = b"<html><style>p { color: red }</style><h1>Bad Gateway</h1>\n<p>a &lt; b\xff</p></html>";
        assert_eq!(quote_body(page), "Bad Gateway a < b\u{fffd}");
        assert_eq!(quote_body((" ".repeat(MAX_BODY_BYTES) + "late").as_bytes()), "");
    }
}
