use std::collections::BTreeMap;

use kepler_testkit::effort::{full_or, seeds, with_seeds};
use kepler_testkit::samples::{GB, grown_roster};
use kepler_types::wire::Load;

use super::*;
use crate::space;

const TWO_PLUS_ONE: Goal =
    Goal { redundancy: Redundancy::Coded(Scheme::TwoPlusOne), copies: None, fit: false };

/// The part of the reported free space that is filled when the first member is full, by placing evenly spaced chunks.
fn filled(roster: &Roster) -> f64 {
    let chunks: u64 = full_or(200_000, 50_000);
    let ring = roster.ring();
    let scheme = roster.scheme_in_use();
    let mut pieces: BTreeMap<NodeId, u64> = BTreeMap::new();
    for key in (0..chunks).map(|step| step * (u64::MAX / chunks)) {
        let owners =
            scheme.map_or_else(|| ring.owners(key, roster.copies()), |it| ring.spread(key, it.width()));
        owners.into_iter().for_each(|owner| *pieces.entry(owner).or_default() += 1);
    }
    let piece_bytes = pieces.iter().map(|(id, held)| roster.members[id].capacity / held).min().unwrap();
    let content = piece_bytes * chunks * scheme.map_or(1, Scheme::data) as u64;
    let empty = |entry: &Entry| Load { used: 0, room: Some(entry.capacity), ..Load::default() };
    let loads: Vec<Load> = roster.members.values().map(empty).collect();
    content as f64 / space::of(&loads, roster.copies(), scheme).unwrap().free as f64
}

fn of(roster: &Roster) -> Outlook {
    super::of(roster, &ClusterRoom::default())
}

fn advise_fit(roster: &Roster) -> Option<Advice> {
    super::advise_fit(roster, &ClusterRoom::default())
}

/// A cluster whose first member holds `used` bytes.
fn storing(used: u64) -> Present {
    let loads = [("n0".parse().unwrap(), Load { used, ..Load::default() })];
    Present { room: ClusterRoom::new(loads.into()), down: Vec::new() }
}

fn upgraded(sizes: &[u64]) -> Roster {
    Roster { arrangement: Default::default(), ..grown_roster(sizes) }
}

fn command(roster: &Roster) -> Option<String> {
    advise(roster, &ClusterRoom::default())
        .map(|advice| advice.command.replace("kepler cluster redundancy ", ""))
}

#[test]
fn unequal_disks_fill_to_their_reported_space() {
    let shapes: [(&[u64], Goal); 6] = [
        (&[40, 4_000, 4_000, 4_000], Goal::copies(3)),
        (&[4_000, 4_000, 32], Goal::copies(2)),
        (&[8_000, 8_000, 4_000, 4_000], Goal::copies(3)),
        (&[12_000, 8_000, 4_000, 4_000, 1_000], Goal::copies(3)),
        (&[12_000, 8_000, 4_000, 4_000, 1_000], TWO_PLUS_ONE),
        (&[40, 8_000, 8_000, 8_000, 500], TWO_PLUS_ONE),
    ];
    for (sizes, goal) in shapes {
        let mut roster = goal.outcome(&grown_roster(sizes));
        let fitted = filled(&roster);
        roster.arrangement.tokens.clear();
        let plain = filled(&roster);
        println!("{sizes:?} at {}: {fitted:.3} fitted, {plain:.3} by capacity", setting(&roster));
        assert!(fitted > 0.95 && plain < 0.85, "{sizes:?}");
    }
}

#[test]
fn disks_that_differ_a_thousandfold_fill_to_nine_tenths() {
    let goals = [Goal::copies(1), Goal::copies(2), Goal::copies(3), TWO_PLUS_ONE];
    for (goal, seed) in with_seeds(goals, seeds(5, 1)) {
        let mut random = fastrand::Rng::with_seed(seed);
        let sizes: Vec<u64> = (0..random.usize(3..10)).map(|_| 1_000_f64.powf(random.f64()) as u64).collect();
        let part = filled(&goal.outcome(&grown_roster(&sizes)));
        assert!(part > 0.9, "{sizes:?} with {goal:?}: {part}");
    }
}

#[test]
fn a_cluster_too_large_to_measure_still_follows_its_disks() {
    let sizes = [&[40][..], &[8_000, 2_000, 4_000].repeat(7)].concat();
    let fitted = Goal { fit: true, ..Goal::copies(3) }.outcome(&upgraded(&sizes));
    assert!(filled(&fitted) > 0.85 && filled(&upgraded(&sizes)) < 0.5, "{}", filled(&fitted));
}

