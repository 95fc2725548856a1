//! The past versions that one caller sees.
//!
//! History is stored by name, and several folders may have had a name. A member sees a name's history for the time in which
//! their folder had it. A plain key sees all history of the names that it may read. A guest, who comes by a link or to a
//! public folder, sees no past version, and learns only of the changes since that was made.

use kepler_catalog::history::{PastVersion, Why};
use kepler_types::access::{Caller, Grant, Right};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;

use super::folder::NameSpan;
use super::person::Person;
use crate::rights::Rights;

/// One caller's part of history.
#[derive(Clone, Debug)]
pub struct HistoryAccess {
    caller: Caller,
    /// The permissions that reach all history of their names.
    by_name: Caller,
    /// The present names of the user's folders.
    present: Vec<NameSpan>,
    vacated: Vec<FormerName>,
    /// A guest's permissions, each with the time at which they were given.
    shared: Vec<(Caller, UnixMillis)>,
}

/// A name that one of the user's folders had before it was moved or deleted.
#[derive(Clone, Debug)]
struct FormerName {
    span: NameSpan,
    /// The folder to which its files are restored.
    successor: Option<String>,
}

impl HistoryAccess {
    /// For the API token, or an access key without a user.
    pub fn by_name(caller: Caller) -> Self {
        Self { by_name: caller.clone(), caller, present: Vec::new(), vacated: Vec::new(), shared: Vec::new() }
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
            let name = folder.name().as_str();
            if folder.exists() && (member.reads() || member.rights.contains(&Right::Get)) {
                access.present.push(limited(&folder.latest));
            }
            if !member.reads() || !is_device && !access.caller.may_all(Right::Read, name) {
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
                    access.vacated.push(FormerName { span, successor: successor.clone() });
                }
            }
        }
        access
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
        let covers = |span: &NameSpan| span.contains(name) && span.since <= time;
        let was_shared = |(guest, since): &(Caller, UnixMillis)| guest.may_list(name) && *since < time;
        self.reads(name)
            && (self.by_name.may(Right::Read, name)
                || self.present.iter().any(covers)
                || self.shared.iter().any(was_shared))
    }

    /// Whether it may read a name, but not what happened to it at `time`.
    pub fn begins_after(&self, name: &Name, time: UnixMillis) -> bool {
        self.reads(name) && !self.reaches(name, time)
    }

    /// Whether it may learn that a file got this name at `time`. The name may have ended before the caller's history begins.
    pub fn sees_arrival(&self, name: &Name, time: UnixMillis) -> bool {
        self.caller.may_list(name) && self.reaches(name, time)
    }

    /// Whether it sees all history of a name.
    pub fn sees_all(&self, name: &Name) -> bool {
        self.reaches(name, UnixMillis(0))
    }

    /// Whether it sees a past version.
    pub fn sees(&self, past: &PastVersion) -> bool {
        let name = &past.version.name;
        self.reaches(name, past.ended_at()) || self.had(name, past.version.created_at, past.ended_at())
    }

    /// Whether the last version of a name belongs in its trash: it was deleted, or moved to where the caller cannot look.
    pub fn has_lost(&self, last: &PastVersion) -> bool {
        let Some(end) = last.end() else { return false };
        let is_gone = match &end.why {
            Why::Replaced => false,
            Why::Deleted => true,
            Why::Moved { name, .. } => !self.caller.may_list(name) && !self.had(name, end.at, end.at),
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
        let FormerName { span, successor } = around.max_by_key(|vacated| vacated.span.until)?;
        format!("{}{}", successor.as_ref()?, &name[span.name.as_str().len()..]).parse().ok()
    }

    /// Whether a folder of the user, under a name that it no longer has, contained `name` between these times.
    pub fn had(&self, name: &Name, from: UnixMillis, to: UnixMillis) -> bool {
        let mut spans = self.vacated.iter().map(|vacated| &vacated.span);
        spans.any(|span| span.contains(name) && span.since <= to && Some(from) <= span.until)
    }
}

impl NameSpan {
    fn contains(&self, name: &Name) -> bool {
        name.as_str().starts_with(self.name.as_str())
    }
}
