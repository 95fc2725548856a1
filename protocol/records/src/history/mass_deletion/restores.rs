//! What restores mean for a mass deletion: their own writes do not count, and a finished one undoes it.

use std::collections::BTreeMap;

use kepler_types::access::CallerId;
use kepler_types::time::UnixMillis;

use super::loss::Loss;
use super::record::FolderPart;
use crate::history::folder_moves::FolderMoves;
use crate::history::restore_point::{RestorePoint, RestorePointKey};
use crate::history::{DAY, ancestors, later};

#[derive(Debug, Default)]
pub struct Restores {
    /// By their targets, each with its start.
    points: BTreeMap<String, Vec<(UnixMillis, RestorePoint)>>,
    /// A folder that was renamed after a deletion is restored under its new name.
    moves: FolderMoves,
}

impl Restores {
    pub fn new(
        points: impl IntoIterator<Item = (RestorePointKey, RestorePoint)>,
        moves: FolderMoves,
    ) -> Self {
        let mut restores = BTreeMap::<String, Vec<_>>::new();
        for (key, point) in points {
            restores.entry(key.target).or_default().push((key.at, point));
        }
        Self { points: restores, moves }
    }

    pub(super) fn present_folder(&self, part: &FolderPart) -> String {
        self.moves.present_folder(&part.folder, part.counted_to)
    }

    /// A restore ends only what was written between the time that it goes back to and its start. So it hides no later
    /// deletion of the files that it has left alone or brought back.
    pub(super) fn have_caused(&self, caller: &CallerId, loss: &Loss) -> bool {
        self.covering(loss.name.as_str()).any(|(began, point)| {
            point.by.as_ref() == Some(caller)
                && point.back_to.is_some_and(|back_to| (back_to..=*began).contains(&loss.written_at))
                && (*began..later(*began, DAY)).contains(&loss.at)
        })
    }

    /// The start of the first restore that has taken back all of a caller's losses in one folder.
    pub(super) fn undone_at(&self, caller: &CallerId, part: &FolderPart) -> Option<UnixMillis> {
        let present = self.present_folder(part);
        let undoing = self.covering(&part.folder).chain(self.covering(&present)).filter(|(began, point)| {
            let reaches = point.back_to.map_or(!part.has_overwritten, |time| time <= part.restore_to);
            let is_finished = point.undone.as_ref().is_some_and(|undone| undone.includes(caller));
            is_finished && reaches && *began >= part.counted_to
        });
        undoing.map(|(began, _)| *began).min()
    }

    fn covering(&self, name: &str) -> impl Iterator<Item = &(UnixMillis, RestorePoint)> {
        ancestors(name).chain([name]).filter_map(|target| self.points.get(target)).flatten()
    }
}
