//! Reads history: the versions of a name, a folder at a time or in a snapshot, the trash, and the space that it takes.
//!
//! Reads are local. A request calls [`HistoryReader::sync`] once before them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use kepler_api as api;
use kepler_api::AsOf;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_catalog::history::{End, PastVersion, Position, Why};
use kepler_records::history::as_of::{Arrivals, Doubt, Point, Reach, State, Usage};
use kepler_records::history::folder_moves::FormerPrefix;
use kepler_records::history::object_version::without_label;
use kepler_records::history::policy::Policies;
use kepler_records::history::timeline::MAX_PAST_VERSIONS;
use kepler_records::history::trail::{Trail, is_set_aside};
use kepler_records::history::{Folder, as_of};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_store::{NameHistory, Select};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::typed;
use kepler_types::version::{Version, head};
use tokio::sync::Semaphore;

use super::History;
use crate::storage::{FolderMoveLog, Past, Storage};
use crate::{Limits, ListQuery, LiveName, Page, ReadError, WriteError};

/// How far a client's clock may be ahead when it means the present.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// A scan reads few names first, because a lookup needs only one, and more with each step.
const FIRST_BATCH: usize = 4;
const MAX_BATCH: usize = 512;

/// A page of the past may end early only if its limit is at least this. A mount takes an empty small page for a missing name.
const LEAST_SHORT_PAGE: usize = 100;

/// Ends a cursor within a folder that is not listed yet. It sorts before every character of a name.
const UNFINISHED: char = '\u{1}';

/// Requests that sum up the space of history at the same time. Each holds its whole answer.
const SUMS_AT_ONCE: usize = 2;

/// The most chunks that a sum compares among the versions of one name.
const MAX_COMPARED_CHUNKS: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// No policy was ever set, so no past versions are kept.
    #[error("this cluster keeps no history: an admin can turn it on with `kepler history --keep 30d`")]
    Off,
    /// The text names no point in history.
    #[error("{text:?} is neither a snapshot of {folder} (see `kepler snapshot list`) nor a time: {cause}")]
    NoSuchPoint {
        /// The beginning of the text.
        text: String,
        /// The folder whose snapshots were searched.
        folder: Folder,
        /// Why it is no time.
        cause: typed::InvalidTime,
    },
    /// The time has not come yet.
    #[error("{time} is in the future: it is {now} now")]
    Future {
        /// The time that was asked for.
        time: UnixMillis,
        /// This node's time.
        now: UnixMillis,
    },
    /// The time is before the oldest history.
    #[error("the history of {folder} reaches back to {reach}, not to {time}")]
    TooEarly {
        /// The folder.
        folder: Folder,
        /// The earliest time that can be asked for.
        reach: UnixMillis,
        /// The time that was asked for.
        time: UnixMillis,
    },
    /// History cannot tell whether a name had a file at a time.
    #[error("{0}: {1}")]
    Forgotten(Name, Doubt),
    /// History has nothing that matches; the text says what was looked for.
    #[error("{0}")]
    Nothing(String),
    /// The request could mean several things; the text says which.
    #[error("{0}")]
    Ambiguous(String),
    /// The answer would be too large.
    #[error("more than {0} folders have history: ask for a smaller depth")]
    TooManyFolders(usize),
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Writing failed, or the caller lacks a permission.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// A time or snapshot that a client has named.
#[derive(Clone, Debug)]
pub struct Moment {
    /// What it selects.
    pub point: Point,
    /// How it is shown.
    pub as_of: AsOf,
    /// `None` in a snapshot and at a restore point, which keep every file whatever its policy is.
    policies: Option<Policies>,
    /// What the client sees of it.
    access: Arc<HistoryAccess>,
}

impl Moment {
    fn reach(&self, name: &Name) -> Result<Reach, ReadError> {
        let Some(policies) = &self.policies else { return Ok(Reach::RestorePoint) };
        Ok(Reach::Since(policies.effective(name.as_str(), wall_clock())?.reach))
    }
}

/// An item of a scan.
pub(super) enum Entry {
    Name(NameHistory),
    /// A common prefix of names.
    Folded(String),
}

impl Entry {
    pub fn key(&self) -> &str {
        match self {
            Self::Name(history) => history.name.as_str(),
            Self::Folded(prefix) => prefix,
        }
    }
}

