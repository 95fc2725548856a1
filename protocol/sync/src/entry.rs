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
    /// Whether the user has approved its deletion.
    pub(crate) may_delete: bool,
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

/// What to do with a path.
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
    /// Delete the name under [`Entry::expect`].
    DeleteRemote,
    /// Create or replace the local file.
    Download,
    /// Give the local file the stored mode.
    SetMode,
    /// Move the local file to the trash, or remove the folder if it is empty.
    DeleteLocal,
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
    /// The local file has the remote bytes, although its CID differs.
    SameBytes,
    /// The path is no longer on the disk, and has no base.
    Gone,
    /// Only the store changed, and the feed will say how.
    Split {
        /// Whether a version became a conflict copy.
        has_copies: bool,
    },
}

/// The user's answer to a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Keep what either side has.
    Keep,
    /// Apply the changes.
    Apply,
}

impl Entry {
    /// A path that no tree has.
    pub fn new(path: String) -> Self {
        Self { path, ..Self::default() }
    }

    /// Whether the path is a folder's.
    pub fn is_folder(&self) -> bool {
        self.path.ends_with('/')
    }

    /// Whether no tree has the path, so that the entry can be dropped.
    pub fn is_empty(&self) -> bool {
        self.local.is_none() && self.remote.is_none() && self.base.is_none() && self.sent.is_empty()
    }

    /// Whether the entry needs no attention until a side changes.
    pub fn is_settled(&self) -> bool {
        self.step().is_none() && !self.clone().reconcile()
    }

    /// The entry to plan for a client that may not write. It follows the head of a conflict, and none of its writes is in doubt.
    #[must_use]
    pub fn for_reader(self) -> Self {
        Self {
            remote: self.remote.map(|remote| Remote { has_conflicts: false, ..remote }),
            sent: Vec::new(),
            ..self
        }
    }

    /// The version on which both sides last agreed.
    pub fn base_version(&self) -> Option<&str> {
        self.base.as_ref().map(|base| base.version.as_str())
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
        let Some(base) = self.base.as_ref().filter(|base| base.local_mode == mode) else { return mode };
        self.remote.as_ref().map_or(base.remote_mode, |remote| remote.mode).or(mode)
    }

    /// Takes the state from a listing after a gap in the feed.
    pub fn relist(&mut self, remote: Option<Remote>) {
        self.base.take_if(|_| Bug::ForgetsBase.is_planted());
        for base in self.base.iter_mut().chain(self.fetched.as_deref_mut()) {
            let is_listed = remote.as_ref().is_some_and(|remote| remote.version == base.version);
            if !is_listed && !Bug::AbsenceIsDeletion.is_planted() {
                base.trust = Trust::Unchecked;
            }
        }
        self.remote = remote;
    }

    /// A rule excludes the path. If it is included again, both sides are merged and nothing is deleted.
    pub fn exclude(&mut self) {
        self.finish(Outcome::Gone);
    }

    /// Applies the user's answer to a pause that named this path.
    pub fn answer(&mut self, answer: Answer) {
        if self.local_content() == self.remote_content() {
            return;
        }
        match answer {
            Answer::Keep => self.rebase(None),
            Answer::Apply => {
                self.finish(Outcome::Ended(true));
                self.may_delete = true;
            }
        }
    }

