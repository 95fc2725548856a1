//! What a command that succeeded still has to tell: conflicts, and metadata that was not copied.
//!
//! Warnings are collected and printed at the end, one line for each kind, so that they are not lost among the files.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;

use anyhow::Result;
use kepler_local::platform::files;
use serde::Serialize;
use serde_json::json;

use crate::output::{Output, count};

/// The most names of one kind that are kept for `--json`.
const KEPT: usize = 1000;

/// The most names of one kind that are shown as text.
const SHOWN: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Warning {
    /// It has concurrent versions in the store.
    Conflict,
    /// It was replaced by a file with an older modification time.
    ReplacedNewer,
    /// It has other hard links, and the copy has not.
    HardLink,
    /// It has extended attributes or ACLs, and the copy has not.
    ExtendedAttributes,
    /// The disk did not take its mode.
    ModeNotSet,
    /// The node could not tell whether the stored file is damaged.
    NotChecked,
    /// It was not uploaded, because a `.keplerignore` lists it.
    Ignored,
}

/// The warnings of one command.
#[derive(Default)]
pub struct Warnings(RefCell<BTreeMap<Warning, Names>>);

#[derive(Default)]
struct Names {
    first: Vec<String>,
    count: usize,
}

impl Warnings {
    /// Records a warning about the file `name`.
    pub fn add(&self, warning: Warning, name: &str) {
        let mut all = self.0.borrow_mut();
        let names = all.entry(warning).or_default();
        names.count += 1;
        if names.first.len() < KEPT {
            names.first.push(name.to_owned());
        }
    }

    /// Records what `file` has that the store does not keep.
    pub fn add_unstored_metadata(&self, file: &File, name: &str) {
        if file.metadata().is_ok_and(|found| found.is_file() && files::has_other_links(&found)) {
            self.add(Warning::HardLink, name);
        }
        if files::has_extended_attributes(file) {
            self.add(Warning::ExtendedAttributes, name);
        }
    }

    /// Forgets the warnings of one kind.
    pub fn clear(&self, warning: Warning) {
        self.0.borrow_mut().remove(&warning);
    }

    /// Prints a line for each kind to standard error, or with `--json` a document for each name.
    ///
    /// # Errors
    /// Standard output is closed.
    pub fn print(&self, output: &Output) -> Result<()> {
        self.note(output);
        for (warning, names) in self.0.borrow().iter() {
            for name in names.first.iter().filter(|_| output.is_json()) {
                let line = match warning {
                    Warning::Conflict => json!({ "type": "conflict", "name": name }),
                    _ => json!({ "type": "warning", "warning": warning, "name": name }),
                };
                output.print(&line, |_| String::new())?;
            }
        }
        Ok(())
    }

    /// Prints only to standard error, for commands whose JSON output has a single shape.
    pub fn note(&self, output: &Output) {
        for (warning, names) in self.0.borrow().iter() {
            output.note(&describe(*warning, names));
            if *warning == Warning::Ignored && output.is_json() {
                output.warn(&json!({ "type": "ignored", "paths": names.count }), "");
            }
        }
    }
}

fn describe(warning: Warning, names: &Names) -> String {
    let mut list = names.first[..names.first.len().min(SHOWN)].join(", ");
    if names.count > SHOWN {
        list.push_str(&format!(" and {} more", names.count - SHOWN));
    }
    match warning {
        Warning::Conflict => format!(
            "concurrent writes left conflicts: {list}; `kepler stat {}` shows the versions and how to keep one",
            names.first[0]
        ),
        Warning::ReplacedNewer => {
            format!("warning: older files replace newer ones: {list}; --update keeps the newer file")
        }
        Warning::Ignored => format!(
            "left out {} by .keplerignore: {list}; --no-keplerignore uploads them",
            count(names.count as u64, "path")
        ),
        Warning::HardLink => format!("warning: hard links become separate files: {list}"),
        Warning::ExtendedAttributes => format!("warning: extended attributes and ACLs are not kept: {list}"),
        Warning::ModeNotSet => format!("warning: the disk did not accept the permissions of: {list}"),
        Warning::NotChecked => format!(
            "warning: not checked for damage: {list}; `kepler verify --all` lists the files to put again"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_shows_a_few_names_and_counts_the_rest() {
        let warnings = Warnings::default();
        let text = || describe(Warning::Conflict, &warnings.0.borrow()[&Warning::Conflict]);
        warnings.add(Warning::Conflict, "a/0");
        assert!(text().contains("conflicts: a/0; `kepler stat a/0`"), "{}", text());
        (1..2000).for_each(|file| warnings.add(Warning::Conflict, &format!("a/{file}")));
        assert!(text().contains("a/4 and 1995 more;"), "{}", text());
        assert_eq!(warnings.0.borrow()[&Warning::Conflict].first.len(), KEPT);
    }
}
