//! The margin, and the status of a coded cluster.

use kepler_api::HealthStatus::{AtRisk, Degraded, Ok as Healthy, Unavailable};
use kepler_api::MarginReport;

use super::*;

/// A cluster with this redundancy; `change` alters what each member that is up says.
fn coded(
    redundancy: &str,
    members: usize,
    down: &[usize],
    change: impl Fn(&mut NodeHealth, &mut MarginReport),
) -> Health {
    let redundancy = redundancy.parse().unwrap();
    health_of(&Roster { redundancy: Some(redundancy), ..roster(members, 3) }, down, |_, node| {
        let absent = down.iter().map(|n| id(&format!("n{n}"))).collect();
        let mut report = MarginReport { redundancy, absent, ..MarginReport::default() };
        change(node, &mut report);
        node.margin = Some(report);
    })
}

fn verdict(health: &Health) -> (Option<i8>, HealthStatus) {
    (health.margin, health.status)
}

#[test]
fn each_member_that_is_down_costs_one_disk() {
    for (scheme, members, down, expected) in [
        ("2+1", 3, &[][..], (Some(1), Healthy)),
        ("2+1", 3, &[2], (Some(0), AtRisk)),
        ("4+2", 6, &[], (Some(2), Healthy)),
        ("4+2", 6, &[5], (Some(1), Degraded)),
        ("4+2", 7, &[4, 5, 6], (Some(-1), Unavailable)),
        ("8+3", 11, &[], (Some(3), Healthy)),
    ] {
        assert_eq!(verdict(&coded(scheme, members, down, |_, _| ())), expected, "{scheme} without {down:?}");
    }
}

#[test]
fn a_survey_counts_the_members_that_went_down_after_it_and_no_others() {
    let before = coded("4+2", 6, &[5], |_, report| (report.surveyed, report.absent) = (Some(1), Vec::new()));
    assert_eq!(verdict(&before), (None, AtRisk));
    let after =
        coded("4+2", 6, &[5], |_, report| (report.surveyed, report.absent) = (Some(1), vec![id("n5")]));
    assert_eq!(verdict(&after), (Some(1), Degraded));
}

#[test]
fn a_member_that_a_survey_has_left_out_is_not_subtracted_again() {
    let with = |discounted: &[NodeId]| {
        coded("2+1", 3, &[2], |_, report| {
            (report.surveyed, report.absent, report.discounted) = (Some(0), Vec::new(), discounted.to_vec());
        })
    };
    assert_eq!(with(&[]).status, Unavailable);
    assert_eq!(with(&[id("n2")]).status, AtRisk);
}

#[test]
fn repair_restores_the_margin_once_all_members_have_replaced_the_dead_one() {
    let with = |surveyed, doubter: &str| {
        coded("2+1", 4, &[3], |node, report| {
            (report.surveyed, report.absent) = (surveyed, vec![id("n3")]);
            report.replaced.extend((node.node != id(doubter)).then(|| id("n3")));
        })
    };
    assert_eq!(verdict(&with(None, "n1")), (Some(0), AtRisk));
    assert_eq!(verdict(&with(Some(0), "none")), (Some(0), AtRisk));
    assert_eq!(verdict(&with(None, "none")), (Some(1), Degraded));
}

#[test]
fn copies_and_older_forms_cap_the_margin() {
    let margin = |change: fn(&mut NodeHealth, &mut MarginReport)| coded("8+3", 11, &[], change).margin;
    assert_eq!(margin(|_, report| report.owed_to = vec![id("n1")]), Some(2));
    assert_eq!(margin(|_, report| report.owed_to = ["n1", "n2", "n3", "n4"].map(id).to_vec()), Some(0));
    assert_eq!(margin(|node, _| node.under_replicated = 1), Some(1));
    assert_eq!(margin(|node, _| (node.under_replicated, node.single_copy) = (1, 1)), Some(0));
    assert_eq!(margin(|node, _| node.missing = 1), Some(-1));
    assert_eq!(margin(|node, _| node.unconverted = Some(1)), Some(1));
    assert_eq!(margin(|node, report| (node.unconverted, report.surveyed) = (Some(1), Some(2))), Some(2));
}

#[test]
fn the_margin_is_unknown_until_every_member_has_counted_for_this_redundancy() {
    let comparing = coded("2+1", 3, &[2], |node, _| node.comparing = true);
    assert_eq!(verdict(&comparing), (None, AtRisk));
    let behind = coded("2+1", 3, &[], |_, report| report.redundancy = "copies".parse().unwrap());
    assert_eq!(behind.margin, None);
}

#[test]
fn a_conversion_is_no_fault_but_too_few_members_are() {
    let converting_to =
        |goal| coded(goal, 3, &[], |node, _| (node.unconverted, node.unconverted_bytes) = (Some(1), Some(5)));
    assert_eq!(reasons(&converting_to("copies")), "3 shards (15 B) are still to be converted to copies");
    let converting = converting_to("2+1");
    assert_eq!((converting.status, converting.unconverted), (Healthy, 3));
    assert_eq!(reasons(&converting), "3 copies and shards (15 B) are still to be converted to 2+1");
    let few = coded("4+2", 5, &[], |_, report| report.surveyed = Some(1));
    assert_eq!(verdict(&few), (Some(1), Degraded));
    assert!(
        reasons(&few).ends_with("add nodes, or convert with `kepler cluster redundancy copies`"),
        "{few:?}"
    );
}

#[test]
fn the_margin_of_copies_does_not_change_the_status() {
    assert_eq!(verdict(&health(3, &[], |_, _| ())), (Some(2), Healthy));
    assert_eq!(verdict(&health(3, &[], |_, node| node.queue_depth = 1)), (Some(0), Healthy));
    assert_eq!(verdict(&health(3, &[2], |_, _| ())), (Some(1), Degraded));
    assert_eq!(health(9, &[6, 7, 8], |_, _| ()).margin, None);
}

#[test]
fn a_full_node_of_a_coded_cluster_is_named_with_what_becomes_of_its_shards() {
    for (redundancy, members, start) in [
        ("2+1", 4, Some("other members take")),
        ("2+1", 3, Some("too few members have room")),
        ("copies", 4, None),
    ] {
        let health =
            coded(redundancy, members, &[], |node, _| node.room_left = (node.node == id("n2")).then_some(0));
        let reason = health.reasons.iter().find(|reason| reason.contains("shards that belong on n2"));
        assert_eq!((health.status, reason.is_some()), (Degraded, start.is_some()), "{redundancy}");
        assert!(reason.zip(start).is_none_or(|(reason, start)| reason.starts_with(start)), "{reason:?}");
    }
}

#[test]
fn with_one_copy_an_absent_holder_leaves_no_margin_also_once_it_is_replaced() {
    let health = health_of(&roster(3, 1), &[2], |_, node| {
        node.margin = Some(MarginReport {
            absent: vec![id("n2")],
            replaced: vec![id("n2")],
            ..MarginReport::default()
        });
    });
    assert_eq!(verdict(&health), (Some(-1), Unavailable));
}

#[test]
fn an_outage_may_hide_copies_that_were_never_made() {
    assert_eq!(health(3, &[2], |n, node| node.room_left = (n == 1).then_some(0)).margin, Some(0));
    assert_eq!(health(3, &[1, 2], |_, _| ()).margin, None, "a write waits for only two copies");
}
