//! One catalog in memory that performs the calls of procedures at once, under clocks that a test sets.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_catalog::command::{Consistency, Precondition};
use kepler_catalog::history::{End, PastVersion, Why};
use kepler_catalog::roster::DefaultHistory;
use kepler_catalog::seen::Seen;
use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Content, Context, Dot, Moved, Origin, Version, head};

use crate::history::later;
use crate::history::timeline::{PastQuery, Query, Timeline};
use crate::history::trail::{MAX_MOVES, Need, Trail};
use crate::procedure::{Call, CallError, ErrorKind, Failure, ListedName, Procedure, Reply, Step};

/// The size of every file.
pub const SIZE: u64 = 100;

/// Entries in a page; so few that every test reads several.
const PAGE: usize = 2;

/// The limits of this world, far below those of a node.
pub const MAX_PAST_VERSIONS: usize = 16;
pub const MAX_SNAPSHOTS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0:?}")]
    Call(ErrorKind),
    #[error("{0}")]
    Unfinished(String),
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl CallError for Error {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(kind) => *kind,
            Self::Unfinished(_) => ErrorKind::Unknown,
            Self::Failure(_) => ErrorKind::Other,
        }
    }

    fn unfinished(self, left: String) -> Self {
        Self::Unfinished(left)
    }
}

#[derive(Clone)]
pub struct World {
    /// The time by two of the three clocks.
    pub now: UnixMillis,
    /// This node's clock, if it is wrong.
    pub own_clock: Option<UnixMillis>,
    pub has_majority: bool,
    /// What the other members have seen, if they are behind this node.
    pub seen_by_others: Option<Seen>,
    pub default: Option<DefaultHistory>,
    pub live: BTreeMap<Name, Vec<Version>>,
    past: BTreeMap<Dot, (PastVersion, UnixMillis)>,
    /// The tombstones that have not been collected.
    pub tombstones: BTreeMap<Name, Dot>,
    /// The most past versions in a timeline, and the entries in a page of history.
    pub limits: (usize, usize),
    /// The key that writes.
    pub caller: Option<CallerId>,
    bodies: BTreeMap<Dot, Vec<u8>>,
    pub seen: Seen,
    /// The names whose live or past versions have changed.
    pub touched: Vec<Name>,
    sequence: u64,
}

pub fn name(text: &str) -> Name {
    Name::stored(text).unwrap()
}

impl World {
    /// A cluster that was founded with `HISTORY_DAYS=days`, five seconds after a midnight.
    pub fn new(days: u16) -> Self {
        let now = UnixMillis(20_000 * 86_400_000 + 5_000);
        Self {
            now,
            own_clock: None,
            has_majority: true,
            seen_by_others: None,
            default: (days > 0).then_some(DefaultHistory { days, since: now }),
            live: BTreeMap::new(),
            past: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            limits: (MAX_PAST_VERSIONS, PAGE),
            caller: None,
            bodies: BTreeMap::new(),
            seen: Seen::default(),
            touched: Vec::new(),
            sequence: 0,
        }
    }

    pub fn wait(&mut self, time: Duration) {
        self.now = later(self.now, time);
    }

    pub fn put(&mut self, file: &str) -> Dot {
        self.put_with(file, Attributes::default())
    }

    pub fn put_with(&mut self, file: &str, attributes: Attributes) -> Dot {
        let root = ChunkId::of(Codec::Raw, &self.sequence.to_be_bytes());
        self.put_content(file, Content { root, ..content(SIZE, attributes) })
    }

    pub fn put_content(&mut self, file: &str, content: Content) -> Dot {
        self.wait(Duration::from_millis(1));
        self.write(name(file), Some(content), None, self.now)
    }

    pub fn delete(&mut self, file: &str) {
        self.wait(Duration::from_millis(1));
        self.delete_at(file, self.now);
    }

    /// Deletes a file through a node whose clock shows `time`.
    pub fn delete_at(&mut self, file: &str, time: UnixMillis) {
        self.write(name(file), None, None, time);
    }