/// Whether a folder had names at some moment.
enum FolderProbe {
    Found,
    Nothing,
    /// None up to this name, at which the budget was used up.
    Stopped(Name),
}

pub struct HistoryReader {
    past: Arc<Past>,
    files: Arc<crate::storage::Reader>,
    history: Arc<History>,
    moves: FolderMoveLog,
    limits: Limits,
    summing: Semaphore,
}

impl HistoryReader {
    pub fn new(storage: &Storage, history: Arc<History>) -> Self {
        let summing = Semaphore::new(SUMS_AT_ONCE);
        Self {
            past: storage.past.clone(),
            files: storage.reader.clone(),
            history,
            moves: storage.folder_moves(),
            limits: storage.limits,
            summing,
        }
    }

    /// Catches up with the other members.
    pub async fn sync(&self) -> Result<Consistency, ReadError> {
        self.past.sync().await
    }

    /// Whether the cluster keeps past versions.
    pub async fn is_on(&self) -> Result<bool, ReadError> {
        self.past.is_on().await
    }

    /// What `text` means for the names that begin with `prefix`: the nearest snapshot of that name, or a time.
    pub async fn resolve(
        &self,
        prefix: &str,
        text: &str,
        access: Arc<HistoryAccess>,
    ) -> Result<Moment, HistoryError> {
        if !self.is_on().await? {
            return Err(HistoryError::Off);
        }
        let folder = prefix[..prefix.rfind('/').map_or(0, |at| at + 1)].parse().unwrap_or(Folder::ROOT);
        let now = wall_clock();
        if !typed::is_reserved_time(text)
            && let Some(snapshot) = self.snapshot(&folder, text, &access).await?
        {
            return Ok(snapshot);
        }
        let time = match typed::time(text, now.into()) {
            Ok(time) => UnixMillis::from(time),
            Err(cause) => {
                return Err(HistoryError::NoSuchPoint {
                    text: text.chars().take(100).collect(),
                    folder,
                    cause,
                });
            }
        };
        if Duration::from_millis(time.0.saturating_sub(now.0)) > CLOCK_SKEW {
            return Err(HistoryError::Future { time, now });
        }
        let policies = self.history.policies.all().await?;
        let reach = policies.effective(folder.as_str(), now).map_err(ReadError::from)?.reach;
        // A restore can be undone also where the policy keeps less.
        let is_restore_point = self.history.policies.is_restore_point(prefix, time).await?;
        if time < reach && !is_restore_point {
            return Err(HistoryError::TooEarly { folder, reach, time });
        }
        let as_of = AsOf { token: time.to_string(), time, snapshot: None };
        Ok(Moment {
            point: Point::Time(time),
            as_of,
            policies: (!is_restore_point).then_some(policies),
            access,
        })
    }

    /// The nearest snapshot on or above `folder` with the name `text`. Its token, which may be given too, includes its
    /// folder, so that a subfolder's snapshot of the same name does not take its place.
    async fn snapshot(
        &self,
        folder: &Folder,
        text: &str,
        access: &Arc<HistoryAccess>,
    ) -> Result<Option<Moment>, ReadError> {
        let around = self.history.snapshots.around(folder).await?.into_iter();
        let named = around.filter(|(_, snapshot)| !snapshot.is_for_backup).filter_map(|(id, snapshot)| {
            let label = id.label.to_string();
            let token = format!("{}{}", id.folder, id.label);
            let is_meant = id.folder.contains(folder.as_str()) && (label == text || token == text);
            let point = Point::Snapshot(Arc::new(snapshot.seen.filter(|_| is_meant)?));
            Some(Moment {
                point,
                as_of: AsOf { token, time: snapshot.created_at, snapshot: Some(label) },
                policies: None,
                access: access.clone(),
            })
        });
        Ok(named.max_by_key(|moment| moment.as_of.token.len()))
    }

