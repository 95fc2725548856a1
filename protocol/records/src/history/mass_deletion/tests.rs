//! A household's writes, as one node's tally gets them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kepler_api::MassDeletion;
use kepler_catalog::history::{End, PastVersion, Why};
use kepler_catalog::roster::DefaultHistory;
use kepler_types::access::CallerId;
use kepler_types::record::{EncodedRecord, Encoding as _, Scan};
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::Version;

use super::record::{MAX_DELETIONS, MAX_FOLDERS};
use super::tally::{ENTRY_BYTES, MAX_BYTES};
use super::{CallerDeletions, ChangedFile, Exemptions, LossTally, Restores, THRESHOLD};
use crate::history::as_of::tests::version;
use crate::history::folder_moves::{FolderMove, FolderMoves};
use crate::history::policy::Policies;
use crate::history::restore_point::{RestorePoint, RestorePointKey, UndoneChanges};
use crate::history::{DAY, HOUR, MINUTE, later};

const OWNER: CallerId = CallerId::Root;
const APP: CallerId = CallerId::Anyone;

const MANY: Range<usize> = 0..THRESHOLD;
const NONE: [u64; 0] = [];

#[derive(Default)]
struct Home {
    /// Each write takes a millisecond.
    wall: UnixMillis,
    history_days: u16,
    live: BTreeMap<String, Version>,
    past: BTreeMap<String, Vec<PastVersion>>,
    moved_from: BTreeMap<String, String>,
    /// The changes that the tally has not seen, with the number of past versions that it has.
    unread: BTreeMap<String, usize>,
    restores: Vec<(RestorePointKey, RestorePoint)>,
    moves: FolderMoves,
    joined_at: UnixMillis,
    tally: LossTally,
    records: BTreeMap<String, CallerDeletions>,
}

fn photo(number: usize) -> String {
    format!("photos/2019/{number}.jpg")
}

impl Home {
    /// The owner has just uploaded photos, each with its name as its content.
    fn with_photos(count: usize) -> Self {
        let mut home = Self { history_days: 7, ..Self::default() };
        (0..count).for_each(|n| home.put(&OWNER, &photo(n), &photo(n)));
        home.check();
        home
    }

    fn wait(&mut self, time: Duration) {
        self.wall = later(self.wall, time);
    }

    fn now(&self) -> Instant {
        Instant::ZERO + Duration::from_millis(self.wall.0)
    }

    fn write(&mut self, by: &CallerId, name: &str, text: &str) -> Version {
        self.wall.0 += 1;
        Version { name: name.parse().unwrap(), by: Some(by.clone()), ..version(self.wall.0, text) }
    }

    fn end(&mut self, name: &str, successor: &Version, why: Why) {
        let past = self.past.entry(name.to_owned()).or_default();
        self.unread.entry(name.to_owned()).or_insert(past.len());
        if let Some(version) = self.live.remove(name) {
            let end =
                End { at: successor.created_at, dot: Some(successor.dot), by: successor.by.clone(), why };
            past.push(PastVersion { version, ends: vec![end] });
        }
    }

    fn put(&mut self, by: &CallerId, name: &str, text: &str) {
        let new = self.write(by, name, text);
        self.end(name, &new, Why::Replaced);
        self.live.insert(name.to_owned(), new);
    }

    fn delete(&mut self, by: &CallerId, name: &str) {
        let tombstone = self.write(by, name, "");
        self.end(name, &tombstone, Why::Deleted);
    }

    fn rename(&mut self, by: &CallerId, from: &str, to: &str) {
        let new = Version { content: self.live[from].content.clone(), ..self.write(by, to, "") };
        self.end(from, &new, Why::Moved { name: new.name.clone(), dot: new.dot });
        self.end(to, &new, Why::Replaced);
        self.live.insert(to.to_owned(), new);
        self.moved_from.insert(to.to_owned(), from.to_owned());
    }

