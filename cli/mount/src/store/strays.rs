//! The [strays](kepler_transfer::strays) of a mount. It deletes one as soon as it meets it, since an old journal that comes
//! back ruins a database.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_transfer::strays::{Attempt, has_mark, remember};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::state;

/// How many of the latest writes are remembered. A node that dies leaves one for each write that was under way.
const MOST: usize = 256;

/// For so long the mount looks for a stray by itself; later it only knows one when it meets it.
const AWAITED: Duration = Duration::from_secs(30 * 86_400);

/// A stray that is alone, and may have been there for longer than this, stays unless its file is known to have ended: somebody
/// may have seen the conflict, and chosen it.
const UNNOTICED: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
struct Stray {
    name: Name,
    attempts: Vec<Attempt>,
    noted: SystemTime,
    /// When it had not surfaced yet, as far as this mount has looked.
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
    /// Those that are written down in a file.
    ///
    /// # Errors
    /// It is damaged.
    pub fn load(path: PathBuf) -> Result<Self> {
        Ok(Self { all: Mutex::new(state::load(&path)?.unwrap_or_default()), path })
    }

    /// These attempts to write a name do not count; `is_ended`: nor does any other.
    pub fn add(&self, name: &Name, attempts: Vec<Attempt>, is_ended: bool) {
        if attempts.is_empty() {
            return;
        }
        let (mut all, now) = (self.all.lock(), SystemTime::now());
        remember(&mut all, Stray { name: name.clone(), attempts, noted: now, missed: now, is_ended }, MOST);
        self.save(&all);
    }

    /// Nothing of ours is to be under this name any more, nor in it if it is a folder.
    pub fn end(&self, name: &Name) {
        let is_meant =
            |other: &Name| other == name || name.is_folder() && other.as_str().starts_with(name.as_str());
        let (mut all, mut changed) = (self.all.lock(), false);
        for stray in all.iter_mut().filter(|stray| !stray.is_ended && is_meant(&stray.name)) {
            (stray.is_ended, changed) = (true, true);
        }
        if changed {
            self.save(&all);
        }
    }

    /// Notes what a look at a name has found, by the attributes of its head.
    pub fn saw(&self, name: &Name, head: Option<&Attributes>) {
        let is_head = |attempt: &Attempt| head.is_some_and(|head| has_mark(head, &attempt.id));
        let mut all = self.all.lock();
        for stray in all.iter_mut().filter(|stray| stray.name == *name && !stray.attempts.iter().any(is_head))
        {
            stray.missed = SystemTime::now();
        }
    }

    /// The names under which one is looked for.
    pub fn awaited(&self) -> BTreeSet<Name> {
        let is_awaited = |stray: &&Stray| stray.noted.elapsed().unwrap_or_default() < AWAITED;
        self.all.lock().iter().filter(is_awaited).map(|stray| stray.name.clone()).collect()
    }

    /// Whether one may surface under this name.
    pub fn is_expected(&self, name: &Name) -> bool {
        self.all.lock().iter().any(|stray| stray.name == *name)
    }

    /// Whether a version is to be deleted. `is_alone`: no other of its name lives.
    pub fn is_one(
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
        // This mount still knows them, and the write that they belong to has succeeded.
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
    fn only_a_repeat_of_what_counted_is_a_stray_also_for_the_next_mount() -> Result<()> {
        let place = tempfile::tempdir()?;
        let load = || Strays::load(place.path().join("strays.json"));
        let (name, root): (Name, _) = ("a/b".parse()?, ChunkId::of(Codec::Raw, b"ours"));
        let of = |attempt: &str| {
            let mut attributes = Attributes::default();
            attributes.insert(ATTEMPT, attempt).expect("it fits");
            attributes
        };
        let first = load()?;
        for id in 0..=MOST {
            first.add(&name, vec![Attempt { id: id.to_string(), size: 4, root: Some(root) }], false);
        }
        let root = (root, 4);
        let strays = load()?;
        assert!(strays.is_one(&name, root, &of("1"), false));
        assert!(!strays.is_one(&name, root, &of("0"), false), "the oldest made room");
        assert!(!strays.is_one(&name, (ChunkId::of(Codec::Raw, b"hers"), 4), &of("1"), false));
        assert!(!strays.is_one(&"copy".parse()?, root, &of("1"), false));
        assert!(strays.is_one(&name, root, &of("1"), true), "another machine has deleted the file");
        strays.all.lock().iter_mut().for_each(|stray| stray.missed -= UNNOTICED);
        strays.saw(&name, Some(&of("1")));
        assert!(strays.is_one(&name, root, &of("2"), true), "it was not there a moment ago");
        strays.end(&"a".parse()?);
        assert!(!strays.is_one(&name, root, &of("1"), true), "it is all that is left of the file");
        strays.end(&"a/".parse()?);
        assert!(load()?.is_one(&name, root, &of("1"), true));
        Ok(())
    }
}
