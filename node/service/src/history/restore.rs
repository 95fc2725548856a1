//! Restores files and folders from history ([`kepler_records::history::restore`]).
//!
//! A restore keeps no record of its progress. It runs while its client listens, and the client repeats it on another node if
//! this one fails. It first marks a restore point, so that thinning keeps what it ends and it can be undone.

use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use kepler_api::{RestoreAction, RestoreCounts, RestoreLine};
use kepler_base::tasks::Tasks;
use kepler_catalog::seen::Seen;
use kepler_records::history::as_of::{Doubt, Point, State};
use kepler_records::history::restore::Change;
use kepler_records::history::thinning::RestorePoint;
use kepler_records::history::trail::previous;
use kepler_records::history::{Folder, as_of};
use kepler_records::procedure::{CallError as _, ErrorKind};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_records::sharing::{Participant, SharedFolder};
use kepler_store::{NameHistory, Select};
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot, Version, head};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};

use super::History;
use super::reader::{HistoryError, HistoryReader, Moment, trash_of};
use super::restore_room::RestoreRoom;
use crate::people::keys::SharedFolders;
use crate::storage::{Past, Procedures, Runner, Storage, Writer};
use crate::{ReadError, WriteError};

/// Names that are restored at the same time, so that their writes share commits and round trips.
const AT_ONCE: usize = 128;

/// The time between two progress lines.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// Lines that are buffered for a client.
const BUFFERED_LINES: usize = 64;

/// The past versions of a name in which its previous version is looked for.
const RECENT_RECORDS: usize = 256;

/// The lines of a restore.
pub type RestoreStream = Pin<Box<dyn Stream<Item = RestoreLine> + Send + Sync>>;

#[derive(Clone, Debug)]
pub struct Restore {
    pub subject: Subject,
    /// A time or a snapshot's name.
    pub as_of: Option<String>,
    /// The file or folder to restore to without replacing or deleting anything. It may be the subject itself.
    pub to: Option<Name>,
    pub dry_run: bool,
}

#[derive(Clone, Debug)]
pub enum Subject {
    /// A file, in this version if one is given.
    File(Name, Option<Dot>),
    /// The names in a folder; only those after this one if it is given.
    Folder(Folder, Option<Name>),
}

pub struct Restorer {
    tasks: Tasks,
    shared_folders: Arc<SharedFolders>,
    past: Arc<Past>,
    history: Arc<History>,
    reader: Arc<HistoryReader>,
    procedures: Arc<Procedures>,
    writer: Arc<Writer>,
}

/// What all names of a folder's restore share.
struct FolderRestore {
    folder: Folder,
    /// `None` undeletes.
    moment: Option<Moment>,
    to: Option<Name>,
    dry_run: bool,
    /// The writes that were known at the start. Later ones are not undone.
    seen: Seen,
    by: Option<CallerId>,
    access: Arc<HistoryAccess>,
    /// The shared folders in it that exist, and the deleted ones that come back with their markers.
    shared: Vec<SharedFolder>,
    /// Until it is reserved, changes are only planned.
    room: OnceLock<RestoreRoom>,
}

/// A change that was made or would be.
struct RestoreChange {
    action: RestoreAction,
    name: Name,
    version: Dot,
    size: u64,
    /// What the name has afterwards.
    content: Option<Content>,
}

impl RestoreChange {
    fn of(change: &Change) -> Self {
        let Version { dot, content, .. } = change.version();
        let size = content.as_ref().map_or(0, |content| content.size);
        let content = content.clone().filter(|_| change.action() != RestoreAction::Delete);
        Self { action: change.action(), name: change.name().clone(), version: *dot, size, content }
    }

    fn into_line(self) -> RestoreLine {
        let Self { action, name, version, size, .. } = self;
        RestoreLine::Change { action, name, version: version.to_string(), size }
    }
}

/// The result for one name.
enum Outcome {
    Changed(Box<RestoreChange>),
    /// It is as wanted.
    Unchanged,
    /// It is neither wanted nor there, or history cannot tell what is wanted.
    Absent,
}

impl Restorer {
    pub fn new(
        storage: &Storage,
        shared_folders: Arc<SharedFolders>,
        history: Arc<History>,
        reader: Arc<HistoryReader>,
    ) -> Self {
        let Storage { handles, past, procedures, writer, .. } = storage.clone();
        Self { tasks: handles.tasks, shared_folders, past, history, reader, procedures, writer }
    }

