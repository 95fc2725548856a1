//! A sick machine is never worse than a dead one. The times here are virtual.

use std::time::Duration;

use kepler_api::{FilesState, SavingState, Summary, SummaryTone};
use kepler_catalog::roster::recoding::Goal;
use kepler_sim::node::DiskSickness::{Hung, Slow};
use kepler_sim::run::{SickTrial, Sickness};
use kepler_testkit::effort::{seeds, with_seeds};

use crate::coding::TWO;

const SLOW_DISK: Sickness = Sickness::Disk(Slow(Duration::from_millis(500)));
const STALLED_DISK: Sickness = Sickness::Disk(Slow(Duration::from_secs(6)));

/// A trial in every shape. The first machine is the one that falls sick.
fn trials(sickness: Sickness) -> impl Iterator<Item = SickTrial> {
    let shapes: [(&[u64], Goal); 4] = [
        (&[200; 3], Goal::copies(3)),
        (&[200; 3], TWO.into()),
        (&[2_000, 2_000, 75], Goal::copies(2)),
        (&[75, 2_000, 2_000], Goal::copies(2)),
    ];
    let of_shape =
        move |(disks, goal)| seeds(30, 1).map(move |seed| SickTrial { seed, disks, goal, sickness });
    shapes.into_iter().flat_map(of_shape)
}

fn words(summary: &Summary) -> String {
    let remedies = summary.remedies.iter().map(|remedy| remedy.text.as_str());
    Vec::from_iter([summary.saving.text.as_str()].into_iter().chain(remedies)).join(" ")
}

#[test]
fn clients_do_not_wait_for_a_sick_machine_and_every_summary_names_it() {
    for (sickness, cause) in [
        (Sickness::Disk(Hung), "n0's disk does not answer."),
        (STALLED_DISK, "n0's disk does not answer."),
        (SLOW_DISK, "n0's disk is slow."),
        (Sickness::Firewall, "n0 cannot reach the other machines."),
        (Sickness::OneWay, "n0 cannot reach the other machines."),
        (Sickness::BrokenLink, "Check the network between n0 and n1."),
    ] {
        for trial in trials(sickness) {
            let report = trial.run();
            assert!(report.violations.is_empty(), "{trial:?}: {:#?}", report.violations);
            // Two copies need both large machines, and a witness stands in only for one that does not work at all.
            let is_needed = sickness == SLOW_DISK && trial.disks[0] > trial.disks[2];
            for (sick, off) in report.sick.into_iter().zip(report.off).skip(usize::from(is_needed)) {
                let limit = off.map(|off| 2 * off + Duration::from_millis(100));
                assert!(
                    sick.is_some() && sick <= limit,
                    "{trial:?}: {:?}, off {:?}",
                    report.sick,
                    report.off
                );
            }
            for said in report.summaries.iter().map(words) {
                assert!(said.contains(cause) && !said.contains("power"), "{trial:?}: {said}");
            }
            for summary in &report.cured {
                let states = (summary.files.state, summary.saving.state, summary.saving.tone);
                let calm = (FilesState::Safe, SavingState::Works, SummaryTone::Good);
                assert_eq!(states, calm, "{trial:?}: {summary:?}");
            }
        }
    }
}

#[test]
fn a_slow_machine_that_a_majority_needs_is_used() {
    for trial in trials(SLOW_DISK).chain(trials(STALLED_DISK)) {
        let latencies = trial.without_third();
        assert!(latencies.iter().all(Option::is_some), "{trial:?}: {latencies:?}");
    }
}

#[test]
fn a_needed_machine_that_cannot_work_fails_saves_in_time_and_counts_again_once_cured() {
    let soon = Duration::from_secs(10);
    for trial in [Sickness::Disk(Hung), Sickness::OneWay].into_iter().flat_map(trials) {
        let (failed_after, cured) = trial.cured_without_third(soon);
        assert!(failed_after <= soon, "{trial:?}: {failed_after:?}");
        assert_eq!(cured.saving.state, SavingState::Works, "{trial:?}: {cured:?}");
    }
}

#[test]
fn a_disk_that_spins_up_fails_no_write_and_is_not_named() {
    for trial in trials(Sickness::Disk(Hung)) {
        let (summaries, violations) = trial.passing_after(Duration::from_secs(15));
        assert!(violations.is_empty(), "{trial:?}: {violations:#?}");
        for said in summaries.iter().map(words) {
            assert!(!said.contains("n0"), "{trial:?}: {said}");
        }
    }
}

#[test]
fn the_quickest_majority_sets_the_pace_and_the_slower_machine_keeps_up() {
    let delay = Duration::from_millis(80);
    for trial in trials(Sickness::Distance(delay)).chain(trials(Sickness::Disk(Slow(delay))).take(1)) {
        let report = trial.beside_lagging_member();
        assert!(report.violations.is_empty(), "{trial:?}: {:#?}", report.violations);
        // Two copies need both large machines, because the witness keeps its room for an outage.
        let is_needed = trial.disks[0] > trial.disks[2];
        assert!(!is_needed || report.used_on_third == 0, "{trial:?}: {report:?}");
        let has_waited = report.latencies.map(|took| took.expect("it succeeds") >= delay);
        assert_eq!(has_waited, [is_needed, false, false], "{trial:?}: {report:?}");
        assert_eq!(report.summary.headline, "Your files are safe.", "{trial:?}: {report:?}");
        assert_eq!(report.owed, 0, "{trial:?}");
    }
}

#[test]
fn a_forwarder_that_dies_or_stalls_in_either_hop_fails_no_save_and_loses_no_copy() {
    for (dies, seed) in with_seeds([true, false], seeds(10, 1)) {
        let trial =
            SickTrial { seed, disks: &[200; 3], goal: Goal::copies(3), sickness: Sickness::Disk(Hung) };
        let mut counts = Vec::new();
        for millis in (0..16).step_by(2) {
            let (forwards, violations) = trial.while_forwarding(Duration::from_millis(millis), dies);
            assert!(violations.is_empty(), "{trial:?}, after {millis} ms: {violations:#?}");
            counts.push(forwards);
        }
        assert!(counts.iter().any(|forwards| forwards.bypassed > 0), "{trial:?}: {counts:?}");
        assert!(counts.iter().any(|forwards| forwards.failed > 0), "{trial:?}: {counts:?}");
        assert!(counts.iter().any(|forwards| forwards.stored > 0), "{trial:?}: {counts:?}");
    }
}
