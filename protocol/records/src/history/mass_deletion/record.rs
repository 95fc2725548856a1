//! The stored mass deletions of a caller, and muted callers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::{AffectedFolder, MassDeletion};
use kepler_types::access::{CallerId, Key, KeyKind};
use kepler_types::quota::folders_of;
use kepler_types::record::{Cbor, Record, marker_encoding};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

use super::loss::Loss;
use super::restores::Restores;
use crate::history::{DAY, ancestors, later, millis};

/// The most deletions that a caller's record keeps: the newest.
pub(super) const MAX_DELETIONS: usize = 8;

/// The most top-level folders of a deletion. Further ones count as the whole store.
pub(super) const MAX_FOLDERS: usize = 16;

/// How long a deletion is listed at most, whatever the policy is.
const LISTED_FOR: Duration = Duration::from_secs(30 * DAY.as_secs());

/// The mass deletions of one caller, under its id. Every node finds them, and adds only what the record lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct CallerDeletions {
    /// The result of [`describe_caller`], which outlasts the key's revocation.
    #[n(0)]
    pub author: String,
    /// Oldest first. Each began after the previous one was undone, or at least a day after it began.
    #[n(1)]
    deletions: Vec<Deletion>,
}

impl Record for CallerDeletions {
    const PREFIX: &'static str = "history/mass-deletions/";
    type Key = CallerId;
}

impl Cbor for CallerDeletions {}

/// A caller whose mass deletions are not announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MutedCaller;

impl Record for MutedCaller {
    const PREFIX: &'static str = "history/muted/";
    type Key = CallerId;
}

marker_encoding!(MutedCaller);

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
struct Deletion {
    #[n(0)]
    began: UnixMillis,
    #[n(1)]
    parts: Vec<FolderPart>,
    /// Set once later losses have found it undone. They begin a new deletion.
    #[n(2)]
    undone_at: Option<UnixMillis>,
}

/// The losses in one top-level folder. The fields are those of [`AffectedFolder`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
struct FolderPart {
    /// Empty for the whole store.
    #[n(0)]
    folder: String,
    #[n(1)]
    files: u64,
    #[n(2)]
    has_deleted: bool,
    #[n(3)]
    has_overwritten: bool,
    #[n(4)]
    restore_to: UnixMillis,
    #[n(5)]
    undo_until: UnixMillis,
    /// The time of the last loss that `files` includes.
    #[n(6)]
    counted_to: UnixMillis,
}

/// The losses that one node has of a part.
#[derive(Default)]
struct PartCount {
    all: u64,
    /// Those after its `counted_to`.
    later: u64,
    last: UnixMillis,
}

impl CallerDeletions {
    /// Adds what another node has found.
    pub fn merge(&mut self, other: &Self) {
        if self.author.is_empty() {
            self.author.clone_from(&other.author);
        }
        for theirs in &other.deletions {
            let index = self.index_of_day(theirs.began);
            let ours = &mut self.deletions[index];
            if theirs.files() > ours.files() {
                ours.parts.clone_from(&theirs.parts);
            }
            ours.undone_at = ours.undone_at.or(theirs.undone_at);
        }
        self.keep_newest();
    }

    /// The deletions that can still be undone, each with the folders that `is_visible` accepts from their `restore_to` on.
    pub fn list(
        &self,
        caller: &CallerId,
        now: UnixMillis,
        restores: &Restores,
        is_visible: impl Fn(&str, UnixMillis) -> bool,
    ) -> Vec<MassDeletion> {
        let mut listed = Vec::new();
        let mut previous_undone_at = None;
        for deletion in &self.deletions {
            if deletion.undone_at.is_some() || now >= later(deletion.began, LISTED_FOR) {
                previous_undone_at = deletion.undone_at;
                continue;
            }
            let is_shown = |part: &&FolderPart| {
                now < part.undo_until
                    && part.undone_at(caller, restores).is_none()
                    && is_visible(&part.folder, part.restore_to)
            };
            let info = |part: &FolderPart| {
                let present = Some(restores.present_folder(&part.folder, part.counted_to))
                    .filter(|folder| is_visible(folder, now));
                FolderPart { folder: present.unwrap_or_else(|| part.folder.clone()), ..*part }.info()
            };
            let mut folders: Vec<AffectedFolder> = deletion.parts.iter().filter(is_shown).map(info).collect();
            folders.sort_by_key(|folder| Reverse(folder.files));
            if !folders.is_empty() {
                listed.push(MassDeletion {
                    key: caller.clone(),
                    author: self.author.clone(),
                    began_at: deletion.began,
                    previous_undone_at,
                    folders,
                });
            }
        }
        listed
    }

    /// Whether the record can be deleted.
    pub fn has_expired(&self, now: UnixMillis) -> bool {
        self.deletions.iter().all(|deletion| now >= later(deletion.began, LISTED_FOR))
    }

    /// Closes the deletions that restores have taken back in all their folders.
    pub(super) fn close_undone(&mut self, caller: &CallerId, restores: &Restores) {
        for deletion in self.deletions.iter_mut().filter(|deletion| deletion.undone_at.is_none()) {
            let times: Option<Vec<UnixMillis>> =
                deletion.parts.iter().map(|part| part.undone_at(caller, restores)).collect();
            deletion.undone_at = times.and_then(|times| times.into_iter().max());
        }
    }

    /// Whether a loss at this time belongs to a closed deletion.
    pub(super) fn is_undone(&self, time: UnixMillis) -> bool {
        self.deletions.iter().any(|deletion| deletion.undone_at.is_some() && deletion.takes(time))
    }

