//! The procedures of history over days and years. The simulator runs them under faults.

mod agenda;
mod credentials;
mod household;
mod long_history;
mod space;
pub(crate) mod world;

use kepler_catalog::command::Precondition;
use kepler_types::access::{Caller, CallerId, Right};
use kepler_types::attributes::Attributes;
use kepler_types::record;
use kepler_types::record::EncodedRecord;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use self::world::{Error, MAX_PAST_VERSIONS, MAX_SNAPSHOTS, SIZE, World, name};
use super::bucket::{self, LockSettings};
use super::folders::{forget_bucket, keep_bucket_if_used, prepare_bucket_deletion, prepare_move};
use super::lifecycle::{self, Expiration, Filter, Lifecycle, Noncurrent, Rule, TAGS_ATTRIBUTE};
use super::object_lock::{self, Edit, VersionKey};
use super::object_version::{Mode, Protection, Retention, Versioning};
use super::policy::{self, Effective, InvalidPolicy, Keep, Policies};
use super::purge::{PurgeResult, Request, Scope, Target, purge};
use super::snapshot::{self, Label, Snapshot, SnapshotId};
use super::sweep::{Pass, Report, sweep};
use super::{object_version, *};
use crate::multipart::{UploadId, UploadRecord};
use crate::procedure::Procedure;
use crate::procedure::{Call, ErrorKind, Failure, Step};

fn folder(text: &str) -> Folder {
    text.parse().unwrap()
}

fn refusal<T: fmt::Debug>(result: Result<T, Error>) -> HistoryRefusal {
    match result {
        Err(Error::Failure(Failure::History(refused))) => refused,
        other => panic!("not refused: {other:?}"),
    }
}

fn until(mode: Mode, until: UnixMillis) -> Option<Retention> {
    Some(Retention { mode, until })
}

impl World {
    fn sweep(&mut self) -> Report {
        self.run(sweep(Pass::Full)).unwrap()
    }

    fn sweep_after(&mut self, time: Duration) -> Report {
        self.wait(time);
        self.sweep()
    }

    /// A lack of space thins the newest versions too.
    fn thin_after(&mut self, time: Duration) {
        self.wait(time);
        self.run(sweep(Pass::Evict(u64::MAX))).unwrap();
    }

    /// Writes a file and deletes it.
    fn trash(&mut self, file: &str) -> Dot {
        let dot = self.put(file);
        self.delete(file);
        dot
    }

    fn keep(&mut self, path: &str, keep: Option<Duration>) {
        self.run(policy::set(folder(path), keep.map(|keep| Keep::new(keep, None).unwrap()))).unwrap();
    }

    fn policy(&mut self, path: &str) -> Effective {
        let policies = self.run(Procedure::new(async |calls| Policies::read(&calls).await)).unwrap();
        policies.effective(path, self.now).unwrap()
    }

    fn snapshot(&mut self, id: &str) -> Result<Snapshot, Error> {
        self.run(snapshot::create_up_to(MAX_SNAPSHOTS, None, id.parse().unwrap(), None))
    }

    fn drop_snapshot(&mut self, id: &str) {
        self.perform(Call::delete(record::name_of::<Snapshot>(&id.parse().unwrap()).unwrap())).unwrap();
    }

    fn version(&mut self, bucket: &str, has_lock: bool) {
        let versioning = Some(Versioning { since: self.now, is_suspended: false });
        let lock = has_lock.then(LockSettings::default);
        self.run(bucket::change(name(bucket), move |bucket| {
            (bucket.versioning, bucket.lock) = (versioning, lock)
        }))
        .unwrap();
    }

    fn edit(&mut self, file: &str, identity: Dot, edit: Edit) -> Result<(), Error> {
        self.run(object_lock::edit(VersionKey { name: name(file), identity }, Protection::default(), edit))
    }

    fn purge_as(&mut self, caller: Caller, file: &str, scope: Scope, bypass: bool) -> PurgeResult {
        let request = Request { target: Target::Name(name(file)), scope, bypass };
        self.run(purge(request, vec![name(file)], caller)).unwrap().remove(&name(file)).unwrap()
    }

