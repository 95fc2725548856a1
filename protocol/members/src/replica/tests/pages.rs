//! The number of commits that writes cost.

use kepler_catalog::command::{Command, Outcome, Precondition, Refusal};
use kepler_types::durability::Durability;
use kepler_types::time::UnixMillis;

use super::world::World;

fn conditional_write(name: &str) -> Command {
    Command::WriteMarker {
        name: name.parse().unwrap(),
        attributes: Default::default(),
        precondition: Precondition::Absent,
        created_at: UnixMillis(1),
        by: None,
    }
}

#[test]
fn a_page_of_names_shares_its_commits_and_each_name_has_its_own_outcome() {
    let mut world = World::new(1, 3);
    world.put(1, "7", 1).unwrap();
    let before = world.commits;
    let mut outcomes =
        world.ask_page(0, (0..100).map(|number| conditional_write(&number.to_string())).collect());
    assert!(world.commits - before < 30, "{} commits on three nodes", world.commits - before);
    assert!(matches!(outcomes.remove(7), Outcome::Refused(Refusal::PreconditionFailed { .. })));
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Outcome::Published { .. })), "{outcomes:?}");
}

#[test]
fn an_upload_in_a_series_begins_without_a_commit() {
    let mut world = World::new(1, 3);
    world.put(0, "a", 1).unwrap();
    world.put(0, "b", 2).unwrap();
    let before = world.commits;
    let name = "c".parse().unwrap();
    let begin = Command::Begin {
        name,
        precondition: Precondition::None,
        durability: Durability::Quorum,
        moved: None,
    };
    assert!(matches!(world.ask_page(0, vec![begin])[..], [Outcome::Begun { .. }]));
    assert_eq!(world.commits, before);
}
