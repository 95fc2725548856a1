//! Has the sync's rules follow a renamed folder, so that what they exclude is neither sent nor fetched under the new name.

use anyhow::Result;
use kepler_local::platform::names;

use super::changed_paths::Hints;
use super::excluded_files;
use crate::exclude::{Filter, RuleCopy};
use crate::ignore_files::{FormerName, MAX_FORMER_NAMES};
use crate::two_way::state::{Home, Settings};

#[derive(Clone, Copy)]
pub struct RuleFollower<'a> {
    pub filter: &'a Filter,
    pub home: &'a Home,
    pub hints: &'a Hints,
}

impl RuleFollower<'_> {
    /// Follows a rename on the disk. Returns whether the rules have changed.
    pub fn follow_local(self, from: &str, to: &str) -> Result<bool> {
        let has_new_names = self.follow_ignore_files(from, to, false)?;
        let has_new_copies = self.add(self.filter.copies_for(from, to, false), to)?;
        Ok(has_new_names || has_new_copies)
    }

    /// Follows a rename in the store. A local folder that has the new name already is neither exposed nor hidden as a whole.
    pub fn follow_stored(self, from: &str, to: &str, is_shared: bool) -> Result<()> {
        self.follow_ignore_files(from, to, is_shared)?;
        let mut copies = self.filter.copies_for(from, to, is_shared);
        copies.retain(|copy| !copy.original.include && copy.is_inside(to) || !self.is_on_disk(to));
        self.add(copies, to).map(drop)
    }

    /// Remembers the old name if an ignore file needs it. Returns whether the rules have changed.
    pub fn follow_ignore_files(self, from: &str, to: &str, is_shared: bool) -> Result<bool> {
        let Some(files) = &self.filter.ignore_files else { return Ok(false) };
        let hides_files = |name: &FormerName| {
            files.has_file_above(&name.from) && excluded_files::by_forgetting(&self.home.root, files, name)
        };
        let has_rule = files.has_rule_for(from, to, is_shared);
        let is_whole = has_rule && self.filter.ignoring_folder(from).is_some() && !self.is_on_disk(to);
        let name = FormerName { from: from.to_owned(), to: to.to_owned(), is_whole };
        let mut names = files.former_names_after(from, to);
        if !names.contains(&name) && (has_rule || hides_files(&name)) {
            names.push(name);
        }
        if names.len() > MAX_FORMER_NAMES {
            names.retain(|name| {
                name.to.starts_with(to)
                    || files.has_rule_for(&name.from, &name.to, name.is_whole)
                    || hides_files(name)
            });
        }
        let before = files.former_names();
        if names == before {
            return Ok(false);
        }
        let mut settings = Settings::load(self.home)?;
        settings.former_names.clone_from(&names);
        files.set_former_names(names)?;
        if let Err(error) = settings.save(self.home) {
            files.set_former_names(before)?;
            return Err(error);
        }
        self.hints.add(to);
        Ok(true)
    }

    fn is_on_disk(self, folder: &str) -> bool {
        names::below(&self.home.root, folder.as_bytes()).is_ok_and(|place| place.exists())
    }

    fn add(self, copies: Vec<RuleCopy>, folder: &str) -> Result<bool> {
        if copies.is_empty() {
            return Ok(false);
        }
        let before = self.filter.copies();
        let mut settings = Settings::load(self.home)?;
        settings.rule_copies = [before.clone(), copies].concat();
        self.filter.set_copies(settings.rule_copies.clone())?;
        if let Err(error) = settings.save(self.home) {
            // The next round has to try again, or a restart would forget them.
            self.filter.set_copies(before)?;
            return Err(error);
        }
        self.hints.add(folder);
        Ok(true)
    }
}