    /// The live versions of a name and at most `limit` of its past versions before `before`, as far as `access` sees them.
    pub async fn of_name(
        &self,
        name: &Name,
        before: Option<Position>,
        limit: usize,
        access: &HistoryAccess,
    ) -> Result<NameHistory, ReadError> {
        let mut history = self.past.of_name(name, Select::All, before, limit).await?;
        if before.is_none() && history.past.is_empty() {
            history.past = self.recently_replaced(&history).await?;
        }
        if !access.reads(name) {
            history.live.clear();
        }
        let mut visible = self.past.visible_to(access);
        loop {
            let oldest = history.past.last().map(PastVersion::position);
            let mut learned_at = std::mem::take(&mut history.learned_at).into_iter();
            for past in std::mem::take(&mut history.past) {
                let at = learned_at.next();
                if visible.sees(&past).await? {
                    history.past.push(past);
                    history.learned_at.extend(at);
                }
            }
            // The next page needs a visible version as its cursor.
            if !history.more || !history.past.is_empty() {
                return Ok(history);
            }
            history = NameHistory {
                live: history.live,
                ..self.past.of_name(name, Select::All, oldest, limit).await?
            };
        }
    }

    /// The live versions of a name and its newest past version, whoever asks.
    pub(super) async fn newest(&self, name: &Name) -> Result<NameHistory, ReadError> {
        self.past.of_name(name, Select::All, None, 1).await
    }

    /// The prefixes that the names with `prefix` have had since `moment`, newest first. There are none if `prefix` had names
    /// of its own then, or if the caller may not see the folder of that time.
    pub async fn former_prefixes(
        &self,
        prefix: &str,
        moment: &Moment,
    ) -> Result<Vec<FormerPrefix>, ReadError> {
        let Moment { as_of: AsOf { time, .. }, access, .. } = moment;
        let moves = self.moves.all().await?;
        let found = moves.prefixes_since(prefix, *time);
        let (Some((_, last_move)), Some((oldest, _))) = (found.first(), found.last()) else {
            return Ok(Vec::new());
        };
        let is_visible = |name: Name| access.reaches(&name, *time) || access.had(&name, *time, *time);
        if !oldest.stored.parse().is_ok_and(is_visible)
            || !last_move.is_target_new && self.had_names(prefix, moment).await?
        {
            return Ok(Vec::new());
        }
        Ok(found.into_iter().map(|(former, _)| former).collect())
    }

    /// The versions that members remember without past versions, as in a folder without history.
    async fn recently_replaced(&self, history: &NameHistory) -> Result<Vec<PastVersion>, ReadError> {
        let mut replaced = self.past.replaced(&history.name).await?;
        replaced.retain(|one| history.live.iter().all(|live| live.dot != one.dot));
        let records = replaced.into_iter().enumerate().map(|(index, one)| {
            let why = if index == 0 && history.live.is_empty() { Why::Deleted } else { Why::Replaced };
            let ends = vec![End { at: one.gone_at, dot: None, by: None, why }];
            PastVersion { version: one.into_version(&history.name), ends }
        });
        Ok(records.collect())
    }

    /// A page of the versions of a name, newest first. With its `trail`, the page tells the story of the file: it includes the
    /// versions under earlier names, and shows a save that renames the file aside as an overwrite.
    pub async fn versions(
        &self,
        name: &Name,
        after: Option<Position>,
        limit: usize,
        trail: Option<&Trail>,
        access: &HistoryAccess,
    ) -> Result<api::Versions, ReadError> {
        let NameHistory { live, mut past, more, .. } = self.of_name(name, after, limit, access).await?;
        if after.is_none() && live.is_empty() && past.is_empty() {
            return Err(ReadError::NotFound(name.into()));
        }
        if trail.is_some() {
            self.join_saves(name, after, head(&live), &mut past).await?;
        }
        let head = head(&live).map(|head| head.dot);
        // A version that is older than all past versions of this page belongs to a later one.
        let oldest = past.last().filter(|_| more).map(PastVersion::position);
        let written =
            live.iter().chain(past.iter().map(|record| &record.version)).map(|version| version.created_at);
        let since =
            written.chain(after.map(|after| after.created_at)).min().filter(|_| !more).unwrap_or_default();
        let earlier = trail.into_iter().flat_map(|trail| trail.history(since)).cloned();
        let current = live.iter().find(|version| Some(version.dot) == head).cloned();
        let live = live.into_iter().map(|version| PastVersion { version, ends: Vec::new() });
        let others = live.chain(earlier).filter(|record| {
            Some(record.position()) > oldest && after.is_none_or(|after| record.position() < after)
        });
        let mut records: Vec<PastVersion> = past.into_iter().chain(others).collect();
        records.sort_by_key(|record| std::cmp::Reverse(record.position()));
        records.dedup_by_key(|record| record.dot());
        let more = more || records.len() > limit;
        records.truncate(limit);
        let next = records.last().filter(|_| more).map(|last| last.position().to_string());
        let versions = records.into_iter().filter_map(|record| {
            let is_head = Some(record.dot()) == head;
            let duplicate = record.ends.is_empty()
                && current.as_ref().is_some_and(|current| record.version.is_duplicate_of(current));
            Some(api::HistoryVersion { duplicate, ..describe(record, is_head)? })
        });
        Ok(api::Versions { name: name.clone(), versions: versions.collect(), next })
    }

