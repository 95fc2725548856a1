//! What the owner reads about machines that gossip, but do not work well.

use kepler_api::{FilesState, MachineState, SavingState, SummaryReport, SummaryTone};
use kepler_testkit::samples;
use kepler_types::fitness::Fitness;
use kepler_types::level;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::view::{Member, Metadata};

use super::*;

/// Three machines that all gossip, as `n0` sees them.
#[derive(Default)]
struct Home {
    ailing: Option<(&'static str, Fitness)>,
    silent: &'static [&'static str],
    /// The machines that run 0.5.0.
    old: &'static [&'static str],
    /// Each machine with one that does not answer its pings.
    unreached: &'static [(&'static str, &'static str)],
}

impl Home {
    fn view(&self) -> View {
        let roster = roster(3, 3);
        let members = roster.members.iter().map(|(id, entry)| Member {
            id: *id,
            state: State::Alive,
            incarnation: 1,
            metadata: if self.old.contains(&id.as_str()) {
                Metadata { version: "0.5.0".into(), ..samples::metadata(entry.key, 10) }
            } else {
                samples::metadata(entry.key, level::CURRENT)
            },
        });
        View::new(1 << 30, members).with_fitness(self.ailing.map(|(node, it)| (id(node), it)))
    }

    fn report(&self) -> SummaryReport {
        let roster = roster(3, 3);
        let view = self.view();
        let (nodes, conditions) = NodeReport::split(roster.members.keys().map(|node| {
            let mut report = NodeReport::silent(*node);
            if !self.silent.contains(&node.as_str()) {
                report.health = NodeHealth::idle(*node);
                let unreached = self.unreached.iter().filter(|(from, _)| *from == node.as_str());
                report.condition.unreached = unreached.map(|(_, to)| id(to)).collect();
            }
            report.condition.add_gossip(node, &view);
            report
        }));
        let facts = Facts {
            roster: Some(&roster),
            states: &view.members().map(|member| (member.id, view.state_in_gossip(member))).collect(),
            successors: &NOBODY,
            standing: Ok(()),
            keys_at_risk: None,
            undecodable: &[],
            conditions: &conditions,
            keeps_history: false,
            joint_roster: None,
        };
        let health = judge(facts, nodes);
        let facts = SummaryFacts {
            me: id("n0"),
            now: UnixMillis(1_800_000_000_000),
            roster: Some(&roster),
            view: &view,
            is_ready: true,
            clean_stops: &BTreeMap::new(),
            last_heard: &BTreeMap::new(),
            space: Some(kepler_api::Space { used: 1 << 30, free: 1 << 30 }),
            shows_space: true,
            room_advice: None,
            last_backup: None,
            backups_on_data_disk: &[],
            failed_backups: &[],
            failed_alert_tests: &[],
            after_reset: None,
            joint_roster: None,
        };
        summarize(facts, health)
    }
}

fn remedies(report: &SummaryReport) -> Vec<&str> {
    report.summary.remedies.iter().map(|remedy| remedy.text.as_str()).collect()
}

#[test]
fn an_unfit_machine_is_named_with_its_cause_and_counts_as_absent() {
    let firewall = &[("n0", "n2"), ("n1", "n2")][..];
    for (fitness, unreached, sentence, remedy) in [
        (Fitness::HungDisk, &[][..], "n2's disk does not answer.", "Restart or unplug n2."),
        (
            Fitness::CutOff,
            firewall,
            "n2 cannot reach the other machines.",
            "Check the firewall and the network of n2.",
        ),
    ] {
        let report = Home { ailing: Some(("n2", fitness)), unreached, ..Home::default() }.report();
        assert_eq!(report.summary.saving.text, format!("{sentence} Saving works."));
        assert_eq!(remedies(&report), [remedy]);
        assert_eq!(report.summary.machines[2].state, MachineState::Unfit);
        assert_eq!((report.health.status, report.health.reasons.len()), (HealthStatus::Degraded, 1));
        assert!(!report.health.nodes[2].answered && report.summary.other_problems.is_empty());
    }
}

