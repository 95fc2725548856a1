//! One path in all three trees: its next step, and the bookkeeping around that step.
//!
//! Invariant: local content is replaced or deleted only if it equals a confirmed base.

use serde::{Deserialize, Serialize};

use crate::planted::Bug;
use crate::trees::{Base, Content, Local, Remote, Trust};

/// The most unanswered writes that are remembered. An older one that takes effect becomes a conflict.
pub(crate) const MAX_SENT: usize = 8;

/// What is known of a path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// Relative to the folder, as the store spells it. A folder's ends in a slash.
    #[serde(skip)]
    pub path: String,
    /// The result of the last scan.
    pub local: Option<Local>,
    /// What the feed or a listing last said.
    pub remote: Option<Remote>,
    base: Option<Base>,
    /// Writes over the base that may have taken effect; `None` is a delete.
    sent: Vec<Option<Content>>,
    /// A download that may have been put in place.
    fetched: Option<Box<Base>>,
    /// Whether this sync may have moved the local file away. Its absence is then not the user's doing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    may_be_removed: bool,
    /// Whether the user has approved its deletion.
    pub(crate) may_delete: bool,
    /// Whether its deletion is part of a question that the user has not answered.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_held: bool,
    /// Whether it is part of an open question about a rename of the synchronized folder.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_departed: bool,
    /// See [`Entry::is_kept`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_kept: bool,
    /// What it takes over from its old path, if the move of its folder has taken effect.
    #[serde(rename = "heritage", skip_serializing_if = "Option::is_none")]
    base_before_move: Option<Box<MovedBase>>,
    /// A version that was deleted or emptied, and that the user wants back.
    #[serde(skip_serializing_if = "Option::is_none")]
    wanted_back: Option<String>,
    /// Whether the store also has a folder of this file's name, or a spelling of it that the disk takes for the same.
    #[serde(skip)]
    pub is_in_the_way: bool,
    /// Whether the local file has changed and is not read yet. It gets no step, but takes part in the rename of its folder.
    #[serde(skip)]
    pub is_unread: bool,
}

/// The base of a path in a folder that is being moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MovedBase {
    base: Base,
    proof: Proof,
    /// The old path.
    #[serde(default)]
    from: String,
    /// The folder's new path. States of earlier releases lack it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    folder: Option<String>,
}

/// What shows that a folder's move has reached a new path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Proof {
    /// The store has this there.
    Stored(Option<Content>),
    /// The store's folder is known to be moved. Another machine may have changed or deleted the path just before.
    InStore,
    /// The disk has the path.
    OnDisk,
    /// None is needed: the local folder is known to be renamed, or it lacked this file.
    Given,
}

/// The condition of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The name does not exist.
    Absent,
    /// The head is this version.
    Version(String),
    /// The planted bug.
    #[cfg(test)]
    Anything,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Find out whether history shows that [`Entry::base_version`] ended.
    CheckHistory,
    /// Give the store's concurrent versions names of their own.
    SplitConflicts,
    /// Give the local file a conflict name.
    KeepBoth,
    /// Write the local content with [`Entry::mode_to_store`], under [`Entry::expect`].
    Upload,
    /// Move the remote version of another entry to this name, which must be free.
    Move {
        /// The index of that entry.
        from: usize,
    },
    /// Move another folder of the store, with everything in it, to this name.
    MoveFolder {
        /// The index of that folder's entry.
        from: usize,
    },
    /// Give the stored path a conflict name: see [`Entry::is_in_the_way`].
    MoveAside,
    /// Delete the markers of the stored folder that has this file's name. It holds no file.
    ClearName,
    /// Store the version [`Entry::wanted_back`] again, under [`Entry::expect`].
    Revive,
    /// Delete the name under [`Entry::expect`].
    DeleteRemote,
    /// Create or replace the local file.
    Download,
    /// Give the local file the stored mode.
    SetMode,
    /// Move the local file to the trash, or remove the folder if it is empty.
    DeleteLocal,
    /// Rename another local folder, with everything in it, to this name, which must be free.
    RenameFolder {
        /// The index of that folder's entry.
        from: usize,
    },
}

impl Step {
    /// The index of the entry with the old name, for a step that renames.
    pub const fn source(self) -> Option<usize> {
        match self {
            Self::Move { from } | Self::MoveFolder { from } | Self::RenameFolder { from } => Some(from),
            _ => None,
        }
    }
}

