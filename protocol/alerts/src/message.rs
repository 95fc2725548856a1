//! The text of a message.

use kepler_api::{HealthStatus, ProblemKind, Summary, SummaryTone};
use kepler_types::node_id::NodeId;

use crate::records::{Notice, Severity};

/// The most bytes of a message. Discord accepts 2,000 characters, and ntfy 4,096 bytes.
pub const MAX_TEXT: usize = 1_800;

/// The part of a message that the summary and the changes may take. The rest is for the headline, the headings and the advice.
const MAX_CHANGES: usize = 1_500;

/// The most bytes of each of the summary's three answers. They leave room for one problem.
const MAX_ANSWER: usize = 290;

/// The most bytes about a problem that has started, and about any other.
const MAX_REASON: usize = 600;
const MAX_SUMMARY: usize = 160;

const ADVICE: &str = "\nRun `kepler doctor` for the cause and its fix.";

/// A message that is due. Report its fate to the [`Watcher`](crate::Watcher) before the next check.
#[derive(Clone, Debug)]
pub struct Message {
    /// A headline, the summary, and then a line for each problem.
    pub text: String,
    /// Why it is sent.
    pub occasion: Occasion,
    /// What the receiver knows once it has the message.
    pub(crate) notices: Vec<Notice>,
}

/// Why a message is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The periodic sign of life.
    Heartbeat,
    /// Problems started, ended or are still open. It has the worst that is open, or `Ok`. Too few machines do not count,
    /// because a monitor would then never see a small cluster recover.
    News(HealthStatus),
}

impl Message {
    pub(crate) fn heartbeat() -> Self {
        Self { text: "KeplerFS is healthy.".to_owned(), occasion: Occasion::Heartbeat, notices: Vec::new() }
    }
}

/// Where in a message a change belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// It started, or got worse.
    Started,
    Resolved,
    /// It lasted and ended while no message could be delivered.
    Missed,
    Reminder,
}

/// One line of a message, and the notice that records it.
#[derive(Debug)]
pub struct Change {
    pub section: Section,
    pub line: String,
    pub notice: Notice,
}

/// A problem that stays open, and that a message has no news of.
#[derive(Debug)]
pub struct UnchangedProblem {
    pub kind: ProblemKind,
    pub severity: Severity,
    pub summary: String,
}

/// The lines that follow the headline. Saving comes first, because its answer names the machines that are away.
fn answers(summary: &Summary) -> String {
    let texts = [&summary.saving.text, &summary.files.text, &summary.room.text];
    texts.map(|text| format!("\n{}", one_line(text, MAX_ANSWER))).concat()
}

/// The line about a problem that has started.
pub fn reason(text: &str) -> String {
    one_line(text, MAX_REASON)
}

/// The short form, for all later mentions.
pub fn summary(text: &str) -> String {
    one_line(text, MAX_SUMMARY)
}

/// Paths and errors in a text must not start lines of their own.
fn one_line(text: &str, most: usize) -> String {
    let mut line = text.replace(char::is_control, " ");
    if line.len() > most {
        line.truncate(line.floor_char_boundary(most - '…'.len_utf8()));
        line.push('…');
    }
    line
}

/// Keeps the most urgent changes that fit one message. The others stay due, and get the next.
pub fn fit(summary: &Summary, changes: &mut Vec<Change>) {
    changes.sort_by_key(|change| {
        // An absent member is the cause of most other problems, and says which machine to look at.
        let is_consequence = change.notice.problem().kind != ProblemKind::MEMBER_AWAY;
        (change.section, is_consequence, std::cmp::Reverse(change.notice.severity))
    });
    let mut length = answers(summary).len();
    changes.retain(|change| {
        length += item(&change.line).len();
        length <= MAX_CHANGES
    });
}

/// A message from `node` with these changes, which must [`fit`].
pub fn compose(
    node: NodeId,
    summary: &Summary,
    changes: Vec<Change>,
    mut unchanged: Vec<UnchangedProblem>,
) -> Message {
    let changed =
        changes.iter().filter_map(|change| Some((change.notice.problem().kind, change.notice.severity?)));
    let open: Vec<_> =
        changed.chain(unchanged.iter().map(|problem| (problem.kind.clone(), problem.severity))).collect();
    let worst = open.iter().map(|(_, severity)| *severity).max();
    let status = monitor_status(open);
    let mut text = format!("KeplerFS {} (reported by {node}).{}", state(worst, summary), answers(summary));
    for (section, heading) in [
        (Section::Started, ""),
        (Section::Resolved, "\nResolved:"),
        (Section::Missed, "\nStarted and ended since the last message:"),
    ] {
        let lines = items(&changes, section);
        if !lines.is_empty() {
            text += heading;
            text += &lines;
        }
    }
    let reminders = items(&changes, Section::Reminder);
    if !reminders.is_empty() || !unchanged.is_empty() {
        text += "\nStill open:";
        text += &reminders;
        unchanged.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
        list_while_they_fit(&mut text, &unchanged);
    }
    if worst.is_some() {
        text += ADVICE;
    }
    debug_assert!(text.len() <= MAX_TEXT, "{text}");
    Message {
        text,
        occasion: Occasion::News(status),
        notices: changes.into_iter().map(|change| change.notice).collect(),
    }
}

/// The status in [`Occasion::News`], by the kinds and severities of the open problems.
pub fn monitor_status(open: impl IntoIterator<Item = (ProblemKind, Severity)>) -> HealthStatus {
    let breakages = open.into_iter().filter(|(kind, _)| *kind != ProblemKind::TOO_FEW_MEMBERS);
    breakages.map(|(_, severity)| severity.status()).max().unwrap_or(HealthStatus::Ok)
}

fn list_while_they_fit(text: &mut String, problems: &[UnchangedProblem]) {
    let more = |count: usize| item(&format!("and {count} more"));
    let limit = MAX_TEXT - ADVICE.len() - more(problems.len()).len();
    for (listed, problem) in problems.iter().enumerate() {
        let line = item(&problem.summary);
        if text.len() + line.len() > limit {
            return text.push_str(&more(problems.len() - listed));
        }
        text.push_str(&line);
    }
}

fn state(worst: Option<Severity>, summary: &Summary) -> &'static str {
    match worst {
        // The summary also knows the problems that are too young to be announced.
        None if summary.files.tone.max(summary.saving.tone) >= SummaryTone::Warn => "has recovered in part",
        None => "is healthy again",
        Some(Severity::Noteworthy) => "needs attention",
        Some(Severity::Degraded) => "is degraded",
        Some(Severity::AtRisk) => "is at risk: one more failure may lose data",
        Some(Severity::Unavailable) => "cannot read or write some files",
    }
}

fn items(changes: &[Change], section: Section) -> String {
    changes.iter().filter(|change| change.section == section).map(|change| item(&change.line)).collect()
}

fn item(line: &str) -> String {
    format!("\n- {line}")
}
