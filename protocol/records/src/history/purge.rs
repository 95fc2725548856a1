//! Destroys versions for good, at the request of an admin, or of the user whose [own history](OwnHistory) they are.
//!
//! A snapshot or a lock on one version refuses the purge of the whole name. A live file is deleted before its versions are
//! destroyed, so a purge that stops in between names the files that it has deleted. A moved file is also
//! purged under its earlier names, where the caller is an admin too.

mod own;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kepler_catalog::command::Precondition;
use kepler_catalog::history::{Fate, MAX_ENDED, PastVersion, Why};
use kepler_types::access::{Caller, Right};
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

pub use self::own::OwnHistory;
use super::Folder;
use super::as_of::is_same_file;
use super::calls::past_versions;
use super::folder_moves::FolderMoves;
use super::object_lock::{
    self, Edit, VersionKey, identity_of, identity_of_past, initial_protection, is_locked, protection_of,
};
use super::object_version::Protection;
use super::refusal::HistoryRefusal;
use super::rules::{Case, Mandate};
use super::timeline::PastQuery;
use super::walk::Walk;
use crate::previewed::PreviewedWrites;
use crate::procedure::{Call, ErrorKind, Failure};
use crate::procedure::{Calls, Procedure, Stop};
use crate::sharing::history_access::HistoryAccess;

/// The most timelines of a name that one round purges, which bounds the dots that it holds.
const TIMELINES_A_ROUND: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub target: Target,
    /// Which versions there.
    pub scope: Scope,
    /// Whether retention in governance mode is overridden.
    pub bypass: bool,
}

/// The names of a purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Name(Name),
    Version(Name, Dot),
    Folder(Folder),
}

/// The versions of a purge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// Live and past ones.
    #[default]
    All,
    /// Past ones.
    History,
    /// All versions of deleted files.
    Trash,
}

/// What limits a purge beside its request.
#[derive(Clone, Debug, Default)]
pub struct Bounds {
    /// Only a user's own history.
    pub own: Option<OwnHistory>,
    /// Only names that are as their preview has shown them. Others fail as [`Failure::Changed`].
    pub previewed: Option<Arc<PreviewedWrites>>,
    /// Past versions that these moves have taken out of the target folder stay, if the caller may read them there.
    pub moves: Arc<FolderMoves>,
    /// Past versions that had moved out of this key's reach before it was made stay.
    pub access: Option<Arc<HistoryAccess>>,
    /// Only the past versions that the moves have brought into the target folder. The names are their old ones.
    pub is_moved_in: bool,
    /// The versions are counted and checked, and nothing is changed.
    pub is_dry_run: bool,
}

/// The number of versions of a name that were destroyed, or why none was.
pub type PurgeResult = Result<usize, Failure>;

/// Purges some `names` of the request's target. Its [progress](Procedure::progress) counts versions.
pub fn purge(request: Request, names: Vec<Name>, caller: Caller) -> Procedure<BTreeMap<Name, PurgeResult>> {
    purge_within(request, names, caller, Bounds::default())
}

/// The same within `bounds`.
pub fn purge_within(
    request: Request,
    names: Vec<Name>,
    caller: Caller,
    bounds: Bounds,
) -> Procedure<BTreeMap<Name, PurgeResult>> {
    Procedure::new(async move |calls| {
        let mut purge = Purge { calls, request, caller, bounds, begun: BTreeSet::new(), done: 0, total: 0 };
        let mut results = BTreeMap::new();
        let mut names = names;
        while !names.is_empty() {
            for (name, plan) in purge.round(std::mem::take(&mut names)).await? {
                if plan.as_ref().is_ok_and(|plan| plan.is_partial && plan.dots().next().is_some()) {
                    names.push(name.clone());
                }
                let before = results.remove(&name).unwrap_or(Ok(0));
                results.insert(name, before.and_then(|before: usize| Ok(before + plan?.dots().count())));
            }
            if purge.bounds.is_dry_run {
                break;
            }
            // Further rounds would take the purge's own writes for changes.
            purge.bounds.previewed = None;
            // The versions that are left of a deleted file were replaced, so they no longer look like trash.
            if purge.request.scope == Scope::Trash {
                purge.request.scope = Scope::History;
            }
        }
        Ok(results)
    })
}