    /// Restores a file, or starts to restore a folder. Only the versions that `access` sees count.
    pub async fn restore(
        self: &Arc<Self>,
        restore: Restore,
        access: Arc<HistoryAccess>,
        by: Option<CallerId>,
    ) -> Result<RestoreStream, HistoryError> {
        let Restore { subject, as_of, to, dry_run } = restore;
        // It needs a majority: a node that lacks a past version would take its file for a new one.
        let seen = self.past.seen().await?;
        let prefix = match &subject {
            Subject::File(name, _) => name.as_str(),
            Subject::Folder(folder, _) => folder.as_str(),
        };
        let moment = match as_of {
            Some(text) => Some(self.reader.resolve(prefix, &text, access.clone()).await?),
            None => None,
        };
        let at = self.writer.mark_time();
        let started =
            RestoreLine::Started { at, as_of: moment.as_ref().map(|moment| moment.as_of.token.clone()) };
        let (folder, after) = match subject {
            Subject::Folder(folder, after) => (folder, after),
            Subject::File(name, version) => {
                let history = self.reader.of_name(&name, None, RECENT_RECORDS, &access).await?;
                let (wanted, doubt) = self.find(&history, version, moment.as_ref(), &access).await?;
                let change = match to {
                    Some(to) => self.plan_elsewhere(to, &wanted).await?,
                    None => Change::plan(name.clone(), &history.live, Some(&wanted)),
                };
                let mut counts = RestoreCounts::default();
                let inexact = doubt.map(|doubt| report(name, doubt, &mut counts));
                let lines = self.restore_file(change, counts, dry_run, at, by).await?;
                let lines = std::iter::once(started).chain(inexact).chain(lines);
                return Ok(Box::pin(stream::iter(lines)));
            }
        };
        self.check_folder(&folder, moment.as_ref()).await?;
        if to.is_none() && !dry_run {
            let point =
                RestorePoint { by: by.clone(), back_to: moment.as_ref().map(|moment| moment.as_of.time) };
            self.history.policies.mark_restore_point(folder.as_str(), at, &point).await?;
            if let Some(moment) = &moment {
                // A name whose history the caller does not see gets no files back.
                let time = moment.as_of.time;
                self.shared_folders
                    .undo_moves(folder.as_str(), time, |name| access.reaches(name, time))
                    .boxed()
                    .await?;
            }
        }
        let shared = self.shared_folders(&folder).boxed().await?;
        let restore = Arc::new(FolderRestore {
            folder,
            moment,
            to,
            dry_run,
            seen,
            by,
            access,
            shared,
            room: OnceLock::new(),
        });
        let (sender, mut receiver) = mpsc::channel(BUFFERED_LINES);
        let this = self.clone();
        self.tasks.spawn(async move {
            if let Some(last) = this.restore_folder(restore, after, &sender).await {
                let _ = sender.send(last).await;
            }
        });
        Ok(Box::pin(stream::iter([started]).chain(stream::poll_fn(move |cx| receiver.poll_recv(cx)))))
    }

    /// The version to restore of the file with this recent `history`, and why it is not exactly the wanted one.
    async fn find(
        &self,
        history: &NameHistory,
        version: Option<Dot>,
        moment: Option<&Moment>,
        access: &HistoryAccess,
    ) -> Result<(Version, Option<Doubt>), HistoryError> {
        let NameHistory { name, live, past, .. } = history;
        let trail = self.reader.trail(name, access).await?;
        let exactly = |version| State { version, doubt: None };
        let (state, missing) = match (version, moment) {
            (Some(dot), _) => {
                let mut recent =
                    live.iter().chain(past.iter().chain(trail.versions()).map(|record| &record.version));
                let wanted = match recent.find(|version| version.dot == dot) {
                    Some(version) => Some(version.clone()),
                    None => self
                        .past
                        .get(name, dot)
                        .await?
                        .filter(|past| access.sees(past))
                        .map(|record| record.version),
                };
                (exactly(wanted), format!("has no version {dot}"))
            }
            (None, Some(moment)) => {
                let mut state = self.reader.select(history, moment).await?;
                let earlier_name = trail.names_at(&moment.point).next().filter(|_| state.is_absent());
                if let Some(earlier_name) = earlier_name {
                    state = self.reader.state_at(earlier_name, moment).await?;
                }
                (state, format!("has no version as of {}", moment.as_of.token))
            }
            (None, None) if live.is_empty() && past.first().is_some_and(as_of::was_moved) => {
                let lost = past.first().filter(|last| access.has_lost(last));
                (exactly(lost.map(|last| last.version.clone())), "was moved, not deleted".to_owned())
            }
            (None, None) => {
                let wanted = previous(live, past, &trail).map(|record| record.version.clone());
                (exactly(wanted), "has no deleted or overwritten version".to_owned())
            }
        };
        match (state.version.filter(|version| !version.is_tombstone()), state.doubt) {
            (Some(wanted), doubt) => Ok((wanted, doubt)),
            (None, Some(doubt)) => Err(HistoryError::Forgotten(name.clone(), doubt)),
            (None, None) => {
                Err(HistoryError::Nothing(format!("{name} {missing}: `kepler log` lists its versions")))
            }
        }
    }