    /// Advances the base as far as that takes no action, and returns whether the entry changed. Both sides must have been
    /// read since the last step.
    pub fn reconcile(&mut self) -> bool {
        let before = self.clone();
        let local_mode = self.local.as_ref().and_then(|local| local.mode);
        if let Some(fetched) = self.fetched.take()
            && self.local_content() == Some(&fetched.content)
        {
            self.rebase(Some(Base { local_mode, ..*fetched }));
        }
        let agree = self.local_content() == self.remote_content();
        let is_ours = self.sent.iter().any(|sent| sent.as_ref() == self.remote_content());
        let is_rewritten = self.local.is_some() && self.remote_content() == self.base_content();
        if !self.has_remote_change() {
            self.finish(Outcome::Ended(true));
        } else if agree || is_ours || is_rewritten {
            let mut base = self.remote.as_ref().map(|remote| Base::of(remote, local_mode));
            if let Some((base, old)) = base.as_mut().zip(self.base.as_ref()) {
                (base.local_mode, base.remote_mode) = (old.local_mode, old.remote_mode);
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
        *self != before
    }

    /// Notes a step before it is taken, so that its effect is recognized after a crash or a lost answer. The old name
    /// of a move begins [`Step::DeleteRemote`].
    pub fn begin(&mut self, step: Step) {
        match step {
            Step::Upload | Step::Move { .. } | Step::DeleteRemote if !Bug::ForgetsSent.is_planted() => {
                let content = self.local_content().cloned();
                self.sent.retain(|sent| *sent != content);
                self.sent.push(content);
                self.sent.drain(..self.sent.len().saturating_sub(MAX_SENT));
            }
            Step::Download if !Bug::ForgetsFetched.is_planted() => {
                self.fetched = self.remote.as_ref().map(|remote| Box::new(Base::of(remote, None)));
            }
            _ => {}
        }
    }

    /// Undoes [`Entry::begin`] for a step that certainly had no effect. `planned` is the entry before it.
    pub fn withdraw(&mut self, planned: &Self) {
        self.sent.clone_from(&planned.sent);
    }

    /// Records the result of a step. The old name of a move is [`Outcome::Gone`].
    pub fn finish(&mut self, outcome: Outcome) {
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
            }
            Outcome::Moved { version, from } => {
                self.rebase(from.base.map(|base| Base { version, trust, ..base }))
            }
            Outcome::Applied(local) => {
                self.rebase(self.remote.as_ref().map(|remote| Base::of(remote, local.mode)));
                self.local = Some(local);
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
            Outcome::Split { .. } => {}
        }
    }

    /// What the disk holds.
    pub fn local_content(&self) -> Option<&Content> {
        self.local.as_ref().map(|local| &local.content)
    }

    /// What the store holds.
    pub fn remote_content(&self) -> Option<&Content> {
        self.remote.as_ref().map(|remote| &remote.content)
    }

    /// The next step of a reconciled entry, without regard to other paths.
    pub(crate) fn step(&self) -> Option<Step> {
        if self.remote.as_ref().is_some_and(|remote| remote.has_conflicts) && !self.is_folder() {
            return Some(Step::SplitConflicts);
        }
        if self.local_content() == self.remote_content() {
            // A new version ends the doubt about an unanswered write. Another machine's could later be taken for it.
            let is_in_doubt = !self.sent.is_empty() && self.local.is_some() && !Bug::KeepsSent.is_planted();
            return self.mode_step().or(is_in_doubt.then_some(Step::Upload));
        }
        let push = if self.local.is_some() { Step::Upload } else { Step::DeleteRemote };
        let pull = if self.remote.is_some() { Step::Download } else { Step::DeleteLocal };
        let has_local_change = self.local_content() != self.base_content();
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

    pub(crate) fn trust(&self) -> Trust {
        self.base.as_ref().map_or(Trust::Confirmed, |base| base.trust)
    }

    fn mode_step(&self) -> Option<Step> {
        let (local, remote, base) = (self.local.as_ref()?, self.remote.as_ref()?, self.base.as_ref()?);
        if remote.mode != base.remote_mode && remote.mode.is_some() {
            return Some(Step::SetMode);
        }
        (local.mode != base.local_mode).then_some(Step::Upload)
    }

    fn base_content(&self) -> Option<&Content> {
        self.base.as_ref().map(|base| &base.content)
    }

    fn has_remote_change(&self) -> bool {
        self.remote.as_ref().map(|remote| remote.version.as_str()) != self.base_version()
    }

    fn rebase(&mut self, base: Option<Base>) {
        (self.base, self.fetched, self.may_delete) = (base, None, false);
        self.sent.clear();
    }
}
