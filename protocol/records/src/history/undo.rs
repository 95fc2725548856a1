//! What taking back one actor's changes does with a name.
//!
//! - A name whose last change is someone else's stays. It is reported if the actor had ended a version there, unless that
//!   content is back.
//! - Otherwise the name gets the version from before the actor's last run of changes. That may be someone else's edit.
//! - If there was none, the file goes only if the actor renamed it here and its original comes back.

use kepler_catalog::history::{PastVersion, Why};
use kepler_types::access::CallerId;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version, head};

use super::as_of::{Doubt, Point, State, is_same_file};
use super::trail::{MAX_MOVES, moved_as};

/// The changes that are taken back: those of some keys after a point.
#[derive(Clone, Debug)]
pub struct Undo {
    pub keys: Vec<CallerId>,
    pub since: Point,
}

/// The versions of one name. If its folder was renamed, `past` goes on with those under the old name.
#[derive(Clone, Debug, Default)]
pub struct NameVersions {
    /// Without tombstones.
    pub live: Vec<Version>,
    /// Newest first.
    pub past: Vec<PastVersion>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoVerdict {
    /// There is nothing to take back.
    Untouched,
    /// Someone else has changed the name after the actor ended a version there.
    ChangedSince,
    /// The name gets this state back. Without a version, history no longer has it.
    Restore(Box<State>),
    /// The actor renamed a file to this name, and the original comes back.
    Renamed,
    /// The actor added the file.
    Added,
}

/// One change of a name.
struct Step<'a> {
    by: Option<&'a CallerId>,
    dot: Option<Dot>,
    at: UnixMillis,
    before: Option<&'a Version>,
    after: Option<&'a Version>,
    /// For a move away, the version that it wrote under the new name.
    moved_as: Option<Dot>,
    /// Why `before` may not be what the name had.
    doubt: Option<Doubt>,
}

/// What becomes of the file from which a version was moved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Original {
    ComesBack,
    StaysAway,
    /// There is none, or the actor had added it.
    None,
}

impl Undo {
    /// The verdict on a name. `sources` has the names from which files were moved to it, directly or not. They matter only
    /// if the verdict without them is [`UndoVerdict::Added`].
    pub fn verdict(&self, versions: &NameVersions, sources: &[NameVersions]) -> UndoVerdict {
        let steps = self.steps(versions);
        let later = steps.iter().take_while(|step| !self.includes(step)).count();
        let Some(first) = steps[later..].iter().take_while(|step| self.includes(step)).last() else {
            return UndoVerdict::Untouched;
        };
        if later > 0 {
            let is_back = |lost: &Version| {
                steps[..=later].iter().filter_map(|step| step.after).any(|now| is_same_file(now, lost))
            };
            return if first.before.is_none_or(is_back) {
                UndoVerdict::Untouched
            } else {
                UndoVerdict::ChangedSince
            };
        }
        if first.before.is_some() || first.doubt.is_some() {
            return UndoVerdict::Restore(Box::new(State {
                version: first.before.cloned(),
                doubt: first.doubt,
            }));
        }
        // The steps show the head to be the actor's, whoever renamed its folder. A conflicting version may be someone else's.
        let Some(current) = head(&versions.live) else { return UndoVerdict::Untouched };
        if versions.live.iter().any(|version| version.dot != current.dot && !self.wrote(version)) {
            return UndoVerdict::Untouched;
        }
        let of_present_file = steps.iter().map_while(|step| step.after);
        let originals: Vec<Original> =
            of_present_file.map(|version| self.original(version.dot, sources)).collect();
        if originals.contains(&Original::StaysAway) {
            UndoVerdict::Untouched
        } else if originals.contains(&Original::ComesBack) {
            UndoVerdict::Renamed
        } else {
            UndoVerdict::Added
        }
    }

    /// Whether the change that ended a version is one of those that are taken back.
    pub fn has_ended(&self, past: &PastVersion) -> bool {
        past.end().is_some_and(|end| self.is_actor(end.by.as_ref()) && self.is_recent(end.at, end.dot))
    }

    /// Follows a version back through the actor's moves.
    fn original(&self, mut arrival: Dot, sources: &[NameVersions]) -> Original {
        for _ in 0..MAX_MOVES {
            let has_moved =
                |source: &&NameVersions| source.past.iter().any(|it| moved_as(it) == Some(arrival));
            let Some(source) = sources.iter().find(has_moved) else { return Original::None };
            let steps = self.steps(source);
            let from_move = steps.iter().skip_while(|step| step.moved_as != Some(arrival));
            let mut first = None;
            for step in from_move.take_while(|step| self.includes(step)) {
                first = Some(step);
                if step.before.is_none() {
                    break;
                }
            }
            match first {
                Some(Step { before: Some(original), .. }) => return self.fate(original, source),
                Some(Step { after: Some(created), doubt: None, .. }) => arrival = created.dot,
                _ => break,
            }
        }
        Original::StaysAway
    }

