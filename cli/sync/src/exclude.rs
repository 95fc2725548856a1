//! Include and exclude rules of `kepler sync`, with rsync's semantics.
//!
//! The first rule that matches a path decides. A path that no rule matches is included. Nothing below an excluded folder is
//! looked at, so a rule cannot include it again.

mod copies;

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use kepler_local::glob::Glob;
use kepler_protocol::typed;
use kepler_requests::Failure;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

pub use self::copies::RuleCopy;
use crate::flags::RuleArg;
use crate::ignore_files::{FormerName, IgnoreFiles, is_metadata};
use crate::patterns::glob_of;
use crate::rule_files::{decode, spellings};

const MAX_RULES: usize = 10_000;

/// The largest file of patterns, in bytes.
const MAX_FILE: u64 = 1 << 20;

/// Decides which paths are left out.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// In the order in which they were given.
    rules: Vec<Rule>,
    /// The rules for renamed folders, each with the rule whose rank it has. Clones of the filter share them.
    copies: Arc<RwLock<Vec<(Pattern, Rule)>>>,
    /// For the paths that no rule matches. A one-way download has them only with `--keplerignore`.
    pub ignore_files: Option<Arc<IgnoreFiles>>,
}

/// A rule as a folder remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pattern {
    pub pattern: String,
    pub include: bool,
}

#[derive(Clone, Debug)]
struct Rule {
    glob: Glob,
    folders_only: bool,
    source: Pattern,
}

impl Filter {
    /// Compiles the rules of a command line, reading the files that it names.
    ///
    /// # Errors
    /// A file cannot be read, a pattern is malformed, or there are too many.
    pub fn new(args: &[RuleArg]) -> Result<Self> {
        let mut filter = Self::default();
        for arg in args {
            if !arg.is_file {
                filter.add(&arg.value, arg.include)?;
                continue;
            }
            let text = read_patterns(Path::new(&arg.value))
                .with_context(|| format!("read patterns from {}", arg.value))?;
            for (number, line) in (1..).zip(typed::every_line(&text)) {
                filter
                    .add_line(line, arg.include)
                    .with_context(|| format!("{}, line {number}", arg.value))?;
            }
        }
        Ok(filter)
    }

    /// Compiles what [`Filter::patterns`] has returned.
    ///
    /// # Errors
    /// A pattern is malformed.
    pub fn of(patterns: &[Pattern]) -> Result<Self, Failure> {
        let mut filter = Self::default();
        for Pattern { pattern, include } in patterns {
            filter.add(&format!("{} {pattern}", if *include { '+' } else { '-' }), *include)?;
        }
        Ok(filter)
    }

    pub fn patterns(&self) -> Vec<Pattern> {
        self.rules.iter().map(|rule| rule.source.clone()).collect()
    }

    /// Excludes `pattern`, whatever the other rules say.
    ///
    /// # Errors
    /// The pattern is malformed.
    pub fn always_excluding(self, pattern: &str) -> Result<Self> {
        let mut filter = Self::default();
        filter.add(pattern, false)?;
        filter.rules.extend(self.rules);
        Ok(Self { rules: filter.rules, ..self })
    }

    /// Whether `path` is excluded, given that its parent is not. A folder's path ends in a slash; the top's is empty.
    pub fn excludes(&self, path: &[u8]) -> bool {
        if path.is_empty() {
            return false;
        }
        let is_folder = path.ends_with(b"/");
        let path = String::from_utf8_lossy(path.strip_suffix(b"/").unwrap_or(path));
        let matches = |rule: &Rule| (is_folder || !rule.folders_only) && rule.glob.matches(&path);
        let copies = self.copies.read();
        let originals: Vec<&Pattern> =
            copies.iter().filter(|(_, copy)| matches(copy)).map(|(original, _)| original).collect();
        let first = self.rules.iter().find(|rule| matches(rule) || originals.contains(&&rule.source));
        match first {
            Some(rule) => !rule.source.include,
            None => self.ignore_files.as_ref().is_some_and(|files| files.ignores(&path, is_folder)),
        }
    }

