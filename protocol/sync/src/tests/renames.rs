//! Renames of folders that meet saves, crashes and further renames.

use super::*;

fn entries(sides: &[(&str, [u64; 3])]) -> Vec<Entry> {
    sides.iter().map(|(path, sides)| entry(path, *sides)).collect()
}

fn steps<'a>(entries: &'a [Entry], folder: &Folder<'_>) -> Vec<(&'a str, Step)> {
    let actions = plan_without_moves(entries, folder).actions;
    actions.iter().map(|action| (entries[action.entry].path.as_str(), action.step)).collect()
}

#[test]
fn an_edit_in_a_departed_folder_waits_for_its_own_file_or_an_answer() {
    let mut entries = entries(&[("a", [1, 1, 0]), ("edited", [2, 3, 0]), ("new", [0, 4, 0])]);
    let question =
        plan_without_moves(&entries, &Folder { departure: Departure::MovedOut, ..folder(2, 0) }).question;
    assert_eq!(question, Some(Question { pause: Pause::FolderGone, held: vec![0, 1] }));
    entries[..2].iter_mut().for_each(Entry::hold_as_departed);
    entries[0].remote = Some(remote(&file(1), 11));
    reconcile(&mut entries, &Moves::default());
    assert_eq!(steps(&entries, &folder(2, 0)), [("new", Step::Upload)]);
    for answer in [None, Some(Answer::Keep), Some(Answer::Apply)] {
        let mut entries = entries.clone();
        match answer {
            Some(answer) => entries[1].answer(answer),
            None => entries[1].remote = Some(remote(&file(2), 12)),
        }
        reconcile(&mut entries, &Moves::default());
        assert_eq!(steps(&entries, &folder(2, 0)), [("edited", Step::Upload), ("new", Step::Upload)]);
    }
}

/// Plans one task and begins it.
fn begin(entries: &[Entry]) -> (Task, BTreeMap<String, Entry>) {
    let task = Task::new(entries, actions(entries, 9, 0).unwrap()[0]);
    let mut state: BTreeMap<_, _> = entries.iter().map(|entry| (entry.path.clone(), entry.clone())).collect();
    let Ok(()) = task.begin(&mut state);
    (task, state)
}

/// `d/` was renamed to `e/` on the disk.
fn renamed_here() -> Vec<Entry> {
    let old = [("d/", [9, 0, 9]), ("d/a", [1, 0, 1]), ("d/b", [2, 0, 2])];
    let new = [("e/", [0, 9, 0]), ("e/a", [0, 1, 0]), ("e/b", [0, 2, 0])];
    entries(&[old, new].concat())
}

#[test]
fn changes_after_a_crash_apply_to_the_files_that_the_node_has_moved_since() {
    let (_, state) = begin(&renamed_here());
    let mut entries = Vec::from_iter(state.into_values());
    entries[4].local = None;
    entries[5].local = Some(local(&file(3)));
    reconcile(&mut entries, &Moves::default());
    for at in 0..3 {
        entries[at + 3].remote = entries[at].remote.take().map(|old| remote(&old.content, 20));
    }
    reconcile(&mut entries, &Moves::default());
    assert_eq!(steps(&entries, &folder(9, 0)), [("e/b", Step::Upload), ("e/a", Step::DeleteRemote)]);
}

#[test]
fn an_unanswered_save_follows_its_folder_unless_another_user_has_changed_the_file() {
    for (moved, step) in [(2, Step::Upload), (3, Step::Upload), (5, Step::KeepBoth)] {
        let old = [("d/", [9, 9, 0]), ("d/a", [1, 1, 0]), ("d/b", [2, 3, 0])];
        let new = [("e/", [0, 0, 9]), ("e/a", [0, 0, 1]), ("e/b", [0, 0, moved])];
        let mut entries = entries(&[old, new].concat());
        entries[2].begin(Step::Upload);
        let (task, mut state) = begin(&entries);
        let Ok(()) = task.finish(&mut state, Outcome::Changed);
        let saved = state.get_mut("e/b").unwrap();
        saved.local = Some(local(&file(4)));
        saved.reconcile();
        assert_eq!(saved.step(), Some(step));
    }
}

/// A folder with this id on the disk, and with a base that has the other.
pub fn folder_entry(path: &str, base_id: Option<&str>, local_id: Option<&str>) -> Entry {
    let with_id = |id: &str| Local { folder_id: Some(id.to_owned()), ..local(&Content::Folder) };
    let mut entry = Entry::new(path.to_owned());
    entry.local = base_id.map(with_id);
    entry.remote = base_id.map(|_| remote(&Content::Folder, 1));
    entry.reconcile();
    entry.local = local_id.map(with_id);
    entry
}

#[test]
fn an_empty_folder_is_moved_whole_and_waits_if_it_is_renamed_again_meanwhile() {
    let renamed = vec![folder_entry("d/", Some("7"), None), folder_entry("e/", None, Some("7"))];
    assert_eq!(steps(&renamed, &folder(0, 0)), [("e/", Step::MoveFolder { from: 0 })]);
    let mut scheduler = Scheduler::default();
    scheduler.replan(renamed.clone(), actions(&renamed, 0, 0).unwrap(), &[]);
    let tasks = scheduler.start();
    let entries = [folder_entry("g/", None, Some("7")), folder_entry("h/", None, Some("8"))];
    let folder = Folder { moving: &scheduler.moving_folder_ids(), ..folder(0, 0) };
    assert_eq!(steps(&entries, &folder), [("h/", Step::Upload)]);
    scheduler.recorded(&tasks[0]);
    assert!(scheduler.moving_folder_ids().is_empty());
}