struct Purge {
    calls: Calls,
    request: Request,
    caller: Caller,
    bounds: Bounds,
    /// The names of which something was deleted.
    begun: BTreeSet<Name>,
    /// The versions that were marked or destroyed, and those that were planned so far.
    done: u64,
    total: u64,
}

/// The versions that purging one name destroys, under that name and under earlier ones.
#[derive(Default)]
struct Plan {
    victims: BTreeMap<Name, BTreeSet<Dot>>,
    marked: BTreeSet<VersionKey>,
    /// Whether the rules [cover](Mandate::covers) all victims.
    is_covered: bool,
    /// The names with a past victim that the rules do not cover.
    unwitnessed: BTreeSet<Name>,
    /// Whether the name has older versions than this round purges.
    is_partial: bool,
    /// Whether a live version was deleted.
    has_deleted: bool,
    /// Whether the name has changed since the preview.
    has_changed: bool,
}

impl Plan {
    fn dots(&self) -> impl Iterator<Item = Dot> {
        self.victims.values().flatten().copied()
    }
}

/// The versions of one name that a request means.
#[derive(Default)]
struct Selection {
    dots: BTreeSet<Dot>,
    /// The live versions that stay.
    spared: BTreeSet<Dot>,
    /// Whether the request means the name's whole history.
    is_whole: bool,
    is_partial: bool,
    has_changed: bool,
}

/// The S3 versions of one name whose writes are all victims, with the locks that they were created with.
#[derive(Default)]
struct PendingRemovals {
    needed: BTreeMap<Dot, Protection>,
    /// The versions that were written again, where that write stays.
    spared: BTreeSet<Dot>,
}

/// The versions of one name whose origins are followed.
struct Arrivals {
    name: Name,
    dots: BTreeSet<Dot>,
    /// Any move to the name in this time counts, also if thinning has ended the version that it wrote.
    between: Option<(UnixMillis, UnixMillis)>,
}

impl Purge {
    async fn round(&mut self, names: Vec<Name>) -> Result<Vec<(Name, Result<Plan, Failure>)>, Stop> {
        let mandate = Mandate::obtain(&self.calls).await?;
        let mut plans: Vec<(Name, Result<Plan, Failure>)> = Vec::new();
        for name in names {
            let mut plan = self.plan(&name).await?;
            if let Some(own) = &mut self.bounds.own
                && let Err(refused) = own.restrict(&self.calls, &name, &mut plan.victims).await?
            {
                plans.push((name, Err(Failure::History(refused))));
                continue;
            }
            if plan.has_changed && plan.dots().next().is_some() {
                plans.push((name.clone(), Err(Failure::Changed(name))));
                continue;
            }
            self.total += plan.dots().count() as u64;
            let prepared = self.prepare(&mandate, &name, &mut plan).await?;
            plans.push((name, prepared.map(|()| plan)));
        }
        if self.bounds.is_dry_run {
            return Ok(plans);
        }
        // A version that was live until now may have got into a snapshot or been locked meanwhile.
        if plans.iter().any(|(_, plan)| plan.as_ref().is_ok_and(|plan| !plan.is_covered)) {
            let unwitnessed: Vec<Name> =
                plans.iter().flat_map(|(_, plan)| plan).flat_map(|plan| plan.unwitnessed.clone()).collect();
            for name in unwitnessed {
                // A read writes back what only a minority knows.
                self.calls.perform(Call::Read(name)).await?;
            }
            let mandate = Mandate::obtain(&self.calls).await?;
            for (name, result) in &mut plans {
                if let Ok(plan) = result
                    && !plan.is_covered
                    && let Err(failure) = self.prepare(&mandate, name, plan).await?
                {
                    *result = Err(failure);
                }
            }
        }
        let dots: Vec<Dot> = plans.iter().flat_map(|(_, plan)| plan).flat_map(Plan::dots).collect();
        let mut ended = self.total - dots.len() as u64;
        for dots in dots.chunks(MAX_ENDED) {
            self.calls.perform(Call::End { dots: dots.to_vec(), fate: Fate::Purged }).await?;
            ended += dots.len() as u64;
            self.advance_to(ended);
            plans.iter().filter(|(_, plan)| plan.is_ok()).for_each(|(name, _)| self.note_begun(name));
        }
        Ok(plans)
    }