    fn begin_restore(&mut self, by: &CallerId, back_to: UnixMillis) {
        let point = RestorePoint { by: Some(by.clone()), back_to: Some(back_to), undone: None };
        let stored = RestorePoint::decode(&point.encode().unwrap()).unwrap();
        self.restores.push((RestorePointKey { target: "photos/".to_owned(), at: self.wall }, stored));
    }

    /// One round of the node's worker. It reads each change twice, as the node may.
    fn read(&mut self) {
        for (name, known) in std::mem::take(&mut self.unread) {
            let (earlier, ended) = self.past[&name].split_at(known);
            let moved = self.moved_from.get(&name).into_iter().flat_map(|from| &self.past[from]);
            let file = ChangedFile {
                head: self.live.get(&name).cloned(),
                ended: ended.to_vec(),
                earlier: earlier.iter().chain(moved).cloned().collect(),
            };
            let now = self.now();
            self.tally.observe(now, &file);
            self.tally.observe(now, &file);
        }
        let default = DefaultHistory { days: self.history_days, since: UnixMillis(0) };
        let policies = Policies::new(Some(default), Scan::default(), &Scan::default());
        let exemptions = Exemptions::new(
            policies,
            Restores::new(self.restores.clone(), self.moves.clone()),
            self.joined_at,
        );
        for caller in self.tally.due(self.now()) {
            self.tally.judge(&caller, &exemptions, self.records.entry(caller.to_string()).or_default());
        }
        self.tally.tidy(self.now());
    }

    fn listed(&self) -> Vec<MassDeletion> {
        let of_caller = |(caller, record): (&String, &CallerDeletions)| {
            record.list(
                &caller.parse().unwrap(),
                self.wall,
                &Restores::new(self.restores.clone(), self.moves.clone()),
                |_, _| true,
            )
        };
        self.records.iter().flat_map(of_caller).collect()
    }

    /// The number of files of each deletion, once the callers have paused.
    fn check(&mut self) -> Vec<u64> {
        self.read();
        self.wait(MINUTE);
        self.read();
        self.listed().iter().map(|deletion| deletion.folders.iter().map(|part| part.files).sum()).collect()
    }
}

#[test]
fn a_mass_deletion_has_its_caller_folder_count_and_times() {
    let mut home = Home::with_photos(1_200);
    let before = home.wall;
    (0..THRESHOLD - 1).for_each(|n| home.delete(&APP, &photo(n)));
    assert_eq!(home.check(), NONE);
    (THRESHOLD - 1..1_200).for_each(|n| home.delete(&APP, &photo(n)));
    assert_eq!(home.check(), [1_200]);

    let deletion = home.listed().remove(0);
    let part = &deletion.folders[0];
    assert_eq!(
        (&deletion.key, &*part.folder, part.has_deleted, part.has_overwritten),
        (&APP, "photos/2019/", true, false)
    );
    assert_eq!((part.restore_to, part.undo_until), (before, later(before, 7 * DAY)));
    home.wait(7 * DAY);
    assert_eq!(home.check(), NONE);
    assert!(!home.records["anyone"].has_expired(home.wall));
    assert!(home.records["anyone"].has_expired(later(home.wall, 23 * DAY)));
}

#[test]
fn a_deletion_goes_once_it_is_undone_and_returns_if_the_key_deletes_again() {
    let mut home = Home::with_photos(250);
    let before = home.wall;
    let photos = home.live.clone();
    (0..250).for_each(|n| home.delete(&APP, &photo(n)));
    assert_eq!(home.check(), [250]);

    let undone_at = home.wall;
    home.begin_restore(&CallerId::Root, before);
    for (name, photo) in photos {
        let restored = Version { content: photo.content, ..home.write(&CallerId::Root, &name, "") };
        home.live.insert(name, restored);
    }
    assert_eq!(home.check(), [250], "the restore has not finished");
    home.restores[0].1.undone = Some(UndoneChanges::Of(vec![CallerId::Root]));
    assert_eq!(home.check(), [250], "it has taken back the changes of another key");
    home.restores[0].1.undone = Some(UndoneChanges::Of(vec![APP]));
    assert_eq!(home.check(), NONE);

    let first_record = home.records["anyone"].clone();
    (0..10).for_each(|n| home.delete(&APP, &photo(n)));
    assert_eq!(home.check(), NONE, "ten files are no mass deletion");
    (10..220).for_each(|n| home.delete(&APP, &photo(n)));
    assert_eq!(home.check(), [220]);
    assert_eq!(home.listed()[0].previous_undone_at, Some(undone_at));
    let mut merged = first_record;
    merged.merge(&home.records["anyone"]);
    assert_eq!(merged, home.records["anyone"]);
}

