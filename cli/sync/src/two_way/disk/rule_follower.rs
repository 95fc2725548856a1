//! Has the sync's own rules follow a renamed folder, so that what they exclude is neither sent nor fetched under the new name.

use anyhow::Result;
use kepler_local::platform::names;

use super::changed_paths::Hints;
use crate::exclude::{Filter, RuleCopy};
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
        self.add(self.filter.copies_for(from, to, false), to)
    }

    /// Follows a rename in the store. A local folder that has the new name already is neither exposed nor hidden as a whole.
    pub fn follow_stored(self, from: &str, to: &str, is_shared: bool) -> Result<()> {
        let is_taken = || names::below(&self.home.root, to.as_bytes()).is_ok_and(|place| place.exists());
        let mut copies = self.filter.copies_for(from, to, is_shared);
        copies.retain(|copy| !copy.original.include && copy.is_inside(to) || !is_taken());
        self.add(copies, to).map(drop)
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
