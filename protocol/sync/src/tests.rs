//! The planner's rules by example, and the simulation.

mod client;
mod disk;
mod lanes;
mod local_deletes;
mod quota;
mod renames;
mod room;
mod sharing;
mod store;
mod user;
mod world;
mod young_files;

use std::collections::{BTreeMap, BTreeSet};

use kepler_testkit::effort::{find_seed, seeds, sweep, with_seeds};
use kepler_types::chunk::ChunkId;

use self::world::Episode;
use self::world::Scenario::{self, ManyWriters, OneWriter, RestoredClients, RestoredStore};
use crate::planted::{Bug, PLANTED};
use crate::*;

/// A file is identified by its size.
const fn file(id: u64) -> Content {
    Content::File { cid: ChunkId::LEAST, size: id }
}

fn local(content: &Content) -> Local {
    Local::new(content.clone(), None, String::new())
}

fn remote(content: &Content, version: u64) -> Remote {
    Remote {
        content: content.clone(),
        mode: None,
        mtime: None,
        is_undated: false,
        version: version.to_string(),
        has_conflicts: false,
    }
}

/// An entry with these files in the base, on the disk and in the store. 0 is none.
fn entry(path: &str, [base, here, there]: [u64; 3]) -> Entry {
    let mut entry = Entry::new(path.to_owned());
    for (here, there) in [(base, base), (here, there)] {
        entry.local = (here > 0).then(|| local(&file(here)));
        entry.remote = (there > 0).then(|| remote(&file(there), there));
        entry.reconcile();
    }
    entry
}

fn actions(entries: &[Entry], files: u64, recent_deletions: u64) -> Option<Vec<Action>> {
    let Plan { actions, question } = plan_without_moves(entries, &folder(files, recent_deletions));
    question.is_none().then_some(actions)
}

fn plan_without_moves(entries: &[Entry], folder: &Folder<'_>) -> Plan {
    plan(entries, folder, &Moves::default(), &mut Successors::default())
}

fn folder(files: u64, recent_deletions: u64) -> Folder<'static> {
    static NO_IDS: BTreeSet<String> = BTreeSet::new();
    Folder {
        files,
        recent_deletions,
        recent_losses: recent_deletions,
        has_settled: &|_| false,
        is_young: &|_| false,
        is_stored: &|_| false,
        has_stored_files: &|_| false,
        may_move: &|_| true,
        unhashed: &[],
        moving: &NO_IDS,
        unsent: &[],
        full_quotas: None,
        disk_room: u64::MAX,
        running: &[],
        names_left: &|_| 0,
        departure: Departure::Ordinary,
    }
}

const SCENARIOS: [Scenario; 4] = [OneWriter, ManyWriters, RestoredStore, RestoredClients];

#[test]
fn the_invariants_hold_in_the_simulation() {
    for (scenario, seed) in with_seeds(SCENARIOS, seeds(250, 25)) {
        assert_eq!(world::run(scenario, None, seed), Ok(()), "seed {seed}, {scenario:?}");
    }
}

#[test]
fn the_invariants_hold_in_each_episode_of_the_simulation() {
    let table = SCENARIOS.into_iter().flat_map(|scenario| Episode::ALL.map(|episode| (scenario, episode)));
    sweep(table, &seeds(50, 2), |(scenario, episode), seed| {
        assert_eq!(
            world::run(scenario, Some(episode), seed),
            Ok(()),
            "seed {seed}, {scenario:?}, {episode:?}"
        );
        true
    });
}

