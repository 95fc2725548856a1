//! Finds the dots that a peer has and this node lacks, and builds the pages that transfer them.
//!
//! The requester sends the fingerprints of its buckets. Where one differs, the peer splits a large bucket, or lists the
//! origins of a small one. The requester compares against a snapshot from the start of the exchange, so an equal bucket
//! tells it exactly what the peer has seen there.
//!
//! A name of which the requester lacks anything is sent whole, with all its stubs. The requester's own survivors may
//! have reached the peer, and been superseded there, since the comparison. Past versions can number thousands, so they
//! are sent only if the requester has not seen their dot or their successor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::version::{Dot, Origin, Version};

use super::search::{MissedNames, Search};
use crate::census::{Bucket, Census, Fingerprint, SPLIT};
use crate::merge::published;
use crate::message::{
    Claim, Compare, CompareResponse, Cursor, Division, MAX_CHECKED, MAX_COMPARED, NamePart, Page, Pull,
    Response, encoded_len,
};
use crate::seen::{Seen, SeenSet};
use crate::storage::{Result, Stub};
use crate::traces::VersionTraces;
use crate::{Catalog, Step, move_targets, tombstones};

/// A bucket with at most this many origins is listed, not split.
const LISTED: u64 = 16;

/// The most encoded bytes of splits and lists in one response.
const ANSWER_BYTES: usize = 256 << 10;

/// The most encoded bytes of seen sets in one pull.
const WANTED_BYTES: usize = 256 << 10;

/// The most runs of one origin in a pull. The dots of the other runs are sent again. One set must always fit, or a node
/// with a very fragmented set would never learn the rest.
const WANTED_RUNS: usize = 4096;

/// The most open buckets, and the most responses, in one comparison. No real cluster has that many origins, so the
/// comparison is abandoned beyond them.
const MAX_OPEN: usize = 1 << 20;
const MAX_ANSWERS: u32 = 1 << 14;

/// The most encoded bytes of names and closed dots in one page.
const PAGE_BYTES: usize = 384 << 10;

/// How many closed dots one page carries.
const PAGE_CLOSED: usize = 2000;

/// How many stubs of a name are read for one page. A busy file has one for each write that a member has missed.
const PAGE_STUBS: usize = 2048;

/// The requester's state while it compares its seen dots with a peer's.
#[derive(Debug)]
pub(super) struct Comparison {
    ours: Arc<Seen>,
    census: Arc<Census>,
    /// The peer's seen dots; valid only for the buckets compared so far.
    theirs: Seen,
    /// Origins of which the peer has seen more.
    wanted: BTreeSet<Origin>,
    open: BTreeSet<Bucket>,
    asked: Vec<Bucket>,
    answers: u32,
    database: Option<DatabaseId>,
}

impl Comparison {
    pub fn new(ours: Arc<Seen>, census: Arc<Census>) -> Self {
        Self {
            theirs: Seen::clone(&ours),
            ours,
            census,
            wanted: BTreeSet::new(),
            open: BTreeSet::from([Bucket::WHOLE]),
            asked: Vec::new(),
            answers: 0,
            database: None,
        }
    }

    /// The next request; `None` once the comparison is complete.
    pub fn next(&mut self) -> Option<Compare> {
        self.asked = self.open.iter().take(MAX_COMPARED).copied().collect();
        let claim =
            |bucket: &Bucket| Claim { bucket: *bucket, digest: self.census.fingerprint(*bucket).short() };
        (!self.asked.is_empty()).then(|| Compare { buckets: self.asked.iter().map(claim).collect() })
    }

    /// Applies the peer's response. Returns whether it is valid.
    pub fn take(&mut self, answer: CompareResponse) -> bool {
        let answered = answer.answered as usize;
        let same_database = self.answers == 0 || self.database == answer.database;
        self.answers += 1;
        self.database = answer.database;
        if !same_database || answered == 0 || answered > self.asked.len() || self.answers > MAX_ANSWERS {
            return false;
        }
        let asked: BTreeSet<Bucket> = self.asked.drain(..answered).collect();
        self.open.retain(|bucket| !asked.contains(bucket));
        if !answer.splits.iter().map(|s| &s.bucket).chain(&answer.listed).all(|b| asked.contains(b)) {
            return false;
        }
        for split in &answer.splits {
            let ours = self.census.split(split.bucket).into_iter();
            let parts = split.bucket.children().zip(ours.zip(split.digests.chunks(8)));
            self.open.extend(parts.filter(|(_, (ours, theirs))| ours[..] != **theirs).map(|(part, _)| part));
        }
        if self.open.len() > MAX_OPEN {
            return false;
        }
        for origin in answer.listed.iter().flat_map(|bucket| self.census.origins(*bucket)) {
            self.theirs.set_origin(*origin, SeenSet::default());
        }
        let listed = answer.listed.iter().copied().collect();
        for (origin, set) in answer.seen.iter().filter(|(origin, _)| Bucket::any_has(&listed, origin)) {
            if !self.ours.covers(origin, set) {
                self.wanted.insert(*origin);
            }
            self.theirs.set_origin(*origin, set.clone());
        }
        true
    }

