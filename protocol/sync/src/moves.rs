//! Waits for a folder that the store is moving, so that the local one can be renamed as a whole.
//!
//! The store moves a folder name by name, beginning with its marker, and leaves behind what was written after it began. So a
//! move is under way while the old folder has lost its marker and still has names that this client has synchronized.
//! Meanwhile nothing in either folder is sent or fetched, and a save that was sent too late is moved by its own client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::Folder;
use crate::entry::{Entry, Outcome, Step};
use crate::folders::{Rename, Side, above, below, find, pending_source, renames, within};
use crate::planted::Bug;
use crate::trees::Content;

/// A move that makes no progress for this long is given up, and its files are handled one by one.
const STALLED_AFTER: Duration = Duration::from_secs(60);

/// The same for a move of this client that got no answer. It is shorter, since that move may well have failed.
const UNANSWERED_STALLED_AFTER: Duration = Duration::from_secs(10);

/// How long a new folder waits that may be the start of a move. The store moves several names at once, so the feed can show
/// some of them before the end of the old marker.
const FIRST_NAMES_WITHIN: Duration = Duration::from_secs(2);

/// The shortest and the longest pause between two reads of the feed during a move. An idle client asks as often as the latter.
const MIN_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(55);

/// With at most this many names left, a client moves its own saves. The store may still get to them, which does no harm.
const FEW_NAMES: u64 = 8;

/// If a move leaves little but this client's saves, it counts as ended after this long without progress. Moving them at once
/// would race with the store for every file that was sent just before the move.
const SAVES_LEFT_AFTER: Duration = Duration::from_secs(2);

/// How many of the latest saves are remembered.
const MAX_SAVES: usize = 1024;

/// What a client remembers of moves from one plan to the next. Times are durations since any fixed moment.
#[derive(Default)]
pub struct Moves {
    waits: BTreeMap<(Reason, String), Wait>,
    /// The versions that this client has stored lately, by their paths, and when it did.
    saves: BTreeMap<String, (String, Duration)>,
    /// The targets of this client's unanswered moves that have stalled. Moving their files one by one must not renew the wait.
    abandoned: BTreeSet<String>,
    /// Since when this client is moving a folder itself.
    own_since: Option<Duration>,
    /// The time of the last plan.
    now: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// The folder is new, and nothing in it is.
    MayBeTarget,
    /// Names are leaving the folder.
    IsSource,
    /// An unanswered move of this client is bringing names to the folder.
    IsOwnTarget,
}

struct Wait {
    since: Duration,
    /// The fewest names that were seen to be left, and when.
    left: u64,
    progress_at: Duration,
    patience: Duration,
    /// Whether the last plan had a reason for it.
    is_current: bool,
}

impl Moves {
    /// Notes the result of a path's step.
    pub fn note(&mut self, path: &str, outcome: &Outcome, now: Duration) {
        self.saves.remove(path);
        let version = match outcome {
            Outcome::Stored(stored) => &stored.version,
            Outcome::Moved { version, .. } => version,
            _ => return,
        };
        if self.saves.len() >= MAX_SAVES {
            let mut saves = Vec::from_iter(std::mem::take(&mut self.saves));
            saves.sort_by_key(|(_, (_, at))| *at);
            self.saves.extend(saves.split_off(MAX_SAVES / 2));
        }
        self.saves.insert(path.to_owned(), (version.clone(), now));
    }

    /// Notes after each plan whether this client is moving a folder in the store.
    pub fn note_own_move(&mut self, is_moving: bool) {
        self.own_since = is_moving.then(|| self.own_since.unwrap_or(self.now));
    }

    /// The paths that a plan of `entries` needs too, although they are settled: saves that a move may have left behind.
    pub fn saves_to_plan(&self, entries: &[Entry]) -> Vec<String> {
        let is_in_removed_folder =
            |path: &str| above(entries, path).any(|at| Side::Remote.has_removed(&entries[at]));
        self.saves.keys().filter(|path| is_in_removed_folder(path)).cloned().collect()
    }