#[test]
fn a_small_gain_moves_no_data() {
    assert!(grown_roster(&[4_000; 12]).arrangement.tokens.is_empty());
    let roster = grown_roster(&[8_000, 8_000, 4_000, 4_000]);
    let (node, entry) = roster.members.last_key_value().unwrap();
    let larger = Entry { capacity: 4_020 * GB, ..entry.clone() };
    let next = recoding::apply(&roster, &Change::member(*node, Some(larger), Reason::Admitted));
    assert!(next.arrangement.tokens.iter().take(3).eq(roster.arrangement.tokens.iter().take(3)));
}

#[test]
fn the_only_member_of_a_second_zone_is_no_witness() {
    let mut roster = grown_roster(&[4_000, 4_000, 32]);
    assert_eq!(of(&Goal::copies(2).outcome(&roster)).witnesses.len(), 1);
    roster.members.values_mut().take(2).for_each(|entry| entry.zone = Some("home".to_owned()));
    let outlook = of(&Goal::copies(2).outcome(&roster));
    assert!(outlook.witnesses.is_empty() && outlook.usable_bytes < 33 * GB, "{outlook:?}");
}

#[test]
fn each_shape_gets_the_advice_that_suits_it() {
    let one_copy = Goal::copies(1).outcome(&grown_roster(&[4_000; 2]));
    let two_copies = |sizes| Goal::copies(2).outcome(&grown_roster(sizes));
    let coded_earlier = Roster { redundancy: "4+2".parse().ok(), ..upgraded(&[4_000; 6]) };
    for (roster, expected) in [
        (grown_roster(&[4_000]), None),
        (one_copy, Some("2")),
        (grown_roster(&[4_000; 2]), Some("2")),
        (grown_roster(&[4_000, 4_000, 32]), Some("2")),
        (two_copies(&[4_000, 4_000, 32]), None),
        (two_copies(&[4_000; 3]), Some("2+1")),
        (grown_roster(&[4_000; 3]), None),
        (upgraded(&[40, 4_000, 4_000, 4_000]), Some("--fit")),
        (grown_roster(&[40, 4_000, 4_000, 4_000]), None),
        (coded_earlier, Some("4+2")),
    ] {
        assert_eq!(command(&roster).as_deref(), expected, "{:?}", of(&roster));
    }
}

#[test]
fn a_tiny_newcomer_is_told_that_it_shrinks_the_space_and_what_to_do() {
    let offer = Offer { capacity: 32 * GB, zone: None };
    let forecast =
        with_newcomer(&grown_roster(&[4_000; 2]), &Present::default(), "pi".parse().unwrap(), offer);
    assert_eq!(
        forecast.lines.join("\n"),
        "Now: 3.6 TiB of usable space; 1 disk may be lost, and writes need every machine.\n\
         With a new machine of 29.8 GiB: 29.8 GiB of usable space; 2 disks may be lost, and 1 machine may be off.\n\
         Since the smallest machines limit the space, run `kepler cluster redundancy 2` for 3.6 TiB of usable space; \
         1 disk may be lost, and 1 machine may be off."
    );
}

#[test]
fn a_forecast_considers_the_stored_files_and_dead_members() {
    let forecast = |sizes: &[u64], present| {
        let offer = Offer { capacity: 32 * GB, zone: None };
        with_newcomer(&grown_roster(sizes), &present, "pi".parse().unwrap(), offer).lines.join("\n")
    };
    let text = forecast(&[4_000], storing(100 * GB));
    assert!(text.contains("That is too little") && text.contains("redundancy 1`"), "{text}");
    let text = forecast(&[4_000; 3], Present { down: vec!["n1".parse().unwrap()], ..storing(0) });
    assert!(text.ends_with("join with `--name n1`."), "{text}");
}

#[test]
fn one_copy_on_unequal_disks_is_advised_both_a_second_copy_and_fitting() {
    let mut roster = upgraded(&[40, 500, 8_000]);
    roster.constants.replication_factor = 1;
    assert_eq!(command(&roster).as_deref(), Some("2"));
    assert_eq!(advise_fit(&roster).unwrap().command, "kepler cluster redundancy --fit");
    assert!(advise_fit(&upgraded(&[4_000; 3])).is_none());
}

#[test]
fn a_newcomer_is_warned_if_it_halves_the_space_or_the_files_do_not_fit() {
    for (size, stored, expected) in [(3_000, 0, false), (1_000, 0, true), (3_000, 3_500, true)] {
        let offer = Offer { capacity: size * GB, zone: None };
        let present = storing(stored * GB);
        let appraisal = appraise(&grown_roster(&[4_000]), &present, "new".parse().unwrap(), offer);
        assert_eq!(appraisal.shrinks_space, expected, "{}", appraisal.text);
    }
}
