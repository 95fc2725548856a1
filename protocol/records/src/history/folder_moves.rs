//! Which past versions belong to a folder that has got another name.
//!
//! A past version stays under the name that it had, and permissions are checked on that name. A [`FolderMove`] says where its
//! folder went, so that the trash, restores and purges of the new name include it.

use std::collections::BTreeSet;

use kepler_catalog::history::PastVersion;
use kepler_catalog::seen::Seen;
use kepler_types::name::Name;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

/// The most moves that are kept: the newest. Also the most earlier names that are followed for one folder.
pub const MAX_FOLDER_MOVES: usize = 1_000;

/// The move of a folder. Keys sort by time.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FolderMove {
    #[n(0)]
    pub from: Name,
    #[n(1)]
    pub to: Name,
    /// When it began.
    #[n(2)]
    pub at: UnixMillis,
    /// Whether `to` had neither files nor history then.
    #[n(3)]
    pub is_target_new: bool,
    /// The writes before the move. Later versions under `from` are those of another folder.
    #[n(4)]
    pub seen: Seen,
}

impl Record for FolderMove {
    const PREFIX: &'static str = "history/folder-moves/";
    type Key = String;
}

impl Cbor for FolderMove {}

impl FolderMove {
    /// The key of a move at a time, with a random `id`.
    pub fn key(at: UnixMillis, id: u128) -> String {
        format!("{:016}-{id:032x}", at.0)
    }

    /// The name that the move gives to a name in its folder.
    pub fn new_name(&self, old: &str) -> Option<String> {
        replace_prefix(old, self.from.as_str(), self.to.as_str())
    }

    /// The name that a name in the new folder had before the move.
    pub fn old_name(&self, new: &str) -> Option<String> {
        replace_prefix(new, self.to.as_str(), self.from.as_str())
    }
}

/// A prefix under which history stores versions of names that now have another prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormerPrefix {
    pub stored: String,
    pub present: String,
}

impl FormerPrefix {
    /// For the names that have not moved.
    pub fn unmoved(prefix: &str) -> Self {
        Self { stored: prefix.to_owned(), present: prefix.to_owned() }
    }

    pub fn to_present(&self, stored: &str) -> Option<String> {
        replace_prefix(stored, &self.stored, &self.present)
    }

    pub fn to_stored(&self, present: &str) -> Option<String> {
        replace_prefix(present, &self.present, &self.stored)
    }

    /// The cursor of a scan of the stored names that continues after this present name.
    pub fn stored_cursor(&self, after: Option<&str>) -> Option<String> {
        let after = after.filter(|after| **after >= *self.present)?;
        self.to_stored(after).or_else(|| Some(format!("{}{}", self.stored, char::MAX)))
    }
}

/// The moves that a node knows, oldest first.
#[derive(Clone, Debug, Default)]
pub struct FolderMoves(pub Vec<FolderMove>);

impl FolderMoves {
    /// The name that the file of a past version would have now; `None` if its folder has not moved.
    pub fn present_name(&self, past: &PastVersion) -> Option<Name> {
        self.departure(past).map(|(_, name)| name)
    }

    /// When the folder of a past version first moved, and the version's [present name](Self::present_name).
    pub fn departure(&self, past: &PastVersion) -> Option<(UnixMillis, Name)> {
        let name = past.version.name.as_str();
        let takes = |one: &FolderMove| name.starts_with(one.from.as_str()) && one.seen.contains(&past.dot());
        let first = self.0.iter().position(takes)?;
        Some((self.0[first].at, self.follow(name, first)?))
    }

    /// What `name` is called now in each folder that had it and was moved before `time`.
    pub fn present_names(&self, name: &Name, time: UnixMillis) -> impl Iterator<Item = Name> {
        let earlier = self.0.iter().take_while(move |one| one.at < time).enumerate();
        let taking = earlier.filter(|(_, one)| name.as_str().starts_with(one.from.as_str()));
        taking.filter_map(|(first, _)| self.follow(name.as_str(), first))
    }

    /// A name after the moves from the one with the index `first` on.
    fn follow(&self, name: &str, first: usize) -> Option<Name> {
        let rename = |name: String, one: &FolderMove| one.new_name(&name).unwrap_or(name);
        self.0[first..].iter().fold(name.to_owned(), rename).parse().ok()
    }

    /// The name that a folder of `time` has now.
    pub fn present_folder(&self, folder: &str, time: UnixMillis) -> String {
        let since = self.0.iter().filter(|one| one.at > time);
        since.fold(folder.to_owned(), |folder, one| one.new_name(&folder).unwrap_or(folder))
    }