    fn purge(&mut self, file: &str) -> PurgeResult {
        self.purge_as(Caller::root(), file, Scope::All, true)
    }

    fn expire(&mut self, bucket: &str, rule: Rule) {
        self.run(lifecycle::set(name(bucket), Lifecycle::new(vec![Rule { enabled: true, ..rule }]))).unwrap();
    }
}

#[test]
fn folders_and_labels_are_read_as_people_type_them() {
    assert_eq!((folder(""), folder("/"), folder("a/b")), (Folder::ROOT, Folder::ROOT, folder("a/b/")));
    assert_eq!((Folder::of(&name("a/b/c")), Folder::of(&name("c"))), (folder("a/b/"), Folder::ROOT));
    assert!(["//", "/a", "a/../b", "a\n"].iter().all(|text| text.parse::<Folder>().is_err()));
    assert!(["", "..", "a/b", "a\n", &"x".repeat(101)].iter().all(|text| text.parse::<Label>().is_err()));
    assert_eq!(Label::at(UnixMillis(951_827_696_789)).as_str(), "snap-20000229-123456");
    for id in ["daily", "a/b/before the move"] {
        assert_eq!(id.parse::<SnapshotId>().unwrap().to_string(), id);
    }
    assert_eq!(Keep::new(DAY * 36_526, None), Err(InvalidPolicy::TooLong));
    assert_eq!(Keep::new(HOUR, Some(DAY)), Err(InvalidPolicy::MinimumTooLong));
}

#[test]
fn a_policy_is_inherited_downward_and_a_longer_one_brings_nothing_back() {
    let mut world = World::new(7);
    let founded = world.now;
    world.keep("a/", Some(DAY * 30));
    world.keep("a/cache/", Some(Duration::ZERO));
    let [plain, long, none] = ["b/f", "a/x/f", "a/cache/f"].map(|file| world.trash(file));
    let report = world.sweep();
    assert_eq!([plain, long, none].map(|dot| world.has(dot)), [true, true, false]);
    assert!(report.next_due.is_some_and(|due| due > later(founded, DAY * 7)), "{report:?}");
    assert_eq!((world.policy("b/").reach, world.policy("a/x/").set_on), (founded, Some(folder("a/"))));
    world.sweep_after(DAY * 8);
    assert_eq!([plain, long].map(|dot| world.has(dot)), [false, true]);

    let changed = world.now;
    world.keep("b/", Some(DAY * 30));
    world.keep("a/cache/", None);
    world.wait(DAY);
    assert_eq!(world.policy("b/").reach, earlier(changed, DAY * 7));
    assert_eq!((world.policy("a/cache/").reach, world.policy("a/cache/").keep.keep), (changed, DAY * 30));
}

#[test]
fn without_a_policy_history_ends_at_once() {
    let mut world = World::new(0);
    let dots = ["a", "b", "c", "d", "e"].map(|file| world.trash(file));
    assert_eq!(world.sweep().ended, 5);
    assert!(!dots.iter().any(|dot| world.has(*dot)));
    assert_eq!(world.policy("").reach, world.now);
}

#[test]
fn nothing_ends_without_a_majority_or_on_the_word_of_one_clock() {
    let mut world = World::new(7);
    let (stamped_early, stamped_late) = (world.put("early"), world.put("late"));
    world.wait(DAY * 30);
    world.delete_at("early", UnixMillis(0));
    world.delete_at("late", later(world.now, DAY * 9_999));
    let recent = world.trash("recent");
    world.own_clock = Some(later(world.now, DAY * 365));
    assert_eq!(world.sweep().ended, 0);

    world.own_clock = None;
    assert_eq!(world.sweep_after(DAY).ended, 0);
    world.sweep_after(DAY * 2);
    assert_eq!([stamped_early, stamped_late, recent].map(|dot| world.has(dot)), [false, true, true]);
    world.wait(DAY * 5);
    world.has_majority = false;
    assert_eq!(world.run(sweep(Pass::Full)), Err(Failure::NoMajority.into()));
    world.has_majority = true;
    assert_eq!(world.sweep().ended, 2);
}

