//! The summary's words, tones and remedies. The simulator checks that its states are true.

use kepler_api::{
    DiskId, DiskState, DiskStatus, FilesState, MarginReport, SavingState, Space, Standing, SummaryReport,
    SummaryTone,
};
use kepler_testkit::samples;
use kepler_types::level;
use kepler_types::time::UnixMillis;
use kepler_types::view::Member;
use kepler_types::wire::Load;

use super::*;
use kepler_chunks::replicator::FillStage;

const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
const FIVE_MINUTES_AGO: UnixMillis = UnixMillis(NOW.0 - 300_000);

fn view_of(roster: &Roster, health: &Health) -> View {
    let members = health.nodes.iter().map(|node| {
        let metadata = samples::metadata(roster.members[&node.node].key, level::CURRENT);
        let state = if node.answered { State::Alive } else { State::Dead };
        Member { id: node.node, state, incarnation: 1, metadata }
    });
    View::new(1 << 30, members)
}

/// If `n1` is away, it has stopped cleanly. Any other has crashed. A second backup has failed.
fn report(roster: &Roster, health: Health, free: u64) -> SummaryReport {
    report_with(roster, health, free, |_| ())
}

fn report_with(
    roster: &Roster,
    health: Health,
    free: u64,
    change: impl Fn(&mut SummaryFacts<'_>),
) -> SummaryReport {
    let view = view_of(roster, &health);
    let failed_backups = Vec::from_iter((health.backups > Some(1)).then(|| "usb".to_owned()));
    let mut facts = SummaryFacts {
        me: id("n0"),
        now: NOW,
        roster: Some(roster),
        view: &view,
        is_ready: true,
        clean_stops: &[(id("n1"), FIVE_MINUTES_AGO)].into(),
        last_heard: &[(id("n2"), FIVE_MINUTES_AGO)].into(),
        space: Some(Space { used: 1 << 30, free }),
        shows_space: true,
        room_advice: None,
        last_backup: Some(FIVE_MINUTES_AGO),
        backups_on_data_disk: &[],
        failed_backups: &failed_backups,
        failed_alert_tests: &[],
        after_reset: None,
        joint_roster: None,
    };
    change(&mut facts);
    summarize(facts, health)
}

fn actions(report: &SummaryReport) -> Vec<&str> {
    report.summary.remedies.iter().map(|remedy| remedy.action.as_str()).collect()
}

#[test]
fn a_new_machine_is_calm_and_not_called_safe() {
    let health = Health { backups: Some(0), alerts: Some(0), ..health(1, &[], |_, _| ()) };
    let report = report(&roster(1, 3), health, 1 << 30);
    let summary = &report.summary;
    assert_eq!((summary.tone, summary.files.state), (SummaryTone::Note, FilesState::OneCopy));
    assert_eq!(
        summary.files.text,
        "All files are available. They have one copy, on one machine. There is no backup."
    );
    assert_eq!(summary.room.text, "1.0 GiB free for files.");
    assert_eq!(actions(&report), ["add-machine", "add-backup", "add-alert"]);
}

#[test]
fn a_clean_stop_is_told_from_a_crash() {
    let without = |down: &[usize]| report(&roster(3, 3), health(3, down, |_, _| ()), 1 << 30);
    let stopped = without(&[1]);
    assert_eq!(stopped.summary.saving.text, "n1 was switched off 5 minutes ago. Saving works.");
    assert_eq!(stopped.health.reasons[0], "n1 is switched off");
    let crashed = without(&[2]);
    assert_eq!(crashed.summary.saving.text, "n2 stopped answering 5 minutes ago. Saving works.");
    assert_eq!(crashed.health.reasons[0], "n2 is dead");
}

#[test]
fn one_of_two_machines_serves_all_files_and_saves_none() {
    let health = Health { backups: Some(1), ..health(2, &[1], |_, node| node.single_copy = 9) };
    let report = report(&roster(2, 3), health, 0);
    let summary = &report.summary;
    assert_eq!(
        summary.files.text,
        "All files are available. While n1 is away, they have only one copy. Last backup: 5 minutes ago."
    );
    assert_eq!((summary.saving.state, summary.other_problems.len()), (SavingState::Stopped, 0));
    assert_eq!(summary.room.text, "Only 0 B free for files while n1 is away.");
    assert_eq!(summary.room.used_bytes, None);
    assert_eq!(actions(&report), ["start-machine"], "deleting files is not advised in an outage");
}

#[test]
fn a_machine_that_is_not_filled_counts_only_once_it_has_searched_without_the_absent() {
    let roster = roster(3, 3);
    for (fill, has_noticed, missing, margin, state, risk) in [
        (Some(FillStage::Receiving), false, 0, None, FilesState::Unknown, Some(RemovalRisk::Unverified)),
        (Some(FillStage::Searching), true, 0, None, FilesState::Unknown, Some(RemovalRisk::Unverified)),
        (
            Some(FillStage::Receiving),
            true,
            9,
            Some(-1),
            FilesState::Unavailable,
            Some(RemovalRisk::MissingChunks),
        ),
        (Some(FillStage::Receiving), true, 0, Some(1), FilesState::Safe, None),
        (None, true, 9, Some(-1), FilesState::Unavailable, Some(RemovalRisk::MissingChunks)),
        (None, false, 0, None, FilesState::Unknown, None),
    ] {
        let condition = NodeCondition { fill, ..NodeCondition::default() };
        let conditions = [(id("n0"), condition.clone())].into();
        let health = health_with(&roster, &[2], &conditions, |_, node| {
            let absent = Vec::from_iter(has_noticed.then(|| id("n2")));
            node.margin = Some(MarginReport { absent, ..MarginReport::default() });
            node.missing = missing;
        });
        assert_eq!(health.margin, margin, "{fill:?}");
        let keeps_absent = needs_absent_members(&NodeReport { health: health.nodes[0].clone(), condition });
        assert_eq!(keeps_absent, (fill, missing) == (Some(FillStage::Receiving), 9), "{fill:?}");
        let risk_of = |node| RemovalRisk::of(&roster, &health.nodes[..2], &conditions, &[id(node)].into());
        assert_eq!((risk_of("n2"), risk_of("n1")), (risk, None), "{fill:?}");
        let files = report(&roster, health, 1 << 30).summary.files;
        assert_eq!(files.state, state, "{fill:?}");
        assert_eq!(files.text.contains("while n2 is away"), risk.is_some(), "{}", files.text);
    }
}

#[test]
fn a_machine_with_a_new_chunk_disk_is_no_copy_while_the_other_holder_is_away() {
    use kepler_types::chunk::{ChunkId, Codec};

    let mut roster = roster(3, 3);
    let fetch = |_, node: &mut NodeHealth| node.fetching.push(ChunkId::of(Codec::Raw, b"photo"));
    let health = health(3, &[2], fetch);
    let absent = [id("n2")].into();
    assert_eq!(
        RemovalRisk::of(&roster, &health.nodes[..2], &NodeConditions::new(), &absent),
        None,
        "a third copy is running"
    );
    roster.arrangement.copies = Some(2);
    assert_eq!(
        RemovalRisk::of(&roster, &health.nodes[..2], &NodeConditions::new(), &absent),
        Some(RemovalRisk::Unverified)
    );
    let files = report(&roster, health_of(&roster, &[2], fetch), 1 << 30).summary.files;
    assert!(files.text.starts_with("Some files may be unreadable while n2 is away"), "{}", files.text);
}

#[test]
fn forgetting_a_member_of_a_cluster_with_one_copy_is_a_risk() {
    let mut roster = roster(3, 3);
    roster.arrangement.copies = Some(1);
    let health = health(3, &[2], |_, _| ());
    assert_eq!(
        RemovalRisk::of(&roster, &health.nodes[..2], &NodeConditions::new(), &[id("n2")].into()),
        Some(RemovalRisk::OneCopy)
    );
}

#[test]
fn a_newcomer_does_not_block_the_removal_that_it_waits_for() {
    let health = health(6, &[], |n, node| {
        if n == 0 {
            node.standing =
                Some(Standing { waiting_for: Some("the floor".to_owned()), ..Standing::default() });
        }
    });
    let conditions =
        [(id("n0"), NodeCondition { fill: Some(FillStage::Searching), ..NodeCondition::default() })].into();
    let risk =
        |up: usize| RemovalRisk::of(&roster(6, 3), &health.nodes[..up], &conditions, &[id("n5")].into());
    assert_eq!(risk(5), Some(RemovalRisk::Unverified));
    assert_eq!(risk(4), None);
}

#[test]
fn many_absent_machines_are_counted() {
    let summary = report(&roster(9, 3), health(9, &[1, 2, 3], |_, _| ()), 1 << 30).summary;
    assert!(summary.saving.text.starts_with("3 of 9 machines are not running. Some files cannot be saved"));
    assert_eq!(summary.files.text, "Some files may be unreadable while 3 machines are away.");
}

#[test]
fn good_answers_hide_no_other_problem() {
    let report = report(&roster(3, 3), health(3, &[], |_, node| node.paused = true), 1 << 20);
    assert_eq!(report.summary.headline, "Your files are safe, but something needs attention.");
    assert_eq!(report.summary.room.text, "Only 1.0 MiB free for files.");
    assert_eq!(report.summary.other_problems, [0, 1, 2]);
    assert_eq!(actions(&report), ["free-room", "resume-repair"]);
}

#[test]
fn copies_with_read_errors_do_not_count() {
    let health = health(2, &[], |n, node| node.unreadable = (n == 0).then_some(1));
    assert_eq!(report(&roster(2, 3), health, 1 << 30).summary.files.state, FilesState::OneCopy);
}

#[test]
fn a_backup_on_the_disk_of_the_data_is_no_protection_against_its_loss() {
    let summarize_with = |backups, last_backup| {
        let health = Health { backups: Some(backups), ..health(3, &[], |_, _| ()) };
        report_with(&roster(3, 3), health, 1 << 30, |facts| {
            facts.last_backup = last_backup;
            facts.backups_on_data_disk = &[Some(NOW)];
            facts.failed_backups = &[];
        })
    };
    let alone = summarize_with(1, None);
    assert!(
        alone.summary.files.text.ends_with("on the same disk as the files. It would be lost with that disk.")
    );
    assert_eq!(actions(&alone), ["add-backup"]);
    let with_another = summarize_with(2, Some(FIVE_MINUTES_AGO));
    assert!(with_another.summary.files.text.ends_with("Last backup: 5 minutes ago."));
    assert!(actions(&with_another).is_empty());
}

#[test]
fn a_failed_backup_shows_before_it_is_late() {
    let report = report(&roster(3, 3), Health { backups: Some(2), ..health(3, &[], |_, _| ()) }, 1 << 30);
    assert!(report.summary.files.text.ends_with("The last run of the backup usb failed."));
    assert_eq!((report.summary.tone, actions(&report)), (SummaryTone::Warn, vec!["check-backup"]));
}

/// The last of the machines has such a disk, with no byte free.
fn with_disk(machines: usize, id: DiskId, state: DiskState) -> SummaryReport {
    let disk = DiskStatus { id: Some(id), state, ..DiskStatus::default() };
    let health =
        health(machines, &[], |n, node| node.disks.extend((n == machines - 1).then(|| disk.clone())));
    report(&roster(machines, 3), health, 1 << 30)
}

#[test]
fn a_full_system_disk_shows_before_a_write_has_failed() {
    for (machines, state) in [(1, SavingState::Limited), (2, SavingState::Limited), (3, SavingState::Works)] {
        let report = with_disk(machines, DiskId::DATA_DIR, DiskState::Full);
        assert_eq!((report.summary.saving.state, actions(&report)[0]), (state, "check-disks"));
    }
}

#[test]
fn a_missing_disk_counts_before_its_chunks_are_missed() {
    let files = |machines| with_disk(machines, DiskId(7), DiskState::Missing).summary.files;
    assert_eq!(files(1).text, "Some files may be unreadable while a disk of n0 is missing.");
    assert_eq!([files(2).state, files(3).state], [FilesState::OneCopy, FilesState::Safe]);
}

#[test]
fn short_room_names_other_data_and_a_large_upload() {
    let health = health(1, &[], |_, node| (node.room_left, node.other_bytes) = (Some(0), Some(3 << 30)));
    let mut room = report(&roster(1, 3), health, 1 << 20).summary.room;
    for (name, bytes) in [("small", 1 << 10), ("film.mkv", 1 << 30)] {
        crate::mention_upload(&mut room, &name.parse().unwrap(), bytes);
    }
    let end = "Other data takes 3.0 GiB on n0. The unfinished upload of film.mkv takes 1.0 GiB.";
    assert!(room.text.ends_with(end), "{room:?}");
}

#[test]
fn a_full_witness_is_no_reason_to_delete_files() {
    let mut roster = roster(3, 2);
    roster.arrangement.tokens.insert(id("n2"), 0);
    let health = health_of(&roster, &[], |n, node| node.room_left = (n == 2).then_some(0));
    assert_eq!(report(&roster, health, 1 << 30).summary.remedies, []);
}

#[test]
fn a_machine_whose_writes_fail_does_not_count_for_saving() {
    let condition =
        NodeCondition { write_failure: Some("/data: read-only".to_owned()), ..NodeCondition::default() };
    let conditions = [(id("n0"), condition)].into();
    for (machines, down, state) in [
        (1, &[][..], SavingState::Stopped),
        (2, &[], SavingState::Stopped),
        (3, &[], SavingState::Works),
        (3, &[2], SavingState::Stopped),
    ] {
        let roster = roster(machines, 3);
        let mut report = report(&roster, health_with(&roster, down, &conditions, |_, _| ()), 1 << 30);
        let saving = &report.summary.saving;
        assert_eq!(saving.state, state, "{machines} without {down:?}");
        assert!(saving.tone >= SummaryTone::Warn && saving.text.contains("n0 cannot write"), "{saving:?}");
        assert!(actions(&report).contains(&"fix-writes"));
        assert!(reasons(&report.health).contains("/data: read-only"));
        report.health.redact();
        assert!(!reasons(&report.health).contains("/data"), "only an admin sees paths");
    }
}

#[test]
fn the_room_does_not_grow_when_machines_go_off() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..200 {
        let machines = random.usize(2..=5);
        let mut roster = roster(machines, random.u8(1..=3));
        roster.redundancy = (machines > 2 && random.bool()).then(|| "2+1".parse().unwrap());
        let mut loads = BTreeMap::new();
        for node in roster.members.keys() {
            let disk = random.bool().then_some(1);
            loads.insert(
                *node,
                Load {
                    used: random.u64(..1 << 28),
                    room: Some(random.u64(..1 << 30)),
                    disk,
                    ..Load::default()
                },
            );
        }
        let ring = roster.ring();
        let free_with = |running: usize| {
            let down = Vec::from_iter(running..machines);
            let view = view_of(&roster, &health_of(&roster, &down, |_, _| ()));
            kepler_chunks::room::shown_space(id("n0"), &roster, &ring, &view, loads.clone()).unwrap().free
        };
        let rooms = Vec::from_iter((1..=machines).map(free_with));
        assert!(rooms.is_sorted(), "{rooms:?} of {loads:?}");
    }
}