/// The result of a step that succeeded.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// Whether history shows that the base version ended.
    Ended(bool),
    /// The store acknowledged this version of the local file.
    Stored(Remote),
    /// The store acknowledged a move to this name.
    Moved {
        /// The new version.
        version: String,
        /// The entry of the old name.
        from: Box<Entry>,
    },
    /// The local file now equals the remote one.
    Applied(Local),
    /// The same, and the download has taken the file from its old name, which is the `from` of its task.
    Renamed(Local),
    /// The local file has the remote bytes, although its CID differs.
    SameBytes,
    /// The path is no longer on the disk, and has no base.
    Gone,
    /// Only the store changed, and the feed will say how.
    Split {
        /// Whether a version became a conflict copy.
        has_copies: bool,
    },
    /// A side changed, and the next scan or the feed will say how.
    Changed,
    /// The store no longer has the version that was wanted back.
    Lost,
    /// The base version is still in the [old folder](Entry::base_folder), so the local file has to be sent again.
    LeftBehind,
}

/// The user's answer to a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Keep what either side has.
    Keep,
    Apply,
}

impl Entry {
    /// A path that no tree has.
    pub fn new(path: String) -> Self {
        Self { path, ..Self::default() }
    }

    pub fn is_folder(&self) -> bool {
        self.path.ends_with('/')
    }

    /// Whether no tree has the path, so that the entry can be dropped.
    pub fn is_empty(&self) -> bool {
        let has_intent = !self.sent.is_empty()
            || self.fetched.is_some()
            || self.base_before_move.is_some()
            || self.wanted_back.is_some();
        self.local.is_none() && self.remote.is_none() && self.base.is_none() && !has_intent
    }

    /// Whether the entry needs no attention until a side changes.
    pub fn is_settled(&self) -> bool {
        self.step().is_none() && !self.clone().reconcile()
    }

    /// The entry to plan for a client that may not write. It follows the head of a conflict, fetches again what was deleted
    /// locally, and none of its writes is in doubt.
    #[must_use]
    pub fn for_reader(self) -> Self {
        Self {
            base: if self.local.is_some() { self.base } else { None },
            remote: self.remote.map(|remote| Remote { has_conflicts: false, ..remote }),
            sent: Vec::new(),
            wanted_back: None,
            is_in_the_way: false,
            ..self
        }
    }

    /// The version that [`Step::Revive`] brings back.
    pub fn wanted_back(&self) -> Option<&str> {
        self.wanted_back.as_deref()
    }

    /// The version on which both sides last agreed.
    pub fn base_version(&self) -> Option<&str> {
        self.base.as_ref().map(|base| base.version.as_str())
    }

    /// The path under which [`Entry::base_version`] was stored, if its folder has moved since.
    pub fn base_path(&self) -> Option<&str> {
        self.base.as_ref()?.old_path.as_deref()
    }

    /// The store's folder in which [`Entry::base_version`] was written, if the synchronized folder was renamed since.
    pub fn base_folder(&self) -> Option<&str> {
        self.base.as_ref()?.old_folder.as_deref()
    }

    /// The [id](Local::folder_id) of the local folder that was synchronized under this path, or is being moved there.
    pub fn synchronized_folder_id(&self) -> Option<&str> {
        let inherited = self.base_before_move.as_ref().map(|carried| &carried.base);
        self.base.as_ref().or(inherited)?.folder_id.as_deref()
    }

    /// Whether the disk has a file here that the store is not known to have had.
    pub fn is_unsent(&self) -> bool {
        let content = self.local_content();
        !self.is_folder()
            && content.is_some()
            && content != self.remote_content()
            && content != self.base_content()
    }

    /// The synchronized folder was renamed in the store, where it was `old_folder`. The base then applies to the new name.
    pub fn follow_folder(&mut self, old_folder: &str) {
        self.remote = None;
        self.is_held = false;
        self.has_departed = false;
        let inherited = self.base_before_move.take().map(|carried| carried.base);
        let Some(mut base) = self.base.take().or(inherited) else { return };
        base.old_folder.get_or_insert_with(|| old_folder.to_owned());
        base.trust = Trust::Unchecked;
        self.inherit(MovedBase { base, proof: Proof::Given, from: self.path.clone(), folder: None });
    }

