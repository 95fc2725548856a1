//! Exchange: anti-entropy for the versions that pushes and relays missed.
//!
//! When a peer announces another digest, a node compares their seen dots. It then pulls, in pages, every name for which
//! the peer has an unseen dot. The peer does the same in turn. The receiver follows these rules:
//!
//! - It merges the versions of each page.
//! - Once it knows all of the peer's survivors of a name, it adopts the stubs and past versions. With the name's
//!   last part, it drops the survivors that the peer has seen and does not hold, because they are superseded.
//! - After the last page, it adds the peer's seen dots as of the comparison.
//!
//! Pages are pipelined: the peer builds the next one while this node merges.
//!
//! From a peer whose database is not intact, only versions are accepted. A node that is not ready may have missed stubs
//! and endings that are collected by now. It therefore checks its survivors and past versions against the peer before
//! it adds the peer's seen dots. Rows from the pages need no check, since they are newer than the comparison.

mod difference;
mod search;
mod sync;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};

use self::difference::Comparison;
use self::search::Searches;
pub(crate) use self::sync::Rounds;
use crate::collect::{EXCHANGE_INTERVAL, Peers};
use crate::command::Ends;
use crate::history::changes;
use crate::merge::is_lost_there;
use crate::message::{Check, CheckPast, Cursor, MAX_CHECKED, NamePart, Page, Pull, Request, Response};
use crate::seen::Seen;
use crate::storage::Result;
use crate::traces::VersionTraces;
use crate::{Catalog, Event, LONGEST_REQUEST, Purpose, Step, Unreachable, relocation, tombstones};

/// Merging a page is delayed to a later transaction, so that the request for the next page leaves first.
const ASKED_FIRST: Duration = Duration::from_millis(1);

#[derive(Debug)]
struct Current {
    peer: NodeId,
    request: u64,
    phase: Phase,
    /// The peer's seen dots and its database, known after the comparison.
    theirs: Arc<Seen>,
    database: Option<DatabaseId>,
    /// The local seen sets of the origins in which the peer is ahead, sent with each pull. They grow only when a name
    /// continues on the next page, because the cursor already prevents other repeats.
    wanted: Seen,
    /// The dots that the pages reported as surviving or superseded.
    reported: Seen,
    /// All pages came from an intact database and were fully applied.
    whole: bool,
    thorough: bool,
    learnt: bool,
}

#[derive(Debug)]
enum Phase {
    /// Comparing the seen dots.
    Comparing(Box<Comparison>),
    /// Pulling the page after this cursor.
    Pulling(Option<Cursor>),
    /// In a thorough exchange after the last page: the names up to this one are checked.
    Checking(Option<Name>),
    /// All survivors are checked, or in the last request.
    Checked,
    /// After the survivors: the past versions up to this one are checked.
    CheckingPast(Dot),
}

/// The candidates for anti-entropy, and the running exchange.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub peers: Peers,
    /// For the pages that peers pull from this node.
    searches: Searches,
    current: Option<Current>,
    /// A received page, and when to merge it.
    received: Option<(Instant, Page)>,
    next: Instant,
}

impl Exchange {
    pub fn new(now: Instant) -> Self {
        Self {
            peers: Peers::default(),
            searches: Searches::default(),
            current: None,
            received: None,
            next: now,
        }
    }

    /// Starts an exchange with one of `peers` at the next timeout, because this node cannot vote until it catches up.
    pub fn hurry(&mut self, now: Instant, peers: impl IntoIterator<Item = NodeId>) {
        self.peers.hurry(now, peers);
        self.next = self.next.min(now);
    }

    /// Ends the running exchange, and ignores its responses.
    pub fn cancel(&mut self) {
        self.current = None;
        self.received = None;
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        if let Some((at, _)) = self.received {
            return Some(at);
        }
        if self.current.is_some() {
            return None; // The driver reports every request at its deadline.
        }
        self.peers.next_due().map(|first| first.max(self.next))
    }
}

