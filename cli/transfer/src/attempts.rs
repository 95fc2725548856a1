//! Settles a write whose answer was lost. It may have happened, and another client may have replaced it since.
//!
//! The rule: a write is repeated only under a condition. If that fails, the name's head is compared with the earlier attempts.
//! If it is one of them, the write replaces it, which yields a receipt. If it is another client's, it stays.
//!
//! An attempt is recognized by its bytes. Where equal bytes prove nothing, as for an append or an empty lock file, the write is
//! *marked*: each attempt has a random id among its attributes.
//! Marking every write would make equal files differ in their attributes.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use kepler_protocol::api::{Receipt, VersionInfo};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::file_meta::FileMeta;
use kepler_requests::{Condition, Effect, ErrorExt as _};
use serde::{Deserialize, Serialize};

use crate::remote::Remote;
use crate::strays::{ATTEMPT, Attempt, has_attempt_id};

/// The most unanswered attempts at one write that are remembered.
const MAX_UNANSWERED: usize = 256;

/// How many of an id's 16 digits its series has in common.
const SERIES_DIGITS: usize = 10;

/// How often other clients may write the name between a lookup and the next attempt.
const MAX_RACES: usize = 10;

/// By how much the age of a version may be off. HTTP dates have whole seconds.
const AGE_MARGIN: Duration = Duration::from_secs(2);

/// The part of a write that changes from one attempt to the next.
#[derive(Clone, Debug)]
pub struct Write {
    /// What it replaces.
    pub base: Base,
    /// What is stored beside the bytes.
    pub attributes: Attributes,
    /// The size of the new version, if the write is marked. A client that appends keeps the id, but changes the size.
    pub marked_size: Option<u64>,
}

/// What a write may replace.
#[derive(Clone, Debug)]
pub enum Base {
    /// What the condition names, and nothing else.
    Condition(Condition),
    /// Any version with the bytes of this one, as after a `touch` on another machine. `None`: there must be no file.
    Content(Option<Box<Remote>>),
}

/// Sends the attempts at one write, and looks at its name.
pub trait Channel {
    /// Sends one attempt.
    fn send(&self, write: &Write) -> impl Future<Output = Result<Receipt>>;

    /// Waits until the next attempt is due, or returns `error` if there is none.
    fn wait(&mut self, error: Error) -> impl Future<Output = Result<()>>;

    /// The head of the name.
    fn head(&self) -> impl Future<Output = Result<Option<Remote>>>;

    /// The live versions of the name.
    fn versions(&self) -> impl Future<Output = Result<Vec<VersionInfo>>>;

    /// The name's last version, if that was deleted or moved and history still has it. An error means that this is unknown.
    fn last_removed(&self) -> impl Future<Output = Result<Option<Remote>>> {
        async { Ok(None) }
    }

    /// Whether a version has the bytes that are being written. A channel that cannot compare them trusts the id.
    fn has_our_bytes(&self, write: &Write, _version: &Remote) -> impl Future<Output = Result<bool>> {
        async { Ok(write.marked_size.is_some()) }
    }

    /// What became of the attempt that failed with `error`.
    fn effect(error: &Error) -> Effect {
        error.effect()
    }
}

/// The journal of one write. A caller that tries again later keeps it, and a mount stores it with its spool.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Attempts {
    /// The attempts that may have been applied: their ids, and the sizes of what they wrote.
    unanswered: Vec<(String, u64)>,
    /// The id of an attempt that was refused. The next one reuses it, and so resumes its multipart upload.
    unused: Option<String>,
    /// The digits with which the ids of all further attempts begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    series: Option<String>,
}

pub struct SuccessfulWrite {
    /// The answer to its last attempt.
    pub receipt: Receipt,
    /// The earlier attempts that were never answered.
    pub strays: Vec<Attempt>,
}

