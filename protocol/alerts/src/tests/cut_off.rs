use super::*;

fn dead(name: &str) -> HealthProblem {
    HealthProblem::new(ProblemKind::MEMBER_AWAY, Degraded, format!("{name} is dead")).on(node(name))
}

impl Rig {
    /// Runs a cluster of three, in which these members do not answer.
    fn run_without(&mut self, minutes: u64, silent: &[&str], others: &[HealthProblem]) {
        let report = |name| {
            if silent.contains(&name) { NodeHealth::silent(node(name)) } else { NodeHealth::idle(node(name)) }
        };
        self.nodes = ["a", "b", "c"].map(report).into();
        self.run(minutes, &[silent.iter().map(|name| dead(name)).collect(), others.to_vec()].concat());
    }

    fn unplugged(others: &[HealthProblem]) -> Self {
        let mut rig = Self::new(false);
        rig.refusal = Some(None);
        rig.run_without(60, &["b", "c"], others);
        rig.refusal = None;
        rig
    }
}

#[test]
fn a_machine_that_was_cut_off_reports_only_its_own_problems() {
    let mut rig =
        Rig::unplugged(&[HealthProblem::new(ProblemKind::FULL, Degraded, "a is full").on(node("a"))]);
    rig.run_without(60, &[], &[]);
    assert_eq!(rig.subjects, ["Started and ended: a is full (KeplerFS on a)"]);
}

#[test]
fn it_blames_no_member_that_it_finds_later_than_the_receiver_or_the_majority() {
    let mut rig = Rig::unplugged(&[]);
    while rig.received.is_empty() {
        rig.run_without(1, &["b", "c"], &[]);
    }
    rig.run_without(1, &["c"], &[]);
    rig.run_without(60, &[], &[]);
    assert_eq!(rig.subjects, ["a has lost contact with the other machines (KeplerFS on a)"]);
}

#[test]
fn a_member_that_stays_dead_is_still_announced() {
    let mut rig = Rig::unplugged(&[]);
    rig.run_without(10, &["c"], &[]);
    assert_eq!(rig.subjects, ["c is dead (KeplerFS on a)"]);
}

#[test]
fn a_lone_survivor_alerts_also_after_the_receiver_was_down() {
    let mut rig = Rig::new(false);
    rig.run_without(11, &["b", "c"], &[]);
    assert_eq!(rig.subjects, ["b is dead, and 1 more (KeplerFS on a)"]);

    let mut rig = Rig::unplugged(&[]);
    rig.run_without(7, &["b", "c"], &[]);
    assert_eq!(rig.subjects[1..], ["b is dead, and 1 more (KeplerFS on a)"]);
}

#[test]
fn a_death_that_a_majority_saw_is_reported_after_its_end() {
    let mut rig = Rig::new(false);
    rig.refusal = Some(None);
    rig.run_without(20, &["c"], &[]);
    rig.run_without(20, &["b", "c"], &[]);
    rig.run_without(5, &[], &[]);
    rig.refusal = None;
    rig.run_without(20, &[], &[]);
    assert_eq!(rig.subjects, ["Started and ended: c is dead (KeplerFS on a)"]);
}