    /// All that the peer had seen, the origins of which it had seen more, and its database.
    pub fn finish(self) -> (Arc<Seen>, BTreeSet<Origin>, Option<DatabaseId>) {
        (Arc::new(self.theirs), self.wanted, self.database)
    }
}

impl Catalog {
    /// Where this node's buckets differ from a peer's.
    pub(crate) fn compare(&self, step: &Step<'_>, compare: &Compare) -> CompareResponse {
        let census = self.knowledge.census();
        let database = self.own_database(step);
        let mut answer = CompareResponse {
            database,
            answered: 0,
            splits: Vec::new(),
            listed: Vec::new(),
            seen: Seen::default(),
        };
        let nothing = Fingerprint::default().short();
        let mut room = ANSWER_BYTES;
        for Claim { bucket, digest } in &compare.buckets {
            let ours = census.fingerprint(*bucket);
            let mut cost = 0;
            if ours.short() != *digest {
                let set = |origin: &Origin| Some((*origin, self.knowledge.seen().origin(origin)?.clone()));
                let little = ours.count() <= LISTED || *digest == nothing || !bucket.is_divisible();
                let list: Vec<(Origin, SeenSet)> =
                    if little { census.origins(*bucket).filter_map(set).collect() } else { Vec::new() };
                let bytes = encoded_len(&list);
                if little && (bytes <= room || !bucket.is_divisible() && answer.answered == 0) {
                    list.into_iter().for_each(|(origin, set)| answer.seen.set_origin(origin, set));
                    answer.listed.push(*bucket);
                    cost = bytes + 12;
                } else if bucket.is_divisible() && room >= 8 * SPLIT + 16 {
                    let digests = census.split(*bucket).concat();
                    answer.splits.push(Division { bucket: *bucket, digests });
                    cost = 8 * SPLIT + 16;
                } else {
                    break;
                }
            }
            room = room.saturating_sub(cost);
            answer.answered += 1;
        }
        answer
    }

    /// The survivors that the pages of an exchange did not mention; a new node has hardly any. `None` if they may be
    /// too many for one request.
    pub(super) fn unreported_survivors(&self, step: &Step<'_>, reported: &Seen) -> Result<Option<Vec<Dot>>> {
        let none = SeenSet::default();
        let origins = self.knowledge.seen().iter();
        let untold = origins.flat_map(|(origin, set)| {
            let beyond = set.beyond(reported.origin(origin).unwrap_or(&none));
            beyond.map(|sequence| Dot { origin: *origin, sequence })
        });
        let mut dots: Vec<Dot> = untold.take(MAX_CHECKED / 2 + 1).collect();
        let unpublished = step.storage.unpublished(None, MAX_CHECKED / 2 + 1)?;
        if dots.len().max(unpublished.len()) > MAX_CHECKED / 2 {
            return Ok(None);
        }
        dots.extend(unpublished.into_iter().map(|survivor| survivor.version.dot));
        let mut survivors = Vec::new();
        for dot in dots {
            if step.storage.survivor(&dot)?.is_some() {
                survivors.push(dot);
            }
        }
        Ok(Some(survivors))
    }

    /// The local seen sets of as many `wanted` origins as fit. The others are left for another exchange.
    pub(super) fn seen_sets_for(&self, wanted: &BTreeSet<Origin>) -> Seen {
        let mut wish = Seen::default();
        let mut room = WANTED_BYTES;
        for origin in wanted {
            let set =
                self.knowledge.seen().origin(origin).map(|set| set.abridged(WANTED_RUNS)).unwrap_or_default();
            let bytes = encoded_len(&(*origin, set.clone()));
            if bytes <= room {
                room -= bytes;
                wish.set_origin(*origin, set);
            }
        }
        wish
    }
}

/// The seen dots of the node that pulls a page, as far as its request shows them.
struct Asker {
    /// Its own seen sets for the origins that it wants, and this node's for all others.
    theirs: Seen,
    /// The origins that it wants.
    wanted: Seen,
}

