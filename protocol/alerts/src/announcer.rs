//! Which starts, ends and reminders of problems are due on one node, for one alert.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_api::{DAY, Health, HealthProblem, HealthStatus, MassDeletion, ProblemId, Summary};
use kepler_health::proves_end;
use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::time::{Instant, UnixMillis};

use crate::deletions::{self, PendingDeletions};
use crate::episode::Episode;
use crate::joins::{JoinReport, PendingJoins};
use crate::ledger::{CurrentNotices, Ledger};
use crate::majority::Contact;
use crate::message::{self, Change, Message, Section, UnchangedProblem};
use crate::records::{Notice, RosterMembers, Severity};

/// The most problems that are followed at once. Further ones wait, the worst first, until others have ended.
pub const MAX_PROBLEMS: usize = 256;

/// The least time that a watcher leaves to the one before it. It covers a check of health and a slow delivery.
const TURN: Duration = Duration::from_secs(45);

/// How long a problem must be gone, at most, before its first end is announced.
const SETTLED_AFTER: Duration = Duration::from_secs(60);

/// A problem that came back must be gone for this many times the alert's delay, and twice as long after each return.
const FLAPPING_FACTOR: u32 = 6;

const REMIND_AFTER: Duration = Duration::from_secs(7 * DAY.as_secs());

/// The circumstances of one check.
#[derive(Clone, Copy, Debug)]
pub struct Round<'a> {
    pub now: Instant,
    pub wall: UnixMillis,
    /// This node's place among the watchers, from 0.
    pub turn: usize,
    /// The other watchers that can deliver messages.
    pub others: &'a [NodeId],
    pub summary: &'a Summary,
}

/// The problems that one node follows for one alert.
#[derive(Debug)]
pub struct Announcer {
    me: NodeId,
    /// How long a problem must last.
    after: Duration,
    began: Instant,
    checked: Instant,
    next_id: u64,
    episodes: BTreeMap<ProblemId, Episode>,
    joins: PendingJoins,
    deletions: PendingDeletions,
    contact: Contact,
    pub ledger: Ledger,
}

/// Whether a change calls for a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    Due,
    /// It would be due soon, and goes along if there is a message anyway.
    Soon,
}

impl Announcer {
    /// The ids of this node's notices count up from `seed`, which must be random.
    pub fn new(me: NodeId, after: Duration, now: Instant, seed: u64) -> Self {
        Self {
            me,
            after,
            began: now,
            checked: now,
            next_id: seed,
            episodes: BTreeMap::new(),
            joins: PendingJoins::default(),
            deletions: PendingDeletions::default(),
            contact: Contact::default(),
            ledger: Ledger::default(),
        }
    }

    /// Notes a check of `health`, of whose problems this alert announces `problems`.
    pub fn observe(&mut self, now: Instant, health: &Health, problems: &[&HealthProblem]) {
        let elapsed = now.since(std::mem::replace(&mut self.checked, now));
        let present: BTreeMap<ProblemId, &HealthProblem> =
            problems.iter().map(|problem| (problem.id(), *problem)).collect();
        let standings = self.ledger.standings();
        for (id, _) in standings.iter().filter(|(_, standing)| standing.severity().is_some()) {
            self.episodes.entry(id.clone()).or_insert_with(|| Episode::new(now));
        }
        for problem in problems {
            if self.episodes.len() < MAX_PROBLEMS {
                self.episodes.entry(problem.id()).or_insert_with(|| Episode::new(now));
            }
        }
        self.contact = self.contact.after(now, health, settling_time(self.after, 0));
        let Self { me, after, contact, .. } = *self;
        self.episodes.retain(|id, episode| {
            let standing = standings.get(id).cloned().unwrap_or_default();
            let announced = standing.severity();
            let notices = standing.ids();
            if announced.is_none() && notices.iter().any(|id| !episode.notices.contains(id)) {
                // Its end was announced, so only what follows counts.
                *episode = Episode::new(now);
            }
            episode.notices = notices;
            match present.get(id) {
                Some(problem) => {
                    let was_gone = episode.gone_for(now).is_some_and(|gone| gone >= settling_time(after, 0));
                    episode.has_flapped |= was_gone && !episode.is_spent();
                    if contact == Contact::Steady || problem.node == Some(me) {
                        episode.is_doubtful = false;
                    } else if contact.is_lost() && episode.owed_since.is_none() {
                        episode.is_doubtful = true;
                    }
                    episode.seen(problem, elapsed, after);
                }
                // The majority has announced what really happened meanwhile.
                None if episode.is_doubtful && announced.is_none() && contact == Contact::Steady => {
                    return false;
                }
                None if proves_end(health, id, &standing.announcers()) => episode.missed(now, elapsed),
                // Nothing is known, so the time until its end is announced starts over.
                None => episode.gone_since = Some(now),
            }
            if episode.severity_for(after) > standing.undisputed_severity() {
                episode.owed_since.get_or_insert(now);
            } else if announced.is_some() {
                episode.owed_since = None;
            }
            let is_over = episode.is_spent() && episode.gone_for(now).is_some_and(|gone| gone >= after);
            announced.is_some() || episode.owed_since.is_some() || !is_over
        });
    }

