//! Whether a conversion is complete.

use kepler_api::wire::Forms;
use kepler_api::{Health, NodeHealth};
use kepler_types::shard::Redundancy;
use kepler_types::view::{State, View};

/// Whether the members have confirmed that every chunk is stored as `redundancy` says.
///
/// A dead member holds up nothing: its pieces are converted when it returns.
pub fn is_complete(redundancy: Redundancy, health: &Health, view: &View) -> bool {
    let is_dead =
        |node: &NodeHealth| view.member(&node.node).is_none_or(|member| member.state == State::Dead);
    let awaited = health.nodes.iter().filter_map(|node| node.awaited).map(|awaited| awaited.chunks);
    let lacking = awaited.fold(health.under_replicated, u64::saturating_sub);
    health.redundancy == redundancy
        && health.margin.is_some()
        && (health.unconverted, lacking) == (0, 0)
        && health.nodes.iter().all(|node| node.answered || is_dead(node))
        && redundancy.scheme().is_none_or(|scheme| view.ring().len() >= scheme.width())
}

/// Adds the copies that writes have fallen back to, unless the members' inventories have found work already.
pub fn count_uncoded<'a>(health: &mut Health, stored: impl Iterator<Item = &'a Forms>) {
    if health.unconverted > 0 {
        return;
    }
    for uncoded in stored.filter_map(|forms| forms.uncoded) {
        health.unconverted = health.unconverted.saturating_add(uncoded.copies);
        health.unconverted_bytes = health.unconverted_bytes.saturating_add(uncoded.bytes);
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::shard::Scheme;
    use kepler_types::view::Member;

    use super::*;

    const CODED: Redundancy = Redundancy::Coded(Scheme::TwoPlusOne);

    /// Members that have nothing left to do, the last of which is in `state` and may be silent.
    fn cluster(members: usize, state: State, answered: bool) -> (Health, View) {
        let member = |at| {
            kepler_testkit::samples::member(
                &format!("n{at}"),
                if at == members { state } else { State::Alive },
            )
        };
        let members: Vec<Member> = (1..=members).map(member).collect();
        let mut nodes: Vec<NodeHealth> = members.iter().map(|member| NodeHealth::idle(member.id)).collect();
        nodes.last_mut().unwrap().answered = answered;
        (
            Health { redundancy: CODED, margin: Some(1), nodes, ..Health::default() },
            View::new(1 << 30, members),
        )
    }

    #[test]
    fn nothing_may_be_left_or_unknown() {
        let (done, view) = cluster(3, State::Alive, true);
        assert!(is_complete(CODED, &done, &view));
        for health in [
            Health { redundancy: Redundancy::Copies, ..done.clone() },
            Health { margin: None, ..done.clone() },
            Health { unconverted: 1, ..done.clone() },
            Health { under_replicated: 1, ..done },
        ] {
            assert!(!is_complete(CODED, &health, &view), "{health:?}");
        }
    }

    #[test]
    fn a_silent_member_is_awaited_unless_it_is_dead_and_enough_others_are_up() {
        for (members, state, expected) in
            [(4, State::Alive, false), (4, State::Dead, true), (3, State::Dead, false)]
        {
            let (health, view) = cluster(members, state, false);
            assert_eq!(is_complete(CODED, &health, &view), expected, "{members} members, one {state:?}");
        }
        let (mut health, view) = cluster(4, State::Dead, false);
        health.nodes[0].awaited = Some(kepler_api::Awaited { chunks: 7, single_copy: 7, bytes: 1 });
        assert!(
            is_complete(CODED, &Health { under_replicated: 7, ..health }, &view),
            "its pieces are awaited"
        );
        let (health, view) = cluster(3, State::Dead, false);
        assert!(is_complete(Redundancy::Copies, &Health { redundancy: Redundancy::Copies, ..health }, &view));
    }
}
