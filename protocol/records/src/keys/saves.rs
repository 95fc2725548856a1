//! Recognises the save of an editor that moves the old file aside, so that share links can follow it.
//!
//! One key takes these steps, each within a minute of the one before:
//!
//! 1. It moves a file to another name in the same folder, which is not the name of an archived copy.
//! 2. It creates a new file under the old name, while the old file is still there.
//! 3. It deletes the old file. A backup named `NAME~` or `NAME_original` may stay.
//!
//! A scanner that archives `scan.pdf` and writes the next one never takes the third step. The new file has an identity of its
//! own, so a link serves nothing until it is rebound, and any step that is missed ends the link.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};
use minicbor::{Decode, Encode};

/// The longest time between two steps.
const STEP_WITHIN: Duration = Duration::from_secs(60);

/// The most saves that are remembered for one key. The oldest makes room.
const MAX_SAVES: usize = 32;

/// What Vim, Emacs and ExifTool append to the name of the backup that they keep.
const BACKUP_SUFFIXES: [&str; 2] = ["~", "_original"];

/// A shared file that was moved aside, and what has happened since.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct EditorSave {
    /// The name that links share.
    #[n(0)]
    pub name: Name,
    /// The identity that they are bound to.
    #[n(1)]
    old_file: Dot,
    /// Where the old file is now.
    #[n(2)]
    pub aside: Name,
    /// Its identity there.
    #[n(3)]
    aside_file: Dot,
    /// The identity of the file that has refilled the name.
    #[n(4)]
    new_file: Option<Dot>,
    /// The time of the latest step.
    #[n(5)]
    stepped_at: UnixMillis,
}

impl EditorSave {
    /// Whether a move between these names can be the first step.
    pub fn can_begin(from: &Name, to: &Name) -> bool {
        fn folder(name: &Name) -> Option<&str> {
            Some(name.as_str().rsplit_once('/')?.0)
        }
        let are_files = !from.is_folder() && !to.is_folder();
        are_files && from != to && folder(from) == folder(to) && !is_archive_name(from, to)
    }

    /// Whether a version is the tombstone of a recent move that may have been the first step.
    pub fn may_have_begun(version: &Version, now: UnixMillis) -> bool {
        let is_aside = version.moved.as_ref().is_some_and(|to| Self::can_begin(&version.name, &to.name));
        version.is_tombstone() && is_aside && is_recent(version.created_at, now)
    }

    /// The first step: the key has moved `old` to the version `arrival`, which must still be the head `aside`.
    pub fn begin(old: &Version, arrival: Dot, aside: &Version, now: UnixMillis) -> Option<Self> {
        (aside.dot == arrival && Self::can_begin(&old.name, &aside.name)).then(|| Self {
            name: old.name.clone(),
            old_file: old.file(),
            aside: aside.name.clone(),
            aside_file: aside.file(),
            new_file: None,
            stepped_at: now,
        })
    }

    /// The second step, if the key's write `written` has created the file of `head`, and `aside` is still the old file.
    pub fn refill(&self, written: Dot, head: &Version, aside: &Version, now: UnixMillis) -> Option<Self> {
        let is_refill = self.new_file.is_none() && head.file() == written && aside.file() == self.aside_file;
        is_refill.then(|| Self { new_file: Some(written), stepped_at: now, ..self.clone() })
    }

    /// The result of a refilled save whose old file is a backup by its name.
    pub fn finish_with_backup(&self) -> Option<Rebinding> {
        let suffix = self.aside.as_str().strip_prefix(self.name.as_str())?;
        if BACKUP_SUFFIXES.contains(&suffix) { self.rebinding() } else { None }
    }

    /// The result of a refilled save once the key has deleted `aside`, if that is the old file.
    pub fn finish_with_delete(&self, aside: &Version) -> Option<Rebinding> {
        if aside.file() == self.aside_file { self.rebinding() } else { None }
    }

    fn rebinding(&self) -> Option<Rebinding> {
        let new_file = self.new_file?.to_string();
        Some(Rebinding { name: self.name.clone(), old_file: self.old_file.to_string(), new_file })
    }
}