    /// Turns the ends of the versions that a save has renamed aside into overwrites, once their backups are gone.
    async fn join_saves(
        &self,
        name: &Name,
        after: Option<Position>,
        head: Option<&Version>,
        past: &mut [PastVersion],
    ) -> Result<(), ReadError> {
        let above = match after {
            Some(after) => self.past.get(name, after.dot).await?.map(|record| record.version),
            None => None,
        };
        let mut next = above.or_else(|| head.cloned());
        for record in past {
            let is_saved =
                next.replace(record.version.clone()).is_some_and(|next| is_set_aside(record, &next));
            if let Some(end) = record.ends.first_mut().filter(|_| is_saved)
                && let Why::Moved { name: backup, dot } = &end.why
                && self
                    .past
                    .get(backup, *dot)
                    .await?
                    .is_some_and(|backup| backup.end().is_some_and(|end| end.why == Why::Deleted))
            {
                end.why = Why::Replaced;
            }
        }
        Ok(())
    }

    /// Whether this node knows every version of a snapshot, so that it needs no majority to say that a file is not in it.
    pub async fn has_all_of(&self, point: &Point) -> Result<bool, ReadError> {
        let Point::Snapshot(seen) = point else { return Ok(false) };
        self.past.has_seen(seen).await
    }

    /// What a name held at `moment`.
    pub async fn state_at(&self, name: &Name, moment: &Moment) -> Result<State, ReadError> {
        self.select(&self.past.of_name(name, Select::All, None, MAX_BATCH).await?, moment).await
    }

    /// What a name held at `moment`, given its live versions and newest past versions.
    pub async fn select(&self, newest: &NameHistory, moment: &Moment) -> Result<State, ReadError> {
        let NameHistory { name, live, past, .. } = newest;
        let access = &moment.access;
        let state = self.select_unrestricted(newest, moment).await?;
        let mut visible = self.past.visible_to(access);
        if visible.sees_all(newest) {
            return Ok(state);
        }
        if live.is_empty() && !visible.sees_any(past).await? {
            return Ok(State::default());
        }
        let is_visible = match &state.version {
            None => true,
            Some(version) if live.contains(version) => access.reads(name),
            Some(version) => visible.get(name, version.dot).await?.is_some(),
        };
        // With a doubt, a restore does not delete the present file.
        Ok(if is_visible { state } else { State { version: None, doubt: Some(Doubt::Forgotten) } })
    }

    async fn select_unrestricted(&self, newest: &NameHistory, moment: &Moment) -> Result<State, ReadError> {
        let state = self.select_by_dates(newest, moment).await?;
        let Point::Time(time) = moment.point else { return Ok(state) };
        let arrivals = Arrivals { past: &newest.past, learned_at: &newest.learned_at, now: wall_clock() };
        Ok(arrivals.check_dates(state, &newest.live, time))
    }

    async fn select_by_dates(&self, newest: &NameHistory, moment: &Moment) -> Result<State, ReadError> {
        let NameHistory { name, live, past, more, .. } = newest;
        let point = &moment.point;
        let reach = moment.reach(name)?;
        if !more {
            return Ok(as_of::state_at(live, past, point, reach));
        }
        let past = match point {
            Point::Snapshot(seen) => {
                self.past.of_name(name, Select::Under(seen.clone()), None, MAX_BATCH).await?.past
            }
            Point::Time(time) => self.around(newest, *time).await?,
        };
        Ok(as_of::state_at(live, &past, point, reach))
    }