    /// Where else history may store versions whose [present name](Self::present_name) begins with `prefix`.
    pub fn former_prefixes(&self, prefix: &str) -> Vec<FormerPrefix> {
        let mut found = BTreeSet::from([FormerPrefix::unmoved(prefix)]);
        for one in self.0.iter().rev() {
            let before_move = |later: &FormerPrefix| match one.old_name(&later.stored) {
                Some(stored) => Some(FormerPrefix { stored, present: later.present.clone() }),
                None => {
                    let present = later.to_present(one.to.as_str())?;
                    Some(FormerPrefix { stored: one.from.to_string(), present })
                }
            };
            let room = MAX_FOLDER_MOVES.saturating_sub(found.len());
            let earlier: Vec<FormerPrefix> = found.iter().filter_map(before_move).take(room).collect();
            found.extend(earlier);
        }
        found.into_iter().filter(|former| former.stored != former.present).collect()
    }

    /// The prefixes that the names with `prefix` have had since `time`, newest first, each with the move that ended it. It
    /// is empty if their folder did not exist then.
    pub fn prefixes_since(&self, prefix: &str, time: UnixMillis) -> Vec<(FormerPrefix, &FolderMove)> {
        let mut found = Vec::new();
        let mut stored = prefix.to_owned();
        for one in self.0.iter().rev().take_while(|one| one.at > time) {
            if let Some(earlier) = one.old_name(&stored) {
                stored = earlier;
                found.push((FormerPrefix { stored: stored.clone(), present: prefix.to_owned() }, one));
            } else if stored.starts_with(one.from.as_str()) {
                // Until this move, another folder had the name.
                return Vec::new();
            }
        }
        found
    }
}

fn replace_prefix(name: &str, old: &str, new: &str) -> Option<String> {
    name.strip_prefix(old).map(|rest| format!("{new}{rest}"))
}

#[cfg(test)]
mod tests {
    use kepler_catalog::history::Why;

    use super::*;
    use crate::history::as_of::tests::{past_version, version};

    /// Moves at the times 10, 20 and so on. A write's sequence number is its time.
    fn moves(steps: &[(&str, &str)]) -> FolderMoves {
        let one = |(at, (from, to)): (u64, &(&str, &str))| {
            let mut seen = Seen::default();
            (1..at).for_each(|number| _ = seen.insert(version(number, "").dot));
            let [from, to] = [from, to].map(|name| name.parse().unwrap());
            FolderMove { from, to, at: UnixMillis(at), is_target_new: true, seen }
        };
        FolderMoves((10..).step_by(10).zip(steps).map(one).collect())
    }

    fn present(moves: &FolderMoves, name: &str, written_at: u64) -> Option<String> {
        let mut past = past_version(written_at, written_at + 1, "x", Why::Deleted);
        past.version.name = name.parse().unwrap();
        moves.present_name(&past).map(|name| name.to_string())
    }

    #[test]
    fn a_version_follows_the_first_move_after_it_and_all_later_ones() {
        let moves = moves(&[("a/", "b/"), ("b/sub/", "c/"), ("a/", "d/")]);
        assert_eq!(present(&moves, "a/x", 5).unwrap(), "b/x");
        assert_eq!(present(&moves, "a/sub/x", 5).unwrap(), "c/x");
        assert_eq!(present(&moves, "a/x", 15).unwrap(), "d/x");
        assert_eq!(present(&moves, "a/x", 35), None);

        let former = |prefix| -> Vec<String> {
            moves.former_prefixes(prefix).iter().map(|it| format!("{} {}", it.stored, it.present)).collect()
        };
        assert_eq!(former("c/"), ["a/sub/ c/", "b/sub/ c/"]);
        assert_eq!(former("b/deep/"), ["a/deep/ b/deep/"]);
        assert_eq!(former(""), ["a/ b/", "a/ d/", "a/sub/ c/", "b/sub/ c/"]);
    }

    #[test]
    fn a_folder_does_not_inherit_the_past_of_an_earlier_one_with_its_old_name() {
        let moves = moves(&[("a/", "b/"), ("a/", "c/"), ("c/", "d/")]);
        let since = |time| -> Vec<String> {
            moves.prefixes_since("d/", UnixMillis(time)).into_iter().map(|(it, _)| it.stored).collect()
        };
        assert_eq!([since(35), since(25), since(15), since(5)], [&[][..], &["c/"], &["c/", "a/"], &[]]);
    }
}