impl Asker {
    /// Whether the requester may lack a version. One that arrived here after the comparison can be of an unwanted
    /// origin. It is sent with the first part of its name, so that the requester knows all survivors. Later parts
    /// (`again`) omit it, or each would repeat it.
    fn may_lack(&self, dot: &Dot, again: bool) -> bool {
        match self.wanted.origin(&dot.origin) {
            Some(set) => !set.contains(dot.sequence),
            None => !again,
        }
    }

    /// Whether a move's target has to be added to `part`.
    fn needs_target(&self, part: &NamePart, target: &Version) -> bool {
        self.may_lack(&target.dot, false) && part.targets.iter().flatten().all(|sent| sent.dot != target.dot)
    }
}

impl Catalog {
    /// Which of a peer's survivors are seen here and do not survive.
    ///
    /// A version whose successor still has a row is left to a page, which brings that successor too. The successor may be
    /// on this disk only.
    pub(crate) fn check(&mut self, step: &mut Step<'_>, dots: &[Dot]) -> Result<Response> {
        if !step.electorate.is_intact {
            return Ok(Response::NotReady(step.electorate.waits_for()));
        }
        let mut superseded = Vec::new();
        for dot in dots.iter().take(MAX_CHECKED) {
            if !VersionTraces::read(&*step.storage, self.knowledge.seen(), dot)?.has_ended() {
                continue;
            }
            let has_successor = match step.storage.stub(dot)?.and_then(|stub| stub.by) {
                Some(by) => step.storage.survivor(&by)?.is_some() || step.storage.stub(&by)?.is_some(),
                None => false,
            };
            if !has_successor {
                superseded.push(*dot);
            }
        }
        Ok(Response::Superseded(superseded))
    }

    /// The next page of names and closed dots after `pull.after`.
    pub(crate) fn page(&mut self, step: &Step<'_>, pull: Pull) -> Result<Page> {
        let mut theirs = Seen::clone(self.knowledge.seen());
        pull.wanted.iter().for_each(|(origin, set)| theirs.set_origin(*origin, set.clone()));
        let asker = Asker { theirs, wanted: pull.wanted };
        let mut page = Page {
            database: self.own_database(step),
            closed: Vec::new(),
            names: Vec::new(),
            next: None,
            ready: step.electorate.is_intact || Bug::AnswerBeforeReady.is_planted(),
            history: self.keeps_history().then_some(true),
        };
        let mut search =
            self.exchange.searches.resume(&asker.wanted, pull.after.as_ref().and_then(Cursor::name));
        page.next = self.fill(step, &mut page, &asker, &mut search, pull.after)?;
        if let Some(last) = page.next.as_ref().and_then(Cursor::name) {
            self.exchange.searches.suspend(step.now, search, last);
        }
        Ok(page)
    }

    /// Fills the page. Returns the cursor of the next page, if there is one.
    fn fill(
        &self,
        step: &Step<'_>,
        page: &mut Page,
        asker: &Asker,
        search: &mut Search,
        after: Option<Cursor>,
    ) -> Result<Option<Cursor>> {
        let mut room = PAGE_BYTES;
        let mut last_dot = None;
        let mut last_name = None;
        match after {
            None => {}
            Some(Cursor::Closed(dot)) => last_dot = Some(dot),
            Some(Cursor::Name(name)) => last_name = Some(name),
            Some(Cursor::Within(name, stub)) => {
                let part = self.part(step, asker, &name, Some(stub.as_ref()), &mut room)?;
                let next = (!part.last).then(|| within(&part, stub));
                page.names.push(part);
                if next.is_some() {
                    return Ok(next);
                }
                last_name = Some(name);
            }
        }
        if last_name.is_none() {
            page.closed = step.storage.closed_unseen_by(&asker.theirs, last_dot.as_ref(), PAGE_CLOSED)?;
            if page.closed.len() == PAGE_CLOSED {
                return Ok(page.closed.last().copied().map(Cursor::Closed));
            }
        }
        let MissedNames { names, has_more } =
            search.next_names(&*step.storage, self.knowledge.seen(), &asker.wanted, self.config.limits)?;
        for name in names {
            let before = room;
            let part = self.part(step, asker, &name, None, &mut room)?;
            if !part.last && before < PAGE_BYTES / 2 {
                // It begins the next page, where it may fit as a whole.
                return Ok(last_name.map(Cursor::Name));
            }
            if !part.last {
                let next = within(&part, None);
                page.names.push(part);
                return Ok(Some(next));
            }
            last_name = Some(name);
            if !(part.holds.is_empty() && part.stubs.is_empty() && part.past.is_none()) {
                page.names.push(part);
            }
        }
        Ok(if has_more { last_name.map(Cursor::Name) } else { None })
    }