    /// The past versions of a name that bear on its state at `time`.
    async fn around(&self, newest: &NameHistory, time: UnixMillis) -> Result<Vec<PastVersion>, ReadError> {
        let current = self.past.of_name(&newest.name, Select::At(time), None, MAX_BATCH).await?.past;
        if !current.is_empty() {
            return Ok(current);
        }
        let mut past = newest.past.clone();
        let mut more = newest.more;
        while more
            && past.len() < MAX_PAST_VERSIONS
            && let Some(last) =
                past.last().filter(|last| last.version.created_at >= as_of::evidence_since(time))
        {
            let older =
                self.past.of_name(&newest.name, Select::All, Some(last.position()), MAX_BATCH).await?;
            // Of the later versions only the earliest matters.
            let earliest = past
                .iter()
                .rposition(|later| later.version.created_at > time && !later.version.is_tombstone());
            past.drain(..earliest.unwrap_or(0));
            past.extend(older.past);
            more = older.more;
        }
        Ok(past)
    }

    /// The subfolders whose history does not reach back to `point`.
    pub async fn incomplete(&self, folder: &Folder, point: &Point) -> Result<Vec<Folder>, ReadError> {
        let policies = &self.history.policies;
        let Point::Time(time) = *point else { return Ok(Vec::new()) };
        if policies.is_restore_point(folder.as_str(), time).await? {
            return Ok(Vec::new());
        }
        Ok(policies.all().await?.not_reaching(folder, time, wall_clock())?)
    }

    /// A page of the names that existed at `moment`, and those in its range whose state is in doubt.
    ///
    /// It ends early after many names that did not exist then, possibly within a folder. The next page goes on there. A folder
    /// that was renamed since shows its files of that time under its new name.
    pub async fn list(
        &self,
        query: ListQuery,
        moment: &Moment,
    ) -> Result<(Page, Vec<(Name, Doubt)>), ReadError> {
        let Some(former) = self.former_prefixes(&query.prefix, moment).await?.pop() else {
            return self.list_stored(query, moment).await;
        };
        let after = former.stored_cursor(query.after.as_deref());
        let (page, doubts) =
            self.list_stored(ListQuery { prefix: former.stored.clone(), after, ..query }, moment).await?;
        let present = |name: &Name| former.to_present(name.as_str())?.parse::<Name>().ok();
        let renamed = |live: LiveName| {
            Some(LiveName { head: Version { name: present(&live.head.name)?, ..live.head }, ..live })
        };
        let page = Page {
            files: page.files.into_iter().filter_map(renamed).collect(),
            prefixes: page.prefixes.iter().filter_map(|prefix| former.to_present(prefix)).collect(),
            next: page.next.and_then(|next| former.to_present(&next)),
        };
        Ok((page, doubts.into_iter().filter_map(|(name, doubt)| Some((present(&name)?, doubt))).collect()))
    }

    async fn list_stored(
        &self,
        query: ListQuery,
        moment: &Moment,
    ) -> Result<(Page, Vec<(Name, Doubt)>), ReadError> {
        let ListQuery { prefix, delimiter, after, limit } = query;
        let unfinished = unfinished_folder(&prefix, delimiter.as_deref(), after.as_deref());
        let unfinished = stream::iter(unfinished.map(Entry::Folded).map(Ok));
        let mut entries = pin!(unfinished.chain(self.entries(prefix, delimiter, after.clone(), Select::All)));
        let mut budget = if limit >= LEAST_SHORT_PAGE { self.limits.names_examined } else { usize::MAX };
        let mut page = Page::default();
        let mut doubts = Vec::new();
        while let Some(entry) = entries.try_next().await? {
            match &entry {
                Entry::Name(history) => {
                    let State { version, doubt } = self.select(history, moment).await?;
                    budget -= usize::from(version.is_none());
                    page.files.extend(version.map(|head| LiveName { head, conflicts: 0, versions: 1 }));
                    doubts.extend(doubt.map(|doubt| (history.name.clone(), doubt)));
                }
                Entry::Folded(prefix) => {
                    match self.probe(prefix, after.clone(), moment, &mut budget).await? {
                        FolderProbe::Found => page.prefixes.push(prefix.clone()),
                        FolderProbe::Nothing => {}
                        FolderProbe::Stopped(name) => {
                            page.next = Some(format!("{name}{UNFINISHED}"));
                            break;
                        }
                    }
                }
            }
            let is_full = page.files.len() + page.prefixes.len() >= limit;
            if is_full || budget == 0 || doubts.len() >= self.limits.inexact_names {
                page.next = entries.try_next().await?.map(|_| entry.key().to_owned());
                break;
            }
        }
        Ok((page, doubts))
    }