    /// Writes a file whose CID is that of `text`.
    pub fn save(&mut self, file: &str, text: &str) -> Dot {
        self.wait(Duration::from_millis(1));
        let content = Content::new(ChunkId::of(Codec::Raw, text.as_bytes()), text.len() as u64, 1);
        self.write(name(file), Some(content), None, self.now)
    }

    pub fn rename(&mut self, from: &str, to: &str) -> Dot {
        self.wait(Duration::from_millis(1));
        let content = head(&self.live[&name(from)]).unwrap().content.clone();
        let dot = self.write(name(to), content, None, self.now);
        self.write(name(from), None, Some(Moved::new(name(to), dot)), self.now);
        dot
    }

    pub fn timeline(&self, file: &Name) -> Timeline {
        let Reply::Timelines(mut found, _) = self.timelines(Query::Name(file.clone())) else {
            unreachable!()
        };
        found.remove(0)
    }

    /// Answers the needs of a trail as a node does.
    pub fn trail(&self, file: &Name, may_read: impl Fn(&Name) -> bool) -> Trail {
        let mut trail = Trail::to(file.clone());
        while let Some(need) = trail.need() {
            let found = match need {
                Need::MovedTo(to) => {
                    let mut moved = self.past_versions_for(&PastQuery::MovedTo(to));
                    moved.sort_by_key(|moved| {
                        std::cmp::Reverse(moved.ended_at().0 - moved.version.created_at.0)
                    });
                    moved.into_iter().take(MAX_MOVES).collect()
                }
                Need::Before(file, position, limit) => {
                    let past = self.timeline(&file).past.into_iter();
                    past.filter(|earlier| earlier.position() < position).take(limit).collect()
                }
            };
            trail.supply(found, &may_read);
        }
        trail
    }

    /// Whether a version is live or has a past version.
    pub fn has(&self, dot: Dot) -> bool {
        self.past.contains_key(&dot) || self.live.values().flatten().any(|version| version.dot == dot)
    }

    pub fn is_live(&self, file: &str) -> bool {
        self.live.contains_key(&name(file))
    }

    /// The number of records whose names begin so.
    pub fn records(&self, prefix: &str) -> usize {
        self.live.keys().filter(|name| name.as_str().starts_with(&format!("\u{1}{prefix}"))).count()
    }

    /// Adds a version beside the others of its name, as a write that got no answer and surfaces late.
    pub fn surface(&mut self, mut version: Version) {
        version.dot = self.next_dot();
        self.live.entry(version.name.clone()).or_default().push(version);
    }

    pub fn run<T>(&mut self, mut procedure: Procedure<T>) -> Result<T, Error> {
        self.run_until(&mut procedure, None, |_| false).map(|step| match step {
            Step::Done(output) => output,
            Step::Call(_) => unreachable!("nothing stops it"),
        })
    }

    /// Runs a procedure whose calls fail, from the one with this number on, as if the majority were gone.
    pub fn run_cut_off<T>(&mut self, mut procedure: Procedure<T>, from: usize) -> Result<T, Error> {
        let (mut call, mut number) = (procedure.start(), 0);
        loop {
            let is_cut_off = number >= from && !matches!(call, Call::Backoff(_));
            let result =
                if is_cut_off { Err(Error::Call(ErrorKind::Unavailable)) } else { self.perform(call) };
            match procedure.resume(Instant::ZERO, result)? {
                Step::Call(next) => (call, number) = (next, number + 1),
                Step::Done(output) => return Ok(output),
            }
        }
    }

    /// Runs a procedure from its start or from `call`, and stops before a later call for which `stops` holds.
    pub fn run_until<T>(
        &mut self,
        procedure: &mut Procedure<T>,
        call: Option<Call>,
        stops: impl Fn(&Call) -> bool,
    ) -> Result<Step<T>, Error> {
        let mut call = call.unwrap_or_else(|| procedure.start());
        loop {
            let result = self.perform(call);
            match procedure.resume(Instant::ZERO, result)? {
                Step::Call(next) if !stops(&next) => call = next,
                step => return Ok(step),
            }
        }
    }