    /// Adds losses, oldest first, each with the end of its history. They may include those that are counted already.
    pub(super) fn absorb(&mut self, losses: &[(&Loss, UnixMillis)]) {
        let mut counts = BTreeMap::<(UnixMillis, usize), PartCount>::new();
        for (loss, undo_until) in losses {
            let index = self.index_of_day(loss.at);
            let deletion = &mut self.deletions[index];
            let part = deletion.widen(loss, *undo_until);
            let count = counts.entry((deletion.began, part)).or_default();
            count.all += 1;
            count.later += u64::from(loss.at > deletion.parts[part].counted_to);
            count.last = loss.at;
        }
        for ((began, part), count) in counts {
            if let Some(deletion) = self.deletions.iter_mut().find(|deletion| deletion.began == began) {
                // After a restart a node has only the later losses, and after an outage it may also get earlier ones.
                let part = &mut deletion.parts[part];
                part.files = count.all.max(part.files + count.later);
                part.counted_to = part.counted_to.max(count.last);
            }
        }
        self.keep_newest();
    }

    /// The deletion that [takes](Deletion::takes) a loss at `time`. It is added if there is none.
    fn index_of_day(&mut self, time: UnixMillis) -> usize {
        let found = self.deletions.iter().position(|deletion| deletion.takes(time));
        found.unwrap_or_else(|| {
            let index = self.deletions.partition_point(|deletion| deletion.began < time);
            self.deletions.insert(index, Deletion { began: time, parts: Vec::new(), undone_at: None });
            index
        })
    }

    fn keep_newest(&mut self) {
        self.deletions.drain(..self.deletions.len().saturating_sub(MAX_DELETIONS));
    }
}

impl Deletion {
    /// Whether a loss at this time belongs to it: it began within a day, and had not been undone.
    fn takes(&self, time: UnixMillis) -> bool {
        self.began.0.abs_diff(time.0) < millis(DAY) && self.undone_at.is_none_or(|undone| time <= undone)
    }

    fn files(&self) -> u64 {
        self.parts.iter().map(|part| part.files).sum()
    }

    /// Makes a part cover a loss without counting it, and returns its index.
    fn widen(&mut self, loss: &Loss, undo_until: UnixMillis) -> usize {
        let name = loss.name.as_str();
        let position = |top: &str| self.parts.iter().position(|part| top_level(&part.folder) == top);
        let is_overflow = position(top_level(name)).is_none() && self.parts.len() >= MAX_FOLDERS;
        let folder = if is_overflow { "" } else { ancestors(name).last().unwrap_or_default() };
        let index = position(top_level(folder)).unwrap_or(self.parts.len());
        if index == self.parts.len() {
            self.parts.push(FolderPart {
                folder: folder.to_owned(),
                files: 0,
                has_deleted: false,
                has_overwritten: false,
                restore_to: loss.intact_at,
                undo_until,
                counted_to: UnixMillis(0),
            });
        }
        let part = &mut self.parts[index];
        let common = ancestors(folder).take_while(|ancestor| part.folder.starts_with(ancestor)).last();
        part.folder.truncate(common.map_or(0, str::len));
        part.has_deleted |= !loss.is_overwrite;
        part.has_overwritten |= loss.is_overwrite;
        part.restore_to = part.restore_to.min(loss.intact_at);
        part.undo_until = part.undo_until.min(undo_until);
        index
    }
}

impl FolderPart {
    /// The start of the first restore that has taken back all of these losses.
    fn undone_at(&self, caller: &CallerId, restores: &Restores) -> Option<UnixMillis> {
        let present = restores.present_folder(&self.folder, self.counted_to);
        let undoing =
            restores.covering(&self.folder).chain(restores.covering(&present)).filter(|(began, point)| {
                let reaches = point.back_to.map_or(!self.has_overwritten, |time| time <= self.restore_to);
                let is_finished = point.undone.as_ref().is_some_and(|undone| undone.includes(caller));
                is_finished && reaches && *began >= self.counted_to
            });
        undoing.map(|(began, _)| *began).min()
    }

    fn info(&self) -> AffectedFolder {
        AffectedFolder {
            folder: if self.folder.is_empty() { "/".to_owned() } else { self.folder.clone() },
            files: self.files,
            has_deleted: self.has_deleted,
            has_overwritten: self.has_overwritten,
            restore_to: self.restore_to,
            undo_until: self.undo_until,
        }
    }
}

fn top_level(name: &str) -> &str {
    folders_of(name).next().unwrap_or_default()
}

/// The person and the device behind a caller, as the subject of a sentence. Of a revoked key, only `former_name` is left.
pub fn describe_caller(caller: &CallerId, key: Option<&Key>, former_name: Option<String>) -> String {
    let id = match caller {
        CallerId::Root => return "The API token".to_owned(),
        CallerId::Anyone => return "An anonymous client".to_owned(),
        CallerId::Key(id) => id,
    };
    let user = key.and_then(|key| key.owner.as_ref()).map(|owner| &owner.name);
    let name = key.map(|key| key.name.as_str()).filter(|name| !name.is_empty());
    match (user, name) {
        // A link may be named after a file.
        (Some(user), _) if id.kind() == KeyKind::Link => format!("A share link of {user}"),
        _ if id.kind() == KeyKind::Link => "A share link".to_owned(),
        (Some(user), Some(name)) => format!("{user} ({name})"),
        (Some(user), None) => user.to_string(),
        (None, Some(name)) => format!("The key {name}"),
        (None, None) => {
            former_name.map_or_else(|| format!("The key {id}"), |name| format!("{name} (a revoked key)"))
        }
    }
}
