//! Audit: a slow pass over all names that finds rows that a disk lost or brought back.
//!
//! Nodes that have seen the same writes hold the same live versions. A lost or returned row breaks that, and no exchange
//! notices, because exchanges follow what was seen. So each node walks through its names, a window at a time, and compares
//! fingerprints of 16 ranges of it with a member that has announced the same digest (range-based set reconciliation,
//! A. Meyer 2023, with windows in place of the upper levels, so that the work of a step is bounded). Both then list their
//! versions in each range that differs.
//!
//! Two nodes cannot tell which of them is right, so every reachable member is asked. A version that at least half of them
//! hold is put back; one that a majority of all members knows to be superseded is dropped.
//!
//! Fingerprints cover dots and names, so damage to the rest of a row is not found here.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};
use sha2::{Digest, Sha256};

use crate::census::Fingerprint;
use crate::command::Ends;
use crate::merge::{is_accounted_for, published};
use crate::message::{
    Audit, Check, MAX_CHECKED, MAX_RANGES, NamePart, Range, Recall, RecallResponse, Request, Response,
    Survivors, Testimony, encoded_len,
};
use crate::pace::Pace;
use crate::storage::{Result, Storage};
use crate::traces::VersionTraces;
use crate::{Catalog, Config, Event, Purpose, REQUEST_TIMEOUT, Step, Unreachable};

/// Names in one window.
const WINDOW: usize = 512;

/// The most names that one answer reads. The peer's window may cover more names here than it does there.
const MOST_NAMES: usize = 4 * WINDOW;

/// The most encoded bytes of names in the response to a recall.
const RECALL_BYTES: usize = 256 << 10;

/// The most disputed versions in one round.
const MAX_DOUBTS: usize = 1024;

/// A range of names: exclusive start, inclusive end. `None` is unbounded.
type Span = (Option<Name>, Option<Name>);

/// A version that this node and a peer disagree on.
#[derive(Debug)]
struct Doubt {
    name: Name,
    /// The version, if this node does not hold it.
    lost: Option<Version>,
    held: usize,
    gone: usize,
}

#[derive(Debug)]
enum Phase {
    /// Waiting to learn which of these ranges differ.
    Comparing(Vec<Span>),
    /// Waiting for the peer's versions of the last of these remaining ranges.
    Recalling(Vec<Span>),
    /// Waiting for the other members' testimony on the disputed versions.
    Hearing,
}

#[derive(Debug)]
struct Round {
    peer: NodeId,
    requests: BTreeSet<u64>,
    phase: Phase,
    doubts: BTreeMap<Dot, Doubt>,
}

/// The progress of the audit.
#[derive(Debug)]
pub(crate) struct Auditor {
    pace: Pace<Name>,
    /// The name after which the last window began.
    window_after: Option<Name>,
    round: Option<Round>,
    pub passes: u64,
}

impl Auditor {
    pub fn open(step: &Step<'_>, config: &Config) -> Result<Self> {
        Ok(Self { pace: Pace::open(b"audit", step, config)?, window_after: None, round: None, passes: 0 })
    }

    /// Ends the round, and ignores its responses.
    pub fn cancel(&mut self) {
        self.round = None;
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        // While a round is under way the driver reports every request at its deadline.
        self.round.is_none().then_some(self.pace.poll_timeout())
    }
}

/// The published live versions of a name. They are equal on all nodes with the same seen dots.
fn live(storage: &dyn Storage, name: &Name) -> Result<Vec<Version>> {
    Ok(published(storage, name)?.into_iter().filter(|version| !version.is_tombstone()).collect())
}

/// The fingerprint of the live versions of some names.
fn sum_up(storage: &dyn Storage, salt: u64, names: &[Name]) -> Result<Fingerprint> {
    let mut sum = Fingerprint::default();
    for name in names {
        live(storage, name)?.iter().for_each(|version| sum.add(&hash(salt, version)));
    }
    Ok(sum)
}

fn hash(salt: u64, version: &Version) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(salt.to_be_bytes());
    for text in [version.dot.origin.node.as_str(), version.name.as_str()] {
        hash.update((text.len() as u64).to_be_bytes());
        hash.update(text.as_bytes());
    }
    hash.update(version.dot.origin.generation.to_be_bytes());
    hash.update(version.dot.sequence.to_be_bytes());
    hash.finalize().into()
}

