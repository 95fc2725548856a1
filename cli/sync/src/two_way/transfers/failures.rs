//! The steps that have failed. One is not tried again until its entry changes, or until a retry.

mod room;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::time::{Duration, Instant};

use kepler_local::platform::names::NameTaken;
use kepler_requests::{Cause, Effect, ErrorExt as _};
use kepler_sync::{Action, Busy, Content, Entry, Step, Task, growth};
use kepler_terminal::report::is_disk_full;

use self::room::{Limit, RoomQueue};

/// How long a deleted file may still seem to exist under another spelling. FUSE caches names for a second.
const NAME_CACHED_FOR: Duration = Duration::from_millis(1_500);

/// At most one for each entry of the last plan.
#[derive(Default)]
pub struct Failures {
    by_path: BTreeMap<String, FailedStep>,
    /// The folders that could not be moved as a whole.
    refused_moves: BTreeSet<String>,
    /// When the last local file or folder was deleted.
    deleted_at: Option<Instant>,
    /// Whether room was made in the store since the last plan.
    has_freed_room: bool,
    awaiting_room: BTreeMap<Limit, RoomQueue>,
}

struct FailedStep {
    attempt: String,
    message: String,
    /// The old path, if the step is the move of a folder.
    unmoved_folder: Option<String>,
    is_move_over_quota: bool,
    is_name_taken: bool,
    /// Whether the local disk had no room for it.
    lacks_disk_room: bool,
    /// Whether the store has refused it for a permission or a quota, which will not pass by itself.
    is_refused: bool,
    awaits_nodes: bool,
    /// Its [`RoomQueue`], and its number there.
    room_refusal: Option<(Limit, u64)>,
    /// A failover, a lost race, or a name that a delete may have freed gets one more attempt.
    is_due: bool,
}