impl Catalog {
    pub(crate) fn exchange_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        self.exchange.searches.expire(step.now);
        if self.exchange.received.as_ref().is_some_and(|(at, _)| *at <= step.now) {
            self.merge_received(step)?;
        }
        if self.exchange.current.is_none() && self.exchange.next <= step.now {
            self.begin_exchange(step)?;
        }
        Ok(())
    }

    fn begin_exchange(&mut self, step: &mut Step<'_>) -> Result<()> {
        debug_assert!(self.exchange.received.is_none(), "the previous exchange has merged all its pages");
        let is_here = |node: &NodeId| self.reachable.as_ref().is_none_or(|members| members.contains(node));
        let due = self.exchange.peers.due(step.now, is_here);
        let Some(peer) = self.rng.choice(due) else { return Ok(()) };
        self.exchange.next = step.now + self.exchange_pace(step);
        let comparison =
            Comparison::new(Arc::clone(self.knowledge.seen()), Arc::clone(self.knowledge.census()));
        let current = Current {
            peer,
            request: 0,
            phase: Phase::Checking(None),
            theirs: Arc::default(),
            database: None,
            wanted: Seen::default(),
            reported: Seen::default(),
            whole: true,
            thorough: step.electorate.standing.is_err(),
            learnt: false,
        };
        self.compare_next(step, current, Box::new(comparison))
    }

    fn own_database(&self, step: &Step<'_>) -> Option<DatabaseId> {
        // Before it is ready a node's database may not be the one that the roster binds.
        let own = step.electorate.members.get(&self.config.node).copied();
        own.filter(|_| step.electorate.standing.is_ok())
    }

    /// Sends the next comparison request. After the last, pulls pages if the peer is ahead.
    fn compare_next(
        &mut self,
        step: &mut Step<'_>,
        mut current: Current,
        mut comparison: Box<Comparison>,
    ) -> Result<()> {
        if let Some(question) = comparison.next() {
            current.phase = Phase::Comparing(comparison);
            self.send_exchange(step, current, Request::Compare(question));
            return Ok(());
        }
        let wanted;
        (current.theirs, wanted, current.database) = comparison.finish();
        current.wanted = self.seen_sets_for(&wanted);
        if let Some(database) = current.database {
            self.collect.announced(current.peer, database, Arc::clone(&current.theirs));
        }
        if current.wanted.iter().next().is_none() {
            return self.check_next(step, current);
        }
        self.pull(step, current, None);
        Ok(())
    }

    fn pull(&mut self, step: &Step<'_>, mut current: Current, after: Option<Cursor>) {
        let pull = Pull { after: after.clone(), wanted: current.wanted.clone() };
        current.phase = Phase::Pulling(after);
        self.send_exchange(step, current, Request::Pull(pull));
    }

    fn send_exchange(&mut self, step: &Step<'_>, mut current: Current, request: Request) {
        let deadline = step.now + LONGEST_REQUEST;
        current.request = self.request(current.peer, request, deadline, Purpose::Exchange);
        self.exchange.current = Some(current);
    }

    pub(crate) fn exchange_answer(
        &mut self,
        step: &mut Step<'_>,
        request: u64,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        self.merge_received(step)?;
        let Some(mut current) = self.exchange.current.take_if(|c| c.request == request) else {
            return Ok(());
        };
        match (response, std::mem::replace(&mut current.phase, Phase::Checking(None))) {
            (Ok(Response::Compared(answer)), Phase::Comparing(mut comparison)) => {
                let makes_sense = comparison.take(answer);
                if makes_sense {
                    return self.compare_next(step, current, comparison);
                }
            }
            (Ok(Response::Page(page)), Phase::Pulling(asked_after)) if page.database == current.database => {
                let next = page.next.clone();
                let is_same = next == asked_after;
                // Within a name the next question depends on what this page brings.
                if !is_same && matches!(next, Some(Cursor::Closed(_) | Cursor::Name(_))) {
                    self.pull(step, current, next);
                    self.exchange.received = Some((step.now + ASKED_FIRST, page));
                    return Ok(());
                }
                let learnt = self.merge_page(step, &mut current, page)?;
                if next.is_none() {
                    return self.check_next(step, current);
                }
                if learnt || !is_same {
                    self.pull(step, current, next);
                    return Ok(());
                }
            }
            (Ok(Response::Superseded(dots)), phase @ (Phase::Checking(_) | Phase::Checked)) => {
                // The response is void if this database was proved to be the latest since the request.
                let dots = if step.electorate.ends() == Ends::Missed { dots } else { Vec::new() };
                for dot in dots {
                    if let Some(survivor) = step.storage.survivor(&dot)? {
                        self.knowledge.drop_superseded(step.storage, &survivor.version.name, dot)?;
                        current.learnt = true;
                    }
                }
                current.phase = phase;
                return self.check_next(step, current);
            }
            (Ok(Response::PastChecked(checked)), phase @ Phase::CheckingPast(_)) => {
                for dot in checked.ended.iter().filter(|_| step.electorate.ends() == Ends::Missed) {
                    step.storage.remove_past(dot)?;
                }
                for past_version in &checked.past_versions {
                    changes::merge_ends(step.storage, past_version)?;
                }
                current.phase = phase;
                return self.check_next(step, current);
            }
            _ => {}
        }
        self.end_exchange(step, &current, false);
        Ok(())
    }

    /// After the last page, runs the remaining checks and ends the exchange.
    fn check_next(&mut self, step: &mut Step<'_>, mut current: Current) -> Result<()> {
        let ends = step.electorate.ends();
        // A database that may be an older copy neither drops rows on one peer's evidence nor accepts its own as
        // current.
        current.whole &= ends != Ends::Unproved;
        if current.whole && current.thorough && ends == Ends::Missed {
            let dots = self.unchecked(step, &mut current)?;
            if !dots.is_empty() {
                self.send_exchange(step, current, Request::Check(Check { dots }));
                return Ok(());
            }
            if let Some(check) = unchecked_past(step, &mut current, self.config.limits.past_per_check)? {
                self.send_exchange(step, current, Request::CheckPast(check));
                return Ok(());
            }
        }
        if current.whole {
            self.merge_peer_seen(step, &mut current)?;
        }
        self.end_exchange(step, &current, true);
        Ok(())
    }

    /// Adds the peer's seen dots of the wanted origins. All pages must have been merged.
    fn merge_peer_seen(&mut self, step: &mut Step<'_>, current: &mut Current) -> Result<()> {
        let before = self.knowledge.changes();
        for (origin, _) in current.wanted.iter() {
            if let Some(set) = current.theirs.origin(origin) {
                self.knowledge.union(step.storage, origin, set)?;
            }
        }
        current.learnt |= before != self.knowledge.changes();
        Ok(())
    }

    /// The next survivors that the peer is to be asked about; none once all are checked.
    fn unchecked(&self, step: &Step<'_>, current: &mut Current) -> Result<Vec<Dot>> {
        let Phase::Checking(checked) = &mut current.phase else { return Ok(Vec::new()) };
        if checked.is_none()
            && let Some(few) = self.unreported_survivors(step, &current.reported)?
        {
            current.phase = Phase::Checked;
            return Ok(few);
        }
        let mut dots = Vec::new();
        while dots.len() < MAX_CHECKED / 2 {
            let names = step.storage.names(checked.as_ref(), self.config.limits.page_names)?;
            if names.is_empty() {
                break;
            }
            for name in names {
                dots.extend(step.storage.survivors(&name)?.into_iter().map(|s| s.version.dot));
                *checked = Some(name);
                if dots.len() >= MAX_CHECKED / 2 {
                    break;
                }
            }
        }
        dots.truncate(MAX_CHECKED);
        Ok(dots)
    }

    /// The least time between two exchanges: a tenth of the usual while this node cannot vote.
    fn exchange_pace(&self, step: &Step<'_>) -> Duration {
        let catching_up = step.electorate.standing.is_err();
        if catching_up { EXCHANGE_INTERVAL / 10 } else { EXCHANGE_INTERVAL }
    }

    fn end_exchange(&mut self, step: &Step<'_>, current: &Current, done: bool) {
        let ours = self.knowledge.digest();
        let pace = self.exchange_pace(step);
        self.exchange.peers.ended(step.now, &current.peer, done, current.learnt, ours, pace);
        if done {
            self.events.push_back(Event::SeenChanged);
        }
    }

    /// Merges the page that came before the one that is awaited.
    fn merge_received(&mut self, step: &mut Step<'_>) -> Result<()> {
        let Some((_, page)) = self.exchange.received.take() else { return Ok(()) };
        let Some(mut current) = self.exchange.current.take() else { return Ok(()) };
        self.merge_page(step, &mut current, page)?;
        self.exchange.current = Some(current);
        Ok(())
    }

    /// Merges a page. Returns whether it brought new dots.
    fn merge_page(&mut self, step: &mut Step<'_>, current: &mut Current, page: Page) -> Result<bool> {
        let before = self.knowledge.changes();
        if page.history == Some(true) {
            self.knowledge.keep_history(step.storage)?;
        }
        self.knowledge.gather();
        for part in &page.names {
            self.apply_name(step, current, part, page.ready)?;
        }
        if page.ready {
            for dot in page.closed {
                if current.theirs.contains(&dot) {
                    self.knowledge.close(step.storage, dot)?;
                    current.reported.insert(dot);
                }
            }
        } else {
            current.whole = false;
        }
        self.knowledge.write_gathered(step.storage)?;
        if let (Some(Cursor::Within(..)), Some(part)) = (&page.next, page.names.last()) {
            // The name continues on the next page, which must not repeat these versions.
            for Version { dot, .. } in &part.versions {
                if current.wanted.origin(&dot.origin).is_some() {
                    current.wanted.insert(*dot);
                }
            }
        }
        let learnt = before != self.knowledge.changes();
        current.learnt |= learnt;
        Ok(learnt)
    }

    fn apply_name(
        &mut self,
        step: &mut Step<'_>,
        current: &mut Current,
        part: &NamePart,
        ready: bool,
    ) -> Result<()> {
        let survivors = self.learn_part(step.storage, part)?;
        let is_known = part.holds.iter().all(|dot| self.knowledge.contains(dot));
        // No later part brings these past versions again, so their dots must not count as seen.
        if !is_known && (part.last || part.past.is_some()) {
            current.whole = false;
        }
        if !is_known || !ready {
            return Ok(());
        }
        let past_versions = part.past.as_deref().unwrap_or_default();
        let stubs = part.stubs.iter().map(|stub| stub.dot);
        let ended: BTreeSet<Dot> =
            stubs.chain(past_versions.iter().map(|past_version| past_version.dot())).collect();
        // Unpublished survivors count too. If a peer has seen one, it was published before this database was restored
        // from an older copy.
        for ours in survivors {
            let dot = ours.version.dot;
            let theirs = VersionTraces {
                is_held: part.holds.contains(&dot),
                // Wait for the last part: a later one may carry this survivor's stub, and the target of its move.
                is_seen: part.last && current.theirs.contains(&dot),
                has_stub: ended.contains(&dot),
            };
            if theirs.has_ended() && !is_lost_there(step.electorate, &ours, &part.holds) {
                self.knowledge.drop_superseded(step.storage, &part.name, dot)?;
                current.learnt = true;
            }
        }
        // Past versions are sent only of the origins that were asked for.
        let keeps_history = self.keeps_history();
        let brings_past_version = |dot: &Dot| !keeps_history || current.wanted.origin(&dot.origin).is_some();
        let is_seen = |dot: &Dot| part.last && current.theirs.contains(dot) && brings_past_version(dot);
        for past_version in past_versions {
            // A stub is adopted only while its dot is unseen, and marks it then.
            let has_stub = part.stubs.binary_search_by_key(&past_version.dot(), |stub| stub.dot).is_ok();
            self.knowledge.adopt_past(
                step.storage,
                past_version,
                !has_stub && is_seen(&past_version.dot()),
            )?;
        }
        for stub in part.stubs.iter().filter(|stub| stub.name.as_ref() == Some(&part.name)) {
            self.knowledge.adopt_stub(step.storage, stub, is_seen(&stub.dot))?;
        }
        tombstones::adopt(step.storage, part.tombstones.iter().flatten())?;
        for tombstone in part.tombstones.iter().flatten() {
            relocation::await_target(step.storage, self.knowledge.seen(), tombstone)?;
        }
        for dot in part.holds.iter().copied().chain(ended) {
            current.reported.insert(dot);
        }
        Ok(())
    }
}

/// The next past versions that the peer is to be asked about; `None` once all are checked.
fn unchecked_past(step: &Step<'_>, current: &mut Current, limit: usize) -> Result<Option<CheckPast>> {
    let after = if let Phase::CheckingPast(dot) = &current.phase { Some(dot) } else { None };
    let past_versions = step.storage.past_after(after, limit)?;
    let Some(last) = past_versions.last().filter(|_| !Bug::MissedEndingsIgnored.is_planted()) else {
        return Ok(None);
    };
    current.phase = Phase::CheckingPast(last.dot());
    let dots = past_versions.iter().map(|past_version| past_version.dot()).collect();
    let estimated = past_versions
        .iter()
        .filter(|past_version| past_version.is_estimated())
        .map(|past_version| past_version.dot())
        .collect();
    Ok(Some(CheckPast { dots, estimated }))
}
