use kepler_api::{Standing, Unclaimed};

use super::*;

fn standing(roster: u64, is_registered: bool) -> Option<Standing> {
    Some(Standing { roster, is_registered, ..Standing::default() })
}

#[test]
fn a_restored_majority_is_told_where_to_run_which_command() {
    let health = health(3, &[], |n, node| node.standing = standing(1, n == 1));
    assert_eq!(health.status, HealthStatus::Unavailable);
    assert!(health.reasons[0].ends_with("run this on n1: kepler cluster forget --lost n0 n2"), "{health:?}");
}

#[test]
fn members_are_not_given_up_while_a_majority_can_readmit_them_or_on_an_old_roster() {
    let one = health(3, &[], |n, node| node.standing = standing(1, n != 1));
    let outdated = health(3, &[], |n, node| node.standing = standing(1 + u64::from(n != 0), n == 0));
    for health in [one, outdated] {
        assert!(!reasons(&health).contains("--lost"), "{health:?}");
    }
}

#[test]
fn a_member_that_is_down_is_to_be_started_before_it_is_given_up_with_a_restored_one() {
    let said = reasons(&health(3, &[2], |n, node| node.standing = standing(1, n == 0)));
    assert!(
        said.contains("Start n2. Only if") && said.contains("on n0: kepler cluster forget --lost n1 n2"),
        "{said}"
    );
}

#[test]
fn a_release_is_advised_only_when_every_member_has_counted() {
    let said = |down: &[usize], counting: usize| {
        reasons(&health(3, down, |n, node| {
            let counting = n == counting;
            node.unclaimed = Some(Unclaimed { chunks: 1, bytes: 1 << 20, counting, holds: Vec::new() });
        }))
    };
    let complete = said(&[], 3);
    assert!(
        complete.starts_with("3.0 MiB in 3 ") && complete.ends_with("kepler cluster release"),
        "{complete}"
    );
    for (partial, why) in [(said(&[2], 3), "n2 does not answer"), (said(&[], 1), "n1 has not counted")] {
        assert!(partial.contains(why) && !partial.contains("cluster release"), "{partial}");
    }
}