    /// The condition for a write to this name.
    pub fn expect(&self) -> Expect {
        if Bug::Unconditional.is_planted() {
            #[cfg(test)]
            return Expect::Anything;
        }
        self.remote.as_ref().map_or(Expect::Absent, |remote| Expect::Version(remote.version.clone()))
    }

    /// The mode of an upload: the stored one, unless the user has changed it here.
    pub fn mode_to_store(&self) -> Option<u32> {
        let mode = self.local.as_ref()?.mode;
        let is_unchanged = |base: &&Base| mode.is_none() || base.local_mode == mode;
        let Some(base) = self.base.as_ref().filter(is_unchanged) else { return mode };
        self.remote.as_ref().map_or(base.remote_mode, |remote| remote.mode).or(mode)
    }

    /// The mode that a download or [`Step::SetMode`] gives the local file. A change on one side wins. If both sides changed it,
    /// or never agreed on one, the stored mode wins, but a private file stays private.
    pub fn mode_to_apply(&self) -> Option<u32> {
        let remote = self.remote.as_ref()?.mode?;
        let (Some(local), Some(base)) = (self.local.as_ref().and_then(|local| local.mode), &self.base) else {
            return Some(remote);
        };
        Some(match (base.local_mode == Some(local), base.remote_mode == Some(remote)) {
            (true, _) => remote,
            (false, true) => local,
            (false, false) if local & 0o077 == 0 => remote & 0o700,
            (false, false) => remote,
        })
    }

    /// Takes the result of a scan.
    pub fn note_scan(&mut self, found: Option<Local>) {
        let is_implied = self.local.as_ref().is_some_and(|local| local.is_implied);
        if let (None, Some(local), Some(base)) = (&found, &self.local, &mut self.base) {
            base.last_stamp.clone_from(&local.stamp);
        }
        self.local = found.map(|local| Local { is_implied, ..local });
    }

    /// The stamp that a synchronized path had before it left the disk. It is empty if that is unknown.
    pub fn last_stamp(&self) -> &str {
        self.base.as_ref().map_or("", |base| &base.last_stamp)
    }

    /// Notes a folder that the sync has made, because the store has a name in it.
    pub fn note_implied_folder(&mut self, made: Local) {
        if self.remote.is_none() && self.base.is_none() {
            self.local = Some(Local { is_implied: true, ..made });
        }
    }

    /// Takes the state from a listing after a gap in the feed.
    pub fn relist(&mut self, remote: Option<Remote>) {
        self.base.take_if(|_| Bug::ForgetsBase.is_planted());
        let inherited = self.base_before_move.as_mut().map(|carried| &mut carried.base);
        for base in self.base.iter_mut().chain(self.fetched.as_deref_mut()).chain(inherited) {
            let is_listed = remote.as_ref().is_some_and(|remote| remote.version == base.version);
            if !is_listed && !Bug::AbsenceIsDeletion.is_planted() {
                base.trust = Trust::Unchecked;
            }
        }
        self.remote = remote;
    }

    /// A rule excludes the path. If it is included again, both sides are merged and nothing is deleted.
    pub fn exclude(&mut self) {
        self.disinherit();
        self.finish(Outcome::Gone);
    }

    /// Notes that the user is asked about this path's deletion. It then waits for the answer, however long that takes.
    pub const fn hold(&mut self) {
        self.is_held = true;
    }

    /// Notes that the path has left the store with the synchronized folder. It waits until it is back, or the user answers.
    pub fn hold_as_departed(&mut self) {
        self.has_departed = true;
        self.is_held = self.step() == Some(Step::DeleteLocal);
    }

    /// Notes that the path is part of a question about shared folders. A folder remembers whether that was about its deletion.
    pub fn hold_for_sharing(&mut self, is_mass_deletion: bool) {
        let step = self.step();
        let is_deletion = matches!(step, Some(Step::DeleteLocal | Step::DeleteRemote)) || self.empties(step);
        self.is_held = is_deletion && (is_mass_deletion || self.is_folder());
    }

