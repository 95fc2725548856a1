//! Follows a file forward through its renames: the opposite direction of a [`Trail`](super::Trail).

use std::collections::BTreeMap;

use kepler_catalog::history::{End, PastVersion, Why};
use kepler_types::name::Name;

use super::{MAX_MOVES, is_continued, was_moved};

/// The names that were read so far. It reads nothing itself: the caller supplies each name that it asks for.
#[derive(Debug, Default)]
pub struct Onward(BTreeMap<Name, Vec<Exit>>);

/// A version that was moved, or after which no version of its file followed under its name.
#[derive(Debug)]
struct Exit {
    past: PastVersion,
    is_last: bool,
}

impl Onward {
    /// Takes the past versions of a name, the newest first.
    pub fn supply(&mut self, name: Name, past: Vec<PastVersion>) {
        let mut files = past.into_iter().rev().filter(|past| past.end().is_some()).peekable();
        let mut exits = Vec::new();
        while let Some(past) = files.next() {
            let is_last = files.peek().is_none_or(|next| !is_continued(&past, &next.version));
            if is_last || was_moved(&past) {
                exits.push(Exit { past, is_last });
            }
        }
        self.0.insert(name, exits);
    }

    /// At most [`MAX_MOVES`] moves that took along `past` or a later version of its file, each as the version that it ended.
    ///
    /// # Errors
    /// The name that has to be supplied first.
    pub fn moves<'a>(&'a self, past: &'a PastVersion) -> Result<Vec<&'a PastVersion>, &'a Name> {
        // A stack, so that the file's last move is followed before an editor's backups use up the limit.
        let mut open = self.moves_from(&past.version.name, |exit| exit.position() >= past.position())?;
        let mut moves = Vec::new();
        while moves.len() < MAX_MOVES
            && let Some(moved) = open.pop()
            && let Some(End { at, why: Why::Moved { name, dot }, .. }) = moved.end()
        {
            moves.push(moved);
            // The version that the move wrote may have been thinned.
            open.extend(self.moves_from(name, |exit| exit.dot() == *dot || exit.version.created_at >= *at)?);
        }
        Ok(moves)
    }

    /// The moves of one file away from `name`, the earliest first. They begin at the first version that `is_reached`.
    fn moves_from<'a>(
        &'a self,
        name: &'a Name,
        is_reached: impl Fn(&PastVersion) -> bool,
    ) -> Result<Vec<&'a PastVersion>, &'a Name> {
        let exits = self.0.get(name).ok_or(name)?;
        let first = exits.iter().position(|exit| is_reached(&exit.past)).unwrap_or(exits.len());
        let of_file = exits[first..].split_inclusive(|exit| exit.is_last).next().unwrap_or_default();
        Ok(of_file.iter().map(|exit| &exit.past).filter(|past| was_moved(past)).collect())
    }
}