    fn fate(&self, original: &Version, source: &NameVersions) -> Original {
        let wanted = match self.verdict(source, &[]) {
            UndoVerdict::Restore(state) => state.version,
            _ => head(&source.live).cloned(),
        };
        if wanted.is_some_and(|wanted| is_same_file(&wanted, original)) {
            Original::ComesBack
        } else {
            Original::StaysAway
        }
    }

    /// The changes of a name after the point, newest first.
    fn steps<'a>(&self, versions: &'a NameVersions) -> Vec<Step<'a>> {
        let files: Vec<&PastVersion> = versions.past.iter().filter(|past| past.end().is_some()).collect();
        let mut older = &files[..];
        let mut state = head(&versions.live);
        let mut steps = Vec::new();
        loop {
            let step = match (state, older) {
                (None, []) => return steps,
                (None, [last, rest @ ..]) => {
                    older = rest;
                    Step::of_removal(last)
                }
                (Some(version), _) => {
                    let index = self.predecessor(version, older);
                    let replaced = index.map(|index| older[index]);
                    older = &older[index.map_or(0, |index| index + 1)..];
                    // The rename of the name's folder changed nothing in it.
                    if let Some(moved) = replaced.filter(|moved| moved_as(moved) == Some(version.dot)) {
                        state = Some(&moved.version);
                        continue;
                    }
                    Step::of_write(version, replaced)
                }
            };
            if !self.is_recent(step.at, step.dot) {
                return steps;
            }
            state = step.before;
            steps.push(step);
        }
    }

    /// Which of the `older` versions a write has replaced. Of several, that is one which the actor did not write.
    fn predecessor(&self, version: &Version, older: &[&PastVersion]) -> Option<usize> {
        let is_replaced = |past: &PastVersion| {
            past.ends.iter().any(|end| end.dot == Some(version.dot)) || moved_as(past) == Some(version.dot)
        };
        // Thinning may have dropped the saves between the two.
        let is_continued = |past: &&PastVersion| {
            version.file() != version.dot && past.end().is_some_and(|end| end.why == Why::Replaced)
        };
        let replaced = (0..older.len()).filter(|index| is_replaced(older[*index]));
        let preferred = replaced.min_by_key(|index| self.wrote(&older[*index].version));
        preferred.or_else(|| older.first().is_some_and(is_continued).then_some(0))
    }

    fn includes(&self, step: &Step<'_>) -> bool {
        self.is_actor(step.by)
    }

    fn wrote(&self, version: &Version) -> bool {
        self.is_actor(version.by.as_ref()) && self.is_recent(version.created_at, Some(version.dot))
    }

    fn is_actor(&self, by: Option<&CallerId>) -> bool {
        by.is_some_and(|by| self.keys.contains(by))
    }

    fn is_recent(&self, at: UnixMillis, dot: Option<Dot>) -> bool {
        match &self.since {
            Point::Time(time) => at > *time,
            Point::Snapshot(seen) => dot.is_some_and(|dot| !seen.contains(&dot)),
        }
    }
}

impl<'a> Step<'a> {
    fn of_removal(last: &'a PastVersion) -> Self {
        Self {
            by: last.end().and_then(|end| end.by.as_ref()),
            dot: last.end().and_then(|end| end.dot),
            at: last.ended_at(),
            before: Some(&last.version),
            after: None,
            moved_as: moved_as(last),
            doubt: None,
        }
    }

    fn of_write(version: &'a Version, replaced: Option<&'a PastVersion>) -> Self {
        let doubt = match replaced {
            None if version.file() != version.dot => Some(Doubt::Forgotten),
            // The missing versions between the two include another key's.
            Some(past) if past.ends.iter().all(|end| end.by != version.by) => {
                Some(Doubt::Older(past.version.created_at))
            }
            _ => None,
        };
        Self {
            by: version.by.as_ref(),
            dot: Some(version.dot),
            at: version.created_at,
            before: replaced.map(|past| &past.version),
            after: Some(version),
            moved_as: None,
            doubt,
        }
    }
}

#[cfg(test)]
mod tests;