    /// Whether the user is asked about this path's deletion.
    pub const fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether the user has answered that this path is to be kept, and it has not been copied back yet.
    pub const fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// Applies the user's answer to a question that named this path.
    pub fn answer(&mut self, answer: Answer) {
        self.is_held = false;
        self.has_departed = false;
        if self.local_content() == self.remote_content() {
            return;
        }
        let is_emptied = self.empties(self.step());
        match (answer, self.base.as_mut(), &self.local, &self.remote) {
            // The side that has the empty file counts as unchanged.
            (Answer::Keep, Some(base), Some(local), Some(remote)) if is_emptied => {
                if local.content.is_empty_file() {
                    base.content = local.content.clone();
                    base.version.clear();
                } else {
                    base.content = remote.content.clone();
                    base.version.clone_from(&remote.version);
                }
                base.trust = Trust::Confirmed;
            }
            (Answer::Keep, ..) => {
                self.rebase(None);
                self.is_kept = true;
            }
            (Answer::Apply, ..) => {
                self.finish(Outcome::Ended(true));
                self.may_delete = true;
            }
        }
    }

    /// The user wants back a version that this sync has already deleted or emptied.
    pub fn want_back(&mut self, version: String) {
        self.wanted_back = Some(version);
        self.is_kept = true;
    }

    /// The store cannot read its copy of this file, so the local one is sent again.
    pub fn send_again(&mut self) {
        self.begin(Step::Upload);
    }

    /// Advances the base as far as that takes no action, and returns whether the entry changed. Both sides must have been
    /// read since the last step.
    pub fn reconcile(&mut self) -> bool {
        let before = self.clone();
        let local_mode = self.local.as_ref().and_then(|local| local.mode);
        self.recognize_own_steps();
        let is_void = |content: Option<&Content>| content.is_none_or(Content::is_empty_file);
        if !is_void(self.local_content()) || !is_void(self.remote_content()) {
            self.wanted_back = None;
        }
        let agree = self.local_content() == self.remote_content();
        let is_ours = self.sent.iter().any(|sent| sent.as_ref() == self.remote_content());
        let is_rewritten = self.local.is_some() && self.remote_content() == self.base_content();
        if !self.has_remote_change() {
            self.finish(Outcome::Ended(true));
        } else if agree || is_ours || is_rewritten {
            let mut base = self.remote.as_ref().map(|remote| Base::of(remote, local_mode));
            match (&mut base, &self.base) {
                (Some(base), Some(old)) => base.take_modes_of(old),
                // Both sides have the file, and have never agreed on its mode.
                (Some(base), None) if agree && base.has_two_modes() => base.forget_modes(),
                _ => {}
            }
            self.rebase(base);
        }
        if agree {
            self.may_delete = false;
            match self.base.as_mut().zip(self.remote.as_ref()) {
                Some((base, remote)) if local_mode.is_none() || local_mode == remote.mode => {
                    (base.local_mode, base.remote_mode) = (local_mode, remote.mode);
                }
                Some(_) => {}
                None => self.sent.clear(),
            }
        }
        if !matches!(self.step(), Some(Step::DeleteLocal | Step::DeleteRemote | Step::CheckHistory))
            && !self.empties(self.step())
        {
            self.is_held = false;
        }
        if !self.is_missing_in_store() {
            self.has_departed = false;
        }
        self.adopt_local_folder();
        *self != before
    }

    /// The part of [`Entry::reconcile`] that takes no change of the store into the base. Returns whether the entry changed.
    pub(crate) fn recognize_own_steps(&mut self) -> bool {
        let has_steps = self.fetched.is_some() || self.base_before_move.is_some();
        let local_mode = self.local.as_ref().and_then(|local| local.mode);
        if let Some(fetched) = self.fetched.take()
            && self.local_content() == Some(&fetched.content)
        {
            self.rebase(Some(Base { local_mode, ..*fetched }));
        }
        if let Some(carried) = self.base_before_move.take() {
            self.take_over(*carried);
        }
        has_steps
    }

    /// Notes a step before it is taken, so that its effect is recognized after a crash or a lost answer. The old name
    /// of a move begins [`Step::DeleteRemote`], although the disk may have a new file there.
    pub(crate) fn begin(&mut self, step: Step) {
        // A path that takes a step of its own no longer waits for the move of its folder.
        if self.awaited_move().is_some() {
            self.disinherit();
        }
        match step {
            Step::Upload | Step::Move { .. } | Step::DeleteRemote if !Bug::ForgetsSent.is_planted() => {
                let content = if step == Step::DeleteRemote { None } else { self.local_content().cloned() };
                self.sent.retain(|sent| *sent != content);
                self.sent.push(content);
                self.sent.drain(..self.sent.len().saturating_sub(MAX_SENT));
            }
            Step::DeleteLocal => self.may_be_removed = true,
            Step::Download if !Bug::ForgetsFetched.is_planted() => {
                self.fetched = self.remote.as_ref().map(|remote| Box::new(Base::of(remote, None)));
            }
            _ => {}
        }
    }