    pub fn observe_roster(&mut self, now: Instant, wall: UnixMillis, roster: RosterMembers) {
        if self.ledger.join_notices().is_empty() {
            // The alert is from a backup, or an earlier release has added it or deleted its notice.
            self.record(Notice::of_members(0, self.joins.baseline(&roster), self.me, wall));
        }
        self.joins.observe(now, roster, &self.ledger.join_notices());
    }

    /// The message about machines that have joined, which does not wait for the alert's delay.
    pub fn due_joins(&self, round: Round<'_>, status: HealthStatus) -> Option<Message> {
        if round.now.since(self.joins.waiting_since()?) < TURN * round.turn as u32 {
            return None;
        }
        let JoinReport { sentences, known, supersedes } = self.joins.report(&self.ledger.join_notices());
        let notice = Notice { supersedes, ..Notice::of_members(0, known, self.me, round.wall) };
        Some(Message::joins(&sentences, status, notice))
    }

    pub fn set_deletions(&mut self, listed: &[MassDeletion]) {
        self.deletions.set_listed(listed);
    }

    /// The message about a mass deletion, which does not wait for the alert's delay either.
    pub fn due_deletion(&mut self, round: Round<'_>, status: HealthStatus) -> Option<Message> {
        let (deletion, waited) =
            self.deletions.next(round.now, round.wall, &self.ledger.deletion_notices())?;
        let is_my_turn = waited >= TURN * round.turn as u32;
        is_my_turn
            .then(|| Message::deletion(deletion, status, Notice::of_deletion(deletion, self.me, round.wall)))
    }

    /// Whether no majority answers, and the receiver has not been told just that.
    pub fn has_lost_contact(&self) -> bool {
        self.contact == Contact::Lost
    }

    /// Notes that the receiver has accepted [`Message::lost_contact`].
    pub fn said_lost_contact(&mut self, now: Instant) {
        if self.has_lost_contact() {
            self.contact = Contact::LostAndSaid(now);
        }
    }

    /// The message that is due after the last check.
    pub fn due(&self, round: Round<'_>) -> Option<Message> {
        let standings = self.ledger.standings();
        let mut changes = Vec::new();
        let mut is_due = false;
        for (id, episode) in &self.episodes {
            let standing = standings.get(id).cloned().unwrap_or_default();
            let case = Case { announcer: self, round, id, episode, standing };
            if let Some((urgency, change)) = case.start().or_else(|| case.end()).or_else(|| case.reminder()) {
                is_due |= urgency == Urgency::Due;
                changes.push(change);
            }
        }
        if !is_due {
            return None;
        }
        message::fit(round.summary, &mut changes);
        let changed: BTreeSet<ProblemId> = changes.iter().map(|change| change.notice.problem()).collect();
        let unchanged =
            standings.iter().filter(|(id, _)| !changed.contains(id)).filter_map(|(id, standing)| {
                let mut summary = self.summary(id, standing)?;
                let gone_for = self.episodes.get(id).and_then(|episode| episode.gone_for(round.now));
                if gone_for.is_some_and(|gone| !gone.is_zero()) {
                    summary.push_str(" (seems to have ended)");
                }
                Some(UnchangedProblem { kind: id.kind.clone(), severity: standing.severity()?, summary })
            });
        Some(message::compose(self.me, round.summary, changes, unchanged.collect()))
    }

    /// Notes that the receiver has accepted a message.
    pub fn delivered(&mut self, message: Message) {
        for notice in message.notices {
            self.record(notice);
        }
    }

    fn record(&mut self, notice: Notice) {
        self.next_id = self.next_id.wrapping_add(1);
        self.ledger.add(Notice { id: self.next_id, ..notice });
    }

    /// The message that all is well, if this node has seen no problem for the alert's delay.
    pub fn all_clear(&self, round: Round<'_>) -> Option<Message> {
        let has_watched = round.now.since(self.began) >= self.after + self.turn_delay(round);
        (has_watched && self.episodes.is_empty())
            .then(|| message::compose(self.me, round.summary, Vec::new(), Vec::new()))
    }

    /// The stored notices that are no longer needed.
    pub fn garbage(&self, wall: UnixMillis) -> Vec<u64> {
        self.ledger.garbage(|notice| {
            if notice.is_about_deletion() {
                age(notice, wall) >= deletions::REMEMBERED_FOR
            } else {
                !notice.is_about_joins() && !self.is_recent(notice, wall)
            }
        })
    }

    /// Whether a problem that starts now has come back after this end.
    fn is_recent(&self, end: &Notice, wall: UnixMillis) -> bool {
        age(end, wall) < self.after + settling_time(self.after, end.returns.saturating_add(1))
    }

    fn turn_delay(&self, round: Round<'_>) -> Duration {
        TURN.max(self.after / 4) * round.turn as u32
    }