impl Attempts {
    /// Sends `write` as often as it takes. Afterwards it has the base and the attributes of the last attempt.
    ///
    /// # Errors
    /// One that [`is_outdated`] if another client has written the name, or what the channel gives up on.
    pub async fn settle<C: Channel>(
        &mut self,
        write: &mut Write,
        channel: &mut C,
    ) -> Result<SuccessfulWrite> {
        let began = Instant::now();
        let mut ids = Vec::new();
        let mut races = 0;
        let is_unconditional = write.condition() == Condition::None;
        loop {
            ids.push(self.begin(write)?);
            let error = match channel.send(write).await {
                Ok(receipt) => {
                    self.unanswered.pop();
                    // The series includes this attempt, which is no stray.
                    self.unanswered.retain(|(id, _)| Some(id) != self.series.as_ref());
                    let strays = self.take(|id| ids.iter().any(|ours| ours == id).then_some(receipt.cid));
                    return Ok(SuccessfulWrite { receipt, strays });
                }
                Err(error) => error,
            };
            if C::effect(&error) == Effect::NotApplied {
                self.unused = self.unanswered.pop().map(|(id, _)| id);
            }
            if is_outdated(&error) {
                races += 1;
                if races > MAX_RACES || !self.rebase(write, channel, is_unconditional).await? {
                    return Err(error);
                }
                continue;
            }
            channel.wait(error).await?;
            if write.condition() == Condition::None && !self.are_refused() {
                write.base = Base::Condition(self.condition_for_retry(write, channel, began).await?);
            }
            if write.condition() == Condition::Absent && !self.are_refused() {
                self.check_not_removed(write, channel, began).await?;
            }
        }
    }

    /// Makes the ids of all further attempts begin alike. A journal that is saved now need not be saved before each attempt.
    pub fn begin_series(&mut self) {
        if self.series.is_none() {
            self.series = Some(random_id()[..SERIES_DIGITS].to_owned());
            self.unused = None;
        }
    }

    /// Continues a saved series, of which any attempt may have stored `size` bytes since.
    pub fn resume_series(&mut self, size: u64) {
        self.unanswered.extend(self.series.clone().map(|series| (series, size)));
    }

    /// Whether the cluster certainly has nothing of the attempts so far.
    pub fn are_refused(&self) -> bool {
        self.unanswered.is_empty()
    }

    /// Gives the write up, and returns the attempts that may still surface.
    pub fn abandon(&mut self) -> Vec<Attempt> {
        self.take(|_| None)
    }

    /// Records an attempt before it is sent, because its future may be dropped. Returns its id.
    fn begin(&mut self, write: &mut Write) -> Result<String> {
        let series = self.series.as_deref().unwrap_or_default();
        let id = self.unused.take().unwrap_or_else(|| format!("{series}{}", &random_id()[series.len()..]));
        if write.marked_size.is_some() {
            write.attributes.remove(ATTEMPT);
            write.attributes.insert(ATTEMPT, id.as_str())?;
        }
        self.unanswered.drain(..self.unanswered.len().saturating_sub(MAX_UNANSWERED));
        self.unanswered.push((id.clone(), write.marked_size.unwrap_or(0)));
        Ok(id)
    }

    fn take(&mut self, root_of: impl Fn(&str) -> Option<ChunkId>) -> Vec<Attempt> {
        let unanswered = std::mem::take(self).unanswered;
        unanswered.into_iter().map(|(id, size)| Attempt { root: root_of(&id), id, size }).collect()
    }

    /// After a failed condition: bases the write on the current head, if it may replace that. Returns whether it may.
    async fn rebase(
        &self,
        write: &mut Write,
        channel: &impl Channel,
        is_unconditional: bool,
    ) -> Result<bool> {
        if matches!(write.base, Base::Condition(_)) && self.are_refused() {
            return Ok(false);
        }
        let Some(head) = channel.head().await? else {
            // A key that may write but not read finds no head, however often it looks.
            return Ok(matches!(write.base, Base::Content(None)));
        };
        if self.wrote(write, channel, &head).await? {
            // A concurrent version beside ours may be one whose writer was told that it has won.
            if !is_unconditional && self.has_rival(write, channel, &head).await? {
                return Ok(false);
            }
        } else {
            let Base::Content(Some(base)) = &write.base else { return Ok(false) };
            if base.root != head.root || base.meta().kind != head.meta().kind {
                return Ok(false);
            }
            keep_their_mode(&mut write.attributes, base, &head)?;
        }
        write.base = match write.base {
            Base::Condition(_) => Base::Condition(condition_of(Some(&head))),
            Base::Content(_) => Base::Content(Some(Box::new(head))),
        };
        Ok(true)
    }

