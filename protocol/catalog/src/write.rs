//! Accepts or refuses commands, and starts their operations. `publish` builds and replicates the version.

use std::time::Duration;

use kepler_types::durability::Durability;
use kepler_types::planted::Bug;
use kepler_types::version::{Dot, Note, Version, is_content_type};

use crate::command::{Command, CommandId, Outcome, Precondition, Refusal};
use crate::dots::Dots;
use crate::history::changes;
use crate::operation::{Goal, MAX_OPERATIONS, Operation, Progress, Stage};
use crate::relocation::seen_for_snapshot;
use crate::storage::{Result, Storage, Survivor};
use crate::{Catalog, Event, Step};

/// How long a read of a name waits for a majority.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of a whole write, counted from the command that publishes it.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(9);

/// A read older than this is repeated before its name is written.
const READ_IS_FRESH: Duration = Duration::from_secs(1);

impl Catalog {
    /// Starts a command. Each is answered by exactly one [`Event::Completed`].
    pub fn handle_command(&mut self, step: &mut Step<'_>, id: CommandId, command: Command) -> Result<()> {
        if let Some(why) = self.refusal_reason(step, &command) {
            self.answer(id, Outcome::Refused(Refusal::NotReady(why)));
            return Ok(());
        }
        match command {
            Command::Begin { name, precondition, durability, moved } => {
                let dot = self.next_dot(step.storage)?;
                self.answer(id, Outcome::Begun { dot });
                let mut op = Operation::new(None, name, Goal::Upload, precondition, durability);
                (op.dot, op.moved) = (Some(dot), moved);
                if durability != Durability::Fast || op.is_fenced() {
                    let deadline = step.now + self.write_timeout() / 2;
                    self.enter(step, &mut op, Stage::READING, Some(deadline));
                }
                self.start(step, op, Progress::Moved)
            }
            Command::Publish { dot, mut content, source_file, is_deferred, created_at, by, within } => {
                let Some((number, mut op)) = self.take_begun(&dot) else {
                    self.answer(id, Outcome::Refused(Refusal::NotBegun));
                    return Ok(());
                };
                if let Some(content) = &mut content {
                    // Drop a content type that peers would reject, instead of failing the write.
                    content.content_type.take_if(|text| !is_content_type(text));
                }
                op.command = Some(id);
                op.goal = Goal::Write { content, created_at, by };
                op.source_file = source_file;
                op.is_deferred = is_deferred;
                self.write(step, number, op, within.min(self.write_timeout()))
            }
            Command::Abort { dot } => {
                let outcome = match self.take_begun(&dot) {
                    Some((number, mut op)) => {
                        self.refuse(step, &mut op, Refusal::NotBegun)?;
                        self.retire(&op, number);
                        Outcome::Done
                    }
                    None => Outcome::Refused(Refusal::NotBegun),
                };
                self.answer(id, outcome);
                Ok(())
            }
            Command::Settle { dot } => {
                if let Some(Survivor { version, published: false }) = step.storage.survivor(&dot)? {
                    self.settle(step, version)?;
                }
                self.answer(id, Outcome::Done);
                Ok(())
            }
            Command::Delete { name, version, precondition, durability, created_at, by } => {
                let goal = Goal::Delete { version, created_at, by };
                let mut op = Operation::new(Some(id), name, goal, precondition, durability);
                op.end = Some(step.now + self.write_timeout());
                let local = durability == Durability::Fast
                    && !op.is_fenced()
                    && self.head_of(step, &op.name)?.is_some();
                let progress = if local || Bug::LocalContextOnly.is_planted() {
                    self.enter(step, &mut op, Stage::Idle { read_at: None }, None);
                    self.decide(step, &mut op)?
                } else {
                    let deadline = step.now + self.write_timeout() / 2;
                    self.enter(step, &mut op, Stage::READING, Some(deadline));
                    Progress::Moved
                };
                self.start(step, op, progress)
            }
            Command::WriteMarker { name, attributes, precondition, created_at, by } => {
                let goal = Goal::Write { content: None, created_at, by };
                let op = Operation::new(Some(id), name, goal, precondition, Durability::Quorum);
                let dot = self.next_dot(step.storage)?;
                self.write_note(step, op, dot, Note::Marker(attributes))
            }
            Command::End { dots, fate, created_at, by } => {
                let dot = self.next_dot(step.storage)?;
                let name = changes::ending_name(&dot);
                let goal = Goal::Write { content: None, created_at, by };
                let op = Operation::new(Some(id), name, goal, Precondition::None, Durability::Quorum);
                self.write_note(step, op, dot, Note::Ends(dots, fate))
            }
            Command::Sync => self.sync(step, id),
            Command::SeenForSnapshot => {
                let seen = seen_for_snapshot(&*step.storage, self.seen().clone())?;
                self.answer(id, Outcome::Seen(seen));
                Ok(())
            }
            Command::Read { name, least } => {
                let goal = Goal::Read { least };
                let precondition = Precondition::None;
                let mut op = Operation::new(Some(id), name, goal, precondition, Durability::Quorum);
                let deadline = step.now + self.patience.timeout(READ_TIMEOUT);
                self.enter(step, &mut op, Stage::READING, Some(deadline));
                // Before admission there are no replicas to wait for.
                let is_alone = op.homes.is_empty();
                let progress = if is_alone { self.expire_reading(step, &mut op)? } else { Progress::Moved };
                self.start(step, op, progress)
            }
        }
    }

