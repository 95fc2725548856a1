//! Which local deletes go before the downloads, and how long the others wait.

use super::*;

fn entries(deleted: &[(&str, u64)], new: &[(&str, u64)]) -> Vec<Entry> {
    let deleted = deleted.iter().map(|(path, size)| entry(path, [*size, *size, 0]));
    let mut entries: Vec<_> =
        deleted.chain(new.iter().map(|(path, size)| entry(path, [0, 0, *size]))).collect();
    entries.sort_by(|one, other| one.path.cmp(&other.path));
    entries
}

fn early(disk_room: u64, deleted: &[(&str, u64)], new: &[(&str, u64)]) -> Vec<String> {
    let entries = entries(deleted, new);
    let actions = plan_without_moves(&entries, &Folder { disk_room, ..folder(100, 0) }).actions;
    let early = actions.iter().filter(|action| action.phase < Phase::Transfer);
    early.map(|action| entries[action.entry].path.clone()).collect()
}

/// Plans, and starts what is due.
fn start(scheduler: &mut Scheduler, deleted: &[(&str, u64)], new: &[(&str, u64)]) -> Vec<Task> {
    let entries = entries(deleted, new);
    let planned = actions(&entries, 100, 0).unwrap();
    scheduler.replan(entries, planned, &[]);
    scheduler.start()
}

fn paths(tasks: &[Task]) -> Vec<&str> {
    tasks.iter().flat_map(Task::paths).collect()
}

#[test]
fn only_a_delete_that_frees_a_needed_name_goes_first() {
    let deleted = [("a/Notes", 1), ("a/file", 2), ("a/folder/x", 3), ("a/other", 4)];
    let new = [("a/notes", 5), ("a/file/inner", 6), ("a/folder", 7)];
    assert_eq!(early(u64::MAX, &deleted, &new), ["a/Notes", "a/file", "a/folder/x"]);
}

#[test]
fn as_few_deletes_go_first_as_make_room() {
    let deleted = [("large", 50), ("renamed", 900), ("small", 10)];
    let new = [("new", 70), ("new name", 900)];
    assert!(early(70, &deleted, &new).is_empty());
    assert_eq!(early(20, &deleted, &new), ["large"]);
    assert_eq!(early(0, &deleted, &new), ["large", "small"]);
}

#[test]
fn a_delete_waits_for_earlier_downloads_and_not_for_later_ones() {
    let mut scheduler = Scheduler::default();
    let pack = start(&mut scheduler, &[], &[("pack", 1)]).remove(0);
    assert!(start(&mut scheduler, &[("loose", 2)], &[]).is_empty());
    assert_eq!(paths(&start(&mut scheduler, &[("loose", 2)], &[("later", 3)])), ["later"]);
    scheduler.stopped(&pack, true);
    assert!(scheduler.start().is_empty(), "the download is not durable yet");
    scheduler.recorded(&pack);
    assert_eq!(paths(&scheduler.start()), ["loose"]);
}

#[test]
fn a_delete_waits_for_two_attempts_at_a_download() {
    let mut scheduler = Scheduler::default();
    for released in [&[][..], &["loose"]] {
        let tasks = start(&mut scheduler, &[("loose", 2)], &[("pack", 1)]);
        assert_eq!(paths(&tasks), ["pack"]);
        scheduler.stopped(&tasks[0], false);
        scheduler.recorded(&tasks[0]);
        assert_eq!(paths(&scheduler.start()), released);
    }
}

#[test]
fn a_rename_that_keeps_failing_releases_the_old_name() {
    let mut scheduler = Scheduler::default();
    for taken in [&["new", "old"][..], &["new"]] {
        let tasks = start(&mut scheduler, &[("old", 1)], &[("new", 1)]);
        assert_eq!(paths(&tasks), taken);
        scheduler.stopped(&tasks[0], false);
        scheduler.recorded(&tasks[0]);
    }
    assert_eq!(paths(&scheduler.start()), ["old"]);
}

#[test]
fn a_download_takes_the_renamed_file_or_leaves_its_delete_to_the_next_plan() {
    for (outcome, step) in [
        (Outcome::Renamed(local(&file(1))), None),
        (Outcome::Applied(local(&file(1))), Some(Step::DeleteLocal)),
    ] {
        let tasks = start(&mut Scheduler::default(), &[("old", 1)], &[("new", 1)]);
        assert_eq!((tasks.len(), paths(&tasks)), (1, vec!["new", "old"]));
        let entries = entries(&[("old", 1)], &[("new", 1)]);
        let mut state: BTreeMap<_, _> = entries.into_iter().map(|it| (it.path.clone(), it)).collect();
        let Ok(()) = tasks[0].begin(&mut state);
        let Ok(()) = tasks[0].finish(&mut state, outcome);
        assert_eq!((state["new"].step(), state["old"].step()), (None, step));
    }
}