    /// Whether the feed is to be left alone until [`Moves::next_look`]. It would wake the client for every few names.
    pub fn pauses_feed(&self) -> bool {
        self.own_since.is_some() || self.open_waits().any(|(reason, _)| reason != Reason::MayBeTarget)
    }

    /// When to read the feed and plan again. The pause doubles each time.
    pub fn next_look(&self) -> Option<Duration> {
        let after_pause = |since: Duration| self.now + (self.now - since).clamp(MIN_PAUSE, MAX_PAUSE);
        let looks = self.open_waits().map(|(reason, wait)| match reason {
            Reason::MayBeTarget => wait.deadline(),
            Reason::IsSource | Reason::IsOwnTarget => wait.deadline().min(after_pause(wait.since)),
        });
        looks.chain(self.own_since.map(after_pause)).min()
    }

    pub(crate) fn begin_plan(&mut self, now: Duration) {
        self.waits.retain(|_, wait| std::mem::take(&mut wait.is_current));
        // The age counts up to the previous plan, which saw no move. The client may have been offline since.
        if self.waits.is_empty() {
            self.saves.retain(|_, (_, at)| self.now < *at + STALLED_AFTER);
        }
        self.now = now;
    }

    /// Takes out the steps that have to wait for a move, and adds those for the saves that it has left behind.
    pub(crate) fn hold(&mut self, entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>) {
        if Bug::IgnoresMoves.is_planted() {
            return;
        }
        self.hold_unanswered_moves(entries, steps, folder);
        let mut targets = Vec::new();
        for Rename { from, to } in renames(entries, Side::Remote, |_, _| true) {
            targets.push(entries[to].path.as_str());
            let left = (folder.names_left)(&entries[from].path);
            if left == 0 {
                continue;
            }
            let waits = self.waits(Reason::IsSource, &entries[from].path, left, STALLED_AFTER);
            let saves: Vec<_> = within(entries, from).filter(|at| self.is_own_save(&entries[*at])).collect();
            if waits || !saves.is_empty() {
                steps[within(entries, from)].fill(None);
                steps[within(entries, to)].fill(None);
            }
            let has_ended = left <= FEW_NAMES + saves.len() as u64 && self.is_quiet(&entries[from].path);
            if !waits || left <= FEW_NAMES || has_ended {
                saves.into_iter().for_each(|at| steps[at] = Some(Step::Follow { from, to }));
            }
        }
        if folder.is_watched {
            self.hold_possible_targets(entries, steps, folder, &targets);
        }
    }

    /// Whether to go on waiting for a folder that has `left` names. Each time they get fewer, the `patience` begins anew.
    pub(crate) fn waits(&mut self, reason: Reason, folder: &str, left: u64, patience: Duration) -> bool {
        let now = self.now;
        let new = Wait { since: now, left, progress_at: now, patience, is_current: true };
        let wait = self.waits.entry((reason, folder.to_owned())).or_insert(new);
        if left < wait.left {
            wait.left = left;
            wait.progress_at = now;
        }
        wait.patience = patience;
        wait.is_current = true;
        now < wait.deadline()
    }

    /// Holds back both names of each path that an unanswered move of this client has yet to reach.
    fn hold_unanswered_moves(&mut self, entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>) {
        let mut pending = BTreeMap::<_, Vec<_>>::new();
        for (heir, entry) in entries.iter().enumerate() {
            if let Some((_, target)) = entry.awaited_move()
                && let Some(source) = pending_source(entries, heir)
            {
                pending.entry(target).or_default().push([source, heir]);
            }
        }
        self.abandoned.retain(|target| pending.contains_key(target.as_str()));
        for (target, pairs) in pending {
            // A move that has not begun is planned again.
            if self.abandoned.contains(target) || !(folder.is_stored)(target) {
                continue;
            }
            if self.waits(Reason::IsOwnTarget, target, pairs.len() as u64, UNANSWERED_STALLED_AFTER) {
                pairs.into_iter().flatten().for_each(|at| steps[at] = None);
            } else {
                self.abandoned.insert(target.to_owned());
            }
        }
    }

