use super::*;

fn waiting_commands(health: &Health) -> Vec<String> {
    let problems = health.problems.iter().filter(|problem| problem.kind == ProblemKind::COMMAND_WAITING);
    problems.map(HealthProblem::reason).collect()
}

#[test]
fn a_waiting_removal_names_the_other_absent_member_and_the_node_to_tell() {
    let removal_obstacles = [(id("n4"), "a cause".to_owned())].into();
    let condition = NodeCondition { removal_obstacles, ..NodeCondition::default() };
    let health = health_with(&roster(5, 3), &[3, 4], &[(id("n1"), condition)].into(), |_, _| {});
    let expected = "n4 is not removed yet: a cause. Start or reconnect n3, or run `kepler cluster forget` on n1 for any \
                    that is gone for good. To cancel, run `kepler cluster forget n4 --cancel` on n1";
    assert_eq!(waiting_commands(&health), [expected]);
}

#[test]
fn a_leave_is_a_problem_only_while_something_holds_it_up() {
    let said = |change: fn(&mut [NodeHealth])| {
        let roster = roster(4, 3);
        let mut nodes: Vec<NodeHealth> = roster.members.keys().copied().map(NodeHealth::idle).collect();
        nodes[0].surplus = 1;
        change(&mut nodes);
        let facts = Facts {
            roster: Some(&roster),
            states: &[(id("n0"), State::Leaving)].into(),
            successors: &NOBODY,
            standing: Ok(()),
            keys_at_risk: None,
            undecodable: &[],
            conditions: &NodeConditions::new(),
            keeps_history: false,
            joint_roster: None,
        };
        waiting_commands(&judge(facts, nodes)).concat()
    };
    assert_eq!(said(|_| {}), "");
    assert!(said(|nodes| nodes[0].paused = true).contains("repair --resume"));
    assert!(said(|nodes| nodes[1].answered = false).contains("Start or reconnect n1"));
    assert!(said(|nodes| nodes[2].room_left = Some(0)).contains("no room on n2"));

    let condition = NodeCondition { leave_obstacle: Some("a cause".to_owned()), ..NodeCondition::default() };
    let health = health_with(&roster(4, 3), &[], &[(id("n0"), condition)].into(), |_, _| {});
    assert!(waiting_commands(&health).concat().contains("n0 cannot leave yet: a cause"));
}
