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
