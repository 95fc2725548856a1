//! Decides what a sync does, by merging the sorted items of source and target into actions.
//!
//! Only state about prefixes of the current path is kept, so memory does not grow with the trees. An item is deleted before
//! another takes its name, and a folder after its contents.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;

use kepler_local::boundary::Stop;
use kepler_local::item::{Item, Kind, SkipReason};
use kepler_local::platform::HAS_LINKS;
use kepler_protocol::name::Name;

use crate::counted_deletions::CountedDeletions;
use crate::journal::Journal;
use crate::unsent_files::UnsentFiles;

/// Something to do at the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Copy `item` from the source. `over` is what the target has at that path. If `differs` is false, the contents may
    /// turn out to be equal.
    Write { item: Item, over: Option<Item>, differs: bool },
    /// A folder that is up to date.
    Keep(Item),
    /// Remove it. A folder is empty by then.
    Delete(Item),
    /// Tell the user that it is neither copied nor deleted.
    LeaveOut(Item, Reason),
    /// It cannot be synchronized, for this reason.
    Fail(Item, String),
}

impl Action {
    pub const fn item(&self) -> &Item {
        match self {
            Self::Write { item, .. } | Self::Keep(item) | Self::Delete(item) => item,
            Self::LeaveOut(item, _) | Self::Fail(item, _) => item,
        }
    }
}

/// Whether copying `item` replaces a file that has bytes by an empty one.
pub const fn empties(item: &Item, over: &Item) -> bool {
    matches!((&item.kind, &over.kind), (Kind::File { size: 0, .. }, Kind::File { size: 1.., .. }))
}

/// Why an item is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Special,
    Mount(Stop),
    Unstorable,
    Newer,
    Partial,
    Unconfirmed,
    Emptied,
    MayBeRenamed,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Special => f.write_str("a pipe, socket or device"),
            Self::Mount(stop) => stop.fmt(f),
            Self::Unstorable => f.write_str("not deleted, because the store cannot hold a copy of it"),
            Self::Newer => f.write_str("the target is newer"),
            Self::Partial => f.write_str("named like an unfinished download"),
            Self::Unconfirmed => f.write_str("not deleted, because it changed after the question"),
            Self::Emptied => f.write_str("it is empty, and the target's file is not"),
            Self::MayBeRenamed => f.write_str("not deleted, because a file of its size could not be copied"),
        }
    }
}

/// Which side advances to its next item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextSide {
    Source,
    Target,
    Both,
}

#[derive(Clone, Default)]
pub struct Options {
    /// Delete what is not in the source.
    pub delete: bool,
    /// How many more items may be deleted.
    pub max_delete: Option<u64>,
    /// The only items that may be deleted, after a question.
    pub confirmed: Option<Rc<CountedDeletions>>,
    /// Leave out the files that would empty their targets.
    pub skips_emptied: bool,
    /// Compare contents even if size and time are equal.
    pub checksum: bool,
    /// Without it, files of the same size and time are equal. With it, they are compared unless it vouches for them.
    pub journal: Option<Rc<Journal>>,
    /// What is not deleted from a local target.
    pub unsent: Option<Rc<UnsentFiles>>,
    /// Keep files that are newer in the target.
    pub update: bool,
    /// The folder of the store. A local item that could not be stored there is never deleted for being absent.
    pub prefix: String,
}

#[derive(Default)]
pub struct Merge {
    options: Options,
    /// Source paths whose contents are unknown, so that nothing in them counts as missing.
    unknown: Vec<Vec<u8>>,
    /// Files and links of the source whose paths are prefixes of the current one.
    files: Vec<SourceFile>,
    /// The same for what only the target has and keeps: it may be in the way of a folder.
    in_way: Vec<Item>,
    /// The folders around the current path that are deleted if all their contents are.
    surplus: Vec<SurplusFolder>,
    /// A source folder that cannot be written at the target, and the error still to be reported for its first file.
    barred: Option<(Vec<u8>, Option<&'static str>)>,
}

struct SourceFile {
    path: Vec<u8>,
    /// The write of a new file waits until it is clear that no folder of the target keeps its name.
    pending: Option<Action>,
}

struct SurplusFolder {
    item: Item,
    /// Something in it stays.
    is_needed: bool,
}

impl Merge {
    /// A merge at the start of both trees.
    pub fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// Handles the smaller of the next items of both sides. Returns `None` when both sides have ended.
    pub fn step(
        &mut self,
        source: Option<&Item>,
        target: Option<&Item>,
        actions: &mut VecDeque<Action>,
    ) -> Option<NextSide> {
        let (taken, next) = match (source, target) {
            (None, None) => {
                self.leave(|_| true, actions);
                return None;
            }
            (Some(source), None) => (NextSide::Source, source),
            (None, Some(target)) => (NextSide::Target, target),
            (Some(source), Some(target)) => match source.path.cmp(&target.path) {
                Ordering::Less => (NextSide::Source, source),
                Ordering::Equal => (NextSide::Both, source),
                Ordering::Greater => (NextSide::Target, target),
            },
        };
        self.leave(|prefix| !next.path.starts_with(prefix), actions);
        match taken {
            NextSide::Target => actions.extend(self.only_in_target(next)),
            NextSide::Source => self.in_source(next, None, actions),
            NextSide::Both => self.in_source(next, target, actions),
        }
        Some(taken)
    }