    /// The latest short text of a problem.
    fn summary(&self, id: &ProblemId, standing: &CurrentNotices<'_>) -> Option<String> {
        let sighting = self.episodes.get(id).and_then(|episode| episode.problem.as_ref());
        let announced = || standing.open().next().map(|notice| notice.text.clone());
        sighting.map(|problem| message::summary(&problem.text)).or_else(announced)
    }
}

/// How long a problem that has come back `returns` times must be gone before its end is announced.
fn settling_time(after: Duration, returns: u32) -> Duration {
    match returns {
        0 => after.min(SETTLED_AFTER),
        _ => Backoff::new(after.saturating_mul(FLAPPING_FACTOR), DAY).delay(returns - 1),
    }
}

/// A time in the future is that of a wrong clock, and must not make a notice young for ever.
fn age(notice: &Notice, wall: UnixMillis) -> Duration {
    Duration::from_millis(wall.0.abs_diff(notice.at.0))
}

/// All that one node knows of one problem.
struct Case<'a> {
    announcer: &'a Announcer,
    round: Round<'a>,
    id: &'a ProblemId,
    episode: &'a Episode,
    standing: CurrentNotices<'a>,
}

impl Case<'_> {
    /// It has started, or has got worse.
    fn start(&self) -> Option<(Urgency, Change)> {
        let after = self.announcer.after;
        let problem = self.episode.present()?;
        if self.episode.is_doubtful
            && self.announcer.contact.is_settling(self.round.now, settling_time(after, 0))
        {
            return None;
        }
        let announced = self.standing.undisputed_severity();
        let nearly = self.episode.severity_for(after - after / 4);
        let (urgency, severity) = if self.is_owed() {
            (Urgency::Due, nearly.unwrap_or(Severity::of(problem.severity)))
        } else if nearly > announced {
            (Urgency::Soon, nearly?)
        } else {
            return None;
        };
        let prefix = match announced {
            Some(_) => "worse: ",
            None if self.returns() > 0 => "keeps coming back: ",
            None => "",
        };
        let line = message::reason(&format!("{prefix}{}", problem.reason()));
        Some((urgency, Change { section: Section::Started, line, notice: self.notice(Some(severity))? }))
    }

    fn end(&self) -> Option<(Urgency, Change)> {
        let gone_for = self.episode.gone_for(self.round.now)?;
        let section = match self.standing.severity() {
            Some(_) if self.is_responsible() => Section::Resolved,
            None if self.is_owed() && !self.episode.is_doubtful => Section::Missed,
            _ => return None,
        };
        // After a restart, some problems take a while to show again.
        if self.round.now.since(self.announcer.began) < self.announcer.after {
            return None;
        }
        let settling = settling_time(self.announcer.after, self.returns());
        let urgency = if gone_for >= settling + self.announcer.turn_delay(self.round) {
            Urgency::Due
        } else if gone_for >= settling / 2 {
            Urgency::Soon
        } else {
            return None;
        };
        let notice = self.notice(None)?;
        Some((urgency, Change { section, line: notice.text.clone(), notice }))
    }

    fn reminder(&self) -> Option<(Urgency, Change)> {
        let problem = self.episode.present()?;
        let silent_for = self.standing.open().map(|notice| age(notice, self.round.wall)).min()?;
        let urgency = if !self.is_responsible() || silent_for < REMIND_AFTER / 2 {
            return None;
        } else if silent_for < REMIND_AFTER + self.announcer.turn_delay(self.round) {
            Urgency::Soon
        } else {
            Urgency::Due
        };
        let notice = self.notice(self.standing.severity())?;
        Some((
            urgency,
            Change { section: Section::Reminder, line: message::reason(&problem.reason()), notice },
        ))
    }

    fn is_owed(&self) -> bool {
        let delay = self.announcer.turn_delay(self.round);
        self.episode.owed_since.is_some_and(|since| self.round.now.since(since) >= delay)
    }

    /// A problem belongs to the node that announced it, while that can deliver. Otherwise two nodes that see it differently
    /// would announce its start and its end in turns.
    fn is_responsible(&self) -> bool {
        let announcers = self.standing.announcers();
        announcers.contains(&self.announcer.me)
            || !announcers.iter().any(|node| self.round.others.contains(node))
    }

    fn returns(&self) -> u32 {
        let of_notice = |notice: &&Notice| {
            if notice.is_open() {
                notice.returns
            } else if self.announcer.is_recent(notice, self.round.wall) {
                notice.returns.saturating_add(1)
            } else {
                0
            }
        };
        self.standing.0.iter().map(of_notice).fold(u32::from(self.episode.has_flapped), u32::max)
    }

    /// It gets its id when it is delivered.
    fn notice(&self, severity: Option<Severity>) -> Option<Notice> {
        Some(Notice {
            id: 0,
            supersedes: self.standing.ids(),
            kind: self.id.kind.to_string(),
            subject: self.id.subject.clone(),
            text: self.announcer.summary(self.id, &self.standing)?,
            severity,
            returns: self.returns(),
            by: self.announcer.me,
            at: self.round.wall,
            roster: None,
        })
    }
}