#[test]
fn whatever_an_undecodable_record_may_protect_is_kept() {
    for (record, kept) in [
        ("policies/a/", [true, false]),
        ("snapshots/a/x", [true, false]),
        ("buckets/a/", [true, false]),
        ("restore-points/no key", [true, true]),
    ] {
        let mut world = World::new(0);
        let record = Name::system(&format!("history/{record}")).unwrap();
        let put = Call::Put {
            name: record.clone(),
            encoded: EncodedRecord::default(),
            precondition: Precondition::None,
        };
        world.perform(put).unwrap();
        let dots = ["a/f", "b/f"].map(|file| world.trash(file));
        assert_eq!(world.sweep().undecodable[0].name, record);
        assert_eq!(dots.map(|dot| world.has(dot)), kept, "{record}");
        assert!(matches!(world.purge("a/f"), Err(Failure::Undecodable(_))), "{record}");
    }
}

#[test]
fn eviction_takes_the_oldest_first_and_nothing_young_or_pinned() {
    let mut world = World::new(7);
    let pinned = world.put("s/f");
    world.snapshot("s/one").unwrap();
    world.delete("s/f");
    let old = ["z", "y", "x", "w"].map(|file| {
        world.wait(HOUR);
        world.trash(file)
    });
    let horizon = world.now;
    world.wait(DAY * 3);
    let young = world.trash("young");
    assert_eq!(world.run(sweep(Pass::Evict(2 * SIZE + 1))).unwrap().bytes, 3 * SIZE);
    assert_eq!(old.map(|dot| world.has(dot)), [false, false, false, true]);
    assert_eq!(world.run(sweep(Pass::Evict(u64::MAX))).unwrap().ended, 1);
    assert!(world.has(young) && world.has(pinned));
    assert_eq!(world.policy("").reach, horizon);
}

#[test]
fn a_snapshot_holds_what_was_current_until_it_is_deleted() {
    let mut world = World::new(0);
    let [before, held, outside] = ["a/f", "a/f", "b/f"].map(|file| world.put(file));
    world.snapshot("a/one").unwrap();
    let after = world.trash("a/f");
    world.delete("b/f");
    world.sweep_after(DAY * 400);
    assert_eq!([before, held, outside, after].map(|dot| world.has(dot)), [false, true, false, false]);
    assert_eq!(refusal(world.snapshot("a/one")), HistoryRefusal::SnapshotExists("one of a/".into()));
    assert!(matches!(world.purge("a/f"), Err(Failure::History(HistoryRefusal::InSnapshot { .. }))));
    world.drop_snapshot("a/one");
    assert_eq!(world.sweep().ended, 1);

    (0..MAX_SNAPSHOTS).for_each(|number| drop(world.snapshot(&number.to_string()).unwrap()));
    assert_eq!(refusal(world.snapshot("more")), HistoryRefusal::TooManySnapshots(MAX_SNAPSHOTS));
}

#[test]
fn an_announced_snapshot_holds_everything_until_it_is_abandoned() {
    let mut world = World::new(0);
    let mut creating = snapshot::create_up_to(MAX_SNAPSHOTS, None, "a/one".parse().unwrap(), None);
    world.run_until(&mut creating, None, |call| matches!(call, Call::Sync)).unwrap();
    let dot = world.trash("a/f");
    assert_eq!(world.sweep().ended, 0);
    world.sweep_after(HOUR);
    world.sweep();
    assert_eq!((world.has(dot), world.records("history/snapshots/")), (false, 0));
    assert_eq!(
        refusal(world.run_until(&mut creating, Some(Call::Sync), |_| false)),
        HistoryRefusal::Contended
    );
}