    async fn plan(&self, name: &Name) -> Result<Plan, Stop> {
        let Selection { mut dots, spared, is_whole, is_partial, has_changed } = self.select(name).await?;
        // Versions that have left history stay readable until their chunks are collected.
        if !matches!(self.request.target, Target::Folder(_)) {
            let replaced = self.calls.perform(Call::ReadReplaced(name.clone())).await?.into_versions();
            let is_meant = |dot: &Dot| match &self.request.target {
                Target::Version(_, version) => version == dot,
                _ => is_whole && !spared.contains(dot),
            };
            dots.extend(replaced.iter().map(|version| version.dot).filter(is_meant));
        }
        let victims = [(name.clone(), dots.clone())].into();
        let mut plan = Plan { victims, is_partial, has_changed, ..Plan::default() };
        let between = is_whole.then_some((UnixMillis(0), UnixMillis(u64::MAX)));
        let mut open = vec![Arrivals { name: name.clone(), dots, between }];
        while let Some(arrivals) = open.pop() {
            for moved in past_versions(&self.calls, PastQuery::MovedTo(arrivals.name.clone())).await? {
                let from = &moved.version.name;
                let is_planned = plan.victims.get(from).is_some_and(|dots| dots.contains(&moved.dot()));
                if is_planned || !arrivals.includes(&moved, &spared) || !self.follows(name, from) {
                    continue;
                }
                let earlier = Arrivals::before(&self.calls, &moved, is_whole).await?;
                plan.victims.entry(from.clone()).or_default().extend(&earlier.dots);
                open.push(earlier);
            }
        }
        Ok(plan)
    }

    /// Whether the purge of `name` extends to an `earlier` name of its file.
    fn follows(&self, name: &Name, earlier: &Name) -> bool {
        match &self.bounds.own {
            Some(own) => self.caller.may(Right::Write, earlier) && own.follows(name, earlier),
            None => self.caller.may(Right::Admin, earlier),
        }
    }

    /// Whether the last version of a name without a live one is in the caller's trash.
    fn is_in_trash(&self, last: &PastVersion) -> bool {
        match &self.bounds.own {
            Some(own) => own.access.has_lost(last),
            None => last.end().is_some_and(|end| end.why == Why::Deleted),
        }
    }

    async fn select(&self, name: &Name) -> Result<Selection, Stop> {
        let mut walk = Walk::name(name);
        let identity = match &self.request.target {
            Target::Version(_, version) => Some(self.identity_of(name, *version).await?),
            Target::Name(_) | Target::Folder(_) => None,
        };
        let mut selection =
            Selection { is_whole: identity.is_none() && !self.bounds.is_moved_in, ..Selection::default() };
        let mut timelines = 0;
        while let Some(timeline) = walk.next(&self.calls).await? {
            let last = timeline.past.iter().find(|past| past.end().is_some());
            let is_trash = timeline.live.is_empty() && last.is_none_or(|last| self.is_in_trash(last));
            if self.request.scope == Scope::Trash && !walk.is_older() && !is_trash {
                return Ok(Selection::default());
            }
            if let Some(previewed) = &self.bounds.previewed
                && identity.is_none()
                && !walk.is_older()
            {
                selection.has_changed = !previewed.is_unchanged(name, &timeline.live, &timeline.past);
            }
            let is_meant = |other: Dot| identity.is_none_or(|identity| identity == other);
            for version in &timeline.live {
                let is_victim = self.request.scope == Scope::All && is_meant(identity_of(version));
                if is_victim { &mut selection.dots } else { &mut selection.spared }.insert(version.dot);
            }
            let past = timeline.past.iter().filter(|past_version| is_meant(identity_of_past(past_version)));
            let (inside, outside): (Vec<_>, Vec<_>) = past.partition(|past| self.is_in_target(past));
            selection.dots.extend(inside.into_iter().map(PastVersion::dot));
            selection.is_whole &= outside.is_empty();
            timelines += 1;
            if identity.is_none() && timelines == TIMELINES_A_ROUND {
                selection.is_partial = timeline.is_truncated();
                break;
            }
        }
        Ok(selection)
    }

