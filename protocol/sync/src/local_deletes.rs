//! Keeps a file on the disk until its replacement has arrived, since the machine may go offline at any moment.
//!
//! `git gc` replaces thousands of files by one pack, and nothing shows which new file replaces which old one. So a local delete
//! waits for all downloads that appeared with it or earlier, unless one of them needs its name or its room. A renamed file has
//! no delete of its own: the download of its new name takes it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::action::{Action, Phase};
use crate::entry::{Entry, Step};
use crate::folders::lineage;
use crate::planted::Bug;
use crate::quotas::growth;
use crate::trees::Content;

/// The indexes of the local deletes that go before the downloads. `room` is as [`Folder::disk_room`](crate::Folder::disk_room).
pub fn early_deletes(entries: &[Entry], steps: &[Option<Step>], room: u64) -> BTreeSet<usize> {
    let having = |step| (0..steps.len()).filter(move |at| steps[*at] == Some(step));
    let deletes: Vec<usize> = having(Step::DeleteLocal).collect();
    if deletes.is_empty() || Bug::DeletesBeforeDownloads.is_planted() {
        return deletes.into_iter().collect();
    }
    let downloads: Vec<&Entry> = having(Step::Download).map(|at| &entries[at]).collect();
    let names = ArrivingNames::of(&downloads);
    let (mut early, mut late): (Vec<_>, Vec<_>) =
        deletes.iter().partition(|at| names.are_blocked_by(&entries[**at].path));
    // A rename neither needs room nor makes any.
    let arriving: BTreeSet<_> = downloads.iter().map(|entry| entry.remote_content()).collect();
    let leaving: BTreeSet<_> = deletes.iter().map(|at| entries[*at].local_content()).collect();
    let freed = |at: usize| {
        let entry = &entries[at];
        if arriving.contains(&entry.local_content()) { 0 } else { growth(entry) }
    };
    let fetched = downloads.iter().filter(|entry| !leaving.contains(&entry.remote_content()));
    let needed: i128 = fetched.map(|entry| (-growth(entry)).max(0)).sum();
    let mut lacking = needed - i128::from(room) - early.iter().map(|at| freed(*at)).sum::<i128>();
    if lacking > 0 {
        late.retain(|at| freed(*at) > 0);
        late.sort_by_cached_key(|at| Reverse(freed(*at)));
    }
    for at in late {
        if lacking <= 0 {
            break;
        }
        lacking -= freed(at);
        early.push(at);
    }
    early.into_iter().collect()
}

/// The paths of the downloads and of their folders, by [`fold`].
struct ArrivingNames<'a>(BTreeMap<String, BTreeSet<&'a str>>);

impl<'a> ArrivingNames<'a> {
    fn of(downloads: &[&'a Entry]) -> Self {
        let mut names = BTreeMap::<_, BTreeSet<_>>::new();
        for part in downloads.iter().flat_map(|entry| lineage(&entry.path)) {
            names.entry(fold(part)).or_default().insert(part);
        }
        Self(names)
    }

    /// Whether some disk could not hold them beside `path`. A folder that gets a download must not be removed afterwards either.
    fn are_blocked_by(&self, path: &str) -> bool {
        lineage(path).any(|part| {
            let mut spellings = self.0.get(&fold(part)).into_iter().flatten();
            spellings.any(|arriving| *arriving != part || part == path)
        })
    }
}

/// A name as a disk sees it that ignores case.
fn fold(path: &str) -> String {
    path.trim_end_matches('/').to_lowercase()
}

/// Takes the deletes of renamed files out of `actions`. Returns their entries' indexes, by those of the new names. A download
/// that has `failed` takes none, since it may never succeed.
pub fn take_renames(
    entries: &[Entry],
    actions: &mut Vec<Action>,
    failed: &BTreeSet<String>,
) -> BTreeMap<usize, usize> {
    let mut leaving = BTreeMap::<_, VecDeque<usize>>::new();
    for action in actions.iter().filter(|action| action.phase == Phase::Trash) {
        if let Some(content @ Content::File { size: 1.., .. }) = entries[action.entry].local_content() {
            leaving.entry(content).or_default().push_back(action.entry);
        }
    }
    let old_name = |action: &Action| {
        let twins = leaving.get_mut(entries[action.entry].remote_content()?)?;
        Some((action.entry, twins.pop_front()?))
    };
    let downloads = actions
        .iter()
        .filter(|action| action.step == Step::Download && !failed.contains(&entries[action.entry].path));
    let renames: BTreeMap<usize, usize> = downloads.filter_map(old_name).collect();
    let taken: BTreeSet<usize> = renames.values().copied().collect();
    actions.retain(|action| !taken.contains(&action.entry));
    renames
}

/// The local deletes of one plan that wait for downloads. Both are known by the round in which they appeared.
#[derive(Default)]
pub struct DeleteQueue {
    deletes: BTreeMap<u64, VecDeque<Action>>,
    /// How many downloads have not ended. No count is 0.
    downloads: BTreeMap<u64, usize>,
}

impl DeleteQueue {
    pub fn push(&mut self, round: u64, action: Action) {
        self.deletes.entry(round).or_default().push_back(action);
    }

    pub fn add_download(&mut self, round: u64) {
        *self.downloads.entry(round).or_default() += 1;
    }

    pub fn end_download(&mut self, round: u64) {
        if let Some(count) = self.downloads.remove(&round).filter(|count| *count > 1) {
            self.downloads.insert(round, count - 1);
        }
    }

    /// Leaves the deletes that wait for a download of `round` to the next plan.
    pub fn postpone(&mut self, round: u64) {
        self.deletes.retain(|since, _| *since < round);
    }

    /// The next delete that waits for no download. A folder also waits until the files are gone.
    pub fn pop(&mut self, are_files_gone: bool) -> Option<Action> {
        let end = self.downloads.keys().next().copied().unwrap_or(u64::MAX);
        let may_start = |action: &mut Action| action.phase == Phase::Trash || are_files_gone;
        self.deletes.range_mut(..end).find_map(|(_, queue)| queue.pop_front_if(may_start))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Action> {
        self.deletes.values().flatten()
    }
}