#[test]
fn a_version_that_ends_during_a_pass_is_left_to_the_next() {
    let mut world = World::new(0);
    let dot = world.put("a/f");
    let mut pass = sweep(Pass::Full);
    let Ok(Step::Call(call)) = world.run_until(&mut pass, None, |call| matches!(call, Call::Timelines(_)))
    else {
        panic!("the pass did not read any timeline")
    };
    world.keep("a/", Some(DAY));
    world.delete("a/f");
    world.run_until(&mut pass, Some(call), |_| false).unwrap();
    world.sweep();
    assert!(world.has(dot));
}

#[test]
fn a_retention_is_only_extended_unless_governance_is_bypassed() {
    let mut world = World::new(0);
    let (plain, now) = (world.put("plain/f"), world.now);
    assert!(matches!(
        refusal(world.edit("plain/f", plain, Edit::LegalHold(true))),
        HistoryRefusal::NoObjectLock(_)
    ));
    world.version("b/", true);
    for mode in [Mode::Governance, Mode::Compliance] {
        let dot = world.put("b/f");
        let mut retain = |to, bypass| world.edit("b/f", dot, Edit::Retention { to, bypass }).is_ok();
        assert!(
            retain(until(mode, later(now, DAY)), false) && retain(until(mode, later(now, DAY * 2)), false)
        );
        let other = if mode == Mode::Governance { Mode::Compliance } else { Mode::Governance };
        for to in [None, until(mode, later(now, DAY)), until(other, later(now, DAY * 3))] {
            assert!(!retain(to, false), "{mode:?} {to:?}");
        }
        assert_eq!(retain(until(mode, later(now, HOUR)), true), mode == Mode::Governance);
        assert!(world.edit("b/f", dot, Edit::Remove { bypass: false }).is_err());
        assert_eq!(world.edit("b/f", dot, Edit::Remove { bypass: true }).is_ok(), mode == Mode::Governance);
    }
}

#[test]
fn a_locked_version_outlasts_everything_until_its_retention_ends() {
    let mut world = World::new(0);
    world.version("b/", true);
    let (protection, mut attributes) = (
        Protection { retention: until(Mode::Compliance, later(world.now, DAY * 30)), legal_hold: false },
        Attributes::default(),
    );
    let label = object_version::Label { protection, ..Default::default() };
    object_version::Label::write(Some(&label), &mut attributes).unwrap();
    let dot = world.put_with("b/f", attributes);
    let locked = HistoryRefusal::Locked { name: name("b/f"), protection };
    assert_eq!(world.purge("b/f"), Err(locked.clone().into()));
    assert!(world.is_live("b/f"), "a refused purge changes nothing");
    assert_eq!(refusal(world.run(prepare_move(folder("b/"), folder("c/"), true))), locked);
    assert_eq!(refusal(world.run(forget_bucket(name("b/")))), HistoryRefusal::HasVersions(name("b/f")));
    let changes: [fn(&mut bucket::Bucket); 2] =
        [|bucket| bucket.lock = None, |bucket| bucket.versioning = None];
    for change in changes {
        assert_eq!(
            refusal(world.run(bucket::change(name("b/"), change))),
            HistoryRefusal::LockNeedsVersioning(name("b/"))
        );
    }

    let noncurrent = Some(Noncurrent { days: 1, keep_newer: None });
    world.expire("b/", Rule { expiration: Some(Expiration::Days(1)), noncurrent, ..Rule::default() });
    world.own_clock = Some(later(world.now, DAY * 365));
    assert_eq!(world.purge("b/f"), Err(locked.into()));
    world.own_clock = None;
    for _ in 0..29 {
        world.sweep_after(DAY);
        world.run(sweep(Pass::Evict(u64::MAX))).unwrap();
    }
    assert!(world.has(dot) && !world.is_live("b/f"));
    world.sweep_after(DAY * 2);
    world.sweep();
    assert!(!world.has(dot));
    world.sweep_after(HOUR);
    assert_eq!(world.records("history/versions/"), 0);
    world.run(forget_bucket(name("b/"))).unwrap();
}

