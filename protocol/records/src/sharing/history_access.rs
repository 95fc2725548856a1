//! The past versions that one caller sees.
//!
//! History is stored by name, and several folders may have had a name. A member sees a name's history for the time in which
//! their folder had it. A plain key sees all history of the names that it may read. A guest, who comes by a link or to a
//! public folder, sees no past version, and learns only of the changes since that was made.
//!
//! A key or member does not see what was moved out of their reach before they came: a file or a folder, with all its
//! history.

use kepler_catalog::history::{PastVersion, Why};
use kepler_types::access::{Caller, Grant, Key, Right};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;

use super::folder::NameSpan;
use super::person::Person;
use crate::history::folder_moves::FolderMoves;
use crate::rights::Rights;

/// One caller's part of history.
#[derive(Clone, Debug)]
pub struct HistoryAccess {
    caller: Caller,
    /// The permissions that reach all history of their names.
    by_name: Caller,
    /// The present names of the user's folders.
    present: Vec<PresentName>,
    vacated: Vec<FormerName>,
    /// A guest's permissions, each with the time at which they were given.
    shared: Vec<(Caller, UnixMillis)>,
    moves: FolderMoves,
    /// When the caller's key was made; 0 for a device, which sees what its user sees.
    key_made_at: UnixMillis,
}

#[derive(Clone, Debug)]
struct PresentName {
    span: NameSpan,
    joined_at: UnixMillis,
}

/// A name that one of the user's folders had before it was moved or deleted.
#[derive(Clone, Debug)]
struct FormerName {
    span: NameSpan,
    joined_at: UnixMillis,
    /// The folder to which its files are restored.
    successor: Option<String>,
}

impl HistoryAccess {
    /// For the API token, or an access key without a user.
    pub fn by_name(caller: Caller) -> Self {
        Self {
            by_name: caller.clone(),
            caller,
            present: Vec::new(),
            vacated: Vec::new(),
            shared: Vec::new(),
            moves: FolderMoves::default(),
            key_made_at: UnixMillis(0),
        }
    }