    /// Undoes [`Entry::begin`] for a step that certainly had no effect. `planned` is the entry before it.
    pub(crate) fn withdraw(&mut self, planned: &Self) {
        self.sent.clone_from(&planned.sent);
        self.may_be_removed = planned.may_be_removed;
    }

    /// What this path passes on if `step` moves its folder to `folder`. `moved` is what the store has at its new path.
    pub(crate) fn moved_base(&self, step: Step, folder: &str, moved: Option<&Remote>) -> Option<MovedBase> {
        if self.local.is_none() && self.may_be_removed {
            // The user has not deleted it, so there is no delete to pass on.
            return None;
        }
        let proof = match step {
            Step::MoveFolder { .. } => Proof::Stored(self.remote_content().cloned()),
            _ if self.local.is_some() => Proof::OnDisk,
            _ => Proof::Given,
        };
        let mut base = self.base.clone()?;
        base.old_path.get_or_insert_with(|| self.path.clone());
        if self.may_have_ended_base() {
            // Only content that this client has had shows what became of its unanswered write.
            let moved = moved?;
            if moved.content != base.content && !self.unanswered().any(|sent| *sent == moved.content) {
                return None;
            }
            base = Base { remote_mode: base.remote_mode, ..Base::of(moved, base.local_mode) };
        }
        Some(MovedBase { base, proof, from: self.path.clone(), folder: Some(folder.to_owned()) })
    }

    /// Notes that the folder was moved, whatever has happened to this path since.
    pub(crate) fn confirm_moved_base(&mut self) {
        let Some(MovedBase { proof, .. }) = self.base_before_move.as_deref_mut() else { return };
        match proof {
            Proof::OnDisk => *proof = Proof::Given,
            Proof::Stored(Some(_)) => *proof = Proof::InStore,
            _ => {}
        }
    }

    /// The old path, if the rename of the local folder was begun and its result is not known.
    pub(crate) fn unconfirmed_source(&self) -> Option<&str> {
        let carried = self.base_before_move.as_deref()?;
        (carried.proof == Proof::OnDisk).then_some(carried.from.as_str())
    }

    /// The old path, if a move in the store was begun and has not reached this path.
    pub(crate) fn awaited_move(&self) -> Option<&str> {
        let MovedBase { proof, from, folder, .. } = self.base_before_move.as_deref()?;
        let is_awaited =
            matches!(proof, Proof::Stored(Some(_))) && self.remote.is_none() && self.base.is_none();
        (is_awaited && folder.is_some()).then_some(from.as_str())
    }

    pub(crate) fn inherit(&mut self, carried: MovedBase) {
        self.base_before_move = Some(Box::new(carried));
    }

    pub(crate) fn disinherit(&mut self) {
        self.base_before_move = None;
    }

    /// Records the result of a step that was planned for the entry `planned`. The feed may have been read since.
    pub(crate) fn conclude(&mut self, planned: &Self, outcome: Outcome) {
        let is_current = self.remote == planned.remote;
        if !is_current && matches!(outcome, Outcome::Ended(_)) {
            return;
        }
        // A gap in the feed since the plan has marked the base that the step makes.
        let doubt = self.fetched.as_deref().or(self.base.as_ref()).map(|base| base.trust);
        let is_applied = matches!(outcome, Outcome::Applied(_) | Outcome::Renamed(_));
        let current = std::mem::replace(&mut self.remote, planned.remote.clone());
        self.finish(outcome);
        self.remote = current;
        if let Some((base, trust)) = self.base.as_mut().zip(doubt)
            && is_applied
            && !is_current
        {
            base.trust = trust;
        }
    }