#[test]
fn a_bucket_keeps_its_lock_until_it_is_deleted_and_if_an_object_arrives_meanwhile() {
    let mut world = World::new(0);
    world.version("b/", true);
    world.run(prepare_bucket_deletion(name("b/"))).unwrap();
    let settings = world.run(forget_bucket(name("b/"))).unwrap();
    assert!(settings.lock.is_some(), "the first step has removed the lock");
    world.run(keep_bucket_if_used(name("b/"), settings)).unwrap();
    assert_eq!(world.run(forget_bucket(name("b/"))), Ok(bucket::Bucket::default()));

    world.put("b/late");
    assert_eq!(
        refusal(world.run(keep_bucket_if_used(name("b/"), settings))),
        HistoryRefusal::HasVersions(name("b/late"))
    );
    let unlock = bucket::change(name("b/"), |bucket| bucket.lock = None);
    let is_locked = bucket::change(name("b/"), move |bucket| assert_eq!(*bucket, settings));
    world.run(is_locked).unwrap();
    assert_eq!(refusal(world.run(unlock)), HistoryRefusal::LockNeedsVersioning(name("b/")));
}

#[test]
fn a_hold_and_a_purge_exclude_each_other_and_a_late_removal_does_not_count() {
    let mut world = World::new(0);
    world.version("b/", true);
    let purged = world.put("b/purged");
    let request = Request { target: Target::Name(name("b/purged")), scope: Scope::All, bypass: false };
    let mut purging = purge(request, vec![name("b/purged")], Caller::root());
    world.run_until(&mut purging, None, |call| matches!(call, Call::End { .. })).unwrap();
    assert_eq!(
        refusal(world.edit("b/purged", purged, Edit::LegalHold(true))),
        HistoryRefusal::Removed(name("b/purged"))
    );

    let held = world.trash("b/held");
    let record =
        record::name_of::<object_lock::VersionState>(&VersionKey { name: name("b/held"), identity: held })
            .unwrap();
    world.edit("b/held", held, Edit::Remove { bypass: false }).unwrap();
    let mut removal = world.live.remove(&record).unwrap().remove(0);
    world.edit("b/held", held, Edit::LegalHold(true)).unwrap();
    removal.count = 1;
    world.surface(removal);
    world.sweep();
    assert!(world.has(held) && world.purge("b/held").is_err());
    world.edit("b/held", held, Edit::LegalHold(false)).unwrap();
    assert_eq!(world.purge("b/held"), Ok(1));
}

