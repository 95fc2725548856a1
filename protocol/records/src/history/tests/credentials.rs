//! What a key without admin permission can pin or remove.

use super::*;

#[test]
fn a_deleted_version_stays_for_the_whole_policy_after_its_deletion() {
    let mut world = World::new(7);
    world.version("b/", false);
    let old = [(); 3].map(|()| {
        world.wait(MINUTE);
        world.put("b/f")
    });
    world.put("b/f");
    world.wait(DAY * 30);
    old.iter().for_each(|dot| world.edit("b/f", *dot, Edit::Remove { bypass: false }).unwrap());
    world.wait(DAY);
    assert_eq!(world.run(sweep(Pass::Evict(u64::MAX))).unwrap().ended, 0, "so does its minimum");
    world.sweep_after(DAY * 6 - HOUR);
    assert!(old.iter().all(|dot| world.has(*dot)));
    world.sweep_after(HOUR);
    assert!(!old.iter().any(|dot| world.has(*dot)));
}

#[test]
fn a_retention_ends_at_a_hundred_years_or_at_the_limit_of_its_bucket() {
    let mut world = World::new(0);
    world.version("b/", true);
    let retain = |world: &mut World, length| {
        let (dot, to) = (world.put("b/f"), until(Mode::Compliance, later(world.now, length)));
        world.edit("b/f", dot, Edit::Retention { to, bypass: false })
    };
    retain(&mut world, DAY * 36_525).unwrap();
    assert_eq!(refusal(retain(&mut world, DAY * 36_527)), HistoryRefusal::RetentionTooLong(36_525));

    let configure = |default_days, max_days| {
        let default = Some(bucket::DefaultRetention {
            mode: Mode::Governance,
            period: bucket::Period::Days(default_days),
        });
        bucket::change(name("b/"), move |bucket| {
            bucket.lock = Some(LockSettings { default, max_days: Some(max_days) })
        })
    };
    assert_eq!(refusal(world.run(configure(31, 30))), HistoryRefusal::RetentionTooLong(30));
    world.run(configure(30, 30)).unwrap();
    retain(&mut world, DAY * 30 + HOUR).unwrap();
    assert_eq!(refusal(retain(&mut world, DAY * 32)), HistoryRefusal::RetentionTooLong(30));
}

#[test]
fn one_key_cannot_use_up_the_snapshots_of_the_cluster() {
    let mut world = World::new(0);
    let mut take =
        |id: &str, by| world.run(snapshot::create_up_to(9, Some(2), id.parse().unwrap(), Some(by)));
    assert!(take("a", CallerId::Anyone).is_ok() && take("b", CallerId::Anyone).is_ok());
    assert_eq!(refusal(take("c", CallerId::Anyone)), HistoryRefusal::TooManyOwnSnapshots(2));
    take("d", CallerId::Root).unwrap();
    assert_eq!(world.records("history/snapshots/"), 3, "the refused one has left its announcement");
}
