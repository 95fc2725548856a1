//! The rules of one ignore file, in two readings.
//!
//! The exact reading is that of earlier releases. The lenient one adds what a line may have meant, and can only ignore more: a
//! `!` that had no effect must not begin to upload files after an upgrade.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use kepler_protocol::typed;
use unicode_normalization::UnicodeNormalization as _;

use crate::rule_files::{decode, spellings};

/// How much of one file is read.
pub const MAX_FILE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    Exact,
    Lenient,
}

#[derive(Debug)]
pub struct IgnoreFile {
    pub bytes: Vec<u8>,
    exact: Gitignore,
    /// Its accents are composed.
    lenient: Gitignore,
    /// Why some of it may not do what was meant.
    pub problem: Option<String>,
}

impl IgnoreFile {
    /// A bad line is left out, as Git does. Failing instead would also keep its correction from arriving.
    pub fn parse(bytes: Vec<u8>) -> Self {
        let is_cut = bytes.len() > MAX_FILE_BYTES;
        let mut problem = is_cut.then(|| "only its first 64 KiB are used".to_owned());
        let mut exact = GitignoreBuilder::new(".");
        for line in exact_text(&bytes).lines() {
            // The lenient reading has every line too, and reports it.
            let _ = exact.add_line(None, line);
        }
        let (text, guessed) = lenient_text(&bytes);
        if text.contains('\0') {
            problem.get_or_insert_with(|| "it has NUL bytes, as UTF-16 does: save it as UTF-8".to_owned());
        }
        let mut lenient = GitignoreBuilder::new(".");
        for (number, line) in (1..).zip(typed::every_line(&text.replace('\0', ""))) {
            let patterns: BTreeSet<String> = meanings(line).iter().map(|it| it.nfc().collect()).collect();
            let valid = patterns.iter().filter(|pattern| lenient.add_line(None, pattern).is_ok()).count();
            let why = match valid {
                _ if patterns.is_empty() => continue,
                0 => "is not a valid pattern",
                _ if guessed.contains(&number) => {
                    "is not UTF-8, and is read as Windows-1252: save the file as UTF-8"
                }
                _ if is_untidy_exception(line) => {
                    "may have no effect: remove the blanks, quotes or comment around it"
                }
                _ => continue,
            };
            problem.get_or_insert_with(|| format!("line {number} {why}"));
        }
        let [exact, lenient] = [exact, lenient].map(|builder| {
            builder.build().unwrap_or_else(|_| {
                problem = Some("its patterns are too complex, so it may ignore nothing".to_owned());
                Gitignore::empty()
            })
        });
        Self { bytes, exact, lenient, problem }
    }

    /// Whether the last rule that matches `path` ignores it; `None` if none matches.
    pub fn ignores(&self, reading: Reading, path: &str, is_folder: bool) -> Option<bool> {
        let found = match reading {
            Reading::Exact => self.exact.matched(path, is_folder),
            Reading::Lenient => self.lenient.matched(&*composed(path), is_folder),
        };
        (!found.is_none()).then(|| found.is_ignore())
    }

    /// The patterns of both readings.
    pub fn patterns(&self) -> BTreeSet<String> {
        let (text, _) = lenient_text(&self.bytes);
        let mut patterns: BTreeSet<_> =
            typed::every_line(&text.replace('\0', "")).flat_map(meanings).collect();
        patterns.extend(exact_text(&self.bytes).lines().map(str::to_owned));
        patterns
    }
}

fn exact_text(bytes: &[u8]) -> String {
    let mut text = typed::decode(bytes);
    if bytes.len() > MAX_FILE_BYTES {
        text.truncate(text.rfind('\n').unwrap_or(0));
    }
    text
}

/// As [`decode`].
fn lenient_text(bytes: &[u8]) -> (String, BTreeSet<usize>) {
    let (mut text, guessed) = decode(bytes);
    if bytes.len() > MAX_FILE_BYTES {
        text.truncate(text.rfind(['\n', '\r']).unwrap_or(0));
    }
    (text, guessed)
}

/// The patterns that a line may stand for. A comment has none.
fn meanings(line: &str) -> BTreeSet<String> {
    if line.trim_start().starts_with('#') {
        return BTreeSet::new();
    }
    // A backslash before one of these is Git's escape, and no slash of Windows.
    let has_escape = [r"\ ", r"\#", r"\!", r"\\"].iter().any(|escape| line.contains(escape));
    let mut patterns = if has_escape { BTreeSet::from([line.to_owned()]) } else { spellings(line) };
    patterns.retain(|pattern| !pattern.trim().is_empty());
    for pattern in patterns.clone() {
        patterns.extend(pattern.strip_prefix("./").map(|anchored| format!("/{anchored}")));
        // `Docs\*.key` names a file with an asterisk for Git, and the keys in a folder on Windows.
        if !has_escape && !pattern.trim_start_matches('!').starts_with('\\') {
            patterns.insert(pattern.replace('\\', "/"));
        }
        // Braces are ordinary characters for Git, and alternatives for `ignore`.
        if !pattern.contains(['[', '\\']) {
            patterns.insert(pattern.replace('{', r"\{").replace('}', r"\}"));
        }
    }
    patterns
}

/// Whether a line begins with `!` only in the lenient reading, or has another pattern there.
fn is_untidy_exception(line: &str) -> bool {
    let clean = typed::value(line);
    clean.starts_with('!') && clean != line.trim_end_matches(' ')
}

fn composed(path: &str) -> Cow<'_, str> {
    if path.is_ascii() { path.into() } else { path.nfc().collect::<String>().into() }
}
