use kepler_api::{AffectedFolder, MassDeletion};

use super::*;

const DAY: u64 = 24 * 60;

fn folder(name: &str, files: u64) -> AffectedFolder {
    AffectedFolder {
        folder: name.to_owned(),
        files,
        has_deleted: true,
        restore_to: "2026-03-01T12:00:00.5Z".parse().unwrap(),
        undo_until: "2026-03-08T12:00:00.5Z".parse().unwrap(),
        ..AffectedFolder::default()
    }
}

fn deletion(minute: u64) -> MassDeletion {
    let folders = vec![folder("photos/private/", 1_200)];
    MassDeletion {
        key: "root".parse().unwrap(),
        author: "anna (laptop)".to_owned(),
        began_at: UnixMillis(minute * 60_000),
        previous_undone_at: None,
        folders,
    }
}

#[test]
fn a_deletion_is_announced_at_once_and_once_and_has_no_end() {
    let mut rig = Rig::new(false);
    rig.watcher.handle_deletions(&[deletion(0)]);
    rig.run(10, &[]);
    rig.seconds = 3 * DAY * 60;
    rig.run(1, &[]);
    assert_eq!(
        rig.text(0),
        "anna (laptop) deleted 1,200 files in photos/.\n\
         You can undo this until 2026-03-08 12:00 UTC. Preview the restore on Overview in the web UI, or with \
         `kepler restore -r 'photos/' --at 2026-03-01T12:00:00.500Z --by root --dry-run`.\n\
         If this is a backup program, mute its key: `kepler alert mute root`.\n\
         Reported by KeplerFS on a."
    );
    assert_eq!(rig.subjects, ["anna (laptop) deleted 1,200 files in photos/ (KeplerFS on a)"]);

    rig.restart();
    rig.watcher.handle_deletions(&[deletion(3 * DAY), deletion(1)]);
    rig.run(10, &[]);
    rig.seconds = 30 * DAY * 60;
    rig.run(10, &[]);
    rig.watcher.handle_deletions(&[]);
    rig.seconds = 36 * DAY * 60;
    rig.run(1, &[]);
    assert_eq!(rig.minutes(), [0, 3 * DAY + 1]);
    assert_eq!(rig.stored, []);
}

#[test]
fn a_second_wave_on_the_same_day_is_announced_a_day_after_the_first() {
    for (more, messages) in [(199, 1), (200, 2)] {
        let mut rig = Rig::new(false);
        let mut grown = deletion(0);
        grown.folders.push(folder("papers/", more));
        rig.watcher.handle_deletions(&[deletion(0)]);
        rig.run(10, &[]);
        rig.watcher.handle_deletions(&[grown]);
        for (minute, expected) in [(DAY - 20, 1), (DAY + 1, messages), (3 * DAY, messages)] {
            rig.seconds = minute * 60;
            rig.run(10, &[]);
            assert_eq!(rig.minutes().len(), expected, "{more} more files, minute {minute}");
        }
    }
}

#[test]
fn a_deletion_after_an_undo_is_announced_on_the_same_day() {
    let mut rig = Rig::new(false);
    rig.watcher.handle_deletions(&[deletion(0)]);
    rig.run(10, &[]);
    let again = MassDeletion { previous_undone_at: Some(UnixMillis(5 * 60_000)), ..deletion(9) };
    rig.watcher.handle_deletions(&[again]);
    rig.run(10, &[]);
    assert_eq!(rig.minutes(), [0, 10]);
}

#[test]
fn the_next_watcher_announces_a_deletion_only_if_the_first_does_not() {
    for first_sends in [true, false] {
        let mut rig = Rig::new(false);
        rig.watchers = vec![node("b"), node("a")];
        rig.watcher.handle_deletions(&[deletion(0)]);
        rig.run(1, &[]);
        if first_sends {
            rig.stored.push(Notice::of_deletion(&deletion(0), node("b"), UnixMillis(0)));
        }
        rig.run(60, &[]);
        assert_eq!(rig.minutes(), if first_sends { vec![] } else { vec![1] });
    }
}

#[test]
fn long_names_fit_and_start_no_line() {
    let mut rig = Rig::new(false);
    let mut long = deletion(0);
    long.author = "é\n".repeat(MAX_TEXT);
    long.folders = vec![folder(&format!("{}/", "é".repeat(500)), 250_001); 17];
    long.folders[16].has_overwritten = true;
    rig.watcher.handle_deletions(&[long]);
    rig.run(1, &[]);
    assert!(rig.text(0).len() <= MAX_TEXT && rig.text(0).lines().count() == 4, "{}", rig.text(0));
    assert!(
        rig.text(0).contains("deleted or overwrote 4,250,017 files") && rig.text(0).contains("-r FOLDER")
    );
}
