//! The [strays](kepler_transfer::strays) of a sync. It deletes one instead of fetching it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use anyhow::Result;
use kepler_sync::{Content, Entry};
use kepler_transfer::strays::{Sign, remember};
use serde::{Deserialize, Serialize};

use crate::two_way::state::State;

/// The key of the strays in the state.
const KEY: &str = "strays";

/// How many of the latest strays are remembered. One outage can leave hundreds, if it hits full pages.
const MAX_STRAYS: usize = 8192;

#[derive(Clone, Serialize, Deserialize)]
pub struct Stray {
    path: String,
    content: Content,
    sign: Sign,
}

/// The strays of one folder.
pub struct Strays {
    all: RefCell<VecDeque<Stray>>,
    is_saved: Cell<bool>,
}

impl Strays {
    /// The recorded strays, and the writes that were under way when the last run ended.
    pub fn load(state: &State) -> Result<Self> {
        let strays =
            Self { all: RefCell::new(state.get(KEY)?.unwrap_or_default()), is_saved: Cell::new(true) };
        for path in state.unsettled(|_| true)? {
            for content in state.entry(&path)?.unanswered() {
                if strays.signs(&path, content).is_empty() {
                    strays.add(&path, content, Sign::until_now());
                }
            }
        }
        strays.save(state)?;
        Ok(strays)
    }

    pub fn add(&self, path: &str, content: &Content, sign: Sign) {
        let stray = Stray { path: path.to_owned(), content: content.clone(), sign };
        remember(&mut self.all.borrow_mut(), stray, MAX_STRAYS);
        self.is_saved.set(false);
    }

    /// The signs of the strays that could be this entry's stored file. Only a file that this machine no longer has counts.
    pub fn suspects(&self, entry: &Entry) -> Vec<Sign> {
        match entry.remote_content() {
            Some(content) if entry.local.is_none() && entry.base_version().is_none() && !entry.is_kept() => {
                self.signs(&entry.path, content)
            }
            _ => Vec::new(),
        }
    }

    pub fn save(&self, state: &State) -> Result<()> {
        if !self.is_saved.get() {
            state.set(KEY, &*self.all.borrow())?;
            self.is_saved.set(true);
        }
        Ok(())
    }

    fn signs(&self, path: &str, content: &Content) -> Vec<Sign> {
        let all = self.all.borrow();
        let found = all.iter().filter(|stray| stray.path == path && stray.content == *content);
        found.map(|stray| stray.sign.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_strays_outlive_the_run() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let state = State::open(&folder.path().join("state"))?;
        let strays = Strays::load(&state)?;
        for number in 0..=MAX_STRAYS {
            strays.add(&number.to_string(), &Content::Folder, Sign::until_now());
        }
        strays.save(&state)?;
        let loaded = Strays::load(&state)?;
        assert!(loaded.signs("0", &Content::Folder).is_empty());
        assert_eq!(loaded.signs("1", &Content::Folder).len(), 1);
        Ok(())
    }
}
