//! Whether the members can do without a sick one.

use kepler_types::fitness::{Fitness, Patience};
use kepler_types::node_id::NodeId;
use kepler_types::view::View;

use super::Roster;

impl Roster {
    /// Whether a majority runs, and some names have no majority of sound voters without `member`.
    ///
    /// A member with a slow disk is not sound. Otherwise two such members would each rely on the other.
    pub fn relies_on(&self, member: NodeId, view: &View) -> bool {
        let others = self.members.keys().filter(|id| **id != member && is_running(view, id));
        let sound = others.clone().filter(|id| matches!(view.fitness(id), Fitness::Fit | Fitness::SlowLinks));
        self.members.contains_key(&member)
            && others.count() + 1 > self.members.len() / 2
            && self.members.len() - sound.count() > self.replicas() - self.majority()
    }

    /// Requests wait longer while they need a slow disk, unless unfit members leave no majority anyway.
    pub fn patience(&self, view: &View) -> Patience {
        let slow =
            self.members.keys().find(|id| view.fitness(id) == Fitness::SlowDisk && is_running(view, id));
        let working = self.members.keys().filter(|id| is_running(view, id) && view.is_working(id));
        if slow.is_some_and(|id| self.relies_on(*id, view)) && working.count() > self.members.len() / 2 {
            Patience::Extended
        } else {
            Patience::Usual
        }
    }
}

fn is_running(view: &View, id: &NodeId) -> bool {
    view.member(id).is_some_and(|member| member.state.is_running())
}