impl Failures {
    /// Their paths and messages.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.by_path.iter().map(|(path, failed)| (path, &failed.message))
    }

    /// The first path that the store has refused for a permission or a quota, and the message.
    pub fn first_refusal(&self) -> Option<(&String, &String)> {
        self.by_path
            .iter()
            .find(|(_, failed)| failed.is_refused)
            .map(|(path, failed)| (path, &failed.message))
    }

    /// Whether the change of this path was not saved because too few nodes are up.
    pub fn awaits_nodes(&self, path: &str) -> bool {
        self.by_path.get(path).is_some_and(|failed| failed.awaits_nodes)
    }

    pub fn contains(&self, path: &str) -> bool {
        self.by_path.contains_key(path)
    }

    /// Whether a quota has refused this file for its size.
    pub fn is_over_quota(&self, path: &str) -> bool {
        self.by_path.get(path).is_some_and(|failed| matches!(failed.room_refusal, Some((Limit::Quota(_), _))))
    }

    /// Whether the key may not read that quota, and no room was made since.
    pub fn is_over_hidden_quota(&self, path: &str) -> bool {
        self.by_path.get(path).is_some_and(|failed| {
            !failed.is_due && matches!(failed.room_refusal, Some((Limit::Quota(None), _)))
        })
    }

    /// Has all steps tried again, but only a few of the files that wait for room.
    pub fn retry(&mut self) {
        self.by_path.retain(|_, failed| failed.room_refusal.is_some());
        let next = self.awaiting_room.values_mut().flat_map(RoomQueue::take_next).collect();
        self.make_due(next);
    }

    /// Has files tried again for which a completed task may have made room in a quota.
    fn use_freed_room(&mut self, task: &Task) {
        if !matches!(task.step, Step::DeleteRemote | Step::Upload | Step::Move { .. }) {
            return;
        }
        let Ok(freed) = u64::try_from(-growth(task.from.as_ref().unwrap_or(&task.entry))) else { return };
        self.has_freed_room |= freed > 0;
        let quotas = self.awaiting_room.iter_mut().filter(|(limit, _)| matches!(limit, Limit::Quota(_)));
        let next = quotas.flat_map(|(_, queue)| queue.take_for(freed)).collect();
        self.make_due(next);
    }

    fn await_room(&mut self, entry: &Entry, error: &anyhow::Error) -> Option<(Limit, u64)> {
        let Content::File { size, .. } = entry.local_content()? else { return None };
        let limit = Limit::of(error)?;
        let needed = match limit {
            Limit::Quota(_) => u64::try_from(growth(entry)).unwrap_or(*size),
            Limit::Disks | Limit::History(_) => *size,
        };
        let refusal = self.queue(limit.clone()).push(entry.path.clone(), needed);
        Some((limit, refusal))
    }

    fn queue(&mut self, limit: Limit) -> &mut RoomQueue {
        self.awaiting_room.entry(limit).or_default()
    }

    fn make_due(&mut self, paths: Vec<String>) {
        for path in paths {
            self.by_path.entry(path).and_modify(|failed| failed.is_due = true);
        }
    }

    /// The paths whose names were taken on the disk.
    pub fn taken_names(&self) -> impl Iterator<Item = &str> {
        self.by_path.iter().filter(|(_, failed)| failed.is_name_taken).map(|(path, _)| path.as_str())
    }

    /// The old and the new paths of the folders whose move has failed, and will be tried again.
    pub fn unmoved_folders(&self) -> impl Iterator<Item = &String> {
        self.by_path.iter().filter_map(|(to, failed)| Some([failed.unmoved_folder.as_ref()?, to])).flatten()
    }

    /// The old and the new paths of the folders whose move a quota has refused.
    pub fn moves_over_quota(&self) -> impl Iterator<Item = (&String, &String)> {
        let refused = self.by_path.iter().filter(|(_, failed)| failed.is_move_over_quota);
        refused.filter_map(|(to, failed)| Some((failed.unmoved_folder.as_ref()?, to)))
    }

    pub fn has_refused_move(&self, folder: &str) -> bool {
        self.refused_moves.contains(folder)
    }

    /// Removes the actions that have failed before, and forgets the failures that are no longer planned.
    pub fn filter(&mut self, entries: &[Entry], actions: &mut Vec<Action>, busy: &Busy) {
        self.refused_moves.retain(|folder| entries.binary_search_by(|entry| entry.path.cmp(folder)).is_ok());
        if std::mem::take(&mut self.has_freed_room) {
            let folders = self.moves_over_quota().map(|(_, to)| to.clone()).collect();
            self.make_due(folders);
        }
        let mut before = std::mem::take(&mut self.by_path);
        self.by_path.extend(before.extract_if(.., |path, _| busy.covers(path)));
        actions.retain(|action| {
            let entry = &entries[action.entry];
            let is_same =
                before.get(&entry.path).is_some_and(|failed| failed.attempt == attempt(entry, action.step));
            let same = if is_same { before.remove_entry(&entry.path) } else { None };
            let is_due = same.as_ref().is_none_or(|(_, failed)| failed.is_due);
            self.by_path.extend(same);
            is_due
        });
        for (limit, refusal) in before.into_values().filter_map(|failed| failed.room_refusal) {
            self.queue(limit).remove(refusal);
        }
    }

    /// Waits until the names that are about to be tried again have left the kernel's cache.
    pub async fn await_freed_names(&self) {
        if let Some(deleted_at) = self.deleted_at
            && self.by_path.values().any(|failed| failed.is_name_taken && failed.is_due)
        {
            tokio::time::sleep_until((deleted_at + NAME_CACHED_FOR).into()).await;
        }
    }

    /// Notes how a task has ended.
    pub fn record(&mut self, task: &Task, error: Option<&anyhow::Error>) {
        let earlier = self.by_path.remove(&task.entry.path);
        let is_first = earlier.is_none();
        if let Some((limit, refusal)) = earlier.and_then(|failed| failed.room_refusal) {
            let queue = self.queue(limit);
            queue.remove(refusal);
            if error.is_none() {
                let next = queue.take_after_success();
                self.make_due(next);
            }
        }
        let Some(error) = error else {
            self.use_freed_room(task);
            let has_taken_old_name = task.step == Step::Download && task.from.is_some();
            if matches!(task.step, Step::DeleteLocal | Step::RenameFolder { .. }) || has_taken_old_name {
                self.by_path.retain(|_, failed| !failed.is_name_taken && !failed.lacks_disk_room);
                self.deleted_at = Some(Instant::now());
            }
            return;
        };
        if let Some(folder) = task.folder_to_split(error.failure().is_some()) {
            // Its files are moved one by one instead, and report their own failures.
            self.refused_moves.insert(folder.to_owned());
            return;
        }
        let unmoved_folder = task.from.as_ref().filter(|from| from.is_folder()).map(|from| from.path.clone());
        let message = match &unmoved_folder {
            Some(from) => format!(
                "it is not synchronized until the store moves {from} there, or you move it back: {error:#}"
            ),
            None => format!("{error:#}"),
        };
        let is_name_taken = error.is::<NameTaken>() || matches!(task.step, Step::MoveAside | Step::ClearName);
        let may_pass = is_name_taken && self.deleted_at.is_some()
            || unmoved_folder.is_some()
            || matches!(Cause::of(error), Cause::Unavailable | Cause::PreconditionFailed);
        // Failover may end at one of the nodes that are down. So may the download of a damaged file, which is a failure.
        let lacks_nodes =
            error.is_problem("no-quorum") || error.is_outage() && error.effect() == Effect::NotApplied;
        let room_refusal = self.await_room(&task.entry, error);
        let failed = FailedStep {
            room_refusal,
            attempt: attempt(&task.entry, task.step),
            message,
            is_move_over_quota: unmoved_folder.is_some() && matches!(Limit::of(error), Some(Limit::Quota(_))),
            unmoved_folder,
            is_name_taken,
            lacks_disk_room: task.step == Step::Download && is_disk_full(error),
            is_refused: matches!(error.status(), Some(403 | 507)),
            awaits_nodes: lacks_nodes && !matches!(task.step, Step::Download),
            is_due: is_first && may_pass,
        };
        self.by_path.insert(task.entry.path.clone(), failed);
    }
}

/// Equal for two attempts at the same step on the same state.
fn attempt(entry: &Entry, step: Step) -> String {
    let stamp = entry.local.as_ref().map(|it| &it.stamp);
    let version = entry.remote.as_ref().map(|it| &it.version);
    format!("{:?} {stamp:?} {version:?}", discriminant(&step))
}