/// The latest saves of the key with this id, the oldest first. A finished one stays until it is a minute old.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct EditorSaves(#[n(0)] Vec<EditorSave>);

impl Record for EditorSaves {
    const PREFIX: &'static str = "access/saves/";
    type Key = CallerId;
}

impl Cbor for EditorSaves {}

impl EditorSaves {
    /// Adds a save, in place of any earlier one of its name or with its backup's name.
    #[must_use]
    pub fn with(mut self, save: EditorSave) -> Self {
        self.0.retain(|other| other.name != save.name && other.aside != save.aside);
        self.0.retain(|other| is_recent(other.stepped_at, save.stepped_at));
        self.0.push(save);
        self.0.drain(..self.0.len().saturating_sub(MAX_SAVES));
        self
    }

    /// The saves whose next step would still count.
    pub fn recent(&self, now: UnixMillis) -> impl Iterator<Item = &EditorSave> {
        self.0.iter().filter(move |save| is_recent(save.stepped_at, now))
    }
}

/// What a finished save does to the links of its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebinding {
    name: Name,
    old_file: String,
    new_file: String,
}

impl Rebinding {
    /// The name that was saved.
    pub const fn name(&self) -> &Name {
        &self.name
    }

    /// Whether a link with these targets shares the old file.
    pub fn concerns(&self, targets: &BTreeMap<Name, String>) -> bool {
        targets.get(&self.name) == Some(&self.old_file)
    }

    /// The targets of a link after the save. A link to an earlier file of that name stays ended.
    pub fn apply(&self, mut targets: BTreeMap<Name, String>) -> BTreeMap<Name, String> {
        if self.concerns(&targets) {
            targets.insert(self.name.clone(), self.new_file.clone());
        }
        targets
    }
}

/// Whether `to` looks like a copy that is meant to stay, such as `scan-2.pdf` or `scan.pdf.1`. Compressing it, or moving it to
/// another disk, deletes it as a save would.
fn is_archive_name(from: &Name, to: &Name) -> bool {
    fn file_name(name: &Name) -> &str {
        name.as_str().rsplit_once('/').map_or(name.as_str(), |(_, last)| last)
    }
    let Some((_, extension)) = file_name(to).rsplit_once('.') else { return false };
    let is_temporary = file_name(to).starts_with(['.', '~']) || extension.eq_ignore_ascii_case("tmp");
    let keeps_type =
        file_name(from).rsplit_once('.').is_some_and(|(_, own)| own.eq_ignore_ascii_case(extension));
    !is_temporary && (keeps_type || extension.parse::<u64>().is_ok())
}

