use kepler_catalog::roster::recoding::Goal;
use kepler_testkit::samples::{GB, grown_roster, member};
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::view::State;

use super::*;

fn id(place: usize) -> NodeId {
    format!("n{place}").parse().unwrap()
}

/// Machines with disks of 100 GB that hold `content` GB of files, beside `other` GB on each disk.
fn cluster(machines: usize, goal: Goal, content: u64, other: u64) -> (Roster, ClusterRoom) {
    let roster = goal.outcome(&grown_roster(&vec![100; machines]));
    let load = |(node, share): (NodeId, f64)| {
        let used = ((content * GB) as f64 * share) as u64;
        (node, Load { used, room: Some((100 - other) * GB - used), foreign: Some(0), ..Load::default() })
    };
    let room = ClusterRoom::new(fitting::shares(&roster).into_iter().map(load).collect());
    (roster, room)
}

/// The first member is in this state, and the others are alive.
fn view(roster: &Roster, first: State) -> View {
    let state = |node: &NodeId| if *node == id(0) { first } else { State::Alive };
    View::without_ring(roster.members.keys().map(|node| member(node.as_str(), state(node))))
}

/// The GB that are missing if the second member leaves.
fn missing_for_leave((roster, room): (Roster, ClusterRoom), first: State) -> u64 {
    (room.missing_for_leave(&roster, &view(&roster, first), id(1)) + GB / 2) / GB
}

#[test]
fn other_data_on_the_disks_is_not_usable_space() {
    let (roster, room) = cluster(3, Goal::copies(3), 10, 70);
    assert_eq!(room.usable_bytes(&roster, &roster.ring()), 30 * GB);
    assert_eq!(ClusterRoom::default().usable_bytes(&roster, &roster.ring()), 100 * GB);
}

#[test]
fn a_leave_must_fit_above_the_headroom_of_the_others() {
    let missing =
        |content, other| missing_for_leave(cluster(3, Goal::copies(2), content, other), State::Alive);
    assert_eq!(missing(90, 0), 0);
    assert_eq!(missing(110, 0), 30);
    assert_eq!(missing(90, 20), 28);
    assert_eq!(missing_for_leave(cluster(3, Goal::copies(3), 99, 0), State::Alive), 0, "no share grows");
    let coded = Redundancy::Coded(Scheme::TwoPlusOne).into();
    assert_eq!(missing_for_leave(cluster(4, coded, 180, 0), State::Alive), 0);
    assert_eq!(missing_for_leave(cluster(4, coded, 200, 0), State::Alive), 15);
}

#[test]
fn a_leave_cannot_count_on_members_that_are_leaving_or_off() {
    let missing = |content, first| missing_for_leave(cluster(4, Goal::copies(2), content, 0), first);
    assert_eq!(missing(100, State::Alive), 0);
    assert_eq!(missing(100, State::Leaving), 10);
    assert_eq!(missing(60, State::Dead), 0);
    assert!(missing(80, State::Dead) > 0);
}

#[test]
fn a_dead_member_is_kept_beyond_half_of_the_free_space_and_may_be_forgotten_while_its_chunks_fit() {
    let judged = |content| {
        let (roster, mut room) = cluster(4, Goal::copies(3), content, 0);
        room.loads.remove(&id(0));
        // What repair has copied so far is not taken for more files.
        for load in room.loads.values_mut() {
            load.used += 10 * GB;
            load.room = load.room.map(|room| room - 10 * GB);
            load.foreign = Some(10 * GB);
        }
        let is_kept = room.indispensable(&roster, &view(&roster, State::Dead)).contains(&id(0));
        (is_kept, room.missing_for_writes(&roster, &[id(0)].into()).is_some())
    };
    assert_eq!([75, 90, 100].map(judged), [(false, false), (true, false), (true, true)]);
}

#[test]
fn a_dead_member_with_the_only_copies_needs_no_room() {
    let (roster, room) = cluster(3, Goal::copies(1), 240, 0);
    assert_eq!(room.missing_for_writes(&roster, &[id(0)].into()), None);
    assert!(missing_for_leave((roster, room), State::Alive) > 0);
}

#[test]
fn members_beside_a_sole_holder_add_no_space() {
    let (mut roster, room) = cluster(2, Goal::copies(1), 0, 70);
    roster.arrangement.is_for_one_machine = true;
    roster.arrangement.tokens.insert(id(1), 0);
    assert_eq!(room.usable_bytes(&roster, &roster.ring()), 30 * GB);
}

#[test]
fn deleting_in_an_outage_makes_room_on_the_absent_member_too() {
    let last = Load { used: 80, room: Some(20), ..Load::default() };
    for (own_before, own_now, room) in [(40, 10, 80), (40, 40, 20), (40, 50, 20), (0, 0, 20)] {
        let expected = load_after_deletions(last, own_before, own_now);
        assert_eq!((expected.used, expected.room), (100 - room, Some(room)));
    }
}
