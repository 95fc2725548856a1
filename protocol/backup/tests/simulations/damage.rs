//! Runs, checks and prunes of a repository in which some files are damaged, doubled or archived.

use futures::executor::block_on;
use kepler_api::DAY;
use kepler_backup::format::Id;
use kepler_backup::io::{Error, Folder, Io as _};
use kepler_testkit::effort::seeds;

use crate::files;
use crate::world::World;

#[test]
fn a_damaged_snapshot_or_index_file_is_reported_and_stops_only_a_prune() {
    for folder in [Folder::Snapshots, Folder::Index] {
        let world = World::new(1);
        let state = files(&[("f", "abcdefgh")]);
        block_on(world.back_up("a", &state)).unwrap();
        world.unreadable.replace(world.paths(folder));
        let report = block_on(world.back_up("a", &state)).unwrap();
        assert_eq!(report.read_bytes, 0, "the packs are adopted");
        assert!(world.damage.borrow().bad_file.as_ref().unwrap().starts_with(folder.as_str()));
        assert_eq!(block_on(world.restore(Some(&report.id))), Ok(state));

        let before = world.target.borrow().clone();
        world.wait(DAY * 9);
        assert!(block_on(world.prune()).is_err() && block_on(world.check()).is_err());
        assert_eq!(*world.target.borrow(), before);
        world.unreadable.take();
        block_on(world.prune()).unwrap();
        assert_eq!(world.damage.take().bad_file, None);
    }
}

#[test]
fn a_prune_keeps_the_good_one_of_two_copies() {
    for seed in seeds(20, 5) {
        let world = World::new(seed);
        let state = files(&[("f", "abcdefgh")]);
        block_on(world.back_up("a", &state)).unwrap();
        let first = world.target.borrow().clone();
        let first_packs = world.paths(Folder::Data);
        world.target.borrow_mut().retain(|path, _| !first_packs.contains(path));
        block_on(world.back_up("a", &state)).unwrap();
        // The first packs return, and nothing knows that they have rotted.
        world.target.borrow_mut().extend(first.into_iter().filter(|(path, _)| first_packs.contains(path)));
        world.unreadable.replace(first_packs);
        world.damage.take();
        for _ in 0..3 {
            world.wait(DAY);
            block_on(world.prune()).unwrap();
            assert_eq!(block_on(world.restore(None)), Ok(state.clone()), "seed {seed}");
        }
    }
}

#[test]
fn an_archived_pack_is_not_damaged() {
    let world = World::new(1);
    let state = files(&[("f", "abcdefgh")]);
    block_on(world.back_up("a", &state)).unwrap();
    world.archived.replace(world.paths(Folder::Data));
    assert!(matches!(block_on(world.check()), Err(Error::Archived(_))));
    let refusal = block_on(world.prune()).unwrap_err().to_string();
    assert!(refusal.contains("lifecycle rule") && refusal.contains("--append-only"), "{refusal}");
    assert_eq!(block_on(world.back_up("a", &state)).unwrap().read_bytes, 0);
    let damage = world.damage.take();
    assert!(damage.packs == 0 && !damage.is_broken, "{damage:?}");
}

#[test]
fn a_run_whose_snapshot_was_not_stored_correctly_fails() {
    let world = World::new(1);
    world.garbles.set(Some(Folder::Snapshots));
    assert!(block_on(world.back_up("a", &files(&[("f", "a")]))).is_err());
    assert!(world.paths(Folder::Snapshots).is_empty());
}

#[test]
fn an_undecodable_lock_holds_only_until_it_is_stale() {
    let world = World::new(1);
    block_on(world.put(Folder::Locks.path(Id([1; 32])), vec![0; 150].into())).unwrap();
    assert!(matches!(block_on(world.check()), Err(Error::Refused(_))));
    world.wait(DAY);
    block_on(world.check()).unwrap();
}