#[test]
fn the_simulation_finds_each_planted_bug() {
    use Episode::*;
    use world::Violation::{
        Conflict, DeletedEarly, FalselyUpToDate, HalfWritten, HeldUp, LeftBehind, Lost, NotMovedWhole,
        RemovedByRestore, Resurrected, SharingChanged, StuckAtQuota,
    };
    for (bug, scenario, episode, known, violation) in [
        (Bug::Unconditional, ManyWriters, None, 29, Lost),
        (Bug::DeleteWins, ManyWriters, None, 5, Lost),
        (Bug::AbsenceIsDeletion, RestoredStore, None, 7, RemovedByRestore),
        (Bug::TrustsReceipt, RestoredStore, None, 26, RemovedByRestore),
        (Bug::ForgetsSent, OneWriter, None, 66, Conflict),
        (Bug::ForgetsFetched, OneWriter, None, 119, Conflict),
        (Bug::KeepsSent, OneWriter, None, 965, Resurrected),
        (Bug::ForgetsBase, OneWriter, None, 12, Resurrected),
        (Bug::SendsOpenFiles, ManyWriters, None, 1, HalfWritten),
        (Bug::SkipsFlush, OneWriter, None, 0, Lost),
        (Bug::TrustsCopiedState, RestoredClients, None, 7, RemovedByRestore),
        (Bug::DropsLateWrites, ManyWriters, None, 1, Lost),
        (Bug::KeepsOnlyHeldFiles, RestoredStore, Some(KeepAfterAccident), 0, Lost),
        (Bug::EntersNestedFolder, ManyWriters, Some(RenameAroundNestedFolder), 0, Lost),
        (Bug::OneLane, RestoredClients, Some(SaveBesideStalledWork), 0, HeldUp),
        (Bug::QuestionHoldsAll, OneWriter, Some(SaveBesideStalledWork), 0, HeldUp),
        (Bug::MoveHoldsSaves, ManyWriters, Some(SaveBesideStalledWork), 0, HeldUp),
        (Bug::IgnoresMoves, RestoredClients, Some(SaveDuringMove), 0, LeftBehind),
        (Bug::LeavesSavesBehind, RestoredClients, Some(SaveDuringMove), 0, LeftBehind),
        (Bug::IgnoresFolderIds, OneWriter, Some(ReuseNameOfRenamedFolder), 0, NotMovedWhole),
        (Bug::SplitsFailedMove, ManyWriters, Some(DragSharedFolder), 0, SharingChanged),
        (Bug::EndsSharing, OneWriter, Some(RemoveOrReplaceSharedFolder), 2, SharingChanged),
        (Bug::FillsReplacedFolder, OneWriter, Some(RemoveOrReplaceSharedFolder), 10, SharingChanged),
        (Bug::StoresOwnFolders, OneWriter, Some(DeleteFolderDuringDownload), 0, Resurrected),
        (Bug::DeletesMakeNoRoom, OneWriter, Some(TidyAtFullQuota), 1, StuckAtQuota),
        (Bug::ReleasesPredecessor, OneWriter, Some(TidyAtFullQuota), 0, DeletedEarly),
        (Bug::DeletesBeforeSuccessor, RestoredStore, Some(MoveWhereNothingIsStored), 0, DeletedEarly),
        (Bug::DeletesBeforeDownloads, OneWriter, Some(LeaveDuringRound), 0, DeletedEarly),
        (Bug::FailureHoldsDeletes, OneWriter, Some(LeaveDuringRound), 1, HeldUp),
        (Bug::MergesNamesake, OneWriter, Some(SetUpBesideSharedFolder), 0, SharingChanged),
        (Bug::SkipsUnsentFiles, RestoredClients, Some(MoveWhereNothingIsStored), 0, FalselyUpToDate),
    ] {
        PLANTED.set(Some(bug));
        let seed = find_seed(bug, known, 5_000, |seed| {
            let is_found = world::run(scenario, episode, seed) == Err(violation);
            is_found.then(|| format!("{violation:?}"))
        });
        PLANTED.set(None);
        assert_eq!(world::run(scenario, episode, seed), Ok(()), "seed {seed} fails without {bug:?} too");
    }
}

#[test]
fn mass_deletions_pause_until_they_are_answered_and_renames_do_not_count() {
    let many = |folder: &str, count: u64, sides: [u64; 3]| -> Vec<_> {
        (1..=count).map(|id| entry(&format!("{folder}/{id:04}"), sides.map(|side| side * id))).collect()
    };
    for (deleted, created) in [([1, 0, 1], [0, 1, 0]), ([1, 1, 0], [0, 0, 1])] {
        for (count, files, recent, pauses) in [
            (19, 19, 0, false),
            (20, 40, 0, true),
            (20, 41, 0, false),
            (1, 21, 19, true),
            (1_000, 9_000, 0, false),
            (1_001, 9_000, 0, true),
        ] {
            let entries = many("a", count, deleted);
            assert_eq!(actions(&entries, files, recent).is_none(), pauses, "{count} of {files}");
            for answer in [Answer::Keep, Answer::Apply] {
                let mut entries = entries.clone();
                entries.iter_mut().for_each(|entry| entry.answer(answer));
                let deletes = matches!(
                    actions(&entries, files, recent).unwrap()[0].step,
                    Step::DeleteLocal | Step::DeleteRemote
                );
                assert_eq!(deletes, answer == Answer::Apply);
            }
            assert!(actions(&[entries, many("b", count, created)].concat(), files, recent).is_some());
        }
    }
}

#[test]
fn approved_deletions_do_not_make_further_ones_look_few() {
    let mut entries: Vec<_> = (1..=52).map(|id| entry(&format!("{id:02}"), [id, 0, id])).collect();
    entries[..30].iter_mut().for_each(|entry| entry.answer(Answer::Apply));
    assert_eq!(actions(&entries, 52, 0), None);
}

