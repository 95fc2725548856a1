//! The text of a message.

use kepler_api::{HealthStatus, MassDeletion, ProblemKind, Summary};
use kepler_types::node_id::NodeId;
use kepler_types::wording::{one_line, shortened};

use crate::deletions;
use crate::records::{Notice, Severity};

/// The most bytes of a message. Discord accepts 2,000 characters, and ntfy 4,096 bytes.
pub const MAX_TEXT: usize = 1_800;

/// The part of a message that the summary and the changes may take. The rest is for the headings and the footer.
const MAX_CHANGES: usize = 1_500;

/// The most bytes of the summary, which leave room for one problem, and of its lines.
const MAX_LEAD: usize = 890;
const MAX_HEADLINE: usize = 100;
const MAX_ANSWER: usize = 290;

const MAX_REMEDIES: usize = 3;

/// The most bytes about a problem that has started, and about any other.
const MAX_REASON: usize = 600;
const MAX_SUMMARY: usize = 160;

const ADVICE: &str = " Run `kepler doctor` for the cause and its fix.";

const JOIN_ADVICE: &str = "Every machine of the cluster can read all files. If you did not expect this, follow docs/guide/THEFT.md.";

// Paths in the guide that the web UI serves. A test of the web UI checks that they exist.
const JOIN_GUIDE: &str = "/settings/guide/theft";
const DELETION_GUIDE: &str = "/settings/guide/history#undo-a-bad-sync";
const CONTACT_GUIDE: &str = "/settings/guide/troubleshooting#nodes-cannot-reach-each-other";

/// Followed by the kind of a problem. The web UI knows the section for each kind.
const PROBLEM_GUIDE: &str = "/settings/guide?problem=";

