use super::*;
use crate::history::HOUR;
use crate::history::tests::world::{World, name};
use crate::history::timeline::Timeline;

fn world() -> World {
    let mut world = World::new(7);
    world.limits.0 = usize::MAX;
    world
}

/// What a restore of the file without a version brings back.
fn undone(world: &World, file: &str) -> Option<Dot> {
    let Timeline { name, live, past, .. } = world.timeline(&name(file));
    previous(&live, &past, &world.trail(&name, |_| true)).map(PastVersion::dot)
}

/// The versions under earlier names that a log shows to a key for `folder`.
fn log(world: &World, file: &str, folder: &str) -> BTreeSet<Dot> {
    let since = world.timeline(&name(file)).versions().map(|version| version.created_at).min().unwrap();
    let trail = world.trail(&name(file), |name| name.as_str().starts_with(folder));
    trail.history(since).map(PastVersion::dot).collect()
}

#[test]
fn the_previous_version_is_the_last_one_that_was_lost() {
    let mut world = world();
    let [first, second, _] = ["1", "2", "3"].map(|text| world.save("d/f", text));
    assert_eq!(undone(&world, "d/f"), Some(second));
    world.save("d/g", "");
    let third = world.save("d/f", "3");
    assert_eq!(undone(&world, "d/f"), Some(second), "saved again without a change");
    world.save("d/f", "");
    let fourth = world.save("d/f", "4");
    assert_eq!(undone(&world, "d/f"), Some(third), "the save wrote an empty file first");
    world.delete("d/f");
    assert_eq!(undone(&world, "d/f"), Some(fourth));
    assert!(world.has(first) && undone(&world, "d/g").is_none());
}

#[test]
fn a_save_that_renames_the_file_aside_is_one_overwrite_and_another_move_is_none() {
    for (to, pause, is_overwrite) in
        [("d/f~", MINUTE / 2, true), ("d/g", HOUR, false), ("e/f", MINUTE / 2, false)]
    {
        let mut world = world();
        let [first, moved] = ["1", "2"].map(|text| world.save("d/f", text));
        world.rename("d/f", to);
        assert_eq!(undone(&world, "d/f"), None);
        world.wait(pause);
        world.save("d/f", "3");
        assert_eq!(undone(&world, "d/f"), Some(if is_overwrite { moved } else { first }), "{to}");
    }
}

#[test]
fn history_crosses_renames_as_far_as_the_key_may_read() {
    let mut world = world();
    world.save("secret/f", "another file");
    world.delete("secret/f");
    let first = world.save("secret/f", "1");
    let then = Point::Time(world.now);
    world.rename("secret/f", "secret/f~");
    let second = world.save("secret/f", "2");
    let middle = world.rename("secret/f", "d/draft");
    world.save("secret/f", "a later file");
    world.rename("d/draft", "d/final");
    assert_eq!(log(&world, "d/final", ""), [first, second, middle].into());
    assert_eq!(log(&world, "d/final", "d/"), [middle].into());
    assert_eq!(undone(&world, "d/final"), Some(first));

    let trail = world.trail(&name("d/final"), |_| true);
    let is_foreign =
        |folder: &str, point| trail.doubt_about_deleting(&folder.parse().unwrap(), point).is_some();
    assert!(is_foreign("d/", &then) && !is_foreign("", &then) && !is_foreign("d/", &Point::Time(world.now)));
}

#[test]
fn a_move_onto_a_file_is_undone_by_that_file_and_temporary_files_stay_out_of_the_log() {
    let mut world = world();
    let idea = world.save("d/idea", "0");
    let draft = world.rename("d/idea", "d/draft");
    world.wait(HOUR);
    let mut saves = vec![world.rename("d/draft", "d/f")];
    for number in 0..=MAX_MOVES {
        world.save(&format!("d/.tmp{number}"), &number.to_string());
        saves.push(world.rename(&format!("d/.tmp{number}"), "d/f"));
    }
    assert_eq!(log(&world, "d/f", ""), [idea, draft].into());
    assert_eq!(undone(&world, "d/f"), Some(saves[MAX_MOVES]));
}

#[test]
fn files_that_pass_through_one_name_do_not_share_their_history() {
    for (to, is_backup) in [("d/tax", false), ("d/scan.1", false), ("d/scan~", true), ("d/5A3F.TMP", true)] {
        let mut world = world();
        let first = world.save("d/scan", "tax");
        world.rename("d/scan", to);
        world.save("d/scan", "letter");
        world.rename("d/scan", "d/letter");
        assert_eq!(undone(&world, "d/letter"), is_backup.then_some(first), "{to}");
        assert_eq!(log(&world, "d/letter", "").contains(&first), is_backup, "{to}");
    }
}

#[test]
fn a_trail_is_bounded_also_if_it_runs_in_circles() {
    let mut world = world();
    world.save("a", "text");
    for _ in 0..MAX_MOVES {
        world.rename("a", "b");
        world.rename("b", "a");
    }
    assert_eq!(world.trail(&name("a"), |_| true).stays.len(), MAX_MOVES);

    (0..=MAX_VERSIONS).for_each(|_| _ = world.put("c"));
    world.rename("c", "d");
    assert_eq!(log(&world, "d", "").len(), MAX_VERSIONS);
}

/// The moves of a file from one of its versions on, if `thinned` has left history.
fn onward(world: &World, file: &str, version: Dot, thinned: Option<Dot>) -> Vec<Dot> {
    let past = world.timeline(&name(file)).past.into_iter().find(|past| past.dot() == version).unwrap();
    let mut onward = Onward::default();
    loop {
        let needed = match onward.moves(&past) {
            Ok(moves) => return moves.into_iter().map(PastVersion::dot).collect(),
            Err(needed) => needed.clone(),
        };
        let mut versions = world.timeline(&needed).past;
        versions.retain(|past| Some(past.dot()) != thinned);
        onward.supply(needed, versions);
    }
}

#[test]
fn a_file_is_followed_forward_but_not_into_the_next_file_of_its_name() {
    let mut world = world();
    let deleted = world.save("d/f", "another file");
    world.delete("d/f");
    let [first, second] = ["1", "2"].map(|text| world.save("d/f", text));
    world.save("d/g", "replaced");
    let arrival = world.rename("d/f", "d/g");
    let third = world.save("d/g", "3");
    world.rename("d/g", "e/g");
    world.save("d/f", "a later file");
    world.rename("d/f", "e/f");
    assert_eq!(onward(&world, "d/f", deleted, None), []);
    for thinned in [None, Some(arrival)] {
        assert_eq!(onward(&world, "d/f", first, thinned), [second, third]);
    }
}

#[test]
fn the_last_move_of_a_file_is_found_after_any_number_of_saves_that_rename_it_aside() {
    let mut world = world();
    let first = world.save("d/f", "first");
    for number in 0..=MAX_MOVES {
        world.rename("d/f", "d/f~");
        world.save("d/f", &number.to_string());
        world.delete("d/f~");
    }
    let last = world.save("d/f", "last");
    world.rename("d/f", "e/f");
    let moves = onward(&world, "d/f", first, None);
    assert_eq!((moves[0], moves.len()), (last, MAX_MOVES));
}