#[test]
fn saving_is_not_said_to_work_without_room() {
    for shows_space in [true, false] {
        let health = health(3, &[], |n, node| node.room_left = (n == 2).then_some(0));
        let summary = report_with(&roster(3, 3), health, 0, |facts| facts.shows_space = shows_space).summary;
        assert_eq!(summary.saving.state, SavingState::Limited);
        assert_eq!(summary.room.free_bytes, shows_space.then_some(0));
    }
}

/// A cluster of `members`, of which only `n0` has its registered database.
fn with_restored_machines(members: usize, down: &[usize]) -> Health {
    health(members, down, |n, node| {
        let waiting_for = (n > 0).then(|| "its admission".to_owned());
        node.standing =
            Some(Standing { roster: 1, is_registered: n == 0, waiting_for, ..Standing::default() });
    })
}

#[test]
fn both_of_two_machines_say_that_one_was_restored_and_name_the_command_first() {
    for me in ["n0", "n1"] {
        let report = report_with(&roster(2, 3), with_restored_machines(2, &[]), 1 << 30, |facts| {
            facts.me = id(me);
            facts.is_ready = me == "n0";
        });
        let summary = &report.summary;
        assert_eq!(summary.saving.state, SavingState::Stopped);
        assert_eq!(
            summary.saving.text,
            "n1 was restored to an earlier state, or lost its data. Saving does not work."
        );
        assert_eq!(summary.machines[1].state, kepler_api::MachineState::Restored);
        assert_eq!(summary.remedies[0].text, "Run this command on n0, to readmit n1.");
        assert_eq!(summary.remedies[0].command.as_deref(), Some("kepler cluster forget --lost n1"));
        assert!(report.health.reasons[0].contains("saving does not work"), "{:?}", report.health.reasons);
    }
}