    /// Starts the write of a tombstone with a note. It reads its name first, so without a majority it has no effect.
    fn write_note(&mut self, step: &mut Step<'_>, mut op: Operation, dot: Dot, note: Note) -> Result<()> {
        (op.dot, op.note, op.end) = (Some(dot), Some(note), Some(step.now + self.write_timeout()));
        self.enter(step, &mut op, Stage::READING, Some(step.now + self.write_timeout() / 2));
        self.start(step, op, Progress::Moved)
    }

    const fn write_timeout(&self) -> Duration {
        self.patience.timeout(WRITE_TIMEOUT)
    }

    pub(crate) fn answer(&mut self, id: CommandId, outcome: Outcome) {
        self.events.push_back(Event::Completed(id, outcome));
    }

    /// The reason to refuse a command, if any. A write needs only admission: a node that is not ready cannot vote, but
    /// it can still coordinate the replicas that are.
    fn refusal_reason(&self, step: &Step<'_>, command: &Command) -> Option<String> {
        let writes = match command {
            Command::Publish { .. } | Command::Abort { .. } | Command::Settle { .. } => return None,
            Command::Begin { .. }
            | Command::Delete { .. }
            | Command::WriteMarker { .. }
            | Command::End { .. } => true,
            Command::Read { .. } | Command::Sync | Command::SeenForSnapshot => false,
        };
        if self.operations.len() >= MAX_OPERATIONS {
            return Some("too many operations are in progress".into());
        }
        if writes && self.closed {
            return Some("it is leaving the cluster".into());
        }
        if writes && step.electorate.number.is_none() {
            return Some(step.electorate.waits_for());
        }
        None
    }

    /// The next dot of this node's log, recorded as open.
    pub(crate) fn next_dot(&mut self, storage: &mut dyn Storage) -> Result<Dot> {
        self.usable_log(storage)?.next(storage)
    }

    /// This node's log. If its next dot already counts as seen, a damaged row overstated the log and has spread to the
    /// peers. No replica would store a version with that dot, so a new log begins.
    pub(crate) fn usable_log(&mut self, storage: &mut dyn Storage) -> Result<&mut Dots> {
        if self.knowledge.contains(&self.dots.peek()) && !Bug::ReuseDots.is_planted() {
            self.dots.begin_anew(storage, &mut self.rng)?;
        }
        Ok(&mut self.dots)
    }

    fn take_begun(&mut self, dot: &Dot) -> Option<(u64, Box<Operation>)> {
        let number = *self.writes.get(dot)?;
        if !matches!(self.operations.get(&number)?.goal, Goal::Upload) {
            return None;
        }
        Some((number, self.operations.remove(&number)?))
    }

    /// Continues a write after its upload. It reads the name first, unless the last read is fresh or the write is
    /// local.
    fn write(
        &mut self,
        step: &mut Step<'_>,
        number: u64,
        mut op: Box<Operation>,
        within: Duration,
    ) -> Result<()> {
        op.end = Some(step.now + within);
        let local =
            op.durability == Durability::Fast && !op.is_fenced() || Bug::LocalContextOnly.is_planted();
        let fresh =
            matches!(op.stage, Stage::Idle { read_at: Some(at) } if step.now.since(at) <= READ_IS_FRESH);
        let deadline = Some(step.now + within / 2);
        let mut progress = Progress::Moved;
        if local || fresh {
            op.agreed.take_if(|_| local);
            progress = self.decide(step, &mut op)?;
        } else if matches!(op.stage, Stage::Reading(_)) {
            op.deadline = deadline;
        } else {
            self.enter(step, &mut op, Stage::READING, deadline);
        }
        self.advance(step, number, op, progress)
    }

    /// Publishes a `fast` version once a majority of the owners has each chunk. No command waits for the result.
    fn settle(&mut self, step: &mut Step<'_>, version: Version) -> Result<()> {
        self.learn(step.storage, &version)?;
        self.report_conflict(step.storage, &version)?;
        let Version { name, dot, content, created_at, by, .. } = version.clone();
        let goal = Goal::Write { content, created_at, by };
        let mut op = Operation::new(None, name, goal, Precondition::None, Durability::Quorum);
        op.dot = Some(dot);
        op.end = Some(step.now + self.write_timeout());
        let deadline = op.end;
        self.enter(step, &mut op, Stage::publishing(version.clone(), None, None), deadline);
        self.start(step, op, Progress::Moved)?;
        self.relay(step, &[&version]);
        Ok(())
    }
}