    /// Records the result of a step. The old name of a move is [`Outcome::Gone`].
    pub(crate) fn finish(&mut self, outcome: Outcome) {
        // A backup may be older than a write and still know the cursor.
        let trust = if Bug::TrustsReceipt.is_planted() { Trust::Confirmed } else { Trust::Unchecked };
        match outcome {
            Outcome::Ended(has_ended) => {
                if let Some(base) = &mut self.base {
                    base.trust = if has_ended { Trust::Confirmed } else { Trust::Doubted };
                }
            }
            Outcome::Stored(stored) => {
                let Some(local) = &mut self.local else { return };
                local.content = stored.content.clone();
                let base = Base { trust, ..Base::of(&stored, local.mode) };
                self.rebase(Some(base));
                self.adopt_local_folder();
            }
            Outcome::Moved { version, from } => self.rebase(from.base.map(|base| Base {
                version,
                trust,
                old_path: None,
                old_folder: None,
                ..base
            })),
            Outcome::Applied(local) | Outcome::Renamed(local) => {
                // A merged mode counts as a local change, which is sent next.
                let stored_mode = self.remote.as_ref().and_then(|remote| remote.mode);
                let is_merged = local.mode.is_some() && self.mode_to_apply() != stored_mode;
                let local_mode = if is_merged { stored_mode } else { local.mode };
                self.rebase(self.remote.as_ref().map(|remote| Base::of(remote, local_mode)));
                self.local = Some(local);
                self.adopt_local_folder();
            }
            Outcome::SameBytes => {
                if let Some((local, remote)) = self.local.as_mut().zip(self.remote.as_ref()) {
                    local.content = remote.content.clone();
                }
            }
            Outcome::Gone => {
                self.local = None;
                self.rebase(None);
            }
            Outcome::Split { .. } | Outcome::Changed => {}
            Outcome::Lost => self.wanted_back = None,
            Outcome::LeftBehind => self.rebase(None),
        }
    }

    /// The contents that were sent over the base, and may have been stored.
    pub fn unanswered(&self) -> impl Iterator<Item = &Content> {
        self.sent.iter().flatten()
    }

    pub fn local_content(&self) -> Option<&Content> {
        self.local.as_ref().map(|local| &local.content)
    }

    pub fn remote_content(&self) -> Option<&Content> {
        self.remote.as_ref().map(|remote| &remote.content)
    }

    /// The next step of a reconciled entry, without regard to other paths.
    pub(crate) fn step(&self) -> Option<Step> {
        if self.is_unread {
            return None;
        }
        if self.remote.as_ref().is_some_and(|remote| remote.has_conflicts) && !self.is_folder() {
            return Some(Step::SplitConflicts);
        }
        if self.is_in_the_way {
            return Some(Step::MoveAside);
        }
        if self.local_content() == self.remote_content() {
            if self.wanted_back.is_some() {
                return Some(Step::Revive);
            }
            // A new version ends the doubt about an unanswered write. Another machine's could later be taken for it.
            let is_in_doubt = !self.sent.is_empty() && self.local.is_some() && !Bug::KeepsSent.is_planted();
            return self.mode_step().or(is_in_doubt.then_some(Step::Upload));
        }
        let push = if self.local.is_some() { Step::Upload } else { Step::DeleteRemote };
        let pull = if self.remote.is_some() { Step::Download } else { Step::DeleteLocal };
        let has_local_change = self.local_content() != self.base_content() || self.may_have_ended_base();
        Some(match (has_local_change, self.has_remote_change()) {
            (_, false) => push,
            (false, true) if self.trust() == Trust::Confirmed => pull,
            (false, true) => Step::CheckHistory,
            (true, true) if self.local.is_none() => pull,
            (true, true) if self.remote.is_some() => Step::KeepBoth,
            (true, true) if Bug::DeleteWins.is_planted() => pull,
            (true, true) => push,
        })
    }

    /// Whether a step replaces a file that has bytes by an empty one.
    pub(crate) fn empties(&self, step: Option<Step>) -> bool {
        let (old, new) = match step {
            Some(Step::Upload) => (self.remote_content(), self.local_content()),
            Some(Step::Download) => (self.local_content(), self.remote_content()),
            _ => return false,
        };
        matches!(old, Some(Content::File { size: 1.., .. })) && new.is_some_and(Content::is_empty_file)
    }

    pub(crate) fn trust(&self) -> Trust {
        self.base.as_ref().map_or(Trust::Confirmed, |base| base.trust)
    }

    fn mode_step(&self) -> Option<Step> {
        let local = self.local.as_ref()?;
        let remote = self.remote.as_ref()?;
        let base = self.base.as_ref()?;
        if remote.mode != base.remote_mode && remote.mode.is_some() {
            return Some(Step::SetMode);
        }
        (local.mode.is_some() && local.mode != base.local_mode).then_some(Step::Upload)
    }