#[test]
fn two_restored_machines_say_so_with_and_without_the_third() {
    let restored = "n1 and n2 were restored to an earlier state, or lost their data. Saving does not work.";
    for (down, absence, action) in
        [(&[][..], "", "readmit-machines"), (&[0][..], "n0 does not answer. ", "start-machine")]
    {
        let mut health = with_restored_machines(3, down);
        if let Some(standing) = &mut health.nodes[0].standing {
            standing.waiting_for = Some("a majority".to_owned());
        }
        let report = report_with(&roster(3, 3), health, 1 << 30, |facts| facts.me = id("n1"));
        assert_eq!(report.summary.saving.text, format!("{absence}{restored}"));
        assert_eq!(report.summary.files.state, FilesState::Unknown);
        assert_eq!(actions(&report), [action]);
    }
}

#[test]
fn machines_that_are_starting_are_not_counted_as_stopped() {
    let health = health(3, &[], |_, node| {
        let waiting_for = Some("the others".to_owned());
        node.standing = Some(Standing { roster: 1, is_registered: true, waiting_for, ..Standing::default() });
    });
    let saving = report(&roster(3, 3), health, 1 << 30).summary.saving;
    assert!(saving.text.starts_with("3 machines are starting."), "{saving:?}");
}

#[test]
fn a_machine_that_is_off_is_to_be_started_before_a_restored_one_is_readmitted() {
    let report = report(&roster(3, 3), with_restored_machines(3, &[1]), 1 << 30);
    assert_eq!(report.summary.saving.state, SavingState::Stopped);
    assert_eq!(actions(&report), ["start-machine"]);
}