    /// Whether `path` is a file manager's metadata file that none of the user's rules matches.
    pub fn is_plain_metadata(&self, path: &str) -> bool {
        let matches = |rule: &Rule| !rule.folders_only && rule.glob.matches(path);
        is_metadata(path)
            && !self.rules.iter().any(matches)
            && !self.copies.read().iter().any(|(_, copy)| matches(copy))
            && self.ignore_files.as_ref().is_none_or(|files| files.decide(path, false).is_none())
    }

    pub fn former_names(&self) -> Vec<FormerName> {
        self.ignore_files.iter().flat_map(|files| files.former_names()).collect()
    }

    /// The folder whose ignore file has a rule that leaves `path` out.
    pub fn ignoring_folder(&self, path: &str) -> Option<String> {
        let decision = self.ignore_files.as_ref()?.decide(path.trim_end_matches('/'), path.ends_with('/'));
        decision.and_then(|(folder, is_ignored)| is_ignored.then_some(folder))
    }

    /// Adds a line of a file in all its [`spellings`].
    fn add_line(&mut self, line: &str, include: bool) -> Result<(), Failure> {
        let clean = typed::value(line);
        if clean.is_empty() || line.trim_start().starts_with(['#', ';']) {
            return Ok(());
        }
        self.add(clean, include)?;
        for spelling in spellings(line).iter().filter(|spelling| *spelling != clean && clean != "!") {
            if Rule::parse(spelling, include).is_ok() {
                self.add(spelling, include)?;
            }
        }
        Ok(())
    }

    /// Adds a pattern. A leading `+ ` or `- ` overrides `include`, and `!` clears the rules so far.
    fn add(&mut self, text: &str, include: bool) -> Result<(), Failure> {
        let (pattern, include) = match text.split_at_checked(2) {
            Some(("+ ", pattern)) => (pattern, true),
            Some(("- ", pattern)) => (pattern, false),
            _ if text == "!" => {
                self.rules.clear();
                return Ok(());
            }
            _ => (text, include),
        };
        let patterns = match pattern.strip_suffix("/***") {
            Some(folder) if !folder.is_empty() => vec![format!("{folder}/"), format!("{folder}/**")],
            _ => vec![pattern.to_owned()],
        };
        for pattern in patterns {
            let rule = Rule::parse(&pattern, include);
            self.rules.push(rule.map_err(|why| Failure::Usage(format!("invalid pattern {text:?}: {why}")))?);
        }
        if self.rules.len() > MAX_RULES {
            return Err(Failure::Usage(format!("more than {MAX_RULES} include and exclude rules")));
        }
        Ok(())
    }
}

impl Rule {
    fn parse(text: &str, include: bool) -> Result<Self, String> {
        Ok(Self {
            glob: glob_of(text)?,
            folders_only: text.ends_with('/'),
            source: Pattern { pattern: text.to_owned(), include },
        })
    }
}