    /// The condition under which an unconditional write is repeated. Without one, it could undo a later write.
    async fn condition_for_retry(
        &self,
        write: &Write,
        channel: &impl Channel,
        began: Instant,
    ) -> Result<Condition> {
        let Some(head) = channel.head().await? else { return Ok(Condition::Absent) };
        if !is_older(&head, began) && !self.wrote(write, channel, &head).await? {
            bail!("another client has written {} meanwhile", head.name);
        }
        Ok(condition_of(Some(&head)))
    }

    /// Fails if an attempt was stored, and another client has removed it since. The next attempt would bring it back.
    async fn check_not_removed(&self, write: &Write, channel: &impl Channel, began: Instant) -> Result<()> {
        if let Some(removed) = channel.last_removed().await?
            && !is_older(&removed, began)
            && self.wrote(write, channel, &removed).await?
        {
            bail!("another client has removed {} meanwhile", removed.name);
        }
        Ok(())
    }

    /// Whether a version is one of the unanswered attempts.
    async fn wrote(&self, write: &Write, channel: &impl Channel, version: &Remote) -> Result<bool> {
        let may_be_ours = match write.marked_size {
            Some(_) => self.has_attempt_id(&version.attributes, version.size),
            None => !self.are_refused(),
        };
        Ok(may_be_ours && channel.has_our_bytes(write, version).await?)
    }

    fn has_attempt_id(&self, attributes: &Attributes, size: u64) -> bool {
        self.unanswered.iter().any(|(id, sent)| has_attempt_id(attributes, id) && size == *sent)
    }

    /// Whether the name has gained a version of another client beside `ours`.
    async fn has_rival(&self, write: &Write, channel: &impl Channel, ours: &Remote) -> Result<bool> {
        if ours.conflicts == 0 {
            return Ok(false);
        }
        let is_ours = |version: &&VersionInfo| match write.marked_size {
            Some(_) => self.has_attempt_id(&version.attributes, version.size),
            None => version.cid == ours.root,
        };
        let known = match &write.base {
            Base::Content(Some(base)) => base.conflicts,
            _ => 0,
        };
        Ok(channel.versions().await?.iter().filter(|version| !is_ours(version)).count() > known)
    }
}

impl Write {
    pub fn condition(&self) -> Condition {
        match &self.base {
            Base::Condition(condition) => condition.clone(),
            Base::Content(base) => condition_of(base.as_deref()),
        }
    }
}

/// Whether a name no longer holds what a request expected of it.
pub fn is_outdated(error: &Error) -> bool {
    matches!(error.status(), Some(404 | 412))
}

/// 16 random hex digits.
pub fn random_id() -> String {
    format!("{:016x}", RandomState::new().hash_one(Instant::now()))
}

/// Whether a version was certainly written before `moment`.
fn is_older(version: &Remote, moment: Instant) -> bool {
    version.age.is_some_and(|age| age > moment.elapsed() + AGE_MARGIN)
}

/// The condition that a name's head is still this one. No head matches a version that the node did not name.
fn condition_of(head: Option<&Remote>) -> Condition {
    head.map_or(Condition::Absent, |head| Condition::Is(head.version.clone().unwrap_or_default()))
}

/// Keeps a mode that another client has given the file, unless this write changes the mode too.
fn keep_their_mode(attributes: &mut Attributes, base: &Remote, head: &Remote) -> Result<()> {
    let ours = FileMeta::of(attributes).mode;
    if base.meta().mode.is_none_or(|before| Some(before) == ours) {
        FileMeta { mode: head.meta().mode, ..FileMeta::default() }.write(attributes)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
