//! Takes steps of one phase after a commit of their intents, and commits their results as they come.

use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use kepler_protocol::chunk::SMALL_BYTES;
use kepler_requests::{Cause, Client, ErrorExt as _};
use kepler_sync::{Action, Content, Entry, Outcome, Phase, Step};
use kepler_terminal::report::Report;
use kepler_transfer::TRANSFERS;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::Config;
use super::disk::Disk;
use super::home::Missing;
use super::receive::Receiver;
use super::send::Sender;
use super::trash::Trash;
use crate::SMALL_TRANSFERS;

/// The most steps of a batch.
const MAX_STEPS: usize = 512;

/// A batch takes no further transfer once it has this size.
const MAX_BYTES: u64 = 256 << 20;

/// How long a result may wait for its commit. After a crash, an edit of a download that was not recorded is a conflict.
const COMMIT_WITHIN: Duration = Duration::from_secs(1);

/// Steps under way at once. Each holds up to four descriptors, and macOS allows 256 by default.
const AT_ONCE: usize = if cfg!(target_os = "macos") { SMALL_TRANSFERS / 2 } else { SMALL_TRANSFERS };

/// Orders the transfers so that few changes wait long: small files before large ones, and edits before new files.
pub fn prioritize(entries: &[Entry], actions: &mut [Action]) {
    let first = actions.partition_point(|action| action.phase < Phase::Transfer);
    actions[first..].sort_by_key(|action| {
        let entry = &entries[action.entry];
        let magnitude = (size(entry, action.step) >> 20).checked_ilog10();
        (magnitude, entry.base_version().is_none())
    });
}

/// How many of the first actions form a batch.
pub fn length(entries: &[Entry], actions: &[Action]) -> usize {
    let mut bytes = 0;
    let fits = |action: &&Action| {
        let has_room = bytes < MAX_BYTES;
        bytes += size(&entries[action.entry], action.step);
        has_room && action.phase == actions[0].phase
    };
    actions.iter().take(MAX_STEPS).take_while(fits).count()
}

pub struct Batch<'a> {
    pub client: &'a Client,
    pub config: &'a Config,
    pub disk: Disk<'a>,
    pub writer: &'a str,
    pub entries: &'a [Entry],
}

