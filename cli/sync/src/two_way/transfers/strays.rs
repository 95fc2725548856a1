//! Writes that got no answer, and may still surface: *strays*.
//!
//! A node that dies during a write can return with it days later. If the file was deleted or renamed in between, the stray
//! would bring it back. The sync that made the write deletes it instead of fetching it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::SystemTime;

use anyhow::Result;
use kepler_protocol::api::HistoryVersion;
use kepler_protocol::time::UnixMillis;
use kepler_sync::{Content, Entry};
use kepler_transfer::attempts::ATTEMPT;
use serde::{Deserialize, Serialize};

use crate::two_way::state::State;

/// The key of the strays in the state.
const KEY: &str = "strays";

/// How many of the latest strays are remembered.
const MAX_STRAYS: usize = 1024;

/// By how many milliseconds a node's clock may be ahead of this machine's.
const CLOCK_MARGIN: u64 = 5_000;

#[derive(Clone, Serialize, Deserialize)]
pub struct Stray {
    path: String,
    content: Content,
    sign: Sign,
}

/// What tells a stray from a later write of the same content.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sign {
    /// Its attribute [`ATTEMPT`] has this value.
    Mark(String),
    /// It was written before this time. A move and a multipart upload have no mark.
    Before(UnixMillis),
}

impl Sign {
    /// The sign of a write that has just been given up.
    pub fn until_now() -> Self {
        Self::Before(UnixMillis(UnixMillis::from(SystemTime::now()).0 + CLOCK_MARGIN))
    }

    /// Whether `head` is the write with this sign. `earlier` is the rest of its name's history.
    pub fn is_on(&self, head: &HistoryVersion, earlier: &[HistoryVersion]) -> bool {
        match self {
            Self::Before(time) => head.created_at < *time,
            Self::Mark(mark) => {
                let has_mark =
                    |version: &HistoryVersion| version.attributes.get(ATTEMPT) == Some(mark.as_bytes());
                // A write surfaces once. A second version with its mark was restored by a user.
                has_mark(head) && !earlier.iter().any(has_mark)
            }
        }
    }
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
        let mut all = self.all.borrow_mut();
        if all.len() == MAX_STRAYS {
            all.pop_front();
        }
        all.push_back(Stray { path: path.to_owned(), content: content.clone(), sign });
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
    use kepler_protocol::chunk::{ChunkId, Codec};
    use serde_json::json;

    use super::*;

    fn version(second: u32, mark: &str) -> HistoryVersion {
        let version = json!({
            "name": "f", "version": "v", "cid": ChunkId::of(Codec::Raw, b""), "size": 0, "head": true,
            "created_at": format!("1970-01-01T00:00:0{second}Z"), "attributes": { "attempt": mark },
        });
        serde_json::from_value(version).unwrap()
    }

    #[test]
    fn a_restored_or_later_version_is_no_stray() {
        let mark = Sign::Mark("lost".to_owned());
        assert!(mark.is_on(&version(9, "lost"), &[version(1, "retry")]));
        assert!(!mark.is_on(&version(9, "retry"), &[version(1, "retry")]));
        assert!(!mark.is_on(&version(9, "lost"), &[version(1, "lost")]));
        let time = Sign::Before(UnixMillis(5_000));
        assert!(time.is_on(&version(4, "any"), &[]));
        assert!(!time.is_on(&version(6, "any"), &[]));
    }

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