#[test]
fn files_that_a_restore_has_left_without_names_are_reported_and_no_release_is_advised() {
    let restored = NodeCondition { restore: Some(Default::default()), ..NodeCondition::default() };
    let unmerged =
        NodeCondition { newer_database_copy: Some("/d/a.db".to_owned()), ..NodeCondition::default() };
    for (condition, action) in [(restored, "export-unnamed"), (unmerged, "restart-machine")] {
        for counting in [false, true] {
            let roster = roster(1, 1);
            let health = health_with(&roster, &[], &[(id("n0"), condition.clone())].into(), |_, node| {
                node.unclaimed =
                    Some(kepler_api::Unclaimed { chunks: 1, bytes: 5, counting, holds: Vec::new() });
            });
            let report = report(&roster, health, 1 << 30);
            let files = &report.summary.files;
            assert_eq!((files.state, files.tone), (FilesState::Unknown, SummaryTone::Warn));
            assert!(files.text.starts_with("n0 was restored") && files.text.contains("lost their names"));
            assert_eq!(actions(&report)[0], action);
            assert!(!format!("{report:?}").contains("release"), "{report:?}");
        }
    }
}

#[test]
fn a_failed_check_for_a_restore_is_reported_and_no_release_is_advised() {
    let roster = roster(1, 1);
    let condition =
        NodeCondition { restore_check_failure: Some("bad sector".to_owned()), ..NodeCondition::default() };
    let health = health_with(&roster, &[], &[(id("n0"), condition)].into(), |_, node| {
        node.unclaimed = Some(kepler_api::Unclaimed { chunks: 1, bytes: 5, ..Default::default() });
    });
    let report = report(&roster, health, 1 << 30);
    let [problem] = report.summary.other_problems[..] else { panic!("{report:?}") };
    assert!(report.health.problems[problem].text.contains("bad sector"));
    assert!(!format!("{report:?}").contains("release"), "{report:?}");
}