impl Batch<'_> {
    /// Returns the actions that had an effect or failed. An error that all others would share ends the batch.
    pub async fn run(
        &self,
        actions: &[Action],
        report: &mut Report<'_>,
    ) -> Result<Vec<(Action, Result<()>)>> {
        let state = self.disk.state;
        let intents = state.begin()?;
        for action in actions {
            state.update(&self.entries[action.entry].path, |entry| entry.begin(action.step))?;
            if let Step::Move { from } = action.step {
                state.update(&self.entries[from].path, |entry| entry.begin(Step::DeleteRemote))?;
            }
        }
        intents.commit()?;
        let results = state.begin()?;
        let taken = self.take(actions, report).await;
        self.disk.sync()?;
        results.commit()?;
        taken
    }

    async fn take(&self, actions: &[Action], report: &mut Report<'_>) -> Result<Vec<(Action, Result<()>)>> {
        let (Self { client, config, disk, writer, entries }, bar) = (self, &report.bar.clone());
        let sender = Sender { client, config, disk, writer, bar };
        let receiver = Receiver { client, config, disk, trash: Trash::new(disk.home, disk.state), bar };
        let large_files = Semaphore::new(TRANSFERS);
        let perform = async |action: Action| {
            let entry = &entries[action.entry];
            let is_large = size(entry, action.step) > SMALL_BYTES as u64;
            let _turn = if is_large { Some(large_files.acquire().await?) } else { None };
            Ok(Some(match action.step {
                Step::CheckHistory => sender.check_history(entry).await?,
                Step::SplitConflicts => sender.split_conflicts(entry).await?,
                Step::Upload => sender.upload(entry).await?,
                Step::Move { from } => sender.rename(&entries[from], entry).await?,
                Step::DeleteRemote => sender.delete(entry).await?,
                Step::KeepBoth => receiver.keep_both(entry).await?,
                Step::Download => receiver.download(entry).await?,
                Step::SetMode => receiver.set_mode(entry)?,
                Step::DeleteLocal => return receiver.delete(entry).await,
            }))
        };
        let at_once = if actions.iter().any(|action| action.phase.is_sequential()) { 1 } else { AT_ONCE };
        let running = futures::stream::iter(actions).map(|action| async {
            match Box::pin(perform(*action)).await {
                Err(error) if self.is_shared(&error).await => Err(error),
                result => Ok((*action, result)),
            }
        });
        let (mut running, mut taken) = (pin!(running.buffer_unordered(at_once)), Vec::new());
        let mut commit_at = Instant::now() + COMMIT_WITHIN;
        loop {
            let Ok(next) = timeout_at(commit_at, running.next()).await else {
                disk.sync()?;
                disk.state.commit_so_far()?;
                commit_at = Instant::now() + COMMIT_WITHIN;
                continue;
            };
            let Some((action, result)) = next.transpose()? else { break };
            match result {
                Ok(None) => {}
                Ok(Some(outcome)) => {
                    self.record(action, outcome, report)?;
                    taken.push((action, Ok(())));
                }
                Err(error) => {
                    self.record_failure(action, &error)?;
                    taken.push((action, Err(error)));
                }
            }
        }
        Ok(taken)
    }

    /// Whether the other steps would fail too. A damaged file looks like an outage, and must not hold them up.
    async fn is_shared(&self, error: &anyhow::Error) -> bool {
        if Cause::of(error) == Cause::Unavailable {
            return !matches!(self.client.changes(&self.config.prefix, None, false).await, Ok((_, true)));
        }
        error.status() == Some(401) || error.is::<Missing>() || error.is::<rusqlite::Error>()
    }

    fn record_failure(&self, action: Action, error: &anyhow::Error) -> Result<()> {
        // An upload is retried after a lost answer. So its local error or failed condition may follow an attempt that took effect.
        let may_have_effect = match error.status() {
            Some(status) => status == 412 || status >= 500 && status != 507,
            None => action.step == Step::Upload || Cause::of(error) == Cause::Unavailable,
        };
        let from = if let Step::Move { from } = action.step { Some(from) } else { None };
        for planned in from.into_iter().chain([action.entry]).map(|at| &self.entries[at]) {
            self.disk.hints.add(&planned.path);
            if !may_have_effect {
                self.disk.state.update(&planned.path, |entry| entry.withdraw(planned))?;
            }
        }
        Ok(())
    }

    fn record(&self, action: Action, outcome: Outcome, report: &mut Report<'_>) -> Result<()> {
        let (state, entry) = (self.disk.state, &self.entries[action.entry]);
        let (name, is_conflict) =
            (&entry.path, !matches!(outcome, Outcome::SameBytes | Outcome::Split { has_copies: false }));
        state.update(name, |entry| entry.finish(outcome))?;
        if action.is_deletion {
            state.note_deletion(name)?;
        }
        let (side, verb, place) = match action.step {
            Step::Upload | Step::DeleteRemote => ("remote", "sent", "in the store"),
            _ => ("local", "fetched", "here"),
        };
        match action.step {
            Step::Upload | Step::Download | Step::SetMode => {
                let size = size(entry, action.step);
                let line = json!({ "type": "written", "side": side, "name": name, "size": size });
                report.done(size, &line, |_| format!("{verb} {name}"))
            }
            Step::DeleteRemote | Step::DeleteLocal => {
                let line = json!({ "type": "deleted", "side": side, "name": name });
                report.deleted(&line, |_| format!("deleted {name} {place}"))
            }
            Step::Move { from } => {
                let from = &self.entries[from].path;
                state.update(from, |entry| entry.finish(Outcome::Gone))?;
                let line = json!({ "type": "moved", "from": from, "name": name });
                report.done(0, &line, |_| format!("moved {from} to {name}"))
            }
            Step::KeepBoth | Step::SplitConflicts if is_conflict => {
                let line = json!({ "type": "conflict", "name": name });
                report.line(&line, |_| format!("conflict in {name}: both versions are kept"))
            }
            Step::KeepBoth | Step::SplitConflicts | Step::CheckHistory => Ok(()),
        }
    }
}

/// The size of the file that a step transfers.
fn size(entry: &Entry, step: Step) -> u64 {
    match (step, entry.local_content(), entry.remote_content()) {
        (Step::Upload, Some(Content::File { size, .. }), _)
        | (Step::Download, _, Some(Content::File { size, .. })) => *size,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::ChunkId;
    use kepler_sync::Local;

    use super::*;

    #[test]
    fn small_files_go_first_and_batches_are_capped() {
        let new_file = |size| {
            let (mut entry, content) = (Entry::default(), Content::File { cid: ChunkId::LEAST, size });
            entry.local = Some(Local { content, mode: None, stamp: String::new(), recent_cid: None });
            entry
        };
        let entries: Vec<_> = [MAX_BYTES; 2].into_iter().chain([1; MAX_STEPS + 1]).map(new_file).collect();
        let upload = |entry| Action { entry, step: Step::Upload, phase: Phase::Transfer, is_deletion: false };
        let mut actions: Vec<_> = (0..entries.len()).map(upload).collect();
        prioritize(&entries, &mut actions);
        assert_eq!(
            [0, MAX_STEPS, MAX_STEPS + 2].map(|at| length(&entries, &actions[at..])),
            [MAX_STEPS, 2, 1]
        );
    }
}