#[test]
fn a_folder_is_emptied_and_removed_before_its_name_is_reused() {
    let entries =
        [("A/", [9, 9, 0]), ("A/b/", [9, 9, 0]), ("A/b/c", [1, 1, 0]), ("a/", [0, 0, 9]), ("a/d", [0, 0, 1])];
    let actions = actions(&entries.map(|(path, sides)| entry(path, sides)), 1, 0).unwrap();
    assert_eq!(actions.iter().map(|action| action.entry).collect::<Vec<_>>(), [2, 1, 0, 3, 4]);
}

#[test]
fn a_folder_that_is_renamed_back_at_once_loses_nothing() {
    let entries = [("new/", [0, 9, 0]), ("new/f", [0, 1, 0]), ("old/", [9, 0, 9]), ("old/f", [1, 0, 1])];
    let entries = entries.map(|(path, sides)| entry(path, sides));
    let [action] = actions(&entries, 1, 0).unwrap()[..] else { panic!("the folder is not moved as a whole") };
    let task = Task::new(&entries, action);
    for is_recorded in [false, true] {
        let mut state = BTreeMap::from(entries.clone().map(|entry| (entry.path.clone(), entry)));
        let Ok(()) = task.begin(&mut state);
        if is_recorded {
            let Ok(()) = task.finish(&mut state, Outcome::Changed);
        }
        let old = state.get_mut("old/f").unwrap();
        old.local = Some(local(&file(1)));
        old.remote = None;
        old.reconcile();
        assert_eq!(old.step(), Some(Step::Upload));
    }
}

#[test]
fn a_download_is_remembered_while_its_file_is_deleted_in_the_store() {
    let mut entry = entry("a", [0, 0, 1]);
    entry.begin(Step::Download);
    entry.remote = None;
    assert!(!entry.is_empty());
    entry.local = Some(local(&file(1)));
    entry.reconcile();
    assert_eq!(entry.step(), Some(Step::DeleteLocal));
}

#[test]
fn a_disk_without_modes_keeps_the_stored_one() {
    for mode in [None, Some(0o777)] {
        let mut entry = Entry::new("a".to_owned());
        entry.remote = Some(Remote { mode: Some(0o640), ..remote(&file(1), 1) });
        entry.finish(Outcome::Applied(Local { mode, ..local(&file(1)) }));
        assert!(entry.is_settled());
        entry.local = Some(Local { mode, ..local(&file(2)) });
        assert_eq!(entry.mode_to_store(), Some(0o640));
    }
}

#[test]
fn an_unanswered_write_beyond_the_cap_becomes_a_conflict() {
    for (landed, step) in [(2, Step::KeepBoth), (3, Step::Upload)] {
        let mut entry = entry("a", [1, 1, 1]);
        for id in 2..=2 + crate::entry::MAX_SENT as u64 {
            entry.local = Some(local(&file(id)));
            entry.begin(Step::Upload);
        }
        entry.remote = Some(remote(&file(landed), landed));
        entry.reconcile();
        assert_eq!(entry.step(), Some(step));
    }
}

#[test]
fn a_file_that_may_be_renamed_is_not_deleted_before_its_new_name_is_hashed() {
    let entries = [("gone", [2, 0, 2]), ("new/", [0, 9, 0]), ("old/", [9, 0, 9]), ("old/f", [1, 0, 1])];
    let entries = entries.map(|(path, sides)| entry(path, sides));
    let planned = plan_without_moves(&entries, &Folder { unhashed: &[("new/f", 1)], ..folder(2, 0) });
    assert_eq!(Vec::from_iter(planned.actions.iter().map(|action| action.entry)), [0]);
}

#[test]
fn a_file_that_took_the_new_name_before_an_interrupted_rename_is_no_edit() {
    let entries = [("new/", [0, 0, 9]), ("new/f", [0, 0, 1]), ("old/", [9, 9, 0]), ("old/f", [1, 1, 0])];
    let entries = entries.map(|(path, sides)| entry(path, sides));
    let task = Task::new(&entries, actions(&entries, 1, 0).unwrap()[0]);
    let mut state = BTreeMap::from(entries.map(|entry| (entry.path.clone(), entry)));
    let Ok(()) = task.begin(&mut state);
    let mut entries = Vec::from_iter(state.into_values());
    entries[1].local = Some(local(&file(2)));
    reconcile(&mut entries, &Moves::default());
    assert_eq!(entries[1].step(), Some(Step::KeepBoth));
}

#[test]
fn a_file_that_is_back_after_an_unanswered_delete_is_not_replaced_by_a_new_one() {
    let mut entry = entry("a", [1, 0, 1]);
    entry.begin(Step::DeleteRemote);
    entry.remote = Some(remote(&file(2), 2));
    assert!(entry.moved_base(Step::MoveFolder { from: 0 }, "new/", None).is_none());
    entry.local = Some(local(&file(1)));
    entry.reconcile();
    assert_eq!(entry.step(), Some(Step::KeepBoth));
}
