//! Restores files and folders from history ([`kepler_records::history::restore`]).
//!
//! A restore keeps no record of its progress. It runs while its client listens, and the client repeats it on another node if
//! this one fails. It first marks a restore point, so that thinning keeps what it ends and it can be undone.

mod wanted;

use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use kepler_api::{RestoreAction, RestoreCounts, RestoreLine};
use kepler_base::tasks::Tasks;
use kepler_records::history::as_of::{Doubt, Point, State};
use kepler_records::history::folder_moves::FormerPrefix;
use kepler_records::history::restore::Change;
use kepler_records::history::restore_point::{RestorePoint, UndoneChanges};
use kepler_records::history::trail::previous;
use kepler_records::history::undo::Undo;
use kepler_records::history::{Folder, as_of};
use kepler_records::previewed::PreviewedWrites;
use kepler_records::procedure::{CallError as _, ErrorKind, Failure};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_records::sharing::{Participant, SharedFolder};
use kepler_store::{NameHistory, Select};
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot, Version, head};
use tokio::sync::{OnceCell, mpsc};
use tokio::time::{Instant, MissedTickBehavior};
use tracing::warn;

use self::wanted::{ActorUndo, Wanted, WantedStates};
use super::reader::{HistoryError, HistoryReader, Moment};
use super::restore_room::RestoreRoom;
use super::trash::{Trash, TrashedFile};
use super::{History, Preview};
use crate::people::keys::SharedFolders;
use crate::storage::{Past, Procedures, Runner, Storage, Writer};
use crate::{ChangeCursor, ReadError, WriteError};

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
    /// Only this actor's changes in a folder are taken back. It needs `as_of`.
    pub actor: Option<Actor>,
    /// Names that have changed after this position of the change feed stay.
    pub unchanged_since: Option<ChangeCursor>,
}

#[derive(Clone, Debug)]
pub struct Actor {
    /// A user's name, a key's name, or key ids with commas between them.
    pub name: String,
    /// Whether the files that the actor has added are deleted.
    pub removes_added: bool,
}

/// What was looked up for a restore with its caller's permissions.
pub(crate) struct RestoreContext {
    /// Only the versions that it sees count.
    pub access: Arc<HistoryAccess>,
    pub by: Option<CallerId>,
    /// Without `unchanged_since`, all that the node knows.
    pub preview: Preview,
    /// The name under which history has a file whose folder was renamed.
    pub stored_name: Option<Name>,
    /// The keys of the actor.
    pub actor_keys: Option<Vec<CallerId>>,
}

#[derive(Clone, Debug)]
pub enum Subject {
    /// A file, in this version if one is given.
    File(Name, Option<Dot>),
    /// The names in a folder; only those after this one if it is given.
    Folder(Folder, Option<Name>),
}

impl Subject {
    /// What the restored names begin with.
    pub fn prefix(&self) -> &str {
        match self {
            Self::File(name, _) => name.as_str(),
            Self::Folder(folder, _) => folder.as_str(),
        }
    }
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
    source: RestoreSource,
    to: Option<Name>,
    dry_run: bool,
    /// Other writes are not undone.
    previewed: PreviewedWrites,
    /// Whether the client has confirmed a preview. A name that changed since is then no failure.
    has_previewed: bool,
    by: Option<CallerId>,
    /// The shared folders in it that exist, and the deleted ones that come back with their markers.
    shared: Vec<SharedFolder>,
    /// Until it is reserved, changes are only planned.
    room: OnceLock<RestoreRoom>,
}

enum RestoreSource {
    Trash(Trash),
    Past(Box<WantedStates>),
}

impl FolderRestore {
    /// The names after `after`. A file in the trash comes with only its last version.
    fn names(&self, after: Option<String>) -> BoxStream<'_, Result<NameHistory, ReadError>> {
        let with_last = |TrashedFile { name, last }| NameHistory {
            name,
            live: Vec::new(),
            past: vec![last],
            learned_at: Vec::new(),
            more: false,
        };
        match &self.source {
            RestoreSource::Trash(trash) => trash.files(after).map_ok(with_last).boxed(),
            RestoreSource::Past(wanted) => wanted.names(after),
        }
    }

    /// What its restore point says before it has finished.
    fn restore_point(&self) -> RestorePoint {
        let back_to = match &self.source {
            RestoreSource::Trash(_) => None,
            RestoreSource::Past(wanted) => Some(wanted.moment.as_of.time),
        };
        RestorePoint { by: self.by.clone(), back_to, undone: None }
    }

    fn undone(&self) -> UndoneChanges {
        match &self.source {
            RestoreSource::Past(wanted) if let Some(actor) = &wanted.actor => {
                UndoneChanges::Of(actor.undo.keys.clone())
            }
            RestoreSource::Past(_) | RestoreSource::Trash(_) => UndoneChanges::All,
        }
    }

    /// Whether it changes the folder itself.
    const fn is_in_place(&self) -> bool {
        self.to.is_none() && !self.dry_run
    }
}