    /// For a caller that has its permissions from a link, or from these public keys.
    pub fn of_guest<'a>(caller: Caller, keys: impl IntoIterator<Item = &'a Rights>) -> Self {
        let by_name = Caller { grants: Vec::new(), ..caller.clone() };
        let shared = keys.into_iter().map(|key| (key.caller(), key.stored().created_at)).collect();
        Self { by_name, shared, ..Self::by_name(caller) }
    }

    /// For a key of `person`. Only a device sees the trash of a deleted folder.
    pub fn of(person: &Person, caller: Caller, is_device: bool) -> Self {
        let mut access = Self { by_name: person.unbound(), ..Self::by_name(caller) };
        for (folder, member) in person.folders() {
            let limited =
                |span: &NameSpan| NameSpan { since: span.since.max(member.history_since), ..span.clone() };
            let (name, joined_at) = (folder.name().as_str(), member.added_at);
            if folder.exists() && (member.reads() || member.rights.contains(&Right::Get)) {
                access.present.push(PresentName { span: limited(&folder.latest), joined_at });
            }
            // A permission on a deleted folder's name is one for the next folder of that name.
            let is_key_for_it = folder.exists() && access.caller.may_all(Right::Read, name);
            if !member.reads() || !is_device && !is_key_for_it {
                continue;
            }
            let successor = match folder.exists() {
                true => Some(name.to_owned()),
                false => {
                    person.home().zip(name.rsplit('/').nth(1)).map(|(home, last)| format!("{home}{last}/"))
                }
            };
            for span in folder.former.iter().chain([&folder.latest]).map(limited) {
                if span.until >= Some(span.since) {
                    access.vacated.push(FormerName { span, joined_at, successor: successor.clone() });
                }
            }
        }
        access
    }

    /// Leaves out what was moved out of reach before the caller's key was made, or before its user joined the folder.
    pub fn without_earlier_moves(self, key: &Key, moves: FolderMoves) -> Self {
        let is_device = key.owner.as_ref().is_some_and(|owner| owner.is_device);
        Self { moves, key_made_at: if is_device { UnixMillis(0) } else { key.created_at }, ..self }
    }

    /// Whether the caller sees the history of the whole store.
    pub fn is_complete(&self) -> bool {
        self.caller.knows_cluster && self.caller.may_all(Right::Read, "")
    }

    /// Whether it may read what is under this name now.
    pub fn reads(&self, name: &Name) -> bool {
        self.caller.may(Right::Read, name)
    }

    /// Whether it sees a name's history from `time` on.
    pub fn reaches(&self, name: &Name, time: UnixMillis) -> bool {
        self.reaches_unless(name, time, |came_at| self.may_have_left(name, time, came_at))
    }

    /// Whether it may read a name, but not what happened to it at `time`.
    pub fn begins_after(&self, name: &Name, time: UnixMillis) -> bool {
        self.reads(name) && !self.reaches(name, time)
    }

    /// Whether it may learn that a file got this name at `time`. The name may have ended before the caller's history begins.
    pub fn sees_arrival(&self, name: &Name, time: UnixMillis) -> bool {
        self.caller.may_list(name) && self.reaches(name, time)
    }

    /// Whether it sees a name's history from its beginning, apart from single files that were moved out.
    pub fn sees_all(&self, name: &Name) -> bool {
        self.reaches(name, UnixMillis(0))
    }

    /// Whether it sees a past version, as far as that version itself shows. Content also needs [`Self::sees_after`].
    pub fn sees(&self, past: &PastVersion) -> bool {
        self.sees_after(past, &[])
    }

    /// Whether the caller's key was made, or its user joined a folder, after `time`. If not, no move hides what ended then.
    pub fn came_after(&self, time: UnixMillis) -> bool {
        let present = self.present.iter().map(|name| name.joined_at);
        let vacated = self.vacated.iter().map(|name| name.joined_at);
        present.chain(vacated).chain([self.key_made_at]).any(|came_at| time < came_at)
    }

    /// Whether it sees a past version whose file has made `later_moves`, each given as the version that it ended.
    pub fn sees_after(&self, past: &PastVersion, later_moves: &[&PastVersion]) -> bool {
        // After a move within one of the user's folders, only a further move can have taken the file out.
        let stayed = |moved: &PastVersion| {
            moved.end().is_some_and(|end| match &end.why {
                Why::Moved { name, .. } => self.had_unless(name, end.at, end.at, |_| false),
                Why::Replaced | Why::Deleted => false,
            })
        };
        self.sees_unless(past, |came_at| {
            self.had_left(past, came_at)
                || later_moves.iter().any(|moved| self.left_alone(moved, came_at) && !stayed(moved))
        })
    }

    /// Whether a past version was moved out of reach before the caller's key was made.
    pub fn had_left_before_key(&self, past: &PastVersion) -> bool {
        self.had_left(past, self.key_made_at)
    }

    /// Whether the last version of a name belongs in its trash: it was deleted, or moved to where the caller cannot look.
    pub fn has_lost(&self, last: &PastVersion) -> bool {
        let Some(end) = last.end() else { return false };
        let is_gone = match &end.why {
            Why::Replaced => false,
            Why::Deleted => true,
            // Who came after the move has lost nothing.
            Why::Moved { name, .. } => {
                !self.caller.may_list(name)
                    && !self.had(name, end.at, end.at)
                    && self.sees_unless(last, |came_at| end.at < came_at)
            }
        };
        is_gone && self.sees(last)
    }

    /// The caller with the permission to read the names that its folders had. Filter what it lists by [`Self::sees`].
    pub fn with_former_names(&self) -> Caller {
        let mut caller = self.caller.clone();
        let read = |vacated: &FormerName| Grant { right: Right::Read, on: vacated.span.name.to_string() };
        caller.grants.extend(self.vacated.iter().map(read));
        caller
    }

    /// Where a name in a moved or deleted folder is restored: in the moved folder, or else in the user's home.
    pub fn successor_of(&self, name: &str) -> Option<Name> {
        let around = self.vacated.iter().filter(|vacated| name.starts_with(vacated.span.name.as_str()));
        let FormerName { span, successor, .. } = around.max_by_key(|vacated| vacated.span.until)?;
        format!("{}{}", successor.as_ref()?, &name[span.name.as_str().len()..]).parse().ok()
    }

    /// Whether a folder of the user, under a name that it no longer has, contained `name` between these times.
    pub fn had(&self, name: &Name, from: UnixMillis, to: UnixMillis) -> bool {
        self.had_unless(name, from, to, |came_at| self.may_have_left(name, to, came_at))
    }

    /// `had_left` says whether the subject was out of reach already for a key or member that came at some time.
    fn sees_unless(&self, past: &PastVersion, had_left: impl Fn(UnixMillis) -> bool) -> bool {
        let Version { name, created_at, .. } = &past.version;
        self.reaches_unless(name, past.ended_at(), &had_left)
            || self.had_unless(name, *created_at, past.ended_at(), &had_left)
    }

    fn reaches_unless(&self, name: &Name, time: UnixMillis, had_left: impl Fn(UnixMillis) -> bool) -> bool {
        let covers = |PresentName { span, joined_at }: &PresentName| {
            span.contains(name) && span.since <= time && !had_left(*joined_at)
        };
        let was_shared = |(guest, since): &(Caller, UnixMillis)| guest.may_list(name) && *since < time;
        self.reads(name)
            && !had_left(self.key_made_at)
            && (self.by_name.may(Right::Read, name)
                || self.present.iter().any(covers)
                || self.shared.iter().any(was_shared))
    }

    fn had_unless(
        &self,
        name: &Name,
        from: UnixMillis,
        to: UnixMillis,
        had_left: impl Fn(UnixMillis) -> bool,
    ) -> bool {
        self.vacated.iter().any(|FormerName { span, joined_at, .. }| {
            span.contains(name)
                && span.since <= to
                && Some(from) <= span.until
                && !had_left(self.key_made_at.max(*joined_at))
        })
    }

    /// Whether a version, or its folder, was moved before `came_at` to where the caller cannot read.
    fn had_left(&self, past: &PastVersion, came_at: UnixMillis) -> bool {
        past.version.created_at < came_at
            && (self.left_alone(past, came_at)
                || self.moves.departure(past).is_some_and(|(at, now)| at < came_at && !self.reads(&now)))
    }

    /// The same for the move that ended a version.
    fn left_alone(&self, past: &PastVersion, came_at: UnixMillis) -> bool {
        past.end().is_some_and(|end| match &end.why {
            Why::Moved { name, .. } if end.at < came_at && !self.reads(name) => {
                !self.moves.present_folder(name.as_str(), end.at).parse().is_ok_and(|now| self.reads(&now))
            }
            _ => false,
        })
    }

    /// The same for whatever had `name` at `time`. A folder's files leave after its move begins, so no earlier time is safe.
    fn may_have_left(&self, name: &Name, time: UnixMillis, came_at: UnixMillis) -> bool {
        time < came_at && self.moves.present_names(name, came_at).any(|now| !self.reads(&now))
    }
}

impl NameSpan {
    fn contains(&self, name: &Name) -> bool {
        name.as_str().starts_with(self.name.as_str())
    }
}
