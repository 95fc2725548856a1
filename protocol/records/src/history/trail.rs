//! Follows a file back through its renames.
//!
//! A past version stays under the name that it had, and its end says where the file went. A [`Trail`] gathers those that lead
//! to one name. It reads nothing itself: the caller answers each [`Need`].

mod onward;

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::history::{PastVersion, Position, Why};
use kepler_catalog::identity::is_moved_in;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version, head};

pub use self::onward::Onward;
use super::as_of::{Doubt, Point, follows, is_same_file, was_moved};
use super::{Folder, MINUTE, later};

/// The most moves that a trail follows.
pub const MAX_MOVES: usize = 64;

pub const MAX_VERSIONS: usize = 4_096;

/// An editor takes at most this long between the steps of one save, which may include an upload.
const ONE_SAVE: Duration = MINUTE;

/// Past versions that a trail needs next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// At most [`MAX_MOVES`] that ended by a move to this name. Those that were current longest come first, since an editor's
    /// temporary files have no history.
    MovedTo(Name),
    /// At most so many of this name from before the position, the newest first.
    Before(Name, Position, usize),
}

/// The versions that the files of one name had under earlier names.
#[derive(Debug)]
pub struct Trail {
    /// A stack, so that the first move is followed to its beginning before temporary files use up the limits.
    steps: Vec<Step>,
    /// For each move, the version that was moved and its predecessors, the newest first.
    stays: Vec<Vec<PastVersion>>,
    /// The moves that were found.
    moves: BTreeSet<Dot>,
}

#[derive(Debug)]
enum Step {
    /// Find the moves to a name that wrote one of these versions, or a thinned one between them. With none, find all.
    Arrivals(Name, Vec<Position>),
    /// Find the predecessors of a moved version.
    Predecessors(Box<PastVersion>),
}

impl Trail {
    /// A trail that leads to `name`.
    pub fn to(name: Name) -> Self {
        Self { steps: [Step::Arrivals(name, Vec::new())].into(), stays: Vec::new(), moves: BTreeSet::new() }
    }

    /// What to pass to [`Trail::supply`]; `None` once the trail is complete.
    pub fn need(&self) -> Option<Need> {
        let room = MAX_VERSIONS.checked_sub(self.stays.iter().map(Vec::len).sum::<usize>() + 1)?;
        Some(match self.steps.last().filter(|_| self.stays.len() < MAX_MOVES)? {
            Step::Arrivals(name, _) => Need::MovedTo(name.clone()),
            Step::Predecessors(moved) => Need::Before(moved.version.name.clone(), moved.position(), room),
        })
    }

    /// Answers the last [`Need`]. The trail ends at a name for which `may_read` is false.
    pub fn supply(&mut self, found: Vec<PastVersion>, may_read: impl Fn(&Name) -> bool) {
        match self.steps.pop() {
            None => {}
            Some(Step::Arrivals(_, stay)) => {
                let moves = found
                    .into_iter()
                    .filter(|moved| may_read(&moved.version.name) && arrives_in(moved, &stay));
                let moves = moves.filter(|moved| self.moves.insert(moved.dot())).collect::<Vec<_>>();
                self.steps.extend(moves.into_iter().rev().map(|moved| Step::Predecessors(Box::new(moved))));
            }
            Some(Step::Predecessors(moved)) => {
                let name = moved.version.name.clone();
                let mut stay = vec![*moved];
                for earlier in found {
                    if !stay.last().is_some_and(|next| is_continued(&earlier, &next.version)) {
                        break;
                    }
                    stay.push(earlier);
                }
                self.steps.push(Step::Arrivals(name, stay.iter().map(PastVersion::position).collect()));
                self.stays.push(stay);
            }
        }
    }

    /// Leaves out the versions that fail `is_kept`.
    pub fn retain(&mut self, is_kept: impl Fn(&PastVersion) -> bool) {
        self.stays.retain(|stay| stay.first().is_some_and(&is_kept));
        self.stays.iter_mut().for_each(|stay| stay.retain(&is_kept));
    }

    /// The versions under earlier names. One may come twice.
    pub fn versions(&self) -> impl Iterator<Item = &PastVersion> {
        self.stays.iter().flatten()
    }

    /// Like [`Trail::versions`], without the temporary files of saves, which repeat the versions that they became. The name at
    /// the trail's end has had files `since` this time.
    pub fn history(&self, since: UnixMillis) -> impl Iterator<Item = &PastVersion> {
        let since = self.versions().map(|earlier| earlier.version.created_at).fold(since, UnixMillis::min);
        let is_temporary = move |stay: &[PastVersion]| {
            stay.first().zip(stay.last()).is_some_and(|(moved, first)| {
                since < first.version.created_at
                    && moved.ended_at() <= later(first.version.created_at, ONE_SAVE)
                    && stay
                        .iter()
                        .all(|step| has_same_bytes(&step.version, &moved.version) || is_empty(&step.version))
                    && !self.versions().any(|earlier| moved_as(earlier) == Some(first.dot()))
                    && stays_in_folder(moved)
            })
        };
        self.stays.iter().filter(move |stay| !is_temporary(stay)).flatten()
    }

