//! Performs the calls of a procedure on a simulated node.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use kepler_api::{Durability, Receipt, Replicas};
use kepler_catalog::command::{Consistency, Precondition, Refusal};
use kepler_records::history::object_version::Label;
use kepler_records::procedure::{Call, CallError, Composition, ErrorKind, Failure, ListedName, Reply};
use kepler_types::attributes::Attributes;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::record::EncodedRecord;
use kepler_types::version::{Moved, Version, head};

use super::Host;
use crate::client::{Records, name_of};
use crate::process::{Answer, Ask, Durable as _, Process};
use crate::run::Run;

/// How often a frozen process is looked at while something waits for it.
const THAW_CHECK: Duration = Duration::from_millis(100);

/// How long a busy process may take to go on after a local query.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Why a call or a procedure failed.
#[derive(Clone, Debug)]
pub(super) enum Error {
    Call(ErrorKind),
    Procedure(Failure),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::Procedure(failure)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(kind) => write!(f, "{kind:?}"),
            Self::Procedure(failure) => failure.fmt(f),
        }
    }
}

impl CallError for Error {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(kind) => *kind,
            Self::Procedure(_) => ErrorKind::Other,
        }
    }

    fn unfinished(self, _: String) -> Self {
        Self::Call(ErrorKind::Unknown)
    }
}

impl<P: Process> Run<P> {
    /// Performs a call and passes its result on, unless the process dies first.
    pub(super) fn perform(
        &mut self,
        host: Host,
        call: Call,
        then: impl FnOnce(&mut Self, Result<Reply, Error>) + 'static,
    ) {
        let ask = match call.clone() {
            Call::Backoff(most) => {
                let wait = most / 2 + self.up_to(most / 2);
                return self.after(wait, move |run| run.when_thawed(host, |run| then(run, Ok(Reply::Done))));
            }
            Call::List { prefix, after, limit } => {
                let page = self.list(host, &prefix, after.as_deref(), limit);
                return self
                    .after(Duration::ZERO, move |run| run.when_thawed(host, |run| then(run, Ok(page))));
            }
            Call::ReadReplaced(name) => {
                let replaced = |v: &&Version| v.name == name && self.ledger.superseded.contains(&v.dot);
                let versions =
                    self.ledger.stored.values().filter(replaced).map(|v| self.described(v)).collect();
                return then(self, Ok(Reply::Versions(versions)));
            }
            Call::Seen => {
                let seen = self.world.nodes[host.place].durable.seen_for_snapshot();
                return self.reply_after_pause(host, Reply::Seen(seen), then);
            }
            Call::SeenByReplicas(_) => {
                let seen = Reply::SeenByEach(self.seen_by_replicas());
                return self.reply_after_pause(host, seen, then);
            }
            Call::Clocks => {
                let clocks = Reply::Clocks { own: self.world.wall(host.place), members: self.wall_clocks() };
                return self.reply_after_pause(host, clocks, then);
            }
            Call::Receipt(version, _) => return then(self, Ok(Reply::Written(Box::new(receipt(*version))))),
            Call::DefaultHistory => return then(self, Ok(Reply::DefaultHistory(None))),
            Call::Scan { prefix, suffix, after, .. } => {
                let (heads, next) = self.list(host, &prefix, after.as_deref(), usize::MAX).into_page();
                let heads = heads.into_iter().filter(|head| head.name.as_str().ends_with(suffix));
                let records = heads.map(|head| (head.clone(), Ok(self.body(&head)))).collect();
                return self.after(Duration::ZERO, move |run| {
                    run.when_thawed(host, |run| then(run, Ok(Reply::Scanned(records, next))));
                });
            }
            Call::Timelines(query) => {
                let timelines = Reply::Timelines(self.timelines(host, &query), None);
                return self.reply_after_pause(host, timelines, then);
            }
            Call::Past(query) => {
                let records = Reply::Past(self.past_versions(host, &query));
                return self.reply_after_pause(host, records, then);
            }
            Call::End { dots, fate } => {
                self.procedures.ended.extend(&dots);
                Ask::End { name: name_of(0), dots, fate }
            }
            Call::WriteMarker { name, attributes, precondition } => {
                Ask::WriteMarker { name, attributes, precondition }
            }
            Call::Reinstate(name, entry, precondition) => {
                let mut attributes = Attributes::default();
                Label::write(Some(&entry.label()), &mut attributes).expect("a label is small");
                self.write(name, EncodedRecord { attributes, ..EncodedRecord::default() }, precondition, None)
            }
            Call::Sync | Call::Chain(..) => Ask::List { name: name_of(0) },
            Call::Read(name) | Call::Get(name) => Ask::Get { name, copied: true },
            Call::Delete { name, version, precondition } => Ask::Delete { name, only: version, precondition },
            Call::Put { name, encoded, precondition } => self.write(name, encoded, precondition, None),
            Call::Copy { version, to, precondition, .. } => copy(&version, to, precondition, None),
            Call::Move { relocation, to, precondition } => {
                copy(&relocation.version, to, precondition, relocation.moved)
            }
            Call::Compose(composition) => {
                let Composition { name, attributes, precondition, moved, .. } = *composition;
                self.write(
                    name,
                    EncodedRecord { attributes, ..EncodedRecord::default() },
                    precondition,
                    moved,
                )
            }
        };
        self.procedures.last += 1;
        let answered = move |run: &mut Self, answer| match run.reply(&call, answer) {
            Ok(Reply::Synced(consistency)) if let Call::Chain(name, versioning, _) = &call => {
                if consistency == Consistency::Local {
                    return run.when_thawed(host, |run| then(run, Err(Error::Call(ErrorKind::Unavailable))));
                }
                let chain = Reply::Chain(Box::new(run.chain(host, name, versioning)));
                run.reply_after_pause(host, chain, then);
            }
            Ok(synced @ Reply::Synced(_)) if run.plan.options.workload.records == Some(Records::Renames) => {
                run.reply_after_pause(host, synced, then);
            }
            result => run.when_thawed(host, |run| then(run, result)),
        };
        self.procedures.requests.insert(self.procedures.last, Box::new(answered));
        self.send(host.place, self.procedures.last, ask);
    }

