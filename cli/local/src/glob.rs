//! Wildcard patterns in rsync's syntax, matched by `globset`.
//!
//! `*` and `?` match within one path segment, `**` also matches slashes, `[a-z]` and `[!a-z]` are character classes, and `\`
//! escapes the next character. Braces have no special meaning. An accent matches in both of its Unicode forms.

use std::borrow::Cow;
use std::str::FromStr;

use globset::{GlobBuilder, GlobMatcher};
use unicode_normalization::{UnicodeNormalization as _, is_nfc};

/// The longest pattern, in characters.
const MAX_PATTERN: usize = 1024;

/// The most distinct non-ASCII characters that [`narrow`] has placeholders for.
const MAX_ALPHABET: usize = 15;

/// `**` in the syntax of `globset`, which gives it this meaning only between slashes.
const ANYTHING: &str = "{*,*/**/*}";

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct Glob {
    matcher: GlobMatcher,
    /// The pattern's non-ASCII characters, sorted, if paths must be narrowed before matching.
    alphabet: Option<Vec<char>>,
}

impl FromStr for Glob {
    type Err = String;

    /// Compiles a pattern that must match a whole path.
    fn from_str(pattern: &str) -> Result<Self, String> {
        Self::compile("", pattern)
    }
}

impl Glob {
    /// Compiles a pattern that must match the last segments of a path.
    ///
    /// # Errors
    /// The pattern is empty, too long or malformed.
    pub fn at_any_depth(pattern: &str) -> Result<Self, String> {
        Self::compile("**/", pattern)
    }

    pub fn matches(&self, path: &str) -> bool {
        let path = composed(path);
        match &self.alphabet {
            Some(alphabet) => self.matcher.is_match(&*narrow(&path, alphabet)),
            None => self.matcher.is_match(&*path),
        }
    }

    fn compile(prefix: &str, pattern: &str) -> Result<Self, String> {
        if pattern.is_empty() || pattern.chars().count() > MAX_PATTERN {
            return Err(format!("a pattern must have 1 to {MAX_PATTERN} characters"));
        }
        let pattern = &*composed(pattern);
        let build = |pattern: &str, alphabet| {
            let glob = GlobBuilder::new(&format!("{prefix}{}", translate(pattern)))
                .literal_separator(true)
                .backslash_escape(true)
                .build()
                .map_err(|error| error.kind().to_string())?;
            Ok(Self { matcher: glob.compile_matcher(), alphabet })
        };
        let mut alphabet: Vec<char> = pattern.chars().filter(|c| !c.is_ascii()).collect();
        alphabet.sort_unstable();
        alphabet.dedup();
        if pattern.contains(['?', '[']) && alphabet.len() <= MAX_ALPHABET {
            build(&narrow(pattern, &alphabet), Some(alphabet)).or_else(|_: String| build(pattern, None))
        } else {
            build(pattern, None)
        }
    }
}

/// The form in which patterns and paths are compared. A keyboard types `ü` as one character, and macOS often stores two.
pub fn composed(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || is_nfc(text) { text.into() } else { text.nfc().collect::<String>().into() }
}

/// Rewrites a pattern in the syntax of `globset`.
fn translate(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '*' => rest.len() - rest.trim_start_matches('*').len(),
            '\\' => rest.chars().take(2).map(char::len_utf8).sum(),
            '[' => class_length(rest),
            _ => first.len_utf8(),
        };
        let (token, tail) = rest.split_at(length);
        translated.push_str(match first {
            '*' if length > 1 => ANYTHING,
            '{' => r"\{",
            '}' => r"\}",
            _ => token,
        });
        rest = tail;
    }
    translated
}

/// The length in bytes of the character class that `text` starts with. A `]` in first place is a member.
fn class_length(text: &str) -> usize {
    let first = if text[1..].starts_with(['!', '^']) { 2 } else { 1 };
    let is_end = |at: &usize| *at > first && !(text[..*at].ends_with(':') && text[1..*at].contains("[:"));
    text.match_indices(']').map(|(at, _)| at).find(is_end).map_or(text.len(), |at| at + 1)
}

/// Replaces each non-ASCII character by one control character, keeping their order relative to `alphabet`.
///
/// `globset` matches bytes, so `?` and `[äö]` would otherwise match a fraction of a character. Names in the store contain
/// no control characters that the placeholders could be confused with.
fn narrow<'a>(text: &'a str, alphabet: &[char]) -> Cow<'a, str> {
    if text.is_ascii() {
        return text.into();
    }
    let placeholder = |c: char| match alphabet.binary_search(&c) {
        Ok(index) => char::from(2 * index as u8 + 2),
        Err(index) => char::from(2 * index as u8 + 1),
    };
    text.chars().map(|c| if c.is_ascii() { c } else { placeholder(c) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_paths() {
        for (pattern, matching, others) in [
            ("*.jpg", &["a.jpg", ".jpg"][..], &["a.jpeg", "a/b.jpg", "a.jpg2"][..]),
            ("a?c", &["abc", "aüc", "a語c"], &["ac", "a/c"]),
            ("[a-c]x", &["ax", "cx"], &["dx", "x"]),
            ("[!a-c]", &["d", "-", "é"], &["a", "/"]),
            ("[äö]?ß", &["äxß", "öüß"], &["üxß", "äxé"]),
            ("[α-ω]", &["α", "λ", "ω"], &["a", "ä", "я"]),
            ("[]-]", &["]", "-"], &["a"]),
            ("[[:digit:]{]}", &["1}", "{}"], &["a}", "\\}"]),
            ("{a,b}", &["{a,b}"], &["a"]),
            ("a/**", &["a/b", "a/b/c"], &["a", "b/a/c"]),
            ("a/**/b", &["a/x/b", "a/x/y/b"], &["a/b", "a/xb"]),
            ("a**.o", &["a.o", "ab/c/d.o"], &["b/a.o"]),
            (r"\*", &["*"], &["a"]),
            ("\u{fc}*", &["\u{fc}x", "u\u{308}x"], &["ux"]),
            ("[u\u{308}]?", &["\u{fc}\u{e9}", "u\u{308}e\u{301}"], &["ux", "u\u{308}"]),
        ] {
            let glob: Glob = pattern.parse().expect("a pattern");
            assert!(matching.iter().all(|text| glob.matches(text)), "{pattern}: {matching:?}");
            assert!(!others.iter().any(|text| glob.matches(text)), "{pattern}: {others:?}");
        }
        for bad in ["", "[", "[a", "a\\", "[z-a]", &"a".repeat(MAX_PATTERN + 1)] {
            assert!(bad.parse::<Glob>().is_err(), "{bad}");
        }
    }

    #[test]
    fn the_longest_patterns_compile_and_do_not_backtrack() {
        for part in ["*a", "**a"] {
            let glob: Glob = part.repeat(MAX_PATTERN / part.len()).parse().expect("a pattern");
            assert!(!glob.matches(&format!("{}b", "a".repeat(100))));
        }
    }
}