/// A time far in the future comes from a wrong clock.
fn is_recent(time: UnixMillis, now: UnixMillis) -> bool {
    Duration::from_millis(time.0.abs_diff(now.0)) < STEP_WITHIN
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::{ChunkId, Codec};
    use kepler_types::version::{Content, Context, Moved};

    use super::*;

    const START: UnixMillis = UnixMillis(1_000_000);

    fn after(millis: u64) -> UnixMillis {
        UnixMillis(START.0 + millis)
    }

    /// The first version of a file.
    fn file(name: &str, sequence: u64) -> Version {
        Version {
            name: name.parse().unwrap(),
            dot: format!("a.0000000000000001.{sequence}").parse().unwrap(),
            context: Context::default(),
            count: 1,
            content: Some(Content::new(ChunkId::of(Codec::Raw, b""), 0, 1)),
            created_at: START,
            moved: None,
            by: None,
            history: None,
            first: None,
        }
    }

    fn begin(old: &Version, aside: &Version) -> Option<EditorSave> {
        EditorSave::begin(old, aside.dot, aside, START)
    }

    #[test]
    fn a_save_begins_with_the_move_of_the_shared_file_within_its_folder() {
        let old = file("d/a", 1);
        for (aside, begins) in
            [("d/b", true), ("d/a", false), ("b", false), ("d/e/a", false), ("d/b/", false)]
        {
            assert_eq!(begin(&old, &file(aside, 2)).is_some(), begins, "{aside}");
        }
        let (arrival, other) = (file("d/b", 2), file("d/b", 3));
        assert_eq!(EditorSave::begin(&old, arrival.dot, &other, START), None);
    }

    #[test]
    fn a_move_to_the_name_of_an_archived_copy_begins_no_save() {
        let old = file("d.x/scan.pdf", 1);
        for aside in ["scan-2.pdf", "2027-01-04.PDF", "scan.pdf.1"] {
            assert_eq!(begin(&old, &file(&format!("d.x/{aside}"), 2)), None, "{aside}");
        }
        for aside in ["scan.pdf~", "~WRL0001.tmp", "12345678", ".scan.pdf", "scan.pdf___jb_old___"] {
            assert!(begin(&old, &file(&format!("d.x/{aside}"), 2)).is_some(), "{aside}");
        }
    }

    #[test]
    fn only_the_first_new_file_refills_the_name_and_only_beside_the_old_one() {
        let (aside, new) = (file("b", 2), file("a", 3));
        let save = begin(&file("a", 1), &aside).unwrap();
        let overwrite = Version { first: Some(Box::new(new.dot)), ..file("a", 4) };
        assert_eq!(save.refill(overwrite.dot, &overwrite, &aside, START), None);
        assert_eq!(save.refill(new.dot, &new, &file("b", 4), START), None);
        let refilled = save.refill(new.dot, &new, &aside, START).unwrap();
        let later = file("a", 5);
        assert_eq!(refilled.refill(later.dot, &later, &aside, START), None);
    }

    #[test]
    fn a_save_finishes_with_a_backup_or_the_delete_of_the_old_file() {
        let (old, new) = (file("a", 1), file("a", 3));
        for (aside, is_backup) in [("a~", true), ("a_original", true), ("a~1", false), ("b~", false)] {
            let aside = file(aside, 2);
            let save = begin(&old, &aside).unwrap();
            assert_eq!((save.finish_with_backup(), save.finish_with_delete(&aside)), (None, None));

            let save = save.refill(new.dot, &new, &aside, START).unwrap();
            assert_eq!(save.finish_with_backup().is_some(), is_backup, "{}", aside.name);
            assert_eq!(save.finish_with_delete(&file(aside.name.as_str(), 4)), None);

            let rebinding = save.finish_with_delete(&aside).unwrap();
            let targets = |file: &Version| BTreeMap::from([(file.name.clone(), file.dot.to_string())]);
            assert_eq!(rebinding.apply(targets(&old)), targets(&new));
            assert_eq!(rebinding.apply(targets(&file("a", 6))), targets(&file("a", 6)));
        }
    }

    #[test]
    fn each_step_has_a_minute() {
        let (old, aside, new) = (file("a", 1), file("b", 2), file("a", 3));
        let save = begin(&old, &aside).unwrap();
        let saves = EditorSaves::default().with(save.clone());
        let moved = Moved::new(aside.name.clone(), aside.dot);
        let tombstone = Version { content: None, moved: Some(Box::new(moved)), ..file("a", 4) };
        for (now, counts) in [(after(59_999), true), (after(60_000), false), (UnixMillis(0), false)] {
            assert_eq!(saves.recent(now).count(), usize::from(counts), "{now}");
            assert_eq!(EditorSave::may_have_begun(&tombstone, now), counts, "{now}");
        }
        let saves = saves.with(save.refill(new.dot, &new, &aside, after(50_000)).unwrap());
        assert_eq!([50_000, 109_999, 110_000].map(|millis| saves.recent(after(millis)).count()), [1, 1, 0]);
    }

    #[test]
    fn the_oldest_save_makes_room() {
        let mut saves = EditorSaves::default();
        for number in 0..=MAX_SAVES {
            saves =
                saves.with(begin(&file(&number.to_string(), 1), &file(&format!("{number}~"), 2)).unwrap());
        }
        let names: Vec<&str> = saves.recent(START).map(|save| save.name.as_str()).collect();
        assert_eq!((names.len(), names[0]), (MAX_SAVES, "1"));
    }
}
