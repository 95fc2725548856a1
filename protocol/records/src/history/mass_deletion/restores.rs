//! What restores mean for a mass deletion: their own writes do not count, and a finished one undoes it.

use std::collections::BTreeMap;

use kepler_types::access::CallerId;
use kepler_types::time::UnixMillis;

use super::loss::Loss;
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

    /// The name that a folder of `time` has now.
    pub(super) fn present_folder(&self, folder: &str, time: UnixMillis) -> String {
        self.moves.present_folder(folder, time)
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

    /// The restores of a name, or of a folder that it is in.
    pub(super) fn covering(&self, name: &str) -> impl Iterator<Item = &(UnixMillis, RestorePoint)> {
        ancestors(name).chain([name]).filter_map(|target| self.points.get(target)).flatten()
    }
}