    /// The rows of a name that the requester may lack. `went_on` is set for a later part, and holds the dot to resume
    /// after.
    fn part(
        &self,
        step: &Step<'_>,
        asker: &Asker,
        name: &Name,
        went_on: Option<Option<&Dot>>,
        room: &mut usize,
    ) -> Result<NamePart> {
        let ours = published(&*step.storage, name)?;
        let holds: Vec<Dot> = ours.iter().map(|v| v.dot).collect();
        let mut part = NamePart::new(name.clone(), holds, Vec::new());
        *room = room.saturating_sub(encoded_len(&part));
        for version in ours.into_iter().filter(|v| asker.may_lack(&v.dot, went_on.is_some())) {
            let target = move_targets::of_version(&*step.storage, &version)?;
            let target = target.filter(|target| asker.needs_target(&part, target));
            let bytes = encoded_len(&version) + target.as_ref().map_or(0, encoded_len);
            // One version always goes, so that a page always moves on.
            if bytes > *room && !(part.versions.is_empty() && *room > PAGE_BYTES / 2) {
                part.last = false;
                return Ok(part);
            }
            *room = room.saturating_sub(bytes);
            part.versions.push(version);
            if let Some(target) = target {
                part.targets.get_or_insert_default().push(target);
            }
        }
        part.last = self.add_superseded(step, asker, &mut part, went_on.flatten(), room)?;
        Ok(part)
    }

    /// Adds the stubs and past versions of a name after a dot, in the order of their dots. Returns whether all fitted.
    fn add_superseded(
        &self,
        step: &Step<'_>,
        asker: &Asker,
        part: &mut NamePart,
        after: Option<&Dot>,
        room: &mut usize,
    ) -> Result<bool> {
        let sends_past = self.keeps_history() && !Bug::PastVersionLeftBehind.is_planted();
        let limit = self.config.limits.past_per_part;
        let unseen = match sends_past {
            true => step.storage.past_unseen_by(&asker.theirs, &part.name, after, limit)?,
            false => Vec::new(),
        };
        let stubs = step.storage.stubs(&part.name, after, PAGE_STUBS)?;
        let cuts = [unseen.get(limit - 1).copied(), stubs.get(PAGE_STUBS - 1).map(|stub| stub.dot)];
        let cut = cuts.into_iter().flatten().min();
        let mut superseded: BTreeMap<Dot, Option<Stub>> = unseen.into_iter().map(|dot| (dot, None)).collect();
        superseded.extend(stubs.into_iter().map(|stub| (stub.dot, Some(stub))));
        superseded.retain(|dot, _| cut.is_none_or(|cut| *dot <= cut));
        for (dot, stub) in superseded {
            let successor = stub.as_ref().and_then(|stub| stub.by);
            let is_known =
                asker.theirs.contains(&dot) && successor.is_some_and(|by| asker.theirs.contains(&by));
            let past_version = if sends_past && !is_known { step.storage.past(&dot)? } else { None };
            let tombstone = if stub.is_some() { tombstones::superseded(&*step.storage, &dot)? } else { None };
            let target = match &stub {
                Some(stub) if successor.is_some_and(|by| asker.may_lack(&by, false)) => {
                    move_targets::of_stub(&*step.storage, stub)?
                }
                _ => None,
            };
            let target = target.filter(|target| asker.needs_target(part, target));
            let bytes = stub.as_ref().map_or(0, encoded_len)
                + target.as_ref().map_or(0, encoded_len)
                + tombstone.as_ref().map_or(0, encoded_len)
                + past_version.as_ref().map_or(0, encoded_len);
            if bytes > *room {
                return Ok(false);
            }
            *room -= bytes;
            part.stubs.extend(stub);
            if let Some(target) = target {
                part.targets.get_or_insert_default().push(target);
            }
            if let Some(tombstone) = tombstone {
                part.tombstones.get_or_insert_default().push(tombstone);
            }
            if let Some(past_version) = past_version {
                part.past.get_or_insert_default().push(past_version);
            }
        }
        Ok(cut.is_none())
    }
}

/// The cursor at which a name that did not fit continues.
fn within(part: &NamePart, before: Option<Dot>) -> Cursor {
    let stub = part.stubs.last().map(|stub| stub.dot);
    let past_version = part.past.iter().flatten().last().map(|past_version| past_version.dot());
    Cursor::Within(part.name.clone(), stub.max(past_version).or(before))
}