/// How many of the sorted `names` are not after `until`.
fn count_up_to(names: &[Name], until: Option<&Name>) -> usize {
    names.partition_point(|name| until.is_none_or(|until| name <= until))
}

/// The names of a span, no more than `limit`, and whether that is all of them.
fn names_of(storage: &dyn Storage, (after, until): &Span, limit: usize) -> Result<(Vec<Name>, bool)> {
    let mut names = storage.names(after.as_ref(), limit)?;
    let full = names.len() == limit;
    let within = count_up_to(&names, until.as_ref());
    let all = !full || within < names.len();
    names.truncate(within);
    Ok((names, all))
}

impl Catalog {
    pub(crate) fn audit_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        if self.audit.round.is_some() || !self.audit.pace.handle_timeout(step)? {
            return Ok(());
        }
        let ours = self.knowledge.digest();
        let alike = self.collect.members_with_digest(ours).filter(|node| self.is_reachable(node)).collect();
        let Some(peer) = self.rng.choice::<Vec<NodeId>>(alike).filter(|_| step.electorate.is_intact) else {
            return Ok(());
        };
        let names = step.storage.names(self.audit.pace.after(), WINDOW)?;
        let is_last = names.len() < WINDOW;
        let salt = self.rng.u64(..);
        let mut after = self.audit.pace.after().cloned();
        self.audit.window_after.clone_from(&after);
        let mut ranges = Vec::new();
        let mut spans = Vec::new();
        let mut pieces: Vec<&[Name]> = names.chunks(names.len().div_ceil(MAX_RANGES).max(1)).collect();
        if pieces.is_empty() {
            pieces.push(&[]); // The peer may have names where there are none here.
        }
        for (index, piece) in pieces.iter().enumerate() {
            let to_the_end = is_last && index + 1 == pieces.len();
            let until = piece.last().filter(|_| !to_the_end).cloned();
            let digest = sum_up(&*step.storage, salt, piece)?.digest();
            ranges.push(Range { until: until.clone(), digest });
            spans.push((std::mem::replace(&mut after, until.clone()), until));
        }
        let question = Audit { salt, seen: ours, after: self.audit.pace.after().cloned(), ranges };
        self.audit.round = Some(Round {
            peer,
            requests: BTreeSet::new(),
            phase: Phase::Comparing(spans),
            doubts: BTreeMap::new(),
        });
        self.ask_auditor(step, peer, Request::Audit(question));
        Ok(())
    }

    /// Audits a name at once if a read shows that this node or `peer` has lost or resurrected a row.
    pub(crate) fn audit_name(
        &mut self,
        step: &mut Step<'_>,
        peer: NodeId,
        name: &Name,
        found: &Survivors,
    ) -> Result<()> {
        let differs = !found.versions.is_empty() || !found.superseded.is_empty();
        if !differs || self.audit.round.is_some() || step.electorate.ends() != Ends::Met {
            return Ok(());
        }
        let versions = found.versions.iter().filter(|version| !version.is_tombstone()).cloned().collect();
        let part = NamePart::new(name.clone(), Vec::new(), versions);
        let recalled = RecallResponse { names: vec![part], gone: found.superseded.clone(), next: None };
        let mut round =
            Round { peer, requests: BTreeSet::new(), phase: Phase::Hearing, doubts: BTreeMap::new() };
        self.record_disputes(step, &mut round, recalled)?;
        self.recall(step, round, Vec::new())
    }

    fn ask_auditor(&mut self, step: &Step<'_>, to: NodeId, request: Request) {
        let deadline = step.now + REQUEST_TIMEOUT * 2;
        let id = self.request(to, request, deadline, Purpose::Audit);
        if let Some(round) = &mut self.audit.round {
            round.requests.insert(id);
        }
    }

    pub(crate) fn audit_answer(
        &mut self,
        step: &mut Step<'_>,
        request: u64,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        let Some(mut round) = self.audit.round.take_if(|round| round.requests.remove(&request)) else {
            return Ok(());
        };
        match (response, std::mem::replace(&mut round.phase, Phase::Hearing)) {
            (Ok(Response::Audited(differ)), Phase::Comparing(spans)) => {
                let last = spans.last().and_then(|(_, until)| until.clone());
                self.audit.passes += u64::from(last.is_none());
                self.audit.pace.advance(step, last)?;
                let differ: BTreeSet<usize> = differ.into_iter().map(usize::from).collect();
                let spans = spans.into_iter().enumerate().filter(|(index, _)| differ.contains(index));
                self.recall(step, round, spans.map(|(_, span)| span).collect())
            }
            (Ok(Response::Recalled(recalled)), Phase::Recalling(mut spans)) => {
                let Some((_, until)) = spans.pop() else { return Ok(()) };
                if let Some(next) = recalled.next.clone() {
                    spans.push((Some(next), until));
                }
                self.record_disputes(step, &mut round, recalled)?;
                self.recall(step, round, spans)
            }
            (response, Phase::Hearing) => {
                if let Ok(Response::Testified(testimony)) = response {
                    for dot in testimony.held {
                        round.doubts.entry(dot).and_modify(|doubt| doubt.held += 1);
                    }
                    for dot in testimony.gone {
                        round.doubts.entry(dot).and_modify(|doubt| doubt.gone += 1);
                    }
                }
                self.audit.round = Some(round);
                self.repair_disputed(step)
            }
            // The peer's seen dots changed, or it is unreachable. A later round finds the same difference.
            _ => Ok(()),
        }
    }

    /// Asks the peer for the next range that differs. After the last, asks the other members about the disputed
    /// versions.
    fn recall(&mut self, step: &mut Step<'_>, mut round: Round, spans: Vec<Span>) -> Result<()> {
        if let Some(span) = spans.last().filter(|_| round.doubts.len() < MAX_DOUBTS) {
            let mut holds = Vec::new();
            for name in names_of(&*step.storage, span, MOST_NAMES)?.0 {
                holds.extend(live(&*step.storage, &name)?.into_iter().map(|version| version.dot));
            }
            holds.truncate(MAX_CHECKED);
            let (after, until) = span.clone();
            let peer = round.peer;
            round.phase = Phase::Recalling(spans);
            self.audit.round = Some(round);
            self.ask_auditor(step, peer, Request::Recall(Recall { after, until, holds }));
            return Ok(());
        }
        if round.doubts.is_empty() {
            return Ok(());
        }
        let dots: Vec<Dot> = round.doubts.keys().copied().collect();
        let members = step.electorate.members.keys().copied();
        let others: Vec<NodeId> = members
            .filter(|node| *node != self.config.node && *node != round.peer && self.is_reachable(node))
            .collect();
        round.phase = Phase::Hearing;
        self.audit.round = Some(round);
        for node in others {
            self.ask_auditor(step, node, Request::Testify(Check { dots: dots.clone() }));
        }
        self.repair_disputed(step)
    }

    /// Records the versions that both nodes have seen, but only one holds.
    fn record_disputes(
        &mut self,
        step: &mut Step<'_>,
        round: &mut Round,
        recalled: RecallResponse,
    ) -> Result<()> {
        for part in recalled.names {
            let ours = step.storage.survivors(&part.name)?;
            for version in part.versions {
                if is_accounted_for(&*step.storage, &ours, &version)? {
                    continue;
                }
                if !self.knowledge.contains(&version.dot) {
                    self.learn(step.storage, &version)?;
                    continue;
                }
                let name = version.name.clone();
                let dot = version.dot;
                round.doubts.insert(dot, Doubt { name, lost: Some(version), held: 1, gone: 1 });
            }
        }
        for dot in recalled.gone {
            if let Some(survivor) = step.storage.survivor(&dot)?.filter(|survivor| survivor.published) {
                let name = survivor.version.name;
                round.doubts.insert(dot, Doubt { name, lost: None, held: 1, gone: 1 });
            }
        }
        Ok(())
    }

    /// Once all members have responded, restores the versions that most hold, and drops those that most have
    /// superseded.
    fn repair_disputed(&mut self, step: &mut Step<'_>) -> Result<()> {
        let Some(round) = self.audit.round.take_if(|round| round.requests.is_empty()) else {
            return Ok(());
        };
        let members = step.electorate.members.len();
        let was_full = round.doubts.len() >= MAX_DOUBTS;
        let mut repaired = 0;
        for (dot, doubt) in round.doubts {
            match doubt.lost {
                Some(version) if doubt.held >= doubt.gone => {
                    if self.knowledge.restore(step.storage, &version)? {
                        self.emit_written(&version);
                        self.report_conflict(step.storage, &version)?;
                        repaired += 1;
                    }
                }
                None if doubt.gone * 2 > members => {
                    // It may have been superseded here meanwhile.
                    repaired += usize::from(step.storage.survivor(&dot)?.is_some());
                    self.knowledge.drop_superseded(step.storage, &doubt.name, dot)?;
                }
                Some(_) | None => {}
            }
        }
        if repaired > 0 {
            // The window may lack more rows than one round restores. They must not wait for a whole pass.
            if was_full {
                self.audit.pace.rewind(self.audit.window_after.clone());
            }
            self.audit.pace.hurry(step.now);
            self.events.push_back(Event::Repaired(repaired));
        }
        Ok(())
    }

    /// Which of a peer's ranges differ here. A range that reaches past [`MOST_NAMES`] counts as different.
    pub(crate) fn audited(&self, step: &Step<'_>, audit: &Audit) -> Result<Response> {
        if audit.seen != self.knowledge.digest() || !step.electorate.is_intact {
            return Ok(Response::Done);
        }
        let names = step.storage.names(audit.after.as_ref(), MOST_NAMES)?;
        let mut rest = names.as_slice();
        let mut differ = Vec::new();
        for (index, range) in (0..).zip(&audit.ranges) {
            let within;
            (within, rest) = rest.split_at(count_up_to(rest, range.until.as_ref()));
            let is_cut_off = names.len() == MOST_NAMES && rest.is_empty();
            if is_cut_off || sum_up(&*step.storage, audit.salt, within)?.digest() != range.digest {
                differ.push(index);
            }
        }
        Ok(Response::Audited(differ))
    }

    /// An older copy of a database holds deleted versions, so only an intact one gives evidence.
    pub(crate) fn answer_recall(&self, step: &Step<'_>, recall: Recall) -> Result<Response> {
        if !step.electorate.is_intact {
            return Ok(Response::NotReady(step.electorate.waits_for()));
        }
        self.recalled(step, recall).map(Response::Recalled)
    }

    /// A database that is not intact says only that it knows none of the dots.
    pub(crate) fn answer_testify(&self, step: &Step<'_>, dots: &[Dot]) -> Result<Response> {
        let testimony = self.testify(step, dots)?;
        if !step.electorate.is_intact && testimony != Testimony::default() {
            return Ok(Response::NotReady(step.electorate.waits_for()));
        }
        Ok(Response::Testified(testimony))
    }

    /// The differences between this node's and a peer's live versions in a range.
    fn recalled(&self, step: &Step<'_>, recall: Recall) -> Result<RecallResponse> {
        let theirs: BTreeSet<Dot> = recall.holds.iter().copied().collect();
        let (names, all) = names_of(&*step.storage, &(recall.after, recall.until), MOST_NAMES)?;
        let mut answer =
            RecallResponse { gone: self.testify(step, &recall.holds)?.gone, ..RecallResponse::default() };
        let mut room = RECALL_BYTES;
        let mut last = None;
        for name in &names {
            let live = live(&*step.storage, name)?;
            let holds = live.iter().map(|version| version.dot).collect();
            let versions: Vec<Version> = live.into_iter().filter(|v| !theirs.contains(&v.dot)).collect();
            if !versions.is_empty() {
                let part = NamePart::new(name.clone(), holds, versions);
                let bytes = encoded_len(&part);
                if bytes > room && !answer.names.is_empty() {
                    answer.next = last;
                    return Ok(answer);
                }
                room = room.saturating_sub(bytes);
                answer.names.push(part);
            }
            last = Some(name.clone());
        }
        answer.next = last.filter(|_| !all);
        Ok(answer)
    }

    /// Reports which of these versions survive here, and which are superseded.
    fn testify(&self, step: &Step<'_>, dots: &[Dot]) -> Result<Testimony> {
        let mut testimony = Testimony::default();
        for dot in dots.iter().take(MAX_CHECKED) {
            let traces = VersionTraces::read(&*step.storage, self.knowledge.seen(), dot)?;
            if traces.is_held {
                testimony.held.push(*dot);
            } else if traces.has_ended() {
                testimony.gone.push(*dot);
            }
        }
        Ok(testimony)
    }
}