    /// Under a folder's old name, history may also have the versions of a later folder.
    fn is_in_target(&self, past: &PastVersion) -> bool {
        if self.bounds.access.as_ref().is_some_and(|access| access.had_left_before_key(past)) {
            return false;
        }
        let Target::Folder(folder) = &self.request.target else { return true };
        match self.bounds.moves.present_name(past).filter(|name| self.caller.may(Right::Read, name)) {
            Some(name) => folder.contains(name.as_str()),
            None => !self.bounds.is_moved_in,
        }
    }

    /// The S3 version that a write belongs to. A client may also name a version by its identity.
    async fn identity_of(&self, name: &Name, dot: Dot) -> Result<Dot, Stop> {
        let mut walk = Walk::name(name);
        while let Some(timeline) = walk.next(&self.calls).await? {
            let live = timeline.live.iter().filter(|_| self.request.scope == Scope::All);
            let live = live.filter(|version| version.dot == dot).map(identity_of);
            let past = timeline.past.iter().filter(|past| past.dot() == dot).map(identity_of_past);
            if let Some(identity) = live.chain(past).next() {
                return Ok(identity);
            }
        }
        Ok(dot)
    }

    /// Checks that nothing protects the victims, marks the S3 versions among them, and deletes the live ones.
    async fn prepare(
        &mut self,
        mandate: &Mandate,
        name: &Name,
        plan: &mut Plan,
    ) -> Result<Result<(), Failure>, Stop> {
        match self.try_prepare(mandate, plan).await {
            Ok(()) => Ok(Ok(())),
            Err(Stop::Failure(failure)) if plan.has_deleted => {
                Ok(Err(Failure::DeletedOnly(name.clone(), failure.into())))
            }
            Err(Stop::Failure(failure)) => Ok(Err(failure)),
            Err(stop) => Err(stop),
        }
    }

    async fn try_prepare(&mut self, mandate: &Mandate, plan: &mut Plan) -> Result<(), Stop> {
        let now = mandate.time.agreed;
        let bypass = self.request.bypass;
        let mut removals = BTreeMap::<Name, PendingRemovals>::new();
        let mut live = Vec::new();
        plan.is_covered = true;
        for (name, dots) in plan.victims.iter().filter(|(_, dots)| !dots.is_empty()) {
            let mut walk = Walk::name(name);
            while let Some(timeline) = walk.next(&self.calls).await? {
                let case = walk.case(&self.calls, &mandate.rules, &timeline).await??;
                check_unprotected(&case, dots, now, bypass)?;
                if case.chain.is_some() && !Bug::PurgeUnmarked.is_planted() {
                    removals.entry(name.clone()).or_default().add(&case, dots);
                }
                let mut past = timeline.past.iter().filter(|past_version| dots.contains(&past_version.dot()));
                let is_witnessed = past.all(|past_version| mandate.covers(past_version));
                plan.unwitnessed.extend((!is_witnessed).then(|| name.clone()));
                plan.is_covered &= is_witnessed;
                let current = timeline.live.iter().filter(|v| !walk.is_older() && dots.contains(&v.dot));
                live.extend(current.map(|version| (name.clone(), version.dot)));
            }
        }
        if self.bounds.is_dry_run {
            return Ok(());
        }
        plan.is_covered &= live.is_empty();
        for (name, removals) in removals {
            for (identity, initial) in removals.needed {
                let key = VersionKey { name: name.clone(), identity };
                if plan.marked.insert(key.clone()) {
                    object_lock::apply(&self.calls, &key, initial, &Edit::Remove { bypass }, now).await?;
                    self.note_begun(&name);
                    self.advance_to(self.done + 1);
                }
            }
        }
        for (name, dot) in live {
            let delete =
                Call::Delete { name: name.clone(), version: Some(dot), precondition: Precondition::None };
            let deleted = self.calls.conditionally(delete).await;
            if matches!(deleted, Ok(Some(_)) | Err(Stop::Call(ErrorKind::Unknown))) {
                plan.has_deleted = true;
                self.note_begun(&name);
            }
            deleted?;
        }
        Ok(())
    }

    fn advance_to(&mut self, done: u64) {
        self.done = done.clamp(self.done, self.total);
        self.calls.report(self.done, self.total);
    }