#[test]
fn ransomware_is_noticed_however_it_renames() {
    type Attack = &'static [fn(&mut Home, &str, &str)];
    let attacks: [(&str, Attack); 7] = [
        (
            "in place",
            &[|home, name, _| home.put(&APP, name, ""), |home, name, new| home.put(&APP, name, new)],
        ),
        (
            "rewrite, rename",
            &[|home, name, new| home.put(&APP, name, new), |home, name, new| home.rename(&APP, name, new)],
        ),
        (
            "rename, rewrite",
            &[|home, name, new| home.rename(&APP, name, new), |home, _, new| home.put(&APP, new, new)],
        ),
        (
            "write beside, delete",
            &[|home, _, new| home.put(&APP, new, new), |home, name, _| home.delete(&APP, name)],
        ),
        (
            "write beside, move over",
            &[|home, _, new| home.put(&APP, new, new), |home, name, new| home.rename(&APP, new, name)],
        ),
        (
            "touch, rewrite",
            &[|home, name, _| home.put(&APP, name, name), |home, name, new| home.put(&APP, name, new)],
        ),
        (
            "rename through S3, rewrite",
            &[
                |home, name, new| home.put(&APP, new, name),
                |home, name, _| home.delete(&APP, name),
                |home, _, new| home.put(&APP, new, new),
            ],
        ),
    ];
    for (what, steps) in attacks {
        for checks_between in [false, true] {
            let mut home = Home::with_photos(THRESHOLD);
            let before = home.wall;
            for step in steps {
                MANY.for_each(|n| step(&mut home, &photo(n), &format!("locked/{n}")));
                if checks_between {
                    home.check();
                }
            }
            assert_eq!(home.check(), [THRESHOLD as u64], "{what}");
            let part = home.listed().remove(0).folders.remove(0);
            assert_eq!(part.folder, "photos/2019/", "{what}");
            if what == "rename, rewrite" {
                assert_eq!(part.restore_to, before, "the restore undoes the renames too");
            }
        }
    }
}

#[test]
fn an_app_may_delete_only_its_new_uploads_unnoticed() {
    for (age, expected) in [(DAY - HOUR, vec![]), (DAY, vec![THRESHOLD as u64])] {
        let mut home = Home::with_photos(THRESHOLD);
        home.wait(age);
        MANY.for_each(|n| home.rename(&OWNER, &photo(n), &format!("photos/old/{n}")));
        MANY.for_each(|n| home.delete(&OWNER, &format!("photos/old/{n}")));
        assert_eq!(home.check(), expected);

        let mut home = Home::with_photos(THRESHOLD);
        home.wait(age);
        MANY.for_each(|n| home.delete(&OWNER, &photo(n)));
        assert_eq!(home.check(), expected);
    }
}

#[test]
fn a_folder_move_is_no_deletion_also_by_copies() {
    let mut home = Home::with_photos(THRESHOLD);
    MANY.for_each(|n| home.rename(&APP, &photo(n), &format!("pictures/{n}")));
    assert_eq!(home.check(), NONE);
    home.wait(2 * DAY);
    for (from, to) in [("pictures", "images"), ("images", "album")] {
        for n in MANY {
            home.put(&APP, &format!("{to}/{n}"), &photo(n));
            home.delete(&APP, &format!("{from}/{n}"));
        }
        assert_eq!(home.check(), NONE);
    }
    MANY.for_each(|n| home.delete(&OWNER, &format!("album/{n}")));
    assert_eq!(home.check(), [THRESHOLD as u64]);
    assert_eq!(home.listed()[0].key, OWNER, "the mover is not blamed");
}