    pub fn perform(&mut self, call: Call) -> Result<Reply, Error> {
        let other = Some(self.now).filter(|_| self.has_majority);
        let own = self.own_clock.unwrap_or(self.now);
        Ok(match call {
            Call::Backoff(_) => Reply::Done,
            Call::Sync => Reply::Synced(other.map_or(Consistency::Local, |_| Consistency::Majority)),
            Call::Seen => Reply::Seen(self.seen.clone()),
            Call::SeenByReplicas(_) => {
                let others = other.map(|_| self.seen_by_others.as_ref().unwrap_or(&self.seen).clone());
                Reply::SeenByEach(vec![Some(self.seen.clone()), others.clone(), others])
            }
            Call::Read(name) => {
                self.seen_by_others = None;
                Reply::Versions(self.live.get(&name).cloned().unwrap_or_default())
            }
            Call::Clocks => Reply::Clocks { own, members: vec![Some(own), other, other] },
            Call::DefaultHistory => Reply::DefaultHistory(self.default),
            Call::ReadReplaced(_) => Reply::Versions(Vec::new()),
            Call::Get(name) => Reply::Records(
                self.live.get(&name).into_iter().flatten().map(|v| self.with_body(v)).collect(),
            ),
            Call::List { prefix, limit, .. } => {
                let heads = self.heads(&prefix, None).take(limit).cloned();
                Reply::Page(heads.map(|head| ListedName { head, has_other_versions: false }).collect(), None)
            }
            Call::Scan { prefix, suffix, after, .. } => {
                let heads: Vec<&Version> = self.heads(&prefix, after.as_deref()).take(PAGE).collect();
                let next = heads.last().map(|last| last.name.to_string());
                let heads = heads.into_iter().filter(|head| head.name.as_str().ends_with(suffix));
                Reply::Scanned(heads.map(|head| (head.clone(), Ok(self.with_body(head).1))).collect(), next)
            }
            Call::Timelines(query) => self.timelines(query),
            Call::Past(query) => Reply::Past(self.past_versions_for(&query)),
            Call::End { dots, .. } => {
                let ended = dots.iter().filter_map(|dot| self.past.remove(dot));
                self.touched.extend(ended.map(|(past, _)| past.version.name));
                Reply::Done
            }
            Call::Put { name, encoded, precondition } => {
                self.check(&name, precondition)?;
                let dot = self.write(name, Some(content(0, encoded.attributes)), None, own);
                self.bodies.insert(dot, encoded.body);
                Reply::Stored(dot)
            }
            Call::Delete { name, version, precondition } => {
                self.check(&name, precondition)?;
                let live = self.live.get_mut(&name).ok_or(Error::Call(ErrorKind::NotFound))?;
                let spared: Vec<Version> =
                    live.extract_if(.., |other| version.is_some_and(|dot| dot != other.dot)).collect();
                self.write(name.clone(), None, None, own);
                self.live.extend((!spared.is_empty()).then_some((name, spared)));
                Reply::Done
            }
            Call::Copy { version, to, precondition, .. } => {
                self.check(&to, precondition)?;
                self.write(to, version.content, None, own);
                Reply::Done
            }
            other => unreachable!("history does not call {other:?}"),
        })
    }

    fn check(&self, name: &Name, precondition: Precondition) -> Result<(), Error> {
        let head = head(self.live.get(name).into_iter().flatten());
        let found = head.map_or(Precondition::Absent, |head| Precondition::Head(head.dot));
        let holds = precondition == Precondition::None || precondition == found;
        holds.then_some(()).ok_or(Error::Call(ErrorKind::PreconditionFailed))
    }

    fn next_dot(&mut self) -> Dot {
        self.sequence += 1;
        let dot =
            Dot { origin: Origin { node: "a".parse().unwrap(), generation: 1 }, sequence: self.sequence };
        self.seen.insert(dot);
        dot
    }