    /// Finishes with the paths that the merge has passed.
    fn leave(&mut self, is_passed: impl Fn(&[u8]) -> bool, actions: &mut VecDeque<Action>) {
        while let Some(folder) = self.surplus.pop_if(|folder| is_passed(&folder.item.path)) {
            actions.extend(match folder.is_needed {
                true => self.keep(&folder.item),
                false if folder.item.is_implied() => None,
                false => Some(self.delete(&folder.item)),
            });
        }
        while let Some(file) = self.files.pop_if(|file| is_passed(&file.path)) {
            actions.extend(file.pending);
        }
        self.in_way.retain(|file| !is_passed(&file.path));
        self.unknown.retain(|path| !is_passed(path));
        self.barred.take_if(|(path, _)| is_passed(path));
    }

    fn only_in_target(&mut self, item: &Item) -> Option<Action> {
        if !self.unknown.is_empty() {
            return None;
        }
        let delete = self.options.delete;
        let unsent = self.options.unsent.as_ref().filter(|_| delete);
        let doubt =
            unsent.and_then(|unsent| unsent.doubt(&item.path)).map(|why| format!("not deleted: {why}"));
        let notice = match &item.kind {
            Kind::Skipped(SkipReason::Excluded) => None,
            Kind::Skipped(SkipReason::Mount(stop)) => {
                Some(Action::LeaveOut(item.clone(), Reason::Mount(*stop)))
            }
            Kind::Unreadable(why) => Some(Action::Fail(item.clone(), why.clone())),
            _ if unsent.is_some_and(|unsent| unsent.contains(&item.path)) => None,
            _ if doubt.is_some() => doubt.map(|why| Action::Fail(item.clone(), why)),
            _ if delete && !self.is_storable(item) => {
                Some(Action::LeaveOut(item.clone(), Reason::Unstorable))
            }
            Kind::Folder if delete || self.replacement(item).is_some() => {
                self.surplus.push(SurplusFolder { item: item.clone(), is_needed: false });
                return None;
            }
            _ if delete => return Some(self.delete(item)),
            _ => None,
        };
        self.keep(item).or(notice)
    }

    fn is_storable(&self, item: &Item) -> bool {
        let is_name = |path| format!("{}{path}", self.options.prefix).parse::<Name>().is_ok();
        item.version.is_some() || (item.kind != Kind::Special && item.text().is_ok_and(is_name))
    }

    /// The source's file that has the name of the target's `folder`.
    fn replacement(&mut self, folder: &Item) -> Option<&mut SourceFile> {
        let path = folder.path.strip_suffix(b"/")?;
        self.files.iter_mut().find(|file| file.path == path)
    }

    fn delete(&mut self, item: &Item) -> Action {
        if self.options.confirmed.as_ref().is_some_and(|confirmed| !confirmed.contains(item)) {
            return self.keep(item).unwrap_or_else(|| Action::LeaveOut(item.clone(), Reason::Unconfirmed));
        }
        if self.options.max_delete == Some(0) && self.options.delete {
            self.keep(item);
            return Action::Fail(
                item.clone(),
                "not deleted: the source has lost more files during the sync".to_owned(),
            );
        }
        self.options.max_delete = self.options.max_delete.map(|left| left.saturating_sub(1));
        Action::Delete(item.clone())
    }

