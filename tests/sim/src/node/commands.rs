//! Commands to the catalog: what each was given for, and what follows from its outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::{Command, CommandId, Consistency, Outcome, Refusal};
use kepler_catalog::may_be_deleted;
use kepler_catalog::storage::{Storage as _, StorageError};
use kepler_chunks::replicator::{self, ActionId};
use kepler_chunks::upload::{Progress, Rest};
use kepler_members::replica;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version, head};

use super::Node;
use super::room::Room;
use crate::process::{Answer, Ask, Clocks, Output};

/// A client's write that has its dot.
#[derive(Clone, Copy)]
pub(super) struct Upload {
    pub(super) operation: u64,
    pub(super) dot: Dot,
    pub(super) value: ChunkId,
    pub(super) durability: Durability,
    /// Whether it moves or copies a stored version.
    pub(super) is_copy: bool,
    /// Whether it has counted the copy of an absent owner.
    pub(super) is_deferred: bool,
    /// Whether its chunks are placed again, under another roster.
    pub(super) is_repeat: bool,
}

pub(super) enum Issued {
    Begin { operation: u64, value: ChunkId, durability: Durability, hit: bool },
    Publish { upload: Upload, progress: Box<Progress> },
    Last { operation: u64 },
    Settle { dot: Dot },
    Collect { id: ActionId, chunks: Vec<ChunkId> },
    Abort { operation: u64 },
    Refuse { operation: u64, dot: Dot },
    List { operation: u64, name: Name, was_caught_up: bool },
}

/// The commands whose outcome is still to come.
#[derive(Default)]
pub(super) struct Commands {
    issued: BTreeMap<CommandId, Issued>,
    last: u64,
    /// How long a command waits for others, as it does behind a commit on a real node.
    pub(super) gather_for: Option<Duration>,
    gathered: Vec<replica::Input>,
    /// When the gathered commands get their transaction.
    pub(super) due: Option<Instant>,
}

impl Commands {
    /// Whether a `fast` version is being made known already.
    pub(super) fn is_settling(&self, dot: &Dot) -> bool {
        self.issued.values().any(|issued| matches!(issued, Issued::Settle { dot: other } if other == dot))
    }
}

impl Node {
    pub(super) fn command(
        &mut self,
        room: &mut Room,
        now: Instant,
        command: Command,
        issued: Issued,
    ) -> Result<(), StorageError> {
        self.commands.last += 1;
        let id = CommandId(self.commands.last);
        self.commands.issued.insert(id, issued);
        let input = replica::Input::Command(id, command);
        let Some(wait) = self.commands.gather_for else {
            return self.replica.handle(&mut room.db, now, input);
        };
        self.commands.gathered.push(input);
        self.commands.due.get_or_insert(now + wait);
        Ok(())
    }

    pub(super) fn commands_timeout(&mut self, room: &mut Room, now: Instant) -> Result<(), StorageError> {
        if self.commands.due.take_if(|due| *due <= now).is_none() {
            return Ok(());
        }
        self.commands.gathered.drain(..).try_for_each(|input| self.replica.handle(&mut room.db, now, input))
    }

    pub(super) fn client(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        operation: u64,
        ask: Ask,
    ) -> Result<(), StorageError> {
        let (command, issued) = match ask {
            Ask::Get { name, copied } => {
                let least = match copied && !Bug::FromMemory.is_planted() {
                    true => Consistency::Majority,
                    false => Consistency::Local,
                };
                (Command::Read { name, least }, Issued::Last { operation })
            }
            Ask::List { name } => (
                Command::Sync,
                Issued::List { operation, name, was_caught_up: self.replica.council().was_caught_up() },
            ),
            Ask::Delete { mut name, only, precondition } => {
                if Bug::DeleteFollowsMove.is_planted()
                    && let [only] = &room.db.survivors(&name)?[..]
                    && let Some(moved) = &only.version.moved
                {
                    name = moved.name.clone();
                }
                let durability = Durability::Quorum;
                let created_at = clocks.wall;
                let command =
                    Command::Delete { name, version: only, precondition, durability, created_at, by: None };
                (command, Issued::Last { operation })
            }
            Ask::WriteMarker { name, attributes, precondition } => {
                let command = Command::WriteMarker {
                    name,
                    attributes,
                    precondition,
                    created_at: clocks.wall,
                    by: None,
                };
                (command, Issued::Last { operation })
            }
            Ask::End { dots, fate, .. } => {
                (Command::End { dots, fate, created_at: clocks.wall, by: None }, Issued::Last { operation })
            }
            Ask::Put { name, value, precondition, durability, hit, moved } => (
                Command::Begin { name, precondition, durability, moved: moved.map(|moved| *moved) },
                Issued::Begin { operation, value, durability, hit },
            ),
        };
        self.command(room, clocks.now, command, issued)
    }

