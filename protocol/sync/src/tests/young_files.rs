//! Which deletions pass for those of temporary files.

use super::*;

#[test]
fn no_more_than_a_thousand_young_files_are_deleted_without_a_question() {
    for (count, recent_losses, asks) in
        [(1_000, 0, false), (1_001, 0, true), (1, 999, false), (1, 1_000, true)]
    {
        let entries: Vec<_> = (1..=count).map(|id| entry(&format!("{id:04}"), [id, 0, id])).collect();
        let folder = Folder { recent_losses, is_young: &|_| true, ..folder(9_000, 0) };
        let planned = plan_without_moves(&entries, &folder);
        assert_eq!(planned.question.is_some(), asks, "{count} after {recent_losses}");
        assert_eq!(planned.actions.is_empty(), asks);
    }
}

#[test]
fn a_fetched_file_is_as_old_as_its_modification_time() {
    let now = "2026-03-01T12:00:00Z".parse().unwrap();
    for (mtime, is_young) in [
        (Some("2026-03-01T11:51:00.123456789Z"), true),
        (Some("2026-03-01T11:49:00Z"), false),
        (Some("2099-01-01T00:00:00Z"), false),
        (None, false),
    ] {
        let mut entries = [entry("photo", [0, 0, 1])];
        entries[0].remote.as_mut().unwrap().mtime = mtime.map(str::to_owned);
        let task = Task::new(&entries, actions(&entries, 0, 0).unwrap()[0]);
        assert_eq!(task.brings_young_file(now), is_young, "{mtime:?}");
    }
}