#[test]
fn one_copy_makes_up_for_only_one_of_many_equal_files() {
    let mut home = Home::with_photos(0);
    (0..=THRESHOLD).for_each(|n| home.put(&OWNER, &photo(n), "same"));
    home.put(&APP, "copy", "same");
    (0..=THRESHOLD).for_each(|n| home.delete(&APP, &photo(n)));
    assert_eq!(home.check(), [THRESHOLD as u64]);
}

#[test]
fn a_restore_is_no_deletion_and_hides_no_later_one() {
    let mut home = Home::with_photos(2 * THRESHOLD);
    let before = home.wall;
    for n in MANY {
        home.put(&APP, &photo(n), "encrypted");
        home.put(&APP, &format!("photos/ransom-{n}"), "pay");
    }
    assert_eq!(home.check().len(), 1);
    home.wait(DAY);
    home.begin_restore(&OWNER, before);
    for n in MANY {
        home.put(&OWNER, &photo(n), &photo(n));
        home.delete(&OWNER, &format!("photos/ransom-{n}"));
    }
    assert_eq!(home.check().len(), 1);

    home.wait(2 * HOUR);
    (0..2 * THRESHOLD).for_each(|n| home.delete(&OWNER, &photo(n)));
    assert_eq!(home.check(), [THRESHOLD as u64, 2 * THRESHOLD as u64]);
    assert_eq!(RestorePoint::decode(&EncodedRecord::default()).unwrap(), RestorePoint::default());
}

#[test]
fn ordinary_work_is_no_mass_deletion() {
    let mut home = Home::with_photos(2 * THRESHOLD);
    for n in 0..2 * THRESHOLD {
        home.put(if n % 2 == 0 { &OWNER } else { &APP }, "shared.db", &n.to_string());
        home.put(&APP, &photo(n), &photo(n));
    }
    assert_eq!(home.check(), NONE, "one busy file, and new dates");
    for n in 0..2 * THRESHOLD {
        home.delete(&APP, &photo(n));
        home.wait(Duration::from_secs(19));
    }
    assert_eq!(home.check(), NONE, "fewer than the threshold in each hour");
}

#[test]
fn nothing_counts_without_history_or_from_before_the_node_joined() {
    for (history_days, joined_after) in [(0, Duration::ZERO), (7, HOUR)] {
        let mut home = Home { history_days, ..Home::with_photos(THRESHOLD) };
        home.joined_at = later(home.wall, joined_after);
        MANY.for_each(|n| home.delete(&APP, &photo(n)));
        home.check();
        assert!(home.records.values().all(|record| *record == CallerDeletions::default()));
    }
}

#[test]
fn versions_that_arrive_days_late_count() {
    let mut home = Home::with_photos(THRESHOLD);
    MANY.for_each(|n| home.delete(&APP, &photo(n)));
    home.wait(3 * DAY);
    let second_half = home.unread.split_off(&photo(150));
    assert_eq!(home.check(), NONE);
    home.wait(2 * HOUR);
    assert_eq!(home.check(), NONE);
    home.unread = second_half;
    assert_eq!(home.check(), [THRESHOLD as u64]);
}