    /// A version with the attributes that its root stands for.
    pub(super) fn described(&self, version: &Version) -> Version {
        let mut version = version.clone();
        if let Some(content) = &mut version.content
            && let Some(encoded) = self.procedures.encodings.get(&content.root)
        {
            content.attributes = encoded.attributes.clone();
        }
        version
    }

    /// The body that a version's root stands for.
    pub(super) fn body(&self, version: &Version) -> Vec<u8> {
        let encoded =
            version.content.as_ref().and_then(|content| self.procedures.encodings.get(&content.root));
        encoded.map(|encoded| encoded.body.clone()).unwrap_or_default()
    }

    /// A page of a node's own catalog.
    pub(super) fn list(&mut self, host: Host, prefix: &str, after: Option<&str>, limit: usize) -> Reply {
        let mut names: BTreeMap<Name, Vec<Version>> = BTreeMap::new();
        for version in self.world.nodes[host.place].durable.known() {
            if version.name.as_str().starts_with(prefix)
                && after.is_none_or(|after| version.name.as_str() > after)
            {
                names.entry(version.name.clone()).or_default().push(version);
            }
        }
        names.values().for_each(|survivors| self.procedures.folders.note_conflicts(survivors));
        let listed = |survivors: &Vec<Version>| {
            let has_other_versions = survivors.iter().filter(|version| !version.is_tombstone()).count() > 1;
            Some(ListedName { head: self.described(head(survivors)?), has_other_versions })
        };
        let mut heads: Vec<ListedName> = names.values().filter_map(listed).collect();
        // Short pages make the few files of a simulated folder span several.
        let limit = if limit == usize::MAX { limit } else { limit.min(3) };
        let next = (heads.len() > limit).then(|| heads[limit - 1].head.name.to_string());
        heads.truncate(limit);
        Reply::Page(heads, next)
    }