    /// Holds back the new folders that may be the start of a move. Once one exists here, no folder can be renamed to it.
    fn hold_possible_targets(
        &mut self,
        entries: &[Entry],
        steps: &mut [Option<Step>],
        folder: &Folder<'_>,
        known: &[&str],
    ) {
        let removed: Vec<_> =
            (0..entries.len()).filter(|at| Side::Remote.has_removed(&entries[*at])).collect();
        let removed_contents: BTreeSet<_> =
            removed.iter().filter_map(|at| entries[*at].base_content()).collect();
        let is_unmarked =
            |at: &usize| entries[*at].is_folder() && (folder.names_left)(&entries[*at].path) > 0;
        let has_source = removed.iter().any(is_unmarked);
        let mut held_contents = BTreeSet::new();
        for target in new_folders(entries, folder).into_iter().filter(|target| !known.contains(target)) {
            let inside = below(entries, target);
            let files = entries[inside.clone()].iter().filter(|entry| !entry.is_folder());
            let contents: Vec<_> = files.filter_map(Entry::remote_content).collect();
            if !contents
                .iter()
                .all(|content| removed_contents.contains(content) || (folder.has_settled)(content))
            {
                continue;
            }
            let patience = if has_source && contents.is_empty() { STALLED_AFTER } else { FIRST_NAMES_WITHIN };
            if self.waits(Reason::MayBeTarget, target, 0, patience) {
                steps[inside].fill(None);
                held_contents.extend(contents);
                held_contents.insert(&Content::Folder);
            }
        }
        for at in removed {
            if entries[at].base_content().is_some_and(|content| held_contents.contains(content)) {
                steps[at] = None;
            }
        }
    }

    /// Whether no name has left this folder for [`SAVES_LEFT_AFTER`].
    fn is_quiet(&self, source: &str) -> bool {
        let wait = self.waits.get(&(Reason::IsSource, source.to_owned()));
        wait.is_some_and(|wait| self.now >= wait.progress_at + SAVES_LEFT_AFTER)
    }

    fn is_own_save(&self, entry: &Entry) -> bool {
        let Some((version, _)) = self.saves.get(&entry.path) else { return false };
        entry.remote.as_ref().is_some_and(|remote| remote.version == *version)
            && !Bug::LeavesSavesBehind.is_planted()
    }

    fn open_waits(&self) -> impl Iterator<Item = (Reason, &Wait)> {
        let waits = self.waits.iter().map(|((reason, _), wait)| (*reason, wait));
        waits.filter(|(_, wait)| wait.is_current && self.now < wait.deadline())
    }
}

impl Wait {
    fn deadline(&self) -> Duration {
        self.progress_at + self.patience
    }
}

/// The outermost folders that only the store has, with or without a marker.
fn new_folders<'a>(entries: &'a [Entry], folder: &Folder<'_>) -> BTreeSet<&'a str> {
    let mut parents = BTreeSet::new();
    for entry in entries.iter().filter(|entry| Side::Remote.has_created(entry)) {
        parents.extend(entry.path.match_indices('/').map(|(end, _)| &entry.path[..=end]));
    }
    let mut outermost = BTreeSet::<&str>::new();
    for path in parents {
        if outermost.last().is_some_and(|outer| path.starts_with(outer)) {
            continue;
        }
        let is_new = match find(entries, path) {
            Some(at) => Side::Remote.has_created(&entries[at]),
            None => !(folder.is_on_disk)(path),
        };
        if is_new {
            outermost.insert(path);
        }
    }
    outermost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_cap_the_oldest_saves_are_forgotten() {
        let mut moves = Moves::default();
        let outcome = Outcome::Moved { version: String::new(), from: Box::default() };
        for number in 0..=MAX_SAVES {
            moves.note(&number.to_string(), &outcome, Duration::from_secs(number as u64));
        }
        assert!(!moves.saves.contains_key("0"));
        assert!(moves.saves.contains_key(&(MAX_SAVES - 1).to_string()));
    }
}