    /// Takes the base of the old path, if the folder's move has reached this one.
    fn take_over(&mut self, MovedBase { mut base, proof, .. }: MovedBase) {
        if proof == Proof::InStore && self.remote.is_none() {
            // It was deleted, unless a restore of the store has undone the move.
            base.trust = Trust::Unchecked;
        }
        let has_arrived = match proof {
            Proof::Stored(content) => self.remote_content() == content.as_ref(),
            Proof::OnDisk => self.local.is_some(),
            Proof::InStore | Proof::Given => true,
        };
        if self.base.is_some() || !has_arrived {
            return;
        }
        if let Some(remote) = self.remote.as_ref().filter(|remote| remote.content == base.content) {
            base.version.clone_from(&remote.version);
            base.trust = Trust::Confirmed;
            base.old_path = None;
            base.old_folder = None;
        }
        self.rebase(Some(base));
    }

    /// Whether the user has removed a synchronized path from the disk, and this sync has not acted on that yet.
    pub(crate) fn is_deleted_by_user(&self) -> bool {
        self.local.is_none() && self.base.is_some() && !self.may_be_removed && self.sent.is_empty()
    }

    /// Whether this is a synchronized folder on the disk, which this client is not moving.
    pub(crate) fn is_synchronized_folder(&self) -> bool {
        self.is_folder() && self.local.is_some() && self.base.is_some() && !self.sent.contains(&None)
    }

    /// Whether the user has put this path on the disk, and no step of this sync has touched it.
    pub(crate) fn is_new_on_disk(&self) -> bool {
        let has_steps = !self.sent.is_empty() || self.fetched.is_some() || self.base_before_move.is_some();
        self.local.as_ref().is_some_and(|local| !local.is_implied) && self.base.is_none() && !has_steps
    }

    /// Whether the local folder is another one than that which was synchronized here.
    pub fn is_replaced_folder(&self) -> bool {
        self.local_folder_id().zip(self.synchronized_folder_id()).is_some_and(|(now, before)| now != before)
    }

    /// The id of the folder that was synchronized here, if that has left the path.
    pub(crate) fn id_of_departed_folder(&self) -> Option<&str> {
        self.synchronized_folder_id().filter(|id| self.local_folder_id() != Some(id))
    }

    pub(crate) fn local_folder_id(&self) -> Option<&str> {
        self.local.as_ref()?.folder_id.as_deref()
    }

    /// Whether the store still has the base version under this path.
    pub(crate) fn has_stayed(&self) -> bool {
        self.base.is_some() && !self.has_remote_change()
    }

    /// Whether the store has a write of this client that no earlier read of the feed has shown.
    pub(crate) fn is_late_save(&self) -> bool {
        if self.has_stayed() {
            return self.trust() == Trust::Unchecked;
        }
        self.unanswered().any(|sent| Some(sent) == self.remote_content())
    }

    /// Whether a synchronized path is still on the disk, but no longer in the store.
    pub(crate) const fn is_missing_in_store(&self) -> bool {
        self.base.is_some() && self.local.is_some() && self.remote.is_none()
    }

    pub(crate) fn base_content(&self) -> Option<&Content> {
        self.base.as_ref().map(|base| &base.content)
    }

    /// Whether an unanswered write of this client may be what ended the base version. The store's later state then does not show
    /// that another user has seen that content and replaced it.
    fn may_have_ended_base(&self) -> bool {
        self.base.is_some()
            && self.has_remote_change()
            && self.sent.iter().any(|sent| sent.as_ref() != self.base_content())
    }

    fn has_remote_change(&self) -> bool {
        self.remote.as_ref().map(|remote| remote.version.as_str()) != self.base_version()
    }

    /// Notes that the local folder is the one that is synchronized here.
    pub fn adopt_local_folder(&mut self) {
        if let Some((base, local)) = self.base.as_mut().zip(self.local.as_mut()) {
            base.folder_id.clone_from(&local.folder_id);
            local.is_implied = false;
        }
    }

    /// Lets a [namesake](crate::namesakes) be merged with the shared folder.
    pub fn accept_namesake(&mut self) {
        if self.remote.is_some() {
            self.reconcile();
        } else {
            self.begin(Step::Upload);
        }
    }

    fn rebase(&mut self, base: Option<Base>) {
        self.base = base;
        self.fetched = None;
        self.may_be_removed = false;
        self.may_delete = false;
        self.is_kept = false;
        self.sent.clear();
    }
}
