//! Parses JSON from a gateway, which is not trusted.

use serde::de::DeserializeOwned;

/// Parses JSON from a gateway, and escapes the line breaks in its strings. With a line break, a gateway could forge a line
/// of this program's output.
///
/// # Errors
/// It is not JSON, or not of this shape.
pub fn read_json<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(&on_one_line(json))
}

/// Writes the escapes for a line break as a backslash and an `n`.
fn on_one_line(json: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(json.len());
    let mut rest = json;
    // Backslashes occur only in strings, and each one outside an escape begins one.
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        let (before, escape) = rest.split_at(at);
        out.extend_from_slice(before);
        let long = escape.get(..6).is_some_and(|escape| escape.eq_ignore_ascii_case(br"\u000a"));
        let length = if long { 6 } else { escape.len().min(2) };
        let breaks = long || escape.starts_with(br"\n");
        out.extend_from_slice(if breaks { br"\\n" } else { &escape[..length] });
        rest = &escape[length..];
    }
    out.extend_from_slice(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_a_gateway_has_a_second_line() {
        let read = |json: &str| read_json::<String>(json.as_bytes()).expect("a text");
        assert_eq!(read(r#""a\nb\u000Ac\\nd\\\ne\"\u00e4""#), "a\\nb\\nc\\nd\\\\ne\"ä");
        assert!(read_json::<String>(br#""\"#).is_err());
    }
}