    /// Does the follow-up work of a write that was handed to the catalog, and answers its client.
    pub(super) fn end_write(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        Upload { operation, dot, durability, .. }: Upload,
        progress: &Progress,
        outcome: Outcome,
    ) -> Result<(), StorageError> {
        match progress.rest(durability, &outcome) {
            Rest::Nothing => {}
            Rest::Settle => {
                self.command(room, clocks.now, Command::Settle { dot }, Issued::Settle { dot })?
            }
            Rest::Forget => room.queue.forget(&dot),
        }
        let answer = match outcome {
            Outcome::Published { version, .. } => Answer::Written(version),
            Outcome::Refused(refusal) => Answer::Refused(refusal),
            other => unreachable!("{other:?} answers no request to publish"),
        };
        self.outputs.push_back(Output::Answer { operation, answer: answer.into() });
        Ok(())
    }

    pub(super) fn completed(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        id: CommandId,
        outcome: Outcome,
    ) -> Result<(), StorageError> {
        let Some(issued) = self.commands.issued.remove(&id) else { return Ok(()) };
        let (operation, answer) = match (issued, outcome) {
            (Issued::Begin { operation, value, durability, hit }, Outcome::Begun { dot }) => {
                let upload = Upload {
                    operation,
                    dot,
                    value,
                    durability,
                    is_copy: hit,
                    is_deferred: false,
                    is_repeat: false,
                };
                if hit {
                    self.copy(room, clocks.now, upload);
                } else {
                    self.upload(room, clocks.now, upload);
                }
                return Ok(());
            }
            (Issued::Publish { upload, progress }, outcome) => {
                return self.after_publish(room, clocks, upload, *progress, outcome);
            }
            (Issued::Abort { operation }, _) => (operation, Answer::NoOwners),
            (Issued::Refuse { operation, dot }, _) => {
                self.discard(room, clocks.now, dot);
                (operation, Answer::NoOwners)
            }
            (Issued::Collect { id, mut chunks }, outcome) => {
                if outcome != Outcome::Synced(Consistency::Majority) {
                    chunks.clear();
                }
                let done = self.collect(room, clocks.now, &chunks);
                self.healing.machine.handle(clocks.now, replicator::Input::Done { id, done });
                return Ok(());
            }
            (Issued::Settle { .. }, _) => return Ok(()),
            (Issued::List { operation, name, was_caught_up }, outcome) => {
                let survivors = room.db.survivors(&name)?;
                let versions: Vec<Version> = survivors.into_iter().map(|survivor| survivor.version).collect();
                let head = head(&versions).cloned();
                let local = outcome != Outcome::Synced(Consistency::Majority);
                if local && head.is_some() && may_be_deleted(&versions) {
                    (operation, Answer::Refused(Refusal::NoQuorum { answered: 1, needed: 2 }))
                } else {
                    (operation, Answer::Listed { head, local, was_caught_up })
                }
            }
            (Issued::Last { operation } | Issued::Begin { operation, .. }, outcome) => match outcome {
                Outcome::Published { version, .. } => (operation, Answer::Written(version)),
                Outcome::Read { survivors, consistency } => {
                    let local = consistency == Consistency::Local;
                    self.read(room, clocks.now, operation, survivors, local);
                    return Ok(());
                }
                Outcome::Refused(refusal) => (operation, Answer::Refused(refusal)),
                Outcome::Begun { .. } | Outcome::Synced(_) | Outcome::Seen(_) | Outcome::Done => {
                    return Ok(());
                }
            },
        };
        self.outputs.push_back(Output::Answer { operation, answer: answer.into() });
        Ok(())
    }
}