/// Reads a file of patterns; `-` is standard input.
fn read_patterns(path: &Path) -> Result<String> {
    let source: Box<dyn Read> =
        if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Vec::new();
    source.take(MAX_FILE + 1).read_to_end(&mut bytes)?;
    anyhow::ensure!(bytes.len() as u64 <= MAX_FILE, "the file is larger than 1 MiB");
    Ok(decode(&bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(value: &str, is_file: bool) -> Result<Filter> {
        Filter::new(&[RuleArg { value: value.to_owned(), include: false, is_file }])
    }

    fn from_file(text: impl AsRef<[u8]>) -> Result<Filter> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        filter(file.path().to_str().context("a path")?, true)
    }

    #[test]
    fn only_a_leading_slash_anchors_a_pattern() {
        for (pattern, excluded, others) in [
            ("*.o", &["a.o", "x/a.o", "x.o/"][..], &["a.op", "o", ""][..]),
            ("target/", &["target/", "x/target/"], &["target", "x/target"]),
            ("/build", &["build", "build/"], &["x/build"]),
            ("./build", &["build"], &["x/build"]),
            ("app/data", &["app/data", "web/app/data/"], &["myapp/data", "app/x/data"]),
            ("docs/*.md", &["docs/a.md", "x/docs/a.md"], &["docs/x/a.md"]),
            ("data/**", &["data/a", "x/data/a/b"], &["data/", "x/data/"]),
            ("data/***", &["data/", "x/data/a/b"], &["data"]),
            ("**/tmp/*.md", &["tmp/a.md", "x/y/tmp/a.md"], &["tmp/x/a.md"]),
            (r"a\b", &[r"a\b"], &["ab"]),
        ] {
            let filter = filter(pattern, false).expect("a pattern");
            assert!(excluded.iter().all(|path| filter.excludes(path.as_bytes())), "{pattern} {excluded:?}");
            assert!(!others.iter().any(|path| filter.excludes(path.as_bytes())), "{pattern} {others:?}");
        }
        for pattern in ["", "/", ".", "./", "..", "../a", "a/./b", "a/.."] {
            assert!(filter(pattern, false).is_err(), "{pattern} would match nothing");
        }
    }

    #[test]
    fn a_file_of_patterns_may_have_a_bom_comments_and_windows_line_ends() {
        let filter = from_file("\u{feff}+ keep.o\r\n# a\r\n; b\r\n\r\n*.o\r\n- tmp/").expect("rules");
        let excluded = ["keep.o", "a.o", "tmp/", "# a", "; b"].map(|path| filter.excludes(path.as_bytes()));
        assert_eq!(excluded, [false, true, true, false, false]);
        assert!(!from_file("a\n!\nb").expect("rules").excludes(b"a"));
        let error = from_file("a\n[b").expect_err("malformed");
        assert!(format!("{error:#}").contains("line 2: invalid pattern \"[b\""), "{error:#}");
    }

    #[test]
    fn a_pattern_excludes_however_an_editor_saved_it() {
        let files: [&[u8]; 5] = [
            b"*.log\nPrive\xcc\x81",
            b"*.log \n\tPriv\xc3\xa9\t\n",
            b"*.log\rPriv\xc3\xa9\r",
            b"*.log # noise\n  # a comment\n\"Priv\xc3\xa9\"",
            b"\xff\xfe*\0.\0l\0o\0g\0\n\0P\0r\0i\0v\0\xe9\0",
        ];
        for file in files {
            let filter = from_file(file).expect("rules");
            let excluded = ["a.log", "Priv\u{e9}", "keep"].map(|path| filter.excludes(path.as_bytes()));
            assert_eq!(excluded, [true, true, false], "{}", file.escape_ascii());
        }
        assert!(from_file("odd \n").expect("rules").excludes(b"odd "), "the blank may be part of the name");
        assert!(from_file("app\\cache\\").expect("rules").excludes(b"app/cache/"));
        assert!(from_file("Priv\u{e9}").expect("rules").excludes(b"Prive\xcc\x81"), "as macOS writes names");
        assert!(!from_file("[\u{e9}]").expect("rules").excludes(b"e"));
        assert!(from_file("a\0\n\0").is_err(), "UTF-16 without its mark would exclude nothing");
    }

    #[test]
    fn too_many_rules_are_refused() {
        let error = from_file("#".repeat(MAX_FILE as usize + 1)).expect_err("too large");
        assert!(format!("{error:#}").contains("1 MiB"), "{error:#}");
        let mut full =
            Filter { rules: vec![Rule::parse("a", false).expect("a rule"); MAX_RULES], ..Filter::default() };
        assert!(full.add("b", false).is_err());
    }
}