/// A change that was made or would be.
struct RestoreChange {
    action: RestoreAction,
    name: Name,
    version: Dot,
    size: u64,
    /// What the name has afterwards.
    content: Option<Content>,
    /// The caller that changed the name last.
    by: Option<CallerId>,
}

impl RestoreChange {
    fn of(change: &Change, by: Option<CallerId>) -> Self {
        let Version { dot, content, .. } = change.version();
        let size = content.as_ref().map_or(0, |content| content.size);
        let content = content.clone().filter(|_| change.action() != RestoreAction::Delete);
        Self { action: change.action(), name: change.name().clone(), version: *dot, size, content, by }
    }

    fn into_line(self) -> RestoreLine {
        let Self { action, name, version, size, by, .. } = self;
        RestoreLine::Change { action, name, version: version.to_string(), size, by }
    }
}

/// The result for one name.
enum Outcome {
    Changed(Box<RestoreChange>),
    /// It is as wanted.
    Unchanged,
    /// It is neither wanted nor there, or history cannot tell what is wanted.
    Absent,
    /// Someone has changed it since the preview, or after the actor.
    Kept,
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

    /// Restores a file, or starts to restore a folder.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        restore: Restore,
        context: RestoreContext,
    ) -> Result<RestoreStream, HistoryError> {
        let moment = match &restore.as_of {
            Some(text) => {
                Some(self.reader.resolve(restore.subject.prefix(), text, context.access.clone()).await?)
            }
            None => None,
        };
        let at = self.writer.cutoff_time();
        let started =
            RestoreLine::Started { at, as_of: moment.as_ref().map(|moment| moment.as_of.token.clone()) };
        let (folder, after) = match restore.subject.clone() {
            Subject::Folder(folder, after) => (folder, after),
            Subject::File(name, version) => {
                let RestoreContext { access, by, preview, stored_name, .. } = context;
                let history = self.reader.of_name(&name, None, RECENT_RECORDS, &access).await?;
                let source = match &stored_name {
                    Some(stored) => &self.reader.of_name(stored, None, RECENT_RECORDS, &access).await?,
                    None => &history,
                };
                let (wanted, doubt) = self.find(source, version, moment.as_ref(), &access).await?;
                let is_kept = restore.unchanged_since.is_some()
                    && restore.to.is_none()
                    && !preview.writes.is_unchanged(&name, &history.live, &history.past);
                let change = match restore.to {
                    Some(to) => self.plan_elsewhere(to, &wanted).await?,
                    None => Change::plan(name.clone(), &history.live, Some(&wanted)),
                };
                let mut counts = RestoreCounts::default();
                if is_kept && change.is_some() {
                    let total = RestoreLine::Total { counts: RestoreCounts { kept: 1, ..counts } };
                    return Ok(Box::pin(stream::iter([started, RestoreLine::Kept { name }, total])));
                }
                let inexact = doubt.map(|doubt| report(name, doubt, &mut counts));
                let lines = self.restore_file(change, counts, restore.dry_run, at, by).await?;
                let lines = std::iter::once(started).chain(inexact).chain(lines);
                return Ok(Box::pin(stream::iter(lines)));
            }
        };
        let mut restore = self.prepare_folder(folder, moment, restore, context).boxed().await?;
        if restore.is_in_place() {
            let prefix = restore.folder.as_str();
            self.history.policies.mark_restore_point(prefix, at, &restore.restore_point()).await?;
            if let RestoreSource::Past(wanted) = &restore.source {
                self.move_shared_folders_back(wanted).boxed().await?;
            }
        }
        restore.shared = self.shared_folders(&restore.folder).boxed().await?;
        let (sender, mut receiver) = mpsc::channel(BUFFERED_LINES);
        let this = self.clone();
        self.tasks.spawn(async move {
            let Some(last) = this.restore_folder(&restore, after, &sender).await else { return };
            if matches!(last, RestoreLine::Total { counts } if counts.failed == 0) && restore.is_in_place() {
                this.mark_finished(&restore, at).boxed().await;
            }
            let _ = sender.send(last).await;
        });
        Ok(Box::pin(stream::iter([started]).chain(stream::poll_fn(move |cx| receiver.poll_recv(cx)))))
    }

    async fn prepare_folder(
        &self,
        folder: Folder,
        moment: Option<Moment>,
        restore: Restore,
        context: RestoreContext,
    ) -> Result<FolderRestore, HistoryError> {
        let Restore { to, dry_run, actor, unchanged_since, .. } = restore;
        let RestoreContext { access, by, preview: Preview { writes, moves }, actor_keys, .. } = context;
        let moves = Arc::new(moves);
        let source = match moment {
            None if !self.past.is_on().await? => return Err(HistoryError::Off),
            None => {
                let trash = Trash::new(self.reader.clone(), folder.as_str(), moves, access);
                // A folder that was deleted before its parent moved has names only under the parent's former one.
                if let Err(refusal) = self.check_has_names(&folder, &[]).await
                    && trash.files(None).boxed().next().await.transpose()?.is_none()
                {
                    return Err(refusal);
                }
                RestoreSource::Trash(trash)
            }
            Some(moment) => {
                let former = self.reader.former_prefixes(folder.as_str(), &moment).await?;
                match actor {
                    Some(_) => self.check_has_names(&folder, &former).await?,
                    None => self.check_had_names(&folder, former.last(), &moment).await?,
                }
                let actor = actor.zip(actor_keys).map(|(Actor { removes_added, .. }, keys)| ActorUndo {
                    undo: Undo { keys, since: moment.point.clone() },
                    removes_added,
                });
                RestoreSource::Past(Box::new(WantedStates {
                    past: self.past.clone(),
                    reader: self.reader.clone(),
                    access,
                    folder: folder.clone(),
                    moment,
                    former,
                    moves,
                    actor,
                    is_in_place: to.is_none(),
                    deleted_elsewhere: OnceCell::new(),
                }))
            }
        };
        Ok(FolderRestore {
            folder,
            source,
            to,
            dry_run,
            previewed: writes,
            has_previewed: unchanged_since.is_some(),
            by,
            shared: Vec::new(),
            room: OnceLock::new(),
        })
    }

    /// Gives the shared folders their names of that time, before their files come back there.
    async fn move_shared_folders_back(&self, wanted: &WantedStates) -> Result<(), HistoryError> {
        let WantedStates { folder, moment, access, actor, .. } = wanted;
        let time = moment.as_of.time;
        let mut moved_by_actor = Vec::new();
        if let Some(ActorUndo { undo, .. }) = actor {
            let inside =
                self.shared_folders.shared_folders(|shared| shared.is_within(folder.as_str())).await?;
            for span in inside.iter().flat_map(|shared| &shared.former) {
                let marker = self.reader.newest(&span.name).await?;
                if marker.past.first().is_some_and(|last| undo.has_ended(last)) {
                    moved_by_actor.push(marker.name);
                }
            }
        }
        // A name whose history the caller does not see gets no files back.
        let is_restored =
            |name: &Name| access.reaches(name, time) && (actor.is_none() || moved_by_actor.contains(name));
        Ok(self.shared_folders.undo_moves(folder.as_str(), time, is_restored).await?)
    }

    /// Records what the restore has taken back, so that a mass deletion is no longer listed.
    async fn mark_finished(&self, restore: &FolderRestore, at: UnixMillis) {
        let point = RestorePoint { undone: Some(restore.undone()), ..restore.restore_point() };
        if let Err(error) =
            self.history.policies.mark_restore_point(restore.folder.as_str(), at, &point).await
        {
            warn!(%error, folder = %restore.folder, "could not record that a restore has finished");
        }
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
        let mut visible = self.past.visible_to(access);
        let trail = visible.trail(name).await?;
        let exactly = |version| State { version, doubt: None };
        let (state, missing) = match (version, moment) {
            (Some(dot), _) => {
                let mut recent =
                    live.iter().chain(past.iter().chain(trail.versions()).map(|record| &record.version));
                let wanted = match recent.find(|version| version.dot == dot) {
                    Some(version) => Some(version.clone()),
                    None => visible.get(name, dot).await?.map(|record| record.version),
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
        let changed = RestoreChange::of(&change, None);
        if !dry_run {
            if changed.action == RestoreAction::Replace {
                let point = RestorePoint { by: by.clone(), back_to: Some(UnixMillis(0)), undone: None };
                self.history.policies.mark_restore_point(changed.name.as_str(), at, &point).await?;
            }
            let mut plan = self.history.restore_rooms.plan(changed.name.as_str()).await?;
            plan.add(changed.name.clone(), changed.content.clone()).await?;
            self.apply(change, by, &plan.reserve().await?).await?;
        }
        counts.count(changed.action, changed.size);
        Ok(vec![changed.into_line(), RestoreLine::Total { counts }])
    }

    /// Refuses a folder of which there is nothing to restore.
    async fn check_has_names(&self, folder: &Folder, former: &[FormerPrefix]) -> Result<(), HistoryError> {
        for prefix in std::iter::once(folder.as_str()).chain(former.iter().map(|it| it.stored.as_str())) {
            if let Some(first) = pin!(self.reader.names(prefix, None, Select::All)).next().await {
                return Ok(first.map(drop)?);
            }
        }
        Err(HistoryError::Nothing(format!("there is no folder {folder}, and none in history")))
    }

    /// Restoring a folder to before it existed would only delete it, which is meant only if that undoes a restore.
    async fn check_had_names(
        &self,
        folder: &Folder,
        former: Option<&FormerPrefix>,
        moment: &Moment,
    ) -> Result<(), HistoryError> {
        let prefix = former.map_or(folder.as_str(), |former| &former.stored);
        if self.reader.had_names(prefix, moment).await? {
            return Ok(());
        }
        if let Point::Time(time) = moment.point
            && self.history.policies.began_restore(folder.as_str(), time).await?
        {
            return Ok(());
        }
        Err(HistoryError::Nothing(format!(
            "folder {folder} had no files as of {}: if it was renamed since, `kepler log` on a file shows its old name",
            moment.as_of.token
        )))
    }

    /// Restores the names after `after` and reports on them in order. Returns the last line, unless the client has left.
    async fn restore_folder(
        &self,
        restore: &FolderRestore,
        mut after: Option<Name>,
        lines: &mpsc::Sender<RestoreLine>,
    ) -> Option<RestoreLine> {
        let stopped = |problem, code: Option<&str>| {
            Some(RestoreLine::Stopped { problem, code: code.map(str::to_owned) })
        };
        let prefix = restore.folder.as_str();
        let undeletes = matches!(restore.source, RestoreSource::Trash(_));
        let total = match self.past.count_names(prefix, undeletes).await {
            Ok(total) => total,
            Err(error) => return stopped(error.to_string(), None),
        };
        let start = after.as_ref().map(Name::to_string);
        let reserving = self.reserve_room(restore, start.clone()).boxed();
        let restoring = restore.names(start).map(|history| async {
            let history = history?;
            Ok::<_, WriteError>((history.name.clone(), self.restore_name(restore, history).await))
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
                Ok(Outcome::Kept) if name.is_folder() => {}
                Ok(Outcome::Kept) => {
                    counts.kept += 1;
                    lines.send(RestoreLine::Kept { name: name.clone() }).await.ok()?;
                }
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
    async fn reserve_room(&self, restore: &FolderRestore, after: Option<String>) -> Result<(), WriteError> {
        if restore.dry_run {
            return Ok(());
        }
        let target = restore.to.as_ref().map_or(restore.folder.as_str(), Name::as_str);
        let mut plan = self.history.restore_rooms.plan(target).await?;
        let mut names = restore.names(after);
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
        let mut state = match &restore.source {
            RestoreSource::Trash(_) => State { version: history.head().cloned(), doubt: None },
            RestoreSource::Past(wanted) => match wanted.of(&history).boxed().await? {
                Wanted::State(state) => *state,
                Wanted::AsItIs => return Ok((Outcome::Absent, None)),
                Wanted::Kept => return Ok((Outcome::Kept, None)),
            },
        };
        // If `to` lies in the folder and the time is slightly ahead, the scan meets the restore's own copies.
        let is_own_copy = |wanted: &mut Version| !restore.previewed.seen().contains(&wanted.dot);
        state.version.take_if(|wanted| restore.to.is_some() && is_own_copy(wanted));
        let NameHistory { name, live, past, .. } = history;
        let is_copy_of_past = restore.to.is_some() && matches!(restore.source, RestoreSource::Past(_));
        let is_unchanged = is_copy_of_past || restore.previewed.is_unchanged(&name, &live, &past);
        let last_changed_by = match head(&live) {
            Some(head) => head.by.clone(),
            None => past.iter().find_map(|past| past.end()).and_then(|end| end.by.clone()),
        };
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
        if !is_unchanged {
            return match restore.has_previewed {
                true => Ok((Outcome::Kept, None)),
                false => Err(WriteError::from(Failure::Changed(change.name().clone())).into()),
            };
        }
        let changed = RestoreChange::of(&change, last_changed_by);
        if let Some(room) = restore.room.get() {
            self.apply(change, restore.by.clone(), room).await?;
            if changed.name.is_folder() && changed.action == RestoreAction::Create && restore.to.is_none() {
                self.restore_members(&changed.name, shared).boxed().await?;
            }
        }
        Ok((Outcome::Changed(Box::new(changed)), state.doubt))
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
    let older = doubt.has_stand_in();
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
