//! A mount's [strays](kepler_transfer::strays): unanswered writes that may surface later. They are deleted on sight, because
//! an old journal that reappears corrupts a database.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_transfer::strays::{Attempt, has_attempt_id, remember};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::state;

/// The number of writes remembered. A node's crash adds one for each write in flight.
const MAX_STRAYS: usize = 256;

/// How long the mount polls for a stray. Afterwards it recognizes one only during a lookup or listing.
const POLL_FOR: Duration = Duration::from_secs(30 * 86_400);

/// A stray is kept if it is its name's only version and may have been visible for this long, because a user may have
/// resolved the conflict in its favour. That does not apply if the file is known to be deleted or moved.
const UNNOTICED: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
struct Stray {
    name: Name,
    attempts: Vec<Attempt>,
    noted: SystemTime,
    /// When this mount last saw that the stray had not surfaced.
    missed: SystemTime,
    /// The file was deleted or moved since.
    is_ended: bool,
}

/// The attempts that may still surface, kept across mounts.
pub struct Strays {
    path: PathBuf,
    all: Mutex<VecDeque<Stray>>,
}

impl Strays {
    pub fn load(path: PathBuf) -> Result<Self> {
        Ok(Self { all: Mutex::new(state::load(&path)?.unwrap_or_default()), path })
    }

    /// Records attempts to delete if they surface. `is_ended` means that none of the file's writes should remain.
    pub fn add(&self, name: &Name, attempts: Vec<Attempt>, is_ended: bool) {
        if attempts.is_empty() {
            return;
        }
        let mut all = self.all.lock();
        let now = SystemTime::now();
        remember(
            &mut all,
            Stray { name: name.clone(), attempts, noted: now, missed: now, is_ended },
            MAX_STRAYS,
        );
        self.save(&all);
    }

    /// Records that a file, or a folder with its contents, was deleted or moved, so its strays are always deleted.
    pub fn end(&self, name: &Name) {
        let is_meant =
            |other: &Name| other == name || name.is_folder() && other.as_str().starts_with(name.as_str());
        let mut all = self.all.lock();
        let mut changed = false;
        for stray in all.iter_mut().filter(|stray| !stray.is_ended && is_meant(&stray.name)) {
            (stray.is_ended, changed) = (true, true);
        }
        if changed {
            self.save(&all);
        }
    }

    /// Records a lookup of `name`, given the attributes of its head.
    pub fn note_lookup(&self, name: &Name, head: Option<&Attributes>) {
        let is_head = |attempt: &Attempt| head.is_some_and(|head| has_attempt_id(head, &attempt.id));
        let mut all = self.all.lock();
        for stray in all.iter_mut().filter(|stray| stray.name == *name && !stray.attempts.iter().any(is_head))
        {
            stray.missed = SystemTime::now();
        }
    }

    /// The names to poll for strays.
    pub fn awaited(&self) -> BTreeSet<Name> {
        let is_awaited = |stray: &&Stray| stray.noted.elapsed().unwrap_or_default() < POLL_FOR;
        self.all.lock().iter().filter(is_awaited).map(|stray| stray.name.clone()).collect()
    }

    /// Whether a stray may surface under this name.
    pub fn is_expected(&self, name: &Name) -> bool {
        self.all.lock().iter().any(|stray| stray.name == *name)
    }

    /// Whether a stray may surface under a name with this prefix.
    pub fn is_expected_within(&self, prefix: &str) -> bool {
        self.all.lock().iter().any(|stray| stray.name.as_str().starts_with(prefix))
    }

    /// Whether a version is a stray that should be deleted. `is_alone` means that it is the name's only live version.
    pub fn should_delete(
        &self,
        name: &Name,
        (root, size): (ChunkId, u64),
        attributes: &Attributes,
        is_alone: bool,
    ) -> bool {
        let wrote = |attempt: &Attempt| attempt.wrote(root, size, attributes);
        let is_unwanted = |stray: &&Stray| {
            let is_new = stray.missed.elapsed().is_ok_and(|since| since < UNNOTICED);
            stray.name == *name && (stray.is_ended || !is_alone || is_new)
        };
        self.all.lock().iter().filter(is_unwanted).any(|stray| stray.attempts.iter().any(wrote))
    }

    fn save(&self, all: &VecDeque<Stray>) {
        // Only a warning: the strays are still in memory, and must not fail a write that has succeeded.
        if let Err(error) = state::save(&self.path, all) {
            kepler_terminal::output::complain(&format!("kepler: write {}: {error}", self.path.display()));
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::Codec;
    use kepler_transfer::strays::ATTEMPT;

    use super::*;

    #[test]
    fn only_recorded_attempts_are_strays_also_after_a_remount() -> Result<()> {
        let place = tempfile::tempdir()?;
        let load = || Strays::load(place.path().join("strays.json"));
        let (name, root): (Name, _) = ("a/b".parse()?, ChunkId::of(Codec::Raw, b"ours"));
        let of = |attempt: &str| {
            let mut attributes = Attributes::default();
            attributes.insert(ATTEMPT, attempt).expect("it fits");
            attributes
        };
        let first = load()?;
        for id in 0..=MAX_STRAYS {
            first.add(&name, vec![Attempt { id: id.to_string(), size: 4, root: Some(root) }], false);
        }
        let root = (root, 4);
        let strays = load()?;
        assert!(strays.should_delete(&name, root, &of("1"), false));
        assert!(!strays.should_delete(&name, root, &of("0"), false), "the oldest made room");
        assert!(!strays.should_delete(&name, (ChunkId::of(Codec::Raw, b"hers"), 4), &of("1"), false));
        assert!(!strays.should_delete(&"copy".parse()?, root, &of("1"), false));
        assert!(strays.should_delete(&name, root, &of("1"), true), "another machine has deleted the file");
        strays.all.lock().iter_mut().for_each(|stray| stray.missed -= UNNOTICED);
        strays.note_lookup(&name, Some(&of("1")));
        assert!(strays.should_delete(&name, root, &of("2"), true), "it was not there a moment ago");
        strays.end(&"a".parse()?);
        assert!(!strays.should_delete(&name, root, &of("1"), true), "it is all that is left of the file");
        strays.end(&"a/".parse()?);
        assert!(load()?.should_delete(&name, root, &of("1"), true));
        Ok(())
    }
}
