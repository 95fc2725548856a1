//! The rules on one node, with a check every 30 seconds and a delay of ten minutes. `tests/simulations` has clusters.

mod cut_off;
mod deletions;
mod joins;

use std::time::Duration;

use kepler_api::HealthStatus::{AtRisk, Degraded};
use kepler_api::{AlertInfo, Health, HealthProblem, HealthStatus, NodeHealth, ProblemKind, Remedy, Summary};
use kepler_types::node_id::NodeId;
use kepler_types::time::{Instant, UnixMillis};

use crate::announcer::MAX_PROBLEMS;
use crate::ledger::MAX_UNSAVED;
use crate::records::{Notice, RosterMembers, Severity};
use crate::{Check, MAX_TEXT, Occasion, Watcher, announced_status};

const WEEK: u64 = 7 * 24 * 60;

fn node(name: &str) -> NodeId {
    name.parse().unwrap()
}

fn late(backup: &str) -> HealthProblem {
    HealthProblem::new(ProblemKind::BACKUP_LATE, Degraded, format!("{backup} is late")).about(backup)
}

fn one_machine() -> HealthProblem {
    HealthProblem::new(ProblemKind::TOO_FEW_MEMBERS, AtRisk, "one member")
}

const SENDER: &str = "Reported by KeplerFS on a.";
const LEAD: &str = "Everything works.\nSaving works.\nAll safe.\n1 GiB free.";

fn summary(saving: &str, files: &str, room: &str) -> Summary {
    let mut summary = Summary { headline: "Everything works.".to_owned(), ..Summary::default() };
    summary.saving.text = saving.to_owned();
    summary.files.text = files.to_owned();
    summary.room.text = room.to_owned();
    summary
}

/// The watcher `a`, its catalog and its receiver.
struct Rig {
    alert: AlertInfo,
    watcher: Watcher,
    seconds: u64,
    nodes: Vec<NodeHealth>,
    summary: Summary,
    roster: Option<RosterMembers>,
    watchers: Vec<NodeId>,
    stored: Vec<Notice>,
    is_disk_full: bool,
    is_status_open: bool,
    /// The receiver's `Retry-After`, while it refuses.
    refusal: Option<Option<Duration>>,
    attempts: usize,
    /// The minute and the text of each accepted message.
    received: Vec<(u64, String)>,
    occasions: Vec<Occasion>,
    subjects: Vec<String>,
}