    /// Whether a name with this prefix existed at `moment`, or may have.
    pub async fn had_names(&self, prefix: &str, moment: &Moment) -> Result<bool, ReadError> {
        let mut budget = usize::MAX;
        Ok(matches!(self.probe(prefix, None, moment, &mut budget).await?, FolderProbe::Found))
    }

    /// The same for the names after `after`. Each that did not exist is taken from the `budget`, which is not 0.
    async fn probe(
        &self,
        prefix: &str,
        after: Option<String>,
        moment: &Moment,
        budget: &mut usize,
    ) -> Result<FolderProbe, ReadError> {
        let mut names = pin!(self.names(prefix, after, Select::All));
        while let Some(history) = names.try_next().await? {
            if !self.select(&history, moment).await?.is_absent() {
                return Ok(FolderProbe::Found);
            }
            *budget -= 1;
            if *budget == 0 {
                return Ok(FolderProbe::Stopped(history.name));
            }
        }
        Ok(FolderProbe::Nothing)
    }

    /// Whether history reaches back to `since`, and has no name in this folder.
    pub async fn is_unused_since(&self, prefix: &str, since: UnixMillis) -> Result<bool, ReadError> {
        let Ok(folder) = prefix.parse() else { return Ok(false) };
        Ok(pin!(self.names(prefix, None, Select::All)).try_next().await?.is_none()
            && self.is_on().await?
            && self.history.policies.effective(&folder).await?.reach <= since)
    }

    /// The history of the names that begin with one of `scopes` and pass `is_visible`, summed for `folder` and for its
    /// subfolders down to `depth`.
    pub async fn usage(
        &self,
        folder: &Folder,
        depth: usize,
        scopes: &[&str],
        is_visible: impl Fn(&PastVersion) -> bool,
    ) -> Result<Vec<api::FolderUsage>, HistoryError> {
        let _turn = self.summing.acquire().await;
        let top = folder.as_str().len();
        let mut name_bytes = 0;
        let mut sums = BTreeMap::from([(folder.as_str().to_owned(), (0, 0))]);
        for scope in scopes {
            let mut names = pin!(self.names(scope, None, Select::WithPast));
            while let Some(history) = names.try_next().await? {
                let name = history.name.clone();
                if !history.past.iter().any(&is_visible) {
                    continue;
                }
                let usage = self.usage_of(history, &is_visible).await?;
                let slashes = name.as_str()[top..].match_indices('/').map(|(at, _)| top + at + 1);
                for end in std::iter::once(top).chain(slashes.take(depth)) {
                    let (versions, bytes) =
                        sums.entry(name.as_str()[..end].to_owned()).or_insert_with(|| {
                            name_bytes += end;
                            (0, 0)
                        });
                    (*versions, *bytes) = (*versions + usage.versions, usage.bytes.saturating_add(*bytes));
                }
                if sums.len() > self.limits.usage_folders || name_bytes > self.limits.usage_bytes {
                    return Err(HistoryError::TooManyFolders(self.limits.usage_folders.min(sums.len() - 1)));
                }
            }
        }
        let folders = sums.into_iter().map(|(folder, (versions, bytes))| api::FolderUsage {
            folder: if folder.is_empty() { Folder::ROOT.to_string() } else { folder },
            versions,
            bytes,
        });
        Ok(folders.collect())
    }