    /// Passes on the result of a local query, now and then so late that other nodes have acted since.
    fn reply_after_pause(
        &mut self,
        host: Host,
        reply: Reply,
        then: impl FnOnce(&mut Self, Result<Reply, Error>) + 'static,
    ) {
        let pause =
            if self.procedures.random.u8(..8) == 0 { self.up_to(LONGEST_PAUSE) } else { Duration::ZERO };
        self.after(pause, move |run| run.when_thawed(host, |run| then(run, Ok(reply))));
    }

    fn when_thawed(&mut self, host: Host, action: impl FnOnce(&mut Self) + 'static) {
        match (self.is_alive(host), self.world.is_responsive(host.place)) {
            (false, _) => {}
            (true, true) => action(self),
            (true, false) => self.after(THAW_CHECK, move |run| run.when_thawed(host, action)),
        }
    }

    fn write(
        &mut self,
        name: Name,
        encoded: EncodedRecord,
        precondition: Precondition,
        moved: Option<Moved>,
    ) -> Ask {
        let value = ChunkId::of(Codec::Raw, format!("record {}", self.procedures.last).as_bytes());
        self.procedures.encodings.insert(value, encoded);
        Ask::Put {
            name,
            value,
            precondition,
            durability: Durability::Quorum,
            hit: false,
            moved: moved.map(Box::new),
        }
    }

    fn reply(&mut self, call: &Call, answer: Option<Answer>) -> Result<Reply, Error> {
        let kind = match answer {
            Some(Answer::Listed { local, .. }) => {
                return Ok(Reply::Synced(if local { Consistency::Local } else { Consistency::Majority }));
            }
            Some(Answer::Read { survivors, .. }) => {
                self.procedures.folders.note_conflicts(&survivors);
                let versions = survivors.iter().map(|version| self.described(version));
                if !matches!(call, Call::Get(_)) {
                    return Ok(Reply::Versions(versions.collect()));
                }
                let live = versions.filter(|version| !version.is_tombstone());
                return Ok(Reply::Records(
                    live.map(|version| (version.clone(), self.body(&version))).collect(),
                ));
            }
            Some(Answer::Written(version)) => {
                self.procedures.folders.note_acknowledged(&version, self.world.now());
                return Ok(match call {
                    Call::Put { .. } | Call::WriteMarker { .. } => Reply::Stored(version.dot),
                    Call::Compose(_) | Call::Move { .. } => Reply::Written(Box::new(receipt(version))),
                    _ => Reply::Done,
                });
            }
            Some(Answer::Refused(Refusal::PreconditionFailed { .. })) => ErrorKind::PreconditionFailed,
            Some(Answer::Refused(Refusal::NotFound)) => ErrorKind::NotFound,
            Some(Answer::Refused(Refusal::NoQuorum { .. }) | Answer::NoOwners) => ErrorKind::Unavailable,
            Some(Answer::Refused(Refusal::Unknown { .. })) | None => ErrorKind::Unknown,
            Some(Answer::Refused(_)) => ErrorKind::Other,
        };
        Err(Error::Call(kind))
    }
}

fn copy(version: &Version, name: Name, precondition: Precondition, moved: Option<Moved>) -> Ask {
    let value = version.content.as_ref().expect("only files are copied").root;
    Ask::Put {
        name,
        value,
        precondition,
        durability: Durability::Quorum,
        hit: true,
        moved: moved.map(Box::new),
    }
}

fn receipt(version: Version) -> Receipt {
    let content = version.content.expect("a composition writes a file");
    Receipt {
        name: version.name,
        cid: content.root,
        size: content.size,
        chunks: content.chunks,
        version: version.dot.to_string(),
        created_at: version.created_at,
        durability: Durability::Quorum,
        replicas: Replicas { wanted: 0, acked: 0, nodes: Vec::new(), queued: Vec::new(), coded: None },
    }
}
