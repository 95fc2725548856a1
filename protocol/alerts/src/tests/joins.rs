use kepler_types::identity::DatabaseId;

use super::*;
use crate::joins::MAX_PENDING_JOINS;

impl Rig {
    fn with_members() -> Self {
        let mut rig = Self::new(false);
        rig.admit("a");
        rig.admit("b");
        rig.run(1, &[]);
        rig
    }

    fn admit(&mut self, name: &str) {
        let roster = self.roster.get_or_insert_default();
        roster.number += 1;
        roster.members.insert(node(name), DatabaseId(u128::from(roster.number).to_be_bytes()));
    }

    fn remove(&mut self, name: &str) {
        let roster = self.roster.get_or_insert_default();
        roster.number += 1;
        roster.members.remove(&node(name));
    }

    fn notice_of_b(&self) -> Notice {
        Notice::of_members(u64::MAX, self.roster.clone().unwrap(), node("b"), UnixMillis(0))
    }

    fn headlines(&self) -> Vec<&str> {
        self.received.iter().filter_map(|(_, text)| text.lines().next()).collect()
    }
}

#[test]
fn each_join_is_announced_once_and_at_once_also_after_a_restart() {
    let mut rig = Rig::with_members();
    rig.admit("c");
    rig.run(300, &[]);
    rig.remove("c");
    rig.admit("c");
    rig.restart();
    rig.run(300, &[]);
    assert_eq!(rig.headlines(), ["c has joined the cluster.", "c has rejoined the cluster."]);
    assert_eq!(rig.minutes(), [1, 301]);
    assert_eq!(rig.stored.len(), 1);
}

#[test]
fn a_join_waits_for_the_receiver_although_the_machine_and_the_notices_are_gone() {
    let mut rig = Rig::with_members();
    rig.refusal = Some(None);
    rig.admit("c");
    rig.run(5, &[]);
    rig.stored.clear();
    rig.remove("c");
    rig.run(5, &[]);
    rig.refusal = None;
    rig.run(60, &[]);
    assert_eq!(rig.headlines(), ["c has joined the cluster."]);
}

#[test]
fn the_second_watcher_announces_a_join_unless_the_first_has() {
    for is_announced in [false, true] {
        let mut rig = Rig::with_members();
        rig.watchers = vec![node("b"), node("a")];
        rig.admit("c");
        rig.run(1, &[]);
        // A notice that supersedes none was written without a message.
        let supersedes = if is_announced { vec![rig.stored[0].id] } else { Vec::new() };
        rig.stored.push(Notice { supersedes, ..rig.notice_of_b() });
        rig.run(60, &[]);
        assert_eq!(rig.received.len(), usize::from(!is_announced));
    }
}

#[test]
fn an_outdated_roster_announces_no_removed_member() {
    let mut rig = Rig::with_members();
    let outdated = rig.roster.clone();
    rig.remove("b");
    rig.stored = vec![rig.notice_of_b()];
    rig.roster = outdated;
    rig.run(60, &[]);
    assert_eq!(rig.received, []);
}

#[test]
fn a_join_clears_no_alarm_of_a_monitor() {
    let mut rig = Rig::with_members();
    rig.run(20, &[late("usb")]);
    rig.admit("c");
    rig.run(20, &[late("usb")]);
    assert_eq!(rig.occasions, [Occasion::News(Degraded); 2]);

    let mut upgraded = Rig::with_members();
    upgraded.is_status_open = true;
    upgraded.admit("c");
    upgraded.run(20, &[]);
    assert_eq!(upgraded.occasions, [Degraded, HealthStatus::Ok].map(Occasion::News));
}

#[test]
fn joins_above_the_caps_get_later_messages() {
    let mut rig = Rig::with_members();
    let names: Vec<String> = (0..MAX_PENDING_JOINS + 5).map(|number| format!("n{number:062}")).collect();
    for name in &names {
        rig.admit(name);
    }
    rig.run(30, &[]);
    for name in &names {
        assert_eq!(rig.received.iter().filter(|(_, text)| text.contains(name)).count(), 1, "{name}");
    }
}
