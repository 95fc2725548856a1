//! The summary of a cluster for its owner: whether the files are safe, whether saving works, and how much room is left.

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Health, SettingsSource, Space};

/// `GET /v1/summary`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SummaryReport {
    /// The answers.
    pub summary: Summary,
    /// The health from which they follow.
    pub health: Health,
}

/// The state of a cluster in plain sentences. Their words may change, so a program reads the states.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Summary {
    /// The worst tone of the answers and the other problems.
    pub tone: SummaryTone,
    /// The most important fact.
    pub headline: String,
    /// Whether the files are safe.
    pub files: FilesAnswer,
    /// Whether people can save files.
    pub saving: SavingAnswer,
    /// How much room is left.
    pub room: RoomAnswer,
    /// The machines, by id.
    pub machines: Vec<MachinePresence>,
    /// What to do, the most urgent first. Empty for a caller that is not an admin.
    pub remedies: Vec<Remedy>,
    /// The indexes of those `problems` of health that need attention, and that the answers do not cover.
    pub other_problems: Vec<usize>,
}

/// How urgent a statement is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum SummaryTone {
    /// All is well.
    Good,
    /// Nothing is broken, but there is something to know.
    #[default]
    Note,
    /// Something needs attention soon.
    Warn,
    /// Files cannot be read or saved.
    Bad,
}

/// The answer to "Are my files safe?".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FilesAnswer {
    /// The answer for a program.
    pub state: FilesState,
    /// How urgent it is.
    pub tone: SummaryTone,
    /// The answer for a person.
    pub text: String,
}

impl FilesAnswer {
    /// An answer of these parts.
    pub const fn new(state: FilesState, tone: SummaryTone, text: String) -> Self {
        Self { state, tone, text }
    }
}

/// What the running machines hold of the files. Backups do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum FilesState {
    /// Every file survives the loss of one more machine.
    Safe,
    /// Every file can be read, but the loss of one more machine may lose some.
    OneCopy,
    /// Some files cannot be read.
    Unavailable,
    /// The machines have not counted yet, or too few of them answer.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The answer to "Can we work?".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SavingAnswer {
    /// The answer for a program.
    pub state: SavingState,
    /// How urgent it is.
    pub tone: SummaryTone,
    /// The answer for a person. It starts with the machines that are away.
    pub text: String,
}

/// Whether the answering node takes writes of the default durability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum SavingState {
    /// Files of any name can be saved, as far as the room goes.
    Works,
    /// No file can be saved, or on full disks only the smallest.
    Stopped,
    /// Some writes may fail.
    #[default]
    #[serde(other)]
    Limited,
}

/// The answer to "How much room is left?".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RoomAnswer {
    /// How urgent it is.
    pub tone: SummaryTone,
    /// The answer for a person.
    pub text: String,
    /// The size of the files that still fit. Null if it is unknown, and for a caller that may not read everything.
    pub free_bytes: Option<u64>,
    /// The size of the stored files and their history, without further copies. Null in the same cases.
    pub used_bytes: Option<u64>,
}

impl RoomAnswer {
    /// An answer of these parts.
    pub fn new(space: Option<Space>, tone: SummaryTone, text: String) -> Self {
        let free_bytes = space.map(|space| space.free);
        let used_bytes = space.map(|space| space.used);
        Self { tone, text, free_bytes, used_bytes }
    }
}

/// Whether a machine is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MachinePresence {
    /// Its node.
    pub id: NodeId,
    /// What it is doing.
    pub state: MachineState,
    /// When it was switched off, or when an unreachable one was last heard, RFC 3339. Null if that is unknown.
    pub since: Option<UnixMillis>,
    /// Where its settings are changed; absent if it has not said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings_source: Option<SettingsSource>,
}

impl MachinePresence {
    /// A machine in this state.
    pub const fn new(id: NodeId, state: MachineState, since: Option<UnixMillis>) -> Self {
        Self { id, state, since, settings_source: None }
    }
}

/// What a machine is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum MachineState {
    /// It answers, and takes part.
    Running,
    /// It answers, but is not admitted or up to date yet.
    Starting,
    /// Its database was restored or lost, and too few other machines are left to readmit it.
    Restored,
    /// It hands its data to the others.
    Leaving,
    /// Its node was stopped on request, and has said so.
    SwitchedOff,
    /// It runs, but its disk does not answer, or it cannot reach the others.
    Unfit,
    /// It has crashed, lost power or lost its network.
    #[serde(other)]
    Unreachable,
}

/// Something that the owner should do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Remedy {
    /// The kind, such as `add-backup`, `start-machine` or `resume-repair`. Later releases may add kinds.
    pub action: String,
    /// The machine or the backup that it concerns.
    pub subject: Option<String>,
    /// The advice for a person.
    pub text: String,
    /// The command that does it, or shows how.
    pub command: Option<String>,
}

impl Remedy {
    /// A remedy without a subject or a command.
    pub fn new(action: &str, text: impl Into<String>) -> Self {
        Self { action: action.to_owned(), subject: None, text: text.into(), command: None }
    }

    /// Names the subject.
    #[must_use]
    pub fn about(self, subject: &str) -> Self {
        Self { subject: Some(subject.to_owned()), ..self }
    }

    /// Adds the command.
    #[must_use]
    pub fn command(self, command: impl Into<String>) -> Self {
        Self { command: Some(command.into()), ..self }
    }
}