#[test]
fn a_copy_under_the_old_name_is_stored_again_after_an_unanswered_move() {
    let entries = [
        folder_entry("d/", Some("7"), Some("8")),
        entry("d/a", [1, 1, 1]),
        folder_entry("e/", None, Some("7")),
        entry("e/a", [0, 1, 0]),
    ];
    assert_eq!(folders_to_plan(&entries, &Moves::default()), ["d/"]);
    let (_, mut state) = begin(&entries);
    let copy = state.get_mut("d/a").unwrap();
    copy.remote = None;
    copy.reconcile();
    assert_eq!(copy.step(), Some(Step::Upload));
}

#[test]
fn a_folder_follows_two_moves_in_one_step_unless_they_have_left_a_file_behind() {
    for (left_behind, is_followed) in [(0, true), (2, false)] {
        let entries = entries(&[("a/", [9, 9, 0]), ("a/f", [2, 2, left_behind]), ("c/", [0, 0, 9])]);
        let mut moves = Moves::default();
        moves.note_rename(&entries[0], "b/");
        moves.redirect(&[("b/", "c/")]);
        assert_eq!(moves.forget_impossible(&entries, &folder(1, 0)), !is_followed);
        let actions = plan(&entries, &folder(1, 0), &moves, &mut Successors::default()).actions;
        assert_eq!(actions[0].step == Step::RenameFolder { from: 0 }, is_followed);
    }
}

#[test]
fn a_base_applies_to_the_new_name_of_the_synchronized_folder() {
    for (here, there, step) in [(3, 1, Step::Upload), (0, 1, Step::DeleteRemote), (1, 0, Step::CheckHistory)]
    {
        let mut entry = entry("a", [1, here, 1]);
        entry.follow_folder("old/");
        entry.relist((there > 0).then(|| remote(&file(there), 20)));
        entry.reconcile();
        assert_eq!(entry.step(), Some(step));
        assert_eq!(entry.base_folder().is_some(), step == Step::CheckHistory);
    }
}

#[test]
fn a_folder_takes_the_name_of_another_after_that_was_renamed_but_two_do_not_swap() {
    let entries = entries(&[("next/", [8, 8, 0]), ("old/", [0, 0, 7]), ("trip/", [9, 9, 6])]);
    for (new_name_of_trip, is_followed) in [("old/", true), ("next/", false)] {
        let mut moves = Moves::default();
        moves.note_rename(&entries[0], "trip/");
        moves.note_rename(&entries[2], new_name_of_trip);
        assert_eq!(moves.forget_impossible(&entries, &folder(0, 0)), !is_followed);
        assert_eq!(moves.awaits_rename("next/"), is_followed);
    }
}

#[test]
fn a_delete_waits_for_the_running_upload_of_its_copy() {
    let deleted = entries(&[("original", [1, 0, 1]), ("other", [2, 0, 2])]);
    let folder = Folder { running: &entries(&[("copy", [0, 1, 0])]), ..folder(9, 0) };
    assert_eq!(steps(&deleted, &folder), [("other", Step::DeleteRemote)]);
}

#[test]
fn a_subfolder_goes_with_its_folder_whichever_the_feed_shows_first() {
    let entries =
        entries(&[("a/", [9, 9, 0]), ("a/sub/", [8, 8, 0]), ("b/", [0, 0, 9]), ("b/sub/", [0, 0, 8])]);
    for order in [[0, 1], [1, 0]] {
        let mut moves = Moves::default();
        for at in order {
            moves.note_rename(&entries[at], &entries[at + 2].path);
        }
        let actions = plan(&entries, &folder(0, 0), &moves, &mut Successors::default()).actions;
        assert_eq!(
            Vec::from_iter(actions.iter().map(|action| action.step)),
            [Step::RenameFolder { from: 0 }]
        );
    }
}

#[test]
fn of_two_shared_folders_that_swap_their_names_one_makes_way() {
    let swapped = entries(&[("a/", [8, 8, 7]), ("b/", [9, 9, 6])]);
    let mut moves = Moves::default();
    moves.note_rename(&swapped[0], "b/");
    moves.note_rename(&swapped[1], "a/");
    moves.note_occupant("a/", &swapped[1]);
    moves.note_occupant("b/", &swapped[0]);
    assert_eq!(Vec::from_iter(&moves.in_the_way), ["b/"]);
    assert!(moves.awaits_rename("a/") && !moves.awaits_rename("b/"));
}

#[test]
fn a_file_with_the_old_name_of_a_folder_waits_for_the_move() {
    let entries = [vec![entry("d", [0, 5, 0])], renamed_here()].concat();
    assert_eq!(steps(&entries, &folder(9, 0)), [("e/", Step::MoveFolder { from: 1 })]);
}
