//! The rules of one ignore file, in two readings.
//!
//! The exact reading is Git's. The lenient one adds what a line may have meant, and can only ignore more: a guess must not
//! upload a file.

use std::collections::BTreeSet;
use std::io;

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use kepler_local::glob::composed;
use kepler_protocol::typed;

use crate::rule_files::spellings;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    Exact,
    Lenient,
}

#[derive(Debug)]
pub struct IgnoreFile {
    pub text: String,
    exact: Gitignore,
    lenient: Gitignore,
    /// Why one of its exceptions may have no effect.
    pub problem: Option<String>,
}

impl IgnoreFile {
    /// # Errors
    /// A line is no pattern. Going on without it would upload what it was meant to ignore.
    pub fn parse(text: String) -> io::Result<Self> {
        let mut exact = GitignoreBuilder::new(".");
        let lines = composed(&text).into_owned();
        for line in lines.lines() {
            // The lenient reading has every line too, and reports it.
            let _ = exact.add_line(None, line);
        }
        let mut problem = None;
        let mut lenient = GitignoreBuilder::new(".");
        for (number, line) in (1..).zip(typed::every_line(&lines)) {
            let patterns = meanings(line);
            let valid = patterns.iter().filter(|pattern| lenient.add_line(None, pattern).is_ok()).count();
            if valid == 0 && !patterns.is_empty() {
                return Err(io::Error::other(format!("line {number} is not a valid pattern")));
            }
            if is_untidy_exception(line) {
                let why = "may have no effect: remove the blanks, quotes or comment around it";
                problem.get_or_insert_with(|| format!("line {number} {why}"));
            }
        }
        let build = |builder: GitignoreBuilder| {
            builder.build().map_err(|_| io::Error::other("its patterns are too complex"))
        };
        Ok(Self { text, exact: build(exact)?, lenient: build(lenient)?, problem })
    }

    /// Whether the last rule that matches `path` ignores it; `None` if none matches.
    pub fn ignores(&self, reading: Reading, path: &str, is_folder: bool) -> Option<bool> {
        let rules = match reading {
            Reading::Exact => &self.exact,
            Reading::Lenient => &self.lenient,
        };
        let found = rules.matched(&*composed(path), is_folder);
        (!found.is_none()).then(|| found.is_ignore())
    }

    /// The patterns of both readings.
    pub fn patterns(&self) -> BTreeSet<String> {
        let mut patterns: BTreeSet<_> = typed::every_line(&self.text).flat_map(meanings).collect();
        patterns.extend(self.text.lines().map(str::to_owned));
        patterns
    }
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