    async fn usage_of(
        &self,
        mut history: NameHistory,
        is_visible: impl Fn(&PastVersion) -> bool,
    ) -> Result<Usage, ReadError> {
        let mut usage = Usage::default();
        let mut chunks_left =
            if history.live.len() + history.past.len() > 1 { MAX_COMPARED_CHUNKS } else { 0 };
        for version in &history.live {
            usage.add_live(self.chunks_within(version, &mut chunks_left).await);
        }
        loop {
            for past in history.past.iter().filter(|past| is_visible(past)) {
                usage.add(past, self.chunks_within(&past.version, &mut chunks_left).await);
            }
            let Some(last) = history.past.last().filter(|_| history.more) else { return Ok(usage) };
            history = self.past.of_name(&history.name, Select::All, Some(last.position()), MAX_BATCH).await?;
        }
    }

    /// A version's leaves, if they are no more than are `left` and can be listed. Otherwise its root stands for all of it.
    async fn chunks_within(&self, version: &Version, left: &mut u64) -> Vec<(ChunkId, u64)> {
        let Some(content) = &version.content else { return Vec::new() };
        let Ok(mut chunks) = self.files.chunks_of(version, *left).await else {
            return vec![(content.root, content.size)];
        };
        *left -= content.chunks;
        chunks.retain(|(id, _)| id.codec() == Codec::Raw);
        chunks
    }

    /// The selected names that begin with `prefix`, in order.
    pub fn names(
        &self,
        prefix: &str,
        after: Option<String>,
        select: Select,
    ) -> impl Stream<Item = Result<NameHistory, ReadError>> + Send + use<> {
        self.entries(prefix.to_owned(), None, after, select).try_filter_map(|entry| {
            std::future::ready(Ok(if let Entry::Name(history) = entry { Some(history) } else { None }))
        })
    }

    /// The selected names and common prefixes, in order. Only one batch is in memory.
    pub(super) fn entries(
        &self,
        prefix: String,
        delimiter: Option<String>,
        after: Option<String>,
        select: Select,
    ) -> impl Stream<Item = Result<Entry, ReadError>> + Send + use<> {
        let past = self.past.clone();
        // The store's own names have no history for clients.
        let first = (!prefix.starts_with(char::is_control)).then_some(ListQuery {
            prefix,
            delimiter,
            after,
            limit: FIRST_BATCH,
        });
        let batches = stream::try_unfold(first, move |query| {
            let past = past.clone();
            let select = select.clone();
            async move {
                let Some(query) = query else { return Ok::<_, ReadError>(None) };
                let page = past.list(query.clone(), select).await?;
                let names = page.names.into_iter().map(Entry::Name);
                let mut entries: Vec<Entry> =
                    names.chain(page.prefixes.into_iter().map(Entry::Folded)).collect();
                entries.sort_by(|one, other| one.key().cmp(other.key()));
                let limit = (query.limit * 4).min(MAX_BATCH);
                let next = page.next.map(|after| ListQuery { after: Some(after), limit, ..query });
                Ok(Some((stream::iter(entries.into_iter().map(Ok)), next)))
            }
        });
        batches.try_flatten()
    }
}

/// The common prefix within which the previous page has ended.
fn unfinished_folder(prefix: &str, delimiter: Option<&str>, after: Option<&str>) -> Option<String> {
    let delimiter = delimiter?;
    let (folder, _) = after?.strip_suffix(UNFINISHED)?.strip_prefix(prefix)?.split_once(delimiter)?;
    Some(format!("{prefix}{folder}{delimiter}"))
}

/// A version for clients; `None` for an S3 delete marker.
pub fn describe(record: PastVersion, head: bool) -> Option<api::HistoryVersion> {
    let ended = record.end().map(|end| {
        let (reason, moved_to) = match &end.why {
            Why::Replaced => (api::EndReason::Replaced, None),
            Why::Deleted => (api::EndReason::Deleted, None),
            Why::Moved { name, .. } => (api::EndReason::Moved, Some(name.clone())),
        };
        api::VersionEnd { at: record.ended_at(), by: end.by.clone(), reason, moved_to }
    });
    let Version { name, dot, content, created_at, by, .. } = record.version;
    let content = content?;
    Some(api::HistoryVersion {
        name,
        version: dot.to_string(),
        cid: content.root,
        size: content.size,
        content_type: content.content_type,
        attributes: without_label(content.attributes),
        created_at,
        by,
        head,
        duplicate: false,
        ended,
    })
}