    fn write(
        &mut self,
        name: Name,
        content: Option<Content>,
        moved: Option<Moved>,
        created_at: UnixMillis,
    ) -> Dot {
        self.touched.push(name.clone());
        let (dot, replaced) = (self.next_dot(), self.live.remove(&name).unwrap_or_default());
        let count = replaced.iter().map(|version| version.count).max().unwrap_or(0) + 1;
        let ended =
            self.tombstones.remove(&name).into_iter().chain(replaced.iter().map(|version| version.dot));
        let (context, moved) = (Context::new(ended).unwrap(), moved.map(Box::new));
        let first = head(&replaced).filter(|_| content.is_some()).map(|head| Box::new(head.file()));
        self.tombstones.extend(content.is_none().then(|| (name.clone(), dot)));
        let version = Version {
            name,
            dot,
            context,
            count,
            content,
            created_at,
            moved,
            by: self.caller.clone(),
            history: None,
            first,
        };
        for old in replaced.into_iter().filter(|old| !old.name.is_system()) {
            let ends = vec![End::of(&old, &version)];
            self.past.insert(old.dot, (PastVersion { version: old, ends }, self.now));
        }
        if !version.is_tombstone() {
            self.live.insert(version.name.clone(), vec![version]);
        }
        dot
    }

    fn with_body(&self, version: &Version) -> (Version, Vec<u8>) {
        (version.clone(), self.bodies.get(&version.dot).cloned().unwrap_or_default())
    }

    fn heads(&self, prefix: &str, after: Option<&str>) -> impl Iterator<Item = &Version> {
        let names = self.live.iter().filter(move |(name, _)| is_listed(name, prefix, after));
        names.filter_map(|(_, versions)| head(versions))
    }

    fn timelines(&self, query: Query) -> Reply {
        let before = if let Query::Older(_, position) = &query { Some(*position) } else { None };
        let timeline = |name: Name| {
            let past_versions =
                self.past.values().filter(|(past_version, _)| past_version.version.name == name);
            let mut past: Vec<PastVersion> =
                past_versions.clone().map(|(past_version, _)| past_version.clone()).collect();
            past.sort_by_key(|past_version| std::cmp::Reverse(past_version.position()));
            past.retain(|past_version| before.is_none_or(|before| past_version.position() < before));
            past.truncate(self.limits.0);
            let learned_at = past_versions.map(|(past_version, at)| (past_version.dot(), *at)).collect();
            Timeline {
                live: self.live.get(&name).cloned().unwrap_or_default(),
                name,
                past,
                limit: self.limits.0,
                learned_at,
            }
        };
        let (prefix, after, until, with_live) = match query {
            Query::Name(name) | Query::Older(name, _) => return Reply::Timelines(vec![timeline(name)], None),
            Query::Page { prefix, after, until, with_live } => (prefix, after, until, with_live),
        };
        let live = self.live.keys().filter(|name| with_live && !name.is_system());
        let names = self.past.values().map(|(past_version, _)| &past_version.version.name).chain(live);
        let names = names.filter(|name| until.as_deref().is_none_or(|until| name.as_str() <= until));
        let names: std::collections::BTreeSet<&Name> =
            names.filter(|name| is_listed(name, &prefix, after.as_deref())).collect();
        let page: Vec<Timeline> = names.into_iter().take(self.limits.1).cloned().map(timeline).collect();
        let next = page.last().map(|last| last.name.to_string());
        Reply::Timelines(page, next)
    }

    pub fn past_versions_for(&self, query: &PastQuery) -> Vec<PastVersion> {
        let is_meant = |past_version: &&PastVersion| match query {
            PastQuery::EndedSince(time) => past_version.ended_at() >= *time,
            PastQuery::EndedAfter(time, dot) => (past_version.ended_at(), past_version.dot()) > (*time, *dot),
            PastQuery::MovedTo(to) => {
                past_version.ends.iter().any(|end| matches!(&end.why, Why::Moved { name, .. } if name == to))
            }
        };
        let mut past_versions: Vec<PastVersion> =
            self.past.values().map(|(past_version, _)| past_version).filter(is_meant).cloned().collect();
        past_versions.sort_by_key(|past_version| (past_version.ended_at(), past_version.dot()));
        if !matches!(query, PastQuery::MovedTo(_)) {
            past_versions.truncate(self.limits.1);
        }
        past_versions
    }
}

fn is_listed(name: &Name, prefix: &str, after: Option<&str>) -> bool {
    name.as_str().starts_with(prefix) && after.is_none_or(|after| name.as_str() > after)
}

fn content(size: u64, attributes: Attributes) -> Content {
    Content { attributes, ..Content::new(ChunkId::of(Codec::Raw, b""), size, 1) }
}