    /// An item that only the target has stays, and so do the folders around it. Fails if a file was to take a folder's place.
    fn keep(&mut self, item: &Item) -> Option<Action> {
        self.surplus.iter_mut().for_each(|folder| folder.is_needed = true);
        if !item.path.ends_with(b"/") {
            self.in_way.push(item.clone());
        }
        self.replacement(item)?.pending = None;
        let why = match self.options.delete {
            true => "a file cannot replace this folder, because it holds excluded or protected files",
            false => "a file cannot replace this folder, because it is not empty: add --delete",
        };
        Some(Action::Fail(item.clone(), why.to_owned()))
    }

    fn in_source(&mut self, item: &Item, over: Option<&Item>, actions: &mut VecDeque<Action>) {
        if item.kind == Kind::Skipped(SkipReason::Excluded) {
            return;
        }
        if let Some((_, why)) = &mut self.barred {
            let why = why.take_if(|_| item.kind != Kind::Folder);
            return actions.extend(why.map(|why| Action::Fail(item.clone(), why.to_owned())));
        }
        if let Some(Kind::Skipped(SkipReason::Mount(stop))) = over.map(|over| &over.kind) {
            let why = "it would be written into a KeplerFS mount, so the rest of that folder is skipped too";
            self.barred = Some((item.path.clone(), (*stop == Stop::KeplerMount).then_some(why)));
            return actions.push_back(Action::LeaveOut(item.clone(), Reason::Mount(*stop)));
        }
        if let Err(why) = self.make_room(item, actions) {
            self.barred = Some((item.path.clone(), None));
            return actions.push_back(Action::Fail(item.clone(), why.to_owned()));
        }
        match &item.kind {
            Kind::Unreadable(why) => {
                self.unknown.push(item.path.clone());
                actions.push_back(Action::Fail(item.clone(), why.clone()));
            }
            Kind::Skipped(SkipReason::Mount(stop)) => {
                // The mount point itself is copied as an empty folder.
                self.unknown.push(item.path.clone());
                actions.extend(self.compare(&Item { kind: Kind::Folder, ..item.clone() }, over));
                actions.push_back(Action::LeaveOut(item.clone(), Reason::Mount(*stop)));
            }
            Kind::Special => {
                // A junction may stand for the folder that was there.
                self.unknown.extend((!HAS_LINKS).then(|| item.path.clone()));
                actions.push_back(Action::LeaveOut(item.clone(), Reason::Special));
            }
            Kind::File { .. } | Kind::Link(_) => {
                let mut action = self.compare(item, over);
                let pending = action.take_if(|_| over.is_none());
                self.files.push(SourceFile { path: item.path.clone(), pending });
                actions.extend(action);
            }
            _ => actions.extend(self.compare(item, over)),
        }
    }

    /// If `item` is a folder, deletes the target's file of the same name.
    fn make_room(&mut self, item: &Item, actions: &mut VecDeque<Action>) -> Result<(), &'static str> {
        let Some(path) = item.path.strip_suffix(b"/") else { return Ok(()) };
        if self.replacement(item).is_some() {
            return Err("the store has a file of the same name, and a disk cannot hold both: rename one");
        }
        match self.in_way.extract_if(.., |file| file.path == path).next() {
            Some(Item { kind: Kind::Skipped(_), .. }) => {
                return Err("an excluded file has the name of this folder");
            }
            file => actions.extend(file.map(Action::Delete)),
        }
        Ok(())
    }

    fn compare(&self, item: &Item, over: Option<&Item>) -> Option<Action> {
        let write = |differs| Some(Action::Write { item: item.clone(), over: over.cloned(), differs });
        let Some(there) = over else { return write(true) };
        match (&item.kind, &there.kind) {
            (Kind::Folder, Kind::Folder) if item.time_and_mode_match(there) => {
                Some(Action::Keep(item.clone()))
            }
            _ if self.options.update && item.is_older_file_than(there) => {
                Some(Action::LeaveOut(item.clone(), Reason::Newer))
            }
            _ if self.options.skips_emptied && empties(item, there) => {
                Some(Action::LeaveOut(item.clone(), Reason::Emptied))
            }
            (Kind::File { size, .. }, Kind::File { size: there_size, .. }) if size == there_size => {
                let is_equal = item.is_as_old_as(there)
                    && item.time_and_mode_match(there)
                    && !self.options.checksum
                    && self.options.journal.as_ref().is_none_or(|journal| journal.vouches_for(item, there));
                if is_equal { None } else { write(false) }
            }
            (Kind::Link(to), Kind::Link(there_to)) if to == there_to && item.time_and_mode_match(there) => {
                None
            }
            _ => write(true),
        }
    }
}

#[cfg(test)]
mod tests;
