//! Findings about members that are switched off or hard to reach.

use std::collections::BTreeSet;

use super::{Facts, Findings};
use crate::view::State;

/// Says what a dead member costs while the roster keeps it, and how to end that.
pub(super) fn report(facts: &Facts<'_>, findings: &mut Findings) {
    let Some(roster) = facts.roster.filter(|roster| roster.keeps_silent_members()) else { return };
    let dead: BTreeSet<_> =
        roster.members.keys().filter(|id| facts.states.get(id) == Some(&State::Dead)).collect();
    // Without a majority nothing can be forgotten this way, and another finding says what to do.
    if let (Some(&&node), 1, 3) = (dead.first(), dead.len(), roster.members.len()) {
        findings.note_about(
            node,
            format!(
                "{node} stays a member while it is away, so that any two of the three are a majority. Until it \
                 returns, writes with durability=all are refused, and some cleanup and format upgrades wait. If it is \
                 gone for good: kepler cluster forget {node}"
            ),
        );
    }
}