/// A message that is due. Report its fate to the [`Watcher`](crate::Watcher) before the next check.
#[derive(Clone, Debug)]
pub struct Message {
    /// For an e-mail: the most urgent news and the sender. The headline may say that all is well.
    pub subject: String,
    /// The summary, which starts with its headline, and then a line for each problem.
    pub text: String,
    /// The path of the guide's section on the most urgent news, unless all news is good.
    pub guide: Option<String>,
    pub occasion: Occasion,
    /// What the receiver knows once it has the message.
    pub(crate) notices: Vec<Notice>,
    /// Whether it is [`Message::lost_contact`].
    pub(crate) is_about_contact: bool,
}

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
        let text = "KeplerFS is healthy.".to_owned();
        Self {
            subject: text.clone(),
            text,
            guide: None,
            occasion: Occasion::Heartbeat,
            notices: Vec::new(),
            is_about_contact: false,
        }
    }

    /// It has no summary, whose headline would say that all is well. `status` is what a monitor already shows.
    pub(crate) fn joins(sentences: &[String], status: HealthStatus, notice: Notice) -> Self {
        let text = format!("{}\n{JOIN_ADVICE}\nReported by KeplerFS on {}.", sentences.join("\n"), notice.by);
        debug_assert!(text.len() <= MAX_TEXT, "{text}");
        let subject = subject(sentences.first().map_or("", String::as_str), sentences.len(), notice.by);
        Self {
            subject,
            text,
            guide: Some(JOIN_GUIDE.to_owned()),
            occasion: Occasion::News(status),
            notices: vec![notice],
            is_about_contact: false,
        }
    }

    /// It has no summary either.
    pub(crate) fn deletion(deletion: &MassDeletion, status: HealthStatus, notice: Notice) -> Self {
        let headline = deletions::headline(deletion);
        let text =
            format!("{headline}.\n{}\nReported by KeplerFS on {}.", deletions::advice(deletion), notice.by);
        debug_assert!(text.len() <= MAX_TEXT, "{text}");
        Self {
            subject: subject(&headline, 1, notice.by),
            text,
            guide: Some(DELETION_GUIDE.to_owned()),
            occasion: Occasion::News(status),
            notices: vec![notice],
            is_about_contact: false,
        }
    }

    /// All that is certain for a node that has reached neither a majority nor the receiver.
    pub(crate) fn lost_contact(node: NodeId, status: HealthStatus) -> Self {
        let headline = format!("{node} has lost contact with the other machines.");
        let text = format!(
            "{headline}\nIts messages did not get through either, so check its network. Details follow if this lasts.\n\
             Reported by KeplerFS on {node}."
        );
        Self {
            subject: subject(&headline, 1, node),
            text,
            guide: Some(CONTACT_GUIDE.to_owned()),
            occasion: Occasion::News(status),
            notices: Vec::new(),
            is_about_contact: true,
        }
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

impl Change {
    fn topic(&self) -> String {
        let prefix = match self.section {
            Section::Started => "",
            Section::Resolved => "Resolved: ",
            Section::Missed => "Started and ended: ",
            Section::Reminder => "Still open: ",
        };
        format!("{prefix}{}", self.notice.text)
    }
}

/// A problem that stays open, and that a message has no news of.
#[derive(Debug)]
pub struct UnchangedProblem {
    pub kind: ProblemKind,
    pub severity: Severity,
    pub summary: String,
}

/// The summary's headline, remedies and answers. The answer on saving is first, because it names the machines that are away.
fn lead(summary: &Summary) -> String {
    let mut lines = vec![one_line(&summary.headline, MAX_HEADLINE)];
    if !summary.remedies.is_empty() {
        let remedies: Vec<&str> =
            summary.remedies.iter().take(MAX_REMEDIES).map(|it| it.text.as_str()).collect();
        lines.push(one_line(&format!("What to do: {}", remedies.join(" ")), MAX_ANSWER));
    }
    for answer in [&summary.saving.text, &summary.files.text, &summary.room.text] {
        lines.push(one_line(answer, MAX_ANSWER));
    }
    shortened(lines.join("\n"), MAX_LEAD)
}

/// The subject of a message from `node` with `count` items, of which `first` is the most urgent.
fn subject(first: &str, count: usize, node: NodeId) -> String {
    let more = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
    format!("{}{more} (KeplerFS on {node})", one_line(first.trim_end_matches('.'), MAX_SUMMARY))
}

/// The line about a problem that has started.
pub fn reason(text: &str) -> String {
    one_line(text, MAX_REASON)
}

/// The short form, for all later mentions.
pub fn summary(text: &str) -> String {
    one_line(text, MAX_SUMMARY)
}

/// Keeps the most urgent changes that fit one message. The others stay due, and get the next.
pub fn fit(summary: &Summary, changes: &mut Vec<Change>) {
    changes.sort_by_key(|change| {
        // An absent member is the cause of most other problems, and says which machine to look at.
        let is_consequence = change.notice.problem().kind != ProblemKind::MEMBER_AWAY;
        (change.section, is_consequence, std::cmp::Reverse(change.notice.severity))
    });
    let mut length = lead(summary).len();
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
    let open = changed.chain(unchanged.iter().map(|problem| (problem.kind.clone(), problem.severity)));
    let status = monitor_status(open);
    let advice = if status == HealthStatus::Ok { "" } else { ADVICE };
    let footer = format!("\nReported by KeplerFS on {node}.{advice}");
    let mut text = lead(summary);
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
        list_while_they_fit(&mut text, &unchanged, MAX_TEXT - footer.len());
    }
    text += &footer;
    debug_assert!(text.len() <= MAX_TEXT, "{text}");
    let subject = match changes.first() {
        Some(change) => subject(&change.topic(), changes.len(), node),
        None => subject(&summary.headline, 1, node),
    };
    let most_urgent =
        changes.iter().find(|change| matches!(change.section, Section::Started | Section::Reminder));
    Message {
        subject,
        text,
        guide: most_urgent.map(|change| format!("{PROBLEM_GUIDE}{}", change.notice.problem().kind)),
        occasion: Occasion::News(status),
        notices: changes.into_iter().map(|change| change.notice).collect(),
        is_about_contact: false,
    }
}

/// The status in [`Occasion::News`], by the kinds and severities of the open problems.
pub fn monitor_status(open: impl IntoIterator<Item = (ProblemKind, Severity)>) -> HealthStatus {
    let breakages = open.into_iter().filter(|(kind, _)| *kind != ProblemKind::TOO_FEW_MEMBERS);
    breakages.map(|(_, severity)| severity.status()).max().unwrap_or(HealthStatus::Ok)
}

fn list_while_they_fit(text: &mut String, problems: &[UnchangedProblem], most: usize) {
    let more = |count: usize| item(&format!("and {count} more"));
    let limit = most - more(problems.len()).len();
    for (listed, problem) in problems.iter().enumerate() {
        let line = item(&problem.summary);
        if text.len() + line.len() > limit {
            return text.push_str(&more(problems.len() - listed));
        }
        text.push_str(&line);
    }
}

fn items(changes: &[Change], section: Section) -> String {
    changes.iter().filter(|change| change.section == section).map(|change| item(&change.line)).collect()
}

fn item(line: &str) -> String {
    format!("\n- {line}")
}