#[test]
fn a_fenced_machine_is_named_with_its_version_and_no_network_is_blamed() {
    let report = Home { old: &["n2"], silent: &["n2"], ..Home::default() }.report();
    assert_eq!(report.summary.saving.text, "n2 needs an upgrade. Saving works.");
    assert_eq!(remedies(&report), ["Upgrade KeplerFS on n2."]);
    let [problem] = &report.health.problems[..] else { panic!("{:?}", report.health.problems) };
    assert!(problem.text.starts_with("n2 runs KeplerFS 0.5.0, which is too old"), "{}", problem.text);

    let report = Home { old: &["n1", "n2"], silent: &["n1", "n2"], ..Home::default() }.report();
    assert_eq!(report.summary.saving.state, SavingState::Stopped);
    assert_eq!(remedies(&report), ["Upgrade KeplerFS on n1.", "Upgrade KeplerFS on n2."]);
    let mut advice = report.health.problems.iter().filter_map(|problem| problem.remedy.as_ref());
    assert!(advice.all(|remedy| remedy.starts_with("Upgrade")), "{:?}", report.health.problems);
}

#[test]
fn a_slow_network_is_named_and_causes_no_alert() {
    let report = Home { ailing: Some(("n2", Fitness::SlowLinks)), ..Home::default() }.report();
    assert_eq!(report.summary.saving.text, "n2's network is slow. Saving works.");
    assert_eq!(remedies(&report), ["Check the cable or the Wi-Fi of n2."]);
    assert_eq!((report.summary.saving.tone, report.health.status), (SummaryTone::Note, HealthStatus::Ok));
}

#[test]
fn a_machine_with_bad_links_does_not_blame_the_others() {
    for (fitness, saving) in
        [(Fitness::CutOff, SavingState::Stopped), (Fitness::SlowLinks, SavingState::Limited)]
    {
        let report =
            Home { ailing: Some(("n0", fitness)), silent: &["n1", "n2"], ..Home::default() }.report();
        let summary = &report.summary;
        assert_eq!((summary.files.state, summary.saving.state), (FilesState::Unknown, saving));
        let texts = [&summary.files.text, &summary.saving.text, &summary.room.text];
        let said = format!("{texts:?} {:?} {}", remedies(&report), reasons(&report.health));
        assert!(summary.saving.text.starts_with("n0"), "{said}");
        assert!(!["n1", "n2", "forget", "away"].iter().any(|word| said.contains(word)), "{said}");
    }
}

#[test]
fn silent_members_whose_gossip_arrives_are_not_proposed_for_removal() {
    let report = Home { silent: &["n1", "n2"], ..Home::default() }.report();
    assert!(!reasons(&report.health).contains("forget --lost"), "{report:?}");
    assert_eq!(remedies(&report)[0], "Check the network of n0 first: it reaches no other machine.");
}

#[test]
fn a_broken_link_is_named_once_by_both_its_ends() {
    for (home, ends) in [
        (Home { unreached: &[("n1", "n2"), ("n2", "n1")], ..Home::default() }, "n1 and n2"),
        (Home { unreached: &[("n0", "n1")], silent: &["n1"], ..Home::default() }, "n0 and n1"),
    ] {
        let report = home.report();
        let texts = Vec::from_iter(report.health.problems.iter().map(|problem| problem.text.as_str()));
        assert_eq!(texts, [format!("{ends} cannot reach each other")]);
        assert_eq!(remedies(&report), [format!("Check the network between {ends}.")]);
        assert_eq!(report.summary.saving.text, "Saving works.");
    }
}

#[test]
fn a_hung_disk_that_costs_the_majority_is_no_fault_of_the_network() {
    let home = Home { ailing: Some(("n1", Fitness::HungDisk)), silent: &["n2"], ..Home::default() };
    let said = reasons(&home.report().health);
    assert!(said.contains("Check the disk of n1") && !said.contains("network"), "{said}");
}

#[test]
fn alerts_wait_for_the_own_verdict_while_a_majority_is_silent_but_not_for_ever() {
    let mut doubt = SelfDoubt::default();
    let mut withholds = |seconds: u64, home: &Home| {
        doubt.withholds(Instant::from_micros(seconds * 1_000_000), &home.report().health, &home.view())
    };
    let unexplained = Home { silent: &["n1", "n2"], ..Home::default() };
    assert!(!withholds(0, &Home { silent: &["n1"], ..Home::default() }));
    assert!(withholds(1, &unexplained));
    assert!(!withholds(20, &Home { ailing: Some(("n0", Fitness::CutOff)), ..unexplained }));
    assert_eq!([100, 189, 190].map(|seconds| withholds(seconds, &unexplained)), [true, true, false]);
}
