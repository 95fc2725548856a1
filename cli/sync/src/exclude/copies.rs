//! Copies of the rules that name a folder, for its new name. A copy counts for as long as its original is given.

use std::sync::Arc;

use anyhow::{Result, anyhow, ensure};
use serde::{Deserialize, Serialize};

use super::{Filter, Pattern, Rule};
use crate::patterns::{pattern_in, renamed_patterns};

/// The most copies of one sync.
const MAX_COPIES: usize = 1_000;

/// A copy as a folder remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleCopy {
    pub original: Pattern,
    pub pattern: String,
}

impl RuleCopy {
    /// Whether it is about a path in `folder`, and not about that as a whole.
    pub fn is_inside(&self, folder: &str) -> bool {
        self.pattern != pattern_in(folder, "")
    }
}

impl Filter {
    /// The copies that are missing if the folder `from` is renamed to `to`. A bare name such as `build/` stands for a kind of
    /// folder, so it follows only a folder that `is_shared`.
    pub fn copies_for(&self, from: &str, to: &str, is_shared: bool) -> Vec<RuleCopy> {
        let copies = self.copies.read();
        let given = self.rules.iter().map(|rule| (&rule.source, rule));
        let rules = given.chain(copies.iter().map(|(original, copy)| (original, copy)));
        let mut missing = Vec::new();
        for (original, rule) in rules.clone() {
            for pattern in renamed_patterns(&rule.source.pattern, from, to, is_shared) {
                let is_known =
                    rules.clone().any(|(of, known)| of == original && known.source.pattern == pattern);
                let copy = RuleCopy { original: original.clone(), pattern };
                if !is_known && !missing.contains(&copy) {
                    missing.push(copy);
                }
            }
        }
        missing
    }

    /// A separate filter that is as this one would be after the rename.
    ///
    /// # Errors
    /// As [`Filter::set_copies`].
    pub fn after_rename(&self, from: &str, to: &str) -> Result<Self> {
        let filter = Self { copies: Arc::default(), ..self.clone() };
        filter.set_copies([self.copies(), self.copies_for(from, to, false)].concat())?;
        Ok(filter)
    }

    pub fn copies(&self) -> Vec<RuleCopy> {
        let stored = |(original, copy): &(Pattern, Rule)| RuleCopy {
            original: original.clone(),
            pattern: copy.source.pattern.clone(),
        };
        self.copies.read().iter().map(stored).collect()
    }

    /// Replaces the copies by those of `copies` whose originals are among the rules.
    ///
    /// # Errors
    /// A pattern is malformed, or there are too many.
    pub fn set_copies(&self, mut copies: Vec<RuleCopy>) -> Result<()> {
        copies.retain(|copy| self.rules.iter().any(|rule| rule.source == copy.original));
        ensure!(
            copies.len() <= MAX_COPIES,
            "more than {MAX_COPIES} rules have followed renamed folders: give rules with the present names"
        );
        let mut compiled = Vec::new();
        for RuleCopy { original, pattern } in copies {
            let rule = Rule::parse(&pattern, original.include);
            compiled.push((original, rule.map_err(|why| anyhow!("invalid pattern {pattern:?}: {why}"))?));
        }
        *self.copies.write() = compiled;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(rules: &[&str]) -> Filter {
        let mut filter = Filter::default();
        rules.iter().for_each(|rule| filter.add(rule, false).unwrap());
        filter
    }

    fn rename(filter: &Filter, from: &str, to: &str) {
        filter.set_copies([filter.copies(), filter.copies_for(from, to, false)].concat()).unwrap();
    }

    #[test]
    fn rules_decide_alike_after_any_renames_of_their_folder() {
        for rules in [
            &["/a/b/"][..],
            &["./a/b/key"],
            &["b/key"],
            &["/a/*/k*"],
            &["/a/b/***"],
            &["/a/**/key"],
            &["+ /a/b/key", "key"],
            &["+ key", "/a/b/*"],
        ] {
            let filter = filter(rules);
            let decisions = |folder: &str| {
                ["", "key", "other", "sub/key"]
                    .map(|path| filter.excludes(format!("{folder}{path}").as_bytes()))
            };
            let before = decisions("a/b/");
            for (from, to) in [("a/b/", "[1]* \\/"), ("[1]* \\/", "c/"), ("c/", "a/b/")] {
                rename(&filter, from, to);
                assert_eq!(decisions(to), before, "{rules:?} in {to}");
                assert_eq!(filter.copies_for(from, to, false), []);
            }
        }
    }

    #[test]
    fn a_rule_follows_a_folder_in_the_other_unicode_form() {
        let filter = filter(&["/caf\u{e9}/key"]);
        rename(&filter, "cafe\u{301}/", "bar/");
        assert!(filter.excludes(b"bar/key"));
    }

    #[test]
    fn a_bare_name_follows_only_a_shared_folder() {
        let filter = filter(&["Films/", "F*", "**/tmp", "ms/x"]);
        assert_eq!(filter.copies_for("Films/", "Videos/", false), []);
        assert_eq!(filter.copies_for("Films/", "Videos/", true).len(), 1);
    }

    #[test]
    fn copies_end_with_their_original_and_have_a_cap() {
        let original = filter(&["/a/key"]);
        let copies = vec![original.copies_for("a/", "b/", false).remove(0); MAX_COPIES + 1];
        assert!(original.set_copies(copies.clone()).is_err());
        let other = filter(&["/c/key"]);
        other.set_copies(copies).unwrap();
        assert_eq!(other.copies(), []);
    }
}
