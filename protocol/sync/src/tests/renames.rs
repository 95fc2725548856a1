//! Renames of folders that meet saves, crashes and further renames.

use super::*;

fn entries(sides: &[(&str, [u64; 3])]) -> Vec<Entry> {
    sides.iter().map(|(path, sides)| entry(path, *sides)).collect()
}

fn steps<'a>(entries: &'a [Entry], folder: &Folder<'_>, moves: &mut Moves) -> Vec<(&'a str, Step)> {
    let actions = plan(entries, folder, moves).actions;
    actions.iter().map(|action| (entries[action.entry].path.as_str(), action.step)).collect()
}

#[test]
fn an_edit_in_a_departed_folder_waits_for_its_own_file_or_an_answer() {
    let mut entries = entries(&[("a", [1, 1, 0]), ("edited", [2, 3, 0]), ("new", [0, 4, 0])]);
    let moves = &mut Moves::default();
    let question = plan(&entries, &Folder { departure: Departure::MovedOut, ..folder(2, 0) }, moves).question;
    assert_eq!(question, Some(Question { pause: Pause::FolderGone, held: vec![0, 1] }));
    entries[..2].iter_mut().for_each(Entry::hold_as_departed);
    entries[0].remote = Some(remote(&file(1), 11));
    reconcile(&mut entries);
    assert_eq!(steps(&entries, &folder(2, 0), moves), [("new", Step::Upload)]);
    for answer in [None, Some(Answer::Keep), Some(Answer::Apply)] {
        let mut entries = entries.clone();
        match answer {
            Some(answer) => entries[1].answer(answer),
            None => entries[1].remote = Some(remote(&file(2), 12)),
        }
        reconcile(&mut entries);
        assert_eq!(steps(&entries, &folder(2, 0), moves), [("edited", Step::Upload), ("new", Step::Upload)]);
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
fn changes_after_a_crash_wait_for_the_move_that_the_node_is_still_running() {
    let (_, state) = begin(&renamed_here());
    let mut entries = Vec::from_iter(state.into_values());
    entries[4].local = None;
    entries[5].local = Some(local(&file(3)));
    let move_name = |entries: &mut [Entry], at: usize| {
        entries[at + 3].remote = entries[at].remote.take().map(|old| remote(&old.content, 20));
        reconcile(entries);
    };
    let after = |secs| Folder { is_stored: &|_| true, now: Duration::from_secs(secs), ..folder(9, 0) };
    let moves = &mut Moves::default();
    move_name(&mut entries, 0);
    assert_eq!(steps(&entries, &after(0), moves), []);
    move_name(&mut entries, 1);
    assert_eq!(steps(&entries, &after(10), moves), [("e/a", Step::DeleteRemote)]);
    assert!(
        steps(&entries, &after(20), moves).contains(&("e/b", Step::Upload)),
        "a stalled move is given up"
    );
    move_name(&mut entries, 2);
    assert_eq!(steps(&entries, &after(21), moves), [("e/b", Step::Upload), ("e/a", Step::DeleteRemote)]);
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

#[test]
fn a_folder_that_is_renamed_again_waits_for_its_first_move() {
    let mut scheduler = Scheduler::default();
    scheduler.replan(renamed_here(), actions(&renamed_here(), 2, 0).unwrap(), &[]);
    let tasks = scheduler.start();
    let entries = entries(&[("g/", [0, 9, 0]), ("g/a", [0, 1, 0]), ("h/", [0, 9, 0]), ("h/a", [0, 3, 0])]);
    let folder = Folder { moving: &scheduler.moving_folders(), ..folder(2, 0) };
    assert_eq!(
        steps(&entries, &folder, &mut Moves::default()),
        [("h/", Step::Upload), ("h/a", Step::Upload)]
    );
    scheduler.recorded(&tasks[0]);
    assert!(scheduler.moving_folders().is_empty());
}

#[test]
fn many_saves_that_a_move_has_left_behind_follow_it_soon() {
    let mut entries =
        entries(&[("d/", [9, 9, 0]), ("d/a", [1, 1, 0]), ("e/", [0, 0, 9]), ("e/a", [0, 0, 1])]);
    let moves = &mut Moves::default();
    for id in (10..30).rev() {
        entries.insert(1, entry(&format!("d/{id}"), [id; 3]));
        moves.note(&entries[1].path, &Outcome::Stored(remote(&file(id), id)), Duration::ZERO);
    }
    let after = |secs| Folder { names_left: &|_| 20, now: Duration::from_secs(secs), ..folder(21, 0) };
    assert_eq!(steps(&entries, &after(0), moves), []);
    let planned = steps(&entries, &after(2), moves);
    assert_eq!(planned.iter().filter(|(_, step)| matches!(step, Step::Follow { .. })).count(), 20);
}