    fn note_begun(&mut self, name: &Name) {
        if self.begun.insert(name.clone()) {
            let names = self.begun.iter().map(Name::as_str).collect::<Vec<_>>().join(", ");
            let left = format!(
                "the purge is unfinished, so repeat it: {names} may be deleted, but not all versions are destroyed"
            );
            self.calls.leave(Some(left));
        }
    }
}

/// Refuses if a snapshot, a running backup or a lock protects one of the versions with these dots.
fn check_unprotected(
    case: &Case<'_>,
    dots: &BTreeSet<Dot>,
    now: UnixMillis,
    bypass: bool,
) -> Result<(), HistoryRefusal> {
    let timeline = case.timeline;
    let name = &case.timeline.name;
    let past = || timeline.past.iter().filter(|past_version| dots.contains(&past_version.dot()));
    let current = || timeline.live.iter().filter(|version| dots.contains(&version.dot));
    let holder = past().find_map(|past_version| case.snapshot_of(past_version)).or_else(|| {
        case.rules.snapshots_of(name).find(|snapshot| current().any(|v| snapshot.value.holds(&v.dot, None)))
    });
    if let Some(snapshot) = holder {
        return Err(HistoryRefusal::InSnapshot { name: name.clone(), snapshot: snapshot.key.describe() });
    }
    for backup in &case.rules.backups {
        if past().any(|past| backup.holds_past(past)) || current().any(|v| backup.holds(&v.dot, None)) {
            return Err(HistoryRefusal::InBackup(name.clone()));
        }
    }
    let victims = timeline.versions().filter(|v| dots.contains(&v.dot) && !v.is_tombstone());
    let mut locks = victims.map(|version| protection_of(version, &case.states));
    let lock = locks.find(|protection| is_locked(protection, now, bypass));
    lock.map_or(Ok(()), |protection| Err(HistoryRefusal::Locked { name: name.clone(), protection }))
}

impl PendingRemovals {
    /// Adds the next older timeline, in which the versions with these dots are victims.
    fn add(&mut self, case: &Case<'_>, dots: &BTreeSet<Dot>) {
        for version in case.timeline.versions().filter(|v| dots.contains(&v.dot) && !v.is_tombstone()) {
            if !self.spared.contains(&identity_of(version)) {
                self.needed.insert(identity_of(version), initial_protection(version));
            }
        }
        for version in case.timeline.versions().filter(|version| !dots.contains(&version.dot)) {
            let identity = identity_of(version);
            self.needed.remove(&identity);
            self.spared.extend((identity != version.dot).then_some(identity));
        }
    }
}

impl Arrivals {
    /// Whether the move that ended `past_version` brought one of these versions.
    fn includes(&self, past_version: &PastVersion, spared: &BTreeSet<Dot>) -> bool {
        past_version.ends.iter().any(|end| {
            let Why::Moved { name, dot } = &end.why else { return false };
            let is_in_time = self.between.is_some_and(|(from, to)| (from..=to).contains(&end.at));
            *name == self.name && !spared.contains(dot) && (self.dots.contains(dot) || is_in_time)
        })
    }

    /// A moved version under its old name and, `with_history`, the versions that it had replaced there. A file that was
    /// deleted and came back unchanged is the same file.
    async fn before(calls: &Calls, moved: &PastVersion, with_history: bool) -> Result<Self, Stop> {
        let name = &moved.version.name;
        let mut arrivals = Self { name: name.clone(), dots: [moved.dot()].into(), between: None };
        if !with_history {
            return Ok(arrivals);
        }
        let mut walk = Walk::before(name, moved.position());
        let mut next = moved.version.clone();
        arrivals.between = Some((UnixMillis(0), moved.version.created_at));
        while let Some(timeline) = walk.next(calls).await? {
            for past_version in timeline.past {
                let is_continued = past_version.end().is_some_and(|end| match end.why {
                    Why::Replaced => true,
                    Why::Deleted => is_same_file(&past_version.version, &next),
                    Why::Moved { .. } => false,
                });
                if !is_continued {
                    arrivals.between = Some((past_version.ended_at(), moved.version.created_at));
                    return Ok(arrivals);
                }
                arrivals.dots.insert(past_version.dot());
                next = past_version.version;
            }
        }
        Ok(arrivals)
    }
}