    /// The shared folders in `folder`. A deleted one counts only if no other folder has had its name since.
    async fn shared_folders(&self, folder: &Folder) -> Result<Vec<SharedFolder>, ReadError> {
        let mut found = Vec::new();
        for shared in self.shared_folders.shared_folders(|shared| shared.is_within(folder.as_str())).await? {
            let counts = match shared.latest.until {
                None => shared.is_in_use(),
                Some(deleted_at) => self.is_vacant_since(shared.name(), deleted_at).await?,
            };
            if counts {
                found.push(shared);
            }
        }
        Ok(found)
    }

    /// Gives a folder that is back the members of `deleted`. Without that, it reports if the folder had any.
    async fn restore_members(&self, name: &Name, deleted: Option<&SharedFolder>) -> Result<(), HistoryError> {
        if let Some(deleted) = deleted {
            return Ok(self.shared_folders.rebind(deleted, name.clone()).await?);
        }
        let had_members = |shared: &SharedFolder| {
            shared.name() == name && shared.members.values().any(Participant::has_access)
        };
        if self.shared_folders.shared_folders(had_members).await?.is_empty() {
            return Ok(());
        }
        let why =
            "it is back without its members, because files were put there after its deletion: share it again";
        Err(HistoryError::Nothing(why.to_owned()))
    }