#[test]
fn a_slower_machine_is_named_only_once_it_falls_behind() {
    let summary = |down: &[_], oldest_secs| {
        let health = health(3, down, |index, node| {
            if index == 0 {
                node.queue_depth = 40;
                node.queue_oldest_secs = Some(oldest_secs);
                node.margin = Some(MarginReport { owed_to: vec![id("n2")], ..MarginReport::default() });
            }
        });
        report(&roster(3, 3), health, 1 << 30).summary
    };
    let keeping_up = summary(&[], 5);
    assert_eq!((keeping_up.tone, keeping_up.files.state), (SummaryTone::Good, FilesState::Safe));
    assert!(!keeping_up.files.text.contains("n2"), "{keeping_up:?}");
    let behind = summary(&[], 720);
    assert!(behind.files.text.contains("n2 is 12 minutes behind with new files."), "{behind:?}");
    let advises_waiting = |remedy: &kepler_api::Remedy| remedy.text.starts_with("Leave n2 on");
    assert!(behind.remedies.iter().any(advises_waiting), "{behind:?}");
    assert!(!keeping_up.remedies.iter().any(advises_waiting), "{keeping_up:?}");
    assert!(!summary(&[2], 720).files.text.contains("behind"));
}

#[test]
fn saving_is_limited_only_by_a_master_secret_that_cannot_be_decrypted() {
    let saving_with = |risk: KeyRisk| {
        let mut health = health(3, &[], |_, _| ());
        health.add_problems([risk.problem()]);
        report(&roster(3, 3), health, 1 << 30).summary.saving.state
    };
    assert_eq!(saving_with(KeyRisk::Undecryptable), SavingState::Limited);
    assert_eq!(saving_with(KeyRisk::EarlierClusterKey), SavingState::Works);
}

#[test]
fn saving_is_limited_while_the_previous_roster_lacks_a_majority_for_some_names() {
    let present = roster(4, 3);
    let previous: &Roster = Box::leak(Box::new(roster(5, 3)));
    let saving = |joint_roster| {
        let health = health_of(&present, &[2], |_, _| ());
        report_with(&present, health, 1 << 30, |facts| facts.joint_roster = joint_roster).summary.saving.state
    };
    assert_eq!(saving(None), kepler_api::SavingState::Works);
    assert_eq!(saving(Some(previous)), kepler_api::SavingState::Limited);
}

#[test]
fn an_alert_whose_test_failed_is_to_be_checked() {
    let failed: &[String] = vec!["1a".to_owned()].leak();
    let health = Health { alerts: Some(1), ..health(3, &[], |_, _| ()) };
    let report = report_with(&roster(3, 3), health, 1 << 30, |facts| facts.failed_alert_tests = failed);
    assert_eq!(actions(&report), ["check-alert"]);
}
