//! The summary: three answers for a cluster's owner, in sentences without the words of the internals.
//!
//! | module | answers |
//! | --- | --- |
//! | `files` | Are my files safe? |
//! | `saving` | Can we work? |
//! | `room` | How much room is left? |
//! | `remedies` | What should I do? |
//! | `after_reset` | What is left to do after a reset of the keys? |
//! | `machines` | which machines are away, for all of these |
//! | `ailments` | the words for a machine that runs, but is slow or unfit |
//!
//! The summary says "safe" and "saving works" only where the members' reports show it. In doubt it says less.

mod after_reset;
mod ailments;
mod files;
mod machines;
mod remedies;
mod room;
mod saving;

use std::collections::BTreeMap;

use kepler_api::{
    Advice, FilesState, Health, HealthProblem, SavingState, Space, Summary, SummaryReport, SummaryTone,
};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::view::View;

pub use self::after_reset::ResetLeftovers;
use self::machines::Machines;
pub use self::room::mention_upload;
use crate::judge::roughly;
use crate::problem::{Coverage, Problem, needs_attention};

/// A comparison that takes longer than this is listed as a problem.
const USUAL_COMPARISON_SECS: u64 = 600;

/// What the answering node knows besides health.
#[derive(Clone, Copy, Debug)]
pub struct SummaryFacts<'a> {
    /// The answering node.
    pub me: NodeId,
    /// Its wall clock.
    pub now: UnixMillis,
    /// The agreed list of members; `None` before admission.
    pub roster: Option<&'a Roster>,
    /// The previous roster, while a write needs its majority too.
    pub joint_roster: Option<&'a Roster>,
    /// The members as gossip shows them.
    pub view: &'a View,
    /// Whether this node serves requests.
    pub is_ready: bool,
    /// When each member stopped, if it did so on request.
    pub clean_stops: &'a BTreeMap<NodeId, UnixMillis>,
    /// When each member was last heard.
    pub last_heard: &'a BTreeMap<NodeId, UnixMillis>,
    /// `None` if it is unknown.
    pub space: Option<Space>,
    /// Whether the caller may see the space.
    pub shows_space: bool,
    /// The advice to keep two copies, if a small machine costs most of the room.
    pub room_advice: Option<&'a Advice>,
    /// The time of the newest complete snapshot that is not on a disk with the data.
    pub last_backup: Option<UnixMillis>,
    /// For each backup on such a disk, the time of its newest complete snapshot.
    pub backups_on_data_disk: &'a [Option<UnixMillis>],
    /// The backups whose last run failed. Health reports one only when it is late.
    pub failed_backups: &'a [String],
    /// The alerts whose last test failed.
    pub failed_alert_tests: &'a [String],
    /// `None` if the keys were never reset.
    pub after_reset: Option<&'a ResetLeftovers>,
}

impl SummaryFacts<'_> {
    /// For example `5 minutes ago`. A node does not know the reader's time zone.
    fn ago(&self, time: UnixMillis) -> String {
        match self.now.0.saturating_sub(time.0) {
            ..60_000 => "just now".to_owned(),
            millis => format!("{} ago", roughly(millis)),
        }
    }
}

/// Answers the owner's questions. In the report's health, a machine that stopped cleanly is switched off, and not dead.
pub fn summarize(facts: SummaryFacts<'_>, mut health: Health) -> SummaryReport {
    let machines = Machines::new(&facts, &health);
    machines.reword_absences(&mut health);

    let mut summary = Summary {
        files: files::answer(&facts, &machines, &health),
        saving: saving::answer(&facts, &machines, &health),
        room: room::answer(&facts, &machines, &health),
        ..Summary::default()
    };
    summary.tone = summary.files.tone.max(summary.saving.tone).max(summary.room.tone);
    for (index, problem) in health.problems.iter().enumerate() {
        if needs_attention(problem) && !is_covered(problem, &machines, &health) {
            summary.other_problems.push(index);
            summary.tone = summary.tone.max(SummaryTone::Warn);
        }
    }
    summary.remedies = remedies::list(&facts, &machines, &health);
    summary.machines = machines.all;
    summary.headline = headline(&summary).to_owned();
    SummaryReport { summary, health }
}

/// Whether the answers already say what a problem means for the owner.
fn is_covered(problem: &HealthProblem, machines: &Machines, health: &Health) -> bool {
    match Problem::of(problem).map_or(Coverage::Never, |problem| problem.meaning().coverage) {
        Coverage::Never => false,
        Coverage::Always => true,
        Coverage::WhileAway(node) => machines.away.contains(&node) || machines.restored.contains(&node),
        Coverage::WhileAnyIsAway => !machines.away.is_empty() || machines.lost_majority.is_some(),
        Coverage::WhileComparisonIsShort => {
            health.nodes.iter().all(|node| node.comparing_secs < Some(USUAL_COMPARISON_SECS))
        }
    }
}

fn headline(summary: &Summary) -> &'static str {
    let is_calm = summary.tone <= SummaryTone::Note;
    match (summary.files.state, summary.saving.state) {
        (FilesState::Unavailable, _) => "Some files cannot be read.",
        (_, SavingState::Stopped) => "Saving does not work.",
        (_, SavingState::Limited) => "Saving may fail.",
        (FilesState::Safe, _) if is_calm => "Your files are safe.",
        (FilesState::Safe, _) => "Your files are safe, but something needs attention.",
        (FilesState::OneCopy, _) if is_calm && summary.machines.len() == 1 => {
            "Everything works, on one machine."
        }
        (FilesState::OneCopy, _) if is_calm => "Your files are available.",
        (FilesState::OneCopy, _) => "Your files are available, but something needs attention.",
        _ if is_calm => "Your files are being checked.",
        _ => "Something needs attention.",
    }
}