    async fn is_vacant_since(&self, folder: &Name, time: UnixMillis) -> Result<bool, ReadError> {
        let mut names = self.reader.names(folder.as_str(), None, Select::All).boxed();
        while let Some(NameHistory { live, past, .. }) = names.next().await.transpose()? {
            if !live.is_empty()
                || past.iter().any(|past| past.version.created_at > time && !past.version.is_tombstone())
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn plan_elsewhere(&self, to: Name, wanted: &Version) -> Result<Option<Change>, WriteError> {
        let there = self.past.of_name(&to, Select::All, None, 1).await?.live;
        Ok(Change::plan_elsewhere(to, &there, wanted)?)
    }

    async fn restore_file(
        &self,
        change: Option<Change>,
        mut counts: RestoreCounts,
        dry_run: bool,
        at: UnixMillis,
        by: Option<CallerId>,
    ) -> Result<Vec<RestoreLine>, WriteError> {
        let Some(change) = change else {
            return Ok(vec![RestoreLine::Total { counts: RestoreCounts { unchanged: 1, ..counts } }]);
        };
        let changed = RestoreChange::of(&change);
        if !dry_run {
            if changed.action == RestoreAction::Replace {
                let point = RestorePoint { by: by.clone(), back_to: Some(UnixMillis(0)) };
                self.history.policies.mark_restore_point(changed.name.as_str(), at, &point).await?;
            }
            let mut plan = self.history.restore_rooms.plan(changed.name.as_str()).await?;
            plan.add(changed.name.clone(), changed.content.clone()).await?;
            self.apply(change, by, &plan.reserve().await?).await?;
        }
        counts.count(changed.action, changed.size);
        Ok(vec![changed.into_line(), RestoreLine::Total { counts }])
    }

    /// Refuses a folder of which there is nothing to restore. Restoring it to before it existed would only delete it, which
    /// is meant only if that undoes a restore.
    async fn check_folder(&self, folder: &Folder, moment: Option<&Moment>) -> Result<(), HistoryError> {
        let missing = match moment {
            Some(moment) if self.reader.had_names(folder.as_str(), moment).await? => {
                return Ok(());
            }
            Some(Moment { point: Point::Time(time), .. })
                if self.history.policies.began_restore(folder.as_str(), *time).await? =>
            {
                return Ok(());
            }
            Some(Moment { as_of, .. }) => format!(
                "folder {folder} had no files as of {}: if it was renamed since, `kepler log` on a file shows its old name",
                as_of.token
            ),
            None if !self.past.is_on().await? => return Err(HistoryError::Off),
            None => match pin!(self.reader.names(folder.as_str(), None, Select::All)).next().await {
                Some(first) => return Ok(first.map(drop)?),
                None => format!("there is no folder {folder}, and none in history"),
            },
        };
        Err(HistoryError::Nothing(missing))
    }

    /// Restores the names after `after` and reports on them in order. Returns the last line, unless the client has left.
    async fn restore_folder(
        &self,
        restore: Arc<FolderRestore>,
        mut after: Option<Name>,
        lines: &mpsc::Sender<RestoreLine>,
    ) -> Option<RestoreLine> {
        let stopped = |problem, code: Option<&str>| {
            Some(RestoreLine::Stopped { problem, code: code.map(str::to_owned) })
        };
        let prefix = restore.folder.as_str();
        let undeletes = restore.moment.is_none();
        let total = match self.past.count_names(prefix, undeletes).await {
            Ok(total) => total,
            Err(error) => return stopped(error.to_string(), None),
        };
        let select = if undeletes { trash_of(&restore.access) } else { Select::All };
        let start = after.as_ref().map(Name::to_string);
        let reserving = self.reserve_room(&restore, start.clone(), select.clone()).boxed();
        let restoring = self.reader.names(prefix, start, select).map(|history| async {
            let history = history?;
            Ok::<_, WriteError>((history.name.clone(), self.restore_name(&restore, history).await))
        });
        let refusal = reserving.map(|reserved| stream::iter(reserved.err().map(Err))).flatten_stream();
        let mut outcomes = pin!(refusal.chain(restoring.buffered(AT_ONCE)));
        let mut ticks = tokio::time::interval_at(Instant::now() + PROGRESS_EVERY, PROGRESS_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut done = 0;
        let mut counts = RestoreCounts::default();
        loop {
            let next = tokio::select! {
                biased;
                () = lines.closed() => return None,
                _ = ticks.tick() => {
                    let progress = RestoreLine::Progress { done, total: total.max(done), after: after.clone(), counts };
                    // A client that is slow to read misses one.
                    let _ = lines.try_send(progress);
                    continue;
                }
                next = outcomes.next() => next,
            };
            let (name, outcome) = match next {
                None => return Some(RestoreLine::Total { counts }),
                Some(Err(error)) => return stopped(error.to_string(), error.code()),
                Some(Ok(next)) => next,
            };
            if let Ok((_, Some(doubt))) = outcome {
                lines.send(report(name.clone(), doubt, &mut counts)).await.ok()?;
            }
            match outcome.map(|(outcome, _)| outcome) {
                Ok(Outcome::Absent) => {}
                Ok(Outcome::Unchanged) => counts.unchanged += 1,
                Ok(Outcome::Changed(changed)) => {
                    counts.count(changed.action, changed.size);
                    if restore.dry_run {
                        lines.send(changed.into_line()).await.ok()?;
                    }
                }
                Err(error) if stops_all(&error) => return stopped(format!("{name}: {error}"), code(error)),
                Err(error) => {
                    counts.failed += 1;
                    let problem = problem(&error);
                    let code = code(error).map(str::to_owned);
                    let line = RestoreLine::Failed { name: name.clone(), problem, older: false, code };
                    lines.send(line).await.ok()?;
                }
            }
            (done, after) = (done + 1, Some(name));
        }
    }

    /// Plans the changes to the names after `after`, and reserves room in quotas for them.
    async fn reserve_room(
        &self,
        restore: &FolderRestore,
        after: Option<String>,
        select: Select,
    ) -> Result<(), WriteError> {
        if restore.dry_run {
            return Ok(());
        }
        let target = restore.to.as_ref().map_or(restore.folder.as_str(), Name::as_str);
        let mut plan = self.history.restore_rooms.plan(target).await?;
        let mut names = self.reader.names(restore.folder.as_str(), after, select).boxed();
        while plan.has_quota()
            && let Some(history) = names.next().await
        {
            // The restore itself reports the names that fail.
            if let Ok((Outcome::Changed(changed), _)) = self.restore_name(restore, history?).await {
                plan.add(changed.name, changed.content).await?;
            }
        }
        _ = restore.room.set(plan.reserve().await?);
        Ok(())
    }

    /// Restores one name of a folder. Also returns why it did not get its exact state.
    async fn restore_name(
        &self,
        restore: &FolderRestore,
        history: NameHistory,
    ) -> Result<(Outcome, Option<Doubt>), HistoryError> {
        let mut state = match &restore.moment {
            None => State { version: history.head().cloned(), doubt: None },
            Some(moment) => self.reader.select(&history, moment).await?,
        };
        if let Some(Moment { point, .. }) = &restore.moment
            && state.is_absent()
            && restore.to.is_none()
            && !history.live.is_empty()
        {
            state.doubt = self.doubt_about_deleting(&history, &restore.folder, point).await?;
        }
        // If `to` lies in the folder and the time is slightly ahead, the scan meets the restore's own copies.
        state.version.take_if(|wanted| restore.to.is_some() && !restore.seen.contains(&wanted.dot));
        let NameHistory { name, live, .. } = history;
        let change = match (&restore.to, &state.version) {
            (Some(_), None) => None,
            (Some(to), Some(wanted)) => {
                let to = format!("{to}{}", &name.as_str()[restore.folder.as_str().len()..]);
                self.plan_elsewhere(to.parse().map_err(WriteError::from)?, wanted).await?
            }
            (None, _) => Change::plan_for(name, &live, &state),
        };
        let Some(change) = change else {
            return Ok((
                if state.version.is_some() { Outcome::Unchanged } else { Outcome::Absent },
                state.doubt,
            ));
        };
        let shared = restore.shared.iter().find(|shared| shared.name() == change.name());
        // Its members would lose the folder with its marker.
        if shared.is_some_and(SharedFolder::exists) {
            return Ok((Outcome::Unchanged, None));
        }
        change.check_seen(&restore.seen).map_err(WriteError::from)?;
        let changed = RestoreChange::of(&change);
        if let Some(room) = restore.room.get() {
            self.apply(change, restore.by.clone(), room).await?;
            if changed.name.is_folder() && changed.action == RestoreAction::Create && restore.to.is_none() {
                self.restore_members(&changed.name, shared).boxed().await?;
            }
        }
        Ok((Outcome::Changed(Box::new(changed)), state.doubt))
    }

    /// Why a file must stay although its name had none at `point`.
    async fn doubt_about_deleting(
        &self,
        history: &NameHistory,
        folder: &Folder,
        point: &Point,
    ) -> Result<Option<Doubt>, ReadError> {
        let NameHistory { name, live, past, more, .. } = history;
        let trail = self.past.trail(name, |_| true).await?;
        let first = match head(live) {
            Some(head) if *more => self.past.get(name, head.file()).await?,
            _ => None,
        };
        let own = live.iter().chain(past.iter().chain(&first).map(|past| &past.version));
        let unknown = trail.doubt_about_origin(own, folder, point);
        Ok(trail.doubt_about_deleting(folder, point).or(unknown))
    }

    async fn apply(
        &self,
        change: Change,
        by: Option<CallerId>,
        room: &RestoreRoom,
    ) -> Result<(), WriteError> {
        let procedures = self.procedures.clone();
        let is_admitted = room.covers(change.name());
        let runner = Runner { by, is_admitted, ..Runner::default() };
        self.writer.detached(async move { procedures.run_as(change.apply(), runner).await }).await
    }
}

/// Counts a name that does not get its exact state, and returns the line that says so.
fn report(name: Name, doubt: Doubt, counts: &mut RestoreCounts) -> RestoreLine {
    let older = matches!(doubt, Doubt::Older(_));
    *(if older { &mut counts.older } else { &mut counts.failed }) += 1;
    RestoreLine::Failed { name, problem: doubt.to_string(), older, code: None }
}

/// Whether the following names would fail too, so that the client had better try another node.
fn stops_all(error: &HistoryError) -> bool {
    match error {
        HistoryError::Write(WriteError::NotReady(_) | WriteError::Stalled { .. })
        | HistoryError::Write(WriteError::Read(ReadError::NotReady(_))) => true,
        HistoryError::Write(error) => matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown),
        _ => false,
    }
}

fn code(error: HistoryError) -> Option<&'static str> {
    match error {
        HistoryError::Write(error) => error.code(),
        HistoryError::Read(error) => WriteError::Read(error).code(),
        _ => None,
    }
}

fn problem(error: &HistoryError) -> String {
    match error {
        HistoryError::Write(WriteError::PreconditionFailed { .. }) => {
            "it changed during the restore, and was left as it is".to_owned()
        }
        error => error.to_string(),
    }
}