impl Rig {
    fn new(heartbeat: bool) -> Self {
        let alert =
            AlertInfo { id: "1".to_owned(), server: "https://x.test".to_owned(), heartbeat, after_secs: 600 };
        Self {
            watcher: Watcher::new(node("a"), alert.clone(), Instant::ZERO, 0),
            alert,
            seconds: 0,
            nodes: vec![NodeHealth::idle(node("a")), NodeHealth::idle(node("b"))],
            summary: summary("Saving works.", "All safe.", "1 GiB free."),
            roster: None,
            watchers: vec![node("a")],
            stored: Vec::new(),
            is_disk_full: false,
            is_status_open: false,
            refusal: None,
            attempts: 0,
            received: Vec::new(),
            occasions: Vec::new(),
            subjects: Vec::new(),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO + Duration::from_secs(self.seconds)
    }

    fn restart(&mut self) {
        self.watcher = Watcher::new(node("a"), self.alert.clone(), self.now(), self.seconds << 20);
    }

    fn run(&mut self, minutes: u64, problems: &[HealthProblem]) {
        let mut health = Health { nodes: self.nodes.clone(), ..Health::default() };
        health.add_problems(problems.to_vec());
        for _ in 0..minutes * 2 {
            let now = self.now();
            let wall = UnixMillis(self.seconds * 1_000);
            self.watcher.handle_records(self.stored.clone(), self.is_status_open);
            if let Some(roster) = &self.roster {
                self.watcher.handle_roster(now, wall, roster.clone());
            }
            if let Some(message) = self.watcher.handle_check(Check {
                now,
                wall,
                health: &health,
                summary: &self.summary,
                watchers: &self.watchers,
            }) {
                self.attempts += 1;
                if let Some(retry_after) = self.refusal {
                    self.watcher.handle_undelivered(now, "503".to_owned(), retry_after);
                } else {
                    self.received.push((self.seconds / 60, message.text.clone()));
                    self.occasions.push(message.occasion);
                    self.subjects.push(message.subject.clone());
                    self.watcher.handle_delivered(now, message);
                }
            }
            if !self.is_disk_full {
                self.stored.extend_from_slice(self.watcher.unsaved());
                let garbage = self.watcher.garbage(wall);
                self.stored.retain(|notice| !garbage.contains(&notice.id));
            }
            self.seconds += 30;
        }
    }

    fn minutes(&self) -> Vec<u64> {
        self.received.iter().map(|(minute, _)| *minute).collect()
    }

    fn text(&self, index: usize) -> &str {
        &self.received[index].1
    }
}

#[test]
fn a_problem_is_announced_with_its_end_beside_a_worse_one() {
    let mut rig = Rig::new(false);
    rig.run(60, &[one_machine()]);
    rig.run(60, &[one_machine(), late("usb").remedy("plug it in")]);
    rig.run(60, &[one_machine()]);
    rig.run(180, &[]);
    assert_eq!(rig.minutes(), [10, 70, 121, 181]);
    let rest = format!("Still open:\n- one member\n{SENDER}");
    let advice = "Run `kepler doctor` for the cause and its fix.";
    assert_eq!(rig.text(1), format!("{LEAD}\n- usb is late: plug it in\n{rest} {advice}"));
    assert_eq!(rig.text(2), format!("{LEAD}\nResolved:\n- usb is late\n{rest}"));
    assert_eq!(rig.text(3), format!("{LEAD}\nResolved:\n- one member\n{SENDER}"));
    let ok = HealthStatus::Ok;
    assert_eq!(
        rig.occasions,
        [ok, Degraded, ok, ok].map(Occasion::News),
        "a monitor sees one machine recover"
    );
    assert_eq!(rig.stored, [], "old notices are deleted");
}

#[test]
fn a_subject_names_the_problem_and_the_machine() {
    let mut rig = Rig::new(false);
    let away = HealthProblem::new(ProblemKind::MEMBER_AWAY, Degraded, "b is dead").on(node("b"));
    rig.run(20, &[late("usb").remedy("plug it in"), away]);
    rig.run(WEEK, &[late("usb")]);
    let expected = ["b is dead, and 1 more", "Resolved: b is dead", "Still open: usb is late"];
    assert_eq!(rig.subjects, expected.map(|news| format!("{news} (KeplerFS on a)")));
}

#[test]
fn short_problems_and_notes_are_not_announced() {
    let mut rig = Rig::new(false);
    let note = HealthProblem::new(ProblemKind::REBALANCING, HealthStatus::Ok, "moving");
    for _ in 0..50 {
        rig.run(9, &[late("usb"), note.clone()]);
        rig.run(21, std::slice::from_ref(&note));
    }
    assert_eq!(rig.received, []);
}

#[test]
fn problems_that_start_together_share_a_message() {
    let mut rig = Rig::new(false);
    rig.run(2, &[late("usb")]);
    rig.run(60, &[late("usb"), late("s3")]);
    assert_eq!(rig.minutes(), [10]);
    assert!(rig.text(0).contains("\n- s3 is late\n- usb is late\n"), "{}", rig.text(0));
}

#[test]
fn a_flapping_problem_is_announced_once() {
    let mut rig = Rig::new(false);
    for _ in 0..100 {
        rig.run(5, &[late("usb")]);
        rig.run(5, &[]);
    }
    rig.run(120, &[]);
    assert_eq!(rig.received.len(), 2, "{:?}", rig.received);
    assert!(rig.text(0).contains("keeps coming back: usb is late") && rig.text(1).contains("Resolved:"));
}

#[test]
fn a_problem_that_returns_after_its_end_is_announced_once_more() {
    let mut rig = Rig::new(false);
    for _ in 0..100 {
        rig.run(20, &[late("usb")]);
        rig.run(20, &[]);
    }
    rig.run(120, &[]);
    assert_eq!(rig.minutes(), [10, 21, 50, 4_040]);
}

#[test]
fn a_problem_that_gets_worse_is_announced_again_and_then_weekly() {
    let mut rig = Rig::new(false);
    rig.summary.other_problems = vec![0];
    let margin = |severity| HealthProblem::new(ProblemKind::MARGIN, severity, "margin");
    rig.run(60, &[margin(AtRisk)]);
    rig.run(60, &[margin(HealthStatus::Unavailable)]);
    rig.run(2 * WEEK, &[margin(AtRisk), late("usb")]);
    assert_eq!(rig.minutes(), [10, 70, 130, 70 + WEEK, 70 + 2 * WEEK]);
    assert!(rig.text(1).contains("\n- worse: margin"), "{}", rig.text(1));
    assert!(rig.text(3).contains("Still open:\n- margin\n- usb is late"), "{}", rig.text(3));
}

#[test]
fn a_silent_member_has_not_fixed_its_disk() {
    let mut rig = Rig::new(false);
    rig.run(20, &[HealthProblem::new(ProblemKind::DISK, Degraded, "failed").on_part(node("b"), "/mnt/x")]);
    rig.nodes[1] = NodeHealth::silent(node("b"));
    rig.run(60, &[]);
    rig.nodes[1] = NodeHealth::idle(node("b"));
    rig.run(60, &[]);
    assert_eq!(rig.minutes(), [10, 80]);
}

#[test]
fn a_silent_member_has_not_delivered_its_queue() {
    let mut rig = Rig::new(false);
    rig.run(20, &[HealthProblem::new(ProblemKind::COPIES_QUEUED, Degraded, "queued")]);
    rig.nodes[1] = NodeHealth::silent(node("b"));
    rig.run(60, &[]);
    assert_eq!(rig.minutes(), [10]);
    assert_eq!(announced_status(rig.stored.clone()), Degraded);

    rig.nodes[1] = NodeHealth::idle(node("b"));
    rig.run(2, &[]);
    assert_eq!(announced_status(rig.stored.clone()), HealthStatus::Ok);
}

#[test]
fn an_absent_member_is_named_before_its_consequences() {
    let mut rig = Rig::new(false);
    let no_majority = HealthProblem::new(ProblemKind::NO_MAJORITY, HealthStatus::Unavailable, "no majority");
    rig.run(
        20,
        &[no_majority, HealthProblem::new(ProblemKind::MEMBER_AWAY, Degraded, "b is dead").on(node("b"))],
    );
    assert!(rig.text(0).contains("\n- b is dead\n- no majority\n"), "{}", rig.text(0));
}

#[test]
fn a_problem_whose_end_is_not_due_yet_is_not_listed_as_present() {
    let mut rig = Rig::new(false);
    rig.run(20, &[late("usb")]);
    rig.restart();
    rig.run(2, &[]);
    rig.run(1, &[HealthProblem::new(ProblemKind::CORRUPTION, HealthStatus::Ok, "corrupt").on(node("b"))]);
    assert!(rig.text(1).contains("\n- usb is late (seems to have ended)\n"), "{}", rig.text(1));
}

#[test]
fn a_stuck_sync_is_announced_although_it_is_only_a_note() {
    let mut rig = Rig::new(false);
    rig.run(
        20,
        &[HealthProblem::new(ProblemKind::SYNC_STUCK, HealthStatus::Ok, "a sync is stuck").about("1")],
    );
    assert_eq!(rig.occasions[0], Occasion::News(Degraded));
    assert!(rig.text(0).contains("\n- a sync is stuck"), "{}", rig.text(0));
}

#[test]
fn corruption_is_announced_at_once_and_ends_with_a_clean_scrub() {
    let mut rig = Rig::new(false);
    rig.run(1, &[HealthProblem::new(ProblemKind::CORRUPTION, HealthStatus::Ok, "corrupt").on(node("b"))]);
    rig.nodes[1].scrub.running = true;
    rig.run(59, &[]);
    rig.nodes[1].scrub.running = false;
    rig.run(60, &[]);
    assert_eq!(rig.minutes(), [0, 60]);
    assert_eq!(rig.occasions[0], Occasion::News(Degraded));
}

#[test]
fn a_restart_repeats_nothing_and_still_announces_the_end() {
    let mut rig = Rig::new(false);
    rig.run(20, &[late("usb")]);
    rig.restart();
    rig.run(5, &[]);
    rig.run(20, &[late("usb")]);
    rig.restart();
    rig.run(20, &[]);
    assert_eq!(rig.minutes(), [10, 55]);
    assert!(rig.text(1).contains("Resolved:\n- usb is late"), "{}", rig.text(1));
}

#[test]
fn a_problem_that_ended_while_the_receiver_was_down_is_still_reported() {
    let mut rig = Rig::new(false);
    rig.refusal = Some(None);
    rig.run(15, &[late("usb")]);
    assert_eq!(rig.watcher.failure(rig.now()), None);
    rig.run(105, &[]);
    assert_eq!(rig.watcher.failure(rig.now()).unwrap().error, "503");
    assert!(rig.attempts < 30, "{} attempts", rig.attempts);

    rig.refusal = None;
    rig.run(60, &[]);
    assert_eq!(rig.received.len(), 1);
    assert!(
        rig.text(0).contains("Started and ended since the last message:\n- usb is late"),
        "{}",
        rig.text(0)
    );
    assert_eq!(rig.watcher.failure(rig.now()), None);
}

#[test]
fn a_message_that_is_delivered_late_has_the_severity_of_its_problem() {
    let mut rig = Rig::new(false);
    rig.refusal = Some(Some(Duration::from_secs(20 * 60)));
    rig.run(11, &[one_machine()]);
    rig.refusal = None;
    rig.run(18, &[]);
    rig.run(60, &[one_machine()]);
    assert_eq!(rig.minutes(), [30]);
    assert_eq!(rig.stored[0].severity, Some(Severity::AtRisk));
}

#[test]
fn retry_after_is_obeyed_for_up_to_a_day() {
    for (asked, expected) in [(60, 70), (WEEK, 10 + 24 * 60)] {
        let mut rig = Rig::new(false);
        rig.refusal = Some(Some(Duration::from_secs(asked * 60)));
        rig.run(11, &[late("usb")]);
        rig.refusal = None;
        rig.run(25 * 60, &[late("usb")]);
        assert_eq!((rig.attempts, rig.minutes()), (2, vec![expected]));
    }
}

#[test]
fn a_full_disk_causes_no_repeated_message() {
    let mut rig = Rig::new(false);
    rig.is_disk_full = true;
    let rounds = MAX_UNSAVED / 64 + 1;
    for round in 0..rounds {
        rig.run(12, &(0..32).map(|n| late(&format!("{round}-{n}"))).collect::<Vec<_>>());
        rig.run(2, &[]);
    }
    assert_eq!(rig.received.len(), 2 * rounds);
    assert_eq!(rig.watcher.unsaved().len(), MAX_UNSAVED);
}

#[test]
fn a_fault_that_an_earlier_release_announced_gets_its_recovery() {
    let mut rig = Rig::new(false);
    rig.is_status_open = true;
    rig.run(60, &[]);
    assert_eq!(rig.received, [(10, format!("{LEAD}\n{SENDER}"))]);
}

#[test]
fn only_too_few_machines_do_not_stop_the_heartbeat() {
    let mut rig = Rig::new(true);
    rig.run(11, &[one_machine()]);
    rig.run(19, &[one_machine(), late("usb")]);
    rig.run(1, &[]);
    assert_eq!(rig.minutes(), [0, 5, 10, 30]);
}

#[test]
fn two_failing_heartbeats_do_not_wait_for_each_other() {
    let failing = |id: &str| HealthProblem::new(ProblemKind::ALERT_FAILING, Degraded, "failing").about(id);
    let mut rig = Rig::new(true);
    rig.refusal = Some(None);
    rig.run(20, &[]);
    rig.refusal = None;
    rig.run(6, &[failing("1"), failing("2")]);
    assert_eq!(rig.received.len(), 1);
    rig.run(60, &[failing("2")]);
    assert_eq!(rig.received.len(), 1, "the monitor must notice that the other alert fails");
}

#[test]
fn an_overlong_summary_leaves_room_for_the_longest_problem() {
    let mut rig = Rig::new(false);
    let long = "é".repeat(MAX_TEXT);
    rig.summary = summary(&long, &long, &long);
    rig.summary.headline.clone_from(&long);
    rig.summary.remedies = vec![Remedy::new("any", &long)];
    rig.run(20, &[late("usb").remedy(&long), late("cloud").remedy(&long)]);
    assert!(rig.text(0).contains("- cloud is late: é") && rig.text(1).contains("- usb is late: é"));
    assert!(rig.received.iter().all(|(_, text)| text.len() <= MAX_TEXT));
}

#[test]
fn an_end_beside_a_young_problem_is_not_called_healthy() {
    let mut rig = Rig::new(false);
    rig.run(20, &[late("usb")]);
    rig.summary.headline = "Saving may fail.".to_owned();
    rig.run(5, &[]);
    assert!(rig.text(1).starts_with("Saving may fail.\n"), "{}", rig.text(1));
}

#[test]
fn a_message_leads_with_the_headline_and_the_most_urgent_remedies() {
    let mut rig = Rig::new(false);
    rig.summary.remedies = ["One.", "Two.", "Three.", "Four."].map(|text| Remedy::new("any", text)).into();
    rig.run(20, &[one_machine()]);
    assert!(rig.text(0).starts_with("Everything works.\nWhat to do: One. Two. Three.\n"), "{}", rig.text(0));
}

#[test]
fn only_a_problem_that_the_summary_explains_gets_plain_words() {
    let problems = [HealthProblem::new(ProblemKind::NO_MAJORITY, Degraded, "home replicas").about("names")];
    for (other_problems, line) in [(vec![], "\n- too few machines answer"), (vec![0], "\n- home replicas")] {
        let mut rig = Rig::new(false);
        rig.summary.other_problems = other_problems;
        rig.run(20, &problems);
        rig.run(20, &[]);
        assert!(rig.text(0).contains(line) && rig.text(1).contains(line), "{:?}", rig.received);
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn more_problems_than_fit_get_further_messages() {
        let mut rig = Rig::new(false);
        let problem = |n: usize| {
            HealthProblem::new(ProblemKind::BACKUP_LATE, Degraded, format!("<{n}>\n{}", "é".repeat(400)))
                .about(n.to_string())
        };
        let problems: Vec<HealthProblem> = (0..=MAX_PROBLEMS).map(problem).collect();
        let was_named =
            |rig: &Rig, n: usize| rig.received.iter().any(|(_, text)| text.contains(&format!("\n- <{n}> é")));
        rig.run(80, &problems);
        assert!((0..MAX_PROBLEMS).all(|n| was_named(&rig, n)) && !was_named(&rig, MAX_PROBLEMS));
        rig.run(40, &problems[1..]);
        assert!(was_named(&rig, MAX_PROBLEMS));
        assert!(rig.received.iter().all(|(_, text)| text.len() <= MAX_TEXT && text.ends_with("its fix.")));
    }
}
