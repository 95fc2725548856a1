//! Shared folders that are removed or replaced on the disk.

use super::renames::folder_entry;
use super::*;

fn moves() -> Moves {
    let mut moves = Moves::default();
    moves.shared.insert("s/".to_owned());
    moves
}

fn planned(entries: &mut [Entry]) -> Plan {
    reconcile(entries, &moves());
    plan(entries, &folder(9, 0), &moves(), &mut Successors::default())
}

#[test]
fn members_do_not_follow_their_files_into_another_folder() {
    let mut entries = [
        folder_entry("other/", None, Some("8")),
        entry("other/a", [0, 1, 0]),
        folder_entry("s/", Some("7"), None),
        entry("s/a", [1, 0, 1]),
    ];
    let Plan { actions, question } = planned(&mut entries);
    assert_eq!(question.unwrap().held, [2, 3]);
    assert!(actions.iter().all(|action| action.step.source().is_none()));
}

#[test]
fn an_approved_deletion_does_not_cover_a_later_replacement() {
    let mut shared = folder_entry("s/", Some("7"), None);
    shared.hold_for_sharing(false);
    shared.local = folder_entry("s/", None, Some("8")).local;
    let mut state = BTreeMap::from([shared, entry("s/diary", [0, 1, 0])].map(|it| (it.path.clone(), it)));
    let Ok(_) = apply_answer(&mut state, Answer::Apply, &["s/".to_owned()], Vec::new(), &mut moves());
    assert_eq!(planned(&mut Vec::from_iter(state.into_values())).actions, []);
}

#[test]
fn a_replaced_folder_sends_nothing_while_history_is_checked() {
    let mut entries =
        [entry("a", [1, 1, 1]), folder_entry("s/", Some("7"), Some("8")), entry("s/b", [2, 3, 2])];
    entries[0].relist(None);
    let actions = planned(&mut entries).actions;
    assert_eq!(Vec::from_iter(actions.iter().map(|action| action.step)), [Step::CheckHistory]);
}

#[test]
fn only_a_folder_without_local_changes_is_a_copy() {
    for (sides, copies) in [([1, 1, 2], 1), ([1, 2, 1], 0), ([1, 0, 1], 0), ([0, 1, 0], 0)] {
        let entries = [folder_entry("s/", Some("7"), Some("8")), entry("s/a", sides)];
        assert_eq!(unchanged_copies(&entries, &moves()).len(), copies, "{sides:?}");
    }
}

#[test]
fn only_a_folder_that_was_never_sent_makes_way_for_a_new_share() {
    let mut moves = Moves::default();
    let mut sent = folder_entry("sent/", None, Some("1"));
    sent.begin(Step::Upload);
    moves.note_new_share(&sent);
    moves.note_new_share(&folder_entry("known/", Some("2"), Some("2")));
    moves.note_new_share(&folder_entry("new/", None, Some("3")));
    moves.note_new_share(&folder_entry("new/inner/", None, Some("4")));
    assert_eq!(Vec::from_iter(moves.in_the_way), ["new/"]);
}