#[test]
fn a_caller_has_one_deletion_a_day_whose_count_survives_a_restart() {
    let mut home = Home::with_photos((MAX_DELETIONS + 2) * THRESHOLD);
    home.history_days = 100;
    let mut photos = (0..).map(photo);
    let mut delete_many = |home: &mut Home| {
        photos.by_ref().take(THRESHOLD).for_each(|name| home.delete(&APP, &name));
        home.check()
    };
    delete_many(&mut home);
    let mut first = home.records["anyone"].clone();
    home.tally = LossTally::default();
    home.wait(5 * HOUR);
    assert_eq!(delete_many(&mut home), [2 * THRESHOLD as u64]);

    let second = home.records["anyone"].clone();
    let mut merged = second.clone();
    merged.merge(&first);
    first.merge(&second);
    assert_eq!((&merged, &first), (&second, &second), "nodes agree in any order");

    for day in 2..=MAX_DELETIONS + 1 {
        home.wait(DAY);
        assert_eq!(delete_many(&mut home).len(), day.min(MAX_DELETIONS));
    }
}

#[test]
fn a_caller_that_never_pauses_is_judged_within_a_minute() {
    let mut home = Home::with_photos(13 * THRESHOLD);
    for round in 0..13 {
        assert_eq!(home.listed(), []);
        MANY.for_each(|n| home.delete(&APP, &photo(round * THRESHOLD + n)));
        home.read();
        home.wait(Duration::from_secs(5));
    }
    assert_eq!(home.listed().len(), 1);
}

#[test]
fn folders_are_capped_and_shown_only_to_their_readers() {
    let mut home = Home::with_photos(0);
    let name = |n: usize| format!("{}/{}/file", n % (2 * MAX_FOLDERS), n);
    MANY.for_each(|n| home.put(&OWNER, &name(n), &name(n)));
    MANY.for_each(|n| home.delete(&APP, &name(n)));
    assert_eq!(home.check(), [THRESHOLD as u64]);
    let folders: BTreeSet<String> =
        home.listed().remove(0).folders.into_iter().map(|part| part.folder).collect();
    assert!(
        folders.len() == MAX_FOLDERS + 1 && folders.contains("/") && folders.contains("3/"),
        "{folders:?}"
    );

    let seen = |readable: &str| {
        home.records["anyone"]
            .list(&APP, home.wall, &Restores::default(), |folder, _| folder.starts_with(readable))
    };
    assert_eq!(seen("3/")[0].folders.iter().map(|part| part.files).collect::<Vec<_>>(), [7]);
    assert_eq!(seen("other/"), []);
}

#[test]
fn a_full_tally_keeps_counting_and_takes_no_move_for_a_deletion() {
    let files = MAX_BYTES / ENTRY_BYTES / 8;
    let long = |folder: &str, n: usize| format!("{folder}/{}/{n}", ["x"; 5].map(|x| x.repeat(200)).join("/"));
    for is_move in [false, true] {
        let mut home = Home::with_photos(0);
        (0..2 * files).for_each(|n| home.put(&OWNER, &long("a", n), &n.to_string()));
        home.read();
        for n in 0..2 * files {
            if is_move {
                home.put(&APP, &long("b", n), &n.to_string());
            }
            home.delete(&APP, &long("a", n));
            if n % 500 == 0 {
                home.read();
                assert!(!home.tally.is_full());
            }
        }
        assert_eq!(home.check(), if is_move { vec![] } else { vec![2 * files as u64] });
    }
}

#[test]
fn a_deletion_follows_its_folder_and_is_undone_under_the_new_name() {
    let mut home = Home::with_photos(THRESHOLD);
    let before = home.wall;
    (0..THRESHOLD).for_each(|n| home.delete(&APP, &photo(n)));
    home.check();
    let (from, to) = ("photos/".parse().unwrap(), "pictures/".parse().unwrap());
    home.moves.0.push(FolderMove { from, to, at: home.wall, is_target_new: true, seen: Default::default() });
    assert!(home.listed()[0].folders[0].folder.starts_with("pictures/"));

    home.begin_restore(&CallerId::Root, before);
    home.restores[0].0.target = "pictures/".to_owned();
    home.restores[0].1.undone = Some(UndoneChanges::All);
    assert_eq!(home.check(), NONE);
}
