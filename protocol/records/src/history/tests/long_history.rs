//! Names with more past versions than one timeline has.

use super::*;
use crate::history::object_version::Birth;

fn saves(world: &mut World, file: &str, count: usize, pause: Duration) -> Vec<Dot> {
    let save = |_| {
        world.wait(pause);
        world.put(file)
    };
    (0..count).map(save).collect()
}

fn labelled(label: object_version::Label) -> Attributes {
    let mut attributes = Attributes::default();
    object_version::Label::write(Some(&label), &mut attributes).unwrap();
    attributes
}

fn kept(world: &World, dots: &[Dot]) -> usize {
    dots.iter().filter(|dot| world.has(**dot)).count()
}

#[test]
fn old_versions_expire_behind_any_number_of_newer_ones() {
    let mut world = World::new(7);
    let old = saves(&mut world, "f", 2 * MAX_PAST_VERSIONS, HOUR);
    world.wait(HOUR);
    world.put("f");
    world.wait(DAY * 9);
    let recent = saves(&mut world, "f", 3 * MAX_PAST_VERSIONS, HOUR);
    world.sweep();
    assert_eq!((kept(&world, &old), kept(&world, &recent)), (0, recent.len()));
}

#[test]
fn lifecycle_rules_reach_old_versions_and_uncover_none() {
    for is_deleted in [false, true] {
        let mut world = World::new(0);
        world.version("b/", false);
        let old = saves(&mut world, "b/f", 2 * MAX_PAST_VERSIONS, MINUTE);
        world.put("b/f");
        world.wait(DAY * 10);
        let recent = saves(&mut world, "b/f", 2 * MAX_PAST_VERSIONS, MINUTE);
        if is_deleted {
            world.delete("b/f");
        }
        let noncurrent = Some(Noncurrent { days: 5, keep_newer: None });
        world.expire("b/", Rule { noncurrent, expired_delete_markers: true, ..Rule::default() });
        for _ in 0..3 {
            assert_eq!(world.sweep().interrupted, []);
        }
        assert_eq!((kept(&world, &old), kept(&world, &recent)), (0, recent.len()), "{is_deleted}");
        assert_eq!(world.is_live("b/f"), !is_deleted);
    }
}

#[test]
fn a_newer_timeline_decides_which_old_writes_are_s3_versions() {
    let mut world = World::new(0);
    let hidden = world.put("b/f");
    world.version("b/", true);
    let repeated = world.put("b/f");
    let first = Some(Birth { dot: repeated, created_at: world.now });
    let plain = saves(&mut world, "b/f", 2 * MAX_PAST_VERSIONS, MINUTE);
    let null = world.put_with("b/f", labelled(object_version::Label { is_null: true, ..Default::default() }));
    let again = world.put_with("b/f", labelled(object_version::Label { first, ..Default::default() }));
    world.put("b/f");
    world.sweep();
    world.sweep();
    assert_eq!([hidden, repeated, null, again].map(|dot| world.has(dot)), [false, false, true, true]);
    assert_eq!(kept(&world, &plain), plain.len());
}

#[test]
fn an_old_version_can_be_locked_and_then_stops_a_purge_and_a_move() {
    let mut world = World::new(0);
    world.version("b/", true);
    let dots = saves(&mut world, "b/f", 3 * MAX_PAST_VERSIONS, MINUTE);
    world.edit("b/f", dots[0], Edit::LegalHold(true)).unwrap();
    world.sweep_after(DAY);
    assert!(matches!(world.purge("b/f"), Err(Failure::History(HistoryRefusal::Locked { .. }))));
    assert!(matches!(
        refusal(world.run(prepare_move(folder("b/"), folder("c/"), true))),
        HistoryRefusal::Locked { .. }
    ));
    assert_eq!(kept(&world, &dots), dots.len());

    let request = Request { target: Target::Version(name("b/f"), dots[1]), scope: Scope::All, bypass: false };
    assert_eq!(world.run(purge(request, vec![name("b/f")], Caller::root())).unwrap()[&name("b/f")], Ok(1));
    assert_eq!((world.has(dots[1]), world.records("history/versions/")), (false, 2));
    world.sweep_after(HOUR);
    assert!(world.purge("b/f").is_err(), "the sweep has deleted the hold");
}

#[test]
fn a_purge_takes_several_rounds_and_reports_its_progress() {
    let mut world = World::new(7);
    world.version("b/", false);
    let mut dots = saves(&mut world, "old", 2 * MAX_PAST_VERSIONS, MINUTE);
    dots.push(world.rename("old", "b/f"));
    dots.extend(saves(&mut world, "b/f", 21 * MAX_PAST_VERSIONS, MINUTE));
    let request = Request { target: Target::Name(name("b/f")), scope: Scope::All, bypass: false };
    let (mut purging, mut call, mut reports) =
        (purge(request, vec![name("b/f")], Caller::root()), None, Vec::new());
    while let Step::Call(next) = world.run_until(&mut purging, call, |_| true).unwrap() {
        call = Some(next);
        reports.push(purging.progress());
    }
    reports.dedup();
    let all = dots.len() as u64;
    assert!(reports.is_sorted() && reports.len() > 21 * MAX_PAST_VERSIONS, "{reports:?}");
    assert!(reports.iter().any(|(_, total)| (1..all).contains(total)), "one round has planned all");
    assert_eq!((purging.progress(), kept(&world, &dots)), ((all, all), 0));
}

#[test]
fn a_purged_version_cannot_be_locked_at_the_second_attempt_either() {
    let mut world = World::new(0);
    world.version("b/", true);
    let dot = world.put("b/f");
    world.purge("b/f").unwrap();
    world.sweep_after(HOUR);
    assert_eq!(world.records("history/versions/"), 0);
    for _ in 0..2 {
        assert_eq!(
            refusal(world.edit("b/f", dot, Edit::LegalHold(true))),
            HistoryRefusal::Removed(name("b/f"))
        );
    }
}