#[test]
fn lifecycle_rules_expire_what_their_filters_select_at_midnight() {
    let mut world = World::new(0);
    let mut tagged = Attributes::default();
    tagged.insert(TAGS_ATTRIBUTE, r#"{"class":"temp"}"#).unwrap();
    for file in ["b/", "b/logs/tagged", "b/other/tagged", "c/logs/tagged"] {
        world.put_with(file, tagged.clone());
    }
    world.put("b/logs/plain");
    let filter =
        Filter { prefix: "logs/".into(), tags: vec![("class".into(), "temp".into())], ..Filter::default() };
    world.expire("b/", Rule { filter, expiration: Some(Expiration::Days(1)), ..Rule::default() });
    let report = world.sweep_after(DAY);
    assert_eq!((report.expired_objects, report.next_due), (0, Some(later(floor(world.now, DAY), DAY))));
    assert_eq!((world.sweep_after(DAY).expired_objects, world.is_live("b/logs/tagged")), (1, false));

    let expiration = Some(Expiration::Date(world.now));
    for (larger_than, smaller_than, expired) in
        [(Some(SIZE), None, 0), (None, Some(SIZE), 0), (Some(1), Some(999), 2)]
    {
        let filter = Filter { larger_than, smaller_than, ..Filter::default() };
        world.expire("b/", Rule { filter, expiration, ..Rule::default() });
        assert_eq!(world.sweep().expired_objects, expired);
    }
    assert!(world.is_live("b/") && world.is_live("c/logs/tagged"));
}

#[test]
fn lifecycle_rules_spare_the_marker_of_a_shared_folder() {
    use crate::sharing::{Participant, SharedFolder};

    let mut world = World::new(0);
    let mut home = SharedFolder::new(name("b/home/"), world.put("b/home/"));
    home.members.insert(
        "KPAAAAAAAAAAAAAAAAAA".parse().unwrap(),
        Participant { is_home: true, ..Participant::default() },
    );
    world.perform(Call::put(&home.id, &home, Precondition::None).unwrap()).unwrap();
    world.put("b/home/sub/");
    world.expire("b/", Rule { expiration: Some(Expiration::Days(1)), ..Rule::default() });
    world.sweep_after(DAY * 2);
    assert_eq!(["b/home/", "b/home/sub/"].map(|marker| world.is_live(marker)), [true, false]);
}

#[test]
fn lifecycle_rules_remove_noncurrent_versions_and_abort_uploads() {
    let mut world = World::new(0);
    world.version("b/", false);
    let dots = [(); 5].map(|()| world.put("b/f"));
    for (id, file) in [(1, "b/big"), (2, "c/big")] {
        let attributes = Attributes::default();
        let upload = UploadRecord {
            name: name(file),
            content_type: None,
            attributes,
            chunk_size: 1,
            oversize: None,
            is_open_ended: false,
            receipt: None,
        };
        world.perform(Call::put(&UploadId(id), &upload, Precondition::None).unwrap()).unwrap();
    }
    let noncurrent = Some(Noncurrent { days: 2, keep_newer: Some(2) });
    world.expire("b/", Rule { noncurrent, abort_uploads_days: Some(2), ..Rule::default() });
    let report = world.sweep_after(DAY * 2);
    assert_eq!((report.ended, report.expired_uploads), (0, vec![]));
    assert_eq!(world.sweep_after(DAY).expired_uploads, [UploadId(1)]);
    world.sweep();
    assert_eq!(dots.map(|dot| world.has(dot)), [false, false, true, true, true]);
}

#[test]
fn a_purge_follows_moves_backwards_where_the_caller_is_an_admin() {
    let mut world = World::new(7);
    let mut different = Attributes::default();
    different.insert("mode", "600").unwrap();
    let unrelated = world.put_with("a/draft", different);
    world.delete("a/draft");
    let [first, second] = [(); 2].map(|()| world.put("a/draft"));
    let middle = world.rename("a/draft", "b/middle");
    let last = world.rename("b/middle", "b/final");
    let successor = world.put("a/draft");
    let all = [unrelated, first, second, middle, last, successor];
    assert_eq!(world.purge_as(Caller::root(), "b/final", Scope::History, false), Ok(0));
    assert_eq!(world.purge_as(Caller::root(), "b/middle", Scope::Trash, false), Ok(0));
    assert_eq!(world.purge("b/final"), Ok(4));
    assert_eq!(all.map(|dot| world.has(dot)), [true, false, false, false, false, true]);

    let outside = world.put("a/f");
    world.rename("a/f", "b/f");
    assert_eq!(
        world.purge_as(Caller::new(CallerId::Anyone, Right::Admin, "b/"), "b/f", Scope::All, false),
        Ok(1)
    );
    assert!(world.has(outside));
}

#[test]
fn a_purge_finds_a_temporary_name_whose_move_was_thinned_out() {
    let mut world = World::new(7);
    let saves: Vec<(Dot, Dot)> = (0..4)
        .map(|number| (world.put(&format!("tmp{number}")), world.rename(&format!("tmp{number}"), "secret")))
        .collect();
    world.thin_after(DAY);
    assert!(world.has(saves[1].0) && !world.has(saves[1].1));
    world.purge("secret").unwrap();
    assert!(!saves.iter().any(|(temporary, saved)| world.has(*temporary) || world.has(*saved)));
}

#[test]
fn a_rename_outlasts_the_backups_that_an_editor_makes_on_the_same_day() {
    let mut world = World::new(7);
    world.limits.0 = timeline::MAX_PAST_VERSIONS;
    let moves = [["f~"; thinning::PER_DAY + 1].as_slice(), &["g", "f~", "f~", "f~"]].concat();
    let move_to = |to: &&str| (world.put("f"), world.rename("f", to)).0;
    let moved: Vec<Dot> = moves.iter().map(move_to).collect();
    world.thin_after(DAY);
    let kept: Vec<bool> = moved[thinning::PER_DAY..].iter().map(|dot| world.has(*dot)).collect();
    assert_eq!(kept, [false, true, true, false, true]);
}

#[test]
fn a_folder_move_copies_policies_but_shortens_no_history() {
    let mut world = World::new(7);
    world.keep("a/", Some(DAY * 30));
    world.keep("a/cache/", Some(Duration::ZERO));
    world.keep("a/docs/", Some(Duration::ZERO));
    world.put("b/docs/precious");
    world.snapshot("whole").unwrap();
    world.run(prepare_move(folder("a/"), folder("b/"), true)).unwrap();
    let days =
        ["b/", "b/cache/", "b/docs/"].map(|path| world.policy(path).keep.keep.as_secs() / DAY.as_secs());
    assert_eq!(days, [30, 0, 30]);
    world.run(prepare_move(folder("a/cache/"), folder("inbox/"), false)).unwrap();
    assert_eq!(world.policy("inbox/").keep.keep, DAY * 7, "a write key shortens nothing");
    world.snapshot("a/docs/one").unwrap();
    assert_eq!(
        refusal(world.run(prepare_move(folder("a/"), folder("c/"), true))),
        HistoryRefusal::HasSnapshots("one of a/docs/".into())
    );
}

#[test]
fn a_version_whose_end_only_this_node_knows_stays_for_a_snapshot_that_misses_it() {
    let mut world = World::new(0);
    let dot = world.put("a/f");
    world.seen_by_others = Some(world.seen.clone());
    world.delete("a/f");
    let report = world.sweep();
    assert_eq!((report.ended, report.next_due), (0, Some(world.now)));
    assert_eq!(world.purge("a/f"), Ok(1));
    assert!(!world.has(dot) && world.seen_by_others.is_none(), "a purge first tells the others");
}

#[test]
fn a_late_announcement_does_not_hide_a_complete_snapshot() {
    let mut world = World::new(0);
    let record = record::name_of::<Snapshot>(&"a/one".parse().unwrap()).unwrap();
    let mut creating = snapshot::create_up_to(MAX_SNAPSHOTS, None, "a/one".parse().unwrap(), None);
    world.run_until(&mut creating, None, |call| matches!(call, Call::Sync)).unwrap();
    let mut takeover = world.live[&record][0].clone();
    takeover.count += 1;
    world.run_until(&mut creating, Some(Call::Sync), |_| false).unwrap();
    world.surface(takeover);
    assert_eq!(refusal(world.snapshot("a/one")), HistoryRefusal::SnapshotExists("one of a/".into()));
}

#[test]
fn a_snapshot_that_times_out_withdraws_its_announcement() {
    let (mut world, mut now) = (World::new(7), Instant::ZERO);
    let mut procedure = snapshot::create("photos/late".parse().unwrap(), None);
    let mut step = Ok(Step::Call(procedure.start()));
    while let Ok(Step::Call(call)) = step {
        let result = match call {
            Call::Put { precondition: Precondition::Head(_), .. } => {
                Err(Error::Call(ErrorKind::PreconditionFailed))
            }
            call => world.perform(call),
        };
        now += Duration::from_secs(1);
        step = procedure.resume(now, result);
    }
    assert_eq!((refusal(step), world.records("history/snapshots/")), (HistoryRefusal::Contended, 0));
}

#[test]
fn a_purge_destroys_more_versions_than_one_timeline_shows() {
    for scope in [Scope::All, Scope::Trash] {
        let mut world = World::new(7);
        let dots = [(); 2 * MAX_PAST_VERSIONS + 3].map(|()| world.put("f"));
        if scope == Scope::Trash {
            world.delete("f");
        }
        assert_eq!(world.purge_as(Caller::root(), "f", scope, false), Ok(dots.len()), "{scope:?}");
        assert!(!dots.iter().any(|dot| world.has(*dot)));
    }
}

#[test]
fn many_newer_versions_do_not_hide_a_lock_from_the_purge_of_a_moved_file() {
    let mut world = World::new(0);
    world.version("b/", true);
    let held = world.put("b/f");
    world.edit("b/f", held, Edit::LegalHold(true)).unwrap();
    world.rename("b/f", "c/f");
    assert!(matches!(world.purge("c/f"), Err(Failure::History(HistoryRefusal::Locked { .. }))));
    for _ in 0..=MAX_PAST_VERSIONS {
        world.put("b/f");
    }
    assert!(matches!(world.purge("c/f"), Err(Failure::History(HistoryRefusal::Locked { .. }))));
    assert!(world.has(held));
}

#[test]
fn an_interrupted_eviction_has_already_shortened_the_reach() {
    let mut world = World::new(7);
    world.trash("f");
    let ended = world.now;
    world.wait(DAY * 3);
    world.run_until(&mut sweep(Pass::Evict(SIZE)), None, |call| matches!(call, Call::End { .. })).unwrap();
    assert_eq!(world.policy("").reach, ended);
}

#[test]
fn an_eviction_goes_unrecorded_only_if_the_write_keeps_failing() {
    for (mut failures, is_recorded) in [(2, true), (99, false)] {
        let mut world = World::new(7);
        let (dot, ended) = (world.trash("f"), world.now);
        world.wait(DAY * 3);
        let mut procedure = sweep(Pass::Evict(SIZE));
        let mut step = Step::Call(procedure.start());
        while let Step::Call(call) = step {
            let fails = failures > 0 && matches!(call, Call::Put { .. });
            failures -= u32::from(fails);
            let result = if fails { Err(Error::Call(ErrorKind::Unknown)) } else { world.perform(call) };
            step = procedure.resume(Instant::ZERO, result).unwrap();
        }
        assert_eq!((world.has(dot), world.policy("").reach == ended), (false, is_recorded));
    }
}

#[test]
fn a_lifecycle_rule_removes_a_conflict_once() {
    let mut world = World::new(0);
    world.version("b/", false);
    let conflict = world.put("b/f");
    let head = world.live[&name("b/f")][0].clone();
    world.surface(head);
    world
        .expire("b/", Rule { noncurrent: Some(Noncurrent { days: 1, keep_newer: None }), ..Rule::default() });
    assert_eq!(world.sweep_after(DAY * 3).expired_objects, 1);
    assert_eq!(world.sweep().expired_objects, 0);
    assert!(world.is_live("b/f") && !world.has(conflict));
}

#[test]
fn a_procedure_that_is_cut_off_has_changed_nothing_or_says_what_it_leaves() {
    fn check<T>(what: &str, procedure: impl Fn() -> Procedure<T>) {
        let mut unfinished = 0;
        for from in 0.. {
            let mut world = World::new(7);
            world.version("b/", false);
            let dots = [world.put("a/f"), world.put("a/f"), world.put("b/f")];
            let before = world.live.clone();
            match world.run_cut_off(procedure(), from) {
                Ok(_) => break,
                Err(Error::Unfinished(_)) => unfinished += 1,
                Err(error) => {
                    assert_eq!(error, Error::Call(ErrorKind::Unavailable), "{what}, from call {from}");
                    assert_eq!(world.live, before, "{what}, from call {from}");
                    assert!(dots.iter().all(|dot| world.has(*dot)), "{what}, from call {from}");
                }
            }
        }
        assert!(unfinished > 0, "{what} has only one step");
    }

    for file in ["a/f", "b/f"] {
        let request = Request { target: Target::Name(name(file)), scope: Scope::All, bypass: false };
        check("a purge", || super::purge::purge(request.clone(), vec![name(file)], Caller::root()));
    }
    check("a snapshot", || super::snapshot::create("a/one".parse().unwrap(), None));
    check("a policy", || super::policy::set("a/".parse().unwrap(), None));
    check("a bucket's settings", || super::bucket::change(name("b/"), |_| {}));
}