    /// The names that the files may have had at `point`, before they were moved.
    pub fn names_at(&self, point: &Point) -> impl Iterator<Item = &Name> {
        let covers = move |stay: &&Vec<PastVersion>| match point {
            Point::Snapshot(seen) => stay.iter().any(|earlier| earlier.was_current_under(seen)),
            Point::Time(time) => stay.first().zip(stay.last()).is_some_and(|(moved, oldest)| {
                let is_newer = oldest.version.file() == oldest.dot() && *time < oldest.version.created_at;
                *time < moved.ended_at() && !is_newer
            }),
        };
        self.stays.iter().filter(covers).filter_map(|stay| Some(&stay.first()?.version.name))
    }

    /// Why a restore of `folder` must not delete the file: it was elsewhere at `point`, so the restore does not bring it back.
    pub fn doubt_about_deleting(&self, folder: &Folder, point: &Point) -> Option<Doubt> {
        self.names_at(point).any(|name| !folder.contains(name.as_str())).then_some(Doubt::MovedIn)
    }

    /// The same for a file whose trail breaks off at a move between folders. `own` has versions of its present name.
    pub fn doubt_about_origin<'a>(
        &'a self,
        own: impl Iterator<Item = &'a Version>,
        folder: &Folder,
        point: &Point,
    ) -> Option<Doubt> {
        if *folder == Folder::ROOT {
            return None;
        }
        let is_later = |version: &Version| match point {
            Point::Time(time) => version.created_at > *time,
            Point::Snapshot(seen) => !seen.contains(&version.dot),
        };
        let explained: BTreeSet<Dot> = self.versions().filter_map(moved_as).collect();
        own.chain(self.versions().map(|earlier| &earlier.version))
            .any(|version| is_moved_in(version) && is_later(version) && !explained.contains(&version.dot))
            .then_some(Doubt::UnknownOrigin)
    }
}

/// The version that undoes the last overwrite or delete of a name. `past` is its own past versions, the newest first. A name
/// whose file has moved away has none, because that file is not lost.
pub fn previous<'a>(live: &[Version], past: &'a [PastVersion], trail: &'a Trail) -> Option<&'a PastVersion> {
    let files = || past.iter().filter(|past_version| !past_version.version.is_tombstone());
    let Some(head) = head(live) else { return files().next().filter(|last| !was_moved(last)) };
    let successors = std::iter::once(head).chain(files().map(|past_version| &past_version.version));
    let own = files().zip(successors).filter(|(lost, next)| !was_moved(lost) || is_set_aside(lost, next));
    // The first of a stay is the version that was moved on.
    let earlier = trail.stays.iter().flat_map(|stay| stay.iter().skip(1));
    let lost = own.map(|(lost, _)| lost).chain(earlier).filter(|lost| !is_same_file(&lost.version, head));
    // One save may write an empty file first, and set the mode and time last.
    let is_step = |lost: &PastVersion| {
        lost.ended_at() <= later(lost.version.created_at, ONE_SAVE)
            && (is_empty(&lost.version) || has_same_bytes(&lost.version, head))
    };
    lost.max_by_key(|lost| (!is_step(lost), lost.ended_at(), lost.position()))
}

/// Whether a save renamed `last` to a backup and wrote `next` in its place, as vim and office programs do.
pub fn is_set_aside(last: &PastVersion, next: &Version) -> bool {
    // Thinning may have dropped the saves between them. The last of those left its tombstone in the context.
    let is_after_gap = next.context.iter().next().is_some() && !follows(next, last);
    stays_in_folder(last)
        && last.end().is_some_and(|end| end.by == next.by)
        && (next.created_at <= later(last.ended_at(), ONE_SAVE) || is_after_gap)
}

/// Whether `next` is a later version of the same file, as its user sees it.
fn is_continued(last: &PastVersion, next: &Version) -> bool {
    last.end().is_some_and(|end| match &end.why {
        Why::Replaced => true,
        // The file came back from the trash.
        Why::Deleted => is_same_file(&last.version, next),
        // A scanner or a downloader passes unrelated files through one name, just as quickly as an editor saves.
        Why::Moved { name, .. } => is_backup_name(name) && is_set_aside(last, next),
    })
}

/// Whether editors give such a name to the file that a save replaces, such as `notes.txt~` or `~WRL0001.tmp`.
fn is_backup_name(name: &Name) -> bool {
    const ENDINGS: [&str; 6] = [".bak", ".backup", ".old", ".orig", ".tmp", "_old___"];
    let file = name.as_str().rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    file.starts_with('.') || file.contains('~') || ENDINGS.iter().any(|ending| file.ends_with(ending))
}

fn arrives_in(moved: &PastVersion, stay: &[Position]) -> bool {
    let Some((newest, oldest)) = stay.first().zip(stay.last()) else { return true };
    (oldest.created_at..=newest.created_at).contains(&moved.ended_at())
        || stay.iter().any(|position| moved_as(moved) == Some(position.dot))
}

/// The version that a move of this one wrote.
pub(super) fn moved_as(moved: &PastVersion) -> Option<Dot> {
    if let Why::Moved { dot, .. } = moved.end()?.why { Some(dot) } else { None }
}

fn stays_in_folder(moved: &PastVersion) -> bool {
    let is_beside = |to: &Name| Folder::of(to) == Folder::of(&moved.version.name);
    moved.end().is_some_and(|end| matches!(&end.why, Why::Moved { name, .. } if is_beside(name)))
}

fn has_same_bytes(one: &Version, other: &Version) -> bool {
    one.content.as_ref().zip(other.content.as_ref()).is_some_and(|(one, other)| one.root == other.root)
}

fn is_empty(version: &Version) -> bool {
    version.content.as_ref().is_some_and(|content| content.size == 0)
}

#[cfg(test)]
mod tests;
